//! The time from the start of a send request until a waiting consumer has the message.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use serde_json::{Value, json};

use crate::daemon::Pair;
use crate::http::Http;
use crate::rounded;
use crate::throughput::{Consumer, RECEIVE};

const SAMPLES: usize = 400;

/// Both nodes are idle when a message is sent.
const PAUSE: Duration = Duration::from_millis(10);

fn one_way(
    sending: &mut Http,
    request: &str,
    body: &[u8],
    receiving: &mut Http,
) -> Result<(Duration, Vec<u8>)> {
    std::thread::sleep(PAUSE);
    let start = Instant::now();
    sending.begin(request, body)?;
    let response = receiving.finish()?;
    let elapsed = start.elapsed();
    sending.finish()?;
    Ok((elapsed, response))
}

fn median_ms(sample: impl FnMut() -> Result<Duration>) -> Result<f64> {
    let mut times = std::iter::repeat_with(sample)
        .take(SAMPLES)
        .collect::<Result<Vec<_>>>()?;
    Ok(times.select_nth_unstable(SAMPLES / 2).1.as_secs_f64() * 1e3)
}

fn durable_ms(pair: &Pair) -> Result<f64> {
    let (mut sending, mut consumer) = (pair.sender.http()?, Consumer::of(&pair.receiver)?);
    let request = format!("POST /v1/messages?to={}", pair.receiver.did);
    median_ms(|| {
        consumer.receiving.begin(RECEIVE, &[])?;
        let (elapsed, response) = one_way(
            &mut sending,
            &request,
            &[b'x'; 100],
            &mut consumer.receiving,
        )?;
        consumer.ack(&response).map(|_| elapsed)
    })
}

fn single_ms(pair: &Pair) -> Result<f64> {
    let (mut sending, mut taking, mut watching) = (
        pair.sender.http()?,
        pair.receiver.http()?,
        pair.receiver.http()?,
    );
    watching.call("GET /v1/watch", &[])?;
    let body =
        json!({ "destination": pair.receiver.did, "namespace": "text", "body": "78".repeat(100) })
            .to_string();
    median_ms(|| {
        taking.begin("POST /v1/take", br#"{"watch":1}"#)?;
        Ok(one_way(&mut sending, "POST /v1/send", body.as_bytes(), &mut taking)?.0)
    })
}

pub(crate) fn measure(program: &Path, baseline: Option<&Path>) -> Result<Value> {
    let ours = durable_ms(&Pair::start(program)?)?;
    let baseline = baseline
        .map(|program| single_ms(&Pair::start(program)?))
        .transpose()?;
    Ok(
        json!({ "durable_ms": rounded(ours), "baseline_ms": baseline.map(rounded), "ratio": baseline.map(|it| rounded(ours / it)) }),
    )
}
