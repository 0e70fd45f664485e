//! The mode of a daemon: active or standby.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use overlane_core::Coded;
use serde::{Deserialize, Serialize};

use super::json::Json;
use super::types::{Cause, HealthReport, Refusal};
use crate::codes::ApiCode;

/// The release of this daemon.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Whether a daemon serves its identity.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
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
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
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
    /// Whether a standby could take over.
    pub(super) fn is_ready(&self) -> bool {
        self.problem.is_none() && self.active.is_some()
    }

    /// What a standby is waiting for.
    pub fn waiting_for(&self) -> String {
        match (&self.problem, &self.active) {
            (Some(cause), _) => format!("{} ({})", cause.message, cause.error),
            (None, Some(active)) => format!("{active} has the lease"),
            (None, None) => "connecting to the database".to_owned(),
        }
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(super) struct HealthParams {
    /// Answer 503 with `api/unhealthy` if the node is not healthy, for probes that read only the status.
    #[cfg_attr(test, param(nullable = false))]
    strict: Option<bool>,
}

/// Every 503 of the API is a refusal, which clients decode as such. This one is also the report.
#[derive(Serialize)]
struct Unhealthy {
    #[serde(flatten)]
    refusal: Refusal,
    #[serde(flatten)]
    report: HealthReport,
}

impl HealthParams {
    pub(super) fn respond(&self, report: HealthReport) -> Response {
        if report.healthy || self.strict != Some(true) {
            return Json(report).into_response();
        }
        let refusal = Refusal {
            error: ApiCode::UNHEALTHY.to_owned(),
            message: report.why.clone(),
            fault: ApiCode::Unhealthy.fault().into(),
        };
        (
            StatusCode::SERVICE_UNAVAILABLE,
            Json(Unhealthy { refusal, report }),
        )
            .into_response()
    }
}
