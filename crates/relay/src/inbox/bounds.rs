//! Limits on held mail, and on the records kept about it.

use overlane_core::mail::{HELD_MAIL_MAX_BYTES, MAIL_LIFE_MAX_MS};
use overlane_core::replay::CUSTODY_CAPACITY;
use overlane_logs::{Full, Retention};

/// The default limit on mails per inbox. It equals the capacity of the recipient's custody. A full inbox evicts a mail,
/// or refuses the new one with `log/share_full`.
pub const INBOX_MAILS: u64 = 64;

/// The highest configurable limit on mails per inbox.
pub const INBOX_MAILS_MAX: u64 = 1_024;

/// The default limit on bytes per inbox.
pub const INBOX_BYTES: u64 = INBOX_MAILS * HELD_MAIL_MAX_BYTES as u64;

/// The most inboxes that one node holds. Mail for a further one is refused with `inbox/inboxes_full`.
pub const INBOXES_MAX: usize = 4_096;

/// The most bytes of mail that one node holds in total. More is refused with `log/slot_full`.
pub const ALL_BYTES: u64 = 256 * 1024 * 1024;

/// The most bytes of held mail from one connection slot. More is refused with `log/slot_full`.
pub const SLOT_BYTES: u64 = 8 * 1024 * 1024;

/// The number of holders in an inbox's chain: the first three nodes after its owner on the ring.
pub const CHAIN: usize = 3;

/// The most removals remembered per inbox. The one that expires first is evicted.
pub const REMOVALS_KEPT: usize = 64;

/// The most unacknowledged outcomes kept per sender. Further ones are only counted.
pub const OUTCOMES_PER_ORIGIN: usize = 256;

/// The most unacknowledged outcomes kept in total.
pub const OUTCOMES_MAX: usize = 16_384;

/// How long an unacknowledged outcome is kept, in milliseconds.
pub const OUTCOME_LIFE_MS: u64 = MAIL_LIFE_MAX_MS;

/// The most mails that the owner has fetched but not yet taken. Further pushes are refused.
pub const IN_HAND_MAX: usize = 2_048;

/// The lower limit that applies to pushes from a node that the ring does not name as a holder. Mail
/// that such a node invents then leaves room for the real holders' mail.
pub const IN_HAND_OTHERS_MAX: usize = 512;

/// The most inadmissible mails that are remembered, so that they are not fetched again. The oldest
/// is forgotten first.
pub const LOST_KEPT: usize = 256;

/// The most discarded mails that an owner or a holder remembers: the largest inbox. The oldest is forgotten first.
pub const DISCARDS_KEPT: usize = INBOX_MAILS_MAX as usize;

/// How long the owner waits for a holder that makes no progress, in milliseconds. That holder is then skipped until the
/// next maintenance, as it is after too many rounds or pushes.
pub const DRAIN_IDLE_MS: u64 = 15_000;

/// The most rounds of one fetch from one holder. A full inbox takes only a few.
pub const DRAIN_ROUNDS_MAX: u32 = 64;

/// The most pushes accepted in one fetch from one holder, including invalid and duplicate ones.
pub const DRAIN_PUSHES_MAX: u64 = 2 * IN_HAND_MAX as u64;

/// The most digests whose removal the owner tracks until all holders have acknowledged it.
pub const REMOVING_MAX: usize = 1_024;

/// The most digests of taken mail that the owner remembers, so that a returning holder can be told
/// to delete its copy. The oldest is forgotten first.
pub const TAKEN_KEPT: usize = 4_096;

/// The largest inbox frame.
pub const FRAME_MAX_BYTES: usize = 16 * 1024;

/// The most outcomes in one frame.
pub const OUTCOMES_PER_FRAME: usize = 64;

/// The highest configurable limit on a server's copies for one recipient. It also bounds the outcomes of copies per
/// origin. Further copies are declined. The last 32nd of a recipient's room is for origins with fewer than 64 copies
/// and less than half of the room.
pub const COPIES_MAX: u64 = 4_096;

/// A server's copies take at most the room of this many full recipients, or [`ALL_BYTES`] if that is more. They also
/// take at most half of the free disk. Further copies are declined, and the last 16th of the room is for mail of up to
/// 4 KiB.
pub const COPIES_FULL_RECIPIENTS: u64 = 8;

/// The most servers that one node uses for mail. Those without a link are left out first.
pub const SERVERS_MAX: usize = 4;

/// The most items in one page of a server's listing, and in any other list of a copy frame.
pub const LISTING_MAX: usize = 256;

/// The most copies that a recipient has requested and not yet received.
pub const REQUESTED_MAX: usize = 8;

/// The retention limits of an inbox for `mails` mails.
pub(super) const fn retention(mails: u64) -> Retention {
    Retention {
        entries: mails,
        bytes: mails * HELD_MAIL_MAX_BYTES as u64,
        age_ms: MAIL_LIFE_MAX_MS,
        full: Full::Fair,
    }
}

const _: () = assert!(INBOX_MAILS as usize == CUSTODY_CAPACITY);
const _: () = assert!(INBOX_MAILS <= INBOX_MAILS_MAX && (INBOX_MAILS_MAX as usize) < IN_HAND_MAX);
const _: () =
    assert!(INBOX_MAILS as usize <= IN_HAND_OTHERS_MAX && IN_HAND_OTHERS_MAX < IN_HAND_MAX);
const _: () = assert!(DRAIN_PUSHES_MAX > INBOX_MAILS_MAX);
const _: () = assert!(SLOT_BYTES >= INBOX_BYTES && SLOT_BYTES <= ALL_BYTES);
const _: () = assert!(INBOX_MAILS_MAX <= COPIES_MAX && COPIES_MAX as usize <= TAKEN_KEPT);
