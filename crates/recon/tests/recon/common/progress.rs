//! Checks the progress property that `papers/reconciliation.tex` uses to prove termination: the
//! front, a message's first open range, advances with every answer.
#![allow(
    unreachable_pub,
    clippy::unwrap_used,
    reason = "shared by tests; a message that does not decode fails them"
)]

use overlane_recon::{Content, Message};

/// The start and end of a message's first open range, and whether it is an id list.
pub type Front = (u64, u64, bool);

/// Checks that each answer's front starts later, ends earlier, or is the same range sent as an id
/// list. Otherwise returns the two offending fronts.
pub fn check<'a>(said: impl IntoIterator<Item = &'a [u8]>) -> Result<(), [Front; 2]> {
    let mut before: Option<Front> = None;
    for payload in said {
        let after = front(payload);
        if let Some(before) = before {
            let later = after.0 > before.0 || (after.0 == before.0 && after.1 < before.1);
            let same = (after.0, after.1) == (before.0, before.1);
            // A front may keep its bounds only if the answer lists it, even in reply to a list.
            let moved = later || (same && after.2);
            if !moved {
                return Err([before, after]);
            }
        }
        before = Some(after);
    }
    Ok(())
}

fn front(payload: &[u8]) -> Front {
    let message = Message::decode(payload).unwrap();
    let mut lower = 0;
    for range in message.ranges() {
        match range.content {
            Content::Skip => lower = range.upper,
            content => return (lower, range.upper, matches!(content, Content::Ids(_))),
        }
    }
    (u64::MAX, u64::MAX, false)
}
