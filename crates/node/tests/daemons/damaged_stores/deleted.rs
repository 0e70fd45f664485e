//! Stores whose directory was deleted.

use std::fs;

use serde_json::json;

use super::{assert_delivers, init, run, stop, store, until};
use crate::support::Place;

const STORES: [(&str, &str); 4] = [
    ("queues", "queues"),
    ("mail", "inbox"),
    ("groups", "groups"),
    ("references", "references"),
];

#[track_caller]
fn assert_reported(place: &Place, command: &str) {
    let answer = place.overlane([command]);
    assert!(
        answer.code == 1 && answer.out.contains("was deleted"),
        "{answer:?}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_deleted_stores_are_reported_until_they_are_repaired() {
    let (here, there) = (init(Place::new()), init(Place::new()));
    let (daemon, other) = (here.daemon(), there.daemon());
    let did = daemon.did().to_owned();
    run(&here, &["peer", "add", other.url()]);
    assert_delivers(&here, &there, other.did(), "before");
    assert_delivers(&there, &here, &did, "before");
    stop(daemon);
    for (_, folder) in STORES {
        fs::remove_dir_all(here.home().join(folder)).expect("removed");
    }
    fs::create_dir(here.home().join("groups")).expect("an empty folder");

    let daemon = here.daemon();
    assert_reported(&here, "health");
    assert_reported(&here, "doctor");
    here.overlane(["recv", "--json"])
        .is_refused(4, "delivery/store_failed");
    stop(daemon);
    assert_reported(&here, "doctor");
    for (name, _) in STORES {
        assert_eq!(store(&here, "verify", name, 1)["state"], "damaged");
        assert_eq!(store(&here, "repair", name, 1)["state"], "repaired");
    }

    let _daemon = here.daemon();
    run(&here, &["health", "--wait", "60", "--links", "1"]);
    assert_delivers(&here, &there, other.did(), "after");
    assert_delivers(&there, &here, &did, "after");
}

#[test]
fn cli_a_running_node_stops_using_deleted_queues() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    fs::remove_dir_all(place.home().join("queues")).expect("removed");
    assert_reported(&place, "health");
    until(|| run(&place, &["status"])["delivery"]["failed"].is_object());
}

#[test]
fn cli_a_stop_with_a_failed_store_says_that_it_cannot_tell_what_is_left() {
    for (folder, counts) in [("queues", json!([null, 0])), ("groups", json!([0, null]))] {
        let place = Place::with_node();
        stop(place.daemon());
        fs::remove_dir_all(place.home().join(folder)).expect("removed");
        let _daemon = place.daemon();
        let stopped = place.overlane(["stop", "--json"]);
        assert!(
            stopped.code == 1 && stopped.err.contains("it is unknown"),
            "{stopped:?}"
        );
        let left = &stopped.json()["left"];
        assert_eq!(
            json!([left["messages"], left["posts"]]),
            counts,
            "{stopped:?}"
        );
    }
}

#[test]
fn cli_a_home_that_never_had_queues_gets_them() {
    let place = Place::with_node();
    stop(place.daemon());
    fs::remove_dir_all(place.home().join("queues")).expect("removed");
    fs::remove_file(place.home().join("queues.marker")).expect("removed");
    assert_eq!(store(&place, "verify", "queues", 0)["state"], "absent");
    let _daemon = place.daemon();
    run(&place, &["health"]);
}
