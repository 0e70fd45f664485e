//! The daemon's state for the dashboard.

use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use utoipa::ToSchema;
use zeroize::Zeroizing;

use super::history::QueueHistory;

/// Finds the problems of the running node. It may block, and may call the node's socket.
pub type ProblemCheck = Arc<dyn Fn() -> Option<Vec<Problem>> + Send + Sync>;

#[derive(Default)]
pub(in crate::api) struct Dashboard {
    /// The page's address with its token, once a listener is open.
    pub(in crate::api) url: OnceCell<Zeroizing<String>>,
    pub(in crate::api) check: OnceLock<ProblemCheck>,
    /// How remedies invoke the command line.
    pub(in crate::api) command: OnceLock<String>,
    pub(in crate::api) history: QueueHistory,
}

/// Something that needs the operator's attention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Problem {
    /// `bad` if something does not work, otherwise `warning`.
    pub severity: String,
    /// The finding.
    pub summary: String,
    /// The meaning of the finding.
    pub explanation: Option<String>,
    /// The suggested action.
    pub remedy: Option<String>,
}
