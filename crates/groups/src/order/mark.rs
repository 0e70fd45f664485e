//! A post's place in its author's order, which travels in its nonce.
//!
//! An author writes **streams** of numbered posts, and begins a new one at each start. The first
//! post of a stream names the post that it follows. A home that goes back in time therefore begins
//! a branch, and never gives two posts the same place.
//!
//! | bytes | first post of a stream | later post |
//! |---|---|---|
//! | 0..4 | `9f 4c b7 10` | `9f 4c b7 11` |
//! | 4..10 | its stream | its stream |
//! | 10..12 | the length of the stream that it follows | the posts before it in its stream |
//! | 12..18 | the stream that it follows | random |
//! | 18..24 | random | random |
//!
//! A stream's id is a Unix time in seconds and two random bytes. The uniqueness of nonces rests on
//! the random bytes alone, and not on stored state.

use overlane_core::group::StoredPost;
use overlane_core::wire::cbor::record;
use overlane_logs::Rank;

const FIRST_TAG: [u8; 4] = [0x9f, 0x4c, 0xb7, 0x10];
const LATER_TAG: [u8; 4] = [0x9f, 0x4c, 0xb7, 0x11];

/// The id of a stream. It has 48 bits, and later streams have higher ids.
pub(super) type Stream = u64;

record! {
    /// The point after the first `count` posts of a stream. The default is the start of all streams.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
    pub(super) struct Place {
        pub(super) stream: Stream,
        pub(super) count: u16,
    }
}

impl Place {
    /// The [`Rank::position`] of the post that ends here.
    pub(super) fn position(self) -> u64 {
        self.stream << 16 | u64::from(self.count)
    }
}

/// Where a post stands in its author's order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(super) stream: Stream,
    /// The post is read only after the posts up to here.
    pub(super) after: Place,
}

impl Mark {
    /// Returns `None` for a wholly random nonce, as releases before 0.5.0 write.
    pub(super) fn of_nonce(nonce: &[u8; 24]) -> Option<Self> {
        let (tag, rest) = nonce.split_first_chunk::<4>()?;
        let (stream, rest) = rest.split_first_chunk::<6>()?;
        let (count, rest) = rest.split_first_chunk::<2>()?;
        let follows = match *tag {
            FIRST_TAG => rest.first_chunk::<6>()?,
            LATER_TAG => stream,
            _ => return None,
        };
        Some(Self {
            stream: stream_of(*stream),
            after: Place {
                stream: stream_of(*follows),
                count: u16::from_be_bytes(*count),
            },
        })
    }

    /// The nonce of a post with this mark.
    pub(crate) fn to_nonce(self, random: &[u8; 32]) -> [u8; 24] {
        let is_first = self.stream != self.after.stream;
        let tag = if is_first { FIRST_TAG } else { LATER_TAG };
        let follows = is_first.then_some(stream_bytes(self.after.stream));
        let fields = tag.into_iter().chain(stream_bytes(self.stream));
        let fields = fields.chain(self.after.count.to_be_bytes());
        let mut bytes = fields.chain(follows.into_iter().flatten()).chain(*random);
        std::array::from_fn(|_| bytes.next().unwrap_or_default())
    }

    /// The place after this post.
    pub(super) fn end(self) -> Place {
        let before = match self.stream == self.after.stream {
            true => self.after.count,
            false => 0,
        };
        Place {
            stream: self.stream,
            count: before.saturating_add(1),
        }
    }
}

/// Gives this node's posts to one group their marks.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Marker {
    /// The place after the last post.
    pub(super) last: Place,
    /// Whether this process began that stream, and may continue it.
    pub(super) is_open: bool,
}

impl Marker {
    /// The mark of the next post. It uses the last two bytes of `random`, which no nonce does.
    pub(crate) fn next(&self, random: &[u8; 32], wall_ms: u64) -> Mark {
        let after = self.last;
        if self.is_open && after.count < u16::MAX {
            let stream = after.stream;
            return Mark { stream, after };
        }
        let seconds = (wall_ms / 1_000).max((after.stream >> 16) + 1) & u64::from(u32::MAX);
        let [.., high, low] = *random;
        let stream = seconds << 16 | u64::from(u16::from_be_bytes([high, low]));
        Mark { stream, after }
    }

    /// Records that a post with this mark was written.
    pub(crate) fn wrote(&mut self, mark: Mark) {
        (self.last, self.is_open) = (mark.end(), true);
    }

    /// Makes the next post follow an own post that has come back from another node.
    pub(super) fn saw(&mut self, end: Place) {
        if !self.is_open {
            self.last = self.last.max(end);
        }
    }
}

/// The position of a marked post, by which a log evicts it.
pub(crate) fn rank(envelope: &[u8]) -> Option<Rank> {
    let post = StoredPost::read(envelope).ok()?;
    Some(Rank {
        position: Mark::of_nonce(post.nonce())?.end().position(),
        written_ms: post.written_ms(),
    })
}

fn stream_of([a, b, c, d, e, f]: [u8; 6]) -> Stream {
    u64::from_be_bytes([0, 0, a, b, c, d, e, f])
}

fn stream_bytes(stream: Stream) -> [u8; 6] {
    let [_, _, bytes @ ..] = stream.to_be_bytes();
    bytes
}
