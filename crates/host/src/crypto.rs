//! Cryptographic jobs, which may run on any thread and finish in any order.

use overlane_peer::{
    Now, Refusal, SealJob, SealResult, SealTicket, VerifyJob, VerifyResult, VerifyTicket,
};

use crate::Host;

/// Work for [`Host::handle_job`].
#[derive(Debug)]
pub enum Job {
    /// Verifies the signatures of frames that arrived together.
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

/// The most data in a job that takes no longer than a signature check or two.
const SMALL_BYTES: usize = 16 * 1024;

/// The most frames in such a job.
const SMALL_FRAMES: usize = 2;

/// How long a [`Job`] takes, for a driver that chooses where it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cost {
    /// Less than handing it to another thread.
    Trivial,
    /// A few curve operations: about as long as the way to another thread and back.
    Small,
    /// It grows with the message, or with the number of frames.
    Large,
}

impl Job {
    /// How long it takes.
    pub fn cost(&self) -> Cost {
        match self {
            Self::Verify(ticket, _) if ticket.frames() > SMALL_FRAMES => Cost::Large,
            Self::Verify(_, job) if job.data_bytes() <= SMALL_BYTES => Cost::Small,
            Self::Seal(_, job) if job.data_bytes() <= SMALL_BYTES => match job.is_symmetric() {
                true => Cost::Trivial,
                false => Cost::Small,
            },
            _ => Cost::Large,
        }
    }

    /// Runs it on this thread.
    pub fn run(self) -> JobResult {
        match self {
            Self::Verify(ticket, job) => JobResult::Verified(ticket, job.run()),
            Self::Seal(ticket, job) => JobResult::Sealed(ticket, job.run()),
        }
    }

    /// Its result if it cannot be run.
    pub fn stopped(&self) -> JobResult {
        match *self {
            Self::Verify(ticket, _) => {
                JobResult::Verified(ticket, vec![Err(Refusal::VerifierStopped)])
            }
            Self::Seal(ticket, _) => JobResult::Sealed(ticket, SealResult::stopped()),
        }
    }
}

impl Host {
    /// A job has finished. Every job needs exactly one result.
    pub fn handle_job(&mut self, result: JobResult, now: Now) {
        match result {
            JobResult::Verified(ticket, result) => {
                self.verifying = self.verifying.saturating_sub(ticket.frames());
                self.peer.handle_verified(ticket, result, now);
            }
            JobResult::Sealed(ticket, result) => self.peer.handle_sealed(ticket, result, now),
        }
    }
}
