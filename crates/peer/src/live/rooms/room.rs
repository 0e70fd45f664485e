//! One group's room: what this node's programs hold, and who else is here.

use std::sync::Arc;
use std::task::Waker;

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_groups::RoomRoster;

use super::announce::Announcements;
use super::feed::{Awaited, Feed};
use super::hosting::{Completeness, Hosting, serves};
use super::note::{Body, Request, Scope, Seat, Topic};
use super::outlet::Outlet;
use super::recall::{Recall, SHORT_WAIT_MS};
use super::{ANSWER_MS, LiveError, Table, Turn};

/// How long a host waits for the tables of the other hosts before it serves its own.
const MIRRORS_WAIT_MS: u64 = ANSWER_MS / 2;

/// How long a group may be missing from the rosters. A program can learn of a new group before the peer does.
const ROSTER_WAIT_MS: u64 = 2_000;

/// Who is here, as far as this node knows.
#[derive(Debug, Default)]
pub(super) enum View {
    /// A host has been asked.
    #[default]
    Pending,
    /// No host answers.
    Unknown,
    Known(OrderedSet<Did>),
}

#[derive(Debug, Default)]
pub(super) struct Room {
    pub(super) roster: Option<Arc<RoomRoster>>,
    /// Whether the node has left the group, or never had it.
    pub(super) is_missing: bool,
    /// When the wait for its roster ends, and whether that has happened. The groups' store may have failed.
    roster_due_ms: Option<u64>,
    lacks_roster: bool,
    /// The highest revision for which a sync was requested, and until when a first answer waits for it.
    wanted_revision: u64,
    sync_due_ms: u64,

    // What the programs hold.
    /// The handles that read the presence, and those of them that keep this node here.
    pub(super) watchers: usize,
    pub(super) present_watchers: usize,
    /// The count of listeners in each namespace.
    pub(super) listeners: OrderedMap<String, usize>,
    pub(super) outlets: OrderedMap<String, Outlet>,
    pub(super) announcements: Announcements,
    pub(super) view: View,
    pub(super) wakers: Vec<Waker>,

    /// A member has one feed. A host with members has one for each other host.
    feeds: Vec<Feed>,
    is_mirroring: bool,
    /// When a host stops waiting for its feeds.
    complete_ms: u64,
    awaited: Awaited,
    pub(super) hosting: Hosting,
    /// At a host that has yet to hear from the subscribers of its last run.
    pub(super) recall: Option<Recall>,
    pub(super) due_ms: Option<u64>,
}

impl Room {
    /// Fails unless this node may use the room. A host that is no member may only read the presence.
    pub(super) fn check(
        &self,
        group: GroupId,
        own: Did,
        only_reads: bool,
    ) -> Result<(), LiveError> {
        if self
            .roster
            .as_ref()
            .is_some_and(|roster| roster.is_removed_from_overlay)
        {
            return Err(LiveError::RemovedFromOverlay);
        }
        let is_excluded = self.roster.as_ref().map_or(self.is_missing, |roster| {
            !(roster.is_member || only_reads && roster.hosts.contains(&own))
        });
        if is_excluded {
            return Err(LiveError::NotMember { group });
        }
        Ok(())
    }

    pub(super) fn has_member(&self, node: Did) -> bool {
        self.roster
            .as_ref()
            .is_some_and(|roster| roster.members.contains(&node))
    }

    pub(super) fn has_host(&self, node: Did) -> bool {
        self.roster
            .as_ref()
            .is_some_and(|roster| roster.hosts.contains(&node))
    }

    /// Whether a program uses it.
    pub(super) fn is_used(&self, now_ms: u64) -> bool {
        let mut outlets = self.outlets.values();
        self.watchers > 0
            || !self.listeners.is_empty()
            || outlets.any(|outlet| now_ms < outlet.follows_until_ms)
    }

    /// The topics in which this node listens.
    pub(super) fn topics(&self) -> Vec<Topic> {
        self.listeners
            .keys()
            .map(|namespace| topic(namespace))
            .collect()
    }

    /// Whether a program uses it, and no host answers.
    pub(super) fn is_cut_off(&self) -> bool {
        self.lacks_roster || (!self.is_mirroring && self.feeds.iter().any(|feed| feed.is_lost))
    }

    /// Whether presence may travel between this node and `node`.
    pub(super) fn expects(&self, own: Did, node: Did) -> bool {
        let is_subscriber = self.has_host(own) && (self.has_member(node) || self.has_host(node));
        is_subscriber || self.has_host(node) || self.feeds.iter().any(|feed| feed.uses(node))
    }

    pub(super) fn handle_note(
        &mut self,
        from: Did,
        body: Body,
        is_on_link: bool,
        turn: &mut Turn<'_>,
    ) {
        if let Some(recall) = &mut self.recall
            && matches!(body, Body::Subscribe { .. } | Body::Unsubscribe)
        {
            recall.handle_answer(from);
        }
        let feed = self.feeds.iter_mut().find(|feed| feed.uses(from));
        match (body, feed) {
            (
                Body::Subscribe {
                    version,
                    wants_table,
                    request,
                },
                _,
            ) => {
                if !self
                    .roster
                    .as_ref()
                    .is_some_and(|roster| serves(roster, turn.own, from, &request))
                {
                    return turn.send(from, Body::Refusal);
                }
                if request.scope != Scope::Mirror {
                    self.awaited.forget(from);
                }
                let asked = (version, wants_table);
                self.hosting
                    .subscribe(from, asked, request, is_on_link, turn.now_ms);
                // A host that has returned may be reachable only through a relay, so that no link shows it.
                for feed in self
                    .feeds
                    .iter_mut()
                    .filter(|feed| feed.is_lost && feed.uses(from))
                {
                    feed.retry(turn);
                }
            }
            (Body::Unsubscribe, _) => self.hosting.unsubscribe(from),
            (Body::Update(update), Some(feed)) => {
                let revision = self.roster.as_ref().map_or(0, |roster| roster.revision);
                if update.revision > revision.max(self.wanted_revision) {
                    self.wanted_revision = update.revision;
                    self.sync_due_ms = turn.now_ms + ANSWER_MS;
                    turn.request_sync();
                }
                feed.handle_update(from, update, &mut self.awaited, turn);
            }
            (Body::Update(_), None) => turn.send(from, Body::Unsubscribe),
            // Either this node was removed, or that host has yet to get the roster. A sync shows which.
            (Body::Refusal, Some(feed)) => {
                feed.handle_refusal(from, turn);
                turn.request_sync();
            }
            (Body::Refusal, None) => {}
            (Body::Recall, _) => self.handle_recall(from, turn),
            // The advance that follows drops that of a stranger.
            (Body::Listening(topics), _) => self.announcements.receive(from, topics, turn.now_ms),
        }
    }

    fn handle_recall(&mut self, from: Did, turn: &mut Turn<'_>) {
        if !self.has_host(from) {
            return;
        }
        let mut is_subscribed = false;
        for feed in &mut self.feeds {
            is_subscribed |= feed.handle_recall(from, turn);
        }
        if !is_subscribed {
            turn.send(from, Body::Unsubscribe);
        }
    }

    pub(super) fn handle_link(&mut self, remote: Did, is_only: bool, turn: &mut Turn<'_>) {
        self.hosting.handle_link(remote, turn);
        self.announcements.forget(remote);
        if let Some(recall) = &mut self.recall {
            recall.handle_link(remote, turn);
        }
        for feed in &mut self.feeds {
            feed.handle_link(remote, is_only, turn);
        }
    }

    /// Whether a link or a timer can concern it.
    pub(super) fn is_active(&self) -> bool {
        !self.feeds.is_empty() || self.hosting.has_subscribers()
    }

    /// Ends its subscriptions, because the node stops.
    pub(super) fn leave(&mut self, turn: &mut Turn<'_>) {
        for feed in self.feeds.drain(..) {
            feed.end(turn);
        }
    }

    /// Brings the subscriptions, the subscribers and the programs up to date.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) {
        let now_ms = turn.now_ms;
        let roster = self.roster.clone();
        let roster = roster.as_deref();
        let roster_due_ms = *self.roster_due_ms.get_or_insert(now_ms + ROSTER_WAIT_MS);
        self.lacks_roster = roster.is_none() && now_ms >= roster_due_ms;
        self.is_missing |= self.lacks_roster && turn.has_rosters;
        let members = roster.map_or(&[][..], |roster| &roster.members);
        self.awaited.expire(members, now_ms);
        let is_member = |node: Did| members.contains(&node) && turn.policies.member(node).is_ok();
        self.announcements.expire(is_member, now_ms);
        self.hosting.expire(roster, turn);
        let request = self.request(turn);
        self.advance_feeds(request.as_ref(), turn);
        self.advance_recall(request.is_some(), turn);
        let recall_ms = self.recall_ends_ms(ANSWER_MS, now_ms);
        let short_recall_ms = self.recall_ends_ms(SHORT_WAIT_MS, now_ms);

        let own_seat = request.as_ref().and_then(|request| request.seat.clone());
        let mut local = self.hosting.seats();
        local.extend(own_seat.map(|seat| (turn.own, seat)));
        let mut all = self.awaited.table();
        all.extend(self.feeds.iter().flat_map(|feed| feed.table.clone()));
        // This node knows its own seat better than a host does.
        all.remove(&turn.own);
        all.extend(local.clone());
        // A member that was invited while this node was off is missing from its roster until the sync.
        let awaits_sync = now_ms < self.sync_due_ms
            && roster.is_some_and(|roster| roster.revision < self.wanted_revision)
            && all.keys().any(|member| !self.has_member(*member));
        // The overlay can remove a member while the group's owner is offline.
        all.retain(|member, _| self.has_member(*member) && turn.policies.member(*member).is_ok());

        let is_host = self.has_host(turn.own);
        let is_answered = |feed: &Feed| feed.is_lost || feed.served().is_some();
        let is_complete = now_ms >= self.complete_ms || self.feeds.iter().all(is_answered);
        let served = if is_host {
            request.filter(|_| is_complete)
        } else {
            self.feeds.first().and_then(Feed::served).cloned()
        };
        self.show(&all, served.as_ref(), awaits_sync, turn);
        if let Some(roster) = roster.filter(|_| is_host) {
            let completeness = Completeness {
                has_members: short_recall_ms.is_none(),
                has_mirrors: is_complete,
            };
            self.hosting
                .publish((local, &all), roster.revision, completeness, turn);
        }

        let timers = [
            (roster.is_none() && !self.lacks_roster).then_some(roster_due_ms),
            (!is_complete).then_some(self.complete_ms),
            awaits_sync.then_some(self.sync_due_ms),
            short_recall_ms.or(recall_ms),
            recall_ms.and_then(|_| {
                let outlets = self.outlets.values();
                outlets
                    .filter_map(Outlet::recall_ends_ms)
                    .filter(|ends_ms| now_ms < *ends_ms)
                    .min()
            }),
            self.awaited.due_ms(),
            self.announcements.due_ms(),
            self.hosting.due_ms().filter(|_| is_host),
        ];
        let feeds = self.feeds.iter().filter_map(Feed::due_ms);
        self.due_ms = timers.into_iter().flatten().chain(feeds).min();
        self.wakers.drain(..).for_each(Waker::wake);
    }

    /// Asks the members to subscribe again, once a program or a subscriber needs the table.
    fn advance_recall(&mut self, is_used: bool, turn: &mut Turn<'_>) {
        let Some((recall, roster)) = self.recall.as_mut().zip(self.roster.as_ref()) else {
            return;
        };
        if is_used || self.hosting.has_subscribers() {
            let own = turn.own;
            let policies = turn.policies;
            let absent = roster.members.iter().copied().filter(|member| {
                *member != own
                    && !self.hosting.has_subscriber(*member)
                    && policies.member(*member).is_ok()
            });
            recall.ask(absent, turn);
        }
        if recall.advance(turn) {
            self.recall = None;
        }
    }

    fn recall_ends_ms(&self, wait_ms: u64, now_ms: u64) -> Option<u64> {
        self.recall.as_ref()?.wait_ends_ms(wait_ms, now_ms)
    }

    /// What this node's programs need of a host, if anything.
    fn request(&self, turn: &Turn<'_>) -> Option<Request> {
        let roster = self.roster.as_ref()?;
        if !self.is_used(turn.now_ms) || self.check(turn.group, turn.own, true).is_err() {
            return None;
        }
        let outlets = || self.outlets.iter();
        let is_here = self.present_watchers > 0
            || !self.listeners.is_empty()
            || outlets().any(|(_, outlet)| turn.now_ms < outlet.here_until_ms);
        let seat = Seat {
            is_slow: turn.is_metered,
            topics: self.topics(),
        };
        let scope = match self.watchers {
            0 => Scope::Listeners,
            _ if turn.policies.confines_groups() => Scope::Governors,
            _ => Scope::Everyone,
        };
        let followed = outlets().filter(|(_, outlet)| turn.now_ms < outlet.follows_until_ms);
        Some(Request {
            seat: (is_here && roster.is_member).then_some(seat),
            scope,
            topics: followed.map(|(namespace, _)| topic(namespace)).collect(),
        })
    }

    fn advance_feeds(&mut self, request: Option<&Request>, turn: &mut Turn<'_>) {
        let is_host = self.has_host(turn.own);
        let mut hosts = self
            .roster
            .as_ref()
            .map_or(Vec::new(), |roster| roster.hosts.clone());
        hosts.retain(|host| *host != turn.own);
        let mirror = Request {
            seat: None,
            scope: Scope::Mirror,
            topics: Vec::new(),
        };
        let is_needed = request.is_some() || self.hosting.has_members();
        let request = if is_host {
            is_needed.then_some(&mirror)
        } else {
            request
        };

        // A host drops its own feeds only once nobody reads them, or when the roster changes its role or the hosts.
        let had_feeds = !self.feeds.is_empty();
        let keeps_role = std::mem::replace(&mut self.is_mirroring, is_host) == is_host;
        let is_obsolete = |feed: &mut Feed| {
            let has_lost_host = is_host && !feed.hosts().iter().all(|host| hosts.contains(host));
            request.is_none() || !keeps_role || has_lost_host
        };
        for mut feed in self.feeds.extract_if(.., is_obsolete) {
            feed.await_members(None, 0, &mut self.awaited, turn.now_ms);
            feed.end(turn);
        }
        let Some(request) = request else {
            self.awaited = Awaited::default();
            return;
        };
        if is_host {
            hosts.retain(|host| !self.feeds.iter().any(|feed| feed.hosts() == [*host]));
            self.feeds
                .extend(hosts.into_iter().map(|host| Feed::new(vec![host])));
            if !had_feeds {
                self.complete_ms = turn.now_ms + MIRRORS_WAIT_MS;
            }
        } else if let Some(feed) = self.feeds.first_mut() {
            feed.set_hosts(hosts, turn);
        } else {
            self.feeds.push(Feed::new(hosts));
        }
        for feed in &mut self.feeds {
            // Until the other host's first answer, its members may be on their way here.
            let was_lost = feed.is_lost;
            let is_unanswered =
                !was_lost && feed.served().is_none() && turn.now_ms >= self.complete_ms;
            feed.advance(request.clone(), turn);
            if is_host && (is_unanswered || feed.is_lost && !was_lost) {
                feed.await_members(None, 0, &mut self.awaited, turn.now_ms);
                self.hosting.since_ms = turn.now_ms;
            }
        }
    }

    /// Gives the programs the table, which answers the request `served`. A partial one only updates an earlier answer.
    fn show(&mut self, table: &Table, served: Option<&Request>, is_partial: bool, turn: &Turn<'_>) {
        let is_confined = turn.policies.confines_groups();
        let is_shown = |member: &Did| !is_confined || turn.policies.gate().accepts(*member);
        let is_recalling = self.recall_ends_ms(ANSWER_MS, turn.now_ms).is_some();
        self.view = match served {
            _ if self.is_cut_off() => View::Unknown,
            _ if (is_partial || is_recalling) && !matches!(self.view, View::Known(_)) => {
                View::Pending
            }
            Some(served) if served.scope != Scope::Listeners => {
                View::Known(table.keys().copied().filter(is_shown).collect())
            }
            _ => View::Pending,
        };
        for (namespace, outlet) in self.outlets.iter_mut() {
            let topic = topic(namespace);
            // A message that would otherwise be dropped goes to the members that have returned so far.
            let is_urgent = outlet
                .recall_ends_ms()
                .is_some_and(|ends_ms| ends_ms <= turn.now_ms);
            let is_partial = is_partial || is_recalling && !is_urgent;
            let is_served = served.is_some_and(|served| served.topics.contains(&topic))
                && (!is_partial || outlet.listeners.is_some());
            let seats = table
                .iter()
                .filter(|(_, seat)| seat.topics.contains(&topic));
            let mut listeners = OrderedSet::from_iter(seats.map(|(member, _)| *member));
            listeners.extend(self.announcements.listeners(topic));
            outlet.listeners = is_served.then(|| listeners.into_iter().collect());
        }
    }
}

fn topic(namespace: &str) -> Topic {
    let [a, b, c, d, ..] = blake3::derive_key("overlane live topic", namespace.as_bytes());
    Topic::from_le_bytes([a, b, c, d])
}

#[cfg(test)]
mod tests {
    use overlane_core::group::GROUP_MEMBERS_MAX;
    use overlane_policy::Policies;

    use super::super::note::{Reason, Row, Update};
    use super::*;
    use crate::links::LinkTable;

    #[test]
    fn law_a_hosts_tables_leave_only_members_awaited() {
        let [own, host, member] = [1, 2, 3].map(|number| Did([number; 20]));
        let group = GroupId([1; 32]);
        let mut room = Room {
            roster: Some(Arc::new(RoomRoster {
                group,
                name: "team".to_owned(),
                revision: 1,
                members: vec![own, host, member],
                hosts: vec![host],
                is_member: true,
                is_removed_from_overlay: false,
            })),
            watchers: 1,
            ..Room::default()
        };
        let mut turn = Turn {
            own,
            group,
            now_ms: 0,
            is_metered: false,
            is_dialling: false,
            has_rosters: true,
            policies: &Policies::default(),
            links: &LinkTable::default(),
            versions: &mut 0,
            notes: &mut Vec::new(),
            syncs: &mut OrderedSet::new(),
        };
        room.advance(&mut turn);
        let seat = Seat {
            is_slow: true,
            topics: Vec::new(),
        };
        for table in 0..20 {
            let invented = (1..GROUP_MEMBERS_MAX).map(|number| {
                let mut account = [100 + table; 20];
                account[0] = number as u8;
                Did(account)
            });
            let accounts = invented.chain((table == 0).then_some(member));
            let update = Update {
                version: *turn.versions,
                number: 0,
                reason: Reason::Table,
                revision: 1,
                age_ms: 0,
                rows: Vec::from_iter(accounts.map(|account| Row(account, Some(seat.clone())))),
            };
            room.handle_note(host, Body::Update(update), true, &mut turn);
            room.advance(&mut turn);
        }
        assert_eq!(Vec::from_iter(room.awaited.table().into_keys()), [member]);
    }
}
