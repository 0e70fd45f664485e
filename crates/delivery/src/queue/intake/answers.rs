//! Builds a conversation's acknowledgements, with one step for each run of messages that it has
//! [passed](super::passed).
//!
//! A step is the acknowledgement that would have been sent if the conversation had stopped at that run.
//! The proof of each further acknowledgement starts after the run before it. A sender applies
//! no proof that starts above its lowest pending offset, so a lost step leaves the later ones without effect.
//!
//! Invariant: no acknowledgement confirms an offset beyond a run to a sender that still has that run pending.

use std::ops::Range;

use overlane_core::Did;

use super::passed::Run;
use super::{Intake, Key};
use crate::lineage::{EXTENTS_MAX, Fate, Proof};
use crate::machine::Context;
use crate::rows::Stored;
use crate::wire::{Ack, Flow, Frame, Probe};
use crate::{Action, Route};

/// The most steps that are sent together: half of an inbox on the ring. The sender's next bundle brings the others.
const STEPS_MAX: usize = 32;

pub(super) type Answer = (Ack, Option<Proof>);

/// What is being answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Bundles have arrived, or room has appeared. This is frequent, so only the first step is sent.
    Progress,
    Probe(Probe),
    /// A live bundle is refused up to this offset.
    Refusal(u64),
    /// Mail has arrived. The answers are sealed.
    Mail,
}

impl Intake {
    /// The acknowledgements to send, in order. There is at least one.
    pub(super) fn answers(
        &mut self,
        cx: &mut Context,
        key: Key,
        via: Did,
        cause: Cause,
    ) -> Stored<Vec<Answer>> {
        let (mut answers, rest) = self.steps(cx, key, cause)?;
        let mut standing = None;
        if let Some(from) = rest {
            let mut answer = self.position(cx, key, via, from..u64::MAX)?;
            let next = answer.0.next;
            match cause {
                Cause::Refusal(last) => refuse(&mut answer.0, last),
                Cause::Mail => self.seal_contact(cx, key, &mut answer)?,
                Cause::Progress | Cause::Probe(_) => {}
            }
            // A refusal leaves the unproved messages before it unconfirmed, but a retransmission could prove them.
            let repeats_refusal = match cause {
                Cause::Mail => true,
                Cause::Probe(_) => answer.1.is_some() || next == 0,
                Cause::Progress | Cause::Refusal(_) => false,
            };
            if repeats_refusal
                && let Some(last) = self.refusals.last(key).filter(|last| *last >= next)
            {
                let mut refusal = self.position(cx, key, via, from..u64::MAX)?;
                refuse(&mut refusal.0, last);
                standing = Some(refusal);
            }
            if cause != Cause::Mail || standing.is_none() || self.conversations.contains_key(&key) {
                answers.push(answer);
            }
        }
        if let (Cause::Probe(probe), Some((last, _))) = (cause, answers.last_mut()) {
            last.echo = Some(probe.nonce);
            last.lost = match self.conversations.get(&key) {
                Some(incoming) => incoming.loss(probe.acked),
                None => (probe.acked > 0).then_some((0, probe.acked)),
            };
        }
        answers.extend(standing);
        Ok(answers)
    }

    /// The steps, and the offset from which the conversation's position can be proved if they are all of them.
    fn steps(
        &mut self,
        cx: &mut Context,
        key: Key,
        cause: Cause,
    ) -> Stored<(Vec<Answer>, Option<u64>)> {
        let Some(&first) = self.passed.runs(key).first() else {
            return Ok((Vec::new(), Some(0)));
        };
        if !self.histories.gives_proofs(key) {
            return Ok((self.steps_without_proof(cx, key, first, cause)?, None));
        }
        let (mailed_to, steps_max) = match cause {
            Cause::Mail => (self.passed.mailed_to(key), STEPS_MAX),
            Cause::Progress => (0, 1),
            Cause::Probe(_) | Cause::Refusal(_) => (0, STEPS_MAX),
        };
        let runs = self.passed.runs(key);
        let (mailed, due) = runs.split_at(runs.partition_point(|run| run.end <= mailed_to));
        let mut from = mailed.last().map_or(0, |run| run.end);
        let mut is_complete = due.len() <= steps_max && cause != Cause::Progress;
        let mut steps = Vec::new();
        for run in Vec::from_iter(due.iter().take(steps_max).copied()) {
            let mut step = self.position(cx, key, key.0, from..run.first)?;
            if (step.1.as_ref()).is_some_and(|proof| proof.extents.len() >= EXTENTS_MAX) {
                // The proof may end before the run. The sender's next bundle moves its start.
                steps.push(step);
                is_complete = false;
                break;
            }
            report(&mut step, run);
            steps.push(step);
            from = run.end;
        }
        if cause == Cause::Mail {
            self.passed.set_mailed_to(key, from);
        }
        Ok((steps, is_complete.then_some(from)))
    }

    /// A sender that gets no proof believes a position, so it learns nothing about the offsets after the first run.
    fn steps_without_proof(
        &mut self,
        cx: &mut Context,
        key: Key,
        run: Run,
        cause: Cause,
    ) -> Stored<Vec<Answer>> {
        let mut steps = Vec::new();
        if run.first > 0 && !matches!(cause, Cause::Refusal(_)) {
            let mut earlier = self.position(cx, key, key.0, 0..run.first)?;
            if cause != Cause::Mail {
                // Only a sealed checksum or a retransmission can prove the messages before the run.
                return Ok(vec![earlier]);
            }
            self.seal_contact(cx, key, &mut earlier)?;
            steps.push(earlier);
        }
        let mut step = self.position(cx, key, key.0, 0..run.first)?;
        report(&mut step, run);
        steps.push(step);
        Ok(steps)
    }

    /// Adds the checksum of a first contact to an acknowledgement that will be sealed.
    fn seal_contact(&self, cx: &mut Context, key: Key, (ack, proof): &mut Answer) -> Stored {
        if ack.rejected.is_none()
            && let Some(checksum) = self.histories.checksum(cx, key, ack.next)?
        {
            ack.rejected = Some(checksum);
            *proof = self.histories.tags(cx, key, ack.next)?;
        }
        Ok(())
    }

    /// Acknowledges the conversation up to the end of `offsets`, and proves those.
    fn position(
        &mut self,
        cx: &mut Context,
        key: Key,
        via: Did,
        offsets: Range<u64>,
    ) -> Stored<Answer> {
        let incoming = self.conversations.get(&key);
        let next = incoming.map_or(0, |incoming| incoming.next);
        let is_current = next <= offsets.end;
        let flow = match incoming {
            None if !self.may_begin(key.0, via) => Flow::TooManyConversations,
            _ if is_current && self.blocked.contains_key(&key) => Flow::Full,
            _ if is_current && self.gaps.contains(&key) => Flow::Gap,
            _ => Flow::Open,
        };
        let ack = Ack {
            epoch: key.1,
            next: next.min(offsets.end),
            flow,
            rejected: incoming.and_then(|incoming| incoming.rejected.filter(|_| is_current)),
            echo: None,
            lost: incoming.and_then(|incoming| incoming.lost),
        };
        let mut proof = match incoming {
            Some(incoming) => self.histories.proof(cx, incoming.position(), offsets)?,
            None => None,
        };
        let is_extended = self.extended.remove(&key) && is_current;
        if let Some(proof) = &mut proof {
            proof.rolled_back = self.restore_gaps.contains(&key.0);
            // The digest is of a record that has just come, so its sender need not read that again.
            if let Some(last) = proof.extents.last_mut()
                && is_extended
                && last.fate == Fate::Stored
            {
                last.digest = None;
            }
        }
        Ok((ack, proof))
    }
}

pub(super) fn send_answer(
    cx: &mut Context,
    to: Did,
    token: u64,
    (ack, proof): Answer,
    route: Route,
) {
    let frame = Frame::Ack(ack).encode_with(proof.as_ref());
    cx.act(Action::Send {
        to,
        token,
        frame,
        route,
    });
}

fn refuse(ack: &mut Ack, last: u64) {
    ack.flow = Flow::Refused;
    ack.rejected = Some(last);
}

/// Makes an acknowledgement that ends at a run report it.
fn report((ack, proof): &mut Answer, run: Run) {
    if run.bytes.is_none() {
        return refuse(ack, run.end - 1);
    }
    ack.rejected = Some(run.first);
    if let Some(proof) = proof {
        proof.rejected_bytes = run.bytes;
    }
}
