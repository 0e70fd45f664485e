//! The queues of outgoing messages, one per node.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_core::transaction::Data;
use overlane_logs::LogId;

use super::wire::{FRAME_HEAD_BYTES, FRAMES_BYTES, FRAMES_PER_MESSAGE, FrameBytes, WireMessage};
use super::{Effect, Groups, IN_HAND_MAX, LINES_MAX, STRAYS_MAX, WORDS_MAX, WORDS_MAX_BYTES};

/// The outgoing queue for one node.
#[derive(Debug, Default)]
pub(super) struct SendQueue {
    control: VecDeque<Data>,
    control_bytes: usize,
    /// The parts of bundles of past keys that are still to be sent. Together they may exceed the limit of `control`.
    bundle_parts: OrderedSet<(LogId, u8)>,
    /// A frame that did not fit in the previous message, and begins the next.
    pub(super) frame: Option<Vec<u8>>,
    /// The number of messages in flight.
    pub(super) in_flight: usize,
}

impl Groups {
    /// Queues a control message for a node of one of this node's groups. Returns whether there was
    /// room.
    pub(super) fn send(&mut self, to: Did, said: &WireMessage<'_>) -> bool {
        if !self.lines.contains_key(&to) && self.lines.len() >= LINES_MAX {
            self.counters.not_said += 1;
            return false;
        }
        let queue = self.lines.entry(to).or_default();
        match said.to_data() {
            Ok(data) if queue.has_room(&data) => {
                queue.control_bytes += data.as_bytes().len();
                queue.control.push_back(data);
                true
            }
            _ => {
                self.counters.not_said += 1;
                false
            }
        }
    }

    /// Queues further parts of a group's bundle, behind the control messages and ahead of the posts that need them.
    pub(super) fn send_bundle_parts(&mut self, to: Did, log: LogId, parts: Vec<u8>) {
        if let Some(queue) = self.lines.get_mut(&to) {
            queue
                .bundle_parts
                .extend(parts.into_iter().map(|part| (log, part)));
        }
    }

    /// Replies `NotHere` to a node that is on no roster here, without keeping state for it.
    pub(super) fn reject_stranger(&mut self, stranger: Did, log: LogId) {
        self.counters.turned_away += 1;
        self.answer_stranger(stranger, &WireMessage::NotHere(log));
    }

    /// Sends a reply without keeping state for its destination.
    pub(super) fn answer_stranger(&mut self, stranger: Did, reply: &WireMessage<'_>) {
        if self.strays >= STRAYS_MAX {
            return;
        }
        if let Ok(data) = reply.to_data() {
            self.strays += 1;
            let to = stranger;
            self.held.push(Effect::Say { to, data });
        }
    }

    /// Sends queued messages, up to each node's in-flight limit. It follows a flush, so everything
    /// that they report is durable.
    pub(super) fn pump(&mut self) {
        if self.failure.is_some() {
            return;
        }
        let with_queued = self.lines.iter().filter(|(_, queue)| queue.has_queued());
        let mut nodes: Vec<Did> = with_queued.map(|(did, _)| *did).collect();
        nodes.extend(self.logs.owing());
        nodes.sort_unstable();
        nodes.dedup();
        for to in nodes {
            while let Some(data) = self.next_message(to) {
                self.lines.entry(to).or_default().in_flight += 1;
                self.out.push_back(Effect::Say { to, data });
            }
            self.remove_idle_queue(to);
        }
    }

    /// Removes a node's queue if it is idle.
    pub(super) fn remove_idle_queue(&mut self, node: Did) {
        let done = |queue: &SendQueue| queue.in_flight == 0 && !queue.has_queued();
        if self.lines.get(&node).is_some_and(done) {
            self.lines.remove(&node);
        }
    }

    fn next_message(&mut self, to: Did) -> Option<Data> {
        let queue = self.lines.entry(to).or_default();
        if queue.in_flight >= IN_HAND_MAX {
            return None;
        }
        if let Some(message) = queue.control.pop_front() {
            queue.control_bytes = queue.control_bytes.saturating_sub(message.as_bytes().len());
            return Some(message);
        }
        while let Some((log, part)) = queue.bundle_parts.pop_first() {
            if let Some(group) = self.groups.get(&log)
                && let Some(signed) = group.keyring.shared_part(part)
                && let Ok(message) = WireMessage::Keys(signed).to_data()
            {
                return Some(message);
            }
        }
        let mut frames: Vec<Vec<u8>> = Vec::new();
        let mut bytes = 0;
        let mut next = queue.frame.take();
        while frames.len() < FRAMES_PER_MESSAGE {
            let frame = match next.take() {
                Some(frame) => frame,
                None => match self.logs.poll_transmit_to(&to) {
                    Ok(Some(transmit)) => transmit.frame,
                    Ok(None) => break,
                    Err(error) => {
                        self.fail(&error);
                        return None;
                    }
                },
            };
            let takes = frame.len() + FRAME_HEAD_BYTES;
            if bytes + takes > FRAMES_BYTES {
                if let Some(queue) = self.lines.get_mut(&to) {
                    queue.frame = Some(frame);
                }
                break;
            }
            bytes += takes;
            frames.push(frame);
        }
        if frames.is_empty() {
            return None;
        }
        self.note_pushes(&frames);
        let frames = frames.iter().map(|frame| FrameBytes(frame)).collect();
        let said = WireMessage::Frames(frames).to_data();
        said.inspect_err(|error| tracing::error!(%error, "log frames do not fit in a transaction"))
            .ok()
    }
}

impl SendQueue {
    fn has_room(&self, message: &Data) -> bool {
        let bytes = self.control_bytes.saturating_add(message.as_bytes().len());
        self.control.len() < WORDS_MAX && bytes <= WORDS_MAX_BYTES
    }

    /// Drops everything that is queued.
    pub(super) fn clear(&mut self) {
        self.control.clear();
        self.control_bytes = 0;
        self.bundle_parts.clear();
        self.frame = None;
    }

    fn has_queued(&self) -> bool {
        self.frame.is_some() || !self.control.is_empty() || !self.bundle_parts.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use overlane_core::NetworkId;
    use overlane_core::identity::{
        Account, DELEGATION_TTL_DEFAULT_MS, Delegatee, Delegation, Life, Signer, VerifyContext,
    };
    use overlane_logs::testkit::MemoryLogs;
    use zeroize::Zeroizing;

    use super::super::Own;
    use super::*;
    use crate::Now;

    const NOW: Now = Now {
        wall_ms: 1_900_000_000_000,
        steady_ms: 0,
    };

    fn groups() -> Groups {
        let account = Account::ed25519(Zeroizing::new([1; 32])).unwrap();
        let (network, now_ms) = (NetworkId(7), NOW.wall_ms);
        let life = Life {
            issued_ms: now_ms,
            ttl_ms: DELEGATION_TTL_DEFAULT_MS,
        };
        let delegatee = Delegatee::from_seed(Zeroizing::new([2; 32]));
        let delegation = Delegation::issue(&account, &delegatee, network, life).unwrap();
        let delegation = delegation.verify(&VerifyContext { network, now_ms });
        let signer = Signer::new(delegatee, delegation.unwrap()).unwrap();
        let own = Own {
            signer: Arc::new(signer),
            secret: None,
            seed: Zeroizing::new([3; 32]),
        };
        Groups::open(
            overlane_logs::AnyLogs::new(MemoryLogs::default()),
            own,
            Default::default(),
            NOW,
        )
        .unwrap()
    }

    /// A member requests a large roster repeatedly, and reads none.
    #[test]
    fn law_a_send_queue_is_bounded_in_bytes() {
        let mut groups = groups();
        let to = Did([7; 20]);
        let roster = vec![0; 50_000];
        let most = WORDS_MAX_BYTES / roster.len();
        for number in 0..WORDS_MAX {
            let said = groups.send(to, &WireMessage::Roster(&roster));
            assert_eq!(said, number < most, "{number}");
        }
        assert!(
            groups.send(to, &WireMessage::News(LogId([0; 32]))),
            "a short one fits"
        );
        assert_eq!(groups.counters.not_said, (WORDS_MAX - most) as u64);
        // Sent and dropped messages free their room.
        groups.pump();
        assert!(groups.send(to, &WireMessage::Roster(&roster)));
        groups.lost(to, "link/closed", NOW);
        for _ in 0..most {
            assert!(groups.send(to, &WireMessage::Roster(&roster)));
        }
    }
}
