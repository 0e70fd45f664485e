//! Sending and receiving.

use js_sys::Promise;
use overlane_delivery::{
    BATCH_MAX, ConsumerId, DELAY_MAX_MS, DeliveryError, Disposition, Filter, Nack, NewMessage,
    REQUEST_TIMEOUT_MAX_MS, Request, RequestError, Response, Until,
};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::future_to_promise;

use super::abort::abortable;
use super::args::Arg;
use super::{WebNode, values};
use crate::error::{Error, Result};
use crate::node::Draft;

/// The default number of messages in a batch or a listing.
const LIMIT_DEFAULT: usize = 256;

/// The most messages in a batch. They are all converted in one task.
const RECEIVE_MAX: usize = 1_024;

impl WebNode {
    /// Only the wait can be aborted: once messages are leased, they reach the caller.
    fn request(&self, draft: Result<impl Into<Draft>>, signal: JsValue) -> Promise {
        self.request_once(draft.map(Into::into), signal, JsValue::UNDEFINED)
    }

    fn request_once(&self, draft: Result<Draft>, signal: JsValue, call: JsValue) -> Promise {
        let call = Arg("call", call).optional(Arg::call_id);
        let node = self.node.clone();
        future_to_promise(async move {
            node.check_open()?;
            let request = abortable(signal.clone(), node.complete(draft?)).await?;
            let is_receive = matches!(request, Request::Receive { .. } | Request::Inspect { .. });
            let is_single = matches!(
                request,
                Request::Status(..) | Request::Cancel(_) | Request::Retry(_)
            );
            Ok(
                match abortable(signal, node.request(request, call?)).await? {
                    Response::Statuses(mut statuses) if is_single => {
                        values::send_status(statuses.pop().ok_or_else(Error::closed)?)
                    }
                    // Its consumer was closed.
                    Response::Done if is_receive => js_sys::Array::new().into(),
                    response => values::response(&node, response, is_receive).await?,
                },
            )
        })
    }
}

#[wasm_bindgen]
impl WebNode {
    /// Puts all of these messages in the outbox or none, and resolves once they are durable.
    pub fn send(&self, to: JsValue, messages: JsValue) -> Promise {
        self.send_once(JsValue::UNDEFINED, to, messages)
    }

    /// Like `send`, but a repeat of `call` only resolves to the ids of its messages.
    #[wasm_bindgen(js_name = sendOnce)]
    pub fn send_once(&self, call: JsValue, to: JsValue, messages: JsValue) -> Promise {
        let request = || {
            let to = Arg("to", to).peer()?;
            let messages = Arg("messages", messages).list(new_message)?;
            Ok(Draft::to(to, |to| Request::Send(to, messages)))
        };
        self.request_once(request(), JsValue::UNDEFINED, call)
    }

    /// Sends a request, whose `ttlMs` is its timeout, and resolves to the reply.
    pub fn ask(&self, to: JsValue, message: JsValue, signal: JsValue) -> Promise {
        let request = || {
            let to = Arg("to", to).peer()?;
            let mut message = new_message(&Arg("options", message))?;
            message.reports_unsent = true;
            if !(1..=REQUEST_TIMEOUT_MAX_MS).contains(&message.ttl_ms) {
                return Err(DeliveryError::from(RequestError::BadTimeout).into());
            }
            Ok(Draft::Addressed {
                to,
                timeout_ms: Some(message.ttl_ms),
                complete: Box::new(|to| Request::Call(to, message)),
            })
        };
        self.request(request(), signal)
    }

    /// Answers a request, and acknowledges it in the same commit.
    pub fn reply(&self, id: JsValue, message: JsValue) -> Promise {
        self.reply_once(JsValue::UNDEFINED, id, message)
    }

    /// Like `reply`, but a repeat of `call` only resolves to the id of the reply.
    #[wasm_bindgen(js_name = replyOnce)]
    pub fn reply_once(&self, call: JsValue, id: JsValue, message: JsValue) -> Promise {
        let request = || {
            let options = Arg("options", message);
            let mut reply = new_message(&options)?;
            if options.get("failed").optional(Arg::flag)? == Some(true) {
                let failure = NewMessage::failure(&String::from_utf8_lossy(&reply.body));
                let key = std::mem::replace(&mut reply, failure).key;
                reply.key = key;
            }
            Ok(Request::Reply(Arg("id", id).parsed()?, reply).into())
        };
        self.request_once(request(), JsValue::UNDEFINED, call)
    }

    /// The state of a sent message: `now`, once it is `settled`, or once it is `final`.
    #[wasm_bindgen(js_name = sendStatus)]
    pub fn send_status(&self, id: JsValue, until: JsValue, signal: JsValue) -> Promise {
        let request = || {
            let choices = [
                ("now", Until::Now),
                ("settled", Until::Settled),
                ("final", Until::Final),
            ];
            let until = Arg("until", until).choice(&choices)?;
            Ok(Request::Status(Arg("id", id).parsed()?, until))
        };
        self.request(request(), signal)
    }

    /// Stops retransmitting a message.
    pub fn cancel(&self, id: JsValue) -> Promise {
        let request = Arg("id", id).parsed().map(Request::Cancel);
        self.request(request, JsValue::UNDEFINED)
    }

    /// Cancels every pending message to a destination.
    #[wasm_bindgen(js_name = cancelAll)]
    pub fn cancel_all(&self, to: JsValue) -> Promise {
        let request = Arg("to", to)
            .peer()
            .map(|to| Draft::to(to, Request::CancelAll));
        self.request(request, JsValue::UNDEFINED)
    }

    /// Sends the body of an expired message as a new message.
    pub fn retry(&self, id: JsValue) -> Promise {
        let request = Arg("id", id).parsed().map(Request::Retry);
        self.request(request, JsValue::UNDEFINED)
    }

    /// Retries the expired messages to a destination.
    #[wasm_bindgen(js_name = retryAll)]
    pub fn retry_all(&self, to: JsValue, options: JsValue) -> Promise {
        let request = || {
            let unconfirmed = Arg("options", options).get("unconfirmed");
            let unconfirmed = unconfirmed.optional(Arg::flag)? == Some(true);
            Ok(Draft::to(Arg("to", to).peer()?, move |to| {
                Request::RetryAll { to, unconfirmed }
            }))
        };
        self.request(request(), JsValue::UNDEFINED)
    }

    /// Deletes the kept body of an expired or unconfirmed message.
    pub fn discard(&self, id: JsValue) -> Promise {
        let request = Arg("id", id).parsed().map(Request::Discard);
        self.request(request, JsValue::UNDEFINED)
    }

    /// Deletes all kept bodies for a destination.
    #[wasm_bindgen(js_name = discardAll)]
    pub fn discard_all(&self, to: JsValue) -> Promise {
        let request = Arg("to", to)
            .peer()
            .map(|to| Draft::to(to, Request::DiscardAll));
        self.request(request, JsValue::UNDEFINED)
    }

    /// Lists pending messages, or those that ended without delivery.
    pub fn outbox(&self, options: JsValue) -> Promise {
        let options = Arg("options", options);
        let request = || {
            let to = options.get("to").optional(Arg::peer)?;
            let failed = options.get("failed").optional(Arg::flag)? == Some(true);
            let after = options.get("after").optional(Arg::parsed)?;
            let limit = limit(&options, BATCH_MAX)?;
            Ok(Draft::selecting(to, move |to| Request::ListOutbox {
                to,
                failed,
                after,
                limit,
            }))
        };
        self.request(request(), JsValue::UNDEFINED)
    }

    /// The destination's signed receipt for a message that was sent `alone`.
    pub fn receipt(&self, id: JsValue, signal: JsValue) -> Promise {
        self.promise((Arg("id", id).parsed(), signal), async |node, id| {
            Ok(values::bytes(&node.receipt(id).await?))
        })
    }

    /// Leases the oldest messages to a consumer.
    pub fn receive(&self, options: JsValue, signal: JsValue) -> Promise {
        let options = Arg("options", options);
        let request = || {
            let consumer = ConsumerId(options.get("consumer").number()?);
            let limit = limit(&options, RECEIVE_MAX)?;
            let lease_ms = options.get("leaseMs").optional(positive)?;
            let wait = options.get("wait").optional(Arg::flag)? != Some(false);
            with_filter(&options, move |filter| Request::Receive {
                consumer,
                filter,
                limit,
                lease_ms,
                wait,
            })
        };
        self.request(request(), signal)
    }

    /// Acknowledges messages or returns them to the queue. Resolves to the ids that this did not apply to.
    pub fn settle(&self, ids: JsValue, how: JsValue, consumer: JsValue) -> Promise {
        let request = || {
            let how = Arg("how", how).choice(&[
                ("ack", Disposition::Ack),
                ("fail", Disposition::Fail),
                ("unread", Disposition::Unread),
                ("retry", Disposition::Retry),
            ])?;
            let consumer = Arg("consumer", consumer).optional(Arg::number)?;
            let ids = Arg("ids", ids).list(Arg::parsed)?;
            Ok(Request::Settle(ids, how, consumer.map(ConsumerId)))
        };
        self.request(request(), JsValue::UNDEFINED)
    }

    /// Returns leased messages for a retry. Resolves to the ids whose lease had ended.
    pub fn nack(&self, leases: JsValue, options: JsValue) -> Promise {
        let request = || {
            let (options, mut nack) = (Arg("options", options), Nack::default());
            nack.reason = options.get("reason").optional(Arg::text)?;
            nack.unread = options.get("unread").optional(Arg::flag)? == Some(true);
            nack.park = options.get("park").optional(Arg::flag)? == Some(true);
            nack.delay_ms = options.get("delayMs").optional(Arg::number)?;
            if nack.delay_ms > Some(DELAY_MAX_MS) {
                return Err(options.get("delayMs").expected("at most 30 days"));
            }
            Ok(Request::Nack(
                Arg("leases", leases).list(Arg::parsed)?,
                nack,
            ))
        };
        self.request(request(), JsValue::UNDEFINED)
    }

    /// Lets timed leases end this long from now. Resolves to the ids whose lease had ended.
    pub fn extend(&self, leases: JsValue, lease_ms: JsValue) -> Promise {
        let request = || {
            let leases = Arg("leases", leases).list(Arg::parsed)?;
            Ok(Request::Extend(
                leases,
                positive(&Arg("leaseMs", lease_ms))?,
            ))
        };
        self.request(request(), JsValue::UNDEFINED)
    }

    /// A received message with its body, in a list that is empty if it is not in the queue.
    pub fn inspect(&self, id: JsValue) -> Promise {
        let request = Arg("id", id).parsed();
        let request = request.map(|id| Request::Inspect { id, body: true });
        self.request(request, JsValue::UNDEFINED)
    }

    /// Ends a consumer's leases and its waiting `receive` calls.
    #[wasm_bindgen(js_name = closeConsumer)]
    pub fn close_consumer(&self, consumer: JsValue) -> Promise {
        let consumer = Arg("consumer", consumer).number().map(ConsumerId);
        self.request(consumer.map(Request::Close), JsValue::UNDEFINED)
    }

    /// Like `closeConsumer`, but counts no failure.
    #[wasm_bindgen(js_name = releaseConsumer)]
    pub fn release_consumer(&self, consumer: JsValue) -> Promise {
        let consumer = Arg("consumer", consumer).number().map(ConsumerId);
        self.request(consumer.map(Request::Release), JsValue::UNDEFINED)
    }

    /// Gives a consumer the leases that it had before. Resolves to the ids that others have taken.
    pub fn reclaim(&self, leases: JsValue, options: JsValue) -> Promise {
        let options = Arg("options", options);
        let request = || {
            Ok(Request::Reclaim {
                consumer: ConsumerId(options.get("consumer").number()?),
                leases: Arg("leases", leases).list(Arg::parsed)?,
                lease_ms: options.get("leaseMs").optional(Arg::number)?,
            })
        };
        self.request(request(), JsValue::UNDEFINED)
    }

    /// Resolves once the node has its names and has read its inbox, to `false` if no server is answering.
    pub fn ready(&self, signal: JsValue) -> Promise {
        let node = self.node.clone();
        future_to_promise(async move {
            node.check_open()?;
            Ok(abortable(signal, node.inbox_read()).await?.into())
        })
    }

    /// The time until the next retry that these options select, if there is one.
    #[wasm_bindgen(js_name = nextRetry)]
    pub fn next_retry(&self, options: JsValue) -> Promise {
        let request = with_filter(&Arg("options", options), |filter| {
            Request::Outlook(ConsumerId(0), filter)
        });
        self.request(request, JsValue::UNDEFINED)
    }

    /// Lists received messages, on request with their short bodies.
    #[wasm_bindgen(js_name = listQueue)]
    pub fn list_queue(&self, options: JsValue) -> Promise {
        let options = Arg("options", options);
        let request = || {
            let limit = limit(&options, BATCH_MAX)?;
            let parked = options.get("parked").optional(Arg::flag)? == Some(true);
            let bodies = options.get("bodies").optional(Arg::flag)?;
            with_filter(&options, move |filter| match bodies {
                Some(true) if parked => Request::PeekParked(filter, limit),
                Some(true) => Request::Peek(filter, limit),
                _ => Request::ListQueue {
                    filter,
                    parked,
                    limit,
                },
            })
        };
        self.request(request(), JsValue::UNDEFINED)
    }

    /// The depths of the outbox and the receive queue.
    pub fn stats(&self) -> Promise {
        self.request(Ok(Request::Stats), JsValue::UNDEFINED)
    }
}

fn new_message(arg: &Arg) -> Result<NewMessage> {
    let mut message = NewMessage::new(arg.get("body").bytes()?);
    if let Some(namespace) = arg.get("namespace").optional(Arg::text)? {
        message.namespace = namespace;
    }
    message.headers = (arg.get("headers").optional(Arg::texts)?).unwrap_or_default();
    message.key = arg.get("key").optional(Arg::text)?;
    message.file_name = arg.get("fileName").optional(Arg::text)?;
    message.ttl_ms = (arg.get("ttlMs").optional(Arg::number)?).unwrap_or(message.ttl_ms);
    message.alone = arg.get("alone").optional(Arg::flag)? == Some(true);
    Ok(message)
}

fn with_filter(options: &Arg, complete: impl FnOnce(Filter) -> Request + 'static) -> Result<Draft> {
    let mut filter = Filter::default();
    let from = options.get("from").optional(Arg::peer)?;
    filter.namespace = options.get("namespace").optional(Arg::text)?;
    filter.unordered = options.get("unordered").optional(Arg::flag)? == Some(true);
    filter.max_unacked = options.get("prefetch").optional(positive)?;
    Ok(Draft::selecting(from, |from| {
        filter.from = from;
        complete(filter)
    }))
}

fn positive<T: TryFrom<u64>>(arg: &Arg) -> Result<T> {
    match arg.number::<u64>()? {
        0 => Err(arg.expected("at least 1")),
        _ => arg.number(),
    }
}

fn limit(options: &Arg, most: usize) -> Result<usize> {
    let limit = options.get("limit").optional(Arg::number)?;
    Ok(limit.unwrap_or(LIMIT_DEFAULT).min(most))
}
