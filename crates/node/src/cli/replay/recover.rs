//! `replay recover`: makes a lost, rolled-back or damaged replay store safe to start with.

use overlane_daemon::api::counted;
use overlane_runtime::home::{self, Home, Loss};

use super::{Done, Failure, Output, Text};

pub(super) fn recover(home: &Home, whole_home: bool, output: &Output) -> Result<Done, Failure> {
    let loss = match whole_home {
        true => Loss::WholeHome,
        false => Loss::ReplayStore,
    };
    output.answer(&home::recover(home, loss)?, |recovered| {
        let mut text = Text::new(format!(
            "Recovered the replay store. Start the node: {} start",
            output.overlane
        ));
        text.line("It refuses transactions that were signed before now; senders' outboxes retransmit their messages.");
        if home.restore_review().is_some_and(|review| !review.is_import()) {
            text.line("Shares, contacts, tokens and members that were revoked since then may be back; see `doctor`.");
        }
        if home.is_suspended() {
            text.line(crate::cli::backup::suspension(output));
        }
        if let Some(kept) = &recovered.kept {
            text.line(format!("The damaged store is kept in {}.", kept.display()));
        }
        if recovered.cleared > 0 {
            let records = counted(recovered.cleared, "damaged record");
            text.line(format!("Moved {records} aside."));
        }
        text
    })?;
    Ok(Done::Yes)
}
