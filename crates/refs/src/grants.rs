//! Lets witnesses keep the revocations of access that is stored elsewhere: invitations and applications' tokens.
//!
//! The node passes in all its current grants. One that has left the stored list counts as revoked, however and whenever
//! it ended, even while the node was stopped. A current one whose tag a witness returns was revived by a rollback, unless
//! the node knows that tag too, because it has reopened the invitation.
//!
//! Invariant: a revived grant counts as known only once it has left the list. If the node stops before it has revoked
//! the grant again, the next report repeats the revocation.

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;

use super::References;
use super::notice::Tag;
use super::rows::Key;

/// The most grants of one kind whose revocation is witnessed.
const GRANTS_MAX: usize = overlane_policy::membership::INVITATIONS_MAX;

const TAG_CONTEXT: &str = "overlane grant revocation tag";
const ROW_VERSION: u8 = 1;

/// Access that a node grants outside its references. Each grant has 32 bytes that no other ever gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GrantKind {
    /// An invitation to a private overlay, by its public key.
    Invitation,
    /// An application's token, by its hash.
    Token,
}

record! {
    /// The tags of the current grants of one kind: `[1, [tag, …]]`.
    #[derive(Debug, Default, PartialEq, Eq)]
    pub(super) struct GrantRow(Vec<Tag> [max GRANTS_MAX]): [ROW_VERSION else "grants: version"];
}

#[derive(Debug, Default)]
pub(super) struct Grants {
    pub(super) stored: OrderedMap<GrantKind, GrantRow>,
    /// The grants that this process has been given.
    current: OrderedMap<GrantKind, OrderedMap<Tag, [u8; 32]>>,
    /// The stored tags that a witness has returned.
    revived: OrderedSet<Tag>,
}

impl Grants {
    /// Whether the tag stands for a current grant.
    pub(super) fn has(&self, tag: &Tag) -> bool {
        self.stored.values().any(|row| row.0.contains(tag))
    }

    /// Takes returned tags that this node does not know as revoked. Returns whether any stands for a grant.
    pub(super) fn note_revoked(&mut self, tags: &OrderedSet<&Tag>) -> bool {
        let before = self.revived.len();
        let stored = self.stored.values().flat_map(|row| &row.0);
        self.revived.extend(stored.filter(|tag| tags.contains(tag)));
        self.revived.len() > before
    }
}

impl References {
    /// Sets all the current grants of one kind.
    pub fn set_grants(&mut self, kind: GrantKind, grants: impl Iterator<Item = [u8; 32]>) {
        let Some(tag_of) = self.witnesses.tagger(TAG_CONTEXT) else {
            return;
        };
        let grants = grants.take(GRANTS_MAX).map(|grant| (tag_of(&grant), grant));
        let current: OrderedMap<_, _> = grants.collect();
        let row = GrantRow(current.keys().copied().collect());
        let stored = self.grants.stored.entry(kind).or_default();
        if *stored != row && self.failure.is_none() {
            let key = match kind {
                GrantKind::Invitation => Key::InvitationGrants,
                GrantKind::Token => Key::TokenGrants,
            };
            let change = key.holds(&row);
            let mut ended = std::mem::replace(stored, row).0;
            ended.retain(|tag| !current.contains_key(tag));
            self.grants.revived.retain(|tag| !ended.contains(tag));
            self.change(change);
            self.note_revocations(&ended, self.now_ms);
        }
        self.grants.current.insert(kind, current);
    }

    /// A grant that this node had revoked or used up before its home went back in time. It must be revoked again.
    pub fn poll_revived(&mut self, kind: GrantKind) -> Option<[u8; 32]> {
        let Grants {
            current, revived, ..
        } = &mut self.grants;
        let current = current.get(&kind)?;
        let (tag, grant) = revived
            .iter()
            .find_map(|tag| Some((*tag, *current.get(tag)?)))?;
        revived.remove(&tag);
        Some(grant)
    }
}
