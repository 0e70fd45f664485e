//! The advice of `start`, `stop` and `invite`, and a newcomer's mistakes.

use std::net::TcpListener;

use super::{User, hint};
use crate::ports::reserved_address;

#[test]
#[ignore = "slow"]
fn cli_the_next_steps_of_start_and_stop_deliver_each_message_once() {
    let hub = User::new();
    let started = hub.ok(&format!(
        "start --team --name hub --listen {}",
        reserved_address()
    ));
    let invited = hub.follow(&started, "invite");
    let ann = User::new();
    let joined = ann.ok(&format!(
        "start --listen 127.0.0.1:0 {}",
        invited.lines().next().unwrap()
    ));
    ann.follow(&joined, "send");
    hub.gets(&ann, &["hello"]);
    hub.ok("stop");
    ann.ok("send hub waiting --wait 0");
    let stopped = ann.ok("stop");
    hub.follow(&hub.refused("group list", "api/not_running"), "start");
    ann.follow(&stopped, "start");
    hub.gets(&ann, &["waiting"]);

    ann.ok("send self kept");
    ann.follow(&joined, "stop");
    let left = ann.follow(&joined, "member leave");
    ann.paste(&hint(&left, "peer drop").replace("URL", &hub.field("status", "/url")));
    ann.ok("start");
    assert_eq!(ann.json("status")["peers"], serde_json::json!([]));
    ann.refused("member list", "overlay/not_private");
    ann.gets(&ann, &["kept"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_lone_owner_and_a_member_move_to_another_team() {
    let ann = User::started("--team --name ann");
    ann.ok("send self kept");
    ann.ticket("nobody");
    for (name, is_member) in [("ben", false), ("cem", true)] {
        let owner = User::started(&format!("--team --name {name}"));
        let start = format!("start {}", owner.ticket("ann"));
        if is_member {
            let said = ann.refused(&start, "already belongs");
            ann.follow(&said, "stop");
            ann.follow(&said, "member leave");
        }
        ann.ok(&start);
        ann.restart();
        ann.ok(&format!("send {name} hello"));
        owner.gets(&ann, &["hello"]);
    }
    ann.gets(&ann, &["kept"]);
}

#[test]
#[ignore = "slow"]
fn cli_an_owner_leaves_only_after_its_members_and_they_stay_removed() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    let said = hub.refused(
        &format!("start {}", User::hub().ticket("")),
        "1 other member",
    );
    assert!(!said.contains("member leave"), "{said}");
    hub.follow(&hub.refused("member leave", "home/in_use"), "stop");
    hub.refused("member leave", "overlay/is_owner");
    hub.ok("start");
    hub.ok("member remove ann");
    for own_again in [
        "start --team".to_owned(),
        format!("config set overlay.owner {}", hub.did()),
    ] {
        ann.ok("stop");
        hub.ok("stop");
        hub.ok("member leave");
        hub.ok(&own_again);
        hub.ok("start");
        ann.run("start");
        ann.sees("peer list", "overlay/removed");
    }
}

#[test]
#[ignore = "slow"]
fn cli_an_owner_that_may_have_forgotten_members_checks_before_it_leaves() {
    let hub = User::hub();
    hub.ok("backup copy");
    hub.restore();
    hub.ok("stop");
    hub.follow(
        &hub.refused("member leave", "overlay/is_owner"),
        "restore --confirm",
    );
    hub.paste("rm home/membership");
    hub.follow(&hub.refused("member leave", "overlay/is_owner"), "start");
    hub.ok("stop");
    hub.ok("member leave");
}

#[test]
#[ignore = "slow"]
fn cli_a_running_node_takes_new_settings_as_advised() {
    let ann = User::started("--open");
    ann.ok("send self kept");
    let address = reserved_address();
    let said = ann.ok(&format!("start --listen {address}"));
    ann.follow(&said, "stop");
    assert!(ann.follow(&said, "start").contains(&address.to_string()));
    ann.follow(&ann.refused("start --team", "overlay/not_private"), "stop");
    ann.ok("start --team");
    assert_eq!(ann.field("member list", "/role"), "owner");
    ann.gets(&ann, &["kept"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_taken_port_is_replaced_for_good() {
    let ann = User::started("");
    ann.ok("send self kept");
    for command in ["start", "doctor"] {
        let url = ann.field("status", "/url");
        ann.ok("stop");
        let _taken = TcpListener::bind(crate::support::host(&url)).unwrap();
        let free = reserved_address().to_string();
        ann.paste(
            &hint(&ann.said(command), "start --listen")
                .replace("HOST:PORT", &free)
                .replace("ADDRESS:PORT", &free),
        );
        ann.restart();
    }
    ann.gets(&ann, &["kept"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_second_home_serves_another_network() {
    let far = User::new();
    far.ok("init --network 9");
    let far = far.start("");
    let ann = User::started("");
    let said = ann.refused(&format!("start {}", far.ticket("")), "ticket/other_network");
    let second = User::new();
    second.paste(&hint(&said, "--home DIR init").replace("DIR", "home"));
    far.gets(&second.start(&far.ticket("")), &[]);
}

#[test]
#[ignore = "slow"]
fn cli_a_node_is_opened_and_founds_a_team_again_as_advised() {
    let (hub, ann) = (User::started("--open"), User::started(""));
    let join = format!("join {}", hub.ticket(""));
    let said = ann.refused(&join, "overlay/closed");
    ann.follow(&said, "stop");
    ann.follow(&said, "start --open");
    ann.ok(&join);
    hub.gets(&ann, &[]);

    let said = ann.refused("member list", "overlay/not_private");
    ann.follow(&said, "stop");
    ann.follow(&said, "start --team");
    assert_eq!(ann.field("member list", "/role"), "owner");
}

#[test]
#[ignore = "slow"]
fn cli_the_readmes_first_block_can_be_repeated() {
    let readme = include_str!("../../../../../README.md");
    let block = readme
        .split("```")
        .find_map(|block| {
            block
                .strip_prefix("sh\n")
                .filter(|block| block.contains("--home hub"))
        })
        .unwrap();
    let [hub, pump] = [User::new(), User::new()];
    let mut block = format!("set -e\n{block}");
    for (name, user) in [("hub", &hub), ("pump", &pump)] {
        user.ok(&format!("init --listen {}", reserved_address()));
        block = block.replace(
            &format!("--home {name}"),
            &format!("--home '{}'", user.0.home().display()),
        );
    }
    for _ in 0..2 {
        let said = hub.paste(&block);
        assert!(
            said.contains("\nhello\n") && !said.contains("error"),
            "{said}"
        );
    }
    hub.ok("start");
    hub.refused("invite pump", "needs no new ticket");
    pump.ok("start ''");
    pump.gets(&hub, &[]);
    User::new().refused("start ''", "ticket/malformed");
}

#[test]
fn cli_an_invited_name_has_not_joined_yet() {
    let hub = User::hub();
    let ticket = hub.ticket("ann");
    hub.refused("send Ann hello", "has not joined yet");
    assert_eq!(hub.field("member list", "/invitations/0/name"), "ann");
    hub.ok(&format!("member revoke {ticket}"));
    assert!(
        !hub.refused("send ann hello", "api/bad_destination")
            .contains("invited")
    );
}

#[test]
fn cli_an_unknown_command_is_explained_by_its_meaning() {
    let ann = User::new();
    assert!(
        !ann.refused("restart", "`overlane --home home stop`, then")
            .contains("restore")
    );
    assert!(
        !ann.refused("ping ben", "`overlane --home home peer ping`")
            .contains("api")
    );
    ann.refused("stauts", "'status'");
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_a_terminal_gets_a_prompt_invited_names_and_wrapped_help() {
    let hub = User::hub();
    hub.ticket("ann");
    for (command, wanted) in [
        ("member list", "for ann"),
        ("send self", "Ctrl-D"),
        ("member", "Usage:"),
        ("outbox", "Usage:"),
    ] {
        let screen = hub.screen(command);
        assert!(screen.contains(wanted), "{screen}");
        assert!(
            screen.lines().all(|line| line.chars().count() <= 80),
            "{screen}"
        );
    }
}

/// Runs a script on a machine of its own, whose lasting addresses sort after four bridges and four expiring ones.
fn on_a_desktop(user: &User, script: &str) -> Option<String> {
    const ISOLATED: &str = "unshare -Urn sh -e";
    if user
        .shell(&format!("{ISOLATED}c 'ip link add lan type bridge'"))
        .code
        != 0
    {
        crate::support::skip("no permission to make a network namespace");
        return None;
    }
    let machine = "ip link set lo up
        for n in 1 2 3 4; do ip link add docker$n up type bridge; ip addr add 172.2$n.0.1/16 dev docker$n; done
        ip link add lan up type bridge; ip addr add 192.168.1.5/24 dev lan; ip addr add 2001:db8::f/64 dev lan nodad
        for n in 1 2 3 4; do ip addr add 2001:db8::$n/64 dev lan nodad preferred_lft 0; done
        trap 'overlane --home home stop' EXIT";
    std::fs::write(
        user.0.dir.path().join("steps"),
        format!("{machine}\n{script}"),
    )
    .unwrap();
    Some(user.paste(&format!("{ISOLATED} steps")))
}

#[test]
#[ignore = "needs network namespaces, iproute2 and script from util-linux"]
fn cli_invite_names_lasting_addresses_first_and_shows_the_others() {
    let ben = User::new();
    let invite = "script -qec 'overlane --home home invite' /dev/null";
    let Some(said) = on_a_desktop(
        &ben,
        &format!("overlane --home home start --team --listen [::]:7420; {invite}"),
    ) else {
        return;
    };
    let chosen = "names:\n  http://192.168.1.5:7420\n  http://[2001:db8::f]:7420\n  http://[2001:db8::1]:7420 (temporary)\n";
    assert!(said.contains(chosen), "{said}");
    let (_, left_out) = said.split_once("left out").expect(&said);
    assert_eq!(left_out.matches("(container bridge)").count(), 4, "{said}");

    ben.paste(&hint(&said, "config set public_url").replace("PUBLIC_HOST", "192.0.2.7"));
    let said = on_a_desktop(
        &ben,
        &format!("overlane --home home start --listen [::]:7420; {invite}"),
    )
    .unwrap();
    assert!(
        said.contains("names:\n  http://192.0.2.7:7420\n") && !said.contains("public_url"),
        "{said}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_a_taken_port_of_the_api_or_the_metrics_is_replaced_for_good() {
    let ann = User::started("");
    ann.ok("send self kept");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    for key in ["api.listen", "metrics"] {
        ann.ok("stop");
        let set = format!("config set {key}");
        ann.ok(&format!("{set} {}", taken.local_addr().unwrap()));
        let free = reserved_address();
        ann.paste(&hint(&ann.said("start"), &set).replace("HOST:PORT", &free.to_string()));
        ann.ok("start");
        std::net::TcpStream::connect(free).unwrap();
    }
    ann.gets(&ann, &["kept"]);
}

#[test]
fn a_conflict_with_live_shows_no_impossible_usage() {
    let said = User::new().refused("send --tag sensor --live hello", "omit --live");
    assert!(!said.contains("Usage"), "{said}");
}
