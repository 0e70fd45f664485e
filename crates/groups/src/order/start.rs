//! Where a reader starts, in terms that hold on every node.
//!
//! An old post gets a new number when another host supplies it, or when a restored host regains it. A cursor therefore
//! keeps a **floor** for each author: the last post, in that author's order, that the reader does not want.
//!
//! Invariant: a reader from `now` gets the posts above the floors of its start, whatever their dates. A reader from
//! `last` also raises the floor with each post, and so never goes back.

use overlane_core::Did;
use overlane_core::group::GROUP_MEMBERS_MAX;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record};
use overlane_logs::Rank;

use super::Order;
use super::mark::Mark;
use crate::PostView;

/// The most floors in a cursor. The one that rose least recently is dropped.
const FLOORS_MAX: usize = GROUP_MEMBERS_MAX;

/// The posts that a cursor leaves out, whatever their numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Start {
    pub(super) kind: Kind,
    /// When the reader began, in Unix milliseconds.
    at_ms: u64,
    /// Whether the floors include every author that had posted by then.
    pub(super) is_exact: bool,
    /// Whether the cursor has lost the number that it began at.
    pub(super) has_moved: bool,
    floors: Vec<Floor>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// This many posts before the end. The first read turns it into [`Now`](Self::Now).
    Newest(u64),
    Now,
    Last,
    /// By the authors' dates alone.
    Since,
}

record! {
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    struct Floor {
        /// The start of the author's DID.
        author: [u8; 8],
        last: Rank,
    }
}

/// What a post is to a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Wanted,
    History,
    /// It was written after the start, but the reader has had a later value.
    Overtaken,
}

impl Start {
    pub(super) fn new(kind: Kind, at_ms: u64) -> Self {
        Self {
            kind,
            at_ms,
            is_exact: false,
            has_moved: false,
            floors: Vec::new(),
        }
    }

    /// The time from which a reader by dates reads.
    pub(super) fn since_ms(&self) -> Option<u64> {
        (self.kind == Kind::Since).then_some(self.at_ms)
    }

    pub(super) fn set_floor(&mut self, author: &Did, last: Rank) {
        let author = author.0.first_chunk().copied().unwrap_or_default();
        self.floors.retain(|floor| floor.author != author);
        if self.floors.len() >= FLOORS_MAX {
            self.floors.remove(0);
            self.is_exact = false;
        }
        self.floors.push(Floor { author, last });
    }

    /// Decides on the next post. `order` is that of the node that reads.
    pub(super) fn judge(&mut self, post: &PostView, mark: Option<Mark>, order: &Order) -> Verdict {
        let is_earlier = post.written_ms < self.at_ms;
        let rank = mark.map(|mark| Rank {
            position: mark.end().position(),
            written_ms: post.written_ms,
        });
        let floor = self
            .floors
            .iter()
            .find(|floor| post.author.0.starts_with(&floor.author));
        let is_covered = floor
            .zip(rank)
            .is_some_and(|(floor, rank)| floor.last.covers(rank));
        let is_history = match (self.kind, rank) {
            (Kind::Since, _) => is_earlier,
            (Kind::Last, _) if is_covered && !is_earlier => return Verdict::Overtaken,
            _ if is_covered => true,
            (Kind::Last, Some(rank)) => {
                self.set_floor(&post.author, rank);
                false
            }
            (Kind::Last, None) => false,
            (_, Some(_)) if self.is_exact => false,
            _ => {
                let known = order.authors.get(&post.author).zip(mark);
                is_earlier
                    && (self.has_moved
                        || known.is_some_and(|(author, mark)| mark.end() <= author.start))
            }
        };
        if is_history {
            Verdict::History
        } else {
            Verdict::Wanted
        }
    }
}

/// `[kind, its number, at_ms, is exact, has moved, [[author, rank], …]]`.
impl Encode for Start {
    fn encode(&self, writer: &mut Writer) {
        let (kind, number) = match self.kind {
            Kind::Newest(posts) => (0, posts),
            Kind::Now => (1, 0),
            Kind::Last => (2, 0),
            Kind::Since => (3, 0),
        };
        writer.array(6).uint(kind).uint(number).uint(self.at_ms);
        writer
            .boolean(self.is_exact)
            .boolean(self.has_moved)
            .list(&self.floors);
    }
}

impl<'a> Decode<'a> for Start {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(6)?;
        Ok(Self {
            kind: match (reader.u8()?, reader.uint()?) {
                (0, posts) => Kind::Newest(posts),
                (1, 0) => Kind::Now,
                (2, 0) => Kind::Last,
                (3, 0) => Kind::Since,
                _ => return Err(Reader::invalid(at, "start of a group cursor")),
            },
            at_ms: reader.uint()?,
            is_exact: reader.boolean()?,
            has_moved: reader.boolean()?,
            floors: reader.list(FLOORS_MAX)?,
        })
    }
}
