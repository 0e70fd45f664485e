//! The transport alone, and its workarounds for the WebRTC crate.

use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use overlane_core::lane::bounds::{
    LINK_WINDOW_MIN_BYTES, LINK_WINDOW_WIDE_BYTES, WINDOW_SCALE_MAX,
};
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_core::{Class, Coded};
use tokio::sync::mpsc;

use super::must;
use super::turn::{Quirks, Server};
use crate::connection::{CHECKS_PER_OFFER_MAX, Connection, ConnectionConfig, WebRtc};
use crate::count::Held;
use crate::ice::{ICE_SERVERS_MAX, IceServer, IceServers, LinkPath};
use crate::sdp::{Description, Fingerprint, Reach, SdpError};
use crate::socket::RECEIVE_BUFFER_UNTUNED_BYTES;
use crate::transport::{
    Ended, Recovery, SEND_BUFFER_MAX_BYTES, Transport, TransportError, TransportEvent,
};

/// One end of a connection.
pub(super) struct End {
    pub(super) connection: Arc<Connection>,
    events: mpsc::Receiver<TransportEvent>,
    held: Held,
}

impl End {
    async fn new(config: &ConnectionConfig) -> Self {
        Self::with(config, Recovery::Sctp).await
    }

    pub(super) async fn with(config: &ConnectionConfig, recovery: Recovery) -> Self {
        let held = Held::default();
        let (connection, events) = WebRtc::new(config.clone(), held.clone())
            .connect_with(Some(recovery))
            .await
            .unwrap();
        Self {
            connection,
            events,
            held,
        }
    }

    /// An end on a shared port, for answering `offer`.
    async fn shared(config: &ConnectionConfig, offer: &str) -> Self {
        let held = Held::default();
        let webrtc = WebRtc::new(config.clone(), held.clone());
        let (connection, events) = webrtc.connect_shared(offer).await.unwrap();
        Self {
            connection,
            events,
            held,
        }
    }

    pub(super) async fn next(&mut self) -> TransportEvent {
        must("a transport event", self.events.recv()).await.unwrap()
    }

    /// Collects events until the stream ends.
    async fn rest(&mut self) -> Vec<TransportEvent> {
        let mut told = Vec::new();
        while let Some(event) = self.events.recv().await {
            told.push(event);
        }
        told
    }

    pub(super) async fn message(&mut self) -> (Class, Vec<u8>) {
        match self.next().await {
            TransportEvent::Message(class, bytes) => (class, bytes.into()),
            other => panic!("expected a message, got {other:?}"),
        }
    }

    async fn ended(&mut self) -> Ended {
        loop {
            if let TransportEvent::Ended(ended) = self.next().await {
                return ended;
            }
        }
    }

    pub(super) async fn send(&self, class: Class, bytes: Vec<u8>) {
        let sent = self.connection.send(class, bytes, super::DEADLINE).await;
        sent.unwrap();
    }
}

/// Two ends whose descriptions were exchanged, and nothing more.
async fn introduced(config: &ConnectionConfig) -> (End, End) {
    let a = End::new(config).await;
    let offer = must("an offer", a.connection.offer()).await.unwrap();
    let b = End::shared(config, &offer).await;
    let answer = must("an answer", b.connection.answer(&offer))
        .await
        .unwrap();
    a.connection.conclude(&answer).await.unwrap();
    (a, b)
}

/// Two ends with all channels open on both.
async fn connected(config: &ConnectionConfig) -> (End, End) {
    opened(introduced(config).await).await
}

pub(super) async fn opened((mut a, mut b): (End, End)) -> (End, End) {
    for end in [&mut a, &mut b] {
        // The path is reported before any channel opens, so a path policy covers every channel.
        assert_eq!(end.next().await, TransportEvent::Path(LinkPath::Host));
        let mut open = BTreeSet::new();
        while open.len() < Class::ALL.len() {
            match end.next().await {
                TransportEvent::Open(class) => assert!(open.insert(class)),
                other => panic!("expected an open channel, got {other:?}"),
            }
        }
    }
    (a, b)
}

fn numbered(number: u32) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn four_channels_carry_both_ways_and_keep_their_order() {
    const EACH: u32 = 50;
    let (mut a, mut b) = connected(&ConnectionConfig::default()).await;
    for number in 0..EACH {
        for class in Class::ALL {
            a.send(class, numbered(number)).await;
            b.send(class, numbered(number)).await;
        }
    }
    for end in [&mut a, &mut b] {
        let mut next = [0; 4];
        for _ in 0..EACH * 4 {
            let (class, bytes) = end.message().await;
            let next = &mut next[usize::from(class.index())];
            assert_eq!(bytes, numbered(*next), "{class}");
            *next += 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_whole_frame_passes_and_a_longer_one_is_refused() {
    let (a, mut b) = connected(&ConnectionConfig::default()).await;
    let frame = vec![7; FRAME_MAX_BYTES];
    a.send(Class::Application, frame.clone()).await;
    assert_eq!(b.message().await, (Class::Application, frame));
    let long = vec![7; FRAME_MAX_BYTES + 1];
    let bytes = long.len();
    let refused = a.connection.send(Class::E2e, long, super::DEADLINE).await;
    assert_eq!(refused, Err(TransportError::MessageTooLong { bytes }));
}

/// The library sends up to 65,535 bytes of datagrams in one call, and IPv4 takes 65,507. A message
/// of about 61,900 bytes falls between the two.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_no_message_size_stalls_a_connection() {
    let (a, mut b) = connected(&ConnectionConfig::default()).await;
    // The first messages open SCTP's window, so that a later one leaves in one batch.
    let sizes = [FRAME_MAX_BYTES; 8].into_iter();
    for bytes in sizes.chain((61_700..62_300).step_by(12)) {
        a.send(Class::Application, vec![7; bytes]).await;
        assert_eq!(b.message().await.1.len(), bytes);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_send_buffer_is_bounded_and_a_send_ends_at_its_deadline() {
    let (a, _b) = connected(&ConnectionConfig::default()).await;
    a.connection.cable().cut();
    let mut held_bytes = 0;
    let refused = loop {
        let message = vec![1; 16 * 1024];
        let deadline = Duration::from_millis(50);
        match a.connection.send(Class::Storage, message, deadline).await {
            Ok(()) => held_bytes += 16 * 1024,
            Err(error) => break error,
        }
        assert!(
            held_bytes <= SEND_BUFFER_MAX_BYTES + FRAME_MAX_BYTES,
            "the channel took {held_bytes} bytes that nobody acknowledged"
        );
    };
    assert_eq!(
        refused,
        TransportError::SendDeadline {
            class: Class::Storage,
            deadline_ms: 50
        }
    );
    // The others still take what fits.
    a.send(Class::Control, numbered(1)).await;
}

/// Two ends that take each other for remote. `edit` changes the offer.
async fn connected_remotely(edit: impl Fn(String) -> String) -> (End, End) {
    let config = ConnectionConfig {
        receive_buffer_bytes: RECEIVE_BUFFER_UNTUNED_BYTES,
        ..ConnectionConfig::default()
    };
    let (a, b) = (End::new(&config).await, End::new(&config).await);
    b.connection.cable().lengthen();
    let offer = edit(a.connection.offer().await.unwrap());
    let answer = b.connection.answer(&offer).await.unwrap();
    a.connection.conclude(&answer).await.unwrap();
    opened((a, b)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_are_wide_only_where_both_ends_recover_losses() {
    let windows = |(a, b): (End, End)| {
        [a, b].map(|end| {
            (
                end.connection.byte_window(),
                end.connection.window_scale_max(),
            )
        })
    };
    let wide = (LINK_WINDOW_WIDE_BYTES, WINDOW_SCALE_MAX);
    assert_eq!(windows(connected_remotely(|it| it).await), [wide; 2]);
    let tab = connected_remotely(|offer| offer.replace("a=x-overlane-flow:1\r\n", ""));
    assert_eq!(windows(tab.await), [(LINK_WINDOW_MIN_BYTES, 1); 2]);
    let on_loopback = windows(connected(&ConnectionConfig::default()).await);
    assert!(!on_loopback.contains(&wide));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_fast_path_leads_only_to_a_peer_that_announces_it() {
    let offered = |(a, b): (End, End)| [a, b].map(|end| end.connection.has_fast_path());
    assert_eq!(offered(connected_remotely(|it| it).await), [true; 2]);
    let tab = connected_remotely(|offer| offer.replace("a=x-overlane-fast:1\r\n", ""));
    assert_eq!(offered(tab.await), [true, false]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_recovery_delivers_over_a_lossy_path() {
    for mtu in [1_500, 700] {
        let (a, mut b) = connected_remotely(|it| it).await;
        for end in [&a, &b] {
            end.connection.cable().limit(mtu);
            end.connection.cable().lose_every(17);
        }
        let message = |number| vec![number; FRAME_MAX_BYTES];
        let sends = async {
            for number in 0..8 {
                a.send(Class::Application, message(number)).await;
            }
        };
        let receives = async {
            for number in 0..8 {
                let event = loop {
                    match b.next().await {
                        TransportEvent::Disturbed(_) => {}
                        event => break event,
                    }
                };
                assert!(
                    event == TransportEvent::Message(Class::Application, message(number).into())
                );
            }
        };
        tokio::join!(sends, receives);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loss_recovery_lets_control_bypass_the_backlog() {
    let (a, _b) = connected_remotely(|it| it).await;
    a.connection.cable().cut();
    let send = |class| {
        a.connection
            .send(class, vec![1; FRAME_MAX_BYTES], Duration::from_millis(100))
    };
    let mut held_bytes = 0;
    while send(Class::Storage).await.is_ok() {
        held_bytes += FRAME_MAX_BYTES;
        assert!(held_bytes <= 2 * SEND_BUFFER_MAX_BYTES);
    }
    assert_eq!(send(Class::Control).await, Ok(()));
}

/// The bytes that reach SCTP for a message of 1,000 that waits out a dropout, on a link with loss recovery.
async fn received_after_a_dropout(timeout_for: Recovery) -> u64 {
    let config = ConnectionConfig::default();
    let mut a = End::with(&config, timeout_for).await;
    let mut b = End::with(&config, timeout_for).await;
    b.connection.cable().lengthen();
    let offer = a.connection.offer().await.unwrap();
    let answer = b.connection.answer(&offer).await.unwrap();
    a.connection.conclude(&answer).await.unwrap();
    (a, b) = opened((a, b)).await;
    let before = b.connection.received_bytes();
    b.connection.cable().limit(200);
    a.send(Class::Application, vec![7; 1_000]).await;
    assert_eq!(a.next().await, TransportEvent::Disturbed(true));
    b.connection.cable().limit(usize::MAX);
    assert_eq!(b.message().await.1, [7; 1_000]);
    // Records keep their order, so every copy arrives before this message.
    a.send(Class::Application, numbered(1)).await;
    b.message().await;
    b.connection.received_bytes() - before
}

/// A retransmission would show that SCTP has timed out, and so has shrunk its window.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_only_one_layer_repairs_a_dropout() {
    let (quiet, short) = tokio::join!(
        received_after_a_dropout(Recovery::Flow),
        received_after_a_dropout(Recovery::Sctp)
    );
    assert_eq!(quiet / 1_000, 1);
    assert!(short / 1_000 > 1, "the dropout outlasts the short timeout");
}

/// Timeouts below the defaults. They also limit the handshake, so they leave room for a busy machine.
fn impatient() -> ConnectionConfig {
    ConnectionConfig {
        disconnected_ms: 2_000,
        failed_ms: 2_000,
        keepalive_ms: 50,
        ..ConnectionConfig::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vanished_peer_is_detected_by_the_timeouts_that_were_set() {
    let (mut patient, far_from_patient) = connected(&ConnectionConfig::default()).await;
    let (mut a, b) = connected(&impatient()).await;
    far_from_patient.connection.cable().cut();
    b.connection.cable().cut();
    // The connection that was cut first has longer timeouts, so it must detect the loss last.
    tokio::select! {
        biased;
        ended = patient.ended() => panic!("the patient end was told first: {ended:?}"),
        ended = a.ended() => assert_eq!(ended, Ended::Lost),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn law_a_sleeping_connection_retransmits_and_notices_a_lost_peer() {
    let (mut a, mut b) = connected(&ConnectionConfig::default()).await;
    assert!(!a.connection.may_doze());
    let asleep = async |end: &End| {
        while !end.connection.may_doze() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    a.send(Class::Application, numbered(1)).await;
    b.message().await;
    must("a sleep", asleep(&a)).await;
    b.connection.cable().limit(200);
    a.send(Class::Application, vec![2; 300]).await;
    assert!(!a.connection.may_doze(), "data is outstanding");
    while !b.connection.cable().has_dropped() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    b.connection.cable().limit(usize::MAX);
    assert_eq!(b.message().await.1, [2; 300]);
    must("a sleep", asleep(&a)).await;
    b.connection.cable().cut();
    assert_eq!(a.ended().await, Ended::Lost);
}

const AIMED_ADDRESSES: usize = 4;

/// An offer chooses the addresses that checks go to, so their number is bounded. ICE servers add
/// source addresses but no more checks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_one_offer_makes_few_checks_go_to_addresses_of_its_choice() {
    let lies_of_addresses = true;
    let server = Server::new(Quirks {
        lies_of_addresses,
        ..Quirks::default()
    })
    .await;
    let other = Server::new(Quirks::default()).await;
    let servers = vec![server.stun(), server.turn(), other.turn()];
    assert_eq!(servers.len(), ICE_SERVERS_MAX);
    for ice_servers in [Vec::new(), servers] {
        let own = 1 + ice_servers.len();
        let config = ConnectionConfig {
            check_interval_ms: 1,
            ice_servers: IceServers::new(ice_servers).unwrap(),
            ..impatient()
        };
        let checks = checks_that_one_offer_makes(&config).await;
        assert!(
            checks >= AIMED_ADDRESSES * own,
            "from {own} addresses {checks} checks: some went elsewhere"
        );
        assert!(checks <= CHECKS_PER_OFFER_MAX, "{checks} checks");
    }
}

async fn checks_that_one_offer_makes(config: &ConnectionConfig) -> usize {
    let (a, mut b) = (End::new(config).await, End::new(config).await);
    let offer = must("an offer", a.connection.offer()).await.unwrap();
    let victims: Vec<_> = (0..AIMED_ADDRESSES)
        .map(|_| UdpSocket::bind("127.0.0.1:0").unwrap())
        .collect();
    let mut aimed = String::new();
    for line in offer.lines().filter(|line| !line.contains("candidate")) {
        aimed.push_str(&format!("{line}\r\n"));
    }
    for (number, victim) in victims.iter().enumerate() {
        let port = victim.local_addr().unwrap().port();
        let line = format!("a=candidate:{number} 1 udp 2130706431 127.0.0.1 {port} typ host\r\n");
        aimed.push_str(&line);
    }
    must("an answer", b.connection.answer(&aimed))
        .await
        .unwrap();
    assert_eq!(b.ended().await, Ended::Lost);
    let mut checks = 0;
    for victim in &victims {
        victim.set_nonblocking(true).unwrap();
        while victim.recv(&mut [0; 1_500]).is_ok() {
            checks += 1;
        }
    }
    checks
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_timeouts_of_a_node_notice_within_ten_seconds() {
    let config = ConnectionConfig::default();
    assert!(config.disconnected_ms + config.failed_ms <= 10_000);
    assert!(config.keepalive_ms * 2 <= config.disconnected_ms);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_notifies_the_peer_and_releases_everything() {
    let (a, mut b) = connected(&ConnectionConfig::default()).await;
    assert_eq!(a.held.sockets.now(), 1);
    a.connection.close().await;
    a.connection.close().await;
    must("the release", a.held.all_released()).await;
    assert_eq!(b.ended().await, Ended::Closed);
    let refused = a.connection.send(Class::Control, vec![1], super::DEADLINE);
    assert_eq!(refused.await, Err(TransportError::Closed));
    b.connection.close().await;
    must("the release", b.held.all_released()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_an_end_leaves_no_driver_and_no_socket() {
    let (a, b) = connected(&ConnectionConfig::default()).await;
    let (a_held, b_held) = (a.held.clone(), b.held.clone());
    assert_eq!((a_held.drivers.now(), a_held.sockets.now()), (1, 1));
    drop((a, b));
    must("the release", a_held.all_released()).await;
    must("the release", b_held.all_released()).await;
    // Half-way through too.
    let half = End::new(&ConnectionConfig::default()).await;
    half.connection.offer().await.unwrap();
    let held = half.held.clone();
    drop(half);
    must("the release", held.all_released()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_of_the_peers_own_ends_the_connection() {
    let (a, mut b) = connected(&ConnectionConfig::default()).await;
    let peer_connection = a.connection.peer_connection();
    let _channel = peer_connection
        .create_data_channel("x", None)
        .await
        .unwrap();
    assert_eq!(b.ended().await, Ended::ForeignChannel);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_closed_channel_ends_the_connection() {
    let (a, mut b) = connected(&ConnectionConfig::default()).await;
    // Only a used channel's close reaches the other side.
    a.send(Class::E2e, numbered(1)).await;
    assert_eq!(b.message().await.0, Class::E2e);
    a.connection.channel(Class::E2e).close().await.unwrap();
    assert_eq!(b.ended().await, Ended::Closed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_window_is_chosen_from_the_granted_buffer() {
    let small = ConnectionConfig {
        receive_buffer_bytes: RECEIVE_BUFFER_UNTUNED_BYTES,
        ..ConnectionConfig::default()
    };
    let end = End::new(&small).await;
    assert_eq!(end.connection.granted_bytes(), RECEIVE_BUFFER_UNTUNED_BYTES);
    assert_eq!(end.connection.byte_window(), LINK_WINDOW_MIN_BYTES);
    let end = End::new(&ConnectionConfig::default()).await;
    let granted_bytes = end.connection.granted_bytes();
    assert!(granted_bytes > 0);
    assert_eq!(
        end.connection.byte_window(),
        crate::socket::byte_window(granted_bytes)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_every_connection_has_a_fingerprint_of_its_own() {
    let config = ConnectionConfig::default();
    let (a, b) = (End::new(&config).await, End::new(&config).await);
    let (a, b) = (a.connection.offer().await, b.connection.offer().await);
    let (a, b) = (a.unwrap(), b.unwrap());
    assert!(a.contains("127.0.0.1"), "loopback by default: {a}");
    assert!(!a.contains(".local"), "no mDNS names: {a}");
    let a = Description::parse(&a).unwrap().fingerprint();
    let b = Description::parse(&b).unwrap().fingerprint();
    assert_ne!(a, b);
}

/// The peer's DTLS certificate must match the signed fingerprint. The WebRTC library checks this
/// too, but the link does not rely on that check alone.
#[tokio::test] // On one thread, the handshake cannot end before the fingerprint is replaced.
async fn law_the_proved_certificate_is_held_against_the_signed_one() {
    let (mut a, b) = introduced(&ConnectionConfig::default()).await;
    a.connection.expect_fingerprint(Fingerprint([0; 32]));
    let first = a.next().await;
    assert_eq!(first, TransportEvent::Ended(Ended::WrongCertificate));
    // `b` has authenticated `a`, so it opens its channels and may send. `a` must report none of it.
    let told = must("the end of events", a.rest()).await;
    assert_eq!(told, []);
    drop(b);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_aborted_handshake_is_no_certificate_error() {
    let config = ConnectionConfig::default();
    let (mut a, b) = (End::new(&config).await, End::new(&config).await);
    // The first DTLS messages and an alert pass, but no certificate does.
    b.connection.cable().limit(400);
    let offer = a.connection.offer().await.unwrap();
    let answer = b.connection.answer(&offer).await.unwrap();
    a.connection.conclude(&answer).await.unwrap();
    must("a dropped certificate", async {
        while !b.connection.cable().has_dropped() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    b.connection.close().await;
    assert_eq!(a.ended().await, Ended::Closed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreachable_description_is_refused_early() {
    let (a, b) = (
        End::new(&ConnectionConfig::default()).await,
        End::new(&ConnectionConfig::default()).await,
    );
    let offer = a.connection.offer().await.unwrap();
    let lan = offer.replace("127.0.0.1", "192.168.1.7");
    let refused = b.connection.answer(&lan).await.unwrap_err();
    let address: IpAddr = "192.168.1.7".parse().unwrap();
    assert_eq!(
        refused,
        TransportError::Sdp(SdpError::CandidateReach {
            address,
            reach: Reach::Loopback
        })
    );
    assert_eq!(refused.code(), "sdp/candidate_reach");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_connection_survives_losing_large_packets() {
    let (a, mut b) = connected(&ConnectionConfig::default()).await;
    b.connection.cable().limit(972);
    let frame: Vec<_> = (0..5_000).map(|at| at as u8).collect();
    a.send(Class::Application, frame.clone()).await;
    assert_eq!(b.message().await, (Class::Application, frame));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_that_carries_only_keepalives_is_reported() {
    let (mut a, b) = connected(&ConnectionConfig::default()).await;
    b.connection.cable().limit(200);
    a.send(Class::Application, vec![7; 1_000]).await;
    assert_eq!(a.next().await, TransportEvent::Disturbed(true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offer_with_only_an_mdns_candidate_connects() {
    let config = ConnectionConfig::default();
    let (a, mut b) = (End::new(&config).await, End::new(&config).await);
    let offer = a
        .connection
        .offer()
        .await
        .unwrap()
        .replace("127.0.0.1", "d3adb33f.local");
    let answer = b.connection.answer(&offer).await.unwrap();
    a.connection.conclude(&answer).await.unwrap();
    assert_eq!(b.next().await, TransportEvent::Path(LinkPath::Reflexive));
}

#[tokio::test]
async fn a_missing_address_is_not_reported_as_a_busy_port() {
    for ports in ["any", "24000-25023"] {
        let config = ConnectionConfig {
            bind: [203, 0, 113, 77].into(),
            ports: ports.parse().unwrap(),
            ..ConnectionConfig::default()
        };
        let error = WebRtc::new(config, Held::default())
            .connect()
            .await
            .unwrap_err();
        assert!(
            error.to_string().contains("does not have that address"),
            "{error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_connection_survives_losing_medium_packets() {
    let (a, mut b) = connected(&ConnectionConfig::default()).await;
    a.send(Class::Application, vec![1; 600]).await;
    b.message().await;
    b.connection.cable().limit(548);
    a.send(Class::Application, vec![2; 600]).await;
    let after = loop {
        match b.next().await {
            TransportEvent::Disturbed(_) => {}
            event => break event,
        }
    };
    let frame = vec![2; 600].into();
    assert_eq!(after, TransportEvent::Message(Class::Application, frame));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_library_gets_only_the_servers_that_a_connection_asks() {
    let server = Server::new(Quirks::default()).await;
    // The connection has no socket of this family.
    let unusable = IceServer::new("stun:[::1]:3478", None, None).unwrap();
    let config = ConnectionConfig {
        ice_servers: IceServers::new(vec![unusable, server.stun()]).unwrap(),
        ..ConnectionConfig::default()
    };
    let end = End::new(&config).await;
    end.connection.offer().await.unwrap();
    let given = end.connection.peer_connection().get_configuration().await;
    let urls = given.ice_servers().iter().flat_map(|server| &server.urls);
    assert_eq!(Vec::from_iter(urls), [&server.stun().url()]);
}
