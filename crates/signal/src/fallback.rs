//! When a dial by URL uses a WebSocket instead of WebRTC.

use std::time::Duration;

use overlane_core::Backoff;
use overlane_core::lane::CloseReason;

use super::error::{DownReason, LinkError};

/// How long WebRTC may take after the answer before a WebSocket is tried, on a fast path.
const FALLBACK_DELAY: Duration = Duration::from_secs(4);

/// On a slow path WebRTC gets this many times the duration of signalling in addition. Signalling
/// takes at least two round trips; ICE, DTLS and SCTP together take about eight.
const FALLBACK_SIGNALLING_FACTOR: u32 = 4;

/// When WebRTC is retried beside a WebSocket link.
pub const WEBRTC_RETRY: Backoff = Backoff::new(5_000, 300_000);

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

/// How long WebRTC may take after the answer, if signalling took `signalling`.
pub fn fallback_delay(signalling: Duration) -> Duration {
    FALLBACK_DELAY + signalling * FALLBACK_SIGNALLING_FACTOR
}

/// Whether the failure is particular to WebRTC, so that a WebSocket may work.
pub fn is_webrtc_failure(error: &LinkError) -> bool {
    match error {
        LinkError::NotOpened { reason, .. } => reason.may_pass(),
        LinkError::Transport(_) => true,
        LinkError::RefusedByPeer { code, .. } => {
            code.starts_with("sdp/") || code.starts_with("transport/")
        }
        _ => false,
    }
}

/// Adds why the WebSocket failed to the error of a link that did not open.
pub fn with_fallback_cause(error: LinkError, fallback_error: &LinkError) -> LinkError {
    match error {
        LinkError::NotOpened { peer, reason } if reason.may_pass() => {
            let causes = format!("WebRTC: {reason}; WebSocket: {fallback_error}");
            let reason = DownReason::Session(CloseReason::Transport(causes));
            LinkError::NotOpened { peer, reason }
        }
        error => error,
    }
}
