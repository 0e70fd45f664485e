//! What the daemon needs to serve the objects of another process.

use std::sync::Arc;

use bytes::Bytes;
use overlane_peer::refs::{Ask, AskOptions};
use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::{Outcome, Reason};

use super::{Answer, CallContext, Ref, RefId, ReferenceError};
use crate::Node;
use crate::runtime::Operation;

impl RefId {
    /// A new handle of one of `node`'s own objects, unless it has been freed. An id thus works as a weak reference.
    ///
    /// # Errors
    /// The node has no reference store, or has shut down.
    pub async fn upgrade(self, node: &Node) -> Result<Option<Ref>, ReferenceError> {
        let shared = Arc::clone(&node.parts().refs);
        node.update_references(move |references, _| match self.local {
            Local::Object(object) if self.generation == shared.generation() => references
                .reacquire(object)
                .map(|handle| shared.hand(handle)),
            _ => None,
        })
        .await
    }
}

impl Answer {
    /// The answer for an encoded result, in which an empty body with one reference stands for that object.
    #[doc(hidden)]
    pub fn typed(body: Bytes, refs: Vec<Ref>) -> Self {
        let object = match refs.as_slice() {
            [only] if body.is_empty() => only.object(),
            _ => None,
        };
        object.map_or_else(|| Self::Data(body, refs), Self::Reference)
    }
}

impl CallContext {
    /// Fails the call as if its object were lost. The handler's own answer is then ignored.
    #[doc(hidden)]
    pub async fn fail(&self, node: &Node, reason: Reason, text: &str) {
        let outcome = Outcome::Broken {
            reason,
            error: text.as_bytes().into(),
        };
        let answer = Operation::Ask(
            Ask::Answer {
                call: self.id(),
                outcome,
            },
            AskOptions::default(),
        );
        // A node that has shut down fails the call at its next start.
        let _ = node.parts().refs.submit(answer, None, Vec::new()).await;
    }
}
