//! Object sessions, through which programs in other languages publish and call remote objects.
//!
//! Invariants:
//!
//! - A session reaches only the objects in its own [tables].
//! - Its calls reach the node in the order of their frames, and no frame waits for another node.
//! - When it ends, its handles are released and its exports are revoked. Its published objects keep their calls.

mod apps;
mod connection;
mod error;
mod exports;
mod frame;
mod names;
mod requests;
mod tables;

use std::sync::Arc;

use axum::extract::Request;
use axum::http::header::UPGRADE;
use overlane_runtime::Node;
use overlane_runtime::refs::{BODY_MAX_BYTES, REFS_PER_BODY_MAX};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;

pub(super) use self::apps::Confinement;
use self::tables::Tables;
use super::operations::OPEN_OBJECT_SESSION;

/// The value of the `Upgrade` header, which has the version of the frames.
pub(super) const PROTOCOL: &str = "overlane-objects/1";

const _: () = assert!(
    frame::SLOTS_MAX == REFS_PER_BODY_MAX && BODY_MAX_BYTES + 1_024 < frame::FRAME_MAX_BYTES
);

/// Whether a request asks for a session.
pub(super) fn is_requested(request: &Request) -> bool {
    request.uri().path() == OPEN_OBJECT_SESSION.path
        && request.method() == "GET"
        && request
            .headers()
            .get(UPGRADE)
            .is_some_and(|protocol| protocol == PROTOCOL)
}

/// The state that all sessions of a node share.
#[derive(Default)]
pub(super) struct Sessions {
    names: names::Names,
    shares: apps::ExportShares,
}

pub(super) struct Session {
    node: Node,
    all: Arc<Sessions>,
    confinement: Option<Confinement>,
    /// The bytes that further waiting requests may use.
    budget: Arc<Semaphore>,
    tables: Mutex<Tables>,
}

impl Session {
    pub(super) fn new(
        node: Node,
        all: Arc<Sessions>,
        confinement: Option<Confinement>,
    ) -> Arc<Self> {
        let budget = Arc::new(Semaphore::new(requests::WAITING_MAX_BYTES));
        Arc::new(Self {
            node,
            all,
            confinement,
            budget,
            tables: Mutex::default(),
        })
    }

    fn tables(&self) -> MutexGuard<'_, Tables> {
        self.tables.lock()
    }
}
