//! Lost connections, crashed servers, failover and unsafe settings.

use std::time::Duration;

use overlane_core::store::StoreError;
use overlane_storage_postgres::testkit::{TestDatabase, TestServer};
use overlane_storage_postgres::{Cause, DatabaseUrl, Purpose};

use crate::proxy::{Proxy, Trap};
use crate::support::{database_at, eventually, put, refused, stored};

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_commit_whose_connection_is_lost_lands_exactly_once() {
    let database = TestDatabase::create();
    let (proxy, mut admin) = (Proxy::before(&database.url()), database.session());
    let lease = database_at(&proxy.url).acquire(Purpose::Serve).unwrap();
    let mut records = lease.records().unwrap();
    for (count, trap) in [(1, Trap::LoseAnswer), (2, Trap::LoseCommit)] {
        proxy.arm(trap);
        put(&mut records, count).unwrap();
        assert!(proxy.has_sprung());
        let sql = "SELECT commits, value FROM overlane_node.writers, overlane_node.replay
            WHERE name = 'replay'";
        let row = &admin.query(sql, &[]).unwrap()[0];
        assert_eq!((row.get(0), row.get(1)), (i64::from(count), vec![count]));
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_slow_path_is_no_timeout_in_either_direction() {
    const RATE: u32 = 256 << 10;
    let database = TestDatabase::create();
    let proxy = Proxy::before(&database.url());
    let lease = database_at(&proxy.url).acquire(Purpose::Serve).unwrap();
    let mut writer = lease.writer("test").unwrap();
    let url: DatabaseUrl = proxy.url.parse().unwrap();
    let mut reader = url.connect("test").unwrap();
    proxy.throttle(RATE);
    // Longer than the deadline of the reader, and than the time that a writer may be idle.
    let large = vec![7_u8; 7 * RATE as usize];
    let bytes = i32::try_from(large.len()).unwrap();
    let reading = std::thread::spawn(move || {
        reader.set_deadline(Duration::from_secs(5));
        reader.query("SELECT repeat('x', $1)", &[&bytes])
    });
    let written = writer.commit(&[("SELECT length($1::bytea)", &[&large])]);
    assert_eq!(written.unwrap()[0][0].get::<_, i32>(0), bytes);
    let read = reading.join().unwrap().unwrap();
    assert_eq!(read[0].get::<_, &str>(0).len(), large.len());
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_statement_that_cannot_be_sent_commits_nothing() {
    let database = TestDatabase::create();
    let mut admin = database.session();
    admin.batch("CREATE TABLE numbers (number bigint)").unwrap();
    let (mut writer, sql) = (
        database.lease().writer("test").unwrap(),
        "INSERT INTO numbers VALUES ($1)",
    );
    refused(
        Cause::Failed,
        writer.commit(&[(sql, &[&1_i64]), (sql, &[&"two"])]),
    );
    assert!(admin.query("TABLE numbers", &[]).unwrap().is_empty());
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_full_disk_closes_the_store_until_there_is_room() {
    let database = TestDatabase::create();
    let (lease, mut admin) = (database.lease(), database.session());
    let mut records = lease.records().unwrap();
    let fill = "CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN RAISE disk_full; END $$;
        CREATE TRIGGER fill BEFORE INSERT ON overlane_node.replay EXECUTE FUNCTION fill()";
    admin.batch(fill).unwrap();
    assert!(matches!(put(&mut records, 1), Err(StoreError::Full { .. })));
    assert!(matches!(lease.records(), Err(StoreError::Full { .. })));
    admin.batch("DROP FUNCTION fill CASCADE").unwrap();
    assert!(matches!(
        put(&mut records, 1),
        Err(StoreError::Poisoned { .. })
    ));
    put(&mut lease.records().unwrap(), 2).unwrap();
    assert_eq!(stored(&lease), 2);
    assert_eq!(lease.records().unwrap().count(), 1);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn commits_are_synchronous_whatever_the_database_sets() {
    let database = TestDatabase::create();
    for (set, used) in [
        ("off", "on"),
        ("local", "on"),
        ("remote_apply", "remote_apply"),
    ] {
        let sql = format!(
            "ALTER DATABASE {} SET synchronous_commit = {set}",
            database.name()
        );
        database.session().batch(&sql).unwrap();
        let mut writer = database.lease().writer("test").unwrap();
        let rows = writer.commit(&[("SHOW synchronous_commit", &[])]).unwrap();
        assert_eq!(rows[0][0].get::<_, &str>(0), used);
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn fsync_off_is_refused_even_when_it_is_set_later() {
    let server = TestServer::create();
    let database = server.database();
    let (lease, mut admin) = (database.lease(), database.session());
    let mut records = lease.records().unwrap();
    admin.batch("ALTER SYSTEM SET fsync = off").unwrap();
    admin.batch("SELECT pg_reload_conf()").unwrap();
    let error = eventually(|| put(&mut records, 1).err());
    assert!(Cause::FsyncOff.of(&error), "{error}");
    assert_eq!(lease.ended(), Some(error));
    refused(
        Cause::FsyncOff,
        database.database().try_acquire(Purpose::Serve),
    );
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn crash_of_the_server_and_failover_to_a_replica_lose_no_commit() {
    let primary = TestServer::create();
    let replica = primary.replica();
    let host = |server: &TestServer| server.url().split(['@', '/']).nth(3).unwrap().to_owned();
    let both = format!("{},{}", host(&replica), host(&primary));
    let database = database_at(&primary.url().replace(&host(&primary), &both));
    let acquire = || eventually(|| database.acquire(Purpose::Serve).ok());
    // What a daemon with a new home would think, and then what this process does.
    let doubts = || {
        let stranger = database_at(&primary.url().replace(&host(&primary), &both));
        let doubt = eventually(|| stranger.acquire(Purpose::Serve).ok()).doubt();
        (
            doubt.unwrap().is_some(),
            acquire().doubt().unwrap().is_some(),
        )
    };

    let lease = acquire();
    lease.vouch().unwrap();
    let mut records = lease.records().unwrap();
    put(&mut records, 1).unwrap();
    primary.crash();
    refused(Cause::Unreachable, put(&mut records, 2));
    assert!(Cause::Unreachable.of(&eventually(|| lease.ended())));
    refused(Cause::Unreachable, database.try_acquire(Purpose::Serve));

    primary.restart();
    assert_eq!(doubts(), (true, false));
    let lease = acquire();
    lease.vouch().unwrap();
    assert_eq!(stored(&lease), 1);
    put(&mut lease.records().unwrap(), 3).unwrap();
    primary.crash();
    drop(lease);
    replica.promote();
    assert_eq!(doubts(), (true, false));
    assert_eq!(stored(&acquire()), 3);
}
