//! Confines the requests that carry an application's token.
//!
//! Invariant: such a request reaches only the routes that are listed here or a confined object session, and only the
//! groups of its declaration. The routes run on state of the application's own, whose node checks every request to
//! the queues.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::handler::Handler;
use axum::http::Uri;
use axum::response::Response;
use axum::routing::{MethodRouter, any_service};
use futures_util::StreamExt;
use hyper::upgrade::OnUpgrade;
use overlane_core::group::GroupId;
use overlane_runtime::Node;
use overlane_runtime::delivery::{App, DeliveryError, Grant, MessageId};
use overlane_runtime::internal::Internals;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::bridge::{self, Confinement};
use super::caller::Caller;
use super::error::ApiError;
use super::extract::bad_request;
use super::live;
use super::send_buffer::Shrink;
use super::state::Daemon;

/// The methods and paths that every application may use. A route belongs here only if it does all of
/// its work through the receive queue.
const CONSUMING: &[(&str, &str)] = &[
    ("GET", "/v1/consumer"),
    ("POST", "/v1/consumer/stop"),
    ("POST", "/v1/receive"),
    ("POST", "/v1/ack"),
    ("POST", "/v1/nack"),
    ("POST", "/v1/extend"),
    ("GET", "/v1/queue"),
    ("POST", "/v1/queue/retry"),
    ("GET", "/v1/queue/ready"),
    ("GET", "/v1/queue/ready/delay"),
    ("GET", "/v1/openapi.json"),
];

/// Those for an application that can send. They do all of their work through the two queues, or through [`Node::live`].
const MESSAGING: &[(&str, &str)] = &[
    ("POST", "/v1/messages"),
    ("POST", "/v1/messages/batch"),
    ("POST", "/v1/messages/many"),
    ("GET", "/v1/outbox"),
    ("DELETE", "/v1/outbox"),
    ("POST", "/v1/outbox/retry"),
    ("GET", "/v1/outbox/{id}"),
    ("DELETE", "/v1/outbox/{id}"),
    ("POST", "/v1/outbox/{id}/retry"),
    ("POST", "/v1/outbox/discard"),
    ("POST", "/v1/outbox/{id}/discard"),
    ("POST", "/v1/request"),
    ("POST", "/v1/reply"),
    ("POST", "/v1/live"),
    ("GET", "/v1/live"),
];

/// Those for an application with groups. Each finds its group with [`Node::find_group`] or [`Node::groups`], which
/// know only those of the application.
const IN_GROUPS: &[(&str, &str)] = &[
    ("GET", "/v1/groups"),
    ("POST", "/v1/groups/post"),
    ("POST", "/v1/groups/read"),
    ("POST", FOLLOW),
    ("POST", "/v1/groups/live"),
    ("GET", "/v1/groups/live"),
    ("GET", "/v1/groups/presence"),
    ("GET", "/v1/groups/who"),
    ("POST", "/v1/groups/unsent"),
    ("POST", "/v1/groups/refused"),
    ("POST", "/v1/groups/retry"),
    ("POST", "/v1/groups/discard"),
    ("POST", "/v1/groups/subscribe"),
    ("GET", "/v1/groups/subscriptions"),
    ("POST", "/v1/groups/unsubscribe"),
];

/// The one stream that the node does not end with its token.
const FOLLOW: &str = "/v1/groups/follow";

/// How long that stream can outlive its token or its declaration.
const RECHECK_EVERY: Duration = Duration::from_secs(1);

/// The routes whose `namespace` is the application's name by default.
const SENDING: &[&str] = &[
    "/v1/messages",
    "/v1/messages/batch",
    "/v1/messages/many",
    "/v1/request",
];

fn is_allowed(app: &App, method: &str, path: &str) -> bool {
    let is_id = |text| {
        let text = percent_decode_str(text).decode_utf8_lossy();
        text.parse::<MessageId>().is_ok()
    };
    let parts = path.split('/');
    let pattern: Vec<_> = parts
        .map(|it| if is_id(it) { "{id}" } else { it })
        .collect();
    let pattern = pattern.join("/");
    let route = (method, pattern.as_str());
    CONSUMING.contains(&route)
        || app.can_send() && MESSAGING.contains(&route)
        || !app.groups.is_empty() && IN_GROUPS.contains(&route)
}

fn with_namespace(uri: &Uri, namespace: &str) -> Result<Uri, ApiError> {
    let (path, query) = (uri.path(), uri.query().unwrap_or_default());
    let mut names = query.split('&').filter_map(|it| it.split('=').next());
    if !SENDING.contains(&path) || names.any(|it| it == "namespace") {
        return Ok(uri.clone());
    }
    let namespace = utf8_percent_encode(namespace, NON_ALPHANUMERIC);
    let extended = format!("{path}?namespace={namespace}&{query}");
    extended.parse().map_err(bad_request)
}

/// The error for a group that a node does not list. An application is not told whether it exists.
pub(super) fn no_such_group(node: &Node, text: &str) -> ApiError {
    let text: String = text.chars().take(100).collect();
    match node.grant() {
        None => ApiError::NoSuchGroup { text },
        Some(grant) => ApiError::Delivery(DeliveryError::Forbidden {
            app: grant.app.clone(),
            action: format!("use the group {text:?}"),
        }),
    }
}

/// Returns once the token no longer reaches all of `groups`.
async fn lapsed(node: Node, token: String, groups: BTreeSet<GroupId>) {
    loop {
        tokio::time::sleep(RECHECK_EVERY).await;
        match node.app_of_token(&token).await {
            Ok(Some((_, app))) if app.groups.is_superset(&groups) => {}
            _ => return,
        }
    }
}

/// The applications that have used one listener.
pub(super) struct Confiner {
    pub(super) daemon: Arc<Daemon>,
    /// Builds all routes on some state.
    build: fn(Arc<Daemon>) -> Router,
    routers: Mutex<HashMap<String, (Arc<Grant>, MethodRouter)>>,
}

impl Confiner {
    pub(super) fn new(daemon: Arc<Daemon>, build: fn(Arc<Daemon>) -> Router) -> Arc<Self> {
        Arc::new(Self {
            daemon,
            build,
            routers: Mutex::default(),
        })
    }

    async fn router(&self, node: Node, grant: &Arc<Grant>) -> Result<MethodRouter, ApiError> {
        let routers = || self.routers.lock();
        let known = routers()
            .get(&grant.app)
            .filter(|it| it.0 == *grant)
            .cloned();
        if let Some((_, router)) = known {
            return Ok(router);
        }
        let declared = self.daemon.node.apps().list().await?;
        let mut routers = routers();
        routers.retain(|name, (old, _)| match *name == grant.app {
            true => **old == **grant,
            false => declared.iter().any(|it| it.app.name == *name),
        });
        let (_, router) = routers.entry(grant.app.clone()).or_insert_with(|| {
            let routes = (self.build)(Arc::new(self.daemon.with_node(node)));
            (Arc::clone(grant), any_service(routes))
        });
        Ok(router.clone())
    }

    pub(super) async fn serve(
        &self,
        token: &str,
        mut request: Request,
    ) -> Result<Response, ApiError> {
        let (handle, app) = match self.daemon.node.app_of_token(token).await {
            Ok(Some(app)) => app,
            Ok(None) => {
                self.daemon.refusals.count(&ApiError::NoToken);
                return Err(ApiError::NoToken);
            }
            // The caller is not known yet, so it learns no details.
            Err(DeliveryError::StoreFailed(_)) => return Err(ApiError::TokenUnchecked),
            Err(error) => return Err(error.into()),
        };
        let (node, grant) = handle.into_parts();
        let opens_session = app.can_send() && bridge::is_requested(&request);
        if !opens_session && !is_allowed(&app, request.method().as_str(), request.uri().path()) {
            return Err(ApiError::Delivery(DeliveryError::Forbidden {
                app: grant.app.clone(),
                action: format!("use {} {}", request.method(), request.uri().path()),
            }));
        }
        // Such a request would read the counts of the whole node, or send outside the application.
        if request.uri().path() == live::PATH && !live::names_namespace(request.uri()) {
            return Err(ApiError::Delivery(DeliveryError::Forbidden {
                app: grant.app.clone(),
                action: format!("use {} without the parameter `namespace`", live::PATH),
            }));
        }
        *request.uri_mut() = with_namespace(request.uri(), &grant.app)?;
        // The request is routed again, which would add its path parameters twice.
        let caller = request.extensions_mut().remove::<ConnectInfo<Caller>>();
        let upgrade = request.extensions_mut().remove::<OnUpgrade>();
        let shrink = request.extensions_mut().remove::<Shrink>();
        request.extensions_mut().clear();
        if let Some(shrink) = shrink {
            request.extensions_mut().insert(shrink);
        }
        if let Some(upgrade) = upgrade.filter(|_| opens_session) {
            request.extensions_mut().insert(upgrade);
            request.extensions_mut().insert(Confinement {
                node: self.daemon.node.clone(),
                token: token.to_owned(),
                app: app.clone(),
            });
        }
        if let Some(caller) = caller {
            request.extensions_mut().insert(caller);
        }
        let router = self.router(node, &grant).await?;
        let follows = request.uri().path() == FOLLOW;
        let response = Handler::<(), ()>::call(router, request, ()).await;
        if !follows || !response.status().is_success() {
            return Ok(response);
        }
        let lapsed = lapsed(self.daemon.node.clone(), token.to_owned(), app.groups);
        Ok(response.map(|body| Body::from_stream(body.into_data_stream().take_until(lapsed))))
    }
}
