//! A member that fetches only a part of a group's log.
//!
//! It asks its host for the number at which that part starts, and its reconciliations skip the lower numbers. A skipped
//! range says nothing about either side, so no host takes it for lost posts. Hosts number independently, so the member
//! also keeps the time of the start. Another host finds it by that, and by each author's last post before it.
//!
//! Invariant: the member gets every post of its part. In doubt, it fetches more.
//!
//! Stored rows of version 1 are still read.

use overlane_core::Did;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, record, to_vec};
use overlane_logs::bounds::FULL_COMPARISON_MS;
use overlane_logs::{Bookmark, Located, LogId, Numbering, Rules, Wanted};
use overlane_recon::bounds::TOP;

use super::returns::Returns;
use super::rows::{PART_ROWS, key};
use super::{AskId, Effect, GroupTicket, Groups, GroupsError, Now};

const ROW_VERSION: u8 = 2;

/// Which of a group's posts a member fetches. A host always fetches all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FetchFrom {
    /// Every post that its host has.
    #[default]
    All,
    /// The posts from its joining on.
    Now,
    /// The posts from this time on, in Unix milliseconds.
    Since(u64),
    /// This many of the newest posts, and all later ones.
    Last(u64),
    /// As many of the newest posts as its retention keeps, and all later ones.
    Retained,
    /// None. It only publishes, and keeps no post once a host has it.
    Nothing,
}

/// The part of a log that this node fetches.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Part {
    pub(super) from: FetchFrom,
    /// When it starts, in Unix milliseconds, once that is known.
    since_ms: Option<u64>,
    /// Where it starts in a host's numbers. For a log with its own numbers, where the last settled sync ended.
    start: Option<Start>,
    /// Whether the present host has no posts before it.
    is_whole: bool,
    /// For a log with its own numbers: the host had this log's posts below this place before `start`. It is zero until
    /// the host has listed the whole part.
    pub(super) listed_below: u64,
}

record! {
    #[derive(Debug, Clone, Copy)]
    struct Start {
        host: Did,
        bookmark: Bookmark,
    }
}

impl Part {
    /// Whether its syncs skip the older posts.
    pub(super) fn skips(&self) -> bool {
        !self.is_whole && !matches!(self.from, FetchFrom::All | FetchFrom::Nothing)
    }

    pub(super) fn only_publishes(&self) -> bool {
        self.from == FetchFrom::Nothing
    }

    fn start_at(&self, host: &Did) -> Option<Bookmark> {
        self.start
            .filter(|start| start.host == *host)
            .map(|start| start.bookmark)
    }
}

impl Groups {
    /// Like [`Ask::Join`](crate::Ask::Join), for a member that fetches only a part of the log.
    pub fn join_from(
        &mut self,
        id: AskId,
        ticket: GroupTicket,
        name: Option<String>,
        from: FetchFrom,
        now: Now,
    ) {
        self.note(now);
        if let Err(error) = self.join_part(id, ticket, name, from, now) {
            self.held.push(Effect::Answer(id, Err(error)));
        }
    }

    fn join_part(
        &mut self,
        id: AskId,
        ticket: GroupTicket,
        name: Option<String>,
        from: FetchFrom,
        now: Now,
    ) -> Result<(), GroupsError> {
        let log = LogId::group(ticket.group);
        // Posts that remain from an earlier membership would stand outside the part.
        while from != FetchFrom::All && self.left.contains(&log) && self.failure.is_none() {
            self.commit(now);
            self.delete_left();
        }
        self.check_open()?;
        let is_repeat = self.groups.contains_key(&log);
        self.handle_request(id, crate::Ask::Join { ticket, name }, now)?;
        if !is_repeat {
            self.fetch_from(log, from, now);
        }
        Ok(())
    }

    /// Sets the part of a log that this node has just begun to join.
    pub(super) fn fetch_from(&mut self, log: LogId, from: FetchFrom, now: Now) {
        let since_ms = match from {
            FetchFrom::Now => Some(now.wall_ms),
            FetchFrom::Since(since_ms) => Some(since_ms),
            _ => None,
        };
        self.store_part(
            log,
            Part {
                from,
                since_ms,
                ..Part::default()
            },
        );
    }

    pub(super) fn part(&self, log: &LogId) -> Part {
        self.groups
            .get(log)
            .map(|group| group.part)
            .unwrap_or_default()
    }

    pub(super) fn store_part(&mut self, log: LogId, part: Part) {
        let row = (part.from != FetchFrom::All).then(|| to_vec(&part));
        if row.is_some() || self.part(&log).from != FetchFrom::All {
            self.logs.put_row(key(PART_ROWS, &log, &[]), row);
            self.use_part(log, part);
        }
    }

    pub(super) fn use_part(&mut self, log: LogId, part: Part) {
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.part = part;
        self.logs.rules().settings(log).wanted_from = match part.start {
            _ if part.only_publishes() => TOP,
            Some(start) if part.skips() => start.bookmark.seq,
            _ => 0,
        };
    }

    /// What to ask a host with the next greeting. A follower's start moves only if its host loses posts, so it asks
    /// again only as often as it compares everything.
    pub(super) fn wanted_part(&mut self, log: &LogId, host: &Did, now: Now) -> Option<Wanted> {
        let (part, retention) = (self.part(log), self.logs.rules().retention(log));
        let follows = self.follows(log, host);
        let search = self.sync(log, host)?.search;
        let is_fresh =
            |answered_ms: u64| now.steady_ms < answered_ms.saturating_add(FULL_COMPARISON_MS);
        let start = part
            .start_at(host)
            .filter(|_| follows || part.listed_below > 0);
        Some(match (start, part.since_ms, part.from) {
            (Some(_), ..) if follows && search.answered_ms.is_some_and(is_fresh) => return None,
            (Some(bookmark), ..) => Wanted::After(bookmark),
            (None, Some(since_ms), _) => Wanted::Recent {
                after: None,
                age_ms: now.wall_ms.saturating_sub(since_ms),
                from: search.resumes_at,
            },
            (None, None, FetchFrom::Last(entries)) => Wanted::Last {
                entries,
                bytes: u64::MAX,
            },
            (None, None, _) => Wanted::Last {
                entries: retention.entries,
                bytes: retention.bytes,
            },
        })
    }

    /// Takes a host's answer to `wanted`. Returns the number from which a log with its own numbers
    /// fetches, unless it skips none or must ask again.
    pub(super) fn take_start(
        &mut self,
        log: LogId,
        host: Did,
        wanted: Wanted,
        located: Located,
        now: Now,
    ) -> Option<u64> {
        let (mut part, follows) = (self.part(&log), self.follows(&log, &host));
        let bookmark = located.start;
        let known = part.start_at(&host);
        part.since_ms
            .get_or_insert(now.wall_ms.saturating_sub(located.age_ms));
        if !follows {
            match wanted {
                Wanted::After(asked) if bookmark.seq < asked.seq || part.listed_below == 0 => {
                    self.search_part_again(log);
                    return None;
                }
                Wanted::After(_) => {}
                _ => {
                    self.sync(&log, &host)?.returns = Returns::default();
                    self.store_part(
                        log,
                        Part {
                            listed_below: 0,
                            ..part
                        },
                    );
                }
            }
            return Some(bookmark.seq);
        }
        if known.is_some_and(|known| bookmark.seq < known.seq) {
            // The host has lost posts, and gives their numbers again.
            self.fail_over(log, host, now);
            return None;
        }
        if bookmark.stored_ms == 0 {
            // The numbers before the host's first post are not missed.
            if known.is_none() {
                let skipped = self.logs.skip_to(log, bookmark.seq);
                self.check(skipped).ok()?;
            }
            self.store_part(
                log,
                Part {
                    is_whole: true,
                    ..part
                },
            );
            return None;
        }
        if known.is_none_or(|known| known.seq != bookmark.seq) {
            part.start = Some(Start { host, bookmark });
            self.store_part(log, part);
        }
        let skipped = self.logs.skip_to(log, bookmark.seq);
        self.check(skipped).ok()?;
        None
    }

    /// The member has another host, or its host has lost posts. The next sync covers the whole part.
    pub(super) fn search_part_again(&mut self, log: LogId) {
        let mut part = self.part(&log);
        if std::mem::take(&mut part.is_whole) {
            part.since_ms.get_or_insert(0);
        }
        self.store_part(
            log,
            Part {
                listed_below: 0,
                ..part
            },
        );
    }

    /// A log with its own numbers has everything of its part that the host had up to `end`.
    pub(super) fn advance_part(&mut self, log: LogId, host: Did, end: Bookmark, listed_below: u64) {
        let part = self.part(&log);
        if part.start_at(&host) != Some(end) || part.listed_below != listed_below {
            let start = Some(Start {
                host,
                bookmark: end,
            });
            self.store_part(
                log,
                Part {
                    start,
                    listed_below,
                    ..part
                },
            );
        }
    }

    pub(super) fn follows(&mut self, log: &LogId, host: &Did) -> bool {
        matches!(self.logs.numbering(log), Ok(Numbering::Of(followed)) if followed == *host)
    }
}

/// `[2, kind, its number, since_ms or null, [host, bookmark] or null, is whole, listed below]`. Version 1 lacks the last.
impl Encode for Part {
    fn encode(&self, writer: &mut Writer) {
        let (kind, number) = match self.from {
            FetchFrom::All => (0, 0),
            FetchFrom::Now => (1, 0),
            FetchFrom::Since(since_ms) => (2, since_ms),
            FetchFrom::Last(posts) => (3, posts),
            FetchFrom::Retained => (4, 0),
            FetchFrom::Nothing => (5, 0),
        };
        let writer = writer.array(7).value(&ROW_VERSION).uint(kind).uint(number);
        writer
            .value(&self.since_ms)
            .value(&self.start)
            .boolean(self.is_whole)
            .uint(self.listed_below);
    }
}

impl<'a> Decode<'a> for Part {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        let is_current = match (reader.array()?, reader.u8()?) {
            (6, 1) => false,
            (7, ROW_VERSION) => true,
            _ => return Err(Reader::invalid(at, "partial log version")),
        };
        let from = match (reader.u8()?, reader.uint()?) {
            (0, _) => FetchFrom::All,
            (1, _) => FetchFrom::Now,
            (2, since_ms) => FetchFrom::Since(since_ms),
            (3, posts) => FetchFrom::Last(posts),
            (4, _) => FetchFrom::Retained,
            (5, _) => FetchFrom::Nothing,
            _ => return Err(Reader::invalid(at, "kind of partial log")),
        };
        Ok(Self {
            from,
            since_ms: reader.value()?,
            start: reader.value()?,
            is_whole: reader.boolean()?,
            listed_below: if is_current { reader.uint()? } else { 0 },
        })
    }
}
