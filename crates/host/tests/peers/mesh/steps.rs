//! The driver of a mesh: turns the hosts' outputs into steps, and runs those in seeded order.

use overlane_core::Class;
use overlane_core::replay::BatchId;
use overlane_core::store::{RecordStore, StoreError};
use overlane_delivery::{Action, Input};
use overlane_host::rounds::Machine;
use overlane_host::{Host, Job, JobResult, Notice, Output, Report, StoreInput};
use overlane_peer::LinkId;

use super::accounts::SIGNATURES;
use super::broken::Broken;
use super::{Mesh, START_MS, Taken};

/// Which steps the seed interleaves. The others run at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Schedule {
    Everything,
    /// Frames on links, and the services.
    Frames,
    /// Mail, groups and references.
    Services,
}

/// Something that can happen next. The first number is a node.
#[derive(Debug, Clone, Copy)]
enum Step {
    Deliver(usize, LinkId, Class),
    Place(usize),
    Job(usize, usize),
    Write(usize),
    Take(usize),
    Queues(usize),
    Mail(usize),
    ReadGroups(usize, usize),
    FlushGroups(usize),
    Commit(usize),
    Echo(usize),
}

impl Schedule {
    fn is_instant(self, step: Step) -> bool {
        match step {
            Step::Deliver(..) => self == Self::Services,
            Step::Place(_) | Step::Job(..) | Step::Write(_) | Step::Take(_) | Step::Queues(_) => {
                self != Self::Everything
            }
            _ => false,
        }
    }
}

impl Mesh {
    /// Runs steps in seeded order, advancing time, until none is left or `stop` returns true.
    pub(crate) fn run(&mut self, mut stop: impl FnMut(&Self) -> bool) {
        while !stop(self) && (self.step() || self.pass_time()) {}
    }

    /// Runs until no step is left.
    pub(crate) fn settle(&mut self) {
        self.run(|_| false);
    }

    /// Runs every step that is possible without advancing time.
    pub(crate) fn run_steps(&mut self) {
        while self.step() {}
    }

    /// Lets one sync of a slow disk pass: runs every step that needs no disk, and then one commit of each replay
    /// store and each queue.
    pub(crate) fn run_one_sync(&mut self, sync_ms: u64) {
        let is_commit = |step: &Step| matches!(step, Step::Write(_) | Step::Queues(_));
        while let Some(step) = self.steps().into_iter().find(|step| !is_commit(step)) {
            self.run_step(step);
        }
        self.advance(sync_ms);
        // A queue comes first, so that it does not commit what the replay store releases at the same time.
        for step in self.steps().into_iter().filter(is_commit).rev() {
            self.run_step(step);
        }
    }

    /// Runs for `ms` of virtual time.
    pub(crate) fn run_for(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        self.run_steps();
        while self.next_due_ms().is_some_and(|due_ms| due_ms <= until_ms) {
            self.pass_time();
            self.run_steps();
        }
        self.now_ms = until_ms;
    }

    /// Runs one step chosen by the seed. Returns `false` if none is possible.
    pub(crate) fn step(&mut self) -> bool {
        self.run_instant_steps();
        let steps = self.steps();
        if steps.is_empty() {
            return false;
        }
        let chosen = self.random.below(steps.len() as u64);
        self.run_step(steps[usize::try_from(chosen).unwrap()]);
        self.run_instant_steps();
        true
    }

    pub(super) fn run_instant_steps(&mut self) {
        let schedule = self.schedule;
        while schedule != Schedule::Everything
            && let Some(step) = self.steps().into_iter().find(|it| schedule.is_instant(*it))
        {
            self.run_step(step);
        }
    }

    fn next_due_ms(&self) -> Option<u64> {
        let due = self.nodes.iter().flat_map(|node| {
            let groups = node
                .groups
                .machine
                .as_ref()
                .filter(|_| !node.groups.is_hung)
                .and_then(|it| it.poll_timeout());
            let host = node.host.as_ref();
            [
                host.and_then(|host| host.poll_timeout()),
                host.filter(|_| self.times_lifecycle)
                    .and_then(Host::advance_due_ms),
                groups,
            ]
        });
        due.flatten().min().map(|ms| START_MS.saturating_add(ms))
    }

    /// Moves the clock to the next timer. Returns `false` if there is none.
    pub(crate) fn pass_time(&mut self) -> bool {
        let Some(due_ms) = self.next_due_ms() else {
            return false;
        };
        self.advance(due_ms.saturating_sub(self.now_ms));
        true
    }

    /// Advances time, and fires the timers that are then due.
    pub(crate) fn advance(&mut self, ms: u64) {
        self.now_ms += ms;
        for index in 0..self.nodes.len() {
            let (now, groups_now) = (self.now(index), self.groups_now(index));
            if self.nodes[index].host.is_some() {
                self.host(index).handle_timeout(now);
                self.drain(index);
            }
            if self.nodes[index].groups.machine.is_some() {
                self.group_machine(index).handle_timeout(groups_now);
            }
        }
    }

    fn steps(&self) -> Vec<Step> {
        let lanes = self.ready_lanes();
        let mut steps =
            Vec::from_iter(lanes.map(|(link, from, class)| Step::Deliver(from, link, class)));
        for (index, node) in self.nodes.iter().enumerate() {
            steps.extend((0..node.jobs.len()).map(|job| Step::Job(index, job)));
            let mut offer = |is_possible: bool, step: Step| {
                if is_possible {
                    steps.push(step);
                }
            };
            offer(!node.placing.is_empty(), Step::Place(index));
            offer(node.writing.is_some(), Step::Write(index));
            offer(node.takes && !node.waiting.is_empty(), Step::Take(index));
            offer(
                node.takes && node.queues.has_work(self.now(index)),
                Step::Queues(index),
            );
            offer(node.mail.has_work(), Step::Mail(index));
            offer(
                node.groups.is_dirty && !node.groups.is_hung,
                Step::FlushGroups(index),
            );
            offer(node.refs.committing.is_some(), Step::Commit(index));
            offer(
                node.refs.echoes && !node.refs.calls.is_empty(),
                Step::Echo(index),
            );
            for (&from, bodies) in &node.groups.inbound {
                offer(
                    !node.groups.is_deaf && !bodies.is_empty(),
                    Step::ReadGroups(index, from),
                );
            }
        }
        steps
    }

    fn run_step(&mut self, step: Step) {
        match step {
            Step::Deliver(from, link, class) => self.deliver(link, from, class),
            Step::Place(index) => {
                let (link, class, frame) = self.nodes[index].placing.pop_front().unwrap();
                self.place(index, link, class, frame);
                self.drain(index);
            }
            Step::Job(index, job) => self.run_job(index, job),
            Step::Write(index) => {
                let batch = self.nodes[index].writing.take().unwrap();
                let written = self.nodes[index].store.write(&batch.changes);
                match self.broken {
                    Some(Broken::DurableBeforeItIs) => {}
                    Some(Broken::StoreFailureSwallowed) => self.batch_done(index, batch.id, Ok(())),
                    _ => self.batch_done(index, batch.id, written),
                }
            }
            Step::Take(index) => {
                let (place, taken) = self.nodes[index].waiting.pop_front().unwrap();
                self.nodes[index].taken.push(taken);
                let now = self.now(index);
                self.peer(index).handle_dispatch_taken(place, now);
                self.drain(index);
            }
            Step::Queues(index) => self.run_queues(index),
            Step::Mail(index) => self.keep_mail(index),
            Step::ReadGroups(index, from) => self.read_group_message(from, index),
            Step::FlushGroups(index) => self.flush_groups(index),
            Step::Commit(index) => self.commit_references(index),
            Step::Echo(index) => self.echo(index),
        }
    }

    fn run_job(&mut self, index: usize, position: usize) {
        let jobs = &mut self.nodes[index].jobs;
        let mut job = jobs.remove(position);
        match (self.broken, &mut job, jobs.first_mut()) {
            (
                Some(Broken::AnswersOfWorkersSwapped),
                Job::Verify(one, _),
                Some(Job::Verify(other, _)),
            ) => {
                std::mem::swap(one, other);
            }
            (
                Some(Broken::AnswersOfSealersSwapped),
                Job::Seal(one, _),
                Some(Job::Seal(other, _)),
            ) => {
                std::mem::swap(one, other);
            }
            _ => {}
        }
        let result = match job {
            Job::Verify(ticket, job) => SIGNATURES.with(|cache| {
                let verified =
                    job.run_with(|payload, context| payload.verify_cached(context, cache));
                JobResult::Verified(ticket, verified)
            }),
            job => job.run(),
        };
        let now = self.now(index);
        self.host(index).handle_job(result, now);
        self.drain(index);
    }

    fn batch_done(&mut self, index: usize, id: BatchId, written: Result<(), StoreError>) {
        self.nodes[index].batches += 1;
        self.report(index, Report::Replay(id, written));
    }

    /// Gives a host the report of one of its stores.
    pub(crate) fn report(&mut self, index: usize, report: Report) {
        let now = self.now(index);
        self.host(index).handle_report(report, now);
        self.drain(index);
    }

    pub(crate) fn drain(&mut self, index: usize) {
        let now = self.now(index);
        while let Some(host) = &mut self.nodes[index].host {
            let Some(output) = host.poll_output() else {
                if host.read_frame(now) || host.advance(now) {
                    continue;
                }
                return;
            };
            match output {
                Output::Link(command) => self.command_link(index, command),
                Output::Job(job) => self.nodes[index].jobs.push(job),
                Output::Store(input) => self.store(index, input),
                Output::DailyKeys(keys) => self.save_daily_keys(index, &keys),
                Output::Notice(notice) => self.notify(index, notice),
                // Each test publishes the membership that it wants at a node.
                Output::Names(_) => {}
                other => panic!("unexpected {other:?}"),
            }
        }
    }

    fn store(&mut self, index: usize, input: StoreInput) {
        let node = &mut self.nodes[index];
        match input {
            StoreInput::Replay(batch) if self.broken == Some(Broken::DurableBeforeItIs) => {
                // A batch that is still unwritten when the next one arrives counts as lost.
                let id = node.writing.insert(batch).id;
                self.batch_done(index, id, Ok(()));
            }
            StoreInput::Replay(batch) => {
                let earlier = node.writing.replace(batch);
                assert!(earlier.is_none(), "one batch is in flight at a time");
            }
            StoreInput::References(commit) => {
                let earlier = node.refs.committing.replace(commit);
                assert!(earlier.is_none(), "one commit is in flight at a time");
            }
            StoreInput::Mail(work) => node.mail.note_work(work, node.did, self.broken),
            StoreInput::StopQueues(request) => self.ask_queues_to_stop(index, request),
            StoreInput::StopGroups(request) => self.ask_groups_to_stop(index, request),
            StoreInput::Groups(input) => self.handle_group_input(index, input),
            StoreInput::Queues(Input::Arrival(arrival)) => {
                let (ticket, source) = (arrival.ticket, &arrival.source);
                node.arrivals
                    .extend(source.mail.is_none().then_some(source.carrier.digest));
                node.queues.inputs.push_back(Input::Arrival(arrival));
                if self.broken == Some(Broken::PlacesFreedBeforeTaken) {
                    self.report(index, Report::Queues(Action::Release(ticket)));
                }
            }
            // The lifecycle reports its dials whether or not there are queues.
            StoreInput::Queues(Input::Dials(_)) if !node.queues.is_open() => {}
            StoreInput::Queues(input) => node.queues.inputs.push_back(input),
        }
    }

    fn notify(&mut self, index: usize, notice: Notice) {
        let now = self.now(index);
        let node = &mut self.nodes[index];
        match notice {
            Notice::Message(place, class, delivery) => {
                let payload = delivery.item();
                let taken = Taken {
                    class,
                    sequence: payload.sequence(),
                    digest: payload.digest(),
                    body: payload.message().body().to_vec(),
                };
                node.waiting.push_back((place, taken));
            }
            Notice::Answer(id, result) => self.asked(index, id, result),
            Notice::Sent(id, result) => {
                assert_eq!(node.sent.insert(id, result), None, "a send has one result");
            }
            Notice::Receipt(_, receipt) => node.proofs.push(*receipt.subject()),
            Notice::References(effect) => node.refs.record(effect),
            Notice::Mail(effect) => node.mail.note(effect),
            Notice::Roster(from, roster) => node.rosters.push_back((from, *roster)),
            Notice::Event(event) => {
                if self.broken == Some(Broken::MailReleasedUntaken) {
                    node.mail.release(&event, &node.signer, now);
                }
                node.events.push(event);
            }
            Notice::Block(_) | Notice::Charter(..) | Notice::Seen(_) => {}
        }
    }
}
