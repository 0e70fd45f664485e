//! Persistence: the stored rows always reproduce the tables, and no output precedes its commit.

use crate::mesh::{WHY, link};
use overlane_core::{Coded, Fault};
use overlane_relay::refs::Limits;
use overlane_relay::refs::store::{DurableTables, Row, Store, StoreError};
use overlane_relay::refs::table::{Answer, Change, Event, Local, LocalPromise, Step, Tables};
use overlane_relay::refs::wire::{Body, Epoch, Hardness, Outcome};
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Rows in memory, with a commit that can be made to fail.
#[derive(Debug, Default, Clone)]
struct Rows {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    fails_at: Option<usize>,
    commits: usize,
}

impl Store for Rows {
    type Error = &'static str;

    fn rows(&mut self) -> Result<Vec<Row>, Self::Error> {
        let rows = self.rows.iter();
        Ok(rows
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }

    fn commit(&mut self, changes: Vec<Change>) -> Result<(), Self::Error> {
        if self.fails_at == Some(self.commits) {
            return Err("the disk is full");
        }
        self.commits += 1;
        for Change { key, value } in changes {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
        Ok(())
    }

    fn maintain(&mut self) -> Result<bool, Self::Error> {
        self.commit(Vec::new()).map(|()| true)
    }
}

/// The tables as reopening would return them: identical, but with every link disconnected.
fn disconnected(tables: &Tables) -> Tables {
    let mut tables = tables.clone();
    let links: Vec<_> = tables.links().collect();
    for link in links {
        tables.handle_disconnected(link);
    }
    tables
}

/// Two nodes with stores. After every change, the node is reopened from its store.
struct Pair {
    nodes: [DurableTables<Rows>; 2],
    doors: [Local; 2],
    under_way: [Vec<std::sync::Arc<[u8]>>; 2],
    held: [Vec<Local>; 2],
    open: [Vec<LocalPromise>; 2],
}

impl Pair {
    fn new() -> Self {
        let mut nodes =
            [(); 2].map(|()| DurableTables::open(Rows::default(), Limits::default()).unwrap());
        let mut at = 0;
        let doors = nodes.each_mut().map(|node| {
            at += 1;
            let theirs = node.change(|tables| {
                let door = tables.export();
                tables.open_link(link(2 - at), Epoch(1), Limits::default(), door, 0)
            });
            theirs.unwrap().unwrap().into()
        });
        Self {
            nodes,
            doors,
            under_way: [Vec::new(), Vec::new()],
            held: [Vec::new(), Vec::new()],
            open: [Vec::new(), Vec::new()],
        }
    }

    fn change(&mut self, at: usize, change: impl FnOnce(&mut Tables) -> Option<Step>) {
        let node = &mut self.nodes[at];
        let step = node.change(change).unwrap();
        let kept = disconnected(node.tables());
        let store = std::mem::replace(
            node,
            DurableTables::open(Rows::default(), Limits::default()).unwrap(),
        );
        self.nodes[at] = DurableTables::open(store.into_store(), Limits::default()).unwrap();
        assert!(
            *self.nodes[at].tables() == kept,
            "what is kept is what there is"
        );
        for transmit in step.iter().flat_map(|step| &step.transmits) {
            self.under_way[at].push(transmit.bytes.clone());
        }
        for event in step.into_iter().flat_map(|step| step.events) {
            match event {
                Event::Deliver { body, result, .. } => {
                    self.held[at].extend(body.refs());
                    self.open[at].extend(result);
                }
                Event::Resolved { outcome, .. } => self.held[at].extend(outcome.refs()),
                Event::Ended { cause, .. } => panic!("{cause}"),
                _ => {}
            }
        }
    }

    fn act(&mut self, at: usize, what: u8) {
        let door = self.doors[at];
        let last = self.held[at].last().copied();
        let promise = self.open[at].last().copied();
        match (what % 8, last, promise) {
            (0, ..) => {
                let mut made = None;
                self.change(at, |tables| {
                    let object = tables.export();
                    let promise = tables.promise_new();
                    made = Some((object, promise));
                    let body = Body::of([object.into(), promise.into()]);
                    let sent = tables.send(door, body, Answer::New, 0);
                    sent.ok().map(|(_, step)| step)
                });
                let (object, promise) = made.unwrap();
                self.held[at].push(object.into());
                self.open[at].push(promise);
            }
            (1, Some(local), _) => self.change(at, |tables| {
                let sent = tables.send(local, Body::of([local]), Answer::Unwanted, 0);
                sent.ok().map(|(_, step)| step)
            }),
            (2, Some(local), _) => {
                self.held[at].pop();
                self.change(at, |tables| tables.release(local, 0).ok());
            }
            (3, _, Some(promise)) => {
                self.open[at].pop();
                self.change(at, |tables| {
                    tables.resolve(promise, Outcome::Reference(door), 0).ok()
                });
            }
            (4, Some(Local::Object(object)), _) => self.change(at, |tables| {
                tables.revoke(object, Hardness::Soft, WHY, b"why", 0).ok()
            }),
            (5, _, Some(promise)) => {
                self.open[at].pop();
                self.change(at, |tables| {
                    let passed = Answer::Passed(promise);
                    let sent = tables.send(door, Body::data(b""), passed, 0);
                    sent.ok().map(|(_, step)| step)
                });
            }
            _ => {
                let from = 1 - at;
                if !self.under_way[from].is_empty() {
                    let bytes = self.under_way[from].remove(0);
                    self.change(at, |tables| {
                        Some(tables.handle_frame(link(from), &bytes, 0))
                    });
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn prop_stored_tables_match_memory(acts in proptest::collection::vec(any::<(bool, u8)>(), 1..60)) {
        let mut pair = Pair::new();
        for (second, what) in acts {
            let at = usize::from(second);
            pair.act(at, what);
            let mut owed = pair.open[at].clone();
            owed.sort();
            prop_assert_eq!(Vec::from_iter(pair.nodes[at].tables().unanswered()), owed);
        }
    }
}

/// Fails each commit of a conversation in turn. No output is released, the tables refuse further
/// changes, and reopening restores the previous state.
#[test]
fn crash_a_failed_commit_emits_nothing_and_closes_the_store() {
    for fails_at in 0..3 {
        let store = Rows {
            fails_at: Some(fails_at),
            ..Rows::default()
        };
        let mut node = DurableTables::open(store, Limits::default()).unwrap();
        let mut before = node.tables().clone();
        let mut failed = None;
        for step in 0..3 {
            let done = node.change(|tables| match step {
                0 => drop(tables.export()),
                1 => {
                    let door = tables.export();
                    tables
                        .open_link(link(1), Epoch(1), Limits::default(), door, 0)
                        .unwrap();
                }
                _ => drop(tables.end_epoch(link(1), 0)),
            });
            match done {
                Ok(()) => before = node.tables().clone(),
                Err(error) => {
                    failed = Some((step, error));
                    break;
                }
            }
        }
        let (step, error) = failed.unwrap();
        assert_eq!(step, fails_at);
        assert!(matches!(error, StoreError::Store("the disk is full")));
        assert_eq!(error.fault(), Fault::StoreFailedClosed);
        assert!(matches!(node.change(|_| ()), Err(StoreError::Closed)));
        let mut store = node.into_store();
        store.fails_at = None;
        let again = DurableTables::open(store, Limits::default()).unwrap();
        assert!(*again.tables() == disconnected(&before));
    }
}

/// A row that is damaged or missing is noticed when the tables are opened.
#[test]
fn law_rows_that_contradict_each_other_are_refused() {
    let mut pair = Pair::new();
    for (at, what) in [(0, 0), (1, 7), (1, 1), (0, 7), (1, 1), (0, 7)] {
        pair.act(at, what);
    }
    let [node, _] = pair.nodes;
    let whole = node.into_store();
    assert!(DurableTables::open(whole.clone(), Limits::default()).is_ok());
    let mut noticed = 0;
    for key in whole.rows.keys() {
        let mut missing = whole.clone();
        missing.rows.remove(key);
        noticed += usize::from(DurableTables::open(missing, Limits::default()).is_err());
        let mut cut = whole.clone();
        cut.rows.get_mut(key).unwrap().pop();
        let refused = DurableTables::open(cut, Limits::default()).unwrap_err();
        assert_eq!(refused.code(), "refs/store_corrupt");
    }
    assert_eq!(noticed, whole.rows.len(), "a row that is missing is missed");
}

#[test]
fn crash_a_restart_lists_the_delivered_calls_until_they_are_answered() {
    let mut pair = Pair::new();
    // The second call is sent to the result of the first, and waits there.
    let mut target = pair.doors[0];
    for _ in 0..2 {
        pair.change(0, |tables| {
            let (promise, step) = tables
                .send(target, Body::data(b""), Answer::New, 0)
                .unwrap();
            target = promise.unwrap().into();
            Some(step)
        });
        let frame = pair.under_way[0].remove(0);
        pair.change(1, |tables| Some(tables.handle_frame(link(0), &frame, 0)));
    }
    for _ in 0..2 {
        let call = pair.open[1].pop().unwrap();
        let tables = pair.nodes[1].tables();
        assert_eq!(Vec::from_iter(tables.unanswered()), [call]);
        let listed = tables.concerns().map(|concern| concern.local);
        let promises = listed.filter(|local| matches!(local, Local::Promise(_)));
        assert_eq!(Vec::from_iter(promises), [call.into()]);
        pair.change(1, |tables| {
            let object = tables.export().into();
            tables.resolve(call, Outcome::Reference(object), 0).ok()
        });
    }
    assert_eq!(pair.nodes[1].tables().unanswered().count(), 0);
}

#[test]
fn a_stored_link_takes_the_time_limits_of_the_current_start() {
    let default = Limits::default();
    for strict in [
        Limits {
            introductions_per_s: 0,
            ..default
        },
        Limits {
            frames_per_s: 0,
            ..default
        },
        Limits {
            ack_deadline_ms: 60_000,
            ..default
        },
    ] {
        for (before, after) in [(strict, default), (default, strict)] {
            let call = |tables: &mut Tables| {
                let door = tables.export();
                let peer = tables
                    .open_link(link(0), Epoch(1), default, door, 0)
                    .unwrap();
                tables
                    .send(peer.into(), Body::data(b""), Answer::New, 0)
                    .unwrap()
                    .1
            };
            let mut node = DurableTables::open(Rows::default(), before).unwrap();
            node.change(call).unwrap();
            let mut node = DurableTables::open(node.into_store(), after).unwrap();
            let sent = call(&mut Tables::new(default));
            let has_ended = node.change(|tables| {
                tables.handle_connected(link(0), 0);
                tables.handle_frame(link(0), &sent.transmits[0].bytes, 0);
                tables.handle_timeout(60_000);
                tables.link(link(0)).is_none()
            });
            assert_eq!(has_ended.unwrap(), after == strict, "{after:?}");
        }
    }
}

#[test]
fn failed_maintenance_closes_the_store() {
    let store = Rows {
        fails_at: Some(1),
        ..Rows::default()
    };
    let mut node = DurableTables::open(store, Limits::default()).unwrap();
    assert!(node.maintain().unwrap());
    assert!(matches!(node.maintain(), Err(StoreError::Store(_))));
    assert!(matches!(node.maintain(), Err(StoreError::Closed)));
    assert!(matches!(node.change(|_| ()), Err(StoreError::Closed)));
}
