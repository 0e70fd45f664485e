use std::cell::{Cell, RefCell};

use ed25519_zebra::VerificationKey;

use super::*;
use crate::identity::run::tests::{CONTEXT, signer};
use crate::identity::{Delegation, Signature, Strict, Verifier, VerifyContext};
use crate::replay::{Admitted, Candidate, HEADER_MAX_BYTES, Verdict};
use crate::seal::SEALED_NAMESPACE;
use crate::transaction::{
    Accepted, ForkEvidence, Message, Namespace, Role, Run, Unverified, VerifyError, payloads_in,
    stored_alone, stored_delegations, verify_batch,
};
use crate::wire::bounds::{BATCH_MAX_BYTES, PAYLOAD_OVERHEAD_MAX_BYTES, RUN_DEPTH_MAX};
use crate::wire::cbor::{Writer, from_slice, to_vec};
use crate::{Coded, Did, Seeded, TxId};

const LIFE: Life = Life {
    issued_ms: CONTEXT.now_ms,
    ttl_ms: 600_000,
};

fn message(body: &[u8]) -> Message<'_> {
    Message::Application {
        namespace: Namespace::new(SEALED_NAMESPACE).unwrap(),
        body,
    }
}

/// A node that signs runs, its neighbour, and an origin whose transactions it forwards.
struct Nodes {
    own: Arc<Signer>,
    neighbour: Signer,
    origin: Arc<Signer>,
}

impl Nodes {
    fn new() -> Self {
        Self {
            own: signer(1).into(),
            neighbour: signer(2),
            origin: signer(3).into(),
        }
    }

    fn terms(&self, sequence: u64) -> Terms {
        Terms {
            destination: self.neighbour.did(),
            tx_id: TxId([5; 16]),
            sequence,
            life: LIFE,
        }
    }

    fn pending(&self, signer: &Arc<Signer>, terms: Terms, body: &[u8]) -> PendingPayload {
        let data = Data::parse(to_vec(&message(body))).unwrap();
        PendingPayload::new(
            terms,
            data,
            RelayFields::direct(self.neighbour.did()),
            Arc::clone(signer),
        )
        .unwrap()
    }

    fn direct(&self, sequence: u64) -> PendingPayload {
        self.pending(&self.own, self.terms(sequence), b"body")
    }

    /// In turn: a direct transaction, a forwarded one, and one that the neighbour must relay.
    fn mixed(&self, sequence: u64) -> PendingPayload {
        let terms = self.terms(sequence);
        match sequence % 3 {
            0 => self.direct(sequence),
            1 => {
                let received = self
                    .pending(&self.origin, terms, b"body")
                    .sign_singly()
                    .clone();
                let relay = *received.relay();
                PendingPayload::forward(
                    received.verify(&CONTEXT).unwrap(),
                    relay,
                    Arc::clone(&self.own),
                    LIFE,
                )
                .unwrap()
            }
            _ => self.pending(
                &self.own,
                Terms {
                    destination: Did([9; 20]),
                    ..terms
                },
                b"body",
            ),
        }
    }

    /// Verifies as a link does that knows both delegations, and so shares their caches between frames.
    fn verify_warm(&self, verifier: &impl Verifier, frame: &[u8]) -> Result<(), VerifyError> {
        let known = |digest| {
            let all = [self.own.delegation(), self.origin.delegation()];
            all.into_iter()
                .find(|delegation| delegation.digest() == digest)
                .cloned()
        };
        Payload::from_frame_knowing(frame, known)?
            .check_by(verifier, &CONTEXT)
            .map(drop)
    }
}

fn frames(pending: impl IntoIterator<Item = PendingPayload>) -> Vec<Vec<u8>> {
    let mut pending = Vec::from_iter(pending);
    assert!(pending.iter().all(|pending| pending.signed().is_none()));
    PendingPayload::sign_runs(&mut Vec::from_iter(&mut pending));
    pending
        .iter()
        .map(|pending| pending.signed().unwrap().to_frame(|_| false))
        .collect()
}

fn verify_cold(frame: &[u8]) -> Result<Verified<Payload>, VerifyError> {
    Payload::from_frame(frame)?.verify(&CONTEXT)
}

/// The first changed byte that `accepts` misses in frames that it has just accepted.
fn missed_change(nodes: &Nodes, seed: u64, accepts: impl Fn(&[u8]) -> bool) -> Option<usize> {
    let mut random = Seeded::new(seed);
    let frames = frames((0..3 + random.below(62)).map(|sequence| nodes.mixed(sequence)));
    assert!(frames.iter().all(|frame| accepts(frame)));
    let first = random.below(frames.len() as u64 - 2) as usize;
    frames[first..first + 3].iter().find_map(|frame| {
        (0..frame.len()).find(|&at| {
            let mut changed = frame.clone();
            changed[at] ^= 1 << random.below(8);
            accepts(&changed)
        })
    })
}

#[test]
#[ignore = "slow"]
fn prop_any_changed_byte_of_a_run_is_refused_with_a_cold_or_a_warm_cache() {
    let nodes = Nodes::new();
    for seed in 0..4 {
        assert_eq!(
            missed_change(&nodes, seed, |frame| verify_cold(frame).is_ok()),
            None,
            "seed {seed}"
        );
        let warm = |frame: &[u8]| nodes.verify_warm(&Strict, frame).is_ok();
        assert_eq!(missed_change(&nodes, seed, warm), None, "seed {seed}");
    }
}

#[test]
fn law_a_batch_changes_no_verdict() {
    let nodes = Nodes::new();
    let mut frames = frames((0..3).map(|sequence| nodes.mixed(sequence)));
    frames.push(nodes.mixed(1).sign_singly().to_frame(|_| false));
    frames.push(
        PendingPayload::sign_frame(&[nodes.direct(0), nodes.direct(1)])
            .unwrap()
            .0,
    );
    let read = |frame: &[u8], expected| match Run::from_frame(frame, expected, &|_| None).ok()? {
        Some(run) => Some(Unverified::Run(Box::new(run))),
        None => Payload::from_frame_expecting(frame, expected, &|_| None)
            .map(Unverified::Payload)
            .ok(),
    };
    let digest = |result: Result<Verified<Payload>, VerifyError>| Ok(result?.digest());
    let alone = |frame: &[u8]| match read(frame, None) {
        Some(Unverified::Run(run)) => run.verify(&CONTEXT),
        Some(Unverified::Payload(payload)) => vec![payload.verify(&CONTEXT)],
        None => Vec::new(),
    };
    // The batches share the cache of one delegation, which no bad frame may spoil.
    let compare = |frames: &[Vec<u8>]| {
        let warm = frames
            .iter()
            .filter_map(|frame| Some((read(frame, Some(nodes.own.delegation()))?, CONTEXT)));
        let batched = verify_batch(warm.collect(), nodes.neighbour.batch_secret());
        let batched: Vec<Result<_, VerifyError>> = batched.into_iter().map(digest).collect();
        let singly = frames.iter().flat_map(|frame| alone(frame)).map(digest);
        assert_eq!(batched, Vec::from_iter(singly));
        batched.iter().flatten().count()
    };
    for (index, frame) in frames.iter().enumerate() {
        let mut mixed = frames.clone();
        for at in (index..frame.len()).step_by(7) {
            let mut changed = frame.clone();
            changed[at] ^= 1 << (at % 8);
            mixed.insert(at % mixed.len(), changed);
        }
        assert_eq!(compare(&mixed), 6);
        assert_eq!(compare(&frames), 6);
    }
}

#[test]
fn the_delegations_of_stored_proofs_are_found() {
    let nodes = Nodes::new();
    let signers = [vec![&nodes.own], vec![&nodes.origin, &nodes.own]];
    for (frame, signers) in frames([nodes.mixed(0), nodes.mixed(1)]).iter().zip(signers) {
        let stored = verify_cold(frame).unwrap().to_stored(Verdict::First, false);
        // Each reference has two bytes before its delegation.
        let found = stored_delegations(&stored).map(|at| &stored[at][2..]);
        assert!(found.eq(signers.iter().map(|signer| signer.delegation().encoded())));
    }
}

/// A broken verifier, which skips the path once it knows a run's signature.
#[derive(Default)]
struct SkipsPath(RefCell<Vec<Signature>>);

impl Verifier for SkipsPath {
    fn verify(&self, key: &VerificationKey, message: &[u8], signature: &Signature) -> bool {
        Strict.verify(key, message, signature)
    }

    fn verify_run(
        &self,
        delegation: &Delegation,
        statement: &[u8; 32],
        run: &RunSignature,
    ) -> bool {
        let mut known = self.0.borrow_mut();
        known.extend(
            Strict
                .verify_run(delegation, statement, run)
                .then_some(run.signature),
        );
        known.contains(&run.signature)
    }
}

#[test]
fn a_verifier_that_skips_the_path_is_caught() {
    let (nodes, broken) = (Nodes::new(), SkipsPath::default());
    assert!(missed_change(&nodes, 0, |frame| nodes.verify_warm(&broken, frame).is_ok()).is_some());
}

#[test]
fn law_each_transaction_of_a_run_verifies_alone() {
    let nodes = Nodes::new();
    for count in [1, 2, 3, 7, 33, 64, 65, 130] {
        for (sequence, frame) in (0..).zip(frames((0..count).map(|sequence| nodes.mixed(sequence))))
        {
            let payload = verify_cold(&frame).unwrap();
            assert_eq!(payload.digest(), nodes.mixed(sequence).digest());
            assert_eq!(payload.transaction().proof().is_in_run(), sequence % 3 == 0);
            assert!(
                frame.len() < PAYLOAD_OVERHEAD_MAX_BYTES
                    && to_vec(&payload.header()).len() < HEADER_MAX_BYTES
            );
            let stored = payload.to_stored(Verdict::First, false);
            assert_eq!(
                Admitted::from_stored(&stored, &message(b"body"))
                    .unwrap()
                    .item()
                    .digest(),
                payload.digest()
            );
            assert!(Admitted::from_stored(&stored, &message(b"other")).is_err());
        }
    }
}

#[test]
fn a_run_costs_one_signature_check() {
    struct Counting(Cell<usize>);

    impl Verifier for Counting {
        fn verify(&self, key: &VerificationKey, message: &[u8], signature: &Signature) -> bool {
            self.0.set(self.0.get() + 1);
            Strict.verify(key, message, signature)
        }
    }

    let nodes = Nodes::new();
    for (count, checks) in [
        (1, 1),
        (RUN_PAYLOADS_MAX as u64, 1),
        (RUN_PAYLOADS_MAX as u64 + 1, 2),
    ] {
        let counting = Counting(Cell::new(0));
        for frame in frames((count..2 * count).map(|sequence| nodes.direct(sequence))) {
            nodes.verify_warm(&counting, &frame).unwrap();
        }
        assert_eq!(counting.0.get(), checks);
    }
}

#[test]
fn single_signatures_replace_a_run_and_a_lone_run_is_no_larger() {
    let nodes = Nodes::new();
    let mut pending = nodes.direct(0);
    PendingPayload::sign_runs(&mut [&mut pending]);
    let lone = pending.signed().unwrap().clone();
    let transaction = Transaction::sign_data(
        nodes.terms(0),
        lone.transaction().data().clone(),
        &nodes.own,
    )
    .unwrap();
    let single = Payload::carry(transaction, *lone.relay(), &nodes.own, LIFE).unwrap();
    assert_eq!(pending.sign_singly(), &single);
    assert!(lone.has_run() && to_vec(&lone).len() < to_vec(&single).len());
    assert!(!verify_cold(&frames([nodes.mixed(1)])[0]).unwrap().has_run());
}

#[test]
fn a_known_root_does_not_extend_a_lifetime() {
    let nodes = Nodes::new();
    let terms = Terms {
        life: Life { ttl_ms: 1, ..LIFE },
        ..nodes.terms(1)
    };
    let (mut long, mut short) = (nodes.direct(0), nodes.pending(&nodes.own, terms, b"body"));
    PendingPayload::sign_runs(&mut [&mut long, &mut short]);
    let later = VerifyContext {
        now_ms: CONTEXT.now_ms + 500_000,
        ..CONTEXT
    };
    long.payload.verify(&later).unwrap();
    assert_eq!(
        short.payload.verify(&later).unwrap_err().code(),
        "payload/expired"
    );
}

#[test]
fn an_origin_cannot_sign_for_another_hop_in_its_run() {
    let nodes = Nodes::new();
    let mut forged = nodes.direct(0);
    forged.payload.parts.hop = Proof::unsigned(&nodes.origin, LIFE);
    let refused = verify_cold(&frames([forged])[0]).unwrap_err();
    assert_eq!(
        refused,
        VerifyError::BadSignature {
            role: Role::Hop,
            did: nodes.origin.did()
        }
    );
}

#[test]
fn law_a_fork_inside_a_run_convinces_a_third_party() {
    let nodes = Nodes::new();
    let twin = nodes.pending(&nodes.own, nodes.terms(1), b"other");
    let frames = frames([nodes.direct(0), nodes.direct(1), twin]);
    let [accepted, offered] = [1, 2].map(|index| verify_cold(&frames[index]).unwrap().header());
    let evidence = ForkEvidence::report(
        Accepted::Header(accepted.into()),
        offered,
        &nodes.neighbour,
        CONTEXT.now_ms,
    );
    let evidence = from_slice::<ForkEvidence>(&to_vec(&evidence))
        .unwrap()
        .verify()
        .unwrap();
    assert!(evidence.facts().both_signed);
}

#[test]
fn a_payload_with_a_run_is_never_held_as_mail() {
    let nodes = Nodes::new();
    let hold = |payload| crate::mail::Mail::hold(payload, &nodes.neighbour, CONTEXT.now_ms, 1_000);
    for frame in frames((0..3).map(|sequence| nodes.mixed(sequence))) {
        assert_eq!(
            hold(verify_cold(&frame).unwrap()).unwrap_err().code(),
            "payload/misplaced_run"
        );
    }
}

#[test]
fn a_malformed_path_is_a_named_error() {
    let decode = |version, sides, path_bytes| {
        let mut writer = Writer::new();
        writer
            .array(4)
            .uint(version)
            .uint(sides)
            .bytes(&vec![0; path_bytes])
            .bytes(&[0; 64]);
        from_slice::<ProofSignature>(writer.as_bytes())
            .map(drop)
            .map_err(|error| VerifyError::from(error).code())
    };
    assert_eq!(decode(1, 127, 32 * RUN_DEPTH_MAX), Ok(()));
    for (version, sides, path_bytes) in [
        (2, 0, 32),
        (1, 2, 32),
        (1, 0, 0),
        (1, 0, 33),
        (1, 0, 32 * (RUN_DEPTH_MAX + 1)),
    ] {
        assert_eq!(
            decode(version, sides, path_bytes),
            Err("payload/malformed_path")
        );
    }
}

fn verify_frame(
    frame: &[u8],
    context: &VerifyContext,
) -> Vec<Result<Verified<Payload>, VerifyError>> {
    match Run::from_frame(frame, None, &|_| None) {
        Ok(run) => run.map(|run| run.verify(context)).unwrap_or_default(),
        Err(error) => vec![Err(error)],
    }
}

#[test]
fn law_a_run_frame_gives_each_transaction_the_proofs_of_its_own_frame() {
    let nodes = Nodes::new();
    for count in [2, 3, 7, 33, 64] {
        let pending = Vec::from_iter((0..count).map(|sequence| nodes.direct(sequence)));
        let (frame, taken) = PendingPayload::sign_frame(&pending).unwrap();
        assert_eq!([taken, payloads_in(&frame)], [pending.len(); 2]);
        let members = verify_frame(&frame, &CONTEXT);
        assert_eq!(members.len(), taken);
        for (member, own_frame) in members.into_iter().zip(frames(pending)) {
            let (member, alone) = (member.unwrap(), verify_cold(&own_frame).unwrap());
            assert_eq!(member.facts(), alone.facts());
            assert_eq!(member.to_frame(|_| false), own_frame);
            assert_eq!(member.header(), alone.header());
            let kept = member.run_header().unwrap();
            assert_eq!(kept.to_bytes(), alone.signed_header());
            let verdict = Verdict::Advance { gap: count };
            let (own, run) = member.to_stored_in_run(verdict, true).unwrap();
            assert_eq!(stored_alone(&own, &run), Ok(alone.to_stored(verdict, true)));
            assert!(alone.to_stored_in_run(verdict, true).is_none());
        }
    }
}

#[test]
fn law_a_changed_byte_of_a_run_frame_lets_no_transaction_verify() {
    let nodes = Nodes::new();
    let (frame, _) = PendingPayload::sign_frame(&[nodes.direct(0), nodes.direct(1)]).unwrap();
    for at in 0..frame.len() {
        let mut changed = frame.clone();
        changed[at] ^= 1 << (at % 8);
        for bad in [&changed[..], &frame[..at]] {
            assert!(
                verify_frame(bad, &CONTEXT).iter().all(Result::is_err),
                "byte {at}"
            );
        }
    }
}

#[test]
fn each_transaction_of_a_run_frame_has_its_own_lifetime() {
    let nodes = Nodes::new();
    let terms = Terms {
        life: Life { ttl_ms: 1, ..LIFE },
        ..nodes.terms(1)
    };
    let pending = [nodes.direct(0), nodes.pending(&nodes.own, terms, b"body")];
    let (frame, _) = PendingPayload::sign_frame(&pending).unwrap();
    let later = VerifyContext {
        now_ms: CONTEXT.now_ms + 500_000,
        ..CONTEXT
    };
    let results = verify_frame(&frame, &later).into_iter();
    let codes = Vec::from_iter(results.map(|result| result.err().map(|error| error.code())));
    assert_eq!(codes, [None, Some("payload/expired")]);
}

#[test]
fn a_run_frame_takes_only_small_direct_transactions_of_one_signer() {
    let nodes = Nodes::new();
    let taken = |pending: Vec<PendingPayload>| {
        let (frame, count) = PendingPayload::sign_frame(&pending)?;
        assert!(frame.len() <= BATCH_MAX_BYTES);
        assert!(verify_frame(&frame, &CONTEXT).iter().all(Result::is_ok));
        Some(count)
    };
    let sized = |count, bytes| {
        let pending = |sequence| nodes.pending(&nodes.own, nodes.terms(sequence), &vec![0; bytes]);
        taken((u64::MAX - count..u64::MAX).map(pending).collect())
    };
    assert_eq!(sized(1, 0), None);
    assert_eq!(sized(70, 0), Some(RUN_PAYLOADS_MAX));
    assert_eq!(sized(9, 4_000), Some(3));
    assert_eq!(sized(9, 8_000), None);
    let other_signer = nodes.pending(&nodes.origin, nodes.terms(3), b"body");
    for other in [nodes.mixed(1), nodes.mixed(2), other_signer] {
        let pending = vec![nodes.direct(5), nodes.direct(6), other, nodes.direct(7)];
        assert_eq!(taken(pending), Some(2));
    }
}

#[test]
fn a_run_frame_beyond_its_limits_is_malformed() {
    let nodes = Nodes::new();
    for (count, bytes) in [
        (1, 0),
        (RUN_PAYLOADS_MAX as u64 + 1, 0),
        (2, BATCH_MAX_BYTES / 2),
    ] {
        let pending = |sequence| nodes.pending(&nodes.own, nodes.terms(sequence), &vec![0; bytes]);
        let pending = Vec::from_iter((0..count).map(pending));
        let members = Vec::from_iter(pending.iter().map(|one| (&one.payload, one.digest)));
        let frame = run::sign(&members, pending[0].payload.relay(), &nodes.own);
        let refused = Run::from_frame(&frame, None, &|_| None).unwrap_err();
        assert_eq!(refused.code(), "payload/malformed", "{count} of {bytes}");
    }
}
