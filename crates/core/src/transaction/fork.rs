//! Evidence that an origin signed two transactions with one sequence of one stream.
//!
//! With both headers, the evidence proves the fork by itself. If the accepted header is no longer
//! stored, the evidence has only its digest, and rests on the reporter's claim.

use super::error::{Role, VerifyError};
use super::header::{HeaderFacts, SignedHeader, check_once_signed};
use super::proof::{DelegationRef, Proof, ProofSignature};
use crate::fault::Coded;
use crate::identity::{Checked, Delegation, Life, Signature, Signer, Strict, Verified, sealed};
use crate::ids::{Did, StreamKey, TransactionDigest};
use crate::wire::cbor::{CborError, Decode, Encode, Reader, Writer};

/// The remaining record of the transaction that the window accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Accepted {
    /// Its header, signed by the origin.
    Header(Box<SignedHeader>),
    /// Only its digest, as claimed by the reporter.
    Digest(TransactionDigest),
}

impl Accepted {
    /// The digest of the accepted transaction.
    pub fn digest(&self) -> TransactionDigest {
        match self {
            Self::Header(header) => header.digest(),
            Self::Digest(digest) => *digest,
        }
    }
}

impl Encode for Accepted {
    fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Header(header) => writer.array(2).uint(0).value(&**header),
            Self::Digest(digest) => writer.array(2).uint(1).value(digest),
        };
    }
}

impl<'a> Decode<'a> for Accepted {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(2)?;
        let at = reader.at();
        match reader.uint()? {
            0 => reader.value().map(Box::new).map(Self::Header),
            1 => reader.value().map(Self::Digest),
            _ => Err(Reader::invalid(at, "accepted transaction")),
        }
    }
}

/// `[accepted, offered header, reporter's delegation, reported_ms, signature]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkEvidence {
    accepted: Accepted,
    offered: SignedHeader,
    reporter: Delegation,
    reported_ms: u64,
    signature: Signature,
}

/// The facts that verified evidence establishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fork {
    /// The stream that was forked.
    pub stream: StreamKey,
    /// The sequence signed twice.
    pub sequence: u64,
    /// The transaction the reporter had accepted.
    pub accepted: TransactionDigest,
    /// The transaction it was offered.
    pub offered: TransactionDigest,
    /// Whether both signed headers are included. If not, the accepted one is only the reporter's
    /// claim.
    pub both_signed: bool,
    /// The reporter, which is the stream's destination.
    pub reporter: Did,
    /// The time of the report, in Unix milliseconds on the reporter's clock.
    pub reported_ms: u64,
}

impl ForkEvidence {
    /// Signs a report that `offered` arrived with the sequence of `accepted`.
    pub fn report(
        accepted: Accepted,
        offered: SignedHeader,
        reporter: &Signer,
        reported_ms: u64,
    ) -> Self {
        let subject = Subject(&accepted, &offered);
        let life = instant(reported_ms);
        let statement = Proof::unsigned(reporter, life).statement(Role::Reporter, &subject);
        Self {
            accepted,
            offered,
            reporter: Delegation::clone(reporter.delegation()),
            reported_ms,
            signature: reporter.sign(&statement),
        }
    }

    /// Checks all signatures, and that together they show a fork. The check needs no other state,
    /// and works at any time.
    ///
    /// # Errors
    /// A signature is invalid, or the headers do not form a fork.
    pub fn verify(self) -> Result<Verified<Self>, ForkError> {
        Verified::verify(self, ())
    }

    fn check_reporter(&self) -> Result<(), VerifyError> {
        let role = Role::Reporter;
        let life = instant(self.reported_ms);
        check_once_signed(role, &self.reporter, life, 0)?;
        let proof = Proof {
            delegation: DelegationRef::Digest(self.reporter.digest()),
            life,
            signature: ProofSignature::Single(self.signature),
        };
        let subject = Subject(&self.accepted, &self.offered);
        proof.check_signature(&Strict, role, &subject, &self.reporter)
    }
}

fn instant(reported_ms: u64) -> Life {
    Life {
        issued_ms: reported_ms,
        ttl_ms: 0,
    }
}

impl sealed::Sealed for ForkEvidence {}

impl Checked for ForkEvidence {
    type Context<'c> = ();
    type Facts = Fork;
    type Error = ForkError;

    fn check(&self, (): ()) -> Result<Fork, ForkError> {
        self.check_reporter()?;
        let HeaderFacts { stream, digest } = self.offered.check(())?;
        let sequence = self.offered.sequence();
        let reporter = self.reporter.did();
        if (reporter, self.reporter.network()) != (stream.destination, stream.network) {
            return Err(ForkError::NotTheDestination { stream, reporter });
        }
        let both_signed = match &self.accepted {
            Accepted::Digest(_) => false,
            Accepted::Header(header) => {
                let accepted = header.check(())?.stream;
                if (accepted, header.sequence()) != (stream, sequence) {
                    return Err(ForkError::ApartStreams { stream, sequence });
                }
                true
            }
        };
        let accepted = self.accepted.digest();
        if accepted == digest {
            return Err(ForkError::SameTransaction { stream, sequence });
        }
        Ok(Fork {
            stream,
            sequence,
            accepted,
            offered: digest,
            both_signed,
            reporter,
            reported_ms: self.reported_ms,
        })
    }
}

/// Why evidence does not prove a fork.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error, Coded)]
pub enum ForkError {
    /// A signature in it does not verify.
    #[code(of = inner, PeerMisbehaved)]
    #[error(transparent)]
    Unverified(#[from] VerifyError),
    /// The fork evidence was not reported by the stream's destination.
    ///
    /// Only the destination has a replay window for the stream.
    #[code("fork/not_the_destination", PeerMisbehaved)]
    #[remedy(NOTHING)]
    #[error("{reporter} reported a fork of stream {stream} but is not its destination")]
    NotTheDestination {
        /// The stream.
        stream: StreamKey,
        /// The reporter.
        reporter: Did,
    },
    /// The evidence shows no fork: its two headers differ in stream or sequence number.
    #[code("fork/apart_streams", PeerMisbehaved)]
    #[remedy(NOTHING)]
    #[error("the accepted header does not belong to sequence {sequence} of stream {stream}")]
    ApartStreams {
        /// The offered header's stream.
        stream: StreamKey,
        /// The offered header's sequence.
        sequence: u64,
    },
    /// The evidence shows no fork: both headers describe the same transaction.
    #[code("fork/same_transaction", PeerMisbehaved)]
    #[remedy(NOTHING)]
    #[error(
        "sequence {sequence} of stream {stream} was signed only once: this is a replay, not a fork"
    )]
    SameTransaction {
        /// The stream.
        stream: StreamKey,
        /// The sequence.
        sequence: u64,
    },
}

impl Encode for ForkEvidence {
    fn encode(&self, writer: &mut Writer) {
        writer
            .array(5)
            .value(&self.accepted)
            .value(&self.offered)
            .value(&self.reporter)
            .value(&self.reported_ms)
            .value(&self.signature);
    }
}

impl<'a> Decode<'a> for ForkEvidence {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        reader.expect_array(5)?;
        Ok(Self {
            accepted: reader.value()?,
            offered: reader.value()?,
            reporter: reader.value()?,
            reported_ms: reader.value()?,
            signature: reader.value()?,
        })
    }
}

/// The content that a reporter signs.
struct Subject<'a>(&'a Accepted, &'a SignedHeader);

impl Encode for Subject<'_> {
    fn encode(&self, writer: &mut Writer) {
        let Self(accepted, offered) = self;
        writer.array(2).value(*accepted).value(*offered);
    }
}
