#![doc = include_str!("../README.md")]

#[doc(hidden)]
pub mod codes;
pub mod inbox;
pub mod log;
pub mod manifest;
#[doc(hidden)]
pub mod mutants;
pub mod refs;
