//! The mail workload: sending to offline nodes, each node's storage worker, and taking mail.

use overlane_core::replay::Refusal;
use overlane_core::{Class, Coded, Did, TransactionDigest, TxId};
use overlane_host::Report;
use overlane_host::rounds::{Machine, MailMachine};
use overlane_logs::{Frame as LogFrame, LogId, SEPARATE_SLOT};
use overlane_peer::inbox::{Arrived, Effect, InboxError, Job, MailEvent, TakeId, Told, Work};
use overlane_peer::{Delivery, Outgoing, Receipt, SealSeed, SendId};
use overlane_relay::inbox::OutcomeKind;

use super::check::{Inspection, Observation, Signed, Start, StoreSnapshot};
use super::load::data;
use super::mailbox::MailWorker;
use super::names::{Broken, Fault};
use super::node::{NETWORK, PendingSend, has_queues, seed_of};
use super::report::Phase;
use super::world::{Event, Incarnation, World};

/// The longest delay before an application takes a mail.
const TAKEN_WITHIN_MS: u64 = 40_000;

/// Applications leave one mail in this many untaken. Only nodes without queues can, and they get few mails in a run.
const ALONE_ONE_IN: u8 = 4;

impl World<'_> {
    /// Opens a node's mail store.
    ///
    /// # Errors
    /// The store does not open.
    pub(super) fn open_mail(&mut self, number: usize) -> Result<Option<MailMachine>, String> {
        if !self.config.has_mail() {
            return Ok(None);
        }
        let (now_ms, setup) = (self.now_at(number).wall_ms, self.setup_of(number));
        let policies = self.policies_of(number, crate::BrokenAccess::ServingHolder);
        let Some(node) = self.nodes.get_mut(number) else {
            return Ok(None);
        };
        let store = overlane_logs::AnyLogs::new(node.mail.open_store()?);
        let machine = setup.open_mail(store, NETWORK, node.did, policies, now_ms);
        machine.map(Some).map_err(|error| error.to_string())
    }

    /// Attaches the mail worker to a node that has just started.
    pub(super) fn begin_mail(&mut self, number: usize, machine: Option<MailMachine>) {
        let Some(machine) = machine else {
            return;
        };
        let now = self.now_at(number);
        let Some(node) = self.nodes.get_mut(number) else {
            return;
        };
        if let Some(running) = &mut node.running {
            running.mail = Some(MailWorker::new(machine, now));
        }
        let (did, incarnation) = (node.did, self.incarnation(number));
        if let Some(mails) = &mut self.checks.mail {
            mails.started(did);
        }
        self.inspect_mail_store(number, true);
        // Report the stored state before any request can arrive.
        let worker = self.running(number).and_then(|it| it.mail.as_mut());
        let told = worker.and_then(|worker| worker.machine.poll_output());
        self.handle_mail_worker_output(incarnation, told.unwrap_or_default());
    }

    /// Notifies the mail checker that a process has ended.
    pub(super) fn mail_ended(&mut self, number: usize, graceful: bool) {
        let did = self.nodes.get(number).map(|it| it.did);
        if let Some((mails, did)) = self.checks.mail.as_mut().zip(did) {
            mails.ended(did, graceful, has_queues(number));
        }
    }

    // Sending.

    /// Schedules the node's next mail.
    pub(super) fn mail_later(&mut self, node: usize) {
        if !self.config.has_mail() {
            return;
        }
        if let Some(mean_ms) = 60_000_u64.checked_div(self.config.mails_per_minute) {
            let wait_ms = self.between(mean_ms / 2, mean_ms * 3 / 2);
            self.after(wait_ms.max(1), Event::Mail(node));
        }
    }

    /// Sends a mail, usually to an offline node.
    pub(super) fn send_mail(&mut self, node: usize) {
        if self.phase != Phase::Faults {
            return;
        }
        self.mail_later(node);
        let away = self.nodes.iter().filter(|it| it.running.is_none());
        let away: Vec<usize> = away.map(|it| it.number).filter(|&it| it != node).collect();
        let drawn = self.any_of(self.nodes.len());
        let to = match away.get(self.any_of(away.len())) {
            Some(&away) if self.permille(700) => away,
            _ => drawn,
        };
        let size_bytes = match self.rng.below(100) {
            0..90 => self.between(16, 400),
            _ => self.between(2_000, 30_000),
        };
        if to != node && !self.is_shut_out(node, to) {
            self.send_one(node, to, size_bytes);
        }
    }

    pub(super) fn send_one(&mut self, from: usize, to: usize, size_bytes: u64) {
        let (name, seed) = (*seed_of(&mut self.rng), seed_of(&mut self.rng));
        let now = self.now_at(from);
        let Some((destination, key)) = self.nodes.get(to).map(|it| (it.did, it.key())) else {
            return;
        };
        let Some(node) = self.nodes.get_mut(from) else {
            return;
        };
        let running = node.running.as_mut().filter(|it| !it.leaving);
        let Some(running) = running.filter(|it| it.mail.is_some()) else {
            return;
        };
        node.next_number += 1;
        let Some(data) = data(Class::Application, node.next_number, size_bytes) else {
            return;
        };
        running.next_send += 1;
        let id = SendId(running.next_send);
        running.asked.insert(
            id,
            PendingSend {
                to,
                again: false,
                congested: 0,
            },
        );
        if let Some(worker) = &mut running.mail {
            worker.sending.insert(id, None);
        }
        let tx_id = TxId(name.first_chunk().copied().unwrap_or_default());
        let outgoing = Outgoing::new(destination, data, tx_id).sealed(SealSeed::new(seed));
        // The sender has the recipient's contact, and therefore its key.
        running.host.peer_mut().learn(&key, now);
        running.host.peer_mut().send_or_hold(id, outgoing, now);
        self.counts.mail.sent += 1;
        self.dirty_nodes.insert(from);
    }

    /// Records a send result. Signed mail may also arrive via holders, so it counts as offered again.
    pub(super) fn mail_signed(&mut self, node: usize, id: SendId, receipt: Option<&Receipt>) {
        let worker = self.running(node).and_then(|it| it.mail.as_mut());
        let Some(worker) = worker.filter(|worker| worker.sending.contains_key(&id)) else {
            return;
        };
        let Some(receipt) = receipt else {
            worker.sending.remove(&id);
            return;
        };
        worker.sending.insert(id, Some(receipt.digest));
        let signed = Signed {
            stream: receipt.stream,
            sequence: receipt.sequence,
            digest: receipt.digest,
        };
        self.mails.insert(receipt.digest, signed);
        self.check(&Observation::OfferedAgain(receipt.digest));
    }

    // The storage worker.

    /// Queues a job for the node's mail worker.
    pub(super) fn queue_mail_job(&mut self, node: usize, work: Work) {
        let (incarnation, dropped) = (self.incarnation(node), self.is_broken(Broken::DroppedInbox));
        let did = self.nodes.get(node).map(|it| it.did);
        if let (Some(did), Job::Chain { owner, chain, .. } | Job::Deposit { owner, chain, .. }) =
            (did, &work.job)
            && !matches!(&work.job, Job::Deposit { by, .. } if by.slot == SEPARATE_SLOT)
        {
            if let Some(mails) = &mut self.checks.mail {
                mails.chain(did, *owner, chain);
            }
            if dropped && !chain.contains(&did) {
                self.drop_inbox(node, *owner);
            }
        }
        self.break_full_server(node, &work.job);
        // A mailed bundle is on no link before it is fetched.
        if let Job::Deposit { payload, by, .. } = &work.job
            && let Some(signed) = super::drive::signed(payload)
            && signed.stream.origin == by.account
        {
            self.check(&Observation::Presigned(signed));
            self.note_deposit(payload);
        }
        let now = self.now_at(node);
        let Some(worker) = self.running(node).and_then(|it| it.mail.as_mut()) else {
            return self.record_violation("one keeper of mail", format!("node {node} has none"));
        };
        worker.now = now;
        worker.work.push_back(work);
        if !std::mem::replace(&mut worker.due, true) {
            let slow = self.permille(20);
            let wait_ms = self.idle_ms(node) + self.rng.below(if slow { 200 } else { 4 });
            self.maybe_cut_power(incarnation, wait_ms);
            self.after(wait_ms, Event::RunMailWorker(incarnation));
        }
    }

    /// An injected defect: deletes an inbox without handing it off.
    fn drop_inbox(&mut self, node: usize, owner: Did) {
        let worker = self.running(node).and_then(|it| it.mail.as_mut());
        if let Some(worker) = worker {
            // Invalidate the snapshot twice: to list the mail now, and to detect its loss later.
            worker.inspected_at = None;
            let held = worker.inspect().unwrap_or_default();
            worker.inspected_at = None;
            let logs = worker.machine.keeper.inboxes().logs();
            for (digest, _) in held.iter().filter(|it| it.1.owner == owner) {
                // The next flush reports a store failure.
                let _ = logs.remove(&LogId::inbox(&owner), &overlane_recon::Id(digest.0));
            }
        }
    }

    /// Runs a batch of the mail worker's jobs and commits it.
    pub(super) fn run_mail_worker(&mut self, incarnation: Incarnation) {
        let node = incarnation.node;
        if self.process_of(incarnation).is_none() {
            return;
        }
        self.withhold_mail(node);
        let (forgetful, now) = (self.is_broken(Broken::ForgetfulInbox), self.now_at(node));
        let Some(worker) = self.process_of(incarnation).and_then(|it| it.mail.as_mut()) else {
            return;
        };
        worker.due = false;
        worker.now = now;
        let told = worker.work();
        if !worker.work.is_empty() {
            worker.due = true;
            self.after(1, Event::RunMailWorker(incarnation));
        }
        if let Some(state) = self.nodes.get_mut(node) {
            state.mail.wrote(forgetful);
        }
        self.inspect_mail_store(node, false);
        self.handle_mail_worker_output(incarnation, told);
        self.drop_deposits(node);
    }

    /// Passes the mail worker's output to the peer.
    fn handle_mail_worker_output(&mut self, incarnation: Incarnation, mut told: Vec<Told>) {
        let node = incarnation.node;
        self.keep_late_mail(node, &mut told);
        let mut failed = false;
        for told in &told {
            match told {
                Told::Refused(_, _, code) => self.note_refused(code),
                Told::SayLog(_, frame) => {
                    self.note_log_frame(node, frame, "mail");
                    if let Ok(LogFrame::Refuse { code, .. }) = LogFrame::from_bytes(frame) {
                        self.note_refused(code);
                    }
                }
                Told::Failed(_) => failed = true,
                _ => {}
            }
        }
        self.report_store(node, Report::Mail(told));
        self.dirty_nodes.insert(node);
        if failed {
            self.counts.stores_failed += 1;
            if let Some(state) = self.nodes.get_mut(node) {
                state.store_failed = true;
            }
            let number = node.to_be_bytes();
            let noted: [&[u8]; 2] = [b"store of mail failed", &number];
            self.trace.note(self.now_ms, &noted, || {
                format!("node {node}: the store of mail failed")
            });
            self.restart_later(incarnation);
        }
    }

    fn note_refused(&mut self, code: &str) {
        *self.counts.mail.refused.entry(code.to_owned()).or_default() += 1;
    }

    /// Gives the mail checker a snapshot of the node's store.
    pub(super) fn inspect_mail_store(&mut self, number: usize, at_start: bool) {
        let true_ms = self.true_ms();
        let Some(node) = self.nodes.get_mut(number) else {
            return;
        };
        let worker = node.running.as_mut().and_then(|it| it.mail.as_mut());
        if self.checks.mail.is_none() {
            return worker
                .into_iter()
                .for_each(|worker| worker.deposited.clear());
        }
        let inspect = |worker: &mut MailWorker| {
            Some((std::mem::take(&mut worker.deposited), worker.inspect()?))
        };
        let Some((deposited, mails)) = worker.and_then(inspect) else {
            return;
        };
        if let Some(checker) = &mut self.checks.mail {
            checker.deposited(node.did, deposited);
        }
        let stored = StoreSnapshot {
            node: node.did,
            mails,
            true_ms,
            start: match (at_start, node.mail.ended_at_rest) {
                (false, _) => Start::No,
                (true, true) => Start::AfterRest,
                (true, false) => Start::AfterWork,
            },
        };
        let inspection = self.checks.mail.as_mut().map(|mails| mails.inspect(stored));
        let Inspection {
            failures,
            handed_on,
            let_go,
        } = inspection.unwrap_or_default();
        self.counts.mail.handed_on += handed_on;
        self.counts.mail.let_go += let_go;
        for (law, words) in failures {
            self.record_violation(law, words);
        }
    }

    // Results and events for the application.

    pub(super) fn handle_mail_effect(&mut self, node: usize, effect: Effect) {
        match effect {
            Effect::Arrived(id, result) => self.arrived(node, id, result),
            Effect::Taken(id, result) => self.taken_mail(node, id, result.map(|it| *it)),
        }
    }

    fn arrived(&mut self, node: usize, id: SendId, result: Result<Arrived, InboxError>) {
        let worker = self.running(node).and_then(|it| it.mail.as_mut());
        let digest = worker
            .and_then(|worker| worker.sending.remove(&id))
            .flatten();
        let code = match &result {
            Ok(Arrived::Delivered) => {
                self.counts.mail.delivered += 1;
                self.single_confirmed(node, digest);
                "delivered"
            }
            Ok(Arrived::Held(_)) => {
                self.counts.mail.held += 1;
                "held"
            }
            Err(error) => {
                *self.counts.mail.not_held.entry(error.code()).or_default() += 1;
                error.code()
            }
        };
        let number = node.to_be_bytes();
        let noted: [&[u8]; 3] = [b"mail", &number, code.as_bytes()];
        self.trace.note(self.now_ms, &noted, || {
            let name = digest.map_or_else(String::new, |it| it.to_string());
            format!("mail {name} of node {node}: {code}")
        });
        let Ok(Arrived::Held(proofs)) = result else {
            return;
        };
        for proof in proofs {
            if Some(proof.digest()) != digest {
                let words = format!("node {node} has a receipt for another mail");
                self.record_violation("one receipt a mail", words);
            }
            let mails = self.checks.mail.as_ref();
            let told = mails.map(|it| it.check_receipt(proof.signer(), proof.digest()));
            if let Some(Err((law, words))) = told {
                self.record_violation(law, words);
            }
        }
    }

    /// Handles a mail event.
    pub(super) fn handle_mail_event(&mut self, node: usize, event: MailEvent) {
        if let MailEvent::Lost { digest, code, .. } = event
            && code != "replay/spent_mail"
            && let Some(mails) = &mut self.checks.mail
        {
            mails.rejected(digest);
        }
        match event {
            // The receive queue has taken it already.
            MailEvent::Waits { .. } if has_queues(node) => {
                self.counts.mail.waited += 1;
                self.counts.mail.taken += 1;
            }
            MailEvent::Waits { digest, .. } => self.waits(node, digest),
            // A restored node cannot tell whether it has admitted this mail before.
            MailEvent::Lost {
                digest,
                code: code @ "replay/fenced",
                ..
            } if self
                .nodes
                .get(node)
                .is_some_and(|state| state.has_lost_history()) =>
            {
                *self.counts.mail.lost.entry(code).or_default() += 1;
                if let Some(mails) = &mut self.checks.mail {
                    mails.asked(digest);
                }
            }
            MailEvent::Lost { digest, code, .. } => {
                let is_unopened = code == "seal/does_not_open";
                if is_unopened {
                    self.check_unopened(node, Some(digest));
                    // It was admitted like mail that opens, so a late live copy is a replay.
                    self.check(&Observation::OfferedAgain(digest));
                }
                if let Some(mails) = &mut self.checks.mail
                    && mails.reported(digest, is_unopened)
                {
                    *self.counts.mail.lost.entry(code).or_default() += 1;
                    return;
                }
                let signed = self.mails.get(&digest).copied();
                let wrong = signed.is_some_and(|mail| self.clock_explains_loss(mail.stream));
                let of = signed.map(|it| (it.stream, it.sequence, digest));
                let lost = self.checks.mail.as_mut().zip(of);
                match lost.map(|(mails, of)| mails.lost(of, code, wrong)) {
                    Some(Ok(false)) | None => {}
                    Some(Ok(true)) => *self.counts.mail.lost.entry(code).or_default() += 1,
                    Some(Err((law, words))) => self.record_violation(law, words),
                }
            }
            MailEvent::Ended {
                digest,
                by,
                kind: OutcomeKind::Taken,
                ..
            } => {
                if let Some(mails) = &self.checks.mail
                    && let Err((law, words)) = mails.check_taken(by, digest)
                {
                    self.record_violation(law, words);
                }
            }
            MailEvent::Ended { .. } | MailEvent::Holds { .. } | MailEvent::Holders(_) => {}
        }
    }

    /// Handles a mail that is ready. Most are taken after a random delay.
    fn waits(&mut self, node: usize, digest: TransactionDigest) {
        self.counts.mail.waited += 1;
        let number = node.to_be_bytes();
        let noted: [&[u8]; 3] = [b"mail waits", &number, &digest.0];
        self.trace.note(self.now_ms, &noted, || {
            format!("mail {digest} waits at node {node}")
        });
        if self.is_broken(Broken::EarlyTake)
            && let Some(&signed) = self.mails.get(&digest)
        {
            self.record_dispatch(node, signed);
        }
        if self.is_broken(Broken::EarlyRemoval) {
            self.remove_early(node, digest);
        }
        // The choice depends on the digest, so it is stable across restarts.
        if digest.0.first().is_some_and(|it| it % ALONE_ONE_IN == 0) {
            self.counts.mail.left_alone += 1;
            if let Some(mails) = &mut self.checks.mail {
                mails.left_alone(digest);
            }
            return;
        }
        let wait_ms = self.between(10, TAKEN_WITHIN_MS);
        self.after(wait_ms, Event::TakeMail(self.incarnation(node), digest));
    }

    fn remove_early(&mut self, node: usize, digest: TransactionDigest) {
        let now_ms = self.now_at(node).wall_ms;
        let Some(signer) = self.running(node).map(|it| it.signer.clone()) else {
            return;
        };
        for job in [Job::Taken(digest), Job::SignRemovals(signer)] {
            let work = Work {
                job,
                now_ms,
                holds_place: false,
            };
            self.queue_mail_job(node, work);
        }
    }

    /// Takes a mail, once the application is not stalled.
    pub(super) fn take_mail(&mut self, incarnation: Incarnation, digest: TransactionDigest) {
        let wait_ms = self.app_idle_ms(incarnation.node);
        if wait_ms > 0 {
            return self.after(wait_ms, Event::TakeMail(incarnation, digest));
        }
        // Few nodes take mail themselves, so a scheduled disk fault would rarely meet a take.
        let may_fail = self.phase == Phase::Faults && self.config.faults.has(Fault::Disk);
        if may_fail
            && self.permille(100)
            && let Some(node) = self.nodes.get_mut(incarnation.node)
        {
            node.store.fail(&mut self.rng);
            self.ring_disturbed();
        }
        let now = self.now_at(incarnation.node);
        let Some(running) = self.process_of(incarnation) else {
            return;
        };
        let Some(worker) = &mut running.mail else {
            return;
        };
        worker.next_take += 1;
        let id = TakeId(worker.next_take);
        worker.takes.insert(id, digest);
        running.host.peer_mut().take_mail(id, Some(digest), now);
        if let Some(mails) = &mut self.checks.mail {
            mails.asked(digest);
        }
        self.dirty_nodes.insert(incarnation.node);
    }

    fn taken_mail(&mut self, node: usize, id: TakeId, result: Result<Delivery, InboxError>) {
        let worker = self.running(node).and_then(|it| it.mail.as_mut());
        let Some(digest) = worker.and_then(|worker| worker.takes.remove(&id)) else {
            let words = format!("node {node} answered a taking twice");
            return self.record_violation("one result a taking", words);
        };
        match result {
            Ok(delivery) => {
                self.counts.mail.taken += 1;
                let payload = delivery.item();
                let signed = Signed {
                    stream: payload.stream(),
                    sequence: payload.sequence(),
                    digest: payload.digest(),
                };
                if signed.digest != digest {
                    let words = format!("node {node} was given another mail than it asked for");
                    self.record_violation("one result a taking", words);
                }
                if !self.is_broken(Broken::EarlyTake) {
                    self.record_dispatch(node, signed);
                }
            }
            Err(error) => {
                let (number, code) = (node.to_be_bytes(), error.code());
                let noted: [&[u8]; 3] = [b"mail not taken", &number, code.as_bytes()];
                self.trace.note(self.now_ms, &noted, || {
                    format!("node {node} could not take mail {digest}: {code}")
                });
                // A failed write may have reached the disk, so the mail is either pending again or
                // taken. Count it as taken.
                let unsure = matches!(error, InboxError::Replay(Refusal::StoreFailed { .. }));
                if let Some(mails) = self.checks.mail.as_mut().filter(|_| !unsure) {
                    mails.not_taken(digest);
                }
            }
        }
    }

    /// The number of mails that must still be taken after healing.
    pub(super) fn mail_owed(&self) -> usize {
        let owed = self.checks.mail.as_ref().map(|mails| mails.owed().len());
        owed.unwrap_or_default()
    }
}
