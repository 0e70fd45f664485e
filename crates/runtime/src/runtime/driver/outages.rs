//! Suspends a service while its store is closed, and resumes it when the store is reopened.

use overlane_home::StoreName;

use super::Driver;
use crate::runtime::recovery::{Opened, Outage};

impl Driver {
    pub(in crate::runtime) fn handle_outage(&mut self, outage: Outage) {
        let (cause, now) = (outage.failure.cause(), self.clock.now());
        match outage.store {
            StoreName::Replay => self
                .host
                .peer_mut()
                .handle_store_scanned(Err(outage.failure.error()), now),
            StoreName::References => self.host.peer_mut().handle_references_failed(cause, now),
            StoreName::Mail => self.host.peer_mut().handle_mail_failed(cause, now),
            StoreName::Queues => self.queues_failed(cause),
            StoreName::Groups => {
                // Frees the dispatch slots of the messages that the failed machine held.
                self.host.peer_mut().detach_groups(now);
                self.host.peer_mut().attach_groups(self.identity.nonce());
                self.publisher.groups_failed = Some(cause);
            }
        }
    }

    fn queues_failed(&mut self, cause: String) {
        self.host.peer_mut().discard_prepared(self.clock.now());
        self.host.peer_mut().handle_queues_failed(cause.clone());
        self.publisher.queues_failed = Some(cause);
    }

    pub(super) fn handle_reopened(&mut self, opened: Opened) {
        let now = self.clock.now();
        match opened {
            Opened::Records(scan) => self.host.peer_mut().handle_store_scanned(Ok(scan), now),
            Opened::References(references) => {
                let (attach, seed) = (self.refs.reopen(&references), self.identity.nonce());
                self.host
                    .peer_mut()
                    .handle_references_reopened(*references, seed, now);
                for (id, ask) in attach {
                    self.host.peer_mut().ask_references(id, ask, now);
                }
            }
            Opened::Mail(held) => self.host.peer_mut().handle_mail_reopened(held, now),
            Opened::Groups => self.publisher.groups_failed = None,
            Opened::Queues(stored) => {
                let peer = self.host.peer_mut();
                for key in &stored.account_keys {
                    peer.learn(key, now);
                }
                self.publisher.queues_failed = None;
                peer.handle_queues_reopened(stored.receiptable, now);
            }
        }
    }
}
