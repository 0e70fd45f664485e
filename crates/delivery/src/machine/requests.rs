//! Passes the application's requests to the outbox or the receive queue.

use bytes::Bytes;
use overlane_core::replay::Now;
use overlane_core::store::StoreError;

use super::calls::Job;
use super::sends::Submission;
use super::{INPUT_BYTES, Output, Queues};
use crate::label::Answer;
use crate::outbox::Operation;
use crate::rows::Stored;
use crate::{DeliveryError, NewMessage, QueueStats, Request, RequestId, Response};

impl Queues {
    /// Takes a request. `id` must differ from those of all unanswered requests.
    pub fn request(&mut self, id: RequestId, mut request: Request, now: Now) {
        self.set_time(now);
        if let Request::ListQueue { filter, .. }
        | Request::Peek(filter, _)
        | Request::Activity(filter, _)
        | Request::PeekParked(filter, _) = &mut request
        {
            // Otherwise a listing shares the cursor of the consumers with its filter.
            filter.lists_posts =
                filter.namespace.is_none() && !self.cx.subscriptions.by_key.is_empty();
        }
        self.round_bytes += INPUT_BYTES;
        if let Some(failure) = self.failure.clone() {
            let response = match request {
                Request::Stats => Ok(Response::Stats(self.stats())),
                _ => Err(failure.into()),
            };
            return self.outputs.push_back(Output::Response(id, response));
        }
        self.unanswered.insert(id);
        let served = match self.outbox.locate(&mut self.cx, &mut request) {
            Ok(()) => self.serve(id, request).transpose(),
            // A staged response would have its id taken for a position.
            Err(error @ DeliveryError::Unknown(_)) => {
                self.unanswered.remove(&id);
                return self.outputs.push_back(Output::Response(id, Err(error)));
            }
            Err(error) => Some(Err(error)),
        };
        if let Some(Err(error)) = served.map(|response| self.stage(id, response)) {
            self.fail(error);
        }
    }

    pub(super) fn stage(
        &mut self,
        id: RequestId,
        response: Result<Response, DeliveryError>,
    ) -> Stored {
        match response {
            Err(DeliveryError::StoreFailed(error)) => return Err(error),
            response => self.cx.staged.push(Output::Response(id, response)),
        }
        Ok(())
    }

    /// Serves the waiting cancellations again if the mail store has answered.
    pub(super) fn resume_cancels(&mut self) -> Stored {
        if std::mem::take(&mut self.outbox.recalled) {
            for (id, request) in std::mem::take(&mut self.cancels) {
                let served = self.serve(id, request).transpose();
                served.map_or(Ok(()), |response| self.stage(id, response))?;
            }
        }
        Ok(())
    }

    /// `None` if the request is answered later.
    pub(super) fn serve(
        &mut self,
        id: RequestId,
        mut request: Request,
    ) -> Result<Option<Response>, DeliveryError> {
        if let Request::Receive { filter, .. } = &mut request {
            // Other nodes' messages may have been queued in the namespace before the subscription took it.
            let subscription = filter
                .namespace
                .as_ref()
                .and_then(|name| self.cx.subscriptions.named(name.as_bytes()));
            filter.messages_only_from = subscription.map(|_| self.cx.own);
            filter.leave_out(&self.cx.apps);
        }
        self.accept_before_cancel(&request)?;
        let Self {
            cx, outbox, queue, ..
        } = self;
        let one = |status| Response::Statuses(vec![status]);
        Ok(match request {
            Request::Send(to, messages) => {
                self.round_bytes += messages.iter().map(|it| it.body.len()).sum::<usize>();
                self.submit(id, Submission::One(to, messages));
                None
            }
            Request::SendMany(audience, message) => {
                self.round_bytes += message.body.len() + audience.recipients.len() * INPUT_BYTES;
                self.submit(id, Submission::Many(audience, Box::new(message)));
                None
            }
            Request::Fanout(fanout, crate::FanoutAction::Cancel)
                if !outbox.cancel_fanout(cx, fanout)? =>
            {
                self.cancels.push((id, request));
                None
            }
            Request::Cancel(message) if !outbox.recall(cx, message)? => {
                self.cancels.push((id, request));
                None
            }
            Request::Fanout(fanout, action) => {
                Some(Response::Fanout(outbox.serve_fanout(cx, fanout, action)?))
            }
            Request::Call(to, message) => {
                self.defer(id, Job::Call(to, message));
                None
            }
            Request::Reply(to, message) => {
                self.defer(id, Job::Reply((to, Answer::Consumer), message));
                None
            }
            Request::Decline(to) => {
                let empty = NewMessage::new(Bytes::new());
                self.defer(id, Job::Reply((to, Answer::NoConsumer), empty));
                None
            }
            Request::Status(message, until) => outbox.status(cx, id, message, until)?.map(one),
            Request::Summary(messages) => Some(Response::Statuses(outbox.summary(cx, &messages)?)),
            Request::Cancel(message) => Some(one(outbox.cancel(cx, message)?)),
            Request::CancelAll(to) => {
                outbox.begin_bulk(id, to, None, Operation::Cancel);
                None
            }
            Request::Retry(message) => Some(one(outbox.retry(cx, message)?)),
            Request::RetryAll { to, unconfirmed } => {
                outbox.begin_bulk(id, to, None, Operation::Retry(unconfirmed));
                None
            }
            Request::Discard(message) => Some(Response::Tally(outbox.discard(cx, message)?)),
            Request::DiscardAll(to) => {
                outbox.begin_bulk(id, to, None, Operation::Discard);
                None
            }
            Request::SendPiped(position, to, messages) => {
                self.round_bytes += messages
                    .iter()
                    .map(|message| message.body.len())
                    .sum::<usize>();
                self.submit(id, Submission::Piped(position, to, messages));
                None
            }
            Request::MoveBacklog {
                from,
                to,
                unconfirmed,
            } => {
                outbox.begin_bulk(id, from, None, Operation::Move { to, unconfirmed });
                None
            }
            Request::Excerpts(ids) => Some(Response::Excerpts(outbox.excerpts(cx, &ids)?)),
            Request::ReadBacklog { to, after } => {
                Some(Response::Backlog(outbox.read_backlog(cx, to, after)?))
            }
            Request::MailAcks => {
                self.stopping.push(id);
                None
            }
            Request::ListOutbox {
                to,
                failed,
                after,
                limit,
            } => Some(Response::Statuses(outbox.list(
                cx,
                (to, None),
                failed,
                after,
                limit,
            )?)),
            Request::Receive {
                consumer,
                mut filter,
                limit,
                lease_ms,
                wait,
            } => {
                if filter.at_most_once {
                    // Such readers return transactions, and a message to oneself has none.
                    filter.except_senders.insert(cx.own);
                }
                queue.requests.note_consumer(cx, consumer, &filter);
                queue.receive(crate::queue::Demand {
                    id,
                    consumer,
                    filter,
                    limit,
                    lease_ms,
                    wait,
                });
                None
            }
            Request::Settle(ids, how, consumer) => {
                if let (Some(acks), crate::Disposition::Ack) = (&mut self.acks, how) {
                    acks.insert(id);
                }
                Some(Response::Ids(queue.settle_all(cx, ids, how, consumer)?))
            }
            Request::Nack(tokens, nack) => Some(Response::Ids(queue.nack(cx, tokens, &nack)?)),
            Request::Extend(tokens, lease_ms) => {
                Some(Response::Ids(queue.extend(cx, tokens, lease_ms)))
            }
            Request::Resume(tokens, lease_ms) => {
                Some(Response::Ids(queue.resume(cx, tokens, lease_ms)?))
            }
            Request::Outlook(consumer, mut filter) => {
                filter.leave_out(&cx.apps);
                if filter.namespace.is_none() {
                    let names = cx
                        .subscriptions
                        .iter()
                        .map(|subscription| subscription.spec.name.clone());
                    filter.except_namespaces.extend(names);
                }
                Some(Response::Outlook(queue.outlook(cx, consumer, &filter)))
            }
            Request::Inspect { id, body } => Some(Response::Messages(Vec::from_iter(
                queue.inspect(cx, id, body)?,
            ))),
            Request::Release(consumer) => {
                queue.release_consumer(cx, consumer)?;
                Some(Response::Done)
            }
            Request::Reclaim {
                consumer,
                leases,
                lease_ms,
            } => Some(Response::Ids(
                queue.reclaim_leases(cx, consumer, &leases, lease_ms)?,
            )),
            Request::Close(consumer) => {
                queue.close(cx, consumer)?;
                Some(Response::Done)
            }
            Request::ListQueue {
                filter,
                parked,
                limit,
            } => Some(Response::Messages(
                queue.list(cx, &filter, parked, limit, false)?,
            )),
            Request::Peek(filter, limit) => Some(Response::Messages(
                queue.list(cx, &filter, false, limit, true)?,
            )),
            Request::PeekParked(filter, limit) => Some(Response::Messages(
                queue.list(cx, &filter, true, limit, true)?,
            )),
            Request::Activity(filter, limit) => {
                Some(Response::Activity(queue.activity(cx, &filter, limit)?))
            }
            Request::Abandon(other) => {
                if queue.abandon(other) || outbox.abandon(other) {
                    cx.respond(other, Response::Done);
                }
                self.hurry_send(other);
                Some(Response::Done)
            }
            Request::Stats => Some(Response::Stats(self.read_stats()?)),
            Request::App(request) => Some(Response::Apps(self.serve_app(request)?)),
            Request::Subscription(request) => self.serve_subscription(id, request)?,
            Request::As(grant, request) => self.serve_as(id, grant, *request)?,
        })
    }

    /// The node is about to stop, so lost mail is replaced without a backoff.
    #[doc(hidden)]
    pub fn begin_drain(&mut self) {
        self.outbox.begin_drain(&mut self.cx);
    }

    /// What a stop can still hand over. Call it after a [`flush`](Self::flush). Failed queues have nothing.
    #[doc(hidden)]
    pub fn drain_state(&mut self) -> crate::OutboxDrain {
        if self.failure.is_some() {
            return crate::OutboxDrain::default();
        }
        match self.outbox.drain_state(&mut self.cx) {
            Ok(mut state) => {
                self.outbox.drain_retractions(&mut state);
                state
            }
            Err(error) => {
                self.fail(error);
                crate::OutboxDrain::default()
            }
        }
    }

    /// What a stop leaves; `None` if the store has failed. Call it after a [`flush`](Self::flush).
    #[doc(hidden)]
    pub fn count_unshared(&mut self) -> Option<crate::UnsharedMessages> {
        if self.failure.is_some() {
            return None;
        }
        let count = self.outbox.count_unshared(&mut self.cx);
        count.map_err(|error| self.fail(error)).ok()
    }

    /// The statistics of both queues, uncommitted changes included.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn read_stats(&mut self) -> Result<Box<QueueStats>, StoreError> {
        let oldest_age_ms = self.queue.oldest_age_ms(&mut self.cx)?;
        let mut stats = self.stats();
        stats.queue.oldest_age_ms = oldest_age_ms;
        stats.disk_full = self.cx.rows.room() < crate::BUNDLE_BYTES as u64
            || self.outbox.lacks_disk(&mut self.cx)
            || self.queue.lacks_disk(&mut self.cx);
        // No commit need follow, and other programs can fill or free the disk before the next round.
        self.cx.rows.forget_room();
        Ok(stats)
    }

    /// Like [`read_stats`](Self::read_stats), without the figures that need the store.
    pub fn stats(&self) -> Box<QueueStats> {
        let mut stats = QueueStats {
            counters: self.cx.counters,
            failure: self.failure.clone(),
            ..QueueStats::default()
        };
        self.outbox.report(&self.cx, &mut stats);
        self.queue.report(&self.cx, &mut stats);
        self.cx.peers.report(&mut stats);
        self.report_apps(&mut stats);
        self.cx.explain_stats(&mut stats);
        Box::new(stats)
    }
}
