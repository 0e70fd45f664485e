//! Dials a spare server while the node lacks a server.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use overlane_core::Did;
use overlane_host::lifecycle::Dial;
use overlane_link::http::URL_SEPARATOR;
use overlane_peer::driver::{Redial, SIGNAL_DEADLINE_MS};
use tokio::time::{Duration, sleep, timeout};

use super::Supervisor;
use crate::runtime::random_u64;

/// The head start of each URL over the next. Members thus choose the same spare, and a dead one delays them little.
const STAGGER: Duration = Duration::from_millis(750);

/// At a start, how long the configured peers have to answer. Callers give up after twice this.
const HEAD_START: Duration = Duration::from_millis(overlane_host::lifecycle::ANSWER_MS / 2);

/// The name under which the dials to spares are reported.
const SPARE: &str = "spare";

impl Supervisor {
    /// Lets callers wait for a spare if the configured peers fail at the start.
    pub(super) fn expect_spare(&self) {
        if self.has_spare() {
            self.report(SPARE, Dial::Added);
        }
    }

    fn has_spare(&self) -> bool {
        !self.spares.known().is_empty() && !self.peers.lock().is_empty()
    }

    /// Whether every configured peer fails its first dial, or none answers soon. A short program cannot sit out a backoff.
    async fn starts_without_server(&self) -> bool {
        let mut failures = self.failures.subscribe();
        let have_failed = || {
            self.peers
                .lock()
                .values()
                .all(|entry| entry.status.last_error.is_some())
        };
        let failed = async { while !have_failed() && failures.changed().await.is_ok() {} };
        let _ = timeout(HEAD_START, failed).await;
        self.links
            .status()
            .iter()
            .all(|link| link.dialed_url.is_none())
    }

    /// Runs until the driver has ended.
    pub(super) async fn fail_over(&self) {
        let (mut roles, mut backoff) = (self.roles.clone(), self.redial());
        if self.has_spare()
            && self.starts_without_server().await
            // A refusal can come before the driver's first turn.
            && timeout(HEAD_START, roles.wait_for(|roles| roles.needs_spare)).await.is_ok()
        {
            self.dial_spare(&mut backoff).await;
        } else {
            self.report(SPARE, Dial::Removed);
        }
        loop {
            if !roles.borrow().needs_spare {
                backoff.reset();
            }
            if roles.wait_for(|roles| roles.needs_spare).await.is_err() {
                return;
            }
            // The first pause gives the configured peers a head start.
            sleep(backoff.pause(random_u64())).await;
            self.dial_spare(&mut backoff).await;
        }
    }

    fn may_dial_spare(&self, did: Did) -> bool {
        let is_configured = self
            .peers
            .lock()
            .values()
            .any(|entry| entry.status.did == Some(did));
        let is_linked = self.up.borrow().values().any(|peer| *peer == did);
        if is_configured || is_linked || self.observer.holdoff(did).is_some() {
            return false;
        }
        let roles = self.roles.borrow();
        roles.needs_spare && !roles.avoids(did) && !roles.releases.contains_key(&did)
    }

    /// Links to the first spare that answers.
    async fn dial_spare(&self, backoff: &mut Redial) {
        let (mut probes, mut delay) = (FuturesUnordered::new(), Duration::ZERO);
        let mut spares = self.spares.known();
        spares.retain(|spare| self.may_dial_spare(spare.did));
        for spare in spares {
            for url in spare.restricted_urls() {
                // A configured URL has its own task, which may not know the DID yet.
                let text = url.to_string();
                if self.peers.lock().keys().any(|urls| {
                    urls.split(URL_SEPARATOR)
                        .any(|configured| configured == text)
                }) {
                    continue;
                }
                let did = spare.did;
                probes.push(async move {
                    sleep(delay).await;
                    let probed = self
                        .links
                        .probe(did, &url, Duration::from_millis(SIGNAL_DEADLINE_MS))
                        .await;
                    probed.map(|()| (did, url))
                });
                delay += STAGGER;
            }
        }
        while let Some(probed) = probes.next().await {
            let Some((peer, at)) = probed.ok().filter(|(did, _)| self.may_dial_spare(*did)) else {
                continue;
            };
            let url = at.to_string();
            self.neighbours.seek_at(Some(url.clone()));
            // The spare has answered its probe, so callers wait for as long as this dial.
            self.report(SPARE, Dial::Began);
            self.report(SPARE, Dial::Answered(peer));
            let result = self.links.dial_url(&at).await;
            self.observer.dialled(&url, Some(peer), &result);
            match result {
                Ok(dialled) if dialled.peer == peer => {
                    return tracing::info!(%peer, "linked to a spare server");
                }
                Ok(dialled) => self.links.close(dialled.link).await,
                Err(error) => {
                    backoff.failed(&error);
                    tracing::debug!(%peer, %error, "cannot link to a spare server");
                }
            }
        }
        if self.roles.borrow().needs_spare {
            self.report(SPARE, Dial::Removed);
        }
    }
}
