//! Two nodes that are never online together.
//!
//! During the faults, one pair alternates at random. After healing, another follows a script in
//! which every visit has a goal. Unlike in a life, no server keeps their mail: only the ring's holders do.

use overlane_delivery::SendState;

use super::conditions::Change;
use crate::Condition;
use crate::check::queues::{Sent, Serial};
use crate::clock::DAY_MS;
use crate::world::{Event, World};

/// How long a visit lasts, once the node has joined the ring, unless it is cut short.
const VISIT_MS: u64 = 20_000;

/// Longer than holders keep mail.
const BREAK_MS: u64 = 2 * DAY_MS;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Visit {
    /// Neither is online, and the ring notices.
    Nobody,
    /// The sender sends.
    Send,
    /// The receiver comes while one of the two is fenced after a restore, and may refuse the mail.
    Fenced,
    /// All nodes are off for days. The sender then finds that one message has expired, and mails
    /// the others again.
    Redeposit,
    /// The receiver stops as soon as a consumer has the last message.
    Glance,
    /// The receiver has all messages.
    Receive,
    /// The sender learns that they are delivered.
    Confirm,
    /// Both are online again.
    Both,
}

#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The pair that alternates during the faults.
    pub(super) alternating: Option<(usize, usize)>,
    /// The two nodes of the script.
    sender: usize,
    receiver: usize,
    /// They exchange nothing before the script.
    strangers: bool,
    /// The remaining visits, the current one last.
    script: Vec<Visit>,
    /// When the ring was complete during this visit.
    joined_ms: Option<u64>,
    messages: std::ops::Range<Serial>,
    /// The message that outlives its time to live during the break.
    expiring: Option<Serial>,
}

impl World<'_> {
    pub(super) fn draw_turns(&mut self) {
        let alternating = self.permille(500).then(|| self.any_pair());
        let pair = self.any_pair();
        self.delivery.turns = Turns {
            alternating,
            sender: pair.0,
            receiver: pair.1,
            strangers: self.permille(500),
            ..Turns::default()
        };
    }

    pub(super) fn are_strangers(&self, one: usize, other: usize) -> bool {
        let turns = &self.delivery.turns;
        turns.strangers && [(one, other), (other, one)].contains(&(turns.sender, turns.receiver))
    }

    fn is_up(&self, node: usize) -> bool {
        self.nodes
            .get(node)
            .is_some_and(|state| state.running.is_some())
    }

    fn partner_of(&self, node: usize) -> Option<usize> {
        match self.delivery.turns.alternating? {
            (one, partner) | (partner, one) if one == node => Some(partner),
            _ => None,
        }
    }

    /// Whether a node must stay offline for now.
    pub(crate) fn waits_for_turn(&self, node: usize) -> bool {
        let Turns {
            sender, receiver, ..
        } = self.delivery.turns;
        let visitor = match self.delivery.turns.script.last() {
            None | Some(Visit::Both) => {
                return self
                    .partner_of(node)
                    .is_some_and(|partner| self.is_up(partner));
            }
            Some(Visit::Nobody) => None,
            Some(Visit::Send | Visit::Redeposit | Visit::Confirm) => Some((sender, receiver)),
            Some(Visit::Fenced | Visit::Glance | Visit::Receive) => Some((receiver, sender)),
        };
        let may_start =
            visitor.is_some_and(|(visitor, other)| visitor == node && !self.is_up(other));
        [sender, receiver].contains(&node) && !may_start
    }

    /// Limits the visit of a node that has just started, if it alternates with another.
    pub(super) fn limit_turn(&mut self, node: usize) {
        if self.partner_of(node).is_some() {
            self.count_condition(Condition::Turns, &format!("it is node {node}'s turn"));
            let for_ms = self.between(1_000, 40_000);
            self.change_after(for_ms, Change::EndTurn(self.incarnation(node)));
        }
    }

    pub(super) fn begin_script(&mut self) {
        let Turns {
            sender, receiver, ..
        } = self.delivery.turns;
        let is_restored = |node: &usize| self.nodes.get(*node).is_some_and(|state| state.restored);
        let restored = [sender, receiver].iter().any(is_restored);
        let mut script = vec![Visit::Nobody, Visit::Send];
        script.extend(restored.then_some(Visit::Fenced));
        script.extend((self.permille(600) || restored).then_some(Visit::Redeposit));
        script.extend((self.permille(600) && !restored).then_some(Visit::Glance));
        script.extend([Visit::Receive, Visit::Confirm, Visit::Both]);
        script.reverse();
        // Without this, some nodes could know only the two that are offline.
        let hub = (0..self.nodes.len()).find(|node| ![sender, receiver].contains(node));
        for node in 0..self.nodes.len() {
            if let (Some(hub), Some(state)) =
                (hub.filter(|&hub| hub != node), self.nodes.get_mut(node))
            {
                state.wanted.entry(hub).or_default();
                self.dial_all(node);
            }
        }
        self.delivery.turns.script = script;
        self.begin_visit();
    }

    fn begin_visit(&mut self) -> Option<()> {
        let turns = &mut self.delivery.turns;
        let visit = *turns.script.last()?;
        let Turns {
            sender, receiver, ..
        } = *turns;
        turns.joined_ms = None;
        let text = format!("node {sender} sends to node {receiver}: visit {visit:?}");
        self.count_condition(Condition::Turns, &text);
        self.delivery.ending.restart_clock(self.now_ms);
        if visit == Visit::Redeposit {
            self.switch_off(BREAK_MS);
        }
        for node in [sender, receiver] {
            if visit != Visit::Both {
                self.leave(node);
            }
            self.after(1_000, Event::Start(node));
        }
        Some(())
    }

    /// A consumer got this message.
    pub(super) fn end_glance(&mut self, node: usize, serial: Serial) {
        let turns = &self.delivery.turns;
        if turns.script.last() == Some(&Visit::Glance) && serial + 1 == turns.messages.end {
            self.note_delivery(node, "stops after a short visit");
            self.delivery.turns.script.pop();
            self.begin_visit();
        }
    }

    /// Advances the script, and returns what it waits for.
    pub(super) fn follow_script(&mut self) -> Option<String> {
        let visit = *self.delivery.turns.script.last()?;
        let Turns {
            sender, receiver, ..
        } = self.delivery.turns;
        let absent =
            (0..self.nodes.len()).find(|&node| self.is_up(node) == self.waits_for_turn(node));
        if let Some(node) = absent {
            return Some(format!("node {node} does not start or stop"));
        }
        if let Some(lack) = self.ring_defects().pop() {
            return Some(lack);
        }
        if self.delivery.turns.joined_ms.is_none() && visit == Visit::Send {
            self.send_script_messages(sender, receiver);
        }
        let joined_ms = *self.delivery.turns.joined_ms.get_or_insert(self.now_ms);
        let lasts = !matches!(visit, Visit::Nobody | Visit::Confirm | Visit::Both);
        let goal = self.unmet_goal(visit);
        if goal.is_some() || (lasts && self.now_ms < joined_ms + VISIT_MS) {
            return goal.or_else(|| Some(format!("visit {visit:?} does not end")));
        }
        self.delivery.turns.script.pop();
        self.begin_visit()?;
        Some("the next visit does not begin".to_owned())
    }

    fn send_script_messages(&mut self, sender: usize, receiver: usize) {
        self.delivery.turns.strangers = false;
        // Messages for a node without queues may fill a small volume for good, and the outbox then rightly refuses more.
        let room_bytes = self.delivery.budgets.queue_bytes / 4;
        self.disk_of(sender).lock().ensure_room(room_bytes);
        let first = self.delivery.checks.next_serial();
        let count = self.between(1, 3);
        let mut batch: Vec<_> = (0..count)
            .map(|_| Sent::new(sender, receiver, self.between(1, 2_000)))
            .collect();
        let turns = &mut self.delivery.turns;
        turns.messages = first..first + count;
        if turns.script.contains(&Visit::Redeposit) {
            turns.expiring = Some(first + count);
            batch.push(Sent {
                ttl_ms: Some(BREAK_MS / 2),
                ..Sent::new(sender, receiver, 100)
            });
        }
        self.send_batch(batch);
    }

    fn unmet_goal(&self, visit: Visit) -> Option<String> {
        let turns = &self.delivery.turns;
        let sent = &self.delivery.checks.sent;
        let lacking = |has: fn(&Sent) -> bool| {
            let mut messages = sent.range(turns.messages.clone());
            messages
                .find(|(_, message)| !has(message))
                .map(|(&serial, _)| serial)
        };
        let Turns {
            sender, receiver, ..
        } = turns;
        let describe = |serial: Option<Serial>, text: &str| {
            Some(format!(
                "message {} from node {sender} to node {receiver} {text}",
                serial?
            ))
        };
        match visit {
            Visit::Nobody | Visit::Fenced | Visit::Both => None,
            Visit::Send => describe(lacking(|message| message.id.is_some()), "is not accepted"),
            Visit::Redeposit => describe(
                turns
                    .expiring
                    .filter(|serial| sent.get(serial).is_some_and(Sent::is_pending)),
                "does not expire while its sender is off",
            ),
            Visit::Glance | Visit::Receive => {
                describe(lacking(|message| message.stored), "does not arrive as mail")
            }
            Visit::Confirm => describe(
                lacking(|message| message.ended == Some(SendState::Delivered)),
                "is not confirmed by mail",
            ),
        }
    }
}
