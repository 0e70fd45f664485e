//! The driver's backpressure on its links, and its shutdown.

use overlane_core::lane::QuotaHint;
use overlane_core::wire::bounds::BATCH_MAX_FRAMES;
use overlane_link::LinkConfig;
use overlane_peer::driver::VERIFY_OUTSTANDING_MAX;
use overlane_peer::{Peer, Refusal, VerifyResult};

use super::super::fixture::{NETWORK, account, frame, life};
use super::super::verify::Work;
use super::super::worker::StoreWorkers;
use super::*;
use crate::refs::Shared;
use crate::runtime::WeakDriver;

const LINK: LinkId = LinkId(1);
/// The number of frames beyond the limit.
const BEYOND: usize = 10;

fn up(peer: Did) -> LinkEvent {
    LinkEvent::Up {
        link: LINK,
        peer,
        dialed_url: None,
        quota: QuotaHint::default(),
        witness: None,
        account: None,
        leaving: false,
    }
}

/// A driver whose cryptographic jobs the test runs.
struct TestDriver {
    links: mpsc::Sender<LinkEvent>,
    commands: mpsc::Sender<Command>,
    jobs: async_channel::Receiver<Work>,
    worked: mpsc::UnboundedSender<JobResult>,
}

impl TestDriver {
    fn start(waiting: impl IntoIterator<Item = LinkEvent>, identity: &Arc<Identity>) -> Self {
        let clock = Clock::start();
        let (workers, jobs) = CryptoPool::idle();
        let (links, _) = Links::start(LinkConfig::default(), Arc::clone(identity) as _);
        let (worked_out, worked) = mpsc::unbounded_channel();
        let (store_workers, stored) = StoreWorkers::new(clock);
        let (taken_out, taken) = mpsc::unbounded_channel();
        let (commands_out, commands) = mpsc::channel(1);
        let (_posted_out, posted) = mpsc::unbounded_channel();
        let (handles_out, handles) = mpsc::unbounded_channel();
        let refs = Shared::new(handles_out, WeakDriver::new(&commands_out));
        let (links_out, link_events) = mpsc::channel(2 * VERIFY_OUTSTANDING_MAX);
        for event in waiting {
            assert!(links_out.try_send(event).is_ok());
        }
        let peer = Peer::new(identity.signer(), None, clock.now());
        let driver = Driver {
            saved_servers: Vec::new(),
            weak: WeakDriver::new(&commands_out),
            shared_contacts: std::sync::Weak::new(),
            publisher: WatchPublisher::new(&peer).0,
            host: Host::new(peer),
            clock,
            identity: Arc::clone(identity),
            courier: Signalling::new(
                links.clone(),
                WeakDriver::new(&commands_out),
                Default::default(),
            ),
            observer: Default::default(),
            registrar: Registrar::new(None, Arc::clone(identity), Default::default()),
            questions: BTreeMap::new(),
            receipts: BTreeMap::new(),
            next_ask: 0,
            refs: ReferenceWaiters::new(refs),
            roles: crate::runtime::roles::RoleWatch::default(),
            mail: MailWaiters::default(),
            neighbours: Neighbours::default(),
            keeping: None,
            spares: crate::runtime::SpareDriver::open(
                None,
                None,
                &links,
                WeakDriver::new(&commands_out),
            ),
            key_saver: None,
            links,
            workers,
            stores: Stores::new(store_workers),
            messages: Messages::new(taken_out),
            events: Events::default(),
            up: watch::channel(LinksUp::new()).0,
            replies: BTreeMap::new(),
            progress: BTreeMap::new(),
            handles: BTreeMap::new(),
            taken: BTreeMap::new(),
            store_watch: StoreWatch::default(),
            waiters: Default::default(),
            mark_saver: Default::default(),
            closing: Default::default(),
        };
        tokio::spawn(driver.run(Inbox {
            commands,
            posted,
            links: link_events,
            worked,
            stored,
            taken,
            handles,
        }));
        Self {
            links: links_out,
            commands: commands_out,
            jobs,
            worked: worked_out,
        }
    }

    /// Events that the driver has not read.
    fn unread(&self) -> usize {
        self.links.max_capacity() - self.links.capacity()
    }

    /// Waits for `count` turns of the driver's loop.
    async fn rounds(&self, count: usize) {
        for _ in 0..count {
            let (seen_out, seen) = oneshot::channel();
            let look = Command::host(move |_, _| {
                let _ = seen_out.send(());
            });
            assert!(self.commands.send(look).await.is_ok());
            assert!(seen.await.is_ok());
        }
    }

    async fn until_jobs(&self, count: usize) {
        for _ in 0..100 {
            if self.jobs.len() == count {
                return;
            }
            self.rounds(2 * VERIFY_OUTSTANDING_MAX / 100).await;
        }
        panic!("{} jobs, not {count}", self.jobs.len());
    }

    async fn answer(&self, result: impl FnOnce() -> VerifyResult) {
        let Ok(Work::Job(Job::Verify(ticket, _))) = self.jobs.recv().await else {
            panic!("a job waits")
        };
        let verified = JobResult::Verified(ticket, result());
        assert!(self.worked.send(verified).is_ok());
    }
}

/// At the limit of outstanding verifications, frames stay in the links, whose credit holds the sender back.
/// Each result admits one more frame.
#[tokio::test]
async fn no_link_is_read_at_the_verification_limit() {
    let identity = Arc::new(Identity::new(account(), NETWORK, 86_400_000).unwrap());
    let signer = identity.signer();
    let bytes = frame(&signer, life(Clock::wall_ms()));
    let frames = (0..VERIFY_OUTSTANDING_MAX + BEYOND).map(|_| LinkEvent::Frames {
        link: LINK,
        class: Class::Control,
        frames: vec![bytes.clone().into()],
    });
    let driven = TestDriver::start([up(signer.did())].into_iter().chain(frames), &identity);
    driven.until_jobs(VERIFY_OUTSTANDING_MAX).await;
    for answered in 0..BEYOND {
        // Without the limit, each turn would read a frame with a probability of one half.
        driven.rounds(64).await;
        assert_eq!(driven.unread(), BEYOND - answered);
        assert_eq!(driven.jobs.len(), VERIFY_OUTSTANDING_MAX);
        driven.answer(|| vec![Err(Refusal::VerifierStopped)]).await;
        driven.until_jobs(VERIFY_OUTSTANDING_MAX).await;
    }
    assert_eq!(driven.unread(), 0);
}

/// The limit also applies within one batch of frames.
#[tokio::test]
async fn the_verification_limit_applies_within_a_batch() {
    let identity = Arc::new(Identity::new(account(), NETWORK, 86_400_000).unwrap());
    let signer = identity.signer();
    let bytes: Bytes = frame(&signer, life(Clock::wall_ms())).into();
    let frames = LinkEvent::Frames {
        link: LINK,
        class: Class::Control,
        frames: vec![bytes; VERIFY_OUTSTANDING_MAX + BEYOND],
    };
    let driven = TestDriver::start([up(signer.did()), frames], &identity);
    let jobs = VERIFY_OUTSTANDING_MAX / BATCH_MAX_FRAMES;
    // The first result makes room for the frames beyond the limit, which are one job.
    for _ in 0..2 {
        driven.until_jobs(jobs).await;
        driven.rounds(64).await;
        assert_eq!(driven.jobs.len(), jobs);
        driven.answer(|| vec![Err(Refusal::VerifierStopped)]).await;
    }
    driven.rounds(64).await;
    assert_eq!(driven.jobs.len(), jobs - 1, "no more came");
}

/// The links' tasks must run although the driver always has another input.
#[tokio::test]
async fn a_busy_driver_lets_other_tasks_run() {
    let identity = Arc::new(Identity::new(account(), NETWORK, 86_400_000).unwrap());
    let driven = TestDriver::start([], &identity);
    let commands = driven.commands.clone();
    let (answer, has_run) = oneshot::channel();
    let slow = Command::host(move |_, _| {
        let other = tokio::spawn(async {});
        let next = Command::host(move |_, _| _ = answer.send(other.is_finished()));
        assert!(commands.try_send(next).is_ok());
        std::thread::sleep(YIELD_AFTER);
    });
    assert!(driven.commands.send(slow).await.is_ok());
    assert_eq!(has_run.await, Ok(true));
}

/// A dial sends its offer through the driver, and a shutdown waits for dials. The driver must therefore
/// fail such requests while it closes.
#[tokio::test]
async fn requests_fail_during_a_shutdown() {
    let identity = Arc::new(Identity::new(account(), NETWORK, 86_400_000).unwrap());
    let signer = identity.signer();
    let frame = LinkEvent::Frames {
        link: LINK,
        class: Class::Control,
        frames: vec![frame(&signer, life(Clock::wall_ms())).into()],
    };
    let driven = TestDriver::start([up(signer.did()), frame], &identity);
    // An outstanding verification keeps the driver running.
    driven.until_jobs(1).await;
    let (ended, end) = oneshot::channel();
    let (asks, answer) = oneshot::channel();
    let (ended_too, end_too) = oneshot::channel();
    for command in [
        Command::Shutdown(ended),
        Command::Request(Ask::Ping(signer.did()), asks),
        Command::Shutdown(ended_too),
    ] {
        assert!(driven.commands.send(command).await.is_ok());
    }
    assert!(answer.await.is_err());
    driven.answer(|| vec![Err(Refusal::VerifierStopped)]).await;
    for end in [end, end_too] {
        assert_eq!(end.await, Ok(Leftovers::default()));
    }
}
