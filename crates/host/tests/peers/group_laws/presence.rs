//! Who is here in a group, and live messages to its members.

use std::collections::BTreeSet;
use std::task::{Context, Poll, Waker};

use overlane_core::group::GroupId;
use overlane_core::overlay::OverlayId;
use overlane_core::{Coded, Did};
use overlane_delivery::Grant;
use overlane_peer::groups::{Ask, Reply};
use overlane_peer::live::{
    Channel, LiveError, LiveListener, Presence, PresenceChange, ROOM_NAMESPACES_MAX,
};
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::Policies;

use super::fixture::{Net, sealing_key};
use crate::mesh::NETWORK;

/// The owner of the group, which hosts it.
const HOST: usize = 0;

struct Room {
    net: Net,
    group: GroupId,
}

impl Room {
    /// Every node is a member, the first `hosts` are hosts, and only these pairs can link.
    fn new(count: usize, hosts: usize, pairs: &[[usize; 2]]) -> Self {
        let mut net = Net::new(count, 1);
        for one in 0..count {
            for other in (0..one).filter(|&other| !pairs.contains(&[other, one])) {
                net.strangers.insert([other, one]);
            }
        }
        for &[one, other] in pairs {
            net.link(one, other);
        }
        net.join_ring();
        net.run_for(10_000);
        let group = net.create(HOST, &[]);
        let mut room = Self { net, group };
        for node in 1..count {
            room.admit(node, node < hosts);
        }
        // The earlier members lack the later ones.
        for node in 1..count {
            room.net
                .asked(node, Ask::Sync { group, with: None })
                .unwrap();
        }
        room.run(2_000);
        room
    }

    /// One host, to which every other node is linked.
    fn star(count: usize) -> Self {
        Self::new(
            count,
            1,
            &Vec::from_iter((1..count).map(|node| [HOST, node])),
        )
    }

    fn admit(&mut self, node: usize, hosts: bool) {
        let invite = Ask::Invite {
            group: self.group,
            account: self.did(node),
            member: sealing_key(node),
            hosts,
            earlier_posts: true,
        };
        let Ok(Reply::Ticket(ticket)) = self.net.asked(HOST, invite) else {
            panic!("no ticket");
        };
        self.net.join(node, *ticket);
    }

    fn did(&self, node: usize) -> Did {
        self.net.nodes[node].did
    }

    fn channel(&self) -> Channel<'static> {
        Channel {
            group: self.group,
            namespace: "tele",
            grant: None,
        }
    }

    /// Gives the running nodes the turn that a driver would, and lets time pass.
    fn run(&mut self, ms: u64) {
        for node in 0..self.net.nodes.len() {
            if self.net.nodes[node].groups.machine.is_some() {
                let now = self.net.now();
                self.net.peer(node).handle_live(now);
                self.net.drain(node);
            }
        }
        self.net.run_for(ms);
    }

    fn restart(&mut self, node: usize) {
        self.net.start(node);
        self.net.join_one(node);
    }

    /// A reader that has read the first list.
    fn watch(&mut self, node: usize) -> Presence {
        let mut presence = self.open(node);
        self.run(1_000);
        let first = self.read(&mut presence);
        assert_eq!(
            first.last().map(String::as_str),
            Some("current"),
            "{first:?}"
        );
        presence
    }

    fn open(&mut self, node: usize) -> Presence {
        let group = self.group;
        self.net
            .peer(node)
            .live()
            .presence(group, true, None)
            .unwrap()
    }

    fn listen(&mut self, node: usize) -> LiveListener {
        let channel = self.channel();
        self.net.peer(node).live().listen_in_group(channel).unwrap()
    }

    fn send(&mut self, node: usize, body: &str) -> Result<(), LiveError> {
        let (channel, now) = (self.channel(), self.net.now());
        let sent = self
            .net
            .peer(node)
            .live()
            .send_to_group(channel, body.as_bytes(), now);
        self.run(500);
        sent
    }

    /// The waiting changes, such as `left 2`, or else the code that ends them.
    fn read(&self, presence: &mut Presence) -> Vec<String> {
        let mut changes = Vec::new();
        while let Poll::Ready(change) = presence.poll_next(&mut Context::from_waker(Waker::noop()))
        {
            let change: PresenceChange = match change {
                Ok(change) => change,
                Err(error) => return vec![error.code().to_owned()],
            };
            let node = self
                .net
                .nodes
                .iter()
                .position(|node| Some(node.did) == change.member());
            changes.push(node.map_or(change.name().to_owned(), |node| {
                format!("{} {node}", change.name())
            }));
        }
        changes
    }

    fn read_set(&self, presence: &mut Presence) -> BTreeSet<String> {
        self.read(presence).into_iter().collect()
    }

    /// Lets time pass under the eyes of a prompt reader.
    fn follow(&mut self, presence: &mut Presence, ms: u64) -> Vec<String> {
        let mut changes = Vec::new();
        for _ in 0..ms / 100 {
            self.run(100);
            changes.extend(self.read(presence));
        }
        changes
    }

    /// Returns the gates of the overlay's owner and of the device.
    fn confine(&mut self, node: usize, in_groups: bool) -> [Gate; 2] {
        let (owner, device) = (&self.net.nodes[HOST], &self.net.nodes[node]);
        let overlay = OverlayId {
            network: NETWORK,
            owner: owner.did,
        };
        let mut founded = Membership::new(overlay, owner.did);
        for member in &self.net.nodes[1..] {
            founded
                .readmit(member.did, &owner.signer, self.net.now_ms)
                .unwrap();
        }
        let mut membership = Membership::new(overlay, device.did);
        let roster = founded.signed_roster().unwrap().clone();
        membership.handle_roster(roster, &device.signer).unwrap();
        membership.confine();
        [(HOST, founded), (node, membership)].map(|(node, membership)| {
            let gate = Gate::default();
            gate.publish(membership);
            let mut policies = Policies::default().in_overlay(gate.clone());
            if !in_groups {
                policies.unconfine_groups(|_| true);
            }
            self.net.peer(node).ask_policy(policies);
            gate
        })
    }
}

fn set<const N: usize>(changes: [&str; N]) -> BTreeSet<String> {
    changes.map(str::to_owned).into()
}

/// The waiting messages, each with its count of missed ones.
fn heard(listener: &mut LiveListener) -> Vec<(String, Option<u64>)> {
    let messages = std::iter::from_fn(|| listener.try_recv());
    Vec::from_iter(messages.map(|message| (message.text().unwrap().to_owned(), message.missed)))
}

fn bodies(listener: &mut LiveListener) -> Vec<String> {
    heard(listener).into_iter().map(|(body, _)| body).collect()
}

const NOTHING: [&str; 0] = [];

#[test]
fn law_presence_shows_who_is_here_and_then_each_close_and_kill() {
    let mut room = Room::star(4);
    let listener = room.listen(2);
    room.run(1_000);
    let mut presence = room.open(1);
    room.run(0);
    assert_eq!(
        room.read_set(&mut presence),
        set(["here 1", "here 2", "current"])
    );

    let _other = room.open(3);
    assert_eq!(room.follow(&mut presence, 500), ["joined 3"]);
    drop(listener);
    assert_eq!(room.follow(&mut presence, 500), ["left 2"]);
    room.net.crash(3);
    assert_eq!(room.follow(&mut presence, 3_500), ["left 3"]);

    room.send(2, "a sender is here too").unwrap();
    assert_eq!(room.follow(&mut presence, 9_000), ["joined 2"]);
    assert_eq!(room.follow(&mut presence, 1_000), ["left 2"]);
}

#[test]
fn law_a_stop_or_a_restart_without_a_handle_shows_as_leaving() {
    let mut room = Room::star(4);
    let _held = [room.watch(2), room.watch(3)];
    let mut presence = room.watch(1);
    let now = room.net.now();
    room.net.peer(2).leave_ring(now);
    assert_eq!(room.follow(&mut presence, 500), ["left 2"]);
    room.net.crash(3);
    room.restart(3);
    assert_eq!(room.follow(&mut presence, 3_500), ["left 3"]);
}

#[test]
fn law_a_message_reaches_exactly_the_members_that_listen() {
    let mut room = Room::star(4);
    let mut listeners = [room.listen(HOST), room.listen(1), room.listen(2)];
    let channel = Channel {
        namespace: "other",
        ..room.channel()
    };
    let port = room.net.peer(3).live().clone();
    let mut others = [
        port.listen_in_group(channel).unwrap(),
        port.listen("tele", None).unwrap(),
    ];
    room.run(1_000);
    room.send(1, "first").unwrap();
    room.send(1, "second").unwrap();
    for listener in &mut listeners {
        assert_eq!(
            heard(listener),
            [
                ("first".to_owned(), Some(0)),
                ("second".to_owned(), Some(0))
            ]
        );
    }
    assert_eq!(others.each_mut().map(bodies), [NOTHING; 2]);
    assert_eq!(room.net.peer(1).live().counts().sent, 6);
    assert_eq!(port.counts().no_listener, 0);
}

#[test]
fn law_a_listener_gets_the_answer_to_a_later_send() {
    let (asker, answerer) = (1, 2);
    for is_host_off in [false, true] {
        let mut room = Room::new(3, 1, &[[HOST, asker], [HOST, answerer], [asker, answerer]]);
        let answers = Channel {
            namespace: "answers",
            ..room.channel()
        };
        let [asking, answering] = [asker, answerer].map(|node| room.net.peer(node).live().clone());
        let mut questions = room.listen(answerer);
        answering
            .send_to_group(answers, b"unheard", room.net.now())
            .unwrap();
        room.run(1_000);
        room.send(asker, "warm-up").unwrap();
        assert_eq!(bodies(&mut questions), ["warm-up"]);
        if is_host_off {
            room.net.crash(HOST);
            room.run(5_000);
        }

        // This uses the host's round, so it publishes the listener only later.
        let _presence = room.open(asker);
        room.run(0);
        let mut listener = asking.listen_in_group(answers).unwrap();
        asking
            .send_to_group(room.channel(), b"question", room.net.now())
            .unwrap();
        room.run(0);
        room.net.run_until(|_| questions.try_recv().is_some());
        answering
            .send_to_group(answers, b"answer", room.net.now())
            .unwrap();
        room.run(1_000);
        assert_eq!(bodies(&mut listener), ["answer"]);

        drop(listener);
        room.run(6_000);
        let mut context = Context::from_waker(Waker::noop());
        let listeners = answering.poll_listeners(answers, &mut context, room.net.now());
        assert_eq!(listeners, Poll::Ready(Ok(Vec::new())));
    }
}

#[test]
fn law_a_listener_gets_its_own_nodes_next_message() {
    let mut room = Room::star(2);
    room.send(1, "unheard").unwrap();
    let mut listener = room.listen(1);
    room.send(1, "own").unwrap();
    assert_eq!(bodies(&mut listener), ["own"]);
}

#[test]
fn law_a_stop_waits_for_a_first_message_to_the_group() {
    let mut room = Room::star(3);
    let mut listener = room.listen(2);
    room.run(0);
    let (channel, now) = (room.channel(), room.net.now());
    let sender = room.net.peer(1);
    sender
        .live()
        .send_to_group(channel, b"last words", now)
        .unwrap();
    sender.handle_live(now);
    // The host has just sent an update, so its table comes only after the stop has begun.
    room.net.stop(1);
    room.net.run_for(1_000);
    assert_eq!(bodies(&mut listener), ["last words"]);
}

#[test]
fn law_a_listener_that_was_cut_off_learns_how_many_it_has_missed() {
    let mut room = Room::star(3);
    let mut listener = room.listen(2);
    room.send(1, "before").unwrap();
    room.send(1, "before").unwrap();
    assert_eq!(bodies(&mut listener).last().unwrap(), "before");
    room.net.apart = [HOST, 2].into();
    room.net.unlink(HOST, 2);
    for _ in 0..20 {
        room.send(1, "lost").unwrap();
    }
    room.net.link(HOST, 2);
    room.run(5_000);
    room.send(1, "after").unwrap();
    room.run(2_000);
    assert_eq!(heard(&mut listener), [("after".to_owned(), Some(20))]);
}

#[test]
fn law_a_new_listener_has_not_missed_what_was_sent_while_none_listened() {
    let mut room = Room::star(3);
    let mut listener = room.listen(2);
    room.send(1, "before").unwrap();
    room.send(1, "before").unwrap();
    assert_eq!(bodies(&mut listener).last().unwrap(), "before");
    drop(listener);
    room.run(5_000);
    for _ in 0..20 {
        room.send(1, "unheard").unwrap();
    }
    let mut listener = room.listen(2);
    room.run(2_000);
    room.send(1, "after").unwrap();
    room.run(2_000);
    assert_eq!(heard(&mut listener), [("after".to_owned(), Some(0))]);
}

#[test]
#[ignore = "slow"]
fn law_a_hosts_restart_shows_nobody_leaving_and_stops_no_message() {
    let mut room = Room::new(4, 1, &[[HOST, 1], [HOST, 2], [HOST, 3], [1, 2]]);
    let mut listener = room.listen(2);
    let _killed = room.watch(3);
    let mut presence = room.watch(1);
    room.send(1, "before").unwrap();
    room.net.crash(HOST);
    assert_eq!(room.follow(&mut presence, 3_500), ["unknown"]);
    let now = room.net.now();
    let stuck = room.net.peer(1).live().stuck_rooms(now);
    assert_eq!(
        stuck,
        [("team".to_owned(), LiveError::NoHost { group: room.group })]
    );
    room.send(1, "during").unwrap();
    assert_eq!(bodies(&mut listener), ["before", "during"]);

    // The reader returns first, and one member never does.
    room.net.crash(3);
    room.net.unlink(1, 2);
    room.net.unlink(HOST, 2);
    room.net.apart = [HOST, 1, 2].into();
    room.restart(HOST);
    assert_eq!(room.follow(&mut presence, 10_000), ["current"]);
    room.net.link(HOST, 2);
    assert_eq!(room.follow(&mut presence, 19_000), NOTHING);
    assert_eq!(room.follow(&mut presence, 2_000), ["left 3"]);
    assert_eq!(room.follow(&mut presence, 100_000), NOTHING);
}

#[test]
#[ignore = "slow"]
fn law_hosts_share_one_room_and_a_failover_shows_nobody_leaving() {
    let mut room = Room::new(
        5,
        2,
        &[[HOST, 1], [HOST, 2], [1, 2], [1, 3], [HOST, 4], [1, 4]],
    );
    let mut listener = room.listen(2);
    let on_host = room.watch(HOST);
    let mut moved = room.watch(4);
    let mut stayed = room.open(3);
    room.run(1_000);
    assert_eq!(
        room.read_set(&mut stayed),
        set(["here 0", "here 2", "here 3", "here 4", "current"])
    );
    assert_eq!(room.read(&mut moved), ["joined 3"]);

    room.net.crash(HOST);
    drop(on_host);
    let mut changes = [Vec::new(), Vec::new()];
    for _ in 0..1_000 {
        changes[0].extend(room.follow(&mut moved, 100));
        changes[1].extend(room.read(&mut stayed));
    }
    assert_eq!(changes, [["left 0"]; 2]);
    room.send(3, "after").unwrap();
    assert_eq!(bodies(&mut listener), ["after"]);

    // A newcomer at the host that has returned sees the members of the other.
    room.restart(HOST);
    room.run(5_000);
    let mut newcomer = room.open(HOST);
    room.run(1_000);
    assert_eq!(
        room.read_set(&mut newcomer),
        set(["here 0", "here 2", "here 3", "here 4", "current"])
    );
    drop(listener);
    assert_eq!(room.follow(&mut newcomer, 500), ["left 2"]);
}

#[test]
fn law_a_relayed_member_is_here_until_it_closes_or_falls_silent() {
    let mut room = Room::new(4, 1, &[[HOST, 1], [1, 2], [1, 3]]);
    let mut presence = room.watch(1);
    let closed = room.watch(2);
    let mut killed = room.watch(3);
    assert!(!room.net.linked(HOST, 2) && !room.net.linked(HOST, 3));
    assert_eq!(room.read_set(&mut presence), set(["joined 2", "joined 3"]));
    assert_eq!(room.follow(&mut presence, 200_000), NOTHING);
    drop(closed);
    assert_eq!(room.follow(&mut killed, 500), ["left 2"]);
    assert_eq!(room.read(&mut presence), ["left 2"]);
    room.net.crash(3);
    assert_eq!(room.follow(&mut presence, 90_000), ["left 3"]);
    // Presence is no live message.
    assert_eq!(room.net.peer(HOST).live().counts(), Default::default());
}

#[test]
fn law_a_restarted_hosts_first_list_and_message_include_a_relayed_listener() {
    let mut room = Room::new(4, 1, &[[HOST, 1], [1, 2], [1, 3]]);
    let mut listener = room.listen(2);
    room.run(1_000);
    // Every member answers in the first round. In the second, one is off.
    for wait_ms in [500, 3_000] {
        room.net.crash(HOST);
        room.restart(HOST);
        room.run(2_000);
        let mut presence = room.open(HOST);
        room.send(HOST, "first").unwrap();
        let first = BTreeSet::from_iter(room.follow(&mut presence, wait_ms));
        assert_eq!(first, set(["here 0", "here 2", "current"]));
        assert_eq!(bodies(&mut listener), ["first"]);
        room.net.crash(3);
    }
}

#[test]
fn law_a_restarted_host_gives_a_newcomer_its_relayed_members() {
    let mut room = Room::new(3, 1, &[[HOST, 1], [1, 2]]);
    let _relayed = room.watch(2);
    room.net.crash(HOST);
    room.restart(HOST);
    room.run(2_000);
    let mut presence = room.open(1);
    let first = BTreeSet::from_iter(room.follow(&mut presence, 1_000));
    assert_eq!(first, set(["here 1", "here 2", "current"]));
}

#[test]
fn law_a_removed_member_gets_and_gives_nothing() {
    let mut room = Room::star(4);
    let mut listeners = [room.listen(1), room.listen(2)];
    let mut removed = room.watch(2);
    let mut presence = room.watch(3);
    room.send(2, "of the member").unwrap();
    room.send(3, "for the member").unwrap();
    assert_eq!(
        listeners.each_mut().map(|listener| bodies(listener).len()),
        [2, 2]
    );

    // The member does not learn of its removal, and goes on sending to the listeners that it knows.
    room.net.nodes[2].groups.is_deaf = true;
    let remove = Ask::Remove {
        group: room.group,
        account: room.did(2),
    };
    room.net.asked(HOST, remove).unwrap();
    assert_eq!(room.follow(&mut presence, 1_000), ["left 2"]);
    room.send(2, "of the removed").unwrap();
    room.send(3, "for the others").unwrap();
    assert_eq!(bodies(&mut listeners[0]), ["for the others"]);
    assert_eq!(bodies(&mut listeners[1]), ["of the removed"]);

    room.net.nodes[2].groups.is_deaf = false;
    room.run(30_000);
    assert_eq!(room.read(&mut removed), ["live/not_a_member"]);
    assert_eq!(room.send(2, "x").unwrap_err().code(), "live/not_a_member");
    let ended = listeners[1].poll_recv(&mut Context::from_waker(Waker::noop()));
    assert!(
        matches!(ended, Poll::Ready(Err(LiveError::NotMember { .. }))),
        "{ended:?}"
    );
}

#[test]
fn law_a_listener_hears_a_member_that_was_invited_after_its_last_sync() {
    let mut net = Net::linked(3, 1);
    net.join_ring();
    let group = net.create(HOST, &[]);
    let mut room = Room { net, group };
    room.admit(1, false);
    let mut listener = room.listen(1);
    room.run(5_000);
    room.admit(2, false);
    room.run(500);
    room.send(2, "new").unwrap();
    assert_eq!(bodies(&mut listener), ["new"]);
}

#[test]
fn law_a_first_list_and_a_first_message_include_a_member_that_was_invited_after_the_last_sync() {
    let mut net = Net::linked(3, 1);
    net.join_ring();
    let group = net.create(HOST, &[]);
    let mut room = Room { net, group };
    room.admit(1, false);
    room.run(5_000);
    room.admit(2, false);
    let mut listener = room.listen(2);
    room.run(500);
    let mut presence = room.open(1);
    room.send(1, "first").unwrap();
    assert_eq!(bodies(&mut listener), ["first"]);
    assert_eq!(
        room.read_set(&mut presence),
        set(["here 1", "here 2", "current"])
    );
}

#[test]
#[ignore = "slow"]
fn law_a_confined_device_sends_to_any_watcher_and_hears_only_administrators() {
    let (device, watcher, other) = (1, 2, 3);
    for is_confined_in_groups in [true, false] {
        let mut room = Room::star(4);
        room.confine(device, is_confined_in_groups);
        let _held = [room.watch(HOST), room.watch(other)];
        let mut listeners = [room.listen(device), room.listen(watcher)];
        room.run(1_000);
        let mut presence = room.open(device);
        room.send(device, "reading").unwrap();
        room.send(HOST, "of the owner").unwrap();
        room.send(other, "of a member").unwrap();
        let [at_device, at_watcher] = listeners
            .each_mut()
            .map(|listener| BTreeSet::from_iter(bodies(listener)));
        assert_eq!(at_watcher, set(["reading", "of the owner", "of a member"]));
        let seen = room.read_set(&mut presence);
        if is_confined_in_groups {
            assert_eq!(at_device, set(["reading", "of the owner"]));
            assert_eq!(seen, set(["here 0", "here 1", "current"]));
        } else {
            assert_eq!(at_device, at_watcher);
            assert_eq!(
                seen,
                set(["here 0", "here 1", "here 2", "here 3", "current"])
            );
        }

        // Either way, it refuses the member's pairwise messages.
        let mut pairwise = room.net.peer(device).live().listen("tele", None).unwrap();
        let results = [(); 4].map(|()| {
            let (to, now) = (room.did(device), room.net.now());
            let sent = room
                .net
                .peer(other)
                .live()
                .send(to, "tele", b"command", None, now);
            room.run(600);
            sent.map_err(|error| error.code())
        });
        assert_eq!(results.last(), Some(&Err("live/refused")), "{results:?}");
        assert_eq!(bodies(&mut pairwise), NOTHING);
    }
}

#[test]
fn law_presence_follows_the_overlays_appointments_and_removals() {
    let (device, operator) = (1, 2);
    let mut room = Room::star(3);
    let [at_owner, at_device] = room.confine(device, true);
    let mut at_host = room.watch(HOST);
    let _operator = room.watch(operator);
    let mut presence = room.watch(device);
    assert_eq!(room.read_set(&mut at_host), set(["joined 1", "joined 2"]));
    let signers = [HOST, device].map(|node| room.net.nodes[node].signer.clone());

    let mut owners = Membership::clone(&at_owner.current().unwrap());
    owners
        .appoint(room.did(operator), &signers[0], room.net.now_ms)
        .unwrap();
    let mut devices = Membership::clone(&at_device.current().unwrap());
    devices
        .handle_charter(owners.charter(), &signers[1])
        .unwrap();
    at_owner.publish(owners.clone());
    at_device.publish(devices);
    let now = room.net.now();
    room.net.peer(HOST).handle_membership_changed(now);
    assert_eq!(room.follow(&mut presence, 500), ["joined 2"]);

    owners
        .remove(room.did(operator), &signers[0], room.net.now_ms)
        .unwrap();
    at_owner.publish(owners);
    // The end of the link alone would show only after three seconds.
    room.net.unlink(HOST, operator);
    let now = room.net.now();
    room.net.peer(HOST).handle_membership_changed(now);
    assert_eq!(room.follow(&mut presence, 500), ["left 2"]);
    assert_eq!(room.read(&mut at_host), ["left 2"]);
}

/// The presence notes that a node has sent or received on its links.
fn notes(room: &Room) -> Vec<&Vec<u8>> {
    let (_, frames) = room.net.overheard.as_ref().unwrap();
    Vec::from_iter(
        frames
            .iter()
            .filter(|frame| frame.starts_with(b"OvPy\x82\x03")),
    )
}

#[test]
fn law_a_sender_learns_only_the_listeners_of_its_namespaces() {
    let mut room = Room::star(4);
    let _listener = room.listen(2);
    let _presence = room.watch(3);
    room.net.overheard = Some((1, Vec::new()));
    room.send(1, "reading").unwrap();
    let is_named = |node| {
        notes(&room)
            .iter()
            .any(|note| note.windows(20).any(|bytes| bytes == room.did(node).0))
    };
    assert_eq!([is_named(2), is_named(3)], [true, false]);
}

#[test]
#[ignore = "slow"]
fn law_idle_presence_and_a_node_without_a_handle_cost_nothing() {
    let mut room = Room::star(4);
    let _held = [room.watch(1), room.watch(2)];
    room.net.overheard = Some((1, Vec::new()));
    room.run(600_000);
    assert_eq!(notes(&room).len(), 0);

    room.net.overheard = Some((3, Vec::new()));
    let writes = |room: &Room| Vec::from_iter(room.net.nodes.iter().map(|node| node.batches));
    let before = writes(&room);
    let mut presence = room.open(HOST);
    let _listener = room.listen(1);
    room.run(0);
    assert_eq!(room.read(&mut presence).len(), 4);
    assert_eq!((notes(&room).len(), writes(&room)), (0, before));
}

#[test]
fn a_room_refuses_other_groups_grants_and_too_many_namespaces() {
    let mut room = Room::star(2);
    let (port, now) = (room.net.peer(1).live().clone(), room.net.now());
    let grant = Grant::new("feed", None);
    let forbidden = port.presence(room.group, true, Some(&grant));
    assert_eq!(forbidden.unwrap_err().code(), "app/unknown");

    let names = Vec::from_iter((0..=ROOM_NAMESPACES_MAX).map(|number| number.to_string()));
    let channels = names.iter().map(|namespace| Channel {
        namespace,
        ..room.channel()
    });
    let mut listeners = Vec::from_iter(
        channels
            .clone()
            .map(|channel| port.listen_in_group(channel)),
    );
    let mut sends = Vec::from_iter(channels.map(|channel| port.send_to_group(channel, b"", now)));
    assert_eq!(
        listeners.pop().unwrap().unwrap_err(),
        LiveError::TooManyNamespaces
    );
    assert_eq!(sends.pop(), Some(Err(LiveError::TooManyNamespaces)));
    assert!(listeners.iter().all(Result::is_ok) && sends.iter().all(Result::is_ok));

    let mut unknown = port.presence(GroupId([9; 32]), true, None).unwrap();
    room.run(2_000);
    assert_eq!(room.read(&mut unknown), ["live/not_a_member"]);
}
