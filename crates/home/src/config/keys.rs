//! The declaration of every setting. Parsing, display, `explain`, the generated file and `docs/reference/config.md`
//! all derive from it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use overlane_core::group::GROUP_MEMBERS_MAX;
use overlane_core::lane::bounds::QUEUED_SHARED_BYTES;
use overlane_core::lane::chunks::LINK_CHUNKS_MAX_BYTES;
use overlane_core::mail::{MAIL_LIFE_DEFAULT_MS, MAIL_LIFE_MAX_MS};
use overlane_core::ring::bounds::CONNECTIONS_MAX;
use overlane_core::{Did, NetworkId};
use overlane_delivery::QueueLimits;
use overlane_link::http::NodeUrl;
use overlane_link::ice::{ICE_SERVERS_MAX, IceServer};
use overlane_link::network::Host;
use overlane_logs::Retention;
use overlane_peer::driver::LEAVES_MAX;
use overlane_peer::groups::{GONE_MAX_MS, GONE_MIN_MS};
use overlane_peer::{Limits, Quotas, Relaying};
use overlane_relay::inbox::bounds::{COPIES_MAX, INBOX_MAILS, INBOX_MAILS_MAX};
use overlane_storage_native::StoreKind;

use super::http::{ALLOWED_ORIGINS_MAX, TRUSTED_PROXIES_MAX};
use super::spec::Kind::{List, Number, Tables, Text, Word};
use super::spec::{BOOLEAN, KeySpec, Kind, SWITCH, settings};
use super::values::{self, Field};
use super::{
    ALLOWED_MAX, ApiConfig, GroupsConfig, HttpConfig, KeyConfig, LinksConfig, LogFilter,
    LogsConfig, MAIL_LIFE_MIN_MS, PEERS_MAX, quota,
};
use crate::contacts::Accept;
use crate::{PostgresUrl, Profile};

/// The default address, so that a node is not exposed until its operator chooses another.
const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7420);

/// The largest value of a byte limit.
const BYTES_MAX: u64 = 1 << 40;

/// The range of post retention: one hour to ten years.
const KEEP_MIN_MS: u64 = 3_600 * 1_000;
const KEEP_MAX_MS: u64 = 10 * 365 * 24 * KEEP_MIN_MS;

/// The smallest post limit, which leaves one post for each member of a full group.
const KEEP_POSTS_MIN: u64 = GROUP_MEMBERS_MAX as u64;

/// The smallest value of the byte limits for sends, unread messages and posts.
const BYTES_MIN: u64 = 1 << 20;

/// Namespaces that go to SQL. Each takes a thread and a database connection.
const SQL_NAMESPACES_MAX: usize = 16;

/// The range of both queues' budgets: 1 KiB to 16 TiB.
const QUEUE_BUDGET: Kind = Number(1 << 10, 1 << 44);

settings! {
    parts {
        /// Settings of the local API over TCP.
        api: ApiConfig,
        /// The log format.
        logs: LogsConfig,
        /// The secret that decrypts a sealed account key.
        key: KeyConfig,
        /// Link settings.
        links: LinksConfig,
        /// Link and memory limits.
        limits: Limits,
        /// Group retention and host failover settings.
        groups: GroupsConfig,
        /// HTTP signalling and WebSocket links.
        http: HttpConfig,
        /// Rate limits on inbound messages.
        quotas: Quotas,
        /// Limits of the outbox and the receive queue.
        queues: QueueLimits,
        /// How much the node forwards for others.
        relaying: Relaying,
    }

    /// The name that this node's tickets give it. A node that joins adds it to its contacts, unless it already
    /// uses that name.
    Name = "name", Text("1 to 32 letters, digits or `-_.@`", "ben")
        => name: Option<String> = None, read by node_name;

    /// Selects the defaults of the `links` and `limits` keys. "home" suits a shared machine behind a router;
    /// "server" suits a machine that relays for many nodes.
    Profile = "profile", Word(&["home", "server"])
        => profile: Profile = Profile::default();

    /// The network number. Nodes link only to nodes with the same number.
    Network = "network", Number(0, u32::MAX as u64), is_always_written = true
        => network: NetworkId = NetworkId(1);

    /// The TCP address on which the node accepts links from other nodes. A loopback address accepts only
    /// programs on this machine, and the web pages in http.allowed_origins. Port 0 picks a free port, and the
    /// same one at later starts if it is still free.
    Listen = "listen", Text("a local address and port", "127.0.0.1:7420"), is_always_written = true
        => listen: SocketAddr = LOOPBACK;

    /// The URL at which other machines reach this node, or up to four with commas between them. Tickets name
    /// it, and its host is advertised. The configured peers test it, and then introduce this node to their
    /// members as a spare server.
    PublicUrl = "public_url", Text("a URL", "http://203.0.113.8:7420")
        => public_urls: Vec<NodeUrl> = Vec::new();

    /// An address on which to serve GET /metrics for Prometheus: on loopback, unless `metrics_public` is set.
    /// Metrics are always available through the local API.
    Metrics = "metrics", Text("an address and port", "127.0.0.1:9464")
        => metrics: Option<SocketAddr> = None;

    /// Whether `metrics` may be an address that other machines reach, such as 0.0.0.0:9464. That port has no
    /// authentication, and serves nothing else of the API.
    MetricsPublic = "metrics_public", BOOLEAN
        => metrics_public: bool = false;

    /// The storage engine for replay records, in the home's "replay" directory. "journal" uses an append-only
    /// journal with snapshots; "files" uses one file per record. It cannot be changed for an existing store.
    Store = "store", Word(&["journal", "files"]), is_always_written = true
        => store: StoreKind = StoreKind::Journal;

    /// URLs of nodes to stay linked to. `overlane peer add` and `overlane peer drop` edit this list.
    Peers = "peers", List("http://HOST:PORT or https://HOST/PATH", PEERS_MAX), is_always_written = true
        => peers: Vec<String> = Vec::new(), read by peers;

    /// This node's role in the overlay. A "leaf" sends and receives through a ring node, but forwards nothing
    /// and holds no mail for others, so stopping it affects no other node.
    Role = "role", Word(&["ring", "leaf"])
        => leaf: bool = false;

    /// What a ring node does while it cannot link to its neighbours. With "auto", it routes through a gateway
    /// until it can. With "ring", it keeps its position, where other nodes' routes may end.
    Routing = "routing", Word(&["auto", "ring"])
        => stays_in_ring: bool = false;

    /// Whether anyone who knows this node's URL can join its network and send to it. The node also needs this
    /// to join an open network. It ends the team that a new home founds, while that has admitted nobody. It has
    /// no effect in any other private overlay, and joining one turns it off.
    Open = "open", BOOLEAN
        => open: bool = false;

    /// Whose messages this node accepts. With "contacts", it refuses the messages, mail and file fetches of
    /// accounts that were not added with `overlane contact add`, and hides their group posts. It still links to
    /// them and forwards their traffic.
    Accept = "accept", Word(&["anyone", "contacts"])
        => accept: Accept = Accept::default();

    /// The log filter for standard error: "off", "error", "warn", "info", "debug", "trace", or levels per
    /// target. Dependencies log only errors unless they are named, as in "warn,rtc=debug".
    Log = "log", Text("a level, or levels per target", "warn,overlane_node=debug"), is_always_written = true
        => log: LogFilter = LogFilter::default();

    /// The log format: "text", or "json" for one object per line.
    LogsFormat = "logs.format", Word(&["text", "json"])
        => logs.json;

    /// "hidden" replaces accounts, keys, digests and remote addresses in the log with pseudonyms that last
    /// until the process exits. "shown" logs them unchanged.
    LogsIdentities = "logs.identities", Word(&["hidden", "shown"])
        => logs.shows_all;

    /// A file whose first line is the passphrase of the encrypted account key. Without it, a command in a
    /// terminal prompts for the passphrase.
    PassphraseFile = "key.passphrase_file", Text("a file path", "/run/credentials/overlane/passphrase"),
        is_path = true
        => key.passphrase_file;

    /// The key file that decrypts the account key, if it was sealed with --key-file.
    UnlockFile = "key.file", Text("a file path", "/media/key/overlane.key"), is_path = true
        => key.file;

    /// A TCP address for the local API and the dashboard, in addition to the Unix socket. Requests must send
    /// the token from the file `api.token` in the home directory.
    ApiListen = "api.listen", Text("a loopback address and port", "127.0.0.1:7490")
        => api.listen, read by loopback;

    /// Host header values to accept over TCP, in addition to the listening address and localhost. Set this when
    /// you use a tunnel or a proxy.
    ApiHosts = "api.hosts", List("HOST:PORT", ALLOWED_MAX)
        => api.hosts;

    /// Browser origins to accept over TCP, in addition to the API's own. They still need the token, and the API
    /// sends no CORS headers.
    ApiOrigins = "api.origins", List("http://HOST:PORT", ALLOWED_MAX)
        => api.origins;

    /// Lets this group use the API's socket, which gives full control of the node. The node's user must be a
    /// member. The group may also enter the home, but not list it.
    ApiGroup = "api.group", Text("the name or number of a Unix group", "overlane")
        => api_group: Option<String> = None;

    /// Binds links to one local address. By default, links use every interface, IPv4 and IPv6, and follow
    /// address changes.
    LinksBind = "links.bind", Text("a local IP address", "192.0.2.1")
        => links.bind;

    /// Public IP addresses or DNS names that forward `links.ports` to this node with the same port numbers, as
    /// a router or a container's host does. `overlane invite --url` adds one.
    LinksAdvertise = "links.advertise", List("HOST", overlane_link::network::ADVERTISED_MAX)
        => advertised: Vec<Host> = Vec::new();

    /// "direct" refuses links through a TURN relay; those peers are reached through other nodes instead. "any"
    /// allows them.
    LinksRequire = "links.require", Word(&["any", "direct"]), is_always_written = true
        => links.require_direct, read by direct;

    /// The maximum number of simultaneous links to ring nodes. Further nodes are reached through linked ones.
    /// Leaves are limited by `leaves.max`.
    LinksMax = "links.max", Number(1, CONNECTIONS_MAX as u64), unit = "links"
        => limits.links_max;

    /// The UDP ports for links. All accepted links share the first free one, which `overlane status` shows:
    /// open it in the firewall. A dialled link takes another, or any port if none is left. Nodes on one machine
    /// may share a range.
    LinksPorts = "links.ports", Text("a port, a range FIRST-LAST, or \"any\"", "24000-25023")
        => links.ports;

    /// Whether the node discovers direct paths: linked nodes tell each other their public address (STUN), and
    /// it dials housemates and nodes with which it has much relayed traffic. With `ice.servers`, `links.bind`
    /// or `accept = "contacts"`, it answers STUN but does not ask. A metered leaf does neither.
    LinksDiscover = "links.discover", BOOLEAN
        => links_discover: bool = true;

    /// When to use a WebSocket for a peer that is dialled by URL. "fallback": if WebRTC fails, for example
    /// because UDP is blocked. "always": without trying WebRTC. "off": never, and incoming WebSocket links are
    /// refused.
    LinksWebSocket = "links.websocket", Word(&["fallback", "always", "off"])
        => http.websocket;

    /// Whether this leaf saves traffic, as on a SIM card. It then keeps one WebSocket link with few keepalives,
    /// and redials less often. Its gateway needs no setting, and a ring node ignores this one.
    LinksMetered = "links.metered", BOOLEAN
        => http.metered;

    /// The maximum number of leaves, such as devices and browser tabs, that this node serves on top of
    /// `links.max`. The default follows `links.max`: 200, or 1200 from 128 links. Below 32 links, leaves by
    /// default take up to half of `links.max` instead.
    LeavesMax = "leaves.max", Number(0, LEAVES_MAX as u64), unit = "leaves", write = values::leaves_in_effect
        => leaves_max: Option<usize> = None;

    /// A PEM file of certificate authorities to trust for HTTPS, in addition to the system's.
    HttpCaFile = "http.ca_file", Text("an absolute path", "/etc/overlane/ca.pem"), is_path = true
        => http.ca_file;

    /// Reverse proxies whose X-Forwarded-For header names the client, so that limits apply to each client and
    /// not to the proxy. Loopback is always trusted.
    HttpTrustedProxies = "http.trusted_proxies", List("an IP address or a CIDR range", TRUSTED_PROXIES_MAX)
        => http.trusted_proxies;

    /// Web pages that may link to an open node through loopback, besides pages on this machine. A private
    /// overlay, or a node behind a reverse proxy, needs no entry.
    HttpAllowedOrigins = "http.allowed_origins",
        List("an origin such as https://app.example, or *", ALLOWED_ORIGINS_MAX)
        => http.allowed_origins;

    /// Memory budget for sends that are not queued on a link yet. When it is full, new sends wait. A single
    /// message may exceed it. The node's own protocol messages have a second budget of this size.
    LimitsSends = "limits.sends_max_bytes", Number(BYTES_MIN, BYTES_MAX), unit = "bytes"
        => limits.sends_max_bytes;

    /// Memory budget per traffic class for admitted messages that the application has not read. When it is
    /// full, senders are paused. A single message may exceed it.
    LimitsDispatch = "limits.dispatch_max_bytes", Number(BYTES_MIN, BYTES_MAX), unit = "bytes"
        => limits.dispatch_max_bytes;

    /// Memory budget for reassembling large messages from all links. When it is full, further chunks are
    /// refused with `chunk/node_bytes`.
    LimitsChunks = "limits.chunks_max_bytes", Number(2 * LINK_CHUNKS_MAX_BYTES, BYTES_MAX), unit = "bytes"
        => limits.chunks_max_bytes;

    /// Memory budget for the send queues of all links, beyond each lane's reserve. When it is full, lanes
    /// accept no more frames until they drain.
    LimitsQueued = "limits.queued_max_bytes", Number(QUEUED_SHARED_BYTES as u64 + 1, BYTES_MAX),
        unit = "bytes"
        => limits.queued_max_bytes;

    /// Disk budget for sent messages that their destination has not confirmed. Its last sixteenth is a reserve
    /// that offline destinations cannot use up. When it is full, sends fail with `delivery/outbox_full`.
    OutboxMaxBytes = "outbox.max_bytes", QUEUE_BUDGET, unit = "bytes"
        => queues.outbox_bytes;

    /// The lifetime of a message that is sent without one. The SQL functions have their own default.
    OutboxTtl = "outbox.ttl_ms", Number(1_000, overlane_delivery::TTL_MAX_MS), unit = "milliseconds"
        => queues.ttl_ms;

    /// Whether expired messages are kept while the outbox has room, and sent as new messages when their
    /// destination returns without them. It suits readings, but not commands.
    OutboxResend = "outbox.resend_expired", BOOLEAN
        => queues.resends_expired;

    /// Disk budget for received messages that no consumer has acknowledged. A sender may use as much as it
    /// leaves free, so about half if it is the only one; its further messages wait in its outbox. A message
    /// larger than the budget is rejected.
    QueueMaxBytes = "queue.max_bytes", QUEUE_BUDGET, unit = "bytes"
        => queues.queue_bytes;

    /// A received message is parked after this many failed attempts, and later ones pass it. Without it, an
    /// ordered consumer retries without limit, and an unordered one parks a message at its fifth failure.
    /// `overlane queue retry` returns it to the queue.
    QueueMaxFailures = "queue.max_failures", Number(1, 1_000_000), unit = "attempts"
        => queues.failures_max;

    /// The delay before a failed message is retried. Further retries wait 4, 16 and then 60 times as long.
    QueueRetry = "queue.retry_ms", Number(0, 3_600_000), unit = "milliseconds"
        => queues.retry_ms;

    /// The maximum number of mails that this node holds for one offline account. In a full inbox, new mail
    /// evicts mail of the sender that has the most; if the new sender already has its share, it is refused with
    /// `log/share_full`.
    InboxMails = "inbox.mails", Number(1, INBOX_MAILS_MAX), unit = "mails"
        => inbox_mails: u64 = INBOX_MAILS;

    /// How long this node holds new mail for an offline peer: 10 minutes to 7 days. Mail that is already held,
    /// here or by another holder, keeps its lifetime.
    InboxLifetime = "inbox.lifetime_ms", Number(MAIL_LIFE_MIN_MS, MAIL_LIFE_MAX_MS), unit = "milliseconds"
        => inbox_lifetime_ms: u64 = MAIL_LIFE_DEFAULT_MS;

    /// How many mails a server of a private overlay keeps for one offline member, in addition to the ring's
    /// holders. A message takes one for each 30 KiB, so 4096 hold two of the largest. With 0, `inbox.mails`
    /// applies; if that is at its default too, the server adopts this setting and the lifetime from an overlay
    /// owner that sets it.
    InboxCopies = "inbox.copies", Number(0, COPIES_MAX), unit = "mails"
        => inbox_copies: u64 = 0;

    /// Whether this node holds new mail for offline peers. With "off", senders use the other holders or keep
    /// the message in their outbox. This node still receives its own mail.
    InboxHold = "inbox.hold", SWITCH
        => holds_mail: bool = true;

    /// Whether this node forwards other nodes' messages. With "off", senders are told and link to their
    /// destination directly. Ring maintenance and signalling are always forwarded.
    RelayForward = "relay.forward", SWITCH
        => relaying.enabled;

    /// Messages per second that this node forwards for all other nodes together; 0 for no limit. The excess is
    /// declined, as with `relay.forward = "off"`.
    RelayMessages = "relay.messages_per_s", Number(0, u32::MAX as u64), unit = "messages/s"
        => relaying.quota.messages_per_s;

    /// Bytes per second that this node forwards for all other nodes together, after a burst of at least 64 MiB;
    /// 0 for no limit.
    RelayBytes = "relay.bytes_per_s", Number(0, u32::MAX as u64), unit = "bytes/s"
        => relaying.quota.bytes_per_s;

    /// The founder of this node's private overlay; the node then links only to its members. `overlane init
    /// --private` and `overlane join` set this key, and `overlane member leave` removes it.
    OverlayOwner = "overlay.owner",
        Text("a DID of 40 hexadecimal digits", "0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c"),
        is_recordable = false
        => overlay_owner: Option<Did> = None;

    /// Messages per second that a directly linked peer may send in each traffic class except control; 0 for no
    /// limit. A faster sender is slowed down.
    QuotaDirectMessages = "quota.direct_messages_per_s", Number(0, u32::MAX as u64), unit = "messages/s"
        => quotas.direct.messages_per_s;

    /// Bytes per second that a directly linked peer may send in each traffic class except control; 0 for no
    /// limit. A faster sender is slowed down.
    QuotaDirectBytes = "quota.direct_bytes_per_s", Number(0, u32::MAX as u64), unit = "bytes/s"
        => quotas.direct.bytes_per_s;

    /// Messages per second that one origin may send through other nodes, in each traffic class except control;
    /// 0 for no limit. Senders are notified, and the excess is refused.
    QuotaRelayedMessages = "quota.relayed_messages_per_s", Number(0, u32::MAX as u64), unit = "messages/s"
        => quotas.relayed.messages_per_s;

    /// Bytes per second that one origin may send through other nodes, in each traffic class except control; 0
    /// for no limit. Senders are notified, and the excess is refused.
    QuotaRelayedBytes = "quota.relayed_bytes_per_s", Number(0, u32::MAX as u64), unit = "bytes/s"
        => quotas.relayed.bytes_per_s;

    /// Quotas of single peers. An entry replaces both the direct and the relayed quota for that peer. A rate
    /// that is 0 or omitted has no limit.
    QuotaPeers = "quota.peers", Tables(quota::PEER_KEYS, quota::PEERS_MAX)
        => quotas.peers;

    /// How long a group's host may be unresponsive before this node switches to the first other host that
    /// answers. Pending posts go to the new host, and the node numbers posts locally from then on. Lower it if
    /// the host is often offline for long; raise it if the host restarts often.
    GroupsHostGone = "groups.host_gone_ms", Number(GONE_MIN_MS, GONE_MAX_MS), unit = "milliseconds"
        => groups.host_gone_ms;

    /// How long this node keeps a group post after receiving it. Unless it is set, posts do not expire.
    GroupsKeep = "groups.keep_ms", Number(KEEP_MIN_MS, KEEP_MAX_MS), unit = "milliseconds"
        => groups.keep_ms;

    /// The maximum number of posts that this node keeps per group. Beyond it, the oldest posts of authors who
    /// exceed their share are evicted. Unless it is set, the limit is 1048576. If `groups.keep_max_bytes` is
    /// not set either, a host evicts nothing there, and refuses those authors' new posts instead.
    GroupsKeepPosts = "groups.keep_posts", Number(KEEP_POSTS_MIN, Retention::GROUP.entries), unit = "posts"
        => groups.keep_posts;

    /// The maximum size of the posts that this node keeps per group. Beyond it, the oldest posts of authors who
    /// exceed their share are evicted. Unless it is set, the limit is 4 GiB. If `groups.keep_posts` is not set
    /// either, a host evicts nothing there, and refuses those authors' new posts instead.
    GroupsKeepBytes = "groups.keep_max_bytes", Number(BYTES_MIN, BYTES_MAX), unit = "bytes"
        => groups.keep_max_bytes;

    /// Whether a node that joined with `invite --confined` hides the posts of all but the overlay's owner and
    /// administrators. With "off", it reads the posts of every member of its groups, and still refuses their
    /// messages.
    GroupsConfined = "groups.confined", SWITCH
        => confines_posts: bool = true;

    /// How long a client of this node's remote objects may be unreachable before its references are released. 0
    /// means no limit, and any other value counts as at least 5 seconds.
    ObjectsAbsenceLimit = "objects.absence_limit_ms", Number(0, KEEP_MAX_MS), unit = "milliseconds"
        => absence_limit_ms: u64 = 0;

    /// A PostgreSQL database that holds the node's stores in place of the home. Daemons with the same key and
    /// database form one active node and its standbys. If the URL contains a password, config.toml must have
    /// mode 0600.
    PostgresUrl = "postgres.url", Text("a postgres:// URL", "postgres://overlane@db.example:5432/overlane"),
        is_recordable = false
        => postgres_url: Option<PostgresUrl> = None;

    /// Namespaces whose messages go only to the SQL functions in the node's database, and not to `overlane
    /// recv` or other consumers. Needs postgres.url. If it is unset, the namespaces that already go to SQL stay
    /// as they are; an empty list removes them.
    PostgresNamespaces = "postgres.namespaces", List("a namespace", SQL_NAMESPACES_MAX)
        => postgres_namespaces: Option<Vec<String>> = None, read by namespaces;

    /// STUN servers for NAT traversal, and TURN servers to relay links that cannot connect directly. Only UDP
    /// is supported, so `?transport=tcp`, `turns:` and `stuns:` are refused. Put IPv6 addresses in brackets. A
    /// TURN server needs a username and a credential; config.toml must then have mode 0600.
    IceServers = "ice.servers", Tables(&["url", "username", "credential"], ICE_SERVERS_MAX),
        is_recordable = false
        => ice_servers: Vec<IceServer> = Vec::new();
}
