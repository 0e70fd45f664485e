//! A DNS cache for ICE servers and advertised names, so that slow DNS delays only the first connection.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout_at};

use crate::driver::lock;

/// How long connections wait for the first lookup of a name. A later result is still cached.
pub(crate) const RESOLVE_DEADLINE_MS: u64 = 2_500;

/// The age at which a result is refreshed in the background.
const REFRESH_AFTER: Duration = Duration::from_secs(60);

/// The same for a name that has never resolved.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Holds configured names only, which bounds it.
#[derive(Debug, Default)]
pub(crate) struct Resolver(Mutex<BTreeMap<String, Entry>>);

#[derive(Debug)]
struct Entry {
    /// `None` until the first lookup ends. A running lookup holds a second sender.
    addresses: watch::Sender<Option<Vec<IpAddr>>>,
    deadline: Instant,
    started: Option<Instant>,
}

/// Asks the system's resolver.
///
/// The call cannot be cancelled, and takes ten seconds or more without a name server. A runtime waits for its blocking
/// pool when it ends, so the call gets a thread that nothing waits for.
pub(crate) async fn lookup(host: String, port: u16) -> Result<Vec<SocketAddr>, String> {
    if let Ok(address) = host.parse() {
        return Ok(vec![SocketAddr::new(address, port)]);
    }
    let (reply, found) = oneshot::channel();
    let thread = std::thread::Builder::new().name("overlane-resolver".to_owned());
    thread
        .spawn(move || drop(reply.send((host, port).to_socket_addrs())))
        .map_err(|error| error.to_string())?;
    let found = found.await.map_err(|error| error.to_string())?;
    found.map(Vec::from_iter).map_err(|error| error.to_string())
}

impl Resolver {
    /// The last known addresses of `host`; empty if it has not resolved.
    pub(crate) async fn resolve(&self, host: &str) -> Vec<IpAddr> {
        if let Some(ip) = super::literal(host) {
            return vec![ip];
        }
        let name = host.to_owned();
        let lookup = async move {
            let found = lookup(name, 0).await;
            found.into_iter().flatten().map(|it| it.ip()).collect()
        };
        self.cached(host, Instant::now(), lookup).await
    }

    async fn cached(
        &self,
        host: &str,
        now: Instant,
        lookup: impl Future<Output = Vec<IpAddr>> + Send + 'static,
    ) -> Vec<IpAddr> {
        let (mut addresses, deadline) = {
            let mut entries = lock(&self.0);
            let entry = entries.entry(host.to_owned()).or_insert_with(|| Entry {
                addresses: watch::Sender::new(None),
                deadline: now + Duration::from_millis(RESOLVE_DEADLINE_MS),
                started: None,
            });
            entry.refresh(now, lookup);
            (entry.addresses.subscribe(), entry.deadline)
        };
        let _ = timeout_at(deadline, addresses.wait_for(Option::is_some)).await;
        addresses.borrow().clone().unwrap_or_default()
    }
}

impl Entry {
    fn refresh(
        &mut self,
        now: Instant,
        lookup: impl Future<Output = Vec<IpAddr>> + Send + 'static,
    ) {
        let unresolved = self.addresses.borrow().as_ref().is_none_or(Vec::is_empty);
        let age_max = if unresolved {
            RETRY_AFTER
        } else {
            REFRESH_AFTER
        };
        let fresh = self.started.is_some_and(|at| now - at < age_max);
        if fresh || self.addresses.sender_count() > 1 {
            return;
        }
        self.started = Some(now);
        let addresses = self.addresses.clone();
        tokio::spawn(async move {
            let found = lookup.await;
            if unresolved || !found.is_empty() {
                addresses.send_replace(Some(found));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_late_result_is_cached_and_refreshed() {
        let resolver = Resolver::default();
        let [old, new] = [1, 2].map(|n| vec![IpAddr::from([192, 0, 2, n])]);
        let none = Vec::new();
        let mut now = Instant::now() - Duration::from_millis(RESOLVE_DEADLINE_MS);
        for (answer, expected) in [(&old, &none), (&none, &old), (&new, &old), (&new, &new)] {
            let (reply, lookup) = oneshot::channel();
            let lookup = async move { lookup.await.unwrap() };
            assert_eq!(&resolver.cached("a.example", now, lookup).await, expected);
            reply.send(answer.clone()).unwrap();
            tokio::task::yield_now().await;
            now += REFRESH_AFTER;
        }
    }
}
