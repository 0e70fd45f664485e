//! Invariants of groups, checked against the posts that applications write and read.
//!
//! **Every member has every post**: after healing, each member has each post once, under the numbers of the
//! host that it follows. The numbers may differ once either has been restored or has reported a gap.
//!
//! **Who was removed reads nothing later**: a removed member never reads a post whose author knew of the
//! removal.
//!
//! **A post is its author's**: every readable post was written by the application of its named author. A
//! hostile host may forward posts by non-members in past epochs, but nobody can read those.
//!
//! A removed member's post counts like any other once another honest node has it. A post that reached
//! none before the removal must still be with its author, or be reported as refused.
//!
//! A post whose author has gone back to before it must reach the members if one of them, or an honest
//! host, still has it.
//!
//! A wrong clock can date a post in the future. Its author must always have it; other members need it
//! only from that date on.
//!
//! A post may be lost without a report if its author has evicted it after a hostile host's false confirmation.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::group::Post;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::wire::cbor::to_vec;
use overlane_logs::EnvelopeId;

/// Violated by a missing or duplicate post, or by an order that differs from the host's.
const EVERY: &str = "every member has every post";
/// Violated when a removed member reads a later post.
const REMOVED: &str = "who was removed reads nothing later";

/// Violated by a post that its named author did not write, or that no member wrote.
const AUTHORS: &str = "a post is its author's";

/// The name of a violated invariant, and a description.
type Failure = (&'static str, String);

/// A post as an application reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Read {
    pub(crate) seq: u64,
    pub(crate) id: EnvelopeId,
    pub(crate) author: Did,
    /// Zero if the envelope does not parse as a post.
    pub(crate) epoch: u64,
    /// `None` if it cannot be decrypted.
    pub(crate) body: Option<Vec<u8>>,
    /// By its author's clock.
    pub(crate) written_ms: u64,
}

/// A post that was reported to its author as durable.
#[derive(Debug)]
struct Durable {
    by: Did,
    body: Vec<u8>,
    /// By its author's clock.
    written_ms: u64,
    /// When it was posted, counted in events. `None` once its author has gone back to before that.
    event: Option<u64>,
}

/// An honest node's copy of a post.
#[derive(Debug, Clone, Copy)]
struct Stored {
    /// When it was stored, counted in events.
    event: u64,
}

/// All posts that one member read, in order.
#[derive(Debug, Default)]
struct Reader {
    posts: Vec<Read>,
    /// The host whose sequence numbers the posts carry, or `None` for the reader's own.
    follows: Option<Did>,
}

/// The externally observed state of one group.
#[derive(Debug, Default)]
struct Group {
    /// Posts that are durable at their author.
    posted: BTreeMap<EnvelopeId, Durable>,
    /// Bodies of posts whose author knew of the removal.
    later: BTreeSet<Vec<u8>>,
    removed: Option<Did>,
    readers: BTreeMap<Did, Reader>,
    /// The author of each submitted body, durable or not. Bodies are unique.
    written: BTreeMap<Vec<u8>, Did>,
    /// Posts that each node reported as stored and has not since reported as refused.
    /// The value is the time, counted in events.
    kept: BTreeMap<(Did, EnvelopeId), u64>,
    copies: BTreeMap<EnvelopeId, BTreeMap<Did, Stored>>,
    /// The nodes whose numbers need not match those of any other.
    numbering_alone: BTreeSet<Did>,
    /// How many of its posts each node last listed as waiting for a host.
    waiting: BTreeMap<Did, usize>,
    /// Whether the host is hostile, and so may have forwarded posts that it does not store.
    liar: bool,
}

impl Group {
    /// Whether a post must reach the members.
    fn is_due(&self, id: &EnvelopeId) -> bool {
        let mut copies = self.copies.get(id).into_iter().flatten();
        self.posted.get(id).is_some_and(|post| {
            let is_with_author = post.event.is_some() && self.removed != Some(post.by);
            is_with_author || copies.any(|(node, _)| self.removed != Some(*node))
        })
    }

    /// An author signs a post again if a wrong clock dated it. All members then need it under its new id.
    fn follow_new_ids(&mut self, author: Did, read: &[Read]) {
        for post in read.iter().filter(|post| post.author == author) {
            let mut posted = self.posted.iter();
            let old = posted.find(|(_, durable)| {
                durable.written_ms.abs_diff(post.written_ms) > CLOCK_SKEW_MS
                    && post.body.as_ref() == Some(&durable.body)
            });
            if let Some((&old, _)) = old
                && read.iter().all(|other| other.id != old)
                && let Some(mut durable) = self.posted.remove(&old)
            {
                durable.written_ms = post.written_ms;
                self.posted.insert(post.id, durable);
            }
        }
    }

    /// How many posts the removed member has lost without a report.
    fn lost_by_removed(&self) -> Option<usize> {
        let author = self.removed?;
        let read = &self.readers.get(&author)?.posts;
        let remembered = self.posted.iter().filter(|(_, post)| post.event.is_some());
        let unsent = remembered
            .filter(|(id, _)| !self.is_due(id) && read.iter().all(|post| post.id != **id));
        unsent.count().checked_sub(*self.waiting.get(&author)?)
    }
}

/// The checker of all groups, indexed in creation order.
#[derive(Debug, Default)]
pub(crate) struct GroupChecker {
    groups: BTreeMap<usize, Group>,
    /// Counts the posts written and stored, so that a revert can take back the later ones.
    events: u64,
    /// When a hostile host last told each author that it has its posts, counted in events.
    deceived: BTreeMap<Did, u64>,
    /// The ids under which each author has transmitted each ciphertext, oldest first.
    signings: BTreeMap<(Did, [u8; 32]), Vec<EnvelopeId>>,
}

impl GroupChecker {
    /// Records a post as durable at `written_ms` on its author's clock.
    pub(crate) fn posted(
        &mut self,
        group: usize,
        by: Did,
        id: EnvelopeId,
        (body, written_ms): (&[u8], u64),
    ) {
        self.events += 1;
        let group = self.groups.entry(group).or_default();
        let body = body.to_vec();
        group.posted.insert(
            id,
            Durable {
                by,
                body,
                written_ms,
                event: Some(self.events),
            },
        );
    }

    /// Follows a post that was signed again to its new id. A tiny log may evict it before its author reads it.
    pub(crate) fn transmitted(&mut self, post: &Post, id: EnvelopeId) {
        let content = *blake3::hash(&to_vec(post.subject())).as_bytes();
        let ids = self.signings.entry((post.signer(), content)).or_default();
        if ids.contains(&id) {
            return;
        }
        for group in self.groups.values_mut() {
            if let Some(mut durable) = ids.last().and_then(|old| group.posted.remove(old)) {
                durable.written_ms = post.life().issued_ms;
                group.posted.insert(id, durable);
            }
        }
        ids.push(id);
    }

    /// Records a post whose author knows of the removal.
    pub(crate) fn posts_later(&mut self, group: usize, body: &[u8]) {
        let group = self.groups.entry(group).or_default();
        group.later.insert(body.to_vec());
    }

    /// Marks the group's host as hostile during the fault phase.
    pub(crate) fn set_hostile_host(&mut self, group: usize) {
        self.groups.entry(group).or_default().liar = true;
    }

    /// Records that a host has forged an acknowledgement or a settled comparison.
    pub(crate) fn confirmed_falsely(&mut self, author: Did) {
        self.deceived.insert(author, self.events);
    }

    /// The author of a post that such a forgery may have covered.
    pub(crate) fn deceived_author(&self, group: usize, id: &EnvelopeId) -> Option<Did> {
        let post = self
            .groups
            .get(&group)
            .filter(|group| group.liar)?
            .posted
            .get(id)?;
        (post.event? <= *self.deceived.get(&post.by)?).then_some(post.by)
    }

    /// Records submitted posts.
    pub(crate) fn posts(&mut self, group: usize, by: Did, bodies: &[Vec<u8>]) {
        let group = self.groups.entry(group).or_default();
        group
            .written
            .extend(bodies.iter().map(|it| (it.clone(), by)));
    }

    /// Records that the host refused a post, and returns its body.
    pub(crate) fn refused(&mut self, group: usize, by: Did, id: EnvelopeId) -> Option<Vec<u8>> {
        let group = self.groups.entry(group).or_default();
        group.kept.remove(&(by, id));
        Some(group.posted.remove(&id)?.body)
    }

    /// Records that a node reported a new post.
    ///
    /// # Errors
    /// The node has reported it before.
    pub(crate) fn kept(&mut self, group: usize, by: Did, id: EnvelopeId) -> Result<(), Failure> {
        let number = group;
        self.events += 1;
        match self
            .groups
            .entry(group)
            .or_default()
            .kept
            .insert((by, id), self.events)
        {
            None => Ok(()),
            Some(_) => Err((
                EVERY,
                format!("{by} is told of post {id} of group {number} again"),
            )),
        }
    }

    /// Checks the authorship of the posts that a member last read.
    ///
    /// # Errors
    /// A post's named author did not write or sign it, or a non-member wrote it in the current epoch.
    pub(crate) fn are_signed(
        &self,
        number: usize,
        by: Did,
        members: &BTreeSet<Did>,
    ) -> Result<(), Failure> {
        let Some((group, reader)) = self.groups.get(&number).and_then(|it| {
            let reader = it.readers.get(&by)?;
            Some((it, reader))
        }) else {
            return Ok(());
        };
        // Epochs start at 1, and a removal begins the second.
        let newest = 1 + u64::from(group.removed.is_some());
        let read = reader.posts.iter().filter(|it| it.body.is_some());
        let has_key: BTreeSet<u64> = read.map(|it| it.epoch).collect();
        for post in &reader.posts {
            let Read { id, author, .. } = post;
            let wrong = match &post.body {
                Some(body) if group.written.get(body) != Some(author) => "did not write",
                None if !members.contains(author) && post.epoch >= newest => {
                    "is not in it to write"
                }
                None if members.contains(author)
                    && (post.epoch == 0 || has_key.contains(&post.epoch)) =>
                {
                    "did not sign"
                }
                _ => continue,
            };
            let words = format!("{by} has post {id} of group {number}, which {author} {wrong}");
            return Err((AUTHORS, words));
        }
        Ok(())
    }

    pub(crate) fn removes(&mut self, group: usize, who: Did) {
        self.groups.entry(group).or_default().removed = Some(who);
    }

    pub(crate) fn has_removal(&self, group: usize) -> bool {
        self.groups
            .get(&group)
            .is_some_and(|group| group.removed.is_some())
    }

    /// Records that an honest node has stored a post.
    pub(crate) fn stored(&mut self, group: usize, by: Did, id: EnvelopeId) {
        self.events += 1;
        let copies = self
            .groups
            .entry(group)
            .or_default()
            .copies
            .entry(id)
            .or_default();
        copies.insert(by, Stored { event: self.events });
    }

    pub(crate) fn events(&self) -> u64 {
        self.events
    }

    /// Takes back what a node wrote and stored after the first `events`. Where logs evict, the other
    /// copies of those posts may be gone too.
    pub(crate) fn revert(&mut self, node: Did, events: u64, logs_evict: bool) {
        for group in self.groups.values_mut() {
            group
                .kept
                .retain(|(by, _), event| *by != node || *event <= events);
            for post in group.posted.values_mut().filter(|post| post.by == node) {
                post.event.take_if(|event| *event > events);
            }
            for (id, copies) in &mut group.copies {
                if copies.get(&node).is_some_and(|copy| copy.event > events) {
                    copies.remove(&node);
                    group.posted.retain(|other, _| !logs_evict || other != id);
                }
            }
            group
                .posted
                .retain(|_, post| !logs_evict || post.event.is_some());
        }
    }

    /// Records that a node was restored or has reported a gap.
    pub(crate) fn numbers_alone(&mut self, group: usize, node: Did) {
        self.groups
            .entry(group)
            .or_default()
            .numbering_alone
            .insert(node);
    }

    /// The posts that a node had when it last read the whole group.
    pub(crate) fn last_read(&self, group: usize, by: Did) -> impl Iterator<Item = EnvelopeId> {
        let reader = self
            .groups
            .get(&group)
            .and_then(|group| group.readers.get(&by));
        reader
            .into_iter()
            .flat_map(|reader| &reader.posts)
            .map(|post| post.id)
    }

    /// Records how many of a node's posts wait for a host.
    pub(crate) fn waiting(&mut self, group: usize, by: Did, posts: usize) {
        self.groups
            .entry(group)
            .or_default()
            .waiting
            .insert(by, posts);
    }

    /// Records all posts that an application read from a group.
    ///
    /// # Errors
    /// A post is duplicated, out of order, altered, or readable by a member that was removed before it.
    pub(crate) fn read(
        &mut self,
        group: usize,
        by: Did,
        posts: Vec<Read>,
        follows: Option<Did>,
    ) -> Result<(), Failure> {
        let number = group;
        let group = self.groups.entry(group).or_default();
        let mut names = BTreeSet::new();
        let mut last = 0;
        for post in &posts {
            let (seq, id) = (post.seq, post.id);
            if !names.insert(id) || seq <= last {
                let words =
                    format!("{by} reads post {id} of group {number} again, or after {last}");
                return Err((EVERY, words));
            }
            last = seq;
            let Some(body) = &post.body else {
                continue;
            };
            if group.posted.get(&id).is_some_and(|it| it.body != *body) {
                let words = format!("{by} reads post {id} of group {number} as something else");
                return Err((EVERY, words));
            }
            if group.removed == Some(by) && group.later.contains(body) {
                let words = format!("{by} was removed from group {number}, and reads {id}");
                return Err((REMOVED, words));
            }
        }
        group.follow_new_ids(by, &posts);
        group.readers.insert(by, Reader { posts, follows });
        Ok(())
    }

    /// Describes the first missing or misordered post in the members' latest reads, at true time
    /// `wall_ms`.
    pub(crate) fn lacks(&self, number: usize, members: &[Did], wall_ms: u64) -> Option<String> {
        let group = self.groups.get(&number)?;
        let is_ahead = |written_ms: u64| written_ms > wall_ms.saturating_add(CLOCK_SKEW_MS);
        for member in members.iter().filter(|it| group.removed != Some(**it)) {
            let Some(reader) = group.readers.get(member) else {
                return Some(format!("{member} has not read group {number}"));
            };
            let posts: BTreeMap<EnvelopeId, bool> = {
                let posts = reader.posts.iter();
                posts.map(|post| (post.id, post.body.is_some())).collect()
            };
            for (id, durable) in group.posted.iter().filter(|(id, _)| group.is_due(id)) {
                let lack = match posts.get(id) {
                    Some(true) => continue,
                    Some(false) => "cannot read",
                    None if is_ahead(durable.written_ms) && durable.by != *member => continue,
                    None => "does not have",
                };
                return Some(format!("{member} {lack} post {id} of group {number}"));
            }
            let shares = |host: &Did| {
                [host, member]
                    .iter()
                    .all(|node| !group.numbering_alone.contains(node))
            };
            let host = reader
                .follows
                .filter(shares)
                .and_then(|host| group.readers.get(&host));
            // A hostile host may not store everything that it forwarded.
            let counts =
                |it: &&Read| (!group.liar || group.is_due(&it.id)) && !is_ahead(it.written_ms);
            let numbered = |it: &Reader| -> Vec<(u64, EnvelopeId)> {
                let posts = it.posts.iter().filter(counts);
                posts.map(|post| (post.seq, post.id)).collect()
            };
            if host.is_some_and(|host| numbered(host) != numbered(reader)) {
                let words = format!("{member} has group {number} in another order than its host");
                return Some(words);
            }
        }
        let lost = group.lost_by_removed().filter(|&lost| lost > 0)?;
        Some(format!(
            "the removed member of group {number} has lost {lost} posts without a report"
        ))
    }

    /// The posts of a group that were not refused and are not dated ahead of `wall_ms`.
    pub(crate) fn due(&self, number: usize, wall_ms: u64) -> Vec<EnvelopeId> {
        let posted = self
            .groups
            .get(&number)
            .into_iter()
            .flat_map(|group| group.posted.iter().filter(|(id, _)| group.is_due(id)));
        let due = posted.filter(|(_, it)| it.written_ms <= wall_ms.saturating_add(CLOCK_SKEW_MS));
        due.map(|(id, _)| *id).collect()
    }

    /// The invariant that a missing post violates.
    pub(crate) const fn completeness_invariant() -> &'static str {
        EVERY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WALL_MS: u64 = 1_000_000;

    fn read(seq: u64, id: u8, written_ms: u64) -> Read {
        Read {
            seq,
            id: overlane_recon::Id([id; 32]),
            author: Did([1; 20]),
            epoch: 1,
            body: Some(vec![id]),
            written_ms,
        }
    }

    /// Checks a host and a member that read the given posts. The second of three posts is dated
    /// `dated_ms`.
    fn lacks(dated_ms: u64, host: &[u8], member: &[u8]) -> Option<String> {
        let (author, other) = (Did([1; 20]), Did([2; 20]));
        let mut watch = GroupChecker::default();
        let posts = [(1, WALL_MS), (2, dated_ms), (3, WALL_MS)];
        for (id, written_ms) in posts {
            let name = overlane_recon::Id([id; 32]);
            watch.posted(0, author, name, (&[id], written_ms));
        }
        for (who, has, follows) in [(author, host, None), (other, member, Some(author))] {
            let all = posts.iter().zip(1..);
            let has = all.filter(|((id, _), _)| has.contains(id));
            let posts = has.map(|((id, written_ms), seq)| read(seq, *id, *written_ms));
            watch.read(0, who, posts.collect(), follows).unwrap();
        }
        watch.lacks(0, &[author, other], WALL_MS)
    }

    #[test]
    fn a_removed_members_post_is_delivered_or_still_waits() {
        let (author, member, post) = (Did([1; 20]), Did([2; 20]), read(1, 1, WALL_MS));
        let lacks = |checker: &GroupChecker| checker.lacks(0, &[member], WALL_MS).is_some();
        let mut checker = GroupChecker::default();
        checker.posted(0, author, post.id, (&[1], WALL_MS));
        checker.removes(0, author);
        for reader in [author, member] {
            checker.read(0, reader, Vec::new(), None).unwrap();
        }
        checker.waiting(0, author, 0);
        assert!(lacks(&checker), "its author has lost it");
        checker.waiting(0, author, 1);
        assert!(!lacks(&checker));
        checker.stored(0, Did([3; 20]), post.id);
        assert!(lacks(&checker), "a host has accepted it");
        checker.read(0, member, vec![post], None).unwrap();
        assert!(!lacks(&checker));
    }

    #[test]
    fn every_member_needs_a_post_that_was_signed_again() {
        let (members, post) = ([Did([1; 20]), Did([2; 20])], read(1, 1, WALL_MS));
        let mut checker = GroupChecker::default();
        checker.posted(
            0,
            members[0],
            overlane_recon::Id([9; 32]),
            (&[1], 9 * WALL_MS),
        );
        checker
            .read(0, members[0], vec![post.clone()], None)
            .unwrap();
        checker.read(0, members[1], Vec::new(), None).unwrap();
        assert!(checker.lacks(0, &members, WALL_MS).is_some());
        checker.read(0, members[1], vec![post], None).unwrap();
        assert_eq!(checker.lacks(0, &members, WALL_MS), None);
    }

    #[test]
    fn a_post_dated_ahead_is_missed_by_nobody_but_its_author() {
        let ahead_ms = WALL_MS + CLOCK_SKEW_MS + 1;
        assert_eq!(lacks(ahead_ms, &[1, 2, 3], &[1, 3]), None);
        assert_eq!(lacks(ahead_ms, &[1, 2, 3], &[1, 2, 3]), None);
        assert!(lacks(ahead_ms, &[1, 3], &[1, 3]).is_some(), "it is lost");
        assert!(lacks(ahead_ms, &[1, 2, 3], &[1, 2]).is_some());
        // The date is now within the allowed skew.
        assert!(lacks(ahead_ms - 1, &[1, 2, 3], &[1, 3]).is_some());
        assert_eq!(lacks(ahead_ms - 1, &[1, 2, 3], &[1, 2, 3]), None);
    }
}
