//! The messaging API as a program uses it.

mod cancellation;
mod ended;
#[cfg(all(unix, feature = "daemon"))]
mod examples;
mod faults;
mod leftovers;
mod life_cycle;
mod messaging;
mod rules;
mod saves;
mod servers;
mod short_runs;
mod stopped;
mod streams;
mod teams;
mod test_nodes;
mod transactions;

use std::time::Duration;

use overlane_node::Did;

/// Only a failing test waits this long.
const PATIENCE: Duration = Duration::from_secs(90);

/// An account that no node has.
const NOBODY: Did = Did([7; 20]);
