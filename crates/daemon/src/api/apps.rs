//! Declares, lists and removes applications.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_runtime::delivery::{App, AppReset, AppStats, Apps};
use overlane_runtime::input::parse_size;
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::{Answer, bad_request};
use super::queue_status::AppReport;
use super::state::Shared;

/// A size in bytes, or with a unit such as `64MiB`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(untagged, expecting = "a size such as 1048576 or \"64MiB\"")]
pub enum ByteSize {
    /// Bytes.
    Bytes(u64),
    /// A number and a unit.
    Text(String),
}

impl ByteSize {
    fn bytes(&self) -> Result<u64, ApiError> {
        match self {
            Self::Bytes(bytes) => Ok(*bytes),
            Self::Text(text) => parse_size(text).map_err(bad_request),
        }
    }
}

/// The declaration of an application. One that exists keeps the settings that this omits.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddAppRequest {
    /// It owns this namespace and those below `NAME.`.
    pub name: String,
    /// The peers that may send to it. By default, or with an empty list, any node may.
    pub allow: Option<Vec<String>>,
    /// Its budget in the outbox. The default is `outbox.max_bytes`.
    pub outbox_max_bytes: Option<ByteSize>,
    /// Its budget in the receive queue. The default is `queue.max_bytes`.
    pub queue_max_bytes: Option<ByteSize>,
    /// Limits its token to these groups, by local name or id: it can post, read, subscribe and consume.
    pub groups: Option<Vec<String>>,
    /// Lets a token that is limited to groups send messages too.
    pub messages: Option<bool>,
    /// Returns the omitted settings to their defaults.
    #[serde(default)]
    pub reset: bool,
}

impl AddAppRequest {
    /// Declares the application. `resolve` finds the peers in `allow`, and `groups` must be ids.
    ///
    /// # Errors
    /// The request is invalid, or the queue store is unavailable.
    pub async fn apply(
        &self,
        apps: &Apps,
        resolve: impl Fn(&str) -> Result<Did, ApiError>,
    ) -> Result<AppChanged, ApiError> {
        let bytes = |size: &Option<ByteSize>| size.as_ref().map(ByteSize::bytes).transpose();
        let mut app = App::new(self.name.as_str());
        app.outbox_bytes = bytes(&self.outbox_max_bytes)?;
        app.queue_bytes = bytes(&self.queue_max_bytes)?;
        for peer in self.allow.iter().flatten() {
            app.senders.insert(resolve(peer)?);
        }
        for group in self.groups.iter().flatten() {
            let id = hex::FromHex::from_hex(group.trim()).map_err(|_| {
                bad_request("only a running node knows its groups by name: start it, or give the group's id")
            })?;
            app.groups.insert(GroupId(id));
        }
        app.messages = self.messages.unwrap_or_default();
        let reset = AppReset {
            budgets: self.reset,
            senders: self.reset || self.allow.is_some(),
            groups: self.reset || self.groups.is_some(),
            messages: self.reset || self.messages.is_some(),
        };
        let token = apps.declare(app, reset).await?;
        let mut changed = AppChanged::new(&self.name, token.as_deref().map(String::as_str));
        // A failure here must not lose a new token.
        let all = apps.list().await.unwrap_or_default();
        if let Some(stats) = all.into_iter().find(|stats| stats.app.name == self.name) {
            changed.allow = Some(stats.app.senders.iter().map(Did::to_string).collect());
            changed.groups = group_ids(&stats.app);
            changed.messages = Some(stats.app.can_send());
            changed.outside_subscriptions = stats.outside_subscriptions;
        }
        Ok(changed)
    }
}

pub(super) fn group_ids(app: &App) -> Vec<String> {
    app.groups.iter().map(GroupId::to_string).collect()
}

/// Names an application.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AppNameRequest {
    /// Its name.
    pub name: String,
}

/// An application that was added, changed or removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AppChanged {
    /// Its name.
    pub name: String,
    /// After a declaration, the DIDs that may send to it. If this is empty, any node may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow: Option<Vec<String>>,
    /// After a declaration, the ids of the groups that its token is limited to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
    /// After a declaration, whether its token can send messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<bool>,
    /// The subscriptions in its namespaces to groups that it is not declared with. It still gets their posts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outside_subscriptions: Vec<String>,
    /// Its API token, if that is new. The node cannot show it again.
    pub token: Option<String>,
}

impl AppChanged {
    /// The answer to a removal, or to a request for a new token.
    pub fn new(name: &str, token: Option<&str>) -> Self {
        Self {
            name: name.to_owned(),
            allow: None,
            groups: Vec::new(),
            messages: None,
            outside_subscriptions: Vec::new(),
            token: token.map(str::to_owned),
        }
    }
}

/// The declared applications.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct AppsReport {
    /// By name.
    pub apps: Vec<AppReport>,
}

impl From<Vec<AppStats>> for AppsReport {
    fn from(apps: Vec<AppStats>) -> Self {
        let apps = apps.iter().map(AppReport::from).collect();
        Self { apps }
    }
}

pub(super) async fn list_apps(daemon: Shared) -> Answer<AppsReport> {
    Ok(daemon.node.apps().list().await?.into())
}

pub(super) async fn add_app(daemon: Shared, mut request: AddAppRequest) -> Answer<AppChanged> {
    for group in request.groups.iter_mut().flatten() {
        *group = match super::groups::named(&daemon.node, group).await {
            Ok(known) => known.id().to_string(),
            // The node may join this group later.
            Err(_) if <[u8; 32] as hex::FromHex>::from_hex(group.trim()).is_ok() => continue,
            Err(error) => return Err(error),
        };
    }
    let apps = daemon.node.apps();
    let resolve = |peer: &str| {
        daemon.node.contacts().list().refuse_published(peer)?;
        Ok::<_, ApiError>(daemon.node.resolve(peer)?.did)
    };
    request.apply(&apps, resolve).await
}

pub(super) async fn remove_app(daemon: Shared, asked: AppNameRequest) -> Answer<AppChanged> {
    let AppNameRequest { name } = asked;
    daemon.node.apps().remove(&name).await?;
    Ok(AppChanged::new(&name, None))
}

pub(super) async fn replace_app_token(daemon: Shared, asked: AppNameRequest) -> Answer<AppChanged> {
    let AppNameRequest { name } = asked;
    let token = daemon.node.apps().replace_token(&name).await?;
    Ok(AppChanged::new(&name, Some(token.as_str())))
}
