//! A model checker for the production tables, with its models and the mutants that it must detect.

pub mod explore;
pub mod hostile;
pub mod objects;
pub mod promises;
pub mod suite;
pub mod world;
