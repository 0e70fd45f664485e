//! Restores and restarts, as a daemon with a new home sees them.

use std::process::Command;

use overlane_storage_postgres::testkit::{OWNER, TestDatabase, TestServer};
use overlane_storage_postgres::{Attempt, Database, Purpose};

use crate::support::{eventually, put};

fn is_doubted(database: &Database) -> bool {
    let lease = eventually(|| database.acquire(Purpose::Serve).ok());
    lease.doubt().unwrap().is_some()
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_every_kind_of_copy_is_doubted_until_it_is_vouched_for() {
    let (database, copy) = (TestDatabase::create(), TestDatabase::create());
    assert!(!is_doubted(&database.database()));
    database.lease().vouch().unwrap();
    let vacuum = "VACUUM (FULL, FREEZE) overlane_node.origin";
    database.session().batch(vacuum).unwrap();
    assert!(!is_doubted(&database.database()));

    copy.recreate(&format!("TEMPLATE {}", database.name()));
    assert!(is_doubted(&copy.database()));
    for restore in [
        r#"dump=$(pg_dump --clean "$0") && psql -Xq -v ON_ERROR_STOP=1 "$0" <<<"$dump""#,
        r#"dump=$(pg_dump --data-only -t overlane_node.origin "$0") &&
            psql -Xq -v ON_ERROR_STOP=1 "$0" -c 'TRUNCATE overlane_node.origin' -f - <<<"$dump""#,
    ] {
        let done = Command::new("bash")
            .args(["-c", restore, &database.url()])
            .output();
        assert!(done.as_ref().unwrap().status.success(), "{done:?}");
        assert!(is_doubted(&database.database()), "{restore}");
        database.lease().vouch().unwrap();
        assert!(!is_doubted(&database.database()));
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_restart_is_trusted_first_by_the_last_home() {
    let server = TestServer::create();
    let database = server.database();
    let (active, standby) = (database.database(), database.database());
    let lease = active.acquire(Purpose::Serve).unwrap();
    lease.vouch().unwrap();
    assert!(matches!(
        standby.try_acquire(Purpose::Serve),
        Ok(Attempt::Held(_))
    ));
    drop(lease);
    server.crash();
    server.restart();
    let from_marker = |of: &Database| Database::new(of.url().clone(), OWNER, of.witness());
    assert!(is_doubted(&database.database()) && is_doubted(&from_marker(&standby)));
    assert!(!is_doubted(&standby) && !is_doubted(&from_marker(&active)));

    // A holder that reconnects updates the origin, as after a restart that its lease outlasts.
    let lease = active.acquire(Purpose::Serve).unwrap();
    lease.vouch().unwrap();
    let restarted = "DELETE FROM overlane_node.origin";
    database.session().batch(restarted).unwrap();
    put(&mut lease.records().unwrap(), 1).unwrap();
    drop(lease);
    assert!(!is_doubted(&database.database()));
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_clock_set_back_does_not_extend_a_lease() {
    let database = TestDatabase::create();
    drop(database.lease());
    let mut admin = database.session();
    admin
        .batch("UPDATE overlane_node.lease SET expires = expires + '1 day'")
        .unwrap();
    database.database().try_acquire(Purpose::Serve).unwrap();
    let sql = "SELECT FROM overlane_node.lease WHERE expires <= now() + '5 s'";
    assert_eq!(admin.query(sql, &[]).unwrap().len(), 1);
}
