//! A node's reference tables: its objects and promises, and their wire ids on each link.
//!
//! Every mutating method is one transaction. It either takes full effect and returns a [`Step`], or
//! changes nothing. Nothing else modifies the tables, so the store and the model checker see
//! exactly what runs in production.
//!
//! Invariants:
//!
//! - A frame is atomic. If one of its operations is invalid, its only effect is to end that link's
//!   epoch.
//! - Processing one frame produces at most one frame per link. If that frame is too large, it is
//!   split, and only the last part carries the acknowledgement. The effects of a peer's frame
//!   therefore reach it no later than the acknowledgement.
//! - No reference count spans a link, so counts cannot drift. A DROP is validated by comparing its
//!   frame's acknowledgement with the newest frame that mentioned the reference.

mod app;
mod audit;
mod codec;
mod collect;
mod emit;
mod epoch;
mod flush;
mod link;
mod local;
mod mutant;
mod names;
mod persist;
mod receive;
mod revoke;
mod route;
mod rows;
mod sorted;
mod step;
mod tx;
mod view;

pub use app::Answer;
pub use audit::Inconsistency;
pub use local::Source;
#[cfg(feature = "testkit")]
pub use mutant::{Mutant, Mutants};
pub use names::{LinkId, Local, LocalObject, LocalPromise};
pub use persist::{Change, LoadError};
pub use step::{Counts, Event, Step, Transmit};
pub use view::{Concern, LinkLoad, LinkView, Name, ObjectState, PromiseState};

use overlane_core::Defect;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;

use super::limits::Limits;
use link::LinkTable;
use local::{Object, Promise};
use rows::{Logged, Rows};

/// All reference tables of one node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Tables {
    limits: Limits,
    links: OrderedMap<LinkId, LinkTable>,
    /// The links whose peers are reachable, so that the others cost no time.
    connected: OrderedSet<LinkId>,
    objects: Rows<LocalObject, Object>,
    promises: Rows<LocalPromise, Promise>,
    next: Logged<Next>,
    /// The keys of changed rows that the store has not taken yet. `None` if there is no store.
    unsaved: Option<OrderedSet<persist::Key>>,
    /// See [`Tables::coalescing`].
    coalesces: bool,
    /// See [`Tables::without_time_limits`].
    has_time_limits: bool,
    /// See [`Tables::fix_probe_interval`].
    has_fixed_probes: Defect,
    #[cfg(feature = "testkit")]
    mutants: Mutants,
}

record! {
    /// The counters for allocating local ids.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
    struct Next {
        object: u64,
        promise: u64,
    }
}

impl Tables {
    /// Creates empty tables. `limits` applies to every link.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            links: OrderedMap::new(),
            connected: OrderedSet::new(),
            objects: Rows::default(),
            promises: Rows::default(),
            next: Logged::new(Next::default()),
            unsaved: None,
            coalesces: false,
            has_time_limits: true,
            has_fixed_probes: Defect::default(),
            #[cfg(feature = "testkit")]
            mutants: Mutants::default(),
        }
    }

    /// Lets a step append to a link's newest frame until [`Tables::take_changes`] has returned that frame.
    ///
    /// The step then repeats the frame's number in a [`Transmit`], which replaces the earlier one. The driver has not
    /// sent that one, because it was not durable. Tables without a store never coalesce.
    #[must_use]
    pub fn coalescing(self) -> Self {
        Self {
            coalesces: true,
            ..self
        }
    }

    /// Lets no rate limit or acknowledgement deadline end an epoch, even if the [`Limits`] set one.
    ///
    /// A network that delays frames can make an honest peer miss those limits. The limits on sizes still bound the
    /// tables, and the driver must slow a fast peer down by backpressure.
    #[must_use]
    pub fn without_time_limits(self) -> Self {
        Self {
            has_time_limits: false,
            ..self
        }
    }

    /// Probes at a fixed interval even during progress. For the simulator's broken variant.
    #[doc(hidden)]
    pub fn fix_probe_interval(&mut self, defect: Defect) {
        self.has_fixed_probes = defect;
    }

    /// Injects deliberate faults, for the model checker to find.
    #[cfg(feature = "testkit")]
    #[must_use]
    pub fn broken_by(self, mutants: &[Mutant]) -> Self {
        overlane_core::check_mutant_request(!mutants.is_empty());
        Self {
            mutants: Mutants::of(mutants),
            ..self
        }
    }

    #[cfg(feature = "testkit")]
    fn is(&self, mutant: mutant::Mutant) -> bool {
        overlane_core::ALLOWS_MUTANTS && self.mutants.contains(mutant)
    }

    #[cfg(not(feature = "testkit"))]
    #[expect(
        clippy::unused_self,
        reason = "asks the tables where they can be broken"
    )]
    const fn is(&self, _: mutant::Mutant) -> bool {
        false
    }
}
