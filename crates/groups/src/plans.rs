//! Plans: dry runs that find what a reconciliation would transfer.
//!
//! A plan runs the reconciliation's rounds with ids in place of posts. It transfers no post, and is
//! exact as long as nothing else is posted. It stops at
//! [`PLAN_ITEMS_MAX`](overlane_logs::bounds::PLAN_ITEMS_MAX) incoming posts, and estimates
//! the rest from the number of posts that the host reports.

use overlane_core::Did;
use overlane_logs::bounds::{PLAN_ITEMS_MAX, RECON_MAX_BYTES};
use overlane_logs::{LogId, Numbering, Planned};
use overlane_recon::{Bound, Differences, End, plan};

use super::state::{HostRequest, Stage};
use super::{Groups, PlanView, Reply};
use crate::Now;

impl Groups {
    /// Handles the result of a plan.
    pub(super) fn planned(&mut self, log: LogId, with: Did, planned: &Planned, now: Now) {
        let end = planned.report.end.clone();
        let end = end.unwrap_or(End::GaveUp(Bound::Idle));
        let cut = planned.receive >= PLAN_ITEMS_MAX
            || matches!(end, End::GaveUp(Bound::Rounds | Bound::Bytes));
        match &end {
            End::Settled => {}
            _ if cut => {}
            End::Refused { code } => return self.failed(log, with, code, now),
            end => return self.failed(log, with, end.code(), now),
        }
        let is_partial = self.part(&log).skips();
        let size = self.logs.size(&log);
        let numbering = self.logs.numbering(&log);
        let (Ok((here, here_bytes)), Ok(numbering)) = (self.check(size), self.check(numbering))
        else {
            return;
        };
        let Some(sync) = self.sync(&log, &with) else {
            return;
        };
        let (there, there_bytes) = sync.there;
        let mut view = PlanView {
            with,
            here,
            there,
            receive: planned.receive,
            receive_bytes: planned.receive_bytes,
            send: planned.send,
            send_bytes: planned.send_bytes,
            rounds: planned.report.rounds,
            bytes: planned.report.bytes(),
            exact: !cut,
        };
        // The size of the whole log says nothing about a part.
        if cut && !is_partial {
            view.at_least(numbering, here_bytes, there_bytes);
        }
        let plans = sync
            .requests
            .extract_if(.., |it| matches!(it, HostRequest::Plan(_)));
        let plans: Vec<_> = plans.collect();
        let resumes_ms = sync.resumes_ms.take().filter(|at| *at > now.steady_ms);
        sync.failures = 0;
        sync.error = None;
        match resumes_ms {
            // Only the plan was requested, so the regular schedule resumes.
            Some(at_ms) if sync.requests.is_empty() && !sync.again && !sync.news => {
                sync.go_idle(now, at_ms.saturating_sub(now.steady_ms));
            }
            _ => sync.stage = Stage::Ready,
        }
        for want in plans {
            self.answer_request(want, Ok(Reply::Planned(view)));
        }
        // A host that was contacted only for this plan is dropped again.
        self.update_syncs(log, now);
    }
}

impl PlanView {
    /// Raises the figures of a truncated plan to the best known lower bounds.
    fn at_least(&mut self, numbering: Numbering, here_bytes: u64, there_bytes: u64) {
        self.receive = self.receive.max(self.there.saturating_sub(self.here));
        let bytes = there_bytes.saturating_sub(here_bytes);
        self.receive_bytes = self.receive_bytes.max(bytes);
        let differences = match numbering {
            Numbering::Of(_) => Differences::Run(self.receive),
            Numbering::Own => Differences::Spread(self.receive.max(self.send)),
        };
        let limits = overlane_recon::Limits::frugal().message_bytes(RECON_MAX_BYTES);
        let cost = plan(self.here.max(self.there), differences, &limits);
        self.rounds = self.rounds.max(cost.rounds);
        self.bytes = self.bytes.max(cost.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_group_a_truncated_plan_gives_lower_bounds() {
        let mut view = PlanView {
            with: Did([1; 20]),
            here: 10,
            there: 50_010,
            receive: PLAN_ITEMS_MAX,
            receive_bytes: 100 * PLAN_ITEMS_MAX,
            send: 3,
            send_bytes: 300,
            rounds: 20,
            bytes: 1_000,
            exact: false,
        };
        let named = view;
        view.at_least(Numbering::Own, 1_000, 5_001_000);
        assert_eq!((view.receive, view.receive_bytes), (50_000, 5_000_000));
        assert_eq!((view.send, view.send_bytes), (3, 300));
        assert!(view.rounds >= 20 && view.bytes > 1_000, "{view:?}");
        // A host that reports fewer posts than it listed does not lower the figures.
        let mut less = PlanView { there: 5, ..named };
        less.at_least(Numbering::Of(Did([1; 20])), 1_000, 500);
        assert_eq!(
            (less.receive, less.receive_bytes),
            (named.receive, named.receive_bytes)
        );
    }
}
