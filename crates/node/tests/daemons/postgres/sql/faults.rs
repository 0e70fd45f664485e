//! Restores, messages that the database refuses, and what an operator sees of a stuck bridge.

use std::process::Command;

use super::super::{run, standby_of};
use super::*;

impl Service {
    /// Waits until the output of `command` contains `text`.
    fn shows(&self, command: &str, text: &str) {
        eventually(|| run(&self.place, command).out.contains(text));
    }

    fn batch(&mut self, sql: &str) {
        self.sql.batch(sql).expect("executed");
    }

    /// Runs one of PostgreSQL's programs on the database.
    fn tool(&self, name: &str, args: &[&str]) {
        let mut command = Command::new(name);
        command.args(["-d", &self.database.url()]).args(args);
        let done = command.output().expect("a process");
        assert!(done.status.success(), "{done:?}");
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_new_home_fences_a_restored_database() {
    let (peer, mut service) = (Peer::new(), Service::new());
    let (to, dump) = (peer.daemon.did(), peer.place.dir.path().join("dump"));
    let dump = dump.to_str().expect("a path");
    // Starts in a new home, delivers a message, and says whether the database was fenced.
    let serve = |service: &mut Service, text: &str| {
        service.place = standby_of(&service.place);
        service.start(&[&peer], &[]);
        let ticket = service.send(to, &format!("'{text}'"));
        assert_eq!(service.outcome(&ticket), "delivered");
        assert_eq!(recv(&peer.place, 1), [text]);
        let warned = ok(&service.place, "doctor")
            .out
            .contains("postgres/possibly_restored");
        service.stop();
        let home = overlane_node::home::Home::at(service.place.home());
        super::super::configure(&service.place, &service.database.url());
        let postgres = home
            .stopped_postgres()
            .expect("the home")
            .expect("a database");
        let mut store = postgres.open_replay().expect("the store");
        let fence = overlane_runtime::home::read_fence(store.as_mut()).expect("a fence");
        (warned, fence.latest_ms() > 0)
    };
    assert_eq!(serve(&mut service, "before"), (false, false));
    service.tool("pg_dump", &["-Fc", "-f", dump]);
    assert_eq!(serve(&mut service, "lost"), (false, false));
    service.tool("pg_restore", &["--clean", dump]);
    service.sql = service.database.session();
    assert_eq!(serve(&mut service, "after"), (true, true));
    assert_eq!(ok(&peer.place, "status --json").json()["replay"]["fork"], 0);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_message_refused_by_the_database_is_parked() {
    let (peer, mut service) = (Peer::new(), Service::new());
    service
        .database
        .recreate("TEMPLATE template0 ENCODING 'LATIN1'");
    service.sql = service.database.session();
    service.start(&[&peer], &[JOBS, "queue.max_failures=2"]);
    service.batch(
        "ALTER TABLE overlane_node.sql_messages ADD CONSTRAINT size_limit CHECK (length(body) < 1000000)",
    );
    for (name, bytes) in [("é", 1), ("注文", 2), ("large", 1_100_000)] {
        std::fs::write(peer.place.dir.path().join(name), "x".repeat(bytes)).expect("written");
        ok(
            &peer.place,
            &format!("send {} --namespace jobs --file {name}", service.did),
        );
    }
    peer.send(&service, "jobs", "later\n");
    assert_eq!(service.consume(2), ["x", "later"]);
    let parked = service
        .query("SELECT concat_ws(' ', file_name, length(body), error) FROM overlane.parked()");
    assert!(
        matches!(&parked[..], [it] if it.starts_with("%E6%B3%A8%E6%96%87 2 ") && it.contains("LATIN1")),
        "{parked:?}"
    );
    service.shows("metrics", "\noverlane_sql_parked_messages 1");
    service.shows("doctor", "1 parked message in SQL");
    service.shows("doctor", "size_limit");

    service.batch("ALTER TABLE overlane_node.sql_messages DROP CONSTRAINT size_limit");
    let parked = ok(&service.place, "queue list --parked --json").json();
    let id = parked["messages"][0]["id"].as_str().expect("an id");
    ok(&service.place, &format!("queue retry {id}"));
    assert_eq!(service.consume(1)[0].len(), 1_100_000);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_stuck_bridge_fails_health_and_doctor_until_it_recovers() {
    let (peer, mut service) = (Peer::new(), Service::new());
    service.start(&[&peer], &[JOBS]);
    service.batch(
        "ALTER FUNCTION overlane_node.sql_pending RENAME TO no_pending;
        ALTER FUNCTION overlane_node.sql_append RENAME TO no_append",
    );
    let ticket = service.send(peer.daemon.did(), "'out'");
    peer.send(&service, "jobs", "in\n");
    for direction in ["send", "receive"] {
        service.shows(
            "metrics",
            &format!("\noverlane_sql_up{{direction=\"{direction}\"}} 0"),
        );
    }
    service.shows("metrics", "\noverlane_sql_pending_sends 1");
    for (command, code) in [("health", 1), ("doctor", 1), ("status", 0)] {
        let answer = run(&service.place, command);
        let is_named = answer.out.contains("sending from SQL has stopped");
        assert!(answer.code == code && is_named, "{answer:?}");
    }
    service.shows("doctor", "in SQL has stopped");
    service.batch(
        "ALTER FUNCTION overlane_node.no_pending RENAME TO sql_pending;
        ALTER FUNCTION overlane_node.no_append RENAME TO sql_append",
    );
    assert_eq!(service.outcome(&ticket), "delivered");
    service.shows("metrics", "\noverlane_sql_waiting_messages 1");
    assert_eq!(service.consume(1), ["in"]);
    ok(&service.place, "health --wait 90");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_doctor_names_a_long_transaction() {
    let mut service = Service::new();
    service.start(&[], &[JOBS]);
    let mut idle = service.database.session();
    idle.batch("BEGIN; SELECT pg_current_xact_id()")
        .expect("a transaction");
    let pid: i32 = idle.query("SELECT pg_backend_pid()", &[]).expect("a row")[0].get(0);
    // The node counts messages by their positions.
    let pass = "UPDATE overlane_node.sql_namespaces SET last_position = last_position + 10000";
    eventually(|| {
        service.batch(pass);
        let named = format!("the transaction of process {pid} ");
        ok(&service.place, "doctor").out.contains(&named)
    });
    service.shows(
        "metrics",
        "overlane_sql_warnings{code=\"postgres/long_transaction\"} 1",
    );
}
