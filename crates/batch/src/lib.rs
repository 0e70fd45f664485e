//! Reads and writes the batches of messages that pass through the daemon's local API.
//!
//! This is the part of the API that runs once for each message. Only `overlane-daemon` uses it.

#![doc(hidden)]

pub mod cbor;
pub mod ids;
pub mod leased;
pub mod object;
pub mod outgoing;

use overlane_delivery::{BATCH_MAX, DeliveryError};
use serde::de::DeserializeOwned;

use self::object::{List, Object, TOO_MANY};

/// Why a request's list of messages or ids is refused.
#[derive(Debug)]
pub enum BatchError {
    /// It has more than [`BATCH_MAX`] entries.
    TooLarge,
    /// A message's `hex` field is not hexadecimal.
    NotHex,
    /// An id or a lease token is malformed.
    BadId(DeliveryError),
    /// Anything else, with a message for the client.
    Malformed(String),
}

/// The encoding of a structured request or response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// `application/json`
    Json,
    /// `application/cbor`
    Cbor,
}

/// A list in a structured body. A `Vec` would be parsed in full before it could be counted.
pub type Batch<T> = List<T, BATCH_MAX>;

/// Parses a body that can be as large as a message. To bound memory, `T` denies unknown fields, and
/// each of its fields is a string, an [`Object`] or a [`Batch`] of those.
///
/// # Errors
/// [`BatchError::TooLarge`] or [`BatchError::Malformed`]
pub fn parse<T: DeserializeOwned>(body: &[u8], encoding: Encoding) -> Result<T, BatchError> {
    let parsed = match encoding {
        Encoding::Json => serde_json::from_slice(body).map_err(|error| error.to_string()),
        Encoding::Cbor => cbor::from_cbor(body),
    };
    match parsed {
        Ok(Object(value)) => Ok(value),
        Err(cause) if cause.starts_with(TOO_MANY) => Err(BatchError::TooLarge),
        Err(cause) => Err(BatchError::Malformed(cause)),
    }
}

/// Collects at most one batch of items.
fn batch_of<T>(items: impl Iterator<Item = Result<T, BatchError>>) -> Result<Vec<T>, BatchError> {
    let mut batch = Vec::with_capacity(items.size_hint().0.min(BATCH_MAX));
    for item in items.take(BATCH_MAX + 1) {
        batch.push(item?);
    }
    match batch.len() {
        ..=BATCH_MAX => Ok(batch),
        _ => Err(BatchError::TooLarge),
    }
}
