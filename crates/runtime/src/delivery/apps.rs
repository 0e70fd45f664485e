//! Declares applications, and confines a program to one.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::Did;
use overlane_delivery::{
    App, AppRequest, AppReset, AppStats, DeliveryError, Grant, QueueStats, Queues, Request,
    TokenHash,
};
use parking_lot::Mutex;
use zeroize::Zeroizing;

use super::{Destination, Outbox, QueueClient, ReceiveQueue, Receiver, RequestBuilder};
use crate::{Node, SendBuilder};

/// Starts every application's API token.
pub const APP_TOKEN_PREFIX: &str = "app_";

/// # Applications
impl Node {
    /// Declares and lists this node's applications.
    ///
    /// ```
    /// # use overlane_runtime::{Node, delivery::App};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let home = tempfile::tempdir()?;
    /// # let node = Node::open(home.path().join("node")).await?;
    /// node.apps().add(App::new("billing")).await?;
    /// let billing = node.app("billing");
    /// assert!(billing.receiver().batch(10, false).await?.is_empty());
    /// assert!(billing.receiver().namespace("logs").recv().await.is_err());
    /// # node.shutdown().await; Ok(()) }
    /// ```
    pub fn apps(&self) -> Apps {
        Apps(Backend::Running(self.queues()))
    }

    /// A handle that reaches only the messages of one [declared](Self::apps) application. Its
    /// requests fail while no application has this name.
    pub fn app(&self, name: impl Into<String>) -> AppHandle {
        AppHandle::new(self, Grant::new(name, None))
    }

    /// The application with this API token, and a handle that stops working when the token is replaced.
    pub(crate) async fn app_of_token(
        &self,
        token: &str,
    ) -> Result<Option<(AppHandle, App)>, DeliveryError> {
        let hash = hash(token);
        let app = self.apps().ask(AppRequest::Authenticate(hash)).await?;
        if app.is_some() && self.members().is_suspended() {
            return Err(DeliveryError::Suspended);
        }
        Ok(app.map(|app| {
            let mut grant = Grant::new(&app.name, Some(hash));
            grant.groups.clone_from(&app.groups);
            (AppHandle::new(self, grant), app)
        }))
    }
}

fn hash(token: &str) -> TokenHash {
    blake3::derive_key("overlane application token", token.as_bytes())
}

fn new_token() -> Result<Zeroizing<String>, DeliveryError> {
    let mut bytes = Zeroizing::new([0; 32]);
    getrandom::fill(bytes.as_mut_slice()).map_err(|cause| DeliveryError::BadApp {
        cause: format!(
            "cannot create a token: the system's random number generator failed: {cause}"
        ),
    })?;
    let digits = Zeroizing::new(hex::encode(bytes.as_slice()));
    Ok(Zeroizing::new([APP_TOKEN_PREFIX, digits.as_str()].concat()))
}

/// The applications of a node. A change is durable when its method returns.
///
/// # Cancel safety
/// A change may complete although its future is dropped. Its token is then lost, and
/// [`replace_token`](Self::replace_token) issues another.
#[derive(Clone)]
pub struct Apps(Backend);

#[derive(Clone)]
enum Backend {
    Running(QueueClient),
    /// The queues of a stopped node, and the lock that prevents it from starting.
    Stopped(Arc<Mutex<(Queues, Box<dyn Send>)>>),
}

impl fmt::Debug for Apps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Apps").finish_non_exhaustive()
    }
}

impl Apps {
    pub(crate) fn of_stopped(queues: Queues, lock: impl Send + 'static) -> Self {
        let lock: Box<dyn Send> = Box::new(lock);
        Self(Backend::Stopped(Arc::new(Mutex::new((queues, lock)))))
    }

    async fn ask(&self, request: AppRequest) -> Result<Option<App>, DeliveryError> {
        let mut apps: Vec<App> = match &self.0 {
            Backend::Running(client) => {
                let is_change = !matches!(request, AppRequest::Authenticate(_));
                let apps = client.ask(Request::App(request)).await?;
                if is_change {
                    // Live messages follow the driver's copy of the declarations, which it updates before any command.
                    client.turns().waits.driver.call(|_, _| ()).await;
                }
                apps
            }
            Backend::Stopped(held) => {
                let mut held = held.lock();
                held.0.change_apps(request)?
            }
        };
        Ok(apps.pop())
    }

    /// Declares an application, and returns its token for the HTTP API. Only a hash of the token is
    /// stored. An application that exists keeps its token, which is not returned, and each setting
    /// that `app` leaves at its default.
    ///
    /// # Errors
    /// The declaration is invalid or overlaps another, or the queue store is unavailable.
    pub async fn add(&self, app: App) -> Result<Option<Zeroizing<String>>, DeliveryError> {
        self.declare(app, AppReset::default()).await
    }

    /// Like [`add`](Self::add), but an application that exists keeps only its token.
    ///
    /// # Errors
    /// Those of `add`.
    pub async fn replace(&self, app: App) -> Result<Option<Zeroizing<String>>, DeliveryError> {
        self.declare(app, AppReset::ALL).await
    }

    #[doc(hidden)]
    pub async fn declare(
        &self,
        app: App,
        reset: AppReset,
    ) -> Result<Option<Zeroizing<String>>, DeliveryError> {
        let token = new_token()?;
        let request = AppRequest::Reset(app, hash(&token), reset);
        Ok(self.ask(request).await?.is_none().then_some(token))
    }

    /// Gives an application a new token. The old one stops working at once.
    ///
    /// # Errors
    /// No application has this name, or the queue store is unavailable.
    pub async fn replace_token(&self, name: &str) -> Result<Zeroizing<String>, DeliveryError> {
        let token = new_token()?;
        let request = AppRequest::SetToken(name.to_owned(), hash(&token));
        self.ask(request).await.map(|_| token)
    }

    /// Removes a declaration and its token. Its messages stay in both queues, in their order.
    ///
    /// # Errors
    /// No application has this name, or the queue store is unavailable.
    pub async fn remove(&self, name: &str) -> Result<(), DeliveryError> {
        let request = AppRequest::Remove(name.to_owned());
        self.ask(request).await.map(drop)
    }

    /// The applications and their statistics, by name.
    ///
    /// # Errors
    /// The queue store is unavailable.
    pub async fn list(&self) -> Result<Vec<AppStats>, DeliveryError> {
        let stats: Box<QueueStats> = match &self.0 {
            Backend::Running(client) => client.ask(Request::Stats).await?,
            Backend::Stopped(held) => {
                let mut held = held.lock();
                held.0.read_stats()?
            }
        };
        let QueueStats { failure, apps, .. } = *stats;
        failure.map_or(Ok(apps), |error| Err(error.into()))
    }
}

/// One application's view of a node. Another namespace fails with [`DeliveryError::Forbidden`], and
/// another application's messages are unknown to it.
#[derive(Debug, Clone)]
pub struct AppHandle {
    node: Node,
    grant: Arc<Grant>,
}

impl AppHandle {
    fn new(node: &Node, grant: Grant) -> Self {
        let grant = Arc::new(grant);
        let node = node.confined(Arc::clone(&grant));
        Self { node, grant }
    }

    /// The application's name.
    pub fn name(&self) -> &str {
        &self.grant.app
    }

    /// As [`Node::message`]. The default namespace is the application's name.
    pub fn message(&self, to: Did, body: impl Into<Bytes>) -> SendBuilder<'_> {
        self.node.message(to, body).namespace(self.name())
    }

    /// As [`Node::message_to`]. The default namespace is the application's name.
    pub fn message_to<'a>(
        &self,
        to: impl Into<Destination<'a>>,
        body: impl Into<Bytes>,
    ) -> SendBuilder<'_> {
        self.node.message_to(to, body).namespace(self.name())
    }

    /// As [`Node::request`]. The default namespace is the application's name.
    pub fn request<'a>(
        &self,
        to: impl Into<Destination<'a>>,
        body: impl Into<Bytes>,
    ) -> RequestBuilder {
        self.node.request(to, body).namespace(self.name())
    }

    /// As [`Node::live`]. The namespace must be one of the application's.
    pub fn live(&self, namespace: impl Into<String>) -> crate::live::Live {
        self.node.live(namespace)
    }

    /// As [`Node::outbox`]. Each message must name one of the application's namespaces.
    pub fn outbox(&self) -> Outbox {
        self.node.outbox()
    }

    /// As [`Node::receiver`]. By default it receives from all of the application's namespaces.
    pub fn receiver(&self) -> Receiver {
        self.node.receiver()
    }

    /// As [`Node::queue`].
    pub fn queue(&self) -> ReceiveQueue {
        self.node.queue()
    }

    /// The node with confined queues, which lists only the grant's groups. Nothing else about it is
    /// confined.
    #[doc(hidden)]
    pub fn into_parts(self) -> (Node, Arc<Grant>) {
        (self.node, self.grant)
    }
}
