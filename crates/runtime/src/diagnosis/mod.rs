//! Faults that a node can observe but not repair: clocks that are too far apart, one identity
//! that runs twice, and nodes with another protocol.
//!
//! Observations never affect verification or admission. They are reported to the operator, and
//! repeated takeovers delay redialling.

mod clocks;
mod offers;
mod takeovers;

use std::sync::Arc;

use overlane_core::transaction::{PROOF_TTL_DEFAULT_MS, Role, VerifyError};
use overlane_core::{Class, Did};
use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

use crate::node::Node;
use crate::runtime::Clock;
use clocks::Clocks;
use overlane_link::{LinkError, LinkEvent, LinkId, LinkUp};
use overlane_peer::membership::OtherProtocol;
use overlane_peer::{Event, Refusal};
use takeovers::Takeovers;

/// Peers that each table remembers. The oldest observation is evicted for a new one.
const OBSERVED_PEERS_MAX: usize = 1_024;

/// How long an observation is reported. Two nodes that take turns at the longest redial backoff
/// repeat a fault within this time.
const OBSERVATION_LIFE: Duration = Duration::from_secs(180);

/// The error code of a dial that is delayed because earlier links were taken over.
pub(crate) const REPLACED: &str = "link/replaced";

/// The faults that a node currently observes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Diagnosis {
    /// Peers whose clocks are too far from this node's.
    pub clock_offsets: Vec<ClockOffset>,
    /// Identities that appear to run twice.
    pub duplicates: Vec<DuplicateIdentity>,
    /// Nodes that cannot link to this one until one of the two is upgraded.
    pub other_protocols: Vec<OtherProtocol>,
}

/// A peer whose clock is too far from this node's.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockOffset {
    /// The peer's DID, or the URL at which it was dialled.
    pub peer: String,
    /// How far its clock is ahead, in milliseconds; negative if it is behind.
    pub ahead_ms: i64,
}

/// Links that ended repeatedly, as they do when two processes share an identity.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DuplicateIdentity {
    /// The other end of those links.
    pub peer: Did,
    /// Whether the duplicated identity is this node's; otherwise it is the peer's.
    pub own: bool,
    /// How many links ended in a row.
    pub takeovers: u32,
}

impl Diagnosis {
    pub(crate) fn of(node: &Node) -> Self {
        let tables = node.parts().supervisor.observer().0.lock();
        let (now, linked) = (Instant::now(), tables.takeovers.linked());
        Self {
            clock_offsets: tables.clocks.offsets(&linked, Clock::wall_ms(), now),
            duplicates: tables.takeovers.duplicates(now),
            other_protocols: node.parts().registrar.gate().other_protocols(),
        }
    }
}

/// Collects observations from the tasks of one node. Clones share the same tables.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observer(Arc<Mutex<Tables>>);

#[derive(Debug, Default)]
struct Tables {
    clocks: Clocks,
    takeovers: Takeovers,
}

impl Observer {
    /// Records a link that opened or ended.
    pub(crate) fn link_event(&self, event: &LinkEvent) {
        match event {
            LinkEvent::Up {
                link,
                peer,
                witness,
                ..
            } => {
                // Only the dialling side has a reading of the peer's clock.
                self.0
                    .lock()
                    .takeovers
                    .opened(*link, *peer, witness.is_some());
                if let Some(witness) = witness {
                    self.clock_read(peer.to_string(), witness.at_ms(Instant::now()), false);
                }
            }
            LinkEvent::Down { link, reason, .. } => {
                self.0.lock().takeovers.ended(*link, reason, Instant::now());
            }
            LinkEvent::Frames { .. } | LinkEvent::Room { .. } => {}
        }
    }

    /// The peer closes this link for lack of slots, which is no sign of a duplicate identity.
    pub(crate) fn link_released(&self, link: LinkId) {
        self.0.lock().takeovers.released(link);
    }

    /// Records the clock of a linked peer whose hop proof was refused for its date. Only control
    /// frames count: other lanes may have waited for the application.
    pub(crate) fn peer_event(&self, event: &Event) {
        if let Event::Refused {
            peer,
            class: Class::Control,
            refusal,
            ..
        } = event
            && let Refusal::Verify(VerifyError::Life {
                role: Role::Hop,
                error,
                ..
            }) = refusal
            && let Some(shown_ms) = clocks::issued_ms(*error, PROOF_TTL_DEFAULT_MS)
        {
            self.clock_read(peer.to_string(), shown_ms, true);
        }
    }

    /// Records the result of dialling `url`, where `peer` was expected.
    pub(crate) fn dialled(&self, url: &str, peer: Option<Did>, result: &Result<LinkUp, LinkError>) {
        let error = result.as_ref().err();
        match error.and_then(clocks::shown_by_failed_dial) {
            Some(shown_ms) => self.clock_read(url.to_owned(), shown_ms, true),
            None => self.0.lock().clocks.forget(url),
        }
        if let Some((peer, error)) = peer.zip(error) {
            self.dial_failed(peer, error);
        }
    }

    /// Records a failed dial. A peer that is offline closed its link by shutting down.
    pub(crate) fn dial_failed(&self, peer: Did, error: &LinkError) {
        if !matches!(
            error,
            LinkError::Crossed { .. } | LinkError::NotOpened { .. }
        ) {
            self.0.lock().takeovers.forget_own(peer);
        }
    }

    /// How long to wait before dialling a peer that keeps closing this node's links.
    pub(crate) fn holdoff(&self, peer: Did) -> Option<Duration> {
        self.0.lock().takeovers.holdoff(peer, Instant::now())
    }

    fn clock_read(&self, peer: String, shown_ms: u64, refused: bool) {
        let (wall_ms, now) = (Clock::wall_ms(), Instant::now());
        self.0
            .lock()
            .clocks
            .record(peer, shown_ms, refused, wall_ms, now);
    }
}
