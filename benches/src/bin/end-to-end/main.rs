//! Messages from one program to another through two real daemons, compared with Valkey or Redis and
//! with NATS JetStream, and from a fleet of leaves to one daemon.

mod backlog;
mod counts;
mod daemon;
mod fleet;
mod http;
mod load;
mod lone;
mod pipes;
mod postgres;
mod window;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::{Parser, ValueEnum};
use serde_json::{Value, json};

use daemon::Pair;
use window::{Encoding, Row};

const ROWS: [Row; 6] = [
    row(1, 100, false),
    row(64, 100, false),
    row(64, 100, true),
    row(4_096, 100, true),
    row(4_096, 1_024, true),
    row(256, 16_384, true),
];

const fn row(in_flight: usize, bytes: usize, batches: bool) -> Row {
    Row {
        in_flight,
        bytes,
        batches,
    }
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// Rates and latencies with a fixed number of messages in flight
    Window,
    /// The rate and latency of live messages with one in flight, against core NATS
    Live,
    /// Allocations, system calls, thread switches, packets and CPU time for each message of those rows
    Counts,
    /// The rate from `send --lines` to `recv`, with and without `--json`
    Pipes,
    /// The admissions that `overlane bench` measures
    Admissions,
    /// The latency and the counts of one message between idle daemons
    Lone,
    /// Memory, start time and disk space with a million queued messages
    Backlog,
    /// A node in PostgreSQL against bare SQL. Runs only if named, under `scripts/postgres run`
    Postgres,
    /// One collector and its leaves, with restarts. Runs only if named, and takes minutes
    Fleet,
}

/// Measures delivery between two daemons with default settings. Needs `valkey-server` or
/// `redis-server`, `nats-server` and `perf` on the PATH, and root for the counts.
#[derive(Parser)]
#[command(after_help = "Example: end-to-end target/release/overlane --only window --rows 1,4")]
struct Options {
    /// The overlane program
    program: PathBuf,
    /// Another overlane program to compare with. Version 0.2.0 needs `--encoding text`
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// How long each rate is sustained
    #[arg(long, default_value_t = 2)]
    seconds: u64,
    /// Runs of each rate; the median and the range are printed
    #[arg(long, default_value = "3")]
    runs: NonZeroUsize,
    /// The window's rows: 1 in flight; 64 in single requests; 64, 4,096, 4,096 of 1 KiB and 256 of 16 KiB in batches
    #[arg(long, value_delimiter = ',', default_value = "1,2,3,4,5,6")]
    rows: Vec<usize>,
    /// The form of the window's batches
    #[arg(long, default_value = "cbor")]
    encoding: Encoding,
    /// Leave out the other systems, as for a profile
    #[arg(long)]
    alone: bool,
    /// The size of the fleet, which is compared with one of a tenth of that
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u16).range(10..))]
    leaves: u16,
    /// Set `links.metered` on the fleet's leaves
    #[arg(long)]
    metered: bool,
    /// The daemons' address for rates and fleets. Except on loopback, links have loss recovery, and a collector limits
    /// the address as it does a NAT's
    #[arg(long, default_value_t = Ipv4Addr::LOCALHOST)]
    host: Ipv4Addr,
    /// How long the fleet idles. Its slowest timer has a period of a minute
    #[arg(long, default_value_t = 60)]
    idle_seconds: u64,
    /// Run only one part
    #[arg(long)]
    only: Option<Part>,
    /// Print one JSON object per result
    #[arg(long)]
    json: bool,
}

/// The figures of one run, by name.
type Run = Vec<(&'static str, f64)>;

impl Options {
    fn duration(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    fn pair(&self, program: &Path) -> Result<Pair> {
        Pair::with_environments(program, self.host, &[], &[])
    }

    fn print(&self, name: &str, figures: Value) {
        if self.json {
            return println!("{}", json!({ "name": name, "figures": figures }));
        }
        println!("{name}");
        for (key, value) in figures.as_object().into_iter().flatten() {
            println!("  {key:<18} {value}");
        }
    }

    /// Prints each figure as its median, lowest and highest value. The systems take turns within a
    /// run, so that each ratio compares them at about the same speed of the machine.
    fn repeat(&self, name: &str, mut measure: impl FnMut() -> Result<Run>) -> Result<()> {
        let mut figures = BTreeMap::<_, Vec<f64>>::new();
        for _ in 0..self.runs.get() {
            for (key, value) in measure()? {
                figures.entry(key).or_default().push(rounded(value));
            }
        }
        let spreads = figures.into_iter().map(|(key, mut values)| {
            values.sort_by(f64::total_cmp);
            let spread = [values.get(values.len() / 2), values.first(), values.last()];
            (key.to_owned(), json!(spread))
        });
        self.print(name, Value::Object(spreads.collect()));
        Ok(())
    }
}

fn rounded(value: f64) -> f64 {
    match value < 1_000.0 {
        true => (value * 100.0).round() / 100.0,
        false => value.round(),
    }
}

fn window_run(options: &Options, row: Row) -> Result<Run> {
    let duration = options.duration();
    let overlane = |program: &Path, encoding| {
        window::overlane(&options.pair(program)?, row, duration, encoding)
    };
    let ours = overlane(&options.program, options.encoding)?;
    let mut run = vec![
        ("overlane_per_s", ours.per_s),
        ("overlane_ms", ours.median_ms),
    ];
    let mut add = |[rate, latency, ratio]: [&'static str; 3], theirs: window::Figures| {
        run.extend([
            (rate, theirs.per_s),
            (latency, theirs.median_ms),
            (ratio, ours.per_s / theirs.per_s),
        ]);
    };
    if !options.alone {
        let redis = window::redis(row, duration)?;
        add(["redis_per_s", "redis_ms", "over_redis"], redis);
        add(
            ["floor_per_s", "floor_ms", "over_floor"],
            window::floor(row, duration)?,
        );
        let jetstream = window::jetstream(row, duration)?;
        add(
            ["jetstream_per_s", "jetstream_ms", "over_jetstream"],
            jetstream,
        );
    }
    if let Some(baseline) = &options.baseline {
        let baseline = overlane(baseline, options.encoding)?;
        add(["baseline_per_s", "baseline_ms", "over_baseline"], baseline);
    }
    Ok(run)
}

fn live_run(options: &Options) -> Result<Run> {
    let one = row(1, 100, false);
    let ours = window::live(&options.pair(&options.program)?, one, options.duration())?;
    let mut run = vec![
        ("overlane_per_s", ours.per_s),
        ("overlane_ms", ours.median_ms),
    ];
    if !options.alone {
        let theirs = window::core_nats(one, options.duration())?;
        run.extend([
            ("nats_per_s", theirs.per_s),
            ("nats_ms", theirs.median_ms),
            ("over_nats", ours.per_s / theirs.per_s),
        ]);
    }
    Ok(run)
}

fn counts_run(options: &Options, row: Row) -> Result<Run> {
    counts::per_message(&options.program, |pair| {
        Ok(window::overlane(pair, row, options.duration(), options.encoding)?.messages)
    })
}

fn each_row(options: &Options, measure: fn(&Options, Row) -> Result<Run>) -> Result<()> {
    for number in &options.rows {
        let row = ROWS.get(number.wrapping_sub(1));
        let row = *row.context("the rows are numbered from 1 to 6")?;
        let client = if row.batches {
            "batches"
        } else {
            "a request each"
        };
        let name = format!("{} in flight, {} B, {client}", row.in_flight, row.bytes);
        options.repeat(&name, || measure(options, row))?;
    }
    Ok(())
}

fn admissions_run(options: &Options) -> Result<Run> {
    let rate = |program: &Path| -> Result<f64> {
        let (home, time) = (tempfile::tempdir()?, format!("{}s", options.seconds));
        let mut bench = Command::new(program);
        bench.arg("--home").arg(home.path()).arg("bench");
        bench.args(["--json", "--time", &time, "--dir"]);
        let output = bench.arg(home.path()).output()?;
        ensure!(output.status.success(), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout)?;
        let rate = report.pointer("/admissions/per_second");
        rate.and_then(Value::as_f64).context("no rate is reported")
    };
    with_baseline(options, rate)
}

fn with_baseline(options: &Options, rate: impl Fn(&Path) -> Result<f64>) -> Result<Run> {
    let ours = rate(&options.program)?;
    let mut run = vec![("overlane_per_s", ours)];
    if let Some(theirs) = options.baseline.as_deref().map(rate).transpose()? {
        run.extend([("baseline_per_s", theirs), ("over_baseline", ours / theirs)]);
    }
    Ok(run)
}

fn in_postgres(options: &Options) -> Result<()> {
    ensure!(
        std::env::var_os("TEST_POSTGRES_URL").is_some(),
        "TEST_POSTGRES_URL names no server: start this command with `scripts/postgres run`"
    );
    let duration = options.duration();
    for _ in 0..options.runs.get() {
        options.print("replay commits, 512 in flight", postgres::replay(duration)?);
        let delivered = postgres::end_to_end(&options.program, duration)?;
        options.print("100 B into PostgreSQL", delivered);
    }
    Ok(())
}

fn main() -> Result<()> {
    let options = Options::parse();
    let runs = |part| options.only.is_none_or(|only| only == part);
    let pair = || options.pair(&options.program);
    if options.baseline.is_some() && options.host.is_loopback() {
        eprintln!(
            "warning: loopback hides the cost of loss recovery; compare builds with --host ADDRESS"
        );
    }
    if options.only == Some(Part::Postgres) {
        return in_postgres(&options);
    }
    if options.only == Some(Part::Fleet) {
        return fleet::measure(&options);
    }
    if runs(Part::Window) {
        each_row(&options, window_run)?;
    }
    if runs(Part::Live) {
        options.repeat("1 in flight, 100 B, live", || live_run(&options))?;
    }
    if runs(Part::Counts) {
        each_row(&options, counts_run)?;
    }
    if runs(Part::Pipes) {
        for recv in [&["recv"][..], &["recv", "--json"]] {
            let name = format!("100 B, send --lines to {}", recv.join(" "));
            let rate = |program: &Path| {
                pipes::rate(&options.pair(program)?, recv, 100, options.duration())
            };
            options.repeat(&name, || with_baseline(&options, rate))?;
        }
    }
    if runs(Part::Admissions) {
        options.repeat("overlane bench, admissions", || admissions_run(&options))?;
    }
    if runs(Part::Lone) {
        options.repeat("a lone message", || lone::measure(&options.program))?;
        let median_ms = lone::round_trip_ms(&pair()?)?;
        options.print("a request and its reply", json!({ "median_ms": median_ms }));
        if let Some(baseline) = &options.baseline {
            options.repeat("a lone message, baseline", || lone::measure(baseline))?;
        }
    }
    if runs(Part::Backlog) {
        let [outbox, queue] = backlog::measure(&mut pair()?)?;
        options.print("1,000,000 in the outbox", outbox);
        options.print("1,000,000 in the receive queue", queue);
    }
    Ok(())
}
