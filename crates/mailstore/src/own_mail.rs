//! Lets the outbox withdraw mail that this node holds itself, and learn whether another node may have it.
//!
//! A node without other holders stores its outgoing mail in its own mail store. If such a message is cancelled or
//! expires, the outbox may report it as never transmitted only if no node has fetched or replicated that mail. The
//! store therefore writes an **unshared marker** for each of these deposits.
//!
//! Invariant: while a mail has a marker, no mail of its inbox has been sent to another node since its deposit. All
//! markers of an inbox are deleted durably before any of its mail is sent. Deleting a mail keeps its marker.

use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{CborError, Reader, record, to_vec};
use overlane_core::{Did, TransactionDigest};
use overlane_logs::{AnyError, AnyLogs, EnvelopeId, Frame as LogFrame, LogId, LogStore, LogsError};
use overlane_relay::inbox::{Inboxes, InboxesError, Outcome, OutcomeKind};

use crate::{Fatal, Keeper, Told};

/// The key prefix of the markers, with their version. The inbox's log ID and the mail's digest follow. The value is
/// the time of the deposit.
const UNSHARED_ROWS: [u8; 2] = [0x85, 1];

/// The most markers. Further mail gets none, so the outbox assumes that another node may have it.
const UNSHARED_MAX: usize = 65_536;

/// How long a marker is kept. This exceeds the longest time to live of a message.
const UNSHARED_KEPT_MS: u64 = 38 * 24 * 3_600_000;

/// The frame kind of a [`Recall`]. It differs from the kinds of all inbox frames.
const KIND: u64 = 64;

record! {
    /// A peer's request to its own mail store to delete mail, and also the store's response. It never leaves the node.
    #[derive(Debug, Clone, PartialEq, Eq)]
    #[doc(hidden)]
    pub struct Recall: [KIND] else "recall" {
        /// The mail's destination.
        pub owner: Did,
        /// Matches the response to its request.
        pub token: u64,
        /// The mails to delete. Empty in the response.
        pub mails: Vec<TransactionDigest> [max UNSHARED_MAX],
        /// In the request, the mails whose markers to check. In the response, those of them that still have one.
        pub unshared: Vec<TransactionDigest> [max UNSHARED_MAX],
    }
}

impl Recall {
    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes the frame.
    ///
    /// # Errors
    /// The bytes are not a recall.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        Reader::new(bytes).value()
    }
}

/// The markers in memory: each one's key, and the time of its deposit.
pub(crate) type Unshared = OrderedMap<Vec<u8>, u64>;

fn marker_key(inbox: LogId, digest: [u8; 32]) -> Vec<u8> {
    [&UNSHARED_ROWS[..], &inbox.0, &digest].concat()
}

/// Loads the stored markers. One with a malformed time counts as expired.
pub(crate) fn read_unshared(
    inboxes: &mut Inboxes<AnyLogs>,
) -> Result<Unshared, InboxesError<AnyError>> {
    let rows = inboxes.logs().store().rows(&UNSHARED_ROWS);
    let rows = rows.map_err(LogsError::Store)?.into_iter();
    Ok(rows
        .map(|(key, value)| (key, value.try_into().map_or(0, u64::from_be_bytes)))
        .collect())
}

impl Keeper {
    /// Writes the marker for a mail that this node has sent, and that no other node was asked to hold.
    pub(crate) fn note_unshared(&mut self, owner: Did, digest: TransactionDigest, now_ms: u64) {
        if self.unshared.len() < UNSHARED_MAX {
            let key = marker_key(LogId::inbox(&owner), digest.0);
            self.unshared.insert(key.clone(), now_ms);
            self.inboxes
                .logs()
                .put_row(key, Some(now_ms.to_be_bytes().to_vec()));
        }
    }

    /// If an outgoing log frame carries mail, deletes all markers of its inbox and commits. Call it before the frame
    /// is sent.
    pub(crate) fn note_shared(&mut self, frame: &[u8], now_ms: u64) -> Fatal {
        let Ok(LogFrame::Send { log, .. } | LogFrame::Push { log, .. }) =
            LogFrame::from_bytes(frame)
        else {
            return Ok(());
        };
        let markers = self
            .unshared
            .range(marker_key(log, [0; 32])..=marker_key(log, [u8::MAX; 32]));
        let keys: Vec<_> = markers.map(|(key, _)| key.clone()).collect();
        if keys.is_empty() {
            return Ok(());
        }
        for key in keys {
            self.unshared.remove(&key);
            self.inboxes.logs().put_row(key, None);
        }
        self.inboxes.logs().flush(now_ms)?;
        Ok(())
    }

    /// Deletes the markers that are older than [`UNSHARED_KEPT_MS`].
    pub(crate) fn expire_unshared(&mut self, now_ms: u64) {
        self.unshared.retain(|key, deposited_ms| {
            let has_expired = now_ms.saturating_sub(*deposited_ms) > UNSHARED_KEPT_MS;
            if has_expired {
                self.inboxes.logs().put_row(key.clone(), None);
            }
            !has_expired
        });
    }

    /// Deletes the requested mails, and records them in the ledger as evicted. The response follows the next commit.
    pub(crate) fn recall(&mut self, mut recall: Recall, now_ms: u64) -> Fatal {
        let inbox = LogId::inbox(&recall.owner);
        for digest in std::mem::take(&mut recall.mails) {
            if self.inboxes.logs().is_full() {
                self.inboxes.flush(now_ms)?;
            }
            let outcome = Outcome {
                digest,
                destination: recall.owner,
                kind: OutcomeKind::Evicted,
                at_ms: now_ms,
            };
            let was_held = self.inboxes.logs().remove(&inbox, &EnvelopeId(digest.0))?;
            if was_held && let Ok(Some(changed)) = self.ledger.end(self.own, &outcome) {
                self.write(changed);
            }
        }
        self.touched.insert(recall.owner);
        recall
            .unshared
            .retain(|digest| self.unshared.contains_key(&marker_key(inbox, digest.0)));
        self.told.push(Told::Say(self.own, recall.to_bytes()));
        Ok(())
    }
}
