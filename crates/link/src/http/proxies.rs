//! Reads the proxy variables as curl does.
//!
//! A lower-case variable wins over its upper-case form, an empty one is unset, and the default port
//! is 1080. Unlike curl, a node also reads `HTTP_PROXY`, except under CGI, where a client can set it.
//!
//! Invariant: a malformed value fails the dials that it applies to. They never go direct.

use axum::http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use url::Url;

const DEFAULT_PORT: u16 = 1080;

/// Stands in for a malformed value, so that the matcher still applies `NO_PROXY`. Never dialled.
const PLACEHOLDER: &str = "http://proxy.invalid";

/// The proxy for each destination.
#[derive(Debug)]
pub(crate) struct Proxies {
    matcher: Matcher,
    /// The variables for HTTP and for HTTPS, if they are malformed.
    malformed: (Option<&'static str>, Option<&'static str>),
}

impl From<Matcher> for Proxies {
    fn from(matcher: Matcher) -> Self {
        let malformed = (None, None);
        Self { matcher, malformed }
    }
}

impl Proxies {
    pub(super) fn from_env() -> Self {
        Self::read(environment)
    }

    fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let is_cgi = variable("REQUEST_METHOD").is_some();
        let first = |names: &[&'static str]| {
            let names = names.iter().filter(|it| !is_cgi || **it != "HTTP_PROXY");
            let mut values = names.filter_map(|name| Some((*name, variable(name)?)));
            values.find(|(_, value)| !value.trim().is_empty())
        };
        let excluded = first(&["no_proxy", "NO_PROXY"]).unwrap_or_default().1;
        let excluded: Vec<String> = excluded
            .split(|it: char| it == ',' || it.is_whitespace())
            .map(|it| it.trim_matches(['[', ']']).trim_end_matches('.'))
            .filter(|it| !it.is_empty())
            .map(str::to_lowercase)
            .collect();
        // The matcher applies `*` to names only, and nodes are often dialled by address.
        if excluded.iter().any(|it| it == "*") {
            return Matcher::builder().build().into();
        }
        let proxy = |lower, upper| match first(&[lower, upper, "all_proxy", "ALL_PROXY"]) {
            None => (String::new(), None),
            Some((name, value)) => match canonical(&value) {
                Some(url) => (url, None),
                None => (PLACEHOLDER.to_owned(), Some(name)),
            },
        };
        let http = proxy("http_proxy", "HTTP_PROXY");
        let https = proxy("https_proxy", "HTTPS_PROXY");
        let matcher = Matcher::builder().http(http.0).https(https.0);
        Self {
            matcher: matcher.no(excluded.join(",")).build(),
            malformed: (http.1, https.1),
        }
    }

    /// The proxy for `uri`. The error is the name of a malformed variable.
    pub(super) fn intercept(&self, uri: &Uri) -> Result<Option<Intercept>, &'static str> {
        let malformed = match uri.scheme_str() {
            Some("https") => self.malformed.1,
            _ => self.malformed.0,
        };
        match (self.matcher.intercept(uri), malformed) {
            (Some(_), Some(name)) => Err(name),
            (proxy, _) => Ok(proxy),
        }
    }
}

fn environment(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().into_owned())
}

/// `value` in a form that the matcher accepts. It would silently ignore any other.
fn canonical(value: &str) -> Option<String> {
    let value = value.trim();
    let (scheme, rest) = value.split_once("://").unwrap_or(("http", value));
    let scheme = scheme.to_ascii_lowercase();
    let (credentials, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    // A scheme without a default port keeps every port as it was written.
    let address = Url::parse(&format!("proxy://{address}")).ok()?;
    let port = match scheme.as_str() {
        "https" => address.port().unwrap_or(443),
        _ => address.port().unwrap_or(DEFAULT_PORT),
    };
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b":%".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    let mut credentials: String = credentials.bytes().map(encode).collect();
    if !credentials.is_empty() {
        credentials.push('@');
    }
    let host = address.host_str().filter(|it| !it.is_empty())?;
    let url = format!("{scheme}://{credentials}{host}:{port}");
    let matcher = Matcher::builder().all(url.clone()).build();
    matcher.intercept(&Uri::from_static(PLACEHOLDER))?;
    Some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The proxy for `url` and its credentials, given `NAME=VALUE` pairs separated by `|`.
    fn route(variables: &str, url: &'static str) -> String {
        let proxies = Proxies::read(|name| {
            let mut pairs = variables.split('|').filter_map(|it| it.split_once('='));
            Some(pairs.find(|it| it.0 == name)?.1.to_owned())
        });
        match proxies.intercept(&Uri::from_static(url)) {
            Err(name) => format!("malformed {name}"),
            Ok(None) => "direct".to_owned(),
            Ok(Some(proxy)) => {
                let authorization = proxy.basic_auth().map(|it| it.to_str().unwrap());
                format!("{}{}", proxy.uri(), authorization.unwrap_or_default())
            }
        }
    }

    #[test]
    fn law_a_proxy_variable_is_used_or_reported() {
        for (variables, expected) in [
            ("", "direct"),
            ("HTTP_PROXY=|http_proxy=http://p:1", "http://p:1/"),
            ("HTTP_PROXY=http://p:1|http_proxy= ", "http://p:1/"),
            ("HTTP_PROXY=q:2|http_proxy=p:1", "http://p:1/"),
            ("HTTP_PROXY=q:2|REQUEST_METHOD=GET", "direct"),
            ("http_proxy=|ALL_PROXY=p", "http://p:1080/"),
            ("https_proxy=p:1", "direct"),
            ("http_proxy= HTTP://p:80/ \r", "http://p:80/"),
            ("http_proxy=https://[::2]", "https://[::2]:443/"),
            ("http_proxy=http://a:b c@p:1", "http://p:1/Basic YTpiIGM="),
            ("http_proxy=http://a:b%20c@p:1", "http://p:1/Basic YTpiIGM="),
            ("http_proxy=D\\a:b@c@p:1", "http://p:1/Basic RFxhOmJAYw=="),
            ("http_proxy=ftp://p:1", "malformed http_proxy"),
            ("ALL_PROXY=http://p:99999", "malformed ALL_PROXY"),
            ("HTTP_PROXY=\"http://p:1\"", "malformed HTTP_PROXY"),
            ("http_proxy=http://", "malformed http_proxy"),
            ("http_proxy=p q|no_proxy=a Node.Example.", "direct"),
            ("http_proxy=p:1|no_proxy=|NO_PROXY=.example", "direct"),
            ("http_proxy=p:1|no_proxy=a|NO_PROXY=*", "http://p:1/"),
        ] {
            let found = route(variables, "http://node.example:7420");
            assert_eq!(found, expected, "{variables}");
        }
        let both = "http_proxy=p q|https_proxy=p:1";
        assert_eq!(route(both, "https://node.example"), "http://p:1/");
        assert_eq!(route("all_proxy=p|no_proxy=*", "http://10.0.0.1"), "direct");
    }
}
