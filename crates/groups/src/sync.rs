//! Schedules and runs the syncs with each host.

use overlane_core::{Coded as _, Did};
use overlane_logs::{LogId, LogsError, NO_ROOM, Numbering, Refusal, is_numbered_anew, is_passing};
use overlane_recon::{Bound, End, Report};

use super::regreet::Regreetings;
use super::state::{Group, HostRequest, HostSync, Stage, Withheld};
use super::wire::WireMessage;
use super::{
    AskId, EVERY_MS, Effect, GREETING_MS, Groups, GroupsError, PAUSE_MS, RETRY, Reply, SYNCS_MAX,
};
use crate::Now;

/// The least time between a sync and one that the host triggers, in milliseconds.
const NEWS_PAUSE_MS: u64 = 100;

/// That pause is longer after a sync that compared more than this many posts for each of its milliseconds.
const COMPARED_PER_MS: u64 = 1_500;

/// The longest pause that a host can ask for when it refuses posts for now, in milliseconds.
const RETRY_PAUSE_MAX_MS: u64 = overlane_logs::bounds::NO_ROOM_RETRY_MS;

/// The wait for the answer to a greeting doubles after each late answer, at most this often.
const GREETING_DOUBLINGS_MAX: u32 = 3;

/// How much later than a spare host the primary may answer a node that is stopping, in milliseconds.
const STAND_BY_MS: u64 = 750;

/// How long the report of a settled sync waits for the keys of missed epochs, in milliseconds. Each takes a round trip.
const KEYS_WAIT_MS: u64 = 3_000;

impl Group {
    /// When this group next has work, on the monotonic clock.
    pub(super) fn due_ms(&self) -> Option<u64> {
        if self.numbers_waiting || self.order.is_behind() {
            return Some(0);
        }
        let syncs = self.syncs.values().filter_map(|sync| match sync.stage {
            Stage::Idle => Some(sync.due_ms.min(sync.direct.due_ms())),
            Stage::Greeting(since_ms) => Some(since_ms.saturating_add(sync.greeting_ms())),
            // A ready sync starts when another ends, not on a timer.
            Stage::Ready | Stage::Planning | Stage::Syncing => None,
        });
        let regreetings = self.syncs.values().filter_map(HostSync::regreeting_due_ms);
        let withheld = self
            .syncs
            .values()
            .filter_map(|sync| sync.withheld.as_ref());
        let confirmations = self
            .syncs
            .values()
            .filter_map(|sync| sync.following.confirm_due_ms());
        syncs
            .chain(confirmations)
            .chain(regreetings)
            .chain(withheld.map(|withheld| withheld.due_ms))
            .chain(self.keyring.search.due_ms())
            .chain(self.quiet.due_ms())
            .min()
    }
}

impl Groups {
    /// Queues a request for a host, and makes its sync due now.
    pub(super) fn queue_request(&mut self, log: LogId, host: Did, want: HostRequest, now: Now) {
        if let Some(group) = self.groups.get_mut(&log) {
            // A host that is not synced with regularly is contacted only for this request.
            let sync = group.syncs.entry(host).or_insert_with(|| HostSync {
                due_ms: u64::MAX,
                ..HostSync::default()
            });
            let rests = sync.stage == Stage::Idle && sync.due_ms > now.steady_ms;
            sync.resumes_ms = match want {
                HostRequest::Plan(_) if rests => Some(sync.due_ms),
                HostRequest::Plan(_) => sync.resumes_ms,
                HostRequest::Sync(_) => None,
            };
            // That result is older than this request.
            sync.withheld = None;
            sync.requests.push(want);
            sync.due_ms = now.steady_ms;
            sync.again = sync.stage != Stage::Idle;
            self.waiting += 1;
        }
    }

    /// Starts the syncs that are due. Returns whether that left changes to commit.
    pub(super) fn start_due_work(&mut self, now: Now) -> bool {
        if self.failure.is_some() {
            return false;
        }
        let mut began = self.number_waiting_posts(now);
        let mut due = Vec::new();
        let mut ready = Vec::new();
        let is_draining = self.draining.is_some();
        for (log, group) in &self.groups {
            for (host, sync) in &group.syncs {
                let confirm_ms = group.confirm_due_ms(host, is_draining).unwrap_or(u64::MAX);
                let due_ms = sync.due_ms.min(sync.direct.due_ms()).min(confirm_ms);
                match sync.stage {
                    Stage::Idle if due_ms <= now.steady_ms => due.push((*log, *host)),
                    Stage::Ready => ready.push((*log, *host)),
                    _ => {}
                }
            }
        }
        for (log, host) in due {
            self.greet(log, host, now);
        }
        for (log, host) in ready {
            if self.logs.syncing() >= SYNCS_MAX {
                break;
            }
            began |= self.begin(log, host, now);
        }
        began
    }

    /// Returns whether the greeting was queued.
    pub(super) fn send_greeting(&mut self, log: LogId, host: Did) -> bool {
        let Some(group) = self.groups.get(&log) else {
            return false;
        };
        // Revision 0 makes the other host send its roster first.
        let asks_first = group.is_host(&self.did) && !group.compared.contains(&host);
        let greet = WireMessage::Greet {
            log,
            revision: if asks_first { 0 } else { group.revision() },
            follows: !group.part.only_publishes(),
        };
        self.send(host, &greet)
    }

    fn greet(&mut self, log: LogId, host: Did, now: Now) {
        self.ask_progress(log, host, now);
        self.ask_start(log, host, now);
        let said = self.send_greeting(log, host);
        let follows = self.follows(&log, &host);
        if let Some(sync) = self.sync(&log, &host) {
            sync.stage = Stage::Greeting(now.steady_ms);
            sync.regreetings = Regreetings::default();
            sync.again = false;
            if !sync.plans() {
                sync.confirm_ms = None;
            }
            if sync.direct.hand_over(follows) {
                sync.resumes_ms = None;
            }
        }
        if !said {
            self.failed(log, host, "group/no_answer", now);
        }
    }

    fn begin(&mut self, log: LogId, host: Did, now: Now) -> bool {
        let sync = self.sync(&log, &host);
        let is_requested = sync.as_ref().is_some_and(|sync| !sync.requests.is_empty());
        let plans = sync.is_some_and(|it| it.plans());
        // A table evicts nothing, so whatever its host lacks is either lost or replaced.
        let gives_back = self.is_table(&log) || !plans && self.begins_giving_back(log, host);
        let started = match plans {
            true => self.logs.start_plan(log, host, now.wall_ms),
            false => self.logs.start_sync(log, host, now.wall_ms),
        };
        match started {
            Ok(()) => {
                if !is_requested {
                    self.logs.skip_settled(log, host);
                }
                self.note_doubted(log, host, is_requested && !plans, now);
                self.note_fetching(&log);
                let is_part = self.apply_start(log, host, plans);
                let own = self.did;
                if !gives_back
                    && !is_part
                    && self.groups.get(&log).is_some_and(|it| !it.is_host(&own))
                {
                    self.logs.send_only(log, host, own);
                }
                let end = self.logs.next_seq(&log);
                if let (Ok(end), Some(sync)) = (self.check(end), self.sync(&log, &host)) {
                    sync.covers_below = end;
                    sync.regreetings.note_progress(now);
                    sync.stage = match plans {
                        true => Stage::Planning,
                        false => Stage::Syncing,
                    };
                }
                true
            }
            Err(LogsError::Peer(refusal)) => {
                self.failed(log, host, refusal.code(), now);
                false
            }
            Err(error) => {
                self.fail(&error);
                false
            }
        }
    }

    pub(super) fn greeting_answered(
        &mut self,
        from: Did,
        log: LogId,
        revision: u64,
        there: (u64, u64),
        now: Now,
    ) {
        let Some(sync) = self.sync(&log, &from) else {
            return;
        };
        let Stage::Greeting(since_ms) = sync.stage else {
            return sync.note_late_answer();
        };
        if sync.failures == 0 && now.steady_ms < since_ms.saturating_add(GREETING_MS) {
            sync.late_answers = 0;
        }
        let Some(group) = self.groups.get_mut(&log) else {
            return;
        };
        if revision == 0 {
            group.compared.insert(from);
            // It has started, perhaps after a repair, and through a relay no lost link shows that.
            self.logs.distrust_settled(&from);
        }
        let own = group.revision();
        if own > revision && (group.compared.contains(&from) || !group.is_host(&self.did)) {
            self.send_roster(from, log);
        }
        self.set_removed(log, false);
        self.ask_for_earlier(log, from, now);
        self.answered(log, from, now);
        let reconciles = self.reconciles(&log, &from);
        if reconciles {
            self.inherit_latest_kept(log, from);
        }
        let pause_ms = EVERY_MS.saturating_add(self.jitter_ms());
        let is_partial = self.part(&log).skips();
        let Some(sync) = self.sync(&log, &from) else {
            return;
        };
        sync.there = there;
        sync.revision_there = revision;
        if own == 0 || !(reconciles || sync.plans()) {
            sync.go_idle(
                now,
                if sync.stands_by {
                    STAND_BY_MS
                } else {
                    pause_ms
                },
            );
            sync.failures = 0;
            sync.error = None;
            return;
        }
        // Without its start, a partial member would fetch the whole log.
        if reconciles && is_partial && sync.search.is_unanswered() {
            sync.regreetings.is_wanted = true;
            return;
        }
        let asks_again = reconciles
            .then(|| self.choose_start(log, from, now))
            .flatten();
        let Some(sync) = self.sync(&log, &from) else {
            return;
        };
        if let Some(pause_ms) = asks_again {
            return sync.go_idle(now, pause_ms);
        }
        sync.stage = Stage::Ready;
        // From then on it refuses the posts that another host would send in any order.
        if sync.search.catches_up() && self.logs.syncing() < SYNCS_MAX {
            self.begin(log, from, now);
        }
    }

    pub(super) fn handle_news(&mut self, from: Did, log: LogId, now: Now) {
        self.note_news(log, from, now);
        self.handle_other_news(from, log);
        let pause_ms = self.news_pause_ms(&log, &from);
        let Some(sync) = self.sync(&log, &from).filter(|sync| !sync.lacks_room) else {
            return;
        };
        let due_ms = sync.ended_ms.saturating_add(pause_ms).max(now.steady_ms);
        sync.following.note_news();
        sync.news = sync.stage != Stage::Idle;
        sync.resumes_ms = None;
        sync.due_ms = sync.due_ms.min(due_ms);
    }

    /// The pause that limits how often a host can make this node reconcile.
    pub(super) fn news_pause_ms(&self, log: &LogId, host: &Did) -> u64 {
        NEWS_PAUSE_MS.max(self.logs.last_compared(log, host) as u64 / COMPARED_PER_MS)
    }

    pub(super) fn handle_not_here(&mut self, from: Did, log: LogId, now: Now) {
        self.confirm_left(from, log);
        self.note_host_retired(log, from);
        let was_waiting = self
            .sync(&log, &from)
            .is_some_and(|it| it.stage != Stage::Idle);
        self.failed(log, from, "group/not_here", now);
        // That may be the answer to a direct post, and only a greeting records the failure.
        if let Some(sync) = self.sync(&log, &from)
            && sync.rely_on_syncs()
        {
            sync.due_ms = now.steady_ms;
        }
        self.note_not_listed(log, from);
        // A restored owner may lack this roster's removals. A removed node offers it ever more rarely.
        let failures = self.sync(&log, &from).map_or(0, |it| it.failures);
        let is_owner = self.groups.get(&log).is_some_and(|it| it.row.owner == from);
        if was_waiting && is_owner && failures.is_power_of_two() {
            self.send_roster(from, log);
        }
        if self.sync(&log, &from).is_some() {
            self.logs.give_up(log, from);
        }
    }

    pub(super) fn synced(&mut self, log: LogId, with: Did, report: Report, now: Now) {
        let end = report.end.clone().unwrap_or(End::GaveUp(Bound::Idle));
        // A sync that hit a limit resumes at once, but only if it made progress.
        let moved = matches!(end, End::GaveUp(Bound::Rounds | Bound::Bytes))
            && report.received.saturating_add(report.sent) > 0;
        let news_pause_ms = self.news_pause_ms(&log, &with);
        let jitter_ms = self.jitter_ms();
        // The post's author joined with a roster that this node has not seen yet, or it was busy.
        let refused = |it: &overlane_recon::Refused| {
            it.why == "group/not_a_member" || it.why == "table/not_a_writer" || is_passing(&it.why)
        };
        let behind = report.refused_here.iter().any(refused);
        // The host has renumbered its log since this node began to follow it.
        let anew = |it: &overlane_recon::Refused| is_numbered_anew(&it.why);
        let anew = report.refused_here.iter().any(anew);
        let ended_with = |wanted: &str| matches!(&end, End::Refused { code } if code == wanted);
        // Neither is a failure of the host, which is busy while it catches up.
        let (lacks_room, is_busy) = (ended_with(NO_ROOM), ended_with(Refusal::Busy.code()));
        let retry_ms = self
            .logs
            .take_retry_ms(&with)
            .clamp(PAUSE_MS, RETRY_PAUSE_MAX_MS);
        self.take_refusals(log, with, &report, now);
        if end == End::Settled {
            self.confirm_posts(log, with, &report);
        }
        let at_host = self.logs.take_inventory(log, with);
        if lacks_room {
            self.pause_for_room(log, with, now);
        } else if end == End::Settled && !behind {
            self.withdraw_found(log, with, &at_host);
            self.note_covered(log, with, &at_host, &report);
            if !anew {
                self.confirm_progress(log, with, now);
            }
        }
        if self.offer_lacked(log, with, &report, now).is_err() {
            return;
        }
        if let Some(group) = self.groups.get_mut(&log) {
            group.order.note_synced(end == End::Settled);
            if end == End::Settled {
                group.order.unsent_since_ms = now.wall_ms;
            }
        }
        // The host refused posts for now. Those that were sent directly during the sync have their own timeout.
        let direct = self
            .sync(&log, &with)
            .map_or(0, |sync| sync.direct.unanswered());
        let retries = self.logs.waiting(&log).is_ok_and(|posts| posts > direct)
            || report
                .refused_by_peer
                .iter()
                .any(|refused| is_passing(&refused.why));
        let is_member = self
            .groups
            .get(&log)
            .is_some_and(|group| group.has(&self.did));
        // A host that has restarted sends its roster only after the greeting, so the missed epochs show only now.
        let is_asking = self
            .sync(&log, &with)
            .is_some_and(|sync| sync.asking.is_running());
        if end == End::Settled && is_member && !is_asking {
            self.ask_next_earlier(log, with, now);
        }
        // The last posts of this sync may not be committed yet.
        self.note_locked_arrivals(now);
        let group = self.groups.get(&log);
        let is_searching = group.is_some_and(|group| group.keyring.search.awaits(&with));
        let revision = group.map_or(0, Group::revision);
        let follows = self.follows(&log, &with);
        let Some(sync) = self.sync(&log, &with) else {
            return;
        };
        // A reader that goes on after this sync would find posts whose keys arrive a moment later.
        let awaits_keys =
            end == End::Settled && is_member && (sync.asking.is_running() || is_searching);
        let earlier = sync.withheld.take();
        let mut requests = Vec::new();
        let mut answer = report.clone();
        if let Some(earlier) = &earlier {
            answer.received += earlier.report.received;
            answer.sent += earlier.report.sent;
        }
        if awaits_keys {
            sync.withheld = Some(Withheld {
                report: answer.clone(),
                settled_ms: now.wall_ms,
                due_ms: earlier.map_or(now.steady_ms + KEYS_WAIT_MS, |earlier| earlier.due_ms),
            });
        } else {
            requests = sync.take_sync_requests();
            sync.settled_ms = earlier
                .map(|earlier| earlier.settled_ms)
                .or(sync.settled_ms);
        }
        sync.lacks_room = lacks_room;
        let has_reverted = std::mem::take(&mut sync.has_reverted);
        sync.is_current =
            !behind && !has_reverted && (end == End::Settled || sync.is_current && is_busy);
        if lacks_room {
            sync.progress.interrupt();
        }
        if end == End::Settled || moved || lacks_room || is_busy {
            let pause_ms = match () {
                () if is_busy => PAUSE_MS,
                () if retries && retry_ms > PAUSE_MS => retry_ms,
                () if moved || sync.again => 0,
                () if sync.news && !lacks_room => news_pause_ms,
                () if behind || retries => PAUSE_MS,
                () => EVERY_MS.saturating_add(jitter_ms),
            };
            sync.failures = 0;
            sync.error = None;
            if end == End::Settled && !awaits_keys {
                sync.settled_ms = Some(now.wall_ms);
            }
            sync.go_idle(now, pause_ms);
            let has_delivered = !retries && !sync.returns.is_due();
            let is_current =
                end == End::Settled && !anew && !behind && revision >= sync.revision_there;
            // A busy follower always has a reason for another sync, unless it posts and is fed between them.
            if is_current && (follows || (has_delivered && pause_ms >= EVERY_MS)) {
                sync.direct.allow();
            } else if sync.rely_on_syncs() {
                sync.due_ms = sync.due_ms.min(now.steady_ms.saturating_add(PAUSE_MS));
            }
            self.counters.settled += u64::from(!lacks_room && !is_busy);
            if anew {
                self.fail_over(log, with, now);
            } else if end == End::Settled && !behind {
                self.complete(log, with);
                if is_current && follows && !self.part(&log).only_publishes() {
                    self.follow_feed(log, with);
                }
                if let Some(group) = self.groups.get_mut(&log) {
                    group.audit.is_log_confirmed = has_delivered;
                }
                self.begin_audit(log, with, now);
            }
        } else {
            let code = match &end {
                End::Refused { code } => code.clone(),
                end => end.code().to_owned(),
            };
            self.failed(log, with, &code, now);
        }
        for want in requests {
            let report = Box::new(answer.clone());
            self.answer_request(want, Ok(Reply::Synced(with, report)));
        }
    }

    /// Reports the settled syncs whose wait for keys has ended.
    pub(super) fn report_withheld_syncs(&mut self, now: Now) {
        let mut answers = Vec::new();
        let syncs = self.groups.values_mut().flat_map(|group| {
            let search = &group.keyring.search;
            let syncs = group
                .syncs
                .iter_mut()
                .filter(|(_, sync)| sync.withheld.is_some());
            syncs.map(move |(host, sync)| (host, sync, search.awaits(host)))
        });
        for (host, sync, is_searching) in syncs {
            let has_keys = !sync.asking.is_running() && !is_searching;
            let is_due = |withheld: &mut Withheld| has_keys || withheld.due_ms <= now.steady_ms;
            if let Some(withheld) = sync.withheld.take_if(is_due) {
                sync.settled_ms = Some(withheld.settled_ms);
                for request in sync.take_sync_requests() {
                    let reply = Reply::Synced(*host, Box::new(withheld.report.clone()));
                    answers.push((request, reply));
                }
            }
        }
        for (request, reply) in answers {
            self.answer_request(request, Ok(reply));
        }
    }

    /// Records that this node has all of the host's posts.
    fn complete(&mut self, log: LogId, with: Did) {
        let numbering = self.logs.numbering(&log);
        let next = self.logs.next_seq(&log);
        let (Ok(Numbering::Of(host)), Ok(to)) = (self.check(numbering), self.check(next)) else {
            return;
        };
        // A post acknowledged meanwhile may stand above one that the reconciliation did not cover.
        let to = to.min(self.logs.settled_below(&log, &with).unwrap_or(to));
        if host == with {
            self.complete_below(log, to);
        }
    }

    /// Records that a follower has all of its host's posts below this number.
    pub(super) fn complete_below(&mut self, log: LogId, to: u64) {
        let Some(group) = self
            .groups
            .get_mut(&log)
            .filter(|group| group.complete_to < to)
        else {
            return;
        };
        group.order.note_complete();
        self.set_complete_to(log, to);
    }

    /// A node is unreachable, so everything in progress with it ends.
    pub(super) fn lost(&mut self, node: Did, code: &str, now: Now) {
        if let Some(queue) = self.lines.get_mut(&node) {
            queue.clear();
        }
        self.logs.handle_disconnected(&node);
        for group in self.groups.values_mut() {
            group.feeds.remove(&node);
            if group.is_table()
                && let Some(sync) = group.syncs.get_mut(&node)
                && std::mem::take(&mut sync.is_current)
            {
                sync.due_ms = sync.due_ms.min(now.steady_ms.saturating_add(PAUSE_MS));
            }
            if let Some(sync) = group.syncs.get_mut(&node)
                && sync.rely_on_syncs()
            {
                sync.due_ms = now.steady_ms;
            }
        }
        let greeting = |it: &Group| {
            let sync = it.syncs.get(&node);
            let driven = |it: Stage| matches!(it, Stage::Idle | Stage::Planning | Stage::Syncing);
            sync.is_some_and(|it| !driven(it.stage))
        };
        let groups = self.groups.iter().filter(|(_, group)| greeting(group));
        let logs: Vec<_> = groups.map(|(log, _)| *log).collect();
        for log in logs {
            self.failed(log, node, code, now);
        }
    }

    pub(super) fn greetings_late(&mut self, now: Now) {
        let mut late = Vec::new();
        for (log, group) in &self.groups {
            for (host, sync) in &group.syncs {
                if let Stage::Greeting(since_ms) = sync.stage
                    && since_ms.saturating_add(sync.greeting_ms()) <= now.steady_ms
                {
                    late.push((*log, *host));
                }
            }
        }
        for (log, host) in late {
            self.failed(log, host, "group/no_answer", now);
        }
    }

    /// An attempt with a host failed, and is retried with backoff.
    pub(super) fn failed(&mut self, log: LogId, host: Did, code: &str, now: Now) {
        let jitter_ms = self.jitter_ms();
        let Some(sync) = self.sync(&log, &host) else {
            return;
        };
        if sync.stage == Stage::Idle {
            return;
        }
        let pause_ms = RETRY.next_ms(&mut sync.failures);
        sync.go_idle(now, pause_ms.saturating_add(jitter_ms));
        sync.failing_since_ms.get_or_insert(now.steady_ms);
        sync.is_current = false;
        sync.error = Some(code.to_owned());
        sync.give_back.due_ms = 0;
        sync.rely_on_syncs();
        sync.progress.interrupt();
        let requests = std::mem::take(&mut sync.requests);
        self.counters.failed += 1;
        if let Some(group) = self.groups.get_mut(&log) {
            // The host may return from a backup.
            group.audit.is_log_confirmed = false;
        }
        for want in requests {
            let code = code.to_owned();
            let refused = match code.as_str() {
                "group/not_here" => GroupsError::NotHere { host },
                "group/no_answer" => GroupsError::NoAnswer { host },
                _ => GroupsError::Unreachable { host, code },
            };
            self.answer_request(want, Err(refused));
        }
        self.joins_failed(log);
        self.update_syncs(log, now);
    }

    /// Answers the join requests once every node that may have the roster has been tried.
    fn joins_failed(&mut self, log: LogId) {
        let group = self.groups.get_mut(&log);
        let Some(group) = group.filter(|it| it.roster.is_none()) else {
            return;
        };
        if group.syncs.values().all(|sync| sync.failures > 0) {
            let joins = std::mem::take(&mut group.joining);
            self.answer_joins(log, joins);
        }
    }

    /// Answers the first join request with the current view of the group. The others repeated it.
    pub(super) fn answer_joins(&mut self, log: LogId, joins: Vec<AskId>) {
        for (index, id) in joins.into_iter().enumerate() {
            self.waiting = self.waiting.saturating_sub(1);
            let reply = self.view(&log).and_then(|view| match index {
                0 => Ok(Reply::Group(Box::new(view))),
                _ => Err(GroupsError::KnownAlready { name: view.name }),
            });
            self.held.push(Effect::Answer(id, reply));
        }
    }

    pub(super) fn answer_request(&mut self, want: HostRequest, answer: Result<Reply, GroupsError>) {
        let (HostRequest::Sync(id) | HostRequest::Plan(id)) = want;
        self.waiting = self.waiting.saturating_sub(1);
        self.held.push(Effect::Answer(id, answer));
    }

    /// Removes and returns every request that waits for another node.
    pub(super) fn forget_waiting(&mut self) -> Vec<AskId> {
        let mut ids = Vec::new();
        for group in self.groups.values_mut() {
            ids.append(&mut group.joining);
            for sync in group.syncs.values_mut() {
                let requests = std::mem::take(&mut sync.requests).into_iter();
                ids.extend(requests.map(|(HostRequest::Sync(id) | HostRequest::Plan(id))| id));
            }
        }
        self.waiting = 0;
        ids
    }

    /// Makes a sync due now, because there are local changes for the host.
    pub(super) fn sync_soon(&mut self, log: &LogId, now: Now) {
        let home = self.primary_host(log);
        let Some(group) = self.groups.get_mut(log) else {
            return;
        };
        for (host, sync) in &mut group.syncs {
            if home.is_none_or(|home| home == *host) && sync.failures == 0 {
                sync.due_ms = sync.due_ms.min(now.steady_ms);
                sync.resumes_ms = None;
                sync.again = sync.stage != Stage::Idle;
            }
        }
    }

    pub(super) fn sync(&mut self, log: &LogId, host: &Did) -> Option<&mut HostSync> {
        self.groups.get_mut(log)?.syncs.get_mut(host)
    }

    /// Jitter, so that nodes that started together do not sync together.
    fn jitter_ms(&mut self) -> u64 {
        let drawn = self.draw();
        let number = drawn.first_chunk().map_or(0, |it| u64::from_be_bytes(*it));
        number % PAUSE_MS
    }
}

impl HostSync {
    /// Ends the direct posts and the feed until a sync has settled. Returns whether any post was unanswered.
    pub(super) fn rely_on_syncs(&mut self) -> bool {
        self.following.interrupt();
        self.direct.stop()
    }

    /// How long the host may take to answer a greeting.
    fn greeting_ms(&self) -> u64 {
        GREETING_MS << self.late_answers
    }

    /// An answer after its timeout has waited in a queue. The host is not gone, and needs more time.
    fn note_late_answer(&mut self) {
        if self.error.as_deref() == Some("group/no_answer")
            && self.late_answers < GREETING_DOUBLINGS_MAX
        {
            self.late_answers += 1;
            self.failing_since_ms = None;
        }
    }

    fn take_sync_requests(&mut self) -> Vec<HostRequest> {
        let is_sync = |request: &mut HostRequest| matches!(request, HostRequest::Sync(_));
        self.requests.extract_if(.., is_sync).collect()
    }

    /// Whether a request for a plan is waiting.
    fn plans(&self) -> bool {
        self.requests
            .iter()
            .any(|it| matches!(it, HostRequest::Plan(_)))
    }

    pub(super) fn go_idle(&mut self, now: Now, pause_ms: u64) {
        self.stage = Stage::Idle;
        self.again = false;
        self.news = false;
        self.ended_ms = now.steady_ms;
        self.due_ms = now.steady_ms.saturating_add(pause_ms);
    }
}
