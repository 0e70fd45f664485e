//! The invariant checkers.
//!
//! They share no logic with the code under test, and see only external behaviour: bytes on the wire,
//! dispatched messages and responses to the user. A violation is recorded with its time, and the run
//! continues.

pub(crate) mod access;
mod bounds;
mod delivery;
mod groups;
mod honest;
mod mail;
mod once;
mod order;
pub(crate) mod queues;
pub(crate) mod readers;
mod refs;
mod ring;
mod route;
mod sequence;
pub(crate) mod starts;
pub(crate) mod turnover;

use std::collections::{BTreeMap, HashMap, HashSet};

use foldhash::fast::FixedState;
use overlane_core::transaction::RelayFields;
use overlane_core::{Class, Coded, Did, StreamKey, TransactionDigest, TxId};
use overlane_peer::{Peer, Refusal, Step, StoryOf};

pub(super) use bounds::{
    check_group_bounds, check_node_bounds, check_round_bound, check_session_bounds,
};
pub(super) use groups::{GroupChecker, Read};
pub(super) use mail::{Inspection, MailChecker, Start, StoreSnapshot, StoredMail};
pub(super) use readers::{ReaderChecker, SavedReaders};
pub(super) use refs::{ReferenceChecker, Shared};
pub(super) use ring::{Member, allows_another_join, check_ring_invariants, is_ideal};

/// For lookups only: nothing may depend on iteration order.
type Map<K, V> = HashMap<K, V, FixedState>;
type Set<K> = HashSet<K, FixedState>;

/// How many violations are kept with their description. All are counted.
pub const VIOLATIONS_KEPT_MAX: usize = 32;

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The name of the invariant.
    pub law: &'static str,
    /// When, in simulated milliseconds.
    pub at_ms: u64,
    /// A human-readable description.
    pub words: String,
}

/// The identity of a signed message, parsed from its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Signed {
    pub(super) stream: StreamKey,
    pub(super) sequence: u64,
    pub(super) digest: TransactionDigest,
}

/// An externally observable event.
#[derive(Debug)]
pub(super) enum Observation<'a> {
    /// A node sent or forwarded a message on a link.
    OnTheWire {
        signed: Signed,
        link: usize,
        node: usize,
        relay: RelayFields,
    },
    /// A chunk, given by its transaction ID and index, was sent to node `to`.
    Chunk { to: usize, chunk: (TxId, u32) },
    /// A message is about to be offered again.
    OfferedAgain(TransactionDigest),
    /// A node reported a message as signed, and either queued in its lane or about to be held as mail.
    Receipt(Signed),
    /// An outbox had a message signed, which may never be on a link.
    Presigned(Signed),
    /// A node dispatched a message to its application.
    Dispatched { node: usize, signed: Signed },
    /// A node refused a frame. `wrong_clock`: the clock of the node, the signer or a relay exceeded the
    /// allowed skew. `restarted`: the node has restarted, and may have forgotten requests and sends.
    /// `gave_up`: how many of its ring requests went unanswered or were answered twice.
    Refused {
        node: usize,
        peer: Did,
        class: Class,
        refusal: &'a Refusal,
        wrong_clock: bool,
        store_failed: bool,
        restarted: bool,
        /// Whether the node was restored from a backup.
        restored: bool,
        gave_up: usize,
    },
    /// A node closed a link because its peer violated the link or payload protocol.
    PeerBlamed { node: usize, words: &'a str },
    /// A node signed evidence that an origin signed one sequence twice.
    Evidence { node: usize },
    /// A node's replay store went back to this time, without a fence.
    Reverted { node: usize, to_ms: u64 },
}

/// The checker of one invariant.
trait Checker {
    /// The name of the invariant.
    fn law(&self) -> &'static str;

    /// Checks an event.
    ///
    /// # Errors
    /// A description of the violation.
    fn check(&mut self, at_ms: u64, observation: &Observation<'_>) -> Result<(), String>;

    /// The final check, after the network has healed and settled.
    ///
    /// # Errors
    /// A description of the violation.
    fn end(&mut self) -> Result<(), String> {
        Ok(())
    }
}

/// All checkers, and the violations that they found.
pub(super) struct Checks {
    checkers: Vec<Box<dyn Checker>>,
    pub(super) violations: u64,
    pub(super) kept: Vec<Violation>,
    by_law: BTreeMap<&'static str, u64>,
    healed_ms: Option<u64>,
    delivery: delivery::Delivery,
    routes: route::Routes,
    pub(super) sequences: sequence::Sequence,
    /// Present if the run has mail.
    pub(super) mail: Option<MailChecker>,
    pub(super) references: ReferenceChecker,
}

impl Checks {
    /// `routes`: nodes forward messages. `mail`: nodes hold mail. `storage_workers`: nodes exchange mail or
    /// group protocol messages.
    pub(super) fn new(routes: bool, mail: bool, storage_workers: bool) -> Self {
        Self {
            checkers: vec![
                Box::new(once::Once::default()),
                Box::new(order::Order::default()),
                Box::new(honest::Honest::new(routes, storage_workers)),
            ],
            routes: route::Routes::default(),
            violations: 0,
            kept: Vec::new(),
            by_law: BTreeMap::new(),
            healed_ms: None,
            delivery: delivery::Delivery::default(),
            sequences: sequence::Sequence::default(),
            mail: mail.then(MailChecker::default),
            references: ReferenceChecker::default(),
        }
    }

    pub(super) fn note_leaf(&mut self, leaf: overlane_core::Did) {
        self.routes.leaves.insert(leaf);
    }

    pub(super) fn check(&mut self, at_ms: u64, observation: &Observation<'_>) {
        let mut found = Vec::new();
        for checker in &mut self.checkers {
            if let Err(words) = checker.check(at_ms, observation) {
                found.push((checker.law(), words));
            }
        }
        if let Err(words) = self.routes.check(at_ms, observation) {
            found.push((self.routes.law(), words));
        }
        if let Err(words) = self.delivery.check(at_ms, observation) {
            found.push((self.delivery.law(), words));
        }
        if let Err(words) = self.sequences.check(at_ms, observation) {
            found.push((self.sequences.law(), words));
        }
        if let Some(mail) = &mut self.mail {
            mail.check(observation);
        }
        for (law, words) in found {
            self.record_violation(law, at_ms, words);
        }
    }

    /// Marks the network as healed: every message signed from now on must arrive.
    pub(super) fn healed(&mut self, at_ms: u64) {
        self.healed_ms.get_or_insert(at_ms);
        self.delivery.healed(at_ms);
    }

    /// Excuses a message whose sender was notified of congestion. Returns whether it was due.
    pub(super) fn congested(&mut self, digest: TransactionDigest) -> bool {
        self.delivery.excuse(digest)
    }

    /// A node refused one transaction because its receive queue is full.
    pub(super) fn record_queue_full(&mut self, by: &Peer) {
        let full = Refusal::QueueFull.code();
        self.delivery.excuse_refused(by.did(), |digest| {
            let traces = by.stories(StoryOf::Digest(digest));
            let mut steps = traces.iter().flat_map(|trace| &trace.steps);
            steps.any(|(_, step)| matches!(step, Step::Refused { code } if *code == full))
        });
    }

    /// The number of messages signed after healing and not yet dispatched.
    pub(super) fn undelivered(&self) -> usize {
        self.delivery.undelivered()
    }

    /// Runs the final checks.
    pub(super) fn end(&mut self, at_ms: u64) {
        let mut found = Vec::new();
        for checker in &mut self.checkers {
            if let Err(words) = checker.end() {
                found.push((checker.law(), words));
            }
        }
        if let Err(words) = self.delivery.end() {
            found.push((self.delivery.law(), words));
        }
        found.extend(self.mail.as_ref().and_then(|mail| mail.end().err()));
        for (law, words) in found {
            self.record_violation(law, at_ms, words);
        }
    }

    /// Records a violation.
    pub(super) fn record_violation(&mut self, law: &'static str, at_ms: u64, words: String) {
        self.violations += 1;
        *self.by_law.entry(law).or_default() += 1;
        if self.kept.len() < VIOLATIONS_KEPT_MAX {
            self.kept.push(Violation { law, at_ms, words });
        }
    }

    /// Violation counts by invariant.
    pub(super) fn by_law(&self) -> &BTreeMap<&'static str, u64> {
        &self.by_law
    }
}

impl std::fmt::Debug for Checks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Checks")
            .field("violations", &self.kept)
            .finish_non_exhaustive()
    }
}
