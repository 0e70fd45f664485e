//! Runs the lifecycle's waits on virtual time, with no timer but the host's own.

use overlane_host::lifecycle::{Dial, GRACE_MS, Leftovers, Wait};

use super::Mesh;

/// The name of every node's configured peer.
const SOURCE: &str = "http://server";

/// No wait of the lifecycle comes near this.
const WAIT_MAX_MS: u64 = 60_000;

impl Mesh {
    /// Reports the progress of a node's dial to its configured peer.
    pub(crate) fn report_dial(&mut self, index: usize, dial: Dial) {
        self.times_lifecycle = true;
        let now = self.now(index);
        self.host(index).handle_dial(SOURCE, dial, now);
        self.drain(index);
    }

    /// Stops a node gracefully. Returns its report, and the time that the stop took.
    pub(crate) fn stop(&mut self, index: usize) -> (Leftovers, u64) {
        let now = self.now(index);
        self.host(index).begin_stop(GRACE_MS, 0, now);
        self.host(index).handle_last_send();
        self.drain(index);
        let ended = self.time(|mesh| {
            let now = mesh.now(index);
            mesh.run_steps();
            if mesh.host(index).has_handed_over() {
                mesh.host(index).begin_close(now);
                mesh.drain(index);
                mesh.run_steps();
            }
            if std::mem::take(&mut mesh.nodes[index].is_unlinking) {
                (0..mesh.nodes.len())
                    .filter(|&other| other != index)
                    .for_each(|other| mesh.unlink(index, other));
                mesh.host(index).links_closed(now);
                mesh.drain(index);
                mesh.run_steps();
            }
            mesh.host(index).leftovers().cloned()
        });
        self.crash(index, true);
        ended
    }

    /// Polls a wait once, as after a turn of the driver.
    pub(crate) fn poll_wait<W: Wait>(&mut self, index: usize, wait: &mut W) -> Option<W::Output> {
        self.drain(index);
        let now = self.now(index);
        wait.poll(self.host(index), now)
    }

    /// Runs the mesh until `poll` has a result. Also returns the time that this took.
    pub(crate) fn time<T>(&mut self, mut poll: impl FnMut(&mut Self) -> Option<T>) -> (T, u64) {
        self.times_lifecycle = true;
        let began_ms = self.now_ms;
        loop {
            if let Some(result) = poll(self) {
                return (result, self.now_ms - began_ms);
            }
            assert!(self.step() || self.pass_time(), "nothing ends the wait");
            assert!(
                self.now_ms - began_ms < WAIT_MAX_MS,
                "the wait does not end"
            );
        }
    }
}
