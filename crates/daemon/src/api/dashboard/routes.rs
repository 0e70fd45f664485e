//! Routes for the dashboard: its listener on demand, queue history and invitations.

use std::net::Ipv4Addr;
use std::sync::Arc;

use axum::extract::State;
use overlane_core::ring::Ticket;
use overlane_link::http::NodeUrl;
use overlane_runtime::contacts::named_ticket;
use overlane_runtime::delivery::DeliveryError;
use overlane_runtime::membership::InviteOptions;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::time::sleep;
use utoipa::ToSchema;
use zeroize::Zeroizing;

use super::DASHBOARD_PATH;
use crate::api::checks::words::shell_word;
use crate::api::error::{ApiError, Refused};
use crate::api::extract::{Answer, JsonRequest};
use crate::api::gate::Gate;
use crate::api::json::Json;
use crate::api::object::Object;
use crate::api::state::history::{HistoryReport, SPAN};
use crate::api::state::{Daemon, Shared, stopped};
use crate::api::types::Nothing;

/// Where a browser on this machine shows the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct DashboardReport {
    /// The page's address. The token after `#` gives full control of the node.
    pub url: String,
}

/// The newcomer.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(in crate::api) struct NodeTicketRequest {
    /// In a private overlay, the name that it gets. An open network does not learn who uses a ticket.
    name: Option<String>,
}

/// An invitation to this node's network.
#[derive(Serialize, ToSchema)]
pub(in crate::api) struct NodeTicketReport {
    /// The ticket.
    ticket: String,
    /// What the newcomer runs. It creates a home if there is none.
    command: String,
    /// Whether the ticket has only loopback addresses, and so works only on this machine.
    only_here: bool,
}

pub(in crate::api) fn page_url(api: &str, gate: &Gate) -> Zeroizing<String> {
    Zeroizing::new(format!("{api}{DASHBOARD_PATH}#{}", gate.token()))
}

/// Returns the dashboard's address, opening a loopback listener if `api.listen` is not set.
///
/// That listener and its token last until the node stops.
#[utoipa::path(post, path = "/v1/dashboard", operation_id = "open_dashboard", request_body = Nothing,
    responses((status = 200, description = "the address", body = DashboardReport), Refused))]
pub(in crate::api) async fn open(
    State(daemon): Shared,
    asked: JsonRequest<Nothing>,
) -> Answer<DashboardReport> {
    let Json(Object(Nothing {})) = asked?;
    let url = daemon
        .dashboard
        .url
        .get_or_try_init(|| listen(&daemon))
        .await?;
    Ok(Json(DashboardReport {
        url: url.to_string(),
    }))
}

/// The token is not the home's: after the node stops, another user could bind this port and
/// receive the token from an open page.
async fn listen(daemon: &Arc<Daemon>) -> Result<Zeroizing<String>, ApiError> {
    let failed = |cause: &dyn std::error::Error| ApiError::NoDashboard {
        cause: cause.to_string(),
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .map_err(|it| failed(&it))?;
    let address = listener.local_addr().map_err(|it| failed(&it))?;
    let gate = Gate::temporary(address).map_err(|it| failed(&it))?;
    let url = page_url(&format!("http://{address}"), &gate);
    (daemon.serve_tcp)(daemon, listener, gate);
    Ok(url)
}

/// Returns each application's queue depths and message counts over the last hour.
///
/// The history is kept in memory, so it begins when the node starts.
#[utoipa::path(get, path = "/v1/apps/history", operation_id = "app_history",
    responses((status = 200, description = "the history", body = HistoryReport), Refused))]
pub(in crate::api) async fn history(State(daemon): Shared) -> Answer<HistoryReport> {
    let history = daemon.dashboard.history.snapshot();
    let mut stats = daemon.node.queue_stats().await?;
    match stats.failure.take() {
        Some(failure) => Err(DeliveryError::from(failure).into()),
        None => Ok(Json(history.into_report(&stats))),
    }
}

/// Samples the queues and the live counts until the API stops. While the store has failed, the interval stays open.
pub(in crate::api) async fn record_history(daemon: Arc<Daemon>) {
    let record = async {
        loop {
            sleep(SPAN).await;
            daemon.dashboard.live.record(&daemon.node);
            if let Ok(stats) = daemon.node.queue_stats().await
                && stats.failure.is_none()
            {
                daemon.dashboard.history.record(&stats);
            }
        }
    };
    tokio::select! {
        _ = record => {}
        () = stopped(daemon.stopping.clone()) => {}
    }
}

/// Creates a ticket with which another node joins this one's network.
///
/// In a private overlay it is an invitation with the default lifetime and number of uses.
#[utoipa::path(post, path = "/v1/invite", operation_id = "invite_node", request_body = NodeTicketRequest,
    responses((status = 200, description = "the ticket", body = NodeTicketReport), Refused))]
pub(in crate::api) async fn invite(
    State(daemon): Shared,
    asked: JsonRequest<NodeTicketRequest>,
) -> Answer<NodeTicketReport> {
    let Json(Object(NodeTicketRequest { name })) = asked?;
    let node = &daemon.node;
    let urls = node.inspect().urls();
    let only_here = urls
        .iter()
        .all(|url| NodeUrl::parse(url).is_ok_and(|url| url.is_local()));
    let (start, ticket) = if node.members().membership().is_some() {
        let mut options = InviteOptions::default();
        options.name = name;
        ("start", node.invite(options).await?.to_string())
    } else if urls.is_empty() {
        return Err(ApiError::NoUrl);
    } else {
        let ticket = Ticket {
            network: node.inspect().network(),
            did: node.did(),
            urls,
        };
        let contacts = node.contacts().list();
        (
            "start --open",
            named_ticket(ticket, contacts.own_name()).to_string(),
        )
    };
    Ok(Json(NodeTicketReport {
        command: format!("overlane {start} {}", shell_word(&ticket)),
        ticket,
        only_here,
    }))
}
