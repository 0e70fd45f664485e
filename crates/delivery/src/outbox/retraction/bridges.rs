//! Sends the bridges that let a sender retract copies from the middle of its mail.
//!
//! A destination stores a mail only after the one before it, even if that has only ended messages. A **bridge** is the
//! first mail behind such copies, sent again so that it continues the last mail before them. The server swaps one copy
//! for the bridge, so a full server takes it too.

use overlane_core::TransactionDigest;
use overlane_core::ordered::OrderedMap;

use super::{Mail, Retractions, Standing};
use crate::machine::Context;
use crate::outbox::conversation::{Conversation, Deposit};
use crate::rows::Stored;
use crate::{Action, Route};

/// Attempts at a bridge, until the servers change.
const BRIDGE_TRIES_MAX: u32 = 4;

/// New mail waits for a bridge, which makes room, unless the previous one began within this time. Messages that keep
/// expiring would otherwise stop all deposits.
const CALM_MS: u64 = 10_000;

/// The place for a bridge.
#[derive(Clone)]
pub(super) struct Gap {
    /// The end of the last live mail before it.
    from: u64,
    /// The mail behind it.
    next: Mail,
    /// The dead copies in it, of which there is at least one.
    dead: Vec<TransactionDigest>,
}

/// A bridge without a result.
pub(super) struct Bridge {
    pub(super) token: u64,
    pub(super) next: Mail,
    pub(super) replaced: Option<TransactionDigest>,
    holds_uploads: bool,
}

impl Retractions {
    fn live_copies(&self) -> impl Iterator<Item = &Mail> {
        let mails = self.mails.values();
        mails.filter(|mail| mail.standing == Standing::Live && mail.server.is_some())
    }

    /// Splits the dead mails into those below an offset that no copy skips, and the others.
    fn split_dead(&self, end: u64) -> (Vec<Mail>, Vec<Mail>) {
        let skipping = Vec::from_iter(self.live_copies().filter(|mail| mail.from < mail.first));
        self.dead().partition(|dead| {
            let skips = |mail: &&Mail| mail.from <= dead.first && dead.end <= mail.first;
            dead.first < end && !skipping.iter().any(skips)
        })
    }

    /// The first gap before a copy that is being deposited again. Without a bridge, the `protected` copies in it would
    /// keep a full server from taking the new mail.
    fn gap_behind(&self, protected: &[Mail]) -> Option<Gap> {
        let copies = protected.iter().filter(|mail| mail.server.is_some());
        let first = copies.clone().min_by_key(|mail| mail.first)?;
        let later = self.live_copies().filter(|mail| mail.first >= first.end);
        let next = *later.min_by_key(|mail| mail.first)?;
        let earlier = self.live_copies().map(|mail| mail.end);
        let from = earlier.filter(|end| *end <= first.first).max().unwrap_or(0);
        let dead = copies.filter(|mail| mail.end <= next.first);
        let dead = dead.map(|mail| mail.digest).collect();
        Some(Gap { from, next, dead })
    }

    /// Whether a server reports this mail as evicted only because a bridge has replaced it.
    pub(in crate::outbox) fn is_replacing(&self, digest: TransactionDigest) -> bool {
        (self.bridge.as_ref()).is_some_and(|bridge| bridge.replaced == Some(digest))
    }

    pub(in crate::outbox) fn holds_uploads(&self) -> bool {
        (self.bridge.as_ref()).is_some_and(|bridge| bridge.holds_uploads)
    }
}

impl Conversation {
    /// Follows the live deposits as the destination would, and notes the gap to bridge. Returns the dead copies that
    /// are not needed, and the end of the last live deposit. Fails with the end so far at a deposit that needs a dead
    /// copy and is at no server.
    pub(super) fn walk_deposits(&mut self) -> Result<(Vec<Mail>, u64), u64> {
        let by_digest = self.retractions.by_digest();
        let deposits = &self.head.progress.deposits;
        let (protected, mut free) = self.retractions.split_dead(self.protected_to(&by_digest));
        let mut gap = None;
        let mut reach = 0;
        for deposit in deposits {
            let mail = by_digest.get(&deposit.digest);
            if mail.is_some_and(|mail| mail.standing == Standing::Dead) {
                continue;
            }
            let hole = reach..mail.map_or(deposit.first, |mail| mail.from);
            let mut dead = Vec::new();
            if !hole.is_empty() {
                let needed = free.extract_if(.., |mail| mail.overlaps(&hole));
                dead.extend(needed.map(|mail| mail.digest));
            }
            match mail.filter(|mail| mail.server.is_some()) {
                None if !dead.is_empty() => return Err(reach),
                Some(&next) if !dead.is_empty() && gap.is_none() => {
                    gap = Some(Gap {
                        from: reach,
                        next,
                        dead,
                    });
                }
                _ => {}
            }
            reach = reach.max(deposit.end);
        }
        self.retractions.gap = gap.or_else(|| self.retractions.gap_behind(&protected));
        Ok((free, reach))
    }

    /// Mail that is being deposited again still delivers its messages meanwhile. It needs the copies below this offset.
    fn protected_to(&self, by_digest: &OrderedMap<TransactionDigest, Mail>) -> u64 {
        let at_server = self.progress().deposits.iter().map_while(|deposit| {
            let mail = by_digest.get(&deposit.digest)?;
            (mail.server.is_some() && mail.standing != Standing::Stray).then_some(deposit.end)
        });
        let repeated_to = at_server.max().unwrap_or(0);
        let current = self.deposited();
        let replaced = by_digest.values().filter(|mail| {
            mail.standing == Standing::Live
                && mail.server.is_some()
                && mail.end > repeated_to
                && !current.contains(&mail.digest)
        });
        replaced.map(|mail| mail.from).max().unwrap_or(0)
    }

    pub(super) fn bridge_if_due(&mut self, cx: &mut Context, is_active: bool) -> Stored {
        let now_ms = cx.now.steady_ms;
        let retractions = &mut self.retractions;
        retractions
            .bridge_due_ms
            .take_if(|due_ms| *due_ms <= now_ms);
        let is_due = retractions.bridge.is_none()
            && retractions.bridge_due_ms.is_none()
            && retractions.bridge_tries < BRIDGE_TRIES_MAX;
        if let Some(gap) = &self.retractions.gap
            && is_due
            && is_active
            && self.needs_mail()
            && !cx.linked.is_empty()
            && !self.copies.recalling
            && cx.peers.servers_for(self.head.to).next().is_some()
        {
            self.send_bridge(cx, &gap.clone())?;
        }
        Ok(())
    }

    fn send_bridge(&mut self, cx: &mut Context, gap: &Gap) -> Stored {
        let from = gap.from.max(self.tx.expected);
        let next = gap.next;
        // A pending record before the gap's end has no mail, and the ordinary repair deposits everything from there.
        let first = self.record(cx, from)?;
        let is_clear = first.is_some_and(|record| (next.first..next.end).contains(&record.offset));
        if !is_clear || !self.retractions.mails.contains_key(&next.number) {
            self.retractions.gap = None;
            return Ok(());
        }
        let Some(mut draft) = self.mailable_bundle(cx, from..next.end)? else {
            // Its first message is about to expire, which brings another review.
            self.retractions.gap = None;
            return Ok(());
        };
        self.date_predecessors(cx, &mut draft)?;
        // A bridge whose result was lost may have replaced any of them already.
        let chosen = cx.random().checked_rem(gap.dead.len() as u64);
        let replaced = chosen.and_then(|index| gap.dead.get(index as usize).copied());
        let token = cx.token();
        if let Some(mail) = replaced {
            cx.act(Action::Replace(token, mail));
        }
        self.send_bundle(cx, draft, token, Route::Mail);
        let retractions = &mut self.retractions;
        retractions.gap = None;
        retractions.bridge = Some(Bridge {
            token,
            next,
            replaced,
            holds_uploads: retractions.calm_at_ms <= cx.now.steady_ms,
        });
        retractions.calm_at_ms = cx.after(CALM_MS);
        Ok(())
    }

    /// Puts a bridge before the mail whose start it repeats, or in its place.
    pub(super) fn insert_bridge(
        &mut self,
        cx: &mut Context,
        bridge: Deposit,
        next: Mail,
    ) -> Stored {
        self.retractions.bridge_tries = 0;
        self.retractions.is_outdated = true;
        let mut deposits = self.progress().deposits.iter();
        let Some(index) = deposits.position(|deposit| deposit.digest == next.digest) else {
            return Ok(());
        };
        let rest = self.record(cx, bridge.end)?;
        let is_replaced = rest.is_none_or(|record| record.offset >= next.end);
        let replaced = index..index + usize::from(is_replaced);
        if bridge.until_ms() < next.until_ms {
            // Its server keeps mail for a shorter time, so its messages may outlive it.
            self.tx.lifetimes.note_dropped(bridge.first);
        }
        self.progress_mut().deposits.splice(replaced, [bridge]);
        if is_replaced && self.retractions.mails.contains_key(&next.number) {
            let standing = Standing::Dead;
            self.retractions.set(cx, self.id, Mail { standing, ..next });
        }
        self.find_lapse(cx)
    }
}
