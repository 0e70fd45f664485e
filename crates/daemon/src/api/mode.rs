//! The mode of a daemon: active or standby.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::groups::problems::{GroupProblem, GroupWarning};
use super::types::{Cause, HealthReport};

/// The release of this daemon.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Whether a daemon serves its identity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ModeName {
    /// It runs the node.
    #[default]
    Active,
    /// It waits for the lease of its PostgreSQL database.
    Standby,
}

/// The mode of a daemon. One with embedded stores is always active.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ModeReport {
    /// The mode.
    pub mode: ModeName,
    /// The PostgreSQL database, without its password.
    pub database: Option<String>,
    /// The process that holds the lease, if this one is a standby.
    pub active: Option<String>,
    /// Why this standby could not take over now.
    pub problem: Option<Cause>,
    /// The release that the daemon runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl ModeReport {
    /// What a standby is waiting for.
    pub fn waiting_for(&self) -> String {
        match (&self.problem, &self.active) {
            (Some(cause), _) => format!("{} ({})", cause.message, cause.error),
            (None, Some(active)) => format!("{active} has the lease"),
            (None, None) => "connecting to the database".to_owned(),
        }
    }
}

/// The whole answer of `GET /v1/health`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FullHealthReport {
    /// Whether it works. A standby works if it could take over.
    #[serde(flatten)]
    pub health: HealthReport,
    /// The mode of a daemon whose stores are in PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<ModeName>,
    /// What is stuck or lost in groups and subscriptions, failures first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub group_problems: Vec<GroupProblem>,
    /// What else needs attention in groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub group_warnings: Vec<GroupWarning>,
}

impl From<HealthReport> for FullHealthReport {
    fn from(health: HealthReport) -> Self {
        Self {
            health,
            mode: None,
            group_problems: Vec::new(),
            group_warnings: Vec::new(),
        }
    }
}
