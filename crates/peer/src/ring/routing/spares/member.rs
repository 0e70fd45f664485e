//! A member's end: it saves the spares that its configured peers introduce, and learns how those peers see it.

use std::net::{IpAddr, SocketAddr};

use overlane_core::Did;
use overlane_signal::address::{is_portable, is_public};
use overlane_signal::spares::{CLAIMED_MAX, Claim, Introduction, KnownSpare, SPARES_MAX, Spare};
use overlane_signal::url::NodeUrl;

use super::{Contact, Request, Spares};
use crate::Now;

/// The most configured peers that are remembered. The one that was dialled longest ago is evicted.
const CONFIGURED_MAX: usize = 128;

/// How long a spare is kept after it was last named. It may only be down, and its introducer may fail before it
/// returns.
const MISSING_KEPT_MS: u64 = 7 * 86_400_000;

/// Whether other members can use this node as a spare server.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reachability {
    /// It listens only on loopback and has no public URL, or it is a leaf.
    NotListening,
    /// No linked, configured peer on another machine tests URLs.
    Untested,
    /// The first test is in progress.
    Testing,
    /// It has answered at this URL, which members learn.
    Reachable(String),
    /// It has answered only at this private URL, although its configured peer has a public one.
    PrivateOnly(String),
    /// It has answered at no URL.
    Unreachable,
}

#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) known: Vec<KnownSpare>,
    pub(super) is_translated: bool,
    /// They stay here after their links, because the next link may be signalled through the ring.
    configured: Vec<Configured>,
    /// The URL that has passed last. A restarted server cannot guess it from a link that this node has not dialled.
    passed: Option<NodeUrl>,
    has_linked_server: bool,
}

#[derive(Debug)]
struct Configured {
    did: Did,
    host: Option<IpAddr>,
    /// Whether it has seen this node at an address that is not this machine's.
    sees_other_host: bool,
}

impl Member {
    pub(super) fn note_configured(&mut self, did: Did, address: Option<SocketAddr>) {
        self.configured.retain(|peer| peer.did != did);
        self.configured.truncate(CONFIGURED_MAX - 1);
        let host = address.map(|address| address.ip().to_canonical());
        self.configured.insert(
            0,
            Configured {
                did,
                host,
                sees_other_host: false,
            },
        );
    }

    /// Whether `did` is a configured peer on another machine.
    pub(super) fn is_introducer(&self, did: Did) -> bool {
        self.configured
            .iter()
            .any(|peer| peer.did == did && peer.host.is_none_or(is_portable))
    }
}

impl Contact {
    /// The spares that this peer has introduced, as far as this node may dial them.
    fn usable_spares(&self) -> impl Iterator<Item = Spare> {
        let seen_at = self
            .received
            .as_ref()
            .and_then(|introduction| introduction.seen_at);
        let host = self
            .address
            .map(|address| address.ip())
            .or(seen_at.map(IpAddr::from));
        let shares_network = host.is_some_and(|host| !is_public(host));
        let spares = self
            .received
            .iter()
            .flat_map(|introduction| &introduction.spares);
        spares.filter_map(move |spare| {
            Spare {
                private_host: spare.private_host.filter(|_| shares_network),
                ..spare.clone()
            }
            .permitted()
        })
    }
}

impl Spares {
    /// The spares to save, and to dial in this order.
    pub fn known(&self) -> &[KnownSpare] {
        &self.member.known
    }

    /// Whether `did` is linked, but not as a configured peer.
    pub(in crate::ring) fn is_unconfigured(&self, did: Did) -> bool {
        self.contacts.contains_key(&did)
            && self.member.configured.iter().all(|peer| peer.did != did)
    }

    /// Where a linked peer accepts offers.
    pub(in crate::ring) fn address_of(&self, did: Did) -> Option<SocketAddr> {
        self.contacts.get(&did)?.address
    }

    /// Forgets a peer that the user has dropped.
    pub fn forget(&mut self, did: Did, now: Now) {
        self.member.known.retain(|known| known.spare.did != did);
        self.member.configured.retain(|peer| peer.did != did);
        self.review_soon(now);
    }

    /// Whether the driver should dial a spare although there may be links. A node that has not reached a configured
    /// peer since its start cannot tell whether it is behind a NAT.
    pub fn is_needed(&self) -> bool {
        !self.member.has_linked_server
            && (self.member.configured.is_empty() || self.is_behind_nat())
    }

    /// The result of the configured peers' tests of this node.
    pub fn reachability(&self) -> Reachability {
        let introductions = || {
            self.contacts
                .values()
                .filter_map(|contact| contact.received.as_ref())
        };
        let passed =
            introductions().filter_map(|introduction| introduction.passed.as_ref()?.first());
        let is_testing = self.contacts.values().any(|contact| contact.needs_claim)
            || self
                .requests
                .values()
                .any(|request| matches!(request, Request::Announce(_)))
            || introductions().any(|introduction| introduction.passed.is_none());
        let mut peers_urls = introductions().flat_map(|introduction| &introduction.claim.urls);
        let has_public_peer = peers_urls.any(|url| !url.is_private());
        match passed.min_by_key(|url| url.is_private()) {
            _ if self.claim.is_empty() => Reachability::NotListening,
            Some(url) if !url.is_private() || !has_public_peer => {
                Reachability::Reachable(url.to_string())
            }
            _ if is_testing => Reachability::Testing,
            Some(url) => Reachability::PrivateOnly(url.to_string()),
            None if introductions().next().is_some() => Reachability::Unreachable,
            None => Reachability::Untested,
        }
    }

    /// A home router translates no IPv6 address, so there a node counts if it does not listen.
    pub(in crate::ring) fn is_behind_nat(&self) -> bool {
        let is_public_v6 = |host: IpAddr| host.is_ipv6() && is_public(host);
        let is_outside = |peer: &Configured| {
            peer.sees_other_host || self.claim.is_empty() && peer.host.is_some_and(is_public_v6)
        };
        self.member.is_translated || self.member.configured.iter().any(is_outside)
    }

    pub(super) fn review_links(&mut self) {
        let member = &mut self.member;
        let configured = member.configured.iter().map(|peer| peer.did);
        let mut servers = configured.chain(member.known.iter().map(|known| known.spare.did));
        member.has_linked_server = servers.any(|server| self.contacts.contains_key(&server));
    }

    /// The claim to announce to `peer`, if that is due.
    pub(super) fn claim_for(&mut self, peer: Did) -> Option<Claim> {
        std::mem::take(&mut self.contacts.get_mut(&peer)?.needs_claim).then(|| {
            let mut claim = self.claim.clone();
            claim.urls.extend(
                self.member
                    .passed
                    .clone()
                    .filter(|url| !self.claim.urls.contains(url)),
            );
            claim.urls.truncate(CLAIMED_MAX);
            claim
        })
    }

    /// Returns `None`, and changes nothing, unless `by` is a linked, configured peer.
    pub(super) fn take_introduction(
        &mut self,
        by: Did,
        introduction: Introduction,
        now: Now,
    ) -> Option<()> {
        let member = &mut self.member;
        let configured = member.configured.iter_mut().find(|peer| peer.did == by)?;
        let contact = self.contacts.get_mut(&by)?;
        if let Some(host) = introduction.seen_at {
            configured.sees_other_host = !self.own_hosts.contains(&host.into());
        }
        if let Some(url) = introduction
            .passed
            .iter()
            .flatten()
            .find(|url| !url.is_private())
        {
            member.passed = Some(url.clone());
        }
        if !contact.is_subscribed {
            contact.claim = Some(introduction.claim.clone());
        }
        contact.received = Some(introduction);

        let named = self.contacts.values().flat_map(Contact::usable_spares);
        let named = named.map(|spare| KnownSpare {
            spare,
            missing_since_ms: None,
        });
        let mut earlier = std::mem::take(&mut member.known);
        earlier.retain_mut(|known| {
            now.wall_ms
                .saturating_sub(*known.missing_since_ms.get_or_insert(now.wall_ms))
                < MISSING_KEPT_MS
        });
        for known in named.chain(earlier) {
            if member.known.len() < SPARES_MAX
                && member
                    .known
                    .iter()
                    .all(|other| other.spare.did != known.spare.did)
            {
                member.known.push(known);
            }
        }
        Some(())
    }
}
