//! What must hold of any bytes at all. The fuzz targets and the test suite run the same functions.

use std::path::{Component, Path};
use std::sync::{Arc, LazyLock};

use overlane_core::group::{Post, PostVerifier, StoredPost};
use overlane_core::identity::{AccountKey, BatchSecret, Delegation, Verified, VerifyContext};
use overlane_core::lane::bounds::{HELD_DEFAULT_MAX_BYTES, QUEUED_MAX};
use overlane_core::lane::{ControlFrame, Session, SessionConfig, SessionEvent};
use overlane_core::manifest::Manifest;
use overlane_core::overlay::{
    Anchor, Charter, Credential, Invitation, NameEntry, OverlayId, RecoveryKey, RosterMessage,
};
use overlane_core::replay::Fence;
use overlane_core::replay::marker::Marker;
use overlane_core::seal::{SealContext, SealingSecret, open};
use overlane_core::signal::{Answer, Offer, OfferDigest};
use overlane_core::transaction::{
    ForkEvidence, Payload, SignedHeader, Transaction, Unverified, verify_batch,
};
use overlane_core::tunnel::{FRAGMENT_MAX_BYTES, PeerKey, Reassembler};
use overlane_core::wire::cbor::{Decode, Encode, Value, from_slice, to_vec};
use overlane_core::wire::frame::{Frame, PAYLOAD_MARKER};
use overlane_core::wire::link_frame::LinkFrame;
use overlane_core::{Class, Did, NetworkId};

/// The context the corpus was signed in.
const CONTEXT: VerifyContext = VerifyContext {
    network: NetworkId(7),
    now_ms: 1_700_000_000_000,
};

/// Bytes are the one form of a value, or refused.
pub(crate) fn cbor(bytes: &[u8]) {
    let _: Option<Value> = one_form(bytes);
    one_form::<Fence>(bytes);
    one_form::<overlane_core::seal::DailyCard>(bytes);
    one_form::<overlane_core::ring::LeafMessage>(bytes);
    let text = String::from_utf8_lossy(bytes.get(..256).unwrap_or(bytes));
    if let Some(key) = AccountKey::from_peer_id(&text) {
        assert_eq!(
            AccountKey::from_peer_id(&key.peer_id().to_string()),
            Some(key)
        );
    }
    // Most inputs lack the header, and would not reach the entries.
    if let Ok(mut marker) = Marker::decode(&[b"overlane replay marker 1\n", bytes].concat()) {
        assert_eq!(Marker::decode(&marker.encode()), Ok(marker));
    }
}

/// Tunnel records are rejected, or are the one encoding of their message. Each pair of input bytes
/// gives a record's header and a length near one of the limits.
pub(crate) fn tunnel(bytes: &[u8]) {
    let _ = PeerKey::from_description(&String::from_utf8_lossy(bytes));
    let (mut reassembler, mut records) = (Reassembler::default(), Vec::new());
    for &[header, size] in bytes.as_chunks().0 {
        let length = usize::from(size & 3) + usize::from(size >> 7) * FRAGMENT_MAX_BYTES;
        let record = vec![header; length];
        let Ok(message) = reassembler.push(&record) else {
            return;
        };
        records.push(record);
        if let Some(message) = message {
            assert_eq!(message.fragments(), Ok(std::mem::take(&mut records)));
        }
    }
}

/// A link frame has one encoding and is never a payload too. No bytes open as a sealed message,
/// in either form, that were not sealed to this key.
pub(crate) fn direct(bytes: &[u8]) {
    if let Some(Ok(frame)) = LinkFrame::parse(bytes) {
        assert_eq!(frame.to_frame(), bytes);
        assert!(Payload::from_frame(bytes).is_err());
    }
    let context = SealContext {
        network: CONTEXT.network,
        origin: Did([1; 20]),
        destination: Did([2; 20]),
    };
    let secret = SealingSecret::from_seed([1; 32].into());
    assert!(open(&secret, &context, bytes).is_err());
}

/// Bytes are read and verified as everything a stranger sends, or refused.
pub(crate) fn payload(bytes: &[u8]) {
    if let Ok(mut payload) = Payload::from_frame(bytes) {
        // After the marker.
        assert_eq!(bytes.get(4..), Some(to_vec(&payload).as_slice()));
        let resolved = payload.resolve(|_| None);
        let verified = payload.verify(&CONTEXT);
        assert!(resolved.is_ok() || verified.is_err());
        if let Ok(verified) = verified {
            assert!(verified.header().verify().is_ok());
            assert_eq!(verified.message().class(), verified.class());
        }
    }
    one_form::<Transaction>(bytes);
    one_form::<overlane_core::lane::QuotaNotice>(bytes);
    if let Some(delegation) = one_form::<Delegation>(bytes) {
        let _ = delegation.verify(&CONTEXT);
    }
    if let Some(header) = one_form::<SignedHeader>(bytes) {
        let _ = header.verify();
    }
    if let Some(evidence) = one_form::<ForkEvidence>(bytes) {
        let _ = evidence.verify();
    }
    if let Ok(offer) = Offer::from_bytes(bytes) {
        assert_eq!(offer.to_bytes(), bytes);
        let _ = offer.verify(&CONTEXT);
    }
    if let Ok(answer) = Answer::from_bytes(bytes) {
        assert_eq!(answer.to_bytes(), bytes);
        let _ = answer.verify(OfferDigest([0; 32]), &CONTEXT);
    }
    overlay(bytes);
    known_delegation(bytes);
}

/// A frame has the same verdict whether its delegation is decoded, looked up or expected, and whether it is
/// verified alone or in a batch.
#[allow(clippy::expect_used, reason = "the frame is part of the corpus")]
fn known_delegation(bytes: &[u8]) {
    static VALID: LazyLock<Verified<Payload>> = LazyLock::new(|| {
        Payload::from_frame(include_bytes!("corpus/payload/frame"))
            .and_then(|payload| payload.verify(&CONTEXT))
            .expect("a valid frame")
    });
    let known = || Some(Arc::clone(VALID.origin_delegation()));
    let decoded = Payload::from_frame(bytes)
        .and_then(|payload| payload.verify(&CONTEXT))
        .map(|verified| verified.digest());
    for expected in [None, known()] {
        let verdict = Payload::from_frame_expecting(bytes, expected.as_ref(), &|_| known())
            .and_then(|payload| {
                let frames = [Payload::clone(&VALID), payload]
                    .map(|payload| (Unverified::Payload(payload), CONTEXT));
                let mut results = verify_batch(frames.into(), &BatchSecret::new([1; 32].into()));
                assert!(results.first().is_some_and(Result::is_ok));
                results.remove(1)
            })
            .map(|verified| verified.digest());
        assert_eq!(verdict, decoded);
    }
}

/// A proof with these bytes as its signature is canonical or rejected, and a bad path is reported as one.
/// The same bytes are also read as a run frame.
pub(crate) fn run(bytes: &[u8]) {
    use overlane_core::Coded;
    use overlane_core::transaction::{Proof, VerifyError};
    use overlane_core::wire::cbor::{Kind, Reader};

    run_frame(bytes);
    // A delegation by digest, and a lifetime of zero.
    let proof = [&b"\x84\x82\x01\x54"[..], &[0; 22], bytes].concat();
    one_form::<Proof>(&proof);
    if Reader::new(bytes).peek() == Ok(Kind::Array) {
        match Reader::new(&proof).value::<Proof>() {
            Ok(proof) => assert!(proof.is_in_run()),
            Err(error) => assert_eq!(VerifyError::from(error).code(), "payload/malformed_path"),
        }
    }
}

/// A run frame is no other frame, and each transaction of it that verifies does so alone too, also once it is stored.
fn run_frame(bytes: &[u8]) {
    use overlane_core::replay::Verdict;
    use overlane_core::transaction::{Run, payloads_in, stored_alone};

    let (own, shared) = bytes.split_at(bytes.len() / 2);
    let _ = stored_alone(own, shared);
    let Ok(Some(run)) = Run::from_frame(bytes, None, &|_| None) else {
        return;
    };
    assert!(Payload::from_frame(bytes).is_err() && LinkFrame::parse(bytes).is_none());
    assert_eq!(run.payloads().len(), payloads_in(bytes));
    for member in run.verify(&CONTEXT).into_iter().flatten() {
        assert!(member.header().verify().is_ok());
        let parts = member.to_stored_in_run(Verdict::First, false);
        assert_eq!(
            parts.map(|(own, shared)| stored_alone(&own, &shared)),
            Some(Ok(member.to_stored(Verdict::First, false)))
        );
    }
}

/// The values of a private overlay are canonical, or rejected.
fn overlay(bytes: &[u8]) {
    let network = CONTEXT.network;
    let _ = String::from_utf8_lossy(bytes).parse::<Invitation>();
    one_form::<Invitation>(bytes);
    let _ = String::from_utf8_lossy(bytes).parse::<RecoveryKey>();
    let _ = String::from_utf8_lossy(bytes).parse::<Anchor>();
    one_form::<RecoveryKey>(bytes);
    if let Some(entry) = one_form::<NameEntry>(bytes) {
        assert!(!entry.clone().absorb(&entry));
    }
    if let Some(charter) = one_form::<Charter>(bytes) {
        let text = charter.to_text();
        assert_eq!(Charter::from_text(&text).as_ref(), Some(&charter));
        if let Some((anchor, succession)) = charter.anchor.zip(charter.succession) {
            let owner = anchor.signer();
            let overlay = OverlayId { network, owner };
            let _ = anchor.subject().verifies(overlay, &succession);
        }
    }
    let stored = StoredPost::read(bytes).map(|post| (post.epoch(), post.written_ms()));
    let claimed_ms = PostVerifier::claimed_ms(bytes);
    if let Some(post) = one_form::<Post>(bytes) {
        assert_eq!(claimed_ms, Some(post.life().issued_ms));
        assert_eq!(stored, Ok((post.subject().epoch(), post.life().issued_ms)));
    }
    if let Some(credential) = one_form::<Credential>(bytes) {
        let owner = credential.owner;
        let overlay = OverlayId { network, owner };
        assert_eq!(
            Credential::from_text(&credential.to_text()).as_ref(),
            Some(&credential)
        );
        let _ = credential
            .claim
            .map(|it| it.verify(overlay, owner).is_some());
        let _ = credential.pass.map(|it| overlay.verify(it));
    }
    if let Some(RosterMessage::Names(page)) = one_form(bytes) {
        let owner = page.signer();
        let _ = OverlayId { network, owner }.verify(*page);
    }
    if let Some(RosterMessage::Roster(roster) | RosterMessage::Amendment(roster)) = one_form(bytes)
    {
        let owner = roster.signer();
        assert!(roster.subject().covers(roster.subject()));
        let _ = OverlayId { network, owner }.verify(*roster);
    }
}

/// Bytes are the steps of a link's life, among them any messages of its peer: it stays within its
/// bounds, sends only frames in their one form, and ends once.
pub(crate) fn link(mut bytes: &[u8]) {
    let mut session = Session::new(SessionConfig::new(CONTEXT.network), 0);
    let mut now_ms = 0;
    let mut closed = false;
    while let Some(step) = take(&mut bytes, 1).first().copied() {
        let Some(class) = Class::from_index(step % 4) else {
            return;
        };
        match step / 4 {
            0 => session.handle_channel_open(class, now_ms),
            1 => {
                let length = take(&mut bytes, 2).iter();
                let length = length.fold(0, |length, &byte| length * 256 + usize::from(byte));
                session.handle_message(class, take(&mut bytes, length).to_vec(), now_ms);
            }
            2 => session.handle_accepted(class, now_ms),
            3 => session.taken(class, 1, now_ms),
            4 => drop(session.send(class, PAYLOAD_MARKER.repeat(64))),
            5 => {
                let seconds = take(&mut bytes, 1).first().copied().unwrap_or(1);
                now_ms += u64::from(seconds) * 1_000;
                session.handle_timeout(now_ms);
            }
            6 => closed |= drain(&mut session, now_ms, closed),
            7 if step == 28 => session.close(now_ms),
            7 if step == 29 => session.handle_transport_closed(String::new(), now_ms),
            _ => {}
        }
        let queued = (QUEUED_MAX * PAYLOAD_MARKER.len() * 64) as u64;
        assert!(session.held_bytes() <= HELD_DEFAULT_MAX_BYTES + queued);
    }
}

/// Takes everything a session wants sent and told; whether it ended.
fn drain(session: &mut Session, now_ms: u64, closed: bool) -> bool {
    while let Some(transmit) = session.poll_transmit(now_ms) {
        if let Ok(Frame::Control(body)) = Frame::split(&transmit.bytes) {
            assert!(ControlFrame::from_body(body).is_ok());
        }
    }
    let mut ended = false;
    while let Some(event) = session.poll_event() {
        assert!(!closed && !ended, "{event:?} after the end");
        ended = matches!(event, SessionEvent::Closed { .. });
    }
    ended
}

fn take<'a>(bytes: &mut &'a [u8], length: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(length.min(bytes.len()));
    *bytes = rest;
    taken
}

fn one_form<'a, T: Decode<'a> + Encode>(bytes: &'a [u8]) -> Option<T> {
    let value = from_slice::<T>(bytes).ok()?;
    assert_eq!(to_vec(&value), bytes);
    // A structure that miscounts its fields reads its own bytes, but they are not one item.
    assert!(from_slice::<Value>(bytes).is_ok());
    Some(value)
}

/// The input is either a canonical manifest whose paths all stay inside the folder, or rejected.
pub(crate) fn manifest(bytes: &[u8]) {
    let length = u32::try_from(bytes.len()).unwrap_or_default().to_be_bytes();
    let head = [&length, bytes].concat();
    if let Ok(manifest) = Manifest::from_head(&head) {
        assert_eq!(manifest.to_head(), Ok(head));
        for entry in manifest.entries() {
            let path = String::from_utf8_lossy(&entry.path);
            let mut components = Path::new(path.as_ref()).components();
            assert!(components.all(|it| matches!(it, Component::Normal(_))));
        }
    }
}
