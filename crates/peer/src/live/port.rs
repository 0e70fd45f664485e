//! The state that the application's threads share with the peer, so that neither a send nor a read waits for the driver.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use overlane_core::Did;
use overlane_core::e2e::SessionId;
use overlane_core::e2e::live::Numbered;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_delivery::{AppRules, Grant};

use super::backlog::Backlog;
use super::counts::add;
use super::listener::{Displaced, Fate, Mailbox};
use super::outflow::{Opening, Outflow};
use super::rooms::{Rooms, check_grant};
use super::timers::Timers;
use super::{BODY_MAX_BYTES, LiveCounts, LiveError, LiveListener, LiveMessage};
use crate::Now;

/// The most destinations that the node remembers. A further one replaces the least recently used.
pub const DESTINATIONS_MAX: usize = 4_096;

/// The most bytes that wait for all destinations together. At the limit, the destination of the newest message loses
/// its older ones first, and then the largest destination whose turn is furthest.
pub const WAITING_MAX_BYTES: u64 = 32 << 20;

/// The most listeners of one node. A further one fails with `live/full`.
pub const LISTENERS_MAX: usize = 1_024;

/// A destination counts as in use for this long after a send.
const IN_USE_MS: u64 = 60_000;

/// Why a caller has dropped messages before they reached the port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Skip {
    /// The destination's name is not yet current.
    NotReady,
    /// A client could not pass them on quickly enough.
    Congested,
}

/// The application's end of live messages. After each call, the driver must call
/// [`handle_live`](crate::Peer::handle_live) if [`take_wake`](Self::take_wake) says so.
#[derive(Debug, Clone, Default)]
pub struct LivePort(Arc<Mutex<Shared>>);

#[derive(Debug, Default)]
pub(super) struct Shared {
    /// `None` unless the node is running.
    pub(super) own: Option<Did>,
    pub(super) counts: LiveCounts,
    /// `None` until the queues have reported them.
    pub(super) apps: Option<AppRules>,

    outflows: OrderedMap<Did, Box<Outflow>>,
    /// Numbers the node's messages to itself.
    own_streams: Backlog,
    waiting_bytes: u64,
    next_stream: u64,
    pub(super) timers: Timers,
    /// The destinations that have changed since the peer last advanced them.
    pub(super) changed: OrderedSet<Did>,
    pub(super) wants_ready: bool,
    /// Whether the driver has been asked for a turn that it has yet to take.
    pub(super) is_woken: bool,

    mailboxes: OrderedMap<String, Vec<Mailbox>>,
    listeners: usize,
    next_listener: u64,
    /// The namespace of the latest message that found no listener.
    unheard: Option<String>,

    pub(super) rooms: Rooms,
}

impl LivePort {
    pub(super) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks what [`send`](Self::send) checks before it looks at the destination.
    ///
    /// # Errors
    /// The body or the namespace is invalid, the grant does not reach it, or the node has shut down.
    pub fn check(
        &self,
        namespace: &str,
        body_bytes: usize,
        grant: Option<&Grant>,
    ) -> Result<(), LiveError> {
        self.lock().check(namespace, body_bytes, grant)
    }

    /// Queues a message, which may displace older ones.
    ///
    /// # Errors
    /// Those of [`check`](Self::check), and a refusal with which the destination has answered an earlier message.
    pub fn send(
        &self,
        to: Did,
        namespace: &str,
        body: &[u8],
        grant: Option<&Grant>,
        now: Now,
    ) -> Result<(), LiveError> {
        let mut shared = self.lock();
        shared.check(namespace, body.len(), grant)?;
        shared.push(to, namespace, body, now)
    }

    /// Counts messages that the caller has dropped. A listener at `to` learns of them with the next one.
    pub fn skip(&self, to: Option<Did>, namespace: &str, messages: u64, cause: Skip, now: Now) {
        let mut shared = self.lock();
        match cause {
            Skip::NotReady => {
                add(&mut shared.counts.not_ready, messages);
                shared.wants_ready = true;
            }
            // The count is a client's, so it must leave room for the node's own.
            Skip::Congested => shared.counts.congested += messages.min(u32::MAX.into()),
        }
        if let Some(to) = to {
            shared.skip(to, namespace, messages, now);
        }
    }

    /// Asks a destination whether it takes messages in a namespace, unless it has just said so.
    /// [`reached`](Self::reached) gives the result.
    pub fn begin_reach(&self, to: Did, namespace: &str, now: Now) {
        let mut shared = self.lock();
        if shared.own != Some(to) {
            shared.use_outflow(to, |flow, _| flow.begin_reach(to, namespace, now.steady_ms));
        }
    }

    /// The result of a [`begin_reach`](Self::begin_reach) at this monotonic time, once there is one.
    pub fn reached(
        &self,
        to: Did,
        namespace: &str,
        since_ms: u64,
    ) -> Option<Result<(), LiveError>> {
        let shared = self.lock();
        if shared.own == Some(to) {
            return Some(Ok(()));
        }
        shared.outflows.get(&to)?.reached(to, namespace, since_ms)
    }

    /// Whether the driver must be asked for a turn. It returns `true` once for each turn.
    pub fn take_wake(&self) -> bool {
        let mut shared = self.lock();
        let has_work = shared.wants_ready || !shared.changed.is_empty();
        has_work && !std::mem::replace(&mut shared.is_woken, true)
    }

    /// Starts a listener, which gets every message that arrives from now on.
    ///
    /// # Errors
    /// Those of [`check`](Self::check), [`LiveError::Wildcard`] and [`LiveError::Full`].
    pub fn listen(
        &self,
        namespace: &str,
        grant: Option<&Grant>,
    ) -> Result<LiveListener, LiveError> {
        let mut shared = self.lock();
        shared.check(namespace, 0, grant)?;
        let id = shared.listen(namespace, grant)?;
        Ok(LiveListener {
            port: self.clone(),
            namespace: namespace.to_owned(),
            id,
        })
    }

    /// The number of listeners in each namespace that has any.
    pub fn listeners(&self) -> Vec<(String, usize)> {
        let shared = self.lock();
        let namespaces = shared.mailboxes.iter().map(|(namespace, mailboxes)| {
            let open = mailboxes.iter().filter(|mailbox| mailbox.is_open());
            (namespace.clone(), open.count())
        });
        namespaces.filter(|(_, listeners)| *listeners > 0).collect()
    }

    /// The namespace of the latest message that found no listener.
    pub fn unheard(&self) -> Option<String> {
        self.lock().unheard.clone()
    }

    /// The counts since the start.
    pub fn counts(&self) -> LiveCounts {
        self.lock().counts
    }

    /// The destinations that are in use, and that refuse this node or one of its namespaces.
    pub fn obstacles(&self, now: Now) -> Vec<(Did, LiveError)> {
        let shared = self.lock();
        let flows = shared.outflows.iter();
        let in_use = flows.filter(|(_, flow)| now.steady_ms < flow.used_ms() + IN_USE_MS);
        let since_ms = now.steady_ms.saturating_sub(IN_USE_MS);
        in_use
            .filter_map(|(&to, flow)| Some((to, flow.last_refusal(to, since_ms)?)))
            .collect()
    }

    /// Whether a message from this monotonic time or before is waiting for a destination that may still answer.
    pub fn has_waiting(&self, since_ms: u64) -> bool {
        let shared = self.lock();
        shared.rooms.has_waiting(since_ms)
            || shared.outflows.values().any(|flow| {
                let oldest_ms = flow.backlog.oldest_ms();
                flow.obstacle.is_none() && oldest_ms.is_some_and(|oldest_ms| oldest_ms <= since_ms)
            })
    }

    /// Whether the application sends or listens.
    pub(super) fn is_in_use(&self) -> bool {
        let shared = self.lock();
        shared.listeners > 0 || !shared.changed.is_empty() || shared.timers.due_ms().is_some()
    }

    /// Whether the applications' lists of senders allow a message, once the queues have reported them.
    pub(super) fn is_app_sender(&self, from: Did, namespace: &str) -> Option<bool> {
        Some(self.lock().apps.as_ref()?.allows(from, namespace))
    }

    pub(super) fn take_opening(&self, to: Did, handshake: SessionId) -> Option<Opening> {
        self.lock().outflows.get_mut(&to)?.take_opening(handshake)
    }

    pub(super) fn open(&self, own: Did, first_stream: u64) {
        let mut shared = self.lock();
        shared.own = Some(own);
        shared.next_stream = first_stream;
    }

    /// Erases the keys and ends the listeners, although handles outlive the node.
    pub(super) fn close(&self) {
        let shared = &mut *self.lock();
        shared.own = None;
        for mut flow in std::mem::take(&mut shared.outflows).into_values() {
            flow.end(&mut shared.counts);
        }
        for mailbox in shared.mailboxes.values_mut().flatten() {
            mailbox.close(LiveError::Closed);
        }
        shared.rooms.wake_handles();
    }

    pub(super) fn set_apps(&self, apps: &AppRules) {
        let mut shared = self.lock();
        if shared.apps.as_ref() == Some(apps) {
            return;
        }
        shared.apps = Some(apps.clone());
        shared.rooms.wake_handles();
        for (namespace, mailboxes) in shared.mailboxes.iter_mut() {
            for mailbox in mailboxes {
                if let Err(error) = check_grant(apps, namespace, mailbox.grant.as_ref()) {
                    mailbox.revoke(error.into());
                }
            }
        }
    }

    pub(super) fn drop_notes(&self, to: Did) {
        if let Some(flow) = self.lock().outflows.get_mut(&to) {
            flow.notes.clear();
        }
    }

    /// Calls [`Outflow::restart`], and returns whether there is a flow to `to`.
    pub(super) fn restart(&self, to: Did) -> bool {
        let mut shared = self.lock();
        let has_flow = shared.outflows.contains_key(&to);
        if has_flow {
            shared.use_outflow(to, |flow, shared| flow.restart(&mut shared.counts));
        }
        has_flow
    }
}

impl Shared {
    fn check(
        &self,
        namespace: &str,
        body_bytes: usize,
        grant: Option<&Grant>,
    ) -> Result<(), LiveError> {
        if self.own.is_none() {
            return Err(LiveError::Closed);
        }
        AppRules::check(self.apps.as_ref(), namespace, grant)?;
        if body_bytes > BODY_MAX_BYTES {
            return Err(LiveError::TooLarge { bytes: body_bytes });
        }
        Ok(())
    }

    /// Queues a message that has been checked.
    pub(super) fn push(
        &mut self,
        to: Did,
        namespace: &str,
        body: &[u8],
        now: Now,
    ) -> Result<(), LiveError> {
        let now_ms = now.steady_ms;
        if self.own == Some(to) {
            self.own_streams
                .push(namespace, body, &mut self.next_stream, now_ms);
            let waiting = self.own_streams.pop();
            let undelivered = waiting.and_then(|waiting| {
                let message = waiting.numbered();
                self.deliver(to, &message, message.index.checked_sub(message.start))
            });
            self.counts.sent += 1;
            self.counts.undelivered += undelivered.map_or(1, |senders| {
                senders.iter().filter(|&&sender| sender == to).count() as u64
            });
            return Ok(());
        }
        self.use_outflow(to, |flow, shared| {
            flow.note_send(now_ms);
            if let Some(error) = flow.refusal(to, namespace, now_ms) {
                flow.backlog.skip(namespace, 1, &mut shared.next_stream);
                shared.counts.refused += 1;
                return Err(error);
            }
            flow.backlog
                .push(namespace, body, &mut shared.next_stream, now_ms);
            let budget_bytes = WAITING_MAX_BYTES.saturating_sub(shared.waiting_bytes);
            flow.trim(budget_bytes, &mut shared.counts);
            Ok(())
        })
    }

    /// Queues a presence note in the session with a node.
    pub(super) fn push_note(&mut self, to: Did, note: Vec<u8>, now: Now) {
        self.use_outflow(to, |flow, _| flow.push_note(note, now.steady_ms));
    }

    /// Ends the listeners of a namespace.
    pub(super) fn revoke_listeners(&mut self, namespace: &str, error: &LiveError) {
        for mailbox in self.mailboxes.get_mut(namespace).into_iter().flatten() {
            mailbox.revoke(error.clone());
        }
    }

    /// Leaves a gap in a stream for messages that have been counted.
    pub(super) fn skip(&mut self, to: Did, namespace: &str, messages: u64, now: Now) {
        let messages = messages.min(u32::MAX.into());
        if self.own == Some(to) {
            self.own_streams
                .skip(namespace, messages, &mut self.next_stream);
        } else if self.own.is_some() {
            self.use_outflow(to, |flow, shared| {
                flow.keep(now.steady_ms);
                flow.backlog
                    .skip(namespace, messages, &mut shared.next_stream);
            });
        }
    }

    /// Adds a mailbox in a namespace that has been checked, and returns its ID.
    pub(super) fn listen(
        &mut self,
        namespace: &str,
        grant: Option<&Grant>,
    ) -> Result<u64, LiveError> {
        if is_wildcard(namespace) {
            return Err(LiveError::Wildcard);
        }
        if self.listeners >= LISTENERS_MAX {
            return Err(LiveError::Full);
        }
        self.listeners += 1;
        self.next_listener += 1;
        let mailboxes = self.mailboxes.entry(namespace.to_owned()).or_default();
        mailboxes.push(Mailbox::new(self.next_listener, grant.cloned()));
        Ok(self.next_listener)
    }

    /// Takes a flow out of the table, so that it can be changed beside the counts. Put it back or end it.
    pub(super) fn take_outflow(&mut self, to: Did) -> Option<Box<Outflow>> {
        let flow = self.outflows.remove(&to)?;
        self.waiting_bytes -= flow.backlog.bytes();
        Some(flow)
    }

    pub(super) fn put_outflow(&mut self, to: Did, flow: Box<Outflow>) {
        self.waiting_bytes += flow.backlog.bytes();
        self.outflows.insert(to, flow);
    }

    /// Changes a flow, which is created if necessary, and marks it for the peer's next turn.
    fn use_outflow<T>(&mut self, to: Did, change: impl FnOnce(&mut Outflow, &mut Self) -> T) -> T {
        let mut flow = self.take_outflow(to).unwrap_or_default();
        if self.outflows.len() >= DESTINATIONS_MAX {
            self.evict_outflow();
        }
        let result = change(&mut flow, self);
        self.put_outflow(to, flow);
        self.changed.insert(to);
        result
    }

    fn evict_outflow(&mut self) -> Option<()> {
        let flows = self.outflows.iter();
        let (&to, _) = flows.min_by_key(|(_, flow)| flow.used_ms())?;
        self.take_outflow(to)?.end(&mut self.counts);
        self.timers.set(to, None);
        self.changed.remove(&to);
        Some(())
    }

    /// Whether a gap in a stream is a loss. A group's stream also has a gap for the time in which this node did not
    /// listen, so there it counts only after a present listener has had a message of that sender.
    pub(super) fn is_gap_lost(&self, from: Did, stream: &str) -> bool {
        let mut mailboxes = self.mailboxes.get(stream).into_iter().flatten();
        !stream.starts_with(super::rooms::STREAM_PREFIX)
            || mailboxes.any(|mailbox| mailbox.has_heard(from))
    }

    /// Gives a message to its namespace's listeners. Returns the senders of the messages that it has displaced from all
    /// of them, or `None` if nobody listens.
    pub(super) fn deliver(
        &mut self,
        from: Did,
        numbered: &Numbered<'_>,
        missed: Option<u64>,
    ) -> Option<Vec<Did>> {
        // What a group's member sent while nobody here listened was not dropped, so a new listener has not missed it.
        let has_returned = numbered.start > 0 && !self.is_gap_lost(from, numbered.namespace);
        let missed = missed.map(|missed| if has_returned { 0 } else { missed });
        let mailboxes = self
            .mailboxes
            .get_mut(numbered.namespace)
            .into_iter()
            .flatten();
        let mut mailboxes = mailboxes.filter(|mailbox| mailbox.is_open()).peekable();
        if mailboxes.peek().is_none() {
            self.counts.no_listener += 1;
            // A group's stream has no namespace in which a program could listen.
            let is_pairwise = !numbered.namespace.starts_with(super::rooms::STREAM_PREFIX);
            if is_pairwise && self.unheard.as_deref() != Some(numbered.namespace) {
                self.unheard = Some(numbered.namespace.to_owned());
            }
            return None;
        }
        let message = LiveMessage {
            from,
            body: Bytes::copy_from_slice(numbered.body),
            missed,
            stream: numbered.stream,
            index: numbered.index,
        };
        let fate = Arc::<Fate>::default();
        let mut displaced = Displaced::default();
        for mailbox in mailboxes {
            mailbox.push(message.clone(), Arc::clone(&fate), &mut displaced);
        }
        displaced.release(from, fate);
        self.counts.received += 1;
        self.counts.overrun += displaced.overrun;
        Some(displaced.undelivered)
    }

    pub(super) fn mailbox(&mut self, namespace: &str, id: u64) -> Option<&mut Mailbox> {
        let mut mailboxes = self.mailboxes.get_mut(namespace)?.iter_mut();
        mailboxes.find(|mailbox| mailbox.id == id)
    }

    pub(super) fn remove_mailbox(&mut self, namespace: &str, id: u64) {
        let Some(mailboxes) = self.mailboxes.get_mut(namespace) else {
            return;
        };
        mailboxes.retain(|mailbox| mailbox.id != id);
        self.listeners -= 1;
        self.rooms.unlisten(namespace);
        if mailboxes.is_empty() {
            self.mailboxes.remove(namespace);
        }
    }
}

/// The receive queue reads such a namespace as a pattern. Here it would silently match nothing.
pub(super) fn is_wildcard(namespace: &str) -> bool {
    namespace == "*" || namespace.ends_with(".*")
}
