//! The frames that wait for a WebSocket, in one queue for each lane.
//!
//! The lanes share the socket by bytes (start-time fair queueing): the next frame comes from the lane that has sent the
//! least. All the small messages that arrive during one frame of a transfer therefore leave before its next frame.

use std::future::poll_fn;
use std::task::Poll;

use overlane_core::Class;
use overlane_core::lane::PerLane;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

/// Frames in each lane's queue.
const QUEUED_FRAMES_MAX: usize = 8;

/// The kernel takes more data only while it holds less than this unsent. Data in flight is not limited.
#[cfg(any(target_os = "linux", target_os = "android"))]
const KERNEL_UNSENT_MAX_BYTES: u32 = 16 * 1024;

/// Keeps a connection's backlog in the lanes' queues, where small messages can pass it, and out of the kernel's buffer.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) fn limit_unsent(stream: &TcpStream) {
    // Loopback is never the slow line, so the limit would only cost wake-ups.
    let is_remote = |peer: std::net::SocketAddr| !peer.ip().to_canonical().is_loopback();
    if stream.peer_addr().is_ok_and(is_remote) {
        // A connection works without it.
        let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(KERNEL_UNSENT_MAX_BYTES);
    }
}

/// `socket2` has the option only for Linux.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) fn limit_unsent(_stream: &TcpStream) {}

pub(super) struct Outgoing {
    queues: PerLane<mpsc::Receiver<Vec<u8>>>,
    /// Where each lane's last frame ended, on a scale of bytes that all lanes share.
    ends: PerLane<u64>,
    /// Where the latest frame started. No lane starts before it, so an idle lane saves nothing for a burst.
    latest_start: u64,
}

impl Outgoing {
    /// Returns the queues with their senders.
    pub(super) fn new() -> (PerLane<mpsc::Sender<Vec<u8>>>, Self) {
        let channels = Class::ALL.map(|_| mpsc::channel(QUEUED_FRAMES_MAX));
        let senders = PerLane(channels.each_ref().map(|(sender, _)| sender.clone()));
        let outgoing = Self {
            queues: PerLane(channels.map(|(_, receiver)| receiver)),
            ends: PerLane::default(),
            latest_start: 0,
        };
        (senders, outgoing)
    }

    /// The next frame. It stays pending once the senders are gone and the queues are empty.
    pub(super) async fn next(&mut self) -> (Class, Vec<u8>) {
        poll_fn(|cx| {
            let mut starts =
                Class::ALL.map(|class| (self.latest_start.max(*self.ends.of(class)), class));
            // The sort is stable, so the control lane wins a tie.
            starts.sort_by_key(|(start, _)| *start);
            for (start, class) in starts {
                if let Poll::Ready(Some(frame)) = self.queues.of_mut(class).poll_recv(cx) {
                    self.latest_start = start;
                    *self.ends.of_mut(class) = start.saturating_add(frame.len() as u64);
                    return Poll::Ready((class, frame));
                }
            }
            Poll::Pending
        })
        .await
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(mpsc::Receiver::is_empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LARGE_BYTES: usize = 60_000;
    const SMALL_BYTES: usize = 600;

    #[tokio::test]
    async fn law_lanes_share_a_websocket_by_bytes() {
        let pairs = Class::ALL
            .into_iter()
            .flat_map(|large| Class::ALL.map(|small| (large, small)));
        for (large, small) in pairs.filter(|(large, small)| large != small) {
            let (senders, mut outgoing) = Outgoing::new();
            let fill = |class, bytes| while senders.of(class).try_send(vec![0; bytes]).is_ok() {};
            // The transfer runs alone at first, which earns the other lane nothing.
            for _ in 0..10 {
                fill(large, LARGE_BYTES);
                assert_eq!(outgoing.next().await.0, large);
            }
            let mut order = Vec::new();
            for _ in 0..500 {
                fill(large, LARGE_BYTES);
                fill(small, SMALL_BYTES);
                order.push(outgoing.next().await.0);
            }
            let runs = order.split(|class| *class == large).map(<[Class]>::len);
            for run in runs.take(4) {
                assert!(
                    run.abs_diff(LARGE_BYTES / SMALL_BYTES) <= 1,
                    "{run} of {small} beside {large}"
                );
            }
        }
    }
}
