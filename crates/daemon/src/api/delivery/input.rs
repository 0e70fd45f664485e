//! Validates the options and lists of delivery requests.

use axum::body::Bytes;
use overlane_core::transaction::Namespace;
use overlane_runtime::delivery::{BATCH_MAX, Filter, NewMessage};
pub use overlane_runtime::input::parse_duration;
use serde::Deserialize;

use crate::api::error::ApiError;
use crate::api::extract::{Period, bad_request};
use crate::api::state::Daemon;

/// Messages in a listing, unless the request says otherwise.
pub(super) const LISTED_DEFAULT: usize = 100;

/// What a request waits for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub(super) enum Goal {
    /// The end of the first attempt: delivered, held, or queued for a known reason.
    Settled,
    /// A final state.
    #[default]
    Final,
    /// Delivery, and the destination's signed receipt. The message must travel alone.
    Receipt,
}

/// Checks a parameter that counts messages.
pub(super) fn count(name: &str, value: usize) -> Result<usize, ApiError> {
    match value {
        1..=BATCH_MAX => Ok(value),
        _ => Err(bad_request(format!(
            "{name} must be between 1 and {BATCH_MAX}"
        ))),
    }
}

pub(super) fn lease_time(Period(lease): Period) -> Result<std::time::Duration, ApiError> {
    match lease.as_millis() {
        0 => Err(bad_request("the lease must be at least 1ms")),
        _ => Ok(lease),
    }
}

pub(super) async fn filter(
    daemon: &Daemon,
    from: Option<&str>,
    namespace: Option<String>,
) -> Result<Filter, ApiError> {
    let mut filter = Filter::default();
    filter.from = daemon.resolve_optional(from).await?;
    filter.namespace = namespace.map(checked_namespace).transpose()?;
    Ok(filter)
}

pub(super) fn new_message(
    body: Bytes,
    namespace: Option<String>,
    ttl: Option<Period>,
) -> Result<NewMessage, ApiError> {
    let mut message = NewMessage::new(body);
    if let Some(namespace) = namespace {
        message.namespace = checked_namespace(namespace)?;
    }
    if let Some(Period(ttl)) = ttl {
        message = message.ttl(ttl);
    }
    Ok(message)
}

fn checked_namespace(namespace: String) -> Result<String, ApiError> {
    let namespace = Namespace::new(namespace.trim()).map_err(ApiError::Namespace)?;
    Ok(namespace.as_str().to_owned())
}
