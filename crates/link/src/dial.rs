//! Dialling by URL: choosing among a node's URLs, and between WebRTC and a WebSocket.

mod concurrent;

use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use overlane_signal::dialling::Route;
use overlane_signal::fallback::{
    WEBRTC_RETRY, fallback_delay, is_webrtc_failure, repeated_fallback_delay, with_fallback_cause,
};
use overlane_signal::registry::{Direction, Stage};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::driver::lock;
use super::error::LinkError;
use super::handshake::{HandshakeSlot, Target};
use super::http::client::{Destination, within};
use super::http::{NodeUrl, Posted};
use super::links::{LinkUp, Links};
use super::web::WebSocketMode;
use super::{LinkId, websocket};

pub(super) use concurrent::{UrlDial, UrlDials};

/// How long WebRTC may take after the answer, given the duration of signalling.
type Patience = fn(Duration) -> Duration;

impl Links {
    /// Links to the node at `url` and waits until the link is open.
    ///
    /// `url` is `http[s]://HOST[:PORT][/PREFIX]`, or several such URLs of one node separated by
    /// commas. If WebRTC does not connect, the link uses a WebSocket ([`WebSocketMode`]). If the peer
    /// dials at the same time, both nodes keep the same link, and that one is returned. Concurrent
    /// dials to one node also share a link.
    ///
    /// # Errors
    /// [`LinkError`].
    pub async fn dial(&self, url: &str) -> Result<LinkUp, LinkError> {
        self.dial_boxed(url, fallback_delay).await
    }

    /// As [`dial`](Self::dial), but falls back sooner, because the last link to that node was a WebSocket.
    #[doc(hidden)]
    pub async fn dial_after_websocket(&self, url: &str) -> Result<LinkUp, LinkError> {
        self.dial_boxed(url, repeated_fallback_delay).await
    }

    /// As [`dial`](Self::dial), for a URL that may be restricted.
    #[doc(hidden)]
    pub fn dial_url<'a>(&'a self, url: &'a NodeUrl) -> BoxFuture<'a, Result<LinkUp, LinkError>> {
        Box::pin(async move {
            self.dial_at(&url.to_string(), &url.into(), fallback_delay)
                .await
        })
    }

    /// Erases the future's type, so that callers in other crates do not compile the dialler again.
    #[inline(never)]
    fn dial_boxed<'a>(
        &'a self,
        url: &'a str,
        patience: Patience,
    ) -> BoxFuture<'a, Result<LinkUp, LinkError>> {
        Box::pin(self.dial_any(url, patience))
    }

    async fn dial_any(&self, url: &str, patience: Patience) -> Result<LinkUp, LinkError> {
        let mut untried = NodeUrl::parse_list(url)?;
        if let [only] = untried.as_slice() {
            return Box::pin(self.dial_at(url, &only.into(), patience)).await;
        }
        let (client, deadline) = (&self.web().client, self.config().signal_deadline());
        let mut peer_error = None;
        loop {
            let at = match client.race(&untried, deadline).await {
                Ok(at) => at,
                Err(error) => return Err(peer_error.unwrap_or(error.into())),
            };
            untried.retain(|other| *other != at.url);
            match Box::pin(self.dial_at(url, &at, patience)).await {
                Ok(up) => return Ok(up),
                Err(error) if untried.is_empty() => return Err(peer_error.unwrap_or(error)),
                // A private address may lead to another server here, or to this node.
                Err(LinkError::Itself | LinkError::Http(_)) => {}
                Err(error) => peer_error = peer_error.or(Some(error)),
            }
        }
    }

    /// Dials `at`, one of the URLs in `dialled`.
    async fn dial_at(
        &self,
        dialled: &str,
        at: &Destination,
        patience: Patience,
    ) -> Result<LinkUp, LinkError> {
        let dial = self.shared.url_dials.begin();
        let target = Target::Url(dialled, &dial);
        if self.is_metered() {
            // It dials its peers one at a time, and would pay for a probe.
            return self.dial_websocket(target, &at.url).await;
        }
        self.ice_servers().network().dialing(&at.url.to_string());
        let earlier = self.link_of_earlier_dial(&dial, &at.url);
        if let Some(up) = self.unless_stopping(earlier).await? {
            return Ok(up);
        }
        match self.web().websocket {
            WebSocketMode::Always => self.dial_websocket(target, &at.url).await,
            WebSocketMode::Off => {
                let post = |offer| self.post(at, offer);
                let offer = || self.dial_once(target, &post);
                self.run_dial(Route::Url, self.config().dial_attempts, offer)
                    .await
            }
            _ => self.dial_with_fallback(target, at, patience).await,
        }
    }

    async fn dial_with_fallback(
        &self,
        target: Target<'_>,
        at: &Destination,
        patience: Patience,
    ) -> Result<LinkUp, LinkError> {
        let started = Instant::now();
        let answered = Notify::new();
        let post = |offer| async {
            self.post(at, offer)
                .await
                .inspect(|_| answered.notify_one())
        };
        let overdue = async {
            answered.notified().await;
            // An offer on the probe's connection takes one round trip, which would make the path seem shorter.
            sleep(patience(started.elapsed().max(at.probe_time))).await;
        };
        let offer = || self.dial_once(target, &post);
        let mut webrtc = pin!(self.run_dial(Route::UrlBesideFallback, 1, offer));
        let websocket = self.dial_websocket(target, &at.url);
        let results = tokio::select! {
            result = &mut webrtc => match result {
                Err(error) if is_webrtc_failure(&error) => (Err(error), websocket.await),
                result => return result,
            },
            // The newer offer replaces the WebRTC attempt only if the peer accepts it. On loopback
            // a slow handshake means a busy machine, so WebRTC gets its full deadline there.
            () = overdue, if !at.url.is_local() => tokio::join!(webrtc, websocket),
        };
        let (error, fallback_error) = match results {
            (_, Ok(up)) | (Ok(up), _) => return Ok(up),
            (Err(error), Err(fallback_error)) => (error, fallback_error),
        };
        tracing::debug!(%error, %fallback_error, "neither WebRTC nor a WebSocket connected");
        let retries = self.config().dial_attempts.saturating_sub(1);
        let result = match &error {
            LinkError::NotOpened { reason, .. } if retries > 0 && reason.may_pass() => {
                Box::pin(self.run_dial(Route::UrlBesideFallback, retries, offer)).await
            }
            _ => Err(error),
        };
        result.map_err(|error| with_fallback_cause(error, &fallback_error))
    }

    async fn post(&self, at: &Destination, offer: Vec<u8>) -> Result<Vec<u8>, LinkError> {
        let deadline = self.config().signal_deadline();
        match self.web().client.post_offer(at, offer, deadline).await? {
            Posted::Answer(answer) => Ok(answer),
            Posted::Refused(refusal) => Err(refusal.into_error(&at.url.to_string())),
        }
    }

    async fn dial_websocket(&self, target: Target<'_>, at: &NodeUrl) -> Result<LinkUp, LinkError> {
        let offer = || self.offer_websocket(target, at);
        self.run_dial(Route::UrlBesideFallback, 1, offer).await
    }

    async fn offer_websocket(&self, target: Target<'_>, at: &NodeUrl) -> Result<LinkUp, LinkError> {
        let dialled = target.url().map_or_else(|| at.to_string(), str::to_owned);
        let place = HandshakeSlot::begin(&self.shared, Direction::Outbound)?;
        let link = place.id;
        let (opened, pump) = websocket::open(&self.shared)?;
        let carry = move |offer: Vec<u8>| async move {
            let request = websocket::send_offer(self.web(), at, offer.into());
            let reply = within(at, self.config().signal_deadline(), request).await?;
            let signalled = reply.map_err(|refusal| refusal.into_error(&at.to_string()))?;
            let answer = signalled.answer.clone();
            let retries = self.web().websocket == WebSocketMode::Fallback && !self.is_metered();
            let retry = Box::pin(self.clone().retry_webrtc(link, dialled, at.into()));
            let run = Box::pin(pump.run_dialled(signalled, self.clone(), at.clone()));
            tokio::spawn(async move {
                tokio::select! {
                    () = run => {}
                    () = retry, if retries => {}
                }
            });
            Ok(answer)
        };
        self.dial_over(place, opened, target, carry).await
    }

    /// The WebRTC attempt in progress for a WebSocket link. It must be closed with that link, or it
    /// could link a peer again that was just dropped.
    pub(super) fn webrtc_retry_of(&self, link: LinkId) -> Option<LinkId> {
        let registry = lock(&self.shared.registry);
        let link = registry.link(link).filter(|it| it.is_websocket)?;
        let (retry, _) = registry.links().into_iter().find(|(other, stage)| {
            *stage == Stage::Opening
                && other.peer == link.peer
                && other.dialed_url == link.dialed_url
        })?;
        Some(retry.id)
    }

    /// Dials WebRTC beside a WebSocket link until cancelled. A link that opens replaces the
    /// WebSocket link, as any newer link to the same peer does.
    async fn retry_webrtc(self, link: LinkId, dialled: String, at: Destination) {
        let mut retries = 0;
        loop {
            sleep(Duration::from_millis(WEBRTC_RETRY.next_ms(&mut retries))).await;
            let peer = {
                let registry = lock(&self.shared.registry);
                // A replacement would discard the backlog, and compete with it for a slow path.
                let idle = registry.link(link).filter(|link| !link.is_backlogged());
                let peer = idle.map(|link| link.peer);
                peer.filter(|peer| registry.up_to(*peer) == Some(link))
            };
            let Some(peer) = peer else { continue };
            let target = Target::PeerAt(peer, &dialled);
            let post = |offer| self.post(&at, offer);
            if let Err(error) = self.dial_once(target, &post).await {
                tracing::debug!(%peer, %error, "WebRTC still fails; keeping the WebSocket link");
            }
        }
    }
}
