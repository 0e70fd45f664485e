//! Confines the requests that carry an application's token.
//!
//! Invariant: such a request reaches only the operations whose `callers` include the application, and only the groups of
//! its declaration. The handlers run on state of the application's own, whose node checks every request to the queues.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use futures_util::StreamExt;
use overlane_core::group::GroupId;
use overlane_runtime::Node;
use overlane_runtime::delivery::{App, DeliveryError, Grant, MessageId};
use overlane_runtime::internal::Internals;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::bridge::{self, Confinement};
use super::error::ApiError;
use super::extract::bad_request;
use super::route::{Callers, Confine, Route};
use super::state::Shared;
use super::{dispatch, live};

/// How long a stream with [`Confine::EndWithToken`] can outlive its token or its declaration.
const RECHECK_EVERY: Duration = Duration::from_secs(1);

fn is_allowed(app: &App, route: &Route, request: &Request) -> bool {
    let is_caller = match route.callers {
        Callers::OwnerOnly | Callers::Browsers => false,
        Callers::Apps => true,
        Callers::SendingApps => app.can_send(),
        Callers::GroupApps => !app.groups.is_empty(),
        Callers::AppSessions => app.can_send() && bridge::is_requested(request),
    };
    // The router also passes on a `HEAD` or a wrong method, and any text for a variable segment.
    let mut segments = route.path.split('/').zip(request.uri().path().split('/'));
    is_caller
        && route.method == request.method()
        && segments.all(|(declared, given)| declared == given || is_message_id(given))
}

fn is_message_id(segment: &str) -> bool {
    let text = percent_decode_str(segment).decode_utf8_lossy();
    text.parse::<MessageId>().is_ok()
}

fn with_namespace(uri: &Uri, namespace: &str) -> Result<Uri, ApiError> {
    let path = uri.path();
    let query = uri.query().unwrap_or_default();
    let mut names = query.split('&').filter_map(|pair| pair.split('=').next());
    if names.any(|name| name == "namespace") {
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
    pub(super) daemon: Shared,
    states: Mutex<HashMap<String, (Arc<Grant>, Shared)>>,
}

impl Confiner {
    pub(super) fn new(daemon: Shared) -> Arc<Self> {
        Arc::new(Self {
            daemon,
            states: Mutex::default(),
        })
    }

    /// The application's own state, which lasts as long as its grant.
    async fn state(&self, node: Node, grant: &Arc<Grant>) -> Result<Shared, ApiError> {
        if let Some((known, state)) = self.states.lock().get(&grant.app)
            && known == grant
        {
            return Ok(Arc::clone(state));
        }
        let declared = self.daemon.node.apps().list().await?;
        let mut states = self.states.lock();
        states.retain(|name, (old, _)| {
            if *name == grant.app {
                **old == **grant
            } else {
                declared.iter().any(|entry| entry.app.name == *name)
            }
        });
        let entry = states
            .entry(grant.app.clone())
            .or_insert_with(|| (Arc::clone(grant), Arc::new(self.daemon.with_node(node))));
        Ok(Arc::clone(&entry.1))
    }

    pub(super) async fn serve(
        &self,
        token: &str,
        route: Route,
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
        if !is_allowed(&app, &route, &request) {
            return Err(ApiError::Delivery(DeliveryError::Forbidden {
                app: grant.app.clone(),
                action: format!("use {} {}", request.method(), request.uri().path()),
            }));
        }
        match route.confine {
            // Such a request would read the counts of the whole node, or send outside the application.
            Some(Confine::RequireNamespace) if !live::names_namespace(request.uri()) => {
                return Err(ApiError::Delivery(DeliveryError::Forbidden {
                    app: grant.app.clone(),
                    action: format!("use {} without the parameter `namespace`", route.path),
                }));
            }
            Some(Confine::DefaultNamespace) => {
                *request.uri_mut() = with_namespace(request.uri(), &grant.app)?;
            }
            _ => {}
        }
        if route.callers == Callers::AppSessions {
            request.extensions_mut().insert(Confinement {
                node: self.daemon.node.clone(),
                token: token.to_owned(),
                app: app.clone(),
            });
        }
        let state = self.state(node, &grant).await?;
        let response = dispatch::checked(state, route, request).await;
        if route.confine != Some(Confine::EndWithToken) || !response.status().is_success() {
            return Ok(response);
        }
        let lapsed = lapsed(self.daemon.node.clone(), token.to_owned(), app.groups);
        Ok(response.map(|body| Body::from_stream(body.into_data_stream().take_until(lapsed))))
    }
}
