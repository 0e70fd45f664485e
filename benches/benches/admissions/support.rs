//! Fixtures for the admission benches: a full table, a payload, and a folder on a real disk.

#[path = "../../src/full.rs"]
mod full;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use overlane_core::identity::{Account, Delegatee, Delegation, Life, Signer, VerifyContext};
use overlane_core::replay::record::{Record, RecordId};
use overlane_core::replay::{
    Batch, BatchId, Candidate, Engine, EngineConfig, Introducer, Now, Outcome, STREAM_CAPACITY,
};
use overlane_core::store::{Change, Effect, Found, Scan, StoreError};
use overlane_core::transaction::{Draft, Message, Namespace, Payload, RelayFields, Transaction};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{StreamKey, TransactionDigest, TxId};
use overlane_storage_native::{FILES_BUDGET_BYTES, JOURNAL_BUDGET_BYTES, StoreAdmin, StoreKind};
use zeroize::Zeroizing;

use full::{NETWORK, NOW_MS, digest, stream};

/// Records written at once while a store is filled.
const FILL_AT_ONCE: usize = 1_024;

/// An already verified transaction: the engine looks at nothing else.
struct Item {
    stream: StreamKey,
    sequence: u64,
}

impl Candidate for Item {
    fn stream(&self) -> StreamKey {
        self.stream
    }
    fn sequence(&self) -> u64 {
        self.sequence
    }
    fn digest(&self) -> TransactionDigest {
        digest(&self.stream, self.sequence)
    }
    fn data_bytes(&self) -> u64 {
        256
    }
    fn issued_ms(&self) -> u64 {
        NOW_MS
    }
    fn last_ms(&self) -> u64 {
        NOW_MS + 600_000
    }
    fn namespace(&self) -> Option<&str> {
        None
    }
    fn signed_header(&self) -> Vec<u8> {
        vec![0; 400]
    }
}

/// Admissions that visit all streams in turn.
pub(crate) struct Admissions {
    engine: Engine<Item>,
    now: Now,
    turn: u64,
}

impl Admissions {
    pub(crate) fn new() -> Self {
        let mut records: Vec<_> = (0..STREAM_CAPACITY as u64)
            .map(full::receiver)
            .map(|record| {
                let name = RecordId::Receiver(record.stream).name();
                let record = Record::Receiver(Box::new(record));
                (name, Found::Bytes(to_vec(&record)))
            })
            .collect();
        records.sort_by_key(|(name, _)| *name);
        Self::over(Scan { records })
    }

    pub(crate) fn over(scan: Scan) -> Self {
        let now = Now {
            wall_ms: NOW_MS,
            steady_ms: 0,
        };
        let engine = Engine::restore(EngineConfig::default(), scan, now);
        assert_eq!(engine.receivers().count(), STREAM_CAPACITY);
        Self {
            engine,
            now,
            turn: 0,
        }
    }

    /// Admits `in_flight` transactions of as many streams and waits for all of them.
    pub(crate) fn round(
        &mut self,
        in_flight: usize,
        mut write: impl FnMut(&Batch) -> Result<(), StoreError>,
    ) {
        for _ in 0..in_flight {
            self.stage();
        }
        let mut admitted = 0;
        while let Some(batch) = self.take_batch() {
            let written = write(&batch);
            self.done(batch.id, written);
            admitted += self.poll_admitted();
        }
        assert_eq!(admitted, in_flight, "each of them was admitted");
    }

    /// Stages a transaction of the next stream.
    pub(crate) fn stage(&mut self) {
        let streams = STREAM_CAPACITY as u64;
        let item = Item {
            stream: stream(self.turn % streams),
            sequence: 32 + self.turn / streams,
        };
        self.turn += 1;
        // By this clock a stream is used every 64 ms, so its quota never refuses it.
        self.now.steady_ms = self.turn * 64 / streams;
        self.engine.stage_admission(item, Introducer::Own, self.now);
    }

    pub(crate) fn take_batch(&mut self) -> Option<Batch> {
        self.engine.take_batch()
    }

    pub(crate) fn done(&mut self, id: BatchId, written: Result<(), StoreError>) {
        assert_eq!(self.engine.batch_done(id, written), Ok(()));
    }

    /// The number admitted since the last call.
    pub(crate) fn poll_admitted(&mut self) -> usize {
        let outcomes = std::iter::from_fn(|| self.engine.poll_outcome());
        let admitted = |outcome: Outcome<Item>| matches!(outcome, Outcome::Admitted(_));
        outcomes
            .map(|(_, outcome)| assert!(admitted(outcome), "each of them is admitted"))
            .count()
    }
}

/// A folder on the disk that is measured.
pub(crate) struct Scratch(tempfile::TempDir);

impl Scratch {
    pub(crate) fn new() -> Self {
        let given = std::env::var_os("OVERLANE_BENCH_DIR").map(PathBuf::from);
        let parent = given.unwrap_or_else(|| PathBuf::from(env!("CARGO_TARGET_TMPDIR")));
        match tempfile::tempdir_in(&parent) {
            Ok(folder) => Self(folder),
            Err(cause) => panic!("{}: {cause}", parent.display()),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    /// A store of 16,384 streams, and admissions over what it scanned.
    pub(crate) fn filled(&self, kind: StoreKind) -> (Box<dyn StoreAdmin>, Admissions) {
        let path = self.0.path().join(name(kind));
        let budget_bytes = match kind {
            StoreKind::Files => FILES_BUDGET_BYTES,
            StoreKind::Journal => JOURNAL_BUDGET_BYTES,
        };
        let open = || {
            overlane_storage_native::open(&path, kind, budget_bytes)
                .unwrap_or_else(|cause| panic!("{cause}"))
        };
        let mut store = open();
        let numbers: Vec<_> = (0..STREAM_CAPACITY as u64).collect();
        for numbers in numbers.chunks(FILL_AT_ONCE) {
            let changes: Vec<_> = numbers.iter().map(|number| fill(*number)).collect();
            assert_eq!(store.write(&changes), Ok(()));
        }
        // A store is scanned when it is opened.
        drop(store);
        let mut store = open();
        let scan = store.scan().unwrap_or_else(|cause| panic!("{cause}"));
        (store, Admissions::over(scan))
    }
}

/// A store's name in the rows.
pub(crate) const fn name(kind: StoreKind) -> &'static str {
    match kind {
        StoreKind::Files => "files",
        StoreKind::Journal => "journal",
    }
}

/// The scan of a store with both tables full.
pub(crate) fn full_scan() -> Scan {
    let mut records: Vec<_> = full::records()
        .map(|record| (record.id().name(), Found::Bytes(to_vec(&record))))
        .collect();
    records.sort_by_key(|(name, _)| *name);
    Scan { records }
}

fn fill(number: u64) -> Change {
    let record = Record::Receiver(Box::new(full::receiver(number)));
    Change {
        name: record.id().name(),
        effect: Effect::Write(Arc::new(to_vec(&record))),
    }
}

fn signer(number: u16) -> Signer {
    let life = Life {
        issued_ms: NOW_MS,
        ttl_ms: 86_400_000,
    };
    let made = || {
        let seed = |of| Zeroizing::new(blake3::derive_key(of, &number.to_le_bytes()));
        let account = Account::ed25519(seed("account"))?;
        let delegatee = Delegatee::from_seed(seed("delegatee"));
        let delegation = Delegation::issue(&account, &delegatee, NETWORK, life)?;
        Ok((delegatee, delegation))
    };
    let (delegatee, delegation) =
        made().unwrap_or_else(|cause: overlane_core::identity::KeyError| panic!("{cause}"));
    let delegation = delegation
        .verify(&verify_context())
        .unwrap_or_else(|cause| panic!("{cause}"));
    Signer::new(delegatee, delegation).unwrap_or_else(|cause| panic!("{cause}"))
}

pub(crate) const fn verify_context() -> VerifyContext {
    VerifyContext {
        network: NETWORK,
        now_ms: NOW_MS,
    }
}

/// A small application message, signed by one account and carried by another, as it comes off a link:
/// both delegations inline.
pub(crate) fn payload() -> Payload {
    payload_of(1)
}

pub(crate) fn with_bad_hop_signature() -> Payload {
    let mut frame = payload().to_frame(|_| false);
    // The frame ends with the hop signature; this is the lowest byte of its `s`.
    frame
        .iter_mut()
        .rev()
        .skip(31)
        .take(1)
        .for_each(|byte| *byte ^= 1);
    Payload::from_frame(&frame).unwrap_or_else(|cause| panic!("{cause}"))
}

fn payload_of(origin: u16) -> Payload {
    let (origin, carrier) = (signer(origin), signer(0));
    let life = Life {
        issued_ms: NOW_MS,
        ttl_ms: 600_000,
    };
    let namespace = Namespace::new("bench").unwrap_or_else(|cause| panic!("{cause}"));
    let draft = Draft {
        destination: carrier.did(),
        tx_id: TxId([7; 16]),
        sequence: 1,
        message: Message::Application {
            namespace,
            body: &[0x5a; 256],
        },
        life,
    };
    let relay = RelayFields::direct(carrier.did());
    let carried = Transaction::sign(&draft, &origin)
        .and_then(|signed| Payload::carry(signed, relay, &carrier, life))
        .unwrap_or_else(|cause| panic!("{cause}"));
    Payload::from_frame(&carried.to_frame(|_| false)).unwrap_or_else(|cause| panic!("{cause}"))
}

/// The same payload with both delegations already verified.
pub(crate) fn known(payload: Payload) -> Payload {
    payload
        .verify(&verify_context())
        .unwrap_or_else(|cause| panic!("{cause}"))
        .into_payload()
}
