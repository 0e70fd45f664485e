//! `replay clear`: fences one stream and moves its record aside.

use overlane_core::replay::inspect::RecordLine;
use overlane_core::replay::record::{Record, RecordId};
use overlane_core::replay::{Bad, restored};
use overlane_core::store::RecordName;
use overlane_runtime::home::clear_record;
use serde::Serialize;

use super::{Done, Failure, Opened, Output};

#[derive(Serialize)]
struct Clearing {
    #[serde(flatten)]
    line: RecordLine,
    /// The consequences.
    cost: String,
    cleared: bool,
    /// Where the record is kept.
    kept: Option<String>,
}

/// Shows the consequences, and clears the record if `yes`.
pub(super) fn clear(
    opened: &mut Opened,
    name: RecordName,
    yes: bool,
    output: &Output,
) -> Result<Done, Failure> {
    let record = restored(name, opened.store.show(name)?);
    let mut clearing = Clearing {
        line: RecordLine::of(name, &record),
        cost: cost(name, &record).to_owned(),
        cleared: false,
        kept: None,
    };
    if !output.json {
        output.page(&format!("{}\n{}", clearing.line.in_words(), clearing.cost))?;
    }
    if yes {
        let cleared = clear_record(opened.store.as_mut(), name)?;
        clearing.cleared = true;
        clearing.kept = Some(cleared.kept.display().to_string());
    }
    output.answer(&clearing, |clearing| match &clearing.kept {
        Some(kept) => format!("Cleared. The record is kept in {kept}"),
        None => format!(
            "Nothing was changed. To clear it: {} replay clear {name} --yes",
            output.overlane
        ),
    })?;
    Ok(if yes { Done::Yes } else { Done::No })
}

fn cost(name: RecordName, record: &Result<Record, Bad>) -> &'static str {
    match record {
        _ if name == RecordId::Floor.name() => {
            "All streams will refuse transactions and mail that were signed before now. Senders' outboxes retransmit their messages."
        }
        Ok(Record::Fork(_)) => {
            "The evidence of this fork will be lost. To keep it, run `replay forks --export DIR` first."
        }
        Ok(Record::Sender(_)) => {
            "The stream will continue with unused sequence numbers. Nothing is lost."
        }
        _ => {
            "Its stream will refuse transactions and mail that were signed before now. The sender's outbox retransmits its messages."
        }
    }
}
