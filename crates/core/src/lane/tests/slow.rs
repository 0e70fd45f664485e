//! Slow paths: timeouts follow the progress that the transport reports, within a bound.

use super::laws::{HONEST, fill};
use super::pair::{Broken, Net, Pair};
use crate::ids::Class;
use crate::lane::CloseReason;
use crate::lane::bounds::{
    BACKLOG_RATE_MIN_BYTES_PER_S, GONE_MS, HANDSHAKE_DEADLINE_MS, PROBE_IDLE_MS,
};
use crate::wire::bounds::FRAME_MAX_BYTES;

const FRAMES: usize = 3;

/// The time that [`FRAMES`] largest frames take at 16 kbit/s.
const BACKLOG_MS: u64 = (FRAMES * FRAME_MAX_BYTES) as u64 / 2;

/// Runs while both transports report progress every second.
fn run_with_progress(pair: &mut Pair, for_ms: u64) -> Result<(), Broken> {
    for _ in 0..for_ms / 1_000 {
        pair.run_for(1_000)?;
        for end in &mut pair.ends {
            end.session.handle_progress(pair.now_ms);
        }
    }
    Ok(())
}

/// End 0 has sent a backlog. Its frames arrive one by one, and its control frames behind them.
fn behind_a_backlog() -> Result<Pair, Broken> {
    let mut pair = Pair::opened(1, Net::default(), HONEST)?;
    let lanes = [Class::Storage, Class::E2e, Class::Application];
    for (class, number) in lanes.into_iter().zip(1..) {
        pair.stall(0, class, pair.now_ms + BACKLOG_MS * number / FRAMES as u64);
        fill(&mut pair, 0, class, 1, FRAME_MAX_BYTES);
    }
    pair.stall(0, Class::Control, pair.now_ms + BACKLOG_MS);
    Ok(pair)
}

#[test]
fn law_a_link_lives_while_its_backlog_moves() -> Result<(), Broken> {
    let mut pair = behind_a_backlog()?;
    run_with_progress(&mut pair, BACKLOG_MS)?;
    pair.run_for(2 * GONE_MS)?;
    assert!(pair.all_arrived(0));
    pair.both_live()
}

#[test]
fn a_transport_that_reports_no_progress_loses_a_slow_link() -> Result<(), Broken> {
    let mut pair = behind_a_backlog()?;
    pair.run_for(BACKLOG_MS)?;
    assert_eq!(pair.both_live().map_err(|it| it.law), Err("live"));
    Ok(())
}

#[test]
fn law_progress_extends_a_silent_link_within_a_bound() -> Result<(), Broken> {
    let frame_ms = FRAME_MAX_BYTES as u64 * 1_000 / BACKLOG_RATE_MIN_BYTES_PER_S;
    let silence_ms = PROBE_IDLE_MS + GONE_MS;
    for (progress_ms, end_ms) in [
        (20_000, 20_000 + silence_ms),
        (300_000, frame_ms + silence_ms),
    ] {
        let mut pair = Pair::opened(1, Net::default(), HONEST)?;
        let cut_ms = pair.now_ms;
        (0..2).for_each(|side| pair.cut(side));
        run_with_progress(&mut pair, progress_ms)?;
        pair.run_for(silence_ms + 1)?;
        let closed = &pair.ends[0].closed;
        assert!(
            matches!(closed, Some((at_ms, CloseReason::Gone { .. })) if *at_ms == cut_ms + end_ms),
            "{closed:?}"
        );
    }
    Ok(())
}

#[test]
fn a_slow_handshake_gets_twice_its_deadline() -> Result<(), Broken> {
    let mut pair = Pair::new(1, Net::default(), HONEST);
    (0..2).for_each(|side| pair.cut(side));
    // The transport connects after 6 s.
    pair.now_ms = 6_000;
    pair.ends[0].session.handle_progress(pair.now_ms);
    run_with_progress(&mut pair, 60_000)?;
    let end = &pair.ends[0];
    let closed_ms = end.closed.as_ref().map(|(at_ms, _)| *at_ms);
    assert_eq!(closed_ms, Some(2 * HANDSHAKE_DEADLINE_MS));
    assert!(end.session.status().counters.hellos_sent <= 4 * 15);
    Ok(())
}

#[test]
fn law_rare_probes_do_not_delay_the_end_of_a_link_in_use() -> Result<(), Broken> {
    let mut pair = Pair::opened(1, Net::default(), HONEST)?;
    for end in &mut pair.ends {
        end.session.set_probe_intervals(PROBE_IDLE_MS, 3_600_000);
    }
    pair.run_for(1_000)?;
    let probes = |pair: &Pair| pair.ends[0].session.status().counters.probes_sent;
    let before = probes(&pair);
    pair.run_for(600_000)?;
    assert_eq!(probes(&pair), before);
    (0..2).for_each(|side| pair.cut(side));
    fill(&mut pair, 0, Class::Application, 1, 100);
    pair.run_for(PROBE_IDLE_MS + GONE_MS)?;
    let closed = &pair.ends[0].closed;
    assert!(matches!(closed, Some((_, CloseReason::Gone { .. }))));
    Ok(())
}

#[test]
fn law_a_drain_awaits_the_frames_queued_before_it_and_no_later_ones() -> Result<(), Broken> {
    const LANE: Class = Class::Application;
    const LATER: usize = 20;
    let net = Net {
        buffer: 1,
        ..Net::default()
    };
    let mut pair = Pair::opened(1, net, HONEST)?;
    pair.run_for(1_000)?;
    let rooms = |pair: &Pair| *pair.ends[0].rooms.of(LANE);

    // An empty lane has drained already.
    pair.ends[0].session.await_drain(LANE);
    pair.settle()?;
    assert_eq!(rooms(&pair), 1);

    // The send buffer takes one frame, and no other while that one is stalled.
    pair.stall(0, LANE, pair.now_ms + 1_000);
    fill(&mut pair, 0, LANE, FRAMES, FRAME_MAX_BYTES);
    pair.ends[0].session.await_drain(LANE);
    fill(&mut pair, 0, LANE, LATER, FRAME_MAX_BYTES);
    assert_eq!(*pair.ends[0].queued.of(LANE), (FRAMES + LATER) as u64);
    pair.run_for(900)?;
    assert_eq!(rooms(&pair), 1);

    pair.run_until(10_000, |pair| rooms(pair) > 1)?;
    // The buffer has accepted the last awaited frame, so those before it have arrived.
    let came = *pair.ends[1].came.of(LANE) as usize;
    assert!((FRAMES - 1..LATER).contains(&came), "{came}");

    pair.run_for(10_000)?;
    assert!(pair.all_arrived(0));
    assert_eq!(rooms(&pair), 2, "each wait has one report");
    Ok(())
}
