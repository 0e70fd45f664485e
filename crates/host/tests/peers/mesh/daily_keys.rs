//! The daily keys of mesh nodes, and the passing of days.

use std::cell::Cell;
use std::sync::Arc;

use overlane_peer::DAILY_KEY_MS;
use zeroize::Zeroizing;

use super::{Mesh, NETWORK, signer_of};

/// A node's file of daily keys.
#[derive(Default)]
pub(crate) struct KeyFile {
    pub(crate) saved: Option<Vec<u8>>,
    pub(crate) is_disk_full: bool,
}

pub(super) fn entropy() -> Option<Zeroizing<[u8; 32]>> {
    thread_local!(static DRAWN: Cell<u64> = const { Cell::new(0) });
    let mut seed = [7; 32];
    seed[..8].copy_from_slice(&DRAWN.replace(DRAWN.get() + 1).to_be_bytes());
    Some(Zeroizing::new(seed))
}

impl Mesh {
    pub(super) fn save_daily_keys(&mut self, index: usize, keys: &[u8]) {
        let now = self.now(index);
        let file = self.nodes[index].daily_keys.as_mut().unwrap();
        let result = match file.is_disk_full {
            true => Err("the disk is full".to_owned()),
            false => Ok(()),
        };
        if result.is_ok() {
            file.saved = Some(keys.to_vec());
        }
        self.peer(index).handle_daily_keys_saved(result, now);
    }

    /// Gives a node a delegation of the current date, as its driver does at every start.
    pub(crate) fn renew(&mut self, index: usize) {
        let (number, wall_ms) = (u8::try_from(index).unwrap(), self.now(index).wall_ms);
        let node = &mut self.nodes[index];
        node.signer = signer_of(&node.account, number, NETWORK, wall_ms);
        if let Some(host) = &mut node.host {
            assert!(host.peer_mut().rotate(Arc::clone(&node.signer)));
        }
    }

    /// Lets days pass on every clock at once.
    pub(crate) fn pass_days(&mut self, days: u64) {
        self.pass(days * DAILY_KEY_MS);
        for index in 0..self.nodes.len() {
            self.renew(index);
        }
        self.check_clocks();
    }

    /// Does what drivers do every second.
    pub(crate) fn check_clocks(&mut self) {
        for index in 0..self.nodes.len() {
            let now = self.now(index);
            if let Some(host) = &mut self.nodes[index].host {
                host.handle_clock(now);
                self.drain(index);
            }
        }
    }
}
