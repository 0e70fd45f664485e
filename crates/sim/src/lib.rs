//! A deterministic simulator: many production nodes in one thread, on a virtual clock, network and disk.
//!
//! It runs the daemon's own code for each [`Peer`](overlane_peer::Peer), the
//! [`core::lane`](overlane_core::lane) sessions, the link registry, signed offers and answers, and the
//! record journal. Clocks, network paths, disks, workers and applications are simulated. The same
//! [`SimConfig`] always gives the same run and the same hash of all events ([`Report::trace`]).
//!
//! A run has two phases. During faults, **safety** must hold: at-most-once delivery, order per class, no
//! sequence signed twice, no honest message refused and no table over its limit. After healing,
//! **liveness** must hold too: every link recovers, and new messages arrive. Each invariant has a
//! checker that sees only external behaviour, and [`Broken`] variants that the checker must catch.
//!
//! A [`Life`] has no healing. It follows the steps of a team's users, and holds the nodes to the promises of the manual.

mod access;
mod apps;
mod blackout;
mod channel;
mod check;
mod clock;
mod config;
mod daily_keys;
mod delivery;
mod dial;
mod drive;
mod entropy;
mod fault_schedule;
mod forged;
mod group_workload;
mod groups;
mod holders;
mod hostile;
mod hosts;
mod internet;
mod life;
mod lifecycle;
mod link;
mod load;
mod loss_reports;
mod mail;
mod mailbox;
mod names;
mod net;
mod node;
mod queue;
mod readers;
mod refs;
mod report;
mod reverts;
mod ring;
mod setup;
mod signalling;
mod stopping;
mod store;
mod tiny;
mod trace;
mod turnover;
mod world;
mod wrong_clocks;

pub use access::{ACCESS_NODES_MIN, Access, AccessError};
pub use apps::{APPLICATIONS_NAMESPACE, Application, Outbox};
pub use check::{VIOLATIONS_KEPT_MAX, Violation};
pub use config::{
    ConfigError, GROUPS_MAX, HOSTILE_ONE_IN, MAILS_PER_MINUTE_MAX, MESSAGES_PER_MINUTE_MAX,
    MINUTES_MAX, NODES_MAX, REFERENCES_PER_MINUTE_MAX, SimConfig,
};
pub use delivery::{DELIVERIES_PER_MINUTE_MAX, Deliveries, DeliveriesError, DeliveryCounts};
pub use internet::Internet;
pub use life::{Coverage, Life, LifeReport, ParseLifeError, ShortRuns, ShortRunsError};
pub use names::{
    Act, Acts, Broken, BrokenAccess, BrokenDelivery, BrokenLife, BrokenRetention, BrokenTurnover,
    Chosen, Condition, Conditions, Fault, Faults, Named, Topology, UnknownAct, UnknownBroken,
    UnknownBrokenAccess, UnknownBrokenDelivery, UnknownBrokenLife, UnknownBrokenRetention,
    UnknownBrokenTurnover, UnknownCondition, UnknownFault, UnknownTopology,
};
pub use refs::slow_relays::SlowRelays;
pub use report::{Counts, GroupCounts, MailCounts, Minute, Phase, ReferenceCounts, Report};
pub use tiny::TinyLimits;
pub use turnover::{TURNOVER_NODES_MIN, Turnover, TurnoverError};

use trace::Trace;
use world::World;

/// A configured simulation, ready to run.
///
/// ```
/// use overlane_sim::{Sim, SimConfig};
///
/// let config = SimConfig { nodes: 3, minutes: 1, seed: 7, ..SimConfig::default() };
/// let report = Sim::new(config).unwrap().run(|_| ());
/// assert_eq!(report.violations, 0, "{:?}", report.first);
/// ```
#[derive(Debug)]
pub struct Sim<'t> {
    world: World<'t>,
}

impl<'t> Sim<'t> {
    /// Creates a simulation.
    ///
    /// # Errors
    /// [`ConfigError`] if the configuration is invalid.
    pub fn new(config: SimConfig) -> Result<Self, ConfigError> {
        config.check()?;
        let world = World::new(config, Trace::new(None));
        Ok(Self { world })
    }

    /// Creates a simulation that passes `tracer` one line per event.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn traced(config: SimConfig, tracer: impl FnMut(&str) + 't) -> Result<Self, ConfigError> {
        config.check()?;
        let world = World::new(config, Trace::new(Some(Box::new(tracer))));
        Ok(Self { world })
    }

    /// Runs an application on every node. `make` builds each from its node's DID.
    #[must_use]
    pub fn with_applications(
        mut self,
        make: impl FnMut(overlane_core::Did) -> Box<dyn Application + 't>,
    ) -> Self {
        self.world.give_applications(make);
        self
    }

    /// Adds programs that send through the outboxes, and gives the queues small budgets.
    ///
    /// # Errors
    /// The workload cannot be run on this network.
    pub fn with_deliveries(mut self, deliveries: Deliveries) -> Result<Self, DeliveriesError> {
        deliveries.check(&self.world.config)?;
        self.world.delivery.config = deliveries;
        Ok(self)
    }

    /// Gives every store tiny limits drawn from the seed, and adds outages that last for months.
    #[must_use]
    pub fn with_tiny_limits(mut self, limits: TinyLimits) -> Self {
        self.world.draw_tiny_limits(limits);
        self
    }

    /// Makes the network a private overlay whose members are removed, blocked, restored and replaced.
    /// This replaces the group workload and disables references. Call it last.
    ///
    /// # Errors
    /// The scenario cannot be run on this network.
    pub fn with_access(mut self, access: Access) -> Result<Self, AccessError> {
        self.world.add_access(access)?;
        Ok(self)
    }

    /// Runs to completion, calling `minute` after each simulated minute.
    pub fn run(self, minute: impl FnMut(&Minute)) -> Report {
        self.run_with_delivery_counts(minute).0
    }

    /// Like [`run`](Self::run), but stops as soon as all of these invariants have been violated.
    pub fn run_until_violated(mut self, laws: &[&str]) -> Report {
        self.world.run(&mut |_| (), laws);
        self.world.report()
    }

    /// Like [`run`](Self::run), and also returns what the delivery workload did.
    pub fn run_with_delivery_counts(
        mut self,
        mut minute: impl FnMut(&Minute),
    ) -> (Report, DeliveryCounts) {
        self.world.run(&mut |world| minute(&world.minute()), &[]);
        let counts = std::mem::take(&mut self.world.delivery.counts);
        (self.world.report(), counts)
    }
}
