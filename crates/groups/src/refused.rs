//! This node's own posts that were refused or lost.
//!
//! Invariant: a post that is removed without a host's acknowledgement is recorded in the
//! transaction that removes it, so its author can find out even if nobody was watching. A refused post
//! is kept with its record until it is retried or discarded. Time alone deletes neither.

use overlane_core::group::{GroupId, StoredPost};
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{from_slice, record, to_vec};
use overlane_logs::{Entry, EnvelopeId, Event, LogId, LogStore, LogsError};

use super::audit::LOST;
use super::order::rank;
use super::rows::{DROPPED_ROWS, REFUSED_POST_ROWS, REFUSED_ROWS, key, of_key};
use super::{Effect, GroupEvent, Groups, GroupsError, POSTS_PER_ASK, POSTS_WAITING_MAX, Posted};
use crate::Now;
use crate::codes::Problem;

/// Refused posts of one group that stay on record. The oldest are dropped at the next maintenance.
pub const REFUSED_MAX: usize = POSTS_WAITING_MAX;

/// The code for a post that this node evicted before any host had confirmed it.
const UNCONFIRMED: &str = Problem::EVICTED_UNCONFIRMED;

const ROW_VERSION: u64 = 1;

/// A post of this node's that was refused or lost.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusedPost {
    /// The id that posting it returned.
    pub id: EnvelopeId,
    /// When it was refused, in milliseconds of Unix time.
    pub refused_ms: u64,
    /// The error code.
    pub code: String,
    /// The body; `None` if this node had evicted the post, or no longer has the key.
    pub body: Option<Vec<u8>>,
}

impl RefusedPost {
    /// The body, if this node has it and it is UTF-8.
    pub fn text(&self) -> Option<&str> {
        str::from_utf8(self.body.as_deref()?).ok()
    }
}

/// The body of a refused post.
struct Kept {
    /// Its place in the order in which this node wrote its posts.
    position: u64,
    body: Vec<u8>,
}

impl Groups {
    /// This node's posts to a group that were refused or lost, oldest first. Only durable records are returned.
    ///
    /// # Errors
    /// The group is unknown, or the store fails.
    pub fn refused_posts(&mut self, group: GroupId) -> Result<Vec<RefusedPost>, GroupsError> {
        let log = LogId::group(group);
        if !self.groups.contains_key(&log) {
            return Err(GroupsError::NotKnown { group });
        }
        let mut posts = Vec::new();
        for mut post in self.read_refused(&log)? {
            let kept = self.open_refused(&log, &post.id)?;
            let position = kept.as_ref().map(|kept| kept.position);
            post.body = kept.map(|kept| kept.body);
            if self.is_table(&log) {
                post.body = post.body.map(super::tables::as_json);
            }
            posts.push((position, post));
        }
        posts.sort_by_key(|(position, post)| (post.refused_ms, *position));
        Ok(posts.into_iter().map(|(_, post)| post).collect())
    }

    /// Posts the bodies of refused posts again, in the order in which they were written. Each record ends in the
    /// transaction of its new post.
    pub(super) fn retry_refused(
        &mut self,
        group: GroupId,
        posts: &[EnvelopeId],
        now: Now,
    ) -> Result<Vec<Posted>, GroupsError> {
        let log = LogId::group(group);
        let left = self.refused_besides(group, posts, now)?;
        let mut retried = OrderedMap::new();
        for &post in posts {
            let kept = self.open_refused(&log, &post)?;
            let Kept { position, body } = kept.ok_or(GroupsError::NotKept { post })?;
            retried.insert((position, post), body);
        }
        let mut ids = Vec::from_iter(retried.keys().map(|(_, id)| *id)).into_iter();
        let bodies = Vec::from_iter(retried.into_values());
        let mut posted = Vec::new();
        for bodies in bodies.chunks(POSTS_PER_ASK) {
            if self.is_table(&log) {
                let writes = bodies
                    .iter()
                    .filter_map(|body| super::tables::as_write(body));
                posted.extend(self.write_entries(group, writes.collect(), now)?);
                ids.by_ref()
                    .take(bodies.len())
                    .for_each(|id| self.forget_refused(&log, &id));
                continue;
            }
            posted.extend(self.post(group, bodies, &[], now, |groups, _| {
                if let Some(id) = ids.next() {
                    groups.forget_refused(&log, &id);
                }
            })?);
        }
        if left == 0 {
            self.logs.put_row(key(DROPPED_ROWS, &log, &[]), None);
        }
        Ok(posted)
    }

    /// Deletes the records of refused posts, with their bodies.
    pub(super) fn discard_refused(
        &mut self,
        group: GroupId,
        posts: &[EnvelopeId],
        now: Now,
    ) -> Result<(), GroupsError> {
        let log = LogId::group(group);
        if self.refused_besides(group, posts, now)? == 0 {
            self.logs.put_row(key(DROPPED_ROWS, &log, &[]), None);
        }
        posts.iter().for_each(|id| self.forget_refused(&log, id));
        Ok(())
    }

    /// Checks that these posts are on record, and counts the other records.
    fn refused_besides(
        &mut self,
        group: GroupId,
        posts: &[EnvelopeId],
        now: Now,
    ) -> Result<usize, GroupsError> {
        let log = LogId::group(group);
        if !self.groups.contains_key(&log) {
            return Err(GroupsError::NotKnown { group });
        }
        // An earlier request of this round may have retried the same posts.
        self.commit(now);
        self.check_open()?;
        let recorded = self.read_refused(&log)?;
        let is_recorded = |id: &EnvelopeId| recorded.iter().any(|post| post.id == *id);
        if let Some(&post) = posts.iter().find(|id| !is_recorded(id)) {
            return Err(GroupsError::NotKept { post });
        }
        let others = recorded.iter().filter(|post| !posts.contains(&post.id));
        Ok(others.count())
    }

    fn row_of(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, GroupsError> {
        let rows = self.logs.store().rows(key);
        let row = self.check(rows.map_err(LogsError::Store))?.pop();
        Ok(row.map(|(_, value)| value))
    }

    fn open_refused(&mut self, log: &LogId, id: &EnvelopeId) -> Result<Option<Kept>, GroupsError> {
        let envelope = self.row_of(&key(REFUSED_POST_ROWS, log, &id.0))?;
        Ok(envelope.and_then(|envelope| {
            let post = StoredPost::read(&envelope).ok()?;
            let key = self.groups.get(log)?.keyring.key(post.epoch())?;
            Some(Kept {
                position: match post.key_version() {
                    Some(entry) => entry.version,
                    None => rank(&envelope).map_or(0, |rank| rank.position),
                },
                body: post.open(self.did, key).ok()?,
            })
        }))
    }

    /// How many bodies of refused posts were dropped at the limit.
    pub(super) fn dropped_refusals(&mut self, log: &LogId) -> Result<u64, GroupsError> {
        let row = self.row_of(&key(DROPPED_ROWS, log, &[]))?;
        let dropped = row.map_or(Ok(DroppedRow(0)), |row| from_slice(&row));
        let dropped = self.check(dropped.map_err(|_| LogsError::Corrupt { log: *log }))?;
        Ok(dropped.0)
    }

    /// The records, without the bodies.
    pub(super) fn read_refused(&mut self, log: &LogId) -> Result<Vec<RefusedPost>, GroupsError> {
        let rows = self.logs.store().rows(&key(REFUSED_ROWS, log, &[]));
        let read = |(key, value): &(Vec<u8>, Vec<u8>)| {
            let id = overlane_recon::Id(of_key(key)?.1.try_into().ok()?);
            let RefusedRow { refused_ms, code } = from_slice(value).ok()?;
            Some(RefusedPost {
                id,
                refused_ms,
                code,
                body: None,
            })
        };
        let posts = rows.map_err(LogsError::Store).and_then(|rows| {
            let posts: Option<Vec<_>> = rows.iter().map(read).collect();
            posts.ok_or(LogsError::Corrupt { log: *log })
        });
        let mut posts = self.check(posts)?;
        posts.sort_by_key(|it| it.refused_ms);
        Ok(posts)
    }

    /// Records the posts that the next transaction refuses, or evicts before a host has confirmed them.
    pub(super) fn record_staged_refusals(&mut self, now: Now) {
        let own = self.did;
        let concerns = |event: &&Event| match event {
            Event::PostRefused { .. } => true,
            Event::LetGo { entry, .. } => entry.author == own,
            _ => false,
        };
        let staged: Vec<_> = self
            .logs
            .staged()
            .iter()
            .filter(concerns)
            .cloned()
            .collect();
        // The store has the refused posts in its outboxes until that transaction.
        let mut outboxes: OrderedMap<LogId, OrderedMap<EnvelopeId, Vec<u8>>> = OrderedMap::new();
        for event in staged {
            match event {
                Event::PostRefused { log, id, code } => {
                    let outbox = outboxes.entry(log).or_insert_with(|| {
                        let waiting = self.logs.waiting_envelopes(&log);
                        self.check(waiting).into_iter().flatten().collect()
                    });
                    if let Some(envelope) = outbox.remove(&id) {
                        self.keep_refused(&log, &id, envelope);
                    }
                    self.record_refusal(log, id, &code, now);
                }
                // A newer entry has replaced it.
                Event::LetGo { log, entry, .. } if self.is_table(&log) => {
                    self.uncount_unsent(&log, &entry)
                }
                Event::LetGo { log, entry, .. }
                    if self.is_unconfirmed(&log, entry.seq) && !self.came_back(&log, &entry) =>
                {
                    self.refuse_post(log, entry.id, UNCONFIRMED, now);
                }
                Event::LetGo { log, entry, .. } if self.has_failed_over(&log) => {
                    self.audit_later(&log, &entry.id)
                }
                _ => {}
            }
        }
    }

    /// Whether a member that numbers for itself still waits for its host to answer for this number.
    pub(super) fn is_unconfirmed(&mut self, log: &LogId, seq: u64) -> bool {
        let group = self.groups.get(log);
        group.is_some_and(|group| seq >= group.complete_to) && self.has_failed_over(log)
    }

    /// A sync begins. At a member that numbers for itself, it may fetch own posts that were missing here.
    pub(super) fn note_fetching(&mut self, log: &LogId) -> Option<()> {
        if self.has_failed_over(log) {
            let next_seq = self.logs.next_seq(log);
            let next_seq = self.check(next_seq).ok()?;
            self.groups
                .get_mut(log)?
                .fetched_from
                .get_or_insert(next_seq);
        }
        Some(())
    }

    /// Whether a host has sent this own post since the failover. Before it, the same slot marks an acknowledgement,
    /// which a host that renumbered its log may not have honoured.
    fn came_back(&self, log: &LogId, entry: &Entry) -> bool {
        let from = self.groups.get(log).and_then(|group| group.fetched_from);
        entry.slot != self.own().slot && from.is_some_and(|from| entry.seq >= from)
    }

    /// Records a refusal, and reports it after the next transaction.
    pub(super) fn refuse_post(&mut self, log: LogId, id: EnvelopeId, code: &str, now: Now) {
        self.record_refusal(log, id, code, now);
        self.counters.posts_refused += 1;
        self.held.push(Effect::Event(GroupEvent::PostRefused {
            group: GroupId(log.0),
            id,
            code: code.to_owned(),
        }));
    }

    fn record_refusal(&mut self, log: LogId, id: EnvelopeId, code: &str, now: Now) {
        let outcome = match code {
            LOST => "a host has lost a post",
            _ => "no host accepted a post",
        };
        tracing::warn!(group = %GroupId(log.0), post = %id, code, "{outcome}; see `group refused`");
        self.note_refused(&log);
        self.losing.insert(log);
        let row = RefusedRow {
            refused_ms: now.wall_ms,
            code: code.to_owned(),
        };
        self.logs
            .put_row(key(REFUSED_ROWS, &log, &id.0), Some(to_vec(&row)));
    }

    /// Keeps a refused post, so that its author can read and retry it.
    pub(super) fn keep_refused(&mut self, log: &LogId, id: &EnvelopeId, envelope: Vec<u8>) {
        self.logs
            .put_row(key(REFUSED_POST_ROWS, log, &id.0), Some(envelope));
    }

    pub(super) fn forget_refused(&mut self, log: &LogId, id: &EnvelopeId) {
        for kind in [REFUSED_ROWS, REFUSED_POST_ROWS] {
            self.logs.put_row(key(kind, log, &id.0), None);
        }
    }

    pub(super) fn forget_all_refused(&mut self, log: &LogId) {
        for post in self.read_refused(log).unwrap_or_default() {
            self.forget_refused(log, &post.id);
        }
        self.logs.put_row(key(DROPPED_ROWS, log, &[]), None);
    }

    /// Drops the records beyond the newest [`REFUSED_MAX`], and counts the bodies that go with them.
    pub(super) fn prune_refused(&mut self, log: &LogId) -> Result<(), GroupsError> {
        let mut dropped = 0;
        for post in self.read_refused(log)?.iter().rev().skip(REFUSED_MAX) {
            let envelope = self.row_of(&key(REFUSED_POST_ROWS, log, &post.id.0))?;
            dropped += u64::from(envelope.is_some());
            self.forget_refused(log, &post.id);
        }
        if dropped > 0 {
            let row = DroppedRow(self.dropped_refusals(log)?.saturating_add(dropped));
            self.logs
                .put_row(key(DROPPED_ROWS, log, &[]), Some(to_vec(&row)));
        }
        Ok(())
    }
}

record! {
    struct DroppedRow(u64): [ROW_VERSION else "dropped posts version"];
}

record! {
    struct RefusedRow: [ROW_VERSION else "refused post version"] {
        refused_ms: u64,
        code: String,
    }
}
