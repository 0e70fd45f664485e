//! The daemon's state for the dashboard.

use std::sync::OnceLock;

use tokio::sync::OnceCell;
use zeroize::Zeroizing;

use super::history::QueueHistory;

#[derive(Default)]
pub(in crate::api) struct Dashboard {
    /// The page's address with its token, once a listener is open.
    pub(in crate::api) url: OnceCell<Zeroizing<String>>,
    /// How remedies invoke the command line.
    pub(in crate::api) command: OnceLock<String>,
    pub(in crate::api) history: QueueHistory,
}
