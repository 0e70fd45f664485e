//! Live messages through the command line and HTTP, with real daemons.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};
use std::time::Duration;

use overlane_node::live::{BODY_MAX_BYTES, LISTENER_MESSAGES_MAX};
use serde_json::{Value, json};

use crate::cli_delivery::{daemon_with, object, out, run};
use crate::support::{Pair, Place, Running, eventually, host, text};

const PATIENCE: Duration = Duration::from_secs(90);

const WITH_HEARTBEAT: &str = "namespace=text&heartbeat=1s";

/// A response whose head has arrived.
struct Response {
    status: u16,
    body: BufReader<Box<dyn Read>>,
}

impl Response {
    fn to(mut stream: impl Read + Write + 'static, head: &str, body: &[u8]) -> Self {
        let head = format!("{head}Content-Length: {}\r\n\r\n", body.len());
        let request = [head.as_bytes(), body].concat();
        stream.write_all(&request).expect("sent");
        let mut response = Self {
            status: 0,
            body: BufReader::new(Box::new(stream)),
        };
        let first = response.line();
        response.status = first.split(' ').nth(1).expect("a status").parse().unwrap();
        while !response.line().trim().is_empty() {}
        response
    }

    /// Empty at the end.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.body.read_line(&mut line).expect("a line");
        line
    }

    fn json(&mut self) -> Value {
        let line = self.line();
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line:?}"))
    }

    #[track_caller]
    fn assert_refused(mut self, status: u16, code: &str) {
        let refusal = self.json();
        assert_eq!((self.status, text(&refusal["error"])), (status, code));
    }
}

/// `headers` are whole lines.
fn call(place: &Place, route: &str, headers: &str, body: &[u8]) -> Response {
    let stream = UnixStream::connect(place.home().join("overlane.sock")).expect("it listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    Response::to(stream, &format!("{route} HTTP/1.0\r\n{headers}"), body)
}

fn post(place: &Place, query: &str, body: impl AsRef<[u8]>) -> Response {
    call(place, &format!("POST /v1/live?{query}"), "", body.as_ref())
}

#[track_caller]
fn send(place: &Place, query: &str, body: impl AsRef<[u8]>) {
    let mut response = post(place, query, body);
    assert_eq!((response.status, response.json()), (200, json!({})));
}

#[track_caller]
fn listen(place: &Place, query: &str) -> Response {
    let response = call(place, &format!("GET /v1/live?{query}"), "", b"");
    assert_eq!(response.status, 200);
    response
}

/// Starts `recv --live`, and returns once its listener is in effect.
fn recv(place: &Place, options: &str) -> Child {
    let line = format!("recv --live --verbose {options}");
    let mut command = place.command(line.split_whitespace());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("a process");
    let mut notice = String::new();
    let mut notices = BufReader::new(child.stderr.as_mut().expect("its notices"));
    notices.read_line(&mut notice).expect("a notice");
    assert!(notice.starts_with("listening"), "{notice}");
    child
}

fn number(message: &Value) -> u64 {
    text(&message["text"]).trim().parse().expect("a number")
}

/// Reads messages that are numbered from 0, checks that each gap is counted, and returns how many came.
fn read_up_to(last: u64, mut next: impl FnMut() -> Value) -> usize {
    let mut expected = 0;
    let mut received = 0;
    while expected <= last {
        let message = next();
        expected += message["missed"].as_u64().expect("a count");
        assert_eq!(number(&message), expected, "{message}");
        expected += 1;
        received += 1;
    }
    received
}

/// Sends numbered messages to the node itself. A second listener proves that each has arrived before the next leaves.
fn send_to_itself(place: &Place, count: u64, bytes: usize) {
    let mut fast = listen(place, "namespace=text");
    for sent in 0..count {
        send(place, "to=self", format!("{sent:bytes$}"));
        assert_eq!(number(&fast.json()), sent);
    }
}

fn to_receiver(pair: &Pair) -> String {
    format!("to={}", pair.receiver.did())
}

/// Sends rising numbers until one arrives, and returns that one.
fn send_until_received(pair: &Pair, listener: &mut Response, next: &mut u64) -> u64 {
    loop {
        send(&pair.here, &to_receiver(pair), next.to_string());
        *next += 1;
        // The listener's heartbeat ends each wait.
        match listener.line().trim() {
            "" => assert!(*next < 200, "nothing arrives"),
            line => return number(&serde_json::from_str(line).expect("JSON")),
        }
    }
}

#[test]
fn cli_a_live_message_reaches_every_listener_and_no_queue() {
    let pair = Pair::linked();
    let (from, to) = (pair.sender.did(), pair.receiver.did());
    out(&pair.there, &format!("contact add ann {from}"));
    assert_eq!(object(&pair.there, "status")["live"], Value::Null);
    assert!(!out(&pair.there, "status").contains("live messages"));

    let bare = recv(&pair.there, "--namespace pose --count 2");
    let named = recv(&pair.there, "--namespace pose --count 1 --from ann --json");
    let other = recv(&pair.there, "--count 1 --timeout 100ms");
    let mut http = listen(&pair.there, "namespace=pose");
    let accept = "Accept: text/event-stream\r\n";
    let mut events = call(&pair.there, "GET /v1/live?namespace=pose", accept, b"");
    let sent = object(&pair.here, &format!("send {to} --live --namespace pose up"));
    assert_eq!((text(&sent["to"]), &sent["bytes"]), (to, &json!(2)));
    let query = format!("to={to}&namespace=pose&skipped=3");
    send(&pair.here, &query, [0xff, 0]);

    let first = http.json();
    let stream = first["stream"].as_u64().expect("a stream");
    assert_eq!(
        first,
        json!({"from": from, "from_name": "ann", "bytes": 2, "text": "up", "missed": 0, "stream": stream, "index": 0})
    );
    let second = http.json();
    assert_eq!(
        (text(&second["hex"]), &second["missed"]),
        ("ff00", &json!(3))
    );
    let event = events.line();
    let data = event.strip_prefix("data: ").expect("an event");
    assert_eq!(serde_json::from_str::<Value>(data).expect("JSON"), first);
    let [bare, named, other] = [bare, named, other].map(|child| child.wait_with_output().unwrap());
    assert_eq!(bare.stdout, b"up\n\xff\0\n");
    assert_eq!(bare.stderr, b"note: missed 3 live messages\n");
    assert_eq!(
        serde_json::from_slice::<Value>(&named.stdout).unwrap(),
        first
    );
    assert_eq!(
        [bare, named, other].map(|ended| ended.status.code()),
        [0, 0, 1].map(Some)
    );

    assert_eq!(out(&pair.there, "recv --timeout 0"), "");
    assert_eq!(object(&pair.here, "status")["live"]["outgoing"]["sent"], 2);
    assert!(out(&pair.there, "status").contains("2 received"));
    let counts = call(&pair.there, "GET /v1/live", "", b"").json();
    assert_eq!(counts["incoming"], json!({"received": 2, "lost": 3}));
    let received = "overlane_live_incoming_total{event=\"received\"} 2";
    assert!(out(&pair.there, "metrics").contains(received));
}

#[test]
#[cfg(target_os = "linux")]
fn cli_a_reader_of_the_latest_skips_the_backlog_and_ends_with_its_pipe() {
    const SENT: u64 = 30;
    // On a busy machine, the command may not have read everything from the daemon when its reader begins.
    eventually(|| {
        let place = Place::with_node();
        let _daemon = place.daemon();
        let mut socket = listen(&place, "namespace=text&latest=true");
        let mut command = recv(&place, "--latest --json");
        send_to_itself(&place, SENT, 0);
        let received = read_up_to(SENT - 1, || socket.json());
        assert!(received <= 2, "{received}");
        let mut printed = BufReader::new(command.stdout.take().expect("its output")).lines();
        let next = || serde_json::from_str(&printed.next().unwrap().unwrap()).expect("JSON");
        let received = read_up_to(SENT - 1, next);
        drop(printed);
        eventually(|| command.try_wait().expect("its state").is_some());
        received <= SENT as usize / 2
    });
}

#[test]
fn cli_bad_live_input_is_refused_with_its_remedy() {
    let place = Place::with_node();
    for command in [
        "send self --live x",
        "send self --live --lines",
        "recv --live",
    ] {
        run(&place, &format!("{command} --json")).is_refused(5, "api/not_running");
    }
    let _daemon = place.daemon();
    for command in [
        "send self --live x --id 7",
        "send self --wait 5 --live x",
        "send --all --live x",
        "recv --live --no-ack",
        "recv --live --exec cat",
        "recv --live --timeout 0",
    ] {
        let refused = run(&place, command);
        assert!(
            refused.code == 2 && refused.err.contains("omit"),
            "{refused:?}"
        );
    }
    let large = "x".repeat(BODY_MAX_BYTES + 1);
    run(&place, &format!("send self --live {large} --json")).is_refused(2, "live/too_large");
    let lines = ["send", "self", "--live", "--lines", "--json"];
    let refused = place.overlane_reading(lines, format!("a\n{large}\nb\n").as_bytes());
    assert_eq!(refused.is_refused(2, "live/too_large")["accepted"], 1);
    assert_eq!(run(&place, "send nobody --live x").code, 2);
    run(&place, "recv --live --namespace pose.* --json").is_refused(2, "live/wildcard");

    for body in [large.clone(), large.repeat(100)] {
        post(&place, "to=self", body).assert_refused(413, "live/too_large");
    }
    post(&place, "to=self&reach=true", "x").assert_refused(400, "api/bad_request");
    post(&place, "to=self&wait=1s", "x").assert_refused(400, "api/bad_request");
    for query in ["namespace=text&heartbeat=0", "from=self"] {
        call(&place, &format!("GET /v1/live?{query}"), "", b"")
            .assert_refused(400, "api/bad_request");
    }
    let mut listener = listen(&place, WITH_HEARTBEAT);
    assert_eq!(listener.line(), "\n");
    send(&place, "to=self", vec![0; BODY_MAX_BYTES]);
    let line = std::iter::repeat_with(|| listener.line()).find(|line| line != "\n");
    assert!(line.expect("a line").len() > 6 * BODY_MAX_BYTES);
}

#[test]
fn cli_a_token_sends_and_listens_only_in_its_application() {
    let place = Place::with_node();
    let token = object(&place, "app add game")["token"].clone();
    let daemon = daemon_with(&place, "api.listen=127.0.0.1:0");
    let address = host(text(&daemon.up["api"]));
    let confined = |route: &str| {
        let stream = TcpStream::connect(address).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let token = text(&token);
        let head =
            format!("{route} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n");
        Response::to(stream, &head, b"")
    };
    for route in [
        "GET /v1/live",
        "GET /v1/live?namespace=text",
        "POST /v1/live?to=self",
        "POST /v1/live?to=self&namespace=gamer",
        "POST /v1/live?to=self&namespace=text&reach=true",
    ] {
        confined(route).assert_refused(403, "app/forbidden");
    }
    let mut own = confined("GET /v1/live?namespace=game");
    let mut unconfined = listen(&place, "namespace=game");
    assert_eq!(confined("POST /v1/live?to=self&namespace=game").status, 200);
    assert_eq!(own.json()["text"], "");
    assert_eq!(unconfined.json()["text"], "");

    out(&place, "app new-token game");
    send(&place, "to=self&namespace=game", "secret");
    assert_eq!(unconfined.json()["text"], "secret");
    assert_eq!(own.line(), "");
    confined("GET /v1/live?namespace=game").assert_refused(401, "api/no_token");
}

#[test]
#[ignore = "slow"]
fn cli_a_block_stops_live_messages_at_once_and_health_says_why() {
    let pair = Pair::linked();
    let (from, to) = (pair.sender.did(), pair.receiver.did());
    let mut listener = listen(&pair.there, WITH_HEARTBEAT);
    let mut next = 0;
    send_until_received(&pair, &mut listener, &mut next);
    let mut listener = listen(&pair.there, WITH_HEARTBEAT);

    out(&pair.there, &format!("contact block {from}"));
    // The session is still open here, and the destination ignores it.
    eventually(|| {
        let sent = run(&pair.here, &format!("send {to} --live blocked --json"));
        assert!(matches!(sent.code, 0 | 3), "{sent:?}");
        sent.code == 3
    });
    post(&pair.here, &to_receiver(&pair), "blocked").assert_refused(403, "live/refused");
    let refused = run(&pair.here, &format!("send {to} --live blocked --json"));
    assert_eq!(refused.json()["error"], "live/refused", "{refused:?}");
    assert!(out(&pair.here, "health").contains("live/refused"));
    let checks = call(&pair.here, "GET /v1/checks", "", b"").json();
    let mut checks = checks["checks"].as_array().expect("a list").iter();
    let check = checks
        .find(|check| check["step"] == "live")
        .expect("a check");
    assert_eq!(
        [&check["finding"], &check["nature"]],
        ["warning", "routine"]
    );

    out(&pair.there, &format!("contact unblock {from}"));
    eventually(|| run(&pair.here, &format!("send {to} --live 1000")).code == 0);
    let mut lines = std::iter::repeat_with(|| listener.line()).take(90);
    let line = lines.find(|line| line.contains("blocked") || line.contains("\"1000\""));
    assert!(line.expect("a message").contains("\"1000\""));
}

#[test]
#[ignore = "slow"]
fn cli_live_messages_resume_in_order_after_a_kill_of_either_end() {
    let mut pair = Pair::of(Place::with_node(), Place::with_fixed_port());
    let mut listener = listen(&pair.there, WITH_HEARTBEAT);
    let mut next = 0;
    let first = send_until_received(&pair, &mut listener, &mut next);

    pair.sender.running.kill();
    pair.sender = pair.here.daemon();
    let restarted = next;
    let mut last = first;
    while last < restarted {
        let received = send_until_received(&pair, &mut listener, &mut next);
        assert!(received > last);
        last = received;
    }

    let command = recv(&pair.there, "--json");
    pair.receiver.running.kill();
    let ended = command.wait_with_output().expect("its end");
    assert_eq!(ended.status.code(), Some(5));
    let mut rest = std::iter::repeat_with(|| listener.line()).take_while(|line| !line.is_empty());
    last = rest.by_ref().fold(last, |last, line| {
        serde_json::from_str(&line).map_or(last, |message| number(&message))
    });
    pair.receiver = pair.there.daemon();
    let mut listener = listen(&pair.there, WITH_HEARTBEAT);
    assert!(send_until_received(&pair, &mut listener, &mut next) > last);
    assert_eq!(pair.receiver.running.terminate(), Some(0));
}

#[test]
#[ignore = "slow"]
fn cli_a_pipe_of_live_lines_outlasts_its_peer_and_its_node() {
    let mut pair = Pair::of(Place::with_node(), Place::with_fixed_port());
    let to = pair.receiver.did().to_owned();
    pair.receiver.running.terminate();
    run(&pair.here, &format!("send {to} --live x --json")).is_refused(5, "live/offline");

    let mut command = pair
        .here
        .command(["send", &to, "--live", "--lines", "--json"]);
    command.stdin(Stdio::piped());
    let mut pipe = Running::of(command);
    let mut input = pipe.child.stdin.take().expect("its input");
    writeln!(input, "dropped").expect("written");
    eventually(|| object(&pair.here, "status")["live"]["outgoing"]["offline"] == 1);
    pair.receiver = pair.there.daemon();
    let mut listener = listen(&pair.there, WITH_HEARTBEAT);
    let mut write_until_received = |body: &str| {
        eventually(|| {
            write!(input, "{body}\r\n").expect("written");
            let line = listener.line();
            assert!(!line.contains("dropped"), "{line}");
            line.contains(&format!("\"{body}\""))
        });
    };
    write_until_received("fresh");
    pair.sender.running.kill();
    pair.sender = pair.here.daemon();
    write_until_received("restarted");

    drop(input);
    assert!(pipe.line()["accepted"].as_u64() >= Some(3));
    assert!(pipe.child.wait().expect("its end").success());
    assert!(pipe.log().contains("lines are dropped until"));
}

#[test]
#[ignore = "slow"]
fn cli_a_fast_producer_of_live_lines_builds_no_backlog() {
    const LINES: u64 = 200_000;
    let place = Place::with_node();
    let _daemon = place.daemon();
    let mut listener = listen(&place, "namespace=text");
    let input: String = (0..LINES).map(|line| format!("{line}\n")).collect();
    let lines = ["send", "self", "--live", "--lines", "--json"];
    let totals = place.overlane_reading(lines, input.as_bytes()).json();
    let [accepted, skipped] = ["accepted", "skipped"].map(|name| totals[name].as_u64().unwrap());
    assert!(skipped > 0 && accepted + skipped == LINES, "{totals}");
    read_up_to(LINES - 1, || listener.json());
}

#[test]
#[ignore = "slow"]
fn cli_a_slow_reader_gets_the_newest_live_messages() {
    const SENT: u64 = 2_000;
    let place = Place::with_node();
    let daemon = daemon_with(&place, "api.listen=127.0.0.1:0");
    let mut socket = listen(&place, "namespace=text");
    let mut command = recv(&place, "--json");
    send_to_itself(&place, SENT, 0);
    let received = read_up_to(SENT - 1, || socket.json());
    assert!(received <= 2 * LISTENER_MESSAGES_MAX, "{received}");
    let mut printed = BufReader::new(command.stdout.take().expect("its output")).lines();
    let next = || serde_json::from_str(&printed.next().unwrap().unwrap()).expect("JSON");
    let received = read_up_to(SENT - 1, next);
    assert!(received <= 2 * LISTENER_MESSAGES_MAX, "{received}");
    command.kill().expect("killed");
    command.wait().expect("its end");

    // On TCP, the client's own receive buffer holds some more.
    let address = host(text(&daemon.up["api"]));
    let token = std::fs::read_to_string(place.home().join("api.token")).expect("a token");
    let token = token.trim();
    let head = format!(
        "GET /v1/live?namespace=text HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n"
    );
    let mut tcp = Response::to(TcpStream::connect(address).expect("it listens"), &head, b"");
    send_to_itself(&place, SENT, 2_000);
    let received = read_up_to(SENT - 1, || tcp.json());
    assert!(
        !cfg!(target_os = "linux") || received <= 4 * LISTENER_MESSAGES_MAX,
        "{received}"
    );
}
