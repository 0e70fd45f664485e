//! One writer at a time, and the databases that a node refuses.

use overlane_core::store::queue::QueueStore;
use overlane_core::{Did, NetworkId};
use overlane_logs::{Change, LogStore};
use overlane_relay::refs::store::Store;
use overlane_relay::refs::table::Change as RowChange;
use overlane_storage_postgres::testkit::{OWNER, TestDatabase};
use overlane_storage_postgres::{Attempt, Cause, Database, LogsKind, Owner, Purpose, State};

use crate::proxy::{Proxy, Trap};
use crate::support::{database_at, eventually, put, refused, stored};

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_one_of_many_starters_gets_the_lease_and_hands_it_over() {
    let database = TestDatabase::create();
    let attempts: Vec<_> = std::thread::scope(|scope| {
        let start = || scope.spawn(|| database.database().try_acquire(Purpose::Serve).unwrap());
        let threads = [start(), start(), start(), start()];
        threads.map(|it| it.join().unwrap()).into()
    });
    let leases = attempts
        .iter()
        .filter(|it| matches!(it, Attempt::Acquired(_)));
    assert_eq!(leases.count(), 1);
    let text = refused(Cause::InUse, database.database().acquire(Purpose::Serve));
    assert!(text.contains(&std::process::id().to_string()), "{text}");
    drop(attempts);
    let next = database.database().try_acquire(Purpose::Serve).unwrap();
    assert!(matches!(next, Attempt::Acquired(lease) if lease.term() == 2));
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_every_store_checks_its_token() {
    let database = TestDatabase::create();
    let mut admin = database.session();
    let (key, value) = (vec![1], Some(vec![1]));
    for store in 0..5 {
        let lease = database.lease();
        let (mut records, mut queues) = (lease.records().unwrap(), lease.queues().unwrap());
        let (mut logs, mut refs) = (
            lease.logs(LogsKind::Mail).unwrap(),
            lease.references().unwrap(),
        );
        let documents = lease.documents();
        assert_eq!(documents.get("contacts").unwrap(), None);
        // A takeover that could not end the sessions, and that the holder has not noticed.
        admin
            .batch("UPDATE overlane_node.writers SET token = NULL")
            .unwrap();
        let (key, value) = (key.clone(), value.clone());
        let committed = match store {
            0 => put(&mut records, 1),
            1 => queues.commit(&[(key, value)].into()),
            2 => logs.commit(vec![Change::Row { key, value }]),
            3 => refs.commit(vec![RowChange { key, value }]),
            _ => documents.put("contacts", value.as_deref()),
        };
        refused(Cause::Fenced, committed);
        assert!(lease.ended().is_some());
    }
    let all = "SELECT FROM overlane_node.replay UNION ALL SELECT FROM overlane_node.queues
        UNION ALL SELECT FROM overlane_node.mail_rows UNION ALL SELECT FROM overlane_node.refs
        UNION ALL SELECT FROM overlane_node.documents";
    assert!(admin.query(all, &[]).unwrap().is_empty());
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_paused_holder_neither_blocks_nor_commits() {
    let database = TestDatabase::create();
    let proxy = Proxy::before(&database.url());
    let former = database_at(&proxy.url).acquire(Purpose::Serve).unwrap();
    let mut records = former.records().unwrap();
    put(&mut records, 1).unwrap();
    proxy.arm(Trap::Freeze);
    let paused = std::thread::spawn(move || put(&mut records, 2));
    let mut admin = database.session();
    let open = "SELECT FROM pg_stat_activity
        WHERE datname = current_database() AND state = 'idle in transaction'";
    eventually(|| admin.query(open, &[]).unwrap().pop());
    admin
        .batch("UPDATE overlane_node.lease SET expires = now()")
        .unwrap();
    let Attempt::Acquired(next) = database.database().try_acquire(Purpose::Serve).unwrap() else {
        panic!("the lease has expired");
    };
    proxy.thaw();
    refused(Cause::Fenced, paused.join().unwrap());
    assert_eq!(stored(&next), 1);
    assert!(former.ended().is_some());
    drop(former);
    put(&mut next.records().unwrap(), 3).unwrap();
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_database_is_bound_to_one_identity_and_network() {
    let database = TestDatabase::create();
    drop(database.lease());
    let (did, network) = (Did([8; 20]), NetworkId(2));
    for owner in [Owner { did, ..OWNER }, Owner { network, ..OWNER }] {
        let other = Database::new(database.url().parse().unwrap(), owner, None);
        let text = refused(Cause::OtherNode, other.try_acquire(Purpose::Recover));
        assert!(text.contains(&OWNER.did.to_string()), "{text}");
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_newer_schema_is_refused() {
    let database = TestDatabase::create();
    drop(database.lease());
    let upgrade = "UPDATE overlane_node.node SET version = version + 1";
    database.session().batch(upgrade).unwrap();
    refused(
        Cause::SchemaNewer,
        database.database().try_acquire(Purpose::Serve),
    );
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_database_is_not_served_during_or_after_a_migration() {
    let database = TestDatabase::create();
    refused(Cause::Failed, database.lease().erase());
    for state in [State::Importing, State::Moved] {
        let lease = database.database().acquire(Purpose::Maintain).unwrap();
        lease.set_state(state, "to elsewhere").unwrap();
        drop(lease);
        let text = refused(Cause::Moved, database.database().acquire(Purpose::Serve));
        assert!(text.contains("to elsewhere"), "{text}");
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_lost_commit_blocks_all_until_recovery() {
    let database = TestDatabase::create();
    let first = database.database();
    put(
        &mut first.acquire(Purpose::Serve).unwrap().records().unwrap(),
        1,
    )
    .unwrap();
    let rewind = "UPDATE overlane_node.writers SET commits = commits - 1 WHERE name = 'replay'";
    database.session().batch(rewind).unwrap();
    let restarted = Database::new(first.url().clone(), OWNER, first.witness());
    refused(Cause::RolledBack, restarted.try_acquire(Purpose::Serve));
    let unaware = database.database();
    refused(Cause::RolledBack, unaware.try_acquire(Purpose::Serve));
    let lease = unaware.acquire(Purpose::Recover).unwrap();
    refused(Cause::RolledBack, restarted.try_acquire(Purpose::Serve));
    lease.finish_recovery(1).unwrap();
    drop(lease);
    restarted.acquire(Purpose::Serve).unwrap();
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_node_that_has_used_a_database_refuses_any_other() {
    let (used, other) = (TestDatabase::create(), TestDatabase::create());
    let witness = used.lease().database().witness();
    let moved = Database::new(other.url().parse().unwrap(), OWNER, witness);
    refused(Cause::OtherDatabase, moved.try_acquire(Purpose::Serve));
    assert_eq!(other.database().inspect(Purpose::Serve).unwrap(), None);
    drop(other.lease());
    refused(Cause::OtherDatabase, moved.try_acquire(Purpose::Serve));
}
