//! The one parser for text that identifies a peer.

use std::collections::BTreeSet;

use overlane_core::Did;
use overlane_core::identity::AccountKey;

use super::error::excerpt;
use super::{ContactError, ContactList};

/// The shortest DID prefix.
pub const PREFIX_MIN_DIGITS: usize = 4;

/// The longest DID prefix. Longer input is a full DID with a typing error.
pub const PREFIX_MAX_DIGITS: usize = 32;

/// No identifier is longer. Decoding base58 takes quadratic time.
const TEXT_MAX_BYTES: usize = 256;

/// Candidates that an error lists.
const CANDIDATES_MAX: usize = 10;

/// An account, with its public key if that is known.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identifier {
    /// The account.
    pub did: Did,
    /// Its public key.
    pub key: Option<AccountKey>,
}

impl From<Did> for Identifier {
    fn from(did: Did) -> Self {
        Self { did, key: None }
    }
}

impl From<AccountKey> for Identifier {
    fn from(key: AccountKey) -> Self {
        let (did, key) = (key.did(), Some(key));
        Self { did, key }
    }
}

impl ContactList {
    /// Resolves a contact's name, a published name, a DID, a `did:key`, a peer ID, or a prefix of the DID of exactly
    /// one contact or `known` peer. Surrounding whitespace is ignored. A name wins over a prefix.
    ///
    /// A contact wins over a published name, and fails once that name has moved from its account to another.
    /// `NAME-old` is the account that had a published name before it moved.
    ///
    /// # Errors
    /// [`ContactError::Unknown`], [`ContactError::NameMoved`], [`ContactError::NameContested`] or
    /// [`ContactError::Ambiguous`].
    pub fn resolve(
        &self,
        text: &str,
        known: impl IntoIterator<Item = Did>,
    ) -> Result<Identifier, ContactError> {
        let text = text.trim();
        let unknown = |hint: String| ContactError::Unknown {
            text: excerpt(text),
            hint: self.invitation_hint(text).unwrap_or(hint),
        };
        if text.len() > TEXT_MAX_BYTES {
            return Err(unknown(EXPECTED.to_owned()));
        }
        if let Some(did) = text.parse().ok().or(self.resolve_contact(text)?) {
            return Ok(self.identify(did));
        }
        if let Some(resolved) = self.resolve_published(text) {
            return resolved;
        }
        if text.starts_with("did:key:") {
            let key = text.parse::<AccountKey>();
            return key.map(Into::into).map_err(|it| unknown(it.to_string()));
        }
        if let Some(key) = AccountKey::from_peer_id(text) {
            return Ok(key.into());
        }
        // Shortened DIDs are displayed with an ellipsis.
        let prefix = text.trim_end_matches(['…', '.']).to_ascii_lowercase();
        let is_hex = prefix.bytes().all(|it| it.is_ascii_hexdigit());
        match prefix.len() {
            digits if is_hex && digits > PREFIX_MAX_DIGITS => Err(unknown(format!(
                "a DID has 40 hexadecimal digits, and this has {digits}"
            ))),
            PREFIX_MIN_DIGITS.. if is_hex => self.complete(prefix, known)?.ok_or_else(|| {
                unknown(
                    "no contact has this name, and no contact's or peer's DID starts with it"
                        .to_owned(),
                )
            }),
            _ => Err(unknown(self.suggestion(text))),
        }
    }

    pub(crate) fn identify(&self, did: Did) -> Identifier {
        let key = self.get(did).and_then(|contact| contact.key.clone());
        let key = key.or_else(|| self.published_key(did));
        Identifier { did, key }
    }

    fn complete(
        &self,
        prefix: String,
        known: impl IntoIterator<Item = Did>,
    ) -> Result<Option<Identifier>, ContactError> {
        let all = self.iter().map(|contact| contact.did).chain(known);
        let matches: BTreeSet<Did> = all
            .filter(|did| did.to_string().starts_with(&prefix))
            .collect();
        if matches.len() <= 1 {
            return Ok(matches.first().map(|did| self.identify(*did)));
        }
        let label = |did: &Did| match self.name(*did) {
            Some(name) => format!("{did} ({name})"),
            None => did.to_string(),
        };
        let mut candidates: Vec<_> = matches.iter().take(CANDIDATES_MAX).map(label).collect();
        if matches.len() > CANDIDATES_MAX {
            candidates.push(format!("and {} more", matches.len() - CANDIDATES_MAX));
        }
        Err(ContactError::Ambiguous { prefix, candidates })
    }

    /// A similar name is suggested and never chosen, because it could be another person's.
    fn suggestion(&self, text: &str) -> String {
        if let Some(hint) = self.published_hint(text) {
            return hint;
        }
        let text = text.to_lowercase();
        let names = self.iter().filter_map(|contact| contact.name.as_deref());
        let scored = names.map(|name| (strsim::jaro_winkler(&text, &name.to_lowercase()), name));
        match scored.max_by(|a, b| a.0.total_cmp(&b.0)) {
            Some((0.8.., name)) => format!("did you mean the contact \"{name}\"?"),
            _ => EXPECTED.to_owned(),
        }
    }
}

const EXPECTED: &str =
    "expected a contact name, 40 hexadecimal digits or a prefix of them, did:key:z… or a peer ID";

#[cfg(test)]
mod tests {
    use overlane_core::Coded;
    use overlane_core::identity::Account;
    use zeroize::Zeroizing;

    use super::*;

    fn did(prefix: &str) -> Did {
        format!("{prefix:0<40}").parse().unwrap()
    }

    #[test]
    fn every_form_of_an_identifier_resolves_to_the_same_account() {
        for new in [Account::ed25519, Account::secp256k1] {
            let key = new(Zeroizing::new([7; 32])).unwrap().key().clone();
            let (mut list, hex) = (ContactList::default(), key.did().to_string());
            let resolved = list.resolve(&key.peer_id().to_string(), []).unwrap();
            assert_eq!(resolved, key.clone().into());
            list.add("Ann", resolved.clone()).unwrap();
            let (upper, short) = (hex.to_uppercase(), format!("{}…", &hex[..8]));
            for form in ["ann", &hex, &upper, &key.to_string(), &hex[..4], &short] {
                let typed = format!(" {form}\r\n");
                assert_eq!(list.resolve(&typed, []).unwrap(), resolved, "{form}");
            }
        }
    }

    #[test]
    fn a_prefix_must_be_unique_and_a_name_wins() {
        let mut list = ContactList::default();
        list.add("ann", did("abcd1").into()).unwrap();
        list.add("cafe", did("1").into()).unwrap();
        let resolve = |text| list.resolve(text, [did("abcd2"), did("abcd1"), did("cafe")]);
        assert_eq!(resolve("abcd2").unwrap().did, did("abcd2"));
        assert_eq!(resolve("abcd1").unwrap().did, did("abcd1"));
        assert_eq!(resolve("cafe").unwrap().did, did("1"));
        let error = resolve("ABCD").unwrap_err();
        assert_eq!(error.code(), "contact/ambiguous");
        let listed = format!("{} (ann), {}", did("abcd1"), did("abcd2"));
        assert!(error.to_string().ends_with(&listed), "{error}");
        assert!(resolve("an").unwrap_err().to_string().contains("\"ann\"?"));
    }

    #[test]
    fn a_mistyped_did_never_resolves_to_a_known_peer() {
        let known = did("abcdef0123456789");
        let (list, hex) = (ContactList::default(), known.to_string());
        let resolve = |text: &str| list.resolve(text, [known]).map(|it| it.did).ok();
        for at in 0..hex.len() {
            let (head, tail) = (&hex[..at], &hex[at + 1..]);
            assert_eq!(resolve(&format!("{head}{tail}")), None);
            assert_eq!(resolve(&format!("{head}g{tail}")), None);
            assert_eq!(resolve(&format!("{head}é{tail}")), None);
        }
        assert_ne!(resolve(&format!("{}1", &hex[..39])), Some(known));
        for text in [
            "",
            "abc",
            "…",
            "did:key:",
            "did:key:zNobody",
            &"1".repeat(1 << 20),
        ] {
            assert_eq!(resolve(text), None);
        }
    }
}
