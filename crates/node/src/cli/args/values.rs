//! Adapts the shared input parsers to flags that take whole seconds, days, numbers or listed words.

use std::num::ParseIntError;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use overlane_core::identity::DELEGATION_TTL_MAX_MS;
use overlane_runtime::input::{parse_duration, parse_duration_in};

pub(in crate::cli) const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// One of these lower-case words. The flag sets `ignore_case`, with which clap passes on the spelling as typed.
pub(super) fn one_of(
    words: impl IntoIterator<Item = &'static str>,
) -> impl TypedValueParser<Value = String> {
    PossibleValuesParser::new(words).map(|word| word.to_ascii_lowercase())
}

/// A duration of at most `MAX` seconds, rounded up to whole seconds.
pub(super) fn seconds<T: TryFrom<u128>, const MAX: u128>(text: &str) -> Result<T, String> {
    let seconds = parse_duration(text)?.as_millis().div_ceil(1_000);
    let within = T::try_from(seconds).ok().filter(|_| seconds <= MAX);
    within.ok_or_else(|| format!("the limit is {MAX} seconds"))
}

/// How long a daemon may be silent: a positive duration, or `never` for no limit.
pub(super) fn response_timeout(text: &str) -> Result<Duration, String> {
    if text.trim().eq_ignore_ascii_case("never") {
        return Ok(Duration::MAX);
    }
    match parse_duration(text) {
        Ok(Duration::ZERO) => {
            Err("no node answers in no time; use `never` for no limit".to_owned())
        }
        Ok(limit) => Ok(limit),
        Err(error) => Err(format!("{error}; or use `never` for no limit")),
    }
}

/// The lifetime of a delegation, in whole days.
pub(super) fn days(text: &str) -> Result<u64, String> {
    let period = parse_duration_in(text, Duration::from_millis(DAY_MS))?;
    let ms = u64::try_from(period.as_millis()).unwrap_or(u64::MAX);
    if !ms.is_multiple_of(DAY_MS) || !(DAY_MS..=DELEGATION_TTL_MAX_MS).contains(&ms) {
        let max = DELEGATION_TTL_MAX_MS / DAY_MS;
        return Err(format!(
            "expected whole days from 1 to {max}, such as 30 or 30d"
        ));
    }
    Ok(ms / DAY_MS)
}

/// A number that was copied from other output.
pub(super) fn number(text: &str) -> Result<u64, ParseIntError> {
    text.trim().parse()
}

/// A file that the library opens by name, with `-` for standard input.
pub(super) fn file_or_stdin(path: PathBuf) -> PathBuf {
    match path.to_str() {
        Some("-") => overlane_os::STDIN_PATH.into(),
        _ => path,
    }
}

/// A file or directory that must be durable, which standard output is not.
pub(super) fn real_path(path: PathBuf) -> Result<PathBuf, &'static str> {
    match path.to_str() {
        Some("-") => Err("this is synced to disk, so it cannot be standard output; give a path"),
        _ => Ok(path),
    }
}
