//! Invariant **a route ends**: each hop decrements the hop budget and moves the message closer to its
//! destination. One hop may overshoot, and must then mark the message as handed off.

use overlane_core::ring::Distance;
use overlane_core::transaction::{HOP_BUDGET_MAX, RelayFields};
use overlane_core::{Did, TransactionDigest};

use super::{Checker, Map, Observation, Set};

/// Maximum number of tracked messages. Beyond it, the older half is forgotten.
const REMEMBERED: usize = 65_536;

#[derive(Default)]
pub(super) struct Routes {
    /// Each message's latest hop.
    last: Map<TransactionDigest, Hop>,
    /// Messages that were offered again, whose copies take independent routes.
    again: Set<TransactionDigest>,
    /// They are outside the ring, so a route through it starts or ends at their gateway.
    pub(super) leaves: Set<Did>,
}

struct Hop {
    at_ms: u64,
    sender: Did,
    relay: RelayFields,
}

impl Routes {
    fn forget(&mut self, at_ms: u64) {
        if self.last.len() > REMEMBERED {
            let mut instants: Vec<u64> = self.last.values().map(|hop| hop.at_ms).collect();
            instants.sort_unstable();
            let middle_ms = instants.get(instants.len() / 2).copied().unwrap_or(at_ms);
            self.last.retain(|_, hop| hop.at_ms > middle_ms);
        }
    }
}

impl Checker for Routes {
    fn law(&self) -> &'static str {
        "a route ends"
    }

    fn check(&mut self, at_ms: u64, observation: &Observation<'_>) -> Result<(), String> {
        match *observation {
            Observation::OnTheWire {
                signed,
                node,
                relay,
                ..
            } if !self.again.contains(&signed.digest) => {
                self.forget(at_ms);
                let at = self.last.get(&signed.digest).map(|hop| hop.relay.next_hop);
                let sender = at
                    .filter(|_| relay.hop_budget < HOP_BUDGET_MAX)
                    .unwrap_or(signed.stream.origin);
                let before = self.last.insert(
                    signed.digest,
                    Hop {
                        at_ms,
                        sender,
                        relay,
                    },
                );
                // A full budget marks the start of a route.
                if relay.hop_budget == HOP_BUDGET_MAX {
                    return Ok(());
                }
                let Some(Hop {
                    sender: earlier,
                    relay: mut before,
                    ..
                }) = before
                else {
                    return Ok(());
                };
                // A gateway clears the mark in a message from its leaf, which may have detached since it sent it.
                before.handed_off &= !self.leaves.contains(&earlier);
                if self.leaves.contains(&sender) && relay.hop_budget < before.hop_budget {
                    return Ok(());
                }
                check_hop(&before, &relay).map_err(|words| {
                    let (sequence, stream) = (signed.sequence, signed.stream);
                    format!("node {node} passed on sequence {sequence} of {stream} {words}: {at:?}")
                })
            }
            Observation::OfferedAgain(digest) => {
                self.last.remove(&digest);
                self.again.insert(digest);
                Ok(())
            }
            Observation::Dispatched { signed, .. } => {
                self.last.remove(&signed.digest);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Checks that a hop validly follows the previous one.
fn check_hop(before: &RelayFields, now: &RelayFields) -> Result<(), &'static str> {
    if now.hop_budget >= before.hop_budget {
        return Err("and took nothing from its budget");
    }
    let same = now.destination == before.destination;
    if same && before.handed_off && !now.handed_off {
        return Err("and took its mark away");
    }
    let reach = |node| Distance::between(node, now.destination);
    let crosses = now.handed_off && !(same && before.handed_off);
    if !crosses && reach(now.next_hop) >= reach(before.next_hop) {
        return Err("and brought it no nearer");
    }
    Ok(())
}

#[cfg(test)]
mod tests {

    use super::*;

    fn hop(next: u8, to: u8, hop_budget: u8, handed_off: bool) -> RelayFields {
        RelayFields {
            destination: Did([to; 20]),
            hop_budget,
            handed_off,
            ..RelayFields::direct(Did([next; 20]))
        }
    }

    #[test]
    fn a_hop_that_comes_nearer_or_crosses_once_goes_on_and_no_other() {
        let before = hop(10, 50, 60, false);
        assert_eq!(check_hop(&before, &hop(20, 50, 59, false)), Ok(()));
        assert_eq!(check_hop(&before, &hop(70, 50, 59, true)), Ok(()));
        let wrong = [
            hop(20, 50, 60, false),
            hop(5, 50, 59, false),
            hop(70, 50, 59, false),
        ];
        for hop in wrong {
            assert!(check_hop(&before, &hop).is_err(), "{hop:?}");
        }
        let crossed = hop(90, 50, 60, true);
        assert_eq!(check_hop(&crossed, &hop(20, 50, 59, true)), Ok(()));
        assert!(check_hop(&crossed, &hop(80, 50, 59, true)).is_err());
        assert!(check_hop(&crossed, &hop(20, 50, 59, false)).is_err());
        // Via 50, then to 30: the destination changes.
        assert_eq!(
            check_hop(&hop(50, 50, 60, true), &hop(70, 30, 59, false)),
            Ok(())
        );
    }
}
