//! Posts with an idempotency key.
//!
//! Invariant: a post and the row that records its key are in one transaction. A repeat therefore
//! writes exactly the posts that are missing, also after a crash in the middle of a request. Posts
//! whose rows a restore has lost count once they are [regained](super::regained).
//!
//! Keys and bodies are stored as keyed hashes, so the store confirms no guess of either. Releases up to 0.5.0 used
//! unkeyed ones, and shared the keys among all applications. Their rows count until they expire.

use overlane_core::group::GroupId;
use overlane_core::ordered::OrderedMap;
use overlane_core::wire::cbor::{CborError, Decode, Encode, Reader, Writer, from_slice, to_vec};
use overlane_logs::{EnvelopeId, LogId, LogStore, LogsError, Row};

use super::rows::IDEMPOTENCY_ROWS;
use super::{AskId, Effect, Groups, GroupsError, MAINTAIN_MS, Now, POSTS_PER_ASK, Posted, Reply};

/// How long an idempotency key is kept at least, in milliseconds. Until then, other posts with that key fail with
/// `group/key_reused`.
pub const POST_KEY_KEPT_MS: u64 = 7 * 24 * 3_600 * 1_000;

/// The most rows of one kind that a maintenance examines.
const PRUNED_ROWS_MAX: usize = 512;

const UNKEYED_ROW_VERSION: u64 = 1;

const ROW_VERSION: u64 = 2;

/// The length of a row's key without its index.
const PREFIX_BYTES: usize = 1 + blake3::OUT_LEN;

/// The idempotency key of a request to post.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PostKey {
    /// The caller's text.
    pub text: String,
    /// The application whose key it is; `None` for the node's own.
    pub app: Option<String>,
    /// Gives each post the key `TEXT:N`, counting from this number. Otherwise the key names the whole request.
    pub first: Option<u64>,
}

/// Where a request is recorded, and the rows that it has there.
struct Recorded {
    prefix: Vec<u8>,
    request: [u8; 32],
    /// By the index of their post in the request.
    rows: OrderedMap<u64, KeyRow>,
}

/// The record of one post of a request.
struct Slot {
    row: Vec<u8>,
    request: [u8; 32],
    posted_ms: u64,
    post: Option<EnvelopeId>,
}

impl Recorded {
    fn slot(&self, index: u64, now: Now) -> Slot {
        // The rows of one key expire together.
        let first = self.rows.values().next();
        Slot {
            row: [&self.prefix[..], &index.to_be_bytes()].concat(),
            request: self.request,
            posted_ms: first.map_or(now.wall_ms, |row| row.posted_ms),
            post: self.rows.get(&index).map(|row| row.post),
        }
    }
}

impl Groups {
    /// Like [`Ask::Post`](super::Ask::Post), but a repeat with the same `key` and bodies is answered
    /// with the first posts.
    pub fn post_once(
        &mut self,
        id: AskId,
        group: GroupId,
        bodies: &[Vec<u8>],
        key: &str,
        now: Now,
    ) {
        let key = PostKey {
            text: key.to_owned(),
            ..PostKey::default()
        };
        self.post_keyed(id, group, bodies, &key, now);
    }

    /// Posts the bodies that `key` has not posted yet. With [`PostKey::first`], returns how many were posted before.
    pub fn post_keyed(
        &mut self,
        id: AskId,
        group: GroupId,
        bodies: &[Vec<u8>],
        key: &PostKey,
        now: Now,
    ) -> usize {
        self.note(now);
        let posted = match key.first {
            Some(first) => {
                let keys = (u128::from(first)..).map(|number| format!("{}:{number}", key.text));
                self.post_each_missing(group, bodies, key.app.as_deref(), keys, now)
            }
            None => self
                .post_missing(group, bodies, key, now)
                .map(|posts| (posts, 0)),
        };
        let duplicates = posted.as_ref().map_or(0, |(_, duplicates)| *duplicates);
        self.held.push(Effect::Answer(
            id,
            posted.map(|(posts, _)| Reply::Posted(posts)),
        ));
        duplicates
    }

    fn post_each_missing(
        &mut self,
        group: GroupId,
        bodies: &[Vec<u8>],
        app: Option<&str>,
        keys: impl Iterator<Item = String>,
        now: Now,
    ) -> Result<(Vec<Posted>, usize), GroupsError> {
        if bodies.len() > POSTS_PER_ASK {
            return Err(GroupsError::TooManyPosts {
                posts: bodies.len(),
            });
        }
        self.commit_keys(now)?;
        let mut slots = Vec::with_capacity(bodies.len());
        for (body, key) in bodies.iter().zip(keys) {
            let recorded = self.recorded(group, app, &key, std::slice::from_ref(body))?;
            slots.push(recorded.slot(0, now));
        }
        self.post_into(group, bodies, slots, now)
    }

    fn post_missing(
        &mut self,
        group: GroupId,
        bodies: &[Vec<u8>],
        key: &PostKey,
        now: Now,
    ) -> Result<Vec<Posted>, GroupsError> {
        self.commit_keys(now)?;
        let recorded = self.recorded(group, key.app.as_deref(), &key.text, bodies)?;
        let slots = (0..bodies.len() as u64).map(|index| recorded.slot(index, now));
        Ok(self.post_into(group, bodies, slots.collect(), now)?.0)
    }

    /// Posts each body whose slot is empty. Returns all posts, and how many of them were posted before.
    fn post_into(
        &mut self,
        group: GroupId,
        bodies: &[Vec<u8>],
        mut slots: Vec<Slot>,
        now: Now,
    ) -> Result<(Vec<Posted>, usize), GroupsError> {
        let log = LogId::group(group);
        let has_regained = self.has_regained(&log)?;
        let (mut missing, mut tails) = (Vec::new(), Vec::new());
        for (slot, body) in slots.iter_mut().zip(bodies) {
            let tail = self.keyed(&slot.row, &slot.request);
            let tail = tail.first_chunk().copied().unwrap_or_default();
            if slot.post.is_none() && has_regained {
                slot.post = self.regained(&log, &tail, body)?;
            }
            if slot.post.is_none() {
                missing.push(body.clone());
                tails.push(tail);
            }
        }
        let mut empty = slots.iter().filter(|slot| slot.post.is_none());
        let new = self.post(group, &missing, &tails, now, |this, post| {
            if let Some(slot) = empty.next() {
                let row = KeyRow {
                    posted_ms: slot.posted_ms,
                    request: slot.request,
                    post,
                    is_keyed: true,
                };
                this.logs.put_row(slot.row.clone(), Some(to_vec(&row)));
            }
        })?;
        let (mut new, mut posted) = (new.into_iter(), Vec::with_capacity(bodies.len()));
        for slot in slots {
            match slot.post {
                Some(post) => posted.push(self.posted(&log, post)?),
                None => posted.extend(new.next()),
            }
        }
        Ok((posted, bodies.len() - missing.len()))
    }

    /// The first request may be staged, and only durable rows can be read.
    fn commit_keys(&mut self, now: Now) -> Result<(), GroupsError> {
        self.commit(now);
        self.failure
            .clone()
            .map_or(Ok(()), |cause| Err(GroupsError::StoreFailed { cause }))
    }

    /// Finds the rows of a key, which must belong to a request with these bodies.
    fn recorded(
        &mut self,
        group: GroupId,
        app: Option<&str>,
        key: &str,
        bodies: &[Vec<u8>],
    ) -> Result<Recorded, GroupsError> {
        let bodies = self.digest(group, bodies.iter().map(Vec::as_slice));
        let scoped = self.digest(group, [app.unwrap_or_default().as_bytes(), key.as_bytes()]);
        let own = self.recorded_under(group, self.keyed(&[], &scoped), &bodies)?;
        if !own.rows.is_empty() {
            return Ok(own);
        }
        match self.recorded_under(group, self.digest(group, [key.as_bytes()]), &bodies) {
            Ok(shared) if shared.rows.is_empty() => Ok(own),
            // An earlier release's row with other bodies may be another application's.
            Err(GroupsError::KeyReused) if app.is_some() => Ok(own),
            shared => shared,
        }
    }

    fn recorded_under(
        &mut self,
        group: GroupId,
        name: [u8; 32],
        bodies: &[u8; 32],
    ) -> Result<Recorded, GroupsError> {
        let prefix = [&[IDEMPOTENCY_ROWS][..], &name].concat();
        let request = self.keyed(&prefix, bodies);
        let log = LogId::group(group);
        let rows = self.logs.store().rows(&prefix).map_err(LogsError::Store);
        let rows = rows.and_then(|rows| {
            let rows = rows.iter().map(|(key, value)| {
                Some((
                    u64::from_be_bytes(*key.last_chunk()?),
                    from_slice(value).ok()?,
                ))
            });
            let rows: Option<OrderedMap<u64, KeyRow>> = rows.collect();
            rows.ok_or(LogsError::Corrupt { log })
        });
        let rows = self.check(rows)?;
        let expected = |row: &KeyRow| if row.is_keyed { request } else { *bodies };
        match rows.values().any(|row| row.request != expected(row)) {
            true => Err(GroupsError::KeyReused),
            false => Ok(Recorded {
                prefix,
                request,
                rows,
            }),
        }
    }

    /// The next page of a kind of rows, for a maintenance that goes round all of them.
    pub(super) fn next_rows_to_prune(&mut self, kind: u8) -> Result<Vec<Row>, GroupsError> {
        let from = self.pruned_to.remove(&kind).unwrap_or_else(|| vec![kind]);
        let rows = self.logs.store().rows_from(&[kind], &from, PRUNED_ROWS_MAX);
        let rows = self.check(rows.map_err(LogsError::Store))?;
        if let Some((last, _)) = rows.get(PRUNED_ROWS_MAX - 1) {
            self.pruned_to.insert(kind, last.clone());
        }
        Ok(rows)
    }

    /// Deletes the expired keys of one shard in 256, so that no call reads them all, and keys its old digests.
    pub(super) fn prune_post_keys(&mut self, now: Now) {
        if self.groups.is_empty() {
            return;
        }
        if self.prune_regained(now).is_err() || self.prune_stored_post_keys().is_err() {
            return;
        }
        let [.., shard] = (now.wall_ms / MAINTAIN_MS).to_be_bytes();
        let rows = self.logs.store().rows(&[IDEMPOTENCY_ROWS, shard]);
        let rows = rows.map_err(LogsError::Store);
        for (key, value) in self.check(rows).unwrap_or_default() {
            let since_ms = now.wall_ms.saturating_sub(POST_KEY_KEPT_MS);
            match from_slice::<KeyRow>(&value)
                .ok()
                .filter(|row| row.posted_ms >= since_ms)
            {
                None => self.logs.put_row(key, None),
                Some(row) if row.is_keyed => {}
                Some(mut row) => {
                    row.request =
                        self.keyed(key.get(..PREFIX_BYTES).unwrap_or_default(), &row.request);
                    row.is_keyed = true;
                    self.logs.put_row(key, Some(to_vec(&row)));
                }
            }
        }
    }

    /// Hides a digest. With a row's `prefix`, equal bodies under different keys look different.
    fn keyed(&self, prefix: &[u8], digest: &[u8; 32]) -> [u8; 32] {
        let secret = match &self.secret {
            Some(secret) => secret.derive_key("overlane group post key secret"),
            // Such a node has no group key, and so cannot post.
            None => self.seed.clone(),
        };
        blake3::Hasher::new_keyed(&secret)
            .update(digest)
            .update(prefix)
            .finalize()
            .into()
    }

    fn digest<'p>(&self, group: GroupId, parts: impl IntoIterator<Item = &'p [u8]>) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_derive_key("overlane group post key");
        hasher.update(&self.did.0).update(&group.0);
        for part in parts {
            hasher
                .update(&(part.len() as u64).to_be_bytes())
                .update(part);
        }
        hasher.finalize().into()
    }
}

struct KeyRow {
    posted_ms: u64,
    /// The digest of all bodies of the request.
    request: [u8; 32],
    post: EnvelopeId,
    is_keyed: bool,
}

impl Encode for KeyRow {
    fn encode(&self, writer: &mut Writer) {
        let version = if self.is_keyed {
            ROW_VERSION
        } else {
            UNKEYED_ROW_VERSION
        };
        let writer = writer.array(4).uint(version).uint(self.posted_ms);
        writer.bytes(&self.request).bytes(&self.post.0);
    }
}

impl<'a> Decode<'a> for KeyRow {
    fn decode(reader: &mut Reader<'a>) -> Result<Self, CborError> {
        let at = reader.at();
        reader.expect_array(4)?;
        let version = reader.uint()?;
        if ![UNKEYED_ROW_VERSION, ROW_VERSION].contains(&version) {
            return Err(Reader::invalid(at, "post key version"));
        }
        Ok(Self {
            posted_ms: reader.uint()?,
            request: reader.byte_array()?,
            post: overlane_recon::Id(reader.byte_array()?),
            is_keyed: version == ROW_VERSION,
        })
    }
}

#[cfg(test)]
mod tests;
