//! A team's server holds a large file for a member that is off.

use super::{Host, until};

const TEAM: &[&str] = &["--enrol", "--team", "--name", "hub"];

#[test]
#[ignore = "slow"]
fn cli_a_file_beyond_a_ring_inbox_outlasts_its_sender_and_a_restart_of_the_server() {
    let mut hub = Host::init(&[]);
    hub.start(TEAM);
    let [mut ben, mut ann] = [(); 2].map(|()| Host::member_of(&hub));
    ann.tells(&ben, "hello");
    ben.stop();

    let (folder, body) = (
        tempfile::tempdir().expect("a folder"),
        "a line of a report\n".repeat(150_000),
    );
    let file = folder.path().join("report.txt").display().to_string();
    std::fs::write(&file, &body).expect("a file");
    let sent = ann.ok(&["send", &ben.did, "--file", &file, "--wait", "60s"]);
    assert_eq!(sent["state"], "held", "{sent}");
    assert_eq!(sent["pending"]["held_bytes"], body.len());
    assert_eq!(sent["held_by"][0]["did"], *hub.did);
    ann.stop();
    hub.kill();

    hub.start(&[]);
    ben.start(&[]);
    assert!(
        ben.place
            .overlane(["recv", "--count", "1", "--timeout", "60"])
            .out
            .starts_with(&body)
    );
    until("the copies are deleted", || {
        !hub.ok(&["inbox", "list"])["inboxes"]
            .to_string()
            .contains(&ben.did)
    });
}

#[test]
#[ignore = "slow"]
fn cli_a_removal_says_whose_mail_it_sets_aside() {
    let mut hub = Host::init(&[]);
    hub.start(TEAM);
    let [mut ben, mut ann] = [(); 2].map(|()| Host::member_of(&hub));
    hub.ok(&["member", "rename", &ben.did, "ben"]);
    ann.tells(&ben, "hello");
    ben.stop();
    ann.ok(&["send", &ben.did, "handover notes"]);
    let outbox = |ann: &Host| ann.place.overlane(["outbox", "list"]).out;
    until("the server has it", || {
        outbox(&ann).contains("you may leave while hub stays online")
    });
    ann.stop();

    let warning = hub.place.overlane(["member", "remove", &ann.did]).err;
    assert!(
        warning.contains("set aside 1 uncollected mail") && warning.contains("to ben\n"),
        "{warning}"
    );
    let log = hub.place.overlane(["log", "--lines"]).out;
    assert_eq!(log.matches("mail is set aside").count(), 1, "{log}");
    ann.start(&[]);
    let pending = || ann.ok(&["outbox", "list"])["messages"][0].clone();
    until("the sender learns of its removal", || {
        pending()["problem"] == "overlay/removed"
    });
    let message = pending();
    assert!(
        message["to"] == *ben.did
            && message["state"] == "queued"
            && message["server_until_ms"].is_null(),
        "{message}"
    );

    let mail = &hub.ok(&["member", "remove", "ben"])["set_aside_mail"];
    assert!(
        mail["from"] == *ben.did && mail["partial"] == false,
        "{mail}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_a_recipient_is_shown_under_its_new_name() {
    let mut hub = Host::init(&[]);
    hub.start(TEAM);
    let [mut ben, ann] = [(); 2].map(|()| Host::member_of(&hub));
    ben.stop();
    ann.ok(&["send", &ben.did, "hello", "--wait", "0"]);
    for name in ["ben", "carol"] {
        hub.ok(&["member", "rename", &ben.did, name]);
        until("the outbox shows the name", || {
            ann.place.overlane(["outbox", "list"]).out.contains(name)
        });
    }
}
