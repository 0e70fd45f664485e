//! Reads a group's stored posts, in the order that [`order`](super::order) has given them.

use overlane_core::group::{GroupError, GroupId, StoredPost};
use overlane_logs::{Entry, LogId, LogStore, LogsError};

use super::order::Run;
use super::state::Group;
use super::{EVERY_MS, GAP_WAIT_MAX_MS, Groups, GroupsError, Now, PAGE_MAX, Page, PostView};

/// A page ends once its posts exceed this size.
const PAGE_BYTES: usize = 4 * 1024 * 1024;

/// A page, and the nonce of each of its posts.
pub(super) struct StoredPage {
    pub(super) page: Page,
    pub(super) nonces: Vec<Option<[u8; 24]>>,
}

impl Groups {
    /// Reads posts from number `from` on, decrypting each one whose epoch's key is known. With
    /// `complete`, it stops at a hole, and at a post whose key may still arrive.
    pub(super) fn page(
        &mut self,
        group: GroupId,
        from: u64,
        most: usize,
        complete: bool,
        now: Now,
    ) -> Result<StoredPage, GroupsError> {
        let (log, most) = (LogId::group(group), most.clamp(1, PAGE_MAX));
        if let Some(known) = self.groups.get_mut(&log) {
            known.order.note_reader(from, now.wall_ms);
        }
        let order = &self
            .number_up_to(group, from.saturating_add(most as u64), now)?
            .order;
        let unnumbered = order.is_behind().then(|| order.end().max(from));
        let mut entries = self.numbered_entries(&log, from, most + 1)?;
        if !complete && unnumbered.is_none() && entries.len() <= most {
            entries.extend(self.expected_entries(&log, from, most + 1 - entries.len())?);
        }
        let mut next = entries.get(most).map(|(number, _)| *number).or(unnumbered);
        let mut posts = Vec::with_capacity(entries.len());
        let mut nonces = Vec::with_capacity(entries.len());
        let (mut bytes, mut has_stopped) = (0, false);
        for (number, entry) in entries.iter().take(most) {
            if bytes > PAGE_BYTES {
                next = Some(*number);
                break;
            }
            bytes += entry.bytes as usize;
            let envelope = self.logs.store().envelope(&log, entry.seq);
            let Some(envelope) = self.check(envelope.map_err(LogsError::Store))? else {
                continue;
            };
            let stored = StoredPost::read(&envelope).ok();
            let post = self.view_post(&log, *number, entry, stored)?;
            // The rest of the page is still examined, so that one request asks for all its keys.
            let is_awaited = stored
                .filter(|_| post.body.is_none())
                .is_some_and(|stored| self.awaits_key(&log, entry, &stored, now));
            has_stopped |= complete && is_awaited;
            if !has_stopped {
                posts.push(post);
                nonces.push(stored.map(|stored| *stored.nonce()));
            }
        }
        if let Some(known) = self.groups.get_mut(&log).filter(|_| has_stopped) {
            known.keyring.search.note_waiting(now);
            next = None;
        }
        let page = Page {
            posts,
            next,
            // The driver knows whether the node has synced.
            is_current: !has_stopped && self.check_standing(group).is_ok(),
        };
        Ok(StoredPage { page, nonces })
    }

    /// Finishes the numbering of stored posts, as far as number `to`.
    pub(super) fn number_up_to(
        &mut self,
        group: GroupId,
        to: u64,
        now: Now,
    ) -> Result<&Group, GroupsError> {
        let log = LogId::group(group);
        if self.is_table(&log) {
            return Err(GroupError::IsTable.into());
        }
        let is_due = |known: &Group| known.order.is_behind() && known.order.end() <= to;
        while self.failure.is_none() && self.groups.get(&log).is_some_and(is_due) {
            self.commit(now);
        }
        if let Some(cause) = self.failure.clone() {
            return Err(GroupsError::StoreFailed { cause });
        }
        self.groups.get(&log).ok_or(GroupsError::NotKnown { group })
    }

    /// Up to `most` stored posts from number `from` on, each with its number.
    pub(super) fn numbered_entries(
        &mut self,
        log: &LogId,
        mut from: u64,
        most: usize,
    ) -> Result<Vec<(u64, Entry)>, GroupsError> {
        let mut found = Vec::new();
        while found.len() < most {
            let runs = self.runs_from(log, from)?;
            let Some(end) = runs.last().map(Run::end) else {
                break;
            };
            from = end;
            for run in runs {
                if found.len() < most {
                    found.extend(self.entries_of(log, run, most - found.len())?);
                }
            }
        }
        Ok(found)
    }

    /// Like [`numbered_entries`](Self::numbered_entries), for the posts of a sync that has not
    /// completed. Each has the number that it is expected to get.
    fn expected_entries(
        &mut self,
        log: &LogId,
        from: u64,
        most: usize,
    ) -> Result<Vec<(u64, Entry)>, GroupsError> {
        let run = self
            .groups
            .get(log)
            .and_then(|known| known.order.unscanned().starting_at(from));
        run.map_or(Ok(Vec::new()), |run| self.entries_of(log, run, most))
    }

    fn entries_of(
        &mut self,
        log: &LogId,
        run: Run,
        most: usize,
    ) -> Result<Vec<(u64, Entry)>, GroupsError> {
        let most = usize::try_from(run.len).unwrap_or(most).min(most);
        let entries = self.logs.store().entries(log, run.seq, most);
        let entries = self.check(entries.map_err(LogsError::Store))?.into_iter();
        Ok(entries
            .filter_map(|entry| Some((run.number_of(entry.seq)?, entry)))
            .collect())
    }

    /// Whether the key of a post that does not open may still come.
    fn awaits_key(&mut self, log: &LogId, entry: &Entry, post: &StoredPost<'_>, now: Now) -> bool {
        let age_ms = self.age_ms(entry, now);
        self.search_key(log, entry, post, now)
            || age_ms < GAP_WAIT_MAX_MS
                && (self.groups.get(log))
                    .is_some_and(|known| self.awaits_roster(known, post.epoch(), age_ms, now))
    }

    /// Whether an epoch's key is in a roster that has yet to arrive. An author can name any epoch, so
    /// the wait for a later one ends once a sync has not brought it.
    fn awaits_roster(&self, known: &Group, epoch: u64, age_ms: u64, now: Now) -> bool {
        let current = known
            .roster
            .as_ref()
            .map_or(0, |roster| roster.subject().epoch());
        if epoch <= current {
            return known.awaits_key(&self.did, epoch);
        }
        let due_ms = now.wall_ms.saturating_sub(age_ms).saturating_add(EVERY_MS);
        let synced_ms = match known.syncs.is_empty() {
            true => Some(now.wall_ms),
            false => known
                .syncs
                .values()
                .filter_map(|sync| sync.settled_ms)
                .max(),
        };
        synced_ms.is_none_or(|synced_ms| synced_ms < due_ms)
    }

    /// Decrypts a stored post. Its signatures were verified when it arrived.
    fn view_post(
        &mut self,
        log: &LogId,
        number: u64,
        entry: &Entry,
        post: Option<StoredPost<'_>>,
    ) -> Result<PostView, GroupsError> {
        Ok(PostView {
            seq: number,
            id: entry.id,
            author: entry.author,
            written_ms: post.map_or(entry.stored_ms, |post| post.written_ms()),
            epoch: post.map_or(0, |post| post.epoch()),
            body: post.map_or(Ok(None), |post| self.open_post(log, entry, &post))?,
        })
    }
}
