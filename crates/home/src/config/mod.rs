//! The TOML configuration. Every error in the file is reported with its line.
//!
//! Each key's name, range, description and default are defined once, in its [`KeySpec`]. Parsing,
//! display, `explain`, the generated file and the reference page all derive from that table.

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
#[cfg(test)]
mod tests;
mod url;
mod values;
mod write;

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_core::{Did, NetworkId};
use overlane_delivery::QueueLimits;
use overlane_link::http::NodeUrl;
use overlane_link::ice::{IceServer, facing_the_network};
use overlane_link::network::Host;
use overlane_link::ports::Ports;
use overlane_logs::Retention;
use overlane_peer::groups::GONE_MS;
use overlane_peer::{Limits, Quotas, Relaying};
use overlane_relay::inbox::bounds::INBOX_MAILS;
use overlane_storage_native::StoreKind;

use super::files::{OTHERS, PRIVATE};
use super::{HomeError, PostgresUrl, Profile};
use crate::contacts::Accept;

pub use http::HttpConfig;
pub use keys::{KEYS, KeySpec, Kind};
pub use layers::{Origin, Setting, Settings, Sources};
pub use log::LogFilter;
pub use page::{config_page, key};
pub use url::peer_url;
pub(super) use write::write_peers;
pub use write::write_value;

/// The maximum number of entries in `api.hosts` and in `api.origins`.
pub const ALLOWED_MAX: usize = 16;

/// The maximum number of configured peers.
pub const PEERS_MAX: usize = 64;

/// The shortest mail lifetime: holders need some rounds to replicate a deposit.
pub const MAIL_LIFE_MIN_MS: u64 = 600_000;

const DEFAULT_NETWORK: NetworkId = NetworkId(1);

/// Loopback, so that a node is not exposed until its operator chooses an address.
const DEFAULT_LISTEN: ([u8; 4], u16) = ([127, 0, 0, 1], 7420);

const DEFAULT_STORE: StoreKind = StoreKind::Journal;

/// A node's configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// The profile that selects the defaults.
    pub profile: Profile,
    /// The network.
    pub network: NetworkId,
    /// The address on which the node accepts links.
    pub listen: SocketAddr,
    /// An additional address for serving metrics.
    pub metrics: Option<SocketAddr>,
    /// Settings of the local API over TCP.
    pub api: ApiConfig,
    /// The storage engine for replay records.
    pub store: StoreKind,
    /// URLs of nodes to stay linked to.
    pub peers: Vec<String>,
    /// The log filter.
    pub log: LogFilter,
    /// The log format.
    pub logs: LogsConfig,
    /// The secret that decrypts a sealed account key.
    pub key: KeyConfig,
    /// Link settings.
    pub links: LinksConfig,
    /// Link and memory limits.
    pub limits: Limits,
    /// The maximum number of mails held per offline account.
    pub inbox_mails: u64,
    /// Group retention and host failover settings.
    pub groups: GroupsConfig,
    /// STUN and TURN servers for NAT traversal.
    pub ice_servers: Vec<IceServer>,
    /// Hosts that are offered to peers as addresses of this node.
    pub advertised: Vec<Host>,
    /// The URLs at which other machines reach this node.
    pub public_urls: Vec<NodeUrl>,
    /// Whether the node discovers direct paths, with STUN among other means.
    pub links_discover: bool,
    /// HTTP signalling and WebSocket links.
    pub http: HttpConfig,
    /// Whether metrics may be served beyond loopback.
    pub metrics_public: bool,
    /// Rate limits on inbound messages.
    pub quotas: Quotas,
    /// Limits of the outbox and the receive queue.
    pub queues: QueueLimits,
    /// How long mail is held for an offline peer, in milliseconds.
    pub inbox_lifetime_ms: u64,
    /// How many mails a server keeps for one offline member. Zero selects the default.
    pub inbox_copies: u64,
    /// How long a client of remote objects may be unreachable, in milliseconds; 0 for no limit.
    pub absence_limit_ms: u64,
    /// Whose messages the node accepts.
    pub accept: Accept,
    /// Whether a confined node hides the posts of the accounts whose messages it refuses for that reason.
    pub confines_posts: bool,
    /// Whether anyone can join the node, unless it is in a private overlay.
    pub open: bool,
    /// The owner of the node's private overlay.
    pub overlay_owner: Option<Did>,
    /// Whether the node, as the owner, publishes its members' names.
    pub publishes_names: bool,
    /// How much the node forwards for others.
    pub relaying: Relaying,
    /// Whether the node holds mail for others.
    pub holds_mail: bool,
    /// The database that holds the stores, in place of the home.
    pub postgres_url: Option<PostgresUrl>,
    /// Namespaces whose messages go to the SQL functions in that database. `None` keeps the ones
    /// that the database already has.
    pub postgres_namespaces: Option<Vec<String>>,
    /// The Unix group that may use the API's socket, by name or number.
    pub api_group: Option<String>,
    /// Whether the node is a leaf.
    pub leaf: bool,
    /// Whether a ring node keeps its position while it cannot link to its neighbours.
    pub stays_in_ring: bool,
    /// The most leaves that the node serves. `None` follows the link limit.
    pub leaves_max: Option<usize>,
    /// The process's memory budget for key tables. `None` leaves it as it is.
    pub key_tables_max_bytes: Option<u64>,
    /// The name that the node's tickets give it.
    pub name: Option<String>,
}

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
        Self {
            profile,
            network: DEFAULT_NETWORK,
            listen: SocketAddr::from(DEFAULT_LISTEN),
            metrics: None,
            api: ApiConfig::default(),
            store: DEFAULT_STORE,
            peers: Vec::new(),
            log: LogFilter::default(),
            logs: LogsConfig::default(),
            key: KeyConfig::default(),
            links: LinksConfig {
                ports: profile.ports(),
                ..LinksConfig::default()
            },
            limits: profile.limits(),
            inbox_mails: INBOX_MAILS,
            groups: GroupsConfig::default(),
            ice_servers: Vec::new(),
            advertised: Vec::new(),
            public_urls: Vec::new(),
            links_discover: true,
            http: HttpConfig::default(),
            metrics_public: false,
            quotas: Quotas::default(),
            queues: QueueLimits::default(),
            inbox_lifetime_ms: MAIL_LIFE_DEFAULT_MS,
            inbox_copies: 0,
            absence_limit_ms: 0,
            accept: Accept::default(),
            confines_posts: true,
            open: false,
            overlay_owner: None,
            publishes_names: false,
            relaying: Relaying::default(),
            holds_mail: true,
            postgres_url: None,
            postgres_namespaces: None,
            api_group: None,
            leaf: false,
            stays_in_ring: false,
            leaves_max: None,
            key_tables_max_bytes: None,
            name: None,
        }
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
