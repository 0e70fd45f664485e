//! Advice about groups and subscriptions.

use overlane_node::Node;
use overlane_node::groups::{GroupsError, SUBSCRIPTION_WINDOW};

use super::{PROGRAM, User, hint};

const DEAD: &str = "group/hosts_removed";

#[test]
#[ignore = "slow"]
fn cli_the_hints_lead_from_no_group_to_a_consumed_post() {
    let hub = User::hub();
    let [ann, ben, cy] = ["ann", "ben", "cy"].map(|name| hub.colleague(name));
    let created =
        hub.paste(&hint(&hub.ok("group list"), "group create").replace("NAME", "'at noon'"));
    assert!(!created.contains("only host"), "{created}");
    hub.paste(&hint(&created, "group invite").replace("DID", "ann"));
    hub.refused("group invite 'at noon' ben nobody", "api/bad_destination");
    let invited = hub.ok("group invite 'at noon' ann ben cy ben");
    assert!(
        invited.contains("invited 2 members; 1 already"),
        "{invited}"
    );
    ann.follow(&ann.sees("group list", "has invited"), "group join");
    let id = hub.field("group list", "/groups/0/group");
    ben.paste_from_afar(&hint(
        &hub.ok(&format!("group invite {id} --all")),
        "group join",
    ));
    let ticket = hub.follow(&hub.said("group invite 'at noon' cy"), "group ticket");
    cy.paste(&format!(
        "{} {ticket}",
        hint(&cy.said(&format!("start {ticket}")), "group join")
    ));
    let subscribed = ann.paste(
        &hint(&ann.ok("group subscriptions"), "group subscribe")
            .replace("GROUP NAME", "'at noon' feed"),
    );
    hub.follow(&created, "group post");
    for member in [&ann, &ben, &cy] {
        member.reads(&id, &["hello"]);
    }
    assert_eq!(
        ann.paste(&(hint(&subscribed, "recv") + " --count 1 --timeout 90")),
        "hello\n"
    );
}

#[test]
#[ignore = "slow"]
fn cli_a_member_moves_from_a_dead_room_to_its_replacement() {
    let hub = User::hub();
    let [ann, ben, old] = ["ann", "ben", "old"].map(|name| hub.colleague(name));
    old.room("lunch", &[&ann, &ben]);
    let ticket = old.field("group ticket lunch", "/ticket");
    old.ok("group post lunch soup");
    ann.reads("lunch", &["soup"]);
    old.ok("stop");
    ben.ok("group post lunch stranded");
    hub.ok("member remove old");
    hub.refused(&format!("group join {ticket}"), DEAD);
    hub.ok("group create lunch");
    hub.ok("group invite lunch --all");

    let prescribed = ann.prescribed("group leave");
    for command in [
        "join lunch",
        "join lunch --owner hub",
        &format!("join {ticket}"),
        "create lunch",
        "post lunch lost --id key",
    ] {
        assert_eq!(
            hint(
                &ann.refused(&format!("group {command}"), DEAD),
                "group leave"
            ),
            prescribed
        );
    }
    ann.restart();
    let said = ann.refused("group post lunch lost", DEAD);
    assert!(ann.follow(&said, "group log").contains("soup"));
    ann.follow(&said, "group leave");
    ann.follow(&ann.sees("group list", "has invited"), "group join");
    ann.ok("group post lunch pizza");
    hub.reads("lunch", &["pizza"]);

    // Ben keeps the old room, whose unsent post is deleted only if he insists.
    ben.sees("group list", "every host of lunch");
    assert!(ben.ok("health").contains("1 unsent post"));
    ben.refused("group leave lunch", "nothing was changed");
    ben.follow(&ben.sees("group list", "has invited"), "group join");
    ben.reads("lunch-2", &["pizza"]);
    hub.ok(&format!("member readmit {}", old.did()));
    old.ok("start");
    ben.is_rid_of("every host");
    ben.ok("group post lunch revived");
    old.reads("lunch", &["soup", "stranded", "revived"]);
}

#[test]
#[ignore = "slow"]
fn an_embedded_node_neither_posts_to_a_dead_room_nor_joins_it() {
    let hub = User::hub();
    let old = hub.colleague("old");
    old.room("lunch", &[&hub]);
    let ticket = old.field("group ticket lunch", "/ticket").parse().unwrap();
    hub.ok("member remove old");
    hub.ok("stop");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = Node::open(hub.0.home()).await.unwrap();
        let group = node.find_group("lunch").await.unwrap().unwrap();
        let dead = Some(GroupsError::HostsRemoved {
            name: Some("lunch".to_owned()),
        });
        assert_eq!(group.post(vec![b"lost".to_vec()]).await.err(), dead);
        assert_eq!(node.join_group(&ticket, None).await.err(), dead);
        node.shutdown().await;
    });
}

#[test]
#[ignore = "slow"]
fn cli_the_advised_second_host_keeps_a_laptops_group_going() {
    let hub = User::hub();
    let [ann, ben, cy] = ["ann", "ben", "cy"].map(|name| hub.colleague(name));
    let private = ann.ok("group create private");
    ann.ok("group invite private ben cy");
    ann.ok("group create open");
    let open = ann.ok("group invite open hub ben cy");
    for (said, group) in [(private, "private"), (open, "open")] {
        assert!(
            !ann.follow(&said, &format!("group invite {group} hub"))
                .contains("only host")
        );
        assert_eq!(
            hub.json(&format!("group join {group}"))["member"],
            group == "open"
        );
        for member in [&ben, &cy] {
            member.ok(&format!("group join {group}"));
        }
    }
    ann.ok("stop");
    hub.ok("member remove ann");
    ben.sees("member list", "removed");
    for group in ["private", "open"] {
        ben.ok(&format!("group post {group} hello"));
        cy.reads(group, &["hello"]);
    }
}

#[test]
#[ignore = "needs script from util-linux"]
fn cli_a_terminal_says_posted_only_once_a_host_has_the_post() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    ann.room("ops", &[&hub]);
    ann.ok("stop");
    let screen = hub.screen("group post ops hello");
    assert!(
        screen.contains("to reach ann") && !screen.contains("posted"),
        "{screen}"
    );
    ann.ok("start");
    ann.reads("ops", &["hello"]);
}

#[test]
#[ignore = "slow"]
fn cli_namesakes_are_joined_by_their_owners_under_two_names() {
    let hub = User::hub();
    let [ann, ben] = ["ann", "ben"].map(|name| hub.colleague(name));
    for (owner, post) in [(&ann, "soup"), (&ben, "pizza")] {
        owner.ok("group create lunch");
        owner.ok("group invite lunch hub");
        owner.ok(&format!("group post lunch {post}"));
    }
    let said = hub.refused("group join lunch", "group/ambiguous_name");
    hub.paste(
        &hint(&said, "group join")
            .replace("NAME", "lunch")
            .replace("MEMBER", "ann"),
    );
    let ticket = ben.field("group ticket lunch", "/ticket");
    let said = hub.refused(&format!("group join {ticket}"), "group/name_taken");
    hub.paste(
        &hint(&said, "group join")
            .replace("NAME", "other")
            .replace("TICKET", &ticket),
    );
    hub.reads("lunch", &["soup"]);
    hub.reads("other", &["pizza"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_group_is_wound_up_as_advised() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[&ann]);
    for user in [&hub, &ann] {
        user.ok("group subscribe ops feed");
        user.ok("send self kept");
    }
    let said = hub.refused("group leave ops", "group/owner_stays");
    hub.paste(&hint(&said, "group remove").replace("GROUP DID", "ops ann"));
    let left = hub.follow(
        &hub.refused("group leave ops", "nothing was changed"),
        "group leave",
    );
    hub.follow(&left, "group unsubscribe");
    ann.paste(&ann.prescribed("group leave"));
    ann.paste(&ann.prescribed("group unsubscribe"));
    for user in [&hub, &ann] {
        user.is_rid_of("subscription feed");
        user.sees("group list", "no groups");
        user.gets(user, &["kept"]);
    }
}

#[test]
#[ignore = "slow"]
fn cli_an_overtaken_subscription_handles_each_remaining_post_once() {
    let hub = User::hub();
    hub.ok("group create ops");
    hub.ok("group subscribe ops feed");
    let post = |first: u64, last: u64| {
        hub.paste(&format!(
            "seq {first} {last} | {PROGRAM}group post ops --lines"
        ))
    };
    post(1, SUBSCRIPTION_WINDOW);
    hub.sees(
        "group subscriptions --json",
        &format!("\"queued\":{SUBSCRIPTION_WINDOW}"),
    );
    hub.ok("group retention ops --posts 256");
    post(2_001, 2_600);
    let said = hub.sees("doctor", "has missed");
    hub.paste(&hint(&said, "group retention").replace("NUMBER", "9000"));
    let count = |field: &str| {
        hub.json("group subscriptions")["subscriptions"][0][field]
            .as_u64()
            .unwrap()
    };
    let missed = count("missed");
    post(3_001, 3_300);
    assert_eq!(count("missed"), missed);
    assert!(hub.follow(&said, "group log").contains("3300"));

    let remaining = SUBSCRIPTION_WINDOW + 900 - missed;
    let handled = hub.paste(&format!(
        "{} --count {remaining} --timeout 90",
        hint(&said, "recv")
    ));
    let numbers = Vec::from_iter(handled.lines().map(|line| line.parse::<u64>().unwrap()));
    assert!(numbers.is_sorted_by(|one, next| one < next) && numbers.ends_with(&[3_300]));
    hub.follow(&said, "group unsubscribe");
    hub.follow(&said, "group subscribe");
    hub.is_rid_of("subscription feed");
    hub.ok("group post ops new");
    assert_eq!(
        hub.texts("recv --namespace feed --count 1 --timeout 90"),
        ["new"]
    );
}

#[test]
#[ignore = "slow"]
fn cli_a_confined_device_reads_the_others_as_advised() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    let pump = User::started(&hub.ticket("--confined"));
    hub.room("ops", &[&ann, &pump]);
    ann.ok("group post ops hello");
    pump.paste(&pump.prescribed("config set groups.confined"));
    pump.restart();
    pump.reads("ops", &["hello"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_full_backlog_of_posts_goes_to_the_other_host() {
    let hub = User::hub();
    let [ann, ben] = ["ann", "ben"].map(|name| hub.colleague(name));
    ben.ok("config set groups.host_gone_ms 3600000");
    ben.restart();
    ann.room("ops", &[&hub, &ben]);
    ann.ok("group invite ops hub --host");
    hub.sees("group list", "member and host");
    ben.ok(&format!("group sync ops --host {}", ann.did()));
    ben.sees("group list", "standby");
    ann.ok("stop");
    ben.paste(&format!("seq 2048 | {PROGRAM}group post ops --lines"));
    let said = ben.refused("group post ops last", "group/posts_waiting");
    ben.paste(
        &hint(&said, "group sync")
            .replace("GROUP", "ops")
            .replace("DID", &hub.did()),
    );
    ben.ok("group post ops last");
    let posts = Vec::from_iter((1..=2_048).map(|number| number.to_string()));
    hub.reads(
        "ops",
        &Vec::from_iter(posts.iter().map(String::as_str).chain(["last"])),
    );
}

#[test]
#[ignore = "slow"]
fn cli_a_stuck_subscription_resumes_once_its_group_is_joined_again() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[&ann]);
    ann.ok("group subscribe ops feed");
    ann.ok("group leave ops");
    let rejoin = ann.prescribed("group join");
    hub.sees("group list", "members    1");
    let ticket = hub.field("group invite ops ann", "/ticket");
    ann.paste(&rejoin.replace("TICKET", &ticket));
    hub.ok("group post ops hello");
    assert_eq!(
        ann.texts("recv --namespace feed --count 1 --timeout 90"),
        ["hello"]
    );
    ann.is_rid_of("is stuck");
}

#[test]
#[ignore = "slow"]
fn cli_a_sync_after_an_eviction_repeats_no_post_and_hides_no_loss() {
    let hub = User::hub();
    let [ann, ben] = ["ann", "ben"].map(|name| hub.colleague(name));
    ann.ok("config set groups.keep_posts 256");
    ann.restart();
    // Only a member that has changed hosts can evict an unconfirmed post.
    ben.room("ops", &[&hub, &ann]);
    ben.ok("group invite ops hub --host");
    hub.sees("group list", "member and host");
    ann.ok("group sync ops");
    ann.sees("group sync ops --host hub", "synchronised with hub");
    ben.ok("stop");
    hub.ok("stop");
    ann.ok("group post ops evicted");
    ann.paste(&format!("seq 256 | {PROGRAM}group post ops --lines"));
    let code = "group/evicted_unconfirmed";
    ann.sees("group refused ops", code);
    let explained = ann.paste(&ann.prescribed("explain CODE").replace("CODE", code));
    hub.ok("start");
    ann.sees("doctor", "1 link up");
    ann.paste_from_afar(&hint(&explained, "group sync").replace("GROUP", "ops"));
    hub.sees("group list", "posts      256");
    ann.refused("group refused ops", code);
}

#[test]
#[ignore = "slow"]
fn cli_a_publish_only_subscription_is_deleted_or_revived() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[&ann]);
    for name in ["feed", "unwanted"] {
        ann.ok(&format!("group subscribe ops {name}"));
    }
    let rejoin = |flags: &str| {
        ann.ok("group leave ops");
        hub.sees("group list", "members    1");
        let ticket = hub.field("group invite ops ann", "/ticket");
        ann.ok(&format!("group join {ticket} {flags}"));
        ann.sees("group sync ops --json", "\"settled\":true");
    };
    rejoin("--publish-only");
    hub.ok("group post ops meanwhile");
    let said = ann.sees("doctor", "get a new invitation");
    assert!(!said.contains("unsubscribe NAME"), "{said}");
    ann.follow(&said, "group unsubscribe unwanted");
    ann.is_rid_of("subscription unwanted");
    rejoin("");
    hub.ok("group post ops later");
    assert_eq!(
        ann.texts("recv --namespace feed --count 2 --timeout 90"),
        ["meanwhile", "later"]
    );
    ann.is_rid_of("is stuck");
}

#[test]
#[ignore = "slow"]
fn cli_a_full_subscription_resumes_once_its_parked_posts_are_retried() {
    let ann = User::started("");
    ann.ok("config set queue.max_failures 1");
    ann.restart();
    ann.ok("group create ops");
    ann.ok("group subscribe ops feed");
    ann.paste(&format!(
        "printf '%050000d\\n' $(seq 350) | {PROGRAM}group post ops --lines"
    ));
    let fail_all = "recv --namespace feed --exec false --concurrency 8 --timeout 1";
    let said = ann.sees(
        &format!("{fail_all} 2>/dev/null; {PROGRAM}doctor"),
        "subscription/full",
    );
    let parked = ann
        .shell(&(hint(&said, "queue list --parked --namespace") + " --json"))
        .json();
    assert_eq!(parked["messages"][0]["namespace"], "feed");
    ann.ok("queue retry --all");
    let handled = ann.ok("recv --namespace feed --count 350 --timeout 90");
    assert!(
        handled
            .lines()
            .map(|line| line.parse::<u32>().unwrap())
            .eq(1..=350)
    );
    ann.is_rid_of("is stuck");
    assert!(ann.texts("recv --namespace feed --timeout 0").is_empty());
}

#[test]
#[ignore = "slow"]
fn cli_every_reader_of_a_removed_member_says_so() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[&ann]);
    ann.ok("group subscribe ops feed");
    hub.ok("group post ops early");
    ann.reads("ops", &["early"]);
    std::thread::scope(|scope| {
        let readers = ["", "--from last"].map(|start| {
            let follow = format!("group log ops --follow {start}");
            let ann = &ann;
            scope.spawn(move || ann.refused(&follow, "group/not_a_member"))
        });
        hub.ok("group remove ops ann");
        for reader in readers {
            assert!(reader.join().unwrap().contains("early"));
        }
    });
    for read in ["group log ops", "group log ops --last 1"] {
        let said = ann.ok(read);
        assert!(
            said.contains("early") && said.contains("was removed"),
            "{said}"
        );
    }
    ann.refused("group subscriptions", "group/not_a_member");
    assert_eq!(ann.texts("recv --namespace feed --count 1"), ["early"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_removed_member_joins_by_name_only_once_it_is_invited_again() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[&ann]);
    hub.ok("group remove ops ann");
    ann.sees("group list", "no longer a member");
    ann.refused("group join ops", "group/not_a_member");
    hub.ok("group invite ops ann");
    ann.ok("group join ops");
    ann.ok("group post ops back");
    hub.reads("ops", &["back"]);
}

#[test]
#[ignore = "slow"]
fn cli_the_groups_of_a_node_that_the_team_has_removed_say_so() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[&ann]);
    ann.ok("group subscribe ops feed");
    ann.ok("group create notes");
    std::thread::scope(|scope| {
        let streams = [
            "group log ops --follow",
            "group who ops --follow",
            "recv --live --group ops",
        ]
        .map(|stream| {
            let ann = &ann;
            scope.spawn(move || ann.refused(stream, "overlay/removed"))
        });
        hub.sees("group who ops", "ann");
        hub.ok("member remove ann");
        for stream in streams {
            stream.join().unwrap();
        }
    });
    for call in [
        "post ops x",
        "sync ops",
        "join ops",
        "who ops",
        "subscriptions",
    ] {
        ann.refused(&format!("group {call}"), "overlay/removed");
    }
    ann.ok("group post notes alone");

    hub.ok(&format!("member readmit {}", ann.did()));
    hub.ok(&format!("group invite ops {}", ann.field("id", "/did_key")));
    ann.restart();
    ann.sees("group sync ops --json", "\"settled\":true");
    ann.ok("group post ops back");
    hub.reads("ops", &["back"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_node_outside_the_team_cannot_join_its_group() {
    let hub = User::hub();
    hub.ok("group create ops");
    let invite = |user: &User| {
        let key = user.field("id", "/did_key");
        hub.field(&format!("group invite ops {key}"), "/ticket")
    };
    let strangers = ["", "--open"].map(User::started);
    for stranger in &strangers {
        stranger.refused(
            &format!("group join {}", invite(stranger)),
            "group/other_overlay",
        );
        assert_eq!(stranger.json("group list")["groups"], serde_json::json!([]));
    }
    let [ann, _] = &strangers;
    ann.ok(&format!("join {}", hub.ticket("ann")));
    ann.ok("group join ops");
    ann.ok("group post ops hello");
    hub.reads("ops", &["hello"]);
}

#[test]
#[ignore = "slow"]
fn cli_a_subscriptions_lag_is_unknown_until_its_node_has_synced() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.room("ops", &[&ann]);
    ann.ok("group subscribe ops feed");
    ann.sees("group subscriptions --json", "\"lag\":0");
    ann.ok("stop");
    hub.ok("group post ops meanwhile");
    hub.ok("stop");
    ann.ok("start");
    assert!(
        ann.ok("group subscriptions --json")
            .contains("\"lag\":null")
    );
    assert!(ann.ok("group subscriptions").contains("unknown"));
    hub.ok("start");
    ann.sees("group subscriptions --json", "\"lag\":1");
}

#[test]
#[ignore = "slow"]
fn cli_a_subscription_that_is_full_behind_a_failing_post_resumes_once_that_is_parked() {
    let ann = User::started("");
    ann.ok("group create ops");
    ann.ok("group subscribe ops feed");
    ann.paste(&format!(
        "printf '%050000d\\n' $(seq 0 350) | {PROGRAM}group post ops --lines"
    ));
    let fail = "recv --namespace feed --exec false --timeout 1";
    let said = ann.sees(
        &format!("{fail} 2>/dev/null; {PROGRAM}doctor"),
        "behind the failing post",
    );
    let id = ann.field("group subscriptions", "/subscriptions/0/failing");
    assert!(ann.said("health").contains(&format!("failing post {id}")));
    ann.follow(&said, &format!("queue park {id}"));
    let handled = ann.ok("recv --namespace feed --count 350 --timeout 90");
    let numbers = handled.lines().map(|line| line.parse::<u32>().unwrap());
    assert!(numbers.eq(1..=350));
    ann.is_rid_of("is stuck");
}

#[test]
#[ignore = "slow"]
fn cli_a_groups_name_matches_in_any_case_and_normal_form() {
    let hub = User::hub();
    let ann = hub.colleague("ann");
    hub.ok("group create Caf\u{e9}");
    hub.refused("group create cafe\u{301}", "group/name_taken");
    hub.ok("group invite CAFE\u{301} ann");
    hub.ok("group post caf\u{e9} hello");
    for _ in 0..2 {
        assert_eq!(ann.field("group join cafe\u{301}", "/name"), "Caf\u{e9}");
    }
    ann.reads("CAF\u{c9}", &["hello"]);
    ann.sees("group who caf\u{e9} --json", "\"here\":[]");
    ann.ok("group leave cafe\u{301}");
}
