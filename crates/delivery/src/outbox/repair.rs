//! Rebuilds the outbox from its surviving pages.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::Now;

use super::anchor;
use super::conversation::{Ended, Head};
use super::expired::ExpiredPage;
use super::names::stored_id;
use super::order::Scope;
use super::page::Page;
use super::shared::Census;
use crate::clock::Clock;
use crate::id::{ConversationId, conversation_id};
use crate::repair::{MayHaveLost, Missing, lost_in};
use crate::rows::{Rows, Stored, Table, position};
use crate::{REMEMBERED_MS, SendState, TTL_MAX_MS};

/// Returns how many pending messages are lost, if that is known.
pub(crate) fn repair(
    rows: &mut Rows,
    own: Did,
    (lost, lost_keys): (MayHaveLost<'_>, &[Vec<u8>]),
    missing: &mut Vec<Missing>,
    now: Now,
) -> Stored<Option<u64>> {
    let (mut known, mut messages) = (OrderedSet::new(), 0);
    let mut heads = rows.all::<Head>(Table::Outgoing)?;
    for mut head in anchor::lost_heads(rows, own)? {
        let id = conversation_id(own, head.to, head.epoch);
        let page = rows.seek::<Page>(Table::OutboxPage, &id, 0)?;
        let progress = &mut head.progress;
        if let Some((_, page)) = page {
            progress.low = page.records.first().map_or(0, |record| record.start());
            progress.since = page.accepted;
        } else {
            while let Some((last, _)) = rows.seek::<Ended>(Table::Ended, &id, progress.low)? {
                progress.low = last + 1;
            }
        }
        (progress.next, progress.known_from) = (progress.low, progress.low);
        progress.sent = u64::MAX;
        heads.push(head);
    }
    let mut clock = super::open_clock(rows, &heads, now)?;
    clock.save(rows);
    let mut census = Census::begin(rows)?;
    for mut head in heads {
        let id = conversation_id(own, head.to, head.epoch);
        let before = head.progress.messages;
        if lost_in(Table::Ended, &id, lost) {
            // Without its row, a message that failed would count as delivered.
            head.progress.known_from = head.progress.known_from.max(head.progress.low);
        }
        if lost_keys.binary_search(&Table::Outgoing.key(&id)).is_ok() {
            // This is an older head, as in a backup, so the destination may have later offsets.
            head.progress.sent = u64::MAX;
        }
        trim_older_pages(rows, id, &mut head, lost_keys)?;
        repair_conversation(rows, id, &mut head, &clock, &mut census, missing)?;
        messages += before.saturating_sub(head.progress.messages);
        rows.put(Table::Outgoing.key(&id), &head);
        known.insert(id);
    }
    // Only the head and the anchor name the destination.
    for table in [Table::OutboxPage, Table::Expired] {
        let keys = rows.keys(table)?.into_iter();
        let orphans = keys.filter(|key| position(key).is_none_or(|it| !known.contains(&it.0)));
        orphans.for_each(|key| rows.delete(key));
    }
    let mut expired_bytes = 0;
    for key in rows.keys(Table::Expired)? {
        if let Some(ExpiredPage { page, .. }) = rows.get(&key)? {
            if !census.is_whole(&page) {
                rows.delete(key);
                continue;
            }
            expired_bytes += page.cost();
            if let Some(body) = census.of(&page) {
                body.expired += 1;
            }
            // Its timer may be lost.
            rows.expire_at(clock.after(REMEMBERED_MS), vec![key.into()]);
        }
    }
    expired_bytes += census.finish(rows)?;
    let fanouts = rows.keys(Table::Fanout)?.into_iter().map(Into::into);
    // Their timers may be lost.
    rows.expire_at(clock.after(TTL_MAX_MS + REMEMBERED_MS), fanouts.collect());
    rows.put(Table::ExpiredBytes.key(&[]), &expired_bytes);
    Ok((!lost_in(Table::Outgoing, &[], lost)).then_some(messages))
}

/// A page whose latest value is lost may have an older one. Removes the messages from it that had
/// ended, and makes the head cover the lost pages.
fn trim_older_pages(
    rows: &mut Rows,
    id: ConversationId,
    head: &mut Head,
    lost_keys: &[Vec<u8>],
) -> Stored {
    let lost_of = |table: Table| {
        let scope = table.key(&id);
        let keys = lost_keys.iter().filter(move |key| key.starts_with(&scope));
        keys.filter_map(|key| Some(position(key)?.1))
    };
    for last in lost_of(Table::OutboxPage) {
        head.progress.next = head.progress.next.max(last + 1);
        let key = Table::OutboxPage.at(&id, last);
        if let Some(mut page) = rows.get::<Page>(&key)? {
            let ended = lost_of(Table::Ended).filter(|ended| *ended <= last).max();
            page.records.retain(|record| {
                record.start() >= head.progress.low && Some(record.start()) > ended
            });
            match page.records.is_empty() {
                true => rows.delete(key),
                false => rows.put(key, &page),
            }
        }
    }
    Ok(())
}

fn repair_conversation(
    rows: &mut Rows,
    id: ConversationId,
    head: &mut Head,
    clock: &Clock,
    census: &mut Census,
    missing: &mut Vec<Missing>,
) -> Stored {
    // The surviving records of each message, and the offset after it.
    let mut survivors = OrderedMap::<u64, (u64, u64)>::new();
    let mut from = 0;
    while let Some((last, page)) = rows.seek::<Page>(Table::OutboxPage, &id, from)? {
        from = last + 1;
        if !census.is_whole(&page) {
            continue;
        }
        for record in &page.records {
            survivors
                .entry(record.start())
                .or_insert((0, record.end()))
                .0 += 1;
        }
    }
    survivors.retain(|start, (records, end)| *start + *records == *end);

    let progress = &mut head.progress;
    // The head can be older than its pages if commits of the store's log are lost.
    let ends = survivors.values().map(|(_, end)| *end);
    progress.next = ends.fold(progress.next, u64::max);
    let mut unaccounted: OrderedSet<u64> = (progress.low..progress.next).collect();
    progress.messages = survivors.len() as u64;
    progress.low = survivors
        .keys()
        .next()
        .map_or(progress.next, |start| *start);
    progress.bytes = 0;
    progress.deposits.clear();
    from = 0;
    while let Some((last, mut page)) = rows.seek::<Page>(Table::OutboxPage, &id, from)? {
        from = last + 1;
        let (key, records) = (Table::OutboxPage.at(&id, last), page.records.len());
        page.records
            .retain(|it| survivors.contains_key(&it.start()));
        progress.bytes += page.cost();
        if let Some(body) = census.of(&page) {
            let scope = rows.get::<Scope>(&Table::Scope.key(&id))?;
            (body.pending, body.app) = (body.pending + 1, scope.and_then(|it| it.app));
        }
        for record in &page.records {
            unaccounted.remove(&record.offset);
        }
        if page.records.len() == records {
            // Its timer may be lost.
            rows.expire_at(page.expires, vec![key.into()]);
            continue;
        }
        rows.delete_early(key, page.expires);
        if let Some(last) = page.records.last() {
            rows.put_until(Table::OutboxPage.at(&id, last.offset), &page, page.expires);
        }
    }
    from = 0;
    while let Some((last, ended)) = rows.seek::<Ended>(Table::Ended, &id, from)? {
        from = last + 1;
        progress.ended_to = progress.ended_to.max(from);
        let first = ended.offsets.first().copied().unwrap_or(last);
        for offset in first..=last {
            unaccounted.remove(&offset);
        }
    }
    // Offsets below `low` count as delivered unless a row says otherwise.
    let unaccounted: Vec<u64> = unaccounted.into_iter().collect();
    for run in unaccounted.chunk_by(|one, next| one + 1 == *next) {
        let last = run.last().copied().unwrap_or_default();
        let first = stored_id(rows, id, run.first().copied().unwrap_or(last))?;
        missing.push(Missing::Outgoing(
            head.to,
            first,
            stored_id(rows, id, last)?,
        ));
        let ended = Ended {
            state: SendState::Unconfirmed,
            offsets: run.to_vec(),
        };
        progress.ended_to = progress.ended_to.max(last + 1);
        let until = clock.after(TTL_MAX_MS + REMEMBERED_MS);
        rows.put_until(Table::Ended.at(&id, last), &ended, until);
    }
    Ok(())
}
