//! Gaps: the sequences that an application stream passed over, under which mail may still come.
//!
//! Mail waits for days, and its origin goes on signing: the first live message after a restart of the origin is a
//! lease ahead, and leaves all mail before it below the window. So the record says what was *not* admitted.
//!
//! Law (gaps): a sequence in a gap was never admitted by this record; admitting it takes it out, in the same change.
//! Law (forgetting refuses): at a bound the lowest gap is forgotten, and what lay in it is stale.
//! Source: `papers/durable-records.tex`, "Mail below the window"; it goes beyond seed 1.

use std::ops::Range;
use std::sync::Arc;

use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer, to_vec};

/// Gaps that one stream remembers, each of any length.
pub const GAPS_MAX: usize = 128;

/// Bytes of their encoding. A gap takes two to four as a rule, and 18 at most.
pub const GAPS_MAX_BYTES: usize = 512;

const EDGES_MAX: usize = 1 + 2 * GAPS_MAX;

/// Which sequences below its highest a stream has not admitted. The default knows of none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Gaps {
    /// The lowest sequence that is spoken for, then start and end of each gap. Shared between the versions of a
    /// record, as most admissions change none.
    edges: Option<Arc<[u64]>>,
}

impl Gaps {
    /// Those of a stream whose baseline is this sequence: all below it.
    pub fn below(first: u64) -> Self {
        let mut gaps = Self::default();
        gaps.pass_over(0..first);
        gaps
    }

    /// The lowest sequence of which it is known whether it was admitted; `None` where no gaps are kept.
    pub fn known_from(&self) -> Option<u64> {
        self.edges().first().copied()
    }

    /// The gaps, ascending.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = Range<u64>> + '_ {
        self.pairs().iter().map(|&[start, end]| start..end)
    }

    /// Whether this sequence was passed over and has not come since.
    pub fn contains(&self, sequence: u64) -> bool {
        self.around(sequence).is_some()
    }

    /// The window advanced over these sequences, which may be none, to the one behind them.
    pub(super) fn pass_over(&mut self, passed: Range<u64>) {
        if self.edges.is_none() {
            self.keep(&[passed.start]);
        }
        if !passed.is_empty() {
            self.keep(&[self.edges(), &[passed.start, passed.end]].concat());
        }
    }

    /// This sequence is admitted late.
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

    /// Whether all that is said lies at or below this highest sequence.
    pub(super) fn ends_by(&self, high: u64) -> bool {
        self.edges().last().is_none_or(|&last| last <= high)
    }

    /// Keeps the highest of these edges that are within the bounds. The end of a gap that is forgotten is the lowest
    /// sequence that is spoken for.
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

/// `[known_from, admitted, passed, admitted, passed, …]`: the lengths of the runs from there upward.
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
