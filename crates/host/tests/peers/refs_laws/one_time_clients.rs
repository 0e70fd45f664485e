//! Clients that link to a server, make one call and leave.

use overlane_core::replay::RIPE_MS;
use overlane_core::transaction::Payload;
use overlane_core::{Class, Coded};
use overlane_peer::refs::{ASK_WITHIN_MS, Ask};

use super::SECRET;
use super::fixture::{Net, broken, did};
use super::rollbacks::revoke;
use crate::mesh::Mesh;

const SERVER: usize = 0;
const DAY_MS: u64 = 86_400_000;

/// A server and unlinked clients. Every second client is a leaf.
fn unlinked(clients: usize) -> Net {
    let mut net = Net::new(1 + clients, 0);
    for one in 0..=clients {
        (0..one).for_each(|other| net.unlink(one, other));
    }
    net.share(SERVER, SECRET);
    net.join_one(SERVER);
    net
}

fn connect(net: &mut Net, client: usize) {
    match client % 2 {
        0 => net.join_leaf(client),
        _ => net.join_one(client),
    }
    net.link(client, SERVER);
    net.run_for(5_000);
}

fn call_and_leave(net: &mut Net, client: usize) {
    let target = net.give(SERVER, client, SECRET);
    let call = net.call(client, target, b"once", &[]);
    net.run_for(1_000);
    assert_eq!(broken(&net.became(client, call).unwrap()), None);
    let now = net.now(client);
    net.peer(client).leave_ring(now);
    net.drain(client);
    net.run_for(1_000);
    net.unlink(SERVER, client);
}

#[test]
fn law_a_one_time_client_takes_one_stream_for_two_hours() {
    let (mut net, newcomer) = (unlinked(5), 5);
    // This makes each client a witness.
    let (old, _) = net.share(SERVER, [1; 32]);
    revoke(&mut net, old);
    // Leaves have room of their own.
    net.peer(SERVER).limit_streams(2);
    for (served, client) in (1..).zip([2, 4, 1, 3]) {
        connect(&mut net, client);
        call_and_leave(&mut net, client);
        assert_eq!(net.peer(SERVER).engine().receivers().count(), served);
    }
    let tomorrow_ms = net.now_ms + DAY_MS;
    let engine = net.peer(SERVER).engine();
    assert!(
        engine
            .receivers()
            .all(|record| record.spent_ms < tomorrow_ms)
    );
    assert!(engine.senders().all(|record| record.spent_ms < tomorrow_ms));

    connect(&mut net, newcomer);
    let ask = net.ask_references(newcomer, Ask::Redeem(did(0), SECRET));
    net.run_for(ASK_WITHIN_MS + 1);
    assert_eq!(
        net.answer(newcomer, ask).unwrap().unwrap_err().code(),
        "refs/no_answer"
    );
    assert!(net.refusals(SERVER)["replay/stream_share_full"] > 1);
    net.advance(RIPE_MS);
    net.run_for(60_000);
    call_and_leave(&mut net, newcomer);
    assert_eq!(net.peer(SERVER).engine().receivers().count(), 1);
}

#[derive(Debug, Clone, Copy)]
enum Meanwhile {
    Nothing,
    Restart,
    Eviction,
}

#[test]
fn law_a_repeated_session_has_no_effect_in_a_crowded_table() {
    let (client, resident, other) = (1, 2, 3);
    for meanwhile in [Meanwhile::Nothing, Meanwhile::Restart, Meanwhile::Eviction] {
        let mut net = unlinked(3);
        net.peer(SERVER).limit_streams(7);
        net.link(resident, SERVER);
        net.send(resident, did(0), Class::E2e, b"crowd");
        net.run_steps();
        net.unlink(resident, SERVER);
        net.overheard = Some((client, Vec::new()));
        connect(&mut net, client);
        call_and_leave(&mut net, client);
        let (_, frames) = net.overheard.take().unwrap();
        match meanwhile {
            Meanwhile::Nothing => {}
            Meanwhile::Restart => {
                net.crash(SERVER, true);
                net.join_one(SERVER);
            }
            Meanwhile::Eviction => {
                let now = net.now(SERVER);
                net.peer(SERVER)
                    .update_references(now, |references| references.set_peers_max(1));
                connect(&mut net, other);
                call_and_leave(&mut net, other);
            }
        }
        let effects = |net: &Net| {
            (
                net.nodes[SERVER].refs.order.len(),
                net.nodes[SERVER].taken.len(),
            )
        };
        let before = effects(&net);
        // The copies come on a second link of the client, and then through a relay.
        for carrier in [client, resident] {
            // A new process without references adds no traffic of its own.
            net.nodes[carrier].refs = Default::default();
            net.crash(carrier, true);
            net.idle.insert(carrier);
            net.link(carrier, SERVER);
            let polls = net.peer(SERVER).engine().counters().link_local;
            let payloads = frames
                .iter()
                .filter_map(|frame| Payload::from_frame(frame).ok());
            for payload in payloads.filter(|payload| payload.transaction().destination() == did(0))
            {
                let transaction = payload.transaction().clone();
                let (class, life) = (transaction.data().class(), transaction.proof().life());
                let copy = Payload::carry(
                    transaction,
                    *payload.relay(),
                    &net.nodes[carrier].signer,
                    life,
                );
                Mesh::inject(
                    &mut net,
                    carrier,
                    SERVER,
                    class,
                    copy.unwrap().to_frame(|_| false),
                );
                net.run_steps();
            }
            assert_eq!(
                net.peer(SERVER).engine().counters().link_local > polls,
                carrier == client
            );
            assert_eq!(effects(&net), before, "{meanwhile:?}, from node {carrier}");
        }
    }
}
