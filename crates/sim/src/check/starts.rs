//! Invariants of the readers that start at `now` and at `last`, and of the posts that hosts regain.

use std::collections::{BTreeMap, BTreeSet};

use overlane_logs::EnvelopeId;
use overlane_peer::groups::{CursorPage, GroupCursor};

use super::turnover::{DOUBT_MS, TurnoverChecker, Verdict};

const LATEST: &str = "the latest value never goes back";
const FROM_NOW: &str = "a reader from now gets only and all new posts";
const REGAINS: &str = "a host regains its members' posts";
const COUNTED: &str = "every post is read or counted as missed";

pub(crate) type Posts = BTreeSet<EnvelopeId>;

/// A node's reader from `now` and its reader from `last`.
#[derive(Debug)]
pub(crate) struct StartReaders {
    node: usize,
    began_ms: u64,
    /// The posts that the node or its hosts had before the start.
    history: Posts,
    /// The posts that were on any host or on this node by then.
    spread: Posts,
    pub(crate) from_now: Reader,
    pub(crate) from_last: Reader,
    /// The serial of each author's last post that `from_last` has got.
    values: BTreeMap<usize, usize>,
}

#[derive(Debug, Default)]
pub(crate) struct Reader {
    pub(crate) cursor: GroupCursor,
    read: Posts,
    missed: u64,
}

/// The posts of a node at the end of a run.
#[derive(Debug, Default)]
pub(crate) struct Holdings {
    pub(crate) node: usize,
    pub(crate) stored: Posts,
    /// With those that it has evicted.
    pub(crate) had: Posts,
}

impl Reader {
    fn take(&mut self, page: &CursorPage) {
        self.cursor = page.cursor.clone();
        self.missed += page.missed;
        self.read.extend(page.posts.iter().map(|post| post.id));
    }
}

impl TurnoverChecker {
    /// The serial of each author's newest post among these.
    fn newest<'a>(
        &self,
        posts: impl IntoIterator<Item = &'a EnvelopeId>,
    ) -> BTreeMap<usize, usize> {
        let posts = posts.into_iter().filter_map(|id| self.post(id));
        BTreeSet::from_iter(posts.map(|post| (post.author, post.serial)))
            .into_iter()
            .collect()
    }

    /// A host must have had every post of its member, unless it has evicted a later one of that author.
    pub(crate) fn has_regained(&self, member: &Holdings, host: &Holdings) -> Verdict {
        let evicted = self.newest(host.had.difference(&host.stored));
        let mut lacked = member
            .stored
            .difference(&host.had)
            .filter_map(|id| self.post(id));
        match lacked.find(|post| evicted.get(&post.author) < Some(&post.serial)) {
            Some(post) => Err((
                REGAINS,
                format!(
                    "node {} lacks post {}, which node {} has",
                    host.node, post.serial, member.node
                ),
            )),
            None => Ok(()),
        }
    }
}

impl StartReaders {
    pub(crate) fn new(node: usize, began_ms: u64, history: Posts, spread: Posts) -> Self {
        let reader = |cursor| Reader {
            cursor,
            ..Reader::default()
        };
        Self {
            node,
            began_ms,
            history,
            spread,
            from_now: reader(GroupCursor::now()),
            from_last: reader(GroupCursor::latest()),
            values: BTreeMap::new(),
        }
    }

    pub(crate) fn read_from_now(&mut self, page: &CursorPage) -> Verdict {
        self.from_now.take(page);
        match page
            .posts
            .iter()
            .find(|post| self.history.contains(&post.id))
        {
            Some(post) => Err((
                FROM_NOW,
                format!("node {} reads the earlier post {}", self.node, post.id),
            )),
            None => Ok(()),
        }
    }

    pub(crate) fn read_from_last(
        &mut self,
        page: &CursorPage,
        checker: &TurnoverChecker,
    ) -> Verdict {
        self.from_last.take(page);
        for post in page.posts.iter().filter_map(|post| checker.post(&post.id)) {
            if let Some(before) = self
                .values
                .insert(post.author, post.serial)
                .filter(|before| *before >= post.serial)
            {
                return Err((
                    LATEST,
                    format!(
                        "node {} reads post {} after post {before}",
                        self.node, post.serial
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Both readers have reached the end of their node's log.
    pub(crate) fn have_read_all(
        &self,
        own: &Holdings,
        host: &Holdings,
        checker: &TurnoverChecker,
    ) -> Verdict {
        let (node, spread) = (self.node, checker.newest(&self.spread));
        for (author, serial) in checker.newest(&own.stored) {
            if self.values.get(&author) < Some(&serial) {
                return Err((LATEST, format!("node {node} does not end on post {serial}")));
            }
        }
        let (mut lost_from_now, mut lost_from_last) = (Vec::new(), Vec::new());
        for id in own.had.union(&host.had) {
            let Some(post) = checker
                .post(id)
                .filter(|post| spread.get(&post.author) < Some(&post.serial))
            else {
                continue;
            };
            if !self.from_now.read.contains(id) {
                if own.stored.contains(id) || host.stored.contains(id) && !own.had.contains(id) {
                    return Err((
                        FROM_NOW,
                        format!("node {node} does not read post {}", post.serial),
                    ));
                }
                lost_from_now.push(post.serial);
            }
            if !self.from_last.read.contains(id) && post.during_ms.start > self.began_ms + DOUBT_MS
            {
                lost_from_last.push(post.serial);
            }
        }
        for (lost, Reader { missed, .. }) in [
            (lost_from_now, &self.from_now),
            (lost_from_last, &self.from_last),
        ] {
            if lost.len() as u64 > *missed {
                return Err((
                    COUNTED,
                    format!(
                        "a reader of node {node} has lost the posts {lost:?}, and counts {missed}"
                    ),
                ));
            }
        }
        Ok(())
    }
}
