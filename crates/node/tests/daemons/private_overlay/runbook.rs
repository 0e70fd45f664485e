//! The procedures of `docs/guides/runbook.md`, administrators, and web pages, with real daemons.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use overlane_node::membership::{InviteOptions, new_recovery_key};
use overlane_node::{Node, NodeBuilder};
use serde_json::json;

use super::{Host, text, until};
use crate::support::Place;

impl Host {
    /// A path outside the home.
    fn path(&self, name: &str) -> String {
        let path = self.place.dir.path().join(name);
        path.to_string_lossy().into_owned()
    }

    fn appoint(&self, member: &Self) {
        self.ok(&["member", "appoint", &member.did]);
        until("the appointment spreads", || {
            member.ok(&["member", "list"])["role"] == "admin"
        });
    }

    /// Creates the recovery key, and waits until `members` know of it.
    fn recovery_key(&self, members: &[&Self]) -> String {
        let file = self.path("recovery.key");
        let created = self.ok(&["member", "recovery-key", &file]);
        for member in members {
            until("the recovery key spreads", || {
                member.ok(&["member", "list"])["recovery_key"] == created["public_key"]
            });
        }
        file
    }

    fn learns(&self, other: &Self, state: &str) {
        until(state, || self.state_of(other) == state);
    }

    /// The response to a web page's request for a WebSocket link.
    fn answers_page(&self, origin: &str, extra: &str) -> String {
        let address = self.url.replace("http://", "");
        let mut stream = TcpStream::connect(&address).expect("a connection");
        let request = format!(
            "GET /v1/link HTTP/1.1\r\nhost: {address}\r\norigin: {origin}\r\n{extra}\
             connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
             sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\
             sec-websocket-protocol: overlane.tunnel.v1\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).expect("written");
        let mut status = [0; 12];
        stream.read_exact(&mut status).expect("a status line");
        String::from_utf8_lossy(&status[9..]).into_owned()
    }
}

#[test]
#[ignore = "slow"]
fn cli_runbook_stolen_laptop() {
    let mut owner = Host::running(&["--private"]);
    let fleet = owner.invite(&["--uses", "9", "--shared"]);
    let [admin, laptop] = [(); 2].map(|()| Host::running(&[]));
    for host in [&admin, &laptop] {
        host.ok(&["join", &fleet]);
    }
    owner.appoint(&admin);
    owner.ok(&["group", "create", "team"]);
    let key = text(&laptop.ok(&["id"])["did_key"]);
    owner.ok(&["group", "invite", "team", &key]);
    let epoch = |owner: &Host| owner.ok(&["group", "list"])["groups"][0]["epoch"].as_u64();
    let before = epoch(&owner).expect("an epoch");
    admin.learns(&laptop, "member");
    owner.stop();

    admin.ok(&["member", "remove", &laptop.did]);
    laptop.is_refused_by(&admin, "overlay/removed");
    let replacement = Host::member_of(&admin);
    replacement.tells(&admin, "without the owner");
    assert_eq!(replacement.ok(&["member", "list"])["owner"], *owner.did);
    admin.fails(
        &["member", "appoint", &replacement.did],
        2,
        "overlay/not_owner",
    );

    owner.start(&[]);
    admin.ok(&["peer", "add", &owner.url]);
    owner.learns(&laptop, "removed");
    until("the group changes its key", || epoch(&owner) > Some(before));
    Host::running(&[]).ok(&["join", &fleet]);

    let unused = admin.invite(&[]);
    owner.ok(&["member", "dismiss", &admin.did]);
    until("the dismissal spreads", || {
        admin.ok(&["member", "list"])["role"] == "member"
    });
    admin.fails(&["invite"], 2, "overlay/not_owner");
    Host::running(&[]).cannot_join(&unused, "overlay/invitation_revoked");
    replacement.tells(&owner, "still a member");
}

#[test]
#[ignore = "slow"]
fn cli_runbook_lost_owner_disk() {
    let mut owner = Host::running(&["--private"]);
    let [ann, mut ben] = [(); 2].map(|()| Host::member_of(&owner));
    let inside = owner
        .place
        .home()
        .join("key")
        .to_string_lossy()
        .into_owned();
    owner.fails(&["member", "recovery-key", &inside], 2, "cli/recovery_file");
    let (key, export) = (ann.path("recovery.key"), ann.path("account.key"));
    fs::rename(owner.recovery_key(&[&ann, &ben]), &key).expect("moved");
    let second = ["member", "recovery-key", &export];
    owner.fails(&second, 2, "overlay/recovery_key_exists");
    owner.ok(&["key", "export", &export, "--open"]);
    owner.kill();

    // With the exported account key, the same owner returns.
    owner.place = Place::new();
    owner.ok(&["key", "import", &export]);
    assert!(owner.ok(&["replay", "floor"])["fence_ms"].as_u64() > Some(0));
    owner.ok(&["config", "set", "overlay.owner", &owner.did]);
    owner.start(&["--set", "listen=127.0.0.1:0"]);
    owner.ok(&["peer", "add", &ann.url]);
    owner.learns(&ben, "member");
    owner.fails(&["member", "recover", &key], 2, "overlay/already_owner");
    owner.kill();

    // With only the recovery key, a member takes over.
    ben.stop();
    ann.fails(
        &["member", "recover", &export],
        2,
        "overlay/wrong_recovery_key",
    );
    assert_eq!(ann.ok(&["member", "recover", &key])["role"], "owner");
    ben.start(&[]);
    ben.ok(&["peer", "add", &ann.url]);
    ben.ok(&["peer", "drop", &owner.url]);
    ben.learns(&owner, "removed");
    let cat = Host::member_of(&ann);
    cat.tells(&ben, "the same overlay");
}

#[test]
#[ignore = "slow"]
fn cli_runbook_stolen_owner_key() {
    let mut thief = Host::running(&["--private"]);
    let [mut heir, mut ann, mut away] = [(); 3].map(|()| Host::member_of(&thief));
    let key = thief.recovery_key(&[&heir, &ann, &away]);
    away.stop();

    let accomplice = Host::member_of(&thief);
    thief.appoint(&accomplice);
    thief.ok(&["member", "remove", &ann.did]);
    heir.learns(&ann, "removed");
    ann.stop();

    let recovered = heir.ok(&["member", "recover", &key]);
    assert_eq!(recovered["admins"], json!([]));
    heir.ok(&["member", "remove", &accomplice.did]);
    heir.ok(&["member", "readmit", &ann.did]);
    heir.start(&[]);
    for outsider in [&thief, &accomplice] {
        outsider.is_refused_by(&heir, "overlay/removed");
    }
    thief.kill();

    for member in [&mut ann, &mut away] {
        member.start(&[]);
        member.ok(&["peer", "add", &heir.url]);
        member.tells(&heir, "after the recovery");
        assert_eq!(member.ok(&["member", "list"])["owner"], *heir.did);
    }
    heir.stop();
    away.start(&[]);
    thief.start(&[]);
    thief.is_refused_by(&away, "overlay/removed");
}

#[test]
#[ignore = "slow"]
fn cli_a_removal_can_keep_its_ticket() {
    let owner = Host::running(&["--private"]);
    let (ticket, [ann, ben]) = (
        owner.invite(&["--uses", "9"]),
        [(); 2].map(|()| Host::running(&[])),
    );
    ann.ok(&["join", &ticket]);
    owner.ok(&["member", "remove", &ann.did, "--keep-ticket"]);
    ben.ok(&["join", &ticket]);
    ann.is_refused_by(&owner, "overlay/removed");
    let removed = owner.ok(&["member", "remove", &ben.did]);
    assert_eq!(removed["invitations"], json!([]));
}

#[test]
#[ignore = "slow"]
fn the_http_api_generates_and_uses_a_recovery_key() {
    let owner = Host::running(&["--private"]);
    let ann = Host::member_of(&owner);
    let created = owner.post("/v1/overlay/recovery_key", &json!({}));
    until("the recovery key spreads", || {
        ann.ok(&["member", "list"])["recovery_key"] == created["public_key"]
    });
    assert_eq!(ann.state_of(&ann), "member");
    let recovered = ann.post("/v1/overlay/recover", &json!({"key": created["key"]}));
    assert_eq!(recovered["owner"], *ann.did);
}

#[test]
fn cli_a_foreign_page_cannot_reach_an_open_node_through_loopback() {
    let (mut open, page) = (Host::running(&[]), "https://page.example");
    assert_eq!(open.answers_page(page, ""), "403");
    assert_eq!(
        open.ok(&["status"])["offers_refused"]["signal/foreign_origin"],
        1
    );
    assert_eq!(open.answers_page("http://localhost:5173", ""), "101");
    assert_eq!(
        open.answers_page(page, "x-forwarded-for: 192.0.2.1\r\n"),
        "101"
    );
    open.start(&["--set", &format!("http.allowed_origins={page}")]);
    assert_eq!(open.answers_page(page, ""), "101");
    assert_eq!(open.answers_page("null", ""), "403");
    assert_eq!(Host::running(&["--private"]).answers_page(page, ""), "101");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_administrator_invites_and_takes_over() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = NodeBuilder::open(dir.path().join("owner")).await;
    let owner = builder.expect("a home").private().spawn().await;
    let owner = owner.expect("a node");
    let ann = Node::open(dir.path().join("ann")).await.expect("a node");
    let (key, administration) = (
        new_recovery_key().expect("a key"),
        owner.members().administration(),
    );
    let registered = administration.set_recovery_key(key.anchor()).await;
    registered.expect("registered");
    let invitation = owner.invite(InviteOptions::default()).await;
    ann.join_ticket(&invitation.expect("issued").to_string())
        .await
        .expect("admitted");
    administration.appoint(ann.did()).await.expect("appointed");
    let membership = || ann.members().membership().expect("private");
    until("the appointment spreads", || {
        membership().is_admin() && membership().roster().entry(ann.did()).is_some()
    });
    let founder = owner.did();
    owner.shutdown().await;

    ann.invite(InviteOptions::default()).await.expect("issued");
    ann.members()
        .administration()
        .recover(&key)
        .await
        .expect("recovered");
    assert!(membership().is_owner() && membership().check(founder).is_err());
    ann.shutdown().await;
}
