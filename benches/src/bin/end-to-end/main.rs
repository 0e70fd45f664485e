//! Messages from one program to another through two real daemons, compared with NATS JetStream.
//!
//! The clients of both systems are minimal and blocking, so that they leave the cores to the servers.

mod backlog;
mod daemon;
mod http;
mod latency;
mod nats;
mod postgres;
mod singles;
mod throughput;
mod window;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Parser, ValueEnum};
use serde_json::{Map, Value, json};

use daemon::Pair;
use window::Load;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// Sustained rates over HTTP and from `send --lines` to `recv`
    Rates,
    /// Sealed transactions without the outbox, over the baseline's burst rate
    Singles,
    /// One-way latency of a lone message
    Latency,
    /// Memory, start time and disk space with a million queued messages
    Backlog,
    /// A node in PostgreSQL against bare SQL. Runs only if named, under `scripts/postgres run`
    Postgres,
}

/// Measures delivery between two daemons with default settings. Needs `nats-server` on the PATH.
#[derive(Parser)]
#[command(
    after_help = "Example: end-to-end target/release/overlane --only rates --sizes 100 --seconds 5"
)]
struct Options {
    /// The overlane program
    program: PathBuf,
    /// An overlane program without queues, to compare latency and single transactions with
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// How long each rate is sustained
    #[arg(long, default_value_t = 30)]
    seconds: u64,
    /// Runs of each rate; the median and the range are printed
    #[arg(long, default_value_t = NonZeroUsize::MIN)]
    runs: NonZeroUsize,
    /// Body sizes in bytes
    #[arg(long, value_delimiter = ',', default_value = "100,1024,16384")]
    sizes: Vec<usize>,
    /// Messages that are sent and not yet received
    #[arg(long, value_delimiter = ',', default_value = "1,64,4096")]
    in_flight: Vec<usize>,
    /// Run only one part
    #[arg(long)]
    only: Option<Part>,
    /// Print one JSON object per result
    #[arg(long)]
    json: bool,
}

impl Options {
    fn print(&self, name: &str, figures: Value) {
        if self.json {
            return println!("{}", json!({ "name": name, "figures": figures }));
        }
        let figures = figures.as_object().into_iter().flatten();
        let figures: Vec<_> = figures
            .map(|(key, value)| format!("{key} {value}"))
            .collect();
        println!("{name:<32} {}", figures.join(", "));
    }

    /// Runs `measure`, which returns our rate and theirs in turn, and prints both.
    fn compare(
        &self,
        name: &str,
        other: &str,
        mut measure: impl FnMut() -> Result<(f64, f64)>,
    ) -> Result<(Rate, Rate)> {
        let runs = (0..self.runs.get()).map(|_| measure());
        let (ours, theirs) = runs.collect::<Result<_>>()?;
        let (ours, theirs) = (Rate::of(ours), Rate::of(theirs));
        self.print_rates(name, ours, (other, theirs));
        Ok((ours, theirs))
    }

    fn print_rates(&self, name: &str, ours: Rate, (other, theirs): (&str, Rate)) {
        let mut figures = Map::new();
        for (system, rate) in [("overlane", ours), (other, theirs)] {
            figures.insert(format!("{system}_per_s"), json!(rate.median as u64));
            figures.insert(format!("{system}_range"), json!(rate.range));
        }
        figures.insert("ratio".into(), json!(rounded(ours.median / theirs.median)));
        self.print(name, figures.into());
    }
}

/// Messages per second over several runs.
#[derive(Clone, Copy, Default)]
struct Rate {
    median: f64,
    range: [u64; 2],
}

impl Rate {
    fn of(mut runs: Vec<f64>) -> Self {
        runs.sort_by(f64::total_cmp);
        let at = |index: usize| runs.get(index).copied().unwrap_or_default();
        Self {
            median: at(runs.len() / 2),
            range: [0, runs.len().saturating_sub(1)].map(|index| at(index) as u64),
        }
    }

    fn max(self, other: Self) -> Self {
        std::cmp::max_by(self, other, |a, b| a.median.total_cmp(&b.median))
    }
}

fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

fn rates(options: &Options) -> Result<()> {
    eprintln!("Overlane seals, signs and fsyncs at both ends. JetStream does none of these.");
    let duration = Duration::from_secs(options.seconds);
    let pair = || Pair::start(&options.program);
    for &bytes in &options.sizes {
        let (mut our_best, mut their_best) = (Rate::default(), Rate::default());
        for &in_flight in &options.in_flight {
            let load = Load {
                bytes,
                in_flight,
                duration,
            };
            let name = format!("{bytes} B, {in_flight} in flight");
            let (ours, theirs) = options.compare(&name, "jetstream", || {
                let ours = throughput::over_http(&pair()?, load)?;
                Ok((ours, nats::rate(load)?))
            })?;
            (our_best, their_best) = (our_best.max(ours), their_best.max(theirs));
        }
        let theirs = ("jetstream", their_best);
        if options.sizes.first() == Some(&bytes) {
            let run = |_| throughput::over_pipes(&pair()?, bytes, duration);
            let ours = Rate::of((0..options.runs.get()).map(run).collect::<Result<_>>()?);
            options.print_rates(&format!("{bytes} B, send --lines to recv"), ours, theirs);
            our_best = our_best.max(ours);
        }
        options.print_rates(&format!("{bytes} B, best over best"), our_best, theirs);
    }
    Ok(())
}

fn singles(options: &Options) -> Result<()> {
    let duration = Duration::from_secs(options.seconds);
    options.compare("single transactions", "baseline", || {
        let ours = singles::sustained(&Pair::start(&options.program)?, duration)?;
        let burst = |program: &PathBuf| singles::burst(&Pair::start(program)?);
        let theirs = options.baseline.as_ref().map(burst).transpose()?;
        Ok((ours, theirs.unwrap_or(f64::NAN)))
    })?;
    Ok(())
}

fn in_postgres(options: &Options) -> Result<()> {
    ensure!(
        std::env::var_os("TEST_POSTGRES_URL").is_some(),
        "TEST_POSTGRES_URL names no server: start this command with `scripts/postgres run`"
    );
    let duration = Duration::from_secs(options.seconds);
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
    if options.only == Some(Part::Postgres) {
        return in_postgres(&options);
    }
    if runs(Part::Rates) {
        rates(&options)?;
    }
    if runs(Part::Singles) {
        singles(&options)?;
    }
    if runs(Part::Latency) {
        options.print(
            "lone message, median",
            latency::measure(&options.program, options.baseline.as_deref())?,
        );
    }
    if runs(Part::Backlog) {
        let [outbox, queue] = backlog::measure(&mut Pair::start(&options.program)?)?;
        options.print("1,000,000 in the outbox", outbox);
        options.print("1,000,000 in the receive queue", queue);
    }
    Ok(())
}
