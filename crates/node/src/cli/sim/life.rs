//! `sim --life`: runs lives, shrinks those that fail, and counts what a sweep has checked.

use std::io::Write;
use std::time::Instant;

use overlane_core::Fault;
use overlane_daemon::api::counted;
use overlane_sim::{BrokenLife, Coverage, Life, Report};
use serde_json::json;

use super::{Defect, VIOLATIONS_SHOWN};
use crate::cli::args;
use crate::cli::output::{Done, Failure, Output, Text, notice, span};

pub(super) fn sim(asked: &args::Sim, output: &Output) -> Result<Done, Failure> {
    let broken = asked.broken.map(defect_of).transpose()?;
    let began = Instant::now();
    let mut coverage = Coverage::default();
    let mut failed = Vec::new();
    let mut violations = 0;
    let seeds = asked.seed..asked.seed.saturating_add(asked.seeds.max(1));
    let runs = seeds.end - seeds.start;
    for seed in seeds {
        let life = asked.steps.clone().unwrap_or_else(|| Life::draw(seed));
        let life = broken.into_iter().fold(life, Life::with_broken);
        // Steps that the user has given are not shrunk, so that a reproduction takes one run. Shrinking takes hundreds,
        // so a sweep does it only once.
        let shrinks = asked.steps.is_none() && failed.is_empty();
        let report = run(&life, asked, shrinks, &mut coverage, output)?;
        violations += report.violations;
        failed.extend((report.violations > 0).then_some(seed));
    }
    let is_sweep = runs >= Coverage::SWEEP_LIVES_MIN;
    let unreached = coverage.unreached();
    if asked.seeds > 1 {
        let last = json!({
            "seeds": runs,
            "failed": failed,
            "violations": violations,
            "promises": coverage.promises,
            "calls": coverage.calls,
            "unreached": unreached,
        });
        output.answer(&last, |_| {
            let mut text = Text::new(format_args!(
                "{runs} lives in {} s: {} failed, {}",
                began.elapsed().as_secs(),
                failed.len(),
                counted(violations, "violation")
            ));
            for (promise, checks) in &coverage.promises {
                text.line(format_args!("  {promise:<44} {checks:>10} checks"));
            }
            if is_sweep && !unreached.is_empty() {
                text.line(format_args!(
                    "FAILED: no life has reached {}",
                    unreached.join("; ")
                ));
            }
            text
        })?;
    }
    let has_passed = violations == 0 && (!is_sweep || unreached.is_empty());
    Ok(if has_passed { Done::Yes } else { Done::No })
}

fn defect_of(defect: Defect) -> Result<BrokenLife, Failure> {
    let name = match defect {
        Defect::HastyRuns => BrokenLife::HastyRuns.name(),
        Defect::Life(broken) => broken.name(),
        Defect::RingMailOnly => BrokenLife::RingMailOnly.name(),
        Defect::Holiday(name, _) => name,
        _ => "",
    };
    name.parse().map_err(|_| {
        let names = Vec::from_iter(BrokenLife::ALL.iter().map(|broken| broken.name()));
        let words = format!("with --life, --broken takes one of {}", names.join(", "));
        Failure::new("cli/usage", Fault::Usage, words)
    })
}

fn run(
    life: &Life,
    asked: &args::Sim,
    shrinks: bool,
    coverage: &mut Coverage,
    output: &Output,
) -> Result<Report, Failure> {
    let began = Instant::now();
    let result = if asked.trace {
        life.run_traced(|line| {
            let _ = writeln!(std::io::stderr().lock(), "{line}");
        })
    } else {
        life.run()
    };
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    coverage.add(&result.coverage);
    let report = result.report;
    let seed = report.config.seed;
    let shrunk = report.first.first().filter(|_| shrinks).map(|first| {
        if !output.json {
            notice(format_args!(
                "seed {seed} violates \"{}\" {}; shrinking `{}`",
                first.law,
                first.words,
                life.command()
            ));
        }
        life.shrink(first.law)
    });
    let first = report
        .first
        .iter()
        .map(|violation| json!({"law": violation.law, "at_ms": violation.at_ms, "words": violation.words}));
    let json = json!({
        "seed": seed,
        "life": life.to_string(),
        "simulated_ms": report.simulated_ms,
        "promises": result.coverage.promises,
        "steps": report.steps,
        "trace": report.trace,
        "by_law": report.by_law,
        "first": Vec::from_iter(first),
        "shrunk": shrunk.as_ref().map(Life::to_string),
        "command": shrunk.as_ref().unwrap_or(life).command(),
        "violations": report.violations,
    });
    output.answer(&json, |_| {
        let mut text = Text::new(format_args!(
            "seed {seed} {}: {}; {} simulated in {}; trace {}",
            if report.violations == 0 {
                "passed"
            } else {
                "FAILED"
            },
            counted(report.violations, "violation"),
            span(report.simulated_ms),
            span(took_ms),
            report.trace,
        ));
        for violation in report.first.iter().take(VIOLATIONS_SHOWN) {
            text.field(
                "violated",
                format_args!("\"{}\" {}", violation.law, violation.words),
            );
        }
        if let Some(listed) = shrunk.as_ref().or((asked.seeds <= 1).then_some(life)) {
            if shrunk.is_some() {
                text.line("the first violation needs only these steps:");
            }
            for (number, step) in (1..).zip(listed.to_string().split("; ")) {
                text.line(format_args!("  {number:>3}. {step}"));
            }
        }
        if report.violations > 0 && asked.steps.is_none() {
            text.field("reproduce", shrunk.as_ref().unwrap_or(life).command());
        }
        text
    })?;
    Ok(report)
}
