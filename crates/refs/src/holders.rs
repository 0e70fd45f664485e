//! Reports the objects that have lost their last holder, although the application still has a handle.

use overlane_relay::refs::table::{Local, LocalObject, Source};

use super::{Deferred, Effect, Handle, References};

impl References {
    /// The next object for which [`is_held`](Self::is_held) may have become false. Poll this after the effects.
    pub fn poll_released(&mut self) -> Option<LocalObject> {
        let object = *self
            .released
            .iter()
            .find(|object| self.calls.waiting_for(**object) == 0)?;
        self.released.remove(&object);
        Some(object)
    }

    /// Whether another node owns or holds an object, a message carries it, or a call to it has yet to start.
    pub fn is_held(&self, object: LocalObject) -> bool {
        let local = Local::Object(object);
        let local_calls = self
            .calls
            .all
            .values()
            .filter(|call| call.row.from == Source::App);
        let mut carried = local_calls
            .flat_map(|call| call.row.body.refs())
            .chain(self.sends.unsent_refs());
        let starts =
            |effect: &Effect| matches!(effect, Effect::Call(call) if call.target == object);
        !self.tables.is_own(object)
            || self.tables.is_referenced(object)
            || self.calls.waiting_for(object) > 0
            || self.held_effects().chain(&self.out).any(starts)
            // Each of those messages has a handle of its own.
            || self.tables.handles(local) > 1 && carried.any(|carried| *carried == local)
    }

    /// A new handle of one of this node's objects, unless it has been freed.
    pub fn reacquire(&mut self, object: LocalObject) -> Option<Handle> {
        (self.check_open().is_ok() && self.tables.reacquire(object))
            .then(|| self.handle(object.into()))
    }

    pub(super) fn note_released(&mut self, object: LocalObject) {
        if self.tables.is_own(object)
            && !self.tables.is_referenced(object)
            && self.numbers.bootstrap != Some(object)
        {
            self.held.push(Deferred::Released(object));
        }
    }
}
