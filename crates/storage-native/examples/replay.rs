//! Replay admission: Ben admits a transaction, restarts from his disk, and refuses its replay.
//!
//! `cargo run -p overlane-storage-native --example replay`

use std::error::Error;
use std::path::Path;

use overlane_core::identity::{
    Account, Delegatee, Delegation, Life, Signer, Verified, VerifyContext,
};
use overlane_core::replay::{Engine, EngineConfig, Introducer, Now, Outcome, Refusal};
use overlane_core::store::RecordStore;
use overlane_core::transaction::{Draft, Message, Namespace, Payload, RelayFields, Transaction};
use overlane_core::{Did, NetworkId, TxId};
use overlane_storage_native::{JOURNAL_BUDGET_BYTES, StoreKind};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

// The caller supplies time and randomness. A real program reads its clocks, and draws its keys and ids.
const NOW: Now = Now {
    wall_ms: 1_800_000_000_000,
    steady_ms: 0,
};
const CONTEXT: VerifyContext = VerifyContext {
    network: NetworkId(1),
    now_ms: NOW.wall_ms,
};
const LIFE: Life = Life {
    issued_ms: NOW.wall_ms,
    ttl_ms: 600_000,
};
const BEN: Did = Did([2; 20]);

fn main() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let ann = signer()?;
    let payment = sign(&ann, 1, "pay 100")?;

    let mut ben = Receiver::open(folder.path())?;
    assert!(ben.receive(&payment)?.is_none());

    println!("Ben restarts, and keeps only his disk");
    drop(ben);
    let mut ben = Receiver::open(folder.path())?;

    assert!(matches!(
        ben.receive(&payment)?,
        Some(Refusal::Replay { .. })
    ));
    assert!(ben.receive(&sign(&ann, 2, "pay 5")?)?.is_none());
    Ok(())
}

struct Receiver {
    engine: Engine<Verified<Payload>>,
    store: Box<dyn RecordStore>,
}

impl Receiver {
    fn open(folder: &Path) -> Result<Self> {
        let mut store =
            overlane_storage_native::open(folder, StoreKind::Journal, JOURNAL_BUDGET_BYTES)?;
        let engine = Engine::restore(EngineConfig::default(), store.scan()?, NOW);
        Ok(Self { engine, store })
    }

    /// Handles one frame, and returns the refusal if there is one.
    fn receive(&mut self, frame: &[u8]) -> Result<Option<Refusal>> {
        let payload = Payload::from_frame(frame)?.verify(&CONTEXT)?;
        if payload.stream().destination != BEN {
            return Err("the transaction is for another node".into());
        }
        self.engine.stage_admission(payload, Introducer::Own, NOW);
        // The engine releases no outcome until its batch is on disk.
        while let Some(batch) = self.engine.take_batch() {
            let written = self.store.write(&batch.changes);
            self.engine.batch_done(batch.id, written)?;
        }
        match self.engine.poll_outcome() {
            Some((_, Outcome::Admitted(admitted))) => {
                println!(
                    "admitted: {}",
                    admitted.item().message().body().escape_ascii()
                );
                Ok(None)
            }
            Some((_, Outcome::Refused { refusal, .. })) => {
                println!("refused: {refusal}");
                Ok(Some(refusal))
            }
            other => Err(format!("unexpected outcome: {other:?}").into()),
        }
    }
}

/// An account signs through a short-lived key, its delegatee.
fn signer() -> Result<Signer> {
    let account = Account::ed25519([1; 32].into())?;
    let delegatee = Delegatee::from_seed([11; 32].into());
    let delegation = Delegation::issue(&account, &delegatee, CONTEXT.network, LIFE)?;
    Ok(Signer::new(delegatee, delegation.verify(&CONTEXT)?)?)
}

/// Returns a frame for Ben. A real sender gets `sequence` from `Engine::stage_reservation`.
fn sign(signer: &Signer, sequence: u64, text: &str) -> Result<Vec<u8>> {
    let (namespace, body) = (Namespace::new("payments")?, text.as_bytes());
    let draft = Draft {
        destination: BEN,
        tx_id: TxId(u128::from(sequence).to_be_bytes()),
        sequence,
        message: Message::Application { namespace, body },
        life: LIFE,
    };
    let transaction = Transaction::sign(&draft, signer)?;
    let payload = Payload::carry(transaction, RelayFields::direct(BEN), signer, LIFE)?;
    // Ben knows no delegation yet, so the frame carries it.
    Ok(payload.to_frame(|_delegation| false))
}
