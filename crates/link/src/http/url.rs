//! The URL of a node: `http[s]://HOST[:PORT][/PREFIX]`.

use std::fmt;
use std::net::IpAddr;

use axum::http::Uri;
use overlane_core::ring::TICKET_URLS_MAX;

use super::{HttpError, OFFER_PATH, URL_MAX_BYTES, printable};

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
}

impl NodeUrl {
    /// Parses one URL. A trailing [`OFFER_PATH`] is dropped.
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

    fn read(text: &str) -> Result<Self, &'static str> {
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
        let mut prefix = uri.path();
        while let Some(shorter) = prefix.strip_suffix('/').or(prefix.strip_suffix(OFFER_PATH)) {
            prefix = shorter;
        }
        Ok(Self {
            tls,
            host: host.to_owned(),
            port: port.ok_or("the port must be a number up to 65535")?,
            prefix: prefix.to_owned(),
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

    /// Whether the host is `localhost` or an address that always means this machine.
    pub(crate) fn is_local(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost") || self.host().parse().is_ok_and(is_local)
    }

    pub(super) fn host_and_port(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// The value of the `Host` header.
    pub(super) fn authority(&self) -> String {
        match (self.tls, self.port) {
            (false, HTTP_PORT) | (true, HTTPS_PORT) => self.host.clone(),
            _ => self.host_and_port(),
        }
    }

    pub(super) fn path(&self, route: &str) -> String {
        format!("{}{route}", self.prefix)
    }

    /// The node that a redirect of `route` names. It must keep the route, so that a server cannot
    /// make this node post to an arbitrary path.
    pub(super) fn redirected(&self, route: &str, location: &str) -> Result<Self, &'static str> {
        let target = ::url::Url::parse(&format!("{self}{route}")).and_then(|it| it.join(location));
        let target = target.map_err(|_| "it is not a URL")?;
        let base = target.as_str().strip_suffix(route);
        let next =
            Self::read(base.ok_or("it is not a node's route; a login page may be in the way")?)?;
        if self.tls && !next.tls {
            return Err("it downgrades https to http");
        }
        Ok(next)
    }
}

impl fmt::Display for NodeUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tls {
            write!(f, "https://{}{}", self.authority(), self.prefix)
        } else {
            // Older nodes reject a ticket whose URL has no port.
            write!(f, "http://{}{}", self.host_and_port(), self.prefix)
        }
    }
}

/// Whether a connection to `address` always stays on this machine.
pub(super) fn is_local(address: IpAddr) -> bool {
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
    use overlane_core::Coded;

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
    fn redirects_keep_the_route_and_tls() {
        let from = NodeUrl::parse("https://a/old").unwrap();
        for (location, expected) in [
            ("/new/v1/offer", Some("https://a/new")),
            ("../../v1/offer", Some("https://a")),
            ("//b:1/v1/offer", Some("https://b:1")),
            ("http://a/v1/offer", None),
            ("/login", None),
            ("/admin?next=/v1/offer", None),
            ("file:///v1/offer", None),
        ] {
            let next = from
                .redirected(OFFER_PATH, location)
                .ok()
                .map(|it| it.to_string());
            assert_eq!(next.as_deref(), expected, "{location}");
        }
    }
}
