//! Runs the workloads and faults that the flags select.

use std::io::{self, IsTerminal, Write};
use std::time::Instant;

use overlane_sim::{
    Access, BrokenLife, Conditions, Deliveries, Faults, Internet, Report, ShortRuns, Sim,
    SimConfig, SlowRelays, TinyLimits, Turnover,
};
use serde_json::json;

use crate::Failure;
use crate::args::Args;
use crate::defect::Defect;
use crate::output::{self, Text};
use crate::report::{minute_json, minute_line, report_json, report_lines};

/// Runs one simulation per seed, and returns whether all have passed.
pub(crate) fn sweep(args: &Args) -> Result<bool, Failure> {
    if let Some(defect) = args.broken
        && let Some(flag) = defect.missing_flag(args)
    {
        return Err(Failure::Usage(format!(
            "{} only shows with {flag}",
            defect.name()
        )));
    }
    let began = Instant::now();
    let mut failed = Vec::new();
    let mut violations = 0;
    for seed in args.seed_range() {
        let report = run(seed, args)?;
        violations += report.violations;
        failed.extend((report.violations > 0).then_some(seed));
    }
    if args.seeds > 1 {
        let runs = args.seed_range().count();
        let json = json!({"seeds": runs, "failed": failed, "violations": violations});
        let text = Text::new(format_args!(
            "{runs} seeds in {} s: {} failed, {}",
            began.elapsed().as_secs(),
            failed.len(),
            output::violations(violations)
        ));
        output::print(args, &json, &text)?;
    }
    Ok(violations == 0)
}

/// Prints each simulated minute of a single run, and the result of every run.
fn run(seed: u64, args: &Args) -> Result<Report, Failure> {
    let Scenario { sim, command } = Scenario::new(seed, args)?;
    let is_sweep = args.seeds > 1;
    let shows_progress = is_sweep && !args.json && io::stderr().is_terminal();
    let began = Instant::now();
    // An output error is reported at the end, so that the run still reaches its result.
    let mut shown = Ok(());
    let (report, delivery) = sim.run_with_delivery_counts(|minute| {
        if shows_progress {
            let _ = write!(io::stderr(), "\rseed {seed}: minute {} ", minute.minute);
        }
        if !is_sweep && shown.is_ok() {
            shown = output::print(args, &minute_json(minute), &Text::new(minute_line(minute)));
        }
    });
    if shows_progress {
        let _ = write!(io::stderr(), "\r\x1b[K");
    }
    shown?;
    let json = report_json(&report, &delivery, &command);
    let text = report_lines(&report, &json, &command, began.elapsed(), args);
    output::print(args, &json, &text)?;
    Ok(report)
}

/// A simulation, and the command that repeats it.
struct Scenario {
    sim: Sim<'static>,
    command: String,
}

impl Scenario {
    fn new(seed: u64, args: &Args) -> Result<Self, Failure> {
        let Self {
            mut sim,
            mut command,
        } = Self::of_workloads(seed, args)?;
        // Each scenario draws from the seed, so their order is part of the trace.
        if args.tiny_limits {
            let mut limits = TinyLimits::default();
            if let Some(Defect::Retention(broken)) = args.broken {
                limits.broken = Some(broken);
            }
            command += &limits.flags();
            sim = sim.with_tiny_limits(limits);
        }
        if args.internet {
            let mut internet = Internet::default();
            internet.has_plain_chord = args.broken == Some(Defect::PlainChord);
            internet.trusts_claims = args.broken == Some(Defect::UntestedServers);
            command += internet.flags();
            sim = sim.with_internet(internet);
        }
        if args.private {
            command += " --private";
            sim = sim.with_private_overlay();
        }
        if args.slow_relays {
            let mut slow_relays = SlowRelays::default();
            slow_relays.is_eager = args.broken == Some(Defect::EagerRetransmission);
            command += slow_relays.flags();
            sim = sim.with_slow_relays(slow_relays);
        }
        if args.short_runs {
            let mut short_runs = ShortRuns::default();
            short_runs.is_hasty = args.broken == Some(Defect::Life(BrokenLife::HastyRuns));
            command += short_runs.flags();
            sim = sim.with_short_runs(short_runs).map_err(Failure::usage)?;
        }
        if args.blackout {
            command += " --blackout";
            sim = sim.with_blackout();
        }
        if args.access {
            let mut access = Access::default();
            if let Some(Defect::Access(broken)) = args.broken {
                access.broken = Some(broken);
            }
            command += &access.flags();
            sim = sim.with_access(access).map_err(Failure::usage)?;
        }
        if args.turnover {
            let mut turnover = Turnover::default();
            turnover.starts = args.starts;
            if let Some(Defect::Turnover(broken)) = args.broken {
                turnover.broken = Some(broken);
            }
            command += &turnover.flags();
            sim = sim.with_turnover(turnover).map_err(Failure::usage)?;
        }
        Ok(Self { sim, command })
    }

    fn of_workloads(seed: u64, args: &Args) -> Result<Self, Failure> {
        let config = SimConfig {
            nodes: args.nodes,
            minutes: args.minutes,
            seed,
            topology: args.topology,
            faults: args.faults.clone(),
            hostile: args.hostile.clone(),
            messages_per_minute: args.messages,
            mails_per_minute: args.mails,
            groups: args.groups,
            references_per_minute: args.references,
            broken: match args.broken {
                Some(Defect::Network(broken)) => Some(broken),
                _ => None,
            },
        };
        let conditions = match &args.conditions {
            Some(conditions) => conditions.clone(),
            None if args.deliveries > 0 && args.faults == Faults::all() => Conditions::all(),
            None => Conditions::none(),
        };
        let mut deliveries = Deliveries::new(args.deliveries).with_conditions(&conditions);
        deliveries.fleet = args.fleet;
        if let Some(Defect::Delivery(broken)) = args.broken {
            deliveries.broken = Some(broken);
        }
        let command = deliveries.command(&config);
        let sim = if args.trace {
            Sim::traced(config, output::notice)
        } else {
            Sim::new(config)
        };
        let sim = sim.map_err(Failure::usage)?;
        let sim = sim.with_deliveries(deliveries).map_err(Failure::usage)?;
        Ok(Self { sim, command })
    }
}
