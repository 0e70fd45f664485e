//! Rebuilds the outbox from its surviving pages.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::Did;
use overlane_core::replay::Now;

use super::conversation::{Ended, Head};
use super::expired::ExpiredPage;
use super::order::Scope;
use super::page::Page;
use super::shared::Census;
use crate::clock::Clock;
use crate::id::{ConversationId, conversation_id};
use crate::repair::{MayHaveLost, lost_in};
use crate::rows::{Rows, Stored, Table, position};
use crate::{REMEMBERED_MS, SendState, TTL_MAX_MS};

/// Returns how many pending messages are lost, if that is known.
pub(crate) fn repair(
    rows: &mut Rows,
    own: Did,
    lost: MayHaveLost<'_>,
    now: Now,
) -> Stored<Option<u64>> {
    let (mut known, mut messages) = (BTreeSet::new(), 0);
    let heads = rows.all::<Head>(Table::Outgoing)?;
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
        repair_conversation(rows, id, &mut head, &clock, &mut census)?;
        rows.delete(Table::Stranger.key(&id));
        messages += before.saturating_sub(head.progress.messages);
        rows.put(Table::Outgoing.key(&id), &head);
        known.insert(id);
    }
    // Only the head names the destination.
    for table in [Table::OutboxPage, Table::Signed, Table::Expired] {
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

fn repair_conversation(
    rows: &mut Rows,
    id: ConversationId,
    head: &mut Head,
    clock: &Clock,
    census: &mut Census,
) -> Stored {
    // The surviving records of each message, and the offset after it.
    let mut survivors = BTreeMap::<u64, (u64, u64)>::new();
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
    let mut unaccounted: BTreeSet<u64> = (progress.low..progress.next).collect();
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
        let first = ended.offsets.first().copied().unwrap_or(last);
        for offset in first..=last {
            unaccounted.remove(&offset);
        }
    }
    // Offsets below `low` count as delivered unless a row says otherwise.
    let unaccounted: Vec<u64> = unaccounted.into_iter().collect();
    for run in unaccounted.chunk_by(|one, next| one + 1 == *next) {
        let last = run.last().copied().unwrap_or_default();
        let ended = Ended {
            state: SendState::Unconfirmed,
            offsets: run.to_vec(),
        };
        progress.ended_to = progress.ended_to.max(last + 1);
        let until = clock.after(TTL_MAX_MS + REMEMBERED_MS);
        rows.put_until(Table::Ended.at(&id, last), &ended, until);
        run.iter()
            .for_each(|offset| rows.delete(Table::Signed.at(&id, *offset)));
    }
    Ok(())
}
