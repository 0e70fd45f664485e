//! What programs ask of the queues.

use overlane_core::Did;

use crate::{
    Filter, LeaseToken, MessageId, Nack, NewMessage, Outlook, QueueStats, QueuedMessage, SendStatus,
};

/// Names a request until it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Names the owner of leases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConsumerId(pub u64);

/// When a status query is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// At once.
    Now,
    /// When the first attempt is over: the message is final, held, or waiting for a known reason.
    Settled,
    /// When the message has a final state.
    Final,
}

/// What a consumer did with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Disposition {
    /// It is processed: delete it. Also deletes a parked message.
    Ack,
    /// Processing failed: redeliver it with backoff, or park it if it has reached a limit of failures. A request fails
    /// at once.
    Fail,
    /// It was not looked at: redeliver it without counting the attempt.
    Unread,
    /// Return a parked message to the queue, or end the wait for a retry.
    Retry,
}

/// A request. Each gets exactly one response, after the commit that it depends on.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Request {
    /// Accept all of these messages to one destination, or none. Answered with `Statuses`.
    Send(Did, Vec<NewMessage>),
    /// Accept one message for every recipient, or for none. Answered with `Fanout`.
    SendMany(crate::Audience, NewMessage),
    /// Query, cancel or retry the messages of a `SendMany`. Answered with `Fanout`.
    Fanout(MessageId, crate::FanoutAction),
    /// Send a request, whose time to live is its timeout. Answered with `Reply`.
    Call(Did, NewMessage),
    /// Answer a request with this message's body, headers and key, and acknowledge the request in the
    /// same commit. Answered with `Statuses`.
    Reply(MessageId, NewMessage),
    /// Delete a request, and tell its sender that it has no consumer. Answered with `Statuses`.
    Decline(MessageId),
    /// Query a sent message. Answered with `Statuses`.
    Status(MessageId, Until),
    /// Query a batch. Answered with `Statuses`, which has its last queued message, or else the last
    /// held one, or else the first that failed, or else the last.
    Summary(Vec<MessageId>),
    /// Stop retransmitting a message. Answered with `Statuses`.
    Cancel(MessageId),
    /// Cancel every pending message to a destination. Answered with `Tally`.
    CancelAll(Did),
    /// Send the body of an expired or unconfirmed message as a new message. Answered with
    /// `Statuses`, which has the new one.
    Retry(MessageId),
    /// Retry a destination's expired messages, in their order. Answered with `Tally`.
    RetryAll {
        /// The destination.
        to: Did,
        /// Also retry messages that may have arrived, and so may arrive twice.
        unconfirmed: bool,
    },
    /// Delete the kept body of an expired or unconfirmed message, or those of a `SendMany`. Answered with `Tally`.
    Discard(MessageId),
    /// Delete all kept bodies for a destination, and end the warnings about its messages. Answered with `Tally`.
    DiscardAll(Did),
    /// List sent messages by id. Answered with `Statuses`.
    ListOutbox {
        /// Only those to this destination.
        to: Option<Did>,
        /// List those that ended without delivery instead of the pending ones.
        failed: bool,
        /// Continue after this message.
        after: Option<MessageId>,
        /// The most to list.
        limit: usize,
    },
    /// Lease the oldest matching messages. Answered with `Messages`.
    Receive {
        /// The owner of the leases.
        consumer: ConsumerId,
        /// Which messages.
        filter: Filter,
        /// The most to lease.
        limit: usize,
        /// How long the leases last. Without it they last until [`Request::Close`].
        lease_ms: Option<u64>,
        /// Whether to wait for a message instead of answering with none.
        wait: bool,
    },
    /// Settle messages. With a consumer, `Fail` and `Unread` affect only its own leases. Answered
    /// with the `Ids` that it did not apply to.
    Settle(Vec<MessageId>, Disposition, Option<ConsumerId>),
    /// Return leased messages. Answered with the `Ids` whose lease had already ended.
    Nack(Vec<LeaseToken>, Nack),
    /// Let timed leases end this many milliseconds from now. Answered like `Nack`.
    Extend(Vec<LeaseToken>, u64),
    /// Like `Extend`, and takes back the leases that a restart has ended, unless another consumer
    /// has their message by now.
    Resume(Vec<LeaseToken>, u64),
    /// Ask what a consumer with this filter is waiting for. Answered with `Outlook`.
    Outlook(ConsumerId, Filter),
    /// End a consumer's leases. Its oldest message counts as failed. Answered with `Done`.
    Close(ConsumerId),
    /// Like `Close`, for a consumer whose end says nothing about its messages. None counts as failed.
    Release(ConsumerId),
    /// Give a consumer back the leases that a restart or a `Release` has ended, unless another consumer has their
    /// message by now. Answered like `Nack`.
    Reclaim {
        /// The consumer that holds them from now on.
        consumer: ConsumerId,
        /// The leases.
        leases: Vec<LeaseToken>,
        /// How long they last. `None` is until the consumer ends.
        lease_ms: Option<u64>,
    },
    /// List received messages without their bodies, oldest first. Answered with `Messages`.
    ListQueue {
        /// Which messages.
        filter: Filter,
        /// List the parked messages instead of the others.
        parked: bool,
        /// The most to list.
        limit: usize,
    },
    /// Like `ListQueue` for messages that are not parked, with the bodies of those that have one part.
    Peek(Filter, usize),
    /// Like `Peek`, for parked messages.
    PeekParked(Filter, usize),
    /// Read a received message without leasing it. Answered with `Messages`, which is empty if it
    /// is not in the queue.
    Inspect {
        /// The message.
        id: MessageId,
        /// Whether to include its body.
        body: bool,
    },
    /// List the consumers, and at most this many leased messages that the filter selects. Answered
    /// with `Activity`.
    Activity(Filter, usize),
    /// Stop waiting: answers that request, if it still waits, and this one with `Done`. A send that waits for its
    /// destination is accepted without that.
    Abandon(RequestId),
    /// Answered with `Stats`.
    Stats,
    /// Mail the acknowledgements that are owed to offline senders, before a shutdown. Answered with
    /// `Done` once holders have them or have refused them, and a node that has only just linked has
    /// had time to hand off the mail that it holds for itself.
    MailAcks,
    /// Add, remove or find an application.
    App(crate::AppRequest),
    /// A request that reaches only one application's messages.
    As(crate::Grant, Box<Request>),
    /// Add, remove, list or feed subscriptions.
    Subscription(crate::SubscriptionRequest),
    /// Like `Send`, for the next batch of a pipe. A repeat of its latest batch accepts nothing, and is answered with
    /// the status of that batch's last message alone.
    SendPiped(crate::PipePosition, Did, Vec<NewMessage>),
    /// Read the next pending and expired messages to a destination, in their order. Answered with `Backlog`, which is
    /// empty at the end.
    ReadBacklog {
        /// The destination.
        to: Did,
        /// Continue after this message.
        after: Option<MessageId>,
    },
    /// Read the beginnings of sent messages. Answered with `Excerpts`.
    Excerpts(Vec<MessageId>),
    /// Send the pending and expired messages of one destination to another instead. Answered with `Tally`.
    MoveBacklog {
        /// The old destination.
        from: Did,
        /// The new destination.
        to: Did,
        /// Also move messages that may have reached the old one.
        unconfirmed: bool,
    },
}

/// The messages that a request for a whole destination found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Tally {
    /// Messages that it cancelled, retried or discarded.
    pub messages: u64,
    /// Messages that may have arrived. A retry leaves them out unless it is asked not to.
    pub unconfirmed: u64,
}

/// The answer to a [`Request`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Response {
    /// States of sent messages.
    Statuses(Vec<SendStatus>),
    /// The state of a message to many.
    Fanout(crate::FanoutStatus),
    /// Received messages.
    Messages(Vec<QueuedMessage>),
    /// Message ids.
    Ids(Vec<MessageId>),
    /// Depths and counters.
    Stats(Box<QueueStats>),
    /// Counts of messages.
    Tally(Tally),
    /// What a consumer is waiting for.
    Outlook(Outlook),
    /// Consumers and leased messages.
    Activity(crate::Activity),
    /// Declarations of applications.
    Apps(Vec<crate::App>),
    /// The answer to a request.
    Reply(crate::Reply),
    /// No data.
    Done,
    /// States of subscriptions.
    Subscriptions(Vec<crate::SubscriptionState>),
    /// Undelivered messages with their bodies.
    Backlog(Vec<crate::BacklogMessage>),
    /// For each requested message, its beginning if its body is still here.
    Excerpts(Vec<Option<crate::Excerpt>>),
}
