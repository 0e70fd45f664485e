//! Finds the writable server, and checks it before anything is changed in its session.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, OnceLock};

use futures_util::FutureExt;
use overlane_core::store::StoreError;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::tls::MakeTlsConnect;
use tokio_postgres::{AsyncMessage, Client, Config, Connection, NoTls, SimpleQueryMessage};

use super::socket::{Address, Socket, Traffic};
use crate::error::{POOLED, from_driver};
use crate::url::Host;
use crate::{Cause, DatabaseUrl};

/// The SQL functions need `gen_random_uuid` and `xid8`.
const SERVER_VERSION_MIN: u32 = 13;

/// A busy pool could give two clients their previous sessions once by chance.
const POOL_PROBES: usize = 3;

/// A connection's asynchronous events.
#[derive(Default)]
pub(super) struct Signals {
    pub(super) notified: Notify,
    pub(super) failure: OnceLock<StoreError>,
    pub(super) traffic: Arc<Mutex<Traffic>>,
}

type Connected = Result<(Client, Arc<Signals>), StoreError>;

pub(super) async fn connect(url: &DatabaseUrl, name: &str) -> Connected {
    let mut errors = Vec::new();
    for (position, host) in url.hosts() {
        let addresses = async {
            let found = Address::all_of(host).await;
            found.map_err(|it| Cause::Unreachable.at(url, format_args!("cannot find {host}: {it}")))
        };
        let addresses = in_time(url, host, addresses).await;
        for address in addresses.map_err(|it| errors.push(it)).unwrap_or_default() {
            let target = Target {
                url,
                host,
                address,
                name,
            };
            match target.connect_checked(position).await {
                Ok(connected) => {
                    url.prefer(position);
                    return Ok(connected);
                }
                Err(error) => errors.push(error),
            }
        }
    }
    // A refusal says more than a host that is down or read-only.
    let error = errors
        .into_iter()
        .min_by_key(|it| Cause::Unreachable.of(it));
    Err(error.unwrap_or_else(|| Cause::Unreachable.at(url, "its hosts have no address")))
}

async fn in_time<T>(
    url: &DatabaseUrl,
    host: &Host,
    work: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let limit = url.tcp().connect_timeout;
    timeout(limit, work).await.unwrap_or_else(|_| {
        let late = format_args!("no answer from {host} within {} s", limit.as_secs());
        Err(Cause::Unreachable.at(url, late))
    })
}

struct Target<'a> {
    url: &'a DatabaseUrl,
    host: &'a Host,
    address: Address,
    name: &'a str,
}

impl Target<'_> {
    async fn connect_checked(&self, position: usize) -> Connected {
        let Self { url, host, .. } = *self;
        let (client, signals) = in_time(url, host, self.connect()).await?;
        in_time(url, host, self.check_server(&client)).await?;
        if !url.unpooled().contains(&position) {
            match in_time(url, host, self.shares_sessions(&client)).await {
                Ok(true) => return Err(Cause::Unsuitable.at(url, POOLED)),
                Ok(false) => drop(url.unpooled().insert(position)),
                // A role or a session pool at its limit gives no second connection.
                Err(error) => tracing::debug!(%error, "cannot check for a connection pooler"),
            }
        }
        Ok((client, signals))
    }

    async fn check_server(&self, client: &Client) -> Result<(), StoreError> {
        const SQL: &str = "SHOW server_version_num; SHOW transaction_read_only;
            SHOW default_transaction_read_only";
        let Self { url, host, .. } = *self;
        let values = self.values(client, SQL).await?;
        let [version, read_only, by_default] = values.as_slice() else {
            return Err(Cause::Unsuitable.at(url, "the server is not PostgreSQL"));
        };
        let version = version.parse::<u32>().unwrap_or_default() / 10_000;
        if version < SERVER_VERSION_MIN {
            let what = format_args!(
                "the server is PostgreSQL {version}, and the node needs {SERVER_VERSION_MIN} or later"
            );
            return Err(Cause::Unsuitable.at(url, what));
        }
        // Operators take a server out of service with this setting, so it is not overridden.
        let why = match (read_only.as_str(), by_default.as_str()) {
            ("off", _) => return Ok(()),
            (_, "on") => "default_transaction_read_only is on",
            _ => "it is a replica",
        };
        Err(Cause::Unreachable.at(url, format_args!("{host} does not allow writes: {why}")))
    }

    /// Whether a pooler moves `client` between server sessions, or lends its session to another client.
    async fn shares_sessions(&self, client: &Client) -> Result<bool, StoreError> {
        // Processes of different servers behind one address can have the same id.
        const SQL: &str =
            "SELECT pg_catalog.pg_backend_pid(); SELECT pg_catalog.pg_postmaster_start_time()";
        let (other, _) = self.connect().await?;
        let own = self.values(client, SQL).await?;
        for _ in 0..POOL_PROBES {
            if self.values(client, SQL).await? != own
                || self.values(&other, SQL).await? == own
                || self.values(client, SQL).await? != own
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The first column of each row. Prepares no statement, which a pooled session would keep.
    async fn values(&self, client: &Client, sql: &str) -> Result<Vec<String>, StoreError> {
        let messages = client.simple_query(sql).await;
        let messages = messages.map_err(|error| from_driver(self.url, &error))?;
        let value = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => Some(row.try_get(0).ok()??.to_owned()),
            _ => None,
        };
        Ok(messages.iter().filter_map(value).collect())
    }

    /// Tries with and without TLS, as `sslmode` allows.
    async fn connect(&self) -> Connected {
        let url = self.url;
        let mut config = url.config(self.host)?;
        config.application_name(self.name);
        let attempts = match &self.address {
            Address::Unix(_) => &[SslMode::Disable],
            Address::Tcp(address) => url
                .tls()
                .attempts(address.ip().to_canonical().is_loopback()),
        };
        let mut first: Option<StoreError> = None;
        for &mode in attempts {
            let error = match self.attempt(config.ssl_mode(mode)).await? {
                Ok(connected) => {
                    let failure = first.filter(|_| mode == SslMode::Disable);
                    url.set_tls_failure(failure.map(|it| it.to_string()));
                    return Ok(connected);
                }
                Err(error) => error,
            };
            let is_wrong_password = error.code().is_some_and(|it| it.code() == "28P01");
            let error = from_driver(url, &error);
            if is_wrong_password || !(Cause::Tls.of(&error) || Cause::Authentication.of(&error)) {
                return Err(error);
            }
            first.get_or_insert(error);
        }
        Err(first.unwrap_or_else(|| Cause::Tls.at(url, "no TLS mode applies")))
    }

    /// After the inner error, another TLS mode may work.
    async fn attempt(
        &self,
        config: &Config,
    ) -> Result<Result<(Client, Arc<Signals>), tokio_postgres::Error>, StoreError> {
        let (url, host, signals) = (self.url, self.host, Arc::<Signals>::default());
        let tls = (config.get_ssl_mode() != SslMode::Disable).then(|| url.tls().connector());
        let tls = tls.transpose().map_err(|it| Cause::Tls.at(url, it))?;
        let socket = self
            .address
            .connect(url.tcp(), Arc::clone(&signals.traffic));
        let socket = socket.await.map_err(|error| {
            Cause::Unreachable.at(url, format_args!("cannot connect to {host}: {error}"))
        })?;
        let Some(mut tls) = tls else {
            let connected = config.connect_raw(socket, NoTls).await;
            return Ok(connected.map(|it| drive(url, signals, it)));
        };
        let Ok(tls) = MakeTlsConnect::<Socket>::make_tls_connect(&mut tls, &host.name);
        let connected = config.connect_raw(socket, tls).await;
        Ok(connected.map(|it| drive(url, signals, it)))
    }
}

/// Spawns the task that does a connection's I/O.
fn drive<T>(
    url: &DatabaseUrl,
    signals: Arc<Signals>,
    (client, mut connection): (Client, Connection<Socket, T>),
) -> (Client, Arc<Signals>)
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (url, shared) = (url.clone(), Arc::clone(&signals));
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
