//! Recognises the posts with an idempotency key that an author has lost in a restore, and got back from the group.
//!
//! The record of the key is lost with the post. The last bytes of such a post's nonce are therefore not drawn, but are
//! a keyed hash of the key and the bodies, which looks random to everybody else. The author notes these bytes of each
//! own post that another node brings, and a repeated request finds the post by them.
//!
//! Invariant: two posts have equal bytes there only by chance, or if they have the same author and text. A nonce
//! therefore repeats for another text no more often than a drawn one.

use overlane_core::group::StoredPost;
use overlane_core::wire::cbor::{from_slice, record, to_vec};
use overlane_logs::envelope_id;
use overlane_logs::{EnvelopeId, Event, Frame, LogId, LogStore, LogsError};

use super::rows::{REFUSED_ROWS, REGAINED_ROWS, key};
use super::{Groups, GroupsError, Now, POST_KEY_KEPT_MS};

/// The last bytes of a nonce, which carry no order.
pub(super) type NonceTail = [u8; 6];

pub(super) fn end_nonces_with(nonces: &mut [[u8; 24]], tails: &[NonceTail]) {
    for (nonce, tail) in nonces.iter_mut().zip(tails) {
        if let Some(end) = nonce.last_chunk_mut() {
            *end = *tail;
        }
    }
}

const ROW_VERSION: u64 = 1;

record! {
    /// `[1, written_ms, post]`.
    struct RegainedRow: [ROW_VERSION else "regained post version"] {
        written_ms: u64,
        post: EnvelopeId [via envelope_id],
    }
}

impl RegainedRow {
    fn is_current(&self, now: Now) -> bool {
        self.written_ms.saturating_add(POST_KEY_KEPT_MS) >= now.wall_ms
    }
}

impl Groups {
    /// Notes an own post that this frame has brought. `events` were staged before the frame.
    pub(super) fn note_regained(&mut self, frame: &[u8], events: usize, now: Now) {
        let Some(Event::Kept { log, entry }) = self.logs.staged().iter().skip(events).next_back()
        else {
            return;
        };
        if entry.author == self.did
            && let Ok(
                Frame::Push { envelope, .. }
                | Frame::Feed { envelope, .. }
                | Frame::Send { envelope, .. },
            ) = Frame::from_bytes(frame)
            && let Ok(post) = StoredPost::read(envelope)
            && let Some(tail) = post.nonce().last_chunk::<{ size_of::<NonceTail>() }>()
        {
            let row = RegainedRow {
                written_ms: post.written_ms(),
                post: entry.id,
            };
            let refusal = key(REFUSED_ROWS, log, &entry.id.0);
            let key = key(REGAINED_ROWS, log, tail);
            // This node may have given the post up because only its acknowledgement was lost.
            self.logs.put_row(refusal, None);
            if row.is_current(now) {
                self.logs.put_row(key, Some(to_vec(&row)));
            }
        }
    }

    pub(super) fn has_regained(&mut self, log: &LogId) -> Result<bool, GroupsError> {
        let prefix = key(REGAINED_ROWS, log, &[]);
        let first = self.logs.store().rows_from(&prefix, &prefix, 1);
        Ok(!self.check(first.map_err(LogsError::Store))?.is_empty())
    }

    /// The regained post with this nonce and text.
    pub(super) fn regained(
        &mut self,
        log: &LogId,
        tail: &NonceTail,
        body: &[u8],
    ) -> Result<Option<EnvelopeId>, GroupsError> {
        let rows = self.logs.store().rows(&key(REGAINED_ROWS, log, tail));
        let row = self.check(rows.map_err(LogsError::Store))?.pop();
        let Some(RegainedRow { post, .. }) = row.and_then(|(_, row)| from_slice(&row).ok()) else {
            return Ok(None);
        };
        // The text rules out a chance match, unless the post is evicted or still locked.
        let Some((entry, envelope)) = self.stored_post(log, &post)? else {
            return Ok(Some(post));
        };
        let text = match StoredPost::read(&envelope) {
            Ok(stored) => self.open_post(log, &entry, &stored)?,
            Err(_) => None,
        };
        Ok(text.is_none_or(|text| text == body).then_some(post))
    }

    /// Deletes some of the notes whose keys would have expired.
    pub(super) fn prune_regained(&mut self, now: Now) -> Result<(), GroupsError> {
        for (key, value) in self.next_rows_to_prune(REGAINED_ROWS)? {
            if !from_slice::<RegainedRow>(&value).is_ok_and(|row| row.is_current(now)) {
                self.logs.put_row(key, None);
            }
        }
        Ok(())
    }
}
