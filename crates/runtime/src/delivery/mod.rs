//! Durable delivery: what the outbox accepts reaches the receiving program once and in order.
//!
//! Send with [`Node::message`](crate::Node::message) and receive with
//! [`Node::receiver`](crate::Node::receiver). A received message stays in the queue until it is
//! [acknowledged](Received::ack), so it comes again after a crash. Side effects are exactly-once if
//! the program commits them together with the message's id.

// This comes first, so that the page of `Node` has the queues before the applications.
mod of_node;

mod apps;
mod backlog;
mod client;
mod destination;
mod fanout;
mod handover;
mod jobs;
mod leasing;
mod ordered_permits;
mod outbox;
mod queue;
mod receiver;
mod request;
#[cfg(feature = "postgres")]
mod sql;
mod sql_status;
mod turns;
mod worker;

pub use apps::{APP_TOKEN_PREFIX, AppHandle, Apps};
pub(crate) use client::QueueClient;
pub use destination::Destination;
pub(crate) use destination::Recipient;
pub use fanout::Fanout;
pub(crate) use handover::HandOver;
pub use outbox::{Outbox, SendHandle};
#[doc(hidden)]
pub use overlane_delivery::AppReset;
pub use overlane_delivery::to_json;
pub use overlane_delivery::{
    APP_SENDERS_MAX, APPS_MAX, App, AppCounters, AppDepth, AppStats, BACKLOG_FULL, BATCH_MAX,
    BATCH_MAX_BYTES, BEHIND_SHARED, BODY_MAX_BYTES, CONVERSATIONS_MAX, Carrier, Changes,
    DELAY_MAX_MS, DeliveryError, Depth, DestinationStats, Disposition, Filter, Grant, Hold,
    KEY_MAX_BYTES, LEASES_MAX, LeaseToken, MailInfo, MessageId, MessageInfo, Nack, NewMessage,
    Outlook, QueueCounters, QueueLimits, QueueStats, QueueStore, QueuedMessage, REASON_MAX_BYTES,
    REFUSED, REMEMBERED_MS, RETRIES_MAX, Row, SHARED_TOO_LARGE, SendState, SendStatus, Source,
    TTL_DEFAULT_MS, TTL_MAX_MS, Tally, Until, mark_restored,
};
pub use overlane_delivery::{Activity, ConsumerActivity, ConsumerId, RunningJob};
pub use overlane_delivery::{
    Audience, CALLS_MAX, FanoutStatus, HEADERS_MAX_BYTES, Headers, RECIPIENTS_MAX,
    REQUEST_TIMEOUT_MAX_MS, REQUESTS_MAX, Reply, RequestError, check_headers,
};
pub use overlane_delivery::{
    BacklogMessage, Excerpt, FAILURES_MAX, FailingMessage, LOST, LossStats, PipePosition, SkipStats,
};
pub use queue::ReceiveQueue;
pub use receiver::{Received, Receiver};
pub use request::{REQUEST_TIMEOUT_DEFAULT, RequestBuilder};
#[cfg(feature = "postgres")]
pub(crate) use sql::SqlBridge;
pub use sql_status::{SqlProblem, SqlStatus};
pub(crate) use turns::Turns;
pub use worker::{HandlerError, IntoReply, Worker, retry_on_error};

impl crate::NodeBuilder {
    /// Sets the store of the outbox and the receive queue. Without one, the node sends only single
    /// transactions and keeps received messages in memory.
    pub fn queue_store(mut self, store: impl QueueStore + 'static) -> Self {
        self.queue_store = Some(Box::new(store));
        self
    }

    /// Sets the budgets of both queues, and when a failing message is retried or parked.
    pub fn queue_limits(mut self, limits: QueueLimits) -> Self {
        self.setup.queue_limits = limits;
        self
    }
}
