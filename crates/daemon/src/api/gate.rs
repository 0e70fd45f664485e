//! Access control for the local API on TCP.
//!
//! Every local user and every web page in a local browser can connect to a loopback port. A request
//! is therefore served only if all of these hold:
//!
//! - Its `Host` is on the allow list, which defeats DNS rebinding.
//! - It has no `Origin`, or one on the allow list.
//! - It carries the token, which only someone who can read the home knows. An application's token
//!   passes too, and is then checked and confined on every listener alike.
//!
//! No CORS headers are sent, so other pages cannot read a response. The dashboard's static files
//! contain no node data and need no token, but pass the other checks. Refusals are counted by code.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{ErrorKind, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use overlane_core::Coded;
use overlane_runtime::delivery::APP_TOKEN_PREFIX;
use zeroize::Zeroizing;

use super::error::ApiError;
use crate::home::{Home, HomeError};

/// The header in which a browser says how the requesting page relates to this site.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// With `sec-fetch-dest`, distinguishes a top-level navigation from a subresource request.
const SEC_FETCH_MODE: HeaderName = HeaderName::from_static("sec-fetch-mode");
const SEC_FETCH_DEST: HeaderName = HeaderName::from_static("sec-fetch-dest");

/// The length of the token before hexadecimal encoding.
const TOKEN_BYTES: usize = 32;

/// Access control for the local API over TCP: the token, allowed hosts and allowed origins.
pub struct Gate {
    hosts: Vec<String>,
    origins: Vec<String>,
    token: Zeroizing<String>,
}

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Gate")
            .field("hosts", &self.hosts)
            .field("origins", &self.origins)
            .finish_non_exhaustive()
    }
}

/// An error loading or creating the API token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum GateError {
    /// The system's random number generator failed while creating the API token.
    #[code("api/no_randomness", RefusedByBound)]
    #[remedy(RANDOM)]
    #[error("cannot create an API token: the system's random number generator failed: {cause}")]
    NoRandomness {
        /// The system's error message.
        cause: String,
    },
    /// The API token file is readable by other users or belongs to another user.
    #[code("api/token_open", StoreFailedClosed)]
    #[remedy = "delete the file and restart the node, which creates a new token"]
    #[error(
        "{path} is readable by other users or belongs to another user; anyone with the token \
         controls the node"
    )]
    TokenOpen {
        /// The file.
        path: String,
    },
    /// The API token file is malformed.
    #[code("api/token_form", StoreFailedClosed)]
    #[remedy = "delete the file and restart the node, which creates a new token"]
    #[error("{path} does not contain a token of {} hexadecimal digits", 2 * TOKEN_BYTES)]
    TokenForm {
        /// The file.
        path: String,
    },
    /// The token file cannot be read or written.
    #[error(transparent)]
    Home(#[from] HomeError),
}

impl Gate {
    /// Creates the gate for a listener at `address`, generating the home's token if it has none.
    /// `hosts` and `origins` are allowed in addition to the address itself.
    ///
    /// # Errors
    /// [`GateError`]
    pub fn new(
        home: &Home,
        address: SocketAddr,
        hosts: &[String],
        origins: &[String],
    ) -> Result<Self, GateError> {
        Ok(Self::with_token(token(home)?, address, hosts, origins))
    }

    /// A gate with a new token that is never stored.
    pub(super) fn temporary(address: SocketAddr) -> Result<Self, GateError> {
        Ok(Self::with_token(new_token()?, address, &[], &[]))
    }

    pub(super) fn token(&self) -> &str {
        &self.token
    }

    fn with_token(
        token: Zeroizing<String>,
        address: SocketAddr,
        hosts: &[String],
        origins: &[String],
    ) -> Self {
        let port = address.port();
        let own = [address.to_string(), format!("localhost:{port}")];
        let pages = own.iter().map(|host| format!("http://{host}"));
        Self {
            hosts: own
                .iter()
                .chain(hosts)
                .map(|it| it.to_lowercase())
                .collect(),
            origins: pages
                .chain(origins.iter().map(|it| it.to_lowercase()))
                .collect(),
            token,
        }
    }

    /// Checks an API request: its host, origin and token.
    fn check(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        self.check_names(headers)?;
        if from_other_site(headers) {
            return Err(ApiError::OriginNotAllowed);
        }
        let mut given = headers.get_all(AUTHORIZATION).iter();
        let token = given.next().and_then(bearer);
        let right = token.is_some_and(|token| same(token, &self.token)) && given.next().is_none();
        right.then_some(()).ok_or(ApiError::NoToken)
    }

    /// Checks a request for the dashboard's static files. A top-level navigation may come from
    /// anywhere, such as the file that `overlane dashboard --open` writes, but other sites may not
    /// embed them.
    fn check_page(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        self.check_names(headers)?;
        let is = |name, wanted: &str| text(headers, name).0.is_some_and(|it| it == wanted);
        let tab = is(SEC_FETCH_MODE, "navigate") && is(SEC_FETCH_DEST, "document");
        match from_other_site(headers) && !tab {
            true => Err(ApiError::OriginNotAllowed),
            false => Ok(()),
        }
    }

    /// Checks that the host is allowed, and that the origin is absent or allowed.
    fn check_names(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        // A duplicated header is always refused.
        let (host, twice) = text(headers, HOST);
        if twice || !host.is_some_and(|host| self.hosts.contains(&host)) {
            return Err(ApiError::HostNotAllowed);
        }
        let (origin, twice) = text(headers, ORIGIN);
        if twice || origin.is_some_and(|origin| !self.origins.contains(&origin)) {
            return Err(ApiError::OriginNotAllowed);
        }
        Ok(())
    }
}

/// The first bearer token that has the form of an application's.
pub(super) fn app_token(headers: &HeaderMap) -> Option<&str> {
    let mut tokens = headers.get_all(AUTHORIZATION).iter().filter_map(bearer);
    tokens.find(|it| it.starts_with(APP_TOKEN_PREFIX))
}

fn bearer(header: &HeaderValue) -> Option<&str> {
    let (scheme, token) = header.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// A header's value in lower case, and whether the header is duplicated.
fn text(headers: &HeaderMap, name: HeaderName) -> (Option<String>, bool) {
    let mut all = headers.get_all(name).iter();
    let first = all
        .next()
        .map(|it| it.to_str().unwrap_or("?").to_lowercase());
    (first, all.next().is_some())
}

/// Whether the browser reports that the request comes from another origin, even a local one.
fn from_other_site(headers: &HeaderMap) -> bool {
    let (site, _) = text(headers, SEC_FETCH_SITE);
    site.is_some_and(|site| site == "cross-site" || site == "same-site")
}

/// Counts of the requests that a gate has refused since the node started.
#[derive(Debug, Default)]
pub(super) struct RefusalCounts {
    host: AtomicU64,
    origin: AtomicU64,
    token: AtomicU64,
}

impl RefusalCounts {
    pub(super) fn count(&self, refused: &ApiError) {
        let counter = match refused {
            ApiError::HostNotAllowed => &self.host,
            ApiError::OriginNotAllowed => &self.origin,
            _ => &self.token,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// The counts by error code.
    pub(super) fn counts(&self) -> BTreeMap<String, u64> {
        let all = [
            (ApiError::HostNotAllowed, &self.host),
            (ApiError::OriginNotAllowed, &self.origin),
            (ApiError::NoToken, &self.token),
        ];
        let all = all.into_iter();
        all.map(|(refused, count)| (refused.code().to_owned(), count.load(Ordering::Relaxed)))
            .collect()
    }
}

/// A gate, and the count of what it refuses.
#[derive(Debug, Clone)]
pub(super) struct Guard {
    pub(super) gate: Arc<Gate>,
    pub(super) refusals: Arc<RefusalCounts>,
    /// Whether the routes behind it check applications' tokens. A standby cannot.
    pub(super) confines_apps: bool,
}

impl Guard {
    async fn let_in(
        &self,
        checked: Result<(), ApiError>,
        request: Request,
        next: Next,
    ) -> Response {
        match checked {
            Ok(()) => next.run(request).await,
            Err(refused) => {
                self.refusals.count(&refused);
                refused.into_response()
            }
        }
    }
}

/// Middleware that applies the gate to API requests.
pub(super) async fn guard(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let checked = match guard.gate.check(request.headers()) {
        Err(ApiError::NoToken) if app_token(request.headers()).is_some() => {
            if !guard.confines_apps {
                let why = "only the active daemon can check an application's token".to_owned();
                return ApiError::Standby { why }.into_response();
            }
            Ok(())
        }
        checked => checked,
    };
    guard.let_in(checked, request, next).await
}

/// Middleware that applies the gate to the dashboard's static files.
pub(super) async fn guard_page(
    State(guard): State<Guard>,
    request: Request,
    next: Next,
) -> Response {
    let checked = guard.gate.check_page(request.headers());
    guard.let_in(checked, request, next).await
}

/// Refuses requests whose host is not a loopback address or `localhost`.
pub(super) async fn by_address(request: Request, next: Next) -> Response {
    let host = request.headers().get(HOST).and_then(|it| it.to_str().ok());
    let host = host.and_then(|host| host.parse::<Authority>().ok());
    let local = host.is_some_and(|host| {
        let name = host.host().trim_matches(['[', ']']);
        name == "localhost" || name.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
    });
    match local {
        true => next.run(request).await,
        false => ApiError::NoSuchRequest.into_response(),
    }
}

/// Reads the home's token, if it has one.
///
/// # Errors
/// [`GateError`]
pub fn token_of(home: &Home) -> Result<Option<Zeroizing<String>>, GateError> {
    read(&home.token_path())
}

/// Compares two tokens in constant time.
fn same(given: &str, token: &str) -> bool {
    // BLAKE3 hashes compare in constant time. No key is needed, because the token itself is the
    // secret.
    blake3::hash(given.as_bytes()) == blake3::hash(token.as_bytes())
}

/// Reads the home's token, creating it if there is none.
fn token(home: &Home) -> Result<Zeroizing<String>, GateError> {
    let path = home.token_path();
    match read(&path) {
        Ok(Some(token)) => Ok(token),
        Ok(None) => {
            let token = new_token()?;
            home.write_token(&token)?;
            Ok(token)
        }
        Err(error) => Err(error),
    }
}

fn new_token() -> Result<Zeroizing<String>, GateError> {
    let mut bytes = Zeroizing::new([0; TOKEN_BYTES]);
    getrandom::fill(bytes.as_mut_slice()).map_err(|cause| GateError::NoRandomness {
        cause: cause.to_string(),
    })?;
    Ok(Zeroizing::new(hex::encode(bytes.as_slice())))
}

fn read(path: &Path) -> Result<Option<Zeroizing<String>>, GateError> {
    let file = match overlane_os::open_no_follow(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        other => other.map_err(HomeError::io("open", path))?,
    };
    let about = overlane_os::access(&file).map_err(HomeError::io("inspect", path))?;
    let name = || path.display().to_string();
    if !about.is_private() {
        return Err(GateError::TokenOpen { path: name() });
    }
    let mut bytes = Zeroizing::new(Vec::new());
    // Room for the hexadecimal token in UTF-16, with a byte-order mark and a line ending.
    let max_bytes = 4 * TOKEN_BYTES as u64 + 6;
    let taken = file.take(max_bytes).read_to_end(&mut bytes);
    taken.map_err(HomeError::io("read", path))?;
    let text =
        overlane_os::text::decode(&bytes).map_err(|_| GateError::TokenForm { path: name() })?;
    let token = Zeroizing::new(text.trim().to_owned());
    let form = token.len() == 2 * TOKEN_BYTES && token.bytes().all(|it| it.is_ascii_hexdigit());
    if !form {
        return Err(GateError::TokenForm { path: name() });
    }
    Ok(Some(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_need_a_valid_host_origin_and_token() {
        let gate = Gate {
            hosts: vec!["127.0.0.1:1".to_owned(), "localhost:1".to_owned()],
            origins: vec!["http://localhost:1".to_owned()],
            token: Zeroizing::new("ab".repeat(32)),
        };
        let bearer = format!("Bearer {}", "ab".repeat(32));
        let check = |pairs: &[(HeaderName, &str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in pairs {
                headers.append(name, HeaderValue::from_str(value).expect("a value"));
            }
            gate.check(&headers).map_err(|error| error.code())
        };
        let (host, token) = ((HOST, "localhost:1"), (AUTHORIZATION, bearer.as_str()));
        let with = |more: (HeaderName, &'static str)| check(&[host.clone(), token.clone(), more]);
        assert_eq!(check(&[host.clone(), token.clone()]), Ok(()));
        assert_eq!(check(&[(HOST, "LOCALHOST:1"), token.clone()]), Ok(()));
        assert_eq!(with((ORIGIN, "http://localhost:1")), Ok(()));
        assert_eq!(with((SEC_FETCH_SITE, "same-origin")), Ok(()));
        for name in [
            "rebound.example:1",
            "localhost",
            "localhost:2",
            "127.0.0.1",
            "",
        ] {
            let refused = check(&[(HOST, name), token.clone()]);
            assert_eq!(refused, Err("api/host_not_allowed"), "{name}");
        }
        assert_eq!(
            check(std::slice::from_ref(&token)),
            Err("api/host_not_allowed")
        );
        assert_eq!(with((HOST, "localhost:1")), Err("api/host_not_allowed"));
        for page in [
            "http://evil.example",
            "null",
            "https://localhost:1",
            "http://localhost",
        ] {
            assert_eq!(
                with((ORIGIN, page)),
                Err("api/origin_not_allowed"),
                "{page}"
            );
        }
        assert_eq!(
            with((SEC_FETCH_SITE, "cross-site")),
            Err("api/origin_not_allowed")
        );
        let short = &bearer[..bearer.len() - 1];
        for token in ["", "Bearer ", short, &bearer[7..], &format!("{bearer}0")] {
            let refused = check(&[host.clone(), (AUTHORIZATION, token)]);
            assert_eq!(refused, Err("api/no_token"), "{token}");
        }
        assert_eq!(check(std::slice::from_ref(&host)), Err("api/no_token"));
        assert_eq!(with((AUTHORIZATION, "Bearer x")), Err("api/no_token"));
        // The dashboard's page needs no token, but its host and origin are still checked.
        let page = |more: &[(HeaderName, &str)]| {
            let mut headers = HeaderMap::new();
            for (name, value) in more {
                headers.append(name, HeaderValue::from_str(value).expect("a value"));
            }
            gate.check_page(&headers).map_err(|error| error.code())
        };
        let (other, tab) = ((SEC_FETCH_SITE, "cross-site"), (SEC_FETCH_MODE, "navigate"));
        let goes = |dest| {
            [
                host.clone(),
                other.clone(),
                tab.clone(),
                (SEC_FETCH_DEST, dest),
            ]
        };
        assert_eq!(page(std::slice::from_ref(&host)), Ok(()));
        assert_eq!(page(&goes("document")), Ok(()), "a tab goes there");
        for refused in [
            &goes("iframe")[..],
            &[host.clone(), other.clone()],
            &[host.clone(), (ORIGIN, "null")],
        ] {
            assert_eq!(page(refused), Err("api/origin_not_allowed"), "{refused:?}");
        }
        assert_eq!(
            page(&[(HOST, "rebound.example:1")]),
            Err("api/host_not_allowed")
        );
        assert_eq!(check(&goes("document")), Err("api/origin_not_allowed"));
    }
}
