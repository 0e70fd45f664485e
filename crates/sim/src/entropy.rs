//! The seeded stand-in for the operating system's random generator.
//!
//! [`Entropy`](overlane_core::Entropy) is a plain function, so its state belongs to the thread. Every
//! event sets that state, which keeps simulations on one thread independent of each other.

use std::cell::Cell;

use zeroize::Zeroizing;

thread_local! {
    /// The run's seed, the event's number, and the number of draws during that event.
    static STATE: Cell<[u64; 3]> = const { Cell::new([0; 3]) };
}

pub(super) fn begin_event(seed: u64, event: u64) {
    STATE.set([seed, event, 0]);
}

pub(super) fn draw() -> Option<Zeroizing<[u8; 32]>> {
    let [seed, event, draws] = STATE.get();
    let state = STATE
        .replace([seed, event, draws + 1])
        .map(u64::to_le_bytes);
    Some(Zeroizing::new(blake3::hash(state.as_flattened()).into()))
}
