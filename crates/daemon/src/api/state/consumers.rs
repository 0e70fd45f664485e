//! The registry of open consumers.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};

use overlane_runtime::delivery::{ConsumerId, Filter, Receiver};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::api::error::ApiError;

/// How long a shutdown waits for consumers to settle what they hold.
pub(in crate::api) const DRAIN_WITHIN: Duration = Duration::from_secs(5);

const DRAIN_CHECK: Duration = Duration::from_millis(20);

/// What the operator sees of a consumer.
#[derive(Clone)]
pub(in crate::api) struct Description {
    pub(in crate::api) id: ConsumerId,
    pub(in crate::api) name: Option<String>,
    pub(in crate::api) pid: Option<i32>,
    pub(in crate::api) filter: Filter,
    pub(in crate::api) opened: Instant,
}

pub(in crate::api) struct Consumer {
    description: Description,
    pub(in crate::api) receiver: tokio::sync::Mutex<Receiver>,
    /// Once set, it leases nothing more.
    pub(in crate::api) stopped: watch::Sender<bool>,
}

impl Consumer {
    pub(in crate::api) fn new(
        mut receiver: Receiver,
        name: Option<String>,
        pid: Option<i32>,
    ) -> Self {
        Self {
            description: Description {
                id: receiver.id(),
                name,
                pid,
                filter: receiver.filter_mut().clone(),
                opened: Instant::now(),
            },
            receiver: receiver.into(),
            stopped: watch::Sender::new(false),
        }
    }
}

/// The open consumers. Their connections own them. The number names the caller that can use them.
#[derive(Default)]
pub(in crate::api) struct Consumers(Arc<Mutex<Registry>>, u64);

#[derive(Default)]
struct Registry {
    opened: u64,
    callers: u64,
    draining: bool,
    by_name: HashMap<(u64, String), Weak<Consumer>>,
}

impl Consumers {
    /// A view that finds only the consumers that it has registered.
    pub(in crate::api) fn for_another_caller(&self) -> Self {
        let mut registry = self.0.lock();
        registry.callers += 1;
        Self(Arc::clone(&self.0), registry.callers)
    }

    pub(in crate::api) fn register(&self, consumer: &Arc<Consumer>) -> String {
        let mut registry = self.0.lock();
        registry.by_name.retain(|_, it| it.strong_count() > 0);
        registry.opened += 1;
        // The time keeps a name from before a restart from matching a new consumer.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let name = format!("{:x}-{}", now.as_micros(), registry.opened);
        registry
            .by_name
            .insert((self.1, name.clone()), Arc::downgrade(consumer));
        name
    }

    pub(in crate::api) fn get(&self, name: &str) -> Result<Arc<Consumer>, ApiError> {
        let registry = self.0.lock();
        if registry.draining {
            return Err(ApiError::Stopping);
        }
        registry
            .by_name
            .get(&(self.1, name.to_owned()))
            .and_then(Weak::upgrade)
            .ok_or(ApiError::NoSuchConsumer)
    }

    /// The open consumers of all callers.
    pub(in crate::api) fn describe(&self) -> Vec<Description> {
        let registry = self.0.lock();
        let open = registry.by_name.values().filter_map(Weak::upgrade);
        open.map(|consumer| consumer.description.clone()).collect()
    }

    /// Before a shutdown, lets consumers finish the messages that they hold. Those that they do not
    /// finish in time count as no failure.
    pub(in crate::api) async fn drain(&self) {
        let open: Vec<_> = {
            let mut registry = self.0.lock();
            registry.draining = true;
            registry.by_name.values().cloned().collect()
        };
        for consumer in open.iter().filter_map(Weak::upgrade) {
            consumer.stopped.send_replace(true);
            consumer.receiver.lock().await.keep_leases();
        }
        for consumer in open {
            while let Some(consumer) = consumer.upgrade() {
                let outlook = consumer.receiver.lock().await.outlook();
                drop(consumer);
                if !outlook.await.is_ok_and(|it| it.unacked > 0) {
                    break;
                }
                sleep(DRAIN_CHECK).await;
            }
        }
    }
}
