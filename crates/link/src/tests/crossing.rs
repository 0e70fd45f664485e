//! Two links between the same two nodes.

use std::task::Poll;

use overlane_core::Coded;
use overlane_core::ring::RingError;
use overlane_core::signal::Source;
use tokio::sync::Barrier;

use super::must;
use super::node::{Node, Pair, START_MS, smaller_first};
use super::wrap::{FaultyWebRtc, InjectedFault};
use crate::count::Held;
use crate::{CROSSING_MS, DownReason, LinkConfig, LinkEvent, LinkId, LinkIdentity};

/// Waits until the link that the smaller Did's node dialled is up at `node`.
async fn standing(node: &mut Node, dialed_here: bool) -> LinkId {
    loop {
        if let LinkEvent::Up {
            link, dialed_url, ..
        } = node.next().await
            && dialed_url.is_some() == dialed_here
        {
            return link;
        }
    }
}

/// Waits until a link is up and `old` is down. The end whose new link opens first closes the old
/// one, so the other end can see the two events in either order.
async fn replacement(node: &mut Node, old: LinkId) -> (LinkId, DownReason) {
    let (mut new, mut ended) = (None, None);
    while new.is_none() || ended.is_none() {
        match node.next().await {
            LinkEvent::Up { link, .. } => assert_eq!(new.replace(link), None),
            LinkEvent::Down { link, reason, .. } if link == old => ended = Some(reason),
            LinkEvent::Room { .. } => {}
            other => panic!("expected a replacement, got {other:?}"),
        }
    }
    new.zip(ended).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn law_crossed_dials_keep_the_smaller_dids_link() {
    for _ in 0..5 {
        let [small, great] = smaller_first();
        let mut small = Node::with(small, LinkConfig::default()).await;
        let mut great = Node::with(great, LinkConfig::default()).await;
        let (from_small, from_great) = tokio::join!(
            must("a link", small.links.dial(&great.url)),
            must("a link", great.links.dial(&small.url)),
        );
        assert_eq!(from_small.unwrap().peer, great.did());
        assert_eq!(from_great.unwrap().peer, small.did());
        let at_small = standing(&mut small, true).await;
        let at_great = standing(&mut great, false).await;
        for (node, standing) in [(&small, at_small), (&great, at_great)] {
            let status = node.links.status();
            let stay: Vec<_> = status.iter().filter(|link| !link.leaving).collect();
            assert_eq!(stay.len(), 1);
            assert_eq!(stay[0].link, standing);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crossed_dials_link_if_only_the_losing_direction_works() {
    let config = LinkConfig {
        handshake_deadline_ms: 6_000,
        dial_attempts: 1,
        ..LinkConfig::default()
    };
    let [small, great] = smaller_first();
    let held = Held::default();
    let fault = InjectedFault::SharedPortOnly;
    let firewalled = FaultyWebRtc::new(config.connection.clone(), held.clone(), fault);
    let small = Node::over(small, config.clone(), firewalled, held).await;
    let great = Node::with(great, config).await;

    let both_signed = Barrier::new(2);
    let carry = async |offer: Vec<u8>, from: &Node, to: &Node| {
        if from.identity.now_ms() == START_MS {
            both_signed.wait().await;
            from.identity.advance(CROSSING_MS + 1);
        }
        to.links.answer(&offer, Source::Local).await
    };
    let dial = async |from: &Node, to: &Node| {
        let dialled = from
            .links
            .dial_peer(to.did(), |offer| carry(offer, from, to));
        assert_eq!(must("a link", dialled).await.unwrap().peer, to.did());
    };
    tokio::join!(dial(&small, &great), dial(&great, &small));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unanswered_dial_succeeds_only_if_a_link_opened_meanwhile() {
    let [first, second] = smaller_first();
    let caller = Node::with(first, LinkConfig::default()).await;
    let peer = Node::with(second, LinkConfig::default()).await;
    let no_answer = || RingError::NoAnswer {
        to: peer.did(),
        waited_ms: 5_000,
    };

    let overtaken = caller.links.dial_peer(peer.did(), |_offer| async {
        caller.links.dial(&peer.url).await.unwrap();
        Err(no_answer().into())
    });
    assert_eq!(must("a link", overtaken).await.unwrap().peer, peer.did());

    let lose = |_offer| async { Err(no_answer().into()) };
    let unanswered = must("an error", caller.links.dial_peer(peer.did(), lose)).await;
    assert_eq!(unanswered.unwrap_err().code(), "ring/no_answer");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_dial_from_either_end_replaces_the_link() {
    for a_dials_again in [true, false] {
        let Pair {
            mut a,
            mut b,
            at_a,
            at_b,
        } = Pair::new().await;
        for node in [&a, &b] {
            node.identity.advance(CROSSING_MS + 1);
        }
        let (from, to) = if a_dials_again { (&a, &b) } else { (&b, &a) };
        let up = must("a link", from.links.dial(&to.url)).await.unwrap();
        assert_eq!(up.peer, to.did());
        for (node, old) in [(&mut a, at_a), (&mut b, at_b)] {
            let (new, reason) = replacement(node, old).await;
            assert_ne!(new, old);
            assert!(
                reason == DownReason::Replaced { by: new } || reason.code() == "link/closed_peer",
                "{reason}"
            );
            let links: Vec<_> = node.links.status().iter().map(|link| link.link).collect();
            assert_eq!(links, [new]);
        }
    }
}

#[tokio::test]
async fn law_concurrent_dials_to_one_node_make_one_offer() {
    let member = Node::new(1).await;
    let server = Node::new(2).await;
    let other = Node::new(3).await;
    let by_name = server.url.replace("127.0.0.1", "localhost");
    // The first dial is suspended after its answer, so the others find it running however slow the machine is.
    let mut first = Box::pin(member.links.dial(&server.url));
    let answered = std::future::poll_fn(|context| {
        assert!(first.as_mut().poll(context).is_pending());
        if member.links.status().is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    });
    must("an answer", answered).await;
    let elsewhere = must("another link", member.links.dial(&other.url)).await;
    assert_eq!(elsewhere.unwrap().peer, other.did());
    member.identity.advance(1);
    let (second, first) = tokio::join!(biased; member.links.dial(&by_name), first);
    assert_eq!(second.unwrap(), first.unwrap());
    let links = Vec::from_iter(server.links.status().iter().map(|link| link.link));
    assert_eq!(links, [LinkId(1)]);
    assert!(server.links.offers_refused().is_empty());
}
