//! Model check of retirement at the edges of the clock bound σ.
//!
//! Honest clocks read between true time and true time plus σ. The two transactions under test have
//! the longest life and come from the fastest honest clock. Time advances to the instants at which
//! a rule changes its verdict. Stores are built from literal values, as a release with σ = 3 s
//! wrote them.
//!
//! Invariants: nothing is dispatched twice; no stream retires while a clock σ behind could accept
//! its transaction; a node with an honest clock admits fresh traffic from every honest clock.

use super::super::item::{Item, stream};
use super::super::{World, check};
use super::{Clocks, LIFE_MS, START_MS};
use crate::identity::CLOCK_SKEW_MS;
use crate::ids::Class;
use crate::replay::clock::{WITNESS_DRIFT_MS, WITNESS_WITHIN_MS};
use crate::replay::mutant::Mutant;
use crate::replay::record::{FloorRecord, Record};
use crate::replay::slots::Introducer;
use crate::replay::spent::{MAIL_LIFE_MAX_MS, RIPE_MS};
use crate::transaction::PROOF_TTL_MAX_MS;
use crate::wire::cbor::to_vec;

const LAST_MS: u64 = START_MS + CLOCK_SKEW_MS + PROOF_TTL_MAX_MS;
const MAIL_LAST_MS: u64 = LAST_MS + MAIL_LIFE_MAX_MS;

/// Each class with its recorded instant and the last instant at which it must be retained.
const STREAMS: [(Class, u64, u64); 2] = [
    (Class::Control, LAST_MS + 3_000, LAST_MS + CLOCK_SKEW_MS),
    (
        Class::Application,
        MAIL_LAST_MS + 6_000,
        MAIL_LAST_MS + 2 * CLOCK_SKEW_MS,
    ),
];

#[derive(Debug, Clone, Copy)]
enum Action {
    /// True time advances to this instant.
    PassTo(u64),
    /// The wall clock is set this far ahead of true time.
    SetAhead(u64),
    /// The wall clock is set this far behind the slowest honest clock.
    SetBack(u64),
    /// An honest peer this far ahead of true time sends a fresh proof.
    Witness(u64),
    Offer(Class, Introducer),
    Restart,
}

#[derive(Clone)]
struct Skew {
    clocks: Clocks,
    /// Whether the node's own clock may leave the honest range.
    may_stray: bool,
}

impl Skew {
    /// Both transactions are dispatched, and their records are on disk.
    fn with_records() -> Self {
        let mut world = Self {
            clocks: Clocks::new(),
            may_stray: true,
        };
        world.act(Action::SetAhead(CLOCK_SKEW_MS)).unwrap();
        for (class, spent_ms, _) in STREAMS {
            world.act(Action::Offer(class, Introducer::Own)).unwrap();
            let record = world.clocks.engine.receiver(&stream(7, class)).unwrap();
            assert_eq!(record.spent_ms, spent_ms, "the store format changed");
        }
        world.clocks.restart();
        world
    }

    /// A release with σ = 3 s retired everything recorded up to `spent_ms`, as early as it could.
    fn with_floor(spent_ms: u64) -> Self {
        let mut clocks = Self::with_records().clocks;
        clocks.disk.retain(|_, bytes| {
            matches!(Record::decode(bytes), Ok(Record::Receiver(it)) if it.spent_ms > spent_ms)
        });
        clocks.wall_ms = spent_ms + 1;
        clocks.true_ms = clocks.wall_ms - CLOCK_SKEW_MS;
        let floor = Record::Floor(FloorRecord {
            version: 1,
            mail_ms: clocks.wall_ms,
            sender_end: 0,
        });
        clocks.disk.insert(floor.id().name(), to_vec(&floor));
        clocks.restart();
        Self {
            clocks,
            may_stray: false,
        }
    }

    fn retains(&self, class: Class) -> bool {
        self.clocks.engine.receiver(&stream(7, class)).is_some()
    }

    fn apply(&mut self, action: Action) -> Result<(), String> {
        let clocks = &mut self.clocks;
        match action {
            Action::PassTo(at_ms) => clocks.act(super::Action::Pass(at_ms - clocks.true_ms)),
            Action::SetAhead(ms) => clocks.act(super::Action::SetAhead(ms)),
            Action::SetBack(ms) => clocks.act(super::Action::SetBack(ms)),
            Action::Restart => clocks.act(super::Action::Restart),
            Action::Witness(ms) => {
                clocks
                    .engine
                    .handle_witness(clocks.true_ms + ms, clocks.now());
                clocks.something()
            }
            Action::Offer(class, introducer) => {
                let item = Item {
                    stream: stream(7, class),
                    sequence: 5,
                    tag: 1,
                    issued_ms: START_MS + CLOCK_SKEW_MS,
                    last_ms: LAST_MS,
                };
                clocks
                    .engine
                    .stage_admission(item, introducer, clocks.now());
                clocks.settle()
            }
        }
    }

    /// Whether the slowest honest clock can start a stream, live and by mail.
    fn admits_fresh_traffic(&self) -> bool {
        let (mut engine, issued_ms) = (self.clocks.engine.clone(), self.clocks.true_ms);
        [(11, Introducer::Own), (12, Introducer::Inbox)]
            .into_iter()
            .all(|(origin, introducer)| {
                let stream = stream(origin, Class::Application);
                let item = Item {
                    stream,
                    sequence: 1,
                    tag: 2,
                    issued_ms,
                    last_ms: issued_ms + LIFE_MS,
                };
                engine.stage_admission(item, introducer, self.clocks.now());
                engine.receiver(&stream).is_some()
            })
    }
}

impl World for Skew {
    type Action = Action;

    fn actions(&self) -> Vec<Action> {
        let Clocks {
            true_ms, wall_ms, ..
        } = self.clocks;
        let edges = [
            LAST_MS,
            LAST_MS + CLOCK_SKEW_MS,
            START_MS + RIPE_MS,
            MAIL_LAST_MS,
            MAIL_LAST_MS + CLOCK_SKEW_MS,
            MAIL_LAST_MS + CLOCK_SKEW_MS + 1,
            MAIL_LAST_MS + RIPE_MS,
        ];
        let later = edges.into_iter().filter(|&at_ms| at_ms > true_ms);
        let mut actions: Vec<_> = later.map(Action::PassTo).collect();
        actions.push(Action::Restart);
        for ms in [0, CLOCK_SKEW_MS] {
            actions.extend([Action::SetAhead(ms), Action::Witness(ms)]);
        }
        if self.may_stray {
            let confirmable = [WITNESS_WITHIN_MS, WITNESS_WITHIN_MS + WITNESS_DRIFT_MS];
            actions.extend(confirmable.map(Action::SetBack));
        }
        if (START_MS..=LAST_MS).contains(&wall_ms) {
            actions.extend(STREAMS.map(|(class, ..)| Action::Offer(class, Introducer::Own)));
        }
        if wall_ms <= MAIL_LAST_MS {
            actions.push(Action::Offer(Class::Application, Introducer::Inbox));
        }
        actions
    }

    fn act(&mut self, action: Action) -> Result<(), String> {
        let retained = STREAMS.map(|(class, ..)| self.retains(class));
        self.apply(action)?;
        for ((class, _, keep_until_ms), was_retained) in STREAMS.into_iter().zip(retained) {
            if was_retained && !self.retains(class) && self.clocks.wall_ms <= keep_until_ms {
                return Err(format!("the {class} stream retired early"));
            }
        }
        if self.clocks.wall_ms >= self.clocks.true_ms && !self.admits_fresh_traffic() {
            return Err("fresh traffic from an honest clock was refused".to_owned());
        }
        Ok(())
    }

    fn fingerprint(&self) -> u64 {
        self.clocks.fingerprint()
    }
}

#[test]
#[ignore = "slow"]
fn law_skew_retirement_is_safe_between_honest_clocks() {
    let broken = [
        Mutant::RetiresAtTheRecordedInstant,
        Mutant::RipensAfterTwoSkews,
    ];
    check("stored records", Skew::with_records, 6, &broken);
}

#[test]
#[ignore = "slow"]
fn law_skew_a_floor_written_under_a_smaller_bound_still_holds() {
    let [(_, live_ms, _), (_, mail_ms, _)] = STREAMS;
    let broken = [Mutant::OverridesANearFloor];
    check(
        "stored floor, live",
        || Skew::with_floor(live_ms),
        6,
        &broken,
    );
    let broken = [Mutant::WidensTheMailFloorCheck];
    check(
        "stored floor, mail",
        || Skew::with_floor(mail_ms),
        8,
        &broken,
    );
}
