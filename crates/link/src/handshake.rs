//! Dialling and answering: turns an address or an offer into a running link.
//!
//! Invariant (proved peer): no session starts until its peer's description is verified, and the
//! connection must then prove the fingerprint in it.
//!
//! Invariant (given back): a handshake that fails or is cancelled at any point releases its slot
//! and its socket.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use overlane_core::Did;
use overlane_core::lane::bounds::PROBE_IDLE_MS;
use overlane_core::lane::{Session, SessionConfig, Windows};
use overlane_core::signal::Source;
use overlane_signal::LinkId;
use overlane_signal::claims;
use overlane_signal::dialling::{Dial, Route, Step};
use overlane_signal::handshake::{Signing, mark};
use overlane_signal::listening;
use overlane_signal::registry::Direction;
use overlane_signal::rule::Mark;
use overlane_signal::transport::tunnel_key;
use overlane_signal::visit;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::dial::UrlDial;
use super::driver::{Driver, Link, PeerFacts, lock};
use super::error::{DownReason, LinkError};
use super::links::{ClockWitness, LinkUp, Links, Shared, Stopping};
use super::transport::Transport;
use super::transport::{Opened, TransportError};

/// The time between lane probes on an idle link between daemons, whose transport has keepalives. A tab gets
/// the usual probes, because its browser answers keepalives while the page is frozen.
const PROBE_RESTING_MS: u64 = 120_000;

/// The time between lane probes on a metered link.
const PROBE_METERED_MS: u64 = 3_600_000;

impl Links {
    /// Like [`dial`](Self::dial), but to the node of an account. `carry` delivers the offer and
    /// returns the answer, over any channel, which need not be trusted.
    ///
    /// # Errors
    /// [`LinkError`]; [`LinkError::OtherSigner`] when another node signed the answer.
    pub async fn dial_peer<F>(
        &self,
        peer: Did,
        carry: impl Fn(Vec<u8>) -> F,
    ) -> Result<LinkUp, LinkError>
    where
        F: Future<Output = Result<Vec<u8>, LinkError>>,
    {
        let attempts = self.shared.config.dial_attempts;
        let offer = || self.dial_once(Target::Peer(peer), &carry);
        self.run_dial(Route::Overlay(peer), attempts, offer).await
    }

    /// Carries out the dialling policy. Each call of `offer` makes one attempt.
    pub(super) async fn run_dial<F>(
        &self,
        route: Route,
        attempts: u32,
        offer: impl Fn() -> F,
    ) -> Result<LinkUp, LinkError>
    where
        F: Future<Output = Result<LinkUp, LinkError>>,
    {
        let registry = &self.shared.registry;
        let now = || self.shared.epoch.elapsed();
        let deadline = self.shared.config.handshake_deadline();
        let mut changes = self.shared.changes.subscribe();
        let mut dial = Dial::new(route, attempts, deadline, &lock(registry), now());
        loop {
            let step = dial.next_step(&lock(registry), now());
            match step {
                Step::Offer => match offer().await {
                    Ok(up) => return Ok(up),
                    Err(error) => {
                        tracing::debug!(%error, "an offer led to no link");
                        dial.handle_failure(error, now());
                    }
                },
                Step::Wait(limit) => _ = timeout(limit, changes.changed()).await,
                Step::Linked(link, peer) => return Ok(LinkUp { link, peer }),
                Step::Failed(error) => return Err(error),
            }
        }
    }

    /// Answers the offer in the body of a `POST /v1/offer` from `source`. The link is reported once
    /// it is open.
    ///
    /// # Errors
    /// [`LinkError`]. At most the offer's replay record is kept.
    pub async fn answer(&self, offer: &[u8], source: Source) -> Result<Vec<u8>, LinkError> {
        self.answer_to(None, offer, source, None).await
    }

    /// As [`answer`](Self::answer), if `from` signed the offer.
    ///
    /// # Errors
    /// [`LinkError`]; [`LinkError::OtherSigner`] when another node signed it.
    pub async fn answer_peer(
        &self,
        from: Did,
        offer: &[u8],
        source: Source,
    ) -> Result<Vec<u8>, LinkError> {
        self.answer_to(Some(from), offer, source, None).await
    }

    /// Answers over the WebSocket that brought the offer, or else over a new connection.
    ///
    /// The future's type is erased, so that callers in other crates do not compile it again.
    #[inline(never)]
    pub(super) fn answer_to<'a>(
        &'a self,
        from: Option<Did>,
        offer: &'a [u8],
        source: Source,
        websocket: Option<Opened>,
    ) -> BoxFuture<'a, Result<Vec<u8>, LinkError>> {
        Box::pin(self.verify_and_answer(from, offer, source, websocket))
    }

    async fn verify_and_answer(
        &self,
        from: Option<Did>,
        offer: &[u8],
        source: Source,
        websocket: Option<Opened>,
    ) -> Result<Vec<u8>, LinkError> {
        let place = HandshakeSlot::begin(&self.shared, Direction::Inbound(source))?;
        let signing = self.signing();
        let offer = signing
            .verify_offer(offer, from)
            .inspect_err(|error| self.note_protocol(error, false))?;
        let peer = offer.signer();
        self.may_connect(peer, false)?;
        let caller = from.is_none().then_some(source);
        let shown = self.forward_claim(&offer, caller).await?;
        let admitted = self.admit_offer_or_visit(peer, offer.sdp(), shown.credential);
        let (credential, is_visit) = admitted.await?;
        // Only a private overlay answers with a credential. Its members may share an address.
        let source = credential
            .as_ref()
            .map_or(source, |_| Source::Carrier(peer));
        lock(&self.shared.registry).charge_to(place.id, source);
        // Run the stateless checks before the replay guard, which must store the offer.
        let connector = &self.shared.connector;
        let allowed = place.may_admit(peer, mark(&offer));
        allowed.inspect_err(|error| self.note_full(peer, error))?;
        if websocket.is_some() {
            tunnel_key(offer.sdp())?;
        } else {
            connector.check(offer.sdp()).map_err(TransportError::from)?;
        }
        lock(&self.shared.guard).admit(&offer, source, signing.now_ms)?;
        place.admit(peer, mark(&offer))?;
        let Opened { transport, events } = match websocket {
            Some(opened) => opened,
            None => connector.accept(offer.sdp()).await?,
        };
        let answered = async {
            let answer = transport.answer(offer.sdp());
            let sdp = self.within_signal_deadline(answer).await?;
            let sdp = listening::told(sdp, self.shared.config.listens);
            let sdp = claims::attach(visit::mark(sdp, is_visit), shown.admission.as_deref());
            let nonce = self.shared.identity.nonce();
            self.signing().answer(&offer, sdp, credential, nonce)
        };
        match self.unless_stopping(answered).await {
            Ok(answer) => {
                let asked = PeerFacts {
                    peer,
                    url: None,
                    witness: None,
                    account: Some(Box::new(offer.account().clone())),
                    listens: listening::said(offer.sdp()),
                    caller,
                };
                let link = self.link(&place, asked, transport.as_ref());
                // Do not wait for it to open. The node gets an event when it is up.
                drop(self.run(place, link, Opened { transport, events }).await?);
                Ok(answer.to_bytes())
            }
            Err(error) => {
                transport.close().await;
                Err(error)
            }
        }
    }

    pub(super) async fn dial_once<F>(
        &self,
        target: Target<'_>,
        carry: &impl Fn(Vec<u8>) -> F,
    ) -> Result<LinkUp, LinkError>
    where
        F: Future<Output = Result<Vec<u8>, LinkError>>,
    {
        if let Some(peer) = target.peer() {
            self.may_connect(peer, true)?;
        }
        let mut recovery = None;
        loop {
            let place = HandshakeSlot::begin(&self.shared, Direction::Outbound)?;
            let opened = self.shared.connector.open_with(recovery).await?;
            let transport = Arc::clone(&opened.transport);
            let dialled = Box::pin(self.dial_over(place, opened, target, carry)).await;
            match transport.reopen_with() {
                // Only the answer shows what kind of node the peer is. The next offer replaces this one there.
                Some(needed) if recovery.is_none() => recovery = Some(needed),
                _ => return dialled,
            }
        }
    }

    /// Offers `opened` to the target, and waits until the link is open or has lost to another.
    pub(super) async fn dial_over<F>(
        &self,
        place: HandshakeSlot,
        opened: Opened,
        target: Target<'_>,
        carry: impl FnOnce(Vec<u8>) -> F,
    ) -> Result<LinkUp, LinkError>
    where
        F: Future<Output = Result<Vec<u8>, LinkError>>,
    {
        let id = place.id;
        let Opened { transport, events } = opened;
        let is_websocket = transport.is_websocket();
        let asked = async {
            let (asked, sdp) = self.ask(&place, target, carry, transport.offer()).await?;
            transport.conclude(&sdp).await?;
            if transport.reopen_with().is_some() {
                return Err(TransportError::Closed.into());
            }
            Ok(asked)
        };
        let running = match self.unless_stopping(asked).await {
            Ok(asked) => {
                let peer = asked.peer;
                let link = self.link(&place, asked, transport.as_ref());
                let opened = self.run(place, link, Opened { transport, events }).await;
                opened.map(|opened| (peer, opened))
            }
            Err(error) => {
                transport.close().await;
                drop(place);
                Err(error)
            }
        };
        let (peer, opened) = running?;
        match opened.await {
            Ok(Ok(())) => {
                // A configured transport says nothing about the network.
                if let Some(source) = target.url().filter(|_| self.falls_back()) {
                    self.memory()
                        .note(|paths| paths.note_link(source, is_websocket));
                }
                Ok(LinkUp { link: id, peer })
            }
            Ok(Err(reason)) => Err(LinkError::NotOpened { peer, reason }),
            Err(_) => Err(LinkError::ShuttingDown),
        }
    }

    /// Sends an offer and verifies the answer. Returns the peer and its session description.
    async fn ask<F>(
        &self,
        place: &HandshakeSlot,
        target: Target<'_>,
        carry: impl FnOnce(Vec<u8>) -> F,
        offer: impl Future<Output = Result<String, TransportError>>,
    ) -> Result<(PeerFacts, String), LinkError>
    where
        F: Future<Output = Result<Vec<u8>, LinkError>>,
    {
        let sdp = self.within_signal_deadline(offer).await?;
        let sdp = listening::told(sdp, self.shared.config.listens);
        let visited = self.visit_at(target.url(), target.peer());
        let sdp = visit::mark(sdp, visited.is_some());
        let nonce = self.shared.identity.nonce();
        let (offer, mark) = self.signing().offer(sdp, self.credential(), nonce)?;
        let answer = carry(offer.to_bytes()).await;
        // The refusal of a visit says nothing about this node's standing in its own overlay.
        if let (Err(error), None) = (&answer, visited) {
            self.note_refusal(error);
        }
        let answer = answer?;
        let answer = self
            .signing()
            .verify_answer(&answer, &offer, target.peer())
            .inspect_err(|error| self.note_protocol(error, true))?;
        let peer = answer.signer();
        if let Target::Url(_, dial) = target {
            self.memory().check_signer(&dial.url, peer)?;
            dial.note_reached(peer);
            self.may_connect(peer, true)?;
        }
        self.take_admission(&offer, answer.sdp()).await?;
        self.admit_answer_or_visit(peer, answer.sdp(), visited)
            .await?;
        if let Target::Url(source, dial) = target {
            self.memory().note_answer(source, &dial.url, peer);
        }
        place.admit(peer, mark)?;
        // The answer signs the digest of our offer, which contains a fresh nonce.
        let witness = ClockWitness {
            issued_ms: answer.life().issued_ms,
            heard: Instant::now(),
        };
        let asked = PeerFacts {
            peer,
            url: target.url().map(str::to_owned),
            witness: Some(witness),
            account: Some(Box::new(answer.account().clone())),
            listens: listening::said(answer.sdp()),
            caller: None,
        };
        Ok((asked, answer.sdp().to_owned()))
    }

    /// Runs a handshake, unless the node shuts down first.
    pub(super) async fn unless_stopping<T>(
        &self,
        handshake: impl Future<Output = Result<T, LinkError>>,
    ) -> Result<T, LinkError> {
        tokio::select! {
            given = handshake => given,
            () = self.shared.stopping(Stopping::InOrder) => Err(LinkError::ShuttingDown),
        }
    }

    async fn within_signal_deadline(
        &self,
        described: impl Future<Output = Result<String, TransportError>>,
    ) -> Result<String, LinkError> {
        let deadline = self.shared.config.signal_deadline();
        let described = timeout(deadline, described).await;
        Ok(described.unwrap_or(Err(TransportError::Closed))?)
    }

    pub(super) fn signing(&self) -> Signing {
        Signing {
            signer: self.shared.identity.signer(),
            now_ms: self.shared.identity.now_ms(),
        }
    }

    fn link(
        &self,
        place: &HandshakeSlot,
        asked: PeerFacts,
        transport: &dyn Transport,
    ) -> Arc<Link> {
        let byte_window = transport.byte_window();
        let config = &self.shared.config;
        let [a, b, c, d, e, f, g, h, ..] = self.shared.identity.nonce();
        let mut session = SessionConfig::new(self.shared.identity.signer().network());
        session.windows = Windows::sized(byte_window);
        session.window_scale_max = transport.window_scale_max();
        session.quota = config.quota;
        session.jitter_seed = u64::from_le_bytes([a, b, c, d, e, f, g, h]);
        session.handshake_deadline_ms = config.handshake_deadline_ms;
        session.fin_deadline_ms = config.fin_deadline_ms;
        if transport.is_websocket() {
            session.send_hello_once();
        }
        let now_ms = u64::try_from(self.shared.epoch.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut session = Session::new(session, now_ms);
        if transport.is_metered() {
            session.set_probe_intervals(PROBE_METERED_MS, PROBE_METERED_MS);
        } else if transport.has_fast_path() {
            session.set_probe_intervals(PROBE_IDLE_MS, PROBE_RESTING_MS);
        }
        let epoch = self.shared.epoch;
        let queued = Arc::clone(&self.shared.queued);
        let mut link = Link::new(place.id, asked, byte_window, session, queued, epoch);
        link.is_websocket = transport.is_websocket();
        Arc::new(link)
    }

    /// Starts the link's driver, which takes over its registry slot.
    async fn run(
        &self,
        place: HandshakeSlot,
        link: Arc<Link>,
        opened: Opened,
    ) -> Result<oneshot::Receiver<Result<(), DownReason>>, LinkError> {
        let Opened { transport, events } = opened;
        let attached = lock(&self.shared.registry).attach(place.id, link.peer, Arc::clone(&link));
        if let Err(error) = attached {
            transport.close().await;
            return Err(error.into());
        }
        let (opened, opens) = oneshot::channel();
        let shared = Arc::clone(&self.shared);
        let driver = Driver::new(link, shared, Arc::clone(&transport), events, opened);
        place.keep();
        self.shared.changed();
        transport.beside(run_boxed(driver));
        Ok(opens)
    }
}

/// Compiles the driver once, in this crate, although the generic [`Links::dial_peer`] reaches it.
#[inline(never)]
fn run_boxed(driver: Driver) -> BoxFuture<'static, ()> {
    Box::pin(driver.run())
}

/// The target of a dial.
#[derive(Debug, Clone, Copy)]
pub(super) enum Target<'a> {
    /// Whichever node answers at this URL.
    Url(&'a str, &'a UrlDial),
    /// The node of this account.
    Peer(Did),
    /// The node of this account, at this URL.
    PeerAt(Did, &'a str),
}

impl<'a> Target<'a> {
    pub(super) const fn url(self) -> Option<&'a str> {
        match self {
            Self::Url(url, _) | Self::PeerAt(_, url) => Some(url),
            Self::Peer(_) => None,
        }
    }

    const fn peer(self) -> Option<Did> {
        match self {
            Self::Url(..) => None,
            Self::Peer(peer) | Self::PeerAt(peer, _) => Some(peer),
        }
    }
}

/// A handshake's slot in the registry, released when dropped.
#[derive(Debug)]
pub(super) struct HandshakeSlot {
    shared: Arc<Shared>,
    pub(super) id: LinkId,
    kept: bool,
}

impl HandshakeSlot {
    pub(super) fn begin(shared: &Arc<Shared>, direction: Direction) -> Result<Self, LinkError> {
        let id = lock(&shared.registry).begin(direction)?;
        Ok(Self {
            shared: Arc::clone(shared),
            id,
            kept: false,
        })
    }

    fn may_admit(&self, peer: Did, mark: Mark) -> Result<(), LinkError> {
        Ok(lock(&self.shared.registry).may_admit(self.id, peer, mark)?)
    }

    fn admit(&self, peer: Did, mark: Mark) -> Result<(), LinkError> {
        Ok(lock(&self.shared.registry).admit(self.id, peer, mark)?)
    }

    /// Leaves the slot for the driver to release.
    fn keep(mut self) {
        self.kept = true;
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        if !self.kept {
            lock(&self.shared.registry).remove(self.id);
            self.shared.changed();
        }
    }
}
