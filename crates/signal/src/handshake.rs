//! Signing and verifying the offer and the answer of a link.
//!
//! Invariant: every description that is signed here states this node's protocol, and none of another protocol is verified.

use overlane_core::identity::{Life, Signer, Verified, VerifyContext};
use overlane_core::overlay::Credential;
use overlane_core::ring::{RingAnswer, RingError};
use overlane_core::signal::{Answer, Offer, SIGNAL_TTL_DEFAULT_MS};
use overlane_core::{Coded, Did};

use super::credential::attach;
use super::error::LinkError;
use crate::protocol;
use crate::registry::HandshakeError;
use crate::rule::Mark;

/// This node's side of one step of a handshake.
#[derive(Debug)]
pub struct Signing {
    /// The current delegatee.
    pub signer: Signer,
    /// Unix time.
    pub now_ms: u64,
}

impl Signing {
    /// Signs an offer. Its mark decides between competing links.
    pub fn offer(
        &self,
        sdp: String,
        credential: Option<Credential>,
        nonce: [u8; 32],
    ) -> Result<(Offer, Mark), LinkError> {
        let sdp = attach(protocol::announce(&sdp), credential);
        let offer = Offer::sign(sdp, nonce, self.life(), &self.signer)?;
        let mark = Mark {
            offerer: self.signer.did(),
            issued_ms: self.now_ms,
            nonce,
        };
        Ok((offer, mark))
    }

    /// Signs the answer to `offer`.
    pub fn answer(
        &self,
        offer: &Verified<Offer>,
        sdp: String,
        credential: Option<Credential>,
        nonce: [u8; 32],
    ) -> Result<Answer, LinkError> {
        let sdp = attach(protocol::announce(&sdp), credential);
        Ok(Answer::sign(
            offer.digest(),
            sdp,
            nonce,
            self.life(),
            &self.signer,
        )?)
    }

    /// Verifies another node's offer, which must be signed by `from` if that is given.
    pub fn verify_offer(
        &self,
        bytes: &[u8],
        from: Option<Did>,
    ) -> Result<Verified<Offer>, LinkError> {
        let offer = Offer::from_bytes(bytes)?.verify(&self.context())?;
        self.check_signer(from, offer.signer())?;
        self.check_protocol(offer.signer(), offer.sdp())?;
        Ok(offer)
    }

    /// Verifies the answer to this node's `offer`, which must be signed by `from` if that is given.
    pub fn verify_answer(
        &self,
        bytes: &[u8],
        offer: &Offer,
        from: Option<Did>,
    ) -> Result<Verified<Answer>, LinkError> {
        let answer = Answer::from_bytes(bytes)?.verify(offer.digest(), &self.context())?;
        self.check_signer(from, answer.signer())?;
        self.check_protocol(answer.signer(), answer.sdp())?;
        Ok(answer)
    }

    fn check_signer(&self, wanted: Option<Did>, found: Did) -> Result<(), LinkError> {
        match wanted {
            _ if found == self.signer.did() => Err(LinkError::Itself),
            Some(wanted) if wanted != found => Err(LinkError::OtherSigner { wanted, found }),
            _ => Ok(()),
        }
    }

    fn check_protocol(&self, peer: Did, sdp: &str) -> Result<(), LinkError> {
        match protocol::number(sdp) {
            protocol::NUMBER => Ok(()),
            number => Err(LinkError::OtherProtocol {
                own: self.signer.did(),
                peer,
                protocol: number,
                release: protocol::release(sdp),
            }),
        }
    }

    fn context(&self) -> VerifyContext {
        VerifyContext {
            network: self.signer.network(),
            now_ms: self.now_ms,
        }
    }

    fn life(&self) -> Life {
        Life {
            issued_ms: self.now_ms,
            ttl_ms: SIGNAL_TTL_DEFAULT_MS,
        }
    }
}

/// The mark of another node's offer.
pub fn mark(offer: &Verified<Offer>) -> Mark {
    Mark {
        offerer: offer.signer(),
        issued_ms: offer.life().issued_ms,
        nonce: *offer.nonce(),
    }
}

/// The unverified answer in the result of an `Ask::Offer` to `peer`.
pub fn overlay_answer(
    peer: Did,
    result: Result<RingAnswer, RingError>,
) -> Result<Vec<u8>, LinkError> {
    let crossed = HandshakeError::Crossed { peer };
    match result {
        Ok(RingAnswer::Answered(answer)) => Ok(answer),
        Err(RingError::Declined { code, .. }) if code == crossed.code() => Err(crossed.into()),
        Err(error) => Err(error.into()),
        Ok(_) => Err(LinkError::ShuttingDown),
    }
}
