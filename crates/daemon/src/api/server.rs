//! The server of the local API.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::routing::get;
use axum::{Router, middleware};
use overlane_link::keep_alive;
use overlane_link::server::{ServerLimits, serve};
use overlane_runtime::Node;
use overlane_runtime::internal::Internals;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;

use super::caller::Caller;
use super::confine::Confiner;
use super::gate::{self, Gate, Guard, by_address};
use super::operations::METRICS;
use super::send_buffer::{Connection, Shrinkable, limit_unsent};
use super::socket::{LocalListener, client_process_id};
use super::state::admissions::Admissions;
use super::state::capacity::Capacity;
use super::state::{Daemon, OpenedStore, Renewal, stopped};
use super::{dashboard, dispatch, handlers, protocol};
use crate::home::Home;
use crate::logs::Logs;

/// Connections that wait to be accepted. After a restart, all workers connect at once.
const BACKLOG: i32 = 4_096;

/// How long responses in progress may take during shutdown.
const STOP_WITHIN: Duration = Duration::from_secs(2);

/// The local API of a running node.
pub struct LocalApi {
    stop: watch::Sender<bool>,
    server: JoinHandle<()>,
    daemon: Arc<Daemon>,
}

impl fmt::Debug for LocalApi {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalApi").finish_non_exhaustive()
    }
}

impl LocalApi {
    /// Serves the API for `node` on `listener`. `store` describes the node's replay store, and
    /// `logs` is this process's log.
    pub fn serve(
        listener: LocalListener,
        node: Node,
        home: Home,
        store: OpenedStore,
        logs: Logs,
    ) -> Self {
        Self::start(listener, node, home, store, Some(logs))
    }

    pub(super) fn start(
        listener: LocalListener,
        node: Node,
        home: Home,
        store: OpenedStore,
        logs: Option<Logs>,
    ) -> Self {
        let (stop, stopping) = watch::channel(false);
        let daemon = Daemon {
            node,
            home,
            store,
            logs,
            stopping: stopping.clone(),
            consumers: Default::default(),
            attachments: Default::default(),
            capacity: Capacity::new(),
            delays: Default::default(),
            objects: Arc::default(),
            uploads: Default::default(),
            recent_keys: Default::default(),
            dashboard: Default::default(),
            editing: Mutex::new(()),
            tcp: OnceLock::new(),
            refusals: Arc::default(),
            admissions: Admissions::new(),
            renewal: OnceLock::new(),
            serve_tcp,
        };
        let daemon = Arc::new(daemon);
        let (sampled, until) = (Arc::clone(&daemon), stopping.clone());
        tokio::spawn(async move { sampled.admissions.follow(&sampled.node, until).await });
        tokio::spawn(dashboard::routes::record_history(Arc::clone(&daemon)));
        tokio::spawn(Arc::clone(&daemon).sweep_copies());
        let (outbox, until) = (daemon.node.outbox(), stopped(stopping.clone()));
        tokio::spawn(async move {
            tokio::select! {
                () = outbox.gather_requests() => {}
                () = until => {}
            }
        });
        let confiner = Confiner::new(Arc::clone(&daemon));
        let router = dispatch::api(&confiner);
        let accept = move |connection: &Connection| {
            let caller = Caller {
                pid: client_process_id(&connection.stream),
            };
            let shrink = connection.shrink.clone();
            dispatch::on_socket(Arc::clone(&confiner), router.clone(), caller, shrink)
        };
        let listener = Shrinkable(listener);
        let server = tokio::spawn(keep_alive::serve(listener, accept, stopped(stopping)));
        Self {
            stop,
            server,
            daemon,
        }
    }

    /// Also serves `GET /metrics`, and nothing else, on a TCP listener until shutdown.
    ///
    /// The endpoint has no authentication. To prevent DNS rebinding, a listener on loopback answers
    /// only requests whose Host header names it.
    pub fn serve_metrics(&self, listener: TcpListener) {
        protect_port(&self.daemon, &listener);
        let stopping = self.daemon.stopping.clone();
        let daemon = Arc::clone(&self.daemon);
        let metrics = move || handlers::metrics(Arc::clone(&daemon));
        let mut router = Router::new().route(METRICS.path, get(metrics));
        let is_public = listener
            .local_addr()
            .is_ok_and(|address| !address.ip().is_loopback());
        if !is_public {
            router = router.layer(middleware::from_fn(by_address));
        }
        let accept = move |_: &_| keep_alive::routed(router.clone());
        tokio::spawn(keep_alive::serve(listener, accept, stopped(stopping)));
    }

    /// Also serves the whole API on a TCP listener until shutdown, to requests that pass `gate`.
    ///
    /// Each connection serves one request. Slow clients are disconnected.
    pub fn serve_tcp(&self, listener: TcpListener, gate: Gate) {
        if let Ok(address) = listener.local_addr() {
            let page = dashboard::routes::page_url(&format!("http://{address}"), &gate);
            let _ = self.daemon.dashboard.url.set(page);
            // Only the first listener's URL is recorded.
            let _ = self.daemon.tcp.set(format!("http://{address}"));
        }
        serve_tcp(&self.daemon, listener, gate);
    }

    /// Sets the function with which `/v1/key/renew` reloads a delegated signer.
    pub fn renew_by(&self, renewal: Renewal) {
        // Only the first call has an effect.
        let _ = self.daemon.renewal.set(renewal);
    }

    /// Resolves when the last client of `POST /v1/attach` has detached, or when `starter_gone` resolves
    /// while none is attached. No client can attach after that, so the caller should shut down.
    pub fn unused<F: Future<Output = ()>>(
        &self,
        starter_gone: F,
    ) -> impl Future<Output = ()> + use<F> {
        self.daemon.attachments.unused(starter_gone)
    }

    /// Lets open consumers settle their messages. Then stops accepting requests, ends streaming
    /// responses, and waits for the other responses.
    pub async fn shutdown(mut self) {
        let drained = self.daemon.consumers.drain();
        let _ = tokio::time::timeout(super::state::consumers::DRAIN_WITHIN, drained).await;
        self.stop.send_replace(true);
        let began = tokio::time::Instant::now();
        if tokio::time::timeout(STOP_WITHIN, &mut self.server)
            .await
            .is_err()
        {
            self.server.abort();
        }
        self.daemon.node.note_stop_delay(began.elapsed());
    }
}

/// Keeps exposures away from a listener of the API, which takes callers on loopback for local ones.
fn protect_port(daemon: &Daemon, listener: &TcpListener) {
    if let Ok(address) = listener.local_addr() {
        daemon.node.streams().protect_port(address.port());
    }
}

fn serve_tcp(daemon: &Arc<Daemon>, listener: TcpListener, gate: Gate) {
    protect_port(daemon, &listener);
    let stopping = daemon.stopping.clone();
    let guard = Guard {
        gate: Arc::new(gate),
        refusals: Arc::clone(&daemon.refusals),
        confines_apps: true,
    };
    let guarded = middleware::from_fn_with_state(guard.clone(), gate::guard);
    let for_all = middleware::from_fn_with_state(guard, gate::guard_page);
    let confiner = Confiner::new(Arc::clone(daemon));
    let router = dispatch::api(&confiner)
        .layer(guarded)
        .merge(dispatch::pages(&confiner).layer(for_all))
        .layer(middleware::from_fn(dashboard::for_browsers))
        .layer(middleware::map_response(protocol::state));
    if let Err(error) = socket2::SockRef::from(&listener).listen(BACKLOG) {
        tracing::warn!(%error, "cannot raise the backlog of the API's listener");
    }
    limit_unsent(&listener);
    let limits = ServerLimits {
        connections_max: daemon.capacity.connections_max(),
        connection_deadline: Duration::MAX,
        ..ServerLimits::default()
    };
    tokio::spawn(serve(listener, router, limits, stopped(stopping)));
}
