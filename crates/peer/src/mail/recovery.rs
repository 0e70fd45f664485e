//! Mail while its store is closed, and when it is reopened.

use super::{Job, Told};
use crate::{Now, Peer};

impl Peer {
    /// The mail store is closed. `cause` replaces an earlier one.
    pub fn handle_mail_failed(&mut self, cause: String, now: Now) {
        self.mail.failure = Some(cause.clone());
        self.handle_kept(vec![Told::Failed(cause)], now);
    }

    /// Starts the next round of maintenance and fetching now, without waiting for the requests of the last one.
    pub(crate) fn restart_mail_round(&mut self, now: Now) {
        self.mail.recipient.stop_waiting();
        (self.mail.ticks, self.mail.next_tick_ms) = (0, now.steady_ms);
    }

    /// The mail store was reopened. `held` is the first flush of its new [`Keeper`](super::Keeper).
    pub fn handle_mail_reopened(&mut self, held: Vec<Told>, now: Now) {
        self.mail.failure = None;
        // The new worker knows no holders and no chains. This makes the peer send them again.
        self.mail.recipient.holders.clear();
        (self.mail.ticks, self.mail.next_tick_ms) = (0, now.steady_ms);
        for remote in self.linked_peers() {
            self.submit_mail_job(Job::Met(remote), false, now);
        }
        self.handle_kept(held, now);
    }
}
