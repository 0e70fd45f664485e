//! The conditions of the promises. The manual states each of them, and the simulator's page says where.
//!
//! A line is never excused for its kind, such as a rate or a loss. It is excused if the time that it needs exceeds a
//! limit of the manual. Losses are random, so a [`Leeway`] counts those that really occur.

use overlane_delivery::PART_BYTES;
use overlane_host::lifecycle::{ANSWER_MS, READY_MS};

use super::letters::Letter;
use super::run::Run;
use super::steps::{Verb, Who};
use crate::lifecycle::LINK_DEAD_WITHIN_MS;

/// What a slow commit or a timer's tick may add to a time limit.
pub(super) const MOMENT_MS: u64 = 600;

/// After this time, the nodes have noticed that one has vanished or that a line has returned.
pub(super) const CALM_MS: u64 = 2 * LINK_DEAD_WITHIN_MS;

/// The time for redials, retransmissions and the rounds of fetching, beside that of the transfer itself.
pub(super) const PATIENCE_MS: u64 = 180_000;

/// The manual's limits on a drain over an open link, and on one that includes a dial.
const DRAIN_MS: u64 = 5_000;
const DIAL_AND_DRAIN_MS: u64 = 8_000;

/// The round trips in which a node finds that a recipient is offline, finds its holders and deposits a mail.
const DEPOSIT_ROUND_TRIPS: u64 = 8;

/// The time that the commits of one part of a message may take.
const PART_COMMITS_MS: u64 = 150;

/// Longer retransmissions can make a line count as silent, or a dial as unanswered.
const RESENDS_MAX_MS: u64 = 1_000;

/// A line that is slower than 256 kbit/s may not carry one part of a message within a drain.
const WORKING_BYTES_PER_SECOND: u64 = 32_000;

/// The time that a promise has to spare, as the total of retransmission delays at which it is used up.
#[derive(Debug, Clone, Copy)]
pub(super) struct Leeway(u64);

impl Run<'_, '_> {
    // Machines and lines.

    pub(super) fn is_on(&self, who: Who) -> bool {
        let node = self.world.nodes.get(who.node());
        node.is_some_and(|node| node.running.is_some())
    }

    pub(super) fn is_tab(&self, who: Who) -> bool {
        self.life.is_tab(who.node())
    }

    pub(super) fn has_line(&self, who: Who) -> bool {
        let until_ms = self.machine(who).cut_until_ms;
        // What the line has held back is retransmitted within a second.
        until_ms == 0 || self.world.now_ms > until_ms + 1_000
    }

    pub(super) fn is_up(&self, who: Who) -> bool {
        self.is_on(who) && self.has_line(who)
    }

    /// Whether both ends list the link in their status.
    pub(super) fn is_linked(&self, one: Who, other: Who) -> bool {
        let ends = [one, other].map(|who| self.world.nodes.get(who.node()));
        let [Some(one), Some(other)] = ends else {
            return false;
        };
        one.linked().contains(&other.did) && other.linked().contains(&one.did)
    }

    /// Whether it is linked to its configured peer, or is the running server that has none.
    pub(super) fn has_link(&self, who: Who) -> bool {
        let server = self.server_of(who);
        self.is_on(who) && (who == server || self.is_linked(who, server))
    }

    /// Whether it can reach its server, however slowly.
    pub(super) fn reaches_server(&self, who: Who) -> bool {
        self.has_line(who) && self.is_up(self.server_of(who))
    }

    fn bytes_per_second(&self, who: Who) -> Option<u64> {
        let rates = [who, self.server_of(who)].map(|end| self.machine(end).bytes_per_second);
        rates.into_iter().flatten().min()
    }

    /// Whether it reaches its server at a rate at which a short program can send.
    pub(super) fn has_working_line(&self, who: Who) -> bool {
        let rate = self.bytes_per_second(who);
        self.reaches_server(who) && rate.is_none_or(|rate| rate >= WORKING_BYTES_PER_SECOND)
    }

    /// Whether its server is answering, as "Start and stop" defines that: the signed answer comes within
    /// [`ANSWER_MS`], and the rest within [`READY_MS`].
    pub(super) fn is_answered(&self, who: Who) -> bool {
        let is_disturbed = self.is_on(who) && self.machine(who).is_disturbed;
        self.reaches_server(who)
            && !is_disturbed
            && self.restarting() != Some(self.server_of(who))
            && self.answer_ms(who) + MOMENT_MS < ANSWER_MS
            && self.spare_ms(who) > 0
    }

    /// Whether its line is so good that it has no reason to drop a live message.
    pub(super) fn has_quick_line(&self, who: Who) -> bool {
        let ends = [who, self.server_of(who)].map(|end| self.world.net.uplink(end.node()));
        self.is_answered(who)
            && self.link_ms(who) <= 2_000
            && self.bytes_per_second(who).is_none()
            && ends.iter().all(|uplink| uplink.loss_permille == 0)
            && self.is_calm()
    }

    /// Whether the routes have had time to follow the last machine that has vanished, and the last server that has
    /// stopped or started.
    pub(super) fn is_calm(&self) -> bool {
        let now_ms = self.world.now_ms;
        let is_redialling = |server: Who| {
            self.is_on(server) && self.is_on(Who::Server) && self.machine(server).is_disturbed
        };
        let has_returned = |who: Who| {
            let until_ms = self.machine(who).cut_until_ms;
            self.is_on(who)
                && self.machine(who).started_ms < until_ms
                && (until_ms..until_ms + CALM_MS).contains(&now_ms)
        };
        self.upset_ms
            .is_none_or(|upset_ms| now_ms > upset_ms + CALM_MS)
            && self.restarting().is_none()
            && !self.servers().into_iter().any(is_redialling)
            && !self.everybody().into_iter().any(has_returned)
    }

    pub(super) fn has_late_mail(&self, who: Who) -> bool {
        let stage = self.world.life.as_ref();
        stage.is_some_and(|stage| stage.late_mail.contains_key(&who.node()))
    }

    /// Whether one of the two blocks the other now.
    pub(super) fn is_blocked(&self, one: Who, other: Who) -> bool {
        let blocks = &self.letters.blocks;
        blocks.contains(&(one, other)) || blocks.contains(&(other, one))
    }

    // Estimates of time.

    pub(super) fn round_trip_ms(&self, who: Who) -> u64 {
        let net = &self.world.net;
        // A jitter of up to a quarter comes on top.
        net.latency_ms(who.node(), self.server_of(who).node()) * 9 / 4
    }

    /// The time from a start until the server's signed answer.
    fn answer_ms(&self, who: Who) -> u64 {
        MOMENT_MS + self.world.net.uplink(who.node()).dial_ms + 2 * self.round_trip_ms(who)
    }

    /// The time from a start until the link is open.
    pub(super) fn link_ms(&self, who: Who) -> u64 {
        let uplink = |who: Who| self.world.net.uplink(who.node());
        let open_ms = uplink(who).open_ms.max(uplink(self.server_of(who)).open_ms);
        self.answer_ms(who) + open_ms + 2 * self.round_trip_ms(who)
    }

    /// A generous estimate of the time that these bytes take on its line.
    pub(super) fn transfer_ms(&self, who: Who, bytes: u64) -> u64 {
        let round_trips = bytes / (2 * PART_BYTES as u64);
        let rate = self.bytes_per_second(who);
        rate.map_or(0, |rate| 2_000 * bytes / rate) + round_trips * self.round_trip_ms(who)
    }

    /// The bytes of the messages that may be crossing its line, in either direction.
    pub(super) fn load_bytes(&self, who: Who) -> u64 {
        let crosses = |letter: &&Letter| {
            let may_come = letter.to == who && letter.id.is_some() && !letter.is_seen();
            may_come || (letter.from == who && letter.is_pending())
        };
        let crossing = self.letters.all.iter().filter(crosses);
        crossing.map(Letter::stored_bytes).sum()
    }

    /// How long a small message waits behind those. Only a tab's lanes do not share a slow line.
    pub(super) fn backlog_ms(&self, who: Who) -> u64 {
        if self.is_tab(who) && self.bytes_per_second(who).is_some() {
            return self.transfer_ms(who, self.load_bytes(who));
        }
        0
    }

    /// What remains of [`READY_MS`] once it has linked, and exchanged its first messages. A slow line finishes the part
    /// that it is carrying first.
    pub(super) fn spare_ms(&self, who: Who) -> u64 {
        let first_ms = 6 * self.round_trip_ms(who) + self.transfer_ms(who, PART_BYTES as u64 / 2);
        READY_MS.saturating_sub(self.link_ms(who) + first_ms + self.backlog_ms(who) + 3 * MOMENT_MS)
    }

    /// What remains of a drain that begins now, once it has handed over the node's messages and these further bytes.
    pub(super) fn drain_spare_ms(&self, who: Who, further_bytes: u64) -> u64 {
        if !self.is_answered(who) || !self.is_calm() {
            return 0;
        }
        let limit_ms = if self.has_link(who) {
            DRAIN_MS
        } else {
            DIAL_AND_DRAIN_MS.saturating_sub(self.link_ms(who))
        };
        let bytes = self.load_bytes(who) + further_bytes;
        // A mail crosses the line once for each holder.
        let transfer_ms = 2 * self.transfer_ms(who, bytes);
        let commits_ms = 2 * MOMENT_MS + bytes / PART_BYTES as u64 * PART_COMMITS_MS;
        limit_ms.saturating_sub(
            DEPOSIT_ROUND_TRIPS * self.round_trip_ms(who) + transfer_ms + commits_ms,
        )
    }

    /// Begins to count retransmissions against this time, on all lines, because any node can relay or hold mail. With zero, the promise's conditions have failed already.
    pub(super) fn leeway(&self, spare_ms: u64) -> Leeway {
        Leeway(self.world.net.resends_ms + spare_ms.min(RESENDS_MAX_MS))
    }

    /// Whether the conditions held when the leeway was taken, and no losses have used it up since.
    pub(super) fn is_within(&self, leeway: Leeway) -> bool {
        self.world.net.resends_ms < leeway.0
    }
}

impl super::Life {
    /// Whether a laptop's node runs in a browser tab.
    pub(crate) fn is_tab(&self, node: usize) -> bool {
        let tabs = self.steps.iter().filter(|step| step.verb == Verb::Tab);
        let mut tabs = tabs.map(|step| step.who);
        tabs.any(|who| !who.is_server() && who.node() == node)
    }
}
