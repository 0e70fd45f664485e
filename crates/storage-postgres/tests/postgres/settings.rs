//! Databases, roles and poolers that someone else has configured.

use std::collections::BTreeSet;
use std::process::{Child, Command};

use overlane_storage_postgres::application::{MessageTable, SendTable, route};
use overlane_storage_postgres::monitor::Monitor;
use overlane_storage_postgres::testkit::TestDatabase;
use overlane_storage_postgres::{Cause, DatabaseUrl, Purpose};
use postgres::{Client, NoTls, SimpleQueryMessage};

use crate::support::{database_at, eventually, put, refused, stored};

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn law_role_defaults_and_foreign_functions_change_nothing() {
    let database = TestDatabase::create();
    let (mut admin, name) = (database.session(), database.name());
    let mut sql = format!(
        "CREATE ROLE {name} LOGIN PASSWORD 'secret'; GRANT CREATE ON DATABASE {name} TO {name};
        CREATE VIEW public.pg_tables AS SELECT 1 / 0;"
    );
    for overload in [
        "cardinality(bigint[])",
        "unnest(text[])",
        "unnest(bytea[])",
        "current_setting(text)",
    ] {
        sql += &format!(
            "CREATE FUNCTION public.{overload} RETURNS integer LANGUAGE sql AS 'SELECT 1 / 0';"
        );
    }
    let settings = [
        ("search_path", "public, pg_catalog"),
        ("statement_timeout", "'2s'"),
        ("lock_timeout", "'1ms'"),
        ("idle_in_transaction_session_timeout", "'1ms'"),
        ("default_transaction_isolation", "serializable"),
        ("client_min_messages", "error"),
        ("client_encoding", "'LATIN1'"),
        ("standard_conforming_strings", "off"),
        ("array_nulls", "off"),
        ("plpgsql.extra_errors", "'all'"),
        ("enable_indexscan", "off"),
        ("synchronous_commit", "off"),
    ];
    for (setting, value) in settings {
        sql += &format!("ALTER ROLE {name} SET {setting} = {value};");
    }
    admin.batch(&sql).unwrap();
    let url = format!("{}?user={name}&password=secret", database.url());
    let lease = database_at(&url).acquire(Purpose::Serve).unwrap();
    assert_eq!(lease.doubt(), Ok(None));
    lease.vouch().unwrap();
    put(&mut lease.records().unwrap(), 1).unwrap();
    assert_eq!(stored(&lease), 1);
    let routes = route(&lease, Some(&["é".into()]), Some(2)).unwrap();
    let mut messages = MessageTable::open(&lease, routes.namespaces[0].1).unwrap();
    messages.append(&[]).unwrap();
    assert!(messages.moved().unwrap().is_empty());
    let mut sends = SendTable::open(&lease).unwrap();
    sends.record(&[]).unwrap();
    sends.set_congested(&BTreeSet::new()).unwrap();
    assert_eq!(Monitor::open(&lease).unwrap().sample().unwrap().waiting, 0);

    // A caller's own SQL keeps the role's search path.
    let mut writer = lease.writer("test").unwrap();
    for (setting, value) in settings {
        let used: String = writer.read(&format!("SHOW {setting}"), &[]).unwrap()[0].get(0);
        assert_eq!(
            used == value.trim_matches('\''),
            setting == "search_path",
            "{setting}"
        );
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_database_that_cannot_work_is_refused_by_name() {
    let database = TestDatabase::create();
    database.recreate("TEMPLATE template0 ENCODING 'LATIN1'");
    let (mut admin, name) = (database.session(), database.name());
    let acquire = || database.database().acquire(Purpose::Serve);
    admin.batch("CREATE SCHEMA overlane").unwrap();
    assert!(refused(Cause::Unsuitable, acquire()).contains("schema named overlane"));
    admin.batch("DROP SCHEMA overlane").unwrap();
    let routed = route(&acquire().unwrap(), Some(&["注文".into()]), Some(2));
    assert!(refused(Cause::Unsuitable, routed).contains("LATIN1"));
    admin
        .batch(&format!(
            "ALTER DATABASE {name} SET default_transaction_read_only = on"
        ))
        .unwrap();
    assert!(refused(Cause::Unreachable, acquire()).contains("default_transaction_read_only"));
}

struct Pooler(Child);

impl Drop for Pooler {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_pool_works_only_in_session_mode() {
    let (database, dir) = (TestDatabase::create(), tempfile::tempdir().unwrap());
    let (url, folder) = (database.url(), dir.path().display());
    let fields: Vec<_> = url.split([':', '@', '/']).collect();
    let [.., user, password, host, port, name] = fields[..] else {
        panic!("a URL with a port");
    };
    let server = format!("host={host} port={port} dbname={name} user={user} password={password}");
    let ini = dir.path().join("pgbouncer.ini");
    let text = format!(
        "[databases]\nsession = {server} pool_mode=session\n\
        transaction = {server} pool_mode=transaction\nstatement = {server} pool_mode=statement\n\
        [pgbouncer]\nunix_socket_dir = {folder}\nlisten_port = 5432\nauth_type = any\n"
    );
    std::fs::write(&ini, text).unwrap();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/postgres");
    let _pooler = Pooler(Command::new(script).arg("pooler").arg(ini).spawn().unwrap());
    let pool = |mode: &str| format!("host={folder} user=any dbname={mode}");

    for mode in ["transaction", "statement"] {
        let mut other = eventually(|| Client::connect(&pool(mode), NoTls).ok());
        let mut changed = || {
            let sql = "SELECT name FROM pg_settings WHERE source = 'session' AND name <> 'application_name'
                UNION ALL SELECT name FROM pg_prepared_statements";
            let rows = other.simple_query(sql).unwrap().into_iter();
            rows.filter(|it| matches!(it, SimpleQueryMessage::Row(_)))
                .count()
        };
        let before = changed();
        let attempt = database_at(&pool(mode)).try_acquire(Purpose::Serve);
        assert!(refused(Cause::Unsuitable, attempt).contains("pooler"));
        assert_eq!(changed(), before);
    }
    let lease = database_at(&pool("session"))
        .acquire(Purpose::Serve)
        .unwrap();
    put(&mut lease.records().unwrap(), 1).unwrap();
    assert_eq!(stored(&lease), 1);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn the_keywords_of_managed_services_and_a_password_file_connect() {
    use std::io::Write;
    let (database, mut file) = (
        TestDatabase::create(),
        tempfile::NamedTempFile::new().unwrap(),
    );
    let url = database.url();
    let fields: Vec<_> = url.split([':', '@', '/']).collect();
    let [.., user, password, address, port, name] = fields[..] else {
        panic!("a URL with a port");
    };
    writeln!(
        file,
        "other:*:*:*:wrong\nlocalhost:{port}:*:{user}:{password}"
    )
    .unwrap();
    let (passfile, roots) = (
        file.path().display(),
        std::env::var("TEST_POSTGRES_CA").unwrap(),
    );
    let text = format!(
        "host=localhost hostaddr={address} port={port} dbname={name} user={user} passfile={passfile}
        sslmode=verify-full sslrootcert={roots} channel_binding=require require_auth=scram-sha-256
        gssencmode=disable connect_timeout=0 keepalives=1 keepalives_idle=9 keepalives_interval=2
        keepalives_count=3 tcp_user_timeout=9000 sslsni=0 ssl_max_protocol_version=TLSv1.2"
    );
    let mut session = text
        .parse::<DatabaseUrl>()
        .unwrap()
        .connect("it's \\")
        .unwrap();
    let sql = "SELECT version, current_setting('application_name') FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let row = &session.query(sql, &[]).unwrap()[0];
    assert_eq!((row.get(0), row.get(1)), ("TLSv1.2", "overlane it's \\"));
}
