//! The verification of received frames, which a driver may run on any thread.

use overlane_core::identity::{BatchSecret, Verified, VerifyContext};
use overlane_core::lane::chunks::ChunksOf;
use overlane_core::transaction::{Payload, Unverified, VerifyError, verify_batch};

use super::reassembly;
use crate::Refusal;

/// The result of a [`VerifyJob`] for each payload of its frames.
pub type VerifyResult = Vec<Result<Verified<Payload>, Refusal>>;

/// Verification of the signatures and delegations of frames that arrived together. It may run on any thread.
#[derive(Debug)]
pub struct VerifyJob {
    pub(super) subject: Subject,
    pub(super) context: VerifyContext,
    pub(super) secret: BatchSecret,
}

/// The input of a verification.
#[derive(Debug)]
pub(super) enum Subject {
    /// Frames of one lane, in order.
    Frames(Vec<Unverified>),
    /// A reassembled message, and the identity that its chunks claimed.
    Whole(Vec<u8>, ChunksOf),
}

impl VerifyJob {
    /// The size of the data that it hashes.
    pub fn data_bytes(&self) -> usize {
        match &self.subject {
            Subject::Frames(frames) => frames
                .iter()
                .flat_map(Unverified::payloads)
                .map(|payload| payload.transaction().data().as_bytes().len())
                .sum(),
            Subject::Whole(bytes, _) => bytes.len(),
        }
    }

    /// Verifies the frames. The peer admits only payloads that pass, and a [`Refusal`] names the check that failed.
    pub fn run(self) -> VerifyResult {
        Self::run_batch(vec![self]).pop().unwrap_or_default()
    }

    /// The result of [`run`](Self::run) for each job, in order. Their frames share one batch of signature checks.
    pub fn run_batch(jobs: Vec<Self>) -> Vec<VerifyResult> {
        let Some(secret) = jobs.first().map(|job| job.secret.clone()) else {
            return Vec::new();
        };
        let mut batch = Vec::new();
        let mut results = Vec::with_capacity(jobs.len());
        // For each job, the number of its payloads in the batch.
        let mut counts = Vec::with_capacity(jobs.len());
        for job in jobs {
            let context = job.context;
            match job.subject {
                Subject::Frames(frames) => {
                    counts.push(frames.iter().map(|frame| frame.payloads().len()).sum());
                    batch.extend(frames.into_iter().map(|frame| (frame, context)));
                    results.push(Vec::new());
                }
                Subject::Whole(bytes, of) => {
                    counts.push(0);
                    let verify = |payload: Payload| payload.verify(&context);
                    results.push(vec![reassembly::verify(bytes, &of, verify)]);
                }
            }
        }
        let mut verified = verify_batch(batch, &secret).into_iter();
        for (result, count) in results.iter_mut().zip(counts) {
            result.extend(verified.by_ref().take(count).map(|payload| Ok(payload?)));
        }
        results
    }

    /// Like [`run`](Self::run), but calls `verify` for each payload. A simulation passes its signature cache this way.
    /// A run frame has only one signature, and does not use it.
    pub fn run_with(
        self,
        verify: impl Fn(Payload, &VerifyContext) -> Result<Verified<Payload>, VerifyError>,
    ) -> VerifyResult {
        let verify = |payload| verify(payload, &self.context);
        match self.subject {
            Subject::Frames(frames) => frames
                .into_iter()
                .flat_map(|frame| match frame {
                    Unverified::Payload(payload) => vec![verify(payload)],
                    Unverified::Run(run) => run.verify(&self.context),
                })
                .map(|payload| Ok(payload?))
                .collect(),
            Subject::Whole(bytes, of) => vec![reassembly::verify(bytes, &of, verify)],
        }
    }
}
