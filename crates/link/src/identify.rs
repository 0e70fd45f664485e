//! Asks which node answers at a URL, without opening a link.
//!
//! The request is an empty offer, because a node of any protocol names itself in its refusal. That name is not signed. It shows
//! that a node's own claim to a URL is right, and a later dial authenticates the node.

use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, Method, StatusCode};
use futures_util::future::BoxFuture;
use overlane_core::Did;

use super::error::LinkError;
use super::http::client::{Call, within};
use super::http::{Failure, HttpError, NodeUrl, OFFER_PATH, Posted};
use super::links::Links;

/// Marks the request, so that the node does not count it as a refused offer. On an OPTIONS request, it asks the
/// node to keep the connection open for an offer.
pub(crate) const PROBE_HEADER: HeaderName = HeaderName::from_static("overlane-probe");

impl Links {
    /// Checks that the node `wanted` answers at `url` within `deadline`.
    #[doc(hidden)]
    pub fn probe<'a>(
        &'a self,
        wanted: Did,
        url: &'a NodeUrl,
        deadline: Duration,
    ) -> BoxFuture<'a, Result<(), LinkError>> {
        Box::pin(async move {
            match self.identify(url, deadline).await? {
                found if found == wanted => Ok(()),
                found => Err(LinkError::OtherSigner { wanted, found }),
            }
        })
    }

    /// The account that the node at `url` claims.
    #[doc(hidden)]
    pub async fn identify(&self, url: &NodeUrl, deadline: Duration) -> Result<Did, HttpError> {
        let mut call = Call::new(Method::POST, OFFER_PATH);
        call.headers
            .insert(PROBE_HEADER, HeaderValue::from_static("1"));
        // Some proxies refuse a POST without it.
        call.headers
            .insert(axum::http::header::CONTENT_LENGTH, HeaderValue::from(0));
        let request = async move {
            match self.web().client.send(url, &call).await?.read().await? {
                Posted::Refused(refusal) => Ok(refusal.refuser),
                Posted::Answer(_) => Err(Failure::Status(StatusCode::OK)),
            }
        };
        within(url, deadline, request).await
    }
}
