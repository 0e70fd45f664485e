//! Groups across steps of the wall clock.
//!
//! A post carries its author's date, and hosts refuse one that is dated ahead or too far back. If a wrong clock is the
//! cause, the author signs the post again, which gives it a new id.

use overlane_core::group::{GroupId, Post};
use overlane_core::identity::{CLOCK_SKEW_MS, Life};
use overlane_core::wire::cbor::from_slice;
use overlane_logs::group::POST_AGE_MAX_MS;
use overlane_logs::{Misdated, TOO_OLD};

use super::Groups;
use crate::Now;

impl Groups {
    /// Advances the store's clock. After a step, checks the rosters and syncs with every host at
    /// once.
    pub(super) fn note(&mut self, now: Now) {
        self.last = now;
        if self.failure.is_some() {
            return;
        }
        let stepped = self.logs.handle_clock(now);
        if !matches!(self.check(stepped), Ok(true)) {
            return;
        }
        self.maintain_ms = now.steady_ms;
        self.close_streams();
        let syncs = self.groups.values_mut().flat_map(|it| &mut it.syncs);
        for (_, sync) in syncs {
            (sync.failures, sync.resumes_ms) = (0, None);
            sync.due_ms = now.steady_ms;
        }
    }

    /// Handles the waiting posts that were just refused for their date.
    pub(super) fn redate_refused(&mut self, now: Now) {
        for post in self.logs.take_misdated() {
            self.redate_or_refuse(&post, now);
        }
    }

    /// Posts it again with a corrected date, or records its refusal if it really is too old.
    pub(super) fn redate_or_refuse(&mut self, post: &Misdated, now: Now) {
        let redated = self.redated(post, now);
        match redated.and_then(|it| self.post_with_room(post.log, it, now).ok()) {
            Some(new) => {
                let (group, old) = (GroupId(post.log.0), post.id);
                tracing::info!(%group, %old, %new, "signed a post again that a wrong clock had dated");
                self.sync_soon(&post.log, now);
            }
            None => {
                self.keep_refused(&post.log, &post.id, post.envelope.clone());
                self.refuse_post(post.log, post.id, TOO_OLD, now);
            }
        }
    }

    fn redated(&self, post: &Misdated, now: Now) -> Option<Vec<u8>> {
        let signed: Post = from_slice(&post.envelope).ok()?;
        let dated_ms = signed.life().issued_ms;
        let is_misdated = dated_ms > now.wall_ms.saturating_add(CLOCK_SKEW_MS)
            || dated_ms.saturating_add(POST_AGE_MAX_MS) < now.wall_ms;
        let stamp_ms = self.logs.stamp_ms(now.wall_ms);
        let has_expired = signed.subject().key_version().is_none()
            && stamp_ms.saturating_sub(post.stored_ms) > POST_AGE_MAX_MS;
        if !is_misdated || has_expired {
            return None;
        }
        // The date decides who may read the post, so it is that of the writing, as far as the delegation reaches back.
        let waited_ms = self
            .logs
            .age_now_ms(now.wall_ms)
            .saturating_sub(post.stored_ms);
        let earliest_ms = self
            .signer
            .delegation()
            .life()
            .issued_ms
            .saturating_sub(CLOCK_SKEW_MS);
        let life = Life {
            issued_ms: now
                .wall_ms
                .saturating_sub(waited_ms)
                .max(earliest_ms)
                .min(now.wall_ms),
            ttl_ms: 0,
        };
        let mut subject = signed.subject().clone();
        // The same clock gave an entry its version, with which it would replace the later writes of others.
        subject.set_version(life.issued_ms);
        let redated = Post::sign(subject, &self.signer, life).ok()?;
        Some(redated.to_bytes())
    }
}
