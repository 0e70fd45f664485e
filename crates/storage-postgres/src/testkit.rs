//! Throwaway databases and servers. `scripts/postgres test` runs the tests that use them.

#![allow(
    clippy::expect_used,
    clippy::missing_panics_doc,
    reason = "a test that cannot go on has failed"
)]

use std::path::Path;
use std::process::Command;

use overlane_core::{Did, NetworkId};

use crate::database::random;
use crate::{Database, DatabaseUrl, Lease, Owner, Purpose, Session};

/// The identity that [`TestDatabase::database`] uses.
pub const OWNER: Owner = Owner {
    did: Did([7; 20]),
    network: NetworkId(1),
};

/// An empty database, which is dropped with this value.
#[derive(Debug)]
pub struct TestDatabase {
    server: String,
    name: String,
}

impl TestDatabase {
    /// Creates one on the server that `TEST_POSTGRES_URL` names.
    pub fn create() -> Self {
        let server = std::env::var("TEST_POSTGRES_URL");
        Self::on(server.expect("TEST_POSTGRES_URL is not set: run scripts/postgres test"))
    }

    fn on(server: String) -> Self {
        let name = format!("test_{:x}", random().expect("randomness"));
        let created = connect(&server).batch(&format!("CREATE DATABASE {name}"));
        created.expect("a new database");
        Self { server, name }
    }

    /// Replaces it with a new database that has these options of `CREATE DATABASE`.
    pub fn recreate(&self, options: &str) {
        let (mut admin, name) = (connect(&self.server), &self.name);
        let dropped = admin.batch(&format!("DROP DATABASE {name} WITH (FORCE)"));
        let created =
            dropped.and_then(|()| admin.batch(&format!("CREATE DATABASE {name} {options}")));
        created.expect("a new database");
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// A superuser's URL, with its password and without parameters.
    pub fn url(&self) -> String {
        let (server, _) = self.server.rsplit_once('/').expect("a URL with a database");
        format!("{server}/{}", self.name)
    }

    /// A superuser's connection.
    pub fn session(&self) -> Session {
        connect(&self.url())
    }

    /// The database as a process of [`OWNER`] that has never seen it would use it.
    pub fn database(&self) -> Database {
        Database::new(self.url().parse().expect("a valid URL"), OWNER, None)
    }

    /// Takes its lease.
    pub fn lease(&self) -> Lease {
        self.database().acquire(Purpose::Serve).expect("the lease")
    }
}

impl Drop for TestDatabase {
    fn drop(&mut self) {
        let sql = format!("DROP DATABASE IF EXISTS {} WITH (FORCE)", self.name);
        let url = self.server.parse::<DatabaseUrl>();
        // The test may have stopped the server.
        let _ = url.and_then(|url| url.connect("test")?.batch(&sql));
    }
}

fn connect(url: &str) -> Session {
    let url: DatabaseUrl = url.parse().expect("a valid URL");
    url.connect("test").expect("a running server")
}

/// A server for one test, which may crash or reconfigure it.
#[derive(Debug)]
pub struct TestServer {
    dir: tempfile::TempDir,
    url: String,
}

impl TestServer {
    /// Creates and starts one.
    pub fn create() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let url = script("start", &[dir.path()]);
        Self { dir, url }
    }

    /// Starts a synchronous replica of this server.
    pub fn replica(&self) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let url = script("replica", &[dir.path(), self.dir()]);
        Self { dir, url }
    }

    /// Its directory, which holds `data`, `port` and `password`.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// A superuser's URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Creates a database on it.
    pub fn database(&self) -> TestDatabase {
        TestDatabase::on(self.url.clone())
    }

    /// Stops it as a crash would.
    pub fn crash(&self) {
        script("stop", &[self.dir()]);
    }

    /// Starts it again on the same port.
    pub fn restart(&self) {
        script("start", &[self.dir()]);
    }

    /// Makes a replica writable.
    pub fn promote(&self) {
        script("promote", &[self.dir()]);
    }
}

impl Drop for TestServer {
    fn drop(&mut self) {
        let _ = command("stop", &[self.dir()]).status();
    }
}

fn command(verb: &str, dirs: &[&Path]) -> Command {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/postgres");
    let mut command = Command::new(script);
    command.arg(verb).args(dirs);
    command
}

fn script(verb: &str, dirs: &[&Path]) -> String {
    let output = command(verb, dirs).output().expect("scripts/postgres");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "scripts/postgres {verb}: {errors}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
