//! The WebAssembly behind the pages in `web/`: a store inspector, an admission demo, a crash test
//! and a benchmark. `scripts/wasm build` compiles it.
#![cfg(target_family = "wasm")]

mod admissions;
mod batches;
mod bench;
mod inspector;
mod item;

use overlane_core::Coded;
use overlane_core::store::StoreError;
use wasm_bindgen::JsValue;

/// Formats an error for a page: its code, then its message.
fn said(error: &StoreError) -> JsValue {
    js_sys::Error::new(&format!("{}: {error}", error.code())).into()
}
