//! Lists this node's posts that no host has confirmed, so that their author can show them.

use overlane_core::group::{GroupId, StoredPost};
use overlane_relay::log::{EnvelopeId, LogId, LogStore, LogsError};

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

impl<S: LogStore> Groups<S> {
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
            Some(UnsentPost {
                id: *id,
                written_ms: post.written_ms(),
                body: key.and_then(|key| post.open(self.did, key).ok()),
            })
        };
        Ok(envelopes.iter().filter_map(open).collect())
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
