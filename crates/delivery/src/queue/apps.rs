//! Charges received messages to their applications.
//!
//! Every message is first charged as undeclared, and its cost is then moved to its application.
//! The pages that were stored before a declaration are moved a few in each round. The cost of a
//! single transaction is never moved, because the transport must judge it before it is opened.

use overlane_core::Did;
use overlane_core::ordered::OrderedMap;

use super::ReceiveQueue;
use super::pages::{Page, Pages, Room, overhead};
use crate::MessageId;
use crate::apps::{Apps, UNDECLARED, owns};
use crate::machine::Context;
use crate::rows::{Stored, Table};
use crate::wire::{Record, split_label};

/// Pages that are moved to a new application in one round.
const ROUND_PAGES_MAX: usize = 128;

/// Which way a cost moves.
#[derive(Clone, Copy)]
pub(super) enum Move {
    ToApp,
    Back,
}

/// The bytes and unacknowledged messages that one sender's page holds, by application.
pub(super) struct Shares(Did, OrderedMap<u64, (u64, u64)>);

pub(super) fn namespace(record: &Record) -> &[u8] {
    split_label(&record.namespace).0
}

fn usage_key(app: u64, from: Did) -> Vec<u8> {
    [&Table::AppUsage.number(app)[..], &from.0].concat()
}

/// The application that a record of this page is counted for. A post is counted for its subscription instead.
fn counted_for(apps: &Apps, page: &Page, record: &Record) -> Option<u64> {
    let owner = apps.owner(namespace(record))?;
    (page.first < owner.totals.counted_to && page.source.subscription().is_none())
        .then_some(owner.number)
}

impl Page {
    pub(super) fn shares(&self, apps: &Apps) -> Shares {
        let single = MessageId::of_transaction(self.source.carrier.digest).conversation;
        let (mut shares, mut extra) =
            (OrderedMap::<u64, (u64, u64)>::new(), overhead(&self.source));
        for (record, mark) in self
            .entries
            .iter()
            .filter(|(record, _)| !record.is_tombstone())
        {
            if let Some(app) = counted_for(apps, self, record) {
                let (bytes, messages) = shares.entry(app).or_default();
                if self.conversation != single {
                    *bytes += record.message_cost() + extra;
                }
                *messages += u64::from(!mark.acked);
            }
            extra = 0;
        }
        Shares(self.source.from, shares)
    }

    /// Counts message `number`, which was just acknowledged, out of its application.
    pub(super) fn count_ack(&self, apps: &mut Apps, number: u64) {
        let entry = self.entry(number);
        apps.count(entry.map(|it| namespace(&it.0)), |it| it.acked += 1);
        let app = entry.and_then(|(record, _)| counted_for(apps, self, record));
        if let Some(declared) = app.and_then(|app| apps.get_mut(app)) {
            declared.totals.messages = declared.totals.messages.saturating_sub(1);
            declared.changed = true;
        }
    }
}

impl Pages {
    /// How many more bytes a sender may store for an application, or in undeclared namespaces.
    pub(super) fn room_in(&self, cx: &mut Context, from: Did, app: u64) -> Stored<Room> {
        let Some(bytes) = cx.apps.get(app).map(|it| it.totals.bytes) else {
            return self.room(cx, from);
        };
        let free = cx.queue_budget(app).saturating_sub(bytes);
        Ok(Room {
            own: cx.rows.get(&usage_key(app, from))?.unwrap_or_default(),
            free: free.min(cx.rows.room()),
        })
    }

    pub(super) fn move_shares(&mut self, cx: &mut Context, shares: Shares, way: Move) -> Stored {
        let Shares(from, shares) = shares;
        for (app, (bytes, messages)) in shares {
            let moved = |total: u64, part: u64| match way {
                Move::ToApp => total + part,
                Move::Back => total.saturating_sub(part),
            };
            let Some(declared) = cx.apps.get_mut(app) else {
                continue;
            };
            declared.totals.bytes = moved(declared.totals.bytes, bytes);
            declared.totals.messages = moved(declared.totals.messages, messages);
            declared.changed = true;
            let key = usage_key(app, from);
            match moved(cx.rows.get(&key)?.unwrap_or_default(), bytes) {
                0 => cx.rows.delete(key),
                usage => cx.rows.put(key, &usage),
            }
            match way {
                Move::ToApp => self.charge(cx, from, 0, bytes)?,
                Move::Back => self.charge(cx, from, bytes, 0)?,
            }
        }
        Ok(())
    }

    /// Moves the cost of a large message that is in no page yet.
    pub(super) fn move_partial(
        &mut self,
        cx: &mut Context,
        from: Did,
        first: &Record,
        way: Move,
    ) -> Stored {
        let share = (
            cx.apps.number_of(namespace(first)),
            (first.message_cost(), 0),
        );
        self.move_shares(cx, Shares(from, [share].into()), way)
    }
}

impl ReceiveQueue {
    /// Moves some pages to an application that is newer than they are. Returns whether more are left.
    pub(super) fn count_backlog(&mut self, cx: &mut Context) -> Stored<bool> {
        for _ in 0..ROUND_PAGES_MAX {
            let mut all = cx.apps.declared.iter();
            let Some(declared) = all.find(|it| it.totals.counted_to < u64::MAX) else {
                return Ok(false);
            };
            let (app, from) = (declared.number, declared.totals.counted_to);
            let page = self.pages.load(cx, from)?;
            if let Some(declared) = cx.apps.get_mut(app) {
                declared.totals.counted_to = page.as_ref().map_or(u64::MAX, |it| it.end());
                declared.changed = true;
            }
            if let Some(mut shares) = page.map(|it| it.shares(&cx.apps)) {
                shares.1.retain(|number, _| *number == app);
                self.pages.move_shares(cx, shares, Move::ToApp)?;
            }
        }
        Ok(true)
    }

    /// Moves all that are left.
    pub(crate) fn count_all(&mut self, cx: &mut Context) -> Stored {
        while self.count_backlog(cx)? {}
        self.pages.write(cx)
    }

    /// Moves the incomplete messages of a new application to it.
    pub(crate) fn adopt_partials(&mut self, cx: &mut Context, app: u64) -> Stored {
        for (from, first) in self.intake.partials() {
            if cx.apps.number_of(namespace(first)) == app {
                self.pages.move_partial(cx, from, first, Move::ToApp)?;
            }
        }
        Ok(())
    }

    /// Charges everything that an application holds as undeclared again.
    pub(crate) fn release_app(&mut self, cx: &mut Context, app: u64) -> Stored {
        for key in cx.rows.keys(Table::AppUsage)? {
            if let Some(from) = key.last_chunk().map(|it| Did(*it))
                && key == usage_key(app, from)
            {
                let bytes = cx.rows.get(&key)?.unwrap_or_default();
                let shares = Shares(from, [(app, (bytes, 0))].into());
                self.pages.move_shares(cx, shares, Move::Back)?;
            }
        }
        Ok(())
    }

    /// Whether a message is in the queue and in a namespace of the application `name`.
    pub(crate) fn is_owned(&mut self, cx: &mut Context, id: MessageId, name: &str) -> Stored<bool> {
        let Some(number) = self.pages.find(cx, id)? else {
            return Ok(false);
        };
        let page = self.pages.load(cx, number)?;
        let entry = page.and_then(|page| page.entry(number));
        Ok(entry.is_some_and(|(record, _)| owns(name.as_bytes(), namespace(record))))
    }

    /// Whether the disk, and not a budget, holds a sender back.
    pub(crate) fn lacks_disk(&self, cx: &mut Context) -> bool {
        let room = cx.rows.room();
        let apps = cx.apps.declared.iter();
        let mut used = apps
            .map(|it| (it.number, it.totals.bytes))
            .chain([(UNDECLARED, self.pages.totals.bytes)]);
        used.any(|(app, bytes)| {
            room < cx.queue_budget(app).saturating_sub(bytes) && !self.blocked_in(app).is_empty()
        })
    }
}
