//! Mail that this node holds for its own outbox, which may withdraw it.
//!
//! Invariant: while a mail has a row here, no mail of its inbox has gone to another node since its
//! deposit. The row outlives the mail, and is deleted durably before any is given out.

use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{CborError, Reader, Writer};
use overlane_core::{Did, TransactionDigest};
use overlane_relay::inbox::{Inboxes, InboxesError, Outcome, OutcomeKind};
use overlane_relay::log::{EnvelopeId, Frame as LogFrame, LogId, LogStore, LogsError};

use crate::{Fatal, Keeper, Told};

/// The key prefix of these rows, with their version. An inbox and a digest follow, and the value is
/// the time of the deposit.
const UNSHARED_ROWS: [u8; 2] = [0x85, 1];

/// Rows at once. Further mail counts as given out.
const UNSHARED_MAX: usize = 65_536;

/// A row outlasts the longest time to live of a message.
const UNSHARED_KEPT_MS: u64 = 38 * 24 * 3_600_000;

/// No inbox frame has this kind.
const KIND: u64 = 64;

/// A frame between a peer and its own mail store, which no other node sees. The store deletes the
/// mail and returns the frame.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub struct Recall {
    /// The mail's destination.
    pub owner: Did,
    /// Identifies the answer.
    pub token: u64,
    /// The mail to delete.
    pub mails: Vec<TransactionDigest>,
    /// The answer keeps those since whose deposit the inbox has given nothing out.
    pub unshared: Vec<TransactionDigest>,
}

impl Recall {
    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer
            .array(5)
            .uint(KIND)
            .value(&self.owner)
            .uint(self.token);
        writer.list(&self.mails).list(&self.unshared);
        writer.into_bytes()
    }

    /// Decodes the frame.
    ///
    /// # Errors
    /// It is another frame.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        let mut reader = Reader::new(bytes);
        if (reader.array()?, reader.uint()?) != (5, KIND) {
            return Err(Reader::invalid(0, "recall"));
        }
        Ok(Self {
            owner: reader.value()?,
            token: reader.uint()?,
            mails: reader.list(UNSHARED_MAX)?,
            unshared: reader.list(UNSHARED_MAX)?,
        })
    }
}

/// The times of the deposits, by the keys of their rows.
pub(crate) type Unshared = OrderedMap<Vec<u8>, u64>;

fn row(inbox: LogId, digest: [u8; 32]) -> Vec<u8> {
    [&UNSHARED_ROWS[..], &inbox.0, &digest].concat()
}

pub(crate) fn read_unshared<S: LogStore>(
    inboxes: &mut Inboxes<S>,
) -> Result<Unshared, InboxesError<S::Error>> {
    let rows = inboxes.logs().store().rows(&UNSHARED_ROWS);
    let rows = rows.map_err(LogsError::Store)?.into_iter();
    Ok(rows
        .map(|(key, value)| (key, value.try_into().map_or(0, u64::from_be_bytes)))
        .collect())
}

impl<S: LogStore> Keeper<S> {
    /// Notes a deposit by this node that it is the only holder of.
    pub(crate) fn note_unshared(&mut self, owner: Did, digest: TransactionDigest, now_ms: u64) {
        if self.unshared.len() < UNSHARED_MAX {
            let key = row(LogId::inbox(&owner), digest.0);
            self.unshared.insert(key.clone(), now_ms);
            self.inboxes
                .logs()
                .put_row(key, Some(now_ms.to_be_bytes().to_vec()));
        }
    }

    /// Must precede the release of a frame of an inbox's log.
    pub(crate) fn note_shared(&mut self, frame: &[u8], now_ms: u64) -> Fatal<S::Error> {
        let Ok(LogFrame::Send { log, .. } | LogFrame::Push { log, .. }) =
            LogFrame::from_bytes(frame)
        else {
            return Ok(());
        };
        let rows = self
            .unshared
            .range(row(log, [0; 32])..=row(log, [u8::MAX; 32]));
        let keys: Vec<_> = rows.map(|(key, _)| key.clone()).collect();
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

    pub(crate) fn expire_unshared(&mut self, now_ms: u64) {
        self.unshared.retain(|key, deposited_ms| {
            let stays = now_ms.saturating_sub(*deposited_ms) <= UNSHARED_KEPT_MS;
            if !stays {
                self.inboxes.logs().put_row(key.clone(), None);
            }
            stays
        });
    }

    pub(crate) fn recall(&mut self, mut recall: Recall, now_ms: u64) -> Fatal<S::Error> {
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
            if self.inboxes.logs().remove(&inbox, &EnvelopeId(digest.0))?
                && let Ok(Some(changed)) = self.ledger.end(self.own, &outcome)
            {
                self.write(changed);
            }
        }
        self.touched.insert(recall.owner);
        (recall.unshared).retain(|digest| self.unshared.contains_key(&row(inbox, digest.0)));
        self.told.push(Told::Say(self.own, recall.to_bytes()));
        Ok(())
    }
}
