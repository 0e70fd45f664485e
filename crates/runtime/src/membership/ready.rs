//! Makes names and lists of members wait for the overlay's current state.

use overlane_host::lifecycle::NameWait;

use super::Members;
use crate::Node;
use crate::contacts::{ContactError, Identifier};
use crate::deadline::bounded;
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
        .is_some_and(|membership| membership.follows_names())
        && node.contacts().list().may_be_published(text)
}

/// The wait that the use of `text` needs, if any.
fn name_wait(node: &Node, text: &str) -> Option<NameWait> {
    let membership = node.membership()?;
    let readiness = node.parts().waits.readiness();
    let wall_ms = Clock::wall_ms();
    // Every send by name passes here, so the steady state ends before any look-up.
    if !NameWait::may_be_needed(&membership, readiness, wall_ms) || !may_be_published(node, text) {
        return None;
    }
    let name = overlane_home::contacts::composed(text.trim()).into_owned();
    let has_other_meaning = membership.names().find(&name).is_none()
        && !matches!(node.resolve(text), Err(ContactError::Unknown { .. }));
    let wait = NameWait::new(name, has_other_meaning);
    wait.is_needed(&membership, readiness, wall_ms)
        .then_some(wait)
}

/// Whether [`await_name`] would wait.
pub(crate) fn awaits_name(node: &Node, text: &str) -> bool {
    name_wait(node, text).is_some()
}

/// Waits for the news in flight that could change which account `text` leads to.
pub(crate) async fn await_name(node: &Node, text: &str) {
    if let Some(wait) = name_wait(node, text) {
        bounded(node.parts().waits.run(wait)).await;
    }
}
