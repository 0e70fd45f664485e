//! `--life`: runs lives, shrinks those that fail, and counts what a sweep has checked.

use std::time::Instant;

use overlane_sim::{BrokenLife, Coverage, Life, Report};
use serde_json::json;

use crate::Failure;
use crate::args::Args;
use crate::defect::Defect;
use crate::output::{self, Text, VIOLATIONS_SHOWN};

/// Runs one life per seed, and returns whether the sweep has passed.
pub(crate) fn sweep(args: &Args) -> Result<bool, Failure> {
    let broken = args.broken.map(defect_of).transpose()?;
    let began = Instant::now();
    let mut coverage = Coverage::default();
    let mut failed = Vec::new();
    let mut violations = 0;
    let seeds = args.seed_range();
    let runs = seeds.end - seeds.start;
    for seed in seeds {
        let life = args.steps.clone().unwrap_or_else(|| Life::draw(seed));
        let life = broken.into_iter().fold(life, Life::with_broken);
        // Steps that the user has given are not shrunk, so that a reproduction takes one run. Shrinking takes hundreds,
        // so a sweep does it only once.
        let shrinks = args.steps.is_none() && failed.is_empty();
        let report = run(&life, args, shrinks, &mut coverage)?;
        violations += report.violations;
        failed.extend((report.violations > 0).then_some(seed));
    }
    let is_sweep = runs >= Coverage::SWEEP_LIVES_MIN;
    let unreached = coverage.unreached();
    if args.seeds > 1 {
        let last = json!({
            "seeds": runs,
            "failed": failed,
            "violations": violations,
            "promises": coverage.promises,
            "calls": coverage.calls,
            "unreached": unreached,
        });
        let mut text = Text::new(format_args!(
            "{runs} lives in {} s: {} failed, {}",
            began.elapsed().as_secs(),
            failed.len(),
            output::violations(violations)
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
        output::print(args, &last, &text)?;
    }
    Ok(violations == 0 && (!is_sweep || unreached.is_empty()))
}

fn defect_of(defect: Defect) -> Result<BrokenLife, Failure> {
    let Defect::Life(broken) = defect else {
        let names = Vec::from_iter(BrokenLife::ALL.iter().map(|broken| broken.name()));
        return Err(Failure::Usage(format!(
            "with --life, --broken takes one of {}",
            names.join(", ")
        )));
    };
    Ok(broken)
}

fn run(
    life: &Life,
    args: &Args,
    shrinks: bool,
    coverage: &mut Coverage,
) -> Result<Report, Failure> {
    let began = Instant::now();
    let result = if args.trace {
        life.run_traced(output::notice)
    } else {
        life.run()
    };
    let took = began.elapsed();
    coverage.add(&result.coverage);
    let report = result.report;
    let seed = report.config.seed;
    let shrunk = report.first.first().filter(|_| shrinks).map(|first| {
        if !args.json {
            output::notice(&format!(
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
    let mut text = Text::new(output::verdict(&report, took));
    for violation in report.first.iter().take(VIOLATIONS_SHOWN) {
        text.field(
            "violated",
            format_args!("\"{}\" {}", violation.law, violation.words),
        );
    }
    if let Some(listed) = shrunk.as_ref().or((args.seeds <= 1).then_some(life)) {
        if shrunk.is_some() {
            text.line("the first violation needs only these steps:");
        }
        for (number, step) in (1..).zip(listed.to_string().split("; ")) {
            text.line(format_args!("  {number:>3}. {step}"));
        }
    }
    if report.violations > 0 && args.steps.is_none() {
        text.field("reproduce", shrunk.as_ref().unwrap_or(life).command());
    }
    output::print(args, &json, &text)?;
    Ok(report)
}
