//! The rules for contacts that the configuration shares with the contact list.

use std::borrow::Cow;
use std::str::FromStr;

use icu_normalizer::ComposingNormalizerBorrowed;
use overlane_peer::membership::{self, is_name};

/// The longest name. Every full identifier is longer, so a name never hides one.
pub const NAME_MAX_CHARS: usize = membership::NAME_MAX_CHARS;

/// Whose messages a node accepts. Blocked accounts are refused in either case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Accept {
    /// Every account's.
    #[default]
    Anyone,
    /// Only those of contacts, of this node's inviter, and of the members that it invited with a name or tags.
    Contacts,
}

impl Accept {
    /// Its value in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Anyone => "anyone",
            Self::Contacts => "contacts",
        }
    }
}

impl FromStr for Accept {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = [Self::Anyone, Self::Contacts].into_iter();
        all.find(|accept| accept.name() == text.trim())
            .ok_or("expected \"anyone\" or \"contacts\"")
    }
}

/// A name that is not allowed. It holds the start of the name.
#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "{0:?} is not a valid contact name: use 1 to {NAME_MAX_CHARS} letters, digits or the characters - _ . @, starting with a letter or digit"
)]
pub struct BadName(pub String);

/// Enough of some input to recognise it in an error.
pub fn excerpt(text: &str) -> String {
    text.chars().take(100).collect()
}

/// Some keyboards and file systems type an accented letter as two code points.
pub fn composed(name: &str) -> Cow<'_, str> {
    ComposingNormalizerBorrowed::new_nfc().normalize(name)
}

/// The form of `name` that a contact list stores.
///
/// # Errors
/// [`BadName`]
pub fn valid_name(name: &str) -> Result<String, BadName> {
    let name = composed(name.trim());
    if !is_name(&name) {
        return Err(BadName(excerpt(&name)));
    }
    Ok(name.into_owned())
}
