//! Decides what an acknowledgement proves about the pending messages.
//!
//! Invariant: a message that was sent with its [lineage](crate::lineage) is delivered only if the
//! destination has stored its last offset under its term. Where the two histories part, the pending
//! messages move to another epoch, and keep their order.

use std::ops::Range;

use overlane_core::identity::CLOCK_SKEW_MS;

use super::conversation::{Conversation, Ended};
use super::{expired, shared};
use crate::SendState;
use crate::lineage::{CHECKSUM_BIT, Extent, Fate, Proof, UNKNOWN, digest, name};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::verdict::{Evidence, Identity, SenderView, Verdict, judge};
use crate::wire::Ack;

/// What is left of an acknowledgement once its proof is applied.
#[derive(PartialEq, Eq)]
pub(super) enum Standing {
    /// Sending can resume at its offset.
    Proved,
    /// It covers pending records without proof. Sending them again brings one.
    Unproved,
    /// It is about another history, and the conversation has left that epoch.
    Parted,
}

impl Conversation {
    /// Whether it comes from a backup, and so does not know what it has sent.
    pub(super) fn is_restored(&self) -> bool {
        // A backup has both ends of a node's conversation with itself.
        self.progress().sent == u64::MAX && !self.local
    }

    /// Ends the messages that an acknowledgement decides.
    pub(super) fn confirm(
        &mut self,
        cx: &mut Context,
        ack: &Ack,
        mut proof: Option<Proof>,
    ) -> Stored<Standing> {
        // The annex of a checksum moves no message: the destination may not have seen the conflict, and could still
        // take the mail that is on its way.
        let tags = proof
            .take_if(|_| ack.too_large() >= Some(CHECKSUM_BIT))
            .unwrap_or_default();
        let by_position = proof.is_none() && self.trusts_position(cx, ack, &tags.extents)?;
        let mut proof = proof.unwrap_or_else(|| Proof {
            extents: Vec::from_iter(
                by_position.then(|| Extent::without_term(0, ack.next, Fate::Unknown)),
            ),
            ..Proof::default()
        });
        // Resolving the fingerprints discards their tags.
        let foreign_tags = self.foreign_tags(&proof);
        self.resolve_fingerprints(cx, &mut proof)?;
        if proof.rolled_back {
            cx.peers.note_rolled_back(self.head.to);
        }
        self.note_moved_mails(cx, proof.moved_mails);
        self.note_fates(&proof);
        let (mut at, mut resumable) = (self.base(), true);
        for extent in &proof.extents {
            if extent.first > at.max(self.progress().low) {
                break;
            }
            at = at.max(extent.first);
            while at < extent.end.min(self.progress().next) {
                let ((term, term_end), plain_to) = (self.terms.at(at), self.plain_to());
                let limit = if at < plain_to { plain_to } else { u64::MAX };
                let end = extent.end.min(term_end).min(limit);
                let identity = Identity::of(extent, term);
                let named = identity == Identity::Same;
                if identity == Identity::OtherTerm {
                    return Ok(self.part(cx, term));
                }
                if matches!(extent.fate, Fate::Stored | Fate::Fingerprinted)
                    && at < self.progress().ended_to
                    && !self.terms.is_own(at)
                {
                    self.correct_states(cx, &proof, at..end, named)?;
                }
                // In a closed conversation, a term may name the messages of two histories.
                if named
                    && extent.fate == Fate::Stored
                    && at < self.progress().ended_to
                    && !proof.closed
                {
                    expired::release_arrived(cx, self.id, at..end)?;
                }
                if extent.fate == Fate::Skipped && end > self.progress().low {
                    self.expire_skipped(cx, end)?;
                }
                if end > self.progress().low {
                    let answer = (ack, &proof, &foreign_tags[..]);
                    let state = match self.judge_extent(cx, answer, extent, at)? {
                        Verdict::Delivered => SendState::Delivered,
                        Verdict::Expired => SendState::Expired,
                        Verdict::Unconfirmed => SendState::Unconfirmed,
                        Verdict::Move => return Ok(self.part(cx, term)),
                    };
                    if let Some(offset) =
                        ack.too_large().filter(|offset| (at..end).contains(offset))
                    {
                        self.finish_one(cx, offset, SendState::Rejected)?;
                    }
                    if let Some(epoch) = extent.stored_in {
                        self.note_stored_in(cx, at..end, epoch);
                    }
                    self.finish(cx, 0, state, |record| record.end() <= end)?;
                    resumable = state == SendState::Delivered && (named || at < plain_to);
                }
                (at, self.terms.proved_to) = (end, end.max(self.terms.proved_to));
            }
        }
        let (low, next) = (self.progress().low, self.progress().next);
        if at.max(low) < ack.next.min(next) {
            return Ok(Standing::Unproved);
        }
        if let Some(term) = proof.moved.and_then(|moved| self.terms.named(moved))
            && ack.next < next
            && self.terms.since(ack.next).any(|later| later == term)
        {
            return Ok(self.part(cx, term));
        }
        // The first parts of a large message may be another message's.
        if proof.closed || ack.next > next || (low < ack.next && !resumable) {
            return Ok(self.part(cx, self.terms.at(low).0));
        }
        Ok(Standing::Proved)
    }

    /// Makes the messages at these stored offsets unconfirmed if this history has ended them as never
    /// sent. Neither their keys nor a bulk retry can then send them a second time. Unless the
    /// offsets are `named` by their term, other messages may have them, and only the rollback is certain.
    fn correct_states(
        &self,
        cx: &mut Context,
        proof: &Proof,
        mut stored: Range<u64>,
        named: bool,
    ) -> Stored {
        // The first parts of a large message are stored before its others can expire.
        let is_cut_short = (proof.extents.iter())
            .any(|extent| extent.fate == Fate::Expired && extent.first >= stored.end);
        while !stored.is_empty()
            && let Some((last, Ended { state, offsets })) =
                cx.rows.seek(Table::Ended, &self.id, stored.start)?
        {
            let corrected = match state {
                SendState::Cancelled => Some(SendState::CancelledUnconfirmed),
                SendState::Expired if !is_cut_short => Some(SendState::ExpiredUnconfirmed),
                _ => None,
            };
            if let Some(state) = corrected
                && let Some(&offset) = offsets.iter().find(|offset| stored.contains(offset))
            {
                self.note_rollback(cx);
                if !named {
                    break;
                }
                let id = self.id_at(cx, offset)?;
                tracing::warn!(%id, %state, "a message has arrived all the same, because this home has forgotten sending it");
                expired::mark_unconfirmed(cx, self.id, offset)?;
                cx.rows
                    .put(Table::Ended.at(&self.id, last), &Ended { state, offsets });
            }
            stored.start = last + 1;
        }
        Ok(())
    }

    /// Whether an extent's last record is pending here with another body.
    fn contradicts(&self, cx: &mut Context, extent: &Extent, term: u64) -> Stored<bool> {
        let last = extent.end - 1;
        if extent.digest.is_some()
            && self.terms.at(last).0 == term
            && let Some((_, page)) = self.page(cx, last)?
            && let Some(record) = page.records.iter().find(|record| record.offset == last)
        {
            let body = match page.shared {
                Some(body) => shared::part(cx, body, record.part.into())?,
                None => record.body.clone(),
            };
            return Ok(digest(term, &body) != extent.digest);
        }
        Ok(false)
    }

    /// Collects what is known of the messages from offset `at`, and judges them.
    fn judge_extent(
        &self,
        cx: &mut Context,
        (ack, proof, foreign_tags): (&Ack, &Proof, &[u64]),
        extent: &Extent,
        at: u64,
    ) -> Stored<Verdict> {
        let (term, term_end) = self.terms.at(at);
        let term_end = term_end.min(self.progress().next);
        let mut evidence = Evidence {
            identity: Identity::of(extent, term),
            fate: extent.fate,
            is_newer: false,
        };
        let mut sender = SenderView {
            is_own: self.terms.is_own(at),
            is_restored: self.is_restored(),
            is_probed: self.terms.probed,
            left_plain: at < self.plain_to(),
            sent_extent: extent.end <= self.progress().sent,
            sent_all: ack.next <= self.progress().sent,
            ..SenderView::default()
        };
        if evidence.identity == Identity::Same {
            // Only a process that has resumed from a memory snapshot does not know all of its own term.
            sender.is_contradicted =
                (sender.is_own && extent.end > term_end) || self.contradicts(cx, extent, term)?;
        } else {
            evidence.is_newer = match extent.fate {
                Fate::Unknown if !sender.sent_all => {
                    self.was_accepted_after(cx, at, proof.evicted_ms)?
                }
                Fate::Skipped => self.was_accepted_after(cx, at, proof.skipped_ms)?,
                _ => false,
            };
            for later in proof.extents.iter().filter(|later| later.first > at) {
                let is_shared = later.term == name(self.terms.at(later.first).0);
                sender.later_shared |= is_shared;
                sender.later_stored |= is_shared && later.fate == Fate::Stored;
                let is_foreign =
                    (!is_shared && later.term != UNKNOWN) || foreign_tags.contains(&later.first);
                sender.later_foreign |= is_foreign && later.first < term_end;
            }
        }
        let verdict = judge(evidence, sender);
        // A destination that has no record of a possible position shows no rollback.
        if verdict == Verdict::Unconfirmed && !(extent.fate == Fate::Unknown && sender.sent_all) {
            self.note_rollback(cx);
        }
        Ok(verdict)
    }

    /// Whether the first pending message from an offset on is newer than a time at the destination.
    fn was_accepted_after(
        &self,
        cx: &mut Context,
        offset: u64,
        wall_ms: Option<u64>,
    ) -> Stored<bool> {
        let page = self.page(cx, offset)?.zip(wall_ms);
        Ok(page.is_some_and(|((_, page), wall_ms)| {
            cx.clock.to_wall_ms(page.accepted) > wall_ms.saturating_add(CLOCK_SKEW_MS)
        }))
    }

    /// A restore is no news to the operator.
    pub(super) fn note_rollback(&self, cx: &mut Context) {
        if !self.is_restored() {
            cx.peers.note_witness(self.head.to);
        }
    }

    /// Leaves the epoch, whose offsets another history has used from this term on.
    fn part(&mut self, cx: &mut Context, term: u64) -> Standing {
        self.note_rollback(cx);
        self.progress_mut().closed = true;
        self.retractions.clear(cx, self.id);
        if self.progress().messages > 0 {
            self.change_epoch(cx, term);
            self.forget_deposits();
            self.copies.condemn(&(0..u64::MAX));
            self.tx.reset(&self.head.progress);
            self.stall = Default::default();
        }
        Standing::Parted
    }
}
