//! The records that the benchmarks fill their tables with must be valid.

#[path = "../../../../benches/src/full.rs"]
mod full;

use overlane_core::replay::record::Record;
use overlane_core::wire::cbor::to_vec;

#[test]
#[ignore = "slow"]
fn every_record_that_benches_run_on_restores() {
    for record in full::records() {
        assert_eq!(Record::decode(&to_vec(&record)), Ok(record));
    }
}
