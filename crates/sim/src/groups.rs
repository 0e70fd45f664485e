//! The simulated groups, and each node's group worker.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use overlane_core::group::{GroupId, RosterSubject};
use overlane_core::identity::Signer;
use overlane_core::transaction::Data;
use overlane_core::{Defect, Did};
use overlane_host::Report;
use overlane_host::rounds::{GroupInput, GroupMachine, Machine, run_round};
use overlane_host::setup::GroupParts;
use overlane_logs::{EnvelopeId, Frame, LogId, Turn};
use overlane_peer::groups::{Ask, AskId, Effect, GroupTicket, Own, WireMessage};
use overlane_peer::{Heard, Now};
use overlane_storage_native::LogsStore;

use super::check::{Read, check_group_bounds, check_round_bound};
use super::forged::Forged;
use super::mailbox::StoreWorker;
use super::names::{Act, Broken, BrokenDelivery, BrokenRetention, BrokenTurnover};
use super::node::seed_of;
use super::turnover::{Scenario, distort};
use super::world::{Event, Incarnation, World};

/// The members of a group, including its owner. One more node hosts it and cannot read it.
const MEMBERS: usize = 5;

/// The fewest nodes that a simulation with groups needs.
const NODES_LEAST: usize = 4;

/// A group, and the progress of its scenario.
#[derive(Debug)]
pub(super) struct SimGroup {
    /// The owner comes first. The last member is eventually removed.
    pub(super) members: Vec<usize>,
    pub(super) host: usize,
    pub(super) ticket: Option<GroupTicket>,
    pub(super) invited: BTreeSet<usize>,
    pub(super) joined: BTreeSet<usize>,
    /// The roster revision that removed the last member.
    pub(super) removed_at: Option<u64>,
    /// When each post was written, in simulated time.
    pub(super) posted_ms: BTreeMap<EnvelopeId, u64>,
    pub(super) posts: u64,
}

/// The purpose of a pending request.
#[derive(Debug)]
pub(super) enum GroupRequest {
    Create(usize),
    Invite(usize, usize),
    Join(usize),
    Remove(usize),
    Post(usize, Vec<Vec<u8>>),
    List,
    Read(usize, Option<Did>),
    Follow(usize),
    Sync,
    /// Any request of the access scenario.
    Access,
    /// The call of a life with this number.
    Life(u64),
    /// Any request of the turnover scenario, with the texts that it posts.
    Turnover(Vec<Vec<u8>>),
}

/// An input of the group worker.
#[derive(Debug)]
enum Input {
    Host(GroupInput),
    Ask(AskId, Box<Ask>),
}

/// A node's group worker.
#[derive(Debug)]
pub(super) struct GroupWorker {
    pub(super) machine: GroupMachine,
    signer: Arc<Signer>,
    inputs: VecDeque<Input>,
    due: bool,
    wake_ms: Option<u64>,
    pub(super) requested: BTreeMap<AskId, GroupRequest>,
    next_ask: u64,
    /// The posts read so far, by group.
    pub(super) pages: BTreeMap<usize, Vec<Read>>,
    /// The latest roster revision that the application has seen, by group.
    pub(super) revisions: BTreeMap<GroupId, u64>,
    /// The reconciliation rounds with each host since its last greeting.
    rounds: BTreeMap<(Did, LogId), u32>,
    now: Now,
    deaf: bool,
    distortion: Option<BrokenTurnover>,
    /// The log whose rosters the turnover checker must see, and those that it has had since the checker last looked.
    watched: Option<LogId>,
    pub(super) rosters: Vec<RosterSubject>,
    /// The forged posts that a broken reader accepts.
    pub(super) forged: Option<Forged>,
}

impl GroupWorker {
    /// Runs a round, and returns its reports.
    fn work(&mut self, now: Now) -> Vec<Report> {
        self.now = now;
        let feed = |machine: &mut GroupMachine, now| {
            let is_broken = self.deaf || self.distortion.is_some() || self.forged.is_some();
            match self.inputs.pop_front() {
                Some(Input::Host(GroupInput::Peer(Heard::Message { delivery, .. })))
                    if is_broken =>
                {
                    let payload = delivery.item();
                    let (from, message) = (payload.origin(), payload.message());
                    let body = if self.deaf { &[][..] } else { message.body() };
                    let rules = machine.groups.logs().rules();
                    let distorted = self
                        .distortion
                        .and_then(|broken| distort(broken, rules, &from, body));
                    let body = distorted.unwrap_or_else(|| body.to_vec());
                    if let Some(forged) = &mut self.forged {
                        forged.inspect(&body, rules);
                    }
                    let account = Box::new(payload.origin_delegation().account().clone());
                    machine.handle(GroupInput::Message(from, body, Some(account)), now);
                }
                Some(Input::Host(input)) => machine.handle(input, now),
                Some(Input::Ask(id, ask)) => machine.current(now).ask(id, *ask, now),
                None => return false,
            }
            // One round can install several rosters, and each gives its key to the members that it lists.
            if let Some(log) = &self.watched
                && let Some(roster) = machine.groups.logs().rules().roster(log)
                && self.rosters.last() != Some(roster.subject())
            {
                self.rosters.push(roster.subject().clone());
            }
            true
        };
        run_round(&mut self.machine, || now, feed, &mut drop);
        std::iter::from_fn(|| self.machine.poll_output()).collect()
    }

    /// Drops the pending requests that would date a post, an admission or a removal.
    fn drop_dated_requests(&mut self) {
        self.inputs.retain(|input| match input {
            Input::Ask(id, ask)
                if matches!(
                    **ask,
                    Ask::Post { .. } | Ask::Invite { .. } | Ask::Remove { .. }
                ) =>
            {
                self.requested.remove(id);
                false
            }
            _ => true,
        });
    }

    /// Fails with the first table that exceeds its limit.
    pub(super) fn check_bounds(&self) -> Result<(), String> {
        check_group_bounds(&self.machine.groups.numbers())
    }

    /// Counts an outgoing message's reconciliation rounds, and fails if there are too many.
    fn count_rounds(&mut self, to: Did, data: &Data) -> Result<(), String> {
        match WireMessage::read(data.message().body()) {
            Ok(WireMessage::Greet { log, .. }) => drop(self.rounds.insert((to, log), 0)),
            Ok(WireMessage::Frames(frames)) => {
                for frame in frames {
                    let frame = Frame::from_bytes(frame.0);
                    if let Ok(Frame::Recon { log, turn, .. }) = frame
                        && turn != Turn::Answer
                    {
                        let rounds = self.rounds.entry((to, log)).or_default();
                        *rounds += 1;
                        check_round_bound(*rounds)?;
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// The id for a new request.
    pub(super) fn expect(&mut self, requested: GroupRequest) -> AskId {
        self.next_ask += 1;
        let id = AskId(self.next_ask);
        self.requested.insert(id, requested);
        id
    }

    fn ask(&mut self, ask: Ask, requested: GroupRequest) {
        let id = self.expect(requested);
        self.inputs.push_back(Input::Ask(id, Box::new(ask)));
    }
}

impl StoreWorker for GroupWorker {
    fn rests(&self) -> bool {
        self.inputs.is_empty()
    }

    fn finish(&mut self) {
        while !self.inputs.is_empty() {
            self.work(self.now);
        }
    }
}

impl SimGroup {
    /// Its log and members, if it has been created and `node` hosts it.
    pub(super) fn hosted_by(&self, node: usize) -> Option<(LogId, &[usize])> {
        let ticket = self.ticket.as_ref().filter(|_| self.host == node)?;
        Some((LogId::group(ticket.group), &self.members))
    }
}

impl World<'_> {
    /// Chooses the members and the host of each group.
    pub(super) fn begin_groups(&mut self) {
        let has_scenario = self.access.is_some() || self.turnover.is_some();
        if !self.config.has_groups() || self.nodes.len() < NODES_LEAST || has_scenario {
            return;
        }
        for number in 0..self.config.groups {
            let mut participants = Vec::new();
            let ring = (0..self.nodes.len()).filter(|&node| self.leaf(node).is_none());
            let honest = ring.count() - self.hostile.len();
            let lies = self.config.hostile.has(Act::Hosts);
            let hosts = usize::from(!lies);
            while participants.len() < honest.min(MEMBERS + hosts) {
                let drawn = self.any_of(self.nodes.len());
                if !participants.contains(&drawn)
                    && !self.hostile.contains(&drawn)
                    && self.leaf(drawn).is_none()
                {
                    participants.push(drawn);
                }
            }
            let host = match lies {
                true => {
                    let drawn = self.any_of(self.hostile.len());
                    self.group_checker.set_hostile_host(number);
                    self.hostile.iter().nth(drawn).copied()
                }
                false => participants.pop(),
            };
            let host = host.unwrap_or_default();
            self.groups.push(SimGroup {
                members: participants,
                host,
                ticket: None,
                invited: BTreeSet::new(),
                joined: BTreeSet::new(),
                removed_at: None,
                posted_ms: BTreeMap::new(),
                posts: 0,
            });
            self.group_later(number);
        }
    }

    /// Opens a node's group store, if the simulation has groups.
    pub(super) fn open_groups(&mut self, number: usize) -> Result<Option<LogsStore>, String> {
        let node = self.nodes.get_mut(number);
        match node.filter(|_| self.config.has_groups()) {
            Some(node) => node.group_disk.open_store().map(Some),
            None => Ok(None),
        }
    }

    /// Starts a node's group worker. Fails if the store's contents cannot be read.
    pub(super) fn start_group_worker(
        &mut self,
        number: usize,
        store: Option<LogsStore>,
    ) -> Result<(), String> {
        let Some(store) = store else {
            return Ok(());
        };
        let (deaf, any_post) = (
            self.is_broken(Broken::DeafKeeper),
            self.is_broken(Broken::AnyPost),
        );
        let deaf = deaf || self.ignores_rosters(number);
        let (setup, gate) = (self.setup_of(number), self.gate_of(number));
        let forgets = self.breaks_retention(BrokenRetention::EvictedReturn);
        let is_unordered = self.delivery.is_broken(BrokenDelivery::ArrivalOrder);
        let seed = seed_of(&mut self.rng);
        let now = self.now_at(number);
        let Some(node) = self.nodes.get_mut(number) else {
            return Ok(());
        };
        let (secret, incarnation) = (node.sealing(), node.incarnation);
        let Some(running) = &mut node.running else {
            return Ok(());
        };
        let own = Own {
            signer: Arc::clone(&running.signer),
            secret,
            seed,
        };
        let parts = GroupParts {
            store: overlane_logs::AnyLogs::new(store),
            own,
            gate,
            entropy: Some(crate::entropy::draw),
            workers: None,
            store_copy: None,
            restored_ms: None,
        };
        let opened = setup.open_groups(parts, now);
        let mut machine = opened.map_err(|error| error.to_string())?;
        let groups = &mut machine.groups;
        if forgets {
            groups
                .logs()
                .rules()
                .forget_evictions(Defect::injected_if(true));
        }
        if is_unordered {
            groups.forget_order(Defect::injected_if(true));
        }
        if let Some(turnover) = &self.turnover {
            turnover.inject(groups);
        }
        running.groups = Some(GroupWorker {
            machine,
            signer: Arc::clone(&running.signer),
            inputs: VecDeque::new(),
            due: false,
            wake_ms: None,
            requested: BTreeMap::new(),
            next_ask: 0,
            pages: BTreeMap::new(),
            revisions: BTreeMap::new(),
            rounds: BTreeMap::new(),
            now,
            deaf: deaf && incarnation > 1,
            distortion: self.turnover.as_ref().and_then(Scenario::broken),
            watched: None,
            rosters: Vec::new(),
            forged: any_post.then(Forged::default),
        });
        if !self.breaks_retention(BrokenRetention::SilentRefusal) {
            self.read_refusals(number);
        }
        self.schedule_group_round(number);
        Ok(())
    }

    // The worker's thread.

    /// Queues an input from the peer.
    pub(super) fn queue_group_input(&mut self, node: usize, heard: Heard) {
        let input = match self.tamper_with_input(node, &heard) {
            Some((from, body)) => GroupInput::Message(from, body, None),
            None => GroupInput::Peer(heard),
        };
        self.give_group_input(node, input);
    }

    pub(super) fn give_group_input(&mut self, node: usize, input: GroupInput) {
        let Some(worker) = self.running(node).and_then(|it| it.groups.as_mut()) else {
            return self.record_violation("one keeper of groups", format!("node {node} has none"));
        };
        worker.inputs.push_back(Input::Host(input));
        self.schedule_group_round(node);
    }

    pub(super) fn ask_groups(&mut self, node: usize, ask: Ask, requested: GroupRequest) {
        let now = self.now_at(node);
        let running = self.running(node).filter(|it| !it.leaving);
        if let Some(worker) = running.and_then(|it| it.groups.as_mut()) {
            // A worker that ends before its next round must not date the request before it was made.
            worker.now = now;
            worker.ask(ask, requested);
            self.schedule_group_round(node);
        }
    }

    pub(super) fn schedule_group_round(&mut self, node: usize) {
        let incarnation = self.incarnation(node);
        let worker = self.running(node).and_then(|it| it.groups.as_mut());
        if worker.is_some_and(|worker| !std::mem::replace(&mut worker.due, true)) {
            let slow = self.permille(20);
            let wait_ms = self.idle_ms(node) + self.rng.below(if slow { 200 } else { 4 });
            self.maybe_cut_power(incarnation, wait_ms);
            self.after(wait_ms, Event::RunGroupWorker(incarnation));
        }
    }

    /// Runs a round of the group worker.
    pub(super) fn run_group_worker(&mut self, incarnation: Incarnation) {
        let node = incarnation.node;
        let now = self.now_at(node);
        let forgets = self.breaks_retention(BrokenRetention::EndlessOffers);
        let maintains_always = self.turnover.is_none() && self.life.is_none();
        // The scenario asks only while the clock is right, but a stalled node can have a wrong one by now.
        let is_misdated = self.turnover.is_some() && !self.is_dated_right(node);
        let watched = self.turnover.as_ref().and_then(|scenario| scenario.log());
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        let Some(worker) = &mut running.groups else {
            return;
        };
        if is_misdated {
            worker.drop_dated_requests();
        }
        worker.watched = watched;
        worker.due = false;
        worker.wake_ms = None;
        if forgets {
            worker
                .machine
                .groups
                .logs()
                .retain_differences(|_, _| false);
        }
        // Each call also starts a maintenance, at which a restored owner greets the members that it has no key of.
        let before = std::mem::replace(&mut worker.signer, Arc::clone(&running.signer));
        if maintains_always || !Arc::ptr_eq(&before, &running.signer) {
            worker
                .machine
                .handle(GroupInput::Signer(Arc::clone(&running.signer)), now);
        }
        let refused = worker.machine.groups.numbers().logs.refused;
        let reports = worker.work(now);
        let refused = worker
            .machine
            .groups
            .numbers()
            .logs
            .refused
            .saturating_sub(refused);
        let more = !worker.inputs.is_empty();
        self.counts.groups.not_taken += refused;
        if let Some(node) = self.nodes.get_mut(node) {
            node.group_disk.wrote(false);
        }
        self.watch_group_roster(node);
        self.watch_turnover_roster(node);
        for report in reports {
            match report {
                Report::Groups(effect) => self.handle_group_output(incarnation, effect),
                report => self.report_store(node, report),
            }
        }
        if more {
            self.schedule_group_round(node);
        }
        self.schedule_group_timer(node);
        self.dirty_nodes.insert(node);
    }

    /// Fires the group worker's timer.
    pub(super) fn group_timer_fired(&mut self, incarnation: Incarnation) {
        let now = self.now_at(incarnation.node);
        let worker = self
            .process_of(incarnation)
            .and_then(|it| it.groups.as_mut());
        let Some(worker) = worker else {
            return;
        };
        worker.wake_ms = None;
        let due = worker.machine.poll_timeout();
        if due.is_some_and(|due_ms| due_ms <= now.steady_ms) {
            self.schedule_group_round(incarnation.node);
        } else {
            self.schedule_group_timer(incarnation.node);
        }
    }

    fn schedule_group_timer(&mut self, node: usize) {
        let (incarnation, now_ms) = (self.incarnation(node), self.now_ms);
        let clock = self.nodes.get(node).map(|it| it.clock);
        let worker = self.running(node).and_then(|it| it.groups.as_mut());
        let Some((worker, clock)) = worker.zip(clock).filter(|it| !it.0.due) else {
            return;
        };
        let due_ms = worker
            .machine
            .poll_timeout()
            .map(|due| clock.when(due, now_ms));
        if let Some(due_ms) = due_ms.filter(|due| worker.wake_ms.is_none_or(|at| *due < at)) {
            worker.wake_ms = Some(due_ms);
            self.queue
                .push(due_ms, Event::GroupWorkerTimer(incarnation));
        }
    }

    fn handle_group_output(&mut self, incarnation: Incarnation, effect: Effect) {
        let node = incarnation.node;
        match effect {
            Effect::Say { to, data } => self.send_group_message(node, to, data),
            Effect::Taken | Effect::Rosters(_) => self.report_store(node, Report::Groups(effect)),
            Effect::Answer(id, result) => {
                let worker = self.running(node).and_then(|it| it.groups.as_mut());
                match worker.and_then(|worker| worker.requested.remove(&id)) {
                    Some(requested) => self.group_answered(node, requested, result),
                    None => {
                        let words = format!("node {node} answered a request twice");
                        self.record_violation("one result a request", words);
                    }
                }
            }
            Effect::Event(event) => self.handle_group_event(node, event),
            Effect::Failed { .. } => {
                self.counts.stores_failed += 1;
                if let Some(state) = self.nodes.get_mut(node) {
                    state.store_failed = true;
                }
                self.restart_later(incarnation);
            }
        }
    }

    fn send_group_message(&mut self, node: usize, to: Did, data: Data) {
        self.note_group_traffic(node, &data);
        let data = self.tamper_with_output(node, data);
        let watched = self.config.hostile.has(Act::Hosts) && !self.hostile.contains(&node);
        let Some(running) = self.running(node) else {
            return;
        };
        let worker = running.groups.as_mut().filter(|_| watched);
        let noted = worker.zip(data.as_ref());
        let noted = noted.map(|(worker, data)| worker.count_rounds(to, data));
        match data {
            Some(data) => self.report_store(node, Report::Groups(Effect::Say { to, data })),
            // A hostile node dropped the message. Its groups believe that it was sent.
            None => {
                let result = Ok(());
                self.queue_group_input(node, Heard::Said { to, result });
            }
        }
        if let Some(Err(words)) = noted {
            self.record_violation("bounds", format!("node {node}: {words}"));
        }
    }
}
