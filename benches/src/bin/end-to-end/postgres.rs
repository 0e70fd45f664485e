//! A node in PostgreSQL, compared with bare SQL on the same server.
//!
//! Every client is the node's own blocking one, and commits synchronously.

#[allow(dead_code, reason = "`durable` uses the rest")]
#[path = "../durable/workload.rs"]
mod workload;

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use overlane_core::store::{Change, Effect, RecordStore};
use overlane_storage_postgres::Session;
use overlane_storage_postgres::testkit::TestDatabase;
use serde_json::{Value, json};

use crate::daemon::Pair;
use crate::load::{Load, PATIENCE, lines};
use crate::rounded;
use crate::window::{self, Encoding};
use workload::Workload;

const ADMISSIONS_IN_FLIGHT: usize = 512;

/// Connections whose single commits can share a flush.
const POOL: usize = 16;

const BODY_BYTES: usize = 100;
const BATCH: usize = 4_096;
const MESSAGES_IN_FLIGHT: usize = 4 * BATCH;

/// Repeats `step`, which returns how many items it did, and returns the items per second.
fn rate(duration: Duration, mut step: impl FnMut() -> Result<usize>) -> Result<f64> {
    let (start, mut done) = (Instant::now(), 0);
    while start.elapsed() < duration {
        done += step()?;
    }
    Ok(done as f64 / start.elapsed().as_secs_f64())
}

/// Keeps one measurement's dirty pages from being written during the next.
fn checkpoint(database: &TestDatabase) -> Result<()> {
    let mut session = database.session();
    session.set_deadline(PATIENCE);
    Ok(session.batch("CHECKPOINT")?)
}

fn upsert(session: &mut Session, changes: &[Change]) -> Result<usize> {
    const SQL: &str = "INSERT INTO records SELECT unnest($1::bytea[]), unnest($2::bytea[]) \
        ON CONFLICT (key) DO UPDATE SET value = excluded.value";
    let written = changes.iter().filter_map(|change| match &change.effect {
        Effect::Write(image) => Some((&change.name.0[..], image.whole())),
        _ => None,
    });
    let (keys, values): (Vec<_>, Vec<_>) = written.unzip();
    session.query(SQL, &[&keys, &values])?;
    Ok(keys.len())
}

/// The replay store, and one transaction for each admission on one connection and on a pool.
pub(crate) fn replay(duration: Duration) -> Result<Value> {
    let (database, mut workload) = (TestDatabase::create(), Workload::new());
    let (mut store, mut bare) = (database.lease().records()?, database.session());
    bare.batch(
        "CREATE TABLE records (key bytea PRIMARY KEY, value bytea NOT NULL) WITH (fillfactor = 70)",
    )?;
    for batch in workload.preload() {
        store.write(&batch)?;
        upsert(&mut bare, &batch)?;
    }
    checkpoint(&database)?;
    let ours = rate(duration, || {
        store.write(&workload.next_batch(ADMISSIONS_IN_FLIGHT))?;
        Ok(ADMISSIONS_IN_FLIGHT)
    })?;
    let single = |connections: usize| -> Result<f64> {
        checkpoint(&database)?;
        let clients = (0..connections).map(|index| {
            let mut workload = Workload::new();
            // Each starts at other streams, so that they do not wait for each other's rows.
            workload.next_batch(index * workload::STREAMS as usize / connections);
            (database.session(), workload)
        });
        let clients: Vec<_> = clients.collect();
        thread::scope(|scope| {
            let threads = clients.into_iter().map(|(mut session, mut workload)| {
                scope
                    .spawn(move || rate(duration, || upsert(&mut session, &workload.next_batch(1))))
            });
            let threads: Vec<_> = threads.collect();
            let rates = threads
                .into_iter()
                .map(|it| it.join().map_err(|_| anyhow!("a client panicked"))?);
            rates.sum()
        })
    };
    let (serial, pooled) = (single(1)?, single(POOL)?);
    Ok(json!({
        "overlane_per_s": ours as u64,
        "single_per_s": serial as u64,
        "ratio": rounded(ours / serial),
        "pooled_per_s": pooled as u64,
        "pooled_ratio": rounded(ours / pooled),
    }))
}

/// Inserts batches of rows like those of `overlane.receive`, and deletes and returns each batch.
fn insert_then_delete(duration: Duration) -> Result<f64> {
    const INSERT: &str = "INSERT INTO messages \
        SELECT generate_series($1::bigint, $1 + cardinality($2::text[]) - 1), unnest($2), $3, unnest($4::bytea[]), now()";
    const DELETE: &str = "DELETE FROM messages WHERE position >= $1 RETURNING id, sender, body";
    let database = TestDatabase::create();
    let mut session = database.session();
    session.batch(
        "SET enable_seqscan = off;
        CREATE TABLE messages (position bigint PRIMARY KEY, id text, sender text, body bytea, received_at timestamptz)",
    )?;
    checkpoint(&database)?;
    let (sender, bodies, mut first) = ("5".repeat(40), vec![vec![b'x'; BODY_BYTES]; BATCH], 0_i64);
    rate(duration, || {
        let ids = (first..)
            .take(BATCH)
            .map(|offset| format!("{:024x}-{offset}", 5));
        session.query(
            INSERT,
            &[&first, &ids.collect::<Vec<_>>(), &sender, &bodies],
        )?;
        let deleted = session.query(DELETE, &[&first])?.len();
        first += BATCH as i64;
        Ok(deleted)
    })
}

/// Receives a batch with its bodies and acknowledges it, in one transaction.
fn consume_in_sql(session: &mut Session) -> Result<usize> {
    const RECEIVE: &str = "SELECT id, sender, body FROM overlane.receive('text', $1)";
    loop {
        session.batch("BEGIN")?;
        let rows = session.query(RECEIVE, &[&(BATCH as i32)])?;
        let ids = rows.iter().map(|row| row.try_get(0));
        let ids: Vec<&str> = ids.collect::<Result<_, _>>().context("no id")?;
        session.query("SELECT overlane.ack_all($1)", &[&ids])?;
        session.batch("COMMIT")?;
        if !ids.is_empty() {
            return Ok(ids.len());
        }
        ensure!(session.wait_notification(PATIENCE)?, "nothing arrives");
    }
}

/// From a daemon with embedded stores to one in PostgreSQL, and on to a consumer over HTTP or in SQL.
fn delivered(program: &Path, duration: Duration, in_sql: bool) -> Result<f64> {
    let database = TestDatabase::create();
    let namespaces = if in_sql { "text" } else { "" };
    let settings = [
        ("OVERLANE_POSTGRES_URL", database.url()),
        ("OVERLANE_POSTGRES_NAMESPACES", namespaces.to_owned()),
    ];
    let pair = Pair::with_receiver(program, &settings)?;
    checkpoint(&database)?;
    let load = Load {
        bytes: BODY_BYTES,
        in_flight: MESSAGES_IN_FLIGHT,
        duration,
    };
    if !in_sql {
        let row = crate::row(MESSAGES_IN_FLIGHT, BODY_BYTES, true);
        return Ok(window::overlane(&pair, row, duration, Encoding::Cbor)?.per_s);
    }
    let (mut sending, mut worker) = (pair.sender.http()?, database.session());
    worker.batch("LISTEN overlane")?;
    let request = pair.batch_request();
    load.run(
        |count| sending.call(&request, &lines(BODY_BYTES, count)).map(drop),
        || consume_in_sql(&mut worker),
    )
}

/// Delivery to a consumer in SQL and to one over HTTP, and the bare table.
pub(crate) fn end_to_end(program: &Path, duration: Duration) -> Result<Value> {
    let bare = insert_then_delete(duration)?;
    let sql = delivered(program, duration, true)?;
    let http = delivered(program, duration, false)?;
    Ok(json!({
        "bare_per_s": bare as u64,
        "sql_per_s": sql as u64,
        "sql_ratio": rounded(sql / bare),
        "http_per_s": http as u64,
        "http_ratio": rounded(http / bare),
    }))
}
