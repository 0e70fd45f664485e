//! Dialling by URL: choosing among a node's URLs, and between WebRTC and a WebSocket.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use overlane_signal::fallback::{
    WEBRTC_RETRY, fallback_delay, is_webrtc_failure, repeated_fallback_delay, with_fallback_cause,
};
use overlane_signal::registry::{Direction, Stage};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::driver::lock;
use super::error::LinkError;
use super::handshake::{HandshakeSlot, Target};
use super::http::client::within;
use super::http::{NodeUrl, Posted};
use super::links::{LinkUp, Links};
use super::web::WebSocketMode;
use super::{LinkId, websocket};

/// How long WebRTC may take after the answer, given the duration of signalling.
type Patience = fn(Duration) -> Duration;

impl Links {
    /// Links to the node at `url` and waits until the link is open.
    ///
    /// `url` is `http[s]://HOST[:PORT][/PREFIX]`, or several such URLs of one node separated by
    /// commas. If WebRTC does not connect, the link uses a WebSocket ([`WebSocketMode`]). If the peer
    /// dials at the same time, both nodes keep the same link, and that one is returned.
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
        Box::pin(async move { self.dial_at(&url.to_string(), url, fallback_delay).await })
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
            return Box::pin(self.dial_at(url, only, patience)).await;
        }
        let (client, deadline) = (&self.web().client, self.config().signal_deadline());
        let mut peer_error = None;
        loop {
            let at = match client.first_reachable(&untried, deadline).await {
                Ok(at) => at,
                Err(error) => return Err(peer_error.unwrap_or(error.into())),
            };
            untried.retain(|it| *it != at);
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
        at: &NodeUrl,
        patience: Patience,
    ) -> Result<LinkUp, LinkError> {
        if self.is_metered() {
            return self.dial_websocket(dialled, at).await;
        }
        self.ice_servers().network().dialing(&at.to_string());
        match self.web().websocket {
            WebSocketMode::Always => self.dial_websocket(dialled, at).await,
            WebSocketMode::Off => {
                let attempts = self.config().dial_attempts;
                self.dial_by(Target::Url(dialled), attempts, |offer| self.post(at, offer))
                    .await
            }
            _ => self.dial_with_fallback(dialled, at, patience).await,
        }
    }

    async fn dial_with_fallback(
        &self,
        dialled: &str,
        at: &NodeUrl,
        patience: Patience,
    ) -> Result<LinkUp, LinkError> {
        let (target, started, answered) = (Target::Url(dialled), Instant::now(), Notify::new());
        let post = |offer| async {
            self.post(at, offer)
                .await
                .inspect(|_| answered.notify_one())
        };
        let overdue = async {
            answered.notified().await;
            sleep(patience(started.elapsed())).await;
        };
        let mut webrtc = pin!(self.dial_by(target, 1, post));
        let websocket = self.dial_websocket(dialled, at);
        let results = tokio::select! {
            result = &mut webrtc => match result {
                Err(error) if is_webrtc_failure(&error) => (Err(error), websocket.await),
                result => return result,
            },
            // The newer offer replaces the WebRTC attempt only if the peer accepts it. On loopback
            // a slow handshake means a busy machine, so WebRTC gets its full deadline there.
            () = overdue, if !at.is_local() => tokio::join!(webrtc, websocket),
        };
        let (error, fallback_error) = match results {
            (_, Ok(up)) | (Ok(up), _) => return Ok(up),
            (Err(error), Err(fallback_error)) => (error, fallback_error),
        };
        tracing::debug!(%error, %fallback_error, "neither WebRTC nor a WebSocket connected");
        let retries = self.config().dial_attempts.saturating_sub(1);
        let result = match &error {
            LinkError::NotOpened { reason, .. } if retries > 0 && reason.may_pass() => {
                Box::pin(self.dial_by(target, retries, post)).await
            }
            _ => Err(error),
        };
        result.map_err(|error| with_fallback_cause(error, &fallback_error))
    }

    async fn post(&self, at: &NodeUrl, offer: Vec<u8>) -> Result<Vec<u8>, LinkError> {
        let deadline = self.config().signal_deadline();
        match self.web().client.post_offer(at, offer, deadline).await? {
            Posted::Answer(answer) => Ok(answer),
            Posted::Refused(refusal) => Err(refusal.into_error(&at.to_string())),
        }
    }

    async fn dial_websocket(&self, dialled: &str, at: &NodeUrl) -> Result<LinkUp, LinkError> {
        let place = HandshakeSlot::begin(&self.shared, Direction::Outbound)?;
        let link = place.id;
        let (opened, pump) = websocket::open(&self.shared)?;
        let carry = move |offer: Vec<u8>| async move {
            let request = websocket::send_offer(self.web(), at, offer.into());
            let reply = within(at, self.config().signal_deadline(), request).await?;
            let signalled = reply.map_err(|refusal| refusal.into_error(&at.to_string()))?;
            let answer = signalled.answer.clone();
            let retries = self.web().websocket == WebSocketMode::Fallback && !self.is_metered();
            let retry = Box::pin(
                self.clone()
                    .retry_webrtc(link, dialled.to_owned(), at.clone()),
            );
            let run = Box::pin(pump.run_dialled(signalled, self.clone(), at.clone()));
            tokio::spawn(async move {
                tokio::select! {
                    () = run => {}
                    () = retry, if retries => {}
                }
            });
            Ok(answer)
        };
        let attempt = self.dial_over(place, opened, Target::Url(dialled), carry);
        self.or_winning_link(attempt.await).await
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
    async fn retry_webrtc(self, link: LinkId, dialled: String, at: NodeUrl) {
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
            if let Err(error) = self.dial_by(target, 1, |offer| self.post(&at, offer)).await {
                tracing::debug!(%peer, %error, "WebRTC still fails; keeping the WebSocket link");
            }
        }
    }
}
