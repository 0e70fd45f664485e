//! The bridge between the node's queues and the tables behind the SQL functions.
//!
//! One thread for each routed namespace moves received messages into SQL, and one moves sends from
//! SQL into the outbox. Each keeps its progress in the database, so after any error, and on another
//! machine after a takeover, it starts again from there.

mod health;
mod inbound;
mod outbound;

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use overlane_core::Coded;
use overlane_core::store::StoreError;
use overlane_delivery::{DeliveryError, Disposition, Request};
use overlane_storage_postgres::Lease;
use overlane_storage_postgres::application::{Routes, route, set_retry_delay};
use tokio::runtime::{self, Runtime};

use super::{QueueClient, SqlProblem};
use crate::{Node, NodeError};
pub(super) use health::Health;
use health::Task;

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// A bridge that has not started yet.
#[derive(Clone)]
pub(crate) struct SqlBridge {
    lease: Lease,
    routes: Routes,
    health: Arc<Health>,
}

impl SqlBridge {
    /// Registers the routed namespaces in the database. Blocks. `doubt` is the reason why the
    /// stores were fenced.
    pub(crate) fn prepare(
        lease: &Lease,
        namespaces: Option<&[String]>,
        limits: overlane_delivery::QueueLimits,
        doubt: Option<&'static str>,
    ) -> Result<Self, StoreError> {
        let routes = route(lease, namespaces, limits.failures_max)?;
        set_retry_delay(lease, limits.retry_ms)?;
        Ok(Self {
            routes,
            lease: lease.clone(),
            health: Arc::new(Health::new(lease.database().url().clone(), doubt)),
        })
    }

    /// Starts the threads. They end with the lease or the node.
    pub(crate) fn start(self, node: &Node) -> Result<(), NodeError> {
        let queues = &node.parts().queues;
        let link = |task| Link {
            lease: self.lease.clone(),
            queues: queues.clone(),
            health: Arc::clone(&self.health),
            task,
        };
        let names = self.routes.namespaces.iter().map(|(name, _)| name.clone());
        queues.route_to_sql(names.collect(), Arc::clone(&self.health));
        // Before any consumer can take them a second time.
        queues.post(
            Request::Settle(self.routes.moved, Disposition::Ack, None),
            None,
        );
        for (name, number) in self.routes.namespaces {
            let mut batch_max = inbound::MOVE_MAX;
            link(Task::Receive(name.clone())).spawn(move |link, runtime| {
                inbound::run(link, runtime, (&name, number), &mut batch_max)
            })?;
        }
        link(Task::Send).spawn(outbound::run)?;
        link(Task::Monitor).spawn(|link, _| health::run(link))
    }
}

/// Both ends of the bridge, for one of its threads.
struct Link {
    lease: Lease,
    queues: QueueClient,
    health: Arc<Health>,
    task: Task,
}

/// A thread of the bridge ends only with an error.
type Ended = Result<std::convert::Infallible, DeliveryError>;

impl Link {
    fn spawn(
        self,
        mut run: impl FnMut(&Self, &Runtime) -> Ended + Send + 'static,
    ) -> Result<(), NodeError> {
        let failed = |cause: std::io::Error| NodeError::Thread {
            cause: cause.to_string(),
        };
        let thread = thread::Builder::new().name(format!("overlane-{}", self.task.name()));
        let spawned = thread.spawn(move || {
            // The database calls block, so the thread enters a runtime only to wait for the queues.
            match runtime::Builder::new_current_thread().enable_time().build() {
                Ok(runtime) => self.supervise(|| run(&self, &runtime)),
                Err(error) => {
                    tracing::error!(%error, "cannot start the SQL bridge");
                    let error = failed(error);
                    let (code, message) = (error.code(), error.to_string());
                    self.health
                        .failed(&self.task, SqlProblem { code, message }, Duration::ZERO);
                }
            }
        });
        spawned.map(drop).map_err(failed)
    }

    fn worked(&self) {
        self.health.worked(&self.task);
    }

    fn supervise(&self, mut run: impl FnMut() -> Ended) {
        let (mut backoff, mut reported) = (BACKOFF_MIN, None);
        loop {
            let started = Instant::now();
            let Err(error) = run();
            if error == DeliveryError::Closed || self.lease.ended().is_some() {
                return;
            }
            if started.elapsed() > BACKOFF_MAX {
                (backoff, reported) = (BACKOFF_MIN, None);
            }
            // The failed store may be a table of the bridge, and not the queues.
            let (code, message) = match &error {
                DeliveryError::StoreFailed(cause) => (cause.code(), cause.to_string()),
                other => (other.code(), other.to_string()),
            };
            if reported.as_ref() != Some(&error) {
                let worker = self.task.name();
                tracing::warn!(worker, code, cause = %message, "the SQL bridge is interrupted; retrying");
                reported = Some(error);
            }
            self.health
                .failed(&self.task, SqlProblem { code, message }, backoff);
            thread::sleep(backoff);
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    }
}
