//! One transaction over the tables.

use overlane_core::ordered::{OrderedMap, OrderedSet};

use super::collect::Lost;
use super::emit::{Open, Reach};
use super::link::{LinkSavepoint, LinkTable};
use super::local::{Object, Promise, Queued, Source};
use super::names::{LinkId, Local, LocalObject, LocalPromise};
use super::step::{Event, Step};
use super::{Tables, mutant::Mutant};
use crate::refs::wire::{Body, Outcome};
use std::collections::VecDeque;

/// Work that must finish before a transaction ends.
#[derive(Debug)]
pub(super) enum Work {
    /// Route a message to its target's current location.
    Route(Local, Queued),
    /// Resolve a promise that we decide.
    Resolve(LocalPromise, Outcome<Local>),
    /// Announce a promise's outcome to its subscribers.
    Announce(LocalPromise),
    /// End a promise's ordering hold.
    Release(LocalPromise),
    /// Notify the application of the state of a reference that it just received.
    Tell(Local),
}

/// A transaction in progress: the tables being changed, and the outputs so far.
pub(super) struct Tx<'a> {
    pub(super) tables: &'a mut Tables,
    pub(super) now_ms: u64,
    pub(super) touched: OrderedSet<LinkId>,
    pub(super) open: OrderedMap<LinkId, Open>,
    pub(super) work: VecDeque<Work>,
    /// Rows that lost a reference.
    pub(super) checks: OrderedMap<Local, Lost>,
    /// The window that applies to outgoing messages.
    pub(super) reach: Reach,
    pub(super) step: Step,
}

/// A position in each undo log that a group of operations for one link can change.
pub(super) struct Savepoint {
    objects: usize,
    promises: usize,
    next: usize,
    link: Option<LinkSavepoint>,
}

impl Tables {
    /// Runs `change`, and everything that follows from it, as one transaction.
    pub(super) fn transact<T, E>(
        &mut self,
        now_ms: u64,
        change: impl FnOnce(&mut Tx<'_>) -> Result<T, E>,
    ) -> Result<(T, Step), E> {
        let mut tx = Tx {
            tables: self,
            now_ms,
            touched: OrderedSet::new(),
            open: OrderedMap::new(),
            work: VecDeque::new(),
            checks: OrderedMap::new(),
            reach: Reach::Caused,
            step: Step::default(),
        };
        match change(&mut tx) {
            Ok(value) => {
                tx.finish();
                let step = std::mem::take(&mut tx.step);
                tx.commit();
                Ok((value, step))
            }
            Err(error) => {
                tx.rollback();
                Err(error)
            }
        }
    }
}

impl Tx<'_> {
    fn finish(&mut self) {
        self.drain();
        self.settle();
        self.flush();
    }

    fn commit(self) {
        self.tables.record(&self.touched);
        self.tables.objects.commit();
        self.tables.promises.commit();
        self.tables.next.commit();
        for link in &self.touched {
            if let Some(table) = self.tables.links.get_mut(link) {
                table.commit();
                match table.head.get().connected_since_ms {
                    Some(_) => self.tables.connected.insert(*link),
                    None => self.tables.connected.remove(link),
                };
            }
        }
    }

    fn rollback(self) {
        self.tables.objects.rollback_to(0);
        self.tables.promises.rollback_to(0);
        self.tables.next.rollback_to(0);
        for link in &self.touched {
            if let Some(link) = self.tables.links.get_mut(link) {
                link.rollback_to(LinkSavepoint::default());
            }
        }
    }

    pub(super) fn savepoint(&self, link: LinkId) -> Savepoint {
        Savepoint {
            objects: self.tables.objects.savepoint(),
            promises: self.tables.promises.savepoint(),
            next: self.tables.next.savepoint(),
            link: self.tables.links.get(&link).map(LinkTable::savepoint),
        }
    }

    pub(super) fn rollback_to(&mut self, link: LinkId, savepoint: Savepoint) {
        self.tables.objects.rollback_to(savepoint.objects);
        self.tables.promises.rollback_to(savepoint.promises);
        self.tables.next.rollback_to(savepoint.next);
        if let (Some(link), Some(at)) = (self.tables.links.get_mut(&link), savepoint.link) {
            link.rollback_to(at);
        }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.tables.is(mutant)
    }

    pub(super) fn link(&self, link: LinkId) -> Option<&LinkTable> {
        self.tables.links.get(&link)
    }

    /// The links that match, of which there are at most `count`. Unreachable peers are searched only if necessary.
    pub(super) fn find_links(&self, count: u32, matches: impl Fn(LinkId) -> bool) -> Vec<LinkId> {
        let connected = self.tables.connected.iter().copied();
        let found: Vec<_> = connected
            .filter(|&link| matches(link))
            .take(count as usize)
            .collect();
        if found.len() == count as usize {
            return found;
        }
        self.tables.links().filter(|&link| matches(link)).collect()
    }

    pub(super) fn link_mut(&mut self, link: LinkId) -> Option<&mut LinkTable> {
        self.touched.insert(link);
        self.tables.links.get_mut(&link)
    }

    pub(super) fn object(&self, object: LocalObject) -> Option<&Object> {
        self.tables.objects.get(&object)
    }

    pub(super) fn promise(&self, promise: LocalPromise) -> Option<&Promise> {
        self.tables.promises.get(&promise)
    }

    pub(super) fn new_object(&mut self, object: Object) -> LocalObject {
        let next = self.tables.next.change();
        next.object += 1;
        let name = LocalObject(next.object);
        self.tables.objects.insert(name, object);
        name
    }

    pub(super) fn new_promise(&mut self, promise: Promise) -> LocalPromise {
        let next = self.tables.next.change();
        next.promise += 1;
        let name = LocalPromise(next.promise);
        self.tables.promises.insert(name, promise);
        name
    }

    pub(super) fn tell(&mut self, event: Event) {
        self.step.events.push(event);
    }

    /// Runs the queued work in FIFO order.
    pub(super) fn drain(&mut self) {
        while let Some(work) = self.work.pop_front() {
            match work {
                Work::Route(target, message) => self.route_or_refuse(target, message),
                Work::Resolve(promise, outcome) => self.resolve(promise, outcome, None),
                Work::Announce(promise) => self.announce(promise),
                Work::Release(promise) => self.release_hold(promise),
                Work::Tell(local) => self.notify_state(local),
            }
        }
    }

    /// Routes a message. If a limit prevents that, breaks its result promise as undeliverable.
    pub(super) fn route_or_refuse(&mut self, target: Local, message: Queued) {
        let result = message.result;
        if self.route(target, message).is_err() {
            self.step.counts.undeliverable += 1;
            self.refuse(
                result,
                Outcome::broken(crate::refs::wire::Reason::UNDELIVERABLE),
            );
        }
    }

    /// Answers a message that does not reach its target.
    pub(super) fn refuse(&mut self, result: Option<LocalPromise>, outcome: Outcome<Local>) {
        match result {
            Some(promise) => self.work.push_back(Work::Resolve(promise, outcome)),
            None => self.step.counts.dead_letters += 1,
        }
    }

    /// Builds a message from `from`, ready for routing.
    pub(super) fn message(from: Source, body: Body<Local>, result: Option<LocalPromise>) -> Queued {
        Queued { from, body, result }
    }
}
