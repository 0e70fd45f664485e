//! Lists this node's posts that no host has confirmed, so that their author can show them.

use overlane_core::group::{GroupId, StoredPost};
use overlane_logs::{EnvelopeId, LogId, LogStore, LogsError};

use super::{Groups, GroupsError, Now, PAGE_MAX};

/// A post of this node's that waits for a host.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnsentPost {
    /// The id that posting it returned.
    pub id: EnvelopeId,
    /// When it was written, in Unix milliseconds.
    pub written_ms: u64,
    /// The body; `None` if this node no longer has the key.
    pub body: Option<Vec<u8>>,
}

impl UnsentPost {
    /// The body, if this node can read it and it is UTF-8.
    pub fn text(&self) -> Option<&str> {
        str::from_utf8(self.body.as_deref()?).ok()
    }

    /// Decodes the body as JSON.
    ///
    /// # Errors
    /// This node cannot read the body, or it is not the JSON of a `T`.
    pub fn json<'a, T: serde::Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        let missing = || serde::de::Error::custom("this node has no key for the post");
        serde_json::from_slice(self.body.as_deref().ok_or_else(missing)?)
    }
}

impl Groups {
    /// The posts that [`GroupView::waiting`](super::GroupView::waiting) counts, oldest first. After a failover, readers
    /// get them too.
    ///
    /// # Errors
    /// The group is unknown, or the store fails.
    pub fn unsent_posts(
        &mut self,
        group: GroupId,
        now: Now,
    ) -> Result<Vec<UnsentPost>, GroupsError> {
        self.unsent_posts_after(group, None, usize::MAX, now)
    }

    /// Up to `most` of the [`unsent_posts`](Self::unsent_posts) that follow the post `after`. Hosts confirm the oldest
    /// posts first, so the list starts at its beginning once that post has left it.
    ///
    /// # Errors
    /// The group is unknown, or the store fails.
    #[doc(hidden)]
    pub fn unsent_posts_after(
        &mut self,
        group: GroupId,
        after: Option<EnvelopeId>,
        most: usize,
        now: Now,
    ) -> Result<Vec<UnsentPost>, GroupsError> {
        self.note(now);
        self.commit(now);
        let (log, unknown) = (LogId::group(group), GroupsError::NotKnown { group });
        let from = self.groups.get(&log).ok_or(unknown.clone())?.complete_to;
        let mut envelopes = self.unconfirmed_envelopes(&log, from)?;
        let waiting = self.logs.waiting_envelopes(&log);
        envelopes.extend(self.check(waiting)?);
        let keys = &self.groups.get(&log).ok_or(unknown)?.keyring;
        let open = |(id, envelope): &(EnvelopeId, Vec<u8>)| {
            let post = StoredPost::read(envelope).ok()?;
            let key = keys.key(post.epoch());
            let mut body = key.and_then(|key| post.open(self.did, key).ok());
            if post.key_version().is_some() {
                body = body.map(super::tables::as_json);
            }
            Some(UnsentPost {
                id: *id,
                written_ms: post.written_ms(),
                body,
            })
        };
        let position = envelopes.iter().position(|(id, _)| Some(*id) == after);
        let later = envelopes.iter().skip(position.map_or(0, |at| at + 1));
        Ok(later.filter_map(open).take(most).collect())
    }

    /// The own posts that are in the log instead of its outbox, because this member numbers for itself.
    fn unconfirmed_envelopes(
        &mut self,
        log: &LogId,
        mut from: u64,
    ) -> Result<Vec<(EnvelopeId, Vec<u8>)>, GroupsError> {
        let (own, mut envelopes) = (self.own(), Vec::new());
        while self.is_unconfirmed(log, from) {
            let entries = self.logs.store().entries(log, from, PAGE_MAX);
            let entries = self.check(entries.map_err(LogsError::Store))?;
            let Some(last) = entries.last() else { break };
            from = last.seq.saturating_add(1);
            for entry in entries {
                if (entry.author, entry.slot) == (own.account, own.slot) {
                    let envelope = self.logs.store().envelope(log, entry.seq);
                    let envelope = self.check(envelope.map_err(LogsError::Store))?;
                    envelopes.extend(envelope.map(|envelope| (entry.id, envelope)));
                }
            }
        }
        Ok(envelopes)
    }
}
