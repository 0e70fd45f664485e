//! Joins a network, and remembers whom to dial at the next start.

use futures_channel::oneshot;
use overlane_core::identity::AccountKey;
use overlane_core::overlay::Invitation;
use overlane_core::{Did, Fault};
use overlane_peer::{Ask, AskId};
use overlane_storage_web::now;
use wasm_bindgen_futures::spawn_local;

use super::{Driver, Node};
use crate::error::{Error, Result};
use crate::identity::SavedPeer;
use crate::link::platform::timeout;
use crate::link::{JoinError, Joined, target_of};
use crate::stores::Image;

/// A setting with this prefix and a URL saves that peer. Its value is empty, or [`PEER_VERSION`] and a DID.
const PEER_PREFIX: &str = "peer/";

const PEER_VERSION: u8 = 1;

/// How long a linked node may take to accept this one as a leaf.
const ACCEPT_MS: u64 = 15_000;

/// How long joining a known peer or group waits for the network.
pub(super) const REJOIN_MS: u64 = 2_000;

/// The reasons to stay linked to a URL.
#[derive(Debug, Default)]
pub(super) struct LinkReasons {
    is_saved: bool,
    /// The DID of a saved peer.
    did: Option<Did>,
    dials: usize,
}

/// Keeps a link for as long as it lives.
pub(super) struct Dialled {
    node: Node,
    pub(super) joined: Joined,
}

impl Drop for Dialled {
    fn drop(&mut self) {
        self.node.change_kept(&self.joined.url, |it| it.dials -= 1);
    }
}

pub(super) fn saved(image: &Image) -> Vec<SavedPeer> {
    let peers = image.settings.iter().filter_map(|(name, value)| {
        let did = value.strip_prefix(&[PEER_VERSION]);
        Some(SavedPeer {
            url: name.strip_prefix(PEER_PREFIX)?.to_owned(),
            did: did.and_then(|it| it.try_into().ok()).map(Did),
        })
    });
    peers.collect()
}

impl Driver {
    fn is_linked(&self, peer: Did) -> bool {
        self.host.peer().links().any(|(_, linked)| linked == peer)
    }

    /// Whether `dialled` accepted this node as a leaf, with the code of a refusal. `None` until it has decided.
    fn acceptance(&self, dialled: Did) -> Option<Result<(), &'static str>> {
        if self.host.peer().is_attaching(dialled) {
            return None;
        }
        let status = self.host.peer().leaf_status()?;
        match status.refused.iter().find(|it| it.0 == dialled) {
            Some((_, code)) => Some(Err(code)),
            None => self.is_linked(dialled).then_some(Ok(())),
        }
    }
}

impl Node {
    /// Links to the node of a ticket, an invitation or a URL, and saves it as a peer. It then waits for the
    /// overlay's members and names.
    ///
    /// A page joins at every load, so a saved peer may be offline or full. A new one that is full, or waits for
    /// the ticket's issuer, is saved and redialled, although the call fails.
    pub(crate) async fn join(&self, text: &str) -> Result<(Did, String)> {
        let Some(known) = self.known_peer(text) else {
            return self.dial_and_save(text, false).await;
        };
        // The dial goes on after the wait.
        let (node, text, (reply, joined)) = (self.clone(), text.to_owned(), oneshot::channel());
        spawn_local(async move { drop(reply.send(node.dial_and_save(&text, true).await)) });
        match timeout(REJOIN_MS, joined).await {
            Some(Ok(joined)) => joined,
            _ => Ok(known),
        }
    }

    /// The DID and URL of the saved peer that `text` names.
    fn known_peer(&self, text: &str) -> Option<(Did, String)> {
        let (url, named) = target_of(text)?;
        let saved = self
            .saved_peers()
            .into_iter()
            .find(|peer| peer.url == url)?;
        let did = saved.did.or(named)?;
        // An invitation names its issuer, for which a server may have answered.
        let is_match = named.is_none_or(|named| named == did)
            || (saved.did.is_some() && Invitation::is_invitation(text));
        is_match.then_some((did, url))
    }

    async fn dial_and_save(&self, text: &str, was_saved: bool) -> Result<(Did, String)> {
        let dialled = match self.links.join(text).await {
            Ok(joined) => self.hold(joined),
            Err(error) => return self.join_later(text, error).await,
        };
        let (peer, url) = (dialled.joined.peer, dialled.joined.url.clone());
        let accepted = timeout(ACCEPT_MS, self.until(move |it| it.acceptance(peer))).await;
        let refusal = accepted.unwrap_or(Ok(Err("ring/no_answer")))?.err();
        let refusal = refusal.filter(|it| *it == "leaf/unsupported" || !self.is_saved(&url));
        let has_left = was_saved && !self.is_saved(&url);
        if matches!(refusal, None | Some("leaf/full")) && !has_left {
            self.save_peer(&url, Some(peer)).await?;
        }
        let Some(code) = refusal else {
            self.ready_anew().await?;
            // A host that was absent may be reachable now.
            self.shared.first_syncs.take();
            return Ok((peer, url));
        };
        let remedy = match code {
            "leaf/unsupported" => "upgrade it, or join through another node",
            "leaf/full" => "it is at its limit of leaves, so this tab keeps retrying",
            _ => "retry later, or join through another node",
        };
        let message = format_args!("{url} did not accept this tab as a leaf: {remedy}");
        Err(Error::new(code, Fault::Unreachable, message))
    }

    /// The result of a join whose dial failed.
    async fn join_later(&self, text: &str, error: JoinError) -> Result<(Did, String)> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        if error.awaits_issuer()
            && let Some((url, _)) = target_of(text)
        {
            self.links.keep(&url)?;
            self.save_peer(&url, None).await?;
            return Err(error.into());
        }
        let target = target_of(text).filter(|_| error.is_unanswered() || error.is_full());
        let Some((url, named)) = target else {
            return Err(error.into());
        };
        let saved = self.saved_peers().into_iter().find(|it| it.url == url);
        // An invitation names its issuer, which need not be the node at its URL.
        let server = named.filter(|_| !Invitation::is_invitation(text));
        match saved.map(|peer| server.or(peer.did).or(named)) {
            Some(Some(did)) => return Ok((did, url)),
            None if error.is_full() => {
                self.links.keep(&url)?;
                self.save_peer(&url, server).await?;
            }
            _ => {}
        }
        Err(error.into())
    }

    async fn save_peer(&self, url: &str, did: Option<Did>) -> Result {
        self.change_kept(url, |it| (it.is_saved, it.did) = (true, did));
        let url = url.to_owned();
        let (name, value) = setting(&SavedPeer { url, did });
        self.answer(self.shared.save(name, Some(value))).await
    }

    /// Deletes a saved peer and closes its link. Returns whether it was saved.
    pub(crate) async fn leave(&self, url: &str) -> Result<bool> {
        if !self.is_saved(url) {
            return Ok(false);
        }
        self.change_kept(url, |it| it.is_saved = false);
        self.answer(self.shared.save(setting_name(url), None))
            .await?;
        Ok(true)
    }

    fn is_saved(&self, url: &str) -> bool {
        let kept = self.shared.kept.borrow();
        kept.get(url).is_some_and(|it| it.is_saved)
    }

    /// Notes a public key, so that the first message can be sealed while its node is offline.
    pub(super) fn learn(&self, key: AccountKey) {
        self.shared
            .post(move |it| it.host.peer_mut().learn(&key, now()));
    }

    pub(crate) fn saved_peers(&self) -> Vec<SavedPeer> {
        let kept = self.shared.kept.borrow();
        let saved = kept.iter().filter(|(_, it)| it.is_saved);
        Vec::from_iter(saved.map(|(url, it)| SavedPeer {
            url: url.clone(),
            did: it.did,
        }))
    }

    pub(super) fn redial_saved(&self, peers: Vec<SavedPeer>) {
        for SavedPeer { url, did } in peers {
            self.change_kept(&url, |it| (it.is_saved, it.did) = (true, did));
            // An imported URL may be one that this page cannot request.
            let _ = self.links.keep(&url);
        }
    }

    pub(super) async fn dial(&self, text: &str) -> Result<Dialled> {
        let joined = self.links.join(text).await;
        let joined = joined.map_err(|error| self.failure().unwrap_or_else(|| error.into()))?;
        Ok(self.hold(joined))
    }

    /// Keeps the link to `peer`, if this tab dialled it by URL.
    pub(super) fn share_link(&self, peer: Did) -> Option<Dialled> {
        let mut dialled = self.links.peers().into_iter();
        let url = dialled.find(|it| it.did == Some(peer))?.url;
        Some(self.hold(Joined { peer, url }))
    }

    fn hold(&self, joined: Joined) -> Dialled {
        self.change_kept(&joined.url, |it| it.dials += 1);
        let node = self.clone();
        Dialled { node, joined }
    }

    /// Whether `peer` answers through the overlay.
    pub(super) async fn ping(&self, peer: Did) -> Result<bool> {
        let id = AskId(self.shared.next_id());
        self.ask(move |driver, reply| {
            driver.pings.insert(id, reply);
            driver.host.peer_mut().ask(id, Ask::Ping(peer), now());
        })
        .await
    }

    /// Changes the reasons to stay linked to `url`, and closes its link if none is left.
    fn change_kept<T>(&self, url: &str, change: impl FnOnce(&mut LinkReasons) -> T) -> T {
        let mut all = self.shared.kept.borrow_mut();
        let kept = all.entry(url.to_owned()).or_default();
        let result = change(kept);
        if !kept.is_saved && kept.dials == 0 {
            all.remove(url);
            self.links.forget(url);
        }
        result
    }
}

/// The name and value of the setting that saves `peer`.
pub(super) fn setting(peer: &SavedPeer) -> (String, Vec<u8>) {
    let value = peer.did.map(|did| [&[PEER_VERSION], &did.0[..]].concat());
    (setting_name(&peer.url), value.unwrap_or_default())
}

fn setting_name(url: &str) -> String {
    format!("{PEER_PREFIX}{url}")
}
