//! The receive queue: one durable FIFO for live messages and mail. A message leaves it only when a
//! consumer acknowledges it.

mod activity;
mod apps;
mod consume;
mod cursor;
mod erase;
mod extended;
mod history;
mod holds;
mod intake;
mod leases;
mod list;
mod mailed_acks;
mod marks;
mod pages;
mod posts;
mod receiptable;
mod reclaim;
mod refusals;
mod repair;
mod requests;
mod resume;
mod retries;
mod settle;
mod shared;
mod singles;
mod skips;
mod suspects;
mod usage;

use overlane_core::Did;

use crate::machine::Context;
use crate::rows::Stored;
use crate::{Depth, QueueStats};
pub use activity::{Activity, ConsumerActivity, RunningJob};
use consume::Consumers;
pub(crate) use consume::Demand;
pub use erase::erase_acknowledged;
use holds::Holds;
use intake::Intake;
pub use intake::MailRequest;
pub(crate) use intake::{dormant, may_hold_headers, note_unread};
use mailed_acks::MailedAcks;
use pages::Pages;
pub(crate) use posts::post_conversation;
pub(crate) use receiptable::read_receiptable;
pub(crate) use repair::repair;
use requests::Requests;
use retries::Retries;
pub use singles::Allowance;
use singles::Singles;
use suspects::Trials;

/// Other programs can free disk space, so senders that wait for room are looked at this often.
const RECHECK_MS: u64 = 1_000;

/// With many of them, a consumer's ack does not look at all each time, but at this many a millisecond.
const RECHECKS_PER_MS: usize = 8;

pub(crate) struct ReceiveQueue {
    pub(crate) mailed_acks: MailedAcks,
    pages: Pages,
    intake: Intake,
    pub(crate) requests: Requests,
    consumers: Consumers,
    retries: Retries,
    holds: Holds,
    grace: resume::Grace,
    pub(crate) trials: Trials,
    pub(crate) singles: Singles,
    high_water_bytes: u64,
    /// When the senders that wait for room are looked at again.
    recheck_ms: Option<u64>,
    /// They are not looked at before this.
    rested_ms: u64,
}

impl ReceiveQueue {
    pub(crate) fn open(cx: &mut Context, restored: bool) -> Stored<Self> {
        let intake = Intake::open(cx)?;
        Ok(Self {
            mailed_acks: MailedAcks::open(cx)?,
            pages: Pages::open(cx, restored)?,
            intake,
            requests: Requests::open(cx, restored)?,
            consumers: Consumers::default(),
            retries: Retries::open(cx)?,
            holds: Holds::open(cx)?,
            grace: resume::Grace::default(),
            trials: Trials::open(cx, restored)?,
            singles: Singles::default(),
            high_water_bytes: 0,
            // A count may have been interrupted.
            recheck_ms: (!cx.apps.declared.is_empty()).then_some(0),
            rested_ms: 0,
        })
    }

    pub(crate) fn bytes(&self, cx: &Context) -> u64 {
        let apps = cx.apps.declared.iter();
        let of_apps: u64 = apps.map(|declared| declared.totals.bytes).sum();
        self.pages.totals.bytes + of_apps + cx.subscriptions.bytes()
    }

    pub(crate) fn unread(&self) -> (u64, u64) {
        (self.pages.totals.messages, self.pages.totals.mails)
    }

    /// Whether it has a conversation with a node.
    pub(crate) fn knows(&self, node: Did) -> bool {
        self.intake.epochs(node) > 0
    }

    /// Ends a round: serves consumers, writes, and answers senders.
    pub(crate) fn advance(&mut self, cx: &mut Context) -> Stored {
        self.high_water_bytes = self.high_water_bytes.max(self.pages.totals.bytes);
        let counting = self.count_backlog(cx)?;
        if self.intake.held_back() > 0 {
            self.pages.reclaim_older(cx)?;
        }
        self.store_waiting(cx)?;
        self.serve(cx)?;
        self.pages.write(cx)?;
        let recheck = self.recheck_ms.take_if(|at_ms| *at_ms <= cx.now.steady_ms);
        if std::mem::take(&mut self.pages.freed) || recheck.is_some() {
            if self.rested_ms <= cx.now.steady_ms {
                self.unblock(cx)?;
                self.rested_ms = cx.after((self.intake.held_back() / RECHECKS_PER_MS) as u64);
            } else {
                self.recheck_ms = Some(self.rested_ms);
            }
        }
        self.update_allowance(cx);
        let feeders_lack_disk = Self::resume_feeders(cx);
        if self.intake.held_back() > 0 || self.singles.is_waiting() || feeders_lack_disk {
            self.recheck_ms.get_or_insert(cx.after(RECHECK_MS));
        }
        if counting {
            self.recheck_ms = Some(0);
        }
        self.acknowledge(cx)
    }

    pub(crate) fn due_ms(&self, cx: &Context) -> Option<u64> {
        [
            self.consumers.due_ms(),
            (!self.trials.interrupted.is_empty()).then_some(0),
            self.retries.next().map(|(due_ms, _)| due_ms),
            self.mailed_acks.due_ms(),
            self.intake.deferred.due_ms(cx.now),
            self.recheck_ms,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    pub(crate) fn oldest_age_ms(&mut self, cx: &mut Context) -> Stored<u64> {
        self.pages.write(cx)?;
        let oldest = self.pages.load(cx, 0)?;
        Ok(oldest.map_or(0, |page| {
            cx.now.wall_ms.saturating_sub(page.source.received_ms)
        }))
    }

    pub(crate) fn report(&self, cx: &Context, stats: &mut QueueStats) {
        stats.queue = Depth {
            messages: self.pages.totals.messages,
            bytes: self.pages.totals.bytes,
            high_water_bytes: self.high_water_bytes.max(self.pages.totals.bytes),
            budget_bytes: cx.limits.queue_bytes,
            oldest_age_ms: 0,
        };
        stats.leased = self.consumers.leases.len() as u64;
        stats.retrying = self.retries.len() as u64;
        stats.failing = self.holds.report(cx);
        stats.parked = self.pages.totals.parked;
        stats.blocked_senders = self.intake.blocked_senders().into_iter().collect();
        stats.restore_gap_senders = self.intake.restore_gaps.iter().copied().collect();
        stats.unplaced_mail_senders = self.intake.unplaced.senders();
        stats.skipped = self.intake.skips.report(cx);
        stats.conversations = self.intake.len() as u64;
    }
}
