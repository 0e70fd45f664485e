//! Runs the conformance suite on the journal store, with its records in the journal and in the
//! snapshot.

use overlane_storage_native::testkit::JournalSubject;

mod records_in_the_journal {
    use super::JournalSubject;
    use overlane_storage_native::conformance_tests;

    conformance_tests!(JournalSubject::SHORT, slow: #[ignore = "slow"]);
}

mod records_in_the_snapshot {
    use super::JournalSubject;
    use overlane_storage_native::conformance_tests;

    conformance_tests!(JournalSubject::COMPACTED, slow: #[ignore = "slow"]);
}
