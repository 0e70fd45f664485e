//! Teams: published names, presence, and groups without pasted tickets.

mod directory;
mod terminal;
mod waits;

use serde_json::{Value, json};

use super::{Host, text, until};

const TEAM: &[&str] = &["--enrol", "--team", "--name", "hub"];

impl Host {
    fn team() -> Self {
        let mut hub = Self::init(&[]);
        hub.start(TEAM);
        hub
    }

    /// A leaf, so that it reaches its colleagues only through the hub.
    fn colleague(ticket: &str, args: &[&str]) -> Self {
        let mut host = Self::init(&[]);
        host.start(&[&["--leaf"], args].concat());
        host.ok(&["join", ticket]);
        host
    }

    fn row(&self, other: &Self, args: &[&str]) -> Value {
        let list = self.ok(&[&["member", "list"], args].concat());
        let mut members = list["members"].as_array().expect("members").iter();
        members
            .find(|member| member["did"] == *other.did)
            .cloned()
            .unwrap_or_default()
    }

    #[track_caller]
    fn lists(&self, other: &Self, field: &str, name: &str) {
        until(name, || self.row(other, &[])[field] == name);
    }

    /// Waits until a command prints `wanted`. Text follows the saved names, which lag the node's by a moment.
    #[track_caller]
    fn prints(&self, args: &[&str], wanted: &str) {
        until(wanted, || {
            let answer = self.place.overlane(args);
            (answer.out + &answer.err).contains(wanted)
        });
    }
}

#[test]
fn cli_colleagues_write_to_each_other_by_name_and_join_a_room() {
    let hub = Host::team();
    let [ben, ann] = ["ben", "ann"].map(|name| Host::colleague(&hub.invite(&[name]), &[]));
    assert_eq!(
        ann.ok(&["send", "Ben", "hello"])["to_published_name"],
        "ben"
    );
    let message = ben.ok(&["recv", "--count", "1"]);
    assert_eq!(
        (&message["from_published_name"], message.get("from_name")),
        (&json!("ann"), Some(&json!("ann")))
    );
    assert_eq!(ann.row(&ben, &[])["answers"], Value::Null);
    assert_eq!(ann.row(&ben, &["--ping"])["answers"], true);
    ann.prints(&["peer", "ping", "bem"], "did you mean the member \"ben\"?");
    ben.fails(
        &["app", "add", "billing", "--allow", "ann"],
        2,
        "contact/only_published",
    );

    hub.ok(&["group", "create", "lunch"]);
    ann.fails(&["group", "join", "lunch"], 2, "group/not_invited");
    hub.ok(&["group", "invite", "lunch", "--all"]);
    for member in [&ann, &ben] {
        assert_eq!(member.ok(&["group", "join", "lunch"])["member"], true);
    }
    ann.ok(&["group", "post", "lunch", "noon?"]);
    ben.prints(&["group", "log", "lunch"], "  ann  noon?");
    for command in ["id", "status"] {
        assert!(
            ann.place.overlane([command]).out.contains(&ann.did),
            "{command}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_published_name_grants_nothing_and_moves_only_by_an_order() {
    let mut hub = Host::team();
    let ticket = hub.invite(&["--uses", "9", "--shared"]);
    let mut ann = Host::colleague(&ticket, &["--name", "ann", "--set", "accept=contacts"]);
    let ben = Host::colleague(&ticket, &["--name", "ben"]);
    ann.lists(&ben, "published_name", "ben");
    assert_eq!(ben.row(&ann, &[])["published_name"], "ann");
    ben.prints(&["send", "ann", "hello"], "rejected");

    let other = Host::colleague(&ticket, &["--name", "b\u{435}n"]);
    let device = Host::colleague(&hub.invite(&["pump", "--confined"]), &[]);
    ann.lists(&device, "published_name", "pump");
    assert_eq!(ann.row(&other, &[])["published_name"], Value::Null);
    other.prints(&["doctor"], "no name is published");
    device.fails(&["send", "ann", "hello"], 2, "api/bad_destination");
    hub.fails(&["invite", "BEN"], 2, "contact/name_in_use");
    hub.fails(
        &["member", "rename", &other.did, "cafe"],
        2,
        "contact/unpublishable",
    );

    hub.prints(&["member", "remove", "ben"], "member revoke");
    hub.ok(&["member", "rename", &other.did, "ben"]);
    ann.lists(&other, "published_name", "ben");
    hub.stop();
    ann.stop();
    ann.start(&["--leaf"]);
    assert_eq!(ann.row(&other, &[])["published_name"], "ben");
    // A contact wins, and nobody else is shown under its name.
    ann.ok(&["contact", "add", "ben", "pump"]);
    assert_eq!(
        ann.ok(&["contact", "block", "ben"])["contact"]["did"],
        *device.did
    );
    assert_eq!(ann.row(&other, &[])["published_name"], Value::Null);
}

#[test]
#[ignore = "slow"]
fn cli_a_private_owner_has_a_team_and_regains_renames_after_a_restore() {
    let mut hub = Host::running(&["--private"]);
    let [ann, ben] = ["ann", "ben"].map(|name| Host::colleague(&hub.invite(&[name]), &[]));
    ann.lists(&ben, "published_name", "ben");
    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup").display().to_string();
    hub.ok(&["backup", &backup]);
    hub.ok(&["member", "rename", "ben", "benjamin"]);
    hub.ok(&["member", "rename", "ann", "ben"]);
    ann.lists(&ann, "published_name", "ben");

    hub.stop();
    std::fs::remove_dir_all(hub.place.home()).expect("the home");
    hub.ok(&["restore", &backup]);
    hub.start(&[]);
    hub.lists(&ben, "name", "benjamin");
    hub.lists(&ann, "name", "ben");
    hub.ok(&["member", "rename", "ben", "anna"]);
    ann.lists(&ann, "published_name", "anna");
    assert_eq!(ann.row(&ben, &[])["published_name"], "benjamin");
}

#[test]
#[ignore = "slow"]
fn cli_a_member_invites_an_offline_colleague_whom_it_has_never_met() {
    let hub = Host::team();
    let mut ben = Host::colleague(&hub.invite(&["ben"]), &[]);
    hub.tells(&ben, "welcome");
    ben.stop();
    let ann = Host::member_of(&hub);
    assert_eq!(ann.row(&ben, &[])["published_name"], "ben");
    assert_eq!(ann.row(&ben, &["--ping"])["answers"], false);
    for owner in [&ann, &hub] {
        owner.ok(&["group", "create", "lunch"]);
        assert_eq!(
            owner.ok(&["group", "invite", "lunch", "--all"])["left_out"],
            json!([])
        );
    }
    ben.start(&["--leaf"]);
    assert_eq!(
        ben.ok(&["group", "join", "lunch", "--owner", &ann.did])["owner"],
        *ann.did
    );

    hub.ok(&["group", "create", "board"]);
    let ticket = text(&hub.ok(&["group", "invite", "board", &ann.did])["ticket"]);
    let joined = ben.place.overlane(["group", "join", &ticket]);
    assert!(joined.out.contains("is not invited"), "{joined:?}");
}
