//! Properties that must hold for any input. The fuzz targets and the test suite share these
//! functions.

use overlane_core::wire::cbor::{Value, Writer, from_slice};
use overlane_relay::inbox;
use overlane_relay::refs::Limits;
use overlane_relay::refs::table::{
    Answer, Event, LinkId, Local, LocalObject, LocalPromise, Step, Tables,
};
use overlane_relay::refs::wire::{Body, Epoch, FRAME_MAX_BYTES, Frame, Hardness, Outcome, Reason};

/// The input is either a canonical reference frame, or rejected.
pub(crate) fn refs_frame(bytes: &[u8]) {
    if let Ok(frame) = Frame::from_bytes(bytes) {
        assert_eq!(frame.to_bytes(), bytes);
        // A type that miscounts its fields can still round-trip, so also check for one valid CBOR
        // item.
        assert!(from_slice::<Value>(bytes).is_ok());
    }
}

/// The input is either a canonical inbox frame, or rejected.
pub(crate) fn inbox_frame(bytes: &[u8]) {
    if let Ok(discard) = inbox::Discard::from_bytes(bytes) {
        assert_eq!(discard.to_bytes(), bytes);
    }
    if let Ok(frame) = inbox::CopyFrame::from_bytes(bytes) {
        assert_eq!(frame.to_bytes(), bytes);
    }
    if let Ok(frame) = inbox::Frame::from_bytes(bytes) {
        assert_eq!(frame.to_bytes(), bytes);
        assert!(from_slice::<Value>(bytes).is_ok());
    }
}

const HOSTILE: LinkId = LinkId(1);
const HONEST: LinkId = LinkId(2);

const LIMITS: Limits = Limits {
    exports: 8,
    imports: 8,
    promises: 8,
    unacked_frames: 8,
    queued_messages: 4,
    introductions_per_s: 64,
    frames_per_s: 64,
    soft_violations: 2,
    ack_delay_ms: 50,
    probe_ms: 5_000,
    ack_deadline_ms: 60_000,
    explicit_seq: true,
};

/// Treats the input as a peer's frames, interleaved with local actions. No step may panic, the
/// tables must stay consistent and within their limits, and a frame that ends the epoch must have
/// no other effect.
pub(crate) fn refs_tables(mut bytes: &[u8]) {
    let Some(mut node) = Node::new() else {
        return;
    };
    while let Some(step) = take(&mut bytes, 1).first().copied() {
        if node.tables.link(HOSTILE).is_none() {
            return;
        }
        let length = usize::from(take(&mut bytes, 1).first().copied().unwrap_or_default());
        let input = take(&mut bytes, length);
        match step % 8 {
            0 => node.receive(input),
            1..=4 => {
                let frame = node.frame(u64::from(step / 8), input);
                node.receive(&frame);
            }
            5 => {
                node.now_ms += u64::from(step / 8) * 100;
                let step = node.tables.handle_timeout(node.now_ms);
                node.keep(&step);
            }
            _ => node.act(step / 8),
        }
        if let Err(error) = node.tables.audit() {
            panic!("{error}");
        }
    }
}

struct Node {
    tables: Tables,
    now_ms: u64,
    object: LocalObject,
    promise: LocalPromise,
    peer: LocalObject,
    held: Vec<Local>,
}

impl Node {
    fn new() -> Option<Self> {
        let mut tables = Tables::new(LIMITS);
        let door = tables.export();
        let peer = tables.open_link(HOSTILE, Epoch(1), LIMITS, door, 0).ok()?;
        tables.open_link(HONEST, Epoch(1), LIMITS, door, 0).ok()?;
        Some(Self {
            object: tables.export(),
            promise: tables.promise_new(),
            tables,
            now_ms: 0,
            peer,
            held: Vec::new(),
        })
    }

    /// Wraps operations in a frame with the next expected number, so that they are processed.
    fn frame(&self, acks: u64, ops: &[u8]) -> Vec<u8> {
        let recv = self.tables.link(HOSTILE).map_or(0, |view| view.recv.0);
        let mut writer = Writer::new();
        writer.array(5).uint(0).uint(1).uint(recv + 1);
        writer.uint(acks % 4).array(1 + usize::from(acks >= 16));
        let mut frame = writer.into_bytes();
        frame.extend_from_slice(ops);
        frame
    }

    fn receive(&mut self, frame: &[u8]) {
        let before = self.tables.clone();
        let step = self.tables.handle_frame(HOSTILE, frame, self.now_ms);
        let ended = |event: &Event| matches!(event, Event::Ended { .. });
        if step.events.iter().any(ended) {
            let mut alone = before;
            assert!(alone.end_epoch(HOSTILE, self.now_ms).is_ok());
            assert!(alone == self.tables, "a refused frame had an effect");
        }
        assert!(self.tables.link(HONEST).is_some());
        self.keep(&step);
    }

    fn keep(&mut self, step: &Step) {
        assert!(
            step.transmits
                .iter()
                .all(|sent| sent.bytes.len() <= FRAME_MAX_BYTES)
        );
        for event in &step.events {
            match event {
                Event::Deliver { body, .. } => self.held.extend(body.refs()),
                Event::Resolved { outcome, .. } => self.held.extend(outcome.refs()),
                _ => {}
            }
        }
    }

    fn act(&mut self, what: u8) {
        let now_ms = self.now_ms;
        let mentions = Body::of([Local::Object(self.object), self.promise.into()]);
        let tables = &mut self.tables;
        let done = match what % 8 {
            0 => tables
                .send(self.peer.into(), mentions, Answer::New, now_ms)
                .map(|(_, step)| step),
            1 => tables
                .send(self.promise.into(), mentions, Answer::Unwanted, now_ms)
                .map(|(_, step)| step),
            2 => tables.revoke(
                self.object,
                Hardness::Soft,
                Reason::FIRST_FREE,
                b"why",
                now_ms,
            ),
            3 => tables.revoke(
                self.object,
                Hardness::Hard,
                Reason::FIRST_FREE,
                b"why",
                now_ms,
            ),
            4 => tables.resolve(self.promise, Outcome::Reference(self.peer.into()), now_ms),
            5 => {
                let passed = Answer::Passed(self.promise);
                tables
                    .send(self.peer.into(), Body::data(b""), passed, now_ms)
                    .map(|(_, step)| step)
            }
            _ => match self.held.pop() {
                Some(local) => tables.release(local, now_ms),
                None => return,
            },
        };
        if let Ok(step) = done {
            self.keep(&step);
        }
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(length.min(bytes.len()));
    *bytes = rest;
    taken
}
