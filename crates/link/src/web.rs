//! Settings for HTTP signalling and WebSocket links.

use super::forwarded::TrustedProxies;
use super::http::Client;
use super::origin::AllowedOrigins;

pub use overlane_signal::fallback::WebSocketMode;

/// How a node uses HTTP. Start from [`Default`] and set the fields to change.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct WebConfig {
    /// The client that dials other nodes.
    pub client: Client,
    /// The reverse proxies whose `X-Forwarded-For` header is believed.
    pub trusted_proxies: TrustedProxies,
    /// The web pages that may reach an open node through loopback.
    pub allowed_origins: AllowedOrigins,
    /// When links use a WebSocket.
    pub websocket: WebSocketMode,
    /// Whether this node pays for its traffic. It then dials every URL over a WebSocket with few keepalives.
    pub metered: bool,
}
