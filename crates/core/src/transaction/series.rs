//! Verifies consecutive frames without hashing again what they share: a delegation, and most of the path of a run.
//!
//! Invariant (transparent cache): a series changes no verdict. It reuses a result only for equal bytes.

use std::cell::Cell;
use std::sync::Arc;

use ed25519_dalek::VerifyingKey;

use super::{Payload, VerifyError};
use crate::identity::{
    Delegation, DelegationDigest, KeyTable, Signature, Strict, Verified, Verifier, VerifyContext,
};
use crate::wire::bounds::RUN_DEPTH_MAX;

type Hash = [u8; 32];

/// The results for the previous frame that the next one may reuse.
#[derive(Debug, Default)]
pub struct Series {
    /// The delegation that the next frame probably has. The caller sets it.
    pub expected: Option<Arc<Verified<Delegation>>>,
    /// The latest inner node at each level. Neighbours in a run share all but two on average.
    nodes: [Cell<Option<InnerNode>>; RUN_DEPTH_MAX],
}

#[derive(Debug, Clone, Copy)]
struct InnerNode {
    children: [Hash; 2],
    hash: Hash,
}

impl Series {
    /// The same as [`Payload::from_frame_knowing`].
    pub fn read(
        &self,
        frame: &[u8],
        known: &dyn Fn(DelegationDigest) -> Option<Arc<Verified<Delegation>>>,
    ) -> Result<Payload, VerifyError> {
        Payload::from_frame_expecting(frame, self.expected.as_ref(), known)
    }

    /// The same as [`Payload::verify`].
    pub fn verify(
        &self,
        payload: Payload,
        context: &VerifyContext,
    ) -> Result<Verified<Payload>, VerifyError> {
        Verified::verify_by(payload, |payload| payload.check_by(self, context))
    }
}

impl Verifier for Series {
    fn verify(&self, key: &VerifyingKey, message: &[u8], signature: &Signature) -> bool {
        Strict.verify(key, message, signature)
    }

    fn verify_often(
        &self,
        key: (&VerifyingKey, &KeyTable),
        message: &[u8],
        signature: &Signature,
    ) -> bool {
        Strict.verify_often(key, message, signature)
    }

    fn parent(&self, level: usize, children: [Hash; 2]) -> Hash {
        let latest = self.nodes.get(level);
        if let Some(node) = latest.and_then(Cell::get)
            && node.children == children
        {
            return node.hash;
        }
        let hash = Strict.parent(level, children);
        if let Some(latest) = latest {
            latest.set(Some(InnerNode { children, hash }));
        }
        hash
    }
}
