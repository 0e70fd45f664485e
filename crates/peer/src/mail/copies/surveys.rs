//! Asks servers to count or delete the copies of one sender.

use overlane_core::Did;
use overlane_relay::inbox::{CopyFrame, CopyTotals, Survey};

use crate::mail::MailContext;
use crate::{Now, Peer};

/// The most remembered surveys, counted for each server. The oldest is forgotten, and its caller repeats it.
const SURVEYS_MAX: usize = 256;

#[doc(hidden)]
impl Peer {
    /// The nodes that must answer a survey, including this one. `None` without a working mail store.
    pub fn surveyed_servers(&mut self, now: Now) -> Option<Vec<Did>> {
        let mail = self.mail_service(now);
        let membership = mail.gate().current().filter(|_| mail.uses_copies())?;
        let mut servers = Vec::new();
        if mail.gate().governs(mail.did()) {
            servers = mail.named_servers();
        }
        // A spare server may be a laptop that sleeps. It has only replicas, and learns of a deletion from the others.
        servers.retain(|&server| mail.is_linked(server) || server == membership.owner());
        servers.retain(|&server| membership.check(server).is_ok());
        servers.push(mail.did());
        Some(servers)
    }

    /// Returns a server's answer to a survey. If there is none yet and `is_due`, sends the request.
    pub fn poll_survey(
        &mut self,
        survey: Survey,
        server: Did,
        is_due: bool,
        now: Now,
    ) -> Option<CopyTotals> {
        let surveys = &mut self.services.mail.copies.surveys;
        if surveys.len() >= SURVEYS_MAX && !surveys.contains_key(&(survey, server)) {
            surveys.pop_first();
        }
        let answer = surveys.entry((survey, server)).or_default().clone();
        if answer.is_none() && is_due {
            let request = CopyFrame::Survey(survey);
            let mut mail = self.mail_service(now);
            if server == mail.did() {
                mail.submit_own_frame(request.to_bytes());
            } else {
                mail.send_copy_frame(server, &request);
            }
            self.settle(now);
        }
        answer
    }
}

impl MailContext<'_> {
    pub(super) fn handle_surveyed(&mut self, server: Did, survey: Survey, totals: CopyTotals) {
        if let Some(answer) = self.state().copies.surveys.get_mut(&(survey, server)) {
            // A repeated deletion finds nothing.
            answer.get_or_insert(totals);
        }
    }
}
