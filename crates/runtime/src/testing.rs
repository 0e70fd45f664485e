//! Nodes for tests, which keep everything in memory and link over loopback.
//!
//! Like a new home, each founds a [team](NodeBuilder::team), and admits only the nodes that it invites. A test can [`restart`] a
//! node with its state, and [`cut_off`] nodes from the others.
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

mod cut;
mod memory;

use std::sync::Arc;
use std::time::Duration;

pub use cut::{cut_off, reconnect};
pub(crate) use memory::Memory;

use crate::contacts::ContactError;
use crate::home::random_account;
use crate::membership::{InviteOptions, Membership, MembershipError, Openness};
use crate::{Node, NodeBuilder, NodeError};

/// How long the names of a team may take to reach all its members.
const NAMES_WITHIN: Duration = Duration::from_secs(60);

const NAMES_RECHECK: Duration = Duration::from_millis(5);

/// Starts a node with a new account and all stores in memory.
///
/// # Errors
/// Those of [`NodeBuilder::spawn`].
pub async fn node() -> Result<Node, NodeError> {
    NodeBuilder::in_memory()?.spawn().await
}

/// Starts a [`team`] whose nodes are all linked to each other, and have each other as contacts under these names.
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

/// Like [`linked`], and `configure` changes the settings of each node. With [`NodeBuilder::open_network`], they form no team.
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
    configure: impl FnMut(NodeBuilder) -> NodeBuilder,
) -> Result<[Node; N], NodeError> {
    let nodes = start_all(names, configure).await?;
    if nodes.iter().all(|node| node.membership().is_some()) {
        join_all(&nodes, &names).await?;
    }
    link_all(&nodes, &names).await?;
    Ok(nodes)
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
    configure: impl FnMut(NodeBuilder) -> NodeBuilder,
) -> Result<[Node; N], NodeError> {
    let nodes = start_all(names, configure).await?;
    join_all(&nodes, &names).await?;
    Ok(nodes)
}

/// Shuts a test node down, unless it has stopped already, and starts it again. It keeps its account, name, stores, contacts
/// and peers, and its port. It has dialled its neighbours when this returns.
///
/// ```
/// # use overlane_runtime::testing;
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let [ann, ben] = testing::linked(["ann", "ben"]).await?;
/// ben.shutdown().await;
/// ann.message_to("ben", "hello").await?;
/// let ben = testing::restart(ben).await?;
/// assert_eq!(ben.receiver().recv().await?.text(), Some("hello"));
/// # Ok(()) }
/// ```
///
/// # Errors
/// It is not a test node, or a clone of it has been restarted; and those of [`NodeBuilder::spawn`], also if another
/// socket has taken its port.
pub async fn restart(node: Node) -> Result<Node, NodeError> {
    restart_with(node, |builder| builder).await
}

/// Like [`restart`], and `configure` changes the node's settings. As with a home, those of the last start do not last.
///
/// # Errors
/// As [`restart`].
pub async fn restart_with(
    node: Node,
    configure: impl FnOnce(NodeBuilder) -> NodeBuilder,
) -> Result<Node, NodeError> {
    let memory = Memory::of(&node)?;
    node.shutdown().await;
    let mut builder = memory.builder()?.open_network(node.membership().is_none());
    builder.contacts = node.parts().contacts.reopened();
    builder.name = builder.contacts.list().own_name().map(str::to_owned);
    builder.peers = node.peers().into_iter().map(|peer| peer.url).collect();
    builder.neighbours = Some((node.parts().supervisor.neighbours(), None));
    builder.restore_shares = true;
    let mut builder = configure(builder);
    if builder.listen.is_some_and(|address| address.port() == 0)
        && let Some(address) = node.url().and_then(|url| url.strip_prefix("http://"))
        && let Ok(address) = address.parse()
    {
        builder.listener = Some(crate::runtime::listen(address).await?);
    }
    let node = builder.spawn().await?;
    cut::redial(&node).await;
    Ok(node)
}

/// Gives a test node the team that a new home founds, unless its builder chooses another overlay.
pub(crate) fn prepare(builder: &mut NodeBuilder) {
    let choice = builder.overlay.choice;
    if builder
        .memory
        .as_ref()
        .is_some_and(|memory| !memory.is_guest())
        && choice.has_default_team(None)
        && choice.openness == Openness::Closed
        && !builder.overlay.is_own
    {
        crate::home::team::apply_default_team(builder);
    }
}

async fn start_all<const N: usize>(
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
        nodes.push(configure(builder).spawn().await?);
    }
    nodes.try_into().map_err(|_| NodeError::Broken)
}

/// The first node invites the others.
async fn join_all(nodes: &[Node], names: &[&str]) -> Result<(), NodeError> {
    let Some(owner) = nodes.first() else {
        return Ok(());
    };
    for (member, name) in nodes.iter().zip(names).skip(1) {
        let invitation = owner.invite(InviteOptions::default().name(*name)).await?;
        member.join_ticket(&invitation.to_string()).await?;
    }
    await_names(nodes, names).await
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
        Memory::new(random_account()?).builder()
    }
}
