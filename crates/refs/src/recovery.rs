//! References whose store has failed or lost rows.

use overlane_core::Did;
use overlane_core::wire::cbor::from_slice;
use overlane_relay::refs::store::Row;
use overlane_relay::refs::table::{Change, Local, LocalObject};

use super::notice::Tags;
use super::rows::{KeptRow, Key, Numbers};
use super::{Now, OpenError, References, Token, limits};

impl References {
    /// The store failed outside a commit, or is known to have failed for a more precise cause.
    pub fn handle_store_failed(&mut self, cause: String) {
        if self.failure.is_some() {
            self.failure = Some(cause);
            return;
        }
        let writing = self.writing.take().map(|(_, held)| held);
        self.fail(writing.unwrap_or_default(), cause);
    }

    /// These references replace `failed` in the same process, so they keep its settings and count no crash.
    pub fn take_over_from(&mut self, failed: &Self, now: Now) {
        self.set_absence_limit(failed.absence.limit_ms, now);
        self.end_repeats(None, false);
    }

    /// The stored objects that this node exports and has not revoked, each with its note.
    pub fn offered(&self) -> impl Iterator<Item = (Token, LocalObject, &[u8])> {
        let live = self.kept.iter().filter(|(_, row)| row.revoked.is_none());
        live.filter_map(|(&token, row)| Some((token, self.own(row.local)?, &row.note[..])))
    }

    /// The changes that turn the surviving `rows` of a damaged store into a consistent one, and how
    /// many references it keeps.
    ///
    /// It keeps the token, note and tickets of each unrevoked reference whose note `is_own` accepts.
    /// A revocation is recorded in the same row as the tickets, so it cannot be lost without them.
    /// It also keeps the revocations that it witnesses.
    /// Everything else is dropped, and peers begin a new epoch.
    ///
    /// # Errors
    /// As [`References::open`].
    pub fn salvage(
        did: Did,
        rows: Vec<Row>,
        is_own: impl Fn(&[u8]) -> bool,
        now: Now,
    ) -> Result<(Vec<Change>, usize), OpenError> {
        let mut fresh = Self::open(did, limits(), &[], now)?;
        // Tokens are never reused. If their counter is lost, the clock is beyond all of them.
        fresh.numbers.next_kept = now.wall_ms;
        let (mut changes, mut kept) = (Vec::new(), 0);
        for (key, value) in rows {
            match Key::read(&key) {
                Some(Ok(Key::Numbers)) => {
                    if let Ok(numbers) = from_slice::<Numbers>(&value) {
                        let bootstrap = None;
                        fresh.numbers = Numbers {
                            bootstrap,
                            ..numbers
                        };
                    }
                }
                Some(Ok(Key::Kept(token))) => {
                    let row = from_slice::<KeptRow>(&value).ok();
                    if let Some(row) = row.filter(|it| it.revoked.is_none() && is_own(&it.note)) {
                        let local = Local::Object(fresh.tables.export());
                        fresh.change(Key::Kept(token).holds(&KeptRow { local, ..row }));
                        kept += 1;
                    }
                }
                Some(Ok(Key::Revocations(_))) if from_slice::<Tags>(&value).is_ok() => continue,
                _ => {}
            }
            changes.push(Change { key, value: None });
        }
        fresh.store_numbers();
        changes.extend(fresh.poll_commit().into_iter().flat_map(|it| it.changes));
        Ok((changes, kept))
    }
}
