//! Reads the queue statistics of a stopped node.

use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_delivery::{Changes, QueueLimits, QueueSettings, QueueStats, QueueStore, Queues, Row};
use overlane_home::files;
use overlane_home::internal::{is_backup, is_locked};

use super::{Home, StoreName};
use crate::NodeError;
use crate::runtime::Clock;

/// Discards the writes of a start, which belong to the node's next real start. Without the home's key
/// it sees only the rows that are not encrypted, which include the depths of the queues.
pub(super) struct DryRun<S>(pub(super) S);

impl<S: QueueStore> QueueStore for DryRun<S> {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        match self.0.first(from, to) {
            Err(error) if is_locked(&error) => Ok(None),
            row => row,
        }
    }

    fn commit(&mut self, _: &Changes) -> Result<(), StoreError> {
        Ok(())
    }

    fn room(&mut self) -> Option<u64> {
        self.0.room()
    }
}

impl Home {
    /// The state of a stopped node's outbox and receive queue; `None` if it has no queue store yet,
    /// or if this is a backup. Blocks, and changes no message. The age of an encrypted receive queue
    /// is zero unless the home is [unlocked](Self::unlocked).
    ///
    /// # Errors
    /// The home is in use, or its queue store is damaged.
    pub fn queue_stats(&self, limits: QueueLimits) -> Result<Option<QueueStats>, NodeError> {
        #[cfg(feature = "postgres")]
        if let Some(postgres) = self.stopped_postgres()? {
            return postgres.queue_stats(limits);
        }
        let own = self.account_key()?.0.did();
        let _lock = self.lock()?;
        self.check_present(StoreName::Queues)?;
        // Opening a database may rewrite its header, which would invalidate a backup's checksums.
        if is_backup(self)? || !files::exists(&self.queues_path())? {
            return Ok(None);
        }
        read(self.open_queues()?, own, limits).map(Some)
    }
}

pub(super) fn read(
    store: impl QueueStore + 'static,
    own: Did,
    limits: QueueLimits,
) -> Result<QueueStats, NodeError> {
    let store = Box::new(DryRun(store));
    // Nothing is sent or stored, so the seed need not be random.
    let mut queues = Queues::open(
        store,
        own,
        QueueSettings::exclusive(limits),
        [0; 32],
        Clock::start().now(),
    )?;
    Ok(*queues.read_stats()?)
}
