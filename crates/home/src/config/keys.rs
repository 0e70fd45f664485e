//! The table of configuration keys. `explain`, the generated file and `docs/reference/config.md` derive from
//! it.

use super::http::{ALLOWED_ORIGINS_MAX, TRUSTED_PROXIES_MAX};
use super::quota;
use crate::{MAIL_LIFE_MIN_MS, PEERS_MAX};
use overlane_core::group::GROUP_MEMBERS_MAX;
use overlane_core::identity::KEY_TABLES_MAX_BYTES;
use overlane_core::lane::bounds::QUEUED_SHARED_BYTES;
use overlane_core::lane::chunks::LINK_CHUNKS_MAX_BYTES;
use overlane_core::mail::MAIL_LIFE_MAX_MS;
use overlane_core::ring::bounds::CONNECTIONS_MAX;
use overlane_link::ice::ICE_SERVERS_MAX;
use overlane_logs::Retention;
use overlane_peer::driver::LEAVES_MAX;
use overlane_peer::groups::{GONE_MAX_MS, GONE_MIN_MS};
use overlane_relay::inbox::bounds::{COPIES_MAX, INBOX_MAILS_MAX};

use super::ALLOWED_MAX;

/// The prefix of environment variables that set keys.
pub(super) const ENVIRONMENT_PREFIX: &str = "OVERLANE_";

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

/// A key of the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    Name,
    Profile,
    Network,
    Listen,
    PublicUrl,
    Metrics,
    MetricsPublic,
    ApiListen,
    ApiHosts,
    ApiOrigins,
    ApiGroup,
    Store,
    Peers,
    Role,
    Routing,
    Open,
    Accept,
    Log,
    LogsFormat,
    LogsIdentities,
    PassphraseFile,
    UnlockFile,
    LinksBind,
    LinksAdvertise,
    LinksRequire,
    LinksMax,
    LinksPorts,
    LinksDiscover,
    LinksWebSocket,
    LinksMetered,
    LeavesMax,
    HttpCaFile,
    HttpTrustedProxies,
    HttpAllowedOrigins,
    LimitsSends,
    LimitsDispatch,
    LimitsChunks,
    LimitsQueued,
    LimitsKeyTables,
    OutboxMaxBytes,
    OutboxTtl,
    OutboxResend,
    QueueMaxBytes,
    QueueMaxFailures,
    QueueRetry,
    InboxMails,
    InboxLifetime,
    InboxCopies,
    InboxHold,
    RelayForward,
    RelayMessages,
    RelayBytes,
    OverlayOwner,
    OverlayNames,
    QuotaDirectMessages,
    QuotaDirectBytes,
    QuotaRelayedMessages,
    QuotaRelayedBytes,
    QuotaPeers,
    GroupsHostGone,
    GroupsKeep,
    GroupsKeepPosts,
    GroupsKeepBytes,
    GroupsConfined,
    ObjectsAbsenceLimit,
    PostgresUrl,
    PostgresNamespaces,
    IceServers,
}

/// The specification of a configuration key.
#[derive(Debug, Clone, Copy)]
pub struct KeySpec {
    pub(super) key: Key,
    /// Its dotted name in the file.
    pub name: &'static str,
    /// The type and range of its value.
    pub kind: Kind,
    /// The unit of its value; empty if it has none.
    pub unit: &'static str,
    /// Its description.
    pub what: &'static str,
}

/// The type and range of a configuration value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string, with a description of its form and an example.
    Text(&'static str, &'static str),
    /// One of these strings.
    Word(&'static [&'static str]),
    /// An integer in this inclusive range.
    Number(u64, u64),
    /// A list of strings, with their form and the maximum length.
    List(&'static str, usize),
    /// A list of tables, with their keys and the maximum length.
    Tables(&'static [&'static str], usize),
}

impl KeySpec {
    /// The environment variable that sets the key.
    pub fn environment(&self) -> String {
        format!(
            "{ENVIRONMENT_PREFIX}{}",
            self.name.replace('.', "_").to_uppercase()
        )
    }

    /// The name of the value's type.
    pub fn type_name(&self) -> &'static str {
        match self.kind {
            kind if kind == BOOLEAN => "boolean",
            Kind::Text(..) | Kind::Word(_) => "text",
            Kind::Number(..) => "number",
            Kind::List(..) => "list of texts",
            Kind::Tables(..) => "list of tables",
        }
    }

    /// A description of the allowed values.
    pub fn bounds(&self) -> String {
        match self.kind {
            kind if kind == BOOLEAN => "true or false".to_owned(),
            Kind::Text(form, _) => form.to_owned(),
            Kind::Word(words) => {
                let words: Vec<_> = words.iter().map(|word| format!("\"{word}\"")).collect();
                words.join(" or ")
            }
            Kind::Number(least, most) => format!("{least} to {most}"),
            Kind::List(of, most) => format!("at most {most}, each {of}"),
            Kind::Tables(keys, most) => format!("at most {most}, each with {}", keys.join(", ")),
        }
    }
}

/// A TOML boolean, or its name as a string.
pub(super) const BOOLEAN: Kind = Kind::Word(&["false", "true"]);

/// The range of both queues' budgets: 1 KiB to 16 TiB.
const QUEUE_BUDGET: Kind = Kind::Number(1 << 10, 1 << 44);

/// All keys in file order, top-level keys first.
pub const KEYS: &[KeySpec] = &[
    KeySpec {
        key: Key::Name,
        name: "name",
        kind: Kind::Text("1 to 32 letters, digits or `-_.@`", "ben"),
        unit: "",
        what: "The name that this node's tickets give it. A node that joins adds it to its \
             contacts, unless it already uses that name.",
    },
    KeySpec {
        key: Key::Profile,
        name: "profile",
        kind: Kind::Word(&["home", "server"]),
        unit: "",
        what: "Selects the defaults of the `links` and `limits` keys. \"home\" suits a shared \
             machine behind a router; \"server\" suits a machine that relays for many nodes.",
    },
    KeySpec {
        key: Key::Network,
        name: "network",
        kind: Kind::Number(0, u32::MAX as u64),
        unit: "",
        what: "The network number. Nodes link only to nodes with the same number.",
    },
    KeySpec {
        key: Key::Listen,
        name: "listen",
        kind: Kind::Text("a local address and port", "127.0.0.1:7420"),
        unit: "",
        what: "The TCP address on which the node accepts links from other nodes. A loopback address \
             accepts only programs on this machine, and the web pages in http.allowed_origins. Port \
             0 picks a free port, and the same one at later starts if it is still free.",
    },
    KeySpec {
        key: Key::PublicUrl,
        name: "public_url",
        kind: Kind::Text("a URL", "http://203.0.113.8:7420"),
        unit: "",
        what: "The URL at which other machines reach this node, or up to four with commas between them. Tickets \
             name it, and its host is advertised. The configured peers test it, and then introduce this node to \
             their members as a spare server.",
    },
    KeySpec {
        key: Key::Metrics,
        name: "metrics",
        kind: Kind::Text("an address and port", "127.0.0.1:9464"),
        unit: "",
        what: "An address on which to serve GET /metrics for Prometheus: on loopback, unless \
             `metrics_public` is set. Metrics are always available through the local API.",
    },
    KeySpec {
        key: Key::MetricsPublic,
        name: "metrics_public",
        kind: BOOLEAN,
        unit: "",
        what: "Whether `metrics` may be an address that other machines reach, such as \
             0.0.0.0:9464. That port has no authentication, and serves nothing else of the API.",
    },
    KeySpec {
        key: Key::Store,
        name: "store",
        kind: Kind::Word(&["journal", "files"]),
        unit: "",
        what: "The storage engine for replay records, in the home's \"replay\" directory. \
             \"journal\" uses an append-only journal with snapshots; \"files\" uses one file per \
             record. It cannot be changed for an existing store.",
    },
    KeySpec {
        key: Key::Peers,
        name: "peers",
        kind: Kind::List("http://HOST:PORT or https://HOST/PATH", PEERS_MAX),
        unit: "",
        what: "URLs of nodes to stay linked to. `overlane peer add` and `overlane peer drop` edit \
             this list.",
    },
    KeySpec {
        key: Key::Role,
        name: "role",
        kind: Kind::Word(&["ring", "leaf"]),
        unit: "",
        what: "This node's role in the overlay. A \"leaf\" sends and receives through a ring node, but forwards \
               nothing and holds no mail for others, so stopping it affects no other node.",
    },
    KeySpec {
        key: Key::Routing,
        name: "routing",
        kind: Kind::Word(&["auto", "ring"]),
        unit: "",
        what: "What a ring node does while it cannot link to its neighbours. With \"auto\", it routes through a \
               gateway until it can. With \"ring\", it keeps its position, where other nodes' routes may end.",
    },
    KeySpec {
        key: Key::Open,
        name: "open",
        kind: BOOLEAN,
        unit: "",
        what: "Whether anyone who knows this node's URL can join its network and send to it. The node also needs \
               this to join an open network. It ends the team that a new home founds, while that has admitted \
               nobody. It has no effect in any other private overlay, and joining one turns it off.",
    },
    KeySpec {
        key: Key::Accept,
        name: "accept",
        kind: Kind::Word(&["anyone", "contacts"]),
        unit: "",
        what: "Whose messages this node accepts. With \"contacts\", it refuses the messages, mail and file fetches \
               of accounts that were not added with `overlane contact add`, and hides their group posts. It \
               still links to them and forwards their traffic.",
    },
    KeySpec {
        key: Key::Log,
        name: "log",
        kind: Kind::Text("a level, or levels per target", "warn,overlane_node=debug"),
        unit: "",
        what: "The log filter for standard error: \"off\", \"error\", \"warn\", \"info\", \
             \"debug\", \"trace\", or levels per target. Dependencies log only errors unless they \
             are named, as in \"warn,rtc=debug\".",
    },
    KeySpec {
        key: Key::LogsFormat,
        name: "logs.format",
        kind: Kind::Word(&["text", "json"]),
        unit: "",
        what: "The log format: \"text\", or \"json\" for one object per line.",
    },
    KeySpec {
        key: Key::LogsIdentities,
        name: "logs.identities",
        kind: Kind::Word(&["hidden", "shown"]),
        unit: "",
        what: "\"hidden\" replaces accounts, keys, digests and remote addresses in the log with \
             pseudonyms that last until the process exits. \"shown\" logs them unchanged.",
    },
    KeySpec {
        key: Key::PassphraseFile,
        name: "key.passphrase_file",
        kind: Kind::Text("a file path", "/run/credentials/overlane/passphrase"),
        unit: "",
        what: "A file whose first line is the passphrase of the encrypted account key. Without it, \
             a command in a terminal prompts for the passphrase.",
    },
    KeySpec {
        key: Key::UnlockFile,
        name: "key.file",
        kind: Kind::Text("a file path", "/media/key/overlane.key"),
        unit: "",
        what: "The key file that decrypts the account key, if it was sealed with --key-file.",
    },
    KeySpec {
        key: Key::ApiListen,
        name: "api.listen",
        kind: Kind::Text("a loopback address and port", "127.0.0.1:7490"),
        unit: "",
        what: "A TCP address for the local API and the dashboard, in addition to the Unix socket. \
             Requests must send the token from the file `api.token` in the home directory.",
    },
    KeySpec {
        key: Key::ApiHosts,
        name: "api.hosts",
        kind: Kind::List("HOST:PORT", ALLOWED_MAX),
        unit: "",
        what: "Host header values to accept over TCP, in addition to the listening address and \
             localhost. Set this when you use a tunnel or a proxy.",
    },
    KeySpec {
        key: Key::ApiOrigins,
        name: "api.origins",
        kind: Kind::List("http://HOST:PORT", ALLOWED_MAX),
        unit: "",
        what: "Browser origins to accept over TCP, in addition to the API's own. They still need \
             the token, and the API sends no CORS headers.",
    },
    KeySpec {
        key: Key::ApiGroup,
        name: "api.group",
        kind: Kind::Text("the name or number of a Unix group", "overlane"),
        unit: "",
        what: "Lets this group use the API's socket, which gives full control of the node. The \
             node's user must be a member. The group may also enter the home, but not list it.",
    },
    KeySpec {
        key: Key::LinksBind,
        name: "links.bind",
        kind: Kind::Text("a local IP address", "192.0.2.1"),
        unit: "",
        what: "Binds links to one local address. By default, links use every interface, IPv4 and \
             IPv6, and follow address changes.",
    },
    KeySpec {
        key: Key::LinksAdvertise,
        name: "links.advertise",
        kind: Kind::List("HOST", overlane_link::network::ADVERTISED_MAX),
        unit: "",
        what: "Public IP addresses or DNS names that forward `links.ports` to this node with the same port \
               numbers, as a router or a container's host does. `overlane invite --url` adds one.",
    },
    KeySpec {
        key: Key::LinksRequire,
        name: "links.require",
        kind: Kind::Word(&["any", "direct"]),
        unit: "",
        what: "\"direct\" refuses links through a TURN relay; those peers are reached through other \
             nodes instead. \"any\" allows them.",
    },
    KeySpec {
        key: Key::LinksMax,
        name: "links.max",
        kind: Kind::Number(1, CONNECTIONS_MAX as u64),
        unit: "links",
        what: "The maximum number of simultaneous links to ring nodes. Further nodes are reached \
             through linked ones. Leaves are limited by `leaves.max`.",
    },
    KeySpec {
        key: Key::LinksPorts,
        name: "links.ports",
        kind: Kind::Text("a port, a range FIRST-LAST, or \"any\"", "24000-25023"),
        unit: "",
        what: "The UDP ports for links. All accepted links share the first free one, which `overlane \
             status` shows: open it in the firewall. A dialled link takes another, or any port if \
             none is left. Nodes on one machine may share a range.",
    },
    KeySpec {
        key: Key::LinksDiscover,
        name: "links.discover",
        kind: BOOLEAN,
        unit: "",
        what: "Whether the node discovers direct paths: linked nodes tell each other their public address (STUN), \
             and it dials housemates and nodes with which it has much relayed traffic. With `ice.servers`, \
             `links.bind` or `accept = \"contacts\"`, it answers STUN but does not ask. A metered leaf does neither.",
    },
    KeySpec {
        key: Key::LinksWebSocket,
        name: "links.websocket",
        kind: Kind::Word(&["fallback", "always", "off"]),
        unit: "",
        what: "When to use a WebSocket for a peer that is dialled by URL. \"fallback\": if WebRTC \
             fails, for example because UDP is blocked. \"always\": without trying WebRTC. \
             \"off\": never, and incoming WebSocket links are refused.",
    },
    KeySpec {
        key: Key::LinksMetered,
        name: "links.metered",
        kind: BOOLEAN,
        unit: "",
        what: "Whether this leaf saves traffic, as on a SIM card. It then keeps one WebSocket link \
             with few keepalives, and redials less often. Its gateway needs no setting, and a ring \
             node ignores this one.",
    },
    KeySpec {
        key: Key::LeavesMax,
        name: "leaves.max",
        kind: Kind::Number(0, LEAVES_MAX as u64),
        unit: "leaves",
        what: "The maximum number of leaves, such as devices and browser tabs, that this node serves \
             on top of `links.max`. The default follows `links.max`: 200, or 1200 from 128 links. \
             Below 32 links, leaves by default take up to half of `links.max` instead.",
    },
    KeySpec {
        key: Key::HttpCaFile,
        name: "http.ca_file",
        kind: Kind::Text("an absolute path", "/etc/overlane/ca.pem"),
        unit: "",
        what: "A PEM file of certificate authorities to trust for HTTPS, in addition to the \
               system's.",
    },
    KeySpec {
        key: Key::HttpTrustedProxies,
        name: "http.trusted_proxies",
        kind: Kind::List("an IP address or a CIDR range", TRUSTED_PROXIES_MAX),
        unit: "",
        what: "Reverse proxies whose X-Forwarded-For header names the client, so that limits apply \
               to each client and not to the proxy. Loopback is always trusted.",
    },
    KeySpec {
        key: Key::HttpAllowedOrigins,
        name: "http.allowed_origins",
        kind: Kind::List(
            "an origin such as https://app.example, or *",
            ALLOWED_ORIGINS_MAX,
        ),
        unit: "",
        what: "Web pages that may link to an open node through loopback, besides pages on this \
               machine. A private overlay, or a node behind a reverse proxy, needs no entry.",
    },
    KeySpec {
        key: Key::LimitsSends,
        name: "limits.sends_max_bytes",
        kind: Kind::Number(BYTES_MIN, BYTES_MAX),
        unit: "bytes",
        what: "Memory budget for sends that are not queued on a link yet. When it is full, new \
             sends wait. A single message may exceed it. The node's own protocol messages have a \
             second budget of this size.",
    },
    KeySpec {
        key: Key::LimitsDispatch,
        name: "limits.dispatch_max_bytes",
        kind: Kind::Number(BYTES_MIN, BYTES_MAX),
        unit: "bytes",
        what: "Memory budget per traffic class for admitted messages that the application has not \
             read. When it is full, senders are paused. A single message may exceed it.",
    },
    KeySpec {
        key: Key::LimitsChunks,
        name: "limits.chunks_max_bytes",
        kind: Kind::Number(2 * LINK_CHUNKS_MAX_BYTES, BYTES_MAX),
        unit: "bytes",
        what: "Memory budget for reassembling large messages from all links. When it is full, \
             further chunks are refused with `chunk/node_bytes`.",
    },
    KeySpec {
        key: Key::LimitsQueued,
        name: "limits.queued_max_bytes",
        kind: Kind::Number(QUEUED_SHARED_BYTES as u64 + 1, BYTES_MAX),
        unit: "bytes",
        what: "Memory budget for the send queues of all links, beyond each lane's reserve. When it \
             is full, lanes accept no more frames until they drain.",
    },
    KeySpec {
        key: Key::LimitsKeyTables,
        name: "limits.key_tables_max_bytes",
        kind: Kind::Number(0, KEY_TABLES_MAX_BYTES),
        unit: "bytes",
        what: "Memory budget for key tables. A busy sender gets one of 20 KiB, which shortens its \
             signature checks by about a third. Further senders are checked without one, and 0 \
             turns tables off.",
    },
    KeySpec {
        key: Key::OutboxMaxBytes,
        name: "outbox.max_bytes",
        kind: QUEUE_BUDGET,
        unit: "bytes",
        what: "Disk budget for sent messages that their destination has not confirmed. Its last sixteenth \
               is a reserve that offline destinations cannot use up. When it is full, sends fail with `delivery/outbox_full`.",
    },
    KeySpec {
        key: Key::OutboxTtl,
        name: "outbox.ttl_ms",
        kind: Kind::Number(1_000, overlane_delivery::TTL_MAX_MS),
        unit: "milliseconds",
        what: "The lifetime of a message that is sent without one. The SQL functions have their own default.",
    },
    KeySpec {
        key: Key::OutboxResend,
        name: "outbox.resend_expired",
        kind: BOOLEAN,
        unit: "",
        what: "Whether expired messages are kept while the outbox has room, and sent as new messages when their \
               destination returns without them. It suits readings, but not commands.",
    },
    KeySpec {
        key: Key::QueueMaxBytes,
        name: "queue.max_bytes",
        kind: QUEUE_BUDGET,
        unit: "bytes",
        what: "Disk budget for received messages that no consumer has acknowledged. A sender may use as \
               much as it leaves free, so about half if it is the only one; its further messages wait \
               in its outbox. A message larger than the budget is rejected.",
    },
    KeySpec {
        key: Key::QueueMaxFailures,
        name: "queue.max_failures",
        kind: Kind::Number(1, 1_000_000),
        unit: "attempts",
        what: "A received message is parked after this many failed attempts, and later ones pass it. \
               Without it, an ordered consumer retries without limit, and an unordered one parks a \
               message at its fifth failure. `overlane queue retry` returns it to the queue.",
    },
    KeySpec {
        key: Key::QueueRetry,
        name: "queue.retry_ms",
        kind: Kind::Number(0, 3_600_000),
        unit: "milliseconds",
        what: "The delay before a failed message is retried. Further retries wait 4, 16 and then 60 \
               times as long.",
    },
    KeySpec {
        key: Key::InboxMails,
        name: "inbox.mails",
        kind: Kind::Number(1, INBOX_MAILS_MAX),
        unit: "mails",
        what: "The maximum number of mails that this node holds for one offline account. In a full \
             inbox, new mail evicts mail of the sender that has the most; if the new sender \
             already has its share, it is refused with `log/share_full`.",
    },
    KeySpec {
        key: Key::InboxLifetime,
        name: "inbox.lifetime_ms",
        kind: Kind::Number(MAIL_LIFE_MIN_MS, MAIL_LIFE_MAX_MS),
        unit: "milliseconds",
        what: "How long this node holds new mail for an offline peer: 10 minutes to 7 days. Mail \
               that is already held, here or by another holder, keeps its lifetime.",
    },
    KeySpec {
        key: Key::InboxCopies,
        name: "inbox.copies",
        kind: Kind::Number(0, COPIES_MAX),
        unit: "mails",
        what: "How many mails a server of a private overlay keeps for one offline member, in addition to \
               the ring's holders. A message takes one for each 30 KiB, so 4096 hold two of the largest. \
               With 0, `inbox.mails` applies; if that is at its default too, the server adopts this \
               setting and the lifetime from an overlay owner that sets it.",
    },
    KeySpec {
        key: Key::InboxHold,
        name: "inbox.hold",
        kind: Kind::Word(&["on", "off"]),
        unit: "",
        what: "Whether this node holds new mail for offline peers. With \"off\", senders use the \
               other holders or keep the message in their outbox. This node still receives its own \
               mail.",
    },
    KeySpec {
        key: Key::RelayForward,
        name: "relay.forward",
        kind: Kind::Word(&["on", "off"]),
        unit: "",
        what: "Whether this node forwards other nodes' messages. With \"off\", senders are told and \
               link to their destination directly. Ring maintenance and signalling are always \
               forwarded.",
    },
    KeySpec {
        key: Key::RelayMessages,
        name: "relay.messages_per_s",
        kind: Kind::Number(0, u32::MAX as u64),
        unit: "messages/s",
        what: "Messages per second that this node forwards for all other nodes together; 0 for no \
               limit. The excess is declined, as with `relay.forward = \"off\"`.",
    },
    KeySpec {
        key: Key::RelayBytes,
        name: "relay.bytes_per_s",
        kind: Kind::Number(0, u32::MAX as u64),
        unit: "bytes/s",
        what: "Bytes per second that this node forwards for all other nodes together, after a burst \
               of at least 64 MiB; 0 for no limit.",
    },
    KeySpec {
        key: Key::OverlayOwner,
        name: "overlay.owner",
        kind: Kind::Text(
            "a DID of 40 hexadecimal digits",
            "0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c",
        ),
        unit: "",
        what: "The founder of this node's private overlay; the node then links only to its members. \
               `overlane init --private` and `overlane join` set this key, and `overlane member \
               leave` removes it.",
    },
    KeySpec {
        key: Key::OverlayNames,
        name: "overlay.names",
        kind: BOOLEAN,
        unit: "",
        what: "Whether the owner of a private overlay publishes its contact names for the members, so that they \
               know each other by name. `overlane start --team` sets it. Turning it off withdraws no name.",
    },
    KeySpec {
        key: Key::QuotaDirectMessages,
        name: "quota.direct_messages_per_s",
        kind: Kind::Number(0, u32::MAX as u64),
        unit: "messages/s",
        what: "Messages per second that a directly linked peer may send in each traffic class \
               except control; 0 for no limit. A faster sender is slowed down.",
    },
    KeySpec {
        key: Key::QuotaDirectBytes,
        name: "quota.direct_bytes_per_s",
        kind: Kind::Number(0, u32::MAX as u64),
        unit: "bytes/s",
        what: "Bytes per second that a directly linked peer may send in each traffic class except \
               control; 0 for no limit. A faster sender is slowed down.",
    },
    KeySpec {
        key: Key::QuotaRelayedMessages,
        name: "quota.relayed_messages_per_s",
        kind: Kind::Number(0, u32::MAX as u64),
        unit: "messages/s",
        what: "Messages per second that one origin may send through other nodes, in each traffic \
               class except control; 0 for no limit. Senders are notified, and the excess is \
               refused.",
    },
    KeySpec {
        key: Key::QuotaRelayedBytes,
        name: "quota.relayed_bytes_per_s",
        kind: Kind::Number(0, u32::MAX as u64),
        unit: "bytes/s",
        what: "Bytes per second that one origin may send through other nodes, in each traffic \
               class except control; 0 for no limit. Senders are notified, and the excess is \
               refused.",
    },
    KeySpec {
        key: Key::QuotaPeers,
        name: "quota.peers",
        kind: Kind::Tables(quota::PEER_KEYS, quota::PEERS_MAX),
        unit: "",
        what: "Quotas of single peers. An entry replaces both the direct and the relayed quota \
               for that peer. A rate that is 0 or omitted has no limit.",
    },
    KeySpec {
        key: Key::GroupsHostGone,
        name: "groups.host_gone_ms",
        kind: Kind::Number(GONE_MIN_MS, GONE_MAX_MS),
        unit: "milliseconds",
        what: "How long a group's host may be unresponsive before this node switches to the first \
             other host that answers. Pending posts go to the new host, and the node numbers \
             posts locally from then on. Lower it if the host is often offline for long; raise it \
             if the host restarts often.",
    },
    KeySpec {
        key: Key::GroupsKeep,
        name: "groups.keep_ms",
        kind: Kind::Number(KEEP_MIN_MS, KEEP_MAX_MS),
        unit: "milliseconds",
        what: "How long this node keeps a group post after receiving it. Unless it is set, posts do not expire.",
    },
    KeySpec {
        key: Key::GroupsKeepPosts,
        name: "groups.keep_posts",
        kind: Kind::Number(KEEP_POSTS_MIN, Retention::GROUP.entries),
        unit: "posts",
        what: "The maximum number of posts that this node keeps per group. Beyond it, the oldest \
             posts of authors who exceed their share are evicted. Unless it is set, the limit is \
             1048576. If `groups.keep_max_bytes` is not set either, a host evicts nothing there, and \
             refuses those authors' new posts instead.",
    },
    KeySpec {
        key: Key::GroupsKeepBytes,
        name: "groups.keep_max_bytes",
        kind: Kind::Number(BYTES_MIN, BYTES_MAX),
        unit: "bytes",
        what: "The maximum size of the posts that this node keeps per group. Beyond it, the oldest \
             posts of authors who exceed their share are evicted. Unless it is set, the limit is \
             4 GiB. If `groups.keep_posts` is not set either, a host evicts nothing there, and \
             refuses those authors' new posts instead.",
    },
    KeySpec {
        key: Key::GroupsConfined,
        name: "groups.confined",
        kind: Kind::Word(&["on", "off"]),
        unit: "",
        what: "Whether a node that joined with `invite --confined` hides the posts of all but the \
               overlay's owner and administrators. With \"off\", it reads the posts of every member \
               of its groups, and still refuses their messages.",
    },
    KeySpec {
        key: Key::ObjectsAbsenceLimit,
        name: "objects.absence_limit_ms",
        kind: Kind::Number(0, KEEP_MAX_MS),
        unit: "milliseconds",
        what: "How long a client of this node's remote objects may be unreachable before its references are \
               released. 0 means no limit, and any other value counts as at least 5 seconds.",
    },
    KeySpec {
        key: Key::PostgresUrl,
        name: "postgres.url",
        kind: Kind::Text(
            "a postgres:// URL",
            "postgres://overlane@db.example:5432/overlane",
        ),
        unit: "",
        what: "A PostgreSQL database that holds the node's stores in place of the home. Daemons \
               with the same key and database form one active node and its standbys. If the URL \
               contains a password, config.toml must have mode 0600.",
    },
    KeySpec {
        key: Key::PostgresNamespaces,
        name: "postgres.namespaces",
        kind: Kind::List("a namespace", SQL_NAMESPACES_MAX),
        unit: "",
        what: "Namespaces whose messages go only to the SQL functions in the node's database, and \
               not to `overlane recv` or other consumers. Needs postgres.url. If it is unset, the \
               namespaces that already go to SQL stay as they are; an empty list removes them.",
    },
    KeySpec {
        key: Key::IceServers,
        name: "ice.servers",
        kind: Kind::Tables(&["url", "username", "credential"], ICE_SERVERS_MAX),
        unit: "",
        what: "STUN servers for NAT traversal, and TURN servers to relay links that cannot connect \
             directly. Only UDP is supported, so `?transport=tcp`, `turns:` and `stuns:` are \
             refused. Put IPv6 addresses in brackets. A TURN server needs a username and a \
             credential; config.toml must then have mode 0600.",
    },
];

pub(super) fn named(name: &str) -> Option<&'static KeySpec> {
    KEYS.iter().find(|spec| spec.name == name)
}

/// Suggests a key for `typed`, by edit distance or by matching the name without its table.
pub(super) fn nearest(typed: &str) -> Option<&'static str> {
    nearest_of(typed, KEYS.iter().map(|spec| spec.name))
}

/// The first entry of `names` with the smallest edit distance to `typed`, if it is close enough.
pub(super) fn nearest_of<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Allow edits to a third of the characters, and at least two.
    let near = (typed.chars().count() / 3).max(2);
    let distance = |name: &str| {
        let whole = strsim::damerau_levenshtein(typed, name);
        let last = |text: &str| text.rsplit('.').next().unwrap_or_default().to_owned();
        // A wrong or missing table costs one extra edit, because a misspelling is more likely.
        whole.min(1 + strsim::damerau_levenshtein(&last(typed), &last(name)))
    };
    names
        .map(|name| (distance(name), name))
        .filter(|(distance, _)| *distance <= near)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}
