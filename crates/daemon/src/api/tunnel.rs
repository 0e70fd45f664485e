//! Carries one stream over an upgraded connection of the local API.
//!
//! A frame is a kind (one byte), a length (three bytes, big-endian) and that many bytes. The frames exist because a
//! socket cannot tell its end from the death of its process. A connection that closes without [`DONE`] has failed.

use std::io;
use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, ORIGIN, UPGRADE};
use axum::response::{IntoResponse, Response};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use overlane_runtime::streams::splice::{Broken, CHUNK_BYTES, both};
use overlane_runtime::streams::{Stream, StreamError};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::error::ApiError;
use super::extract::{Answer, bad_request};
use super::json::Json;
use super::state::{Attachment, Shared};
use super::types::Refusal;

/// The value of the `Upgrade` header, which has the version of the frames.
pub(super) const PROTOCOL: &str = "overlane-stream/1";

const DATA: u8 = 0;
/// The sender has no more data.
const END: u8 = 1;
/// From the daemon: a [`Refusal`] as JSON.
const ERROR: u8 = 2;
/// From the daemon: the other node has all the data, and nothing follows. From the client, after its end: it reads no
/// more data, and waits for that answer.
const DONE: u8 = 3;

/// How long the connection stays open after its last frame.
const LINGER: Duration = Duration::from_secs(2);

type Connection = TokioIo<Upgraded>;

/// A frame of a stream's connection.
#[derive(Debug)]
pub enum TunnelFrame {
    /// The next bytes.
    Data(Vec<u8>),
    /// The other end has no more.
    End,
    /// The stream has failed.
    Error(Refusal),
    /// Both directions are complete.
    Done,
}

/// Reads the frames of a stream's connection.
#[derive(Debug)]
pub struct TunnelReader(BufReader<ReadHalf<Connection>>);

impl TunnelReader {
    /// The next frame.
    ///
    /// # Errors
    /// The connection has closed, or the frame is invalid.
    pub async fn next(&mut self) -> io::Result<TunnelFrame> {
        let [kind, length @ ..] = self.0.read_u32().await?.to_be_bytes();
        let length = length
            .iter()
            .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
        if kind > DONE || length > CHUNK_BYTES {
            let cause = format!(
                "a frame of a stream has the kind {kind} and {length} bytes (limit {CHUNK_BYTES})"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
        }
        let mut body = vec![0; length];
        self.0.read_exact(&mut body).await?;
        Ok(match kind {
            DATA => TunnelFrame::Data(body),
            END => TunnelFrame::End,
            ERROR => TunnelFrame::Error(serde_json::from_slice(&body)?),
            _ => TunnelFrame::Done,
        })
    }
}

/// Writes the frames of a stream's connection. A cancelled call leaves its frame for the next one to complete.
#[derive(Debug)]
pub struct TunnelWriter {
    output: WriteHalf<Connection>,
    frame: Vec<u8>,
    written: usize,
}

impl TunnelWriter {
    async fn flush(&mut self) -> io::Result<()> {
        while let Some(rest @ [_, ..]) = self.frame.get(self.written..) {
            match self.output.write(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => self.written += count,
            }
        }
        Ok(())
    }

    async fn send(&mut self, kind: u8, body: &[u8]) -> io::Result<()> {
        self.flush().await?;
        self.frame.clear();
        self.written = 0;
        let head = u32::from(kind) << 24 | body.len() as u32;
        self.frame.extend(head.to_be_bytes());
        self.frame.extend(body);
        self.flush().await
    }

    /// Sends all that `source` yields, and then the end.
    ///
    /// # Errors
    /// `source` or the connection has failed.
    pub async fn send_all(&mut self, mut source: impl AsyncRead + Unpin) -> Result<(), Broken> {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let count = source.read(&mut buffer).await.map_err(Broken::Read)?;
            let kind = if count == 0 { END } else { DATA };
            let body = buffer.get(..count).unwrap_or_default();
            self.send(kind, body).await.map_err(Broken::Write)?;
            if kind == END {
                return Ok(());
            }
        }
    }
}

pub(super) fn split(connection: Upgraded) -> (TunnelReader, TunnelWriter) {
    let halves = tokio::io::split(TokioIo::new(connection));
    let writer = TunnelWriter {
        output: halves.1,
        frame: Vec::new(),
        written: 0,
    };
    (TunnelReader(BufReader::new(halves.0)), writer)
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct ConnectParams {
    /// The member, by name or DID.
    peer: String,
    /// The port that it exposes.
    port: u16,
}

/// The member that a stream would lead to.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ConnectReport {
    /// Its DID.
    pub peer: String,
}

pub(super) async fn open_stream(
    daemon: Shared,
    params: ConnectParams,
    mut request: Request,
) -> Answer<Response> {
    // This also refuses the pages that `api.origins` allows.
    if request.headers().contains_key(ORIGIN) {
        daemon.refusals.count(&ApiError::OriginNotAllowed);
        return Err(ApiError::OriginNotAllowed);
    }
    let streams = daemon.node.streams();
    let peer = streams.resolve(&params.peer).await?;
    let Some(protocol) = request.headers().get(UPGRADE) else {
        let peer = peer.to_string();
        return Ok(Json(ConnectReport { peer }).into_response());
    };
    if protocol != PROTOCOL {
        return Err(bad_request(format!(
            "this route upgrades only to `{PROTOCOL}`"
        )));
    }
    let permit = daemon.capacity.admit_stream()?;
    let attachment = daemon.attachments.hold().ok_or(ApiError::Stopping)?;
    let stream = streams.open(peer, params.port).await?;
    let upgrade = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        if let Ok(connection) = upgrade.await {
            serve(stream, connection, attachment).await;
        }
        drop(permit);
    });
    let headers = [(CONNECTION, "upgrade"), (UPGRADE, PROTOCOL)];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

/// The attachment keeps an on-demand daemon running until the stream ends. The member thus gets an ended upload even if
/// its client has exited.
async fn serve(stream: Stream, connection: Upgraded, attachment: Attachment) {
    let (mut reader, mut writer) = split(connection);
    let has_sent_all = Notify::new();
    let mut is_client_done = false;
    let up = async {
        let received = receive_all(&mut reader, &stream).await;
        if matches!(received, Err(Broken::Write(_))) {
            // A client that cannot write may never read what the member has completed.
            let mut sink = tokio::io::sink();
            tokio::select! {
                () = has_sent_all.notified() => {}
                _ = tokio::io::copy(&mut reader.0, &mut sink) => {}
            }
        }
        received?;
        // A client that closes now has stopped reading, which a silent member would never show.
        tokio::select! {
            biased;
            () = has_sent_all.notified() => Ok(()),
            frame = reader.next() => {
                is_client_done = matches!(frame, Ok(TunnelFrame::Done));
                Err(Broken::Read(io::ErrorKind::UnexpectedEof.into()))
            }
        }
    };
    let down = async {
        let sent = writer.send_all(&stream).await;
        has_sent_all.notify_one();
        sent
    };
    let ended = both(&stream, up, down).await;
    drop((stream, attachment));
    let refusal = ended.err().filter(|_| !is_client_done).map(|error| {
        match error.downcast::<StreamError>() {
            Ok(error) => Refusal::of(&error),
            Err(error) => Refusal::of(&bad_request(error.to_string())),
        }
    });
    let last = async {
        let sent = match refusal {
            Some(refusal) => writer.send(ERROR, &serde_json::to_vec(&refusal)?).await,
            None => writer.send(DONE, &[]).await,
        };
        // Closing with unread input would reset the connection, and the client could miss that frame.
        sleep(LINGER).await;
        sent
    };
    let mut sink = tokio::io::sink();
    // The client may read slowly, or write before it reads. It closes once it has the last frame.
    tokio::select! {
        biased;
        _ = last => {}
        _ = tokio::io::copy(&mut reader.0, &mut sink) => {}
    }
}

/// Writes the client's data to the stream, up to and including its end.
async fn receive_all(reader: &mut TunnelReader, mut stream: &Stream) -> Result<(), Broken> {
    loop {
        match reader.next().await.map_err(Broken::Read)? {
            TunnelFrame::Data(bytes) => stream.write_all(&bytes).await.map_err(Broken::Write)?,
            TunnelFrame::End => return stream.shutdown().await.map_err(Broken::Write),
            TunnelFrame::Error(_) | TunnelFrame::Done => {
                return Err(Broken::Read(io::Error::other(
                    "a client sends only data before its end",
                )));
            }
        }
    }
}
