//! Finds a path to the owner of a reference: a direct link if possible, otherwise relays.

use overlane_core::{Coded, Did};
use overlane_link::LinkError;
use tokio::time::{Duration, sleep};

use super::{RedeemError, ReferenceError};
use crate::error::NodeError;
use crate::node::Node;

/// The delay before each ping through relays. The first gives a direct link a head start.
const PING_DELAY: Duration = Duration::from_millis(700);

/// How long a link or route may still take once every dial has failed.
const AFTER_DIALS: Duration = Duration::from_secs(4);

/// The delay between attempts to reach an owner that is offline.
const OFFLINE_RETRY: Duration = Duration::from_secs(1);

/// The delay between pings of an owner that answers through relays.
const RELAYED_CHECK: Duration = Duration::from_secs(30);

/// The pings between attempts to replace relays by a direct link. Each attempt costs a slow line about a second.
const CHECKS_PER_UPGRADE: u32 = 4;

impl Node {
    /// Whether a full link or a visit leads to `owner`.
    pub(crate) async fn has_link_to(&self, owner: Did) -> bool {
        if self.parts().registrar.gate().visit(owner).is_some() {
            let is_open = self.seen(move |peer| peer.has_reference_link(owner));
            return matches!(is_open.await, Ok(true));
        }
        self.parts().up.borrow().values().any(|did| *did == owner)
    }

    /// Waits until no link leads to `owner`. Returns `false` if the node has shut down.
    async fn unlinked(&self, owner: Did) -> bool {
        if self.parts().registrar.gate().visit(owner).is_some() {
            let waits = &self.parts().waits;
            waits
                .until(move |host| !host.peer().has_reference_link(owner))
                .await;
            return self.seen(|_| ()).await.is_ok();
        }
        let mut up = self.parts().up.clone();
        let unlinked = up.wait_for(|links| links.values().all(|did| *did != owner));
        unlinked.await.is_ok()
    }

    /// Waits until `owner` is linked or answers through relays.
    pub(super) async fn reach(&self, owner: Did, url: Option<&str>) -> Result<(), RedeemError> {
        if !self.has_link_to(owner).await {
            // The link that is opening may lead to the owner, and a second dial would replace it.
            self.parts().waits.opened().await;
        }
        if self.has_link_to(owner).await {
            return Ok(());
        }
        // Dialling continues after relays answer: a link is faster.
        let node = self.unowned();
        let url = url.map(str::to_owned);
        let dialling = tokio::spawn(async move { node.dial_owner(owner, url.as_deref()).await });
        let direct = async {
            let dialled = dialling.await.map_err(|_| ReferenceError::Closed)?;
            if dialled.is_ok() && self.has_link_to(owner).await {
                return Ok(());
            }
            // The owner may have dialled this node at the same time, or its server may be restarting.
            let given_up =
                async { tokio::join!(sleep(AFTER_DIALS), self.parts().waits.redialled()) };
            tokio::select! {
                is_linked = self.linked(owner) => if is_linked { Ok(()) } else { dialled },
                _ = given_up => dialled,
            }
        };
        let relayed = async {
            loop {
                sleep(PING_DELAY).await;
                if self.ping(owner).await.is_ok() {
                    return Ok(());
                }
            }
        };
        tokio::select! {
            reached = direct => reached,
            reached = relayed => reached,
        }
    }

    /// Dials `owner` whenever it is not linked. Returns `None` when the node shuts down, or the refusal of an owner
    /// outside this node's overlay, which no other path leads to.
    pub(crate) async fn keep_dialling(
        &self,
        owner: Did,
        mut url: Option<&str>,
    ) -> Option<RedeemError> {
        while self.unlinked(owner).await {
            match self.dial_owner(owner, url).await {
                Ok(()) => continue,
                Err(RedeemError::OtherNode { .. }) => url = None,
                Err(error) if self.is_refused_visit(owner, &error) => return Some(error),
                Err(_) => {}
            }
            for _ in 0..CHECKS_PER_UPGRADE {
                if self.ping(owner).await.is_err() {
                    sleep(OFFLINE_RETRY).await;
                    break;
                }
                sleep(RELAYED_CHECK).await;
            }
        }
        None
    }

    /// Whether `owner` has stopped serving strangers, as a founder does with its first member.
    fn is_refused_visit(&self, owner: Did, error: &RedeemError) -> bool {
        let RedeemError::Node(NodeError::Link(LinkError::RefusedByPeer { code, .. })) = error
        else {
            return false;
        };
        let gate = self.parts().registrar.gate();
        let is_stranger = gate.visit(owner).is_some() || gate.check(owner).is_err();
        is_stranger && ["overlay/not_member", "overlay/other_overlay"].contains(&code.as_str())
    }

    /// Dials the ticket's address, then signals through the ring. The address's error is the one
    /// reported, as the user can act on it.
    async fn dial_owner(&self, owner: Did, url: Option<&str>) -> Result<(), RedeemError> {
        // A second link would outlast the transfer, and its keepalives are paid for.
        if self.parts().links.is_metered() && self.ping(owner).await.is_ok() {
            return Err(ReferenceError::Unreachable { peer: owner }.into());
        }
        let error = match url {
            Some(url) => match self.connect_for_ticket(url, Some(owner)).await {
                Ok(found) if found == owner => return Ok(()),
                Ok(found) | Err(NodeError::Link(LinkError::OtherSigner { found, .. })) => {
                    RedeemError::OtherNode {
                        wanted: owner,
                        found,
                    }
                }
                // A laptop's ticket has a loopback or private address, which this node may have too.
                Err(error) if error.code() == "link/itself" => {
                    ReferenceError::Unreachable { peer: owner }.into()
                }
                Err(error) => error.into(),
            },
            None => ReferenceError::Unreachable { peer: owner }.into(),
        };
        // A link may have opened while the address was silent, and another would replace it.
        if self.has_link_to(owner).await {
            return Ok(());
        }
        self.link_to(owner).await.map_err(|_| error)
    }
}
