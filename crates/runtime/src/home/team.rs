//! The settings of a team: a private overlay whose members know each other by name, and get a week of mail.

use std::time::Duration;

use super::{Home, HomeError, Origin, Settings, Sources};
use crate::{Node, NodeBuilder, NodeError};

const LIFETIME_KEY: &str = "inbox.lifetime_ms";
const LIFETIME_MS: u64 = 7 * 86_400_000;

const COPIES_KEY: &str = "inbox.copies";
/// Room for a message of the largest size.
const COPIES: u64 = 4_096;

/// Whether the operator has set a key, which a team then leaves as it is.
fn is_chosen(settings: Option<&Settings>, key: &str) -> bool {
    settings.into_iter().flat_map(Settings::all).any(|setting| {
        setting.name == key && !matches!(setting.origin, Origin::Default | Origin::Profile { .. })
    })
}

impl Home {
    /// The keys and values that make a private overlay a team, without the mail settings that the operator has chosen.
    pub fn team_settings(&self, sources: &Sources) -> Vec<(&'static str, String)> {
        let settings = self.settings(sources).ok();
        [(LIFETIME_KEY, LIFETIME_MS), (COPIES_KEY, COPIES)]
            .into_iter()
            .filter(|(key, _)| !is_chosen(settings.as_ref(), key))
            .map(|(key, value)| (key, value.to_string()))
            .chain([("overlay.names", true.to_string())])
            .collect()
    }

    /// Saves the [`team_settings`](Self::team_settings) in `config.toml`. A running node does not read them.
    ///
    /// # Errors
    /// The file cannot be read or written.
    pub fn save_team_settings(&self, sources: &Sources) -> Result<(), HomeError> {
        for (key, value) in self.team_settings(sources) {
            self.set_config(key, &value)?;
        }
        Ok(())
    }
}

impl NodeBuilder {
    /// Makes this node the owner of a team, as `overlane start --team` does: a [private](Self::private) overlay that
    /// [publishes names](Self::publish_names), and holds its members' mail for a week.
    ///
    /// A home saves this when the node starts, so it is also a team under the daemon. Mail settings in its
    /// `config.toml` stay, and later calls on the builder override the team's for this run.
    ///
    /// ```
    /// # use overlane_runtime::NodeBuilder;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let hub = NodeBuilder::in_memory()?.team().name("hub").spawn().await?;
    /// assert!(hub.members().publishes_names());
    /// # Ok(()) }
    /// ```
    pub fn team(mut self) -> Self {
        let settings = self.home_settings.clone();
        if !is_chosen(settings.as_deref(), LIFETIME_KEY) {
            self = self.inbox_lifetime(Duration::from_millis(LIFETIME_MS));
        }
        if !is_chosen(settings.as_deref(), COPIES_KEY) {
            self = self.inbox_copies(COPIES);
        }
        self.is_team = true;
        self.private().publish_names(true)
    }
}

/// Saves the settings of a team's owner. Only a node that has started is known not to be in another overlay.
pub(crate) async fn save_team(node: &Node) -> Result<(), NodeError> {
    let Some(home) = node.contacts().home().cloned().map(Home) else {
        return Ok(());
    };
    let saved = tokio::task::spawn_blocking(move || home.save_team_settings(&Sources::default()));
    Ok(saved.await.map_err(|_| NodeError::Broken)??)
}
