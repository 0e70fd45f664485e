//! The periodic round of mail, and the polls that a leaf leaves out of it.
//!
//! In each round a node announces the mail that it holds for its leaves. A leaf's first holder is one of its
//! registrars, so a maintained leaf polls only for mail that this holder may lack.

use overlane_core::Did;

use super::{Job, MailContext, ROUND_TICKS};

/// Rounds between the polls of a maintained leaf that has several holders.
const LEAF_POLL_ROUNDS: u64 = 10;

/// The same for a metered leaf.
const METERED_POLL_ROUNDS: u64 = 360;

impl MailContext<'_> {
    pub(super) fn run_round(&mut self) {
        let is_poll_due = self.is_poll_due();
        let inboxes = self.view().holdings.inboxes.iter();
        let owners = inboxes.filter(|(_, mails)| **mails > 0);
        let owners: Vec<Did> = owners.map(|(owner, _)| *owner).collect();
        if is_poll_due || !owners.is_empty() {
            self.look_up_held(false);
        }
        if is_poll_due {
            self.fetch_mail();
        }
        self.sign_removals();
        self.state().copies.servers.list_again();
        if is_poll_due || !self.is_metered() {
            self.request_outcomes();
        }
        self.seek_new_holders();
        for owner in owners {
            if self.serves(owner) {
                self.submit_mail_job(Job::Met(owner), false);
            }
        }
    }

    fn is_poll_due(&self) -> bool {
        let (recipient, round) = (&self.view().recipient, self.view().ticks / ROUND_TICKS);
        let period = match self.is_metered() {
            true => METERED_POLL_ROUNDS,
            false => LEAF_POLL_ROUNDS,
        };
        !self.is_maintained()
            || recipient.drained.len() < recipient.holders.len()
            || (recipient.holders.len() > 1 && round.is_multiple_of(period))
    }
}
