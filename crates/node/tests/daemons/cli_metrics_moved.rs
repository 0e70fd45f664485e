//! Every metric changes at least once, through normal use or through the fault that it reports.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use crate::support::{Place, Running, host, lose_an_answer};
use serde_json::{Value, json};

/// The maximum number of polls for an expected change. Each poll runs a process.
const LOOKS: usize = 3_000;

/// A daemon's initial samples, and the families that have changed since.
struct Watched<'p> {
    place: &'p Place,
    first: BTreeMap<String, String>,
    moved: BTreeSet<String>,
}

fn samples(place: &Place) -> BTreeMap<String, String> {
    let text = place.overlane(["metrics"]);
    assert_eq!(text.code, 0, "{text:?}");
    let samples = text.out.lines().filter(|line| !line.starts_with('#'));
    let samples = samples.filter_map(|line| line.rsplit_once(' '));
    samples
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// The family of a sample, as the page of metrics names it.
fn family(sample: &str, families: &BTreeSet<String>) -> String {
    let name = sample.split('{').next().unwrap_or(sample);
    let ends = ["_bucket", "_sum", "_count"];
    let of = ends.iter().find_map(|end| name.strip_suffix(end));
    let of = of.filter(|of| families.contains(*of)).unwrap_or(name);
    assert!(families.contains(of), "{sample} is not on the page");
    of.to_owned()
}

impl<'p> Watched<'p> {
    fn new(place: &'p Place) -> Self {
        Self {
            place,
            first: samples(place),
            moved: BTreeSet::new(),
        }
    }

    fn look(&mut self, families: &BTreeSet<String>) {
        let now = samples(self.place);
        let names: BTreeSet<_> = now.keys().chain(self.first.keys()).collect();
        for name in names {
            if now.get(name) != self.first.get(name) {
                self.moved.insert(family(name, families));
            }
        }
    }

    /// Polls until all of these families have changed.
    #[track_caller]
    fn until(&mut self, families: &BTreeSet<String>, wanted: &[&str]) {
        let missing = |moved: &BTreeSet<String>| -> Vec<String> {
            let names = wanted.iter().map(|name| format!("overlane_{name}"));
            names.filter(|name| !moved.contains(name)).collect()
        };
        for _ in 0..LOOKS {
            self.look(families);
            if missing(&self.moved).is_empty() {
                return;
            }
        }
        panic!("{:?} did not move", missing(&self.moved));
    }
}

/// Starts a daemon that gets write errors instead of `SIGXFSZ` once its file size is limited.
fn daemon(place: &Place, more: &[&str]) -> (Running, Value) {
    let mut command = Command::new("sh");
    let script = "trap '' XFSZ; exec \"$0\" \"$@\"";
    command.args([
        "-c",
        script,
        env!("CARGO_BIN_EXE_overlane"),
        "run",
        "--json",
    ]);
    command.args(more).env("OVERLANE_HOME", place.home());
    command.current_dir(place.dir.path()).stdin(Stdio::null());
    let mut running = Running::with_log(command, Stdio::null());
    let up = running.line();
    (running, up)
}

/// Makes all further file writes of the process fail.
fn fill_the_disk(of: &Running) {
    let pid = of.child.id().to_string();
    let mut prlimit = Command::new("prlimit");
    let done = prlimit.args(["--pid", &pid, "--fsize=0:0"]).status();
    let done = done.expect("prlimit is there");
    assert!(done.success());
}

/// Submits `count` sends to the local API at once, without waiting for them.
fn flood(place: &Place, to: &str, count: usize, hold: bool) -> UnixStream {
    let mut stream = UnixStream::connect(place.home().join("overlane.sock")).expect("it listens");
    let body =
        json!({"destination": to, "namespace": "text", "body": "00", "hold": hold}).to_string();
    let request = format!(
        "POST /v1/transactions HTTP/1.1\r\nHost: overlane\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    // Use one write, which the socket buffers whole even if the daemon does not read.
    let requests = request.repeat(count);
    stream.write_all(requests.as_bytes()).expect("asked");
    // Unread responses would stop the daemon from reading further requests.
    let mut responses = stream.try_clone().expect("a socket");
    std::thread::spawn(move || std::io::copy(&mut responses, &mut std::io::sink()));
    stream
}

#[test]
#[ignore = "slow"]
fn cli_each_metric_moves_with_its_event() {
    let page = Place::new().overlane(["metrics", "--page"]).out;
    let names = page.split('`').filter(|it| it.starts_with("overlane_"));
    let families: BTreeSet<String> = names.map(str::to_owned).collect();
    let (here, there, gone) = (Place::with_node(), Place::with_node(), Place::with_node());
    let config = here.home().join("config.toml");
    let mut text = fs::read_to_string(&config).expect("its configuration");
    // Nothing answers there.
    text += "\n[[ice.servers]]\nurl = \"stun:127.0.0.1:9\"\n";
    fs::write(&config, text).expect("written");
    let (sender, own) = daemon(&here, &[]);
    let (receiver, up) = daemon(
        &there,
        &[
            "--set",
            "api.listen=127.0.0.1:0",
            "--set",
            "queue.max_bytes=4096",
            "--set",
            "queue.max_failures=1",
        ],
    );
    let text = |of: &Value, name: &str| of[name].as_str().expect("text").to_owned();
    let (own, to) = (text(&own, "did"), text(&up, "did"));
    let (url, api) = (text(&up, "url"), text(&up, "api"));
    let (mut a, mut b) = (Watched::new(&here), Watched::new(&there));
    let run = |place: &Place, args: &[&str]| {
        let answer = place.overlane(args);
        assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
        answer
    };

    // An abandoned handshake, which times out while the test continues.
    let lost = Place::with_node();
    let proxy = TcpListener::bind("127.0.0.1:0").expect("a port");
    let by = format!("http://{}", proxy.local_addr().expect("bound"));
    run(&lost, &["peer", "add", &by]);
    let (mut dialler, _) = daemon(&lost, &[]);
    lose_an_answer(&proxy, &url);
    dialler.kill();

    // Links, the ring, and messages that are admitted, refused, and taken by nobody.
    run(&here, &["peer", "add", &url]);
    run(
        &here,
        &["transaction", &to, "hello", "--keep", "kept", "--no-hold"],
    );
    run(&here, &["transaction", "--signed", "kept"]);
    assert_ne!(
        here.overlane(["transaction", &own, "to itself", "--no-hold"])
            .code,
        0
    );
    let mut stranger = TcpStream::connect(host(&url)).expect("it listens");
    let garbage =
        "POST /v1/offer HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 4\r\n\r\nrust";
    stranger.write_all(garbage.as_bytes()).expect("asked");
    stranger.read_to_end(&mut Vec::new()).expect("answered");
    let mut stranger = TcpStream::connect(host(&api)).expect("it listens");
    let asked = format!(
        "GET /v1/status HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n",
        host(&api)
    );
    stranger.write_all(asked.as_bytes()).expect("asked");
    stranger.read_to_end(&mut Vec::new()).expect("refused");
    run(&here, &["key", "rotate"]);
    run(&here, &["share", config.to_str().expect("text")]);
    run(&here, &["group", "create", "team"]);
    let absent = gone.overlane(["id", "--json"]).json()["did_key"].clone();
    let absent = absent.as_str().expect("a key");
    a.until(
        &families,
        &[
            "uptime_seconds",
            "delegation_end_timestamp_seconds",
            "replay_events_total",
            "node_events_total",
            "sends_refused_total",
            "link_paths",
            "ice_servers",
            "links",
            "peers",
            "ring_neighbours",
            "lane_credit",
            "delegation_references",
            "place_confirmed_age_seconds",
            "references",
            "groups",
            "bound_current",
            "bound_high_water",
        ],
    );
    b.until(
        &families,
        &[
            "admitted_total",
            "not_admitted_total",
            "frames_refused_total",
            "offers_refused_total",
            "api_refused_total",
            "queue_messages",
            "queue_oldest_age_seconds",
            "delivery_events_total",
            "batch_answers",
            "batch_write_seconds",
            "durable_wait_seconds",
        ],
    );
    run(&here, &["send", &to, "unheard", "--live"]);
    a.until(&families, &["live_outgoing_total"]);
    b.until(&families, &["live_incoming_total"]);
    run(&here, &["send", absent, "for later", "--json"]);
    a.until(
        &families,
        &[
            "mail",
            "outbox_messages",
            "outbox_oldest_age_seconds",
            "outbox_destinations",
        ],
    );

    // One consumer misses its deadline, and another is still working.
    run(&here, &["send", &to, "second"]);
    for lease in ["1ms", "1h"] {
        run(
            &there,
            &["recv", "--count", "1", "--no-ack", "--lease", lease],
        );
    }
    b.until(
        &families,
        &["queue_parked_messages", "queue_leased_messages"],
    );

    // An application with a message in each queue, and a sender that it refuses.
    run(&there, &["app", "add", "billing", "--allow", absent]);
    for destination in ["self", absent] {
        let send = ["send", destination, "bill", "--namespace", "billing"];
        run(&there, &[&send[..], &["--wait", "0"]].concat());
    }
    let refused = here.overlane(["send", &to, "bill", "--namespace", "billing"]);
    assert_ne!(refused.code, 0, "{refused:?}");
    b.until(
        &families,
        &[
            "app_outbox_messages",
            "app_outbox_used_ratio",
            "app_queue_messages",
            "app_queue_used_ratio",
            "app_blocked_senders",
            "app_refused_messages_total",
        ],
    );

    // First a receiver whose application takes nothing, then one that is stalled.
    let noisy = Place::with_node();
    run(&noisy, &["peer", "add", &url]);
    let (_noisy, _) = daemon(&noisy, &[]);
    run(&noisy, &["health", "--wait", "60", "--links", "1"]);
    let waiting = flood(&noisy, &to, 250, false);
    b.until(
        &families,
        &["dispatch_held_high_water", "queue_blocked_senders"],
    );
    // A full queue holds no frame, so these move only while messages are being processed.
    for _ in 0..LOOKS {
        let _floods = [(); 4].map(|()| flood(&there, &own, 25, false));
        a.look(&families);
        let names = ["overlane_lane_untaken", "overlane_dispatch_held"];
        if names.iter().all(|name| a.moved.contains(*name)) {
            break;
        }
    }
    receiver.signal("-STOP");
    fs::write(here.dir.path().join("large"), vec![7; 40_000_000]).expect("written");
    let mut upload = here.command(["transaction", &to, "--file", "large", "--no-hold"]);
    let upload = upload.stdout(Stdio::null()).stderr(Stdio::null());
    let mut upload = upload.spawn().expect("started");
    a.until(
        &families,
        &[
            "lane_queued_frames",
            "lane_queued_bytes",
            "lane_in_flight",
            "pending_sends",
        ],
    );
    receiver.signal("-CONT");
    upload.kill().expect("ended");
    upload.wait().expect("its end");
    waiting.shutdown(std::net::Shutdown::Both).expect("closed");
    b.until(&families, &["links_not_opened_total"]);

    // Stores that cannot write. Each reports it on its next write.
    fill_the_disk(&sender);
    let _ = here.overlane(["group", "create", "other"]);
    let _ = here.overlane(["share", "kept"]);
    let _ = here.overlane([
        "transaction",
        &to,
        "--no-hold",
        "--class",
        "storage",
        "new stream",
    ]);
    a.until(
        &families,
        &["store_durable", "references_durable", "groups_durable"],
    );
    drop((sender, receiver));
    let (_sender, full) = daemon(&here, &["--set", "leaves.max=0"]);
    let refused = Place::with_node();
    let peers = format!("peers={}", full["url"].as_str().expect("a URL"));
    let _leaf = daemon(&refused, &["--leaf", "--set", &peers]);
    a.until(&families, &["bound_limit", "leaves_refused_total"]);

    // A node without links holds its own mail. Nothing else is written meanwhile, because the first
    // message leased the stream's sequence numbers.
    let alone = Place::with_node();
    let (holder, _) = daemon(&alone, &[]);
    run(&alone, &["send", absent, "held here", "--wait", "0"]);
    let mut c = Watched::new(&alone);
    fill_the_disk(&holder);
    let _held = flood(&alone, absent, 1, true);
    c.until(&families, &["mail_durable"]);

    // A failed queue store is unhealthy by itself, and the node still reports its state.
    let (failing, _) = daemon(&gone, &[]);
    let mut d = Watched::new(&gone);
    fill_the_disk(&failing);
    assert_eq!(gone.overlane(["send", &to, "lost", "--wait", "0"]).code, 4);
    d.until(&families, &["queues_durable", "healthy", "problems"]);
    for (command, code) in [("health", 1), ("doctor", 1), ("status", 0), ("bounds", 0)] {
        let answer = gone.overlane([command]);
        assert!(
            answer.code == code && answer.out.contains("the queue store failed"),
            "{answer:?}"
        );
    }

    let collector = Place::new();
    run(
        &collector,
        &["init", "--private", "--listen", "127.0.0.1:0"],
    );
    let _owner = daemon(&collector, &[]);
    let mut e = Watched::new(&collector);
    run(
        &collector,
        &["invite", "--uses", "2", "--shared", "--expires", "1h"],
    );
    e.until(&families, &["ticket_warnings"]);
    run(&collector, &["group", "create", "team"]);
    run(&collector, &["group", "subscribe", "team", "feed"]);
    // Without its group, a subscription's lag is unknown and has no sample.
    e.until(&families, &["subscription_lag_posts"]);
    run(&collector, &["group", "leave", "team", "--yes"]);
    e.until(&families, &["group_problems", "subscription_missed_posts"]);

    let moved: BTreeSet<_> = [&a, &b, &c, &d, &e]
        .into_iter()
        .flat_map(|it| &it.moved)
        .collect();
    // Takeovers and SQL need a database, so the PostgreSQL tests move those gauges.
    // The incidents of `scripts/checks/ops` assert these, most of which need a shifted clock.
    let by_incidents = [
        "bound_refuses",
        "clock_offset_seconds",
        "members",
        "outbox_expired_bytes",
        "queue_oldest_lease_seconds",
        "refused_nodes",
        "server",
    ]
    .map(|name| format!("overlane_{name}"));
    let still = families
        .iter()
        .filter(|it| !moved.contains(it) && *it != "overlane_active")
        // It is a constant.
        .filter(|it| *it != "overlane_build_info")
        .filter(|it| !by_incidents.contains(it))
        .filter(|it| !it.starts_with("overlane_sql_"));
    let still: Vec<_> = still.collect();
    assert!(still.is_empty(), "nothing here moves {still:?}");
}
