//! Repeats every kind of message on every path, in an empty and in a crowded table.

use overlane_core::identity::{Life, VerifyContext};
use overlane_core::mail::check_holdable;
use overlane_core::overlay::{OverlayId, ROSTER_MARKER, Roster, RosterMessage, Standing};
use overlane_core::replay::{
    DELIVERY_NAMESPACE, Engine, EngineConfig, Fence, Introducer, LINK_LOCAL_TAG, RIPE_MS,
};
use overlane_core::ring::{
    LeafMessage, RenewalMessage, RequestId, RingMessage, RoutingMessage, WhyUnreachable,
};
use overlane_core::seal::{SEALED_NAMESPACE, SealContext, SealingSecret, seal};
use overlane_core::store::RecordStore;
use overlane_core::transaction::{Data, Draft, Namespace, Payload, RelayFields, Transaction};
use overlane_core::wire::cbor::to_vec;
use overlane_core::{Class, Did, TransactionDigest, TxId};
use overlane_logs::{Frame, LogId, Space, Turn};
use overlane_peer::groups::{FrameBytes, WireMessage};
use overlane_peer::inbox::Said;
use overlane_peer::membership::{Gate, Membership};
use overlane_peer::policy::Policies;
use overlane_peer::refs::{self, REFERENCES_NAMESPACE};
use overlane_relay::inbox::CopyFrame;
use overlane_storage_native::testkit::MemoryStore;

use self::Rule::{Recorded, SurvivesRepeats};
use super::{DAY_MS, SELF_GUARDED};
use crate::mesh::{Mesh, NETWORK, START_MS, account, data, data_in};

const RECEIVER: usize = 0;
const ORIGIN: usize = 1;
const RELAY: usize = 2;
const LIFE: Life = Life {
    issued_ms: START_MS,
    ttl_ms: 600_000,
};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Rule {
    Recorded,
    SurvivesRepeats,
}

struct Kind {
    name: String,
    rule: Rule,
    data: Data,
    tx_id: TxId,
}

fn kind(rule: Rule, name: &str, data: Data) -> Kind {
    Kind {
        name: name.into(),
        rule,
        data,
        tx_id: TxId([7; 16]),
    }
}

#[rustfmt::skip]
fn ring_kinds() -> Vec<Kind> {
    let (id, node, digest) = (RequestId(9), Did([9; 20]), TransactionDigest([9; 32]));
    let offer = |offer| RingMessage::Offer { id, offer };
    let table = [
        (SurvivesRepeats, RingMessage::Ask { id }),
        (SurvivesRepeats, RingMessage::State { id, predecessor: None, successors: vec![node] }),
        (SurvivesRepeats, RingMessage::Notify),
        (SurvivesRepeats, RingMessage::Find { id, place: node }),
        (SurvivesRepeats, RingMessage::Owner { id, owners: vec![node] }),
        (SurvivesRepeats, RingMessage::Nearer { id, node, after: None }),
        (SurvivesRepeats, RingMessage::Leave { predecessor: None, successors: vec![] }),
        (SurvivesRepeats, RingMessage::Ping { id }),
        (SurvivesRepeats, RingMessage::pong(id, 1)),
        (SurvivesRepeats, RingMessage::Where { id, destination: node, handed_off: false }),
        (SurvivesRepeats, RingMessage::There { id, next_hop: None, handed_off: false }),
        (SurvivesRepeats, RingMessage::Answer { id, answer: LeafMessage::Accepted.to_bytes() }),
        (SurvivesRepeats, RingMessage::Decline { id, code: "leaf/full".into() }),
        (SurvivesRepeats, RingMessage::Unreachable { digest, destination: node, why: WhyUnreachable::NoRoute }),
        (SurvivesRepeats, RingMessage::KeyOf { id, account: node }),
        (SurvivesRepeats, RingMessage::Key { id, account: None, card: None }),
        (SurvivesRepeats, offer(LeafMessage::Attach { standby: false }.to_bytes())),
        (SurvivesRepeats, offer(LeafMessage::Register { gateway: node }.to_bytes())),
        (SurvivesRepeats, offer(RenewalMessage::Maintain(vec![node]).to_bytes())),
        (SurvivesRepeats, offer(RenewalMessage::Renew(vec![node]).to_bytes())),
        (SurvivesRepeats, offer(RenewalMessage::Refresh.to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::Moved { is_in_ring: true }.to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::Release { is_refusal: false }.to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::Introduce { is_listening: false }.to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::Direct.to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::FormerHolder.to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::ReplyVia(node).to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::IsServer.to_bytes())),
        (SurvivesRepeats, offer(RoutingMessage::HasArrived { class: Class::E2e, sequence: 1 }.to_bytes())),
        // Announce and Spares, both empty.
        (SurvivesRepeats, offer(b"OvLf\x83\x01\x11\x82\x00\x80".into())),
        (SurvivesRepeats, offer(b"OvLf\x86\x01\x12\x80\x82\x00\x80\xf6\xf6".into())),
        (Recorded, offer(b"OvLf of a later release".into())),
        (Recorded, offer(b"of a link".into())),
        (Recorded, RingMessage::Key { id, account: None, card: Some(vec![1]) }),
        (Recorded, RingMessage::Key { id: RequestId(0), account: None, card: Some(vec![1]) }),
    ];
    table.map(|(rule, message)| kind(rule, &format!("{message:?}"), data(Class::Control, &message.to_body()))).into()
}

#[rustfmt::skip]
fn group_kinds() -> Vec<Kind> {
    let (log, envelope) = (LogId([7; 32]), &b"post"[..]);
    let [send, ack, feed, answer] = [
        Frame::Send { log, envelope },
        Frame::SendAck { log, id: overlane_logs::address(envelope), seq: 1 },
        Frame::Feed { log, seq: 1, envelope },
        Frame::Recon { log, space: Space::Numbered, turn: Turn::Answer, payload: b"x" },
    ].map(|frame| frame.to_bytes());
    let table = [
        (SurvivesRepeats, "posts and their numbers", WireMessage::Frames(vec![FrameBytes(&send), FrameBytes(&ack), FrameBytes(&feed)])),
        (SurvivesRepeats, "News", WireMessage::News(log)),
        (SurvivesRepeats, "Follow", WireMessage::Follow(log, 1)),
        (SurvivesRepeats, "Fetched", WireMessage::Fetched(log, 1)),
        (Recorded, "a reconciliation", WireMessage::Frames(vec![FrameBytes(&ack), FrameBytes(&answer)])),
        (Recorded, "Leave", WireMessage::Leave(log)),
    ];
    table.map(|(rule, name, message)| kind(rule, name, message.to_data().unwrap())).into()
}

#[rustfmt::skip]
fn kinds() -> Vec<Kind> {
    let digest = TransactionDigest([9; 32]);
    let epoch = |tag| data_in(REFERENCES_NAMESPACE, &[vec![0x83, tag, 7], to_vec(&refs::limits())].concat());
    let frame = |bytes: &[u8]| data_in(REFERENCES_NAMESPACE, &[&[0x82, 2, 0x40 + bytes.len() as u8], bytes].concat());
    let roster = |body: &[u8]| data(Class::Control, &[&ROSTER_MARKER, body].concat());
    let mail = |message: Said| message.to_data().unwrap();
    let copy = |frame: CopyFrame| mail(Said::Inbox(frame.to_bytes()));
    let mut bundle = kind(SurvivesRepeats, "a sealed bundle", sealed(DELIVERY_NAMESPACE));
    bundle.tx_id.0[..8].copy_from_slice(&LINK_LOCAL_TAG);
    let mut kinds = vec![
        kind(Recorded, "Begin", epoch(0)),
        kind(Recorded, "Begun", epoch(1)),
        kind(Recorded, "an unnumbered frame", frame(&[0x85, 0, 7, 0xf6, 0, 0x80])),
        kind(Recorded, "Resume", frame(&[0x85, 2, 7, 1, 1, 1])),
        kind(Recorded, "Close", frame(&[0x84, 3, 7, 0x60, 0x60])),
        kind(SurvivesRepeats, "a numbered frame", frame(&[0x85, 0, 7, 1, 0, 0x80])),
        kind(SurvivesRepeats, "Ack", frame(&[0x84, 1, 7, 0, 1])),
        kind(SurvivesRepeats, "a witness's notice", data(Class::Control, &[refs::NOTICE_MARKER.as_slice(), &[0x82, 1, 0]].concat())),
        kind(SurvivesRepeats, "a roster's digest", roster(&to_vec(&RosterMessage::Digest(digest.0)))),
        kind(Recorded, "any other roster message", roster(&[0x83, 1, 1, 0x80])),
        kind(SurvivesRepeats, "a poll of an inbox", mail(Said::Log(vec![1]))),
        kind(Recorded, "a log frame with mail", mail(Said::Log(vec![1; 300]))),
        kind(Recorded, "Inbox", mail(Said::Inbox(vec![1]))),
        kind(SurvivesRepeats, "Keep", copy(CopyFrame::Keep { payload: vec![1], is_deposit: false })),
        kind(SurvivesRepeats, "Get", copy(CopyFrame::Get(vec![digest]))),
        kind(SurvivesRepeats, "Mail", copy(CopyFrame::Mail(digest, vec![1]))),
        kind(Recorded, "Replace", copy(CopyFrame::Replace { payload: vec![1], is_deposit: false, replaced: digest })),
        kind(Recorded, "Retract", copy(CopyFrame::Retract { nonce: 1, recipient: Did([9; 20]), mails: vec![1] })),
        kind(Recorded, "Deposit", mail(Said::Deposit(vec![1]))),
        kind(Recorded, "Refused", mail(Said::Refused(digest, "inbox/full".into()))),
        kind(Recorded, "Ask", mail(Said::Ask(digest))),
        kind(Recorded, "Have", mail(Said::Have(digest))),
        kind(Recorded, "Here", mail(Said::Here)),
        kind(Recorded, "a sealed message", sealed("chat")),
        kind(SurvivesRepeats, "a delivery frame", data_in(DELIVERY_NAMESPACE, b"body")),
        kind(SurvivesRepeats, "a delegating namespace", data_in(SELF_GUARDED, b"body")),
        bundle,
    ];
    let reserved = [
        "refs/sealed/1", "refs/block/1", "groups", "receipts", "quota", "relay", "clock", "position",
        "of-a-later-release",
    ];
    kinds.extend(reserved.map(|name| kind(Recorded, name, data_in(&format!("overlane/{name}"), b"body"))));
    kinds.extend(Class::ALL.map(|class| kind(Recorded, &format!("a plain {class} message"), data(class, b"body"))));
    kinds.extend(ring_kinds());
    kinds.extend(group_kinds());
    kinds
}

fn sealed(namespace: &str) -> Data {
    let [origin, receiver] = [ORIGIN, RECEIVER].map(|node| account(node as u8));
    let context = SealContext {
        network: NETWORK,
        origin: origin.did(),
        destination: receiver.did(),
    };
    let key = SealingSecret::for_account(&receiver).unwrap().key();
    let body = seal(
        &key,
        &context,
        Namespace::new(namespace).unwrap(),
        b"body",
        [1; 32].into(),
    );
    data_in(SEALED_NAMESPACE, &body.unwrap())
}

/// A receiver in a private overlay, and one transaction for it. The other nodes only carry that.
struct Scene {
    mesh: Mesh,
    transaction: Transaction,
    capacity: usize,
}

impl Scene {
    fn new(kind: &Kind, capacity: usize) -> Self {
        let mut mesh = Mesh::new(3, 1);
        mesh.idle.extend([ORIGIN, RELAY]);
        mesh.nodes[RECEIVER].delegating = vec![SELF_GUARDED];
        mesh.with_references(RECEIVER);
        mesh.with_groups(RECEIVER);
        let destination = mesh.nodes[RECEIVER].did;
        let draft = Draft {
            destination,
            tx_id: kind.tx_id,
            sequence: 1,
            message: kind.data.message(),
            life: LIFE,
        };
        let transaction = Transaction::sign(&draft, &mesh.nodes[ORIGIN].signer).unwrap();
        let mut scene = Self {
            mesh,
            transaction,
            capacity,
        };
        scene.restart();
        scene
            .mesh
            .send(RELAY, destination, Class::Storage, b"takes a stream");
        scene.mesh.run_steps();
        scene
    }

    fn restart(&mut self) {
        let mesh = &mut self.mesh;
        mesh.crash(RECEIVER, true);
        mesh.start(RECEIVER, true);
        let (mut roster, gate) = (Roster::default(), Gate::default());
        for member in [ORIGIN, RELAY] {
            roster.set(
                mesh.nodes[member].did,
                Standing {
                    since_ms: 1,
                    removed: false,
                },
            );
        }
        let (owner, signer) = (mesh.nodes[RECEIVER].did, &mesh.nodes[RECEIVER].signer);
        let mut membership = Membership::new(
            OverlayId {
                network: NETWORK,
                owner,
            },
            owner,
        );
        membership
            .handle_roster(roster.sign(signer).unwrap().into_inner(), signer)
            .unwrap();
        gate.publish(membership);
        mesh.peer(RECEIVER)
            .ask_policy(Policies::default().in_overlay(gate));
        mesh.peer(RECEIVER).limit_streams(self.capacity);
        mesh.join_one(RECEIVER);
        mesh.link(ORIGIN, RECEIVER);
        mesh.link(RELAY, RECEIVER);
    }

    fn carried_by(&self, carrier: usize) -> Payload {
        let relay = RelayFields::direct(self.mesh.nodes[RECEIVER].did);
        Payload::carry(
            self.transaction.clone(),
            relay,
            &self.mesh.nodes[carrier].signer,
            LIFE,
        )
        .unwrap()
    }

    fn admits_from(&mut self, carrier: usize) -> bool {
        let admissions = |mesh: &mut Mesh| {
            mesh.run_steps();
            let counters = mesh.peer(RECEIVER).engine().counters();
            counters.first + counters.advance + counters.late
        };
        let before = admissions(&mut self.mesh);
        let frame = self.carried_by(carrier).to_frame(|_| false);
        self.mesh
            .inject(carrier, RECEIVER, self.transaction.data().class(), frame);
        admissions(&mut self.mesh) > before
    }

    /// Offers a recorded transaction as mail, after all streams that may retire have done so.
    fn check_as_mail(&mut self, after_ms: u64, row: &str) {
        let context = VerifyContext {
            network: NETWORK,
            now_ms: START_MS,
        };
        let payload = self.carried_by(ORIGIN).verify(&context).unwrap();
        let (stream, may_be_mail) = (payload.stream(), check_holdable(&payload).is_ok());
        let (mut now, scan) = (
            self.mesh.now(RECEIVER),
            self.mesh.nodes[RECEIVER].store.scan().unwrap(),
        );
        let mut engine = Engine::restore(EngineConfig::default(), scan, now);
        assert!(engine.receiver(&stream).is_some(), "{row}: not stored");
        now.wall_ms += after_ms;
        now.steady_ms += after_ms;
        engine.handle_witness(now.wall_ms, now);
        engine.stage_admission(payload, Introducer::Inbox, now);
        assert_eq!(engine.custody(), 0, "{row}: as mail");
        assert_eq!(
            engine.receiver(&stream).is_some(),
            may_be_mail,
            "{row}: retention"
        );
    }

    fn lose_store_and_recover(&mut self) {
        let (mut store, mut fence) = (MemoryStore::new(), Fence::default());
        fence.raise(self.mesh.now_ms);
        store.write(&[fence.to_change()]).unwrap();
        self.mesh.nodes[RECEIVER].store = store;
        self.restart();
    }
}

fn repeat_every_kind(capacity: usize) {
    for kind in kinds() {
        let (mut scene, row) = (Scene::new(&kind, capacity), &kind.name);
        let survives = kind.rule == SurvivesRepeats;
        assert!(scene.admits_from(ORIGIN), "{row}: the original");
        assert!(!scene.admits_from(ORIGIN), "{row}: on the same link");
        scene.mesh.link(ORIGIN, RECEIVER);
        assert_eq!(
            scene.admits_from(ORIGIN),
            survives,
            "{row}: on a second link"
        );
        // A relayed copy is always recorded.
        assert_eq!(scene.admits_from(RELAY), survives, "{row}: through a relay");
        assert!(!scene.admits_from(RELAY), "{row}: through a relay again");
        scene.restart();
        assert_eq!(
            scene.admits_from(ORIGIN),
            survives,
            "{row}: after a restart"
        );
        assert!(
            !scene.admits_from(RELAY),
            "{row}: through a relay after a restart"
        );
        scene.check_as_mail(RIPE_MS, row);
        scene.check_as_mail(7 * DAY_MS, row);
        scene.lose_store_and_recover();
        assert!(
            !scene.admits_from(RELAY),
            "{row}: through a relay after a recovery"
        );
        scene.mesh.peer(RECEIVER).limit_streams(0);
        assert_eq!(
            scene.admits_from(ORIGIN),
            survives,
            "{row}: in a full table"
        );
    }
}

#[test]
fn law_one_rule_decides_every_repeat_in_a_crowded_table() {
    repeat_every_kind(2);
}

#[test]
#[ignore = "slow"]
fn law_one_rule_decides_every_repeat_in_an_empty_table() {
    repeat_every_kind(usize::MAX);
}
