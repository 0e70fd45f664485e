//! The queue worker of a mesh node, and an application that consumes every message.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use overlane_core::Did;
use overlane_core::replay::Now;
use overlane_core::store::StoreError;
use overlane_delivery::{
    Changes, ConsumerId, Disposition, Filter, Input, NewMessage, QueueStore, Request, RequestId,
    Response, Row,
};
use overlane_host::lifecycle::StopRequest;
use overlane_host::parts::StoredQueues;
use overlane_host::rounds::{Machine, QueueInput, QueueMachine, QueueOutput, run_round};
use overlane_host::setup::QueueParts;

use super::{Mesh, Taken};

thread_local!(static HAS_QUEUES: Cell<bool> = const { Cell::new(true) });

/// Runs a test on nodes without a queue store, whose application takes messages from the peer.
pub(crate) fn without_queues<T>(test: impl FnOnce() -> T) -> T {
    HAS_QUEUES.set(false);
    let result = test();
    HAS_QUEUES.set(true);
    result
}

#[derive(Clone, Default)]
struct MemoryRows(Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>);

impl QueueStore for MemoryRows {
    fn first(&mut self, from: &[u8], to: &[u8]) -> Result<Option<Row>, StoreError> {
        let rows = self.0.lock().unwrap();
        let row = rows.range(from.to_vec()..).next();
        let row = row.filter(|(key, _)| key.as_slice() <= to);
        Ok(row.map(|(key, value)| (key.clone(), value.clone())))
    }

    fn commit(&mut self, changes: &Changes) -> Result<(), StoreError> {
        let mut rows = self.0.lock().unwrap();
        for (key, value) in changes.clone() {
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
        Ok(())
    }
}

#[derive(Default)]
pub(super) struct QueueWorker {
    rows: MemoryRows,
    queues: Option<QueueMachine>,
    pub(super) inputs: VecDeque<Input>,
    last_request: u64,
    last_arrival_ms: Option<u64>,
    /// The timeout as of the last run. Polling it before every step would be slow.
    due_ms: Option<u64>,
}

impl QueueWorker {
    pub(super) fn start(&mut self, own: Did, seed: [u8; 32], now: Now) -> Option<StoredQueues> {
        if !HAS_QUEUES.get() {
            return None;
        }
        let parts = QueueParts {
            store: Box::new(self.rows.clone()),
            own,
            seed,
            gate: Default::default(),
            refusals: None,
            is_reopened: false,
            carryover: None,
        };
        let (queues, stored) = super::setup().open_queues(parts, now).unwrap();
        self.queues = Some(queues);
        self.receive(now);
        Some(stored)
    }

    pub(super) fn is_open(&self) -> bool {
        self.queues.is_some()
    }

    pub(super) fn crash(&mut self) {
        self.queues = None;
        self.due_ms = None;
        self.inputs.clear();
    }

    /// Its timers run as time passes, but never advance it: some are days away.
    pub(super) fn has_work(&self, now: Now) -> bool {
        !self.inputs.is_empty() || self.due_ms.is_some_and(|it| it <= now.steady_ms)
    }

    fn request(&mut self, request: Request, now: Now) {
        self.last_request += 1;
        let queues = self.queues.as_mut().expect("the node has queues");
        queues.handle(
            QueueInput::Request(RequestId(self.last_request), request),
            now,
        );
    }

    fn receive(&mut self, now: Now) {
        let receive = Request::Receive {
            consumer: ConsumerId(1),
            filter: Filter::default().with_apps(),
            limit: 256,
            lease_ms: None,
            wait: true,
        };
        self.request(receive, now);
    }
}

impl Mesh {
    pub(crate) fn last_arrival_ms(&self, index: usize) -> Option<u64> {
        self.nodes[index].queues.last_arrival_ms
    }

    pub(super) fn ask_queues_to_stop(&mut self, index: usize, request: StopRequest) {
        let now = self.now(index);
        let worker = &mut self.nodes[index].queues;
        let queues = worker.queues.as_mut().expect("the node has queues");
        queues.handle(QueueInput::Stop(request), now);
        worker.due_ms = Some(0);
    }

    /// Puts a message in a node's outbox.
    pub(crate) fn enqueue(&mut self, from: usize, to: usize, body: &[u8]) {
        let send = Request::Send(self.nodes[to].did, vec![NewMessage::new(body.to_vec())]);
        self.request_of_queues(from, send);
    }

    /// Gives a node's queues a request that must succeed.
    pub(crate) fn request_of_queues(&mut self, index: usize, request: Request) {
        let now = self.now(index);
        self.nodes[index].queues.request(request, now);
        self.run_queues(index);
    }

    /// Commits the pending inputs. The application acknowledges its messages within the same step,
    /// so no crash redelivers one.
    pub(super) fn run_queues(&mut self, index: usize) {
        let now = self.now(index);
        let node = &mut self.nodes[index];
        let mut reports = Vec::new();
        while let Some(queues) = &mut node.queues.queues {
            let feed = |queues: &mut QueueMachine, now| {
                let input = node.queues.inputs.pop_front();
                if let Some(Input::Arrival(arrival)) = &input {
                    node.queues.last_arrival_ms = Some(arrival.source.received_ms);
                }
                input
                    .map(|input| queues.handle(QueueInput::Peer(input), now))
                    .is_some()
            };
            run_round(queues, || now, feed, &mut |report| reports.push(report));
            let mut leased = Vec::new();
            while let Some(output) = queues.poll_output() {
                match output {
                    QueueOutput::Report(report) => reports.push(report),
                    QueueOutput::Response(_, response) => {
                        if let Response::Messages(messages) = response.unwrap() {
                            leased = messages;
                        }
                    }
                    QueueOutput::Aside(_) => panic!("the setup lets no ack wait"),
                }
            }
            if leased.is_empty() {
                break;
            }
            for message in &leased {
                let (source, body) = (&message.source, message.body.to_vec());
                match source.mail {
                    Some(_) => node.mail.queued.push((source.carrier.digest, body)),
                    None => node.taken.push(Taken {
                        class: source.class,
                        sequence: source.carrier.sequence,
                        digest: source.carrier.digest,
                        body,
                    }),
                }
            }
            let ids = leased.iter().map(|it| it.id).collect();
            node.queues
                .request(Request::Settle(ids, Disposition::Ack, None), now);
            node.queues.receive(now);
        }
        node.queues.due_ms = node.queues.queues.as_ref().and_then(Machine::poll_timeout);
        for report in reports {
            self.report(index, report);
        }
    }
}
