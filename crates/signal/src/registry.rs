//! The table of a node's links, which decides between competing links to one peer.
//!
//! It is used under a lock and never blocks. It limits the handshakes in each direction and the
//! linked peers, and so the open sockets. No single [`Source`] can fill the slots for incoming
//! handshakes or links.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::signal::Source;

pub use super::reason::{EndReason, HandshakeError};
use super::rule::Mark;
use crate::LinkId;

/// A running link, as far as the registry needs one.
pub trait Handle {
    /// Why a link ends; a transport may have reasons of its own.
    type Reason: From<EndReason>;

    /// Closes it gracefully, for a local reason.
    fn end(&self, reason: Self::Reason);

    /// Aborts it.
    fn cut(&self, reason: Self::Reason);
}

impl<H: Handle> Handle for Arc<H> {
    type Reason = H::Reason;

    fn end(&self, reason: H::Reason) {
        H::end(self, reason);
    }

    fn cut(&self, reason: H::Reason) {
        H::cut(self, reason);
    }
}

/// The state of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Its session is not open.
    Opening,
    /// Its session is open.
    Up,
    /// It is superseded or closing.
    Leaving,
}

/// Who began a handshake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// This node offered.
    Outbound,
    /// The peer offered, from this source.
    Inbound(Source),
}

impl Direction {
    /// Whether both count against the same limit.
    const fn shares_limit_with(self, other: Self) -> bool {
        matches!(
            (self, other),
            (Self::Outbound, Self::Outbound) | (Self::Inbound(_), Self::Inbound(_))
        )
    }
}

#[derive(Debug)]
struct Entry<H> {
    direction: Direction,
    stage: Stage,
    peer: Option<(Did, Mark)>,
    /// Set once the session runs.
    link: Option<H>,
}

impl<H: Handle> Entry<H> {
    fn end(&mut self, reason: H::Reason) {
        self.stage = Stage::Leaving;
        if let Some(link) = &self.link {
            link.end(reason);
        }
    }
}

/// All links of a node that have a socket.
#[derive(Debug)]
pub struct Registry<H> {
    peers_max: usize,
    handshakes_max: usize,
    last: u64,
    shutting_down: bool,
    entries: OrderedMap<LinkId, Entry<H>>,
    /// The entries of each authenticated peer.
    by_peer: OrderedMap<Did, Vec<LinkId>>,
}

impl<H: Handle + Clone> Registry<H> {
    /// An empty registry. `handshakes_max` applies to each direction.
    pub fn new(peers_max: usize, handshakes_max: usize) -> Self {
        Self {
            peers_max,
            handshakes_max,
            last: 0,
            shutting_down: false,
            entries: OrderedMap::new(),
            by_peer: OrderedMap::new(),
        }
    }

    /// Takes a handshake slot, and returns the id of the link that may result.
    pub fn begin(&mut self, direction: Direction) -> Result<LinkId, HandshakeError> {
        if self.shutting_down {
            return Err(HandshakeError::ShuttingDown);
        }
        // A closing link holds its socket until it has ended. It counts here, so that repeated
        // offers cannot make the number of sockets grow.
        let pending = self.entries.values();
        let pending = pending.filter(|entry| entry.stage != Stage::Up);
        let pending = pending.map(|entry| entry.direction);
        let used = pending
            .clone()
            .filter(|of| of.shares_limit_with(direction))
            .count();
        let max = self.handshakes_max;
        if used >= max {
            return Err(HandshakeError::HandshakesFull { max });
        }
        let held = pending.filter(|&of| of == direction).count();
        if let Direction::Inbound(source) = direction
            && !source.may_take(held, used, max)
        {
            let places = "handshakes";
            return Err(HandshakeError::ShareFull { held, places });
        }
        self.last += 1;
        let id = LinkId(self.last);
        let entry = Entry {
            direction,
            stage: Stage::Opening,
            peer: None,
            link: None,
        };
        self.entries.insert(id, entry);
        Ok(id)
    }

    /// Charges an incoming handshake, and its link, to another source from now on.
    pub fn charge_to(&mut self, id: LinkId, source: Source) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.direction = Direction::Inbound(source);
        }
    }

    /// Checks whether a handshake with this peer may continue, without changing anything.
    pub fn may_admit(&self, id: LinkId, peer: Did, mark: Mark) -> Result<(), HandshakeError> {
        if self.shutting_down {
            return Err(HandshakeError::ShuttingDown);
        }
        if self.stands_against(id, peer, mark).is_some() {
            return Err(HandshakeError::Crossed { peer });
        }
        let used = self.by_peer.len() - usize::from(self.by_peer.contains_key(&peer));
        let max = self.peers_max;
        if used >= max {
            return Err(HandshakeError::LinksFull { max });
        }
        let direction = self.entries.get(&id).map(|entry| entry.direction);
        if let Some(Direction::Inbound(source)) = direction
            && source != Source::Local
        {
            let held = self.other_peers(peer, Direction::Inbound(source));
            if !source.may_take(held, used, max) {
                let places = "links";
                return Err(HandshakeError::ShareFull { held, places });
            }
        }
        Ok(())
    }

    /// Records a handshake's authenticated peer. It ends competing handshakes that it beats, and
    /// fails if another link beats it.
    pub fn admit(&mut self, id: LinkId, peer: Did, mark: Mark) -> Result<(), HandshakeError> {
        self.may_admit(id, peer, mark)?;
        self.replace(id, peer, Stage::Opening);
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.peer = Some((peer, mark));
            self.by_peer.entry(peer).or_default().push(id);
        }
        Ok(())
    }

    /// Attaches the running session of an admitted handshake.
    ///
    /// # Errors
    /// It was superseded meanwhile.
    pub fn attach(&mut self, id: LinkId, peer: Did, link: H) -> Result<(), HandshakeError> {
        if self.shutting_down {
            return Err(HandshakeError::ShuttingDown);
        }
        let entry = self
            .entries
            .get_mut(&id)
            .ok_or(HandshakeError::Unknown(id))?;
        if entry.stage == Stage::Leaving {
            return Err(HandshakeError::Crossed { peer });
        }
        entry.link = Some(link);
        Ok(())
    }

    /// The session is open. It supersedes every other link to the same peer, or else is superseded
    /// and ends. Returns whether it is up.
    pub fn up(&mut self, id: LinkId) -> bool {
        let admitted = self
            .entries
            .get(&id)
            .filter(|entry| entry.stage == Stage::Opening);
        let Some((peer, mark)) = admitted.and_then(|entry| entry.peer) else {
            return false;
        };
        if let Some(by) = self.stands_against(id, peer, mark) {
            self.leave(id, EndReason::Replaced { by }.into());
            return false;
        }
        self.replace(id, peer, Stage::Opening);
        self.replace(id, peer, Stage::Up);
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.stage = Stage::Up;
        }
        true
    }

    /// Closes every link, and refuses new ones.
    pub fn shut_down(&mut self) {
        self.shutting_down = true;
        for entry in self.entries.values_mut() {
            entry.end(EndReason::ShuttingDown.into());
        }
    }

    /// Closes a link gracefully.
    pub fn leave(&mut self, id: LinkId, reason: H::Reason) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.end(reason);
        }
    }

    /// Aborts a link.
    pub fn cut(&mut self, id: LinkId, reason: H::Reason) {
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.stage = Stage::Leaving;
            if let Some(link) = &entry.link {
                link.cut(reason);
            }
        }
    }

    /// Removes a link or handshake that has ended.
    pub fn remove(&mut self, id: LinkId) {
        if let Some((peer, _)) = self.entries.remove(&id).and_then(|entry| entry.peer)
            && let Some(ids) = self.by_peer.get_mut(&peer)
        {
            ids.retain(|it| *it != id);
            if ids.is_empty() {
                self.by_peer.remove(&peer);
            }
        }
    }

    /// The handle of a running link, even a closing one.
    pub fn link(&self, id: LinkId) -> Option<H> {
        self.entries.get(&id)?.link.clone()
    }

    /// The link that is up to `peer`.
    pub fn up_to(&self, peer: Did) -> Option<LinkId> {
        let is_up = |id: &LinkId| self.entries.get(id).is_some_and(|it| it.stage == Stage::Up);
        self.by_peer.get(&peer)?.iter().copied().find(is_up)
    }

    /// The direction of the handshake with `peer` that is in progress.
    pub(crate) fn opening_to(&self, peer: Did) -> Option<Direction> {
        let ids = self.by_peer.get(&peer)?;
        let mut entries = ids.iter().filter_map(|id| self.entries.get(id));
        let opening = entries.find(|entry| entry.stage == Stage::Opening)?;
        Some(opening.direction)
    }

    /// Whether an offer of this node has no answer yet. Only the answer tells the registry its peer.
    pub(crate) fn has_unanswered_offer(&self) -> bool {
        let mut entries = self.entries.values();
        entries.any(|entry| {
            (entry.direction, entry.stage) == (Direction::Outbound, Stage::Opening)
                && entry.peer.is_none()
        })
    }

    /// Whether some link to `peer` is up or may come up.
    pub fn may_reach(&self, peer: Did) -> bool {
        self.entries.values().any(|entry| {
            entry.stage != Stage::Leaving && entry.peer.is_none_or(|(did, _)| did == peer)
        })
    }

    /// All links whose session runs, with their stage.
    pub fn links(&self) -> Vec<(H, Stage)> {
        let entries = self.entries.values();
        entries
            .filter_map(|entry| Some((entry.link.clone()?, entry.stage)))
            .collect()
    }

    /// The number of other peers with a link, open or not, in this direction.
    fn other_peers(&self, peer: Did, direction: Direction) -> usize {
        let entries = self.entries.values().filter(|it| it.direction == direction);
        let mut others: Vec<Did> = entries.filter_map(|it| Some(it.peer?.0)).collect();
        others.sort_unstable();
        others.dedup();
        others.iter().filter(|&&did| did != peer).count()
    }

    /// Another link to `peer`, open or not, that beats one with this mark.
    fn stands_against(&self, id: LinkId, peer: Did, mark: Mark) -> Option<LinkId> {
        // A link from a time when the clock was ahead would otherwise outrank every later one.
        let outranks = |it: Mark| it.stands_against(&mark) && !it.is_misdated_beside(&mark);
        let stands = |entry: &Entry<H>| {
            entry.stage != Stage::Leaving
                && entry
                    .peer
                    .is_some_and(|(did, theirs)| did == peer && outranks(theirs))
        };
        let mut entries = self.entries.iter();
        let found = entries.find(|&(&other, entry)| other != id && stands(entry));
        found.map(|(&other, _)| other)
    }

    /// Ends the other links to `peer` at `stage`.
    fn replace(&mut self, by: LinkId, peer: Did, stage: Stage) {
        for (&id, entry) in &mut self.entries {
            let same = entry.peer.is_some_and(|(did, _)| did == peer);
            if id != by && same && entry.stage == stage {
                entry.end(EndReason::Replaced { by }.into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEERS: usize = 3;
    const HANDSHAKES: usize = 2;

    const HERE: Direction = Direction::Inbound(Source::Local);

    impl Handle for () {
        type Reason = EndReason;

        fn end(&self, _: EndReason) {}

        fn cut(&self, _: EndReason) {}
    }

    fn registry() -> Registry<()> {
        Registry::<()>::new(PEERS, HANDSHAKES)
    }

    fn did(number: u8) -> Did {
        Did([number; 20])
    }

    fn mark(offerer: u8, issued_ms: u64) -> Mark {
        Mark {
            offerer: did(offerer),
            issued_ms,
            nonce: [0; 32],
        }
    }

    fn link_up(registry: &mut Registry<()>, peer: u8, mark: Mark) -> LinkId {
        let id = registry.begin(HERE).unwrap();
        registry.admit(id, did(peer), mark).unwrap();
        assert!(registry.up(id));
        id
    }

    #[test]
    fn half_open_handshakes_are_bounded_in_each_direction() {
        let mut registry = registry();
        let ids: Vec<_> = (0..HANDSHAKES)
            .map(|_| registry.begin(HERE).unwrap())
            .collect();
        let full = HandshakeError::HandshakesFull { max: HANDSHAKES };
        assert_eq!(registry.begin(HERE), Err(full));
        assert!(registry.begin(Direction::Outbound).is_ok());
        registry.remove(ids[0]);
        assert!(registry.begin(HERE).is_ok());
    }

    #[test]
    fn law_one_source_cannot_fill_the_handshakes() {
        let from = |last| Direction::Inbound(Source::V4([192, 0, 2, last]));
        let mut registry = Registry::<()>::new(PEERS, 8);
        let begun: Vec<_> = (0..4).map(|_| registry.begin(from(1)).unwrap()).collect();
        let (held, places) = (4, "handshakes");
        let refused = Err(HandshakeError::ShareFull { held, places });
        assert_eq!(registry.begin(from(1)), refused);
        let other = registry.begin(from(2)).unwrap();
        assert!(registry.begin(from(3)).is_ok());
        assert!(registry.begin(Direction::Outbound).is_ok());
        // A link that is up holds no handshake slot.
        registry.admit(other, did(2), mark(2, 0)).unwrap();
        assert!(registry.up(other));
        registry.remove(begun[0]);
        assert!(registry.begin(from(1)).is_ok());
    }

    #[test]
    fn law_identities_minted_at_one_source_leave_links_to_others() {
        let from = |last| Direction::Inbound(Source::V4([192, 0, 2, last]));
        let mut registry = Registry::<()>::new(4, HANDSHAKES);
        let mut link = |direction, peer| {
            let id = registry.begin(direction).unwrap();
            let admitted = registry.admit(id, did(peer), mark(peer, u64::from(peer)));
            match admitted {
                Ok(()) => assert!(registry.up(id)),
                Err(_) => registry.remove(id),
            }
            admitted
        };
        assert_eq!(link(from(1), 1), Ok(()));
        assert_eq!(link(from(1), 2), Ok(()));
        let (held, places) = (2, "links");
        let refused = Err(HandshakeError::ShareFull { held, places });
        assert_eq!(link(from(1), 3), refused);
        assert_eq!(link(from(2), 3), Ok(()));
        // An outbound link counts against no source's share.
        assert_eq!(link(Direction::Outbound, 4), Ok(()));
    }

    #[test]
    fn members_behind_one_address_may_take_every_link() {
        let mut registry = registry();
        for peer in 1..=PEERS as u8 {
            let address = Source::V4([192, 0, 2, 1]);
            let id = registry.begin(Direction::Inbound(address)).unwrap();
            registry.charge_to(id, Source::Carrier(did(peer)));
            registry.admit(id, did(peer), mark(peer, 0)).unwrap();
            assert!(registry.up(id));
        }
        // A link that ends frees its slot.
        registry.remove(registry.up_to(did(1)).unwrap());
        link_up(&mut registry, 9, mark(9, 0));
    }

    #[test]
    fn peers_are_bounded_and_a_linked_one_may_link_again() {
        let mut registry = registry();
        for peer in 1..=PEERS as u8 {
            link_up(&mut registry, peer, mark(peer, 0));
        }
        let id = registry.begin(HERE).unwrap();
        let full = HandshakeError::LinksFull { max: PEERS };
        assert_eq!(registry.admit(id, did(9), mark(9, 0)), Err(full));
        assert_eq!(registry.admit(id, did(1), mark(1, 1)), Ok(()));
    }

    #[test]
    fn link_ids_are_never_reused() {
        let mut registry = registry();
        let mut last = LinkId(0);
        for _ in 0..10 {
            let id = registry.begin(Direction::Outbound).unwrap();
            assert!(id > last);
            registry.remove(id);
            last = id;
        }
    }

    #[test]
    fn a_link_dated_by_a_clock_that_was_ahead_is_replaced() {
        let mut registry = registry();
        link_up(&mut registry, 1, mark(1, 86_400_000));
        let new = link_up(&mut registry, 1, mark(1, 0));
        assert_eq!(registry.up_to(did(1)), Some(new));
    }

    #[test]
    fn a_later_link_replaces_once_it_is_up_and_not_before() {
        let mut registry = registry();
        let old = link_up(&mut registry, 1, mark(1, 0));
        let new = registry.begin(HERE).unwrap();
        registry.admit(new, did(1), mark(1, 5)).unwrap();
        assert_eq!(registry.up_to(did(1)), Some(old));
        assert!(registry.up(new));
        assert_eq!(registry.up_to(did(1)), Some(new));
    }

    #[test]
    fn law_crossing_offers_leave_one_link_in_any_order() {
        // This node is 2; its own offer and the one of peer 1 cross.
        let (mine, theirs) = (mark(2, 1_000), mark(1, 1_500));
        for first_up in [false, true] {
            for order in [[mine, theirs], [theirs, mine]] {
                let mut registry = registry();
                let mut up = None;
                for mark in order {
                    let id = registry.begin(Direction::Outbound).unwrap();
                    match registry.admit(id, did(1), mark) {
                        Ok(()) => {
                            assert!(!first_up || registry.up(id));
                            up = Some((id, mark));
                        }
                        Err(error) => assert_eq!(error, HandshakeError::Crossed { peer: did(1) }),
                    }
                }
                let (id, mark) = up.unwrap();
                assert_eq!(mark, theirs, "the smaller Did's offer stands");
                assert!(first_up || registry.up(id));
                assert_eq!(registry.up_to(did(1)), Some(id));
            }
        }
    }

    #[test]
    fn nothing_begins_once_the_node_shuts_down() {
        let mut registry = registry();
        let id = registry.begin(HERE).unwrap();
        registry.shut_down();
        assert_eq!(registry.begin(HERE), Err(HandshakeError::ShuttingDown));
        let refused = registry.admit(id, did(1), mark(1, 0));
        assert_eq!(refused, Err(HandshakeError::ShuttingDown));
    }
}
