//! Finds a group's ticket by its name, by asking the nodes that may host it.
//!
//! Invariants: a host reveals a group only to an account on its roster. A node keeps only answers that it asked for,
//! and joins nothing by itself.

use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::ordered::OrderedMap;
use overlane_logs::Access;

use super::wire::WireMessage;
use super::{GroupTicket, Groups, GroupsError, LINES_MAX, is_same_name};

/// The most tickets in an answer. Those with the requested name come first.
pub(super) const TICKETS_MAX: usize = 8;

/// How long a search waits for nodes that do not answer.
const SEARCH_MS: u64 = 8_000;

/// How often it asks them again.
const REPEAT_MS: u64 = 2_000;

/// How long it still waits after a match, for another group of that name.
const RIVALS_MS: u64 = 1_000;

/// The most names whose answers are kept. A further search evicts the oldest.
const SEARCHES_MAX: usize = 16;

/// The answers to the latest searches, oldest first.
#[derive(Debug, Default)]
pub(super) struct Searches(Vec<Answers>);

#[derive(Debug)]
struct Answers {
    name: String,
    /// At most [`LINES_MAX`] nodes; `None` until one has answered.
    by_node: OrderedMap<Did, Option<Vec<GroupTicket>>>,
}

impl Searches {
    fn begin(&mut self, name: &str) {
        self.0.retain(|answers| answers.name != name);
        if self.0.len() >= SEARCHES_MAX {
            self.0.remove(0);
        }
        self.0.push(Answers {
            name: name.to_owned(),
            by_node: OrderedMap::new(),
        });
    }

    fn of(&mut self, name: &str) -> Option<&mut Answers> {
        self.0.iter_mut().find(|answers| answers.name == name)
    }

    /// Gives a search its answers, and returns the nodes whose answers it awaits.
    fn collect(&mut self, search: &mut TicketSearch) -> Vec<Did> {
        let mut silent = Vec::from_iter(search.nodes.iter().take(search.asked).copied());
        if let Some(answers) = self.of(&search.name) {
            silent.retain(|&from| {
                let answer = answers.by_node.entry(from).or_default();
                answer
                    .iter()
                    .flatten()
                    .for_each(|ticket| search.add(from, ticket));
                answer.is_none()
            });
        }
        silent
    }

    pub(super) fn handle_tickets(&mut self, from: Did, name: &str, mut tickets: Vec<GroupTicket>) {
        if let Some(answer) = self
            .of(name)
            .and_then(|answers| answers.by_node.get_mut(&from))
        {
            tickets.retain(|ticket| {
                ticket.url.is_none() && (ticket.owner == from || ticket.hosts.contains(&from))
            });
            *answer = Some(tickets);
        }
    }
}

/// A search for the group of some name to which this node is invited. [`Groups::search`] advances it.
#[derive(Debug, Clone)]
pub struct TicketSearch {
    name: String,
    owner: Option<Did>,
    nodes: Vec<Did>,
    /// How many of them it asks: first one, and then all.
    asked: usize,
    until_ms: Option<u64>,
    repeat_ms: u64,
    /// One ticket for each group.
    found: Vec<GroupTicket>,
    silent: usize,
    is_finished: bool,
}

impl TicketSearch {
    /// How often a driver advances a search, in milliseconds.
    pub const POLL_MS: u64 = 50;

    /// A search among `nodes`, for a group of `owner` or of anybody. It is `None` if `name` cannot be a group's name.
    ///
    /// `owner`, or else the first node, is asked alone at first. If it has a match, nobody else is asked.
    pub fn new(name: &str, owner: Option<Did>, mut nodes: Vec<Did>) -> Option<Self> {
        let name = super::name::stored(name);
        if let Some(at) = nodes.iter().position(|node| Some(*node) == owner) {
            nodes.swap(0, at);
        }
        nodes.truncate(LINES_MAX);
        (super::is_name(&name) && !name.starts_with("group:")).then(|| Self {
            name,
            owner,
            nodes,
            asked: 1,
            until_ms: None,
            repeat_ms: 0,
            found: Vec::new(),
            silent: 0,
            is_finished: false,
        })
    }

    /// A search that asks all `nodes` at once for any group. [`found`](Self::found) has its result.
    pub fn for_any(nodes: Vec<Did>) -> Option<Self> {
        // A request needs a name, but that only orders the answer.
        Self::new("*", None, nodes).map(Self::asking_all)
    }

    /// Asks all nodes at once, so that the first one's group does not win over others of that name.
    #[must_use]
    pub fn asking_all(mut self) -> Self {
        self.asked = self.nodes.len();
        self
    }

    /// The tickets that have arrived so far, whatever their names.
    pub fn found(&self) -> &[GroupTicket] {
        &self.found
    }

    /// The ticket, or why there is none, once the search has ended.
    pub fn result(&self) -> Option<Result<GroupTicket, GroupsError>> {
        let (name, matches) = (self.name.clone(), Vec::from_iter(self.matches()));
        self.is_finished.then(|| match matches.as_slice() {
            &[ticket] => Ok(ticket.clone()),
            [] => Err(GroupsError::NotInvited {
                name,
                others: self
                    .found
                    .iter()
                    .take(TICKETS_MAX)
                    .map(|ticket| ticket.name.clone())
                    .collect(),
                silent: self.silent,
            }),
            several => Err(GroupsError::AmbiguousName {
                name,
                owners: several
                    .iter()
                    .take(TICKETS_MAX)
                    .map(|ticket| ticket.owner)
                    .collect(),
            }),
        })
    }

    fn matches(&self) -> impl Iterator<Item = &GroupTicket> {
        // An owner can have namesakes from an earlier release, which only their spelling tells apart.
        let is_meant = move |ticket: &&GroupTicket| {
            let is_exact =
                |other: &GroupTicket| other.owner == ticket.owner && other.name == self.name;
            is_exact(ticket)
                || is_same_name(&ticket.name, &self.name) && !self.found.iter().any(is_exact)
        };
        self.found.iter().filter(is_meant)
    }

    fn add(&mut self, from: Did, ticket: &GroupTicket) {
        let is_same =
            |known: &GroupTicket| (known.group, known.owner) == (ticket.group, ticket.owner);
        // The owner's ticket has the group's own name, and the latest hosts.
        if from == ticket.owner {
            self.found.retain(|known| !is_same(known));
        }
        if self.owner.is_none_or(|owner| owner == ticket.owner) && !self.found.iter().any(is_same) {
            self.found.push(ticket.clone());
        }
    }
}

/// The end of the message of [`GroupsError::NotInvited`].
pub(super) fn details(others: &[String], silent: &usize) -> String {
    let mut text = String::new();
    if !others.is_empty() {
        text += &format!("; it is invited to {others:?}");
    }
    if *silent > 0 {
        text += &format!("; {silent} of the members did not answer, and may host it");
    }
    text
}

impl Groups {
    /// Starts or advances a search. Call it every [`TicketSearch::POLL_MS`] until the search has a result.
    pub fn search(&mut self, search: &mut TicketSearch, now: crate::Now) {
        if search.until_ms.is_none() || self.searches.of(&search.name).is_none() {
            self.searches.begin(&search.name);
        }
        let mut silent = self.searches.collect(search);
        let has_waited = search.until_ms.is_some() && now.steady_ms >= search.repeat_ms;
        if search.asked < search.nodes.len()
            && search.matches().next().is_none()
            && (silent.is_empty() || has_waited)
        {
            (search.asked, search.repeat_ms) = (search.nodes.len(), 0);
            silent = self.searches.collect(search);
        }
        search.silent = silent.len();
        let wait_ms = search.matches().next().map_or(SEARCH_MS, |_| RIVALS_MS);
        let until_ms = search
            .until_ms
            .unwrap_or(u64::MAX)
            .min(now.steady_ms.saturating_add(wait_ms));
        search.until_ms = Some(until_ms);
        search.is_finished = search.silent == 0 || now.steady_ms >= until_ms;
        if !search.is_finished && now.steady_ms >= search.repeat_ms {
            search.repeat_ms = now.steady_ms.saturating_add(REPEAT_MS);
            for node in silent {
                self.send(node, &WireMessage::AskTickets(&search.name));
            }
        }
    }

    pub(super) fn serve_tickets(&mut self, from: Did, name: &str) {
        if !super::is_name(name) {
            self.counters.malformed += 1;
            return;
        }
        let hosted = self
            .groups
            .iter()
            .filter(|(_, group)| group.is_host(&self.did));
        let mut tickets = Vec::new();
        for log in Vec::from_iter(hosted.map(|(log, _)| *log)) {
            if self.access(&log, &from) != Access::None
                && let Ok(ticket) = self.ticket(GroupId(log.0))
            {
                let at = if is_same_name(&ticket.name, name) {
                    0
                } else {
                    tickets.len()
                };
                tickets.insert(at, ticket);
                tickets.truncate(TICKETS_MAX);
            }
        }
        match tickets.is_empty() {
            true => self.answer_stranger(from, &WireMessage::Tickets(name, tickets)),
            false => _ = self.send(from, &WireMessage::Tickets(name, tickets)),
        }
    }
}
