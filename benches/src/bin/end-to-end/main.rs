//! Messages from one program to another through two real daemons, compared with NATS JetStream.
//!
//! The clients of both systems are minimal and blocking, so that they leave the cores to the servers.

mod backlog;
mod daemon;
mod http;
mod latency;
mod nats;
mod throughput;
mod window;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::{Parser, ValueEnum};
use serde_json::{Value, json};

use daemon::Pair;
use window::Load;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// Sustained rates over HTTP and from `send --lines` to `recv`
    Rates,
    /// One-way latency of a lone message
    Latency,
    /// Memory, start time and disk space with a million queued messages
    Backlog,
}

/// Measures delivery between two daemons with default settings. Needs `nats-server` on the PATH.
#[derive(Parser)]
#[command(
    after_help = "Example: end-to-end target/release/overlane --only rates --sizes 100 --seconds 5"
)]
struct Options {
    /// The overlane program
    program: PathBuf,
    /// An overlane program without queues, to compare the latency with
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// How long each rate is sustained
    #[arg(long, default_value_t = 30)]
    seconds: u64,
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

    fn compare(&self, name: &str, ours: f64, theirs: f64) {
        let figures = json!({ "overlane_per_s": ours as u64, "jetstream_per_s": theirs as u64, "ratio": rounded(ours / theirs) });
        self.print(name, figures);
    }
}

fn rounded(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

fn rates(options: &Options) -> Result<()> {
    eprintln!("Overlane seals, signs and fsyncs at both ends. JetStream does none of these.");
    let duration = Duration::from_secs(options.seconds);
    for &bytes in &options.sizes {
        let mut best = 0.0_f64;
        for &in_flight in &options.in_flight {
            let load = Load {
                bytes,
                in_flight,
                duration,
            };
            let ours = throughput::over_http(&Pair::start(&options.program)?, load)?;
            let theirs = nats::rate(load)?;
            best = best.max(theirs);
            options.compare(&format!("{bytes} B, {in_flight} in flight"), ours, theirs);
        }
        if options.sizes.first() == Some(&bytes) {
            let ours = throughput::over_pipes(&Pair::start(&options.program)?, bytes, duration)?;
            options.compare(&format!("{bytes} B, send --lines to recv"), ours, best);
        }
    }
    Ok(())
}

fn main() -> Result<()> {
    let options = Options::parse();
    let runs = |part| options.only.is_none_or(|only| only == part);
    if runs(Part::Rates) {
        rates(&options)?;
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
