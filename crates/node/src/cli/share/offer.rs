//! Has the node share the file or folder that a path names in this process.
//!
//! The daemon may be unable to read the path, or find other files there. It then gets a copy.

use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use axum::body::Body;
use overlane_core::Fault;
use overlane_daemon::api::{Client, ShareRequest, SharedContent, operations as op};
use overlane_node::home::Home;
use overlane_node::share::{self, Content};

use crate::cli::output::{Failure, Output, notice};
use crate::cli::progress::{Progress, QUICK};

const UPLOAD_PART_BYTES: usize = 256 << 10;

pub(super) async fn offer(
    home: &Home,
    path: String,
    copies: bool,
    output: &Output,
) -> Result<SharedContent, Failure> {
    let (client, asked) = (Client::of(home), ShareRequest { path });
    let path = Path::new(&asked.path);
    if copies {
        // Hashing can take long, so a stopped node is reported first.
        let _: serde::de::IgnoredAny = client
            .send(op::STATUS.call().decode_as())
            .await
            .map_err(|error| Failure::of_daemon(&error))?;
        let original = path.to_owned();
        let content = hashing(
            path,
            tokio::task::spawn_blocking(move || Content::open(&original)),
        )
        .await;
        let content = content
            .map_err(|cause| Failure::new("share/unreadable", Fault::Usage, cause.to_string()))?;
        return upload(home, &client, content?, output).await;
    }
    let call = op::SHARE
        .with(&asked)
        .param("identity", share::identity(path)?);
    let answer: Result<SharedContent, _> = hashing(path, client.send(call)).await;
    match answer {
        Err(error) if error.code() == "api/private_path" => {
            upload(home, &client, Content::open(path)?, output).await
        }
        answer => answer.map_err(|error| Failure::of_daemon(&error)),
    }
}

/// Announces the hashing of `path`, unless it is quick.
async fn hashing<T>(path: &Path, work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    if let Ok(result) = tokio::time::timeout(QUICK, &mut work).await {
        return result;
    }
    notice(format_args!("Hashing {} ...", path.display()));
    work.await
}

async fn upload(
    home: &Home,
    client: &Client,
    content: Content,
    output: &Output,
) -> Result<SharedContent, Failure> {
    let (about, summary) = (content.about().clone(), content.summary());
    share::check_room(home, about.size)?;
    let call = op::SHARE_COPY
        .call()
        .param("name", &about.name)
        .param("size", about.size)
        .param("public", about.is_public)
        .param("hash", hex::encode(about.hash));
    let progress = Progress::new(Some(about.size), 0, output);
    // The connection reports a failed read only as a broken request.
    let unreadable = Arc::new(OnceLock::new());
    let failed = Arc::clone(&unreadable);
    let parts = (0..about.size).step_by(UPLOAD_PART_BYTES).map(move |at| {
        let part = content.read(at, UPLOAD_PART_BYTES);
        let part = part.inspect(|part| progress.advance(part.len()));
        part.map_err(|error| io::Error::other(failed.get_or_init(|| error).clone()))
    });
    let body = Body::from_stream(futures_util::stream::iter(parts));
    let shared = client.post_stream(call, body).await;
    let mut shared: SharedContent = shared.map_err(|error| match unreadable.get() {
        Some(error) => error.clone().into(),
        None => Failure::of_daemon(&error),
    })?;
    // The node has seen only the copy.
    shared.skipped = summary.map(|summary| summary.skipped);
    Ok(shared)
}
