//! The node's side of the tables behind the SQL functions that applications call.
//!
//! The files in `sql/` define them. Every write is fenced, and every call blocks.
//! After an error, open the table again.

mod clock;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;

use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_delivery::{
    BATCH_MAX_BYTES, LOST, MessageId, NewMessage, QueuedMessage, SendState, SendStatus,
    TTL_DEFAULT_MS,
};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio_postgres::types::FromSql;

use crate::{Cause, Lease, Params, Row, Session, Writer};
use clock::ServerClock;

type Stored<T = ()> = Result<T, StoreError>;

/// Pending sends that are read at a time.
const PENDING_MAX: i32 = 2_048;

/// The ASCII characters that are percent-encoded in a file name that the database cannot store.
/// Non-ASCII characters always are.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

fn damaged(cause: impl ToString) -> StoreError {
    let cause = cause.to_string();
    Cause::Failed.error(format_args!(
        "a table of the SQL functions holds an invalid value: {cause}"
    ))
}

fn column<'r, T: FromSql<'r>>(row: &'r Row, index: usize) -> Stored<T> {
    row.try_get(index).map_err(damaged)
}

fn parsed<T: FromStr<Err: ToString>>(row: &Row, index: usize) -> Stored<T> {
    column::<&str>(row, index)?.parse().map_err(damaged)
}

/// A number that is zero instead of negative.
fn unsigned(row: &Row, index: usize) -> Stored<u64> {
    Ok(u64::try_from(column::<i64>(row, index)?).unwrap_or_default())
}

pub(crate) fn ids(rows: &[Row]) -> Stored<Vec<MessageId>> {
    rows.iter().map(|row| parsed(row, 0)).collect()
}

/// Lanes as the SQL functions name them.
fn texts(lanes: &BTreeSet<SendLane>) -> Vec<String> {
    let text = |lane: &SendLane| {
        let app = lane.app.bytes();
        app.fold(lane.to.to_string(), |text, byte| {
            format!("{text}{byte:02x}")
        })
    };
    lanes.iter().map(text).collect()
}

/// Where received messages go.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Routes {
    /// The name and number of each namespace that goes to SQL.
    pub namespaces: Vec<(String, i32)>,
    /// The latest messages that were moved from other namespaces. The receive queue may still hold them.
    pub moved: Vec<MessageId>,
}

/// Sets the namespaces that go to SQL, and any limit of failures that parks a message. Without
/// a list the namespaces stay, so a standby that lacks one routes as the active node did.
///
/// # Errors
/// The database fails, or the lease has ended.
pub fn route(
    lease: &Lease,
    namespaces: Option<&[String]>,
    failures_max: Option<u32>,
) -> Stored<Routes> {
    const ROUTED: &str = "SELECT name, id FROM overlane_node.sql_namespaces WHERE routed";
    const MOVED: &str = "SELECT unnest(moved) FROM overlane_node.sql_namespaces WHERE NOT routed";
    let failures_max = failures_max.map(|limit| i32::try_from(limit).unwrap_or(i32::MAX));
    let mut writer = lease.own_writer("sql-route")?;
    writer.write(&[(
        "SELECT overlane_node.sql_route(
            coalesce($1::text[], ARRAY(SELECT name FROM overlane_node.sql_namespaces WHERE routed)), $2)",
        &[&namespaces, &failures_max],
    )])?;
    let routed = writer.read(ROUTED, &[])?;
    let routed = routed
        .iter()
        .map(|row| Ok((column(row, 0)?, column(row, 1)?)));
    Ok(Routes {
        namespaces: routed.collect::<Stored<_>>()?,
        moved: ids(&writer.read(MOVED, &[])?)?,
    })
}

/// Sets the delay of a message's first retry in the namespaces that [`route`] has named.
///
/// # Errors
/// The database fails, or the lease has ended.
pub fn set_retry_delay(lease: &Lease, retry_ms: u64) -> Stored<()> {
    let retry_ms = i64::try_from(retry_ms).unwrap_or(i64::MAX);
    let update = "UPDATE overlane_node.sql_namespaces SET retry_ms = $1";
    let mut writer = lease.own_writer("sql-route")?;
    writer.write(&[(update, &[&retry_ms])])?;
    Ok(())
}

/// The received messages of one namespace. Every method fails if the database does, or the lease has
/// ended.
#[derive(Debug)]
pub struct MessageTable {
    writer: Writer,
    namespace: i32,
}

impl MessageTable {
    /// Connects. An earlier append to this namespace has then either committed, or never will.
    pub fn open(lease: &Lease, namespace: i32) -> Stored<Self> {
        let writer = lease.own_writer(&format!("sql-receive-{namespace}"))?;
        Ok(Self { writer, namespace })
    }

    /// The ids of the last batch that was appended.
    pub fn moved(&mut self) -> Stored<Vec<MessageId>> {
        const SQL: &str = "SELECT unnest(moved) FROM overlane_node.sql_namespaces WHERE id = $1";
        ids(&self.writer.read(SQL, &[&self.namespace])?)
    }

    /// Appends a batch, records its ids and notifies workers, in one transaction. A message whose
    /// file name the database cannot store is parked with the reason.
    pub fn append(&mut self, messages: &[QueuedMessage]) -> Stored {
        fn each<'m, T>(all: &'m [QueuedMessage], of: impl Fn(&'m QueuedMessage) -> T) -> Vec<T> {
            all.iter().map(of).collect()
        }
        let runs = messages.chunk_by(|one, next| one.from == next.from);
        let runs: Vec<_> = runs
            .filter_map(|run| Some((run.first()?.from.to_string(), run.len())))
            .collect();
        let senders: Vec<&str> = runs
            .iter()
            .flat_map(|(sender, count)| std::iter::repeat_n(sender.as_str(), *count))
            .collect();
        let refusals = self.refusals(messages)?;
        let names = messages.iter().enumerate().map(|(at, message)| {
            let name = message.file_name()?;
            Some(match refusals.get(at) {
                Some(Some(_)) => utf8_percent_encode(name, ESCAPED).into(),
                _ => Cow::Borrowed(name),
            })
        });
        let (names, lanes) = (
            names.collect::<Vec<_>>(),
            each(messages, |it| lane(it.from)),
        );
        let append: (_, Params<'_>) = (
            "SELECT overlane_node.sql_append($1, $2, $3, $4, $5, $6, $7, $8)",
            &[
                &self.namespace,
                &each(messages, |it| it.id.to_string()),
                &senders,
                &lanes,
                &each(messages, |it| it.source.received_ms.cast_signed()),
                &names,
                &each(messages, |it| &it.body[..]),
                &each(messages, header_lines),
            ],
        );
        let park: (_, Params<'_>) = (
            "SELECT overlane_node.sql_park($1, $2, $3)",
            &[&self.namespace, &lanes, &refusals],
        );
        match refusals.iter().any(Option::is_some) {
            true => self.writer.write(&[append, park]),
            false => self.writer.write(&[append]),
        }
    }

    /// Why the database cannot store each file name. Empty if they are all plain ASCII.
    fn refusals(&mut self, messages: &[QueuedMessage]) -> Stored<Vec<Option<String>>> {
        const SQL: &str = "SELECT overlane_node.sql_refusal(name)
            FROM unnest($1::bytea[]) WITH ORDINALITY names (name, number) ORDER BY number";
        let is_doubtful = |name: &&str| !name.is_ascii() || name.contains('\0');
        let names = messages.iter().map(|it| it.file_name().filter(is_doubtful));
        let names: Vec<_> = names.map(|it| it.map(str::as_bytes)).collect();
        if names.iter().all(Option::is_none) {
            return Ok(Vec::new());
        }
        let rows = self.writer.read(SQL, &[&names])?;
        rows.iter().map(|row| column(row, 0)).collect()
    }

    /// Each sender's number of messages and of body bytes, parked messages included.
    pub fn usage(&mut self) -> Stored<Vec<(Did, u64, u64)>> {
        const SQL: &str = "SELECT sender, count(*), sum(octet_length(body)) \
            FROM (SELECT namespace, sender, body FROM overlane_node.sql_messages \
                UNION ALL SELECT namespace, sender, body FROM overlane_node.sql_parked) m \
            WHERE namespace = $1 GROUP BY sender";
        let rows = self.writer.read(SQL, &[&self.namespace])?;
        let usage = |row| Ok((parsed(row, 0)?, unsigned(row, 1)?, unsigned(row, 2)?));
        rows.iter().map(usage).collect()
    }

    /// Notifies workers if messages wait, and says whether any do, or are parked.
    pub fn remind(&mut self) -> Stored<bool> {
        const SQL: &str = "SELECT (SELECT pg_notify('overlane', n.name) FROM overlane_node.sql_messages m \
                WHERE m.namespace = n.id LIMIT 1) IS NOT NULL \
            OR EXISTS (SELECT FROM overlane_node.sql_parked p WHERE p.namespace = n.id) \
            FROM overlane_node.sql_namespaces n WHERE n.id = $1";
        let rows = self.writer.read(SQL, &[&self.namespace])?;
        rows.first().map_or(Ok(false), |row| column(row, 0))
    }

    /// Frees the space of acknowledged messages. Autovacuum comes too rarely for a busy queue.
    pub fn vacuum(&mut self) -> Stored {
        const SQL: &str = "VACUUM (SKIP_LOCKED, TRUNCATE false) overlane_node.sql_messages";
        self.writer.read(SQL, &[]).map(drop)
    }
}

/// A message's headers in their stored form, if it has any.
fn header_lines(message: &QueuedMessage) -> Option<Vec<u8>> {
    let headers = message.headers().into_iter();
    let lines: Vec<_> = headers.map(|it| format!("{}={}", it.0, it.1)).collect();
    (!lines.is_empty()).then(|| lines.join("\n").into_bytes())
}

/// 62 bits of the sender's DID, which is a hash. Two senders with one lane would share a worker.
fn lane(sender: Did) -> i64 {
    let head = sender.0.first_chunk().copied().unwrap_or_default();
    (u64::from_be_bytes(head) >> 2).cast_signed()
}

/// The lifetime that a send gets in the outbox. The default one starts only there, because the outbox keeps an expired
/// body only if the message had exactly that lifetime.
fn outbox_lifetime(age_ms: u64, left_ms: i64) -> Duration {
    // The database rounds both times.
    let is_default = age_ms
        .saturating_add_signed(left_ms)
        .abs_diff(TTL_DEFAULT_MS)
        <= 1;
    Duration::from_millis(match is_default {
        true => TTL_DEFAULT_MS,
        false => u64::try_from(left_ms).unwrap_or_default(),
    })
}

/// A send that an application committed, and that is not known to be in the outbox.
#[derive(Debug)]
#[non_exhaustive]
pub struct PendingSend {
    /// Its number in SQL.
    pub ticket: i64,
    /// Its destination.
    pub to: Did,
    /// The message, with a key and the rest of its time to live, which is zero if it has expired.
    pub message: NewMessage,
    /// How long ago the application sent it.
    pub age_ms: u64,
}

/// The state of a send, to be recorded.
#[derive(Debug)]
pub struct Outcome {
    /// Its number in SQL.
    pub ticket: i64,
    /// Its destination.
    pub to: Did,
    /// Its state.
    pub state: SendState,
    /// Its id, if the outbox accepted it.
    pub id: Option<MessageId>,
    /// Why it failed, as an error code.
    pub problem: Option<&'static str>,
}

impl Outcome {
    /// Converts the outbox's status. Only final states are kept up to date, so all others are
    /// `Queued`.
    pub fn of(ticket: i64, status: &SendStatus) -> Self {
        let is_final = status.state.is_final();
        Self {
            ticket,
            to: status.to,
            state: if is_final {
                status.state
            } else {
                SendState::Queued
            },
            id: Some(status.id),
            problem: status.problem.filter(|_| is_final),
        }
    }
}

/// The sends of applications. Every method fails if the database does, or the lease has ended.
#[derive(Debug)]
pub struct SendTable {
    writer: Writer,
    listener: Session,
    clock: ServerClock,
}

/// The sends of one application to one destination. They keep their order and wait together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SendLane {
    /// The destination.
    pub to: Did,
    /// The application's name; empty for undeclared namespaces.
    pub app: String,
}

impl SendTable {
    /// Connects, and fences the previous connection.
    pub fn open(lease: &Lease) -> Stored<Self> {
        let mut listener = lease.own_session("sql-listen")?;
        listener.batch("LISTEN overlane_sends")?;
        let writer = lease.own_writer("sql-send")?;
        Ok(Self {
            writer,
            listener,
            clock: ServerClock::default(),
        })
    }

    /// Waits until a send commits; `false` after the timeout.
    pub fn wait(&mut self, timeout: Duration) -> Stored<bool> {
        self.listener.wait_notification(timeout)
    }

    /// The highest ticket that has committed.
    pub fn last_ticket(&mut self) -> Stored<i64> {
        const SQL: &str = "SELECT coalesce(max(ticket), 0) FROM overlane_node.sql_sends";
        let rows = self.writer.read(SQL, &[])?;
        rows.first().map_or(Ok(0), |row| column(row, 0))
    }

    /// The highest ticket that may have entered the outbox although its send is still pending, and for how many
    /// milliseconds at most such a send has been there.
    pub fn submitted(&mut self) -> Stored<(i64, u64)> {
        const SQL: &str = "SELECT ticket, (extract(epoch FROM now() - since) * 1000)::bigint FROM overlane_node.sql_submitted";
        match self.writer.read(SQL, &[])?.first() {
            Some(row) => Ok((column(row, 0)?, unsigned(row, 1)?)),
            None => Ok((i64::MAX, u64::MAX)),
        }
    }

    /// Sets that ticket. The time starts again, unless a send up to the previous ticket is still pending.
    pub fn set_submitted(&mut self, ticket: i64) -> Stored {
        const SQL: &str = "UPDATE overlane_node.sql_submitted mark SET ticket = $1, since = CASE
            WHEN (SELECT min(ticket) FROM overlane_node.sql_sends WHERE state = 'pending') <= mark.ticket THEN since
            ELSE now() END WHERE ticket <> $1";
        self.writer.write(&[(SQL, &[&ticket])])
    }

    /// The ticket, lane and id of each send that is in the outbox.
    pub fn queued(&mut self) -> Stored<Vec<(i64, SendLane, MessageId)>> {
        const SQL: &str = "SELECT ticket, destination, message_id, app FROM overlane_node.sql_sends WHERE state = 'queued'";
        let rows = self.writer.read(SQL, &[])?;
        let queued = |row| {
            let app = String::from_utf8_lossy(column::<&[u8]>(row, 3)?).into_owned();
            let to = parsed(row, 1)?;
            Ok((column(row, 0)?, SendLane { to, app }, parsed(row, 2)?))
        };
        rows.iter().map(queued).collect()
    }

    /// A batch of the oldest pending sends in other lanes than these.
    pub fn pending(&mut self, skipped: &BTreeSet<SendLane>) -> Stored<Vec<PendingSend>> {
        const SQL: &str = "SELECT * FROM overlane_node.sql_pending($1, $2, $3, $4)";
        let latest_ms = self.clock.latest_ms(&mut self.writer)?;
        let limits = (PENDING_MAX, BATCH_MAX_BYTES as i32);
        let rows = self
            .writer
            .read(SQL, &[&texts(skipped), &limits.0, &limits.1, &latest_ms])?;
        let pending = |row| {
            let mut message = NewMessage::new(column::<Vec<u8>>(row, 5)?);
            (message.namespace, message.file_name) = (column(row, 2)?, column(row, 3)?);
            message.key = column(row, 4)?;
            let age_ms = unsigned(row, 6)?;
            message = message.ttl(outbox_lifetime(age_ms, column(row, 7)?));
            let lines =
                String::from_utf8_lossy(column::<Option<&[u8]>>(row, 8)?.unwrap_or_default());
            let headers = lines.lines().filter_map(|line| line.split_once('='));
            message.headers = headers.map(|it| (it.0.into(), it.1.into())).collect();
            Ok(PendingSend {
                ticket: column(row, 0)?,
                to: parsed(row, 1)?,
                message,
                age_ms,
            })
        };
        rows.iter().map(pending).collect()
    }

    /// Records states, at most one for each ticket, and deletes the oldest outcomes.
    pub fn record(&mut self, outcomes: &[Outcome]) -> Stored {
        fn each<T>(all: &[Outcome], of: impl Fn(&Outcome) -> T) -> Vec<T> {
            all.iter().map(of).collect()
        }
        let latest_ms = self.clock.latest_ms(&mut self.writer)?;
        self.writer.write(&[(
            "SELECT overlane_node.sql_record($1, $2, $3, $4, $5, $6)",
            &[
                &each(outcomes, |it| it.ticket),
                &each(outcomes, |it| it.state.name()),
                &each(outcomes, |it| it.state.is_final()),
                &each(outcomes, |it| it.id.map(|id| id.to_string())),
                &each(outcomes, |it| it.problem),
                &latest_ms,
            ],
        )])
    }

    /// Records that their destinations have lost these messages. It reads all delivered sends.
    pub fn record_losses(&mut self, lost: &[MessageId]) -> Stored {
        const SQL: &str = "SELECT ticket, destination, message_id FROM overlane_node.sql_sends \
            WHERE state = 'delivered' AND message_id = ANY ($1) ORDER BY ticket";
        let ids: Vec<_> = lost.iter().map(MessageId::to_string).collect();
        let rows = self.writer.read(SQL, &[&ids])?;
        let outcome = |row| {
            Ok(Outcome {
                ticket: column(row, 0)?,
                to: parsed(row, 1)?,
                state: SendState::Unconfirmed,
                id: Some(parsed(row, 2)?),
                problem: Some(LOST),
            })
        };
        let outcomes: Stored<Vec<_>> = rows.iter().map(outcome).collect();
        self.record(&outcomes?)
    }

    /// Sets the names of the node's applications.
    pub fn set_apps(&mut self, names: &[String]) -> Stored {
        let names: Vec<_> = names.iter().map(String::as_bytes).collect();
        self.writer.write(&[
            ("DELETE FROM overlane_node.sql_apps", &[]),
            (
                "INSERT INTO overlane_node.sql_apps SELECT unnest($1::bytea[])",
                &[&names],
            ),
        ])
    }

    /// Sets the lanes that `overlane.send` refuses.
    pub fn set_congested(&mut self, lanes: &BTreeSet<SendLane>) -> Stored {
        self.writer.write(&[
            ("DELETE FROM overlane_node.sql_congested", &[]),
            (
                "INSERT INTO overlane_node.sql_congested SELECT unnest($1::text[])",
                &[&texts(lanes)],
            ),
        ])
    }
}
