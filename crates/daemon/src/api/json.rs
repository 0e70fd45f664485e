//! JSON output that JavaScript and jq read exactly.
//!
//! Those parsers round integers above 2^53. Every integer field that can be that large is followed
//! by a field with the suffix `_str`, which holds the same number as a string.

use std::io::{self, Write};

use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde_json::ser::{CompactFormatter, Formatter, Serializer};

/// Fields that always get a string. Any other field gets one when its value is too large.
/// No counter may have one of these names: clients read counters as maps of integers.
pub(super) const WIDE_FIELDS: &[&str] = &[
    "gaps_known_from",
    "high",
    "leased_to",
    "lowest",
    "newest",
    "seed",
    "sender_end",
    "sequence",
];

pub(super) const SUFFIX: &str = "_str";

/// Room for a small response, such as the state of one message.
pub(super) const RESPONSE_BYTES: usize = 512;

/// The largest integer that a double tells from its neighbours.
const EXACT_MAX: u64 = (1 << 53) - 1;

/// Serializes `value` as compact JSON, with a `NAME_str` field after each large integer field.
///
/// # Errors
/// Those of [`serde_json::to_vec`].
pub fn to_json(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    to_json_sized(value, RESPONSE_BYTES)
}

/// Like [`to_json`], for a result of about `bytes`.
pub(super) fn to_json_sized(value: &impl Serialize, bytes: usize) -> serde_json::Result<Vec<u8>> {
    let mut json = Vec::with_capacity(bytes);
    value.serialize(&mut Serializer::with_formatter(&mut json, Exact::default()))?;
    Ok(json)
}

#[derive(Default)]
struct Exact {
    key: String,
    position: Position,
}

#[derive(Default, PartialEq)]
enum Position {
    Key,
    /// In the value of `key`, and not in an array inside it.
    Field,
    #[default]
    Element,
}

impl Formatter for Exact {
    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.key.clear();
        self.position = Position::Key;
        CompactFormatter.begin_object_key(out, first)
    }

    fn end_object_key<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.position = Position::Field;
        Ok(())
    }

    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.position = Position::Element;
        CompactFormatter.begin_array_value(out, first)
    }

    fn write_string_fragment<W: ?Sized + Write>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        if self.position == Position::Key {
            self.key.push_str(text);
        }
        out.write_all(text.as_bytes())
    }

    fn write_u64<W: ?Sized + Write>(&mut self, out: &mut W, value: u64) -> io::Result<()> {
        CompactFormatter.write_u64(out, value)?;
        let key = self.key.as_str();
        if self.position == Position::Field && (value > EXACT_MAX || WIDE_FIELDS.contains(&key)) {
            write!(out, r#","{key}{SUFFIX}":"{value}""#)?;
        }
        Ok(())
    }
}

/// Like [`axum::Json`], but responses are written by [`to_json`].
pub(super) struct Json<T>(pub(super) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        let body = to_json(&self.0).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR);
        ([(CONTENT_TYPE, "application/json")], body).into_response()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn written(value: &Value) -> Value {
        serde_json::from_slice(&to_json(value).unwrap()).unwrap()
    }

    #[test]
    fn large_integers_get_a_string_at_any_depth() {
        let value = json!({"a": [{"sequence": 7, "count": EXACT_MAX}], "limit": EXACT_MAX + 2});
        let expected = json!({
            "a": [{"sequence": 7, "sequence_str": "7", "count": EXACT_MAX}],
            "limit": EXACT_MAX + 2,
            "limit_str": "9007199254740993",
        });
        assert_eq!(written(&value), expected);
    }

    #[test]
    fn other_values_are_unchanged() {
        let value = json!({
            "high": [1, {"x": 1}, u64::MAX],
            "verdicts": {"first": 0},
            "sequence": null,
            "text": "\"sequence\":1",
        });
        assert_eq!(written(&value), value);
        assert_eq!(written(&json!(u64::MAX)), json!(u64::MAX));
    }
}
