//! Numbers and signs requests.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, Mutex};

use overlane_core::identity::{
    Account, CLOCK_SLACK_MS, DELEGATION_TTL_DEFAULT_MS, Delegatee, Delegation, Life, Signer,
    VerifyContext,
};
use overlane_core::replay::resume::{Resumption, Skip};
use overlane_core::replay::{Now, RESERVATION_MAX, Refusal};
use overlane_core::store::{RecordStore, StoreError};
use overlane_core::transaction::{
    Data, Message, Namespace, PendingPayload, RelayFields, SignError, Terms,
};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Did, StreamKey, TxId};
use zeroize::Zeroizing;

use super::commit::{Committer, Engine, Outcome, lock};
use super::{Error, Options, stored};

/// The receivers for which a new journal is sized. More only make its checkpoints larger.
const RECEIVERS_USUAL: usize = 1_024;

/// Signs requests for an account, and never uses a sequence number twice. Share it between threads.
///
/// To retry a request, send the same frame again: signing its body again makes a new request. Frames may arrive in any
/// order while fewer than 100 are unanswered; see [`Receiver`](super::Receiver). Only one sender may use an account for
/// a receiver.
pub struct Sender {
    account: Account,
    /// The short-lived key that signs. It is never stored.
    signer: Mutex<Option<Arc<Signer>>>,
    positions: Mutex<Positions>,
    committer: Committer,
}

/// Decides when a stream must skip the numbers that a lost history may have used.
struct Positions {
    resumption: Resumption,
    /// The clocks and the store's failures at the last reservation.
    last: Now,
    failures: u64,
}

impl Sender {
    /// Opens or creates a sender in a folder, which it locks. The account's key is not stored there.
    ///
    /// # Errors
    /// The folder is in use, cannot be written, or [needs a repair](Error::NeedsRepair).
    pub fn open(folder: impl AsRef<Path>, account: Account) -> Result<Self, Error> {
        Self::open_with(folder, account, &Options::default())
    }

    /// Like [`open`](Self::open), with other settings.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_with(
        folder: impl AsRef<Path>,
        account: Account,
        options: &Options,
    ) -> Result<Self, Error> {
        let sized = options.clone().capacity(RECEIVERS_USUAL);
        Self::over(stored::opener(folder.as_ref(), &sized), account, options)
    }

    /// A sender over any store. After a failed write, it drops the store and calls `open` again.
    ///
    /// # Errors
    /// The store cannot be opened or scanned.
    pub fn over<S: RecordStore + 'static>(
        open: impl FnMut() -> Result<S, StoreError> + Send + 'static,
        account: Account,
        options: &Options,
    ) -> Result<Self, Error> {
        let committer = Committer::open(open, options)?;
        let positions = Positions {
            resumption: committer.read(Resumption::new),
            last: options.now(),
            failures: 0,
        };
        Ok(Self {
            account,
            signer: Mutex::new(None),
            positions: Mutex::new(positions),
            committer,
        })
    }

    /// The account's identifier, which receivers must allow.
    pub fn did(&self) -> Did {
        self.account.did()
    }

    /// Returns the frame of a new request for the receiver `to`.
    ///
    /// # Errors
    /// The body does not fit in [`DATA_MAX_BYTES`](overlane_core::wire::bounds::DATA_MAX_BYTES), or the store fails.
    pub fn sign(&self, to: Did, body: impl AsRef<[u8]>) -> Result<Vec<u8>, Error> {
        Ok(self.sign_all(to, &[body])?.pop().unwrap_or_default())
    }

    /// Returns one frame for each body. Up to 64 share a signature, which makes them far cheaper to sign and to
    /// verify. Each is still valid without the others.
    ///
    /// # Errors
    /// As [`sign`](Self::sign). No frame is returned then.
    pub fn sign_all(&self, to: Did, bodies: &[impl AsRef<[u8]>]) -> Result<Vec<Vec<u8>>, Error> {
        let options = &self.committer.options;
        let mut frames = Vec::with_capacity(bodies.len());
        for bodies in bodies.chunks(RESERVATION_MAX as usize) {
            let sequences = self.reserve(to, bodies.len() as u64, None)?;
            let life = Life {
                issued_ms: options.now().wall_ms,
                ttl_ms: options.ttl_ms,
            };
            let (signer, salt) = (
                self.signer(life.issued_ms)?,
                u128::from_be_bytes(*random()?),
            );
            let mut payloads = Vec::with_capacity(bodies.len());
            for (sequence, body) in sequences.zip(bodies) {
                let message = Message::Application {
                    namespace: Namespace::default(),
                    body: body.as_ref(),
                };
                let data = Data::parse(to_vec(&message)).map_err(SignError::from)?;
                let tx_id = TxId((salt ^ u128::from(sequence)).to_be_bytes());
                let terms = Terms {
                    destination: to,
                    tx_id,
                    sequence,
                    life,
                };
                payloads.push(PendingPayload::new(
                    terms,
                    data,
                    RelayFields::direct(to),
                    Arc::clone(&signer),
                )?);
            }
            PendingPayload::sign_runs(&mut Vec::from_iter(&mut payloads));
            frames.extend(
                payloads
                    .iter()
                    .filter_map(PendingPayload::signed)
                    .map(|payload| payload.to_frame(|_| false)),
            );
        }
        Ok(frames)
    }

    /// Continues above a receiver's [position](super::Receiver::position), unless that is over 100 years ahead.
    ///
    /// A sender that has lost history continues from its clock. If the clock was ahead in that history, the receiver
    /// admits new requests only while it remembers the gap that they lie in. Then they are stale until this call.
    ///
    /// # Errors
    /// The store fails.
    pub fn skip_past(&self, receiver: Did, position: u64) -> Result<(), Error> {
        self.reserve(receiver, 1, Some(position)).map(drop)
    }

    fn reserve(
        &self,
        destination: Did,
        count: u64,
        position: Option<u64>,
    ) -> Result<Range<u64>, Error> {
        let network = self.committer.options.network;
        let stream = StreamKey {
            network,
            origin: self.did(),
            destination,
            class: Class::Application,
        };
        let jitter = u64::from_be_bytes(*random()?);
        let mut outcomes = self.committer.commit(|engine, now| {
            let resumed = lock(&self.positions).skip(engine, stream, now);
            let reported = position.and_then(|position| Skip::past(engine, stream, position, now));
            for skip in resumed.into_iter().chain(reported) {
                skip.with_jitter(|| jitter).apply(engine, now);
            }
            Some(engine.stage_reservation(stream, count, now))
        });
        match outcomes.pop() {
            Some(Outcome::Reserved(reservation)) => Ok(reservation.sequences()),
            Some(Outcome::Refused { refusal, .. }) => Err(refusal.into()),
            // A reservation has no other outcome.
            _ => Err(Refusal::StorageUnavailable.into()),
        }
    }

    fn signer(&self, now_ms: u64) -> Result<Arc<Signer>, Error> {
        let mut current = lock(&self.signer);
        if let Some(signer) = current
            .as_ref()
            .filter(|signer| !signer.delegation().life().is_rotation_due(now_ms))
        {
            return Ok(Arc::clone(signer));
        }
        let (delegatee, network) = (
            Delegatee::from_seed(random()?),
            self.committer.options.network,
        );
        let life = Life {
            issued_ms: now_ms,
            ttl_ms: DELEGATION_TTL_DEFAULT_MS,
        };
        let delegation =
            Delegation::issue(&self.account, &delegatee, network, life).map_err(not_delegated)?;
        let delegation = delegation
            .verify(&VerifyContext { network, now_ms })
            .map_err(not_delegated)?;
        let signer = Signer::new(delegatee, delegation).map_err(not_delegated)?;
        Ok(Arc::clone(current.insert(Arc::new(signer))))
    }
}

impl Positions {
    fn skip(&mut self, engine: &Engine, stream: StreamKey, now: Now) -> Option<Skip> {
        if !engine.is_open() {
            return None;
        }
        // A failed write undoes skips. A forward step may mean that they used a clock that was not set yet.
        let failures = engine.counters().persistence_failure;
        let expected_ms = self
            .last
            .wall_ms
            .saturating_add(now.steady_ms.saturating_sub(self.last.steady_ms));
        if failures != self.failures || now.wall_ms.saturating_sub(expected_ms) > CLOCK_SLACK_MS {
            self.resumption = Resumption::new(engine);
        }
        (self.last, self.failures) = (now, failures);
        self.resumption.skip(engine, stream, now)
    }
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender")
            .field("did", &self.did())
            .finish_non_exhaustive()
    }
}

fn not_delegated(cause: impl fmt::Display) -> Error {
    Error::Delegation(cause.to_string())
}

pub(super) fn random<const BYTES: usize>() -> Result<Zeroizing<[u8; BYTES]>, Error> {
    let mut bytes = Zeroizing::new([0; BYTES]);
    getrandom::fill(&mut *bytes).map_err(|error| Error::Random(error.to_string()))?;
    Ok(bytes)
}
