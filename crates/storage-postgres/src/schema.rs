//! The versions of the schema.
//!
//! A released migration never changes. The first one creates the lease, and the others run under
//! it, so the schema never changes beneath a running node.

use overlane_core::store::StoreError;

use crate::database::single;
use crate::{Cause, DatabaseUrl, Lease, Owner, Session};

const MIGRATIONS: &[&str] = &[
    include_str!("sql/1_stores.sql"),
    include_str!("sql/2_receive.sql"),
    include_str!("sql/3_send.sql"),
    concat!(
        include_str!("sql/4_apps.sql"),
        include_str!("sql/4_headers.sql"),
        include_str!("sql/4_continuity.sql"),
        include_str!("sql/4_retries.sql"),
    ),
    concat!(
        include_str!("sql/5_order.sql"),
        include_str!("sql/5_losses.sql"),
        include_str!("sql/5_submissions.sql"),
    ),
];

/// The version of the schema that this release writes.
pub const SCHEMA_VERSION: u32 = MIGRATIONS.len() as u32;

/// The key of the advisory lock under which the schema is created: "overlane" in ASCII.
const CREATION_LOCK: i64 = 0x6f76_6572_6c61_6e65;

/// The version that creates the schema `overlane`.
pub(crate) const FUNCTIONS_VERSION: u32 = 2;

/// Refuses a database in which someone else has created the schema of the SQL functions.
pub(crate) fn require_free_name(
    session: &mut Session,
    url: &DatabaseUrl,
) -> Result<(), StoreError> {
    let sql = "SELECT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'overlane') AND NOT EXISTS (
        SELECT FROM pg_tables WHERE schemaname = 'overlane_node' AND tablename = 'sql_namespaces')";
    let what = "it already has a schema named overlane, which the node must create itself; \
        rename that schema, or give the node a database of its own";
    match single(&session.query(sql, &[])?)? {
        true => Err(Cause::Unsuitable.at(url, what)),
        false => Ok(()),
    }
}

/// Creates version 1, unless another process has done so.
pub(crate) fn create(session: &mut Session, owner: Owner, id: i64) -> Result<(), StoreError> {
    let first = MIGRATIONS.first().copied().unwrap_or_default();
    let did: String = owner.did.0.iter().map(|it| format!("{it:02x}")).collect();
    let network = owner.network.0;
    // One message, so a client that is paused cannot leave the lock held.
    session.batch(&format!(
        "SELECT pg_advisory_xact_lock({CREATION_LOCK});
        DO $create$ BEGIN
            IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'overlane_node') THEN
                EXECUTE $first${first}$first$;
                INSERT INTO overlane_node.node (version, id, did, network)
                VALUES (1, {id}, decode('{did}', 'hex'), {network});
            END IF;
        END $create$"
    ))
}

/// Applies the migrations after `version`, each in one transaction.
pub(crate) fn upgrade(lease: &Lease, version: u32) -> Result<(), StoreError> {
    for (next, migration) in (1_i32..).zip(MIGRATIONS).skip(version as usize) {
        lease.own_writer("schema")?.transaction(|session| {
            session.batch(migration)?;
            session.query("UPDATE overlane_node.node SET version = $1", &[&next])
        })?;
    }
    Ok(())
}
