//! Recognises frames that were delayed in transit, without comparing two nodes' clocks.
//!
//! A frame's transit time is its arrival on this node's monotonic clock, less its time on the sender's. The offset between
//! the clocks is unknown but constant, so the excess over the quickest frame's transit time is the delay.

use overlane_core::e2e::live::LiveData;

/// A frame that has taken this much longer than the quickest is dropped.
const LATE_MS: i64 = 1_000;

/// A frame that answers an acknowledgement within this time shows the path's own transit time.
const ROUND_TRIP_MAX_MS: u64 = 3_000;

#[derive(Debug)]
pub(super) struct Lateness {
    quickest_ms: i64,
    /// The number and the arrival of a late frame, since which none has been in time.
    late_since: Option<(u64, u64)>,
}

fn transit_ms(sent_ms: u64, arrived_ms: u64) -> i64 {
    let signed = |ms| i64::try_from(ms).unwrap_or(i64::MAX);
    signed(arrived_ms) - signed(sent_ms)
}

impl Lateness {
    /// The handshake gives the first transit time.
    pub(super) fn new(sent_ms: u64, arrived_ms: u64) -> Self {
        Self {
            quickest_ms: transit_ms(sent_ms, arrived_ms),
            late_since: None,
        }
    }

    /// The number of the late frame whose acknowledgement the sender must answer at once, if there is one.
    pub(super) fn in_doubt(&self) -> Option<u64> {
        self.late_since.map(|(number, _)| number)
    }

    pub(super) fn is_late(&mut self, number: u64, data: &LiveData<'_>, arrived_ms: u64) -> bool {
        let transit_ms = transit_ms(data.sent_ms, arrived_ms);
        self.quickest_ms = self.quickest_ms.min(transit_ms);
        let limit_ms = self.quickest_ms.saturating_add(LATE_MS);
        if transit_ms <= limit_ms {
            self.late_since = None;
            return false;
        }
        let (late_number, late_ms) = *self.late_since.get_or_insert((number, arrived_ms));
        if data.acked <= late_number {
            return true;
        }
        // A frame that was sent after the acknowledgement of a late one belongs to no backlog. So the path has become
        // slower, or the sender's clock has stood still.
        if arrived_ms.saturating_sub(late_ms) <= ROUND_TRIP_MAX_MS {
            self.quickest_ms = transit_ms;
            self.late_since = None;
            return false;
        }
        // After so long, a second outage looks the same. The standard therefore follows by one step at a time.
        self.quickest_ms = limit_ms;
        self.late_since = Some((number, arrived_ms));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(sent_ms: u64, acked: u64) -> LiveData<'static> {
        LiveData {
            sent_ms,
            acked,
            messages: 0,
            wants_ack: false,
            probed: "",
            message: None,
            note: &[],
        }
    }

    #[test]
    fn law_a_backlog_is_late_but_a_slower_path_is_not() {
        const OFFSET_MS: u64 = 5_000_000;
        let mut lateness = Lateness::new(0, OFFSET_MS);
        // An outage until 9 s releases five frames at once.
        for number in 0..5 {
            assert!(lateness.is_late(number, &data(number * 1_000, 0), OFFSET_MS + 9_000));
        }
        assert!(!lateness.is_late(5, &data(9_100, 5), OFFSET_MS + 9_100));

        // From now on each frame takes 2.5 s, and is sent once its predecessor is acknowledged.
        let late = Vec::from_iter((6..12).map(|number| {
            let sent_ms = number * 5_000;
            lateness.is_late(number, &data(sent_ms, number), OFFSET_MS + sent_ms + 2_500)
        }));
        assert_eq!(late, [true, true, true, false, false, false]);
    }

    #[test]
    fn law_a_pause_of_the_senders_clock_costs_one_round_trip() {
        const PAUSE_MS: u64 = 60_000;
        let mut lateness = Lateness::new(0, 0);
        assert!(lateness.is_late(0, &data(1_000, 0), PAUSE_MS + 1_000));
        assert_eq!(lateness.in_doubt(), Some(0));
        assert!(!lateness.is_late(1, &data(1_200, 1), PAUSE_MS + 1_200));
        assert!(!lateness.is_late(2, &data(61_000, 2), PAUSE_MS + 61_000));
        assert!(lateness.is_late(3, &data(62_000, 3), PAUSE_MS + 64_000));
    }
}
