//! Compares a lane with a bare data channel, using the same messages, library and window in one
//! run: `cargo bench -p overlane-benches --bench lanes`.
//!
//! Both ends are in this process, over UDP on loopback, with two workers. Runs come in pairs, one
//! per variant on a fresh connection, in alternating order. A run measures control round trips
//! alone, then full-speed data, then both together.
//!
//! Both variants share the connection settings and socket buffers. Each message is its own `Vec`,
//! and is consumed as soon as it arrives. The window is 16 messages and 256 KiB, granted by
//! quarters. Small messages are batched, up to 32 in 16 KiB.
//!
//! A lane differs in being one of four, with scheduling, queues and limits, and its links
//! (`overlane_link`) send a message's datagrams in one system call. Nothing is signed or
//! verified, because that cost belongs to messages, not to lanes.

#![allow(
    missing_docs,
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::cast_precision_loss,
    reason = "a measuring program stops by panicking"
)]

mod bare;
mod lane;
mod meter;
mod socket;
mod table;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clap::{Parser, ValueEnum};

use meter::{Figures, Meter};
use table::Pairs;

/// Sizes of messages, in bytes, that are measured.
const SIZES: [usize; 3] = [100, 1_024, 16_384];

/// The warm-up before measuring under load.
const WARM_UP: Duration = Duration::from_millis(300);

/// The pause between a control round trip and the next.
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug, Parser)]
#[command(
    about = "Measures lanes beside bare channels of the same library",
    after_help = "Example: cargo bench -p overlane-benches --bench lanes -- --size 1024 --runs 10"
)]
struct Args {
    /// Pairs of runs.
    #[arg(long, default_value_t = 10)]
    runs: usize,
    /// How long each of a run's three parts takes.
    #[arg(long, default_value_t = 1.0)]
    seconds: f64,
    /// Only messages of these sizes, in bytes.
    #[arg(long, value_name = "BYTES")]
    size: Vec<usize>,
    /// Only this side.
    #[arg(long, value_enum)]
    only: Option<Side>,
    /// Overrides the bare channel's window, in messages.
    #[arg(long, value_name = "MESSAGES")]
    bare_messages: Option<u64>,
    /// Overrides the bare channel's window, in KiB.
    #[arg(long, value_name = "KIB")]
    bare_kib: Option<u64>,
    /// Measure only the resident memory per idle link end, with this many links.
    #[arg(long, value_name = "LINKS")]
    idle: Option<usize>,
    /// A line a run.
    #[arg(long)]
    each: bool,
    /// Passed by cargo, and ignored.
    #[arg(long, hide = true)]
    bench: bool,
    #[arg(long, hide = true)]
    test: bool,
}

/// The transport under test.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Side {
    /// A channel of the library.
    Bare,
    /// A lane of a link.
    Lane,
}

/// Both ends of one connection. The [`Meter`] switches the data flow on and off.
#[async_trait]
pub(crate) trait Ends: Send + Sync {
    /// Sends a control message, which comes back.
    async fn ping(&self);

    /// Ends the connection, and waits until it is gone.
    async fn close(self: Box<Self>);
}

fn main() {
    let args = Args::parse();
    if args.test {
        return;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    if let Some(links) = args.idle {
        return runtime.block_on(lane::idle(links));
    }
    let mut most = bare::Most::default();
    most.messages = args.bare_messages.unwrap_or(most.messages);
    most.bytes = args.bare_kib.map_or(most.bytes, |kib| kib * 1_024);
    let sizes = if args.size.is_empty() {
        SIZES.to_vec()
    } else {
        args.size.clone()
    };
    table::head();
    for size in sizes {
        let mut pairs = Pairs::new(size);
        for run in 0..args.runs {
            let mut sides = [Side::Bare, Side::Lane];
            sides.rotate_left(run % 2);
            for side in sides {
                if args.only.is_none_or(|only| only == side) {
                    let figures = runtime.block_on(measure(side, size, args.seconds, most));
                    if args.each {
                        table::run(size, side, &figures);
                    }
                    pairs.add(side, figures);
                }
            }
        }
        pairs.show();
    }
}

async fn measure(side: Side, size: usize, seconds: f64, most: bare::Most) -> Figures {
    let part = Duration::from_secs_f64(seconds);
    let meter = Arc::new(Meter::new());
    let ends: Box<dyn Ends> = match side {
        Side::Bare => Box::new(bare::open(&meter, size, most).await),
        Side::Lane => Box::new(lane::open(&meter, size).await),
    };
    let idle = round_trips(ends.as_ref(), &meter, part).await;
    meter.send(true);
    tokio::time::sleep(WARM_UP).await;
    meter.begin();
    tokio::time::sleep(part).await;
    let alone = meter.so_far();
    let busy = round_trips(ends.as_ref(), &meter, part).await;
    let gaps = meter.end();
    meter.send(false);
    ends.close().await;
    Figures::new(&alone, gaps, idle, busy)
}

/// Measures the round trips of control messages, one at a time.
async fn round_trips(ends: &dyn Ends, meter: &Meter, part: Duration) -> Vec<Duration> {
    let until = tokio::time::Instant::now() + part;
    let mut took = Vec::new();
    while tokio::time::Instant::now() < until {
        tokio::time::sleep(PAUSE).await;
        ends.ping().await;
        took.push(meter.pong().await);
    }
    took
}
