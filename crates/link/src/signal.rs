//! The server side of signalling: `POST /v1/offer`, and `GET /v1/link` for WebSocket links.
//!
//! The body is a signed offer, the response a signed answer or a [`Refusal`], all deterministic CBOR
//! (`application/cbor`). The signature is the only credential, so a page of any origin may call
//! these routes, unless it reaches an open node through loopback.

use std::net::Ipv4Addr;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest, Request, State};
use axum::http::{HeaderName, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use overlane_core::signal::Source;
use overlane_core::tunnel::PROTOCOL;
use overlane_core::wire::bounds::SIGNAL_MAX_BYTES;
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Coded, Fault};
use overlane_policy::PolicyRefusal;
use tokio::net::TcpListener;

use super::error::LinkError;
use super::forwarded::Requests;
use super::http::{CONTENT_TYPE, LINK_PATH, OFFER_PATH, Refusal};
use super::identify::PROBE_HEADER;
use super::links::Links;
use super::origin::Connection;
use super::server::{Remote, ServerLimits, serve_sources};
use super::web::WebSocketMode;
use super::websocket;

/// How long a browser may cache a preflight response.
const PREFLIGHT_MAX_AGE_SECONDS: &str = "7200";

/// Browsers with Private Network Access require it before a public page may reach a local address.
const ALLOW_PRIVATE_NETWORK: HeaderName =
    HeaderName::from_static("access-control-allow-private-network");

/// The routes that other nodes call.
pub fn router(links: Links) -> Router {
    let deadline = links.config().signal_deadline();
    Router::new()
        .route(OFFER_PATH, post(offer).options(preflight))
        .layer(DefaultBodyLimit::max(SIGNAL_MAX_BYTES))
        .layer(middleware::from_fn_with_state(
            (links.clone(), deadline),
            within_deadline,
        ))
        .route_layer(middleware::map_response(allow_any_origin))
        .route(LINK_PATH, get(link))
        .route_layer(middleware::from_fn_with_state(links.clone(), check_origin))
        .with_state((links, Requests::default()))
}

/// Serves `routes`, which contain the [`router`] of `links`, until `stop` resolves. A trusted proxy
/// may use all connections, as its clients are limited by request.
pub async fn serve(
    listener: TcpListener,
    routes: Router,
    links: Links,
    stop: impl Future<Output = ()>,
) {
    let proxies = links.web().trusted_proxies.clone();
    let source = move |address| match proxies.contains(address) {
        true => Source::Local,
        false => Source::of(address),
    };
    serve_sources(listener, routes, ServerLimits::default(), source, stop).await;
}

/// Refuses a foreign page without CORS headers, so that it cannot read the node's DID either. A
/// private overlay needs no such check: the page must be a member.
async fn check_origin(State(links): State<Links>, request: Request, next: Next) -> Response {
    let connection = request.extensions().get::<Remote>().map(|it| Connection {
        client: it.address,
        listener_port: it.listener_port,
    });
    let (allowed, headers) = (&links.web().allowed_origins, request.headers());
    if allowed.permits(headers, request.version(), connection) || links.credential().is_some() {
        return next.run(request).await;
    }
    let error = RequestError::ForeignOrigin;
    // Any page can cause this, so only the first is logged.
    if !links.offers_refused().contains_key(error.code()) {
        let origin = headers.get(header::ORIGIN);
        tracing::warn!(?origin, code = error.code(), "{error}");
    }
    refuse(&links, &error)
}

async fn preflight() -> impl IntoResponse {
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "POST"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "content-type"),
        (header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE_SECONDS),
        (ALLOW_PRIVATE_NETWORK, "true"),
    ];
    (StatusCode::NO_CONTENT, headers)
}

async fn allow_any_origin(response: Response) -> impl IntoResponse {
    ([(header::ACCESS_CONTROL_ALLOW_ORIGIN, "*")], response)
}

/// The source that a request is charged to.
fn source(links: &Links, request: &Request) -> Source {
    let (proxies, headers) = (&links.web().trusted_proxies, request.headers());
    let source = match request.extensions().get::<Remote>() {
        Some(remote) => match Source::of(proxies.client(remote.address, headers)) {
            Source::Local => remote.source,
            client => client,
        },
        // An embedder's own listener may name the source.
        None => request.extensions().get().copied().unwrap_or(Source::Local),
    };
    // Any web page can reach loopback, so pages do not get this machine's exemption.
    if source == Source::Local && headers.contains_key(header::ORIGIN) {
        return Source::V4(Ipv4Addr::LOCALHOST.octets());
    }
    source
}

async fn link(State((links, requests)): State<(Links, Requests)>, request: Request) -> Response {
    if links.web().websocket == WebSocketMode::Off {
        return refuse(&links, &RequestError::WebSocketOff);
    }
    match requests.acquire(source(&links, &request)) {
        Ok(permit) => websocket::accept(links.clone(), permit, request)
            .unwrap_or_else(|| refuse(&links, &RequestError::NoUpgrade)),
        Err(error) => refuse(&links, &error),
    }
}

async fn offer(State((links, requests)): State<(Links, Requests)>, request: Request) -> Response {
    let permit = match requests.acquire(source(&links, &request)) {
        Ok(permit) => permit,
        Err(error) => return refuse(&links, &error),
    };
    if request.headers().contains_key(PROBE_HEADER) {
        let error = RequestError::ContentType;
        return cbor(error.status(), to_vec(&Refusal::of(&error, links.did())));
    }
    let kind = request.headers().get(header::CONTENT_TYPE);
    let kind = kind.and_then(|it| it.to_str().ok()?.split(';').next());
    let is_cbor = kind.is_some_and(|it| it.trim().eq_ignore_ascii_case(CONTENT_TYPE));
    let body = Bytes::from_request(request, &()).await;
    if !is_cbor {
        return refuse(&links, &RequestError::ContentType);
    }
    let body = match body {
        Ok(body) => body,
        Err(rejection) if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE => {
            return refuse(&links, &RequestError::Oversized);
        }
        Err(_) => return refuse(&links, &RequestError::Broken),
    };
    match links.answer(&body, permit.source).await {
        Ok(answer) => cbor(StatusCode::OK, answer),
        Err(error) => {
            tracing::debug!(code = error.code(), %error, "offer refused");
            refuse(&links, &error)
        }
    }
}

/// Times out a slow request, which frees its slot.
async fn within_deadline(
    State((links, deadline)): State<(Links, Duration)>,
    request: Request,
    next: Next,
) -> Response {
    let answered = tokio::time::timeout(deadline, next.run(request)).await;
    answered.unwrap_or_else(|_| refuse(&links, &RequestError::Late))
}

/// An error that has a status in HTTP.
trait Status: Coded + std::fmt::Display {
    fn status(&self) -> StatusCode;
}

impl Status for LinkError {
    fn status(&self) -> StatusCode {
        match (self, self.fault()) {
            (Self::Crossed { .. }, _) => StatusCode::CONFLICT,
            (_, Fault::PeerMisbehaved | Fault::Usage) => StatusCode::BAD_REQUEST,
            (
                Self::Signal(_)
                | Self::OtherProtocol { .. }
                | Self::Policy(PolicyRefusal::Overlay(_)),
                _,
            ) => StatusCode::FORBIDDEN,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

/// An error in a request that is found before its offer is parsed.
#[derive(Debug, thiserror::Error, Coded)]
pub(crate) enum RequestError {
    /// The offer's content type is not application/cbor.
    #[code("signal/content_type", PeerMisbehaved)]
    #[remedy(THEIRS)]
    #[error("the content type of an offer must be {CONTENT_TYPE}")]
    ContentType,
    #[code(like = overlane_core::signal::SignalError::Oversized)]
    #[error("offer too large (limit {SIGNAL_MAX_BYTES} bytes)")]
    Oversized,
    /// The connection closed before the whole offer arrived.
    #[code("signal/broken_request", PeerMisbehaved)]
    #[remedy = "check the network; the dialling node retries automatically"]
    #[error("the request body is incomplete")]
    Broken,
    /// The offer did not arrive in time.
    #[code("signal/late_request", PeerMisbehaved)]
    #[remedy = "check the network and retry"]
    #[error("the request timed out")]
    Late,
    /// A WebSocket request arrived without the upgrade headers or the subprotocol.
    #[code("signal/no_upgrade", PeerMisbehaved)]
    #[remedy = "make the reverse proxy forward the Upgrade and Connection headers over HTTP/1.1; see \
                docs/guides/networks.md"]
    #[error(
        "expected a WebSocket upgrade for {PROTOCOL}; a reverse proxy must forward the Upgrade and Connection headers"
    )]
    NoUpgrade,
    /// The dialled node does not accept WebSocket links.
    #[code("signal/websocket_off", PeerMisbehaved)]
    #[remedy = "allow UDP between the nodes, or set `links.websocket` to \"fallback\" on that node"]
    #[error("WebSocket links are turned off at this node (links.websocket)")]
    WebSocketOff,
    /// A web page tried to reach an open node through loopback, and its origin is neither local nor listed.
    #[code("signal/foreign_origin", PeerMisbehaved)]
    #[remedy = "if the page is yours, add its origin to `http.allowed_origins`; behind a reverse proxy, make the proxy \
                set X-Forwarded-For"]
    #[error("this page's origin may not reach the node through loopback (http.allowed_origins)")]
    ForeignOrigin,
}

impl Status for RequestError {
    fn status(&self) -> StatusCode {
        match self {
            Self::ContentType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::Oversized => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Broken | Self::NoUpgrade => StatusCode::BAD_REQUEST,
            Self::WebSocketOff | Self::ForeignOrigin => StatusCode::FORBIDDEN,
            Self::Late => StatusCode::REQUEST_TIMEOUT,
        }
    }
}

fn refuse(links: &Links, error: &impl Status) -> Response {
    links.count_refused(error.code());
    let refusal = Refusal::of(error, links.did());
    cbor(error.status(), to_vec(&refusal))
}

fn cbor(status: StatusCode, body: Vec<u8>) -> Response {
    (status, [(header::CONTENT_TYPE, CONTENT_TYPE)], body).into_response()
}
