//! Timers, clocks, randomness and event listeners of the browser.

use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_util::future::select;
use futures_util::task::AtomicWaker;
use js_sys::{Date, Function, Reflect};
use overlane_peer::driver::link::http::printable;
use overlane_peer::driver::link::transport::TransportError;
use wasm_bindgen::prelude::*;
use web_sys::{Event, EventTarget};

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_name = setTimeout)]
    fn set_timeout(handler: &Function, delay_ms: i32) -> JsValue;

    #[wasm_bindgen(js_name = clearTimeout)]
    fn clear_timeout(id: &JsValue);

    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    fn performance_now() -> f64;

    #[wasm_bindgen(catch, js_namespace = crypto, js_name = getRandomValues)]
    fn get_random_values(bytes: &mut [u8]) -> Result<(), JsValue>;
}

/// The monotonic clock.
pub(crate) fn steady_ms() -> u64 {
    performance_now() as u64
}

/// Unix time.
pub(crate) fn wall_ms() -> u64 {
    Date::now() as u64
}

/// Secret random bytes.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], TransportError> {
    let mut bytes = [0; N];
    get_random_values(&mut bytes).map_err(|error| TransportError::Open(describe(&error)))?;
    Ok(bytes)
}

/// A number for jitter. It is not secret.
pub(crate) fn jitter() -> u64 {
    (js_sys::Math::random() * f64::from(u32::MAX)) as u64
}

/// The message of a JavaScript exception.
pub(crate) fn describe(error: &JsValue) -> String {
    let message = Reflect::get(error, &"message".into()).ok();
    let text = message.and_then(|it| it.as_string()).or(error.as_string());
    printable(text.as_deref().unwrap_or("unknown error"))
}

/// Resolves after a delay. A hidden or frozen tab may extend the delay without limit.
pub(crate) struct Sleep {
    id: JsValue,
    state: Rc<(std::cell::Cell<bool>, AtomicWaker)>,
    _handler: Closure<dyn FnMut()>,
}

pub(crate) fn sleep(delay_ms: u64) -> Sleep {
    let state = Rc::new((std::cell::Cell::new(false), AtomicWaker::new()));
    let shared = Rc::clone(&state);
    let handler = Closure::<dyn FnMut()>::new(move || {
        shared.0.set(true);
        shared.1.wake();
    });
    let delay_ms = i32::try_from(delay_ms).unwrap_or(i32::MAX);
    Sleep {
        id: set_timeout(handler.as_ref().unchecked_ref(), delay_ms),
        state,
        _handler: handler,
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let (has_fired, waker) = &*self.state;
        if has_fired.get() {
            return Poll::Ready(());
        }
        waker.register(cx.waker());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        clear_timeout(&self.id);
    }
}

/// Whether `timer` has fired. It is cleared if so.
pub(crate) fn has_fired(timer: &mut Option<Sleep>, cx: &mut Context<'_>) -> bool {
    let fired = timer.take_if(|it| Pin::new(it).poll(cx).is_ready());
    fired.is_some()
}

/// The output of the first future to finish. `first` wins a tie.
pub(crate) async fn race<T>(first: impl Future<Output = T>, second: impl Future<Output = T>) -> T {
    select(pin!(first), pin!(second)).await.factor_first().0
}

/// The output of `work`, or `None` after `limit_ms`.
pub(crate) async fn timeout<T>(limit_ms: u64, work: impl Future<Output = T>) -> Option<T> {
    let late = async {
        sleep(limit_ms).await;
        None
    };
    race(async { Some(work.await) }, late).await
}

/// An event listener that is removed when dropped.
pub(crate) struct Listener {
    target: EventTarget,
    name: &'static str,
    handler: Closure<dyn FnMut(Event)>,
}

impl Listener {
    pub(crate) fn new(
        target: &EventTarget,
        name: &'static str,
        handler: impl FnMut(Event) + 'static,
    ) -> Self {
        let handler = Closure::<dyn FnMut(Event)>::new(handler);
        // It throws only for a handler that is not a function.
        let _ = target.add_event_listener_with_callback(name, handler.as_ref().unchecked_ref());
        Self {
            target: target.clone(),
            name,
            handler,
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        let (target, handler) = (&self.target, self.handler.as_ref().unchecked_ref());
        let _ = target.remove_event_listener_with_callback(self.name, handler);
    }
}
