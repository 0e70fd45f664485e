//! The application's calls for the live messages of a group.

use std::task::{Context, Poll, Waker};

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::wire::cbor::to_vec;
use overlane_delivery::{AppRules, Grant};

use super::super::port::{Shared, is_wildcard};
use super::super::{BODY_MAX_BYTES, LiveListener};
use super::note::{Body, Note};
use super::outlet::Outlet;
use super::{LiveError, LivePort, ROOM_NAMESPACES_MAX, stream_name};
use crate::Now;

/// One namespace of a group, and the application that uses it.
#[derive(Debug, Clone, Copy)]
pub struct Channel<'a> {
    /// The group.
    pub group: GroupId,
    /// The namespace.
    pub namespace: &'a str,
    /// The application's limits, if it has any.
    pub grant: Option<&'a Grant>,
}

impl LivePort {
    /// Sets how the port asks the driver for [`handle_live`](crate::Peer::handle_live) when a room has changed. That
    /// includes the drop of a handle.
    pub fn wake_rooms_with(&self, driver: Waker) {
        self.lock().rooms.driver = Some(driver);
    }

    /// Queues a copy of a message for each member that listens. The first messages wait until a host has named those.
    ///
    /// # Errors
    /// The body or the namespace is invalid, the node may not use the group, or the copies exceed the budget.
    pub fn send_to_group(
        &self,
        channel: Channel<'_>,
        body: &[u8],
        now: Now,
    ) -> Result<(), LiveError> {
        let mut shared = self.lock();
        if body.len() > BODY_MAX_BYTES {
            return Err(LiveError::TooLarge { bytes: body.len() });
        }
        let outlet = shared.outlet(channel, now)?;
        let is_arriving = outlet.here_until_ms <= now.steady_ms;
        outlet.note_send(now.steady_ms);
        let is_known = outlet.listeners.is_some();
        let sent = if is_known {
            shared.fan_out(channel.group, channel.namespace, body, now)
        } else {
            shared.counts.not_ready += outlet.hold(body, now.steady_ms);
            Ok(())
        };
        if is_arriving || !is_known {
            shared.rooms.change(channel.group);
        }
        sent
    }

    /// Counts messages that a client has dropped. The listeners learn of them with the next one.
    pub fn skip_in_group(&self, channel: Channel<'_>, messages: u64, now: Now) {
        let mut shared = self.lock();
        // The count is a client's, so it must leave room for the node's own.
        let messages = messages.min(u32::MAX.into());
        if let Ok(outlet) = shared.outlet(channel, now) {
            outlet.skip(messages);
            shared.counts.congested += messages;
        }
    }

    /// The sends so far no longer keep this node here.
    pub fn end_sends_to_group(&self, channel: Channel<'_>, now: Now) {
        let mut shared = self.lock();
        if let Ok(outlet) = shared.outlet(channel, now) {
            outlet.here_until_ms = 0;
            shared.rooms.change(channel.group);
        }
    }

    /// Polls until a host has named the members that listen.
    pub fn poll_listeners(
        &self,
        channel: Channel<'_>,
        cx: &mut Context<'_>,
        now: Now,
    ) -> Poll<Result<Vec<Did>, LiveError>> {
        let mut shared = self.lock();
        if let Some(listeners) = &shared.outlet(channel, now)?.listeners {
            return Poll::Ready(Ok(listeners.clone()));
        }
        let group = channel.group;
        let room = shared.rooms.room(group);
        if room.is_cut_off() {
            return Poll::Ready(Err(LiveError::NoHost { group }));
        }
        room.wake_later(cx);
        Poll::Pending
    }

    /// Starts a listener, which keeps this node here.
    ///
    /// # Errors
    /// The namespace is invalid, the node may not use the group, or it has too many listeners.
    pub fn listen_in_group(&self, channel: Channel<'_>) -> Result<LiveListener, LiveError> {
        let Channel {
            group,
            namespace,
            grant,
        } = channel;
        let mut shared = self.lock();
        shared.check_room(group, Some(namespace), grant)?;
        let listeners = &shared.rooms.room(group).listeners;
        if listeners.len() >= ROOM_NAMESPACES_MAX && !listeners.contains_key(namespace) {
            return Err(LiveError::TooManyNamespaces);
        }
        if is_wildcard(namespace) {
            return Err(LiveError::Wildcard);
        }
        let stream = stream_name(group, namespace);
        let id = shared.listen(&stream, grant)?;
        let own = shared.own;
        let room = shared.rooms.change(group);
        let count = room.listeners.entry(namespace.to_owned()).or_default();
        *count += 1;
        if *count == 1 {
            room.announcements.reset();
        }
        // A send on this node can come before the peer's next turn.
        if let Some(own) = own
            && let Some(outlet) = room.outlets.get_mut(namespace)
            && let Some(listeners) = &mut outlet.listeners
            && !listeners.contains(&own)
        {
            listeners.push(own);
        }
        Ok(LiveListener {
            port: self.clone(),
            namespace: stream,
            id,
        })
    }

    /// The group with this local name or this id, among those whose rosters the peer has.
    pub fn find_room(&self, name: &str) -> Option<GroupId> {
        let shared = self.lock();
        let rosters = shared
            .rooms
            .rooms
            .values()
            .filter_map(|room| room.roster.as_ref());
        let named = rosters
            .filter(|roster| roster.name == name)
            .map(|roster| roster.group)
            .next();
        named.or_else(|| {
            shared
                .rooms
                .rooms
                .get(&name.parse().ok()?)?
                .roster
                .as_ref()
                .map(|roster| roster.group)
        })
    }

    /// The names of the groups that a program uses, and whose presence or live messages are stuck.
    pub fn stuck_rooms(&self, now: Now) -> Vec<(String, LiveError)> {
        let shared = self.lock();
        let rooms = shared.rooms.rooms.iter();
        let used = rooms.filter(|(_, room)| room.is_used(now.steady_ms));
        let stuck = used.filter_map(|(&group, room)| {
            let outlets = room.outlets.values();
            let mut sending = outlets.filter(|outlet| now.steady_ms < outlet.here_until_ms);
            let no_host = room.is_cut_off().then_some(LiveError::NoHost { group });
            let error = no_host.or_else(|| sending.find_map(|outlet| outlet.obstacle.clone()))?;
            Some((room.roster.as_ref()?.name.clone(), error))
        });
        stuck.collect()
    }
}

impl Shared {
    /// Checks a call for a namespace of a group, or without one for its presence.
    pub(super) fn check_room(
        &self,
        group: GroupId,
        namespace: Option<&str>,
        grant: Option<&Grant>,
    ) -> Result<(), LiveError> {
        let own = self.own.ok_or(LiveError::Closed)?;
        AppRules::check_group(self.apps.as_ref(), group, namespace, grant)?;
        let room = self.rooms.rooms.get(&group);
        room.map_or(Ok(()), |room| room.check(group, own, namespace.is_none()))
    }

    /// The outlet of a channel, which follows its listeners from now on.
    fn outlet(&mut self, channel: Channel<'_>, now: Now) -> Result<&mut Outlet, LiveError> {
        let Channel {
            group,
            namespace,
            grant,
        } = channel;
        self.check_room(group, Some(namespace), grant)?;
        let is_idle = |outlet: &Outlet| outlet.follows_until_ms <= now.steady_ms;
        let outlets = &mut self.rooms.room(group).outlets;
        let is_new = outlets.get(namespace).is_none_or(is_idle);
        if outlets.len() >= ROOM_NAMESPACES_MAX && !outlets.contains_key(namespace) {
            let idle = outlets.iter().find(|(_, outlet)| is_idle(outlet));
            let idle = idle.ok_or(LiveError::TooManyNamespaces)?.0.clone();
            outlets.remove(&idle);
        }
        let room = if is_new {
            self.rooms.change(group)
        } else {
            self.rooms.room(group)
        };
        let outlet = room.outlets.entry(namespace.to_owned()).or_default();
        outlet.follow(now.steady_ms);
        Ok(outlet)
    }

    fn fan_out(
        &mut self,
        group: GroupId,
        namespace: &str,
        body: &[u8],
        now: Now,
    ) -> Result<(), LiveError> {
        let Some(outlet) = self.rooms.room(group).outlets.get_mut(namespace) else {
            return Ok(());
        };
        let copies = outlet.address(body.len());
        self.counts.congested += u64::from(copies.is_err());
        let stream = stream_name(group, namespace);
        for (listener, missed) in copies? {
            self.announce(group, listener, now);
            if missed > 0 {
                self.skip(listener, &stream, missed, now);
            }
            // A refusal is counted, and must not keep the message from the others.
            let _ = self.push(listener, &stream, body, now);
        }
        Ok(())
    }

    /// Queues this node's listeners for a member, unless it has them. A session sends its notes before its messages.
    fn announce(&mut self, group: GroupId, to: Did, now: Now) {
        let room = self.rooms.room(group);
        if room.listeners.is_empty() || self.own == Some(to) {
            return;
        }
        let is_cut_off = room.is_cut_off();
        if room.announcements.take_due(to, is_cut_off, now.steady_ms) {
            let body = Body::Listening(room.topics());
            self.push_note(to, to_vec(&Note { group, body }), now);
        }
    }

    /// Sends or drops the messages that wait for a room's listeners.
    pub(super) fn advance_outlets(&mut self, group: GroupId, now: Now) {
        let room = self.rooms.room(group);
        let mut released = Vec::new();
        for (namespace, outlet) in room.outlets.iter_mut() {
            self.counts.not_ready += outlet.expire(now.steady_ms);
            released.extend(
                std::iter::from_fn(|| outlet.release()).map(|held| (namespace.clone(), held)),
            );
            room.due_ms = room
                .due_ms
                .into_iter()
                .chain(outlet.due_ms(now.steady_ms))
                .min();
        }
        for (namespace, (steady_ms, body)) in released {
            // The copies keep the message's age, so that they wait no longer in all, and a stop waits for them.
            let sent = Now { steady_ms, ..now };
            // The next send gets the error, and the health check shows it.
            let _ = self.fan_out(group, &namespace, &body, sent);
        }
    }
}
