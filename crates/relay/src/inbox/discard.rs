//! Discards: the owner's request to delete mail that it has rejected for good.
//!
//! A removal cannot serve, because holders report it to the sender as "taken". Unlike a removal, a discard is neither
//! signed nor forwarded: a holder accepts it only from the owner itself, who repeats it if the mail comes back.

use overlane_core::mail::REMOVAL_DIGESTS_MAX;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{CborError, from_slice, record, to_vec};
use overlane_core::{Did, TransactionDigest};
use std::collections::VecDeque;

use super::bounds::DISCARDS_KEPT;
use overlane_logs::Transmit;

/// The frame's kind, which follows those of [`Frame`](super::Frame), and its version.
const KIND: u64 = 6;
const VERSION: u64 = 1;

/// The backoff for a holder that does not acknowledge.
const RETRY_MIN_MS: u64 = 30_000;
const RETRY_MAX_MS: u64 = 6 * 3_600_000;

record! {
    /// The inbox frame `[6, 1, [digest, …]]`: its sender will never take these mails of its own inbox.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct Discard(Vec<TransactionDigest> [max REMOVAL_DIGESTS_MAX]):
        [KIND, VERSION else "discard"];
}

impl Discard {
    /// The discard of one mail.
    pub fn of(digest: TransactionDigest) -> Self {
        Self(vec![digest])
    }

    /// The mails, at most [`REMOVAL_DIGESTS_MAX`].
    pub fn digests(&self) -> &[TransactionDigest] {
        &self.0
    }

    /// Encodes the frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        to_vec(self)
    }

    /// Decodes the frame.
    ///
    /// # Errors
    /// The input is not what [`to_bytes`](Self::to_bytes) would write.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, CborError> {
        from_slice(bytes)
    }
}

/// The mail that an owner has discarded since its start, oldest first.
#[derive(Debug, Default)]
pub(super) struct Discards(VecDeque<Discarded>);

#[derive(Debug)]
struct Discarded {
    digest: TransactionDigest,
    /// The nodes that may still hold it.
    unacknowledged: OrderedSet<Did>,
    sent_ms: u64,
    /// Zero until it has been sent.
    backoff_ms: u64,
}

impl Discards {
    /// Schedules a discard for `holders`, in place of any earlier one of that mail.
    pub(super) fn schedule(&mut self, digest: TransactionDigest, holders: OrderedSet<Did>) {
        self.0.retain(|mail| mail.digest != digest);
        if self.0.len() >= DISCARDS_KEPT {
            self.0.pop_front();
        }
        self.0.push_back(Discarded {
            digest,
            unacknowledged: holders,
            sent_ms: 0,
            backoff_ms: 0,
        });
    }

    pub(super) fn contains(&self, digest: TransactionDigest) -> bool {
        self.0.iter().any(|mail| mail.digest == digest)
    }

    /// The mail that a fetch from `source` skips. While any of the `holders` keeps a copy, the others may replicate
    /// it again, so another discard would be wasted.
    pub(super) fn skipped(
        &self,
        source: Did,
        holders: &OrderedSet<Did>,
    ) -> impl Iterator<Item = TransactionDigest> {
        let keeps = move |node: &Did| *node == source || holders.contains(node);
        self.0
            .iter()
            .filter(move |mail| mail.unacknowledged.iter().any(keeps))
            .map(|mail| mail.digest)
    }

    pub(super) fn acknowledge(&mut self, holder: Did, digests: &[TransactionDigest]) {
        for mail in self
            .0
            .iter_mut()
            .filter(|mail| digests.contains(&mail.digest))
        {
            mail.unacknowledged.remove(&holder);
        }
    }

    pub(super) fn has_unsent(&self, holder: &Did) -> bool {
        self.0
            .iter()
            .any(|mail| mail.backoff_ms == 0 && mail.unacknowledged.contains(holder))
    }

    /// Queues the frames that are due. A step of the clock in either direction only brings a retry forward.
    pub(super) fn transmit(&mut self, now_ms: u64, queue: &mut VecDeque<Transmit>) {
        let mut due: OrderedMap<Did, Vec<TransactionDigest>> = OrderedMap::new();
        for mail in self
            .0
            .iter_mut()
            .filter(|mail| now_ms.abs_diff(mail.sent_ms) >= mail.backoff_ms)
        {
            mail.sent_ms = now_ms;
            mail.backoff_ms = (2 * mail.backoff_ms).clamp(RETRY_MIN_MS, RETRY_MAX_MS);
            for holder in &mail.unacknowledged {
                due.entry(*holder).or_default().push(mail.digest);
            }
        }
        for (to, digests) in due {
            for chunk in digests.chunks(REMOVAL_DIGESTS_MAX) {
                let frame = Discard(chunk.to_vec()).to_bytes();
                queue.push_back(Transmit { to, frame });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Did = Did([1; 20]);
    const NEW: Did = Did([2; 20]);

    fn digest(number: usize) -> TransactionDigest {
        TransactionDigest(*blake3::hash(&number.to_be_bytes()).as_bytes())
    }

    #[test]
    fn golden_a_discard_is_no_frame_of_an_older_release() {
        let discard = Discard::of(TransactionDigest([7; 32]));
        let mut bytes = discard.to_bytes();
        assert_eq!(
            bytes,
            [&[0x83, 6, 1, 0x81, 0x58, 32][..], &[7; 32]].concat()
        );
        assert_eq!(Discard::from_bytes(&bytes), Ok(discard));
        assert!(crate::inbox::Frame::from_bytes(&bytes).is_err());
        bytes[2] = 2;
        assert!(Discard::from_bytes(&bytes).is_err());
    }

    #[test]
    fn an_older_holder_costs_few_frames_and_no_fetch() {
        let (mut discards, mut sent) = (Discards::default(), VecDeque::new());
        let holders = OrderedSet::from([OLD, NEW]);
        discards.schedule(digest(0), holders.clone());
        for minute in 0..24 * 60 {
            discards.transmit(minute * 60_000, &mut sent);
            discards.acknowledge(NEW, &[digest(0)]);
        }
        let frames = |holder| sent.iter().filter(|frame| frame.to == holder).count();
        assert_eq!((frames(NEW), frames(OLD)), (1, 13));
        assert_eq!(discards.skipped(NEW, &holders).count(), 1);
        assert_eq!(discards.skipped(NEW, &[NEW].into()).count(), 0);
    }

    #[test]
    fn discards_and_their_frames_are_bounded() {
        let (mut discards, mut sent) = (Discards::default(), VecDeque::new());
        (0..=DISCARDS_KEPT).for_each(|number| discards.schedule(digest(number), [NEW].into()));
        discards.transmit(0, &mut sent);
        let sizes = sent
            .iter()
            .map(|sent| Discard::from_bytes(&sent.frame).unwrap().0.len());
        assert_eq!(sizes.sum::<usize>(), DISCARDS_KEPT);
        assert!(!discards.contains(digest(0)));
    }
}
