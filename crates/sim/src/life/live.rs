//! Live messages: streams between two machines, and servers that repeat what they have relayed.

use std::collections::{BTreeMap, VecDeque};

use overlane_core::e2e::live::{LiveFrame, LiveHandshake};
use overlane_core::replay;
use overlane_core::ring::RingMessage;
use overlane_core::transaction::{Message, Payload, VerifyError};
use overlane_core::{Class, Did};
use overlane_host::lifecycle::LiveWait;
use overlane_peer::Refusal;
use overlane_peer::live::{BODY_MAX_BYTES, LiveListener, LiveMessage};

use super::coverage::LIVE;
use super::run::Run;
use super::steps::Who;
use crate::world::World;

const NAMESPACE: &str = "pose";

/// The time between two messages of a stream.
const PERIOD_MS: u64 = 20;

/// The most that a message may wait at its sender, and be delayed beyond the quickest.
const AGE_MAX_MS: u64 = 3_000 + 1_000;

/// So many full bodies at once exceed the window and as much again, which is all that superseded messages may take.
const CAMERAS: usize = 4;

/// Each round lets at least one more camera through, even if the window is at its smallest. Two more allow for lateness.
const CAMERA_ROUNDS: usize = CAMERAS + 2;
const CAMERA_PERIOD_MS: u64 = 2_000;

/// How many of the frames that it has relayed a server remembers.
const RELAYED_MAX: usize = 128;

/// A repeating server sends this many frames again, after as many messages.
const REPEATED: u64 = 8;

#[derive(Debug, Default)]
pub(super) struct Relayed {
    /// The frames of live messages that each server has relayed to their destinations, the newest last.
    frames: BTreeMap<usize, VecDeque<(Did, Class, Vec<u8>)>>,
    are_repeated: bool,
}

#[derive(Debug, Default)]
pub(super) struct Streams {
    listeners: BTreeMap<Who, Listener>,
    /// By sender and destination, in order.
    sent: BTreeMap<(Who, Who), Vec<Sent>>,
    /// The position of the last message that each destination has had of each sender, in any of its runs.
    latest: BTreeMap<(Who, Who), usize>,
}

#[derive(Debug)]
struct Listener {
    reader: LiveListener,
    /// When its node started.
    run_ms: u64,
    /// The position of the last message that it has had of each sender.
    latest: BTreeMap<Who, usize>,
}

#[derive(Debug, Clone, Copy)]
struct Sent {
    at_ms: u64,
    /// When its sender started.
    run_ms: u64,
}

impl World<'_> {
    /// Whether a refusal is the right answer to a server that repeats handshakes and frames, or to the report of one.
    pub(crate) fn is_caused_by_repeats(&self, refusal: &Refusal) -> bool {
        let is_repeat = matches!(
            refusal,
            Refusal::Replay(replay::Refusal::Replay { .. } | replay::Refusal::Stale { .. })
                | Refusal::Verify(VerifyError::Life { .. })
                | Refusal::UnknownReport { .. }
        );
        let stage = self.life.as_ref();
        is_repeat && stage.is_some_and(|stage| stage.relayed.are_repeated)
    }

    /// Puts a frame on a link again, without the knowledge of the node's host.
    fn repeat_frame(&mut self, node: usize, to: Did, class: Class, frame: &[u8]) -> Option<()> {
        let running = self.running(node)?;
        let (link, _) = running
            .host
            .peer()
            .links()
            .find(|(_, remote)| *remote == to)?;
        let at = *running.links.get(&link)?;
        self.end(at)?.session.send(class, frame.to_vec()).ok()?;
        self.dirty_ends.extend([at]);
        Some(())
    }

    /// Remembers a frame of live messages, or of their handshake, that a server forwards.
    pub(crate) fn note_relayed_live(&mut self, node: usize, payload: &Payload, frame: &[u8]) {
        let Some(stage) = &mut self.life else {
            return;
        };
        let transaction = payload.transaction();
        let is_live = match transaction.data().message() {
            Message::Control(body) => {
                RingMessage::from_body(body).is_ok_and(|message| LiveHandshake::is_in(&message))
            }
            message => LiveFrame::is_claimed_by(&message),
        };
        let is_server = Who::SERVERS.iter().any(|server| server.node() == node);
        let is_forwarded = || {
            let origin = transaction.claims().map(|(stream, _)| stream.origin);
            origin.is_ok_and(|origin| self.by_did.get(&origin) != Some(&node))
        };
        let to = transaction.destination();
        if is_live && is_server && payload.relay().next_hop == to && is_forwarded() {
            let frames = stage.relayed.frames.entry(node).or_default();
            frames.push_back((to, transaction.data().class(), frame.to_vec()));
            if frames.len() > RELAYED_MAX {
                frames.pop_front();
            }
        }
    }
}

impl Run<'_, '_> {
    /// The servers repeat all that they remember to programs that listen, and go on repeating.
    pub(super) fn start_repeating(&mut self) -> Option<()> {
        self.stage()?.relayed.are_repeated = true;
        let listening = self.everybody().into_iter().filter(|&who| self.is_on(who));
        let listening = Vec::from_iter(listening);
        for &who in &listening {
            self.listen(who)?;
        }
        self.repeat_live_frames(RELAYED_MAX)?;
        self.pass(AGE_MAX_MS);
        listening
            .into_iter()
            .try_for_each(|who| self.read_live(who, false))
    }

    /// Every server sends its latest frames again, newest first and then oldest first.
    fn repeat_live_frames(&mut self, most: usize) -> Option<()> {
        for server in self.servers() {
            let node = server.node();
            let frames = self.stage()?.relayed.frames.get(&node).cloned();
            let frames = frames.unwrap_or_default();
            let newest = frames.iter().rev().take(most);
            for (to, class, frame) in newest.clone().chain(newest.rev()) {
                self.world.repeat_frame(node, *to, *class, frame);
            }
        }
        self.world.settle();
        Some(())
    }

    /// Sends messages at a steady rate to a program that listens. With an even count, the sender calls `reach` first.
    pub(super) fn stream(&mut self, from: Who, to: Who, count: u64) -> Option<()> {
        self.as_program(to, |run| {
            run.listen(to)?;
            run.pass(run.link_ms(to) + 2_000);
            run.as_program(from, |run| run.send_stream(from, to, count))
        })
    }

    fn listen(&mut self, who: Who) -> Option<()> {
        let run_ms = self.machine(who).started_ms;
        self.read_live(who, false)?;
        if self.streams.listeners.get(&who).map(|old| old.run_ms) != Some(run_ms) {
            let port = self.world.running(who.node())?.host.peer().live();
            let listener = Listener {
                reader: port.listen(NAMESPACE, None).ok()?,
                run_ms,
                latest: BTreeMap::new(),
            };
            self.streams.listeners.insert(who, listener);
        }
        Some(())
    }

    fn send_stream(&mut self, from: Who, to: Who, count: u64) -> Option<()> {
        let account = self.world.account_of(to.node())?;
        let is_blocked = self.letters.blocks.contains(&(to, from));
        let calls_reach = count.is_multiple_of(2);
        let is_promised =
            calls_reach && !is_blocked && self.has_quick_line(from) && self.has_quick_line(to);
        if calls_reach {
            let reached = self.await_host(from, LiveWait::new(account, NAMESPACE))?;
            if is_promised {
                self.check(LIVE, reached.is_ok(), |_| {
                    format!("{from} does not reach {to}: {reached:?}")
                });
            }
        }
        let first = self.streams.sent.entry((from, to)).or_default().len();
        for number in 1..=count {
            let sent = Sent {
                at_ms: self.world.now_ms,
                run_ms: self.machine(from).started_ms,
            };
            let all = self.streams.sent.get_mut(&(from, to))?;
            let body = (all.len() as u64).to_be_bytes();
            all.push(sent);
            self.send_live(from, account, NAMESPACE, &body)?;
            self.pass(PERIOD_MS);
            if self.stage()?.relayed.are_repeated && number % REPEATED == 0 {
                self.repeat_live_frames(REPEATED as usize)?;
            }
            self.read_live(to, true)?;
        }
        let last = (first + count as usize).checked_sub(1);
        let until_ms = self.world.now_ms + AGE_MAX_MS;
        while self.streams.latest.get(&(from, to)).copied() != last && self.world.now_ms < until_ms
        {
            self.pass(5 * PERIOD_MS);
            self.read_live(to, true)?;
        }
        let latest = self.streams.latest.get(&(from, to)).copied();
        if is_blocked {
            self.check(LIVE, latest < Some(first), |_| {
                format!("{to} has blocked {from}, but gets message {latest:?}")
            });
        } else if is_promised && count > 0 {
            self.check(LIVE, latest == last, |_| {
                format!("the last message of {from} is {last:?}, but {to} has {latest:?}")
            });
            self.send_pictures(from, to)?;
        }
        Some(())
    }

    /// A periodic sender with several namespaces, each of which must get its turn.
    fn send_pictures(&mut self, from: Who, to: Who) -> Option<()> {
        let account = self.world.account_of(to.node())?;
        let cameras = Vec::from_iter((0..CAMERAS).map(|camera| format!("camera{camera}")));
        let port = self.world.running(to.node())?.host.peer().live();
        let mut waiting = BTreeMap::new();
        for camera in &cameras {
            waiting.insert(camera, port.listen(camera, None).ok()?);
        }
        for _ in 0..CAMERA_ROUNDS {
            for camera in &cameras {
                self.send_live(from, account, camera, &[0; BODY_MAX_BYTES])?;
            }
            self.pass(CAMERA_PERIOD_MS);
            waiting.retain(|_, listener| listener.try_recv().is_none());
            if waiting.is_empty() {
                break;
            }
        }
        self.check(LIVE, waiting.is_empty(), |_| {
            format!(
                "{to} never gets a message of {from} in {:?}",
                waiting.keys().collect::<Vec<_>>()
            )
        });
        Some(())
    }

    fn send_live(&mut self, from: Who, to: Did, namespace: &str, body: &[u8]) -> Option<()> {
        let now = self.world.now_at(from.node());
        let host = &mut self.world.running(from.node())?.host;
        // It fails once the destination has refused.
        let _ = host.peer().live().send(to, namespace, body, None, now);
        host.peer_mut().handle_live(now);
        self.world.dirty_nodes.insert(from.node());
        self.world.settle();
        Some(())
    }

    /// Reads all that a machine's listener has. If `is_prompt`, that has only just arrived.
    fn read_live(&mut self, who: Who, is_prompt: bool) -> Option<()> {
        while let Some(message) = self
            .streams
            .listeners
            .get_mut(&who)
            .and_then(|listener| listener.reader.try_recv())
        {
            self.judge_live(who, &message, is_prompt)?;
        }
        Some(())
    }

    fn judge_live(&mut self, to: Who, message: &LiveMessage, is_prompt: bool) -> Option<()> {
        let is_sender = |who: &Who| self.world.account_of(who.node()) == Some(message.from);
        let from = self.everybody().into_iter().find(is_sender)?;
        let position = u64::from_be_bytes(message.body.as_ref().try_into().ok()?) as usize;
        let all = self.streams.sent.get(&(from, to))?;
        let sent = *all.get(position)?;

        let listener = self.streams.listeners.get_mut(&to)?;
        let before = listener.latest.insert(from, position);
        // The count is exact within one run of the sender, and unknown across its restart.
        let expected = before.map(|before| {
            let is_same_run = all
                .get(before)
                .is_some_and(|earlier| earlier.run_ms == sent.run_ms);
            position.checked_sub(before + 1).filter(|_| is_same_run)
        });
        let missed = message.missed.map(|missed| missed as usize);
        let latest = self.streams.latest.insert((from, to), position);
        self.check(LIVE, latest < Some(position), |_| {
            format!("{to} gets message {position} of {from} after {latest:?}")
        });
        if let Some(expected) = expected {
            self.check(LIVE, missed == expected, |_| {
                format!(
                    "{to} gets {position} of {from} after {before:?}, but has missed {missed:?}"
                )
            });
        }
        let age_ms = self.world.now_ms - sent.at_ms;
        let path_ms =
            [from, to].map(|end| self.round_trip_ms(end) + self.transfer_ms(end, 32 << 10));
        let limit_ms = AGE_MAX_MS + path_ms.iter().sum::<u64>();
        if is_prompt {
            self.check(LIVE, age_ms <= limit_ms, |_| {
                format!("{to} gets message {position} of {from} after {age_ms} ms")
            });
        }
        Some(())
    }
}
