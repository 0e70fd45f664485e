//! Links over a WebSocket on the signalling port, for networks that block UDP.
//!
//! The first two messages are the signed offer and the reply. They pass the same checks and limits
//! as those of `POST /v1/offer`. [`overlane_core::tunnel`] defines the rest of the stream.

mod activity;
mod keepalive;
pub(crate) mod nat;
mod outgoing;
mod pump;
mod transport;

use std::net::IpAddr;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use overlane_core::Coded;
use overlane_core::tunnel::{PROTOCOL, RECORD_MAX_BYTES, REPLY_ANSWER, REPLY_REFUSAL};
use overlane_core::wire::bounds::SIGNAL_MAX_BYTES;
use overlane_core::wire::cbor::{from_slice, to_vec};
use tokio::time::{Instant, timeout_at};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::{client, derive_accept_key, server};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use crate::forwarded::Permit;
use crate::http::client::{Call, Stream};
use crate::http::{Failure, LINK_PATH, NodeUrl, Posted, Refusal};
use crate::links::{Links, Stopping};
use crate::transport::Ended;
use crate::web::WebConfig;
use activity::MonitoredStream;
pub(crate) use outgoing::limit_unsent;
use pump::Pump;
pub(crate) use transport::open;

/// The longest WebSocket message: a reply byte and an answer.
const MESSAGE_MAX_BYTES: usize = 1 + SIGNAL_MAX_BYTES;

/// The size of each socket's read buffer and write buffer.
const BUFFER_BYTES: usize = 32 * 1024;

/// The same for a metered link, of which a node may have thousands.
const METERED_BUFFER_BYTES: usize = 2 * 1024;

/// The request header by which a metered dialler asks for those buffers, ahead of its offer.
const SAVE_DATA: &str = "save-data";

const _: () = assert!(RECORD_MAX_BYTES <= MESSAGE_MAX_BYTES);

type Socket = WebSocketStream<MonitoredStream>;

/// A WebSocket on which an offer was answered.
pub(crate) struct Signalled {
    socket: Socket,
    role: Role,
    offer: Bytes,
    pub(crate) answer: Vec<u8>,
    /// This machine's address on a connection that it dialled.
    local: Option<IpAddr>,
}

/// Opens a WebSocket to `url`. Returns it with this machine's address on it.
async fn connect(
    web: &WebConfig,
    url: &NodeUrl,
) -> Result<Result<(Socket, IpAddr), Refusal>, Failure> {
    let key = client::generate_key();
    let mut call = Call::new(Method::GET, LINK_PATH);
    for (name, value) in [
        (header::CONNECTION, "Upgrade"),
        (header::UPGRADE, "websocket"),
        (header::SEC_WEBSOCKET_VERSION, "13"),
        (header::SEC_WEBSOCKET_PROTOCOL, PROTOCOL),
        (header::SEC_WEBSOCKET_KEY, &key),
    ] {
        call.headers
            .insert(name, value.parse().map_err(Failure::unreachable)?);
    }
    if web.metered {
        call.headers
            .insert(SAVE_DATA, HeaderValue::from_static("on"));
    }
    let reply = web.client.send(url, &call).await?;
    let status = reply.response.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        return match reply.read().await {
            Ok(Posted::Refused(refusal)) => Ok(Err(refusal)),
            _ => Err(Failure::unreachable(format!(
                "{LINK_PATH} returned {status}: a proxy may block WebSocket links"
            ))),
        };
    }
    let accept = reply.response.headers().get(header::SEC_WEBSOCKET_ACCEPT);
    if accept.is_none_or(|it| *it != derive_accept_key(key.as_bytes())) {
        return Err(Failure::Status(status));
    }
    let local = reply.local;
    let socket = socket(reply.upgrade().await?, Role::Client, web.metered).await;
    Ok(Ok((socket, local)))
}

/// Opens a WebSocket to `url` and sends the offer. The answer is not verified here.
pub(crate) async fn send_offer(
    web: &WebConfig,
    url: &NodeUrl,
    offer: Bytes,
) -> Result<Result<Signalled, Refusal>, Failure> {
    let (mut socket, local) = match connect(web, url).await? {
        Ok((socket, local)) => (socket, Some(local)),
        Err(refusal) => return Ok(Err(refusal)),
    };
    let (role, status) = (Role::Client, StatusCode::SWITCHING_PROTOCOLS);
    send(&mut socket, offer.clone())
        .await
        .map_err(Failure::unreachable)?;
    let reply = receive(&mut socket).await.map_err(Failure::unreachable)?;
    match reply.as_ref() {
        [REPLY_ANSWER, answer @ ..] => Ok(Ok(Signalled {
            socket,
            role,
            offer,
            answer: answer.to_vec(),
            local,
        })),
        [REPLY_REFUSAL, refusal @ ..] => from_slice(refusal)
            .map(Err)
            .map_err(|_| Failure::Status(status)),
        _ => Err(Failure::Status(status)),
    }
}

/// Accepts an upgrade request, and serves the socket in a new task. Returns `None` if the request
/// is not a WebSocket upgrade with our subprotocol.
pub(crate) fn accept(links: Links, permit: Permit, mut request: Request) -> Option<Response> {
    let protocols = request.headers().get_all(header::SEC_WEBSOCKET_PROTOCOL);
    let protocols = protocols.iter().filter_map(|it| it.to_str().ok());
    protocols
        .flat_map(|it| it.split(','))
        .find(|it| it.trim() == PROTOCOL)?;
    let mut response = server::create_response_with_body(&request, Body::empty).ok()?;
    response.headers_mut().insert(
        header::SEC_WEBSOCKET_PROTOCOL,
        HeaderValue::from_static(PROTOCOL),
    );
    let upgrade = hyper::upgrade::on(&mut request);
    let is_metered = request.headers().contains_key(SAVE_DATA);
    tokio::spawn(async move {
        let answered = tokio::select! {
            answered = Box::pin(serve(&links, permit, upgrade, is_metered)) => answered,
            () = links.shared.stopping(Stopping::InOrder) => return,
        };
        if let Some((pump, signalled)) = answered {
            tokio::spawn(pump.run(signalled));
        }
    });
    Some(response)
}

/// Serves the first message of a socket: an offer, or the request for a trial.
async fn serve(
    links: &Links,
    permit: Permit,
    upgrade: OnUpgrade,
    is_metered: bool,
) -> Option<(Pump, Signalled)> {
    let deadline = Instant::now() + links.config().signal_deadline();
    let stream = TokioIo::new(timeout_at(deadline, upgrade).await.ok()?.ok()?);
    let mut socket = socket(Box::new(stream), Role::Server, is_metered).await;
    let first = timeout_at(deadline, receive(&mut socket))
        .await
        .ok()?
        .ok()?;
    if let [nat::TRIAL_VERSION, silence_s] = *first {
        drop(permit);
        links.shared.nat.serve(socket, silence_s).await;
        return None;
    }
    // A slice would keep the read buffer for the life of the link.
    let answered = answer_offer(links, permit, socket, Bytes::copy_from_slice(&first));
    timeout_at(deadline, answered).await.ok()?
}

async fn answer_offer(
    links: &Links,
    permit: Permit,
    mut socket: Socket,
    offer: Bytes,
) -> Option<(Pump, Signalled)> {
    let role = Role::Server;
    let (opened, pump) = open(&links.shared).ok()?;
    match links
        .answer_to(None, &offer, permit.source, Some(opened))
        .await
    {
        Ok(answer) => {
            send(&mut socket, [&[REPLY_ANSWER], answer.as_slice()].concat())
                .await
                .ok()?;
            Some((
                pump,
                Signalled {
                    socket,
                    role,
                    offer,
                    answer,
                    local: None,
                },
            ))
        }
        Err(error) => {
            tracing::debug!(code = error.code(), %error, "WebSocket offer refused");
            links.count_refused(error.code());
            let refusal = to_vec(&Refusal::of(&error, links.did()));
            send(&mut socket, [vec![REPLY_REFUSAL], refusal].concat())
                .await
                .ok()?;
            let _ = socket.close(None).await;
            None
        }
    }
}

async fn socket(stream: Stream, role: Role, is_metered: bool) -> Socket {
    let buffer_bytes = match is_metered {
        true => METERED_BUFFER_BYTES,
        false => BUFFER_BYTES,
    };
    let config = WebSocketConfig::default()
        .read_buffer_size(buffer_bytes)
        .write_buffer_size(buffer_bytes)
        // Bounds the pongs queued for a peer that pings and never reads.
        .max_write_buffer_size(4 * BUFFER_BYTES)
        .max_message_size(Some(MESSAGE_MAX_BYTES))
        .max_frame_size(Some(MESSAGE_MAX_BYTES));
    let stream = MonitoredStream {
        stream,
        activity: None,
    };
    WebSocketStream::from_raw_socket(stream, role, Some(config)).await
}

async fn send(socket: &mut Socket, message: impl Into<Bytes>) -> Result<(), Ended> {
    socket.send(Message::binary(message)).await.map_err(broken)
}

/// The next binary message.
async fn receive(socket: &mut Socket) -> Result<Bytes, Ended> {
    loop {
        if let Some(message) = binary(socket.next().await)? {
            return Ok(message);
        }
    }
}

/// The contents of a received message; `None` for a WebSocket ping or pong.
fn binary(received: Option<Result<Message, Error>>) -> Result<Option<Bytes>, Ended> {
    match received.transpose().map_err(broken)? {
        Some(Message::Binary(message)) => Ok(Some(message)),
        Some(Message::Ping(_) | Message::Pong(_)) => Ok(None),
        Some(Message::Text(_) | Message::Frame(_)) => Err(Ended::ForeignChannel),
        Some(Message::Close(_)) | None => Err(Ended::Closed),
    }
}

fn broken(error: Error) -> Ended {
    tracing::debug!(%error, "WebSocket failed");
    Ended::Closed
}
