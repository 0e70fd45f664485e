//! Thins out the ICE keepalives of an established connection.
//!
//! The library sends a check at a fixed interval from each end, and more in reply. One exchange
//! shows both ends that the path works, so a check is dropped while the last exchange is recent.
//! After that every check passes, and the library's interval is the time between retries.

use std::time::{Duration, Instant};

use super::checks::{Binding, TransactionId};
use crate::mtu::is_dtls;
use crate::relay::Route;
use crate::settings::ConnectionConfig;

/// An end that only answers still asks this often, to renew the peer's consent (RFC 7675: 30 s).
const CONSENT_INTERVAL: Duration = Duration::from_secs(25);

/// An end whose answers may be late or lost behind its own data asks this often. The peer's library
/// ignores an answer after 4 s, but takes any request for a sign of life.
const BACKLOGGED_INTERVAL: Duration = Duration::from_millis(1_500);

#[derive(Debug, Default)]
pub(crate) struct Keepalives {
    /// Data is queued for the path.
    pub(super) backlogged: bool,
    /// How long an exchange is recent.
    quiet: Duration,
    /// The library's interval between checks.
    interval: Duration,
    /// The route that carries data. Checks on other routes always pass.
    route: Option<Route>,
    asked: Option<TransactionId>,
    asked_at: Option<Instant>,
    /// When the peer last answered this end.
    consented: Option<Instant>,
    /// When either end last answered the other.
    exchanged: Option<Instant>,
}

impl Keepalives {
    pub(crate) fn of(config: &ConnectionConfig) -> Self {
        Self::new(config.quiet(), Duration::from_millis(config.keepalive_ms))
    }

    fn new(quiet: Duration, interval: Duration) -> Self {
        Self {
            quiet,
            interval,
            ..Self::default()
        }
    }

    /// When an idle end must wake to ask. The end that answered last wakes first, so the two take
    /// turns, and their checks do not cross.
    pub(super) fn due(&self) -> Option<Instant> {
        let (exchanged, consented) = (self.exchanged?, self.consented?);
        let tenths = if exchanged == consented { 9 } else { 5 };
        let turn = exchanged + self.quiet + self.interval * tenths / 10;
        Some(turn.min(consented + CONSENT_INTERVAL))
    }

    /// Whether to send a datagram of the library.
    pub(super) fn admit(&mut self, route: Route, datagram: &[u8], now: Instant) -> bool {
        if self.route != Some(route) {
            if is_dtls(datagram) {
                *self = Self::new(self.quiet, self.interval);
                self.route = Some(route);
            }
            return true;
        }
        let within = |at: Option<Instant>, span| at.is_some_and(|at| now < at + span);
        // An end whose consent is about to need a check takes the next turn, so that it needs no extra one.
        let quiet = match within(self.consented, CONSENT_INTERVAL.saturating_sub(self.quiet)) {
            true => self.quiet,
            false => self.quiet * 3 / 4,
        };
        match Binding::of(datagram) {
            // The library answers only authenticated checks, so a forged one suppresses nothing.
            Some(Binding::Response(_)) => self.exchanged = Some(now),
            Some(Binding::Request(_))
                if within(self.exchanged, quiet)
                    && within(self.consented, CONSENT_INTERVAL)
                    && (!self.backlogged || within(self.asked_at, BACKLOGGED_INTERVAL)) =>
            {
                return false;
            }
            Some(Binding::Request(id)) => (self.asked, self.asked_at) = (Some(id), Some(now)),
            None => {}
        }
        true
    }

    pub(super) fn receive(&mut self, binding: &Binding, now: Instant) {
        if let Binding::Response(id) = binding
            && self.asked.take_if(|asked| asked == id).is_some()
        {
            (self.consented, self.exchanged) = (Some(now), Some(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::relay::MAGIC_COOKIE;

    const DATA: [u8; 32] = [23; 32];

    fn route(port: u16) -> Route {
        Route::direct(([192, 0, 2, 1], port).into())
    }

    fn stun(is_response: bool, id: u64) -> Vec<u8> {
        let head = [u8::from(is_response), 1, 0, 0];
        [&head[..], &MAGIC_COOKIE, &[0; 4], &id.to_be_bytes()].concat()
    }

    /// The times and ends of the checks in ten minutes. End 0 has default settings.
    fn checks(
        other_quiet: Duration,
        offset_ms: u64,
        is_lost: fn(u64) -> bool,
    ) -> Vec<(u64, usize)> {
        let (config, start) = (ConnectionConfig::default(), Instant::now());
        let mut ends = [config.quiet(), other_quiet].map(|it| Keepalives::new(it, Duration::ZERO));
        for end in &mut ends {
            assert!(end.admit(route(1), &DATA, start));
        }
        let mut sent = Vec::new();
        for tick_ms in (0..600_000).step_by(config.keepalive_ms as usize) {
            for (end, at_ms) in [(0, tick_ms), (1, tick_ms + offset_ms)] {
                let now = start + Duration::from_millis(at_ms);
                if !ends[end].admit(route(1), &stun(false, at_ms), now) {
                    continue;
                }
                sent.push((at_ms, end));
                if !is_lost(at_ms) {
                    let response = stun(true, at_ms);
                    assert!(ends[1 - end].admit(route(1), &response, now));
                    ends[end].receive(&Binding::of(&response).unwrap(), now);
                }
            }
        }
        sent
    }

    fn longest_gap_ms(times: impl Iterator<Item = u64>) -> u64 {
        let times: Vec<_> = times.chain([600_000]).collect();
        times.windows(2).map(|it| it[1] - it[0]).max().unwrap()
    }

    #[test]
    fn law_an_idle_link_has_few_keepalives_and_is_never_disturbed() {
        let config = ConnectionConfig::default();
        for offset_ms in [0, 1, 500, 999] {
            let sent = checks(config.quiet(), offset_ms, |_| false);
            assert!(sent.len() <= 135, "{} of 1,200", sent.len());
            let gap_ms = longest_gap_ms(sent.iter().map(|it| it.0));
            assert!(gap_ms + config.keepalive_ms <= config.disconnected_ms);
            for end in 0..2 {
                let own = sent.iter().filter(|it| it.1 == end).map(|it| it.0);
                assert!(longest_gap_ms(own) <= 26_000, "consent is renewed");
            }
        }
    }

    #[test]
    fn law_sleeping_ends_take_turns_before_either_is_disturbed() {
        let (config, mut now) = (ConnectionConfig::default(), Instant::now());
        let one_way = Duration::from_millis(400);
        let mut ends = [(); 2].map(|()| Keepalives::of(&config));
        for end in &mut ends {
            end.admit(route(1), &DATA, now);
        }
        for id in 0..100 {
            let (asker, other) = (id as usize % 2, 1 - id as usize % 2);
            if let (Some(due), Some(other_due)) = (ends[asker].due(), ends[other].due()) {
                assert!(due + one_way < other_due, "the checks do not cross");
                let heard = ends[asker].exchanged.unwrap();
                assert!(due + 2 * one_way < heard + Duration::from_millis(config.disconnected_ms));
                now = due;
            }
            assert!(ends[asker].admit(route(1), &stun(false, id), now));
            ends[other].admit(route(1), &stun(true, id), now + one_way);
            now += 2 * one_way;
            ends[asker].receive(&Binding::of(&stun(true, id)).unwrap(), now);
        }
        assert!(ends.iter().all(|it| it.due().is_some()));
    }

    #[test]
    fn a_peer_that_checks_every_second_is_answered_and_rarely_asked() {
        let sent = checks(Duration::ZERO, 500, |_| false);
        let of = |end| sent.iter().filter(|it| it.1 == end).count();
        assert_eq!((of(0), of(1)), (24, 600));
    }

    #[test]
    fn law_a_silent_path_gets_ten_checks_before_the_link_is_lost() {
        let config = ConnectionConfig::default();
        let sent = checks(config.quiet(), 500, |at_ms| at_ms >= 60_000);
        let heard_ms = sent.iter().rfind(|it| it.0 < 60_000).unwrap().0;
        let tolerated = heard_ms + 1..heard_ms + config.disconnected_ms + config.failed_ms;
        assert!(sent.iter().filter(|it| tolerated.contains(&it.0)).count() >= 10);
    }

    #[test]
    fn an_end_with_a_backlog_asks_although_it_has_just_answered() {
        let (mut end, start) = (Keepalives::of(&ConnectionConfig::default()), Instant::now());
        end.admit(route(1), &DATA, start);
        end.admit(route(1), &stun(false, 1), start);
        end.receive(&Binding::of(&stun(true, 1)).unwrap(), start);
        let mut asks = |backlogged, seconds| {
            end.backlogged = backlogged;
            end.admit(
                route(1),
                &stun(false, 2),
                start + Duration::from_secs(seconds),
            )
        };
        assert!(!asks(true, 1) && !asks(false, 2));
        assert!(asks(true, 2) && !asks(true, 3));
    }

    #[test]
    fn only_an_answered_check_on_the_route_in_use_suppresses_others() {
        let (mut end, now) = (Keepalives::of(&ConnectionConfig::default()), Instant::now());
        let mut exchange = |port, data: &[u8], answered_id| {
            end.admit(route(port), data, now);
            end.admit(route(port), &stun(false, 1), now);
            end.receive(&Binding::of(&stun(true, answered_id)).unwrap(), now);
            end.admit(route(port), &stun(false, 1), now)
        };
        assert!(exchange(1, &stun(false, 0), 1), "still connecting");
        assert!(exchange(1, &DATA, 2), "a forged response");
        assert!(!exchange(1, &DATA, 1));
        assert!(exchange(2, &stun(false, 0), 1), "another route");
        assert!(exchange(2, &DATA, 2), "the data moved");
    }
}
