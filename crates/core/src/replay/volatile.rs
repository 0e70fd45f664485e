//! Link-local windows, for namespaces that do their own replay protection.
//!
//! A transaction is link-local if it is application traffic, it arrived on its origin's own
//! authenticated connection, and its namespace was registered in advance as handling replays. It is
//! checked against a window that is never written and is dropped with the connection. Only the
//! origin can then replay it, and the namespace deduplicates its payloads by its own durable key.

use super::slots::Slot;
use super::window::Window;
use crate::ids::StreamKey;
use crate::ordered::{OrderedMap, OrderedSet};

/// The maximum number of link-local streams per connection. A further one is refused with
/// `replay/link_local_streams_full`.
pub const VOLATILE_STREAMS: usize = 64;

/// The maximum number of registered namespaces. A further registration fails.
pub const DELEGATING_NAMESPACES: usize = 64;

/// The windows of every connection, and the namespaces that may use them.
#[derive(Debug, Clone, Default)]
pub(super) struct Volatile {
    namespaces: OrderedSet<String>,
    /// Boxed, because a map reserves room for eleven values and most connections have two.
    windows: OrderedMap<Slot, OrderedMap<StreamKey, Box<Window>>>,
    fullest_ever: usize,
}

impl Volatile {
    /// Registers a namespace. Returns `false` if the limit is reached.
    pub(super) fn register(&mut self, namespace: &str) -> bool {
        let room = self.namespaces.len() < DELEGATING_NAMESPACES;
        if room {
            self.namespaces.insert(namespace.to_owned());
        }
        room || self.namespaces.contains(namespace)
    }

    pub(super) fn delegates(&self, namespace: Option<&str>) -> bool {
        namespace.is_some_and(|namespace| self.namespaces.contains(namespace))
    }

    pub(super) fn window(&self, slot: Slot, stream: &StreamKey) -> Option<&Window> {
        self.windows.get(&slot)?.get(stream).map(Box::as_ref)
    }

    /// How many link-local streams the connection in this slot has.
    pub(super) fn streams(&self, slot: Slot) -> usize {
        self.windows.get(&slot).map_or(0, OrderedMap::len)
    }

    /// The most link-local streams any connection has.
    pub(super) fn fullest(&self) -> usize {
        self.windows
            .values()
            .map(OrderedMap::len)
            .max()
            .unwrap_or(0)
    }

    /// The most link-local streams any connection has had.
    pub(super) const fn fullest_ever(&self) -> usize {
        self.fullest_ever
    }

    /// How many namespaces are registered.
    pub(super) fn namespaces(&self) -> usize {
        self.namespaces.len()
    }

    /// Sets or forgets one window.
    pub(super) fn put(&mut self, slot: Slot, stream: StreamKey, window: Option<Window>) {
        let windows = self.windows.entry(slot).or_default();
        match window {
            Some(window) => windows.insert(stream, Box::new(window)),
            None => windows.remove(&stream),
        };
        self.fullest_ever = self.fullest_ever.max(windows.len());
        if windows.is_empty() {
            self.windows.remove(&slot);
        }
    }

    /// Drops every window of the connection in this slot.
    pub(super) fn end(&mut self, slot: Slot) {
        self.windows.remove(&slot);
    }
}
