//! Routes for the dashboard: its listener on demand, queue history and invitations.

use std::net::Ipv4Addr;
use std::sync::Arc;

use overlane_core::ring::Ticket;
use overlane_link::http::NodeUrl;
use overlane_runtime::contacts::named_ticket;
use overlane_runtime::delivery::DeliveryError;
use overlane_runtime::membership::InviteOptions;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::time::sleep;
use zeroize::Zeroizing;

use super::DASHBOARD_PATH;
use crate::api::checks::words::shell_word;
use crate::api::error::ApiError;
use crate::api::extract::Answer;
use crate::api::gate::Gate;
use crate::api::state::history::{HistoryReport, SPAN};
use crate::api::state::{Daemon, Shared, stopped};
use crate::api::types::Nothing;

/// Where a browser on this machine shows the node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct DashboardReport {
    /// The page's address. The token after `#` gives full control of the node.
    pub url: String,
}

/// The newcomer.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NodeTicketRequest {
    /// In a private overlay, the name that it gets. An open network does not learn who uses a ticket.
    name: Option<String>,
    /// In a team, the tags that it gets.
    #[serde(default)]
    tags: Vec<String>,
}

/// An invitation to this node's network.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct NodeTicketReport {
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

pub(in crate::api) async fn open_dashboard(daemon: Shared, _: Nothing) -> Answer<DashboardReport> {
    let url = daemon
        .dashboard
        .url
        .get_or_try_init(|| listen(&daemon))
        .await?;
    Ok(DashboardReport {
        url: url.to_string(),
    })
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

pub(in crate::api) async fn app_history(daemon: Shared) -> Answer<HistoryReport> {
    let history = daemon.dashboard.history.snapshot();
    let mut stats = daemon.node.queue_stats().await?;
    match stats.failure.take() {
        Some(failure) => Err(DeliveryError::from(failure).into()),
        None => Ok(history.into_report(&stats)),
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

pub(in crate::api) async fn invite_node(
    daemon: Shared,
    asked: NodeTicketRequest,
) -> Answer<NodeTicketReport> {
    let NodeTicketRequest { name, tags } = asked;
    let node = &daemon.node;
    let urls = node.inspect().urls();
    let is_local = |url: &String| NodeUrl::parse(url).is_ok_and(|url| url.is_local());
    let mut only_here = urls.iter().all(is_local);
    let (start, ticket) = if node.members().membership().is_some() {
        let mut options = InviteOptions::default();
        options.name = name;
        options.tags = tags;
        let invitation = node.invite(options).await?;
        only_here = invitation.ticket().urls.iter().all(is_local);
        ("start", invitation.to_string())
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
    Ok(NodeTicketReport {
        command: format!("overlane {start} {}", shell_word(&ticket)),
        ticket,
        only_here,
    })
}
