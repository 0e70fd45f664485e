//! Which local addresses one connection uses, and which of its peer's candidates it tries.
//!
//! Two invariants hold. Two loopback listeners on one machine link over loopback alone. A node that
//! listens on a network never sends checks to a loopback address that a peer names.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::Ordering;

use super::{is_assigned, is_routable};
use crate::ice::LinkPath;
use crate::sdp::{CANDIDATES_MAX, Candidate, Reach, SdpError};
use crate::settings::ConnectionConfig;

/// This machine's addresses when the connection was opened.
#[derive(Debug, Clone)]
pub(crate) struct Scope {
    /// Set if the node listens on loopback or has no other address.
    loopback: Option<IpAddr>,
    /// The other addresses, best first.
    addresses: Vec<IpAddr>,
    /// The operator chose the only address.
    pub(crate) pinned: bool,
    /// What an offer prepares for, before anything is known of its recipient.
    pub(crate) expects: Reach,
}

impl Scope {
    pub(crate) fn of(config: &ConnectionConfig) -> Self {
        let (bind, network) = (config.bind, &config.ice_servers.network().0);
        let Some(listener) = network.listener.or(bind.is_unspecified().then_some(bind)) else {
            return Self {
                loopback: bind.is_loopback().then_some(bind),
                addresses: Vec::from_iter((!bind.is_loopback()).then_some(bind)),
                pinned: true,
                expects: Reach::of(bind),
            };
        };
        let expects = match network.has_remote_peers.load(Ordering::Relaxed) {
            true => Reach::Network,
            false => Reach::of(listener),
        };
        Self::automatic(listener, network.addresses(expects), expects)
    }

    fn automatic(listener: IpAddr, mut addresses: Vec<IpAddr>, expects: Reach) -> Self {
        addresses.sort_by_key(|ip| *ip != listener);
        let offline = addresses.is_empty();
        let fallback = offline.then_some(Ipv4Addr::LOCALHOST.into());
        Self {
            loopback: listener.is_loopback().then_some(listener).or(fallback),
            addresses,
            pinned: false,
            expects: if offline { Reach::Loopback } else { expects },
        }
    }

    /// Where the sockets are first bound: one for each address family.
    pub(crate) fn binds(&self) -> Vec<IpAddr> {
        let families: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let bind = |localhost: IpAddr| {
            let mut own = self.loopback.iter().chain(&self.addresses).copied();
            let first = own.find(|ip| ip.is_ipv4() == localhost.is_ipv4())?;
            let too_early = self.expects == Reach::Loopback && !first.is_loopback();
            Some(if too_early && is_assigned(localhost) {
                localhost
            } else {
                first
            })
        };
        families.into_iter().filter_map(bind).collect()
    }

    pub(crate) fn is_own(&self, ip: IpAddr) -> bool {
        ip.is_loopback() || self.addresses.contains(&ip)
    }

    /// Keeps the candidates to try, and returns the reach that they need.
    pub(crate) fn select(
        &self,
        candidates: &mut Vec<Candidate>,
        answering: bool,
    ) -> Result<Reach, SdpError> {
        let first = candidates.first().map(Candidate::ip);
        let mut hosts = candidates.iter().filter(|it| it.kind == LinkPath::Host);
        let same_machine = self.loopback.is_some()
            && candidates.iter().any(|it| it.ip().is_loopback())
            && hosts.all(|it| self.is_own(it.ip()));
        // Machines behind different NATs can have equal addresses. So if both sides have remote
        // peers, the network is tried too.
        let one_side_is_local = first.is_some_and(|ip| ip.is_loopback())
            || (answering && self.expects == Reach::Loopback);
        let reach = if self.addresses.is_empty() || (same_machine && one_side_is_local) {
            Reach::Loopback
        } else {
            Reach::Network
        };
        candidates.retain(|it| match reach {
            Reach::Loopback => it.ip().is_loopback(),
            Reach::Network => is_routable(it.ip()) || (same_machine && it.ip().is_loopback()),
        });
        if candidates.len() > CANDIDATES_MAX {
            // Browsers list the candidates that cross NATs last.
            candidates.sort_by_key(|it| it.kind == LinkPath::Host);
            candidates.truncate(CANDIDATES_MAX);
        }
        match first {
            Some(address) if candidates.is_empty() => {
                Err(SdpError::CandidateReach { address, reach })
            }
            _ => Ok(reach),
        }
    }

    /// The candidates of this side's description. Those within `reach` come first.
    pub(crate) fn candidates(
        &self,
        sockets: &[SocketAddr],
        advertised: &[IpAddr],
        gathered: &[Candidate],
        reach: Reach,
    ) -> Vec<Candidate> {
        let on_socket = |kind, ips: &[IpAddr]| -> Vec<Candidate> {
            let candidate = |(rank, ip): (u8, &IpAddr)| {
                let socket = sockets.iter().find(|it| it.is_ipv4() == ip.is_ipv4())?;
                Some(Candidate::new(kind, (*ip, socket.port()).into(), rank))
            };
            (0..=u8::MAX).zip(ips).filter_map(candidate).collect()
        };
        let of_kind = |kind| gathered.iter().copied().filter(move |it| it.kind == kind);
        let hosts = on_socket(LinkPath::Host, &self.addresses);
        let reflexive = on_socket(LinkPath::Reflexive, advertised)
            .into_iter()
            .chain(of_kind(LinkPath::Reflexive))
            .filter(|it| hosts.iter().all(|host| host.address != it.address));
        let by_importance = on_socket(LinkPath::Host, self.loopback.as_slice())
            .into_iter()
            .chain(hosts.first().copied())
            .chain(of_kind(LinkPath::Relayed))
            .chain(reflexive)
            .chain(hosts.iter().copied());
        let mut all = Vec::new();
        // A server may report any address.
        for candidate in by_importance.filter(|it| self.may_offer(it.ip())) {
            candidate.add_to(&mut all);
        }
        all.truncate(CANDIDATES_MAX);
        all.sort_by_key(|it| !reach.allows(it.ip()));
        all
    }

    fn may_offer(&self, ip: IpAddr) -> bool {
        match Reach::of(ip) {
            Reach::Loopback => self.loopback.is_some(),
            Reach::Network => is_routable(ip) && !self.addresses.is_empty(),
        }
    }
}

#[cfg(test)]
mod tests {
    use Reach::{Loopback, Network};

    use super::*;

    fn ips(list: &str) -> Vec<IpAddr> {
        list.split_whitespace()
            .map(|ip| ip.parse().unwrap())
            .collect()
    }

    fn candidates(kind: LinkPath, list: &str) -> Vec<Candidate> {
        let candidate = |ip| Candidate::new(kind, (ip, 9).into(), 0);
        ips(list).into_iter().map(candidate).collect()
    }

    fn addresses(candidates: &[Candidate]) -> Vec<IpAddr> {
        candidates.iter().map(Candidate::ip).collect()
    }

    fn scope(listener: &str, addresses: &str, expects: Reach) -> Scope {
        Scope::automatic(listener.parse().unwrap(), ips(addresses), expects)
    }

    #[test]
    fn loopback_is_tried_only_on_one_machine() {
        let local = scope("127.0.0.1", "10.0.0.1", Loopback);
        let joined = scope("127.0.0.1", "10.0.0.1", Network);
        let public = scope("0.0.0.0", "10.0.0.1", Network);
        let offline = scope("0.0.0.0", "", Network);
        for (scope, offered, reach, tried) in [
            (&local, "127.0.0.1", Some(Loopback), "127.0.0.1"),
            (&local, "10.0.0.1 127.0.0.1", Some(Loopback), "127.0.0.1"),
            (&local, "127.0.0.1 10.0.0.2", Some(Network), "10.0.0.2"),
            (&local, "", Some(Network), ""),
            (&joined, "127.0.0.1 10.0.0.1", Some(Loopback), "127.0.0.1"),
            (&joined, "10.0.0.1 ::1", Some(Network), "10.0.0.1 ::1"),
            (&public, "127.0.0.1 10.0.0.1", Some(Network), "10.0.0.1"),
            (&public, "127.0.0.1 224.0.0.1 0.0.0.0 fe80::1", None, ""),
            (&offline, "127.0.0.1", Some(Loopback), "127.0.0.1"),
            (&offline, "10.0.0.2", None, ""),
        ] {
            let mut kept = candidates(LinkPath::Host, offered);
            assert_eq!(scope.select(&mut kept, true).ok(), reach, "{offered}");
            assert_eq!(addresses(&kept), ips(tried), "{offered}");
        }
    }

    #[test]
    fn many_interfaces_displace_no_relayed_or_advertised_address() {
        let many: String = (1..40).map(|n| format!("10.0.{n}.1 ")).collect();
        let scope = scope("10.0.30.1", &many, Network);
        let relay = candidates(LinkPath::Relayed, "192.0.2.9");
        let sockets = [([0; 4], 9).into()];
        let own = scope.candidates(&sockets, &ips("192.0.2.1"), &relay, Network);
        assert_eq!(own.len(), CANDIDATES_MAX);
        assert_eq!(
            addresses(&own[..4]),
            ips("10.0.30.1 192.0.2.9 192.0.2.1 10.0.1.1")
        );

        let mut offered = [candidates(LinkPath::Host, &many), relay.clone()].concat();
        scope.select(&mut offered, true).unwrap();
        assert_eq!((offered.len(), offered[0]), (CANDIDATES_MAX, relay[0]));
    }

    #[test]
    fn law_a_server_reply_cannot_spoil_a_description() {
        let reported = "127.0.0.1 0.0.0.0 224.0.0.1 255.255.255.255 ::1 10.0.0.1";
        let reported = candidates(LinkPath::Reflexive, reported);
        let scope = scope("0.0.0.0", "10.0.0.1", Network);
        let own = scope.candidates(&[([0; 4], 9).into()], &[], &reported, Network);
        assert_eq!(own, candidates(LinkPath::Host, "10.0.0.1"));
    }
}
