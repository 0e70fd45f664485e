//! Reads the headers of messages from a query.

use axum::extract::Query;
use axum::http::Uri;
use overlane_batch::outgoing::add_header;
use overlane_runtime::delivery::{Headers, check_headers};
use serde::de::DeserializeOwned;

use crate::api::error::ApiError;
use crate::api::extract::{Incoming, Input, bad_request};

/// A query's parameters, and its `header=NAME=VALUE` pairs. Only those may be repeated.
pub(in crate::api) struct WithHeaders<T>(pub(super) T, pub(super) Headers);

fn parse<T: DeserializeOwned>(pairs: &[&str]) -> Result<T, ApiError> {
    let uri = format!("/?{}", pairs.join("&")).parse::<Uri>();
    Ok(Query::try_from_uri(&uri.map_err(bad_request)?)?.0)
}

impl<T: DeserializeOwned> Input for WithHeaders<T> {
    type Value = Self;

    fn parse(Incoming { parts, .. }: &mut Incoming) -> Result<Self, ApiError> {
        let (query, mut headers) = (parts.uri.query().unwrap_or_default(), Headers::new());
        if !query.contains("header=") {
            return Ok(Self(Query::try_from_uri(&parts.uri)?.0, headers));
        }
        let (pairs, rest): (Vec<_>, Vec<_>) =
            query.split('&').partition(|it| it.starts_with("header="));
        for (_, header) in parse::<Vec<(String, String)>>(&pairs)? {
            match header.split_once('=') {
                Some((name, value)) => add_header(&mut headers, name, Some(value))?,
                None => add_header(&mut headers, &header, None)?,
            }
        }
        check_headers(&headers)?;
        Ok(Self(parse(&rest)?, headers))
    }
}
