//! The HTTP API resolves the tags of any batch in bounded memory, and leaves none behind.

#![no_main]

#[path = "../../src/cbor/tags.rs"]
mod cbor_tags;

libfuzzer_sys::fuzz_target!(|body: &[u8]| {
    if let Ok(Some(plain)) = cbor_tags::resolve(body) {
        assert!(plain.len() <= body.len() + cbor_tags::GROWTH_MAX_BYTES);
        assert_eq!(cbor_tags::resolve(&plain), Ok(None));
    }
});
