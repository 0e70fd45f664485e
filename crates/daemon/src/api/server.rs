//! The daemon's end of the local API.

use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::rejection::JsonRejection;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::HOST;
use axum::http::uri::Authority;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::wire::bounds::MESSAGE_MAX_BYTES;
use overlane_core::wire::cbor::to_vec;
use overlane_link::server::{ServerLimits, serve};
use overlane_runtime::membership::{Denied, MembershipError};
use overlane_runtime::{Node, Outcome, Receipt, Sealing};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::admissions::{self, Admissions};
use super::caller::Caller;
use super::dashboard;
use super::delivery::{self, Consumers};
use super::error::ApiError;
use super::gate::{self, Gate, Guard, Turned};
use super::json::Json;
use super::object::Object;
use super::openapi::ApiDoc;
use super::socket::LocalListener;
use super::types::{BoundReport, SendReceipt, StatusReport, StoreReport};
use super::{
    backup, contact_names, contacts, groups, handlers, inbox, references, report, share_copies,
    story, streams, upload,
};
use crate::home::{Home, Stillness};
use crate::logs::Logs;

/// The longest body of a request: the longest signed frame in hexadecimal, and what surrounds it.
pub(super) const REQUEST_MAX_BYTES: usize = 256 << 10;

/// The longest upload: the largest message, and its line.
const UPLOAD_MAX_BYTES: usize = MESSAGE_MAX_BYTES + 4 * 1024;

/// The longest that a receipt is waited for.
const RECEIPT_WAIT_MAX_MS: u64 = 600_000;

/// How long a request waits for a link at most: the longest that `send --wait` can name.
const LINK_WAIT_MAX_MS: u64 = 65_535_000;

/// How long answers under way may take once the API is told to stop.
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
        let (stop, stopping) = watch::channel(false);
        let daemon = Daemon {
            node,
            home,
            store,
            logs,
            stopping: stopping.clone(),
            watching: streams::Watching::new(),
            consumers: Consumers::default(),
            uploads: Default::default(),
            dashboard: Default::default(),
            editing: Mutex::new(()),
            tcp: OnceLock::new(),
            turned: Arc::default(),
            admissions: Admissions::new(),
            renewal: OnceLock::new(),
        };
        let daemon = Arc::new(daemon);
        tokio::spawn(Admissions::follow(Arc::clone(&daemon)));
        tokio::spawn(share_copies::sweep(Arc::clone(&daemon)));
        let service = router(Arc::clone(&daemon)).into_make_service_with_connect_info::<Caller>();
        let server = axum::serve(listener, service);
        let server = server.with_graceful_shutdown(stopped(stopping));
        let server = tokio::spawn(async move {
            if let Err(error) = server.await {
                tracing::error!(%error, "the local API server stopped");
            }
        });
        Self {
            stop,
            server,
            daemon,
        }
    }

    /// Also serves `GET /metrics`, and nothing else, on a TCP listener until shutdown.
    ///
    /// The endpoint has no authentication. To prevent DNS rebinding, it answers only requests whose
    /// Host header names the listener.
    pub fn serve_metrics(&self, listener: TcpListener) {
        let stopping = self.daemon.stopping.clone();
        let router = Router::new()
            .route("/metrics", get(handlers::metrics))
            .layer(middleware::from_fn(by_address))
            .with_state(Arc::clone(&self.daemon));
        let server = axum::serve(listener, router).with_graceful_shutdown(stopped(stopping));
        tokio::spawn(async move {
            if let Err(error) = server.await {
                tracing::error!(%error, "the metrics server stopped");
            }
        });
    }

    /// Also serves the whole API on a TCP listener until shutdown, to requests that pass `gate`.
    ///
    /// Each connection serves one request. Slow clients are disconnected.
    pub fn serve_tcp(&self, listener: TcpListener, gate: Gate) {
        if let Ok(address) = listener.local_addr() {
            let page = dashboard::routes::page_url(&format!("http://{address}"), &gate);
            let _ = self.daemon.dashboard.url.set(page);
            // Once for a daemon.
            let _ = self.daemon.tcp.set(format!("http://{address}"));
        }
        self.daemon.serve_tcp(listener, gate);
    }

    /// Uses `check` for `GET /v1/problems`, which otherwise reports only failed stores.
    pub fn check_problems_by(&self, check: super::ProblemCheck) {
        let _ = self.daemon.dashboard.check.set(check);
    }

    /// Sets the function with which `/v1/key/renew` reloads a delegated signer.
    pub fn renew_by(&self, renewal: Renewal) {
        // Once for a daemon.
        let _ = self.daemon.renewal.set(renewal);
    }

    /// Stops accepting requests, ends streaming responses, and waits for the other responses.
    pub async fn shutdown(mut self) {
        self.stop.send_replace(true);
        if tokio::time::timeout(STOP_WITHIN, &mut self.server)
            .await
            .is_err()
        {
            self.server.abort();
        }
    }
}

/// Loads the signer from a home whose account key is kept elsewhere.
pub type Renewal = Arc<dyn Fn() -> Result<Signer, ApiError> + Send + Sync>;

/// The replay store that a daemon opened.
#[derive(Debug, Clone)]
pub struct OpenedStore {
    /// The storage engine.
    pub kind: String,
    /// The store's directory.
    pub path: String,
    /// Pauses writes to the stores during a backup.
    pub still: Stillness,
}

impl OpenedStore {
    /// The `kind` of a store in PostgreSQL, whose `path` is the database's URL.
    pub const POSTGRES: &str = "postgres";
}

/// What every answer is made from.
pub(super) struct Daemon {
    pub(super) node: Node,
    pub(super) home: Home,
    pub(super) store: OpenedStore,
    pub(super) logs: Logs,
    pub(super) stopping: watch::Receiver<bool>,
    pub(super) watching: streams::Watching,
    pub(super) consumers: Consumers,
    pub(super) uploads: share_copies::Uploads,
    pub(super) dashboard: dashboard::routes::Dashboard,
    /// Held while the configured peers are read, changed and written.
    pub(super) editing: Mutex<()>,
    /// Where the API is answered on TCP, if it is.
    tcp: OnceLock<String>,
    /// What was refused there.
    turned: Arc<Turned>,
    pub(super) admissions: Admissions,
    renewal: OnceLock<Renewal>,
}

pub(super) type Shared = State<Arc<Daemon>>;

pub(super) type Answer<T> = Result<Json<T>, ApiError>;

/// A request's body, or why it is none.
pub(super) type Asked<T> = Result<Json<Object<T>>, JsonRejection>;

/// What is answered, and the document of it: no path is in the one and not in the other.
pub(super) fn routes() -> OpenApiRouter<Arc<Daemon>> {
    OpenApiRouter::with_openapi(ApiDoc::openapi())
        .routes(routes!(handlers::metrics))
        .routes(routes!(handlers::document))
        .routes(routes!(handlers::status))
        .routes(routes!(handlers::health))
        .routes(routes!(super::standby::mode))
        .routes(routes!(handlers::links))
        .routes(routes!(super::urls::urls))
        .routes(routes!(handlers::streams))
        .routes(routes!(handlers::bounds))
        .routes(routes!(admissions::admissions))
        .routes(routes!(handlers::send))
        .routes(routes!(handlers::sign))
        .routes(routes!(handlers::offer_again))
        .routes(routes!(handlers::log, handlers::set_log))
        .routes(routes!(backup::backup))
        .routes(routes!(backup::stream_backup))
        .routes(routes!(handlers::rotate))
        .routes(routes!(handlers::renew))
        .routes(routes!(handlers::ping))
        .routes(routes!(handlers::route))
        .routes(routes!(super::advertised::advertise))
        .routes(routes!(story::explain))
        .routes(routes!(super::diagnosis::diagnosis))
        .routes(routes!(
            handlers::peers,
            handlers::add_peer,
            handlers::drop_peer
        ))
        .routes(routes!(contacts::list, contacts::add, contacts::remove))
        .routes(routes!(contacts::block))
        .routes(routes!(contacts::unblock))
        .routes(routes!(super::overlay::show_overlay))
        .routes(routes!(super::overlay::invite_member))
        .routes(routes!(super::overlay::join_overlay))
        .routes(routes!(super::overlay::remove_member))
        .routes(routes!(super::overlay::revoke_invitation))
        .routes(routes!(dashboard::routes::open))
        .routes(routes!(dashboard::routes::problems))
        .routes(routes!(dashboard::routes::invite))
        .routes(routes!(references::list, references::drop))
        .routes(routes!(references::revoke))
        .routes(routes!(references::share))
        .routes(routes!(share_copies::share_copy))
        .routes(routes!(references::share_ticket))
        .routes(routes!(references::fetch))
        .routes(routes!(groups::list, groups::create))
        .routes(routes!(groups::invite))
        .routes(routes!(groups::remove))
        .routes(routes!(groups::join))
        .routes(routes!(groups::post))
        .routes(routes!(groups::read))
        .routes(routes!(groups::follow))
        .routes(routes!(groups::sync))
        .routes(routes!(groups::plan))
        .routes(routes!(groups::refused))
        .routes(routes!(groups::leave))
        .routes(routes!(inbox::show))
        .routes(routes!(inbox::fetch))
        .routes(routes!(inbox::take))
        .routes(routes!(inbox::probe))
        .routes(routes!(streams::watch))
        .routes(routes!(streams::take))
        .routes(routes!(streams::events))
        .layer(DefaultBodyLimit::max(REQUEST_MAX_BYTES))
        .merge(delivery::routes())
        .merge(
            OpenApiRouter::new()
                .routes(routes!(upload::upload))
                .layer(DefaultBodyLimit::max(UPLOAD_MAX_BYTES)),
        )
}

/// The dashboard's page, and what it loads: on TCP alone, without a token.
pub(super) fn pages() -> OpenApiRouter {
    OpenApiRouter::new()
        .routes(routes!(dashboard::page))
        .routes(routes!(dashboard::file))
}

fn router(daemon: Arc<Daemon>) -> Router {
    let (router, _) = routes().split_for_parts();
    router
        .fallback(|| async { ApiError::NoSuchRequest })
        .method_not_allowed_fallback(|| async { ApiError::NoSuchRequest })
        .layer(middleware::from_fn_with_state(
            Arc::clone(&daemon),
            contact_names::add_names,
        ))
        .with_state(daemon)
}

/// Refuses requests that name the host otherwise than by an address of the loopback, or `localhost`.
pub(super) async fn by_address(request: Request, next: Next) -> Response {
    let host = request.headers().get(HOST).and_then(|it| it.to_str().ok());
    let host = host.and_then(|host| host.parse::<Authority>().ok());
    let local = host.is_some_and(|host| {
        let name = host.host().trim_matches(['[', ']']);
        name == "localhost" || name.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
    });
    match local {
        true => next.run(request).await,
        false => ApiError::NoSuchRequest.into_response(),
    }
}

#[derive(Clone, Copy)]
pub(super) enum Edit {
    Add,
    Drop,
}

impl Daemon {
    /// The URL of the PostgreSQL database, if the stores are in one.
    pub(super) fn database(&self) -> Option<&str> {
        (self.store.kind == OpenedStore::POSTGRES).then_some(&self.store.path)
    }

    pub(super) fn serve_tcp(self: &Arc<Self>, listener: TcpListener, gate: Gate) {
        let stopping = self.stopping.clone();
        let guard = Guard {
            gate: Arc::new(gate),
            turned: Arc::clone(&self.turned),
        };
        let guarded = middleware::from_fn_with_state(guard.clone(), gate::guard);
        let for_all = middleware::from_fn_with_state(guard, gate::guard_page);
        let router = router(Arc::clone(self)).layer(guarded);
        let (pages, _) = pages().split_for_parts();
        let pages = pages
            .method_not_allowed_fallback(|| async { ApiError::NoSuchRequest })
            .layer(for_all);
        let router = router
            .merge(pages)
            .layer(middleware::from_fn(dashboard::for_browsers));
        let limits = ServerLimits {
            connection_deadline: Duration::MAX,
            ..ServerLimits::default()
        };
        tokio::spawn(serve(listener, router, limits, stopped(stopping)));
    }

    pub(super) async fn status(&self) -> Result<StatusReport, ApiError> {
        let status = self.node.status().await?;
        let store = StoreReport {
            kind: self.store.kind.clone(),
            path: self.store.path.clone(),
            ..report::store(&status.store)
        };
        let home = self.home.dir().display().to_string();
        let account = self.node.account();
        let links = report::links(&self.node);
        let (failed, numbers) = references::numbers(&self.node.references().await?);
        let (groups_failed, groups) = groups::numbers(self.node.group_numbers().await);
        let (mail_failed, mail) = inbox::numbers(&self.node.mail().await?);
        Ok(StatusReport {
            references_failed: failed,
            references: numbers,
            groups_failed,
            groups,
            mail_failed,
            mail,
            api: self.tcp.get().cloned(),
            api_refused: self.turned.counts(),
            ..report::status(&account, home, store, &links, &status)
        })
    }

    pub(super) async fn bounds(&self) -> Result<Vec<BoundReport>, ApiError> {
        let status = self.node.status().await?;
        let queues = self.queue_stats().await?;
        let bounds = status.bounds.into_iter().map(BoundReport::from);
        Ok(bounds
            .chain(queues.iter().flat_map(BoundReport::of_queues))
            .collect())
    }

    /// Waits until a link leads to `destination`, and at most `wait_ms`, [`LINK_WAIT_MAX_MS`] in any case. What comes of it the
    /// node says when it is asked to send.
    pub(super) async fn wait_for(&self, destination: Did, wait_ms: u64) {
        if destination == self.node.did() {
            return;
        }
        let wait = Duration::from_millis(wait_ms.min(LINK_WAIT_MAX_MS));
        let mut stopping = self.stopping.clone();
        let linked = tokio::time::timeout(wait, self.node.reachable(destination));
        tokio::select! {
            _ = linked => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }

    /// The destination that a request names. Who names an account by its key says the key, too.
    pub(super) async fn destination(&self, text: &str) -> Result<Did, ApiError> {
        let peer = self.node.resolve(text)?;
        // An unknown account may be a new member whose admission has yet to arrive.
        if let Some(membership) = self.node.membership()
            && let Err(denied @ Denied::Removed(_)) = membership.check(peer.did)
        {
            return Err(ApiError::Node(MembershipError::from(denied).into()));
        }
        if let Some(account) = peer.key {
            self.node.learn(account).await?;
        }
        Ok(peer.did)
    }

    /// What is known of a send: also what became of it, and whether its link had gone quiet.
    pub(super) fn receipt(&self, receipt: Receipt, outcome: Option<Outcome>) -> SendReceipt {
        let to = receipt.stream.destination;
        let mut links = self.node.links().into_iter();
        let disturbed = links.any(|link| link.peer == to && !link.leaving && link.disturbed);
        SendReceipt {
            stream: receipt.stream.to_string(),
            sequence: receipt.sequence,
            digest: receipt.digest.to_string(),
            signed: hex::encode(&receipt.signed),
            disturbed,
            arrived: None,
            outcome: outcome.map(report::outcome),
            receipt: None,
        }
    }

    /// The same, with the destination's receipt if it is asked for and comes within so long.
    pub(super) async fn with_receipt(
        &self,
        sent: Receipt,
        within_ms: u64,
        outcome: Option<Outcome>,
    ) -> Result<SendReceipt, ApiError> {
        if within_ms == 0 {
            return Ok(self.receipt(sent, outcome));
        }
        let within = Duration::from_millis(within_ms.min(RECEIPT_WAIT_MAX_MS));
        let mut stopping = self.stopping.clone();
        let received = tokio::select! {
            received = self.node.receipt(&sent, within) => received?,
            _ = stopping.wait_for(|stopping| *stopping) => None,
        };
        Ok(SendReceipt {
            receipt: received.map(|receipt| hex::encode(to_vec(&*receipt))),
            ..self.receipt(sent, outcome)
        })
    }

    /// Signs with what the home holds since, read off the asynchronous workers.
    pub(super) async fn renew(&self) -> Result<(), ApiError> {
        let renewal = self.renewal.get().ok_or(ApiError::NoSuchRequest)?.clone();
        let signer = spawn_blocking(move || renewal());
        let signer = signer.await.map_err(|_| ApiError::Stopping)??;
        Ok(self.node.renew_delegatee(signer).await?)
    }

    /// Changes the list in the configuration, off the asynchronous workers; whether it is
    /// another list now.
    pub(super) async fn edit_peers(&self, url: String, edit: Edit) -> Result<bool, ApiError> {
        let home = self.home.clone();
        let edited = spawn_blocking(move || match edit {
            Edit::Add => home.add_peer(&url),
            Edit::Drop => home.drop_peer(&url),
        });
        let edited = edited.await.map_err(|_| ApiError::Stopping)?;
        Ok(edited?)
    }
}

pub(super) async fn stopped(mut stopping: watch::Receiver<bool>) {
    // Ends as well when nobody is left who could say so.
    let _ = stopping.wait_for(|stopping| *stopping).await;
}

/// How a message is to travel.
pub(super) fn sealing(plain: bool) -> Sealing {
    match plain {
        true => Sealing::Plain,
        false => Sealing::Sealed,
    }
}

pub(super) fn bytes(field: &'static str, text: &str) -> Result<Vec<u8>, ApiError> {
    hex::decode(text).map_err(|_| ApiError::NotHex { field })
}
