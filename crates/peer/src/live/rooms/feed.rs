//! A subscription to a host's table of who is here.
//!
//! Over a link of its own, a subscription lasts as long as that link and sends nothing while nothing changes. Through a
//! relay it is renewed.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::note::{Body, Reason, Request, Row, Seat, Update};
use super::{ANSWER_MS, RELINK_MS, RENEW_MS, Table, Turn};

/// The wait for an answer doubles with each round of the hosts, this many times.
const DOUBLINGS_MAX: usize = 3;

/// How long a member may take to return to a host after an outage, and the same for a metered or relayed one.
const RETURN_MS: u64 = 30_000;
const SLOW_RETURN_MS: u64 = 90_000;

/// The same for the programs on a host that has restarted. They need no link.
const OWN_RETURN_MS: u64 = 10_000;

/// The members that an outage has hidden. Each counts as here until it returns or its time is over. The roster bounds them.
#[derive(Debug, Default)]
pub(super) struct Awaited(OrderedMap<Did, (Seat, u64)>);

impl Awaited {
    pub(super) fn forget(&mut self, member: Did) {
        self.0.remove(&member);
    }

    /// Also drops the accounts that are no members, of which a host could name new ones in each table.
    pub(super) fn expire(&mut self, members: &[Did], now_ms: u64) {
        self.0
            .retain(|account, (_, ends_ms)| now_ms < *ends_ms && members.contains(account));
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        self.0.values().map(|(_, ends_ms)| *ends_ms).min()
    }

    pub(super) fn table(&self) -> Table {
        let seats = self.0.iter();
        seats
            .map(|(member, (seat, _))| (*member, seat.clone()))
            .collect()
    }
}

#[derive(Debug, Default)]
pub(super) struct Feed {
    /// The hosts that it may use. A mirror has one.
    hosts: Vec<Did>,
    host: Option<Did>,
    /// A host that it has moved from, and when to unsubscribe there. Until then, the hosts learn of the move.
    former: Option<(Did, u64)>,
    version: u64,
    asked: Option<Request>,
    /// The request that `table` answers, and the host that it came from.
    served: Option<(Request, Did)>,
    pub(super) table: Table,
    /// The number of the last update, once the present version has its table.
    number: Option<u64>,
    is_waiting: bool,
    /// The unanswered requests in a row.
    attempts: usize,
    /// When the wait for an answer ends, or else when the subscription is renewed.
    due_ms: Option<u64>,
    /// Whether no host answers.
    pub(super) is_lost: bool,
}

impl Feed {
    pub(super) fn new(hosts: Vec<Did>) -> Self {
        Self {
            hosts,
            ..Self::default()
        }
    }

    pub(super) fn hosts(&self) -> &[Did] {
        &self.hosts
    }

    pub(super) fn served(&self) -> Option<&Request> {
        self.served.as_ref().map(|(request, _)| request)
    }

    /// Whether `host` has this subscription, as far as this node knows.
    pub(super) fn uses(&self, host: Did) -> bool {
        self.host == Some(host) || self.former.is_some_and(|(former, _)| former == host)
    }

    pub(super) fn due_ms(&self) -> Option<u64> {
        let former_ms = self.former.map(|(_, due_ms)| due_ms);
        self.due_ms.into_iter().chain(former_ms).min()
    }

    pub(super) fn set_hosts(&mut self, hosts: Vec<Did>, turn: &mut Turn<'_>) {
        self.hosts = hosts;
        if self.host.is_none_or(|host| !self.hosts.contains(&host)) {
            self.retry(turn);
        }
    }

    /// Sends the request if it has changed, and handles the timers.
    pub(super) fn advance(&mut self, request: Request, turn: &mut Turn<'_>) {
        let now_ms = turn.now_ms;
        if let Some((former, _)) = self.former.take_if(|(_, due_ms)| *due_ms <= now_ms) {
            turn.send(former, Body::Unsubscribe);
        }
        let has_changed = self.asked.as_ref() != Some(&request);
        if has_changed {
            self.asked = Some(request);
            self.version = turn.draw_version();
            self.number = None;
        }
        let is_due = self.due_ms.is_some_and(|due_ms| due_ms <= now_ms);
        if self.host.is_none() {
            self.subscribe(turn);
        } else if is_due && self.is_waiting {
            // A node that has just started has asked nobody until its first link is open.
            if self.served.is_some() || !turn.is_dialling {
                self.attempts += 1;
                self.is_lost |= self.served.is_some() || self.attempts >= self.hosts.len();
            }
            self.subscribe(turn);
        } else if is_due || has_changed {
            self.ask(turn);
        }
    }

    /// A link to `remote` has opened or closed. `is_only` says that the node has no other.
    pub(super) fn handle_link(&mut self, remote: Did, is_only: bool, turn: &mut Turn<'_>) {
        let is_relayed = self.host.is_none_or(|host| !turn.is_linked(host));
        let is_better = (is_relayed || self.is_waiting) && self.hosts.contains(&remote);
        // Links that come and go must not put off the end of a wait for ever.
        let is_retrying = self.is_waiting && !turn.is_linked(remote);
        if (self.host == Some(remote) || is_better || is_only) && !is_retrying {
            self.retry(turn);
        }
    }

    pub(super) fn retry(&mut self, turn: &mut Turn<'_>) {
        self.attempts = 0;
        self.subscribe(turn);
    }

    /// A host has restarted. Returns whether the feed has subscribed there again.
    pub(super) fn handle_recall(&mut self, from: Did, turn: &mut Turn<'_>) -> bool {
        // A feed without an answer may be trying another host, which is off.
        let is_wanted = self.host == Some(from) || self.is_lost && self.hosts.contains(&from);
        if is_wanted {
            self.attempts = 0;
            self.subscribe_at(Some(from), turn);
        }
        is_wanted
    }

    /// A host has dropped the subscription. It is asked again, or the next one is, when the wait for an answer ends.
    pub(super) fn handle_refusal(&mut self, from: Did, turn: &Turn<'_>) {
        if self.host == Some(from) && !std::mem::replace(&mut self.is_waiting, true) {
            self.due_ms = Some(turn.now_ms + ANSWER_MS);
        }
    }

    /// Asks the host whose turn it is for its table. Linked hosts come first.
    fn subscribe(&mut self, turn: &mut Turn<'_>) {
        let (mut order, relayed): (Vec<Did>, Vec<Did>) =
            self.hosts.iter().partition(|host| turn.is_linked(**host));
        order.extend(relayed);
        let host = order.into_iter().cycle().nth(self.attempts);
        self.subscribe_at(host, turn);
    }

    fn subscribe_at(&mut self, host: Option<Did>, turn: &mut Turn<'_>) {
        if let Some(former) = self
            .host
            .filter(|former| Some(*former) != host && !self.is_waiting)
        {
            self.former = Some((former, turn.now_ms + RELINK_MS));
        }
        self.former.take_if(|(former, _)| Some(*former) == host);
        self.host = host;
        self.is_lost |= host.is_none();
        self.number = None;
        self.is_waiting = false;
        self.due_ms = None;
        self.ask(turn);
    }

    fn ask(&mut self, turn: &mut Turn<'_>) {
        let Some((host, request)) = self.host.zip(self.asked.clone()) else {
            return;
        };
        let subscribe = Body::Subscribe {
            version: self.version,
            wants_table: self.number.is_none(),
            request,
        };
        turn.send(host, subscribe);
        if !std::mem::replace(&mut self.is_waiting, true) {
            let rounds = self.attempts / self.hosts.len().max(1);
            self.due_ms = Some(turn.now_ms + (ANSWER_MS << rounds.min(DOUBLINGS_MAX)));
        }
    }

    pub(super) fn handle_update(
        &mut self,
        from: Did,
        update: Update,
        awaited: &mut Awaited,
        turn: &mut Turn<'_>,
    ) {
        if self.host != Some(from) {
            return;
        }
        let is_next = self.number == update.number.checked_sub(1) && self.number.is_some();
        if update.version != self.version || !(is_next || update.reason == Reason::Table) {
            // An update was lost, or an older request has overtaken the last. A table may already be in flight.
            if self.number.take().is_some() {
                self.ask(turn);
            }
            return;
        }
        if update.reason == Reason::Table {
            // A host that has had this subscription all along has hidden nobody.
            if update.number == 0 {
                self.await_members(Some(from), update.age_ms, awaited, turn.now_ms);
            }
            self.table.clear();
            self.served = self.asked.clone().map(|request| (request, from));
        }
        for Row(member, seat) in update.rows {
            awaited.forget(member);
            self.table.remove(&member);
            // The table is bounded, whatever a host sends.
            if self.table.len() < overlane_core::group::GROUP_MEMBERS_MAX {
                self.table.extend(seat.map(|seat| (member, seat)));
            }
        }
        self.number = Some(update.number);
        if update.reason != Reason::Change {
            self.is_waiting = false;
            self.is_lost = false;
            self.attempts = 0;
            self.due_ms = (!turn.is_linked(from)).then_some(turn.now_ms + RENEW_MS);
        }
    }

    /// Gives the table's members the rest of their time to return. `next` is the host that has taken over, if any.
    pub(super) fn await_members(
        &mut self,
        next: Option<Did>,
        age_ms: u64,
        awaited: &mut Awaited,
        now_ms: u64,
    ) {
        let source = self.served.as_ref().map(|(_, host)| *host);
        for (member, seat) in std::mem::take(&mut self.table) {
            let return_ms = match Some(member) {
                host if host == source && host == next => OWN_RETURN_MS,
                host if host == source => 0,
                _ if seat.is_slow => SLOW_RETURN_MS,
                _ => RETURN_MS,
            };
            if age_ms < return_ms {
                awaited
                    .0
                    .insert(member, (seat, now_ms + return_ms - age_ms));
            }
        }
    }

    pub(super) fn end(self, turn: &mut Turn<'_>) {
        let former = self.former.map(|(former, _)| former);
        for host in self.host.into_iter().chain(former) {
            turn.send(host, Body::Unsubscribe);
        }
    }
}
