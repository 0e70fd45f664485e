//! Offers files and folders to other nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_peer::refs::files::{About, Note, RANGE_PARTS_MAX, Wanted};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::index::Indexes;
use super::source::{Inspected, Source};
use super::stamp::{Unavailable, Unservable};
use super::{FolderSummary, PART_BYTES, ShareError};
use crate::node::Node;
use crate::refs::{
    Answer, Blocks, Call, CallError, RefState, ReferenceError, Service, Shared as Handles, Ticket,
    Token,
};

/// A shared file or folder.
#[derive(Debug)]
pub struct Offer {
    /// The number of its reference.
    pub token: Token,
    /// Lets its holder fetch the content. In a team with several members, only a member can.
    pub ticket: Ticket,
    /// Its name, size and hash.
    pub about: About,
}

/// Shares a file or folder until its reference is revoked or dropped, also across restarts.
///
/// # Cancel safety
/// A repeat reads the content anew, so pin the future outside a `select!` loop. A cancelled call may leave a share
/// whose ticket nobody has; [`Refs::kept`](crate::refs::Refs::kept) lists it.
///
/// # Errors
/// The path cannot be read or shared, or a limit of the references is reached.
pub async fn share(node: &Node, path: &Path) -> Result<Offer, ShareError> {
    Ok(share_with_summary(node, path).await?.0)
}

/// Like [`share`], and also says what a folder contains.
///
/// # Errors
/// Those of [`share`].
pub async fn share_with_summary(
    node: &Node,
    path: &Path,
) -> Result<(Offer, Option<FolderSummary>), ShareError> {
    let path = path.to_owned();
    let inspected = spawn_blocking(move || Source::inspect(&path)).await;
    let (note, folder) = inspected.map_err(|_| ReferenceError::Closed)??;
    let secret = node.parts().identity.nonce();
    let (about, bytes) = (note.about().clone(), note.to_bytes_with(&secret));
    let service = Shared::of(note.clone(), &node.parts().refs).ok_or(ReferenceError::Closed)?;
    let token = node.refs().export(service).await?.token(&bytes).await?;
    let summary = folder.as_ref().map(|it| it.summary);
    if let Some(Inspected { index, .. }) = folder {
        let indexes = Indexes::of(node);
        if let Ok(Err(error)) = spawn_blocking(move || indexes.store(&note, &index)).await {
            tracing::warn!(%error, "cannot save the index of a shared folder");
        }
        Indexes::prune(node).await;
    }
    let ticket = node.admit_ticket(token, secret).await?;
    Ok((
        Offer {
            token,
            ticket,
            about,
        },
        summary,
    ))
}

/// The ticket of something that this node shares, with the node's current address.
///
/// Version 0.1.0 did not store its tickets, so each call for one of its shares issues another.
///
/// # Errors
/// The reference is unknown, revoked, or not a share of this node.
pub async fn ticket(node: &Node, token: Token) -> Result<Ticket, ShareError> {
    let number = token.0;
    let kept = node
        .refs()
        .kept()
        .await?
        .into_iter()
        .find(|kept| kept.id == token);
    let kept = kept.ok_or(ReferenceError::NotKept { number })?;
    let Some((Note::Shared { .. }, secret)) = Note::read_with_secret(&kept.note) else {
        return Err(ShareError::NotShared { number });
    };
    Ok(match (kept.state, secret) {
        (RefState::Revoked(why) | RefState::Broken(why), _) => Err(CallError::Broken(why))?,
        (RefState::Live, None) => node.refs().ticket(token).await?,
        // The node stopped in the middle of `share`.
        (RefState::Live, Some(secret)) if kept.tickets == 0 => {
            node.admit_ticket(token, secret).await?
        }
        (RefState::Live, Some(secret)) => node.ticket_with(secret),
    })
}

/// Offers everything again that was shared before this process started, and returns the count.
///
/// # Errors
/// [`ReferenceError`]
pub async fn restore(node: &Node) -> Result<usize, ReferenceError> {
    let mut restored = 0;
    for kept in node.refs().kept().await? {
        let live = kept.own && kept.state == RefState::Live && !kept.attached;
        let note = Note::read(&kept.note).filter(|_| live);
        if let Some(shared) = note.and_then(|note| Shared::of(note, &node.parts().refs)) {
            node.refs().attach(kept.id, shared).await?;
            restored += 1;
        }
    }
    Ok(restored)
}

/// The service of the share that a kept reference's note describes.
pub(crate) fn service_of(note: &[u8], refs: &Handles) -> Option<Arc<dyn Service>> {
    Some(Arc::new(Shared::of(Note::read(note)?, refs)?))
}

/// The service of one file or folder.
#[derive(Clone)]
struct Shared {
    path: PathBuf,
    modified_ns: u64,
    about: About,
    /// Saves listing a folder for every part.
    source: Arc<Mutex<Option<Arc<Source>>>>,
    blocks: Arc<Blocks>,
    indexes: Indexes,
}

impl Shared {
    fn of(note: Note, refs: &Handles) -> Option<Self> {
        let Note::Shared {
            path,
            modified_ns,
            about,
        } = note
        else {
            return None;
        };
        Some(Self {
            path,
            modified_ns,
            about,
            source: Arc::default(),
            blocks: Arc::clone(&refs.blocks),
            indexes: Indexes(refs.share_indexes.get().cloned()),
        })
    }

    fn source(&self, refresh: bool) -> Result<Arc<Source>, Unservable> {
        let mut cached = self.source.lock();
        let source = match cached.take().filter(|_| !refresh) {
            Some(source) => source,
            None => Arc::new(Source::reopen(
                &self.path,
                self.modified_ns,
                &self.about,
                &self.indexes,
            )?),
        };
        Ok(Arc::clone(cached.insert(source)))
    }

    fn answer(&self, wanted: Wanted) -> Result<Vec<u8>, Unservable> {
        let (at, bytes) = match wanted {
            Wanted::About => {
                return self.source(true).map(|_| to_vec(&self.about));
            }
            Wanted::Part { at, bytes } => (
                at,
                usize::try_from(bytes).map_or(PART_BYTES, |it| it.min(PART_BYTES)),
            ),
            Wanted::Range { at, parts, .. } => {
                (at, usize::from(parts.min(RANGE_PARTS_MAX)) * PART_BYTES)
            }
        };
        // The same content may be back under another inode.
        let part = self.source(false)?.read(at, bytes);
        part.or_else(|_| {
            Ok(self
                .source(true)?
                .read(at, bytes)
                .map_err(Unavailable::from)?)
        })
    }
}

#[async_trait]
impl Service for Shared {
    async fn call(&self, call: Call) -> Answer {
        let Ok(wanted) = from_slice(&call.bytes) else {
            return Answer::refuse("unknown request for a shared file");
        };
        let range = match (wanted, call.from) {
            (Wanted::Range { id, .. }, Some(to)) => Some((to, id, self.blocks.turn(to).await)),
            (Wanted::Range { .. }, None) => return Answer::refuse("a range needs a link"),
            _ => None,
        };
        let shared = self.clone();
        match spawn_blocking(move || shared.answer(wanted)).await {
            Ok(Ok(bytes)) => match range {
                Some((to, id, _turn)) => {
                    self.blocks.send(to, id, bytes, PART_BYTES).await;
                    Answer::bytes(Vec::new())
                }
                None => Answer::bytes(bytes),
            },
            Ok(Err(error)) => {
                tracing::warn!(path = %self.path.display(), %error, "cannot serve a shared file");
                Answer::refuse(&format!("the share is unavailable: {error}"))
            }
            Err(_) => Answer::refuse("the node is shutting down"),
        }
    }
}
