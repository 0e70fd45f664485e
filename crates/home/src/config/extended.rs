//! Settings that are not in [`Config`](super::Config), whose set of fields is frozen.

use overlane_core::Did;
use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_delivery::QueueLimits;
use overlane_link::http::NodeUrl;
use overlane_link::network::Host;
use overlane_peer::{Quotas, Relaying};

use super::HttpConfig;
use crate::PostgresUrl;
use crate::contacts::Accept;

/// The part of the configuration that can gain fields.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct ExtendedConfig {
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

impl Default for ExtendedConfig {
    fn default() -> Self {
        Self {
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
}

/// A node builder, which a higher crate defines.
pub trait Configurable {
    /// Applies `config`.
    fn configure(self, config: &ExtendedConfig) -> Self;
}

impl ExtendedConfig {
    /// Applies these settings to a `NodeBuilder`.
    pub fn apply<B: Configurable>(&self, builder: B) -> B {
        builder.configure(self)
    }
}
