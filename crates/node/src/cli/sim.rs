//! `sim`: many nodes of this program in one process, on a virtual clock, network and disk.

mod life;

use std::io::{IsTerminal, Write};
use std::time::Instant;

use overlane_core::Fault as Whose;
use overlane_daemon::api::counted;
use overlane_sim::{
    Access, Broken, BrokenAccess, BrokenDelivery, BrokenLife, BrokenRetention, BrokenTurnover,
    Conditions, Deliveries, DeliveryCounts, Faults, GroupCounts, Internet, MailCounts, Minute,
    Nights, ReferenceCounts, Report, ShortRuns, Sim, SimConfig, SlowRelays, TinyLimits, Turnover,
};
use serde_json::{Value, json};

use super::args;
use super::output::{Done, Failure, Output, Text, span};

/// The number of violations printed per run. All are counted, and the JSON lists more.
const VIOLATIONS_SHOWN: usize = 5;

type BreakNights = fn(&mut Nights);

/// The defects that need `--holiday`.
const HOLIDAY_DEFECTS: [(&str, BreakNights); 5] = [
    ("chained-expiry", |nights| nights.has_chained_expiry = true),
    ("unchecked-copies", |nights| {
        nights.has_unchecked_copies = true
    }),
    ("evicting-servers", |nights| {
        nights.has_evicting_servers = true
    }),
    ("discarded-early-mail", |nights| {
        nights.has_discarded_early_mail = true
    }),
    ("hasty-expiry", |nights| nights.has_hasty_expiry = true),
];

/// A value of `--broken`.
#[derive(Debug, Clone, Copy)]
pub(super) enum Defect {
    Network(Broken),
    PlainChord,
    RingMailOnly,
    /// One of [`HOLIDAY_DEFECTS`].
    Holiday(&'static str, BreakNights),
    UntestedServers,
    Delivery(BrokenDelivery),
    Retention(BrokenRetention),
    Access(BrokenAccess),
    Turnover(BrokenTurnover),
    EagerRetransmission,
    HastyRuns,
    /// One that only a life shows.
    Life(BrokenLife),
}

impl std::str::FromStr for Defect {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        if name == "untested-servers" {
            return Ok(Self::UntestedServers);
        }
        if name == "ring-mail-only" {
            return Ok(Self::RingMailOnly);
        }
        if let Some(&(name, apply)) = HOLIDAY_DEFECTS.iter().find(|(known, _)| *known == name) {
            return Ok(Self::Holiday(name, apply));
        }
        if name == "plain-chord" {
            return Ok(Self::PlainChord);
        }
        if let Ok(broken) = name.parse() {
            return Ok(Self::Delivery(broken));
        }
        if let Ok(broken) = name.parse() {
            return Ok(Self::Retention(broken));
        }
        if let Ok(broken) = name.parse() {
            return Ok(Self::Access(broken));
        }
        if let Ok(broken) = name.parse() {
            return Ok(Self::Turnover(broken));
        }
        if name == "hasty-runs" {
            return Ok(Self::HastyRuns);
        }
        if let Ok(broken) = name.parse() {
            return Ok(Self::Life(broken));
        }
        if name == "eager-retransmission" {
            return Ok(Self::EagerRetransmission);
        }
        name.parse().map(Self::Network).map_err(|unknown| {
            let names: Vec<_> = BrokenDelivery::ALL.iter().map(|it| it.name()).collect();
            let tiny: Vec<_> = BrokenRetention::ALL.iter().map(|it| it.name()).collect();
            let access: Vec<_> = BrokenAccess::ALL.iter().map(|it| it.name()).collect();
            let (names, tiny, access) = (names.join(", "), tiny.join(", "), access.join(", "));
            let turnover: Vec<_> = BrokenTurnover::ALL
                .iter()
                .map(|broken| broken.name())
                .collect();
            let turnover = turnover.join(", ");
            let lives = Vec::from_iter(BrokenLife::ALL.iter().map(|broken| broken.name())).join(", ");
            let holiday = HOLIDAY_DEFECTS.map(|(name, _)| name).join(", ");
            format!(
                "{unknown}; with --slow-relays also eager-retransmission; with --life or --short-runs also hasty-runs; \
                 with --life also {lives}; \
                 with --deliveries also {names}; with --tiny-limits also {tiny}; \
                 with --access also {access}; with --turnover also {turnover}; \
                 with --nights also ring-mail-only; with --holiday also {holiday}; \
                 with --internet also plain-chord, untested-servers"
            )
        })
    }
}

/// Runs one simulation per seed, printing each simulated minute and each result.
pub(super) fn sim(asked: &args::Sim, output: &Output) -> Result<Done, Failure> {
    if asked.life {
        return life::sim(asked, output);
    }
    let seeds = asked.seed..asked.seed.saturating_add(asked.seeds.max(1));
    let began = Instant::now();
    let (mut runs, mut failed, mut violations) = (0_u64, Vec::new(), 0_u64);
    for seed in seeds {
        let config = SimConfig {
            nodes: asked.nodes,
            minutes: asked.minutes,
            seed,
            topology: asked.topology,
            faults: asked.faults.clone(),
            hostile: asked.hostile.clone(),
            messages_per_minute: asked.messages,
            mails_per_minute: asked.mails,
            groups: asked.groups,
            references_per_minute: asked.references,
            broken: match asked.broken {
                Some(Defect::Network(broken)) => Some(broken),
                _ => None,
            },
        };
        let report = run(config, asked, output)?;
        runs += 1;
        violations += report.violations;
        if report.violations > 0 {
            failed.push(seed);
        }
    }
    if asked.seeds > 1 {
        let took_s = began.elapsed().as_secs();
        let last = json!({"seeds": runs, "failed": failed, "violations": violations});
        output.answer(&last, |_| {
            let failed = failed.len();
            format!("{runs} seeds in {took_s} s: {failed} failed, {violations} violations")
        })?;
    }
    Ok(if violations == 0 { Done::Yes } else { Done::No })
}

fn run(config: SimConfig, asked: &args::Sim, output: &Output) -> Result<Report, Failure> {
    let many = asked.seeds > 1;
    let cannot = |error: String| Failure::new("cli/usage", Whose::Usage, error);
    let conditions = match &asked.conditions {
        Some(conditions) => conditions.clone(),
        None if asked.deliveries > 0 && asked.faults == Faults::all() => Conditions::all(),
        None => Conditions::none(),
    };
    let mut deliveries = Deliveries::new(asked.deliveries).with_conditions(&conditions);
    deliveries.fleet = asked.fleet;
    if let Some(Defect::Delivery(broken)) = asked.broken {
        deliveries.broken = Some(broken);
    }
    let mut tiny = asked.tiny_limits.then(TinyLimits::default);
    if let Some(Defect::Retention(broken)) = asked.broken {
        let off = || {
            cannot(format!(
                "{broken} only shows at the limits: add --tiny-limits"
            ))
        };
        tiny.as_mut().ok_or_else(off)?.broken = Some(broken);
    }
    let mut access = asked.access.then(Access::default);
    if let Some(Defect::Access(broken)) = asked.broken {
        let off = || {
            cannot(format!(
                "{broken} only shows in a private overlay: add --access"
            ))
        };
        access.as_mut().ok_or_else(off)?.broken = Some(broken);
    }
    let mut slow_relays = asked.slow_relays.then(SlowRelays::default);
    if let Some(Defect::EagerRetransmission) = asked.broken {
        let off = || {
            cannot("eager-retransmission only shows on slow lines: add --slow-relays".to_owned())
        };
        slow_relays.as_mut().ok_or_else(off)?.is_eager = true;
    }
    if let Some(Defect::Life(broken)) = asked.broken {
        let words = format!("{broken} only shows in a life: add --life");
        return Err(cannot(words));
    }
    let mut short_runs = asked.short_runs.then(ShortRuns::default);
    if let Some(Defect::HastyRuns) = asked.broken {
        let off = || cannot("hasty-runs only shows in short programs: add --short-runs".to_owned());
        short_runs.as_mut().ok_or_else(off)?.is_hasty = true;
    }
    let mut turnover = asked.turnover.then(Turnover::default);
    if let Some(turnover) = &mut turnover {
        turnover.starts = asked.starts;
    }
    if let Some(Defect::Turnover(broken)) = asked.broken {
        let off = || {
            cannot(format!(
                "{broken} only shows while members come and go: add --turnover"
            ))
        };
        turnover.as_mut().ok_or_else(off)?.broken = Some(broken);
    }
    let mut internet = asked.internet.then(Internet::default);
    if let Some(Defect::UntestedServers) = asked.broken {
        let off =
            || cannot("untested-servers only shows behind routers: add --internet".to_owned());
        internet.as_mut().ok_or_else(off)?.trusts_claims = true;
    }
    if let Some(Defect::PlainChord) = asked.broken {
        let off = || cannot("plain-chord only shows behind routers: add --internet".to_owned());
        internet.as_mut().ok_or_else(off)?.has_plain_chord = true;
    }
    let mut nights = asked.nights.then(Nights::default);
    if asked.nights && (config.mails_per_minute == 0 || config.nodes < 4) {
        return Err(cannot(
            "--nights needs mail and at least four nodes".to_owned(),
        ));
    }
    if let Some(Defect::RingMailOnly) = asked.broken {
        let off =
            || cannot("ring-mail-only only shows while laptops sleep: add --nights".to_owned());
        nights.as_mut().ok_or_else(off)?.has_ring_mail_only = true;
    }
    if let Some(nights) = &mut nights
        && asked.holiday
    {
        nights.has_holiday = true;
        if let Some(Defect::Holiday(_, apply)) = asked.broken {
            apply(nights);
        }
    } else if let Some(Defect::Holiday(..)) = asked.broken {
        return Err(cannot(
            "this defect only shows in a long absence: add --holiday".to_owned(),
        ));
    }
    let command = deliveries.command(&config)
        + internet.map_or("", Internet::flags)
        + nights.map_or("", Nights::flags)
        + (if asked.blackout { " --blackout" } else { "" })
        + slow_relays.map_or("", SlowRelays::flags)
        + short_runs.map_or("", ShortRuns::flags)
        + &tiny.map(|it| it.flags()).unwrap_or_default()
        + &access.map(|it| it.flags()).unwrap_or_default()
        + &turnover
            .map(|turnover| turnover.flags())
            .unwrap_or_default();
    let sim = match asked.trace {
        true => Sim::traced(config, |line| {
            let _ = writeln!(std::io::stderr().lock(), "{line}");
        }),
        false => Sim::new(config),
    };
    let sim = sim
        .map_err(|error| cannot(error.to_string()))?
        .with_deliveries(deliveries)
        .map_err(|error| cannot(error.to_string()))?;
    let sim = match tiny {
        Some(limits) => sim.with_tiny_limits(limits),
        None => sim,
    };
    let sim = internet.into_iter().fold(sim, Sim::with_internet);
    let sim = nights.into_iter().fold(sim, Sim::with_nights);
    let sim = slow_relays.into_iter().fold(sim, Sim::with_slow_relays);
    let sim = short_runs
        .into_iter()
        .try_fold(sim, Sim::with_short_runs)
        .map_err(|error| cannot(error.to_string()))?;
    let sim = if asked.blackout {
        sim.with_blackout()
    } else {
        sim
    };
    let sim = match access {
        Some(access) => sim
            .with_access(access)
            .map_err(|it| cannot(it.to_string()))?,
        None => sim,
    };
    let sim = match turnover {
        Some(turnover) => sim
            .with_turnover(turnover)
            .map_err(|error| cannot(error.to_string()))?,
        None => sim,
    };
    let began = Instant::now();
    let progress = Progress::new(output, many);
    // An output error is reported at the end, so that the run still reaches its result.
    let mut shown = Ok(());
    let (report, delivery) = sim.run_with_delivery_counts(|minute| {
        progress.show(minute);
        if !many && shown.is_ok() {
            shown = output.answer(&minute_json(minute), |_| minute_line(minute));
        }
    });
    progress.clear();
    shown?;
    let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    output.answer(&report_json(&report, &delivery, &command), |json| {
        report_lines(&report, json, &command, took_ms, !many, output.verbose)
    })?;
    Ok(report)
}

/// Shows a run's progress on a terminal.
struct Progress {
    shown: bool,
}

impl Progress {
    fn new(output: &Output, many: bool) -> Self {
        let terminal = std::io::stderr().is_terminal();
        Self {
            shown: many && !output.json && terminal,
        }
    }

    fn show(&self, minute: &Minute) {
        if self.shown {
            let (seed, at) = (minute.seed, minute.minute);
            let _ = write!(std::io::stderr().lock(), "\rseed {seed}: minute {at} ");
        }
    }

    fn clear(&self) {
        if self.shown {
            let _ = write!(std::io::stderr().lock(), "\r\x1b[K");
        }
    }
}

fn minute_json(minute: &Minute) -> Value {
    let counts = &minute.counts;
    json!({
        "minute": minute.minute,
        "phase": minute.phase.name(),
        "nodes_up": minute.nodes_up,
        "links": minute.links,
        "signed": counts.signed,
        "dispatched": counts.dispatched,
        "refused": counts.refused.values().sum::<u64>(),
        "starts": counts.starts,
        "power_cuts": counts.power_cuts,
        "partitions": counts.partitions,
        "mails_held": counts.mail.held,
        "mails_taken": counts.mail.taken,
        "posts": counts.groups.posts,
        "violations": minute.violations,
    })
}

fn minute_line(minute: &Minute) -> String {
    let Minute {
        minute: at,
        phase,
        nodes_up,
        links,
        counts,
        violations,
        ..
    } = minute;
    let refused: u64 = counts.refused.values().sum();
    format!(
        "minute {at:>4}  {:<8} {nodes_up:>4} nodes up, {:>5} links; total {:>7} sent, {:>7} delivered, \
         {refused:>5} refused, {:>4} starts, {:>4} power cuts, {violations} violations",
        phase.name(),
        links / 2,
        counts.signed,
        counts.dispatched,
        counts.starts,
        counts.power_cuts,
    )
}

fn report_json(report: &Report, delivery: &DeliveryCounts, command: &str) -> Value {
    let counts = &report.counts;
    let first = report.first.iter().map(|violation| {
        json!({"law": violation.law, "at_ms": violation.at_ms, "words": violation.words})
    });
    json!({
        "seed": report.config.seed,
        "nodes": report.config.nodes,
        "minutes": report.config.minutes,
        "topology": report.config.topology.name(),
        "faults": report.config.faults.to_string(),
        "hostile": report.config.hostile.to_string(),
        "simulated_ms": report.simulated_ms,
        "healed_after_ms": report.healed_after_ms,
        "signed": counts.signed,
        "dispatched": counts.dispatched,
        "offered_again": counts.offered_again,
        "forwarded": counts.forwarded,
        "unreachable": counts.unreachable,
        "sent_in_place": counts.sent_in_place,
        "offers_answered": counts.offers_answered,
        "offers_failed": counts.offers_failed,
        "cut": counts.cut,
        "hostile_acts": counts.hostile_acts,
        "rings_checked": counts.rings_checked,
        "refused": counts.refused,
        "sends_refused": counts.sends_refused,
        "starts": counts.starts,
        "stops": counts.stops,
        "kills": counts.kills,
        "power_cuts": counts.power_cuts,
        "stores_failed": counts.stores_failed,
        "links_up": counts.links_up,
        "links_down": counts.links_down,
        "partitions": counts.partitions,
        "clocks_set": counts.clocks_set,
        "mail": mail_json(&counts.mail),
        "groups": groups_json(&counts.groups),
        "references": references_json(&counts.references),
        "deliveries": deliveries_json(delivery),
        "steps": report.steps,
        "trace": report.trace,
        "by_law": report.by_law,
        "first": first.collect::<Vec<_>>(),
        "command": command,
        "violations": report.violations,
    })
}

fn deliveries_json(counts: &DeliveryCounts) -> Value {
    json!({
        "accepted": counts.accepted,
        "ended": counts.ended,
        "refused": counts.refused,
        "deduplicated": counts.deduplicated,
        "redelivered": counts.redelivered,
        "mailed": counts.mailed,
        "interrupted_commits": counts.interrupted_commits,
        "conditions": counts.conditions,
        "fleet": counts.fleet,
    })
}

fn mail_json(mail: &MailCounts) -> Value {
    json!({
        "sent": mail.sent,
        "delivered": mail.delivered,
        "held": mail.held,
        "not_held": mail.not_held,
        "waited": mail.waited,
        "taken": mail.taken,
        "left_alone": mail.left_alone,
        "let_go": mail.let_go,
        "handed_on": mail.handed_on,
        "lost": mail.lost,
        "dropped": mail.dropped,
        "brought": mail.brought,
        "refused": mail.refused,
    })
}

fn groups_json(groups: &GroupCounts) -> Value {
    json!({
        "groups": groups.groups,
        "joined": groups.joined,
        "removed": groups.removed,
        "posts": groups.posts,
        "came": groups.came,
        "caught_up": groups.caught_up,
        "lies": groups.lies,
        "not_taken": groups.not_taken,
        "posts_refused": groups.posts_refused,
        "refused": groups.refused,
    })
}

fn references_json(references: &ReferenceCounts) -> Value {
    json!({
        "shared": references.shared,
        "fetched": references.fetched,
        "calls": references.calls,
        "served": references.served,
        "answered": references.answered,
        "heard_back": references.heard_back,
        "let_go": references.let_go,
        "taken_back": references.taken_back,
        "heard": references.heard,
        "broken": references.broken,
        "ended": references.ended,
        "refused": references.refused,
    })
}

/// The result of one run, then its totals; `--verbose` adds every counter of `json`.
fn report_lines(
    report: &Report,
    json: &Value,
    command: &str,
    took_ms: u64,
    totals: bool,
    verbose: bool,
) -> Text {
    let (counts, seed) = (&report.counts, report.config.seed);
    let result = if report.violations == 0 {
        "passed"
    } else {
        "FAILED"
    };
    let recovery = report.healed_after_ms.map_or_else(
        || "did not recover".to_owned(),
        |ms| format!("recovered after {}", span(ms)),
    );
    let mut text = Text::new(format_args!(
        "seed {seed} {result}: {}; {} simulated in {}; {recovery}; trace {}",
        counted(report.violations, "violation"),
        span(report.simulated_ms),
        span(took_ms),
        report.trace,
    ));
    for violation in report.first.iter().take(VIOLATIONS_SHOWN) {
        let (at_ms, invariant, words) = (violation.at_ms, violation.law, &violation.words);
        text.field(
            "violated",
            format_args!("\"{invariant}\" at {at_ms} ms: {words}"),
        );
    }
    if report.violations > 0 {
        text.field("reproduce", command);
    }
    if totals {
        let (mail, groups, references) = (&counts.mail, &counts.groups, &counts.references);
        text.field(
            "messages",
            format_args!(
                "{} sent, {} delivered, {} replayed, {} forwarded",
                counts.signed, counts.dispatched, counts.offered_again, counts.forwarded
            ),
        );
        text.field(
            "mail",
            format_args!(
                "{} sent, {} held, {} collected",
                mail.sent, mail.held, mail.taken
            ),
        );
        text.field(
            "groups",
            format_args!(
                "{} posted, {} joined, {} removed",
                groups.posts, groups.joined, groups.removed
            ),
        );
        text.field(
            "references",
            format_args!(
                "{} shared, {} fetched, {} revoked",
                references.shared, references.fetched, references.taken_back
            ),
        );
        text.field("faults", format_args!("kills {}, power cuts {}, store failures {}, partitions {}, clock jumps {}, attacks {}", counts.kills, counts.power_cuts, counts.stores_failed, counts.partitions, counts.clocks_set, counts.hostile_acts));
    }
    if verbose {
        list_counters("", json, &mut text);
    }
    text
}

/// Adds each number in `value` that is not zero, under its dotted path.
fn list_counters(path: &str, value: &Value, text: &mut Text) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                list_counters(
                    format!("{path}.{name}").trim_start_matches('.'),
                    value,
                    text,
                );
            }
        }
        Value::Number(number) if number.as_u64() != Some(0) => {
            text.line(format_args!("  {path:<52} {number:>10}"));
        }
        _ => {}
    }
}
