//! The dialling policy: when a dial makes an offer, waits for a competing link, or gives up.
//!
//! Daemons, tabs and the simulator run the same loop: they call [`Dial::next_step`], carry out the step, and report a
//! failed offer with [`Dial::handle_failure`]. Times are read from any monotonic clock.
//!
//! Invariant (either direction): if two nodes dial each other through the overlay and only one direction can connect,
//! they link, whichever offer wins.

mod last_paths;

use std::time::Duration;

use overlane_core::Did;
use overlane_core::ring::RingError;

use crate::LinkId;
use crate::error::{DownReason, LinkError};
use crate::registry::{Direction, Handle, Registry};
use crate::rule::CROSSING_MS;
use crate::transport::Ended;

pub use last_paths::{LastPaths, RESOLVER_HEAD_START, WEBSOCKET_LAG};

/// The number of dial attempts, each with a new offer. About 1 in 20 fails at 2 % packet loss.
pub const DIAL_ATTEMPTS: u32 = 2;

/// How long a first offer waits for a handshake that the peer has begun, and that the offer would replace.
const OPENING_WAIT: Duration = Duration::from_secs(3);

/// An offer that follows a lost crossing sooner than this would lose to the same offer again.
const CROSSING: Duration = Duration::from_millis(CROSSING_MS);

/// The two ends of a failed handshake time out at slightly different moments, and the dialler may retry at once.
const SETTLING: Duration = Duration::from_millis(500);

/// How a dial's offers reach the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// Through the overlay, to this account.
    Overlay(Did),
    /// To a URL.
    Url,
    /// To a URL that is also dialled over the other transport, whose offer a repeated one could replace.
    UrlBesideFallback,
}

/// The driver's next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Make an offer. The dial has succeeded if its link opens.
    Offer,
    /// Ask again when the registry changes, or after this time.
    Wait(Duration),
    /// The dial has succeeded, because this other link to the peer is open.
    Linked(LinkId, Did),
    /// The dial has failed.
    Failed(LinkError),
}

/// The state of one dial.
#[derive(Debug, Clone)]
pub struct Dial {
    route: Route,
    handshake_deadline: Duration,
    /// The remaining offers for links that do not open.
    retries: u32,
    after_loss: AfterLoss,
    /// A link that was open before the dial, and so does not show that the peer is reachable.
    earlier: Option<LinkId>,
    offered_at: Duration,
    rival: Option<Rival>,
    /// The result of the dial, unless the rival opens.
    failure: Option<LinkError>,
}

/// What follows the next lost crossing, unless the winner opens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AfterLoss {
    /// Another offer, which wins because it is newer.
    Overtake,
    /// A last offer, once the peer has run out of attempts. If its clock is ahead, all its offers seem newer.
    Outlast,
    Fail,
}

/// A competing handshake that the dial waits for.
#[derive(Debug, Clone, Copy)]
struct Rival {
    peer: Did,
    /// It has beaten this dial's offer, so it exists even if the registry does not know its peer yet.
    has_won: bool,
    /// It may be a later offer of this node, for which the peer has closed this dial's link before its answer arrived.
    may_be_unanswered: bool,
    /// The end of the wait if the handshake has ended.
    earliest: Duration,
    /// The end of the wait in any case.
    latest: Duration,
    /// Whether [`SETTLING`] follows the end of each handshake.
    settles: bool,
    /// Whether a handshake was in progress at the previous step.
    is_opening: bool,
}

impl Rival {
    /// A handshake with `peer` that is awaited while it is in progress, for at most `limit`.
    fn opening(peer: Did, limit: Duration, now: Duration) -> Self {
        Self {
            peer,
            has_won: false,
            may_be_unanswered: false,
            earliest: now,
            settles: false,
            is_opening: false,
            latest: now + limit,
        }
    }
}

impl Dial {
    /// Starts a dial that makes up to `attempts` offers, and up to two more after lost crossings.
    pub fn new<H: Handle + Clone>(
        route: Route,
        attempts: u32,
        handshake_deadline: Duration,
        registry: &Registry<H>,
        now: Duration,
    ) -> Self {
        let mut dial = Self {
            route,
            handshake_deadline,
            retries: attempts.saturating_sub(1),
            after_loss: match route {
                Route::Overlay(_) | Route::Url => AfterLoss::Overtake,
                Route::UrlBesideFallback => AfterLoss::Fail,
            },
            earlier: None,
            offered_at: now,
            rival: None,
            failure: None,
        };
        if let Route::Overlay(peer) = route {
            let opening = |limit| Some(Rival::opening(peer, limit, now));
            match registry.opening_to(peer) {
                // Another offer in the same direction would fare no better, however long this one takes.
                Some(Direction::Outbound) => dial.rival = opening(handshake_deadline),
                Some(Direction::Inbound(_)) => dial.rival = opening(OPENING_WAIT),
                None => dial.earlier = registry.up_to(peer),
            }
        }
        dial
    }

    /// Decides what the driver does now.
    pub fn next_step<H: Handle + Clone>(&mut self, registry: &Registry<H>, now: Duration) -> Step {
        if let Some(rival) = &mut self.rival {
            if let Some(link) = registry.up_to(rival.peer)
                && (rival.has_won || Some(link) != self.earlier)
            {
                return Step::Linked(link, rival.peer);
            }
            if now < rival.earliest {
                return Step::Wait(rival.earliest - now);
            }
            let may_open = if rival.has_won && !rival.settles {
                registry.may_reach(rival.peer)
            } else {
                registry.opening_to(rival.peer).is_some()
                    || (rival.may_be_unanswered && registry.has_unanswered_offer())
            };
            let was_opening = std::mem::replace(&mut rival.is_opening, may_open);
            if may_open && now < rival.latest {
                return Step::Wait(rival.latest - now);
            }
            if rival.settles && was_opening && !may_open {
                rival.earliest = now + SETTLING;
                return Step::Wait(SETTLING);
            }
        }
        self.rival = None;
        self.offered_at = now;
        self.failure.clone().map_or(Step::Offer, Step::Failed)
    }

    /// Takes the error of the latest offer.
    pub fn handle_failure(&mut self, error: LinkError, now: Duration) {
        match (&error, self.route) {
            (LinkError::Crossed { peer }, _) => return self.await_winner(*peer, now),
            (
                LinkError::NotOpened {
                    peer,
                    reason: DownReason::Replaced { .. },
                },
                _,
            ) => {
                // A crossing offer can arrive just after the answer. A later one is the peer's second, which
                // shows that this direction has had its turn.
                if now >= self.offered_at + self.patience() {
                    self.after_loss = AfterLoss::Fail;
                }
                return self.await_winner(*peer, now);
            }
            // For a competing offer, the peer closes this link, or the one that carries its answer.
            (
                LinkError::NotOpened { .. } | LinkError::Ring(RingError::NoAnswer { .. }),
                Route::Overlay(peer),
            ) => {
                let closed = LinkError::NotOpened {
                    peer,
                    reason: Ended::Closed.into(),
                };
                self.rival = Some(Rival {
                    may_be_unanswered: error == closed,
                    ..Rival::opening(peer, self.patience(), now)
                });
            }
            _ => {}
        }
        let may_pass = matches!(&error, LinkError::NotOpened { reason, .. } if reason.may_pass());
        if may_pass && self.retries > 0 {
            self.retries -= 1;
        } else {
            self.failure = Some(error);
        }
    }

    /// How long the peer's handshake may take before this node offers again.
    fn patience(&self) -> Duration {
        match self.route {
            // A firewall may admit only the direction that lost. If this node waited for the winner to time
            // out, both would redial together, and the same offer would win again.
            Route::Overlay(_) => self.handshake_deadline / 2,
            Route::Url | Route::UrlBesideFallback => self.handshake_deadline,
        }
    }

    fn await_winner(&mut self, peer: Did, now: Duration) {
        let mut rival = Rival {
            has_won: true,
            ..Rival::opening(peer, self.handshake_deadline, now)
        };
        match std::mem::replace(&mut self.after_loss, AfterLoss::Fail) {
            AfterLoss::Overtake => {
                // After a restart or a reload, the winner is an offer to the previous process, and is unknown here.
                rival.earliest = now + CROSSING;
                rival.latest = now + self.patience();
                if matches!(self.route, Route::Overlay(_)) {
                    self.after_loss = AfterLoss::Outlast;
                }
            }
            AfterLoss::Outlast => {
                rival.earliest = now + CROSSING;
                rival.latest = now + DIAL_ATTEMPTS * self.handshake_deadline;
                rival.settles = true;
                self.retries = 0;
            }
            AfterLoss::Fail => self.failure = Some(LinkError::Crossed { peer }),
        }
        self.rival = Some(rival);
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::signal::Source;

    use super::*;
    use crate::rule::Mark;

    const PEER: Did = Did([1; 20]);
    const CROSSED: LinkError = LinkError::Crossed { peer: PEER };
    const INBOUND: Direction = Direction::Inbound(Source::Local);

    fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    fn not_opened(reason: DownReason) -> LinkError {
        LinkError::NotOpened { peer: PEER, reason }
    }

    fn open(registry: &mut Registry<()>, direction: Direction) -> LinkId {
        let id = registry.begin(direction).unwrap();
        admit(registry, id);
        id
    }

    fn admit(registry: &mut Registry<()>, id: LinkId) {
        let mark = Mark {
            offerer: PEER,
            issued_ms: id.0,
            nonce: [0; 32],
        };
        registry.admit(id, PEER, mark).unwrap();
    }

    fn start(route: Route, registry: &Registry<()>) -> Dial {
        Dial::new(route, 2, seconds(10), registry, seconds(0))
    }

    /// The seconds at which a dial offers and finally fails, if each offer fails at once with `error`.
    fn schedule(mut dial: Dial, registry: &Registry<()>, error: &LinkError) -> (Vec<u64>, u64) {
        let mut now = seconds(0);
        let mut offers = Vec::new();
        loop {
            match dial.next_step(registry, now) {
                Step::Offer => {
                    offers.push(now.as_secs());
                    dial.handle_failure(error.clone(), now);
                }
                Step::Wait(limit) => now += limit,
                Step::Failed(_) => return (offers, now.as_secs()),
                Step::Linked(..) => panic!("no link opens"),
            }
        }
    }

    #[test]
    fn law_the_loser_of_a_crossing_offers_again_unless_a_fallback_does() {
        for error in [CROSSED, not_opened(DownReason::Replaced { by: LinkId(1) })] {
            for (route, expected) in [
                (Route::Overlay(PEER), (vec![0, 5, 25], 35)),
                (Route::Url, (vec![0, 10], 20)),
                (Route::UrlBesideFallback, (vec![0], 10)),
            ] {
                let mut registry = Registry::new(4, 4);
                let dial = start(route, &registry);
                open(&mut registry, INBOUND);
                assert_eq!(schedule(dial, &registry, &error), expected);
            }
        }
    }

    #[test]
    fn only_crossings_and_transient_failures_are_retried() {
        let registry = Registry::new(4, 4);
        assert_eq!(
            schedule(start(Route::Url, &registry), &registry, &CROSSED),
            (vec![0, 2], 2)
        );
        for (error, expected) in [
            (not_opened(Ended::Lost.into()), (vec![0, 0], 0)),
            (not_opened(Ended::WrongCertificate.into()), (vec![0], 0)),
            (LinkError::Itself, (vec![0], 0)),
        ] {
            for route in [Route::Overlay(PEER), Route::Url] {
                assert_eq!(
                    schedule(start(route, &registry), &registry, &error),
                    expected
                );
            }
        }
    }

    #[test]
    fn the_winner_does_not_contest_the_second_offer() {
        let registry = Registry::new(4, 4);
        let mut dial = start(Route::Overlay(PEER), &registry);
        assert_eq!(dial.next_step(&registry, seconds(0)), Step::Offer);
        dial.handle_failure(
            not_opened(DownReason::Replaced { by: LinkId(1) }),
            seconds(5),
        );
        assert_eq!(dial.next_step(&registry, seconds(5)), Step::Failed(CROSSED));
    }

    #[test]
    fn a_dial_whose_link_is_closed_waits_for_the_answer_to_a_later_offer() {
        let mut registry = Registry::new(4, 4);
        let route = Route::Overlay(PEER);
        let mut dial = Dial::new(route, 1, seconds(10), &registry, seconds(0));
        let later = registry.begin(Direction::Outbound).unwrap();
        let (closed, lost) = (Ended::Closed.into(), Ended::Lost.into());
        for (reason, fails_at) in [(closed, 5), (lost, 0)] {
            let offers = schedule(dial.clone(), &registry, &not_opened(reason));
            assert_eq!(offers, (vec![0], fails_at));
        }
        assert_eq!(dial.next_step(&registry, seconds(0)), Step::Offer);
        dial.handle_failure(not_opened(Ended::Closed.into()), seconds(0));
        admit(&mut registry, later);
        assert!(registry.up(later));
        let step = dial.next_step(&registry, seconds(1));
        assert_eq!(step, Step::Linked(later, PEER));
    }

    #[test]
    fn a_dial_waits_for_a_link_that_is_opening() {
        for (direction, limit) in [(INBOUND, OPENING_WAIT), (Direction::Outbound, seconds(10))] {
            let mut registry = Registry::new(4, 4);
            let link = open(&mut registry, direction);
            let mut dial = start(Route::Overlay(PEER), &registry);
            assert_eq!(dial.next_step(&registry, seconds(0)), Step::Wait(limit));
            assert!(registry.up(link));
            assert_eq!(
                dial.next_step(&registry, seconds(1)),
                Step::Linked(link, PEER)
            );
        }
    }
}
