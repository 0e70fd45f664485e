//! The rows and the held mail of release 0.11.0, which `stored-0.11.0.txt` has recorded.
//!
//! | Scene | What that release left |
//! |---|---|
//! | `singles` | A first contact of two runs as held single transactions. Its second message has a header, and so a twin |
//! | `fetched` | The same once the destination has fetched them, and has mailed its report |
//! | `file` | A first contact that begins with a file, which only a bundle could carry |
//! | `cancelled` | Three fetched messages, of which the sender has cancelled the second |
//! | `reverted` | A first contact whose lost history has delivered an equal body at the same offset |
//! | `bundles` | An expired message, a held bundle, and a message of the sender to itself |

use bytes::Bytes;
use overlane_core::TxId;
use overlane_delivery::*;

use crate::node::{Contents, arrival, carrier, texts};
use crate::pair::{A, B, HOLDER, Pair};
use crate::rollbacks::{assert_states, settle};

/// Opens both nodes on the rows of a scene, without a link. Also returns the ids that the sender had reported.
pub(crate) fn upgraded(scene: &str) -> (Pair, Vec<MessageId>) {
    let mut pair = Pair::strangers();
    (pair.linked, pair.mails_max) = (false, 64);
    let (mut ids, mut stores) = (Vec::new(), [Contents::default(), Contents::default()]);
    let lines = include_str!("stored-0.11.0.txt").lines();
    let start = format!("scene {scene}");
    let lines = lines.skip_while(|line| *line != start).skip(1);
    let bytes = |text: &str| hex::decode(text).unwrap();
    for line in lines.take_while(|line| !line.is_empty()) {
        match Vec::from_iter(line.split(' '))[..] {
            ["clock", wall_ms] => {
                pair.a.now.wall_ms = wall_ms.parse().unwrap();
                pair.b.now = pair.a.now;
            }
            ["id", id] => ids.push(id.parse().unwrap()),
            ["row", node, key, value] => {
                stores[usize::from(node == "b")]
                    .rows
                    .insert(bytes(key), bytes(value));
            }
            ["mail", node, tx_id, ttl_ms, namespace, body] => {
                let (from, to) = if node == "b" { (A, B) } else { (B, A) };
                let mut mail = arrival(from, bytes(body).into());
                pair.sequence += 1;
                mail.ticket = pair.sequence;
                mail.tx_id = TxId(bytes(tx_id).try_into().unwrap());
                mail.namespace = Bytes::from(namespace.to_owned());
                mail.source.carrier = carrier(pair.sequence);
                mail.source.mail = Some(MailInfo {
                    holder: HOLDER,
                    held_ms: pair.a.now.wall_ms,
                });
                if let Some(hint) = Hint::of_lifetime(ttl_ms.parse().unwrap()) {
                    pair.node(to).hints.insert(mail.ticket, hint);
                }
                pair.mails.entry(to).or_default().push(mail);
            }
            _ => panic!("{line}"),
        }
    }
    let [sender, destination] = stores;
    pair.a.revert(sender);
    pair.b.revert(destination);
    (pair, ids)
}

#[test]
fn the_first_open_raises_the_version_and_deletes_the_retired_rows() {
    for scene in ["singles", "fetched", "bundles"] {
        let (pair, _) = upgraded(scene);
        for rows in [pair.a.backup().rows, pair.b.backup().rows] {
            assert!(
                rows.keys()
                    .all(|key| ![13, 23, 40, 41, 42].contains(&key[0]))
            );
        }
        assert_eq!(pair.a.backup().rows[&[0][..]], [6]);
    }
}

#[test]
fn sealing_a_store_does_not_skip_its_migration() {
    for (stored, sealed) in [(3, 4), (4, 4), (5, 5), (6, 6)] {
        let row = privacy::hash_keys(&[0; 32], (vec![0], vec![stored])).unwrap();
        assert_eq!(row.1, [sealed]);
    }
}

#[test]
fn law_a_stored_first_contact_arrives_once_whichever_copy_comes_first() {
    for scene in ["singles", "fetched", "file"] {
        for (live, is_mail_late) in [(false, false), (false, true), (true, false), (true, true)] {
            let (mut pair, mut ids) = upgraded(scene);
            let held = pair.mails.remove(&B).unwrap_or_default();
            let (early, late) = held.split_at(if is_mail_late { 0 } else { held.len() });
            early.iter().for_each(|mail| pair.b.arrive(mail.clone()));
            let mut expected = ["one", "two", "three"][..ids.len()].to_vec();
            ids.extend(pair.send(["new"]));
            expected.push("new");
            pair.linked = live;
            settle(&mut pair);
            late.iter().for_each(|mail| pair.b.arrive(mail.clone()));
            let got = pair.b.drain();
            assert_eq!(texts(&got), expected, "{scene} {live} {is_mail_late}");
            assert_eq!(Vec::from_iter(got.iter().map(|message| message.id)), ids);
            match scene {
                "file" => assert_eq!(got[0].file_name(), Some("a.txt")),
                _ => assert_eq!(got[1].header("unit").as_deref(), Some("C")),
            }
            assert_states(&mut pair, &ids, SendState::Delivered);
        }
    }
}

#[test]
fn held_mail_arrives_without_its_sender_and_its_checksum_confirms_it() {
    let (mut pair, ids) = upgraded("singles");
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["one", "two", "three"]);
    pair.holds = true;
    pair.run(1);
    pair.fetch(A);
    assert_states(&mut pair, &ids, SendState::Delivered);
}

#[test]
fn a_held_report_confirms_a_first_contact() {
    let (mut pair, ids) = upgraded("fetched");
    pair.fetch(A);
    assert_states(&mut pair, &ids, SendState::Delivered);
    let (mut pair, ids) = upgraded("cancelled");
    pair.fetch(A);
    assert_states(&mut pair, &[ids[0], ids[2]], SendState::Delivered);
    assert!(pair.a.status(ids[1]).arrived);
}

#[test]
fn a_held_copy_without_headers_is_not_stored_when_its_twin_is_lost() {
    let (mut pair, ids) = upgraded("singles");
    let mails = pair.mails.get_mut(&B).unwrap();
    mails.retain(|mail| mail.namespace == "text");
    pair.fetch(B);
    assert_eq!(texts(&pair.b.drain()), ["one"]);
    settle(&mut pair);
    assert_eq!(pair.b.drain()[0].header("unit").as_deref(), Some("C"));
    assert_states(&mut pair, &ids, SendState::Delivered);
}

#[test]
fn an_equal_reading_of_a_lost_history_confirms_no_stored_first_contact() {
    for live in [false, true] {
        let (mut pair, ids) = upgraded("reverted");
        pair.fetch(A);
        assert_ne!(pair.a.status(ids[0]).state, SendState::Delivered);
        pair.linked = live;
        settle(&mut pair);
        assert_states(&mut pair, &ids, SendState::Delivered);
        assert_eq!(texts(&pair.b.drain()), ["21"]);
    }
}

#[test]
fn stored_bundles_keep_their_ids_and_keys() {
    let (mut pair, ids) = upgraded("bundles");
    let repeat = Request::Send(B, vec![NewMessage::new("held").key("key")]);
    assert_eq!(pair.a.statuses(repeat).unwrap()[0].id, ids[1]);
    let own = pair
        .a
        .statuses(Request::Send(A, vec![NewMessage::new("new")]));
    let got = Vec::from_iter(pair.a.drain().iter().map(|message| message.id));
    assert_eq!(got, [ids[2], own.unwrap()[0].id]);
    settle(&mut pair);
    assert_eq!(pair.b.drain()[0].id, ids[1]);
    assert_states(&mut pair, &ids[1..], SendState::Delivered);
}
