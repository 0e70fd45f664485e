//! Lets a node learn from its peers that it has forgotten the admission of single transactions.
//!
//! Nothing but the replay store stops a repeat of such a transaction. A node that admits one therefore gives the
//! neighbour that brought it a **mark**: the time, under a key that derives from the node's account. The neighbour returns
//! the latest mark on every new link, for as long as the transaction could be repeated. An idle node sends no mark.
//!
//! Invariants:
//!
//! - A mark is stored before it is sent, so a node that does not know its own mark has gone back in time. A moved home
//!   knows them all.
//! - A peer cannot invent a mark, and each mark proves a revert only once.

use overlane_core::Did;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::ordered::OrderedMap;
use overlane_core::transaction::PROOF_TTL_MAX_MS;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

use super::notice::{Mark, Notice};
use super::rows::Key;
use super::{Now, References, WITNESSED_MAX};

/// While single transactions keep arriving, a node makes a new mark this often.
pub const MARK_EVERY_MS: u64 = 30_000;

/// After this time, every transaction that a mark stands for has expired.
const MARK_LIFE_MS: u64 = MARK_EVERY_MS + PROOF_TTL_MAX_MS + 2 * CLOCK_SKEW_MS;

/// The most of its own marks that a node remembers. Each start can add one, and a forgotten one only causes a fence.
const OWN_MARKS_MAX: usize = 512;

const _: () = assert!(MARK_LIFE_MS / MARK_EVERY_MS < OWN_MARKS_MAX as u64);

const TAG_CONTEXT: &str = "overlane history mark";
const ROW_VERSION: u8 = 1;

/// `[1, reverted_ms, [at_ms, …]]`, in Unix milliseconds.
#[derive(Debug, Default)]
pub(super) struct History {
    /// When this node last learned of a revert; zero if it never has.
    reverted_ms: u64,
    /// The times of its marks, oldest first.
    marks: Vec<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Marks {
    pub(super) history: History,
    /// The latest mark of each peer. The oldest is evicted beyond [`WITNESSED_MAX`].
    pub(super) held: OrderedMap<Did, Mark>,
    /// The latest mark of this process, and when it is replaced, on the monotonic clock.
    current: Option<(Mark, u64)>,
    /// The time of the mark that each linked peer was last given.
    pub(super) given: OrderedMap<Did, u64>,
}

fn has_expired(at_ms: u64, now: Now) -> bool {
    now.wall_ms.saturating_sub(at_ms) > MARK_LIFE_MS
}

impl References {
    /// When this node last learned that it had gone back in time, in Unix milliseconds.
    pub fn reverted_ms(&self) -> Option<u64> {
        Some(self.marks.history.reverted_ms).filter(|at_ms| *at_ms > 0)
    }

    /// This node has admitted a single transaction that `neighbour` brought.
    pub fn handle_single(&mut self, neighbour: Did, now: Now) {
        if self.failure.is_none()
            && self.linked.contains(&neighbour)
            && let Some(mark) = self.current_mark(now)
            && self.marks.given.insert(neighbour, mark.at_ms) != Some(mark.at_ms)
        {
            self.send_notice(neighbour, &Notice::Mark(mark));
        }
    }

    fn current_mark(&mut self, now: Now) -> Option<Mark> {
        if let Some((mark, until_ms)) = self.marks.current
            && now.steady_ms < until_ms
        {
            return Some(mark);
        }
        // A mark from before the last revert proves nothing.
        let after_ms = self.marks.history.reverted_ms.saturating_add(1);
        let mark = self.mark_at(now.wall_ms.max(after_ms))?;
        self.marks.current = Some((mark, now.steady_ms.saturating_add(MARK_EVERY_MS)));
        let marks = &mut self.marks.history.marks;
        marks.retain(|&at_ms| !has_expired(at_ms, now));
        marks.push(mark.at_ms);
        marks.drain(..marks.len().saturating_sub(OWN_MARKS_MAX));
        self.change(Key::History.holds(&self.marks.history));
        Some(mark)
    }

    fn mark_at(&self, at_ms: u64) -> Option<Mark> {
        let tag = self.witnesses.tagger(TAG_CONTEXT)?(&at_ms.to_be_bytes());
        Some(Mark { at_ms, tag })
    }

    pub(super) fn keep_mark(&mut self, owner: Did, mark: Mark) {
        self.marks.held.insert(owner, mark);
        self.change(Key::Mark(owner).holds(&mark));
        let held = &self.marks.held;
        if held.len() > WITNESSED_MAX
            && let Some((&oldest, _)) = held.iter().min_by_key(|(_, mark)| mark.at_ms)
        {
            self.drop_mark(oldest);
        }
    }

    fn drop_mark(&mut self, owner: Did) {
        self.marks.held.remove(&owner);
        self.change(Key::Mark(owner).is_gone());
    }

    pub(super) fn return_mark(&mut self, owner: Did, now: Now) {
        match self.marks.held.get(&owner) {
            _ if self.failure.is_some() => {}
            Some(mark) if has_expired(mark.at_ms, now) => self.drop_mark(owner),
            Some(&mark) => self.send_notice(owner, &Notice::Returned(mark)),
            None => {}
        }
    }

    pub(super) fn check_mark(&mut self, mark: Mark, now: Now) {
        let history = &self.marks.history;
        if mark.at_ms > history.reverted_ms
            && !has_expired(mark.at_ms, now)
            && !history.marks.contains(&mark.at_ms)
            && self.mark_at(mark.at_ms) == Some(mark)
        {
            self.note_revert(now.wall_ms.max(mark.at_ms));
        }
    }

    /// Records that this node has forgotten a history that ended no later than `at_ms`.
    pub(super) fn note_revert(&mut self, at_ms: u64) {
        tracing::warn!(
            "a peer has proved that this home went back in time; refusing transactions that it may have admitted already"
        );
        let history = &mut self.marks.history;
        history.reverted_ms = history.reverted_ms.max(at_ms);
        self.marks.current = None;
        self.change(Key::History.holds(&self.marks.history));
    }
}

impl Encode for History {
    fn encode(&self, writer: &mut Writer) {
        let writer = writer.array(3).value(&ROW_VERSION);
        writer.uint(self.reverted_ms).list(&self.marks);
    }
}

impl<'a> Decode<'a> for History {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(3)?;
        match reader.u8()? {
            ROW_VERSION => Ok(Self {
                reverted_ms: reader.uint()?,
                marks: reader.list(OWN_MARKS_MAX)?,
            }),
            _ => Err(Reader::invalid(at, "history: version")),
        }
    }
}
