//! A web service with an embedded node. It passes orders and price requests to other nodes, and serves theirs.
//!
//! ```sh
//! cargo run --example service -- shop 127.0.0.1:8080 [TICKET]   # a home, an HTTP address, a team's ticket
//! overlane --home shop invite                                   # a ticket for another service
//! curl localhost:8080/orders/self --json '{"item": "tea", "count": 2}' -H 'Idempotency-Key: order-7'
//! curl localhost:8080/prices/self --json '{"item": "tea", "count": 2}'
//! overlane --home shop doctor
//! ```

use std::error::Error;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use overlane_node::Fault;
use overlane_node::delivery::{DeliveryError, MessageId, SendStatus, Until};
use overlane_node::prelude::*;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;

/// WebRTC warns about conditions that the node handles.
const LOG_FILTER: &str = "info,webrtc=error,rtc=error";

#[derive(Serialize, Deserialize)]
struct Order {
    item: String,
    count: u32,
}

#[derive(Serialize, Deserialize)]
struct Price {
    cents: u64,
}

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let (home, address) = args
        .next()
        .zip(args.next())
        .ok_or("usage: service HOME ADDRESS [TICKET]")?;
    run(&home, &address, args.next()).await
}

pub(crate) async fn run(
    home: &str,
    address: &str,
    ticket: Option<String>,
) -> Result<(), Box<dyn Error>> {
    let log = tracing_subscriber::fmt::layer().with_writer(std::io::stderr);
    tracing_subscriber::registry()
        .with(log)
        .with(LOG_FILTER.parse::<Targets>()?)
        .init();
    let stop = stop_signal()?;

    let node = NodeBuilder::open(home).await?.serve_api().spawn().await?;
    if let Some(ticket) = ticket {
        node.join_ticket(&ticket).await?;
    }
    let (stop_workers, stopping) = watch::channel(());
    // It resolves when `stop_workers` is dropped.
    let stopped = || {
        let mut stopping = stopping.clone();
        async move { stopping.changed().await }
    };
    let orders = Worker::new(node.receiver().namespace("orders"));
    let orders = tokio::spawn(orders.run_until(stopped(), fulfil));
    let prices = Worker::new(node.receiver().namespace("prices")).concurrency(16);
    let prices = tokio::spawn(prices.run_until(stopped(), quote));

    let routes = Router::new()
        .route("/orders/{to}", post(send_order))
        .route("/sent/{id}", get(show_sent))
        .route("/prices/{to}", post(ask_price))
        .with_state(node.clone());
    let listener = TcpListener::bind(address).await?;
    println!("listening at {}", listener.local_addr()?);
    axum::serve(listener, routes)
        .with_graceful_shutdown(stop)
        .await?;

    // The workers end before the node, so that it records the result of a job of any length.
    drop(stop_workers);
    let (orders, prices) = tokio::join!(orders, prices);
    // Undelivered orders stay in the outbox for the next start.
    node.shutdown().await;
    orders??;
    Ok(prices??)
}

/// Resolves on Ctrl-C, or on the SIGTERM of a service manager or of `overlane stop`.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    #[cfg(unix)]
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    #[cfg(windows)]
    let mut terminate = tokio::signal::windows::ctrl_shutdown()?;
    Ok(async move {
        tokio::select! {
            _ = tokio::signal::ctrl_c() => {}
            _ = terminate.recv() => {}
        }
    })
}

async fn fulfil(message: QueuedMessage) -> Result<(), HandlerError> {
    let order: Order = message.json().map_err(HandlerError::park)?;
    // After a crash the message can come again, so a real service commits its id together with the order.
    println!("order {}: {} of {:?}", message.id, order.count, order.item);
    Ok(())
}

async fn quote(request: QueuedMessage) -> Result<Bytes, HandlerError> {
    let order: Order = request.json().map_err(HandlerError::park)?;
    match order.item.as_str() {
        "tea" => Ok(to_json(&Price {
            cents: 350 * u64::from(order.count),
        })?),
        _ => Err(HandlerError::reject("no such item")),
    }
}

/// Answers once the order is on disk, also while its destination is offline.
async fn send_order(
    State(node): State<Node>,
    Path(to): Path<String>,
    headers: HeaderMap,
    Json(order): Json<Order>,
) -> Result<(StatusCode, Json<MessageId>), Failure> {
    let mut message = node.message_to(&to, to_json(&order)?).namespace("orders");
    // A client that disconnects cancels this handler. With a key, its retry sends no second order.
    if let Some(key) = headers.get("idempotency-key") {
        message = message.key(String::from_utf8_lossy(key.as_bytes()));
    }
    Ok((StatusCode::ACCEPTED, Json(message.await?.id())))
}

async fn show_sent(
    State(node): State<Node>,
    Path(id): Path<MessageId>,
) -> Result<Json<SendStatus>, Failure> {
    Ok(Json(node.outbox().status(id, Until::Settled).await?))
}

async fn ask_price(
    State(node): State<Node>,
    Path(to): Path<String>,
    Json(order): Json<Order>,
) -> Result<Json<Price>, Failure> {
    let reply = node
        .request(&to, to_json(&order)?)
        .namespace("prices")
        .await?;
    Ok(Json(reply.json()?))
}

struct Failure(StatusCode, String);

impl From<DeliveryError> for Failure {
    fn from(error: DeliveryError) -> Self {
        let status = match error.fault() {
            Fault::Usage => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self(status, format!("{}: {error}", error.code()))
    }
}

impl From<serde_json::Error> for Failure {
    fn from(error: serde_json::Error) -> Self {
        Self(StatusCode::BAD_GATEWAY, error.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1).into_response()
    }
}
