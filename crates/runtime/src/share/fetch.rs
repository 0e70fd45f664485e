//! Fetches a shared file.

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Coded, Did};
use overlane_peer::refs::files::{About, Note, Wanted};
use tokio::time::{Duration, Instant, sleep, timeout};

use super::ShareError;
use super::parts::parts;
use crate::node::Node;
use crate::refs::{
    CallError, Reason, RedeemError, Ref, RefState, ReferenceError, Reply, Ticket, Token,
};

/// How long a file of at least [`DIRECT_MIN_BYTES`] waits for a link through NATs, before it takes the relays.
const DIRECT_WAIT: Duration = Duration::from_secs(3);
const DIRECT_MIN_BYTES: u64 = 1 << 20;

/// The same for a known ticket. The command opens each download twice, and must not wait twice.
const DIRECT_WAIT_AGAIN: Duration = Duration::from_millis(200);

/// How often a download checks that the overlay has removed neither node.
const REMOVAL_CHECK: Duration = Duration::from_secs(2);

/// The errors of an owner that is offline, falling asleep, stopping or starting. Another node may have its address, as
/// every laptop has 127.0.0.1.
const ABSENCE_CODES: [&str; 8] = [
    "refs/unreachable",
    "link/unreachable",
    "refs/other_node",
    "refs/no_answer",
    "link/not_opened",
    "link/handshake_timeout",
    "link/transport_ended",
    "link/shutting_down",
];

/// The delay between two attempts to open the share of an absent owner.
const ABSENCE_RETRY: Duration = Duration::from_secs(2);

/// A download. Its reference is stored, so that it can be resumed and a revocation is noticed.
#[derive(Debug)]
pub struct Fetch {
    pub(super) node: Node,
    file: Ref,
    token: Token,
    about: About,
    from: Did,
    url: Option<String>,
}

impl Fetch {
    /// Opens the file of a ticket, reusing a stored reference if there is one.
    ///
    /// # Errors
    /// [`ShareError`]
    pub async fn of(node: &Node, ticket: &Ticket) -> Result<Self, ShareError> {
        let digest = overlane_peer::refs::ticket_digest(&ticket.secret());
        let known = kept(node, digest).await?;
        let wait = known.as_ref().map_or(DIRECT_WAIT, |_| DIRECT_WAIT_AGAIN);
        let (file, token, about) = match known {
            Some(kept) => kept,
            None => redeem(node, ticket, digest).await?,
        };
        if about.size >= DIRECT_MIN_BYTES {
            try_direct_link(node, ticket.peer, wait).await;
        }
        Ok(Self {
            node: node.unowned(),
            file,
            token,
            about,
            from: ticket.peer,
            url: ticket.url.clone(),
        })
    }

    /// Like [`of`](Self::of), but tries again for `wait` while the owner is offline.
    ///
    /// # Errors
    /// Those of [`of`](Self::of), and `refs/unreachable` if an attempt fails after that time.
    pub async fn when_online(
        node: &Node,
        ticket: &Ticket,
        wait: Duration,
    ) -> Result<Self, ShareError> {
        let started = Instant::now();
        loop {
            match Self::of(node, ticket).await {
                Err(error) if ABSENCE_CODES.contains(&error.code()) => {}
                opened => return opened,
            }
            if started.elapsed() >= wait {
                return Err(ReferenceError::Unreachable { peer: ticket.peer }.into());
            }
            if timeout(ABSENCE_RETRY, node.ended()).await.is_ok() {
                return Err(ReferenceError::Closed.into());
            }
        }
    }

    /// The file's metadata.
    pub fn about(&self) -> &About {
        &self.about
    }

    /// The token of its stored reference.
    pub fn token(&self) -> Token {
        self.token
    }

    /// The node that shares it.
    pub fn from(&self) -> Did {
        self.from
    }

    /// Streams the file's blocks in order, starting at byte `at`. While the stream is read, a lost
    /// link is redialled, and the transfer continues even after the other node restarts.
    ///
    /// # Cancel safety
    /// The stream keeps its progress when a wait for its next block is cancelled.
    pub fn parts(self, at: u64) -> impl Stream<Item = Result<(u64, Bytes), ShareError>> + Send {
        let file = (self.from, self.file);
        let parts = parts(self.node.clone(), file, at, self.about.size);
        let linked = stay_linked(self.node.clone(), self.from, self.url.clone());
        // The second stream only redials. It yields only a removal or a refusal, and ends with the first.
        stream::select(
            parts.map(Some).chain(stream::once(async { None })),
            stream::once(linked),
        )
        .take_while(|part| std::future::ready(part.is_some()))
        .filter_map(std::future::ready)
    }
}

/// Signals through the overlay, because the ticket's address may be a private one that never answers.
async fn try_direct_link(node: &Node, peer: Did, wait: Duration) {
    if !node.has_link_to(peer).await && node.inspect().interfaces().can_cross_nat() {
        // The dial continues after the timeout.
        let _ = timeout(wait, node.link_to(peer)).await;
    }
}

/// The reference stored by an earlier fetch of this ticket, if it is still usable.
async fn kept(node: &Node, digest: [u8; 32]) -> Result<Option<(Ref, Token, About)>, ShareError> {
    for kept in node.refs().kept().await? {
        if let Some(Note::Fetched { ticket, about, .. }) = Note::read(&kept.note)
            && ticket == digest
        {
            match kept.state {
                RefState::Live => {
                    let file = node.refs().restore(kept.id).await?;
                    return Ok(Some((file, kept.id, about)));
                }
                // Only the connection was lost, so the ticket can be redeemed again.
                RefState::Broken(why) if why.reason == Reason::DISCONNECTED => {
                    node.refs().forget(kept.id).await?;
                }
                RefState::Revoked(why) | RefState::Broken(why) => {
                    return Err(CallError::Broken(why).into());
                }
            }
        }
    }
    Ok(None)
}

async fn redeem(
    node: &Node,
    ticket: &Ticket,
    digest: [u8; 32],
) -> Result<(Ref, Token, About), ShareError> {
    let file = node.redeem_once(ticket, true).await?;
    let Reply { bytes, .. } = file.send(to_vec(&Wanted::About), &[]).await?.await?;
    let about: About = from_slice(&bytes).map_err(|_| ShareError::NotAFile {
        what: "it returned no valid file metadata",
    })?;
    let note = Note::Fetched {
        from: ticket.peer,
        ticket: digest,
        about: about.clone(),
    };
    let token = file.token(&note.to_bytes()).await?;
    Ok((file, token, about))
}

/// Dials a node whenever it is not linked, until either is removed, or it refuses a visit.
async fn stay_linked(
    node: Node,
    peer: Did,
    url: Option<String>,
) -> Option<Result<(u64, Bytes), ShareError>> {
    let removed = async {
        loop {
            sleep(REMOVAL_CHECK).await;
            if let Some(error) = node.members().removal(peer) {
                return RedeemError::Node(error).into();
            }
        }
    };
    tokio::select! {
        error = removed => Some(Err(error)),
        Some(refusal) = node.keep_dialling(peer, url.as_deref()) => Some(Err(refusal.into())),
    }
}
