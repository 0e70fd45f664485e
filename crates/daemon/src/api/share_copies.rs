//! Shares content that the daemon cannot read, from a copy that the caller uploads into the home.
//!
//! Each copy is in a directory of its own below `HOME/shares`, and is deleted once no live
//! reference points into that.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use axum::body::Body;
use futures_util::StreamExt;
use overlane_runtime::share::{self, About, Download, NAME_MAX_BYTES, ShareError};
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use super::error::ApiError;
use super::extract::{Answer, bad_request};
use super::references::{SharedContent, offer};
use super::state::Shared;
use crate::home::HomeError;

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub(super) struct CopyParams {
    /// The name, without a directory. A folder's ends with `/`.
    name: String,
    /// The size of the body in bytes.
    size: u64,
    /// The BLAKE3 hash of the body, in hexadecimal.
    hash: String,
    /// Whether fetched copies may be readable by other users. By default they are private.
    #[serde(default)]
    public: bool,
}

impl CopyParams {
    fn into_about(self) -> Result<About, ApiError> {
        let Self { name, size, .. } = self;
        let stem = name.strip_suffix('/').unwrap_or(&name);
        if Path::new(stem).file_name() != Some(OsStr::new(stem)) || name.len() > NAME_MAX_BYTES {
            return Err(bad_request("name must be a file name, without a directory"));
        }
        let mut hash = [0; 32];
        hex::decode_to_slice(self.hash, &mut hash)
            .map_err(|_| bad_request("hash must be 64 hexadecimal digits"))?;
        Ok(About {
            name,
            size,
            hash,
            is_public: self.public,
        })
    }
}

pub(super) async fn share_copy(
    daemon: Shared,
    params: CopyParams,
    body: Body,
) -> Answer<SharedContent> {
    let about = params.into_about()?;
    daemon.home.check_held()?;
    share::check_room(&daemon.home, about.size)?;
    let mut id = [0; 16];
    getrandom::fill(&mut id).map_err(|cause| HomeError::Random {
        cause: cause.to_string(),
    })?;
    let id = OsString::from(hex::encode(id));
    // A task of its own cleans up even if the caller disconnects.
    let task = tokio::spawn(async move {
        daemon.uploads.lock().insert(id.clone());
        let shared = async {
            let path = receive(daemon.home.shares_path().join(&id), about, body).await?;
            offer(&daemon.node, path.display().to_string(), Some(true)).await
        };
        let shared = shared.await;
        daemon.uploads.lock().remove(&id);
        if shared.is_err() {
            daemon.sweep_copies().await;
        }
        shared
    });
    task.await.map_err(|_| ApiError::Stopping)?
}

/// Writes the body durably into `dir`, and returns its path.
async fn receive(dir: PathBuf, about: About, body: Body) -> Result<PathBuf, ApiError> {
    let runtime = Handle::current();
    let written = spawn_blocking(move || {
        let mut body = body.into_data_stream();
        let mut chunks = std::iter::from_fn(|| runtime.block_on(body.next())?.ok()).fuse();
        let mut write = || -> Result<PathBuf, ApiError> {
            overlane_home::files::private_dir(&dir)?;
            let path: PathBuf = dir.join(&about.name).components().collect();
            let mut download = Download::open(&path, &about)?;
            chunks.try_for_each(|chunk| download.write(&chunk))?;
            download.finish()?;
            Ok(path)
        };
        let written = write();
        // A caller that is cut off while it sends may miss the error.
        chunks.for_each(drop);
        written
    });
    match written.await.map_err(|_| ApiError::Stopping)? {
        Err(ApiError::Share(ShareError::WrongHash { .. } | ShareError::NotAFile { .. })) => {
            Err(bad_request("the body does not match its size and hash"))
        }
        Err(ApiError::Share(ShareError::BadManifest(cause))) => {
            Err(bad_request(format!("the body is not a folder: {cause}")))
        }
        written => written,
    }
}
