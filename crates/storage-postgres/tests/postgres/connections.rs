//! Authentication and TLS.

use overlane_core::store::StoreError;
use overlane_storage_postgres::testkit::{TestDatabase, TestServer};
use overlane_storage_postgres::{Cause, DatabaseUrl};

use crate::support::{eventually, refused};

/// Connects, and says whether the connection is encrypted.
fn is_encrypted(url: &str) -> Result<bool, StoreError> {
    let sql = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let mut session = url.parse::<DatabaseUrl>()?.connect("test")?;
    Ok(session.query(sql, &[])?[0].get(0))
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn refusals_name_their_cause_and_not_the_password() {
    let database = TestDatabase::create();
    let url = database.url();
    let password = url.split([':', '@']).nth(2).unwrap();
    for (cause, url) in [
        (Cause::Authentication, url.replace('@', "wrong@")),
        (Cause::Authentication, url.replace(password, "")),
        (Cause::NoAccess, format!("{url}_missing")),
    ] {
        assert!(!refused(cause, is_encrypted(&url)).contains(password));
    }
    let lease = database.lease();
    let shown = format!("{lease:?} {:?}", lease.queues().unwrap());
    assert!(!shown.contains(password), "{shown}");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn sslmode_means_what_it_does_in_libpq() {
    let server = TestServer::create();
    let connect = |query: &str| is_encrypted(&format!("{}?{query}", server.url()));
    let ca = server.dir().join("ca.crt").display().to_string();
    let other_ca = std::env::var("TEST_POSTGRES_CA").unwrap();
    for (query, expected) in [
        (String::new(), true),
        ("sslmode=disable".into(), false),
        ("sslmode=allow".into(), false),
        ("sslmode=require&channel_binding=require".into(), true),
        (format!("sslmode=prefer&sslrootcert={other_ca}"), false),
        (format!("sslmode=verify-full&sslrootcert={ca}"), true),
        // The same address, but not a name that the certificate has.
        (
            format!(
                "sslmode=verify-ca&sslrootcert={ca}&host=::ffff:127.0.0.1&port={}",
                port(&server)
            ),
            true,
        ),
    ] {
        assert_eq!(connect(&query), Ok(expected), "{query}");
    }
    for query in [
        format!("sslmode=require&sslrootcert={other_ca}"),
        format!("sslmode=verify-ca&sslrootcert={other_ca}"),
        format!(
            "sslmode=verify-full&sslrootcert={ca}&host=::ffff:127.0.0.1&port={}",
            port(&server)
        ),
        format!("sslmode=verify-full&sslrootcert={ca}.missing"),
        "sslrootcert=system".into(),
    ] {
        refused(Cause::Tls, connect(&query));
    }

    let url: DatabaseUrl = server.url().parse().unwrap();
    let mut admin = url.connect("test").unwrap();
    let rules = server.dir().join("data/pg_hba.conf");
    std::fs::write(&rules, "hostssl all all 127.0.0.1/32 scram-sha-256\n").unwrap();
    admin.batch("SELECT pg_reload_conf()").unwrap();
    eventually(|| connect("sslmode=disable").err());
    assert_eq!(connect("sslmode=allow"), Ok(true));

    std::fs::write(&rules, "host all all 127.0.0.1/32 scram-sha-256\n").unwrap();
    admin.batch("ALTER SYSTEM SET ssl = off").unwrap();
    admin.batch("SELECT pg_reload_conf()").unwrap();
    eventually(|| (connect("") == Ok(false)).then_some(()));
    refused(Cause::Tls, connect("sslmode=require"));
}

fn port(server: &TestServer) -> String {
    let port = std::fs::read_to_string(server.dir().join("port")).unwrap();
    port.trim().to_owned()
}
