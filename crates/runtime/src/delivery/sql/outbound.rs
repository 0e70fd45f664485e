//! Moves sends from SQL into the outbox, and records their outcomes.
//!
//! Invariant: a send enters the outbox once, after all sends in its lane that committed before
//! it was made. Every send has an idempotency key, so submitting it again after a crash finds the
//! first message.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use overlane_core::{Coded, Did, Fault};
use overlane_delivery::{
    BATCH_MAX, DeliveryError, LOST, MessageId, QueueStats, REMEMBERED_MS, Request, SendState,
    SendStatus, Until, matches,
};
use overlane_storage_postgres::application::{Outcome, PendingSend, SendLane, SendTable};
use tokio::runtime::Runtime;

use super::{Ended, Link};
use crate::delivery::QueueClient;

/// The budget of undelivered sends. `overlane.send` refuses a destination that has as many as it
/// leaves free.
const UNDELIVERED_MAX: usize = 65_536;

/// Sends that committed before the refusal still enter the outbox, up to this number.
const WATCHED_MAX: usize = 4 * UNDELIVERED_MAX;

/// A send that may have been submitted this long ago is not submitted again, because the outbox may
/// have forgotten its key. The margin covers the database's clock.
const RESUBMIT_MAX_MS: u64 = REMEMBERED_MS - 3_600_000;

/// How long the thread waits for a notification before it collects outcomes.
const WAIT_MIN: Duration = Duration::from_millis(5);
const WAIT_MAX: Duration = Duration::from_millis(500);

/// How often destinations are tried again while the outbox has no room for them.
const RETRY: Duration = Duration::from_secs(1);

/// How often old outcomes are deleted on an idle node. It also finds a broken connection.
const PRUNE: Duration = Duration::from_secs(60);

/// How often the node is asked for its applications, and for messages that their destinations have lost.
const STATS_CHECK: Duration = Duration::from_secs(1);

type Answer = Result<Vec<SendStatus>, DeliveryError>;

/// Sends in the outbox whose outcomes are awaited.
#[derive(Default)]
struct Watched {
    answers: FuturesUnordered<BoxFuture<'static, (i64, SendLane, MessageId, Answer)>>,
    counts: BTreeMap<SendLane, usize>,
}

impl Watched {
    fn add(&mut self, queues: &QueueClient, ticket: i64, lane: SendLane, id: MessageId) {
        let answer = queues.ask(Request::Status(id, Until::Final));
        *self.counts.entry(lane.clone()).or_default() += 1;
        self.answers
            .push(answer.map(move |it| (ticket, lane, id, it)).boxed());
    }

    /// `made_room` is called with the lane of each.
    fn take_ended(
        &mut self,
        mut made_room: impl FnMut(&SendLane),
    ) -> Result<Vec<Outcome>, DeliveryError> {
        let mut ended = Vec::new();
        while ended.len() < BATCH_MAX
            && let Some(Some((ticket, lane, id, answer))) = self.answers.next().now_or_never()
        {
            let to = lane.to;
            made_room(&lane);
            self.counts.entry(lane).and_modify(|count| *count -= 1);
            match answer {
                Ok(statuses) => ended.extend(statuses.iter().map(|it| Outcome::of(ticket, it))),
                // The outbox forgot the outcome before a node ran again to collect it.
                Err(error @ DeliveryError::Unknown(_)) => ended.push(Outcome {
                    ticket,
                    to,
                    state: SendState::ExpiredUnconfirmed,
                    id: Some(id),
                    problem: Some(error.code()),
                }),
                Err(error) => return Err(error),
            }
        }
        self.counts.retain(|_, count| *count > 0);
        Ok(ended)
    }

    fn congested(&self) -> impl Iterator<Item = SendLane> {
        let free = UNDELIVERED_MAX.saturating_sub(self.answers.len());
        let over = self.counts.iter().filter(move |(_, count)| **count >= free);
        over.map(|(lane, _)| lane.clone())
    }
}

fn unsent(send: &PendingSend, state: SendState, problem: Option<&'static str>) -> Outcome {
    Outcome {
        ticket: send.ticket,
        to: send.to,
        state,
        id: None,
        problem,
    }
}

/// Submits one lane's sends in order. Returns their states, and whether the outbox had room
/// for all.
async fn submit(
    queues: &QueueClient,
    to: Did,
    sends: &[PendingSend],
) -> Result<(Vec<Outcome>, bool), DeliveryError> {
    let (mut outcomes, mut batches) = (Vec::new(), vec![sends]);
    while let Some(batch) = batches.pop() {
        if batch.is_empty() {
            continue;
        }
        let messages = batch.iter().map(|send| send.message.clone()).collect();
        match (queues.send(to, messages).await, batch) {
            (Ok(statuses), _) => {
                let accepted = batch.iter().zip(&statuses);
                outcomes.extend(accepted.map(|(send, status)| Outcome::of(send.ticket, status)));
            }
            (Err(error), _)
                if error == DeliveryError::Closed || error.fault() == Fault::StoreFailedClosed =>
            {
                return Err(error);
            }
            (Err(error), [_]) if makes_room(&error) => return Ok((outcomes, false)),
            (Err(error), [send]) => {
                outcomes.push(unsent(send, SendState::Rejected, Some(error.code())));
            }
            // The outbox accepts all or none, so find the message that it refuses.
            (Err(_), _) => {
                let (earlier, later) = batch.split_at(batch.len() / 2);
                batches.extend([later, earlier]);
            }
        }
    }
    Ok((outcomes, true))
}

/// Whether waiting can end this refusal.
fn makes_room(error: &DeliveryError) -> bool {
    match error {
        DeliveryError::OutboxFull {
            needed_bytes,
            budget_bytes,
            ..
        } => needed_bytes <= budget_bytes,
        error => *error == DeliveryError::TooManyDestinations,
    }
}

/// The highest tickets from before this run of the bridge.
#[derive(Clone, Copy)]
struct Inherited {
    /// If the database was restored, a send up to this one may have arrived without any record of it.
    committed: i64,
    /// An earlier run may have stopped after it submitted a send up to this one, and before it recorded that.
    submitted: i64,
    /// Until then the outbox still knows the key of such a send, however old the send is.
    remembered_until: Instant,
}

/// The outcome of a send that must not enter the outbox any more.
fn overdue(send: &PendingSend, inherited: Inherited) -> Option<Outcome> {
    let expired = send.message.ttl_ms == 0;
    let may_repeat = send.ticket <= inherited.submitted
        && send.age_ms > RESUBMIT_MAX_MS
        && Instant::now() >= inherited.remembered_until;
    let state = if may_repeat || (expired && send.ticket <= inherited.committed) {
        SendState::ExpiredUnconfirmed
    } else {
        expired.then_some(SendState::Expired)?
    };
    Some(unsent(send, state, None))
}

/// `None` while the node's queues are unavailable.
fn queue_stats(queues: &QueueClient, runtime: &Runtime) -> Option<Box<QueueStats>> {
    let stats = runtime.block_on(queues.ask::<Box<QueueStats>>(Request::Stats));
    stats.ok().filter(|stats| stats.failure.is_none())
}

fn app_names(stats: &QueueStats) -> Vec<String> {
    let apps = stats.apps.iter();
    apps.map(|stats| stats.app.name.clone()).collect()
}

/// The messages that were delivered, and that their destinations have lost since.
async fn lost_messages(queues: &QueueClient) -> Result<Vec<MessageId>, DeliveryError> {
    let (mut lost, mut after) = (Vec::new(), None);
    loop {
        let list = Request::ListOutbox {
            to: None,
            failed: true,
            after,
            limit: BATCH_MAX,
        };
        let page: Vec<SendStatus> = queues.ask(list).await?;
        let Some(last) = page.last() else {
            return Ok(lost);
        };
        after = Some(last.id);
        let found = page.iter().filter(|status| status.problem == Some(LOST));
        lost.extend(found.map(|status| status.id));
    }
}

fn lane_of(send: &PendingSend, apps: &[String]) -> SendLane {
    let owns = |name: &&String| matches(&format!("{name}.*"), &send.message.namespace);
    let app = apps.iter().find(owns).cloned().unwrap_or_default();
    SendLane { to: send.to, app }
}

pub(super) fn run(link: &Link, runtime: &Runtime) -> Ended {
    let queues = &link.queues;
    let mut table = SendTable::open(&link.lease)?;
    let (submitted, submitted_age_ms) = table.submitted()?;
    let remembered = Duration::from_millis(RESUBMIT_MAX_MS.saturating_sub(submitted_age_ms));
    let inherited = Inherited {
        committed: table.last_ticket()?,
        submitted,
        remembered_until: Instant::now() + remembered,
    };
    let mut watched = Watched::default();
    for (ticket, lane, id) in table.queued()? {
        watched.add(queues, ticket, lane, id);
    }
    let mut apps = app_names(&queue_stats(queues, runtime).unwrap_or_default());
    let mut stats_at = Instant::now();
    // `None` at first, because an earlier run may have stopped before it had recorded a loss.
    let mut recorded_losses = None;
    table.set_apps(&apps)?;
    // Lanes for which the outbox had no room, and those of them that are not due for a retry.
    let (mut full, mut skipped) = (BTreeSet::<SendLane>::new(), BTreeSet::<SendLane>::new());
    let (mut retry_at, mut prune_at) = (Instant::now(), Instant::now());
    let (mut look, mut wait, mut published) = (true, WAIT_MIN, None);
    loop {
        let mut outcomes = watched.take_ended(|lane| look |= skipped.remove(lane))?;
        let now = Instant::now();
        let mut new_losses = None;
        if now >= stats_at {
            stats_at = now + STATS_CHECK;
            if let Some(stats) = queue_stats(queues, runtime) {
                let names = app_names(&stats);
                if names != apps {
                    table.set_apps(&names)?;
                    (apps, look) = (names, true);
                    full.clear();
                    skipped.clear();
                }
                if recorded_losses.as_ref() != Some(&stats.lost) {
                    new_losses = Some(stats.lost);
                }
            }
        }
        if now >= retry_at && !skipped.is_empty() {
            skipped.clear();
            (look, retry_at) = (true, now + RETRY);
        }
        let mut sends = BTreeMap::<SendLane, Vec<PendingSend>>::new();
        let reads = (look || now >= prune_at) && watched.answers.len() < WATCHED_MAX;
        if reads {
            let mut ended = Vec::new();
            for send in table.pending(&skipped)? {
                let due = sends.entry(lane_of(&send, &apps)).or_default();
                match overdue(&send, inherited) {
                    Some(outcome) => ended.push(outcome),
                    None => due.push(send),
                }
            }
            // While these are pending, the next batch would inherit the time of an interrupted one.
            if !ended.is_empty() {
                table.record(&ended)?;
            }
            look = !sends.is_empty();
        }
        let highest = sends.values().flatten().map(|send| send.ticket).max();
        if let Some(ticket) = highest {
            table.set_submitted(ticket.max(inherited.submitted))?;
        }
        let submitted = sends
            .iter()
            .map(|(lane, sends)| submit(queues, lane.to, sends));
        let mut accepted = Vec::new();
        for (lane, result) in sends.keys().zip(runtime.block_on(join_all(submitted))) {
            let (states, had_room) = result?;
            let pending = states.iter().filter(|it| !it.state.is_final());
            accepted.extend(pending.filter_map(|it| Some((it.ticket, lane.clone(), it.id?))));
            outcomes.extend(states);
            if had_room {
                full.remove(lane);
            } else {
                full.insert(lane.clone());
                skipped.insert(lane.clone());
            }
        }
        if !outcomes.is_empty() || now >= prune_at {
            table.record(&outcomes)?;
            wait = WAIT_MIN;
            if now >= prune_at {
                prune_at = now + PRUNE;
            }
        }
        // The sends that stay pending were refused, and may wait for room for longer than a key lasts.
        if highest.is_some() && !full.is_empty() {
            table.set_submitted(inherited.submitted)?;
        }
        // This comes second, because the outcomes above may call a lost message delivered.
        if new_losses.is_some() {
            let lost = runtime.block_on(lost_messages(queues))?;
            if !lost.is_empty() {
                table.record_losses(&lost)?;
            }
            recorded_losses = new_losses;
        }
        for (ticket, lane, id) in accepted {
            watched.add(queues, ticket, lane, id);
        }
        let congested: BTreeSet<_> = watched.congested().chain(full.iter().cloned()).collect();
        if published.as_ref() != Some(&congested) {
            table.set_congested(&congested)?;
            published = Some(congested);
        }
        link.worked();
        look |= table.wait(if look && reads { Duration::ZERO } else { wait })?;
        wait = WAIT_MAX.min(wait * 2);
    }
}
