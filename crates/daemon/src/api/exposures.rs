//! Exposes ports to members, and reports on them.

use overlane_runtime::Node;
use overlane_runtime::streams::{Audience, Exposure};
use serde::{Deserialize, Serialize};

use super::extract::{Answer, bad_request};
use super::state::Shared;

/// A port and its audience, which must not be empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ExposeRequest {
    /// The port that callers name.
    pub port: u16,
    /// Members, by name or DID.
    #[serde(default)]
    pub to: Vec<String>,
    /// Tags of the team's directory.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Whether the team's owner and administrators may use it.
    #[serde(default)]
    pub admins: bool,
    /// The `IP:PORT` that it leads to; by default the same port on loopback.
    pub target: Option<String>,
}

/// A port to close.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct UnexposeRequest {
    /// The port that callers name.
    pub port: u16,
}

/// The result of closing a port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct UnexposedReport {
    /// Whether it was exposed.
    pub changed: bool,
}

/// An exposed port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ExposureReport {
    /// The port that callers name.
    pub port: u16,
    /// The members that may use it: names in the team's directory, and DIDs.
    pub to: Vec<String>,
    /// The tags whose members may use it.
    pub tags: Vec<String>,
    /// Whether the team's owner and administrators may use it.
    pub admins: bool,
    /// Where it leads.
    pub target: String,
    /// Its open streams.
    pub streams: usize,
    /// Why the latest caller did not reach the target, if it did not.
    pub problem: Option<String>,
}

impl ExposureReport {
    pub(super) fn of(exposure: &Exposure) -> Self {
        let on_loopback = || format!("localhost:{}", exposure.port);
        Self {
            port: exposure.port,
            to: exposure
                .names
                .iter()
                .chain(&exposure.accounts)
                .cloned()
                .collect(),
            tags: exposure.tags.iter().cloned().collect(),
            admins: exposure.admins,
            target: exposure
                .target
                .map_or_else(on_loopback, |target| target.to_string()),
            streams: 0,
            problem: None,
        }
    }

    pub(super) fn all(node: &Node) -> Vec<Self> {
        let reports = node.streams().exposed().into_iter().map(|status| Self {
            streams: status.streams,
            problem: status.problem,
            ..Self::of(&status.exposure)
        });
        reports.collect()
    }

    /// The port, its target and its audience, in words.
    pub fn describe(&self) -> String {
        let mut audience = self.to.clone();
        audience.extend(self.tags.iter().map(|tag| format!("the tag {tag}")));
        audience.extend(self.admins.then(|| "the administrators".to_owned()));
        format!(
            "port {} leads to {} for {}",
            self.port,
            self.target,
            audience.join(", ")
        )
    }
}

pub(super) async fn expose_port(daemon: Shared, request: ExposeRequest) -> Answer<ExposureReport> {
    let target = request.target.as_deref().map(|text| {
        let cause = format!(
            "the target {text:?} is not an IP address with a port, such as 192.168.1.20:80"
        );
        text.trim().parse().map_err(|_| bad_request(cause))
    });
    let audience = Audience::default().admins(request.admins);
    let audience = request.to.iter().fold(audience, Audience::member);
    let audience = request.tags.iter().fold(audience, Audience::tag);
    let streams = daemon.node.streams();
    let exposure = streams
        .expose_at(request.port, audience, target.transpose()?)
        .await?;
    Ok(ExposureReport::of(&exposure))
}

pub(super) async fn unexpose_port(
    daemon: Shared,
    request: UnexposeRequest,
) -> Answer<UnexposedReport> {
    let changed = daemon.node.streams().unexpose(request.port).await?;
    Ok(UnexposedReport { changed })
}
