//! The ways in which a database fails, as [`StoreError`]s with stable codes.

use std::error::Error;
use std::fmt::Display;

use overlane_core::Codes;
use overlane_core::store::StoreError;
use tokio_postgres::error::DbError;

use crate::DatabaseUrl;

/// Why a database cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Codes)]
#[non_exhaustive]
pub enum Cause {
    /// The PostgreSQL URL is invalid.
    #[code("postgres/bad_url")]
    #[remedy = "correct `postgres.url`; see docs/guides/postgres.md"]
    BadUrl,
    /// No host of the URL accepts writes, or the server stopped answering.
    #[code("postgres/unreachable")]
    #[remedy = "start the server or its synchronous replica, or correct `postgres.url`; a running daemon resumes by \
                itself"]
    Unreachable,
    /// The TLS handshake with the server failed, or a certificate file cannot be used.
    #[code("postgres/tls")]
    #[remedy = "check sslmode and sslrootcert in `postgres.url`, and the names in the server's certificate; a server \
                without TLS on another machine needs sslmode=disable"]
    Tls,
    /// The server refused the role, its password or this machine.
    #[code("postgres/authentication")]
    #[remedy = "correct the user and password in `postgres.url`, or the server's rules for client authentication"]
    Authentication,
    /// The database does not exist, or the role may not create or use the node's schema in it.
    #[code("postgres/no_access")]
    #[remedy = "create the database with the node's role as its owner; see docs/guides/postgres.md"]
    NoAccess,
    /// The server does not flush its commits, so a crash could make the node admit messages twice.
    #[code("postgres/fsync_off")]
    #[remedy = "set fsync = on in the server's configuration and reload it"]
    FsyncOff,
    /// A later release has upgraded the schema of the database.
    #[code("postgres/schema_newer")]
    #[remedy = "upgrade Overlane on this machine"]
    SchemaNewer,
    /// The database holds the state of another identity or network.
    #[code("postgres/other_node")]
    #[remedy = "give each node its own database; a standby needs the key and the `network` of the active node"]
    OtherNode,
    /// This home has used a database before, and the configured one is empty or a different one.
    #[code("postgres/other_database")]
    #[remedy = "correct `postgres.url`; only if the former database is lost for good, stop the node and run \
                `{overlane} replay recover`"]
    OtherDatabase,
    /// The database has lost commits, for example through a restore or a failover to an asynchronous replica.
    #[code("postgres/rolled_back")]
    #[remedy = "if a server has the newer data, use that one; otherwise stop the node and run `{overlane} replay \
                recover`"]
    RolledBack,
    /// The node's data has moved out of this database, or a migration is unfinished.
    #[code("postgres/moved")]
    #[remedy = "if a migration was interrupted, repeat `overlane store migrate` in the home that began it; otherwise \
                start the node where its data is now"]
    Moved,
    /// A node of this identity is active and holds the lease of the database.
    #[code("postgres/in_use")]
    #[remedy = "stop every daemon of this identity first, standbys included"]
    InUse,
    /// This process no longer holds the lease, so the database refuses its commits.
    #[code("postgres/fenced")]
    #[remedy = "use the active daemon; this one stands by"]
    Fenced,
    /// The server returned an unexpected error. Nothing that depended on the transaction was released.
    #[code("postgres/failed")]
    #[remedy = "read the server's log; a running node retries by itself"]
    Failed,
    /// The server, the database or a connection pooler is set up in a way that the node cannot work with.
    #[code("postgres/unsuitable")]
    #[remedy = "change what the message names; docs/guides/postgres.md lists the requirements"]
    Unsuitable,
}

impl Cause {
    /// Whether `error` has this cause.
    pub fn of(self, error: &StoreError) -> bool {
        matches!(error, StoreError::Database { code, .. } if *code == self.code())
    }

    pub(crate) fn error(self, message: impl Display) -> StoreError {
        StoreError::Database {
            code: self.code(),
            message: message.to_string(),
        }
    }

    pub(crate) fn at(self, url: &DatabaseUrl, what: impl Display) -> StoreError {
        self.error(format_args!("database {url}: {what}"))
    }
}

/// Whether the same call can succeed later without a change to the node's configuration.
pub fn is_transient(error: &StoreError) -> bool {
    let causes = [
        Cause::Unreachable,
        Cause::InUse,
        Cause::Fenced,
        Cause::Failed,
    ];
    matches!(error, StoreError::Full { .. }) || causes.iter().any(|cause| cause.of(error))
}

pub(crate) const FSYNC_OFF: &str =
    "the server runs with fsync = off, so a crash could lose committed data";

pub(crate) const POOLED: &str = "a connection pooler shares server sessions between its clients; \
    connect the node directly, or through a pool in session mode";

/// Classifies an error of the driver. Its text never contains the password.
pub(crate) fn from_driver(url: &DatabaseUrl, error: &tokio_postgres::Error) -> StoreError {
    if let Some(error) = error.as_db_error() {
        return from_server(url, error);
    }
    let text = match error.source() {
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    };
    let io = error.source().and_then(|it| it.downcast_ref());
    let tls = io.and_then(std::io::Error::get_ref);
    let tls = tls.and_then(|it| it.downcast_ref::<tokio_rustls::rustls::Error>());
    if let Some(cause) = tls.and_then(crate::tls::explain) {
        return Cause::Tls.at(url, format_args!("TLS failed: {cause}"));
    }
    // The driver does not expose the kind of its errors.
    let cause = if tls.is_some() || (io.is_none() && text.contains("TLS")) {
        Cause::Tls
    } else if error.is_closed() || io.is_some() {
        Cause::Unreachable
    } else if text.contains("password") || text.contains("authentication") {
        Cause::Authentication
    } else {
        Cause::Failed
    };
    cause.at(url, text)
}

fn from_server(url: &DatabaseUrl, error: &DbError) -> StoreError {
    let cause = match error.code().code() {
        "53100" => {
            let path = format!("database {url}");
            return StoreError::Full { path };
        }
        "OV001" => Cause::Fenced,
        "OV002" => return Cause::FsyncOff.at(url, FSYNC_OFF),
        // A prepared statement is missing or exists already: a pooler has changed its mode.
        "26000" | "42P05" => {
            url.unpooled().clear();
            return Cause::Unsuitable.at(url, POOLED);
        }
        // An unsupported feature, or a name that the database's encoding cannot represent.
        "0A000" | "22P05" => Cause::Unsuitable,
        "3D000" | "42501" => Cause::NoAccess,
        // Read-only, too many connections, or ended by a timeout.
        "25006" | "53300" | "25P03" => Cause::Unreachable,
        code if code.starts_with("28") => Cause::Authentication,
        code if code.starts_with("08") || code.starts_with("57P") => Cause::Unreachable,
        _ => Cause::Failed,
    };
    let (message, code) = (error.message(), error.code().code());
    cause.at(url, format_args!("{message} (SQLSTATE {code})"))
}
