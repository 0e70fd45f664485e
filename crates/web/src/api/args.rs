//! Reads arguments from JavaScript. Nothing is coerced: a value of the wrong type is an error that names it.

use std::collections::BTreeMap;
use std::str::FromStr;

use js_sys::{Array, JsString, Object, Reflect, Symbol, Uint8Array};
use overlane_core::Did;
use overlane_core::group::GroupId;
use overlane_core::identity::AccountKey;
use wasm_bindgen::prelude::*;

use super::values::key;
use crate::error::{Error, Result};
use crate::node::Destination;
use crate::stores::CallId;

/// The largest whole number that JavaScript represents exactly.
const INTEGER_MAX: f64 = 9_007_199_254_740_991.0;

/// No peer identifier is longer. Decoding base58 takes quadratic time.
const PEER_MAX_BYTES: usize = 256;

/// An argument, or a field of one, with its name.
pub(super) struct Arg(pub(super) &'static str, pub(super) JsValue);

impl Arg {
    pub(super) fn expected(&self, what: &str) -> Error {
        Error::usage(
            "api/bad_request",
            format_args!("`{}` must be {what}", self.0),
        )
    }

    /// A field of an options object. An absent object has none.
    pub(super) fn get(&self, name: &'static str) -> Self {
        let value = self
            .1
            .is_object()
            .then(|| Reflect::get(&self.1, &key(name)));
        Self(name, value.and_then(Result::ok).unwrap_or_default())
    }

    /// `None` for `undefined` and `null`.
    pub(super) fn optional<T>(&self, read: impl FnOnce(&Self) -> Result<T>) -> Result<Option<T>> {
        let is_given = !self.1.is_undefined() && !self.1.is_null();
        is_given.then(|| read(self)).transpose()
    }

    pub(super) fn list<T>(&self, read: impl Fn(&Self) -> Result<T>) -> Result<Vec<T>> {
        let array: &Array = self.1.dyn_ref().ok_or_else(|| self.expected("an array"))?;
        array.iter().map(|it| read(&Self(self.0, it))).collect()
    }

    pub(super) fn text(&self) -> Result<String> {
        self.1.as_string().ok_or_else(|| self.expected("a string"))
    }

    /// The fields of a plain object of strings. A `Map` or a `Headers` would seem empty, so it is refused.
    pub(super) fn texts(&self) -> Result<BTreeMap<String, String>> {
        let invalid = || self.expected("a plain object of strings");
        let object: &Object = self.1.unchecked_ref();
        if !self.1.is_object() || Reflect::has(object, &Symbol::iterator()) != Ok(false) {
            return Err(invalid());
        }
        let field = |entry: JsValue| {
            let entry: Array = entry.unchecked_into();
            let texts = entry.get(0).as_string().zip(entry.get(1).as_string());
            texts.ok_or_else(invalid)
        };
        Object::entries(object).iter().map(field).collect()
    }

    pub(super) fn flag(&self) -> Result<bool> {
        self.1.as_bool().ok_or_else(|| self.expected("a boolean"))
    }

    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a whole number between 0 and 2^53"
    )]
    pub(super) fn number<T: TryFrom<u64>>(&self) -> Result<T> {
        let number = self.1.as_f64();
        number
            .filter(|it| (0.0..=INTEGER_MAX).contains(it) && it.fract() == 0.0)
            .and_then(|it| T::try_from(it as u64).ok())
            .ok_or_else(|| self.expected("a whole number that is neither negative nor too large"))
    }

    /// A string counts as its UTF-8 bytes.
    pub(super) fn bytes(&self) -> Result<Vec<u8>> {
        let bytes = self.1.dyn_ref().map(Uint8Array::to_vec);
        bytes
            .or_else(|| self.1.as_string().map(String::into_bytes))
            .ok_or_else(|| self.expected("a Uint8Array or a string"))
    }

    pub(super) fn parsed<T: FromStr<Err: Into<Error>>>(&self) -> Result<T> {
        self.text()?.parse().map_err(Into::into)
    }

    /// One of these strings.
    pub(super) fn choice<T: Copy>(&self, choices: &[(&str, T)]) -> Result<T> {
        let text = self.1.as_string();
        let chosen = choices.iter().find(|it| Some(it.0) == text.as_deref());
        chosen.map(|it| it.1).ok_or_else(|| {
            let names = Vec::from_iter(choices.iter().map(|it| it.0));
            self.expected(&format!("one of: {}", names.join(", ")))
        })
    }

    /// Text in the composed form that names have.
    pub(super) fn name(&self) -> Result<String> {
        Ok(JsString::from(self.text()?).normalize("NFC").into())
    }

    /// An account by its address or its published name.
    pub(super) fn peer(&self) -> Result<Destination> {
        Ok(match self.address() {
            Ok((did, key)) => Destination::Address(did, key),
            Err(unknown) => Destination::Name(self.name()?, unknown),
        })
    }

    pub(super) fn address(&self) -> Result<(Did, Option<AccountKey>)> {
        let text = self.text()?;
        let text = text.trim();
        if let Ok(did) = text.parse() {
            return Ok((did, None));
        }
        let key = Some(text).filter(|it| it.len() <= PEER_MAX_BYTES);
        let key = key.and_then(|it| it.parse().ok().or_else(|| AccountKey::from_peer_id(it)));
        key.map(|key| (key.did(), Some(key))).ok_or_else(|| {
            let what = "a DID of 40 hexadecimal digits, a did:key or a peer ID";
            Error::usage("api/bad_destination", self.expected(what).message)
        })
    }

    pub(super) fn call_id(&self) -> Result<CallId> {
        Ok(CallId {
            caller: self.get("caller").text()?,
            number: self.get("number").number()?,
        })
    }

    pub(super) fn post(&self) -> Result<overlane_logs::EnvelopeId> {
        let mut id = [0; 32];
        hex::decode_to_slice(self.text()?, &mut id)
            .map_err(|_| self.expected("post ids of 64 hexadecimal digits"))?;
        Ok(overlane_logs::EnvelopeId(id))
    }

    pub(super) fn group(&self) -> Result<GroupId> {
        let mut id = [0; 32];
        hex::decode_to_slice(self.text()?, &mut id).map_err(|_| {
            let what = "a group id of 64 hexadecimal digits";
            Error::usage("api/no_such_group", self.expected(what).message)
        })?;
        Ok(GroupId(id))
    }
}
