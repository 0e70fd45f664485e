//! One connection's part in STUN: it discovers its public address, and whether its peer can serve later connections.
//!
//! The WebRTC library's own client is not used. It takes every datagram from a server's address for itself, and here
//! the server may also be the connection's peer.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rtc::stun::message::Message;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::{MISSES_MAX, Registration, Server, StunPeers, message};
use crate::driver::lock;
use crate::ice::{GATHER_DEADLINE_MS, GATHER_EXTENSION_MS};
use crate::settings::CHECKS_PER_OFFER_MAX;
use crate::socket::TransactionId;

/// How often a request is sent.
pub(super) const TRANSMISSIONS: u32 = 3;

/// A request is repeated after the link's round trip and this margin, and at the latest after [`RETRY_MAX_MS`].
const RETRY_MARGIN: Duration = Duration::from_millis(150);
const RETRY_MAX_MS: u64 = 800;

/// How long the other peer may take after the first answer. It sees another port if the router had to renumber one.
const SECOND_ANSWER_WAIT: Duration = Duration::from_millis(30);

const _: () =
    assert!(TRANSMISSIONS as u64 * RETRY_MAX_MS <= GATHER_DEADLINE_MS + GATHER_EXTENSION_MS);

#[derive(Debug, Default)]
pub(crate) struct StunClient {
    queries: Mutex<Vec<Query>>,
    answered: Notify,
    /// Set from the peer's announcement until the connection is up.
    prospect: Mutex<Option<Prospect>>,
}

#[derive(Debug)]
struct Query {
    server: Arc<Server>,
    request: Message,
    mapped: Option<SocketAddr>,
}

/// A peer that has announced STUN.
#[derive(Debug)]
struct Prospect {
    port: NonZeroU16,
    /// Its candidates, each with the result of the latest check that it answered.
    candidates: BTreeMap<SocketAddr, Option<CheckResult>>,
    /// When the latest checks were sent, newest first.
    checks: VecDeque<(TransactionId, Instant)>,
}

#[derive(Debug)]
struct CheckResult {
    mapped: IpAddr,
    round_trip: Duration,
}

impl StunClient {
    /// Asks linked peers for the connection's public addresses. `send` sends a datagram from its socket.
    pub(crate) async fn discover<F: Future<Output = ()>>(
        &self,
        peers: &StunPeers,
        is_known: impl Fn(IpAddr) -> bool,
        send: impl Fn(SocketAddr, Vec<u8>) -> F,
    ) -> Vec<SocketAddr> {
        let servers = peers.choose(is_known);
        let awaited = servers.iter().filter(|server| server.misses() < MISSES_MAX);
        let retry_after = awaited.map(|server| server.round_trip + RETRY_MARGIN).max();
        let query = |server| {
            Some(Query {
                server,
                request: message::request()?,
                mapped: None,
            })
        };
        *lock(&self.queries) = servers.into_iter().filter_map(query).collect();
        for _ in 0..TRANSMISSIONS {
            for (server, request) in self.unanswered() {
                send(server.address, request).await;
            }
            let Some(wait) = retry_after else { break };
            let wait = wait.min(Duration::from_millis(RETRY_MAX_MS));
            if timeout(wait, self.answered.notified()).await.is_ok() {
                if self
                    .unanswered()
                    .iter()
                    .any(|(server, _)| server.misses() < MISSES_MAX)
                {
                    let _ = timeout(SECOND_ANSWER_WAIT, self.answered.notified()).await;
                }
                break;
            }
        }
        let queries = lock(&self.queries);
        for Query { server, .. } in queries.iter().filter(|query| query.mapped.is_none()) {
            server
                .misses
                .store(server.misses().saturating_add(1), Ordering::Relaxed);
        }
        queries.iter().filter_map(|query| query.mapped).collect()
    }

    fn unanswered(&self) -> Vec<(Arc<Server>, Vec<u8>)> {
        let queries = lock(&self.queries);
        let open = queries.iter().filter(|query| query.mapped.is_none());
        open.map(|query| (Arc::clone(&query.server), query.request.raw.clone()))
            .collect()
    }

    /// Reads the peer's session description.
    pub(crate) fn handle_description(&self, sdp: &str, candidates: &[SocketAddr]) {
        *lock(&self.prospect) = message::announced_port(sdp).map(|port| Prospect {
            port,
            candidates: candidates.iter().map(|address| (*address, None)).collect(),
            checks: VecDeque::new(),
        });
    }

    /// Notes a connectivity check that is being sent to the peer.
    pub(crate) fn handle_check(&self, id: TransactionId) {
        if let Some(Prospect { checks, .. }) = &mut *lock(&self.prospect) {
            checks.truncate(CHECKS_PER_OFFER_MAX - 1);
            checks.push_front((id, Instant::now()));
        }
    }

    /// Reads a Binding response. Returns `true` if it answers a query, and so is not for the WebRTC library.
    pub(crate) fn handle_response(
        &self,
        from: SocketAddr,
        id: TransactionId,
        response: &[u8],
    ) -> bool {
        let is_answered = |query: &&mut Query| {
            query.server.address == from && query.request.transaction_id.0 == id
        };
        if let Some(query) = lock(&self.queries).iter_mut().find(is_answered) {
            if let (None, Some(mapped)) = (query.mapped, message::mapped_address(response)) {
                query.mapped = Some(mapped);
                query.server.misses.store(0, Ordering::Relaxed);
                self.answered.notify_one();
            }
            return true;
        }
        if let Some(prospect) = &mut *lock(&self.prospect)
            && let Some(result) = prospect.candidates.get_mut(&from)
            && let Some((_, sent_at)) = prospect.checks.iter().find(|(check, _)| *check == id)
            && let Some(mapped) = message::mapped_address(response)
        {
            *result = Some(CheckResult {
                mapped: mapped.ip(),
                round_trip: sent_at.elapsed(),
            });
        }
        false
    }

    /// Registers the connection, which is now authenticated and runs directly to `remote`. If the peer did not offer
    /// that address, it is behind a NAT and cannot serve.
    pub(crate) fn register(&self, peers: &StunPeers, remote: SocketAddr) -> Registration {
        let server = lock(&self.prospect).take().and_then(|mut prospect| {
            let result = prospect.candidates.remove(&remote)??;
            let address = SocketAddr::new(remote.ip(), prospect.port.get());
            Some(Server {
                address,
                sees: result.mapped,
                is_proved: address == remote,
                round_trip: result.round_trip,
                is_disturbed: false.into(),
                misses: 0.into(),
            })
        });
        peers.register(remote.ip(), server)
    }
}
