//! A device that wakes for a moment at a time while every other machine is off. The hours in between must count towards
//! the age of its messages once a peer confirms its clock.

use overlane_delivery::SendState;

use super::coverage::DURABLE;
use super::letters::EXPIRY_MARGIN_MS;
use super::run::Run;
use super::steps::Who;
use crate::clock::DAY_MS;
use crate::world::World;

/// Longer than the downtime that a node counts without confirmation.
const SLEEP_MS: u64 = 65 * 60_000;
const AWAKE_MS: u64 = 50;

/// The device takes readings at every this many wakes, during the last [`READINGS_FROM`].
const READING_EVERY: u64 = 10;
const READINGS_FROM: u64 = 100;

impl Run<'_, '_> {
    /// Lets the device wake this often, and then stay online among the machines that were on before.
    pub(super) fn wake_alone(&mut self, who: Who, to: Who, wakes: u64) -> Option<()> {
        let first = self.letters.all.len();
        self.outage(|run| {
            run.world.switch_off(SLEEP_MS);
            for left in (1..=wakes).rev() {
                run.start(who)?;
                if left <= READINGS_FROM && left.is_multiple_of(READING_EVERY) {
                    run.take_readings(who, to)?;
                }
                run.pass(AWAKE_MS);
                run.crash(who, World::kill)?;
                run.world.switch_off(SLEEP_MS);
            }
            Some(())
        })?;
        let returned_ms = self.world.true_ms();
        self.as_program(who, |run| run.stay_online(who))?;
        for index in first..self.letters.all.len() {
            let letter = self.letter(index)?;
            let was_overdue = returned_ms > letter.expires_ms() + EXPIRY_MARGIN_MS;
            // An overdue message is never sent, so its end is certain.
            if was_overdue && letter.id.is_some() && !letter.is_pending() {
                self.check(DURABLE, letter.state == SendState::Expired, |_| {
                    format!("{letter:?} was overdue before {who} had a link")
                });
            }
        }
        Some(())
    }

    /// Queues one reading that outlasts the remaining wakes, and one that lasts a day.
    fn take_readings(&mut self, who: Who, to: Who) -> Option<()> {
        let lasting = self.draft(who, to, 100)?;
        self.submit(lasting)?;
        let mut perishable = self.draft(who, to, 100)?;
        perishable.ttl_ms = DAY_MS;
        self.submit(perishable).map(drop)
    }
}
