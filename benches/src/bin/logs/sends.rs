//! Sends with durable acknowledgements: each in a transaction of its own, and 64 in flight.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use overlane_logs::{Frame, Logs};
use overlane_storage_native::LogsStore;

use crate::Args;
use crate::rules::{LOG, Open, envelope, peer};

const IN_FLIGHT: u64 = 64;
/// The length of a turn. The two modes alternate because a disk's speed varies over seconds.
const TURN: u64 = 50;
/// Enough for recent names to be filed several times, which is part of the cost.
const TURNS: u64 = 16;
const BEFORE: u64 = 20_000;

pub(crate) fn measure(args: &Args) -> Result<()> {
    let dir = args.dir.join("sends");
    if dir.exists() {
        std::fs::remove_dir_all(&dir)?;
    }
    let mut logs = Logs::open(LogsStore::open(&dir)?, Open)?;
    let mut next = 0;
    let mut send = |logs: &mut Logs<LogsStore, Open>, count: u64| -> Result<()> {
        for _ in 0..count {
            let envelope = envelope(next, args.envelope_bytes);
            let envelope = envelope.as_slice();
            let frame = Frame::Send { log: LOG, envelope }.to_bytes();
            // Advance a minute per frame, so that no rate limit applies.
            logs.handle_frame(peer(), &frame, next * 60_000)?;
            next += 1;
        }
        logs.flush(next * 60_000)?;
        let mut acknowledged = 0;
        while let Some(transmit) = logs.poll_transmit()? {
            let frame = Frame::from_bytes(&transmit.frame)?;
            acknowledged += u64::from(matches!(frame, Frame::SendAck { .. }));
        }
        ensure!(
            acknowledged == count,
            "{acknowledged} of {count} acknowledged"
        );
        Ok(())
    };
    for _ in 0..BEFORE / 1_000 {
        send(&mut logs, 1_000)?;
    }
    println!("sends of {} bytes, after {BEFORE}:", args.envelope_bytes);
    let mut kinds = [(1, Duration::ZERO), (IN_FLIGHT, Duration::ZERO)];
    for _ in 0..TURNS {
        for (in_flight, took) in &mut kinds {
            let started = Instant::now();
            for _ in 0..TURN {
                send(&mut logs, *in_flight)?;
            }
            *took += started.elapsed();
        }
    }
    let [one, many] = kinds.map(|(each, took)| (TURNS * TURN * each) as f64 / took.as_secs_f64());
    println!("  one transaction each: {one:.0}/s");
    let times = many / one;
    println!("  {IN_FLIGHT} in flight, a flush a batch: {many:.0}/s, {times:.1} times as many");
    println!("  transactions: {}", logs.counters().flushes);
    Ok(())
}
