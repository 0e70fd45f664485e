//! The dashboard: a page that shows a node to browsers on this machine.
//!
//! The served files are static and contain no node data. The page reads its API token from the URL
//! fragment, which browsers do not send, and immediately removes it from the address. [`POLICY`]
//! restricts the page to this origin and forbids framing it.

pub(super) mod routes;

use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::error::ApiError;
use super::state::Shared;

/// The URL path of the dashboard.
pub const DASHBOARD_PATH: &str = super::operations::DASHBOARD_PAGE.path;

/// The content security policy: scripts, styles, the icon and requests are limited to this origin,
/// and nothing may be inline.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

const PAGE: &str = include_str!("index.html");

/// The page's assets: name, media type and contents.
const FILES: &[(&str, &str, &str)] = &[
    ("style.css", CSS, include_str!("style.css")),
    ("icon.svg", "image/svg+xml", include_str!("icon.svg")),
    ("app.js", SCRIPT, include_str!("app.js")),
    ("ask.js", SCRIPT, include_str!("ask.js")),
    ("dom.js", SCRIPT, include_str!("dom.js")),
    ("words.js", SCRIPT, include_str!("words.js")),
    ("ring.js", SCRIPT, include_str!("ring.js")),
    ("links.js", SCRIPT, include_str!("links.js")),
    ("admissions.js", SCRIPT, include_str!("admissions.js")),
    ("queues.js", SCRIPT, include_str!("queues.js")),
    ("mail.js", SCRIPT, include_str!("mail.js")),
    ("bounds.js", SCRIPT, include_str!("bounds.js")),
    ("events.js", SCRIPT, include_str!("events.js")),
    ("overview.js", SCRIPT, include_str!("overview.js")),
    ("actions.js", SCRIPT, include_str!("actions.js")),
    ("controls.js", SCRIPT, include_str!("controls.js")),
    ("posts.js", SCRIPT, include_str!("posts.js")),
    ("members.js", SCRIPT, include_str!("members.js")),
    ("consumers.js", SCRIPT, include_str!("consumers.js")),
    ("delivery.js", SCRIPT, include_str!("delivery.js")),
    ("outbox.js", SCRIPT, include_str!("outbox.js")),
    ("live.js", SCRIPT, include_str!("live.js")),
    ("history.js", SCRIPT, include_str!("history.js")),
];

pub(super) async fn page(_: Shared) -> Result<Response, ApiError> {
    Ok(answer(HTML, PAGE))
}

pub(super) async fn file(_: Shared, name: Result<String, ApiError>) -> Result<Response, ApiError> {
    let name = name.map_err(|_| ApiError::NoSuchRequest)?;
    let file = FILES.iter().find(|(known, _, _)| *known == name);
    let (_, kind, text) = file.ok_or(ApiError::NoSuchRequest)?;
    Ok(answer(kind, text))
}

fn answer(kind: &'static str, text: &'static str) -> Response {
    let head = [(CONTENT_TYPE, kind), (CONTENT_SECURITY_POLICY, POLICY)];
    (head, text).into_response()
}

/// Headers on every TCP response, which restrict it to this origin and disable caching.
const FOR_BROWSERS: [(&str, &str); 6] = [
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// Middleware that adds the security headers.
pub(super) async fn for_browsers(request: axum::extract::Request, next: Next) -> Response {
    let mut response = next.run(request).await;
    for (name, value) in FOR_BROWSERS {
        let name = HeaderName::from_static(name);
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The quoted names that follow `before` in `text`.
    fn named<'a>(text: &'a str, before: &str) -> Vec<&'a str> {
        let rest = text.split(before).skip(1);
        rest.filter_map(|rest| rest.split('"').next()).collect()
    }

    #[test]
    fn the_page_is_complete_and_obeys_its_policy() {
        let known: Vec<_> = FILES.iter().map(|(name, _, _)| *name).collect();
        let mut wanted = named(PAGE, "\"/dashboard/");
        for (_, _, script) in FILES.iter().filter(|(_, kind, _)| *kind == SCRIPT) {
            wanted.extend(named(script, "from \"./"));
        }
        assert!(wanted.len() >= known.len(), "{wanted:?}");
        for name in &wanted {
            assert!(known.contains(name), "{name} is asked for and not there");
        }
        for name in &known {
            assert!(wanted.contains(name), "{name} is there and not asked for");
        }
        let all = FILES.iter().map(|(name, _, text)| (*name, *text));
        for (name, text) in all.chain([("index.html", PAGE)]) {
            for forbidden in [
                "style=\"",
                "javascript:",
                "innerHTML",
                "eval(",
                "https://",
                "@import",
                "localStorage",
            ] {
                assert!(!text.contains(forbidden), "{name} holds {forbidden}");
            }
        }
        let handlers = PAGE
            .split_whitespace()
            .filter(|word| word.starts_with("on") && word.contains("=\""));
        assert_eq!(handlers.count(), 0);
        let scripts = PAGE.split("<script").skip(1);
        assert!(
            scripts
                .clone()
                .all(|it| it.starts_with(" type=\"module\" src=\"/dashboard/"))
        );
        assert_eq!(scripts.count(), 1);
    }
}
