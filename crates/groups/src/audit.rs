//! Finds this node's own posts that a host confirmed and then lost, and that this node has evicted.
//!
//! A sync returns a lost post only while some node still holds it. After a failover, a member therefore asks the hosts
//! about the own posts that it has evicted before its new host confirmed them. Hosts remember their evictions, so they
//! can tell whether they ever had a post. They are trusted to say so.
//!
//! Invariant: a post is reported only if every host on the roster has denied it, one of them was a host at its date,
//! and none was removed since. A silent host denies nothing. A report is
//! withdrawn when a sync finds the post at a host, as after another member has returned it.

use overlane_core::Did;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;
use overlane_logs::envelope_id;
use overlane_logs::group::POST_AGE_MAX_MS;
use overlane_logs::{Access, EnvelopeId, LogId, LogStore, LogsError};

use super::order::GAP_WAIT_MS;
use super::rows::{AUDIT_ROWS, AUDIT_START_ROWS, REFUSED_ROWS, key, ms_row, of_key};
use super::wire::WireMessage;
use super::{Groups, GroupsError, Now, REFUSED_MAX};
use crate::codes::Problem;

/// The most posts in one request.
pub(super) const AUDIT_POSTS_MAX: usize = 64;

/// The least time between audits, and from a failover to the first, in milliseconds. Other members may give the posts
/// back meanwhile.
const AUDIT_EVERY_MS: u64 = GAP_WAIT_MS;

/// A silent host is asked again after at most this many audits were due, which takes about an hour.
const BACKOFF_MAX_AUDITS: u32 = 32;

pub(super) const LOST: &str = Problem::LOST_BY_HOST;

const ROW_VERSION: u8 = 1;

record! {
    /// `[id, written_ms]`: a post that its author has evicted.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct EvictedPost {
        pub(super) id: EnvelopeId [via envelope_id],
        pub(super) written_ms: u64,
    }
}

/// A member's audits of one group.
#[derive(Debug, Default)]
pub(super) struct Audit {
    /// When the next may begin, on the monotonic clock.
    due_ms: u64,
    /// How often one was due since the last that ended.
    attempts: u32,
    running: Option<Round>,
    /// Whether the primary host has confirmed the posts in the log, so that their eviction raises no question.
    pub(super) is_log_confirmed: bool,
    /// Whether the list has changed since it was last read.
    has_questions: bool,
    /// The host that has left a request unanswered for `AUDIT_EVERY_MS`.
    pub(super) silent_host: Option<Did>,
}

impl Audit {
    /// Whether the first attempt waits only for a sync.
    pub(super) fn awaits_sync(&self, now: Now) -> bool {
        self.has_questions && self.attempts == 0 && self.due_ms <= now.steady_ms
    }

    /// Counts an audit that is due, and returns whether to begin it. A silent host is asked ever more rarely.
    fn attempt(&mut self, now: Now) -> bool {
        let is_overdue =
            |round: &&Round| now.steady_ms.saturating_sub(round.asked_ms) >= AUDIT_EVERY_MS;
        if let Some(round) = self.running.as_ref().filter(is_overdue) {
            self.silent_host = round.hosts.last().copied();
        }
        self.attempts = self.attempts.wrapping_add(1);
        self.attempts.is_power_of_two() || self.attempts.is_multiple_of(BACKOFF_MAX_AUDITS)
    }
}

/// The own posts that one host may turn out to have.
#[derive(Debug, Default)]
pub(super) struct Doubts {
    /// Those that were listed or reported when the running sync began.
    posts: Vec<EnvelopeId>,
    /// The reported ones that it was last asked about.
    asked: Vec<EnvelopeId>,
    /// When it may be asked again, on the monotonic clock.
    asks_again_ms: u64,
}

/// Identifies a request by its posts, so that even a late reply is about the right ones.
fn request_about(posts: &[EnvelopeId]) -> u64 {
    let prefixes = posts.iter().filter_map(|id| id.0.first_chunk().copied());
    prefixes.map(u64::from_be_bytes).fold(0, u64::wrapping_add)
}

/// Asks one host after another about the posts that all before it have denied.
#[derive(Debug)]
struct Round {
    /// The revision of the roster that lists the hosts.
    revision: u64,
    /// The hosts that have yet to answer. The last is being asked.
    hosts: Vec<Did>,
    /// Identifies the open request, which is about the first of the `unanswered` posts.
    request: u64,
    /// When that request was sent, on the monotonic clock.
    asked_ms: u64,
    unanswered: Vec<EvictedPost>,
    denied: Vec<EvictedPost>,
}

impl Groups {
    /// Puts an evicted post on the list for the next audit, unless the present host has confirmed it.
    pub(super) fn audit_later(&mut self, log: &LogId, id: &EnvelopeId) {
        if let Some(group) = self
            .groups
            .get_mut(log)
            .filter(|group| !group.audit.is_log_confirmed)
        {
            group.audit.has_questions = true;
            self.logs
                .put_row(key(AUDIT_ROWS, log, &id.0), Some(vec![ROW_VERSION]));
        }
    }

    /// A sync begins. Notes the posts that are listed or reported, because it may find them at the host. It cannot find
    /// those that the host has evicted since, so a sync that the user has requested also asks about the reported ones.
    pub(super) fn note_doubted(
        &mut self,
        log: LogId,
        host: Did,
        is_requested: bool,
        now: Now,
    ) -> Option<()> {
        if self.follows(&log, &host) && !is_requested {
            return None;
        }
        let (listed, reported) = (
            self.posts_in(AUDIT_ROWS, &log)?,
            self.posts_in(REFUSED_ROWS, &log)?,
        );
        let doubts = &mut self.sync(&log, &host)?.doubts;
        doubts.posts = [listed, reported.clone()].concat();
        if is_requested && !reported.is_empty() && doubts.asks_again_ms <= now.steady_ms {
            doubts.asks_again_ms = now.steady_ms.saturating_add(AUDIT_EVERY_MS);
            doubts.asked.clone_from(&reported);
            for ids in reported.chunks(AUDIT_POSTS_MAX) {
                // No floor covers this date, so the host denies every post of which it has no record.
                let posts = ids
                    .iter()
                    .map(|&id| EvictedPost {
                        id,
                        written_ms: u64::MAX,
                    })
                    .collect();
                self.send(
                    host,
                    &WireMessage::Audit {
                        log,
                        request: request_about(ids),
                        posts,
                    },
                );
            }
        }
        Some(())
    }

    fn posts_in(&mut self, kind: u8, log: &LogId) -> Option<Vec<EnvelopeId>> {
        let rows = self.logs.store().rows(&key(kind, log, &[]));
        let rows = self.check(rows.map_err(LogsError::Store)).ok()?;
        let ids = rows
            .iter()
            .filter_map(|(row, _)| of_key(row)?.1.try_into().ok());
        Some(ids.map(overlane_recon::Id).collect())
    }

    /// A sync has settled. Withdraws the questions and reports about the posts that it has found at the host.
    /// `listed` are those that the host has named to a partial member.
    pub(super) fn withdraw_found(
        &mut self,
        log: LogId,
        host: Did,
        listed: &OrderedMap<EnvelopeId, u64>,
    ) -> Option<()> {
        let sync = self.sync(&log, &host)?;
        let has_compared_all = !sync.search.is_partial();
        let mut doubted = std::mem::take(&mut sync.doubts.posts);
        if !listed.is_empty() {
            // The sync itself may have evicted a post, and no later one lists it again.
            let reported = self.posts_in(REFUSED_ROWS, &log)?.into_iter();
            doubted.extend(reported.filter(|id| listed.contains_key(id)));
        }
        for id in doubted {
            if listed.contains_key(&id) || has_compared_all && self.logs.is_only_at(&log, &host, id)
            {
                self.logs.put_row(key(AUDIT_ROWS, &log, &id.0), None);
                self.forget_refused(&log, &id);
                // Its answers are outdated, and the next round must read the list after these deletions.
                let audit = &mut self.groups.get_mut(&log)?.audit;
                (audit.running, audit.attempts, audit.has_questions) = (None, 0, true);
                audit.due_ms = audit.due_ms.max(self.last.steady_ms.saturating_add(1));
            }
        }
        Some(())
    }

    /// At a failover, lists the posts that were evicted on the former host's word.
    pub(super) fn audit_past_evictions(
        &mut self,
        log: &LogId,
        now: Now,
    ) -> Result<(), GroupsError> {
        if let Some(group) = self.groups.get_mut(log) {
            group.audit = Audit {
                due_ms: now.steady_ms.saturating_add(AUDIT_EVERY_MS),
                ..Audit::default()
            };
        }
        let reported: OrderedSet<_> = self.read_refused(log)?.iter().map(|post| post.id).collect();
        for post in self.auditable_posts(log, now)? {
            if !reported.contains(&post.id) {
                self.audit_later(log, &post.id);
            }
        }
        Ok(())
    }

    /// A host was removed. It may have served any earlier post to its readers, and can no longer be asked.
    pub(super) fn audit_only_later_posts(
        &mut self,
        log: &LogId,
        now: Now,
    ) -> Result<(), GroupsError> {
        // Posts are dated ahead of a clock that was set back.
        let evicted = self.logs.evicted_dates(log, &self.did);
        let dates = self
            .check(evicted)?
            .into_iter()
            .map(|(_, written_ms)| written_ms);
        let last_ms = dates.fold(now.wall_ms, u64::max);
        if let Some(group) = self.groups.get_mut(log) {
            group.audit_start_ms = last_ms.saturating_add(1);
            self.logs.put_row(
                key(AUDIT_START_ROWS, log, &[]),
                Some(ms_row(group.audit_start_ms)),
            );
        }
        Ok(())
    }

    /// The newest evicted posts of this node that a current host should have had.
    fn auditable_posts(&mut self, log: &LogId, now: Now) -> Result<Vec<EvictedPost>, GroupsError> {
        let hosted_ms = self.groups.get(log).and_then(|group| {
            let hosts = group.hosts().iter();
            hosts
                .map(|host| group.histories.merged.host_since_ms(host))
                .min()
                .max(Some(group.audit_start_ms))
        });
        let recent_ms = self
            .logs
            .settled_ms(now.wall_ms)
            .saturating_sub(POST_AGE_MAX_MS);
        let since_ms = recent_ms.max(hosted_ms.unwrap_or_default());
        let evicted = self.logs.evicted_dates(log, &self.did);
        let mut posts: Vec<_> = self
            .check(evicted)?
            .into_iter()
            .map(|(id, written_ms)| EvictedPost { id, written_ms })
            .filter(|post| post.written_ms >= since_ms)
            .collect();
        posts.sort_by_key(|post| std::cmp::Reverse(post.written_ms));
        posts.truncate(REFUSED_MAX);
        Ok(posts)
    }

    /// Reads the list, and drops from it the posts that can no longer be audited.
    fn listed_posts(&mut self, log: &LogId, now: Now) -> Result<Vec<EvictedPost>, GroupsError> {
        let rows = self.logs.store().rows(&key(AUDIT_ROWS, log, &[]));
        let mut rows: OrderedMap<_, _> = self
            .check(rows.map_err(LogsError::Store))?
            .into_iter()
            .collect();
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let mut posts = self.auditable_posts(log, now)?;
        posts.retain(|post| rows.remove(&key(AUDIT_ROWS, log, &post.id.0)).is_some());
        for (row, _) in rows {
            self.logs.put_row(row, None);
        }
        Ok(posts)
    }

    /// Begins an audit if one is due. It follows a settled sync, so it never wakes a quiet node.
    pub(super) fn begin_audit(&mut self, log: LogId, primary: Did, now: Now) -> Option<()> {
        if now.steady_ms < self.groups.get(&log)?.audit.due_ms || !self.has_failed_over(&log) {
            return None;
        }
        let unanswered = self.listed_posts(&log, now).ok()?;
        let group = self.groups.get_mut(&log)?;
        let revision = group.revision();
        let running = group.audit.running.as_ref();
        if unanswered.is_empty() || running.is_some_and(|round| round.revision != revision) {
            group.audit = Audit {
                is_log_confirmed: group.audit.is_log_confirmed,
                ..Audit::default()
            };
        }
        group.audit.has_questions = false;
        group.audit.due_ms = now.steady_ms.saturating_add(AUDIT_EVERY_MS);
        if unanswered.is_empty() || !group.audit.attempt(now) {
            return None;
        }
        let mut hosts = group.hosts().to_vec();
        hosts.sort_by_key(|host| *host == primary);
        group.audit.running = Some(Round {
            revision,
            hosts,
            request: now.wall_ms,
            asked_ms: now.steady_ms,
            unanswered,
            denied: Vec::new(),
        });
        self.send_audit(log, now)
    }

    fn send_audit(&mut self, log: LogId, now: Now) -> Option<()> {
        let round = self.groups.get_mut(&log)?.audit.running.as_mut()?;
        round.request = round.request.wrapping_add(1);
        round.asked_ms = now.steady_ms;
        let (host, request) = (*round.hosts.last()?, round.request);
        let posts = round.unanswered.chunks(AUDIT_POSTS_MAX).next()?.to_vec();
        self.send(
            host,
            &WireMessage::Audit {
                log,
                request,
                posts,
            },
        );
        Some(())
    }

    /// Tells an author which of its posts this node has certainly never had.
    pub(super) fn serve_audit(
        &mut self,
        from: Did,
        log: LogId,
        request: u64,
        posts: &[EvictedPost],
    ) {
        if self.access(&log, &from) == Access::None {
            return;
        }
        let mut denied = Vec::new();
        for post in posts {
            let had = self
                .logs
                .may_have_had(&log, &post.id, &from, post.written_ms);
            match self.check(had) {
                Ok(true) => {}
                Ok(false) => denied.push(post.id.0),
                Err(_) => return,
            }
        }
        self.send(
            from,
            &WireMessage::Audited {
                log,
                request,
                denied,
            },
        );
    }

    pub(super) fn handle_audited(
        &mut self,
        from: Did,
        log: LogId,
        request: u64,
        denied: &[[u8; 32]],
        now: Now,
    ) -> Option<()> {
        let group = self.groups.get_mut(&log)?;
        let mut asked = group
            .syncs
            .get(&from)
            .into_iter()
            .flat_map(|sync| sync.doubts.asked.chunks(AUDIT_POSTS_MAX));
        if let Some(reported) = asked.find(|posts| request_about(posts) == request) {
            let mut found = reported.to_vec();
            found.retain(|id| !denied.contains(&id.0));
            for id in found {
                self.forget_refused(&log, &id);
            }
            return Some(());
        }
        let revision = group.revision();
        let round = group.audit.running.as_mut()?;
        if round.hosts.last() != Some(&from)
            || round.request != request
            || round.revision != revision
        {
            return None;
        }
        group.audit.silent_host.take_if(|host| *host == from);
        for post in round
            .unanswered
            .drain(..round.unanswered.len().min(AUDIT_POSTS_MAX))
        {
            match denied.contains(&post.id.0) {
                true => round.denied.push(post),
                false => self.logs.put_row(key(AUDIT_ROWS, &log, &post.id.0), None),
            }
        }
        if round.unanswered.is_empty() {
            round.hosts.pop();
            round.unanswered = std::mem::take(&mut round.denied);
        }
        if !round.hosts.is_empty() && !round.unanswered.is_empty() {
            return self.send_audit(log, now);
        }
        group.audit.attempts = 0;
        group.audit.silent_host = None;
        for post in group.audit.running.take()?.unanswered.iter().rev() {
            self.logs.put_row(key(AUDIT_ROWS, &log, &post.id.0), None);
            self.refuse_post(log, post.id, LOST, now);
        }
        Some(())
    }
}
