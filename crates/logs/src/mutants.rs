//! Decides which builds contain the deliberately broken variants of the logs, the groups and the reference tables.

/// The program shares its features with the tests, so `testkit` alone must not put a variant into a release.
pub const COMPILED: bool = cfg!(any(debug_assertions, feature = "mutants"));

/// Fails a test that asks for a variant which this build lacks.
#[cfg(feature = "testkit")]
pub fn check_request(wants_variant: bool) {
    assert!(
        COMPILED || !wants_variant,
        "broken variants need debug assertions or `--features overlane-relay/mutants`"
    );
}
