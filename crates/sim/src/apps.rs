//! User-supplied applications that run on simulated nodes, under the configured faults.

use overlane_core::Did;
use overlane_core::identity::Verified;
use overlane_core::transaction::{Data, Message, Namespace, Payload};
use overlane_core::wire::cbor::to_vec;

use super::world::World;

/// The namespace of application messages in a simulation.
pub const APPLICATIONS_NAMESPACE: &str = "application";

/// The application of one node. Its state survives crashes of the node, as if it were always durable. It
/// must tolerate lost, delayed and resent messages.
pub trait Application {
    /// Called periodically while the node is up, so that the application can send.
    fn handle_time(&mut self, _outbox: &mut Outbox) {}

    /// Handles a message from another node's application. The message was admitted durably, and once.
    fn handle_message(&mut self, from: Did, body: &[u8], outbox: &mut Outbox);
}

/// The context of an application callback: collects messages to send and describes the simulation.
#[derive(Debug)]
pub struct Outbox {
    own: Did,
    nodes: Vec<Did>,
    now_ms: u64,
    sends: Vec<(Did, Vec<u8>)>,
}

impl Outbox {
    /// This application's node.
    pub const fn own(&self) -> Did {
        self.own
    }

    /// All nodes of the simulation in index order, including this one.
    pub fn nodes(&self) -> &[Did] {
        &self.nodes
    }

    /// The simulation's time, in milliseconds since it began.
    pub const fn now_ms(&self) -> u64 {
        self.now_ms
    }

    /// Sends a message to another node's application. Delivery is not guaranteed.
    pub fn send(&mut self, to: Did, body: impl Into<Vec<u8>>) {
        self.sends.push((to, body.into()));
    }
}

/// One application per node, by index. Empty unless the user supplied applications.
#[derive(Default)]
pub(super) struct Applications<'t>(Vec<Box<dyn Application + 't>>);

impl std::fmt::Debug for Applications<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Applications").field(&self.0.len()).finish()
    }
}

impl<'t> World<'t> {
    pub(super) fn give_applications(
        &mut self,
        mut make: impl FnMut(Did) -> Box<dyn Application + 't>,
    ) {
        let nodes = self.nodes.iter();
        self.applications = Applications(nodes.map(|node| make(node.did)).collect());
    }

    /// Lets the application of a running node send.
    pub(super) fn application_time(&mut self, node: usize) {
        if self.nodes.get(node).is_some_and(|it| it.running.is_some()) {
            self.ask_application(node, |application, outbox| application.handle_time(outbox));
        }
    }

    /// Passes a message to the node's application if it is in [`APPLICATIONS_NAMESPACE`].
    pub(super) fn deliver_to_application(&mut self, node: usize, payload: &Verified<Payload>) {
        let message = payload.message();
        if let Message::Application { namespace, body } = message
            && namespace.as_str() == APPLICATIONS_NAMESPACE
        {
            let from = payload.origin();
            self.ask_application(node, |application, outbox| {
                application.handle_message(from, body, outbox);
            });
        }
    }

    pub(super) fn ask_application(
        &mut self,
        node: usize,
        ask: impl FnOnce(&mut dyn Application, &mut Outbox),
    ) {
        if self.applications.0.is_empty() {
            return;
        }
        let nodes: Vec<Did> = self.nodes.iter().map(|it| it.did).collect();
        let (Some(&own), Some(application)) = (nodes.get(node), self.applications.0.get_mut(node))
        else {
            return;
        };
        let mut outbox = Outbox {
            own,
            nodes,
            now_ms: self.now_ms,
            sends: Vec::new(),
        };
        ask(application.as_mut(), &mut outbox);
        for (to, body) in outbox.sends {
            let Ok(namespace) = Namespace::new(APPLICATIONS_NAMESPACE) else {
                return;
            };
            let body = body.as_slice();
            if let Ok(data) = Data::parse(to_vec(&Message::Application { namespace, body })) {
                self.send_data(node, to, data);
            }
        }
    }
}
