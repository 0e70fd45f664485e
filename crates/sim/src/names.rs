//! Named simulation options: topologies, faults, hostile acts and injected defects.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use overlane_core::ring::RingMutant;

/// Defines an enum that is parsed and displayed by name.
macro_rules! named {
    ($(#[$meta:meta])* $type:ident, $unknown:ident, $what:literal {
        $($(#[$doc:meta])* $variant:ident = $name:literal,)*
    }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $type {
            $($(#[$doc])* $variant,)*
        }

        impl $type {
            /// All variants.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// The name used on the command line.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }
        }

        impl Named for $type {
            const EVERY: &'static [Self] = Self::ALL;
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        impl FromStr for $type {
            type Err = $unknown;

            fn from_str(text: &str) -> Result<Self, $unknown> {
                let found = Self::ALL.iter().find(|it| it.name() == text);
                found.copied().ok_or_else(|| $unknown(text.to_owned()))
            }
        }

        #[doc = concat!("No such ", $what, ".")]
        #[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
        #[error("{0:?} is no {what}: give one of {all}", what = $what, all = names($type::ALL))]
        pub struct $unknown(pub String);
    };
}

named! {
    /// How nodes link to each other.
    Topology, UnknownTopology, "topology" {
        /// Nodes join the ring via configured peers, link to their ring neighbours through routed
        /// offers, and send to any node over several hops.
        Ring = "ring",
        /// Each node links to the next two nodes and a random one, joins no ring, and sends only to
        /// linked peers.
        Mesh = "mesh",
    }
}

named! {
    /// A kind of injected fault.
    Fault, UnknownFault, "fault" {
        /// Nodes shut down gracefully or are killed, and restart later.
        Churn = "churn",
        /// Power cuts: a node stops at any disk operation, and unsynced writes are torn, reordered or
        /// lost.
        Crash = "crash",
        /// Packet loss: retransmissions stall channels, and repeated loss breaks a link.
        Loss = "loss",
        /// The network is partitioned, or blocked in one direction, for some time.
        Partition = "partition",
        /// An application, a worker or a disk stalls for some time.
        Stall = "stall",
        /// Disk calls fail, which fails the store.
        Disk = "disk",
        /// A wall clock is wrong by more than the allowed skew, ahead or behind, for some time.
        Clock = "clock",
        /// Signed messages are offered again by their origin or another node, and link control frames
        /// are duplicated.
        Duplicate = "duplicate",
    }
}

named! {
    /// An operating condition that the delivery workload meets, in addition to the faults.
    #[non_exhaustive]
    Condition, UnknownCondition, "condition" {
        /// Some paths take at most a millisecond, and the two ends of a link measure different round trips.
        RoundTrips = "round-trips",
        /// The line between two nodes carries 16 to 256 kbit/s for some time.
        SlowLines = "slow-lines",
        /// Two nodes send large messages to each other at the same time.
        Bulk = "bulk",
        /// A wall clock steps by days or decades, while its node runs or is stopped.
        ClockSteps = "clock-steps",
        /// A node is restored from a backup.
        Restores = "restores",
        /// Volumes are smaller than the budgets, and other programs fill them.
        SmallDisks = "small-disks",
        /// Two nodes are never online together.
        Turns = "turns",
/// A home is reverted to a snapshot, and nobody tells its node.
Rollbacks = "rollbacks",
/// Two copies of one home are used in turns.
Clones = "clones",
/// A queue store loses its latest commits, although they were durable.
LostTails = "lost-tails",
/// A node wakes many times, for a moment each.
ShortWakes = "short-wakes",
    }
}

named! {
    /// A deliberate defect that the promises of a [`Life`](crate::Life) must catch.
    #[non_exhaustive]
    BrokenLife, UnknownBrokenLife, "defect of a life" {
        /// A node neither waits until it is ready nor drains.
        HastyRuns = "hasty-runs",
        /// Only the ring's holders keep mail.
        RingMailOnly = "ring-mail-only",
        /// Mail is discarded if the mail before it has expired.
        ChainedExpiry = "chained-expiry",
        /// Mail that comes before its predecessor counts as taken.
        DiscardedEarlyMail = "discarded-early-mail",
        /// A returning sender's messages expire before it has read its inbox.
        HastyExpiry = "hasty-expiry",
        /// A sender takes any answer of a server to mean that it has every copy.
        UncheckedCopies = "unchecked-copies",
        /// A full server evicts a copy for another sender's mail.
        EvictingServers = "evicting-servers",
        /// A live message is taken whatever its number.
        RepeatedLive = "repeated-live",
        /// A server confirms a retraction, and keeps the mail.
        KeptMail = "kept-mail",
        /// Every other run of a periodic job stops without a drain.
        IdleRuns = "idle-runs",
        /// A node counts every dial as answered.
        AssumedAnswer = "assumed-answer",
        /// A removal from a group lasts only until the owner's next start.
        UnsavedRemoval = "unsaved-removal",
        /// A host keeps a member in the room whose link has failed.
        SilentMembers = "silent-members",
        /// A room ignores a roster that removes a member.
        OpenRoom = "open-room",
    }
}

named! {
    /// A misbehaviour of hostile nodes during the fault phase.
    Act, UnknownAct, "hostile act" {
        /// Reports false neighbours, false owners and nonexistent nodes.
        Lies = "lies",
        /// Reports messages that were never sent as undeliverable.
        Reports = "reports",
        /// Floods a node with link offers, including ones that it never opens or that another account
        /// signed.
        Offers = "offers",
        /// Drops forwarded messages, sends them backwards, or marks them as handed off with their budget
        /// exhausted.
        Loops = "loops",
        /// Withholds flow-control credit for some time.
        Mute = "mute",
        /// Refers to delegations that it never presented.
        Delegations = "delegations",
        /// Sends frames that are malformed, on the wrong lane, or addressed to another hop.
        Garbage = "garbage",
        /// Issues receipts for mail and drops it, or hides mail from its owner.
        Drops = "drops",
        /// Replays mail that it once held, to holders and to the owner.
        OldMail = "old-mail",
        /// Claims a hold time before the mail was written, or in the future.
        BackDates = "back-dates",
        /// As a group host, misnumbers, withholds, forges and replays posts, prolongs reconciliation and
        /// sends unsolicited messages.
        Hosts = "hosts",
    }
}

named! {
    /// A deliberate defect (mutant). A run with one must end with violations.
    Broken, UnknownBroken, "broken variant" {
        /// A crash loses flushed writes of the record store.
        ForgetfulDisk = "forgetful-disk",
        /// A batch is reported as durable before it is written.
        EarlyRelease = "early-release",
        /// A store failure is reported as a success.
        SwallowedFailure = "swallowed-failure",
        /// A node restarts from an earlier incarnation's store and time, and so reuses its sequence leases.
        OldLease = "old-lease",
        /// A node dispatches what its receiver window refused as a replay.
        OpenWindow = "open-window",
        /// A channel swaps two messages.
        SwappedMessages = "swapped-messages",
        /// A message is delayed behind a whole replay window of others.
        HeldMessage = "held-message",
        /// A verification result is applied to the wrong frame.
        SwappedAnswers = "swapped-answers",
        /// The network loses a message permanently.
        LostMessage = "lost-message",
        /// Queue slots are released before the application has taken their messages.
        EarlyPlace = "early-place",
        /// The credit of a refused frame is not returned.
        LostCredit = "lost-credit",
        /// A closed link is never redialled.
        NoRedial = "no-redial",
        /// A closer successor is prepended to the old list, which may skip members.
        OldTail = "old-tail",
        /// A successor list wraps past its own node.
        RoundList = "round-list",
        /// A failed first successor clears the whole list.
        NoSuccessors = "no-successors",
        /// Nodes never notify their successor.
        NoNotify = "no-notify",
        /// A failed predecessor is never removed.
        DeadPredecessor = "dead-predecessor",
        /// Nodes never look for closer successors.
        NoCandidates = "no-candidates",
        /// A crash loses flushed writes of the mail store.
        ForgetfulInbox = "forgetful-inbox",
        /// A holder that leaves a replica chain deletes its mail before the handoff.
        DroppedInbox = "dropped-inbox",
        /// Holders are asked to delete mail before it is taken.
        EarlyRemoval = "early-removal",
        /// Mail is dispatched to the application before it is durably taken.
        EarlyTake = "early-take",
        /// A restarted node ignores group messages.
        DeafKeeper = "deaf-keeper",
        /// A removed member stays on the group's roster.
        ForgottenRemoval = "forgotten-removal",
        /// Readers accept every post from a host, whoever wrote it.
        AnyPost = "any-post",
        /// A crash loses flushed writes of the reference store.
        ForgetfulReferences = "forgetful-references",
        /// A closer successor is adopted without being queried.
        Unasked = "unasked",
        /// A node that has not joined is adopted as a successor, with its empty list.
        NoRing = "no-ring",
    }
}

named! {
    /// A deliberate defect in how the simulator drives the queues.
    #[non_exhaustive]
    BrokenDelivery, UnknownBrokenDelivery, "broken variant of delivery" {
        /// The queue store never syncs, so a restart loses its commits.
        ForgetfulQueues = "forgetful-queues",
        /// A holder's receipt counts as delivery.
        HolderConfirms = "holder-confirms",
        /// Each bundle also arrives under another epoch.
        SecondEpoch = "second-epoch",
        /// Consumers get each batch in reverse.
        NewestFirst = "newest-first",
        /// Messages are acknowledged when they are read.
        AckOnRead = "ack-on-read",
        /// Idempotency keys do not reach the outbox.
        DroppedKey = "dropped-key",
        /// Unconfirmed messages are reported as not sent.
        FalseRefusal = "false-refusal",
        /// The receive queue ignores its budget.
        UnboundedQueue = "unbounded-queue",
        /// One sender's full share blocks all other senders.
        FullBlocksAll = "full-blocks-all",
        /// The result of a send never reaches the outbox.
        LostResult = "lost-result",
        /// Messages get half of their time to live.
        EarlyExpiry = "early-expiry",
        /// Messages get the default time to live instead of their own.
        NoExpiry = "no-expiry",
        /// The queue store does not report how much room its volume has.
        BlindDisk = "blind-disk",
        /// Nodes erase a daily key within seconds of replacing it.
        EarlyErasure = "early-erasure",
        /// Posts are read in the order of their arrival, as in version 0.4.0.
        ArrivalOrder = "arrival-order",
        /// In a fleet, headers do not reach the outbox.
        DroppedHeaders = "dropped-headers",
        /// In a fleet, a request gets the reply to the one before it.
        StaleReply = "stale-reply",
        /// In a fleet, the collector sends each command twice.
        DoubledCommand = "doubled-command",
    }
}

named! {
    /// A deliberate defect of logs at their limits.
    #[non_exhaustive]
    BrokenRetention, UnknownBrokenRetention, "broken variant of retention" {
        /// Logs accept the posts that they evicted.
        EvictedReturn = "evicted-return",
        /// Nodes forget which posts a peer has evicted, and offer them in every reconciliation.
        EndlessOffers = "endless-offers",
        /// Authors are not notified of refused posts.
        SilentRefusal = "silent-refusal",
    }
}

named! {
    /// A deliberate defect of membership, contacts or keys.
    #[non_exhaustive]
    BrokenAccess, UnknownBrokenAccess, "broken variant of access" {
        /// A home goes back in time although nobody restored it.
        LostWrites = "lost-writes",
        /// A restored owner ignores the rosters of its members.
        DeafOwner = "deaf-owner",
        /// Nodes check membership only when a link opens.
        OpenGate = "open-gate",
        /// Holders do not check membership.
        ServingHolder = "serving-holder",
        /// Nodes do not consult their contacts.
        IgnoredBlock = "ignored-block",
        /// A replaced node keeps the delegation of its lost disk.
        StaleDelegation = "stale-delegation",
        /// A restored owner publishes its old names as new choices.
        RedatedNames = "redated-names",
        /// The owner's node moves a name without an order.
        SilentMoves = "silent-moves",
    }
}

named! {
    /// A deliberate defect of a group's keys or retention.
    #[non_exhaustive]
    BrokenTurnover, UnknownBrokenTurnover, "broken variant of turnover" {
        /// Keys come only from the hosts' rosters, as in version 0.5.0.
        HostKeysOnly = "host-keys-only",
        /// Readers wait only for those, as in version 0.5.0.
        HastyReader = "hasty-reader",
        /// Requests for keys get no answer.
        UnansweredKeys = "unanswered-keys",
        /// Every invitation includes the earlier posts.
        GenerousOwner = "generous-owner",
        /// A reader counts no loss before its first read, as in version 0.5.0.
        SilentLoss = "silent-loss",
        /// An added host fetches posts by their hashes and evicts them as they arrived, as in version 0.5.0.
        HashOrder = "hash-order",
        /// Groups do not see that the disk is nearly full, as in version 0.5.0.
        BlindDisk = "blind-groups",
        /// A start is only a number, and partial members return no posts, as in version 0.6.0.
        NumberedStarts = "numbered-starts",
        /// A member that is invited again gets the key of its absence, as in version 0.6.0.
        ReusedKey = "reused-key",
    }
}

impl Broken {
    /// The corresponding ring mutant, if the defect is in the ring.
    pub(super) const fn ring_mutant(self) -> Option<RingMutant> {
        Some(match self {
            Self::OldTail => RingMutant::KeepsItsOldTail,
            Self::RoundList => RingMutant::ListsRoundTheRing,
            Self::NoSuccessors => RingMutant::DropsAllSuccessors,
            Self::NoNotify => RingMutant::NotifiesNobody,
            Self::DeadPredecessor => RingMutant::KeepsADeadPredecessor,
            Self::NoCandidates => RingMutant::SeesNoCandidates,
            Self::Unasked => RingMutant::TakesCandidatesUnasked,
            Self::NoRing => RingMutant::TakesWhoIsInNoRing,
            _ => return None,
        })
    }
}

/// An enum whose variants have names.
pub trait Named: Copy + Ord + fmt::Display + 'static {
    /// All variants.
    const EVERY: &'static [Self];
}

/// A set of variants of one enum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen<T: Named>(BTreeSet<T>);

/// The faults to inject.
pub type Faults = Chosen<Fault>;

/// Which conditions the delivery workload meets.
pub type Conditions = Chosen<Condition>;

/// The misbehaviours of hostile nodes.
pub type Acts = Chosen<Act>;

impl<T: Named> Chosen<T> {
    /// The set of all variants.
    pub fn all() -> Self {
        Self(T::EVERY.iter().copied().collect())
    }

    /// The empty set.
    pub fn none() -> Self {
        Self(BTreeSet::new())
    }

    /// Whether the set contains this variant.
    pub fn has(&self, one: T) -> bool {
        self.0.contains(&one)
    }

    /// Iterates in declaration order.
    pub fn iter(&self) -> impl Iterator<Item = T> {
        self.0.iter().copied()
    }
}

impl<T: Named> Default for Chosen<T> {
    fn default() -> Self {
        Self::none()
    }
}

impl<T: Named> FromIterator<T> for Chosen<T> {
    fn from_iter<I: IntoIterator<Item = T>>(some: I) -> Self {
        Self(some.into_iter().collect())
    }
}

impl<T: Named> fmt::Display for Chosen<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.len() {
            0 => f.write_str("none"),
            all if all == T::EVERY.len() => f.write_str("all"),
            _ => {
                let names: Vec<_> = self.0.iter().map(T::to_string).collect();
                f.write_str(&names.join(","))
            }
        }
    }
}

impl<T: Named + FromStr> FromStr for Chosen<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        match text {
            "all" => Ok(Self::all()),
            "none" => Ok(Self::none()),
            some => some.split(',').map(T::from_str).collect(),
        }
    }
}

fn names<T: fmt::Display>(all: &[T]) -> String {
    let names: Vec<_> = all.iter().map(T::to_string).collect();
    names.join(", ")
}
