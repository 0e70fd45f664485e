//! Opens an exchange once its outbox is answered: chooses the range to compare, and loads its IDs.

use overlane_core::Did;
use overlane_recon::bounds::TOP;
use overlane_recon::{End, Initiator, Item, ItemSet, Patience, Record, Storage};

use super::{Exchange, Shortcut};
use crate::differences::{Progress, Tracking};
use crate::frame::Space;
use crate::id::{LogId, shared_place};
use crate::logs::{Closing, Logs};
use crate::meta::{Numbering, is_few};
use crate::output::LogsError;
use crate::room::NO_ROOM;
use crate::rules::Rules;
use crate::serve::limits;
use crate::store::LogStore;
use crate::tail::Listing;

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Sends the outboxes, and opens the exchanges whose outbox is answered.
    pub(crate) fn open_exchanges(&mut self, now_ms: u64) -> Closing<(), S> {
        self.skip_vanished(now_ms)?;
        let unopened = self
            .exchanges
            .iter()
            .filter(|(_, exchange)| !exchange.is_open());
        for (log, with) in unopened.map(|(key, _)| *key).collect::<Vec<_>>() {
            if self.has_posted(log, with, now_ms)? {
                self.open_exchange(log, with, now_ms)?;
            }
        }
        self.send_outboxes(now_ms)
    }

    /// Whether an exchange has no outbox left to send. The first call starts sending it.
    fn has_posted(&mut self, log: LogId, with: Did, now_ms: u64) -> Closing<bool, S> {
        let follows = self.meta(&log)?.numbering == Numbering::Of(with);
        let exchange = self.exchanges.get(&(log, with));
        let posting = match exchange.filter(|exchange| follows && exchange.plan.is_none()) {
            None => return Ok(true),
            Some(&Exchange {
                posting: Some(posting),
                ..
            }) => posting,
            Some(_) => self.begin_posting(log, with, now_ms)?,
        };
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.posting = Some(posting);
        }
        Ok(self.outbox(&log)?.has_posted(&posting, now_ms))
    }

    fn open_exchange(&mut self, log: LogId, with: Did, now_ms: u64) -> Closing<(), S> {
        let Some(exchange) = self.exchanges.get(&(log, with)) else {
            return Ok(());
        };
        let Exchange {
            space,
            shortcut,
            tail,
            ..
        } = *exchange;
        let is_plan = exchange.plan.is_some();
        let fetches = !is_plan && !is_few(&self.rules.retention(&log));
        let wanted_from = match space {
            Space::Numbered => self.rules.wanted_from(&log),
            Space::Shared | Space::Recent(_) => 0,
        };
        if wanted_from == TOP {
            self.end_uncompared(log, with, End::Settled);
            return Ok(());
        }
        if fetches && !self.has_room() {
            let code = NO_ROOM.to_owned();
            self.end_uncompared(log, with, End::Refused { code });
            return Ok(());
        }
        self.welcome(&with);
        if let Some(tail) = tail {
            let (mut set, progress) = match self.listed((log, with)) {
                Some(listed) => listed,
                None => self.tail_set((log, with), tail, now_ms)?,
            };
            let initiator = Initiator::open_following(
                &mut set,
                tail.from,
                None,
                limits(),
                Patience::default(),
                now_ms,
            );
            return self.begin_rounds((log, with), (initiator, set), progress, 0, now_ms);
        }
        let tracks = space == Space::Shared && !is_plan && self.tracks_recent(&log)?;
        if tracks
            && shortcut == Shortcut::Skip
            && let Some((mut set, progress)) = self.expect_recent((log, with), now_ms)?
        {
            let initiator = self.open_shared(&log, &mut set, now_ms);
            return self.begin_rounds((log, with), (initiator, set), progress, 0, now_ms);
        }
        let start = match (space, shortcut) {
            (Space::Shared, _) | (_, Shortcut::None) => None,
            (_, Shortcut::Summary) => self.summary((log, with))?,
            (_, Shortcut::Skip) => match self.anchor((log, with), now_ms)? {
                None => self.summary((log, with))?,
                anchor => anchor,
            },
        };
        let index = match space {
            Space::Shared | Space::Recent(_) => self.store.shared_index(&log),
            Space::Numbered => self.store.index(&log),
        };
        let mut set = set_of(
            index.map_err(LogsError::Store)?,
            start.map_or(0, |start| start.seq),
        )?;
        let mut progress = self.expect_at_peer((log, with), space, &mut set, start, now_ms)?;
        progress.tracking = tracks.then(Tracking::default);
        let exchange = self.exchanges.get(&(log, with));
        let own = exchange.and_then(|exchange| exchange.own_elsewhere.as_ref());
        for &id in own.into_iter().flatten() {
            // The peer pushes nothing that the set has. An item that the peer lacks too is dropped unsent.
            let seq = shared_place(&id);
            let _ = set.insert(Item { seq, id });
        }
        let (from, below) = (
            progress.from.max(wanted_from),
            start.and_then(|start| start.below),
        );
        let initiator = match space {
            Space::Shared | Space::Recent(_) => self.open_shared(&log, &mut set, now_ms),
            Space::Numbered => Initiator::open_following(
                &mut set,
                from,
                below,
                limits(),
                Patience::default(),
                now_ms,
            ),
        };
        let summarised_below = below.map_or(0, |_| from);
        self.begin_rounds(
            (log, with),
            (initiator, set),
            progress,
            summarised_below,
            now_ms,
        )
    }

    fn open_shared(&self, log: &LogId, set: &mut ItemSet, now_ms: u64) -> Initiator {
        let limits = self.shared_limits(log);
        let mut initiator = Initiator::open(set, limits, Patience::default(), now_ms);
        initiator.assume_fixed_seqs();
        initiator
    }

    /// Takes what the first pass of a tail has learned, once it has ended.
    fn listed(&mut self, key: (LogId, Did)) -> Option<(ItemSet, Progress)> {
        let exchange = self.exchanges.get_mut(&key)?;
        match exchange
            .listing
            .take_if(|listing| matches!(listing, Listing::Done(_)))?
        {
            Listing::Done(set) => Some((set, std::mem::take(&mut exchange.progress))),
            Listing::Running(_) => None,
        }
    }

    fn begin_rounds(
        &mut self,
        (log, with): (LogId, Did),
        opened: (Initiator, ItemSet),
        progress: Progress,
        summarised_below: u64,
        now_ms: u64,
    ) -> Closing<(), S> {
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.progress = progress;
            exchange.summarised_below = summarised_below;
            exchange.opened = Some(opened);
        }
        self.queue_output(log, with, now_ms)
    }
}

/// Copies an index from `from` on into an in-memory set, which the exchange can modify.
fn set_of<I: Storage>(
    mut index: I,
    from: u64,
) -> std::result::Result<ItemSet, LogsError<I::Error>> {
    let first = index.position(from).map_err(LogsError::Store)?;
    let count = index.position(TOP).map_err(LogsError::Store)?;
    let mut set = ItemSet::new();
    let mut add = |records: &[Record]| {
        for record in records {
            // No index has an item at the reserved top number.
            let _ = set.insert(Item::from_record(record));
        }
    };
    index
        .visit(first..count, &mut add)
        .map_err(LogsError::Store)?;
    Ok(set)
}
