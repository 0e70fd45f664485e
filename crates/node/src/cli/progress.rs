//! A progress bar for transfers, on a terminal's standard error.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::output::Output;

/// Progress is shown only for work that takes longer than this.
pub(super) const QUICK: Duration = Duration::from_secs(1);

/// Counts bytes, and clears its line when dropped.
pub(super) struct Progress {
    bar: ProgressBar,
    /// `None` if nothing is ever shown.
    began: Option<Instant>,
}

impl Progress {
    pub(super) fn new(total: Option<u64>, done: u64, output: &Output) -> Self {
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::hidden());
        let form = match total {
            Some(_) => "{bar:32} {percent:>3}%  {bytes} of {total_bytes}  {bytes_per_sec}  {eta}",
            None => "{bytes}  {bytes_per_sec}",
        };
        if let Ok(style) = ProgressStyle::with_template(form) {
            bar.set_style(style);
        }
        Self {
            bar: bar.with_position(done),
            began: (!output.json && io::stderr().is_terminal()).then(Instant::now),
        }
    }

    pub(super) fn advance(&self, bytes: usize) {
        self.bar.inc(bytes as u64);
        if self.bar.is_hidden() && self.began.is_some_and(|it| it.elapsed() >= QUICK) {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
