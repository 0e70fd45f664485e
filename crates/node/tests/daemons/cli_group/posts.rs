//! Posts to a group are sent and received like messages.

use std::io::Write;
use std::process::Stdio;

use ciborium::Value as Cbor;
use overlane_logs::{Change, LogStore};
use overlane_node::groups::{POST_BODY_MAX_BYTES, POSTS_WAITING_MAX, SUBSCRIPTION_WINDOW};
use overlane_storage_native::LogsStore;
use serde_json::{Value, json};

use crate::cli_delivery::delivery_http::post;
use crate::cli_delivery::{daemon_with, object, objects, out, run};
use crate::cli_group::{group_of, team};
use crate::support::{Answer, Place, Running, eventually, text};

pub(super) fn lines(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{number}\n")).collect()
}

pub(super) fn import(place: &Place, input: &str, options: &str) -> Answer {
    std::fs::write(place.dir.path().join("input"), input).expect("written");
    run(
        place,
        format!("group post team --lines --file input --json {options}").trim(),
    )
}

pub(super) fn subscription(place: &Place, name: &str) -> Value {
    let listed = run(place, "group subscriptions --json").json();
    let mut all = listed["subscriptions"].as_array().expect("a list").iter();
    all.find(|found| found["name"] == name)
        .expect("the subscription")
        .clone()
}

pub(super) fn recv(place: &Place, name: &str, count: usize) -> String {
    out(
        place,
        &format!("recv --namespace {name} --count {count} --timeout 90s"),
    )
}

#[test]
#[ignore = "slow"]
fn cli_subscriptions_get_every_post_once_across_kills_and_a_slow_one_delays_nothing() {
    let (host, host_up, mut members) = group_of(1);
    let (ben, mut up) = members.remove(0);
    out(&ben, "group subscribe team quick");
    out(&ben, "group subscribe team slow");
    let count = SUBSCRIPTION_WINDOW as usize + 500;
    assert_eq!(import(&host, &lines(0..count), "").code, 0);
    let mut received = String::new();
    for part in [1, 299, count - 300] {
        received += &recv(&ben, "quick", part);
        up.running.kill();
        up = daemon_with(&ben, "queue.max_bytes=100000");
    }
    assert_eq!(received, lines(0..count));
    let (quick, slow) = (subscription(&ben, "quick"), subscription(&ben, "slow"));
    assert_eq!((&quick["lag"], &quick["acked"]), (&json!(0), &json!(count)));
    assert_eq!(slow["lag"], count);
    assert_ne!(slow["unread"], 0, "its backlog stays in the log");
    assert!(
        run(&ben, "group leave team")
            .out
            .contains("the subscription slow")
    );

    out(&host, &format!("send {} message", up.did()));
    assert_eq!(out(&ben, "recv --count 1 --timeout 90s"), "message\n");
    let first = object(&ben, "recv --namespace slow --count 1");
    let logged = object(&ben, "group log team --count 1");
    assert_eq!(
        (text(&first["from"]), &first["headers"]["post"]),
        (host_up.did(), &logged["id"])
    );
    assert_eq!(object(&ben, "group unsubscribe slow")["lag"], count - 1);
    assert_eq!(object(&ben, "queue list")["messages"], json!([]));
    run(&ben, "group unsubscribe slow --json").is_refused(2, "subscription/unknown");
}

#[test]
fn cli_a_subscription_starts_where_it_is_told_and_survives_a_backup() {
    let (host, mut up, _) = group_of(0);
    out(&host, "group post team early");
    let written_ms = object(&host, "group log team")["written_ms"]
        .as_u64()
        .expect("a time");
    out(&host, "group subscribe team all");
    out(&host, "group subscribe team new --from now");
    out(
        &host,
        &format!("group subscribe team later --from {}", written_ms + 1),
    );
    out(&host, "group post team late");
    assert_eq!(
        object(&host, "group subscribe team all --from now")["created"],
        false
    );
    assert_eq!(
        [recv(&host, "new", 1), recv(&host, "later", 1)],
        ["late\n", "late\n"]
    );
    assert_eq!(recv(&host, "all", 1), "early\n");
    run(&host, "group subscribe team text --json").is_refused(2, "subscription/invalid");
    run(&host, "group subscribe other x --json").is_refused(2, "api/no_such_group");

    let copy = host.dir.path().join("copy");
    out(&host, &format!("backup {}", copy.display()));
    up.running.kill();
    let restored = Place::new();
    out(&restored, &format!("restore {}", copy.display()));
    let _up = restored.daemon();
    assert_eq!(recv(&restored, "all", 1), "late\n");

    out(&restored, "group leave team --yes");
    assert_eq!(subscription(&restored, "all")["problem"], "group/not_known");
    assert_eq!(run(&restored, "group subscriptions").code, 1);
}

#[test]
#[ignore = "slow"]
fn cli_a_subscription_reports_the_posts_that_retention_took_first() {
    let place = Place::with_node();
    let _up = daemon_with(&place, "groups.keep_posts=256");
    out(&place, "group create team");
    out(&place, "group subscribe team slow");
    let mut posted = 0;
    while posted < SUBSCRIPTION_WINDOW as usize {
        import(&place, &lines(posted..posted + 128), "");
        posted += 128;
        eventually(|| subscription(&place, "slow")["queued"] == posted);
    }
    import(&place, &lines(posted..posted + 600), "");
    let stalled = subscription(&place, "slow");
    let [missed, lag] = ["missed", "lag"].map(|field| stalled[field].as_u64().expect("a count"));
    assert!(
        missed > 0 && missed + lag == posted as u64 + 600,
        "{stalled}"
    );
    let [health, doctor, metrics] =
        ["health", "doctor", "metrics"].map(|command| run(&place, command));
    for report in [&health.out, &doctor.out] {
        assert!(
            report.contains(&format!("slow has missed {missed} evicted posts")),
            "{report}"
        );
        assert!(
            report.contains(&format!("slow has a lag of {lag} posts")),
            "{report}"
        );
    }
    assert_eq!(health.code, 0);
    for sample in [
        format!("subscription_lag_posts{{subscription=\"slow\"}} {lag}."),
        format!("subscription_missed_posts{{subscription=\"slow\",reason=\"evicted\"}} {missed}."),
    ] {
        assert!(metrics.out.contains(&sample), "{sample}");
    }
    recv(&place, "slow", posted);
    eventually(|| subscription(&place, "slow")["unread"] == 0);
    let slow = subscription(&place, "slow");
    let [missed, queued] = ["missed", "queued"].map(|field| slow[field].as_u64().expect("a count"));
    assert!(missed > 0 && missed + queued == 600, "{slow}");
}

#[test]
fn cli_lines_are_posted_from_an_open_pipe_and_once_with_an_id() {
    let (host, _up, _) = group_of(0);
    let mut command = host.command("group post team --lines --id k".split(' '));
    command.stdin(Stdio::piped());
    let mut posting = Running::of(command);
    let pipe = posting.child.stdin.as_mut().expect("its input");
    pipe.write_all(lines(0..3).as_bytes()).expect("written");
    eventually(|| team(&host)["posts"] == 3);
    posting.kill();

    let again = import(&host, &lines(0..5), "--id k").json();
    assert_eq!(
        (&again["posts"], &again["duplicates"]),
        (&json!(5), &json!(3))
    );
    import(&host, &lines(1..5), "--id k").is_refused(2, "group/key_reused");
    let long = format!("5\n{}\n6\n", "x".repeat(3 * POST_BODY_MAX_BYTES));
    assert_eq!(import(&host, &long, "").json()["accepted"], 1);
    let posts = objects(&host, "group log team");
    assert_eq!(
        posts
            .iter()
            .map(|post| format!("{}\n", text(&post["text"])))
            .collect::<String>(),
        lines(0..6)
    );
}

#[test]
#[ignore = "slow"]
fn cli_an_import_counts_its_lines_while_the_host_is_offline_and_resumes() {
    let (host, mut up, mut members) = group_of(1);
    let (ben, _ben_up) = members.remove(0);
    up.running.kill();
    let input = lines(0..POSTS_WAITING_MAX + 50);
    let stalled = import(&ben, &input, "--id k --wait 0").json();
    assert_eq!(
        (text(&stalled["error"]), &stalled["accepted"]),
        ("group/posts_waiting", &json!(POSTS_WAITING_MAX))
    );
    assert_eq!(team(&ben)["waiting"], POSTS_WAITING_MAX);

    let _up = host.daemon();
    assert_eq!(
        import(&ben, &input, "--id k --wait 90s").json()["duplicates"],
        POSTS_WAITING_MAX
    );
    out(&host, "group subscribe team all");
    assert_eq!(recv(&host, "all", POSTS_WAITING_MAX + 50), input);
}

#[test]
fn posts_are_text_or_bytes_over_http() {
    const JSON: &str = "Content-Type: application/json";
    let (host, _up, _) = group_of(0);
    let mut cbor = Vec::new();
    let bodies = vec![Cbor::Bytes(vec![0, 255]), "ff".into()];
    let request = Cbor::Map(vec![
        ("group".into(), "team".into()),
        ("bodies".into(), bodies.into()),
    ]);
    ciborium::into_writer(&request, &mut cbor).expect("encoded");
    for (target, kind, body) in [
        (
            "/v1/groups/post",
            JSON,
            r#"{"group": "team", "texts": ["é"]}"#.as_bytes(),
        ),
        ("/v1/groups/post?group=team", JSON, b"{}"),
        ("/v1/groups/post", "Content-Type: application/cbor", &cbor),
    ] {
        let posted = post(&host, target, &[kind], body).json();
        assert!(posted["posts"].is_array(), "{posted}");
    }
    let both = post(
        &host,
        "/v1/groups/post",
        &[JSON],
        r#"{"group": "team", "texts": [], "bodies": []}"#,
    );
    assert_eq!(both.json()["error"], "api/bad_request");

    let read = |accept| {
        post(
            &host,
            "/v1/groups/read",
            &[JSON, accept],
            r#"{"group": "team"}"#,
        )
    };
    let page = read("Accept: */*").json();
    assert_eq!(
        (&page["posts"][0]["text"], &page["posts"][2]["body"]),
        (&json!("é"), &json!("00ff"))
    );
    let page: Cbor =
        ciborium::from_reader(&read("Accept: application/cbor").body[..]).expect("CBOR");
    let field = |map: &Cbor, name: &str| {
        let mut fields = map.as_map().expect("a map").iter();
        fields
            .find(|(key, _)| key.as_text() == Some(name))
            .expect("the field")
            .1
            .clone()
    };
    let posts = field(&page, "posts").into_array().expect("a list");
    let bodies = posts
        .iter()
        .map(|post| field(post, "body").into_bytes().expect("bytes"));
    assert_eq!(
        bodies.collect::<Vec<_>>(),
        ["é".as_bytes(), b"{}", &[0, 255], &[255]]
    );
}

#[cfg(unix)]
#[test]
#[ignore = "slow"]
fn cli_readers_outlast_a_group_store_that_is_overwritten_in_place() {
    let (host, mut up, mut members) = group_of(1);
    let (ben, mut ben_up) = members.remove(0);
    let read = |options: &str| -> String {
        let posts = objects(&host, &format!("group log team {options}"));
        posts
            .iter()
            .map(|post| format!("{}\n", text(&post["text"])))
            .collect()
    };
    out(&host, "group subscribe team all");
    import(&host, &lines(0..2), "");
    up.running.kill();
    let files = host.home().join("groups").read_dir().expect("a folder");
    let files = Vec::from_iter(files.map(|file| file.expect("an entry").path()));
    let saved = Vec::from_iter(files.iter().map(|file| std::fs::read(file).expect("read")));
    up = host.daemon();
    import(&host, &lines(2..6), "");
    assert_eq!(
        read("--from 3 --count 1"),
        "2\n",
        "a restart makes no number jump"
    );
    assert_eq!(read("--from 7"), "");
    assert_eq!(read("--cursor-file at --count 4"), lines(0..4));
    assert_eq!(read("--cursor-file at"), lines(4..6));
    assert_eq!(recv(&host, "all", 6), lines(0..6));
    eventually(|| team(&ben)["posts"] == 6);

    ben_up.running.kill();
    up.running.kill();
    for (file, bytes) in files.iter().zip(saved) {
        std::fs::write(file, bytes).expect("written");
    }
    let _up = host.daemon();
    import(&host, "6\n", "");
    assert_eq!(read("--from 7"), "6\n");
    let _ben_up = ben.daemon();
    eventually(|| team(&host)["posts"] == 7);
    import(&ben, "7\n", "");
    assert_eq!(read("--cursor-file at --follow --count 2"), lines(6..8));
    assert_eq!(recv(&host, "all", 2), lines(6..8));
    assert_eq!(subscription(&host, "all")["missed"], 0);

    out(&host, "group create other");
    run(&host, "group log other --cursor-file at --json").is_refused(2, "api/bad_request");
    run(&host, "group log team --cursor-file input --json").is_refused(2, "cli/read");
}

/// These states take minutes or weeks to arise, so the test writes their rows. The group laws show how they arise.
#[test]
#[ignore = "slow"]
fn cli_health_and_doctor_report_refused_and_held_posts_and_recent_gaps() {
    let (host, mut up, _) = group_of(0);
    out(&host, "group post team first");
    let now_ms = object(&host, "group log team")["written_ms"]
        .as_u64()
        .expect("a time");
    up.running.kill();
    let mut store = LogsStore::open(&host.home().join("groups")).expect("opened");
    let [(order_key, mut order), (author_key, mut author)] = [0x9c, 0x9d].map(|kind| {
        let (key, value) = store.rows(&[kind]).expect("read").remove(0);
        (
            key,
            ciborium::from_reader::<Vec<Cbor>, _>(&value[..]).expect("CBOR"),
        )
    });
    let gap = |missing: u64, skipped_ms: u64| {
        Cbor::Array(vec![
            Cbor::Bytes(vec![7; 20]),
            missing.into(),
            skipped_ms.into(),
            1.into(),
        ])
    };
    order[11] = Cbor::Array(vec![gap(100, now_ms - 8 * 24 * 3_600_000), gap(3, now_ms)]);
    (author[3], author[4]) = (2.into(), (now_ms - 31_000).into());
    let refused_key = [&[0x99], &order_key[1..], &[5; 32]].concat();
    let refused = vec![1.into(), now_ms.into(), "log/too_old".into()];
    for (key, fields) in [
        (order_key, order),
        (author_key, author),
        (refused_key, refused),
    ] {
        let mut value = Vec::new();
        ciborium::into_writer(&fields, &mut value).expect("encoded");
        store
            .commit(vec![Change::Row {
                key,
                value: Some(value),
            }])
            .expect("written");
    }
    drop(store);

    let _up = host.daemon();
    let (health, doctor) = (object(&host, "health"), run(&host, "doctor").out);
    for (index, kind, found, remedy) in [
        (0, "refused", "1 refused post", "group refused team"),
        (1, "held", "holds back 2 posts", "the other hosts online"),
        (2, "gap", "a gap of 3 posts", "groups.keep_posts"),
        (2, "gap", "1 came later", "bring the author online"),
    ] {
        let problem = &health["group_problems"][index];
        assert!(
            problem["kind"] == kind && text(&problem["message"]).contains(found),
            "{health}"
        );
        assert!(
            doctor.contains(found) && doctor.contains(remedy),
            "{doctor}"
        );
    }
}

#[test]
fn cli_posted_lines_lose_their_endings_as_sent_lines_do() {
    let place = Place::with_node();
    let _up = place.daemon();
    out(&place, "group create team");
    let longest = "x".repeat(POST_BODY_MAX_BYTES);
    let imported = import(
        &place,
        &format!("pump\r\n\r\na\rb\n{longest}\r\nlast\r"),
        "",
    );
    assert_eq!(imported.code, 0, "{}", imported.err);
    let posts = objects(&place, "group log team");
    let bodies = Vec::from_iter(posts.iter().map(|post| text(&post["text"])));
    assert_eq!(bodies, ["pump", "", "a\rb", &longest, "last\r"]);
}
