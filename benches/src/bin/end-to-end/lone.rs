//! The cost of one message between two idle daemons, from its send request to its consumer's ack.

use std::fs;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::daemon::{Pair, Process};
use crate::pipes::{Consumer, RECEIVE, ids};
use crate::rounded;

const MESSAGES: u32 = 200;

/// Long enough for everything that a message leaves for later, such as the sender's last commit.
const PAUSE: Duration = Duration::from_millis(15);

/// Sends messages one at a time. Returns the median time until the waiting consumer has one.
fn send_all(pair: &Pair) -> Result<Duration> {
    let (mut sending, mut consumer) = (pair.sender.http()?, Consumer::of(&pair.receiver)?);
    let request = format!("POST /v1/messages?to={}", pair.receiver.did);
    let mut times = Vec::new();
    for _ in 0..MESSAGES {
        consumer.receiving.begin(RECEIVE, &[])?;
        sleep(PAUSE);
        let start = Instant::now();
        sending.begin(&request, &[b'x'; 100])?;
        let response = consumer.receiving.finish()?;
        times.push(start.elapsed());
        sending.finish()?;
        consumer.ack(&response)?;
    }
    Ok(*times.select_nth_unstable(MESSAGES as usize / 2).1)
}

/// The median time from a request until its reply, which a waiting consumer sends at once.
pub(crate) fn round_trip_ms(pair: &Pair) -> Result<f64> {
    let (mut asking, mut receiving) = (pair.sender.http()?, pair.receiver.http()?);
    let request = format!("POST /v1/request?to={}", pair.receiver.did);
    let mut times = Vec::new();
    for _ in 0..MESSAGES {
        receiving.begin(RECEIVE, &[])?;
        sleep(PAUSE);
        let start = Instant::now();
        asking.begin(&request, &[b'x'; 100])?;
        let id = ids(&receiving.finish()?)?.concat();
        receiving.begin(&format!("POST /v1/reply?id={id}"), &[b'x'; 100])?;
        asking.finish()?;
        times.push(start.elapsed());
        receiving.finish()?;
    }
    let median = times.select_nth_unstable(MESSAGES as usize / 2).1;
    Ok(rounded(median.as_secs_f64() * 1e3))
}

/// How often the threads of these processes have gone to sleep.
fn switches(pids: [u32; 2]) -> Result<f64> {
    let mut switches = 0.0;
    for pid in pids {
        for task in fs::read_dir(format!("/proc/{pid}/task"))? {
            let status = fs::read_to_string(task?.path().join("status")).unwrap_or_default();
            let mut lines = status.lines();
            let count = lines.find_map(|it| it.strip_prefix("voluntary_ctxt_switches:"));
            switches += count.unwrap_or("0").trim().parse::<f64>()?;
        }
    }
    Ok(switches)
}

/// The syncs of both daemons while the messages are sent again.
fn syncs(pair: &Pair, pids: [u32; 2]) -> Result<usize> {
    let log = tempfile::NamedTempFile::new()?;
    let mut strace = Command::new("strace");
    strace.args(["-f", "-e", "trace=fsync,fdatasync", "-o"]);
    strace.arg(log.path()).stderr(Stdio::null());
    strace.args(pids.map(|pid| format!("-p{pid}")));
    let mut strace = Process(strace.spawn().context("cannot run strace: install it")?);
    // It attaches to one thread after another.
    sleep(Duration::from_millis(500));
    send_all(pair)?;
    sleep(PAUSE);
    kill_process(Pid::from_child(&strace.0), Signal::INT)?;
    strace.0.wait()?;
    Ok(fs::read_to_string(log.path())?.matches("sync(").count())
}

pub(crate) fn measure(pair: &Pair) -> Result<Value> {
    let pids = [pair.sender.pid()?, pair.receiver.pid()?];
    let before = switches(pids)?;
    let median = send_all(pair)?;
    let switches = switches(pids)? - before;
    Ok(json!({
        "median_ms": rounded(median.as_secs_f64() * 1e3),
        "thread_switches": rounded(switches / f64::from(MESSAGES)),
        "syncs": rounded(syncs(pair, pids)? as f64 / f64::from(MESSAGES)),
    }))
}
