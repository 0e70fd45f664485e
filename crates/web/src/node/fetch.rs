//! Fetches a file that another node shares.

use std::collections::VecDeque;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Did, Fault};
use overlane_peer::membership::TicketDial;
use overlane_peer::refs::files::{About, PART_BYTES, PARTS_AHEAD, Wanted};
use overlane_peer::refs::{Ask, ReferenceError, Ticket};

use super::Node;
use super::peers::Dialled;
use super::references::Ref;
use crate::error::{Error, Result};
use crate::link::platform::{race, sleep};

/// The delay before each ping through relays. The first gives a direct link a head start.
const PING_DELAY_MS: u64 = 700;

/// A download. Its calls are stored, so it continues when the owner is back after a restart.
pub(crate) struct Fetch {
    node: Node,
    pub(crate) about: About,
    pub(crate) from: Did,
    file: Ref,
    /// The responses to the parts that were requested, in order.
    ahead: VecDeque<LocalBoxFuture<'static, Result<Bytes>>>,
    requested_bytes: u64,
    hasher: blake3::Hasher,
    /// A fetch that failed must never continue behind the missing part.
    failure: Option<Error>,
    _link: Option<Dialled>,
    /// Lets that link, and its redials, be a visit.
    _dial: Option<TicketDial>,
}

impl Node {
    pub(crate) async fn fetch(&self, ticket: Ticket) -> Result<Fetch> {
        let from = ticket.peer;
        if from == self.identity().key().did() {
            return Err(ReferenceError::ToItself { did: from }.into());
        }
        let url = ticket.url.as_deref();
        let dial = url.and_then(|url| self.links.dial_for_ticket(url, from));
        let link = self.reach(from, url).await?;
        let (_, file) = self.call(Ask::Redeem(from, ticket.secret())).await??;
        let file = file.ok_or_else(|| not_a_file("it returned no reference"))?;
        let (about, _) = self.call(request(&file, Wanted::About)).await??;
        let about: About = from_slice(&about).map_err(|_| not_a_file("its metadata is invalid"))?;
        if about.is_folder() {
            let message = "the ticket leads to a folder, which a tab cannot fetch: \
                           use `overlane fetch`, or share an archive";
            return Err(Error::usage("share/not_a_file", message));
        }
        Ok(Fetch {
            node: self.clone(),
            about,
            from,
            file,
            ahead: VecDeque::new(),
            requested_bytes: 0,
            hasher: blake3::Hasher::new(),
            failure: None,
            _link: link,
            _dial: dial,
        })
    }

    /// Waits until `owner` is linked or answers through relays.
    async fn reach(&self, owner: Did, url: Option<&str>) -> Result<Option<Dialled>> {
        if !self.links.is_linked(owner) {
            // The link that is opening may lead to the owner.
            self.opened().await?;
        }
        // The link may exist only for another fetch, which closes it when it ends.
        if self.links.is_linked(owner) {
            return Ok(self.share_link(owner));
        }
        let direct = async {
            // The address's error is the one reported, as the user can act on it.
            let error = match url {
                Some(url) => match self.dial(url).await {
                    Ok(link) if link.joined.peer == owner => return Ok(Some(link)),
                    Ok(link) => other_node(owner, link.joined.peer),
                    Err(error) => error,
                },
                None => ReferenceError::Unreachable { peer: owner }.into(),
            };
            let is_reached = self.links.link_to(owner).await.is_ok() || self.ping(owner).await?;
            if is_reached {
                return Ok(None);
            }
            // The server between the two may be restarting.
            self.redialled().await?;
            self.links
                .is_linked(owner)
                .then(|| self.share_link(owner))
                .ok_or(error)
        };
        let relayed = async {
            loop {
                sleep(PING_DELAY_MS).await;
                if self.ping(owner).await? {
                    return Ok(None);
                }
            }
        };
        race(direct, relayed).await
    }
}

impl Fetch {
    /// The next part, or `None` once the whole file has matched its hash. Dropping the future loses nothing.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>> {
        if let Some(failure) = &self.failure {
            return Err(failure.clone());
        }
        while self.ahead.len() < PARTS_AHEAD && self.requested_bytes < self.about.size {
            self.request_part();
        }
        let Some(part) = self.ahead.front_mut() else {
            return self.check_hash().map(|()| None);
        };
        let part = part.await;
        self.ahead.pop_front();
        match &part {
            Ok(part) => drop(self.hasher.update(part)),
            Err(error) => self.failure = Some(error.clone()),
        }
        part.map(Some)
    }

    fn request_part(&mut self) {
        let at = self.requested_bytes;
        let length = (self.about.size - at).min(PART_BYTES as u64);
        self.requested_bytes += length;
        let bytes = u32::try_from(PART_BYTES).unwrap_or(u32::MAX);
        let response = self
            .node
            .call(request(&self.file, Wanted::Part { at, bytes }));
        self.ahead.push_back(Box::pin(async move {
            let (part, _) = response.await??;
            match part.len() as u64 == length {
                true => Ok(part),
                false => Err(not_a_file("it returned a block of the wrong length")),
            }
        }));
    }

    fn check_hash(&self) -> Result {
        if self.hasher.finalize() == self.about.hash {
            return Ok(());
        }
        let hash = hex::encode(self.about.hash);
        let message = format_args!("the fetched data does not match its hash {hash}");
        Err(Error::new(
            "share/wrong_hash",
            Fault::PeerMisbehaved,
            message,
        ))
    }
}

fn request(file: &Ref, wanted: Wanted) -> Ask {
    Ask::Send {
        target: file.local,
        bytes: to_vec(&wanted),
        refs: Vec::new(),
    }
}

fn not_a_file(cause: &str) -> Error {
    let message = format_args!("the ticket does not lead to a file: {cause}");
    Error::new("share/not_a_file", Fault::Rejected, message)
}

fn other_node(wanted: Did, found: Did) -> Error {
    let message =
        format_args!("the ticket was issued by {wanted}, but {found} answers at its address");
    Error::new("refs/other_node", Fault::Unreachable, message)
}
