//! Backups of a running node: written by the daemon, or streamed to a caller that writes them.

use std::path::PathBuf;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures_util::stream::{StreamExt, iter, unfold};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use super::caller::Caller;
use super::error::ApiError;
use super::extract::Answer;
use super::state::{Shared, stopped};
use super::streams::line;
use super::types::{BackupReport, BackupRequest, Nothing, Refusal};
use crate::home::{self, BackupError, Piece};

/// The node's writes wait for the stream, so a caller that reads nothing for this long loses it.
const STALL_MAX: Duration = Duration::from_secs(20);

/// Pieces that wait for the caller.
const PIECES_MAX: usize = 8;

/// A line of the stream from `/v1/backup/stream`. The other variants are those of [`Piece`].
#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum BackupLine {
    Begin {
        version: u32,
        did: Option<String>,
        taken_ms: u64,
    },
    Directory {
        path: String,
    },
    File {
        path: String,
    },
    /// `length` raw bytes follow the line.
    Data {
        length: usize,
    },
    /// The snapshot is complete. Without this line, it is not.
    End,
    Failed(Refusal),
}

impl BackupLine {
    pub const VERSION: u32 = 1;

    fn of(piece: Piece<'_>) -> (Self, Bytes) {
        let line = match piece {
            Piece::Begin { did, taken_ms } => Self::Begin {
                version: Self::VERSION,
                did: did.map(str::to_owned),
                taken_ms,
            },
            Piece::Directory(path) => Self::Directory { path: path.into() },
            Piece::File(path) => Self::File { path: path.into() },
            Piece::Data(data) => {
                let length = data.len();
                return (Self::Data { length }, Bytes::copy_from_slice(data));
            }
        };
        (line, Bytes::new())
    }
}

pub(super) async fn backup(
    daemon: Shared,
    caller: Caller,
    asked: BackupRequest,
) -> Answer<BackupReport> {
    let BackupRequest { path } = asked;
    let to = PathBuf::from(&path);
    if !to.is_absolute() {
        return Err(ApiError::RelativePath { path });
    }
    let copied = spawn_blocking(move || {
        caller.check_path(&to)?;
        let backup = home::backup(&daemon.home, &to, &daemon.store.still)?;
        Ok(BackupReport::of(&backup, &to))
    });
    copied.await.map_err(|_| ApiError::Stopping)?
}

pub(super) async fn stream_backup(daemon: Shared, _: Nothing) -> Result<Response, ApiError> {
    let (sender, mut pieces) = mpsc::channel(PIECES_MAX);
    let runtime = Handle::current();
    spawn_blocking(move || {
        let send = |piece| {
            runtime.block_on(async {
                tokio::select! {
                    sent = sender.send_timeout(piece, STALL_MAX) => sent.is_ok(),
                    () = stopped(daemon.stopping.clone()) => false,
                }
            })
        };
        let sent = home::snapshot(&daemon.home, &daemon.store.still, &mut |piece| {
            let sent = send(Ok(BackupLine::of(piece)));
            sent.then_some(()).ok_or(BackupError::Interrupted)
        });
        if sent == Err(BackupError::Interrupted) {
            return tracing::warn!("a backup was interrupted; writes resume");
        }
        send(sent.map(|()| (BackupLine::End, Bytes::new())));
    });
    let first = pieces.recv().await.ok_or(ApiError::Stopping)??;
    let rest = unfold(pieces, |mut pieces| async move {
        let failed = |error| (BackupLine::Failed(Refusal::of(&error)), Bytes::new());
        Some((pieces.recv().await?.unwrap_or_else(failed), pieces))
    });
    let chunks = iter([first]).chain(rest);
    let chunks = chunks.flat_map(|(head, data)| iter([line(&head), Ok(data)]));
    let kind = [(CONTENT_TYPE, "application/octet-stream")];
    Ok((kind, Body::from_stream(chunks)).into_response())
}
