//! Reads and writes lists of message ids and lease tokens.

use std::fmt::{Display, Write};

use overlane_delivery::{LeaseToken, SendStatus};
use serde::Deserialize;

use crate::{Batch, BatchError, Encoding, batch_of, parse};

/// Room for a message id or a lease token as text.
pub const ID_BYTES: usize = 56;

/// Formats an id or a token with one allocation, where `to_string` takes three.
pub fn id_text(id: impl Display) -> String {
    let mut text = String::with_capacity(ID_BYTES);
    // Writing to a string cannot fail.
    let _ = write!(text, "{id}");
    text
}

/// The ids of accepted messages as text.
pub fn of_statuses(statuses: &[SendStatus]) -> Vec<String> {
    statuses.iter().map(|status| id_text(status.id)).collect()
}

/// Message ids or lease tokens in JSON. As text, they are separated by whitespace.
#[derive(Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MessageIds {
    /// At most 8,192.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<String>))]
    ids: Batch<String>,
}

/// The tokens in a [`MessageIds`].
///
/// # Errors
/// [`BatchError`]
pub fn from_object(body: &[u8], encoding: Encoding) -> Result<Vec<LeaseToken>, BatchError> {
    from_list(&parse::<MessageIds>(body, encoding)?.ids)
}

/// The tokens in a list.
///
/// # Errors
/// [`BatchError::BadId`]
pub fn from_list(ids: &Batch<String>) -> Result<Vec<LeaseToken>, BatchError> {
    batch_of(ids.0.iter().map(|id| token(id)))
}

/// The tokens in a text that separates them by whitespace.
///
/// # Errors
/// [`BatchError`]
pub fn from_words(body: &[u8]) -> Result<Vec<LeaseToken>, BatchError> {
    let words = str::from_utf8(body).map_err(|error| BatchError::Malformed(error.to_string()))?;
    batch_of(words.split_ascii_whitespace().map(token))
}

fn token(id: &str) -> Result<LeaseToken, BatchError> {
    id.parse().map_err(BatchError::BadId)
}
