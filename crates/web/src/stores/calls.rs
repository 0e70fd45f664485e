//! Makes the sends, replies and posts of tabs that share a node safe to repeat after a takeover.
//!
//! Invariant: a call's effect and the record of its result are in one transaction. The record stays until the tab
//! acknowledges the result, so the rows are those of the calls in flight.

mod record;

use std::collections::BTreeMap;

use overlane_core::ordered::OrderedMap;
use overlane_core::store::StoreError;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_delivery::{REMEMBERED_MS, RequestId, Response};
use overlane_logs::EnvelopeId;
use overlane_peer::groups::{AskId, Effect, Posted, Reply};

use super::Output;
use super::image::{Journal, Table};
use record::{CallResult, Record};

const PREFIX: &str = "call/";

/// Identifies a call and its repeats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CallId {
    /// Random for each `open`.
    pub(crate) caller: String,
    pub(crate) number: u64,
}

impl CallId {
    /// The name of the record whose highest call this is. A caller's names sort by that number.
    fn row_name(&self) -> String {
        format!("{}{:020}", self.caller_prefix(), self.number)
    }

    fn caller_prefix(&self) -> String {
        format!("{PREFIX}{}/", self.caller)
    }
}

/// The request that carries a call to its state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Carrier {
    Queues(RequestId),
    Groups(AskId),
}

impl Carrier {
    /// The answer to a repeat. A message's state may have changed, so only its id is given.
    fn answer(self, ids: &[Vec<u8>]) -> Output {
        match self {
            Self::Queues(request) => {
                let ids = ids
                    .iter()
                    .filter_map(|id| str::from_utf8(id).ok()?.parse().ok());
                Output::Response(request, Ok(Response::Ids(ids.collect())))
            }
            Self::Groups(ask) => {
                let ids = ids
                    .iter()
                    .filter_map(|id| id.first_chunk().copied().map(EnvelopeId));
                let posts = ids.map(|id| Posted { id, seq: None });
                Output::Groups(Effect::Answer(ask, Ok(Reply::Posted(posts.collect()))))
            }
        }
    }

    /// The ids in `output`, if it reports this request's success.
    fn ids_in(self, output: &Output) -> Option<Vec<Vec<u8>>> {
        match output {
            Output::Response(request, Ok(Response::Statuses(statuses)))
                if self == Self::Queues(*request) =>
            {
                Some(
                    statuses
                        .iter()
                        .map(|status| status.id.to_string().into_bytes())
                        .collect(),
                )
            }
            Output::Groups(Effect::Answer(ask, Ok(Reply::Posted(posts))))
                if self == Self::Groups(*ask) =>
            {
                Some(posts.iter().map(|post| post.id.0.to_vec()).collect())
            }
            _ => None,
        }
    }
}

pub(super) struct Calls {
    /// By the names of their rows.
    records: OrderedMap<String, Record>,
    /// The calls of the current round. The machines answer each in the round that takes it.
    running: Vec<(CallId, Carrier)>,
    journal: Journal,
}

impl Calls {
    /// Deletes the expired records, which tabs that ended during a call have left.
    pub(super) fn open(
        settings: &BTreeMap<String, Vec<u8>>,
        journal: Journal,
        wall_ms: u64,
    ) -> Result<Self, StoreError> {
        let mut records = OrderedMap::new();
        for (name, value) in settings.iter().filter(|(name, _)| name.starts_with(PREFIX)) {
            let record: Record = from_slice(value).map_err(|error| StoreError::Damaged {
                path: "the node's database".to_owned(),
                cause: format!("cannot decode row {name}: {error}"),
            })?;
            if wall_ms.saturating_sub(record.written_ms) < REMEMBERED_MS {
                records.insert(name.clone(), record);
            } else {
                journal.record(Table::Settings, [(name, None)]);
            }
        }
        Ok(Self {
            records,
            running: Vec::new(),
            journal,
        })
    }

    /// Whether the current round has this call, so that a repeat must wait for the next one.
    pub(super) fn is_running(&self, call: &CallId) -> bool {
        self.running
            .iter()
            .any(|(other, _)| other.number == call.number && other.caller == call.caller)
    }

    /// Returns the answer if the call has had its effect. Otherwise it must run in this round.
    pub(super) fn begin(&mut self, call: CallId, carrier: Carrier) -> Option<Output> {
        let prefix = call.caller_prefix();
        let earlier = (self.records.range(call.row_name()..))
            .take_while(|(name, _)| name.starts_with(&prefix))
            .flat_map(|(_, record)| &record.results)
            .find(|result| result.number == call.number);
        if earlier.is_none() {
            self.running.push((call, carrier));
        }
        earlier.map(|result| carrier.answer(&result.ids))
    }

    /// Records the calls that have succeeded in this round, in one row for each caller.
    pub(super) fn end_round(&mut self, outputs: &[Output], written_ms: u64) {
        while let Some(caller) = self.running.first().map(|(call, _)| call.caller.clone()) {
            let own = self
                .running
                .extract_if(.., |(call, _)| call.caller == caller);
            let results = Vec::from_iter(own.filter_map(|(CallId { number, .. }, carrier)| {
                let ids = outputs.iter().find_map(|output| carrier.ids_in(output))?;
                Some(CallResult { number, ids })
            }));
            if let Some(number) = results.iter().map(|result| result.number).max() {
                let name = CallId { caller, number }.row_name();
                let record = Record {
                    written_ms,
                    results,
                };
                self.journal
                    .record(Table::Settings, [(&name, Some(to_vec(&record)))]);
                self.records.insert(name, record);
            }
        }
    }

    /// The caller has the results of all its calls before this one.
    pub(super) fn forget_before(&mut self, call: &CallId) {
        let acknowledged = self.records.range(call.caller_prefix()..call.row_name());
        for name in Vec::from_iter(acknowledged.map(|(name, _)| name.clone())) {
            self.records.remove(&name);
            self.journal.record(Table::Settings, [(&name, None)]);
        }
    }
}
