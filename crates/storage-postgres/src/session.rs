//! One blocking connection. Every call has a deadline, so a silent server cannot hang a store.

mod connect;
mod socket;

use std::collections::HashMap;
use std::future::{Future, pending};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::TryFutureExt;
use futures_util::future::{select, try_join_all};
use overlane_core::store::StoreError;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_postgres::{Client, Row, Statement};

use crate::database::locked;
use crate::error::from_driver;
use crate::{Cause, DatabaseUrl, ToSql};
use connect::{Signals, connect};
use socket::{Traffic, transfer_time};

/// The parameters of a statement.
pub type Params<'a> = &'a [&'a (dyn ToSql + Sync)];

/// Why a lease has ended, once it has.
pub(crate) type Ended = watch::Receiver<Option<StoreError>>;

const DEADLINE: Duration = Duration::from_secs(15);

/// Up to this many futures, `try_join_all` polls all of them at once and in order.
const PIPELINE_MAX: usize = 30;

/// How long the server lets a writer be idle in a transaction. It ends the transaction of a paused
/// process that a takeover may not terminate.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(5);

/// Overrides every default of the server, the database, the role or the URL on which the node depends.
const SETUP: &str = include_str!("session/setup.sql");

/// Whose names a session resolves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchPath {
    /// Only the system's, so that no other role can make the node run its functions.
    System,
    /// Those that the role is configured with, for a caller's own SQL.
    Configured,
}

/// A connection to the writable server. Any error closes it.
pub struct Session {
    url: DatabaseUrl,
    live: Result<Live, StoreError>,
    deadline: Duration,
    ended: Option<Ended>,
}

struct Live {
    client: Client,
    statements: HashMap<String, Statement>,
    signals: Arc<Signals>,
    runtime: Background,
}

/// A runtime that may be dropped in an asynchronous task.
struct Background(Option<Runtime>);

impl Background {
    fn start() -> Result<Self, StoreError> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let failed = |error| Cause::Failed.error(format_args!("cannot start a runtime: {error}"));
        runtime.map(|it| Self(Some(it))).map_err(failed)
    }

    /// Runs `work` until it finishes or the lease ends.
    fn run<T>(
        &self,
        ended: Option<&mut Ended>,
        work: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let end = async {
            match ended {
                Some(ended) => Err(until_ended(ended).await),
                None => pending().await,
            }
        };
        let first = async { select(pin!(end), pin!(work)).await.factor_first().0 };
        let runtime = self.0.as_ref();
        let runtime = runtime.ok_or_else(|| Cause::Failed.error("the connection is closed"))?;
        runtime.block_on(first)
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

pub(crate) async fn until_ended(ended: &mut Ended) -> StoreError {
    let cause = ended.wait_for(Option::is_some).await.ok();
    let cause = cause.and_then(|it| it.clone());
    cause.unwrap_or_else(|| Cause::Fenced.error("the database lease was released"))
}

impl DatabaseUrl {
    /// Connects to the first host that accepts writes. `label` appears in `pg_stat_activity`.
    ///
    /// # Errors
    /// No host does.
    pub fn connect(&self, label: &str) -> Result<Session, StoreError> {
        Session::open(self, &format!("overlane {label}"), None)?.using(SearchPath::Configured)
    }
}

impl Session {
    pub(crate) fn open(
        url: &DatabaseUrl,
        name: &str,
        mut ended: Option<Ended>,
    ) -> Result<Self, StoreError> {
        let runtime = Background::start()?;
        let (client, signals) = runtime.run(ended.as_mut(), connect(url, name))?;
        let mut session = Self {
            url: url.clone(),
            live: Ok(Live {
                client,
                statements: HashMap::new(),
                signals,
                runtime,
            }),
            deadline: url.tcp().connect_timeout,
            ended,
        };
        // Fencing ends sessions by their name, which a pooler may have replaced.
        let name = name.replace('\\', "\\\\").replace('\'', "''");
        session.batch(&format!("{SETUP} SET application_name = E'{name}'"))?;
        session.set_deadline(DEADLINE);
        Ok(session)
    }

    pub(crate) fn using(mut self, path: SearchPath) -> Result<Self, StoreError> {
        if path == SearchPath::Configured {
            self.batch("RESET search_path")?;
        }
        Ok(self)
    }

    /// Sets how long the server may be silent during each later call; 15 seconds by default. A large
    /// request gets more time.
    pub fn set_deadline(&mut self, deadline: Duration) {
        self.deadline = deadline;
    }

    /// Runs one statement, which is prepared once for each connection.
    ///
    /// # Errors
    /// The statement or the connection fails.
    pub fn query(&mut self, sql: &str, params: Params<'_>) -> Result<Vec<Row>, StoreError> {
        let statement = self.prepare(sql)?;
        self.call(async |client| client.query(&statement, params).await)
    }

    /// Runs statements without parameters.
    ///
    /// # Errors
    /// A statement or the connection fails.
    pub fn batch(&mut self, sql: &str) -> Result<(), StoreError> {
        self.call(async |client| client.batch_execute(sql).await)
    }

    /// Runs the statements in one transaction and one round trip.
    pub(crate) fn pipeline(
        &mut self,
        statements: &[(&str, Params<'_>)],
    ) -> Result<Vec<Vec<Row>>, StoreError> {
        if statements.len() > PIPELINE_MAX {
            return Err(Cause::Failed.error("too many statements in one commit"));
        }
        let mut prepared = Vec::with_capacity(statements.len());
        for (sql, params) in statements {
            prepared.push((self.prepare(sql)?, *params));
        }
        // The server counts the time in which it reads a statement as idle.
        let largest = prepared
            .iter()
            .map(|(it, params)| encoded_bytes(it, params));
        let begin = match transfer_time(largest.max().unwrap_or_default()) {
            Duration::ZERO => "BEGIN".to_owned(),
            more => format!(
                "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '{}s'",
                (IDLE_MAX + more).as_secs()
            ),
        };
        self.call(async |client| {
            // Each request is sent when it is first polled. One that cannot be encoded fails then,
            // which ends the join before COMMIT is sent.
            let queries = prepared.iter().map(|(it, params)| client.query(it, params));
            let (begin, commit) = (client.batch_execute(&begin), client.batch_execute("COMMIT"));
            futures_util::future::try_join3(begin, try_join_all(queries), commit)
                .map_ok(|((), rows, ())| rows)
                .await
        })
    }

    /// Waits for a notification on a channel that this session listens to, and says whether one
    /// has arrived since the last call.
    ///
    /// # Errors
    /// The connection was lost.
    pub fn wait_notification(&mut self, at_most: Duration) -> Result<bool, StoreError> {
        let live = self.live.as_ref().map_err(Clone::clone)?;
        let wait = async { Ok(timeout(at_most, live.signals.notified.notified()).await) };
        let waited = live.runtime.run(self.ended.as_mut(), wait);
        self.settle(waited.map(|it| it.is_ok()))
    }

    fn prepare(&mut self, sql: &str) -> Result<Statement, StoreError> {
        let live = self.live.as_ref().map_err(Clone::clone)?;
        if let Some(statement) = live.statements.get(sql) {
            return Ok(statement.clone());
        }
        let statement = self.call(async |client| client.prepare(sql).await)?;
        if let Ok(live) = &mut self.live {
            live.statements.insert(sql.to_owned(), statement.clone());
        }
        Ok(statement)
    }

    fn call<T>(
        &mut self,
        work: impl AsyncFnOnce(&Client) -> Result<T, tokio_postgres::Error>,
    ) -> Result<T, StoreError> {
        let live = self.live.as_ref().map_err(Clone::clone)?;
        let (url, deadline) = (&self.url, self.deadline);
        let result = live.runtime.run(self.ended.as_mut(), async {
            let (traffic, mut work) = (&live.signals.traffic, pin!(work(&live.client)));
            *locked(traffic) = Traffic::default();
            let remaining = || locked(traffic).remaining(deadline);
            let answer = loop {
                match timeout(remaining(), &mut work).await {
                    Err(_) if !remaining().is_zero() => {}
                    answer => break answer,
                }
            };
            match answer {
                Ok(Err(error)) if error.is_closed() => {
                    let failure = live.signals.failure.get().cloned();
                    Err(failure.unwrap_or_else(|| from_driver(url, &error)))
                }
                Ok(result) => result.map_err(|error| from_driver(url, &error)),
                Err(_) => Err(Cause::Unreachable.at(
                    url,
                    format_args!(
                        "no answer within {} s; the server is overloaded, unreachable, or waiting \
                         for a synchronous replica",
                        deadline.as_secs()
                    ),
                )),
            }
        });
        self.settle(result)
    }

    /// Closes the connection after a failure, which ends its transaction.
    fn settle<T>(&mut self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        let live = self.live.as_ref().map_err(Clone::clone)?;
        let failure = live.signals.failure.get().cloned();
        let result = result.and_then(|value| failure.map_or(Ok(value), Err));
        result.inspect_err(|error| self.live = Err(error.clone()))
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Session({})", self.url)
    }
}

/// The size of the parameters on the wire. The driver reports one that cannot be encoded.
fn encoded_bytes(statement: &Statement, params: Params<'_>) -> u64 {
    let mut encoded = BytesMut::new();
    for (param, kind) in params.iter().zip(statement.params()) {
        let _ = param.to_sql_checked(kind, &mut encoded);
    }
    encoded.len() as u64
}
