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
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};

use super::Order;
use super::mark::Mark;
use super::numbers::JUMP_MIN;
use crate::PostView;

const VERSION: u8 = 1;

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
    next: u64,
    /// `None` until its first use.
    origin: Option<Origin>,
    /// The latest to grow comes last.
    spans: Vec<Span>,
}

/// Whose numbers a cursor counts in.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Origin {
    group: GroupId,
    node: Did,
    terms: Vec<u64>,
}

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

/// The posts after a [`GroupCursor`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct CursorPage {
    /// The posts, in the order of reading.
    pub posts: Vec<PostView>,
    /// The position after them.
    pub cursor: GroupCursor,
    /// How many posts up to there were evicted before they were read.
    pub missed: u64,
    /// Whether the node has further posts.
    pub has_more: bool,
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

    /// The number after the last post that it has passed.
    pub fn number(&self) -> u64 {
        self.next
    }

    /// The group that it has been used for.
    pub fn group(&self) -> Option<GroupId> {
        self.origin.as_ref().map(|origin| origin.group)
    }

    /// Its stored form, of less than 7 KB.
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
    pub(crate) fn align(&mut self, group: GroupId, node: Did, order: &Order) {
        let terms = &order.numbers.terms;
        match &self.origin {
            // It waits for a future number.
            None if self.next > order.end() => return,
            None => {}
            Some(origin) if origin.node != node => self.next = 0,
            Some(origin) => {
                let unseen = terms
                    .iter()
                    .rev()
                    .take_while(|term| !origin.terms.contains(&term.id));
                self.next = unseen.map(|term| term.first).fold(self.next, u64::min);
            }
        }
        let latest = terms.iter().rev().take(CURSOR_TERMS_MAX);
        let terms = latest.map(|term| term.id).collect();
        self.origin = Some(Origin { group, node, terms });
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
    /// Moves the cursor past a post, and adds the post unless the reader has had it.
    pub(crate) fn pass(&mut self, post: PostView, nonce: Option<[u8; 24]>) {
        let expected = std::mem::replace(&mut self.cursor.next, post.seq.saturating_add(1));
        let mark = nonce.as_ref().and_then(Mark::of_nonce);
        if mark.is_none_or(|mark| self.cursor.record(&post, mark)) {
            // A jump of the numbers passes no post.
            let passed = post.seq.saturating_sub(expected);
            if expected > 0 && passed < JUMP_MIN / 2 {
                self.missed += passed;
            }
            self.posts.push(post);
        }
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
        writer
            .array(4)
            .value(&VERSION)
            .uint(self.next)
            .value(&self.origin)
            .list(&self.spans);
    }
}

impl<'a> Decode<'a> for GroupCursor {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(4)?;
        if reader.u8()? != VERSION {
            return Err(Reader::invalid(at, "group cursor version"));
        }
        Ok(Self {
            next: reader.uint()?,
            origin: reader.value()?,
            spans: reader.list(CURSOR_SPANS_MAX)?,
        })
    }
}

impl Encode for Origin {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(3)
            .bytes(&self.group.0)
            .value(&self.node)
            .list(&self.terms);
    }
}

impl<'a> Decode<'a> for Origin {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(3)?;
        Ok(Self {
            group: GroupId(reader.byte_array()?),
            node: reader.value()?,
            terms: reader.list(CURSOR_TERMS_MAX)?,
        })
    }
}

impl Encode for Span {
    fn encode(&self, writer: &mut Writer) {
        writer.array(4).bytes(&self.stream).uint(self.first.into());
        writer.uint(self.last.into()).uint(self.newest_ms);
    }
}

impl<'a> Decode<'a> for Span {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        Ok(Self {
            stream: reader.byte_array()?,
            first: reader.u16()?,
            last: reader.u16()?,
            newest_ms: reader.uint()?,
        })
    }
}
