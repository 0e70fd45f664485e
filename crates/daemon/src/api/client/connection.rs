//! Requests with query parameters and bodies, and a keep-alive connection for them.

use std::fmt::Display;
use std::marker::PhantomData;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{Method, Request, request};
use data_encoding::HEXLOWER;
use futures_util::future::BoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Client, ClientError, Sender};
use crate::api::body::VERBATIM_LINES;
use crate::api::operations::READ_GROUP;
use crate::api::ready::CURRENT_HEADER;
use crate::api::{Operation, PageReport, PostRequest, ReadGroupRequest};

/// The characters that are percent-encoded in queries and headers.
pub(in crate::api) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'/');

impl<Reply> Operation<(), Reply> {
    /// A request for this operation.
    pub fn call(&self) -> Call<Reply> {
        Call::new(self.method.clone(), self.path)
    }

    /// A request for this operation on one message, whose id is part of the path.
    pub fn of(&self, id: impl Display) -> Call<Reply> {
        let path = self.path.replace("{id}", &id.to_string());
        Call::new(self.method.clone(), path)
    }
}

impl<Request: Serialize, Reply> Operation<Request, Reply> {
    /// A request for this operation, with its JSON body.
    pub fn with(&self, request: &Request) -> Call<Reply> {
        Call::new(self.method.clone(), self.path).json(request)
    }
}

impl<Reply> From<Operation<(), Reply>> for Call<Reply> {
    fn from(operation: Operation<(), Reply>) -> Self {
        operation.call()
    }
}

/// A request whose response is a `Reply`. An [`Operation`] makes one.
#[derive(Debug, Clone)]
#[must_use]
pub struct Call<Reply> {
    pub(super) untyped: UntypedCall,
    reply: PhantomData<fn() -> Reply>,
}

/// What is sent for a [`Call`]. The code that sends it is compiled once.
#[derive(Debug, Clone)]
pub(super) struct UntypedCall {
    method: Method,
    target: String,
    key: Option<String>,
    content_type: Option<&'static str>,
    pub(super) body: Bytes,
}

impl UntypedCall {
    pub(super) fn check_head(&self) -> Result<(), ClientError> {
        super::check_head(self.target.len() + self.key.as_ref().map_or(0, String::len))
    }

    pub(super) fn head(&self) -> request::Builder {
        let mut request = Request::builder().method(&self.method).uri(&self.target);
        if let Some(content_type) = self.content_type {
            request = request.header("content-type", content_type);
        }
        if let Some(key) = &self.key {
            request = request.header("idempotency-key", key);
        }
        request
    }

    fn add_param(&mut self, name: &str, value: &dyn Display) {
        let separator = if self.target.contains('?') { "&" } else { "?" };
        self.target.extend([separator, name, "="]);
        self.target
            .extend(utf8_percent_encode(&value.to_string(), ESCAPED));
    }
}

impl<Reply> Call<Reply> {
    /// A request for any path, without parameters or a body.
    pub fn new(method: Method, path: impl Into<String>) -> Self {
        let untyped = UntypedCall {
            method,
            target: path.into(),
            key: None,
            content_type: None,
            body: Bytes::new(),
        };
        let reply = PhantomData;
        Self { untyped, reply }
    }

    /// Decodes the response as another type, such as one that keeps every field or none.
    pub fn decode_as<T>(self) -> Call<T> {
        Call {
            untyped: self.untyped,
            reply: PhantomData,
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
        self.untyped.add_param(name, &value);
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
        self.untyped.key = key.map(|key| format!("%\"{}\"", utf8_percent_encode(key, ESCAPED)));
        self
    }

    /// Sets the raw body.
    pub fn body(mut self, body: impl Into<Bytes>) -> Self {
        self.untyped.body = body.into();
        self
    }

    /// Sets a JSON body.
    pub fn json(mut self, value: &impl Serialize) -> Self {
        self.untyped.content_type = Some("application/json");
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
        self.untyped.content_type = Some(VERBATIM_LINES);
        self.body(lines)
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
        Box::pin(self.send(READ_GROUP.with(asked)))
    }

    /// Like [`read_posts`](Self::read_posts), after a cursor.
    #[doc(hidden)]
    pub fn read_posts_after(
        &mut self,
        asked: &ReadGroupRequest,
        cursor: &str,
        wait: Option<Duration>,
    ) -> BoxFuture<'_, Result<PageReport, ClientError>> {
        let call = READ_GROUP.with(asked).param("cursor", cursor);
        Box::pin(self.send(call.duration("wait", wait)))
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
    pub async fn send<T: DeserializeOwned>(&mut self, call: Call<T>) -> Result<T, ClientError> {
        let response = self.fetch(call.untyped).await?;
        self.client.decode(&response)
    }

    async fn fetch(&mut self, call: UntypedCall) -> Result<Bytes, ClientError> {
        call.check_head()?;
        if let Some(sender) = &mut self.idle
            && sender.ready().await.is_err()
        {
            self.idle = None;
        }
        let mut sender = match self.idle.take() {
            Some(sender) => sender,
            None => self.client.open().await?,
        };
        let response = self
            .client
            .exchange(&mut sender, call.head(), call.body)
            .await?;
        self.is_current = !response.headers().contains_key(CURRENT_HEADER);
        let response = self.client.whole(response.into_body()).await?;
        self.idle = Some(sender);
        Ok(response)
    }
}
