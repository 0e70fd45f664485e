//! Contacts and published names that lead to different accounts.

use std::fs;

use overlane_node::contacts::ticket_name;
use overlane_node::membership::Invitation;
use serde_json::{Value, json};

use super::Host;

/// The owner, the laptop that now has its name `hub`, and a member whose ticket is older than that.
fn after_a_move() -> [Host; 3] {
    let office = Host::team();
    let old_ticket = office.invite(&["cem"]);
    office.ok(&["member", "rename", "self", "office"]);
    let laptop = Host::colleague(&office.invite(&["hub"]), &[]);
    office.lists(&laptop, "published_name", "hub");
    let cem = Host::colleague(&old_ticket, &[]);
    assert_eq!(cem.row(&laptop, &[])["moved_name"], "hub");
    [office, laptop, cem]
}

#[test]
fn law_a_derived_contact_overrides_no_published_name() {
    let [office, laptop, cem] = after_a_move();
    let fresh: Invitation = office.invite(&[]).parse().expect("a ticket");
    assert_eq!(ticket_name(fresh.ticket()).as_deref(), Some("office"));
    cem.ok(&["contact", "tag", "office", "desks"]);
    for command in [
        ["send", "HUB", "hello"],
        ["peer", "ping", "hub"],
        ["contact", "block", "hub"],
    ] {
        cem.fails(&command, 2, "contact/name_moved");
    }
    cem.prints(&["send", "hub", "hello"], "member accept hub");
    cem.prints(&["member", "accept", "hub"], "accepted the name");
    cem.prints(&["member", "accept", "hub"], "no move");
    assert_eq!(cem.ok(&["send", "hub", "hello"])["to"], *laptop.did);
    let contact = &cem.ok(&["contact", "list"])["contacts"][0];
    assert_eq!(contact["name"], "office");
    assert_eq!(contact["tags"], json!(["desks"]));

    cem.ok(&["contact", "tag", "hub", "laptops"]);
    office.ok(&["member", "rename", "hub", "spare"]);
    office.ok(&["member", "rename", "cem", "hub"]);
    cem.lists(&cem, "moved_name", "hub");
    cem.fails(&["send", "hub", "hello"], 2, "contact/name_moved");
    assert_eq!(
        cem.ok(&["contact", "remove", "hub"])["contact"]["did"],
        *laptop.did
    );
}

#[test]
#[ignore = "slow"]
fn law_a_contact_of_unknown_origin_warns_and_removes_nobody() {
    let [office, _laptop, mut cem] = after_a_move();
    cem.ok(&["contact", "add", "hub", &office.did]);
    cem.stop();
    let path = cem.place.home().join("contacts.json");
    let mut file: Value =
        serde_json::from_slice(&fs::read(&path).expect("the file")).expect("JSON");
    file.as_object_mut().expect("an object").remove("origins");
    fs::write(&path, file.to_string()).expect("written");
    cem.start(&["--leaf"]);

    assert_eq!(cem.ok(&["send", "hub", "hello"])["to"], *office.did);
    for command in [
        ["send", "hub", "hello"],
        ["recv", "--from=hub", "--timeout=0"],
    ] {
        cem.prints(&command, "warning: hub leads to your contact");
    }
    cem.prints(&["doctor"], "still leads to a contact");
    cem.ok(&["group", "create", "lunch"]);
    cem.fails(
        &["group", "remove", "lunch", "hub"],
        2,
        "contact/name_moved",
    );
    cem.fails(&["member", "remove", "hub"], 2, "contact/name_moved");

    assert_eq!(
        cem.ok(&["contact", "add", "hub", &office.did])["changed"],
        false
    );
    cem.start(&["--leaf"]);
    let sent = cem.place.overlane(["send", "hub", "hello", "--json"]);
    assert_eq!(sent.json()["to"], *office.did);
    assert_eq!(sent.err, "");
}

#[test]
#[ignore = "slow"]
fn law_a_restored_contact_overrides_no_later_move() {
    let mut hub = Host::team();
    let [ann, old] = ["ann", "ben"].map(|name| Host::colleague(&hub.invite(&[name]), &[]));
    hub.ok(&["contact", "add", "ben", &old.did]);
    hub.ok(&["backup", "backup"]);
    drop(old);
    hub.ok(&["member", "remove", "ben"]);
    let new = Host::colleague(&hub.invite(&["ben"]), &[]);
    ann.lists(&new, "moved_name", "ben");

    hub.stop();
    fs::remove_dir_all(hub.place.home()).expect("the home");
    hub.ok(&["restore", "backup"]);
    hub.start(&[]);
    hub.lists(&new, "moved_name", "ben");
    hub.fails(&["member", "remove", "ben"], 2, "contact/name_moved");
    hub.ok(&["member", "accept", "ben"]);
    hub.ok(&["member", "remove", "ben"]);
    assert_eq!(hub.state_of(&new), "removed");
}

#[test]
#[ignore = "slow"]
fn cli_an_invitation_gives_a_name_that_another_member_was_refused() {
    let hub = Host::team();
    let [old, _refused] =
        ["ben"; 2].map(|name| Host::colleague(&hub.invite(&[]), &["--name", name]));
    hub.lists(&old, "name_doubt", "contested");
    hub.ok(&["member", "remove", "ben"]);
    let new = Host::colleague(&hub.invite(&["ben"]), &[]);
    hub.lists(&new, "published_name", "ben");
}
