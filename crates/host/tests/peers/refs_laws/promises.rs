//! Promises as the targets and the arguments of calls.

use overlane_relay::refs::table::Local;
use overlane_relay::refs::wire::{Body, Outcome, Slot};

use super::SECRET;
use super::fixture::{Net, object};

#[test]
fn law_a_promise_is_called_before_it_is_known() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let here = net.give(0, 1, SECRET);
    net.nodes[0].refs.echoes = false;
    let first = net.call(1, here, b"which", &[]);
    let second = net.call(1, Local::Promise(first), b"whichever", &[]);
    assert_eq!(
        net.nodes[0].refs.calls.len(),
        1,
        "the second waits for the first's answer"
    );
    let target = net.export(0);
    net.resolve(0, target);
    assert_eq!(Local::Object(net.nodes[0].refs.calls[0].target), target);
    net.nodes[0].refs.echoes = true;
    net.run_steps();
    assert_eq!(
        net.became(1, second),
        Some(Outcome::Data(Body::data(b"whichever")))
    );
}

#[test]
fn a_call_is_pipelined_through_two_promises() {
    let mut net = Net::new(2, 0);
    net.share(0, SECRET);
    let root = net.give(0, 1, SECRET);
    net.nodes[0].refs.echoes = false;
    let folder = net.call(1, root, b"folder", &[]);
    let file = net.call(1, Local::Promise(folder), b"file", &[]);
    let read = net.call(1, Local::Promise(file), b"read", &[]);
    // The owner has all three calls, and needs no further round trip.
    net.unlink(0, 1);
    for next in [b"file", b"read"] {
        assert_eq!(
            net.nodes[0].refs.calls.len(),
            1,
            "each waits for the answer before it"
        );
        let target = net.export(0);
        net.resolve(0, target);
        let call = &net.nodes[0].refs.calls[0];
        assert_eq!(
            (call.target, &call.body.bytes[..]),
            (object(target), &next[..])
        );
    }
    net.nodes[0].refs.echoes = true;
    net.link(0, 1);
    net.run_for(1_000);
    assert_eq!(
        net.became(1, read),
        Some(Outcome::Data(Body::data(b"read")))
    );
    assert_eq!(net.nodes[0].refs.order.len(), 3);
}

/// Node 0 resolves the promise, node 1 passes it on, and node 2 calls it.
#[test]
fn a_promise_argument_resolves_to_an_object() {
    for is_called_first in [false, true] {
        let mut net = Net::new(3, 0);
        net.share(0, SECRET);
        net.share(2, SECRET);
        let (factory, user) = (net.give(0, 1, SECRET), net.give(2, 1, SECRET));
        (net.nodes[0].refs.echoes, net.nodes[2].refs.echoes) = (false, false);
        let promise = net.call(1, factory, b"make one", &[]);
        net.call(1, user, b"use this", &[Local::Promise(promise)]);
        let [Slot::Ref(argument)] = &net.nodes[2].refs.calls[0].body.slots[..] else {
            panic!("the call has one reference");
        };
        let argument = argument.local;
        assert!(matches!(argument, Local::Promise(_)));
        let early = is_called_first.then(|| net.call(2, argument, b"hello", &[]));
        let made = net.export(0);
        net.resolve(0, made);
        let call = early.unwrap_or_else(|| net.call(2, argument, b"hello", &[]));
        net.run_for(1_000);
        let targets = Vec::from_iter(net.nodes[0].refs.calls.iter().map(|it| it.target));
        assert_eq!(targets, [object(made)]);
        net.echo(0);
        net.run_for(1_000);
        assert_eq!(
            net.became(2, call),
            Some(Outcome::Data(Body::data(b"hello")))
        );
    }
}
