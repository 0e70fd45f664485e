//! Subscriptions: named positions in a group's log, whose posts are fed into the receive queue.
//!
//! The queues do not read the log. A feeder outside them submits posts with the cursor that follows.
//!
//! Invariant: posts and their cursor are committed together, and only if the stored cursor is the one that they were
//! read from. So a post enters the queue once for each subscription, whatever crashes.

use std::collections::BTreeSet;

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::ordered::OrderedMap;
use overlane_core::store::StoreError;
use overlane_core::wire::cbor::{Decode, Encode, from_shared, record, to_sized_vec};

use crate::apps::is_name;
use crate::codes::Problem;
use crate::id::ConversationId;
use crate::queue::post_conversation;
use crate::repair::{MayHaveLost, lost_in};
use crate::rows::{Rows, Stored, Table, corrupt};
use crate::wire::check_namespace;
use crate::{DeliveryError, MessageId, NewMessage, RequestId};

/// Subscriptions on one node.
pub const SUBSCRIPTIONS_MAX: usize = 256;

/// A subscription is fed while it has fewer posts than this in the queue, parked ones aside. The rest of its backlog
/// stays in the log. The window does not apply while a failed post holds its author's later ones.
pub const SUBSCRIPTION_WINDOW: u64 = 1_024;

/// A subscription is fed while its posts in the queue, parked ones included, take less than this. They are charged to
/// no other budget.
pub const SUBSCRIPTION_MAX_BYTES: u64 = 16 << 20;

/// The version of a subscription's rows.
const ROW_VERSION: u64 = 1;

/// What a subscription reads.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscriptionSpec {
    /// Its name, which is also the namespace of its posts.
    pub name: String,
    /// The group's id.
    pub group: [u8; 32],
    /// Posts that were written before this time, in Unix milliseconds, are left out.
    pub since_ms: Option<u64>,
    /// When it began, if it began in the middle of the log. This becomes `since_ms` once the log is
    /// [renumbered](Feed::is_renumbered), because the cursor then no longer excludes the earlier posts.
    pub started_ms: Option<u64>,
    /// Where its feeder continues. The queues do not interpret it.
    pub cursor: Bytes,
}

impl SubscriptionSpec {
    /// A subscription to all posts after `cursor`.
    pub fn new(name: impl Into<String>, group: [u8; 32], cursor: impl Into<Bytes>) -> Self {
        Self {
            name: name.into(),
            group,
            since_ms: None,
            started_ms: None,
            cursor: cursor.into(),
        }
    }

    fn validate(&self) -> Result<(), DeliveryError> {
        let name = &self.name;
        check_namespace(name.as_bytes())?;
        if !is_name(name) {
            return Err(invalid(format!(
                "{name:?} cannot name a subscription: use letters, digits and - _ / : @, with single dots between \
                 them, as in billing.orders"
            )));
        }
        if *name == NewMessage::new(Bytes::new()).namespace {
            return Err(invalid(format!(
                "{name:?} is the default namespace of messages: choose another name for the subscription"
            )));
        }
        Ok(())
    }
}

fn invalid(cause: String) -> DeliveryError {
    DeliveryError::BadSubscription { cause }
}

record! {
    /// Counts of a subscription's posts.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct SubscriptionTotals else "SubscriptionTotals" {
        /// Posts in the queue, parked ones included.
        pub queued: u64,
        /// Posts that are parked.
        pub parked: u64,
        /// The size of the posts in the queue.
        pub bytes: u64,
        /// Posts that consumers acknowledged.
        pub acked: u64,
        /// Posts that were left out because this node cannot read them.
        pub skipped: u64,
        /// Posts that are known to have existed, and that this node can no longer get.
        pub missed: u64,
    }
}

/// The stored state of a subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubscriptionState {
    /// What it reads.
    pub spec: SubscriptionSpec,
    /// Tells it from an earlier subscription with the same name.
    pub key: u64,
    /// Its counts.
    pub totals: SubscriptionTotals,
    /// Whether the request that this answers created it.
    pub created: bool,
    /// Why it takes no more posts although consumers keep up, as an error code.
    pub problem: Option<&'static str>,
    /// The oldest failing post, if it is full of the posts behind such ones.
    pub failing: Option<MessageId>,
    /// The posts that its feeder must submit again after a repair. Consumers get none of its posts until then.
    pub refill: Option<Refill>,
}

record! {
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub(crate) struct RefillRow else "RefillRow" {
        /// The posts that a repair lost, sorted.
        pub(crate) lost: Vec<ConversationId>,
        /// The unparked posts that it kept, sorted. They are queued again with the others, to restore the order.
        pub(crate) kept: Vec<ConversationId>,
    }
}

/// The posts that were in a subscription's queue when a repair lost some of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refill {
    key: u64,
    row: RefillRow,
}

impl Refill {
    /// Whether the post with this id is one of them.
    pub fn includes(&self, post: &[u8; 32]) -> bool {
        let id = post_conversation(self.key, post);
        self.row.lost.binary_search(&id).is_ok() || self.row.kept.binary_search(&id).is_ok()
    }
}

/// A post for a subscription.
#[derive(Debug, Clone)]
pub struct FeedPost {
    /// The post's id.
    pub id: [u8; 32],
    /// Its author.
    pub author: Did,
    /// When it was written, in Unix milliseconds.
    pub written_ms: u64,
    /// Its body.
    pub body: Bytes,
}

/// The posts between two cursors.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Feed {
    /// The cursor that they were read from.
    pub from: Bytes,
    /// The cursor after them.
    pub to: Bytes,
    /// The posts to queue, in order.
    pub posts: Vec<FeedPost>,
    /// How many more were unreadable.
    pub skipped: u64,
    /// How many more are lost to this node.
    pub missed: u64,
    /// Whether the numbers that `from` counts in no longer hold.
    pub is_renumbered: bool,
}

/// A request about subscriptions. It is answered with `Subscriptions`.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum SubscriptionRequest {
    /// Create a subscription. One that exists for the same group keeps its position.
    Add(SubscriptionSpec),
    /// Delete a subscription and its queued posts. The answer has its last state.
    Remove(String),
    /// List all, by name.
    List,
    /// Like `List`, but waits while exactly the subscriptions with these keys exist.
    AwaitChange(BTreeSet<u64>),
    /// Wait until the subscription with this key has room for posts. The answer is empty once it is gone.
    AwaitRoom(u64),
    /// Queue posts for the subscription with this key, unless it is gone or has another cursor.
    Feed(u64, Feed),
    /// Complete the [`Refill`] of the subscription with this key, with those of its posts that the log has, in order.
    Refill(u64, Vec<FeedPost>),
}

record! {
    struct SubscriptionRow else "SubscriptionRow" {
        key: u64,
        name: Bytes,
        group: [u8; 32],
        since_ms: Option<u64>,
        cursor: Bytes,
    }
}

pub(crate) struct Subscription {
    pub(crate) key: u64,
    pub(crate) spec: SubscriptionSpec,
    pub(crate) totals: SubscriptionTotals,
    pub(crate) refill: Option<RefillRow>,
    /// Its failed posts that hold later ones, by their numbers in the queue.
    pub(crate) holds: OrderedMap<u64, MessageId>,
    /// Whether `totals` must be written.
    pub(crate) changed: bool,
}

/// A row is its version and its fields as a byte string, so that a later version is recognised as such.
fn versioned(row: &impl Encode) -> (u64, Bytes) {
    (ROW_VERSION, to_sized_vec(row).into())
}

fn decode<T: for<'a> Decode<'a>>((version, row): (u64, Bytes)) -> Stored<T> {
    if version != ROW_VERSION {
        return Err(StoreError::WrongKind {
            path: "the queue store".to_owned(),
            cause: format!(
                "a subscription has format version {version}: use the release that wrote it"
            ),
        });
    }
    from_shared(&row).map_err(corrupt)
}

impl Subscription {
    pub(crate) fn save(&self, rows: &mut Rows) {
        let row = SubscriptionRow {
            key: self.key,
            name: self.spec.name.clone().into(),
            group: self.spec.group,
            since_ms: self.spec.since_ms,
            cursor: self.spec.cursor.clone(),
        };
        rows.put(Table::Subscription.number(self.key), &versioned(&row));
    }

    /// After a repair: records the posts that it lost and those that it kept, for the feeder.
    pub(crate) fn await_refill(&mut self, rows: &mut Rows, mut row: RefillRow) {
        row.lost.extend(
            self.refill
                .take()
                .into_iter()
                .flat_map(|earlier| earlier.lost),
        );
        if !row.lost.is_empty() {
            row.lost.sort_unstable();
            row.kept.sort_unstable();
            rows.put(Table::Refill.number(self.key), &versioned(&row));
        }
    }

    /// It may use as much of the disk as it leaves free for messages.
    pub(crate) fn lacks_disk(&self, rows: &mut Rows) -> bool {
        rows.room() <= self.totals.bytes + crate::BUNDLE_BYTES as u64
    }

    pub(crate) fn has_room(&self, rows: &mut Rows) -> bool {
        // One author's held posts could fill the window, which would stop every other author.
        let is_in_window = !self.holds.is_empty()
            || self.totals.queued.saturating_sub(self.totals.parked) < SUBSCRIPTION_WINDOW;
        // Consumers cannot make room before a refill.
        self.refill.is_some()
            || is_in_window && self.totals.bytes < SUBSCRIPTION_MAX_BYTES && !self.lacks_disk(rows)
    }

    pub(crate) fn state(&self, rows: &mut Rows) -> SubscriptionState {
        let is_stuck = self.totals.parked == self.totals.queued || !self.holds.is_empty();
        let is_at_limit = self.totals.bytes >= SUBSCRIPTION_MAX_BYTES;
        let is_full = is_at_limit || self.lacks_disk(rows);
        let oldest_hold = self.holds.values().next().copied();
        SubscriptionState {
            spec: self.spec.clone(),
            key: self.key,
            totals: self.totals,
            created: false,
            problem: (is_stuck && is_full).then_some(Problem::SUBSCRIPTION_FULL),
            failing: if is_at_limit { oldest_hold } else { None },
            refill: self.refill.clone().map(|row| Refill { key: self.key, row }),
        }
    }
}

#[derive(Default)]
pub(crate) struct Subscriptions {
    pub(crate) by_key: OrderedMap<u64, Subscription>,
    /// The key of each, by its namespace.
    by_name: OrderedMap<Vec<u8>, u64>,
    /// The requests that wait for room, each with its subscription's key.
    pub(crate) waiting: OrderedMap<RequestId, u64>,
    /// The requests that wait until a subscription is added or removed.
    pub(crate) watching: Vec<RequestId>,
}

impl Subscriptions {
    pub(crate) fn open(rows: &mut Rows) -> Stored<Self> {
        let mut subscriptions = Self::default();
        for row in rows.all(Table::Subscription)? {
            let row: SubscriptionRow = decode(row)?;
            let totals = rows.get(&Table::SubscriptionTotals.number(row.key))?;
            let start = rows.get(&Table::SubscriptionStart.number(row.key))?;
            let refill = rows.get(&Table::Refill.number(row.key))?;
            let mut spec =
                SubscriptionSpec::new(String::from_utf8_lossy(&row.name), row.group, row.cursor);
            (spec.since_ms, spec.started_ms) = (row.since_ms, start.map(decode).transpose()?);
            let subscription = subscriptions.insert(row.key, spec, totals.unwrap_or_default());
            subscription.refill = refill.map(decode).transpose()?;
        }
        Ok(subscriptions)
    }

    /// Deletes the counts of lost subscriptions. Returns whether any subscription may be lost.
    pub(crate) fn repair(
        rows: &mut Rows,
        lost: MayHaveLost<'_>,
        lost_keys: &[Vec<u8>],
    ) -> Stored<bool> {
        let surviving = rows.keys(Table::Subscription)?;
        // The rows of one subscription differ only in their table.
        let is_gone = |key: &Vec<u8>| surviving.iter().all(|row| row.get(1..) != key.get(1..));
        for table in [Table::SubscriptionStart, Table::Refill] {
            let keys = rows.keys(table)?.into_iter();
            keys.filter(is_gone).for_each(|key| rows.delete(key));
        }
        let mut orphans = rows.keys(Table::SubscriptionTotals)?;
        orphans.retain(is_gone);
        let is_lost = !orphans.is_empty()
            || lost_keys
                .iter()
                .any(|key| Table::Subscription.owns(key) && is_gone(key))
            || lost_in(Table::Subscription, &[], lost)
                && lost_in(Table::SubscriptionTotals, &[], lost);
        orphans.into_iter().for_each(|key| rows.delete(key));
        Ok(is_lost)
    }

    fn insert(
        &mut self,
        key: u64,
        spec: SubscriptionSpec,
        totals: SubscriptionTotals,
    ) -> &mut Subscription {
        self.by_name.insert(spec.name.clone().into_bytes(), key);
        self.by_key.entry(key).or_insert(Subscription {
            key,
            spec,
            totals,
            refill: None,
            holds: OrderedMap::new(),
            changed: false,
        })
    }

    /// `key` must be random.
    pub(crate) fn add(
        &mut self,
        rows: &mut Rows,
        spec: SubscriptionSpec,
        key: u64,
    ) -> Result<SubscriptionState, DeliveryError> {
        spec.validate()?;
        if let Some(existing) = self.named(spec.name.as_bytes()) {
            if existing.spec.group != spec.group {
                return Err(invalid(format!(
                    "the subscription {:?} reads another group: choose another name, or unsubscribe first",
                    spec.name
                )));
            }
            return Ok(existing.state(rows));
        }
        if self.by_key.len() >= SUBSCRIPTIONS_MAX {
            return Err(invalid(format!(
                "a node has at most {SUBSCRIPTIONS_MAX} subscriptions: remove one"
            )));
        }
        let added = self.insert(key, spec, SubscriptionTotals::default());
        added.save(rows);
        if let Some(started_ms) = added.spec.started_ms {
            rows.put(
                Table::SubscriptionStart.number(key),
                &versioned(&started_ms),
            );
        }
        Ok(SubscriptionState {
            created: true,
            ..added.state(rows)
        })
    }

    pub(crate) fn remove(&mut self, rows: &mut Rows, key: u64) {
        for table in [
            Table::Subscription,
            Table::SubscriptionTotals,
            Table::SubscriptionStart,
            Table::Refill,
        ] {
            rows.delete(table.number(key));
        }
        self.by_key.remove(&key);
        self.by_name.retain(|_, named| *named != key);
    }

    pub(crate) fn named(&self, namespace: &[u8]) -> Option<&Subscription> {
        self.by_key.get(self.by_name.get(namespace)?)
    }

    pub(crate) fn awaits_refill(&self, key: u64) -> bool {
        let subscription = self.by_key.get(&key);
        subscription.is_some_and(|subscription| subscription.refill.is_some())
    }

    /// The size of all their posts in the queue.
    pub(crate) fn bytes(&self) -> u64 {
        let all = self.by_key.values();
        all.map(|subscription| subscription.totals.bytes).sum()
    }

    /// All of them, by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Subscription> {
        self.by_name.values().filter_map(|key| self.by_key.get(key))
    }

    pub(crate) fn states(&self, rows: &mut Rows) -> Vec<SubscriptionState> {
        self.iter()
            .map(|subscription| subscription.state(rows))
            .collect()
    }

    /// Updates the counts of a subscription, unless it is gone.
    pub(crate) fn count(&mut self, key: u64, change: impl FnOnce(&mut SubscriptionTotals)) {
        if let Some(subscription) = self.by_key.get_mut(&key) {
            change(&mut subscription.totals);
            subscription.changed = true;
        }
    }

    pub(crate) fn write_totals(&mut self, rows: &mut Rows) {
        for subscription in self.by_key.values_mut() {
            if std::mem::take(&mut subscription.changed) {
                rows.put(
                    Table::SubscriptionTotals.number(subscription.key),
                    &subscription.totals,
                );
            }
        }
    }
}
