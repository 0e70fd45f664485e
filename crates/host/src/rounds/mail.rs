//! The round of the mail store.

use std::mem::take;

use overlane_logs::LogStore;
use overlane_peer::Now;
use overlane_peer::driver::GATHERED_MAX;
use overlane_peer::inbox::{Keeper, Told, Work};

use super::{Failure, Machine};
use crate::Report;

/// The mail store's worker. Its first output lists the store's contents, which the peer needs before any request.
#[derive(Debug)]
pub struct MailMachine {
    /// For reads outside a round.
    pub keeper: Keeper,
    /// Jobs since the last flush.
    pending: usize,
    /// The wall time of the latest job.
    now_ms: u64,
    outputs: Option<Vec<Told>>,
    failure: Option<Failure>,
}

impl MailMachine {
    pub(crate) fn new(keeper: Keeper, now_ms: u64) -> Self {
        let mut machine = Self {
            keeper,
            pending: 0,
            now_ms,
            outputs: None,
            failure: None,
        };
        machine.commit();
        machine
    }

    fn commit(&mut self) {
        let outputs = self.keeper.flush(self.now_ms);
        for output in &outputs {
            if let Told::Failed(cause) = output {
                self.failure.get_or_insert_with(|| Failure::text(cause));
            }
        }
        match &mut self.outputs {
            Some(earlier) => earlier.extend(outputs),
            None => self.outputs = Some(outputs),
        }
    }
}

impl Machine for MailMachine {
    type Input = Work;
    type Output = Vec<Told>;

    fn handle(&mut self, work: Work, now: Now) {
        self.pending += 1;
        self.now_ms = work.now_ms;
        self.keeper.handle_clock(now);
        self.keeper.handle(work);
    }

    fn is_full(&self) -> bool {
        self.pending >= GATHERED_MAX
    }

    fn flush(&mut self, _: Now, _: &mut dyn FnMut(Report)) {
        if take(&mut self.pending) > 0 {
            self.commit();
        }
    }

    fn poll_output(&mut self) -> Option<Vec<Told>> {
        self.outputs.take()
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone()
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        self.keeper
            .inboxes()
            .logs()
            .store()
            .maintain()
            .map_err(Failure::text)
    }

    fn panic_report(&self) -> Option<Report> {
        Some(Report::mail_ended())
    }
}
