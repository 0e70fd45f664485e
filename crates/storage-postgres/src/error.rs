//! The ways in which a database fails, as [`StoreError`]s with stable codes.

use std::error::Error;
use std::fmt::Display;

use overlane_core::store::StoreError;
use tokio_postgres::error::DbError;

use crate::DatabaseUrl;

/// Why a database cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The URL is invalid.
    BadUrl,
    /// No writable server answers, or the connection was lost.
    Unreachable,
    /// The TLS handshake failed, or a certificate file cannot be read.
    Tls,
    /// The server refused the role or its password.
    Authentication,
    /// The database does not exist, or the role lacks a privilege in it.
    NoAccess,
    /// The server runs with `fsync = off`.
    FsyncOff,
    /// A later release has upgraded the schema.
    SchemaNewer,
    /// The database belongs to another identity or network.
    OtherNode,
    /// The database is not the one that this home used before.
    OtherDatabase,
    /// The database has lost commits.
    RolledBack,
    /// The data has moved elsewhere, or a migration is unfinished.
    Moved,
    /// Another process holds the lease.
    InUse,
    /// This process no longer holds the lease.
    Fenced,
    /// Any other error of the server.
    Failed,
    /// The server, the database or a pooler is set up in a way that cannot work.
    Unsuitable,
}

impl Cause {
    /// The stable code.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::BadUrl => "postgres/bad_url",
            Self::Unreachable => "postgres/unreachable",
            Self::Tls => "postgres/tls",
            Self::Authentication => "postgres/authentication",
            Self::NoAccess => "postgres/no_access",
            Self::FsyncOff => "postgres/fsync_off",
            Self::SchemaNewer => "postgres/schema_newer",
            Self::OtherNode => "postgres/other_node",
            Self::OtherDatabase => "postgres/other_database",
            Self::RolledBack => "postgres/rolled_back",
            Self::Moved => "postgres/moved",
            Self::InUse => "postgres/in_use",
            Self::Fenced => "postgres/fenced",
            Self::Failed => "postgres/failed",
            Self::Unsuitable => "postgres/unsuitable",
        }
    }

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
