//! Runs the conformance suite on the files store.

use overlane_storage_native::conformance_tests;
use overlane_storage_native::testkit::FilesSubject;

conformance_tests!(FilesSubject, slow: #[ignore = "slow"]);
