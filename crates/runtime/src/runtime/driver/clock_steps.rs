//! Keeps the delegatee valid as the wall clock advances or steps.

use overlane_peer::Now;

use super::{Clock, Driver, GroupInput};

impl Driver {
    /// Reads both clocks. After a step, the node signs and dials by the new date before it does anything else.
    pub(super) fn read_clock(&mut self) -> Now {
        let now = self.clock.now();
        if self.host.peer().has_clock_stepped(now) {
            self.rotate_if_due();
            // Wakes the worker, which then records the step.
            let signer = GroupInput::Signer(self.identity.signer());
            self.stores.send_groups(signer);
            self.roles.clock_stepped();
            if let Some(saver) = &mut self.key_saver {
                saver.count_suspends(self.host.peer_mut(), now);
            }
        }
        self.host.handle_clock(now);
        now
    }

    pub(super) fn rotate_if_due(&mut self) {
        if self.identity.is_rotation_due(Clock::wall_ms()) {
            let rotated = self.identity.rotate();
            match rotated.and_then(|signer| self.sign_with(signer)) {
                Ok(()) => tracing::info!("the delegatee was rotated"),
                Err(error) => tracing::error!(%error, "cannot rotate the delegatee"),
            }
        }
    }
}
