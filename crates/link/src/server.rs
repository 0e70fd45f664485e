//! An HTTP listener for unauthenticated clients, with limits on the number and duration of
//! connections.
//!
//! Invariant (slots come back): a connection serves one request, which may follow a probe, and ends within
//! [`CONNECTION_DEADLINE`], whatever its client sends or leaves unread.
//!
//! Invariant (share): a [`Source`] that holds as many connections as remain free has further ones
//! closed.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use futures_util::TryFutureExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use overlane_core::signal::Source;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{Id, JoinSet};
use tokio::time::timeout;

use super::config::SIGNAL_DEADLINE_MS;
use super::identify::PROBE_HEADER;

/// The maximum number of open connections to an offer listener. Further ones wait to be accepted.
pub const CONNECTIONS_MAX: usize = 64;

/// How long a connection may take to send the head of its request.
pub const HEAD_DEADLINE: Duration = Duration::from_secs(10);

/// How long a connection may last in all, the reading of its response included.
pub const CONNECTION_DEADLINE: Duration = Duration::from_secs(25);

/// The maximum size of a request's head, in bytes.
pub const HEAD_MAX_BYTES: usize = 16 * 1024;

const _: () = assert!(
    CONNECTION_DEADLINE.as_millis() > HEAD_DEADLINE.as_millis() + SIGNAL_DEADLINE_MS as u128,
    "whoever is in time for the others is in time for this"
);

/// The longest wait after the system refused to accept a connection, as when files run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A listener's limits.
#[derive(Debug, Clone, Copy)]
pub struct ServerLimits {
    /// Connections open at once.
    pub connections_max: usize,
    /// How long a request's head may take.
    pub head_deadline: Duration,
    /// How long a connection may last.
    pub connection_deadline: Duration,
}

impl Default for ServerLimits {
    fn default() -> Self {
        Self {
            connections_max: CONNECTIONS_MAX,
            head_deadline: HEAD_DEADLINE,
            connection_deadline: CONNECTION_DEADLINE,
        }
    }
}

/// The other end of a request's TCP connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct Remote {
    pub(super) address: IpAddr,
    /// The source that the connection is charged to.
    pub(super) source: Source,
    pub(super) listener_port: u16,
}

/// Serves `router` on `listener` until `stop` resolves; connections that are open then are cut.
pub async fn serve(
    listener: TcpListener,
    router: Router,
    limits: ServerLimits,
    stop: impl Future<Output = ()>,
) {
    serve_sources(listener, router, limits, Source::of, stop).await;
}

/// Like [`serve`], but `source` decides whom an address is charged to.
pub(super) async fn serve_sources(
    listener: TcpListener,
    router: Router,
    limits: ServerLimits,
    source: impl Fn(IpAddr) -> Source,
    stop: impl Future<Output = ()>,
) {
    // Giving it a state builds each route once, instead of for every request.
    let router: Router = router.with_state(());
    let listener_port = listener.local_addr().map_or(0, |it| it.port());
    let mut open: HashMap<Id, Source> = HashMap::new();
    // Dropping the set, by return or by cancellation, ends every connection.
    let mut connections = JoinSet::new();
    tokio::pin!(stop);
    loop {
        let used = open.len();
        let full = used >= limits.connections_max;
        tokio::select! {
            () = &mut stop => return,
            Some(ended) = connections.join_next_with_id() => {
                open.remove(&ended.map_or_else(|panicked| panicked.id(), |(task, ())| task));
            }
            (stream, address) = accept(&listener), if !full => {
                let source = source(address);
                let held = open.values().filter(|&&of| of == source).count();
                if !source.may_take(held, used, limits.connections_max) {
                    tracing::debug!(%address, held, "hung up on a source with its share of connections");
                    continue;
                }
                let remote = Remote { address, source, listener_port };
                let task = connections.spawn(connection(stream, router.clone(), remote, limits));
                open.insert(task.id(), source);
            }
        }
    }
}

async fn accept(listener: &TcpListener) -> (TcpStream, IpAddr) {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => return (stream, address.ip()),
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                if !is_of_one_connection(&error) {
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

/// Whether an accept error concerns only that connection, so that the next accept needs no pause.
fn is_of_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset
    )
}

/// Ends a connection after this response, so that no client keeps its slot. Disabling hyper's
/// keep-alive instead would also overwrite `Connection: Upgrade`.
fn close_after(mut response: Response) -> Response {
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        response
            .headers_mut()
            .insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

async fn connection(stream: TcpStream, router: Router, remote: Remote, limits: ServerLimits) {
    // Small frames of a WebSocket link must not wait for an acknowledgement.
    let _ = stream.set_nodelay(true);
    crate::websocket::limit_unsent(&stream);
    // A layer would copy every route for each connection.
    let router = TowerToHyperService::new(router);
    let is_first = AtomicBool::new(true);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        request.extensions_mut().insert(remote);
        // A dialler that has probed several URLs sends its offer next, and saves a round trip.
        let stays_open = is_first.swap(false, Ordering::Relaxed)
            && request.method() == Method::OPTIONS
            && request.headers().contains_key(PROBE_HEADER);
        router.call(request).map_ok(move |response| {
            if stays_open {
                response
            } else {
                close_after(response)
            }
        })
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_deadline)
        .max_buf_size(HEAD_MAX_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    match timeout(limits.connection_deadline, served).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "connection of a stranger"),
        Err(_) => tracing::debug!("connection of a stranger: cut at its deadline"),
    }
}
