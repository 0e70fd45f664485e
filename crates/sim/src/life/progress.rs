//! The promises of progress: mail is taken, arrives and is confirmed, and a periodic job gets its messages out.

use overlane_delivery::{PART_BYTES, QueueLimits};

use super::coverage::{CONFIRMED, FULL, JOB, MAY_LEAVE, ROOM};
use super::letters::{EXPIRY_MARGIN_MS, Letter};
use super::run::Run;
use super::steps::Who;

/// The time for redials, retransmissions and the rounds of fetching, beside that of the transfer itself.
const PATIENCE_MS: u64 = 180_000;

/// How long a user waits for what was not promised, once the link has had time to open.
const IMPATIENCE_MS: u64 = 3_000;

/// The runs in a row in which a periodic job may make no progress, and the most runs that are watched.
const IDLE_RUNS_MAX: u32 = 3;
const RUNS_MAX: u32 = 8;
const JOB_PAUSE_MS: u64 = 5_000;

/// The mails that key cards take in an inbox.
const SPARE_MAILS: u64 = 3;

/// The most bytes that a drain on a good line must hand over.
const SMALL_JOB_BYTES: u64 = 100_000;

impl Run<'_, '_> {
    /// Whether a letter has time to arrive.
    fn is_fresh(&self, letter: &Letter) -> bool {
        !letter.is_cancelled && self.world.true_ms() + EXPIRY_MARGIN_MS < letter.expires_ms()
    }

    /// Whether its sender has given it up.
    fn has_ended(&self, letter: &Letter) -> bool {
        letter.is_cancelled || self.world.true_ms() > letter.expires_ms()
    }

    /// The mails that the letters to this recipient may take at a server, for those that `counts` selects.
    fn mails(&self, to: Who, counts: impl Fn(&Letter) -> bool) -> u64 {
        let waiting = self.letters.all.iter();
        let waiting =
            waiting.filter(|letter| letter.to == to && letter.id.is_some() && !letter.is_collected);
        let mails = waiting.filter(|letter| counts(letter)).map(|letter| {
            // A server must have room for a large fan-out's copy for every recipient.
            let copies = if letter.fanout.is_some() { 3 } else { 1 };
            copies * (letter.stored_bytes() / PART_BYTES as u64 + 1)
        });
        mails.sum()
    }

    /// Whether a server has room for all mail to a recipient, even if each was deposited twice. The mail that `sender`
    /// has given up does not count.
    pub(super) fn has_room(&self, to: Who, sender: Option<Who>) -> bool {
        let letters = self.mails(to, |letter| {
            Some(letter.from) != sender || !self.has_ended(letter)
        });
        let acknowledgements = self.letters.indices(|letter| letter.from == to).len() as u64;
        let strays = self
            .letters
            .stray_mails
            .get(&to)
            .copied()
            .unwrap_or_default();
        2 * letters + acknowledgements + strays + SPARE_MAILS <= self.life.room().0
    }

    /// Whether a server has room for it, or its recipient is online.
    fn has_taker(&self, letter: &Letter, sender: Option<Who>) -> bool {
        if self.letters.estranged.contains(&(letter.from, letter.to)) {
            return false;
        }
        if self.is_on(letter.to) {
            return self.has_working_line(letter.to) && self.is_up(Who::Server);
        }
        self.has_room(letter.to, sender)
    }

    /// Whether a node has messages to hand over, and a drain on a good line has the time and the takers for them.
    pub(super) fn can_hand_over_messages(&self, who: Who) -> bool {
        let is_easy = |letter: &Letter| {
            let is_ready =
                self.has_quick_line(letter.to) && self.limits(letter.to) == QueueLimits::default();
            self.is_fresh(letter)
                && self.has_taker(letter, None)
                && (is_ready || !self.is_on(letter.to))
        };
        self.letters.unshared(who).next().is_some()
            && self.letters.pending(who).all(is_easy)
            && self
                .letters
                .pending(who)
                .map(Letter::stored_bytes)
                .sum::<u64>()
                <= SMALL_JOB_BYTES
    }

    /// Waits as `send` does, until the message has ended or the user may leave.
    pub(super) fn await_promise(&mut self, index: usize) -> Option<()> {
        let letter = self.letter(index)?;
        let Letter { from, to, .. } = letter;
        let is_promised = !self.is_on(to)
            && !to.is_server()
            && self.reaches_server(from)
            && self.is_fresh(&letter)
            && self.has_taker(&letter, Some(from));
        let bytes = self.letters.pending(from).map(Letter::stored_bytes).sum();
        let transfer_ms = self.transfer_ms(from, bytes);
        let wait_ms = if is_promised {
            PATIENCE_MS + 4 * transfer_ms
        } else {
            IMPATIENCE_MS + transfer_ms.min(PATIENCE_MS / 10)
        };
        let needs_room = self.mails(to, |_| true) > self.life.room().0;
        let began_ms = self.world.now_ms;
        let is_settled = |letter: &Letter| !letter.is_pending() || letter.promise.is_some();
        while !is_settled(&self.letter(index)?)
            && self.world.now_ms < began_ms + self.link_ms(from) + wait_ms
        {
            self.pass(250 + (self.world.now_ms - began_ms) / 8);
            self.query(index)?;
        }
        if is_promised {
            let letter = self.letter(index)?;
            self.check(
                if needs_room { ROOM } else { MAY_LEAVE },
                is_settled(&letter),
                |_| format!("the server has room, but does not take {letter:?}"),
            );
        }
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
                && !self.machine(to).is_restored
                && !letter.is_seen()
                && !letter.is_refusable
                && self.is_fresh(letter)
        })
    }

    /// Runs a consumer until the node has its promised mail, and the confirmations of its own.
    pub(super) fn stay_online(&mut self, who: Who) -> Option<()> {
        let servers = Vec::from_iter(
            self.servers()
                .into_iter()
                .filter(|&server| self.is_up(server)),
        );
        let is_reachable = |run: &Self| {
            let has_spare = servers.iter().any(|&server| run.is_linked(who, server));
            run.has_line(who) && (run.reaches_server(who) || has_spare)
        };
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
        let began_ms = self.world.now_ms;
        let stay_ms = self.link_ms(who) + IMPATIENCE_MS + 6 * self.round_trip_ms(who);
        let mut quiet_ms = began_ms;
        loop {
            self.pass(1_000 + (self.world.now_ms - quiet_ms) / 8);
            if self.read_all(who, 0)? > 0 {
                quiet_ms = self.world.now_ms;
            }
            self.refresh(who)?;
            let is_missing = owed
                .iter()
                .filter_map(|&index| self.letters.all.get(index))
                .any(|letter| !letter.is_seen())
                || unconfirmed
                    .iter()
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
            if letter.is_pending() && self.awaits_confirmation(&letter) {
                self.check(CONFIRMED, false, |_| {
                    format!("{who} is online, but gets no confirmation of {letter:?}")
                });
            }
        }
        if is_answered && transfer_ms < IMPATIENCE_MS {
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

    /// Starts and stops a node again and again, with nothing in between, until its messages have left.
    pub(super) fn run_job(&mut self, who: Who) -> Option<()> {
        self.stop(who)?;
        let has_work = |run: &Self| {
            let is_due = |letter: &Letter| run.is_fresh(letter) && run.has_taker(letter, Some(who));
            run.has_working_line(who) && run.letters.unshared(who).any(is_due)
        };
        let is_promised = has_work(self);
        let mut best = self.job_progress(who);
        let mut idle_runs = 0;
        for _ in 0..RUNS_MAX {
            let read = self.read_within_budget(who);
            self.pass(JOB_PAUSE_MS);
            self.start(who)?;
            // Such a stop says that its dial was under way, and names the call that waits for the link.
            if is_promised && !self.is_answered(who) {
                self.await_link(who);
            }
            self.stop(who)?;
            for other in self.everybody() {
                if self.is_on(other) {
                    self.read_all(other, 0)?;
                }
            }
            if !is_promised || !has_work(self) {
                break;
            }
            let progress = self.job_progress(who);
            // A full queue sets the pace, and its report makes the sender count its mail as unsent again.
            let has_moved = progress > best || self.read_within_budget(who) > read;
            idle_runs = if has_moved { 0 } else { idle_runs + 1 };
            best = best.max(progress);
            if idle_runs == IDLE_RUNS_MAX {
                break;
            }
        }
        if is_promised {
            self.check(JOB, idle_runs < IDLE_RUNS_MAX, |run| {
                let letters = Vec::from_iter(run.letters.unshared(who).take(2));
                format!("{idle_runs} runs of {who} have moved nothing of {letters:?}")
            });
        }
        Some(())
    }

    fn await_link(&mut self, who: Who) {
        let until_ms = self.world.now_ms + PATIENCE_MS;
        while !self.is_linked(who, self.server_of(who)) && self.world.now_ms < until_ms {
            self.pass(250);
        }
    }

    /// How many of a node's messages the consumers of small receive queues have seen.
    fn read_within_budget(&self, who: Who) -> u64 {
        let all = self.letters.all.iter();
        let limited = all.filter(|letter| letter.from == who && letter.meets_budget);
        limited.map(|letter| letter.seen).sum()
    }

    /// Grows with every byte of a node's messages that is known to have left it.
    fn job_progress(&self, who: Who) -> i64 {
        let sent = self.letters.all.iter().filter(|letter| letter.from == who);
        let progress = sent.map(|letter| {
            let has_left = letter.is_shared || !letter.is_pending();
            letter.seen
                + if has_left {
                    2 * letter.stored_bytes()
                } else {
                    letter.shared_bytes
                }
        });
        // Only the report of a stop shows the progress within a batch.
        progress.sum::<u64>() as i64 - self.machine(who).left_messages as i64
    }
}
