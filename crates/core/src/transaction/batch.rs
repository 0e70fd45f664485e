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
    /// A signature that fails is checked again alone, so each payload gets its own error. If it is a
    /// hop signature, all are. That adds at most the cost of the batch.
    pub fn verify_batch(
        payloads: Vec<(Self, VerifyContext)>,
    ) -> Vec<Result<Verified<Self>, VerifyError>> {
        let mut claims = Vec::new();
        if payloads.len() >= BATCH_MIN {
            claims.extend(payloads.iter().map(|(payload, _)| payload.claims()));
        }
        let pairs = claims.iter().flatten().map(|(hop, origin)| (hop, origin));
        let (hops, origins): (Vec<_>, Vec<_>) = pairs.unzip();
        let mut origin_holds = Vec::new().into_iter();
        if !hops.is_empty() && Claim::all_hold(&hops) {
            origin_holds = Claim::each_holds(&origins).into_iter();
        }
        let verify = |(at, (payload, context)): (usize, (Self, VerifyContext))| {
            let claims = claims.get(at).and_then(Option::as_ref);
            let verified = claims.and_then(|(hop, origin)| {
                Some([Some(hop), origin_holds.next()?.then_some(origin)])
            });
            let verified = verified.unwrap_or_default();
            let verifier = StrictBesides(&verified);
            Verified::verify_by(payload, |it| it.check_by(&verifier, &context))
        };
        payloads.into_iter().enumerate().map(verify).collect()
    }
}
