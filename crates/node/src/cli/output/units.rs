//! Sizes and durations as people read them.

use indicatif::HumanBytes;
use overlane_node::api::counted;

/// A size: `12 bytes`, `3.50 MiB`.
pub(in crate::cli) fn size(bytes: u64) -> String {
    match bytes {
        ..1024 => counted(bytes, "byte"),
        _ => HumanBytes(bytes).to_string().replace(".00 ", " "),
    }
}

/// A duration, rounded to the largest unit of which it has at least two.
pub(in crate::cli) fn span(ms: u64) -> String {
    let units = [
        (86_400_000, "days"),
        (3_600_000, "h"),
        (60_000, "min"),
        (1_000, "s"),
    ];
    let fits = |(unit, _): &(u64, &str)| ms >= 2 * unit || (*unit == 1_000 && ms == 1_000);
    let (unit, name) = units.into_iter().find(fits).unwrap_or((1, "ms"));
    format!("{} {name}", ms.saturating_add(unit / 2) / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_durations_get_a_fitting_unit() {
        let sizes = [1, 1023, 1536, 64 << 20].map(size);
        assert_eq!(sizes, ["1 byte", "1023 bytes", "1.50 KiB", "64 MiB"]);
        let spans = [0, 1_000, 1_500, 90_000, 599_000, 86_400_000, 604_800_000].map(span);
        let expected = ["0 ms", "1 s", "1500 ms", "90 s", "10 min", "24 h", "7 days"];
        assert_eq!(spans, expected);
    }
}
