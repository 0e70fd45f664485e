//! A periodic job: a program that opens its node and exits, again and again, until its messages have left.

use overlane_delivery::{PART_BYTES, Request, Response};

use super::coverage::JOB;
use super::letters::Letter;
use super::run::Run;
use super::steps::Who;
use crate::BrokenLife;

/// The most runs that are watched.
const RUNS_MAX: u32 = 8;
const PAUSE_MS: u64 = 5_000;

/// The signs that a run has delivered something. No single one shows every step of a large backlog.
#[derive(Debug, Clone, Copy)]
struct Progress {
    /// Grows with every byte that the sender knows to have left.
    reported: i64,
    /// The bytes in the receive queues of the other machines that are on.
    queued_bytes: u64,
    /// The sender's mails at the servers.
    copies: u64,
}

impl Progress {
    fn exceeds(self, earlier: Self) -> bool {
        self.reported > earlier.reported
            || self.queued_bytes > earlier.queued_bytes
            || self.copies > earlier.copies
    }
}

impl Run<'_, '_> {
    /// Checks that each run delivers some of the backlog.
    pub(super) fn run_job(&mut self, who: Who) -> Option<()> {
        self.stop(who)?;
        self.pass(PAUSE_MS);
        self.finish_restart()?;
        for number in 1..=RUNS_MAX {
            self.survey();
            self.read_at_others()?;
            let has_work = self.has_job(who);
            let before = self.job_progress(who)?;
            let is_in_time = self.is_answered(who)
                && self.spare_ms(who) > self.transfer_ms(who, PART_BYTES as u64);
            let is_promised = has_work && self.is_calm();
            self.start(who)?;
            // Such a stop says that its dial was under way, and names the call that waits for the link.
            if has_work && !is_in_time {
                self.await_link(who);
                self.pass(4 * self.round_trip_ms(who) + self.backlog_ms(who));
            }
            let leeway = self.leeway(if is_promised { u64::MAX } else { 0 });
            self.skips_drain = self.life.broken == Some(BrokenLife::IdleRuns) && number % 2 == 1;
            self.stop(who)?;
            self.skips_drain = false;
            if !has_work {
                break;
            }
            let is_promised = self.is_within(leeway);
            self.pass(PAUSE_MS);
            let after = self.job_progress(who)?;
            if is_promised {
                self.check(JOB, after.exceeds(before), |run| {
                    let letters = Vec::from_iter(run.letters.unshared(who).take(2));
                    format!("run {number} of {who} has moved nothing of {letters:?}: {after:?} follows {before:?}")
                });
            }
            if !self.has_job(who) {
                break;
            }
        }
        self.read_at_others()
    }

    /// Whether it has a working line, and a message that its recipient or a server would take.
    fn has_job(&self, who: Who) -> bool {
        let is_due = |letter: &Letter| self.is_fresh(letter) && self.has_taker(letter, Some(who));
        self.has_working_line(who) && self.letters.unshared(who).any(is_due)
    }

    fn read_at_others(&mut self) -> Option<()> {
        for other in self.everybody() {
            if self.is_on(other) {
                self.read_all(other, 0)?;
            }
        }
        Some(())
    }

    fn job_progress(&mut self, who: Who) -> Option<Progress> {
        let sent = self.letters.all.iter().filter(|letter| letter.from == who);
        let left_bytes = sent.map(|letter| {
            if letter.is_shared || !letter.is_pending() {
                return 2 * letter.stored_bytes();
            }
            letter.shared_bytes
        });
        let mut progress = Progress {
            // Only the report of a stop shows the sender's progress within a batch.
            reported: left_bytes.sum::<u64>() as i64 - self.machine(who).left_messages as i64,
            queued_bytes: 0,
            copies: 0,
        };
        for other in self.everybody() {
            for server in self.servers() {
                progress.copies += self.copies_from(who, server, other);
            }
            if self.is_on(other) {
                let Response::Stats(stats) = self.call(other, Request::Stats)?.ok()? else {
                    return None;
                };
                progress.queued_bytes += stats.queue.bytes;
            }
        }
        Some(progress)
    }
}
