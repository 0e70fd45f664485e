//! Nodes for tests, which keep everything in memory and link over loopback.
//!
//! Unlike other nodes, they are [open](NodeBuilder::open_network) unless they are in a team.
//!
//! They run the same code as a node with a home, in real time: pausing Tokio's clock does not shorten their retries,
//! but [`QueueLimits::retry_delay`](crate::delivery::QueueLimits::retry_delay) does.
//!
//! Unoptimised signatures are too slow for many tests in parallel. Put these lines in your workspace's `Cargo.toml`:
//!
//! ```toml
//! [profile.dev.package]
//! curve25519-dalek.opt-level = 2
//! ```

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use overlane_core::store::{self, RecordStore, Scan, StoreError};
use overlane_relay::refs;

use crate::contacts::ContactError;
use crate::delivery::{Changes, QueueStore, Row};
use crate::home::random_account;
use crate::membership::{InviteOptions, Membership, MembershipError, MembershipStore, Openness};
use crate::{Node, NodeBuilder, NodeError};

/// How long the names of a team may take to reach all its members.
const NAMES_WITHIN: Duration = Duration::from_secs(60);

const NAMES_RECHECK: Duration = Duration::from_millis(5);

/// Starts a node with a new account and all stores in memory. Everything is lost when it stops.
///
/// # Errors
/// Those of [`NodeBuilder::spawn`].
pub async fn node() -> Result<Node, NodeError> {
    NodeBuilder::in_memory()?.spawn().await
}

/// Starts one [`node`] for each name. All are linked to each other, and have each other as
/// contacts under these names. They form an open network; [`team`] starts a private one.
///
/// ```
/// # use overlane_runtime::testing;
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let [ann, ben] = testing::linked(["ann", "ben"]).await?;
/// ann.message_to("ben", "hello").await?;
/// assert_eq!(ben.receiver().recv().await?.text(), Some("hello"));
/// # Ok(()) }
/// ```
///
/// Bind every node to a variable: a `_` in the pattern may drop its node, which shuts it down.
///
/// # Errors
/// A name is invalid or repeated, or a node cannot start or link.
pub async fn linked<const N: usize>(names: [&str; N]) -> Result<[Node; N], NodeError> {
    linked_with(names, |builder| builder).await
}

/// Like [`linked`], and `configure` changes the settings of each node.
///
/// ```
/// # use overlane_runtime::{delivery::QueueLimits, testing};
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let limits = QueueLimits::default().retry_delay(std::time::Duration::from_millis(1));
/// let [ann, ben] = testing::linked_with(["ann", "ben"], |builder| builder.queue_limits(limits)).await?;
/// # Ok(()) }
/// ```
///
/// # Errors
/// As [`linked`].
pub async fn linked_with<const N: usize>(
    names: [&str; N],
    mut configure: impl FnMut(NodeBuilder) -> NodeBuilder,
) -> Result<[Node; N], NodeError> {
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(
            configure(NodeBuilder::in_memory()?.name(name))
                .spawn()
                .await?,
        );
    }
    link_all(&nodes, &names).await?;
    nodes.try_into().map_err(|_| NodeError::Broken)
}

/// Starts a [team](NodeBuilder::team) of nodes in memory. The first is the owner, and has invited the others. Every node
/// knows every member by its name.
///
/// ```
/// # use overlane_runtime::{delivery::NewMessage, testing};
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let [hub, ann, ben] = testing::team(["hub", "ann", "ben"]).await?;
/// ann.outbox().send_many(ann.members().everyone()?, NewMessage::new("lunch")).await?;
/// assert_eq!(hub.receiver().recv().await?.text(), Some("lunch"));
/// assert_eq!(ben.receiver().recv().await?.text(), Some("lunch"));
/// # Ok(()) }
/// ```
///
/// Bind every node to a variable, as for [`linked`].
///
/// # Errors
/// A name is invalid or repeated, or a node cannot start or join.
pub async fn team<const N: usize>(names: [&str; N]) -> Result<[Node; N], NodeError> {
    team_with(names, |builder| builder).await
}

/// Like [`team`], and `configure` changes the settings of each node.
///
/// # Errors
/// As [`team`].
pub async fn team_with<const N: usize>(
    names: [&str; N],
    mut configure: impl FnMut(NodeBuilder) -> NodeBuilder,
) -> Result<[Node; N], NodeError> {
    let mut nodes: Vec<Node> = Vec::new();
    for name in names {
        if let Some((earlier, _)) = nodes.iter().zip(names).find(|(_, used)| *used == name) {
            let name = name.to_owned();
            let did = earlier.did();
            return Err(ContactError::NameTaken { name, did }.into());
        }
        let builder = NodeBuilder::in_memory()?.name(name);
        let Some(owner) = nodes.first() else {
            nodes.push(configure(builder.team()).spawn().await?);
            continue;
        };
        let invitation = owner.invite(InviteOptions::default().name(name)).await?;
        let member = configure(builder).spawn().await?;
        member.join_ticket(&invitation.to_string()).await?;
        nodes.push(member);
    }
    await_names(&nodes, &names).await?;
    nodes.try_into().map_err(|_| NodeError::Broken)
}

/// The earlier members learn of the later ones by gossip.
async fn await_names(nodes: &[Node], names: &[&str]) -> Result<(), NodeError> {
    let deadline = tokio::time::Instant::now() + NAMES_WITHIN;
    for node in nodes {
        for (member, name) in nodes.iter().zip(names) {
            let is_known = || {
                let is_admitted = |team: Arc<Membership>| team.check(member.did()).is_ok();
                let resolved = node
                    .resolve(name)
                    .is_ok_and(|found| found.did == member.did());
                resolved && node.members().membership().is_some_and(is_admitted)
            };
            while member.did() != node.did() && !is_known() {
                if tokio::time::Instant::now() >= deadline {
                    // It says what is wrong with the name, unless that leads to another member.
                    node.resolve(name)?;
                    return Err(NodeError::Broken);
                }
                tokio::time::sleep(NAMES_RECHECK).await;
            }
        }
    }
    Ok(())
}

async fn link_all(nodes: &[Node], names: &[&str]) -> Result<(), NodeError> {
    for (count, (node, name)) in nodes.iter().zip(names).enumerate() {
        for (earlier, earlier_name) in nodes.iter().zip(names).take(count) {
            node.contacts().add(earlier_name, earlier.account()).await?;
            earlier.contacts().add(name, node.account()).await?;
            // The ring may have linked them already, or be doing so.
            if !node.inspect().known_peers().contains(&earlier.did()) {
                match node
                    .connect(earlier.url().ok_or(MembershipError::NoUrl)?)
                    .await
                {
                    Ok(_) | Err(NodeError::Link(overlane_link::LinkError::Crossed { .. })) => {}
                    Err(error) => return Err(error),
                }
            }
            node.linked(earlier.did()).await;
            earlier.linked(node.did()).await;
        }
    }
    Ok(())
}

impl NodeBuilder {
    /// The builder of [`testing::node`](node).
    ///
    /// # Errors
    /// The system provides no randomness for the account.
    pub fn in_memory() -> Result<Self, NodeError> {
        let mut builder = Self::new();
        builder.overlay.choice.openness = Openness::Configured;
        Ok(builder
            .account(random_account()?)
            .store(Box::new(NeverReopened))
            .refs_store(NeverReopened)
            .membership_store(NeverReopened)
            .queue_store(Rows::default())
            .logs_store(overlane_logs::LogImage::default())
            .inbox_store(overlane_logs::LogImage::default()))
    }
}

/// A store that a node reads only at its start. The account is new and never starts again, so nothing need be kept.
struct NeverReopened;

impl RecordStore for NeverReopened {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        Ok(Scan {
            records: Vec::new(),
        })
    }

    fn write(&mut self, _: &[store::Change]) -> Result<(), StoreError> {
        Ok(())
    }
}

impl refs::store::Store for NeverReopened {
    type Error = Infallible;

    fn rows(&mut self) -> Result<Vec<refs::store::Row>, Infallible> {
        Ok(Vec::new())
    }

    fn commit(&mut self, _: Vec<refs::table::Change>) -> Result<(), Infallible> {
        Ok(())
    }
}

impl MembershipStore for NeverReopened {
    fn load(&mut self) -> Result<Option<Membership>, MembershipError> {
        Ok(None)
    }

    fn save(&mut self, _: &Membership) -> Result<(), MembershipError> {
        Ok(())
    }
}

#[derive(Default)]
struct Rows(BTreeMap<Vec<u8>, Vec<u8>>);

impl QueueStore for Rows {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let first = self
            .0
            .range::<[u8], _>((Bound::Included(from), Bound::Unbounded))
            .next();
        let first = first.filter(|(key, _)| key.as_slice() <= to);
        Ok(first.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        for (key, value) in changes {
            match value {
                Some(value) => self.0.insert(key.clone(), value.clone()),
                None => self.0.remove(key),
            };
        }
        Ok(())
    }
}
