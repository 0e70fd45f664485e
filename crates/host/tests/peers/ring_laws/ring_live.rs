//! Live messages of whole peers, mostly through a middle that relays.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use overlane_core::e2e::bounds::{REKEY_MS, SESSION_LIFE_MS};
use overlane_core::identity::Account;
use overlane_core::{Class, Coded, Did};
use overlane_delivery::OutboxDrain;
use overlane_host::Report;
use overlane_host::lifecycle::{GRACE_MS, LiveWait, StopAnswer};
use overlane_peer::live::{
    BODY_MAX_BYTES, LISTENER_MESSAGES_MAX, LISTENERS_MAX, LiveCounts, LiveError, LiveListener,
};
use overlane_peer::policy::{Arriving, Decision, Policies, Policy};
use overlane_peer::{DISPATCH_QUEUE_MAX, Quota, Quotas};
use zeroize::Zeroizing;

use super::ring_seal::through_a_middle;
use crate::mesh::{Mesh, without_queues};

const CANARY: &[u8] = b"a canary that is never stored";
const MIDDLE: usize = 0;
const SENDER: usize = 1;
const RECEIVER: usize = 2;

/// A stream of numbered readings, and what a listener has had of it.
struct Stream {
    mesh: Mesh,
    from: usize,
    listener: LiveListener,
    sent: u32,
    /// The number of each reading, and how many were missed before it.
    read: Vec<(u32, Option<u64>)>,
}

impl Stream {
    fn new(mut mesh: Mesh, from: usize) -> Self {
        let listener = mesh.peer(RECEIVER).live().listen("pose", None).unwrap();
        Self {
            mesh,
            from,
            listener,
            sent: 0,
            read: Vec::new(),
        }
    }

    fn relayed(seed: u64) -> Self {
        Self::new(through_a_middle(seed), SENDER)
    }

    fn offer(&mut self, namespace: &str, body: &[u8]) -> Result<(), LiveError> {
        let (to, now) = (self.mesh.nodes[RECEIVER].did, self.mesh.now(self.from));
        let peer = self.mesh.peer(self.from);
        let sent = peer.live().send(to, namespace, body, None, now);
        peer.handle_live(now);
        self.mesh.drain(self.from);
        sent
    }

    fn send(&mut self) -> Result<(), LiveError> {
        self.sent += 1;
        self.offer("pose", &[&(self.sent - 1).to_be_bytes(), CANARY].concat())
    }

    /// Sends readings at 50 Hz, and reads each at once.
    fn run(&mut self, readings: u32) {
        for _ in 0..readings {
            let _ = self.send();
            self.mesh.run_for(20);
            self.read();
        }
    }

    fn read(&mut self) {
        while let Some(message) = self.listener.try_recv() {
            assert_eq!(message.from, self.mesh.nodes[self.from].did);
            let number = u32::from_be_bytes(*message.body.first_chunk().unwrap());
            self.read.push((number, message.missed));
        }
    }

    /// Asserts that the last reading has arrived, and that each earlier one was read in order or reported as missed.
    fn assert_accounted(&self) {
        let mut next = 0;
        for &(number, missed) in &self.read {
            assert_eq!(
                u64::from(number).checked_sub(next),
                missed,
                "{:?}",
                self.read
            );
            next = u64::from(number) + 1;
        }
        assert_eq!(next, u64::from(self.sent), "{:?}", self.read);
    }

    fn counts(&mut self, index: usize) -> LiveCounts {
        self.mesh.peer(index).live().counts()
    }

    fn reach(&mut self) -> Result<(), LiveError> {
        let mut wait = LiveWait::new(self.mesh.nodes[RECEIVER].did, "pose");
        loop {
            if let Some(result) = self.mesh.poll_wait(self.from, &mut wait) {
                return result;
            }
            self.mesh.run_for(50);
        }
    }

    fn restart(&mut self, index: usize) {
        self.mesh.crash(index, true);
        self.mesh.start(index, true);
        self.mesh.link(index, MIDDLE);
        self.mesh.join_one(index);
        self.mesh.run_for(100);
    }
}

#[test]
fn law_live_messages_come_in_order_unseen_and_without_writes() {
    let mut stream = Stream::relayed(1);
    stream.mesh.overheard = Some((MIDDLE, Vec::new()));
    stream.run(40);
    let written = [SENDER, RECEIVER].map(|index| stream.mesh.nodes[index].batches);
    stream.run(140);
    stream.assert_accounted();
    assert_eq!(stream.read.len(), 180);
    for (index, before) in [SENDER, RECEIVER].into_iter().zip(written) {
        assert_eq!(stream.mesh.nodes[index].batches, before);
        assert_eq!(stream.mesh.nodes[index].taken, []);
    }
    let (_, frames) = stream.mesh.overheard.as_ref().unwrap();
    let sings = |frame: &Vec<u8>| frame.windows(CANARY.len()).any(|part| part == CANARY);
    assert!(frames.len() > 360 && !frames.iter().any(sings));
}

/// A sender that has begun to stop while its last message has left its queue, but is not in a lane yet.
fn stopping_with_a_live_frame() -> Stream {
    let mut stream = Stream::relayed(1);
    stream.run(40);
    stream.mesh.slow_lanes = true;
    stream.send().unwrap();
    let mesh = &mut stream.mesh;
    let now = mesh.now(SENDER);
    assert!(!mesh.peer(SENDER).live().has_waiting(now.steady_ms));
    assert!(mesh.peer(SENDER).has_live_frames());
    mesh.host(SENDER).begin_stop(GRACE_MS, 0, now);
    // The outbox is empty, so only the frame can hold the stop up.
    mesh.report(
        SENDER,
        Report::Stop(StopAnswer::Outbox(OutboxDrain::default())),
    );
    assert!(!mesh.host(SENDER).is_drained());
    stream
}

#[test]
fn law_a_stop_waits_until_its_live_frames_are_signed_and_in_their_lanes() {
    let mut stream = stopping_with_a_live_frame();
    stream.mesh.run_steps();
    assert!(stream.mesh.host(SENDER).is_drained());
    stream.read();
    stream.assert_accounted();
}

#[test]
fn law_a_stuck_live_frame_delays_a_stop_only_briefly() {
    let mut mesh = stopping_with_a_live_frame().mesh;
    mesh.advance(400);
    assert!(!mesh.host(SENDER).is_drained());
    mesh.advance(100);
    assert!(mesh.peer(SENDER).has_live_frames() && mesh.host(SENDER).is_drained());
}

#[test]
fn law_a_relay_that_loses_repeats_and_reorders_doubles_no_live_message() {
    let mut stream = Stream::relayed(2);
    stream.run(1);
    stream.mesh.frame_faults.loss_percent = 5;
    stream.mesh.frame_faults.duplicate_percent = 30;
    stream.mesh.frame_faults.reorders = true;
    for _ in 0..20 {
        (0..5).for_each(|_| stream.send().unwrap());
        stream.run(1);
    }
    stream.mesh.frame_faults = Default::default();
    stream.run(1);
    stream.mesh.run_for(1_000);
    stream.assert_accounted();
    let missed = u64::from(stream.sent) - stream.read.len() as u64;
    assert!(missed > 10);
    assert_eq!(stream.counts(RECEIVER).lost, missed);
    let sender = stream.counts(SENDER);
    assert_eq!(sender.undelivered + sender.congested, missed);
}

#[test]
fn law_no_live_frame_opens_after_either_end_has_restarted() {
    for restarted in [SENDER, RECEIVER] {
        let mut stream = Stream::relayed(3);
        stream.mesh.overheard = Some((MIDDLE, Vec::new()));
        stream.run(3);
        // These two reach the middle, which keeps them back.
        stream.mesh.idle.insert(MIDDLE);
        stream.run(2);
        stream.mesh.idle.clear();
        let (_, frames) = stream.mesh.overheard.take().unwrap();

        stream.restart(restarted);
        let mut stream = Stream::new(stream.mesh, SENDER);
        if restarted == SENDER {
            stream.run(1);
            stream.assert_accounted();
        }
        let before = stream.read.len();
        for frame in frames.iter().chain(frames.iter().rev()) {
            stream.mesh.offer(MIDDLE, frame, None);
            stream.mesh.run_steps();
        }
        stream.read();
        assert_eq!(stream.read.len(), before);
        // The handshake was refused by the durable window.
        let refusals = stream.mesh.refusals(RECEIVER);
        let codes = ["replay/replay", "replay/stale"];
        assert!(
            codes.iter().any(|code| refusals.contains_key(code)),
            "{refusals:?}"
        );

        assert_eq!(stream.reach().or_else(|_| stream.reach()), Ok(()));
        stream.run(120);
        assert_eq!(stream.read.last().unwrap().0, stream.sent - 1);
    }
}

#[test]
fn law_an_outage_leaves_no_backlog_whatever_the_clocks_say() {
    let mut mesh = through_a_middle(4);
    mesh.set_clocks(&[RECEIVER], 100_000);
    let mut stream = Stream::new(mesh, MIDDLE);
    stream.run(10);
    stream.mesh.deaf = [RECEIVER].into();
    stream.run(300);
    stream.mesh.deaf.clear();
    stream.run(20);
    stream.assert_accounted();
    // Nothing is older than 200 ms when the line returns.
    assert!(stream.read[10].0 >= 300, "{:?}", stream.read);
    let (sender, receiver) = (stream.counts(MIDDLE), stream.counts(RECEIVER));
    assert!(sender.offline > 0 && receiver.late + receiver.lost > 280);
    let dropped = sender.offline + sender.congested;
    assert_eq!(sender.sent + dropped, u64::from(stream.sent));
}

#[test]
fn law_a_slow_or_absent_reader_loses_the_oldest_and_both_ends_count_them() {
    let mut stream = Stream::relayed(5);
    for _ in 0..100 {
        stream.send().unwrap();
        stream.mesh.run_for(1);
    }
    stream.offer("nobody", b"x").unwrap();
    stream.mesh.run_for(1_000);
    stream.read();
    stream.assert_accounted();
    let overrun = 100 - LISTENER_MESSAGES_MAX as u64;
    assert_eq!(stream.read[0], (overrun as u32, Some(overrun)));
    let receiver = stream.counts(RECEIVER);
    assert_eq!((receiver.overrun, receiver.no_listener), (overrun, 1));
    assert_eq!(stream.counts(SENDER).undelivered, overrun + 1);
}

#[test]
fn law_a_burst_keeps_its_newest_and_displaces_no_other_namespace() {
    let mut stream = Stream::relayed(6);
    let port = stream.mesh.peer(RECEIVER).live();
    let mut buttons = port.listen("button", None).unwrap();
    stream.run(1);
    (0..100).for_each(|_| stream.send().unwrap());
    stream.offer("button", &[7; BODY_MAX_BYTES]).unwrap();
    (0..900).for_each(|_| stream.send().unwrap());
    stream.mesh.run_for(1_000);
    stream.read();
    stream.assert_accounted();
    assert_eq!(buttons.try_recv().unwrap().body.len(), BODY_MAX_BYTES);
    assert!(stream.counts(SENDER).congested > 800);

    let error = stream.offer("pose", &[7; BODY_MAX_BYTES + 1]).unwrap_err();
    assert_eq!(error.code(), "live/too_large");
    assert!(stream.offer("overlane/x", b"").is_err());
    let port = stream.mesh.peer(SENDER).live();
    let listeners = Vec::from_iter((0..LISTENERS_MAX).map(|_| port.listen("", None).unwrap()));
    assert_eq!(port.listen("", None).unwrap_err(), LiveError::Full);
    drop(listeners);
    port.listen("", None).unwrap();
}

#[test]
fn law_a_stalled_listener_beside_a_reader_leaves_nothing_undelivered() {
    let mut stream = Stream::relayed(15);
    let port = stream.mesh.peer(RECEIVER).live();
    let _stalled = port.listen("pose", None).unwrap();
    let mut latest = port.listen("pose", None).unwrap().latest();
    stream.run(100);
    stream.mesh.run_for(1_000);
    assert_eq!(stream.counts(SENDER).undelivered, 0);
    let receiver = stream.counts(RECEIVER);
    assert_eq!((receiver.received, receiver.overrun), (100, 99));
    let newest = latest.try_recv().unwrap();
    assert_eq!((newest.index, newest.missed), (99, Some(99)));
    assert_eq!(latest.try_recv(), None);
}

#[test]
fn law_every_stream_of_a_burst_arrives_and_knows_what_it_has_missed() {
    let mut stream = Stream::relayed(16);
    let names = Vec::from_iter((1..LISTENERS_MAX).map(|number| format!("sensor{number}")));
    let port = stream.mesh.peer(RECEIVER).live().clone();
    let listeners = Vec::from_iter(names.iter().map(|name| port.listen(name, None).unwrap()));
    for round in 0..3 {
        if round == 1 {
            stream.mesh.deaf.insert(RECEIVER);
        }
        for (number, name) in names.iter().enumerate() {
            let bytes = if number < 4 { BODY_MAX_BYTES } else { 1 };
            stream.offer(name, &vec![round; bytes]).unwrap();
        }
        stream.mesh.run_for(4_000);
        stream.mesh.deaf.clear();
    }
    for mut listener in listeners {
        let read = std::iter::from_fn(|| listener.try_recv());
        let read = Vec::from_iter(read.map(|message| (message.body[0], message.missed)));
        assert_eq!(read, [(0, Some(0)), (2, Some(1))]);
    }
}

#[test]
fn law_after_a_restart_of_either_end_the_missed_messages_are_unknown() {
    for restarted in [SENDER, RECEIVER] {
        let mut stream = Stream::relayed(17);
        stream.run(3);
        stream.restart(restarted);
        if restarted == RECEIVER {
            stream = Stream::new(stream.mesh, SENDER);
        }
        stream.read.clear();
        stream.run(150);
        assert_eq!([stream.read[0].1, stream.read[1].1], [None, Some(0)]);
    }
}

struct Switch {
    is_closed: Arc<AtomicBool>,
    /// Whether it refuses senders, or else messages.
    is_block: bool,
}

impl Switch {
    fn decide(&self, is_block: bool) -> Decision {
        if self.is_block == is_block && self.is_closed.load(Ordering::Relaxed) {
            return Decision::Refuse;
        }
        Decision::Allow
    }
}

impl Policy for Switch {
    fn before_admit(&self, message: &Arriving<'_>) -> Decision {
        assert!(message.is_sealed);
        self.decide(false)
    }

    fn before_accept(&self, _: Did) -> Decision {
        self.decide(true)
    }
}

#[test]
fn law_a_policy_applies_to_the_next_live_message() {
    for is_block in [false, true] {
        let mut stream = Stream::relayed(8);
        let is_closed = Arc::new(AtomicBool::new(false));
        stream.mesh.peer(RECEIVER).ask_policy(Policies::of(Switch {
            is_closed: Arc::clone(&is_closed),
            is_block,
        }));
        stream.run(5);
        is_closed.store(true, Ordering::Relaxed);
        stream.run(100);
        assert_eq!(stream.read.len(), 5);
        if is_block {
            assert_eq!(stream.send().unwrap_err().code(), "live/refused");
        } else {
            stream.mesh.run_for(1_000);
            assert_eq!(stream.counts(SENDER).undelivered, 100);
            assert_eq!(stream.counts(RECEIVER).rejected, 100);
        }
        is_closed.store(false, Ordering::Relaxed);
        assert_eq!(stream.reach(), Ok(()));
        stream.run(1);
        stream.assert_accounted();
    }
}

#[test]
fn law_live_messages_keep_to_their_origins_direct_quota() {
    let mut mesh = through_a_middle(9);
    let mut quotas = Quotas::default();
    quotas.direct = Quota::per_second(10, 0);
    mesh.peer(RECEIVER).set_quotas(quotas);
    let mut stream = Stream::new(mesh, MIDDLE);
    stream.run(250);
    assert!((10..=60).contains(&stream.read.len()), "{:?}", stream.read);
}

#[test]
#[ignore = "slow"]
fn law_live_messages_keep_to_their_origins_relayed_quota() {
    let mut mesh = through_a_middle(10);
    let mut quotas = Quotas::default();
    quotas.relayed.messages_per_s = NonZeroU32::new(1);
    mesh.peer(RECEIVER).set_quotas(quotas);
    let mut stream = Stream::new(mesh, SENDER);
    stream.run(1_500);
    let burst = overlane_core::replay::QuotaLimits::DEFAULT.burst_messages as usize;
    assert!((1..=burst + 30).contains(&stream.read.len()));
}

#[test]
fn law_unread_transactions_stop_no_live_ones() {
    // The first floods the destination, and the second the relay.
    for flooded in [RECEIVER, MIDDLE] {
        let mut stream = without_queues(|| Stream::relayed(11));
        stream.mesh.nodes[flooded].takes = false;
        let to = stream.mesh.nodes[flooded].did;
        for _ in 0..DISPATCH_QUEUE_MAX / 2 + 40 {
            stream.mesh.send(SENDER, to, Class::E2e, b"unread");
            stream.mesh.run_steps();
        }
        stream.mesh.run_for(1_000);
        stream.run(10);
        stream.assert_accounted();
        assert_eq!(stream.read.len(), 10);
        assert_eq!(stream.mesh.refusals(flooded)["e2e/unread"], 40);
    }
}

#[test]
fn law_without_live_messages_no_unread_transaction_is_lost() {
    let mut mesh = without_queues(|| through_a_middle(12));
    mesh.nodes[MIDDLE].takes = false;
    let to = mesh.nodes[MIDDLE].did;
    for _ in 0..DISPATCH_QUEUE_MAX / 2 + 10 {
        mesh.send(SENDER, to, Class::E2e, b"unread");
        mesh.run_for(10);
    }
    assert_eq!(mesh.refusals(MIDDLE).get("e2e/unread"), None);
}

#[test]
fn law_a_clock_step_or_another_kind_of_account_only_costs_a_handshake() {
    let mut mesh = Mesh::new(3, 13);
    for index in [SENDER, RECEIVER] {
        let account = Account::secp256k1(Zeroizing::new([index as u8; 32])).unwrap();
        mesh.with_account(index, account);
        mesh.link(MIDDLE, index);
    }
    mesh.apart = [SENDER, RECEIVER].into();
    mesh.join_ring();
    mesh.run_for(10_000);
    let mut stream = Stream::new(mesh, SENDER);
    assert_eq!(stream.reach(), Ok(()));
    for stepped in [SENDER, RECEIVER] {
        stream.run(1);
        stream.mesh.nodes[stepped].ahead_ms = 20_000;
        stream.run(100);
        stream.assert_accounted();
    }
}

#[test]
#[ignore = "slow"]
fn law_a_new_key_loses_no_live_message_and_an_idle_node_keeps_only_its_numbering() {
    let mut stream = Stream::relayed(14);
    stream.run(1);
    stream.mesh.run_for(REKEY_MS - 500);
    stream.run(60);
    stream.mesh.run_for(SESSION_LIFE_MS - REKEY_MS);
    // Only the second session is alive by now.
    let written = stream.mesh.nodes[RECEIVER].batches;
    stream.send().unwrap();
    assert!(stream.mesh.frames_in_flight() > 0);
    stream.mesh.run_steps();
    stream.read();
    stream.assert_accounted();
    assert_eq!(stream.read.len(), 62);
    assert!(stream.mesh.nodes[RECEIVER].batches <= written + 2);

    stream.mesh.run_for(SESSION_LIFE_MS + 1_000);
    let counts = stream.counts(SENDER);
    assert_eq!((counts.unconfirmed, counts.undelivered), (0, 0));
    let to = stream.mesh.nodes[RECEIVER].did;
    assert_eq!(stream.mesh.peer(SENDER).live().reached(to, "pose", 0), None);
    stream.run(1);
    stream.assert_accounted();
}
