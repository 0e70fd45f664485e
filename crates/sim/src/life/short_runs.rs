//! The preset `--short-runs`: a life in which Ann's programs open her node, do one thing and exit, again and again.

use overlane_storage_native::disk::Seeded;

use super::{Life, NODES};
use crate::{BrokenLife, Sim};

const FOUNDING: &str = "the team has 3 servers; ben starts; ann stays online";

/// Each takes about five seconds.
const PROGRAMS: [&str; 12] = [
    "1 guests join the team; ann lists the members; server removes a guest; ben is renamed; ann lists the members",
    "ben posts 1 times; 1 seconds pass; ann reads the group",
    "ann asks ben for 60000 bytes",
    "ben asks ann for 60000 bytes",
    "ann queues 100 bytes for ben; ben receives for 0 ms",
    "ann queues 100 bytes for cat; cat stays online",
    "ann sends cat 100 bytes; cat receives for 500 ms",
    "ann sends everyone 100 bytes; ann runs a periodic job",
    "ann posts 1 times; cat reads the group",
    "1 guests join the team; ann removes a guest",
    "100 guests join the team; ann lists the members",
    "ann is cut off for 15 seconds; ann lists the members; ann posts 1 times; 15 seconds pass",
];

/// The settings of the scenario.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShortRuns {
    /// A deliberate defect: a node neither waits until it is ready nor drains, as in release 0.9.0.
    pub is_hasty: bool,
}

impl ShortRuns {
    /// The flags of `overlane-sim` that select these settings.
    pub fn flags(self) -> &'static str {
        if self.is_hasty {
            " --short-runs --broken hasty-runs"
        } else {
            " --short-runs"
        }
    }
}

/// The scenario cannot be run on this network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("--short-runs needs a ring of more than {} nodes with mail and groups", NODES - 1)]
#[non_exhaustive]
pub struct ShortRunsError;

impl Sim<'_> {
    /// Replaces the workloads and faults by short programs on one member of a team. Of the other scenarios, it combines
    /// only with [`with_internet`](Self::with_internet).
    ///
    /// # Errors
    /// The scenario cannot be run on this network.
    pub fn with_short_runs(mut self, settings: ShortRuns) -> Result<Self, ShortRunsError> {
        let config = &self.world.config;
        if config.nodes < NODES || !config.has_mail() || !config.has_groups() {
            return Err(ShortRunsError);
        }
        let mut rng = Seeded::new(config.seed);
        let mut text = format!(
            "{FOUNDING}; ann has a round trip of {} ms",
            40 + rng.below(260)
        );
        if self.world.sites.is_none() {
            text.insert_str(0, "all routers are ordinary; ");
        }
        if rng.below(2) == 0 {
            text += "; ann owns the group";
        }
        let mut life: Life = text.parse().map_err(|_| ShortRunsError)?;
        for _ in 0..config.minutes {
            let mut programs = PROGRAMS.to_vec();
            while !programs.is_empty() {
                let program = programs.swap_remove(rng.below(programs.len() as u64) as usize);
                life.steps
                    .extend(super::steps::parse(program).map_err(|_| ShortRunsError)?);
            }
        }
        life.broken = settings.is_hasty.then_some(BrokenLife::HastyRuns);
        // No fault needs healing.
        self.world.healed_after_ms = Some(0);
        Ok(self.with_life(life))
    }
}
