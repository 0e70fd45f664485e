//! Finds the operation that a request names, and runs it under the rules of its declaration.
//!
//! Invariant: a request with an application's token reaches a handler of the API only through [`Confiner::serve`].

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{ConnectInfo, Request};
use axum::http::Method;
use axum::http::header::EXPECT;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use overlane_link::keep_alive;
use overlane_runtime::delivery::BODY_MAX_BYTES;

use super::caller::Caller;
use super::confine::Confiner;
use super::error::ApiError;
use super::extract::Incoming;
use super::operations::ROUTES;
use super::route::{BodyKind, Callers, Route};
use super::send_buffer::Shrink;
use super::state::Shared;
use super::{body, contact_names, gate, protocol, ready};

/// A request for an unknown path passes the same checks as any other.
const UNKNOWN: Route = Route::new(&Method::GET, "", false, |_, _| Err(ApiError::NoSuchRequest));

/// The operations that need a token on TCP, and the refusal of unknown paths.
pub(super) fn api(confiner: &Arc<Confiner>) -> Router {
    let routes = ROUTES.iter().filter(|route| !is_page(route));
    router(confiner, routes).fallback(handler(confiner, UNKNOWN))
}

/// The dashboard's page and assets.
pub(super) fn pages(confiner: &Arc<Confiner>) -> Router {
    router(confiner, ROUTES.iter().filter(|route| is_page(route)))
}

fn is_page(route: &Route) -> bool {
    route.callers == Callers::Browsers
}

fn router(confiner: &Arc<Confiner>, routes: impl Iterator<Item = &'static Route>) -> Router {
    let mut paths = BTreeMap::<&str, MethodRouter>::new();
    for &route in routes {
        // Only a method that HTTP does not define has no filter.
        let Ok(filter) = MethodFilter::try_from(route.method.clone()) else {
            continue;
        };
        let methods = paths.remove(route.path).unwrap_or_else(|| {
            let wrong_method = Route {
                start: |_, _| Err(ApiError::WrongMethod),
                reads_body: false,
                ..route
            };
            MethodRouter::new().fallback(handler(confiner, wrong_method))
        });
        paths.insert(route.path, methods.on(filter, handler(confiner, route)));
    }
    let add = |router: Router, (path, methods)| router.route(path, methods);
    paths.into_iter().fold(Router::new(), add)
}

/// Every route has this one type of handler, so that the router's generic code is compiled once.
fn handler(
    confiner: &Arc<Confiner>,
    route: Route,
) -> impl Fn(Request) -> BoxFuture<'static, Response> + Clone + Send + Sync + use<> {
    let confiner = Arc::clone(confiner);
    move |request| Box::pin(dispatch(Arc::clone(&confiner), route, request))
}

/// Serves one connection on the local socket. `router` is the result of [`api`].
pub(super) fn on_socket(
    confiner: Arc<Confiner>,
    router: Router,
    caller: Caller,
    shrink: Shrink,
) -> keep_alive::Handler {
    let routed = keep_alive::routed(router);
    Box::new(move |mut request| {
        shrink.if_listening(&mut request);
        request.extensions_mut().insert(ConnectInfo(caller));
        // The router costs more than a send or a receive does, so it gets only what no route matches literally.
        let path = request.uri().path();
        let mut routes = ROUTES.iter();
        match routes.find(|route| route.path == path && route.method == request.method()) {
            Some(&route) if !is_page(&route) && !path.contains('{') => {
                Box::pin(dispatch(Arc::clone(&confiner), route, request).then(protocol::state))
            }
            _ => Box::pin(routed(request).then(protocol::state)),
        }
    })
}

async fn dispatch(confiner: Arc<Confiner>, route: Route, request: Request) -> Response {
    if is_page(&route) {
        return run(Arc::clone(&confiner.daemon), route, request).await;
    }
    let Some(token) = gate::app_token(request.headers()).map(str::to_owned) else {
        return checked(Arc::clone(&confiner.daemon), route, request).await;
    };
    // The box keeps the future of the owner's requests small.
    let confined = Box::pin(confiner.serve(&token, route, request));
    confined.await.into_response()
}

/// Refuses a client of another protocol and a body that no route can read, and limits waiting calls in number and in time.
pub(super) async fn checked(daemon: Shared, route: Route, mut request: Request) -> Response {
    let is_oversized = request.body().size_hint().lower() > BodyKind::Upload.max_bytes() as u64;
    let refused = if is_oversized && !matches!(route.body, BodyKind::Reply | BodyKind::File) {
        Some(ApiError::TooLarge {
            limit: BODY_MAX_BYTES,
            unit: "bytes",
        })
    } else {
        body::check_wrapping(&mut request, route.body).await.err()
    };
    let refused = protocol::check_client(&request).err().or(refused);
    let admitted = refused.map_or_else(|| daemon.capacity.admit(route.waits, request.uri()), Err);
    let permit = match admitted {
        Ok(permit) => permit,
        Err(refused) => {
            // A client that expects 100 Continue has not sent its body.
            if !request.headers().contains_key(EXPECT) {
                body::discard(request.into_body()).await;
            }
            return refused.into_response();
        }
    };
    let deadline = ready::deadline(&request, &daemon.delays);
    let running = run(Arc::clone(&daemon), route, request);
    let mut response = ready::report(deadline, running).await;
    if !route.is_verbatim {
        response = contact_names::add_names(&daemon, response).await;
    }
    if permit.is_none() || response.body().size_hint().exact().is_some() {
        return response;
    }
    // A stream owns the permit until it ends.
    response.map(|body| {
        Body::new(body.map_err(move |error| {
            let _owned = &permit;
            error
        }))
    })
}

async fn run(daemon: Shared, route: Route, request: Request) -> Response {
    let started = (route.start)(daemon, &mut Incoming::read(request, &route).await);
    match started {
        Ok(running) => running.await.into_response(),
        Err(refused) => refused.into_response(),
    }
}
