//! Absent clients and owners, and calls whose failure no program sees.

use overlane_peer::refs::{Ask, AskId, AskOptions, REDIALS_MAX, References};
use overlane_relay::refs::wire::{Body, Outcome};

use super::SECRET;
use super::fixture::{Net, did, object, send};
use super::flow::{load, update};

const LIMIT_MS: u64 = 20_000;

#[test]
fn law_an_absent_client_is_released_at_the_limit_and_its_accepted_calls_run() {
    let mut net = Net::new(2, 0);
    let (own, token) = net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    update(&mut net, 1, |references, _| {
        references.note_owner(did(0), None)
    });
    net.crash(0, true);
    net.call(1, target, b"accepted", &[]);
    net.run_for(1_000);
    for at in 0..2 {
        update(&mut net, at, |references, now| {
            references.set_absence_limit(Some(LIMIT_MS), now)
        });
    }
    // Short absences do not add up.
    for _ in 0..2 {
        net.unlink(0, 1);
        net.run_for(LIMIT_MS - 1_000);
        net.link(0, 1);
        net.run_for(2 * LIMIT_MS);
    }
    net.unlink(0, 1);
    net.run_for(LIMIT_MS - 1_000);
    assert!(net.ends_told(0).is_empty());
    net.run_for(3_000);
    assert_eq!(
        (
            load(&net, 0).released_clients,
            load(&net, 1).released_clients
        ),
        (1, 0)
    );
    assert_eq!(
        update(&mut net, 0, |references, _| references.poll_released()),
        None
    );
    net.asked(0, Ask::Attach(token)).unwrap();
    assert_eq!(net.nodes[0].refs.order.len(), 1);
    assert_eq!(
        update(&mut net, 0, |references, _| references.poll_released()),
        Some(object(own))
    );
    assert!(!net.references(0).is_held(object(own)));
}

/// Fails every dial of node 1 for this long, and returns their number.
fn failed_dials(net: &mut Net, seconds: usize) -> usize {
    let dials = (0..seconds).filter_map(|_| {
        net.run_for(1_000);
        update(net, 1, |references, now| {
            assert_eq!(references.poll_dial()?, (did(0), "http://owner".to_owned()));
            references.handle_dialled(did(0), None, now);
            Some(())
        })
    });
    dials.count()
}

#[test]
fn law_an_owner_is_redialled_across_restarts_for_as_long_as_it_is_needed() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    update(&mut net, 1, |references, _| {
        references.note_owner(did(0), Some("http://owner"))
    });
    assert_eq!(failed_dials(&mut net, 5), 0);
    net.unlink(0, 1);
    assert!(failed_dials(&mut net, 5) > 0);
    net.call(1, target, b"stored", &[]);
    net.crash(1, true);
    assert!(failed_dials(&mut net, 200) > 5);
    assert!((3..=4).contains(&failed_dials(&mut net, 100)));
    assert_eq!(load(&net, 1).offline_owners, 1);
    net.link(0, 1);
    net.run_for(10_000);
    assert_eq!(net.nodes[0].refs.order.len(), 1);
    net.unlink(0, 1);
    assert_eq!(failed_dials(&mut net, 700), 0);
}

#[test]
fn redials_are_bounded() {
    let owners = 1..=REDIALS_MAX + 1;
    let mut net = Net::new(REDIALS_MAX + 2, 0);
    for owner in owners {
        net.share(owner, SECRET);
        net.give(owner, 0, SECRET);
        let did = net.nodes[owner].did;
        update(&mut net, 0, |references, _| {
            references.note_owner(did, Some("http://owner"))
        });
        net.unlink(0, owner);
    }
    net.run_for(5_000);
    let dials =
        |references: &mut References, _| std::iter::from_fn(|| references.poll_dial()).count();
    assert_eq!(update(&mut net, 0, dials), REDIALS_MAX);
    update(&mut net, 0, |references, now| {
        references.handle_dialled(did(1), None, now)
    });
    assert_eq!(update(&mut net, 0, dials), 1);
}

#[test]
fn a_failure_is_reported_if_its_call_is_one_way() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    net.nodes[0].refs.echoes = false;
    for is_one_way in [false, true] {
        let mut options = AskOptions::default();
        options.is_one_way = is_one_way;
        update(&mut net, 1, |references, now| {
            references.ask_with(AskId(0), send(target, b"", &[]), options, now)
        });
        let (call, outcome) = (
            net.nodes[0].refs.calls.remove(0).id,
            Outcome::Rejected(Body::data(b"no")),
        );
        net.asked(0, Ask::Answer { call, outcome }).unwrap();
        assert_eq!(load(&net, 1).failed_calls, u64::from(is_one_way));
    }
}
