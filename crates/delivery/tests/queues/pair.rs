//! A sender and a receiver, with a network and a mail holder between them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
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
    /// What `b` admitted, if it is a node without a receive queue.
    pub(crate) old_node: Option<Vec<Bytes>>,
    pub(crate) mails: BTreeMap<Did, Vec<Arrival>>,
    pub(crate) signed: Vec<Arrival>,
    pub(crate) random: Seeded,
    /// Transactions so far.
    pub(crate) sequence: u64,
    admitted: BTreeSet<u64>,
    /// The transactions that can get a receipt.
    stored: BTreeSet<u64>,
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
            stored: BTreeSet::new(),
            faults: 0,
            old_node: None,
            mails: BTreeMap::new(),
            signed: Vec::new(),
            random: Seeded::new(0),
            sequence: 0,
            admitted: BTreeSet::new(),
            late: Vec::new(),
        }
    }

    /// Two strangers, of which the sender has the other's card.
    pub(crate) fn introduced() -> Self {
        let mut pair = Self::strangers();
        pair.show_card();
        pair
    }

    pub(crate) fn show_card(&mut self) {
        self.a.input(Input::Features(B, card_features(CARD_TTL_MS)));
    }

    /// Two nodes that have exchanged a message.
    pub(crate) fn acquainted() -> Self {
        Self::acquaint(Self::strangers())
    }

    /// The same with a destination that acts as release 0.2.0.
    pub(crate) fn acquainted_with_older() -> Self {
        let mut pair = Self::strangers();
        pair.b.unreadable = Some(0);
        Self::acquaint(pair)
    }

    fn acquaint(mut pair: Self) -> Self {
        pair.send(["hello"]);
        pair.run(1);
        assert_eq!(pair.b.drain().len(), 1);
        pair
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
        if let Action::Send {
            to,
            token,
            ref frame,
            ..
        } = action
            && let Some(withdrawal) = wire::Withdrawal::decode(frame)
        {
            let mails = self.mails.entry(to).or_default();
            mails.retain(|mail| !withdrawal.mails.contains(&mail.source.carrier.digest));
            let shared = self.fetched;
            return Some(Input::Withdrawn { to, token, shared });
        }
        if let Action::Send { to, token, .. } | Action::Offer { to, token, .. } = action
            && from == self.holder
            && !self.linked
        {
            self.node(from).input(Input::NotTransmitted(to, token));
        }
        if let Action::Send { to, token, .. } | Action::Sign { to, token, .. } = action
            && let Some(hint) = Hint::of_token(token)
        {
            let ticket = self.sequence + 1;
            self.node(to).hints.insert(ticket, hint);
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
            Action::Sign {
                to,
                token,
                position,
                namespace,
                body,
            } => {
                let arrival = Arrival {
                    tx_id: position.to_tx_id(),
                    namespace,
                    ..self.transaction(from, body)
                };
                let outcome =
                    Outcome::Signed(arrival.source.carrier, self.signed.len().to_string().into());
                self.signed.push(arrival);
                Input::Result(to, token, outcome)
            }
            Action::Offer { to, token, signed } => {
                let arrival =
                    self.signed[str::from_utf8(&signed).unwrap().parse::<usize>().unwrap()].clone();
                Input::Result(to, token, self.offer(to, arrival))
            }
            Action::AskReceipt(to, carrier) if self.linked => {
                let stored = |it: &Action| matches!(it, Action::Stored { ticket, .. } if *ticket == carrier.sequence);
                let is_stored = self.stored.contains(&carrier.sequence)
                    || self.node(to).actions.iter().any(stored);
                return is_stored.then_some(Input::Confirmed(to, carrier));
            }
            Action::Stored { ticket, .. } => {
                self.stored.insert(ticket);
                return None;
            }
            Action::Ping(to) if self.linked => Input::Online(to),
            Action::Ping(to) => Input::Unreachable(to),
            _ => return None,
        })
    }

    fn offer(&mut self, to: Did, arrival: Arrival) -> Outcome {
        match &mut self.old_node {
            _ if !self.linked => return self.hold(to, arrival),
            Some(bodies) => {
                bodies.extend(
                    self.admitted
                        .insert(arrival.source.carrier.sequence)
                        .then_some(arrival.body),
                );
                if self.random.below(100) >= self.faults {
                    return Outcome::Delivered;
                }
            }
            None => drop(self.carry(to, arrival)),
        }
        Outcome::Failed("inbox/not_held")
    }

    fn carry(&mut self, to: Did, arrival: Arrival) -> Outcome {
        let outcome = Outcome::Sent(arrival.source.carrier);
        if self.rate.is_some() && to == B {
            self.line.push_back((arrival.body.len() + 300, arrival));
        } else if self.old_node.is_none() {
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
