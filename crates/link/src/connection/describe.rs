//! Exchanging session descriptions: choosing interfaces, resolving servers, gathering candidates.

use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use overlane_signal::sdp::quick;
use tokio::time::timeout;
use webrtc::peer_connection::{RTCConfigurationBuilder, RTCSessionDescription};
use webrtc::runtime::AsyncUdpSocket;

use super::{Connection, negotiation};
use crate::ice::{GATHER_DEADLINE_MS, GATHER_EXTENSION_MS, IceServer, LinkPath};
use crate::mtu::PathMtu;
use crate::network::{is_loopback, route_source, wildcard};
use crate::ports::bind_error;
use crate::sdp::{self, Candidate, Description, Reach};
use crate::settings;
use crate::socket::{CheckPacer, Flow, Keepalives, PeerPath};
use crate::stun::{self, StunMode};
use crate::transport::{FAST_PATH, Recovery, Transport, TransportError};
use crate::tried::Way;

/// Offers version 1 of loss recovery. An answer with this line accepts it.
const FLOW: &str = "a=x-overlane-flow:1";

/// The recovery of a link to the author of this description.
pub(super) fn recovery(sdp: &str, remote: &Description, wants_flow: bool) -> Recovery {
    if wants_flow && remote.mtu_tag.is_some() && sdp.lines().any(|line| line == FLOW) {
        Recovery::Flow
    } else {
        Recovery::Sctp
    }
}

impl Connection {
    pub(super) async fn make_offer(&self) -> Result<String, TransportError> {
        let reach = self.scope.expects;
        self.bind_for(reach).await?;
        let advertised = self.resolve(reach).await?;
        let mapped = self.ask_peers(&advertised, reach).await;
        let offer = self.peer_connection.create_offer(None).await;
        let offer = offer.map_err(negotiation("create an offer"))?;
        let offer = self.gather(offer, &advertised, &mapped, reach).await?;
        Ok(format!("{offer}{FAST_PATH}\r\n{FLOW}\r\n"))
    }

    pub(super) async fn make_answer(&self, offer: &str) -> Result<String, TransportError> {
        let (offer, reach) = self.read(offer, true)?;
        self.bind_for(reach).await?;
        // Before the offer is applied, which starts ICE's timeout.
        let advertised = self.resolve(reach).await?;
        let mapped = self.ask_peers(&advertised, reach).await;
        self.apply(RTCSessionDescription::offer(offer)).await?;
        let answer = self.peer_connection.create_answer(None).await;
        let answer = answer.map_err(negotiation("create an answer"))?;
        let answer = self.gather(answer, &advertised, &mapped, reach).await?;
        Ok(match self.runtime.has_flow() {
            true => format!("{answer}{FAST_PATH}\r\n{FLOW}\r\n"),
            false => format!("{answer}{FAST_PATH}\r\n"),
        })
    }

    pub(super) async fn accept_answer(&self, answer: &str) -> Result<(), TransportError> {
        let (answer, reach) = self.read(answer, false)?;
        if self.reopen_with().is_some() {
            // The caller offers again, so no checks are started.
            return Ok(());
        }
        self.bind_for(reach).await?;
        self.apply(RTCSessionDescription::answer(answer)).await
    }

    /// Records the peer's description. Returns the text for the library, and the reach it needs.
    fn read(&self, sdp: &str, answering: bool) -> Result<(String, Reach), TransportError> {
        let (config, mut remote) = (&self.config, Description::parse(sdp)?);
        let on_loopback = remote.candidates.iter().any(|it| it.ip().is_loopback());
        self.peer_listens_on_loopback
            .store(on_loopback, Ordering::Relaxed);
        let has_fast_path = sdp.lines().any(|line| line == FAST_PATH);
        self.peer_has_fast_path
            .store(has_fast_path, Ordering::Release);
        let reach = self.scope.select(&mut remote.candidates, answering)?;
        let addresses: Vec<_> = remote.candidates.iter().map(|it| it.address).collect();
        let is_remote = addresses
            .iter()
            .any(|address| !self.scope.is_own(address.ip()));
        if is_remote {
            config.ice_servers.network().note_remote_peer();
        }
        self.runtime.stun().handle_description(sdp, &addresses);
        let relays = config.asked().filter(|server| server.is_turn()).count();
        let window = Duration::from_millis(config.disconnected_ms.saturating_add(config.failed_ms));
        let on_network = reach == Reach::Network;
        #[cfg(test)]
        let on_network = on_network || self.runtime.cable.is_long();
        // Loopback loses nothing, so recovery would only cost processor time.
        let recovery = recovery(sdp, &remote, on_network || !answering);
        let agreed = recovery == Recovery::Flow;
        // Within one machine, loss recovery is quicker than even the short timeout.
        if recovery != self.recovery && (is_remote || !agreed) {
            let _ = self.reopen_with.set(Some(recovery));
        }
        let flow = |tag| Box::new(Flow::new(self.mtu_tag, tag, Instant::now()));
        self.runtime.set_peer(PeerPath {
            flow: remote.mtu_tag.filter(|_| agreed).map(flow),
            flow_via: None,
            flow_source: None,
            pacer: CheckPacer::new(addresses, relays, window),
            keepalives: Keepalives::of(config),
            mtu: remote.mtu_tag.map(|tag| PathMtu::new(self.mtu_tag, tag)),
        });
        let way = |it: &Candidate| Way {
            kind: it.kind,
            address: it.address,
            answered: false,
        };
        let ways = remote.candidates.iter().map(way).collect();
        self.runtime.gathering().offered(ways);
        let name = sdp.lines().find_map(|it| it.strip_prefix("a=ice-ufrag:"));
        if let Some(Ok(name)) = name.map(|it| it.as_bytes().try_into()) {
            let _ = self.far_name.set(name);
        }
        self.expected.send_replace(Some(remote.fingerprint()));
        Ok((quick::accept(sdp, remote.to_sdp()), reach))
    }

    async fn apply(
        &self,
        remote: webrtc::error::Result<RTCSessionDescription>,
    ) -> Result<(), TransportError> {
        let applied = async { self.peer_connection.set_remote_description(remote?).await };
        applied
            .await
            .map_err(negotiation("apply the peer's session description"))
    }

    /// Opens its own sockets to all interfaces if `reach` needs them.
    async fn bind_for(&self, reach: Reach) -> Result<(), TransportError> {
        if self.scope.pinned || reach == Reach::Loopback {
            return Ok(());
        }
        for endpoint in self.runtime.endpoints() {
            if let Some(own) = &endpoint.own {
                let ip = endpoint.address.ip();
                let covered = own.cover(wildcard(ip)).await;
                covered.map_err(|cause| bind_error(ip, self.config.ports, &cause))?;
            }
        }
        Ok(())
    }

    /// A connection that stays on loopback by choice contacts no server elsewhere.
    fn asks(&self, server: &IceServer, reach: Reach) -> bool {
        self.config.asks(server)
            && (self.runtime.asks_relays() || !server.is_turn())
            && (self.scope.pinned || reach == Reach::Network || is_loopback(server.host()))
    }

    fn sockets(&self) -> Vec<SocketAddr> {
        self.runtime
            .endpoints()
            .iter()
            .map(|it| it.offered())
            .collect()
    }

    /// Resolves all names concurrently, and gives the library the servers to ask. Returns the advertised addresses.
    async fn resolve(&self, reach: Reach) -> Result<Vec<IpAddr>, TransportError> {
        let network = self.config.ice_servers.network();
        let servers: Vec<_> = self
            .config
            .asked()
            .filter(|it| self.asks(it, reach))
            .collect();
        let mut names: Vec<_> = servers.iter().map(|it| it.host().to_owned()).collect();
        if reach == Reach::Network {
            names.extend(network.advertised().iter().map(ToString::to_string));
        }
        let lookups: Vec<_> = names
            .iter()
            .map(|name| network.resolver().resolve(name))
            .collect();
        let mut found = join_all(lookups).await.into_iter();
        let sockets = self.sockets();
        let mut reachable = Vec::new();
        for (server, ips) in servers.iter().zip(&mut found) {
            let routed = |socket: &SocketAddr| {
                let mut ips = ips.iter().filter(|ip| ip.is_ipv4() == socket.is_ipv4());
                let ip = ips.find(|ip| self.scope.pinned || route_source(**ip).is_some())?;
                Some(SocketAddr::new(*ip, server.port()))
            };
            let mut addresses: Vec<_> = sockets.iter().filter_map(routed).collect();
            if servers
                .iter()
                .any(|it| it.is_turn() && it.place() == server.place())
            {
                // One allocation is enough.
                addresses.truncate(1);
            }
            self.runtime
                .gathering()
                .resolved(&server.place(), &addresses);
            if !addresses.is_empty() {
                reachable.push(*server);
            }
        }
        let configuration =
            RTCConfigurationBuilder::new().with_ice_servers(settings::servers(&reachable));
        self.peer_connection
            .set_configuration(configuration.build())
            .await
            .map_err(negotiation("use the ICE servers"))?;
        Ok(found.flatten().collect())
    }

    /// The connection's public addresses, as linked peers report them. Configured servers take their place.
    async fn ask_peers(&self, advertised: &[IpAddr], reach: Reach) -> Vec<SocketAddr> {
        let servers = &self.config.ice_servers;
        if reach == Reach::Loopback || servers.iter().next().is_some() {
            return Vec::new();
        }
        let endpoints = &self.runtime.endpoints();
        let send = |to: SocketAddr, request: Vec<u8>| async move {
            let endpoint = endpoints
                .iter()
                .find(|endpoint| endpoint.address.is_ipv4() == to.is_ipv4());
            if let Some(endpoint) = endpoint {
                // A request that the system refuses counts as lost.
                let _ = endpoint.send_to(&request, to).await;
            }
        };
        let is_known = |ip| self.scope.is_own(ip) || advertised.contains(&ip);
        let mut mapped = self
            .runtime
            .stun()
            .discover(servers.network().stun(), is_known, send)
            .await;
        mapped.retain(|address| reach.allows(address.ip()));
        mapped
    }

    /// The line that announces STUN, unless the candidates show that this node is behind a NAT.
    fn stun_announcement(&self, candidates: &[Candidate], advertised: &[IpAddr]) -> Option<String> {
        let mut reflexive = candidates
            .iter()
            .filter(|candidate| candidate.kind == LinkPath::Reflexive);
        let is_reachable = reflexive.all(|candidate| advertised.contains(&candidate.ip()));
        let answers = self.config.ice_servers.network().stun().mode() != StunMode::Off;
        self.shared_port
            .filter(|_| answers && is_reachable)
            .map(stun::announcement)
    }

    /// Applies this side's description and returns it with every candidate.
    async fn gather(
        &self,
        local: RTCSessionDescription,
        advertised: &[IpAddr],
        mapped: &[SocketAddr],
        reach: Reach,
    ) -> Result<String, TransportError> {
        let applied = self.peer_connection.set_local_description(local).await;
        applied.map_err(negotiation("gather candidates"))?;
        let (servers, gathering) = (&self.config.ice_servers, self.runtime.gathering());
        if !self.gathered_within(GATHER_DEADLINE_MS).await && servers.may_still_answer(gathering) {
            self.gathered_within(GATHER_EXTENSION_MS).await;
        }
        servers.judge(gathering, |server| self.asks(server, reach));
        let local = self.peer_connection.local_description().await;
        let local = quick::announce(&local.ok_or(TransportError::Closed)?.sdp);
        let mut gathered = Candidate::all_in(&local);
        gathered.extend(
            mapped
                .iter()
                .map(|address| Candidate::new(LinkPath::Reflexive, *address, 0)),
        );
        let candidates = self
            .scope
            .candidates(&self.sockets(), advertised, &gathered, reach);
        let mut text = sdp::write_local(&local, &candidates, self.mtu_tag);
        text.extend(self.stun_announcement(&candidates, advertised));
        Ok(text)
    }

    async fn gathered_within(&self, ms: u64) -> bool {
        let mut states = self.state.subscribe();
        let gathered = states.wait_for(|state| state.gathered);
        timeout(Duration::from_millis(ms), gathered).await.is_ok()
    }
}
