//! Every way to bring back old state marks the home, with real daemons.

use std::fs;

use overlane_node::home::{self, Home, Loss, Stillness};

use super::access::{restore, revert, snapshot_of};
use crate::private_overlay::{Host, until};
use crate::support::Place;

fn output(host: &Host, line: &str) -> String {
    host.place.overlane(line.split(' ')).out
}

fn is_suspended(host: &Host) -> bool {
    output(host, "health").contains("suspended")
}

/// Replaces the home of a running node with one that has only its key and its address.
fn import(host: &mut Host) {
    host.ok(&["key", "export", "key", "--open"]);
    host.stop();
    fs::remove_dir_all(host.place.home()).expect("removed");
    host.ok(&["key", "import", "key"]);
    let address = host.url.trim_start_matches("http://");
    host.ok(&["config", "set", "listen", address]);
}

#[test]
#[ignore = "slow"]
fn law_a_first_day_backup_is_suspended_when_a_member_appears() {
    let mut owner = Host::founder();
    owner.ok(&["backup", "copy"]);
    let mut ben = Host::member_of(&owner);
    ben.stop();
    owner.ok(&["member", "remove", &ben.did]);
    assert_eq!(restore(&mut owner)["suspended"], false);
    owner.start(&[]);
    assert!(!is_suspended(&owner));

    ben.start(&[]);
    until("ben links", || owner.is_linked(&ben));
    assert!(is_suspended(&owner));
    owner.ok(&["send", &ben.did, "door code", "--wait", "0"]);
    until("the outbox waits", || {
        output(&owner, "outbox list --json").contains("policy/suspended")
    });
    output(&ben, &format!("send {} command --wait 2", owner.did));
    assert_eq!(output(&ben, "recv --timeout 1"), "");
    assert_eq!(output(&owner, "recv --timeout 1"), "");
    owner.stop();
    assert!(Home::at(owner.place.home()).is_suspended());
}

#[test]
#[ignore = "slow"]
fn law_a_founder_that_has_lost_its_members_is_suspended() {
    let mut owner = Host::running(&["--private"]);
    let home = Home::at(owner.place.home());
    let restart_without_membership = |owner: &mut Host| {
        owner.stop();
        fs::remove_file(home.membership_path()).expect("removed");
        owner.start(&[]);
    };
    restart_without_membership(&mut owner);
    assert!(!is_suspended(&owner), "it has had no member");

    let mut ben = Host::member_of(&owner);
    until("ben has confirmed the roster", || {
        fs::read_to_string(home.dir().join("membership-shared.json"))
            .is_ok_and(|saved| !saved.contains("\"latest_ms\":0"))
    });
    ben.stop();
    restart_without_membership(&mut owner);
    assert!(is_suspended(&owner));
    owner.ok(&["restore", "--confirm"]);
    assert!(!is_suspended(&owner));
}

#[test]
#[ignore = "slow"]
fn cli_a_confirmation_ends_a_mark_that_has_suspended_nothing() {
    let mut owner = Host::founder();
    owner.ok(&["backup", "copy"]);
    restore(&mut owner);
    owner.start(&[]);
    assert_eq!(owner.ok(&["restore", "--confirm"])["confirmed"], true);
    owner.tells(&Host::member_of(&owner), "welcome");
    assert!(!is_suspended(&owner));
}

#[test]
#[ignore = "slow"]
fn law_an_imported_key_is_suspended_only_if_it_governs() {
    let mut owner = Host::running(&["--private"]);
    let [mut admin, mut member] = [(); 2].map(|()| Host::member_of(&owner));
    owner.ok(&["member", "appoint", &admin.did]);
    for host in [&mut admin, &mut member] {
        import(host);
        host.start(&[]);
        assert!(!is_suspended(host));
        host.ok(&["join", &owner.invite(&[])]);
    }
    assert!(is_suspended(&admin));
    member.tells(&owner, "unattended");
    assert!(!output(&member, "doctor").contains("restore"));

    import(&mut owner);
    owner.ok(&["config", "set", "overlay.owner", &owner.did]);
    owner.start(&[]);
    assert!(is_suspended(&owner));
    owner.ok(&["restore", "--confirm"]);
    until("the member links", || owner.is_linked(&member));
    owner.tells(&member, "confirmed");
}

#[test]
#[ignore = "slow"]
fn cli_an_owner_from_an_identity_file_is_suspended_and_start_explains_an_import() {
    let original = Place::with_node();
    let key = original.dir.path().join("key");
    let key = key.to_str().expect("text");
    assert_eq!(original.overlane(["key", "export", key, "--open"]).code, 0);

    let enrolled = Place::by_default();
    let line = "run --enrol --private --json --set listen=127.0.0.1:0";
    let mut command = enrolled.command(line.split(' '));
    command.env("OVERLANE_IDENTITY_FILE", key);
    let mut running = crate::support::Running::of(command);
    assert_eq!(running.line()["up"], true);
    let started = enrolled.overlane(["start"]).out;
    assert!(started.contains("restore --confirm"), "{started}");
    assert_eq!(enrolled.overlane(["health"]).code, 1);
    drop(running);

    let imported = Place::by_default();
    assert_eq!(imported.overlane(["key", "import", key]).code, 0);
    imported.overlane(["config", "set", "listen", "127.0.0.1:0"]);
    let _daemon = imported.daemon();
    let started = imported.overlane(["start"]).out;
    assert!(started.contains("closed: it is in no overlay"), "{started}");
}

#[test]
#[ignore = "slow"]
fn law_a_suspended_server_hands_out_no_mail_until_it_is_confirmed() {
    let mut hub = Host::founder();
    let [mut ann, mut ben] = [(); 2].map(|()| Host::member_of(&hub));
    ben.stop();
    let send = format!("send {} held --id code", ben.did);
    until("the server has the mail", || {
        output(&ann, &send).contains("you may leave")
    });
    ann.stop();
    hub.ok(&["backup", "copy"]);
    restore(&mut hub);
    hub.start(&[]);
    ben.start(&[]);
    until("ben links", || hub.is_linked(&ben));
    assert_eq!(output(&ben, "recv --timeout 3"), "");
    hub.ok(&["restore", "--confirm"]);
    assert_eq!(output(&ben, "recv --count 1 --timeout 60"), "held\n");
}

#[test]
#[ignore = "slow"]
fn law_a_returned_block_outlasts_a_failed_save_and_a_restart() {
    let mut owner = Host::running(&["--private"]);
    let mut ann = Host::member_of(&owner);
    let snapshot = snapshot_of(&mut owner);
    let stranger = overlane_core::Did([7; 20]).to_string();
    owner.ok(&["contact", "block", &stranger]);
    owner.tells(&ann, "one");
    owner.tells(&ann, "two");
    ann.stop();
    revert(&mut owner, &snapshot);

    // The contacts cannot be replaced while a directory has their name.
    let contacts = owner.place.home().join("contacts.json");
    drop(fs::remove_file(&contacts));
    fs::create_dir(&contacts).expect("a directory");
    ann.start(&[]);
    until("the owner learns", || {
        output(&owner, "health --json").contains("back in time")
    });
    ann.stop();
    owner.stop();
    fs::remove_dir(&contacts).expect("removed");
    owner.start(&[]);
    until("the block is back", || {
        output(&owner, "contact list --json").contains(&stranger)
    });
}

#[test]
fn a_program_backs_up_restores_and_recovers_a_home() {
    let place = Place::with_node();
    assert_eq!(place.daemon().running.terminate(), Some(0));
    let copy = place.dir.path().join("copy");
    let taken = home::backup(&Home::at(place.home()), &copy, &Stillness::default());
    let restored = Home::at(place.dir.path().join("restored"));
    let backup = home::restore(&restored, &copy).expect("restored");
    assert_eq!(backup.did, taken.expect("a backup").did);
    assert!(restored.confirm_restore().expect("confirmed"));
    let recovered = home::recover(&restored, Loss::WholeHome).expect("recovered");
    assert!(recovered.fence_ms > backup.taken_ms);
    assert!(restored.restore_review().is_some());
}
