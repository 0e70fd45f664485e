//! Counts the work of two daemons. Unlike times, counts differ little between runs and machines.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::Run;
use crate::daemon::{Pair, Process};

/// The kernel's events, by the name of their figure. Datagrams that leave in one call are one packet.
const EVENTS: [(&str, &str); 4] = [
    ("system_calls", "raw_syscalls:sys_enter"),
    ("syncs", "syscalls:sys_enter_fdatasync"),
    ("packets", "net:net_dev_queue"),
    ("cpu_us", "task-clock"),
];

/// The time that `perf` gets to attach to every thread.
const ATTACH: Duration = Duration::from_millis(300);

/// Starts two daemons and runs `load`, which returns its number of messages. Returns the counts of
/// both daemons together for each message.
pub(crate) fn per_message(
    program: &Path,
    load: impl FnOnce(&Pair) -> Result<usize>,
) -> Result<Run> {
    let folder = TempDir::new()?;
    let path = |name| folder.path().join(name).display().to_string();
    let (source, library, counts) = (path("counter.c"), path("counter.so"), path("counts"));
    fs::write(&source, include_str!("allocations.c"))?;
    fs::write(&counts, [0; 16])?;
    let mut compiler = Command::new("cc");
    compiler.args(["-O2", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC"]);
    let compiled = compiler.args(["-o", &library, &source]).status();
    ensure!(compiled.context("cannot run cc: install it")?.success());

    let environment = [
        ("LD_PRELOAD", library),
        ("ALLOCATION_COUNTS", counts.clone()),
    ];
    let pair = Pair::with_environments(program, Ipv4Addr::LOCALHOST, &environment, &environment)?;
    let pids @ [sender, receiver] = [pair.sender.pid()?, pair.receiver.pid()?];
    let mut perf = Command::new("perf");
    perf.args([
        "stat",
        "-x,",
        "-o",
        &path("events"),
        "-p",
        &format!("{sender},{receiver}"),
    ]);
    perf.args(EVENTS.map(|(_, event)| format!("-e{event}")));
    let perf = perf.stdin(Stdio::null()).spawn();
    let mut perf = Process(perf.context("cannot run perf: install it")?);
    sleep(ATTACH);

    let before = totals(&counts, pids)?;
    let messages = load(&pair)? as f64;
    let mut run = totals(&counts, pids)?;
    run.iter_mut()
        .zip(before)
        .for_each(|(after, before)| after.1 -= before.1);
    kill_process(Pid::from_child(&perf.0), Signal::INT)?;
    perf.0.wait()?;
    let events = fs::read_to_string(path("events"))?;
    for (name, event) in EVENTS {
        let line = events.lines().find(|line| line.contains(event));
        let fields = line.and_then(|line| line.split_once(','));
        let (count, unit) = fields.context("perf counted nothing: run this as root")?;
        let scale = if unit.starts_with("msec") { 1e3 } else { 1.0 };
        run.push((name, count.parse::<f64>()? * scale));
    }
    Ok(run
        .into_iter()
        .map(|(name, count)| (name, count / messages))
        .collect())
}

fn totals(counts: &str, pids: [u32; 2]) -> Result<Run> {
    let counts = fs::read(counts)?;
    let counts = counts
        .as_chunks()
        .0
        .iter()
        .map(|count| u64::from_ne_bytes(*count) as f64);
    let allocated = ["allocations", "bytes_allocated"].into_iter().zip(counts);
    Ok(allocated
        .chain([("thread_switches", switches(pids)?)])
        .collect())
}

/// How often the threads of these processes have gone to sleep.
fn switches(pids: [u32; 2]) -> Result<f64> {
    let mut switches = 0.0;
    for pid in pids {
        for task in fs::read_dir(format!("/proc/{pid}/task"))? {
            let status = fs::read_to_string(task?.path().join("status")).unwrap_or_default();
            let mut lines = status.lines();
            let count = lines.find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
            switches += count.unwrap_or("0").trim().parse::<f64>()?;
        }
    }
    Ok(switches)
}
