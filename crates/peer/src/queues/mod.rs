//! Connects the peer to the outbox and the receive queue, which run beside it on their own store.
//!
//! With queues attached, admitted messages and fetched mail go to the receive queue instead of to
//! the application, and the node confirms a transaction only once its body is stored there.

mod allowance;
mod arrivals;
mod link_acks;
mod sends;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::ring::WhyUnreachable;
use overlane_core::transaction::Message;
use overlane_core::{Class, Did, TransactionDigest};
use overlane_delivery::{Action, Allowance, Input, Route};
use overlane_relay::inbox::OutcomeKind;
use zeroize::Zeroizing;

use crate::inbound::reorder::InboundLane;
use crate::mail::MailEvent;
use crate::services::{Inbound, SendResult, Subsystem, namespace_of};
use crate::trace::Step;
use crate::{AskId, Event, Now, Peer, SendId};
pub(crate) use allowance::Fit;
use arrivals::Ticket;
use sends::Tracked;

/// Reported keys that are remembered. At the limit, all are reported again when they are next used.
const KEYS_REPORTED_MAX: usize = 4_096;

/// The peer's state for delivery.
#[derive(Default)]
pub(crate) struct QueuePort {
    pub(crate) attached: bool,
    /// Why the queue store is closed.
    pub(crate) failure: Option<String>,
    /// Sealing randomness is derived from this, and it is replaced on every use.
    seed: Zeroizing<[u8; 32]>,
    inputs: VecDeque<Input>,
    tickets: BTreeMap<u64, Ticket>,
    next_ticket: u64,
    /// The senders of unreleased acknowledgements that came as link frames, by ticket.
    link_acks: BTreeMap<u64, Did>,
    /// How many of the tickets are for mail.
    mails: usize,
    /// `None` if the driver passes none on.
    allowance: Option<Allowance>,
    /// Lanes whose first message waits until those ahead of it are stored.
    pub(crate) undecided: BTreeSet<InboundLane>,
    sends: BTreeMap<SendId, Tracked>,
    /// Transactions that were signed in order to be mailed.
    to_mail: Vec<(Tracked, bytes::Bytes)>,
    pings: BTreeMap<AskId, Did>,
    /// The nodes whose keys the queues have been given.
    keys_reported: BTreeSet<Did>,
}

impl std::fmt::Debug for QueuePort {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("QueuePort")
            .field("attached", &self.attached)
            .finish_non_exhaustive()
    }
}

impl QueuePort {
    pub(crate) fn report(&mut self, input: Input) {
        if self.attached {
            self.inputs.push_back(input);
        }
    }

    /// Passes on the events that make the outbox retransmit.
    pub(crate) fn observe(&mut self, event: &Event) {
        match *event {
            // Congestion shows as a gap or a silence, and does not mean that the node is offline.
            Event::Unreachable { stream, why, .. }
                if stream.class == Class::Application && why != WhyUnreachable::Congested =>
            {
                self.report(Input::Unreachable(stream.destination));
            }
            Event::Mail(MailEvent::Ended {
                destination: to,
                digest,
                kind,
                ..
            }) => {
                self.report(Input::MailEnded {
                    to,
                    digest,
                    taken: kind == OutcomeKind::Taken,
                });
            }
            _ => {}
        }
    }
}

impl Peer {
    /// Attaches [`Queues`](overlane_delivery::Queues), before the first link. `stored` comes from
    /// its `receiptable`, and `seed` must be random and secret.
    ///
    /// The driver then passes everything from [`poll_queue_input`](Self::poll_queue_input) to the
    /// queues, and their actions to [`handle_queue_action`](Self::handle_queue_action).
    pub fn attach_queues(
        &mut self,
        stored: Vec<(Did, TransactionDigest)>,
        seed: [u8; 32],
        now: Now,
    ) {
        self.queue_port.attached = true;
        *self.queue_port.seed = seed;
        self.name_own_messages(seed);
        if !self.delegate_replay(DELIVERY_NAMESPACE) {
            tracing::info!(
                "no link-local namespace is left for delivery; bundles cost an extra flush"
            );
        }
        for (origin, digest) in stored {
            self.note_admitted(origin, digest, now);
        }
    }

    /// The next input for the queues. Drain it after [`poll_effect`](Self::poll_effect).
    pub fn poll_queue_input(&mut self) -> Option<Input> {
        self.queue_port.inputs.pop_front()
    }

    /// Gives the queues a node's public key, and returns whether it is known. They keep it only if
    /// they have a conversation with that node.
    fn report_key(&mut self, node: Did) -> bool {
        let Some(key) = self.account_key(node) else {
            return false;
        };
        self.queue_port.report(Input::Key(Box::new(key)));
        true
    }

    /// Like [`report_key`](Self::report_key), for a node that has a conversation.
    fn report_key_once(&mut self, node: Did) {
        if self.queue_port.keys_reported.len() >= KEYS_REPORTED_MAX {
            self.queue_port.keys_reported.clear();
        }
        if !self.queue_port.keys_reported.contains(&node) && self.report_key(node) {
            self.queue_port.keys_reported.insert(node);
        }
    }

    /// Does what the queues ask for.
    pub fn handle_queue_action(&mut self, action: Action, now: Now) {
        match action {
            Action::Send {
                route: Route::Control,
                ..
            } => {}
            Action::Send { to, .. } | Action::Sign { to, .. } | Action::Offer { to, .. } => {
                self.report_key_once(to)
            }
            Action::Ping(to) => {
                self.report_key(to);
            }
            _ => {}
        }
        match action {
            Action::Send {
                to,
                token,
                frame,
                route,
            } => {
                if route != Route::Control || !self.send_link_ack(to, &frame, now) {
                    self.send_frame(to, token, &frame, route, now);
                }
            }
            Action::Sign {
                to,
                token,
                position,
                namespace,
                body,
            } => {
                self.sign_single(to, token, position, (&namespace, &body), now);
            }
            Action::Offer { to, token, signed } => self.offer_single(to, token, signed, now),
            Action::Ping(to) => self.ping_for_queues(to, now),
            Action::AskReceipt(to, carrier) => self.ask_receipt_of(to, carrier, now),
            Action::Stored { ticket, mail } => self.confirm_stored(ticket, mail, now),
            Action::Release(ticket) => self.release_arrival(ticket, now),
            Action::Delivered(carrier) => self.note_delivered(carrier.digest, now),
            Action::Consumed(carrier, messages) => {
                self.counters.dispatched = self.counters.dispatched.saturating_add(messages);
                self.note_later(carrier.digest, Step::Taken, now);
            }
        }
        self.settle(now);
    }
}

/// Attaches delivery to the peer.
#[derive(Debug)]
pub(crate) struct QueueSubsystem;

impl Subsystem for QueueSubsystem {
    fn claims(&self, peer: &Peer, message: &Message<'_>) -> bool {
        peer.queue_port.attached && namespace_of(message) == Some(DELIVERY_NAMESPACE)
    }

    fn receive(&self, peer: &mut Peer, inbound: Inbound, now: Now) {
        peer.enqueue_live(&inbound.delivery, inbound.lane, 0, now);
    }

    fn link_up(&self, peer: &mut Peer, remote: Did, _: Now) {
        peer.queue_port.report(Input::Linked(remote));
    }

    fn link_down(&self, peer: &mut Peer, remote: Did, _: Now) {
        peer.queue_port.report(Input::Unlinked(remote));
    }

    fn settle(&self, peer: &mut Peer, now: Now) -> bool {
        peer.mail_signed(now)
    }

    fn own_send_done(&self, peer: &mut Peer, id: SendId, _: Did, result: &SendResult) {
        peer.note_mail_sent(id, result);
        peer.queue_port.send_done(id, result);
    }
}
