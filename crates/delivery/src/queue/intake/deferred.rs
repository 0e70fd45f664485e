//! Tracks the mail that cannot be stored yet, because earlier mail is missing or the queue is full.
//!
//! The transport leaves such mail with its holders, and fetches it again on request. Nothing here is durable: after a
//! restart, all held mail is fetched anyway.
//!
//! Invariant: a mail is requested again only after the reason for deferring it has ended.

use std::ops::Range;

use overlane_core::TransactionDigest;
use overlane_core::ordered::OrderedMap;
use overlane_core::replay::{CUSTODY_CAPACITY, MAIL_LIFE_MAX_MS, Now};

use super::Key;
use crate::Arrival;

/// The most tracked mails: twice what a server keeps for one recipient. Further ones are fetched in every round.
const DEFERRED_MAX: usize = 8_192;

/// The most mails of one conversation that are requested together.
const WINDOW_MAX: usize = CUSTODY_CAPACITY;

/// What the transport should do about mail that the receive queue could not store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum MailRequest {
    /// Leave the arrival with this ticket with its holders, until a [`Fetch`](Self::Fetch).
    Defer(u64),
    /// Leave it with its holders until the next regular fetch.
    Leave(u64),
    /// Fetch this deferred mail again.
    Fetch(TransactionDigest),
}

/// Why a mailed bundle cannot be stored yet. Each range goes from the bundle's `from` to its end.
pub(super) enum Obstacle {
    Gap(Key, Range<u64>),
    Full(Key, Range<u64>),
    TooManyConversations,
}

struct Mail {
    end: u64,
    /// The Unix time at which the messages before it have expired, or else the mail itself.
    until_ms: u64,
}

/// The deferred mail of one conversation.
struct Backlog {
    /// By the offset that the conversation must reach first.
    mails: OrderedMap<(u64, TransactionDigest), Mail>,
    /// How many are requested next. It restarts at one when the queue is full, so a slow consumer wastes little traffic.
    window: usize,
}

#[derive(Default)]
pub(crate) struct DeferredMail {
    backlogs: OrderedMap<Key, Backlog>,
    count: usize,
    /// No mail has an earlier `until_ms`.
    review_ms: Option<u64>,
    /// The obstacle of the current mail, which another epoch may still take.
    pub(super) obstacle: Option<Obstacle>,
    /// How long the messages before the current mail still live, if its sender has said so.
    pub(super) gap_life_ms: Option<u64>,
    pub(crate) requests: Vec<MailRequest>,
}

impl DeferredMail {
    /// Defers the current arrival if it is mail and has met an obstacle.
    pub(super) fn conclude(&mut self, arrival: &Arrival, now: Now) {
        let wait_ms = self.gap_life_ms.take().unwrap_or(MAIL_LIFE_MAX_MS);
        let (Some(obstacle), Some(_)) = (self.obstacle.take(), arrival.source.mail) else {
            return;
        };
        let is_full = matches!(obstacle, Obstacle::Full(..));
        let (key, offsets) = match obstacle {
            Obstacle::Gap(key, offsets) | Obstacle::Full(key, offsets)
                if self.count < DEFERRED_MAX =>
            {
                (key, offsets)
            }
            _ => return self.requests.push(MailRequest::Leave(arrival.ticket)),
        };
        let backlog = self.backlogs.entry(key).or_insert_with(|| Backlog {
            mails: OrderedMap::new(),
            window: WINDOW_MAX,
        });
        if is_full {
            backlog.window = 1;
        }
        let until_ms = now.wall_ms.saturating_add(wait_ms.min(MAIL_LIFE_MAX_MS));
        let mail = Mail {
            end: offsets.end,
            until_ms,
        };
        let replaced = backlog
            .mails
            .insert((offsets.start, arrival.source.carrier.digest), mail);
        self.count += usize::from(replaced.is_none());
        self.review_ms = Some(until_ms.min(self.review_ms.unwrap_or(u64::MAX)));
        self.requests.push(MailRequest::Defer(arrival.ticket));
    }

    /// Requests the mail that can be stored now. `expected` gives a conversation's next offset, unless it waits for room.
    pub(super) fn request_due(&mut self, now: Now, expected: impl Fn(Key) -> Option<u64>) {
        let is_review_due = self
            .review_ms
            .take_if(|at_ms| *at_ms <= now.wall_ms)
            .is_some();
        let mut due = Vec::new();
        for (&key, backlog) in &mut self.backlogs {
            if let Some(next) = expected(key) {
                due.extend(backlog.take_run(next));
            }
            if is_review_due {
                backlog.mails.retain(|&(_, digest), mail| {
                    let is_due = mail.until_ms <= now.wall_ms;
                    due.extend(is_due.then_some(digest));
                    !is_due
                });
                let times = backlog.mails.values().map(|mail| mail.until_ms);
                self.review_ms = times.chain(self.review_ms).min();
            }
        }
        if !due.is_empty() {
            self.backlogs.retain(|_, backlog| !backlog.mails.is_empty());
            self.count -= due.len();
            self.requests
                .extend(due.into_iter().map(MailRequest::Fetch));
        }
        if self.count == 0 {
            self.review_ms = None;
        }
    }

    /// When the first wait ends, on the monotonic clock.
    pub(crate) fn due_ms(&self, now: Now) -> Option<u64> {
        let wait_ms = self.review_ms?.saturating_sub(now.wall_ms);
        Some(now.steady_ms.saturating_add(wait_ms))
    }
}

impl Backlog {
    /// Removes up to a window of mails that continue from offset `next` without a gap.
    fn take_run(&mut self, mut next: u64) -> Vec<TransactionDigest> {
        let mut run = Vec::new();
        while run.len() < self.window
            && let Some(first) = self.mails.first_entry()
            && first.key().0 <= next
        {
            let ((_, digest), mail) = first.remove_entry();
            next = next.max(mail.end);
            run.push(digest);
        }
        self.window = WINDOW_MAX.min(self.window + run.len());
        run
    }
}
