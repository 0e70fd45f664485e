//! Tags, and what `member list` knows about each member.

use overlane_node::membership::InviteOptions;
use overlane_node::{Node, NodeBuilder};
use serde_json::{Value, json};

use super::{Host, text, until};

impl Host {
    /// The entry of `other` in the output of `member list` or `contact list`.
    fn entry(&self, command: &str, other: &Self) -> Value {
        let list = self.ok(&[command, "list"]);
        let entries = list[&format!("{command}s")].as_array().expect("a list");
        let entry = entries.iter().find(|it| it["did"] == *other.did);
        entry.cloned().unwrap_or_default()
    }
}

#[test]
fn cli_tags_change_with_and_without_a_daemon() {
    let (mut node, did) = (Host::init(&[]), "ab".repeat(20));
    let tagged = node.ok(&["contact", "tag", &did, "Pump", "berlin"]);
    assert_eq!(tagged["contact"]["name"], "pump-abababab");
    node.start(&[]);
    node.ok(&["contact", "add", "north", "pump-abababab"]);
    let untagged = node.ok(&["contact", "untag", "north", "BERLIN"]);
    assert_eq!(untagged["contact"]["tags"], json!(["pump"]));
    let again = node.place.overlane(["contact", "untag", "north", "berlin"]);
    assert_eq!(again.code, 1, "{again:?}");
    node.fails(&["contact", "tag", "north", "a,b"], 2, "contact/bad_tag");
    node.fails(&["invite", "--tag", "pump"], 2, "overlay/not_private");
    node.kill();
    let listed = node.place.overlane(["contact", "list"]);
    assert_eq!(listed.out, format!("{did}  north  tags pump\n"));
}

#[test]
#[ignore = "slow"]
fn cli_an_invitation_tags_each_guest_once_even_across_a_crash() {
    let mut owner = Host::running(&["--private"]);
    let ticket = owner.invite(&["--uses", "9", "--tag", "sensor", "--tag", "lab"]);
    let [ann, ben, cat] = [(); 3].map(|()| Host::running(&[]));
    ann.ok(&["join", &ticket]);
    owner.ok(&["member", "untag", &ann.did, "lab"]);
    ben.ok(&["join", &ticket]);
    owner.kill();
    let name = format!("sensor-{}", &ben.did[..8]);
    assert_eq!(owner.entry("member", &ben)["name"], *name);

    owner.start(&[]);
    assert_eq!(cat.ok(&["join", &ticket])["was_member"], false);
    let unused = owner.invite(&[]);
    assert_eq!(cat.ok(&["join", &unused])["was_member"], true);
    owner.ok(&["member", "revoke", &unused]);
    let id = text(&owner.ok(&["member", "list"])["invitations"][0]["id"]);
    owner.ok(&["member", "revoke", &id]);
    owner.kill();
    assert_eq!(owner.entry("member", &ann)["tags"], json!(["sensor"]));
    for guest in [&ben, &cat] {
        let tags = &owner.entry("member", guest)["tags"];
        assert_eq!(*tags, json!(["lab", "sensor"]));
    }
}

#[test]
#[ignore = "slow"]
fn cli_member_list_remembers_an_offline_leaf() {
    let (mut owner, mut leaf) = (Host::running(&["--private"]), Host::init(&[]));
    leaf.start(&["--leaf"]);
    leaf.ok(&["join", &owner.invite(&["ann", "--tag", "sensor"])]);
    until("the leaf's name in `peer list`", || {
        let listed = owner.place.overlane(["peer", "list"]);
        listed.out.contains("linked leaves:\n  ann")
    });
    let online = owner.entry("member", &leaf);
    assert_eq!(online["online"], true, "{online}");
    assert_eq!(online["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(online["backlog"], 0);
    assert_eq!(leaf.ok(&["member", "list"])["owner_status"]["online"], true);

    leaf.stop();
    until("the link closes", || {
        owner.entry("member", &leaf)["online"] == false
    });
    owner.place.overlane(["send", "ann", "wake", "--wait", "0"]);
    let mut offline = owner.entry("member", &leaf);
    assert_eq!(offline["backlog"], 1, "{offline}");
    assert!(offline["last_seen_ms"].as_u64() >= online["last_seen_ms"].as_u64());
    owner.stop();
    let stopped = owner.entry("member", &leaf);
    owner.start(&[]);
    // Neither a stopped node nor one that has only just started knows who is online.
    offline["online"] = Value::Null;
    assert_eq!(owner.entry("member", &leaf), offline);
    offline["backlog"] = Value::Null;
    assert_eq!(stopped, offline);
}

#[cfg(unix)]
#[test]
fn cli_a_recovery_key_cannot_reach_the_home_by_a_detour() {
    let owner = Host::running(&["--private"]);
    let (dir, home) = (owner.place.dir.path(), owner.place.home());
    std::os::unix::fs::symlink(home.join("key"), dir.join("link")).expect("linked");
    for path in [dir.join("link"), home.join("missing/../key")] {
        let path = path.to_string_lossy();
        owner.fails(&["member", "recovery-key", &path], 2, "cli/recovery_file");
    }
    assert!(!home.join("key").exists());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn simultaneous_guests_get_only_the_uses_and_the_tags_of_their_invitation() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = NodeBuilder::open(dir.path().join("owner")).await;
    let owner = builder.expect("a home").private().spawn().await;
    let (owner, mut options) = (owner.expect("a node"), InviteOptions::default());
    (options.uses, options.shared) = (4, true);
    options.tags = vec!["sensor".to_owned()];
    let invitation = owner.invite(options).await.expect("issued");
    let mut guests = Vec::new();
    for number in 0..5 {
        let builder = NodeBuilder::open(dir.path().join(number.to_string())).await;
        let guest = builder.expect("a home").leaf(true).spawn().await;
        guests.push(guest.expect("a node"));
    }
    let ticket = invitation.to_string();
    let joins = guests.iter().map(|guest| guest.join_ticket(&ticket));
    let joined = futures_util::future::join_all(joins).await;
    let admitted = guests.iter().zip(joined).filter(|it| it.1.is_ok());
    let mut admitted = Vec::from_iter(admitted.map(|it| Node::did(it.0)));
    admitted.sort_unstable();
    assert_eq!(admitted.len(), 4);

    let members = owner.members();
    assert_eq!(members.tagged("sensor").expect("a tag"), admitted);
    owner.members().remove(admitted[0]).await.expect("removed");
    assert_eq!(members.tagged("sensor").expect("a tag"), admitted[1..]);
    assert_eq!(members.accounts().expect("private"), admitted[1..]);
    let listed = members.list().await.expect("private");
    assert_eq!((listed.len(), listed[0].did), (5, owner.did()));
    assert!(listed[4].is_removed && listed[4].name.is_some());
    for node in guests.iter().chain([&owner]) {
        node.shutdown().await;
    }
}
