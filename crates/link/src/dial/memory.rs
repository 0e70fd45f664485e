//! Shares a node's [`LastPaths`] between its dials, its HTTP client and the task that saves them.

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use overlane_core::Did;
use overlane_signal::dialling::LastPaths;
use overlane_signal::registry::Stage;
use tokio::sync::watch;

use crate::driver::lock;
use crate::error::LinkError;
use crate::http::NodeUrl;
use crate::links::Links;

/// How many URLs' connections are kept until their answers. Other nodes can name URLs to probe.
const CONNECTIONS_MAX: usize = 128;

/// Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct PathMemory {
    paths: watch::Sender<LastPaths>,
    state: Arc<Mutex<State>>,
}

/// Its URLs are in canonical form.
#[derive(Debug, Default)]
struct State {
    /// The address of the latest connection to each URL, oldest first.
    connections: VecDeque<(String, IpAddr)>,
    /// The URLs that were connected at their last address, without a resolver's answer, and the node expected there.
    guessed: VecDeque<(String, Did)>,
    /// The URLs whose last address is not used, while a dial is repeated.
    doubted: BTreeSet<String>,
}

/// Ends a doubt when it is dropped.
pub(super) struct Doubt {
    memory: PathMemory,
    urls: Vec<String>,
}

fn replace<T>(recent: &mut VecDeque<(String, T)>, url: String, value: T) {
    recent.retain(|(other, _)| *other != url);
    if recent.len() >= CONNECTIONS_MAX {
        recent.pop_front();
    }
    recent.push_back((url, value));
}

fn find<T: Copy>(recent: &VecDeque<(String, T)>, url: &NodeUrl) -> Option<T> {
    let url = url.to_string();
    let (_, value) = recent.iter().find(|(other, _)| *other == url)?;
    Some(*value)
}

impl PathMemory {
    pub(crate) fn read<T>(&self, read: impl FnOnce(&LastPaths) -> T) -> T {
        read(&self.paths.borrow())
    }

    /// `note` returns whether it has changed anything.
    pub(crate) fn note(&self, note: impl FnOnce(&mut LastPaths) -> bool) {
        self.paths.send_if_modified(note);
    }

    /// The address to try if the resolver is slow, and the node that is expected there.
    pub(crate) fn guess(&self, url: &NodeUrl) -> Option<(IpAddr, Did)> {
        if lock(&self.state).doubted.contains(&url.to_string()) {
            return None;
        }
        self.read(|paths| paths.address_of(url))
    }

    pub(crate) fn note_connection(&self, url: &NodeUrl, address: IpAddr) {
        replace(&mut lock(&self.state).connections, url.to_string(), address);
    }

    pub(crate) fn note_guess(&self, url: &NodeUrl, expected: Did) {
        replace(&mut lock(&self.state).guessed, url.to_string(), expected);
    }

    /// Refuses another node at a guessed address. Only the resolver can say that a name now means that node.
    pub(crate) fn check_signer(&self, url: &NodeUrl, found: Did) -> Result<(), LinkError> {
        match find(&lock(&self.state).guessed, url) {
            Some(wanted) if wanted != found => Err(LinkError::OtherSigner { wanted, found }),
            _ => Ok(()),
        }
    }

    pub(crate) fn note_answer(&self, source: &str, url: &NodeUrl, peer: Did) {
        let address = find(&lock(&self.state).connections, url);
        self.note(|paths| paths.note_answer(source, url, peer, address));
    }

    /// Suspends the guesses that these URLs have used. `None` if there were none.
    pub(super) fn doubt(&self, urls: &[NodeUrl]) -> Option<Doubt> {
        let mut state = lock(&self.state);
        let guessed = urls
            .iter()
            .filter(|url| find(&state.guessed, url).is_some());
        let urls: Vec<_> = guessed.map(NodeUrl::to_string).collect();
        if urls.is_empty() {
            return None;
        }
        state.guessed.retain(|(url, _)| !urls.contains(url));
        state.doubted.extend(urls.iter().cloned());
        Some(Doubt {
            memory: self.clone(),
            urls,
        })
    }
}

impl Drop for Doubt {
    fn drop(&mut self) {
        lock(&self.memory.state)
            .doubted
            .retain(|url| !self.urls.contains(url));
    }
}

#[doc(hidden)]
impl Links {
    pub(crate) fn memory(&self) -> &PathMemory {
        &self.web().client.memory
    }

    /// Takes the paths of an earlier run, before the first dial. The receiver sees each later change.
    pub fn restore_paths(&self, paths: LastPaths) -> watch::Receiver<LastPaths> {
        self.memory().paths.send_replace(paths);
        self.memory().paths.subscribe()
    }

    /// The node is stopping with something to hand over, so its answered dials were too slow.
    pub fn note_unfinished_dials(&self) {
        let links = lock(&self.shared.registry).links();
        for (link, stage) in links {
            if let (Some(source), Stage::Opening) = (&link.dialed_url, stage) {
                self.memory().note(|paths| paths.note_unfinished(source));
            }
        }
    }

    /// The node no longer dials `url`.
    pub fn forget_path(&self, url: &str) {
        self.memory().note(|paths| paths.note_removed(url));
    }
}
