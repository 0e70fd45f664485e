//! The datagrams that wait for one connection of the shared port.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker, ready};

use tokio::task::coop;
use webrtc::runtime::RecvMeta;

use crate::driver::lock;

/// An empty queue keeps room for this many reads.
const READS_KEPT_MAX: usize = 16;

/// A bounded queue. Like a socket's buffer, it drops what does not fit.
#[derive(Debug)]
pub(super) struct Inbox {
    max_bytes: usize,
    queue: Mutex<Queue>,
}

#[derive(Debug, Default)]
struct Queue {
    reads: VecDeque<Read>,
    bytes: usize,
    waker: Option<Waker>,
}

/// Datagrams from one address, all of `meta.stride` bytes but the last.
#[derive(Debug)]
struct Read {
    meta: RecvMeta,
    bytes: Vec<u8>,
    taken_bytes: usize,
}

impl Inbox {
    pub(super) fn new(max_bytes: usize) -> Self {
        let queue = Mutex::default();
        Self { max_bytes, queue }
    }

    pub(super) fn push(&self, bytes: &[u8], meta: &RecvMeta) {
        let mut queue = lock(&self.queue);
        if queue.bytes >= self.max_bytes || bytes.is_empty() {
            return;
        }
        queue.bytes += size_of::<Read>() + bytes.len();
        queue.reads.push_back(Read {
            meta: *meta,
            bytes: bytes.to_vec(),
            taken_bytes: 0,
        });
        let waker = queue.waker.take();
        drop(queue);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Takes one datagram. Those that are longer than `buffer` are dropped.
    pub(super) fn poll_pop(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
        meta: &mut RecvMeta,
    ) -> Poll<()> {
        let queue = &mut *lock(&self.queue);
        while let Some(read) = queue.reads.front_mut() {
            if read.taken_bytes == 0 {
                // A flooded connection must yield to other tasks, as it would on a socket.
                ready!(coop::poll_proceed(cx)).made_progress();
            }
            let rest = read.bytes.get(read.taken_bytes..).unwrap_or_default();
            let datagram = rest.get(..read.meta.stride.max(1)).unwrap_or(rest);
            let space = buffer.get_mut(..datagram.len());
            let fits = space.map(|it| it.copy_from_slice(datagram)).is_some();
            *meta = read.meta;
            (meta.len, meta.stride) = (datagram.len(), datagram.len());
            read.taken_bytes += meta.len;
            if read.taken_bytes == read.bytes.len() {
                queue.bytes -= size_of::<Read>() + read.bytes.len();
                queue.reads.pop_front();
            }
            if fits {
                return Poll::Ready(());
            }
        }
        queue.reads.shrink_to(READS_KEPT_MAX);
        queue.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(inbox: &Inbox) -> Vec<Vec<u8>> {
        let (mut buffer, mut meta) = ([0; 1_200], RecvMeta::default());
        let cx = &mut Context::from_waker(Waker::noop());
        let pop = || {
            let popped = inbox.poll_pop(cx, &mut buffer, &mut meta);
            popped.is_ready().then(|| buffer[..meta.len].to_vec())
        };
        std::iter::from_fn(pop).collect()
    }

    fn push(inbox: &Inbox, bytes: &[u8], stride: usize) {
        let mut meta = RecvMeta::default();
        meta.stride = stride;
        inbox.push(bytes, &meta);
    }

    #[test]
    fn coalesced_datagrams_are_split_and_oversized_ones_dropped() {
        let inbox = Inbox::new(1 << 20);
        push(&inbox, &[1, 1, 2, 2, 3], 2);
        push(&inbox, &[], 0);
        push(&inbox, &[4; 1_202], 1_201);
        assert_eq!(drain(&inbox), [vec![1, 1], vec![2, 2], vec![3], vec![4]]);
    }

    #[test]
    fn law_a_flood_fills_a_bounded_queue() {
        let inbox = Inbox::new(100 * (size_of::<Read>() + 1));
        for _ in 0..2 {
            (0..1_000).for_each(|_| push(&inbox, &[7], 1));
            assert_eq!(drain(&inbox).len(), 100);
        }
    }
}
