//! A node's stores in PostgreSQL, with fencing for active and standby nodes.
//!
//! A [`Database`] holds the state of one identity. The holder of its [`Lease`] may open the stores,
//! each of which commits through a [`Writer`].
//!
//! Invariants:
//!
//! - **Fencing.** Every commit checks its writer's token in the same transaction. Taking the lease
//!   revokes all tokens, so no commit of an earlier holder lands after it. Clocks decide only when a
//!   takeover happens, never whether a commit is valid.
//! - **Known outcome.** Every commit is counted in the database. After a lost connection, the count
//!   tells whether the last one landed.
//! - **No rollback.** A database with fewer commits than a [`Witness`] has seen is never served. Where
//!   no witness can tell, [`Lease::doubt`] says so, and the caller fences what may have been lost.
//!
//! Every call blocks, and panics if it is made from an asynchronous task.

pub mod application;
#[doc(hidden)]
pub mod codes;
mod continuity;
mod database;
mod error;
mod lease;
pub mod monitor;
mod schema;
mod session;
mod stores;
#[cfg(feature = "testkit")]
pub mod testkit;
mod tls;
mod url;
mod witness;
mod writer;

pub use tokio_postgres::Row;
pub use tokio_postgres::types::ToSql;

pub use crate::database::{Attempt, Database, Holder, Owner, Purpose, State, Status};
pub use crate::error::{Cause, is_transient};
pub use crate::lease::{LEASE_TTL, Lease};
pub use crate::schema::SCHEMA_VERSION;
pub use crate::session::{Params, Session};
pub use crate::stores::{
    Documents, INDEXES_CACHE_BYTES, LogIndex, LogsKind, PostgresLogs, PostgresQueues,
    PostgresRecords, PostgresRefs, QUEUES_CACHE_BYTES, RECORDS_BUDGET_BYTES,
};
pub use crate::url::DatabaseUrl;
pub use crate::witness::Witness;
pub use crate::writer::Writer;
