//! Route handlers for the node's status, keys, peers and single transactions.

use axum::extract::{Query, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use overlane_core::Class;
use overlane_core::transaction::{Message, Namespace, Payload};
use overlane_runtime::SentMail;
use overlane_runtime::internal::Internals;
use serde::Deserialize;
use utoipa::IntoParams;

use super::checks::{self, Purpose};
use super::error::{ApiError, Refused};
use super::extract::{Answer, JsonRequest, Params, bad_request, bytes};
use super::json::Json;
use super::metrics::{METRICS_CONTENT_TYPE, Sample};
use super::mode::{HealthParams, ModeName};
use super::object::Object;
use super::state::admissions::AdmissionsReport;
use super::state::{Daemon, Edit, Shared, sealing};
use super::types::{
    BoundsReport, DelegateeReport, DestinationRequest, HealthReport, LinksReport, LogReport,
    LogRequest, Nothing, OfferAgainRequest, PeerChanged, PeerRequest, PeersReport, PingReport,
    RouteReport, SendReceipt, SendRequest, StatusReport, StreamsReport,
};
use super::{inbox, report};
use crate::home::peer_url;

/// Checks whether the node is healthy, and lists its problems.
///
/// The status is 200 for an unhealthy node too, unless `strict` is set.
#[utoipa::path(get, path = "/v1/health", params(HealthParams),
    responses((status = 200, description = "success", body = HealthReport), Refused))]
pub(super) async fn health(
    State(daemon): Shared,
    params: Params<HealthParams>,
) -> Result<Response, ApiError> {
    let Query(params) = params?;
    let (facts, running, steps) = daemon.check(Purpose::Probe, None).await?;
    let verdict = checks::verdict(&running, &steps, &facts.overlane);
    Ok(params.respond(HealthReport {
        mode: daemon.database().map(|_| ModeName::Active),
        group_problems: running.group_problems,
        group_warnings: running.group_warnings,
        problems: checks::problems(steps),
        ..verdict
    }))
}

/// Returns the log filter and the latest log lines.
#[utoipa::path(get, path = "/v1/log",
    responses((status = 200, description = "success", body = LogReport), Refused))]
pub(super) async fn log(State(daemon): Shared) -> Answer<LogReport> {
    let logs = daemon.logs()?;
    Ok(Json(LogReport {
        filter: logs.filter().text().to_owned(),
        lines: logs.kept(),
    }))
}

/// Changes the log filter until the node restarts.
#[utoipa::path(put, path = "/v1/log", request_body = LogRequest,
    responses((status = 200, description = "success", body = LogReport), Refused))]
pub(super) async fn set_log(state: Shared, asked: JsonRequest<LogRequest>) -> Answer<LogReport> {
    let Json(Object(LogRequest { filter })) = asked?;
    let filter = filter
        .parse()
        .map_err(|cause| ApiError::BadLogFilter { cause })?;
    state.logs()?.set(filter);
    log(state).await
}

/// Replaces the signing key (delegatee) with a new one.
#[utoipa::path(post, path = "/v1/key/rotate", request_body = Nothing,
    responses((status = 200, description = "success", body = DelegateeReport), Refused))]
pub(super) async fn rotate(
    State(daemon): Shared,
    asked: JsonRequest<Nothing>,
) -> Answer<DelegateeReport> {
    let Json(Object(Nothing {})) = asked?;
    daemon.node.delegatees().rotate().await?;
    Ok(Json(delegatee(&daemon)))
}

/// Loads the delegation that `overlane key accept` installed, and signs with it from now on.
#[utoipa::path(post, path = "/v1/key/renew", request_body = Nothing,
    responses((status = 200, description = "success", body = DelegateeReport), Refused))]
pub(super) async fn renew(
    State(daemon): Shared,
    asked: JsonRequest<Nothing>,
) -> Answer<DelegateeReport> {
    let Json(Object(Nothing {})) = asked?;
    daemon.renew().await?;
    Ok(Json(delegatee(&daemon)))
}

fn delegatee(daemon: &Daemon) -> DelegateeReport {
    let (delegatee, ends_ms) = daemon.node.delegatees().current();
    DelegateeReport {
        delegatee: hex::encode(delegatee.as_bytes()),
        ends_ms,
    }
}

/// Lists the open links and their lanes.
#[utoipa::path(get, path = "/v1/links",
    responses((status = 200, description = "success", body = LinksReport), Refused))]
pub(super) async fn links(State(daemon): Shared) -> Answer<LinksReport> {
    daemon.status().await.map(|status| {
        Json(LinksReport {
            links: status.links,
        })
    })
}

/// Lists up to 1,000 incoming and 1,000 outgoing replay streams.
#[utoipa::path(get, path = "/v1/streams",
    responses((status = 200, description = "success", body = StreamsReport), Refused))]
pub(super) async fn streams(State(daemon): Shared) -> Answer<StreamsReport> {
    Ok(Json(daemon.node.seen(report::streams).await?))
}

/// Returns the node's links, peers, stores and counters.
#[utoipa::path(get, path = "/v1/status",
    responses((status = 200, description = "success", body = StatusReport), Refused))]
pub(super) async fn status(State(daemon): Shared) -> Answer<StatusReport> {
    daemon.status_with_groups().await.map(Json)
}

/// Returns the node's metrics as OpenMetrics text.
#[utoipa::path(get, path = "/metrics",
    responses((status = 200, description = "success", body = String, content_type = "application/openmetrics-text"), Refused))]
pub(super) async fn metrics(State(daemon): Shared) -> Result<Response, ApiError> {
    let sample = Sample::of_daemon(&daemon).await?;
    // Empty output would wrongly suggest that there are no metrics.
    let Ok(text) = sample.text() else {
        return Ok(StatusCode::INTERNAL_SERVER_ERROR.into_response());
    };
    Ok(([(CONTENT_TYPE, METRICS_CONTENT_TYPE)], text).into_response())
}

/// Lists the resource limits with their current and peak usage.
#[utoipa::path(get, path = "/v1/bounds",
    responses((status = 200, description = "success", body = BoundsReport), Refused))]
pub(super) async fn bounds(State(daemon): Shared) -> Answer<BoundsReport> {
    let bounds = daemon.bounds().await?;
    Ok(Json(BoundsReport::new(bounds)))
}

/// Signs a message and sends it once, without retransmission.
///
/// The message can be lost. For durable delivery, use `/v1/messages`.
#[utoipa::path(post, path = "/v1/transactions", request_body = SendRequest,
    responses((status = 200, description = "success", body = SendReceipt), Refused))]
pub(super) async fn send_transaction(
    State(daemon): Shared,
    headers: HeaderMap,
    asked: JsonRequest<SendRequest>,
) -> Answer<SendReceipt> {
    let Json(Object(asked)) = asked?;
    refuse_idempotency_key(&headers)?;
    send_single(&daemon, &asked).await
}

/// Only the outbox remembers keys. If the header were ignored, a repeat would arrive twice.
pub(super) fn refuse_idempotency_key(headers: &HeaderMap) -> Result<(), ApiError> {
    if headers.contains_key("idempotency-key") {
        return Err(bad_request(
            "a single transaction has no Idempotency-Key: send the message to /v1/messages",
        ));
    }
    Ok(())
}

/// Signs a message without sending it, so that its bytes can be saved first. Send them soon with
/// `/v1/offer_again`; `hold` and `receipt_ms` belong in that request.
#[utoipa::path(post, path = "/v1/sign", request_body = SendRequest,
    responses((status = 200, description = "the signed transaction", body = SendReceipt), Refused))]
pub(super) async fn sign(
    State(daemon): Shared,
    asked: JsonRequest<SendRequest>,
) -> Answer<SendReceipt> {
    let Json(Object(asked)) = asked?;
    super::ready::hold_ms(asked.wait_ms, 0);
    let destination = daemon.destination(&asked.destination).await?;
    let body = bytes("body", &asked.body)?;
    let transaction = daemon
        .node
        .transaction(destination, message(&asked, &body)?);
    daemon.wait_for(destination, asked.wait_ms).await;
    let signed = transaction.sealing(sealing(asked.plain)).sign().await?;
    Ok(Json(daemon.receipt(signed, None)))
}

fn message<'a>(asked: &'a SendRequest, body: &'a [u8]) -> Result<Message<'a>, ApiError> {
    Ok(match Class::from(asked.class) {
        Class::Control => Message::Control(body),
        Class::Storage => Message::Storage(body),
        Class::E2e => Message::E2e(body),
        Class::Application => Message::Application {
            namespace: Namespace::new(asked.namespace.trim()).map_err(ApiError::Namespace)?,
            body,
        },
    })
}

async fn delivered_or_held(
    daemon: &Daemon,
    sent: SentMail,
    receipt_ms: u64,
) -> Answer<SendReceipt> {
    let arrived = Some(inbox::arrived(&sent.arrived, daemon.node.did()));
    let receipt = daemon.with_receipt(sent.receipt, receipt_ms, None).await?;
    Ok(Json(SendReceipt { arrived, ..receipt }))
}

async fn send_single(daemon: &Daemon, asked: &SendRequest) -> Answer<SendReceipt> {
    super::ready::hold_ms(asked.wait_ms, asked.receipt_ms);
    let destination = daemon.destination(&asked.destination).await?;
    let body = bytes("body", &asked.body)?;
    let message = message(asked, &body)?;
    daemon.wait_for(destination, asked.wait_ms).await;
    if asked.hold && !asked.plain {
        let sent = daemon
            .node
            .transaction(destination, message)
            .or_hold()
            .await?;
        return delivered_or_held(daemon, sent, asked.receipt_ms).await;
    }
    let sealing = sealing(asked.plain);
    let outcomes = daemon.node.outcomes();
    let sent = daemon
        .node
        .transaction(destination, message)
        .sealing(sealing)
        .await?;
    let outcome = Some(outcomes.of(&sent).await);
    Ok(Json(
        daemon.with_receipt(sent, asked.receipt_ms, outcome).await?,
    ))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct OfferParams {
    /// Wait until the destination confirms the transaction or mail holders keep it.
    hold: Option<bool>,
}

/// Sends already signed bytes. The destination admits them at most once.
#[utoipa::path(post, path = "/v1/offer_again", request_body = OfferAgainRequest, params(OfferParams),
    responses((status = 200, description = "success", body = SendReceipt), Refused))]
pub(super) async fn offer_again(
    State(daemon): Shared,
    params: Params<OfferParams>,
    asked: JsonRequest<OfferAgainRequest>,
) -> Answer<SendReceipt> {
    let Query(OfferParams { hold }) = params?;
    let Json(Object(asked)) = asked?;
    let signed = bytes("signed", &asked.signed)?;
    // The node itself refuses bytes that do not parse.
    if let Ok(payload) = Payload::from_frame(&signed) {
        let destination = payload.transaction().destination();
        daemon.wait_for(destination, asked.wait_ms).await;
    }
    if hold == Some(true) {
        let sent = daemon.node.presigned(signed).or_hold().await?;
        return delivered_or_held(&daemon, sent, asked.receipt_ms).await;
    }
    let outcomes = daemon.node.outcomes();
    let offered = daemon.node.presigned(signed).await?;
    let outcome = Some(outcomes.of(&offered).await);
    Ok(Json(
        daemon
            .with_receipt(offered, asked.receipt_ms, outcome)
            .await?,
    ))
}

/// Lists the configured peers and the ring neighbours.
#[utoipa::path(get, path = "/v1/peers",
    responses((status = 200, description = "success", body = PeersReport), Refused))]
pub(super) async fn peers(State(daemon): Shared) -> Answer<PeersReport> {
    let status = daemon.node.status().await?;
    let links = report::links(&daemon.node);
    Ok(Json(PeersReport {
        peers: report::peers(&status, &links),
        neighbours: report::neighbours(&status, &links),
        role: daemon.node.inspect().role().await?.into(),
    }))
}

/// Pings a node through the ring.
#[utoipa::path(post, path = "/v1/ping", request_body = DestinationRequest,
    responses((status = 200, description = "success", body = PingReport), Refused))]
pub(super) async fn ping(
    State(daemon): Shared,
    asked: JsonRequest<DestinationRequest>,
) -> Answer<PingReport> {
    let Json(Object(asked)) = asked?;
    let to = daemon.resolve(&asked.destination).await?;
    let pong = daemon.node.ping(to).await?;
    Ok(Json(PingReport {
        did: to.to_string(),
        hops: pong.hops,
        round_trip_ms: pong.round_trip_ms,
    }))
}

/// Traces the route to a node.
#[utoipa::path(post, path = "/v1/route", request_body = DestinationRequest,
    responses((status = 200, description = "success", body = RouteReport), Refused))]
pub(super) async fn route(
    State(daemon): Shared,
    asked: JsonRequest<DestinationRequest>,
) -> Answer<RouteReport> {
    let Json(Object(asked)) = asked?;
    let to = daemon.resolve(&asked.destination).await?;
    let path = daemon.node.inspect().way(to).await?;
    Ok(Json(report::route(to, &path)))
}

/// Adds a peer to stay linked to.
#[utoipa::path(post, path = "/v1/peers", request_body = PeerRequest,
    responses((status = 200, description = "success", body = PeerChanged), Refused))]
pub(super) async fn add_peer(
    State(daemon): Shared,
    asked: JsonRequest<PeerRequest>,
) -> Answer<PeerChanged> {
    let url = asked_url(asked)?;
    let _editing = daemon.editing.lock().await;
    // Add it to the node first, so that a peer over the limit is not saved.
    daemon.node.add_peer(&url)?;
    let edited = daemon.edit_peers(url.clone(), Edit::Add).await;
    if edited.is_err() {
        daemon.node.drop_peer(&url).await;
    }
    let changed = edited?;
    Ok(Json(PeerChanged { url, changed }))
}

/// Removes a configured peer and closes its link.
#[utoipa::path(delete, path = "/v1/peers", request_body = PeerRequest,
    responses((status = 200, description = "success", body = PeerChanged), Refused))]
pub(super) async fn drop_peer(
    State(daemon): Shared,
    asked: JsonRequest<PeerRequest>,
) -> Answer<PeerChanged> {
    let url = asked_url(asked)?;
    let _editing = daemon.editing.lock().await;
    let configured = daemon.edit_peers(url.clone(), Edit::Drop).await?;
    let kept = daemon.node.drop_peer(&url).await;
    let changed = configured || kept;
    Ok(Json(PeerChanged { url, changed }))
}

fn asked_url(asked: JsonRequest<PeerRequest>) -> Result<String, ApiError> {
    let Json(Object(PeerRequest { url })) = asked?;
    peer_url(&url).map_err(|cause| ApiError::BadPeerUrl { cause })
}

/// Returns replay verdicts in ten-second intervals.
#[utoipa::path(get, path = "/v1/admissions",
    responses((status = 200, description = "success", body = AdmissionsReport), Refused))]
pub(super) async fn admissions(State(daemon): Shared) -> Answer<AdmissionsReport> {
    let counters = daemon.node.status().await?.replay;
    Ok(Json(daemon.admissions.report(&counters)))
}
