//! The promises of progress: mail is taken, arrives and is confirmed.

use overlane_delivery::{PART_BYTES, QueueLimits};

use super::conditions::PATIENCE_MS;
use super::coverage::{CONFIRMED, DURABLE, FULL, MAY_LEAVE, ROOM};
use super::letters::{EXPIRY_MARGIN_MS, Letter};
use super::room::SPARE_MAILS;
use super::run::Run;
use super::steps::Who;

/// How long a user waits for what was not promised, once the link has had time to open.
const IMPATIENCE_MS: u64 = 3_000;

/// The longest that an upload may stand still once the link to a restarted server is back, beside the time of
/// [`IN_FLIGHT_BYTES`] on its line.
const STALL_MS: u64 = 10_000;
const IN_FLIGHT_BYTES: u64 = 8 * PART_BYTES as u64;

/// The longest that held mail may take once its recipient has a link to a server, beside the time of the transfer.
const HELD_MAIL_MS: u64 = 60_000;

/// How a node's upload of mail has gone so far.
#[derive(Debug, Default)]
struct Upload {
    /// The bytes that others have, and the letters that they lack.
    state: Option<(u64, usize)>,
    moved_ms: u64,
    longest_stall_ms: u64,
}

impl Run<'_, '_> {
    /// Whether a letter has time to arrive.
    pub(super) fn is_fresh(&self, letter: &Letter) -> bool {
        !letter.is_cancelled && self.world.true_ms() + EXPIRY_MARGIN_MS < letter.expires_ms()
    }

    /// Whether a server has room for it, or its recipient is online.
    pub(super) fn has_taker(&self, letter: &Letter, sender: Option<Who>) -> bool {
        if self.is_blocked(letter.from, letter.to) {
            return false;
        }
        if self.is_on(letter.to) {
            return self.has_working_line(letter.to) && self.is_up(Who::Server);
        }
        self.has_room(letter.to, sender)
    }

    /// What remains of a drain once it has handed over a node's messages. Zero if there are none, or one has no taker.
    pub(super) fn handover_spare_ms(&self, who: Who) -> u64 {
        if self.letters.unshared(who).next().is_none() {
            return 0;
        }
        let spare_ms = self.letters.pending(who).map(|letter| {
            if !self.is_fresh(letter) || !self.has_taker(letter, None) {
                0
            } else if !self.is_on(letter.to) {
                u64::MAX
            } else if self.limits(letter.to).queue_bytes < QueueLimits::default().queue_bytes {
                // A drain does not wait for a queue that is full.
                0
            } else {
                self.drain_spare_ms(letter.to, 0)
            }
        });
        spare_ms.fold(self.drain_spare_ms(who, 0), u64::min)
    }

    /// Whether a node has pending messages, and has been told of each that it may leave.
    pub(super) fn may_leave(&self, who: Who) -> bool {
        let mut pending = self.letters.pending(who);
        // The states of requests and replies are not followed.
        !self.letters.stray_mails.contains_key(&who)
            && self.letters.has_pending(who)
            && pending.all(|letter| letter.may_leave && letter.is_shared)
    }

    /// Waits as `send` does, until the message has ended or the user may leave.
    pub(super) fn await_promise(&mut self, index: usize) -> Option<()> {
        let letter = self.letter(index)?;
        let Letter { from, to, .. } = letter;
        let room = self.life.room().0;
        let has_room = self.has_room(to, Some(from));
        let may_have_room =
            self.mails(to, |letter| self.takes_room(letter, Some(from))) + SPARE_MAILS <= room;
        let is_promised = !self.is_on(to)
            && self.reaches_server(from)
            && self.is_fresh(&letter)
            && !self.is_blocked(from, to)
            && may_have_room;
        let bytes = self.letters.pending(from).map(Letter::stored_bytes).sum();
        let transfer_ms = self.transfer_ms(from, bytes);
        let wait_ms = if is_promised {
            PATIENCE_MS + 4 * transfer_ms
        } else {
            IMPATIENCE_MS + transfer_ms.min(PATIENCE_MS / 10)
        };
        let needs_room = self.mails(to, |letter| !letter.is_collected) > room;
        let is_interrupted = self.restarting() == Some(self.server_of(from));
        let began_ms = self.world.now_ms;
        let mut upload = Upload::default();
        let is_settled = |letter: &Letter| !letter.is_pending() || letter.promise.is_some();
        while !is_settled(&self.letter(index)?)
            && self.world.now_ms < began_ms + self.link_ms(from) + wait_ms
        {
            self.pass(250 + (self.world.now_ms - began_ms) / 8);
            self.query(index)?;
            if is_interrupted {
                self.watch_upload(from, &mut upload)?;
            }
        }
        // Between the least and the most that the letters may need, only the server knows whether it has room.
        if is_promised && (has_room || !self.is_any_full(to)) {
            let letter = self.letter(index)?;
            self.check(
                if needs_room { ROOM } else { MAY_LEAVE },
                is_settled(&letter),
                |_| format!("the server has room, but does not take {letter:?}"),
            );
            if is_interrupted {
                let stalled_ms = upload.longest_stall_ms;
                let limit_ms = STALL_MS + 2 * self.transfer_ms(from, IN_FLIGHT_BYTES);
                self.check(MAY_LEAVE, stalled_ms <= limit_ms, |_| {
                    format!("the link is back, but {letter:?} stands still for {stalled_ms} ms")
                });
            }
        }
        Some(())
    }

    fn watch_upload(&mut self, from: Who, upload: &mut Upload) -> Option<()> {
        self.refresh(from)?;
        let pending = self.letters.pending(from);
        let shared_bytes = pending.map(|letter| letter.shared_bytes).sum();
        let state = (shared_bytes, self.letters.unshared(from).count());
        // The time that retransmissions take is the line's.
        let now_ms = self.world.now_ms.saturating_sub(self.world.net.resends_ms);
        let is_uploading = self.has_link(from) && state.1 > 0;
        if !is_uploading || upload.state != Some(state) {
            upload.state = Some(state);
            upload.moved_ms = now_ms;
        }
        let stall_ms = now_ms.saturating_sub(upload.moved_ms);
        upload.longest_stall_ms = upload.longest_stall_ms.max(stall_ms);
        Some(())
    }

    /// The letters that must reach a recipient from one of these servers.
    pub(super) fn owed(&self, to: Who, servers: &[Who]) -> Vec<usize> {
        self.letters.indices(|letter| {
            let is_held = letter.promise.as_ref().is_some_and(|promise| {
                self.world.true_ms() + EXPIRY_MARGIN_MS < promise.until_ms
                    && servers
                        .iter()
                        .any(|server| promise.servers.contains(server))
            });
            letter.to == to
                && is_held
                && !letter.may_be_lost
                && !letter.is_seen()
                && !letter.is_refusable
                && self.is_fresh(letter)
        })
    }

    /// Runs a consumer until the node has its promised mail and the confirmations of its own, and its overdue
    /// messages have expired.
    pub(super) fn stay_online(&mut self, who: Who) -> Option<()> {
        let servers = Vec::from_iter(
            self.servers()
                .into_iter()
                .filter(|&server| self.is_up(server)),
        );
        let is_linked = |run: &Self| {
            run.has_line(who) && servers.iter().any(|&server| run.is_linked(who, server))
        };
        let is_reachable = |run: &Self| run.reaches_server(who) || is_linked(run);
        let owed = self.owed(who, &servers);
        let unconfirmed = self.letters.indices(|letter| {
            letter.from == who && letter.is_pending() && self.awaits_confirmation(letter)
        });
        let waiting = self
            .letters
            .all
            .iter()
            .filter(|letter| letter.to == who && !letter.is_collected);
        let transfer_ms = self.transfer_ms(who, waiting.map(Letter::stored_bytes).sum());
        let is_answered = self.is_answered(who) && self.is_calm() && !self.has_late_mail(who);
        // A link must confirm the clock, and every server may hold a confirmation.
        let can_expire = is_answered && !who.is_server() && servers == self.servers();
        let overdue = self.letters.indices(|letter| {
            let is_overdue = self.world.true_ms() > letter.expires_ms() + EXPIRY_MARGIN_MS;
            can_expire && letter.from == who && letter.is_pending() && is_overdue
        });
        let spare_ms = IMPATIENCE_MS.saturating_sub(transfer_ms);
        let leeway = self.leeway(if is_answered { spare_ms } else { 0 });
        let began_ms = self.world.now_ms;
        let stay_ms = self.link_ms(who) + IMPATIENCE_MS + 6 * self.round_trip_ms(who);
        let mut quiet_ms = began_ms;
        let held_ms = HELD_MAIL_MS + 4 * transfer_ms;
        let mut mail_due_ms = began_ms + held_ms;
        loop {
            let step_ms = 1_000 + (self.world.now_ms - quiet_ms) / 8;
            self.pass(match mail_due_ms.saturating_sub(self.world.now_ms) {
                0 => step_ms,
                left_ms => step_ms.min(left_ms),
            });
            if self.read_all(who, 0)? > 0 {
                quiet_ms = self.world.now_ms;
            }
            self.refresh(who)?;
            let mut promised = owed.iter().filter_map(|&index| self.letter(index));
            let unseen = promised.find(|letter| !letter.is_seen());
            if !is_linked(self) {
                mail_due_ms = self.world.now_ms + held_ms;
            }
            if let Some(letter) = unseen.as_ref().filter(|letter| self.is_fresh(letter))
                && self.world.now_ms >= mail_due_ms
            {
                self.check(MAY_LEAVE, false, |_| {
                    format!("{who} has had a link for {held_ms} ms, but lacks {letter:?}")
                });
                return Some(());
            }
            let is_missing = unseen.is_some()
                || unconfirmed
                    .iter()
                    .chain(&overdue)
                    .filter_map(|&index| self.letters.all.get(index))
                    .any(Letter::is_pending);
            let limit_ms = match (is_missing, is_reachable(self)) {
                (true, true) => stay_ms + PATIENCE_MS + 4 * transfer_ms,
                // It may yet find a spare server.
                (true, false) => stay_ms + PATIENCE_MS / 10,
                (false, _) => stay_ms,
            };
            if self.world.now_ms >= quiet_ms + limit_ms {
                break;
            }
        }
        // A line or a spare that has come late has not had its full time.
        let has_had_time = self.world.now_ms >= quiet_ms + PATIENCE_MS;
        for letter in Vec::from_iter(owed.into_iter().filter_map(|index| self.letter(index))) {
            if letter.is_seen() || (has_had_time && self.is_fresh(&letter)) {
                let promise = if letter.meets_budget && letter.is_seen() {
                    FULL
                } else {
                    MAY_LEAVE
                };
                self.check(promise, letter.is_seen(), |_| {
                    format!("{who} is online, but does not get {letter:?}")
                });
            }
        }
        for letter in Vec::from_iter(
            unconfirmed
                .into_iter()
                .filter_map(|index| self.letter(index)),
        ) {
            // It may wait at any of the servers.
            let is_due = has_had_time && servers == self.servers();
            if is_due && letter.is_pending() && self.awaits_confirmation(&letter) {
                self.check(CONFIRMED, false, |_| {
                    format!("{who} is online, but gets no confirmation of {letter:?}")
                });
            }
        }
        for index in overdue {
            let letter = self.letter(index)?;
            if has_had_time || !letter.is_pending() {
                self.check(DURABLE, !letter.is_pending(), |_| {
                    format!("{who} is online, but {letter:?} outlives its time")
                });
            }
        }
        let has_caught_up = self.is_within(leeway);
        if self.reaches_server(who) {
            self.await_retractions(who);
        }
        if has_caught_up {
            self.note_confirmations(who);
            for letter in self
                .letters
                .all
                .iter_mut()
                .filter(|letter| letter.to == who)
            {
                letter.is_collected |= letter.is_seen();
            }
        }
        Some(())
    }
}
