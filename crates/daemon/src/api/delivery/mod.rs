//! The routes of the outbox and the receive queue, and the types of their responses.
//!
//! Options are query parameters, so that the request body can be the message itself.

pub(super) mod activity;
pub(super) mod backlog;
pub(super) mod batch;
pub(super) mod consumers;
pub(super) mod fanout;
pub(super) mod headers;
mod input;
mod lines;
pub(super) mod outbox;
pub(super) mod queue;
pub(super) mod requests;
pub(super) mod settle;
mod types;
mod waiting;

pub use activity::{ConsumerReport, ConsumersReport, JobReport};
pub use backlog::{BacklogEntry, BacklogPage};
pub use input::parse_duration;
pub use types::{
    BatchAccepted, ConsumerOpened, ExcerptReport, MessageList, MessageStatus, OutboxList,
    OutboxTally, PendingMessage, ReceivedMessage, RecipientStatus, ReplyMessage, Settled,
};
