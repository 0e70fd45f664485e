//! Turns on the feature `shared-build` of `overlane-node` inside this workspace only.
//!
//! Cargo unifies the features of all default members, so `cargo run` builds each library with the features that the
//! tests need. An install, a dependent program and `-p overlane-node` do not select this package, and get no test kit.
