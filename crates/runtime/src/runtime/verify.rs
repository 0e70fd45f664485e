//! A bounded thread pool that verifies signatures, and seals and opens messages.
//!
//! It has one thread per core, and each takes its share of the waiting jobs at once. It checks their
//! signatures as one batch, and never waits for more. Results return in any order; the peer restores each lane's. A small job runs on the driver's task while that is
//! idle, which saves a lone message two thread switches per job. The groups' thread shares its batches of posts with
//! the pool through [`Helpers`].

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{iter, thread};

use overlane_host::{Cost, Job, JobResult};
use overlane_peer::driver::{VERIFY_BATCH_FRAMES, VERIFY_OUTSTANDING_MAX};
use overlane_peer::groups::{Task, Workers};
use overlane_peer::{DISPATCH_QUEUE_MAX, PENDING_SENDS_MAX, PIPELINE_MAX, VerifyJob, VerifyTicket};
use parking_lot::Mutex;
use tokio::sync::mpsc::UnboundedSender;

use super::worker::catch_panic;

/// The capacity of the queue: every frame to verify, every pending send to seal, and every admitted
/// application message to open.
const JOBS_MAX: usize =
    VERIFY_OUTSTANDING_MAX + PENDING_SENDS_MAX + DISPATCH_QUEUE_MAX + PIPELINE_MAX;

/// Small jobs that run inline in one turn of the driver: enough to verify and open one message. More
/// than that are a burst, which the pool does in parallel.
pub(super) const INLINE_MAX: usize = 2;

/// An item of the pool's queue.
pub(super) enum Work {
    Job(Job),
    /// A request to take tasks from [`Helpers`].
    Help(Arc<SharedTasks>),
}

/// The pool. Dropping it ends the workers once the queue is empty.
pub(crate) struct CryptoPool {
    jobs: async_channel::Sender<Work>,
    /// Jobs whose results the driver has not taken.
    outstanding: usize,
    /// Small jobs that may still run inline in this turn of the driver.
    inline_left: usize,
    inline_max: usize,
}

impl CryptoPool {
    /// Starts one thread per core.
    pub(crate) fn start(results: &UnboundedSender<JobResult>) -> std::io::Result<Self> {
        let cores = cores();
        // A bounded channel would allocate all its slots now.
        let (jobs, queue) = async_channel::unbounded();
        for worker in 0..cores {
            let (queue, results) = (queue.clone(), results.clone());
            thread::Builder::new()
                .name(format!("overlane-verify-{worker}"))
                .spawn(move || run(&queue, &results, cores))?;
        }
        Ok(Self::new(jobs, INLINE_MAX))
    }

    fn new(jobs: async_channel::Sender<Work>, inline_max: usize) -> Self {
        Self {
            jobs,
            outstanding: 0,
            inline_left: 0,
            inline_max,
        }
    }

    /// A pool without threads, and its queue.
    #[cfg(test)]
    pub(super) fn idle() -> (Self, async_channel::Receiver<Work>) {
        let (jobs, queue) = async_channel::unbounded();
        (Self::new(jobs, 0), queue)
    }

    /// A handle that lends the threads to another. It does not keep them running.
    pub(crate) fn helpers(&self) -> Arc<dyn Workers> {
        Arc::new(Helpers {
            queue: self.jobs.downgrade(),
            most: cores() - 1,
            shared: Arc::default(),
        })
    }

    /// The driver has taken an input. `backlog` says whether more are waiting.
    pub(crate) fn begin_turn(&mut self, backlog: bool) {
        self.inline_left = if backlog { 0 } else { self.inline_max };
    }

    /// Queues a job, or returns its result at once: it was run inline, or the pool has stopped.
    pub(crate) fn submit(&mut self, job: Job) -> Option<JobResult> {
        match job.cost() {
            Cost::Trivial => {}
            Cost::Small if self.outstanding == 0 && self.inline_left > 0 => self.inline_left -= 1,
            // The host and the peer bound their outstanding jobs, so the queue never fills.
            _ if self.jobs.len() >= JOBS_MAX => return Some(job.stopped()),
            Cost::Small | Cost::Large => {
                let refused = self.jobs.try_send(Work::Job(job)).err();
                self.outstanding += usize::from(refused.is_none());
                return refused.and_then(|error| error.into_inner().stopped());
            }
        }
        Some(run_job(job))
    }

    /// The driver has taken the result of a queued job.
    pub(crate) fn finished(&mut self) {
        self.outstanding = self.outstanding.saturating_sub(1);
    }
}

impl Work {
    /// The result of its job if that cannot be run.
    fn stopped(&self) -> Option<JobResult> {
        match self {
            Self::Job(job) => Some(job.stopped()),
            Self::Help(_) => None,
        }
    }
}

/// Shares tasks between the calling thread and the pool. The caller takes whatever the pool has not begun, so a busy
/// or stopped pool never makes it wait.
#[derive(Debug)]
struct Helpers {
    queue: async_channel::WeakSender<Work>,
    /// The most requests for help in the queue.
    most: usize,
    shared: Arc<SharedTasks>,
}

#[derive(Default)]
pub(super) struct SharedTasks {
    tasks: Mutex<Vec<Task>>,
    /// The requests for help that no thread has taken from the queue.
    requests: AtomicUsize,
}

impl SharedTasks {
    fn run_all(&self) {
        for task in iter::from_fn(|| self.tasks.lock().pop()) {
            catch_panic(task);
        }
    }
}

impl std::fmt::Debug for SharedTasks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedTasks").finish_non_exhaustive()
    }
}

impl Workers for Helpers {
    fn run(&self, tasks: Vec<Task>) {
        let wanted = self.most.min(tasks.len().saturating_sub(1));
        self.shared.tasks.lock().extend(tasks);
        if let Some(queue) = self.queue.upgrade() {
            for _ in self.shared.requests.load(Ordering::Relaxed)..wanted {
                self.shared.requests.fetch_add(1, Ordering::Relaxed);
                if queue
                    .try_send(Work::Help(Arc::clone(&self.shared)))
                    .is_err()
                {
                    self.shared.requests.fetch_sub(1, Ordering::Relaxed);
                }
            }
        }
        self.shared.run_all();
    }
}

fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

/// A frame that causes a panic must not stop the pool.
fn run_job(job: Job) -> JobResult {
    let stopped = job.stopped();
    catch_panic(|| job.run()).unwrap_or(stopped)
}

/// Verifies jobs as one batch. After a panic they have no results, and the peer refuses their frames.
fn verify_all(tickets: Vec<VerifyTicket>, jobs: Vec<VerifyJob>) -> impl Iterator<Item = JobResult> {
    let results = catch_panic(|| VerifyJob::run_batch(jobs));
    let mut results = results.unwrap_or_default().into_iter();
    let answer = move |ticket| JobResult::Verified(ticket, results.next().unwrap_or_default());
    tickets.into_iter().map(answer)
}

fn run(
    queue: &async_channel::Receiver<Work>,
    results: &UnboundedSender<JobResult>,
    workers: usize,
) {
    while let Ok(first) = queue.recv_blocking() {
        // The other workers are left their share.
        let share = (1 + queue.len()).div_ceil(workers);
        let mut done = Vec::new();
        let mut help = None;
        let mut tickets = Vec::new();
        let mut verifications = Vec::new();
        let mut frames = 0;
        for work in iter::once(first)
            .chain(iter::from_fn(|| queue.try_recv().ok()))
            .take(share)
        {
            match work {
                Work::Job(Job::Verify(ticket, job)) => {
                    frames += ticket.frames();
                    tickets.push(ticket);
                    verifications.push(job);
                }
                Work::Job(job) => done.push(run_job(job)),
                Work::Help(shared) => help = Some(shared),
            }
            if help.is_some() || frames + done.len() >= VERIFY_BATCH_FRAMES {
                break;
            }
        }
        done.extend(verify_all(tickets, verifications));
        // Results that arrive together wake the driver once.
        if done.into_iter().any(|result| results.send(result).is_err()) {
            return;
        }
        if let Some(shared) = help {
            shared.requests.fetch_sub(1, Ordering::Relaxed);
            shared.run_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::Class;
    use overlane_core::store::Scan;
    use tokio::sync::mpsc;

    use super::super::fixture::{frame, frame_of, life, signer};
    use super::*;
    use overlane_link::LinkId;
    use overlane_peer::{Effect, Now, Peer};

    const NOW: Now = Now {
        wall_ms: 1_800_000_000_000,
        steady_ms: 0,
    };

    #[test]
    #[ignore = "slow"]
    fn a_full_pool_gives_a_ticket_back_and_loses_none_that_it_took() {
        let signer = signer(NOW.wall_ms);
        let frame = frame(&signer, life(NOW.wall_ms));
        let did = signer.did();
        let mut peer = Peer::new(signer.into(), Some(Scan::default()), NOW);
        peer.handle_link_up(LinkId(1), did, None, NOW);
        let (mut workers, queue) = CryptoPool::idle();
        let mut taken = Vec::new();
        let mut refused = Vec::new();
        for _ in 0..=JOBS_MAX {
            peer.handle_frame(LinkId(1), Class::Control, &frame, NOW);
            while let Some(effect) = peer.poll_effect() {
                if let Effect::Verify { ticket, job } = effect {
                    match workers.submit(Job::Verify(ticket, job)) {
                        None => taken.push(ticket),
                        Some(_) => refused.push(ticket),
                    }
                }
            }
        }
        assert_eq!((taken.len(), refused.len()), (JOBS_MAX, 1));
        // A thread that starts late runs every queued job, then ends because the pool is gone.
        drop(workers);
        let (results, mut found) = mpsc::unbounded_channel();
        run(&queue, &results, 1);
        drop(results);
        let mut done = Vec::new();
        while let Some(worked) = found.blocking_recv() {
            let JobResult::Verified(ticket, result) = worked else {
                panic!("nothing was to be sealed");
            };
            assert!(matches!(result[..], [Ok(_)]), "{result:?}");
            done.push(ticket);
        }
        assert_eq!(done, taken);
    }

    #[test]
    fn law_the_jobs_of_a_batch_keep_their_own_results() {
        let signer = signer(NOW.wall_ms);
        let valid = frame(&signer, life(NOW.wall_ms));
        let mut forged = valid.clone();
        // The frame ends with the hop's signature, and this is the lowest byte of its `s`.
        forged[valid.len() - 32] ^= 1;
        let did = signer.did();
        let mut peer = Peer::new(signer.into(), Some(Scan::default()), NOW);
        peer.handle_link_up(LinkId(1), did, None, NOW);
        for frames in [&[&valid[..], &forged, &valid][..], &[&valid, &valid]] {
            peer.handle_frames(LinkId(1), Class::Control, frames, NOW);
        }
        let (mut workers, queue) = CryptoPool::idle();
        while let Some(effect) = peer.poll_effect() {
            if let Effect::Verify { ticket, job } = effect {
                assert!(workers.submit(Job::Verify(ticket, job)).is_none());
            }
        }
        drop(workers);
        let (results, mut found) = mpsc::unbounded_channel();
        run(&queue, &results, 1);
        let verdicts = iter::from_fn(|| found.try_recv().ok()).map(|worked| match worked {
            JobResult::Verified(_, result) => Vec::from_iter(result.iter().map(Result::is_ok)),
            JobResult::Sealed(..) => panic!("nothing was to be sealed"),
        });
        assert_eq!(
            Vec::from_iter(verdicts),
            [vec![true, false, true], vec![true, true]]
        );
    }

    #[test]
    fn a_stalled_pool_delays_no_task_and_gets_few_requests() {
        let (pool, queue) = CryptoPool::idle();
        let (helpers, done) = (pool.helpers(), Arc::new(AtomicUsize::new(0)));
        let task = |_| -> Task {
            let done = Arc::clone(&done);
            Box::new(move || _ = done.fetch_add(1, Ordering::Relaxed))
        };
        (0..3).for_each(|_| helpers.run((0..1_000).map(task).collect()));
        assert_eq!(
            (done.load(Ordering::Relaxed), queue.len()),
            (3_000, cores() - 1)
        );
        drop(pool);
        assert!(queue.is_closed());
        helpers.run((0..5).map(task).collect());
        assert_eq!(done.load(Ordering::Relaxed), 3_005);
    }

    #[test]
    fn small_jobs_run_inline_only_while_nothing_else_waits() {
        let signer = signer(NOW.wall_ms);
        let frame = frame(&signer, life(NOW.wall_ms));
        let did = signer.did();
        let mut peer = Peer::new(signer.into(), Some(Scan::default()), NOW);
        peer.handle_link_up(LinkId(1), did, None, NOW);
        let (jobs, _queue) = async_channel::bounded(JOBS_MAX);
        let mut workers = CryptoPool::new(jobs, INLINE_MAX);
        let mut runs_inline = |workers: &mut CryptoPool| {
            peer.handle_frame(LinkId(1), Class::Control, &frame, NOW);
            let job = iter::from_fn(|| peer.poll_effect()).find_map(|effect| match effect {
                Effect::Verify { ticket, job } => Some(Job::Verify(ticket, job)),
                _ => None,
            });
            let result = job.and_then(|job| workers.submit(job));
            matches!(result, Some(JobResult::Verified(_, results)) if matches!(results[..], [Ok(_)]))
        };
        workers.begin_turn(false);
        let burst = [(); 3].map(|()| runs_inline(&mut workers));
        assert_eq!(burst, [true, true, false]);
        for (finished, backlog, inline) in [(0, false, false), (2, true, false), (1, false, true)] {
            (0..finished).for_each(|_| workers.finished());
            workers.begin_turn(backlog);
            assert_eq!(runs_inline(&mut workers), inline);
        }
    }

    #[test]
    fn law_bounded_wait_a_batch_waits_for_verification() {
        let signer = signer(NOW.wall_ms);
        let frames = [5, 6, 7].map(|sequence| frame_of(&signer, life(NOW.wall_ms), sequence));
        let did = signer.did();
        let mut peer = Peer::new(signer.into(), Some(Scan::default()), NOW);
        peer.handle_link_up(LinkId(1), did, None, NOW);
        let mut with_workers = Vec::new();
        for frame in &frames {
            peer.handle_frame(LinkId(1), Class::Control, frame, NOW);
        }
        let mut written = Vec::new();
        let mut drain = |peer: &mut Peer, with_workers: &mut Vec<_>| {
            while let Some(effect) = peer.poll_effect() {
                match effect {
                    Effect::Verify { ticket, job } => with_workers.push((ticket, job)),
                    Effect::Write(batch) => {
                        written.push(batch.id);
                        peer.handle_batch_done(batch.id, Ok(()), NOW);
                    }
                    _ => {}
                }
            }
            written.len()
        };
        assert_eq!(drain(&mut peer, &mut with_workers), 0);
        for (ticket, job) in std::mem::take(&mut with_workers) {
            assert_eq!(
                drain(&mut peer, &mut with_workers),
                0,
                "some are verified yet"
            );
            peer.handle_verified(ticket, job.run(), NOW);
        }
        assert_eq!(
            drain(&mut peer, &mut with_workers),
            1,
            "one flush for all three"
        );
    }
}
