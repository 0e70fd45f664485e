//! `store migrate`.

use overlane_core::{Did, NetworkId};
use overlane_logs::{Change, Entry, LogId, LogStore, address};
use overlane_node::home::Home;
use overlane_storage_postgres::testkit::TestDatabase;
use overlane_storage_postgres::{Database, Owner, Purpose};

use super::*;
use crate::interrupted::{assert_has_data, has_invitation, kill_at_each, used_home};

const MAIL_LOG: LogId = LogId([5; 32]);

fn migrate(place: &Place, to: &str) -> Vec<Value> {
    let migrated = ok(place, &format!("store migrate --to {to} --json")).json();
    migrated["stores"].as_array().expect("stores").clone()
}

fn column(stores: &[Value], name: &str) -> Vec<u64> {
    let number = |store: &Value| store[name].as_u64().expect("a number");
    stores.iter().map(number).collect()
}

fn create_schema(database: &TestDatabase, did: &str) {
    let (did, network) = (did.parse().expect("a DID"), NetworkId(1));
    let url = database.url().parse().expect("a URL");
    let database = Database::new(url, Owner { did, network }, None);
    database.acquire(Purpose::Serve).expect("a schema");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_an_interrupted_migration_keeps_every_store() {
    let database = TestDatabase::create();
    let (place, peer) = (Place::with_node(), Place::with_node());
    let (mut daemon, other) = (active(&place), peer.daemon());
    let did = daemon.did().to_owned();
    ok(&place, &format!("peer add {}", other.url()));
    ok(&place, &format!("contact add friend {}", other.did()));
    fs::write(place.dir.path().join("file"), "shared").expect("written");
    let share = ok(&place, "share file --json").json();
    ok(&place, "group create team");
    ok(&place, "group post team first");
    enqueue(&place, other.did(), 0..10);
    receives(&peer, 0..10);
    enqueue(&peer, &did, 0..500);
    ok(&peer, &format!("send {did} 500 --wait 60"));
    assert_eq!(daemon.running.terminate(), Some(0));
    let (home, envelope) = (Home::at(place.home()), b"held".to_vec());
    let entry = Entry {
        seq: 1,
        id: address(&envelope),
        author: Did([1; 20]),
        slot: 1,
        stored_ms: 1,
        expires_ms: u64::MAX,
        bytes: 4,
    };
    let commit_mail = |change| {
        home.open_inbox()
            .expect("a store")
            .commit(vec![change])
            .expect("stored")
    };
    commit_mail(Change::Append {
        log: MAIL_LOG,
        entry,
        envelope,
    });

    let daily_keys = || fs::read(place.home().join("daily.keys")).ok();
    let keys_before = daily_keys();

    // The import fails at its last store.
    configure(&place, &database.url());
    let standby = standby_of(&place);
    create_schema(&database, &did);
    let fill = "CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN RAISE disk_full; END $$;
        CREATE TRIGGER fill BEFORE INSERT ON overlane_node.refs EXECUTE FUNCTION fill()";
    database.session().batch(fill).expect("a trigger");
    assert_eq!(error(&place, "store migrate --to postgres"), "store/full");
    for line in [
        "run",
        "store migrate --to postgres",
        "store migrate --to embedded",
    ] {
        assert_eq!(error(&standby, line), "postgres/moved", "{line}");
    }
    database
        .session()
        .batch("DROP FUNCTION fill CASCADE")
        .expect("dropped");
    let there = migrate(&place, "postgres");
    assert!(!column(&there, "rows").contains(&0), "{there:?}");
    assert_eq!(column(&there, "written")[..4], [0; 4], "it resumed");
    assert!(!place.home().join("queues").exists());
    assert!(keys_before.is_some() && daily_keys().is_none());

    // So does the export.
    fs::write(place.home().join("references"), "in the way").expect("written");
    error(&place, "store migrate --to embedded");
    assert_eq!(error(&place, "run"), "postgres/moved");
    fs::remove_file(place.home().join("references")).expect("removed");
    let back = migrate(&place, "embedded");
    assert_eq!(column(&back, "bytes"), column(&there, "bytes"));
    assert_eq!(daily_keys(), keys_before);
    assert_eq!(error(&standby, "run"), "postgres/moved");
    let held = home.open_inbox().expect("a store").envelope(&MAIL_LOG, 1);
    assert_eq!(held, Ok(Some(b"held".to_vec())));
    commit_mail(Change::Remove {
        log: MAIL_LOG,
        seq: 1,
        id: entry.id,
    });

    // The node continues at each end where it stopped at the other.
    configure(&place, &database.url());
    migrate(&place, "postgres");
    let mut daemon = active(&place);
    assert_eq!(daemon.up["store"]["kind"], "postgres");
    receives(&place, 0..501);
    ok(&place, "group post team second");
    enqueue(&place, other.did(), 10..20);
    receives(&peer, 10..20);
    assert_eq!(daemon.running.terminate(), Some(0));
    ok(&standby, "replay verify");
    migrate(&place, "embedded");
    for to in ["embedded", "postgres"] {
        assert_eq!(
            error(&standby, &format!("store migrate --to {to}")),
            "postgres/moved"
        );
    }
    let daemon = active(&place);
    assert_eq!(daemon.up["store"]["kind"], "journal");
    enqueue(&place, other.did(), 20..30);
    receives(&peer, 20..30);
    assert_eq!(ok(&place, "recv --timeout 0").out, "");
    let posts = ok(&place, "group log team").out;
    assert!(
        posts.contains("first") && posts.contains("second"),
        "{posts}"
    );
    assert!(ok(&place, "contact list").out.contains("friend"));
    ok(
        &peer,
        &format!("fetch {}", share["ticket"].as_str().expect("a ticket")),
    );
    assert_eq!(ok(&peer, "status --json").json()["replay"]["fork"], 0);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_migration_overwrites_and_strands_nothing() {
    let database = TestDatabase::create();
    let (place, stranger) = (Place::with_node(), "01".repeat(20));
    assert_eq!(active(&place).running.terminate(), Some(0));
    configure(&place, &database.url());
    let other = standby_of(&place);
    let mut daemon = active(&other);
    ok(&other, &format!("send {stranger} kept --wait 0"));
    assert_eq!(
        error(&place, "store migrate --to postgres"),
        "postgres/in_use"
    );
    assert_eq!(daemon.running.terminate(), Some(0));
    assert_eq!(
        error(&place, "store migrate --to postgres"),
        "postgres/not_empty"
    );

    let send = format!("SELECT overlane.send('{stranger}', 'body'::bytea)");
    database.session().batch(&send).expect("enqueued");
    assert_eq!(
        error(&other, "store migrate --to embedded"),
        "postgres/not_drained"
    );
    let clear = "DELETE FROM overlane_node.sql_sends";
    database.session().batch(clear).expect("deleted");
    migrate(&other, "embedded");
    let refused = database.session().batch(&send).expect_err("refused");
    assert!(refused.to_string().contains("postgres/moved"), "{refused}");
}

/// Kills a migration before each of these calls, completes it, and migrates back. Each of its steps in the database
/// begins with a `connect`, and each in the home ends with a `rename` or an `unlink`.
fn interrupt_migration(to: &str, calls: &str) {
    let database = TestDatabase::create();
    let place = used_home("files");
    let home = Home::at(place.home());
    let daily_keys = || fs::read(place.home().join("daily.keys")).ok();
    let keys_before = daily_keys();
    let prepare = || {
        configure(&place, &database.url());
        if to == "embedded" {
            migrate(&place, "postgres");
        }
    };
    kill_at_each(
        calls,
        &place,
        &format!("store migrate --to {to}"),
        prepare,
        || {
            let mut session = database.session();
            let serving = "SELECT FROM overlane_node.node WHERE state = 'serving'";
            let is_served = !session.query(serving, &[]).expect("a state").is_empty();
            assert!(!is_served || !home.has_embedded_data().expect("a home"));
            // The lease of a killed process would last for some seconds.
            session
                .batch("UPDATE overlane_node.lease SET expires = now()")
                .expect("expired");
            if to == "postgres" {
                migrate(&place, "postgres");
                assert!(daily_keys().is_none() && !home.queues_path().exists());
            }
            migrate(&place, "embedded");
            assert_eq!(daily_keys(), keys_before);
            assert!(has_invitation(&home), "nothing was taken for a restore");
            assert_has_data(&home);
        },
    );
}

#[test]
#[ignore = "needs PostgreSQL: run .ci/release migrations"]
fn crash_an_import_is_completed_wherever_it_was_interrupted() {
    interrupt_migration("postgres", "rename renameat unlink unlinkat connect");
}

#[test]
#[ignore = "needs PostgreSQL: run .ci/release migrations"]
fn crash_an_export_is_completed_wherever_it_was_interrupted() {
    interrupt_migration("embedded", "rename renameat connect");
}
