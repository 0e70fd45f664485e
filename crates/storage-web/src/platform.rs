//! Bindings for browser APIs that `web-sys` lacks, or binds without the details that we must check.

use js_sys::{Function, Object, Promise};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{IdbFactory, IdbTransaction};

#[wasm_bindgen]
extern "C" {
    #[wasm_bindgen(js_name = indexedDB, thread_local_v2)]
    static INDEXED_DB: Option<IdbFactory>;

    #[wasm_bindgen(js_namespace = navigator, js_name = locks, thread_local_v2)]
    static LOCKS: Option<LockManager>;

    /// Web Locks of this origin.
    #[derive(Clone)]
    pub(crate) type LockManager;

    #[wasm_bindgen(method, catch)]
    pub(crate) fn request(
        this: &LockManager,
        name: &str,
        options: &Object,
        granted: &Function,
    ) -> Result<Promise, JsValue>;

    /// A database whose transactions accept a durability option.
    #[wasm_bindgen(extends = web_sys::IdbDatabase)]
    #[derive(Debug)]
    pub(crate) type Database;

    #[wasm_bindgen(method, catch, js_name = transaction)]
    pub(crate) fn transaction_with(
        this: &Database,
        store: &str,
        mode: &str,
        options: &Object,
    ) -> Result<IdbTransaction, JsValue>;

    /// A transaction with a `durability` attribute, which is absent if the browser lacks the
    /// feature.
    #[wasm_bindgen(extends = IdbTransaction)]
    pub(crate) type Transaction;

    #[wasm_bindgen(method, getter)]
    pub(crate) fn durability(this: &Transaction) -> Option<String>;

    #[wasm_bindgen(method, catch)]
    pub(crate) fn commit(this: &Transaction) -> Result<(), JsValue>;

    #[wasm_bindgen(js_name = setTimeout)]
    fn set_timeout(after: &Function, ms: u32) -> JsValue;

    #[wasm_bindgen(js_namespace = performance, js_name = now)]
    pub(crate) fn steady_ms() -> f64;

    type AbortSignal;

    #[wasm_bindgen(static_method_of = AbortSignal)]
    fn timeout(ms: u32) -> JsValue;
}

/// The page's IndexedDB factory, if available.
pub(crate) fn indexed_db() -> Option<IdbFactory> {
    INDEXED_DB.with(Clone::clone)
}

/// Whether `commit()` stores a transaction although one of its requests has failed. Gecko checks only the last request.
pub(crate) fn commit_ignores_errors() -> bool {
    thread_local! {
        // Only Gecko's errors have this field. Unlike the user agent, it cannot be configured.
        static IS_GECKO: bool = js_sys::Reflect::has(&js_sys::Error::new(""), &"fileName".into()) == Ok(true);
    }
    IS_GECKO.with(Clone::clone)
}

/// The origin's lock manager, if available.
pub(crate) fn locks() -> Option<LockManager> {
    LOCKS.with(Clone::clone)
}

/// An abort signal that fires after `ms` milliseconds.
pub(crate) fn signal_after(ms: u32) -> JsValue {
    AbortSignal::timeout(ms)
}

/// Sleeps for `ms` milliseconds.
pub(crate) async fn pause(ms: u32) {
    let promise = Promise::new(&mut |resolve, _| {
        set_timeout(&resolve, ms);
    });
    // A timer's promise is never rejected.
    let _ = JsFuture::from(promise).await;
}

/// An object with these fields.
pub(crate) fn object(fields: &[(&str, JsValue)]) -> Object {
    let object = Object::new();
    for (field, value) in fields {
        // Setting a field of a plain object does not fail.
        let _ = js_sys::Reflect::set(&object, &JsValue::from_str(field), value);
    }
    object
}
