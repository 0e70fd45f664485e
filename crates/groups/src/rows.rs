//! The rows that groups keep beside their logs, in the same store.
//!
//! | key | value |
//! |---|---|
//! | `90`, log | `[name, owner, least revision, hosts, roster or null]` |
//! | `91`, log, epoch | the epoch's key, sealed to this account |
//! | `92`, log, account | at the owner: a member's sealing key |
//! | `93`, log | empty: the group was left, and its log is being deleted |
//! | `94`, log | the number below which nothing is missing or, at a member that numbers for itself, unconfirmed |
//! | `95`, log | `[owner, until_ms]`: a leave notice that the owner has not confirmed |
//! | `96`, log, epoch | `[is last, roster]`: the latest known roster of a past epoch |
//! | `97`, log | the host was asked for the keys of this epoch and earlier ones |
//! | `98`, log | a member's primary host after a failover |
//! | `99`, log, post | `[1, refused_ms, code]`: an own post that was refused or lost |
//! | `9a`, keyed digest of application and idempotency key, index | `[2, posted_ms, keyed digest of the bodies, post]`; version 1 has unkeyed digests, and no application |
//! | `9b`, log | `[1, [signed history, …]]`: the histories of the roster |
//! | `9c`, log | `[2, …]`: the head of the reading order, with its latest runs; see below |
//! | `9d`, log, author | `[3, …]`: how far the author's streams are numbered, and its current wait; see below |
//! | `9e`, log, number | `[1, [[number, place in the log, posts], …]]`: up to 64 earlier runs, which end before this number |
//! | `9f`, log, author, awaited stream (8) and count (2), stream (8), place in the log | `1`: a post that waits for an earlier one |
//! | `a0`, log | `1`: this node was removed from the group |
//! | `a8`, log, part (1) unless it is 0 | a part of the owner's signed bundle of past keys |
//! | `a9`, log, post | `1`, then the post's own key, encrypted for this account (32) |
//! | `aa`, log | `[1, [[account, from_ms, to_ms], …]]`: memberships that have ended |
//! | `ab`, log, last 6 bytes of a nonce | `[1, written_ms, post]`: an own post that another node has brought back, kept as long as an idempotency key |
//! | `ac`, log | `[1, [signed list, …]]`: the owner's lists of ended memberships, one for each history |
//! | `ad`, log, epoch | `1`, then a second key of the epoch, sealed to this account |
//! | `b0`, log | `[2, …]`: the part of the log that this member fetches; see below |
//! | `b1`, log | `[1, keep_ms or null, posts or null, bytes or null, keeps the latest]`: this node's retention for the group; version 2 appends whether it declines its host's setting |
//! | `b2`, log | `1`, then `u64::MAX` if a member's host spares the last posts, and any other number if not |
//! | `b3`, log, post | `1`: an own post that was evicted, and that the hosts have yet to be asked about |
//! | `b4` | `[1, restored_ms, [log, …]]`: the last restore or repair, and the groups that it covered |
//! | `b5`, log | `[1, [[from, to], …]]`: the last 32 jumps of the reading numbers |
//! | `b6`, log | `1`, then the Unix time in milliseconds from which own posts are audited (8) |
//! | `b7`, log | `[1, …]`: the posts and roster changes that no other host has confirmed |
//! | `b8`, log, post | a refused post of this node's, as it was signed |
//! | `b9`, log | `[1, posts]`: how many of those were dropped at the limit |
//! | `bd`, log, place in the log divided by 256 (8) | `1`, then the newest date of those posts in Unix milliseconds (8) |
//! | `e0`, log | `[1, signed rule, [member, …], [server, …], declines hosting, ended_ms]`: the rule of a group for a tag |
//! | `c8`, log, host | `[1, bookmark]`: the end of that host's copy of a large table at the last settled sync |
//!
//! Row `9c` is `[1, next number, [run, …], end of the runs in 9e, is shifted, [[term, first number], …], examined below,
//! inherited below, last hole, [[author, place], …] whose held posts are due, is catching up,
//! [[author, missing, skipped_ms, late], …], last own place, was refused, unsent since, copy, restored_ms, was reverted]`.
//! A run is `[reading number, number in the log, posts]`, and a place is `[stream, posts]`. Version 2 appends whether the
//! start is known, and the holes that no author accounts for. Without this row, stored posts keep their numbers in the log.
//!
//! Row `9d` is `[1, [place, …] reached, last number in the log, held posts, waiting since, awaited place,
//! highest awaited place, highest skipped place]`. Version 2 appends the stream and the number in the log of the author's
//! last post, if that did not arrive last. Version 3 always does, and adds the place of the start and the last rank that a
//! host reported.
//!
//! Row `b0` is `[1, kind, its number, since_ms or null, [host, bookmark] or null, is whole]`. The kinds 1 to 5 are now,
//! since, last, retained and nothing. Version 2 appends the number below which the host has listed this log.

use overlane_core::Did;
use overlane_core::group::GROUP_HOSTS_MAX;
use overlane_core::wire::cbor::record;
use overlane_logs::LogId;

pub(super) const GROUP_ROWS: u8 = 0x90;
pub(super) const KEY_ROWS: u8 = 0x91;
pub(super) const MEMBER_ROWS: u8 = 0x92;
pub(super) const LEFT_ROWS: u8 = 0x93;
pub(super) const COMPLETE_ROWS: u8 = 0x94;
pub(super) const LEAVING_ROWS: u8 = 0x95;
pub(super) const EARLIER_ROWS: u8 = 0x96;
pub(super) const FLOOR_ROWS: u8 = 0x97;
pub(super) const HOME_ROWS: u8 = 0x98;
pub(super) const REFUSED_ROWS: u8 = 0x99;
pub(super) const IDEMPOTENCY_ROWS: u8 = 0x9a;
pub(super) const HISTORY_ROWS: u8 = 0x9b;
pub(super) const ORDER_ROWS: u8 = 0x9c;
pub(super) const AUTHOR_ORDER_ROWS: u8 = 0x9d;
pub(super) const RUN_ROWS: u8 = 0x9e;
pub(super) const HELD_ROWS: u8 = 0x9f;
pub(super) const REMOVED_ROWS: u8 = 0xa0;
pub(super) const SHARED_KEY_ROWS: u8 = 0xa8;
pub(super) const POST_KEY_ROWS: u8 = 0xa9;
pub(super) const PERIOD_ROWS: u8 = 0xaa;
pub(super) const REGAINED_ROWS: u8 = 0xab;
pub(super) const SIGNED_PERIOD_ROWS: u8 = 0xac;
pub(super) const RIVAL_KEY_ROWS: u8 = 0xad;
pub(super) const PART_ROWS: u8 = 0xb0;
pub(super) const RETENTION_ROWS: u8 = 0xb1;
pub(super) const HOST_LATEST_ROWS: u8 = 0xb2;
pub(super) const AUDIT_ROWS: u8 = 0xb3;
pub(super) const RESTORED_ROW: u8 = 0xb4;
pub(super) const JUMP_ROWS: u8 = 0xb5;
pub(super) const AUDIT_START_ROWS: u8 = 0xb6;
pub(super) const UNSHARED_ROWS: u8 = 0xb7;
pub(super) const REFUSED_POST_ROWS: u8 = 0xb8;
pub(super) const DROPPED_ROWS: u8 = 0xb9;
pub(super) const DATE_ROWS: u8 = 0xbd;
pub(super) const TAG_RULE_ROWS: u8 = 0xe0;
pub(super) const TABLE_BOOKMARK_ROWS: u8 = 0xc8;

record! {
    /// One group.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub(super) struct GroupRow {
        pub(super) name: String,
        pub(super) owner: Did,
        pub(super) least_revision: u64,
        pub(super) hosts: Vec<Did> [max GROUP_HOSTS_MAX],
        pub(super) roster: Option<Vec<u8>>,
    }
}

pub(super) fn key(kind: u8, log: &LogId, rest: &[u8]) -> Vec<u8> {
    let mut key = vec![kind];
    key.extend_from_slice(&log.0);
    key.extend_from_slice(rest);
    key
}

/// Splits a row's key into its log and the rest.
pub(super) fn of_key(key: &[u8]) -> Option<(LogId, &[u8])> {
    let (log, rest) = key.get(1..)?.split_first_chunk()?;
    Some((LogId(*log), rest))
}

const MS_ROW_VERSION: u8 = 1;

/// The value of a row that holds only a number of milliseconds.
pub(super) fn ms_row(ms: u64) -> Vec<u8> {
    [&[MS_ROW_VERSION][..], &ms.to_be_bytes()].concat()
}

pub(super) fn read_ms(row: &[u8]) -> Option<u64> {
    let bytes = row.strip_prefix(&[MS_ROW_VERSION])?;
    bytes.try_into().ok().map(u64::from_be_bytes)
}
