//! Verifies many frames with one batch of signatures.
//!
//! Invariant (same verdict): each payload gets the result of [`Payload::verify`] or [`Run::verify`], whatever else is in
//! its batch.

use std::slice;

use super::run::{HashedRun, RunSigner};
use super::{Payload, PayloadFacts, Run, VerifyError};
use crate::identity::{
    Assumed, Batch, BatchSecret, Checked, Strict, Verdicts, Verified, VerifyContext,
};

type PayloadResult = Result<Verified<Payload>, VerifyError>;

/// A decoded frame whose signatures are not checked yet.
#[derive(Debug, Clone)]
pub enum Unverified {
    /// A payload frame.
    Payload(Payload),
    /// A run frame.
    Run(Box<Run>),
}

impl Unverified {
    /// Its payloads, for the checks that need no signature.
    pub fn payloads(&self) -> &[Payload] {
        match self {
            Self::Payload(payload) => slice::from_ref(payload),
            Self::Run(run) => run.payloads(),
        }
    }
}

/// A frame that has passed or failed every check but those of the batch.
enum Postponed {
    Payload(Payload, Assumed<Result<PayloadFacts, VerifyError>>),
    Run(HashedRun, Assumed<RunSigner>),
}

impl Postponed {
    fn new(frame: Unverified, batch: &Batch, context: &VerifyContext) -> Self {
        match frame {
            Unverified::Payload(payload) => {
                let facts = batch.assume(|batch| payload.check_by(batch, context));
                Self::Payload(payload, facts)
            }
            Unverified::Run(run) => {
                let run = run.hash();
                let signer = batch.assume(|batch| run.check_signer(batch, context));
                Self::Run(run, signer)
            }
        }
    }

    /// A frame with an invalid signature is checked again by itself, which finds the first of its errors.
    fn finish(
        self,
        verdicts: &Verdicts,
        context: &VerifyContext,
        results: &mut Vec<PayloadResult>,
    ) {
        match self {
            Self::Payload(payload, facts) => {
                results.push(Verified::verify_by(payload, |payload| {
                    let facts = verdicts.confirm(facts);
                    facts.unwrap_or_else(|| payload.check(context))
                }));
            }
            Self::Run(run, signer) => {
                let signer = verdicts.confirm(signer);
                let signer = signer.unwrap_or_else(|| run.check_signer(&Strict, context));
                results.extend(run.finish(signer, context));
            }
        }
    }
}

/// Verifies frames together, and returns a result for each of their payloads, in order.
pub fn verify_batch(
    frames: Vec<(Unverified, VerifyContext)>,
    secret: &BatchSecret,
) -> Vec<PayloadResult> {
    let batch = Batch::default();
    let postpone = |(frame, context)| (Postponed::new(frame, &batch, &context), context);
    let postponed = Vec::from_iter(frames.into_iter().map(postpone));
    let verdicts = batch.verify(secret);
    let mut results = Vec::with_capacity(postponed.len());
    for (frame, context) in postponed {
        frame.finish(&verdicts, &context, &mut results);
    }
    results
}
