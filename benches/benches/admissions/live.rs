//! Live messages of 100 bytes between two nodes in this process, over WebRTC.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use overlane_node::live::{Live, LiveListener};
use overlane_node::{Node, NodeBuilder};
use tokio::time::timeout;

use crate::node::{PATIENCE, host};

const BODY: [u8; 100] = [b'x'; 100];

/// A send never waits, so the bench paces itself by what arrives. This many fit the sender's window and the listener.
const IN_FLIGHT: usize = 32;

pub(crate) struct LivePair {
    live: Live,
    listener: LiveListener,
    receiver: Node,
    /// A node runs only while a `Node` of it exists.
    _sender: Node,
}

impl LivePair {
    pub(crate) async fn start(folder: &Path) -> Result<Self> {
        let open = async |name| -> Result<Node> {
            let builder = NodeBuilder::open(folder.join(name)).await?;
            Ok(builder
                .open_network(true)
                .listen(SocketAddr::new(host()?, 0))
                .spawn()
                .await?)
        };
        let sender = open("sender").await?;
        let receiver = open("receiver").await?;
        sender.join_ticket(&receiver.own_ticket()?).await?;
        let listener = receiver.live("bench").listen()?;
        let live = sender.live("bench");
        live.reach(receiver.did()).await?;
        Ok(Self {
            live,
            listener,
            receiver,
            _sender: sender,
        })
    }

    /// The time until the listener has `count` messages. A message that was dropped is replaced, and does not count.
    pub(crate) async fn carry(&mut self, count: usize) -> Result<Duration> {
        let started = Instant::now();
        let to = self.receiver.did();
        let mut in_flight = 0;
        for left in (1..=count).rev() {
            while in_flight < IN_FLIGHT.min(left) {
                self.live.send(to, BODY)?;
                in_flight += 1;
            }
            let message = timeout(PATIENCE, self.listener.recv()).await;
            let missed = message.context("no live message arrives")??.missed;
            let missed = missed.context("the number of missed messages is unknown")?;
            in_flight = in_flight.saturating_sub(1 + usize::try_from(missed)?);
        }
        Ok(started.elapsed())
    }
}
