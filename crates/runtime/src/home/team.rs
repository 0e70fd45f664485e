//! The settings of a team: a private overlay whose members know each other by name, and get a week of mail.

use std::time::Duration;

use overlane_core::NetworkId;
use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_home::internal::write_value;

use super::{Home, HomeError, Origin, Settings, Sources};
use crate::membership::{Choice, Openness, at_start};
use crate::{Node, NodeBuilder, NodeError};

const LIFETIME_KEY: &str = "inbox.lifetime_ms";
const LIFETIME_MS: u64 = 7 * 86_400_000;

const COPIES_KEY: &str = "inbox.copies";
/// Room for a message of the largest size.
const COPIES: u64 = 4_096;

/// Whether the operator has set a key, which a team then leaves as it is.
pub(super) fn is_chosen(settings: Option<&Settings>, key: &str) -> bool {
    settings.into_iter().flat_map(Settings::all).any(|setting| {
        setting.name == key && !matches!(setting.origin, Origin::Default | Origin::Profile { .. })
    })
}

impl Home {
    /// The keys and values of a team's mail settings, without those that the operator has chosen.
    pub fn team_settings(&self, sources: &Sources) -> Vec<(&'static str, String)> {
        let settings = self.settings(sources).ok();
        [(LIFETIME_KEY, LIFETIME_MS), (COPIES_KEY, COPIES)]
            .into_iter()
            .filter(|(key, _)| !is_chosen(settings.as_ref(), key))
            .map(|(key, value)| (key, value.to_string()))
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

    /// Removes the settings that still have a team's values from `config.toml`.
    pub(super) fn drop_team_settings(&self) -> Result<(), HomeError> {
        let config = self.config()?;
        for (key, is_set) in [
            (LIFETIME_KEY, config.inbox_lifetime_ms == LIFETIME_MS),
            (COPIES_KEY, config.inbox_copies == COPIES),
        ] {
            if let Some((table, name)) = key.split_once('.').filter(|_| is_set) {
                write_value(&self.config_path(), Some(table), name, None)?;
            }
        }
        Ok(())
    }

    /// Founds, keeps or ends the home's own team, as the node that is about to start needs.
    fn change_team(
        &self,
        (choice, is_own): (Choice, bool),
        network: NetworkId,
        settings: Option<&Settings>,
    ) -> Result<Option<TeamChange>, NodeError> {
        // The node reports an unreadable or contradictory membership when it loads it.
        let Ok(saved) = self.read_membership() else {
            return Ok(None);
        };
        if is_own {
            return self.keep_private().map(|()| None);
        }
        let node = (network, self.account_key()?.0.did());
        match (at_start(saved.clone(), choice, node), saved) {
            (Ok(None), Some(saved)) => self.end_team(&saved).map(|()| Some(TeamChange::Ended)),
            (Ok(Some(_)), None) if choice.has_default_team(None) => {
                for (key, value) in self.team_settings(&Sources::default()) {
                    if !is_chosen(settings, key) {
                        self.set_config(key, &value)?;
                    }
                }
                Ok(Some(TeamChange::Founded))
            }
            (Ok(Some(_)), _) if choice.openness == Openness::Configured => {
                tracing::info!("the setting `open` has no effect in a private overlay");
                Ok(None)
            }
            _ => Ok(None),
        }
    }
}

enum TeamChange {
    Founded,
    Ended,
}

/// Gives a new home its default team, or ends the team of a lone founder that is to be open.
pub(crate) async fn prepare(
    mut builder: NodeBuilder,
    home: Home,
) -> Result<NodeBuilder, NodeError> {
    let chosen = (builder.overlay.choice, builder.overlay.is_own);
    let (network, settings) = (builder.network, builder.home_settings.clone());
    let change = move || home.change_team(chosen, network, settings.as_deref());
    let change = tokio::task::spawn_blocking(change).await;
    match change.map_err(|_| NodeError::Broken)?? {
        Some(TeamChange::Founded) => apply_default_team(&mut builder),
        Some(TeamChange::Ended) => {
            builder.overlay.choice.owner = None;
        }
        None => {}
    }
    Ok(builder)
}

/// Gives a founder the settings of a team.
pub(crate) fn apply_default_team(builder: &mut NodeBuilder) {
    let settings = builder.home_settings.as_deref();
    // What the program has set on the builder stays too.
    if !is_chosen(settings, LIFETIME_KEY) && builder.setup.mail_lifetime_ms == MAIL_LIFE_DEFAULT_MS
    {
        builder.setup.mail_lifetime_ms = LIFETIME_MS;
    }
    if !is_chosen(settings, COPIES_KEY) && builder.setup.copies_max == 0 {
        builder.setup.copies_max = COPIES;
    }
}

impl NodeBuilder {
    /// Makes this node the owner of a team, as `overlane start --team` does: only invited accounts can link to it,
    /// they know each other by name, and it holds its members' mail for a week.
    ///
    /// A home saves this when the node starts, so it is also a team under the daemon. Mail settings in its
    /// `config.toml` stay, and later calls on the builder override the team's for this run.
    ///
    /// ```
    /// # use overlane_runtime::NodeBuilder;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let hub = NodeBuilder::in_memory()?.team().name("hub").spawn().await?;
    /// assert!(hub.members().membership().is_some_and(|team| team.is_owner()));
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
        self.overlay.is_own = true;
        self.overlay.choice.openness = Openness::Closed;
        self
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
