//! Adapts a conversation's mail to servers, which can hold far more of it than the ring.

use bytes::Bytes;
use overlane_core::{Did, TransactionDigest};

use super::Outbox;
use super::conversation::{Conversation, Deposit};
use super::transmit::{Mode, SHARED_DEPOSITS};
use super::uploads::WINDOW_MAX;
use crate::machine::Context;
use crate::rows::Stored;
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
            Ok(Parsed::Bundle(bundle, ..)) if bundle.records.iter().any(Record::is_bulk) => {
                Self::Bulk
            }
            Ok(Parsed::Bundle(bundle, ..)) if bundle.from > 0 => Self::Continuation,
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
    /// The latest mails to the destination that a server has kept, each with that server.
    copied: Vec<(TransactionDigest, Did)>,
    /// Whether a server has kept the conversation's latest mail. `None` if the servers have changed since.
    pub(super) took_latest: Option<bool>,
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
    pub(super) fn note_copied(&mut self, digest: TransactionDigest, server: Did) {
        // The other conversations with the destination may each have a mail in flight.
        if self.copied.len() >= crate::EPOCHS_MAX + WINDOW_MAX {
            self.copied.remove(0);
        }
        self.copied.push((digest, server));
    }
}

impl Outbox {
    /// Has every conversation with mail check what the servers have of it.
    pub(super) fn handle_servers(&mut self, cx: &mut Context) {
        cx.peers.uploads.restart();
        for conversation in self.conversations.values_mut() {
            if conversation.all_deposits().next().is_some() {
                let has_server = cx.peers.servers_for(conversation.head.to).next().is_some();
                conversation.tx.checks.restart(has_server);
                self.touched.insert(conversation.head.to);
            }
        }
    }
}

impl Conversation {
    /// Whether a server may take more of its mail than the ring would.
    pub(super) fn has_room_at_server(&self, cx: &Context) -> bool {
        cx.peers.has_ample_server
            && self.tx.at_server.took_latest != Some(false)
            && self.progress().deposits.len() + self.tx.mailing.len() < COPIED_DEPOSITS_MAX
    }

    /// Notes a new deposit, and returns whether a server has kept it.
    pub(super) fn note_deposit(&mut self, cx: &mut Context, deposit: &Deposit) -> Stored<bool> {
        let mut copied = self.tx.at_server.copied.iter().copied();
        let copy = copied.find(|(digest, _)| *digest == deposit.digest);
        let took_previous = self.tx.at_server.took_latest.replace(copy.is_some());
        match copy {
            Some((_, server)) if self.confirm_copy(cx, server, deposit.first..deposit.end)? => {}
            Some(_) => {
                self.note_unconfirmed_copy(cx, deposit.digest);
                if took_previous == Some(true) {
                    self.tx.checks.schedule();
                } else {
                    // If the server lacks an earlier mail, all that is uploaded behind it must be deposited again.
                    self.tx.checks.hurry();
                }
            }
            None => self.tx.checks.schedule(),
        }
        Ok(copy.is_some())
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
        let last = self.all_deposits().rev().find(|deposit| {
            deposit.first < record.end() && deposit.holds.iter().any(|hold| hold.by != cx.own)
        });
        let parts = last.map_or(0, |deposit| deposit.end.saturating_sub(record.offset));
        parts
            .saturating_mul(PART_BYTES as u64)
            .min(record.total_bytes.into())
    }
}
