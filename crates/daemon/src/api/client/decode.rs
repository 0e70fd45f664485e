//! Decodes responses in this crate's code, so that each caller of the client does not compile the decoders again.

use serde::de::DeserializeOwned;

use crate::api::delivery::{BatchAccepted, MessageList};
use crate::api::{FollowLine, PageReport, PostedReport};

/// Compiles the decoders of large responses here. The compiler reuses a generic function that is never inlined
/// from the crate that first has it.
pub static BULK_DECODERS: &[fn(&[u8]) -> bool] = &[
    |bytes| json::<BatchAccepted>(bytes).is_ok(),
    |bytes| json::<FollowLine>(bytes).is_ok(),
    |bytes| json::<MessageList>(bytes).is_ok(),
    |bytes| json::<PageReport>(bytes).is_ok(),
    |bytes| json::<PostedReport>(bytes).is_ok(),
];

#[inline(never)]
pub(super) fn json<T: DeserializeOwned>(bytes: &[u8]) -> serde_json::Result<T> {
    serde_json::from_slice(bytes)
}

#[inline(never)]
pub(super) fn line_end(bytes: &[u8]) -> Option<usize> {
    bytes.iter().position(|&byte| byte == b'\n')
}
