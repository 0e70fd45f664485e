//! The owner's side: a service that dispatches calls to named methods.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;

use async_trait::async_trait;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use overlane_peer::refs::typed::{Invocation, Rejection, Returned};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::value::{Encoded, ONE_REFERENCE, Slots, decode, encode_result};
use crate::refs::{Answer, Call, Service};

/// The result of a method. `?` converts any error or text, and the caller gets its message.
pub type MethodResult<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The most characters of an error's message that a caller gets, so that a rejection fits a frame.
const MESSAGE_MAX_CHARS: usize = 4_096;

type Running = BoxFuture<'static, MethodResult<Encoded>>;

/// Decodes the arguments and starts a method.
type Method<S> = Box<dyn Fn(S, &[u8], Slots) -> Result<Running, String> + Send + Sync>;

/// State and named methods, to [publish](super::Objects::publish) or [export](super::Objects::export).
///
/// Calls start in order and run concurrently. Each gets a clone of the state, so put shared data in an `Arc`.
/// A method that blocks before its first `await` delays the next call by about 100 ms.
///
/// A [`Node`](crate::Node) in the state keeps its node running until [`shutdown`](crate::Node::shutdown). A handle such as
/// [`Objects`](super::Objects) does not.
pub struct Object<S> {
    state: S,
    methods: BTreeMap<String, Method<S>>,
}

impl<S: Clone + Send + Sync + 'static> Object<S> {
    /// Creates an object without methods.
    pub fn new(state: S) -> Self {
        Self {
            state,
            methods: BTreeMap::new(),
        }
    }

    /// Adds or replaces a method. It takes the state and one value: a tuple for several arguments, `()` for none.
    #[must_use]
    pub fn method<A, T, F>(
        mut self,
        name: &str,
        run: impl Fn(S, A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        A: DeserializeOwned,
        T: Serialize,
        F: Future<Output = MethodResult<T>> + Send + 'static,
    {
        let method: Method<S> = Box::new(move |state, arguments, slots| {
            let running = run(state, decode(arguments, slots)?);
            Ok(running.map(|result| Ok(encode_result(result?)?)).boxed())
        });
        self.methods.insert(name.to_owned(), method);
        self
    }
}

impl<S> fmt::Debug for Object<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Object").field(&self.methods.keys()).finish()
    }
}

#[async_trait]
impl<S: Clone + Send + Sync + 'static> Service for Object<S> {
    async fn call(&self, call: Call) -> Answer {
        let Some(Invocation { method, arguments }) = Invocation::read(&call.bytes) else {
            return Answer::refuse("this object takes only typed calls of version 1");
        };
        let Some(start) = self.methods.get(method) else {
            return reject(Rejection::UNKNOWN_METHOD, method, "");
        };
        match start(self.state.clone(), arguments, call.refs) {
            Ok(running) => running.await.map_or_else(
                |error| reject(Rejection::FAILED, method, &error.to_string()),
                answer,
            ),
            Err(message) => reject(Rejection::BAD_ARGUMENTS, method, &message),
        }
    }
}

/// A result that is one object resolves the call's promise to it, which lets pipelined calls through.
fn answer(Encoded { bytes, refs }: Encoded) -> Answer {
    let object = refs
        .first()
        .filter(|_| bytes == ONE_REFERENCE)
        .and_then(|reference| reference.object());
    object.map_or_else(
        || Answer::Data(Returned(&bytes).to_bytes().into(), refs),
        Answer::Reference,
    )
}

fn reject(kind: u64, method: &str, message: &str) -> Answer {
    let message = &message.chars().take(MESSAGE_MAX_CHARS).collect::<String>();
    Answer::Refused(
        Rejection {
            kind,
            method,
            message,
        }
        .to_bytes()
        .into(),
    )
}
