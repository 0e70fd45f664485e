//! Asks a destination whether it still has a delivered message, before a repeat of its key is answered.
//!
//! A new link reveals a [loss](super::losses) by itself, but nothing does so through relays. The repeat therefore waits
//! for a probe's answer, and replaces the message if that was lost.
//!
//! Invariant: a repeat returns `delivered` only after the destination has answered, or has proved unreachable or silent.
//! In the last two cases the probes go on, so a loss is still reported.

use overlane_core::{Backoff, Did};

use super::accept::content_hash;
use super::conversation::Conversation;
use super::fanout::scope_of;
use super::{Outbox, expired, keys};
use crate::machine::{Context, UNTRACKED};
use crate::rows::Stored;
use crate::{Dials, Input, MessageId, NewMessage, Outcome, SendState};

/// How long a repeat waits for a silent destination, once this node's first link is open.
const SILENCE_MS: u64 = 5_000;

/// The time between the probes of that wait. A destination that was just restored refuses the first one.
const REPROBE: Backoff = Backoff::new(250, 2_000);

/// For this long after the node's first link, a missing route may only be unknown yet.
const ROUTING_MS: u64 = 2_000;

/// The first probes that leave in a millisecond. The transport holds only so many sends at once.
const PROBES_PER_MS: u64 = 2;

/// The wait for one conversation's answer. Its times are monotonic.
pub(super) struct Verification {
    began_ms: u64,
    until_ms: u64,
    probe_at_ms: u64,
    probes: u32,
}

impl Conversation {
    /// Whether its destination may have lost messages unnoticed, for a repeat that came at this time.
    fn is_unverified(&self, cx: &Context, submitted_ms: u64) -> bool {
        let has_compared = cx.linked.contains(&self.head.to) && self.losses.due_ms.is_none();
        !self.local
            && !has_compared
            && self.remembered_acked(cx) > 0
            && self.losses.verified_until_ms < Some(submitted_ms)
    }
}

impl Outbox {
    /// Starts the verifications that a send needs, and returns whether it must wait for any.
    pub(crate) fn verify_repeats(
        &mut self,
        cx: &mut Context,
        to: Did,
        messages: &[NewMessage],
        submitted_ms: u64,
    ) -> Stored<bool> {
        let mut waits = false;
        // This spares most sends a second search for their keys.
        if self.to(to).any(|own| own.is_unverified(cx, submitted_ms)) {
            for message in messages {
                if let Some(first) = first_send(cx, to, message)? {
                    let latest = expired::latest(cx, first)?;
                    waits |= self.verify(cx, latest, submitted_ms)?;
                }
            }
        }
        Ok(waits)
    }

    /// Like [`verify_repeats`](Self::verify_repeats), for a send to many.
    pub(crate) fn verify_fanout(
        &mut self,
        cx: &mut Context,
        audience: &str,
        message: &NewMessage,
        submitted_ms: u64,
    ) -> Stored<bool> {
        let mut waits = false;
        if let Some(fanout) = first_send(cx, scope_of(audience), message)? {
            for id in self.messages_of_fanout(cx, fanout)?.unwrap_or_default() {
                waits |= self.verify(cx, id, submitted_ms)?;
            }
        }
        Ok(waits)
    }

    fn verify(&mut self, cx: &mut Context, id: MessageId, submitted_ms: u64) -> Stored<bool> {
        let Some(own) = self.conversations.get_mut(&id.conversation) else {
            return Ok(false);
        };
        if !own.is_unverified(cx, submitted_ms)
            || own.state(cx, id.offset)? != Some(SendState::Delivered)
        {
            return Ok(false);
        }
        own.losses.is_asked = true;
        let probe_at_ms = cx.after(self.verifications.len() as u64 / PROBES_PER_MS);
        self.verifications.entry(own.id).or_insert(Verification {
            began_ms: cx.now.steady_ms,
            until_ms: probe_at_ms + SILENCE_MS,
            probe_at_ms,
            probes: 0,
        });
        Ok(true)
    }

    pub(crate) fn is_verifying(&self, to: Did) -> bool {
        !self.verifications.is_empty()
            && self
                .to(to)
                .any(|own| self.verifications.contains_key(&own.id))
    }

    /// Ends the waits for a destination if an input says that no route leads there.
    pub(super) fn note_unreachable(&mut self, cx: &Context, input: &Input) {
        let (Input::Unreachable(to) | Input::Result(to, UNTRACKED, Outcome::Failed(_))) = input
        else {
            return;
        };
        if !cx.linked.is_empty() && cx.now.steady_ms < cx.linked_ms + ROUTING_MS {
            return;
        }
        for id in Vec::from_iter(self.to(*to).map(|own| own.id)) {
            if let Some(verification) = self.verifications.get_mut(&id) {
                verification.until_ms = 0;
            }
        }
    }

    /// Sends the probes that are due, and ends the verifications that are answered or out of time.
    pub(crate) fn advance_verifications(&mut self, cx: &mut Context) {
        let now_ms = cx.now.steady_ms;
        self.verifications.retain(|id, verification| {
            let Some(own) = self.conversations.get_mut(id) else {
                return false;
            };
            let elapsed_ms = now_ms.saturating_sub(verification.began_ms);
            if cx.awaits_first_link() && elapsed_ms < Dials::WAIT_MAX_MS {
                verification.until_ms = cx.after(SILENCE_MS);
                verification.probe_at_ms = cx.after(REPROBE.delay_ms(0));
            }
            if own.losses.is_asked && now_ms < verification.until_ms && !cx.is_draining {
                if verification.probe_at_ms <= now_ms {
                    own.send_probe(cx);
                    verification.probe_at_ms = cx.after(REPROBE.next_ms(&mut verification.probes));
                }
                return true;
            }
            // The result lasts as long as it took, so a series of repeats spends at most half of its time waiting.
            own.losses.verified_until_ms = Some(cx.after(elapsed_ms));
            if own.losses.is_asked {
                own.losses.schedule_probe(cx);
                self.touched.insert(own.head.to);
            }
            false
        });
    }

    pub(super) fn verification_due_ms(&self) -> Option<u64> {
        let all = self.verifications.values();
        all.map(|wait| wait.probe_at_ms.min(wait.until_ms)).min()
    }
}

/// What an earlier send with this message's key and content has returned.
fn first_send(cx: &mut Context, scope: Did, message: &NewMessage) -> Stored<Option<MessageId>> {
    let Some(key) = &message.key else {
        return Ok(None);
    };
    let hash = content_hash(message);
    let (_, keyed) = keys::find(cx, (scope, key.as_str()), &message.namespace, hash)?;
    Ok(keyed
        .filter(|keyed| keyed.hash == hash)
        .map(|keyed| keyed.id))
}
