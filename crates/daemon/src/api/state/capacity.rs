//! Limits the calls that wait.
//!
//! Invariant: they leave connections and open files for the calls that end a wait, such as acks and
//! replies. Streams and polls have a limit each, so open consumers cannot keep their own polls out.

use std::sync::Arc;

use axum::http::Uri;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::api::error::ApiError;
use crate::api::route::Waits;

/// The most open streams, and the most waiting calls. Each kind gets at most 3/8 of the open files.
const WAITING_MAX: usize = 4_096;

/// A call's share of the node's limit and of its caller's.
pub(in crate::api) type Permit = [OwnedSemaphorePermit; 2];

struct Pool {
    kind: &'static str,
    limit: usize,
    of_node: Arc<Semaphore>,
    of_caller: Arc<Semaphore>,
}

impl Pool {
    fn new(kind: &'static str, limit: usize) -> Self {
        let [of_node, of_caller] = [(); 2].map(|()| Arc::new(Semaphore::new(limit)));
        Self {
            kind,
            limit,
            of_node,
            of_caller,
        }
    }

    fn for_app(&self) -> Self {
        Self {
            of_node: Arc::clone(&self.of_node),
            ..Self::new(self.kind, self.limit - self.limit / 8)
        }
    }

    fn refusal(&self) -> ApiError {
        ApiError::TooManyWaiting {
            limit: self.limit,
            kind: self.kind,
        }
    }

    fn acquire(&self) -> Result<Permit, ApiError> {
        let acquire = |slots: &Arc<Semaphore>| {
            Arc::clone(slots)
                .try_acquire_owned()
                .map_err(|_| self.refusal())
        };
        Ok([acquire(&self.of_caller)?, acquire(&self.of_node)?])
    }
}

pub(in crate::api) struct Capacity {
    streams: Pool,
    polls: Pool,
}

impl Capacity {
    pub(in crate::api) fn new() -> Self {
        let files = overlane_os::open_files_max().and_then(|files| usize::try_from(files).ok());
        let limit = WAITING_MAX.min(files.unwrap_or(usize::MAX) / 8 * 3);
        Self {
            streams: Pool::new("open streams", limit),
            polls: Pool::new("waiting calls", limit),
        }
    }

    /// An application leaves an eighth of each limit to the others.
    pub(super) fn for_app(&self) -> Self {
        Self {
            streams: self.streams.for_app(),
            polls: self.polls.for_app(),
        }
    }

    /// The connections that a listener needs.
    pub(in crate::api) fn connections_max(&self) -> usize {
        let waiting = self.streams.limit + self.polls.limit;
        waiting + waiting / 8
    }

    /// The error of a limit that is reached.
    pub(in crate::api) fn exhausted(&self) -> Option<ApiError> {
        let mut pools = [&self.streams, &self.polls].into_iter();
        pools
            .find(|pool| pool.of_node.available_permits() == 0)
            .map(Pool::refusal)
    }

    /// Admits a stream that outlasts its response.
    pub(in crate::api) fn admit_stream(&self) -> Result<Permit, ApiError> {
        self.streams.acquire()
    }

    /// `None` for a call that does not wait.
    pub(in crate::api) fn admit(
        &self,
        waits: Waits,
        uri: &Uri,
    ) -> Result<Option<Permit>, ApiError> {
        let pairs = uri.query().unwrap_or_default().split('&');
        let reaches = || pairs.clone().any(|pair| pair == "reach=true");
        let wait = pairs.clone().find_map(|pair| pair.strip_prefix("wait="));
        let pool = match waits {
            Waits::AsStream => &self.streams,
            Waits::Always => &self.polls,
            Waits::ToReach if reaches() => &self.polls,
            Waits::ByDefault if wait.is_none() => &self.polls,
            _ if !matches!(wait, None | Some("0" | "0s" | "0ms")) => &self.polls,
            _ => return Ok(None),
        };
        pool.acquire().map(Some)
    }
}
