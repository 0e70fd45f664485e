//! The methods of [`Peer`] through which a driver connects the queues.

use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::{Did, TransactionDigest};
use overlane_delivery::{Action, Input, Route};

use super::DeliveryContext;
use crate::{Now, Peer};

impl Peer {
    pub(crate) fn delivery_service(&mut self, now: Now) -> DeliveryContext<'_> {
        DeliveryContext::new(self, now)
    }

    /// Attaches [`Queues`](overlane_delivery::Queues), before the first link. `stored` comes from
    /// its `receiptable`, and `seed` must be random and secret.
    ///
    /// The driver then passes everything from [`poll_queue_input`](Self::poll_queue_input) to the
    /// queues, and their actions to [`handle_queue_action`](Self::handle_queue_action).
    pub(crate) fn attach_queues(
        &mut self,
        stored: Vec<(Did, TransactionDigest)>,
        seed: [u8; 32],
        now: Now,
    ) {
        self.services.delivery.attached = true;
        *self.services.delivery.seed = seed;
        self.name_own_messages(seed);
        if !self.engine.delegate_replay(DELIVERY_NAMESPACE) {
            tracing::info!(
                "no link-local namespace is left for delivery; bundles cost an extra flush"
            );
        }
        for (origin, digest) in stored {
            self.mail_service(now).note_admitted(origin, digest);
        }
    }

    /// The next input for the queues. Drain it after [`poll_effect`](Self::poll_effect).
    pub fn poll_queue_input(&mut self) -> Option<Input> {
        self.services.delivery.inputs.pop_front()
    }

    /// Does what the queues ask for.
    pub fn handle_queue_action(&mut self, action: Action, now: Now) {
        match action {
            Action::Send { token, .. } if self.services.delivery.prepared == Some(token) => {
                self.services.delivery.prepared = None;
                self.release_withheld(now);
            }
            // This only counts and traces, so it leaves no work to settle.
            Action::Consumed(..) => return self.delivery_service(now).handle_action(action),
            action => self.delivery_service(now).handle_action(action),
        }
        self.settle(now);
    }

    /// Like [`handle_queue_action`](Self::handle_queue_action) for each action of one flush. It is quicker, because the
    /// work that stored arrivals unblock is looked for only once.
    pub fn handle_queue_actions(&mut self, actions: Vec<Action>, now: Now) {
        let mut is_settled = true;
        for action in actions {
            if let Action::Stored { .. } | Action::Release(_) = action {
                self.delivery_service(now).handle_action(action);
                is_settled = false;
            } else {
                self.handle_queue_action(action, now);
            }
        }
        if !is_settled {
            self.settle(now);
        }
    }

    /// Seals and signs a bundle that the queues [announce](overlane_delivery::Queues::flush_announcing),
    /// if nothing else is being sent. No link gets it before the same action is passed to
    /// [`handle_queue_action`](Self::handle_queue_action).
    pub fn prepare_queue_action(&mut self, action: Action, now: Now) {
        if let Action::Send {
            to,
            token,
            route: Route::Live,
            ..
        } = action
            && self.services.delivery.prepared.is_none()
            && self.outbound.pending() == 0
            && self.links.to(to).is_some()
        {
            self.services.delivery.prepared = Some(token);
            self.delivery_service(now).handle_action(action);
            self.settle(now);
        }
    }

    /// Discards a [prepared](Self::prepare_queue_action) bundle whose write has failed.
    pub fn discard_prepared(&mut self, now: Now) {
        if let (Some(_), Some(id)) = (
            self.services.delivery.prepared.take(),
            self.outbound.withheld,
        ) {
            self.cancel(id, now);
        }
    }

    /// The queue store has failed. Messages for it are refused before they are admitted, so that
    /// they can arrive again later.
    pub fn handle_queues_failed(&mut self, cause: String) {
        self.services.delivery.failure = Some(cause);
    }

    /// The queue store was reopened. `stored` comes from its `receiptable`.
    pub fn handle_queues_reopened(&mut self, stored: Vec<(Did, TransactionDigest)>, now: Now) {
        self.services.delivery.failure = None;
        for (origin, digest) in stored {
            self.mail_service(now).note_admitted(origin, digest);
        }
        for remote in self.linked_peers() {
            self.services.delivery.report(Input::Linked(remote));
        }
        self.mail_service(now).report_servers();
        // Holders still have the mail that was refused meanwhile.
        self.mail_service(now).fetch_deferred();
        self.mail_service(now).begin_first_read();
        self.fetch(now);
    }
}
