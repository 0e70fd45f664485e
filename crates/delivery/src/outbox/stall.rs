//! Measures how long a linked destination has taken nothing of a conversation's backlog.

/// The wait for a destination's next progress.
#[derive(Default)]
pub(super) struct Stall {
    /// When it began, on the monotonic clock.
    since_ms: Option<u64>,
    /// The highest offset that the destination has asked for. A large message raises it part by part.
    reached: u64,
}

impl Stall {
    /// The destination has taken something.
    pub(super) fn reset(&mut self) {
        self.since_ms = None;
    }

    /// `waits` says whether the conversation has a link and messages to send over it.
    pub(super) fn observe(&mut self, waits: bool, expected: u64, now_ms: u64) {
        let since_ms = self.since_ms.filter(|_| expected <= self.reached);
        self.since_ms = waits.then_some(since_ms.unwrap_or(now_ms));
        self.reached = self.reached.max(expected);
    }

    pub(super) fn duration_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.since_ms.unwrap_or(now_ms))
    }
}
