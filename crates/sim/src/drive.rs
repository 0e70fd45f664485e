//! The simulated driver: feeds each host its inputs and carries out its outputs, like `runtime::driver`.

use std::sync::Arc;

use overlane_core::replay::Batch;
use overlane_core::ring::WhyUnreachable;
use overlane_core::seal::SealError;
use overlane_core::transaction::{Payload, RelayFields};
use overlane_core::{Class, Coded, TxId};
use overlane_host::rounds::{GroupInput, QueueInput};
use overlane_host::{Job, JobResult, LinkCommand, Notice, Output, Report, StoreInput};
use overlane_peer::LinkId;
use overlane_peer::driver::registry::EndReason;
use overlane_peer::{
    DISPATCH_QUEUE_MAX, Delivery, Event as PeerEvent, LaneAnswer, Now, PlaceId, Receipt, Refusal,
    SendError, SendId, VerifyTicket,
};

use super::check::{Observation, Signed};
use super::names::Broken;
use super::node::PendingSend;
use super::signalling::RoutedOffer;
use super::world::{Event, Incarnation, World};

/// How long a link counts as backlogged after its line's last progress, as in a daemon.
const BACKLOGGED_FOR_MS: u64 = 7_000;

/// The longest time that a node takes to create an offer or an answer.
const SIGNALLING_DELAY_MAX_MS: u64 = 50;

impl World<'_> {
    /// Drains a host, resumes its links if it has room again, and schedules its timer.
    pub(super) fn drain(&mut self, node: usize) {
        self.read_frames(node);
        self.note_leave(node);
        let full = self.running(node).filter(|it| it.is_full);
        if let Some(running) = full.filter(|it| it.host.wants_frames()) {
            running.is_full = false;
            let ends: Vec<_> = running.links.values().copied().collect();
            self.dirty_ends.extend(ends);
        }
        self.replace_dead_links(node);
        self.check_neighbours(node);
        self.check_departures(node);
        self.schedule_node(node);
    }

    /// Carries out the host's outputs, and reads frames while it has room for them.
    pub(super) fn read_frames(&mut self, node: usize) {
        loop {
            while let Some(output) = self.running(node).and_then(|it| it.host.poll_output()) {
                match output {
                    Output::Link(command) => self.command_link(node, command),
                    Output::Job(job) => self.run_job(node, job),
                    Output::Store(StoreInput::Replay(batch)) => self.write_batch(node, batch),
                    Output::Store(StoreInput::References(it)) => self.commit_references(node, it),
                    Output::Store(StoreInput::Mail(work)) => {
                        self.queue_mail_job(node, self.break_retraction(work))
                    }
                    Output::Store(StoreInput::Groups(heard)) => self.queue_group_input(node, heard),
                    Output::Store(StoreInput::Queues(input)) => self.feed_queues(node, input),
                    Output::Store(StoreInput::StopQueues(request)) => {
                        self.give_work(node, QueueInput::Stop(request))
                    }
                    Output::Store(StoreInput::StopGroups(request)) => {
                        self.give_group_input(node, GroupInput::Stop(request))
                    }
                    Output::DailyKeys(keys) => self.save_daily_keys(node, keys),
                    Output::Names(page) => _ = self.receive_names(node, *page),
                    Output::Notice(notice) => self.notify(node, notice),
                    _ => self.unexpected(node),
                }
            }
            let now = self.now_at(node);
            let Some(host) = self.running(node).map(|running| &mut running.host) else {
                return;
            };
            if !(host.read_frame(now) || host.advance(now)) {
                return;
            }
        }
    }

    /// Gives a node the report of one of its stores.
    pub(super) fn report_store(&mut self, node: usize, report: Report) {
        let now = self.now_at(node);
        if let Some(running) = self.running(node) {
            running.host.handle_report(report, now);
        }
    }

    fn command_link(&mut self, node: usize, command: LinkCommand) {
        let incarnation = self.incarnation(node);
        match command {
            LinkCommand::Send(link, class, frame) => self.queue_frame(node, link, class, frame),
            LinkCommand::CloseAll { within_ms } => _ = self.close_links(node, within_ms),
            LinkCommand::Credit(link, class) => {
                let lost = self.is_broken(Broken::LostCredit) && self.permille(500);
                if !lost && !self.withhold(node, link, class) {
                    self.taken(node, link, class);
                }
            }
            LinkCommand::AwaitDrain(link, class) => {
                let running = self.running(node);
                let at = running.and_then(|running| running.links.get(&link).copied());
                if let Some(end) = at.and_then(|at| self.end(at)) {
                    end.session.await_drain(class);
                }
                self.dirty_ends.extend(at);
            }
            LinkCommand::Close(link) => self.end_link(node, link),
            LinkCommand::Cut(link, code) => {
                *self.counts.cut.entry(code).or_default() += 1;
                if let Some(running) = self.running(node) {
                    running.registry.cut(link, EndReason::Payload { code });
                }
                self.apply_registry(node);
                self.blamed(node, link, code);
            }
            LinkCommand::Connect(peer) => {
                let wait_ms = self.between(1, SIGNALLING_DELAY_MAX_MS);
                self.after(wait_ms, Event::Connect(incarnation, peer));
            }
            LinkCommand::Answer {
                offer,
                from,
                by,
                bytes,
            } => {
                let wait_ms = self.between(1, SIGNALLING_DELAY_MAX_MS);
                let carried = RoutedOffer {
                    offer,
                    from,
                    by,
                    bytes,
                };
                self.after(
                    wait_ms,
                    Event::RoutedOfferArrives(incarnation, Box::new(carried)),
                );
            }
        }
    }

    /// Decides where a cryptographic job runs: verifications take simulated time, and others none.
    fn run_job(&mut self, node: usize, job: Job) {
        let now = self.now_at(node);
        match (job, self.running(node)) {
            (Job::Verify(ticket, job), Some(running)) => {
                running.jobs.insert(ticket, job);
                let wait_ms = self.idle_ms(node) + self.rng.below(3);
                self.after(wait_ms, Event::Verified(self.incarnation(node), ticket));
            }
            (job, Some(running)) => running.host.handle_job(job.run(), now),
            (_, None) => {}
        }
    }

    fn write_batch(&mut self, node: usize, batch: Batch) {
        let (incarnation, slow) = (self.incarnation(node), self.permille(20));
        let wait_ms = self.idle_ms(node) + self.rng.below(if slow { 200 } else { 4 });
        self.maybe_cut_power(incarnation, wait_ms);
        if self.is_broken(Broken::EarlyRelease) {
            self.report_store(node, Report::Replay(batch.id, Ok(())));
        }
        if let Some(running) = self.running(node) {
            running.writing.push_back(batch);
        }
        self.after(wait_ms, Event::Written(incarnation));
    }

    fn notify(&mut self, node: usize, notice: Notice) {
        match notice {
            Notice::Message(place, class, delivery) => self.dispatch(node, place, class, &delivery),
            Notice::Answer(id, result) => self.asked(node, id, result),
            Notice::Sent(id, result) => self.sent(node, id, result),
            Notice::References(effect) => self.handle_reference_effect(node, effect),
            Notice::Mail(effect) => self.handle_mail_effect(node, effect),
            Notice::Charter(_, charter) => _ = self.receive_charter(node, &charter),
            Notice::Roster(_, roster) => _ = self.receive_roster(node, *roster),
            Notice::Event(event) => self.handle_peer_event(node, event),
            Notice::Block(_) | Notice::Seen(_) => {}
            Notice::Receipt(..) => self.unexpected(node),
        }
    }

    fn unexpected(&mut self, node: usize) {
        let words = format!("node {node} does what it was not asked for");
        self.record_violation("nothing that was not asked for", words);
    }

    /// Returns the credit of one frame.
    pub(super) fn taken(&mut self, node: usize, link: LinkId, class: Class) {
        let steady_ms = self.now_at(node).steady_ms;
        let at = self
            .running(node)
            .and_then(|it| it.links.get(&link).copied());
        if let Some(at) = at {
            if let Some(end) = self.end(at) {
                end.session.taken(class, 1, steady_ms);
            }
            self.dirty_ends.insert(at);
        }
    }

    fn end_link(&mut self, node: usize, link: LinkId) {
        let reason = EndReason::ShuttingDown;
        if let Some(running) = self.running(node) {
            running.registry.leave(link, reason);
        }
        self.apply_registry(node);
    }

    /// Queues a frame on its lane, and shows it to the checkers.
    fn queue_frame(&mut self, node: usize, link: LinkId, class: Class, frame: Vec<u8>) {
        let now = self.now_at(node);
        let Some(frame) = self.tamper_with_frame(node, frame) else {
            // A hostile node dropped the frame. Its peer believes that it was sent.
            if let Some(running) = self.running(node) {
                running
                    .host
                    .peer_mut()
                    .handle_lane(link, class, LaneAnswer::Placed, now);
            }
            return;
        };
        let payloads = self.decode_outgoing(node, &frame);
        // The payloads of a run frame have one origin and destination, and none is a chunk or relayed.
        if let Some(first) = payloads.first() {
            self.note_access_frame(node, first, &frame);
            self.note_relayed_live(node, first, &frame);
        }
        let chunk = payloads.first().and_then(chunk_of);
        let at = self
            .running(node)
            .and_then(|it| it.links.get(&link).copied());
        let answer = match at.and_then(|at| self.end(at)) {
            None => LaneAnswer::Gone,
            Some(end) => match end.session.send(class, frame) {
                Ok(()) => LaneAnswer::Placed,
                Err(error) if error.is_full() => LaneAnswer::Full,
                Err(_) => LaneAnswer::Gone,
            },
        };
        if let (LaneAnswer::Placed, Some((link, side)), Some(chunk)) = (answer, at, chunk)
            && let Some(to) = self.links.get(&link).map(|it| it.node(1 - side))
        {
            self.check(&Observation::Chunk { to, chunk });
        }
        for (signed, relay) in payloads.into_iter().filter_map(claims_of) {
            let (LaneAnswer::Placed, Some((link, _))) = (answer, at) else {
                break;
            };
            if self.is_broken(Broken::OpenWindow) {
                self.named
                    .insert((signed.stream, signed.sequence), signed.digest);
            }
            if self.by_did.get(&signed.stream.origin) != Some(&node) {
                self.counts.forwarded += 1;
            }
            self.check(&Observation::OnTheWire {
                signed,
                link,
                node,
                relay,
            });
        }
        if answer == LaneAnswer::Placed {
            self.dirty_ends.extend(at);
        }
        if let Some(running) = self.running(node) {
            running
                .host
                .peer_mut()
                .handle_lane(link, class, answer, now);
        }
    }

    /// Decodes an outgoing frame for the checkers. Known delegations are not decoded again.
    fn decode_outgoing(&mut self, node: usize, frame: &[u8]) -> Vec<Payload> {
        if let Some(running) = self.running(node) {
            let own = Arc::clone(running.signer.delegation());
            self.shown.entry(own.digest()).or_insert(own);
        }
        let known = |digest| self.shown.get(&digest).map(Arc::clone);
        match overlane_core::transaction::Run::from_frame(frame, None, &known) {
            Ok(Some(run)) => run.payloads().to_vec(),
            _ => Vec::from_iter(Payload::from_frame_knowing(frame, known)),
        }
    }

    fn dispatch(&mut self, node: usize, place: PlaceId, class: Class, delivery: &Delivery) {
        let payload = delivery.item();
        let signed = Signed {
            stream: payload.stream(),
            sequence: payload.sequence(),
            digest: payload.digest(),
        };
        self.record_dispatch(node, signed);
        self.deliver_to_application(node, payload);
        let wait_ms = self.app_idle_ms(node) + self.rng.below(20);
        let (early, now) = (self.is_broken(Broken::EarlyPlace), self.now_at(node));
        if let Some(running) = self.running(node) {
            let waiting = running.waiting.get_mut(usize::from(class.index()));
            let held = waiting.map_or(0, |waiting| {
                waiting.push_back(place);
                waiting.len()
            });
            if early {
                running.host.peer_mut().handle_dispatch_taken(place, now);
            }
            if held > DISPATCH_QUEUE_MAX {
                let words = format!("node {node}: {held} {class} messages wait to be taken");
                self.record_violation("bounds", words);
            }
        }
        let incarnation = self.incarnation(node);
        self.after(wait_ms, Event::Take(incarnation, class));
    }

    /// Records that a message has reached its application.
    pub(super) fn record_dispatch(&mut self, node: usize, signed: Signed) {
        self.counts.dispatched += 1;
        let number = node.to_be_bytes();
        let noted: [&[u8]; 3] = [b"dispatched", &number, &signed.digest.0];
        self.trace.note(self.now_ms, &noted, || {
            let (stream, sequence) = (signed.stream, signed.sequence);
            format!("node {node} dispatched {sequence} of {stream}")
        });
        self.check(&Observation::Dispatched { node, signed });
        self.note_access_dispatched(node, signed);
    }

    fn sent(&mut self, node: usize, id: SendId, result: Result<Receipt, SendError>) {
        let asked = self.running(node).and_then(|it| it.asked.remove(&id));
        let Some(PendingSend {
            again,
            to,
            congested,
        }) = asked
        else {
            let words = format!("node {node} answered a send twice");
            return self.record_violation("one result a send", words);
        };
        let number = node.to_be_bytes();
        self.mail_signed(node, id, result.as_ref().ok());
        match result {
            Ok(receipt) => {
                self.note_access_signed(node, &receipt);
                let signed = Signed {
                    stream: receipt.stream,
                    sequence: receipt.sequence,
                    digest: receipt.digest,
                };
                let noted: [&[u8]; 3] = [b"sent", &number, &signed.digest.0];
                self.trace.note(self.now_ms, &noted, || {
                    let sequence = signed.sequence;
                    format!("node {node} sent {sequence} of {}", signed.stream)
                });
                if again {
                    self.counts.offered_again += 1;
                } else {
                    self.counts.signed += 1;
                    if congested > 0 {
                        self.congested.insert(signed.digest, congested);
                    }
                    self.check(&Observation::Receipt(signed));
                    self.maybe_offer_again(node, &receipt);
                }
            }
            Err(error) => {
                let code = error.code();
                *self.counts.sends_refused.entry(code).or_default() += 1;
                let noted: [&[u8]; 3] = [b"send refused", &number, code.as_bytes()];
                self.trace.note(self.now_ms, &noted, || {
                    format!("node {node} could not send to node {to}: {code}")
                });
            }
        }
    }

    /// A node whose queue store has failed refuses messages before it admits them, so that they can arrive again.
    fn is_caused_by_failed_queues(&self, node: usize, refusal: &Refusal) -> bool {
        let running = self
            .nodes
            .get(node)
            .and_then(|state| state.running.as_ref());
        let worker = running.and_then(|running| running.queues.as_ref());
        matches!(refusal, Refusal::QueueFailed { .. })
            && worker.is_some_and(|worker| worker.has_failed())
    }

    fn handle_peer_event(&mut self, node: usize, event: PeerEvent) {
        if let PeerEvent::Unreachable { why, .. } = &event {
            *self.counts.unreachable.entry(why.code()).or_default() += 1;
        }
        match event {
            PeerEvent::LinkUp { peer, .. } => {
                self.counts.links_up += 1;
                if let Some(&to) = self.by_did.get(&peer) {
                    self.linked(node, to);
                    self.offer_recent_again(node, peer);
                }
            }
            PeerEvent::LinkDown { peer, reason, .. } => {
                self.counts.links_down += 1;
                let number = node.to_be_bytes();
                self.trace.note(self.now_ms, &[b"down", &number], || {
                    format!("node {node} lost its link to {peer}: {reason}")
                });
                if let Some(&to) = self.by_did.get(&peer) {
                    self.unlinked(node, to);
                }
            }
            PeerEvent::Unreachable {
                stream,
                digest,
                why: WhyUnreachable::Congested,
                ..
            } => self.congested(node, stream, digest),
            PeerEvent::Admitted { .. }
            | PeerEvent::Unreachable { .. }
            | PeerEvent::SendProgress { .. } => {}
            PeerEvent::Mail(event) => self.handle_mail_event(node, event),
            PeerEvent::Refused {
                peer,
                class,
                refusal,
                ..
            } => {
                *self.counts.refused.entry(refusal.code()).or_default() += 1;
                let (number, code) = (node.to_be_bytes(), refusal.code());
                self.trace
                    .note(self.now_ms, &[b"refused", &number, code.as_bytes()], || {
                        format!("node {node} refused a frame of {peer}: {refusal}")
                    });
                if matches!(refusal, Refusal::Seal(SealError::DoesNotOpen)) {
                    self.check_unopened(node, None);
                } else if (self.healed_ms.is_some() || !self.checks.sequences.explains(&refusal))
                    && !self.involves_hostile(node, peer, &refusal)
                    && !self.is_caused_by_tiny_table(node, &refusal)
                    && !self.is_caused_by_failed_queues(node, &refusal)
                    && !self.is_caused_by_access(&refusal)
                    && !self.is_caused_by_repeats(&refusal)
                    && !self.is_caused_by_confinement(node, &refusal)
                {
                    let state = self.nodes.get(node);
                    let ring = state.and_then(|it| it.running.as_ref()?.host.peer().ring());
                    let gave_up = ring.map_or(0, |ring| {
                        ring.counters().unanswered + ring.counters().late_answers
                    });
                    let seen = Observation::Refused {
                        node,
                        peer,
                        class,
                        refusal: &refusal,
                        wrong_clock: self.clock_explains_refusal(node, &refusal),
                        store_failed: state.is_some_and(|it| it.store_failed),
                        restarted: state.is_some_and(|it| it.incarnation > 1),
                        restored: state.is_some_and(|state| state.has_lost_history()),
                        gave_up: usize::try_from(gave_up).unwrap_or(usize::MAX),
                    };
                    self.checks.check(self.now_ms, &seen);
                }
                let running = self
                    .nodes
                    .get(node)
                    .and_then(|state| state.running.as_ref());
                if let (Refusal::QueueFull, Some(running)) = (&refusal, running) {
                    self.checks.record_queue_full(running.host.peer());
                }
                self.maybe_open_window(node, &refusal);
            }
            PeerEvent::StoreFailed { error } => {
                self.counts.stores_failed += 1;
                let number = node.to_be_bytes();
                self.trace
                    .note(self.now_ms, &[b"store failed", &number], || {
                        format!("node {node}: the store failed: {error}")
                    });
            }
        }
    }

    /// The broken variant without a replay window dispatches a refused duplicate.
    fn maybe_open_window(&mut self, node: usize, refusal: &Refusal) {
        use overlane_core::replay::Refusal::Replay;
        if !self.is_broken(Broken::OpenWindow) {
            return;
        }
        if let Refusal::Replay(Replay { stream, sequence }) = refusal
            && let Some(digest) = self.named.get(&(*stream, *sequence)).copied()
        {
            let (stream, sequence) = (*stream, *sequence);
            let signed = Signed {
                stream,
                sequence,
                digest,
            };
            self.record_dispatch(node, signed);
        }
    }

    // Scheduled events.

    /// Finishes a verification.
    pub(super) fn verified(&mut self, incarnation: Incarnation, mut ticket: VerifyTicket) {
        let swap = self.is_broken(Broken::SwappedAnswers);
        let cache = self.signatures.clone();
        let now = self.now_at(incarnation.node);
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        let Some(job) = running.jobs.remove(&ticket) else {
            return;
        };
        if swap && let Some((other, its_job)) = running.jobs.pop_first() {
            running.jobs.insert(ticket, its_job);
            ticket = other;
        }
        let result = job.run_with(|payload, context| payload.verify_cached(context, &cache));
        for payload in result.iter().flatten() {
            self.note_verified(incarnation.node, payload);
        }
        if let Some(running) = self.process_of(incarnation) {
            running
                .host
                .handle_job(JobResult::Verified(ticket, result), now);
        }
        self.dirty_nodes.insert(incarnation.node);
    }

    /// Finishes the write of a replay batch, which may fail.
    pub(super) fn written(&mut self, incarnation: Incarnation) {
        let now = self.now_at(incarnation.node);
        let early = self.is_broken(Broken::EarlyRelease);
        let swallowed = self.is_broken(Broken::SwallowedFailure);
        let Some(node) = self.nodes.get_mut(incarnation.node) else {
            return;
        };
        let Some(running) = node
            .running
            .as_mut()
            .filter(|_| node.incarnation == incarnation.incarnation)
        else {
            return;
        };
        let Some(batch) = running.writing.pop_front() else {
            return;
        };
        let mut result = node.store.write(&batch);
        let failed = result.is_err();
        node.store_failed |= failed;
        if swallowed {
            result = Ok(());
        }
        if !early {
            running
                .host
                .handle_report(Report::Replay(batch.id, result), now);
        }
        self.dirty_nodes.insert(incarnation.node);
        if failed {
            self.restart_later(incarnation);
        }
    }

    /// The application takes a message.
    pub(super) fn take(&mut self, incarnation: Incarnation, class: Class) {
        let early = self.is_broken(Broken::EarlyPlace);
        let now = self.now_at(incarnation.node);
        let wait_ms = self.app_idle_ms(incarnation.node);
        if wait_ms > 0 {
            return self.after(wait_ms, Event::Take(incarnation, class));
        }
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        let waiting = running.waiting.get_mut(usize::from(class.index()));
        if let Some(place) = waiting.and_then(std::collections::VecDeque::pop_front)
            && !early
        {
            running.host.peer_mut().handle_dispatch_taken(place, now);
            self.dirty_nodes.insert(incarnation.node);
        }
    }

    /// Fires a peer's timer.
    pub(super) fn wake_node(&mut self, incarnation: Incarnation) {
        if self.process_of(incarnation).is_none() {
            return;
        }
        let now = self.read_clock(incarnation.node);
        self.report_backlogs(incarnation.node, now);
        let Some(running) = self.running(incarnation.node) else {
            return;
        };
        running.wake_ms = None;
        if running
            .host
            .poll_timeout()
            .is_some_and(|at_ms| at_ms <= now.steady_ms)
        {
            running.host.handle_timeout(now);
        }
        self.dirty_nodes.insert(incarnation.node);
    }

    /// Reads a node's clocks. After a step, the node signs and dials by the new date.
    pub(super) fn read_clock(&mut self, node: usize) -> Now {
        let now = self.now_at(node);
        if self
            .running(node)
            .is_some_and(|it| it.host.peer().has_clock_stepped(now))
        {
            if let Some(state) = self.nodes.get_mut(node) {
                state.rotate(self.now_ms, &mut self.rng);
            }
            self.redial_all(node);
            self.dirty_nodes.insert(node);
        }
        if let Some(running) = self.running(node) {
            running.host.handle_clock(now);
        }
        now
    }

    /// Tells a peer which of its links are moving a backlog.
    fn report_backlogs(&mut self, node: usize, now: Now) {
        let Some(running) = self.nodes.get_mut(node).and_then(|it| it.running.as_mut()) else {
            return;
        };
        for &link in running.links.keys() {
            let far = running.far.get(&link);
            let ago_ms = far.and_then(|&far| self.net.since_progress_ms(node, far, self.now_ms));
            if ago_ms.is_some_and(|it| it < BACKLOGGED_FOR_MS) {
                running.host.peer_mut().handle_link_backlog(link, now);
            }
        }
    }

    pub(super) fn schedule_node(&mut self, node: usize) {
        let (incarnation, now_ms) = (self.incarnation(node), self.now_ms);
        let clock = self.nodes.get(node).map(|it| it.clock);
        let Some((running, clock)) = self.running(node).zip(clock) else {
            return;
        };
        let due_ms = running
            .host
            .poll_timeout()
            .into_iter()
            .chain(running.host.advance_due_ms())
            .min()
            .map(|due| clock.when(due, now_ms));
        if let Some(due_ms) = due_ms.filter(|due| running.wake_ms.is_none_or(|at| *due < at)) {
            running.wake_ms = Some(due_ms);
            self.queue.push(due_ms, Event::WakeNode(incarnation));
        }
    }

    /// The remaining time for which the node's workers, disk and application are stalled.
    pub(super) fn idle_ms(&self, node: usize) -> u64 {
        let stalled = self.nodes.get(node).map_or(0, |node| node.stalled_until_ms);
        stalled.saturating_sub(self.now_ms)
    }

    /// The remaining time for which the node's application takes no messages.
    pub(super) fn app_idle_ms(&self, node: usize) -> u64 {
        let idle = self.nodes.get(node).map_or(0, |node| node.idle_until_ms);
        idle.saturating_sub(self.now_ms).max(self.idle_ms(node))
    }
}

/// The unverified stream, sequence and digest of a payload frame.
pub(super) fn signed(frame: &[u8]) -> Option<Signed> {
    let payload = Payload::from_frame(frame).or_else(|_| Payload::from_whole(frame));
    claims_of(payload.ok()?).map(|(signed, _)| signed)
}

/// The transaction ID and the index of a chunk.
fn chunk_of(payload: &Payload) -> Option<(TxId, u32)> {
    let transaction = payload.transaction();
    Some((transaction.tx_id(), transaction.data().chunk()?.index))
}

/// The unverified identity and the relay fields of a payload.
fn claims_of(payload: Payload) -> Option<(Signed, RelayFields)> {
    let relay = *payload.relay();
    let transaction = payload.into_transaction();
    // A chunk is not a message, and shares the sequence of the message that it belongs to.
    if transaction.data().chunk().is_some() {
        return None;
    }
    let (stream, digest) = transaction.claims().ok()?;
    let sequence = transaction.sequence();
    let signed = Signed {
        stream,
        sequence,
        digest,
    };
    Some((signed, relay))
}
