//! Founding a team without starting it, and repeating a join.

use serde_json::json;

use super::Host;

#[test]
#[ignore = "slow"]
fn cli_init_makes_a_new_or_private_home_a_team() {
    for first in ["--team", "--private"] {
        let mut hub = Host::init(&[first]);
        if first == "--private" {
            hub.ok(&["init", "--if-missing", "--team"]);
        }
        hub.start(&[]);
        assert_eq!(hub.ok(&["member", "list"])["role"], "owner");
    }
    Host::init(&[]).fails(
        &["init", "--if-missing", "--team"],
        2,
        "overlay/not_private",
    );
}

#[test]
#[ignore = "slow"]
fn cli_only_a_node_that_has_joined_repeats_its_start_offline() {
    for kind in [&["--team"][..], &[]] {
        let mut hub = Host::running(kind);
        let mut member = Host::running(&[]);
        let ticket = hub.invite(&[]);
        let unused = hub.invite(&[]);
        member.ok(&["join", &ticket]);
        let status = member.post("/v1/overlay/await-join", &json!({"ticket": ticket}));
        assert_eq!(status, json!({"joined": true, "failure": null}));
        member.stop();
        hub.stop();

        member.start(&[]);
        let repeat = &member.ok(&["start", &ticket])["joined"];
        assert_eq!(repeat["joined"], true);
        assert_eq!(repeat["failure"]["error"], "link/unreachable");
        assert_eq!(repeat["failure"]["fault"], "unreachable");
        let newcomer = Host::running(&[]);
        for _ in 0..2 {
            assert_eq!(newcomer.place.overlane(["start", &unused]).code, 1);
        }
    }
}
