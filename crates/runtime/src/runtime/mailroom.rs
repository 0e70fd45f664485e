//! The mail store on its worker, and the callers that wait for mail results.

use std::collections::BTreeMap;

use overlane_core::{Did, NetworkId};
use overlane_host::Report;
use overlane_host::setup::Setup;
use overlane_logs::LogStore;
use overlane_peer::driver::GATHERED_MAX;
use overlane_peer::inbox::{Arrived, Effect, InboxError, Keeper, TakeId, Told, Work};
use overlane_peer::policy::Policies;
use overlane_peer::{Delivery, Now, SendId};
use tokio::sync::oneshot;

use super::recovery::{Failure, refusing};
use super::worker::{BoxMachine, Machine, Output, catch_panic};
use crate::error::NodeError;

/// The mail machine, with the type of its store erased.
trait MailWorker: Send {
    fn handle(&mut self, work: Work, now: Now);
    fn flush(&mut self, now_ms: u64) -> Vec<Told>;

    fn maintain(&mut self) -> Result<bool, Failure> {
        Ok(false)
    }
}

impl<S: LogStore + Send> MailWorker for Keeper<S> {
    fn handle(&mut self, work: Work, now: Now) {
        self.handle_clock(now);
        Keeper::handle(self, work);
    }

    fn flush(&mut self, now_ms: u64) -> Vec<Told> {
        Keeper::flush(self, now_ms)
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        self.inboxes()
            .logs()
            .store()
            .maintain()
            .map_err(Failure::text)
    }
}

/// The owner and the limits of a mail store.
#[derive(Debug, Clone)]
pub(crate) struct MailSettings {
    pub(crate) network: NetworkId,
    pub(crate) own: Did,
    pub(crate) setup: Setup,
    pub(crate) policies: Policies,
    pub(crate) now_ms: u64,
}

type Opened = Result<Box<dyn MailWorker>, String>;

/// A mail store that is opened on its worker's thread.
pub(crate) struct InboxStore(Box<dyn FnOnce(MailSettings) -> Opened + Send>);

impl InboxStore {
    pub(crate) fn new<S: LogStore + Send + 'static>(store: S) -> Self {
        Self(Box::new(move |settings: MailSettings| {
            let MailSettings {
                network,
                own,
                setup,
                policies,
                now_ms,
            } = settings;
            let keeper = setup.open_mail(store, network, own, policies, now_ms);
            let keeper = keeper.map_err(|error| error.to_string())?;
            Ok(Box::new(keeper) as Box<dyn MailWorker>)
        }))
    }

    /// Opens the store. Also returns its contents, which the peer needs before any request.
    pub(super) fn open(
        self,
        settings: MailSettings,
    ) -> Result<(BoxMachine<Work>, Vec<Told>), NodeError> {
        let now_ms = settings.now_ms;
        let opened = catch_panic(|| {
            let mut keeper = (self.0)(settings)?;
            Ok((keeper.flush(now_ms), keeper))
        });
        let (held, keeper) = opened
            .unwrap_or_else(|| Err(stopped()))
            .map_err(|cause| NodeError::InboxStore { cause })?;
        let machine = MailMachine {
            keeper,
            pending: 0,
            now_ms,
            output: None,
            failure: failure_in(&held),
        };
        Ok((Box::new(machine), held))
    }
}

/// Refuses deposits while the store is closed.
pub(super) fn stand_in() -> BoxMachine<Work> {
    refusing(|work: Work| {
        work.refusal()
            .map(|told| Output::Report(Report::Mail(vec![told])))
    })
}

fn failure_in(told: &[Told]) -> Option<Failure> {
    told.iter().find_map(|it| match it {
        Told::Failed(cause) => Some(Failure::text(cause)),
        _ => None,
    })
}

struct MailMachine {
    keeper: Box<dyn MailWorker>,
    /// Jobs since the last flush.
    pending: usize,
    /// The wall time of the latest job.
    now_ms: u64,
    output: Option<Output>,
    failure: Option<Failure>,
}

impl Machine for MailMachine {
    type Input = Work;

    fn handle(&mut self, work: Work, now: Now) {
        self.pending += 1;
        self.now_ms = work.now_ms;
        self.keeper.handle(work, now);
    }

    fn is_full(&self) -> bool {
        self.pending >= GATHERED_MAX
    }

    fn flush(&mut self, _: Now) {
        if std::mem::take(&mut self.pending) > 0 {
            let told = self.keeper.flush(self.now_ms);
            self.failure = self.failure.take().or_else(|| failure_in(&told));
            self.output = Some(Output::Report(Report::Mail(told)));
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.output.take()
    }

    fn failure(&self) -> Option<Failure> {
        self.failure.clone()
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        self.keeper.maintain()
    }

    fn panic_output(&self) -> Option<Output> {
        Some(failure())
    }
}

/// The output for a mail worker that has ended.
pub(super) fn failure() -> Output {
    Output::Report(Report::Mail(vec![Told::Failed(stopped())]))
}

fn stopped() -> String {
    "the mail store stopped during a request".to_owned()
}

/// The callers that wait for mail results.
#[derive(Default)]
pub(crate) struct MailWaiters {
    takes: BTreeMap<TakeId, TakeReply>,
    next_take: u64,
    arrivals: BTreeMap<SendId, oneshot::Sender<Result<Arrived, InboxError>>>,
}

pub(crate) type TakeReply = oneshot::Sender<Result<Delivery, InboxError>>;

impl MailWaiters {
    pub(crate) fn note_take(&mut self, reply: TakeReply) -> TakeId {
        let id = TakeId(self.next_take);
        self.next_take += 1;
        self.takes.insert(id, reply);
        id
    }

    pub(crate) fn note_arrival(
        &mut self,
        id: SendId,
        reply: oneshot::Sender<Result<Arrived, InboxError>>,
    ) {
        self.arrivals.insert(id, reply);
    }

    /// A send failed, so no delivery result will follow.
    pub(crate) fn not_sent(&mut self, id: SendId) {
        self.arrivals.remove(&id);
    }

    pub(crate) fn do_effect(&mut self, effect: Effect) {
        // As with any message, a mail counts as taken even if its caller has stopped waiting.
        match effect {
            Effect::Arrived(id, result) => {
                if let Some(reply) = self.arrivals.remove(&id) {
                    let _ = reply.send(result);
                }
            }
            Effect::Taken(id, result) => {
                if let Some(reply) = self.takes.remove(&id) {
                    let _ = reply.send(result.map(|delivery| *delivery));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::clock::Clock;
    use super::super::worker::StoreWorkers;
    use super::*;
    use overlane_peer::inbox::Job;

    struct Breaks;

    impl MailWorker for Breaks {
        fn handle(&mut self, work: Work, _: Now) {
            assert!(!work.holds_place, "a keeper that breaks off");
        }

        fn flush(&mut self, _: u64) -> Vec<Told> {
            vec![Told::Done(0)]
        }
    }

    #[tokio::test]
    async fn a_panic_of_the_mail_worker_is_reported() {
        let settings = MailSettings {
            network: NetworkId(7),
            own: Did([7; 20]),
            setup: Setup::default(),
            now_ms: 0,
            policies: Policies::default(),
        };
        let (mut workers, mut outputs) = StoreWorkers::new(Clock::start());
        let store = InboxStore(Box::new(|_| Ok(Box::new(Breaks) as _)));
        let (worker, held) = workers
            .spawn("inbox", |_| store.open(settings))
            .await
            .unwrap();
        assert!(matches!(held[..], [Told::Done(0)]));
        let work = |holds_place| Work {
            job: Job::Maintain,
            now_ms: 0,
            holds_place,
        };
        let mut next = async || match outputs.recv().await {
            Some(Output::Report(Report::Mail(told))) => told,
            other => panic!("unexpected {other:?}"),
        };
        assert!(worker.send(work(false)));
        assert!(matches!(next().await[..], [Told::Done(0)]));
        assert!(worker.send(work(true)));
        assert!(matches!(next().await[..], [Told::Failed(_)]));
        assert!(!worker.send(work(true)));
        workers.close().await;
    }
}
