//! Acknowledgements for bundles that came as mail. Their sender may be offline, so they are mailed too.
//!
//! The debt is committed with the bundle and cleared only once the acknowledgement is delivered or
//! held, so it survives a stop.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;

use crate::id::conversation_id;
use crate::machine::Context;
use crate::outbox::REDEPOSIT;
use crate::rows::{Stored, Table};
use crate::{Outcome, RequestId, Response, Route};

/// Mails that are fetched together share one acknowledgement.
const DELAY_MS: u64 = 200;

/// After a start, acknowledgements wait this long for a first link.
const LINK_WAIT_MS: u64 = 5_000;

/// Attempts in one run of the node. After that the sender deposits again and so asks for another.
const TRIES_MAX: u32 = 8;

/// A node that is still joining the ring finds no holder but itself, and may stop before it has
/// handed the mail off. It tries again this often, after a delay that doubles.
const JOINING_TRIES: u32 = 3;
const JOINING_MS: u64 = 1_000;

/// A sender and its epoch.
type Key = (Did, u64);

fn row(cx: &Context, (from, epoch): Key) -> Vec<u8> {
    Table::Owed.key(&conversation_id(from, cx.own, epoch))
}

#[derive(Default)]
pub(crate) struct MailedAcks {
    /// When each is due, and after how many retries.
    due: BTreeMap<Key, (u64, u32)>,
    /// Those without a result, by token.
    mailing: BTreeMap<u64, (Key, u32)>,
    /// Those that go to the holders without an attempt to deliver them live, which takes seconds.
    urgent: BTreeSet<Key>,
    /// Requests that wait until none is left.
    waiting: Vec<RequestId>,
}

impl MailedAcks {
    pub(super) fn open(cx: &mut Context) -> Stored<Self> {
        let owed: Vec<Key> = cx.rows.all(Table::Owed)?;
        let due = owed.iter().map(|key| (*key, (cx.after(LINK_WAIT_MS), 0)));
        Ok(Self {
            due: due.collect(),
            urgent: owed.into_iter().collect(),
            ..Self::default()
        })
    }

    pub(super) fn owe(&mut self, cx: &mut Context, key: Key) {
        self.due.insert(key, (cx.after(DELAY_MS), 0));
        cx.rows.put(row(cx, key), &key);
    }

    /// Makes every acknowledgement due now.
    pub(crate) fn hurry(&mut self) {
        self.due.values_mut().for_each(|(at_ms, _)| *at_ms = 0);
    }

    /// Mails everything now, and answers `request` when each has a result.
    pub(crate) fn finish(&mut self, request: RequestId) {
        let mailing = std::mem::take(&mut self.mailing).into_values();
        let keys: Vec<_> = mailing
            .map(|it| it.0)
            .chain(self.due.keys().copied())
            .collect();
        self.due
            .extend(keys.iter().map(|key| (*key, (0, TRIES_MAX))));
        self.urgent.extend(keys);
        self.waiting.push(request);
    }

    pub(crate) fn is_owing(&self) -> bool {
        !self.due.is_empty() || !self.mailing.is_empty()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.due.values().map(|(at_ms, _)| *at_ms).min()
    }

    pub(crate) fn awaits(&self, token: u64) -> bool {
        self.mailing.contains_key(&token)
    }

    pub(crate) fn handle_result(&mut self, cx: &mut Context, token: u64, outcome: &Outcome) {
        let Some((key, retries)) = self.mailing.remove(&token) else {
            return;
        };
        let only_here =
            matches!(outcome, Outcome::Held(_, holds) if holds.iter().all(|it| it.by == cx.own));
        if only_here && retries < JOINING_TRIES && cx.linked.iter().any(|it| *it != key.0) {
            let again = (cx.after(JOINING_MS << retries), retries + 1);
            self.due.entry(key).or_insert(again);
        } else if let Outcome::Failed(_) = outcome {
            if retries < TRIES_MAX {
                let again = (cx.after(REDEPOSIT.delay_ms(retries)), retries + 1);
                self.due.entry(key).or_insert(again);
            }
        } else if !self.due.contains_key(&key) && self.mailing.values().all(|it| it.0 != key) {
            cx.rows.delete(row(cx, key));
        }
    }

    /// The acknowledgements to send now, each with its token and route.
    pub(super) fn take_due(&mut self, cx: &mut Context) -> Vec<(Key, u64, Route)> {
        let mut taken = Vec::new();
        self.due.retain(|&key, &mut (at_ms, retries)| {
            if at_ms <= cx.now.steady_ms {
                let token = cx.token();
                self.mailing.insert(token, (key, retries));
                let route = match self.urgent.remove(&key) && !cx.linked.contains(&key.0) {
                    true => Route::Mail,
                    false => Route::LiveOrMail,
                };
                taken.push((key, token, route));
            }
            at_ms > cx.now.steady_ms
        });
        if self.mailing.is_empty() {
            for request in self.waiting.drain(..) {
                cx.respond(request, Response::Done);
            }
        }
        taken
    }

    /// Forgets the debt of a conversation that is evicted.
    pub(super) fn forget(&mut self, cx: &mut Context, key: Key) {
        self.due.remove(&key);
        self.urgent.remove(&key);
        cx.rows.delete(row(cx, key));
    }
}
