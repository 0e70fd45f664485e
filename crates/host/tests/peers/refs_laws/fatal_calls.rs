//! Calls that keep ending their owner's process.

use overlane_peer::refs::{
    Ask, AskId, CRASHES_MAX, FATAL_CALLS_MAX, References, STRIKES_MAX, Token,
};
use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::Outcome;

use super::SECRET;
use super::fixture::{Net, did};
use super::flow::{load, update};

fn service() -> (Net, Token, Local) {
    let mut net = Net::new(2, 0);
    let (_, token) = net.share(0, SECRET);
    let target = net.give(0, 1, SECRET);
    net.nodes[0].refs.echoes = false;
    (net, token, target)
}

fn restart(net: &mut Net, token: Token) {
    net.crash(0, true);
    net.asked(0, Ask::Attach(token)).unwrap();
}

/// Restarts the owner whenever a fatal call starts, and returns how often. Long calls are never answered.
fn crashes(net: &mut Net, token: Token) -> u8 {
    let mut crashes = 0;
    for _ in 0..100 {
        net.nodes[0]
            .refs
            .calls
            .retain(|call| &call.body.bytes[..] != b"long");
        if net.nodes[0]
            .refs
            .calls
            .iter()
            .any(|call| &call.body.bytes[..] == b"fatal")
        {
            crashes += 1;
            restart(net, token);
        } else {
            (0..net.nodes[0].refs.calls.len()).for_each(|_| net.echo(0));
            net.run_for(500);
        }
    }
    crashes
}

#[test]
fn law_a_fatal_call_fails_and_its_neighbours_run() {
    let (mut net, token, target) = service();
    let [long, before, fatal, after] =
        ["long", "before", "fatal", "after"].map(|body| net.call(1, target, body.as_bytes(), &[]));
    assert_eq!(crashes(&mut net, token), STRIKES_MAX + 2);
    assert!(matches!(net.became(1, fatal), Some(Outcome::Rejected(_))));
    assert!(
        [before, after]
            .iter()
            .all(|call| matches!(net.became(1, *call), Some(Outcome::Data(_))))
    );
    assert_eq!(
        (net.became(1, long), net.references(0).open_calls()),
        (None, 1)
    );
    restart(&mut net, token);
    let report = load(&net, 0).fatal_calls.remove(0);
    assert_eq!(
        (
            report.object.as_str(),
            report.caller,
            report.failed_ms.is_some()
        ),
        ("reference 1", Some(did(1)), true)
    );
}

#[test]
fn law_a_call_that_is_never_blamed_fails_at_the_limit_of_crashes() {
    let (mut net, token, target) = service();
    let calls = [(); 12].map(|()| net.call(1, target, b"long", &[]));
    for _ in 0..=CRASHES_MAX {
        assert_eq!(net.became(1, calls[0]), None);
        restart(&mut net, token);
        net.run_for(35_000);
    }
    assert!(
        calls
            .iter()
            .all(|call| matches!(net.became(1, *call), Some(Outcome::Rejected(_))))
    );
    assert_eq!(load(&net, 0).fatal_calls.len(), FATAL_CALLS_MAX);
}

#[test]
fn law_graceful_ends_fail_no_call() {
    let (mut net, token, target) = service();
    let call = net.call(1, target, b"long", &[]);
    for _ in 0..=CRASHES_MAX {
        update(&mut net, 0, |references, now| {
            references.detach_service(AskId(0), token, false, now)
        });
        net.asked(0, Ask::Attach(token)).unwrap();
        update(&mut net, 0, References::close);
        restart(&mut net, token);
    }
    net.echo(0);
    net.run_for(1_000);
    assert!(matches!(net.became(1, call), Some(Outcome::Data(_))));
}
