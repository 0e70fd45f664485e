//! Mail support for the mesh: mail workers over in-memory stores, and a receiving application.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use overlane_core::identity::Signer;
use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_core::replay::Now;
use overlane_core::seal::{SEALED_NAMESPACE, SealContext, SealingSecret, open, seal};
use overlane_core::transaction::{Data, Message, Namespace, Payload};
use overlane_core::{Coded, Did, TransactionDigest, TxId};
use overlane_host::Report;
use overlane_host::rounds::{Machine, MailMachine, run_round};
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{LogId, LogStore};
use overlane_peer::inbox::{
    Arrived, Effect, InboxError, Job, Keeper, MailEvent, MailSettings, MailStatus, Said, TakeId,
    Work,
};
use overlane_peer::{Event, Outgoing, SealSeed, SendId};
use zeroize::Zeroizing;

use super::broken::Broken;
use super::{Mesh, NETWORK, data_in};

/// The mail state of one mesh node.
#[derive(Default)]
pub(crate) struct Mail {
    machine: Option<MailMachine>,
    /// The durable state while the node is crashed.
    store: Option<MemoryLogs>,
    /// The durable state in a defective mesh, which lacks all later writes.
    before: Option<MemoryLogs>,
    /// They apply from the next start.
    pub(crate) settings: MailSettings,
    work: VecDeque<Work>,
    /// The result of each send.
    pub(crate) arrived: BTreeMap<SendId, Result<Arrived, InboxError>>,
    /// The digest and plaintext of every mail that has left the receive queue.
    pub(crate) queued: Vec<(TransactionDigest, Vec<u8>)>,
    /// The digest and ciphertext of every mail that was taken from custody, without queues.
    pub(crate) taken: Vec<(TransactionDigest, Vec<u8>)>,
    pub(crate) not_taken: Vec<&'static str>,
    next_take: u64,
    /// Whether the mail worker is stalled, as if blocked on its disk.
    pub(crate) is_stuck: bool,
    /// Whether the mail worker has failed.
    is_broken: bool,
}

impl Mail {
    /// Gives the node a mail store from its next start on.
    pub(crate) fn give_store(&mut self, mails_max: u64) {
        self.before = Some(MemoryLogs::default());
        self.settings.mails_max = mails_max;
    }

    pub(crate) fn keeper(&mut self) -> &mut Keeper {
        &mut self.machine.as_mut().expect("the node is running").keeper
    }

    /// Returns whether the node has a mail store.
    pub(super) fn start(&mut self, own: Did, now: Now) -> bool {
        let Some(store) = self.store.take() else {
            return false;
        };
        let mut setup = super::setup();
        setup.mails_max = self.settings.mails_max;
        setup.copies_max = self.settings.copies_max;
        setup.mail_lifetime_ms = self.settings.lifetime_ms;
        let machine = setup.open_mail(
            overlane_logs::AnyLogs::new(store.reopened()),
            NETWORK,
            own,
            self.settings.policies.clone(),
            now.wall_ms,
        );
        self.machine = Some(machine.unwrap());
        true
    }

    pub(super) fn crash(&mut self, loses_the_last: bool) {
        let store = self
            .machine
            .take()
            .map(|machine| machine.keeper.into_store().into_memory());
        self.store = match self.before.take() {
            Some(before) if loses_the_last || store.is_none() => Some(before),
            _ => store,
        };
        self.work.clear();
    }

    pub(super) fn has_work(&self) -> bool {
        !self.work.is_empty() && !self.is_stuck
    }

    pub(super) fn note_work(&mut self, work: Work, own: Did, broken: Option<Broken>) {
        if let (Some(Broken::MailDroppedByLeaver), Job::Chain { owner, chain, .. }) =
            (broken, &work.job)
            && !chain.contains(&own)
            && let Some(MailMachine { keeper, .. }) = &mut self.machine
        {
            let log = LogId::inbox(owner);
            let entries = keeper.inboxes().logs().store().entries(&log, 0, 999);
            for entry in entries.unwrap() {
                keeper.inboxes().logs().remove(&log, &entry.id).unwrap();
            }
        }
        self.work.push_back(work);
    }

    pub(super) fn note(&mut self, effect: Effect) {
        match effect {
            Effect::Arrived(id, result) => {
                let told = self.arrived.insert(id, result);
                assert_eq!(told, None, "a message is in one place");
            }
            Effect::Taken(_, Ok(delivery)) => {
                let payload = delivery.item();
                let body = payload.message().body().to_vec();
                self.taken.push((payload.digest(), body));
            }
            Effect::Taken(_, Err(error)) => self.not_taken.push(error.code()),
        }
    }

    pub(super) fn release(&mut self, event: &Event, signer: &Arc<Signer>, now: Now) {
        if let Event::Mail(MailEvent::Waits { digest, .. }) = event {
            let sign = Job::SignRemovals(Arc::clone(signer));
            for job in [Job::Taken(*digest), sign] {
                self.work.push_back(Work {
                    job,
                    now_ms: now.wall_ms,
                    holds_place: false,
                });
            }
        }
    }
}

impl Mesh {
    /// Restarts every node with a mail store.
    pub(crate) fn with_mail(&mut self, mails_max: u64) {
        for index in 0..self.nodes.len() {
            let mail = &mut self.nodes[index].mail;
            mail.store = Some(MemoryLogs::default());
            mail.settings.mails_max = mails_max;
            self.start(index, true);
        }
    }

    pub(super) fn keep_mail(&mut self, index: usize) {
        let (now, broken) = (self.now(index), self.broken);
        let mail = &mut self.nodes[index].mail;
        let Some(machine) = &mut mail.machine else {
            mail.work.clear();
            // Act as if the worker thread had exited.
            if mail.is_broken {
                self.report(index, Report::mail_ended());
            }
            return;
        };
        if broken == Some(Broken::MailToldBeforeDurable) && mail.before.is_none() {
            mail.before = Some(machine.keeper.inboxes().logs().store().memory().clone());
        }
        let feed = |machine: &mut MailMachine, now| {
            mail.work
                .pop_front()
                .map(|work| machine.handle(work, now))
                .is_some()
        };
        run_round(machine, || now, feed, &mut drop);
        let told = machine.poll_output().expect("the round had work");
        self.report(index, Report::Mail(told));
    }

    /// Fails a node's mail worker. Its pending work is never answered.
    pub(crate) fn keeper_breaks(&mut self, index: usize) {
        let mail = &mut self.nodes[index].mail;
        mail.store = mail
            .machine
            .take()
            .map(|machine| machine.keeper.into_store().into_memory());
        (mail.is_stuck, mail.is_broken) = (false, true);
        mail.work.clear();
        if self.broken != Some(Broken::KeeperBreaksUntold) {
            self.report(index, Report::mail_ended());
        }
    }

    /// Makes a node seal `data` and send it as mail, to be delivered or held.
    pub(crate) fn mail_to_seal(&mut self, from: usize, to: Did, data: Data) -> SendId {
        let id = self.next_send(from);
        let mut name = [8; 16];
        name[..8].copy_from_slice(&id.0.to_be_bytes());
        let now = self.now(from);
        let seed = SealSeed::new(Zeroizing::new([5; 32]));
        let outgoing = Outgoing::new(to, data, TxId(name)).sealed(seed);
        self.peer(from).send_or_hold(id, outgoing, now);
        self.drain(from);
        id
    }

    /// Makes a node send an already sealed body as mail, to be delivered or held.
    pub(crate) fn mail(&mut self, from: usize, to: usize, body: &[u8]) -> SendId {
        let (origin, destination) = (self.nodes[from].did, self.nodes[to].did);
        let context = SealContext {
            network: NETWORK,
            origin,
            destination,
        };
        let key = self.sealing(to).key();
        let chat = Namespace::new("chat").unwrap();
        let seed = Zeroizing::new([u8::try_from(body.len() % 251).unwrap(); 32]);
        let sealed = seal(&key, &context, chat, body, seed).unwrap();
        self.mail_data(from, destination, data_in(SEALED_NAMESPACE, &sealed))
    }

    pub(crate) fn mail_data(&mut self, from: usize, to: Did, data: Data) -> SendId {
        let id = self.next_send(from);
        let mut name = [9; 16];
        name[..8].copy_from_slice(&id.0.to_be_bytes());
        let now = self.now(from);
        let outgoing = Outgoing::new(to, data, TxId(name));
        self.peer(from).send_or_hold(id, outgoing, now);
        self.drain(from);
        id
    }

    /// Makes a node send an arbitrary mail protocol message, as a misbehaving peer would.
    pub(crate) fn say_of_mail(&mut self, from: usize, to: Did, said: &Said) {
        let data = said.to_data().unwrap();
        self.send_data(from, to, data);
    }

    /// Makes a node's application take its oldest mail.
    pub(crate) fn take_mail(&mut self, index: usize) {
        let now = self.now(index);
        let mail = &mut self.nodes[index].mail;
        mail.next_take += 1;
        let id = TakeId(mail.next_take);
        self.peer(index).take_mail(id, None, now);
        self.drain(index);
    }

    /// Takes all waiting mail, and returns the plaintext of every mail taken so far.
    pub(crate) fn take_all(&mut self, index: usize) -> Vec<Vec<u8>> {
        for _ in 0..self.mail_of(index).waiting.len() {
            self.take_mail(index);
        }
        self.run_for(2_000);
        self.opened(index)
    }

    /// Whether `frame` announces the node's presence to a node that it has no link to.
    pub(super) fn seeks(&self, index: usize, frame: &[u8]) -> bool {
        let Ok(payload) = Payload::from_frame(frame) else {
            return false;
        };
        let transaction = payload.transaction();
        let (stream, _) = transaction.claims().unwrap();
        let far = self
            .nodes
            .iter()
            .position(|it| it.did == stream.destination);
        let here = match transaction.data().message() {
            Message::Storage(body) => Said::from_body(body) == Ok(Said::Here),
            _ => false,
        };
        let own = stream.origin == self.nodes[index].did;
        own && here && far.is_some_and(|far| !self.linked(index, far))
    }

    fn sealing(&self, index: usize) -> SealingSecret {
        SealingSecret::for_account(&self.nodes[index].account).unwrap()
    }

    /// Returns the plaintext of the mail that a node's application took. Asserts that none was
    /// taken twice.
    pub(crate) fn opened(&mut self, index: usize) -> Vec<Vec<u8>> {
        let taken = &self.nodes[index].mail.taken;
        let queued = &self.nodes[index].mail.queued;
        let digests: BTreeSet<_> = taken.iter().chain(queued).map(|it| it.0).collect();
        assert_eq!(
            digests.len(),
            taken.len() + queued.len(),
            "a mail was taken twice"
        );
        let secret = self.sealing(index);
        let destination = self.nodes[index].did;
        let origins: Vec<Did> = self.nodes.iter().map(|it| it.did).collect();
        let one = |body: &Vec<u8>| {
            let mut opened = origins.iter().filter_map(|&origin| {
                let context = SealContext {
                    network: NETWORK,
                    origin,
                    destination,
                };
                open(&secret, &context, body).ok()
            });
            opened.next().expect("it opens").message().body().to_vec()
        };
        let queued = queued.iter().map(|it| it.1.clone());
        taken.iter().map(|it| one(&it.1)).chain(queued).collect()
    }

    /// The number of mails that a node has fetched, and that are in custody or were queued.
    pub(crate) fn fetched(&mut self, index: usize) -> usize {
        self.mail_of(index).waiting.len() + self.nodes[index].mail.queued.len()
    }

    pub(crate) fn mail_of(&mut self, index: usize) -> MailStatus {
        self.peer(index).mail()
    }

    /// Counts the mails that `holder` stores for `owner`. Also works while `holder` is crashed.
    pub(crate) fn held(&mut self, holder: usize, owner: usize) -> usize {
        let log = LogId::inbox(&self.nodes[owner].did);
        let mail = &mut self.nodes[holder].mail;
        let entries = match (&mut mail.machine, &mut mail.store) {
            (Some(MailMachine { keeper, .. }), _) => keeper
                .inboxes()
                .logs()
                .store()
                .memory()
                .entries(&log, 0, 9_999),
            (None, Some(store)) => store.entries(&log, 0, 9_999),
            (None, None) => return 0,
        };
        entries.unwrap().len()
    }

    /// Returns the nodes that signed a receipt for this send, or none if the mail was not held.
    pub(crate) fn holders(&mut self, from: usize, id: SendId) -> Vec<usize> {
        let Some(Ok(Arrived::Held(receipts))) = self.nodes[from].mail.arrived.get(&id) else {
            return Vec::new();
        };
        let now_ms = self.now_ms;
        let lives = |until_ms| until_ms > now_ms && until_ms <= now_ms + MAIL_LIFE_DEFAULT_MS;
        assert!(receipts.iter().all(|it| lives(it.until_ms())));
        let by: BTreeSet<Did> = receipts.iter().map(|it| it.signer()).collect();
        let nodes = (0..self.nodes.len()).filter(|&it| by.contains(&self.nodes[it].did));
        nodes.collect()
    }
}
