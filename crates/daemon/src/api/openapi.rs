//! The OpenAPI document. A test generates it from the declared operations, so that no program contains the generator.

#[cfg(test)]
mod describe;
#[cfg(test)]
mod generate;

use axum::response::{IntoResponse, Response};
use serde::ser::Error;
use serde::{Serialize, Serializer};

#[cfg(test)]
pub(super) use self::describe::Description;
use super::extract::Answer;
use super::json::Json;
use super::state::Shared;

const DOCUMENT: &str = include_str!("../../openapi.json");

/// The OpenAPI document as it is published.
#[doc(hidden)]
#[derive(Debug)]
pub struct PublishedOpenApi;

impl Serialize for PublishedOpenApi {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Unlike that of `serde_json`, this value keeps the order of a map.
        let document: ciborium::Value = serde_json::from_str(DOCUMENT).map_err(Error::custom)?;
        document.serialize(serializer)
    }
}

pub(super) async fn document(_: Shared) -> Answer<Response> {
    Ok(Json(PublishedOpenApi).into_response())
}
