//! Tests of the replay stores and of the simulated disk below them.

mod crash;
mod damage;
mod disk;
mod failing;
mod files;
mod golden;
mod journal;
mod mutants;
mod platform;
