//! Any bytes: the cursor of a reader or a subscription is refused, or encodes to the same bytes.
#![no_main]

use overlane_groups::GroupCursor;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(cursor) = GroupCursor::from_bytes(bytes) {
        assert_eq!(cursor.to_bytes(), bytes);
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
    }
});
