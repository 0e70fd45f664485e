//! Deliberate faults for mutation testing. The test suite must detect each one. They can be enabled
//! only with the feature `testkit`, in a build that [allows them](overlane_core::ALLOWS_MUTANTS).

/// A deliberate fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Mutant {
    /// Acknowledges an envelope on arrival, before it is durable.
    AckAtOnce,
    /// Sends the answer before its pushes.
    AnswerFirst,
    /// Serves the earlier requests of a peer that has lost access.
    ServeTheRemoved,
    /// Answers a request while the previous answer is still queued.
    AnswerTheUnread,
    /// Lets a member send another author's envelope.
    AnyAuthor,
    /// Evicts the oldest envelope, regardless of its author's share.
    OldestOfAnyone,
    /// Pushes envelopes in a dry run.
    PushThePlanned,
    /// Discards the outbox when this node takes over numbering from a host.
    LoseTheWaiting,
    /// Gives every author its own share of the log.
    OneShareEach,
    /// Accepts any sequence number from a host.
    AnyNumber,
    /// A departing holder treats an earlier reconciliation as if it had covered all its mail.
    HandOnWhatWasNotAsked,
    /// Rereads the outbox from the store whenever it is counted.
    CountTheStored,
    /// Leaves a log over its retention limits until a new envelope arrives.
    TrimNothing,
    /// Rereads the store for each evicted envelope.
    ReadForEach,
    /// Reads all of a log's IDs for each request in the shared sequence space.
    LoadTheShared,
}
