//! A server's end: it chooses the URLs to test, and tells its members of those that pass.

use std::net::{IpAddr, SocketAddr};

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::ring::ServerAddress;
use overlane_core::signal::Source;
use overlane_signal::address::{is_portable, is_public};
use overlane_signal::spares::{Claim, Introduction, SPARES_MAX, Spare};
use overlane_signal::url::NodeUrl;

use super::probes::Candidate;
use super::{Contact, Spares};
use crate::Now;
use crate::ring::RingState;

impl Contact {
    fn seen_at(&self) -> Option<[u8; 4]> {
        match self.source {
            Some(Source::V4(octets)) => Some(octets),
            _ => None,
        }
    }

    /// The claimed URLs, the dialled one, and the claimed port at each address at which the node is seen. Within one
    /// cloud network, the link takes the private address, while a request to a public URL comes from the public one.
    fn candidate(&self, did: Did, claim: &Claim) -> Option<Candidate> {
        let hosts = [
            self.address.map(|address| address.ip().to_canonical()),
            self.seen_at().map(IpAddr::from),
        ];
        let hosts = hosts
            .into_iter()
            .flatten()
            .filter(|&host| is_portable(host));
        let mut urls = claim.urls.clone();
        let guessed = hosts
            .clone()
            .filter_map(|host| Some(NodeUrl::from(SocketAddr::new(host, claim.port?))));
        for url in self
            .dialled
            .clone()
            .filter(|_| !claim.is_empty())
            .into_iter()
            .chain(guessed)
        {
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        let private_host = hosts.clone().find(|&host| !is_public(host));
        Some(Candidate {
            spare: Spare {
                did,
                urls,
                private_host,
            }
            .permitted()?,
            is_stated: !claim.urls.is_empty(),
        })
    }
}

impl Spares {
    /// The introduction for `peer`, if it has subscribed and was last sent another one.
    pub(super) fn changed_introduction(
        &mut self,
        peer: Did,
        tested: &[Spare],
    ) -> Option<Introduction> {
        let contact = self
            .contacts
            .get_mut(&peer)
            .filter(|contact| contact.is_subscribed)?;
        let candidate = contact
            .claim
            .as_ref()
            .and_then(|claim| contact.candidate(peer, claim));
        let introduction = Introduction {
            spares: tested
                .iter()
                .filter(|spare| spare.did != peer)
                .take(SPARES_MAX)
                .cloned()
                .collect(),
            claim: self.claim.clone(),
            seen_at: contact.seen_at(),
            passed: candidate.map_or(Some(Vec::new()), |candidate| {
                self.probes.result(&candidate.spare)
            }),
        };
        (contact.sent.as_ref() != Some(&introduction))
            .then(|| contact.sent.insert(introduction).clone())
    }

    /// The tested servers that Introduced can name. Its receiver dials any address, so one on the internet gets no
    /// private ones.
    pub(in crate::ring) fn addresses_for(&self, peer: Did) -> Vec<ServerAddress> {
        let is_on_internet = self.own_hosts.iter().any(|&host| is_public(host))
            || self.claim.urls.iter().any(|url| !url.is_private());
        let host = self.contacts.get(&peer).and_then(|contact| {
            contact
                .address
                .map(|address| address.ip())
                .or(contact.seen_at().map(IpAddr::from))
        });
        let takes_private = !is_on_internet || host.is_some_and(|host| !is_public(host));
        let named = |spare: &Spare| {
            let mut urls = self
                .probes
                .passed(spare.did)
                .iter()
                .filter(|url| takes_private || !url.is_private());
            let address = urls.find_map(|url| {
                url.address()
                    .filter(|&address| NodeUrl::from(address) == *url)
            })?;
            Some(ServerAddress {
                did: spare.did,
                address,
            })
        };
        self.probes.tested().iter().filter_map(named).collect()
    }
}

impl RingState {
    /// Lists the nodes that may be servers. A node that nobody asks for introductions tests none.
    pub(super) fn update_candidates(&mut self, now: Now) {
        let (spares, servers) = (&mut self.routing.spares, &self.routing.servers);
        let mut candidates = OrderedMap::new();
        if servers.is_asked()
            || spares
                .contacts
                .values()
                .any(|contact| contact.is_subscribed)
        {
            let by_address = servers.known.iter().map(|server| Spare {
                did: server.did,
                urls: vec![server.address.into()],
                private_host: Some(server.address.ip()).filter(|&host| !is_public(host)),
            });
            let by_url = spares
                .known()
                .iter()
                .filter(|known| known.missing_since_ms.is_none());
            let introduced = by_address.chain(by_url.map(|known| known.spare.clone()));
            let linked = spares.contacts.iter().filter_map(|(&did, contact)| {
                // Until a node has made its claim, its session description has its port.
                let port = contact
                    .address
                    .filter(|_| servers.may_listen(did))
                    .map(|address| address.port());
                contact.candidate(
                    did,
                    contact.claim.as_ref().unwrap_or(&Claim {
                        port,
                        urls: Vec::new(),
                    }),
                )
            });
            for candidate in introduced
                .map(|spare| Candidate {
                    spare,
                    is_stated: false,
                })
                .chain(linked)
            {
                candidates.insert(candidate.spare.did, candidate);
            }
        }
        spares.probes.set_candidates(candidates, now);
    }
}
