//! Loads references from their store, and releases those that the previous process held without
//! storing.

use std::collections::{BTreeMap, VecDeque};

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{CborError, from_slice};
use overlane_core::{Coded, Did, Fault};
use overlane_relay::refs::Limits;
use overlane_relay::refs::store::Row;
use overlane_relay::refs::table::{LoadError, Local, LocalObject, Tables};
use overlane_relay::refs::wire::{Hardness, Reason};

use super::calls::OpenCall;
use super::remotes::{Remote, Remotes};
use super::rows::{Key, Numbers, RemoteRow};
use super::{Now, ReferenceCounters, References};

/// An error loading the reference store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The rows of the tables are corrupt.
    #[error("reference store is corrupt: {0}")]
    Tables(#[from] LoadError),
    /// A row of the node's own state is corrupt.
    #[error("reference store is corrupt: cannot decode a row: {0}")]
    Row(CborError),
    /// A row refers to something that the tables do not have.
    #[error("reference store is corrupt: a row refers to {what} that does not exist")]
    Stray {
        /// The kind of the missing item.
        what: &'static str,
    },
}

impl Coded for OpenError {
    fn code(&self) -> &'static str {
        "refs/store_corrupt"
    }

    fn fault(&self) -> Fault {
        Fault::StoreFailedClosed
    }
}

/// The explanation that accompanies [`Reason::SERVICE_ENDED`].
const SERVICE_ENDED: &[u8] = b"the program that offered it ended";

impl References {
    /// Loads the references of node `did` from a store's rows, which are empty for a new store.
    ///
    /// # Errors
    /// The rows are malformed or inconsistent. None of them may be used then.
    pub fn open(did: Did, limits: Limits, rows: &[Row], now: Now) -> Result<Self, OpenError> {
        let mut of_node = Vec::new();
        let mut of_tables = Vec::new();
        for (key, value) in rows {
            match Key::read(key) {
                Some(key) => of_node.push((key.map_err(OpenError::Row)?, value)),
                None => of_tables.push((key.as_slice(), value.as_slice())),
            }
        }
        let mut references = Self {
            policies: overlane_policy::Policies::default(),
            did,
            limits,
            tables: Tables::load(limits, of_tables)?,
            base_ms: now.wall_ms.saturating_sub(now.steady_ms),
            linked: OrderedSet::new(),
            remotes: Remotes::default(),
            routes: super::routes::Routes::default(),
            witnesses: super::witnesses::Witnesses::default(),
            strays: 0,
            numbers: Numbers::default(),
            kept: OrderedMap::new(),
            tickets: OrderedMap::new(),
            calls: OrderedMap::new(),
            calls_of: OrderedMap::new(),
            attached: OrderedSet::new(),
            said: OrderedMap::new(),
            changes: BTreeMap::new(),
            held: Vec::new(),
            writing: None,
            next_commit: 0,
            failure: None,
            out: VecDeque::new(),
            counters: ReferenceCounters::default(),
        };
        for (key, value) in of_node {
            references.load(key, value).map_err(OpenError::Row)?;
        }
        references.release_unstored(now)?;
        Ok(references)
    }

    fn load(&mut self, key: Key, value: &[u8]) -> Result<(), CborError> {
        match key {
            Key::Numbers => self.numbers = from_slice(value)?,
            Key::Remote(link) => {
                let RemoteRow {
                    did,
                    floor,
                    bootstrap,
                } = from_slice(value)?;
                self.remotes.load(link, Remote::new(did, floor, bootstrap));
            }
            Key::Kept(id) => {
                let row: super::rows::KeptRow = from_slice(value)?;
                for &digest in &row.tickets {
                    self.tickets.insert(digest, id);
                }
                if let (Local::Object(object), Some((reason, said))) = (row.local, &row.revoked) {
                    let said = said.as_slice().into();
                    self.said.insert(object, (*reason, said));
                }
                self.kept.insert(id, row);
            }
            Key::Revocations(owner) => {
                self.witnesses.tags.insert(owner, from_slice(value)?);
            }
            Key::Call(id) => {
                let row: super::rows::CallRow = from_slice(value)?;
                *self.calls_of.entry(row.from).or_default() += 1;
                self.calls.insert(id, OpenCall { row, begun: false });
            }
        }
        Ok(())
    }

    /// Releases the handles that the previous process did not store, and revokes its unstored
    /// services.
    fn release_unstored(&mut self, now: Now) -> Result<(), OpenError> {
        let now_ms = self.at(now);
        let links: Vec<_> = self.tables.links().collect();
        for link in links {
            if self
                .remotes
                .get(link)
                .is_none_or(|remote| remote.bootstrap.is_none())
            {
                return Err(OpenError::Stray { what: "a link" });
            }
            let step = self.tables.handle_disconnected(link);
            self.follow(step, now_ms);
        }
        let expected = self.expected_handles();
        let found: Vec<_> = self.tables.concerns().collect();
        let known: OrderedSet<_> = found.iter().map(|found| found.local).collect();
        if expected.keys().any(|local| !known.contains(local)) {
            return Err(OpenError::Stray {
                what: "a reference",
            });
        }
        let kept: OrderedSet<_> = self.kept.values().map(|row| row.local).collect();
        for concern in found {
            let local = concern.local;
            let due = expected.get(&local).copied().unwrap_or_default();
            if concern.handles < due {
                return Err(OpenError::Stray { what: "handles" });
            }
            let gone = concern.own && !kept.contains(&local);
            if let Local::Object(object) = local
                && gone
                && self.numbers.bootstrap != Some(object)
            {
                self.end_service(object, now_ms);
            }
            self.release(local, concern.handles - due, now_ms);
        }
        // No node is linked yet, and no request is waiting.
        self.held.clear();
        Ok(())
    }

    fn end_service(&mut self, object: LocalObject, now_ms: u64) {
        let of_it = self
            .calls
            .iter()
            .filter(|(_, call)| call.row.target == object);
        let of_it: Vec<_> = of_it.map(|(&id, _)| id).collect();
        let (hardness, reason) = (Hardness::Soft, Reason::SERVICE_ENDED);
        // An object that is already revoked keeps its reason.
        if let Ok(step) = self
            .tables
            .revoke(object, hardness, reason, SERVICE_ENDED, now_ms)
        {
            self.follow(step, now_ms);
        }
        for call in of_it {
            let ended = overlane_relay::refs::wire::Outcome::Broken {
                reason,
                error: SERVICE_ENDED.into(),
            };
            let _ = self.answer(call, ended, now_ms);
        }
    }

    /// The handles that outlive a process: those of stored references, unanswered calls and
    /// bootstrap objects.
    fn expected_handles(&self) -> OrderedMap<Local, u32> {
        let kept = self.kept.values().map(|row| row.local);
        let calls = self
            .calls
            .values()
            .flat_map(|call| call.row.body.refs().copied());
        let bootstraps = self
            .remotes
            .iter()
            .filter_map(|(_, remote)| remote.bootstrap);
        let bootstraps = bootstraps.chain(self.numbers.bootstrap).map(Local::Object);
        let mut expected = OrderedMap::new();
        for local in kept.chain(calls).chain(bootstraps) {
            *expected.entry(local).or_default() += 1;
        }
        expected
    }
}
