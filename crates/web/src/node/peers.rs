//! Joins a network, and remembers whom to dial at the next start.

use overlane_core::identity::AccountKey;
use overlane_core::{Did, Fault};
use overlane_peer::{Ask, AskId};
use overlane_storage_web::now;

use super::{Driver, Node};
use crate::error::{Error, Result};
use crate::link::Joined;
use crate::link::platform::timeout;
use crate::stores::Image;

/// A setting with this prefix and a URL saves that peer. Its value is empty.
const PEER_PREFIX: &str = "peer/";

/// How long a linked node may take to accept this one as a leaf.
const ACCEPT_MS: u64 = 15_000;

/// The reasons to stay linked to a URL.
#[derive(Debug, Default)]
pub(super) struct LinkReasons {
    is_saved: bool,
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

pub(super) fn saved_urls(image: &Image) -> Vec<String> {
    let names = image.settings.keys();
    let urls = names.filter_map(|name| name.strip_prefix(PEER_PREFIX));
    urls.map(str::to_owned).collect()
}

impl Driver {
    fn is_linked(&self, peer: Did) -> bool {
        self.host.links().any(|(_, linked)| linked == peer)
    }

    /// Whether `dialled` accepted this node as a leaf, with the code of a refusal. `None` until it has decided.
    fn acceptance(&self, dialled: Did) -> Option<Result<(), &'static str>> {
        if self.host.is_attaching(dialled) {
            return None;
        }
        let status = self.host.leaf_status()?;
        match status.refused.iter().find(|it| it.0 == dialled) {
            Some((_, code)) => Some(Err(code)),
            None => self.is_linked(dialled).then_some(Ok(())),
        }
    }
}

impl Node {
    /// Links to the node of a ticket, an invitation or a URL, and saves it as a peer.
    pub(crate) async fn join(&self, text: &str) -> Result<(Did, String)> {
        let dialled = match self.dial(text).await {
            // A page joins at every load, and must also start while its daemon is offline.
            Err(error) if error.code == "link/unreachable" => {
                let saved = Joined::named_by(text).filter(|it| self.is_saved(&it.url));
                return saved.map(|it| (it.peer, it.url)).ok_or(error);
            }
            dialled => dialled?,
        };
        let (peer, url) = (dialled.joined.peer, dialled.joined.url.clone());
        let accepted = timeout(ACCEPT_MS, self.until(move |it| it.acceptance(peer))).await;
        if let Err(code) = accepted.unwrap_or(Ok(Err("ring/no_answer")))? {
            let remedy = match code {
                "leaf/unsupported" => "upgrade it, or join through another node",
                _ => "retry later, or join through another node",
            };
            let message = format_args!("{url} did not accept this tab as a leaf: {remedy}");
            return Err(Error::new(code, Fault::Unreachable, message));
        }
        let saved = self.shared.save(setting(&url), Some(Vec::new()));
        self.change_kept(&url, |it| it.is_saved = true);
        self.answer(saved).await?;
        Ok((peer, url))
    }

    /// Deletes a saved peer and closes its link. Returns whether it was saved.
    pub(crate) async fn leave(&self, url: &str) -> Result<bool> {
        if !self.is_saved(url) {
            return Ok(false);
        }
        self.change_kept(url, |it| it.is_saved = false);
        self.answer(self.shared.save(setting(url), None)).await?;
        Ok(true)
    }

    fn is_saved(&self, url: &str) -> bool {
        let kept = self.shared.kept.borrow();
        kept.get(url).is_some_and(|it| it.is_saved)
    }

    /// Notes a public key, so that the first message can be sealed while its node is offline.
    pub(crate) fn learn(&self, key: AccountKey) {
        self.shared.post(move |it| it.host.learn(&key, now()));
    }

    pub(super) fn redial_saved(&self, urls: Vec<String>) {
        for url in urls {
            self.change_kept(&url, |it| it.is_saved = true);
            // It was dialled from this origin before.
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
            driver.host.ask(id, Ask::Ping(peer), now());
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

fn setting(url: &str) -> String {
    format!("{PEER_PREFIX}{url}")
}
