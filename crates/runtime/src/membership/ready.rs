//! Makes names and lists of members wait for the overlay's current state.

use overlane_core::Did;
use overlane_host::lifecycle::{NAME_WAIT_MS, expects_names, follows_names};
use tokio::time::{Duration, timeout};

use super::Members;
use crate::Node;
use crate::contacts::{ContactError, Identifier};
use crate::runtime::Clock;

impl Members {
    /// Waits until this node has its private overlay's current members and names, or no configured peer is answering.
    /// Returns `false` in the second case, in which the node uses what it has saved.
    ///
    /// It takes time only after a start, a lost link or a suspend: at most 3 seconds if no peer answers, and 10 if one
    /// does. Joins, sends, requests and [`list`](Self::list) wait by themselves. Call it before a method that cannot, such
    /// as [`accounts`](Self::accounts).
    pub async fn ready(&self) -> bool {
        let Some(membership) = self.0.membership() else {
            return true;
        };
        let parts = self.0.parts();
        parts.waits.ready().await;
        !parts.waits.readiness().is_offline
            || parts
                .up
                .borrow()
                .values()
                .any(|did| *did == membership.owner())
    }

    /// Resolves text as [`Node::resolve`] does. If a published name could decide it, this first waits until the node is
    /// [ready](Self::ready).
    ///
    /// ```no_run
    /// # async fn example(node: overlane_runtime::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let ben = node.members().resolve("ben").await?;
    /// node.members().remove(ben.did).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The text identifies no account, or several.
    pub async fn resolve(&self, text: &str) -> Result<Identifier, ContactError> {
        await_name(&self.0, text).await;
        self.0.resolve(text)
    }

    /// Whether another node's published names can decide which account `text` leads to.
    #[doc(hidden)]
    pub fn may_be_published(&self, text: &str) -> bool {
        may_be_published(&self.0, text)
    }

    /// An account that is no member here may have joined while this node was off.
    pub(super) async fn await_member(&self, account: Did) {
        if self.0.parts().registrar.gate().check(account).is_err() {
            self.ready().await;
        }
    }

    /// Ends a join: waits for the members and the names, and saves them.
    pub(super) async fn catch_up(&self) {
        if self.0.membership().is_some() {
            self.0.parts().waits.ready_anew().await;
            self.0.parts().registrar.save_now().await;
        }
    }
}

fn may_be_published(node: &Node, text: &str) -> bool {
    node.membership()
        .is_some_and(|membership| follows_names(&membership))
        && node.contacts().list().may_be_published(text)
}

/// Whether `text` is unknown, and may be the name of a member that has only just joined.
fn may_be_spreading(node: &Node, text: &str) -> bool {
    node.membership()
        .is_some_and(|membership| expects_names(&membership, Clock::wall_ms()))
        && matches!(node.resolve(text), Err(ContactError::Unknown { .. }))
}

/// Whether [`await_name`] would wait.
pub(crate) fn awaits_name(node: &Node, text: &str) -> bool {
    (!node.parts().waits.readiness().is_ready || may_be_spreading(node, text))
        && may_be_published(node, text)
}

/// Waits for the news in flight that could change which account `text` leads to.
pub(crate) async fn await_name(node: &Node, text: &str) {
    if !awaits_name(node, text) {
        return;
    }
    let waits = &node.parts().waits;
    waits.ready().await;
    if !waits.readiness().is_offline && may_be_spreading(node, text) {
        let name = overlane_home::contacts::composed(text.trim()).into_owned();
        let arrived = waits.until(move |host| {
            host.is_drained()
                || host
                    .membership()
                    .is_some_and(|membership| membership.names().find(&name).is_some())
        });
        let _ = timeout(Duration::from_millis(NAME_WAIT_MS), arrived).await;
    }
}
