//! The ledger of this node's mail that other nodes hold. It is kept in the mail store.
//!
//! Invariant: a mail is in the durable ledger from when it is reported as held until its outcome is
//! known. A holder's report is acknowledged only once it is durable. So the outcome is emitted
//! once, even across a restart of the sender.

use std::collections::BTreeMap;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_core::{Did, TransactionDigest};
use overlane_relay::inbox::bounds::OUTCOME_LIFE_MS;
use overlane_relay::inbox::{Outcome, OutcomeKind};

/// The maximum number of mails in the ledger. At the limit, the one that ended first is evicted, or
/// else the one that expires first.
pub const HELD_ELSEWHERE_MAX: usize = 4_096;

/// The maximum number of holders per mail: its chain, and those that took it later. Further holders are not recorded.
pub const HELD_BY_MAX: usize = 8;

/// How long a mail stays in the ledger once its outcome is known, in milliseconds: a day.
pub const ENDED_KEPT_MS: u64 = 24 * 3_600 * 1_000;

/// How long after a mail expires its outcome is still requested: as long as holders keep outcomes.
pub const ASKED_AFTER_MS: u64 = OUTCOME_LIFE_MS;

/// How long after a mail expires the other holders may still report, once one has, in milliseconds.
/// By their own receipts they no longer hold it.
pub const SILENT_FOR_MS: u64 = 10 * 60 * 1_000;

/// A mail from this node that other nodes hold.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct HeldElsewhere {
    /// Its transaction.
    pub digest: TransactionDigest,
    /// The destination.
    pub destination: Did,
    /// Its holders, each with the time at which its copy expires.
    pub by: BTreeMap<Did, u64>,
    /// The outcome, once it is known.
    pub end: Option<MailEnd>,
}

/// The outcome of a held mail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct MailEnd {
    /// The kind of outcome.
    pub kind: OutcomeKind,
    /// The holder that reported it.
    pub by: Did,
    /// When, by that holder's clock.
    pub at_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Entry {
    destination: Did,
    by: OrderedMap<Did, Holding>,
    /// Nodes that were asked to hold it and may still send a receipt. This is not stored, so after
    /// a restart late receipts are ignored.
    asked: OrderedSet<Did>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Holding {
    until_ms: u64,
    end: Option<(OutcomeKind, u64)>,
}

/// A change to one entry of the ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Changed {
    pub(super) digest: TransactionDigest,
    /// The entry's new row, or `None` if it was removed.
    pub(super) row: Option<Vec<u8>>,
    /// The entry's new state.
    pub(super) mail: Option<HeldElsewhere>,
    /// Whether this change decided the outcome.
    pub(super) ended: bool,
}

/// The ledger.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    mails: OrderedMap<TransactionDigest, Entry>,
}

impl Entry {
    /// A mail ends when one holder reports it as taken, or when all holders have dropped it.
    fn end(&self) -> Option<MailEnd> {
        let ended = self.by.iter().filter_map(|(&by, holding)| {
            let (kind, at_ms) = holding.end?;
            Some(MailEnd { kind, by, at_ms })
        });
        let ended: Vec<MailEnd> = ended.collect();
        let taken = ended.iter().find(|it| it.kind == OutcomeKind::Taken);
        let last = || ended.iter().max_by_key(|it| it.at_ms);
        let all = ended.len() == self.by.len();
        taken.or_else(|| all.then(last).flatten()).copied()
    }

    fn until_ms(&self) -> u64 {
        let until = self.by.values().map(|it| it.until_ms).max();
        until.unwrap_or_default()
    }

    /// When it ended. A holder can claim any time, so the result is capped at the mail's expiry.
    fn ended_ms(&self) -> Option<u64> {
        self.end().map(|end| end.at_ms.min(self.until_ms()))
    }

    fn is_over(&self, now_ms: u64) -> bool {
        match self.ended_ms() {
            Some(ended_ms) => ended_ms.saturating_add(ENDED_KEPT_MS) < now_ms,
            None => self.until_ms().saturating_add(ASKED_AFTER_MS) < now_ms,
        }
    }

    fn shown(&self, digest: TransactionDigest) -> HeldElsewhere {
        let by = self.by.iter().map(|(&by, it)| (by, it.until_ms));
        HeldElsewhere {
            digest,
            destination: self.destination,
            by: by.collect(),
            end: self.end(),
        }
    }
}

impl Ledger {
    /// Loads a stored row. Returns `false` if it is malformed or the ledger is full.
    pub(super) fn read(&mut self, digest: TransactionDigest, row: &[u8]) -> bool {
        let entry = from_slice::<Entry>(row).ok();
        let room = self.mails.len() < HELD_ELSEWHERE_MAX;
        entry
            .filter(|_| room)
            .map(|entry| self.mails.insert(digest, entry))
            .is_some()
    }

    /// All entries.
    pub(super) fn all(&self) -> impl Iterator<Item = HeldElsewhere> {
        self.mails.iter().map(|(&digest, it)| it.shown(digest))
    }

    /// The mails for one destination.
    pub(super) fn mails_to(&self, destination: Did) -> impl Iterator<Item = TransactionDigest> {
        let all = self.mails.iter();
        all.filter(move |(_, entry)| entry.destination == destination)
            .map(|(&digest, _)| digest)
    }

    /// Records that `by` hold a mail, and that `asked` may still send receipts.
    pub(super) fn hold(
        &mut self,
        digest: TransactionDigest,
        destination: Did,
        by: &[(Did, u64)],
        asked: &[Did],
    ) -> Vec<Changed> {
        let mut changed = Vec::new();
        if self.mails.len() >= HELD_ELSEWHERE_MAX && !self.mails.contains_key(&digest) {
            let rank = |it: &Entry| match it.ended_ms() {
                Some(ended_ms) => (false, ended_ms),
                None => (true, it.until_ms()),
            };
            let first = self.mails.iter().min_by_key(|it| rank(it.1));
            if let Some(first) = first.map(|it| *it.0) {
                changed.push(self.forget(first));
            }
        }
        let entry = self.mails.entry(digest).or_insert_with(|| Entry {
            destination,
            by: OrderedMap::new(),
            asked: OrderedSet::new(),
        });
        entry.asked = asked.iter().copied().take(HELD_BY_MAX).collect();
        for &(by, until_ms) in by {
            entry.note(by, until_ms);
        }
        changed.push(Changed::of(digest, entry, false));
        changed
    }

    /// Records a late receipt, if its signer was asked to hold the mail. Returns `Err` for an
    /// unknown mail.
    pub(super) fn hold_too(
        &mut self,
        digest: TransactionDigest,
        by: Did,
        until_ms: u64,
    ) -> Result<Option<Changed>, ()> {
        let entry = self.mails.get_mut(&digest).ok_or(())?;
        let counts = entry.asked.remove(&by) && entry.end().is_none();
        let fresh = counts && entry.note(by, until_ms);
        Ok(fresh.then(|| Changed::of(digest, entry, false)))
    }

    /// Records the outcome that a holder or the destination reports. Returns `Err` for an unknown mail.
    pub(super) fn end(&mut self, by: Did, outcome: &Outcome) -> Result<Option<Changed>, ()> {
        let digest = outcome.digest;
        let entry = self.mails.get_mut(&digest).ok_or(())?;
        let open = entry.destination == outcome.destination && entry.end().is_none();
        // The destination has rejected it, so no holder can report it as taken any more.
        if open && by == entry.destination && outcome.kind == OutcomeKind::Evicted {
            for holding in entry.by.values_mut() {
                holding.end = Some((outcome.kind, outcome.at_ms));
            }
            return Ok(Some(Changed::of(digest, entry, true)));
        }
        let holding = entry.by.get_mut(&by).filter(|it| open && it.end.is_none());
        let Some(holding) = holding else {
            return Ok(None);
        };
        holding.end = Some((outcome.kind, outcome.at_ms));
        let ended = entry.end().is_some();
        Ok(Some(Changed::of(digest, entry, ended)))
    }

    /// Whether an outcome is for an open mail, and comes from a node that is not known to hold it.
    pub(super) fn is_from_unknown_holder(&self, by: &Did, outcome: &Outcome) -> bool {
        self.mails.get(&outcome.digest).is_some_and(|it| {
            let same = it.destination == outcome.destination && it.end().is_none();
            same && !it.by.contains_key(by)
        })
    }

    /// Records the outcome from a node to which the mail was handed off.
    pub(super) fn end_by_new_holder(&mut self, by: Did, outcome: &Outcome) -> Option<Changed> {
        if !self.is_from_unknown_holder(&by, outcome) {
            return None;
        }
        let entry = self.mails.get_mut(&outcome.digest)?;
        let until_ms = entry.until_ms();
        entry.note(by, until_ms);
        self.end(by, outcome).ok().flatten()
    }

    /// Ends mail whose remaining holders stay silent, and removes expired entries.
    pub(super) fn maintain(&mut self, now_ms: u64) -> Vec<Changed> {
        let mut changed = Vec::new();
        for (&digest, entry) in &mut self.mails {
            if entry.forget_silent(now_ms) {
                changed.push(Changed::of(digest, entry, true));
            }
        }
        let over = self.mails.iter().filter(|it| it.1.is_over(now_ms));
        let over: Vec<TransactionDigest> = over.map(|it| *it.0).collect();
        changed.extend(over.into_iter().map(|digest| self.forget(digest)));
        changed
    }

    fn forget(&mut self, digest: TransactionDigest) -> Changed {
        self.mails.remove(&digest);
        Changed {
            digest,
            row: None,
            mail: None,
            ended: false,
        }
    }
}

impl Entry {
    /// Drops the holders that did not report in time, if another one did. Returns whether that ends
    /// the mail.
    fn forget_silent(&mut self, now_ms: u64) -> bool {
        let said = self.by.values().any(|it| it.end.is_some());
        let late = self.until_ms().saturating_add(SILENT_FOR_MS) < now_ms;
        if !said || !late || self.end().is_some() {
            return false;
        }
        self.by.retain(|_, it| it.end.is_some());
        true
    }

    /// Adds a holder if there is room. Returns whether it was added.
    fn note(&mut self, by: Did, until_ms: u64) -> bool {
        if self.by.len() >= HELD_BY_MAX || self.by.contains_key(&by) {
            return false;
        }
        let end = None;
        self.by.insert(by, Holding { until_ms, end });
        true
    }
}

impl Changed {
    fn of(digest: TransactionDigest, entry: &Entry, ended: bool) -> Self {
        Self {
            digest,
            row: Some(to_vec(entry)),
            mail: Some(entry.shown(digest)),
            ended,
        }
    }
}

/// `[destination, [[holder, until_ms, end, at_ms], …]]`, where `end` is zero while it is not known.
impl Encode for Entry {
    fn encode(&self, writer: &mut Writer) {
        let holders: Vec<Row> = self
            .by
            .iter()
            .map(|(&by, it)| Row(by, it.clone()))
            .collect();
        writer.array(2).value(&self.destination).list(&holders);
    }
}

impl<'a> Decode<'a> for Entry {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        let destination = reader.value()?;
        let holders: Vec<Row> = reader.list(HELD_BY_MAX)?;
        let by = holders.into_iter().map(|Row(by, holding)| (by, holding));
        let by = by.collect();
        let asked = OrderedSet::new();
        Ok(Self {
            destination,
            by,
            asked,
        })
    }
}

struct Row(Did, Holding);

impl Encode for Row {
    fn encode(&self, writer: &mut Writer) {
        let Self(by, Holding { until_ms, end }) = self;
        let (kind, at_ms) = match end {
            None => (0, 0),
            Some((OutcomeKind::Taken, at_ms)) => (1, *at_ms),
            Some((OutcomeKind::Expired, at_ms)) => (2, *at_ms),
            Some((OutcomeKind::Evicted, at_ms)) => (3, *at_ms),
        };
        let writer = writer.array(4).value(by).uint(*until_ms);
        writer.uint(kind).uint(at_ms);
    }
}

impl<'a> Decode<'a> for Row {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(4)?;
        let (by, until_ms) = (reader.value()?, reader.uint()?);
        let at = reader.at();
        let kind = match reader.u8()? {
            0 => None,
            1 => Some(OutcomeKind::Taken),
            2 => Some(OutcomeKind::Expired),
            3 => Some(OutcomeKind::Evicted),
            _ => return Err(Reader::invalid(at, "mail outcome")),
        };
        let at_ms = reader.uint()?;
        let end = kind.map(|kind| (kind, at_ms));
        Ok(Self(by, Holding { until_ms, end }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn did(byte: u8) -> Did {
        Did([byte; 20])
    }

    fn digest(number: u64) -> TransactionDigest {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&number.to_be_bytes());
        TransactionDigest(bytes)
    }

    fn outcome(number: u64, kind: OutcomeKind, at_ms: u64) -> Outcome {
        Outcome {
            digest: digest(number),
            destination: did(9),
            kind,
            at_ms,
        }
    }

    #[test]
    fn ledger_entry_ends_when_taken_or_dropped_by_all() {
        let mut ledger = Ledger::default();
        for number in 0..2 {
            let by = [(did(1), 50), (did(2), 60)];
            ledger.hold(digest(number), did(9), &by, &[did(3)]);
        }
        let late = ledger.hold_too(digest(1), did(3), 70).unwrap();
        assert!(late.is_some_and(|it| it.row.is_some() && !it.ended));
        let again = ledger.hold_too(digest(1), did(3), 80);
        assert_eq!(again, Ok(None), "it is noted");
        let stranger = ledger.hold_too(digest(0), did(4), 70);
        assert_eq!(stranger, Ok(None), "who was not asked");
        assert_eq!(
            ledger.hold_too(digest(7), did(3), 70),
            Err(()),
            "not its own"
        );

        let taken = outcome(0, OutcomeKind::Taken, 5);
        let other = Outcome {
            destination: did(8),
            ..taken
        };
        assert_eq!(ledger.end(did(1), &other), Ok(None), "for somebody else");
        assert_eq!(ledger.end(did(4), &taken), Ok(None), "who does not hold it");
        assert_eq!(
            ledger.end(did(1), &outcome(7, OutcomeKind::Taken, 5)),
            Err(())
        );
        let change = ledger.end(did(1), &taken).unwrap().unwrap();
        let end = change.mail.unwrap().end.unwrap();
        assert!(change.ended);
        assert_eq!(
            (end.kind, end.by, end.at_ms),
            (OutcomeKind::Taken, did(1), 5)
        );
        assert_eq!(ledger.end(did(2), &taken), Ok(None), "told once");

        for (by, ended) in [(1, false), (2, false), (3, true)] {
            let gone = outcome(1, OutcomeKind::Expired, u64::from(by));
            let change = ledger.end(did(by), &gone).unwrap().unwrap();
            assert_eq!(change.ended, ended, "by {by}");
        }
        // The rows restore the same ledger.
        let mut again = Ledger::default();
        for (digest, entry) in &ledger.mails {
            assert!(again.read(*digest, &to_vec(entry)));
        }
        for entry in ledger.mails.values_mut() {
            entry.asked.clear();
        }
        assert_eq!(again.mails, ledger.mails);
        assert!(!again.read(digest(3), b"no row"));
        assert!(again.maintain(ENDED_KEPT_MS).is_empty());
        assert_eq!(again.maintain(ENDED_KEPT_MS + 9).len(), 2);
    }

    #[test]
    fn ledger_entry_ends_despite_a_silent_holder() {
        let mut ledger = Ledger::default();
        let by = [(did(1), 50), (did(2), 60)];
        for number in 0..2 {
            ledger.hold(digest(number), did(9), &by, &[]);
        }
        let gone = ledger.end(did(1), &outcome(0, OutcomeKind::Expired, 50));
        assert!(!gone.unwrap().unwrap().ended);
        assert!(ledger.maintain(60 + SILENT_FOR_MS).is_empty());
        let changed = ledger.maintain(61 + SILENT_FOR_MS);
        // No holder has reported on the other mail.
        assert_eq!((changed.len(), changed[0].digest), (1, digest(0)));
        let mail = changed[0].mail.clone().unwrap();
        let end = mail.end.unwrap();
        assert!(changed[0].ended);
        assert_eq!((end.kind, end.by), (OutcomeKind::Expired, did(1)));
        // It ends once, even across a restart.
        assert!(ledger.maintain(62 + SILENT_FOR_MS).is_empty());
        let mut again = Ledger::default();
        assert!(again.read(digest(0), changed[0].row.as_ref().unwrap()));
        assert!(again.maintain(63 + SILENT_FOR_MS).is_empty());
        assert_eq!(again.all().next().unwrap(), mail);
    }

    #[test]
    fn ledger_accepts_an_outcome_after_a_handoff() {
        let mut ledger = Ledger::default();
        ledger.hold(digest(0), did(9), &[(did(1), 50), (did(2), 60)], &[]);
        let taken = outcome(0, OutcomeKind::Taken, 5);
        assert!(
            !ledger.is_from_unknown_holder(&did(1), &taken),
            "it holds it"
        );
        assert!(ledger.is_from_unknown_holder(&did(4), &taken));
        assert_eq!(
            ledger.end(did(4), &taken),
            Ok(None),
            "nobody vouches for it"
        );
        let changed = ledger.end_by_new_holder(did(4), &taken).unwrap();
        assert_eq!(changed.mail.unwrap().end.unwrap().by, did(4));
        assert_eq!(ledger.end_by_new_holder(did(5), &taken), None, "told once");
        // New holders are recorded up to the limit.
        ledger.hold(digest(1), did(9), &[(did(1), 50)], &[]);
        for by in 2..=20 {
            ledger.end_by_new_holder(did(by), &outcome(1, OutcomeKind::Expired, 5));
        }
        let by = ledger.all().find(|it| it.digest == digest(1)).unwrap().by;
        assert_eq!(by.len(), HELD_BY_MAX);
    }

    #[test]
    fn ledger_caps_a_reported_end_time() {
        let mut ledger = Ledger::default();
        ledger.hold(digest(0), did(9), &[(did(1), 50)], &[]);
        let ended = outcome(0, OutcomeKind::Taken, u64::MAX);
        assert!(ledger.end(did(1), &ended).unwrap().unwrap().ended);
        assert!(ledger.maintain(50 + ENDED_KEPT_MS).is_empty());
        assert_eq!(ledger.maintain(51 + ENDED_KEPT_MS).len(), 1);
    }

    #[test]
    fn ledger_evicts_ended_entries_first() {
        let mut ledger = Ledger::default();
        let many = u64::try_from(HELD_ELSEWHERE_MAX).unwrap();
        for number in 0..many {
            let changed = ledger.hold(digest(number), did(9), &[(did(1), 1_000 + number)], &[]);
            assert_eq!(changed.len(), 1);
        }
        let ended = outcome(77, OutcomeKind::Taken, 5);
        assert!(ledger.end(did(1), &ended).unwrap().unwrap().ended);
        let gone = |ledger: &mut Ledger, number| {
            let changed = ledger.hold(digest(number), did(9), &[(did(1), 9_000)], &[]);
            assert_eq!(ledger.mails.len(), HELD_ELSEWHERE_MAX);
            let gone = changed.iter().find(|it| it.row.is_none());
            gone.unwrap().digest
        };
        assert_eq!(gone(&mut ledger, many), digest(77));
        assert_eq!(gone(&mut ledger, many + 1), digest(0));
        let asked: Vec<Did> = (2..20).map(did).collect();
        for some in asked.chunks(HELD_BY_MAX) {
            ledger.hold(digest(9), did(9), &[], some);
            for &by in some {
                assert!(ledger.hold_too(digest(9), by, 2_000).is_ok());
            }
        }
        let by = ledger.all().find(|it| it.digest == digest(9)).unwrap().by;
        assert_eq!(by.len(), HELD_BY_MAX);
    }
}
