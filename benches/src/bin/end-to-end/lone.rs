//! The cost of one message between two idle daemons, from its send request to its consumer's ack.

use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::daemon::Pair;
use crate::pipes::{Consumer, RECEIVE, ids};
use crate::{Run, counts, rounded};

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

pub(crate) fn measure(program: &Path) -> Result<Run> {
    let median = send_all(&Pair::start(program)?)?;
    let mut run = counts::per_message(program, |pair| send_all(pair).map(|_| MESSAGES as usize))?;
    run.push(("median_ms", median.as_secs_f64() * 1e3));
    Ok(run)
}
