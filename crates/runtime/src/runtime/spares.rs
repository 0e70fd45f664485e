//! Carries out the peer's tests of other servers, and shares its spares with the home and the dialling tasks.

use std::sync::Arc;

use futures_util::future::join_all;
use overlane_core::Did;
use overlane_home::HomeDir;
use overlane_link::Links;
use overlane_link::http::NodeUrl;
use overlane_link::network::{Host, Network};
use overlane_peer::driver::Spares;
use overlane_peer::driver::link::spares::{CLAIMED_MAX, Claim, KnownSpare, SavedServers, Spare};
use tokio::sync::watch;
use tokio::time::Duration;

use super::saver::Saver;
use super::{WeakDriver, last_paths};

/// How long a server may take to answer a test.
pub(crate) const PROBE_DEADLINE: Duration = Duration::from_secs(5);

/// The saved servers, and this node's own URLs. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct SpareList {
    /// The configured claim; `None` on a leaf, or without a listener.
    own: Option<Arc<Claim>>,
    saved: watch::Sender<SavedServers>,
    driver: WeakDriver,
}

impl SpareList {
    pub(crate) fn known(&self) -> Vec<Spare> {
        self.saved
            .borrow()
            .spares
            .iter()
            .map(|known| known.spare.clone())
            .collect()
    }

    pub(crate) fn public_urls(&self) -> &[NodeUrl] {
        self.own.as_ref().map_or(&[], |own| &own.urls)
    }

    pub(crate) fn claim(&self, network: &Network) -> Claim {
        let Some(own) = &self.own else {
            return Claim::default();
        };
        let mut urls = [own.urls.as_slice(), &self.saved.borrow().invited_at].concat();
        // Older releases saved only the host of an invitation's URL.
        for host in network.advertised() {
            if urls
                .iter()
                .all(|url| Host::of_url(&url.to_string()).as_ref() != Some(&host))
            {
                urls.extend(
                    own.port
                        .and_then(|port| NodeUrl::parse(&format!("http://{host}:{port}")).ok()),
                );
            }
        }
        Claim {
            port: own.port,
            urls: claimable(urls),
        }
    }

    pub(crate) fn add_own_urls(&self, mut urls: Vec<NodeUrl>) {
        self.saved.send_if_modified(|saved| {
            urls.extend_from_slice(&saved.invited_at);
            std::mem::replace(&mut saved.invited_at, claimable(urls)) != saved.invited_at
        });
    }

    pub(super) async fn note_configured(&self, did: Did) {
        self.driver
            .post(move |host, now| host.peer_mut().note_configured(did, now))
            .await;
    }

    pub(super) async fn forget(&self, did: Did) {
        self.driver
            .post(move |host, now| host.peer_mut().note_dropped(did, now))
            .await;
    }

    async fn test(self, links: Links, spare: Spare) {
        let (did, urls) = (spare.did, spare.restricted_urls());
        let results = join_all(urls.iter().map(|url| links.probe(did, url, PROBE_DEADLINE))).await;
        let mut passed = Vec::new();
        for (url, result) in spare.urls.into_iter().zip(results) {
            match result {
                Ok(()) => passed.push(url),
                Err(error) => {
                    tracing::debug!(peer = %did, %error, "a listening node does not answer")
                }
            }
        }
        self.driver
            .post(move |host, now| {
                host.peer_mut()
                    .spares_mut()
                    .handle_probed(did, &passed, now)
            })
            .await;
    }
}

/// The first different URLs that do not mean this machine.
fn claimable(urls: Vec<NodeUrl>) -> Vec<NodeUrl> {
    let mut kept = Vec::new();
    for url in urls {
        if kept.len() < CLAIMED_MAX && !url.is_local() && !kept.contains(&url) {
            kept.push(url);
        }
    }
    kept
}

/// The driver's end.
pub(crate) struct SpareDriver {
    pub(super) list: SpareList,
    /// A copy of the list's spares, which each turn compares without a lock.
    pub(super) published: Vec<KnownSpare>,
    savers: Vec<Saver>,
}

impl SpareDriver {
    pub(super) fn open(
        home: Option<HomeDir>,
        own: Option<Claim>,
        links: &Links,
        driver: WeakDriver,
    ) -> Self {
        let saved = home
            .as_ref()
            .map(HomeDir::saved_servers)
            .unwrap_or_default();
        let published = saved.spares.clone();
        let (saved, changes) = watch::channel(saved);
        let mut savers = Vec::new();
        if let Some(home) = home {
            savers.push(last_paths::open(home.clone(), links));
            savers.push(Saver::spawn(changes, move |saved: SavedServers| {
                if let Err(error) = home.save_servers(&saved) {
                    tracing::warn!(%error, "cannot save the URLs of servers");
                }
            }));
        }
        Self {
            list: SpareList {
                own: own.map(Arc::new),
                saved,
                driver,
            },
            published,
            savers,
        }
    }

    pub(super) fn update(&mut self, spares: &mut Spares, links: &Links) {
        while let Some(spare) = spares.poll_probe() {
            tokio::spawn(self.list.clone().test(links.clone(), spare));
        }
        if self.published != spares.known() {
            self.published = spares.known().to_vec();
            self.list
                .saved
                .send_modify(|saved| saved.spares.clone_from(&self.published));
        }
    }

    /// Waits for the last save.
    pub(super) async fn close(self) {
        for saver in self.savers {
            saver.close().await;
        }
    }
}
