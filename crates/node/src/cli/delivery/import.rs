//! Submits lines of input in batches, for `send --lines` and `group post --lines`.
//!
//! Reading, accepting and delivering overlap, but only one batch is being accepted at a time. So
//! the accepted lines are always a prefix of the input. If the node restarts, the batch is submitted again,
//! unless that could double it.

use std::io::BufRead;
use std::time::{Duration, Instant};

use axum::body::Bytes;
use indicatif::ProgressBar;
use overlane_daemon::api::{ClientError, counted};
use overlane_node::delivery::REMEMBERED_MS;

use super::send::{UNCERTAIN, not_accepted};
use super::stdin::InputLines;
use super::{failed, notice};
use crate::cli::output::{Failure, Output};

/// The pause before a full destination is tried again.
const FULL_PAUSE: Duration = Duration::from_millis(20);

/// The pause before a node that has stopped is tried again.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// The codes of a node that is stopping, stopped or not yet active.
pub(in crate::cli) const NODE_AWAY: [&str; 7] = [
    "api/not_running",
    "api/broken",
    "api/stopping",
    "api/standby",
    "node/closed",
    "group/closed",
    UNCERTAIN,
];

/// Where lines go.
pub(in crate::cli) trait Destination {
    /// The most lines in a batch.
    const BATCH_LINES: usize;
    /// The most bytes in a batch of several lines.
    const BATCH_BYTES: usize;
    /// A longer line is submitted alone, so that its refusal leaves out no earlier line.
    const LINE_BYTES: usize;
    /// The code with which a batch is refused until there is room.
    const FULL: &str;
    /// Printed once when that happens.
    const FULL_NOTICE: &str;

    /// Changes while the backlog drains.
    type Backlog: PartialEq;

    /// Submits whole lines, of which the first has this number.
    async fn submit(&mut self, lines: Bytes, first: u64) -> Result<(), ClientError>;

    async fn backlog(&mut self) -> Result<Self::Backlog, ClientError>;

    /// Whether the node recognises a batch that it has accepted before.
    fn can_repeat(&self) -> bool;

    /// The failure of a batch.
    fn failure(error: ClientError) -> Failure {
        not_accepted(error)
    }

    /// Whether a batch that failed with this code may have been accepted, whole or in part.
    fn is_uncertain(code: &str) -> bool {
        code == UNCERTAIN
    }
}

/// The state of a full destination's backlog, and since when it has not changed.
struct Stall<B> {
    backlog: B,
    since: Instant,
}

/// The progress of one input.
pub(in crate::cli) struct Import {
    /// How long a full destination may make no progress.
    wait: Duration,
    /// How long the node may be away.
    reconnect: Duration,
    accepted: u64,
    /// Lines after the accepted ones that may have been accepted too.
    uncertain: usize,
    progress: ProgressBar,
    warned: bool,
}

impl Import {
    pub(in crate::cli) fn new(
        wait: Duration,
        reconnect: Duration,
        is_typed: bool,
        output: &Output,
    ) -> Self {
        Self {
            wait,
            // The node remembers a batch for no longer.
            reconnect: reconnect.min(Duration::from_millis(REMEMBERED_MS)),
            accepted: 0,
            uncertain: 0,
            progress: match output.json || is_typed {
                true => ProgressBar::hidden(),
                false => ProgressBar::new_spinner(),
            },
            warned: false,
        }
    }

    /// Submits each line as soon as it is read, waiting for room.
    pub(in crate::cli) async fn run<D: Destination>(
        &mut self,
        destination: &mut D,
        mut input: InputLines,
    ) -> Result<(), Failure> {
        let (mut limit, mut stall) = (D::BATCH_LINES, None);
        while let Some(mut chunk) = input.next().await? {
            while !chunk.is_empty() {
                let (lines, bytes) = first_lines::<D>(&chunk, limit);
                match self.submit(destination, chunk.slice(..bytes), lines).await {
                    Ok(()) => {
                        (chunk, limit, stall) =
                            (chunk.slice(bytes..), D::BATCH_LINES.min(limit * 2), None);
                        self.accepted += lines as u64;
                        self.progress
                            .set_message(format!("accepted {}", counted(self.accepted, "line")));
                    }
                    Err(failure) if failure.code() != D::FULL => return Err(failure),
                    Err(_) if lines > 1 => limit = lines / 2,
                    Err(_) if self.is_draining(destination, &mut stall).await? => {
                        tokio::time::sleep(FULL_PAUSE).await
                    }
                    Err(failure) => return Err(failure),
                }
            }
        }
        self.progress.finish_and_clear();
        Ok(())
    }

    /// Submits one batch, waiting for a node that is away.
    async fn submit<D: Destination>(
        &mut self,
        destination: &mut D,
        batch: Bytes,
        lines: usize,
    ) -> Result<(), Failure> {
        // `doubt` is the first failure after which the batch may have been accepted.
        let (mut away_since, mut doubt) = (None::<Instant>, None::<Failure>);
        loop {
            // The watchdog may end the command while the batch is in flight.
            self.uncertain = lines;
            let submitted = destination.submit(batch.clone(), self.accepted + 1).await;
            self.uncertain = 0;
            let failure = match submitted {
                Ok(()) => return Ok(()),
                Err(error) if error.code() == D::FULL => return Err(failed(error)),
                Err(error) => D::failure(error),
            };
            // A node that stops while it answers has accepted the batch.
            let is_uncertain = D::is_uncertain(failure.code()) || failure.code() == "api/stopping";
            let is_first = away_since.is_none();
            let waits = NODE_AWAY.contains(&failure.code())
                && (!is_uncertain || destination.can_repeat())
                && away_since.get_or_insert_with(Instant::now).elapsed() < self.reconnect;
            self.uncertain = lines * usize::from(is_uncertain || doubt.is_some());
            if !waits {
                return Err(doubt.unwrap_or(failure));
            }
            if is_first {
                let limit = self.reconnect;
                self.progress.suspend(|| {
                    notice(format_args!(
                        "the node does not answer; waiting up to {limit:?} for it"
                    ))
                });
            }
            doubt = doubt.or(is_uncertain.then_some(failure));
            tokio::time::sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Whether the backlog has changed within `--wait`.
    async fn is_draining<D: Destination>(
        &mut self,
        destination: &mut D,
        stall: &mut Option<Stall<D::Backlog>>,
    ) -> Result<bool, Failure> {
        let backlog = match destination.backlog().await {
            // The next submission waits for the node.
            Err(error) if NODE_AWAY.contains(&error.code()) => {
                *stall = None;
                return Ok(true);
            }
            backlog => backlog.map_err(failed)?,
        };
        stall.take_if(|stall| stall.backlog != backlog);
        let since = Instant::now();
        let draining = stall
            .get_or_insert(Stall { backlog, since })
            .since
            .elapsed()
            < self.wait;
        if draining && !std::mem::replace(&mut self.warned, true) {
            self.progress.suspend(|| notice(D::FULL_NOTICE));
        }
        Ok(draining)
    }

    /// Adds how far the input got to a failure.
    pub(in crate::cli) fn with_count(&self, failure: Failure) -> Failure {
        self.progress.finish_and_clear();
        let Self {
            accepted,
            uncertain,
            ..
        } = *self;
        let rest = match uncertain {
            0 => format!("nothing from line {} on was sent", accepted + 1),
            _ => format!(
                "the next {uncertain} may have been accepted too, and no later line was sent"
            ),
        };
        failure
            .and(format_args!(
                "accepted {}; {rest}",
                counted(accepted, "line")
            ))
            .with("accepted", accepted)
            .with("uncertain", uncertain)
    }
}

/// How many lines and bytes at the start of a chunk make one batch.
fn first_lines<D: Destination>(mut chunk: &[u8], limit: usize) -> (usize, usize) {
    let (mut lines, mut bytes) = (0, 0);
    while lines < limit
        && let Ok(length @ 1..) = chunk.skip_until(b'\n')
        && (lines == 0 || bytes + length <= D::BATCH_BYTES && length <= D::LINE_BYTES)
    {
        (lines, bytes) = (lines + 1, bytes + length);
    }
    (lines, bytes)
}
