//! Serves the requests about subscriptions.

use super::{INPUT_BYTES, Queues};
use crate::{DeliveryError, FeedPost, RequestId, Response, SubscriptionRequest};

fn input_bytes(posts: &[FeedPost]) -> usize {
    posts.iter().map(|post| INPUT_BYTES + post.body.len()).sum()
}

impl Queues {
    /// `None` if the request is answered later.
    pub(super) fn serve_subscription(
        &mut self,
        id: RequestId,
        request: SubscriptionRequest,
    ) -> Result<Option<Response>, DeliveryError> {
        let cx = &mut self.cx;
        let before = cx.subscriptions.by_key.len();
        let states = match request {
            SubscriptionRequest::Add(spec) => {
                let key = cx.random();
                vec![cx.subscriptions.add(&mut cx.rows, spec, key)?]
            }
            SubscriptionRequest::Remove(name) => vec![self.queue.unsubscribe(cx, &name)?],
            SubscriptionRequest::AwaitChange(keys) if cx.subscriptions.by_key.keys().eq(&keys) => {
                cx.subscriptions.watching.push(id);
                return Ok(None);
            }
            SubscriptionRequest::List | SubscriptionRequest::AwaitChange(_) => {
                cx.subscriptions.states(&mut cx.rows)
            }
            SubscriptionRequest::AwaitRoom(key) => {
                cx.subscriptions.waiting.insert(id, key);
                return Ok(None);
            }
            SubscriptionRequest::Feed(key, feed) => {
                self.round_bytes += input_bytes(&feed.posts);
                self.queue.feed(cx, key, feed)?;
                Vec::new()
            }
            SubscriptionRequest::Refill(key, posts) => {
                self.round_bytes += input_bytes(&posts);
                self.queue.refill(cx, key, posts)?;
                Vec::new()
            }
        };
        if cx.subscriptions.by_key.len() != before {
            for watcher in std::mem::take(&mut cx.subscriptions.watching) {
                let all = cx.subscriptions.states(&mut cx.rows);
                cx.respond(watcher, Response::Subscriptions(all));
            }
        }
        Ok(Some(Response::Subscriptions(states)))
    }
}
