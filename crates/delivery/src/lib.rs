//! Message delivery from one program to another: a durable outbox and a durable receive queue.
//!
//! Replay admission lets one signed transaction through at most once. This layer sits above it and
//! retransmits until the destination has stored the message. [`Queues`] is a state machine over a
//! [`QueueStore`]: it reads no clock and opens no socket, and releases an [`Output`] only after the
//! commit that the output depends on.
//!
//! The messages of one sender to one destination form a *conversation* and have increasing
//! *offsets*. The destination commits bodies together with the next offset that it expects, so a
//! message enters its queue once and in order, however many transactions carried it.

mod accounts;
mod apps;
mod clock;
mod codec;
#[doc(hidden)]
pub mod codes;
mod error;
mod fanout;
mod features;
mod hint;
mod id;
mod label;
mod lease;
mod limits;
mod lineage;
mod machine;
mod message;
mod options;
mod outbox;
mod peers;
mod port;
#[doc(hidden)]
pub mod privacy;
mod queue;
mod repair;
mod request;
mod rows;
#[cfg(feature = "serde")]
mod serialise;
mod skip;
mod stats;
mod subscriptions;
mod verdict;
pub mod wire;

pub use apps::{
    APP_GROUPS_MAX, APP_SENDERS_MAX, APPS_MAX, App, AppCounters, AppDepth, AppRequest, AppStats,
    Grant, TokenHash, matches,
};
pub use error::{DeliveryError, RequestError};
pub use fanout::{Audience, FanoutAction, FanoutStatus};
#[doc(hidden)]
pub use features::{CARD_TTL_MS, card_features};
#[doc(hidden)]
pub use hint::Hint;
pub use id::MessageId;
pub use label::{Headers, check_headers};
pub use lease::{LeaseToken, Nack, Outlook};
pub use limits::*;
pub use machine::{Aside, Output, Queues, mark_restored};
pub use message::{
    Carrier, Filter, Hold, MailInfo, MessageInfo, NewMessage, QueuedMessage, REFUSED, Reply,
    SendState, SendStatus, Source,
};
pub use outbox::MailLoad;
pub use outbox::{BACKLOG_FULL, BEHIND_SHARED, HEADERS_DROPPED};
pub use outbox::{BacklogMessage, PipePosition};
pub use overlane_core::store::queue::{Changes, Flush, QueueStore, Row};
pub use port::{Action, Arrival, Input, Outcome, Route};
pub use queue::{Activity, Allowance, ConsumerActivity, RunningJob};
pub use repair::{QueueLosses, QueueRepair, repair};
pub use request::{ConsumerId, Disposition, Request, RequestId, Response, Tally, Until};
#[cfg(feature = "serde")]
pub use serialise::to_json;
pub use stats::{Depth, DestinationStats, QueueCounters, QueueStats, SkipStats};
pub use subscriptions::{
    Feed, FeedPost, Refill, SUBSCRIPTION_MAX_BYTES, SUBSCRIPTION_WINDOW, SUBSCRIPTIONS_MAX,
    SubscriptionRequest, SubscriptionSpec, SubscriptionState, SubscriptionTotals,
};
