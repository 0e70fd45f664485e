//! Which texts are names, and which of them look alike.

use overlane_core::Did;
use overlane_core::wire::cbor::record;
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// The longest name.
pub const NAME_MAX_CHARS: usize = 32;

/// After a name, it stands for the account that had the name before, whose backlog can thus be found.
pub const FORMER_SUFFIX: &str = "-old";

/// A name of this many hexadecimal digits could be the start of a DID.
const PREFIX_MIN_DIGITS: usize = 4;

/// The length of the DID prefix in a generated name.
const GENERATED_DIGITS: usize = 8;

/// Letters that are drawn as nothing.
const FILLERS: [char; 2] = ['\u{115f}', '\u{1160}'];

/// The end of the Latin, Greek and Cyrillic blocks.
const CYRILLIC_END: char = '\u{52f}';

record! {
    /// A name for a member. Only making one needs Unicode's tables of look-alikes, so a tab links none.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Name {
        pub(super) text: String,
        pub(super) shape: u64,
        /// The shape as it was written, where `I` looks like `l`.
        written_shape: u64,
    }
}

impl Name {
    /// The name for `text`, which must be in Unicode's composed form.
    pub fn new(text: &str) -> Self {
        Self {
            text: folded_name(text),
            shape: shape(text),
            written_shape: shape(&skeleton(text)),
        }
    }

    /// Its text, in lower case.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Whether it is `other`, or looks like it.
    pub fn is_like(&self, other: &Self) -> bool {
        self.resembles(&other.text, other.shape)
    }

    pub(super) fn has_shape(&self, shape: u64) -> bool {
        [self.shape, self.written_shape].contains(&shape)
    }

    /// A name such as `sensor-3fa85f64`.
    pub(super) fn generated(stem: &str, account: Did) -> Self {
        let stem = String::from_iter(stem.chars().take(NAME_MAX_CHARS - 1 - GENERATED_DIGITS));
        let text = format!("{stem}-{:.GENERATED_DIGITS$}", account.to_string());
        Self {
            shape: hash(&text),
            written_shape: hash(&text),
            text,
        }
    }

    /// Whether it is the name with this text and shape, or looks like it.
    pub(super) fn resembles(&self, text: &str, shape: u64) -> bool {
        !text.is_empty() && (self.text == text || self.has_shape(shape))
    }
}

/// What is left of a name without its accents, with one letter for each set of confusable ones (Unicode TS 39).
fn skeleton(name: &str) -> String {
    let is_distinct =
        |letter: &char| !('\u{300}'..='\u{36f}').contains(letter) && !FILLERS.contains(letter);
    let mut plain = String::new();
    for letter in name.nfkd().filter(is_distinct) {
        // Another script's virama or tone mark only decorates these letters, as an accent does.
        let is_decoration = is_combining_mark(letter)
            && !letter.is_alphanumeric()
            && plain.ends_with(|base| base <= CYRILLIC_END);
        if !is_decoration {
            plain.push(letter);
        }
    }
    let skeleton = String::from_iter(unicode_security::skeleton(&plain).filter(is_distinct));
    skeleton
        .to_lowercase()
        .replace(['_', '.'], "-")
        .trim_end_matches('-')
        .to_owned()
}

/// The same for all names whose published forms look alike.
fn shape(name: &str) -> u64 {
    hash(&skeleton(&folded_name(name)))
}

fn hash(text: &str) -> u64 {
    let hash = blake3::hash(text.as_bytes());
    u64::from_be_bytes(hash.as_bytes().first_chunk().copied().unwrap_or_default())
}

/// The form in which a name is published and compared: lower case, without the dot that `İ` leaves.
pub fn folded_name(name: &str) -> String {
    name.trim().to_lowercase().replace('\u{307}', "")
}

/// Whether a folded name may be published. It is one shell word, and hides neither `self` nor a DID prefix.
pub fn is_publishable(name: &str) -> bool {
    let is_prefix = name.len() >= PREFIX_MIN_DIGITS
        && name
            .trim_end_matches('.')
            .bytes()
            .all(|byte| byte.is_ascii_hexdigit());
    is_name(name) && name != "self" && !is_prefix
}

/// The rule for contact names and published names: one shell word, with nothing that a terminal or a page interprets.
pub fn is_name(name: &str) -> bool {
    name.chars().count() <= NAME_MAX_CHARS
        && name.starts_with(char::is_alphanumeric)
        && name.chars().all(|letter| {
            letter.is_alphanumeric() || "-_.@".contains(letter) || is_visible_mark(letter)
        })
}

/// Many scripts need marks that are not letters, such as a virama or a tone mark. The default-ignorable marks of
/// Unicode are drawn as nothing, so they would let two names look the same.
fn is_visible_mark(letter: char) -> bool {
    let is_ignorable = matches!(
        u32::from(letter),
        0x34f | 0x17b4..=0x17b5 | 0x180b..=0x180f | 0xfe00..=0xfe0f | 0xe0100..=0xe01ef
    );
    is_combining_mark(letter) && !is_ignorable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn look_alikes_share_a_shape_and_ordinary_names_do_not() {
        for (name, imitation) in [
            ("ben", "BEN"),
            ("ben", "b\u{435}n"),
            ("ben", "\u{412}en"),
            ("ben", "ｂｅｎ"),
            ("ben", "ben\u{3164}"),
            ("ben", "ben."),
            ("ben", "be\u{e48}n"),
            ("bob", "b0b"),
            ("lars", "Iars"),
            ("lars", "1ars"),
            ("mia", "rnia"),
            ("zoe", "zoë"),
            ("ann-b", "ann_b"),
        ] {
            assert!(
                Name::new(imitation).resembles(name, shape(name)),
                "{imitation}"
            );
        }
        let people = ["ann", "anna", "ian", "lan", "太郎", "次郎", "น้อย", "น่อย"].map(str::to_owned);
        let names = Vec::from_iter(
            (0..200)
                .map(|number| format!("laptop{number}"))
                .chain(people),
        );
        let distinct = std::collections::BTreeSet::from_iter(names.iter().map(|name| shape(name)));
        assert_eq!(distinct.len(), names.len());
    }
}
