use super::*;
use crate::ids::Class;
use crate::wire::bounds::FRAME_MAX_BYTES;

fn keys(seed: u8) -> Keys {
    Keys::new(Zeroizing::new([seed; 32]), Zeroizing::new([!seed; 32]))
}

fn public(seed: u8) -> PeerKey {
    PeerKey::from_description(&keys(seed).description()).unwrap()
}

fn pair() -> (Tunnel, Tunnel) {
    let (initiated, first) = keys(2).initiate(public(1), b"O", b"A").unwrap();
    let (offerer, second) = keys(1).respond(public(2), b"O", b"A", &first).unwrap();
    (offerer, initiated.finish(&second).unwrap())
}

#[test]
fn messages_of_boundary_lengths_arrive_in_both_directions() {
    let (mut from, mut to) = pair();
    let mut messages = vec![Message::Ping, Message::Pong];
    for length in [
        0,
        1,
        FRAGMENT_MAX_BYTES,
        FRAGMENT_MAX_BYTES + 1,
        FRAME_MAX_BYTES,
    ] {
        let frame: Vec<u8> = (0..251).cycle().take(length).collect();
        messages.extend(Class::ALL.map(|class| Message::Frame(class, frame.clone())));
    }
    for message in messages {
        let records = from.encrypt(&message).unwrap();
        let received = records.iter().filter_map(|it| to.decrypt(it).unwrap());
        assert_eq!(received.collect::<Vec<_>>(), [message]);
        std::mem::swap(&mut from, &mut to);
    }
    let long = Message::Frame(Class::Application, vec![0; FRAME_MAX_BYTES + 1]);
    assert_eq!(from.encrypt(&long), Err(TunnelError::Framing));
}

#[test]
fn the_handshake_is_bound_to_both_keys_the_offer_and_the_answer() {
    let (initiated, first) = keys(2).initiate(public(1), b"O", b"A").unwrap();
    for (own, peer, offer, answer) in [
        (3, 2, b"O", b"A"),
        (1, 3, b"O", b"A"),
        (1, 2, b"X", b"A"),
        (1, 2, b"O", b"X"),
    ] {
        let result = keys(own).respond(public(peer), offer, answer, &first);
        assert_eq!(result.unwrap_err(), TunnelError::Handshake);
    }
    assert_eq!(
        initiated.finish(&first).unwrap_err(),
        TunnelError::Handshake
    );
    assert!(keys(2).initiate(PeerKey([0; 32]), b"O", b"A").is_err());
}

#[test]
fn tampered_tunnel_records_are_rejected() {
    let (mut from, mut to) = pair();
    let message = Message::Frame(Class::Application, b"secret".to_vec());
    let [first, second] = [(); 2].map(|()| from.encrypt(&message).unwrap().remove(0));
    assert!(!first.windows(6).any(|it| it == b"secret"));
    let rejected = Err(TunnelError::Authentication);
    for at in 0..first.len() {
        let mut changed = first.clone();
        changed[at] ^= 1;
        assert_eq!(to.decrypt(&changed), rejected);
    }
    assert_eq!(to.decrypt(&second), rejected);
    assert_eq!(from.decrypt(&first), rejected);
    assert_eq!(to.decrypt(&first), Ok(Some(message)));
    assert_eq!(to.decrypt(&first), rejected);
}

#[test]
fn invalid_fragments_are_rejected() {
    let more = vec![0x04; 1 + FRAGMENT_MAX_BYTES];
    let cases: [(usize, &[u8]); 8] = [
        (0, &[]),
        (0, &[0x0a]),
        (0, &[0x08, 0]),
        (0, &[0x04, 0]),
        (1, &[0x00]),
        (1, &[0x01, 0]),
        (1, &[0x08]),
        (FRAME_MAX_BYTES / FRAGMENT_MAX_BYTES, &[0x00, 0]),
    ];
    for (before, last) in cases {
        let mut reassembler = Reassembler::default();
        for _ in 0..before {
            assert_eq!(reassembler.push(&more), Ok(None));
        }
        assert_eq!(
            reassembler.push(last),
            Err(TunnelError::Framing),
            "{last:?}"
        );
    }
}

#[test]
fn a_description_needs_the_version_and_a_whole_key() {
    let good = keys(1).description();
    let extended = PeerKey::from_description(&format!("{good}a=later\r\n"));
    assert_eq!(extended, Ok(public(1)));
    let (newer, longer) = (good.replace(".v1", ".v2"), good.replace('\r', "zz\r"));
    for bad in ["", "v=0\r\n", PROTOCOL, &good[..40], &newer, &longer] {
        assert_eq!(
            PeerKey::from_description(bad),
            Err(TunnelError::Description)
        );
    }
}
