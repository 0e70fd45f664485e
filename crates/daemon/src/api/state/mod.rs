//! The state that all routes share.

pub(super) mod admissions;
mod attachments;
pub(super) mod capacity;
pub(super) mod consumers;
pub(super) mod dashboard;
pub(super) mod history;
mod keys;
pub(super) mod live_activity;
pub(super) mod uploads;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use overlane_core::Did;
use overlane_core::identity::Signer;
use overlane_core::wire::cbor::to_vec;
use overlane_runtime::contacts::{ContactError, Identifier};
use overlane_runtime::deadline::{Deadline, Delays};
use overlane_runtime::internal::Internals;
use overlane_runtime::{Node, Outcome, Receipt, Sealing};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;

use self::admissions::Admissions;
pub(super) use self::attachments::Attachment;
use self::attachments::Attachments;
use self::capacity::Capacity;
use self::consumers::Consumers;
use self::dashboard::Dashboard;
use self::keys::RecentKeys;
use self::uploads::Uploads;
use super::bridge::Sessions;
use super::error::ApiError;
use super::gate::{Gate, RefusalCounts};
use super::report;
use super::types::SendReceipt;
use crate::home::{Home, Stillness};
use crate::logs::Logs;

/// The longest wait for a receipt.
const RECEIPT_WAIT_MAX_MS: u64 = 600_000;

/// The longest wait for a link, which is the maximum of `send --wait`.
const LINK_WAIT_MAX_MS: u64 = 65_535_000;

/// Loads the signer from a home whose account key is kept elsewhere.
pub type Renewal = Arc<dyn Fn() -> Result<Signer, ApiError> + Send + Sync>;

/// The replay store that a daemon opened.
#[derive(Debug, Clone)]
pub struct OpenedStore {
    /// The storage engine.
    pub kind: String,
    /// The store's directory.
    pub path: String,
    /// Pauses writes to the stores during a backup.
    pub still: Stillness,
}

impl OpenedStore {
    /// The `kind` of a store in PostgreSQL, whose `path` is the database's URL.
    pub const POSTGRES: &str = "postgres";
}

/// The state behind every route.
pub(super) struct Daemon {
    pub(super) node: Node,
    pub(super) home: Home,
    pub(super) store: OpenedStore,
    /// `None` in a program, which may set up its log at any time or never.
    pub(super) logs: Option<Logs>,
    pub(super) stopping: watch::Receiver<bool>,
    pub(super) consumers: Consumers,
    pub(super) attachments: Attachments,
    pub(super) capacity: Capacity,
    pub(super) delays: Delays,
    pub(super) objects: Arc<Sessions>,
    pub(super) uploads: Uploads,
    pub(super) recent_keys: RecentKeys,
    pub(super) dashboard: Dashboard,
    /// Held while the configured peers are read, changed and written.
    pub(super) editing: Mutex<()>,
    /// The API's TCP address, if it has one.
    pub(super) tcp: OnceLock<String>,
    /// Counts of requests refused on TCP.
    pub(super) refusals: Arc<RefusalCounts>,
    pub(super) admissions: Admissions,
    pub(super) renewal: OnceLock<Renewal>,
    /// Serves the API on one more listener. The router that it needs depends on every route.
    pub(super) serve_tcp: fn(&Arc<Self>, TcpListener, Gate),
}

pub(super) type Shared = Arc<Daemon>;

#[derive(Clone, Copy)]
pub(super) enum Edit {
    Add,
    Drop,
}

impl Daemon {
    /// State for one application's requests. It shares no consumer with other callers.
    pub(super) fn with_node(&self, node: Node) -> Self {
        Self {
            node,
            home: self.home.clone(),
            store: self.store.clone(),
            logs: self.logs.clone(),
            stopping: self.stopping.clone(),
            consumers: self.consumers.for_another_caller(),
            attachments: Attachments::default(),
            capacity: self.capacity.for_app(),
            delays: self.delays.clone(),
            objects: Arc::clone(&self.objects),
            uploads: Uploads::default(),
            recent_keys: RecentKeys::default(),
            dashboard: Dashboard::default(),
            editing: Mutex::new(()),
            tcp: OnceLock::new(),
            refusals: Arc::clone(&self.refusals),
            admissions: Admissions::new(),
            renewal: OnceLock::new(),
            serve_tcp: self.serve_tcp,
        }
    }

    pub(super) fn logs(&self) -> Result<Logs, ApiError> {
        self.logs
            .clone()
            .or_else(Logs::installed)
            .ok_or(ApiError::NoLog)
    }

    /// The account that a request identifies.
    pub(super) async fn resolve(&self, text: &str) -> Result<Did, ApiError> {
        Ok(self.identify(text).await?.did)
    }

    /// Resolves text, and marks the response if a published name that may be outdated has decided it.
    async fn identify(&self, text: &str) -> Result<Identifier, ContactError> {
        let members = self.node.members();
        let resolved = members.resolve(text).await;
        // Every send passes here, and the first condition spares it the others while the node is linked.
        if !self.node.queue().has_read_inbox()
            && members.may_be_published(text)
            && members.ready().now_or_never() != Some(true)
        {
            Deadline::note_stale();
        }
        resolved
    }

    pub(super) async fn resolve_optional(
        &self,
        text: Option<&str>,
    ) -> Result<Option<Did>, ApiError> {
        match text {
            Some(text) => self.resolve(text).await.map(Some),
            None => Ok(None),
        }
    }

    /// An account's contact name, or else its published one.
    pub(super) fn name_of(&self, did: Did) -> Option<String> {
        self.node.contacts().list().display_name(did)
    }

    pub(super) fn published_name(&self, did: Did) -> Option<String> {
        self.node.contacts().list().published_name(did)
    }

    /// The URL of the PostgreSQL database, if the stores are in one.
    pub(super) fn database(&self) -> Option<&str> {
        (self.store.kind == OpenedStore::POSTGRES).then_some(&self.store.path)
    }

    /// Waits up to `wait_ms`, capped at [`LINK_WAIT_MAX_MS`], for a route to `destination`. A
    /// timeout is not an error here; the send that follows reports it.
    pub(super) async fn wait_for(&self, destination: Did, wait_ms: u64) {
        if destination == self.node.did() {
            return;
        }
        let wait = Deadline::cap(Duration::from_millis(wait_ms.min(LINK_WAIT_MAX_MS)));
        let mut stopping = self.stopping.clone();
        let linked = tokio::time::timeout(wait, self.node.await_route(destination));
        tokio::select! {
            _ = linked => {}
            _ = stopping.wait_for(|stopping| *stopping) => {}
        }
    }

    /// Resolves a request's destination. If the text contains a public key, the node learns it.
    pub(super) async fn destination(&self, text: &str) -> Result<Did, ApiError> {
        let peer = self.identify(text).await?;
        self.node.members().refuse_removed(peer.did)?;
        if let Some(account) = peer.key
            && !self.recent_keys.contains(peer.did)
        {
            self.node.learn(account).await?;
            self.recent_keys.insert(peer.did);
        }
        Ok(peer.did)
    }

    /// The destination of a durable send. Only the word `self` names this node, because scripts
    /// rely on the error for its own address.
    pub(super) async fn recipient(&self, text: &str) -> Result<Did, ApiError> {
        let to = self.destination(text).await?;
        if to == self.node.did() && !text.trim().eq_ignore_ascii_case("self") {
            return Err(overlane_runtime::delivery::DeliveryError::ToItself.into());
        }
        Ok(to)
    }

    /// Builds a send's report, including its outcome and whether its link had gone silent.
    pub(super) fn receipt(&self, receipt: Receipt, outcome: Option<Outcome>) -> SendReceipt {
        let to = receipt.stream.destination;
        let disturbed = self.node.inspect().link_disturbed(to) == Some(true);
        SendReceipt {
            stream: receipt.stream.to_string(),
            sequence: receipt.sequence,
            digest: receipt.digest.to_string(),
            signed: hex::encode(&receipt.signed),
            disturbed,
            arrived: None,
            outcome: outcome.map(report::outcome),
            receipt: None,
        }
    }

    /// Builds a send's report with the destination's receipt, if one was requested and arrives in
    /// time.
    pub(super) async fn with_receipt(
        &self,
        sent: Receipt,
        within_ms: u64,
        outcome: Option<Outcome>,
    ) -> Result<SendReceipt, ApiError> {
        if within_ms == 0 {
            return Ok(self.receipt(sent, outcome));
        }
        let within = Duration::from_millis(within_ms.min(RECEIPT_WAIT_MAX_MS));
        let mut stopping = self.stopping.clone();
        let received = tokio::select! {
            received = self.node.receipt(&sent, Deadline::cap(within)) => received?,
            _ = stopping.wait_for(|stopping| *stopping) => None,
        };
        Ok(SendReceipt {
            receipt: received.map(|receipt| hex::encode(to_vec(&*receipt))),
            ..self.receipt(sent, outcome)
        })
    }

    /// Deletes the copies of files that are no longer shared.
    pub(super) async fn sweep_copies(self: Arc<Self>) {
        self.uploads.sweep(&self.home, &self.node).await;
    }

    /// Reloads the signer from the home, on a blocking thread.
    pub(super) async fn renew(&self) -> Result<(), ApiError> {
        let renewal = self.renewal.get().ok_or(ApiError::NoSuchRequest)?.clone();
        let signer = spawn_blocking(move || renewal());
        let signer = signer.await.map_err(|_| ApiError::Stopping)??;
        Ok(self.node.delegatees().renew(signer).await?)
    }

    /// Edits the configured peers on a blocking thread. Returns whether the list changed.
    pub(super) async fn edit_peers(&self, url: String, edit: Edit) -> Result<bool, ApiError> {
        let home = self.home.clone();
        let edited = spawn_blocking(move || match edit {
            Edit::Add => home.add_peer(&url),
            Edit::Drop => home.drop_peer(&url),
        });
        let edited = edited.await.map_err(|_| ApiError::Stopping)?;
        Ok(edited?)
    }
}

pub(super) async fn stopped(mut stopping: watch::Receiver<bool>) {
    // Also returns if the sender is dropped.
    let _ = stopping.wait_for(|stopping| *stopping).await;
}

/// The sealing mode for a request's `plain` flag.
pub(super) fn sealing(plain: bool) -> Sealing {
    match plain {
        true => Sealing::Plain,
        false => Sealing::Sealed,
    }
}
