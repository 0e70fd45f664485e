//! Private overlays, and nodes that hold no mail, with real daemons.

mod joins;
mod mail;
mod members;
mod runbook;
mod team;

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use axum::http::Method;
use overlane_daemon::api::Client;
use overlane_node::home::Home;
use overlane_node::membership::InviteOptions;
use overlane_node::{Node, NodeBuilder};
use serde_json::{Value, json};

use crate::ports::reserved_address;
use crate::support::{Daemon, Place};

/// A home whose node keeps its address across restarts.
pub(crate) struct Host {
    pub(crate) place: Place,
    daemon: Option<Daemon>,
    pub(crate) did: String,
    pub(crate) url: String,
}

impl Host {
    pub(crate) fn init(args: &[&str]) -> Self {
        Self::init_in(Place::new(), args)
    }

    /// A running node with the team that a new home founds.
    pub(crate) fn founder() -> Self {
        let mut host = Self::init_in(Place::by_default(), &[]);
        host.start(&[]);
        host
    }

    fn init_in(place: Place, args: &[&str]) -> Self {
        let address = reserved_address().to_string();
        let mut host = Self {
            place,
            daemon: None,
            did: String::new(),
            url: format!("http://{address}"),
        };
        host.did = text(&host.ok(&[&["init", "--listen", &address], args].concat())["did"]);
        host
    }

    pub(crate) fn running(args: &[&str]) -> Self {
        let mut host = Self::init(args);
        host.start(&[]);
        host
    }

    pub(crate) fn member_of(owner: &Self) -> Self {
        let host = Self::running(&[]);
        host.ok(&["join", &owner.invite(&[])]);
        host
    }

    /// Starts the daemon, killing the one that runs.
    pub(crate) fn start(&mut self, args: &[&str]) {
        self.kill();
        let mut running = self.place.start(["run", "--json"].iter().chain(args));
        let up = running.line();
        assert_eq!(up["up"], true, "{up}");
        self.daemon = Some(Daemon { running, up });
    }

    fn kill(&mut self) {
        self.daemon = None;
    }

    pub(crate) fn stop(&mut self) {
        let mut daemon = self.daemon.take().expect("a daemon");
        assert_eq!(daemon.running.terminate(), Some(0));
    }

    #[track_caller]
    pub(crate) fn ok(&self, args: &[&str]) -> Value {
        let answer = self.place.overlane(args.iter().chain(&["--json"]));
        assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
        answer.json()
    }

    #[track_caller]
    pub(crate) fn fails(&self, args: &[&str], exit: i32, code: &str) {
        let answer = self.place.overlane(args.iter().chain(&["--json"]));
        answer.is_refused(exit, code);
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        let client = Client::of(&Home::at(self.place.home()));
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let answer = runtime.block_on(client.call(Method::POST, path, body));
        answer.expect("an answer")
    }

    pub(crate) fn invite(&self, args: &[&str]) -> String {
        text(&self.ok(&[&["invite"], args].concat())["ticket"])
    }

    pub(crate) fn is_linked(&self, other: &Self) -> bool {
        let status = self.ok(&["status"]);
        let mut links = status["links"].as_array().expect("links").iter();
        links.any(|it| it["peer"] == *other.did && it["up"] == true)
    }

    /// `member`, `removed` or null, by this node's roster.
    fn state_of(&self, other: &Self) -> Value {
        let list = self.ok(&["member", "list"]);
        let mut members = list["members"].as_array().expect("members").iter();
        let listed = members.find(|it| it["did"] == *other.did);
        listed.map_or(Value::Null, |it| it["state"].clone())
    }

    /// The sum of a table of counters in `status`, over the codes of private overlays.
    fn refusals(&self, table: &str) -> u64 {
        let status = self.ok(&["status"]);
        let counts = status[table].as_object().expect("counters").iter();
        let counts = counts.filter(|(code, _)| code.starts_with("overlay/"));
        counts.filter_map(|(_, count)| count.as_u64()).sum()
    }

    pub(crate) fn tells(&self, other: &Self, body: &str) {
        self.ok(&["send", &other.did, body]);
        let got = other
            .place
            .overlane(["recv", "--count", "1", "--timeout", "60s"]);
        assert_eq!(got.out.trim_end(), body, "{got:?}");
    }

    /// Dials `other` anew, and waits until that fails with `code`.
    fn is_refused_by(&self, other: &Self, code: &str) {
        self.ok(&["peer", "add", &other.url]);
        until(code, || {
            let list = self.ok(&["peer", "list"]);
            let mut peers = list["peers"].as_array().expect("peers").iter();
            peers.any(|it| it["url"] == *other.url && it["error"].to_string().contains(code))
        });
    }

    /// Checks that `join` and `doctor` both name `code`.
    #[track_caller]
    pub(crate) fn cannot_join(&self, ticket: &str, code: &str) {
        let joined = self.place.overlane(["join", ticket, "--json"]);
        assert_eq!(joined.code, 1, "{joined:?}");
        assert_eq!(joined.json()["failure"]["error"], code, "{joined:?}");
        if code.starts_with("overlay/invitation_") {
            assert_eq!(joined.json()["failure"]["fault"], "rejected");
        }
        let doctor = self.place.overlane(["doctor"]);
        assert!(doctor.code == 1 && doctor.out.contains(code), "{doctor:?}");
    }
}

pub(crate) fn text(value: &Value) -> String {
    value.as_str().expect("text").to_owned()
}

#[track_caller]
pub(crate) fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(90);
    while !holds() {
        assert!(Instant::now() < deadline, "still waiting for: {what}");
        sleep(Duration::from_millis(50));
    }
}

#[test]
#[ignore = "slow"]
fn cli_private_members_join_and_keep_working_without_the_owner() {
    let mut owner = Host::running(&["--private"]);
    let ticket = owner.invite(&["--uses", "2", "--expires", "1h"]);
    let mut ann = Host::init(&[]);
    ann.ok(&["join", &ticket]);
    assert_eq!(ann.ok(&["member", "list"])["role"], "invited");
    ann.start(&[]);
    ann.tells(&owner, "joined before running");
    let mut ben = Host::running(&[]);
    assert_eq!(ben.ok(&["join", &ticket])["linked"], true);
    assert_eq!(ben.ok(&["join", &ticket])["linked"], true, "a repeat");
    until("a link by overlay signalling", || ann.is_linked(&ben));
    assert_eq!(
        owner.ok(&["member", "list"])["invitations"][0]["state"],
        "used"
    );
    ann.fails(&["invite"], 2, "overlay/not_owner");
    ann.fails(&["member", "remove", &ben.did], 2, "overlay/not_owner");
    owner.fails(&["member", "remove", &owner.did], 2, "overlay/is_owner");
    owner.fails(&["invite", "--uses", "0"], 2, "overlay/bad_terms");

    owner.stop();
    ann.tells(&ben, "without the owner");
    for transport in ["links.websocket=off", "links.websocket=always"] {
        ben.stop();
        ben.start(&["--set", transport]);
        ben.ok(&["peer", "add", &ann.url]);
        ben.tells(&ann, transport);
    }
}

#[test]
#[ignore = "slow"]
fn cli_private_outsiders_are_refused_on_every_path() {
    let mut owner = Host::running(&["--private"]);
    let (used, mut removed) = (owner.invite(&[]), Host::running(&[]));
    let member = Host::running(&[]);
    member.ok(&["join", &used]);
    let first = owner.invite(&[]);
    removed.ok(&["join", &first]);
    removed.tells(&member, "still a member");
    let (mut reuser, mut stranger) = (Host::running(&[]), Host::running(&[]));
    member.ok(&["group", "create", "team"]);
    let groups = [&stranger, &reuser, &removed].map(|outsider| {
        let key = text(&outsider.ok(&["id"])["did_key"]);
        text(&member.ok(&["group", "invite", "team", &key])["ticket"])
    });
    owner.ok(&["member", "remove", &removed.did]);
    until("the links are cut", || {
        !removed.is_linked(&owner) && !removed.is_linked(&member)
    });
    owner.start(&[]);
    owner.ok(&["peer", "add", &member.url]);
    owner.tells(&member, "back after a crash");

    reuser.cannot_join(&used, "overlay/invitation_used");
    removed.cannot_join(&first, "overlay/removed");
    let public = overlane_core::ring::Ticket {
        network: overlane_core::NetworkId(1),
        did: owner.did.parse().expect("a DID"),
        urls: vec![owner.url.clone()],
    };
    stranger.cannot_join(&public.to_string(), "overlay/not_member");

    let file = member.place.dir.path().join("file");
    fs::write(&file, "secret").expect("a file");
    let shared = text(&member.ok(&["share", &file.to_string_lossy()])["ticket"]);
    for (outsider, code, group) in [
        (&mut stranger, "overlay/not_member", &groups[0]),
        // The member forwards its claim, and returns the owner's verdict.
        (&mut reuser, "overlay/invitation_used", &groups[1]),
        (&mut removed, "overlay/removed", &groups[2]),
    ] {
        // Link, by WebRTC and by WebSocket.
        outsider.is_refused_by(&member, code);
        outsider.start(&["--set", "links.websocket=always"]);
        outsider.is_refused_by(&member, code);

        // Relay and mail: its own sends go nowhere, nor do they if a member carries them in.
        let key = text(&member.ok(&["id"])["did_key"]);
        let sent = outsider.ok(&["send", &key, "in", "--wait", "0"]);
        let mut holders = sent["held_by"].as_array().into_iter().flatten();
        assert!(
            sent["state"] != "delivered" && holders.all(|it| it["here"] == true),
            "{sent}"
        );
        let message = json!({"destination": key, "namespace": "text", "body": "00"});
        let signed = outsider.post("/v1/sign", &message)["signed"].clone();
        let before = member.refusals("refused");
        owner.post("/v1/offer_again", &json!({"signed": signed}));
        until("a carried message is refused", || {
            member.refusals("refused") > before
        });

        // Group and reference, each with a valid ticket.
        let before = member.refusals("offers_refused");
        outsider.place.overlane(["group", "join", group]);
        until("its dial is refused", || {
            member.refusals("offers_refused") > before
        });
        // A join that the node knows to be hopeless leaves no group, and any other gets no roster.
        let listed = outsider.ok(&["group", "list"]);
        let mut joined = listed["groups"].as_array().expect("groups").iter();
        assert!(joined.all(|group| group["revision"] == 0), "{listed}");
        let fetched = outsider.place.overlane(["fetch", &shared, "-o", "copy"]);
        assert!(
            fetched.code == 5 && fetched.err.contains(code),
            "{fetched:?}"
        );
        assert!(!outsider.place.dir.path().join("copy").exists());
        outsider.kill();
    }
    assert_eq!(member.place.overlane(["recv", "--timeout", "0"]).out, "");

    member.fails(&["send", &removed.did, "out"], 1, "overlay/removed");
    let doctor = member.place.overlane(["doctor", "peer", &removed.did]);
    assert_eq!(
        doctor.out.matches("overlay/removed").count(),
        1,
        "{doctor:?}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_private_a_removed_member_learns_why_its_messages_wait() {
    let owner = Host::running(&["--private"]);
    let cy = Host::member_of(&owner);
    owner.ok(&["contact", "add", "cy", &cy.did]);
    cy.tells(&owner, "still a member");
    cy.ok(&["health"]);
    owner.ok(&["member", "remove", "cy"]);
    until("health names the removal", || {
        let health = cy.place.overlane(["health"]);
        health.code == 1 && health.out.contains("overlay/removed")
    });
    owner.ok(&["health"]);

    let sent = cy.place.overlane(["send", &owner.did, "hi", "--wait", "0"]);
    assert_eq!(sent.code, 0, "{sent:?}");
    assert!(
        sent.out.contains("overlay/removed") && !sent.out.contains("offline"),
        "{sent:?}"
    );
    assert_eq!(
        cy.ok(&["outbox", "list"])["messages"][0]["problem"],
        "overlay/removed"
    );
    let single = cy
        .place
        .overlane(["transaction", &owner.did, "x", "--plain", "--wait", "0"]);
    assert!(single.err.contains("overlay/removed"), "{single:?}");
    let refused = owner.place.overlane(["send", "cy", "hi"]);
    assert!(
        refused.code == 1 && refused.err.contains("cy was removed"),
        "{refused:?}"
    );

    cy.ok(&["join", &owner.invite(&[])]);
    cy.ok(&["health"]);
    let got = owner
        .place
        .overlane(["recv", "--count", "1", "--timeout", "60s"]);
    assert_eq!(got.out.trim_end(), "hi", "{got:?}");
}

#[test]
#[ignore = "slow"]
fn cli_private_a_member_does_not_link_out_to_a_non_member() {
    let (mut owner, open) = (Host::init(&["--private"]), Host::running(&[]));
    for transport in ["links.websocket=off", "links.websocket=always"] {
        owner.start(&["--set", transport]);
        owner.is_refused_by(&open, "overlay/not_member");
        assert!(!owner.is_linked(&open) && !open.is_linked(&owner));
    }
    open.fails(&["invite", "--expires", "1h"], 2, "overlay/not_private");
    open.fails(
        &["init", "--private", "--if-missing"],
        2,
        "overlay/not_private",
    );

    // Joining closes the links of the open network, and after leaving, the environment opens the node again.
    let mut ann = Host::running(&[]);
    ann.ok(&["join", &open.invite(&[])]);
    ann.ok(&["join", &owner.invite(&[])]);
    until("the open link is closed", || !open.is_linked(&ann));
    ann.stop();
    ann.ok(&["member", "leave"]);
    ann.start(&[]);
    ann.tells(&open, "open again");
    ann.is_refused_by(&owner, "overlay/not_member");
}

#[test]
fn cli_private_expired_and_revoked_invitations_are_refused() {
    let (owner, ann) = (Host::running(&["--private"]), Host::running(&[]));
    let expired = owner.invite(&["--expires", "1ms"]);
    until("the expiry", || {
        owner.ok(&["member", "list"])["invitations"][0]["state"] == "expired"
    });
    ann.fails(&["join", &expired], 3, "overlay/invitation_expired");
    ann.fails(&["join", &expired[..40]], 2, "ticket/malformed");
    ann.fails(&["member", "list"], 2, "overlay/not_private");

    let revoked = owner.ok(&["invite"]);
    owner.ok(&["member", "revoke", &text(&revoked["id"])]);
    ann.cannot_join(&text(&revoked["ticket"]), "overlay/invitation_revoked");
    assert_eq!(ann.ok(&["join", &owner.invite(&[])])["linked"], true);
}

#[test]
#[ignore = "slow"]
fn cli_private_removal_reaches_an_offline_member() {
    let mut owner = Host::running(&["--private"]);
    let [mut away, mut online, gone] = [(); 3].map(|()| Host::member_of(&owner));
    until("the roster spreads", || away.state_of(&gone) == "member");
    away.stop();
    owner.ok(&["member", "remove", &gone.did]);
    until("the removal spreads", || {
        online.state_of(&gone) == "removed"
    });
    owner.stop();
    online.stop();

    away.start(&[]);
    gone.ok(&["peer", "add", &away.url]);
    until("the uninformed member links", || away.is_linked(&gone));
    online.start(&[]);
    online.ok(&["peer", "add", &away.url]);
    until("it learns and cuts the link", || {
        away.state_of(&gone) == "removed" && !gone.is_linked(&away)
    });
    online.kill();
    away.start(&[]);
    gone.is_refused_by(&away, "overlay/removed");

    owner.start(&[]);
    gone.ok(&["join", &owner.invite(&[])]);
    gone.tells(&away, "invited again");
}

#[test]
#[ignore = "slow"]
fn cli_private_restored_owner_keeps_removals() {
    let mut owner = Host::running(&["--private"]);
    let [ann, mut ben] = [(); 2].map(|()| Host::member_of(&owner));
    let unused = owner.invite(&[]);
    let copy = ann
        .place
        .dir
        .path()
        .join("copy")
        .to_string_lossy()
        .into_owned();
    owner.ok(&["backup", &copy]);
    owner.ok(&["member", "remove", &ben.did]);
    until("the removal spreads", || ann.state_of(&ben) == "removed");
    ben.kill();
    owner.kill();

    owner.place = Place::new();
    owner.ok(&["restore", &copy]);
    assert_eq!(owner.state_of(&ben), "member");
    owner.start(&[]);
    ann.ok(&["peer", "add", &owner.url]);
    until("the owner catches up", || owner.state_of(&ben) == "removed");
    Host::running(&[]).cannot_join(&unused, "overlay/invitation_revoked");
}

#[test]
#[ignore = "slow"]
fn cli_private_a_home_never_falls_back_to_open() {
    let mut owner = Host::running(&["--private"]);
    let (ann, stranger) = (Host::member_of(&owner), Host::running(&[]));
    let home = Home::at(owner.place.home());
    let key = format!("owner = \"{}\"\n", owner.did);
    let config = || fs::read_to_string(home.config_path()).expect("a configuration");
    assert!(config().contains(&key));

    owner.stop();
    fs::write(home.config_path(), config().replace(&key, "")).expect("written");
    owner.start(&[]);
    stranger.is_refused_by(&owner, "overlay/not_member");
    assert!(config().contains(&key));

    owner.stop();
    fs::write(home.membership_path(), "damaged").expect("written");
    owner.fails(&["run"], 4, "overlay/unreadable");
    assert!(
        owner
            .place
            .overlane(["doctor"])
            .out
            .contains("overlay/unreadable")
    );
    fs::remove_file(home.membership_path()).expect("removed");
    owner.start(&[]);
    stranger.is_refused_by(&owner, "overlay/not_member");
    ann.ok(&["peer", "add", &owner.url]);
    until("the roster is refetched", || {
        owner.state_of(&ann) == "member"
    });
    owner.ok(&["restore", "--confirm"]);

    // An admission that cannot be saved is refused, and does not use up the ticket.
    let (ticket, obstacle) = (owner.invite(&[]), home.dir().join("membership.new"));
    fs::create_dir(&obstacle).expect("a directory");
    stranger.cannot_join(&ticket, "overlay/unavailable");
    owner.fails(&["member", "remove", &ann.did], 4, "overlay/not_saved");
    fs::remove_dir(&obstacle).expect("removed");
    assert_eq!(stranger.ok(&["join", &ticket])["linked"], true);
}

#[test]
#[ignore = "slow"]
fn cli_a_message_arrives_although_a_node_holds_no_mail() {
    let mut refuser = Host::init(&[]);
    refuser.start(&["--set", "inbox.hold=off", "--set", "relay.forward=off"]);
    let [sender, mut recipient] = [(); 2].map(|()| Host::member_of(&refuser));
    sender.tells(&recipient, "online");
    recipient.stop();
    sender.ok(&["send", &recipient.did, "offline"]);
    until("the deposit is refused", || {
        refuser.ok(&["status"])["refused"]["inbox/holding_off"].is_u64()
    });
    let held = refuser.ok(&["inbox", "list"]);
    assert_eq!(held["inboxes"], json!([]), "{held}");
    recipient.start(&[]);
    let got = recipient
        .place
        .overlane(["recv", "--count", "1", "--timeout", "60s"]);
    assert_eq!(got.out, "offline\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_node_owns_joins_and_removes() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = NodeBuilder::open(dir.path().join("owner")).await;
    let owner = builder
        .expect("a home")
        .private()
        .spawn()
        .await
        .expect("a node");
    let guest = Node::open(dir.path().join("guest")).await.expect("a node");
    let url = owner.url().expect("it listens");
    let refusal = async || guest.connect(url).await.expect_err("refused").to_string();
    assert!(refusal().await.contains("overlay/other_overlay"));

    let invitation = owner
        .invite(InviteOptions::default())
        .await
        .expect("issued");
    guest
        .join_ticket(&invitation.to_string())
        .await
        .expect("admitted");
    guest.message(owner.did(), "hello").await.expect("queued");
    let message = owner.receiver().recv().await.expect("a message");
    assert_eq!(message.text(), Some("hello"));
    owner.members().remove(guest.did()).await.expect("removed");
    assert!(refusal().await.contains("overlay/removed"));
    guest.shutdown().await;
    owner.shutdown().await;

    let again = Node::open(dir.path().join("owner")).await.expect("a node");
    assert!(
        again
            .members()
            .membership()
            .expect("private")
            .check(guest.did())
            .is_err()
    );
    again.shutdown().await;
}
