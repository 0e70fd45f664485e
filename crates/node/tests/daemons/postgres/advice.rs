//! The advice of `doctor` about a database, tested by following it.

use overlane_storage_postgres::testkit::TestDatabase;

use super::{configure, eventually};
use crate::advice::User;

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_home_moves_into_a_database_and_outlives_its_loss() {
    let [first, second] = [(); 2].map(|()| TestDatabase::create());
    let hub = User::started("--open --name hub");
    let ann = User::started(&format!("--open {}", hub.ticket("")));
    ann.ok("send hub kept --wait 60");
    hub.ok("stop");
    configure(&hub.0, &first.url());
    hub.paste(&hub.prescribed("store migrate"));
    hub.ok("start");
    hub.gets(&ann, &["kept"]);
    ann.sees("outbox list --json", "\"messages\":[]");

    hub.ok("stop");
    ann.ok("send hub waiting --wait 0");
    configure(&hub.0, &second.url());
    hub.paste(&hub.prescribed("replay recover"));
    hub.ok("start");
    hub.gets(&ann, &["waiting"]);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_messages_parked_in_sql_are_retried_or_discarded() {
    let database = TestDatabase::create();
    let hub = User(super::home_on(&database.url()));
    hub.ok("config set postgres.namespaces jobs");
    hub.ok("config set queue.max_failures 1");
    let hub = hub.start("");
    let mut session = database.session();
    let mut rows = |sql: &str| session.query(sql, &[]).unwrap().len();
    for (call, redelivered) in [("overlane.retry(id)", 1), ("overlane.discard(id)", 0)] {
        hub.ok("send self job --namespace jobs");
        eventually(|| rows("SELECT overlane.fail(id) FROM overlane.receive('jobs')") == 1);
        hub.sees("doctor", call);
        assert_eq!(rows(&format!("SELECT {call} FROM overlane.parked()")), 1);
        hub.is_rid_of("parked message");
        let consume = "SELECT overlane.ack(id) FROM overlane.receive('jobs')";
        assert_eq!([rows(consume), rows(consume)], [redelivered, 0]);
    }
}
