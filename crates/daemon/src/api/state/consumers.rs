//! The registry of open consumers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::SystemTime;

use overlane_runtime::delivery::Receiver;

use crate::api::error::ApiError;

pub(in crate::api) type Consumer = tokio::sync::Mutex<Receiver>;

/// The open consumers. Their connections own them.
#[derive(Default)]
pub(in crate::api) struct Consumers(Mutex<Registry>);

#[derive(Default)]
struct Registry {
    opened: u64,
    by_name: HashMap<String, Weak<Consumer>>,
}

impl Consumers {
    pub(in crate::api) fn register(&self, consumer: &Arc<Consumer>) -> String {
        let mut registry = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        registry.by_name.retain(|_, it| it.strong_count() > 0);
        registry.opened += 1;
        // The time keeps a name from before a restart from matching a new consumer.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let name = format!("{:x}-{}", now.as_micros(), registry.opened);
        registry
            .by_name
            .insert(name.clone(), Arc::downgrade(consumer));
        name
    }

    pub(in crate::api) fn get(&self, name: &str) -> Result<Arc<Consumer>, ApiError> {
        let registry = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        registry
            .by_name
            .get(name)
            .and_then(Weak::upgrade)
            .ok_or(ApiError::NoSuchConsumer)
    }
}
