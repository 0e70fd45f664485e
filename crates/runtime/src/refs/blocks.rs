//! Passes [`Block`]s between the driver and the tasks that send or expect them.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use overlane_core::Did;
use overlane_peer::refs::{Block, BlockId};
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, oneshot};

use crate::runtime::{Command, WeakDriver};

type Turn = tokio::sync::Mutex<()>;

/// Asks the driver to send `bytes` in blocks of `block_bytes`.
pub(crate) struct SendBlocks {
    pub(crate) to: Did,
    pub(crate) id: BlockId,
    pub(crate) bytes: Vec<u8>,
    pub(crate) block_bytes: usize,
    /// Dropped once the last block is in a lane, or lost.
    pub(crate) done: oneshot::Sender<()>,
}

/// The blocks of one node.
#[derive(Debug)]
pub(crate) struct Blocks {
    commands: WeakDriver,
    expected: Mutex<BTreeMap<(Did, BlockId), Partial>>,
    turns: Mutex<BTreeMap<Did, Weak<Turn>>>,
}

#[derive(Debug)]
struct Partial {
    blocks: Vec<Bytes>,
    count: usize,
    complete: oneshot::Sender<Vec<Bytes>>,
}

/// Waits for the blocks of one call. Once it is dropped, they are discarded.
pub(crate) struct Expected<'b> {
    blocks: &'b Blocks,
    key: (Did, BlockId),
    pub(crate) complete: oneshot::Receiver<Vec<Bytes>>,
}

impl Blocks {
    pub(crate) fn new(commands: WeakDriver) -> Self {
        Self {
            commands,
            expected: Mutex::default(),
            turns: Mutex::default(),
        }
    }

    pub(crate) fn expect(&self, from: Did, id: BlockId, count: usize) -> Expected<'_> {
        let (complete, receiver) = oneshot::channel();
        let partial = Partial {
            blocks: Vec::new(),
            count,
            complete,
        };
        self.expected.lock().insert((from, id), partial);
        Expected {
            blocks: self,
            key: (from, id),
            complete: receiver,
        }
    }

    /// Keeps a block if it is the next one that a task expects from this node.
    pub(crate) fn receive(&self, from: Did, body: &Bytes) {
        let Some(Block { id, index, bytes }) = Block::read(body) else {
            return;
        };
        let mut expected = self.expected.lock();
        let partial = expected.get_mut(&(from, id));
        let Some(partial) = partial.filter(|it| it.blocks.len() == usize::from(index)) else {
            return;
        };
        partial.blocks.push(body.slice_ref(bytes));
        if partial.blocks.len() == partial.count
            && let Some(whole) = expected.remove(&(from, id))
        {
            let _ = whole.complete.send(whole.blocks);
        }
    }

    /// Waits until earlier calls of `caller` are served. That keeps their blocks in order, and bounds
    /// the memory that one node can occupy.
    pub(crate) async fn turn(&self, caller: Did) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.turns.lock();
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns
                .get(&caller)
                .and_then(Weak::upgrade)
                .unwrap_or_default();
            turns.insert(caller, Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }

    /// Returns once the last block is in a lane, or lost.
    pub(crate) async fn send(&self, to: Did, id: BlockId, bytes: Vec<u8>, block_bytes: usize) {
        let (done, finished) = oneshot::channel();
        let request = SendBlocks {
            to,
            id,
            bytes,
            block_bytes,
            done,
        };
        self.commands.send(Command::Blocks(request)).await;
        let _ = finished.await;
    }
}

impl Drop for Expected<'_> {
    fn drop(&mut self) {
        self.blocks.expected.lock().remove(&self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_expected_blocks_of_the_expected_node_are_kept() {
        let blocks = Blocks::new(WeakDriver::new(&tokio::sync::mpsc::channel(1).0));
        let (owner, other) = (Did([1; 20]), Did([2; 20]));
        let body = |id: u8, index, byte| Bytes::from([&[id; 16][..], &[index, byte]].concat());
        let mut expected = blocks.expect(owner, [7; 16], 2);
        for (from, body) in [
            (owner, Bytes::from_static(&[7; 16])),
            (other, body(7, 0, 1)),
            (owner, body(8, 0, 2)),
            (owner, body(7, 1, 3)),
            (owner, body(7, 0, 4)),
            (owner, body(7, 0, 5)),
        ] {
            blocks.receive(from, &body);
            assert!(expected.complete.try_recv().is_err());
        }
        blocks.receive(owner, &body(7, 1, 6));
        assert_eq!(expected.complete.try_recv().unwrap().concat(), [4, 6]);
        drop((expected, blocks.expect(owner, [9; 16], 2)));
        assert!(blocks.expected.lock().is_empty());
    }
}
