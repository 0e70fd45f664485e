//! What `join` and `doctor` report when a node cannot link or stay linked.

use std::process::Command;

use serde_json::Value;

use crate::cli_doctor::{broken, doctor, found};
use crate::support::Place;

fn ticket(place: &Place, args: &[&str]) -> String {
    let invited = place.overlane(["invite"].iter().chain(args));
    invited.out.trim().to_owned()
}

/// Runs `doctor` until it reports a duplicate identity; returns that step and the exit code.
fn identity_step(place: &Place) -> (Value, i32) {
    let step = (0..2_000).find_map(|_| {
        let (steps, _, code) = doctor(place, &[]);
        Some((steps.into_iter().find(|it| it["step"] == "identity")?, code))
    });
    step.expect("the duplicate is reported")
}

#[test]
#[ignore = "slow"]
fn join_and_doctor_report_a_missing_link() {
    let [here, offline, online] = [(); 3].map(|()| Place::with_node());
    let (_here, mut stopped, other) = (here.daemon(), offline.daemon(), online.daemon());
    let (dead, misdirected) = (
        ticket(&offline, &[]),
        ticket(&offline, &["--url", other.url()]),
    );
    assert_eq!(stopped.running.terminate(), Some(0));
    let join = |args: &[&str]| {
        let joined = here.overlane(["join", "--json"].iter().chain(args));
        (joined.code, joined.json())
    };

    let (code, joined) = join(&[&dead, "--wait", "0"]);
    assert_eq!((code, &joined["linked"]), (0, &Value::Null));
    let (code, joined) = join(&[&dead]);
    assert_eq!((code, &joined["linked"]), (1, &false.into()));
    let cause = joined["failure"]["error"].as_str().expect("a code");
    let bad = broken(&here);
    assert!(bad["step"] == "peers" && found(&bad, cause), "{bad}");

    let (code, joined) = join(&[&misdirected]);
    assert_eq!(
        (code, &joined["failure"]["error"]),
        (1, &"link/other_signer".into())
    );

    let (code, joined) = join(&[&ticket(&online, &[])]);
    assert_eq!((code, &joined["linked"]), (0, &true.into()));
    let (steps, _, code) = doctor(&here, &[]);
    assert_eq!(
        code, 0,
        "one offline peer among others is a warning: {steps:?}"
    );
}

#[test]
#[ignore = "slow"]
fn a_copied_home_is_reported_by_both_copies_and_their_peer() {
    let (hub, original, copy) = (Place::with_node(), Place::with_node(), Place::new());
    let peer = hub.daemon();
    assert_eq!(original.overlane(["peer", "add", peer.url()]).code, 0);
    let copied = Command::new("cp")
        .arg("-a")
        .args([original.home(), copy.home()])
        .status();
    assert!(copied.expect("cp runs").success());
    let (first, _second) = (original.daemon(), copy.daemon());
    for place in [&original, &copy] {
        let (step, code) = identity_step(place);
        assert_eq!((&step["finding"], code), (&"bad".into(), 1), "{step}");
    }
    let (step, _) = identity_step(&hub);
    assert!(
        step["finding"] == "warning" && found(&step, first.did()),
        "{step}"
    );
}
