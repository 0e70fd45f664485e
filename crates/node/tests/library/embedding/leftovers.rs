//! The report of a stop that cannot count what it leaves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use overlane_core::store::StoreError;
use overlane_node::NodeBuilder;
use overlane_node::delivery::{Changes, QueueStore, Row};
use overlane_node::home::{Home, Leftovers};
use overlane_node::prelude::*;
use tokio::time::timeout;

use crate::support::temp_dir;

/// A queue store whose commits fail or hang while it is faulty.
#[derive(Default)]
struct Faulty {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    is_faulty: Arc<AtomicBool>,
    hangs: bool,
}

impl QueueStore for Faulty {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let row = self.rows.range(from.to_vec()..).next();
        let row = row.filter(|(key, _)| key.as_slice() <= to);
        Ok(row.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        while self.is_faulty.load(Ordering::Relaxed) {
            if !self.hangs {
                let cause = "the disk has failed".to_owned();
                return Err(StoreError::Poisoned { cause });
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        for (key, value) in changes.clone() {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
        Ok(())
    }
}

async fn stop_with(store: Faulty) -> Result<()> {
    let is_faulty = Arc::clone(&store.is_faulty);
    let node = NodeBuilder::in_memory()?.queue_store(store).spawn().await?;
    let absent = overlane_core::Did([7; 20]);
    node.message(absent, "stored").await?;
    is_faulty.store(true, Ordering::Relaxed);
    let lost = timeout(Duration::from_secs(1), async {
        node.message(absent, "not stored").await
    })
    .await;
    assert!(!matches!(lost, Ok(Ok(_))));
    assert_eq!(node.leftovers(), None);
    timeout(Duration::from_secs(60), node.shutdown()).await?;
    is_faulty.store(false, Ordering::Relaxed);
    let left = node.leftovers().context("no report")?;
    assert_eq!((left.messages, left.posts), (None, Some(0)));
    assert!(left.is_unknown() && !left.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_failed_queue_store_leaves_an_unknown_number_of_messages() -> Result<()> {
    stop_with(Faulty::default()).await
}

#[tokio::test]
#[ignore = "slow"]
async fn a_hung_queue_store_does_not_block_a_shutdown() -> Result<()> {
    stop_with(Faulty {
        hangs: true,
        ..Faulty::default()
    })
    .await
}

/// A process that is killed, or cannot write to its disk, leaves the file as it was during the run.
#[tokio::test]
async fn the_saved_report_is_unknown_until_a_stop_replaces_it() -> Result<()> {
    let dir = temp_dir()?;
    let home = Home::at(dir.path().join("ann"));
    let node = Node::open(dir.path().join("ann")).await?;
    assert!(Leftovers::read(&home).is_unknown());
    node.shutdown().await;
    assert!(Leftovers::read(&home).is_empty());
    Ok(())
}
