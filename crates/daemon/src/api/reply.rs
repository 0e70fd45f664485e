//! The kinds of reply that an operation can declare.

use std::marker::PhantomData;

use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use serde::Serialize;

use super::extract::Answer;
use super::json::Json;
use super::route::Running;

/// A kind of reply.
pub(super) trait Output {
    /// What the handler returns.
    type Value: 'static;

    fn respond(value: Self::Value) -> Response;

    fn boxed(reply: impl Future<Output = Answer<Self::Value>> + Send + 'static) -> Running
    where
        Self: 'static,
    {
        Box::pin(reply.map(|reply| reply.map(Self::respond)))
    }
}

impl<T: Serialize + 'static> Output for Json<T> {
    type Value = T;

    fn respond(value: T) -> Response {
        Json(value).into_response()
    }
}

/// A reply whose handler writes the response itself, with a `T` in it.
pub(super) struct Written<T, Encoding = ()>(PhantomData<(T, Encoding)>);

/// A stream with a `T` on each line.
pub(super) type JsonLines<T> = Written<T, AsLines>;
pub(super) enum AsLines {}

/// A `T` in the caller's [`Format`](super::format::Format).
pub(super) type JsonOrCbor<T> = Written<T, AsAccepted>;
pub(super) enum AsAccepted {}

impl<T, Encoding> Output for Written<T, Encoding> {
    type Value = Response;

    fn respond(response: Response) -> Response {
        response
    }
}
