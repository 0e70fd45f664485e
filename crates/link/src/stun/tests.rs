use std::cell::RefCell;

use futures_util::FutureExt;
use proptest::prelude::*;

use super::client::TRANSMISSIONS;
use super::*;

const PORT: u16 = 24_000;
const OWN: u8 = 100;
const PUBLIC: u8 = 200;

fn at(host: u8) -> SocketAddr {
    ([192, 0, 2, host], PORT).into()
}

fn peers() -> StunPeers {
    let peers = StunPeers::default();
    peers.set_mode(StunMode::AnswerAndAsk);
    peers
}

fn respond(client: &StunClient, from: SocketAddr, request: &[u8], sees: u8) -> bool {
    let response = message::response(request, at(sees)).unwrap();
    client.handle_response(from, request[8..20].try_into().unwrap(), &response)
}

/// A link to `host`, which offered the address `offered`, and sees this node at `sees`.
fn link_with(peers: &StunPeers, sdp: &str, host: u8, offered: u8, sees: u8) -> Registration {
    let (client, check) = (StunClient::default(), message::request().unwrap());
    client.handle_description(sdp, &[at(offered)]);
    client.handle_check(check.transaction_id.0);
    assert!(!respond(&client, at(host), &check.raw, sees));
    client.register(peers, at(host))
}

fn link(peers: &StunPeers, host: u8) -> Registration {
    link_with(peers, &announcement(PORT), host, host, PUBLIC)
}

#[derive(Debug, Default, PartialEq)]
struct Discovery {
    asked: Vec<SocketAddr>,
    found: Vec<SocketAddr>,
}

/// Runs a discovery whose first `lost` requests get no answer.
async fn discover(peers: &StunPeers, lost: usize) -> Discovery {
    let (client, asked) = (StunClient::default(), RefCell::new(Vec::new()));
    let send = |to, request: Vec<u8>| {
        asked.borrow_mut().push(to);
        assert!(
            !respond(&client, at(99), &request, 99),
            "only the server's answer counts"
        );
        assert!(asked.borrow().len() <= lost || respond(&client, to, &request, PUBLIC));
        std::future::ready(())
    };
    let found = client.discover(peers, |ip| ip == at(OWN).ip(), send).await;
    Discovery {
        asked: asked.take(),
        found,
    }
}

#[test]
fn law_stun_answers_only_linked_addresses() {
    let (peers, request) = (peers(), message::request().unwrap().raw);
    let from = SocketAddr::new(at(1).ip(), 5);
    let mut housemates = vec![link(&peers, 1), link(&peers, 1)];
    assert_eq!(peers.answer(at(2), &request), None);
    peers.set_mode(StunMode::Off);
    assert_eq!(peers.answer(from, &request), None);
    peers.set_mode(StunMode::Answer);
    while let Some(_link) = housemates.pop() {
        let response = peers.answer(from, &request).unwrap();
        assert_eq!(message::mapped_address(&response), Some(from));
        assert_eq!(peers.answer(from, &response), None);
    }
    assert_eq!(peers.answer(from, &request), None);
}

#[tokio::test]
async fn law_a_handshake_waits_for_no_peer_that_cannot_help() {
    let peers = peers();
    let _older = link_with(&peers, "", 1, 1, PUBLIC);
    let _housemate = link_with(&peers, &announcement(PORT), 2, 2, OWN);
    let _behind_a_nat = link_with(&peers, &announcement(PORT), 3, 33, PUBLIC);
    drop(link(&peers, 4));
    let server = link(&peers, 5);
    server.set_disturbed(true);
    assert_eq!(
        discover(&peers, 0).now_or_never(),
        Some(Discovery::default())
    );
    server.set_disturbed(false);
    assert_eq!(discover(&peers, 0).await.asked, [at(5)]);
    peers.set_mode(StunMode::Answer);
    assert_eq!(
        discover(&peers, 0).now_or_never(),
        Some(Discovery::default())
    );
}

#[tokio::test]
async fn a_silent_server_is_replaced() {
    let peers = peers();
    let _links = [1, 2, 3].map(|host| link(&peers, host));
    let expected = Discovery {
        asked: vec![at(1), at(2)],
        found: vec![at(PUBLIC)],
    };
    assert_eq!(discover(&peers, 1).await, expected);
    assert_eq!(discover(&peers, 0).await.asked, [at(2), at(3)]);
}

#[tokio::test]
async fn a_silent_server_is_not_awaited_until_it_answers_again() {
    let peers = peers();
    let _link = link(&peers, 1);
    for _ in 0..MISSES_MAX {
        assert_eq!(
            discover(&peers, usize::MAX).await.asked.len(),
            TRANSMISSIONS as usize
        );
    }
    assert!(discover(&peers, 1).now_or_never().unwrap().found.is_empty());
    discover(&peers, 0).await;
    assert_eq!(discover(&peers, 1).await.found, [at(PUBLIC)]);
}

proptest! {
    #[test]
    fn prop_any_attributes_cause_no_panic_and_no_long_response(
        attributes in prop::collection::vec(prop_oneof![0..9_u8, Just(0x20), any::<u8>()], 0..48),
    ) {
        let mut datagram = message::request().unwrap().raw;
        datagram[3] = attributes.len() as u8;
        datagram.extend(attributes);
        prop_assert!(message::mapped_address(&datagram).is_none_or(|mapped| mapped.port() != 0));
        prop_assert!(message::response(&datagram, at(1)).is_none_or(|response| response.len() == 32));
    }
}
