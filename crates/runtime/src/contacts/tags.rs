//! Tags: local labels that select several contacts at once.

use std::collections::BTreeSet;

use overlane_core::Did;

use super::error::excerpt;
use super::{
    ContactError, ContactList, Contacts, Identifier, NAME_MAX_CHARS, TAGS_MAX, valid_name,
};

/// The lengths of the DID prefix in a generated name. The first that gives a free name is used.
const NAME_DIGITS: [usize; 3] = [8, 16, 30];

/// The form of `tag` that a contact list stores: a [valid name](valid_name) in lower case.
///
/// # Errors
/// [`ContactError::BadTag`]
pub fn valid_tag(tag: &str) -> Result<String, ContactError> {
    valid_name(&tag.to_lowercase()).map_err(|_| ContactError::BadTag { tag: excerpt(tag) })
}

/// The stored forms of `tags`, in their order and without repeats.
pub(crate) fn valid_tags(
    tags: impl IntoIterator<Item = impl AsRef<str>>,
) -> Result<Vec<String>, ContactError> {
    let mut valid = Vec::new();
    for tag in tags {
        let tag = valid_tag(tag.as_ref())?;
        if !valid.contains(&tag) {
            valid.push(tag);
        }
        if valid.len() > TAGS_MAX {
            return Err(ContactError::TooManyTags);
        }
    }
    Ok(valid)
}

impl Contacts {
    /// Adds tags to an account. One without a name becomes a contact, named after the first tag and
    /// its DID, such as `sensor-3fa85f64`, unless it has a published name.
    ///
    /// # Errors
    /// A tag is invalid, there would be more than [`TAGS_MAX`], or as for [`add`](Self::add).
    pub async fn tag(
        &self,
        peer: impl Into<Identifier>,
        tags: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<bool, ContactError> {
        let (peer, tags) = (peer.into(), valid_tags(tags)?);
        self.edit(move |list| {
            if let Some(name) = list
                .display_name(peer.did)
                .filter(|_| list.name(peer.did).is_none() && !tags.is_empty())
            {
                list.add(&name, peer.clone())?;
            }
            list.tag(peer, &tags)
        })
        .await
    }

    /// Removes tags from an account. It stays a contact.
    ///
    /// # Errors
    /// A tag is invalid, or the list cannot be saved.
    pub async fn untag(
        &self,
        did: Did,
        tags: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<bool, ContactError> {
        let tags = valid_tags(tags)?;
        self.edit(move |list| {
            list.update(did, |contact| {
                contact.tags.retain(|tag| !tags.contains(tag))
            })
        })
        .await
    }
}

impl ContactList {
    /// An account's local tags, in alphabetical order.
    pub fn tags(&self, did: Did) -> Vec<String> {
        let tags = self.get(did).into_iter().flat_map(|it| &it.tags);
        tags.cloned().collect()
    }

    /// The other accounts that have this tag, locally or in the team's directory, and are not blocked, ordered by DID.
    ///
    /// # Errors
    /// [`ContactError::BadTag`]
    pub fn tagged(&self, tag: &str) -> Result<Vec<Did>, ContactError> {
        let tag = valid_tag(tag)?;
        let local = self.iter().filter(|contact| contact.tags.contains(&tag));
        let mut tagged = BTreeSet::from_iter(local.map(|contact| contact.did));
        if let Some(team) = self.membership() {
            tagged.extend(team.tagged(&tag));
        }
        tagged.retain(|&did| !self.is_own(did) && self.refuse_blocked(did).is_ok());
        Ok(Vec::from_iter(tagged))
    }

    /// Whether an account still has the name that tagging gave it.
    pub(super) fn has_generated_name(&self, did: Did) -> bool {
        let names_of = |tag: String| NAME_DIGITS.map(|digits| generated_name(&tag, did, digits));
        let mut generated = self.tags(did).into_iter().flat_map(names_of);
        generated.any(|name| self.name(did) == Some(name.as_str()))
    }

    /// Adds valid tags. Nothing changes on an error.
    pub(super) fn tag(&mut self, peer: Identifier, tags: &[String]) -> Result<(), ContactError> {
        let (did, Some(first)) = (peer.did, tags.first()) else {
            return Ok(());
        };
        let all = BTreeSet::from_iter(self.tags(did).into_iter().chain(tags.iter().cloned()));
        if all.len() > TAGS_MAX {
            return Err(ContactError::TooManyTags);
        }
        if self.name(did).is_none() {
            self.add(&self.free_name(first, did), peer)?;
        }
        self.update(did, |it| it.tags = all)
    }

    /// A name of `stem` and the start of the DID.
    pub(super) fn free_name(&self, stem: &str, did: Did) -> String {
        let [shorter @ .., longest] = NAME_DIGITS.map(|digits| generated_name(stem, did, digits));
        let free = shorter.into_iter().find(|name| self.named(name).is_none());
        free.unwrap_or(longest)
    }
}

/// The hyphen keeps the name from hiding `self` or a DID prefix.
fn generated_name(tag: &str, did: Did, digits: usize) -> String {
    let tag: String = tag.chars().take(NAME_MAX_CHARS - 1 - digits).collect();
    format!("{tag}-{:.digits$}", did.to_string())
}

#[cfg(test)]
mod tests {
    use overlane_core::Coded;

    use super::*;

    fn did(prefix: &str) -> Did {
        format!("{prefix:0<40}").parse().unwrap()
    }

    #[test]
    fn tags_are_names_in_lower_case_and_limited() {
        assert_eq!(
            valid_tags([" Küche", "a", "KÜCHE"]).unwrap(),
            ["küche", "a"]
        );
        for tag in ["", "a b", "a,b", "-a", "\u{1b}[2J", &"t".repeat(33)] {
            assert_eq!(valid_tag(tag).unwrap_err().code(), "contact/bad_tag");
        }
        let numbers = |count| (0..count).map(|it: usize| it.to_string());
        assert!(valid_tags(numbers(TAGS_MAX + 1)).is_err());
        let (mut list, all) = (
            ContactList::default(),
            valid_tags(numbers(TAGS_MAX)).unwrap(),
        );
        list.tag(did("a").into(), &all).unwrap();
        let before = list.clone();
        let refused = list.tag(did("a").into(), &["more".to_owned()]);
        assert_eq!(refused.unwrap_err().code(), "contact/too_many_tags");
        assert_eq!(list, before);
    }

    #[test]
    fn a_tagged_account_keeps_its_name_or_gets_a_unique_one() {
        let (mut list, tags) = (ContactList::default(), ["sensor".to_owned()]);
        let accounts = ["3fa85f641", "3fa85f642", "a", "b"].map(did);
        list.add("ann", did("a").into()).unwrap();
        for account in accounts {
            list.tag(account.into(), &tags).unwrap();
        }
        assert_eq!(list.name(accounts[0]), Some("sensor-3fa85f64"));
        assert_eq!(list.name(accounts[1]), Some("sensor-3fa85f6420000000"));
        assert_eq!(list.name(did("a")), Some("ann"));
        list.tag(did("c").into(), &["é".repeat(32)]).unwrap();
        assert_eq!(list.name(did("c")).unwrap().chars().count(), 32);
        list.update(did("b"), |it| it.blocked = true).unwrap();
        assert_eq!(list.tagged("SENSOR").unwrap(), accounts[..3]);
        list.update(did("b"), |it| it.name = None).unwrap();
        assert!(list.tags(did("b")).is_empty(), "tags end with the name");
    }
}
