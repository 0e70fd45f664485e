//! A host's side of presence: its subscribers, and what it has sent to them.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_groups::RoomRoster;

use super::note::{Body, Reason, Request, Row, Scope, Seat, Update};
use super::{RELINK_MS, SILENCE_MS, Table, Turn};

/// The least time between two rounds of updates, so that a wave of returning members shares them.
const PUBLISH_MS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Hosting {
    subscribers: OrderedMap<Did, Subscriber>,
    /// The tables that the subscribers have: of the members that use this host, and of all.
    local: Table,
    all: Table,
    /// The members of that table that were the overlay's owner or administrators.
    governors: OrderedSet<Did>,
    /// The revision of the roster that they know of.
    revision: u64,
    /// Since when members have been able to return after the last outage.
    pub(super) since_ms: u64,
    /// The subscribers that have fallen silent since one last spoke.
    losses: usize,
    next_publish_ms: u64,
    /// Whether an update waits for that time.
    is_behind: bool,
}

/// The parts of a host's table whose wait has ended.
#[derive(Debug, Clone, Copy)]
pub(super) struct Completeness {
    /// The members that use this host.
    pub(super) has_members: bool,
    /// Those that use the other hosts.
    pub(super) has_mirrors: bool,
}

#[derive(Debug)]
struct Subscriber {
    version: u64,
    request: Request,
    /// `None` while the link that carried its request is up.
    ends_ms: Option<u64>,
    updates: u64,
    /// The answer that it waits for.
    owed: Option<Reason>,
}

impl Subscriber {
    /// What it may know of a member's seat.
    fn sees(&self, member: Did, seat: Option<&Seat>, governors: &OrderedSet<Did>) -> Option<Seat> {
        let mut seat = seat?.clone();
        if self.request.scope != Scope::Mirror {
            seat.topics
                .retain(|topic| self.request.topics.contains(topic));
        }
        let is_in_scope = match self.request.scope {
            Scope::Listeners => false,
            Scope::Governors => governors.contains(&member),
            Scope::Everyone | Scope::Mirror => true,
        };
        (is_in_scope || !seat.topics.is_empty()).then_some(seat)
    }
}

impl Hosting {
    pub(super) fn has_subscribers(&self) -> bool {
        !self.subscribers.is_empty()
    }

    pub(super) fn has_subscriber(&self, node: Did) -> bool {
        self.subscribers.contains_key(&node)
    }

    /// Whether a member uses this host.
    pub(super) fn has_members(&self) -> bool {
        let mut subscribers = self.subscribers.values();
        subscribers.any(|subscriber| subscriber.request.scope != Scope::Mirror)
    }

    /// The members that are here through this host.
    pub(super) fn seats(&self) -> Table {
        let subscribers = self.subscribers.iter();
        let seats = subscribers
            .filter_map(|(member, subscriber)| Some((*member, subscriber.request.seat.clone()?)));
        seats.collect()
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        let ends = self
            .subscribers
            .values()
            .filter_map(|subscriber| subscriber.ends_ms);
        ends.chain(self.is_behind.then_some(self.next_publish_ms))
            .min()
    }

    pub(super) fn subscribe(
        &mut self,
        from: Did,
        (version, wants_table): (u64, bool),
        mut request: Request,
        is_on_link: bool,
        now_ms: u64,
    ) {
        // If several fell silent and no linked one stayed, it was probably this host's line that failed.
        let has_link = self
            .subscribers
            .values()
            .any(|subscriber| subscriber.ends_ms.is_none());
        if std::mem::take(&mut self.losses) > 1 && !has_link {
            self.since_ms = now_ms;
        }
        if let Some(seat) = &mut request.seat {
            seat.is_slow |= !is_on_link;
        }
        let known = self.subscribers.remove(&from);
        let is_renewal = known.as_ref().is_some_and(|known| {
            known.version == version && known.owed != Some(Reason::Table) && !wants_table
        });
        let subscriber = Subscriber {
            version,
            request,
            ends_ms: (!is_on_link).then_some(now_ms + SILENCE_MS),
            updates: known.map_or(0, |known| known.updates),
            owed: Some(if is_renewal {
                Reason::Renewal
            } else {
                Reason::Table
            }),
        };
        self.subscribers.insert(from, subscriber);
    }

    pub(super) fn unsubscribe(&mut self, from: Did) {
        self.subscribers.remove(&from);
    }

    /// A link to `remote` has opened or closed. That node subscribes again, unless it has restarted or is gone.
    pub(super) fn handle_link(&mut self, remote: Did, turn: &Turn<'_>) {
        let Some(subscriber) = self.subscribers.get_mut(&remote) else {
            return;
        };
        let is_linked = turn.is_linked(remote);
        let is_metered = subscriber
            .request
            .seat
            .as_ref()
            .is_some_and(|seat| seat.is_slow);
        if is_linked || subscriber.ends_ms.is_none() {
            // A metered link has used up its member's time before it closes, and that member has no other route.
            let wait_ms = if is_metered && !is_linked {
                0
            } else {
                RELINK_MS
            };
            subscriber.ends_ms = Some(turn.now_ms + wait_ms);
        }
    }

    /// Drops the subscribers that have fallen silent, or that the roster no longer lists.
    pub(super) fn expire(&mut self, roster: Option<&RoomRoster>, turn: &mut Turn<'_>) {
        let own = turn.own;
        self.subscribers.retain(|node, subscriber| {
            if !roster.is_some_and(|roster| serves(roster, own, *node, &subscriber.request)) {
                turn.send(*node, Body::Refusal);
                return false;
            }
            let is_silent = subscriber
                .ends_ms
                .is_some_and(|ends_ms| ends_ms <= turn.now_ms);
            self.losses += usize::from(is_silent);
            !is_silent
        });
    }

    /// Sends each subscriber what it lacks. Its first table waits while that would be incomplete.
    pub(super) fn publish(
        &mut self,
        (local, all): (Table, &Table),
        revision: u64,
        completeness: Completeness,
        turn: &mut Turn<'_>,
    ) {
        self.is_behind = self.has_subscribers() && turn.now_ms < self.next_publish_ms;
        if self.is_behind {
            return;
        }
        let local_changes = changes(&self.local, &local);
        let gate = turn.policies.gate();
        let governors =
            OrderedSet::from_iter(all.keys().copied().filter(|member| gate.governs(*member)));
        let mut all_changes = changes(&self.all, all);
        let has_new_rank =
            |member: &Did| governors.contains(member) != self.governors.contains(member);
        all_changes.extend(all.keys().copied().filter(has_new_rank));
        for (node, subscriber) in self.subscribers.iter_mut() {
            let is_mirror = subscriber.request.scope == Scope::Mirror;
            let (before, after, changed) = if is_mirror {
                (&self.local, &local, &local_changes)
            } else {
                (&self.all, all, &all_changes)
            };
            let reason = subscriber.owed.unwrap_or(Reason::Change);
            let rows: Vec<_> = if reason != Reason::Table {
                let row = |member: &Did| {
                    let seat = subscriber.sees(*member, after.get(member), &governors);
                    (seat != subscriber.sees(*member, before.get(member), &self.governors))
                        .then_some(Row(*member, seat))
                };
                changed.iter().filter_map(row).collect()
            } else if completeness.has_members && (completeness.has_mirrors || is_mirror) {
                let rows = after.iter().map(|(member, seat)| {
                    Row(*member, subscriber.sees(*member, Some(seat), &governors))
                });
                rows.filter(|row| row.1.is_some()).collect()
            } else {
                continue;
            };
            // A new revision is news for everybody, because a listener accepts only the members of its own roster.
            if rows.is_empty() && reason == Reason::Change && revision == self.revision {
                continue;
            }
            let update = Update {
                version: subscriber.version,
                number: subscriber.updates,
                reason,
                revision,
                age_ms: turn.now_ms.saturating_sub(self.since_ms),
                rows,
            };
            turn.send(*node, Body::Update(update));
            subscriber.updates += 1;
            subscriber.owed = None;
            self.next_publish_ms = turn.now_ms + PUBLISH_MS;
        }
        self.local = local;
        self.all = all.clone();
        self.governors = governors;
        self.revision = revision;
    }
}

/// Whether the node `own` serves this request of `node`.
pub(super) fn serves(roster: &RoomRoster, own: Did, node: Did, request: &Request) -> bool {
    let list = if request.scope == Scope::Mirror {
        &roster.hosts
    } else {
        &roster.members
    };
    roster.hosts.contains(&own) && list.contains(&node)
}

/// The members whose seats differ.
fn changes(before: &Table, after: &Table) -> OrderedSet<Did> {
    let left = before.keys().filter(|member| !after.contains_key(*member));
    let changed = after
        .iter()
        .filter(|(member, seat)| before.get(*member) != Some(*seat));
    left.chain(changed.map(|(member, _)| member))
        .copied()
        .collect()
}
