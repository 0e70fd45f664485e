//! The thread that syncs consumers' acks, while the queues' worker takes the next arrivals.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, SendError, Sender};
use std::thread::{self, JoinHandle};

use overlane_delivery::{Aside, RequestId};

use super::queues::Reply;

type Job = (Aside, BTreeMap<RequestId, Reply>);

/// Starts its thread on first use. Dropping it waits for the queued jobs.
#[derive(Default)]
pub(super) struct Flusher(Option<(Sender<Job>, JoinHandle<()>)>);

impl Flusher {
    /// Without a thread, the job runs on the caller's.
    pub(super) fn submit(&mut self, job: Job) {
        if self.0.is_none() {
            let (jobs, queue) = mpsc::channel::<Job>();
            let thread = thread::Builder::new().name("overlane-acks".to_owned());
            let thread = thread.spawn(move || queue.into_iter().for_each(run));
            self.0 = thread.ok().map(|thread| (jobs, thread));
        }
        let sent = match &self.0 {
            Some((jobs, _)) => jobs.send(job),
            None => Err(SendError(job)),
        };
        if let Err(SendError(job)) = sent {
            run(job);
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        if let Some((jobs, thread)) = self.0.take() {
            drop(jobs);
            let _ = thread.join();
        }
    }
}

fn run((aside, mut replies): Job) {
    for (id, response) in aside.finish() {
        if let Some(reply) = replies.remove(&id) {
            reply(response);
        }
    }
}
