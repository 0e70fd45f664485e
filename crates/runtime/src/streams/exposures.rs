//! Saves the exposed ports, and connects their callers to their targets.
//!
//! Invariant: only an exposure decides where a stream leads, and it never leads to one of the node's own ports.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use overlane_home::internal::save_locally;
use overlane_home::{Config, HomeDir};
use overlane_peer::streams::{Callers, Incoming, Listener, OPEN_MS, Reason, StreamPort};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::{ExposureStatus, Stream, StreamError, splice};

const VERSION: u32 = 1;

/// The caller must learn of a silent target before it takes this node for offline.
const CONNECT_WITHIN: Duration = Duration::from_millis(OPEN_MS / 2);

/// An exposed port: who may use it, and where it leads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Exposure {
    /// The number that callers name.
    pub port: u16,
    /// The members that have these names in the team's directory.
    pub names: BTreeSet<String>,
    /// The accounts with these DIDs.
    pub accounts: BTreeSet<String>,
    /// The members that have one of these tags there.
    pub tags: BTreeSet<String>,
    /// Whether the team's owner and administrators may use it.
    pub admins: bool,
    /// `None` for the same port on loopback.
    pub target: Option<SocketAddr>,
}

#[derive(Serialize, Deserialize)]
struct File {
    version: u32,
    exposures: Vec<Exposure>,
}

impl Exposure {
    pub(super) fn closed(port: u16) -> Self {
        Self {
            port,
            names: BTreeSet::new(),
            accounts: BTreeSet::new(),
            tags: BTreeSet::new(),
            admins: false,
            target: None,
        }
    }

    #[doc(hidden)]
    pub fn callers(&self) -> Callers {
        Callers {
            names: self.names.clone(),
            accounts: self
                .accounts
                .iter()
                .filter_map(|did| did.parse().ok())
                .collect(),
            tags: self.tags.clone(),
            admins: self.admins,
        }
    }

    /// The exposures that a home has saved.
    ///
    /// # Errors
    /// [`StreamError::NotSaved`]
    #[doc(hidden)]
    pub fn saved(home: &HomeDir) -> Result<Vec<Self>, StreamError> {
        let bytes = match std::fs::read(home.exposures_path()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            read => read.map_err(not_saved)?,
        };
        let file: File = serde_json::from_slice(&bytes).map_err(not_saved)?;
        if file.version != VERSION {
            return Err(not_saved("it was written by a later release"));
        }
        Ok(file.exposures)
    }

    /// A service on `localhost` may listen on either loopback address.
    fn addresses(&self) -> Vec<SocketAddr> {
        let loopback = [
            IpAddr::from(Ipv4Addr::LOCALHOST),
            Ipv6Addr::LOCALHOST.into(),
        ];
        let on_loopback = || loopback.map(|ip| SocketAddr::new(ip, self.port)).to_vec();
        self.target.map_or_else(on_loopback, |target| vec![target])
    }
}

fn not_saved(cause: impl ToString) -> StreamError {
    StreamError::NotSaved(cause.to_string())
}

/// Replaces or removes one exposure in the home's file, which exists only while a port is exposed.
fn save(home: &HomeDir, port: u16, new: Option<&Exposure>) -> Result<bool, StreamError> {
    let mut exposures = Exposure::saved(home)?;
    let was_saved = exposures.iter().any(|old| old.port == port);
    exposures.retain(|old| old.port != port);
    exposures.extend(new.cloned());
    let file = File {
        version: VERSION,
        exposures,
    };
    let bytes = serde_json::to_vec_pretty(&file).map_err(not_saved)?;
    home.check_held().map_err(not_saved)?;
    let bytes = (!file.exposures.is_empty()).then_some(bytes.as_slice());
    save_locally(&home.exposures_path(), bytes).map_err(not_saved)?;
    Ok(was_saved)
}

#[derive(Debug)]
struct Served {
    listener: Listener,
    exposure: Mutex<Exposure>,
    problem: Mutex<Option<String>>,
}

#[derive(Debug)]
pub(crate) struct Exposures {
    pub(super) port: StreamPort,
    home: Option<HomeDir>,
    runtime: Handle,
    served: Mutex<BTreeMap<u16, Arc<Served>>>,
    /// Serialises edits, so that readers never wait for the disk.
    editing: Mutex<()>,
    /// The TCP ports of this process.
    own_ports: Mutex<BTreeSet<u16>>,
    /// These are refused at every address, because a database's host names can lead anywhere.
    database_ports: Vec<u16>,
}

impl Exposures {
    /// Serves the home's exposures. `listen` is the address at which the node accepts links.
    pub(crate) fn start(
        port: StreamPort,
        home: Option<HomeDir>,
        config: Option<&Config>,
        listen: Option<SocketAddr>,
    ) -> Arc<Self> {
        // The API's ports are bound before the node starts, and are served only afterwards.
        let configured = config
            .into_iter()
            .flat_map(|config| [config.api.listen, config.metrics]);
        let own = configured.chain([listen]).flatten();
        let database = config.and_then(|config| config.postgres_url.as_ref());
        let exposures = Arc::new(Self {
            port,
            home,
            runtime: Handle::current(),
            served: Mutex::default(),
            editing: Mutex::default(),
            own_ports: Mutex::new(own.map(|address| address.port()).collect()),
            database_ports: database.map_or_else(Vec::new, |url| url.ports().to_vec()),
        });
        let saved = exposures
            .home
            .as_ref()
            .map_or(Ok(Vec::new()), Exposure::saved);
        let served = saved.and_then(|saved| {
            saved
                .into_iter()
                .try_for_each(|saved| exposures.serve(saved))
        });
        if let Err(error) = served {
            tracing::warn!(%error, "cannot serve the exposed ports");
        }
        exposures
    }

    pub(super) fn protect_port(&self, port: u16) {
        self.own_ports.lock().insert(port);
    }

    pub(super) fn check_target(&self, exposure: &Exposure) -> Result<(), StreamError> {
        for address in exposure.addresses() {
            let port = address.port();
            if port == 0 {
                return Err(StreamError::Invalid(format!(
                    "the target {address} has no port"
                )));
            }
            // Only an address of this machine can be bound. Any other failure leaves the port refused.
            let is_remote = || {
                let bound = UdpSocket::bind((address.ip().to_canonical(), 0));
                bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
            };
            if self.database_ports.contains(&port)
                || (self.own_ports.lock().contains(&port) && !is_remote())
            {
                return Err(StreamError::OwnPort(port));
            }
        }
        Ok(())
    }

    pub(super) fn list(&self) -> Vec<ExposureStatus> {
        let status = |served: &Arc<Served>| {
            let exposure = served.exposure.lock().clone();
            let refusal = self
                .check_target(&exposure)
                .err()
                .map(|error| error.to_string());
            ExposureStatus {
                exposure,
                streams: served.listener.streams(),
                problem: refusal.or_else(|| served.problem.lock().clone()),
            }
        };
        self.served.lock().values().map(status).collect()
    }

    /// Replaces or removes the exposure of a port. Returns whether it had one.
    pub(super) async fn edit(
        self: &Arc<Self>,
        port: u16,
        new: Option<Exposure>,
    ) -> Result<bool, StreamError> {
        let this = Arc::clone(self);
        let edited = self.runtime.spawn_blocking(move || {
            let _editing = this.editing.lock();
            let old = this
                .served
                .lock()
                .get(&port)
                .map(|served| served.exposure.lock().clone());
            let store = |exposure: Option<&Exposure>| {
                let home = this.home.as_ref();
                home.map_or(Ok(false), |home| save(home, port, exposure))
            };
            if let Some(new) = new {
                // An `expose` that fails grants nothing, and ends no stream.
                store(Some(&new))?;
                let served = this.serve(new);
                served.or_else(|error| store(old.as_ref()).and(Err(error)))?;
                return Ok(old.is_some());
            }
            // Access ends at once, even if the disk is full.
            this.close(port);
            match store(None) {
                Err(StreamError::NotSaved(cause)) if old.is_some() => Err(not_saved(format!(
                    "{cause}; port {port} is closed only until the next start, so repeat the command"
                ))),
                saved => Ok(saved? || old.is_some()),
            }
        });
        edited.await.unwrap_or(Err(StreamError::Closed))
    }

    fn close(&self, port: u16) {
        if let Some(served) = self.served.lock().remove(&port) {
            served.listener.set_callers(Callers::default());
            served.listener.close();
        }
    }

    fn serve(self: &Arc<Self>, exposure: Exposure) -> Result<(), StreamError> {
        let port = exposure.port;
        if let Some(served) = self.served.lock().get(&port)
            && served.exposure.lock().target == exposure.target
        {
            served.listener.set_callers(exposure.callers());
            *served.exposure.lock() = exposure;
            return Ok(());
        }
        // The streams to another target end.
        self.close(port);
        let served = Arc::new(Served {
            listener: self.port.listen(port, exposure.callers())?,
            exposure: Mutex::new(exposure),
            problem: Mutex::default(),
        });
        self.served.lock().insert(port, Arc::clone(&served));
        let this = Arc::clone(self);
        self.runtime.spawn(async move {
            while let Ok(incoming) = poll_fn(|context| served.listener.poll_incoming(context)).await
            {
                tokio::spawn(Arc::clone(&this).forward(Arc::clone(&served), incoming));
            }
        });
        Ok(())
    }

    async fn forward(self: Arc<Self>, served: Arc<Served>, incoming: Incoming) {
        let exposure = served.exposure.lock().clone();
        if self.check_target(&exposure).is_err() {
            return incoming.refuse(Reason::NotExposed);
        }
        let addresses = exposure.addresses();
        let connected = timeout(CONNECT_WITHIN, connect(&addresses)).await;
        match connected.unwrap_or_else(|_| Err("the target does not answer".to_owned())) {
            Ok(socket) => {
                *served.problem.lock() = None;
                let peer = incoming.peer();
                let port = exposure.port;
                // The target sees only a local address, so this is the one record of who has called.
                tracing::info!(%peer, port, "a member has connected to an exposed port");
                if let Err(error) = splice::to_socket(Stream(incoming.accept()), socket).await {
                    tracing::debug!(%peer, port, %error, "a stream has failed");
                }
            }
            Err(problem) => {
                *served.problem.lock() = Some(problem);
                incoming.refuse(Reason::NotListening);
            }
        }
    }
}

/// Tries each address in turn, and reports the failure of the first.
async fn connect(addresses: &[SocketAddr]) -> Result<TcpStream, String> {
    let mut problem = None;
    for address in addresses {
        match TcpStream::connect(address).await {
            Ok(socket) => return Ok(socket),
            Err(error) => problem.get_or_insert(format!("cannot connect to {address}: {error}")),
        };
    }
    Err(problem.unwrap_or_default())
}
