//! Verifies requests and admits each at most once.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::Path;
use std::sync::{Arc, Mutex};

use overlane_core::identity::{BatchSecret, Delegation, DelegationDigest, Verified, VerifyContext};
use overlane_core::replay::{Counters, Introducer};
use overlane_core::store::{RecordName, RecordStore, StoreError};
use overlane_core::transaction::{DelegationRef, Message, Payload, Unverified, verify_batch};
use overlane_core::{Class, Did, StreamKey, TransactionDigest};

use super::commit::{Committer, Outcome, lock};
use super::sender::random;
use super::{Error, Options, stored};

/// The most frames that one caller stages at once.
const STAGED_MAX: usize = 1_024;

/// Admits each signed request at most once, across crashes and clock steps. Share it between threads.
///
/// For each sender it remembers the latest [`GAPS_MAX`](overlane_core::replay::GAPS_MAX) runs of missing requests, and
/// refuses all that is older as `replay/stale`. Requests may therefore arrive in any order while the sender keeps fewer
/// than 100 unanswered. Those that arrive in order have no such limit.
pub struct Receiver {
    did: Did,
    senders: Senders,
    delegations: Mutex<Cache<Arc<Verified<Delegation>>>>,
    batch_secret: BatchSecret,
    committer: Committer,
}

/// The accounts that may send to a [`Receiver`]. Others use none of its capacity.
#[derive(Clone)]
pub struct Senders(Arc<dyn Fn(Did) -> bool + Send + Sync>);

impl Senders {
    /// Only these accounts.
    pub fn only(accounts: impl IntoIterator<Item = Did>) -> Self {
        let accounts: HashSet<Did> = accounts.into_iter().collect();
        Self::matching(move |sender| accounts.contains(&sender))
    }

    /// The accounts that `allows` accepts. It is called for each request with a valid signature.
    pub fn matching(allows: impl Fn(Did) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(allows))
    }

    /// Every account. Accounts cost nothing, so one client can fill the [capacity](Options::capacity) and keep
    /// newcomers out, unless the transport limits it.
    pub fn anyone() -> Self {
        Self::matching(|_| true)
    }
}

/// A request that was admitted, and will never be again.
#[derive(Debug)]
pub struct Request(Verified<Payload>);

impl Request {
    /// The account that signed it.
    pub fn sender(&self) -> Did {
        self.0.origin()
    }

    /// Its content.
    pub fn body(&self) -> &[u8] {
        self.0.message().body()
    }

    /// A hash that identifies it.
    pub fn digest(&self) -> TransactionDigest {
        self.0.digest()
    }

    /// The whole transaction, with its signatures.
    pub fn payload(&self) -> &Verified<Payload> {
        &self.0
    }
}

/// The state of a [`Receiver`], for health checks and metrics.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Status {
    /// The senders that it remembers, including expired ones.
    pub senders: usize,
    /// The requests that wait for a write.
    pub pending: usize,
    /// The records that need a [`repair`](super::repair).
    pub damaged: Vec<RecordName>,
    /// The store's failure, until a later request has reopened it.
    pub failure: Option<StoreError>,
    /// The engine's counts since the receiver was opened.
    pub counters: Counters,
}

impl Receiver {
    /// Opens or creates a receiver in a folder, which it locks. Senders address it as `did`. That can be any 20 bytes,
    /// but no other receiver or node may use them, because each would admit the same request.
    ///
    /// # Errors
    /// The folder is in use, cannot be written, or [needs a repair](Error::NeedsRepair).
    pub fn open(folder: impl AsRef<Path>, did: Did, senders: Senders) -> Result<Self, Error> {
        Self::open_with(folder, did, senders, &Options::default())
    }

    /// Like [`open`](Self::open), with other settings.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_with(
        folder: impl AsRef<Path>,
        did: Did,
        senders: Senders,
        options: &Options,
    ) -> Result<Self, Error> {
        Self::over(
            stored::opener(folder.as_ref(), options),
            did,
            senders,
            options,
        )
    }

    /// A receiver over any store. After a failed write, it drops the store and calls `open` again. It seals the store
    /// when it is dropped itself.
    ///
    /// **Nothing detects that this store has lost data**, unless `open` guards it with a
    /// [`MarkerFile`](crate::MarkerFile). Raise its [fence](crate::fence) to clear a record or to restore a backup.
    ///
    /// # Errors
    /// The store cannot be opened or scanned.
    pub fn over<S: RecordStore + 'static>(
        open: impl FnMut() -> Result<S, StoreError> + Send + 'static,
        did: Did,
        senders: Senders,
        options: &Options,
    ) -> Result<Self, Error> {
        let committer = Committer::open(open, options)?;
        Ok(Self {
            did,
            senders,
            delegations: Mutex::new(Cache::new(options.capacity)),
            batch_secret: BatchSecret::new(random()?),
            committer,
        })
    }

    /// Verifies a frame, and returns its request once the admission is durable.
    ///
    /// # Errors
    /// The request must not be acted on.
    pub fn admit(&self, frame: &[u8]) -> Result<Request, Error> {
        let result = self.admit_all(&[frame]).pop();
        result.unwrap_or(Err(Error::NotRequest))
    }

    /// Like [`admit`](Self::admit) for each frame in order. Up to 1,024 of them share one write and one batch of
    /// signature checks.
    #[must_use = "an admitted request is never returned again"]
    pub fn admit_all(&self, frames: &[impl AsRef<[u8]>]) -> Vec<Result<Request, Error>> {
        let mut results = Vec::with_capacity(frames.len());
        for frames in frames.chunks(STAGED_MAX) {
            let mut payloads = Vec::with_capacity(frames.len());
            let checks: Vec<_> = self
                .verify(frames)
                .map(|verified| verified.map(|payload| payloads.push(payload)))
                .collect();
            let mut outcomes = self.commit(payloads).into_iter();
            results.extend(
                checks
                    .into_iter()
                    .map(|check| check.and_then(|()| admitted(outcomes.next()))),
            );
        }
        results
    }

    /// The highest sequence number admitted from a sender, for [`Sender::skip_past`](super::Sender::skip_past).
    pub fn position(&self, sender: Did) -> Option<u64> {
        let network = self.committer.options.network;
        let stream = StreamKey {
            network,
            origin: sender,
            destination: self.did,
            class: Class::Application,
        };
        self.committer
            .read(|engine| Some(engine.receiver(&stream)?.window.high()))
    }

    /// Its current state.
    pub fn status(&self) -> Status {
        self.committer.read(|engine| Status {
            senders: engine.charged(Introducer::Own),
            pending: engine.pending(),
            damaged: engine.unrestorable().keys().copied().collect(),
            failure: engine.failure().cloned(),
            counters: *engine.counters(),
        })
    }

    /// Makes every check that comes before the replay check, and gives a result for each frame.
    fn verify(
        &self,
        frames: &[impl AsRef<[u8]>],
    ) -> impl Iterator<Item = Result<Verified<Payload>, Error>> {
        let context = VerifyContext {
            network: self.committer.options.network,
            now_ms: self.committer.options.now().wall_ms,
        };
        let mut latest = None;
        let mut batch = Vec::with_capacity(frames.len());
        let early = Vec::from_iter(frames.iter().map(|frame| {
            let payload = self.read(frame.as_ref(), latest.as_ref())?;
            let DelegationRef::Known(known) = payload.transaction().proof().delegation() else {
                // A new delegation is verified at once, so that the frames behind it need not decode it.
                return self.accept(payload.verify(&context)?).map(Some);
            };
            latest = Some(Arc::clone(known));
            batch.push((Unverified::Payload(payload), context));
            Ok(None)
        }));
        let mut batched = verify_batch(batch, &self.batch_secret).into_iter();
        early.into_iter().map(move |early| match early? {
            Some(payload) => Ok(payload),
            None => self.accept(batched.next().ok_or(Error::NotRequest)??),
        })
    }

    /// Decodes a request. `latest` is the delegation of an earlier one, which this one probably has too.
    fn read(
        &self,
        frame: &[u8],
        latest: Option<&Arc<Verified<Delegation>>>,
    ) -> Result<Payload, Error> {
        let known = |digest| lock(&self.delegations).get(digest);
        let payload = Payload::from_frame_expecting(frame, latest, &known)?;
        let transaction = payload.transaction();
        if transaction.destination() != self.did {
            return Err(Error::WrongDestination(transaction.destination()));
        }
        if !matches!(transaction.data().message(), Message::Application { .. }) {
            return Err(Error::NotRequest);
        }
        Ok(payload)
    }

    /// Checks that the sender is allowed, and remembers its delegation.
    fn accept(&self, payload: Verified<Payload>) -> Result<Verified<Payload>, Error> {
        if !(self.senders.0)(payload.origin()) {
            return Err(Error::NotAllowed(payload.origin()));
        }
        let delegation = payload.origin_delegation();
        lock(&self.delegations).keep(delegation.digest(), delegation);
        Ok(payload)
    }

    fn commit(&self, payloads: Vec<Verified<Payload>>) -> Vec<Outcome> {
        self.committer.commit(|engine, now| {
            let mut last = None;
            for payload in payloads {
                last = Some(engine.stage_admission(payload, Introducer::Own, now));
            }
            last
        })
    }
}

fn admitted(outcome: Option<Outcome>) -> Result<Request, Error> {
    match outcome {
        Some(Outcome::Admitted(admitted)) => Ok(Request(admitted.into_item())),
        Some(Outcome::Refused { refusal, .. }) => Err(refusal.into()),
        // Only mail in a node's store has another outcome.
        _ => Err(Error::NotRequest),
    }
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver")
            .field("did", &self.did)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Senders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Senders").finish_non_exhaustive()
    }
}

/// The recently used delegations. The older generation is evicted when the newer one is full.
struct Cache<T> {
    /// The receiver's capacity, so that no sender misses while all take turns. A miss costs two signature checks.
    generation_max: usize,
    newer: HashMap<DelegationDigest, T>,
    older: HashMap<DelegationDigest, T>,
}

impl<T: Clone> Cache<T> {
    fn new(generation_max: usize) -> Self {
        Self {
            generation_max,
            newer: HashMap::new(),
            older: HashMap::new(),
        }
    }

    fn get(&self, digest: DelegationDigest) -> Option<T> {
        self.newer
            .get(&digest)
            .or_else(|| self.older.get(&digest))
            .cloned()
    }

    fn keep(&mut self, digest: DelegationDigest, delegation: &T) {
        self.newer
            .entry(digest)
            .or_insert_with(|| delegation.clone());
        if self.newer.len() >= self.generation_max {
            self.older = std::mem::take(&mut self.newer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GENERATION_MAX: usize = 8_192;

    fn digest(number: usize) -> DelegationDigest {
        DelegationDigest(RecordName::of(&number.to_be_bytes()).0)
    }

    #[test]
    fn senders_within_the_capacity_miss_only_once() {
        for (capacity, senders) in [
            (1, 1),
            (100, 99),
            (100, 100),
            (Options::default().capacity, 20_000),
        ] {
            let mut cache = Cache::new(capacity);
            for turn in 0..3 * senders {
                let sender = digest(turn % senders);
                assert_eq!(cache.get(sender).is_some(), turn >= senders);
                cache.keep(sender, &());
            }
        }
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_a_delegation_in_use() {
        let mut cache = Cache::new(GENERATION_MAX);
        for number in 1..5 * GENERATION_MAX {
            if number % 1_000 == 1 {
                cache.keep(digest(0), &0);
            }
            cache.keep(digest(number), &number);
            assert_eq!(cache.get(digest(0)), Some(0));
            assert!(cache.newer.len() + cache.older.len() < 2 * GENERATION_MAX);
        }
        assert_eq!(cache.get(digest(1)), None);
    }
}
