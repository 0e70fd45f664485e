//! Serves the requests about applications, and those that are confined to one.
//!
//! Invariant: a confined request reads and changes only its application's messages. A kind of
//! request that is not checked here is refused.

use std::mem::take;

use super::Queues;
use crate::apps::{App, AppDepth, AppRequest, AppStats, Grant, TokenHash, owns};
use crate::outbox::Operation;
use crate::{
    DeliveryError, Filter, LeaseToken, MessageId, QueueStats, Request, RequestId, Response,
    SubscriptionRequest, SubscriptionSpec,
};

impl Grant {
    pub(crate) fn check_token(&self, current: &TokenHash) -> Result<(), DeliveryError> {
        if self.token.is_none_or(|token| token == *current) {
            return Ok(());
        }
        Err(self.forbid("use a token that was replaced".to_owned()))
    }

    pub(crate) fn check_namespace(&self, namespace: &str) -> Result<(), DeliveryError> {
        match owns(self.app.as_bytes(), namespace.as_bytes()) {
            true => Ok(()),
            false => Err(self.forbid(format!("use the namespace {namespace:?}"))),
        }
    }

    fn narrow(&self, filter: &mut Filter) -> Result<(), DeliveryError> {
        let all = || format!("{}.*", self.app);
        self.check_namespace(filter.namespace.get_or_insert_with(all))
    }

    pub(crate) fn forbid(&self, action: String) -> DeliveryError {
        let app = self.app.clone();
        DeliveryError::Forbidden { app, action }
    }
}

impl Queues {
    /// Serves a request for a node that is not running, and commits it. Unlike a
    /// [`flush`](Self::flush), this transmits and expires nothing.
    ///
    /// # Errors
    /// The request is invalid, or the store fails.
    pub fn change_apps(&mut self, request: AppRequest) -> Result<Vec<App>, DeliveryError> {
        if let Some(failure) = self.failure.clone() {
            return Err(failure.into());
        }
        let changed = self.serve_app(request).and_then(|apps| {
            self.queue.count_all(&mut self.cx)?;
            self.cx.rows.commit()?;
            Ok(apps)
        });
        if let Err(DeliveryError::StoreFailed(error)) = &changed {
            self.fail(error.clone());
        }
        changed
    }

    pub(super) fn serve_app(&mut self, request: AppRequest) -> Result<Vec<App>, DeliveryError> {
        let cx = &mut self.cx;
        let app = match request {
            AppRequest::Authenticate(token) => {
                let found = cx.apps.declared.iter().filter(|it| it.token == token);
                return Ok(found.map(|it| it.app.clone()).collect());
            }
            AppRequest::Add(app, token) => {
                return self.serve_app(AppRequest::Reset(app, token, crate::AppReset::default()));
            }
            AppRequest::Reset(app, token, reset) => {
                let name = app.name.clone();
                let old = cx.apps.add(&mut cx.rows, app, token, reset)?;
                if old.is_none() {
                    let number = cx.apps.number_of(name.as_bytes());
                    self.queue.adopt_partials(cx, number)?;
                }
                old
            }
            AppRequest::SetToken(name, token) => {
                let declared = cx.apps.named_mut(&name)?;
                declared.token = token;
                declared.save(&mut cx.rows);
                Some(declared.app.clone())
            }
            AppRequest::Remove(name) => {
                let declared = cx.apps.named_mut(&name)?;
                let (number, app) = (declared.number, declared.app.clone());
                self.queue.release_app(cx, number)?;
                cx.apps.remove(&mut cx.rows, number);
                Some(app)
            }
        };
        self.cx.apps.copy_rules();
        self.queue.retry_blocked();
        self.queue.update_filters(&self.cx);
        self.end_lapsed_grants();
        Ok(app.into_iter().collect())
    }

    /// Gives the application with this token a random hash, for which nobody has a token.
    pub(super) fn revoke_token(&mut self, token: crate::TokenHash) -> crate::rows::Stored {
        let mut declared = self.cx.apps.declared.iter();
        let Some(app) = declared.find(|declared| declared.token == token) else {
            return Ok(());
        };
        let name = app.app.name.clone();
        tracing::warn!(
            app = name,
            "this home has gone back in time; revoked a replaced token again, so the application needs `app new-token`"
        );
        let mut unknown = [0; 32];
        self.cx.random.fill(&mut unknown);
        match self.serve_app(AppRequest::SetToken(name, unknown)) {
            Err(DeliveryError::StoreFailed(error)) => Err(error),
            _ => Ok(()),
        }
    }

    fn check_grant(&mut self, grant: &Grant) -> Result<(), DeliveryError> {
        grant.check_token(&self.cx.apps.named_mut(&grant.app)?.token)
    }

    /// Refuses the waiting requests whose application or token is gone.
    fn end_lapsed_grants(&mut self) {
        for (id, grant) in take(&mut self.confined) {
            match self.check_grant(&grant) {
                Ok(()) => _ = self.confined.insert(id, grant),
                Err(error) => {
                    if self.queue.abandon(id) || self.outbox.abandon(id) {
                        self.cx.refuse(id, error);
                    }
                }
            }
        }
    }

    /// Removes and returns the ids of received messages that are not the application's.
    fn take_foreign<T: Copy + Into<LeaseToken>>(
        &mut self,
        grant: &Grant,
        named: &mut Vec<T>,
    ) -> Result<Vec<MessageId>, DeliveryError> {
        let mut foreign = Vec::new();
        for one in take(named) {
            let id = LeaseToken::id(one.into());
            match self.queue.is_owned(&mut self.cx, id, &grant.app)? {
                true => named.push(one),
                false => foreign.push(id),
            }
        }
        Ok(foreign)
    }

    /// `None` if the request is answered later.
    pub(super) fn serve_as(
        &mut self,
        id: RequestId,
        grant: Grant,
        mut request: Request,
    ) -> Result<Option<Response>, DeliveryError> {
        // These only release what the caller holds, which it must be able to do after a removal.
        if matches!(request, Request::Close(_) | Request::Abandon(_)) {
            return self.serve(id, request);
        }
        self.check_grant(&grant)?;
        let (app, mut foreign) = (Some(grant.app.as_bytes()), Vec::new());
        match &mut request {
            Request::Send(_, messages) | Request::SendPiped(_, _, messages) => {
                for message in messages {
                    grant.check_namespace(&message.namespace)?;
                }
            }
            Request::Call(_, message) | Request::SendMany(_, message) => {
                grant.check_namespace(&message.namespace)?;
            }
            Request::Fanout(fanout, _) => {
                if self.outbox.app_of_fanout(&mut self.cx, *fanout)? != app {
                    return Err(DeliveryError::Unknown(*fanout));
                }
            }
            Request::Reply(to, message) => {
                let earlier = self.replied(*to, message)?;
                if earlier.is_none_or(|it| self.outbox.app_of(it) != app)
                    && !self.queue.is_owned(&mut self.cx, *to, &grant.app)?
                {
                    return Err(crate::RequestError::NotWaiting(*to).into());
                }
            }
            Request::Summary(messages) => {
                if let Some(other) = messages.iter().find(|id| self.outbox.app_of(**id) != app) {
                    return Err(DeliveryError::Unknown(*other));
                }
            }
            Request::Status(message, _) | Request::Cancel(message) | Request::Retry(message) => {
                if self.outbox.app_of(*message) != app {
                    return Err(DeliveryError::Unknown(*message));
                }
            }
            Request::Receive { filter, .. }
            | Request::ListQueue { filter, .. }
            | Request::Outlook(_, filter)
            | Request::PeekParked(filter, _)
            | Request::Peek(filter, _) => grant.narrow(filter)?,
            Request::Settle(ids, ..) => foreign = self.take_foreign(&grant, ids)?,
            Request::Nack(tokens, _) | Request::Extend(tokens, _) | Request::Resume(tokens, _) => {
                foreign = self.take_foreign(&grant, tokens)?;
            }
            Request::Inspect { id, .. } => {
                if !self.queue.is_owned(&mut self.cx, *id, &grant.app)? {
                    return Ok(Some(Response::Messages(Vec::new())));
                }
            }
            &mut Request::Discard(message) => {
                let own = self.outbox.app_of(message);
                if own.or(self.outbox.app_of_fanout(&mut self.cx, message)?) != app {
                    return Err(DeliveryError::Unknown(message));
                }
            }
            &mut Request::DiscardAll(to) => {
                self.outbox.begin_bulk(id, to, app, Operation::Discard);
                return Ok(None);
            }
            &mut Request::CancelAll(to) => {
                self.accept_before_cancel(&request)?;
                self.outbox.begin_bulk(id, to, app, Operation::Cancel);
                return Ok(None);
            }
            &mut Request::RetryAll { to, unconfirmed } => {
                let operation = Operation::Retry(unconfirmed);
                self.outbox.begin_bulk(id, to, app, operation);
                return Ok(None);
            }
            &mut Request::ListOutbox {
                to,
                failed,
                after,
                limit,
            } => {
                let cx = &mut self.cx;
                let listed = self.outbox.list(cx, (to, app), failed, after, limit)?;
                return Ok(Some(Response::Statuses(listed)));
            }
            Request::Subscription(SubscriptionRequest::Add(SubscriptionSpec { name, .. }))
            | Request::Subscription(SubscriptionRequest::Remove(name)) => {
                grant.check_namespace(name)?
            }
            Request::Subscription(SubscriptionRequest::List) => {}
            _ => return Err(grant.forbid("make this request".to_owned())),
        }
        let mut response = self.serve(id, request)?;
        match &mut response {
            Some(Response::Ids(missed)) => missed.append(&mut foreign),
            Some(Response::Subscriptions(states)) => {
                states.retain(|state| grant.check_namespace(&state.spec.name).is_ok());
            }
            Some(_) => {}
            None => _ = self.confined.insert(id, grant),
        }
        Ok(response)
    }

    pub(super) fn report_apps(&self, stats: &mut QueueStats) {
        let cx = &self.cx;
        for declared in &cx.apps.declared {
            let (app, number) = (declared.app.clone(), declared.number);
            let (messages, problem) = self.outbox.backlog_of(declared.name());
            let outbox = AppDepth {
                messages,
                bytes: cx.outbox_used(number),
                budget_bytes: cx.outbox_budget(number),
            };
            let queue = AppDepth {
                messages: declared.totals.messages,
                bytes: declared.totals.bytes,
                budget_bytes: cx.queue_budget(number),
            };
            let specs = cx
                .subscriptions
                .iter()
                .map(|subscription| &subscription.spec);
            let outside = specs.filter(|spec| {
                owns(app.name.as_bytes(), spec.name.as_bytes())
                    && app.groups.iter().all(|group| group.0 != spec.group)
            });
            stats.apps.push(AppStats {
                outside_subscriptions: outside.map(|spec| spec.name.clone()).collect(),
                app,
                outbox,
                problem,
                queue,
                blocked_senders: self.queue.blocked_in(number),
                refused: declared.refused,
                counters: declared.counters,
            });
        }
        stats.apps.sort_by(|a, b| a.app.name.cmp(&b.app.name));
        stats.blocked_undeclared = self.queue.blocked_in(crate::apps::UNDECLARED);
    }
}

impl super::Context {
    /// The outbox budget of an application, or of the undeclared namespaces.
    pub(crate) fn outbox_budget(&self, app: u64) -> u64 {
        let own = self.apps.get(app).and_then(|it| it.app.outbox_bytes);
        own.unwrap_or(self.limits.outbox_bytes)
    }

    /// The bytes that are charged to that budget.
    pub(crate) fn outbox_used(&self, app: u64) -> u64 {
        self.apps.outbox_bytes(app, self.outbox_bytes)
    }

    /// The budget in the receive queue.
    pub(crate) fn queue_budget(&self, app: u64) -> u64 {
        let own = self.apps.get(app).and_then(|it| it.app.queue_bytes);
        own.unwrap_or(self.limits.queue_bytes)
    }

    /// Whether a node may send to this one in a namespace. In that of a subscription, it could forge a post.
    pub(crate) fn allows(&self, from: overlane_core::Did, namespace: &[u8]) -> bool {
        from == self.own
            || self.apps.allows(from, namespace) && self.subscriptions.named(namespace).is_none()
    }
}
