//! An embeddable peer-to-peer node. Nodes exchange signed, end-to-end encrypted messages over
//! WebRTC, with no broker. A message enters its receiver's queue once and in order, even across crashes.
//!
//! A program needs only this crate and `tokio`, and the [`prelude`] has the names that it uses most.
//!
//! **Only the items in the list [`stable`] keep working in later releases.** Any release may change the others.
//!
//! # Send and receive
//!
//! ```
//! use overlane_node::prelude::*;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! #   let dir = tempfile::tempdir()?;
//! #   std::env::set_current_dir(&dir)?;
//!     // Each directory, called a home, holds one node's key, configuration and stores.
//!     let ann = Node::open("ann").await?;
//!     let ben = Node::open("ben").await?;
//!
//!     // A ticket is a secret text that admits one node to ben's team. Ann stays linked, also after a restart.
//!     let did = ann.join_ticket(&ben.invite(Default::default()).await?.to_string()).await?;
//!     ann.contacts().add("ben", did).await?;
//!
//!     // This returns once the message is on disk. The outbox retransmits it until ben has stored it.
//!     let sent = ann.message_to("ben", "hello").await?;
//!     sent.delivered().await?;
//!
//!     // Without the acknowledgement, ben would get the message again.
//!     let message = ben.receiver().recv().await?;
//!     assert_eq!(message.text(), Some("hello"));
//!     message.ack().await?;
//!
//!     ann.shutdown().await;
//!     ben.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! A node listens on loopback unless [`NodeBuilder::listen`] says otherwise, and admits only those whom it has
//! [invited](Node::invite). [`NodeBuilder::open_network`] lets anyone join.
//!
//! # Serve jobs and requests
//!
//! A [`Worker`](delivery::Worker) runs a handler for each message. `Ok` acknowledges it and answers a request. `?` on
//! an error, `anyhow`'s too, retries it with backoff, and [`park`](delivery::HandlerError::park) gives up at once.
//! A handler with an error type of its own, such as `Box<dyn Error + Send + Sync>`, goes through
//! [`retry_on_error`](delivery::retry_on_error).
//!
//! ```
//! # use overlane_node::prelude::*;
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let [ann, ben] = overlane_node::testing::linked(["ann", "ben"]).await?;
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     count: u32,
//! }
//!
//! let worker = Worker::new(ben.receiver().namespace("price")).concurrency(8);
//! tokio::spawn(worker.run(|request| async move {
//!     let order: Order = request.json().map_err(HandlerError::park)?;
//!     Ok(to_json(&(350 * order.count))?)
//! }));
//!
//! let reply = ann.request("ben", to_json(&Order { count: 2 })?).namespace("price").await?;
//! assert_eq!(reply.json::<u32>()?, 700);
//! # Ok(()) }
//! ```
//!
//! A handler with [state](delivery::Worker#state) clones it for each call. Reply with a serialised `Result<T, E>` to give
//! the caller a typed error.
//!
//! # Teams and groups
//!
//! A [team](NodeBuilder::team) admits only invited nodes, which know each other by name. A [group](groups) is a log that
//! all its members read.
//!
//! ```
//! # use overlane_node::{groups::GroupInvitation, prelude::*};
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let [hub, ann] = overlane_node::testing::team(["hub", "ann"]).await?;
//! let chat = hub.create_group("chat", &[]).await?;
//! let ticket = chat.invite_all(GroupInvitation::new().member(ann.account())).await?;
//! ann.join_group(&ticket, None).await?.post_one("hello").await?;
//! assert_eq!(chat.follow(0).next().await?.text(), Some("hello"));
//! # Ok(()) }
//! ```
//!
//! # Stop
//!
//! A node runs until [`Node::shutdown`], or until its last clone is dropped. No other handle keeps it alive, and
//! those of a stopped node change nothing.
//! `shutdown` lets running handlers finish, for [5 seconds](NodeBuilder::shutdown_grace) by default; one that
//! takes longer is cancelled, and runs again after a restart. For long jobs, await [`Worker::run_until`](delivery::Worker::run_until)
//! with the stop signal before `shutdown`: it waits for every running handler.
//!
//! `shutdown` then hands messages, replies, posts and changes of membership to the peers that are answering, within
//! 10 seconds, and logs what is left for the next start. It does not wait for an absent recipient:
//! [`Outbox::flush`](delivery::Outbox::flush) does. That also succeeds if a message expires or is rejected, whereas
//! [`SendHandle::delivered`](delivery::SendHandle::delivered) fails.
//!
//! Each of these calls can be a branch of `select!`. Its section "Cancel safety", or that of its type, says whether it
//! keeps its progress.
//!
//! # Test and operate
//!
//! - [`testing::linked`] and [`testing::team`] start nodes in memory, which a test can [restart](testing::restart) and
//!   [cut off](testing::cut_off). Their module gives the profile that makes debug builds fast.
//! - `NodeBuilder::open(path).await?.serve_api()` lets `overlane --home PATH doctor`, the dashboard and the metrics
//!   reach the node. It is a method of `api::ServeApi`, which the prelude has with the feature `daemon`.
//!   `overlane log` also needs `logs::Logs::layer` in the program's subscriber.
//! - Ids such as [`Did`] and [`GroupId`](groups::GroupId), and tickets, are text in serde. Statuses such as [`Status`],
//!   [`SendStatus`](delivery::SendStatus) and [`QueueStats`](delivery::QueueStats) serialise too.
//!
//! The node logs through `tracing`. WebRTC warns about conditions that the node handles, so use this filter, in code
//! or in `RUST_LOG`. `Targets` works with the default features of `tracing-subscriber`; `EnvFilter` needs `env-filter`.
//!
//! ```
//! use tracing_subscriber::{filter::Targets, fmt, prelude::*};
//!
//! let filter: Targets = "info,webrtc=error,rtc=error".parse()?;
//! tracing_subscriber::registry().with(fmt::layer()).with(filter).init();
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `examples/service.rs` is a complete axum service.
//!
//! # Handles
//!
//! | Handle | From | For |
//! |---|---|---|
//! | [`SendHandle`](delivery::SendHandle) | [`Node::message_to`] | Waiting for one message's delivery |
//! | [`Receiver`](delivery::Receiver) | [`Node::receiver`] | Consuming and acknowledging |
//! | [`Outbox`](delivery::Outbox) | [`Node::outbox`] | Flushing, batches, states, cancelling and retrying |
//! | [`ReceiveQueue`](delivery::ReceiveQueue) | [`Node::queue`] | Waiting and parked messages |
//! | [`Apps`](delivery::Apps), [`AppHandle`](delivery::AppHandle) | [`Node::apps`], [`Node::app`] | Keeping several programs apart |
//! | [`Contacts`](contacts::Contacts) | [`Node::contacts`] | Naming and blocking accounts |
//! | [`Members`](membership::Members) | [`Node::members`] | A private overlay's members, invitations and administrators |
//! | [`Objects`](objects::Objects), [`Refs`](refs::Refs) | [`Node::objects`], [`Node::refs`] | Remote objects and stored references |
//! | [`Mailbox`] | [`Node::mailbox`] | Inspecting the mail that other nodes hold |
//! | [`Inspect`] | [`Node::inspect`] | Details of addresses, links, routes and groups |
//! | [`Delegatees`] | [`Node::delegatees`] | Replacing the signing key |
//!
//! The [at-most-once methods](Node#at-most-once-messages) bypass the queues' guarantees, and can lose messages.
//!
//! [`groups`] replicates shared logs, [`objects`], [`refs`] and [`share`] offer services and files through revocable
//! references, and [`policy`] filters links and messages. [`Coded`] gives every error a stable code.
//!
//! # Features
//!
//! All but `testkit` are on by default. The examples above need none of them.
//!
//! | Feature | Adds |
//! |---|---|
//! | `daemon` | The local HTTP API (`api`) and log setup (`logs`) |
//! | `cli` | The `overlane` program; implies `daemon` |
//! | `postgres` | Stores in PostgreSQL, selected by `postgres.url` |
//! | `testkit` | The module `testkit`, which runs an application in the deterministic simulator |

#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "daemon")]
pub use overlane_daemon::logs;
pub use overlane_peer::policy;
pub use overlane_runtime::{
    ClockOffset, Delegatees, Delivery, Diagnosis, Distribution, DuplicateIdentity, EVENTS_KEPT_MAX,
    Event, Health, Inspect, LeafStatus, Limits, Mailbox, Messages, NEIGHBOURS_MAX, Neighbour,
    NeighbourStatus, Node, NodeBuilder, NodeError, OtherProtocol, PEERS_MAX, PeerState, PeerStatus,
    Pong, Presigned, Profile, Progress, QueueStatus, Quota, Quotas, Receipt, Refusal, Relaying,
    Role, RoleStatus, SHUTDOWN_GRACE_DEFAULT, Sealing, SendBuilder, SendError, Sending, SentMail,
    Single, Status, StoreStatus, StoreTimes, Waiting, contacts, delivery, groups, inbox, live,
    membership, objects, refs, servers, share, streams, testing,
};

pub use bytes::Bytes;
pub use libp2p_identity::PeerId;
pub use overlane_core::identity::{Account, AccountKey};
/// A wire format. Programs send with [`Node::message_to`], and handle a [`QueuedMessage`](delivery::QueuedMessage).
///
pub use overlane_core::transaction::Message;
pub use overlane_core::transaction::Namespace;
pub use overlane_core::{Class, Coded, Did, Fault, NetworkId, StreamKey, TransactionDigest, TxId};
pub use zeroize::Zeroizing;

/// Serves the local HTTP API from an embedded node.
#[cfg(feature = "daemon")]
pub mod api {
    pub use overlane_daemon::api::ServeApi;
}

/// A node's home directory, which holds its key, configuration and stores.
///
/// All functions here block. Call them before the async runtime starts, or from a blocking task.
pub mod home {
    #[cfg(feature = "postgres")]
    pub use overlane_runtime::home::{ActiveHome, Mode, PostgresHome};
    pub use overlane_runtime::home::{
        ApiConfig, Backup, BackupError, Config, Databases, GroupLeftovers, GroupsConfig, Home,
        HomeDir, HomeError, HomeLock, HttpConfig, KeyConfig, KeyLock, Leftovers, LinksConfig,
        LockError, LogFilter, LogsConfig, Loss, OpenHome, Origin, PostgresUrl, Recovered, Repair,
        RestoreReview, Setting, Settings, Sources, Stillness, StoreName, backup, recover, restore,
    };
}

/// The settings of links that [`NodeBuilder`] takes, and the state of links that [`Node`] reports.
pub mod link {
    pub use overlane_link::http::{Client, NodeUrl, Roots};
    pub use overlane_link::ice::{IceServer, IceServerError};
    pub use overlane_link::network::Host;
    pub use overlane_link::ports::Ports;
    pub use overlane_link::{
        AllowedOrigins, LinkError, LinkId, LinkStatus, TrustedProxies, WebConfig, WebSocketMode,
    };
}

#[doc = include_str!("stable.md")]
#[cfg(doc)]
pub mod stable {}

/// The names that most programs use: `use overlane_node::prelude::*`.
pub mod prelude {
    #[cfg(feature = "daemon")]
    #[doc(no_inline)]
    pub use crate::api::ServeApi;
    #[doc(no_inline)]
    pub use crate::delivery::{HandlerError, QueuedMessage, Worker, retry_on_error, to_json};
    #[doc(no_inline)]
    pub use crate::membership::InviteOptions;
    #[doc(no_inline)]
    pub use crate::{Bytes, Coded, Did, Node, NodeBuilder};
}

/// Tests an [`Application`](testkit::Application) on many simulated nodes. They run the production
/// code with a virtual clock, network and disk, and with seeded faults.
#[cfg(feature = "testkit")]
pub mod testkit {
    pub use overlane_sim::{Application, ConfigError, Faults, Outbox, Report, Sim, SimConfig};
}
