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
//! A program needs only this crate and `tokio`. Common types are exported at the top level, and the
//! crates that define the others are re-exported under their own names.
//!
//! # Where to start
//!
//! - [`Node`] connects, sends and receives. [`NodeBuilder`] changes settings and stores.
//! - [`Node::message`] and [`Node::receiver`] use the durable queues of [`delivery`].
//! - [`inbox`] stores mail for offline nodes, and [`groups`] replicates shared logs.
//! - [`refs`] and [`share`] offer services and files through revocable references.
//! - [`policy`] filters links, messages and mail.
//! - [`Coded`] gives every error a stable code.
//!
//! # Features
//!
//! All are on by default. The example above needs none of them.
//!
//! | Feature | Adds |
//! |---|---|
//! | `daemon` | The local HTTP API (`api`) and log setup (`logs`) |
//! | `cli` | The `overlane` program; implies `daemon` |
//! | `postgres` | Stores in PostgreSQL, selected by `postgres.url` |
//! | `sim` | The deterministic simulator (`sim`, `testkit`) |

#[cfg(feature = "daemon")]
pub use overlane_daemon::{api, logs};
pub use overlane_link as link;
pub use overlane_peer::{self as peer, policy};
pub use overlane_runtime::*;
#[cfg(feature = "sim")]
pub use overlane_sim as sim;

pub use bytes::Bytes;
pub use libp2p_identity::PeerId;
pub use overlane_core::identity::{Account, AccountKey};
pub use overlane_core::transaction::{Message, Namespace};
pub use overlane_core::{Class, Coded, Did, Fault, NetworkId, StreamKey, TransactionDigest, TxId};
pub use zeroize::Zeroizing;

// Crates that a caller needs in order to use the signatures above.
#[cfg(feature = "postgres")]
pub use overlane_storage_postgres;
#[cfg(feature = "daemon")]
pub use utoipa;
pub use {
    async_trait, axum, blake3, bytes, futures_util, serde, serde_json, tracing_subscriber, zeroize,
};
pub use {overlane_core, overlane_recon, overlane_relay, overlane_storage_native};

/// Tests an [`Application`](testkit::Application) on many simulated nodes. They run the production
/// code with a virtual clock, network and disk, and with seeded faults.
#[cfg(feature = "sim")]
pub mod testkit {
    pub use crate::sim::{Application, ConfigError, Faults, Outbox, Report, Sim, SimConfig};
}
