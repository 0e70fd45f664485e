//! Logs the failures of calls that no program may otherwise see.

use overlane_core::Did;
use overlane_relay::refs::table::{Local, Source};
use overlane_relay::refs::wire::Outcome;

use super::typed::Rejection;
use super::{CallError, CallId, References, TakenBack};

/// The most lines in [`WINDOW_MS`]. Further failures are only counted.
const LINES_MAX: u32 = 10;

const WINDOW_MS: u64 = 60_000;

/// The most characters of another program's text that are logged or recorded.
const TEXT_MAX_CHARS: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Failures {
    pub(super) total: u64,
    lines: u32,
    window_ends_ms: u64,
}

impl Failures {
    /// Counts failures, and returns whether they may be logged.
    fn count(&mut self, failures: u32, now_ms: u64) -> bool {
        self.total += u64::from(failures);
        if now_ms >= self.window_ends_ms {
            (self.lines, self.window_ends_ms) = (0, now_ms.saturating_add(WINDOW_MS));
        }
        self.lines = self.lines.saturating_add(1);
        self.lines <= LINES_MAX
    }
}

pub(super) fn shortened(text: &str) -> String {
    text.chars().take(TEXT_MAX_CHARS).collect()
}

impl References {
    /// Logs a rejection that has no receiver, or that shows a mismatch of two programs. An owner cannot tell whether
    /// a call is one-way.
    pub(super) fn log_rejection(&mut self, id: CallId, outcome: &Outcome<Local>) {
        if let Outcome::Rejected(body) = outcome
            && let Some(call) = self.calls.all.get(&id)
            && (Rejection::read(&body.bytes)
                .is_some_and(|rejection| rejection.kind != Rejection::FAILED)
                || call
                    .row
                    .result
                    .is_none_or(|result| !self.tables.is_awaited(result)))
        {
            self.log_failure("an incoming call failed", call.row.from, outcome);
        }
    }

    /// Logs an outcome if it is a failure.
    pub(super) fn log_failure(&mut self, message: &str, peer: Source, outcome: &Outcome<Local>) {
        let (method, cause) = match outcome {
            Outcome::Reference(_) | Outcome::Data(_) => return,
            Outcome::Broken { reason, error } => (
                None,
                CallError::Broken(TakenBack::new(*reason, error)).to_string(),
            ),
            Outcome::Rejected(body) => match Rejection::read(&body.bytes) {
                Some(rejection) => (Some(shortened(rejection.method)), cause_of(rejection)),
                None => (None, String::from_utf8_lossy(&body.bytes).into_owned()),
            },
        };
        if self.failures.count(1, self.now_ms) {
            let (peer, method) = (
                self.did_of(peer).unwrap_or(self.did),
                method.map(tracing::field::debug),
            );
            tracing::warn!(%peer, method, cause = ?shortened(&cause), total = self.failures.total, "{message}");
        }
    }

    pub(super) fn log_undeliverable(&mut self, calls: u32) {
        if calls > 0 && self.failures.count(calls, self.now_ms) {
            tracing::warn!(
                calls,
                total = self.failures.total,
                code = "refs/undeliverable",
                "cannot forward calls, because too many wait for their owner"
            );
        }
    }

    /// `None` for this node's own application.
    pub(super) fn did_of(&self, source: Source) -> Option<Did> {
        match source {
            Source::App => None,
            Source::Link(link) => self.remotes.get(link).map(|remote| remote.did),
        }
    }
}

fn cause_of(rejection: Rejection<'_>) -> String {
    match rejection.kind {
        Rejection::UNKNOWN_METHOD => "the object has no such method".to_owned(),
        Rejection::BAD_ARGUMENTS => format!("wrong arguments: {}", rejection.message),
        _ => rejection.message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_of_failures_is_counted_but_logged_only_in_part() {
        let mut failures = Failures::default();
        assert_eq!(
            (0..500).filter(|_| failures.count(1, 0)).count(),
            LINES_MAX as usize
        );
        assert!(failures.count(1, WINDOW_MS));
        assert_eq!(failures.total, 501);
    }
}
