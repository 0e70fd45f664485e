//! The receiver's position in each stream, which shows how many messages did not reach its listeners.

use overlane_core::Did;
use overlane_core::e2e::live::Numbered;

use super::recent::Recent;

/// The streams of all senders whose position a receiver remembers. Each listener also has its own positions. For a
/// forgotten stream, a new listener's first `missed` is unknown.
const POSITIONS_MAX: usize = 65_536;

#[derive(Debug, Default)]
pub(super) struct Gaps(Recent<(Did, u64), Position, POSITIONS_MAX>);

#[derive(Debug, Clone, Copy)]
struct Position {
    next: u64,
    /// The messages that were dropped since one was passed to the listeners, if that is known.
    missed: Option<u64>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Gap {
    /// The messages just before this one that are known not to have arrived.
    pub(super) lost: u64,
    /// All that were dropped since one was passed to the listeners, if that is known.
    pub(super) missed: Option<u64>,
}

impl Gaps {
    /// Advances the message's stream, and returns the gap before it.
    pub(super) fn advance(&mut self, from: Did, message: &Numbered<'_>, is_dropped: bool) -> Gap {
        let key = (from, message.stream);
        // If an earlier message of an unknown stream has left its sender, it may have reached an earlier run of this node.
        let position = self.0.get(&key).copied().unwrap_or(Position {
            next: message.start,
            missed: (message.start == 0).then_some(0),
        });
        let lost = message.index.saturating_sub(position.next);
        let missed = position.missed.map(|missed| missed.saturating_add(lost));
        let after = Position {
            next: message.index.saturating_add(1),
            missed: if is_dropped {
                missed.map(|missed| missed.saturating_add(1))
            } else {
                Some(0)
            },
        };
        self.0.insert(key, after);
        Gap { lost, missed }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_a_gap_is_exact_or_unknown() {
        let mut gaps = Gaps::default();
        let mut advance = |stream, start, index, is_dropped| {
            let message = Numbered {
                namespace: "",
                stream,
                start,
                index,
                body: b"",
            };
            let gap = gaps.advance(Did([1; 20]), &message, is_dropped);
            (gap.lost, gap.missed)
        };
        assert_eq!(advance(1, 0, 3, false), (3, Some(3)));
        assert_eq!(advance(1, 5, 6, true), (2, Some(2)));
        assert_eq!(advance(1, 7, 7, false), (0, Some(3)));
        assert_eq!(advance(2, 40, 42, true), (2, None));
        assert_eq!(advance(2, 43, 43, false), (0, None));
        assert_eq!(advance(2, 44, 44, false), (0, Some(0)));
    }
}
