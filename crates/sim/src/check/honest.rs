//! Invariant **no honest refusal**: a message that an honest node signed and offered once is never
//! refused as stale, replayed, forked or over quota. No record is lost, and no honest peer is blamed.
//!
//! Mail that its sender holds is on no link until it is fetched, and may be offered again after its
//! destination has it. The checker therefore also learns of signed messages from send results.
//!
//! A message that is offered again or rerouted may arrive a whole replay window early, which
//! legitimately makes the overtaken messages stale. Messages on one route never overtake each other.
//!
//! A node that goes back in time and has had a wrong clock can be refused as stale until it has learnt its peers'
//! positions, but not after the healing.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::lane::chunks::ChunkRefusal;
use overlane_core::replay::WINDOW_SLOTS;
use overlane_core::ring::RingRefusal;
use overlane_core::ring::bounds::LATE_MAX;
use overlane_core::transaction::VerifyError;
use overlane_core::{Class, Coded, StreamKey, TransactionDigest, TxId, replay};
use overlane_peer::Refusal;

use super::order::Path;
use super::{Checker, Map, Observation, Set, Signed};

#[derive(Default)]
pub(super) struct Honest {
    again: Map<StreamKey, BTreeSet<u64>>,
    /// Each stream's index in `streams`. `signed` stores that index and the sequence.
    numbers: Map<StreamKey, u32>,
    streams: Vec<StreamKey>,
    signed: Map<TransactionDigest, (u32, u64)>,
    /// Digests that were offered again before their stream and sequence were known.
    early: Set<TransactionDigest>,
    paths: Map<StreamKey, BTreeMap<u64, Path>>,
    arrived: Map<StreamKey, BTreeSet<u64>>,
    /// The chunks that were sent to each node.
    chunks: BTreeSet<(usize, (TxId, u32))>,
    /// How many repeated chunks each node may still refuse as duplicates.
    repeated_chunks: BTreeMap<usize, u64>,
    /// Whether nodes forward messages.
    routes: bool,
    /// Whether nodes exchange mail or group protocol messages.
    storage_workers: bool,
}

/// The faults that a refusing node has experienced.
#[derive(Debug, Clone, Copy)]
struct Circumstances {
    wrong_clock: bool,
    store_failed: bool,
    restarted: bool,
    restored: bool,
    gave_up: usize,
}

impl Honest {
    pub(super) fn new(routes: bool, storage_workers: bool) -> Self {
        Self {
            routes,
            storage_workers,
            ..Self::default()
        }
    }

    fn note_signed(&mut self, signed: Signed) {
        let Signed {
            stream, sequence, ..
        } = signed;
        let number = self.number_of(stream);
        self.signed.insert(signed.digest, (number, sequence));
        if self.early.remove(&signed.digest) {
            self.again.entry(stream).or_default().insert(sequence);
        }
    }

    fn number_of(&mut self, stream: StreamKey) -> u32 {
        let streams = &mut self.streams;
        *self.numbers.entry(stream).or_insert_with(|| {
            streams.push(stream);
            u32::try_from(streams.len() - 1).unwrap_or(u32::MAX)
        })
    }

    /// The stream and sequence of a message that is known to be signed.
    fn named(&self, digest: &TransactionDigest) -> Option<(StreamKey, u64)> {
        let &(number, sequence) = self.signed.get(digest)?;
        let stream = self.streams.get(usize::try_from(number).ok()?)?;
        Some((*stream, sequence))
    }

    fn offered_once(&self, stream: StreamKey, sequence: u64) -> bool {
        let again = self.again.get(&stream);
        !again.is_some_and(|again| again.contains(&sequence))
    }

    /// Whether a re-offered or rerouted message of the stream is at least a window ahead of this
    /// sequence.
    fn overtaken(&self, stream: StreamKey, sequence: u64) -> bool {
        let highest = self.again.get(&stream).and_then(BTreeSet::last);
        let window = u64::try_from(WINDOW_SLOTS).unwrap_or(u64::MAX);
        highest.is_some_and(|&highest| highest >= sequence.saturating_add(window))
            || self.took_another_route(stream, sequence)
    }

    /// Whether a message at least a window ahead of this sequence took a different route.
    fn took_another_route(&self, stream: StreamKey, sequence: u64) -> bool {
        let window = u64::try_from(WINDOW_SLOTS).unwrap_or(u64::MAX);
        let paths = self.paths.get(&stream);
        let path_of = |sequence| paths.and_then(|paths| paths.get(&sequence));
        let own = path_of(sequence);
        let from = sequence.saturating_add(window);
        let kept = matches!(stream.class, Class::Storage | Class::Application);
        if stream.class == Class::Control || self.storage_workers && kept {
            // Ring, mail and group messages are not dispatched, so their arrival is not observed.
            let mut above = paths.into_iter().flat_map(|paths| paths.range(from..));
            return above.any(|(_, path)| Some(path) != own);
        }
        let arrived = self.arrived.get(&stream).into_iter();
        let mut above = arrived.flat_map(|arrived| arrived.range(from..));
        above.any(|&of| path_of(of) != own)
    }

    /// Whether the message that has moved the window to `lowest` took a different route than this sequence. It may be
    /// admitted long before it is dispatched, and a frame of a service never is.
    fn is_window_rerouted(&self, stream: StreamKey, sequence: u64, lowest: u64) -> bool {
        let highest = lowest.saturating_add(WINDOW_SLOTS as u64 - 1);
        let path_of = |sequence| self.paths.get(&stream)?.get(&sequence);
        path_of(highest).is_some_and(|path| Some(path) != path_of(sequence))
    }

    /// Whether a chunk was sent to `node` twice. Each repetition explains one refusal.
    fn take_repeated_chunk(&mut self, node: usize) -> bool {
        let left = self.repeated_chunks.entry(node).or_default();
        left.checked_sub(1).map(|less| *left = less).is_some()
    }

    /// Whether this refusal is impossible in a correct network under these circumstances.
    fn is_wrong(&self, refusal: &Refusal, at: Circumstances) -> bool {
        let Circumstances {
            wrong_clock,
            store_failed,
            restarted,
            restored,
            gave_up,
        } = at;
        match refusal {
            Refusal::Replay(refusal) => match refusal {
                replay::Refusal::Replay { stream, sequence } => {
                    self.offered_once(*stream, *sequence)
                }
                replay::Refusal::Stale {
                    stream,
                    sequence,
                    lowest,
                } => {
                    self.offered_once(*stream, *sequence)
                        && !self.overtaken(*stream, *sequence)
                        && !self.is_window_rerouted(*stream, *sequence, *lowest)
                }
                replay::Refusal::StoreFailed { .. } => !store_failed,
                replay::Refusal::ClockSuspect { .. } => !wrong_clock,
                replay::Refusal::Fenced { .. } => !restored,
                // A message can expire while it waits for a stalled application.
                replay::Refusal::Expired { .. } => false,
                _ => true,
            },
            // Routes can fail or congest until the ring stabilises; the delivery checker covers the time
            // after healing. Without a ring, nodes send only directly.
            Refusal::Route { .. } => !self.routes,
            // Legitimate for a request that timed out long ago, or came from an earlier incarnation.
            Refusal::Ring(RingRefusal::Unasked { .. }) => !restarted && gave_up <= LATE_MAX,
            // Legitimate for a message of an earlier incarnation, or when two relays each report a copy.
            Refusal::UnknownReport { .. } => !restarted && self.again.is_empty(),
            Refusal::Verify(VerifyError::Life { .. } | VerifyError::Delegation { .. }) => {
                !wrong_clock
            }
            // A closed link delivered more complete frames than the node retains for it.
            Refusal::Orphaned => false,
            // A sender of single transactions cannot be told to wait.
            Refusal::QueueFull => false,
            _ => true,
        }
    }
}

impl Checker for Honest {
    fn law(&self) -> &'static str {
        "no honest refusal"
    }

    fn check(&mut self, _: u64, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::OnTheWire { signed, link, .. } => {
                self.note_signed(*signed);
                let paths = self.paths.entry(signed.stream).or_default();
                let path = paths.entry(signed.sequence).or_default();
                *path = path.then(*link);
            }
            Observation::Dispatched { signed, .. } => {
                let arrived = self.arrived.entry(signed.stream).or_default();
                arrived.insert(signed.sequence);
            }
            Observation::Receipt(signed) | Observation::Presigned(signed) => {
                self.note_signed(*signed)
            }
            Observation::OfferedAgain(digest) => match self.named(digest) {
                Some((stream, sequence)) => {
                    self.again.entry(stream).or_default().insert(sequence);
                }
                None => {
                    self.early.insert(*digest);
                }
            },
            Observation::Chunk { to, chunk } => {
                let is_new = self.chunks.insert((*to, *chunk));
                *self.repeated_chunks.entry(*to).or_default() += u64::from(!is_new);
            }
            Observation::Refused {
                node,
                peer,
                class,
                refusal,
                wrong_clock,
                store_failed,
                restarted,
                restored,
                gave_up,
            } => {
                let at = Circumstances {
                    wrong_clock: *wrong_clock,
                    store_failed: *store_failed,
                    restarted: *restarted,
                    restored: *restored,
                    gave_up: *gave_up,
                };
                let is_duplicate = matches!(refusal, Refusal::Chunk(ChunkRefusal::Finished))
                    && self.take_repeated_chunk(*node);
                if is_duplicate || !self.is_wrong(refusal, at) {
                    return Ok(());
                }
                return Err(format!(
                    "node {node} refused a frame of {peer} on its {class} lane: {}: {refusal}",
                    refusal.code()
                ));
            }
            Observation::Reverted { .. } => {}
            Observation::PeerBlamed { node, words } => {
                return Err(format!("node {node} blamed an honest peer: {words}"));
            }
            Observation::Evidence { node } => {
                return Err(format!("node {node} holds evidence against an honest node"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::{Did, NetworkId};

    use super::*;

    /// The verdict on a replay refusal of `signed`, after the given observations.
    fn judged(observation: &[Observation<'_>], signed: Signed) -> Result<(), String> {
        let mut honest = Honest::new(true, true);
        for observation in observation {
            honest.check(1, observation)?;
        }
        let refusal = Refusal::Replay(replay::Refusal::Replay {
            stream: signed.stream,
            sequence: signed.sequence,
        });
        let refused = Observation::Refused {
            node: 1,
            peer: signed.stream.origin,
            class: signed.stream.class,
            refusal: &refusal,
            wrong_clock: false,
            store_failed: false,
            restarted: false,
            restored: false,
            gave_up: 0,
        };
        honest.check(2, &refused)
    }

    #[test]
    fn only_a_repeated_chunk_may_be_refused_as_finished() {
        let mut honest = Honest::new(true, true);
        let refusal = Refusal::Chunk(ChunkRefusal::Finished);
        let refused = Observation::Refused {
            node: 1,
            peer: Did([1; 20]),
            class: Class::Application,
            refusal: &refusal,
            wrong_clock: false,
            store_failed: false,
            restarted: false,
            restored: false,
            gave_up: 0,
        };
        let chunk = (TxId([7; 16]), 0);
        let sent = Observation::Chunk { to: 1, chunk };
        honest.check(1, &sent).unwrap();
        assert!(honest.check(2, &refused).is_err());
        honest.check(3, &sent).unwrap();
        assert_eq!(honest.check(4, &refused), Ok(()));
        assert!(honest.check(5, &refused).is_err());
    }

    /// Mail that its sender holds is on no link until it is fetched. When the link returns, the
    /// application offers the same bytes again, and the destination correctly refuses the duplicate.
    #[test]
    fn law_a_second_copy_of_held_mail_blames_nobody() {
        let signed = Signed {
            stream: StreamKey {
                network: NetworkId(7),
                origin: Did([1; 20]),
                destination: Did([2; 20]),
                class: Class::Application,
            },
            sequence: 9,
            digest: TransactionDigest([3; 32]),
        };
        let (held, again) = (
            || Observation::Receipt(signed),
            || Observation::OfferedAgain(signed.digest),
        );
        let handed = Observation::Dispatched { node: 1, signed };
        assert_eq!(judged(&[held(), handed, again()], signed), Ok(()));
        assert_eq!(judged(&[again(), held()], signed), Ok(()));
        // Without a second offer, there is no duplicate to refuse.
        assert!(judged(&[held()], signed).is_err());
        let other = Observation::OfferedAgain(TransactionDigest([4; 32]));
        assert!(judged(&[other, held()], signed).is_err());
    }
}
