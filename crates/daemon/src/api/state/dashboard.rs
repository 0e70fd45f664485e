//! The daemon's state for the dashboard.

use tokio::sync::OnceCell;
use zeroize::Zeroizing;

use super::history::QueueHistory;
use super::live_activity::LiveSamples;

#[derive(Default)]
pub(in crate::api) struct Dashboard {
    /// The page's address with its token, once a listener is open.
    pub(in crate::api) url: OnceCell<Zeroizing<String>>,
    pub(in crate::api) live: LiveSamples,
    pub(in crate::api) history: QueueHistory,
}
