//! The calls to remote objects that keep ending their program.

use axum::extract::State;
use overlane_runtime::refs::FatalCall;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::error::Refused;
use super::extract::Answer;
use super::json::Json;
use super::state::Shared;

/// The calls during which their owner's program has ended repeatedly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FatalCallsReport {
    /// Those that were failed in the past week, oldest first, and then at most one that is still stored.
    pub calls: Vec<FatalCallReport>,
}

/// A call during which its owner's program has ended repeatedly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct FatalCallReport {
    /// The name of its object.
    pub object: String,
    /// Its method; empty for a call of raw bytes.
    pub method: String,
    /// The DID of the node that sent it, unless it is a local call.
    pub caller: Option<String>,
    /// When the node failed it, in Unix milliseconds, unless it is still stored.
    pub failed_ms: Option<u64>,
}

impl From<FatalCall> for FatalCallReport {
    fn from(call: FatalCall) -> Self {
        Self {
            object: call.object,
            method: call.method,
            caller: call.caller.map(|caller| caller.to_string()),
            failed_ms: call.failed_ms,
        }
    }
}

/// Lists the calls to this node's objects that keep ending their program.
#[utoipa::path(get, path = "/v1/refs/fatal-calls", operation_id = "list_fatal_calls",
    responses((status = 200, description = "success", body = FatalCallsReport), Refused))]
pub(super) async fn list(State(daemon): Shared) -> Answer<FatalCallsReport> {
    let calls = daemon.node.objects().load().await?.fatal_calls;
    Ok(Json(FatalCallsReport {
        calls: calls.into_iter().map(FatalCallReport::from).collect(),
    }))
}
