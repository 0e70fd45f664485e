//! The client side of signalling: `POST /v1/offer` over HTTP or HTTPS, and the refusal that may
//! come back.
//!
//! Offers and answers are signed, so TLS adds only confidentiality: it hides the ICE password and
//! private addresses in them.
//!
//! Bodies are deterministic CBOR: the offer, its answer, or a [`Refusal`].

pub(crate) mod client;
mod eyeballs;
mod proxies;
mod redirect;
mod tls;

use axum::http::StatusCode;
use overlane_core::wire::cbor::from_slice;
use overlane_signal::http::printable;

pub use client::{Client, REDIRECTS_MAX};
pub use overlane_signal::http::{
    CONTENT_TYPE, HttpError, LINK_PATH, NAME_PATH, OFFER_PATH, REFUSAL_CODE_MAX_BYTES,
    REFUSAL_MESSAGE_MAX_BYTES, Refusal, URL_MAX_BYTES,
};
pub use overlane_signal::url::{NodeUrl, URL_SEPARATOR};
pub use tls::Roots;

/// The response to an offer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Posted {
    /// The answer's bytes, unverified.
    Answer(Vec<u8>),
    /// The node refused.
    Refused(Refusal),
}

fn judge(status: StatusCode, body: &[u8]) -> Result<Posted, Failure> {
    if status == StatusCode::OK {
        return Ok(Posted::Answer(body.to_vec()));
    }
    match from_slice(body) {
        Ok(refusal) => Ok(Posted::Refused(refusal)),
        Err(_) => Err(Failure::Status(status)),
    }
}

/// A failure that has no URL attached yet.
#[derive(Debug)]
pub(crate) enum Failure {
    Unreachable(String),
    Status(StatusCode),
}

impl Failure {
    pub(crate) fn unreachable(cause: impl std::fmt::Display) -> Self {
        Self::Unreachable(printable(&cause.to_string()))
    }

    /// The failure that `status` means, if it is one that proxies report.
    fn of_proxy(status: StatusCode) -> Option<Self> {
        let meaning = match status {
            StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                "check USER:PASSWORD@ in the proxy variable"
            }
            _ if status.is_server_error() => "a proxy in between may be unable to reach the node",
            _ => return None,
        };
        Some(Self::Unreachable(format!("{status}; {meaning}")))
    }

    fn at(self, url: &str) -> HttpError {
        let url = url.to_owned();
        let failure = match self {
            Self::Status(status) => Self::of_proxy(status).unwrap_or(self),
            Self::Unreachable(_) => self,
        };
        match failure {
            Self::Unreachable(cause) => HttpError::Unreachable { url, cause },
            Self::Status(status) => HttpError::NotANode {
                url,
                status: status.as_u16(),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::wire::cbor::to_vec;
    use overlane_core::{Coded, Did};

    use super::*;

    #[test]
    fn only_a_canonical_refusal_is_parsed() {
        let refused = StatusCode::CONFLICT;
        let refusal = Refusal {
            code: "link/crossed".to_owned(),
            message: "wait".to_owned(),
            refuser: Did([7; 20]),
        };
        let judged = judge(refused, &to_vec(&refusal)).unwrap();
        assert_eq!(judged, Posted::Refused(refusal));
        let judged = judge(refused, b"<html>").unwrap_err().at("http://x");
        assert_eq!(judged.code(), "link/not_a_node");
    }
}
