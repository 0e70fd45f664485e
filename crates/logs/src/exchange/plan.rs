//! Dry runs: exchanges in which the peer lists envelopes instead of pushing them, and nothing is transferred.

use overlane_core::Did;
use overlane_recon::Item;

use super::Shortcut;
use crate::bounds::PLAN_ITEMS_MAX;
use crate::frame::{Named, Space};
use crate::id::{EnvelopeId, LogId, shared_place};
use crate::logs::{Closing, Logs, Result};
use crate::outbox::Waiting;
use crate::output::{LogsError, Planned};
use crate::refusal::Refusal;
use crate::rules::Rules;
use crate::store::LogStore;

impl<S: LogStore, R: Rules> Logs<S, R> {
    /// Starts a dry run, which finds what reconciling a log with a peer would transfer. It runs the
    /// same rounds, but the peer lists envelopes instead of pushing them.
    /// [`Event::Planned`](crate::Event::Planned) reports the result.
    ///
    /// # Errors
    /// As for [`start_sync`](Self::start_sync), or the log is already being reconciled with this
    /// peer.
    pub fn start_plan(&mut self, log: LogId, with: Did, now_ms: u64) -> Closing<(), S> {
        if self.exchanges.contains_key(&(log, with)) {
            return Err(LogsError::Peer(Refusal::ExchangesFull));
        }
        self.start_sync(log, with, now_ms)?;
        let mut plan = Planned::default();
        for Waiting { envelope, .. } in self.waiting_in_order(&log)? {
            plan.send += 1;
            plan.send_bytes += envelope.len() as u64;
        }
        if let Some(exchange) = self.exchanges.get_mut(&(log, with)) {
            exchange.shortcut = Shortcut::None;
            exchange.plan = Some(plan);
        }
        Ok(())
    }

    /// Processes the list of envelopes that the peer would push, during a dry run or before a tail.
    pub(crate) fn handle_named(
        &mut self,
        from: Did,
        log: LogId,
        items: &[u8],
        now_ms: u64,
    ) -> Result<(), S> {
        let exchange = self.exchanges.get(&(log, from));
        if exchange.is_some_and(|exchange| exchange.listing.is_some()) {
            self.take_listed((log, from), items, now_ms)?;
            self.end_if_ended(log, from);
            return Ok(());
        }
        let exchange = exchange.filter(|it| it.plan.is_some() && it.opened.is_some());
        let space = exchange.ok_or(Refusal::NotAsked { log })?.wire_space();
        for Named { seq, id, bytes } in Named::read(items) {
            let seq = match space {
                Space::Numbered => seq,
                Space::Shared | Space::Recent(_) => shared_place(&id),
            };
            let held = self.find(&log, &id)?.is_some();
            let Some(exchange) = self.exchanges.get_mut(&(log, from)) else {
                break;
            };
            let (Some((initiator, set)), Some(plan)) = (&mut exchange.opened, &mut exchange.plan)
            else {
                break;
            };
            let item = Item { seq, id };
            let new = !held && !set.contains(&item);
            if initiator.handle_push(set, item, now_ms).is_err() {
                initiator.handle_push_refused(id, "recon/reserved_seq".into());
            } else if new {
                plan.receive += 1;
                plan.receive_bytes += u64::from(bytes);
                if plan.receive >= PLAN_ITEMS_MAX {
                    initiator.handle_closed();
                    break;
                }
            }
        }
        self.end_if_ended(log, from);
        Ok(())
    }

    /// Counts an item that a dry run would send. The peer never gets it, so it is marked as refused
    /// to stop it from keeping a range open.
    pub(super) fn plan_send(
        &mut self,
        log: LogId,
        with: Did,
        id: EnvelopeId,
        now_ms: u64,
    ) -> Closing<(), S> {
        let entry = self.entry_of(&log, &id)?;
        let Some(exchange) = self.exchanges.get_mut(&(log, with)) else {
            return Ok(());
        };
        if let (Some((initiator, set)), Some(plan)) = (&mut exchange.opened, &mut exchange.plan) {
            plan.send += 1;
            plan.send_bytes += entry.map_or(0, |it| u64::from(it.bytes));
            initiator.handle_send_refused(set, id, "log/planned".into(), now_ms);
        }
        Ok(())
    }
}
