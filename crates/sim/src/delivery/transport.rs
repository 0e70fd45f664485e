//! Passes inputs and actions between a peer and its queues, and shows them to the checkers.

use bytes::Bytes;
use overlane_core::replay::DELIVERY_NAMESPACE;
use overlane_core::{Did, StreamKey, TransactionDigest};
use overlane_delivery::wire::Frame;
use overlane_delivery::{Action, Arrival, Carrier, Input, MessageId, Outcome, Route};
use overlane_host::Report;
use overlane_host::rounds::QueueInput;

use crate::check::queues::Observed;
use crate::check::{Observation, Signed};
use crate::node::{NETWORK, has_queues};
use crate::world::World;
use crate::{APPLICATIONS_NAMESPACE, BrokenDelivery, BrokenLife};

fn is_acknowledgement(frame: &Bytes) -> bool {
    matches!(Frame::decode(frame), Ok(Frame::Ack(_)))
}

/// A frame without its bodies, for the trace.
fn describe(frame: &Bytes) -> String {
    match Frame::decode(frame) {
        Ok(Frame::Bundle(bundle)) => {
            let offsets: Vec<u64> = bundle.records.iter().map(|it| it.offset).collect();
            format!("bundle {offsets:?} from offset {}", bundle.from)
        }
        Ok(other) => format!("{other:?}"),
        Err(_) => "a single transaction".to_owned(),
    }
}

impl World<'_> {
    fn number_of(&self, did: Did) -> usize {
        self.by_did.get(&did).copied().unwrap_or_default()
    }

    /// Gives the queues an input from their peer.
    pub(crate) fn feed_queues(&mut self, node: usize, mut input: Input) {
        self.break_mail_input(&mut input);
        if self.tamper(node, &mut input).is_none() {
            return;
        }
        match &input {
            Input::Arrival(arrival) | Input::Hinted(arrival, _) => {
                self.watch_arrival(node, arrival)
            }
            Input::Result(to, token, outcome) => self.watch_result(node, *to, *token, outcome),
            // The queues take it, and answer its sender's outbox with a refusal.
            Input::Refused(arrival)
                if arrival.source.mail.is_some()
                    && self.is_shut_out(self.number_of(arrival.source.from), node) =>
            {
                self.watch_arrival(node, arrival)
            }
            Input::Key(_) => {}
            Input::LinkProof(_, from, frame) => {
                let text = format!("from node {}: {}", self.number_of(*from), describe(frame));
                self.note_delivery(node, &text);
            }
            other => self.note_delivery(node, &format!("{other:?}")),
        }
        self.give_work(node, QueueInput::Peer(input));
    }

    /// Applies the broken variants of the transport. `None` if the input is lost.
    fn tamper(&mut self, node: usize, input: &mut Input) -> Option<()> {
        match (self.delivery.config.broken, input) {
            (Some(BrokenDelivery::LostResult), Input::Result(_, _, Outcome::Sent(_))) => {
                return None;
            }
            (Some(BrokenDelivery::SecondEpoch), Input::Arrival(arrival)) => {
                if let Ok(Frame::Bundle(mut bundle)) = Frame::decode(&arrival.body) {
                    let mut copy = arrival.clone();
                    bundle.epoch ^= 1;
                    copy.body = Frame::Bundle(bundle).encode();
                    self.give_work(node, QueueInput::Peer(Input::Arrival(copy)));
                }
            }
            (Some(BrokenDelivery::FullBlocksAll), Input::Arrival(arrival)) => {
                let blocked = &self.worker(node)?.stats.blocked_senders;
                if !blocked.is_empty() && !blocked.contains(&arrival.source.from) {
                    self.report_queues(node, Report::Queues(Action::Release(arrival.ticket)));
                    return None;
                }
            }
            _ => {}
        }
        Some(())
    }

    fn watch_arrival(&mut self, node: usize, arrival: &Arrival) {
        let Some(destination) = self.nodes.get(node).map(|it| it.did) else {
            return;
        };
        let (source, mail) = (&arrival.source, arrival.source.mail.is_some());
        let Carrier { sequence, digest } = source.carrier;
        let stream = StreamKey {
            network: NETWORK,
            origin: source.from,
            destination,
            class: source.class,
        };
        let signed = Signed {
            stream,
            sequence,
            digest,
        };
        if let Some(arrived) = self.delivery.arrived.get_mut(&node) {
            arrived.insert(digest);
        }
        let (from, frame) = (self.number_of(source.from), describe(&arrival.body));
        self.note_delivery(node, &format!("from node {from} (mail: {mail}): {frame}"));
        if mail {
            // Mail arrives again after a crash, and the queues deduplicate it.
            self.delivery.counts.mailed += u64::from(arrival.namespace == DELIVERY_NAMESPACE);
            self.check(&Observation::Presigned(signed));
            self.check(&Observation::OfferedAgain(digest));
            if let Some(mails) = &mut self.checks.mail {
                mails.asked(digest);
            }
            self.note_access_dispatched(node, signed);
        } else {
            if source.sealed && is_acknowledgement(&arrival.body) {
                // It was signed first and offered afterwards, so later frames may overtake it.
                self.check(&Observation::OfferedAgain(digest));
            }
            self.record_dispatch(node, signed);
        }
        if arrival.namespace == APPLICATIONS_NAMESPACE {
            self.ask_application(node, |it, outbox| {
                it.handle_message(source.from, &arrival.body, outbox)
            });
        }
    }

    fn watch_result(&mut self, node: usize, to: Did, token: u64, outcome: &Outcome) {
        let name = match outcome {
            Outcome::Held(..) => "held",
            Outcome::Delivered => "delivered",
            Outcome::Failed(code) => code,
            _ => "sent",
        };
        self.note_delivery(
            node,
            &format!("to node {} ({token}): {name}", self.number_of(to)),
        );
        if let Some(worker) = self.worker(node) {
            worker.awaited.remove(&token);
        }
    }

    /// Gives a report of the queues to their host.
    pub(super) fn report_queues(&mut self, node: usize, mut report: Report) {
        if let Report::QueueRound(round) = &mut report {
            if self.breaks_life(BrokenLife::DiscardedEarlyMail)
                && let Some(allowance) = &mut round.allowance
            {
                allowance.take_mail_requests();
            }
            for action in &round.actions {
                self.watch_action(node, action);
            }
        }
        self.report_store(node, report);
        self.dirty_nodes.insert(node);
    }

    fn watch_action(&mut self, node: usize, action: &Action) {
        if let Some((checker, sender)) = self.checks.mail.as_mut().zip(self.nodes.get(node)) {
            match action {
                Action::Withdraw(_, _, withdrawal) => {
                    checker.withdrawn(sender.did, &withdrawal.mails)
                }
                Action::Retract { mails, .. } => checker.retracted(mails.iter().copied()),
                Action::Replace(_, mail) => checker.retracted([*mail]),
                _ => {}
            }
        }
        let now_ms = self.now_ms;
        let Some(worker) = self.worker(node) else {
            return;
        };
        let transmission = match action {
            Action::Send {
                to,
                token,
                frame,
                route,
            } => {
                let awaited = !matches!(route, Route::Control | Route::Live);
                Some((
                    *to,
                    awaited.then_some(*token),
                    format!("{route:?} {}", describe(frame)),
                ))
            }
            Action::Withdraw(to, ..) => Some((*to, None, "withdraw".to_owned())),
            Action::Check { to, .. } => Some((*to, None, "check copies".to_owned())),
            Action::Retract { to, .. } => Some((*to, None, "retract copies".to_owned())),
            Action::Ping(to) => Some((*to, None, "ping".to_owned())),
            _ => None,
        };
        if let Some((to, token, text)) = transmission {
            worker.awaited.extend(token.map(|token| (token, now_ms)));
            let (to, token) = (self.number_of(to), token.unwrap_or_default());
            self.note_delivery(node, &format!("to node {to} ({token}): {text}"));
            self.delivery.transmitted_ms = now_ms;
        }
    }

    /// A node reported delivery of a transaction that did not come from its outbox.
    pub(crate) fn single_confirmed(&mut self, node: usize, digest: Option<TransactionDigest>) {
        if let Some(signed) = digest.and_then(|digest| self.mails.get(&digest))
            && !self.delivery.rolled_back.contains(&signed.digest)
            && has_queues(node)
            && has_queues(self.number_of(signed.stream.destination))
        {
            let to = self.number_of(signed.stream.destination);
            self.observe(&Observed::Confirmed(
                to,
                MessageId::of_transaction(signed.digest),
            ));
        }
    }
}
