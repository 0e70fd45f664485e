//! The tasks that write to IndexedDB: one for replay records, and one for all other rows.

use futures_channel::mpsc::UnboundedReceiver;
use futures_util::StreamExt;
use futures_util::future::join;
use overlane_core::replay::Batch;
use overlane_delivery::Changes;
use overlane_host::Report;
use overlane_storage_web::{WebStore, WebTable, now};

use super::Node;
use crate::error::Error;
use crate::link::platform::timeout;

/// How long the replay store is idle before it is sealed. A seal is a strict commit, which delays the next batch.
const SEAL_AFTER_MS: u64 = 500;

/// Writes until the node stops, then releases both databases and the lock.
pub(super) async fn run(
    node: Node,
    (mut store, mut table): (WebStore, WebTable),
    (batches, changes): (UnboundedReceiver<Batch>, UnboundedReceiver<Changes>),
) {
    let stopper = node.clone();
    table.on_loss(move |error| stopper.stop(error.into()));
    let records = write_records(&node, &mut store, batches);
    join(records, write_rows(&node, &mut table, changes)).await;
    drop(table);
    // Without its seal the store still opens, as after a killed tab.
    match node.is_suspended() {
        true => drop(store),
        false => drop(store.close().await),
    }
    node.handle_released();
}

async fn write_records(node: &Node, store: &mut WebStore, mut batches: UnboundedReceiver<Batch>) {
    let mut next = batches.next().await;
    while let Some(Batch { id, changes, .. }) = next.filter(|_| !node.is_suspended()) {
        let result = store.write(&changes).await;
        node.shared
            .post(move |driver| driver.host.handle_report(Report::Replay(id, result), now()));
        next = match timeout(SEAL_AFTER_MS, batches.next()).await {
            Some(next) => next,
            None if node.is_suspended() => None,
            None => {
                if let Err(error) = store.seal().await {
                    node.stop(error.into());
                }
                batches.next().await
            }
        };
    }
}

async fn write_rows(node: &Node, table: &mut WebTable, mut rounds: UnboundedReceiver<Changes>) {
    while let Some(changes) = rounds.next().await {
        if node.is_suspended() {
            return node.stop(Error::suspended());
        }
        match table.write(changes).await {
            Ok(()) => node.shared.post(|driver| driver.stores.handle_written()),
            Err(error) => node.stop(error.into()),
        }
    }
    // The driver outlives this channel only in a suspended node.
    if let Some(driver) = node.shared.driver.borrow_mut().as_mut() {
        driver.finish_round();
    }
    node.stop(Error::suspended());
}
