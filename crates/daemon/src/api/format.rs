//! Chooses between JSON and CBOR for the responses that carry messages.

use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use overlane_batch::Encoding;
use serde::Serialize;

use super::body::CBOR;
use super::error::ApiError;
use super::extract::{Incoming, Input};
use super::json::{RESPONSE_BYTES, to_json_sized};

const JSON: &str = "application/json";

/// The format that a request's `Accept` header prefers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Json,
    Cbor,
}

impl Format {
    /// CBOR only if it is named, and JSON is not named with at least its weight.
    fn accepted(accept: &str) -> Self {
        // The clients name one format, on every request.
        match accept {
            CBOR => return Self::Cbor,
            JSON => return Self::Json,
            _ => {}
        }
        let weight = |wanted: &str| {
            let weight = accept.split(',').find_map(|range| {
                let mut parts = range.split(';').map(str::trim);
                parts.next().filter(|it| it.eq_ignore_ascii_case(wanted))?;
                let weight = parts.find_map(|it| it.strip_prefix("q=")?.parse().ok());
                Some(weight.unwrap_or(1.0_f32))
            });
            weight.unwrap_or_default()
        };
        match weight(CBOR) > weight(JSON) {
            true => Self::Cbor,
            false => Self::Json,
        }
    }

    /// The encoding of a body in this format, and its content type.
    pub(super) fn encoding(self) -> (Encoding, &'static str) {
        match self {
            Self::Json => (Encoding::Json, JSON),
            Self::Cbor => (Encoding::Cbor, CBOR),
        }
    }

    /// The response for `value`, whose lists and bodies take about `bytes`.
    pub(super) fn respond(self, value: &impl Serialize, bytes: usize) -> Response {
        let bytes = RESPONSE_BYTES + bytes;
        let (kind, body) = match self {
            Self::Json => (JSON, to_json_sized(value, bytes).ok()),
            Self::Cbor => {
                let mut cbor = Vec::with_capacity(bytes);
                let written = ciborium::into_writer(value, &mut cbor);
                (CBOR, written.ok().map(|()| cbor))
            }
        };
        let Some(body) = body else {
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        };
        let mut response = Response::new(body.into());
        response
            .headers_mut()
            .insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }
}

impl Input for Format {
    type Value = Self;

    fn parse(Incoming { parts, .. }: &mut Incoming) -> Result<Self, ApiError> {
        let accept = parts.headers.get(ACCEPT).and_then(|it| it.to_str().ok());
        Ok(accept.map_or(Self::Json, Self::accepted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cbor_must_be_preferred_by_name() {
        for accept in [
            CBOR,
            "Application/CBOR, */*",
            "application/json;q=0.5, application/cbor",
        ] {
            assert_eq!(Format::accepted(accept), Format::Cbor, "{accept}");
        }
        for accept in [
            "",
            "*/*",
            "application/cbor; q=0",
            "application/cbor, application/json",
        ] {
            assert_eq!(Format::accepted(accept), Format::Json, "{accept}");
        }
    }
}
