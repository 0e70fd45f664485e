//! Gaps: sequences that an application stream skipped and that may still arrive: as mail, or as a retry at a
//! standalone receiver.
//!
//! Mail can wait for days while its origin keeps signing. After the origin restarts, its first live
//! message is a whole lease ahead, which leaves all earlier mail below the window. The record
//! therefore also lists what was *not* admitted.
//!
//! Invariant (gaps): this record has never admitted a sequence in a gap. Admitting one removes it
//! from the gap in the same change.
//!
//! Invariant (forgetting refuses): at a limit the lowest gap is dropped, and its sequences become
//! stale. See `papers/durable-records.tex`, "Mail below the window".

use std::ops::Range;
use std::sync::Arc;

use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, to_vec};

/// The maximum number of gaps per stream. A gap may have any length. At this limit or that of their bytes, the lowest
/// gap is forgotten, and its sequences become stale.
pub const GAPS_MAX: usize = 128;

/// The maximum encoded size of a stream's gaps. A gap usually takes 2 to 4 bytes, and at most 18. So at least 27 always
/// fit.
pub const GAPS_MAX_BYTES: usize = 512;

const EDGES_MAX: usize = 1 + 2 * GAPS_MAX;

/// The sequences below a stream's highest that it has not admitted. The default has no gaps.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Gaps {
    /// The lowest tracked sequence, then the start and end of each gap. Versions of a record share
    /// it, because most admissions leave it unchanged.
    edges: Option<Arc<[u64]>>,
}

impl Gaps {
    /// The gaps of a stream whose first admitted sequence is `first`: everything below it.
    pub fn below(first: u64) -> Self {
        let mut gaps = Self::default();
        gaps.pass_over(0..first);
        gaps
    }

    /// The lowest sequence whose admission status is known, or `None` if gaps are not tracked.
    pub fn known_from(&self) -> Option<u64> {
        self.edges().first().copied()
    }

    /// The gaps, ascending.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<u64>> + '_ {
        self.pairs().iter().map(|&[start, end]| start..end)
    }

    /// Whether this sequence was skipped and has not arrived since.
    pub fn contains(&self, sequence: u64) -> bool {
        self.around(sequence).is_some()
    }

    /// Records that the window advanced past `passed`, which may be empty.
    pub(super) fn pass_over(&mut self, passed: Range<u64>) {
        if self.edges.is_none() {
            self.keep(&[passed.start]);
        }
        if !passed.is_empty() {
            self.keep(&[self.edges(), &[passed.start, passed.end]].concat());
        }
    }

    /// Removes a sequence that was admitted late.
    pub(super) fn fill(&mut self, sequence: u64) {
        let Some((place, gap)) = self.around(sequence) else {
            return;
        };
        let sides = [[gap.start, sequence], [sequence + 1, gap.end]];
        let sides = sides.into_iter().filter(|[start, end]| start < end);
        let mut edges = self.edges().to_vec();
        edges.splice(1 + 2 * place..3 + 2 * place, sides.flatten());
        self.keep(&edges);
    }

    /// Whether every edge is at or below `high`.
    pub(super) fn ends_by(&self, high: u64) -> bool {
        self.edges().last().is_none_or(|&last| last <= high)
    }

    /// Stores `edges`, dropping the lowest gaps until they fit the limits. The end of the last
    /// dropped gap becomes the lowest tracked sequence.
    fn keep(&mut self, mut edges: &[u64]) {
        while let [_, _, rest @ ..] = edges
            && (edges.len() > EDGES_MAX || to_vec(&Distances(edges)).len() > GAPS_MAX_BYTES)
        {
            edges = rest;
        }
        self.edges = Some(edges.into());
    }

    fn around(&self, sequence: u64) -> Option<(usize, Range<u64>)> {
        let place = self.pairs().partition_point(|&[_, end]| end <= sequence);
        let &[start, end] = self.pairs().get(place)?;
        (start <= sequence).then_some((place, start..end))
    }

    fn edges(&self) -> &[u64] {
        self.edges.as_deref().unwrap_or_default()
    }

    fn pairs(&self) -> &[[u64; 2]] {
        self.edges().get(1..).unwrap_or_default().as_chunks().0
    }
}

/// Edges, each written as its distance from the one before.
struct Distances<'a>(&'a [u64]);

impl Encode for Distances<'_> {
    fn encode(&self, writer: &mut Writer) {
        writer.array(self.0.len());
        let mut before = 0;
        for &edge in self.0 {
            writer.uint(edge - before);
            before = edge;
        }
    }
}

/// `[known_from, admitted, passed, admitted, passed, …]`: run lengths upward from `known_from`.
impl Encode for Gaps {
    fn encode(&self, writer: &mut Writer) {
        Distances(self.edges()).encode(writer);
    }
}

impl<'a> Decode<'a> for Gaps {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let invalid = || Reader::invalid(at, "inconsistent gap list");
        let count = reader.array()?;
        if count % 2 == 0 || count > EDGES_MAX {
            return Err(invalid());
        }
        let mut edges = Vec::with_capacity(count);
        let mut edge = 0_u64;
        for place in 0..count {
            let distance = reader.uint()?;
            // Only the run before the first gap may be empty.
            if distance == 0 && place > 1 {
                return Err(invalid());
            }
            edge = edge.checked_add(distance).ok_or_else(invalid)?;
            edges.push(edge);
        }
        if reader.since(at).len() > GAPS_MAX_BYTES {
            return Err(invalid());
        }
        let edges = Some(edges.into());
        Ok(Self { edges })
    }
}
