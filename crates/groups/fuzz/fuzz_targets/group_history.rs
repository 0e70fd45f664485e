#![no_main]

use overlane_core::group::SignedTagRule;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_groups::{History, KeyBundle, PeriodList, UnsharedRow, WireMessage};

// A group message, the body of a signed history, a tag rule, and a host's row of unshared changes, is either canonical or rejected.
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(said) = WireMessage::read(bytes) {
        assert_eq!(to_vec(&said), bytes);
    }
    if let Ok(bundle) = from_slice::<KeyBundle>(bytes) {
        assert_eq!(to_vec(&bundle), bytes);
    }
    if let Ok(list) = from_slice::<PeriodList>(bytes) {
        assert_eq!(to_vec(&list), bytes);
    }
    if let Ok(rule) = from_slice::<SignedTagRule>(bytes) {
        assert_eq!(to_vec(&rule), bytes);
    }
    if let Ok(row) = from_slice::<UnsharedRow>(bytes) {
        assert_eq!(to_vec(&row), bytes);
    }
    if let Ok(history) = from_slice::<History>(bytes) {
        assert_eq!(to_vec(&history), bytes);
    }
});
