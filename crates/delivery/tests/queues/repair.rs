//! Repair after any run of consecutive rows is lost, as with a damaged page.

use std::collections::BTreeSet;

use overlane_delivery::*;

use crate::node::Node;
use crate::pair::Pair;

/// The sixth has several parts.
fn bodies() -> Vec<String> {
    let body = |number| format!("{number}").repeat(if number == 5 { 70_000 } else { 10 });
    (0..8).map(body).collect()
}

/// Loses `count` rows from the `first` on, and repairs the rest. `None` beyond the last row.
fn lose(node: &mut Node, first: usize, count: usize) -> Option<QueueLosses> {
    let keys = node.backup().rows.into_keys().skip(first).take(count);
    let keys: Vec<_> = keys.collect();
    let (low, high) = (keys.first()?, keys.last()?);
    node.store
        .0
        .lock()
        .unwrap()
        .rows
        .retain(|key, _| !keys.contains(key));
    let lost = |from: &[u8], to: &[u8]| from <= &high[..] && &low[..] <= to;
    let losses = repair(Box::new(node.store.clone()), node.did, &lost, node.now).unwrap();
    node.restart();
    Some(losses)
}

#[test]
fn law_receive_queue_repair_reports_every_loss() {
    let (mut lost_some, mut parked_some) = (false, false);
    for count in [1, 3] {
        for first in 0.. {
            let mut pair = Pair::acquainted();
            for bodies in bodies().chunks(2) {
                pair.send(bodies.to_vec());
                pair.run(1);
            }
            let consumed = pair.b.lease(0, &Filter::default(), 3);
            assert_eq!(pair.b.settle(&consumed, Disposition::Ack), 0);
            let Some(losses) = lose(&mut pair.b, first, count) else {
                break;
            };

            let left = pair.b.drain();
            let texts: Vec<_> = left
                .iter()
                .map(|it| it.text().unwrap().to_owned())
                .collect();
            assert!(
                texts.is_sorted() && texts.iter().all(|it| bodies()[3..].contains(it)),
                "row {first}"
            );
            if let Some(lost) = losses.received {
                assert_eq!(left.len() as u64 + lost, 5, "row {first}");
                lost_some |= lost > 0;
            }
            parked_some |= losses.parked > 0;
            let stats = pair.b.stats();
            assert_eq!(
                (stats.queue.messages, stats.parked),
                (losses.parked, losses.parked)
            );
            assert_eq!(stats.queue.bytes == 0, losses.parked == 0, "row {first}");
            pair.send(["later"]);
            pair.run(5);
            assert_eq!(
                crate::node::texts(&pair.b.drain()),
                ["later"],
                "row {first}"
            );
        }
    }
    assert!(lost_some && parked_some);
}

#[test]
fn law_outbox_repair_reports_no_false_delivery() {
    let mut lost_some = false;
    for count in [1, 3] {
        for first in 0.. {
            let mut pair = Pair::acquainted();
            let ids: Vec<_> = bodies()
                .into_iter()
                .flat_map(|it| pair.send([it]))
                .collect();
            let Some(losses) = lose(&mut pair.a, first, count) else {
                break;
            };
            pair.run(10);
            let arrived: BTreeSet<_> = pair.b.drain().iter().map(|it| it.id).collect();
            // A row holds at most one of these messages.
            assert!(arrived.len() + count >= 8, "row {first}");
            if let Some(lost) = losses.outgoing {
                assert_eq!(arrived.len() as u64 + lost, 8, "row {first}");
                lost_some |= lost > 0;
            }
            for id in ids {
                let status = pair.a.statuses(Request::Status(id, Until::Now));
                let delivered = status.is_ok_and(|it| it[0].state == SendState::Delivered);
                assert_eq!(delivered, arrived.contains(&id), "row {first}");
            }
            let outbox = pair.a.stats().outbox;
            assert_eq!((outbox.messages, outbox.bytes), (0, 0), "row {first}");
        }
    }
    assert!(lost_some);
}

/// Loses the values that were written since `before`, as with a damaged log frame.
fn lose_commit(node: &mut Node, before: &crate::node::Contents) -> String {
    let mut keys = Vec::new();
    node.store.0.lock().unwrap().rows.retain(|key, value| {
        let older = before.rows.get(key);
        if older == Some(value) {
            return true;
        }
        keys.push(key.clone());
        *value = older.cloned().unwrap_or_default();
        older.is_some() && QueueRepair::uses_older(key)
    });
    let lost = |from: &[u8], to: &[u8]| keys.iter().any(|key| (from..=to).contains(&&key[..]));
    let repaired = QueueRepair::run(
        Box::new(node.store.clone()),
        node.did,
        &lost,
        &keys,
        node.now,
    );
    node.restart();
    repaired.unwrap().describe().concat()
}

#[test]
fn law_a_lost_commit_costs_only_its_own_messages_and_names_them() {
    for cancels in [false, true] {
        let mut pair = Pair::acquainted();
        let mut ids = pair.send(bodies());
        let before = pair.a.backup();
        let gone = if cancels {
            ids.remove(0)
        } else {
            pair.send(["last"])[0]
        };
        if cancels {
            pair.a.statuses(Request::Cancel(gone)).unwrap();
        }
        let report = lose_commit(&mut pair.a, &before);
        assert!(report.contains(&format!("outbox: {gone} to")), "{report}");
        assert_eq!(pair.a.status(gone).state, SendState::Unconfirmed);
        ids.extend(pair.send(["later"]));
        pair.run(20);

        let before = pair.b.backup();
        let gone = pair.send(["unlucky"])[0];
        pair.run(2);
        let report = lose_commit(&mut pair.b, &before);
        assert!(report.contains(&format!("queue: {gone} ")), "{report}");
        let arrived: Vec<_> = pair.b.drain().iter().map(|message| message.id).collect();
        assert_eq!(arrived, ids);
    }
}
