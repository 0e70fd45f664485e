//! One member's entry in the directory of a team.
//!
//! Law: entries merge field by field, and the result does not depend on their order. A concurrent or repeated change
//! therefore undoes no other.

use std::cmp::Reverse;

use super::InvitationId;
use super::credential::NAME_MAX_BYTES;
use crate::ids::Did;
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};

/// The most tags of a member, a contact or an invitation.
pub const TAGS_MAX: usize = 16;

/// The most present and withdrawn tags of a signed entry.
const TAG_MARKS_MAX: usize = 2 * TAGS_MAX;

/// The most former names of an entry. Beyond that, only the nodes that saw a name remember it.
const FORMER_SHAPES_MAX: usize = 16;

const KEY_MAX_BYTES: usize = 64;

/// The items of an entry that has only a name and a key, and of any other.
const SHORT_ITEMS: usize = 6;
const LONG_ITEMS: usize = 12;

record! {
    /// `[tag, at_ms, is_withdrawn]`: the latest change of one tag.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct TagMark {
        tag: String [max NAME_MAX_BYTES],
        at_ms: u64,
        is_withdrawn: bool,
    }
}

record! {
    /// `[at_ms, is_confined, inviter, ticket]`: how a member joined. The greater of two is in force.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Enrolment {
        /// When this was recorded, in milliseconds of Unix time.
        pub at_ms: u64,
        /// Whether it accepts messages only from the owner and the administrators.
        pub is_confined: bool,
        /// The issuer of its ticket, if that gave it a name or tags.
        pub inviter: Option<Did>,
        /// Its ticket, if that is shared.
        pub ticket: Option<InvitationId>,
    }
}

/// `[account, name, shape, changed_ms, since_ms, key, is_ordered, enrolment, closed_ms, floor_ms, tags, former shapes]`.
/// The array ends after the key if the rest is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NameEntry {
    /// The member.
    pub account: Did,
    /// Its name, as unchecked text; empty if it has none.
    pub name: String,
    /// A hash that names share if they look alike. The signer computes it, so that readers need no Unicode tables.
    pub shape: u64,
    /// The date of the name, in milliseconds of Unix time.
    pub changed_ms: u64,
    /// When this name was first published for this member.
    pub since_ms: u64,
    /// The member's encoded public key, unchecked; empty if no signer has it.
    pub key: Vec<u8>,
    /// Whether an administrator chose the name. Only such a name moves from another account.
    pub is_ordered: bool,
    /// How it joined.
    pub enrolment: Enrolment,
    /// When an administrator ordered its ticket closed, or zero.
    pub closed_ms: u64,
    /// A tag without a mark counts as withdrawn at this time.
    floor_ms: u64,
    /// Ascending by tag.
    marks: Vec<TagMark>,
    /// The shapes of the names that it has had, ascending.
    former_shapes: Vec<u64>,
}

impl NameEntry {
    /// An entry without a name, a key or tags.
    pub fn new(account: Did) -> Self {
        Self {
            account,
            name: String::new(),
            shape: 0,
            changed_ms: 0,
            since_ms: 0,
            key: Vec::new(),
            is_ordered: false,
            enrolment: Enrolment::default(),
            closed_ms: 0,
            floor_ms: 0,
            marks: Vec::new(),
            former_shapes: Vec::new(),
        }
    }

    /// The member's tags as unchecked text, in alphabetical order.
    pub fn tags(&self) -> impl Iterator<Item = &str> {
        let present = self.marks.iter().filter(|mark| !mark.is_withdrawn);
        present.map(|mark| mark.tag.as_str())
    }

    /// Gives or withdraws a tag, at `at_ms` or else just after its last change.
    pub fn set_tag(&mut self, tag: &str, is_set: bool, at_ms: u64) {
        let mark = TagMark {
            tag: tag.to_owned(),
            at_ms: at_ms.max(self.standing(tag).0.saturating_add(1)),
            is_withdrawn: !is_set,
        };
        self.marks.retain(|other| other.tag != tag);
        let index = self.marks.partition_point(|other| other.tag < mark.tag);
        self.marks.insert(index, mark);
    }

    /// Whether the entry records a change of this tag.
    pub fn has_marked(&self, tag: &str) -> bool {
        self.marks.iter().any(|mark| mark.tag == tag)
    }

    /// The shapes of the names that the member has had.
    pub fn former_shapes(&self) -> &[u64] {
        &self.former_shapes
    }

    /// Takes the name away, and remembers its shape. The caller dates the change.
    pub fn retire_name(&mut self) {
        let shape = std::mem::take(&mut self.shape);
        if !std::mem::take(&mut self.name).is_empty() {
            self.add_former_shapes(&[shape]);
        }
    }

    /// Returns whether any is new. Keeping the least ones makes the result independent of the order.
    fn add_former_shapes(&mut self, shapes: &[u64]) -> bool {
        let mut all = [self.former_shapes.as_slice(), shapes].concat();
        all.sort_unstable();
        all.dedup();
        all.truncate(FORMER_SHAPES_MAX);
        std::mem::replace(&mut self.former_shapes, all) != self.former_shapes
    }

    /// Takes what is newer in another entry of the same account. Returns whether there was any.
    pub fn absorb(&mut self, other: &Self) -> bool {
        let has_name = other.name_rank() > self.name_rank();
        let has_tags = other.floor_ms > self.floor_ms
            || (other.marks.iter().chain(&self.marks))
                .any(|mark| other.standing(&mark.tag) > self.standing(&mark.tag));
        let has_rest = other.key > self.key
            || other.enrolment > self.enrolment
            || other.closed_ms > self.closed_ms;
        if has_name {
            self.name.clone_from(&other.name);
            self.shape = other.shape;
            self.changed_ms = other.changed_ms;
            self.since_ms = other.since_ms;
            self.is_ordered = other.is_ordered;
        }
        if has_tags {
            let floor_ms = self.floor_ms.max(other.floor_ms);
            let latest = |mark: &TagMark| {
                let standing = self.standing(&mark.tag).max(other.standing(&mark.tag));
                let (at_ms, is_withdrawn) = standing;
                // A mark that loses to the lower floor is withdrawn then. Dropped, it would count from the higher one.
                let is_needed =
                    standing != (floor_ms, true) || standing == (mark.at_ms, mark.is_withdrawn);
                is_needed.then(|| TagMark {
                    tag: mark.tag.clone(),
                    at_ms,
                    is_withdrawn,
                })
            };
            let all = self.marks.iter().chain(&other.marks);
            let mut marks = Vec::from_iter(all.filter_map(latest));
            marks.sort_by(|one, other| one.tag.cmp(&other.tag));
            marks.dedup();
            self.marks = marks;
            self.floor_ms = floor_ms;
        }
        if other.key > self.key {
            self.key.clone_from(&other.key);
        }
        self.enrolment = self.enrolment.max(other.enrolment);
        self.closed_ms = self.closed_ms.max(other.closed_ms);
        let has_shapes = self.add_former_shapes(&other.former_shapes);
        has_name || has_tags || has_shapes || has_rest
    }

    /// The entry as it can be signed: no date is after `latest_ms`, and the oldest withdrawals that do not fit are
    /// folded into the floor.
    #[must_use]
    pub fn bounded(mut self, latest_ms: u64) -> Self {
        while self.marks.len() > TAG_MARKS_MAX
            && let Some((index, _)) = (self.marks.iter().enumerate())
                .min_by_key(|(_, mark)| (!mark.is_withdrawn, mark.at_ms))
        {
            self.floor_ms = self.floor_ms.max(self.marks.remove(index).at_ms);
        }
        let dates = [
            &mut self.changed_ms,
            &mut self.since_ms,
            &mut self.enrolment.at_ms,
            &mut self.closed_ms,
            &mut self.floor_ms,
        ];
        let marks = self.marks.iter_mut().map(|mark| &mut mark.at_ms);
        for date_ms in dates.into_iter().chain(marks) {
            *date_ms = latest_ms.min(*date_ms);
        }
        self
    }

    /// The latest choice wins, and otherwise the first name.
    fn name_rank(&self) -> impl Ord + '_ {
        (
            self.changed_ms,
            !self.name.is_empty(),
            Reverse(self.since_ms),
            &self.name,
            self.shape,
            self.is_ordered,
        )
    }

    /// The date of a tag's last change, and whether that withdrew it. A withdrawal wins a tie.
    fn standing(&self, tag: &str) -> (u64, bool) {
        let mark = self.marks.iter().find(|mark| mark.tag == tag);
        mark.map_or((self.floor_ms, true), |mark| {
            (mark.at_ms, mark.is_withdrawn)
        })
    }

    fn items(&self) -> usize {
        let is_short = !self.is_ordered
            && self.enrolment == Enrolment::default()
            && self.closed_ms == 0
            && self.floor_ms == 0
            && self.marks.is_empty()
            && self.former_shapes.is_empty();
        if is_short { SHORT_ITEMS } else { LONG_ITEMS }
    }
}

impl Encode for NameEntry {
    fn encode(&self, writer: &mut Writer) {
        writer.array(self.items()).value(&self.account);
        writer.value(&self.name).uint(self.shape);
        writer.uint(self.changed_ms).uint(self.since_ms);
        writer.value(&self.key);
        if self.items() == LONG_ITEMS {
            writer.boolean(self.is_ordered).value(&self.enrolment);
            writer.uint(self.closed_ms).uint(self.floor_ms);
            writer.list(&self.marks).list(&self.former_shapes);
        }
    }
}

impl<'a> Decode<'a> for NameEntry {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let invalid = Reader::invalid(reader.at(), "name entry");
        let items = reader.array()?;
        let mut entry = Self::new(reader.value()?);
        entry.name = reader.value()?;
        entry.shape = reader.uint()?;
        entry.changed_ms = reader.uint()?;
        entry.since_ms = reader.uint()?;
        entry.key = reader.value()?;
        if items == LONG_ITEMS {
            entry.is_ordered = reader.boolean()?;
            entry.enrolment = reader.value()?;
            entry.closed_ms = reader.uint()?;
            entry.floor_ms = reader.uint()?;
            entry.marks = reader.list(TAG_MARKS_MAX)?;
            entry.former_shapes = reader.list(FORMER_SHAPES_MAX)?;
        }
        let is_valid = items == entry.items()
            && entry.name.len() <= NAME_MAX_BYTES
            && entry.key.len() <= KEY_MAX_BYTES
            && entry.former_shapes.is_sorted_by(|one, next| one < next)
            && entry.marks.is_sorted_by(|one, next| one.tag < next.tag);
        is_valid.then_some(entry).ok_or(invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_tags_merge_alike_in_any_order() {
        let entry = |floor_ms, granted_ms: Option<u64>| {
            let mut entry = NameEntry::new(Did([1; 20]));
            if let Some(at_ms) = granted_ms {
                entry.set_tag("shop", true, at_ms);
            }
            entry.floor_ms = floor_ms;
            entry
        };
        // The tag is granted at 5, withdrawn by 7, and granted again at 8.
        let mut entries = [entry(10, Some(5)), entry(7, None), entry(0, Some(8))];
        for _ in 0..3 {
            entries.rotate_left(1);
            for (second, third) in [(1, 2), (2, 1)] {
                let mut merged = entries[0].clone();
                merged.absorb(&entries[second]);
                merged.absorb(&entries[third]);
                assert_eq!(merged, entry(10, Some(8)));
            }
        }
    }
}
