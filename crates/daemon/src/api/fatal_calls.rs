//! The calls to remote objects that keep ending their program.

use overlane_runtime::refs::FatalCall;
use serde::{Deserialize, Serialize};

use super::extract::Answer;
use super::state::Shared;

/// The calls during which their owner's program has ended repeatedly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct FatalCallsReport {
    /// Those that were failed in the past week, oldest first, and then at most one that is still stored.
    pub calls: Vec<FatalCallReport>,
}

/// A call during which its owner's program has ended repeatedly.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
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

pub(super) async fn list_fatal_calls(daemon: Shared) -> Answer<FatalCallsReport> {
    let calls = daemon.node.objects().load().await?.fatal_calls;
    Ok(FatalCallsReport {
        calls: calls.into_iter().map(FatalCallReport::from).collect(),
    })
}
