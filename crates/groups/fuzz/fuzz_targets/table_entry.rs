#![no_main]

use overlane_core::group::{PostSubject, RosterSubject};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_groups::{EntryBody, TableCursor};

// A table's entry, its header, its roster and a watcher's cursor are either canonical or rejected.
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(body) = from_slice::<EntryBody>(bytes) {
        assert_eq!(to_vec(&body), bytes);
    }
    if let Ok(post) = from_slice::<PostSubject>(bytes) {
        assert_eq!(to_vec(&post), bytes);
    }
    if let Ok(roster) = from_slice::<RosterSubject>(bytes) {
        assert_eq!(to_vec(&roster), bytes);
    }
    if let Ok(cursor) = from_slice::<TableCursor>(bytes) {
        assert_eq!(to_vec(&cursor), bytes);
        assert_eq!(cursor.to_string().parse(), Ok(cursor));
    }
});
