//! Rooms: who is here in a group, and live messages to the members that listen.
//!
//! A node whose programs hold a handle subscribes to one host of the group (`feed`). That host keeps its subscribers in
//! memory, mirrors the other hosts, and sends each subscriber the part of the table that it has asked for (`hosting`). A
//! sender gives one copy of a message to each listener's pairwise session (`outlet`), so no host sees it.
//!
//! Invariants:
//!
//! - **Listed.** A node shows, sends to and hears only the members of its own roster. A host can hide a member, but
//!   cannot add one.
//! - **Nothing stored.** A note travels in a link frame, or through relays in a live session. Neither is admitted.
//! - **An outage shows nobody leaving.** A member that an outage has hidden counts as here until it has had time to return.
//! - **Answers arrive.** A member that gets a message knows the listeners that its sender had opened (`announce`).
//! - **Unused is free.** A member without a handle sends nothing, gets nothing and has no timer. It only answers a host
//!   that has restarted (`recall`).

mod announce;
mod feed;
mod hosting;
mod note;
mod outlet;
mod port;
mod presence;
mod recall;
mod room;

use std::sync::Arc;
use std::task::{Context, Waker};

use overlane_core::group::GroupId;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::{CborError, from_slice, to_vec};
use overlane_core::wire::link_frame::LinkFrame;
use overlane_core::{Class, Defect, Did};
use overlane_delivery::{AppRules, DeliveryError, Grant};
use overlane_groups::RoomRoster;
use overlane_policy::Policies;

use super::{LiveError, LivePort};
use crate::links::LinkTable;
use crate::{Now, Peer};
pub use note::ROOM_NAMESPACES_MAX;
use note::{Body, Note, Seat};
pub use outlet::FAN_OUT_MAX_BYTES;
pub use port::Channel;
pub use presence::{Presence, PresenceChange};
use recall::Recall;
use room::Room;

/// How long a host may take to answer.
const ANSWER_MS: u64 = 3_000;

/// How long a subscriber whose link has changed may take to subscribe again.
const RELINK_MS: u64 = 3_000;

/// The interval at which a relayed subscriber renews its request. That takes less than 100 B/s on its line.
const RENEW_MS: u64 = 40_000;

/// The silence after which a host drops such a subscriber.
const SILENCE_MS: u64 = 85_000;

// A renewal may take four attempts, whose waits double.
const _: () = assert!(SILENCE_MS > RENEW_MS + 8 * ANSWER_MS);

/// The stream of a group's namespace is named with this prefix, which no pairwise message may use.
pub(super) const STREAM_PREFIX: &str = "overlane/";

/// The namespace of the probes that carry notes.
pub(super) const NOTES: &str = STREAM_PREFIX;

/// The members that are here.
type Table = OrderedMap<Did, Seat>;

fn stream_name(group: GroupId, namespace: &str) -> String {
    format!("{STREAM_PREFIX}{group}/{namespace}")
}

/// The group and the namespace of a stream, unless it is pairwise.
fn split_stream(stream: &str) -> Option<(GroupId, &str)> {
    let (group, namespace) = stream.strip_prefix(STREAM_PREFIX)?.split_once('/')?;
    Some((group.parse().ok()?, namespace))
}

/// Checks that a grant still reaches a listener's stream.
pub(super) fn check_grant(
    apps: &AppRules,
    stream: &str,
    grant: Option<&Grant>,
) -> Result<(), DeliveryError> {
    match split_stream(stream) {
        Some((group, namespace)) => {
            AppRules::check_group(Some(apps), group, Some(namespace), grant)
        }
        None => AppRules::check(Some(apps), stream, grant),
    }
}

/// The rooms of all groups. They are a part of the port's shared state.
#[derive(Debug, Default)]
pub(super) struct Rooms {
    rooms: OrderedMap<GroupId, Room>,
    /// Those that have changed since the peer last advanced them.
    changed: OrderedSet<GroupId>,
    driver: Option<Waker>,
    /// Whether the groups have reported their rosters.
    has_rosters: bool,
    /// Whether the node is stopping.
    has_left: bool,
    versions: u64,
    keeps_silent_members: Defect,
    ignores_removals: Defect,
}

impl Rooms {
    fn room(&mut self, group: GroupId) -> &mut Room {
        self.rooms.entry(group).or_default()
    }

    /// A room that the caller changes, marked for the peer's next turn.
    fn change(&mut self, group: GroupId) -> &mut Room {
        if self.changed.insert(group)
            && let Some(driver) = &self.driver
        {
            driver.wake_by_ref();
        }
        self.room(group)
    }

    /// A listener has been dropped.
    pub(super) fn unlisten(&mut self, stream: &str) {
        if let Some((group, namespace)) = split_stream(stream) {
            self.change(group).listeners.retain(|name, count| {
                *count -= usize::from(name == namespace);
                *count > 0
            });
        }
    }

    /// Makes every waiting handle check again whether it may go on.
    pub(super) fn wake_handles(&mut self) {
        let wakers = self
            .rooms
            .values_mut()
            .flat_map(|room| room.wakers.drain(..));
        wakers.for_each(Waker::wake);
    }

    /// Whether a message from this monotonic time or before waits for a host to name its listeners.
    pub(super) fn has_waiting(&self, since_ms: u64) -> bool {
        let rooms = self.rooms.values().filter(|room| !room.is_cut_off());
        let mut oldest =
            rooms.flat_map(|room| room.outlets.values().filter_map(outlet::Outlet::oldest_ms));
        oldest.any(|oldest_ms| oldest_ms <= since_ms)
    }
}

impl Room {
    fn wake_later(&mut self, cx: &Context<'_>) {
        if !self.wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            self.wakers.push(cx.waker().clone());
        }
    }
}

/// What a room may know of the peer and ask of it, while it handles one input.
struct Turn<'a> {
    own: Did,
    group: GroupId,
    now_ms: u64,
    is_metered: bool,
    /// Whether the node's first link is opening.
    is_dialling: bool,
    has_rosters: bool,
    policies: &'a Policies,
    links: &'a LinkTable,
    versions: &'a mut u64,
    notes: &'a mut Vec<(Did, Note)>,
    syncs: &'a mut OrderedSet<GroupId>,
}

impl Turn<'_> {
    fn is_linked(&self, node: Did) -> bool {
        self.links.to(node).is_some()
    }

    fn send(&mut self, to: Did, body: Body) {
        let group = self.group;
        self.notes.push((to, Note { group, body }));
    }

    fn draw_version(&mut self) -> u64 {
        *self.versions += 1;
        *self.versions
    }

    /// A host has another roster than this node.
    fn request_sync(&mut self) {
        self.syncs.insert(self.group);
    }
}

#[doc(hidden)]
impl Peer {
    /// Broken variants for the simulator.
    pub fn break_rooms(&mut self, keeps_silent_members: Defect, ignores_removals: Defect) {
        let rooms = &mut self.live.port.lock().rooms;
        rooms.keeps_silent_members = keeps_silent_members;
        rooms.ignores_removals = ignores_removals;
    }

    /// Takes the rosters of all of this node's groups.
    pub fn handle_rosters(&mut self, rosters: Vec<Arc<RoomRoster>>, now: Now) {
        let mut shared = self.live.port.lock();
        let rooms = &mut shared.rooms;
        let is_start = !std::mem::replace(&mut rooms.has_rosters, true);
        for (group, room) in rooms.rooms.iter_mut() {
            if !rosters.iter().any(|roster| roster.group == *group) {
                room.is_missing |= room.roster.take().is_some();
                rooms.changed.insert(*group);
            }
        }
        for roster in rosters {
            let room = rooms.rooms.entry(roster.group).or_default();
            let removes = |known: &Arc<RoomRoster>| {
                !roster.is_member || roster.members.len() < known.members.len()
            };
            let is_ignored =
                rooms.ignores_removals.is_injected() && room.roster.as_ref().is_some_and(removes);
            if room.roster.as_ref() == Some(&roster) || is_ignored {
                continue;
            }
            rooms.changed.insert(roster.group);
            for outlet in room.outlets.values_mut() {
                outlet.keep_only(&roster.members);
            }
            room.is_missing = false;
            if is_start && roster.hosts.contains(&self.did) {
                let has_link = self.links.iter().next().is_some();
                room.recall = Some(Recall::new(has_link, now.steady_ms));
            }
            if room.roster.replace(roster).is_none() {
                room.hosting.since_ms = now.steady_ms;
            }
        }
        drop(shared);
        self.handle_live(now);
    }
}

impl Peer {
    /// Advances the rooms that have changed or are due.
    pub(super) fn advance_rooms(&mut self, now: Now) {
        let mut shared = self.live.port.lock();
        let mut groups = std::mem::take(&mut shared.rooms.changed);
        let is_due = |due_ms: Option<u64>| due_ms.is_some_and(|due_ms| due_ms <= now.steady_ms);
        if is_due(self.live.rooms_due_ms) {
            let due = shared
                .rooms
                .rooms
                .iter()
                .filter(|(_, room)| is_due(room.due_ms));
            groups.extend(due.map(|(group, _)| *group));
        }
        drop(shared);
        self.with_rooms(groups, now, |_, _| ());
    }

    /// A link to `remote` has opened or closed.
    pub(super) fn rooms_link_changed(&mut self, remote: Did, now: Now) {
        let is_only = self.links.iter().all(|(_, peer)| peer == remote);
        let shared = self.live.port.lock();
        let is_deaf = shared.rooms.keeps_silent_members.is_injected();
        let rooms = shared.rooms.rooms.iter().filter(|(_, room)| {
            (room.is_active() || room.recall.is_some())
                && !(is_deaf && room.has_host(self.did))
                && (is_only || room.has_member(remote) || room.has_host(remote))
        });
        let groups = rooms.map(|(group, _)| *group).collect();
        drop(shared);
        self.with_rooms(groups, now, |room, turn| {
            room.handle_link(remote, is_only, turn)
        });
    }

    /// The overlay's members or administrators have changed.
    pub(crate) fn review_rooms(&mut self, now: Now) {
        let shared = self.live.port.lock();
        let rooms = shared
            .rooms
            .rooms
            .iter()
            .filter(|(_, room)| room.is_active());
        let groups = rooms.map(|(group, _)| *group).collect();
        drop(shared);
        self.with_rooms(groups, now, |_, _| ());
    }

    /// Tells the hosts that this node is stopping. Its own subscribers notice the end of their links.
    pub(crate) fn leave_rooms(&mut self, now: Now) {
        let mut shared = self.live.port.lock();
        shared.rooms.has_left = true;
        let groups = shared.rooms.rooms.keys().copied().collect();
        drop(shared);
        self.with_rooms(groups, now, Room::leave);
    }

    /// Takes a note from the frame with this number in a live session, or else from a link frame.
    pub(crate) fn take_note(
        &mut self,
        from: Did,
        bytes: &[u8],
        number: Option<u64>,
        now: Now,
    ) -> Result<(), CborError> {
        let Note { group, body } = from_slice(bytes)?;
        // That node may have restarted. It could not read an answer in the session that this one has had with it.
        if number == Some(0)
            && matches!(
                body,
                Body::Subscribe {
                    wants_table: true,
                    ..
                } | Body::Recall
            )
        {
            self.live.port.restart(from);
        }
        // The link decides, and not the note's route: a link can open or close while a note is in flight.
        let is_on_link = self.links.to(from).is_some();
        let shared = self.live.port.lock();
        let is_served = shared.rooms.rooms.contains_key(&group) && !shared.rooms.has_left;
        drop(shared);
        if is_served && !self.is_suspended_for(from) {
            let mut body = Some(body);
            self.with_rooms(OrderedSet::from_iter([group]), now, |room, turn| {
                if let Some(body) = body.take() {
                    room.handle_note(from, body, is_on_link, turn);
                }
            });
        }
        Ok(())
    }

    /// Whether this node takes a live session from `from`. A room can need one although pairwise messages are refused.
    pub(super) fn accepts_session(&self, from: Did) -> bool {
        if self.accepts(from).is_ok() {
            return true;
        }
        let is_author = self.policies.accept_author(from).is_ok();
        let shared = self.live.port.lock();
        shared.rooms.rooms.values().any(|room| {
            room.expects(self.did, from)
                || is_author && !room.listeners.is_empty() && room.has_member(from)
        })
    }

    /// Whether this node hears a sender in a stream.
    pub(super) fn accepts_stream(&self, from: Did, stream: &str) -> bool {
        let Some((group, _)) = split_stream(stream) else {
            return stream == NOTES || self.accepts(from).is_ok();
        };
        let is_author = self.policies.accept_author(from).is_ok();
        let shared = self.live.port.lock();
        let room = shared.rooms.rooms.get(&group);
        is_author && room.is_some_and(|room| room.has_member(from))
    }

    /// Gives each of these rooms an input and advances it. Then sends what they have to send.
    fn with_rooms(
        &mut self,
        groups: OrderedSet<GroupId>,
        now: Now,
        mut input: impl FnMut(&mut Room, &mut Turn<'_>),
    ) {
        if groups.is_empty() {
            return;
        }
        let mut notes = Vec::new();
        let mut syncs = OrderedSet::new();
        let port = self.live.port.clone();
        let mut shared = port.lock();
        for group in groups {
            let rooms = &mut shared.rooms;
            let mut turn = Turn {
                own: self.did,
                group,
                now_ms: now.steady_ms,
                is_metered: self.ring.is_metered(),
                is_dialling: self.live.sender.is_dialling,
                has_rosters: rooms.has_rosters || !self.carries_groups(),
                policies: &self.policies,
                links: &self.links,
                versions: &mut rooms.versions,
                notes: &mut notes,
                syncs: &mut syncs,
            };
            let room = rooms.rooms.entry(group).or_default();
            input(room, &mut turn);
            room.due_ms = None;
            if rooms.has_left {
                continue;
            }
            room.advance(&mut turn);
            let is_forgotten = room.roster.is_none() && !room.is_used(now.steady_ms);
            let refusal = room.check(group, self.did, false).err();
            let listened = Vec::from_iter(room.listeners.keys().cloned());
            for (error, namespace) in refusal
                .iter()
                .flat_map(|error| listened.iter().map(move |name| (error, name)))
            {
                shared.revoke_listeners(&stream_name(group, namespace), error);
            }
            shared.advance_outlets(group, now);
            if is_forgotten {
                shared.rooms.rooms.remove(&group);
            }
        }
        self.live.rooms_due_ms = shared
            .rooms
            .rooms
            .values()
            .filter_map(|room| room.due_ms)
            .min();
        drop(shared);
        for group in syncs {
            self.request_group_sync(group, now);
        }
        for (to, note) in notes {
            self.send_note(to, to_vec(&note), now);
        }
        self.advance_outflows(now);
    }

    /// A note that cannot leave is lost. Its request is repeated, or the next update shows the gap.
    fn send_note(&mut self, to: Did, note: Vec<u8>, now: Now) {
        if self.is_suspended_for(to) {
            return;
        }
        let Some(link) = self.links.to(to) else {
            return self.live.port.lock().push_note(to, note, now);
        };
        if let Some(lane) = self.lane_with_room((link, Class::Control)) {
            self.send_link_frame(lane, LinkFrame::Presence(&note), now);
        }
    }
}
