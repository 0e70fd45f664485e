//! Keeps a link to each joined node: redials with backoff, and retries WebRTC while a WebSocket is
//! in use.

use std::rc::Rc;

use futures_util::future::{AbortHandle, Abortable};
use overlane_core::Did;
use overlane_core::lane::CloseReason;
use overlane_core::ordered::Entry;
use overlane_host::lifecycle::Dial;
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::link::fallback::{WEBRTC_RETRY, WebSocketMode};
use overlane_peer::driver::link::url::NodeUrl;
use overlane_peer::driver::{PEERS_DEFAULT_MAX, QUICK_PAUSE_MS, Redial};

use super::handshake::Target;
use super::join::{Address, JoinError};
use super::platform::{Listener, jitter, race, sleep, steady_ms};
use super::webrtc::Gather;
use super::{Links, websocket};

/// The most nodes that a tab stays linked to by URL.
const KEPT_MAX: usize = PEERS_DEFAULT_MAX;

/// A joined node.
#[derive(Debug, Clone)]
pub(crate) struct PeerStatus {
    pub(crate) url: String,
    /// Known once it has answered.
    pub(crate) did: Option<Did>,
    pub(crate) linked: bool,
    pub(crate) last_error: Option<JoinError>,
}

/// The state of a joined node. Dropping it ends its task.
pub(super) struct JoinedPeer {
    /// The node that last answered, and at which URL.
    dialled: Option<(Did, NodeUrl)>,
    last_error: Option<JoinError>,
    /// Whether a dial is in progress. A second offer would replace its link.
    is_dialling: bool,
    /// Whether the current backoff is to end early.
    is_hurried: bool,
    /// Whether its link looks open, but has been silent since a suspend.
    is_link_dead: bool,
    /// How long the node asked not to be dialled, when it last refused this leaf.
    holdoff_ms: u64,
    task: AbortHandle,
}

impl Drop for JoinedPeer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Links {
    /// Dials `url` in the background, now and whenever its link is lost.
    pub(crate) fn keep(&self, url: &str) -> Result<(), JoinError> {
        self.keep_address(Address::parse(url)?, None)
    }

    /// Stops redialling `url` and closes its link. Returns whether it was kept.
    pub(crate) fn forget(&self, url: &str) -> bool {
        let canonical = Address::parse(url).map(|it| it.text);
        let url = canonical.as_deref().unwrap_or(url);
        let link = self
            .dialled(url)
            .and_then(|(did, _)| self.link_to_peer(did));
        if let Some(link) = link {
            let mut registry = self.0.registry.borrow_mut();
            registry.leave(link.id(), CloseReason::Local.into());
        }
        self.report(url, Dial::Removed);
        self.note_path(|paths| paths.note_removed(url));
        self.0.kept.borrow_mut().remove(url).is_some()
    }

    /// The joined nodes.
    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        let status = |(url, kept): (&String, &JoinedPeer)| {
            let did = kept.dialled.as_ref().map(|it| it.0);
            let linked = did.is_some_and(|did| self.link_to_peer(did).is_some());
            PeerStatus {
                url: url.clone(),
                did,
                linked,
                last_error: kept.last_error.clone().filter(|_| !linked),
            }
        };
        self.0.kept.borrow().iter().map(status).collect()
    }

    /// Ends the backoff of every joined node that is not linked.
    pub(crate) fn redial_now(&self) {
        let was_frozen = self.0.is_frozen.replace(false);
        for (url, kept) in self.0.kept.borrow_mut().iter_mut() {
            kept.is_hurried = true;
            // A frozen page has not dialled, so the time since its links ended says nothing about the node.
            if was_frozen {
                self.0.host.report_dial(url, Dial::Added);
            }
        }
        self.changed();
    }

    /// Dials a joined node although its link still looks open.
    pub(crate) fn replace_link(&self, url: &str) {
        self.with_kept(url, |kept| kept.is_link_dead = true);
        self.changed();
    }

    /// Reports the progress of a dial, if it is to a joined node.
    pub(super) fn report(&self, url: &str, dial: Dial) {
        self.with_kept(url, |_| self.0.host.report_dial(url, dial));
    }

    async fn dial_and_report(
        &self,
        address: &Address,
        did: Option<Did>,
    ) -> Result<(Did, NodeUrl), LinkError> {
        self.report(&address.text, Dial::Began);
        let result = self.dial(address, did).await;
        if let Err(LinkError::RefusedByPeer { code, .. }) = &result {
            self.note_refusal(code);
        }
        self.report(
            &address.text,
            result
                .as_ref()
                .map_or(Dial::Failed, |(peer, _)| Dial::Answered(*peer)),
        );
        result
    }

    /// Delays the next background dial of `peer`, whose link has just ended.
    pub(super) fn hold_off(&self, peer: Did, holdoff_ms: u64) {
        for kept in self.0.kept.borrow_mut().values_mut() {
            if kept.dialled.as_ref().is_some_and(|it| it.0 == peer) {
                kept.holdoff_ms = holdoff_ms;
            }
        }
    }

    /// Ends every link as the page freezes. The browser would keep the connections alive, so peers
    /// would send into them for a minute before they used mail.
    fn freeze(&self) {
        self.0.is_frozen.set(true);
        self.cut_all("the browser froze this page");
    }

    /// Follows the page's lifecycle, and redials when the network or the page comes back.
    pub(super) fn watch_page(&self) -> Vec<Listener> {
        let Some((window, document)) =
            web_sys::window().and_then(|it| it.document().map(|document| (it, document)))
        else {
            return Vec::new();
        };
        let on = |target: &web_sys::EventTarget, name, handle: fn(&Self)| {
            let shared = Rc::downgrade(&self.0);
            Listener::new(target, name, move |_| {
                if let Some(shared) = shared.upgrade() {
                    handle(&Self(shared));
                }
            })
        };
        vec![
            on(&window, "online", Self::redial_now),
            on(&window, "pageshow", Self::redial_now),
            on(&document, "visibilitychange", Self::redial_now),
            on(&document, "resume", Self::redial_now),
            on(&document, "freeze", Self::freeze),
        ]
    }

    /// Dials `address`, unless its background task is about to link or has done so.
    pub(super) async fn dial_once(
        &self,
        address: &Address,
        did: Option<Did>,
    ) -> Result<(Did, NodeUrl), LinkError> {
        let is_dialling = || self.with_kept(&address.text, |it| it.is_dialling);
        self.until(|| (is_dialling() != Some(true)).then_some(()))
            .await;
        match self.dialled(&address.text) {
            Some((peer, url)) if did.is_none_or(|it| it == peer) && self.is_linked(peer) => {
                Ok((peer, url))
            }
            _ => self.dial_and_report(address, did).await,
        }
    }

    pub(super) fn keep_address(
        &self,
        address: Address,
        dialled: Option<(Did, NodeUrl)>,
    ) -> Result<(), JoinError> {
        let mut all = self.0.kept.borrow_mut();
        let is_full = all.len() >= KEPT_MAX;
        match all.entry(address.text.clone()) {
            Entry::Occupied(kept) if dialled.is_some() => kept.into_mut().dialled = dialled,
            Entry::Occupied(_) => {}
            Entry::Vacant(_) if is_full => {
                return Err(LinkError::LinksFull { max: KEPT_MAX }.into());
            }
            Entry::Vacant(entry) => {
                let dial = dialled
                    .as_ref()
                    .map_or(Dial::Added, |(peer, _)| Dial::Answered(*peer));
                self.0.host.report_dial(&address.text, dial);
                let (task, registration) = AbortHandle::new_pair();
                entry.insert(JoinedPeer {
                    is_dialling: dialled.is_none(),
                    dialled,
                    last_error: None,
                    is_hurried: false,
                    is_link_dead: false,
                    holdoff_ms: 0,
                    task,
                });
                self.spawn(async move |links| {
                    let _ = Abortable::new(links.stay_linked(&address), registration).await;
                });
            }
        }
        self.changed();
        Ok(())
    }

    async fn stay_linked(&self, address: &Address) {
        let (url, mut backoff) = (address.text.as_str(), Redial::for_leaf());
        let linked = || self.dialled(url).filter(|(did, _)| self.is_linked(*did));
        loop {
            self.until(|| (!self.0.is_frozen.get()).then_some(())).await;
            let is_dead = self.with_kept(url, |kept| std::mem::take(&mut kept.is_link_dead));
            if linked().is_none() || is_dead == Some(true) {
                self.redial(address, &mut backoff).await;
            }
            if let Some((did, at)) = linked() {
                let since_ms = steady_ms();
                let is_dead = || self.with_kept(url, |kept| kept.is_link_dead) == Some(true);
                let lost = self.until(|| (linked().is_none() || is_dead()).then_some(()));
                race(lost, self.retry_webrtc(did, url, &at)).await;
                // The node reports a holdoff when it is fed the end of the link.
                let _ = self.fed().await;
                let holdoff_ms = self.with_kept(url, |it| std::mem::take(&mut it.holdoff_ms));
                if let Some(holdoff_ms @ 1..) = holdoff_ms {
                    race(self.until(|| linked().map(drop)), sleep(holdoff_ms)).await;
                }
                // A peer that closes each link at once is not redialled in a tight loop.
                if steady_ms() - since_ms >= QUICK_PAUSE_MS {
                    backoff.reset();
                    continue;
                }
            }
            self.with_kept(url, |it| it.is_hurried = false);
            let is_hurried = || self.with_kept(url, |it| it.is_hurried) == Some(true);
            let early = self.until(|| (is_hurried() || linked().is_some()).then_some(()));
            race(early, sleep(backoff.pause(jitter()).as_millis() as u64)).await;
            if is_hurried() {
                backoff.reset();
            }
        }
    }

    async fn redial(&self, address: &Address, backoff: &mut Redial) {
        self.with_kept(&address.text, |it| it.is_dialling = true);
        let result = self.dial_and_report(address, None).await;
        if let Err(error) = &result {
            backoff.failed(error);
        }
        let error = result.as_ref().err().cloned().map(JoinError::from);
        self.with_kept(&address.text, |kept| {
            (kept.is_dialling, kept.last_error) = (false, error.clone());
            kept.dialled = result.ok().or(kept.dialled.take());
        });
        self.changed();
        if let Some(error) = error {
            self.0.host.dial_failed(&address.text, &error);
        }
    }

    /// Dials WebRTC while the link to `peer` is a WebSocket. A link that opens replaces it. Never
    /// returns.
    async fn retry_webrtc(&self, peer: Did, address: &str, url: &NodeUrl) {
        let target = Target {
            did: Some(peer),
            address: Some(address),
        };
        let is_websocket = |it: super::Link| it.status().transport == websocket::NAME;
        let mut retries = 0;
        while self.0.options.websocket == WebSocketMode::Fallback
            && self.link_to_peer(peer).is_some_and(is_websocket)
        {
            sleep(WEBRTC_RETRY.next_ms(&mut retries)).await;
            let _ = self.dial_by_post(target, url, Gather::Full).await;
        }
        std::future::pending().await
    }

    /// Whether a link to `peer` is open, and not closing.
    pub(crate) fn is_linked(&self, peer: Did) -> bool {
        self.link_to_peer(peer).is_some()
    }

    fn dialled(&self, url: &str) -> Option<(Did, NodeUrl)> {
        self.with_kept(url, |it| it.dialled.clone())?
    }

    fn with_kept<T>(&self, url: &str, access: impl FnOnce(&mut JoinedPeer) -> T) -> Option<T> {
        self.0.kept.borrow_mut().get_mut(url).map(access)
    }
}
