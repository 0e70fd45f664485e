//! Requests to the outbox and the receive queue, and receipts.

use std::ops::Range;

use bytes::Bytes;
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, StreamKey};
use overlane_delivery::{
    ConsumerId, DeliveryError, Disposition, MessageId, Request, RequestId, Response, SendState,
    Until,
};
use overlane_peer::Admission;
use overlane_peer::codes::TabError;
use overlane_storage_web::now;

use super::{Driver, Node, Reply};
use crate::error::{Error, Result};
use crate::link::platform::timeout;
use crate::stores::{CallId, Carrier, Input};

/// How long a receipt is awaited before it is requested again.
const RECEIPT_RETRY_MS: u64 = 2_000;

/// How often a receipt is requested. The destination may have forgotten the transaction.
const RECEIPT_TRIES: u32 = 15;

/// Names the requests whose response nobody awaits. Each is answered in the round that takes it.
const UNAWAITED: RequestId = RequestId(u64::MAX);

/// The caller of a request.
pub(super) struct Requester {
    reply: Reply<Result<Response, DeliveryError>>,
    /// The owner of the leases that the response brings.
    consumer: Option<ConsumerId>,
}

/// Posts a command to the driver when a call ends, however it ends.
struct OnEnd<'a, F: FnOnce(&mut Driver) + 'static>(&'a Node, Option<F>);

impl<F: FnOnce(&mut Driver) + 'static> Drop for OnEnd<'_, F> {
    fn drop(&mut self) {
        if let Some(command) = self.1.take() {
            self.0.shared.post(command);
        }
    }
}

impl Driver {
    /// Leases nothing more to the waiting consumers, which could not settle it while the node closes.
    pub(super) fn abandon_receives(&mut self) {
        for (&id, requester) in self.requests.iter() {
            if requester.consumer.is_some() {
                self.stores
                    .push(Input::Request(UNAWAITED, Request::Abandon(id)));
            }
        }
    }

    /// Answers a request. Messages that were leased for a caller who has gone return to the queue.
    pub(super) fn respond(&mut self, id: RequestId, response: Result<Response, DeliveryError>) {
        let Some(Requester { reply, consumer }) = self.requests.remove(&id) else {
            return;
        };
        if let (Err(Ok(Response::Messages(unread))), Some(_)) = (reply.send(response), consumer) {
            let ids = unread.iter().map(|it| it.id).collect();
            let request = Request::Settle(ids, Disposition::Unread, consumer);
            // The caller may have asked again already, and that request would skip these messages.
            self.stores.push_front(Input::Request(UNAWAITED, request));
        }
    }
}

impl Node {
    /// Dropping the future ends a request that only waits. Any other request still takes effect.
    pub(crate) async fn request(&self, request: Request, call: Option<CallId>) -> Result<Response> {
        let id = RequestId(self.shared.next_id());
        let consumer = match request {
            Request::Receive { consumer, .. } => Some(consumer),
            _ => None,
        };
        let abandon = move |driver: &mut Driver| {
            let request = Request::Abandon(id);
            driver.stores.push(Input::Request(UNAWAITED, request));
        };
        let mut on_end = OnEnd(self, Some(abandon));
        let response = self.ask(move |driver, reply| {
            driver.requests.insert(id, Requester { reply, consumer });
            let input = Input::Request(id, request).once(call, Carrier::Queues(id));
            driver.stores.push(input);
        });
        let response = response.await;
        on_end.1 = None;
        Ok(response??)
    }

    /// Parts of a large leased message, read in a later task of the page. `None` if it was acknowledged meanwhile.
    pub(crate) async fn read_parts(
        &self,
        id: MessageId,
        parts: Range<u64>,
    ) -> Result<Option<Vec<Bytes>>> {
        let parts = self.ask(move |driver, reply: Reply<Result<_>>| {
            let _ = reply.send(parts.map(|it| driver.stores.read_part(id, it)).collect());
        });
        parts.await?
    }

    /// The destination's signed receipt for a message that travelled alone, encoded. Waits for the delivery.
    pub(crate) async fn receipt(&self, id: MessageId) -> Result<Vec<u8>> {
        let none = |cause: &str| {
            let message = format_args!("there is no receipt for message {id}: {cause}");
            Error::of(TabError::NoReceipt, message)
        };
        let status = match self
            .request(Request::Status(id, Until::Final), None)
            .await?
        {
            Response::Statuses(mut statuses) => statuses.pop(),
            _ => None,
        };
        let status = status.ok_or_else(Error::closed)?;
        if status.state != SendState::Delivered {
            return Err(none(&format!("its state is {}", status.state)));
        }
        let carrier = status.carrier;
        let carrier = carrier.ok_or_else(|| none("it was not sent in a transaction of its own"))?;
        let of = Admission {
            stream: StreamKey {
                network: self.identity().network,
                origin: self.identity().key().did(),
                destination: status.to,
                class: Class::Application,
            },
            sequence: carrier.sequence,
            digest: carrier.digest,
        };
        let give_up = move |driver: &mut Driver| {
            driver.receipts.retain(|it| !it.1.is_canceled());
            if driver.receipts.iter().all(|it| it.0 != of) {
                driver.host.peer_mut().give_up_receipt(&of);
            }
        };
        let _on_end = OnEnd(self, Some(give_up));
        for _ in 0..RECEIPT_TRIES {
            let asked = self.ask(move |driver, reply| {
                driver.receipts.push((of, reply));
                // If too many are awaited, a later try asks.
                let _ = driver.host.peer_mut().ask_receipt(of, now());
            });
            if let Some(receipt) = timeout(RECEIPT_RETRY_MS, asked).await {
                return Ok(to_vec(&**receipt?));
            }
        }
        Err(none("its destination is offline, or has forgotten it"))
    }
}
