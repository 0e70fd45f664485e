//! Connection settings, and their translation for the WebRTC crate.

use std::net::IpAddr;
use std::time::Duration;

use overlane_core::lane::bounds::{LINK_WINDOW_WIDE_BYTES, WINDOW_SCALE_MAX};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use rtc::dtls::cipher_suite::CipherSuiteId;
use rtc::ice::mdns::MulticastDnsMode;
use rtc::peer_connection::configuration::setting_engine::{
    IceSpedMode, SctpMaxMessageSize, SctpSnapMode,
};
use webrtc::peer_connection::{RTCIceServer, SettingEngineBuilder};

use super::ice::{ICE_SERVERS_MAX, IceServer, IceServers};
use super::ports::Ports;
use super::relay::{ALLOCATION_REFRESH, RELAY_ACCEPTED_AFTER};
use super::sdp::CANDIDATES_MAX;
use super::socket::{RECEIVE_BUFFER_WANTED_BYTES, REPLAY_WINDOW_RECORDS};
use super::transport::Recovery;

/// SCTP's receive window. It is fixed before the path is known, so it covers the largest link window.
pub(super) const SCTP_WINDOW_BYTES: u32 = 4 * 1024 * 1024;

const _: () = assert!(LINK_WINDOW_WIDE_BYTES * WINDOW_SCALE_MAX as u32 <= SCTP_WINDOW_BYTES);

/// SCTP's retransmission timeout on a link with loss recovery. A timeout would shrink SCTP's window for minutes,
/// although the record is being repaired. A record that DTLS rejects is still lost above loss recovery. The link
/// may then stall, and is closed and dialled again.
const SCTP_QUIET_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a path through a NAT waits for one between the hosts' own addresses. Traffic is relayed meanwhile.
const REFLEXIVE_ACCEPTED_AFTER: Duration = Duration::from_millis(200);

/// Loss recovery recognises SCTP's acknowledgements by their length under AES-GCM. Every WebRTC endpoint has the
/// first suite (RFC 8827, section 6.5).
const CIPHER_SUITES: [CipherSuiteId; 2] = [
    CipherSuiteId::Tls_Ecdhe_Ecdsa_With_Aes_128_Gcm_Sha256,
    CipherSuiteId::Tls_Ecdhe_Rsa_With_Aes_128_Gcm_Sha256,
];

/// The settings of WebRTC connections.
#[derive(Debug, Clone)]
pub struct ConnectionConfig {
    /// The address that every connection's socket is bound to. All interfaces are used if it is
    /// unspecified, or if [`IceServers::network`] says so.
    pub bind: IpAddr,
    /// Accepted connections share the first free one of these ports. A dialled one takes another.
    pub ports: Ports,
    /// The STUN and TURN servers.
    pub ice_servers: IceServers,
    /// Whether a connection via a TURN server is refused.
    pub require_direct: bool,
    /// Without a keepalive or its answer for this long, a connection counts as disturbed.
    pub disconnected_ms: u64,
    /// Disturbed for this long, a connection is lost.
    pub failed_ms: u64,
    /// The time between keepalives while they go unanswered. After an answer, the next is sent at
    /// least one such interval before `disconnected_ms`.
    pub keepalive_ms: u64,
    /// The interval between connectivity checks while connecting.
    pub check_interval_ms: u64,
    /// The receive buffer to ask the kernel for.
    pub receive_buffer_bytes: usize,
}

impl Default for ConnectionConfig {
    fn default() -> Self {
        Self {
            bind: IpAddr::from([127, 0, 0, 1]),
            ports: Ports::default(),
            ice_servers: IceServers::default(),
            require_direct: false,
            disconnected_ms: 6_000,
            failed_ms: 4_000,
            keepalive_ms: 1_000,
            check_interval_ms: 50,
            receive_buffer_bytes: RECEIVE_BUFFER_WANTED_BYTES,
        }
    }
}

impl ConnectionConfig {
    /// How long no keepalive is needed after one was answered.
    pub(super) fn quiet(&self) -> Duration {
        let margin_ms = self.keepalive_ms.saturating_mul(3) / 2;
        Duration::from_millis(self.disconnected_ms.saturating_sub(margin_ms))
    }

    /// Whether a connection uses this server. TURN servers are skipped if links must be direct.
    pub(super) fn asks(&self, server: &IceServer) -> bool {
        !(self.require_direct && server.is_turn())
    }

    /// Whether a connection uses a TURN server.
    pub(super) fn asks_relays(&self) -> bool {
        self.ice_servers.has_turn() && !self.require_direct
    }

    /// The servers that a connection may ask.
    pub(super) fn asked(&self) -> impl Iterator<Item = &IceServer> {
        let servers = self.ice_servers.iter().map(|(server, _)| server);
        servers.filter(|server| self.asks(server))
    }
}

/// The servers in the WebRTC crate's form.
pub(super) fn servers(asked: &[&IceServer]) -> Vec<RTCIceServer> {
    let form = |server: &IceServer| {
        let (username, credential) = server.credentials().unwrap_or_default();
        // The library takes no reflexive address from an allocation, so TURN servers serve as STUN servers too.
        let mut urls = vec![server.url(), format!("stun:{}", server.place())];
        urls.dedup();
        RTCIceServer {
            urls,
            username: username.to_owned(),
            credential: credential.to_owned(),
        }
    };
    asked.iter().copied().map(form).collect()
}

pub(super) fn settings(config: &ConnectionConfig, recovery: Recovery) -> SettingEngineBuilder {
    let ms = |ms| Some(Duration::from_millis(ms));
    let builder = SettingEngineBuilder::new();
    let builder = match recovery {
        Recovery::Flow => {
            builder.with_sctp_rto(SCTP_QUIET_TIMEOUT, SCTP_QUIET_TIMEOUT, SCTP_QUIET_TIMEOUT)
        }
        Recovery::Sctp => builder,
    };
    builder
        .with_ice_timeouts(
            ms(config.disconnected_ms),
            ms(config.failed_ms),
            ms(config.keepalive_ms),
        )
        // The socket paces and limits the checks.
        .with_ice_connection_attempts(ms(config.check_interval_ms), Some(u16::MAX - 1))
        .with_srflx_acceptance_min_wait(Some(REFLEXIVE_ACCEPTED_AFTER))
        .with_prflx_acceptance_min_wait(Some(REFLEXIVE_ACCEPTED_AFTER))
        .with_relay_acceptance_min_wait(Some(RELAY_ACCEPTED_AFTER))
        .with_turn_allocation_refresh_interval_cap(ALLOCATION_REFRESH)
        // The library sees the peer's consent to these two only through `sdp::quick`.
        .with_ice_sped(IceSpedMode::Negotiated)
        .with_sctp_snap(SctpSnapMode::Enabled)
        .with_dtls_cipher_suites(CIPHER_SUITES.to_vec())
        .with_include_loopback_candidate(true)
        .with_multicast_dns_mode(MulticastDnsMode::Disabled)
        .with_dtls_replay_protection_window(REPLAY_WINDOW_RECORDS)
        .with_sctp_max_receive_buffer_size(SCTP_WINDOW_BYTES)
        .with_sctp_max_message_size(SctpMaxMessageSize::Bounded(FRAME_MAX_BYTES as u32))
}

/// The most datagrams that one description makes this node send to addresses that never answer.
pub const CHECKS_PER_OFFER_MAX: usize = 256;

const _: () = assert!(
    CANDIDATES_MAX * (1 + ICE_SERVERS_MAX) * 4 <= CHECKS_PER_OFFER_MAX,
    "every route gets at least four checks"
);
