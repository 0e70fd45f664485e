//! A team's ordinary life: a list of its users' steps, judged by the promises of the manual.
//!
//! The judge sees only what a user sees: calls, their answers, and which machines and lines are up. Nothing heals at the
//! end. A promise is checked by the step at which a user would rely on it, so every list of steps is a valid test, and
//! a failure shrinks by leaving steps out.
//!
//! | Module | Job |
//! |---|---|
//! | `steps`, `draw`, `shrink` | The list: its text, its origin in a seed, and its reduction |
//! | `coverage` | The promises and the public calls, and how often each was reached |
//! | `stage`, `run` | The hooks in the simulator, and the calls of one run |
//! | `machines`, `restarts` | Lines, starts and stops, also in the middle of a step |
//! | `conditions`, `room` | Whether a promise applies: its time, and the room at the servers |
//! | `letters` | What users were told about their messages |
//! | `sending`, `by_name`, `receiving`, `progress`, `job`, `group`, `team`, `live`, `byte_streams`, `presence`, `history`, `wakes` | The other steps, each with its checks |

mod by_name;
mod byte_streams;
mod conditions;
mod coverage;
mod draw;
mod group;
mod history;
mod job;
mod letters;
mod live;
mod machines;
mod presence;
mod progress;
mod receiving;
mod restarts;
mod room;
#[cfg(test)]
mod room_costs;
mod run;
mod sending;
mod short_runs;
mod shrink;
mod stage;
mod steps;
mod table;
mod team;
mod wakes;

use std::fmt;
use std::str::FromStr;

pub use coverage::Coverage;
pub use short_runs::{ShortRuns, ShortRunsError};
pub(crate) use stage::Stage;
pub use steps::ParseLifeError;

use crate::trace::Trace;
use crate::world::World;
use crate::{BrokenLife, Faults, Report, Sim, SimConfig};
use steps::{Step, Verb};

/// Three servers, three laptops, and a node without queues that never runs.
const NODES: usize = 7;

/// The steps of a team's users. The same steps always give the same run.
///
/// ```
/// use overlane_sim::Life;
///
/// let life: Life = "ann sends ben 100 bytes; ben stays online".parse().unwrap();
/// assert_eq!(life.run().report.first, []);
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Life {
    steps: Vec<Step>,
    broken: Option<BrokenLife>,
}

/// The result of a [`Life`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LifeReport {
    /// The violations, the counts and the trace.
    pub report: Report,
    /// What the run has checked.
    pub coverage: Coverage,
}

impl Life {
    /// Draws the steps from a seed.
    pub fn draw(seed: u64) -> Self {
        Self {
            steps: draw::steps(seed),
            broken: None,
        }
    }

    /// The same steps on nodes with a deliberate defect.
    #[must_use]
    pub fn with_broken(mut self, broken: BrokenLife) -> Self {
        self.broken = Some(broken);
        self
    }

    /// The command that reproduces its run.
    pub fn command(&self) -> String {
        let broken = self.broken.map(|broken| format!(" --broken {broken}"));
        let broken = broken.unwrap_or_default();
        format!("overlane-sim --life{broken} --steps '{self}'")
    }

    /// Runs the steps.
    pub fn run(&self) -> LifeReport {
        self.run_with(Trace::new(None))
    }

    /// Like [`run`](Self::run), and passes `tracer` one line per event.
    pub fn run_traced(&self, tracer: impl FnMut(&str)) -> LifeReport {
        self.run_with(Trace::new(Some(Box::new(tracer))))
    }

    fn run_with(&self, trace: Trace<'_>) -> LifeReport {
        let goes_back = (self.steps.iter()).any(|step| history::VERBS.contains(&step.verb));
        let config = SimConfig {
            nodes: NODES,
            minutes: 1,
            seed: self.setting(Verb::Seed).map_or(0, |step| step.amounts[0]),
            faults: Faults::none(),
            groups: usize::from(self.has_group() || self.has_table()),
            // A life draws no calls. Its nodes need the store only for the proofs that a home has gone back in time.
            references_per_minute: u64::from(goes_back),
            ..SimConfig::default()
        };
        let world = World::new(config, trace);
        let mut world = Sim { world }.with_life(self.clone()).world;
        world.run(&mut |_| (), &[]);
        let stage = world.life.take();
        LifeReport {
            coverage: stage.map(|stage| stage.coverage).unwrap_or_default(),
            report: world.report(),
        }
    }

    /// The last step with this verb.
    fn setting(&self, verb: Verb) -> Option<Step> {
        self.steps.iter().rfind(|step| step.verb == verb).copied()
    }

    fn has_table(&self) -> bool {
        let mut steps = self.steps.iter();
        steps.any(|step| table::VERBS.contains(&step.verb))
    }

    fn has_group(&self) -> bool {
        self.steps
            .iter()
            .any(|step| group::VERBS.contains(&step.verb))
    }
}

/// Separates the steps by semicolons.
impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.steps.iter().map(Step::to_string)).join("; "))
    }
}

/// Takes steps that are separated by semicolons or line breaks.
impl FromStr for Life {
    type Err = ParseLifeError;

    fn from_str(text: &str) -> Result<Self, ParseLifeError> {
        Ok(Self {
            steps: steps::parse(text)?,
            broken: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_verb_is_drawn_and_reads_as_it_is_printed() {
        let mut verbs = BTreeSet::new();
        for seed in 0..500 {
            let life = Life::draw(seed);
            assert_eq!(life.to_string().parse().as_ref(), Ok(&life), "seed {seed}");
            verbs.extend(life.steps.iter().map(|step| step.verb));
        }
        assert_eq!(Vec::from_iter(verbs), Verb::ALL);
    }

    #[test]
    fn a_bad_step_is_named_with_its_remedy() {
        for (text, remedy) in [
            ("ann starts; ann dances", "A starts; A stops"),
            ("dan starts", "one of server, server2"),
            ("ann blocks ann", "two different machines"),
            ("the team has 4 servers", "the most is \"the team has 3"),
            (&"ann starts\n".repeat(10_001), "at most 10000"),
        ] {
            let error = text.parse::<Life>().unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
    }
}
