//! Prints results as text or JSON.

use std::fmt::Display;
use std::io::{self, Write};
use std::time::Duration;

use serde_json::Value;

use crate::args::Args;

/// The number of violations printed per run. All are counted, and the JSON lists more.
pub(crate) const VIOLATIONS_SHOWN: usize = 5;

/// A result of several lines.
pub(crate) struct Text(String);

impl Text {
    pub(crate) fn new(first: impl Display) -> Self {
        Self(first.to_string())
    }

    pub(crate) fn line(&mut self, line: impl Display) {
        self.0 += &format!("\n{line}");
    }

    /// Adds an indented, aligned `label value` line.
    pub(crate) fn field(&mut self, label: &str, value: impl Display) {
        self.line(format_args!("  {label:<10} {value}"));
    }
}

/// Prints one result in the form that the user has chosen.
pub(crate) fn print(args: &Args, json: &Value, text: &Text) -> io::Result<()> {
    if args.json {
        writeln!(io::stdout(), "{json}")
    } else {
        writeln!(io::stdout(), "{}", text.0)
    }
}

/// Prints a line on standard error, if that is open.
pub(crate) fn notice(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

/// The first line of a run's result.
pub(crate) fn verdict(report: &overlane_sim::Report, took: Duration) -> String {
    format!(
        "seed {} {}: {}; {} s simulated in {took:.1?}; trace {}",
        report.config.seed,
        if report.violations == 0 {
            "passed"
        } else {
            "FAILED"
        },
        violations(report.violations),
        report.simulated_ms / 1_000,
        report.trace,
    )
}

pub(crate) fn violations(count: u64) -> String {
    format!("{count} violation{}", if count == 1 { "" } else { "s" })
}
