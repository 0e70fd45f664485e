//! The server of the local API.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{ConnectInfo, DefaultBodyLimit, Request, State};
use axum::http::header::EXPECT;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures_util::FutureExt;
use http_body_util::BodyExt;
use overlane_core::wire::bounds::MESSAGE_MAX_BYTES;
use overlane_link::keep_alive;
use overlane_link::server::{ServerLimits, serve};
use overlane_runtime::Node;
use overlane_runtime::delivery::BODY_MAX_BYTES;
use overlane_runtime::internal::Internals;
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use utoipa::OpenApi;
use utoipa::openapi::OpenApi as Document;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::caller::Caller;
use super::confine::Confiner;
use super::error::{ApiError, Refused};
use super::extract::REQUEST_MAX_BYTES;
use super::fatal_calls;
use super::gate::{self, Gate, Guard, by_address};
use super::json::Json;
use super::openapi::{ApiDoc, PublishedOpenApi, complete};
use super::protocol;
use super::send_buffer::{Connection, Shrink, Shrinkable, limit_unsent};
use super::socket::{LocalListener, client_process_id};
use super::state::admissions::Admissions;
use super::state::capacity::Capacity;
use super::state::{Daemon, OpenedStore, Renewal, Shared, stopped};
use super::{
    apps, backup, body, contact_names, contacts, dashboard, delivery, groups, handlers, inbox,
    live, reference_peers, references, share_copies, story, streams, upload,
};
use crate::home::Home;
use crate::logs::Logs;

/// The size limit of an upload: the largest message and its JSON header line.
const UPLOAD_MAX_BYTES: usize = MESSAGE_MAX_BYTES + 4 * 1024;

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
        let (served, router) = (Arc::clone(&daemon), router(Arc::clone(&daemon)));
        let accept = move |connection: &Connection| {
            let caller = Caller {
                pid: client_process_id(&connection.stream),
            };
            let shrink = connection.shrink.clone();
            on_socket(Arc::clone(&served), router.clone(), caller, shrink)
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
        let stopping = self.daemon.stopping.clone();
        let mut router = Router::new().route("/metrics", get(handlers::metrics));
        let is_public = listener
            .local_addr()
            .is_ok_and(|address| !address.ip().is_loopback());
        if !is_public {
            router = router.layer(middleware::from_fn(by_address));
        }
        let router = router.with_state(Arc::clone(&self.daemon));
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

/// The routes and their OpenAPI document, built together so that they cannot diverge.
fn routes() -> OpenApiRouter<Arc<Daemon>> {
    OpenApiRouter::with_openapi(ApiDoc::openapi())
        .routes(routes!(handlers::metrics))
        .routes(routes!(document))
        .routes(routes!(handlers::status))
        .routes(routes!(handlers::health))
        .routes(routes!(super::checks::list_checks))
        .routes(routes!(super::standby::mode))
        .routes(routes!(super::ready::show_ready_delay))
        .routes(routes!(super::attach::attach))
        .routes(routes!(super::attach::detach))
        .routes(routes!(handlers::links))
        .routes(routes!(super::urls::urls))
        .routes(routes!(handlers::streams))
        .routes(routes!(handlers::bounds))
        .routes(routes!(handlers::admissions))
        .routes(routes!(handlers::send_transaction))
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
        .routes(routes!(super::spares::servers))
        .routes(routes!(story::explain))
        .routes(routes!(super::diagnosis::diagnosis))
        .routes(routes!(
            handlers::peers,
            handlers::add_peer,
            handlers::drop_peer
        ))
        .routes(routes!(contacts::list, contacts::add, contacts::remove))
        .routes(routes!(apps::list_apps, apps::add_app, apps::remove_app))
        .routes(routes!(apps::replace_app_token))
        .routes(routes!(contacts::block))
        .routes(routes!(contacts::unblock))
        .routes(routes!(contacts::tag))
        .routes(routes!(contacts::untag))
        .routes(routes!(contacts::add_ticket_contact))
        .routes(routes!(super::overlay::show_overlay))
        .routes(routes!(super::overlay::invite_member))
        .routes(routes!(super::overlay::join_overlay))
        .routes(routes!(super::join_status::await_join))
        .routes(routes!(super::overlay::remove_member))
        .routes(routes!(super::member_names::rename_member))
        .routes(routes!(super::member_names::accept_name))
        .routes(routes!(super::member_names::await_ready))
        .routes(routes!(super::overlay::revoke_invitation))
        .routes(routes!(super::tickets::extend_invitation))
        .routes(routes!(super::tickets::adopt_invitation))
        .routes(routes!(super::administration::appoint_admin))
        .routes(routes!(super::administration::dismiss_admin))
        .routes(routes!(super::administration::readmit_member))
        .routes(routes!(super::administration::set_recovery_key))
        .routes(routes!(super::administration::recover_overlay))
        .routes(routes!(dashboard::routes::open))
        .routes(routes!(dashboard::routes::history))
        .routes(routes!(dashboard::routes::invite))
        .routes(routes!(references::list, references::drop))
        .routes(routes!(fatal_calls::list))
        .routes(routes!(reference_peers::list))
        .routes(routes!(reference_peers::release))
        .routes(routes!(references::revoke))
        .routes(routes!(super::objects::open_object_session))
        .routes(routes!(references::share))
        .routes(routes!(share_copies::share_copy))
        .routes(routes!(references::share_ticket))
        .routes(routes!(references::fetch))
        .routes(routes!(groups::list, groups::create))
        .routes(routes!(groups::invite::invite))
        .routes(routes!(groups::remove))
        .routes(routes!(groups::join::join))
        .routes(routes!(groups::join::group_invitations))
        .routes(routes!(groups::retention::retention))
        .routes(routes!(groups::posts::post))
        .routes(routes!(groups::posts::read))
        .routes(routes!(groups::subscriptions::subscribe))
        .routes(routes!(groups::subscriptions::list_subscriptions))
        .routes(routes!(groups::subscriptions::unsubscribe))
        .routes(routes!(groups::follow))
        .routes(routes!(
            groups::rooms::send_group_live,
            groups::rooms::listen_group_live
        ))
        .routes(routes!(groups::rooms::presence))
        .routes(routes!(groups::rooms::who))
        .routes(routes!(groups::sync))
        .routes(routes!(groups::plan))
        .routes(routes!(groups::unsent::unsent))
        .routes(routes!(groups::refused::refused))
        .routes(routes!(groups::refused::retry_posts))
        .routes(routes!(groups::refused::discard_posts))
        .routes(routes!(groups::leave))
        .routes(routes!(inbox::show))
        .routes(routes!(inbox::fetch))
        .routes(routes!(inbox::probe))
        .routes(routes!(live::send_live, live::listen_live))
        .routes(routes!(streams::events))
        .layer(DefaultBodyLimit::max(REQUEST_MAX_BYTES))
        .merge(delivery::routes())
        .merge(
            OpenApiRouter::new()
                .routes(routes!(upload::upload))
                .layer(DefaultBodyLimit::max(UPLOAD_MAX_BYTES)),
        )
}

/// The dashboard's page and assets, served only on TCP and without a token.
fn pages() -> OpenApiRouter {
    OpenApiRouter::new()
        .routes(routes!(dashboard::page))
        .routes(routes!(dashboard::file))
}

/// Returns the OpenAPI document of the local API.
pub fn openapi() -> Document {
    let mut document = routes().into_openapi();
    document.merge(pages().into_openapi());
    complete(document)
}

/// Returns this OpenAPI document.
#[utoipa::path(get, path = "/v1/openapi.json",
    responses((status = 200, description = "success", body = serde_json::Value), Refused))]
async fn document() -> Response {
    Json(PublishedOpenApi).into_response()
}

fn all_routes() -> Router<Arc<Daemon>> {
    let (router, _) = routes().split_for_parts();
    router
        .fallback(|| async { ApiError::NoSuchRequest })
        .method_not_allowed_fallback(|| async { ApiError::WrongMethod })
}

fn router(daemon: Arc<Daemon>) -> Router {
    let confiner = Confiner::new(Arc::clone(&daemon), |confined| {
        let around = middleware::from_fn_with_state(Arc::clone(&confined), around_route);
        all_routes().layer(around).with_state(confined)
    });
    all_routes()
        .layer(middleware::from_fn_with_state(confiner, by_token))
        .with_state(daemon)
}

/// Calls the handlers that every message passes directly, because the router costs more than they do.
fn on_socket(
    daemon: Arc<Daemon>,
    router: Router,
    caller: Caller,
    shrink: Shrink,
) -> keep_alive::Handler {
    let routed = keep_alive::routed(router);
    Box::new(move |mut request| {
        let direct = delivery::direct(&request);
        let Some(handler) = direct.filter(|_| gate::app_token(request.headers()).is_none()) else {
            shrink.if_listening(&mut request);
            request.extensions_mut().insert(ConnectInfo(caller));
            return Box::pin(routed(request).then(protocol::state));
        };
        let daemon = Arc::clone(&daemon);
        Box::pin(async move {
            let handler = |request| handler(request, Arc::clone(&daemon));
            protocol::state(checked(&daemon, request, handler).await).await
        })
    })
}

/// Diverts a request with an application's token from the node's own routes.
async fn by_token(State(confiner): State<Arc<Confiner>>, request: Request, next: Next) -> Response {
    let token = gate::app_token(request.headers()).map(str::to_owned);
    match token {
        Some(token) => confiner.serve(&token, request).await.into_response(),
        None => around_route(State(Arc::clone(&confiner.daemon)), request, next).await,
    }
}

/// Checks a request, and names the contacts in its response. It is one middleware, because each costs
/// every request several allocations.
async fn around_route(daemon: Shared, request: Request, next: Next) -> Response {
    checked(&daemon, request, |request| {
        contact_names::add_names(daemon.clone(), request, next)
    })
    .await
}

/// Refuses a client of another protocol and a body that no route can read, and limits waiting calls in number and in time.
async fn checked<F: Future<Output = Response>>(
    daemon: &Daemon,
    mut request: Request,
    handler: impl FnOnce(Request) -> F,
) -> Response {
    // An oversized reply must reach its route, which ends the request.
    let streamed = matches!(request.uri().path(), "/v1/share/copy" | "/v1/reply");
    let is_oversized = request.body().size_hint().lower() > UPLOAD_MAX_BYTES as u64;
    let refused = match is_oversized {
        true if !streamed => Some(ApiError::TooLarge {
            limit: BODY_MAX_BYTES,
            unit: "bytes",
        }),
        _ => body::check_wrapping(&mut request).await.err(),
    };
    let refused = protocol::check_client(&request).err().or(refused);
    let admitted = refused.map_or_else(
        || daemon.capacity.admit(request.method(), request.uri()),
        Err,
    );
    let refused = match admitted {
        Ok(permit) => {
            let deadline = super::ready::deadline(&request, &daemon.delays);
            let route = super::name_doubts::report(handler(request));
            let response = super::ready::report(deadline, route).await;
            if permit.is_none() || response.body().size_hint().exact().is_some() {
                return response;
            }
            // A stream owns the permit until it ends.
            return response.map(|body| {
                Body::new(body.map_err(move |error| {
                    let _owned = &permit;
                    error
                }))
            });
        }
        Err(refused) => refused,
    };
    // A client that expects 100 Continue has not sent its body.
    if !request.headers().contains_key(EXPECT) {
        body::discard(request.into_body()).await;
    }
    refused.into_response()
}

fn serve_tcp(daemon: &Arc<Daemon>, listener: TcpListener, gate: Gate) {
    let stopping = daemon.stopping.clone();
    let guard = Guard {
        gate: Arc::new(gate),
        refusals: Arc::clone(&daemon.refusals),
        confines_apps: true,
    };
    let guarded = middleware::from_fn_with_state(guard.clone(), gate::guard);
    let for_all = middleware::from_fn_with_state(guard, gate::guard_page);
    let router = router(Arc::clone(daemon)).layer(guarded);
    let (pages, _) = pages().split_for_parts();
    let pages = pages
        .method_not_allowed_fallback(|| async { ApiError::WrongMethod })
        .layer(for_all);
    let router = router
        .merge(pages)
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
