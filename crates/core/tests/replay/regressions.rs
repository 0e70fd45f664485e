//! Each regression test must fail when its known fault is injected. Faults of other layers are
//! injected in the broken sessions of `lane`, the node's broken meshes and hand-offs, and the
//! broken engines of `replay::explore`.

use crate::support::{Fault, fails_with};
use crate::{bad_records, custody, group_commit, leases, slots, window};

#[test]
fn law_every_story_fails_with_its_fault() {
    let cases: [(Fault, fn()); 12] = [
        (
            Fault::OneSequenceForAllClasses,
            window::a_backlog_is_overtaken,
        ),
        (
            Fault::OneShareForAll,
            slots::law_slots_every_share_is_filled_and_none_spills_s04,
        ),
        (
            Fault::BadIsAbsent,
            bad_records::law_never_delete_no_call_touches_a_bad_record_s05,
        ),
        (
            Fault::OneBadFailsAll,
            bad_records::law_isolation_a_bad_record_fails_its_own_stream_and_no_other_s06,
        ),
        (
            Fault::BadIsAbsent,
            bad_records::law_missing_a_sender_stream_whose_record_is_gone_signs_nothing_s07,
        ),
        (
            Fault::BadIsAbsent,
            bad_records::law_missing_a_receiver_stream_whose_record_is_gone_does_not_start_again_s07,
        ),
        (
            Fault::AWriteEach,
            group_commit::law_order_a_record_changed_often_in_one_batch_is_written_once_s08,
        ),
        (
            Fault::StoreInMemory,
            leases::law_lease_no_sequence_is_reused_at_any_crash_point_s10,
        ),
        (
            Fault::StoreInMemory,
            group_commit::law_release_without_a_store_everything_is_refused_s10,
        ),
        (
            Fault::AWriteASequence,
            leases::law_lease_one_durable_write_covers_sixty_four_sequences_s11,
        ),
        (
            Fault::EmptyDrainDropsCustody,
            custody::law_custody_mail_enters_window_and_custody_in_one_batch_and_comes_again_until_taken_s12,
        ),
        (
            Fault::WritesEveryStream,
            bad_records::law_one_record_an_admission_writes_its_own_stream_alone_s13,
        ),
    ];
    // Each of these also runs as its own test, without the fault.
    for (case, (fault, law)) in cases.into_iter().enumerate() {
        assert!(fails_with(fault, law), "case {case} with {fault:?}");
    }
}
