//! Takes in bundles whose records have headers, or are requests or replies.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::ReceiveQueue;
use super::intake::Intake;
use crate::features::{INTACT_MAX, OWN, Report, is_asked};
use crate::id::conversation_id;
use crate::label::Role;
use crate::lineage::{Lineage, Proof};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::{Ack, Bundle, Frame, REPORT, Record, encode};
use crate::{Action, Arrival, Hint, Route};

/// A sender and its epoch.
type Key = (Did, u64);

type Ranges = Vec<(u64, u64)>;

fn row(cx: &Context, (from, epoch): Key) -> Vec<u8> {
    Table::Intact.key(&conversation_id(from, cx.own, epoch))
}

/// The offset ranges that were stored with their headers, kept until the sender has received an
/// acknowledgement for them. The sender may also have sent copies without headers, in case this
/// node is an older release. These ranges tell it which version was stored.
#[derive(Default)]
pub(super) struct Intact(OrderedMap<Key, Ranges>);

impl Intact {
    pub(super) fn open(cx: &mut Context, intake: &Intake) -> Stored<Self> {
        let mut intact = Self::default();
        for (key, ranges) in cx.rows.all::<(Key, Ranges)>(Table::Intact)? {
            match intake.next(key) {
                0 => cx.rows.delete(row(cx, key)),
                _ => _ = intact.0.insert(key, ranges),
            }
        }
        Ok(intact)
    }

    pub(super) fn forget(&mut self, cx: &mut Context, key: Key) {
        self.update(cx, key, u64::MAX, None);
    }

    fn update(&mut self, cx: &mut Context, key: Key, acked: u64, added: Option<(u64, u64)>) {
        let mut ranges = self.0.remove(&key).unwrap_or_default();
        let before = ranges.clone();
        ranges.retain(|it| it.1 > acked);
        match (ranges.last_mut(), added) {
            (Some(last), Some((first, end))) if last.1 == first => last.1 = end,
            _ => ranges.extend(added),
        }
        ranges.drain(..ranges.len().saturating_sub(INTACT_MAX));
        match (ranges == before, ranges.is_empty()) {
            (true, _) => {}
            (false, true) => cx.rows.delete(row(cx, key)),
            (false, false) => cx.rows.put(row(cx, key), &(key, ranges.clone())),
        }
        self.0.extend((!ranges.is_empty()).then_some((key, ranges)));
    }

    /// Sends an acknowledgement. If `to` has shown that it supports extensions, by a probe or by
    /// records with headers, it gets a `Report`, which adds this node's features and the ranges.
    pub(super) fn send(
        &self,
        cx: &mut Context,
        to: Did,
        token: u64,
        (ack, proof): (Ack, Option<Proof>),
        route: Route,
    ) {
        let intact = self.0.get(&(to, ack.epoch)).cloned().unwrap_or_default();
        let frame = if intact.is_empty() && !is_asked(&ack) {
            Frame::Ack(ack).encode_with(proof.as_ref())
        } else {
            let report = Report {
                ack,
                features: OWN,
                intact,
            };
            encode(REPORT, &report, proof.as_ref(), 0)
        };
        cx.act(Action::Send {
            to,
            token,
            frame,
            route,
        });
    }
}

impl ReceiveQueue {
    /// The offset that a conversation expects.
    pub(crate) fn expected(&self, key: Key) -> u64 {
        self.intake.next(key)
    }

    /// Stores a bundle, and returns the new records of replies, which are not stored.
    pub(crate) fn take_bundle(
        &mut self,
        cx: &mut Context,
        arrival: &Arrival,
        mut bundle: Bundle,
        lineage: Option<&Lineage>,
        hint: Hint,
    ) -> Stored<Vec<Record>> {
        let (key, acked) = ((arrival.source.from, bundle.epoch), bundle.acked);
        if let Some(lineage) = lineage {
            self.revive_relatives(cx, key, lineage)?;
        }
        self.prepare(cx, key, arrival.via)?;
        let first = self.intake.next(key);
        let is_new = |it: &&Record| it.offset >= first && it.is_extended();
        let mut new: Vec<_> = bundle.records.iter().filter(is_new).cloned().collect();
        if bundle.from <= first && self.requests.doubts(cx, key, &new) {
            // The requests may have expired in transit. Treat the bundle as if it followed a gap,
            // so that it is discarded and the sender retransmits only the records still pending.
            bundle.from = u64::MAX;
        }
        // Only mail and first contacts have copies without headers. Other records need no report, which could not
        // travel as a link frame.
        let is_prompt = !bundle.delayed && arrival.source.mail.is_none();
        let stripped_to = lineage
            .filter(|_| is_prompt)
            .map_or(u64::MAX, |lineage| lineage.plain_to);
        self.store_bundle(cx, arrival, bundle, lineage, hint)?;
        let end = self.intake.next(key);
        new.retain(|it| it.offset < end && !self.intake.has_passed(key, it.offset));
        let first = new.iter().find(|it| !it.is_call()).map(|it| it.offset);
        let first = first.filter(|offset| *offset < stripped_to);
        self.intact
            .update(cx, key, acked, first.map(|it| (it, end)));
        for record in &new {
            self.requests.add(cx, key, record);
        }
        new.retain(|it| matches!(it.role(), Role::Reply(..)));
        Ok(new)
    }
}
