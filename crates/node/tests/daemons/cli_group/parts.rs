//! Members that fetch a part of a log, readers that start with the last posts, and the limits of one group.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use super::posts::{import, lines, recv, subscription};
use super::{did_key, group_of, team};
use crate::cli_delivery::{object, objects, out, run};
use crate::support::{Place, eventually, text};

fn texts(place: &Place, options: &str) -> Vec<Value> {
    let posts = objects(place, format!("group log team {options}").trim());
    posts.iter().map(|post| post["text"].clone()).collect()
}

fn invite(host: &Place, member: &Place) -> String {
    let invited = object(
        host,
        &format!("group invite team {} --history", did_key(member)),
    );
    text(&invited["ticket"]).to_owned()
}

#[test]
#[ignore = "slow"]
fn cli_a_member_fetches_only_the_part_that_it_asks_for() {
    let (host, _up, _) = group_of(0);
    import(&host, &lines(0..20), "");
    let members = ["--from now", "--last 3", "--publish-only"].map(|part| {
        let place = Place::with_node();
        let up = place.daemon();
        out(
            &place,
            &format!("group join {} {part}", invite(&host, &place)),
        );
        out(&place, "group sync team");
        (place, up)
    });
    let [(recent, _), (few, _), (sensor, _)] = &members;
    out(sensor, "group post team 20");
    eventually(|| texts(recent, "") == ["20"]);
    eventually(|| texts(few, "") == ["17", "18", "19", "20"]);
    eventually(|| team(sensor)["waiting"] == 0);
    assert_eq!(texts(sensor, ""), [""; 0]);
    assert!(run(sensor, "group log team").err.contains("--publish-only"));
    assert_eq!(team(few)["fetch"]["last"], 3);
    run(sensor, "group subscribe team feed --json").is_refused(2, "subscription/invalid");
    for place in [&host, recent, few, sensor] {
        assert_eq!(object(place, "health")["group_problems"], Value::Null);
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_join_keeps_the_link_and_a_subscription_from_now_outlasts_a_rejoin() {
    let (host, _up, mut members) = group_of(1);
    let (ben, _ben_up) = members.remove(0);
    let link = || object(&ben, "status")["links"][0]["link"].clone();
    import(&host, &lines(0..5), "");
    out(&ben, "group subscribe team new --from now");
    out(&host, "group post team before");
    assert_eq!(recv(&ben, "new", 1), "before\n");

    let first_link = link();
    out(&ben, "group leave team");
    eventually(|| team(&host)["members"].as_array().map(Vec::len) == Some(1));
    out(&host, "group post team between");
    out(&ben, &format!("group join {}", invite(&host, &ben)));
    assert!(!first_link.is_null() && link() == first_link);
    out(&host, "group post team after");
    assert_eq!(recv(&ben, "new", 2), "between\nafter\n");
    let new = subscription(&ben, "new");
    assert_eq!((&new["lag"], &new["missed"]), (&json!(0), &json!(0)));
}

#[test]
fn cli_readers_start_with_the_last_post_or_the_next() {
    let (host, _up, _) = group_of(0);
    import(&host, &lines(0..3), "");
    out(&host, "group subscribe team state --from last");
    assert_eq!(texts(&host, "--from last --cursor-file last"), ["2"]);
    assert_eq!(texts(&host, "--from now --cursor-file now"), [""; 0]);
    import(&host, &lines(3..5), "");
    assert_eq!(texts(&host, "--from last"), ["4"]);
    assert_eq!(texts(&host, "--from last --cursor-file last"), ["3", "4"]);
    assert_eq!(texts(&host, "--from now --cursor-file now"), ["3", "4"]);
    assert_eq!(recv(&host, "state", 3), lines(2..5));
    assert_eq!(subscription(&host, "state")["missed"], 0);
}

#[test]
fn cli_a_group_has_its_own_limits_and_a_cursor_warns_of_what_they_evict() {
    let (host, mut up, _) = group_of(0);
    out(&host, "group create other");
    out(&host, "group log team --cursor-file at");
    out(&host, "group retention team --keep 400d --keep-latest");
    out(&host, "group retention team --posts 256");
    run(&host, "group retention team --posts 0 --json").is_refused(2, "api/bad_request");
    up.running.kill();
    let _up = host.daemon();
    let limits = object(&host, "group retention team");
    assert_eq!(
        json!([
            limits["keep_ms"],
            limits["keep_latest"],
            limits["inherited"]
        ]),
        json!([400 * 86_400_000_u64, true, ["keep_max_bytes"]])
    );

    import(&host, &lines(0..300), "");
    let read = run(&host, "group log team --cursor-file at");
    let missed = 300 - read.out.lines().count();
    assert!(
        read.code == 0 && missed >= 44 && read.err.contains(&format!("missed {missed} posts")),
        "{read:?}"
    );
    assert_eq!(run(&host, "group log team --cursor-file at").err, "");
    let mut reset = object(&host, "group retention team --reset");
    let mut other = object(&host, "group retention other");
    assert_ne!(reset["group"].take(), other["group"].take());
    assert_eq!(reset, other);
}

#[test]
#[ignore = "slow"]
fn cli_starts_have_one_grammar_and_warn_of_likely_mistakes() {
    let (host, _up, _) = group_of(0);
    import(&host, &lines(0..3), "");
    assert_eq!(texts(&host, "--last 2"), ["1", "2"]);
    assert_eq!(texts(&host, "--from 2h"), ["0", "1", "2"]);
    out(&host, "group subscribe team few --last 1");
    assert_eq!(recv(&host, "few", 1), "2\n");
    out(&host, "group retention team --keep 10y");
    for (command, warning) in [
        ("group log team --from 2200-01-01", "in the future"),
        (
            "group subscribe team late --from 2200-01-01",
            "in the future",
        ),
        ("group log team --from latest", "--from last"),
        ("group retention team --keep 3650", "without a unit"),
        ("group leave team --yes", "group unsubscribe few"),
    ] {
        let ran = run(&host, command);
        assert!(
            ran.code == 0 && ran.err.contains(warning),
            "{command}: {ran:?}"
        );
    }
}

#[test]
fn cli_a_cursor_keeps_its_start_for_a_client_that_sends_few_headers() {
    let (host, _up, _) = group_of(0);
    import(&host, &lines(0..3), "");
    let read_as_older = |cursor: &str| {
        let mut socket = UnixStream::connect(host.home().join("overlane.sock")).expect("a daemon");
        let head = "host: overlane\r\ncontent-type: application/json\r\ncontent-length: 16";
        let (body, mut answer) = (r#"{"group":"team"}"#, String::new());
        write!(
            socket,
            "POST /v1/groups/read?cursor={cursor} HTTP/1.0\r\n{head}\r\n\r\n{body}"
        )
        .expect("sent");
        socket.read_to_string(&mut answer).expect("an answer");
        let page: Value =
            serde_json::from_str(answer.lines().last().expect("a body")).expect("a page");
        text(&page["cursor"]).to_owned()
    };
    for start in ["now", "last"] {
        assert!(read_as_older(&read_as_older(start)).starts_with("8703"));
        texts(&host, &format!("--from {start} --cursor-file {start}"));
        let current = std::fs::read_to_string(host.dir.path().join(start)).expect("a cursor");
        assert!(read_as_older(current.trim()).starts_with("8703"));
    }
}
