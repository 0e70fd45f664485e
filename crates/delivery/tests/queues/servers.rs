//! An outbox whose server answers only when the test says so.

use overlane_delivery::wire::Frame;
use overlane_delivery::*;

use crate::node::carrier;
use crate::pair::{B, DAY_MS, HOLDER, Pair};

/// A mail in flight: its token, and its first offset, from which its digest is derived.
type Upload = (u64, u64);

fn team(room: u64) -> Pair {
    let mut pair = Pair::strangers();
    pair.a.input(Input::Linked(HOLDER));
    pair.a.input(Input::Servers {
        servers: vec![HOLDER],
        room,
    });
    pair
}

fn uploads(pair: &mut Pair) -> Vec<Upload> {
    pair.a.input(Input::Unreachable(B));
    let mut uploads = Vec::new();
    for action in std::mem::take(&mut pair.a.actions) {
        if let Action::Send {
            token,
            frame,
            route: Route::Mail,
            ..
        } = action
            && let Ok(Frame::Bundle(bundle)) = Frame::decode(&frame)
        {
            uploads.push((token, bundle.records[0].offset));
        }
    }
    uploads
}

fn keep(pair: &mut Pair, (token, offset): Upload) {
    let carrier = carrier(offset);
    let hold = Hold {
        by: HOLDER,
        until_ms: pair.a.now.wall_ms + 7 * DAY_MS,
    };
    pair.a.input(Input::Copied {
        to: B,
        digest: carrier.digest,
        servers: vec![HOLDER],
        is_ample: true,
    });
    pair.a
        .input(Input::Result(B, token, Outcome::Held(carrier, vec![hold])));
}

/// Keeps every mail after this round trip, and returns how many each round had.
fn keep_all(pair: &mut Pair, round_trip_ms: u64) -> Vec<usize> {
    let mut rounds = Vec::new();
    loop {
        let round = uploads(pair);
        if round.is_empty() {
            return rounds;
        }
        rounds.push(round.len());
        pair.a.pass(round_trip_ms);
        round.into_iter().for_each(|upload| keep(pair, upload));
    }
}

/// Links to the server again, and returns the token of the check that follows.
fn relink(pair: &mut Pair) -> Option<u64> {
    pair.a.actions.clear();
    pair.a.input(Input::Servers {
        servers: vec![HOLDER],
        room: 4_096,
    });
    pair.a.actions.iter().find_map(|action| match action {
        Action::Check { token, .. } => Some(*token),
        _ => None,
    })
}

#[test]
fn an_upload_fills_a_distant_line_and_spares_a_slow_one() {
    for (round_trip_ms, window) in [(300, 24), (20_000, 2)] {
        let mut pair = team(4_096);
        let id = pair.send([vec![7; 80 * PART_BYTES]])[0];
        let rounds = keep_all(&mut pair, round_trip_ms);
        assert_eq!(
            (rounds.iter().sum(), rounds.iter().max()),
            (80, Some(&window))
        );
        assert!(pair.a.status(id).server_until_ms.is_some());
        assert_eq!(pair.a.status(id).server, Some(HOLDER));
    }
}

#[test]
fn law_a_message_is_not_held_while_an_earlier_part_is_missing() {
    let mut pair = team(4_096);
    let id = pair.send([vec![7; 3 * PART_BYTES]])[0];
    let first = uploads(&mut pair)[0];
    keep(&mut pair, first);
    let rest = uploads(&mut pair);
    keep(&mut pair, rest[1]);
    assert_eq!(pair.a.status(id).state, SendState::Queued);
    pair.a.input(Input::Result(
        B,
        rest[0].0,
        Outcome::Failed("inbox/not_held"),
    ));
    pair.a.pass(5_000);
    assert_eq!(keep_all(&mut pair, 10), [1, 1]);
    assert_eq!(pair.a.status(id).state, SendState::Held);
}

#[test]
fn law_each_link_deposits_what_the_server_lacks() {
    let lacks = |has_room| Stock::Lacks {
        first: carrier(2).digest,
        has_room,
    };
    for (stock, repeated, may_leave) in [
        (Stock::Complete, 0, true),
        (lacks(true), 3, true),
        (lacks(false), 0, false),
    ] {
        let mut pair = team(4_096);
        assert_eq!(relink(&mut pair), None, "an empty outbox asks nothing");
        let id = pair.send([vec![7; 5 * PART_BYTES]])[0];
        keep_all(&mut pair, 10);
        let token = relink(&mut pair).unwrap();
        assert_eq!(pair.a.status(id).server_until_ms, None);
        pair.a.input(Input::Checked {
            to: B,
            token,
            server: HOLDER,
            stock,
        });
        assert_eq!(keep_all(&mut pair, 10).iter().sum::<usize>(), repeated);
        assert_eq!(
            pair.a.status(id).server_until_ms.is_some(),
            may_leave,
            "{stock:?}"
        );
    }
}

#[test]
fn a_later_mail_that_only_the_ring_holds_shortens_no_promise() {
    let mut pair = team(4_096);
    let first = pair.send(["first"])[0];
    keep_all(&mut pair, 10);
    let now_ms = pair.a.now.wall_ms;
    let second = pair.send(["second"])[0];
    let (token, offset) = uploads(&mut pair)[0];
    let hold = Hold {
        by: HOLDER,
        until_ms: now_ms + DAY_MS,
    };
    pair.a.input(Input::Result(
        B,
        token,
        Outcome::Held(carrier(offset), vec![hold]),
    ));
    assert_eq!(
        [first, second].map(|id| pair.a.status(id).server_until_ms),
        [Some(now_ms + 7 * DAY_MS), None]
    );
}

#[test]
fn a_body_for_many_is_held_within_a_bound_on_all_its_copies() {
    for (others, state, problem) in [
        (1, SendState::Held, "delivery/offline"),
        (2, SendState::Queued, SHARED_TOO_LARGE),
    ] {
        let mut pair = team(3);
        let recipients = (0..others)
            .map(|number| overlane_core::Did([9 + number; 20]))
            .chain([B]);
        let request = Request::SendMany(
            Audience::new("all", recipients),
            NewMessage::new(vec![7; 3 * PART_BYTES]),
        );
        let Ok(Response::Fanout(sent)) = pair.a.ask(request) else {
            panic!("not accepted")
        };
        keep_all(&mut pair, 10);
        let status = pair.a.status(sent.recipients[0].id);
        assert_eq!((status.state, status.problem), (state, Some(problem)));
    }
}

fn unshared(pair: &mut Pair) -> u64 {
    pair.a.queues.count_unshared().unwrap().all
}

#[test]
fn law_a_stop_hands_over_what_follows_any_amount_of_held_mail() {
    let mut pair = team(4_096);
    for _ in 0..21 {
        pair.send(vec!["21.5"; 500]);
    }
    let state = pair.a.queues.drain_state();
    assert!(state.is_moving && !state.has_leftovers);
    keep_all(&mut pair, 100);
    assert_eq!(pair.a.queues.drain_state(), OutboxDrain::default());
    pair.send(["alarm"; 3]);
    assert!(pair.a.queues.drain_state().is_moving);
    assert_eq!(unshared(&mut pair), 3);
    pair.a.restart();
    let state = pair.a.queues.drain_state();
    assert!(state.is_moving && state.has_leftovers);
}

#[test]
fn a_message_counts_as_unshared_until_its_last_part_is_held() {
    let mut pair = team(4_096);
    let ids = pair.send([4, 1, 3, 1, 5].map(|parts| vec![7; parts * PART_BYTES]));
    let mut waiting = std::collections::VecDeque::new();
    for _ in 0..14 {
        waiting.extend(uploads(&mut pair));
        keep(&mut pair, waiting.pop_front().unwrap());
        let states = ids.iter().map(|id| pair.a.status(*id).state);
        let queued = states.filter(|state| *state == SendState::Queued).count();
        assert_eq!(unshared(&mut pair), queued as u64);
    }
    assert_eq!(unshared(&mut pair), 0);
}
