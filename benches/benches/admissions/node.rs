//! Admission by a real node: signed transactions arrive on WebRTC data channels, and count once they
//! are durable in its receive queue and a consumer has them. The consumer acknowledges each.
//!
//! The transactions are signed before the clock starts. They are not sealed, and each has one
//! message. Their senders' links run in this process, on the same cores.

use std::collections::VecDeque;
use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail};
use ed25519_dalek::{Signer as _, SigningKey};
use futures_util::future::try_join_all;
use overlane_core::identity::{Account, Delegatee, Delegation, Life, Signer, VerifyContext};
use overlane_core::transaction::{
    Data, Message, Namespace, PROOF_TTL_DEFAULT_MS, Payload, PendingPayload, RelayFields, Terms,
    Transaction,
};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Did, NetworkId, TxId};
use overlane_link::{LinkConfig, LinkEvent, LinkHandle, LinkIdentity, Links};
use overlane_node::delivery::{BATCH_MAX, Disposition};
use overlane_node::{Node, NodeBuilder};
use overlane_runtime::internal::Internals;
use tokio::sync::{Notify, mpsc};
use zeroize::Zeroizing;

/// The network of a new home.
pub(crate) const NETWORK: NetworkId = NetworkId(1);

/// The number of links that forward for many origins. A node limits the streams that one link may
/// introduce.
const RELAYS: usize = 32;

/// Up to this many origins have a link each. It is the number of members that a server takes by default.
pub(crate) const DIRECT_MAX: usize = 200;

/// A node that delivers nothing for this long has stopped. A whole sample can take longer on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The baseline: two calls of the library's strict check, `count` times, on every core. A node needs one check
/// for a transaction that comes directly, and two for a relayed one, unless they are signed in runs.
pub(crate) fn verify_strict(count: usize) -> Duration {
    let (signer, message) = (SigningKey::from_bytes(&[1; 32]), [7; 32]);
    let (key, signature) = (signer.verifying_key(), signer.sign(&message));
    let (taken, started) = (AtomicUsize::new(0), Instant::now());
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while taken.fetch_add(1, Ordering::Relaxed) < 2 * count {
                    assert!(key.verify_strict(black_box(&message), &signature).is_ok());
                }
            });
        }
    });
    started.elapsed()
}

/// The address that the node listens on. Links on loopback have no loss recovery, and so hide its cost.
pub(crate) fn host() -> Result<IpAddr> {
    let Ok(host) = std::env::var("OVERLANE_BENCH_HOST") else {
        return Ok(Ipv4Addr::LOCALHOST.into());
    };
    host.parse()
        .context("OVERLANE_BENCH_HOST must be an IP address of this machine")
}

fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.unwrap_or_default().as_millis() as u64
}

fn life() -> Life {
    Life {
        issued_ms: now_ms(),
        ttl_ms: PROOF_TTL_DEFAULT_MS,
    }
}

fn signer(number: usize) -> Result<Signer> {
    let seed = |of| Zeroizing::new(blake3::derive_key(of, &number.to_le_bytes()));
    let (account, life) = (Account::ed25519(seed("account"))?, life());
    let delegatee = Delegatee::from_seed(seed("delegatee"));
    let delegation = Delegation::issue(&account, &delegatee, NETWORK, life)?;
    let context = VerifyContext {
        network: NETWORK,
        now_ms: life.issued_ms,
    };
    Ok(Signer::new(delegatee, delegation.verify(&context)?)?)
}

#[derive(Debug)]
struct Identity(Signer, AtomicU64);

impl LinkIdentity for Identity {
    fn signer(&self) -> Signer {
        self.0.clone()
    }

    fn now_ms(&self) -> u64 {
        now_ms()
    }

    fn nonce(&self) -> [u8; 32] {
        let number = self.1.fetch_add(1, Ordering::Relaxed);
        let own = [&self.0.did().0[..], &number.to_be_bytes()[..]].concat();
        blake3::derive_key("nonce", &own)
    }
}

/// A link to the node, without a node at this end.
struct Sender {
    signer: Arc<Signer>,
    link: LinkHandle,
    room: Arc<Notify>,
    /// Why the link went down, if it did.
    down: Arc<OnceLock<String>>,
    _links: Links,
}

impl Sender {
    async fn dial(signer: Signer, url: &str) -> Result<Self> {
        let identity = Identity(signer.clone(), AtomicU64::new(0));
        let (links, mut events) = Links::start(LinkConfig::default(), Arc::new(identity));
        links.dial(url).await?;
        let Some(LinkEvent::Up { link, .. }) = events.recv().await else {
            bail!("the link did not come up");
        };
        let link = links.handle(link).context("the link is down")?;
        let (room, down) = (Arc::new(Notify::new()), Arc::new(OnceLock::new()));
        tokio::spawn(listen(
            link.clone(),
            events,
            Arc::clone(&room),
            Arc::clone(&down),
        ));
        Ok(Self {
            signer: signer.into(),
            link,
            room,
            down,
            _links: links,
        })
    }

    async fn send(&self, frames: Vec<Vec<u8>>) -> Result<()> {
        for frame in frames {
            // A link that is down ends the sample through the consumer's timeout.
            while self.link.send(Class::Application, frame.clone()).is_err() {
                self.room.notified().await;
            }
        }
        Ok(())
    }
}

/// Discards what the node sends, which is its ring's traffic.
async fn listen(
    link: LinkHandle,
    mut events: mpsc::Receiver<LinkEvent>,
    room: Arc<Notify>,
    down: Arc<OnceLock<String>>,
) {
    while let Some(event) = events.recv().await {
        match event {
            LinkEvent::Frames { class, frames, .. } => link.taken(class, frames.len()),
            LinkEvent::Down { reason, .. } => {
                down.get_or_init(|| format!("{reason:?}"));
            }
            _ => room.notify_one(),
        }
    }
}

/// A node and its senders.
pub(crate) struct Loaded {
    node: Node,
    origins: Vec<Signer>,
    /// The payloads under one signature, or `None` for single signatures.
    run_length: Option<usize>,
    senders: Vec<Sender>,
    signed: usize,
}

impl Loaded {
    /// Up to [`DIRECT_MAX`] origins use their own links. More of them are forwarded by [`RELAYS`] links. The node's link
    /// limit is raised to fit; all its other settings are the defaults.
    pub(crate) async fn start(
        builder: NodeBuilder,
        origins: usize,
        run_length: Option<usize>,
    ) -> Result<Self> {
        let (builder, hops) = match origins {
            1 => (builder, 0..1),
            // Except on loopback, one address gets only half of a node's links.
            ..=DIRECT_MAX => (builder.links_max(2 * origins), 0..origins),
            _ => (builder.links_max(2 * RELAYS), origins..origins + RELAYS),
        };
        let node = builder.listen((host()?, 0).into()).spawn().await?;
        let url = node.url().context("the node is not listening")?.to_string();
        let mut senders = Vec::new();
        for hop in hops {
            senders.push(Sender::dial(signer(hop)?, &url).await?);
        }
        Ok(Self {
            node,
            origins: (0..origins).map(signer).collect::<Result<_>>()?,
            senders,
            run_length,
            signed: 0,
        })
    }

    /// Signs the next `count` transactions, from each origin in turn. Returns each sender's frames.
    fn sign(&mut self, count: usize, to: Did) -> Result<Vec<Vec<Vec<u8>>>> {
        let mut waiting = Vec::from_iter(self.senders.iter().map(|_| Vec::new()));
        let (life, relay) = (life(), RelayFields::direct(to));
        let context = VerifyContext {
            network: NETWORK,
            now_ms: life.issued_ms,
        };
        let data = Data::parse(to_vec(&message()))?;
        for number in self.signed..self.signed + count {
            let origin = self
                .origins
                .get(number % self.origins.len())
                .context("no origin")?;
            let hop = number % self.senders.len();
            let signer = Arc::clone(&self.senders.get(hop).context("no sender")?.signer);
            let terms = Terms {
                destination: to,
                tx_id: TxId((number as u128).to_be_bytes()),
                sequence: (number / self.origins.len()) as u64,
                life,
            };
            let pending = if signer.did() == origin.did() {
                PendingPayload::new(terms, data.clone(), relay, signer)?
            } else {
                let transaction = Transaction::sign_data(terms, data.clone(), origin)?;
                let received =
                    Payload::carry(transaction, relay, origin, life)?.verify(&context)?;
                PendingPayload::forward(received, relay, signer, life)?
            };
            waiting.get_mut(hop).context("no sender")?.push(pending);
        }
        self.signed += count;
        Ok(waiting
            .into_iter()
            .map(|payloads| self.frames(payloads))
            .collect())
    }

    fn frames(&self, mut payloads: Vec<PendingPayload>) -> Vec<Vec<u8>> {
        let Some(length) = self.run_length else {
            let signed = payloads.iter_mut().map(PendingPayload::sign_singly);
            return signed.map(|payload| payload.to_frame(|_| false)).collect();
        };
        let mut frames = Vec::new();
        for run in payloads.chunks_mut(length) {
            let framed = PendingPayload::sign_frame(&*run).map_or(0, |(frame, count)| {
                frames.push(frame);
                count
            });
            let mut rest = Vec::from_iter(run.iter_mut().skip(framed));
            PendingPayload::sign_runs(&mut rest);
            let signed = rest.iter().filter_map(|pending| pending.signed());
            frames.extend(signed.map(|payload| payload.to_frame(|_| false)));
        }
        frames
    }

    /// The time until the consumer has `count` more messages.
    pub(crate) async fn admit(&mut self, count: usize) -> Result<Duration> {
        let frames = self.sign(count, self.node.did())?;
        let started = Instant::now();
        let sends = self.senders.iter().zip(frames);
        let sends = try_join_all(sends.map(|(sender, frames)| sender.send(frames)));
        let (_, finished) =
            tokio::try_join!(sends, consume(&self.node, count)).with_context(|| {
                let down =
                    Vec::from_iter(self.senders.iter().filter_map(|sender| sender.down.get()));
                format!("not every transaction was admitted (links down: {down:?})")
            })?;
        Ok(finished - started)
    }
}

fn message() -> Message<'static> {
    Message::Application {
        namespace: Namespace::default(),
        body: &[b'x'; 100],
    }
}

/// Receives and acknowledges `count` messages. Returns when the last one was received.
pub(crate) async fn consume(node: &Node, count: usize) -> Result<Instant> {
    let (mut receiver, queue) = (node.receiver(), node.queue());
    let (mut received, mut acks) = (0, Vec::new());
    while received < count {
        let messages = tokio::time::timeout(PATIENCE, receiver.batch(BATCH_MAX, true))
            .await
            .with_context(|| format!("delivery stopped after {received} of {count} messages"))??;
        received += messages.len();
        let ids = messages.iter().map(|message| message.id).collect();
        acks.push(queue.settle(ids, Disposition::Ack));
    }
    let finished = Instant::now();
    tokio::time::timeout(PATIENCE, try_join_all(acks))
        .await
        .context("the store did not commit the last acknowledgements")??;
    Ok(finished)
}

/// Sends `count` transactions in signed runs. Returns when the last one was received.
pub(crate) async fn stream(from: &Node, to: &Node, count: usize) -> Result<Instant> {
    const IN_FLIGHT: usize = 512;
    let send = async {
        let mut sending = VecDeque::new();
        for _ in 0..count {
            sending.push_back(
                from.transaction(to.did(), message())
                    .in_run()
                    .start()
                    .await?,
            );
            if sending.len() > IN_FLIGHT
                && let Some(oldest) = sending.pop_front()
            {
                oldest.await?;
            }
        }
        anyhow::Ok(())
    };
    Ok(tokio::try_join!(send, consume(to, count))?.1)
}

/// The mean length of the runs that a real node signs while it streams transactions to another.
pub(crate) async fn real_run_length(folder: &Path) -> Result<usize> {
    let from = Node::open(folder.join("from")).await?;
    let to = Node::open(folder.join("to")).await?;
    from.join_ticket(&to.invite(Default::default()).await?.to_string())
        .await?;
    let before = from.seen(|peer| peer.run_counts()).await?;
    stream(&from, &to, 16_384).await?;
    let length = from
        .seen(|peer| peer.run_counts())
        .await?
        .mean_length_since(before) as usize;
    from.shutdown().await;
    to.shutdown().await;
    Ok(length.max(1))
}
