//! Shared test helpers.
#![allow(
    dead_code,
    missing_docs,
    unreachable_pub,
    reason = "each test uses its part"
)]

pub mod progress;

use overlane_recon::pair::{Event, Relay, Side, reconcile};
use overlane_recon::{Id, Item, ItemSet, Limits, Patience, Report};

pub fn hashed_id(seq: u64) -> Id {
    let mut preimage = b"recon vector id".to_vec();
    preimage.extend(seq.to_be_bytes());
    Id(*blake3::hash(&preimage).as_bytes())
}

pub fn item(seq: u64) -> Item {
    let id = hashed_id(seq);
    Item { seq, id }
}

/// The traffic observed during an exchange.
#[derive(Debug, Default)]
pub struct Traffic {
    pub client: Vec<Vec<u8>>,
    pub relay: Vec<Vec<u8>>,
    pub pushed: Vec<Item>,
    pub sent: Vec<Item>,
    pub redundant: usize,
    pub largest: usize,
}

pub fn run(client: &mut ItemSet, relay: &mut Relay, limits: Limits) -> (Report, Traffic) {
    run_between(client, relay, limits, limits)
}

pub fn run_between(
    client: &mut ItemSet,
    relay: &mut Relay,
    limits: Limits,
    relay_limits: Limits,
) -> (Report, Traffic) {
    let mut seen = Traffic::default();
    let patience = Patience::default();
    let report = reconcile(
        client,
        relay,
        limits,
        relay_limits,
        patience,
        &mut |event| match event {
            Event::Said(Side::Client, payload) => seen.client.push(payload.to_vec()),
            Event::Said(_, payload) => seen.relay.push(payload.to_vec()),
            Event::Pushed(item) => seen.pushed.push(item),
            Event::Sent(item) => seen.sent.push(item),
            Event::Turn(_) => {}
        },
    )
    .unwrap();
    seen.largest = seen
        .client
        .iter()
        .chain(&seen.relay)
        .map(Vec::len)
        .max()
        .unwrap_or(0);
    (report, seen)
}

pub use overlane_core::Seeded;

/// `count` distinct numbers in `1..=top`.
pub fn distinct(random: &mut Seeded, count: usize, top: u64) -> std::collections::BTreeSet<u64> {
    let mut chosen = std::collections::BTreeSet::new();
    while chosen.len() < count {
        chosen.insert(1 + random.below(top));
    }
    chosen
}
