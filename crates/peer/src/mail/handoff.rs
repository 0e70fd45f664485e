//! Finds the new holders of this node's mail after a handoff.
//!
//! A holder that leaves a chain hands its mail off and never learns the outcome. The new holder
//! reports the outcome at once, and again when the sender links to it. A sender that was offline
//! then, and is linked to no holder, must search. While the outcome is unknown, it asks the ring
//! for the destination's current holders and announces itself to them.
//!
//! Invariant: the searches for one destination back off exponentially, and only a bounded number
//! run at once. A reported outcome counts only if the ring names the reporter as a current holder.

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Backoff, Did};
use overlane_relay::inbox::Outcome;

use super::{Job, MailContext, ROUND_TICKS, Said, TICK_MS};

/// The maximum number of reported outcomes that wait for the ring to confirm their reporter. More are ignored.
pub const HEIRS_WAITING_MAX: usize = 256;

/// The maximum number of destinations whose holders are searched for at once. The rest wait, behind the user's sends.
pub const HEIRS_SOUGHT_MAX: usize = 64;

/// The longest backoff between searches for one destination, in milliseconds: an hour.
pub const HEIRS_PAUSE_MAX_MS: u64 = 3_600_000;

/// The first backoff: one maintenance round.
const PAUSE_MS: u64 = TICK_MS * ROUND_TICKS;

const RETRY: Backoff = Backoff::new(PAUSE_MS, HEIRS_PAUSE_MAX_MS);

/// The state of searches for new holders.
#[derive(Debug, Default)]
pub(super) struct Handoffs {
    /// Outcomes from nodes that were not given the mail. Each counts if the ring names its
    /// reporter.
    said: Vec<(Did, Outcome)>,
    /// The searches, by destination.
    sought: OrderedMap<Did, Search>,
}

/// The search for one destination's holders.
#[derive(Debug)]
struct Search {
    /// When the next lookup is due, on the monotonic clock.
    due_ms: u64,
    retries: u32,
    /// Whether a lookup is in flight.
    asked: bool,
}

impl Handoffs {
    /// Selects the destinations to look up now, among those with `open` mail.
    fn due(&mut self, open: &OrderedSet<Did>, now_ms: u64) -> Vec<Did> {
        self.sought
            .retain(|destination, sought| sought.asked || open.contains(destination));
        for &destination in open {
            self.sought.entry(destination).or_insert(Search {
                due_ms: now_ms,
                retries: 0,
                asked: false,
            });
        }
        let asked = self.sought.values().filter(|it| it.asked).count();
        let due = self.sought.iter_mut();
        let due = due.filter(|it| !it.1.asked && it.1.due_ms <= now_ms);
        let mut due: Vec<_> = due.collect();
        due.sort_by_key(|(_, sought)| sought.due_ms);
        due.truncate(HEIRS_SOUGHT_MAX.saturating_sub(asked));
        let begin = |(&destination, sought): (&Did, &mut Search)| {
            sought.asked = true;
            sought.due_ms = now_ms.saturating_add(RETRY.delay_ms(sought.retries));
            destination
        };
        due.into_iter().map(begin).collect()
    }

    /// Records the end of a lookup, and whether it found holders. Returns whether a search started
    /// it.
    fn answered(&mut self, destination: &Did, known: bool) -> bool {
        let sought = self.sought.get_mut(destination);
        let Some(sought) = sought.filter(|it| it.asked) else {
            return false;
        };
        sought.asked = false;
        if known {
            sought.retries = sought.retries.saturating_add(1);
        }
        true
    }
}

impl MailContext<'_> {
    /// Looks up the holders of this node's mail whose outcome is unknown.
    pub(super) fn seek_new_holders(&mut self) {
        let now = self.now();
        let open = self.state().sender.open_destinations();
        for destination in self.state().handoffs.due(&open, now.steady_ms) {
            if !self.look_up(destination, false) {
                self.state().handoffs.answered(&destination, false);
            }
        }
    }

    /// Handles a lookup's result: asks the holders that are new for the mail's outcome.
    pub(super) fn new_holders_known(
        &mut self,
        destination: Did,
        chain: Result<&[Did], &'static str>,
    ) {
        // An isolated node finds only itself.
        let others = chain.is_ok_and(|chain| chain.iter().any(|it| *it != self.did()));
        let sought = self.state().handoffs.answered(&destination, others);
        if let Ok(chain) = chain
            && sought
        {
            let holders = self.state().sender.holders();
            for &holder in chain.iter().filter(|it| !holders.contains(it)) {
                self.announce_presence(holder);
            }
        }
        let said = std::mem::take(&mut self.state().handoffs.said);
        for (by, outcome) in said {
            if outcome.destination != destination {
                self.state().handoffs.said.push((by, outcome));
            } else if chain.is_ok_and(|chain| chain.contains(&by)) {
                self.submit_mail_job(Job::HandedOn(by, outcome), false);
            }
        }
    }

    /// An unknown node reported an outcome. It counts if that node is a server, or the ring names it as a holder.
    pub(super) fn handle_new_holder(&mut self, by: Did, outcome: Outcome) {
        if self.view().copies.servers.contains(by) {
            return self.submit_mail_job(Job::HandedOn(by, outcome), false);
        }
        let destination = outcome.destination;
        let said = &mut self.state().handoffs.said;
        if said.len() < HEIRS_WAITING_MAX && !said.contains(&(by, outcome)) {
            said.push((by, outcome));
            self.forget_chain(destination);
            self.look_up(destination, false);
        }
    }

    /// Announces this node to a possible holder of its mail, which replies with the outcomes.
    pub(super) fn announce_presence(&mut self, holder: Did) {
        if holder == self.did() {
            self.submit_mail_job(Job::Met(holder), false);
        } else {
            self.send_mail_message(holder, &Said::Here);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn did(number: usize) -> Did {
        let mut did = [9; 20];
        did[..8].copy_from_slice(&number.to_be_bytes());
        Did(did)
    }

    #[test]
    fn law_holder_searches_are_bounded_and_back_off() {
        let mut handoffs = Handoffs::default();
        let open: OrderedSet<Did> = (0..100).map(did).collect();
        // Every destination has its turn before any has a second.
        let first = handoffs.due(&open, 0);
        // No further search starts while lookups are unanswered, even if their mail has ended.
        assert!(handoffs.due(&open, PAUSE_MS).is_empty());
        assert!(handoffs.due(&OrderedSet::new(), PAUSE_MS).is_empty());
        assert!(handoffs.answered(&first[0], true));
        assert_eq!(handoffs.due(&open, PAUSE_MS).len(), 1);
        let mut handoffs = Handoffs::default();
        let first = handoffs.due(&open, 0);
        assert!(first.iter().all(|it| handoffs.answered(it, true)));
        let second = handoffs.due(&open, PAUSE_MS);
        assert_eq!((first.len(), second.len()), (HEIRS_SOUGHT_MAX, 64));
        let both: OrderedSet<Did> = first.iter().chain(&second).copied().collect();
        assert_eq!(both, open);
        // A destination whose mail has ended is forgotten.
        assert!(second.iter().all(|it| handoffs.answered(it, true)));
        let one = OrderedSet::from([did(7)]);
        assert!(handoffs.due(&one, PAUSE_MS).len() <= 1);
        assert_eq!(handoffs.sought.len(), 1);
        let mut handoffs = Handoffs::default();
        let mut at = Vec::new();
        for round in 0..24 * 60 {
            let now_ms = round * PAUSE_MS;
            if handoffs.due(&one, now_ms) == [did(7)] {
                assert!(handoffs.answered(&did(7), true));
                assert!(!handoffs.answered(&did(7), true), "it was asked once");
                at.push(now_ms / PAUSE_MS);
            }
        }
        assert_eq!(at[..7], [0, 1, 3, 7, 15, 31, 63]);
        assert!(at.len() < 40, "in a day: {}", at.len());
        let pauses = at.windows(2).map(|it| (it[1] - it[0]) * PAUSE_MS);
        assert_eq!(pauses.max(), Some(HEIRS_PAUSE_MAX_MS));
        // An unanswered lookup is retried in each round.
        let mut handoffs = Handoffs::default();
        for round in 0..9 {
            assert_eq!(handoffs.due(&one, round * PAUSE_MS), [did(7)]);
            assert!(handoffs.answered(&did(7), false));
        }
    }
}
