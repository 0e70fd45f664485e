//! Damaged databases under real daemons: isolation, `store verify` and `store repair`.

mod deleted;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};

use crate::mail_node::ring_of;
use crate::ports::reserved_address;
use crate::support::{Daemon, Place};

/// A home whose node keeps its address across restarts.
pub(crate) fn init(place: Place) -> Place {
    let address = reserved_address().to_string();
    run(&place, &["init", "--listen", &address]);
    place
}

#[track_caller]
pub(crate) fn run(place: &Place, args: &[&str]) -> Value {
    let answer = place.overlane(args.iter().chain(&["--json"]));
    assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
    serde_json::from_str(answer.out.lines().next().unwrap_or("null")).expect("JSON")
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

pub(crate) fn until(mut is_so: impl FnMut() -> bool) {
    while !is_so() {
        std::thread::sleep(Duration::from_millis(100));
    }
}

fn database(place: &Place, folder: &str) -> PathBuf {
    place.home().join(folder).join("database")
}

/// Changes the bytes from every occurrence of `needle` on, since stale copies may lie in free pages.
fn damage(place: &Place, folder: &str, needle: &[u8], change: impl Fn(&mut [u8])) -> Vec<u8> {
    let mut bytes = fs::read(database(place, folder)).expect("a database");
    let places = bytes.windows(needle.len()).enumerate();
    let places: Vec<_> = places.filter(|it| it.1 == needle).map(|it| it.0).collect();
    assert!(!places.is_empty(), "{folder} lacks {needle:?}");
    places.into_iter().for_each(|at| change(&mut bytes[at..]));
    fs::write(database(place, folder), &bytes).expect("written");
    bytes
}

fn flip(bytes: &mut [u8]) {
    bytes[0] ^= 4;
}

/// Too much to correct.
fn scratch(bytes: &mut [u8]) {
    bytes[..4].iter_mut().for_each(|byte| *byte ^= 0xff);
}

fn stop(mut daemon: Daemon) {
    assert_eq!(daemon.running.terminate(), Some(0));
}

fn did_bytes(did: &str) -> Vec<u8> {
    did.parse::<overlane_core::Did>().expect("a DID").0.to_vec()
}

#[track_caller]
fn store(place: &Place, verb: &str, name: &str, exit: i32) -> Value {
    let answer = place.overlane(["store", verb, name, "--json"]);
    assert_eq!(answer.code, exit, "{answer:?}");
    answer.json()["stores"][0].clone()
}

fn share(place: &Place, name: &str) -> Value {
    share_from(place, place, name)
}

/// Shares a new file in the directory of `other`.
pub(crate) fn share_from(place: &Place, other: &Place, name: &str) -> Value {
    let path = other.dir.path().join(name);
    fs::write(&path, name).expect("written");
    run(place, &["share", path.to_str().expect("text")])
}

pub(crate) fn fetches(place: &Place, shared: &Value, to: &str) -> bool {
    place
        .overlane(["fetch", text(&shared["ticket"]), "-o", to])
        .code
        == 0
}

fn posts(place: &Place) -> Vec<String> {
    let log = place.overlane(["group", "log", "team", "--json"]);
    let posts = log
        .out
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    posts
        .filter_map(|post| post["text"].as_str().map(str::to_owned))
        .collect()
}

#[track_caller]
fn assert_delivers(from: &Place, to: &Place, did: &str, body: &str) {
    assert_eq!(run(from, &["send", did, body])["state"], "delivered");
    assert_eq!(run(to, &["recv", "--count", "1"])["text"], body);
}

#[test]
#[ignore = "slow"]
fn cli_a_flipped_bit_disables_one_service_until_repair() {
    let (here, there) = (init(Place::new()), init(Place::new()));
    let (other, daemon) = (there.daemon(), here.daemon());
    let did = daemon.did().to_owned();
    run(&here, &["peer", "add", other.url()]);
    run(&here, &["group", "create", "team"]);
    run(&here, &["group", "post", "team", "hello"]);
    let shared = share(&here, "report.txt");
    let running = here.overlane(["store", "verify", "--json"]);
    assert_eq!(running.json()["error"], "home/in_use", "{running:?}");
    stop(daemon);
    assert_eq!(run(&here, &["store", "verify"])["ok"], true);

    let cases = [
        (
            "mail",
            "inbox",
            "envelopes",
            "inbox probe",
            "inbox/store_failed",
        ),
        (
            "groups",
            "groups",
            "team",
            "group list",
            "group/store_failed",
        ),
        (
            "references",
            "references",
            "/report.txt",
            "ref list",
            "refs/store_failed",
        ),
    ];
    for (name, folder, needle, command, code) in cases {
        let damaged = damage(&here, folder, needle.as_bytes(), flip);
        let daemon = here.daemon();
        let health = here.overlane(["health"]);
        assert!(
            health.code == 1 && health.out.contains("damaged"),
            "{name}: {health:?}"
        );
        let doctor = here.overlane(["doctor"]);
        assert!(
            doctor.code == 1 && doctor.out.contains("store repair"),
            "{doctor:?}"
        );
        for (_, _, _, other, _) in cases.iter().filter(|it| ![name, "mail"].contains(&it.0)) {
            run(&here, &other.split(' ').collect::<Vec<_>>());
        }
        let refused = here.overlane(command.split(' ').chain(["--json"]));
        assert!(text(&refused.is_refused(4, code)["next"]).contains("store repair"));
        until(|| run(&here, &["status"])["links"][0]["up"] == true);
        assert_delivers(&here, &there, other.did(), name);
        assert_delivers(&there, &here, &did, name);
        stop(daemon);

        assert_eq!(here.overlane(["doctor"]).code, 1, "{name}");
        assert_eq!(store(&here, "verify", name, 1)["state"], "damaged");
        let repair = &store(&here, "repair", name, 0)["repair"];
        assert_eq!(
            (&repair["lost_rows"], &repair["corrected_pages"]),
            (&json!(0), &json!(1))
        );
        let kept = fs::read(PathBuf::from(text(&repair["kept"])).join("database")).expect("kept");
        assert!(kept[4_096..] == damaged[4_096..], "{name}");
        assert_eq!(store(&here, "repair", name, 0)["state"], "intact");
    }
    let _daemon = here.daemon();
    run(&here, &["health"]);
    assert_eq!(posts(&here), ["hello"]);
    assert!(fetches(&there, &shared, "copy"));
}

#[test]
#[ignore = "slow"]
fn cli_damaged_queues_resume_after_repair() {
    let (here, there) = (init(Place::new()), init(Place::new()));
    let (sender, daemon) = (there.daemon(), here.daemon());
    let did = daemon.did().to_owned();
    run(&here, &["peer", "add", sender.url()]);
    run(&there, &["health", "--wait", "60", "--links", "1"]);
    let sent = run(&there, &["send", &did, "before the damage"]);
    assert_eq!(sent["state"], "delivered");
    stop(daemon);
    damage(&here, "queues", b"before the damage", flip);

    let daemon = here.daemon();
    assert_eq!(here.overlane(["health"]).code, 1);
    here.overlane(["recv", "--json"])
        .is_refused(4, "delivery/store_failed");
    here.overlane(["send", sender.did(), "x", "--json"])
        .is_refused(4, "delivery/store_failed");
    run(&here, &["group", "create", "team"]);
    until(|| run(&there, &["status"])["links"][0]["up"] == true);
    let sent = there.overlane(["send", &did, "meanwhile", "--json"]);
    assert_ne!(sent.json()["state"], "delivered", "{sent:?}");
    stop(daemon);

    store(&here, "repair", "queues", 0);
    let _daemon = here.daemon();
    let received = here.overlane(["recv", "--count", "2"]);
    assert_eq!(
        received.out, "before the damage\nmeanwhile\n",
        "{received:?}"
    );
}

#[test]
#[ignore = "slow"]
fn cli_a_subscription_regains_the_posts_that_a_repair_lost() {
    let here = init(Place::new());
    let daemon = here.daemon();
    run(&here, &["group", "create", "team"]);
    run(&here, &["group", "subscribe", "team", "feed"]);
    let lines: String = (0..300)
        .map(|number| format!("post {number} of 300\n"))
        .collect();
    here.overlane_reading(["group", "post", "team", "--lines"], lines.as_bytes());
    let feed = || run(&here, &["group", "subscriptions"])["subscriptions"][0].clone();
    until(|| feed()["queued"] == 300);
    stop(daemon);
    damage(&here, "queues", b"post 150 of", scratch);
    let repaired = here.overlane(["store", "repair", "queues"]);
    assert!(
        repaired.out.contains("posts of subscriptions"),
        "{repaired:?}"
    );

    let _daemon = here.daemon();
    let received = here.overlane("recv --namespace feed --count 300 --timeout 60s".split(' '));
    assert_eq!(received.out, lines);
    assert_eq!((&feed()["lag"], &feed()["missed"]), (&json!(0), &json!(0)));
}

#[test]
#[ignore = "slow"]
fn cli_repair_never_revives_a_revoked_reference() {
    let (here, there) = (init(Place::new()), init(Place::new()));
    let (daemon, _other) = (here.daemon(), there.daemon());
    let revoked = share(&here, "revoked.txt");
    let name = |number| format!("{number:02}-{}", "x".repeat(200));
    let shared: Vec<_> = (0..40).map(|number| share(&here, &name(number))).collect();
    assert!(fetches(&there, &revoked, "first"));
    run(
        &here,
        &[
            "ref",
            "revoke",
            &revoked["number"].to_string(),
            "--reason",
            "withdrawn",
        ],
    );
    stop(daemon);
    // Only the page with the revocation is lost. Older copies of the row may be intact.
    damage(&here, "references", b"withdrawn", scratch);

    let repair = &store(&here, "repair", "references", 1)["repair"];
    assert!(repair["lost_rows"].as_u64() > Some(0), "{repair}");
    let _daemon = here.daemon();
    run(&here, &["health"]);
    // The first attempt learns that the old session is gone.
    assert!((0..2).any(|_| fetches(&there, &shared[25], "survivor")));
    assert!(!fetches(&there, &revoked, "second"));
    let stranger = init(Place::new());
    let _stranger = stranger.daemon();
    assert!(fetches(&stranger, &shared[26], "survivor"));
    assert!(!fetches(&stranger, &revoked, "third"));
}

#[test]
#[ignore = "slow"]
fn cli_a_repaired_member_or_host_fetches_its_lost_posts() {
    let owner = init(Place::new());
    let first = owner.daemon();
    run(&owner, &["group", "create", "team"]);
    for number in 0..12 {
        let post = format!("{number} {}", "x".repeat(3_000));
        run(&owner, &["group", "post", "team", &post]);
    }
    for role in [&[][..], &["--host"]] {
        let other = init(Place::new());
        let second = other.daemon();
        run(&other, &["peer", "add", first.url()]);
        let key = run(&other, &["id"])["did_key"].clone();
        let invited = run(
            &owner,
            &[&["group", "invite", "team", text(&key), "--history"], role].concat(),
        );
        run(&other, &["group", "join", text(&invited["ticket"])]);
        until(|| {
            let host = run(&other, &["group", "list"])["groups"][0]["host"] == true;
            host != role.is_empty() && posts(&other).len() == 12
        });
        stop(second);
        // Loses the pages that hold a single post.
        let mut bytes = fs::read(database(&other, "groups")).expect("a database");
        let is_post =
            |page: &&mut [u8]| page[..4] == [1, 0, 1, 0] && page[2_900..3_000] != [0; 100];
        bytes
            .chunks_mut(4_096)
            .filter(is_post)
            .step_by(2)
            .for_each(|page| page.fill(0));
        fs::write(database(&other, "groups"), bytes).expect("written");

        let repair = &store(&other, "repair", "groups", 1)["repair"];
        assert!(repair["lost_rows"].as_u64() > Some(0), "{repair}");
        let second = other.daemon();
        until(|| posts(&other).len() >= 12);
        let (mut here, mut there) = (posts(&other), posts(&owner));
        here.sort();
        there.sort();
        assert!(here == there);
        assert_eq!(run(&other, &["group", "list"])["groups"][0]["posts"], 12);
        stop(second);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn mail_repaired_holder_refills_without_redelivery() {
    let mut nodes = ring_of(3, 64).await;
    let (mut owner, mut holder, mut sender) = (nodes.remove(2), nodes.remove(1), nodes.remove(0));
    let to = owner.did.clone();
    let _ = owner.place.overlane(["peer", "ping", &sender.did]);
    owner.stop();
    sender
        .until(|seen| seen.holders == [holder.did.clone()])
        .await;
    run(&sender.place, &["transaction", &to, "a letter"]);
    holder.holds(&to, 1).await;
    holder.stop();
    // The entry of a mail names its author.
    damage(&holder.place, "inbox", &did_bytes(&sender.did), scratch);
    store(&holder.place, "repair", "mail", 1);
    holder.start().await;
    holder.holds(&to, 1).await;

    // The holder is offline when the mail is taken, and the owner's record of that is lost.
    holder.stop();
    owner.start().await;
    assert_eq!(
        run(&owner.place, &["recv", "--count", "1"])["text"],
        "a letter"
    );
    sender.holds(&to, 0).await;
    owner.stop();
    fs::write(database(&owner.place, "inbox"), [0; 8_192]).expect("written");
    assert_eq!(
        store(&owner.place, "repair", "mail", 1)["repair"]["lost_rows"],
        Value::Null
    );
    sender.stop();
    owner.start().await;
    run(&holder.place, &["peer", "add", &owner.url()]);
    holder.start().await;
    holder.holds(&to, 0).await;
    run(&holder.place, &["send", &to, "the next one"]);
    assert_eq!(
        run(&owner.place, &["recv", "--count", "1"])["text"],
        "the next one"
    );
}
