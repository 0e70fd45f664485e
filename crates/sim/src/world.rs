//! The simulation's state and event loop.
//!
//! Events run one at a time, in the order of [`Queue`]. After each, the affected nodes and links are
//! polled until they have no more output. Nothing uses real clocks, threads or entropy, so the seed
//! determines the run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::identity::SignatureCache;
use overlane_core::identity::{Delegation, DelegationDigest, Verified};
use overlane_core::signal::{Answer, Offer, OfferDigest};
use overlane_core::transaction::Transaction;
use overlane_core::{Class, Did, StreamKey, TransactionDigest};
use overlane_peer::LinkId;
use overlane_peer::driver::link::dialling::Dial;
use overlane_peer::driver::rule::Mark;
use overlane_peer::{Now, VerifyTicket};
use overlane_storage_native::disk::Seeded;

use super::access::Scenario;
use super::apps::Applications;
use super::check::{
    Checks, GroupChecker, Observation, ReaderChecker, Signed, check_node_bounds,
    check_session_bounds,
};
use super::clock::START_MS;
use super::config::SimConfig;
use super::daily_keys::SavedKeys;
use super::delivery::{Change, Step, Workload};
use super::fault_schedule::FaultEvent;
use super::groups::{GroupWorker, SimGroup};
use super::holders::Intercepted;
use super::hosts::HostileHost;
use super::link::SimLink;
use super::load::SentAgain;
use super::names::{Broken, Topology};
use super::net::Net;
use super::node::{EndId, Running, SimNode};
use super::queue::Queue;
use super::report::{Counts, Phase};
use super::ring::RingChecker;
use super::signalling::RoutedOffer;
use super::tiny::Tiny;
use super::trace::Trace;
use super::wrong_clocks::WrongClocks;

/// One incarnation of a node: the process between a start and the next stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Incarnation {
    pub(super) node: usize,
    pub(super) incarnation: u32,
}

/// A scheduled event.
#[derive(Debug)]
pub(super) enum Event {
    /// Messages arrive on a channel.
    Arrive(usize, usize, Class),
    /// A channel opens at one end of a link.
    OpenChannel(EndId, Class),
    /// A session's timer fires.
    WakeEnd(EndId),
    /// The transport closes at one end.
    TransportOver(EndId, &'static str),
    /// A transport timeout fires, if the path is still blocked.
    TransportTimeout(EndId),
    /// A peer's timer fires.
    WakeNode(Incarnation),
    /// A node checks whether its wall clock has stepped.
    ReadClock(usize),
    /// A verification job completes.
    Verified(Incarnation, VerifyTicket),
    /// A write to the record store completes.
    Written(Incarnation),
    /// A save of the daily keys completes.
    DailyKeysSaved(Incarnation, SavedKeys),
    /// The application takes a message.
    Take(Incarnation, Class),
    /// A node starts.
    Start(usize),
    /// A stopping node checks its progress.
    Stop(Incarnation),
    /// A node dials another.
    Dial(Incarnation, usize),
    /// A dial fails.
    DialFails(Incarnation, LinkId, usize),
    /// A node creates an offer to route over the ring.
    Connect(Incarnation, Did),
    /// A node handles an offer that was routed over the ring.
    RoutedOfferArrives(Incarnation, Box<RoutedOffer>),
    /// A dial that waits for another link checks for it.
    ContinueDial(Incarnation, Did, Box<Dial>),
    /// A stopping node cuts the links that are still open.
    CutLinks(Incarnation),
    /// A hostile node acts.
    Act(usize),
    /// A hostile node stops withholding credit.
    Unmute(Incarnation),
    /// An offer arrives.
    OfferArrives(Box<OfferInFlight>),
    /// An answer arrives.
    AnswerArrives(Box<AnswerInFlight>),
    /// A node's application sends.
    Load(usize),
    /// A node's application sends mail.
    Mail(usize),
    /// A node's mail worker runs.
    RunMailWorker(Incarnation),
    /// The application takes a mail.
    TakeMail(Incarnation, TransactionDigest),
    /// The users of a group act.
    Group(usize),
    /// A node's group worker runs.
    RunGroupWorker(Incarnation),
    /// A group worker's timer fires.
    GroupWorkerTimer(Incarnation),
    /// A node's application performs a reference operation.
    Reference(usize),
    /// A commit to the reference store completes.
    Committed(Incarnation),
    /// The slow services of a process answer their calls.
    AnswerCalls(Incarnation),
    /// A node replaces a message that failed through congestion.
    SendAgain(SentAgain),
    /// Signed bytes are offered again, by this node.
    OfferAgain(usize, Bytes),
    /// A step of the delivery workload.
    Delivery(Incarnation, Step),
    /// The conditions of the delivery workload change.
    Condition(Change),
    /// A step of the access scenario.
    Access,
    /// A step of the turnover scenario.
    Turnover,
    /// All nodes are switched off for months.
    Outage,
    /// An event of the fault schedule.
    Fault(FaultEvent),
    /// Every node reads its clock, as a daemon does each second.
    Tick,
    /// The mail that a life has kept from this node reaches it.
    LateMail(usize),
    /// The periodic checks run.
    PeriodicCheck,
    /// A simulated minute ends.
    Minute,
}

/// An offer in flight.
#[derive(Debug)]
pub(super) struct OfferInFlight {
    pub(super) from: Incarnation,
    pub(super) to: usize,
    pub(super) id: LinkId,
    pub(super) offer: Offer,
}

/// An answer in flight.
#[derive(Debug)]
pub(super) struct AnswerInFlight {
    pub(super) to: Incarnation,
    pub(super) from: usize,
    pub(super) id: LinkId,
    pub(super) link: usize,
    pub(super) mark: Mark,
    pub(super) digest: OfferDigest,
    pub(super) answer: Answer,
}

/// The complete state of a simulation.
#[derive(Debug)]
pub(super) struct World<'t> {
    pub(super) config: SimConfig,
    pub(super) now_ms: u64,
    /// How long all nodes have been switched off. Only wall clocks count this time.
    pub(super) skipped_ms: u64,
    pub(super) queue: Queue<Event>,
    /// The PRNG of nodes, paths and workloads.
    pub(super) rng: Seeded,
    pub(super) nodes: Vec<SimNode>,
    pub(super) by_did: BTreeMap<Did, usize>,
    /// Shared by all nodes, so that each signature on a frame is verified at most once.
    pub(super) signatures: SignatureCache,
    pub(super) links: BTreeMap<usize, SimLink>,
    pub(super) next_link: usize,
    pub(super) net: Net,
    pub(super) sites: Option<crate::internet::Sites>,
    /// Nodes that are hostile during the fault phase.
    pub(super) hostile: BTreeSet<usize>,
    /// The falsified replacement of each message from a hostile node, or `None` if it was sent
    /// unchanged.
    pub(super) lies: BTreeMap<TransactionDigest, Option<Transaction>>,
    /// Mail that each hostile node has intercepted.
    pub(super) intercepted: BTreeMap<usize, Intercepted>,
    /// The state of each hostile group host.
    pub(super) hostile_hosts: BTreeMap<usize, HostileHost>,
    /// Mail, by its digest.
    pub(super) mails: BTreeMap<TransactionDigest, Signed>,
    pub(super) groups: Vec<SimGroup>,
    pub(super) group_checker: GroupChecker,
    pub(super) reader_checker: ReaderChecker,
    pub(super) delivery: Workload,
    pub(super) tiny: Option<Tiny>,
    pub(super) access: Option<Scenario>,
    pub(super) life: Option<crate::life::Stage>,
    /// The number of events so far.
    events: u64,
    pub(super) turnover: Option<crate::turnover::Scenario>,
    pub(super) checks: Checks,
    pub(super) ring_checker: RingChecker,
    pub(super) blackout: crate::blackout::Blackout,
    pub(super) slow_relays: crate::refs::slow_relays::Scenario,
    /// Each node's membership of a private overlay that never changes. Empty in other scenarios.
    pub(super) private_gates: Vec<overlane_peer::membership::Gate>,
    pub(super) trace: Trace<'t>,
    pub(super) applications: Applications<'t>,
    pub(super) counts: Counts,
    pub(super) phase: Phase,
    pub(super) wrong_clocks: WrongClocks,
    /// When all links had recovered, and how long after the fault phase that was.
    pub(super) healed_ms: Option<u64>,
    pub(super) healed_after_ms: Option<u64>,
    /// When members were first asked to read their groups for the final check.
    pub(super) first_read_ms: Option<u64>,
    /// Message digests by stream and sequence, for the mutant that dispatches replays.
    pub(super) named: BTreeMap<(StreamKey, u64), TransactionDigest>,
    /// Delegations that nodes signed under.
    pub(super) shown: BTreeMap<DelegationDigest, Arc<Verified<Delegation>>>,
    /// For each replacement message, the number of consecutive congestion failures before it.
    pub(super) congested: BTreeMap<TransactionDigest, u8>,
    /// Replacement messages that are scheduled but not yet sent.
    pub(super) sent_later: usize,
    pub(super) dirty_nodes: BTreeSet<usize>,
    pub(super) dirty_ends: BTreeSet<EndId>,
    /// The message that a mutant delays on each channel, and how many more may overtake it.
    pub(super) held_back: BTreeMap<(usize, usize, Class), (Vec<u8>, u32)>,
}

impl<'t> World<'t> {
    pub(super) fn new(config: SimConfig, trace: Trace<'t>) -> Self {
        let mut rng = Seeded::new(config.seed);
        let forgetful = config.broken == Some(Broken::ForgetfulDisk);
        let signatures = SignatureCache::default();
        let drawn =
            (0..config.nodes).map(|number| SimNode::new(number, forgetful, &signatures, &mut rng));
        let nodes: Vec<_> = drawn.flatten().collect();
        let by_did = nodes.iter().map(|node| (node.did, node.number)).collect();
        Self {
            now_ms: 0,
            skipped_ms: 0,
            queue: Queue::new(rng.next_u64()),
            net: Net::new(rng.next_u64()),
            nodes,
            by_did,
            signatures,
            links: BTreeMap::new(),
            next_link: 0,
            sites: None,
            checks: Checks::new(
                config.topology == Topology::Ring,
                config.has_mail(),
                config.has_storage_workers(),
            ),
            hostile: BTreeSet::new(),
            intercepted: BTreeMap::new(),
            hostile_hosts: BTreeMap::new(),
            lies: BTreeMap::new(),
            mails: BTreeMap::new(),
            groups: Vec::new(),
            group_checker: GroupChecker::default(),
            reader_checker: ReaderChecker::default(),
            delivery: Workload::default(),
            tiny: None,
            access: None,
            life: None,
            events: 0,
            turnover: None,
            ring_checker: RingChecker::default(),
            blackout: Default::default(),
            private_gates: Vec::new(),
            slow_relays: Default::default(),
            trace,
            applications: Applications::default(),
            counts: Counts::default(),
            phase: Phase::Faults,
            wrong_clocks: WrongClocks::default(),
            healed_ms: None,
            healed_after_ms: None,
            first_read_ms: None,
            named: BTreeMap::new(),
            shown: BTreeMap::new(),
            congested: BTreeMap::new(),
            sent_later: 0,
            dirty_nodes: BTreeSet::new(),
            dirty_ends: BTreeSet::new(),
            held_back: BTreeMap::new(),
            rng,
            config,
        }
    }

    /// Runs events to the end or until all `laws` are violated, calling `minute` after each simulated minute.
    pub(super) fn run(&mut self, minute: &mut dyn FnMut(&Self), laws: &[&str]) {
        // The thread may have run another simulation, and a node can start before the first event.
        crate::entropy::begin_event(self.config.seed, 0);
        if self.life.is_some() {
            return self.live();
        }
        self.begin();
        while self.phase != Phase::Over {
            let violated = self.checks.by_law();
            if !laws.is_empty() && laws.iter().all(|law| violated.contains_key(*law)) {
                return;
            }
            let Some((at_ms, event)) = self.queue.pop() else {
                break;
            };
            self.now_ms = self.now_ms.max(at_ms);
            if matches!(event, Event::Minute) {
                self.after(60_000, Event::Minute);
                minute(self);
                continue;
            }
            self.step(event);
        }
        self.checks.end(self.now_ms);
    }

    pub(crate) fn step(&mut self, event: Event) {
        self.events += 1;
        crate::entropy::begin_event(self.config.seed, self.events);
        self.happen(event);
        self.settle();
    }

    pub(crate) fn begin(&mut self) {
        for number in 0..self.nodes.len() {
            let at_ms = self.rng.below(2_000);
            self.queue.push(at_ms, Event::Start(number));
            self.want(number);
            self.load_later(number);
            self.mail_later(number);
            self.references_later(number);
        }
        self.after(0, Event::Tick);
        self.begin_fault_schedule();
        self.begin_hostility();
        self.begin_groups();
        self.begin_conditions();
        self.after(60_000, Event::Minute);
        self.after(CHECK_EVERY_MS, Event::PeriodicCheck);
    }

    pub(crate) fn happen(&mut self, event: Event) {
        match event {
            Event::Arrive(link, from, class) => self.arrive(link, from, class),
            Event::OpenChannel(end, class) => self.open_channel(end, class),
            Event::WakeEnd(end) => self.wake_end(end),
            Event::TransportOver(end, words) => self.transport_over(end, words),
            Event::TransportTimeout(end) => self.silent(end),
            Event::WakeNode(incarnation) => self.wake_node(incarnation),
            Event::ReadClock(node) => {
                self.read_clock(node);
            }
            Event::Verified(incarnation, ticket) => self.verified(incarnation, ticket),
            Event::Written(incarnation) => self.written(incarnation),
            Event::DailyKeysSaved(incarnation, keys) => {
                _ = self.daily_keys_saved(incarnation, keys)
            }
            Event::Take(incarnation, class) => self.take(incarnation, class),
            // In a life, only a step starts a node.
            Event::Start(_) if self.life.is_some() => {}
            Event::Start(node) => self.start(node),
            Event::Stop(incarnation) => _ = self.continue_stop(incarnation),
            Event::Dial(incarnation, to) => self.dial(incarnation, to),
            Event::DialFails(incarnation, id, to) => self.dial_fails(incarnation, id, to),
            Event::Connect(incarnation, peer) => self.connect(incarnation, peer),
            Event::RoutedOfferArrives(incarnation, carried) => self.carried(incarnation, *carried),
            Event::ContinueDial(incarnation, peer, policy) => {
                self.continue_dial(incarnation, peer, policy)
            }
            Event::CutLinks(incarnation) => _ = self.cut_links(incarnation),
            Event::Act(node) => self.act(node),
            Event::Unmute(incarnation) => self.unmute(incarnation),
            Event::OfferArrives(offered) => self.offered(*offered),
            Event::AnswerArrives(answered) => self.answered(*answered),
            Event::Load(node) => self.load(node),
            Event::Mail(node) => self.send_mail(node),
            Event::RunMailWorker(incarnation) => self.run_mail_worker(incarnation),
            Event::TakeMail(incarnation, digest) => self.take_mail(incarnation, digest),
            Event::Group(number) => self.group_step(number),
            Event::RunGroupWorker(incarnation) => self.run_group_worker(incarnation),
            Event::GroupWorkerTimer(incarnation) => self.group_timer_fired(incarnation),
            Event::Reference(node) => self.use_references(node),
            Event::Committed(incarnation) => self.committed(incarnation),
            Event::AnswerCalls(incarnation) => self.answer_slow_calls(incarnation),
            Event::SendAgain(again) => self.send_again(again),
            Event::OfferAgain(carrier, signed) => self.again(carrier, &signed),
            Event::Delivery(incarnation, step) => self.delivery_step(incarnation, step),
            Event::Condition(change) => self.change_conditions(change),
            Event::Fault(fault_event) => self.handle_fault_event(fault_event),
            Event::Access => _ = self.access_step(),
            Event::Turnover => _ = self.turnover_step(),
            Event::Outage => self.outage(),
            Event::Tick => {
                self.after(overlane_peer::CLOCK_CHECK_MS, Event::Tick);
                self.dirty_nodes.extend(0..self.nodes.len());
                self.rotate();
            }
            Event::LateMail(node) => _ = self.release_late_mail(node),
            Event::PeriodicCheck if self.life.is_some() => {
                self.after(CHECK_EVERY_MS, Event::PeriodicCheck);
                self.maintain_servers();
            }
            Event::PeriodicCheck => self.run_periodic_checks(),
            Event::Minute => {}
        }
    }

    /// Polls all affected link ends and nodes until none has output.
    pub(super) fn settle(&mut self) {
        loop {
            if let Some(end) = self.dirty_ends.pop_first() {
                self.pump(end);
            } else if let Some(node) = self.dirty_nodes.pop_first() {
                self.drain(node);
            } else {
                return;
            }
        }
    }

    // Helpers for the other modules.

    pub(super) fn after(&mut self, wait_ms: u64, event: Event) {
        self.queue.push(self.now_ms.saturating_add(wait_ms), event);
    }

    /// A random number from `low` to `high`, inclusive.
    pub(super) fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.rng.below(high.saturating_sub(low) + 1)
    }

    /// Returns true with a probability of `permille` in 1,000.
    pub(super) fn permille(&mut self, permille: u64) -> bool {
        self.rng.below(1_000) < permille
    }

    /// A random index below `count`.
    pub(super) fn any_of(&mut self, count: usize) -> usize {
        let drawn = self.rng.below(count.try_into().unwrap_or(1).max(1));
        usize::try_from(drawn).unwrap_or_default()
    }

    pub(super) fn is_broken(&self, broken: Broken) -> bool {
        self.config.broken == Some(broken)
    }

    /// The time on a perfectly accurate wall clock.
    pub(super) fn true_ms(&self) -> u64 {
        START_MS + self.now_ms + self.skipped_ms
    }

    /// The current time on one node's clocks.
    pub(super) fn now_at(&self, node: usize) -> Now {
        let clock = self.nodes.get(node).map(|node| node.clock);
        clock.map_or(
            Now {
                wall_ms: 0,
                steady_ms: 0,
            },
            |it| it.now(self.now_ms),
        )
    }

    /// The node's process, if it is running.
    pub(super) fn running(&mut self, node: usize) -> Option<&mut Running> {
        self.nodes.get_mut(node)?.running.as_mut()
    }

    /// The node's process, if this incarnation is still running.
    pub(super) fn process_of(&mut self, incarnation: Incarnation) -> Option<&mut Running> {
        let node = self.nodes.get_mut(incarnation.node)?;
        node.running
            .as_mut()
            .filter(|_| node.incarnation == incarnation.incarnation)
    }

    /// The node's current incarnation.
    pub(super) fn incarnation(&self, node: usize) -> Incarnation {
        let incarnation = self.nodes.get(node).map_or(0, |node| node.incarnation);
        Incarnation { node, incarnation }
    }

    pub(super) fn check(&mut self, observation: &Observation<'_>) {
        self.checks.check(self.now_ms, observation);
    }

    pub(super) fn record_violation(&mut self, law: &'static str, words: String) {
        self.trace
            .note(self.now_ms, &[b"violation", law.as_bytes()], || {
                format!("VIOLATION of {law}: {words}")
            });
        self.checks.record_violation(law, self.now_ms, words);
    }

    fn run_periodic_checks(&mut self) {
        self.after(CHECK_EVERY_MS, Event::PeriodicCheck);
        let mut found = Vec::new();
        for node in &self.nodes {
            let Some(running) = &node.running else {
                continue;
            };
            let waiting = [0, 1, 2, 3]
                .map(|class: usize| running.waiting.get(class).map_or(0, |it| it.len()));
            // Members behind routers use their inviter's slots for leaves.
            let leaves_max = self
                .sites
                .as_ref()
                .map_or(0, |_| running.host.peer().leaves_max());
            let (jobs, links) = (
                running.jobs.len(),
                running.links.len().saturating_sub(leaves_max),
            );
            if let Err(words) = check_node_bounds(
                running.host.peer(),
                running.queues.is_some(),
                jobs,
                waiting,
                links,
            ) {
                found.push(format!("node {}: {words}", node.number));
            }
            if let Some(Err(words)) = running.groups.as_ref().map(GroupWorker::check_bounds) {
                found.push(format!("node {}: {words}", node.number));
            }
            if running.host.peer().engine().forks().next().is_some() {
                let number = node.number;
                self.checks
                    .check(self.now_ms, &Observation::Evidence { node: number });
            }
        }
        for link in self.links.values() {
            for end in link.ends.iter().flatten() {
                let (status, held_bytes) = (end.session.status(), end.session.held_bytes());
                if let Err(words) = check_session_bounds(&status, held_bytes) {
                    found.push(format!("a link of nodes {:?}: {words}", link.nodes));
                }
            }
        }
        for words in found {
            self.record_violation("bounds", words);
        }
        for node in 0..self.nodes.len() {
            self.maybe_erase_keys_early(node);
            self.collect_rollback_reports(node);
        }
        self.rotate();
        self.advance_internet();
        self.check_ring();
        self.check_healing();
        self.check_deliveries();
    }

    fn rotate(&mut self) {
        for node in &mut self.nodes {
            node.rotate(self.now_ms, &mut self.rng);
        }
    }
}

/// The interval of the periodic checks.
pub(super) const CHECK_EVERY_MS: u64 = 5_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hostile_frames_of_a_closed_link_blame_no_honest_node() {
        let config = SimConfig {
            nodes: 3,
            mails_per_minute: 0,
            groups: 0,
            references_per_minute: 0,
            ..SimConfig::default()
        };
        let mut world = World::new(config, Trace::new(None));
        world.hostile.insert(1);
        while world.nodes.first().is_some_and(|it| it.running.is_none()) {
            world.start(0);
        }
        let (of_hostile, of_honest) = (LinkId(7), LinkId(8));
        let far = &mut world.running(0).unwrap().far;
        far.extend([(of_hostile, 1), (of_honest, 2)]);
        world.blamed(0, of_hostile, "payload/wrong_next_hop");
        assert_eq!(world.checks.violations, 0);
        // Blaming an honest or unknown peer is a violation.
        for (link, violations) in [(of_honest, 1), (LinkId(9), 2)] {
            world.blamed(0, link, "payload/wrong_next_hop");
            assert_eq!(world.checks.violations, violations);
        }
    }
}
