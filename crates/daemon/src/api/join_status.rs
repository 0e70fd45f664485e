//! The result of a join.

use std::time::Duration;

use overlane_runtime::NodeError;
use overlane_runtime::membership::{Invitation, MembershipError};
use serde::{Deserialize, Serialize};

use super::error::ApiError;
use super::extract::Answer;
use super::state::{Shared, stopped};
use super::types::Cause;

const WAIT_DEFAULT: Duration = Duration::from_secs(60);

/// A join to wait for.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AwaitJoinRequest {
    /// The invitation, or an open node's ticket.
    pub ticket: String,
    /// How long to wait for the dial: a minute by default.
    #[serde(default, deserialize_with = "super::duration::optional_millis")]
    pub wait_ms: Option<u64>,
}

/// The result of a join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct JoinStatusReport {
    /// Whether the ticket's node is linked, or is only unreachable and this node had joined before.
    pub joined: bool,
    /// Why the ticket's node is not linked. The node keeps dialling.
    pub failure: Option<Cause>,
}

pub(super) async fn await_join(
    daemon: Shared,
    asked: AwaitJoinRequest,
) -> Answer<JoinStatusReport> {
    let AwaitJoinRequest { ticket, wait_ms } = asked;
    let is_for_server =
        (ticket.parse()).is_ok_and(|invitation: Invitation| invitation.is_for_server());
    let ticket = if Invitation::is_invitation(&ticket) {
        ticket
            .parse()
            .map(|invitation: Invitation| invitation.ticket().clone())
    } else {
        ticket.parse()
    };
    let ticket = ticket.map_err(|error| NodeError::from(MembershipError::Malformed(error)))?;
    let members = daemon.node.members();
    let wait = wait_ms.map_or(WAIT_DEFAULT, Duration::from_millis);
    super::ready::hold(wait);
    let joined = async {
        if is_for_server {
            return members.await_issuer(ticket.did, wait).await;
        }
        members.await_join(&ticket, wait).await
    };
    let status = tokio::select! {
        status = joined => status?,
        () = stopped(daemon.stopping.clone()) => return Err(ApiError::Stopping),
    };
    Ok(JoinStatusReport {
        joined: status.has_joined,
        failure: status.failure.map(|(code, message)| Cause {
            error: code.to_owned(),
            message,
        }),
    })
}
