//! Measures rooms on the virtual clock, with members that reach only their server, at a round trip of 100 ms.

use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use overlane_core::group::GroupId;
use overlane_peer::groups::RoomRoster;
use overlane_peer::live::{Channel, LivePort, Presence, PresenceChange};

use crate::trace::Trace;
use crate::world::{Event, World};
use crate::{Faults, Sim, SimConfig, Topology};

const SERVER: usize = 0;
const FIRST_MEMBER: usize = 3;

const CHANNEL: Channel<'static> = Channel {
    group: GroupId([7; 32]),
    namespace: "tele",
    grant: None,
};

/// The simulator adds a jitter of up to a quarter to these.
const SERVER_LATENCY_MS: u64 = 2;
const MEMBER_LATENCY_MS: u64 = 42;

struct Room {
    world: World<'static>,
    members: Range<usize>,
}

impl Room {
    /// The peers get the roster directly, so that no sync of the group adds to what is measured.
    fn new(members: usize, topology: Topology, host: usize) -> Self {
        let members = FIRST_MEMBER..FIRST_MEMBER + members;
        let config = SimConfig {
            nodes: members.end,
            topology,
            faults: Faults::none(),
            groups: 0,
            references_per_minute: 0,
            ..SimConfig::default()
        };
        let world = World::new(config, Trace::new(None));
        let mut world = Sim { world }.with_life("".parse().unwrap()).world;
        world.separate_members();
        world.after(0, Event::Tick);
        world.net.uplinks.entry(SERVER).or_default().latency_ms = SERVER_LATENCY_MS;
        world.start(SERVER);
        for node in members.clone() {
            world.net.uplinks.entry(node).or_default().latency_ms = MEMBER_LATENCY_MS;
            world
                .nodes
                .get_mut(node)
                .unwrap()
                .wanted
                .entry(SERVER)
                .or_default();
            world.start(node);
        }
        let mut room = Self { world, members };
        room.pass(120_000);
        let accounts = room
            .members
            .clone()
            .map(|node| room.world.account_of(node).unwrap());
        let roster = Arc::new(RoomRoster {
            group: CHANNEL.group,
            name: "fleet".to_owned(),
            revision: 1,
            members: accounts.collect(),
            hosts: vec![room.world.account_of(host).unwrap()],
            is_member: true,
            is_removed_from_overlay: false,
        });
        for node in room.members.clone().chain([SERVER]) {
            let now = room.world.now_at(node);
            let peer = room.world.running(node).unwrap().host.peer_mut();
            peer.handle_rosters(vec![Arc::clone(&roster)], now);
        }
        room
    }

    fn pass(&mut self, duration_ms: u64) {
        self.world.wait_for(duration_ms, |_| None::<()>);
    }

    fn call<T>(&mut self, node: usize, call: impl FnOnce(&LivePort, overlane_peer::Now) -> T) -> T {
        let now = self.world.now_at(node);
        let peer = self.world.running(node).unwrap().host.peer_mut();
        let result = call(peer.live(), now);
        peer.handle_live(now);
        self.world.dirty_nodes.insert(node);
        self.world.settle();
        result
    }

    fn enter(&mut self, node: usize) -> Presence {
        self.call(node, |port, _| {
            port.presence(CHANNEL.group, true, None).unwrap()
        })
    }

    /// The length of the last member's first list, and how long it takes, once the others are here.
    fn newcomer(&mut self) -> (usize, u64) {
        let last = self.members.end - 1;
        let _others = Vec::from_iter((FIRST_MEMBER..last).map(|node| self.enter(node)));
        self.pass(10_000);
        let began_ms = self.world.now_ms;
        let mut presence = self.enter(last);
        let mut here = 0;
        let listed = self.world.wait_for(10_000, |_| {
            while let Poll::Ready(change) =
                presence.poll_next(&mut Context::from_waker(Waker::noop()))
            {
                match change.unwrap() {
                    PresenceChange::Current => return Some(()),
                    change => here += usize::from(change.member().is_some()),
                }
            }
            None
        });
        listed.unwrap();
        (here, self.world.now_ms - began_ms)
    }

    /// The bytes that one member's lanes carry in ten minutes, which include a new session.
    fn idle_bytes(&mut self, node: usize) -> u64 {
        self.world.net.slow_down(node, SERVER, 1 << 30);
        let before = self.world.net.slow_bytes();
        self.pass(600_000);
        self.world.net.slow_bytes() - before
    }

    /// The age of 99 % of the messages, while each member sends at 10 Hz to the group, or else to the next member.
    fn age_ms(&mut self, is_to_group: bool) -> u64 {
        const ROUNDS: u64 = 150;
        const WARM_UP_ROUNDS: u64 = 50;
        let members = Vec::from_iter(self.members.clone());
        let listen = |port: &LivePort, _| {
            let listener = if is_to_group {
                port.listen_in_group(CHANNEL)
            } else {
                port.listen("tele", None)
            };
            listener.unwrap()
        };
        let mut listeners = Vec::from_iter(members.iter().map(|&node| {
            (
                self.world.account_of(node).unwrap(),
                self.call(node, listen),
            )
        }));
        let period_ms = 100 / members.len() as u64;
        let measured_ms = self.world.now_ms + 100 * WARM_UP_ROUNDS;
        let mut ages = Vec::new();
        for _ in 0..ROUNDS {
            for (&node, &next) in members.iter().zip(members.iter().cycle().skip(1)) {
                let body = self.world.now_ms.to_be_bytes();
                let to = self.world.account_of(next).unwrap();
                self.call(node, |port, now| {
                    let sent = if is_to_group {
                        port.send_to_group(CHANNEL, &body, now)
                    } else {
                        port.send(to, "tele", &body, None, now)
                    };
                    sent.unwrap();
                });
                self.world.wait_for(period_ms, |world| {
                    for (own, listener) in &mut listeners {
                        while let Some(message) = listener.try_recv() {
                            let sent_ms = u64::from_be_bytes(*message.body.first_chunk()?);
                            let counts = sent_ms >= measured_ms && message.from != *own;
                            ages.extend(counts.then_some(world.now_ms - sent_ms));
                        }
                    }
                    None::<()>
                });
            }
        }
        // Only the last two rounds may still be in flight.
        let copies = members.len() * if is_to_group { members.len() - 1 } else { 1 };
        assert!(
            ages.len() >= copies * (ROUNDS - WARM_UP_ROUNDS - 2) as usize,
            "only {} have arrived",
            ages.len()
        );
        ages.sort_unstable();
        *ages.get(ages.len() * 99 / 100).unwrap()
    }
}

#[test]
#[ignore = "slow"]
fn sim_room_costs_a_message_to_a_group_is_as_fresh_as_a_pairwise_one() {
    let [pairwise_ms, group_ms] =
        [false, true].map(|is_to_group| Room::new(10, Topology::Ring, SERVER).age_ms(is_to_group));
    println!("age of 99 %: {pairwise_ms} ms pairwise, {group_ms} ms to the group");
    assert!(group_ms <= pairwise_ms + 20);
}

#[test]
#[ignore = "slow"]
fn sim_room_costs_a_newcomer_has_the_presence_within_three_round_trips() {
    let (here, linked_ms) = Room::new(201, Topology::Mesh, SERVER).newcomer();
    println!("linked to its host: {here} members in {linked_ms} ms");
    assert!(here == 201 && linked_ms <= 300);
    // The round trip to this host is at most 220 ms, and each of the two handshakes needs a commit.
    let (here, relayed_ms) = Room::new(5, Topology::Ring, FIRST_MEMBER).newcomer();
    println!("relayed: {here} members in {relayed_ms} ms");
    assert!(here == 5 && relayed_ms <= 3 * 220 + 100);
}

#[test]
#[ignore = "slow"]
fn sim_room_costs_an_idle_member_adds_less_than_100_bytes_a_second() {
    let member = FIRST_MEMBER + 2;
    for (route, host) in [("linked", SERVER), ("relayed", FIRST_MEMBER)] {
        let [without, with] = [false, true].map(|is_here| {
            let mut room = Room::new(3, Topology::Ring, host);
            let _presence = is_here.then(|| room.enter(member));
            room.pass(10_000);
            room.idle_bytes(member)
        });
        println!("{route}: {without} bytes in 600 s without a handle, and {with} with one");
        assert!(with <= without + 100 * 600);
    }
}
