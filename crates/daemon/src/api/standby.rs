//! The mode of a daemon, and the local API of one that is standing by.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Router, middleware};
use overlane_link::server::{ServerLimits, serve};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::sync::watch;
use utoipa::ToSchema;

use super::error::ApiError;
use super::gate::{self, Gate, Guard};
use super::json::Json;
use super::metrics::{METRICS_CONTENT_TYPE, STANDBY_METRICS};
use super::openapi::Refused;
use super::server::{Answer, Shared, by_address, stopped};
use super::socket::LocalListener;
use super::types::{Cause, HealthReport};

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
}

impl From<HealthReport> for FullHealthReport {
    fn from(health: HealthReport) -> Self {
        Self { health, mode: None }
    }
}

/// Tells whether this daemon is active or a standby.
#[utoipa::path(get, path = "/v1/mode",
    responses((status = 200, description = "success", body = ModeReport), Refused))]
pub(super) async fn mode(State(daemon): Shared) -> Answer<ModeReport> {
    Ok(Json(ModeReport {
        database: daemon.database().map(str::to_owned),
        ..ModeReport::default()
    }))
}

/// The local API of a standby. It answers `/v1/mode`, `/v1/health` and `/metrics`, refuses all else
/// with `api/standby`, and ends when it is dropped.
#[derive(Debug)]
pub struct StandbyApi {
    report: watch::Sender<ModeReport>,
    stop: watch::Sender<bool>,
}

type Latest = State<watch::Receiver<ModeReport>>;

impl StandbyApi {
    /// Serves it on `listener`.
    pub fn serve(listener: LocalListener, report: ModeReport) -> Self {
        let api = Self {
            report: watch::Sender::new(report),
            stop: watch::Sender::new(false),
        };
        let server = axum::serve(listener, api.router());
        tokio::spawn(server.with_graceful_shutdown(api.stopped()).into_future());
        api
    }

    /// As [`LocalApi::serve_tcp`](super::LocalApi::serve_tcp).
    pub fn serve_tcp(&self, listener: TcpListener, gate: Gate) {
        let guard = Guard {
            gate: Arc::new(gate),
            turned: Arc::default(),
        };
        let guarded = middleware::from_fn_with_state(guard, gate::guard);
        let (router, limits) = (self.router().layer(guarded), ServerLimits::default());
        tokio::spawn(serve(listener, router, limits, self.stopped()));
    }

    /// As [`LocalApi::serve_metrics`](super::LocalApi::serve_metrics).
    pub fn serve_metrics(&self, listener: TcpListener) {
        let router = Router::new()
            .route("/metrics", get(metrics))
            .layer(middleware::from_fn(by_address));
        let server = axum::serve(listener, router);
        tokio::spawn(server.with_graceful_shutdown(self.stopped()).into_future());
    }

    /// Replaces what it reports.
    pub fn update(&self, report: ModeReport) {
        self.report.send_replace(report);
    }

    fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        stopped(self.stop.subscribe())
    }

    fn router(&self) -> Router {
        let mode = async |State(latest): Latest| Json(latest.borrow().clone());
        Router::new()
            .route("/v1/mode", get(mode))
            .route("/v1/health", get(health))
            .route("/metrics", get(metrics))
            .fallback(refuse)
            .method_not_allowed_fallback(refuse)
            .with_state(self.report.subscribe())
    }
}

async fn health(State(latest): Latest) -> Json<FullHealthReport> {
    let report = latest.borrow();
    Json(FullHealthReport {
        health: HealthReport {
            healthy: report.problem.is_none() && report.active.is_some(),
            why: report.waiting_for(),
            links: 0,
        },
        mode: Some(ModeName::Standby),
    })
}

async fn metrics() -> Response {
    ([(CONTENT_TYPE, METRICS_CONTENT_TYPE)], STANDBY_METRICS).into_response()
}

async fn refuse(State(latest): Latest) -> ApiError {
    let why = latest.borrow().waiting_for();
    ApiError::Standby { why }
}
