//! Sends expired messages again when their destination returns, if the limits ask for that.
//!
//! A message that may have left the node is sent again only after the destination has skipped its offset, which a
//! probe asks for.
//!
//! Invariant: only messages that cannot arrive any more are sent, in the order in which they were first accepted. That
//! order holds even if some of them have been resent, and have expired again.

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Backoff, Did};

use super::Outbox;
use super::conversation::Conversation;
use super::expired::{self, ExpiredPage};
use super::page::Rank;
use super::transmit::Mode;
use crate::id::ConversationId;
use crate::lineage::{Extent, Fate, Proof, UNKNOWN};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::{DeliveryError, SendState};

/// A destination's expired pages that one round reads, at most.
const ROUND_PAGES_MAX: usize = 32;

/// The time between the probes of a destination with expired messages. Without a link, nothing else shows its return.
/// A full outbox is tried again as often, and after each acknowledgement.
const PROBE: Backoff = Backoff::new(2_000, 30_000);

/// The expired messages of one destination. Its times are monotonic.
#[derive(Default)]
struct Backlog {
    /// The conversations that may have unlisted pages, each with the offset to search from.
    unlisted: OrderedMap<ConversationId, u64>,
    /// The pages to resend, each with its conversation and its last offset.
    pages: OrderedSet<(Rank, ConversationId, u64)>,
    /// Whether the destination has answered since the latest expiry, which shows that it was not taking messages.
    is_online: bool,
    due_ms: u64,
    probe_at_ms: u64,
    probes: u32,
}

/// The destinations that may have expired messages.
#[derive(Default)]
pub(crate) struct Resends(OrderedMap<Did, Backlog>);

impl Resends {
    /// The destination has answered, and has room.
    pub(super) fn note_answer(&mut self, to: Did) {
        if let Some(backlog) = self.0.get_mut(&to) {
            if !std::mem::replace(&mut backlog.is_online, true) {
                // A short program may stop before the backoff ends.
                backlog.probe_at_ms = 0;
            }
            backlog.due_ms = 0;
        }
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.0.values().map(|backlog| backlog.due_ms).min()
    }
}

/// What a conversation asks about its expired messages that may have left.
#[derive(Default)]
pub(super) struct Fates {
    /// The offset whose fate is needed next.
    wanted: Option<u64>,
    /// The latest answer.
    extents: Vec<Extent>,
}

fn extent_at(extents: &[Extent], offset: u64) -> Option<Extent> {
    let mut all = extents.iter().copied();
    all.find(|extent| (extent.first..extent.end).contains(&offset))
}

/// What an attempt to resend has led to.
enum Attempt {
    Progress,
    /// It needs an answer in this conversation.
    Ask(ConversationId),
    /// It needs room, or the expiry of a pending message.
    Wait,
    Finished,
}

impl Conversation {
    /// Notes that it may have expired messages from this offset on.
    pub(super) fn note_expired(&self, cx: &mut Context, from: u64) {
        if cx.limits.resends_expired {
            let backlog = cx.resends.0.entry(self.head.to).or_default();
            let unlisted = backlog.unlisted.entry(self.id).or_insert(from);
            *unlisted = from.min(*unlisted);
            backlog.is_online = false;
            backlog.probes = 0;
            backlog.probe_at_ms = backlog
                .probe_at_ms
                .min(cx.now.steady_ms + PROBE.delay_ms(0));
            backlog.due_ms = backlog.due_ms.min(backlog.probe_at_ms);
        }
    }

    /// The value of [`Probe::ended`](crate::wire::Probe::ended).
    pub(super) fn asked_offsets(&self) -> Option<(u64, u64)> {
        let low = self.progress().low;
        // The records of a first contact are confirmed by other rules, so the question waits until they have ended.
        let first = self
            .fates
            .wanted
            .filter(|first| *first < low && self.plain_to() <= low)?;
        Some((first, low))
    }

    /// Keeps the extents of a proof that answers its question.
    pub(super) fn note_fates(&mut self, proof: &Proof) {
        let low = self.progress().low;
        let is_answered =
            |wanted: &mut u64| *wanted < low && extent_at(&proof.extents, *wanted).is_some();
        if self.fates.wanted.take_if(is_answered).is_some() {
            self.fates.extents.clone_from(&proof.extents);
        }
    }

    /// Whether a message that the destination has skipped here may have arrived in another epoch.
    fn may_have_moved(&self) -> bool {
        self.progress().closed || self.is_restored() || self.terms.has_moved_mails()
    }
}

impl Outbox {
    /// Takes one turn for the destination that is due first.
    pub(super) fn resend_expired(&mut self, cx: &mut Context) -> Stored {
        let now_ms = cx.now.steady_ms;
        let due = cx
            .resends
            .0
            .iter()
            .filter(|(_, backlog)| backlog.due_ms <= now_ms);
        let to = due
            .min_by_key(|(_, backlog)| backlog.due_ms)
            .map(|(to, _)| *to);
        let Some((to, mut backlog)) = to.and_then(|to| cx.resends.0.remove_entry(&to)) else {
            return Ok(());
        };
        backlog.due_ms = now_ms;
        for _ in 0..ROUND_PAGES_MAX {
            match self.resend_next(cx, to, &mut backlog)? {
                Attempt::Progress => continue,
                Attempt::Finished => return Ok(()),
                Attempt::Wait => backlog.due_ms = cx.after(PROBE.next_ms(&mut backlog.probes)),
                Attempt::Ask(id) => {
                    if backlog.probe_at_ms <= now_ms {
                        backlog.probe_at_ms = cx.after(PROBE.next_ms(&mut backlog.probes));
                        // In any other mode, its pending messages cause probes.
                        let own = self.conversations.get(&id);
                        if let Some(own) = own.filter(|own| own.tx.mode == Mode::Open) {
                            own.send_probe(cx);
                        }
                    }
                    backlog.due_ms = backlog.probe_at_ms;
                }
            }
            break;
        }
        cx.resends.0.insert(to, backlog);
        Ok(())
    }

    /// Lists one more page, or else resends the first.
    fn resend_next(&mut self, cx: &mut Context, to: Did, backlog: &mut Backlog) -> Stored<Attempt> {
        if let Some((id, from)) = backlog.unlisted.pop_first() {
            if let Some((last, row)) = cx.rows.seek::<ExpiredPage>(Table::Expired, &id, from)? {
                if !backlog.is_online {
                    backlog.unlisted.insert(id, from);
                    return Ok(Attempt::Ask(id));
                }
                if row.is_awaited(cx) {
                    backlog.pages.insert((row.page.rank(), id, last));
                }
                backlog.unlisted.insert(id, last + 1);
            }
            return Ok(Attempt::Progress);
        }
        let Some(&(_, id, last)) = backlog.pages.first() else {
            return Ok(Attempt::Finished);
        };
        let key = Table::Expired.at(&id, last);
        // It may have been retried, discarded or evicted since it was listed.
        if let Some(row) = cx.rows.get::<ExpiredPage>(&key)? {
            if !backlog.is_online {
                return Ok(Attempt::Ask(id));
            }
            if self.is_cancelling(to) || self.has_overdue(cx, to)? {
                return Ok(Attempt::Wait);
            }
            match self.resend_page(cx, id, key, row) {
                Ok(true) => {}
                Ok(false) => return Ok(Attempt::Ask(id)),
                Err(DeliveryError::StoreFailed(error)) => return Err(error),
                Err(_) => return Ok(Attempt::Wait),
            }
        }
        backlog.pages.pop_first();
        backlog.probes = 0;
        backlog.probe_at_ms = 0;
        Ok(Attempt::Progress)
    }

    /// Whether a pending message is about to expire. It may belong before those that have.
    fn has_overdue(&self, cx: &mut Context, to: Did) -> Stored<bool> {
        for own in self.to(to) {
            if let Some((_, page)) = own.page(cx, 0)?
                && cx.clock.seems_past(page.expires)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Resends the messages of a page that cannot arrive. Returns `false` if the destination must first say which those are.
    fn resend_page(
        &mut self,
        cx: &mut Context,
        id: ConversationId,
        key: Vec<u8>,
        mut row: ExpiredPage,
    ) -> Result<bool, DeliveryError> {
        // A message does not keep a very short time to live of its own, with which it would soon expire again.
        let page = &mut row.page;
        page.expires = page
            .expires
            .max(page.accepted.saturating_add(cx.limits.ttl_ms));
        if row.state == SendState::Expired {
            self.resend(cx, id, &row, 0..u64::MAX)?;
            // Anything that is left belongs to a partly evicted message.
            expired::evict(cx, &key)?;
            return Ok(true);
        }
        // A message is stored once its last record is.
        let firsts = row.page.records.iter().filter(|record| record.part == 0);
        let lasts = Vec::from_iter(firsts.map(|first| (first.offset, first.end() - 1)));
        let mut rest = &lasts[..];
        while let Some(&(first, last)) = rest.first() {
            let own = self.conversations.get_mut(&id);
            let Some(own) = own.filter(|own| !own.may_have_moved()) else {
                return Ok(true);
            };
            let Some(extent) = extent_at(&own.fates.extents, last) else {
                own.fates.wanted = Some(last);
                return Ok(false);
            };
            let (judged, later) =
                rest.split_at(rest.partition_point(|message| message.1 < extent.end));
            let offsets = first..judged.last().map_or(last, |message| message.1) + 1;
            if matches!(extent.fate, Fate::Skipped | Fate::Expired) {
                self.resend(cx, id, &row, offsets)?;
            } else if extent.fate == Fate::Stored
                && extent.term != UNKNOWN
                && extent.term == own.naming_term(cx, first)?
            {
                expired::release_arrived(cx, id, offsets)?;
            }
            rest = later;
        }
        // The destination cannot tell what became of the others, so only their sender can decide about them.
        if let Some(mut row) = cx.rows.get::<ExpiredPage>(&key)? {
            row.state = SendState::Unconfirmed;
            cx.rows.put(key, &row);
        }
        Ok(true)
    }
}
