//! The mail store on its worker, and the callers that wait for mail results.

use std::collections::BTreeMap;

use overlane_host::Report;
use overlane_host::rounds::{Machine, MailMachine};
use overlane_peer::inbox::{Arrived, Effect, InboxError, TakeId, Told, Work};
use overlane_peer::{Delivery, Now, SendId};
use tokio::sync::oneshot;

use super::recovery::refusing;
use super::worker::{BoxMachine, Callers, Output};

/// The mail store has no caller besides the peer.
pub(super) struct PeerOnly;

impl Callers<MailMachine> for PeerOnly {
    type Input = Work;

    fn submit(&mut self, machine: &mut MailMachine, work: Work, now: Now) {
        machine.handle(work, now);
    }

    fn deliver(&mut self, outputs: Vec<Told>) -> Option<Report> {
        Some(Report::Mail(outputs))
    }
}

/// Refuses deposits while the store is closed.
pub(super) fn stand_in() -> BoxMachine<Work> {
    refusing(|work: Work| {
        work.refusal()
            .map(|told| Output::Report(Report::Mail(vec![told])))
    })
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
    use super::super::worker::{StoreWorkers, serving};
    use super::*;
    use overlane_core::{Did, NetworkId};
    use overlane_host::setup::Setup;
    use overlane_logs::LogImage;
    use overlane_peer::inbox::Job;
    use overlane_peer::policy::Policies;

    /// Panics at a job that holds a place.
    struct Breaks;

    impl Callers<MailMachine> for Breaks {
        type Input = Work;

        fn submit(&mut self, machine: &mut MailMachine, work: Work, now: Now) {
            assert!(!work.holds_place, "a keeper that breaks off");
            machine.handle(work, now);
        }

        fn deliver(&mut self, outputs: Vec<Told>) -> Option<Report> {
            Some(Report::Mail(outputs))
        }
    }

    #[tokio::test]
    async fn a_panic_of_the_mail_worker_is_reported() {
        let (mut workers, mut outputs) = StoreWorkers::new(Clock::start());
        let open = |_| {
            let opened = Setup::default().open_mail(
                overlane_logs::AnyLogs::new(LogImage::default()),
                NetworkId(7),
                Did([7; 20]),
                Policies::default(),
                0,
            );
            Ok((serving(Breaks, opened.unwrap()), ()))
        };
        let (worker, ()) = workers.spawn("inbox", open).await.unwrap();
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
        assert!(
            !next()
                .await
                .iter()
                .any(|told| matches!(told, Told::Failed(_)))
        );
        assert!(worker.send(work(true)));
        assert!(matches!(next().await[..], [Told::Failed(_)]));
        assert!(!worker.send(work(true)));
        workers.close().await;
    }
}
