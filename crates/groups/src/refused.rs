//! This node's own posts that were refused or lost.
//!
//! Invariant: a post that is removed without a host's acknowledgement is recorded in the
//! transaction that removes it, so its author can find out even if nobody was watching.

use overlane_core::group::GroupId;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_relay::log::{Entry, EnvelopeId, Event, LogId, LogStore, LogsError};

use super::audit::LOST;
use super::rows::{REFUSED_ROWS, key, of_key};
use super::{Effect, GroupEvent, Groups, GroupsError, POSTS_WAITING_MAX};
use crate::Now;

/// Refused posts of one group that stay on record. The oldest are dropped at the next maintenance.
pub const REFUSED_MAX: usize = POSTS_WAITING_MAX;

/// How long a refused post stays on record, in milliseconds.
pub const REFUSED_KEPT_MS: u64 = 90 * 24 * 3_600 * 1_000;

/// The code for a post that this node evicted before any host had confirmed it.
const UNCONFIRMED: &str = "group/evicted_unconfirmed";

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
}

impl<S: LogStore> Groups<S> {
    /// This node's posts to a group that were refused or lost, oldest first. Only durable records are returned.
    ///
    /// # Errors
    /// The group is unknown, or the store fails.
    pub fn refused_posts(&mut self, group: GroupId) -> Result<Vec<RefusedPost>, GroupsError> {
        let log = LogId::group(group);
        if !self.groups.contains_key(&log) {
            return Err(GroupsError::NotKnown { group });
        }
        self.read_refused(&log)
    }

    pub(super) fn read_refused(&mut self, log: &LogId) -> Result<Vec<RefusedPost>, GroupsError> {
        let rows = self.logs.store().rows(&key(REFUSED_ROWS, log, &[]));
        let read = |(key, value): &(Vec<u8>, Vec<u8>)| {
            let id = overlane_recon::Id(of_key(key)?.1.try_into().ok()?);
            let RefusedRow { refused_ms, code } = from_slice(value).ok()?;
            Some(RefusedPost {
                id,
                refused_ms,
                code,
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
        for event in staged {
            match event {
                Event::PostRefused { log, id, code } => self.record_refusal(log, id, &code, now),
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

    /// Drops the records of a group beyond the newest `most`, and those from before `since_ms`.
    pub(super) fn prune_refused(&mut self, log: &LogId, most: usize, since_ms: u64) {
        let posts = self.read_refused(log).unwrap_or_default();
        for (newer, post) in posts.iter().rev().enumerate() {
            if newer >= most || post.refused_ms < since_ms {
                self.logs.put_row(key(REFUSED_ROWS, log, &post.id.0), None);
            }
        }
    }
}

struct RefusedRow {
    refused_ms: u64,
    code: String,
}

impl Encode for RefusedRow {
    fn encode(&self, writer: &mut Writer) {
        let writer = writer.array(3).uint(ROW_VERSION);
        writer.uint(self.refused_ms).text(&self.code);
    }
}

impl<'a> Decode<'a> for RefusedRow {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(3)?;
        if reader.uint()? != ROW_VERSION {
            return Err(Reader::invalid(at, "refused post version"));
        }
        Ok(Self {
            refused_ms: reader.uint()?,
            code: reader.text()?.to_owned(),
        })
    }
}
