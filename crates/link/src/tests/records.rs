//! What the WebRTC library puts on the wire, where loss recovery and the quick handshake depend on it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use overlane_core::Class;
use rtc::stun::attributes::ATTR_DTLS_IN_STUN;
use rtc::stun::message::Message;
use tokio::time::timeout;

use super::transport::{End, opened};
use crate::connection::ConnectionConfig;
use crate::socket::SACK_RECORD_BYTES;
use crate::transport::{Recovery, Transport, TransportEvent};

/// The first byte of a DTLS record that holds an SCTP packet.
pub(super) const APPLICATION_DATA: u8 = 23;

/// Two tapped ends that will agree on loss recovery.
async fn ends() -> (End, End) {
    let config = ConnectionConfig::default();
    let dialler = End::with(&config, Recovery::Flow).await;
    let listener = End::with(&config, Recovery::Flow).await;
    listener.connection.cable().lengthen();
    for end in [&dialler, &listener] {
        end.connection.cable().tap();
    }
    (dialler, listener)
}

/// Exchanges descriptions, with this version of the quick handshake in the offer.
async fn introduce((dialler, listener): &(End, End), version: u8) {
    let offer = dialler.connection.offer().await.unwrap();
    let offer = offer.replace("quick:1 ", &format!("quick:{version} "));
    let answer = listener.connection.answer(&offer).await.unwrap();
    for line in offer.lines().chain(answer.lines()) {
        assert!(
            !line.starts_with("a=sctp-init") && !line.starts_with("a=ice-options"),
            "{line}"
        );
    }
    dialler.connection.conclude(&answer).await.unwrap();
}

fn record_lengths(datagrams: &[Vec<u8>]) -> BTreeSet<usize> {
    let records = datagrams
        .iter()
        .filter(|datagram| datagram[0] == APPLICATION_DATA);
    records.map(Vec::len).collect()
}

fn carries_dtls(datagram: &[u8]) -> bool {
    let mut check = Message::new();
    check.unmarshal_binary(datagram).is_ok()
        && check
            .get(ATTR_DTLS_IN_STUN)
            .is_ok_and(|packet| !packet.is_empty())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_the_quick_handshake_needs_the_same_version_at_both_ends() {
    for (version, is_quick) in [(1, true), (2, false)] {
        let ends = ends().await;
        introduce(&ends, version).await;
        let (dialler, mut listener) = opened(ends).await;
        let sent = dialler.connection.cable().tap();
        assert_eq!(sent.iter().any(|datagram| carries_dtls(datagram)), is_quick);
        assert_eq!(
            record_lengths(&sent).is_empty(),
            is_quick,
            "SCTP's handshake"
        );
        dialler.send(Class::Control, vec![1]).await;
        assert_eq!(listener.message().await.1, [1]);
    }
}

/// If this fails after an upgrade of the library, revise the table in `socket/flow/sacks.rs`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_only_a_sack_has_the_length_of_one() {
    for version in [1, 2] {
        let ends = ends().await;
        introduce(&ends, version).await;
        let (sender, mut receiver) = opened(ends).await;
        let lengths = |end: &End| record_lengths(&end.connection.cable().tap());
        for end in [&sender, &receiver] {
            assert!(
                !lengths(end).contains(&SACK_RECORD_BYTES),
                "in the handshake"
            );
        }
        // The longer messages end in short fragments.
        for bytes in (1..=32).chain(1_140..=1_220) {
            sender.send(Class::Application, vec![7; bytes]).await;
            assert_eq!(receiver.message().await.1.len(), bytes);
        }
        assert_eq!(lengths(&sender).first(), Some(&(SACK_RECORD_BYTES + 4)));
        assert_eq!(lengths(&receiver), [SACK_RECORD_BYTES].into());
    }
}

/// Greets as soon as a channel opens, and counts itself in `greeted` at the peer's greeting. Like a link's HELLO, the
/// greeting is repeated, because the library drops a message that arrives before its channel is open.
async fn greet(end: &mut End, greeted: &Cell<usize>) {
    while end.next().await != TransportEvent::Open(Class::Control) {}
    let mut is_greeted = false;
    while greeted.get() < 2 {
        end.send(Class::Control, vec![1]).await;
        let greeting = async {
            while !matches!(end.next().await, TransportEvent::Message(..)) || is_greeted {}
        };
        if timeout(Duration::from_millis(200), greeting).await.is_ok() {
            is_greeted = true;
            greeted.set(greeted.get() + 1);
        }
    }
}

/// A record can arrive before the handshake has ended. That must not stall the link until SCTP's timeout of a minute.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_the_quick_handshake_survives_any_one_loss() {
    for side in 0..2 {
        let lose = async |read| {
            let mut ends = ends().await;
            [&ends.0, &ends.1][side].connection.cable().lose_once(read);
            introduce(&ends, 1).await;
            let count = Cell::new(0);
            let greetings =
                async { tokio::join!(greet(&mut ends.0, &count), greet(&mut ends.1, &count)) };
            let greeted = timeout(Duration::from_secs(40), greetings).await;
            assert!(greeted.is_ok(), "side {side} lost read {read}");
        };
        join_all((1..=16).map(lose)).await;
    }
}
