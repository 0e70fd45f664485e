use std::collections::BTreeMap;

use overlane_core::NetworkId;
use overlane_core::store::StoreError;
use overlane_delivery::NewMessage;

use super::*;
use crate::identity::Identity;

const NOW: Now = Now {
    wall_ms: 1_900_000_000_000,
    steady_ms: 0,
};

/// An in-memory substitute for IndexedDB.
#[derive(Default)]
struct Database(BTreeMap<Vec<u8>, Vec<u8>>);

impl Database {
    fn image(&self) -> Image {
        let mut image = Image::default();
        for row in self.0.clone() {
            image.restore(row).unwrap();
        }
        image
    }

    fn open(&self, seed: u8) -> Stores {
        let identity = Identity::new([1; 32].into(), NetworkId(1)).unwrap();
        let parts = StoreParts {
            own: Own {
                signer: identity.delegate([seed; 32].into(), NOW.wall_ms).unwrap(),
                secret: identity.group_secret(),
                seed: [seed; 32].into(),
            },
            policies: Policies::default(),
            entropy: None,
            queue_seed: [seed; 32],
        };
        let setup = Setup::default().for_tab();
        Stores::open(self.image(), &setup, parts, NOW).unwrap().0
    }

    /// Runs a whole round, and returns its outputs.
    fn round(&mut self, stores: &mut Stores, input: Input) -> Vec<Output> {
        stores.push(input);
        for (key, value) in stores.round(NOW, || true).unwrap_or_default() {
            match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
        stores.handle_written();
        std::iter::from_fn(|| stores.poll_output()).collect()
    }
}

fn send(key: &str) -> Input {
    let mut message = NewMessage::new("body");
    message.key = Some(key.to_owned());
    Input::Request(RequestId(1), Request::Send(Did([2; 20]), vec![message]))
}

fn is_duplicate(outputs: Vec<Output>) -> bool {
    let status = outputs.into_iter().find_map(|output| match output {
        Output::Response(_, Ok(Response::Statuses(mut it))) => it.pop(),
        _ => None,
    });
    status.unwrap().duplicate
}

#[test]
fn law_nothing_is_released_and_no_round_starts_during_a_write() {
    let mut stores = Database::default().open(1);
    stores.push(send("a"));
    assert!(stores.round(NOW, || true).is_some());
    stores.push(Input::Setting(7, "name".to_owned(), Some(vec![1])));
    assert!(stores.poll_output().is_none());
    assert_eq!(stores.poll_timeout(), None);
    assert_eq!(stores.round(NOW, || true), None);

    stores.handle_written();
    let outputs = Vec::from_iter(std::iter::from_fn(|| stores.poll_output()));
    assert!(!outputs.iter().any(|it| matches!(it, Output::Saved(_))));
    assert!(!is_duplicate(outputs));
    let next = Changes::from([(setting_key("name"), Some(vec![1]))]);
    assert_eq!(stores.round(NOW, || true), Some(next));
}

#[test]
fn crash_a_reopened_node_has_exactly_the_written_rounds() {
    let mut database = Database::default();
    let mut stores = database.open(1);
    assert!(!is_duplicate(database.round(&mut stores, send("written"))));
    let (name, hosts) = ("notes".to_owned(), Vec::new());
    let create = groups::Ask::Create { name, hosts };
    let create = Input::Groups(Box::new(|of, now| of.ask(groups::AskId(1), create, now)));
    database.round(&mut stores, create);
    stores.push(send("lost"));
    assert!(stores.round(NOW, || true).is_some());

    let mut stores = database.open(2);
    assert!(is_duplicate(database.round(&mut stores, send("written"))));
    assert!(!is_duplicate(database.round(&mut stores, send("lost"))));
    assert_eq!(stores.groups.groups.numbers().groups, 1);
}

#[test]
fn a_round_without_time_takes_one_input() {
    let mut stores = Database::default().open(1);
    stores.push(send("a"));
    stores.push(send("b"));
    assert!(stores.round(NOW, || false).is_some());
    assert_eq!(stores.inputs.len(), 1);
}

#[test]
fn a_row_of_an_unknown_table_is_reported_as_damage() {
    for key in [vec![], vec![5], vec![0, 0xff], vec![4, 9]] {
        let restored = Image::default().restore((key, Vec::new()));
        assert!(matches!(restored, Err(StoreError::Damaged { .. })));
    }
}

#[test]
fn a_tab_joins_no_more_groups_than_its_limit() {
    let mut database = Database::default();
    let mut stores = database.open(1);
    for number in 0..=GROUPS_MAX {
        let ticket = groups::GroupTicket {
            network: NetworkId(1),
            group: overlane_core::group::GroupId([number as u8; 32]),
            owner: Did([2; 20]),
            revision: 1,
            hosts: vec![Did([2; 20])],
            name: number.to_string(),
            url: None,
        };
        let join = Input::Join {
            id: groups::AskId(number as u64),
            ticket,
            name: None,
            from: groups::FetchFrom::Retained,
        };
        let outputs = database.round(&mut stores, join);
        let is_full = |output: &Output| {
            matches!(
                output,
                Output::Groups(groups::Effect::Answer(_, Err(groups::GroupsError::Full)))
            )
        };
        assert_eq!(outputs.iter().any(is_full), number == GROUPS_MAX);
    }
    assert_eq!(stores.groups.groups.numbers().groups, GROUPS_MAX);
}

#[test]
fn law_a_split_group_message_is_taken_once() {
    let mut stores = Database::default().open(1);
    let frames = vec![groups::FrameBytes(b"malformed"); 2 * POSTS_PER_STEP + 1];
    let identity = Identity::new([2; 32].into(), NetworkId(1)).unwrap();
    let signer = identity.delegate([2; 32].into(), NOW.wall_ms).unwrap();
    let body = to_vec(&WireMessage::Frames(frames));
    assert!(stores.split(signer.did(), &body, signer.delegation().account()));
    let taken = [(); 3].map(|()| {
        stores.round(NOW, || false);
        stores.handle_written();
        let outputs = std::iter::from_fn(|| stores.poll_output());
        outputs
            .filter(|it| matches!(it, Output::Groups(groups::Effect::Taken)))
            .count()
    });
    assert_eq!(taken, [0, 0, 1]);
    assert_eq!(
        stores.groups.groups.counters().malformed,
        2 * POSTS_PER_STEP as u64 + 1
    );
}

fn call(caller: &str, number: u64) -> CallId {
    let caller = caller.to_owned();
    CallId { caller, number }
}

fn send_bytes(bytes: usize) -> Input {
    let messages = vec![NewMessage::new(vec![0; bytes])];
    Input::Request(RequestId(1), Request::Send(Did([2; 20]), messages))
}

fn send_once(caller: &str, number: u64) -> Input {
    send_bytes(1).once(Some(call(caller, number)), Carrier::Queues(RequestId(1)))
}

fn sent_id(outputs: Vec<Output>) -> Option<MessageId> {
    outputs.into_iter().find_map(|output| match output {
        Output::Response(_, Ok(Response::Statuses(statuses))) => Some(statuses[0].id),
        Output::Response(_, Ok(Response::Ids(ids))) => Some(ids[0]),
        _ => None,
    })
}

#[test]
fn law_a_call_has_one_effect_and_a_row_only_until_it_is_acknowledged() {
    let mut database = Database::default();
    let mut stores = database.open(1);
    // The repeat arrives before the round of the original.
    stores.push(send_once("ann", 9));
    let first = sent_id(database.round(&mut stores, send_once("ann", 9))).unwrap();
    let repeat = database.round(&mut stores, Input::ForgetCalls(call("ann", 9)));
    assert_eq!(sent_id(repeat), Some(first));
    let other = sent_id(database.round(&mut stores, send_once("ben", 9))).unwrap();
    assert_ne!(other, first);

    let mut stores = database.open(2);
    assert_eq!(
        sent_id(database.round(&mut stores, send_once("ann", 9))),
        Some(first)
    );
    database.round(&mut stores, Input::ForgetCalls(call("ann", 10)));
    assert_eq!(database.image().settings.len(), 1);
    assert_eq!(
        sent_id(database.round(&mut stores, send_once("ben", 9))),
        Some(other)
    );

    // The second tab never returns.
    for (age_ms, deleted) in [
        (delivery::REMEMBERED_MS - 1, 0),
        (delivery::REMEMBERED_MS, 1),
    ] {
        let journal = Journal::default();
        Calls::open(
            &database.image().settings,
            journal.clone(),
            NOW.wall_ms + age_ms,
        )
        .unwrap();
        assert_eq!(journal.take().len(), deleted);
    }
}

#[test]
fn the_queues_leave_most_of_a_scarce_quota_free() {
    const BODY_BYTES: usize = 100_000;
    let mut database = Database::default();
    let mut stores = database.open(1);
    stores.quota.lock().free_bytes = Some(5_000_000);
    let accepted =
        (0..40).filter_map(|_| sent_id(database.round(&mut stores, send_bytes(BODY_BYTES))));
    assert!((5..=10).contains(&accepted.count()));

    let mut stores = database.open(2);
    for (free_bytes, fits) in [(2_000_000, false), (100_000_000, true)] {
        stores.quota.lock().free_bytes = Some(free_bytes);
        assert_eq!(
            sent_id(database.round(&mut stores, send_bytes(BODY_BYTES))).is_some(),
            fits
        );
    }
}
