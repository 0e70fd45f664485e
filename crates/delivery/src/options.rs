//! Builder methods for the option structs, which other crates cannot write as literals.

use std::time::Duration;

use overlane_core::Did;

use crate::{App, Filter, NewMessage, QueueLimits, TTL_DEFAULT_MS};

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl NewMessage {
    /// Sets the namespace, which consumers can filter by.
    #[must_use]
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = namespace.into();
        self
    }

    /// Sets the idempotency key.
    #[must_use]
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Sets the name to save the body under.
    #[must_use]
    pub fn file_name(mut self, name: impl Into<String>) -> Self {
        self.file_name = Some(name.into());
        self
    }

    /// Sets how long the message is retransmitted: 7 days by default, 30 at most.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl_ms = milliseconds(ttl);
        self.keeps_ttl = self.ttl_ms == TTL_DEFAULT_MS;
        self
    }

    pub(crate) fn apply_default_ttl(&mut self, limits: &QueueLimits) {
        if self.ttl_ms == TTL_DEFAULT_MS && !self.keeps_ttl {
            self.ttl_ms = limits.ttl_ms;
        }
    }
}

impl Filter {
    /// Selects only this sender's messages.
    #[must_use]
    pub fn sender(mut self, sender: Did) -> Self {
        self.from = Some(sender);
        self
    }

    /// Also selects the messages of declared applications, which a consumer without a namespace leaves alone.
    #[must_use]
    pub fn with_apps(mut self) -> Self {
        self.with_apps = true;
        self
    }

    /// Selects only this namespace. `tele.*` selects `tele` and every namespace below it.
    #[must_use]
    pub fn namespace(mut self, namespace: impl Into<String>) -> Self {
        self.namespace = Some(namespace.into());
        self
    }
}

impl QueueLimits {
    /// Sets the budget of the outbox; 1 GiB by default.
    #[must_use]
    pub fn outbox_bytes(mut self, bytes: u64) -> Self {
        self.outbox_bytes = bytes;
        self
    }

    /// Sets the time to live of messages that have none of their own; 7 days by default.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl_ms = milliseconds(ttl);
        self
    }

    /// Sets whether expired messages that have not arrived are sent again when their destination returns.
    #[must_use]
    pub fn resend_expired(mut self, resends: bool) -> Self {
        self.resends_expired = resends;
        self
    }

    /// Sets the budget of the receive queue; 1 GiB by default.
    #[must_use]
    pub fn queue_bytes(mut self, bytes: u64) -> Self {
        self.queue_bytes = bytes;
        self
    }

    /// Parks a message after this many failed attempts, so that later ones pass it. By default, an ordered consumer
    /// retries it without limit.
    #[must_use]
    pub fn failures_max(mut self, failures: u32) -> Self {
        self.failures_max = Some(failures);
        self
    }

    /// Sets the delay of a message's first retry; one second by default.
    #[must_use]
    pub fn retry_delay(mut self, delay: Duration) -> Self {
        self.retry_ms = milliseconds(delay);
        self
    }
}

impl App {
    /// Sets its budget in the outbox.
    #[must_use]
    pub fn outbox_bytes(mut self, bytes: u64) -> Self {
        self.outbox_bytes = Some(bytes);
        self
    }

    /// Sets its budget in the receive queue.
    #[must_use]
    pub fn queue_bytes(mut self, bytes: u64) -> Self {
        self.queue_bytes = Some(bytes);
        self
    }

    /// Adds a node to the only ones that may send to it.
    #[must_use]
    pub fn sender(mut self, sender: Did) -> Self {
        self.senders.insert(sender);
        self
    }
}
