//! Requests the parts of a file.
//!
//! On a direct link, one call asks for a range of parts, which arrive as blocks. Each part is a call of
//! its own if the owner is reached through relays or its blocks were lost.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, FuturesOrdered, Stream, StreamExt, TryStreamExt};
use overlane_core::Did;
use overlane_core::wire::cbor::to_vec;
use overlane_peer::refs::files::{RANGE_PARTS_MAX, Wanted};

use super::ahead::Ahead;
use super::{PART_BYTES, PARTS_AHEAD, ShareError};
use crate::node::Node;
use crate::refs::{CallError, Ref, Reply};

const STEP: u64 = PART_BYTES as u64;

/// A part and its offset.
type Part = (u64, Bytes);

/// The number of parts that a request asked for, and its result.
type Requested = (usize, Result<Vec<Part>, ShareError>);

/// Streams the parts of `file` in order, from byte `at` to `size`.
pub(super) fn parts(
    node: Node,
    (owner, file): (Did, Ref),
    at: u64,
    size: u64,
) -> impl Stream<Item = Result<Part, ShareError>> + Send {
    let remote = Remote {
        node,
        owner,
        file,
        size,
    };
    let requests = Requests {
        remote: Arc::new(remote),
        at,
        ahead: Ahead::default(),
        pending: FuturesOrdered::new(),
        pending_parts: 0,
        ready: VecDeque::new(),
    };
    stream::unfold(requests, |mut requests| async move {
        Some((requests.next().await?, requests))
    })
}

struct Requests {
    remote: Arc<Remote>,
    /// The first byte that is not yet requested.
    at: u64,
    ahead: Ahead,
    pending: FuturesOrdered<BoxFuture<'static, Requested>>,
    pending_parts: usize,
    ready: VecDeque<Part>,
}

impl Requests {
    async fn next(&mut self) -> Option<Result<Part, ShareError>> {
        if self.ready.is_empty() {
            self.request();
            let (count, parts) = self.pending.next().await?;
            self.pending_parts -= count;
            match parts {
                Ok(parts) => self.ready = parts.into(),
                Err(error) => return Some(Err(error)),
            }
        }
        self.ahead.arrived(Instant::now());
        self.ready.pop_front().map(Ok)
    }

    fn request(&mut self) {
        let (ahead, range) = match self.remote.round_trip_for_ranges() {
            Some(round_trip) => self.ahead.parts(round_trip, Instant::now()),
            None => (self.ahead.single_parts(Instant::now()), 1),
        };
        while self.at < self.remote.size && self.pending_parts + range <= ahead {
            let (remote, at) = (Arc::clone(&self.remote), self.at);
            let left = usize::try_from((remote.size - at).div_ceil(STEP));
            let count = left.map_or(range, |left| left.min(range));
            self.at = at.saturating_add(STEP * count as u64);
            self.pending_parts += count;
            let request = async move { (count, remote.range(at, count).await) };
            self.pending.push_back(Box::pin(request));
        }
    }
}

struct Remote {
    node: Node,
    owner: Did,
    file: Ref,
    size: u64,
}

impl Remote {
    /// The round trip of the direct link, if ranges can be requested on it.
    fn round_trip_for_ranges(&self) -> Option<Duration> {
        let mut links = self.node.parts().links.status().into_iter();
        let link = links.find(|link| link.peer == self.owner && !link.leaving)?;
        link.session.round_trip_ms.map(Duration::from_millis)
    }

    async fn range(&self, at: u64, count: usize) -> Result<Vec<Part>, ShareError> {
        let offsets = (0..count as u64).map(|index| at + index * STEP);
        if count > 1
            && let Some(blocks) = self.blocks(at, count).await?
        {
            let checked = offsets.zip(blocks).map(|(at, bytes)| self.check(at, bytes));
            return checked.collect();
        }
        let parts = stream::iter(offsets).map(|at| self.part(at));
        parts.buffered(PARTS_AHEAD).try_collect().await
    }

    /// `None` if the owner answers without having sent them all.
    async fn blocks(&self, at: u64, count: usize) -> Result<Option<Vec<Bytes>>, ShareError> {
        let node = self.node.parts();
        let id = node
            .identity
            .nonce()
            .first_chunk()
            .copied()
            .unwrap_or_default();
        let mut expected = node.refs.blocks.expect(self.owner, id, count);
        let parts = u8::try_from(count).unwrap_or(RANGE_PARTS_MAX);
        let answer = self
            .file
            .send(to_vec(&Wanted::Range { at, parts, id }), &[]);
        let answer = answer.await?;
        tokio::select! {
            // The answer can wait behind the blocks of later ranges.
            biased;
            blocks = &mut expected.complete => Ok(blocks.ok()),
            answer = answer => match answer {
                Ok(_) => Ok(expected.complete.try_recv().ok()),
                // If the file is unavailable, the call for a part says so.
                Err(CallError::Refused(_)) => Ok(None),
                Err(error) => Err(error.into()),
            },
        }
    }

    async fn part(&self, at: u64) -> Result<Part, ShareError> {
        let bytes = u32::try_from(PART_BYTES).unwrap_or(u32::MAX);
        let call = self.file.send(to_vec(&Wanted::Part { at, bytes }), &[]);
        let Reply { bytes, .. } = call.await?.await?;
        self.check(at, bytes)
    }

    fn check(&self, at: u64, bytes: Bytes) -> Result<Part, ShareError> {
        match bytes.len() as u64 == (self.size - at).min(STEP) {
            true => Ok((at, bytes)),
            false => Err(ShareError::NotAFile {
                what: "it returned a block of the wrong length",
            }),
        }
    }
}
