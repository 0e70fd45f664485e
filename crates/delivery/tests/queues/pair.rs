//! A sender and a receiver, with a network and a mail holder between them.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;

use bytes::Bytes;
use overlane_core::Did;
use overlane_delivery::*;
use overlane_storage_native::disk::Seeded;

use crate::node::{Node, arrival, carrier};

pub(crate) const A: Did = Did([1; 20]);
pub(crate) const B: Did = Did([2; 20]);
pub(crate) const HOLDER: Did = Did([3; 20]);
pub(crate) const DAY_MS: u64 = 86_400_000;

pub(crate) struct Pair {
    pub(crate) a: Node,
    pub(crate) b: Node,
    pub(crate) linked: bool,
    /// Whether the holder accepts mail.
    pub(crate) holds: bool,
    /// How many it keeps for one node.
    pub(crate) mails_max: usize,
    /// The holder. If it is the sender, nothing leaves that node unless it is `linked` or mail is fetched.
    pub(crate) holder: Did,
    fetched: bool,
    /// Bytes that the line to `b` carries in a step, if it is slow.
    pub(crate) rate: Option<usize>,
    /// The frames on that line, each with the bytes that are still to cross.
    pub(crate) line: VecDeque<(usize, Arrival)>,
    /// Percent of live frames that are lost, and as many that are also delivered late.
    pub(crate) faults: u64,
    pub(crate) mails: BTreeMap<Did, Vec<Arrival>>,
    pub(crate) random: Seeded,
    /// Transactions so far.
    pub(crate) sequence: u64,
    late: Vec<(Did, Arrival)>,
}

impl Pair {
    pub(crate) fn strangers() -> Self {
        Self {
            a: Node::new(A, QueueLimits::default()),
            b: Node::new(B, QueueLimits::default()),
            linked: true,
            holds: true,
            mails_max: 4,
            holder: HOLDER,
            fetched: false,
            rate: None,
            line: VecDeque::new(),
            faults: 0,
            mails: BTreeMap::new(),
            random: Seeded::new(0),
            sequence: 0,
            late: Vec::new(),
        }
    }

    /// Two nodes that have exchanged a message.
    pub(crate) fn acquainted() -> Self {
        Self::strangers().introduced()
    }

    pub(crate) fn introduced(mut self) -> Self {
        self.send(["hello"]);
        self.run(1);
        assert_eq!(self.b.drain().len(), 1);
        self
    }

    pub(crate) fn send<T: Into<Bytes>>(
        &mut self,
        bodies: impl IntoIterator<Item = T>,
    ) -> Vec<MessageId> {
        let request = Request::Send(B, bodies.into_iter().map(NewMessage::new).collect());
        self.a
            .statuses(request)
            .unwrap()
            .iter()
            .map(|it| it.id)
            .collect()
    }

    /// Drops the sender's actions, and returns the epoch of the bundle among them.
    pub(crate) fn take_epoch(&mut self) -> u64 {
        let epoch = take(&mut self.a.actions)
            .into_iter()
            .find_map(|action| match action {
                Action::Send { frame, .. } => match wire::Frame::decode(&frame) {
                    Ok(wire::Frame::Bundle(bundle)) => Some(bundle.epoch),
                    _ => None,
                },
                _ => None,
            });
        epoch.unwrap()
    }

    pub(crate) fn node(&mut self, did: Did) -> &mut Node {
        if did == A { &mut self.a } else { &mut self.b }
    }

    /// Opens or closes a direct link, and tells both nodes.
    pub(crate) fn link(&mut self, up: bool) {
        self.linked = up;
        let input = if up { Input::Linked } else { Input::Unlinked };
        self.a.input(input(B));
        self.b.input(input(A));
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 10 {
            self.step();
        }
    }

    pub(crate) fn step(&mut self) {
        for from in [A, B] {
            self.node(from).pass(100);
            for action in take(&mut self.node(from).actions) {
                if let Some(input) = self.act(from, action) {
                    self.node(from).input(input);
                }
            }
        }
        let mut bytes = self.rate.unwrap_or_default();
        while let Some((left, arrival)) = self.line.pop_front() {
            let Some(rest) = bytes.checked_sub(left) else {
                self.line.push_front((left - bytes, arrival));
                break;
            };
            bytes = rest;
            self.b.arrive(arrival);
        }
        if self.random.below(20) == 0
            && let Some((to, arrival)) = self.late.pop()
        {
            self.node(to).arrive(arrival);
        }
    }

    pub(crate) fn fetch(&mut self, owner: Did) {
        self.fetched |= owner == B;
        for mail in self.mails.remove(&owner).unwrap_or_default() {
            self.node(owner).arrive(mail);
        }
    }

    fn transaction(&mut self, from: Did, body: Bytes) -> Arrival {
        self.sequence += 1;
        let mut arrival = arrival(from, body);
        (arrival.ticket, arrival.source.carrier) = (self.sequence, carrier(self.sequence));
        arrival
    }

    pub(crate) fn act(&mut self, from: Did, action: Action) -> Option<Input> {
        if let Action::Withdraw(to, token, withdrawal) = action {
            let mails = self.mails.entry(to).or_default();
            mails.retain(|mail| !withdrawal.mails.contains(&mail.source.carrier.digest));
            let shared = self.fetched;
            return Some(Input::Withdrawn { to, token, shared });
        }
        if let Action::Send { to, token, .. } = action
            && from == self.holder
            && !self.linked
        {
            self.node(from).input(Input::NotTransmitted(to, token));
        }
        Some(match action {
            Action::Send {
                to,
                token,
                frame,
                route,
            } => {
                let mut arrival = self.transaction(from, frame);
                arrival.source.sealed = route != Route::Control;
                let outcome = match route {
                    Route::Mail | Route::LiveOrMail => self.hold(to, arrival),
                    _ if self.linked => self.carry(to, arrival),
                    _ => Outcome::Failed("send/unreachable"),
                };
                Input::Result(to, token, outcome)
            }
            Action::Ping(to) if self.linked => Input::Online(to),
            Action::Ping(to) => Input::Unreachable(to),
            _ => return None,
        })
    }

    fn carry(&mut self, to: Did, arrival: Arrival) -> Outcome {
        let outcome = Outcome::Sent(arrival.source.carrier);
        if self.rate.is_some() && to == B {
            self.line.push_back((arrival.body.len() + 300, arrival));
        } else {
            if self.random.below(100) < self.faults {
                self.late.push((to, arrival.clone()));
            }
            if self.random.below(100) >= self.faults {
                self.node(to).arrive(arrival);
            }
        }
        outcome
    }

    fn hold(&mut self, to: Did, mut arrival: Arrival) -> Outcome {
        let (mails, held_ms) = (self.mails.entry(to).or_default(), self.a.now.wall_ms);
        if !self.holds || mails.len() >= self.mails_max || arrival.body.len() > 32_500 {
            return Outcome::Failed("inbox/not_held");
        }
        let outcome = Outcome::Held(
            arrival.source.carrier,
            vec![Hold {
                by: self.holder,
                until_ms: held_ms + DAY_MS,
            }],
        );
        arrival.source.mail = Some(MailInfo {
            holder: HOLDER,
            held_ms,
        });
        mails.push(arrival);
        outcome
    }
}
