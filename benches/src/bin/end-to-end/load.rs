//! A load for blocking clients: a fixed number of messages between producer and consumer.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};

/// A system that makes no progress for this long has failed.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The producer's batches stay below this.
const BATCH_MAX_BYTES: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(crate) struct Load {
    pub(crate) bytes: usize,
    pub(crate) in_flight: usize,
    pub(crate) duration: Duration,
}

impl Load {
    /// Messages per second. `produce` sends that many messages; `consume` waits for some, acknowledges
    /// them and returns their number. The clock stops when all that were sent are consumed.
    pub(crate) fn run(
        self,
        produce: impl FnMut(usize) -> Result<()> + Send,
        mut consume: impl FnMut() -> Result<usize>,
    ) -> Result<f64> {
        let ((give_credit, credit), (announce, announced)) = (channel(), channel());
        let start = Instant::now();
        thread::scope(|scope| {
            let producer = scope.spawn(move || self.produce(produce, &credit, &announce));
            let (mut sent, mut received) = (0, 0);
            for count in announced {
                sent += count;
                while received < sent {
                    let count = consume()?;
                    received += count;
                    // The producer stops listening when its time is over.
                    let _ = give_credit.send(count);
                }
            }
            producer
                .join()
                .map_err(|_| anyhow!("the producer panicked"))??;
            ensure!(received == sent, "{sent} sent, {received} received");
            Ok(sent as f64 / start.elapsed().as_secs_f64())
        })
    }

    fn produce(
        self,
        mut produce: impl FnMut(usize) -> Result<()>,
        credit: &Receiver<usize>,
        announce: &Sender<usize>,
    ) -> Result<()> {
        let (end, mut free) = (Instant::now() + self.duration, self.in_flight);
        while Instant::now() < end {
            while free == 0 {
                free += credit.recv_timeout(PATIENCE).context("nothing arrives")?;
            }
            free += credit.try_iter().sum::<usize>();
            let count = free.min(BATCH_MAX_BYTES.div_ceil(self.bytes + 512));
            free -= count;
            announce.send(count)?;
            produce(count)?;
        }
        Ok(())
    }
}

/// That many lines with a body of that size each.
pub(crate) fn lines(bytes: usize, count: usize) -> Vec<u8> {
    ("x".repeat(bytes) + "\n").repeat(count).into_bytes()
}
