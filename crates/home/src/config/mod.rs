//! The TOML configuration. Every error in the file is reported with its line.
//!
//! Each setting is declared once, in `keys`.

mod advertise;
mod http;
mod keys;
mod layers;
mod log;
pub(crate) mod managed;
mod page;
mod quota;
mod sections;
mod service;
mod set;
mod spec;
#[cfg(test)]
mod tests;
mod url;
mod values;
mod write;

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use overlane_link::ice::facing_the_network;
use overlane_link::ports::Ports;
use overlane_logs::Retention;
use overlane_peer::groups::GONE_MS;

use super::files::{OTHERS, PRIVATE};
use super::{HomeError, Profile};

pub use http::HttpConfig;
pub use keys::{Config, KEYS};
pub use layers::{Origin, Setting, Settings, Sources};
pub use log::LogFilter;
pub use page::{config_page, key};
pub use spec::{KeySpec, Kind};
pub use url::peer_url;
pub(super) use write::write_peers;
pub use write::write_value;

/// The maximum number of entries in `api.hosts` and in `api.origins`.
pub const ALLOWED_MAX: usize = 16;

/// The maximum number of configured peers.
pub const PEERS_MAX: usize = 64;

/// The shortest mail lifetime: holders need some rounds to replicate a deposit.
pub const MAIL_LIFE_MIN_MS: u64 = 600_000;

/// Group retention and host failover settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupsConfig {
    /// How long a group's host may be unresponsive before failover, in milliseconds.
    pub host_gone_ms: u64,
    /// How long a post is kept after it is received, in milliseconds; `None` for ever.
    pub keep_ms: Option<u64>,
    /// The maximum number of posts per group.
    pub keep_posts: Option<u64>,
    /// The maximum size of a group's posts, in bytes.
    pub keep_max_bytes: Option<u64>,
}

impl GroupsConfig {
    /// The retention policy for these settings.
    pub fn retention(&self) -> Retention {
        // Setting a size asks for eviction, even if it equals the default.
        let base = match self.keep_posts.or(self.keep_max_bytes) {
            Some(_) => Retention::GROUP,
            None => Retention::GROUP_DEFAULT,
        };
        Retention {
            entries: self.keep_posts.unwrap_or(base.entries),
            bytes: self.keep_max_bytes.unwrap_or(base.bytes),
            age_ms: self.keep_ms.unwrap_or(base.age_ms),
            full: base.full,
        }
    }
}

impl Default for GroupsConfig {
    fn default() -> Self {
        Self {
            host_gone_ms: GONE_MS,
            keep_ms: None,
            keep_posts: None,
            keep_max_bytes: None,
        }
    }
}

/// The log format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogsConfig {
    /// Whether to write JSON instead of text.
    pub json: bool,
    /// Whether to log real accounts, keys, digests and addresses instead of pseudonyms.
    pub shows_all: bool,
}

/// The secret that decrypts a sealed account key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyConfig {
    /// The file whose first line is its passphrase.
    pub passphrase_file: Option<PathBuf>,
    /// The key file.
    pub file: Option<PathBuf>,
}

/// Settings of the local API over TCP.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ApiConfig {
    /// The TCP address, if the API listens on one.
    pub listen: Option<SocketAddr>,
    /// Additional allowed Host header values.
    pub hosts: Vec<String>,
    /// Additional allowed browser origins.
    pub origins: Vec<String>,
}

/// Link settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinksConfig {
    /// The local address for links. If it is unset, links use every interface.
    pub bind: Option<IpAddr>,
    /// Whether to refuse links through a TURN relay.
    pub require_direct: bool,
    /// The UDP ports that links are bound to.
    pub ports: Ports,
}

impl Default for Config {
    fn default() -> Self {
        Self::of(Profile::default())
    }
}

impl Config {
    /// The defaults of this profile.
    pub fn of(profile: Profile) -> Self {
        let mut config = Self::declared();
        config.profile = profile;
        config.links.ports = profile.ports();
        config.limits = profile.limits();
        config
    }

    /// Merges the file at `path` with `sources`, or returns every error. A missing file counts as
    /// empty. A file that contains a credential must be private to its owner.
    pub(super) fn resolve(path: &Path, sources: &Sources) -> Result<Settings, Vec<HomeError>> {
        let RawFile { text, mode } = read_file(path).map_err(|error| vec![error])?;
        let mut resolved = layers::resolve(&text, path, sources);
        match managed::with_saved_changes(text.clone(), path) {
            Ok(changed) if changed == text => {}
            // The changes shift the lines, so errors and origins come from the file itself where possible.
            Ok(changed) => {
                resolved = match layers::resolve(&changed, path, sources) {
                    Ok(mut settings) => {
                        let names = managed::changed_keys(&text, &changed);
                        settings.correct_origins(
                            resolved.ok().as_ref(),
                            &names,
                            &managed::changes_path(path),
                        );
                        Ok(settings)
                    }
                    Err(errors) => resolved.and(Err(errors)),
                }
            }
            Err(error) => resolved = resolved.and(Err(vec![error])),
        }
        let settings = resolved?;
        if mode & OTHERS != 0 && settings.has_credential_in(path) {
            let path = path.to_owned();
            return Err(vec![HomeError::ConfigMode { path, mode }]);
        }
        Ok(settings)
    }

    /// `links.bind`, or else the address that links prefer.
    pub fn links_bind(&self) -> IpAddr {
        let listen = self.listen.ip();
        let fits = || {
            let everywhere = listen.is_unspecified();
            everywhere.then(facing_the_network).flatten()
        };
        let bind = self.links.bind.or_else(fits).unwrap_or(listen);
        if bind.is_unspecified() {
            return IpAddr::from([127, 0, 0, 1]);
        }
        bind
    }
}

/// The raw configuration file.
struct RawFile {
    text: String,
    /// The permission bits of the file that was actually read.
    mode: u32,
}

/// Reads the file, with the changes that are saved beside a managed one.
fn written(path: &Path) -> Result<RawFile, HomeError> {
    let RawFile { text, mode } = read_file(path)?;
    let text = managed::with_saved_changes(text, path)?;
    Ok(RawFile { text, mode })
}

/// Whether the retired key `overlay.names` is on. A file that cannot be read publishes nothing.
pub(crate) fn has_published_guests(path: &Path) -> bool {
    let text = written(path).map(|file| file.text).unwrap_or_default();
    let value = service::value_in(&service::documents(&text), Some("overlay"), "names");
    value.is_some_and(|value| {
        crate::input::parse_boolean(value.trim_matches(['"', '\''])) == Ok(true)
    })
}

/// Reads the file. A missing one counts as empty and private.
fn read_file(path: &Path) -> Result<RawFile, HomeError> {
    let read = || -> io::Result<(Vec<u8>, u32)> {
        let mut file = File::open(path)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok((bytes, overlane_os::access(&file)?.mode))
    };
    let (bytes, mode) = match read() {
        Err(error) if error.kind() == ErrorKind::NotFound => (Vec::new(), PRIVATE),
        other => other.map_err(HomeError::io("read", path))?,
    };
    let text = overlane_os::text::decode(&bytes).map_err(|cause| {
        let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        HomeError::Config {
            path: path.to_owned(),
            line: 1 + valid.matches('\n').count(),
            cause: format!("the file {cause}"),
        }
    })?;
    Ok(RawFile {
        text: text.into_owned(),
        mode,
    })
}
