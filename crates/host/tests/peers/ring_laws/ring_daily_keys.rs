//! Forward secrecy between whole peers: what recorded traffic gives a thief, and what a lost key
//! costs a sender.

use overlane_core::identity::Account;
use overlane_core::replay::Fence;
use overlane_core::ring::bounds::REQUEST_MS;
use overlane_core::seal::{SealContext, SealingSecret, open};
use overlane_core::store::RecordStore;
use overlane_core::wire::cbor::Reader;
use overlane_core::{Coded, Did};
use overlane_peer::DailyKeys;
use overlane_peer::policy::{Decision, Policies, Policy};
use overlane_relay::inbox::OutcomeKind;
use overlane_relay::inbox::bounds::INBOX_MAILS;
use zeroize::Zeroizing;

use crate::mesh::daily_keys::KeyFile;
use crate::mesh::{Mesh, NETWORK, account, data_in};

const RELAY: usize = 0;
const SENDER: usize = 1;
const RECIPIENT: usize = 2;

/// Three nodes, of which `rotating` have daily keys. Only the relay links to the others.
fn network(rotating: &[usize], recipient: Account) -> Mesh {
    let mut mesh = Mesh::new(3, 1);
    mesh.with_account(RECIPIENT, recipient);
    for &index in rotating {
        mesh.nodes[index].daily_keys = Some(KeyFile::default());
    }
    mesh.with_mail(INBOX_MAILS);
    mesh.apart = [SENDER, RECIPIENT].into();
    mesh.link(RELAY, SENDER);
    mesh.link(RELAY, RECIPIENT);
    mesh.join_ring();
    mesh.run_for(30_000);
    mesh.overheard = Some((RELAY, Vec::new()));
    mesh
}

fn rotating() -> Mesh {
    network(&[RELAY, SENDER, RECIPIENT], account(2))
}

fn run(mesh: &mut Mesh) {
    mesh.run_for(60_000);
    mesh.check_clocks();
}

fn stop(mesh: &mut Mesh, index: usize) {
    mesh.crash(index, true);
    run(mesh);
}

fn start(mesh: &mut Mesh, index: usize) {
    mesh.renew(index);
    mesh.start(index, true);
    mesh.link(index, RELAY);
    mesh.join_one(index);
    run(mesh);
}

fn send(mesh: &mut Mesh, body: &str) {
    mesh.enqueue(SENDER, RECIPIENT, body.as_bytes());
    run(mesh);
}

fn lose_keys(mesh: &mut Mesh, index: usize) {
    mesh.nodes[index].daily_keys = Some(KeyFile::default());
}

/// The recipient's messages, live and mailed, sorted.
fn received(mesh: &Mesh) -> Vec<String> {
    let node = &mesh.nodes[RECIPIENT];
    let live = node.taken.iter().map(|it| &it.body);
    let bodies = live.chain(node.mail.queued.iter().map(|it| &it.1));
    let mut texts = Vec::from_iter(bodies.map(|it| String::from_utf8_lossy(it).into_owned()));
    texts.sort();
    texts
}

/// Whether one of the secrets decrypts `text` from what the relay has seen.
fn reveals(mesh: &Mesh, secrets: &[SealingSecret], text: &str) -> bool {
    let context = SealContext {
        network: NETWORK,
        origin: mesh.nodes[SENDER].did,
        destination: mesh.nodes[RECIPIENT].did,
    };
    let (marker, (_, frames)) = (b"\x66sealed", mesh.overheard.as_ref().unwrap());
    let rests = frames.iter().flat_map(|frame| {
        (0..frame.len()).filter_map(move |at| frame[at..].strip_prefix(marker.as_slice()))
    });
    let mut sealed = rests.filter_map(|rest| Reader::new(rest).bytes().ok());
    sealed.any(|body| {
        let mut opened = secrets.iter().flat_map(|it| open(it, &context, body));
        opened.any(|it| String::from_utf8_lossy(it.as_bytes()).contains(text))
    })
}

fn long_term() -> Vec<SealingSecret> {
    vec![SealingSecret::for_account(&account(2)).unwrap()]
}

/// Every secret on the recipient's disk.
fn stolen(mesh: &Mesh) -> Vec<SealingSecret> {
    let file = mesh.nodes[RECIPIENT].daily_keys.as_ref().unwrap();
    let (keys, _) = DailyKeys::decode(file.saved.as_ref().unwrap(), mesh.now(RECIPIENT)).unwrap();
    [keys.secrets().to_vec(), long_term()].concat()
}

#[test]
fn law_recorded_traffic_is_unreadable_after_the_window() {
    let mut mesh = rotating();
    send(&mut mesh, "relayed");
    stop(&mut mesh, RECIPIENT);
    send(&mut mesh, "mailed");
    start(&mut mesh, RECIPIENT);
    assert_eq!(received(&mesh), ["mailed", "relayed"]);
    for (days, is_readable) in [(1, true), (37, true), (1, false)] {
        mesh.pass_days(days);
        for text in ["relayed", "mailed"] {
            assert!(!reveals(&mesh, &long_term(), text), "{text}");
            assert_eq!(reveals(&mesh, &stolen(&mesh), text), is_readable, "{text}");
        }
    }
}

#[test]
fn a_holder_supplies_the_card_of_an_offline_node() {
    let mut mesh = rotating();
    stop(&mut mesh, RECIPIENT);
    send(&mut mesh, "first contact");
    start(&mut mesh, RECIPIENT);
    assert_eq!(received(&mesh), ["first contact"]);
    assert!(reveals(&mesh, &stolen(&mesh), "first contact"));
    assert!(!reveals(&mesh, &long_term(), "first contact"));
}

#[test]
#[ignore = "slow"]
fn a_card_outlives_a_restart_and_expires_without_a_loss() {
    let mut mesh = network(&[SENDER, RECIPIENT], account(2));
    send(&mut mesh, "before");
    stop(&mut mesh, RECIPIENT);
    for (days, text) in [(29, "day 29"), (2, "day 31")] {
        stop(&mut mesh, SENDER);
        mesh.pass_days(days);
        start(&mut mesh, SENDER);
        send(&mut mesh, text);
        assert_eq!(reveals(&mesh, &long_term(), text), text == "day 31");
    }
    start(&mut mesh, RECIPIENT);
    assert_eq!(received(&mesh), ["before", "day 29", "day 31"]);
}

#[test]
fn law_a_sender_seals_again_for_a_node_that_lost_its_keys() {
    let mut mesh = rotating();
    send(&mut mesh, "before");
    stop(&mut mesh, RECIPIENT);
    lose_keys(&mut mesh, RECIPIENT);
    // Under the same delegation, nothing warns the sender.
    mesh.start(RECIPIENT, true);
    mesh.link(RECIPIENT, RELAY);
    mesh.join_one(RECIPIENT);
    run(&mut mesh);
    send(&mut mesh, "later");
    assert!(mesh.refusals(RECIPIENT).contains_key("seal/does_not_open"));
    assert_eq!(received(&mesh), ["before", "later"]);
    assert!(!reveals(&mesh, &long_term(), "later"));
}

#[test]
fn a_metered_leaf_sends_readings_without_asking_for_cards() {
    let (mut mesh, gateway, leaf) = (Mesh::new(2, 1), 0, 1);
    for node in &mut mesh.nodes {
        node.daily_keys = Some(KeyFile::default());
    }
    mesh.with_mail(INBOX_MAILS);
    mesh.join_one(gateway);
    mesh.join_leaf(leaf);
    mesh.peer(leaf).set_metered(true);
    mesh.link(leaf, gateway);
    let requests = [2, 20].map(|minutes| {
        for _ in 0..minutes {
            mesh.enqueue(leaf, gateway, b"reading");
            run(&mut mesh);
        }
        mesh.peer(leaf).ring().unwrap().counters().requests
    });
    assert_eq!(requests[0], requests[1]);
    assert_eq!(mesh.nodes[gateway].taken.len(), 22);
}

#[test]
fn a_linked_node_is_asked_again_for_its_card() {
    let mut mesh = network(&[SENDER, RECIPIENT], account(2));
    send(&mut mesh, "before");
    stop(&mut mesh, RECIPIENT);
    lose_keys(&mut mesh, RECIPIENT);
    mesh.start(RECIPIENT, true);
    mesh.join_one(RECIPIENT);
    mesh.deaf.insert(RECIPIENT);
    mesh.link(RECIPIENT, SENDER);
    mesh.run_for(REQUEST_MS + 500);
    mesh.deaf.clear();
    run(&mut mesh);
    stop(&mut mesh, RECIPIENT);
    send(&mut mesh, "mailed");
    stop(&mut mesh, SENDER);
    start(&mut mesh, RECIPIENT);
    assert_eq!(received(&mesh), ["before", "mailed"]);
}

/// The recipient loses its keys, and then links to only one of its successors. Those before it have the old card.
fn mail_after_lost_keys(successor: usize, is_restored: bool) -> Vec<String> {
    let mut mesh = Mesh::new(6, 1);
    for node in &mut mesh.nodes {
        node.daily_keys = Some(KeyFile::default());
    }
    mesh.with_mail(INBOX_MAILS);
    let own = mesh.nodes[RECIPIENT].did;
    let mut successors: Vec<_> = (0..6).filter(|&index| index != RECIPIENT).collect();
    successors.sort_by_key(|&index| (mesh.nodes[index].did < own, mesh.nodes[index].did));
    for &index in &successors {
        mesh.link(RECIPIENT, index);
    }
    mesh.join_ring();
    run(&mut mesh);
    let (sender, gateway) = (successors[4], successors.remove(successor));
    let strangers = successors
        .iter()
        .flat_map(|&index| [[RECIPIENT, index], [index, RECIPIENT]]);
    mesh.strangers.extend(strangers);
    let visit = |mesh: &mut Mesh| {
        mesh.start(RECIPIENT, true);
        mesh.link(RECIPIENT, gateway);
        mesh.join_one(RECIPIENT);
        run(mesh);
        stop(mesh, RECIPIENT);
    };
    stop(&mut mesh, RECIPIENT);
    lose_keys(&mut mesh, RECIPIENT);
    if is_restored {
        let mut fence = Fence::default();
        fence.raise(mesh.now(RECIPIENT).wall_ms);
        mesh.nodes[RECIPIENT]
            .store
            .write(&[fence.to_change()])
            .unwrap();
    }
    mesh.run_for(600_000);
    visit(&mut mesh);
    mesh.enqueue(sender, RECIPIENT, b"mailed");
    run(&mut mesh);
    stop(&mut mesh, sender);
    visit(&mut mesh);
    received(&mesh)
}

#[test]
#[ignore = "slow"]
fn a_sender_takes_the_newest_card_that_any_holder_has() {
    assert_eq!(mail_after_lost_keys(2, false), ["mailed"]);
}

#[test]
#[ignore = "slow"]
fn a_restored_node_gives_its_card_to_holders_that_it_cannot_link_to() {
    assert_eq!(mail_after_lost_keys(3, true), ["mailed"]);
}

#[test]
#[ignore = "slow"]
fn law_a_single_transaction_to_a_lost_key_is_reported_and_never_called_taken() {
    for mailed in [false, true] {
        let mut mesh = rotating();
        let recipient = mesh.nodes[RECIPIENT].did;
        let single = |mesh: &mut Mesh| {
            let id = mesh.mail_to_seal(SENDER, recipient, data_in("chat", b"single"));
            run(mesh);
            mesh.nodes[SENDER].mail.arrived[&id]
                .as_ref()
                .err()
                .map(Coded::code)
        };
        send(&mut mesh, "before");
        stop(&mut mesh, RECIPIENT);
        assert!(!mailed || single(&mut mesh).is_none());
        lose_keys(&mut mesh, RECIPIENT);
        mesh.start(RECIPIENT, true);
        mesh.link(RECIPIENT, RELAY);
        mesh.join_one(RECIPIENT);
        run(&mut mesh);
        if mailed {
            assert_eq!(
                mesh.mail_of(RECIPIENT).counters.lost["seal/does_not_open"],
                1
            );
            let ended = &mesh.mail_of(SENDER).ended;
            let ends = Vec::from_iter(ended.iter().map(|mail| mail.end.unwrap().kind));
            let expected = (0, vec![OutcomeKind::Evicted]);
            assert_eq!((mesh.held(RELAY, RECIPIENT), ends), expected);
        } else {
            assert_eq!(single(&mut mesh), Some("seal/does_not_open"));
        }
        assert_eq!(single(&mut mesh), None);
        assert_eq!(received(&mesh), ["before", "single"]);
    }
}

/// The holder passes on no card, and the first message is a single transaction.
#[test]
fn law_nodes_that_are_never_online_together_recover_from_lost_keys() {
    let mut mesh = network(&[SENDER, RECIPIENT], account(2));
    let recipient = mesh.nodes[RECIPIENT].did;
    mesh.send_sealed(SENDER, recipient, b"before");
    run(&mut mesh);
    stop(&mut mesh, RECIPIENT);
    send(&mut mesh, "pending");
    stop(&mut mesh, SENDER);
    lose_keys(&mut mesh, RECIPIENT);
    for index in [RECIPIENT, SENDER, RECIPIENT] {
        start(&mut mesh, index);
        stop(&mut mesh, index);
    }
    assert_eq!(received(&mesh), ["before", "pending"]);
    assert!(!reveals(&mesh, &long_term(), "pending"));
}

#[test]
#[ignore = "slow"]
fn nodes_with_and_without_daily_keys_exchange_messages_and_mail() {
    for rotating in [SENDER, RECIPIENT] {
        let mut mesh = network(&[rotating], account(2));
        send(&mut mesh, "relayed");
        stop(&mut mesh, RECIPIENT);
        send(&mut mesh, "mailed");
        start(&mut mesh, RECIPIENT);
        assert_eq!(received(&mesh), ["mailed", "relayed"]);
        assert!(reveals(&mesh, &long_term(), "relayed"));
        assert!(!mesh.refusals(SENDER).contains_key("ring/unasked"));
    }
}

#[test]
fn a_sender_forgets_the_card_of_a_node_that_no_longer_has_one() {
    let mut mesh = rotating();
    send(&mut mesh, "before");
    stop(&mut mesh, RECIPIENT);
    mesh.nodes[RECIPIENT].daily_keys = None;
    start(&mut mesh, RECIPIENT);
    send(&mut mesh, "later");
    assert_eq!(received(&mesh), ["before", "later"]);
}

#[test]
fn a_full_disk_stops_only_the_rotation() {
    let mut mesh = rotating();
    let set_full = |mesh: &mut Mesh, is_full| {
        let file = mesh.nodes[RECIPIENT].daily_keys.as_mut().unwrap();
        file.is_disk_full = is_full;
    };
    set_full(&mut mesh, true);
    mesh.pass_days(2);
    run(&mut mesh);
    assert!(mesh.peer(RECIPIENT).daily_keys().unwrap().failure.is_some());
    send(&mut mesh, "meanwhile");
    assert_eq!(received(&mesh), ["meanwhile"]);
    assert!(reveals(&mesh, &stolen(&mesh), "meanwhile"));
    assert!(!reveals(&mesh, &long_term(), "meanwhile"));
    set_full(&mut mesh, false);
    run(&mut mesh);
    assert_eq!(mesh.peer(RECIPIENT).daily_keys().unwrap().failure, None);
    assert_eq!(stolen(&mesh).len(), 3);
}

#[test]
#[ignore = "slow"]
fn law_a_newer_delegation_displaces_a_cached_key() {
    for rotating in [&[][..], &[RELAY, SENDER, RECIPIENT]] {
        let account = Account::secp256k1(Zeroizing::new([9; 32])).unwrap();
        let mut lost = vec![SealingSecret::for_account(&account).unwrap()];
        let mut mesh = network(rotating, account);
        send(&mut mesh, "before");
        if !rotating.is_empty() {
            lost.extend(stolen(&mesh));
        }
        assert!(reveals(&mesh, &lost, "before"));
        stop(&mut mesh, RECIPIENT);
        let own = SealingSecret::from_seed(Zeroizing::new([10; 32]));
        mesh.nodes[RECIPIENT].sealing = Some(own);
        if !rotating.is_empty() {
            lose_keys(&mut mesh, RECIPIENT);
        }
        start(&mut mesh, RECIPIENT);
        mesh.enqueue(RECIPIENT, SENDER, b"the new node");
        run(&mut mesh);
        send(&mut mesh, "later");
        assert_eq!(received(&mesh), ["before", "later"]);
        assert!(!reveals(&mesh, &lost, "later"));
    }
}

/// It may be an acknowledgement or a reply, which a confined node takes from any sender.
#[test]
fn mail_for_a_lost_key_is_reported_although_its_sender_is_no_contact() {
    struct NoContacts;
    impl Policy for NoContacts {
        fn before_accept(&self, _: Did) -> Decision {
            Decision::Refuse
        }
    }
    let mut mesh = rotating();
    send(&mut mesh, "before");
    stop(&mut mesh, RECIPIENT);
    send(&mut mesh, "mailed");
    stop(&mut mesh, SENDER);
    lose_keys(&mut mesh, RECIPIENT);
    mesh.start(RECIPIENT, true);
    let mut policies = Policies::default();
    policies.set_contacts(NoContacts);
    mesh.peer(RECIPIENT).ask_policy(policies);
    mesh.link(RECIPIENT, RELAY);
    mesh.join_one(RECIPIENT);
    run(&mut mesh);
    assert_eq!(
        mesh.mail_of(RECIPIENT).counters.lost["seal/does_not_open"],
        1
    );
    assert_eq!(received(&mesh), ["before"]);
}
