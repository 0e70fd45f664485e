//! Finds the longest keepalive interval that the NATs and proxies on a metered link's path allow.
//!
//! A **trial** is a second connection on which the listener speaks after a requested silence. The listener must
//! be the one to speak, because an outgoing packet can recreate a forgotten mapping. The link itself is never
//! put at risk, so the dialler stays reachable.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::activity::Activity;
use super::keepalive::LISTENER_INTERVAL;
use super::{Socket, connect, receive, send};
use crate::driver::lock;
use crate::http::NodeUrl;
use crate::links::Links;

/// The first byte of a request for a trial. The second and last is the silence in seconds.
pub(super) const TRIAL_VERSION: u8 = 1;

const SHORTEST_S: u8 = 6;
const INITIAL_S: u8 = 15;

/// The keepalive intervals, each just below a common timeout. The last bounds how long a dead link goes unnoticed.
const INTERVALS_S: [u8; 4] = [SHORTEST_S, INITIAL_S, 25, 55];

/// A trial is this much longer than the interval that it tests.
const MARGIN_S: u8 = 3;

/// Keepalives before the first search, so that a link that is busy or short-lived pays for none.
const FIRST_SEARCH_AFTER: u64 = 20;

/// Keepalives before a search is repeated that had no result, and one that had.
const RETRY_AFTER: u64 = 200;
const REPEAT_AFTER: u64 = 1_000;

/// A listener holds one trial for this many of its link slots, and closes further ones.
const PEERS_PER_TRIAL: usize = 8;

/// What the links of a node share.
#[derive(Debug)]
pub(crate) struct NatState {
    trials: Semaphore,
    /// The last metered link ended at its first keepalive, so the next starts with the shortest interval.
    pub(super) is_hasty: AtomicBool,
}

impl NatState {
    pub(crate) fn new(peers_max: usize) -> Self {
        Self {
            trials: Semaphore::new((peers_max / PEERS_PER_TRIAL).max(1)),
            is_hasty: AtomicBool::new(false),
        }
    }

    pub(super) fn initial_interval(&self) -> Duration {
        match self.is_hasty.load(Ordering::Relaxed) {
            true => seconds(SHORTEST_S),
            false => seconds(INITIAL_S),
        }
    }

    /// Echoes the request for a trial at once, and again after the silence.
    pub(super) async fn serve(&self, mut socket: Socket, silence_s: u8) -> Option<()> {
        let silence = Some(seconds(silence_s)).filter(|silence| *silence <= LISTENER_INTERVAL)?;
        let _slot = self.trials.try_acquire().ok()?;
        let echo = vec![TRIAL_VERSION, silence_s];
        send(&mut socket, echo.clone()).await.ok()?;
        timeout(silence, socket.next()).await.err()?;
        send(&mut socket, echo).await.ok()
    }
}

fn seconds(count: u8) -> Duration {
    Duration::from_secs(count.into())
}

/// Adapts the interval of a link that was dialled at `url`, until cancelled.
pub(super) async fn adapt(links: &Links, url: &NodeUrl, activity: &Mutex<Activity>) {
    let mut due_count = FIRST_SEARCH_AFTER;
    loop {
        sleep(seconds(INITIAL_S)).await;
        let count = lock(activity)
            .keepalive
            .as_ref()
            .map_or(0, |state| state.count);
        if count < due_count {
            continue;
        }
        let found = search(|silence_s| Box::pin(trial(links, url, silence_s))).await;
        due_count = count + found.map_or(RETRY_AFTER, |_| REPEAT_AFTER);
        if let Some(interval_s) = found
            && let Some(keepalive) = &mut lock(activity).keepalive
        {
            tracing::info!(
                interval_s,
                "measured the keepalive interval of a metered link"
            );
            keepalive.interval = seconds(interval_s);
        }
    }
}

/// The longest interval that passes its trial, or else the shortest; `None` if a trial could not start.
async fn search<F: Future<Output = Option<bool>>>(trial: impl Fn(u8) -> F) -> Option<u8> {
    for interval_s in INTERVALS_S.into_iter().rev() {
        if interval_s == SHORTEST_S || trial(interval_s + MARGIN_S).await? {
            return Some(interval_s);
        }
    }
    None
}

/// Whether the listener still reaches this node after the silence; `None` if it holds no trial.
pub(crate) async fn trial(links: &Links, url: &NodeUrl, silence_s: u8) -> Option<bool> {
    let (request, deadline) = (
        vec![TRIAL_VERSION, silence_s],
        links.config().signal_deadline(),
    );
    let start = async {
        let (mut socket, _) = connect(links.web(), url).await.ok()?.ok()?;
        send(&mut socket, request.clone()).await.ok()?;
        (receive(&mut socket).await.ok()? == request).then_some(socket)
    };
    let mut socket = timeout(deadline, start).await.ok()??;
    let echo = timeout(seconds(silence_s) + deadline, receive(&mut socket)).await;
    Some(matches!(echo, Ok(Ok(_))))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn law_the_interval_stays_below_the_timeout_of_the_nat() {
        for (timeout_s, interval_s) in [(10, 6), (20, 15), (26, 15), (30, 25), (60, 55), (255, 55)]
        {
            let found = search(|silence_s| ready(Some(silence_s < timeout_s))).await;
            assert_eq!(found, Some(interval_s));
            assert!(seconds(interval_s + MARGIN_S) < LISTENER_INTERVAL);
        }
        assert_eq!(search(|_| ready(None)).await, None);
    }
}
