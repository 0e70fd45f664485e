//! Notifies the outbox when the inbox has been read after a new link. Confirmations may wait there, so a sender that was
//! offline lets no message expire before that.

use overlane_delivery::Input;

use super::{MailContext, MailState};
use crate::Peer;

/// The ring and the introductions name a node's holders and servers within this time after its first link.
const DISCOVERY_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct FirstRead {
    is_awaited: bool,
    /// Until when further holders may be found.
    pub(super) discovery_ms: Option<u64>,
}

impl MailState {
    fn is_fetching(&self) -> bool {
        self.recipient.is_busy()
            || self.copies.servers.listing().next().is_some()
            || self.copies.fetch.is_running()
    }
}

impl Peer {
    /// Whether mail that other nodes hold for this one may still be in flight to the receive queue.
    #[doc(hidden)]
    pub fn is_reading_inbox(&self) -> bool {
        let mail = &self.services.mail;
        mail.first_read.is_awaited || mail.is_fetching() || self.services.delivery.mails > 0
    }
}

impl MailContext<'_> {
    pub(crate) fn begin_first_read(&mut self) {
        let until_ms = self.now().steady_ms.saturating_add(DISCOVERY_MS);
        if self.queues().attached && !self.view().first_read.is_awaited {
            self.state().first_read = FirstRead {
                is_awaited: true,
                discovery_ms: self.view().open.then_some(until_ms),
            };
        }
    }

    /// Notifies the outbox if every holder has answered or missed its deadline, and their mail has been passed on.
    pub(super) fn finish_first_read(&mut self) {
        if !self.view().first_read.is_awaited {
            return;
        }
        let now_ms = self.now().steady_ms;
        let mail = self.state();
        mail.first_read
            .discovery_ms
            .take_if(|until_ms| *until_ms <= now_ms);
        let has_server =
            mail.copies.servers.ready().next().is_some() && !mail.recipient.holders.is_empty();
        let is_discovering = mail.first_read.discovery_ms.is_some() && !has_server;
        if is_discovering || mail.is_fetching() {
            return;
        }
        mail.first_read = FirstRead::default();
        // A read that ended with the last link has proved nothing.
        if !self.linked_peers().is_empty() {
            self.queues_mut().report(Input::InboxRead);
        }
    }
}
