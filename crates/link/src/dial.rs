//! Dialling by URL: choosing among a node's URLs, and between WebRTC and a WebSocket.

mod concurrent;
mod memory;

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{BoxFuture, Either, select};
use overlane_signal::dialling::{Route, WEBSOCKET_LAG};
use overlane_signal::fallback::{
    WEBRTC_RETRY, fallback_delay, is_webrtc_failure, with_fallback_cause,
};
use overlane_signal::registry::{Direction, Stage};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::driver::lock;
use super::error::LinkError;
use super::handshake::{HandshakeSlot, Target};
use super::http::client::{Destination, within};
use super::http::{HttpError, NodeUrl, Posted};
use super::links::{LinkUp, Links};
use super::web::WebSocketMode;
use super::{LinkId, websocket};

pub(super) use concurrent::{UrlDial, UrlDials};
pub(super) use memory::PathMemory;

/// How long a WebSocket that is dialled at once waits for the WebRTC offer. Without UDP, each STUN server delays that.
const OFFER_WAIT: Duration = Duration::from_millis(250);

/// How long a WebRTC offer that was later than that is held back, because it would replace the WebSocket's handshake.
const LATE_OFFER_HOLD: Duration = Duration::from_secs(4);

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
        self.dial_boxed(url).await
    }

    /// As [`dial`](Self::dial), for a URL that may be restricted.
    #[doc(hidden)]
    pub fn dial_url<'a>(&'a self, url: &'a NodeUrl) -> BoxFuture<'a, Result<LinkUp, LinkError>> {
        Box::pin(async move { self.dial_source(&url.to_string(), vec![url.clone()]).await })
    }

    /// Erases the future's type, so that callers in other crates do not compile the dialler again.
    #[inline(never)]
    fn dial_boxed<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<LinkUp, LinkError>> {
        Box::pin(async move { self.dial_source(url, NodeUrl::parse_list(url)?).await })
    }

    /// Dials `urls`, whose text is `source`, and again if a remembered address has led elsewhere.
    async fn dial_source(&self, source: &str, mut urls: Vec<NodeUrl>) -> Result<LinkUp, LinkError> {
        self.memory()
            .read(|paths| paths.sort_urls(source, &mut urls));
        let error = match Box::pin(self.dial_any(source, urls.clone())).await {
            Err(
                error @ (LinkError::Http(_)
                | LinkError::Signal(_)
                | LinkError::RefusedByPeer { .. }
                | LinkError::OtherSigner { .. }
                | LinkError::OtherProtocol { .. }
                | LinkError::Itself),
            ) => error,
            result => return result,
        };
        let Some(_doubt) = self.memory().doubt(&urls) else {
            return Err(error);
        };
        match Box::pin(self.dial_any(source, urls)).await {
            // The resolver is down, and the refusal may be that of the right node.
            Err(LinkError::Http(HttpError::Unreachable { .. }))
                if matches!(
                    error,
                    LinkError::RefusedByPeer { .. } | LinkError::OtherProtocol { .. }
                ) =>
            {
                Err(error)
            }
            result => result,
        }
    }

    async fn dial_any(&self, url: &str, mut untried: Vec<NodeUrl>) -> Result<LinkUp, LinkError> {
        if let [only] = untried.as_slice() {
            return Box::pin(self.dial_at(url, &only.into())).await;
        }
        let (client, deadline) = (&self.web().client, self.config().signal_deadline());
        let mut peer_error = None;
        loop {
            let at = match client.race(&untried, deadline).await {
                Ok(at) => at,
                Err(error) => return Err(peer_error.unwrap_or(error.into())),
            };
            untried.retain(|other| *other != at.url);
            match Box::pin(self.dial_at(url, &at)).await {
                Ok(up) => return Ok(up),
                Err(error) if untried.is_empty() => return Err(peer_error.unwrap_or(error)),
                // A private address may lead to another server here, or to this node.
                Err(LinkError::Itself | LinkError::Http(_)) => {}
                Err(error) => peer_error = peer_error.or(Some(error)),
            }
        }
    }

    /// Dials `at`, one of the URLs in `dialled`.
    async fn dial_at(&self, dialled: &str, at: &Destination) -> Result<LinkUp, LinkError> {
        let dial = self.shared.url_dials.begin(at.url.clone());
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
            _ => self.dial_with_fallback(target, at).await,
        }
    }

    /// Whether the node chooses between WebRTC and a WebSocket.
    pub(super) fn falls_back(&self) -> bool {
        self.web().websocket == WebSocketMode::Fallback && !self.is_metered()
    }

    async fn dial_with_fallback(
        &self,
        target: Target<'_>,
        at: &Destination,
    ) -> Result<LinkUp, LinkError> {
        let started = Instant::now();
        let source = target.url().unwrap_or_default();
        let needs_websocket = self.memory().read(|paths| paths.needs_websocket(source));
        let offered = Notify::new();
        let answered = Notify::new();
        let websocket_failed = watch::Sender::new(false);
        let post = |offer| async {
            offered.notify_one();
            if needs_websocket && started.elapsed() > OFFER_WAIT {
                let mut failed = websocket_failed.subscribe();
                let _ = timeout(LATE_OFFER_HOLD, failed.wait_for(|has_failed| *has_failed)).await;
            }
            self.post(at, offer)
                .await
                .inspect(|_| answered.notify_one())
        };
        let overdue = async {
            if needs_websocket {
                let _ = timeout(OFFER_WAIT, offered.notified()).await;
                return sleep(WEBSOCKET_LAG).await;
            }
            // On loopback a slow handshake means a busy machine, so WebRTC gets its full deadline there.
            if at.url.is_local() {
                return std::future::pending().await;
            }
            answered.notified().await;
            // An offer on the probe's connection takes one round trip, which would make the path seem shorter.
            sleep(fallback_delay(started.elapsed().max(at.probe_time))).await;
        };
        let offer = || self.dial_once(target, &post);
        let mut webrtc = pin!(self.run_dial(Route::UrlBesideFallback, 1, offer));
        let websocket = pin!(async {
            let result = self.dial_websocket(target, &at.url).await;
            websocket_failed.send_replace(result.is_err());
            result
        });
        let results = tokio::select! {
            result = &mut webrtc => match result {
                Err(error) if is_webrtc_failure(&error) => (Err(error), websocket.await),
                result => return result,
            },
            // The newer offer replaces the WebRTC attempt only if the peer accepts it.
            () = overdue => match select(websocket, webrtc).await {
                Either::Left((Ok(up), _)) => return Ok(up),
                Either::Left((failed, webrtc)) => (webrtc.await, failed),
                // If the WebSocket opens, it replaces this link, so the caller needs its result.
                Either::Right((result, websocket)) => (result, websocket.await),
            },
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
            let retries = self.falls_back();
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
