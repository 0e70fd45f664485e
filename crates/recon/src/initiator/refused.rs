//! Counts refused items as held, so that the peer does not fill every round by pushing them again.
//!
//! Invariant: a refused item never enters the caller's set, and is never sent.

use alloc::vec::Vec;
use core::ops::Range;

use crate::codec::{Content, Message};
use crate::fingerprint;
use crate::item::{Fingerprint, Id, Item, Record};
use crate::set::ItemSet;
use crate::storage::{Storage, infallible};

/// A view of the caller's set together with the refused items. A span must not separate the items of one seq.
pub(super) struct WithRefused<'a, S> {
    pub(super) set: &'a mut S,
    pub(super) refused: &'a mut ItemSet,
}

/// The positions that a span of the view covers in each of its parts.
struct Spans {
    held: Range<usize>,
    refused: Range<usize>,
}

impl<S: Storage> WithRefused<'_, S> {
    /// The number of refused items before a position. Within one seq, they count as the last.
    fn refused_before(&mut self, position: usize) -> Result<usize, S::Error> {
        let (mut low, mut high) = (0, self.refused.len());
        while low < high {
            let middle = low.midpoint(high);
            let seq = infallible(self.refused.seq_at(middle)).unwrap_or_default();
            if middle + self.set.position(seq + 1)? < position {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    fn spans(&mut self, span: &Range<usize>) -> Result<Spans, S::Error> {
        let refused = self.refused_before(span.start)?..self.refused_before(span.end)?;
        let held = span.start - refused.start..span.end - refused.end;
        Ok(Spans { held, refused })
    }
}

impl<S: Storage> Storage for WithRefused<'_, S> {
    type Error = S::Error;

    fn position(&mut self, bound: u64) -> Result<usize, S::Error> {
        Ok(self.set.position(bound)? + infallible(self.refused.position(bound)))
    }

    fn seq_at(&mut self, position: usize) -> Result<Option<u64>, S::Error> {
        let Spans { held, refused } = self.spans(&(position..position + 1))?;
        match refused.is_empty() {
            true => self.set.seq_at(held.start),
            false => Ok(infallible(self.refused.seq_at(refused.start))),
        }
    }

    fn visit(
        &mut self,
        span: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> Result<(), S::Error> {
        let Spans { held, refused } = self.spans(&span)?;
        if refused.is_empty() {
            return self.set.visit(held, each);
        }
        let mut copied = Vec::with_capacity(refused.len());
        infallible(
            self.refused
                .visit(refused, &mut |records| copied.extend_from_slice(records)),
        );
        let mut rest = copied.as_slice();
        self.set.visit(held, &mut |mut records| {
            while let Some((next, later)) = rest.split_first()
                && records.last().is_some_and(|last| next < last)
            {
                let (before, after) =
                    records.split_at(records.partition_point(|record| record < next));
                each(before);
                each(&[*next]);
                (records, rest) = (after, later);
            }
            each(records);
        })?;
        each(rest);
        Ok(())
    }

    fn fingerprint(&mut self, span: Range<usize>) -> Result<Fingerprint, S::Error> {
        match self.spans(&span)? {
            Spans { held, refused } if refused.is_empty() => self.set.fingerprint(held),
            Spans { held, refused } if held.is_empty() => {
                Ok(infallible(self.refused.fingerprint(refused)))
            }
            _ => fingerprint::of_range(self, span),
        }
    }
}

/// Items that stand in for the refused ids that an answer lists. Lists carry no seqs, so any seq in the range serves.
pub(super) fn placeholders(answer: &Message<'_>, is_refused: impl Fn(&Id) -> bool) -> Vec<Item> {
    let mut items = Vec::new();
    for (seqs, content) in super::ranges(answer) {
        if let Content::Ids(list) = content {
            let ids = list.iter().map(|id| Id(*id)).filter(&is_refused);
            items.extend(seqs.cycle().zip(ids).map(|(seq, id)| Item { seq, id }));
        }
    }
    items
}
