//! Verifies many payloads at once.
//!
//! Hop signatures are checked in one batch, because only the next node ever checks them. Origin
//! signatures are evidence for third parties, so each is checked strictly.

use super::error::VerifyError;
use super::payload::Payload;
use crate::identity::{Claim, StrictBesides, Verified, VerifyContext};

/// Fewer signatures are checked faster one by one.
const BATCH_MIN: usize = 3;

impl Payload {
    /// Like [`verify`](Self::verify) for each payload, in order, but faster.
    ///
    /// If a hop signature is bad, all are checked again one by one, so each payload gets its own
    /// error. The failed batch adds at most the cost of one signature per payload.
    pub fn verify_batch(
        payloads: Vec<(Self, VerifyContext)>,
    ) -> Vec<Result<Verified<Self>, VerifyError>> {
        let mut hops: Vec<Option<Claim>> = Vec::new();
        if payloads.len() >= BATCH_MIN {
            hops.extend(payloads.iter().map(|(payload, _)| payload.hop_claim()));
        }
        if !hops.is_empty() && !Claim::all_hold(hops.iter().flatten()) {
            hops.clear();
        }
        let verify = |(at, (payload, context)): (usize, (Self, VerifyContext))| {
            let verifier = StrictBesides(hops.get(at).and_then(Option::as_ref));
            Verified::verify_by(payload, |it| it.check_by(&verifier, &context))
        };
        payloads.into_iter().enumerate().map(verify).collect()
    }
}
