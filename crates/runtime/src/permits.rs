//! Permits that bound pending sends, with a FIFO queue of waiters per destination.
//!
//! A send holds its permit until it has a result, even if its caller has stopped waiting. As in the
//! peer, each destination is limited to a share, so a stalled one cannot block the others. Released
//! permits are granted round-robin across destinations.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use overlane_core::Did;
use overlane_peer::{PENDING_SENDS_MAX, Shares};
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The pool of send permits.
#[derive(Debug)]
pub(crate) struct SendPermits {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    shares: Shares,
    waiting: BTreeMap<Did, VecDeque<Waiter>>,
    /// The destination that was served last.
    last: Option<Did>,
}

#[derive(Debug)]
struct Waiter {
    bytes: u64,
    grant: oneshot::Sender<SendPermit>,
}

/// The permit of one send, released on drop.
#[derive(Debug)]
pub(crate) struct SendPermit {
    pool: Arc<SendPermits>,
    destination: Did,
    bytes: u64,
}

impl SendPermits {
    /// Creates a pool with the peer's limit on pending sends and a budget of `max_bytes`.
    pub(crate) fn new(max_bytes: u64) -> Arc<Self> {
        let state = State {
            shares: Shares::new(PENDING_SENDS_MAX, max_bytes),
            waiting: BTreeMap::new(),
            last: None,
        };
        let state = Mutex::new(state);
        Arc::new(Self { state })
    }

    /// Acquires a permit without waiting, if the destination has capacity and no earlier waiter.
    pub(crate) fn take_now(self: &Arc<Self>, destination: Did, bytes: u64) -> Option<SendPermit> {
        let mut state = self.state.lock();
        let free = !state.waiting.contains_key(&destination);
        let taken = free && state.shares.take(destination, bytes);
        taken.then(|| self.permit(destination, bytes))
    }

    /// Waits for a permit. This method is cancel safe.
    pub(crate) async fn take(self: &Arc<Self>, destination: Did, bytes: u64) -> Option<SendPermit> {
        if let Some(permit) = self.take_now(destination, bytes) {
            return Some(permit);
        }
        let (grant, granted) = oneshot::channel();
        let waiting = Waiter { bytes, grant };
        let waits = self.state.lock().wait(destination, waiting);
        debug_assert!(waits, "a wait joins its destination's");
        self.serve();
        // The cooperative budget would wake a burst of waiters in reverse.
        tokio::task::unconstrained(granted).await.ok()
    }

    /// Grants free permits to waiters.
    fn serve(self: &Arc<Self>) {
        loop {
            // Send outside the lock: if the waiter is gone, dropping its permit takes the lock
            // again.
            let Some((destination, waiting)) = self.state.lock().next_turn() else {
                return;
            };
            let permit = self.permit(destination, waiting.bytes);
            drop(waiting.grant.send(permit));
        }
    }

    fn permit(self: &Arc<Self>, destination: Did, bytes: u64) -> SendPermit {
        let pool = Arc::clone(self);
        SendPermit {
            pool,
            destination,
            bytes,
        }
    }
}

impl State {
    fn wait(&mut self, destination: Did, waiting: Waiter) -> bool {
        let queue = self.waiting.entry(destination).or_default();
        queue.push_back(waiting);
        !queue.is_empty()
    }

    /// Reserves a permit for the next destination in round-robin order whose share allows it.
    fn next_turn(&mut self) -> Option<(Did, Waiter)> {
        self.waiting.retain(|_, queue| {
            queue.retain(|waiting| !waiting.grant.is_closed());
            !queue.is_empty()
        });
        let after = match self.last {
            Some(last) => (Bound::Excluded(last), Bound::Unbounded),
            None => (Bound::Unbounded, Bound::Unbounded),
        };
        let shares = &mut self.shares;
        let mut may = |(&did, queue): (&Did, &VecDeque<Waiter>)| {
            let bytes = queue.front()?.bytes;
            shares.take(did, bytes).then_some(did)
        };
        let later = self.waiting.range(after).find_map(&mut may);
        let turn = later.or_else(|| self.waiting.iter().find_map(&mut may))?;
        self.last = Some(turn);
        let queue = self.waiting.get_mut(&turn)?;
        let next = queue.pop_front()?;
        if queue.is_empty() {
            self.waiting.remove(&turn);
        }
        Some((turn, next))
    }
}

impl Drop for SendPermit {
    fn drop(&mut self) {
        let mut state = self.pool.state.lock();
        state.shares.give_back(self.destination, self.bytes);
        drop(state);
        self.pool.serve();
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;
    use overlane_peer::PENDING_SENDS_MAX_BYTES;

    fn poll<F: Future>(future: Pin<&mut F>) -> Poll<F::Output> {
        future.poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn law_share_a_stuck_destination_leaves_permits_free() {
        let permits = SendPermits::new(PENDING_SENDS_MAX_BYTES);
        let (stuck, other) = (Did([1; 20]), Did([2; 20]));
        let mut held: Vec<_> = std::iter::from_fn(|| permits.take_now(stuck, 1)).collect();
        assert_eq!(held.len(), PENDING_SENDS_MAX / 2);
        let mut first = pin!(permits.take(stuck, 1));
        let mut second = pin!(permits.take(stuck, 1));
        assert!(poll(first.as_mut()).is_pending());
        assert!(poll(second.as_mut()).is_pending());
        // Other destinations are not blocked.
        assert!(matches!(
            poll(pin!(permits.take(other, 1))),
            Poll::Ready(Some(_))
        ));
        // The stalled destination's waiters proceed in order, and `take_now` cannot overtake them.
        drop(held.pop());
        assert!(permits.take_now(stuck, 1).is_none());
        let Poll::Ready(Some(taken)) = poll(first.as_mut()) else {
            panic!("the first has the place")
        };
        assert!(poll(second.as_mut()).is_pending());
        drop(taken);
        assert!(poll(second.as_mut()).is_ready());
    }

    #[test]
    fn a_dropped_wait_takes_no_permit() {
        let permits = SendPermits::new(PENDING_SENDS_MAX_BYTES);
        let to = Did([1; 20]);
        let mut held: Vec<_> = std::iter::from_fn(|| permits.take_now(to, 1)).collect();
        {
            let mut gone = pin!(permits.take(to, 1));
            assert!(poll(gone.as_mut()).is_pending());
        }
        let mut stays = pin!(permits.take(to, 1));
        assert!(poll(stays.as_mut()).is_pending());
        drop(held.pop());
        assert!(matches!(poll(stays.as_mut()), Poll::Ready(Some(_))));
    }
}
