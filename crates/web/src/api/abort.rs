//! Cancellation by `AbortSignal`.

use futures_channel::oneshot;
use wasm_bindgen::prelude::*;
use web_sys::AbortSignal;

use super::args::Arg;
use crate::error::Result;
use crate::link::platform::race;

const EVENT: &str = "abort";

/// Runs `call` unless `signal` fires first; then it drops the call and returns the signal's reason. A result that is
/// ready wins, so that it is never lost.
pub(super) async fn abortable<T>(
    signal: JsValue,
    call: impl Future<Output = Result<T>>,
) -> Result<T, JsValue> {
    let signal = Arg("signal", signal).optional(|arg| {
        let signal = arg.1.dyn_ref::<AbortSignal>().cloned();
        signal.ok_or_else(|| arg.expected("an AbortSignal"))
    })?;
    let call = async { Ok(call.await?) };
    let Some(signal) = signal else {
        return call.await;
    };
    if signal.aborted() {
        return Err(signal.reason());
    }
    let (fire, fired) = oneshot::channel();
    let listener: Closure<dyn FnMut()> = Closure::once(move || {
        let _ = fire.send(());
    });
    signal.add_event_listener_with_callback(EVENT, listener.as_ref().unchecked_ref())?;
    let aborted = async {
        let _ = fired.await;
        Err(signal.reason())
    };
    let result = race(call, aborted).await;
    signal.remove_event_listener_with_callback(EVENT, listener.as_ref().unchecked_ref())?;
    result
}
