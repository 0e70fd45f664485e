//! Two nodes' references on a relayed path with a queue, on virtual time.

use std::collections::VecDeque;

use overlane_core::Defect;
use overlane_core::replay::Now;
use overlane_peer::refs::files::{PART_BYTES, PARTS_AHEAD};
use overlane_peer::refs::{Ask, AskId, Effect, References, Reply, ticket_digest};
use overlane_relay::refs::wire::{Body, Outcome};

use crate::refs_laws::SECRET;
use crate::refs_laws::fixture::{did, handle, send};
use crate::refs_laws::refs_bounds::{NOW, alone, asked, commit};

const OWNER: u8 = 0;
const READER: u8 = 1;
const RELAY: u8 = 2;
const PARTS: usize = 20;
const TICK_MS: u64 = 50;

#[derive(Debug, Default, Clone, Copy)]
struct Path {
    /// The time that a part occupies the line.
    part_ms: u64,
    latency_ms: u64,
    /// Whether the parts travel in the calls instead of the answers.
    uploads: bool,
    /// The transmissions of parts that are lost, counted from 1.
    lost: &'static [usize],
    /// Whether both nodes take every queue for a loss.
    is_broken: bool,
}

struct InFlight {
    arrives_ms: u64,
    sequence: u64,
    body: Vec<u8>,
}

#[derive(Debug)]
struct Cost {
    transmissions: usize,
    took_ms: u64,
}

fn nodes(path: Path) -> [References; 2] {
    [OWNER, READER].map(|number| {
        let mut refs = alone(number);
        refs.handle_linked(did(RELAY), NOW);
        refs.enable_relaying(NOW);
        if path.is_broken {
            refs.retransmit_eagerly(Defect::injected_if(true));
        }
        if number == READER {
            refs.ask(AskId(0), Ask::Redeem(did(OWNER), SECRET), NOW);
            return refs;
        }
        let (local, note) = (handle(asked(&mut refs, Ask::Export)), Vec::new());
        let Ok(Reply::Kept(token)) = asked(&mut refs, Ask::Keep { local, note }) else {
            panic!("it is kept");
        };
        asked(&mut refs, Ask::Admit(token, ticket_digest(&SECRET))).unwrap();
        refs
    })
}

fn transfer(path: Path) -> Cost {
    let [question, answer] =
        [path.uploads, !path.uploads].map(|is_part| vec![0; usize::from(is_part) * PART_BYTES]);
    let mut nodes = nodes(path);
    let mut lines = [VecDeque::<InFlight>::new(), VecDeque::new()];
    let (mut file, mut requested, mut answered, mut transmissions, mut sequence) =
        (None, 0, 0, 0, 0);
    for steady_ms in (0..40_000).map(|tick| tick * TICK_MS) {
        let now = Now { steady_ms, ..NOW };
        for (here, far) in [(OWNER, READER), (READER, OWNER)] {
            let (refs, inbound) = (&mut nodes[usize::from(here)], &mut lines[usize::from(here)]);
            while inbound
                .front()
                .is_some_and(|message| message.arrives_ms <= steady_ms)
            {
                let message = inbound.pop_front().unwrap();
                refs.handle_message(did(far), message.sequence, &message.body, now);
                refs.handle_reachable(did(far), now);
            }
            // Pings have a lane of their own.
            while let Some(peer) = refs.poll_ping() {
                refs.handle_reachable(peer, now);
            }
            if refs
                .poll_timeout()
                .is_some_and(|due_ms| due_ms <= steady_ms)
            {
                refs.handle_timeout(now);
            }
            while let Some(file) =
                file.filter(|_| here == READER && requested < PARTS.min(answered + PARTS_AHEAD))
            {
                requested += 1;
                refs.ask(AskId(0), send(file, &question, &[]), now);
            }
            for effect in commit(refs) {
                match effect {
                    Effect::Say { peer, data } => {
                        refs.handle_said(peer);
                        let (body, line) =
                            (data.message().body().to_vec(), &mut lines[usize::from(far)]);
                        let is_part = body.len() >= PART_BYTES;
                        transmissions += usize::from(is_part);
                        sequence += 1;
                        let free_ms = line
                            .back()
                            .map_or(0, |last| last.arrives_ms)
                            .max(steady_ms + path.latency_ms);
                        let arrives_ms = free_ms + u64::from(is_part) * path.part_ms;
                        if !(is_part && path.lost.contains(&transmissions)) {
                            line.push_back(InFlight {
                                arrives_ms,
                                sequence,
                                body,
                            });
                        }
                    }
                    Effect::Call(call) => {
                        let outcome = Outcome::Data(Body::data(&answer));
                        refs.ask(
                            AskId(0),
                            Ask::Answer {
                                call: call.id,
                                outcome,
                            },
                            now,
                        );
                    }
                    Effect::Became {
                        outcome: Outcome::Reference(handle),
                        ..
                    } => file = Some(handle.local),
                    Effect::Became {
                        outcome: Outcome::Data(_),
                        ..
                    } => answered += 1,
                    _ => {}
                }
            }
        }
        if answered == PARTS {
            return Cost {
                transmissions,
                took_ms: steady_ms,
            };
        }
    }
    panic!("{path:?} answered only {answered} calls");
}

#[test]
fn law_a_queue_is_not_a_loss() {
    // The last takes longer than a route stays open.
    for part_ms in [500, 2_000, 7_000, 33_000] {
        for uploads in [false, true] {
            let path = Path {
                part_ms,
                uploads,
                ..Path::default()
            };
            assert_eq!(transfer(path).transmissions, PARTS, "{path:?}");
        }
    }
}

#[test]
fn nodes_that_take_a_queue_for_a_loss_repeat_their_parts() {
    let path = Path {
        part_ms: 1_000,
        is_broken: true,
        ..Path::default()
    };
    assert!(transfer(path).transmissions > 2 * PARTS);
}

#[test]
fn law_a_loss_costs_one_window_and_a_few_round_trips() {
    for lost in [&[3][..], &[PARTS], &[1, PARTS_AHEAD + 1]] {
        for (part_ms, latency_ms) in [(0, 0), (0, 3_000), (2_000, 0)] {
            let path = Path {
                part_ms,
                latency_ms,
                lost,
                ..Path::default()
            };
            let cost = transfer(path);
            let needed_ms = cost.transmissions as u64 * part_ms + 10 * latency_ms;
            assert!(
                cost.transmissions <= PARTS + lost.len() * PARTS_AHEAD,
                "{path:?} {cost:?}"
            );
            assert!(
                cost.took_ms <= needed_ms + lost.len() as u64 * (12_000 + 4 * latency_ms),
                "{path:?} {cost:?}"
            );
        }
    }
}
