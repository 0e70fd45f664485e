//! The addresses of recent neighbours, saved across restarts. The node dials them when it has no link and
//! its configured peers do not answer, and when its ring cannot reach them.
//!
//! The list is bounded. Servers and nodes that the ring needs come first, then newer entries. Every address belongs to
//! a node that authenticated itself there, or comes from a configured peer.

use std::sync::Arc;

pub use overlane_home::{NEIGHBOURS_MAX, Neighbour};
use overlane_host::rejoin::Rejoin;
use overlane_peer::driver::LinkOrigin;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::saver::Saver;

/// The most URLs that are remembered as the user's choice. The one that was dialled longest ago is evicted.
const CHOSEN_MAX: usize = 4 * overlane_home::PEERS_MAX;

/// Saves the list. It may block.
pub(crate) type Keep = Box<dyn FnMut(&[Neighbour]) + Send>;

/// The known neighbours. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Neighbours(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    known: Vec<Neighbour>,
    changes: watch::Sender<Vec<Neighbour>>,
    /// The URL last dialled to rejoin the ring. A link to it is not pinned.
    sought: Option<String>,
    /// The URLs that the user has chosen as peers, the latest first.
    chosen: Vec<String>,
    /// The neighbours that may be in another ring. They outlast their eviction from `known`.
    lost: Rejoin<Neighbour>,
}

impl Neighbours {
    /// Starts from a saved list. Also returns the task that saves changes.
    pub(crate) fn new(mut known: Vec<Neighbour>, keep: Option<Keep>) -> (Self, Option<Saver>) {
        known.truncate(NEIGHBOURS_MAX);
        let known = Known {
            known,
            ..Known::default()
        };
        let saver = keep.map(|mut keep| {
            let save = move |list: Vec<Neighbour>| keep(&list);
            Saver::spawn(known.changes.subscribe(), save)
        });
        (Self(Arc::new(Mutex::new(known))), saver)
    }

    /// Records the linked nodes, the most important first. Earlier entries stay while there is room.
    pub(crate) fn note(&self, linked: impl IntoIterator<Item = Neighbour>) {
        self.with(|this| {
            let mut next: Vec<Neighbour> = Vec::new();
            let linked: Vec<Neighbour> = linked.into_iter().collect();
            for neighbour in linked.iter().chain(&this.known) {
                let room = next.len() < NEIGHBOURS_MAX;
                if room && next.iter().all(|it| it.did != neighbour.did) {
                    next.push(*neighbour);
                }
            }
            this.replace_list(next);
        });
    }

    /// Removes an entry whose address now belongs to another node.
    pub(crate) fn forget(&self, neighbour: &Neighbour) {
        self.forget_all(|it| it == neighbour);
    }

    /// Removes the matching entries.
    pub(crate) fn forget_all(&self, gone: impl Fn(&Neighbour) -> bool) {
        self.with(|this| {
            let mut next = this.known.clone();
            next.retain(|it| !gone(it));
            this.lost.end(|_, neighbour| gone(&neighbour));
            this.replace_list(next);
        });
    }

    /// Marks a URL as dialled only to rejoin the ring. `None` clears the mark, once the user asks for that
    /// link.
    pub(crate) fn seek_at(&self, url: Option<String>) {
        self.with(|this| this.sought = url);
    }

    /// Whether this URL was dialled only to rejoin the ring.
    pub(crate) fn is_sought(&self, url: &str) -> bool {
        self.with(|this| this.sought.as_deref() == Some(url))
    }

    /// Records that the user has chosen the node at `url` as a peer, so that it may introduce others.
    pub(crate) fn note_chosen(&self, url: &str) {
        self.with(|this| {
            this.sought.take_if(|sought| sought == url);
            this.chosen.retain(|chosen| chosen != url);
            this.chosen.truncate(CHOSEN_MAX - 1);
            this.chosen.insert(0, url.to_owned());
        });
    }

    /// Why this node has dialled `url`.
    pub(crate) fn origin_of(&self, url: &str) -> LinkOrigin {
        match !self.is_sought(url)
            && self.with(|this| this.chosen.iter().any(|chosen| chosen == url))
        {
            true => LinkOrigin::Configured,
            false => LinkOrigin::Saved,
        }
    }

    /// The neighbours in dialling order.
    pub(crate) fn known(&self) -> Vec<Neighbour> {
        self.with(|this| this.known.clone())
    }

    /// Reads or changes the searches for lost neighbours.
    pub(crate) fn lost<T>(&self, change: impl FnOnce(&mut Rejoin<Neighbour>) -> T) -> T {
        self.with(|this| change(&mut this.lost))
    }

    fn with<T>(&self, change: impl FnOnce(&mut Known) -> T) -> T {
        change(&mut self.0.lock())
    }
}

impl Known {
    /// Replaces the list, and saves it if its entries have changed.
    fn replace_list(&mut self, next: Vec<Neighbour>) {
        let sorted = |of: &[Neighbour]| {
            let mut of = of.to_vec();
            of.sort_unstable();
            of
        };
        let changed = sorted(&next) != sorted(&self.known);
        self.known = next;
        if changed {
            self.changes.send_replace(self.known.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use overlane_core::Did;

    use std::sync::mpsc::channel;

    use super::*;

    fn neighbour(number: u8, port: u16) -> Neighbour {
        let did = Did([number; 20]);
        let at = SocketAddr::from(([127, 0, 0, 1], port));
        Neighbour { did, at }
    }

    #[test]
    fn law_only_the_latest_urls_that_the_user_has_chosen_count_as_configured() {
        let neighbours = Neighbours::default();
        for port in 0..=CHOSEN_MAX {
            neighbours.note_chosen(&format!("http://peer:{port}"));
        }
        let origins = ["http://peer:0", "http://peer:1", "http://ticket:1"]
            .map(|url| neighbours.origin_of(url));
        assert_eq!(
            origins,
            [LinkOrigin::Saved, LinkOrigin::Configured, LinkOrigin::Saved]
        );
    }

    #[tokio::test]
    async fn law_neighbours_are_bounded_and_those_that_are_needed_stay() {
        let (kept_out, kept) = channel();
        let keep = move |known: &[Neighbour]| kept_out.send(known.to_vec()).unwrap();
        let old: Vec<Neighbour> = (0..20).map(|it| neighbour(it, 1)).collect();
        let (neighbours, keeping) = Neighbours::new(old.clone(), Some(Box::new(keep)));
        assert_eq!(neighbours.known(), old[..NEIGHBOURS_MAX]);
        // One has moved, and two are new.
        neighbours.note([neighbour(3, 2), neighbour(90, 1), neighbour(91, 1)]);
        let known = neighbours.known();
        assert_eq!(known.len(), NEIGHBOURS_MAX);
        assert_eq!(
            known[..3],
            [neighbour(3, 2), neighbour(90, 1), neighbour(91, 1)]
        );
        assert_eq!(known[3..], [old[0], old[1], old[2], old[4], old[5]]);
        // A flood of strangers evicts old entries, but not the most important one.
        neighbours.note((3..4).chain(100..200).map(|it| neighbour(it, 2)));
        assert_eq!(neighbours.known().len(), NEIGHBOURS_MAX);
        assert_eq!(neighbours.known()[0], neighbour(3, 2));
        // Losing every link removes no entry.
        let known = neighbours.known();
        neighbours.note([]);
        neighbours.forget(&neighbour(3, 1));
        assert_eq!(neighbours.known(), known, "that was another address");
        neighbours.forget(&neighbour(3, 2));
        keeping.unwrap().close().await;
        // A URL counts as sought until the user asks for it.
        let url = neighbour(3, 1).url();
        neighbours.seek_at(Some(url.clone()));
        assert!(neighbours.is_sought(&url) && !neighbours.is_sought(&neighbour(3, 2).url()));
        neighbours.seek_at(None);
        assert!(!neighbours.is_sought(&url));
        // The last save holds the current list.
        assert_eq!(kept.try_iter().last().unwrap(), neighbours.known());
        assert_eq!(neighbours.known(), known[1..]);
    }
}
