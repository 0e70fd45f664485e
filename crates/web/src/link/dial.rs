//! Choosing how to dial: among a node's URLs, between WebRTC and a WebSocket, or through the overlay.

use std::pin::pin;
use std::time::Duration;

use futures_channel::oneshot;
use futures_util::future::{Either, join, select};
use overlane_core::Did;
use overlane_core::lane::bounds::HANDSHAKE_DEADLINE_MS;
use overlane_peer::driver::link::dialling::{DIAL_ATTEMPTS, Dial, Route, Step, WEBSOCKET_LAG};
use overlane_peer::driver::link::error::LinkError;
use overlane_peer::driver::link::fallback::{
    WebSocketMode, fallback_delay, is_webrtc_failure, with_fallback_cause,
};
use overlane_peer::driver::link::http::HttpError;
use overlane_peer::driver::link::url::NodeUrl;

use super::Links;
use super::handshake::Target;
use super::http::{first_reachable, post_offer};
use super::join::Address;
use super::platform::{sleep, steady_ms, timeout};
use super::webrtc::Gather;

impl Links {
    /// Opens a direct link to `peer` through overlay signalling, and waits until the node has it.
    pub(crate) async fn link_to(&self, peer: Did) -> Result<(), LinkError> {
        let link = async {
            if self.link_to_peer(peer).is_none() {
                self.dial_overlay(peer).await?;
            }
            self.fed().await
        };
        self.unless_stopping(link).await
    }

    pub(super) async fn dial_overlay(&self, peer: Did) -> Result<Did, LinkError> {
        let target = Target {
            did: Some(peer),
            address: None,
        };
        let mut dial = self.begin_dial(Route::Overlay(peer), 1);
        loop {
            if let Some(result) = self.result_before_offer(&mut dial).await {
                return result;
            }
            let carry = async |offer| self.ask(peer, offer).await;
            match self.dial_webrtc(target, Gather::Full, carry).await {
                Ok(peer) => return Ok(peer),
                Err(error) => dial.handle_failure(error, now()),
            }
        }
    }

    fn begin_dial(&self, route: Route, attempts: u32) -> Dial {
        let deadline = Duration::from_millis(HANDSHAKE_DEADLINE_MS);
        Dial::new(route, attempts, deadline, &self.0.registry.borrow(), now())
    }

    /// Follows the dialling policy until the dial has a result, or needs an offer.
    async fn result_before_offer(&self, dial: &mut Dial) -> Option<Result<Did, LinkError>> {
        loop {
            let step = dial.next_step(&self.0.registry.borrow(), now());
            match step {
                Step::Offer => return None,
                Step::Wait(limit) => {
                    // The second poll follows a change of the registry, or a harmless other wake-up.
                    let mut is_woken = false;
                    let woken = self.until(|| std::mem::replace(&mut is_woken, true).then_some(()));
                    timeout(limit.as_millis() as u64, woken).await;
                }
                Step::Linked(_, peer) => return Some(Ok(peer)),
                Step::Failed(error) => return Some(Err(error)),
            }
        }
    }

    /// Links to the node that has these URLs. Returns it and the URL that worked.
    pub(super) async fn dial(
        &self,
        address: &Address,
        did: Option<Did>,
    ) -> Result<(Did, NodeUrl), LinkError> {
        let target = Target {
            did,
            address: Some(&address.text),
        };
        let (mut untried, mut first_error, mut offline) = (address.urls.clone(), None, None);
        self.0.paths.borrow().sort_urls(&address.text, &mut untried);
        while let Some((first, others)) = untried.split_first() {
            let url = match others.is_empty() {
                true => first.clone(),
                false => match first_reachable(first, others).await {
                    Ok(url) => url,
                    Err(error) => return Err(first_error.unwrap_or(error)),
                },
            };
            untried.retain(|it| *it != url);
            let has_failed = offline.is_some();
            match self.dial_at(target, &url).await {
                Ok(peer) => {
                    self.note_path(|paths| paths.note_answer(&address.text, &url, peer, None));
                    return Ok((peer, url));
                }
                // A private address may lead to another server here.
                Err(
                    LinkError::Http(HttpError::NotANode { .. }) | LinkError::OtherSigner { .. },
                ) if !untried.is_empty() || has_failed => {}
                Err(error @ LinkError::Http(_)) if !untried.is_empty() => offline = Some(error),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.or(offline).unwrap_or(LinkError::ShuttingDown))
    }

    async fn dial_at(&self, target: Target<'_>, url: &NodeUrl) -> Result<Did, LinkError> {
        if url.is_local() {
            self.0.uses_loopback.set(true);
        }
        let has_fallback = self.0.options.websocket != WebSocketMode::Off;
        // The WebSocket takes the place of a second attempt.
        let attempts = if has_fallback { 1 } else { DIAL_ATTEMPTS };
        let mut dial = self.begin_dial(Route::Url, attempts);
        let mut gather = Gather::Quick;
        loop {
            if let Some(result) = self.result_before_offer(&mut dial).await {
                return result;
            }
            let result = if has_fallback {
                self.dial_or_fall_back(target, url).await
            } else {
                self.dial_by_post(target, url, gather).await
            };
            match result {
                Ok(peer) => return Ok(peer),
                Err(error) => dial.handle_failure(error, now()),
            }
            gather = Gather::Full;
        }
    }

    /// Dials WebRTC with HTTP signalling.
    pub(super) async fn dial_by_post(
        &self,
        target: Target<'_>,
        url: &NodeUrl,
        gather: Gather,
    ) -> Result<Did, LinkError> {
        let post = async |offer: Vec<u8>| post_offer(url, &offer).await;
        self.dial_webrtc(target, gather, post).await
    }

    async fn dial_or_fall_back(&self, target: Target<'_>, url: &NodeUrl) -> Result<Did, LinkError> {
        let websocket = Box::pin(self.dial_websocket(target, url));
        if self.0.options.websocket == WebSocketMode::Always {
            return websocket.await;
        }
        let source = target.address.unwrap_or_default();
        let needs_websocket = self.0.paths.borrow().needs_websocket(source);
        let (offered, offer_made) = oneshot::channel();
        let (answered, signalling) = oneshot::channel();
        let post = async |offer: Vec<u8>| {
            let _ = offered.send(());
            let started_ms = steady_ms();
            let answer = post_offer(url, &offer).await?;
            let _ = answered.send(Duration::from_millis(steady_ms() - started_ms));
            Ok(answer)
        };
        let overdue = pin!(async {
            if needs_websocket && offer_made.await.is_ok() {
                return sleep(WEBSOCKET_LAG.as_millis() as u64).await;
            }
            match signalling.await {
                // On loopback a slow handshake means a busy machine, so WebRTC gets its full deadline.
                Ok(took) if !url.is_local() => sleep(fallback_delay(took).as_millis() as u64).await,
                _ => std::future::pending().await,
            }
        });
        let webrtc = Box::pin(self.dial_webrtc(target, Gather::Quick, post));
        let results = match select(webrtc, overdue).await {
            Either::Left((Err(error), _)) if is_webrtc_failure(&error) => {
                (Err(error), websocket.await)
            }
            Either::Left((result, _)) => return result,
            // The newer offer replaces the WebRTC attempt only if the peer accepts it.
            Either::Right(((), webrtc)) => join(webrtc, websocket).await,
        };
        match results {
            (_, Ok(peer)) | (Ok(peer), _) => Ok(peer),
            // The dialling policy waits for the link that has won.
            (_, Err(error @ LinkError::Crossed { .. })) => Err(error),
            (Err(error @ LinkError::NotOpened { .. }), Err(fallback_error)) => {
                Err(with_fallback_cause(error, &fallback_error))
            }
            // Without WebRTC in this browser, only the WebSocket has reached the network.
            (Err(LinkError::Transport(_)), Err(error)) | (Err(error), Err(_)) => Err(error),
        }
    }
}

fn now() -> Duration {
    Duration::from_millis(steady_ms())
}
