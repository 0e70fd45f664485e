//! Applications on real daemons: `app`, their tokens, and what the node reports about them.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::{FORGED, daemon_with, object, out, run, text};
use crate::support::{Pair, Place};

/// An HTTP client on the TCP port.
struct Caller {
    address: String,
    token: String,
}

impl Caller {
    fn open(&self, line: &str, body: &str) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).expect("connected");
        let Self { address, token } = self;
        let kind = match body.starts_with('{') {
            true => "Content-Type: application/json\r\n",
            false => "",
        };
        let request = format!(
            "{line} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n{kind}Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).expect("sent");
        stream
    }

    fn ask(&self, line: &str, body: &str) -> (u16, Value) {
        let (status, body) = read(self.open(line, body));
        (status, serde_json::from_str(&body).expect("JSON"))
    }

    #[track_caller]
    fn ok(&self, line: &str, body: &str) -> Value {
        let (status, answer) = self.ask(line, body);
        assert_eq!(status, 200, "{line}: {answer}");
        answer
    }
}

fn read(mut stream: TcpStream) -> (u16, String) {
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    (status.expect("a status"), body.to_owned())
}

#[test]
#[ignore = "slow"]
fn a_token_reaches_its_application_and_nothing_else() {
    let place = Place::with_node();
    let tokens = ["shop", "logs"].map(|name| object(&place, &format!("app add {name}")));
    let daemon = daemon_with(&place, "api.listen=127.0.0.1:0");
    let caller = |added: &Value| Caller {
        address: text(&daemon.up["api"]).replace("http://", ""),
        token: text(&added["token"]).to_owned(),
    };
    let (shop, logs) = (caller(&tokens[0]), caller(&tokens[1]));

    let line = logs.ok("POST /v1/messages?to=self&wait=90s", "secret");
    let order = shop.ok("POST /v1/messages?to=self&wait=90s", "order");
    shop.ok(
        "POST /v1/messages/batch?to=self&namespace=shop.eu&wait=90s",
        "a\nb",
    );
    let show = |sent: &Value| format!("GET /v1/outbox/{}", text(&sent["id"]));
    assert_eq!(shop.ok(&show(&order), "")["state"], "delivered");
    assert_eq!(shop.ask(&show(&line), "").0, 404);
    let leased = shop.ok("POST /v1/receive?max=9", "");
    let leased = leased["messages"].as_array().expect("a list");
    let texts: Vec<_> = leased.iter().map(|it| text(&it["text"])).collect();
    assert_eq!(texts, ["order", "a", "b"]);
    for route in ["POST /v1/extend?lease=1m", "POST /v1/nack", "POST /v1/ack"] {
        let lease = text(&leased[0]["lease"]);
        assert_eq!(logs.ok(route, lease)["settled"], 0, "{route}");
        assert_eq!(shop.ok(route, lease)["settled"], 1, "{route}");
    }

    let mut consumer = BufReader::new(logs.open("GET /v1/consumer", "")).lines();
    let opened = consumer.find_map(|it| serde_json::from_str::<Value>(&it.ok()?).ok());
    let opened = opened.expect("a consumer");
    let receive = format!("POST /v1/receive?consumer={}", text(&opened["consumer"]));
    assert_eq!(shop.ask(&receive, "").1["error"], "api/no_such_consumer");
    assert_eq!(logs.ok(&receive, "")["messages"][0]["text"], "secret");

    let call = shop.open(
        "POST /v1/request?to=self&namespace=shop.rpc&timeout=90s",
        "ping",
    );
    let request = shop.ok("POST /v1/receive?namespace=shop.rpc&wait=90s", "");
    let reply = format!("POST /v1/reply?id={}", text(&request["messages"][0]["id"]));
    assert_ne!(logs.ask(&reply, "forged").0, 200);
    shop.ok(&reply, "pong");
    let (status, body) = read(call);
    assert!(status == 200 && body.contains("pong"), "{body}");

    for route in [
        "POST /v1/messages?to=self&namespace=shopping",
        "POST /v1/request?to=self&namespace=logs",
        "POST /v1/receive?namespace=logs.*",
        "GET /v1/queue?namespace=text",
    ] {
        assert_eq!(shop.ask(route, "").1["error"], "app/forbidden", "{route}");
    }
    let own = "messages outbox consumer receive ack nack extend queue request reply openapi.json";
    let document = object(&place, "api --openapi");
    for (path, methods) in document["paths"].as_object().expect("paths") {
        let area = path.split('/').nth(2).unwrap_or_default();
        if !own.split(' ').any(|it| it == area) && !path.starts_with("/dashboard") {
            for method in methods.as_object().expect("methods").keys() {
                let route = format!("{} {}", method.to_uppercase(), path.replace("{id}", FORGED));
                assert_eq!(shop.ask(&route, "").0, 403, "{route}");
            }
        }
    }

    let renewed = caller(&object(&place, "app new-token shop"));
    assert_eq!(shop.ask("GET /v1/queue", "").0, 401);
    assert_eq!(object(&place, "app add shop")["token"], Value::Null);
    renewed.ok("GET /v1/queue", "");
    out(&place, "app remove shop");
    assert_eq!(renewed.ask("GET /v1/queue", "").0, 401);
    run(&place, "app remove shop --json").is_refused(2, "app/unknown");
    assert_eq!(object(&place, "status")["delivery"]["queue"]["messages"], 3);
}

#[test]
#[ignore = "slow"]
fn a_full_application_is_named_and_delays_no_other() {
    let pair = Pair::linked();
    for place in [&pair.here, &pair.there] {
        out(place, "app add logs --queue-max-bytes 64KiB");
        out(place, "app add billing");
    }
    let lines = format!("{}\n", "x".repeat(1_000)).repeat(100);
    assert_eq!(
        pair.send_lines(&lines, &["--namespace", "logs.web"]).code,
        0
    );
    pair.await_delivery(&pair.send(&["invoice", "--namespace", "billing.eu"])["id"]);
    let received = out(&pair.there, "recv --namespace billing.* --timeout 0");
    assert_eq!(received, "invoice\n");

    super::eventually(|| out(&pair.there, "health").contains("application logs is full"));
    let doctor = run(&pair.there, "doctor");
    assert!(
        doctor.code == 1 && doctor.out.contains("--namespace 'logs.*'"),
        "{doctor:?}"
    );
    let logs = &object(&pair.there, "app list")["apps"][1];
    assert_eq!(logs["blocked_senders"], json!([pair.sender.did()]));
    assert_eq!(logs["queue"]["max_bytes"], 65_536);
    assert!(out(&pair.there, "metrics").contains("overlane_app_blocked_senders{app=\"logs\"} 1"));
    let rest = out(
        &pair.there,
        "recv --namespace logs.* --count 100 --timeout 90",
    );
    assert_eq!(rest, lines);
}

#[test]
#[ignore = "slow"]
fn a_restore_keeps_an_application_and_its_allowed_senders() {
    let (old, new, sender) = (Place::with_node(), Place::new(), Place::with_node());
    let allowed = "09".repeat(20);
    let added = object(&old, &format!("app add billing --allow {allowed}"));
    let backup = old.dir.path().join("backup").display().to_string();
    assert_eq!(old.overlane(["backup", &backup]).code, 0);
    assert_eq!(new.overlane(["restore", &backup]).code, 0);
    assert_eq!(
        object(&new, "app list")["apps"][0]["allow"],
        json!([allowed])
    );
    run(&new, "app add billing.eu --json").is_refused(2, "app/invalid");

    let mut daemon = daemon_with(&new, "api.listen=127.0.0.1:0");
    let billing = Caller {
        address: text(&daemon.up["api"]).replace("http://", ""),
        token: text(&added["token"]).to_owned(),
    };
    let (_, refusal) = billing.ask("GET /v1/queue", "");
    assert_eq!(refusal["error"], "policy/suspended");
    out(&new, "restore --confirm");
    billing.ok("GET /v1/queue", "");
    assert_eq!(daemon.running.terminate(), Some(0));

    let pair = Pair::of(sender, new);
    let to = pair.receiver.did();
    run(&pair.here, &format!("send {to} no --namespace billing"));
    let single = run(
        &pair.here,
        &format!("transaction {to} no --namespace billing --class application --json"),
    );
    single.is_refused(3, "delivery/refused");
    let durable = format!("send {to} no --namespace billing --wait 90");
    assert!(run(&pair.here, &durable).out.contains("allowed sender"));
    pair.await_delivery(&pair.send(&["yes"])["id"]);
    assert_eq!(pair.drain(), "yes\n");
    let failed = object(&pair.here, "outbox list --failed");
    assert_eq!(failed["messages"][0]["problem"], "delivery/refused");
}

#[test]
#[ignore = "slow"]
fn a_token_that_is_limited_to_a_group_reaches_nothing_else() {
    let place = Place::with_node();
    let daemon = daemon_with(&place, "api.listen=127.0.0.1:0");
    let team = object(&place, "group create team")["group"].clone();
    out(&place, "group create board");
    run(&place, "app add feed --group nobody --json").is_refused(2, "api/no_such_group");
    let added = object(&place, "app add feed --group team");
    assert_eq!(added["groups"], json!([team]));
    drop(daemon);
    let daemon = daemon_with(&place, "api.listen=127.0.0.1:0");
    let feed = Caller {
        address: text(&daemon.up["api"]).replace("http://", ""),
        token: text(&added["token"]).to_owned(),
    };

    let (own, other) = (r#"{"group":"team"}"#, r#"{"group":"board"}"#);
    feed.ok(
        "POST /v1/groups/post",
        r#"{"group":"team","bodies":["6869"]}"#,
    );
    assert_eq!(
        feed.ok("POST /v1/groups/read", own)["posts"][0]["text"],
        "hi"
    );
    assert_eq!(feed.ok("POST /v1/groups/unsent", own)["posts"], json!([]));
    out(&place, "group subscribe board private");
    feed.ok(
        "POST /v1/groups/subscribe",
        r#"{"group":"team","name":"feed.all"}"#,
    );
    let leased = feed.ok("POST /v1/receive?namespace=feed.all&wait=90s", "");
    assert_eq!(leased["messages"][0]["text"], "hi");
    let subscriptions = feed.ok("GET /v1/groups/subscriptions", "");
    assert_eq!(
        subscriptions["subscriptions"].as_array().map(Vec::len),
        Some(1)
    );
    let listed = feed.ok("GET /v1/groups", "");
    assert_eq!(listed["groups"].as_array().map(Vec::len), Some(1));
    for (route, body) in [
        (
            "POST /v1/groups/post",
            r#"{"group":"board","bodies":["6869"]}"#,
        ),
        ("POST /v1/groups/read", other),
        ("POST /v1/groups/follow", other),
        ("POST /v1/groups/live?group=board", "hi"),
        ("GET /v1/groups/live?group=board", ""),
        ("GET /v1/groups/presence?group=board", ""),
        ("GET /v1/groups/who?group=board", ""),
        ("POST /v1/groups/refused", other),
        ("POST /v1/groups/unsent", other),
        ("POST /v1/groups/read", r#"{"group":"nobody"}"#),
        ("POST /v1/groups/post?group=board", "hi"),
        (
            "POST /v1/groups/subscribe",
            r#"{"group":"board","name":"feed.board"}"#,
        ),
        (
            "POST /v1/groups/subscribe",
            r#"{"group":"team","name":"other"}"#,
        ),
        ("POST /v1/groups/unsubscribe", r#"{"name":"private"}"#),
        ("POST /v1/receive?namespace=private", ""),
        ("POST /v1/groups/invite", own),
        ("POST /v1/groups/leave", own),
        ("POST /v1/messages?to=self", "hi"),
        ("GET /v1/status", ""),
    ] {
        assert_eq!(feed.ask(route, body).1["error"], "app/forbidden", "{route}");
    }

    // A new declaration takes effect at once, and ends a stream of the former group.
    let mut stream = BufReader::new(feed.open("POST /v1/groups/follow", own)).lines();
    assert!(stream.any(|line| line.is_ok_and(|line| line.contains("\"hi\""))));
    let mut presence = BufReader::new(feed.open("GET /v1/groups/presence?group=team", "")).lines();
    assert!(presence.any(|line| line.is_ok_and(|line| line.contains("\"current\""))));
    let mut live = BufReader::new(feed.open("GET /v1/groups/live?group=team", "")).lines();
    assert!(live.any(|line| line.is_ok_and(|line| line.is_empty())));
    feed.ok("POST /v1/groups/live?group=team", "now");
    assert!(live.any(|line| line.is_ok_and(|line| line.contains("\"now\""))));
    assert!(out(&place, "app add feed --group board --messages").contains("feed.all"));
    assert!(
        place
            .overlane(["doctor"])
            .out
            .contains("group unsubscribe feed.all")
    );
    assert_eq!(feed.ask("POST /v1/groups/read", own).0, 403);
    feed.ok("POST /v1/groups/read", other);
    feed.ok("POST /v1/messages?to=self", "hi");
    assert!(stream.all(|line| line.is_ok_and(|line| !line.contains("\"hi\""))));
    assert!(presence.chain(live).all(|line| line.is_ok()));
}
