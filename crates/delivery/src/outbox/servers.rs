//! Adapts a conversation's mail to servers, which can hold far more of it than the ring.
//!
//! A destination discards a bundle that does not follow the stored ones. A server must therefore have all the mail
//! before a copy that it keeps, because the ring's holders may be asleep.

use bytes::Bytes;
use overlane_core::{Did, TransactionDigest};

use super::Outbox;
use super::conversation::Conversation;
use super::transmit::{Mode, SHARED_DEPOSITS};
use crate::machine::Context;
use crate::wire::{Parsed, Record};
use crate::{BODY_MAX_BYTES, PART_BYTES};

/// Mails of one conversation at once, while a server takes them.
const COPIED_DEPOSITS_MAX: usize = 4_096;

const _: () = assert!(2 * BODY_MAX_BYTES.div_ceil(PART_BYTES) <= COPIED_DEPOSITS_MAX);

/// A destination that returns to a large backlog of mail is sent nothing live until its fetch has stalled this long.
const FETCH_STALL_MS: u64 = 15_000;

/// The time between the probes that follow its progress.
const FETCH_PROBE_MS: u64 = 3_000;

/// What a mailed frame asks of its holders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum MailLoad {
    /// It needs no earlier mail.
    Independent,
    /// It is of no use without the mail before it.
    Continuation,
    /// It has a part of a message that exceeds an inbox on the ring.
    Bulk,
}

impl MailLoad {
    /// Classifies an encoded frame.
    pub fn of(frame: &[u8]) -> Self {
        match Parsed::decode(&Bytes::copy_from_slice(frame)) {
            Ok(Parsed::Bundle(bundle, _)) if bundle.records.iter().any(Record::is_bulk) => {
                Self::Bulk
            }
            Ok(Parsed::Bundle(bundle, _)) if bundle.from > 0 => Self::Continuation,
            _ => Self::Independent,
        }
    }
}

impl Record {
    /// Whether its message exceeds an inbox on the ring.
    pub(crate) fn is_bulk(&self) -> bool {
        self.total_bytes as usize > SHARED_DEPOSITS * PART_BYTES
    }
}

/// The volatile state of a conversation's copies.
#[derive(Default)]
pub(super) struct ServerMail {
    /// The latest mails to the destination that a server has kept, and this node's servers at that time.
    copied: Vec<TransactionDigest>,
    servers: Vec<Did>,
    /// Whether no server has kept the conversation's latest mail.
    is_declined: bool,
    /// Whether earlier mail has been deposited again for the servers.
    has_redeposited: bool,
    pub(super) fetch: Fetch,
}

/// Whether live bundles wait for a destination that has returned to fetch its mail.
#[derive(Clone, Copy, Default)]
pub(super) enum Fetch {
    #[default]
    Unknown,
    AwaitedUntil(u64),
    NotAwaited,
}

impl ServerMail {
    pub(super) fn note_copied(&mut self, digest: TransactionDigest, servers: &[Did]) {
        // The other conversations with the destination may each have a mail in flight.
        if self.copied.len() >= crate::EPOCHS_MAX {
            self.copied.remove(0);
        }
        self.copied.push(digest);
        self.servers = servers.to_vec();
    }

    /// A server has become reachable, and may take what was declined.
    pub(super) fn renew(&mut self) {
        (self.is_declined, self.has_redeposited) = (false, false);
    }
}

impl Outbox {
    /// Resumes the deposits. A server with room to spare also gets the mail that was written without a link.
    pub(super) fn handle_server_ready(&mut self, cx: &mut Context, is_ample: bool) {
        cx.peers.has_ample_server = is_ample;
        for conversation in self.conversations.values_mut() {
            if is_ample
                && conversation.progress().messages > 0
                && !cx.linked.contains(&conversation.head.to)
            {
                conversation.deposit_elsewhere(cx.own);
            }
        }
        self.wake();
    }
}

impl Conversation {
    /// Whether a server may take more of its mail than the ring would.
    pub(super) fn has_room_at_server(&self, cx: &Context) -> bool {
        cx.peers.has_ample_server
            && !self.tx.at_server.is_declined
            && self.progress().deposits.len() < COPIED_DEPOSITS_MAX
    }

    /// Follows a new deposit. If a server has it, the earlier mail that no server has is deposited again.
    pub(super) fn complete_copies(&mut self, digest: TransactionDigest) {
        let state = &mut self.tx.at_server;
        state.is_declined = !std::mem::take(&mut state.copied).contains(&digest);
        if state.is_declined || state.has_redeposited || !self.head.progress.capable {
            return;
        }
        let servers = std::mem::take(&mut state.servers);
        self.tx.at_server.has_redeposited = self
            .drop_deposit(|deposit| deposit.holds.iter().all(|hold| !servers.contains(&hold.by)));
    }

    /// Handles a live acknowledgement while the destination fetches a large backlog, which live bundles would duplicate.
    /// Returns `false` if sending should resume.
    pub(super) fn await_fetch(&mut self, cx: &Context, has_advanced: bool) -> bool {
        let (deposits, tx) = (&self.head.progress.deposits, &mut self.tx);
        let is_at_server = deposits
            .last()
            .is_some_and(|last| matches!(&last.holds[..], [hold] if hold.by != cx.own));
        if !(cx.peers.has_ample_server && is_at_server) || tx.mode == Mode::Open {
            return false;
        }
        let until_ms = match tx.at_server.fetch {
            Fetch::Unknown if deposits.len() > SHARED_DEPOSITS => cx.after(FETCH_STALL_MS),
            Fetch::AwaitedUntil(_) if has_advanced => cx.after(FETCH_STALL_MS),
            Fetch::AwaitedUntil(until_ms) if until_ms > cx.now.steady_ms => until_ms,
            _ => {
                tx.at_server.fetch = Fetch::NotAwaited;
                return false;
            }
        };
        tx.at_server.fetch = Fetch::AwaitedUntil(until_ms);
        (tx.mode, tx.problem, tx.due_ms) = (Mode::Blocked, None, Some(cx.after(FETCH_PROBE_MS)));
        true
    }

    /// How much of a pending message other nodes hold as mail, or the destination has stored.
    pub(super) fn held_bytes(&self, cx: &Context, record: &Record) -> u64 {
        let deposits = self.progress().deposits.iter().chain(&self.stranger.bundle);
        let last = deposits.rev().find(|deposit| {
            deposit.first < record.end() && deposit.holds.iter().any(|hold| hold.by != cx.own)
        });
        let parts = last.map_or(0, |deposit| deposit.end.saturating_sub(record.offset));
        parts
            .saturating_mul(PART_BYTES as u64)
            .min(record.total_bytes.into())
    }
}
