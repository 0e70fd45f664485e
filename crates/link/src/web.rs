//! Settings for HTTP signalling and WebSocket links.

use super::forwarded::TrustedProxies;
use super::http::Client;

/// How a node uses HTTP. Start from [`Default`] and set the fields to change.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct WebConfig {
    /// The client that dials other nodes.
    pub client: Client,
    /// The reverse proxies whose `X-Forwarded-For` header is believed.
    pub trusted_proxies: TrustedProxies,
    /// When links use a WebSocket.
    pub websocket: WebSocketMode,
}

/// When links use a WebSocket on the signalling port.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WebSocketMode {
    /// When WebRTC does not connect. WebRTC is retried, and replaces the link when it works.
    #[default]
    Fallback,
    /// For every peer that is dialled by URL.
    Always,
    /// Never: WebSocket links are neither dialled nor accepted.
    Off,
}

impl WebSocketMode {
    /// The name used in the configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fallback => "fallback",
            Self::Always => "always",
            Self::Off => "off",
        }
    }
}

impl std::str::FromStr for WebSocketMode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mode = [Self::Fallback, Self::Always, Self::Off]
            .into_iter()
            .find(|it| it.name() == text);
        mode.ok_or_else(|| format!("expected \"fallback\", \"always\" or \"off\", found {text:?}"))
    }
}
