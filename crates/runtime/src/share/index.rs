//! Records what a shared folder contained, so that its ticket outlives changes to anything else.
//!
//! An index is a file in the home: `[1, head of the stream, [[modified_ns, hash], …]]`, with one pair
//! for each file that is not empty. It is only an aid: [`Listing::recover`] works without it, but
//! cannot name a changed file.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use overlane_core::manifest::{EntryKind, Manifest};
use overlane_core::wire::cbor::{Reader, Writer};
use overlane_home::files;
use tokio::task::spawn_blocking;

use super::folder::{FileHash, Listing};
use super::stamp::{Stamp, Unavailable, Unservable};
use super::{About, Note};
use crate::node::Node;
use crate::refs::RefState;

const VERSION: u64 = 1;

/// The contents of a folder when it was shared.
pub(super) struct Index {
    manifest: Manifest,
    files: Vec<FileHash>,
}

impl Index {
    pub(super) fn encode(head: &[u8], files: &[FileHash]) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.array(3).uint(VERSION).bytes(head).array(files.len());
        for (modified_ns, hash) in files {
            writer.array(2).uint(*modified_ns).bytes(hash);
        }
        writer.into_bytes()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        reader.expect_array(3).ok()?;
        reader.uint().ok().filter(|version| *version == VERSION)?;
        let manifest = Manifest::from_head(reader.bytes().ok()?).ok()?;
        let count = manifest.entries().iter().filter(|it| it.size > 0).count();
        reader.expect_array(count).ok()?;
        let mut files = Vec::with_capacity(count);
        for _ in 0..count {
            reader.expect_array(2).ok()?;
            files.push((reader.uint().ok()?, reader.byte_array().ok()?));
        }
        reader.finish().ok().map(|()| Self { manifest, files })
    }

    /// Finds the shared files below `root`. Reads only those whose modification time has changed.
    pub(super) fn resolve(&self, root: &Path) -> Result<Listing, Unservable> {
        let (mut files, mut stamps) = (self.files.iter(), Vec::new());
        // A directory is checked before its contents, so no link is followed.
        for entry in self.manifest.entries() {
            let name = &overlane_os::path_from_bytes(&entry.path);
            let path = root.join(name);
            let mut check = || -> Result<Stamp, Unavailable> {
                let metadata = fs::symlink_metadata(&path)?;
                let stamp = Stamp::of(&path, &metadata);
                let same = match entry.kind {
                    EntryKind::Directory => metadata.is_dir(),
                    _ if !metadata.is_file() || stamp.size != entry.size => false,
                    _ if entry.size == 0 => true,
                    _ => files
                        .next()
                        .is_some_and(|it| stamp.holds(&path, it.0, &it.1)),
                };
                same.then_some(stamp).ok_or(Unavailable::Changed)
            };
            stamps.push(check().map_err(|why| Unservable::entry(why, name))?);
        }
        Listing::new(root, &self.manifest, stamps).map_err(|_| Unavailable::Changed.into())
    }
}

/// The directory of a node's indexes. A node without a home has none.
#[derive(Debug, Clone, Default)]
#[doc(hidden)]
pub struct Indexes(pub(crate) Option<PathBuf>);

impl Indexes {
    pub fn of(node: &Node) -> Self {
        Self(node.parts().refs.share_indexes.get().cloned())
    }

    /// Deletes the indexes that no live share needs.
    pub async fn prune(node: &Node) {
        let Self(Some(dir)) = Self::of(node) else {
            return;
        };
        // An index is written after its reference, so it is listed before the references are.
        let listed = spawn_blocking(move || fs::read_dir(dir).map(|it| it.flatten().collect()));
        let mut stored: Vec<fs::DirEntry> = match listed.await {
            Ok(Ok(stored)) => stored,
            _ => return,
        };
        let Ok(kept) = node.refs().kept().await else {
            return;
        };
        let live = kept.iter().filter(|it| it.state == RefState::Live);
        let used: BTreeSet<_> = live
            .filter_map(|it| match Note::read(&it.note)? {
                Note::Shared {
                    modified_ns, about, ..
                } => Some(file_name(&about, modified_ns)),
                Note::Fetched { .. } => None,
            })
            .collect();
        stored.retain(|index| {
            is_index_name(&index.file_name()) && !used.contains(&index.file_name())
        });
        // A failure leaves a small file for the next call.
        let _ = spawn_blocking(move || stored.iter().try_for_each(|it| fs::remove_file(it.path())))
            .await;
    }

    pub(super) fn load(&self, about: &About, fingerprint: u64) -> Option<Index> {
        Index::decode(&fs::read(self.0.as_ref()?.join(file_name(about, fingerprint))).ok()?)
    }

    /// Stores an encoded index. An incomplete file does not decode, so it is written in place.
    pub(super) fn store(&self, note: &Note, index: &[u8]) -> io::Result<()> {
        let (
            Some(dir),
            Note::Shared {
                modified_ns, about, ..
            },
        ) = (&self.0, note)
        else {
            return Ok(());
        };
        if self.load(about, *modified_ns).is_some() {
            return Ok(());
        }
        files::private_dir(dir).map_err(io::Error::other)?;
        let mut file = File::create(dir.join(file_name(about, *modified_ns)))?;
        file.write_all(index)?;
        overlane_os::flush_file(&file)
    }
}

/// Any other file in the directory is the user's.
fn is_index_name(name: &std::ffi::OsStr) -> bool {
    let hash = name.to_str().and_then(|name| name.split_once('-'));
    hash.is_some_and(|(hash, _)| hex::decode_to_slice(hash, &mut [0; 32]).is_ok())
}

fn file_name(about: &About, fingerprint: u64) -> OsString {
    format!("{}-{fingerprint:016x}", hex::encode(about.hash)).into()
}
