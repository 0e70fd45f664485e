//! The URL of a node: `http[s]://HOST[:PORT][/PREFIX]`.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use http::Uri;
use overlane_core::Coded;
use overlane_core::ring::TICKET_URLS_MAX;

use super::address::{is_portable, is_public};
use super::http::{HttpError, NAME_PATH, OFFER_PATH, URL_MAX_BYTES, printable};

/// Separates the alternative URLs of one node.
pub const URL_SEPARATOR: &str = ",";

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;

/// Where a node's signalling routes are served. It displays in canonical form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeUrl {
    tls: bool,
    /// As written in a URL: an IPv6 address has its brackets.
    host: String,
    port: u16,
    /// Empty, or a path without a trailing slash.
    prefix: String,
    permitted: Permitted,
}

/// The addresses to which a request for a URL may connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Permitted {
    Any,
    PublicOr(Option<IpAddr>),
}

impl From<SocketAddr> for NodeUrl {
    fn from(address: SocketAddr) -> Self {
        let host = match address.ip() {
            IpAddr::V4(host) => host.to_string(),
            IpAddr::V6(host) => format!("[{host}]"),
        };
        Self {
            tls: false,
            host,
            port: address.port(),
            prefix: String::new(),
            permitted: Permitted::Any,
        }
    }
}

impl NodeUrl {
    /// Parses one URL. A trailing [`OFFER_PATH`] is dropped, as is a name after [`NAME_PATH`].
    ///
    /// # Errors
    /// [`HttpError::Url`].
    pub fn parse(text: &str) -> Result<Self, HttpError> {
        Self::read(text).map_err(|cause| invalid(text, cause))
    }

    /// Parses the alternative URLs of one node, separated by commas. The result is never empty.
    ///
    /// # Errors
    /// [`HttpError::Url`].
    pub fn parse_list(text: &str) -> Result<Vec<Self>, HttpError> {
        let urls = text.split(URL_SEPARATOR);
        if urls.clone().count() > TICKET_URLS_MAX {
            let cause = format!("a node has at most {TICKET_URLS_MAX} URLs");
            return Err(invalid(text, &cause));
        }
        urls.map(Self::parse).collect()
    }

    /// As [`parse`](Self::parse), with only the cause as the error.
    #[doc(hidden)]
    pub fn read(text: &str) -> Result<Self, &'static str> {
        if text.len() > URL_MAX_BYTES {
            return Err("it is too long");
        }
        if text.contains(URL_SEPARATOR) || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("spaces, commas and non-ASCII characters must be encoded");
        }
        let uri: Uri = text
            .parse()
            .map_err(|_| "expected http://HOST:PORT or https://HOST/PATH")?;
        let (tls, default_port) = match uri.scheme_str() {
            Some("http") => (false, HTTP_PORT),
            Some("https") => (true, HTTPS_PORT),
            _ => return Err("it must begin with http:// or https://"),
        };
        if text.contains(['?', '#']) {
            return Err("it must have no query or fragment");
        }
        let authority = uri.authority().filter(|it| !it.host().is_empty());
        let authority = authority.ok_or("the host is missing, as in http://127.0.0.1:7420")?;
        if authority.as_str().contains('@') {
            return Err("it must have no user name or password");
        }
        let host = authority.host();
        if host.contains(['[', ']']) && !(host.starts_with('[') && host.ends_with(']')) {
            return Err("brackets belong around an IPv6 address");
        }
        let port = match authority.as_str().strip_prefix(host) {
            Some("") => Some(default_port),
            rest => rest.and_then(|it| it.strip_prefix(':')?.parse().ok()),
        };
        let mut prefix = uri.path().split(NAME_PATH).next().unwrap_or_default();
        while let Some(shorter) = prefix.strip_suffix('/').or(prefix.strip_suffix(OFFER_PATH)) {
            prefix = shorter;
        }
        Ok(Self {
            tls,
            host: host.to_owned(),
            port: port.ok_or("the port must be a number up to 65535")?,
            prefix: prefix.to_owned(),
            permitted: Permitted::Any,
        })
    }

    /// The host name or address, without brackets.
    pub fn host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// The port, or the scheme's default.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Whether the scheme is `https`.
    pub const fn is_tls(&self) -> bool {
        self.tls
    }

    /// The host and port, unless the host is a name.
    #[doc(hidden)]
    pub fn address(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.host().parse().ok()?, self.port))
    }

    /// Whether the host is an IP address that is not public.
    #[doc(hidden)]
    pub fn is_private(&self) -> bool {
        self.address()
            .is_some_and(|address| !is_public(address.ip()))
    }

    /// For a URL that another node has named: requests connect only to public addresses and to `private_host`, whatever
    /// the name resolves or redirects to.
    #[doc(hidden)]
    #[must_use]
    pub fn restricted(self, private_host: Option<IpAddr>) -> Self {
        Self {
            permitted: Permitted::PublicOr(private_host),
            ..self
        }
    }

    #[doc(hidden)]
    pub fn is_restricted(&self) -> bool {
        self.permitted != Permitted::Any
    }

    /// Whether a request for this URL may connect to `host`.
    #[doc(hidden)]
    pub fn permits(&self, host: IpAddr) -> bool {
        match self.permitted {
            Permitted::Any => true,
            Permitted::PublicOr(own) => {
                is_public(host) || is_portable(host) && own == Some(host.to_canonical())
            }
        }
    }

    /// Whether the host is `localhost` or an address that always means this machine.
    #[doc(hidden)]
    pub fn is_local(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost") || self.host().parse().is_ok_and(is_local)
    }

    #[doc(hidden)]
    pub fn host_and_port(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The value of the `Host` header.
    #[doc(hidden)]
    pub fn authority(&self) -> String {
        match (self.tls, self.port) {
            (false, HTTP_PORT) | (true, HTTPS_PORT) => self.host.clone(),
            _ => self.host_and_port(),
        }
    }

    #[doc(hidden)]
    pub fn path(&self, route: &str) -> String {
        format!("{}{route}", self.prefix)
    }

    /// Checks that a page served over HTTPS may request this URL. Browsers exempt loopback.
    ///
    /// # Errors
    /// [`MixedContent`].
    #[doc(hidden)]
    pub fn check_from_https(&self) -> Result<(), MixedContent> {
        let last_label = self.host.trim_end_matches('.').rsplit('.').next();
        let is_loopback = last_label.is_some_and(|it| it.eq_ignore_ascii_case("localhost"))
            || self.host().parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match self.tls || is_loopback {
            true => Ok(()),
            false => Err(MixedContent(self.clone())),
        }
    }
}

impl fmt::Display for NodeUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tls {
            write!(f, "https://{}{}", self.authority(), self.prefix)
        } else {
            // Saved peers are compared in this form, so the default port stays in it.
            write!(f, "http://{}{}", self.host_and_port(), self.prefix)
        }
    }
}

/// A page served over HTTPS was given the http URL of a node on another machine. Browsers block such requests.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[code("link/mixed_content", Usage)]
#[remedy = "put the node behind an HTTPS reverse proxy, and use a ticket from `overlane invite --url URL` there"]
#[error(
    "an https page cannot reach {0}: put the node behind an HTTPS reverse proxy, and join with its https:// URL"
)]
pub struct MixedContent(NodeUrl);

/// Whether a connection to `address` always stays on this machine.
pub fn is_local(address: IpAddr) -> bool {
    let address = address.to_canonical();
    address.is_loopback() || address.is_unspecified()
}

fn invalid(text: &str, cause: &str) -> HttpError {
    HttpError::Url {
        url: printable(text),
        cause: cause.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_have_one_canonical_form() {
        for (text, canonical, host, port) in [
            ("http://a:7000/", "http://a:7000", "a", 7000),
            ("http://a:7000/v1/offer", "http://a:7000", "a", 7000),
            ("http://a", "http://a:80", "a", 80),
            ("http://[::1]:7000", "http://[::1]:7000", "::1", 7000),
            ("HTTPS://a:443/x/y/", "https://a/x/y", "a", 443),
            ("https://a:80/x/v1/offer", "https://a:80/x", "a", 80),
        ] {
            let url = NodeUrl::parse(text).unwrap();
            assert_eq!(
                (&*url.to_string(), url.host(), url.port()),
                (canonical, host, port)
            );
        }
    }

    #[test]
    fn invalid_urls_are_rejected() {
        let long = format!("http://{}", "a".repeat(URL_MAX_BYTES));
        let many = ["http://a"; TICKET_URLS_MAX + 1].join(",");
        for text in [
            "",
            "127.0.0.1:7000",
            "ftp://a",
            "http://",
            "http://:1",
            "http://me@a",
            "http://a/?x",
            "http://a/#x",
            "http://a:70000",
            "http://a:",
            "http://a/\u{202e}",
            "http://a,",
            "/v1/offer",
            &long,
            &many,
        ] {
            assert_eq!(
                NodeUrl::parse_list(text).unwrap_err().code(),
                "link/url",
                "{text}"
            );
        }
    }

    #[test]
    fn every_accepted_combination_of_url_parts_reads_back() {
        let parts = [
            "", "a", ":", "443", "/", "[", "]", "[::1]", "%", "@", OFFER_PATH,
        ];
        let mut texts = vec!["http://".to_owned(), "https://".to_owned()];
        for _ in 0..4 {
            texts = texts
                .iter()
                .flat_map(|text| parts.map(|part| format!("{text}{part}")))
                .collect();
        }
        for text in texts {
            if let Ok(url) = NodeUrl::parse(&text) {
                assert_eq!(NodeUrl::parse(&url.to_string()), Ok(url), "{text}");
            }
        }
    }

    #[test]
    fn an_https_page_reaches_only_https_and_loopback() {
        let check = |url| NodeUrl::parse(url).unwrap().check_from_https();
        for url in [
            "https://a",
            "http://127.0.0.2:1",
            "http://[::1]:1",
            "http://a.localhost",
        ] {
            assert_eq!(check(url), Ok(()), "{url}");
        }
        for url in ["http://a", "http://192.0.2.1:7420", "http://localhost.a"] {
            assert_eq!(check(url).unwrap_err().code(), "link/mixed_content");
        }
    }
}
