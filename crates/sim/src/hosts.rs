//! Hostile group hosts, which misnumber, withhold, forge and replay posts, prolong reconciliation and
//! send unsolicited messages.
//!
//! A hostile host runs the production group worker, and tampers with its input and output. Each act
//! draws one attack, which lasts for a limited time.

use overlane_core::Did;
use overlane_core::group::{GroupId, GroupKey, Post};
use overlane_core::transaction::{Data, Message, Namespace};
use overlane_core::wire::cbor::{Writer, to_vec};
use overlane_logs::bounds::NUMBER_MAX;
use overlane_logs::{Frame, LogId, Refused, Turn, address};
use overlane_peer::Heard;
use overlane_peer::groups::{FrameBytes, GROUPS_NAMESPACE, WireMessage};
use overlane_recon::Id;

use super::names::Act;
use super::node::seed_of;
use super::world::World;

/// The minimum and maximum duration of an attack.
const ATTACK_MS: (u64, u64) = (5_000, 20_000);

/// Messages per thousand that an attack tampers with.
const TAMPER_PERMILLE: u64 = 700;

/// How many posts a hostile host remembers.
const REMEMBERED: usize = 32;

/// Posts or unsolicited messages per burst.
const VOLLEY: u64 = 4;

/// The maximum date offset of a forged post. It exceeds the age that a host accepts.
const DATED_WITHIN_MS: u64 = 40 * 24 * 3_600 * 1_000;

/// An attack of a hostile host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Attack {
    /// Assigns duplicate or extremely large sequence numbers.
    Numbers,
    /// Acknowledges or refuses posts without storing them, and claims to have nothing new.
    Keeps,
    /// Answers reconciliation with malformed responses, or with ones that never converge.
    Endless,
    /// Pushes forged and altered posts, dated in the past, present or future.
    MadeUp,
    /// Replays earlier posts under new sequence numbers.
    Old,
    /// Sends unsolicited messages.
    Noise,
}

impl Attack {
    const ALL: [Self; 6] = [
        Self::Numbers,
        Self::Keeps,
        Self::Endless,
        Self::MadeUp,
        Self::Old,
        Self::Noise,
    ];
}

/// A hostile host's current attack and recorded traffic.
#[derive(Debug, Default)]
pub(super) struct HostileHost {
    attack: Option<Attack>,
    until_ms: u64,
    posts: Vec<(LogId, u64, Vec<u8>)>,
    /// The first roster that it sent.
    roster: Option<Vec<u8>>,
}

impl World<'_> {
    /// Starts a random attack.
    pub(super) fn lie_as_host(&mut self, node: usize) {
        let for_ms = self.between(ATTACK_MS.0, ATTACK_MS.1);
        let drawn = self.any_of(Attack::ALL.len());
        let until_ms = self.now_ms + for_ms;
        let liar = self.hostile_hosts.entry(node).or_default();
        liar.attack = Attack::ALL.get(drawn).copied();
        liar.until_ms = until_ms;
        if liar.attack == Some(Attack::Noise) {
            for _ in 0..VOLLEY {
                self.send_unsolicited(node);
            }
        }
    }

    /// The attack to apply to the current message, if any.
    fn active_attack(&mut self, node: usize) -> Option<Attack> {
        let lies = self.does(node, Act::Hosts);
        let liar = self.hostile_hosts.get(&node).filter(|_| lies)?;
        let attack = liar.attack.filter(|_| self.now_ms < liar.until_ms)?;
        self.permille(TAMPER_PERMILLE).then_some(attack)
    }

    /// Filters a hostile host's input. Returns the sender and the replacement body, or `None` to leave
    /// the message unchanged.
    pub(super) fn tamper_with_input(
        &mut self,
        node: usize,
        heard: &Heard,
    ) -> Option<(Did, Vec<u8>)> {
        let Heard::Message { delivery, .. } = heard else {
            return None;
        };
        let attack = self.active_attack(node)?;
        let payload = delivery.item();
        let Message::Application { body, .. } = payload.message() else {
            return None;
        };
        let Ok(WireMessage::Frames(frames)) = WireMessage::read(body) else {
            return None;
        };
        let (mut left, mut answers) = (Vec::new(), Vec::new());
        for bytes in frames {
            let frame = Frame::from_bytes(bytes.0);
            let heard = frame.is_ok_and(|frame| {
                self.remember(node, &frame);
                self.reaches_worker(node, attack, &frame, &mut answers)
            });
            left.extend(heard.then_some(bytes));
        }
        let from = payload.origin();
        if matches!(attack, Attack::Keeps) && !answers.is_empty() {
            self.group_checker.confirmed_falsely(from);
        }
        self.send_group_frames(node, from, &answers);
        Some((from, to_vec(&WireMessage::Frames(left))))
    }

    /// Whether a frame reaches the group worker. Forged responses are appended to `answers`.
    fn reaches_worker(
        &mut self,
        node: usize,
        attack: Attack,
        frame: &Frame<'_>,
        answers: &mut Vec<Vec<u8>>,
    ) -> bool {
        let asks = Turn::Ask;
        match (attack, *frame) {
            (Attack::Keeps, Frame::Send { log, envelope }) => {
                let (id, code, retry_ms) = (address(envelope), "log/too_old", 0);
                let what = Refused::Envelope(id);
                let answer = match self.rng.below(8) {
                    0 => Frame::Refuse {
                        log,
                        what,
                        code,
                        retry_ms,
                    },
                    _ => Frame::SendAck {
                        log,
                        id,
                        seq: self.any_number(),
                    },
                };
                answers.push(answer.to_bytes());
                false
            }
            (
                Attack::Keeps | Attack::Endless,
                Frame::Recon {
                    log, space, turn, ..
                },
            ) if turn == asks => {
                let payload = match (attack, self.rng.below(8)) {
                    // No response.
                    (Attack::Keeps, 0) => return false,
                    (Attack::Keeps, _) => settled(),
                    (_, 0) => vec![0xff],
                    (_, 1) => nonexistent_post(*seed_of(&mut self.rng)),
                    _ => self.cover(),
                };
                let answer = Frame::Recon {
                    log,
                    space,
                    turn: Turn::Answer,
                    payload: &payload,
                };
                answers.push(answer.to_bytes());
                false
            }
            (Attack::MadeUp, Frame::Recon { log, turn, .. }) if turn == asks => {
                for _ in 0..VOLLEY {
                    let envelope = self.forged_post(node, log);
                    answers.extend(envelope.map(|it| self.push(log, &it)));
                }
                true
            }
            (Attack::Old, Frame::Recon { log, turn, .. }) if turn == asks => {
                for _ in 0..VOLLEY {
                    let post = self.any_remembered(node, log);
                    answers.extend(post.map(|it| self.push(log, &it)));
                }
                true
            }
            _ => true,
        }
    }

    /// Tampers with a hostile host's output. `None` drops the message.
    pub(super) fn tamper_with_output(&mut self, node: usize, data: Data) -> Option<Data> {
        if !self.does(node, Act::Hosts) {
            return Some(data);
        }
        let attack = self.active_attack(node);
        let body = data.message().body().to_vec();
        let changed = match (attack, WireMessage::read(&body)) {
            (_, Ok(WireMessage::Frames(frames))) => {
                let mut said = Vec::new();
                for bytes in frames {
                    match Frame::from_bytes(bytes.0) {
                        Ok(frame) => {
                            self.remember(node, &frame);
                            said.extend(self.tamper_with_log_frame(attack, &frame));
                        }
                        Err(_) => said.push(bytes.0.to_vec()),
                    }
                }
                if said.is_empty() {
                    return None;
                }
                let frames = said.iter().map(|it| FrameBytes(it)).collect();
                WireMessage::Frames(frames).to_data()
            }
            (Some(Attack::Numbers), Ok(WireMessage::Greeted { log, .. })) => {
                self.counts.groups.lies += 1;
                let said = WireMessage::Greeted {
                    log,
                    revision: self.any_number(),
                    entries: self.any_number(),
                    bytes: self.any_number(),
                };
                said.to_data()
            }
            (attack, Ok(WireMessage::Roster(roster))) => {
                let liar = self.hostile_hosts.entry(node).or_default();
                liar.roster.get_or_insert_with(|| roster.to_vec());
                return Some(data).filter(|_| attack != Some(Attack::Keeps));
            }
            (Some(Attack::Keeps), Ok(WireMessage::History { .. })) => return None,
            _ => return Some(data),
        };
        // If the result exceeds the message size limit, send the original.
        Some(changed.unwrap_or(data))
    }

    /// Passes, drops, alters or duplicates an outgoing frame.
    fn tamper_with_log_frame(&mut self, attack: Option<Attack>, frame: &Frame<'_>) -> Vec<Vec<u8>> {
        let tampered = match (attack, *frame) {
            (Some(Attack::Numbers), Frame::SendAck { log, id, .. }) => {
                let seq = self.any_number();
                vec![Frame::SendAck { log, id, seq }.to_bytes()]
            }
            (Some(Attack::Numbers), Frame::Push { log, envelope, .. }) => {
                vec![self.push(log, envelope)]
            }
            (Some(Attack::Numbers), Frame::Feed { log, envelope, .. }) => {
                let seq = self.any_number();
                vec![Frame::Feed { log, seq, envelope }.to_bytes()]
            }
            (Some(Attack::Keeps), Frame::Push { .. } | Frame::Feed { .. }) => Vec::new(),
            (Some(Attack::Old), _) => vec![frame.to_bytes(); 2],
            _ => return vec![frame.to_bytes()],
        };
        self.counts.groups.lies += 1;
        tampered
    }

    fn send_unsolicited(&mut self, node: usize) {
        let hosted = self.groups.iter();
        let hosted = hosted.filter_map(|it| it.hosted_by(node));
        let hosted: Vec<(LogId, Vec<usize>)> = hosted.map(|(log, to)| (log, to.to_vec())).collect();
        let (group, whom) = (self.any_of(hosted.len()), self.rng.next_u64());
        let Some((log, members)) = hosted.get(group) else {
            return;
        };
        let log = *log;
        let whom = usize::try_from(whom).unwrap_or_default() % members.len().max(1);
        let to = members.get(whom).and_then(|it| self.nodes.get(*it));
        let Some(to) = to.map(|it| it.did) else {
            return;
        };
        let (kind, number, drawn) = (
            self.rng.below(8),
            self.any_number(),
            *seed_of(&mut self.rng),
        );
        let roster = self
            .hostile_hosts
            .get(&node)
            .and_then(|it| it.roster.clone());
        let roster = roster.unwrap_or_else(|| drawn.to_vec());
        let said = match kind {
            0 => WireMessage::News(log),
            1 => WireMessage::NotHere(log),
            2 => WireMessage::Greeted {
                log,
                revision: number,
                entries: u64::MAX,
                bytes: u64::MAX,
            },
            3 => WireMessage::Roster(&roster),
            4 => WireMessage::Earlier(&roster),
            5 => WireMessage::NoEarlier {
                log,
                epoch: self.rng.below(3),
            },
            6 => {
                let forged_post = self.forged_post(node, log).unwrap_or_default();
                let (id, seq) = (Id(drawn), number);
                let (what, code, retry_ms) = (Refused::Envelope(id), "log/too_old", 0);
                let refuse = Frame::Refuse {
                    log,
                    what,
                    code,
                    retry_ms,
                };
                let frames = [
                    self.push(log, &forged_post),
                    Frame::SendAck { log, id, seq }.to_bytes(),
                    refuse.to_bytes(),
                ];
                return self.send_group_frames(node, to, &frames);
            }
            _ => return self.send_group_body(node, to, &drawn),
        };
        self.send_group_body(node, to, &to_vec(&said));
    }

    fn send_group_frames(&mut self, node: usize, to: Did, frames: &[Vec<u8>]) {
        if !frames.is_empty() {
            let frames = frames.iter().map(|it| FrameBytes(it)).collect();
            self.send_group_body(node, to, &to_vec(&WireMessage::Frames(frames)));
        }
    }

    fn send_group_body(&mut self, node: usize, to: Did, body: &[u8]) {
        let namespace = Namespace::new(GROUPS_NAMESPACE).unwrap_or_default();
        let message = Message::Application { namespace, body };
        if let Ok(data) = Data::parse(to_vec(&message)) {
            self.counts.groups.lies += 1;
            self.send_data(node, to, data);
        }
    }

    // Recording and forging posts.

    fn remember(&mut self, node: usize, frame: &Frame<'_>) {
        let post = match *frame {
            Frame::Send { log, envelope } => (log, 0, envelope.to_vec()),
            Frame::Push { log, seq, envelope } | Frame::Feed { log, seq, envelope } => {
                (log, seq, envelope.to_vec())
            }
            _ => return,
        };
        let posts = &mut self.hostile_hosts.entry(node).or_default().posts;
        if posts.iter().all(|it| it.2 != post.2) {
            posts.push(post);
            let over = posts.len().saturating_sub(REMEMBERED);
            posts.drain(..over);
        }
    }

    fn any_remembered(&mut self, node: usize, log: LogId) -> Option<Vec<u8>> {
        let count = self.hostile_hosts.get(&node).map_or(0, |it| it.posts.len());
        let drawn = self.any_of(count);
        let post = self.hostile_hosts.get(&node)?.posts.get(drawn)?;
        (post.0 == log).then(|| post.2.clone())
    }

    /// A forged post: signed by a stranger or by the host itself, or a member's post with one bit
    /// flipped.
    fn forged_post(&mut self, node: usize, log: LogId) -> Option<Vec<u8>> {
        let now_ms = self.now_at(node).wall_ms;
        let by_ms = self.between(0, DATED_WITHIN_MS);
        let at_ms = match self.rng.below(3) {
            0 => now_ms,
            1 => now_ms.saturating_sub(by_ms),
            _ => now_ms.saturating_add(by_ms),
        };
        let whose = self.rng.below(3);
        if whose == 0 {
            let mut changed = self.any_remembered(node, log)?;
            let at = self.any_of(changed.len());
            if let Some(byte) = changed.get_mut(at) {
                *byte ^= 1;
            }
            return Some(changed);
        }
        let key = GroupKey::new(self.rng.below(4), seed_of(&mut self.rng));
        let nonce = *seed_of(&mut self.rng).first_chunk()?;
        let stranger = self.stranger(at_ms)?;
        let own = self.running(node)?.signer.clone();
        let author = if whose == 1 { &own } else { &stranger };
        let post = Post::write(GroupId(log.0), &key, author, b"made up", nonce, at_ms);
        post.ok().map(|post| post.to_bytes())
    }

    fn push(&mut self, log: LogId, envelope: &[u8]) -> Vec<u8> {
        let seq = self.any_number();
        Frame::Push { log, seq, envelope }.to_bytes()
    }

    /// A sequence number that is likely a duplicate, or extremely large.
    fn any_number(&mut self) -> u64 {
        match self.rng.below(8) {
            0 => NUMBER_MAX - self.rng.below(3),
            1 => NUMBER_MAX + 1,
            2 => u64::MAX - 1,
            3 => u64::MAX,
            _ => self.rng.below(64),
        }
    }

    /// A reconciliation response with random ranges and fingerprints, so everything seems to differ.
    fn cover(&mut self) -> Vec<u8> {
        let mut cover = Writer::new();
        cover.array(2).uint(1).array(2);
        for upper in [self.rng.below(1 << 20) + 1, u64::MAX] {
            let range = cover.array(3).uint(upper).uint(1);
            range.bytes(&*seed_of(&mut self.rng));
        }
        cover.into_bytes()
    }
}

/// A reconciliation response that reports no differences.
fn settled() -> Vec<u8> {
    let mut settled = Writer::new();
    let ranges = settled.array(2).uint(1).array(1);
    ranges.array(3).uint(u64::MAX).uint(0).null();
    settled.into_bytes()
}

/// A reconciliation response that lists one nonexistent post.
fn nonexistent_post(id: [u8; 32]) -> Vec<u8> {
    let mut ids = Writer::new();
    let ranges = ids.array(2).uint(1).array(1);
    ranges.array(3).uint(u64::MAX).uint(2).array(1).bytes(&id);
    ids.into_bytes()
}
