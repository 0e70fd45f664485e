//! Signs the payloads that wait for one lane as a run.
//!
//! A payload is signed when it reaches the head of its lane, together with those behind it. Nothing waits for a run
//! to fill, so runs grow only with load. This node's small transactions to the link's peer travel as one run frame.
//! Large and relayed ones each have a frame, which carries their path.
//!
//! Invariant (**only a link that accepts runs sees one**): a signature is used only on the link that it was made for, and it is a
//! run only if that link announced runs. A payload that leaves for another neighbour gets single signatures first. So
//! does one whose bytes are stored, mailed or returned to the application.

use std::sync::Arc;

use bytes::Bytes;
use overlane_core::transaction::{PendingPayload, RelayFields, SignError, Terms};
use overlane_core::wire::bounds::RUN_PAYLOADS_MAX;
use overlane_core::{StreamKey, TransactionDigest};

use super::{DRIVER_SENDS_END, Form, LaneEntry, LaneKey};
use crate::{LaneAnswer, LinkId, Outgoing, Peer, Receipt, SendId};

/// What a node has signed for links that accept runs, since it started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunCounts {
    /// The runs.
    pub runs: u64,
    /// The payloads in them, including forwarded ones.
    pub payloads: u64,
}

impl RunCounts {
    /// The mean number of payloads in the runs since `earlier`, or 0 if there were none.
    pub fn mean_length_since(self, earlier: Self) -> f64 {
        self.payloads.saturating_sub(earlier.payloads) as f64
            / self.runs.saturating_sub(earlier.runs).max(1) as f64
    }
}

/// A payload whose signing is left to its lane.
#[derive(Debug)]
pub(crate) struct Deferred {
    payload: PendingPayload,
    signed_for: Option<LinkId>,
    /// The run frame that begins with it. A full lane returns a frame, which is then not signed again.
    run: Option<RunFrame>,
}

#[derive(Debug)]
struct RunFrame {
    bytes: Vec<u8>,
    digests: Vec<TransactionDigest>,
}

impl Deferred {
    pub(crate) fn new(payload: PendingPayload) -> Box<Self> {
        Box::new(Self {
            payload,
            signed_for: None,
            run: None,
        })
    }
}

impl LaneEntry {
    /// Whether it must be signed before it can take this link.
    pub(super) fn lacks_signature(&self, link: LinkId) -> bool {
        self.deferred
            .as_ref()
            .is_some_and(|deferred| deferred.signed_for != Some(link))
    }

    /// The frame of a signed message that needs no chunks.
    pub(super) fn frame(&self) -> Vec<u8> {
        match self
            .deferred
            .as_ref()
            .and_then(|deferred| deferred.payload.signed())
        {
            Some(payload) => payload.to_frame(|_| false),
            None => self.receipt.signed.to_vec(),
        }
    }

    /// Ensures that the receipt holds the frame, with single signatures.
    pub(super) fn sign_singly(&mut self) {
        if let Some(mut deferred) = self.deferred.take() {
            self.receipt.signed = deferred.payload.sign_singly().to_frame(|_| false).into();
        }
    }
}

impl Peer {
    /// The peer of `link` announced signed runs. Call it after [`handle_link_up`](Self::handle_link_up).
    ///
    /// On a metered link each run has one payload, because a longer path would cost more bytes than it saves.
    pub fn handle_signed_runs(&mut self, link: LinkId, is_metered: bool) {
        self.links
            .allow_runs(link, if is_metered { 1 } else { RUN_PAYLOADS_MAX });
    }

    /// The runs that this node has signed.
    pub fn run_counts(&self) -> RunCounts {
        self.outbound.runs
    }

    /// Whether a send fits one frame, and nobody needs its signed bytes.
    pub(super) fn may_defer(&self, id: SendId, outgoing: &Outgoing) -> bool {
        (outgoing.in_run || id.0 >= DRIVER_SENDS_END) && !outgoing.data.is_large()
    }

    pub(super) fn defer(
        &self,
        outgoing: Outgoing,
        terms: Terms,
        relay: RelayFields,
    ) -> Result<Form, SignError> {
        let stream = StreamKey {
            network: self.network,
            origin: self.did,
            destination: terms.destination,
            class: outgoing.class(),
        };
        let payload = PendingPayload::new(terms, outgoing.data, relay, Arc::clone(&self.signer))?;
        Ok(Form {
            receipt: Receipt {
                stream,
                sequence: terms.sequence,
                digest: payload.digest(),
                signed: Bytes::new(),
            },
            cut: None,
            deferred: Some(Deferred::new(payload)),
        })
    }

    /// Hands the driver the first payloads of a lane as a run frame, if at least two can share one.
    pub(super) fn next_run_frame(&mut self, lane: LaneKey) -> Option<Vec<u8>> {
        let (link, _) = lane;
        let run_max = self.links.link(link)?.run_max?;
        let outbound = &mut self.outbound;
        let queue = outbound.lanes.get_mut(&lane)?;
        let earlier = queue.front_mut()?.deferred.as_mut()?.run.take();
        let unsigned = queue
            .iter()
            .take(run_max)
            .take_while(|entry| entry.lacks_signature(link) && Some(entry.id) != outbound.withheld)
            .map_while(|entry| Some(&entry.deferred.as_ref()?.payload));
        let digests = |count| unsigned.clone().take(count).map(PendingPayload::digest);
        // A message may have been cancelled or rerouted since the frame was signed.
        let is_intact = |run: &RunFrame| digests(run.digests.len()).eq(run.digests.iter().copied());
        let run = match earlier.filter(is_intact) {
            Some(run) => run,
            None => {
                let (bytes, count) = PendingPayload::sign_frame(unsigned.clone())?;
                outbound.runs.runs += 1;
                outbound.runs.payloads += count as u64;
                let digests = digests(count).collect();
                RunFrame { bytes, digests }
            }
        };
        let frame = run.bytes.clone();
        outbound.with_driver.insert(lane, run.digests.len());
        queue.front_mut()?.deferred.as_mut()?.run = Some(run);
        Some(frame)
    }

    /// Applies the driver's answer to the messages of a run frame that follow the first. Returns those that the lane took.
    pub(super) fn run_answered(&mut self, lane: LaneKey, answer: LaneAnswer) -> Vec<LaneEntry> {
        let count = self.outbound.handed_over(lane);
        let queue = self.outbound.lanes.get_mut(&lane);
        let Some(queue) = queue.filter(|queue| (2..=queue.len()).contains(&count)) else {
            return Vec::new();
        };
        let followers = Vec::from_iter(queue.drain(1..count));
        if answer == LaneAnswer::Placed {
            return followers;
        }
        let is_withdrawn = |entry: &LaneEntry| self.outbound.withdrawn.contains(&entry.id);
        let (cancelled, kept): (Vec<_>, Vec<_>) = followers.into_iter().partition(is_withdrawn);
        for (at, entry) in (1..).zip(kept) {
            queue.insert(at, entry);
        }
        self.outbound.with_driver.insert(lane, 1);
        for entry in cancelled {
            self.cancel_entry(entry);
        }
        Vec::new()
    }

    /// Signs the first payloads of a lane that have no signature for its link.
    pub(super) fn sign_waiting(&mut self, lane: LaneKey) {
        let (link, _) = lane;
        let run_max = self.links.link(link).and_then(|link| link.run_max);
        let entries = self.outbound.lanes.get_mut(&lane).into_iter().flatten();
        let unsigned = entries
            .filter(|entry| entry.lacks_signature(link))
            .take(run_max.unwrap_or(1));
        let mut payloads = Vec::new();
        for deferred in unsigned.filter_map(|entry| entry.deferred.as_mut()) {
            deferred.signed_for = Some(link);
            payloads.push(&mut deferred.payload);
        }
        if run_max.is_some() {
            self.outbound.runs.runs += PendingPayload::sign_runs(&mut payloads) as u64;
            self.outbound.runs.payloads += payloads.len() as u64;
        } else {
            for payload in payloads {
                payload.sign_singly();
            }
        }
    }
}

#[cfg(test)]
mod tests;
