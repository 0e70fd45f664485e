//! The demo's nodes.

use std::path::Path;
use std::time::Duration;

use overlane_core::identity::Account;
use overlane_core::replay::Verdict;
use overlane_core::replay::record::{ForkRecord, Record, Table};
use overlane_core::store::Found;
use overlane_core::{Did, StreamKey};
use overlane_node::home::{Config, Home, KeyLock};
use overlane_node::{Delivery, Event, Node, Refusal};
use tokio::sync::broadcast::Receiver;
use tokio::time::timeout;

use super::NETWORK;
use crate::cli::explain::CliCode;
use crate::cli::identity::new_account;
use crate::cli::output::Failure;

/// How long a node may take to admit or refuse a frame. On loopback it takes milliseconds.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// One of the demo's nodes.
pub(super) struct Actor {
    pub(super) name: &'static str,
    pub(super) account: Account,
    pub(super) home: Home,
    has_references: bool,
    running: Option<Running>,
}

struct Running {
    node: Node,
    events: Receiver<Event>,
}

/// A node's verdict on a frame.
pub(super) enum Answer {
    Admitted(Verdict),
    Refused(Refusal),
}

impl Actor {
    /// Creates a node in its own folder, and starts it.
    pub(super) async fn start(name: &'static str, folder: &Path) -> Result<Self, Failure> {
        let mut actor = Self::new(name, folder)?;
        actor.restart().await?;
        Ok(actor)
    }

    /// Like [`start`](Self::start), but without a reference store. Such a node sends no notices to its witnesses, so its
    /// streams carry only the transactions of the story.
    pub(super) async fn start_quiet(name: &'static str, folder: &Path) -> Result<Self, Failure> {
        let mut actor = Self::new(name, folder)?;
        actor.has_references = false;
        actor.restart().await?;
        Ok(actor)
    }

    /// Creates a stopped node in its own folder.
    pub(super) fn new(name: &'static str, folder: &Path) -> Result<Self, Failure> {
        let account = new_account()?;
        let home = Home::at(folder.join(name));
        let config = Config {
            network: NETWORK,
            ..Config::default()
        };
        home.init(&account, &config, &KeyLock::Open)?;
        Ok(Self {
            name,
            account,
            home,
            has_references: true,
            running: None,
        })
    }

    /// Starts the node from its stored state.
    pub(super) async fn restart(&mut self) -> Result<(), Failure> {
        let store = self.home.open_store(Config::default().store)?;
        let mut node = Node::builder()
            .network(NETWORK)
            .open_network(true)
            .account(self.account.clone())
            .store(store)
            .logs_store(self.home.open_groups()?)
            .queue_store(self.home.open_queues()?);
        if self.has_references {
            node = node.refs_store(self.home.open_references()?);
        }
        let node = node.spawn().await?;
        let events = node.events();
        self.running = Some(Running { node, events });
        Ok(())
    }

    /// Stops the node gracefully and keeps its folder.
    pub(super) async fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.node.shutdown().await;
        }
    }

    pub(super) fn did(&self) -> Did {
        self.account.did()
    }

    pub(super) fn node(&self) -> Result<&Node, Failure> {
        let running = self.running.as_ref().ok_or_else(|| self.stopped())?;
        Ok(&running.node)
    }

    /// Links this node to another.
    pub(super) async fn link_to(&self, other: &Self) -> Result<(), Failure> {
        let url = other.node()?.url().unwrap_or_default();
        self.node()?.connect(url).await?;
        other.node()?.linked(self.did()).await;
        Ok(())
    }

    /// Waits for this node's verdict on the next frame. An admitted message is consumed, as an
    /// application would.
    pub(super) async fn answer(&mut self) -> Result<Answer, Failure> {
        let stopped = self.stopped();
        let silent = format!("{} did not respond within {ANSWER_WITHIN:?}", self.name);
        let running = self.running.as_mut().ok_or(stopped)?;
        let answer = timeout(ANSWER_WITHIN, running.answer()).await;
        let silent = Failure::of(CliCode::DemoNoVerdict, silent);
        answer.ok().flatten().ok_or(silent)
    }

    /// Reads the stream's fork evidence from the store of this stopped node.
    pub(super) fn fork_record(&self, stream: &StreamKey) -> Result<ForkRecord, Failure> {
        let mut store = self.home.open_store(Config::default().store)?;
        let name = Table::Fork.record_name(stream);
        if let Ok(Found::Bytes(bytes)) = store.show(name)
            && let Ok(Record::Fork(record)) = Record::decode_filed(&bytes, name)
        {
            return Ok(record);
        }
        let message = format!(
            "{}'s store keeps no evidence of a fork of {stream}",
            self.name
        );
        Err(Failure::of(CliCode::DemoNoEvidence, message))
    }

    fn stopped(&self) -> Failure {
        let message = format!("{}'s node is stopped", self.name);
        Failure::of(CliCode::DemoStopped, message)
    }
}

impl Running {
    /// `None` once the node has ended.
    async fn answer(&mut self) -> Option<Answer> {
        loop {
            match self.events.recv().await.ok()? {
                Event::Admitted { verdict, .. } => {
                    let _taken: Delivery = self.node.messages().next().await?;
                    return Some(Answer::Admitted(verdict));
                }
                Event::Refused { refusal, .. } => return Some(Answer::Refused(refusal)),
                _ => {}
            }
        }
    }
}
