//! Run frames: an origin's small transactions to its neighbour, with their shared fields once and without paths.
//!
//! The receiver has every statement of the run, so it computes the root itself. It derives a transaction's path only
//! when that transaction must verify alone.
//!
//! Invariant (same proofs): a transaction in a run frame has the digest, the statements and the path that it would have
//! in a payload frame of its own.

use std::sync::Arc;

use bytes::Bytes;

use super::data::Data;
use super::error::{Role, VerifyError};
use super::header::Transcript;
use super::payload::{Parts, Payload, RelayFields, Terms, Transaction};
use super::proof::{DelegationRef, Proof, ProofSignature, Recogniser};
use super::stored::stored_run;
use super::verify::PayloadFacts;
use crate::identity::run::{Hash, Pair, RunSignature, signed_hash};
use crate::identity::{
    Delegation, DelegationDigest, Life, Signature, Signer, Strict, Verified, Verifier,
    VerifyContext,
};
use crate::ids::{StreamKey, TransactionDigest};
use crate::wire::bounds::{
    BATCH_MAX_BYTES, MARKER_BYTES, PAYLOAD_OVERHEAD_MAX_BYTES, RUN_PAYLOADS_MAX,
};
use crate::wire::cbor::{CborError, Reader, Writer};
use crate::wire::frame::PAYLOAD_MARKER;

/// The items of a run: `[transactions, relay fields, delegation reference, signature]`. A payload has three.
const ITEMS: usize = 4;

/// The items of a transaction in a run: `[tx_id, sequence, issued_ms, ttl_ms, data]`.
const MEMBER_ITEMS: usize = 5;

/// The most that a transaction in a run adds to its data.
pub(super) const MEMBER_OVERHEAD_MAX_BYTES: usize = 48;

/// The bytes that a run frame has for its transactions. It delays other lanes no longer than a batch does.
pub(super) const MEMBERS_MAX_BYTES: usize = BATCH_MAX_BYTES - PAYLOAD_OVERHEAD_MAX_BYTES;

/// The number of transactions that a payload frame counts as in a lane: one, unless it is a run.
pub fn payloads_in(frame: &[u8]) -> usize {
    members(frame).map_or(1, |(count, _)| count.clamp(1, RUN_PAYLOADS_MAX))
}

/// If the frame is a run, the number of transactions that it declares, and a reader at the first.
fn members(frame: &[u8]) -> Option<(usize, Reader<'_>)> {
    let mut reader = Reader::new(frame.strip_prefix(&PAYLOAD_MARKER)?);
    reader.expect_array(ITEMS).ok()?;
    Some((reader.array().ok()?, reader))
}

/// Signs direct payloads that share their signer and relay fields, and encodes them as one frame.
pub(super) fn sign(
    payloads: &[(&Payload, TransactionDigest)],
    relay: &RelayFields,
    signer: &Signer,
) -> Vec<u8> {
    let mut frame = Vec::with_capacity(BATCH_MAX_BYTES);
    frame.extend_from_slice(&PAYLOAD_MARKER);
    let mut writer = Writer::append(frame);
    writer.array(ITEMS).array(payloads.len());
    let mut pairs = Vec::with_capacity(payloads.len());
    for &(payload, digest) in payloads {
        let transaction = payload.transaction();
        writer
            .array(MEMBER_ITEMS)
            .value(&transaction.tx_id())
            .uint(transaction.sequence());
        let life = transaction.proof().life();
        life.encode_fields(&mut writer).value(transaction.data());
        pairs.push(payload.pair(digest).hash);
    }
    writer
        .value(relay)
        .value(&DelegationRef::Known(Arc::clone(signer.delegation())))
        .value(&signer.sign(&signed_hash(&pairs)));
    let mut frame = writer.into_bytes();
    // A lane limits its frames by their length.
    frame.shrink_to_fit();
    frame
}

/// The content of a run frame, not verified yet.
#[derive(Debug, Clone)]
pub struct Run {
    /// Their proofs have no signatures, so none verifies without the run.
    payloads: Vec<Payload>,
    relay: RelayFields,
    delegation: DelegationRef,
    signature: Signature,
}

impl Run {
    /// Reads a run frame, or returns `None` for any other frame. `expected` and `known` find a delegation that is already
    /// verified, as for [`Payload::from_frame_expecting`].
    ///
    /// # Errors
    /// The frame exceeds a limit of runs, or is not canonical.
    pub fn from_frame(
        frame: &[u8],
        expected: Option<&Arc<Verified<Delegation>>>,
        known: &dyn Fn(DelegationDigest) -> Option<Arc<Verified<Delegation>>>,
    ) -> Result<Option<Self>, VerifyError> {
        let Some((count, reader)) = members(frame) else {
            return Ok(None);
        };
        if !(2..=RUN_PAYLOADS_MAX).contains(&count) || frame.len() > BATCH_MAX_BYTES {
            return Err(Reader::invalid(MARKER_BYTES, "size of a run").into());
        }
        let run = Self::read(reader, count, Recogniser { expected, known })?;
        Ok(Some(run))
    }

    fn read(
        mut reader: Reader<'_>,
        count: usize,
        recogniser: Recogniser<'_>,
    ) -> Result<Self, CborError> {
        let mut members = Vec::with_capacity(count);
        for _ in 0..count {
            let at = reader.at();
            reader.expect_array(MEMBER_ITEMS)?;
            let tx_id = reader.value()?;
            let sequence = reader.uint()?;
            let life = Life::decode_fields(&mut reader)?;
            let data: Data = reader.value()?;
            if data.chunk().is_some() {
                return Err(Reader::invalid(at, "transaction in a run: it is a chunk"));
            }
            members.push((tx_id, sequence, life, data));
        }
        let relay: RelayFields = reader.value()?;
        let at = reader.at();
        let delegation = DelegationRef::read(&mut reader, Some(recogniser))?;
        if delegation.delegation().is_none() {
            return Err(Reader::invalid(at, "delegation of a run: it is not inline"));
        }
        let signature = reader.value()?;
        reader.finish()?;
        let digest = delegation.digest();
        let payloads = members.into_iter().map(|(tx_id, sequence, life, data)| {
            let terms = Terms {
                destination: relay.next_hop,
                tx_id,
                sequence,
                life,
            };
            let proof = |delegation| Proof {
                delegation,
                life,
                signature: ProofSignature::Sibling,
            };
            Payload::of(Parts {
                transaction: Transaction::of(terms, data, proof(delegation.clone())),
                relay,
                hop: proof(DelegationRef::Digest(digest)),
            })
        });
        Ok(Self {
            payloads: payloads.collect(),
            relay,
            delegation,
            signature,
        })
    }

    /// Its payloads, for the checks that need no signature.
    pub fn payloads(&self) -> &[Payload] {
        &self.payloads
    }

    /// Checks the signature and the delegation once, and the lifetime of each transaction. Returns a result for each.
    pub fn verify(self, context: &VerifyContext) -> Vec<Result<Verified<Payload>, VerifyError>> {
        let run = self.hash();
        let signer = run.check_signer(&Strict, context);
        run.finish(signer, context)
    }

    pub(super) fn hash(self) -> HashedRun {
        let hash = |payload: &Payload| {
            let transcript = payload
                .transaction()
                .transcript(self.delegation.delegation()?);
            let digest = transcript.digest();
            Some((transcript.stream(), digest, payload.pair(digest)))
        };
        let hashed = Vec::from_iter(self.payloads.iter().map_while(hash));
        HashedRun {
            pairs: hashed.iter().map(|(.., pair)| pair.hash).collect(),
            hashed,
            run: self,
        }
    }
}

/// The verified delegation that has signed a run, or the refusal of all its transactions.
pub(super) type RunSigner = Result<Arc<Verified<Delegation>>, VerifyError>;

/// A run with the hashes of its transactions. There are none without its delegation.
pub(super) struct HashedRun {
    run: Run,
    hashed: Vec<(StreamKey, TransactionDigest, Pair)>,
    pairs: Vec<Hash>,
}

impl HashedRun {
    /// Checks the lifetime of each transaction. `signer` is the result of [`check_signer`](Self::check_signer).
    pub(super) fn finish(
        self,
        signer: RunSigner,
        context: &VerifyContext,
    ) -> Vec<Result<Verified<Payload>, VerifyError>> {
        let role = Role::Hop;
        let Self {
            run: frame,
            hashed,
            pairs,
        } = self;
        let signer = match signer {
            Ok(signer) => signer,
            Err(error) => return vec![Err(error); frame.payloads.len()],
        };
        let known = DelegationRef::Known(Arc::clone(&signer));
        let run = Arc::new(SignedRun {
            stored: stored_run(&signer, &frame.relay, &frame.signature, &pairs),
            signer,
            signature: frame.signature,
            pairs,
        });
        let members = frame.payloads.into_iter().zip(hashed).enumerate();
        let verified = members.map(|(index, (mut payload, (stream, digest, pair)))| {
            payload.parts.transaction.proof_mut().signature = ProofSignature::Member(Member {
                run: Arc::clone(&run),
                index,
                hop_leaf: pair.second_leaf,
            });
            Verified::verify_by(payload, |payload| {
                // Both proofs have this lifetime, and the root covers their statements.
                let hop = payload.hop_proof();
                let signer = hop.check(&known, &Strict, role, context, |_| true)?;
                Ok(PayloadFacts::direct(stream, digest, signer))
            })
        });
        verified.collect()
    }

    /// Checks the signature and the delegation.
    pub(super) fn check_signer(
        &self,
        verifier: &impl Verifier,
        context: &VerifyContext,
    ) -> RunSigner {
        let role = Role::Hop;
        let named = &self.run.delegation;
        let digest = named.digest();
        let unknown = VerifyError::UnknownDelegation { role, digest };
        let delegation = named.delegation().ok_or(unknown)?;
        let refuse = |error| VerifyError::Delegation { role, error };
        delegation.check_live(context).map_err(refuse)?;
        if !verifier.verify_single(delegation, &signed_hash(&self.pairs), &self.run.signature) {
            let did = delegation.did();
            return Err(VerifyError::BadSignature { role, did });
        }
        match named {
            DelegationRef::Known(known) => Ok(Arc::clone(known)),
            _ => Ok(Arc::new(
                delegation.clone().verify(context).map_err(refuse)?,
            )),
        }
    }
}

impl Payload {
    /// The statements of the origin and of the hop, as siblings in a run.
    pub(super) fn pair(&self, digest: TransactionDigest) -> Pair {
        Pair::of(&self.origin_statement(digest), &self.hop_statement(digest))
    }
}

/// What the transactions of a verified run frame share.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SignedRun {
    signer: Arc<Verified<Delegation>>,
    signature: Signature,
    /// The parent of each transaction's two leaves.
    pairs: Vec<Hash>,
    /// Its form in a receive queue.
    pub(super) stored: Bytes,
}

/// A transaction's position in a verified run frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) run: Arc<SignedRun>,
    pub(super) index: usize,
    pub(super) hop_leaf: Hash,
}

impl Member {
    /// Derives its path, which takes a hash for each transaction of the run.
    pub(super) fn share(&self) -> RunSignature {
        let run = &self.run;
        RunSignature::derive(&run.pairs, self.index, self.hop_leaf, run.signature)
    }
}

/// The signed header of a transaction in a run frame, which is encoded only if a fork needs it.
#[derive(Debug, Clone)]
pub struct RunHeader {
    transcript: Transcript,
    life: Life,
    member: Member,
}

impl RunHeader {
    /// `None` unless the payload came in a run frame.
    pub(crate) fn of(payload: &Verified<Payload>) -> Option<Box<Self>> {
        let transaction = payload.transaction();
        let ProofSignature::Member(member) = &transaction.proof().signature else {
            return None;
        };
        Some(Box::new(Self {
            transcript: transaction.transcript(payload.origin_delegation()),
            life: transaction.proof().life,
            member: member.clone(),
        }))
    }

    /// The encoding of its [`SignedHeader`](super::SignedHeader).
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let signer = &self.member.run.signer;
        let proof = Proof {
            delegation: DelegationRef::Digest(signer.digest()),
            life: self.life,
            signature: ProofSignature::Member(self.member.clone()),
        };
        let mut writer = Writer::new();
        self.transcript.write_header(&mut writer, signer, &proof);
        writer.into_bytes()
    }
}
