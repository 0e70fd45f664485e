//! The SQL functions as a worker's role calls them. The tests stand in for the node's bridge.

use std::collections::BTreeSet;
use std::time::Duration;

use overlane_core::wire::bounds::NAMESPACE_MAX_BYTES;
use overlane_core::{Did, TransactionDigest};
use overlane_delivery::{BODY_MAX_BYTES, KEY_MAX_BYTES, MessageId, SendState, TTL_MAX_MS};
use overlane_storage_postgres::application::{
    MessageTable, Outcome, SendTable, route, set_retry_delay,
};
use overlane_storage_postgres::testkit::TestDatabase;
use overlane_storage_postgres::{Cause, Lease};
use postgres::fallible_iterator::FallibleIterator;
use postgres::{Client, NoTls, SimpleQueryMessage};

const PEER: Did = Did([9; 20]);

/// A database that routes the namespace `jobs` and parks a message at its second failure.
struct Fixture {
    lease: Lease,
    namespace: i32,
    database: TestDatabase,
}

struct Worker(Client);

impl Fixture {
    fn new() -> Self {
        let database = TestDatabase::create();
        let (lease, role) = (database.lease(), database.name());
        let namespace = route(&lease, Some(&["jobs".into()]), Some(2))
            .unwrap()
            .namespaces[0]
            .1;
        let grants = format!(
            "CREATE ROLE {role} LOGIN PASSWORD 'secret';
            GRANT USAGE ON SCHEMA overlane TO {role};
            GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA overlane TO {role}"
        );
        database.session().batch(&grants).unwrap();
        Self {
            lease,
            namespace,
            database,
        }
    }

    fn worker(&self) -> Worker {
        let mut config: postgres::Config = self.database.url().parse().unwrap();
        let config = config.user(self.database.name()).password("secret");
        Worker(config.connect(NoTls).unwrap())
    }

    fn owner(&self) -> Worker {
        Worker(Client::connect(&self.database.url(), NoTls).unwrap())
    }

    /// Appends `count` messages of one sender. Their ids are `id(sender, 1)` and so on.
    fn append(&self, sender: u8, count: u32, bytes: u32) {
        self.owner().run(&format!(
            "SELECT overlane_node.sql_append({}, array_agg('{sender:024x}-' || n), array_agg('{sender:040x}'::text),
                array_agg({sender}::bigint), array_agg(0::bigint), array_agg(NULL::text), array_agg(repeat('x', {bytes})::bytea))
            FROM generate_series(1, {count}) n",
            self.namespace
        ));
    }
}

fn id(sender: u8, number: u32) -> String {
    format!("{sender:024x}-{number}")
}

impl Worker {
    /// The first column of every row.
    #[track_caller]
    fn run(&mut self, sql: &str) -> Vec<String> {
        let first = |message| match message {
            SimpleQueryMessage::Row(row) => Some(row.get(0).unwrap_or("NULL").to_owned()),
            _ => None,
        };
        self.0
            .simple_query(sql)
            .unwrap()
            .into_iter()
            .filter_map(first)
            .collect()
    }

    /// The SQLSTATE and the message, up to its first colon.
    #[track_caller]
    fn error(&mut self, sql: &str) -> String {
        let error = self.0.batch_execute(sql).unwrap_err();
        let error = error.as_db_error().unwrap();
        format!(
            "{} {}",
            error.code().code(),
            error.message().split(':').next().unwrap()
        )
    }

    fn receive(&mut self, count: u32) -> Vec<String> {
        self.run(&format!("SELECT id FROM overlane.receive('jobs', {count})"))
    }

    fn call(&mut self, function: &str, id: &str) -> String {
        self.run(&format!("SELECT overlane.{function}('{id}')"))
            .remove(0)
    }

    fn send(&mut self, arguments: &str) -> i64 {
        let sql = format!("SELECT overlane.send_text('{PEER}', {arguments})");
        self.run(&sql)[0].parse().unwrap()
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_sender_is_locked_by_one_transaction_until_commit() {
    let fixture = Fixture::new();
    let [mut one, mut other, mut third] = [(); 3].map(|()| fixture.worker());
    fixture.append(1, 3, 1);
    fixture.append(2, 1, 1);
    one.run("BEGIN");
    other.run("BEGIN");
    assert_eq!(one.receive(2), [id(1, 1), id(1, 2)]);
    assert_eq!(other.receive(2), [id(2, 1)]);
    assert!(third.receive(2).is_empty());

    one.call("ack", &id(1, 1));
    one.run("ROLLBACK; BEGIN");
    assert_eq!(one.receive(2), [id(1, 1), id(1, 2)]);
    one.call("ack", &id(1, 1));
    one.run("COMMIT");
    assert_eq!(third.receive(9), [id(1, 2), id(1, 3)]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_no_message_is_acknowledged_twice() {
    let fixture = Fixture::new();
    let (mut worker, mut stale) = (fixture.worker(), fixture.worker());
    fixture.append(1, 2, 1);
    let ack = |number| format!("SELECT overlane.ack('{}');", id(1, number));
    let receive = "SELECT overlane.receive('jobs', 1);";
    worker.run(receive);
    for wrong in [
        ack(1),
        format!("{receive} {}", ack(2)),
        format!("{receive} {} {}", ack(1), ack(1)),
        format!("{receive} SELECT overlane.ack(NULL)"),
        format!(
            "{receive} SELECT overlane.ack_all(ARRAY['{0}', '{0}'])",
            id(1, 1)
        ),
    ] {
        assert_eq!(worker.error(&wrong), "55000 sql/not_received", "{wrong}");
    }
    stale.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    worker.run(&format!("{receive} {}", ack(1)));
    assert!(
        stale
            .error(&format!("{receive} {}", ack(1)))
            .starts_with("40001")
    );
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_sender_whose_transactions_abort_does_not_starve_the_others() {
    let fixture = Fixture::new();
    let mut worker = fixture.worker();
    (0..3).for_each(|sender| fixture.append(sender, 1, 1));
    for sender in [0, 1, 2, 0] {
        let received = worker.run("BEGIN; SELECT id FROM overlane.receive('jobs'); ROLLBACK");
        assert_eq!(received, [id(sender, 1)]);
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_failing_message_blocks_its_sender_until_parked() {
    let fixture = Fixture::new();
    let (mut worker, mut owner, bad) = (fixture.worker(), fixture.owner(), id(1, 2));
    fixture.append(1, 3, 1);
    assert_eq!(worker.call("fail", &bad), "retrying");
    owner.run("UPDATE overlane_node.sql_messages SET retry_at = retry_at + '1 day'");
    worker.run("BEGIN");
    assert_eq!(worker.receive(9), [id(1, 1)]);
    worker.call("ack", &id(1, 1));
    worker.run("COMMIT");
    assert!(worker.receive(9).is_empty());
    assert_eq!(
        worker.run("SELECT next_id FROM overlane.backlog()"),
        [&*bad]
    );
    owner.run("UPDATE overlane_node.sql_messages SET retry_at = retry_at - interval '2 days'");
    assert_eq!(
        worker.run("SELECT failures FROM overlane.receive('jobs')"),
        ["1", "0"]
    );

    assert_eq!(
        worker.run(&format!("SELECT overlane.fail('{bad}', 'why')")),
        ["parked"]
    );
    assert_eq!(worker.run("SELECT error FROM overlane.parked()"), ["why"]);
    assert_eq!(worker.receive(9), [id(1, 3)]);
    let mut table = MessageTable::open(&fixture.lease, fixture.namespace).unwrap();
    assert_eq!(table.usage().unwrap()[0].1, 2, "a parked message counts");

    worker.call("retry", &bad);
    assert_eq!(worker.receive(9), [bad.clone(), id(1, 3)]);
    assert_eq!(
        [(); 3].map(|()| worker.call("fail", &bad)),
        ["retrying", "parked", "gone"]
    );
    worker.call("discard", &bad);
    assert!(worker.run("SELECT id FROM overlane.parked()").is_empty());
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn without_a_limit_only_an_unordered_worker_parks_by_failing() {
    let fixture = Fixture::new();
    route(&fixture.lease, None, None).unwrap();
    let mut worker = fixture.worker();
    fixture.append(1, 3, 1);
    let nack = |number| format!("SELECT overlane.nack('{}', '0 s')", id(1, number));
    for _ in 0..9 {
        worker.run("BEGIN");
        assert_eq!(worker.receive(1), [id(1, 1)]);
        assert_eq!(worker.run(&nack(1)), ["retrying"]);
        worker.run("COMMIT");
    }
    let parks = [(); 2].map(|()| worker.call("park", &id(1, 1)));
    assert_eq!(parks, ["parked", "gone"]);
    for result in ["retrying", "retrying", "retrying", "retrying", "parked"] {
        let receive = "BEGIN; SELECT id FROM overlane.receive_unordered('jobs', 1)";
        assert_eq!(worker.run(receive), [id(1, 2)]);
        assert_eq!(worker.run(&nack(2)), [result]);
        worker.run("COMMIT");
    }
    assert_eq!(worker.receive(9), [id(1, 3)]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn retries_follow_the_nodes_backoff_or_the_given_delay() {
    let fixture = Fixture::new();
    route(&fixture.lease, None, Some(9)).unwrap();
    set_retry_delay(&fixture.lease, 3_600_000).unwrap();
    let (mut worker, mut owner, bad) = (fixture.worker(), fixture.owner(), id(1, 1));
    fixture.append(1, 2, 1);
    let mut hours = |call: String| {
        assert_eq!(worker.run(&format!("SELECT overlane.{call}")), ["retrying"]);
        let wait = "SELECT round(extract(epoch FROM retry_at - now()) / 3600) || ' ' || error
            FROM overlane_node.sql_messages WHERE retry_at IS NOT NULL";
        owner.run(wait).concat()
    };
    let backoff = [(); 5].map(|()| hours(format!("fail('{bad}', 'down')")));
    assert_eq!(
        backoff,
        ["1 down", "4 down", "16 down", "60 down", "60 down"]
    );
    assert_eq!(hours(format!("nack('{bad}', '2 h', 'busy')")), "2 busy");
    assert!(worker.receive(9).is_empty());
    worker.call("retry", &bad);
    assert_eq!(worker.receive(9), [bad, id(1, 2)]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn unordered_workers_share_a_sender_and_pass_its_retries() {
    let fixture = Fixture::new();
    fixture.append(1, 4, 1);
    let mut workers = [(); 2].map(|()| fixture.worker());
    let receive = "BEGIN; SELECT id FROM overlane.receive_unordered('jobs', 2)";
    assert_eq!(workers[0].run(receive), [id(1, 1), id(1, 2)]);
    assert_eq!(workers[1].run(receive), [id(1, 3), id(1, 4)]);
    assert!(fixture.worker().receive(9).is_empty());
    for (worker, number) in workers.iter_mut().zip([1, 3]) {
        let nack = format!("SELECT overlane.nack('{}', delay => '1 h')", id(1, number));
        assert_eq!(worker.run(&nack), ["retrying"]);
    }
    workers[0].call("ack", &id(1, 2));
    workers.iter_mut().for_each(|it| drop(it.run("COMMIT")));
    assert!(workers[0].receive(9).is_empty());
    assert_eq!(workers[0].run(receive), [id(1, 4)]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn workers_are_notified_and_batches_are_bounded() {
    let fixture = Fixture::new();
    let mut worker = fixture.worker();
    let mut table = MessageTable::open(&fixture.lease, fixture.namespace).unwrap();
    worker.run("LISTEN overlane");
    assert!(!table.remind().unwrap());
    fixture.append(1, 3, 3 << 20);
    assert!(table.remind().unwrap());
    for _ in 0..2 {
        let mut notifications = worker.0.notifications();
        let next = notifications.timeout_iter(Duration::from_secs(60)).next();
        assert_eq!(next.unwrap().unwrap().payload(), "jobs");
    }
    assert_eq!(worker.receive(9).len(), 2);
    table.vacuum().unwrap();
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_namespace_that_is_no_longer_routed_can_be_drained() {
    let fixture = Fixture::new();
    let mut worker = fixture.worker();
    fixture.append(1, 1, 1);
    let routes = route(&fixture.lease, Some(&[]), Some(2)).unwrap();
    assert_eq!(routes.moved, [id(1, 1).parse().unwrap()]);
    let drain = "SELECT overlane.ack(id) FROM overlane.receive('jobs')";
    assert_eq!(worker.run(drain).len(), 1);
    assert_eq!(worker.error(drain), "22023 sql/not_routed");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_worker_reaches_nothing_but_the_functions() {
    let fixture = Fixture::new();
    let (mut worker, mut owner) = (fixture.worker(), fixture.owner());
    let tables = owner.run("SELECT format('%I.%I', schemaname, tablename) FROM pg_tables WHERE schemaname LIKE 'overlane%'");
    assert!(tables.contains(&"overlane_node.replay".to_owned()));
    for table in tables {
        for verb in [
            "SELECT FROM",
            "DELETE FROM",
            "TRUNCATE",
            "LOCK",
            "DROP TABLE",
        ] {
            let error = worker.error(&format!("SELECT 1; {verb} {table}"));
            assert!(error.starts_with("42501"), "{verb} {table}: {error}");
        }
    }
    for denied in [
        "SELECT overlane_node.renew(0, 0)",
        "CREATE TABLE overlane.mine ()",
    ] {
        assert!(worker.error(denied).starts_with("42501"), "{denied}");
    }
    let unpinned = owner.run(
        "SELECT proname FROM pg_proc WHERE pronamespace = 'overlane_node'::regnamespace
        AND ('search_path=pg_catalog, pg_temp' = ANY (proconfig)) IS NOT TRUE",
    );
    assert_eq!(unpinned, [""; 0]);
    let unguarded = owner.run(
        "SELECT proname FROM pg_proc WHERE pronamespace = 'overlane'::regnamespace
        AND (prosecdef AND 'search_path=pg_catalog, pg_temp' = ANY (proconfig)
            AND NOT has_function_privilege('public', oid, 'EXECUTE')) IS NOT TRUE",
    );
    assert_eq!(unguarded, [""; 0]);

    // An application's own objects may have the names that the functions use.
    owner.run(&format!(
        "CREATE SCHEMA app AUTHORIZATION {}",
        fixture.database.name()
    ));
    worker.run(
        "SET search_path = app, pg_catalog;
        CREATE FUNCTION app.lower(text) RETURNS text LANGUAGE sql AS 'SELECT NULL';
        CREATE TEMPORARY TABLE sql_sends ()",
    );
    assert_eq!(worker.send("'hello'"), 1);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn sql_arguments_are_checked_against_outbox_limits() {
    let fixture = Fixture::new();
    let mut worker = fixture.worker();
    let send = |rest: &str| format!("send('{PEER}', 'x', {rest})");
    let long = |name: &str, bytes: usize| {
        send(&format!(
            "{name} => repeat('é', {}) || repeat('x', {})",
            bytes / 2,
            bytes % 2
        ))
    };
    let ttl = |ms: u64| send(&format!("ttl => make_interval(secs => {ms} / 1000.0)"));
    for (call, code) in [
        ("receive('other')".into(), "sql/not_routed"),
        ("receive(NULL)".into(), "sql/not_routed"),
        ("receive('jobs', 0)".into(), "sql/bad_argument"),
        ("receive('jobs', 8193)".into(), "sql/bad_argument"),
        ("failed_sends(0, NULL)".into(), "sql/bad_argument"),
        ("fail('7')".into(), "delivery/bad_id"),
        ("receive_unordered('other')".into(), "sql/not_routed"),
        (format!("nack('{}', '-1 s')", id(1, 1)), "sql/bad_argument"),
        (
            format!("nack('{}', '31 days')", id(1, 1)),
            "sql/bad_argument",
        ),
        ("retry('7')".into(), "sql/not_parked"),
        ("discard(NULL)".into(), "sql/not_parked"),
        ("send_status(7)".into(), "sql/unknown_ticket"),
        ("send('ben', 'x')".into(), "sql/bad_argument"),
        (format!("send_text('{PEER}', NULL)"), "sql/bad_argument"),
        (
            format!("send_with_headers('{PEER}', 'x', '[]')"),
            "delivery/bad_header",
        ),
        (
            format!(r#"send_with_headers('{PEER}', 'x', '{{"a b": "c"}}')"#),
            "delivery/bad_header",
        ),
        (
            format!(r#"send_with_headers('{PEER}', 'x', '{{"a": "1\nb=2"}}')"#),
            "delivery/bad_header",
        ),
        (
            format!("send_with_headers('{PEER}', 'x', jsonb_build_object('a', repeat('v', 1016)))"),
            "delivery/bad_header",
        ),
        (
            format!("send_text('{PEER}', repeat('x', {BODY_MAX_BYTES} + 1))"),
            "delivery/too_large",
        ),
        (
            long("namespace", NAMESPACE_MAX_BYTES + 1),
            "delivery/bad_namespace",
        ),
        (send("'sealed'"), "send/reserved_namespace"),
        (send("'overlane/x'"), "send/reserved_namespace"),
        (long("key", 0), "delivery/bad_key"),
        (long("key", KEY_MAX_BYTES + 1), "delivery/bad_key"),
        (ttl(0), "delivery/bad_ttl"),
        (ttl(TTL_MAX_MS + 1), "delivery/bad_ttl"),
        (send("file_name => '../x'"), "delivery/bad_file_name"),
        (long("file_name", 256), "delivery/bad_file_name"),
    ] {
        let error = worker.error(&format!("SELECT overlane.{call}"));
        assert_eq!(error, format!("22023 {code}"), "{call}");
    }
    for call in [
        long("namespace", NAMESPACE_MAX_BYTES),
        long("key", KEY_MAX_BYTES),
        long("file_name", 255),
        ttl(TTL_MAX_MS),
        format!("send(' {} ', '')", "AB".repeat(20)),
    ] {
        worker.run(&format!("SELECT overlane.{call}"));
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_key_names_one_send_and_a_rollback_sends_nothing() {
    let fixture = Fixture::new();
    let mut worker = fixture.worker();
    worker.run("BEGIN");
    worker.send("'never', key => 'k'");
    worker.run("ROLLBACK");
    let ticket = worker.send("'once', key => 'k'");
    assert_eq!(worker.send("'once', key => 'k'"), ticket);
    for other in ["'twice'", "'once', 'jobs'"] {
        let reused = format!("SELECT overlane.send_text('{PEER}', {other}, key => 'k')");
        assert_eq!(worker.error(&reused), "22023 delivery/key_reused");
    }
    let mut table = SendTable::open(&fixture.lease).unwrap();
    let pending = table.pending(&BTreeSet::new()).unwrap();
    let bodies: Vec<_> = pending.iter().map(|it| &it.message.body[..]).collect();
    assert_eq!(bodies, [b"once"]);

    let mut repeat_after = |ticket, state| {
        let outcome = Outcome {
            ticket,
            to: PEER,
            state,
            id: None,
            problem: None,
        };
        table.record(&[outcome]).unwrap();
        worker.send("'once', key => 'k'")
    };
    let again = repeat_after(ticket, SendState::Expired);
    assert_ne!(again, ticket, "a send that never arrives is repeated");
    assert_eq!(repeat_after(again, SendState::ExpiredUnconfirmed), again);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_lost_send_fails_and_its_repeat_is_sent() {
    let fixture = Fixture::new();
    let mut worker = fixture.worker();
    let ticket = worker.send("'once', key => 'k'");
    let mut table = SendTable::open(&fixture.lease).unwrap();
    let id: MessageId = "0123456789abcdef01234567-1".parse().unwrap();
    let delivered = Outcome {
        ticket,
        to: PEER,
        state: SendState::Delivered,
        id: Some(id),
        problem: None,
    };
    table.record(&[delivered]).unwrap();
    assert_eq!(worker.send("'once', key => 'k'"), ticket);

    table.record_losses(&[id]).unwrap();
    let failed = "SELECT concat_ws(' ', key, state, problem) FROM overlane.failed_sends()";
    assert_eq!(worker.run(failed), ["k unconfirmed delivery/lost"]);
    assert_ne!(worker.send("'once', key => 'k'"), ticket);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn pending_sends_and_outcomes_are_bounded() {
    let fixture = Fixture::new();
    let (mut worker, mut owner) = (fixture.worker(), fixture.owner());
    let mut table = SendTable::open(&fixture.lease).unwrap();
    owner.run(&format!(
        "INSERT INTO overlane_node.sql_sends (sent_at, expires_at, destination, namespace, body)
        SELECT now(), now(), '{PEER}', '', '' FROM generate_series(1, 65536)"
    ));
    let send = format!("SELECT overlane.send('{PEER}', '')");
    for sql in [&format!("{send} FROM generate_series(1, 512)"), &send] {
        assert_eq!(worker.error(sql), "53400 sql/sends_full");
    }
    let outcome = |ticket, state| Outcome {
        ticket,
        to: PEER,
        state,
        id: Some(MessageId::of_transaction(TransactionDigest([1; 32]))),
        problem: None,
    };
    let (delivered, expired) = (SendState::Delivered, SendState::Expired);
    table
        .record(&[outcome(1, delivered), outcome(3, expired)])
        .unwrap();
    table.record(&[outcome(2, expired)]).unwrap();
    worker.run(&send);
    let failed = |after| format!("SELECT ticket FROM overlane.failed_sends({after})");
    assert_eq!(worker.run(&failed(0)), ["3", "2"]);
    assert_eq!(worker.run(&failed(1)), ["2"]);

    // Deliveries displace older deliveries, but no failure.
    owner.run("SELECT setval('overlane_node.sql_delivered', 1000000)");
    table.record(&[outcome(4, delivered)]).unwrap();
    assert_eq!(
        worker.error("SELECT overlane.send_status(1)"),
        "22023 sql/unknown_ticket"
    );
    assert_eq!(
        worker.run("SELECT state FROM overlane.send_status(4)"),
        ["delivered"]
    );
    owner.run(
        "UPDATE overlane_node.sql_sends SET ended_at = now() - interval '8 days' WHERE ticket = 3",
    );
    table.record(&[]).unwrap();
    assert_eq!(worker.run(&failed(0)), ["2"]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_step_of_the_servers_clock_expires_and_deletes_nothing() {
    let fixture = Fixture::new();
    let (mut worker, mut owner) = (fixture.worker(), fixture.owner());
    let ended = worker.send("'ended'");
    worker.send("'pending', ttl => '167 hours'");
    worker.send("'default lifetime'");
    let mut table = SendTable::open(&fixture.lease).unwrap();
    let outcome = Outcome {
        ticket: ended,
        to: PEER,
        state: SendState::Expired,
        id: None,
        problem: None,
    };
    table.record(&[outcome]).unwrap();
    drop(table);
    // Moves the past back, on the server's clock or on both. Gives the times to live and the outcomes.
    let mut after = |server_days: i32, node_days: i32| {
        let past = format!("interval '{server_days} days'");
        owner.run(&format!(
            "UPDATE overlane_node.sql_sends
                SET sent_at = sent_at - {past}, expires_at = expires_at - {past}, ended_at = ended_at - {past};
            UPDATE overlane_node.sql_messages SET retry_at = retry_at - {past};
            UPDATE overlane_node.clock_steps SET stepped_from = stepped_from - {past};
            UPDATE overlane_node.clocks SET server_ms = server_ms - {server_days} * 86400000::bigint,
                node_ms = node_ms - {node_days} * 86400000::bigint"
        ));
        let mut table = SendTable::open(&fixture.lease).unwrap();
        let pending = table.pending(&BTreeSet::new()).unwrap();
        assert_eq!(pending[1].message.ttl_ms, overlane_delivery::TTL_DEFAULT_MS);
        table.record(&[]).unwrap();
        let outcomes = owner
            .run("SELECT ticket FROM overlane.failed_sends()")
            .len();
        (pending[0].message.ttl_ms.div_ceil(86_400_000), outcomes)
    };
    assert_eq!(after(400, 0), (7, 1), "a step");
    assert_eq!(after(3, 3), (4, 1), "three days without a node");
    assert_eq!(after(1, 400), (3, 1), "a step of the node's clock");
    assert_eq!(after(4, 4), (0, 0), "eight days in all");

    fixture.append(1, 2, 1);
    for (number, delay) in [(1, "0"), (2, "1 h")] {
        worker.run(&format!(
            "SELECT overlane.nack('{}', '{delay}')",
            id(1, number)
        ));
    }
    after(-30, 0);
    assert_eq!(
        worker.receive(2),
        [id(1, 1)],
        "a step back changes no delay"
    );
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_former_leader_can_neither_move_messages_nor_record_sends() {
    let fixture = Fixture::new();
    let mut messages = MessageTable::open(&fixture.lease, fixture.namespace).unwrap();
    let mut sends = SendTable::open(&fixture.lease).unwrap();
    // A takeover revokes every token in this way.
    fixture
        .owner()
        .run("UPDATE overlane_node.writers SET token = NULL");
    assert!(Cause::Fenced.of(&messages.append(&[]).unwrap_err()));
    assert!(Cause::Fenced.of(&sends.record(&[]).unwrap_err()));
}
