//! Chooses the port of a new home.
//!
//! A stopped node's port looks free. Each user therefore has a folder with one file for each port,
//! which holds the path of the home that uses it. An entry counts while that home's configuration
//! names the port. Without that folder, only running nodes are avoided.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use overlane_node::NodeError;
use overlane_node::home::{Config, Home, Sources};

/// The ports that a new home tries, from the default one.
const PORTS_TRIED: u16 = 1_000;

/// It lies next to the default home, and its name ends with the version of its format.
const FOLDER: &str = "overlane-ports-1";

const CONNECT_WITHIN: Duration = Duration::from_millis(100);

/// The user's record of ports. Other commands wait until it is dropped.
pub(super) struct Ports(Option<(PathBuf, File)>);

fn candidates() -> Range<u16> {
    let first = Config::default().listen.port();
    first..first + PORTS_TRIED
}

fn port_of(home: &Home) -> Option<u16> {
    home.require_account().ok()?;
    Some(
        home.settings(&Sources::default())
            .ok()?
            .config
            .listen
            .port(),
    )
}

/// Records the port of an existing home, if a new home could choose it.
pub(super) fn reserve(home: &Home) {
    if let Some(port) = port_of(home).filter(|port| candidates().contains(port)) {
        Ports::lock().record(port, home);
    }
}

impl Ports {
    pub(super) fn lock() -> Self {
        let open = || {
            let folder = Home::default_for_user().ok()?.dir().with_file_name(FOLDER);
            fs::create_dir_all(&folder).ok()?;
            let lock = File::create(folder.join("lock")).ok()?;
            lock.lock().ok()?;
            Some((folder, lock))
        };
        Self(open())
    }

    /// Reserves the first port that no program listens on, no other home uses and `avoided` lacks.
    /// The home must be created before this value is dropped.
    pub(super) fn choose(&self, home: &Home, avoided: &[u16]) -> Result<SocketAddr, NodeError> {
        let default = Config::default().listen;
        // Elsewhere than on Linux, a loopback address binds beside a listener on all addresses.
        let answers = |address: &SocketAddr| {
            !cfg!(target_os = "linux")
                && TcpStream::connect_timeout(address, CONNECT_WITHIN).is_ok()
        };
        let address = candidates()
            .filter(|port| !avoided.contains(port) && !self.is_reserved(*port))
            .map(|port| SocketAddr::new(default.ip(), port))
            .find(|address| check_free(*address).is_ok() && !answers(address))
            .ok_or(NodeError::ListenInUse { address: default })?;
        self.record(address.port(), home);
        Ok(address)
    }

    fn entry(&self, port: u16) -> Option<PathBuf> {
        Some(self.0.as_ref()?.0.join(port.to_string()))
    }

    fn is_reserved(&self, port: u16) -> bool {
        let path = self.entry(port).and_then(|entry| fs::read(entry).ok());
        let recorded = path.map(|path| Home::at(overlane_os::path_from_bytes(&path)));
        let mut homes = recorded.into_iter().chain(Home::default_for_user().ok());
        homes.any(|home| port_of(&home) == Some(port))
    }

    fn record(&self, port: u16, home: &Home) {
        if let (Some(entry), Ok(path)) = (self.entry(port), std::path::absolute(home.dir()))
            && !self.is_reserved(port)
        {
            // The node works without the entry, and its next start tries again.
            let _ = fs::write(entry, path.as_os_str().as_encoded_bytes());
        }
    }
}

pub(super) fn check_free(address: SocketAddr) -> Result<(), NodeError> {
    crate::cli::listeners::bind(address).map(drop)
}
