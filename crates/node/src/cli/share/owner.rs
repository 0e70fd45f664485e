//! Reports that the owner of a share is offline, and waits for it.

use std::cell::Cell;
use std::time::{Duration, Instant};

use overlane_core::Fault;
use overlane_daemon::api::{Client, DestinationRequest, operations as op};
use overlane_node::refs::Ticket;
use tokio::time::sleep;

use crate::cli::args::Fetch;
use crate::cli::output::{Failure, notice};

/// The errors that an offline owner causes. Another node may have its address, as every laptop has 127.0.0.1.
const OFFLINE_CODES: [&str; 3] = ["refs/unreachable", "link/unreachable", "refs/other_node"];

/// The errors of an owner that is falling asleep, stopping or starting.
const PASSING_CODES: [&str; 5] = [
    "refs/no_answer",
    "link/not_opened",
    "link/handshake_timeout",
    "link/transport_ended",
    "link/shutting_down",
];

/// The delay between two attempts of a daemon that does not wait by itself.
const RETRY: Duration = Duration::from_secs(2);

const OFFLINE: &str = "the share's owner is offline or cannot be reached";

/// How long the node tries for `--wait` without a limit.
const UNLIMITED: Duration = Duration::from_secs(365 * 86_400);

/// An owner that has sent nothing for this long is pinged.
const SILENCE: Duration = Duration::from_secs(10);

pub(super) struct Owner<'a> {
    client: &'a Client,
    fetch: &'a Fetch,
    /// When it last answered, or the command began.
    seen: Cell<Instant>,
    is_reported: Cell<bool>,
}

impl<'a> Owner<'a> {
    pub(super) fn of(client: &'a Client, fetch: &'a Fetch) -> Self {
        Self {
            client,
            fetch,
            seen: Cell::new(Instant::now()),
            is_reported: Cell::new(false),
        }
    }

    /// Makes the opening request. `open` gets the time for which the node is to wait for an offline owner.
    pub(super) async fn reach<T, F>(
        &self,
        open: impl Fn(Option<Duration>) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let is_offline = |failure: &Failure| OFFLINE_CODES.contains(&failure.code());
        // The first attempt does not wait, so that the user soon learns why nothing happens.
        let mut opened = self.watch(open(None)).await;
        let is_absent =
            |failure: &Failure| is_offline(failure) || PASSING_CODES.contains(&failure.code());
        let mut has_asked_to_wait = false;
        while let Some(limit) = self.fetch.wait
            && opened.as_ref().is_err_and(is_absent)
        {
            self.note_offline()?;
            // The node itself does not wait out every passing error.
            if std::mem::replace(&mut has_asked_to_wait, true) {
                sleep(RETRY).await;
            }
            let left = limit
                .unwrap_or(UNLIMITED)
                .saturating_sub(self.seen.get().elapsed());
            opened = self.watch(open(Some(left))).await;
        }
        match opened {
            Err(failure) if is_offline(&failure) => {
                let message = format!("{OFFLINE} ({})", failure.message());
                let remedy = "fetch it again when the owner is online, or add --wait";
                Err(Failure::new(failure.code(), Fault::Unreachable, message).with_remedy(remedy))
            }
            opened => opened,
        }
    }

    /// Awaits an answer that the node waits for without a limit.
    pub(super) async fn watch<T>(
        &self,
        answer: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let absence = async {
            loop {
                sleep(SILENCE).await;
                if !self.ignores_ping().await {
                    self.note_online();
                } else if let Err(failure) = self.note_offline() {
                    return failure;
                }
            }
        };
        tokio::select! {
            biased;
            answer = answer => answer.inspect(|_| self.note_online()),
            failure = absence => Err(failure),
        }
    }

    async fn ignores_ping(&self) -> bool {
        let Ok(ticket) = self.fetch.ticket.parse::<Ticket>() else {
            return false;
        };
        let request = DestinationRequest {
            destination: ticket.peer.to_string(),
        };
        let pong = self.client.send(op::PING.with(&request)).await;
        pong.is_err_and(|error| error.fault() == Fault::Unreachable)
    }

    fn note_online(&self) {
        self.seen.set(Instant::now());
        self.is_reported.set(false);
    }

    /// Fails once the wait is over.
    fn note_offline(&self) -> Result<(), Failure> {
        if self
            .fetch
            .wait
            .flatten()
            .is_some_and(|wait| self.seen.get().elapsed() >= wait)
        {
            let remedy = "fetch it again when the owner is online; the download then resumes";
            return Err(
                Failure::new("refs/unreachable", Fault::Unreachable, OFFLINE).with_remedy(remedy),
            );
        }
        if !self.is_reported.replace(true) {
            notice(format_args!("Waiting, because {OFFLINE} ..."));
        }
        Ok(())
    }
}
