//! Checks that a path in a request means the same to the daemon as to its caller.
//!
//! A service manager can give the daemon its own `/tmp` and hide other directories. A backup there
//! would be lost, and a share would serve another file.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use axum::extract::connect_info::ConnectInfo;

use super::error::ApiError;
use super::extract::{Incoming, Input};

/// The directory that the daemon was started in, once it has left it.
static STARTED_IN: OnceLock<PathBuf> = OnceLock::new();

/// Changes to the root directory, so that the process keeps no volume busy. Callers in the former
/// working directory can still give relative paths.
#[doc(hidden)]
pub fn leave_working_directory() {
    let former = std::env::current_dir();
    if let (Ok(()), Ok(former)) = (std::env::set_current_dir("/"), former) {
        let _ = STARTED_IN.set(former);
    }
}

/// The process that made a request. It is unknown on TCP, and in another PID namespace.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Caller {
    pub(super) pid: Option<i32>,
}

impl Input for Caller {
    type Value = Self;

    fn parse(Incoming { parts, .. }: &mut Incoming) -> Result<Self, ApiError> {
        let known = parts.extensions.get::<ConnectInfo<Self>>();
        Ok(known.map(|it| it.0).unwrap_or_default())
    }
}

impl Caller {
    /// Makes a path absolute if it is relative to the directory that the daemon has left. Blocks.
    pub(super) fn locate(self, path: &Path) -> PathBuf {
        let former = STARTED_IN.get();
        let shared = former.filter(|former| self.same_directory("cwd", former).is_some());
        shared.map_or_else(|| path.to_owned(), |former| former.join(path))
    }

    /// Refuses a path that is known to lead the caller elsewhere. It need not exist. Blocks.
    pub(super) fn check_path(self, path: &Path) -> Result<(), ApiError> {
        let text = || path.display().to_string();
        if path.is_relative() && self.same_directory("cwd", ".").is_none() {
            return Err(ApiError::RelativePath { path: text() });
        }
        let Ok(path) = std::path::absolute(path) else {
            return Ok(());
        };
        // Below /proc/PID/root, an absolute link would lead back to the daemon's own view.
        let resolved = path.ancestors().find_map(|it| {
            let rest = path.strip_prefix(it).ok()?;
            Some(it.canonicalize().ok()?.join(rest).components().collect())
        });
        let resolved: PathBuf = resolved.unwrap_or_else(|| path.clone());
        // A caller with another root, as in a container, can only mean the daemon's paths.
        let differs = match self.same_directory("root", "/") {
            Some(root) => [&path, &resolved].iter().any(|it| differs_below(&root, it)),
            None => fs::read_to_string("/proc/self/mountinfo")
                .is_ok_and(|mounts| is_in_private_tmp(&mounts, &resolved)),
        };
        match differs {
            true => Err(ApiError::PrivatePath { path: text() }),
            false => Ok(()),
        }
    }

    /// The caller's `link` in `/proc`, if it is visible and leads to the directory `own`.
    fn same_directory(self, link: &str, own: impl AsRef<Path>) -> Option<PathBuf> {
        let link = PathBuf::from(format!("/proc/{}/{link}", self.pid?));
        (inode(&link)? == inode(own.as_ref())?).then_some(link)
    }
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    Some(overlane_os::file_id_at(path, &fs::metadata(path).ok()?))
}

/// Compares the longest part of `path` that exists here or below `root`.
fn differs_below(root: &Path, path: &Path) -> bool {
    let both = |it: &Path| Some((inode(it), inode(&root.join(it.strip_prefix("/").ok()?))));
    let mut inodes = path.ancestors().filter_map(both);
    let longest = inodes.find(|it| *it != (None, None));
    longest.is_some_and(|(own, theirs)| own != theirs)
}

/// Whether systemd's `PrivateTmp` covers `path`. The packaged unit also hides the caller's process.
fn is_in_private_tmp(mountinfo: &str, path: &Path) -> bool {
    let mounts = mountinfo.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(3);
        fields.next().zip(fields.next())
    });
    // Of several mounts on one directory, the last is visible.
    let covering = mounts.filter(|(_, at)| path.starts_with(at));
    let innermost = covering.max_by_key(|(_, at)| at.len());
    innermost.is_some_and(|(source, _)| source.contains("/systemd-private-"))
}
