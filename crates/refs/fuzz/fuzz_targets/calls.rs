//! Any bytes: a signal, an envelope of a typed call or a published note is read only from the bytes that it writes.
#![no_main]

#[allow(dead_code)]
#[path = "../../src"]
mod refs {
    pub mod signal;
    pub mod typed;
}

use overlane_core::wire::cbor::{from_slice, to_vec};
use refs::signal::Signal;
use refs::typed::{Invocation, Published, Rejection, Returned};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let signal = from_slice::<Signal<u64>>(input).ok();
    let written = [
        signal.map(|signal| to_vec(&signal)),
        Invocation::read(input).map(Invocation::to_bytes),
        Returned::read(input).map(Returned::to_bytes),
        Rejection::read(input).map(Rejection::to_bytes),
        Published::read(input).map(Published::to_bytes),
    ];
    for bytes in written.into_iter().flatten() {
        assert_eq!(bytes, input);
    }
});
