//! Closing a link, and losing one.

use overlane_core::lane::CloseReason;
use overlane_core::{Class, Coded, Fault};

use super::must;
use super::node::{Identity, Node, Pair, frame, number, wide};
use super::wrap::{FaultyWebRtc, InjectedFault};
use crate::connection::ConnectionConfig;
use crate::count::Held;
use crate::transport::Ended;
use crate::{DownReason, LinkConfig, LinkError, LinkEvent};

/// Closing a WebRTC channel drops its buffered data, so a link sends FIN and waits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_closing_loses_nothing_that_was_queued() {
    const EACH: u32 = 50;
    let Pair {
        mut a,
        mut b,
        at_a,
        at_b,
    } = Pair::new().await;
    for number in 0..EACH {
        for class in Class::ALL {
            a.links.send(at_a, class, frame(number)).unwrap();
        }
    }
    let links = a.links.clone();
    let closing = tokio::spawn(async move { links.close(at_a).await });
    let mut next = [0; 4];
    let reason = loop {
        match b.next().await {
            LinkEvent::Frames {
                link,
                class,
                frames,
            } => {
                let next = &mut next[usize::from(class.index())];
                for frame in &frames {
                    assert_eq!(number(frame), *next, "{class}");
                    *next += 1;
                }
                b.links.taken(link, class, frames.len());
            }
            LinkEvent::Down { link, reason, .. } if link == at_b => break reason,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(next, [EACH; 4]);
    assert_eq!(reason, DownReason::Session(CloseReason::Peer));
    must("the close", closing).await.unwrap();
    let reason = a.down(at_a).await;
    assert_eq!(reason, DownReason::Session(CloseReason::Local));
    for node in [&a, &b] {
        must("the release", node.links.held().all_released()).await;
        assert!(node.links.status().is_empty());
    }
    // Closing what is down, and sending to it.
    must("the close", a.links.close(at_a)).await;
    let refused = a.links.send(at_a, Class::E2e, frame(1));
    assert_eq!(refused, Err(LinkError::Unknown(at_a)));
}

/// Nothing but the handshake ever passed on any channel: its close still reaches the peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unused_link_is_closed_on_both_sides() {
    let Pair {
        a,
        mut b,
        at_a,
        at_b,
    } = Pair::new().await;
    must("the close", a.links.close(at_a)).await;
    let reason = b.down(at_b).await;
    assert_eq!(reason, DownReason::Session(CloseReason::Peer));
}

/// Timeouts below the defaults. They also limit the handshake, so they leave room for a busy machine.
fn impatient() -> LinkConfig {
    LinkConfig {
        connection: ConnectionConfig {
            disconnected_ms: 2_000,
            failed_ms: 2_000,
            keepalive_ms: 50,
            ..ConnectionConfig::default()
        },
        ..LinkConfig::default()
    }
}

/// A link whose dialler has faulty connections.
async fn faulty(
    dialler: LinkConfig,
    dialled: LinkConfig,
    trick: InjectedFault,
) -> (Pair, std::sync::Arc<FaultyWebRtc>) {
    let held = Held::default();
    let connector = FaultyWebRtc::new(dialler.connection.clone(), held.clone(), trick);
    let a = Node::over(Identity::new(1), dialler, connector.clone(), held).await;
    let b = Node::with(Identity::new(2), dialled).await;
    (Pair::of(a, b).await, connector)
}

/// Each link has only one impatient end. The first end to give up closes its connection, which the other end's probe
/// would report as `Vanished`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vanished_peer_ends_the_link_with_its_reason() {
    let (mut first, first_cables) =
        faulty(impatient(), LinkConfig::default(), InjectedFault::Keep).await;
    first_cables.cut_all();
    let (mut second, second_cables) =
        faulty(LinkConfig::default(), impatient(), InjectedFault::Keep).await;
    second_cables.cut_all();
    // Each side finds out by itself: neither can say goodbye.
    for (node, link) in [(&mut first.a, first.at_a), (&mut second.b, second.at_b)] {
        assert_eq!(node.down(link).await, DownReason::Transport(Ended::Lost));
        must("the release", node.links.held().all_released()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_channel_that_takes_nothing_ends_the_link_with_its_reason() {
    // With short connection timeouts, a busy machine could end the link for another reason first.
    let config = LinkConfig::default();
    // A HELLO and its answer pass, and some frames within the lane's window.
    let (pair, _) = faulty(config.clone(), config, InjectedFault::StuckAfter(8)).await;
    let Pair { mut a, b, at_a, .. } = pair;
    for number in 0..16 {
        let sent = a.links.send(at_a, Class::Application, wide(number));
        if matches!(&sent, Err(gone) if gone.fault() == Fault::Unreachable) {
            // The send deadline passed before all frames were queued.
            break;
        }
        sent.unwrap();
    }
    let reason = a.down(at_a).await;
    assert_eq!(reason.code(), "transport/send_deadline", "{reason}");
    drop(b);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shutting_down_ends_every_link_and_releases_everything() {
    let Pair {
        a,
        mut b,
        at_a,
        at_b,
    } = Pair::new().await;
    a.links.send(at_a, Class::E2e, frame(9)).unwrap();
    must("the shutdown", a.links.shutdown()).await;
    assert_eq!(b.frame().await.2, frame(9));
    assert_eq!(b.down(at_b).await, DownReason::Session(CloseReason::Peer));
    let mut a = a;
    assert_eq!(a.down(at_a).await, DownReason::ShuttingDown);
    let refused = a.links.dial(&b.url).await;
    assert_eq!(refused, Err(LinkError::ShuttingDown));
    let refused = must("a refusal", b.links.dial(&a.url)).await.unwrap_err();
    let LinkError::RefusedByPeer { code, .. } = refused else {
        panic!("{refused}");
    };
    assert_eq!(code, "link/shutting_down");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_the_event_receiver_closes_the_links() {
    let Pair {
        mut a, mut b, at_b, ..
    } = Pair::new().await;
    a.events.close();
    while a.events.recv().await.is_some() {}
    // The next event reveals that the receiver was dropped.
    b.links.send(at_b, Class::E2e, frame(1)).unwrap();
    let reason = b.down(at_b).await;
    assert_eq!(reason, DownReason::Session(CloseReason::Peer));
    must("the release", a.links.held().all_released()).await;
}

/// Neither queued frames nor a peer that never acknowledges FIN delay a cut.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_link_reports_its_reason_and_goes_silent() {
    let (pair, cables) = faulty(impatient(), LinkConfig::default(), InjectedFault::Keep).await;
    let Pair { mut a, b, at_a, .. } = pair;
    cables.cut_all();
    a.links.send(at_a, Class::E2e, frame(1)).unwrap();
    a.links.cut(at_a, "payload/bad_signature");
    let refused = a.links.send(at_a, Class::E2e, frame(2));
    assert!(refused.is_err(), "{refused:?}");
    let code = "payload/bad_signature";
    let reason = a.down(at_a).await;
    assert_eq!(reason, DownReason::Payload { code });
    assert_eq!(reason.code(), "link/payload_violation");
    must("the release", a.links.held().all_released()).await;
    drop(b);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_a_shutdown_does_not_wait_for_queued_frames_beyond_its_limit() {
    let hour_ms = 3_600_000;
    let patient = || LinkConfig {
        fin_deadline_ms: hour_ms,
        connection: ConnectionConfig {
            disconnected_ms: hour_ms,
            failed_ms: hour_ms,
            ..ConnectionConfig::default()
        },
        ..LinkConfig::default()
    };
    let (pair, cables) = faulty(patient(), patient(), InjectedFault::Keep).await;
    cables.cut_all();
    pair.a.links.send(pair.at_a, Class::E2e, frame(1)).unwrap();
    must(
        "the shutdown",
        pair.a.links.shutdown_within(std::time::Duration::ZERO),
    )
    .await;
    assert!(pair.a.links.status().is_empty());
}
