//! Sealing and opening as jobs that can run on any thread.

use std::fmt;
use std::sync::Arc;

use overlane_core::seal::{
    ContextKey, SealContext, SealError, SealingKey, SealingSecret, seal_data,
};
use zeroize::Zeroizing;

use crate::{Delivery, Outgoing};

/// The random seed for sealing one message. It is used once.
#[derive(Clone)]
pub struct SealSeed(pub(crate) Zeroizing<[u8; 32]>);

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

/// The secrets that a message may be sealed to. It does not name its key.
#[derive(Debug)]
pub(super) struct Secrets {
    pub(super) long_term: Arc<SealingSecret>,
    /// The newest comes first.
    pub(super) daily: Arc<[SealingSecret]>,
    /// Whether the newest daily key is more likely than the long-term one.
    pub(super) daily_first: bool,
}

impl Secrets {
    /// Calls `open` with one secret after another, until one decrypts.
    pub(super) fn try_each<T>(
        &self,
        open: impl FnMut(&SealingSecret) -> Result<T, SealError>,
    ) -> Result<T, SealError> {
        let (daily, ahead) = (self.daily.iter(), usize::from(self.daily_first));
        let likely = daily.clone().take(ahead).chain([&*self.long_term]);
        let mut results = likely.chain(daily.skip(ahead)).map(open);
        let opened = results.find(|it| !matches!(it, Err(SealError::DoesNotOpen)));
        opened.unwrap_or(Err(SealError::DoesNotOpen))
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
    /// Under a reused context.
    SealReusing(Arc<ContextKey>, Box<Outgoing>),
    /// With the message's key, if that is known.
    Open(Secrets, Option<Arc<ContextKey>>, Box<Delivery>),
}

/// The result of a [`SealJob`].
#[derive(Debug)]
pub struct SealResult(pub(super) Done);

#[derive(Debug)]
pub(super) enum Done {
    Sealed(Result<Box<Outgoing>, SealError>),
    /// With the key of a context that was not known.
    Opened(Result<(Box<Delivery>, Option<ContextKey>), SealError>),
    Stopped,
}

impl SealJob {
    /// Seals or opens the message.
    pub fn run(self) -> SealResult {
        SealResult(match self.0 {
            Work::Seal(key, context, outgoing) => Done::Sealed(sealed(&key, &context, outgoing)),
            Work::SealReusing(key, outgoing) => Done::Sealed(sealed_reusing(&key, outgoing)),
            Work::Open(secrets, key, mut delivery) => {
                let opened = secrets.try_each(|it| delivery.open_reusing(it, key.as_deref()));
                Done::Opened(opened.map(|key| (delivery, key)))
            }
        })
    }

    /// The size of the data that it encrypts or decrypts.
    pub fn data_bytes(&self) -> usize {
        match &self.0 {
            Work::Seal(.., it) | Work::SealReusing(_, it) => it.data.as_bytes().len(),
            Work::Open(.., delivery) => delivery.item().data_bytes(),
        }
    }

    /// Whether it has its key already, and so needs no curve arithmetic.
    pub fn is_symmetric(&self) -> bool {
        matches!(self.0, Work::SealReusing(..) | Work::Open(_, Some(_), _))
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

fn sealed_reusing(
    key: &ContextKey,
    mut outgoing: Box<Outgoing>,
) -> Result<Box<Outgoing>, SealError> {
    // It was counted without its nonce, and must give back what it took.
    outgoing.counted_bytes = Some(outgoing.data_bytes());
    if let Some(SealSeed(seed)) = outgoing.seal.take() {
        outgoing.data = key.seal(&outgoing.data, &seed)?;
        outgoing.data.hash();
    }
    Ok(outgoing)
}
