//! Sealing and opening as jobs that can run on any thread.

use std::fmt;
use std::sync::Arc;

use overlane_core::seal::{SealContext, SealError, SealingKey, SealingSecret, seal_data};
use zeroize::Zeroizing;

use crate::{Delivery, Outgoing};

/// The random seed for sealing one message. It is used once.
#[derive(Clone)]
pub struct SealSeed(Zeroizing<[u8; 32]>);

impl SealSeed {
    /// Wraps these bytes, which must be unpredictable and used for nothing else.
    pub fn new(bytes: Zeroizing<[u8; 32]>) -> Self {
        Self(bytes)
    }
}

impl fmt::Debug for SealSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SealSeed")
    }
}

/// Identifies a message that is being sealed or opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SealTicket(pub(super) u64);

/// A message to seal or to open, on any thread.
#[derive(Debug)]
pub struct SealJob(pub(super) Work);

#[derive(Debug)]
pub(super) enum Work {
    Seal(SealingKey, SealContext, Box<Outgoing>),
    Open(Arc<SealingSecret>, Box<Delivery>),
}

/// The result of a [`SealJob`].
#[derive(Debug)]
pub struct SealResult(pub(super) Done);

#[derive(Debug)]
pub(super) enum Done {
    Sealed(Result<Box<Outgoing>, SealError>),
    Opened(Result<Box<Delivery>, SealError>),
    Stopped,
}

impl SealJob {
    /// Seals or opens the message.
    pub fn run(self) -> SealResult {
        SealResult(match self.0 {
            Work::Seal(key, context, outgoing) => Done::Sealed(sealed(&key, &context, outgoing)),
            Work::Open(secret, mut delivery) => {
                Done::Opened(delivery.open(&secret).map(|()| delivery))
            }
        })
    }
}

impl SealResult {
    /// The result of a job whose worker stopped. Its message is lost.
    pub fn stopped() -> Self {
        Self(Done::Stopped)
    }
}

fn sealed(
    key: &SealingKey,
    context: &SealContext,
    mut outgoing: Box<Outgoing>,
) -> Result<Box<Outgoing>, SealError> {
    if let Some(SealSeed(seed)) = outgoing.seal.take() {
        outgoing.data = seal_data(key, context, &outgoing.data, seed)?;
        // Hashing here spares the node's single task from reading a large message.
        outgoing.data.hash();
    }
    Ok(outgoing)
}
