//! One blocking connection. Every call has a deadline, so a silent server cannot hang a store.

use std::collections::HashMap;
use std::future::{Future, pending, poll_fn};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::{Either, select, try_join_all};
use futures_util::{FutureExt, TryFutureExt};
use overlane_core::store::StoreError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::runtime::Runtime;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tokio_postgres::config::{SslMode, TargetSessionAttrs};
use tokio_postgres::{AsyncMessage, Client, Connection, NoTls, Row, Socket, Statement};

use crate::error::from_driver;
use crate::url::Host;
use crate::{Cause, DatabaseUrl, ToSql};

/// The parameters of a statement.
pub type Params<'a> = &'a [&'a (dyn ToSql + Sync)];

/// Why a lease has ended, once it has.
pub(crate) type Ended = watch::Receiver<Option<StoreError>>;

const DEADLINE: Duration = Duration::from_secs(15);

/// Up to this many futures, `try_join_all` polls all of them at once and in order.
const PIPELINE_MAX: usize = 30;

/// Overrides the defaults of the role and the database on which durability or fencing depends.
const SETUP: &str = "
    SET default_transaction_isolation = 'read committed';
    SELECT set_config('synchronous_commit', 'on', false)
    WHERE current_setting('synchronous_commit') <> 'remote_apply';
    SELECT set_config('idle_session_timeout', '0', false)
    WHERE current_setting('idle_session_timeout', true) IS NOT NULL";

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

/// What the server sends outside a response.
#[derive(Default)]
struct Signals {
    notified: Notify,
    failure: OnceLock<StoreError>,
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
        Session::open(self, &format!("overlane {label}"), None)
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
            deadline: url.connect_timeout(),
            ended,
        };
        session.batch(SETUP)?;
        session.set_deadline(DEADLINE);
        Ok(session)
    }

    /// Sets how long each later call may take; 15 seconds by default.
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
        self.call(async |client| {
            // Each request is sent when it is first polled. One that cannot be encoded fails then,
            // which ends the join before COMMIT is sent.
            let queries = prepared.iter().map(|(it, params)| client.query(it, params));
            let (begin, commit) = (
                client.batch_execute("BEGIN"),
                client.batch_execute("COMMIT"),
            );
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
            match timeout(deadline, work(&live.client)).await {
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

type Connected = Result<(Client, Arc<Signals>), StoreError>;

async fn connect(url: &DatabaseUrl, name: &str) -> Connected {
    let mut errors = Vec::new();
    for (position, host) in url.hosts() {
        let limit = url.connect_timeout();
        let late = format!("no answer from {host} within {} s", limit.as_secs());
        match timeout(limit, connect_host(url, host, name)).await {
            Ok(Ok(connected)) => {
                url.prefer(position);
                return Ok(connected);
            }
            Ok(Err(error)) => errors.push(error),
            Err(_) => errors.push(Cause::Unreachable.at(url, late)),
        }
    }
    // A refusal says more than a host that is down or read-only.
    let error = errors
        .into_iter()
        .min_by_key(|it| Cause::Unreachable.of(it));
    Err(error.unwrap_or_else(|| Cause::BadUrl.at(url, "it names no host")))
}

async fn connect_host(url: &DatabaseUrl, host: &Host, name: &str) -> Connected {
    let mut config = url.config(host);
    config
        .application_name(name)
        .target_session_attrs(TargetSessionAttrs::ReadWrite)
        .keepalives_idle(Duration::from_secs(30));
    let attempts = match host.is_socket() {
        true => &[SslMode::Disable],
        false => url.tls().attempts(),
    };
    let mut first = None;
    for &mode in attempts {
        config.ssl_mode(mode);
        let connecting = if mode == SslMode::Disable {
            Either::Left(config.connect(NoTls).map_ok(|it| drive(url, it)))
        } else {
            let tls = url.tls().connector();
            let tls = tls.map_err(|cause| Cause::Tls.at(url, cause))?;
            Either::Right(config.connect(tls).map_ok(|it| drive(url, it)))
        };
        let (error, is_wrong_password) = match connecting.await {
            Ok(connected) => return Ok(connected),
            Err(error) => (
                from_driver(url, &error),
                error.code().is_some_and(|it| it.code() == "28P01"),
            ),
        };
        if is_wrong_password || !(Cause::Tls.of(&error) || Cause::Authentication.of(&error)) {
            return Err(error);
        }
        first.get_or_insert(error);
    }
    Err(first.unwrap_or_else(|| Cause::Tls.at(url, "no TLS mode applies")))
}

/// Spawns the task that does a connection's I/O.
fn drive<T>(
    url: &DatabaseUrl,
    (client, mut connection): (Client, Connection<Socket, T>),
) -> (Client, Arc<Signals>)
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (url, signals) = (url.clone(), Arc::<Signals>::default());
    let shared = Arc::clone(&signals);
    let read = async move {
        loop {
            match poll_fn(|cx| connection.poll_message(cx)).await {
                Some(Ok(AsyncMessage::Notification(_))) => shared.notified.notify_one(),
                // The server reports such a commit as a success, although no replica has it.
                Some(Ok(AsyncMessage::Notice(notice))) if notice.file() == Some("syncrep.c") => {
                    break Cause::Unreachable.at(&url, notice.message());
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => break from_driver(&url, &error),
                None => break Cause::Unreachable.at(&url, "the connection was closed"),
            }
        }
    };
    let shared = Arc::clone(&signals);
    tokio::spawn(read.map(move |failure| {
        shared.failure.get_or_init(|| failure);
        shared.notified.notify_one();
    }));
    (client, signals)
}
