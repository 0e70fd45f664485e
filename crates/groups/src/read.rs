//! Reads a group's stored posts.

use overlane_core::group::{GroupId, Post};
use overlane_relay::log::{Entry, LogId, LogStore, LogsError, Numbering};

use super::state::Group;
use super::{Groups, GroupsError, PAGE_MAX, Page, PostView};

/// A page ends once its posts exceed this size.
const PAGE_BYTES: usize = 4 * 1024 * 1024;

impl<S: LogStore> Groups<S> {
    /// Reads posts from number `from` on, decrypting each one whose epoch's key is known.
    pub(super) fn page(
        &mut self,
        group: GroupId,
        from: u64,
        most: usize,
        complete: bool,
    ) -> Result<Page, GroupsError> {
        let log = LogId::group(group);
        let known = self.groups.get(&log);
        let complete_to = known.ok_or(GroupsError::NotKnown { group })?.complete_to;
        let numbering = self.logs.numbering(&log);
        let end = match (complete, self.check(numbering)?) {
            (true, Numbering::Of(_)) => complete_to,
            _ => u64::MAX,
        };
        let most = most.clamp(1, PAGE_MAX);
        let entries = self.logs.store().entries(&log, from, most + 1);
        let entries = entries.map_err(LogsError::Store);
        let mut entries = self.check(entries)?;
        entries.retain(|entry| entry.seq < end);
        let mut posts = Vec::new();
        let mut next = entries.get(most).map(|entry| entry.seq);
        let mut bytes = 0;
        for entry in entries.iter().take(most) {
            if bytes > PAGE_BYTES {
                next = Some(entry.seq);
                break;
            }
            bytes += entry.bytes as usize;
            let envelope = self.logs.store().envelope(&log, entry.seq);
            let envelope = envelope.map_err(LogsError::Store);
            let Some(envelope) = self.check(envelope)? else {
                continue;
            };
            let known = self.groups.get(&log);
            let known = known.ok_or(GroupsError::NotKnown { group })?;
            let post = self.view_post(known, group, entry, &envelope);
            let current = known.roster.as_ref().map_or(0, |it| it.subject().epoch());
            if complete && (post.epoch > current || known.awaits_key(&self.did, post.epoch)) {
                // Its key is in a roster that has yet to arrive.
                next = None;
                break;
            }
            posts.push(post);
        }
        Ok(Page { posts, next })
    }

    fn view_post(&self, known: &Group, group: GroupId, entry: &Entry, bytes: &[u8]) -> PostView {
        let Ok(post) = Post::read(bytes, self.network, group) else {
            return unread(entry);
        };
        let epoch = post.subject().epoch();
        let key = known.keys.get(&epoch);
        PostView {
            written_ms: post.life().issued_ms,
            epoch,
            body: key.and_then(|key| post.open(key).ok()),
            ..unread(entry)
        }
    }
}

/// The view of a post from its log entry alone.
fn unread(entry: &Entry) -> PostView {
    PostView {
        seq: entry.seq,
        id: entry.id,
        author: entry.author,
        written_ms: entry.stored_ms,
        epoch: 0,
        body: None,
    }
}
