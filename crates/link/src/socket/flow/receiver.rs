//! Restores the order of records, and decides when to acknowledge them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::packet::{Number, WINDOW_PACKETS};

/// The longest wait before a packet is acknowledged.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(2);

/// Packets that are acknowledged without a wait.
const ACK_PACKETS: usize = 16;

/// Records that are accepted before DTLS can read them. The peer sends later ones again.
pub(super) const EARLY_RECORDS_MAX: usize = 64;

const _: () = assert!(EARLY_RECORDS_MAX <= WINDOW_PACKETS);

#[derive(Debug)]
pub(super) struct Receiver {
    /// The records before `next`, until they are released.
    early: Option<Vec<Vec<u8>>>,
    /// The first number that has not arrived.
    next: u64,
    /// Records from `next` on. The first is always missing, and the last never.
    held: VecDeque<Option<Vec<u8>>>,
    unacknowledged: usize,
    ack_due: Option<Instant>,
}

impl Receiver {
    pub(super) fn new() -> Self {
        Self {
            early: Some(Vec::new()),
            next: 0,
            held: VecDeque::new(),
            unacknowledged: 0,
            ack_due: None,
        }
    }

    pub(super) fn release(&mut self) -> Vec<Vec<u8>> {
        self.early.take().unwrap_or_default()
    }

    pub(super) fn receive(
        &mut self,
        number: Number,
        record: Vec<u8>,
        now: Instant,
        mut deliver: impl FnMut(Vec<u8>),
    ) {
        // Also for a duplicate: the earlier acknowledgement may be lost.
        self.unacknowledged += 1;
        let due = self.ack_due.get_or_insert(now + ACK_DELAY);
        if self.unacknowledged >= ACK_PACKETS {
            *due = now;
        }
        let offset = number.since(self.next);
        let window = match &self.early {
            Some(early) => EARLY_RECORDS_MAX.saturating_sub(early.len()),
            None => WINDOW_PACKETS,
        };
        if offset >= window {
            return;
        }
        if offset >= self.held.len() {
            self.held.resize(offset + 1, None);
        }
        if let Some(slot) = self.held.get_mut(offset) {
            slot.get_or_insert(record);
        }
        while let Some(record) = self.held.front_mut().and_then(Option::take) {
            self.held.pop_front();
            self.next += 1;
            match &mut self.early {
                Some(early) => early.push(record),
                None => deliver(record),
            }
        }
    }

    /// The number and bitmap of an acknowledgement that is due.
    pub(super) fn poll_ack(&mut self, now: Instant) -> Option<(u64, Vec<u8>)> {
        self.ack_due.take_if(|due| *due <= now)?;
        self.unacknowledged = 0;
        let byte = |slots: &[Option<Vec<u8>>]| {
            let bits = slots.iter().rev().map(|slot| u8::from(slot.is_some()));
            bits.fold(0, |byte, bit| (byte << 1) | bit)
        };
        let bitmap = self.held.make_contiguous().chunks(8).map(byte).collect();
        Some((self.next, bitmap))
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.ack_due
    }
}
