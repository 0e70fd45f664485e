//! Hostile mail holders, which drop, hide, replay and misdate mail.

use overlane_core::TransactionDigest;
use overlane_core::identity::{Verified, VerifyContext};
use overlane_core::mail::{MAIL_LIFE_DEFAULT_MS, Mail};
use overlane_core::transaction::Payload;
use overlane_host::Report;
use overlane_logs::{Frame as LogFrame, LogId, Refused, Turn};
use overlane_peer::inbox::{Job, Said, Told};
use overlane_relay::inbox::Frame;

use super::names::Act;
use super::node::NETWORK;
use super::world::World;

/// How many mails a hostile node remembers.
const REMEMBERED: usize = 32;

/// Mails replayed per act.
const VOLLEY: u64 = 4;

/// Mail that a hostile node has intercepted.
#[derive(Debug, Default)]
pub(super) struct Intercepted {
    mails: Vec<Verified<Payload>>,
    /// Mail to delete once its receipt has been sent.
    drops: Vec<(LogId, TransactionDigest)>,
}

impl World<'_> {
    /// Tampers with a hostile node's queued mail jobs: hides inboxes from their owners, and copies
    /// deposits.
    pub(super) fn withhold_mail(&mut self, node: usize) {
        let [drops, old, dates] =
            [Act::Drops, Act::OldMail, Act::BackDates].map(|act| self.does(node, act));
        if !drops && !old && !dates {
            return;
        }
        let now = self.now_at(node);
        let context = VerifyContext {
            network: NETWORK,
            now_ms: now.wall_ms,
        };
        let (hides, mut told) = (drops && self.permille(500), Vec::new());
        let Some(worker) = self.running(node).and_then(|it| it.mail.as_mut()) else {
            return;
        };
        let mut intercepted = Vec::new();
        let work = std::mem::take(&mut worker.work);
        for work in work {
            match &work.job {
                Job::Log { by, frame }
                    if hides && asks(frame) == Some(LogId::inbox(&by.account)) =>
                {
                    let refuse = LogFrame::Refuse {
                        log: LogId::inbox(&by.account),
                        what: Refused::Recon,
                        code: "log/not_here",
                        retry_ms: 0,
                    };
                    told.push(Told::SayLog(by.account, refuse.to_bytes()));
                    told.extend(work.holds_place.then_some(Told::Done(1)));
                    continue;
                }
                Job::Deposit { payload, .. } => {
                    let payload = Payload::from_frame(payload).ok();
                    intercepted.extend(payload.and_then(|it| it.verify(&context).ok()));
                }
                _ => {}
            }
            worker.work.push_back(work);
        }
        let hidden = told.iter().filter(|it| matches!(it, Told::SayLog(..)));
        self.counts.mail.dropped += hidden.count() as u64;
        self.report_store(node, Report::Mail(told));
        let dropped: Vec<_> = (0..intercepted.len())
            .map(|_| drops && self.permille(700))
            .collect();
        let kept = self.intercepted.entry(node).or_default();
        for (payload, dropped) in intercepted.into_iter().zip(dropped) {
            let log = LogId::inbox(&payload.stream().destination);
            kept.drops
                .extend(dropped.then_some((log, payload.digest())));
            kept.mails.push(payload);
        }
        let over = kept.mails.len().saturating_sub(REMEMBERED);
        kept.mails.drain(..over);
    }

    /// Deletes the mail for which a hostile node has just sent receipts.
    pub(super) fn drop_deposits(&mut self, node: usize) {
        let drops = self.intercepted.get_mut(&node).map(|it| &mut it.drops);
        let drops = drops.map(std::mem::take).unwrap_or_default();
        let Some(worker) = self.running(node).and_then(|it| it.mail.as_mut()) else {
            return;
        };
        let logs = worker.machine.keeper.inboxes().logs();
        let mut dropped = 0;
        for (log, digest) in drops {
            // The next flush reports a store failure.
            let held = logs.remove(&log, &overlane_recon::Id(digest.0));
            dropped += u64::from(held.unwrap_or_default());
        }
        self.counts.mail.dropped += dropped;
    }

    /// Replays intercepted mail.
    pub(super) fn replay_old_mail(&mut self, node: usize) {
        for _ in 0..VOLLEY {
            let now_ms = self.now_at(node).wall_ms;
            self.replay_mail(node, now_ms);
        }
    }

    /// Replays intercepted mail with a hold time in the past or the future.
    pub(super) fn back_date(&mut self, node: usize) {
        for _ in 0..VOLLEY {
            let now_ms = self.now_at(node).wall_ms;
            let by_ms = self.between(5_000, 4_000_000);
            let held_ms = match self.permille(700) {
                true => now_ms.saturating_sub(by_ms),
                false => now_ms.saturating_add(by_ms),
            };
            self.replay_mail(node, held_ms);
        }
    }

    /// Sends an intercepted mail, claimed as held since `held_ms`, to its owner or to a random node.
    fn replay_mail(&mut self, node: usize, held_ms: u64) {
        let count = self.intercepted.get(&node).map_or(0, |it| it.mails.len());
        let drawn = self.any_of(count);
        let (kind, anybody) = (self.rng.below(4), self.any_of(self.nodes.len()));
        let intercepted = self
            .intercepted
            .get(&node)
            .and_then(|it| it.mails.get(drawn));
        let Some(payload) = intercepted.cloned() else {
            return;
        };
        let owner = payload.stream().destination;
        let (log, deposit) = (LogId::inbox(&owner), payload.to_frame(|_| false));
        let Some(signer) = self.running(node).map(|it| it.signer.clone()) else {
            return;
        };
        let Ok(mail) = Mail::hold(payload, &signer, held_ms, MAIL_LIFE_DEFAULT_MS) else {
            return;
        };
        let envelope = &mail.to_held().to_bytes()[..];
        let holder = self.nodes.get(anybody).map_or(owner, |it| it.did);
        let (to, said) = match kind {
            0 => (holder, Said::Deposit(deposit)),
            1 => {
                let seq = 1;
                let push = LogFrame::Push { log, seq, envelope };
                (owner, Said::Log(push.to_bytes()))
            }
            2 => (
                holder,
                Said::Log(LogFrame::Send { log, envelope }.to_bytes()),
            ),
            _ => (owner, Said::Inbox(Frame::Announce(owner).to_bytes())),
        };
        if let Some(data) = said.to_data() {
            self.counts.mail.brought += 1;
            self.send_data(node, to, data);
        }
    }
}

/// The log that a reconciliation request concerns.
fn asks(frame: &[u8]) -> Option<LogId> {
    match LogFrame::from_bytes(frame).ok()? {
        LogFrame::Recon {
            log,
            turn: Turn::Ask,
            ..
        } => Some(log),
        _ => None,
    }
}
