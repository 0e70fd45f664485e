//! An embeddable peer-to-peer node. Nodes exchange signed, end-to-end encrypted messages over
//! WebRTC. A message enters its receiver's queue once and in order, even across crashes.
//!
//! ```
//! use overlane_node::Node;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! #   let dir = tempfile::tempdir()?;
//! #   std::env::set_current_dir(&dir)?;
//!     // Each directory holds one node's key, configuration and stores.
//!     let alice = Node::open("alice").await?;
//!     let bob = Node::open("bob").await?;
//!     alice.connect(bob.url().ok_or("bob is not listening")?).await?;
//!
//!     // The outbox stores the message and retransmits it until bob has stored it.
//!     alice.message(bob.did(), "hello").await?;
//!
//!     // Without the acknowledgement, bob would get the message again.
//!     let mut receiver = bob.receiver();
//!     let message = receiver.recv().await?;
//!     assert_eq!(message.text(), Some("hello"));
//!     message.ack().await?;
//!
//!     alice.shutdown().await;
//!     bob.shutdown().await;
//!     Ok(())
//! }
//! ```
//!
//! A program needs only this crate and `tokio`. [`Node`] is a running node, and [`NodeBuilder`]
//! changes its settings and stores. The rest is on a few handles:
//!
//! | Handle | From | For |
//! |---|---|---|
//! | [`SendHandle`](delivery::SendHandle) | [`Node::message`] | Waiting for one message's delivery |
//! | [`Receiver`](delivery::Receiver) | [`Node::receiver`] | Consuming and acknowledging |
//! | [`Outbox`](delivery::Outbox) | [`Node::outbox`] | Batches, states, cancelling and retrying |
//! | [`ReceiveQueue`](delivery::ReceiveQueue) | [`Node::queue`] | Waiting and parked messages |
//! | [`Apps`](delivery::Apps), [`AppHandle`](delivery::AppHandle) | [`Node::apps`], [`Node::app`] | Keeping several programs apart |
//! | [`Contacts`](contacts::Contacts) | [`Node::contacts`] | Naming and blocking accounts |
//!
//! ```
//! # use overlane_node::{Node, delivery::*};
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let alice = Node::open(dir.path().join("alice")).await?;
//! # let bob = Node::open(dir.path().join("bob")).await?;
//! # alice.connect(bob.url().ok_or("no URL")?).await?;
//! bob.contacts().add("alice", alice.did()).await?;
//!
//! let sent = alice.message(bob.did(), "first").key("order-1").await?;
//! let batch = vec![NewMessage::new("second"), NewMessage::new("third")];
//! alice.outbox().send(bob.did(), batch).await?;
//! assert_eq!(sent.finished().await?.state, SendState::Delivered);
//!
//! let waiting = bob.queue().waiting(Filter::default(), 10).await?;
//! assert_eq!(waiting[0].id, sent.id());
//!
//! let mut receiver = bob.receiver().from(alice.did());
//! for text in ["first", "second", "third"] {
//!     let message = receiver.recv().await?;
//!     assert_eq!(message.text(), Some(text));
//!     message.ack().await?;
//! }
//! # alice.shutdown().await; bob.shutdown().await; Ok(()) }
//! ```
//!
//! [`groups`] replicates shared logs, [`refs`] and [`share`] offer services and files through revocable
//! references, and [`policy`] filters links and messages. [`Coded`] gives every error a stable code.
//!
//! # Features
//!
//! All are on by default. The examples above need none of them.
//!
//! | Feature | Adds |
//! |---|---|
//! | `daemon` | The local HTTP API (`api`) and log setup (`logs`) |
//! | `cli` | The `overlane` program; implies `daemon` |
//! | `postgres` | Stores in PostgreSQL, selected by `postgres.url` |
//! | `sim` | The deterministic simulator (`testkit`, and the command `overlane sim`) |

#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "daemon")]
pub use overlane_daemon::{api, logs};
#[doc(hidden)]
pub use overlane_link as link;
#[doc(hidden)]
pub use overlane_peer as peer;
pub use overlane_peer::policy;
pub use overlane_runtime::*;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub use overlane_sim as sim;

pub use bytes::Bytes;
pub use libp2p_identity::PeerId;
pub use overlane_core::identity::{Account, AccountKey};
pub use overlane_core::transaction::{Message, Namespace};
pub use overlane_core::{Class, Coded, Did, Fault, NetworkId, StreamKey, TransactionDigest, TxId};
pub use zeroize::Zeroizing;

// Crates that a caller needs in order to use the signatures above.
#[cfg(feature = "postgres")]
#[doc(hidden)]
pub use overlane_storage_postgres;
#[cfg(feature = "daemon")]
#[doc(hidden)]
pub use utoipa;
#[doc(hidden)]
pub use {
    async_trait, axum, blake3, bytes, futures_util, serde, serde_json, tracing_subscriber, zeroize,
};
#[doc(hidden)]
pub use {overlane_core, overlane_recon, overlane_relay, overlane_storage_native};

/// Tests an [`Application`](testkit::Application) on many simulated nodes. They run the production
/// code with a virtual clock, network and disk, and with seeded faults.
#[cfg(feature = "sim")]
pub mod testkit {
    pub use crate::sim::{Application, ConfigError, Faults, Outbox, Report, Sim, SimConfig};
}
