//! Human-readable timestamps and counts.

use std::fmt;
use std::time::{Duration, UNIX_EPOCH};

/// The last millisecond of the year 9999, which is the formatter's limit.
const LAST_MS: u64 = 253_402_300_799_999;

/// Formats a Unix time in milliseconds. Any value is accepted, because it may come from another
/// node.
pub fn instant(unix_ms: u64) -> String {
    match unix_ms {
        ..=LAST_MS => httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(unix_ms)),
        _ => format!("{unix_ms} ms of Unix time"),
    }
}

/// Formats a count with its noun. `name` is the singular.
pub fn counted(count: impl fmt::Display, name: &str) -> String {
    match count.to_string().as_str() {
        "1" => format!("1 {name}"),
        count => format!("{count} {name}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_instant_can_be_shown() {
        assert_eq!(instant(1_796_039_759_123), "Mon, 30 Nov 2026 11:55:59 GMT");
        assert_eq!(instant(LAST_MS), "Fri, 31 Dec 9999 23:59:59 GMT");
        assert!(instant(LAST_MS + 1).ends_with("of Unix time"));
        assert_eq!(instant(u64::MAX), format!("{} ms of Unix time", u64::MAX));
    }

    #[test]
    fn a_count_of_one_is_singular() {
        let named = [0, 1, 2].map(|count| counted(count, "link"));
        assert_eq!(named, ["0 links", "1 link", "2 links"]);
    }
}
