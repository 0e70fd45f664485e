//! The remote nodes that references are shared with: each one's link in the tables, its epoch and
//! its outgoing queue.
//!
//! Invariant: a node's queue holds at most its unacknowledged frames, each once, and the newest
//! unnumbered message of each kind. The queue is dropped when the node becomes unreachable; the
//! tables' outbox still has the frames.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use overlane_core::Did;
use overlane_relay::refs::table::{LinkId, LocalObject};
use overlane_relay::refs::wire::{Epoch, Seq};

use super::{AskId, IN_HAND_MAX};

/// The state for one remote node.
#[derive(Debug)]
pub(super) struct Far {
    pub(super) did: Did,
    /// The highest epoch that has begun with this node.
    pub(super) floor: Epoch,
    /// Its bootstrap object, while an epoch lasts.
    pub(super) door: Option<LocalObject>,
    /// Whether there is a direct link.
    pub(super) linked: bool,
    /// Whether a route through relays is open.
    pub(super) relayed: bool,
    /// This node's request for an epoch, until the epoch begins.
    pub(super) asked: Option<Asked>,
    /// When an epoch last began at the remote node's request.
    pub(super) began_ms: Option<u64>,
    /// The highest sequence among its messages since this process started.
    pub(super) newest: u64,
    queue: Queue,
    in_hand: usize,
}

/// A request to begin an epoch.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) epoch: Epoch,
    pub(super) again_ms: u64,
    pub(super) until_ms: u64,
    /// The requests that wait for it, each with its ticket's secret.
    pub(super) waiting: Vec<(AskId, [u8; 32])>,
}

/// A queued message for one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Saying {
    Begin(Epoch),
    Begun(Epoch),
    Numbered(Seq, Arc<[u8]>),
    /// An unnumbered frame, with its tag.
    Other(u8, Arc<[u8]>),
}

#[derive(Debug, Default)]
struct Queue {
    line: VecDeque<Saying>,
    numbered: BTreeSet<Seq>,
}

impl Queue {
    fn push(&mut self, saying: Saying) {
        match &saying {
            Saying::Numbered(seq, _) => {
                if !self.numbered.insert(*seq) {
                    return;
                }
            }
            other => {
                let kind = other.kind();
                self.line.retain(|waiting| waiting.kind() != kind);
            }
        }
        self.line.push_back(saying);
    }

    fn pop(&mut self) -> Option<Saying> {
        let saying = self.line.pop_front()?;
        if let Saying::Numbered(seq, _) = &saying {
            self.numbered.remove(seq);
        }
        Some(saying)
    }
}

impl Saying {
    /// The kind within which a newer message replaces an older one.
    fn kind(&self) -> Option<u8> {
        match self {
            Self::Numbered(..) => None,
            Self::Begin(_) => Some(u8::MAX),
            Self::Begun(_) => Some(u8::MAX - 1),
            Self::Other(kind, _) => Some(*kind),
        }
    }

    /// Wraps a frame of the tables. An unnumbered frame has its tag in the second byte.
    pub(super) fn frame(seq: Option<Seq>, bytes: Arc<[u8]>) -> Self {
        match seq {
            Some(seq) => Self::Numbered(seq, bytes),
            None => Self::Other(bytes.get(1).copied().unwrap_or_default(), bytes),
        }
    }
}

impl Far {
    pub(super) fn new(did: Did, floor: Epoch, door: Option<LocalObject>) -> Self {
        Self {
            did,
            floor,
            door,
            linked: false,
            relayed: false,
            asked: None,
            began_ms: None,
            newest: 0,
            queue: Queue::default(),
            in_hand: 0,
        }
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.linked || self.relayed
    }

    /// Queues a message, if the node is reachable.
    pub(super) fn say(&mut self, saying: Saying) {
        if self.is_reachable() {
            self.queue.push(saying);
        }
    }

    /// The next message to send, unless too many are in flight.
    pub(super) fn next(&mut self) -> Option<Saying> {
        if !self.is_reachable() || self.in_hand >= IN_HAND_MAX {
            return None;
        }
        let saying = self.queue.pop()?;
        self.in_hand += 1;
        Some(saying)
    }

    /// A send finished, successfully or not.
    pub(super) fn said(&mut self) {
        self.in_hand = self.in_hand.saturating_sub(1);
    }

    /// Drops the queued messages.
    pub(super) fn forget_sayings(&mut self) {
        self.queue = Queue::default();
    }

    #[cfg(test)]
    fn waiting_sayings(&self) -> usize {
        self.queue.line.len()
    }
}

/// All remote nodes.
#[derive(Debug, Default)]
pub(super) struct Book {
    fars: BTreeMap<LinkId, Far>,
    by_did: BTreeMap<Did, LinkId>,
    next_link: u32,
}

impl Book {
    /// Adds a node that was loaded from the store.
    pub(super) fn load(&mut self, link: LinkId, far: Far) {
        self.next_link = self.next_link.max(link.0.saturating_add(1));
        self.by_did.insert(far.did, link);
        self.fars.insert(link, far);
    }

    /// Adds a new node, under a link id that this process has not used.
    pub(super) fn add(&mut self, did: Did) -> LinkId {
        let link = LinkId(self.next_link);
        self.load(link, Far::new(did, Epoch(0), None));
        link
    }

    pub(super) fn remove(&mut self, link: LinkId) {
        if let Some(far) = self.fars.remove(&link) {
            self.by_did.remove(&far.did);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.fars.len()
    }

    pub(super) fn link(&self, did: Did) -> Option<LinkId> {
        self.by_did.get(&did).copied()
    }

    pub(super) fn far(&self, link: LinkId) -> Option<&Far> {
        self.fars.get(&link)
    }

    pub(super) fn far_mut(&mut self, link: LinkId) -> Option<&mut Far> {
        self.fars.get_mut(&link)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LinkId, &Far)> {
        self.fars.iter().map(|(&link, far)| (link, far))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (LinkId, &mut Far)> {
        self.fars.iter_mut().map(|(&link, far)| (link, far))
    }

    /// When the next request for an epoch must be retried or abandoned.
    pub(super) fn due_ms(&self) -> Option<u64> {
        let asked = self.fars.values().filter_map(|far| far.asked.as_ref());
        asked.map(|asked| asked.again_ms.min(asked.until_ms)).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(tag: u8) -> Arc<[u8]> {
        Arc::from([0x84, tag, 0])
    }

    #[test]
    fn law_said_within_bounds_each_frame_waits_once_and_newer_words_replace_older() {
        let mut far = Far::new(Did([1; 20]), Epoch(1), None);
        far.say(Saying::Begin(Epoch(1)));
        assert_eq!(far.waiting_sayings(), 0, "nobody hears");
        far.linked = true;
        for _ in 0..3 {
            for seq in 1..=2 {
                far.say(Saying::frame(Some(Seq(seq)), frame(0)));
            }
            for tag in 1..=3 {
                far.say(Saying::frame(None, frame(tag)));
            }
            far.say(Saying::Begin(Epoch(1)));
            far.say(Saying::Begun(Epoch(1)));
        }
        assert_eq!(far.waiting_sayings(), 7);
        assert_eq!(far.next(), Some(Saying::Numbered(Seq(1), frame(0))));
        far.say(Saying::frame(Some(Seq(1)), frame(0)));
        assert_eq!(
            far.waiting_sayings(),
            7,
            "it is on its way, so it may wait again"
        );
        for _ in 1..IN_HAND_MAX {
            far.say(Saying::Begin(Epoch(1)));
            let _ = far.next();
        }
        far.say(Saying::Begin(Epoch(1)));
        for seq in 10..40 {
            far.say(Saying::frame(Some(Seq(seq)), frame(0)));
        }
        while far.next().is_some() {}
        assert!(far.waiting_sayings() > 0, "what is on its way is bounded");
        far.said();
        assert!(far.next().is_some());
        far.forget_sayings();
        assert_eq!(far.waiting_sayings(), 0);
    }
}
