//! `replay floor`: shows the mail floor and the fence, and lowers them if a wrong clock left them in
//! the future.
//!
//! A reset fences everything up to now and keeps the floor of sequences. So earlier transactions
//! stay refused, and no sequence is signed twice.

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::replay::record::{FloorRecord, Record, RecordId};
use overlane_core::replay::restored;
use overlane_core::store::{Change, Effect, StoreError};
use overlane_core::wire::cbor::to_vec;
use overlane_daemon::api::instant;
use overlane_runtime::home::read_fence;
use serde::Serialize;
use std::sync::Arc;

use super::{Done, Failure, Opened, Output, Text, now};
use crate::cli::explain::CliCode;
use crate::cli::output::span;

#[derive(Serialize)]
struct Floor {
    record: String,
    /// The latest time at which a receiver stream retired, in Unix milliseconds.
    mail_ms: u64,
    /// The largest end of a retired sender stream.
    sender_end: u64,
    /// The last issue time that the fence refuses; zero without a fence.
    fence_ms: u64,
    /// The current wall-clock time.
    now_ms: u64,
    /// By how much the floor lies in the future; zero where it does not.
    ahead_ms: u64,
    /// The replay risk of lowering it, or `None` if there is nothing to lower.
    cost: Option<String>,
    /// Whether it was lowered to this instant.
    reset: bool,
}

pub(super) fn floor(opened: &mut Opened, reset: bool, output: &Output) -> Result<Done, Failure> {
    let (found, mut fence) = (read(opened)?, read_fence(opened.store.as_mut())?);
    let now_ms = now().wall_ms;
    let fenced_at_ms = fence.latest_ms().saturating_sub(CLOCK_SKEW_MS);
    let ahead_ms = found.mail_ms.max(fenced_at_ms).saturating_sub(now_ms);
    let (reset, mut mail_ms) = (reset && ahead_ms > 0, found.mail_ms);
    if reset {
        fence.reset(now_ms);
        opened.store.write(&[fence.to_change()])?;
        mail_ms = mail_ms.min(now_ms);
        lower(opened, found, mail_ms)?;
    }
    let floor = Floor {
        record: RecordId::Floor.name().to_string(),
        mail_ms,
        sender_end: found.sender_end,
        fence_ms: fence.latest_ms(),
        now_ms,
        ahead_ms,
        cost: (ahead_ms > 0).then(|| COST.to_owned()),
        reset,
    };
    output.answer(&floor, |floor| describe(floor, output))?;
    Ok(if ahead_ms == 0 || reset {
        Done::Yes
    } else {
        Done::No
    })
}

fn read(opened: &mut Opened) -> Result<FloorRecord, Failure> {
    let name = RecordId::Floor.name();
    let found = match opened.store.show(name) {
        // No stream has retired yet.
        Err(StoreError::UnknownRecord { .. }) => return Ok(FloorRecord::default()),
        found => found?,
    };
    let bad = match restored(name, found) {
        Ok(Record::Floor(floor)) => return Ok(floor),
        Ok(_) => String::from("it holds another record"),
        Err(bad) => bad.to_string(),
    };
    let message = format!("the floor record {name} is damaged: {bad}");
    Err(Failure::of(CliCode::ReplayFloorUnavailable, message))
}

fn lower(opened: &mut Opened, found: FloorRecord, mail_ms: u64) -> Result<(), StoreError> {
    let lowered = Record::Floor(FloorRecord {
        version: found.version.saturating_add(1),
        mail_ms,
        ..found
    });
    opened.store.write(&[Change {
        name: lowered.id().name(),
        effect: Effect::Write(Arc::new(to_vec(&lowered))),
    }])
}

const COST: &str = "A reset refuses everything that was signed before now. A transaction that was dated in \
    the future and admitted while the clock was ahead could be admitted once more when that date comes. \
    Without a reset, mail is refused until then.";

fn describe(floor: &Floor, output: &Output) -> Text {
    let time = |ms| {
        if ms == 0 {
            "none".to_owned()
        } else {
            instant(ms)
        }
    };
    let first = match (floor.ahead_ms, floor.reset) {
        (0, _) => "The cutoff times are consistent with the clock.".to_owned(),
        (_, true) => "Lowered the cutoff times to now.".to_owned(),
        (ahead_ms, false) => format!(
            "A cutoff time is {} in the future: the clock was ahead earlier, or is behind now.",
            span(ahead_ms)
        ),
    };
    let mut text = Text::new(first);
    text.field("mail floor", time(floor.mail_ms))
        .field("fence", time(floor.fence_ms));
    if floor.ahead_ms > 0 {
        text.line(COST);
    }
    if floor.ahead_ms > 0 && !floor.reset {
        let overlane = &output.overlane;
        text.line(format!(
            "Correct the clock first. If this remains, run: {overlane} replay floor --reset"
        ));
    }
    text
}
