//! The node-wide budget for bytes queued in lanes.
//!
//! Invariant (node's queues): beyond their reserves, all lanes together hold at most the budget, by
//! default [`NODE_QUEUED_MAX_BYTES`]. That bounds the cost of peers that read nothing. A lane that
//! was refused because of the budget is notified when there is room.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use overlane_core::lane::Session;
use overlane_core::lane::bounds::{NODE_QUEUED_MAX_BYTES, QUEUED_SHARED_BYTES};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use tokio::sync::watch;

use super::driver::lock;

/// The bytes that all lanes hold beyond their reserves.
#[derive(Debug)]
pub(super) struct Queued {
    max_bytes: usize,
    held_bytes: Mutex<usize>,
    high_water_bytes: AtomicUsize,
    /// Incremented whenever an exhausted budget has room again.
    room: watch::Sender<u64>,
}

/// One link's last counted share of the budget. It changes only while its session is locked.
#[derive(Debug, Default)]
pub(super) struct Share(AtomicUsize);

impl Share {
    fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

impl Default for Queued {
    fn default() -> Self {
        Self::new(NODE_QUEUED_MAX_BYTES)
    }
}

impl Queued {
    /// Creates a budget of `max_bytes`, but never less than one link may hold.
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes: max_bytes.max(QUEUED_SHARED_BYTES + 1),
            held_bytes: Mutex::new(0),
            high_water_bytes: AtomicUsize::new(0),
            room: watch::Sender::new(0),
        }
    }

    /// The limit, and the peak usage.
    pub(super) fn max_and_high_water_bytes(&self) -> (usize, usize) {
        (
            self.max_bytes,
            self.high_water_bytes.load(Ordering::Relaxed),
        )
    }

    /// Tells the session how much of the budget is left for it, applies `change`, and updates its
    /// share.
    pub(super) fn counted<T>(
        &self,
        session: &mut Session,
        share: &Share,
        change: impl FnOnce(&mut Session) -> T,
    ) -> T {
        let mut held = lock(&self.held_bytes);
        let others = held.saturating_sub(share.bytes());
        session.spare(self.max_bytes.saturating_sub(others));
        let changed = change(session);
        let before = *held;
        let share_bytes = session.shared_queued_bytes();
        share.0.store(share_bytes, Ordering::Relaxed);
        *held = others.saturating_add(share_bytes);
        self.high_water_bytes.fetch_max(*held, Ordering::Relaxed);
        let was_full = before.saturating_add(FRAME_MAX_BYTES) > self.max_bytes;
        if was_full && *held < before {
            self.room
                .send_modify(|times| *times = times.wrapping_add(1));
        }
        changed
    }

    /// Like [`counted`](Self::counted), for a change that queues nothing. It skips the lock if the
    /// link has no share and is not waiting for room.
    pub(super) fn counted_less<T>(
        &self,
        session: &mut Session,
        share: &Share,
        change: impl FnOnce(&mut Session) -> T,
    ) -> T {
        if share.bytes() == 0 && !session.owes_room() {
            return change(session);
        }
        self.counted(session, share, change)
    }

    /// Changes when there is room again.
    pub(super) fn room(&self) -> watch::Receiver<u64> {
        self.room.subscribe()
    }

    /// The bytes that all lanes hold beyond their reserves.
    pub(super) fn held_bytes(&self) -> usize {
        *lock(&self.held_bytes)
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::lane::bounds::{LANE_RESERVE_BYTES, QUEUED_MAX_BYTES, QUEUED_SHARED_BYTES};
    use overlane_core::lane::{SendError, SessionConfig};
    use overlane_core::wire::frame::PAYLOAD_MARKER;
    use overlane_core::{Class, NetworkId};

    use super::*;

    fn frame() -> Vec<u8> {
        let mut frame = PAYLOAD_MARKER.to_vec();
        frame.resize(FRAME_MAX_BYTES, 0);
        frame
    }

    /// More unresponsive peers than the budget has room for with full queues.
    #[test]
    fn law_stalled_peers_stay_within_the_node_limit() {
        let queued = Queued::default();
        let mut room = queued.room();
        let peers = NODE_QUEUED_MAX_BYTES / QUEUED_SHARED_BYTES + 8;
        let session = || {
            (
                Session::new(SessionConfig::new(NetworkId(7)), 0),
                Share::default(),
            )
        };
        let mut links: Vec<_> = (0..peers).map(|_| session()).collect();
        let class = Class::Application;
        let mut full = Vec::new();
        for (session, share) in &mut links {
            let refused = loop {
                let sent = queued.counted(session, share, |it| it.send(class, frame()));
                if let Err(refused) = sent {
                    break refused;
                }
            };
            full.push(matches!(refused, SendError::NodeFull { .. }));
            assert!(session.held_bytes() <= QUEUED_MAX_BYTES as u64);
            assert!(session.held_bytes() >= LANE_RESERVE_BYTES as u64);
        }
        assert!(!full[0] && full[peers - 1], "{full:?}");
        assert!(queued.held_bytes() <= NODE_QUEUED_MAX_BYTES);
        assert!(!room.has_changed().unwrap());
        // One link closes, and the lane that the budget refused is notified.
        let (session, share) = &mut links[0];
        queued.counted(session, share, |it| it.close(0));
        assert!(room.has_changed().unwrap());
        room.mark_unchanged();
        let (session, share) = &mut links[peers - 1];
        let room = queued.counted(session, share, |it| it.poll_event());
        let told = overlane_core::lane::SessionEvent::Room { class };
        assert_eq!(room, Some(told));
    }
}
