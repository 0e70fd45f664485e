//! The local API of a daemon that is standing by.

use std::sync::Arc;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Router, middleware};
use overlane_link::keep_alive;
use overlane_link::server::{ServerLimits, serve};
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::error::ApiError;
use super::extract::Answer;
use super::gate::{self, Gate, Guard, by_address};
use super::json::Json;
use super::metrics::{METRICS_CONTENT_TYPE, STANDBY_METRICS};
use super::mode::{HealthParams, ModeName, ModeReport, VERSION};
use super::operations::{HEALTH, METRICS, MODE};
use super::protocol;
use super::socket::LocalListener;
use super::state::{Shared, stopped};
use super::types::HealthReport;

pub(super) async fn mode(daemon: Shared) -> Answer<ModeReport> {
    Ok(ModeReport {
        database: daemon.database().map(str::to_owned),
        version: Some(VERSION.to_owned()),
        ..ModeReport::default()
    })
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
        let router = api
            .router()
            .layer(middleware::map_response(protocol::state));
        let accept = move |_: &_| keep_alive::routed(router.clone());
        tokio::spawn(keep_alive::serve(listener, accept, api.stopped()));
        api
    }

    /// As [`LocalApi::serve_tcp`](super::LocalApi::serve_tcp).
    pub fn serve_tcp(&self, listener: TcpListener, gate: Gate) {
        let guard = Guard {
            gate: Arc::new(gate),
            refusals: Arc::default(),
            confines_apps: false,
        };
        let guarded = middleware::from_fn_with_state(guard, gate::guard);
        let stating = middleware::map_response(protocol::state);
        let router = self.router().layer(guarded).layer(stating);
        tokio::spawn(serve(
            listener,
            router,
            ServerLimits::default(),
            self.stopped(),
        ));
    }

    /// As [`LocalApi::serve_metrics`](super::LocalApi::serve_metrics).
    pub fn serve_metrics(&self, listener: TcpListener) {
        let router = Router::new()
            .route(METRICS.path, get(metrics))
            .layer(middleware::from_fn(by_address))
            .with_state(self.report.subscribe());
        let accept = move |_: &_| keep_alive::routed(router.clone());
        tokio::spawn(keep_alive::serve(listener, accept, self.stopped()));
    }

    /// Replaces what it reports.
    pub fn update(&self, report: ModeReport) {
        self.report.send_replace(report);
    }

    fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        stopped(self.stop.subscribe())
    }

    fn router(&self) -> Router {
        let mode = async |State(latest): Latest| {
            Json(ModeReport {
                version: Some(VERSION.to_owned()),
                ..latest.borrow().clone()
            })
        };
        Router::new()
            .route(MODE.path, get(mode))
            .route(HEALTH.path, get(health))
            .route(METRICS.path, get(metrics))
            .fallback(refuse)
            .method_not_allowed_fallback(refuse)
            .with_state(self.report.subscribe())
    }
}

async fn health(
    State(latest): Latest,
    params: Result<Query<HealthParams>, QueryRejection>,
) -> Result<Response, ApiError> {
    let Query(params) = params?;
    let latest = latest.borrow();
    let report = HealthReport {
        healthy: latest.is_ready(),
        why: latest.waiting_for(),
        mode: Some(ModeName::Standby),
        ..HealthReport::default()
    };
    Ok(params.respond(report))
}

async fn metrics(State(latest): Latest) -> Response {
    let healthy = u8::from(latest.borrow().is_ready());
    let text =
        format!("# TYPE overlane_healthy gauge\noverlane_healthy {healthy}.0\n{STANDBY_METRICS}");
    ([(CONTENT_TYPE, METRICS_CONTENT_TYPE)], text).into_response()
}

async fn refuse(State(latest): Latest) -> ApiError {
    let why = latest.borrow().waiting_for();
    ApiError::Standby { why }
}
