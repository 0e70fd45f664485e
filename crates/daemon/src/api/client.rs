//! The client of the local API.

mod connection;
mod decode;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::{Body, Bytes};
use axum::http::{Method, Request, Response, StatusCode, header, request};
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use overlane_core::{Coded, Fault};
use overlane_peer::driver::link::protocol::NUMBER;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::connection::UntypedCall;
use super::operations::{MODE, OPEN_STREAM, UPLOAD};
use super::types::Refusal;
use super::{TunnelReader, TunnelWriter, protocol, ready, socket, tunnel};
use crate::codes::ApiCode;
use crate::home::Home;
pub(super) use connection::ESCAPED;
pub use connection::{Call, Connection};
pub use decode::BULK_DECODERS;

type Sender = hyper::client::conn::http1::SendRequest<Body>;

/// The maximum line length of a streaming response: the largest message with every byte escaped,
/// plus its other fields.
const LINE_MAX_BYTES: usize = 1 << 20;

/// The longest URL that the HTTP library takes. It also bounds the idempotency key, which travels in a header.
const HEAD_MAX_BYTES: usize = 65_534;

const OTHER_PROTOCOL: &str = "api/other_protocol";

/// Whether the last response to this process stated its own protocol.
static HAS_MATCHED: AtomicBool = AtomicBool::new(false);

/// Refuses a request that could not reach the node, whose failure would otherwise look like a lost response.
fn check_head(bytes: usize) -> Result<(), ClientError> {
    if bytes <= HEAD_MAX_BYTES {
        return Ok(());
    }
    Err(ClientError::Refused(Refusal {
        error: ApiCode::OPTIONS_TOO_LONG.to_owned(),
        message: format!(
            "the names, headers and id take {bytes} bytes, and at most {HEAD_MAX_BYTES} can be sent"
        ),
        fault: ApiCode::OptionsTooLong.fault().into(),
    }))
}

/// A client for the local API of one home's daemon.
///
/// Its requests wait until the node is ready, even beyond their `wait`.
#[derive(Debug, Clone)]
pub struct Client {
    socket: PathBuf,
}

impl Client {
    /// Creates a client for the daemon of `home`. It does not connect yet.
    pub fn of(home: &Home) -> Self {
        Self {
            socket: home.socket_path(),
        }
    }

    /// The daemon's process ID, or `None` if it runs in another PID namespace.
    ///
    /// # Errors
    /// [`ClientError`]
    pub async fn process_id(&self) -> Result<Option<i32>, ClientError> {
        let pid = socket::server_process_id(&self.connect().await?);
        let pid = pid.map_err(|cause| self.broken(&cause))?;
        Ok(pid.filter(|pid| *pid > 0))
    }

    /// Sends a request on a connection of its own, and decodes the JSON response.
    ///
    /// # Errors
    /// [`ClientError`]
    pub async fn send<T: DeserializeOwned>(
        &self,
        call: impl Into<Call<T>>,
    ) -> Result<T, ClientError> {
        self.decode(&self.fetch(call.into().untyped).await?)
    }

    /// Sends a `GET` request for any path, as a program without the declarations would.
    #[doc(hidden)]
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ClientError> {
        self.send(Call::get(path)).await
    }

    /// Like [`get`](Self::get), with any method and JSON body.
    #[doc(hidden)]
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, ClientError> {
        self.send(Call::new(method, path).json(body)).await
    }

    /// Sends a request whose response is plain text.
    #[doc(hidden)]
    pub async fn text(&self, call: Call<String>) -> Result<String, ClientError> {
        let body = self.fetch(call.untyped).await?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    /// Sends a request with a streaming body and decodes the JSON response.
    ///
    /// # Errors
    /// [`ClientError`]
    pub async fn post_stream<T: DeserializeOwned>(
        &self,
        call: Call<T>,
        body: Body,
    ) -> Result<T, ClientError> {
        let request = call.untyped.head();
        let answer = self
            .exchange(&mut self.open().await?, request, body)
            .await?;
        self.decode(&self.whole(answer.into_body()).await?)
    }

    /// Uploads a line of JSON followed by `body`, and returns the stream of progress reports.
    ///
    /// # Errors
    /// [`ClientError`]
    pub async fn upload(&self, asked: &impl Serialize, body: &[u8]) -> Result<Lines, ClientError> {
        let mut request = serde_json::to_vec(asked).map_err(|cause| self.broken(&cause))?;
        request.push(b'\n');
        request.extend_from_slice(body);
        self.lines(UPLOAD.call().body(request)).await
    }

    /// Sends a request whose response is a stream of JSON lines.
    ///
    /// # Errors
    /// [`ClientError`]
    pub async fn lines<T>(&self, call: Call<T>) -> Result<Lines, ClientError> {
        Ok(Lines {
            client: self.clone(),
            body: self.ask(call.untyped).await?,
            buffer: Vec::new(),
            consumed: 0,
        })
    }

    /// Opens a byte stream to a port of a member.
    ///
    /// # Errors
    /// [`ClientError`]
    pub async fn open_stream(
        &self,
        peer: &str,
        port: u16,
    ) -> Result<(TunnelReader, TunnelWriter), ClientError> {
        let call = OPEN_STREAM
            .call()
            .param("peer", peer)
            .param("port", port)
            .untyped;
        call.check_head()?;
        let request = call.head().header(header::CONNECTION, "upgrade");
        let request = request.header(header::UPGRADE, tunnel::PROTOCOL);
        let answer = self
            .exchange(&mut self.open().await?, request, Body::empty())
            .await?;
        let upgraded = hyper::upgrade::on(answer).await;
        upgraded
            .map(tunnel::split)
            .map_err(|cause| self.broken(&cause))
    }

    /// Returns once the response has begun. The future is boxed, so that callers do not compile it again.
    fn ask(&self, call: UntypedCall) -> BoxFuture<'_, Result<Incoming, ClientError>> {
        Box::pin(async move {
            call.check_head()?;
            let mut sender = self.open().await?;
            let answer = self.exchange(&mut sender, call.head(), call.body).await?;
            Ok(answer.into_body())
        })
    }

    async fn open(&self) -> Result<Sender, ClientError> {
        let stream = self.connect().await?;
        let (sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .map_err(|cause| self.broken(&cause))?;
        // The task ends with the connection, and its errors surface in the response.
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    async fn exchange(
        &self,
        sender: &mut Sender,
        request: request::Builder,
        body: impl Into<Body>,
    ) -> Result<Response<Incoming>, ClientError> {
        // A daemon of protocol 1 would carry the request out before its response shows the mismatch.
        if request.method_ref() != Some(&Method::GET) && !HAS_MATCHED.load(Ordering::Relaxed) {
            let probe = Request::get(MODE.path);
            let mode = self.round_trip(sender, probe, Body::empty()).await?;
            self.whole(mode.into_body()).await?;
            sender.ready().await.map_err(|cause| self.broken(&cause))?;
        }
        self.round_trip(sender, request, body.into()).await
    }

    async fn round_trip(
        &self,
        sender: &mut Sender,
        request: request::Builder,
        body: Body,
    ) -> Result<Response<Incoming>, ClientError> {
        let request = request
            .header(header::HOST, "overlane")
            // This client has no time limit that the wait could exceed.
            .header(ready::READY_HEADER, ready::WAIT)
            .header(header::USER_AGENT, protocol::user_agent())
            .body(body)
            .map_err(|cause| self.broken(&cause))?;
        let answer = sender
            .send_request(request)
            .await
            // A node silently closes a connection from another user's process.
            .map_err(|cause| self.not_ours().unwrap_or_else(|| self.broken(&cause)))?;
        let daemon = protocol::of_daemon(answer.headers());
        HAS_MATCHED.store(daemon == NUMBER, Ordering::Relaxed);
        if daemon != NUMBER {
            return Err(ClientError::Refused(Refusal {
                error: OTHER_PROTOCOL.to_owned(),
                message: protocol::difference(daemon, NUMBER),
                fault: Fault::Usage.into(),
            }));
        }
        if matches!(
            answer.status(),
            StatusCode::OK | StatusCode::SWITCHING_PROTOCOLS
        ) {
            return Ok(answer);
        }
        let refusal: Refusal = self.decode(&self.whole(answer.into_body()).await?)?;
        Err(ClientError::Refused(refusal))
    }

    async fn connect(&self) -> Result<socket::Stream, ClientError> {
        socket::connect(&self.socket)
            .await
            .map_err(|cause| match cause.kind() {
                // No socket, or one that was left by a daemon that was killed.
                ErrorKind::NotFound | ErrorKind::ConnectionRefused => ClientError::NotRunning {
                    home: self.socket.parent().unwrap_or(Path::new(".")).to_owned(),
                },
                ErrorKind::PermissionDenied => ClientError::NotOurs {
                    socket: self.socket.clone(),
                },
                _ => self.broken(&cause),
            })
    }

    /// The error to report if the node belongs to another user.
    fn not_ours(&self) -> Option<ClientError> {
        let overlane_os::Access { owner, mode, .. } = overlane_os::access_at(&self.socket).ok()?;
        let is_for_group = mode & 0o077 == 0o060;
        let own = overlane_os::user();
        (own != overlane_os::ROOT && owner != own && !is_for_group).then(|| ClientError::NotOurs {
            socket: self.socket.clone(),
        })
    }

    /// Returns the body of a response. The future is boxed, so that callers do not compile it again.
    fn fetch(&self, call: UntypedCall) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        Box::pin(async move { self.whole(self.ask(call).await?).await })
    }

    async fn whole(&self, body: Incoming) -> Result<Bytes, ClientError> {
        let bytes = body.collect().await.map_err(|cause| self.broken(&cause))?;
        Ok(bytes.to_bytes())
    }

    fn decode<T: DeserializeOwned>(&self, bytes: &[u8]) -> Result<T, ClientError> {
        decode::json(bytes).map_err(|cause| self.broken(&cause))
    }

    fn broken(&self, cause: &dyn std::error::Error) -> ClientError {
        ClientError::Broken {
            socket: self.socket.clone(),
            cause: cause.to_string(),
        }
    }
}

/// A streaming response with one JSON value per line.
#[derive(Debug)]
pub struct Lines {
    client: Client,
    body: Incoming,
    buffer: Vec<u8>,
    /// Bytes at the start of `buffer` that were returned.
    consumed: usize,
}

impl Lines {
    /// Returns the next value, or `None` at the end of the stream.
    ///
    /// # Errors
    /// [`ClientError::Broken`] if the connection breaks or a line cannot be decoded.
    pub async fn next<T: DeserializeOwned>(&mut self) -> Result<Option<T>, ClientError> {
        loop {
            if let Some(end) = decode::line_end(self.unread()) {
                let line = decode::json(self.consume(end + 1));
                return line.map(Some).map_err(|cause| self.client.broken(&cause));
            }
            if !self.fill().await? {
                return Ok(None);
            }
        }
    }

    /// Returns the raw bytes that the last line announced, or `None` if the stream ends first.
    ///
    /// # Errors
    /// [`ClientError::Broken`] if the connection breaks or `length` exceeds the limit of a line.
    pub async fn next_bytes(&mut self, length: usize) -> Result<Option<&[u8]>, ClientError> {
        while self.unread().len() < length {
            if !self.fill().await? {
                return Ok(None);
            }
        }
        Ok(Some(self.consume(length)))
    }

    fn unread(&self) -> &[u8] {
        self.buffer.get(self.consumed..).unwrap_or_default()
    }

    fn consume(&mut self, length: usize) -> &[u8] {
        let start = self.consumed;
        self.consumed += length;
        self.buffer.get(start..self.consumed).unwrap_or_default()
    }

    /// Reads more of the response. Returns `false` at its end.
    async fn fill(&mut self) -> Result<bool, ClientError> {
        self.buffer.drain(..std::mem::take(&mut self.consumed));
        if self.buffer.len() > LINE_MAX_BYTES {
            let socket = self.client.socket.clone();
            let cause = format!("response line too long (limit {LINE_MAX_BYTES} bytes)");
            return Err(ClientError::Broken { socket, cause });
        }
        let Some(frame) = self.body.frame().await else {
            return Ok(false);
        };
        let frame = frame.map_err(|cause| self.client.broken(&cause))?;
        if let Ok(data) = frame.into_data() {
            self.buffer.extend_from_slice(&data);
        }
        Ok(true)
    }
}

/// An error of a request to the local API.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// No daemon runs on this home.
    #[error("no node is running on {}", home.display())]
    NotRunning {
        /// The home.
        home: PathBuf,
    },
    /// The node belongs to another user.
    #[error("the node at {} belongs to another user and refused the connection", socket.display())]
    NotOurs {
        /// The socket.
        socket: PathBuf,
    },
    /// The connection broke, or the response was invalid.
    #[error("no valid response from the node at {}: {cause}", socket.display())]
    Broken {
        /// The socket.
        socket: PathBuf,
        /// The underlying error.
        cause: String,
    },
    /// The daemon returned an error.
    #[error("{}", .0.message)]
    Refused(Refusal),
}

impl ClientError {
    /// The stable error code, which is the daemon's if it returned the error.
    pub fn code(&self) -> &str {
        match self {
            Self::NotRunning { .. } => ApiCode::NOT_RUNNING,
            Self::NotOurs { .. } => ApiCode::NOT_OURS,
            Self::Broken { .. } => ApiCode::BROKEN,
            Self::Refused(refusal) => &refusal.error,
        }
    }

    /// The error's category.
    pub fn fault(&self) -> Fault {
        match self {
            Self::NotRunning { .. } => ApiCode::NotRunning.fault(),
            Self::NotOurs { .. } => ApiCode::NotOurs.fault(),
            Self::Broken { .. } => ApiCode::Broken.fault(),
            Self::Refused(refusal) => refusal.fault.into(),
        }
    }
}
