//! Advice about restored, damaged and delegated homes.

use super::{User, hint};
use crate::support::{lines, text};

#[test]
#[ignore = "slow"]
fn cli_the_review_after_a_restore_takes_back_each_kind_of_access() {
    let hub = User::hub();
    let [ann, ben] = ["ann", "ben"].map(|name| hub.colleague(name));
    hub.room("ops", &[&ann]);
    hub.ok("app add billing");
    hub.paste("echo secret >file");
    let share = hub.field("share file", "/ticket");
    hub.ok("send self kept");
    hub.ok("backup copy");
    hub.restore();

    let said = hub.sees("doctor", "restore --confirm");
    let number = hub.json("ref list")["references"][0]["number"].to_string();
    hub.paste(&hint(&said, "ref revoke").replace("NUMBER", &number));
    let renew = hint(&said, "app new-token").replace("NAME", "billing");
    assert_ne!(hub.paste(&renew), hub.paste(&renew));
    hub.paste(&hint(&said, "group remove").replace("GROUP DID", "ops ann"));
    hub.paste(&hint(&said, "member remove").replace("DID", "ben"));
    ben.sees("peer list", "overlay/removed");
    hub.follow(&said, "restore --confirm");
    hub.is_rid_of("brought back access");
    hub.gets(&ann, &["kept"]);
    ann.refused(&format!("fetch {share}"), "revoked");
    ann.sees("doctor", "this node was removed");
    hub.paste(&hint(&said, "contact block").replace("DID", "ann"));
    ann.refused("send hub blocked --wait 60", "rejected");
    let blocked = hub.refused("group invite ops ann", "contact/blocked");
    hub.paste(&hint(&blocked, "contact unblock").replace("PEER", "ann"));
    hub.ok("group invite ops ann");
}

#[test]
#[ignore = "slow"]
fn cli_a_restored_owner_regains_its_tags_and_its_shared_ticket() {
    let hub = User::started("--private --name hub");
    let fleet = hub.ticket("--uses 9 --shared --tag sensor");
    let first = User::started(&fleet);
    hub.ok("backup copy");
    let single = User::started(&hub.ticket("--tag sensor"));
    let lost = hub.ticket("--uses 9 --shared --tag sensor");
    let late = User::started(&lost);
    hub.restore();
    for device in [&single, &late] {
        hub.sees("member list --json", &device.did());
    }
    let said = hub.sees("doctor", "member extend");
    hub.follow(&said, "member extend");
    let last = User::started(&fleet);
    hub.follow(&said, "restore --confirm");
    hub.ok("send --tag sensor hello");
    for device in [&first, &single, &late, &last] {
        device.gets(&hub, &["hello"]);
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_backup_is_restored_as_each_hint_says() {
    let ann = User::started("");
    ann.ok("send self kept");
    let backed_up = ann.ok("backup 'my copy'");
    ann.ok("stop");
    let started = ann.shell("overlane --home 'my copy' start").err;
    ann.paste("echo damaged >home/account.key");
    for said in [backed_up, started, ann.refused("start", "home/key_invalid")] {
        ann.paste("rm -r home");
        let restore = hint(&said, "--home DIR restore")
            .replacen("DIR", "home", 1)
            .replace("BACKUP", "'my copy'");
        ann.follow(&ann.paste(&restore), "start");
        ann.gets(&ann, &["kept"]);
        ann.ok("stop");
    }
}

#[test]
#[ignore = "slow"]
fn cli_lost_stores_are_recovered_without_repeating_a_message() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    ann.ok("send hub read");
    hub.gets(&ann, &["read"]);
    ann.ok("send hub unread --wait 60");
    hub.ok("stop");
    ann.ok("send hub waiting --wait 0");
    hub.paste("rm -r home/replay home/groups home/references");
    let said = hub.refused("start", "store/rolled_back");
    assert_eq!(
        hub.prescribed("replay recover"),
        hint(&said, "replay recover")
    );
    hub.follow(&said, "replay recover");
    // The exit code reports that the deleted data is lost.
    assert_eq!(hub.shell(&hub.prescribed("store repair")).code, 1);
    hub.ok("start");
    hub.gets(&ann, &["unread", "waiting"]);
    hub.ok("health");
}

#[test]
#[ignore = "slow"]
fn cli_a_delegated_node_gets_its_delegation_as_advised() {
    let [account, node] = [User::new(), User::new()];
    let key = account.field("init --kind secp256k1", "/did_key");
    node.ok(&format!("init --delegated-by {key}"));
    let said = node.said("doctor");
    let word = |said: &str, prefix: &str| {
        said.split_whitespace()
            .find(|word| word.starts_with(prefix))
            .expect(said)
            .to_owned()
    };
    let request = word(&node.follow(&said, "key request"), "delegate:");
    let granted =
        account.paste_from_afar(&hint(&said, "key delegate").replace("REQUEST", &request));
    node.paste(&hint(&said, "key accept").replace("DELEGATION", &word(&granted, "delegation:")));
    let node = node.start("");
    node.gets(&node, &[]);
}

#[test]
fn cli_a_missing_home_is_created_as_advised() {
    let ann = User::new();
    for command in ["doctor", "stop", "member list", "group list"] {
        ann.follow(&ann.refused(command, "home/not_initialised"), "init");
        ann.ok("id");
        ann.paste("rm -r home");
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_damaged_replay_record_is_cleared_and_the_node_runs_again() {
    let hub = User::new();
    hub.ok("init --store files");
    let hub = hub.start("--team --name hub");
    let ann = hub.colleague("ann");
    hub.gets(&ann, &[]);
    hub.ok("stop");
    ann.ok("send hub waiting --wait 0");
    let records = lines(&hub.run("replay list --json"));
    let mut received = records
        .iter()
        .filter(|record| record["table"] == "receiver");
    let record = received
        .find(|record| text(&record["stream"]).ends_with("application"))
        .unwrap();
    let name = text(&record["record"]);
    hub.paste(&format!("echo damaged >home/replay/{name}"));
    let verified = hub.shell(&hub.prescribed("replay verify")).out;
    let preview = hub
        .shell(&hint(&verified, "replay clear").replace("NAME", name))
        .out;
    hub.follow(&preview, "replay clear");
    hub.paste(&(hub.prescribed("run") + " >/dev/null 2>&1 &"));
    hub.ok("health --wait 90");
    hub.gets(&ann, &["waiting"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_copied_home_is_replaced_by_a_new_one() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    let copy = User::new();
    ann.ok("stop");
    copy.paste(&format!("cp -rp '{}' home", ann.0.home().display()));
    ann.ok("start");
    let copy = copy.start("");
    let init = copy.prescribed("--home DIR init");
    copy.ok("stop");
    copy.paste("mv home old");
    copy.paste(&init.replace("DIR", "home"));
    copy.start(&hub.ticket("")).gets(&hub, &[]);
    ann.gets(&hub, &[]);
}
