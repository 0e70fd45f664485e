//! Message traces: the steps that this node observed for each recent transaction.
//!
//! Traces live in memory and serve only diagnosis. A transaction has one only if it was signed here
//! or verified, so a stranger cannot forge another account's trace. Forwarded messages have their
//! own buffer, and so do the node's own protocols (ring, references, groups and mail), so neither
//! evicts the application's traces. [`STORIES_MAX`] bounds each buffer and [`STORY_STEPS_MAX`] each
//! trace. Evictions are counted.

use foldhash::HashMap;
use overlane_core::e2e::live::LiveFrame;
use overlane_core::identity::Verified;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::Verdict;
use overlane_core::ring::WhyUnreachable;
use overlane_core::transaction::{HOP_BUDGET_MAX, Payload};
use overlane_core::{Class, Did, StreamKey, TransactionDigest};
use overlane_relay::inbox::OutcomeKind;

use crate::mail::is_mail_protocol;
use crate::outbound::FORWARDED;
use crate::{LinkId, Now, Peer, PlaceId, Receipt, SendId};

/// The maximum number of traces in each of three buffers: the application's messages, the node's
/// own protocols, and forwarded messages. The oldest trace is evicted first.
pub const STORIES_MAX: usize = 2_048;

/// The maximum number of steps in a trace. It keeps the first steps and the latest, and counts the
/// rest.
pub const STORY_STEPS_MAX: usize = 24;

/// The lowest send id of the node's own protocols.
const OWN_IDS: u64 = 1 << 60;

/// One step in a message's trace.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// It was signed here, under a sequence that a durable lease covers.
    Signed,
    /// It was retransmitted here.
    OfferedAgain,
    /// It was routed to this neighbour, in this class's lane.
    Way {
        /// The next hop, which may be the destination.
        neighbour: Did,
        /// The lane's class.
        class: Class,
    },
    /// A link's lane took it.
    InLane {
        /// The link.
        link: LinkId,
        /// The link's peer, if it is still known.
        peer: Option<Did>,
    },
    /// It was not sent.
    NotSent {
        /// The error code.
        code: &'static str,
    },
    /// A relay reported it as undeliverable.
    Unreachable {
        /// The node at which its route ended.
        reporter: Did,
        /// The reason.
        why: WhyUnreachable,
    },
    /// Its destination confirmed admitting it.
    Delivered,
    /// A holder sent a signed receipt for it.
    Held {
        /// The holder.
        by: Did,
        /// Until when, in milliseconds since the Unix epoch.
        until_ms: u64,
    },
    /// No node holds it.
    NotHeld {
        /// The error code.
        code: &'static str,
    },
    /// A holder reported its outcome.
    Ended {
        /// The reporting holder.
        by: Did,
        /// The outcome.
        kind: OutcomeKind,
    },
    /// It arrived over a link, and was verified.
    Came {
        /// The neighbour that brought it.
        from: Did,
        /// The number of hops so far, according to the last one.
        hops: u8,
    },
    /// It was fetched as mail.
    CameAsMail {
        /// The holder that had it.
        holder: Did,
    },
    /// It was admitted, durably.
    Admitted {
        /// The replay window's verdict.
        verdict: Verdict,
    },
    /// It is in custody, durably, and waits for the application to take it.
    InCustody,
    /// It was refused here.
    Refused {
        /// The code of the refusal, which names the bound or the verdict.
        code: &'static str,
    },
    /// It was handed to the application's queue.
    HandedOver,
    /// The application took it.
    Taken,
}

/// A message trace: the steps that this node observed for one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Story {
    /// Its digest.
    pub digest: TransactionDigest,
    /// Its stream.
    pub stream: StreamKey,
    /// Its sequence in the stream.
    pub sequence: u64,
    /// The steps, each with its wall clock time in Unix milliseconds.
    pub steps: Vec<(u64, Step)>,
    /// The number of steps omitted between the last two.
    pub left_out: u64,
}

/// A query for message traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoryOf {
    /// The one with this digest.
    Digest(TransactionDigest),
    /// Those from or to this account with this sequence, in one class. Without a class, it selects
    /// the application's messages of any class.
    Sequence(Did, u64, Option<Class>),
}

impl StoryOf {
    /// Whether a transaction matches the query.
    pub fn is(&self, stream: &StreamKey, sequence: u64, digest: TransactionDigest) -> bool {
        match self {
            Self::Digest(of) => *of == digest,
            Self::Sequence(did, of, class) => {
                let ends = stream.origin == *did || stream.destination == *did;
                *of == sequence && ends && class.is_none_or(|class| class == stream.class)
            }
        }
    }
}

/// A ring of traces. A new trace takes over the slot and the memory of the oldest.
#[derive(Debug, Default)]
struct TraceBuffer {
    stories: Vec<Story>,
    slots: HashMap<TransactionDigest, usize>,
    oldest: usize,
}

impl TraceBuffer {
    fn get(&self, digest: &TransactionDigest) -> Option<&Story> {
        self.stories.get(*self.slots.get(digest)?)
    }

    fn get_mut(&mut self, digest: &TransactionDigest) -> Option<&mut Story> {
        self.stories.get_mut(*self.slots.get(digest)?)
    }

    /// Adds a step. Returns whether the oldest trace was evicted for it.
    fn add(&mut self, (stream, sequence, digest): TraceKey, step: Step, at_ms: u64) -> bool {
        if let Some(story) = self.get_mut(&digest) {
            story.add(step, at_ms);
            return false;
        }
        let mut story = Story {
            digest,
            stream,
            sequence,
            steps: Vec::new(),
            left_out: 0,
        };
        let is_full = self.stories.len() >= STORIES_MAX;
        let Some(oldest) = self.stories.get_mut(self.oldest).filter(|_| is_full) else {
            story.add(step, at_ms);
            self.slots.insert(digest, self.stories.len());
            self.stories.push(story);
            return false;
        };
        self.slots.remove(&oldest.digest);
        self.slots.insert(digest, self.oldest);
        self.oldest = (self.oldest + 1) % STORIES_MAX;
        story.steps = std::mem::take(&mut oldest.steps);
        story.steps.clear();
        story.add(step, at_ms);
        *oldest = story;
        true
    }
}

impl Story {
    fn add(&mut self, step: Step, at_ms: u64) {
        if self.steps.len() >= STORY_STEPS_MAX {
            self.steps.pop();
            self.left_out = self.left_out.saturating_add(1);
        }
        self.steps.push((at_ms, step));
    }
}

/// Identifies a transaction by its stream, sequence and digest.
pub(crate) type TraceKey = (StreamKey, u64, TransactionDigest);

/// The trace buffers.
#[derive(Debug, Default)]
pub(crate) struct Traces {
    own: TraceBuffer,
    internal: TraceBuffer,
    carried: TraceBuffer,
    /// The transactions that hold a dispatch slot.
    places: OrderedMap<PlaceId, TraceKey>,
}

pub(crate) fn trace_key(payload: &Verified<Payload>) -> TraceKey {
    (payload.stream(), payload.sequence(), payload.digest())
}

pub(crate) fn trace_key_in(receipt: &Receipt) -> TraceKey {
    (receipt.stream, receipt.sequence, receipt.digest)
}

impl Peer {
    /// The message traces that match a query, this node's own first.
    pub fn stories(&self, of: StoryOf) -> Vec<&Story> {
        let Traces {
            own,
            internal,
            carried,
            places: _,
        } = &self.stories;
        // A query without a class leaves out the node's own protocols.
        let asked = !matches!(of, StoryOf::Sequence(_, _, None));
        let buffers = [Some(own), Some(internal).filter(|_| asked), Some(carried)];
        let buffers = buffers.into_iter().flatten();
        let all = buffers.flat_map(|buffer| &buffer.stories);
        all.filter(|it| of.is(&it.stream, it.sequence, it.digest))
            .collect()
    }

    /// The number of message traces in all buffers.
    pub fn stories_remembered(&self) -> usize {
        let Traces {
            own,
            internal,
            carried,
            places: _,
        } = &self.stories;
        own.stories.len() + internal.stories.len() + carried.stories.len()
    }

    /// Records a step.
    pub(crate) fn note_step(&mut self, of: TraceKey, step: Step, now: Now) {
        let (stream, _, digest) = of;
        let is_internal = self.stories.internal.slots.contains_key(&digest);
        self.note_in_buffer(of, is_internal || stream.class == Class::Control, step, now);
    }

    fn note_in_buffer(&mut self, of: TraceKey, is_internal: bool, step: Step, now: Now) {
        let (stream, ..) = of;
        let own = stream.origin == self.did || stream.destination == self.did;
        let buffer = match (own, is_internal) {
            (_, true) => &mut self.stories.internal,
            (true, false) => &mut self.stories.own,
            (false, false) => &mut self.stories.carried,
        };
        if buffer.add(of, step, now.wall_ms) {
            let forgotten = &mut self.counters.stories_forgotten;
            *forgotten = forgotten.saturating_add(1);
        }
    }

    /// Whether a transaction was signed here recently and has not been in a lane yet.
    pub(crate) fn is_unsent(&self, digest: &TransactionDigest) -> bool {
        let buffers = [&self.stories.own, &self.stories.internal];
        let story = buffers.iter().find_map(|buffer| buffer.get(digest));
        story.is_some_and(|story| {
            let mut steps = story.steps.iter().map(|(_, step)| step);
            matches!(steps.next(), Some(Step::Signed))
                && steps.all(|step| matches!(step, Step::Way { .. }))
        })
    }

    /// Records a step of a transaction that already has a trace.
    pub(crate) fn note_later(&mut self, digest: TransactionDigest, step: Step, now: Now) {
        let Traces { own, internal, .. } = &mut self.stories;
        if let Some(story) = internal.get_mut(&digest).or_else(|| own.get_mut(&digest)) {
            story.add(step, now.wall_ms);
        }
    }

    /// Records a step of a send. The ids of the node's own protocols begin at [`OWN_IDS`].
    pub(crate) fn note_send(&mut self, id: SendId, receipt: &Receipt, step: Step, now: Now) {
        let is_internal =
            id.0 >= OWN_IDS && id != FORWARDED && !self.services.delivery.carries_message(id);
        let control = receipt.stream.class == Class::Control;
        self.note_in_buffer(trace_key_in(receipt), is_internal || control, step, now);
    }

    /// Records that a verified payload arrived over a link.
    pub(crate) fn note_received(&mut self, from: Did, payload: &Verified<Payload>, now: Now) {
        let made = HOP_BUDGET_MAX.saturating_sub(payload.relay().hop_budget);
        let hops = made.saturating_add(1);
        let control = payload.stream().class == Class::Control;
        let is_internal = control
            || LiveFrame::is_claimed_by(&payload.message())
            || is_mail_protocol(&payload.message())
            || self.services.delivery.is_own(&payload.message());
        self.note_in_buffer(
            trace_key(payload),
            is_internal,
            Step::Came { from, hops },
            now,
        );
    }

    /// Records that a message was dispatched in this slot.
    pub(crate) fn note_dispatched(&mut self, place: PlaceId, of: TraceKey, now: Now) {
        self.stories.places.insert(place, of);
        self.note_step(of, Step::HandedOver, now);
    }

    /// Records that the application consumed the message in this slot.
    pub(crate) fn note_taken(&mut self, place: PlaceId, now: Now) {
        if let Some(of) = self.stories.places.remove(&place) {
            self.note_step(of, Step::Taken, now);
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::NetworkId;

    use super::*;

    fn trace_key(number: u64) -> TraceKey {
        let stream = StreamKey {
            network: NetworkId(1),
            origin: Did([1; 20]),
            destination: Did([2; 20]),
            class: Class::Application,
        };
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_be_bytes());
        (stream, number, TransactionDigest(digest))
    }

    #[test]
    fn a_full_buffer_evicts_the_oldest_trace() {
        let mut buffer = TraceBuffer::default();
        let max = u64::try_from(STORIES_MAX).unwrap();
        for number in 0..max {
            assert!(!buffer.add(trace_key(number), Step::Signed, number));
        }
        // A step of an existing trace evicts nothing.
        assert!(!buffer.add(trace_key(0), Step::Taken, max));
        assert!(buffer.add(trace_key(max), Step::Signed, max));
        assert!(!buffer.slots.contains_key(&trace_key(0).2));
        assert!(buffer.slots.contains_key(&trace_key(1).2));
        assert_eq!(buffer.stories.len(), STORIES_MAX);
        assert_eq!(buffer.stories.len(), buffer.slots.len());
    }

    #[test]
    fn a_long_trace_keeps_its_first_and_latest_steps() {
        let mut buffer = TraceBuffer::default();
        let steps = u64::try_from(STORY_STEPS_MAX).unwrap() + 10;
        for at_ms in 0..steps {
            buffer.add(trace_key(1), Step::OfferedAgain, at_ms);
        }
        let story = buffer.get(&trace_key(1).2).unwrap();
        assert_eq!((story.steps.len(), story.left_out), (STORY_STEPS_MAX, 10));
        let at = |it: Option<&(u64, Step)>| it.map(|it| it.0);
        assert_eq!(at(story.steps.first()), Some(0));
        assert_eq!(at(story.steps.last()), Some(steps - 1));
    }

    #[test]
    fn a_sequence_query_matches_either_end() {
        let (stream, sequence, digest) = trace_key(7);
        for (of, is) in [
            (StoryOf::Sequence(Did([1; 20]), 7, None), true),
            (StoryOf::Sequence(Did([2; 20]), 7, None), true),
            (StoryOf::Sequence(Did([3; 20]), 7, None), false),
            (StoryOf::Sequence(Did([1; 20]), 8, None), false),
            (
                StoryOf::Sequence(Did([1; 20]), 7, Some(Class::Application)),
                true,
            ),
            (
                StoryOf::Sequence(Did([1; 20]), 7, Some(Class::Control)),
                false,
            ),
            (StoryOf::Digest(digest), true),
            (StoryOf::Digest(TransactionDigest([9; 32])), false),
        ] {
            assert_eq!(of.is(&stream, sequence, digest), is, "{of:?}");
        }
    }
}
