//! A session's numbers, and the frames that wait to be written. One lock covers both, so that no frame mentions an
//! export after the frame that releases it.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use overlane_core::wire::cbor::Writer;
use overlane_runtime::refs::{Answer, Call, Ref, RefId, RefState, Reply, TakenBack};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::AbortHandle;

use super::error::SessionError;
use crate::api::names::FaultName;

/// The most handles that a session holds. Each mention of an object is one.
const HANDLES_MAX: usize = 65_536;

/// A client that leaves more than this unread loses its session.
const UNREAD_MAX_BYTES: usize = 128 * 1024 * 1024;

type Slots = Vec<Result<Ref, TakenBack>>;

pub(super) struct Handle {
    pub(super) reference: Ref,
    /// Dropping it ends the requests that wait for the object's loss, which would keep the object held.
    pub(super) watchers: Option<watch::Sender<()>>,
}

/// One of the client's objects. The session has no handle of it, so the node frees it with its last holder.
#[derive(Default)]
pub(super) struct Export {
    pub(super) reference: Option<RefId>,
    pub(super) is_published: bool,
    /// How often the client has mentioned it. A release has this count, because it may cross a further mention.
    pub(super) mentions: u64,
    /// The services and the requests in progress that use it.
    pub(super) uses: usize,
    /// Whether a method has returned it.
    pub(super) is_returned: bool,
    /// An object that has got it as an argument. The session's own objects take precedence.
    passed_to: Option<RefId>,
}

/// Decides which of the client's own objects a result gives as handles.
pub(super) enum Origin {
    Redeem,
    Call {
        target: RefId,
        was_own: bool,
        arguments: Vec<u64>,
    },
    Other,
}

/// A call that the client has been given.
pub(super) struct Incoming {
    pub(super) object: u64,
    /// Sending `None` fails the call with `refs/service_ended`. Dropping the sender leaves it to the next publisher.
    pub(super) answer: Option<oneshot::Sender<Option<Answer>>>,
}

#[derive(Default)]
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
    pub(super) is_closed: bool,
    pub(super) changed: Arc<Notify>,
    pub(super) overflowed: Arc<Notify>,
}

impl Output {
    /// Queues `[kind, id, …]`, where `write` adds as many items as `fields` says.
    pub(super) fn push(
        &mut self,
        kind: &str,
        id: u64,
        fields: usize,
        write: impl FnOnce(&mut Writer) -> &mut Writer,
    ) {
        if self.is_closed {
            return;
        }
        let mut frame = Writer::new();
        write(frame.array(2 + fields).text(kind).uint(id));
        let frame = frame.as_bytes();
        match u32::try_from(frame.len()) {
            Ok(length) if self.bytes.len() + frame.len() <= UNREAD_MAX_BYTES => {
                self.bytes.extend_from_slice(&length.to_be_bytes());
                self.bytes.extend_from_slice(frame);
            }
            _ => {
                (self.bytes, self.is_closed) = (Vec::new(), true);
                self.overflowed.notify_one();
            }
        }
        self.changed.notify_one();
    }

    pub(super) fn push_error(&mut self, id: u64, error: &SessionError) {
        let fault = serde_json::to_value(FaultName::from(error.fault)).unwrap_or_default();
        let fault = fault.as_str().unwrap_or_default();
        self.push("error", id, 3, |frame| {
            frame.text(error.code).text(fault).text(&error.message)
        });
    }
}

#[derive(Default)]
pub(super) struct Tables {
    pub(super) handles: HashMap<u64, Handle>,
    pub(super) exports: HashMap<u64, Export>,
    pub(super) export_numbers: HashMap<RefId, u64>,
    pub(super) incoming: HashMap<u64, Incoming>,
    pub(super) requests: HashMap<u64, AbortHandle>,
    pub(super) output: Output,
    pub(super) has_ended: bool,
    last_number: u64,
    /// Identities are keyed hashes, so that they say nothing about other sessions' objects.
    identities: RandomState,
}

struct Mention {
    number: u64,
    identity: u64,
}

impl Tables {
    pub(super) fn reference(&self, handle: u64) -> Result<Ref, SessionError> {
        self.handles
            .get(&handle)
            .map(|handle| handle.reference.clone())
            .ok_or_else(SessionError::not_held)
    }

    /// Records where a call takes the client's objects.
    pub(super) fn note_call(&mut self, target: RefId, arguments: Vec<u64>) -> Origin {
        let is_own = |object| self.export_numbers.contains_key(&object);
        for number in &arguments {
            if let Some(export) = self.exports.get_mut(number)
                && !export.passed_to.is_some_and(is_own)
            {
                export.passed_to = Some(target);
            }
        }
        Origin::Call {
            target,
            was_own: is_own(target),
            arguments,
        }
    }

    fn is_own(&self, object: RefId) -> bool {
        self.export_numbers.contains_key(&object)
    }

    pub(super) fn reply(&mut self, id: u64, origin: &Origin, outcome: Result<Reply, SessionError>) {
        if self.has_ended {
            return;
        }
        let holds = |tables: &Self, number| match origin {
            // A ticket gives a handle even to its publisher.
            Origin::Redeem => true,
            // The target may have been freed since the call, or published only after it.
            Origin::Call {
                target,
                was_own,
                arguments,
            } => {
                let is_returned = tables
                    .exports
                    .get(&number)
                    .is_some_and(|own| own.is_returned);
                is_returned && !arguments.contains(&number) && (*was_own || tables.is_own(*target))
            }
            Origin::Other => false,
        };
        match outcome.and_then(|reply| Ok((reply.bytes, self.mention(reply.refs, holds)?))) {
            Ok((body, slots)) => self.output.push("result", id, 2, |frame| {
                write_slots(frame.bytes(&body), &slots)
            }),
            Err(error) => self.output.push_error(id, &error),
        }
    }

    /// Passes a call to the client, and returns its number.
    pub(super) fn deliver(&mut self, call: Call, incoming: Incoming) -> Result<u64, SessionError> {
        let holds = |tables: &Self, number| {
            let callback = tables.exports.get(&number).filter(|own| !own.is_returned);
            let holder = callback.and_then(|own| own.passed_to);
            call.from.is_none() && holder.is_some_and(|holder| tables.is_own(holder))
        };
        let slots = self.mention(call.refs, holds)?;
        let id = self.next_number();
        self.output.push("call", id, 6, |frame| {
            write_slots(frame.uint(incoming.object).bytes(&call.bytes), &slots);
            match call.from {
                Some(caller) => frame.text(&caller.to_string()),
                None => frame.null(),
            };
            frame.text(&call.key).boolean(call.again)
        });
        self.incoming.insert(id, incoming);
        Ok(id)
    }

    /// `holds` says whether the client gets a handle of one of its own exports.
    fn mention(
        &mut self,
        slots: Slots,
        holds: impl Fn(&Self, u64) -> bool,
    ) -> Result<Vec<Mention>, SessionError> {
        if self.handles.len() + slots.len() > HANDLES_MAX {
            let message = format!(
                "the program holds too many objects (limit {HANDLES_MAX}): it must release some"
            );
            return Err(SessionError::limit("refs/table_full", message));
        }
        let mention = |slot: Result<Ref, TakenBack>| {
            let Ok(reference) = slot else {
                return Mention {
                    number: 0,
                    identity: 0,
                };
            };
            let weak = reference.id();
            let own = self
                .export_numbers
                .get(&weak)
                .copied()
                .filter(|&own| !holds(self, own) && reference.state() == RefState::Live);
            let number = own.unwrap_or_else(|| {
                let number = self.next_number();
                self.handles.insert(
                    number,
                    Handle {
                        reference,
                        watchers: None,
                    },
                );
                number
            });
            Mention {
                number,
                identity: self.identities.hash_one(weak),
            }
        };
        Ok(slots.into_iter().map(mention).collect())
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 2;
        self.last_number
    }
}

fn write_slots<'w>(frame: &'w mut Writer, slots: &[Mention]) -> &'w mut Writer {
    slots.iter().fold(frame.array(slots.len()), |frame, slot| {
        frame.array(2).uint(slot.number).uint(slot.identity)
    })
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn unread_frames_are_bounded() {
        let mut output = Output {
            bytes: vec![0; UNREAD_MAX_BYTES],
            ..Output::default()
        };
        output.push("abandoned", 2, 0, |frame| frame);
        output.push("abandoned", 4, 0, |frame| frame);
        assert!(output.bytes.is_empty() && output.overflowed.notified().now_or_never().is_some());
    }

    #[tokio::test]
    async fn handles_are_bounded() {
        let (node, mut tables) = (
            overlane_runtime::testing::node().await.unwrap(),
            Tables::default(),
        );
        let object = node
            .refs()
            .export(|_: Call| async { Answer::bytes("") })
            .await
            .unwrap();
        assert!(
            tables
                .mention(vec![Ok(object.clone()); HANDLES_MAX], |_, _| false)
                .is_ok()
        );
        assert_eq!(
            tables
                .mention(vec![Ok(object.clone())], |_, _| false)
                .err()
                .unwrap()
                .code,
            "refs/table_full"
        );
        tables.handles.remove(&2);
        assert!(tables.mention(vec![Ok(object)], |_, _| false).is_ok());
        node.shutdown().await;
    }
}
