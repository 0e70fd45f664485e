//! Route handlers for the node's status, keys, peers and single transactions.

use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use overlane_core::Class;
use overlane_core::transaction::{Message, Namespace, Payload};
use overlane_runtime::SentMail;
use overlane_runtime::internal::Internals;
use serde::Deserialize;

use super::checks::{self, Purpose};
use super::error::ApiError;
use super::extract::{Answer, bad_request, bytes};
use super::metrics::{METRICS_CONTENT_TYPE, Sample};
use super::mode::{HealthParams, ModeName};
use super::state::admissions::AdmissionsReport;
use super::state::{Daemon, Edit, Shared, sealing};
use super::types::{
    BoundsReport, DelegateeReport, DestinationRequest, HealthReport, LinksReport, LogReport,
    LogRequest, Nothing, OfferAgainRequest, PeerChanged, PeerRequest, PeersReport, PingReport,
    RouteReport, SendReceipt, SendRequest, StatusReport, StreamsReport,
};
use super::{inbox, report};
use crate::home::peer_url;

pub(super) async fn health(daemon: Shared, params: HealthParams) -> Result<Response, ApiError> {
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

pub(super) async fn log(daemon: Shared) -> Answer<LogReport> {
    let logs = daemon.logs()?;
    Ok(LogReport {
        filter: logs.filter().text().to_owned(),
        lines: logs.kept(),
    })
}

pub(super) async fn set_log(daemon: Shared, asked: LogRequest) -> Answer<LogReport> {
    let LogRequest { filter } = asked;
    let filter = filter
        .parse()
        .map_err(|cause| ApiError::BadLogFilter { cause })?;
    daemon.logs()?.set(filter);
    log(daemon).await
}

pub(super) async fn rotate(daemon: Shared, _: Nothing) -> Answer<DelegateeReport> {
    daemon.node.delegatees().rotate().await?;
    Ok(delegatee(&daemon))
}

pub(super) async fn renew(daemon: Shared, _: Nothing) -> Answer<DelegateeReport> {
    daemon.renew().await?;
    Ok(delegatee(&daemon))
}

fn delegatee(daemon: &Daemon) -> DelegateeReport {
    let (delegatee, ends_ms) = daemon.node.delegatees().current();
    DelegateeReport {
        delegatee: hex::encode(delegatee.as_bytes()),
        ends_ms,
    }
}

pub(super) async fn links(daemon: Shared) -> Answer<LinksReport> {
    let links = daemon.status().await?.links;
    Ok(LinksReport { links })
}

pub(super) async fn streams(daemon: Shared) -> Answer<StreamsReport> {
    Ok(daemon.node.seen(report::streams).await?)
}

pub(super) async fn status(daemon: Shared) -> Answer<StatusReport> {
    daemon.status_with_groups().await
}

pub(super) async fn metrics(daemon: Shared) -> Result<Response, ApiError> {
    let sample = Sample::of_daemon(&daemon).await?;
    // Empty output would wrongly suggest that there are no metrics.
    let Ok(text) = sample.text() else {
        return Ok(StatusCode::INTERNAL_SERVER_ERROR.into_response());
    };
    Ok(([(CONTENT_TYPE, METRICS_CONTENT_TYPE)], text).into_response())
}

pub(super) async fn bounds(daemon: Shared) -> Answer<BoundsReport> {
    let bounds = daemon.bounds().await?;
    Ok(BoundsReport::new(bounds))
}

pub(super) async fn send_transaction(
    daemon: Shared,
    headers: HeaderMap,
    asked: SendRequest,
) -> Answer<SendReceipt> {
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

pub(super) async fn sign(daemon: Shared, asked: SendRequest) -> Answer<SendReceipt> {
    super::ready::hold_ms(asked.wait_ms, 0);
    let destination = daemon.destination(&asked.destination).await?;
    let body = bytes("body", &asked.body)?;
    let transaction = daemon
        .node
        .transaction(destination, message(&asked, &body)?);
    daemon.wait_for(destination, asked.wait_ms).await;
    let signed = transaction.sealing(sealing(asked.plain)).sign().await?;
    Ok(daemon.receipt(signed, None))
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
    Ok(SendReceipt { arrived, ..receipt })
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
    daemon.with_receipt(sent, asked.receipt_ms, outcome).await
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams), into_params(parameter_in = Query))]
pub(super) struct OfferParams {
    /// Wait until the destination confirms the transaction or mail holders keep it.
    hold: Option<bool>,
}

pub(super) async fn offer_again(
    daemon: Shared,
    params: OfferParams,
    asked: OfferAgainRequest,
) -> Answer<SendReceipt> {
    let OfferParams { hold } = params;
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
    daemon
        .with_receipt(offered, asked.receipt_ms, outcome)
        .await
}

pub(super) async fn peers(daemon: Shared) -> Answer<PeersReport> {
    let status = daemon.node.status().await?;
    let links = report::links(&daemon.node);
    Ok(PeersReport {
        peers: report::peers(&status, &links),
        neighbours: report::neighbours(&status, &links),
        role: daemon.node.inspect().role().await?.into(),
    })
}

pub(super) async fn ping(daemon: Shared, asked: DestinationRequest) -> Answer<PingReport> {
    let to = daemon.resolve(&asked.destination).await?;
    let pong = daemon.node.ping(to).await?;
    Ok(PingReport {
        did: to.to_string(),
        hops: pong.hops,
        round_trip_ms: pong.round_trip_ms,
    })
}

pub(super) async fn route(daemon: Shared, asked: DestinationRequest) -> Answer<RouteReport> {
    let to = daemon.resolve(&asked.destination).await?;
    let path = daemon.node.inspect().way(to).await?;
    Ok(report::route(to, &path))
}

pub(super) async fn add_peer(daemon: Shared, asked: PeerRequest) -> Answer<PeerChanged> {
    let url = asked_url(asked)?;
    let _editing = daemon.editing.lock().await;
    // Add it to the node first, so that a peer over the limit is not saved.
    daemon.node.add_peer(&url)?;
    let edited = daemon.edit_peers(url.clone(), Edit::Add).await;
    if edited.is_err() {
        daemon.node.drop_peer(&url).await;
    }
    let changed = edited?;
    Ok(PeerChanged { url, changed })
}

pub(super) async fn drop_peer(daemon: Shared, asked: PeerRequest) -> Answer<PeerChanged> {
    let url = asked_url(asked)?;
    let _editing = daemon.editing.lock().await;
    let configured = daemon.edit_peers(url.clone(), Edit::Drop).await?;
    let kept = daemon.node.drop_peer(&url).await;
    let changed = configured || kept;
    Ok(PeerChanged { url, changed })
}

fn asked_url(asked: PeerRequest) -> Result<String, ApiError> {
    peer_url(&asked.url).map_err(|cause| ApiError::BadPeerUrl { cause })
}

pub(super) async fn admissions(daemon: Shared) -> Answer<AdmissionsReport> {
    let counters = daemon.node.status().await?.replay;
    Ok(daemon.admissions.report(&counters))
}
