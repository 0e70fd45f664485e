//! The bridge between the node's queues and the tables behind the SQL functions.
//!
//! One thread for each routed namespace moves received messages into SQL, and one moves sends from
//! SQL into the outbox. Each keeps its progress in the database, so after any error, and on another
//! machine after a takeover, it starts again from there.

mod inbound;
mod outbound;

use std::thread;
use std::time::{Duration, Instant};

use overlane_core::Coded;
use overlane_core::store::StoreError;
use overlane_delivery::{DeliveryError, Disposition, Request};
use overlane_storage_postgres::Lease;
use overlane_storage_postgres::application::{Routes, route};
use tokio::runtime::{self, Runtime};

use super::QueueClient;
use crate::{Node, NodeError};

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// A bridge that has not started yet.
#[derive(Clone)]
pub(crate) struct SqlBridge {
    lease: Lease,
    routes: Routes,
}

impl SqlBridge {
    /// Tells the database which namespaces go to SQL. Blocks.
    pub(crate) fn prepare(
        lease: &Lease,
        namespaces: Option<&[String]>,
        failures_max: u32,
    ) -> Result<Self, StoreError> {
        Ok(Self {
            routes: route(lease, namespaces, failures_max)?,
            lease: lease.clone(),
        })
    }

    /// Starts the threads. They end with the lease or the node.
    pub(crate) fn start(self, node: &Node) -> Result<(), NodeError> {
        let link = Link {
            lease: self.lease,
            queues: node.parts().queues.clone(),
        };
        let names = self.routes.namespaces.iter().map(|(name, _)| name.clone());
        link.queues.route_to_sql(names.collect());
        // Before any consumer can take them a second time.
        link.queues.post(
            Request::Settle(self.routes.moved, Disposition::Ack, None),
            None,
        );
        for (name, number) in self.routes.namespaces {
            link.clone().spawn("sql-receive", move |link, runtime| {
                inbound::run(link, runtime, &name, number)
            })?;
        }
        link.spawn("sql-send", outbound::run)
    }
}

/// Both ends of the bridge.
#[derive(Clone)]
struct Link {
    lease: Lease,
    queues: QueueClient,
}

/// One direction of the bridge ends only with an error.
type Ended = Result<std::convert::Infallible, DeliveryError>;

impl Link {
    fn spawn(
        self,
        name: &'static str,
        run: impl Fn(&Self, &Runtime) -> Ended + Send + 'static,
    ) -> Result<(), NodeError> {
        let thread = thread::Builder::new().name(format!("overlane-{name}"));
        let spawned = thread.spawn(move || {
            // The database calls block, so the thread enters a runtime only to wait for the queues.
            match runtime::Builder::new_current_thread().enable_time().build() {
                Ok(runtime) => self.supervise(name, || run(&self, &runtime)),
                Err(error) => tracing::error!(%error, "cannot start the SQL bridge"),
            }
        });
        spawned.map(drop).map_err(|cause| NodeError::Thread {
            cause: cause.to_string(),
        })
    }

    fn supervise(&self, name: &'static str, run: impl Fn() -> Ended) {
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
            if reported.as_ref() != Some(&error) {
                // The failed store may be a table of the bridge, and not the queues.
                let (code, cause) = match &error {
                    DeliveryError::StoreFailed(cause) => (cause.code(), cause.to_string()),
                    other => (other.code(), other.to_string()),
                };
                tracing::warn!(worker = name, code, %cause, "the SQL bridge is interrupted; retrying");
                reported = Some(error);
            }
            thread::sleep(backoff);
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
    }
}
