//! After healing, members fetch through a relay while the line at one end is slow.
//!
//! Invariant **a queue is not a loss**: the bytes on a lossless line stay near the payload, and the fetch ends in
//! little more than the time that the line needs.

use std::collections::BTreeMap;

use overlane_core::Defect;
use overlane_peer::refs::Ask;
use overlane_peer::refs::files::{PART_BYTES, PARTS_AHEAD};

use super::Purpose;
use crate::Sim;
use crate::check::Shared;
use crate::world::World;

const INVARIANT: &str = "a queue is not a loss";

/// The rates of the slow line in bytes a second: 256 kbit/s to 4 Mbit/s.
const RATES: [u64; 4] = [32_000, 64_000, 125_000, 500_000];

/// The parts that each reader fetches.
const PARTS: usize = 32;

/// The most readers that share the owner's line.
const READERS_MAX: usize = 3;

/// The most bytes on the line, and the longest time, in percent of the payload's.
const COST_MAX_PERCENT: u64 = 130;

/// The time for sharing and redeeming, and the allowance of a fetch for round trips.
const SLACK_MS: u64 = 60_000;

/// The settings of the slow relayed lines.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SlowRelays {
    /// A deliberate defect: references probe at a fixed interval, and retransmit for every probe.
    pub is_eager: bool,
}

impl SlowRelays {
    /// The flags of `overlane-sim` that select these settings.
    pub fn flags(self) -> &'static str {
        match self.is_eager {
            true => " --slow-relays --broken eager-retransmission",
            false => " --slow-relays",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NarrowEnd {
    Owner,
    Reader,
}

#[derive(Debug, Default)]
pub(crate) struct Scenario {
    settings: SlowRelays,
    /// The transfers that have yet to begin.
    left: Vec<NarrowEnd>,
    transfer: Option<Transfer>,
}

#[derive(Debug)]
struct Transfer {
    file: Shared,
    narrow: usize,
    /// The parts that each reader has yet to request.
    readers: BTreeMap<usize, usize>,
    unanswered: usize,
    is_running: bool,
    deadline_ms: u64,
}

impl Transfer {
    fn payload_bytes(&self) -> u64 {
        (self.readers.len() * PARTS * PART_BYTES) as u64
    }
}

impl Sim<'_> {
    /// Ends the run with relayed fetches over a slow line, first the owner's and then a reader's. They need
    /// references, and two members that [cannot link](Self::with_internet).
    #[must_use]
    pub fn with_slow_relays(mut self, settings: SlowRelays) -> Self {
        self.world.slow_relays = Scenario {
            settings,
            left: vec![NarrowEnd::Reader, NarrowEnd::Owner],
            transfer: None,
        };
        self
    }
}

impl World<'_> {
    /// Advances the transfers, and says whether the run must go on.
    pub(crate) fn slow_relays_continue(&mut self) -> bool {
        let Some(transfer) = &self.slow_relays.transfer else {
            let end = self
                .slow_relays
                .left
                .pop()
                .filter(|_| self.config.has_references());
            return end.and_then(|end| self.plan_transfer(end)).is_some();
        };
        if transfer.unanswered == 0 || self.now_ms > transfer.deadline_ms {
            self.judge_transfer();
        } else if !transfer.is_running {
            self.begin_transfer();
        }
        true
    }

    fn plan_transfer(&mut self, end: NarrowEnd) -> Option<()> {
        let count = self.nodes.len();
        let (first, wanted) = (self.any_of(count), 1 + self.any_of(READERS_MAX));
        let members = (0..count).map(|step| (first + step) % count);
        let members =
            Vec::from_iter(members.filter(|&node| !self.is_server(node) && !self.is_retired(node)));
        let is_relayed = |one: usize, other: usize| !self.can_link(one, other);
        let owner = *members
            .iter()
            .find(|&&owner| members.iter().any(|&reader| is_relayed(owner, reader)))?;
        let mut readers = Vec::from_iter(
            members
                .into_iter()
                .filter(|&reader| is_relayed(owner, reader)),
        );
        readers.truncate(if end == NarrowEnd::Owner { wanted } else { 1 });
        let narrow = if end == NarrowEnd::Owner {
            owner
        } else {
            *readers.first()?
        };
        for &node in readers.iter().chain([&owner]) {
            if self.slow_relays.settings.is_eager {
                let now = self.now_at(node);
                self.running(node)?
                    .host
                    .peer_mut()
                    .update_references(now, |references| {
                        references.retransmit_eagerly(Defect::injected_if(true))
                    });
                self.dirty_nodes.insert(node);
            }
        }
        self.slow_relays.transfer = Some(Transfer {
            file: self.share(owner, usize::MAX)?,
            narrow,
            unanswered: readers.len() * PARTS,
            readers: readers.into_iter().map(|reader| (reader, PARTS)).collect(),
            is_running: false,
            deadline_ms: self.now_ms + SLACK_MS,
        });
        Some(())
    }

    /// Redeems the ticket. Once every reader has the reference, slows the line down and requests the first parts.
    fn begin_transfer(&mut self) -> Option<()> {
        let transfer = self.slow_relays.transfer.as_ref()?;
        let (file, narrow, readers) = (
            transfer.file,
            transfer.narrow,
            Vec::from_iter(transfer.readers.keys().copied()),
        );
        let secret = self
            .shared_object(file)
            .filter(|object| object.is_admitted)?
            .secret;
        let owner = self.nodes.get(file.node)?.did;
        let lacking = Vec::from_iter(
            readers
                .iter()
                .copied()
                .filter(|&reader| self.held_of(reader, file).is_none()),
        );
        for &reader in &lacking {
            self.ask_references(
                reader,
                Purpose::Fetch(file, false),
                Ask::Redeem(owner, secret),
            );
        }
        if !lacking.is_empty() {
            return None;
        }
        let rate = *RATES.get(self.any_of(RATES.len()))?;
        (0..self.nodes.len()).for_each(|far| self.net.slow_down(narrow, far, rate));
        self.ring_disturbed();
        self.note_fault("slow relay", || {
            format!(
                "nodes {readers:?} fetch from node {}, and node {narrow} has {rate} bytes a second",
                file.node
            )
        });
        let transfer = self.slow_relays.transfer.as_mut()?;
        let needed_ms = transfer.payload_bytes() * 1_000 / rate;
        (transfer.is_running, transfer.deadline_ms) = (
            true,
            self.now_ms + needed_ms * COST_MAX_PERCENT / 100 + SLACK_MS,
        );
        for reader in readers {
            for _ in 0..PARTS_AHEAD {
                self.request_part(reader);
            }
        }
        Some(())
    }

    fn held_of(&self, node: usize, file: Shared) -> Option<&super::RemoteRef> {
        let worker = self.nodes.get(node)?.running.as_ref()?.refs.as_ref()?;
        worker.held.iter().find(|held| held.of == file)
    }

    fn request_part(&mut self, reader: usize) -> Option<()> {
        let transfer = self.slow_relays.transfer.as_mut()?;
        let (file, left) = (transfer.file, transfer.readers.get_mut(&reader)?);
        *left = left.checked_sub(1)?;
        self.call_object(reader, file, self.held_of(reader, file)?.local);
        Some(())
    }

    /// Pads the answers of the transfer's file to the size of a part.
    pub(super) fn pad_part(&self, of: Option<Shared>, mut answer: Vec<u8>) -> Vec<u8> {
        if self
            .slow_relays
            .transfer
            .as_ref()
            .is_some_and(|transfer| Some(transfer.file) == of)
        {
            answer.resize(PART_BYTES, 0);
        }
        answer
    }

    /// If an answer is a part, requests the next one, and returns the answer without its padding.
    pub(super) fn take_part<'a>(
        &mut self,
        reader: usize,
        of: Shared,
        answer: &'a [u8],
    ) -> Option<&'a [u8]> {
        if let Some(transfer) = self
            .slow_relays
            .transfer
            .as_mut()
            .filter(|transfer| transfer.file == of)
        {
            transfer.unanswered = transfer.unanswered.saturating_sub(1);
            self.request_part(reader);
        }
        answer
            .get(..size_of::<u64>())
            .filter(|_| answer.len() == PART_BYTES)
    }

    fn judge_transfer(&mut self) -> Option<()> {
        let transfer = self.slow_relays.transfer.take()?;
        let (carried, payload) = (self.net.slow_bytes(), transfer.payload_bytes());
        let Transfer {
            narrow, unanswered, ..
        } = transfer;
        let text = format!(
            "the line of node {narrow} carried {carried} bytes for {payload}, and {unanswered} parts are missing"
        );
        self.note_fault("slow relay", || text.clone());
        if unanswered > 0 || carried * 100 > payload * COST_MAX_PERCENT {
            self.record_violation(INVARIANT, text);
        }
        (0..self.nodes.len()).for_each(|far| self.speed_up(narrow, far));
        Some(())
    }
}
