//! Acknowledgements for bundles that came as mail. Their sender may be offline, so they are mailed too.
//!
//! The debt is committed with the bundle and cleared only once the acknowledgement is delivered or
//! held, so it survives a stop.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};

use crate::id::conversation_id;
use crate::machine::Context;
use crate::outbox::REDEPOSIT;
use crate::rows::{Stored, Table};
use crate::{Outcome, RequestId, Response, Route};

/// Mails that are fetched together share one acknowledgement.
const DELAY_MS: u64 = 200;

/// The same within a very large message, whose parts a slow line spaces out. Each would otherwise cause a mail.
const BULK_DELAY_MS: u64 = 5_000;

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

/// When each acknowledgement is due, and after how many retries.
#[derive(Default)]
struct Schedule {
    by_key: OrderedMap<Key, (u64, u32)>,
    by_time: OrderedSet<(u64, Key)>,
}

impl Schedule {
    fn set(&mut self, key: Key, (at_ms, retries): (u64, u32)) {
        self.remove(key);
        self.by_key.insert(key, (at_ms, retries));
        self.by_time.insert((at_ms, key));
    }

    /// Returns its retries.
    fn remove(&mut self, key: Key) -> Option<u32> {
        let (at_ms, retries) = self.by_key.remove(&key)?;
        self.by_time.remove(&(at_ms, key));
        Some(retries)
    }
}

/// A conversation whose acknowledgements are to be mailed now.
pub(super) struct Due {
    pub(super) key: Key,
    pub(super) retries: u32,
    pub(super) route: Route,
}

#[derive(Default)]
pub(crate) struct MailedAcks {
    due: Schedule,
    /// Those without a result, by token.
    mailing: OrderedMap<u64, (Key, u32)>,
    /// The same tokens, by conversation.
    tokens: OrderedSet<(Key, u64)>,
    /// Those that go to the holders without an attempt to deliver them live, which takes seconds.
    urgent: OrderedSet<Key>,
    /// Those of earlier runs, until the first link. Without one, only this node would hold them again.
    inherited: Vec<Key>,
    /// Those that this run has incurred. If only this node holds one, the next run with a link mails it once more.
    fresh: OrderedSet<Key>,
    /// Those that only this node holds.
    held_here: OrderedSet<Key>,
    /// Requests that wait until none is left.
    waiting: Vec<RequestId>,
}

impl MailedAcks {
    pub(super) fn open(cx: &mut Context) -> Stored<Self> {
        Ok(Self {
            inherited: cx.rows.all(Table::Owed)?,
            ..Self::default()
        })
    }

    pub(super) fn owe(&mut self, cx: &mut Context, key: Key, expects_more: bool) {
        let delay_ms = if expects_more {
            BULK_DELAY_MS
        } else {
            DELAY_MS
        };
        self.due.set(key, (cx.after(delay_ms), 0));
        cx.rows.put(row(cx, key), &key);
        self.fresh.insert(key);
    }

    /// The ring names other holders for a sender, so what only this node holds for it is mailed again.
    pub(crate) fn redeposit(&mut self, to: Did) {
        for key in Vec::from_iter(self.held_here.range((to, 0)..=(to, u64::MAX)).copied()) {
            self.held_here.remove(&key);
            self.due.set(key, (0, JOINING_TRIES));
        }
    }

    /// Makes every acknowledgement due now, because a link has opened.
    pub(crate) fn hurry(&mut self) {
        for key in std::mem::take(&mut self.inherited) {
            self.due.set(key, (0, 0));
            self.urgent.insert(key);
        }
        while let Some(&(1.., key)) = self.due.by_time.last() {
            let retries = self.due.remove(key).unwrap_or_default();
            self.due.set(key, (0, retries));
        }
    }

    /// Mails everything now, and answers `request` when each has a result.
    pub(crate) fn finish(&mut self, request: RequestId) {
        let mailing = std::mem::take(&mut self.mailing).into_values();
        let keys: Vec<_> = mailing
            .map(|it| it.0)
            .chain(self.due.by_key.keys().copied())
            .collect();
        self.tokens.clear();
        for &key in &keys {
            self.due.set(key, (0, TRIES_MAX));
        }
        self.urgent.extend(keys);
        self.waiting.push(request);
    }

    pub(crate) fn is_owing(&self) -> bool {
        !self.due.by_key.is_empty() || !self.mailing.is_empty()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.due.by_time.first().map(|(at_ms, _)| *at_ms)
    }

    pub(crate) fn awaits(&self, token: u64) -> bool {
        self.mailing.contains_key(&token)
    }

    pub(crate) fn handle_result(&mut self, cx: &mut Context, token: u64, outcome: &Outcome) {
        let Some((key, retries)) = self.mailing.remove(&token) else {
            return;
        };
        self.tokens.remove(&(key, token));
        if self.due.by_key.contains_key(&key) {
            return;
        }
        let only_here =
            matches!(outcome, Outcome::Held(_, holds) if holds.iter().all(|it| it.by == cx.own));
        match only_here {
            true => self.held_here.insert(key),
            false => self.held_here.remove(&key),
        };
        if only_here && retries < JOINING_TRIES && cx.linked.iter().any(|it| *it != key.0) {
            let again = (cx.after(JOINING_MS << retries), retries + 1);
            self.due.set(key, again);
        } else if let Outcome::Failed(_) = outcome {
            if retries < TRIES_MAX {
                let again = (cx.after(REDEPOSIT.delay_ms(retries)), retries + 1);
                self.due.set(key, again);
            }
        } else if self
            .tokens
            .range((key, 0)..=(key, u64::MAX))
            .next()
            .is_none()
            && !(self.fresh.remove(&key) && only_here && retries != JOINING_TRIES)
        {
            cx.rows.delete(row(cx, key));
        }
    }

    /// The conversations to answer now. The caller must [`track`](Self::track) at least one mail for each.
    pub(super) fn take_due(&mut self, cx: &Context) -> Vec<Due> {
        let mut taken = Vec::new();
        while let Some(&(at_ms, key)) = self.due.by_time.first()
            && at_ms <= cx.now.steady_ms
        {
            let retries = self.due.remove(key).unwrap_or_default();
            let route = match self.urgent.remove(&key) && !cx.linked.contains(&key.0) {
                true => Route::Mail,
                false => Route::LiveOrMail,
            };
            taken.push(Due {
                key,
                retries,
                route,
            });
        }
        taken
    }

    /// Returns the token for a mail. The debt lasts until all of its conversation's mails have a result.
    pub(super) fn track(&mut self, cx: &mut Context, due: &Due) -> u64 {
        let token = cx.token();
        self.mailing.insert(token, (due.key, due.retries));
        self.tokens.insert((due.key, token));
        token
    }

    /// Answers the requests of [`finish`](Self::finish) if no mail is in flight.
    pub(super) fn answer_waiting(&mut self, cx: &mut Context) {
        if self.mailing.is_empty() {
            for request in self.waiting.drain(..) {
                cx.respond(request, Response::Done);
            }
        }
    }

    /// Forgets the debt of a conversation that is evicted.
    pub(super) fn forget(&mut self, cx: &mut Context, key: Key) {
        self.due.remove(key);
        self.inherited.retain(|other| *other != key);
        for keys in [&mut self.urgent, &mut self.fresh, &mut self.held_here] {
            keys.remove(&key);
        }
        cx.rows.delete(row(cx, key));
    }
}
