//! Groups between real daemons on loopback, as people use them.

mod parts;
mod posts;
mod rooms;
mod tables;
mod teams;

use crate::support::{Daemon, Place, run_json, run_text, text};
use serde_json::Value;

fn did_key(place: &Place) -> String {
    run_json(place, &["id"])["did_key"]
        .as_str()
        .expect("a key")
        .to_owned()
}

/// The group as a node knows it.
pub(crate) fn team(place: &Place) -> Value {
    run_json(place, &["group", "list"])["groups"][0].clone()
}

/// Has the owner invite the node, and joins. Returns once the roster has arrived.
fn joins(place: &Place, owner: &Place, args: &[&str]) -> Value {
    let key = did_key(place);
    let invite = ["group", "invite", "team", &key];
    let invited = run_json(owner, &[&invite[..], args].concat());
    run_json(place, &["group", "join", text(&invited["ticket"])]);
    // If the link comes up later, the roster follows automatically.
    loop {
        let joined = team(place);
        if joined["revision"] != 0 {
            return joined;
        }
        std::thread::yield_now();
    }
}

/// A host with a group, and members that have joined and stay linked to it.
pub(crate) fn group_of(members: usize) -> (Place, Daemon, Vec<(Place, Daemon)>) {
    let host = Place::with_fixed_port();
    let up = host.daemon();
    run_json(&host, &["group", "create", "team"]);
    let members = (0..members).map(|_| {
        let place = Place::with_node();
        let daemon = place.daemon();
        run_json(&place, &["peer", "add", up.url()]);
        let joined = joins(&place, &host, &[]);
        assert_eq!(
            (&joined["member"], &joined["host"]),
            (&true.into(), &false.into())
        );
        assert_eq!(joined["follows"], up.did());
        (place, daemon)
    });
    let members = members.collect();
    (host, up, members)
}

/// Follows the log and returns the numbers and texts of `count` posts.
fn follow(place: &Place, count: usize) -> Vec<(u64, String)> {
    let count = count.to_string();
    let args = [
        "group", "log", "team", "--follow", "--count", &count, "--json",
    ];
    let read = place.overlane(args);
    assert_eq!(read.code, 0, "{}", read.err);
    let posts = read.out.lines().map(|line| {
        let post: Value = serde_json::from_str(line).expect("an object");
        (
            post["seq"].as_u64().expect("a number"),
            text(&post["text"]).to_owned(),
        )
    });
    posts.collect()
}

#[test]
#[ignore = "slow"]
fn cli_group_created_invited_joined_posted_read_synced_and_left() {
    let (host, up, mut members) = group_of(2);
    let (ben, _ben_up) = members.remove(0);
    let (eve, eve_up) = members.remove(0);
    let posted = run_json(&host, &["group", "post", "team", "hello"]);
    assert_eq!(
        (&posted["posts"], &posted["last_seq"]),
        (&1.into(), &1.into())
    );
    assert!(run_text(&ben, &["group", "post", "team", "hi ann"]).starts_with("posted"));
    let expected = vec![(1, "hello".to_owned()), (2, "hi ann".to_owned())];
    for place in [&host, &ben, &eve] {
        assert_eq!(follow(place, 2), expected);
    }
    let log = run_text(&eve, &["group", "log", "team", "--from", "2"]);
    assert!(
        log.trim().starts_with("2  ") && log.trim().ends_with("hi ann"),
        "{log}"
    );
    // The plan matches the actual cost.
    let plan = run_json(&eve, &["group", "plan", "team"]);
    assert_eq!(
        (&plan["here"], &plan["there"], &plan["receive"]),
        (&2.into(), &2.into(), &0.into())
    );
    assert!(run_text(&eve, &["group", "plan", "team"]).contains("receive    0 posts"));
    let synced = run_json(&eve, &["group", "sync", "team", "--host", up.did()]);
    assert_eq!(
        (&synced["settled"], &synced["end"]),
        (&true.into(), &"recon/settled".into())
    );
    assert!(run_text(&eve, &["group", "sync", "team"]).starts_with("synchronised with"));
    // Only the owner changes the membership, and an unknown name is reported as such.
    let key = did_key(&eve);
    let args = ["group", "invite", "team", &key, "--json"];
    ben.overlane(args).is_refused(2, "group/not_owner");
    host.overlane(args).is_refused(2, "group/in_already");
    let args = ["group", "invite", "team", eve_up.did(), "--json"];
    host.overlane(args).is_refused(2, "group/in_already");
    let args = ["group", "invite", "team", &"5a".repeat(20), "--json"];
    host.overlane(args).is_refused(2, "api/no_key");
    ben.overlane(["group", "post", "nobody", "x", "--json"])
        .is_refused(2, "api/no_such_group");
    ben.overlane(["group", "join", "group:00", "--json"])
        .is_refused(2, "group/bad_ticket");
    host.overlane(["group", "sync", "team", "--json"])
        .is_refused(2, "group/alone");
    host.overlane(["group", "create", "team", "--json"])
        .is_refused(2, "group/name_taken");
    host.overlane(["group", "leave", "team", "--json"])
        .is_refused(2, "group/owner_stays");
    // Eve is removed and notified. Later posts are sealed without her.
    let removed = run_json(&host, &["group", "remove", "team", eve_up.did()]);
    assert_eq!(
        (
            &removed["epoch"],
            &removed["members"].as_array().unwrap().len()
        ),
        (&3.into(), &2)
    );
    run_json(&host, &["group", "post", "team", "without eve"]);
    assert_eq!(follow(&ben, 3)[2].1, "without eve");
    let told = eve.overlane(["group", "sync", "team", "--json"]);
    told.is_refused(5, "group/not_here");
    let shown = run_text(&eve, &["group", "list"]);
    assert!(shown.contains("group/not_here"), "{shown}");
    assert!(run_text(&eve, &["group", "leave", "team"]).starts_with("left team"));
    assert!(run_text(&eve, &["group", "list"]).starts_with("no groups"));
    // Ben leaves, and the owner is notified.
    run_json(&ben, &["group", "leave", "team"]);
    while team(&host)["members"].as_array().unwrap().len() > 1 {
        std::thread::yield_now();
    }
    // Ann is now the only member. Leaving deletes the group for good, so it needs confirmation.
    let asked = host.overlane(["group", "leave", "team"]);
    assert_eq!(asked.code, 1, "{asked:?}");
    assert!(
        asked.out.contains("deleted permanently") && asked.out.contains("group leave team --yes")
    );
    let asked = host.overlane(["group", "leave", "team", "--json"]);
    assert_eq!((asked.code, &asked.json()["left"]), (1, &false.into()));
    assert_eq!(team(&host)["posts"], 3, "nothing was changed");
    let status = run_json(&host, &["status"]);
    assert_eq!(status["groups_failed"], Value::Null);
    assert_eq!(status["groups"]["posts_kept"], 3);
    assert!(status["groups"]["rosters_taken"].is_u64());
    let left = run_text(&host, &["group", "leave", "team", "--yes"]);
    assert!(
        left.starts_with("left team and deleted its local data"),
        "{left}"
    );
    assert!(run_text(&host, &["group", "list"]).starts_with("no groups"));
}

/// Posts written without a link to the host stay pending, also across a restart. A killed host
/// keeps what it acknowledged.
#[test]
#[ignore = "slow"]
fn group_posts_survive_restarts_and_kills() {
    let (host, mut up, mut members) = group_of(1);
    let (ben, mut ben_up) = members.remove(0);
    let posted = run_json(&ben, &["group", "post", "team", "first"]);
    assert_eq!(posted["posts"], 1);
    assert_eq!(follow(&host, 1)[0].1, "first");
    // The host has assigned its number, so the post is no longer pending.
    assert_eq!(follow(&ben, 1)[0].1, "first");
    up.running.kill();
    let lines: String = (0..50).map(|number| format!("away {number}\n")).collect();
    let args = ["group", "post", "team", "--lines", "--json"];
    let waits = ben.overlane_reading(args, lines.as_bytes()).json();
    assert_eq!(
        (&waits["posts"], &waits["last_seq"]),
        (&50.into(), &Value::Null)
    );
    assert_eq!(team(&ben)["waiting"], 50);
    ben_up.running.kill();
    let _up = host.daemon();
    let _ben_up = ben.daemon();
    let all = follow(&host, 51);
    let expected: Vec<_> = (0..50).map(|number| format!("away {number}")).collect();
    let texts: Vec<_> = all.into_iter().map(|it| it.1).skip(1).collect();
    assert_eq!(texts, expected, "in the order they were written");
    assert_eq!(follow(&ben, 51), follow(&host, 51));
    assert_eq!(team(&ben)["waiting"], 0);
}

/// One of four nodes is offline for ten thousand posts, and then receives all of them in order.
#[test]
#[ignore = "slow"]
fn group_member_catches_up_on_10_000_posts() {
    let (host, _up, mut members) = group_of(3);
    let (away, mut away_up) = members.pop().expect("three");
    run_json(&host, &["group", "post", "team", "post 0"]);
    assert_eq!(follow(&away, 1), [(1, "post 0".to_owned())]);
    assert_eq!(away_up.running.terminate(), Some(0));
    let lines: String = (1..=10_000)
        .map(|number| format!("post {number}\n"))
        .collect();
    let args = ["group", "post", "team", "--lines", "--json"];
    let posted = host.overlane_reading(args, lines.as_bytes()).json();
    assert_eq!(
        (&posted["posts"], &posted["last_seq"]),
        (&10_000.into(), &10_001.into())
    );
    let _away_up = away.daemon();
    let expected: Vec<_> = (0..=10_000)
        .map(|number| (number + 1, format!("post {number}")))
        .collect();
    for place in [&away, &members[0].0, &members[1].0] {
        assert!(
            follow(place, 10_001) == expected,
            "all of them, in order, each once"
        );
    }
    let plan = run_json(&away, &["group", "plan", "team"]);
    assert_eq!(
        (&plan["here"], &plan["receive"]),
        (&10_001.into(), &0.into())
    );
    let status = run_json(&away, &["status"]);
    assert_eq!(status["groups"]["posts_kept"], 10_000, "each came once");
    println!("away: {}", status["groups"]);
}

/// A member's host is killed and the member switches to the other one. Every node ends up with
/// every post once, including the killed host after its restart.
#[test]
#[ignore = "slow"]
fn group_member_switches_from_a_killed_host() {
    let (ann, up, mut members) = group_of(1);
    let (ben, _ben_up) = members.remove(0);
    // Cy also hosts the group, and Ben switches to him.
    let cy = Place::with_fixed_port();
    let mut cy_up = cy.daemon();
    run_json(&cy, &["peer", "add", up.url()]);
    let args = ["group", "invite", "team", &did_key(&cy), "--host"];
    run_json(
        &cy,
        &["group", "join", text(&run_json(&ann, &args)["ticket"])],
    );
    run_json(&ann, &["group", "post", "team", "hello"]);
    assert_eq!(follow(&cy, 1).len(), 1);
    // The switch is refused until Ben has the roster that lists Cy, and a route to him.
    let over = ["group", "sync", "team", "--host", cy_up.did(), "--json"];
    while ben.overlane(over).code != 0 {
        std::thread::yield_now();
    }
    assert_eq!(team(&ben)["follows"], Value::Null);
    run_json(&ben, &["group", "post", "team", "by way of cy"]);
    assert_eq!(follow(&ann, 2).len(), 2);
    cy_up.running.kill();
    run_json(&ben, &["group", "post", "team", "while cy is dead"]);
    let synced = run_json(&ben, &["group", "sync", "team", "--host", up.did()]);
    assert_eq!(
        (&synced["settled"], &synced["with"]),
        (&true.into(), &up.did().into())
    );
    let texts = |place: &Place, count| {
        let mut all: Vec<_> = follow(place, count).into_iter().map(|it| it.1).collect();
        all.sort();
        all
    };
    let all = ["by way of cy", "hello", "while cy is dead"];
    assert_eq!(texts(&ann, 3), all);
    assert_eq!(texts(&ben, 3), all);
    let _cy_up = cy.daemon();
    assert_eq!(texts(&cy, 3), all);
    let has = |place: &Place| (team(place)["posts"].clone(), team(place)["waiting"].clone());
    for place in [&ann, &ben, &cy] {
        assert_eq!(has(place), (3.into(), 0.into()));
    }
}

/// A member's host is killed for good. The member fails over automatically after its configured
/// timeout, and keeps the new host across a restart.
#[test]
#[ignore = "slow"]
fn group_member_fails_over_automatically() {
    let (ann, mut ann_up, _) = group_of(0);
    let cy = Place::with_fixed_port();
    let cy_up = cy.daemon();
    let ben = Place::with_node();
    let mut ben_up = ben.start(["run", "--json", "--set", "groups.host_gone_ms=1000"]);
    assert_eq!(ben_up.line()["up"], true);
    run_json(&cy, &["peer", "add", ann_up.url()]);
    run_json(&ben, &["peer", "add", ann_up.url()]);
    run_json(&ben, &["peer", "add", cy_up.url()]);
    joins(&ben, &ann, &[]);
    joins(&cy, &ann, &["--host"]);
    run_json(&ann, &["group", "post", "team", "hello"]);
    assert_eq!(follow(&cy, 1), follow(&ben, 1));
    // It greets its host before it reconciles, and so has the roster that lists the other.
    assert_eq!(team(&ben)["hosts"].as_array().map(Vec::len), Some(2));
    ann_up.running.kill();
    run_json(&ben, &["group", "post", "team", "while ann is dead"]);
    assert_eq!(follow(&cy, 2)[1].1, "while ann is dead");
    assert_eq!(team(&ben)["asks"], cy_up.did());
    let status = run_json(&ben, &["status"]);
    assert!(
        status["groups"]["went_over"].as_u64() >= Some(1),
        "{status}"
    );
    assert_eq!(ben_up.terminate(), Some(0));
    let _ben_up = ben.daemon();
    let known = team(&ben);
    assert_eq!(
        (&known["asks"], &known["waiting"]),
        (&cy_up.did().into(), &0.into())
    );
}

/// The owner keeps 256 posts; a second host keeps all and is offline for the last 100.
#[test]
#[ignore = "slow"]
fn cli_group_evicted_posts_do_not_return_from_a_second_host() {
    let (ann, ben) = (Place::with_fixed_port(), Place::with_node());
    let mut ann_up = ann.start(["run", "--json", "--set", "groups.keep_posts=256"]);
    let url = text(&ann_up.line()["url"]).to_owned();
    run_json(&ann, &["group", "create", "team"]);
    let mut ben_up = ben.daemon();
    run_json(&ben, &["peer", "add", &url]);
    joins(&ben, &ann, &["--host"]);
    let post = |numbers: std::ops::RangeInclusive<u64>| {
        let lines: String = numbers.map(|number| format!("post {number}\n")).collect();
        let args = ["group", "post", "team", "--lines", "--json"];
        ann.overlane_reading(args, lines.as_bytes()).json()["last_seq"].clone()
    };
    post(1..=256);
    follow(&ben, 256);
    ben_up.running.terminate();
    post(257..=356);
    let _ben_up = ben.daemon();
    follow(&ben, 356);
    // This one may join the reconciliation that brought the last 100.
    run_json(&ben, &["group", "sync", "team"]);
    for place in [&ben, &ann, &ben, &ann] {
        let synced = run_json(place, &["group", "sync", "team"]);
        assert_eq!(
            (&synced["sent"], &synced["received"]),
            (&0.into(), &0.into())
        );
    }
    let newest = (101..=356).map(|number| (number, format!("post {number}")));
    assert_eq!(follow(&ann, 256), newest.collect::<Vec<_>>());
    assert_eq!(post(357..=357), 357, "no post was numbered twice");
}

/// A node applies its configured retention limit to a group's log.
#[test]
fn cli_group_a_node_keeps_as_many_posts_as_its_user_says() {
    let ann = Place::with_node();
    let mut up = ann.start(["run", "--json", "--set", "groups.keep_posts=256"]);
    assert_eq!(up.line()["up"], true);
    run_json(&ann, &["group", "create", "team"]);
    let lines: String = (1..=300).map(|number| format!("post {number}\n")).collect();
    let args = ["group", "post", "team", "--lines", "--json"];
    let posted = ann.overlane_reading(args, lines.as_bytes()).json();
    assert_eq!(posted["last_seq"], 300);
    assert_eq!(team(&ann)["posts"], 256);
    let oldest = &follow(&ann, 1)[0];
    assert_eq!(oldest, &(45, "post 45".to_owned()));
}

/// A member that numbers for itself writes more than it keeps while every host is offline.
#[test]
#[ignore = "slow"]
fn cli_group_a_post_that_no_host_accepted_is_listed_by_its_id() {
    let (ann, ann_up, mut members) = group_of(2);
    let (cy, cy_up) = members.remove(0);
    let (ben, ben_up) = members.remove(0);
    run_json(&ann, &["group", "invite", "team", &did_key(&cy), "--host"]);
    for place in [&cy, &ben] {
        while team(place)["hosts"].as_array().expect("hosts").len() < 2 {
            run_json(place, &["group", "sync", "team"]);
        }
    }
    run_json(&ben, &["peer", "add", cy_up.url()]);
    while ben
        .overlane(["group", "sync", "team", "--host", cy_up.did()])
        .code
        != 0
    {}
    assert_eq!(
        run_text(&ben, &["group", "refused", "team"]).trim(),
        "no refused posts"
    );
    drop((ann_up, cy_up, ben_up));
    let mut up = ben.start(["run", "--json", "--set", "groups.keep_posts=256"]);
    assert_eq!(up.line()["up"], true);
    let first = run_json(&ben, &["group", "post", "team", "first"]);
    let args = ["group", "post", "team", "--lines"];
    assert_eq!(ben.overlane_reading(args, &b"more\n".repeat(256)).code, 0);
    let refused = ben.overlane(["group", "refused", "team", "--json"]);
    let posts = refused.json()["posts"].clone();
    assert_eq!((refused.code, posts.as_array().map(Vec::len)), (1, Some(1)));
    assert_eq!(posts[0]["id"], first["last_id"]);
    assert_eq!(posts[0]["code"], "group/evicted_unconfirmed");
    assert!(run_text(&ben, &["group", "list"]).contains("group refused team"));
    // It was evicted, so only its record is left.
    ben.overlane(["group", "retry", "team", text(&first["last_id"]), "--json"])
        .is_refused(2, "group/not_kept");
    let retried = run_json(&ben, &["group", "retry", "team", "--all"]);
    assert_eq!(retried["posts"].as_array().map(Vec::len), Some(0));
    let discarded = run_json(&ben, &["group", "discard", "team", "--all"]);
    assert_eq!(discarded["posts"][0], first["last_id"]);
    assert_eq!(ben.overlane(["group", "refused", "team"]).code, 0);
}
