//! Many nodes of the production code in one thread, on a virtual clock, network and disk.
//!
//! A simulation drives [`Peer`](overlane_peer::Peer)s, the sessions of
//! [`core::lane`](overlane_core::lane) on every link, the registry that decides which link stands,
//! signed offers and answers, and the journal of every node's records, all of them the code that a
//! daemon runs. Simulated are the clock, the paths between nodes, the disk under the journal, the
//! workers and the applications. One seed decides everything: the same [`SimConfig`] gives the same
//! run, down to the hash over all that happened ([`Report::trace`]).
//!
//! A run has two phases. While faults come and go (`weather`), **safety** must hold: at most once,
//! order per class, no sequence signed twice, nothing honest refused, no table over its bound.
//! Then everything heals, and **liveness** must: every link comes back, and what is sent from then on
//! arrives. Each law has a checker of its own (`check`) that knows only what can be seen from
//! outside; for each there are [`Broken`] variants that it must catch.

mod apps;
mod channel;
mod check;
mod clock;
mod config;
mod courier;
mod delivery;
mod dial;
mod drive;
mod forged;
mod groups;
mod holders;
mod hostile;
mod hosts;
mod link;
mod lives;
mod load;
mod mail;
mod mailbox;
mod names;
mod net;
mod node;
mod people;
mod queue;
mod refs;
mod report;
mod ring;
mod store;
mod tiny;
mod trace;
mod weather;
mod world;

pub use apps::{APPLICATIONS_NAMESPACE, Application, Outbox};
pub use check::{VIOLATIONS_KEPT_MAX, Violation};
pub use config::{
    ConfigError, GROUPS_MAX, HOSTILE_ONE_IN, MAILS_PER_MINUTE_MAX, MESSAGES_PER_MINUTE_MAX,
    MINUTES_MAX, NODES_MAX, REFERENCES_PER_MINUTE_MAX, SimConfig,
};
pub use delivery::{DELIVERIES_PER_MINUTE_MAX, Deliveries, DeliveriesError, DeliveryCounts};
pub use names::{
    Act, Acts, Broken, BrokenDelivery, BrokenRetention, Chosen, Condition, Conditions, Fault,
    Faults, Named, Topology, UnknownAct, UnknownBroken, UnknownBrokenDelivery,
    UnknownBrokenRetention, UnknownCondition, UnknownFault, UnknownTopology,
};
pub use report::{Counts, GroupCounts, MailCounts, Minute, Phase, ReferenceCounts, Report};
pub use tiny::TinyLimits;

use trace::Trace;
use world::World;

/// A simulation that is to be run.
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
    /// A simulation of this configuration.
    ///
    /// # Errors
    /// [`ConfigError`]: it cannot be run.
    pub fn new(config: SimConfig) -> Result<Self, ConfigError> {
        config.check()?;
        let world = World::new(config, Trace::new(None));
        Ok(Self { world })
    }

    /// The same, and `tracer` is told of everything that happens, a line each.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn traced(config: SimConfig, tracer: impl FnMut(&str) + 't) -> Result<Self, ConfigError> {
        config.check()?;
        let world = World::new(config, Trace::new(Some(Box::new(tracer))));
        Ok(Self { world })
    }

    /// The same, with an application on every node: `make` makes the one of each, by its node's Did.
    #[must_use]
    pub fn with_applications(
        mut self,
        make: impl FnMut(overlane_core::Did) -> Box<dyn Application + 't>,
    ) -> Self {
        self.world.give_applications(make);
        self
    }

    /// The same, with an outbox and a receive queue on most nodes, and programs that use them.
    ///
    /// # Errors
    /// The workload cannot be run on this network.
    pub fn with_deliveries(mut self, deliveries: Deliveries) -> Result<Self, DeliveriesError> {
        deliveries.check(&self.world.config)?;
        self.world.delivery.config = deliveries;
        Ok(self)
    }

    /// The same, with tiny limits for every store, drawn from the seed, and outages that last for months.
    #[must_use]
    pub fn with_tiny_limits(mut self, limits: TinyLimits) -> Self {
        self.world.draw_tiny_limits(limits);
        self
    }

    /// Runs it to its end; `minute` is told of each simulated minute.
    pub fn run(self, minute: impl FnMut(&Minute)) -> Report {
        self.run_with_delivery_counts(minute).0
    }

    /// Like [`run`](Self::run), and also returns what the delivery workload did.
    pub fn run_with_delivery_counts(
        mut self,
        mut minute: impl FnMut(&Minute),
    ) -> (Report, DeliveryCounts) {
        self.world.run(&mut |world| minute(&world.minute()));
        let counts = std::mem::take(&mut self.world.delivery.counts);
        (self.world.report(), counts)
    }
}
