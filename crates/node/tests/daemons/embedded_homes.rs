//! `Node::open` and the daemon use the same homes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use overlane_daemon::api::{Client, ServeApi};
use overlane_node::home::{Home, KeyLock};
use overlane_node::logs::Logs;
use overlane_node::{Coded, Event, Message, Namespace, NetworkId, Node, NodeBuilder, share};
use serde_json::Value;
use tracing_subscriber::layer::SubscriberExt;

use crate::support::{Place, eventually, run_text, text};

async fn open(place: &Place) -> Node {
    // Spawning also checks that the future is `Send`.
    let opened = tokio::spawn(Node::open(place.home())).await;
    opened.expect("no panic").expect("the home opens")
}

async fn error_code(path: impl AsRef<Path>) -> &'static str {
    Node::open(path).await.expect_err("a refusal").code()
}

#[tokio::test]
#[ignore = "slow"]
async fn a_reopened_node_keeps_replay_state_and_shares() {
    let (here, there) = (Place::with_node(), Place::with_node());
    let (sender, receiver) = (open(&here).await, open(&there).await);
    let did = sender
        .connect(receiver.url().expect("a URL"))
        .await
        .expect("a link");
    let message = Message::Application {
        namespace: Namespace::new("test").expect("a namespace"),
        body: b"once",
    };
    let sent = sender.transaction(did, message).await.expect("sent");
    let delivery = receiver.messages().next().await.expect("a message");
    assert_eq!(delivery.item().message().body(), b"once");
    let file = there.dir.path().join("file");
    fs::write(&file, "shared").expect("written");
    let offer = share::share(&receiver, &file).await.expect("shared");
    receiver.shutdown().await;
    sender.shutdown().await;

    // The old handles still exist: shutdown alone releases a home.
    let (sender, receiver) = (open(&here).await, open(&there).await);
    assert_eq!(receiver.did(), did);
    let mut events = receiver.events();
    sender
        .connect(receiver.url().expect("a URL"))
        .await
        .expect("a link");
    sender.presigned(sent.signed).await.expect("sent again");
    loop {
        if let Event::Refused { refusal, .. } = events.recv().await.expect("an event")
            && refusal.code().starts_with("replay/")
        {
            break;
        }
    }
    assert!(receiver.messages().try_next().is_none());
    let fetch = share::Fetch::of(&sender, &offer.ticket)
        .await
        .expect("still shared");
    assert_eq!(fetch.about().size, 6);
}

#[tokio::test]
async fn the_daemon_and_a_program_take_turns_on_one_home() {
    let place = Place::new();
    let node = open(&place).await;
    let group = node.create_group("team", &[]).await.expect("a group");
    group
        .post(vec![b"embedded".to_vec()])
        .await
        .expect("posted");
    place
        .overlane(["run", "--json"])
        .is_refused(3, "home/in_use");
    assert_eq!(error_code(place.home()).await, "home/in_use");
    node.shutdown().await;

    let daemon = place.daemon();
    assert_eq!(daemon.did(), node.did().to_string());
    assert_eq!(daemon.up["store"]["kind"], "journal");
    let post = place.overlane(["group", "log", "team", "--json"]).json();
    assert_eq!(post["text"], "embedded");
    assert_eq!(error_code(place.home()).await, "home/in_use");
}

#[tokio::test]
async fn the_daemon_and_a_program_reuse_the_last_port() {
    let place = Place::with_node();
    let url = place.daemon().url().to_owned();
    assert_eq!(place.daemon().url(), url);
    assert_eq!(open(&place).await.url(), Some(url.as_str()));
}

#[tokio::test]
async fn the_configuration_applies_unless_the_builder_overrides_it() {
    let place = Place::new();
    let made =
        place.overlane("init --json --store files --network 7 --listen 127.0.0.1:0".split(' '));
    let builder = NodeBuilder::open(place.home()).await.expect("opened");
    let node = builder.no_listen().spawn().await.expect("started");
    assert_eq!(made.json()["did"], node.did().to_string());
    assert_eq!((node.inspect().network(), node.url()), (NetworkId(7), None));
    node.shutdown().await;
    assert_eq!(place.daemon().up["store"]["kind"], "files");
}

#[tokio::test]
async fn a_sealed_key_needs_its_secret() {
    let place = Place::new();
    let lock = |byte| KeyLock::key_file(vec![byte; 32].into()).expect("long enough");
    drop(
        NodeBuilder::open_sealed(place.home(), lock(1))
            .await
            .expect("created"),
    );
    assert_eq!(error_code(place.home()).await, "home/key_locked");
    let wrong = NodeBuilder::open_sealed(place.home(), lock(2)).await.err();
    assert_eq!(wrong.expect("a refusal").code(), "home/key_wrong_lock");

    let secret = place.dir.path().join("secret");
    fs::write(&secret, [1; 32]).expect("written");
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).expect("private");
    let config = format!(
        "listen = '127.0.0.1:0'\n[key]\nfile = '{}'\n",
        secret.display()
    );
    fs::write(place.home().join("config.toml"), config).expect("written");
    open(&place).await.shutdown().await;
}

#[tokio::test]
async fn unusable_homes_are_refused_without_a_new_account() {
    let place = Place::with_store("files");
    let (key, backup) = (
        place.home().join("account.key"),
        place.dir.path().join("backup"),
    );
    open(&place).await.shutdown().await;
    let copied = place.overlane([Path::new("backup"), &backup]);
    assert_eq!(copied.code, 0, "{copied:?}");
    assert_eq!(error_code(backup).await, "backup/is_copy");
    assert_eq!(error_code(&key).await, "home/io");
    assert_eq!(error_code("").await, "home/io");

    fs::remove_file(&key).expect("removed");
    assert_eq!(error_code(place.home()).await, "home/not_initialised");
    assert!(!key.exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn commands_say_that_a_program_has_the_home() {
    let place = Place::new();
    let node = open(&place).await;
    let said = format!("a program (process {}) runs the node", std::process::id());
    for (command, code) in [
        ("status", 5),
        ("queue list", 5),
        ("stop", 3),
        ("health", 1),
        ("doctor", 0),
    ] {
        let answer = place.overlane(command.split(' '));
        let text = format!("{answer:?}");
        assert!(
            text.contains(&said) && !text.contains("not running"),
            "{text}"
        );
        assert_eq!(answer.code, code, "{text}");
    }
    node.shutdown().await;
    let text = format!("{:?}", place.overlane(["status"]));
    assert!(text.contains("no node is running"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "slow"]
async fn commands_reach_a_node_that_serves_the_api() {
    let place = Place::new();
    let serving = async || {
        let builder = NodeBuilder::open(place.home()).await.expect("opened");
        builder.serve_api().spawn().await.expect("started")
    };
    // The API's own handles do not keep a dropped node alive.
    drop(serving().await);
    let node = serving().await;
    assert_eq!(
        place.overlane(["status", "--json"]).json()["did"],
        node.did().to_string()
    );
    let backup = place.dir.path().join("backup").display().to_string();
    for command in [
        &["doctor"][..],
        &["metrics"],
        &["dashboard"],
        &["backup", &backup],
        &["send", "self", "hello"],
    ] {
        let answer = place.overlane(command);
        assert_eq!(answer.code, 0, "{command:?}: {answer:?}");
    }
    let message = node.receiver().recv().await.expect("a message");
    assert_eq!(message.text(), Some("hello"));
    node.shutdown().await;
    assert_eq!(place.daemon().did(), node.did().to_string());

    let homeless = NodeBuilder::in_memory()
        .expect("a builder")
        .serve_api()
        .spawn()
        .await;
    assert_eq!(homeless.expect_err("no socket").code(), "node/no_home");
}

async fn open_test_node() -> Node {
    let builder = NodeBuilder::in_memory().expect("an account");
    builder.open_network(true).spawn().await.expect("a node")
}

async fn serve(place: &Place) -> Node {
    let builder = NodeBuilder::open(place.home()).await.expect("opened");
    builder
        .open_network(true)
        .serve_api()
        .spawn()
        .await
        .expect("started")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_log_command_reaches_a_program_or_says_why_not() {
    let place = Place::new();
    let _node = serve(&place).await;
    place
        .overlane(["log", "debug", "--json"])
        .is_refused(2, "api/no_log");

    let layer = Logs::layer(&"warn".parse().expect("a filter"), Default::default());
    let _logging = tracing::subscriber::set_default(tracing_subscriber::registry().with(layer));
    tracing::info!(target: "shop", "too early");
    run_text(&place, &["log", "warn,shop=info"]);
    tracing::info!(target: "shop", "now visible");
    let lines = run_text(&place, &["log", "--lines"]);
    assert!(
        lines.contains("now visible") && !lines.contains("too early"),
        "{lines}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_dashboard_lists_the_problems_of_an_embedded_node() {
    let place = Place::new();
    let node = serve(&place).await;
    let other = open_test_node().await;
    let client = Client::of(&Home::at(place.home()));
    let problems = async || {
        let report: Value = client.get("/v1/health").await.expect("a report");
        let label =
            |problem: &Value| format!("{} {}", text(&problem["finding"]), text(&problem["step"]));
        let needs_action = |problem: &&Value| {
            problem["nature"] != "advice"
                && (problem["nature"] != "routine" || problem["next"].is_string())
        };
        let listed = report["problems"].as_array().into_iter().flatten();
        Vec::from_iter(listed.filter(needs_action).map(label))
    };
    node.join_ticket(&other.own_ticket().expect("a ticket"))
        .await
        .expect("joined");
    assert_eq!(problems().await, [""; 0]);

    node.message_to("self", "malformed").await.expect("sent");
    let message = node.receiver().recv().await.expect("a message");
    message.park("not an order").await.expect("parked");
    other.shutdown().await;
    eventually(|| node.links().is_empty() && node.peers()[0].last_error.is_some());
    assert_eq!(
        problems().await,
        ["bad peers", "warning parked", "warning links"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn doctor_finds_the_mail_holders_right_after_a_join() {
    let place = Place::new();
    let node = serve(&place).await;
    let other = open_test_node().await;
    node.join_ticket(&other.own_ticket().expect("a ticket"))
        .await
        .expect("joined");
    let report = run_text(&place, &["doctor"]);
    assert!(
        report.contains("1 mail holder; all mail is collected"),
        "{report}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_embedded_node_takes_a_renewed_delegation() {
    let (account, place) = (Place::new(), Place::new());
    let json = |place: &Place, line: &str| place.overlane(line.split(' ').chain(["--json"])).json();
    let id = json(&account, "init --kind secp256k1");
    json(
        &place,
        &format!(
            "init --listen 127.0.0.1:0 --delegated-by {}",
            text(&id["did_key"])
        ),
    );
    let renew = |days: u32| {
        let asked = json(&place, &format!("key request --days {days}"));
        let granted = json(
            &account,
            &format!("key delegate {} --days {days}", text(&asked["request"])),
        );
        json(
            &place,
            &format!("key accept {}", text(&granted["delegation"])),
        )
    };
    renew(2);
    let node = serve(&place).await;
    let accepted = renew(14);
    assert_eq!(accepted["live"], true, "{accepted}");
    assert_eq!(accepted["ends_ms"], node.delegatees().current().1);
}
