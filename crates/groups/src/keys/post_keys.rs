//! Gives a member the keys of single posts whose epoch's key it cannot get.
//!
//! A post that was written offline has the key of an epoch that may have ended before the reader joined. An owner that
//! went back in time may have given two keys to one epoch, or lost a roster. Any node that can open such a post
//! therefore gives out the post's own key. The post itself never changes, so it cannot be doubled.
//!
//! Invariant: a key is given only to a current member that was also one at the post's date, and opens only that post.

use overlane_core::Did;
use overlane_core::group::{GroupId, GroupKey, POST_MAX_BYTES, Post, StoredPost};
use overlane_core::identity::CLOCK_SLACK_MS;
use overlane_core::seal::SealingKey;
use overlane_core::wire::cbor::{from_slice, record};
use overlane_logs::{Access, Entry, EnvelopeId, LogId, LogStore, LogsError, address};
use overlane_recon::Id;
use zeroize::Zeroizing;

use super::shared_keys::{SECRET_EPOCH, mask};
use crate::rows::{POST_KEY_ROWS, key, of_key};
use crate::state::Group;
use crate::wire::WireMessage;
use crate::{Effect, GroupEvent, Groups, GroupsError, Now};

/// The most posts in one request for their keys.
pub(crate) const POST_KEYS_MAX: usize = 256;

/// The most bytes of those posts, so that they fit one message for a node that lacks them.
pub(crate) const POST_KEYS_MAX_BYTES: usize = POST_MAX_BYTES;

/// A post that a member wants the key of.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AskedPost<'a> {
    Named(&'a [u8; 32]),
    /// The whole post, for a node that may have evicted it.
    Shown(&'a [u8]),
}

const ROW_VERSION: u8 = 1;

record! {
    /// `[post, key]`, where the key is encrypted under the secret of its message.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct MaskedPostKey {
        id: [u8; 32],
        key: [u8; 32],
    }
}

impl Group {
    /// A post is no newer than its arrival here, whatever its author's clock showed.
    fn may_read(&self, account: &Did, post: &StoredPost<'_>, age_ms: u64, now: Now) -> bool {
        let arrived_ms = now.wall_ms.saturating_sub(age_ms);
        let latest_ms = arrived_ms.saturating_add(CLOCK_SLACK_MS);
        self.has(account) && self.was_member_at(account, post.written_ms().min(latest_ms), now)
    }

    /// The key must open the post. A member could otherwise get an older post's key by signing a new one with its nonce.
    fn derive_key(&self, author: Did, post: &StoredPost<'_>) -> Option<Zeroizing<[u8; 32]>> {
        let mut keys = self
            .keyring
            .keys_of(post.epoch())
            .map(|key| post.own_key(key));
        keys.find(|key| post.open_alone(author, key).is_ok())
    }
}

impl Groups {
    /// Decrypts a stored post, with its epoch's key or its own.
    pub(crate) fn open_post(
        &mut self,
        log: &LogId,
        entry: &Entry,
        post: &StoredPost<'_>,
    ) -> Result<Option<Vec<u8>>, GroupsError> {
        let group = self.groups.get(log);
        let open = |key| post.open(entry.author, key).ok();
        if let Some(body) =
            group.and_then(|group| group.keyring.keys_of(post.epoch()).find_map(open))
        {
            return Ok(Some(body));
        }
        let key = self.stored_post_key(log, &entry.id)?;
        Ok(key.and_then(|key| post.open_alone(entry.author, &key).ok()))
    }

    /// Answers a member's request. It gets no reply if this node has no key for it.
    pub(crate) fn serve_post_keys<'a>(
        &mut self,
        from: Did,
        log: LogId,
        to: [u8; 32],
        posts: impl Iterator<Item = AskedPost<'a>>,
        now: Now,
    ) -> Result<(), GroupsError> {
        if self.access(&log, &from) == Access::None {
            self.reject_stranger(from, log);
            return Ok(());
        }
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for asked in posts {
            if bytes > POST_KEYS_MAX_BYTES {
                break;
            }
            let id = match asked {
                AskedPost::Named(id) => Id(*id),
                AskedPost::Shown(envelope) => address(envelope),
            };
            let key = match (self.stored_post(&log, &id)?, asked) {
                (Some((entry, envelope)), _) => {
                    bytes += envelope.len();
                    self.key_of_stored(&from, &log, &entry, &envelope, now)?
                }
                (None, AskedPost::Shown(envelope)) => self.key_of_shown(&from, &log, envelope, now),
                (None, AskedPost::Named(_)) => None,
            };
            keys.extend(key.map(|key| (id.0, key)));
        }
        if keys.is_empty() {
            return Ok(());
        }
        let secret = GroupKey::new(SECRET_EPOCH, self.draw());
        let keys = keys.into_iter().map(|(id, key)| MaskedPostKey {
            id,
            key: *mask(&secret.to_secret(), &id, &key),
        });
        let to = SealingKey::from_bytes(to);
        let reply = WireMessage::PostKeys {
            log,
            secret: &secret.wrap(GroupId(log.0), from, &to, self.draw())?,
            keys: keys.collect(),
        };
        self.send(from, &reply);
        Ok(())
    }

    /// The key of a stored post, if this node has it and the account may read the post.
    fn key_of_stored(
        &mut self,
        account: &Did,
        log: &LogId,
        entry: &Entry,
        envelope: &[u8],
        now: Now,
    ) -> Result<Option<Zeroizing<[u8; 32]>>, GroupsError> {
        let age_ms = self.age_ms(entry, now);
        let Some((group, post)) = self.groups.get(log).zip(StoredPost::read(envelope).ok()) else {
            return Ok(None);
        };
        if !group.may_read(account, &post, age_ms, now) {
            return Ok(None);
        }
        match group.derive_key(entry.author, &post) {
            Some(key) => Ok(Some(key)),
            None => self.stored_post_key(log, &entry.id),
        }
    }

    /// The same for a post that only the account has. Its date counts only with its author's signature.
    fn key_of_shown(
        &self,
        account: &Did,
        log: &LogId,
        envelope: &[u8],
        now: Now,
    ) -> Option<Zeroizing<[u8; 32]>> {
        let post = StoredPost::read(envelope).ok()?;
        let group = self.groups.get(log);
        let group = group.filter(|group| group.may_read(account, &post, 0, now))?;
        let key = group.derive_key(from_slice::<Post>(envelope).ok()?.signer(), &post)?;
        Post::read(envelope, self.network, GroupId(log.0)).ok()?;
        Some(key)
    }

    /// Stores the requested keys that open their posts.
    pub(crate) fn handle_post_keys(
        &mut self,
        from: Did,
        log: LogId,
        secret: &[u8],
        keys: &[MaskedPostKey],
        now: Now,
    ) -> Result<(), GroupsError> {
        let group = GroupId(log.0);
        let known = self.groups.get(&log);
        let was_asked = known.is_some_and(|known| known.keyring.search.has_asked(&from));
        let Some((sealing, row_secret)) = self.secret.as_ref().zip(self.row_secret()) else {
            return Ok(());
        };
        if !was_asked {
            return Ok(());
        }
        let secret = GroupKey::unwrap(group, SECRET_EPOCH, self.did, sealing, secret)?.to_secret();
        let (mut has_found, mut bytes) = (false, 0);
        for MaskedPostKey { id, key: masked } in keys {
            if bytes > POST_KEYS_MAX_BYTES {
                break;
            }
            let Some((entry, envelope)) = self.stored_post(&log, &Id(*id))? else {
                continue;
            };
            bytes += envelope.len();
            let own_key = mask(&secret, id, masked);
            let post = StoredPost::read(&envelope);
            let opens = post.is_ok_and(|post| post.open_alone(entry.author, &own_key).is_ok());
            let known = self.groups.get_mut(&log);
            if opens
                && known.is_some_and(|known| known.keyring.search.found_post(entry.seq, from, now))
            {
                let value = [&[ROW_VERSION][..], &*mask(&row_secret, id, &own_key)].concat();
                self.logs.put_row(key(POST_KEY_ROWS, &log, id), Some(value));
                has_found = true;
            }
        }
        if has_found {
            self.held.push(Effect::Event(GroupEvent::Keys { group }));
        }
        Ok(())
    }

    fn stored_post_key(
        &mut self,
        log: &LogId,
        id: &EnvelopeId,
    ) -> Result<Option<Zeroizing<[u8; 32]>>, GroupsError> {
        let rows = self.logs.store().rows(&key(POST_KEY_ROWS, log, &id.0));
        let row = self.check(rows.map_err(LogsError::Store))?.pop();
        Ok(row.and_then(|(_, value)| {
            let masked = value.strip_prefix(&[ROW_VERSION])?.try_into().ok()?;
            Some(mask(&*self.row_secret()?, &id.0, masked))
        }))
    }

    /// Encrypts the stored keys, so that the disk alone opens no post.
    fn row_secret(&self) -> Option<Zeroizing<[u8; 32]>> {
        let secret = self.secret.as_ref()?;
        Some(secret.derive_key("overlane group stored post keys"))
    }

    /// A durable post with its envelope.
    pub(crate) fn stored_post(
        &mut self,
        log: &LogId,
        id: &EnvelopeId,
    ) -> Result<Option<(Entry, Vec<u8>)>, GroupsError> {
        let entry = self.logs.entry_of(log, id);
        let Some(entry) = self.check(entry)? else {
            return Ok(None);
        };
        let envelope = self.logs.store().envelope(log, entry.seq);
        let envelope = self.check(envelope.map_err(LogsError::Store))?;
        Ok(envelope.map(|envelope| (entry, envelope)))
    }

    /// Deletes some of the keys whose posts are gone.
    pub(crate) fn prune_stored_post_keys(&mut self) -> Result<(), GroupsError> {
        for (row, _) in self.next_rows_to_prune(POST_KEY_ROWS)? {
            let post = of_key(&row).and_then(|(log, id)| Some((log, Id(id.try_into().ok()?))));
            let entry = post.map_or(Ok(None), |(log, id)| self.logs.entry_of(&log, &id));
            if self.check(entry)?.is_none() {
                self.logs.put_row(row, None);
            }
        }
        Ok(())
    }
}
