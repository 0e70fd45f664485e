//! The route that upgrades a connection to an object session.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, ORIGIN, UPGRADE};
use axum::response::{IntoResponse, Response};
use hyper_util::rt::TokioIo;
use overlane_runtime::internal::Internals;
use serde::Serialize;

use super::bridge::{Confinement, PROTOCOL, Session, is_requested};
use super::error::ApiError;
use super::extract::bad_request;
use super::json::Json;
use super::state::{Shared, stopped};

/// The kinds of object session that the daemon serves.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct ObjectProtocols {
    /// The values that the `Upgrade` header can have.
    protocols: Vec<String>,
}

pub(super) async fn open_object_session(
    daemon: Shared,
    mut request: Request,
) -> Result<Response, ApiError> {
    // This also refuses the pages that `api.origins` allows.
    if request.headers().contains_key(ORIGIN) {
        daemon.refusals.count(&ApiError::OriginNotAllowed);
        return Err(ApiError::OriginNotAllowed);
    }
    if !request.headers().contains_key(UPGRADE) {
        let protocols = vec![PROTOCOL.to_owned()];
        return Ok(Json(ObjectProtocols { protocols }).into_response());
    }
    if !is_requested(&request) {
        return Err(bad_request(format!(
            "this route needs the headers `Connection: upgrade` and `Upgrade: {PROTOCOL}`"
        )));
    }
    if *daemon.stopping.borrow() {
        return Err(ApiError::Stopping);
    }
    let confinement = request.extensions_mut().remove::<Confinement>();
    if daemon.node.grant().is_some() != confinement.is_some() {
        return Err(ApiError::NoToken);
    }
    let permit = daemon.capacity.admit_stream()?;
    let session = Session::new(
        daemon.node.clone(),
        Arc::clone(&daemon.objects),
        confinement,
    );
    let (upgrade, stopping) = (
        hyper::upgrade::on(&mut request),
        stopped(daemon.stopping.clone()),
    );
    tokio::spawn(async move {
        if let Ok(connection) = upgrade.await {
            session.run(TokioIo::new(connection), stopping).await;
        }
        drop(permit);
    });
    Ok((
        StatusCode::SWITCHING_PROTOCOLS,
        [(CONNECTION, "upgrade"), (UPGRADE, PROTOCOL)],
    )
        .into_response())
}
