//! `send --all` and `send --tag`, with real daemons.

use std::fs;

use serde_json::Value;

use crate::cli_delivery::{object, out, run, text};
use crate::support::{Daemon, Place};

fn state_at<'a>(status: &'a Value, daemon: &Daemon) -> &'a Value {
    let mut recipients = status["recipients"].as_array().expect("a list").iter();
    (recipients.find(|it| it["to"] == daemon.did())).expect("a recipient")
}

#[test]
#[ignore = "slow"]
fn every_member_gets_its_own_message_under_one_id() {
    let owner = Place::new();
    out(&owner, "init --private --listen 127.0.0.1:0");
    let _daemon = owner.daemon();
    run(&owner, "send --all hi --json").is_refused(2, "delivery/bad_audience");
    let places = [Place::with_node(), Place::with_node()];
    let [ann, mut ben] = places.each_ref().map(Place::daemon);
    run(&places[0], "send --all hi --json").is_refused(2, "overlay/not_private");
    for place in &places {
        let invitation = object(&owner, "invite --tag pumps");
        out(
            place,
            &format!("join {} --wait 90", text(&invitation["ticket"])),
        );
    }
    run(&owner, "send --all ann hi --json").is_refused(2, "cli/usage");
    let mistyped = run(&owner, "send --tag pumsp hi");
    assert!(mistyped.err.contains("the tags are pumps"), "{mistyped:?}");
    out(&owner, &format!("contact tag {} pumps mine", ann.did()));
    let members = object(&owner, "member list")["members"].take();
    let mut members = members.as_array().expect("members").iter();
    let listed = members.find(|member| member["did"] == ann.did());
    assert_eq!(listed.expect("ann")["local_tags"], Value::from(["mine"]));

    let first = object(&owner, "send --all first --id one --header kind=test");
    let show = |sent: &Value| format!("outbox show {}", text(&sent["id"]));
    let shown = object(&owner, &format!("{} --wait 90", show(&first)));
    let received = object(&places[0], "recv --count 1");
    assert_eq!(received["id"], state_at(&shown, &ann)["id"]);
    assert_eq!(received["headers"]["kind"], "test");
    assert_eq!(state_at(&shown, &ben)["state"], "delivered");

    assert_eq!(ben.running.terminate(), Some(0));
    let file = owner.dir.path().join("map.txt");
    fs::write(&file, "x".repeat(100_000)).expect("written");
    let file = file.to_str().expect("text");
    let second = owner.overlane([
        "send", "--tag", "pumps", "--file", file, "--wait", "0", "--json",
    ]);
    assert_eq!(second.code, 0, "{second:?}");
    let (second, received) = (second.json(), object(&places[0], "recv --count 1"));
    assert_eq!(received["file_name"], "map.txt");
    assert_eq!(received["bytes"], 100_000);
    out(
        &owner,
        &format!("{} --wait 90", show(state_at(&second, &ann))),
    );

    let removed = run(&owner, &format!("member remove {}", ben.did()));
    assert!(
        removed.code == 0 && removed.err.contains("outbox cancel --to"),
        "{removed:?}"
    );
    assert_eq!(
        object(&owner, "outbox list")["messages"][0]["problem"],
        "overlay/removed"
    );
    assert!(run(&owner, "doctor").out.contains("outbox cancel --to"));
    let shown = object(&owner, &show(&second));
    assert_eq!(state_at(&shown, &ben)["problem"], "overlay/removed");
    let repeat = object(&owner, "send --all first --id one --header kind=test");
    assert!(repeat["duplicate"] == true && repeat["id"] == first["id"]);
    assert_eq!(state_at(&repeat, &ben)["state"], "delivered");
    let cancelled = out(&owner, &format!("outbox cancel {}", text(&second["id"])));
    assert!(
        cancelled.contains("2 recipients: 1 cancelled"),
        "{cancelled}"
    );
    assert_eq!(out(&owner, "outbox list"), "no messages are pending\n");
    // A removal ends the directory's tags, and a local one stays.
    let third = object(&owner, "send --tag pumps third");
    assert_eq!(third["recipients"].as_array().map(Vec::len), Some(1));
    out(&owner, &format!("contact tag {} pumps", ben.did()));
    let fourth = object(&owner, "send --tag pumps fourth");
    assert_eq!(fourth["left_out"][0], ben.did());
}
