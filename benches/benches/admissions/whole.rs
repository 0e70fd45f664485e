//! Admission from the signed payload to the disk, with a node's threads: one verification worker
//! per core, one thread for the engine and one for the store. As in a node, a batch waits for
//! payloads that are being verified (`replay::Gather`).
//!
//! `verify_only` runs the same loop without engine and store. `verify_strict` is the yardstick: two
//! calls of the library's strict check per element, on every core, with nothing else.

use std::cell::Cell;
use std::hint::black_box;
use std::iter;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender, SyncSender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ed25519_dalek::{Signer, SigningKey};
use overlane_core::identity::VerifyContext;
use overlane_core::replay::{Batch, BatchId};
use overlane_core::store::{RecordStore, StoreError};
use overlane_core::transaction::Payload;
use overlane_peer::driver::verify_batch_size;

use crate::support::{Admissions, verify_context};

/// A result for the engine's thread.
enum Done {
    Verified,
    Written(BatchId, Result<(), StoreError>),
}

fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// Checks two signatures `count` times, shared among the cores.
pub(crate) fn verify_strict(count: usize) -> Duration {
    let (signer, message) = (SigningKey::from_bytes(&[1; 32]), [7; 32]);
    let (key, signature) = (signer.verifying_key(), signer.sign(&message));
    let taken = AtomicUsize::new(0);
    let started = Instant::now();
    thread::scope(|scope| {
        for _ in 0..cores() {
            scope.spawn(|| {
                while taken.fetch_add(1, Ordering::Relaxed) < 2 * count {
                    assert!(key.verify_strict(black_box(&message), &signature).is_ok());
                }
            });
        }
    });
    started.elapsed()
}

/// One verification worker per core.
pub(crate) struct Workers {
    jobs: async_channel::Sender<(Payload, VerifyContext)>,
    payloads: Vec<Payload>,
    submitted: Cell<usize>,
    done: Receiver<Done>,
    done_out: Sender<Done>,
}

impl Workers {
    /// The workers are given `payloads` in turn.
    pub(crate) fn start(payloads: Vec<Payload>) -> Self {
        let (jobs, queue) = async_channel::unbounded();
        let (done_out, done) = mpsc::channel();
        let workers = cores();
        for _ in 0..workers {
            let (queue, done) = (queue.clone(), done_out.clone());
            thread::spawn(move || {
                while let Ok(first) = queue.recv_blocking() {
                    let count = verify_batch_size(1 + queue.len(), workers);
                    let batch = iter::once(first).chain(iter::from_fn(|| queue.try_recv().ok()));
                    for verified in Payload::verify_batch(batch.take(count).collect()) {
                        assert!(black_box(verified).is_ok());
                        if done.send(Done::Verified).is_err() {
                            return;
                        }
                    }
                }
            });
        }
        Self {
            jobs,
            payloads,
            submitted: Cell::new(0),
            done,
            done_out,
        }
    }

    fn submit(&self, count: usize) {
        let first = self.submitted.replace(self.submitted.get() + count);
        let payloads = self.payloads.iter().cycle();
        for payload in payloads.skip(first % self.payloads.len()).take(count) {
            assert!(
                self.jobs
                    .try_send((payload.clone(), verify_context()))
                    .is_ok()
            );
        }
    }

    /// Waits for the next result, then drains any others.
    fn next(&self) -> impl Iterator<Item = Done> {
        self.done.recv().into_iter().chain(self.done.try_iter())
    }

    /// Verifies `count` payloads, `in_flight` of them at any time.
    pub(crate) fn verify_only(&self, count: usize, in_flight: usize) -> Duration {
        let started = Instant::now();
        let mut asked = in_flight.min(count);
        self.submit(asked);
        let mut verified = 0;
        while verified < count {
            let came = self.next().count();
            verified += came;
            let more = came.min(count - asked);
            self.submit(more);
            asked += more;
        }
        started.elapsed()
    }

    /// Verifies `count` payloads and makes their admissions durable, with `in_flight` at a time.
    pub(crate) fn admit(
        &self,
        writer: &Writer,
        admissions: &mut Admissions,
        count: usize,
        in_flight: usize,
    ) -> Duration {
        let started = Instant::now();
        let mut asked = in_flight.min(count);
        self.submit(asked);
        let mut verifying = asked;
        let mut admitted = 0;
        while admitted < count {
            for done in self.next() {
                match done {
                    Done::Verified => {
                        verifying -= 1;
                        admissions.stage_verified();
                    }
                    Done::Written(id, written) => admissions.done(id, written),
                }
            }
            if let Some(batch) = admissions.gather_batch(verifying) {
                writer.write(batch);
            }
            let came = admissions.poll_admitted();
            admitted += came;
            let more = came.min(count - asked);
            self.submit(more);
            asked += more;
            verifying += more;
        }
        started.elapsed()
    }
}

/// The thread that owns the store.
pub(crate) struct Writer {
    batches: Option<SyncSender<Batch>>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub(crate) fn start(mut store: Box<dyn RecordStore>, workers: &Workers) -> Self {
        let (batches, inbox) = mpsc::sync_channel::<Batch>(1);
        let done = workers.done_out.clone();
        let thread = thread::spawn(move || {
            for batch in inbox {
                let written = store.write(&batch.changes);
                if done.send(Done::Written(batch.id, written)).is_err() {
                    return;
                }
            }
        });
        Self {
            batches: Some(batches),
            thread: Some(thread),
        }
    }

    fn write(&self, batch: Batch) {
        let batches = self.batches.as_ref();
        assert!(batches.is_some_and(|batches| batches.send(batch).is_ok()));
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.batches.take());
        if let Some(thread) = self.thread.take() {
            assert!(thread.join().is_ok());
        }
    }
}
