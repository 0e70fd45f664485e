//! Spreads the ended [memberships](super::periods) under the owner's signature.
//!
//! A node that misses revisions, as a restored owner does, cannot tell from the history when a membership ended.
//! The owner therefore signs its latest periods with each history, and they travel ahead of that history.
//!
//! Invariant: a node learns another account's period only from the owner's signature.

use overlane_core::Did;
use overlane_core::group::{GroupError, GroupId, HistorySubject, SignedHistory};
use overlane_core::identity::{Verified, VerifyContext};
use overlane_core::wire::cbor::{
    CborError, Decode, Encode, Reader, Writer, from_slice, record, to_vec,
};
use overlane_logs::LogId;

use super::periods::{PERIODS_SENT_MAX, Period};
use crate::Groups;
use crate::exchange::{BRANCHES_MAX, Histories};
use crate::rows::{SIGNED_PERIOD_ROWS, key};
use crate::wire::WireMessage;

/// Distinguishes the list from a membership history, which is signed in the same envelope.
const LABEL: &str = "periods";

const VERSION: u64 = 1;

/// The signed body: `["periods", 1, revision, periods]`.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub struct PeriodList {
    /// The revision of the history that it was signed with.
    revision: u64,
    periods: Vec<Period>,
}

record! {
    /// The lists of a node's histories, and at most one whose history has yet to arrive. Its row is `[1, [list, …]]`.
    #[derive(Debug, Default)]
    pub(crate) struct SignedPeriods(Vec<SignedHistory> [max BRANCHES_MAX]):
        [VERSION else "signed group periods: version"];
}

impl SignedPeriods {
    fn retain_current(&mut self, histories: &Histories) {
        self.0.retain(|list| is_current(list, histories));
        self.0.truncate(BRANCHES_MAX);
    }
}

/// Whether the list was signed with one of these histories.
fn is_current(list: &SignedHistory, histories: &Histories) -> bool {
    from_slice::<PeriodList>(list.subject().body())
        .is_ok_and(|body| histories.has_branch(body.revision, list.life().issued_ms))
}

impl Groups {
    /// At the owner: signs the latest periods for the roster and the history that it has just signed.
    pub(crate) fn sign_periods(&mut self, log: LogId) -> Result<(), GroupError> {
        let Some(group) = self.groups.get_mut(&log) else {
            return Ok(());
        };
        let (revision, periods) = (
            group.histories.merged.revision,
            group.keyring.periods.latest().to_vec(),
        );
        let life = group.roster.as_ref().map(|roster| roster.life());
        if let Some(life) = life.filter(|_| !periods.is_empty()) {
            let subject =
                HistorySubject::new(GroupId(log.0), to_vec(&PeriodList { revision, periods }));
            group.keyring.signed_periods.0 =
                vec![SignedHistory::sign(subject, &self.signer, life)?];
            self.store_signed_periods(log);
        }
        Ok(())
    }

    /// Sends the lists, ahead of their histories.
    pub(crate) fn send_signed_periods(&mut self, to: Did, log: LogId) {
        let Some(group) = self.groups.get(&log) else {
            return;
        };
        let lists = group.keyring.signed_periods.0.iter();
        let current = lists.filter(|list| is_current(list, &group.histories));
        for list in current.map(to_vec).collect::<Vec<_>>() {
            self.send(to, &WireMessage::SignedPeriods(&list));
        }
    }

    pub(crate) fn handle_signed_periods(&mut self, bytes: &[u8]) -> Result<(), GroupError> {
        let list: SignedHistory = from_slice(bytes)?;
        let PeriodList { periods, .. } = from_slice(list.subject().body())?;
        let log = LogId::group(list.subject().group());
        // The cheap checks come before the signature check.
        let Some(group) = self.groups.get_mut(&log) else {
            return Ok(());
        };
        if list.signer() != group.row.owner || group.keyring.signed_periods.0.contains(&list) {
            return Ok(());
        }
        // Its expiry does not matter: it only describes the past.
        let context = VerifyContext {
            network: self.network,
            now_ms: list.life().issued_ms,
        };
        let list = Verified::verify(list, &context)?.into_inner();
        let has_history = is_current(&list, &group.histories);
        group
            .keyring
            .signed_periods
            .retain_current(&group.histories);
        group.keyring.signed_periods.0.push(list);
        if has_history {
            self.store_signed_periods(log);
        }
        self.store_periods(log, periods);
        Ok(())
    }

    /// Stores the lists of the present histories, and drops the others.
    pub(crate) fn store_signed_periods(&mut self, log: LogId) {
        let group = self.groups.get_mut(&log);
        let Some(group) = group.filter(|group| !group.keyring.signed_periods.0.is_empty()) else {
            return;
        };
        group
            .keyring
            .signed_periods
            .retain_current(&group.histories);
        let row = key(SIGNED_PERIOD_ROWS, &log, &[]);
        self.logs
            .put_row(row, Some(to_vec(&group.keyring.signed_periods)));
    }
}

impl Encode for PeriodList {
    fn encode(&self, writer: &mut Writer) {
        let writer = writer.array(4).text(LABEL).uint(VERSION);
        writer.uint(self.revision).list(&self.periods);
    }
}

impl<'a> Decode<'a> for PeriodList {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(4)?;
        if reader.text()? != LABEL || reader.uint()? != VERSION {
            return Err(Reader::invalid(at, "group period list: version"));
        }
        Ok(Self {
            revision: reader.uint()?,
            periods: reader.list(PERIODS_SENT_MAX)?,
        })
    }
}
