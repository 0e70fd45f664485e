//! The local API of a node that a program embeds.

use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use overlane_home::internal::wall_ms;
use overlane_runtime::{Node, NodeBuilder, NodeError};
use tokio::net::TcpListener;

use super::state::Renewal;
use super::{ApiError, Gate, LocalApi, OpenedStore, bind};
use crate::home::{Config, Home, HomeError, Hosted, KeyLock};

/// Adds [`serve_api`](Self::serve_api) to [`NodeBuilder`].
pub trait ServeApi {
    /// Serves the local API on the home's socket while the node runs, as the daemon does. `overlane --home PATH`
    /// with `status`, `doctor`, `dashboard`, `metrics`, `backup` and the other commands then reach this node.
    /// The keys `api.*` and `metrics` of the home's `config.toml` apply.
    ///
    /// `overlane log` works if the program's subscriber has [`Logs::layer`](crate::logs::Logs::layer), and fails with
    /// `api/no_log` otherwise. `overlane stop` sends SIGTERM to the program.
    /// A node without a home fails to start, with [`NodeError::NoHome`].
    ///
    /// ```
    /// # use overlane_daemon::api::ServeApi;
    /// # use overlane_runtime::NodeBuilder;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let dir = tempfile::tempdir()?;
    /// # let path = dir.path().join("node");
    /// let node = NodeBuilder::open(path).await?.serve_api().spawn().await?;
    /// node.shutdown().await;
    /// # Ok(()) }
    /// ```
    #[must_use]
    fn serve_api(self) -> Self;
}

impl ServeApi for NodeBuilder {
    fn serve_api(self) -> Self {
        self.with_service(start)
    }
}

fn start(node: Node, hosted: Hosted) -> Result<BoxFuture<'static, ()>, NodeError> {
    let Hosted {
        home,
        settings,
        lock,
        ..
    } = hosted;
    let config = &settings.config;
    let metrics = config.metrics.map(listen).transpose()?;
    let gated = |address| {
        let (listener, address) = listen(address)?;
        let gate = Gate::new(&home, address, &config.api.hosts, &config.api.origins);
        Ok::<_, NodeError>((
            listener,
            gate.map_err(|cause| cannot_listen(address, &cause))?,
        ))
    };
    let tcp = config.api.listen.map(gated).transpose()?;
    let (mut listener, socket) = (bind(&home, &lock)?, home.socket_path());
    if let Some(group) = &settings.config.api_group {
        let admitted = listener.admit_group(&home, group);
        admitted.map_err(HomeError::io("give api.group access to", &socket))?;
    }
    let store = OpenedStore {
        kind: hosted.store_kind.to_owned(),
        path: hosted.store_path.display().to_string(),
        still: hosted.stillness,
    };
    let api = LocalApi::start(listener, node, home.clone(), store, None);
    api.renew_from(home.clone(), config);
    if let Some((listener, gate)) = tcp {
        api.serve_tcp(listener, gate);
    }
    if let Some((listener, _)) = metrics {
        api.serve_metrics(listener);
    }
    Ok(Box::pin(async move {
        api.shutdown().await;
        // Once the lock is released, the file may be the next node's.
        home.remove_socket();
        drop(lock);
    }))
}

impl LocalApi {
    /// Lets `/v1/key/renew` load the delegation that `overlane key accept` has installed in `home`.
    pub fn renew_from(&self, home: Home, config: &Config) {
        self.renew_by(renewal(home, config));
    }
}

fn renewal(home: Home, config: &Config) -> Renewal {
    let (key, network) = (config.key.clone(), config.network);
    Arc::new(move || {
        let lock = if home.is_delegated()? {
            home.configured_key_lock(&key)
                .map_err(|error| ApiError::KeyNotOpened {
                    cause: error.to_string(),
                })?
        } else {
            KeyLock::Open
        };
        home.sync_delegation(&lock)?;
        Ok(home.delegated(&lock)?.signer(network, wall_ms())?)
    })
}

fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), NodeError> {
    let bound = std::net::TcpListener::bind(address).and_then(|listener| {
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        Ok((TcpListener::from_std(listener)?, address))
    });
    bound.map_err(|cause| NodeError::of_listener(address, &cause))
}

fn cannot_listen(address: SocketAddr, cause: &dyn std::error::Error) -> NodeError {
    let cause = cause.to_string();
    NodeError::Listen { address, cause }
}
