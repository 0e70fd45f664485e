//! Stores the posts of subscriptions as messages.
//!
//! A post is a page of its own, whose id derives from the post and the subscription. It therefore has the same id
//! when a restored home queues it again, in whatever order. Its cost is charged to its subscription alone.
//!
//! Invariant: where one filter can select both posts and messages, no message is shown with a post's headers.

use std::mem::take;

use bytes::Bytes;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::{Class, TransactionDigest};

use super::ReceiveQueue;
use super::intake::without_body;
use super::pages::{is_large, overhead};
use crate::id::ConversationId;
use crate::label::{Extension, split_label, with_headers};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::subscriptions::{Feed, FeedPost, SubscriptionSpec, SubscriptionState};
use crate::wire::Record;
use crate::{
    Carrier, DeliveryError, Disposition, Headers, MessageId, NewMessage, Response, Source,
};

/// Stands for the transaction of a post, which has none. No sender can make a transaction with this digest. The
/// sequence beside it is the subscription's key.
const NO_TRANSACTION: TransactionDigest = TransactionDigest([0xff; 32]);

/// The ids of a subscription's posts begin with this much of its key, so that the index lists them.
const PREFIX_BYTES: usize = size_of::<ConversationId>() - size_of::<u64>();

const GROUP: &str = "group";
const POST: &str = "post";
const WRITTEN: &str = "written-ms";

/// Precedes the names of those headers in a message that could pass for a post.
const CLAIMED: &str = "claimed-";

/// The length of a group's or post's id in a header.
const ID_DIGITS: usize = 64;

impl Source {
    /// The key of the subscription, if this is the source of a post.
    pub(super) fn subscription(&self) -> Option<u64> {
        (self.carrier.digest == NO_TRANSACTION).then_some(self.carrier.sequence)
    }
}

/// A post in the form in which the queue stores it.
struct QueuedPost {
    conversation: ConversationId,
    source: Source,
    label: Bytes,
    body: Bytes,
}

impl QueuedPost {
    fn new(cx: &Context, key: u64, spec: &SubscriptionSpec, post: FeedPost) -> Self {
        let source = Source {
            from: post.author,
            class: Class::Application,
            sealed: true,
            carrier: Carrier {
                sequence: key,
                digest: NO_TRANSACTION,
            },
            mail: None,
            received_ms: cx.now.wall_ms,
            proofs: Bytes::new(),
            run: None,
        };
        Self {
            conversation: post_conversation(key, &post.id),
            source,
            label: label(spec, &post),
            body: post.body,
        }
    }
}

pub(super) fn prefix(key: u64) -> [u8; PREFIX_BYTES] {
    key.to_be_bytes().first_chunk().copied().unwrap_or_default()
}

/// The id of a post's message is this, with the offset 0.
pub(crate) fn post_conversation(key: u64, post: &[u8; 32]) -> ConversationId {
    let mut hasher = blake3::Hasher::new_derive_key("overlane subscription post id");
    hasher.update(&key.to_be_bytes()).update(post);
    let mut conversation = ConversationId::default();
    let (start, rest) = conversation.split_at_mut(PREFIX_BYTES);
    start.copy_from_slice(&prefix(key));
    hasher.finalize_xof().fill(rest);
    conversation
}

fn label(spec: &SubscriptionSpec, post: &FeedPost) -> Bytes {
    let mut message = NewMessage::new(Bytes::new());
    message.namespace.clone_from(&spec.name);
    message.headers.extend([
        (GROUP.to_owned(), hex::encode(spec.group)),
        (POST.to_owned(), hex::encode(post.id)),
        (WRITTEN.to_owned(), post.written_ms.to_string()),
    ]);
    crate::label::label(&message)
}

/// The label that consumers see. The stored one stays as it came, so it does not matter when a message arrived.
pub(super) fn shown_label(cx: &Context, source: &Source, record: &Record) -> Bytes {
    let label = &record.namespace;
    if !record.is_extended() || source.subscription().is_some() {
        return label.clone();
    }
    let (namespace, _) = split_label(label);
    let root = namespace
        .split(|byte| *byte == b'.')
        .next()
        .unwrap_or_default();
    let is_beside_posts = cx
        .subscriptions
        .iter()
        .any(|found| crate::apps::owns(root, found.spec.name.as_bytes()))
        || cx
            .apps
            .owner(namespace)
            .is_some_and(|owner| !owner.app.groups.is_empty());
    if !is_beside_posts {
        return label.clone();
    }
    let is_reserved = |name: &str| {
        [GROUP, POST, WRITTEN]
            .iter()
            .any(|reserved| name.eq_ignore_ascii_case(reserved))
    };
    let all = Extension::of(label).headers().into_iter();
    let (reserved, mut headers): (Headers, Headers) = all.partition(|(name, _)| is_reserved(name));
    // A lone header such as `group: blue` is an application's own.
    let is_imitation = cx.subscriptions.named(namespace).is_some()
        || reserved.len() > 1
        || reserved.values().any(|value| value.len() >= ID_DIGITS);
    if !is_imitation {
        return label.clone();
    }
    for (mut name, value) in reserved {
        while is_reserved(&name)
            || headers
                .keys()
                .any(|taken| taken.eq_ignore_ascii_case(&name))
        {
            name.insert_str(0, CLAIMED);
        }
        headers.insert(name, value);
    }
    with_headers(label, headers)
}

impl ReceiveQueue {
    /// Queues posts in the same commit as the cursor that follows them.
    pub(crate) fn feed(&mut self, cx: &mut Context, key: u64, feed: Feed) -> Stored {
        let subscription = cx.subscriptions.by_key.get_mut(&key);
        let Some(subscription) = subscription.filter(|found| found.spec.cursor == feed.from) else {
            return Ok(());
        };
        let spec = &mut subscription.spec;
        spec.cursor = feed.to;
        if feed.is_renumbered {
            spec.since_ms = spec.since_ms.or(spec.started_ms);
        }
        subscription.save(&mut cx.rows);
        let spec = subscription.spec.clone();
        cx.subscriptions.count(key, |totals| {
            totals.skipped += feed.skipped;
            totals.missed += feed.missed;
        });
        for post in feed.posts {
            let post = QueuedPost::new(cx, key, &spec, post);
            self.store_post(cx, key, post)?;
        }
        Ok(())
    }

    /// Queues the posts that a repair lost and `found` has, and moves the surviving ones into their order.
    pub(crate) fn refill(&mut self, cx: &mut Context, key: u64, found: Vec<FeedPost>) -> Stored {
        let Some(subscription) = cx.subscriptions.by_key.get_mut(&key) else {
            return Ok(());
        };
        let Some(refill) = subscription.refill.take() else {
            return Ok(());
        };
        let (spec, acked) = (subscription.spec.clone(), subscription.totals.acked);
        cx.rows.delete(Table::Refill.number(key));
        let mut kept = OrderedMap::new();
        for conversation in refill.kept {
            kept.extend(self.take_post(cx, conversation)?);
        }
        self.pages.write(cx)?;
        // A consumer may have acknowledged a surviving post by its id.
        let mut wanted: OrderedSet<_> = refill.lost.into_iter().collect();
        wanted.extend(kept.values().map(|post| post.conversation));
        let mut found: Vec<_> = found
            .into_iter()
            .map(|post| QueuedPost::new(cx, key, &spec, post))
            .collect();
        found.retain(|post| wanted.remove(&post.conversation));
        // Those that the log has evicted are the oldest.
        let mut evicted: Vec<_> = kept.into_values().collect();
        evicted.retain(|post| wanted.remove(&post.conversation));
        cx.subscriptions.count(key, |totals| {
            totals.acked = acked;
            totals.missed += wanted.len() as u64;
        });
        let mut posts = evicted.into_iter().chain(found);
        posts.try_for_each(|post| self.store_post(cx, key, post))
    }

    /// Removes a post from the queue, and returns it with its number there.
    fn take_post(
        &mut self,
        cx: &mut Context,
        conversation: ConversationId,
    ) -> Stored<Option<(u64, QueuedPost)>> {
        let id = MessageId::new(conversation, 0);
        let Some(number) = self.pages.find(cx, id)? else {
            return Ok(None);
        };
        let page = self.pages.load(cx, number)?;
        let entry = page.and_then(|page| Some((&*page, &page.entry(number)?.0)));
        let Some((page, record)) = entry else {
            return Ok(None);
        };
        let post = QueuedPost {
            conversation,
            source: Source::clone(&page.source),
            label: record.namespace.clone(),
            body: page.body(cx, record)?,
        };
        let was_pending = self.settle(cx, id, number, Disposition::Ack)?;
        Ok(was_pending.then_some((number, post)))
    }

    fn store_post(&mut self, cx: &mut Context, key: u64, post: QueuedPost) -> Stored {
        let (id, source) = (MessageId::new(post.conversation, 0), post.source);
        if self.pages.find(cx, id)?.is_some() {
            cx.counters.duplicates += 1;
            return Ok(());
        }
        for mut record in Record::split(id.offset, post.label, post.body) {
            if is_large(&record) {
                cx.rows.put(
                    Table::Part.at(&id.conversation, record.offset),
                    &record.body,
                );
                record = without_body(&record);
            }
            if record.part == 0 {
                cx.subscriptions.count(key, |totals| {
                    totals.queued += 1;
                    totals.bytes += overhead(&source) + record.message_cost();
                });
                self.pages
                    .append(cx, id.conversation, source.clone(), vec![record])?;
            }
        }
        Ok(())
    }

    /// Deletes a subscription with its posts, leased and parked ones included, and returns its last state.
    pub(crate) fn unsubscribe(
        &mut self,
        cx: &mut Context,
        name: &str,
    ) -> Result<SubscriptionState, DeliveryError> {
        let Some(subscription) = cx.subscriptions.named(name.as_bytes()) else {
            let name = name.chars().take(64).collect();
            return Err(DeliveryError::UnknownSubscription { name });
        };
        let state = subscription.state(&mut cx.rows);
        cx.subscriptions.remove(&mut cx.rows, state.key);
        self.pages.write(cx)?;
        for index in cx.rows.keys_below(Table::Index, &prefix(state.key))? {
            let Some(number) = cx.rows.get(&index)? else {
                continue;
            };
            let page = self.pages.load(cx, number)?;
            if let Some(page) = page.filter(|page| page.source.subscription() == Some(state.key)) {
                let id = MessageId::new(page.conversation, 0);
                self.settle(cx, id, number, Disposition::Ack)?;
            }
        }
        Ok(state)
    }

    /// Answers the feeders whose subscription has room or is gone. Returns whether any waits for disk space.
    pub(super) fn resume_feeders(cx: &mut Context) -> bool {
        let mut lack_disk = false;
        for (id, key) in take(&mut cx.subscriptions.waiting) {
            match cx.subscriptions.by_key.get(&key) {
                Some(subscription) if !subscription.has_room(&mut cx.rows) => {
                    lack_disk |= subscription.lacks_disk(&mut cx.rows);
                    cx.subscriptions.waiting.insert(id, key);
                }
                found => {
                    let state = found.map(|subscription| subscription.state(&mut cx.rows));
                    cx.respond(id, Response::Subscriptions(Vec::from_iter(state)));
                }
            }
        }
        lack_disk
    }
}
