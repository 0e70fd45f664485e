//! Early grants: they keep a nearby sender's data in flight small, and a sender never waits for one
//! that will not come.

use super::laws::{HONEST, broken, caught, fill, for_each_seed};
use super::pair::{Broken, Net, Pair};
use crate::Seeded;
use crate::ids::Class;
use crate::lane::bounds::{
    ANSWER_DUE_FRAMES, LINK_WINDOW_DEFAULT_BYTES, STATEMENTS_ALONE_MAX, WINDOW_SCALE_MAX, near,
};
use crate::lane::control::{Credit, Windows};
use crate::lane::credit::Outgoing;
use crate::lane::rules::Rules;

const DATA: [Class; 3] = [Class::Storage, Class::E2e, Class::Application];

const NEAR: Net = Net {
    latency_ms: 0,
    jitter_ms: 0,
    buffer: 64,
    repeats_percent: 0,
    dials_ms: 0,
    overtakes: false,
};

/// The rules of an end that never grants early, such as a distant one.
const NEVER_EARLY: Rules = Rules {
    grants_early: false,
    answers_early: false,
    ..Rules::PROTOCOL
};

/// The peak bytes in flight to a near peer while the lanes are kept full.
fn kept_full(seed: u64, rules: [Rules; 2]) -> Result<u64, Broken> {
    let mut rng = Seeded::new(seed);
    let mut pair = Pair::opened(seed, NEAR, rules)?;
    // This makes the receiver signal early grants.
    pair.send(0, Class::Application, 100).ok();
    pair.settle()?;
    for _ in 0..20 {
        for class in DATA {
            let size = 4 * 1024 + rng.below(16 * 1024) as usize;
            fill(&mut pair, 0, class, 12, size);
        }
        pair.settle()?;
        came(&pair)?;
    }
    Ok(pair.most_bytes)
}

fn came(pair: &Pair) -> Result<(), Broken> {
    for side in 0..2 {
        if !pair.all_arrived(side) {
            return broken("no wait", pair.ends[side].session.status());
        }
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn law_short_queues_stay_short_while_data_flows() {
    let most = near(u64::from(LINK_WINDOW_DEFAULT_BYTES), true);
    for_each_seed(|seed| match kept_full(seed, HONEST)? {
        bytes if bytes <= most => Ok(()),
        bytes => broken("short queues", bytes),
    });
}

#[test]
fn late_acks_leave_more_in_flight() -> Result<(), Broken> {
    let late = Rules {
        answers_early: false,
        ..Rules::PROTOCOL
    };
    let most = near(u64::from(LINK_WINDOW_DEFAULT_BYTES), true);
    assert!(kept_full(1, [late; 2])? > most);
    Ok(())
}

/// After warm-up traffic in both directions, each of three lanes sends a near peer too little to
/// make a grant due.
fn spread(rules: [Rules; 2]) -> Result<(), Broken> {
    let mut pair = Pair::opened(5, NEAR, rules)?;
    // Send one way first, so that the receiver's only control frames are replies.
    for senders in [1..2, 0..2] {
        for _ in 0..2 * ANSWER_DUE_FRAMES {
            for side in senders.clone() {
                fill(&mut pair, side, Class::E2e, 6, 16 * 1024);
            }
            pair.settle()?;
        }
    }
    // Flush any remaining credit.
    for class in DATA {
        fill(&mut pair, 0, class, 4, 16 * 1024);
        pair.settle()?;
    }
    came(&pair)?;
    for class in DATA {
        fill(&mut pair, 0, class, 2, 41 * 1024 + 512);
    }
    pair.settle()?;
    came(&pair)
}

#[test]
fn law_a_sender_expects_early_grants_only_if_offered() -> Result<(), Broken> {
    spread(HONEST)?;
    spread([Rules::PROTOCOL, NEVER_EARLY])?;
    spread([NEVER_EARLY, Rules::PROTOCOL])?;
    spread([NEVER_EARLY; 2])
}

#[test]
fn assuming_early_grants_stalls_a_sender() {
    let credulous = Rules {
        early_if_shown: false,
        ..Rules::PROTOCOL
    };
    let waits = spread([credulous, NEVER_EARLY]).map_err(|broken| broken.law);
    assert_eq!(waits, Err("no wait"));
}

/// More grants cross than fit the early limit, and then three lanes send too little to make one
/// due. Returns whether that many crossed.
fn crossed(seed: u64, rules: [Rules; 2]) -> Result<bool, Broken> {
    let mut rng = Seeded::new(seed ^ 0x0065_6172_6c79);
    let net = Net {
        jitter_ms: rng.below(2),
        ..NEAR
    };
    let mut pair = Pair::opened(seed, net, rules)?;
    let until_ms = pair.now_ms + 500;
    for side in 0..2 {
        pair.stall(side, Class::Control, until_ms);
    }
    for side in 0..2 {
        for class in DATA {
            for _ in 0..4 * (2 + rng.below(3)) {
                pair.send(side, class, 100).ok();
                pair.run_for(2)?;
            }
        }
    }
    pair.run_for(until_ms + 10 - pair.now_ms)?;
    came(&pair)?;
    let unheard = [0, 1].map(|side| pair.ends[side].session.status().unanswered_control);
    for side in 0..2 {
        for class in DATA {
            let size = 41 * 1024 + rng.below(1024) as usize;
            fill(&mut pair, side, class, 2, size);
        }
    }
    // Long before a probe.
    pair.run_for(100)?;
    came(&pair)?;
    Ok(unheard.iter().all(|&it| it >= STATEMENTS_ALONE_MAX))
}

#[test]
fn law_a_sender_awaits_no_early_grant_without_a_slot() {
    let met = std::cell::Cell::new(0);
    for_each_seed(|seed| {
        met.set(met.get() + u32::from(crossed(seed, HONEST)?));
        Ok(())
    });
    assert!(met.get() > 3, "{met:?}");
}

#[test]
fn ignoring_grant_slots_stalls_a_sender() {
    let broken = Rules {
        early_needs_room: false,
        ..Rules::PROTOCOL
    };
    let law = caught(|seed| crossed(seed, [broken; 2]).map(drop));
    assert_eq!(law, Some("no wait"));
}

/// Both ends send bursts of mixed sizes. End 0 has measured a short round trip, and end 1 a longer one.
fn unequal_round_trips(seed: u64, rules: [Rules; 2]) -> Result<(), Broken> {
    let mut rng = Seeded::new(seed ^ 0x0075_6e65_7175_616c);
    let net = Net {
        latency_ms: 1 + rng.below(3),
        jitter_ms: rng.below(2),
        ..NEAR
    };
    let mut pair = Pair::opened(seed, net, rules)?;
    pair.ends[0].session.liveness.took(rng.below(2));
    for _ in 0..40 {
        for _ in 0..=rng.below(8) {
            let size = [100, 4_000, 30_000, 40_000, 62_000][rng.below(5) as usize];
            let (side, class) = (rng.below(2) as usize, DATA[rng.below(3) as usize]);
            fill(&mut pair, side, class, 1 + rng.below(3) as usize, size);
        }
        // All rounds end before the first probe, which would measure the round trip again.
        pair.run_for(300)?;
        came(&pair)?;
    }
    Ok(())
}

#[test]
#[ignore = "slow"]
fn law_ends_that_measure_different_round_trips_agree_on_credit() {
    for rules in [HONEST, [Rules::PROTOCOL, NEVER_EARLY]] {
        for_each_seed(|seed| unequal_round_trips(seed, rules));
    }
}

#[test]
fn misreading_an_early_ack_stalls_a_sender() {
    let broken = Rules {
        honours_any_signal: false,
        ..Rules::PROTOCOL
    };
    let law = caught(|seed| unequal_round_trips(seed, [broken; 2]));
    assert_eq!(law, Some("no wait"));
}

#[test]
fn law_short_queues_survive_rtt_rounding() {
    let mut outgoing = Outgoing::default();
    let most = near(u64::from(LINK_WINDOW_DEFAULT_BYTES), true);
    outgoing.sent(Class::Application, most as usize, 1);
    let room = |ms| outgoing.has_room((Windows::default(), Some(ms), true), Class::E2e, 1, 1);
    assert_eq!([0, 1, 2].map(room), [false, false, true]);
}

#[test]
fn two_of_the_largest_frames_may_be_in_flight_to_a_near_peer() {
    let (mut outgoing, bytes) = (Outgoing::default(), crate::wire::bounds::FRAME_MAX_BYTES);
    let room = [(); 3].map(|()| {
        let room = outgoing.has_room((Windows::default(), Some(0), true), Class::E2e, bytes, 1);
        outgoing.sent(Class::E2e, bytes, 1);
        room
    });
    assert_eq!(room, [true, true, false]);
}

#[test]
fn law_a_sender_of_small_frames_waits_only_for_a_grant_that_becomes_due() {
    let windows = Windows::default();
    for scale in 1..=WINDOW_SCALE_MAX {
        for payloads in 1..=crate::wire::bounds::RUN_PAYLOADS_MAX {
            let mut outgoing = Outgoing::default();
            let mut credit = Credit {
                scale,
                ..Credit::default()
            };
            outgoing.granted(&credit, windows).unwrap();
            while outgoing.has_room((windows, Some(100), false), Class::Control, 1, payloads) {
                outgoing.sent(Class::Control, 1, payloads);
                credit.taken_frames[0] += 1;
            }
            let grant = outgoing.granted(&credit, windows).unwrap();
            assert!(
                grant.was_due,
                "{payloads} payloads in each message, at scale {scale}"
            );
        }
    }
}
