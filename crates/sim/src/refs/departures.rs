//! Clients that never return, the eviction and release of peers, and the epochs that may end because of those.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::wire::cbor::Writer;
use overlane_relay::refs::Limits;
use overlane_relay::refs::wire::{Body, Epoch, Frame, Kind, Numbered, Op, Seq, Side, WireId};

use super::{Purpose, World, seed_of};

/// Every other node has an absence limit. It is shorter than the longest downtime.
pub(super) fn absence_limit_ms(node: usize) -> Option<u64> {
    (node % 2 == 1).then_some(30_000)
}

impl World<'_> {
    /// Looks at the node's peers after each change. A peer can leave and return between two commits.
    pub(crate) fn check_departures(&mut self, node: usize) -> Option<()> {
        let running = self.running(node)?;
        let counters = running.host.peer().references()?.counters();
        let changes = counters.commits + counters.begins + counters.ends.values().sum::<u64>();
        if running.refs.as_mut()?.checked_changes.replace(changes) == Some(changes) {
            return None;
        }
        self.note_evictions(node);
        self.check_absences(node, absence_limit_ms(node)?)
    }

    /// Checks that each client which the absence limit has just released has had no link for that long.
    fn check_absences(&mut self, node: usize, limit_ms: u64) -> Option<()> {
        let (now, linked) = (self.now_at(node), self.nodes.get(node)?.linked());
        let running = self.running(node)?;
        let (references, worker) = (running.host.peer().references()?, running.refs.as_mut()?);
        let mut ended = std::mem::take(&mut worker.present_ms);
        worker.present_ms = BTreeMap::from_iter(references.peers(now).map(|peer| {
            let earlier_ms = ended
                .remove(&peer.did)
                .filter(|_| !linked.contains(&peer.did));
            (peer.did, earlier_ms.unwrap_or(now.steady_ms))
        }));
        let total = references.current_load(now).released_clients;
        let released = total - std::mem::replace(&mut worker.released_clients, total);
        ended.retain(|_, present_ms| released > 0 && now.steady_ms - *present_ms >= limit_ms);
        if released > ended.len() as u64 {
            self.record_violation(
                "only absent clients are released",
                format!("node {node} released one too early"),
            );
        }
        ended
            .into_keys()
            .for_each(|peer| self.note_release(node, peer, "times out"));
        Some(())
    }

    /// Clients redeem a ticket and vanish. They are not simulated nodes, so their messages bypass admission.
    pub(super) fn visit(&mut self, node: usize) -> Option<()> {
        let now = self.now_at(node);
        let mut offered = self.nodes.get(node)?.offered.iter();
        let secret = offered
            .find(|object| object.is_admitted && !object.is_revoked)?
            .secret;
        self.dirty_nodes.insert(node);
        for _ in 0..self.between(1, 4) {
            let client = Did(*seed_of(&mut self.rng).first_chunk()?);
            let is_refused =
                self.running(node)?
                    .host
                    .peer_mut()
                    .update_references(now, |references| {
                        for (sequence, message) in (1..).zip(redemption(Epoch(now.wall_ms), secret))
                        {
                            references.handle_message(client, sequence, &message, now);
                        }
                        references.current_load(now).refuses_peers
                    })?;
            // There is room for all other nodes and one such client, which the next can always replace.
            if is_refused {
                self.record_violation(
                    "absent clients make room",
                    format!("node {node} refused a client"),
                );
            }
        }
        Some(())
    }

    /// An operator releases one of the node's peers.
    pub(super) fn release_a_peer(&mut self, node: usize) -> Option<()> {
        let peers = Vec::from_iter(self.running(node)?.refs.as_ref()?.peers.clone());
        let (peer, now) = (*peers.get(self.any_of(peers.len()))?, self.now_at(node));
        self.note_release(node, peer, "releases");
        self.dirty_nodes.insert(node);
        let running = self.running(node)?;
        let id = running.refs.as_mut()?.note(Purpose::ReleasePeer);
        running
            .host
            .peer_mut()
            .update_references(now, |references| references.release_peer(id, peer, now))
    }

    /// Records the peers that have been evicted since the last check. A crash can lose the node's own report.
    pub(super) fn note_evictions(&mut self, node: usize) -> Option<()> {
        let running = self.running(node)?;
        let peers: BTreeSet<_> = running
            .host
            .peer()
            .references()?
            .fars()
            .map(|far| far.did)
            .collect();
        let before = std::mem::replace(&mut running.refs.as_mut()?.peers, peers.clone());
        before
            .difference(&peers)
            .for_each(|&peer| self.note_release(node, peer, "evicts"));
        Some(())
    }

    fn note_release(&mut self, node: usize, peer: Did, verb: &str) {
        self.trace.note(self.now_ms, &[verb.as_bytes()], || {
            format!("node {node} {verb} a holder")
        });
        if let Some(other) = self.nodes.iter().position(|state| state.did == peer) {
            self.checks.references.released(node, other);
        }
    }

    pub(super) fn check_epoch_end(&mut self, node: usize, peer: Did, code: &str, text: &str) {
        if let Some(other) = self.nodes.iter().position(|state| state.did == peer)
            && !self.hostile.contains(&node)
            && !self.hostile.contains(&other)
            && !self.checks.references.may_end(node, other, code)
        {
            let details = format!("node {node} lost its epoch with node {other}: {text}");
            self.record_violation("no honest node ends an epoch", details);
        }
    }
}

/// The messages with which a new peer begins an epoch and redeems a secret.
fn redemption(epoch: Epoch, secret: [u8; 32]) -> [Vec<u8>; 2] {
    let call = Op::Deliver {
        target: WireId {
            kind: Kind::Object,
            side: Side::Receiver,
            number: 0,
        },
        result: Some(WireId {
            kind: Kind::Promise,
            side: Side::Sender,
            number: 1,
        }),
        body: Body::data(Writer::new().array(2).uint(0).value(&secret).as_bytes()),
    };
    let frame = Frame::Numbered(Numbered {
        epoch,
        seq: Some(Seq(1)),
        ack_delta: 0,
        ops: vec![call],
    });
    [
        Writer::new()
            .array(3)
            .uint(0)
            .value(&epoch)
            .value(&Limits::default())
            .as_bytes()
            .to_vec(),
        Writer::new()
            .array(2)
            .uint(2)
            .bytes(&frame.to_bytes())
            .as_bytes()
            .to_vec(),
    ]
}
