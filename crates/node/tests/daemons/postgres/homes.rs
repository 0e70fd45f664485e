//! Homes and databases that must not be used together, and commands on a stopped home.

use std::os::unix::fs::PermissionsExt;

use overlane_node::{Coded, Node};
use overlane_storage_postgres::testkit::TestDatabase;

use super::*;

/// Nothing connects to it.
const UNUSED_URL: &str = "postgres://user:SECRET@%2Fnowhere/overlane";

#[test]
fn cli_embedded_data_is_not_left_behind_for_a_database() {
    let place = Place::with_node();
    assert_eq!(place.daemon().running.terminate(), Some(0));
    configure(&place, UNUSED_URL);
    assert_eq!(error(&place, "run"), "postgres/home_has_data");
    assert!(run(&place, "doctor").out.contains("postgres/home_has_data"));
    ok(&place, "store verify");
}

#[test]
fn cli_the_configuration_never_shows_a_password() {
    let place = home_on(UNUSED_URL);
    let shown = ok(&place, "config show --origin").out;
    assert!(shown.contains("postgres://user@") && !shown.contains("SECRET"));
    for setting in [
        "postgres.url=postgres://user:a@SECRET@host/db",
        "postgres.url=postgres://user:a/SECRET@host/db",
        "postgres.url=host=db password=a SECRET",
        "store=host=db password=SECRET",
        "store=postgres://user:SECRET@host/db",
        "peers=postgres://user:SECRET@host/db",
    ] {
        let answer = place.overlane(["config", "check", "--set", setting]);
        assert!(
            answer.code == 2 && !format!("{answer:?}").contains("SECRET"),
            "{answer:?}"
        );
    }
    for typed in [
        "postgres://u:a' SECRET@host/db",
        "postgresql+psycopg://u:SECRET@host/db",
        "host=db password='a\nSECRET' user=u",
    ] {
        for command in [
            "store migrate --to",
            "--json store migrate --to",
            "peer add",
            "status",
        ] {
            let answer = place.overlane(command.split(' ').chain([typed]));
            assert!(
                answer.code != 0 && !format!("{answer:?}").contains("SECRET"),
                "{answer:?}"
            );
        }
    }
    let open = fs::Permissions::from_mode(0o644);
    fs::set_permissions(place.home().join("config.toml"), open).expect("a mode");
    assert_eq!(error(&place, "run"), "home/config_mode");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_no_output_of_a_node_shows_its_password() {
    let database = TestDatabase::create();
    let url = database.url();
    let password = url.split([':', '@']).nth(2).expect("a password");
    let place = home_on(&url.replace('@', "wrong@"));
    let refused = run(&place, "run");
    assert!(
        refused.err.contains("postgres/authentication"),
        "{refused:?}"
    );
    let mut shown = format!("{refused:?} {:?}", run(&place, "doctor -v"));
    configure(&place, &url);
    let mut daemon = active(&place);
    for line in [
        "status -v",
        "status --json",
        "doctor -v",
        "log",
        "metrics",
        "support-bundle -",
    ] {
        shown += &String::from_utf8_lossy(
            &place
                .command(line.split(' '))
                .output()
                .expect("a process")
                .stdout,
        );
    }
    assert_eq!(daemon.running.terminate(), Some(0));
    shown += &daemon.up.to_string();
    shown += &fs::read_to_string(place.dir.path().join("log")).expect("the log");
    assert!(shown.contains(database.name()) && !shown.contains(password));
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_home_stays_with_its_database() {
    let (database, empty) = (TestDatabase::create(), TestDatabase::create());
    let place = home_on(&database.url());
    assert_eq!(active(&place).running.terminate(), Some(0));
    for line in ["run", "replay list", "replay recover", "store verify"] {
        let mut command = place.command(line.split(' '));
        let answer = command.env("OVERLANE_POSTGRES_URL", "").output();
        let errors = String::from_utf8(answer.expect("a process").stderr).expect("text");
        assert!(errors.contains("postgres/url_missing"), "{line}: {errors}");
    }
    assert!(!place.home().join("replay").exists());
    assert_eq!(
        error(&home_on(&database.url()), "run"),
        "postgres/other_node"
    );
    configure(&place, &empty.url());
    assert_eq!(error(&place, "run"), "postgres/other_database");
    ok(&place, "replay recover");
    active(&place);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_commands_on_a_stopped_home_use_the_database_or_refuse() {
    let database = TestDatabase::create();
    let (place, stranger) = (home_on(&database.url()), "01".repeat(20));
    let other = standby_of(&place);
    assert!(run(&place, "doctor").out.contains("is empty"));
    let mut daemon = active(&place);
    ok(&place, &format!("send {stranger} kept --wait 0"));
    assert_eq!(error(&place, "backup copy"), "postgres/unsupported");
    assert_eq!(error(&other, "replay list"), "postgres/in_use");
    assert_eq!(daemon.running.terminate(), Some(0));

    for line in [
        "replay list",
        "replay verify",
        "store verify",
        "bounds",
        "doctor",
    ] {
        ok(&place, line);
    }
    for line in ["backup copy", "store repair"] {
        assert_eq!(error(&place, line), "postgres/unsupported");
    }
    ok(&place, &format!("contact add stranger {stranger}"));
    assert!(ok(&other, "contact list").out.contains("stranger"));

    let damage = "UPDATE overlane_node.queues SET checksum = 0";
    database.session().batch(damage).expect("updated");
    let verified = run(&place, "store verify");
    assert!(
        verified.code == 1 && verified.out.contains("queues: damaged"),
        "{verified:?}"
    );
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_a_restored_database_is_refused_until_it_is_recovered() {
    let (database, copy) = (TestDatabase::create(), TestDatabase::create());
    let (place, peer) = (home_on(&database.url()), Place::with_node());
    let other = peer.daemon();
    ok(&place, &format!("peer add {}", other.url()));
    let send = |numbers: std::ops::Range<u32>| {
        let mut daemon = active(&place);
        enqueue(&place, other.did(), numbers.clone());
        receives(&peer, numbers);
        assert_eq!(daemon.running.terminate(), Some(0));
    };
    send(0..10);
    let server = std::env::var("TEST_POSTGRES_URL").expect("a server");
    let server: overlane_storage_postgres::DatabaseUrl = server.parse().expect("a URL");
    let mut admin = server.connect("test").expect("a session");
    let (from, to) = (database.name(), copy.name());
    admin
        .batch(&format!("DROP DATABASE {to}"))
        .expect("dropped");
    let backup = format!("CREATE DATABASE {to} TEMPLATE {from}");
    admin.batch(&backup).expect("copied");
    send(10..20);

    configure(&place, &copy.url());
    assert_eq!(error(&place, "run"), "postgres/rolled_back");
    assert_eq!(error(&standby_of(&place), "run"), "postgres/rolled_back");
    ok(&place, "replay recover");
    send(20..30);
    assert_eq!(ok(&peer, "status --json").json()["replay"]["fork"], 0);
}

fn is_suspended(place: &Place) -> bool {
    run(place, "health").out.contains("suspended")
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_every_home_obeys_the_mark_of_a_recovered_database() {
    let database = TestDatabase::create();
    let place = home_on(&database.url());
    let mut daemon = active(&place);
    ok(&place, "app add billing");
    assert_eq!(daemon.running.terminate(), Some(0));
    let other = standby_of(&place);
    assert!(ok(&place, "replay recover").out.contains("--confirm"));

    let mut daemon = active(&other);
    assert!(is_suspended(&other));
    assert_eq!(error(&place, "restore --confirm"), "postgres/in_use");
    let mut standby = super::start(&place);
    super::becomes(&mut standby, "standby");
    assert_eq!(error(&place, "restore --confirm"), "api/standby");
    ok(&other, "restore --confirm");
    assert!(!is_suspended(&other));
    assert_eq!(daemon.running.terminate(), Some(0));
    super::becomes(&mut standby, "active");
    assert!(!is_suspended(&place));
    assert_eq!(standby.terminate(), Some(0));

    // A stopped home confirms it too.
    ok(&place, "replay recover");
    let confirmed = ok(&other, "restore --confirm --json").json();
    assert_eq!(confirmed["confirmed"], true);
    let _daemon = active(&place);
    assert!(!is_suspended(&place));
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_an_imported_key_marks_only_a_new_database() {
    let [used, new] = [(); 2].map(|()| TestDatabase::create());
    let place = home_on(&used.url());
    let mut daemon = active(&place);
    let did = daemon.did().to_owned();
    assert_eq!(daemon.running.terminate(), Some(0));
    let key = place.dir.path().join("key").display().to_string();
    ok(&place, &format!("key export {key} --open"));
    for (database, is_marked) in [(&used, false), (&new, true)] {
        let imported = Place::new();
        let mut import = imported.command(["key", "import", &key]);
        let import = import.env("OVERLANE_POSTGRES_URL", database.url()).output();
        assert!(import.expect("a process").status.success());
        configure(&imported, &database.url());
        ok(&imported, "config set listen 127.0.0.1:0");
        ok(&imported, &format!("config set overlay.owner {did}"));
        let other = standby_of(&imported);
        for home in [&imported, &other] {
            let mut daemon = active(home);
            assert_eq!(is_suspended(home), is_marked);
            assert_eq!(daemon.running.terminate(), Some(0));
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_a_migration_keeps_a_suspension() {
    let database = TestDatabase::create();
    let place = Place::with_node();
    let mut daemon = place.daemon();
    ok(&place, "app add billing");
    assert_eq!(daemon.running.terminate(), Some(0));
    ok(&place, "replay recover --whole-home");
    configure(&place, &database.url());
    ok(&place, "store migrate --to postgres");
    let other = standby_of(&place);
    let mut daemon = active(&other);
    assert!(is_suspended(&other));
    assert_eq!(daemon.running.terminate(), Some(0));
    ok(&other, "store migrate --to embedded");
    let _daemon = other.daemon();
    assert!(is_suspended(&other));
}

#[tokio::test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
async fn an_embedded_node_holds_the_lease_until_it_stops() {
    let blocking = tokio::task::spawn_blocking;
    let database = std::sync::Arc::new(blocking(TestDatabase::create).await.expect("created"));
    let place = home_on(&database.url());
    let other = standby_of(&place);
    let node = Node::open(place.home()).await.expect("a node");
    let refused = Node::open(other.home()).await.expect_err("one is active");
    assert_eq!(refused.code(), "postgres/in_use");
    node.shutdown().await;
    let node = Node::open(other.home()).await.expect("a node");
    let take_over = move || {
        let sql = "UPDATE overlane_node.lease SET holder = 1";
        database.session().batch(sql).expect("updated");
        database
    };
    let database = tokio::task::spawn_blocking(take_over).await.expect("done");
    node.ended().await;
    tokio::task::spawn_blocking(|| drop(database))
        .await
        .expect("dropped");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn cli_the_port_of_the_database_is_never_exposed() {
    let database = TestDatabase::create();
    let url = database.url();
    let port = url.rsplit(['/', ':']).nth(1).expect("a port");
    let place = Place::new();
    ok(&place, "init --private --listen 127.0.0.1:0");
    configure(&place, &url);
    let _daemon = active(&place);
    let exposed = error(&place, &format!("expose {port} --admins"));
    assert_eq!(exposed, "stream/own_port");
}
