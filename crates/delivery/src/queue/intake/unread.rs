//! Bounds the wait behind mail that the transport has turned away unread, such as mail for a lost key.
//!
//! Its offsets are unknown, and its sender can still deliver the messages by sending them again. So later mail waits for
//! that sender, but not until it expires itself. The conversation then passes the gap, with an unknown fate.
//!
//! Invariant: only a mail that was sent before the transport last turned one of its sender away is exempt from waiting.

use overlane_core::Did;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_core::replay::MAIL_LIFE_MAX_MS;
use overlane_core::wire::cbor::record;

use crate::Source;
use crate::lineage::{Lineage, entry_at};
use crate::machine::Context;
use crate::rows::{Stored, Table};

/// The time in which a sender that is online replaces a rejected mail.
const REPLACED_WITHIN_MS: u64 = 60_000;

record! {
    /// A sender whose mail was turned away. Times are Unix times.
    struct Unread else "Unread" {
        /// The latest time at which that happened, to within [`REPLACED_WITHIN_MS`].
        latest_ms: u64,
        /// Whether a mail was rejected for good. A policy may still admit the mail that it has refused.
        is_final: bool,
        /// When later mail stops waiting, once some has begun to.
        pass_at_ms: Option<u64>,
    }
}

fn row(from: Did) -> Vec<u8> {
    Table::Unread.key(&from.0)
}

pub(crate) fn note_unread(cx: &mut Context, from: Did, is_final: bool) -> Stored {
    let now_ms = cx.now.wall_ms;
    let Some(earlier) = cx.rows.get::<Unread>(&row(from))? else {
        let unread = Unread {
            latest_ms: now_ms,
            is_final,
            pass_at_ms: None,
        };
        let until = cx.clock.after(MAIL_LIFE_MAX_MS);
        cx.rows.put_until(row(from), &unread, until);
        return Ok(());
    };
    if earlier.latest_ms.abs_diff(now_ms) > REPLACED_WITHIN_MS || (is_final && !earlier.is_final) {
        let unread = Unread {
            latest_ms: now_ms,
            is_final: is_final || earlier.is_final,
            // A new rejection gives its sender time again. A policy repeats its refusal in every round.
            pass_at_ms: earlier.pass_at_ms.filter(|_| !is_final),
        };
        cx.rows.put(row(from), &unread);
    }
    Ok(())
}

/// A mail has met no gap, so a policy's refusals may have been temporary.
pub(super) fn note_placed(cx: &mut Context, from: Did) -> Stored {
    if let Some(mut unread) = cx.rows.get::<Unread>(&row(from))?
        && !unread.is_final
        && unread.pass_at_ms.take().is_some()
    {
        cx.rows.put(row(from), &unread);
    }
    Ok(())
}

/// How long a mail that starts at offset `first` still waits behind its gap. `None` unless the gap may be unread mail.
pub(super) fn wait_ms(
    cx: &mut Context,
    source: &Source,
    lineage: &Lineage,
    first: u64,
) -> Stored<Option<u64>> {
    let unread = cx.rows.get::<Unread>(&row(source.from))?;
    let is_affected =
        |unread: &Unread| lineage.sent_ms <= unread.latest_ms.saturating_add(CLOCK_SKEW_MS);
    let Some(mut unread) = unread.filter(is_affected) else {
        return Ok(None);
    };
    let now_ms = cx.now.wall_ms;
    if unread.pass_at_ms.is_none() {
        // A server may keep the mail for only a day.
        let life_ms = entry_at(&lineage.lives, first).0.unwrap_or(u64::MAX);
        let age_ms = lineage.age_ms(source);
        let wait_ms = if unread.is_final {
            (life_ms.min(MAIL_LIFE_DEFAULT_MS) / 2).saturating_sub(age_ms)
        } else {
            life_ms.saturating_sub(age_ms).min(MAIL_LIFE_DEFAULT_MS) / 2
        };
        unread.pass_at_ms = Some(now_ms.saturating_add(wait_ms.max(REPLACED_WITHIN_MS)));
        cx.rows.put(row(source.from), &unread);
    }
    Ok(unread.pass_at_ms.map(|at_ms| at_ms.saturating_sub(now_ms)))
}
