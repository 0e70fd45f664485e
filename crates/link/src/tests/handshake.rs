//! One fault in the handshake, on each datagram in turn. SCTP must see no loss, because a single one shrinks its
//! window for many transfers.

use std::time::Duration;

use futures_util::future::join_all;
use overlane_core::Class;

use super::line::{Fault, FaultKind, Line};
use super::must;
use super::records::APPLICATION_DATA;
use super::transport::End;
use super::turn::{Quirks, Server};
use crate::connection::ConnectionConfig;
use crate::ice::{IceServer, IceServers, LinkPath};
use crate::transport::{Recovery, Transport, TransportEvent};

const LINE_DELAY: Duration = Duration::from_millis(5);
const LINE_KBIT: u32 = 100_000;

/// Each message needs a record of its own, and no other record is as long.
const MESSAGE_BYTES: usize = 1_000;

/// The messages of each end. Enough follow the first that SCTP would notice its loss without a timeout.
const MESSAGES: u8 = 8;

/// How the last flight of DTLS begins: ChangeCipherSpec, DTLS 1.2, epoch 0.
const CHANGE_CIPHER_SPEC: [u8; 5] = [20, 0xfe, 0xfd, 0, 0];

/// No handshake has so many datagrams in one direction.
const DATAGRAMS_MAX: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Setup {
    Quick,
    /// DTLS follows ICE, and SCTP has a handshake of its own.
    Standard,
    /// The dialler (0) or the listener (1) reaches its peer only via TURN. The line lies before the server.
    Relayed(usize),
}

async fn end(config: &ConnectionConfig) -> End {
    let end = End::with(config, Recovery::Flow).await;
    end.connection.cable().lengthen();
    end.connection.cable().tap();
    end
}

/// Sends one message as soon as the channel opens, as a link sends HELLO, and the others once the peer is heard.
/// Returns the connection's path.
async fn exchange(end: &mut End) -> LinkPath {
    let TransportEvent::Path(path) = end.next().await else {
        panic!("the path comes first");
    };
    while end.next().await != TransportEvent::Open(Class::Control) {}
    end.send(Class::Control, vec![0; MESSAGE_BYTES]).await;
    for number in 0..MESSAGES {
        let message = loop {
            if let TransportEvent::Message(_, message) = end.next().await {
                break message;
            }
        };
        assert_eq!(message[0], number);
        if number == 0 {
            for later in 1..MESSAGES {
                end.send(Class::Control, vec![later; MESSAGE_BYTES]).await;
            }
        }
    }
    path
}

/// Opens a connection with one fault. Returns whether the fault met a datagram.
async fn connect(setup: Setup, fault: Fault) -> bool {
    let line = Line::new(LINE_DELAY, LINE_KBIT).await;
    let server = Server::new(Quirks::default()).await;
    let mut configs = [ConnectionConfig::default(), ConnectionConfig::default()];
    if let Setup::Relayed(role) = setup {
        line.attach(1, server.address);
        let url = format!("turn:{}", line.entries[0]);
        let turn = IceServer::new(&url, Some("me"), Some("s3cret")).unwrap();
        configs[role].ice_servers = IceServers::new(vec![turn]).unwrap();
    }
    let mut ends = [end(&configs[0]).await, end(&configs[1]).await];
    if let Setup::Relayed(role) = setup {
        ends[role].connection.cable().wall();
    }
    let [dialler, listener] = &mut ends;
    let divert = |side, sdp: String| match setup {
        Setup::Quick => line.divert(side, &sdp),
        Setup::Standard => line.divert(side, &sdp.replace("quick:1 ", "quick:2 ")),
        Setup::Relayed(_) => sdp,
    };
    let offer = divert(0, dialler.connection.offer().await.unwrap());
    let answer = divert(1, listener.connection.answer(&offer).await.unwrap());
    line.arm(fault);
    dialler.connection.conclude(&answer).await.unwrap();

    let case = format!("{setup:?} with {fault:?}");
    let exchanges = async { tokio::join!(exchange(dialler), exchange(listener)) };
    let (path, _) = must(&format!("the messages of {case}"), exchanges).await;
    let is_relayed = matches!(setup, Setup::Relayed(_));
    assert_eq!(path == LinkPath::Relayed, is_relayed, "{case}");
    let has_met = !line.is_armed();
    for end in &ends {
        let sent = end.connection.cable().tap();
        let holds_message =
            |sent: &&Vec<u8>| sent[0] == APPLICATION_DATA && sent.len() > MESSAGE_BYTES;
        let transmissions = sent.iter().filter(holds_message).count();
        assert_eq!(
            transmissions,
            usize::from(MESSAGES),
            "SCTP's transmissions in {case}"
        );
    }
    for end in &ends {
        end.connection.close().await;
    }
    has_met
}

/// Applies each kind of fault to each datagram of both directions, up to the last of the exchange.
async fn try_each_datagram(setup: Setup, kinds: &[FaultKind]) {
    let in_turn = async |(kind, side)| {
        for after in 0..DATAGRAMS_MAX {
            let fault = Fault {
                kind,
                side,
                marker: None,
                after,
            };
            if !connect(setup, fault).await {
                assert!(after > usize::from(MESSAGES), "{setup:?} bypassed the line");
                return;
            }
        }
        panic!("{setup:?} has more than {DATAGRAMS_MAX} datagrams");
    };
    let cases = kinds.iter().flat_map(|kind| [(*kind, 0), (*kind, 1)]);
    join_all(cases.map(in_turn)).await;
}

const PATH_FAULTS: [FaultKind; 4] = [
    FaultKind::Delay,
    FaultKind::Drop,
    FaultKind::Double,
    FaultKind::Swap,
];

/// The listener's first record follows the last flight of DTLS at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_a_record_that_overtakes_the_handshake_is_not_lost() {
    for kind in [FaultKind::Delay, FaultKind::Drop, FaultKind::Swap] {
        let fault = Fault {
            kind,
            side: 1,
            marker: Some(&CHANGE_CIPHER_SPEC),
            after: 0,
        };
        assert!(connect(Setup::Quick, fault).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn law_no_fault_in_the_quick_handshake_reaches_sctp() {
    try_each_datagram(Setup::Quick, &PATH_FAULTS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn law_no_fault_in_the_standard_handshake_reaches_sctp() {
    try_each_datagram(Setup::Standard, &PATH_FAULTS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn law_no_fault_in_a_relayed_handshake_reaches_sctp() {
    let relayed = |role| try_each_datagram(Setup::Relayed(role), &PATH_FAULTS);
    tokio::join!(relayed(0), relayed(1));
}

/// A peer with several addresses sends from the one at which the latest check arrived.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn law_a_record_from_another_address_is_not_lost() {
    try_each_datagram(Setup::Quick, &[FaultKind::OtherSource]).await;
}
