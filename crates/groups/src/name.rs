//! The names of groups. Like those of nodes, they match in any case and in any Unicode normal form.

use super::NAME_MAX_BYTES;

/// A longer text is no spelling of a name, and is not normalised.
const SPELLING_MAX_BYTES: usize = 4 * NAME_MAX_BYTES;

/// Whether the text is a valid group name.
pub(super) fn is_name(name: &str) -> bool {
    (1..=NAME_MAX_BYTES).contains(&name.len()) && !name.chars().any(char::is_control)
}

/// The form in which a new name is stored: NFC, without surrounding whitespace.
#[cfg(not(target_family = "wasm"))]
pub(super) fn stored(name: &str) -> String {
    unicode_normalization::UnicodeNormalization::nfc(name.trim()).collect()
}

/// A page uses the browser's Unicode tables instead of downloading its own.
#[cfg(target_family = "wasm")]
pub(super) fn stored(name: &str) -> String {
    js_sys::JsString::from(name.trim()).normalize("NFC").into()
}

/// Whether two texts are the same group name.
pub fn is_same_name(one: &str, other: &str) -> bool {
    let fold =
        |text: &str| (text.trim().len() <= SPELLING_MAX_BYTES).then(|| stored(text).to_lowercase());
    one == other || fold(one).is_some_and(|one| Some(one) == fold(other))
}

/// The group that a name means. A store of an earlier release can have names that differ only in their spelling. Each of
/// those must be spelled exactly.
pub fn find_by_name<'a, T>(
    groups: impl Iterator<Item = (&'a str, T)> + Clone,
    name: &str,
) -> Option<T> {
    if let Some((_, exact)) = groups.clone().find(|(known, _)| *known == name) {
        return Some(exact);
    }
    let mut alike = groups.filter(|(known, _)| is_same_name(known, name));
    let (_, first) = alike.next()?;
    alike.next().is_none().then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_matches_in_any_spelling_unless_that_is_ambiguous() {
        let groups = [("Caf\u{e9}", 0), ("fleet", 1), ("Fleet", 2)];
        let find = |name| find_by_name(groups.into_iter(), name);
        assert_eq!(find(" CAFE\u{301}\r\n"), Some(0));
        assert_eq!(find("cafe"), None);
        assert_eq!(
            ["fleet", "Fleet", "FLEET"].map(find),
            [Some(1), Some(2), None]
        );
    }
}
