//! Gives a store a single owner. Two pages that reserved sequences from one store would fork its
//! streams, so a page holds a Web Lock until it closes the store or is itself closed.

use std::cell::RefCell;
use std::rc::Rc;

use futures_channel::oneshot;
use js_sys::{Function, Promise};
use overlane_core::store::StoreError;
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::{JsFuture, spawn_local};
use web_sys::DomException;

use crate::idb::{Health, words};
use crate::platform::{locks, object, signal_after};

/// A lock guard. Dropping it releases the lock.
#[derive(Debug)]
pub(crate) struct Lock {
    release: Function,
}

impl Lock {
    /// Acquires the lock, waiting up to `wait_ms` for another page to release it. If the lock is
    /// stolen later, the store is poisoned.
    pub(crate) async fn take(
        path: &str,
        wait_ms: u32,
        health: &Health,
    ) -> Result<Self, StoreError> {
        let no_storage = |cause: String| StoreError::NoStorage {
            path: path.to_owned(),
            cause,
        };
        let locks = locks().ok_or_else(|| {
            no_storage(
                "Web Locks are unavailable, so the page cannot get exclusive access to the store"
                    .into(),
            )
        })?;
        let (told, granted) = oneshot::channel();
        let told = Rc::new(RefCell::new(Some(told)));
        let mut release = None;
        let held = Promise::new(&mut |resolve, _| release = Some(resolve));
        let grant = {
            let told = Rc::clone(&told);
            Closure::once_into_js(move |lock: JsValue| -> Promise {
                tell(&told, if lock.is_null() { Err(None) } else { Ok(()) });
                if lock.is_null() {
                    Promise::resolve(&lock)
                } else {
                    held
                }
            })
        };
        let mut options = vec![("mode", JsValue::from_str("exclusive"))];
        match wait_ms {
            0 => options.push(("ifAvailable", JsValue::TRUE)),
            wait_ms => options.push(("signal", signal_after(wait_ms))),
        }
        let ended = locks
            .request(path, &object(&options), grant.unchecked_ref())
            .map_err(|error| no_storage(words(&error)))?;
        let health = health.clone();
        spawn_local(async move {
            // The request settles when the lock is released, times out, or is stolen.
            if let Err(error) = JsFuture::from(ended).await {
                let name = error.dyn_ref().map(DomException::name).unwrap_or_default();
                let too_late = ["AbortError", "TimeoutError"].contains(&name.as_str());
                tell(&told, Err((!too_late).then(|| words(&error))));
                health.fail(format!("the store's lock was lost: {}", words(&error)));
            }
        });
        match (granted.await, release) {
            (Ok(Ok(())), Some(release)) => Ok(Self { release }),
            (Ok(Err(Some(cause))), _) => Err(no_storage(cause)),
            _ => Err(StoreError::Locked {
                path: path.to_owned(),
                pid: None,
            }),
        }
    }
}

/// The result of a lock request. `Err(None)` means that another page holds the lock.
type Granted = Result<(), Option<String>>;

/// Reports the result of the lock request. Only the first call has an effect.
fn tell(told: &RefCell<Option<oneshot::Sender<Granted>>>, granted: Granted) {
    if let Some(told) = told.borrow_mut().take() {
        // Sending fails only if the caller has stopped waiting for the lock.
        let _ = told.send(granted);
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Resolving a promise does not fail.
        let _ = self.release.call0(&JsValue::UNDEFINED);
    }
}
