//! Cryptographic jobs, which may run on any thread and finish in any order.

use overlane_peer::{
    Now, Refusal, SealJob, SealResult, SealTicket, VerifyJob, VerifyResult, VerifyTicket,
};

use crate::Host;

/// Work for [`Host::handle_job`].
#[derive(Debug)]
pub enum Job {
    /// Verifies the signatures of a frame.
    Verify(VerifyTicket, VerifyJob),
    /// Encrypts or decrypts a message.
    Seal(SealTicket, SealJob),
}

/// The result of a [`Job`].
#[derive(Debug)]
pub enum JobResult {
    /// Of [`Job::Verify`].
    Verified(VerifyTicket, VerifyResult),
    /// Of [`Job::Seal`].
    Sealed(SealTicket, SealResult),
}

impl Job {
    /// Runs it on this thread. [`VerifyJob::run_batch`] is faster for several frames.
    pub fn run(self) -> JobResult {
        match self {
            Self::Verify(ticket, job) => JobResult::Verified(ticket, job.run()),
            Self::Seal(ticket, job) => JobResult::Sealed(ticket, job.run()),
        }
    }

    /// Its result if it cannot be run.
    pub fn stopped(&self) -> JobResult {
        match *self {
            Self::Verify(ticket, _) => JobResult::Verified(ticket, Err(Refusal::VerifierStopped)),
            Self::Seal(ticket, _) => JobResult::Sealed(ticket, SealResult::stopped()),
        }
    }
}

impl Host {
    /// A job has finished. Every job needs exactly one result.
    pub fn handle_job(&mut self, result: JobResult, now: Now) {
        match result {
            JobResult::Verified(ticket, result) => {
                self.verifying = self.verifying.saturating_sub(1);
                self.peer.handle_verified(ticket, result, now);
            }
            JobResult::Sealed(ticket, result) => self.peer.handle_sealed(ticket, result, now),
        }
    }
}
