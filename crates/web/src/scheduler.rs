//! Cuts the node's work into tasks of the page.

use std::cell::{Cell, RefCell};

use js_sys::Function;
use wasm_bindgen::prelude::*;
use web_sys::MessageChannel;

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_name = setTimeout)]
    fn set_timeout(callback: &Function, ms: u32) -> JsValue;

    #[wasm_bindgen(js_name = clearTimeout)]
    fn clear_timeout(timer: &JsValue);

    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn steady_ms() -> f64;
}

/// The longest that a [`Scheduler`] sleeps. The delegation is checked on every turn.
const SLEEP_MAX_MS: u64 = 60_000;

/// The end of a time slice.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline(f64);

impl Deadline {
    pub(crate) fn after(ms: f64) -> Self {
        Self(steady_ms() + ms)
    }

    pub(crate) fn has_time(self) -> bool {
        steady_ms() < self.0
    }
}

/// Runs a callback in a task of its own, so that the page renders and handles input between two calls.
///
/// It posts a message for this, because timers are delayed when they nest and in background tabs.
pub(crate) struct Scheduler {
    channel: MessageChannel,
    callback: RefCell<Option<Closure<dyn FnMut()>>>,
    is_posted: Cell<bool>,
    /// The timer, and when it is due on the monotonic clock.
    timer: RefCell<Option<(JsValue, u64)>>,
}

impl Scheduler {
    pub(crate) fn new() -> Result<Self, JsValue> {
        Ok(Self {
            channel: MessageChannel::new()?,
            callback: RefCell::default(),
            is_posted: Cell::default(),
            timer: RefCell::default(),
        })
    }

    /// The callback must call [`begin`](Self::begin) first.
    pub(crate) fn start(&self, callback: impl FnMut() + 'static) {
        let callback = Closure::new(callback);
        let port = self.channel.port1();
        port.set_onmessage(Some(callback.as_ref().unchecked_ref()));
        self.callback.replace(Some(callback));
        self.wake();
    }

    pub(crate) fn begin(&self) {
        self.is_posted.set(false);
    }

    /// Schedules a call. Several wakes share one.
    pub(crate) fn wake(&self) {
        if !self.is_posted.replace(true) {
            // Only a value that cannot be cloned makes it throw.
            let _ = self.channel.port2().post_message(&JsValue::NULL);
        }
    }

    /// Schedules a call for `due_ms` at the latest.
    pub(crate) fn wake_at(&self, due_ms: u64, now_ms: u64) {
        if due_ms <= now_ms {
            return self.wake();
        }
        let due_ms = due_ms.min(now_ms + SLEEP_MAX_MS);
        let mut timer = self.timer.borrow_mut();
        // A timer may fire a little early, so one that is nearly due counts as gone.
        let is_set = |(_, set_ms): &(_, u64)| (now_ms + 2..=due_ms).contains(set_ms);
        if timer.as_ref().is_some_and(is_set) {
            return;
        }
        if let Some((old, _)) = timer.take() {
            clear_timeout(&old);
        }
        if let Some(callback) = &*self.callback.borrow() {
            let delay_ms = u32::try_from(due_ms - now_ms).unwrap_or(u32::MAX);
            let new = set_timeout(callback.as_ref().unchecked_ref(), delay_ms);
            *timer = Some((new, due_ms));
        }
    }

    /// Drops the callback.
    pub(crate) fn stop(&self) {
        if let Some((timer, _)) = self.timer.take() {
            clear_timeout(&timer);
        }
        self.channel.port1().set_onmessage(None);
        self.channel.port1().close();
        self.callback.take();
    }
}
