//! Each regression test must fail when its known fault is injected. Faults of other layers are
//! injected in the broken sessions of `lane`, the node's broken meshes and hand-offs, and the
//! broken engines of `replay::explore`.

use crate::support::{Fault, fails_with};
use crate::{bad_records, custody, group_commit, leases, slots, window};

#[test]
fn law_every_regression_test_fails_with_its_fault() {
    let cases: [(Fault, fn()); 12] = [
        (
            Fault::OneSequenceForAllClasses,
            window::a_backlog_is_overtaken,
        ),
        (
            Fault::OneShareForAll,
            slots::law_slots_every_share_is_filled_and_none_spills,
        ),
        (
            Fault::BadIsAbsent,
            bad_records::law_never_delete_no_call_touches_a_bad_record,
        ),
        (
            Fault::OneBadFailsAll,
            bad_records::law_isolation_a_bad_record_fails_only_its_stream,
        ),
        (
            Fault::BadIsAbsent,
            bad_records::law_missing_sender_record_blocks_signing,
        ),
        (
            Fault::BadIsAbsent,
            bad_records::law_missing_receiver_record_blocks_its_stream,
        ),
        (
            Fault::AWriteEach,
            group_commit::law_order_a_record_is_written_once_per_batch,
        ),
        (
            Fault::StoreInMemory,
            leases::law_lease_no_sequence_is_reused_at_any_crash_point,
        ),
        (
            Fault::StoreInMemory,
            group_commit::law_release_without_a_store_everything_is_refused,
        ),
        (
            Fault::AWriteASequence,
            leases::law_lease_one_durable_write_covers_sixty_four_sequences,
        ),
        (
            Fault::EmptyDrainDropsCustody,
            custody::law_custody_is_atomic_and_redelivers_until_taken,
        ),
        (
            Fault::WritesEveryStream,
            bad_records::law_one_record_an_admission_writes_its_own_stream_alone,
        ),
    ];
    // Each of these also runs as its own test, without the fault.
    for (case, (fault, law)) in cases.into_iter().enumerate() {
        assert!(fails_with(fault, law), "case {case} with {fault:?}");
    }
}
