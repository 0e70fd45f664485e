//! A reader's position that stays valid when the node's store goes back in time.
//!
//! A node cannot tell a snapshot of its disk from a restart, and then gives used numbers to other posts. So each run
//! draws a random **term** before it numbers a post, and a cursor names the latest terms that it has seen. The two
//! histories agree until the term after the last common one, which is where the reader resumes at the latest. The
//! cursor also records which posts of each author's stream it has passed, and leaves those out.

use std::fmt;
use std::str::FromStr;

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};

use super::Order;
use super::mark::Mark;
use super::numbers::JUMP_MIN;
use super::start::{Kind, Start, Verdict};
use crate::PostView;

/// A cursor has the lowest version that holds its fields.
const VERSIONS: [u8; 3] = [1, 2, 3];

/// The value of [`GroupCursor::latest_below`] before the first read.
pub(super) const UNRESOLVED: u64 = u64::MAX;

/// The most terms in a cursor. If the node has lost them all, the reader resumes at its oldest term.
const CURSOR_TERMS_MAX: usize = 8;

/// The most spans in a cursor. The one that grew least recently is dropped, and its posts can then repeat.
pub const CURSOR_SPANS_MAX: usize = 256;

/// A position in a group, for a reader that keeps it outside the node. Unlike a post's number, it makes the reader
/// neither miss nor repeat a post after the node was restored, reverted or replaced by another member.
///
/// Store it as [bytes](Self::to_bytes) or as text. The default is the start of any group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupCursor {
    pub(super) next: u64,
    /// Below this number it reads only each member's last post.
    pub(super) latest_below: u64,
    /// How many of the posts ahead were evicted before its first read, and so do not count as missed.
    pub(super) absent: u64,
    pub(super) start: Option<Start>,
    /// `None` until its first use.
    origin: Option<Origin>,
    /// The latest to grow comes last.
    spans: Vec<Span>,
}

record! {
    /// Whose numbers a cursor counts in.
    #[derive(Debug, Clone, PartialEq, Eq)]
    struct Origin {
        group: GroupId,
        node: Did,
        terms: Vec<u64> [max CURSOR_TERMS_MAX],
    }
}

record! {
    /// Consecutive posts of one stream that a reader has passed.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    struct Span {
        /// A hash of the author and the stream's id.
        stream: [u8; 8],
        first: u16,
        last: u16,
        /// A later post is another one, even if its author has used the place before.
        newest_ms: u64,
    }
}

/// The posts after a [`GroupCursor`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CursorPage {
    /// The posts, in the order of reading.
    pub posts: Vec<PostView>,
    /// The position after them.
    pub cursor: GroupCursor,
    /// How many posts up to there were evicted before they were read, or never reached the node. For a reader of the
    /// last posts, it includes those that arrived after a newer one.
    pub missed: u64,
    /// Whether the node has further posts.
    pub has_more: bool,
    /// Whether the cursor has moved back or to other numbers, as after a restore. Posts from before its start can follow.
    pub is_renumbered: bool,
    /// Whether the node had synced with a host since it was last offline. Otherwise newer posts may be missing.
    /// Only a read that waits for the first sync sets it.
    pub is_current: bool,
}

/// The bytes or the text are not a cursor of this release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("not a group cursor: pass the one from the last read unchanged, or start without one")]
#[non_exhaustive]
pub struct BadGroupCursor;

impl GroupCursor {
    /// The position before the post with this number.
    pub fn at(number: u64) -> Self {
        Self {
            next: number,
            ..Self::default()
        }
    }

    /// The position before each current member's last post. A reader gets those, and then every later post
    /// unless it has had a newer one of that author.
    pub fn latest() -> Self {
        Self {
            latest_below: UNRESOLVED,
            ..Self::default()
        }
    }

    /// The position after the posts that the node knows of at the first read. A reader gets none of those, even if
    /// another host supplies them later. It does get the earlier posts that an offline author hands in afterwards.
    pub fn now() -> Self {
        Self::newest(0)
    }

    /// The position before this many of the posts that the node has numbered last at the first read.
    pub fn newest(posts: u64) -> Self {
        Self {
            start: Some(Start::new(Kind::Newest(posts), 0)),
            ..Self::default()
        }
    }

    /// The start of a group, for a reader of the posts that were written at or after this Unix time.
    pub fn since(since_ms: u64) -> Self {
        Self {
            start: Some(Start::new(Kind::Since, since_ms)),
            ..Self::default()
        }
    }

    /// Declares that a cursor of an earlier release began at the end of its log at this Unix time.
    #[doc(hidden)]
    pub fn assume_start(&mut self, started_ms: u64) {
        self.start.get_or_insert(Start::new(Kind::Now, started_ms));
    }

    /// The number after the last post that it has passed.
    pub fn number(&self) -> u64 {
        self.next
    }

    /// The group that it has been used for.
    pub fn group(&self) -> Option<GroupId> {
        self.origin.as_ref().map(|origin| origin.group)
    }

    /// Its stored form, of less than 7 KB. A start at the end or at the last posts adds 29 bytes for each author, up
    /// to 7.5 KB.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Reads its stored form.
    ///
    /// # Errors
    /// The bytes are damaged, or of a later version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BadGroupCursor> {
        from_slice(bytes).map_err(|_| BadGroupCursor)
    }

    /// Moves back to where its history and that of `order` may differ, and counts in that order from now on.
    /// Returns whether it has moved.
    pub(super) fn align(&mut self, group: GroupId, node: Did, order: &Order) -> bool {
        let (terms, before) = (&order.numbers.terms, self.next);
        match &self.origin {
            // It waits for a future number.
            None if self.next > order.end() => return false,
            None => {}
            Some(origin) if origin.node != node => self.start_over(),
            Some(origin) => {
                let unseen = terms
                    .iter()
                    .rev()
                    .take_while(|term| !origin.terms.contains(&term.id));
                let differs_at = unseen
                    .clone()
                    .map(|term| term.first)
                    .fold(u64::MAX, u64::min);
                if self.latest_below > 0 && differs_at < self.next && unseen.count() == terms.len()
                {
                    self.start_over();
                } else if self.next > 0 {
                    self.next = self.next.min(differs_at);
                    self.latest_below = self.latest_below.min(differs_at);
                }
            }
        }
        let latest = terms.iter().rev().take(CURSOR_TERMS_MAX);
        let terms = latest.map(|term| term.id).collect();
        self.origin = Some(Origin { group, node, terms });
        if let Some(start) = &mut self.start {
            start.has_moved |= self.next != before;
        }
        self.next != before
    }

    /// Returns to the start. A reader of the latest values gets those again, and not the ones that they replaced.
    fn start_over(&mut self) {
        (self.next, self.absent) = (0, 0);
        if self.latest_below > 0 {
            self.latest_below = UNRESOLVED;
        }
    }

    /// Records a marked post, and returns whether it is new to the reader.
    fn record(&mut self, post: &PostView, mark: Mark) -> bool {
        let place = mark.end();
        let mut stream = [0; 8];
        let mut hasher = blake3::Hasher::new();
        hasher
            .update(&post.author.0)
            .update(&place.stream.to_be_bytes());
        hasher.finalize_xof().fill(&mut stream);
        let covers = |span: &Span| {
            span.stream == stream
                && (span.first..=span.last).contains(&place.count)
                && post.written_ms <= span.newest_ms
        };
        if self.spans.iter().any(covers) {
            return false;
        }
        let precedes =
            |span: &Span| span.stream == stream && span.last.checked_add(1) == Some(place.count);
        let before = self
            .spans
            .iter()
            .rposition(precedes)
            .map(|index| self.spans.remove(index));
        if self.spans.len() >= CURSOR_SPANS_MAX {
            self.spans.remove(0);
        }
        self.spans.push(Span {
            stream,
            first: before.map_or(place.count, |span| span.first),
            last: place.count,
            newest_ms: before.map_or(0, |span| span.newest_ms).max(post.written_ms),
        });
        true
    }
}

impl CursorPage {
    /// Moves the cursor past a post, and adds the post unless the reader has had it or does not want it.
    pub(super) fn pass(&mut self, post: PostView, nonce: Option<[u8; 24]>, order: &Order) {
        let expected = std::mem::replace(&mut self.cursor.next, post.seq.saturating_add(1));
        let mark = nonce.as_ref().and_then(Mark::of_nonce);
        let start = self.cursor.start.as_mut();
        let verdict = start.map_or(Verdict::Wanted, |start| start.judge(&post, mark, order));
        if verdict != Verdict::History && mark.is_some_and(|mark| !self.cursor.record(&post, mark))
        {
            return;
        }
        // A jump of the numbers passes no post.
        let passed = post.seq.saturating_sub(expected);
        let has_jumped = passed >= JUMP_MIN / 2;
        if expected > 0 && !has_jumped {
            self.count_missed(passed);
        }
        match verdict {
            Verdict::Wanted => self.posts.push(post),
            Verdict::Overtaken => self.missed += 1,
            Verdict::History => {}
        }
    }

    /// The numbers jump before the next post, so the node has gone back in time.
    pub(super) fn note_jump(&mut self) {
        self.is_renumbered = true;
        if let Some(start) = &mut self.cursor.start {
            start.has_moved = true;
        }
    }

    /// Counts evicted posts that the cursor has passed.
    pub(super) fn count_missed(&mut self, posts: u64) {
        let absent = posts.min(self.cursor.absent);
        self.cursor.absent -= absent;
        self.missed += posts - absent;
    }
}

impl fmt::Display for GroupCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.to_bytes()))
    }
}

impl FromStr for GroupCursor {
    type Err = BadGroupCursor;

    fn from_str(text: &str) -> Result<Self, BadGroupCursor> {
        Self::from_bytes(&hex::decode(text.trim()).map_err(|_| BadGroupCursor)?)
    }
}

impl Encode for GroupCursor {
    fn encode(&self, writer: &mut Writer) {
        let [first, second, third] = VERSIONS;
        match (self.latest_below, self.absent) {
            (latest_below, absent) if self.start.is_some() => writer
                .array(7)
                .value(&third)
                .value(&self.start)
                .uint(latest_below)
                .uint(absent),
            (0, 0) => writer.array(4).value(&first),
            (latest_below, absent) => writer
                .array(6)
                .value(&second)
                .uint(latest_below)
                .uint(absent),
        };
        writer.uint(self.next).value(&self.origin).list(&self.spans);
    }
}

impl<'a> Decode<'a> for GroupCursor {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let [first, second, third] = VERSIONS;
        let mut start = None;
        let (latest_below, absent) = match (reader.array()?, reader.u8()?) {
            (7, version) if version == third => {
                start = Some(reader.value()?);
                (reader.uint()?, reader.uint()?)
            }
            (4, version) if version == first => (0, 0),
            (6, version) if version == second => match (reader.uint()?, reader.uint()?) {
                (0, 0) => return Err(Reader::invalid(at, "group cursor version")),
                fields => fields,
            },
            _ => return Err(Reader::invalid(at, "group cursor version")),
        };
        Ok(Self {
            latest_below,
            absent,
            start,
            next: reader.uint()?,
            origin: reader.value()?,
            spans: reader.list(CURSOR_SPANS_MAX)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_has_one_encoding() {
        assert_eq!("840107f680".parse(), Ok(GroupCursor::at(7)));
        assert_eq!("8602000007f680".parse::<GroupCursor>(), Err(BadGroupCursor));
        let latest = GroupCursor::latest();
        assert_eq!(latest.to_string().parse(), Ok(latest));
    }
}
