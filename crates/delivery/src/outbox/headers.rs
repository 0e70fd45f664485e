//! Sends headers only to a destination that accepts them, and remembers where they were dropped.
//!
//! Its card usually says so. Otherwise a destination that is online is asked first, and for an offline one each
//! mail has a *twin* that goes ahead of it with the headers. Release 0.2.0 discards the twin. A newer
//! node stores it, discards the stripped copy as a duplicate, and reports the offsets as intact.
//! The stripped copy is [marked](crate::Hint), so this release does not store it even if the twin is lost.
//! Requests and replies are never stripped.

use std::ops::Range;

use overlane_core::Did;

use super::Outbox;
use super::bundles::Draft;
use super::conversation::Conversation;
use super::transmit::Mode;
use crate::features::{EXTENSIONS, LINEAGE, Report, is_asked};
use crate::label::Role;
use crate::lineage::PREREQUISITES_BYTES;
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::{Ack, Record};
use crate::{BUNDLE_BYTES, MAIL_BUNDLE_BYTES, REMEMBERED_MS, SendState, SendStatus, TTL_MAX_MS};

/// The code that stands for [`SendStatus::headers_dropped`] where a state has only a problem.
pub const HEADERS_DROPPED: &str = "delivery/headers_dropped";

/// A node that spares its disk and has no links stops leaving mail with itself once a backlog is this
/// old. Nobody can fetch that mail, and each costs more disk writes than its message. The first link
/// resumes the deposits.
const ISOLATED_MAIL_MS: u64 = 15_000;

/// What a mail has of its records' headers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MailForm {
    /// All that the destination is known to accept.
    Final,
    Twin,
    /// None, because it follows a twin.
    Stripped,
}

impl Outbox {
    /// Notes what an acknowledgement says about its sender, before it takes effect.
    pub(crate) fn learn(
        &mut self,
        cx: &mut Context,
        from: Did,
        ack: &Ack,
        report: Option<Report>,
    ) -> Stored {
        let Some(conversation) = self.touch_epoch(from, ack.epoch) else {
            return Ok(());
        };
        conversation.tx.features_checked |= is_asked(ack);
        if is_asked(ack) {
            let features = report.as_ref().map_or(0, |report| report.features);
            cx.peers.set_lineage(from, features & LINEAGE != 0);
            let announced = cx.peers.announced(from).unwrap_or(0);
            cx.peers.set_announced(from, announced & features);
        }
        let Some(report) = report else {
            if is_asked(ack) {
                conversation.set_features(cx, 0);
            }
            return Ok(());
        };
        conversation.set_features(cx, report.features);
        let mut intact = report.intact.into_iter();
        intact.try_for_each(|(first, end)| conversation.note_intact(cx, first, end))
    }
}

impl Conversation {
    pub(super) fn accepts_extensions(&self) -> bool {
        self.features.is_some_and(|it| it & EXTENSIONS != 0)
    }

    /// Whether an answer or the card of its destination has named a feature.
    pub(super) fn supports(&self, cx: &Context, feature: u64) -> bool {
        (self.features.unwrap_or(0) | cx.peers.announced(self.head.to).unwrap_or(0)) & feature != 0
    }

    pub(super) fn set_features(&mut self, cx: &mut Context, features: u64) {
        if self.features.replace(features) != Some(features) {
            let key = Table::Features.key(&self.id);
            cx.rows.lazily(|rows| rows.put(key, &features));
        }
    }

    /// Takes the features in the destination's card, unless the destination has named them itself.
    pub(super) fn adopt_card(&mut self, cx: &mut Context) {
        let to = self.head.to;
        if self.progress().capable && self.features.is_some() {
            return;
        }
        let Some(features) = cx.peers.announced(to) else {
            return;
        };
        self.set_features(cx, features);
        if features & LINEAGE != 0 {
            cx.peers.set_lineage(to, true);
        }
        if !self.progress().capable {
            self.become_capable();
            // Unlike bundles, the single transactions that holders keep need not be consecutive.
            self.forget_deposits();
            self.tx.reset(&self.head.progress);
            if self.progress().sent == 0 {
                // Nothing has left, so no probe has to find out where to resume.
                (self.tx.mode, self.tx.due_ms, self.tx.delayed_to) = (Mode::Open, None, 0);
            }
        }
    }

    /// The next bundle for a destination that is online.
    pub(super) fn live_bundle(&mut self, cx: &mut Context) -> Stored<Option<Draft>> {
        let (from, checked) = (self.tx.cursor, self.tx.features_checked);
        if self.accepts_extensions() {
            return self.bundle(cx, from, BUNDLE_BYTES, |_| true);
        }
        loop {
            let admits = |it: &Record| !it.is_extended() || (checked && !it.is_call());
            if let Some(mut draft) = self.bundle(cx, from, BUNDLE_BYTES, admits)? {
                self.strip(cx, &mut draft.bundle.records)?;
                return Ok(Some(draft));
            }
            match self.record(cx, from)?.filter(|it| !admits(it)) {
                Some(call) if checked => self.finish_one(cx, call.start(), SendState::Rejected)?,
                // Even an older destination may have been upgraded since its last answer.
                Some(_) => {
                    self.probe(cx);
                    self.tx.await_answer(cx);
                    return Ok(None);
                }
                None => return Ok(None),
            }
        }
    }

    /// The next bundle for the holders, within `offsets`. A request is never mailed, and a
    /// reply only if later messages wait behind it.
    pub(super) fn mailable_bundle(
        &mut self,
        cx: &mut Context,
        offsets: Range<u64>,
    ) -> Stored<Option<(Draft, MailForm)>> {
        let from = offsets.start;
        let progress = self.progress();
        if cx.spares_disk
            && cx.linked.is_empty()
            && cx.clock.since_ms(progress.since) >= ISOLATED_MAIL_MS
            && let Some(last) = progress.deposits.last()
            && last.holds.iter().all(|hold| hold.by == cx.own)
        {
            return Ok(None);
        }
        let (accepts, twinned_to) = (self.accepts_extensions(), self.tx.twinned_to);
        let first = self.record(cx, from)?;
        let twinned = first.is_some_and(|it| it.offset < twinned_to);
        let admits = |it: &Record| match it.role() {
            _ if it.offset >= offsets.end => false,
            Role::Message => it.is_mailable() && (!twinned || it.offset < twinned_to),
            Role::Request => false,
            Role::Reply(..) => accepts,
        };
        let room =
            MAIL_BUNDLE_BYTES - PREREQUISITES_BYTES * usize::from(self.following.is_mail_only());
        let Some(mut draft) = self.bundle(cx, from, room, admits)? else {
            return Ok(None);
        };
        let records = &mut draft.bundle.records;
        if draft.span.end >= self.progress().next && records.iter().all(Record::is_call) {
            return Ok(None);
        }
        let form = match self.features.is_none() && records.iter().any(Record::is_extended) {
            true if twinned => MailForm::Stripped,
            true => MailForm::Twin,
            false => MailForm::Final,
        };
        if !accepts && form != MailForm::Twin {
            self.strip(cx, records)?;
        }
        Ok(Some((draft, form)))
    }

    /// Removes the headers of records that are about to leave, and records whose they were.
    pub(super) fn strip(&self, cx: &mut Context, records: &mut [Record]) -> Stored {
        let mut offsets = Vec::new();
        for record in records.iter_mut().filter(|it| it.is_extended()) {
            offsets.extend((record.part == 0).then_some(record.offset));
            record.strip();
        }
        // Messages leave in order, so earlier rows cover everything up to their last offset.
        while let Some(&first) = offsets.first()
            && let Some((last, _)) = cx.rows.seek::<Vec<u64>>(Table::Stripped, &self.id, first)?
        {
            offsets.retain(|offset| *offset > last);
        }
        if let Some(&last) = offsets.last() {
            let until = cx.clock.after(TTL_MAX_MS + REMEMBERED_MS);
            let key = Table::Stripped.at(&self.id, last);
            cx.rows.put_until(key, &offsets, until);
        }
        Ok(())
    }

    /// The destination stored these offsets with their headers.
    fn note_intact(&self, cx: &mut Context, first: u64, end: u64) -> Stored {
        let mut from = first;
        while from < end
            && let Some((last, mut offsets)) =
                cx.rows.seek::<Vec<u64>>(Table::Stripped, &self.id, from)?
        {
            offsets.retain(|offset| !(first..end).contains(offset));
            match offsets.is_empty() {
                true => cx.rows.delete(Table::Stripped.at(&self.id, last)),
                false => cx.rows.put(Table::Stripped.at(&self.id, last), &offsets),
            }
            from = last + 1;
        }
        Ok(())
    }

    /// Adds to a status what became of the message's headers.
    pub(super) fn with_headers(&self, cx: &mut Context, mut it: SendStatus) -> Stored<SendStatus> {
        let offset = it.id.offset;
        let row = cx
            .rows
            .seek::<Vec<u64>>(Table::Stripped, &self.id, offset)?;
        if !it.state.never_arrives() && row.is_some_and(|row| row.1.contains(&offset)) {
            it.headers_dropped = it.state == SendState::Delivered || self.features == Some(0);
            it.headers_in_doubt = !it.headers_dropped;
        }
        Ok(it)
    }
}
