//! The fleet's own application: nodes send each other requests, and the collector sends commands to many.
//!
//! Invariant **a reply belongs to its request**: a call gets the reply to its own body, and no handler gets a request
//! whose error says that it has not run.
//!
//! Invariant **a send to many reaches each once**: every recipient gets each command once and in order, unless a
//! home went back in time between the command and its arrival.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Coded;
use overlane_delivery::{
    App, AppRequest, Audience, DeliveryError, MessageId, NewMessage, QueuedMessage, Request,
    Response,
};

use super::fleet::COLLECTOR;
use super::worker::Purpose;
use crate::BrokenDelivery;
use crate::node::has_queues;
use crate::world::World;

const APP: &str = "control";
const OWN_REPLY: &str = "a reply belongs to its request";
const EACH_ONCE: &str = "a send to many reaches each once";

/// Requests and commands share one series of numbers. Each has its number in a header, and the same body.
#[derive(Debug, Default)]
pub(super) struct Control {
    last: u64,
    /// The requests that a handler got.
    handled: BTreeSet<u64>,
    /// The requests whose error has denied that.
    denied: BTreeSet<u64>,
    /// The recipients of accepted commands that have not arrived, each with the command.
    due: BTreeSet<(usize, u64)>,
    /// By recipient and command.
    arrived: BTreeMap<(usize, u64), FirstLease>,
    /// The last number at each node's latest rollback.
    reverted_at: BTreeMap<usize, u64>,
}

#[derive(Debug, Clone, Copy)]
struct FirstLease {
    id: MessageId,
    at_ms: u64,
}

impl Control {
    pub(super) fn note_rollback(&mut self, node: usize) {
        self.reverted_at.insert(node, self.last);
    }

    /// The commands so far may expire.
    pub(super) fn outlive(&mut self) {
        self.due.clear();
    }

    /// Whether one of these nodes has gone back in time since a number was drawn.
    fn is_reverted(&self, nodes: [usize; 2], number: u64) -> bool {
        nodes
            .iter()
            .any(|node| self.reverted_at.get(node) >= Some(&number))
    }

    pub(super) fn missing_command(&self) -> Option<String> {
        let (node, number) = self.due.iter().find(|&&(node, number)| {
            !self.arrived.contains_key(&(node, number))
                && !self.is_reverted([COLLECTOR, node], number)
        })?;
        Some(format!("command {number} has not reached node {node}"))
    }

    fn next_message(&mut self) -> NewMessage {
        self.last += 1;
        let mut message = NewMessage::new("1");
        APP.clone_into(&mut message.namespace);
        message
            .headers
            .insert("number".to_owned(), self.last.to_string());
        message
    }
}

impl World<'_> {
    pub(super) fn declare_control(&mut self, node: usize) {
        self.request(
            node,
            Request::App(AppRequest::Add(App::new(APP), [1; 32])),
            Purpose::Other,
        );
    }

    /// Sends a request, mostly between a leaf and the collector, or else a command to all leaves.
    pub(super) fn send_control(&mut self, node: usize) -> Option<()> {
        let mut message = self.delivery.control.next_message();
        let number = self.delivery.control.last;
        if node == COLLECTOR && self.permille(500) {
            let leaves = self.nodes.iter().filter(|other| {
                self.leaf(other.number).is_some() && !self.are_strangers(node, other.number)
            });
            let audience = Audience::new("leaves", leaves.map(|leaf| leaf.did));
            if self.delivery.is_broken(BrokenDelivery::DoubledCommand) {
                self.request(
                    node,
                    Request::SendMany(audience.clone(), message.clone()),
                    Purpose::Other,
                );
            }
            self.request(
                node,
                Request::SendMany(audience, message),
                Purpose::Command(number),
            );
            return Some(());
        }
        let to = if node != COLLECTOR && self.permille(700) {
            COLLECTOR
        } else {
            self.any_of(self.nodes.len())
        };
        let did = self
            .nodes
            .get(to)
            .filter(|_| has_queues(to) && !self.are_strangers(node, to))?
            .did;
        message.ttl_ms = self.between(500, 60_000);
        message.reports_unsent = true;
        self.request(node, Request::Call(did, message), Purpose::Call(number));
        Some(())
    }

    pub(super) fn command_answered(
        &mut self,
        number: u64,
        response: Result<Response, DeliveryError>,
    ) {
        if let Ok(Response::Fanout(status)) = response {
            *self.delivery.counts.fleet.entry("commands").or_default() += 1;
            let accepted = status
                .recipients
                .iter()
                .filter(|recipient| !recipient.state.never_arrives());
            let nodes = accepted.filter_map(|recipient| self.by_did.get(&recipient.to));
            self.delivery
                .control
                .due
                .extend(nodes.map(|&node| (node, number)));
        }
    }

    pub(super) fn call_answered(&mut self, number: u64, response: Result<Response, DeliveryError>) {
        let outcome = response.as_ref().map_or_else(Coded::code, |_| "replies");
        *self.delivery.counts.fleet.entry(outcome).or_default() += 1;
        match response {
            Ok(Response::Reply(reply)) if reply.body != number.to_string() => {
                self.record_violation(
                    OWN_REPLY,
                    format!("request {number} got the reply {:?}", reply.body),
                );
            }
            Err(DeliveryError::Request(error)) if !error.may_have_run() => {
                self.delivery.control.denied.insert(number);
                if self.delivery.control.handled.contains(&number) {
                    self.record_violation(
                        OWN_REPLY,
                        format!("request {number} ran, but failed with: {error}"),
                    );
                }
            }
            _ => {}
        }
    }

    /// Checks a leased message of the application, and answers it if it is a request.
    pub(super) fn handle_control(&mut self, node: usize, message: &QueuedMessage) {
        if message.namespace() != APP {
            return;
        }
        let number = message
            .header("number")
            .and_then(|number| number.parse::<u64>().ok());
        let Some((number, &from)) = number.zip(self.by_did.get(&message.source.from)) else {
            return self.record_violation(EACH_ONCE, format!("{} has lost its header", message.id));
        };
        let is_shut_out = from != node && self.is_shut_out(from, node);
        let control = &mut self.delivery.control;
        let is_reverted = control.is_reverted([from, node], number);
        if message.is_request() {
            control.handled.insert(number);
            if is_shut_out || (control.denied.contains(&number) && !is_reverted) {
                self.record_violation(
                    OWN_REPLY,
                    format!("node {node} runs request {number}, which has been refused"),
                );
            }
            let number = number - u64::from(self.delivery.is_broken(BrokenDelivery::StaleReply));
            return self.request(
                node,
                Request::Reply(message.id, NewMessage::new(number.to_string())),
                Purpose::Other,
            );
        }
        let lease = FirstLease {
            id: message.id,
            at_ms: self.now_ms,
        };
        let first = *control.arrived.entry((node, number)).or_insert(lease);
        // The batches of one commit reach their consumers at the same instant.
        let overtakes = |later: &FirstLease| {
            later.at_ms < first.at_ms || (later.id.shares_order(first.id) && later.id < first.id)
        };
        let mut later = control.arrived.range((node, number + 1)..(node + 1, 0));
        let is_wrong = first.id != message.id || later.any(|(_, later)| overtakes(later));
        if is_wrong && !is_reverted {
            self.record_violation(
                EACH_ONCE,
                format!("node {node} got command {number} twice or out of order"),
            );
        }
    }
}
