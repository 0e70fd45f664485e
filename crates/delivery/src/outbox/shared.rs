//! Bodies that are stored once for all recipients of a fan-out.
//!
//! Each recipient has a page of *stubs*: records without their part of the body. Invariant: a body
//! exists exactly as long as a pending or an expired page names it. It is charged once: to the
//! outbox while any such page is pending, and then to the expired messages.

use bytes::Bytes;
use overlane_core::mail::MAIL_DATA_MAX_BYTES;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::wire::cbor::record;

use super::conversation::Conversation;
use super::expired;
use super::page::Page;
use crate::machine::Context;
use crate::rows::{Rows, Stored, Table, corrupt};
use crate::wire::{Record, parts};

/// Names a body and its fan-out.
pub(super) type BodyId = [u8; 12];

/// A larger shared body is mailed only through a server, because holders keep a copy for each recipient.
const MAILED_MAX_BYTES: u32 = 4_096;

/// The copies for all recipients that still lack a body may take as much of a server's room as this many recipients have.
const MAILBOXES_MAX: u64 = 2;

record! {
    /// How many pages name a body.
    #[derive(Default)]
    pub(super) struct Body else "Body" {
        id: BodyId,
        bytes: u64,
        /// The application whose budget it is charged to.
        pub(super) app: Option<Bytes>,
        pub(super) pending: u64,
        pub(super) expired: u64,
    }
}

impl Body {
    /// What it counts as pending, and as expired.
    fn charges(&self) -> (u64, u64) {
        match (self.pending, self.expired) {
            (0, 0) => (0, 0),
            (0, _) => (0, self.bytes),
            _ => (self.bytes, 0),
        }
    }
}

impl Record {
    pub(super) fn is_stub(&self) -> bool {
        self.body.is_empty() && self.total_bytes > 0
    }

    /// Whether it can be mailed whatever room the servers have.
    pub(super) fn is_mailable(&self) -> bool {
        !self.is_stub() || self.total_bytes <= MAILED_MAX_BYTES
    }
}

impl Conversation {
    /// Returns whether a page has a large shared body that a server has room for. Notes one that must wait here.
    pub(super) fn review_shared(&mut self, cx: &mut Context, page: &Page) -> Stored<bool> {
        let stub = page.records.first().filter(|record| !record.is_mailable());
        let Some((stub, id)) = stub.zip(page.shared) else {
            return Ok(false);
        };
        let room_bytes = cx
            .peers
            .server_room
            .saturating_mul(MAILBOXES_MAX * MAIL_DATA_MAX_BYTES as u64);
        let has_server = cx.peers.servers_for(self.head.to).next().is_some();
        let fits =
            has_server && find(cx, id)?.is_some_and(|body| body.bytes * body.pending <= room_bytes);
        if fits {
            self.unmailable.take_if(|offset| *offset == stub.start());
        } else {
            self.unmailable.get_or_insert(stub.start());
        }
        Ok(fits)
    }
}

/// Charges the bodies of a store that is being opened.
pub(super) fn open(cx: &mut Context) -> Stored {
    for body in cx.rows.all::<Body>(Table::SharedBody)? {
        let (bytes, _) = body.charges();
        cx.outbox_bytes += bytes;
        cx.apps.charge_outbox(body.app.as_ref(), bytes, 0);
    }
    Ok(())
}

/// A page must name the body in the same commit.
pub(super) fn store(cx: &mut Context, id: BodyId, body: Bytes) {
    let row = Body {
        id,
        bytes: body.len() as u64,
        ..Body::default()
    };
    cx.rows.put(Table::SharedBody.key(&id), &row);
    for part in Record::split(0, Bytes::new(), body) {
        let key = Table::SharedPart.at(&id, part.offset);
        cx.rows.put(key, &part.body);
    }
}

pub(super) fn find(cx: &mut Context, id: BodyId) -> Stored<Option<Body>> {
    cx.rows.get(&Table::SharedBody.key(&id))
}

/// Whether a pending page names the body.
pub(super) fn is_pending(cx: &mut Context, id: BodyId) -> Stored<bool> {
    Ok(find(cx, id)?.is_some_and(|it| it.pending > 0))
}

/// Changes the counts of a page's body, if it shares one, and deletes a body that no page names.
pub(super) fn update(cx: &mut Context, page: &Page, change: impl FnOnce(&mut Body)) -> Stored {
    let Some(mut body) = page.shared.map_or(Ok(None), |id| find(cx, id))? else {
        return Ok(());
    };
    let before = body.charges();
    cx.apps.charge_outbox(body.app.as_ref(), 0, before.0);
    change(&mut body);
    let after = body.charges();
    cx.apps.charge_outbox(body.app.as_ref(), after.0, 0);
    cx.outbox_bytes = (cx.outbox_bytes + after.0).saturating_sub(before.0);
    if after.1 != before.1 {
        expired::account(cx, after.1, before.1);
    }
    let key = Table::SharedBody.key(&body.id);
    if body.pending > 0 || body.expired > 0 {
        cx.rows.put(key, &body);
        return Ok(());
    }
    cx.rows.delete(key);
    for part in 0..parts(body.bytes as usize) {
        cx.rows.delete(Table::SharedPart.at(&body.id, part));
    }
    Ok(())
}

pub(super) fn part(cx: &mut Context, id: BodyId, part: u64) -> Stored<Bytes> {
    let stored = cx.rows.get(&Table::SharedPart.at(&id, part))?;
    stored.ok_or_else(|| corrupt("a part of a shared body is missing"))
}

/// Counts the pages of a store that is being repaired.
pub(super) struct Census {
    /// The keys of the surviving parts.
    parts: OrderedSet<Vec<u8>>,
    bodies: OrderedMap<BodyId, Body>,
}

impl Census {
    pub(super) fn begin(rows: &mut Rows) -> Stored<Self> {
        Ok(Self {
            parts: rows.keys(Table::SharedPart)?.into_iter().collect(),
            bodies: OrderedMap::new(),
        })
    }

    /// Whether a page has its own bodies, or every part of the one that it shares.
    pub(super) fn is_whole(&self, page: &Page) -> bool {
        page.shared.is_none_or(|id| {
            let mut keys =
                (page.records.iter()).map(|it| Table::SharedPart.at(&id, it.part.into()));
            keys.all(|key| self.parts.contains(&key))
        })
    }

    /// The counts of the body that a page shares.
    pub(super) fn of(&mut self, page: &Page) -> Option<&mut Body> {
        let (id, bytes) = (page.shared?, page.records.first()?.total_bytes.into());
        Some(self.bodies.entry(id).or_insert(Body {
            id,
            bytes,
            ..Body::default()
        }))
    }

    /// Writes the counts and deletes the other bodies. Returns the size of those that count as expired.
    pub(super) fn finish(mut self, rows: &mut Rows) -> Stored<u64> {
        for key in rows.keys(Table::SharedBody)? {
            rows.delete(key);
        }
        for (id, body) in &self.bodies {
            rows.put(Table::SharedBody.key(id), body);
            for part in 0..parts(body.bytes as usize) {
                self.parts.remove(&Table::SharedPart.at(id, part));
            }
        }
        self.parts.into_iter().for_each(|key| rows.delete(key));
        Ok(self.bodies.values().map(|it| it.charges().1).sum())
    }
}
