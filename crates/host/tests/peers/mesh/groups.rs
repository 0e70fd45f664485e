//! The group worker of a mesh node. Admitted messages wait for it by sender, where a test can
//! inspect, delay or drop them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::replay::Now;
use overlane_core::seal::SealingSecret;
use overlane_host::Report;
use overlane_host::lifecycle::StopRequest;
use overlane_host::rounds::{GroupInput, GroupMachine, Machine};
use overlane_logs::testkit::MemoryLogs;
use overlane_peer::Heard;
use overlane_peer::groups::{
    Ask, AskId, Effect, GroupEvent, Groups, GroupsError, Own, Reply, Settings,
};
use zeroize::Zeroizing;

use super::{Mesh, NETWORK, START_MS, account, signer, yearly_signer};

#[derive(Default)]
pub(crate) struct GroupWorker {
    /// `None` while the node is down, or if it has no group store.
    pub(crate) machine: Option<GroupMachine>,
    /// The durable state while the node is down.
    pub(crate) store: Option<MemoryLogs>,
    pub(crate) signer: Option<Arc<Signer>>,
    /// The settings of the next opening only, other than the retention, the entropy and the workers.
    pub(crate) next: Settings,
    /// The bodies of the waiting messages, by sender. Each holds a dispatch slot.
    pub(crate) inbound: BTreeMap<usize, VecDeque<Vec<u8>>>,
    /// It reads no messages, so that a test can answer on its behalf.
    pub(crate) is_deaf: bool,
    /// Its store hangs, so it runs no round and answers nothing.
    pub(crate) is_hung: bool,
    /// It drops the messages that carry the roster of a past epoch, or the keys of single posts.
    pub(crate) drops_earlier: bool,
    /// It drops the requests for the keys of single posts.
    pub(crate) drops_post_keys: bool,
    /// It drops the messages that carry a history.
    pub(crate) drops_histories: bool,
    /// It drops the questions where a range starts.
    pub(crate) drops_locates: bool,
    /// How far its wall clock is ahead of the peer's, which therefore keeps carrying its messages.
    pub(crate) ahead_ms: i64,
    /// It has inputs since its last flush.
    pub(crate) is_dirty: bool,
    pub(crate) answers: BTreeMap<AskId, Result<Reply, GroupsError>>,
    pub(crate) events: Vec<GroupEvent>,
    pub(crate) failed: Option<String>,
    /// The numbers of messages that it has read, released and sent.
    pub(crate) given: u64,
    pub(crate) taken: u64,
    pub(crate) said: u64,
    /// The bytes of the messages that it has read.
    pub(crate) given_bytes: usize,
    last_ask: u64,
    starts: u8,
}

impl GroupWorker {
    fn now(&self, now: Now) -> Now {
        let wall_ms = now.wall_ms.saturating_add_signed(self.ahead_ms);
        Now { wall_ms, ..now }
    }

    /// Returns whether the node has a group store.
    pub(super) fn start(&mut self, number: u8, now: Now) -> bool {
        let Some(store) = self.store.take() else {
            return false;
        };
        self.starts += 1;
        let seed = [(number + 100 * (self.starts % 2)) ^ self.starts; 32];
        let signer = || yearly_signer(number, START_MS);
        let own = Own {
            signer: Arc::clone(self.signer.get_or_insert_with(signer)),
            secret: SealingSecret::of_account(&account(number)),
            seed: Zeroizing::new(seed),
        };
        let next = std::mem::take(&mut self.next);
        let mut setup = super::setup();
        (setup.is_leaf, setup.host_gone_ms) = (next.is_leaf, next.host_gone_ms);
        setup.is_metered = next.is_metered;
        let parts = overlane_host::setup::GroupParts {
            store: overlane_logs::AnyLogs::new(store.reopened()),
            own,
            gate: Default::default(),
            entropy: None,
            workers: None,
            store_copy: next.store_copy,
            restored_ms: next.restored_ms,
        };
        self.machine = Some(setup.open_groups(parts, self.now(now)).unwrap());
        (self.is_dirty, self.failed) = (true, None);
        true
    }

    pub(super) fn crash(&mut self) {
        if let Some(machine) = self.machine.take() {
            self.store = Some(machine.groups.into_store().into_memory());
        }
        self.is_dirty = false;
        self.inbound.clear();
        self.answers.clear();
    }
}

impl Mesh {
    /// Restarts the node with a group store.
    pub(crate) fn with_groups(&mut self, index: usize) {
        self.nodes[index].groups.store = Some(MemoryLogs::default());
        self.start(index, true);
    }

    /// Reopens a node's group store, while its links stay up.
    pub(crate) fn reopen_groups(&mut self, index: usize) {
        let now = self.now(index);
        let worker = &mut self.nodes[index].groups;
        worker.crash();
        worker.start(u8::try_from(index).unwrap(), now);
    }

    /// A node's groups, which are flushed in a later step.
    pub(crate) fn groups(&mut self, index: usize) -> &mut Groups {
        let now = self.groups_now(index);
        self.group_machine(index).current(now)
    }

    /// Each of its inputs is a step, and so is its flush, so that the seed decides what shares a round.
    pub(super) fn group_machine(&mut self, index: usize) -> &mut GroupMachine {
        let worker = &mut self.nodes[index].groups;
        worker.is_dirty = true;
        worker.machine.as_mut().expect("the node has groups")
    }

    /// The time on the clocks of a node's groups.
    pub(crate) fn groups_now(&self, index: usize) -> Now {
        self.nodes[index].groups.now(self.now(index))
    }

    /// Submits a request. Its result appears in the worker's `answers`.
    pub(crate) fn ask_groups(&mut self, index: usize, ask: Ask) -> AskId {
        self.nodes[index].groups.last_ask += 1;
        let (id, now) = (
            AskId(self.nodes[index].groups.last_ask),
            self.groups_now(index),
        );
        self.groups(index).ask(id, ask, now);
        id
    }

    pub(super) fn handle_group_input(&mut self, index: usize, input: Heard) {
        if let Heard::Message { delivery, .. } = input {
            let payload = delivery.item();
            let from = self.index_of(payload.origin());
            let inbound = self.nodes[index].groups.inbound.entry(from).or_default();
            inbound.push_back(payload.message().body().to_vec());
        } else {
            let now = self.groups_now(index);
            self.group_machine(index)
                .handle(GroupInput::Peer(input), now);
        }
    }

    pub(super) fn ask_groups_to_stop(&mut self, index: usize, request: StopRequest) {
        let now = self.groups_now(index);
        self.group_machine(index)
            .handle(GroupInput::Stop(request), now);
        self.nodes[index].groups.is_dirty = true;
    }

    /// Gives a node's groups the next message from another node, unless it is lost.
    pub(crate) fn read_group_message(&mut self, from: usize, to: usize) {
        let worker = &mut self.nodes[to].groups;
        let Some(body) = worker.inbound.get_mut(&from).and_then(VecDeque::pop_front) else {
            return;
        };
        let is_earlier = matches!(body[..], [0x82, 8, ..] | [0x84, 0x18, 55, ..]);
        let is_post_key = matches!(body[..], [0x84, 0x18, 54 | 56, ..]);
        let is_dropped = worker.drops_earlier && is_earlier
            || worker.drops_post_keys && is_post_key
            || worker.drops_histories && body.starts_with(&[0x83, 0x18, 45])
            || worker.drops_locates
                && matches!(body[..], [0x83, 0x18, 60, ..] | [0x84, 0x18, 64, ..]);
        if is_dropped || self.random.below(1_000) < self.group_loss_permille {
            return self.report(to, Report::Groups(Effect::Taken));
        }
        worker.given += 1;
        worker.given_bytes += body.len();
        let (did, now) = (self.nodes[from].did, self.groups_now(to));
        let account = Box::new(self.nodes[from].signer.delegation().account().clone());
        self.group_machine(to)
            .handle(GroupInput::Message(did, body, Some(account)), now);
    }

    /// Removes the messages that wait for a node's groups, and returns their bodies.
    pub(crate) fn intercept(&mut self, from: usize, to: usize) -> Vec<Vec<u8>> {
        let mut bodies = Vec::new();
        while let Some(waiting) = self.nodes[to].groups.inbound.remove(&from) {
            for body in waiting {
                bodies.push(body);
                self.report(to, Report::Groups(Effect::Taken));
            }
            self.run_instant_steps();
        }
        bodies
    }

    /// Commits a node's groups, and carries out their outputs.
    pub(crate) fn flush_groups(&mut self, index: usize) {
        self.rotate_if_due(index);
        let now = self.groups_now(index);
        let machine = self.group_machine(index);
        machine.flush(now, &mut drop);
        let reports = Vec::from_iter(std::iter::from_fn(|| machine.poll_output()));
        self.nodes[index].groups.is_dirty = false;
        for report in reports {
            let Report::Groups(effect) = report else {
                self.report(index, report);
                continue;
            };
            let worker = &mut self.nodes[index].groups;
            worker.said += u64::from(matches!(effect, Effect::Say { .. }));
            worker.taken += u64::from(matches!(effect, Effect::Taken));
            match effect {
                Effect::Answer(id, answer) => {
                    assert!(
                        worker.answers.insert(id, answer).is_none(),
                        "answered twice"
                    );
                }
                Effect::Event(event) => worker.events.push(event),
                Effect::Failed { cause } => {
                    assert!(worker.failed.replace(cause).is_none(), "it fails once");
                }
                effect => self.report(index, Report::Groups(effect)),
            }
        }
        self.run_instant_steps();
    }

    /// Tests of groups skip months, which no delegation of the peer outlasts.
    fn rotate_if_due(&mut self, index: usize) {
        let wall_ms = self.now(index).wall_ms;
        if self.nodes[index]
            .signer
            .delegation()
            .life()
            .is_rotation_due(wall_ms)
        {
            let next = signer(u8::try_from(index).unwrap(), NETWORK, wall_ms);
            assert!(self.peer(index).rotate(Arc::clone(&next)));
            self.nodes[index].signer = next;
        }
    }

    fn index_of(&self, did: Did) -> usize {
        let index = self.nodes.iter().position(|node| node.did == did);
        index.expect("it is a node of the mesh")
    }
}
