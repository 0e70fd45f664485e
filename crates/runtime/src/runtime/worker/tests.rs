use overlane_peer::inbox::Told;

use super::*;

const BATCH_MAX: usize = 3;

type Job = Box<dyn FnOnce() + Send>;

/// Runs its inputs, and reports how many shared each flush.
#[derive(Default)]
struct Counting {
    pending: usize,
    flushed: usize,
    due_ms: Option<u64>,
}

impl Machine for Counting {
    type Input = Job;
    type Output = Output;

    fn handle(&mut self, job: Job, _: Now) {
        job();
        self.pending += 1;
    }

    fn is_full(&self) -> bool {
        self.pending == BATCH_MAX
    }

    fn flush(&mut self, _: Now, _: &mut dyn FnMut(Report)) {
        self.flushed = std::mem::take(&mut self.pending);
    }

    fn poll_output(&mut self) -> Option<Output> {
        let count = std::mem::take(&mut self.flushed);
        (count > 0).then(|| Output::Report(Report::Mail(vec![Told::Done(count)])))
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.due_ms
    }

    fn handle_timeout(&mut self, now: Now) {
        let fired = self.due_ms.take_if(|due_ms| *due_ms <= now.steady_ms);
        self.pending += usize::from(fired.is_some());
    }

    fn panic_report(&self) -> Option<Report> {
        Some(Report::GroupsEnded)
    }
}

async fn start(due_ms: Option<u64>) -> (StoreWorkers, Worker<Job>, UnboundedReceiver<Output>) {
    let (mut workers, outputs) = StoreWorkers::new(Clock::start());
    let machine = Box::new(Counting {
        due_ms,
        ..Counting::default()
    });
    let spawned = workers.spawn("test", |_| Ok((machine as BoxMachine<Job>, ())));
    let (worker, ()) = spawned.await.unwrap();
    (workers, worker, outputs)
}

fn is_flush_of(output: Option<Output>, count: usize) -> bool {
    matches!(output, Some(Output::Report(Report::Mail(told))) if matches!(told[..], [Told::Done(n)] if n == count))
}

#[tokio::test]
async fn queued_inputs_share_flushes_and_commit_on_close() {
    let (workers, worker, mut outputs) = start(None).await;
    let (release, blocked) = mpsc::channel();
    assert!(worker.send(Box::new(move || blocked.recv().unwrap())));
    for _ in 0..2 * BATCH_MAX {
        assert!(worker.send(Box::new(|| ())));
    }
    release.send(()).unwrap();
    workers.close().await;
    for count in [BATCH_MAX, BATCH_MAX, 1] {
        assert!(is_flush_of(outputs.try_recv().ok(), count));
    }
    assert!(!worker.send(Box::new(|| ())));
}

#[tokio::test]
async fn the_worker_runs_on_its_timer_and_stops_on_drop() {
    let (workers, _worker, mut outputs) = start(Some(5)).await;
    assert!(is_flush_of(outputs.recv().await, 1));
    drop(workers);
    assert!(outputs.recv().await.is_none());
}

#[tokio::test]
async fn a_panic_is_reported_and_leaves_no_caller_waiting() {
    let (workers, worker, mut outputs) = start(None).await;
    assert!(worker.send(Box::new(|| panic!("a faulty machine"))));
    let (reply, answer) = oneshot::channel();
    worker.send(Box::new(|| reply.send(()).unwrap()));
    let last = outputs.recv().await;
    assert!(matches!(last, Some(Output::Report(Report::GroupsEnded))));
    assert!(answer.await.is_err());
    assert!(!worker.send(Box::new(|| ())));
    workers.close().await;
    assert!(outputs.recv().await.is_none());
}
