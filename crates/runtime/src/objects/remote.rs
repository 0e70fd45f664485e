//! The holder's side: calls to the methods of an object.

use std::marker::PhantomData;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use overlane_peer::refs::AskOptions;
use overlane_peer::refs::typed::{Invocation, Returned};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ObjectError;
use super::value::{Encoded, ONE_REFERENCE, decode, encode_arguments};
use crate::refs::{CallError, Pending, Reason, Ref, RefState, Reply};

/// A reference to an [`Object`](super::Object) on this node or another. It can be a part of any argument or result,
/// and is released when its last clone is dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remote(Ref);

impl From<Ref> for Remote {
    fn from(reference: Ref) -> Self {
        Self(reference)
    }
}

impl Remote {
    /// Calls a method when awaited, and returns its result. Several arguments are a tuple, and none is `()`.
    ///
    /// Without a [timeout](MethodCall::timeout), it waits for as long as the owner is offline.
    ///
    /// # Cancel safety
    /// The method usually runs anyway, and can [notice](super::CallContext::abandoned) that its caller has given up.
    pub fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> MethodCall<T> {
        MethodCall {
            request: self.request(method, &arguments),
            timeout: None,
            result: PhantomData,
        }
    }

    /// Makes a one-way call, and returns once it is on this node's disk. Its result is discarded, and its error is logged.
    ///
    /// # Errors
    /// The object is known to be revoked or lost, or as for [`Ref::send`]. Nothing was sent then.
    pub async fn notify(&self, method: &str, arguments: impl Serialize) -> Result<(), ObjectError> {
        self.request(method, &arguments)
            .send_one_way(AskOptions::default())
            .await
    }

    /// Like [`notify`](Self::notify), but waits neither for room nor for the disk, so that no listener delays a
    /// broadcast. The call is durable no later than this node's next answer.
    ///
    /// # Errors
    /// Also `refs/window_full` if the listener is too far behind.
    pub async fn try_notify(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Result<(), ObjectError> {
        let mut options = AskOptions::default();
        (options.is_early, options.never_waits) = (true, true);
        self.request(method, &arguments).send_one_way(options).await
    }

    /// Calls a method that returns an object, and returns that object at once. Calls to it follow the first without
    /// a round trip. If the method fails, they fail with its error.
    ///
    /// # Errors
    /// Those of [`Ref::send`].
    pub async fn pipeline(
        &self,
        method: &str,
        arguments: impl Serialize,
    ) -> Result<Self, ObjectError> {
        let mut options = AskOptions::default();
        options.is_early = true;
        Ok(Self(
            self.request(method, &arguments)
                .send(options)
                .await?
                .promise(),
        ))
    }

    /// Revokes an object of this node and frees it. Running calls finish, and all others fail with `reason`.
    /// For a [pipelined](Self::pipeline) object, it first waits until that is [resolved](Self::resolved).
    ///
    /// # Errors
    /// Another node owns it, or it is already revoked.
    pub async fn revoke(&self, reason: &str) -> Result<(), ObjectError> {
        self.0.settled().await;
        Ok(self.0.revoke_soft(Reason::FIRST_FREE, reason).await?)
    }

    /// Waits until the object is revoked or lost, or this node has shut down.
    pub async fn lost(&self) -> RefState {
        self.0.lost().await
    }

    /// Waits until the last holder of an [exported](super::Objects::export) object has dropped it, has shut down or is
    /// [released](super::Objects::set_absence_limit), or until the object is revoked. It also waits for the object's
    /// running calls, unless it is a part of one.
    ///
    /// The `Remote` from `export` and its clones are not holders, so an owner can keep one for revoking. An object that
    /// is never handed out is never released. The wait also ends when this node has shut down.
    pub async fn released(&self) {
        self.0.released().await;
    }

    /// Waits until the method of a [pipelined](Self::pipeline) object has returned or failed. From then on, the object
    /// equals the one that was returned. Any other object is resolved from the start.
    pub async fn resolved(&self) -> &Self {
        self.0.settled().await;
        self
    }

    /// The underlying reference, for example to [store](Ref::token) it.
    pub fn reference(&self) -> &Ref {
        &self.0
    }

    fn request(&self, method: &str, arguments: &impl Serialize) -> Request {
        Request {
            target: self.0.clone(),
            method: method.to_owned(),
            arguments: encode_arguments(arguments),
        }
    }
}

#[derive(Debug)]
struct Request {
    target: Ref,
    method: String,
    arguments: Result<Encoded, String>,
}

impl Request {
    async fn send(self, options: AskOptions) -> Result<Pending, ObjectError> {
        let Self {
            target,
            method,
            arguments,
        } = self;
        match arguments {
            Ok(Encoded { bytes, refs }) => {
                let body = Invocation {
                    method: &method,
                    arguments: &bytes,
                }
                .to_bytes();
                Ok(target.send_with(body, refs, options).await?)
            }
            Err(message) => Err(ObjectError::BadArguments { method, message }),
        }
    }

    async fn send_one_way(self, mut options: AskOptions) -> Result<(), ObjectError> {
        if let RefState::Revoked(cause) | RefState::Broken(cause) = self.target.state() {
            return Err(CallError::Broken(cause).into());
        }
        options.is_one_way = true;
        self.send(options).await.map(drop)
    }

    async fn reply(self, timeout: Option<Duration>) -> Result<Reply, ObjectError> {
        let method = self.method.clone();
        let reply = async { Ok(self.send(AskOptions::default()).await?.await?) };
        match timeout {
            Some(after) => tokio::time::timeout(after, reply)
                .await
                .map_err(|_| ObjectError::Timeout { method, after })?,
            None => reply.await,
        }
    }
}

/// A call from [`Remote::call`].
#[derive(Debug)]
#[must_use = "a call is sent only when it is awaited"]
pub struct MethodCall<T> {
    request: Request,
    timeout: Option<Duration>,
    result: PhantomData<fn() -> T>,
}

impl<T> MethodCall<T> {
    /// Gives up with `refs/timeout` after this time. The method may still run.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self {
            timeout: Some(timeout),
            ..self
        }
    }
}

impl<T: DeserializeOwned + 'static> IntoFuture for MethodCall<T> {
    type Output = Result<T, ObjectError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let method = self.request.method.clone();
        let result = move |Reply { bytes, refs }| {
            let decoded = match Returned::read(&bytes) {
                Some(Returned(value)) => decode(value, refs),
                None if bytes.is_empty() && refs.len() == 1 => decode(ONE_REFERENCE, refs),
                None => Err("it is not a typed result of version 1".to_owned()),
            };
            decoded.map_err(|message| ObjectError::BadResult { method, message })
        };
        self.request
            .reply(self.timeout)
            .map(|reply| reply.and_then(result))
            .boxed()
    }
}
