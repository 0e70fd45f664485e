//! Reads the headers of messages from a query or a batch.

use std::fmt;

use axum::extract::{FromRequestParts, Query};
use axum::http::Uri;
use axum::http::request::Parts;
use overlane_runtime::delivery::{DeliveryError, HEADERS_MAX_BYTES, Headers, check_headers};
use serde::de::{DeserializeOwned, Error, MapAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};

use crate::api::error::ApiError;
use crate::api::extract::bad_request;

/// A query's parameters, and its `header=NAME=VALUE` pairs. Only those may be repeated.
pub(super) struct WithHeaders<T>(pub(super) T, pub(super) Headers);

fn parse<T: DeserializeOwned>(pairs: &[&str]) -> Result<T, ApiError> {
    let uri = format!("/?{}", pairs.join("&")).parse::<Uri>();
    Ok(Query::try_from_uri(&uri.map_err(bad_request)?)?.0)
}

/// Adds a header, and fails as soon as there are too many.
fn add(headers: &mut Headers, name: &str, value: Option<&str>) -> Result<(), DeliveryError> {
    let reason = match value {
        None => "write it as NAME=VALUE",
        Some(_) if headers.contains_key(name) => "it is given twice",
        Some(value) => {
            headers.insert(name.to_owned(), value.to_owned());
            return match headers.len() > HEADERS_MAX_BYTES {
                true => check_headers(headers),
                false => Ok(()),
            };
        }
    };
    let name = name.chars().take(64).collect();
    Err(DeliveryError::BadHeader { name, reason })
}

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for WithHeaders<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let (query, mut headers) = (parts.uri.query().unwrap_or_default(), Headers::new());
        if !query.contains("header=") {
            return Ok(Self(Query::try_from_uri(&parts.uri)?.0, headers));
        }
        let (pairs, rest): (Vec<_>, Vec<_>) =
            query.split('&').partition(|it| it.starts_with("header="));
        for (_, header) in parse::<Vec<(String, String)>>(&pairs)? {
            match header.split_once('=') {
                Some((name, value)) => add(&mut headers, name, Some(value))?,
                None => add(&mut headers, &header, None)?,
            }
        }
        check_headers(&headers)?;
        Ok(Self(parse(&rest)?, headers))
    }
}

/// The headers of one message in a batch. Unlike a map, it takes bounded memory.
pub(super) struct HeaderObject(pub(super) Headers);

impl<'de> Visitor<'de> for HeaderObject {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of header names and text values")
    }

    // The default would quote the string in full.
    fn visit_str<E: Error>(self, _: &str) -> Result<Self, E> {
        Err(E::invalid_type(Unexpected::Other("string"), &self))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, String>()? {
            add(&mut self.0, &name, Some(&value)).map_err(A::Error::custom)?;
        }
        check_headers(&self.0).map_err(A::Error::custom)?;
        Ok(self)
    }
}

impl<'de> Deserialize<'de> for HeaderObject {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(Headers::new()))
    }
}
