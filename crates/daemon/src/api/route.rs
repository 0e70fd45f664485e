//! The parts of an operation's declaration, and the macro that [`operations`](super::operations) lists them with.

use std::marker::PhantomData;

use axum::http::Method;
use axum::response::Response;
use futures_util::future::BoxFuture;
use overlane_core::wire::bounds::MESSAGE_MAX_BYTES;
use overlane_runtime::delivery::BODY_MAX_BYTES;

use super::error::ApiError;
use super::extract::{Incoming, REQUEST_MAX_BYTES};
use super::state::Shared;

/// An operation as its clients see it. `Request` is its JSON body, or `()` if it has none.
#[derive(Debug)]
pub struct Operation<Request, Reply> {
    pub(super) method: &'static Method,
    /// The path, in which a name in braces stands for one segment.
    pub path: &'static str,
    pub(super) types: PhantomData<fn(Request) -> Reply>,
}

/// A handler that has its arguments.
pub(super) type Running = BoxFuture<'static, Result<Response, ApiError>>;

/// Parses a handler's arguments and calls it. This is the only code of the server that is compiled for each operation.
pub(super) type Start = fn(Shared, &mut Incoming) -> Result<Running, ApiError>;

/// An operation as the server sees it. Each option of a declaration is the method of the same name.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub(super) method: &'static Method,
    pub(super) path: &'static str,
    pub(super) start: Start,
    /// Whether an argument needs the whole body.
    pub(super) reads_body: bool,
    pub(super) callers: Callers,
    pub(super) confine: Option<Confine>,
    pub(super) body: BodyKind,
    pub(super) waits: Waits,
    pub(super) is_verbatim: bool,
}

/// Who may call an operation, besides the node's owner.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Callers {
    /// No application's token reaches it. This is the default.
    OwnerOnly,
    /// Every application. The handler must do all of its work through the receive queue.
    Apps,
    /// Applications that can send. The handler must do all of its work through the two queues, or through `Node::live`.
    SendingApps,
    /// Applications with groups. The handler must find its group with `Node::find_group` or `Node::groups`, which know
    /// only those of the application.
    GroupApps,
    /// Applications that can send, if they ask for an object session. The session confines them.
    AppSessions,
    /// Browsers, only on TCP and without a token. The reply must contain no data of the node.
    Browsers,
}

/// A further rule for the requests of applications.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Confine {
    /// The parameter `namespace` is the application's name by default.
    DefaultNamespace,
    /// A request without `namespace` is forbidden.
    RequireNamespace,
    /// The reply is a stream that the node itself would not end with the token.
    EndWithToken,
}

/// What a request's body is, which decides its limit and the encodings that it may have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyKind {
    /// The fields of a request. This is the default.
    Fields,
    /// Many messages, or their ids.
    Batch,
    /// One message, which the node forwards without reading it.
    Message,
    /// A message that reaches its handler even if it is too large, so that the handler can end the request that it answers.
    Reply,
    /// A line of JSON, and one transaction's message.
    Upload,
    /// A file of any size.
    File,
}

impl BodyKind {
    /// The limit of a body that is read whole.
    pub(super) const fn max_bytes(self) -> usize {
        match self {
            Self::Fields | Self::File => REQUEST_MAX_BYTES,
            // A line ending may follow the largest message.
            Self::Batch | Self::Message | Self::Reply => BODY_MAX_BYTES + 2,
            Self::Upload => MESSAGE_MAX_BYTES + 4 * 1024,
        }
    }
}

/// When a call counts against the limits on waiting calls. A `wait` above zero always makes it count.
#[derive(Clone, Copy)]
pub(super) enum Waits {
    /// Only with such a `wait`. This is the default.
    IfAsked,
    /// Also without the parameter `wait`.
    ByDefault,
    /// Also with `reach=true`.
    ToReach,
    Always,
    /// Always, and against the limit on open streams instead.
    AsStream,
}

impl Route {
    pub(super) const fn new(
        method: &'static Method,
        path: &'static str,
        reads_body: bool,
        start: Start,
    ) -> Self {
        Self {
            method,
            path,
            start,
            reads_body,
            callers: Callers::OwnerOnly,
            confine: None,
            body: BodyKind::Fields,
            waits: Waits::IfAsked,
            is_verbatim: false,
        }
    }

    pub(super) const fn callers(self, callers: Callers) -> Self {
        Self { callers, ..self }
    }

    pub(super) const fn confine(mut self, rule: Confine) -> Self {
        self.confine = Some(rule);
        self
    }

    pub(super) const fn body(self, body: BodyKind) -> Self {
        Self { body, ..self }
    }

    pub(super) const fn waits(self, waits: Waits) -> Self {
        Self { waits, ..self }
    }

    /// The reply gets no contact names: it carries bulk data, names contacts itself, or has none to name.
    pub(super) const fn verbatim(mut self) -> Self {
        self.is_verbatim = true;
        self
    }
}

/// The type in a declaration's `Json<T>` argument, or `()`.
macro_rules! json_body {
    () => { () };
    (Json<$request:ty> $($rest:tt)*) => { $request };
    ($other:tt $($rest:tt)*) => { $crate::api::route::json_body!($($rest)*) };
}

/// Makes an [`Operation`] of each declaration, the list `ROUTES` of all, and in tests their descriptions for OpenAPI.
macro_rules! declare_operations {
    ($(
        $(#[doc = $doc:literal])+
        $(#[openapi($($detail:ident $(::<$schema:ty>)? ($($text:literal),*)),+)])*
        $name:ident: $method:ident $path:literal $(, $option:ident($($value:ident)?))*
            => $($handler:ident)::+($($input:ident $(<$of:ty>)?),*) -> $output:ident<$reply:ty>;
    )*) => {
        $(
            $(#[doc = $doc])+
            pub const $name: Operation<json_body!($($input $(<$of>)?)*), $reply> = Operation {
                method: &Method::$method,
                path: $path,
                types: std::marker::PhantomData,
            };
        )*

        pub(super) static ROUTES: &[Route] = &[$(
            Route::new(
                $name.method,
                $name.path,
                false $(|| <$input $(<$of>)?>::READS_BODY)*,
                |daemon, _incoming| {
                    let reply = $($handler)::+(daemon, $(<$input $(<$of>)? as Input>::parse(_incoming)?),*);
                    Ok(<$output<$reply> as Output>::boxed(reply))
                },
            )
            $(.$option($($value)?))*
        ),*];

        /// The description of each of [`ROUTES`], in the same order.
        #[cfg(test)]
        pub(super) fn descriptions() -> Vec<openapi::Description> {
            vec![$(
                openapi::Description::new(stringify!($($handler)::+), &[$($doc),+])
                    $(.with::<$input $(<$of>)?>())*
                    .returns::<$output<$reply>>()
                    $($(.$detail $(::<$schema>)? ($($text),*))+)*
            ),*]
        }
    };
}

pub(super) use {declare_operations, json_body};
