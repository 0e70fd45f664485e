//! The SQL functions against real daemons.

mod apps;
mod faults;

use std::time::Duration;

use overlane_storage_postgres::Session;
use overlane_storage_postgres::testkit::TestDatabase;
use serde_json::Value;

use super::{becomes, eventually, ok};
use crate::support::{Daemon, Place, Running};

const OFFLINE: &str = "0909090909090909090909090909090909090909";

/// A node with embedded stores.
struct Peer {
    daemon: Daemon,
    place: Place,
}

/// A node in PostgreSQL, and an application's connection.
struct Service {
    daemon: Option<Daemon>,
    did: String,
    place: Place,
    sql: Session,
    database: TestDatabase,
}

/// The ids in the `outbox` or the `queue`.
fn listed(place: &Place, queue: &str) -> Vec<String> {
    let list = ok(place, &format!("{queue} list --json")).json();
    let id = |message: &Value| message["id"].as_str().expect("an id").to_owned();
    list["messages"]
        .as_array()
        .expect("a list")
        .iter()
        .map(id)
        .collect()
}

fn recv(place: &Place, count: usize) -> Vec<String> {
    let received = ok(place, &format!("recv --count {count} --timeout 90s"));
    received.out.lines().map(str::to_owned).collect()
}

impl Peer {
    fn new() -> Self {
        let place = Place::with_node();
        let daemon = place.daemon();
        Self { daemon, place }
    }

    fn send(&self, to: &Service, namespace: &str, lines: &str) {
        let args = ["send", &to.did, "--lines", "--namespace", namespace];
        let sent = self.place.overlane_reading(args, lines.as_bytes());
        assert_eq!(sent.code, 0, "{sent:?}");
    }

    fn wait_delivered(&self) {
        eventually(|| listed(&self.place, "outbox").is_empty());
    }
}

impl Service {
    fn new() -> Self {
        let database = TestDatabase::create();
        Self {
            daemon: None,
            did: String::new(),
            place: Place::with_node(),
            sql: database.session(),
            database,
        }
    }

    /// Stops the daemon if it runs, and starts it with these settings.
    fn start(&mut self, peers: &[&Peer], settings: &[&str]) {
        self.stop();
        let peers: Vec<_> = peers.iter().map(|peer| peer.daemon.url()).collect();
        let mut command = self.place.command(["run", "--json"]);
        command
            .args(settings.iter().map(|setting| format!("--set={setting}")))
            .env("OVERLANE_POSTGRES_URL", self.database.url())
            .env("OVERLANE_PEERS", peers.join(","));
        let mut running = Running::with_log(command, std::process::Stdio::inherit());
        let up = becomes(&mut running, "active");
        let daemon = Daemon { running, up };
        self.did = daemon.did().to_owned();
        self.daemon = Some(daemon);
    }

    fn stop(&mut self) {
        if let Some(mut daemon) = self.daemon.take() {
            assert_eq!(daemon.running.terminate(), Some(0));
        }
    }

    /// The first column, which is text.
    fn query(&mut self, sql: &str) -> Vec<String> {
        let rows = self.sql.query(sql, &[]).expect("rows");
        rows.iter().map(|row| row.get(0)).collect()
    }

    fn holds(&mut self, condition: &str) -> bool {
        self.query(&format!("SELECT (({condition}) IS TRUE)::text")) == ["true"]
    }

    /// Receives and acknowledges until it has at least `count` messages.
    fn consume(&mut self, count: usize) -> Vec<String> {
        const SQL: &str = "WITH batch AS MATERIALIZED (SELECT * FROM overlane.receive('jobs', 4096))
            SELECT convert_from(body, 'UTF8'), (SELECT overlane.ack_all(array_agg(id)) FROM batch) FROM batch";
        self.sql.batch("LISTEN overlane").expect("listening");
        let mut bodies = self.query(SQL);
        while bodies.len() < count {
            let notified = self.sql.wait_notification(Duration::from_secs(90));
            assert!(notified.expect("a connection"), "no notification");
            bodies.extend(self.query(SQL));
        }
        bodies
    }

    fn send(&mut self, to: &str, arguments: &str) -> String {
        self.query(&format!(
            "SELECT overlane.send_text('{to}', {arguments})::text"
        ))
        .remove(0)
    }

    /// Waits for a send's final state, and returns it with its problem.
    fn outcome(&mut self, ticket: &str) -> String {
        eventually(|| self.holds(&format!("(overlane.send_status({ticket})).final")));
        self.query(&format!(
            "SELECT concat_ws(' ', state, problem) FROM overlane.send_status({ticket})"
        ))
        .remove(0)
    }
}

const JOBS: &str = "postgres.namespaces=jobs";

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_namespace_goes_either_to_sql_or_to_recv() {
    let (peer, mut service) = (Peer::new(), Service::new());
    service.start(&[&peer], &[JOBS]);
    let mut recv = service.place.start(["recv", "--json"]);
    let large = "x".repeat(100_000);
    peer.send(&service, "jobs", &format!("a\n\n{large}\n"));
    peer.send(&service, "text", "b\n");
    assert_eq!(recv.line()["text"], "b");
    assert_eq!(service.consume(3), ["a", "", &large]);
    let refused = service
        .place
        .overlane(["recv", "--json", "--namespace", "jobs"]);
    refused.is_refused(2, "delivery/routed_to_sql");
    let listed = service.place.overlane(["queue", "list", "--parked"]);
    assert!(listed.err.contains("overlane.parked()"), "{}", listed.err);

    // A daemon without the setting, such as a new standby, keeps the route.
    service.start(&[&peer], &[]);
    let recv = ["recv", "--json", "--namespace", "jobs", "--timeout", "0"];
    service
        .place
        .overlane(recv)
        .is_refused(2, "delivery/routed_to_sql");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn crash_between_moving_and_acknowledging_repeats_no_message() {
    for routed in [true, false] {
        let (peer, mut service) = (Peer::new(), Service::new());
        service.start(&[&peer], &[]);
        peer.send(&service, "jobs", "moved\nwaiting\n");
        peer.wait_delivered();
        let id = listed(&service.place, "queue").remove(0);
        service.stop();
        let moved = format!(
            "SELECT overlane_node.sql_route('{{jobs}}', 5);
            SELECT overlane_node.sql_append(1, '{{{id}}}', '{{{OFFLINE}}}', '{{0}}', '{{0}}', '{{NULL}}', '{{moved}}')"
        );
        service.sql.batch(&moved).expect("a batch");
        assert_eq!(service.consume(1), ["moved"]);
        if routed {
            service.start(&[], &[JOBS]);
            assert_eq!(service.consume(1), ["waiting"]);
        } else {
            service.start(&[], &["postgres.namespaces=[]"]);
            assert_eq!(recv(&service.place, 1), ["waiting"]);
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn crash_in_the_sql_bridge_repeats_and_skips_no_send() {
    let (peer, mut service) = (Peer::new(), Service::new());
    service.start(&[&peer], &[]);
    let (mut slow, to) = (service.database.session(), peer.daemon.did());
    slow.batch(&format!("BEGIN; SELECT overlane.send_text('{to}', 'late')"))
        .expect("a send");
    let early = service.send(to, "'early'");
    assert_eq!(service.outcome(&early), "delivered");
    service.stop();
    let forget =
        "UPDATE overlane_node.sql_sends SET state = 'pending', body = 'early', ended = NULL";
    service.sql.batch(forget).expect("an update");
    service.start(&[&peer], &[]);
    assert_eq!(service.outcome(&early), "delivered");
    slow.batch("COMMIT").expect("a commit");
    assert_eq!(recv(&peer.place, 2), ["early", "late"]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_sender_that_fills_its_share_of_the_table_holds_up_no_other() {
    const COUNT: usize = 40_000;
    let (heavy, light, mut service) = (Peer::new(), Peer::new(), Service::new());
    service.start(&[&heavy, &light], &[JOBS]);
    let numbers: Vec<_> = (0..COUNT).map(|number| number.to_string()).collect();
    heavy.send(&service, "jobs", &numbers.join("\n"));
    heavy.wait_delivered();
    light.send(&service, "jobs", "light\n");
    eventually(|| service.holds("SELECT count(*) = 2 FROM overlane.backlog()"));
    assert!(service.holds("SELECT max(messages) <= 32768 + 4096 FROM overlane.backlog()"));
    let mut bodies = service.consume(COUNT + 1);
    bodies.retain(|body| body != "light");
    assert!(bodies == numbers);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn an_application_learns_how_each_send_ended() {
    let (peer, mut service) = (Peer::new(), Service::new());
    let small = ["outbox.max_bytes=65536"];
    service.start(&[&peer], &small);
    let to = peer.daemon.did();
    // A send from before the bridge's start could have been submitted already, and would expire as unconfirmed.
    let ready = service.send(to, "'ready'");
    assert_eq!(service.outcome(&ready), "delivered");
    assert_eq!(recv(&peer.place, 1), ["ready"]);
    let taken = service
        .place
        .overlane(["send", to, "first", "--id", "taken"]);
    assert_eq!(taken.code, 0, "{taken:?}");
    service.sql.batch("BEGIN").expect("a transaction");
    let tickets = [
        service.send(to, "repeat('x', 70000)"),
        service.send(to, "'second'"),
        service.send(to, "'other', key => 'taken'"),
        service.send(to, "'overdue', ttl => '1 ms'"),
        service.send(OFFLINE, "'lost', ttl => '1 s'"),
        service.send(to, "'third'"),
    ];
    service
        .sql
        .batch("SELECT pg_sleep(0.01); COMMIT")
        .expect("a commit");
    let outcomes = tickets.map(|ticket| service.outcome(&ticket));
    assert_eq!(
        outcomes[..4],
        [
            "rejected delivery/outbox_full",
            "delivered",
            "rejected delivery/key_reused",
            "expired"
        ]
    );
    assert!(outcomes[4].starts_with("expired"), "{outcomes:?}");
    assert_eq!(recv(&peer.place, 3), ["first", "second", "third"]);
    assert!(service.holds("SELECT count(*) = 4 FROM overlane.failed_sends()"));

    // The outcome of a send that is in the outbox is still recorded after a restart.
    let queued = service.send(OFFLINE, "'cancelled'");
    let id =
        format!("SELECT message_id FROM overlane.send_status({queued}) WHERE state = 'queued'");
    eventually(|| !service.query(&id).is_empty());
    service.start(&[], &small);
    let id = service.query(&id).remove(0);
    assert_eq!(service.place.overlane(["outbox", "cancel", &id]).code, 0);
    assert!(service.outcome(&queued).starts_with("cancelled"));
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_full_outbox_refuses_sql_sends_until_it_drains() {
    let (mut peer, other, mut service) = (Peer::new(), Peer::new(), Service::new());
    let to = peer.daemon.did().to_owned();
    assert_eq!(peer.daemon.running.terminate(), Some(0));
    service.start(&[&other], &["outbox.max_bytes=65536"]);
    service.query(&format!("SELECT overlane.send_text('{to}', rpad(n::text, 1000))::text FROM generate_series(1, 200) n"));
    eventually(|| service.holds("EXISTS (SELECT FROM overlane_node.sql_congested)"));
    let refused = service
        .database
        .session()
        .batch(&format!("SELECT overlane.send('{to}', '')"));
    assert!(refused.is_err_and(|error| error.to_string().contains("delivery/outbox_full")));
    let unaffected = service.send(other.daemon.did(), "'hello'");
    assert_eq!(service.outcome(&unaffected), "delivered");

    peer.daemon = peer.place.daemon();
    assert_eq!(
        service
            .place
            .overlane(["peer", "add", peer.daemon.url()])
            .code,
        0
    );
    let expected: Vec<_> = (1..=200).map(|number| format!("{number:<1000}")).collect();
    assert!(recv(&peer.place, 200) == expected);
    eventually(|| !service.holds("EXISTS (SELECT FROM overlane_node.sql_congested)"));
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn sql_sends_outlast_a_week_without_their_node_unless_they_may_have_left() {
    const A_WEEK_PASSES: &str = "UPDATE overlane_node.sql_sends \
        SET sent_at = sent_at - interval '8 days', expires_at = expires_at - interval '8 days' WHERE state = 'pending'";
    let peer = Peer::new();
    let mut service = Service::new();
    service.start(&[&peer], &["outbox.max_bytes=65536"]);
    service.query(&format!("SELECT overlane.send_text('{OFFLINE}', rpad(n::text, 1000))::text FROM generate_series(1, 200) n"));
    eventually(|| service.holds("EXISTS (SELECT FROM overlane_node.sql_congested)"));
    eventually(|| service.holds("SELECT ticket = 0 FROM overlane_node.sql_submitted"));
    service.stop();
    let waited = service.send(peer.daemon.did(), "'waited'");
    // The node returned after a week, and was stopped during its first batch.
    let interrupted = format!(
        "{A_WEEK_PASSES}; UPDATE overlane_node.sql_submitted SET ticket = {waited} - 1, since = now()"
    );
    service.sql.batch(&interrupted).expect("an update");
    service.start(&[&peer], &[]);
    assert_eq!(service.outcome(&waited), "delivered");
    assert_eq!(recv(&peer.place, 1), ["waited"]);
    assert!(service.holds("NOT EXISTS (SELECT FROM overlane.failed_sends())"));

    // The node was killed just after it had submitted this send, and returns after a week.
    service.stop();
    let unrecorded = format!(
        "UPDATE overlane_node.sql_sends SET state = 'pending', body = 'waited', ended = NULL \
        WHERE ticket = {waited}; {A_WEEK_PASSES}; UPDATE overlane_node.sql_submitted SET since = since - interval '8 days'"
    );
    service.sql.batch(&unrecorded).expect("an update");
    service.start(&[&peer], &[]);
    assert_eq!(service.outcome(&waited), "expired_unconfirmed");
}

#[test]
fn cli_an_invalid_sql_namespace_is_refused() {
    let place = Place::with_node();
    for (name, cause) in [
        ("sealed", "reserved"),
        ("*", "wildcards"),
        (&"x".repeat(65), "64 bytes"),
    ] {
        let refused = place.overlane(["run", "--set", &format!("postgres.namespaces={name}")]);
        assert!(
            refused.code == 2 && refused.err.contains(cause),
            "{refused:?}"
        );
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn sql_sends_headers_and_requests_to_self() {
    let mut service = Service::new();
    service.start(&[], &[JOBS]);
    let send = |trace: u8, kind: &str| {
        format!(
            r#"SELECT overlane.send_with_headers('self', 'x',
                '{{"traceparent": "{trace}", "Kind": "{kind}"}}', 'jobs', 'key')::text"#
        )
    };
    let ticket = service.query(&send(1, "a=é")).remove(0);
    assert_eq!(service.outcome(&ticket), "delivered");
    assert_eq!(service.query(&send(2, "a=é")), [ticket]);
    assert!(service.sql.query(&send(1, "other"), &[]).is_err());
    service.sql = service.database.session();
    let has_headers = r#"SELECT overlane.headers(id) = '{"traceparent": "1", "Kind": "a=é"}'
        FROM overlane.receive('jobs')"#;
    eventually(|| service.holds(has_headers));

    let request = "request self x --namespace jobs --timeout 90s --json";
    let refused = service.place.overlane(request.split(' '));
    refused.is_refused(3, "request/no_consumer");
    assert_eq!(service.consume(1), ["x"]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_sql_consumes_a_subscription_across_a_restart() {
    let mut service = Service::new();
    service.start(&[], &[JOBS]);
    for command in ["create team", "post team a", "subscribe team jobs"] {
        ok(&service.place, &format!("group {command}"));
    }
    assert_eq!(service.consume(1), ["a"]);
    service.start(&[], &[JOBS]);
    ok(&service.place, "group post team b");
    assert_eq!(service.consume(1), ["b"]);
}
