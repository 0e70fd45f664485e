//! A laptop is away for longer than mail lasts. A colleague writes to it now and then, while the servers reboot or are
//! restored. She leaves as soon as her outbox allows it, and is off when the laptop returns to one server.
//! By then another sender has filled the servers, and her first mail may come last. She returns after her messages
//! have expired.
//!
//! Invariant **the sender may leave**: each such message arrives if it is within its lifetime, and she sees
//! each one that has arrived as delivered.

use std::collections::BTreeMap;

use overlane_core::TransactionDigest;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_delivery::wire::Frame;
use overlane_delivery::{
    Input, PART_BYTES, Request, SendState, SendStatus, Stock, TTL_DEFAULT_MS, Until,
};
use overlane_logs::{LogId, LogStore as _, SEPARATE_SLOT};
use overlane_peer::inbox::{Job, Told, Work};
use overlane_storage_native::disk::Image;

use super::worker::Purpose;
use crate::check::queues::{Sent, Serial};
use crate::lifecycle::LINK_DEAD_WITHIN_MS;
use crate::node::has_queues;
use crate::world::{Event, World};

pub(super) const MAY_LEAVE: &str = "the sender may leave";

const HOUR_MS: u64 = 3_600_000;

/// How often the sender writes, and the time after each visit. Mail outlasts one pause, but not two.
const VISITS: u64 = 3;
const PAUSE_MS: (u64, u64) = (13 * HOUR_MS, 22 * HOUR_MS);

/// The time in which links to a stopped node end.
const SETTLE_MS: u64 = LINK_DEAD_WITHIN_MS + 5_000;

/// How many mails the other sender writes.
const CROWDING_MAILS: u64 = 3;

/// The time that servers get to replicate.
const REPLICATE_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Planned,
    /// The two exchange a message.
    Meeting,
    /// The recipient is off, and the sender links.
    Arriving,
    Writing,
    /// The other laptops sleep, and the sender waits until she may leave.
    Waiting,
    /// Only the servers run.
    Left,
    /// The servers are full, and get mail from another sender.
    Crowding,
    /// Only the recipient and one server run, and the first mail is delayed.
    Overtaking,
    /// That delay has ended.
    Return,
    /// The recipient and all servers run, so that its confirmations reach them.
    Confirming,
    /// Only the sender and the servers run.
    Homecoming,
    /// All nodes run again.
    Over,
}

#[derive(Debug, Default)]
pub(crate) struct Holiday {
    step: Step,
    /// The step lasts at least until then.
    until_ms: u64,
    visits: u64,
    sender: usize,
    recipient: usize,
    server: usize,
    are_servers_down: bool,
    /// The servers' mail stores before a visit.
    backups: BTreeMap<usize, Image>,
    /// The most copies that each server keeps while it is crowded.
    rooms: BTreeMap<usize, u64>,
    /// The mail that the others overtake.
    delayed: Option<TransactionDigest>,
    /// The messages, each with the true time before which the sender last expected it to arrive.
    promises: BTreeMap<Serial, Option<u64>>,
}

impl Holiday {
    pub(crate) fn has_begun(&self) -> bool {
        self.step != Step::Planned
    }
}

impl World<'_> {
    pub(crate) fn is_on_holiday(&self, node: usize) -> bool {
        let holiday = &self.delivery.holiday;
        match holiday.step {
            Step::Planned | Step::Meeting | Step::Over => false,
            Step::Overtaking | Step::Return => node != holiday.recipient && node != holiday.server,
            _ if self.is_server(node) => holiday.are_servers_down,
            Step::Arriving | Step::Writing => node == holiday.recipient,
            Step::Waiting | Step::Homecoming => node != holiday.sender,
            Step::Confirming => node != holiday.recipient,
            Step::Left | Step::Crowding => true,
        }
    }

    /// Advances the scenario, and describes what it waits for. `None` once it is over.
    pub(super) fn follow_holiday(&mut self) -> Option<String> {
        let Holiday {
            step,
            sender,
            recipient,
            visits,
            ..
        } = self.delivery.holiday;
        if let Some(obstacle) = self.holiday_obstacle() {
            return Some(format!(
                "node {sender} writes to node {recipient}, step {step:?}: {obstacle}"
            ));
        }
        let (next, lasts_ms) = match step {
            Step::Planned => {
                self.choose_colleagues()?;
                (Step::Meeting, 0)
            }
            Step::Left if visits >= VISITS => {
                self.crowd_servers();
                (Step::Crowding, SETTLE_MS)
            }
            Step::Meeting | Step::Left => self.pause_before(Step::Arriving),
            Step::Crowding if self.permille(600) => self.pause_before(Step::Overtaking),
            Step::Crowding => self.pause_before(Step::Return),
            Step::Arriving => {
                self.write_to_colleague();
                (Step::Writing, self.between(0, 2 * SETTLE_MS))
            }
            Step::Writing => {
                self.delivery.holiday.are_servers_down = false;
                if self.permille(400) {
                    self.restore_servers();
                }
                (Step::Waiting, SETTLE_MS)
            }
            Step::Waiting => (Step::Left, REPLICATE_MS),
            Step::Overtaking => {
                self.end_delay();
                (Step::Return, SETTLE_MS)
            }
            Step::Return => (Step::Confirming, REPLICATE_MS),
            Step::Confirming => self.pause_before(Step::Homecoming),
            Step::Homecoming => (Step::Over, SETTLE_MS),
            Step::Over => return None,
        };
        self.note_delivery(sender, &format!("holiday: {next:?}"));
        self.delivery.holiday.step = next;
        self.delivery.holiday.until_ms = self.now_ms + lasts_ms;
        self.delivery.ending.restart_clock(self.now_ms);
        self.ring_disturbed();
        for node in 0..self.nodes.len() {
            if self.is_on_holiday(node) {
                self.cut_power(node);
            } else {
                self.after(100, Event::Start(node));
            }
        }
        Some(format!("step {next:?} begins"))
    }

    /// Switches all nodes off for most of a day.
    fn pause_before(&mut self, next: Step) -> (Step, u64) {
        let pause_ms = self.between(PAUSE_MS.0, PAUSE_MS.1);
        self.switch_off(pause_ms);
        (next, SETTLE_MS)
    }

    fn holiday_obstacle(&mut self) -> Option<String> {
        let Holiday { step, until_ms, .. } = self.delivery.holiday;
        let mut pending = None;
        let mut unpromised = None;
        let mut missing = None;
        let mut unconfirmed = None;
        for (serial, promise_ms) in self.delivery.holiday.promises.clone() {
            let sent = self.delivery.checks.sent.get(&serial)?;
            if !sent.stored && promise_ms > Some(self.true_ms() + 2 * CLOCK_SKEW_MS) {
                missing = Some(format!("message {serial} does not arrive"));
            }
            if sent.stored && promise_ms.is_some() && sent.ended != Some(SendState::Delivered) {
                unconfirmed = Some(format!(
                    "message {serial} has arrived, but is {:?}",
                    sent.ended
                ));
            }
            if let Some(id) = sent.id.filter(|_| sent.is_pending()) {
                pending = Some(format!("message {serial} is pending"));
                if promise_ms.is_none() {
                    unpromised = Some(format!("no server confirms message {serial}"));
                }
                self.request(
                    sent.from,
                    Request::Status(id, Until::Now),
                    Purpose::Status(serial, id),
                );
            }
        }
        // Skipped hours would excuse the stranded mail of other workloads as expired.
        let unfetched = (self.mail_owed() > 0).then(|| "mail is not fetched".to_owned());
        match step {
            _ if self.now_ms < until_ms => Some("time passes".to_owned()),
            Step::Planned
            | Step::Arriving
            | Step::Writing
            | Step::Left
            | Step::Crowding
            | Step::Overtaking
            | Step::Confirming => None,
            Step::Meeting => pending.or(unfetched),
            Step::Waiting => unpromised,
            Step::Return => missing,
            Step::Homecoming => unconfirmed,
            Step::Over => pending
                .or(unfetched)
                .or(self.missing().pop())
                .or(self.delivery.checks.unacknowledged()),
        }
    }

    fn choose_colleagues(&mut self) -> Option<()> {
        let laptops = Vec::from_iter(
            (0..self.nodes.len()).filter(|&node| !self.is_server(node) && has_queues(node)),
        );
        let sender = *laptops.get(self.any_of(laptops.len()))?;
        let is_colleague = |node: &usize| {
            *node != sender
                && !self.is_shut_out(sender, *node)
                && !self.are_strangers(sender, *node)
        };
        let colleagues = Vec::from_iter(laptops.into_iter().filter(is_colleague));
        let recipient = *colleagues.get(self.any_of(colleagues.len()))?;
        self.delivery.holiday = Holiday {
            sender,
            recipient,
            server: *self.nodes.get(recipient)?.wanted.keys().next()?,
            promises: [(self.delivery.checks.next_serial(), None)].into(),
            ..Holiday::default()
        };
        self.send_batch(vec![Sent::new(sender, recipient, 100)])
    }

    fn write_to_colleague(&mut self) {
        let Holiday {
            sender,
            recipient,
            visits,
            ..
        } = self.delivery.holiday;
        if visits == 0 || self.permille(500) {
            let servers = self.nodes.iter().filter(|node| self.is_server(node.number));
            self.delivery.holiday.backups = servers
                .map(|node| (node.number, node.mail.image()))
                .collect();
        }
        self.delivery.holiday.visits += 1;
        self.delivery.holiday.are_servers_down = self.permille(400);
        let mut batch = Vec::new();
        for index in 0..self.between(1, 3) {
            let is_file = index == 0 && self.permille(400);
            let bytes = self.between(1, if is_file { 4 * PART_BYTES as u64 } else { 300 });
            let ttl_ms = match self.rng.below(16) {
                0 | 1 => HOUR_MS,
                2 => TTL_DEFAULT_MS,
                _ => MAIL_LIFE_DEFAULT_MS,
            };
            batch.push(Sent {
                ttl_ms: Some(ttl_ms),
                alone: self.permille(500),
                ..Sent::new(sender, recipient, bytes)
            });
            let serial = self.delivery.checks.next_serial() + index;
            self.delivery.holiday.promises.insert(serial, None);
        }
        self.send_batch(batch);
    }

    /// Every server loses the mail since its backup, so only the sender can bring it back.
    fn restore_servers(&mut self) {
        for (server, image) in self.delivery.holiday.backups.clone() {
            self.kill(server);
            self.note_fault("mail", || {
                format!("the mail of node {server} goes back in time")
            });
            if let Some((node, checker)) = self.nodes.get_mut(server).zip(self.checks.mail.as_mut())
            {
                node.mail.revert(&image);
                checker.restored(node.did);
            }
        }
    }

    /// Leaves each server little or no room until its next start, and has one of them write to the recipient.
    fn crowd_servers(&mut self) -> Option<()> {
        let Holiday {
            recipient, server, ..
        } = self.delivery.holiday;
        let owner = self.nodes.get(recipient)?.did;
        for node in 0..self.nodes.len() {
            let free = self.between(0, 1);
            if let Some(worker) = self.running(node).and_then(|running| running.mail.as_mut()) {
                let inboxes = worker.machine.keeper.inboxes();
                let room = inboxes.copies_held(&owner).ok()? + free;
                inboxes.set_copies_max(room);
                self.delivery.holiday.rooms.insert(node, room);
            }
        }
        if self.is_shut_out(server, recipient) {
            return None;
        }
        // They have no promise, but must arrive in the end.
        let first = self.delivery.checks.next_serial();
        let mut batch = Vec::new();
        for serial in first..first + CROWDING_MAILS {
            self.delivery.holiday.promises.insert(serial, None);
            batch.push(Sent {
                alone: true,
                ..Sent::new(server, recipient, 100)
            });
        }
        self.send_batch(batch)
    }

    /// Keeps the first mail of the sender from the recipient, as if its only holder were down.
    pub(crate) fn delay_first_mail(&mut self, node: usize, outputs: &mut Vec<Told>) {
        let holiday = &mut self.delivery.holiday;
        if holiday.step != Step::Overtaking || node != holiday.recipient {
            return;
        }
        outputs.retain(|output| match output {
            Told::Fetched(mail) if self.by_did.get(&mail.origin()) == Some(&holiday.sender) => {
                *holiday.delayed.get_or_insert(mail.digest()) != mail.digest()
            }
            _ => true,
        });
    }

    /// Lets the recipient fetch that mail, in the same run or after a power cut.
    fn end_delay(&mut self) {
        let Holiday {
            recipient, delayed, ..
        } = self.delivery.holiday;
        if self.permille(500) {
            self.cut_power(recipient);
        } else if let Some(digest) = delayed {
            let work = Work {
                job: Job::NotKept(digest),
                now_ms: self.now_at(recipient).wall_ms,
                holds_place: false,
            };
            self.queue_mail_job(recipient, work);
        }
    }

    /// The lifetime comes from the workload, so that an outbox cannot pass by promising little.
    pub(super) fn note_promise(&mut self, serial: Serial, status: &SendStatus) -> Option<()> {
        // Her last promises stand once she has left for good.
        if self.delivery.holiday.step == Step::Homecoming {
            return None;
        }
        let sent = self.delivery.checks.sent.get(&serial)?;
        let expires_ms = sent.submitted_ms + sent.ttl_ms?;
        let least_ms = sent.submitted_ms + MAIL_LIFE_DEFAULT_MS;
        let promise_ms = status
            .server_until_ms
            .map(|until_ms| until_ms.max(least_ms).min(expires_ms));
        *self.delivery.holiday.promises.get_mut(&serial)? = promise_ms;
        Some(())
    }

    /// Applies the broken variant in which a full server evicts the latest copy, as release 0.9.0 does.
    pub(crate) fn break_full_server(&mut self, node: usize, job: &Job) -> Option<()> {
        let holiday = &self.delivery.holiday;
        if self.night.settings.has_evicting_servers
            && holiday.step == Step::Crowding
            && let Job::Deposit { owner, by, .. } = job
            && by.slot == SEPARATE_SLOT
        {
            let room = *holiday.rooms.get(&node)?;
            let log = LogId::copies(owner);
            let logs = self
                .running(node)?
                .mail
                .as_mut()?
                .machine
                .keeper
                .inboxes()
                .logs();
            if logs.size(&log).ok()?.0 >= room {
                let entries = logs.store().entries(&log, 0, usize::MAX).ok()?;
                let victim = entries.iter().rfind(|entry| entry.author != by.account)?;
                logs.remove(&log, &victim.id).ok()?;
            }
        }
        Some(())
    }

    /// Applies the broken variants that follow the rules of release 0.8.0.
    pub(super) fn break_holiday(&self, input: &mut Input) {
        let settings = self.night.settings;
        match input {
            Input::Checked { stock, .. } if settings.has_unchecked_copies => {
                *stock = Stock::Complete
            }
            // Mail that seems new waits for the mail before it.
            Input::Arrival(arrival) if settings.has_chained_expiry => {
                if let Some(mail) = &mut arrival.source.mail
                    && matches!(Frame::decode(&arrival.body), Ok(Frame::Bundle(bundle)) if bundle.from > 0)
                {
                    mail.held_ms = arrival.source.received_ms;
                }
            }
            _ => {}
        }
    }
}
