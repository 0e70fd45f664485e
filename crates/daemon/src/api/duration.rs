//! Durations in requests, in the forms of the command line.

use std::fmt;
use std::time::Duration;

use overlane_runtime::input::{parse_duration, parse_duration_in};
use serde::de::{Error, Visitor};
use serde::{Deserialize, Deserializer};

/// Longer than any duration. It bounds what an error quotes.
const TEXT_MAX_BYTES: usize = 128;

/// A duration in a query parameter or a field. A bare number is seconds.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Period(pub(super) Duration);

impl<'de> Deserialize<'de> for Period {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self::default())
    }
}

impl Visitor<'_> for Period {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration such as \"5s\", or seconds")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
        parse_duration(short(text)?).map(Self).map_err(E::custom)
    }

    fn visit_u64<E: Error>(self, seconds: u64) -> Result<Self, E> {
        self.visit_str(&seconds.to_string())
    }

    fn visit_f64<E: Error>(self, seconds: f64) -> Result<Self, E> {
        self.visit_str(&seconds.to_string())
    }
}

fn short<E: Error>(text: &str) -> Result<&str, E> {
    match text.len() {
        ..=TEXT_MAX_BYTES => Ok(text),
        _ => Err(E::custom("the text is too long for a duration")),
    }
}

/// A duration in a field whose name ends in `_ms`. A bare number is milliseconds.
struct Millis(u64);

impl<'de> Deserialize<'de> for Millis {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(0))
    }
}

impl Visitor<'_> for Millis {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration such as \"5s\", or whole milliseconds")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
        let duration =
            parse_duration_in(short(text)?, Duration::from_millis(1)).map_err(E::custom)?;
        // Rounding undoes the error of a count that passed through a float.
        let millis = (duration.as_micros() + 500) / 1_000;
        Ok(Self(u64::try_from(millis).unwrap_or(u64::MAX)))
    }

    fn visit_u64<E: Error>(self, millis: u64) -> Result<Self, E> {
        Ok(Self(millis))
    }
}

/// For `deserialize_with` on a field whose name ends in `_ms`.
pub(super) fn millis<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    Millis::deserialize(deserializer).map(|it| it.0)
}

/// Like [`millis`], for an optional field.
pub(super) fn optional_millis<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<u64>, D::Error> {
    Ok(Option::<Millis>::deserialize(deserializer)?.map(|it| it.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_number_counts_in_the_unit_of_its_field() {
        for (json, in_ms_field, in_period) in [
            ("5", Some(5), Some(5_000)),
            (r#""1001""#, Some(1_001), Some(1_001_000)),
            (r#"" 1h 30m""#, Some(5_400_000), Some(5_400_000)),
            (r#""0.5s""#, Some(500), Some(500)),
            ("0.5", None, Some(500)),
            ("-1", None, None),
            (r#""soon""#, None, None),
            ("[5]", None, None),
        ] {
            let millis = serde_json::from_str::<Millis>(json).ok();
            assert_eq!(millis.map(|it| it.0), in_ms_field, "{json}");
            let period = serde_json::from_str::<Period>(json).ok();
            assert_eq!(period.map(|it| it.0.as_millis()), in_period, "{json}");
        }
    }
}
