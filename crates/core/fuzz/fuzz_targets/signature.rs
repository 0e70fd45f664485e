//! A key table gives the verdict of `verify_strict`, for any key and signature.
#![no_main]

#[allow(dead_code)]
#[path = "../../src/identity/comb.rs"]
mod comb;

use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::{EdwardsPoint, Scalar};
use ed25519_dalek::{Signature, VerifyingKey};
use sha2::{Digest, Sha512};

/// A scalar and an encoded point. The low three bits of `shape` add a point of small order. The fourth takes the bytes
/// as the encoding, which need not be canonical.
fn point(bytes: [u8; 32], shape: u8) -> (Scalar, [u8; 32]) {
    if shape & 8 != 0 {
        return (Scalar::ZERO, bytes);
    }
    let scalar = Scalar::from_bytes_mod_order(bytes);
    let point = EdwardsPoint::mul_base(&scalar) + EIGHT_TORSION[usize::from(shape & 7)];
    (scalar, point.compress().to_bytes())
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((&shapes, message)) = input.split_first() else {
        return;
    };
    let field = |number: usize| -> [u8; 32] {
        std::array::from_fn(|offset| message.get(32 * number + offset).copied().unwrap_or(0))
    };
    let (secret, a) = point(field(0), shapes);
    let (nonce, r) = point(field(1), shapes >> 4);
    let Ok(key) = VerifyingKey::from_bytes(&a) else {
        return;
    };
    let table = comb::Table::new(&key);
    // Random bytes are never a valid signature, so one `s` is computed as a signer would.
    let hash = Sha512::new_with_prefix(r)
        .chain_update(a)
        .chain_update(message);
    let signed = nonce + Scalar::from_bytes_mod_order_wide(&hash.finalize().into()) * secret;
    for s in [signed.to_bytes(), field(2)] {
        let signature = Signature::from_components(r, s);
        let expected = key.verify_strict(message, &signature).is_ok();
        assert_eq!(table.verifies(&key, message, &signature), expected);
    }
});
