//! An HTTP listener for local clients, whose connections stay open between requests.
//!
//! Every message of the local API passes through it. The code of a connection is not generic, so that it is
//! compiled once, and with this crate's optimisation.

use std::convert::Infallible;
use std::pin::pin;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::serve::Listener;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

/// Answers the requests of one connection.
pub type Handler = Box<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The handler that passes every request to `router`.
pub fn routed(router: Router) -> Handler {
    let service = TowerToHyperService::new(router);
    Box::new(move |request| {
        Box::pin(
            service
                .call(request)
                .map(|Ok::<_, Infallible>(response)| response),
        )
    })
}

/// Serves each connection with the handler that `accept` gives it. Once `stop` resolves, this closes the listener
/// and the idle connections, and waits for the responses in progress.
pub async fn serve<L: Listener>(
    mut listener: L,
    accept: impl Fn(&L::Io) -> Handler,
    stop: impl Future<Output = ()>,
) {
    let (closing, mut stop) = (watch::Sender::new(()), pin!(stop));
    loop {
        let (stream, _) = tokio::select! {
            accepted = listener.accept() => accepted,
            () = &mut stop => break,
        };
        let handler = accept(&stream);
        spawn_connection(Box::new(stream), handler, closing.subscribe());
    }
    drop(listener);
    closing.send_replace(());
    closing.closed().await;
}

#[inline(never)]
fn spawn_connection(stream: Box<dyn Stream>, handler: Handler, mut closing: watch::Receiver<()>) {
    let service = service_fn(move |request: Request<Incoming>| {
        handler(request.map(Body::new)).map(Ok::<_, Infallible>)
    });
    tokio::spawn(async move {
        let mut connection = pin!(
            http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service)
                .with_upgrades()
        );
        let ended = tokio::select! {
            biased;
            ended = &mut connection => ended,
            _ = closing.changed() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::trace!(%error, "a connection of a local client failed");
        }
    });
}
