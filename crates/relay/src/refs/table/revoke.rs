//! Revocation. A soft revocation makes the object refuse messages but keeps its identity. A hard
//! revocation also removes its identity, so it may no longer be mentioned.
//!
//! Invariants:
//!
//! - A message sent before its sender saw the REVOKE is answered with the error, so the error is
//!   kept until every importer has acknowledged. The reason code is kept as long as the object is
//!   known, for peers that it is introduced to later.
//! - A reference that was seen as revoked never appears unrevoked again. An id that is restored
//!   after a crossing DROP is restored as revoked.

use super::link::Due;
use super::local::{Object, Owner};
use super::mutant::Mutant;
use super::names::{Id, LinkId, Local, LocalObject};
use super::tx::Tx;
use crate::refs::error::{LinkError, SendError};
use crate::refs::wire::{Hardness, Kind, Reason, Revocation};
use std::sync::Arc;

impl Tx<'_> {
    /// Revokes one of the application's own objects, softly or hard.
    pub(super) fn revoke(
        &mut self,
        object: LocalObject,
        hardness: Hardness,
        reason: Reason,
        error: Arc<[u8]>,
    ) -> Result<(), SendError> {
        let row = self.object(object).ok_or(SendError::NotHeld)?;
        if row.owner != Owner::App {
            return Err(SendError::NotOwner);
        }
        if !adds(row.revoked(), hardness) {
            return Err(SendError::AlreadyRevoked);
        }
        self.tables.objects.update(&object, |row| {
            row.mark_revoked(hardness, reason, error);
        });
        self.spread(object, hardness);
        self.keep_needed_error(object);
        Ok(())
    }

    /// Schedules a REVOKE for every importer.
    fn spread(&mut self, object: LocalObject, hardness: Hardness) {
        let importers = self.object(object).map_or(0, |row| row.refs.links);
        for link in self.find_links(importers, |link| self.exported_on(link, object).is_some()) {
            let Some(id) = self.exported_on(link, object) else {
                continue;
            };
            let Some(table) = self.link_mut(link) else {
                continue;
            };
            table.due.insert(Due::Revoke(object), ());
            let needed = table.entries.update(&id, |entry| {
                entry.revoked = Some(hardness);
                std::mem::replace(&mut entry.needs_error, true)
            });
            if needed == Some(false) {
                self.tables.objects.update(&object, Object::error_is_needed);
            }
        }
    }

    /// The peer has processed our REVOKE.
    pub(super) fn revocation_seen(&mut self, link: LinkId, id: Id, hardness: Hardness) {
        let deletes = hardness == Hardness::Hard || self.is(Mutant::SoftDeletes);
        let Some(table) = self.link_mut(link) else {
            return;
        };
        let Some(entry) = table.entries.get(&id).copied() else {
            // A DROP removed the entry first.
            return;
        };
        if deletes {
            self.forget_export(link, id);
        } else if entry.revoked == Some(Hardness::Soft) {
            table.entries.update(&id, |entry| entry.needs_error = false);
            if let (true, Local::Object(object)) = (entry.needs_error, entry.local()) {
                self.error_not_needed(object);
            }
        }
    }

    /// Records that one fewer link needs the object's error.
    pub(super) fn error_not_needed(&mut self, object: LocalObject) {
        self.tables.objects.update(&object, Object::error_was_seen);
        self.keep_needed_error(object);
    }

    fn keep_needed_error(&mut self, object: LocalObject) {
        self.tables.objects.update(&object, Object::forget_error);
    }

    /// Processes a REVOKE from the peer.
    pub(super) fn receive_revocation(
        &mut self,
        link: LinkId,
        revocation: Revocation,
    ) -> Result<(), LinkError> {
        let Revocation {
            object: wire,
            hardness,
            reason,
            error,
        } = revocation;
        let id = Id::read(wire);
        if wire.kind != Kind::Object {
            return Err(LinkError::NotExported(wire));
        }
        let (forgets, careless) = (
            self.is(Mutant::TombstoneForgets),
            self.is(Mutant::NoTombstones),
        );
        let given = self.was_given(link, id);
        let Some(table) = self.link_mut(link) else {
            return Ok(());
        };
        if let Some(tombstone) = table.tombstones.get(&id).copied() {
            if !adds(tombstone.revoked, hardness) {
                return Err(LinkError::RepeatedRevoke(wire));
            }
            if !forgets {
                table
                    .tombstones
                    .update(&id, |row| row.revoked = Some((hardness, reason)));
            }
            return Ok(());
        }
        let Some(object) = self.imported(link, id) else {
            if careless && given {
                return Ok(());
            }
            return Err(LinkError::NotExported(wire));
        };
        if !adds(self.object(object).and_then(Object::revoked), hardness) {
            return Err(LinkError::RepeatedRevoke(wire));
        }
        if hardness == Hardness::Hard
            && let Some(table) = self.link_mut(link)
        {
            table.due.remove(&Due::Drop(id));
            table.leave(id);
        }
        self.lose(object, hardness, reason, error);
        Ok(())
    }

    /// Marks an imported object as revoked, and notifies the application and the peers that we
    /// exported it to.
    pub(super) fn lose(
        &mut self,
        object: LocalObject,
        hardness: Hardness,
        reason: Reason,
        error: Arc<[u8]>,
    ) {
        self.tables.objects.update(&object, |row| {
            row.mark_revoked(hardness, reason, error);
            if hardness == Hardness::Hard {
                row.owner = Owner::Gone;
            }
        });
        self.check(object.into());
        self.notify_state(object.into());
        self.spread(object, hardness);
    }
}

/// Whether a revocation is the first, or harder than the previous one.
fn adds(before: Option<(Hardness, Reason)>, now: Hardness) -> bool {
    before.is_none_or(|(before, _)| before < now)
}
