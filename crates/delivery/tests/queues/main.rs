//! The outbox and the receive queue on virtual time.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    reason = "a test that cannot go on has failed"
)]

mod acks;
mod allocations;
mod apps;
mod backlogs;
mod backoff;
mod bounded;
mod calls;
mod clocks;
mod consumers;
mod crash;
mod deferred_mail;
mod fanout;
mod first_contact;
mod headers;
mod histories;
mod holidays;
mod hostile;
mod ids;
mod isolation;
mod kept;
mod losses;
mod node;
mod pair;
mod reclaim;
mod refusals;
mod refused_mail;
mod repair;
mod repeats;
mod resends;
mod restored;
mod retractions;
mod retries;
mod returns;
mod reverted_mail;
mod rollbacks;
mod sending;
mod servers;
mod shared_pages;
mod states;
mod subscriptions;
mod summaries;
mod upgrades;
mod volumes;
mod wakes;
mod withdrawals;
mod workers;
