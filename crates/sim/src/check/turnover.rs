//! Invariants of a group whose members come and go, and whose logs evict.
//!
//! The checker knows when each node was a member, by true time, and what each reader was given.
//!
//! Dates decide who may read a post, so right clocks differ by at most 3 s, and a node with a wrong one does not act.
//! After a restore, a removal that no other node has seen is lost, so the account counts as a member. If an admission
//! is lost before the account has seen it, its readers may pass the posts of that time, but it must open them later.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use overlane_core::Did;
use overlane_logs::EnvelopeId;
use overlane_peer::groups::{CursorPage, GroupCursor, PostView};

use super::readers::ONCE;

pub(crate) const READS: &str = "a member reads the posts of its time";
pub(crate) const NO_PASS: &str = "no reader passes a post whose key comes";
pub(crate) const NO_WAIT: &str = "no reader waits for ever";
pub(crate) const NO_GAIN: &str = "nobody reads another time";
pub(crate) const REPORTED: &str = "every loss is reported";
pub(crate) const NEWEST: &str = "retention keeps the newest";
pub(crate) const ROOM: &str = "posts leave room on the disk";

/// Nodes date posts and admissions by their own clocks, which differ by less than this.
pub(super) const DOUBT_MS: u64 = 5_000;

pub(crate) type Verdict = Result<(), (&'static str, String)>;

#[derive(Debug, Default)]
pub(crate) struct TurnoverChecker {
    /// By their text, which is unique.
    posts: BTreeMap<Vec<u8>, Written>,
    texts: BTreeMap<EnvelopeId, Vec<u8>>,
    accounts: BTreeMap<usize, Account>,
    /// Each epoch with the members of any roster that had it, and how many posts were written before the first such
    /// roster.
    listed: BTreeMap<(u64, usize), usize>,
    /// The owner's epoch, and the highest that any other node has had.
    owners_epoch: u64,
    spread_epoch: u64,
}

#[derive(Debug)]
pub(super) struct Written {
    pub(super) author: usize,
    /// Its place among all posts.
    pub(super) serial: usize,
    /// From the request to its answer.
    pub(super) during_ms: Range<u64>,
    /// The nodes that have had its key, and have not lost their store since.
    holders: BTreeSet<usize>,
}

#[derive(Debug, Default)]
struct Account {
    /// When it was a member for certain, and when it may have been one.
    certain: Periods,
    possible: Periods,
    /// The owner has forgotten its current membership, unless another node knows of it.
    forgotten: Option<Range<u64>>,
    /// The other nodes than the owner that have seen its last admission.
    witnesses: BTreeSet<usize>,
    lost: Option<LostAdmission>,
    is_leaving: bool,
    /// The epoch that its last removal began.
    removed_in: u64,
    readers: Readers,
}

/// A membership that the owner has lost before the account saw it. Its readers cannot know that they should wait for
/// the posts of that time, until a witness and then the account have got a newer roster.
#[derive(Debug)]
struct LostAdmission {
    period: Range<u64>,
    witnesses: BTreeSet<usize>,
    is_merged: bool,
}

/// Spans of time. The last may be open.
#[derive(Debug, Default)]
struct Periods(Vec<Range<u64>>);

/// A node's two readers since its store was last replaced.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// It reads all the time, apart from some pauses.
    pub(crate) eager: Reader,
    /// Its consumer is down until the faults end.
    pub(crate) stalled: Reader,
    /// The posts that the node has stored since both readers began.
    stored: BTreeSet<EnvelopeId>,
    /// How many posts the node has reported as never arrived, by author and time of the report.
    gaps: BTreeMap<(Did, u64), u64>,
    /// The posts that the eager reader got without their text while it was a member.
    passed: BTreeSet<EnvelopeId>,
}

#[derive(Debug, Default)]
pub(crate) struct Reader {
    pub(crate) cursor: GroupCursor,
    pub(crate) read: BTreeSet<EnvelopeId>,
    texts: BTreeSet<Vec<u8>>,
    missed: u64,
}

impl Periods {
    fn is_open(&self) -> bool {
        self.0.last().is_some_and(|last| last.end == u64::MAX)
    }

    fn open(&mut self, from_ms: u64) {
        if !self.is_open() {
            self.0.push(from_ms..u64::MAX);
        }
    }

    fn close(&mut self, to_ms: u64) {
        if let Some(last) = self.0.last_mut() {
            last.end = last.end.min(to_ms);
        }
    }

    fn contain(&self, during_ms: &Range<u64>) -> bool {
        let (from_ms, to_ms) = with_doubt(during_ms);
        let mut periods = self.0.iter();
        periods.any(|period| period.start <= from_ms && to_ms <= period.end)
    }

    fn touch(&self, during_ms: &Range<u64>) -> bool {
        let (from_ms, to_ms) = with_doubt(during_ms);
        let mut periods = self.0.iter();
        periods.any(|period| period.start <= to_ms && from_ms <= period.end)
    }
}

fn with_doubt(during_ms: &Range<u64>) -> (u64, u64) {
    let to_ms = during_ms.end.saturating_add(DOUBT_MS);
    (during_ms.start.saturating_sub(DOUBT_MS), to_ms)
}

impl Reader {
    fn take(&mut self, page: &CursorPage) -> Verdict {
        self.cursor = page.cursor.clone();
        self.missed += page.missed;
        for post in &page.posts {
            let is_doubled = post
                .body
                .as_ref()
                .is_some_and(|text| !self.texts.insert(text.clone()));
            if !self.read.insert(post.id) || is_doubled {
                return Err((ONCE, format!("a reader gets post {} twice", post.id)));
            }
        }
        Ok(())
    }
}

/// Membership.
impl TurnoverChecker {
    fn account(&mut self, node: usize) -> &mut Account {
        self.accounts.entry(node).or_default()
    }

    /// The owner is asked to invite a node that it does not list.
    pub(crate) fn inviting(&mut self, node: usize, now_ms: u64) {
        let account = self.account(node);
        account.possible.open(now_ms);
        account.forgotten = None;
        account.witnesses.clear();
    }

    pub(crate) fn invited(&mut self, node: usize, now_ms: u64) {
        self.account(node).certain.open(now_ms);
    }

    pub(crate) fn removing(&mut self, node: usize, now_ms: u64) {
        let account = self.account(node);
        account.certain.close(now_ms);
        account.is_leaving = true;
    }

    /// Whether the owner was asked to remove a node that may still be a member.
    pub(crate) fn is_leaving(&mut self, node: usize) -> bool {
        self.account(node).is_leaving
    }

    pub(crate) fn removed(&mut self, node: usize, now_ms: u64) {
        let epoch = self.owners_epoch;
        let account = self.account(node);
        account.removed_in = epoch;
        account.possible.close(now_ms);
        account.is_leaving = false;
    }

    /// A roster of this epoch has listed these members.
    pub(crate) fn lists(&mut self, epoch: u64, members: &BTreeSet<usize>) {
        for node in members {
            self.listed
                .entry((epoch, *node))
                .or_insert(self.posts.len());
        }
    }

    /// A node has a roster. The owner's may bring back a membership that a restore had ended, or an account whose
    /// removal it has lost.
    pub(crate) fn roster(&mut self, is_owners: bool, epoch: u64, members: &BTreeSet<usize>) {
        self.lists(epoch, members);
        match is_owners {
            true => self.owners_epoch = epoch,
            false => self.spread_epoch = self.spread_epoch.max(epoch),
        }
        for node in members.iter().filter(|_| is_owners) {
            let account = self.account(*node);
            if let Some(last) = account.possible.0.last_mut() {
                last.end = u64::MAX;
            }
            if let Some(forgotten) = account.forgotten.take() {
                account.certain.open(forgotten.start);
            }
        }
    }

    /// A node other than the owner has got a new roster.
    pub(crate) fn witnessed(&mut self, node: usize, members: &BTreeSet<usize>) {
        for (member, account) in &mut self.accounts {
            account
                .witnesses
                .extend(members.contains(member).then_some(node));
            account.lost.take_if(|lost| {
                lost.is_merged |= lost.witnesses.contains(&node);
                lost.is_merged && *member == node
            });
        }
    }

    /// The owner goes back to a backup that lists `members`.
    pub(crate) fn restored(&mut self, backup_ms: u64, members: &BTreeSet<usize>, now_ms: u64) {
        for (node, account) in &mut self.accounts {
            let last = account.certain.0.last().cloned();
            if let Some(last) = last.as_ref().filter(|last| last.start > backup_ms)
                && !account.witnesses.contains(node)
            {
                account.lost = Some(LostAdmission {
                    period: last.start..last.end.min(now_ms),
                    witnesses: account.witnesses.clone(),
                    is_merged: false,
                });
            }
            if account.certain.is_open() && last.as_ref().is_some_and(|last| last.start > backup_ms)
            {
                account.certain.close(now_ms);
                account.forgotten = last.filter(|_| !members.contains(node));
            }
            // No other node has seen its removal, so it is lost for good, while its admission may not be.
            if account.removed_in > self.spread_epoch
                && let Some(last) = account.possible.0.last_mut()
                && last.end > backup_ms
            {
                last.end = u64::MAX;
            }
            if members.contains(node) {
                // If its removal is lost, it has been a member ever since.
                account.possible.0.push(backup_ms..u64::MAX);
            }
        }
    }

    /// A node has lost its store, or gone back to an earlier one. Its readers begin again.
    pub(crate) fn replaced(&mut self, node: usize) {
        self.account(node).readers = Readers::default();
        for post in self.posts.values_mut() {
            post.holders.remove(&node);
        }
    }
}

/// Posts and readers.
impl TurnoverChecker {
    pub(crate) fn readers(&mut self, node: usize) -> &mut Readers {
        &mut self.account(node).readers
    }

    /// Returns the text of a new post.
    pub(crate) fn write(&mut self, author: usize, now_ms: u64) -> Vec<u8> {
        let serial = self.posts.len();
        let text = format!("post {serial}").into_bytes();
        let post = Written {
            author,
            serial,
            during_ms: now_ms..u64::MAX,
            holders: BTreeSet::new(),
        };
        self.posts.insert(text.clone(), post);
        text
    }

    pub(crate) fn posted(&mut self, text: &[u8], id: EnvelopeId, now_ms: u64) {
        if let Some(post) = self.posts.get_mut(text) {
            post.during_ms.end = now_ms;
            post.holders.insert(post.author);
            self.texts.insert(id, text.to_vec());
        }
    }

    pub(crate) fn stored(&mut self, node: usize, id: EnvelopeId) {
        let readers = self.readers(node);
        if readers.eager.cursor.number() > 0 {
            readers.stored.insert(id);
        }
    }

    /// A node has reported that no host took its post.
    pub(crate) fn refused(&mut self, node: usize, id: &EnvelopeId) {
        self.readers(node).stored.remove(id);
    }

    pub(crate) fn gap(&mut self, node: usize, author: Did, skipped_ms: u64, missing: u64) {
        self.readers(node)
            .gaps
            .insert((author, skipped_ms), missing);
    }

    pub(crate) fn read_eagerly(&mut self, node: usize, page: &CursorPage) -> Verdict {
        let lost = self
            .account(node)
            .lost
            .as_ref()
            .map(|lost| lost.period.clone());
        let is_unknowable = |id: &EnvelopeId| {
            let written = self.post(id).zip(lost.as_ref());
            written.is_some_and(|(post, lost)| lost.contains(&post.during_ms.start))
        };
        let locked = page.posts.iter().filter(|post| post.body.is_none());
        let passed: Vec<_> = locked
            .map(|post| post.id)
            .filter(|id| !is_unknowable(id))
            .collect();
        let account = self.account(node);
        if account.certain.is_open() {
            account.readers.passed.extend(passed);
        }
        account.readers.eager.take(page)?;
        page.posts.iter().try_for_each(|post| self.saw(node, post))
    }

    pub(crate) fn read_late(&mut self, node: usize, page: &CursorPage) -> Verdict {
        self.readers(node).stalled.take(page)?;
        page.posts.iter().try_for_each(|post| self.saw(node, post))
    }

    /// Any reader of a node has got a post.
    pub(crate) fn saw(&mut self, node: usize, view: &PostView) -> Verdict {
        let Some((text, post)) =
            (view.body.as_ref()).and_then(|text| Some((text, self.posts.get_mut(text)?)))
        else {
            return Ok(());
        };
        post.holders.insert(node);
        self.texts.entry(view.id).or_insert_with(|| text.clone());
        let (account, serial) = (self.accounts.entry(node).or_default(), post.serial);
        // An absent member has only the keys from before, which an offline author uses.
        let listed_at = self.listed.get(&(view.epoch, node));
        let has_key = listed_at.is_some_and(|listed_at| *listed_at <= serial);
        if !has_key && !account.possible.touch(&post.during_ms) {
            return Err((
                NO_GAIN,
                format!("node {node} reads post {serial}, but was no member then"),
            ));
        }
        if account.readers.passed.remove(&view.id) && account.certain.contain(&post.during_ms) {
            return Err((
                NO_PASS,
                format!("node {node} opens post {serial}, which its reader has passed"),
            ));
        }
        Ok(())
    }

    /// A stalled reader's node reports `missed` posts now, and has evicted `evicted` of those that the eager one got.
    pub(crate) fn reports_at_once(node: usize, missed: u64, evicted: u64) -> Verdict {
        match missed >= evicted {
            true => Ok(()),
            false => Err((
                REPORTED,
                format!(
                    "node {node} has evicted {evicted} posts of a stalled reader, and reports {missed}"
                ),
            )),
        }
    }

    /// Both readers of a node have reached the end of its log.
    pub(crate) fn accounts_for_all(&mut self, node: usize) -> Verdict {
        let readers = self.readers(node);
        let gaps: u64 = readers.gaps.values().sum();
        for reader in [&readers.eager, &readers.stalled] {
            let lost = readers.stored.difference(&reader.read).count() as u64;
            if lost > reader.missed + gaps {
                let missed = reader.missed;
                return Err((
                    REPORTED,
                    format!(
                        "a reader of node {node} has lost {lost} posts, and was told of {missed} and {gaps} in gaps"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// A member has read its whole log, and can reach the members in `reachable`.
    pub(crate) fn opens_its_posts(
        &self,
        node: usize,
        log: &[PostView],
        reachable: &BTreeSet<usize>,
    ) -> Verdict {
        let locked = log.iter().filter(|view| view.body.is_none());
        let is_due = |post: &&Written| {
            let account = self.accounts.get(&node);
            account.is_some_and(|account| account.certain.contain(&post.during_ms))
                && !post.holders.is_disjoint(reachable)
        };
        match locked.filter_map(|view| self.post(&view.id)).find(is_due) {
            Some(Written {
                serial, holders, ..
            }) => Err((
                READS,
                format!("node {node} cannot open post {serial}, whose key nodes {holders:?} have"),
            )),
            None => Ok(()),
        }
    }

    /// A node holds `log`. It must not have evicted a later post of the same author than any of those.
    pub(crate) fn keeps_the_newest(
        &self,
        node: usize,
        log: &[PostView],
        had: &BTreeSet<EnvelopeId>,
    ) -> Verdict {
        let held: BTreeSet<_> = log.iter().map(|view| view.id).collect();
        let mut newest_evicted = BTreeMap::new();
        for post in had.difference(&held).filter_map(|id| self.post(id)) {
            let newest = newest_evicted.entry(post.author).or_insert(post.serial);
            *newest = post.serial.max(*newest);
        }
        for post in held.iter().filter_map(|id| self.post(id)) {
            if let Some(evicted) = newest_evicted
                .get(&post.author)
                .filter(|evicted| **evicted > post.serial)
            {
                let (kept, author) = (post.serial, post.author);
                return Err((
                    NEWEST,
                    format!(
                        "node {node} keeps post {kept} of node {author}, and has evicted its post {evicted}"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Whether a node's eager reader has the text of a post that `author` wrote after `since_ms`.
    pub(crate) fn has_heard(&self, node: usize, author: usize, since_ms: u64) -> bool {
        let texts = self
            .accounts
            .get(&node)
            .map(|account| &account.readers.eager.texts);
        let mut posts = texts
            .into_iter()
            .flatten()
            .filter_map(|text| self.posts.get(text));
        posts.any(|post| post.author == author && post.during_ms.start >= since_ms)
    }

    pub(super) fn post(&self, id: &EnvelopeId) -> Option<&Written> {
        self.posts.get(self.texts.get(id)?)
    }
}
