//! One node's queues over a store in memory.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use overlane_core::replay::{DELIVERY_NAMESPACE, Now};
use overlane_core::store::StoreError;
use overlane_core::{Class, Did, TransactionDigest, TxId};
use overlane_delivery::*;

#[derive(Clone, Default)]
pub(crate) struct Contents {
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(crate) full: bool,
    /// The size of its volume, if that is small.
    pub(crate) volume_bytes: Option<u64>,
    pub(crate) compactions: u64,
    /// The size of all values that were read.
    pub(crate) read_bytes: usize,
}

#[derive(Clone, Default)]
pub(crate) struct Memory(pub(crate) Arc<Mutex<Contents>>);

impl QueueStore for Memory {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let mut contents = self.0.lock().unwrap();
        let row = contents.rows.range(from.to_vec()..=to.to_vec()).next();
        let row = row.map(|(key, value)| (key.clone(), value.clone()));
        contents.read_bytes += row.as_ref().map_or(0, |(_, value)| value.len());
        Ok(row)
    }

    fn room(&mut self) -> Option<u64> {
        let contents = self.0.lock().unwrap();
        let sizes = contents.rows.values().map(|value| value.len() as u64);
        Some(contents.volume_bytes?.saturating_sub(sizes.sum()))
    }

    fn compact(&mut self) -> Result<(), StoreError> {
        self.0.lock().unwrap().compactions += 1;
        Ok(())
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        let mut contents = self.0.lock().unwrap();
        if contents.full {
            return Err(StoreError::Full {
                path: "memory".into(),
            });
        }
        for (key, value) in changes.clone() {
            match value {
                Some(value) => contents.rows.insert(key, value),
                None => contents.rows.remove(&key),
            };
        }
        Ok(())
    }
}

pub(crate) fn carrier(sequence: u64) -> Carrier {
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&sequence.to_be_bytes());
    Carrier {
        sequence,
        digest: TransactionDigest(digest),
    }
}

/// A sealed frame that came over a link.
pub(crate) fn arrival(from: Did, body: Bytes) -> Arrival {
    let source = Source {
        from,
        class: Class::Application,
        sealed: true,
        carrier: carrier(0),
        mail: None,
        received_ms: 0,
        proofs: Bytes::new(),
        run: None,
    };
    Arrival {
        ticket: 0,
        via: from,
        tx_id: TxId([0; 16]),
        source,
        namespace: DELIVERY_NAMESPACE.into(),
        body,
    }
}

/// Most tests have no transport that could report the inbox as read.
fn settings(limits: QueueLimits, exclusion: &Arc<Mutex<Option<Exclusion>>>) -> QueueSettings {
    let exclusion = Arc::clone(exclusion);
    QueueSettings {
        exclusions: Box::new(move |_, _| *exclusion.lock().unwrap()),
        expires_hastily: overlane_core::Defect::injected_if(true),
        ..QueueSettings::exclusive(limits)
    }
}

pub(crate) struct Node {
    /// Whether it refuses every sender.
    pub(crate) refuses: bool,
    pub(crate) did: Did,
    pub(crate) store: Memory,
    pub(crate) limits: QueueLimits,
    pub(crate) queues: Queues,
    pub(crate) now: Now,
    pub(crate) actions: Vec<Action>,
    pub(crate) mail_requests: Vec<MailRequest>,
    /// Changes the settings of its next runs.
    pub(crate) configure: fn(&mut QueueSettings),
    /// What keeps it from every destination.
    pub(crate) exclusion: Arc<Mutex<Option<Exclusion>>>,
    pub(crate) responses: BTreeMap<RequestId, Result<Response, DeliveryError>>,
    /// What the lifetimes of recorded mails say, by ticket.
    pub(crate) hints: BTreeMap<u64, Hint>,
    count: u64,
}

impl Node {
    pub(crate) fn new(did: Did, limits: QueueLimits) -> Self {
        let (store, now) = (
            Memory::default(),
            Now {
                wall_ms: 1_900_000_000_000,
                steady_ms: 0,
            },
        );
        let exclusion = Arc::default();
        let queues = Queues::open(
            Box::new(store.clone()),
            did,
            settings(limits, &exclusion),
            [did.0[0]; 32],
            now,
        )
        .unwrap();
        Self {
            did,
            store,
            limits,
            queues,
            now,
            actions: Vec::new(),
            mail_requests: Vec::new(),
            configure: |_| {},
            exclusion,
            responses: BTreeMap::new(),
            hints: BTreeMap::new(),
            count: 0,
            refuses: false,
        }
    }

    pub(crate) fn open(&mut self, store: impl QueueStore + 'static) {
        self.count += 1;
        self.actions.clear();
        let mut settings = settings(self.limits, &self.exclusion);
        (self.configure)(&mut settings);
        self.queues = Queues::open(
            Box::new(store),
            self.did,
            settings,
            carrier(self.count).digest.0,
            self.now,
        )
        .unwrap();
        self.flush();
    }

    /// Restarts with other settings, which last.
    pub(crate) fn restart_with(&mut self, configure: fn(&mut QueueSettings)) {
        self.configure = configure;
        self.restart();
    }

    pub(crate) fn restart(&mut self) {
        self.open(self.store.clone());
    }

    pub(crate) fn backup(&self) -> Contents {
        self.store.0.lock().unwrap().clone()
    }

    pub(crate) fn restore(&mut self, backup: Contents) {
        *self.store.0.lock().unwrap() = backup;
        mark_restored(&mut self.store).unwrap();
        self.restart();
    }

    /// Starts on an earlier copy of the store, without being told.
    pub(crate) fn revert(&mut self, image: Contents) {
        *self.store.0.lock().unwrap() = image;
        self.restart();
    }

    pub(crate) fn stored_bytes(&self) -> usize {
        self.backup().rows.values().map(Vec::len).sum()
    }

    pub(crate) fn flush(&mut self) {
        self.queues.flush(self.now);
        self.mail_requests
            .extend(self.queues.allowance().take_mail_requests());
        while let Some(output) = self.queues.poll_output() {
            match output {
                Output::Action(action) => self.actions.push(action),
                Output::Response(id, response) => {
                    assert!(self.responses.insert(id, response).is_none())
                }
            }
        }
    }

    /// Lets time pass, and flushes only if the queues ask for it.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.now.wall_ms += ms;
        self.now.steady_ms += ms;
        for _ in 0..1_000 {
            if self
                .queues
                .poll_timeout()
                .is_none_or(|due| due > self.now.steady_ms)
            {
                return;
            }
            self.flush();
        }
        panic!("a timer spins");
    }

    pub(crate) fn input(&mut self, input: Input) {
        self.queues.handle(input, self.now);
        self.flush();
    }

    pub(crate) fn arrive(&mut self, arrival: Arrival) {
        let is_message = arrival.namespace != DELIVERY_NAMESPACE
            || matches!(
                wire::Frame::decode(&arrival.body),
                Ok(wire::Frame::Bundle(_))
            );
        match self.hints.get(&arrival.ticket) {
            _ if self.refuses && is_message => self.input(Input::Refused(Box::new(arrival))),
            Some(&hint) => self.input(Input::Hinted(Box::new(arrival), hint)),
            None => self.input(Input::Arrival(Box::new(arrival))),
        }
    }

    pub(crate) fn submit(&mut self, request: Request) -> RequestId {
        self.count += 1;
        self.queues
            .request(RequestId(self.count), request, self.now);
        self.flush();
        self.pass(0);
        RequestId(self.count)
    }

    pub(crate) fn ask(&mut self, request: Request) -> Result<Response, DeliveryError> {
        let is_send = matches!(request, Request::Send(..) | Request::SendMany(..));
        let id = self.submit(request);
        if is_send && !self.responses.contains_key(&id) {
            // A repeat waits for its destination, which nothing lets answer here.
            self.pass(5_000);
        }
        self.responses.remove(&id).unwrap()
    }

    pub(crate) fn statuses(&mut self, request: Request) -> Result<Vec<SendStatus>, DeliveryError> {
        let Response::Statuses(statuses) = self.ask(request)? else {
            panic!("another response")
        };
        Ok(statuses)
    }

    pub(crate) fn status(&mut self, id: MessageId) -> SendStatus {
        self.statuses(Request::Status(id, Until::Now))
            .unwrap()
            .remove(0)
    }

    pub(crate) fn messages(&mut self, request: Request) -> Vec<QueuedMessage> {
        let Response::Messages(messages) = self.ask(request).unwrap() else {
            panic!("another response")
        };
        messages
    }

    pub(crate) fn lease(
        &mut self,
        consumer: u64,
        filter: &Filter,
        limit: usize,
    ) -> Vec<QueuedMessage> {
        let (consumer, filter) = (ConsumerId(consumer), filter.clone());
        self.messages(Request::Receive {
            consumer,
            filter,
            limit,
            lease_ms: Some(30_000),
            wait: false,
        })
    }

    /// How many of the messages it did not apply to.
    pub(crate) fn settle(&mut self, messages: &[QueuedMessage], how: Disposition) -> usize {
        let request = Request::Settle(messages.iter().map(|it| it.id).collect(), how, None);
        let Response::Ids(missed) = self.ask(request).unwrap() else {
            panic!("another response")
        };
        missed.len()
    }

    /// Receives and acknowledges one batch.
    pub(crate) fn drain(&mut self) -> Vec<QueuedMessage> {
        let messages = self.lease(0, &Filter::default().with_apps(), BATCH_MAX);
        assert_eq!(self.settle(&messages, Disposition::Ack), 0);
        messages
    }

    pub(crate) fn stats(&mut self) -> QueueStats {
        let Response::Stats(stats) = self.ask(Request::Stats).unwrap() else {
            panic!("another response")
        };
        *stats
    }
}

pub(crate) fn texts(messages: &[QueuedMessage]) -> Vec<&str> {
    messages.iter().map(|it| it.text().unwrap()).collect()
}
