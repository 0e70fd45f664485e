//! A public endpoint that runs for an hour a day, with power cuts, failed writes and clock steps.

use std::collections::{BTreeMap, HashSet};

use overlane_core::{Coded, Seeded, TransactionDigest};
use overlane_storage_native::admission::{CAPACITY_DEFAULT, Receiver, Sender};
use overlane_storage_native::disk::{Disk, FaultKind, FaultPlan};

use super::{Clock, DAY_MS, MINUTE_MS, START_MS, YEAR_MS, open, sign};

struct Plan {
    days: u64,
    newcomers_per_day: u64,
    capacity: usize,
    /// The days between restarts, on average. The monotonic clock advances by at most an hour a day.
    restart_days: u64,
}

struct Recorded {
    signed_ms: u64,
    frame: Vec<u8>,
}

struct World {
    random: Seeded,
    clock: Clock,
    disk: Disk,
    capacity: usize,
    receiver: Receiver,
    admitted: HashSet<TransactionDigest>,
    recorded: Vec<Recorded>,
    events: BTreeMap<&'static str, u64>,
}

impl World {
    fn count(&mut self, event: &'static str) {
        *self.events.entry(event).or_default() += 1;
    }

    /// Checks that no frame is admitted twice, and that each gets one of the `expected` verdicts.
    fn offer(&mut self, frames: &[Vec<u8>], expected: &[&str]) {
        for result in self.receiver.admit_all(frames) {
            let verdict = result.as_ref().map_or_else(Coded::code, |_| "admitted");
            if let Ok(request) = &result {
                assert!(self.admitted.insert(request.digest()), "admitted twice");
            }
            assert!(
                expected.contains(&verdict),
                "{verdict} at {:?}",
                self.clock.now()
            );
            self.count(verdict);
        }
    }

    /// Cuts the power at some point since the disk was at `position`.
    fn crash(&mut self, position: usize) {
        let position = position
            + self
                .random
                .below((self.disk.position() - position + 1) as u64) as usize;
        self.disk = Disk::from_image(
            &self
                .disk
                .recording()
                .crash_image(position, &mut self.random),
        );
        self.receiver = open(&self.clock.on(&self.disk).capacity(self.capacity)).unwrap();
        self.count("crash");
    }

    /// Delivers new requests. One whose write was interrupted may be lost, and its retry is then a replay.
    fn deliver(&mut self, frames: &[Vec<u8>], restart_days: u64) {
        match self.random.below(3 * restart_days) {
            0 => {
                let position = self.disk.position();
                drop(self.receiver.admit_all(frames));
                self.crash(position);
                self.offer(frames, &["admitted", "replay/replay"]);
            }
            1 => {
                let kind = [FaultKind::Io, FaultKind::FileFlush][self.random.below(2) as usize];
                self.disk.fail(FaultPlan {
                    kind,
                    at: 1,
                    for_good: true,
                });
                self.offer(frames, &["replay/store_failed"]);
                self.disk.heal();
                self.clock.pass(MINUTE_MS);
                self.offer(frames, &["admitted", "replay/replay"]);
            }
            2 => {
                self.offer(frames, &["admitted"]);
                self.crash(self.disk.position());
                self.offer(frames, &["replay/replay"]);
            }
            _ => self.offer(frames, &["admitted"]),
        }
    }

    /// Sets the clock to a time at which an old request is valid, and replays it.
    fn replay(&mut self) {
        let old = &self.recorded[self.random.below(self.recorded.len() as u64) as usize];
        self.clock.set(old.signed_ms);
        let frames = [old.frame.clone()];
        self.offer(
            &frames,
            &["replay/replay", "replay/stale", "replay/clock_suspect"],
        );
    }
}

fn run(seed: u64, plan: &Plan) {
    println!("seed {seed}");
    let (clock, disk) = (Clock::new(), Disk::new());
    let regulars: [Sender; 2] = [1, 2].map(|number| clock.sender(u64::MAX - number));
    let mut world = World {
        random: Seeded::new(seed),
        receiver: open(&clock.on(&disk).capacity(plan.capacity)).unwrap(),
        clock: clock.clone(),
        disk,
        capacity: plan.capacity,
        admitted: HashSet::new(),
        recorded: Vec::new(),
        events: BTreeMap::new(),
    };
    for day in 0..plan.days {
        let today_ms = START_MS + day * DAY_MS;
        let (signed_ms, event) = match world.random.below(16) {
            0 => (today_ms + YEAR_MS, "all clocks ahead"),
            1 => (today_ms - 2 * DAY_MS, "all clocks behind"),
            _ => (today_ms, "clocks right"),
        };
        world.count(event);
        clock.set(signed_ms);
        let newcomers = day * plan.newcomers_per_day..(day + 1) * plan.newcomers_per_day;
        let frames = Vec::from_iter(
            newcomers
                .map(|number| clock.frame(number))
                .chain(regulars.iter().map(sign)),
        );
        world.deliver(&frames, plan.restart_days);
        world.recorded.extend(
            frames
                .into_iter()
                .map(|frame| Recorded { signed_ms, frame }),
        );
        for _ in 0..plan.newcomers_per_day.isqrt() {
            world.replay();
        }
        clock.pass(59 * MINUTE_MS);
        assert!(world.receiver.status().senders <= plan.capacity / 2);
    }
    println!("{:?}", world.events);
    for event in [
        "crash",
        "replay/store_failed",
        "replay/clock_suspect",
        "all clocks ahead",
        "all clocks behind",
    ] {
        assert!(world.events.contains_key(event), "{event} never happened");
    }
}

#[test]
fn sim_a_small_receiver_serves_more_senders_than_it_holds() {
    run(
        1,
        &Plan {
            days: 50,
            newcomers_per_day: 3,
            capacity: 128,
            restart_days: 3,
        },
    );
}

#[test]
#[ignore = "slow"]
fn sim_two_years_admit_nothing_twice_and_refuse_no_newcomer() {
    run(
        2,
        &Plan {
            days: 730,
            newcomers_per_day: 137,
            capacity: CAPACITY_DEFAULT,
            restart_days: 30,
        },
    );
}
