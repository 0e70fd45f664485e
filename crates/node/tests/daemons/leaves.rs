//! Daemons in the leaf role.

use std::fs;

use serde_json::json;

use crate::private_overlay::{Host, text, until};

fn leaf_of(gateway: &Host, args: &[&str]) -> Host {
    let mut leaf = Host::init(&[]);
    leaf.start(&[&["--leaf"], args].concat());
    assert_eq!(leaf.ok(&["join", &gateway.invite(&[])])["linked"], true);
    until("a registrar", || {
        leaf.ok(&["status"])["leaf"]["registrars"] != json!([])
    });
    leaf
}

fn ring_of_two() -> (Host, Host) {
    let first = Host::running(&[]);
    let second = Host::member_of(&first);
    for host in [&first, &second] {
        until("a ring", || host.ok(&["status"])["neighbours"] != json!([]));
    }
    (first, second)
}

#[test]
#[ignore = "slow"]
fn cli_leaf_with_one_link_uses_mail_groups_and_files() {
    let (gateway, mut far) = ring_of_two();
    // With two slots it opens no standby link.
    let confined = ["--set", "links.max=2", "--set", "links.websocket=always"];
    let mut leaf = leaf_of(&gateway, &confined);
    let status = leaf.ok(&["status"]);
    assert_eq!(status["role"], "leaf");
    assert_eq!(status["leaf"]["gateway"], *gateway.did);
    let peers = gateway.ok(&["peer", "list"]);
    assert_eq!(peers["role"], "ring");
    assert_eq!(peers["leaves"], json!([leaf.did]));
    assert!(!peers["neighbours"].to_string().contains(&leaf.did));
    let via = format!("leaf via {}", gateway.did);
    for command in ["status", "doctor"] {
        let shown = leaf.place.overlane([command]);
        assert!(shown.code == 0 && shown.out.contains(&via), "{shown:?}");
    }

    let invited = leaf.place.overlane(["invite"]);
    assert!(invited.err.contains("is a leaf"), "{invited:?}");

    far.tells(&leaf, "to the leaf");
    leaf.tells(&far, "from the leaf");
    leaf.ok(&["send", &far.did, "signed for", "--receipt-file", "proof"]);
    assert!(leaf.place.dir.path().join("proof").exists());
    assert_eq!(far.ok(&["route", &leaf.did])["end"], "arrives");

    let key = text(&leaf.ok(&["id"])["did_key"]);
    let invite = |group: &str, args: &[&str]| {
        far.ok(&["group", "create", group]);
        text(&far.ok(&[&["group", "invite", group, &key], args].concat())["ticket"])
    };
    let as_host = invite("hosted", &["--host"]);
    leaf.fails(&["group", "join", &as_host], 2, "leaf/cannot_host");
    leaf.ok(&["group", "join", &invite("team", &[])]);
    leaf.ok(&["group", "post", "team", "a post"]);
    until("the post", || {
        let log = far.place.overlane(["group", "log", "team"]);
        log.out.contains("a post")
    });

    fs::write(far.place.dir.path().join("notes"), "shared").expect("a file");
    let ticket = text(&far.ok(&["share", "notes"])["ticket"]);
    leaf.ok(&["fetch", &ticket]);
    let fetched = fs::read(leaf.place.dir.path().join("notes"));
    assert_eq!(fetched.expect("the file"), b"shared");

    // The sender is gone when the leaf returns, so the message comes from a holder.
    leaf.stop();
    far.ok(&["send", &leaf.did, "while offline"]);
    until("held mail", || {
        let held = gateway.ok(&["inbox", "list"]);
        held["inboxes"].to_string().contains(&leaf.did)
    });
    far.stop();
    leaf.start(&[&["--set", "role=leaf"], &confined[..]].concat());
    let got = leaf
        .place
        .overlane(["recv", "--count", "1", "--timeout", "90s"]);
    assert_eq!(got.out.trim_end(), "while offline", "{got:?}");
}

#[test]
#[ignore = "slow"]
fn cli_private_leaves_link_directly_and_outlive_the_ring() {
    let mut owner = Host::running(&["--private"]);
    let (ann, ben) = (leaf_of(&owner, &[]), leaf_of(&owner, &[]));
    ann.tells(&ben, "through the gateway");
    until("a direct link", || {
        ann.ok(&["status"])["leaves"] == json!([ben.did])
    });
    assert_eq!(owner.ok(&["status"])["neighbours"], json!([]));
    owner.stop();
    ben.tells(&ann, "directly");
    until("health says that the gateway is gone", || {
        let health = ann.ok(&["health"]);
        health["why"].to_string().contains("no gateway")
    });
}

#[test]
#[ignore = "slow"]
fn cli_leaf_reports_a_full_gateway() {
    let mut gateway = Host::init(&[]);
    gateway.start(&["--set", "links.max=3"]);
    let mut first = leaf_of(&gateway, &[]);
    let mut second = Host::init(&[]);
    second.start(&["--leaf"]);
    second.cannot_join(&gateway.invite(&[]), "leaf/full");
    for host in [&gateway, &second] {
        let [doctor, health] = ["doctor", "health"].map(|it| host.place.overlane([it]));
        assert_eq!(health.code, 0, "{health:?}");
        for shown in [doctor, health] {
            let named = shown.out.contains("leaves.max") && shown.out.contains("leaf/full");
            assert!(named, "{shown:?}");
        }
    }
    // A ring node still finds a slot.
    Host::member_of(&gateway).tells(&gateway, "as a ring node");
    first.stop();
    until("the refused leaf's next try", || {
        second.ok(&["status"])["leaf"]["gateway"] == *gateway.did
    });
}

#[test]
#[ignore = "slow"]
fn cli_metered_leaf_keeps_one_link_and_changes_its_gateway() {
    let (mut gateway, spare) = ring_of_two();
    let mut leaf = leaf_of(&gateway, &["--set", "links.metered=true"]);
    spare.tells(&leaf, "a command");
    fs::write(spare.place.dir.path().join("firmware"), "new").expect("a file");
    leaf.ok(&["fetch", &text(&spare.ok(&["share", "firmware"])["ticket"])]);
    let paths = |leaf: &Host| -> Vec<String> {
        let status = leaf.ok(&["status"]);
        let links = status["links"].as_array().expect("links");
        links.iter().map(|link| text(&link["path"])).collect()
    };
    assert_eq!(paths(&leaf), ["WebSocket"]);

    leaf.stop();
    leaf.ok(&["config", "set", "links.metered", "true"]);
    let urls = [&gateway, &spare].map(|host| text(&host.ok(&["status"])["url"]));
    leaf.start(&["--leaf", "--set", &format!("peers={}", urls.join(","))]);
    leaf.tells(&spare, "through either");
    assert_eq!(paths(&leaf), ["WebSocket"]);
    until("doctor names the spare peer", || {
        let doctor = leaf.place.overlane(["doctor"]);
        doctor.out.contains("only if the metered link fails")
    });
    gateway.stop();
    until("the other gateway", || {
        leaf.ok(&["status"])["leaf"]["gateway"] == *spare.did
    });
}
