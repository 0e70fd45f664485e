//! Faults of an established connection that ICE notices late or never: a local address that is
//! gone, and a path that passes keepalives but no data. Also notes when a backlog moves, which tells
//! a slow path from such a one.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};
use webrtc::data_channel::DataChannel;
use webrtc::peer_connection::RTCPeerConnectionState;

use super::State;
use crate::driver::lock;
use crate::network::{Network, is_assigned, route_source};
use crate::socket::LinkRuntime;

/// Time is counted in ticks, so that a suspended process does not blame the path. An idle
/// connection has none.
const TICK: Duration = Duration::from_secs(1);

/// Ticks without an acknowledgement until the path's MTU and the peer's port are probed.
const OVERDUE_TICKS: u32 = 2;

/// Ticks until a connection is reported as disturbed.
const STALLED_TICKS: u32 = 4;

/// Ticks until it is closed. Without loss recovery, SCTP retransmits after 1, 3, 7 and 15 s.
const DEAD_TICKS: u32 = 17;

/// Bytes received in one tick that show a backlog at the peer: about one full packet.
const RECEIVING_MIN_BYTES: u64 = 1_000;

pub(super) struct Monitor {
    pub(super) state: Arc<watch::Sender<State>>,
    pub(super) channels: Vec<Weak<dyn DataChannel>>,
    /// Bytes that the channels have accepted.
    pub(super) sent_bytes: Arc<AtomicU64>,
    /// When a backlog last moved.
    pub(super) progress_at: Arc<Mutex<Option<Instant>>>,
    pub(super) runtime: Arc<LinkRuntime>,
    pub(super) network: Network,
}

impl Monitor {
    pub(super) async fn run(self, mut proved: watch::Receiver<bool>) {
        let mut changes = self.network.changes();
        if proved.wait_for(|proved| *proved).await.is_err() {
            return;
        }
        let path = self.settle();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut progress = Progress::default();
        let (activity, mut states) = (&self.runtime.idle().activity, self.state.subscribe());
        let is_disconnected =
            |state: &State| state.connection == RTCPeerConnectionState::Disconnected;
        let mut is_idle = false;
        let cause = loop {
            tokio::select! {
                _ = ticks.tick(), if !is_idle => {
                    // This sample covers all earlier activity.
                    let _ = activity.notified().now_or_never();
                    let is_busy = self.sample(&mut progress).await;
                    is_idle = !is_busy && !is_disconnected(&self.state.borrow());
                }
                () = activity.notified(), if is_idle => {
                    is_idle = false;
                    ticks.reset_after(TICK / 2);
                }
                true = async { states.wait_for(is_disconnected).await.is_ok() }, if is_idle => {
                    is_idle = false;
                }
                Ok(()) = changes.changed() => if path.as_ref().is_some_and(|it| !is_assigned(it.local)) {
                    break "its local address was removed";
                },
            }
            let overdue = progress.stalled_ticks >= OVERDUE_TICKS;
            self.runtime.set_overdue(overdue);
            let silent = overdue || is_disconnected(&self.state.borrow());
            if silent && path.as_ref().is_some_and(LocalPath::was_rerouted) {
                break "the route to its peer changed";
            }
            if progress.stalled_ticks >= DEAD_TICKS {
                break "its path carries keepalives but no data";
            }
            let stalled = progress.stalled_ticks >= STALLED_TICKS;
            self.state.send_if_modified(|state| {
                let before = *state;
                (state.stalled, state.overdue) = (stalled, overdue);
                *state != before
            });
        };
        tracing::info!("closing a link: {cause}");
        self.state.send_modify(|state| state.path_failed = true);
    }

    /// Closes the socket of the unused address family. Returns the path, unless it is loopback.
    fn settle(&self) -> Option<LocalPath> {
        let next_hop = self.runtime.far_end().next_hop()?;
        let mut local = None;
        for endpoint in self.runtime.endpoints() {
            if endpoint.address.is_ipv4() == next_hop.is_ipv4() {
                local = endpoint.source_for(next_hop);
            } else if !self.runtime.asks_relays() {
                // A TURN allocation may have to be released through any of the sockets.
                endpoint.release();
            }
        }
        let remote = Some(next_hop.ip()).filter(|ip| !ip.is_loopback())?;
        let route = route_source(remote);
        Some(LocalPath {
            local: local.or(route)?,
            remote,
            route,
        })
    }

    /// Returns whether there is a backlog in either direction.
    async fn sample(&self, progress: &mut Progress) -> bool {
        let mut outstanding = 0;
        for channel in &self.channels {
            if let Some(channel) = channel.upgrade() {
                outstanding += channel.outstanding_bytes().await.unwrap_or(0) as u64;
            }
        }
        let flow = self.runtime.with_flow(|flow| flow.status());
        let sent = self.sent_bytes.load(Ordering::Relaxed);
        let sample = Sample {
            acknowledged: sent.saturating_sub(outstanding),
            is_waiting: outstanding > 0,
            flow_progress_at: flow.filter(|it| !it.is_idle).and_then(|it| it.progress_at),
            received: self.runtime.received_bytes(),
        };
        self.runtime
            .set_backlogged(sample.is_waiting && progress.last.is_waiting);
        let moved = progress.tick(sample);
        if moved {
            *lock(&self.progress_at) = Some(Instant::now());
        }
        moved || sample.is_waiting
    }
}

struct LocalPath {
    local: IpAddr,
    remote: IpAddr,
    /// The source address of the route to `remote` when the connection was established.
    route: Option<IpAddr>,
}

impl LocalPath {
    fn was_rerouted(&self) -> bool {
        route_source(self.remote).is_some_and(|now| Some(now) != self.route)
    }
}

/// The connection's counters at one tick.
#[derive(Debug, Default, Clone, Copy)]
struct Sample {
    acknowledged: u64,
    /// SCTP has unacknowledged data.
    is_waiting: bool,
    /// When loss recovery last made progress, while it has records to deliver.
    flow_progress_at: Option<std::time::Instant>,
    received: u64,
}

#[derive(Default)]
struct Progress {
    last: Sample,
    stalled_ticks: u32,
}

impl Progress {
    /// Returns whether a backlog moved. SCTP's own acknowledgements are not enough to tell: they wait
    /// for every lost packet, and behind the peer's data.
    fn tick(&mut self, sample: Sample) -> bool {
        let last = std::mem::replace(&mut self.last, sample);
        let flow = last.flow_progress_at.zip(sample.flow_progress_at);
        let sending = sample.acknowledged != last.acknowledged
            || flow.is_some_and(|(before, after)| before != after);
        let receiving = sample.received.saturating_sub(last.received) >= RECEIVING_MIN_BYTES;
        // Unacknowledged records show a stall whatever arrives.
        let excused = receiving && sample.flow_progress_at.is_none();
        let stalled = sample.is_waiting && !sending && !excused;
        self.stalled_ticks = if stalled { self.stalled_ticks + 1 } else { 0 };
        receiving || (sending && last.is_waiting && sample.is_waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(sent: u64, outstanding: u64) -> Sample {
        Sample {
            acknowledged: sent - outstanding,
            is_waiting: outstanding > 0,
            ..Sample::default()
        }
    }

    #[test]
    fn only_unacknowledged_data_without_progress_is_a_stall() {
        let mut progress = Progress::default();
        for (sent, outstanding, ticks, moved) in [
            (0, 0, 0, false),
            (9, 9, 1, false),
            (20, 20, 2, false),
            (21, 20, 0, true),
            (21, 20, 1, false),
            (21, 0, 0, false),
            (21, 0, 0, false),
            (30, 0, 0, false),
        ] {
            assert_eq!(
                progress.tick(sample(sent, outstanding)),
                moved,
                "{sent} {outstanding}"
            );
            assert_eq!(progress.stalled_ticks, ticks, "{sent} {outstanding}");
        }
    }

    #[test]
    fn law_an_acknowledgement_behind_a_moving_backlog_is_no_stall() {
        let (mut progress, start) = (Progress::default(), std::time::Instant::now());
        for (flow_tick, received, ticks, moved) in [
            (None, 0, 1, false),
            (None, 1_200, 0, true),
            (Some(1), 1_200, 1, false),
            (Some(2), 1_200, 0, true),
            (Some(2), 1_200, 1, false),
            (Some(2), 2_400, 2, true),
        ] {
            let sample = Sample {
                flow_progress_at: flow_tick.map(|tick| start + TICK * tick),
                received,
                ..sample(9, 9)
            };
            assert_eq!(progress.tick(sample), moved, "{sample:?}");
            assert_eq!(progress.stalled_ticks, ticks, "{sample:?}");
        }
    }
}
