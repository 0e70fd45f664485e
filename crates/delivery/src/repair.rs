//! Makes a queue store consistent after it has lost rows.

use overlane_core::Did;
use overlane_core::replay::Now;
use overlane_core::store::StoreError;

use crate::rows::{Rows, Table};
use crate::subscriptions::Subscriptions;
use crate::{MessageId, QueueStore, outbox, queue};

/// Says whether a row with a key in `from..=to` may have been lost.
pub(crate) type MayHaveLost<'a> = &'a dyn Fn(&[u8], &[u8]) -> bool;

/// What a [`repair`] could not restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueLosses {
    /// Received messages that are gone; `None` if their number is lost too.
    pub received: Option<u64>,
    /// Received messages that may have been consumed already, and are parked.
    pub parked: u64,
    /// Pending outgoing messages that are gone; `None` if their number is lost too.
    pub outgoing: Option<u64>,
    /// Whether offsets or idempotency keys that prevent duplicates may be gone.
    pub may_duplicate: bool,
    /// Whether declarations of applications may be gone.
    pub may_lack_apps: bool,
    /// Whether subscriptions may be gone.
    pub may_lack_subscriptions: bool,
    /// Those of the lost received messages that are posts, which their subscriptions read from the log again.
    pub posts: u64,
}

impl QueueLosses {
    /// The losses in sentences for an operator.
    pub fn describe(&self) -> Vec<String> {
        self.describe_with((0, 0))
    }

    /// `traced` counts the received and the outgoing messages that are known to be lost.
    fn describe_with(&self, traced: (usize, usize)) -> Vec<String> {
        let count = |exact: Option<u64>, traced| match (exact, traced) {
            (Some(exact), _) => exact.to_string(),
            (None, 0) => "unknown".to_owned(),
            (None, traced) => format!("at least {traced}"),
        };
        let mut notes = vec![format!(
            "Received messages lost: {}. Outgoing messages lost: {}.",
            count(self.received, traced.0),
            count(self.outgoing, traced.1),
        )];
        if self.posts > 0 {
            notes.push(format!(
                "Lost messages that are posts of subscriptions: {}. The node queues them again when it starts, and \
                 counts those that their group no longer has as missed.",
                self.posts
            ));
        }
        if self.received.is_none() || self.outgoing.is_none() {
            notes.push(
                "The totals are damaged too, so further messages may be lost without a trace."
                    .to_owned(),
            );
        }
        if self.outgoing != Some(0) {
            notes.push(
                "A lost outgoing message is reported as unconfirmed or unknown, never as delivered."
                    .to_owned(),
            );
        }
        if self.parked > 0 {
            notes.push(format!(
                "Messages parked because they may have been consumed already: {}. See `queue list --parked`.",
                self.parked
            ));
        }
        if self.may_duplicate {
            notes.push(
                "A message whose sender had no confirmation yet may arrive again with the same id, and \
                 repeating a send with an earlier `--id` may send it twice."
                    .to_owned(),
            );
        }
        if self.may_lack_apps {
            notes.push(
                "An application may be gone, with its token and its list of senders. See `app list`."
                    .to_owned(),
            );
        }
        if self.may_lack_subscriptions {
            notes.push(
                "A subscription may be gone, so that its consumers get no more posts. See `group subscriptions`, and \
                 subscribe again; the posts are still in the group."
                    .to_owned(),
            );
        }
        notes
    }
}

/// Rebuilds the indexes and totals of node `own` from the surviving rows. `lost` says whether a row
/// with a key in a closed range may be missing.
///
/// # Errors
/// The store fails, or a row does not decode.
pub fn repair(
    store: Box<dyn QueueStore>,
    own: Did,
    lost: &dyn Fn(&[u8], &[u8]) -> bool,
    now: Now,
) -> Result<QueueLosses, StoreError> {
    QueueRepair::run(store, own, lost, &[], now).map(|repaired| repaired.losses)
}

/// Messages that a repair found missing.
#[derive(Debug)]
pub(crate) enum Missing {
    /// The pending messages to a destination, from one id to another.
    Outgoing(Did, MessageId, MessageId),
    /// One received message.
    Received(MessageId),
    /// The received messages of the page that ended with this one.
    ReceivedPage(MessageId),
}

/// The result of a repair that also lists what it lost.
#[derive(Debug)]
pub struct QueueRepair {
    /// The totals.
    pub losses: QueueLosses,
    missing: Vec<Missing>,
}

impl QueueRepair {
    /// Whether [`run`](Self::run) can use the previous value of a row whose latest is lost.
    pub fn uses_older(key: &[u8]) -> bool {
        let tables = [
            Table::Outgoing,
            Table::OutboxPage,
            Table::QueuePage,
            Table::Clock,
            // Its posts since that cursor come again, which loses none.
            Table::Subscription,
        ];
        tables.iter().any(|table| table.owns(key))
    }

    /// Like [`repair`]. `lost_keys` lists, in order, the rows whose latest value is known to be lost.
    ///
    /// # Errors
    /// The store fails, or a row does not decode.
    pub fn run(
        store: Box<dyn QueueStore>,
        own: Did,
        lost: &dyn Fn(&[u8], &[u8]) -> bool,
        lost_keys: &[Vec<u8>],
        now: Now,
    ) -> Result<Self, StoreError> {
        let (mut rows, mut missing) = (Rows::new(store), Vec::new());
        let received = queue::repair(&mut rows, lost, lost_keys, &mut missing)?;
        let outgoing = outbox::repair(&mut rows, own, (lost, lost_keys), &mut missing, now)?;
        let last_app = Table::LastApp.key(&[]);
        let may_lack_apps = lost_in(Table::App, &[], lost)
            && (rows.get::<u64>(&last_app)?.is_some() || lost(&last_app, &last_app));
        let may_lack_subscriptions = Subscriptions::repair(&mut rows, lost, lost_keys)?;
        // A key counts only while its fan-out exists.
        let may_lack_fanouts =
            lost_in(Table::Fanout, &[], lost) && rows.first_key(Table::Key, &[])?.is_some();
        rows.commit()?;
        let losses = QueueLosses {
            received: received.lost,
            parked: received.parked,
            posts: received.posts,
            outgoing,
            may_lack_apps,
            may_lack_subscriptions,
            may_duplicate: may_lack_fanouts
                || [
                    Table::Incoming,
                    Table::Key,
                    Table::Term,
                    Table::Routing,
                    Table::Dormant,
                ]
                .iter()
                .any(|table| lost_in(*table, &[], lost)),
        };
        Ok(Self { losses, missing })
    }

    /// The losses in sentences for an operator, with every id that has left a trace.
    pub fn describe(&self) -> Vec<String> {
        let listed = self.missing.iter().map(|missing| match missing {
            Missing::Outgoing(to, first, last) if first == last => {
                format!("Lost from the outbox: {first} to {to}.")
            }
            Missing::Outgoing(to, first, last) => {
                format!("Lost from the outbox: {first} through {last} to {to}.")
            }
            Missing::Received(id) => format!("Lost from the receive queue: {id}."),
            Missing::ReceivedPage(id) => format!(
                "Lost from the receive queue: {id} and any earlier messages that arrived with it."
            ),
        });
        let is_outgoing = |missing: &&Missing| matches!(missing, Missing::Outgoing(..));
        let outgoing = self.missing.iter().filter(is_outgoing).count();
        let totals = self
            .losses
            .describe_with((self.missing.len() - outgoing, outgoing));
        totals.into_iter().chain(listed).collect()
    }
}

/// Whether a row of this table and scope may have been lost.
pub(crate) fn lost_in(table: Table, scope: &[u8], lost: MayHaveLost<'_>) -> bool {
    let from = table.key(scope);
    lost(&from, &[&from[..], &[u8::MAX; 64]].concat())
}
