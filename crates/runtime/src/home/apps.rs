//! Changes the applications of a stopped node.

use overlane_core::Did;
use overlane_delivery::{QueueLimits, QueueSettings, QueueStore, Queues};
use overlane_home::internal::is_backup;

use super::{BackupError, Home, StoreName};
use crate::NodeError;
use crate::delivery::Apps;
use crate::runtime::Clock;

impl Home {
    /// The applications of a stopped node, which cannot start until the handle is dropped. This
    /// blocks, and so do the handle's methods.
    ///
    /// # Errors
    /// The home is in use or is a backup, or its queue store is damaged.
    pub fn apps(&self, limits: QueueLimits) -> Result<Apps, NodeError> {
        #[cfg(feature = "postgres")]
        if let Some(postgres) = self.stopped_postgres()? {
            return postgres.apps(limits);
        }
        #[cfg(not(feature = "postgres"))]
        self.refuse_postgres(&self.settings(&super::Sources::of_process())?)?;
        let own = self.account_key()?.0.did();
        let lock = self.lock()?;
        if is_backup(self)? {
            return Err(BackupError::IsCopy(self.dir().to_owned()).into());
        }
        self.check_present(StoreName::Queues)?;
        let store = self.open_queues()?;
        self.mark_present(StoreName::Queues);
        open(store, own, limits, lock)
    }
}

pub(super) fn open(
    store: impl QueueStore + 'static,
    own: Did,
    limits: QueueLimits,
    lock: impl Send + 'static,
) -> Result<Apps, NodeError> {
    // No conversation is started, so the seed need not be random.
    let queues = Queues::open(
        Box::new(store),
        own,
        QueueSettings::exclusive(limits),
        [0; 32],
        Clock::start().now(),
    )?;
    Ok(Apps::of_stopped(queues, lock))
}
