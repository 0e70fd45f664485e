//! `bounds`: the limits and usage of replay protection and the queues.

use overlane_core::identity::Verified;
use overlane_core::replay::{Engine, EngineConfig};
use overlane_core::transaction::Payload;
use overlane_daemon::api::{BoundReport, DeliveryReport, operations as op};
use overlane_node::home::Home;

use super::output::{Done, Failure, Output, Text};
use super::request::send_if_running;
use super::{depths, replay};

/// Shows the limits of the running node, or computes them from a stopped node's store.
pub(super) fn bounds(home: &Home, output: &Output) -> Result<Done, Failure> {
    let answer = send_if_running(home, op::BOUNDS)?;
    let (bounds, queues) = match answer {
        Some(report) => (report.bounds, depths::of_running(home)?),
        None => {
            let (mut bounds, stats) = (of_store(home)?, depths::of_stopped(home)?);
            bounds.extend(stats.iter().flat_map(BoundReport::of_queues));
            (bounds, stats.map(DeliveryReport::from))
        }
    };
    if output.json {
        return show_all(&bounds, output);
    }
    let mut text = table(&bounds, output.verbose);
    if let Some(queues) = queues {
        text.line("").append(depths::summary(&queues));
    }
    output.text(text)?;
    Ok(Done::Yes)
}

fn show_all(bounds: &[BoundReport], output: &Output) -> Result<Done, Failure> {
    for bound in bounds {
        output.answer(bound, |_| String::new())?;
    }
    Ok(Done::Yes)
}

fn of_store(home: &Home) -> Result<Vec<BoundReport>, Failure> {
    let mut opened = replay::Opened::of(home)?;
    let scan = opened.store.scan()?;
    let config = EngineConfig::default();
    let engine: Engine<Verified<Payload>> = Engine::restore(config, scan, replay::now());
    Ok(engine.bounds().map(BoundReport::from).collect())
}

/// A limit is reported as close from this share on.
const CLOSE_PERCENT: u128 = 80;

fn table(bounds: &[BoundReport], verbose: bool) -> Text {
    let is_close = |it: &&BoundReport| {
        it.refuses()
            && it.current > 0
            && it.current as u128 * 100 >= it.limit as u128 * CLOSE_PERCENT
    };
    let close: Vec<_> = bounds.iter().filter(is_close).map(|it| &*it.name).collect();
    let mut text = Text::new(match close.is_empty() {
        true => format!("every limit is less than {CLOSE_PERCENT}% used"),
        false => format!("at least {CLOSE_PERCENT}% used: {}", close.join(", ")),
    });
    text.line("").line(format_args!(
        "{:<28} {:>11} {:>11} {:>11}  unit",
        "name", "used", "peak", "limit"
    ));
    for bound in bounds {
        text.line(format_args!(
            "{:<28} {:>11} {:>11} {:>11}  {}",
            bound.name, bound.current, bound.high_water, bound.limit, bound.unit
        ));
        let is_past = !bound.refuses() && bound.current >= bound.limit;
        if is_past {
            text.line(format_args!("  this is normal: {}", bound.at_limit));
        } else if verbose || is_close(&bound) {
            text.line(format_args!("  at the limit, {}", bound.at_limit));
        }
    }
    text
}
