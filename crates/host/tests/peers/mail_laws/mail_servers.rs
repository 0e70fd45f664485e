//! The copies that the servers of a private overlay keep while its laptops sleep.

use std::net::SocketAddr;

use overlane_core::mail::MAIL_LIFE_MAX_MS;
use overlane_core::overlay::{OverlayId, Roster, Standing};
use overlane_core::signal::Source;
use overlane_delivery::{App, AppRequest, NewMessage, PART_BYTES, Request};
use overlane_logs::{LogId, LogStore, Peer as LogPeer};
use overlane_peer::driver::{LinkOrigin, RoutingOptions};
use overlane_peer::inbox::{Job, Said, Work};
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::Policies;
use overlane_relay::inbox::CopyFrame;
use overlane_relay::inbox::bounds::{COPIES_MAX, INBOX_MAILS};

use super::{MINUTE_MS, arrived, behind, letters};
use crate::mesh::{Mesh, NETWORK};

/// The recipient. The ring continues with the laptops that hold its mail, the servers and the sender.
const BEN: usize = 0;

struct Team {
    mesh: Mesh,
    ann: usize,
    laptops: Vec<usize>,
    /// The first one owns the overlay, and has the setting `copies`.
    servers: Vec<usize>,
    copies: u64,
    /// Leaves are metered, and dial only the first server that is up.
    leaves: Vec<usize>,
    down: Vec<usize>,
}

impl Team {
    /// A team whose recipient has joined and gone offline.
    fn new(laptops: usize, servers: usize, configure: impl FnOnce(&mut Self)) -> Self {
        let mut mesh = Mesh::new(laptops + servers + 2, 1);
        mesh.may_close = true;
        for node in &mut mesh.nodes {
            node.daily_keys = Some(Default::default());
        }
        mesh.with_mail(INBOX_MAILS);
        let ring = behind(&mesh, BEN);
        let mut team = Self {
            ann: ring[laptops + servers],
            laptops: ring[..laptops].to_vec(),
            servers: ring[laptops..][..servers].to_vec(),
            copies: COPIES_MAX,
            leaves: Vec::new(),
            down: Vec::new(),
            mesh,
        };
        configure(&mut team);
        let all = [&team.servers[..], &team.laptops, &[team.ann, BEN]].concat();
        team.stop(&all);
        for node in all {
            team.start(node);
        }
        team.run(30_000);
        team.stop(&[BEN]);
        team.run(10_000);
        team
    }

    /// Runs in short steps, because the timers of the queues do not advance the time.
    fn run(&mut self, ms: u64) {
        (0..ms / 500).for_each(|_| self.mesh.run_for(500));
    }

    fn stop(&mut self, nodes: &[usize]) {
        for &node in nodes {
            self.mesh.crash(node, true);
            self.down.push(node);
        }
    }

    fn policies(&self, node: usize) -> Policies {
        let (owner, own) = (&self.mesh.nodes[self.servers[0]], &self.mesh.nodes[node]);
        let mut roster = Roster::default();
        for member in self
            .mesh
            .nodes
            .iter()
            .filter(|member| member.did != owner.did)
        {
            roster.set(
                member.did,
                Standing {
                    since_ms: 1,
                    removed: false,
                },
            );
        }
        let mut membership = Membership::new(
            OverlayId {
                network: NETWORK,
                owner: owner.did,
            },
            own.did,
        );
        membership
            .handle_roster(
                roster.sign(&owner.signer).unwrap().into_inner(),
                &own.signer,
            )
            .unwrap();
        let gate = Gate::default();
        gate.publish(membership);
        Policies::default().in_overlay(gate)
    }

    fn start(&mut self, node: usize) {
        let (policies, is_leaf, mesh) = (
            self.policies(node),
            self.leaves.contains(&node),
            &mut self.mesh,
        );
        let settings = &mut mesh.nodes[node].mail.settings;
        settings.policies = policies.clone();
        if node == self.servers[0] {
            settings.copies_max = self.copies;
            settings.lifetime_ms = MAIL_LIFE_MAX_MS;
        }
        mesh.start(node, true);
        mesh.peer(node).ask_policy(policies);
        match is_leaf {
            true => mesh.join_leaf(node),
            false => mesh.join_one(node),
        }
        mesh.peer(node).set_metered(is_leaf);
        let mut options = RoutingOptions::default();
        options.is_listening = self.servers.contains(&node);
        mesh.peer(node).adapt_routing(options);
        let mut up = Vec::from_iter(
            self.servers
                .iter()
                .copied()
                .filter(|server| !self.down.contains(server)),
        );
        up.truncate(if is_leaf { 1 } else { usize::MAX });
        for server in up {
            self.dial(node, server);
        }
        self.down.retain(|other| *other != node);
    }

    fn dial(&mut self, from: usize, to: usize) {
        let host = |node: usize| [192, 0, 2, u8::try_from(node + 1).unwrap()];
        let accepted = match self.servers.contains(&from) {
            true => LinkOrigin::Configured,
            false => LinkOrigin::Accepted(Source::V4(host(from))),
        };
        for (end, far, origin) in [(from, to, LinkOrigin::Configured), (to, from, accepted)] {
            let (did, now) = (self.mesh.nodes[far].did, self.mesh.now(end));
            self.mesh.peer(end).note_link_origin(
                did,
                origin,
                Some(SocketAddr::from((host(far), 7_420))),
                now,
            );
        }
        self.mesh.link(from, to);
    }

    fn send(&mut self, bodies: &[Vec<u8>]) {
        for body in bodies {
            self.mesh.enqueue(self.ann, BEN, body);
            self.run(10_000);
        }
    }

    fn sleep(&mut self) {
        self.stop(&[&self.laptops[..], &[self.ann]].concat());
    }

    /// Starts the recipient, and returns all the mail that it has received.
    fn morning(&mut self) -> Vec<Vec<u8>> {
        self.start(BEN);
        self.run(25_000);
        self.mesh.nodes[BEN]
            .mail
            .queued
            .iter()
            .map(|(_, body)| body.clone())
            .collect()
    }

    fn copies_at(&mut self, server: usize) -> u64 {
        let ben = self.mesh.nodes[BEN].did;
        self.mesh.nodes[self.servers[server]]
            .mail
            .keeper()
            .inboxes()
            .copies_held(&ben)
            .unwrap()
    }

    /// The bytes on a node's links during `action`.
    fn traffic(&mut self, node: usize, action: impl FnOnce(&mut Self)) -> usize {
        self.mesh.overheard = Some((node, Vec::new()));
        action(self);
        self.mesh
            .overheard
            .take()
            .unwrap()
            .1
            .iter()
            .map(Vec::len)
            .sum()
    }
}

fn notes(count: u8) -> Vec<Vec<u8>> {
    (0..count).map(|number| vec![number; 5]).collect()
}

/// A message of this many mails, and a short one behind it.
fn file(parts: usize) -> Vec<Vec<u8>> {
    vec![vec![7; parts * PART_BYTES], b"see the file".to_vec()]
}

#[test]
fn law_a_restarted_server_delivers_the_mail_of_sleeping_holders() {
    let mut team = Team::new(3, 1, |_| ());
    let server = team.servers[0];
    team.send(&notes(2));
    assert!(team.mesh.held(team.laptops[0], BEN) >= 2 && team.mesh.held(server, BEN) == 0);
    team.sleep();
    team.stop(&[server]);
    team.start(server);
    assert_eq!(team.morning(), notes(2));
    assert_eq!(team.copies_at(0), 0);
    team.start(team.ann);
    team.run(5_000);
    assert_eq!(team.mesh.mail_of(team.ann).held, []);
}

#[test]
#[ignore = "slow"]
fn law_either_server_delivers_alone_also_between_leaves() {
    for (lost, has_leaves) in [(0, false), (1, false), (0, true)] {
        let mut team = Team::new(3, 2, |team| {
            team.leaves
                .extend([team.ann, BEN].into_iter().filter(|_| has_leaves))
        });
        team.send(&file(70));
        team.sleep();
        team.stop(&[team.servers[lost]]);
        assert!(
            team.morning() == file(70),
            "without server {lost}, with leaves: {has_leaves}"
        );
        team.start(team.servers[lost]);
        team.run(MINUTE_MS);
        assert_eq!([team.copies_at(0), team.copies_at(1)], [0, 0]);
    }
}

#[test]
#[ignore = "slow"]
fn a_server_that_was_down_catches_up_on_the_owners_terms() {
    let mut team = Team::new(3, 2, |_| ());
    team.stop(&[team.servers[1]]);
    team.send(&file(140));
    team.sleep();
    team.start(team.servers[1]);
    team.run(10_000);
    team.stop(&[team.servers[0]]);
    assert!(team.morning() == file(140));
}

#[test]
#[ignore = "slow"]
fn law_a_large_message_crosses_each_line_once() {
    for is_sender_online in [false, true] {
        let (mut team, file) = (Team::new(3, 2, |_| ()), file(300));
        let sent = team.traffic(team.ann, |team| team.send(&file));
        assert_eq!(team.mesh.held(team.laptops[0], BEN), 0);
        if !is_sender_online {
            team.stop(&[team.ann]);
        }
        let received = team.traffic(BEN, |team| assert!(team.morning() == file));
        assert!(
            sent.max(received) < file[0].len() / 10 * 12,
            "{sent} and {received} bytes"
        );
        assert_eq!([team.copies_at(0), team.copies_at(1)], [0, 0]);
    }
}

#[test]
#[ignore = "slow"]
fn a_copy_brings_the_mail_that_was_sent_while_its_server_was_down() {
    let mut team = Team::new(3, 1, |_| ());
    team.stop(&[team.servers[0]]);
    team.run(10_000);
    team.send(&notes(2));
    team.start(team.servers[0]);
    team.dial(team.ann, team.servers[0]);
    team.run(MINUTE_MS);
    team.send(&notes(3)[2..]);
    team.sleep();
    assert_eq!(team.morning(), notes(3));
}

#[test]
fn law_a_server_gets_the_mail_that_it_has_missed_or_lost() {
    let mut team = Team::new(3, 1, |_| ());
    let server = team.servers[0];
    team.send(&notes(2));
    let ben = team.mesh.nodes[BEN].did;
    let now_ms = team.mesh.now(server).wall_ms;
    let inboxes = team.mesh.nodes[server].mail.keeper().inboxes();
    let log = LogId::copies(&ben);
    let lost = inboxes
        .logs()
        .store()
        .entries(&log, 0, usize::MAX)
        .unwrap()
        .pop()
        .unwrap();
    inboxes.logs().remove(&log, &lost.id).unwrap();
    inboxes.flush(now_ms).unwrap();
    let mut copies = Vec::new();
    for written in [&[][..], &notes(3)[2..], &[]] {
        team.stop(&[server]);
        team.run(10_000);
        team.send(written);
        let before = team.mesh.mail_of(team.ann).counters.held;
        team.start(server);
        team.dial(team.ann, server);
        team.run(20_000);
        copies.push(team.mesh.mail_of(team.ann).counters.held - before);
    }
    assert_eq!(copies, [1, 1, 0]);
    team.sleep();
    assert_eq!(team.morning(), notes(3));
}

#[test]
fn mail_that_was_written_without_a_link_gets_a_copy() {
    let mut team = Team::new(0, 1, |_| ());
    team.stop(&[team.servers[0]]);
    team.run(10_000);
    team.send(&notes(2));
    team.start(team.servers[0]);
    team.dial(team.ann, team.servers[0]);
    team.run(20_000);
    assert!(team.copies_at(0) > 0);
    team.sleep();
    assert_eq!(team.morning(), notes(2));
}

#[test]
fn law_neither_the_sender_nor_its_server_stores_a_mail_twice() {
    for copies in [0, COPIES_MAX] {
        let mut team = Team::new(0, 1, |team| team.copies = copies);
        team.send(&file(2));
        let on_ring = [team.ann, team.servers[0]].map(|node| team.mesh.held(node, BEN));
        assert_eq!((team.copies_at(0), on_ring), (3, [0, 0]));
        team.sleep();
        assert!(team.morning() == file(2));
    }
}

#[test]
#[ignore = "slow"]
fn law_a_server_gets_no_replica_of_its_own_mail() {
    let mut team = Team::new(3, 2, |_| ());
    let (first, second) = (team.servers[0], team.servers[1]);
    for (sender, note) in [second, team.ann].into_iter().zip(notes(2)) {
        team.mesh.enqueue(sender, BEN, &note);
        team.run(10_000);
    }
    assert_eq!([team.copies_at(0), team.copies_at(1)], [2, 1]);
    // Each server starts a reconciliation.
    team.run(MINUTE_MS);
    assert_eq!([team.copies_at(0), team.copies_at(1)], [2, 1]);
    team.sleep();
    team.stop(&[first]);
    // The remaining server supplies the other sender's mail, and its outbox delivers its own.
    let mut received = team.morning();
    let direct = team.mesh.nodes[BEN].taken.iter();
    received.extend(direct.map(|taken| taken.body.clone()));
    received.sort();
    assert_eq!(received, notes(2));
}

#[test]
fn the_ring_takes_the_mail_that_a_full_server_declines() {
    let mut team = Team::new(0, 1, |team| team.copies = 2);
    team.send(&notes(3));
    assert_eq!(team.copies_at(0), 2);
    assert!(team.mesh.held(team.servers[0], BEN) > 0);
    team.sleep();
    assert_eq!(team.morning(), notes(3));
}

#[test]
fn law_copies_stay_within_their_limit_and_displace_no_mail() {
    let mut team = Team::new(0, 1, |team| team.copies = 2);
    let ids = letters(&mut team.mesh, team.ann, BEN, 5);
    team.run(10_000);
    assert!(
        ids.iter()
            .all(|id| arrived(&team.mesh, team.ann, *id) == "held")
    );
    assert_eq!(
        (team.copies_at(0), team.mesh.held(team.servers[0], BEN)),
        (2, 5)
    );
    assert_eq!(
        team.mesh.mail_of(team.servers[0]).counters.turned_away["inbox/copies_full"],
        3
    );
    team.sleep();
    assert_eq!(team.morning(), notes(5));
}

#[test]
#[ignore = "slow"]
fn a_full_server_keeps_room_for_other_senders_and_the_rest_follows_in_the_next_turn() {
    let mut team = Team::new(3, 1, |team| team.copies = 96);
    team.send(&file(100));
    assert_eq!(team.copies_at(0), 93);
    team.mesh.mail(team.laptops[0], BEN, b"hello");
    team.run(10_000);
    team.sleep();
    assert_eq!(team.morning(), [b"hello"]);
    team.stop(&[BEN]);
    team.start(team.ann);
    team.run(MINUTE_MS);
    team.stop(&[team.ann]);
    assert!(team.morning()[1..] == file(100));
}

#[test]
fn a_copy_goes_when_it_expires_or_is_rejected() {
    let mut team = Team::new(0, 2, |team| team.leaves.push(BEN));
    team.send(&notes(1));
    team.sleep();
    assert!(team.copies_at(0) > 0 && team.copies_at(1) > 0);
    team.mesh.nodes[BEN].daily_keys = Some(Default::default());
    assert_eq!(team.morning(), notes(0), "its key is lost");
    assert_eq!([team.copies_at(0), team.copies_at(1)], [0, 0]);

    let mut team = Team::new(0, 1, |_| ());
    team.mesh.mail(team.ann, BEN, b"hello");
    team.run(10_000);
    team.sleep();
    for (wait_ms, copies) in [(MAIL_LIFE_MAX_MS - 10 * MINUTE_MS, 1), (20 * MINUTE_MS, 0)] {
        team.mesh.pass(wait_ms);
        team.run(20_000);
        assert_eq!(team.copies_at(0), copies);
    }
}

#[test]
fn law_a_full_server_declines_other_senders_and_evicts_nothing() {
    let mut team = Team::new(3, 1, |team| team.copies = 4);
    team.send(&notes(4));
    team.mesh.mail(team.laptops[0], BEN, b"hello");
    team.run(10_000);
    assert_eq!(
        team.mesh.mail_of(team.servers[0]).counters.turned_away["inbox/copies_full"],
        1
    );
    team.sleep();
    assert_eq!(team.morning(), notes(4));
}

#[test]
#[ignore = "slow"]
fn the_default_room_has_a_reserve_for_other_senders() {
    let mut team = Team::new(3, 1, |team| team.copies = 0);
    team.send(&file(70));
    team.mesh.mail(team.laptops[0], BEN, b"hello");
    team.run(10_000);
    team.sleep();
    assert_eq!(team.morning(), [b"hello"]);
}

/// The server lacks the first mail when the recipient returns, and gets it from a replica later.
fn early_mail_stays_at_its_server(later: &[Vec<u8>], restarts: bool) {
    let mut team = Team::new(3, 1, |_| ());
    let server = team.servers[0];
    let bodies = [&[b"first".to_vec()], later].concat();
    team.send(&bodies);
    team.sleep();
    let ben = team.mesh.nodes[BEN].did;
    let log = LogId::copies(&ben);
    let now_ms = team.mesh.now(server).wall_ms;
    let inboxes = team.mesh.nodes[server].mail.keeper().inboxes();
    let first = inboxes.logs().store().entries(&log, 0, 1).unwrap()[0];
    let mail = inboxes
        .logs()
        .store()
        .envelope(&log, first.seq)
        .unwrap()
        .unwrap();
    inboxes.logs().remove(&log, &first.id).unwrap();
    inboxes.flush(now_ms).unwrap();

    let copies = team.copies_at(0);
    assert_eq!(team.morning(), notes(0));
    let waiting_bytes = team.traffic(BEN, |team| team.run(2 * MINUTE_MS));
    assert!(
        waiting_bytes < 10 * PART_BYTES,
        "it is fetched repeatedly: {waiting_bytes} bytes"
    );
    assert_eq!(team.copies_at(0), copies);
    assert_eq!(team.mesh.mail_of(BEN).custody, 0);

    let inboxes = team.mesh.nodes[server].mail.keeper().inboxes();
    inboxes.keep_replica(log, &mail, ben, now_ms).unwrap();
    inboxes.flush(now_ms).unwrap();
    if restarts {
        team.stop(&[BEN]);
        team.start(BEN);
    }
    team.run(MINUTE_MS);
    let queued = &team.mesh.nodes[BEN].mail.queued;
    assert!(queued.iter().map(|(_, body)| body).eq(&bodies));
    assert_eq!(team.copies_at(0), 0);
    assert!(team.mesh.mail_of(BEN).counters.lost.is_empty());
}

#[test]
fn law_early_mail_stays_at_its_server() {
    early_mail_stays_at_its_server(&notes(2), false);
}

#[test]
#[ignore = "slow"]
fn law_more_early_mail_than_custody_holds_arrives_also_after_a_restart() {
    for restarts in [false, true] {
        early_mail_stays_at_its_server(&file(140), restarts);
    }
}

impl Team {
    fn send_message(&mut self, message: NewMessage) {
        let send = Request::Send(self.mesh.nodes[BEN].did, vec![message]);
        self.mesh.request_of_queues(self.ann, send);
        self.run(10_000);
    }

    fn cancel_all(&mut self) {
        let cancel = Request::CancelAll(self.mesh.nodes[BEN].did);
        self.mesh.request_of_queues(self.ann, cancel);
    }
}

#[test]
fn law_refused_mail_blocks_no_copy_behind_it() {
    let mut team = Team::new(0, 1, |_| ());
    let mut billing = App::new("billing");
    billing.senders.insert(team.mesh.nodes[team.servers[0]].did);
    let mut invoice = NewMessage::new(vec![7; 2 * PART_BYTES]);
    invoice.namespace = "billing".to_owned();
    team.send_message(invoice);
    team.send(&notes(2));
    team.sleep();
    team.start(BEN);
    let add = Request::App(AppRequest::Add(billing, [7; 32]));
    team.mesh.request_of_queues(BEN, add);
    team.run(25_000);
    let queued = team.mesh.nodes[BEN].mail.queued.iter();
    assert_eq!(
        Vec::from_iter(queued.map(|(_, body)| body.clone())),
        notes(2)
    );
    assert_eq!(team.copies_at(0), 0);
}

#[test]
fn law_a_full_server_swaps_expired_mail_for_a_bridge() {
    let mut team = Team::new(0, 1, |team| team.copies = 4);
    let mut expiring = NewMessage::new(vec![7; 2 * PART_BYTES]);
    expiring.ttl_ms = 40_000;
    team.send_message(expiring);
    team.send(&notes(2));
    assert_eq!(team.copies_at(0), 4);
    team.run(20_000);
    assert_eq!(team.copies_at(0), 2);
    team.sleep();
    assert_eq!(team.morning(), notes(2));
}

#[test]
fn law_a_retracted_copy_stays_deleted_without_its_sender() {
    let mut team = Team::new(0, 2, |_| ());
    let servers = team.servers.clone();
    team.send(&notes(2));
    assert_eq!([team.copies_at(0), team.copies_at(1)], [2, 2]);
    team.stop(&servers[1..]);
    team.cancel_all();
    team.run(5_000);
    team.sleep();
    team.stop(&servers[..1]);
    servers.into_iter().for_each(|server| team.start(server));
    team.run(40_000);
    assert_eq!([team.copies_at(0), team.copies_at(1)], [0, 0]);
}

/// The server has stored mails whose receipts its link loses.
fn restart_during_an_upload(laptops: usize, copies: u64, is_leaf: bool, down_ms: u64) {
    const PARTS: usize = 16;
    let case = format!("{laptops} laptops, room {copies}, leaf {is_leaf}, down for {down_ms} ms");
    let mut team = Team::new(laptops, 1, |team| {
        team.copies = copies;
        team.leaves.extend(is_leaf.then_some(team.ann));
    });
    let (ann, server) = (team.ann, team.servers[0]);
    team.mesh.enqueue(ann, BEN, &vec![7; PARTS * PART_BYTES]);
    while team.copies_at(0) < 5 {
        assert!(team.mesh.step() || team.mesh.pass_time());
    }
    team.stop(&[server]);
    team.run(down_ms);
    team.start(server);
    team.dial(ann, server);
    team.run(12_000);
    assert_eq!(team.copies_at(0), PARTS as u64, "{case}");
    team.cancel_all();
    team.run(8_000);
    assert_eq!(team.copies_at(0), 0, "{case}");
    if laptops == 0 {
        assert_eq!(team.mesh.held(server, BEN), 0, "{case}");
    }
}

#[test]
fn law_a_server_that_restarts_during_an_upload_keeps_each_part_once() {
    restart_during_an_upload(0, 0, false, 1_000);
}

/// The sender holds the rest of the message itself while it has no link: the parts whose receipts are lost, and those
/// that the server has not got.
#[test]
fn law_an_upload_that_resumes_is_not_handed_off_as_well() {
    const PARTS: usize = 16;
    let mut team = Team::new(0, 1, |_| ());
    let (ann, server) = (team.ann, team.servers[0]);
    let body = vec![7; PARTS * PART_BYTES];
    team.mesh.enqueue(ann, BEN, &body);
    while team.copies_at(0) < 5 {
        assert!(team.mesh.step() || team.mesh.pass_time());
    }
    team.stop(&[server]);
    team.run(20_000);
    let own = team.mesh.held(ann, BEN);
    team.start(server);
    let missing = PARTS - team.copies_at(0) as usize;
    assert!(own > missing && missing > 0, "{own} own, {missing} missing");
    let sent = team.traffic(ann, |team| {
        team.dial(ann, server);
        team.run(MINUTE_MS);
    });
    let on_ring = [ann, server].map(|node| team.mesh.held(node, BEN));
    assert_eq!((team.copies_at(0), on_ring), (PARTS as u64, [0, 0]));
    assert!(
        sent < (missing + own) * PART_BYTES,
        "{sent} bytes for {missing} missing parts"
    );
    team.sleep();
    assert!(team.morning() == [body]);
}

#[test]
#[ignore = "slow"]
fn an_upload_resumes_in_any_team_and_after_any_downtime() {
    for (laptops, is_leaf) in [(0, false), (0, true), (3, false)] {
        for (copies, down_ms) in [
            (0, 2 * MINUTE_MS),
            (COPIES_MAX, 1_000),
            (COPIES_MAX, MINUTE_MS),
        ] {
            restart_during_an_upload(laptops, copies, is_leaf, down_ms);
        }
    }
}

#[test]
fn law_a_repeated_keep_stores_no_second_copy_and_revives_none() {
    let mut team = Team::new(0, 1, |_| ());
    let id = team.mesh.mail(team.ann, BEN, b"hello");
    team.run(10_000);
    let sent = team.mesh.nodes[team.ann].sent[&id].clone().unwrap();
    let keep = CopyFrame::Keep {
        payload: sent.signed.to_vec(),
        is_deposit: false,
    };
    let retract = CopyFrame::Retract {
        nonce: 1,
        recipient: team.mesh.nodes[BEN].did,
        mails: vec![CopyFrame::short_digest(sent.digest)],
    };
    let server = team.mesh.nodes[team.servers[0]].did;
    for (frame, copies) in [(&keep, 1), (&retract, 0), (&keep, 0)] {
        let said = Said::Inbox(frame.to_bytes());
        team.mesh.say_of_mail(team.ann, server, &said);
        team.run(1_000);
        assert_eq!(team.copies_at(0), copies);
    }
}

#[test]
fn law_only_its_sender_retracts_a_copy() {
    let mut team = Team::new(1, 1, |_| ());
    team.send(&notes(1));
    let (server, recipient) = (team.servers[0], team.mesh.nodes[BEN].did);
    let now_ms = team.mesh.now(server).wall_ms;
    let inboxes = team.mesh.nodes[server].mail.keeper().inboxes();
    let listed = inboxes.list_copies(&recipient, None, now_ms).unwrap().items;
    let mails = vec![CopyFrame::short_digest(listed[0].digest)];
    let retract = CopyFrame::Retract {
        nonce: 1,
        recipient,
        mails,
    };
    for (node, left) in [(team.laptops[0], 1), (BEN, 1), (team.ann, 0), (team.ann, 0)] {
        let by = LogPeer {
            account: team.mesh.nodes[node].did,
            slot: 1,
        };
        let job = Job::Frame {
            by,
            frame: retract.to_bytes(),
        };
        let work = Work {
            job,
            now_ms,
            holds_place: false,
        };
        team.mesh.nodes[server].mail.keeper().handle(work);
        assert_eq!(team.copies_at(0), left);
    }
}

#[test]
fn law_a_silent_holder_delays_a_servers_copy_only_briefly() {
    let mut team = Team::new(1, 1, |_| {});
    let bodies = [b"work".to_vec()];
    team.send(&bodies);
    team.mesh.nodes[team.laptops[0]].mail.is_stuck = true;
    team.start(BEN);
    team.run(5_000);
    assert_eq!(team.mesh.nodes[BEN].mail.queued.len(), bodies.len());
    assert!(!team.mesh.peer(BEN).is_reading_inbox());
}
