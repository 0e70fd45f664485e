//! The methods of [`Node`] that nearly every program calls.

use std::path::Path;

use bytes::Bytes;
use overlane_core::Did;

use crate::delivery::{Destination, Receiver, Recipient, RequestBuilder};
use crate::{Node, NodeBuilder, NodeError, SendBuilder};

/// # Essentials
impl Node {
    /// Starts the node whose home is the directory `path`, creating the home if necessary.
    ///
    /// A new home gets an Ed25519 account, all durable stores and a `config.toml` with the daemon's
    /// defaults, except that it listens on a free loopback port. It takes the same port at later starts if that is
    /// free. To be reached from other machines, set [`listen`](NodeBuilder::listen) on [`NodeBuilder::open`].
    /// It founds a [team](NodeBuilder::team), so only the nodes that it [invites](Self::invite) can reach it. Until it
    /// has admitted one, it can still [join](Self::join_ticket) another team.
    ///
    /// One node uses a home at a time. If a node of this process is closing it, this waits for that.
    /// `overlane --home PATH run` can use the same home after [`shutdown`](Self::shutdown).
    ///
    /// ```
    /// # use overlane_runtime::Node;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let dir = tempfile::tempdir()?;
    /// # let path = dir.path().join("node");
    /// let node = Node::open(&path).await?;
    /// node.shutdown().await;
    /// assert_eq!(Node::open(&path).await?.did(), node.did());
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future closes the home again, and the next call waits for that. A new home stays created.
    ///
    /// # Errors
    /// Those of [`NodeBuilder::open`] and [`NodeBuilder::spawn`].
    pub async fn open(path: impl AsRef<Path>) -> Result<Self, NodeError> {
        NodeBuilder::open(path).await?.spawn().await
    }

    /// Links to the node that issued a ticket, and returns its DID. The text is an [invitation](Self::invite), or
    /// the output of `overlane invite`. An [open](NodeBuilder::open_network) node also takes another's
    /// [`own_ticket`](Self::own_ticket).
    ///
    /// The node is saved under `peers` in the home's `config.toml`, so the link comes back after an outage or a restart.
    /// A name in the ticket becomes a contact. The first join needs the other node online. A repeat, as at every start
    /// of a program, succeeds also while it is offline. A join that links returns with the current members and names.
    ///
    /// If a server answers while the ticket's issuer is offline, the call fails with `overlay/issuer_offline`. The node
    /// then keeps trying, also after a restart, and joins by itself. With a server's ticket, the node must listen at the
    /// ticket's URL, and the call waits up to 30 seconds for the issuer's dial before it fails in the same way.
    ///
    /// ```
    /// # use overlane_runtime::{Node, NodeBuilder};
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let ann = overlane_runtime::testing::node().await?;
    /// let ben = NodeBuilder::in_memory()?.team().name("ben").spawn().await?;
    /// ann.join_ticket(&ben.invite(Default::default()).await?.to_string()).await?;
    /// ann.message_to("ben", "hello").await?.delivered().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// Keeps what it has saved, and a repeat completes the join. Each call dials anew, so pin the future outside a
    /// `select!` loop.
    ///
    /// # Errors
    /// [`NodeError::Membership`] for a ticket that this node cannot use, and [`NodeError::Link`] if the other node
    /// refuses it, or is unreachable at the first join.
    pub async fn join_ticket(&self, ticket: &str) -> Result<Did, NodeError> {
        self.parse_and_join(ticket).await
    }

    /// Sends a sealed message through the durable outbox. Awaiting the builder returns once the
    /// message is on disk; the node then retransmits it until the destination has stored it.
    /// Prefer [`message_to`](Self::message_to), which takes a name as well as a DID. A message to the node's own
    /// [`did`](Self::did) enters its own receive queue.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// let sent = ann.message(ben.did(), "pay 100").namespace("orders").key("order-7").await?;
    /// sent.delivered().await?; // optional: waits until ben has stored it
    /// # Ok(()) }
    /// ```
    pub fn message(&self, to: Did, body: impl Into<Bytes>) -> SendBuilder<'_> {
        SendBuilder::durable(self, Recipient::Resolved(Ok(to)), body.into())
    }

    /// Sends a request to a [`Did`] or a contact's name. Awaiting the builder returns the reply of a
    /// [`Worker`](crate::delivery::Worker) or of [`Received::reply`](crate::delivery::Received::reply), or fails after 5 seconds by default.
    ///
    /// A request is delivered after this node's earlier messages to that destination, also those in other namespaces, so it
    /// can time out behind a large file. To avoid that, give the requests an [application](Self::apps) on both nodes.
    ///
    /// ```
    /// # use overlane_runtime::delivery::Worker;
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// let worker = Worker::new(ben.receiver().namespace("echo"));
    /// tokio::spawn(worker.run(|request| async move { Ok(request.body) }));
    ///
    /// let request = ann.request("ben", "ping").namespace("echo");
    /// let reply = request.timeout(std::time::Duration::from_secs(30)).await?;
    /// assert_eq!(reply.text(), Some("ping"));
    /// # Ok(()) }
    /// ```
    pub fn request<'a>(
        &self,
        to: impl Into<Destination<'a>>,
        body: impl Into<Bytes>,
    ) -> RequestBuilder {
        RequestBuilder::new(self.queues(), Recipient::of(to.into(), self), body.into())
    }

    /// A consumer of the receive queue. Several consumers share the messages. To run a handler for each
    /// message, give it to a [`Worker`](crate::delivery::Worker).
    ///
    /// It does not keep the node alive: keep a `Node` for as long as it should receive.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// ann.message_to("ben", "hello").namespace("chat").await?;
    ///
    /// let mut receiver = ben.receiver().namespace("chat");
    /// let message = receiver.recv().await?;
    /// assert_eq!((message.from, message.text()), (ann.did(), Some("hello")));
    /// message.ack().await?; // otherwise it comes again
    /// # Ok(()) }
    /// ```
    pub fn receiver(&self) -> Receiver {
        Receiver::new(self.queues())
    }

    /// Shuts down gracefully, and returns once the home is free. Calling it again does nothing.
    ///
    /// [Workers](crate::delivery::Worker) take no more messages, and their running handlers get the
    /// [grace period](NodeBuilder::shutdown_grace), 5 seconds by default, to answer and acknowledge. The node then
    /// stops listening, closes its links, commits pending writes and closes its stores. Messages that are buffered in
    /// memory can still be read.
    ///
    /// Running calls to [references](crate::refs) get the same grace period. The node then releases the references
    /// that are not stored, and waits up to 2 seconds for its peers to acknowledge that. Handlers and methods that still
    /// run at the end are cancelled, except for one that has called this.
    ///
    /// Before the links close, the node hands its pending messages, replies, posts and changes of membership to their
    /// recipients or to a server. It waits only for nodes that are answering, and for at most 8 seconds, unless replies
    /// have a longer grace period. The rest leaves after the next start, and [`leftovers`](Self::leftovers) reports it.
    /// [`flush`](crate::delivery::Outbox::flush) waits until the recipients themselves have every message.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let [ann, ben] = overlane_runtime::testing::linked(["ann", "ben"]).await?;
    /// ann.message_to("ben", "goodbye").await?;
    /// ann.outbox().flush(std::time::Duration::from_secs(30)).await?;
    /// ann.shutdown().await;
    /// # Ok(()) }
    /// ```
    ///
    /// # Cancel safety
    /// Keeps its progress: once polled, the shutdown goes on in the background, and another call waits for its end.
    pub async fn shutdown(&self) {
        crate::cancel::spare_current();
        let grace = self.lifecycle().grace();
        self.begin_shutdown(grace);
        self.queues().jobs().shutdown_ended().await;
    }
}
