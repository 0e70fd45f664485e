//! Byte streams of whole peers, mostly through a middle that relays.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use overlane_core::identity::Signer;
use overlane_core::overlay::{OverlayId, Roster, Standing};
use overlane_core::{Coded, Did};
use overlane_host::lifecycle::GRACE_MS;
use overlane_peer::membership::{Gate, Membership, Name};
use overlane_peer::policy::{Decision, Policies, Policy};
use overlane_peer::streams::{
    BUFFERS_MAX_BYTES, CHECK_MS, Callers, LOST_MS, Listener, OPEN_MS, PEER_STREAMS_MAX, Reason,
    STREAMS_MAX, Stream, StreamError, StreamPort,
};

use super::ring_seal::through_a_middle;
use crate::mesh::{Mesh, NETWORK};

const MIDDLE: usize = 0;
const CALLER: usize = 1;
const SERVER: usize = 2;
const PORT: u16 = 22;
const TURN_MS: u64 = 5;

/// The bytes of a transfer repeat with this prime period, so that a repeated or missing frame shows.
const PERIOD: usize = 65_521;

const IDLE: Context<'static> = Context::from_waker(Waker::noop());

type Loss<'a> = &'a dyn Fn(&mut Scene);

struct Blocks(Arc<AtomicBool>);

impl Policy for Blocks {
    fn before_accept(&self, _sender: Did) -> Decision {
        if self.0.load(Ordering::Relaxed) {
            Decision::Refuse
        } else {
            Decision::Allow
        }
    }
}

/// A caller, and a server that owns their team and exposes a port to it.
struct Scene {
    mesh: Mesh,
    gate: Gate,
    is_blocking: Arc<AtomicBool>,
    listener: Listener,
}

impl Scene {
    fn new() -> Self {
        let mut mesh = through_a_middle(4);
        let owner = mesh.nodes[SERVER].did;
        let signer = Arc::clone(&mesh.nodes[SERVER].signer);
        let mut roster = Roster::default();
        for member in [MIDDLE, CALLER] {
            let standing = Standing {
                since_ms: 1,
                removed: false,
            };
            roster.set(mesh.nodes[member].did, standing);
        }
        let mut team = Membership::new(
            OverlayId {
                network: NETWORK,
                owner,
            },
            owner,
        );
        let roster = roster.sign(&signer).unwrap().into_inner();
        team.handle_roster(roster, &signer).unwrap();
        let gate = Gate::default();
        gate.publish(team);
        let is_blocking = Arc::default();
        let listener = Self::serve(&mut mesh, &gate, &is_blocking);
        Self {
            mesh,
            gate,
            is_blocking,
            listener,
        }
    }

    fn serve(mesh: &mut Mesh, gate: &Gate, is_blocking: &Arc<AtomicBool>) -> Listener {
        let policies = Policies::of(Blocks(Arc::clone(is_blocking)));
        mesh.peer(SERVER)
            .ask_policy(policies.in_overlay(gate.clone()));
        let callers = Callers {
            accounts: [mesh.nodes[CALLER].did].into(),
            ..Callers::default()
        };
        mesh.peer(SERVER).streams().listen(PORT, callers).unwrap()
    }

    fn port(&mut self, index: usize) -> StreamPort {
        self.mesh.peer(index).streams().clone()
    }

    /// Gives each running node a turn, and lets time pass.
    fn run(&mut self, ms: u64) {
        for index in [CALLER, SERVER] {
            if self.mesh.is_running(index) {
                let now = self.mesh.now(index);
                self.mesh.peer(index).handle_streams(now);
                self.mesh.drain(index);
            }
        }
        self.mesh.run_for(ms);
    }

    fn ask(&mut self, port: u16) -> Result<Stream, StreamError> {
        let server = self.mesh.nodes[SERVER].did;
        self.port(CALLER).open(server, port, self.mesh.now(CALLER))
    }

    /// Returns the caller's end and the server's.
    fn open(&mut self, port: u16) -> Result<[Stream; 2], StreamError> {
        let near = self.ask(port)?;
        let mut far = None;
        for _ in 0..(OPEN_MS + 2 * CHECK_MS) / 50 {
            if let Poll::Ready(Ok(incoming)) = self.listener.poll_incoming(&IDLE) {
                far = Some(incoming.accept());
            }
            self.run(50);
            if let Poll::Ready(opened) = near.poll_opened(&IDLE) {
                return opened.map(|()| [near, far.unwrap()]);
            }
        }
        panic!("the stream neither opens nor fails");
    }

    fn edit_team(&mut self, edit: impl FnOnce(&mut Membership, Did, &Signer, u64)) {
        let mut team = Membership::clone(&self.gate.current().unwrap());
        let nodes = &self.mesh.nodes;
        edit(
            &mut team,
            nodes[CALLER].did,
            &nodes[SERVER].signer,
            self.mesh.now_ms,
        );
        self.gate.publish(team);
    }

    /// Runs a transfer to its end. `between` is called in each turn, with the bytes that have arrived.
    fn complete(&mut self, mut transfer: Transfer<'_>, mut between: impl FnMut(&mut Mesh, usize)) {
        let mut progress = (0, self.mesh.now_ms);
        while !transfer.advance().unwrap() {
            if transfer.read > progress.0 {
                progress = (transfer.read, self.mesh.now_ms);
            }
            assert!(
                self.mesh.now_ms < progress.1 + 30_000,
                "stuck at {}",
                transfer.read
            );
            between(&mut self.mesh, transfer.read);
            self.run(TURN_MS);
        }
    }
}

/// Bytes from one end to the other, which are checked as they arrive.
struct Transfer<'a> {
    from: &'a Stream,
    to: &'a Stream,
    pattern: Vec<u8>,
    total: usize,
    written: usize,
    read: usize,
}

impl<'a> Transfer<'a> {
    fn new(from: &'a Stream, to: &'a Stream, total: usize) -> Self {
        let byte = |index: usize| ((index % PERIOD).pow(2) / 7) as u8;
        let pattern = (0..2 * PERIOD).map(byte).collect();
        Self {
            from,
            to,
            pattern,
            total,
            written: 0,
            read: 0,
        }
    }

    fn write(&mut self) -> Result<(), StreamError> {
        // A transfer takes many turns, so that things can happen during it.
        let until = self.written.saturating_add(self.total / 64 + 1);
        while self.written < self.total.min(until) {
            let bytes = &self.pattern[self.written % PERIOD..]
                [..PERIOD.min(self.total.min(until) - self.written)];
            match self.from.poll_write(&IDLE, bytes)? {
                Poll::Ready(count) => self.written += count,
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    /// Returns whether both ends know that the transfer is complete.
    fn advance(&mut self) -> Result<bool, StreamError> {
        self.write()?;
        let is_shut = self.written == self.total && self.from.poll_shutdown(&IDLE)?.is_ready();
        let mut buffer = [0; PERIOD];
        while let Poll::Ready(count) = self.to.poll_read(&IDLE, &mut buffer)? {
            if count == 0 {
                assert_eq!(self.read, self.total);
                return Ok(is_shut);
            }
            assert!(buffer[..count] == self.pattern[self.read % PERIOD..][..count]);
            self.read += count;
        }
        assert!(
            !is_shut,
            "a shutdown has returned before its bytes have arrived"
        );
        Ok(false)
    }
}

/// Reads all that has arrived. Returns its size, and the code of the error, `"end"` or `"open"`.
fn drain(stream: &Stream) -> (usize, &'static str) {
    let mut total = 0;
    loop {
        match stream.poll_read(&IDLE, &mut [0; 4_096]) {
            Poll::Ready(Ok(0)) => return (total, "end"),
            Poll::Ready(Ok(count)) => total += count,
            Poll::Ready(Err(error)) => return (total, error.code()),
            Poll::Pending => return (total, "open"),
        }
    }
}

fn write(stream: &Stream, bytes: &[u8]) {
    assert_eq!(
        stream.poll_write(&IDLE, bytes),
        Poll::Ready(Ok(bytes.len()))
    );
}

#[test]
fn streams_are_unseen_by_a_relay_write_nothing_and_close_by_halves() {
    const CANARY: &[u8] = b"a canary in a stream";
    let mut scene = Scene::new();
    let [near, far] = scene.open(PORT).unwrap();
    scene.mesh.overheard = Some((MIDDLE, Vec::new()));
    write(&near, CANARY);
    scene.run(50);
    assert_eq!(drain(&far), (CANARY.len(), "open"));
    let overheard = scene.mesh.overheard.take().unwrap().1;
    let shows = |frame: &Vec<u8>| frame.windows(CANARY.len()).any(|bytes| bytes == CANARY);
    assert!(!overheard.is_empty() && !overheard.iter().any(shows));

    let batches = |mesh: &Mesh| mesh.nodes[CALLER].batches + mesh.nodes[SERVER].batches;
    let before = batches(&scene.mesh);
    scene.complete(Transfer::new(&near, &far, 1 << 20), |_, _| ());
    assert!(matches!(
        near.poll_write(&IDLE, b"late"),
        Poll::Ready(Err(_))
    ));
    scene.complete(Transfer::new(&far, &near, 1 << 20), |_, _| ());
    assert!(batches(&scene.mesh) - before <= 4);
    drop([near, far]);
    scene.run(50);
    assert_eq!(scene.port(CALLER).count() + scene.port(SERVER).count(), 0);
}

#[test]
fn streams_deliver_once_and_in_order_over_a_line_that_loses_repeats_and_reorders() {
    for reorders in [false, true] {
        let mut scene = Scene::new();
        let [near, far] = scene.open(PORT).unwrap();
        scene.mesh.frame_faults.loss_percent = 5;
        scene.mesh.frame_faults.duplicate_percent = 5;
        scene.mesh.frame_faults.reorders = reorders;
        scene.complete(Transfer::new(&near, &far, 200_000), |_, _| ());
    }
}

/// Each cut of the direct link loses the frames that are on it.
fn cross_route_changes(total: usize) {
    let mut scene = Scene::new();
    let [near, far] = scene.open(PORT).unwrap();
    let mut changes = 0;
    scene.complete(Transfer::new(&near, &far, total), |mesh, read| {
        if changes >= 20 || read < changes * (total / 40) {
            return;
        }
        changes += 1;
        let now = mesh.now(CALLER);
        mesh.peer(CALLER).handle_streams(now);
        mesh.drain(CALLER);
        if mesh.linked(CALLER, SERVER) {
            mesh.unlink(CALLER, SERVER);
        } else {
            mesh.link(CALLER, SERVER);
        }
    });
    assert_eq!(changes, 20);
}

#[test]
fn streams_survive_changes_of_route() {
    cross_route_changes(2 << 20);
}

#[test]
#[ignore = "slow"]
fn streams_carry_a_gigabyte_across_changes_of_route() {
    cross_route_changes(1 << 30);
}

#[test]
fn streams_fail_without_looking_like_their_end() {
    let mut scene = Scene::new();
    let [near, far] = scene.open(PORT).unwrap();
    write(&near, b"a part");
    scene.run(50);
    drop(near);
    scene.run(50);
    assert_eq!(drain(&far), (6, "stream/reset"));

    // What was complete stays complete, and only the other direction fails.
    let [near, far] = scene.open(PORT).unwrap();
    write(&near, b"the whole");
    assert!(near.poll_shutdown(&IDLE).is_pending());
    scene.run(50);
    drop(near);
    scene.run(50);
    assert!(far.poll_broken(&IDLE).is_pending());
    assert_eq!(drain(&far), (9, "end"));
    assert!(far.poll_broken(&IDLE).is_ready());
    assert!(matches!(
        far.poll_shutdown(&IDLE),
        Poll::Ready(Err(StreamError::Reset { .. }))
    ));

    let [near, far] = scene.open(PORT).unwrap();
    let now = scene.mesh.now(SERVER);
    scene.mesh.host(SERVER).begin_stop(GRACE_MS, 0, now);
    scene.run(50);
    assert_eq!(
        [drain(&near).1, drain(&far).1],
        ["stream/lost", "node/closed"]
    );
}

#[test]
fn streams_outlast_idleness_but_not_a_killed_node() {
    for (killed, other) in [(CALLER, 1), (SERVER, 0)] {
        let mut scene = Scene::new();
        let ends = scene.open(PORT).unwrap();
        scene.run(3 * LOST_MS);
        assert_eq!(drain(&ends[other]).1, "open");
        scene.mesh.crash(killed, true);
        scene.run(LOST_MS);
        assert_eq!(drain(&ends[other]).1, "stream/lost");
    }
}

#[test]
fn streams_open_at_once_to_a_member_that_has_restarted() {
    let mut scene = Scene::new();
    let [old, _] = &scene.open(PORT).unwrap();
    scene.mesh.crash(SERVER, true);
    assert_eq!(scene.open(PORT).unwrap_err().code(), "stream/offline");
    scene.mesh.start(SERVER, true);
    scene.mesh.link(SERVER, MIDDLE);
    scene.listener = Scene::serve(&mut scene.mesh, &scene.gate, &scene.is_blocking);
    scene.mesh.join_one(SERVER);
    let began_ms = scene.mesh.now_ms;
    let [near, far] = scene.open(PORT).unwrap();
    assert!(scene.mesh.now_ms - began_ms <= 5_000);
    assert_eq!(drain(old).1, "stream/lost");
    scene.complete(Transfer::new(&near, &far, 1_000), |_, _| ());
}

#[test]
fn streams_that_stall_hold_up_no_other_and_take_bounded_memory() {
    let mut scene = Scene::new();
    let stalled = Vec::from_iter((0..8).map(|_| scene.open(PORT).unwrap()));
    let mut transfers = Vec::from_iter(
        stalled
            .iter()
            .map(|[near, far]| Transfer::new(near, far, usize::MAX)),
    );
    let [near, far] = scene.open(PORT).unwrap();
    scene.complete(Transfer::new(&near, &far, 1 << 20), |_, _| {
        transfers
            .iter_mut()
            .for_each(|transfer| transfer.write().unwrap());
    });
    scene.run(1_000);
    // A reader that has never read has given only the first credit.
    assert_eq!(scene.port(SERVER).buffered_bytes(), 8 * 64 * 1024);
    assert_eq!(scene.port(CALLER).buffered_bytes(), 0);
    let mut resumed = transfers.remove(0);
    resumed.total = 500_000;
    scene.complete(resumed, |_, _| ());
}

#[test]
fn streams_of_keystrokes_pass_a_window_that_a_transfer_has_filled() {
    let mut scene = Scene::new();
    let bulk = scene.open(PORT).unwrap();
    let [near, far] = scene.open(PORT).unwrap();
    // No acknowledgement returns, because the server takes no input.
    scene.mesh.idle.insert(SERVER);
    write(&bulk[0], &[0; 64 * 1024]);
    scene.run(TURN_MS);
    scene.mesh.overheard = Some((CALLER, Vec::new()));
    scene.run(TURN_MS);
    let frames = |scene: &Scene| scene.mesh.overheard.as_ref().unwrap().1.len();
    assert_eq!(frames(&scene), 0);
    write(&near, b"k");
    scene.run(TURN_MS);
    assert_eq!(frames(&scene), 1);
    scene.mesh.idle.clear();
    scene.run(5_000);
    assert_eq!(drain(&far), (1, "open"));
}

#[test]
#[ignore = "slow"]
fn streams_that_stall_after_a_fast_start_stay_within_the_nodes_budget() {
    let mut scene = Scene::new();
    let streams = Vec::from_iter((0..24).map(|_| scene.open(PORT).unwrap()));
    for [near, far] in &streams {
        let mut transfer = Transfer::new(near, far, usize::MAX);
        for turn in 0..100 {
            if turn < 60 && transfer.read < 6 << 20 {
                transfer.advance().unwrap();
            }
            transfer.write().unwrap();
            scene.run(TURN_MS);
        }
        assert!(scene.port(SERVER).buffered_bytes() <= BUFFERS_MAX_BYTES);
    }
    assert!(scene.port(SERVER).buffered_bytes() > 24 * 64 * 1024);
}

#[test]
fn streams_are_refused_with_their_cause() {
    let mut scene = Scene::new();
    assert_eq!(scene.open(80).unwrap_err().code(), "stream/not_exposed");
    let _for_nobody = scene.port(SERVER).listen(80, Callers::default()).unwrap();
    assert_eq!(scene.open(80).unwrap_err().code(), "stream/not_exposed");

    let near = scene.ask(PORT).unwrap();
    scene.run(50);
    let Poll::Ready(Ok(incoming)) = scene.listener.poll_incoming(&IDLE) else {
        panic!("no caller");
    };
    incoming.refuse(Reason::NotListening);
    scene.run(50);
    assert!(matches!(
        near.poll_opened(&IDLE),
        Poll::Ready(Err(StreamError::NotListening { port: PORT, .. }))
    ));
    drop(near);

    let mut open = Vec::from_iter((0..PEER_STREAMS_MAX).map(|_| scene.open(PORT).unwrap()));
    assert_eq!(scene.ask(PORT).unwrap_err(), StreamError::Full);
    // The server counts the ends that its program still has.
    let [near, far] = open.pop().unwrap();
    drop(near);
    assert_eq!(scene.open(PORT).unwrap_err(), StreamError::Full);
    drop(far);
    open.push(scene.open(PORT).unwrap());

    let now = scene.mesh.now(CALLER);
    let port = scene.port(CALLER);
    let others = (0..=u8::MAX).map_while(|number| port.open(Did([number; 20]), PORT, now).ok());
    assert_eq!(Vec::from_iter(others).len(), STREAMS_MAX - PEER_STREAMS_MAX);
}

#[test]
fn streams_end_within_a_second_of_losing_their_access() {
    let ops = || ["ops".to_owned()];
    let losses: [(&str, Loss<'_>); 5] = [
        ("unexpose", &|scene| {
            scene.listener.set_callers(Callers::default())
        }),
        ("block", &|scene| {
            scene.is_blocking.store(true, Ordering::Relaxed)
        }),
        ("untag", &|scene| {
            scene.edit_team(|team, did, signer, now_ms| {
                team.untag(did, &ops(), signer, now_ms).unwrap()
            })
        }),
        ("rename", &|scene| {
            scene.edit_team(|team, did, signer, now_ms| {
                team.rename(did, &Name::new("other"), signer, now_ms)
                    .unwrap()
            });
        }),
        ("remove", &|scene| {
            scene.edit_team(|team, did, signer, now_ms| team.remove(did, signer, now_ms).unwrap())
        }),
    ];
    for (loss, lose) in losses {
        let mut scene = Scene::new();
        scene.edit_team(|team, did, signer, now_ms| {
            team.rename(did, &Name::new("laptop"), signer, now_ms)
                .unwrap();
            team.tag(did, &ops(), signer, now_ms + 1).unwrap();
        });
        let mut callers = Callers::default();
        match loss {
            "untag" => callers.tags.extend(ops()),
            _ => callers.names.extend(["laptop".to_owned()]),
        }
        scene.listener.set_callers(callers);
        let [near, far] = scene.open(PORT).unwrap();
        write(&near, b"unread");
        scene.run(50);
        lose(&mut scene);
        // No turn is asked for.
        scene.mesh.run_for(1_000);
        assert_eq!(drain(&far), (0, "stream/revoked"), "{loss}");
        assert!(
            ["stream/revoked", "stream/lost"].contains(&drain(&near).1),
            "{loss}"
        );
        assert!(scene.open(PORT).is_err(), "{loss}");
    }
}
