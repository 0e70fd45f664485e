//! Test suites for any record store, over the in-memory [`disk`](crate::disk): conformance, crash
//! enumeration and fault injection.

pub mod conformance;
pub mod crash;
pub mod failing;
mod memory;
pub mod scenario;
mod subject;

pub use crate::disk::{Calls, CrashChoices, Disk, FaultKind, FaultPlan, Image, Recording, Seeded};
pub use crate::mutant::Mutant;
pub use memory::MemoryStore;
pub use overlane_core::store::testkit::{name, splice};
pub use scenario::{
    Model, Scenario, Step, alone_scenario, drawn_scenario, long_scenario, scenarios,
};
pub use subject::{FilesSubject, JournalSubject, STORE_FOLDER, Subject};
