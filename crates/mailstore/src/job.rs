//! The jobs and outputs of the mail store's worker.

use std::collections::BTreeMap;
use std::sync::Arc;

use overlane_core::identity::Signer;
use overlane_core::mail::{HoldProof, Mail};
use overlane_core::{Did, TransactionDigest};
use overlane_logs::Peer as LogPeer;
use overlane_relay::inbox::Outcome;

use crate::{HeldElsewhere, STORE_FAILED, claims};

/// A job for the mail store's worker.
#[derive(Debug)]
pub enum Job {
    /// Hold a mail for an offline account.
    Deposit {
        /// The sender's payload frame, not verified.
        payload: Vec<u8>,
        /// The depositor.
        by: LogPeer,
        /// The claimed recipient, not verified.
        owner: Did,
        /// The holders of that account's inbox, according to the ring.
        chain: Vec<Did>,
        /// Signs the receipt.
        signer: Arc<Signer>,
    },
    /// Handle a log frame.
    Log {
        /// The sender.
        by: LogPeer,
        /// The frame.
        frame: Vec<u8>,
    },
    /// Handle an inbox frame.
    Frame {
        /// The sender.
        by: LogPeer,
        /// The frame.
        frame: Vec<u8>,
    },
    /// Send this account the outcomes of its mail, because it has become reachable.
    Met(Did),
    /// The last link to an account is down.
    Unlinked(Did),
    /// Set the current and recent holders of an account's inbox, according to the ring.
    Chain {
        /// The account.
        owner: Did,
        /// The holders, the nearest first.
        chain: Vec<Did>,
        /// The recent holders.
        former: Vec<Did>,
        /// The recent holders that announced mail. They are reconciled with too.
        asked: Vec<Did>,
    },
    /// Set the holders of this node's own inbox, according to the ring.
    Holders(Vec<Did>),
    /// Fetch this node's mail from these holders.
    Fetch(Vec<Did>),
    /// This node fetched the mail but did not store it, so its holders must keep their copies.
    NotKept(TransactionDigest),
    /// A fetched mail can no longer be admitted.
    Lost(TransactionDigest),
    /// A mail was durably taken, now or earlier, so its holders may delete it.
    Taken(TransactionDigest),
    /// Record a mail that this node has sent in the ledger, which then tracks its outcome.
    Remember {
        /// Its transaction.
        digest: TransactionDigest,
        /// The destination.
        destination: Did,
        /// Its holders, each with the time at which its copy expires.
        by: Vec<(Did, u64)>,
        /// Other nodes that were asked to hold it. Their late receipts count.
        asked: Vec<Did>,
    },
    /// Record a holder's outcome for a mail that has entered the ledger meanwhile.
    Outcome(Did, Outcome),
    /// Record an outcome from a node that was not asked, but that the ring now names as a holder.
    HandedOn(Did, Outcome),
    /// Sign a removal of the taken mail, for the holders that still have it.
    SignRemovals(Arc<Signer>),
    /// Run maintenance.
    Maintain,
}

/// A job with its context.
#[derive(Debug)]
pub struct Work {
    /// The job.
    pub job: Job,
    /// The wall clock, in Unix milliseconds.
    pub now_ms: u64,
    /// Whether an incoming message holds a dispatch slot until the job is done.
    pub holds_place: bool,
}

impl Work {
    /// The answer to this work when there is no store to do it.
    pub fn refusal(&self) -> Option<Told> {
        let Job::Deposit { payload, by, .. } = &self.job else {
            return None;
        };
        Some(Told::Refused(by.account, claims(payload)?.1, STORE_FAILED))
    }
}

/// An output of the mail store's worker. It is released only once its cause is durable.
#[derive(Debug)]
pub enum Told {
    /// Send this inbox frame.
    Say(Did, Vec<u8>),
    /// Send this frame of an inbox's log.
    SayLog(Did, Vec<u8>),
    /// Notify a mail's sender that it is not held here.
    Refused(Did, TransactionDigest, &'static str),
    /// A holder's receipt for a mail from this node.
    Receipt(Box<HoldProof>),
    /// A reported outcome of this node's mail, where the ledger lacks the mail or the reporter.
    Outcome(Did, Outcome),
    /// The new state of a ledger entry, or `None` if it was removed.
    Sent(TransactionDigest, Option<Box<HeldElsewhere>>),
    /// A [`Job::Remember`] is done: the mail is in the ledger.
    Remembered(TransactionDigest),
    /// The ledger now has the outcome of a mail from this node.
    Ended(TransactionDigest),
    /// A node announced that it holds mail for an account, and that this node should too.
    Announced {
        /// The account.
        owner: Did,
        /// The announcer.
        by: Did,
    },
    /// A mail for this node.
    Fetched(Box<Mail>),
    /// A fetch from one holder ended.
    Drained {
        /// The holder.
        from: Did,
        /// Whether it sent all the mail that it has.
        settled: bool,
        /// Whether it still has to delete mail that was taken.
        lets_go: bool,
        /// The error code, if the holder would have continued forever or broke the protocol.
        never_ends: Option<&'static str>,
    },
    /// The policy refused, with this code, a mail that another holder handed off.
    NotLetIn(&'static str),
    /// A summary of the mail held here for others.
    Held(Holdings),
    /// The number of mails now held here for this account.
    Holds(Did, u64),
    /// This many messages that held a dispatch slot have been processed.
    Done(usize),
    /// The store failed. No mail is held or fetched until it is reopened.
    Failed(String),
}

/// A summary of the mail that a node holds for others.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct Holdings {
    /// The number of mails by recipient, including inboxes that are now empty.
    pub inboxes: BTreeMap<Did, u64>,
    /// The number of copies that this server has set aside, by removed sender.
    pub set_aside: BTreeMap<Did, u64>,
    /// Mails stored since the start.
    pub kept: u64,
    /// Mails that expired or were evicted since the start.
    pub let_go: u64,
    /// Frames and mail that were refused since the start.
    pub refused: u64,
    /// Store commits since the start.
    pub flushes: u64,
    /// Outcomes that were not kept for their senders.
    pub outcomes_lost: u64,
    /// Frames that were malformed or rejected.
    pub bad_frames: u64,
}
