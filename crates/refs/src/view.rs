//! Views and counters of references.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_relay::refs::table::{LinkView, Local, ObjectState};

use super::{ACK_DEADLINE_MS, FatalCall, Now, RefState, References, Source, Token};

/// Reference event counts since the node started.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize)]
pub struct ReferenceCounters {
    /// Commits that became durable.
    pub commits: u64,
    /// Reference sessions (epochs) started.
    pub begins: u64,
    /// Session requests from other nodes that were refused.
    pub refused_begins: u64,
    /// Calls accepted.
    pub calls: u64,
    /// Calls refused because their caller had too many pending.
    pub calls_refused: u64,
    /// Responses that no caller was waiting for.
    pub answers_unwanted: u64,
    /// Tickets redeemed.
    pub tickets_redeemed: u64,
    /// Unknown tickets presented.
    pub tickets_unknown: u64,
    /// Drops that freed a reference id.
    pub drops_executed: u64,
    /// Drops ignored because the reference had been sent again in the meantime.
    pub drops_uninformed: u64,
    /// Reference ids revived because a message crossed their drop.
    pub resurrections: u64,
    /// Messages without a result that could not be answered.
    pub dead_letters: u64,
    /// Messages dropped at a limit.
    pub undeliverable: u64,
    /// Messages to references that the peer knew were unusable.
    pub soft_violations: u64,
    /// Duplicate frames.
    pub duplicates: u64,
    /// Frames that arrived out of order.
    pub gaps: u64,
    /// Frames from another session.
    pub stale: u64,
    /// Proofs from peers that this node's home has gone back in time.
    pub reverts: u64,
    /// Sessions ended, by error code.
    pub ends: BTreeMap<&'static str, u64>,
}

/// A stored reference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptView {
    /// Its token.
    pub id: Token,
    /// Its note.
    pub note: Vec<u8>,
    /// Whether this node owns the target.
    pub own: bool,
    /// The owner, if known.
    pub owner: Option<Did>,
    /// The nodes that hold it, if this node owns it.
    pub holders: Vec<Did>,
    /// Its state.
    pub state: RefState,
    /// The number of tickets issued for it.
    pub tickets: usize,
    /// Whether a service is attached to it.
    pub attached: bool,
}

/// A node that references are shared with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct FarView {
    /// The node.
    pub did: Did,
    /// Whether it is linked.
    pub linked: bool,
    /// The statistics of the current session, if there is one.
    pub link: Option<LinkView>,
}

/// What a node shares with one peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerView {
    /// The peer.
    pub did: Did,
    /// How long it has been unreachable, in milliseconds; `None` while it is reachable or only idle.
    pub absent_ms: Option<u64>,
    /// The number of this node's objects that it holds.
    pub exports: usize,
    /// The number of its objects that this node holds.
    pub imports: usize,
    /// The number of its calls that this node has not answered.
    pub calls_in: usize,
    /// The number of this process's calls that it has not answered.
    pub calls_out: usize,
    /// Whether it is reachable, but has not responded for [`ACK_DEADLINE_MS`].
    pub is_silent: bool,
}

/// What waits or is stuck among a node's references.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReferenceLoad {
    /// The stored objects of this node that have no service.
    pub unattached: Vec<Token>,
    /// The number of calls that wait for those services.
    pub unattached_calls: usize,
    /// The number of this node's calls that wait for room to be sent.
    pub unsent_calls: usize,
    /// The number of references whose calls fail, because too many have long been unanswered.
    pub stalled: usize,
    /// The number of [silent](PeerView::is_silent) peers.
    pub silent_peers: usize,
    /// The number of peers that were evicted since the start.
    pub evicted_peers: u64,
    /// Whether the latest new peer was refused, because none could be evicted.
    pub refuses_peers: bool,
    /// The number of clients that the absence limit has released since the start.
    pub released_clients: u64,
    /// The number of owners that calls wait for, and that have been unreachable for a minute.
    pub offline_owners: usize,
    /// The number of failed calls since the start that were one-way, did not match their object, had lost their caller
    /// or could not be forwarded.
    pub failed_calls: u64,
    /// The calls that keep ending the program.
    pub fatal_calls: Vec<FatalCall>,
    /// Whether no further reference can be stored, because none can be evicted.
    pub is_store_full: bool,
}

impl References {
    /// The peers that have an epoch with this node.
    pub fn peers(&self, now: Now) -> impl Iterator<Item = PeerView> {
        let now_ms = self.base_ms.saturating_add(now.steady_ms);
        self.remotes.iter().filter_map(move |(link, remote)| {
            let view = self.tables.link(link)?;
            Some(PeerView {
                did: remote.did,
                absent_ms: (!self.seems_online(remote))
                    .then(|| now_ms.saturating_sub(self.seen_ms(link, remote))),
                // The bootstrap objects do not count.
                exports: view.exports.saturating_sub(1),
                imports: view.imports.saturating_sub(1),
                calls_in: self.calls.of_caller.of(Source::Link(link)).calls,
                calls_out: self.sends.to_peer.of(Source::Link(link)).calls,
                is_silent: remote.is_reachable()
                    && self.silence_ms(link, now_ms) >= ACK_DEADLINE_MS,
            })
        })
    }

    /// What waits or is stuck.
    pub fn current_load(&self, now: Now) -> ReferenceLoad {
        let unattached = || {
            self.offered()
                .filter(|(_, object, _)| !self.attached.contains(object))
        };
        ReferenceLoad {
            unattached: unattached().map(|(token, ..)| token).collect(),
            unattached_calls: unattached()
                .map(|(_, object, _)| self.calls.waiting_for(object))
                .sum(),
            unsent_calls: self.sends.waiting(),
            stalled: self.sends.stalled(),
            silent_peers: self.peers(now).filter(|peer| peer.is_silent).count(),
            evicted_peers: self.room.evicted,
            refuses_peers: self.room.is_full,
            released_clients: self.absence.released,
            offline_owners: self.offline_owners(self.base_ms.saturating_add(now.steady_ms)),
            failed_calls: self.failures.total,
            fatal_calls: self.fatal_calls(now),
            is_store_full: self.kept.len() >= super::KEPT_MAX && self.oldest_finished().is_none(),
        }
    }

    /// The stored reference that a ticket's secret gives.
    pub fn token_of(&self, secret: &[u8; 32]) -> Option<Token> {
        self.tickets.get(&super::ticket_digest(secret)).copied()
    }

    /// Counts since the start.
    pub fn counters(&self) -> &ReferenceCounters {
        &self.counters
    }

    /// The error, if the store has failed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Whether another node may have a ticket of this one, or a reference that it got through one.
    pub fn has_shared(&self) -> bool {
        !self.tickets.is_empty() || self.remotes.iter().any(|(_, remote)| remote.has_redeemed)
    }

    /// The number of exported services.
    pub fn exports(&self) -> usize {
        self.attached.len()
    }

    /// The number of unanswered calls.
    pub fn open_calls(&self) -> usize {
        self.calls.all.len()
    }

    /// How many objects and promises are known.
    pub fn known(&self) -> (usize, usize) {
        self.tables.known()
    }

    /// The nodes that references are shared with.
    pub fn fars(&self) -> impl Iterator<Item = FarView> {
        self.remotes.iter().map(|(link, remote)| FarView {
            did: remote.did,
            linked: remote.linked,
            link: self.tables.link(link),
        })
    }

    /// All stored references, oldest first.
    pub fn kept(&self) -> impl Iterator<Item = KeptView> {
        self.kept.iter().map(|(&id, row)| {
            let own = self.own(row.local);
            let did = |link| self.remotes.get(link).map(|remote| remote.did);
            let owner = match row.local {
                Local::Object(object) if own.is_none() => self.tables.owner(object).and_then(did),
                _ => None,
            };
            let holders = own.map(|object| self.tables.importers(object).filter_map(did).collect());
            KeptView {
                id,
                note: row.note.clone(),
                own: own.is_some(),
                owner,
                holders: holders.unwrap_or_default(),
                state: self.kept_state(row.local, row),
                tickets: row.tickets.len(),
                attached: own.is_some_and(|object| self.attached.contains(&object)),
            }
        })
    }

    /// The row remembers a hard revocation after the tables have forgotten the object.
    fn kept_state(&self, local: Local, row: &super::rows::KeptRow) -> RefState {
        let known = match local {
            Local::Object(object) => self.tables.object(object),
            Local::Promise(_) => Some(ObjectState::Live),
        };
        match (known, &row.revoked) {
            (None, Some((reason, said))) => RefState::Broken(super::TakenBack::new(*reason, said)),
            _ => self.state(local),
        }
    }
}
