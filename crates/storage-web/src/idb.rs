//! An async wrapper around IndexedDB.
//!
//! Invariant: a write succeeds only on its transaction's `complete` event, and only if the
//! transaction's `durability` attribute reads `strict`. That check is needed because browsers that
//! lack the option silently ignore it.

pub(crate) mod fence;

use std::cell::RefCell;
use std::rc::Rc;

use js_sys::{Array, ArrayBuffer, Promise, Uint8Array};
use overlane_core::store::{RecordName, StoreError};
use wasm_bindgen::prelude::*;
use wasm_bindgen_futures::JsFuture;
use web_sys::{
    DomException, Event, IdbKeyRange, IdbObjectStore, IdbOpenDbRequest, IdbRequest,
    IdbVersionChangeEvent,
};

use crate::platform::{Database, Transaction, commit_ignores_errors, indexed_db, object};
use crate::rows::{Key, Row};

/// The one object store of a database.
const OBJECT_STORE: &str = "records";

/// The largest integer that a JavaScript number represents exactly.
const NUMBER_MAX: f64 = 9_007_199_254_740_991.0;

/// The cause after a `close` event, which does not say whether the data is gone.
pub(crate) const CLOSED: &str = "the browser closed the database: reload the page";

/// A shared poison flag: once a cause is set, the open store refuses all further use.
#[derive(Debug, Clone, Default)]
pub(crate) struct Health(Rc<RefCell<Option<String>>>);

impl Health {
    /// Poisons the store. The first cause is kept.
    pub(crate) fn fail(&self, cause: String) {
        self.0.borrow_mut().get_or_insert(cause);
    }

    /// # Errors
    /// [`StoreError::Poisoned`] if the store has failed.
    pub(crate) fn check(&self) -> Result<(), StoreError> {
        match &*self.0.borrow() {
            Some(cause) => Err(StoreError::Poisoned {
                cause: cause.clone(),
            }),
            None => Ok(()),
        }
    }
}

/// An open database. Dropping it closes it.
#[derive(Debug)]
pub(crate) struct Idb {
    path: String,
    database: Database,
    /// The key that a later owner stores, once this one has set its [`fence`].
    fence_key: Option<JsValue>,
    // Keeps the database's `close` handler alive while it is open.
    _on_close: Closure<dyn FnMut(Event)>,
}

impl Idb {
    /// Opens a database at this version. A new database is initialised with `rows`.
    pub(crate) async fn open(
        path: &str,
        version: u32,
        rows: &[(JsValue, JsValue)],
        health: &Health,
    ) -> Result<Self, StoreError> {
        let no_storage = |error: &JsValue| StoreError::NoStorage {
            path: path.to_owned(),
            cause: words(error),
        };
        let factory = indexed_db()
            .ok_or_else(|| no_storage(&JsValue::from_str("the page has no IndexedDB")))?;
        let request = factory.open_with_u32(path, version);
        let request = request.map_err(|error| no_storage(&error))?;
        let rows = rows.to_vec();
        let upgrade = Closure::once(move |event: IdbVersionChangeEvent| fill(&event, &rows));
        request.set_onupgradeneeded(Some(upgrade.as_ref().unchecked_ref()));
        let opened = Promise::new(&mut |resolve, reject| {
            request.set_onsuccess(Some(&resolve));
            request.set_onerror(Some(&reject));
            request.set_onblocked(Some(&reject));
        });
        if let Err(event) = JsFuture::from(opened).await {
            return Err(not_opened(path, &request, &event));
        }
        let database: Database = request.result().unwrap_or_default().unchecked_into();
        let on_close = {
            let health = health.clone();
            Closure::new(move |_: Event| health.fail(CLOSED.into()))
        };
        database.set_onclose(Some(on_close.as_ref().unchecked_ref()));
        let idb = Self {
            path: path.to_owned(),
            database,
            fence_key: None,
            _on_close: on_close,
        };
        idb.check_kind()?;
        Ok(idb)
    }

    fn check_kind(&self) -> Result<(), StoreError> {
        let names = self.database.object_store_names();
        let only = (names.length() == 1).then(|| names.get(0)).flatten();
        if only.as_deref() == Some(OBJECT_STORE) {
            return Ok(());
        }
        Err(StoreError::WrongKind {
            path: self.path.clone(),
            cause: "its object stores are not those of a replay store".into(),
        })
    }

    /// Every row, read in one transaction.
    pub(crate) async fn rows(&self) -> Result<Vec<Row>, StoreError> {
        let failed = |error: &JsValue| self.failed("read", error);
        let read = || -> Result<_, JsValue> {
            let transaction =
                self.database
                    .transaction_with(OBJECT_STORE, "readonly", &object(&[]))?;
            let store = transaction.object_store(OBJECT_STORE)?;
            Ok((store.get_all_keys()?, store.get_all()?))
        };
        let (keys, values) = read().map_err(|error| failed(&error))?;
        // Requests complete in order.
        let values = last_answer(&values).await;
        let values: Array = values.map_err(|error| failed(&error))?.into();
        let keys: Array = keys.result().map_err(|error| failed(&error))?.into();
        let rows = keys.iter().zip(values.iter());
        let rows = rows.filter(|(key, _)| fence::number_of(key).is_none());
        let rows = rows.map(|(key, value)| Row {
            key: key_of(&key),
            bytes: bytes_of(&value),
        });
        Ok(rows.collect())
    }

    /// Runs `read` in one read-only transaction.
    pub(crate) async fn read<T>(
        &self,
        read: impl AsyncFnOnce(&IdbObjectStore) -> Result<T, JsValue>,
    ) -> Result<T, StoreError> {
        let read = async {
            let transaction =
                self.database
                    .transaction_with(OBJECT_STORE, "readonly", &object(&[]))?;
            read(&transaction.object_store(OBJECT_STORE)?).await
        };
        read.await.map_err(|error| self.failed("read", &error))
    }

    /// The source of the database's events.
    pub(crate) fn events(&self) -> &web_sys::EventTarget {
        &self.database
    }

    /// The error for a row that this crate did not write.
    pub(crate) fn foreign(&self) -> StoreError {
        StoreError::WrongKind {
            path: self.path.clone(),
            cause: "it holds rows of another program".into(),
        }
    }

    /// Runs `change` in one strict transaction, and waits for it to complete.
    pub(crate) async fn change<T>(
        &self,
        change: impl AsyncFnOnce(&IdbObjectStore) -> Result<T, JsValue>,
    ) -> Result<T, StoreError> {
        let failed = |error: &JsValue| self.failed("write", error);
        let (transaction, store) = self.strict()?;
        let done = Promise::new(&mut |resolve, reject| {
            transaction.set_oncomplete(Some(&resolve));
            transaction.set_onabort(Some(&reject));
        });
        let changed = match self.check_fence(&store) {
            Ok(()) => change(&store).await,
            Err(error) => Err(error),
        };
        let ended = match &changed {
            // It then commits by itself, once the page has seen that every request succeeded.
            Ok(_) if commit_ignores_errors() => Ok(()),
            Ok(_) => Transaction::commit(&transaction),
            Err(_) => transaction.abort(),
        };
        // If the transaction has already ended, its event reports why.
        drop(ended);
        match (JsFuture::from(done).await, changed) {
            (Ok(_), Ok(changed)) => Ok(changed),
            // A request of an aborted transaction does not name the cause, such as the quota.
            (_, Err(error)) => Err(failed(&transaction.error().map_or(error, JsValue::from))),
            (Err(event), Ok(_)) => Err(match transaction.error() {
                Some(error) => failed(&error),
                None => failed(&event),
            }),
        }
    }

    /// Checks that the browser honours strict durability.
    pub(crate) async fn check_strict(&self) -> Result<(), StoreError> {
        self.change(async |_| Ok(())).await
    }

    fn strict(&self) -> Result<(Transaction, IdbObjectStore), StoreError> {
        let failed = |error: JsValue| self.failed("write", &error);
        let options = object(&[("durability", JsValue::from_str("strict"))]);
        let transaction = self
            .database
            .transaction_with(OBJECT_STORE, "readwrite", &options)
            .map_err(failed)?;
        let transaction: Transaction = transaction.unchecked_into();
        if transaction.durability().as_deref() != Some("strict") {
            // The transaction is empty, so a failure to abort it is harmless.
            drop(transaction.abort());
            return Err(StoreError::NotStrict {
                path: self.path.clone(),
            });
        }
        let store = transaction.object_store(OBJECT_STORE).map_err(failed)?;
        Ok((transaction, store))
    }

    fn failed(&self, action: &'static str, error: &JsValue) -> StoreError {
        let name = error.dyn_ref().map(DomException::name).unwrap_or_default();
        if name == "QuotaExceededError" {
            return StoreError::Full {
                path: self.path.clone(),
            };
        }
        if name == "ConstraintError" {
            return StoreError::Locked {
                path: self.path.clone(),
                pid: None,
            };
        }
        StoreError::Io {
            action,
            path: self.path.clone(),
            cause: words(error),
        }
    }
}

impl Drop for Idb {
    fn drop(&mut self) {
        self.database.set_onclose(None);
        // The browser completes pending transactions before closing.
        self.database.close();
    }
}

/// Creates a new database's object store and initial rows. An error here aborts the upgrade, so
/// opening fails.
fn fill(event: &IdbVersionChangeEvent, rows: &[(JsValue, JsValue)]) -> Result<(), JsValue> {
    let request = event.target().ok_or("an event of no request")?;
    let request: IdbOpenDbRequest = request.unchecked_into();
    let database: Database = request.result()?.unchecked_into();
    if event.old_version() == 0.0 {
        let store = database.create_object_store(OBJECT_STORE)?;
        for (key, value) in rows {
            store.put_with_key(value, key)?;
        }
    }
    Ok(())
}

/// Converts a failed open request to an error.
fn not_opened(path: &str, request: &IdbOpenDbRequest, event: &JsValue) -> StoreError {
    let path = path.to_owned();
    let kind = event.dyn_ref().map(Event::type_).unwrap_or_default();
    if kind == "blocked" {
        give_up(request);
        return StoreError::Blocked { path };
    }
    let error = request.error().ok().flatten();
    let name = error.as_ref().map(DomException::name).unwrap_or_default();
    let cause = error.map_or_else(|| words(event), |error| words(&error));
    match name.as_str() {
        "QuotaExceededError" => StoreError::Full { path },
        "VersionError" => StoreError::WrongKind {
            path,
            cause: "it was created by a newer version".into(),
        },
        "InvalidStateError" | "SecurityError" | "NotAllowedError" => {
            StoreError::NoStorage { path, cause }
        }
        _ => StoreError::Io {
            action: "open",
            path,
            cause,
        },
    }
}

/// Abandons a blocked open request. If it succeeds later, closes the unused connection at once.
fn give_up(request: &IdbOpenDbRequest) {
    let close = Closure::once_into_js(|event: Event| {
        if let Some(request) = event.target() {
            let request: IdbOpenDbRequest = request.unchecked_into();
            if let Ok(database) = request.result() {
                database.unchecked_into::<Database>().close();
            }
        }
    });
    request.set_onsuccess(Some(close.unchecked_ref()));
    request.set_onupgradeneeded(None);
}

/// Waits for a request's result.
pub(crate) async fn answer(request: &IdbRequest) -> Result<JsValue, JsValue> {
    let answered = Promise::new(&mut |resolve, reject| {
        request.set_onsuccess(Some(&resolve));
        request.set_onerror(Some(&reject));
    });
    match JsFuture::from(answered).await {
        Ok(_) => request.result(),
        Err(event) => Err(request.error()?.map_or(event, JsValue::from)),
    }
}

/// Commits the transaction of its last request, and waits for the result. The transaction then ends even if this page
/// freezes, and holds up no other page.
pub(crate) async fn last_answer(request: &IdbRequest) -> Result<JsValue, JsValue> {
    if let Some(transaction) = request.transaction() {
        Transaction::commit(transaction.unchecked_ref())?;
    }
    answer(request).await
}

/// The key of a record's row.
pub(crate) fn record_key(name: RecordName) -> JsValue {
    Uint8Array::from(name.0.as_slice()).into()
}

/// The key of a frame.
#[expect(clippy::cast_precision_loss, reason = "a frame's number is below 2^53")]
pub(crate) fn frame_key(number: u64) -> JsValue {
    JsValue::from_f64(number as f64)
}

/// The key range of these frames.
pub(crate) fn frame_keys(frames: &std::ops::Range<u64>) -> Result<IdbKeyRange, JsValue> {
    let (from, to) = (frame_key(frames.start), frame_key(frames.end));
    IdbKeyRange::bound_with_lower_open_and_upper_open(&from, &to, false, true)
}

/// Copies bytes into a JavaScript value.
pub(crate) fn value(bytes: &[u8]) -> JsValue {
    Uint8Array::from(bytes).into()
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a whole number between 1 and 2^53"
)]
fn key_of(key: &JsValue) -> Key {
    if let Some(text) = key.as_string() {
        return Key::Text(text);
    }
    if let Some(number) = key.as_f64() {
        let is_number = (1.0..NUMBER_MAX).contains(&number) && number.fract() == 0.0;
        return if is_number {
            Key::Frame(number as u64)
        } else {
            Key::Other
        };
    }
    let bytes = key
        .dyn_ref()
        .map(|bytes: &ArrayBuffer| Uint8Array::new(bytes).to_vec());
    let name = bytes.and_then(|bytes| <[u8; 20]>::try_from(bytes).ok());
    name.map_or(Key::Other, |name| Key::Record(RecordName(name)))
}

fn bytes_of(value: &JsValue) -> Option<Vec<u8>> {
    value.dyn_ref().map(Uint8Array::to_vec)
}

/// Formats a JavaScript error as text.
pub(crate) fn words(error: &JsValue) -> String {
    match error.dyn_ref::<DomException>() {
        Some(error) => format!("{}: {}", error.name(), error.message()),
        None => match error.dyn_ref::<js_sys::Error>() {
            Some(error) => format!("{}: {}", error.name(), error.message()),
            None => error.as_string().unwrap_or_else(|| format!("{error:?}")),
        },
    }
}
