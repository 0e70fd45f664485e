//! Serde support: ids and states are strings, as on the command line, and bodies can be JSON.

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{LeaseToken, MessageId, QueuedMessage, Reply, SendState};

/// Encodes a value as JSON, for the body of a message, a request or a reply. [`QueuedMessage::json`] and
/// [`Reply::json`] decode it.
///
/// # Errors
/// The value has no JSON form, such as a map whose keys are not strings.
pub fn to_json(value: &(impl Serialize + ?Sized)) -> serde_json::Result<Bytes> {
    serde_json::to_vec(value).map(Bytes::from)
}

impl QueuedMessage {
    /// Decodes the body as JSON.
    ///
    /// # Errors
    /// The body is not the JSON of a `T`. A retry cannot change that, so a handler should park the message.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        serde_json::from_slice(&self.body)
    }
}

impl Reply {
    /// Decodes the body as JSON.
    ///
    /// # Errors
    /// The body is not the JSON of a `T`.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        serde_json::from_slice(&self.body)
    }
}

overlane_core::serde_as_text!(MessageId, LeaseToken);

impl Serialize for SendState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for SendState {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let states = [
            Self::Queued,
            Self::Held,
            Self::Delivered,
            Self::Cancelled,
            Self::Expired,
            Self::Rejected,
            Self::CancelledUnconfirmed,
            Self::ExpiredUnconfirmed,
            Self::Unconfirmed,
        ];
        let state = states.into_iter().find(|state| state.name() == name);
        state.ok_or_else(|| {
            serde::de::Error::custom(format_args!("{name:?} is not the state of a message"))
        })
    }
}
