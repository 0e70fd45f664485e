//! Rebuilds the receive queue from its surviving pages.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};

use super::intake::Incoming;
use super::marks::{Run, from_runs, to_runs};
use super::pages::{PageRow, Totals, is_large, overhead};
use super::posts::prefix;
use super::reclaim::expand;
use super::shared::split_shared;
use crate::MessageId;
use crate::id::ConversationId;
use crate::repair::{MayHaveLost, Missing, lost_in};
use crate::rows::{Rows, Stored, Table, position};
use crate::subscriptions::{RefillRow, Subscriptions};
use crate::wire::Record;

/// What the repair of the receive queue found.
pub(crate) struct Repaired {
    /// How many messages are lost, if that is known.
    pub(crate) lost: Option<u64>,
    /// How many were parked as a precaution.
    pub(crate) parked: u64,
    /// How many of the lost ones are posts that their subscriptions will look for in the log.
    pub(crate) posts: u64,
}

pub(crate) fn repair(
    rows: &mut Rows,
    lost: MayHaveLost<'_>,
    lost_keys: &[Vec<u8>],
    missing: &mut Vec<Missing>,
) -> Stored<Repaired> {
    let without_marks = split_shared(rows, lost, missing)?;
    let totals_key = Table::Totals.key(&[]);
    let before: Option<Totals> = rows.get(&totals_key)?;
    let known = before.is_some() || !lost(&totals_key, &totals_key);
    let before = before.unwrap_or_default();
    let mut totals = Totals {
        next: before.next,
        restored_to: before.restored_to,
        receiptable: before.receiptable,
        ..Totals::default()
    };
    let mut unused_parts: OrderedSet<_> = rows.keys(Table::Part)?.into_iter().collect();
    let mut unused_marks: OrderedSet<_> = rows.keys(Table::Marks)?.into_iter().collect();
    unused_marks.extend(rows.keys(Table::Retry)?);
    unused_marks.extend(rows.keys(Table::Reason)?);
    unused_marks.extend(rows.keys(Table::Suspicion)?);
    unused_marks.extend(rows.keys(Table::Trial)?);
    unused_marks.extend(rows.keys(Table::Hold)?);
    let mut unused_index: OrderedSet<_> = rows.keys(Table::Index)?.into_iter().collect();
    unused_index.extend(
        lost_keys
            .iter()
            .filter(|key| Table::Index.owns(key))
            .cloned(),
    );
    // Everything is charged as undeclared. The next start moves it to its application again.
    let of_apps = [Table::AppTotals, Table::AppUsage];
    for table in [Table::Index, Table::Parked, Table::Usage]
        .into_iter()
        .chain(of_apps)
    {
        rows.keys(table)?
            .into_iter()
            .for_each(|key| rows.delete(key));
    }
    let mut subscriptions = Subscriptions::open(rows)?;
    let (mut queued_before, mut refills) = (OrderedMap::new(), OrderedMap::<u64, RefillRow>::new());
    for subscription in subscriptions.by_key.values_mut() {
        let totals = &mut subscription.totals;
        queued_before.insert(subscription.key, totals.queued);
        (totals.queued, totals.parked, totals.bytes) = (0, 0, 0);
        subscription.changed = true;
    }
    let (mut usage, mut parked, mut from) = (OrderedMap::<Did, u64>::new(), 0, 0);
    while let Some((last, mut page)) = rows.seek::<PageRow>(Table::QueuePage, &[], from)? {
        from = last + 1;
        page.records = expand(page.records);
        if let Some(newest) = page.records.last() {
            unused_index.remove(&Table::Index.at(&page.conversation, newest.offset));
        }
        totals.next = totals.next.max(from);
        let marks_key = Table::Marks.number(last);
        let packed: Option<Vec<Run>> = rows.get(&marks_key)?;
        let uncertain =
            packed.is_none() && lost(&marks_key, &marks_key) || without_marks.contains(&last);
        let packed = from_runs(packed.unwrap_or_default());
        let parts = |record: &Record| {
            let offsets = (record.offset..record.end()).filter(|_| is_large(record));
            let keys = offsets.map(|offset| Table::Part.at(&page.conversation, offset));
            keys.collect::<Vec<_>>()
        };
        let mut marks = Vec::new();
        for (record, mut mark) in page.records.iter().zip(packed) {
            mark.acked |= record.is_tombstone();
            if !mark.acked && !parts(record).iter().all(|key| unused_parts.contains(key)) {
                missing.push(Missing::Received(MessageId::new(
                    page.conversation,
                    record.offset,
                )));
                mark.acked = true;
            }
            mark.parked = !mark.acked && (mark.parked || uncertain);
            mark.shown |= uncertain;
            marks.push(mark);
        }
        let pending = marks.iter().filter(|mark| !mark.acked).count() as u64;
        let Some(newest) = page.records.last().filter(|_| pending > 0) else {
            rows.delete(Table::QueuePage.number(last));
            continue;
        };
        for key in page.records.iter().flat_map(parts) {
            unused_parts.remove(&key);
        }
        unused_marks.remove(&marks_key);
        let numbered = (0..=last).rev().zip(marks.iter().rev());
        for (number, mark) in numbered.filter(|(_, mark)| !mark.acked) {
            unused_marks.remove(&Table::Suspicion.number(number));
            if !uncertain {
                unused_marks.remove(&Table::Hold.number(number));
            }
            if mark.failures > 0 {
                unused_marks.remove(&Table::Reason.number(number));
            }
            if !mark.parked {
                unused_marks.remove(&Table::Retry.number(number));
            }
        }
        rows.put(marks_key, &to_runs(marks.iter()));
        rows.put(Table::Index.at(&page.conversation, newest.offset), &last);
        let parked_here = marks.iter().filter(|mark| mark.parked).count() as u64;
        if parked_here > 0 {
            rows.put(Table::Parked.number(last), &true);
        }
        let bytes =
            overhead(&page.source) + page.records.iter().map(Record::queued_cost).sum::<u64>();
        if let Some(key) = page.source.subscription() {
            subscriptions.count(key, |totals| {
                totals.queued += pending;
                totals.parked += parked_here;
                totals.bytes += bytes;
            });
            if parked_here == 0 {
                refills.entry(key).or_default().kept.push(page.conversation);
            }
        } else {
            *usage.entry(page.source.from).or_default() += bytes;
            totals.bytes += bytes;
        }
        totals.messages += pending;
        totals.mails += page.source.mail.map_or(0, |_| pending);
        totals.parked += parked_here;
        parked += u64::from(uncertain) * pending;
    }
    let lost_pages = unused_index.iter().filter_map(|key| position(key));
    missing.extend(lost_pages.map(|(id, last)| Missing::ReceivedPage(MessageId::new(id, last))));
    let mut posts = 0;
    for (key, subscription) in &mut subscriptions.by_key {
        let mut refill = refills.remove(key).unwrap_or_default();
        refill.lost = lost_posts(*key, missing);
        posts += refill.lost.len() as u64;
        // A post whose id is lost too cannot be told from an acknowledged one.
        let traced = subscription.totals.queued + refill.lost.len() as u64;
        let untraced = queued_before.get(key).map(|all| all.saturating_sub(traced));
        subscription.totals.missed += untraced.unwrap_or_default();
        subscription.await_refill(rows, refill);
    }
    // An incomplete message is not delivered yet, so its sender transmits it again.
    for key in rows.keys(Table::Incoming)? {
        if let Some(mut incoming) = rows.get::<Incoming>(&key)? {
            incoming.forget_partial();
            rows.put(key, &incoming);
        }
    }
    let receiptable = rows.keys(Table::Receiptable)?;
    if let Some(number) = receiptable.last().and_then(|key| key.last_chunk()) {
        totals.receiptable = totals.receiptable.max(u64::from_be_bytes(*number) + 1);
    }
    unused_parts
        .into_iter()
        .chain(unused_marks)
        .for_each(|key| rows.delete(key));
    for (from, bytes) in usage {
        rows.put(Table::Usage.key(&from.0), &bytes);
    }
    rows.put(totals_key, &totals);
    subscriptions.write_totals(rows);
    let has_all_pages = !lost_in(Table::QueuePage, &[], lost) && unused_index.is_empty();
    let lost = match (parked, known) {
        (0, true) => Some(before.messages.saturating_sub(totals.messages)),
        // Each lost message is then listed.
        (0, false) if has_all_pages => Some(missing.len() as u64),
        // Parked messages may include consumed ones, which would hide a loss in the difference.
        _ => None,
    };
    Ok(Repaired {
        lost,
        parked,
        posts,
    })
}

/// The missing messages that are posts of the subscription with this key.
fn lost_posts(key: u64, missing: &[Missing]) -> Vec<ConversationId> {
    let received = missing.iter().filter_map(|missing| match missing {
        Missing::Received(id) | Missing::ReceivedPage(id) => Some(id.conversation),
        Missing::Outgoing(..) => None,
    });
    let own = received.filter(|conversation| conversation.starts_with(&prefix(key)));
    own.collect()
}
