//! Decides how long an administrator waits for the servers to count or delete one sender's mail.

use overlane_core::Did;
use overlane_peer::Now;
use overlane_peer::inbox::{CopyTotals, Survey};

use super::{READY_MS, Wait};
use crate::Host;

/// The time between requests. A server ignores one that arrives before the roster that justifies it.
const RETRY_MS: u64 = 500;

/// The uncollected mail of a removed member that servers keep.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAsideMail {
    /// The number of mails. Each has one or more messages, a part of a large one, or a confirmation.
    pub mails: u64,
    /// Their encrypted size.
    pub bytes: u64,
    /// When the first of them expires, in Unix milliseconds.
    pub expires_ms: Option<u64>,
    /// Their recipients, up to 256 from each server.
    pub recipients: Vec<Did>,
    /// Whether a server has not answered, so that there may be more.
    pub is_partial: bool,
}

impl SetAsideMail {
    fn add(&mut self, totals: CopyTotals) {
        // Servers replicate their copies, so a sum would count each several times.
        self.mails = self.mails.max(totals.mails);
        self.bytes = self.bytes.max(totals.bytes);
        self.expires_ms = self.expires_ms.into_iter().chain(totals.expires_ms).min();
        self.recipients.extend(totals.recipients);
        self.recipients.sort_unstable();
        self.recipients.dedup();
    }
}

/// Waits until the node is ready, and then for at most [`READY_MS`] until its linked servers have answered a survey.
#[derive(Debug, Clone)]
pub struct SurveyWait {
    sender: Did,
    discards: bool,
    /// Set once the node is ready. Both times are monotonic.
    since_ms: Option<u64>,
    retry_ms: u64,
}

impl SurveyWait {
    /// A wait that counts the mail of `sender`, and also deletes it if `discards`.
    pub fn new(sender: Did, discards: bool) -> Self {
        Self {
            sender,
            discards,
            since_ms: None,
            retry_ms: 0,
        }
    }
}

impl Wait for SurveyWait {
    type Output = SetAsideMail;

    fn poll(&mut self, host: &mut Host, now: Now) -> Option<SetAsideMail> {
        if self.since_ms.is_none() && !host.poll_ready(now) {
            return None;
        }
        let since_ms = *self.since_ms.get_or_insert(now.steady_ms);
        let survey = Survey {
            nonce: since_ms,
            sender: self.sender,
            discards: self.discards,
        };
        let is_offline = host.readiness().is_offline;
        host.in_turn(now, |turn| {
            let servers = turn.peer.surveyed_servers(now);
            let mut mail = SetAsideMail {
                is_partial: is_offline || servers.is_none(),
                ..SetAsideMail::default()
            };
            let is_due = self.retry_ms <= now.steady_ms;
            let mut is_awaited = false;
            for server in servers.into_iter().flatten() {
                let is_reachable = server == turn.peer.did() || turn.peer.has_usable_link(server);
                match turn
                    .peer
                    .poll_survey(survey, server, is_due && is_reachable, now)
                {
                    Some(totals) => mail.add(totals),
                    None => {
                        mail.is_partial = true;
                        is_awaited |= is_reachable;
                    }
                }
            }
            if !is_awaited || !turn.is_before(since_ms + READY_MS) {
                return Some(mail);
            }
            if is_due {
                self.retry_ms = now.steady_ms + RETRY_MS;
                // Like a ping, the requests leave only with the outputs of the next turn.
                turn.has_pinged = true;
            }
            turn.is_before(self.retry_ms);
            None
        })
    }
}
