//! A keep-alive connection for requests with query parameters and raw bodies.

use std::fmt::Display;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{Method, Request};
use data_encoding::HEXLOWER;
use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;

use super::{Client, ClientError, Sender};
use crate::api::body::VERBATIM_LINES;
use crate::api::ready::CURRENT_HEADER;
use crate::api::{PageReport, PostRequest, ReadGroupRequest};

/// The characters that are percent-encoded in queries and headers.
pub(in crate::api) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'/');

/// A request for a [`Connection`].
#[derive(Debug, Clone)]
#[must_use]
pub struct Call {
    method: Method,
    target: String,
    key: Option<String>,
    content_type: Option<&'static str>,
    body: Bytes,
}

impl Call {
    /// A request without parameters or a body.
    pub fn new(method: Method, path: impl Into<String>) -> Self {
        Self {
            method,
            target: path.into(),
            key: None,
            content_type: None,
            body: Bytes::new(),
        }
    }

    /// A `GET` request.
    pub fn get(path: impl Into<String>) -> Self {
        Self::new(Method::GET, path)
    }

    /// A `POST` request.
    pub fn post(path: impl Into<String>) -> Self {
        Self::new(Method::POST, path)
    }

    /// Adds a query parameter.
    pub fn param(mut self, name: &str, value: impl Display) -> Self {
        let separator = if self.target.contains('?') { "&" } else { "?" };
        self.target.extend([separator, name, "="]);
        self.target
            .extend(utf8_percent_encode(&value.to_string(), ESCAPED));
        self
    }

    /// Adds a query parameter, if it has a value.
    pub fn optional(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.param(name, value),
            None => self,
        }
    }

    /// Adds a duration as a query parameter, if it has a value.
    pub fn duration(self, name: &str, value: impl Into<Option<Duration>>) -> Self {
        self.optional(name, value.into().map(|it| format!("{}ms", it.as_millis())))
    }

    /// Adds the headers of a message, each as `NAME=VALUE`.
    pub fn headers(self, headers: &[String]) -> Self {
        let add = |call: Self, header| call.param("header", header);
        headers.iter().fold(self, add)
    }

    /// Sets the idempotency key.
    pub fn key(mut self, key: Option<&str>) -> Self {
        self.key = key.map(|key| format!("%\"{}\"", utf8_percent_encode(key, ESCAPED)));
        self
    }

    /// Sets the raw body.
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.body = body.into();
        self
    }

    fn json(mut self, value: &impl serde::Serialize) -> Self {
        self.content_type = Some("application/json");
        self.body(serde_json::to_vec(value).unwrap_or_default())
    }

    /// Sets the body for `/v1/groups/post`.
    pub fn posts(self, group: &str, bodies: &[&[u8]]) -> Self {
        self.json(&PostRequest {
            group: group.to_owned(),
            bodies: bodies.iter().map(|body| HEXLOWER.encode(body)).collect(),
        })
    }

    /// Sets a body of lines for `/v1/messages/batch`, which sends them as they are.
    pub fn lines(mut self, lines: impl Into<Bytes>) -> Self {
        self.content_type = Some(VERBATIM_LINES);
        self.body(lines)
    }

    /// The path with the query.
    pub fn target(&self) -> &str {
        &self.target
    }
}

/// Sends requests one after another. It reconnects between requests, and never repeats one.
#[derive(Debug)]
pub struct Connection {
    client: Client,
    idle: Option<Sender>,
    is_current: bool,
}

impl Client {
    /// A connection that opens with its first request and then stays open.
    pub fn connection(&self) -> Connection {
        Connection {
            client: self.clone(),
            idle: None,
            is_current: true,
        }
    }
}

impl Connection {
    /// Reads a page of posts. The future is boxed, so that it is compiled with this crate's optimisation.
    #[doc(hidden)]
    pub fn read_posts(
        &mut self,
        asked: &ReadGroupRequest,
    ) -> BoxFuture<'_, Result<PageReport, ClientError>> {
        Box::pin(self.send(Call::post("/v1/groups/read").json(asked)))
    }

    /// Like [`read_posts`](Self::read_posts), after a cursor.
    #[doc(hidden)]
    pub fn read_posts_after(
        &mut self,
        asked: &ReadGroupRequest,
        cursor: &str,
        wait: Option<Duration>,
    ) -> BoxFuture<'_, Result<PageReport, ClientError>> {
        let call = Call::post("/v1/groups/read").param("cursor", cursor);
        Box::pin(self.send(call.duration("wait", wait).json(asked)))
    }

    /// `false` if the node has said of its last successful response that it rests on saved names or posts, or came before
    /// the node had read its mail.
    pub fn is_current(&self) -> bool {
        self.is_current
    }

    /// Sends a request and reads its JSON response.
    ///
    /// # Errors
    /// After [`ClientError::Broken`], the request may or may not have taken effect.
    pub async fn send<T: DeserializeOwned>(&mut self, call: Call) -> Result<T, ClientError> {
        let response = self.fetch(call).await?;
        self.client.decode(&response)
    }

    async fn fetch(&mut self, call: Call) -> Result<Bytes, ClientError> {
        super::check_head(call.target.len() + call.key.as_ref().map_or(0, String::len))?;
        if let Some(sender) = &mut self.idle
            && sender.ready().await.is_err()
        {
            self.idle = None;
        }
        let mut sender = match self.idle.take() {
            Some(sender) => sender,
            None => self.client.open().await?,
        };
        let mut request = Request::builder().method(call.method).uri(call.target);
        if let Some(content_type) = call.content_type {
            request = request.header("content-type", content_type);
        }
        if let Some(key) = call.key {
            request = request.header("idempotency-key", key);
        }
        let response = self
            .client
            .exchange(&mut sender, request, call.body)
            .await?;
        self.is_current = !response.headers().contains_key(CURRENT_HEADER);
        let response = self.client.whole(response.into_body()).await?;
        self.idle = Some(sender);
        Ok(response)
    }
}
