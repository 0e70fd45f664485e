//! The room for mail at the servers: how much the letters need, and whether ended ones have freed theirs.

use overlane_core::Did;
use overlane_delivery::{PART_BYTES, SendState};
use overlane_logs::{LogId, LogStore as _};

use super::conditions::PATIENCE_MS;
use super::coverage::ROOM;
use super::letters::Letter;
use super::run::Run;
use super::steps::Who;

/// The mails that key cards take in an inbox.
pub(super) const SPARE_MAILS: u64 = 3;

fn is_given_up(letter: &Letter) -> bool {
    matches!(
        letter.state,
        SendState::Cancelled
            | SendState::CancelledUnconfirmed
            | SendState::Expired
            | SendState::ExpiredUnconfirmed
    )
}

impl Run<'_, '_> {
    /// The mails that the letters to this recipient take at a server, for those that `counts` selects.
    pub(super) fn mails(&self, to: Who, counts: impl Fn(&Letter) -> bool) -> u64 {
        let sent = self.letters.all.iter();
        let sent = sent.filter(|letter| letter.to == to && letter.id.is_some());
        let mails = sent.filter(|letter| counts(letter)).map(|letter| {
            // A server must have room for a large fan-out's copy for every recipient.
            let copies = if letter.fanout.is_some() { 3 } else { 1 };
            copies * (letter.stored_bytes() / PART_BYTES as u64 + 1)
        });
        mails.sum()
    }

    /// The most mails that those letters and all other traffic can leave for a recipient. A sender deposits a mail
    /// again if its receipt is lost.
    pub(super) fn most_mails(&self, to: Who, counts: impl Fn(&Letter) -> bool) -> u64 {
        let acknowledgements = self.letters.indices(|letter| letter.from == to).len() as u64;
        let strays = self.letters.stray_mails.get(&to).copied();
        2 * self.mails(to, counts) + acknowledgements + strays.unwrap_or(0) + SPARE_MAILS
    }

    /// Whether a letter may take room. One that `sender` has given up does not, unless the sender cannot delete it.
    pub(super) fn takes_room(&self, letter: &Letter, sender: Option<Who>) -> bool {
        let has_ended = letter.is_cancelled || self.world.true_ms() > letter.expires_ms();
        !letter.is_collected && (Some(letter.from) != sender || !has_ended)
    }

    /// Whether a server is certain to have room for all mail to a recipient.
    pub(super) fn has_room(&self, to: Who, sender: Option<Who>) -> bool {
        self.most_mails(to, |letter| self.takes_room(letter, sender)) <= self.life.room().0
    }

    /// The senders of the copies that a server keeps for a recipient. `None` if it is off.
    pub(super) fn copies_at(&mut self, server: Who, to: Who) -> Option<Vec<Did>> {
        let log = LogId::copies(&self.world.account_of(to.node())?);
        let now_ms = self.world.now_at(server.node()).wall_ms;
        let worker = self.world.running(server.node())?.mail.as_mut()?;
        let store = worker.machine.keeper.inboxes().logs().store();
        let entries = store.entries(&log, 0, usize::MAX).ok()?.into_iter();
        let kept = entries.filter(|entry| entry.expires_ms > now_ms);
        Some(kept.map(|entry| entry.author).collect())
    }

    /// How many of them are from this sender.
    pub(super) fn copies_from(&mut self, from: Who, server: Who, to: Who) -> u64 {
        let sender = self.world.account_of(from.node());
        let senders = self.copies_at(server, to).unwrap_or_default().into_iter();
        senders.filter(|&author| Some(author) == sender).count() as u64
    }

    /// Whether a server has really run out of room for a recipient. It keeps the last 32nd for small senders.
    pub(super) fn is_any_full(&mut self, to: Who) -> bool {
        let room = self.life.room().0;
        self.servers().into_iter().any(|server| {
            let copies = self.copies_at(server, to).unwrap_or_default().len() as u64;
            copies + room / 32 + 1 >= room
        })
    }

    /// Checks that the server of a sender that is online keeps no mail that the sender has given up.
    pub(super) fn await_retractions(&mut self, from: Who) {
        let server = self.server_of(from);
        for to in self.everybody() {
            let is_pair = |letter: &Letter| letter.from == from && letter.to == to;
            let mut letters = self.letters.all.iter();
            if !letters.any(|letter| is_pair(letter) && is_given_up(letter)) {
                continue;
            }
            let most = self.most_mails(to, |letter| {
                // A sender that cannot read the confirmation deposits a collected message again, as it has not ended.
                let may_be_repeated = letter.is_pending() && !self.awaits_confirmation(letter);
                is_pair(letter)
                    && (!letter.is_collected || may_be_repeated)
                    && (!is_given_up(letter) || letter.may_leave_mail)
            });
            let until_ms = self.world.now_ms + PATIENCE_MS;
            while self.copies_from(from, server, to) > most && self.world.now_ms < until_ms {
                self.pass(1_000);
            }
            let copies = self.copies_from(from, server, to);
            self.check(ROOM, copies <= most, |_| {
                format!("{server} keeps {copies} mails of {from} for {to}, but {most} suffice for those that have not ended")
            });
        }
    }
}
