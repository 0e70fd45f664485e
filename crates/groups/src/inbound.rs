//! Handles messages from other nodes.

use overlane_core::Did;
use overlane_core::wire::cbor::Reader;
use overlane_logs::{Access, Event, Frame, LogId, LogsError, Peer, Rules};

use super::keys::AskedPost;
use super::state::Follower;
use super::wire::{FrameBytes, WireMessage};
use super::{FOLLOW_MS, Groups};
use crate::Now;

impl Groups {
    pub(super) fn dispatch_message(&mut self, from: Did, body: &[u8], now: Now) {
        self.counters.heard += 1;
        match WireMessage::read(body) {
            Ok(WireMessage::Frames(frames)) => self.handle_frames(from, &frames, now),
            Ok(WireMessage::Greet {
                log,
                revision,
                follows,
            }) => self.handle_greeting(from, log, revision, follows, now),
            Ok(WireMessage::Greeted {
                log,
                revision,
                entries,
                bytes,
            }) => {
                self.note_revision(log, from, revision);
                self.greeting_answered(from, log, revision, (entries, bytes), now);
            }
            Ok(WireMessage::Roster(bytes)) => self.handle_roster(from, bytes, None, now),
            Ok(WireMessage::History { roster, history }) => {
                self.handle_roster(from, roster, Some(history), now);
            }
            Ok(WireMessage::News(log)) => self.handle_news(from, log, now),
            Ok(WireMessage::Follow(log, seq)) => self.handle_follow(from, log, seq, now),
            Ok(WireMessage::Fetched(log, below)) => {
                self.handle_fetched(from, log, below, now);
            }
            Ok(WireMessage::AskTickets(name)) => self.serve_tickets(from, name),
            Ok(WireMessage::Tickets(name, tickets)) => {
                self.searches.handle_tickets(from, name, tickets)
            }
            Ok(WireMessage::AskRule(log)) => self.report_rule(from, log),
            Ok(WireMessage::HasRule(log, rank)) => self.handle_rule_rank(from, log, rank),
            Ok(WireMessage::Rule(bytes)) => {
                let handled = self.handle_rule(from, bytes, now);
                self.counters.malformed += u64::from(handled.is_err());
            }
            Ok(WireMessage::Keys(bytes)) => self.handle_shared_keys(from, bytes),
            Ok(WireMessage::Watch(log)) => self.handle_watch(from, log),
            Ok(WireMessage::Watching(log)) => self.handle_watching(from, log),
            Ok(WireMessage::Unwatch(log)) => {
                self.note_follower(from, log, false);
                self.check_other_host(log, from);
            }
            Ok(WireMessage::Locate(log, wanted)) => self.serve_start(from, log, wanted, None, now),
            Ok(WireMessage::LocateAfter(log, wanted, starts)) => {
                self.serve_start(from, log, wanted, Some(&starts), now)
            }
            Ok(WireMessage::AskProgress(log)) => self.serve_progress(from, log),
            Ok(WireMessage::Progress {
                log,
                end,
                keeps_latest,
                authors,
            }) => {
                self.handle_latest_kept(from, log, keeps_latest);
                self.handle_progress(from, log, end, authors);
            }
            Ok(WireMessage::KeepsLatest(log, keeps_latest)) => {
                self.handle_latest_kept(from, log, keeps_latest)
            }
            Ok(WireMessage::Audit {
                log,
                request,
                posts,
            }) => self.serve_audit(from, log, request, &posts),
            Ok(WireMessage::Audited {
                log,
                request,
                denied,
            }) => {
                self.handle_audited(from, log, request, &denied, now);
            }
            Ok(WireMessage::Located(log, located)) => self.handle_located(from, log, located),
            Ok(WireMessage::Leave(log)) => self.handle_leave(from, log, now),
            Ok(WireMessage::NotHere(log)) => {
                // A node that was only asked for keys may just lack the roster that lists this one.
                let was_asked = self.key_request_refused(from, log, now);
                if !was_asked || self.sync(&log, &from).is_some() {
                    self.handle_not_here(from, log, now);
                }
            }
            Ok(WireMessage::AskPostKeys { log, to, posts }) => {
                let posts = posts.iter().map(AskedPost::Named);
                let served = self.serve_post_keys(from, log, to, posts, now);
                self.counters.malformed += u64::from(served.is_err());
            }
            Ok(WireMessage::ShowPosts { log, to, posts }) => {
                let posts = posts.iter().map(|post| AskedPost::Shown(post.0));
                let served = self.serve_post_keys(from, log, to, posts, now);
                self.counters.malformed += u64::from(served.is_err());
            }
            Ok(WireMessage::Periods(log, periods)) => self.handle_periods(from, log, periods),
            Ok(WireMessage::SignedPeriods(list)) => {
                let handled = self.handle_signed_periods(list);
                self.counters.malformed += u64::from(handled.is_err());
            }
            Ok(WireMessage::PostKeys { log, secret, keys }) => {
                let handled = self.handle_post_keys(from, log, secret, &keys, now);
                self.counters.malformed += u64::from(handled.is_err());
            }
            Ok(WireMessage::AskEarlier {
                log,
                epoch,
                revision,
            }) => self.serve_earlier(from, log, epoch, revision),
            Ok(WireMessage::Earlier(bytes)) => self.handle_earlier(from, bytes, now),
            Ok(WireMessage::NoEarlier { log, epoch }) => {
                self.handle_no_earlier(from, log, epoch, now)
            }
            Err(_) => self.counters.malformed += 1,
        }
    }

    /// Handles log frames, which only accounts on the log's roster may send.
    fn handle_frames(&mut self, from: Did, frames: &[FrameBytes<'_>], now: Now) {
        self.verify_ahead(&from, frames, now);
        // The last log for which this message has caused each kind of notification.
        let mut forwarded_to = None;
        let mut posted_to = None;
        let mut missed_in = None;
        for FrameBytes(frame) in frames {
            let Some(log) = log_of(frame) else {
                self.counters.malformed += 1;
                continue;
            };
            if self.access(&log, &from) == Access::None {
                // One short reply covers the rest of the message too.
                return self.reject_stranger(from, log);
            }
            if self.logs.is_full() {
                self.commit(now);
                self.has_filled = true;
            }
            if self.failure.is_some() {
                return;
            }
            let decoded = Frame::from_bytes(frame).ok();
            // The feed is no sign that a sync is advancing.
            if let Some(Frame::Feed { seq, envelope, .. }) = decoded {
                if !self.handle_feed(log, from, (seq, envelope), frame, now)
                    && missed_in.replace(log) != Some(log)
                {
                    self.handle_news(from, log, now);
                }
                continue;
            }
            self.rearm_follower(log, from);
            self.note_sync_frame(log, from, now);
            self.note_host_fetching(log, from, now);
            if let Some(sync) = self.sync(&log, &from) {
                sync.regreetings.note_progress(now);
                if let Some(Frame::Push { seq, .. } | Frame::SendAck { seq, .. }) = decoded {
                    sync.seen_below = sync.seen_below.max(seq.saturating_add(1));
                }
            }
            let is_post = matches!(decoded, Some(Frame::Send { .. }));
            self.remind_at_once(log, from, is_post && posted_to.replace(log) != Some(log));
            if self.handle_offer_answer(log, from, frame, now) {
                continue;
            }
            let events = self.logs.staged().len();
            if !self.handle_log_frame(from, frame, now) {
                continue;
            }
            let is_forwarded =
                |event: &Event| matches!(event, Event::Kept { entry, .. } if entry.author != from);
            // The post's author is notified too, because it may take the post for lost.
            if self.logs.staged().iter().skip(events).any(is_forwarded)
                && forwarded_to.replace(log) != Some(log)
            {
                self.notify_unfed(log, &from, now);
            }
            if let Some(answer) = decoded {
                self.handle_direct_answer(log, from, answer, now);
            }
        }
    }

    /// Passes a frame to the logs, and returns whether they have processed it.
    pub(super) fn handle_log_frame(&mut self, from: Did, frame: &[u8], now: Now) -> bool {
        // A group's log is divided among authors, and a member brings only its own posts, so its
        // connection does not matter. Connection slots are for inboxes, which strangers write to.
        let peer = Peer {
            account: from,
            slot: 0,
        };
        let events = self.logs.staged().len();
        match self.logs.handle_frame(peer, frame, now.wall_ms) {
            Ok(()) => {
                self.note_regained(frame, events, now);
                self.redate_refused(now);
                return true;
            }
            Err(LogsError::Peer(_)) => self.counters.malformed += 1,
            Err(error) => self.fail(&error),
        }
        false
    }

    fn handle_greeting(&mut self, from: Did, log: LogId, revision: u64, follows: bool, now: Now) {
        if self.access(&log, &from) == Access::None {
            // A node that this one asks for the first roster may be bringing it.
            let waits = self.groups.get(&log).is_some_and(|group| {
                let known = group.row.owner == from || group.row.hosts.contains(&from);
                group.roster.is_none() && known
            });
            if !waits {
                return self.reject_stranger(from, log);
            }
        }
        let size = self.logs.size(&log);
        let Ok((entries, bytes)) = self.check(size) else {
            return;
        };
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        group.keyring.search.note_reachable(from, now);
        group.quiet.note_greeting(&from);
        if revision == 0 {
            // It has no roster, or it is about to compare this node's.
            group.compared.insert(from);
        }
        // Revision 0 makes the other node send its roster first.
        let own = match group.compared.contains(&from) {
            true => group.revision(),
            false => 0,
        };
        let has_fetched = group.unfetched.note_greeting(from, follows, now);
        if follows && group.is_host(&self.did) {
            let until_ms = now.steady_ms.saturating_add(FOLLOW_MS);
            let told = false;
            group.followers.insert(from, Follower { until_ms, told });
        }
        if has_fetched {
            self.note_fetched(log, u64::MAX);
        }
        self.note_revision(log, from, revision);
        if follows {
            self.note_follower(from, log, true);
            self.announce_latest_kept(from, log);
        }
        if revision == 0 {
            self.renew_watch(from, log);
        }
        self.offer_keys(from, log, revision);
        if own > revision {
            self.send_roster(from, log);
        }
        let greeted = WireMessage::Greeted {
            log,
            revision: own,
            entries,
            bytes,
        };
        self.send(from, &greeted);
    }

    /// Makes every follower greet this host, to learn of a change that is no post.
    pub(super) fn notify_followers(&mut self, log: LogId, now: Now) {
        if let Some(group) = self.groups.get_mut(&log) {
            group.await_greetings();
        }
        let own = self.did;
        self.notify_unfed(log, &own, now);
    }

    /// Notifies the followers that get no feed of a change, each once until it syncs again.
    pub(super) fn notify_unfed(&mut self, log: LogId, author: &Did, now: Now) {
        self.expect_greetings(log, author, now);
        let own = self.did;
        let Some(group) = self.groups.get_mut(&log).filter(|it| it.is_host(&own)) else {
            return;
        };
        if *author == own {
            group.unfetched.note_change(now);
        }
        group
            .followers
            .retain(|_, follower| follower.until_ms > now.steady_ms);
        let mut told = Vec::new();
        for (did, follower) in &mut group.followers {
            if did != author && !follower.told && !group.feeds.contains_key(did) {
                follower.told = true;
                told.push(*did);
            }
        }
        for did in told {
            self.counters.news += 1;
            self.send(did, &WireMessage::News(log));
        }
    }

    pub(super) fn access(&mut self, log: &LogId, node: &Did) -> Access {
        self.logs.rules().access(log, node)
    }

    /// A follower that syncs is notified of the next new post again.
    fn rearm_follower(&mut self, log: LogId, from: Did) {
        let follower = self
            .groups
            .get_mut(&log)
            .and_then(|group| group.followers.get_mut(&from));
        if let Some(follower) = follower {
            follower.told = false;
        }
    }
}

/// The log that a frame claims to belong to. The rest of the frame is not decoded.
fn log_of(frame: &[u8]) -> Option<LogId> {
    let mut reader = Reader::new(frame);
    reader.array().ok()?;
    reader.u8().ok()?;
    reader.byte_array().ok().map(LogId)
}
