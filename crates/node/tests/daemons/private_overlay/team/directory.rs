//! The directory: any administrator's changes, replacements, and contacts as pins.

use serde_json::json;

use super::{Host, text, until};

#[test]
fn cli_an_administrator_tags_and_replaces_a_till_and_members_follow() {
    let hub = Host::team();
    let mut office = Host::init(&[]);
    office.start(&[]);
    office.ok(&["join", &hub.invite(&["office"])]);
    hub.ok(&["member", "appoint", "office"]);
    let shared = hub.invite(&["--uses", "9", "--shared", "--confined", "--tag", "shop"]);
    let old = Host::colleague(&shared, &["--name", "shop1"]);
    office.lists(&old, "name", "shop1");
    office.ok(&["member", "tag", "shop1", "North", "trial"]);
    office.ok(&["member", "untag", "shop1", "trial"]);
    old.fails(&["member", "tag", "self", "boss"], 2, "overlay/not_owner");
    old.ok(&["group", "create", "stock"]);

    let replaced = office.ok(&["member", "replace", "shop1"]);
    assert_eq!(replaced["tags"], json!(["north", "shop"]));
    assert_eq!(replaced["did"], *old.did);
    office.fails(&["invite", "shop1"], 2, "overlay/name_promised");
    assert_eq!(
        office.ok(&["member", "list"])["invitations"][0]["name"],
        "shop1"
    );
    until("the closed ticket", || {
        hub.ok(&["member", "list"])["invitations"][1]["warning"] == "closed"
    });

    let new = Host::colleague(&text(&replaced["ticket"]), &[]);
    hub.lists(&new, "name", "shop1");
    assert_eq!(hub.row(&new, &[])["confined"], true);
    new.ok(&["send", "office", "sale"]);
    assert_eq!(office.ok(&["recv", "--count", "1"])["from_name"], "shop1");
    hub.ok(&["send", "--tag", "north", "prices"]);
    assert_eq!(new.ok(&["recv", "--count", "1"])["from_name"], "hub");
    let former = hub.ok(&["contact", "block", "shop1-old"]);
    assert_eq!(former["contact"]["did"], *old.did);
    for host in [&office, &new] {
        assert_eq!(host.ok(&["contact", "list"])["contacts"], json!([]));
    }
}

#[test]
fn law_a_contact_wins_and_fails_once_its_name_has_moved() {
    let hub = Host::team();
    let ann = Host::colleague(&hub.invite(&["ann"]), &["--set", "accept=contacts"]);
    let ben = Host::colleague(&hub.invite(&["ben"]), &[]);
    hub.tells(&ann, "an inviter is accepted");
    ann.lists(&ben, "name", "ben");
    ann.ok(&["contact", "add", "ben", "ben"]);
    ann.ok(&["contact", "tag", "ben", "desks"]);
    hub.ok(&["member", "rename", "ben", "spare"]);
    ann.lists(&ben, "published_name", "spare");
    assert_eq!(ann.ok(&["send", "ben", "hello"])["to"], *ben.did);

    hub.ok(&["member", "rename", "ann", "ben"]);
    ann.lists(&ann, "moved_name", "ben");
    ann.fails(&["send", "BEN", "hello"], 2, "contact/name_moved");
    ann.prints(&["doctor"], "member accept ben");
    ann.prints(&["member", "accept", "ben"], "accepted the name");
    let contact = &ann.ok(&["contact", "list"])["contacts"][0];
    assert_eq!(contact["name"], "ben-old");
    assert_eq!(contact["tags"], json!(["desks"]));
}
