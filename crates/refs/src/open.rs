//! Loads references from their store, and releases those that the previous process held without
//! storing.

use std::collections::{BTreeMap, VecDeque};

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{CborError, from_slice};
use overlane_core::{Coded, Did};
use overlane_relay::refs::Limits;
use overlane_relay::refs::store::{Row, StoreError};
use overlane_relay::refs::table::{LoadError, Local, LocalObject, LocalPromise, Tables};
use overlane_relay::refs::wire::{Hardness, Outcome, Reason};

use super::dispatch::SERVICE_ENDED;
use super::remotes::{Remote, Remotes};
use super::rows::{CallId, CallRow, Key, Numbers, RemoteRow};
use super::{GrantKind, Now, ReferenceCounters, References};

/// An error loading the reference store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum OpenError {
    /// The rows of the tables are corrupt.
    #[code(like = StoreError::<()>::Load)]
    #[error("reference store is corrupt: {0}")]
    Tables(#[from] LoadError),
    /// A row of the node's own state is corrupt.
    #[code(like = StoreError::<()>::Load)]
    #[error("reference store is corrupt: cannot decode a row: {0}")]
    Row(CborError),
    /// A row refers to something that the tables do not have.
    #[code(like = StoreError::<()>::Load)]
    #[error("reference store is corrupt: a row refers to {what} that does not exist")]
    Stray {
        /// The kind of the missing item.
        what: &'static str,
    },
}

/// Calls in their order of arrival, in which their result promises were numbered.
type StoredCalls = OrderedMap<(Option<LocalPromise>, CallId), CallRow>;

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
        let tables = Tables::load(limits, of_tables)?
            .coalescing()
            .without_time_limits();
        let mut references = Self {
            policies: overlane_policy::Policies::default(),
            did,
            limits,
            inherited_promise: tables.newest_promise(),
            tables,
            now_ms: 0,
            check_ms: None,
            phase: Default::default(),
            room: Default::default(),
            absence: Default::default(),
            owners: Default::default(),
            repeats: Default::default(),
            failures: Default::default(),
            released: OrderedSet::new(),
            sends: Default::default(),
            unreported: OrderedSet::new(),
            events: VecDeque::new(),
            is_following: false,
            postponed: None,
            base_ms: now.wall_ms.saturating_sub(now.steady_ms),
            linked: OrderedSet::new(),
            visits: OrderedMap::new(),
            remotes: Remotes::default(),
            routes: super::routes::Routes::default(),
            witnesses: super::witnesses::Witnesses::default(),
            grants: Default::default(),
            marks: Default::default(),
            strays: 0,
            numbers: Numbers::default(),
            kept: OrderedMap::new(),
            tickets: OrderedMap::new(),
            calls: Default::default(),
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
        let mut calls = StoredCalls::new();
        for (key, value) in of_node {
            references
                .load(key, value, &mut calls)
                .map_err(OpenError::Row)?;
        }
        for ((_, id), row) in calls {
            references.calls.insert(id, row, true).is_inherited = true;
        }
        let now_ms = references.at(now);
        references.disconnect_all(now_ms)?;
        references.release_unstored(now_ms)?;
        if !references.owners.is_empty() {
            references.sweep_soon();
        }
        // No node is linked yet, and no request is waiting.
        references.held.clear();
        Ok(references)
    }

    fn load(&mut self, key: Key, value: &[u8], calls: &mut StoredCalls) -> Result<(), CborError> {
        match key {
            Key::Numbers => self.numbers = from_slice(value)?,
            Key::Remote(link) => {
                let RemoteRow {
                    did,
                    floor,
                    bootstrap,
                    has_redeemed,
                } = from_slice(value)?;
                let mut remote = Remote::new(did, floor, bootstrap);
                remote.has_redeemed = has_redeemed;
                self.remotes.load(link, remote);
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
            Key::History => self.marks.history = from_slice(value)?,
            Key::Returned => self.marks.returned = from_slice(value)?,
            Key::Mark(owner) => {
                self.marks.held.insert(owner, from_slice(value)?);
            }
            Key::InvitationGrants => {
                self.grants
                    .stored
                    .insert(GrantKind::Invitation, from_slice(value)?);
            }
            Key::TokenGrants => {
                self.grants
                    .stored
                    .insert(GrantKind::Token, from_slice(value)?);
            }
            Key::Repeat(id) => {
                self.repeats.rows.insert(id, from_slice(value)?);
            }
            Key::FatalCalls => self.repeats.fatal = from_slice(value)?,
            Key::Address(link) => self.owners.insert(link, from_slice(value)?),
            Key::Call(id) => {
                let row: CallRow = from_slice(value)?;
                calls.insert((row.result, id), row);
            }
        }
        Ok(())
    }

    fn disconnect_all(&mut self, now_ms: u64) -> Result<(), OpenError> {
        let links: Vec<_> = self.tables.links().collect();
        for link in links {
            if self
                .remotes
                .get(link)
                .is_none_or(|remote| remote.bootstrap.is_none())
            {
                return Err(OpenError::Stray { what: "a link" });
            }
            if let Some((remote, view)) = self.remotes.get_mut(link).zip(self.tables.link(link)) {
                remote.is_established = view.recv.0 > 0;
            }
            let step = self.tables.handle_disconnected(link);
            self.follow(step, now_ms);
        }
        Ok(())
    }

    /// Releases the handles that a process did not store, and revokes its unstored services.
    pub(super) fn release_unstored(&mut self, now_ms: u64) -> Result<(), OpenError> {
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
        let unstored = self
            .calls
            .all
            .iter()
            .filter(|(_, call)| !kept.contains(&call.row.target.into()));
        for call in unstored.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.answer(
                call,
                Outcome::Broken {
                    reason: Reason::SERVICE_ENDED,
                    error: SERVICE_ENDED.into(),
                },
                now_ms,
            );
        }
        // This fails the calls to stored objects that are revoked.
        for target in self.calls.targets() {
            self.dispatch(target, None, now_ms);
        }
        Ok(())
    }

    fn end_service(&mut self, object: LocalObject, now_ms: u64) {
        // An object that is already revoked keeps its reason.
        if let Ok(step) = self.tables.revoke(
            object,
            Hardness::Soft,
            Reason::SERVICE_ENDED,
            SERVICE_ENDED,
            now_ms,
        ) {
            self.follow(step, now_ms);
        }
    }

    /// The handles that outlive a process: those of stored references, unanswered calls and
    /// bootstrap objects.
    fn expected_handles(&self) -> OrderedMap<Local, u32> {
        let kept = self.kept.values().map(|row| row.local);
        let calls = self
            .calls
            .all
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
