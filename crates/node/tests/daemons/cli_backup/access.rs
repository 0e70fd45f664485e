//! Access that a restore or an overlay removal affects, with real daemons.

use std::fs;
use std::sync::{Arc, Mutex};

use overlane_node::home::Home;
use overlane_node::membership::{InviteOptions, Membership, MembershipError, MembershipStore};
use overlane_node::{Node, NodeBuilder};
use overlane_runtime::internal::Internals;
use serde_json::{Value, json};

use crate::interrupted::copy;
use crate::private_overlay::{Host, until};

/// The findings of `doctor` about restored access, one a line.
fn warnings(host: &Host) -> String {
    let doctor = host.place.overlane(["doctor", "--json"]).out;
    let steps = doctor.lines().map(|it| it.parse::<Value>().expect("JSON"));
    let steps = steps.filter(|it| it["step"] == "access" && it["finding"] == "warning");
    let found: Vec<_> = steps.map(|it| it["found"].to_string()).collect();
    found.join("\n")
}

pub(super) fn restore(host: &mut Host) -> Value {
    host.stop();
    fs::remove_dir_all(host.place.home()).expect("removed");
    host.ok(&["restore", "copy"])
}

fn invite(owner: &Host, guest: &Host) -> String {
    let key = guest.ok(&["id"])["did_key"].take();
    let mut invited = owner.ok(&["group", "invite", "team", key.as_str().expect("a key")]);
    invited["ticket"].take().as_str().expect("text").to_owned()
}

fn lists(host: &Host, account: &Host) -> bool {
    let members = host.ok(&["group", "list"])["groups"][0]["members"].take();
    let members = members.as_array().expect("members");
    members.contains(&json!(account.did))
}

/// An overlay of an owner and two members, all in the group `team`.
fn team() -> [Host; 3] {
    let owner = Host::running(&["--private"]);
    owner.ok(&["group", "create", "team"]);
    let [ann, ben] = [(); 2].map(|()| {
        let guest = Host::member_of(&owner);
        guest.ok(&["group", "join", &invite(&owner, &guest)]);
        guest
    });
    until("ann sees ben", || {
        ann.place.overlane(["group", "sync", "team"]).code == 0 && lists(&ann, &ben)
    });
    [owner, ann, ben]
}

#[test]
#[ignore = "slow"]
fn cli_restored_access_is_reported_until_revoked_or_confirmed() {
    let mut host = Host::running(&["--private"]);
    fs::write(host.place.dir.path().join("file"), "confidential").expect("written");
    let share = |host: &Host| host.ok(&["share", "file"])["number"].take();
    let (revoked_before, revoked_after) = (share(&host).to_string(), share(&host));
    host.ok(&["ref", "revoke", &revoked_before, "--reason", "old"]);
    host.ok(&["app", "add", "billing"]);
    host.ok(&["group", "create", "team"]);
    host.ok(&["backup", "copy"]);
    assert_eq!(warnings(&host), "");

    assert_eq!(restore(&mut host)["shares"], json!([revoked_after]));
    let kinds = ["1 share ", "blocks", "billing", "overlay", "group"];
    let stopped = warnings(&host);
    assert!(kinds.iter().all(|it| stopped.contains(it)), "{stopped}");
    host.start(&[]);
    share(&host);
    assert_eq!(warnings(&host), stopped);

    host.ok(&[
        "ref",
        "revoke",
        &revoked_after.to_string(),
        "--reason",
        "leaked",
    ]);
    let running = warnings(&host);
    assert!(!running.contains("share") && running.contains("blocks"));
    host.stop();
    assert_eq!(warnings(&host), running);
    for confirmed in [true, false] {
        assert_eq!(host.ok(&["restore", "--confirm"])["confirmed"], confirmed);
        assert_eq!(warnings(&host), "");
    }
    host.ok(&["replay", "recover", "--whole-home"]);
    let recovered = warnings(&host);
    assert!(kinds.iter().all(|it| recovered.contains(it)), "{recovered}");
}

#[test]
#[ignore = "slow"]
fn law_a_restored_owner_serves_nobody_until_it_is_confirmed() {
    let [mut owner, mut ann, mut ben] = team();
    let output = |host: &Host, line: &str| host.place.overlane(line.split(' ')).out;
    ben.stop();
    owner.ok(&["backup", "copy"]);
    owner.ok(&["member", "remove", &ben.did]);
    until("ann sees the removal", || !lists(&ann, &ben));
    ann.stop();
    assert_eq!(restore(&mut owner)["suspended"], true);
    owner.start(&[]);
    ben.start(&[]);
    until("ben links", || output(&ben, "health").contains("1 link"));

    let health = owner.place.overlane(["health"]);
    assert!(
        health.code == 1 && health.out.contains("restore --confirm"),
        "{health:?}"
    );
    for member in [&ann, &ben] {
        let sent = owner.ok(&["send", &member.did, "door code", "--wait", "0"]);
        assert_eq!(sent["state"], "queued");
    }
    assert!(output(&owner, "outbox list --json").contains("policy/suspended"));
    output(&owner, "group post team secret");
    output(&ben, &format!("send {} command --wait 3", owner.did));
    assert_eq!(output(&ben, "recv --timeout 3"), "");
    assert!(!output(&ben, "group log team").contains("secret"));
    owner.ok(&["send", "self", "own"]);
    assert_eq!(output(&owner, "recv --timeout 2"), "own\n");

    // The owner learns of the removal while it is suspended, and nothing that has waited is lost.
    ann.start(&[]);
    ann.ok(&["send", &owner.did, "report", "--wait", "0"]);
    until("the owner learns", || !lists(&owner, &ben));
    owner.ok(&["restore", "--confirm"]);
    assert!(!output(&owner, "health").contains("suspended"));
    assert_eq!(output(&ann, "recv --count 1 --timeout 60"), "door code\n");
    assert_eq!(output(&owner, "recv --count 1 --timeout 60"), "report\n");
    until("ann reads the post", || {
        output(&ann, "group log team").contains("secret")
    });
    assert_eq!(output(&owner, "recv --timeout 1"), "");
}

/// Copies the home of a node, which runs again afterwards.
pub(super) fn snapshot_of(host: &mut Host) -> std::path::PathBuf {
    host.stop();
    let snapshot = host.place.dir.path().join("snapshot");
    copy(&host.place.home(), &snapshot);
    host.start(&[]);
    snapshot
}

pub(super) fn revert(host: &mut Host, snapshot: &std::path::Path) {
    host.stop();
    copy(snapshot, &host.place.home());
    host.start(&[]);
}

#[test]
#[ignore = "slow"]
fn cli_doctor_reports_a_revert_that_forgot_only_a_message() {
    let warns = |host: &Host| {
        let doctor = host.place.overlane(["doctor"]);
        doctor.out.contains("this home went back in time")
    };
    let owner = Host::running(&["--private"]);
    let mut ann = Host::member_of(&owner);
    let snapshot = snapshot_of(&mut ann);
    owner.tells(&ann, "one");
    owner.tells(&ann, "two");
    revert(&mut ann, &snapshot);
    until("doctor warns", || warns(&ann));
    ann.stop();
    ann.start(&[]);
    owner.tells(&ann, "three");
    assert!(!warns(&ann));
}

#[test]
#[ignore = "slow"]
fn cli_a_confirmation_fails_if_the_node_does_not_resume() {
    let mut owner = Host::running(&["--private"]);
    owner.invite(&[]);
    owner.ok(&["backup", "copy"]);
    restore(&mut owner);
    let home = Home::at(owner.place.home());
    // A suspended node that hangs keeps this lock.
    let _lock = home.lock_review().expect("a review");
    let answer = owner.place.overlane(["restore", "--confirm", "--json"]);
    answer.is_refused(5, "home/not_resumed");
    assert!(!home.is_suspended());
}

#[test]
#[ignore = "slow"]
fn law_a_reverted_owner_revives_no_blocked_account_and_no_use_of_a_ticket() {
    let mut owner = Host::running(&["--private"]);
    let ann = Host::member_of(&owner);
    let ticket = owner.invite(&["--uses", "2"]);
    let snapshot = snapshot_of(&mut owner);
    let stranger = overlane_core::Did([7; 20]).to_string();
    owner.ok(&["contact", "block", &stranger]);
    Host::running(&[]).ok(&["join", &ticket]);
    owner.tells(&ann, "one");
    owner.tells(&ann, "two");

    revert(&mut owner, &snapshot);
    until("the block is back", || {
        let contacts = owner.ok(&["contact", "list"]);
        contacts.to_string().contains(&stranger)
    });
    Host::running(&[]).ok(&["join", &ticket]);
    Host::running(&[]).cannot_join(&ticket, "overlay/invitation_used");
}

#[test]
#[ignore = "slow"]
fn a_confirmation_returns_only_once_the_node_has_resumed() {
    let mut owner = Host::running(&["--private"]);
    owner.invite(&[]);
    owner.ok(&["backup", "copy"]);
    restore(&mut owner);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let node = runtime
        .block_on(Node::open(owner.place.home()))
        .expect("a node");
    assert!(node.members().is_suspended());
    let confirmed = Home::at(owner.place.home()).confirm_restore();
    assert!(confirmed.expect("confirmed"));
    assert!(!node.members().is_suspended());
    runtime.block_on(node.shutdown());
}

#[test]
#[ignore = "slow"]
fn law_a_reverted_owner_revives_no_ticket_and_no_token() {
    let mut owner = Host::running(&["--private"]);
    let ann = Host::member_of(&owner);
    let [revoked, used, kept] = [(); 3].map(|()| owner.invite(&[]));
    let shared = owner.invite(&["--uses", "9", "--shared"]);
    let token = |added: Value| added["token"].as_str().expect("a token").to_owned();
    let [replaced, untouched] = ["old", "same"].map(|app| token(owner.ok(&["app", "add", app])));
    owner.stop();
    let snapshot = owner.place.dir.path().join("snapshot");
    copy(&owner.place.home(), &snapshot);

    owner.ok(&["app", "new-token", "old"]);
    owner.start(&[]);
    owner.ok(&["member", "revoke", &revoked]);
    owner.ok(&["member", "revoke", &shared]);
    Host::running(&[]).ok(&["join", &used]);
    // The reports to the witness leave before these messages.
    owner.tells(&ann, "one");
    owner.tells(&ann, "two");
    owner.stop();

    // It starts from the same image every time.
    for _ in 0..2 {
        copy(&snapshot, &owner.place.home());
        owner.start(&[]);
        until("only one invitation is left", || {
            let invitations = owner.ok(&["member", "list"])["invitations"].take();
            let invitations = invitations.as_array().expect("invitations").iter();
            invitations.filter(|it| it["state"] == "open").count() == 1
        });
        owner.tells(&ann, "it works unattended");
        owner.stop();
    }
    owner.start(&[]);
    for ticket in [&revoked, &used, &shared] {
        let guest = Host::running(&[]);
        guest.cannot_join(ticket, "overlay/invitation_revoked");
    }
    Host::running(&[]).ok(&["join", &kept]);
    owner.stop();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let node = Node::open(owner.place.home()).await.expect("a node");
        for (token, works) in [(replaced, false), (untouched, true)] {
            let app = node.app_of_token(&token).await.expect("an answer");
            assert_eq!(app.is_some(), works);
        }
        node.shutdown().await;
    });
}

#[test]
#[ignore = "slow"]
fn cli_a_suspended_founder_admits_nothing_of_a_tickets_holder() {
    let mut host = Host::running(&["--private"]);
    fs::write(host.place.dir.path().join("file"), "confidential").expect("written");
    let ticket = host.ok(&["share", "file"])["ticket"].take();
    let fetch = ["fetch", ticket.as_str().expect("a ticket")];
    host.ok(&["backup", "copy"]);
    restore(&mut host);
    host.start(&[]);
    let stranger = Host::running(&["--private"]);
    let references = || host.ok(&["status"])["references"].take();
    let before = references();
    let early = stranger.place.start(fetch);
    std::thread::sleep(std::time::Duration::from_secs(3));
    drop(early);
    assert_eq!(references(), before);
    host.ok(&["restore", "--confirm"]);
    stranger.ok(&[&fetch[..], &["--wait", "60s"]].concat());
}

#[test]
#[ignore = "slow"]
fn cli_a_restore_suspends_only_a_home_that_grants_access_or_owns_an_overlay() {
    type Grant<'a> = &'a dyn Fn(&Host);
    let guest = Host::init(&[]);
    let grants: [(Grant<'_>, bool); 6] = [
        (&|host| drop(host.ok(&["group", "create", "team"])), false),
        (&|host| drop(host.invite(&[])), true),
        (&|host| drop(host.ok(&["share", "file"])), true),
        (&|host| drop(host.ok(&["app", "add", "billing"])), true),
        (
            &|host| drop(host.ok(&["config", "set", "accept", "contacts"])),
            true,
        ),
        (
            &|host| {
                host.ok(&["group", "create", "team"]);
                invite(host, &guest);
            },
            true,
        ),
    ];
    for (index, (grant, is_suspended)) in grants.into_iter().enumerate() {
        let mut host = Host::founder();
        fs::write(host.place.dir.path().join("file"), "confidential").expect("written");
        grant(&host);
        host.ok(&["backup", "copy"]);
        host.stop();
        let home = Home::at(host.place.home());
        host.ok(&["replay", "recover"]);
        assert!(!home.is_suspended(), "{index}");
        host.ok(&["replay", "recover", "--whole-home"]);
        assert_eq!(home.is_suspended(), is_suspended, "{index}");

        host.start(&[]);
        assert_eq!(restore(&mut host)["suspended"], is_suspended, "{index}");
        // The restore has revoked the invitation, and a recovery still ends no suspension.
        host.ok(&["replay", "recover", "--whole-home"]);
        assert_eq!(home.is_suspended(), is_suspended, "{index}");
    }

    let mut owner = Host::running(&["--private"]);
    owner.ok(&["backup", "copy"]);
    assert_eq!(restore(&mut owner)["suspended"], true);

    let [_owner, mut member, _other] = team();
    member.ok(&["backup", "copy"]);
    assert_eq!(restore(&mut member)["suspended"], false);
    let earlier = r#"{"version":1,"has_marked_groups":true,"restored_ms":1,"references":[1]}"#;
    fs::write(member.place.home().join("restore-review.json"), earlier).expect("written");
    assert!(!Home::at(member.place.home()).is_suspended());
}

#[test]
#[ignore = "slow"]
fn cli_a_restore_keeps_the_names_and_tags_of_the_latest_guests() {
    let mut owner = Host::running(&["--private"]);
    let ticket = owner.invite(&["ann", "--tag", "sensor"]);
    let ann = Host::running(&[]);
    ann.ok(&["join", &ticket]);
    owner.stop();
    owner.ok(&["backup", "copy"]);
    fs::remove_dir_all(owner.place.home()).expect("removed");
    owner.ok(&["restore", "copy"]);
    let member = owner.ok(&["member", "list"])["members"][0].take();
    assert_eq!(member["did"], ann.did);
    assert_eq!(member["name"], "ann");
    assert_eq!(member["tags"], json!(["sensor"]));
}

#[test]
#[ignore = "slow"]
fn cli_a_confirmed_restore_still_removes_a_member_that_the_backup_lacks() {
    let [mut owner, mut ann, _ben] = team();
    owner.ok(&["backup", "copy"]);
    ann.stop();
    restore(&mut owner);
    owner.ok(&["restore", "--confirm"]);
    owner.start(&[]);
    owner.ok(&["group", "remove", "team", &Host::init(&[]).did]);
}

#[test]
#[ignore = "slow"]
fn cli_a_restored_owner_undoes_no_group_removal() {
    let [mut owner, mut ann, ben] = team();
    owner.ok(&["backup", "copy"]);
    owner.ok(&["group", "remove", "team", &ben.did]);
    until("ann sees the removal", || !lists(&ann, &ben));
    ann.stop();
    restore(&mut owner);
    owner.start(&[]);
    let guests = [(); 2].map(|()| Host::init(&[]));
    guests.iter().for_each(|it| drop(invite(&owner, it)));
    assert!(lists(&owner, &ben));
    ann.start(&[]);
    until("the suspended owner learns", || !lists(&owner, &ben));
    owner.ok(&["restore", "--confirm"]);
    until("the rosters merge", || lists(&ann, &guests[1]));
    assert!(!lists(&ann, &ben) && !lists(&owner, &ben));
}

#[test]
#[ignore = "slow"]
fn cli_diverged_rosters_are_reported_until_the_owner_merges_them() {
    let mut owner = Host::running(&["--private"]);
    let [mut ann, mut ben, mut cy] = [(); 3].map(|()| Host::member_of(&owner));
    let guests = [(); 2].map(|()| Host::init(&[]));
    owner.ok(&[
        "group", "create", "team", "--host", &ann.did, "--host", &cy.did,
    ]);
    for member in [&ann, &cy, &ben] {
        member.ok(&["group", "join", &invite(&owner, member)]);
    }
    until("the hosts see ben", || {
        lists(&ann, &ben) && lists(&cy, &ben)
    });
    owner.ok(&["backup", "copy"]);
    ben.stop();

    // Each host sees another branch.
    cy.stop();
    owner.ok(&["group", "remove", "team", &ben.did]);
    until("ann sees the removal", || !lists(&ann, &ben));
    ann.stop();
    restore(&mut owner);
    owner.ok(&["restore", "--confirm"]);
    owner.start(&[]);
    guests.iter().for_each(|it| drop(invite(&owner, it)));
    cy.start(&[]);
    until("cy sees the guests", || lists(&cy, &guests[1]));
    owner.stop();

    ann.start(&[]);
    ann.ok(&["peer", "add", &cy.url]);
    let health = || ann.place.overlane(["health"]);
    until("health names the divergence", || {
        ann.place.overlane(["group", "sync", "team"]);
        let health = health();
        health.code == 0 && health.out.contains("(group/diverged)")
    });
    let doctor = ann.place.overlane(["doctor", "--json"]);
    assert!(doctor.out.contains("(group/diverged)"), "{doctor:?}");
    owner.start(&[]);
    until("the rosters merge", || {
        !health().out.contains("(group/diverged)")
    });
    assert!(!lists(&ann, &ben) && lists(&ann, &guests[1]));
}

#[test]
#[ignore = "slow"]
fn cli_an_overlay_removal_removes_from_owned_groups() {
    let [owner, ann, ben] = team();
    // The owner of this group is offline during the removal.
    let mut cy = Host::member_of(&owner);
    cy.ok(&["group", "create", "team"]);
    invite(&cy, &ben);
    cy.stop();

    owner.ok(&["member", "remove", &ben.did]);
    assert!(!lists(&owner, &ben));
    until("ann sees the removal", || !lists(&ann, &ben));
    let key = ben.ok(&["id"])["did_key"].take();
    let again = ["group", "invite", "team", key.as_str().expect("a key")];
    owner.fails(&again, 3, "overlay/removed");
    owner.ok(&["group", "remove", "team", &ben.did]);
    cy.start(&[]);
    until("cy sees the removal", || !lists(&cy, &ben));
}

/// A store whose saves wait while the test holds its lock.
struct Stalling(Arc<Mutex<Option<Membership>>>);

impl MembershipStore for Stalling {
    fn load(&mut self) -> Result<Option<Membership>, MembershipError> {
        Ok(None)
    }

    fn save(&mut self, membership: &Membership) -> Result<(), MembershipError> {
        *self.0.lock().expect("a lock") = Some(membership.clone());
        Ok(())
    }
}

#[test]
#[ignore = "slow"]
fn law_a_stalled_disk_delays_no_removal() {
    let homes = tempfile::tempdir().expect("a directory");
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let saved = Arc::<Mutex<Option<Membership>>>::default();
    let open = async |name| {
        NodeBuilder::open(homes.path().join(name))
            .await
            .expect("a home")
    };
    let (owner, ann, others) = runtime.block_on(async {
        let owner = open("owner").await.private().spawn().await.expect("a node");
        let join = async |builder: NodeBuilder| -> Node {
            let node = builder.spawn().await.expect("a node");
            let invitation = owner.invite(InviteOptions::default()).await;
            node.join_ticket(&invitation.expect("a ticket").to_string())
                .await
                .expect("admitted");
            node
        };
        let others = [join(open("ben").await).await, join(open("cy").await).await];
        let store = Stalling(Arc::clone(&saved));
        let ann = join(open("ann").await.membership_store(store)).await;
        (owner, ann, others)
    });
    let allows = |it: &Membership, node: &Node| it.check(node.did()).is_ok();
    let current = || ann.members().membership().expect("private");
    until("ann has the roster", || {
        others.iter().all(|it| allows(&current(), it))
    });
    let stall = saved.lock().expect("a lock");
    for other in &others {
        runtime
            .block_on(owner.members().remove(other.did()))
            .expect("removed");
        until("the removal applies", || !allows(&current(), other));
    }
    drop(stall);
    until("the removals are saved", || {
        saved.lock().expect("a lock").as_ref() == Some(&*current())
    });
}
