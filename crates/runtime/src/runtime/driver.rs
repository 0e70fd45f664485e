//! The task that owns the [`Host`], feeds it inputs and carries out its outputs.

mod clock_steps;
mod closing;
mod outages;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use overlane_core::identity::Signer;
use overlane_core::ring::{RingAnswer, RingError, ServerAddress};
use overlane_core::{Class, Did, TransactionDigest};
use overlane_delivery::{Action, Route};
use overlane_host::lifecycle::Dial;
use overlane_host::rounds::GroupInput;
use overlane_host::{
    self as host, Host, Job, JobResult, LinkCommand, NewLink, Notice, Report, StoreInput,
};
use overlane_link::http::NodeUrl;
use overlane_link::network::local_addresses;
use overlane_link::{LinkError, LinkEvent, LinkHandle, LinkId, LinkUp, Links};
use overlane_peer::driver::LinkOrigin;
use overlane_peer::inbox::{Arrived, InboxError};
use overlane_peer::{
    Admission, Ask, AskId, CLOCK_CHECK_MS, Event, LaneAnswer, Now, Outgoing, Receipt,
    ReceivedReceipt, SendError, SendId, groups,
};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Duration, Instant, MissedTickBehavior, interval, sleep_until};

use super::clock::Clock;
use super::courier::Signalling;
use super::daily_keys::KeySaver;
use super::events::Events;
use super::identity::Identity;
use super::mailroom::{MailWaiters, TakeReply};
use super::neighbours::{Neighbour, Neighbours};
use super::references::ReferenceWaiters;
use super::stores::Stores;
use super::supervisor::LinksUp;
use super::verify::{CryptoPool, INLINE_MAX};
use super::worker::Output;
use crate::diagnosis::Observer;
use crate::error::NodeError;
use crate::home::Leftovers;
use crate::membership::Registrar;
use crate::messages::Messages;
use crate::permits::SendPermit;
use crate::refs::{HandleInput, SendBlocks};
use crate::store_times::StoreWatch;
use crate::watch::WatchPublisher;
use closing::Closing;

/// How often to check whether the delegatee is due for rotation.
const ROTATION_CHECK: Duration = Duration::from_secs(60);

/// Up to this many links, backlogs are checked before every timeout; beyond it, once a second.
const BACKLOG_SCAN_MAX: usize = 64;

/// How long the driver may go on without letting other tasks run. Tokio preempts it only after 128 inputs, which can
/// take seconds. Its worker may poll no socket or timer meanwhile, and links that miss their keepalives are lost.
const YIELD_AFTER: Duration = Duration::from_millis(10);

pub(crate) type SendReply = oneshot::Sender<Result<Receipt, SendError>>;

pub(crate) type RingReply = oneshot::Sender<Result<RingAnswer, RingError>>;

pub(crate) type DialReply = oneshot::Sender<Result<LinkUp, LinkError>>;

/// Follows the [`SendReply`], once the message is delivered or held as mail.
pub(crate) type ArrivedReply = oneshot::Sender<Result<Arrived, InboxError>>;

/// How much of a message has been queued on a link.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// The bytes queued so far.
    pub placed_bytes: u64,
    /// The total size in bytes; zero until the first chunk is queued.
    pub total_bytes: u64,
}

/// A send for the driver. The channel is unbounded, because each send holds a permit.
pub(crate) enum Posted {
    Send(
        SendId,
        Outgoing,
        Option<watch::Sender<Progress>>,
        SendWaiter,
    ),
    /// Sends, and falls back to mail.
    SendOrHold(SendId, Outgoing, SendWaiter, ArrivedReply),
    /// Resends signed bytes to their destination, optionally via another peer.
    Offer(SendId, Bytes, Option<Did>, SendWaiter),
    /// Signs without sending.
    Sign(SendId, Outgoing, SendWaiter),
    /// Resends signed bytes, and falls back to mail.
    OfferOrHold(SendId, Bytes, SendWaiter, ArrivedReply),
    /// Cancels a send that has not left yet.
    Cancel(SendId),
    /// The progress of a dial to a configured peer or a spare. Its backoff limits the rate.
    Dial(String, Dial),
    /// The port of live messages has work. At most one of these is in the channel.
    Live,
    /// The same for the port of streams.
    Streams,
}

/// The caller of a send, and the permit that it holds until the result.
pub(crate) struct SendWaiter {
    pub(crate) reply: SendReply,
    pub(crate) permit: SendPermit,
}

pub(crate) type ReceiptReply = oneshot::Sender<ReceivedReceipt>;

/// A request from a `Node` handle.
pub(crate) enum Command {
    /// Sends a request to another node through the ring.
    Request(Ask, RingReply),
    /// Dials a node through the ring.
    Dial(Did, DialReply),
    /// Calls the host on the driver's task.
    Host(HostCall),
    /// Waits for a state of the host.
    Wait(super::waits::Waiter),
    /// Sends blocks of a shared file.
    Blocks(SendBlocks),
    /// Takes this mail from custody.
    TakeMail(TransactionDigest, TakeReply),
    /// Requests a transaction's receipt. It replaces an earlier request for the same one.
    Receipt(Admission, ReceiptReply),
    /// Cancels that request.
    NoReceipt(Admission),
    /// Rotates the delegatee.
    Rotate(oneshot::Sender<Result<(), NodeError>>),
    /// Installs a signer that an offline account has delegated to.
    Renew(Box<Signer>, oneshot::Sender<Result<(), NodeError>>),
    /// Shuts down gracefully.
    Shutdown(oneshot::Sender<Leftovers>),
}

type HostCall = Box<dyn FnOnce(&mut Host, Now) + Send>;

impl Command {
    pub(crate) fn host(call: impl FnOnce(&mut Host, Now) + Send + 'static) -> Self {
        Self::Host(Box::new(call))
    }
}

/// The driver's input channels.
pub(crate) struct Inbox {
    pub(crate) commands: mpsc::Receiver<Command>,
    pub(crate) posted: mpsc::UnboundedReceiver<Posted>,
    pub(crate) links: mpsc::Receiver<LinkEvent>,
    pub(crate) worked: mpsc::UnboundedReceiver<JobResult>,
    pub(crate) stored: mpsc::UnboundedReceiver<Output>,
    pub(crate) taken: mpsc::UnboundedReceiver<overlane_peer::PlaceId>,
    pub(crate) handles: mpsc::UnboundedReceiver<HandleInput>,
}

/// The inputs that a channel holds now. Later ones wait, so that a busy channel starves no other.
fn ready<T>(channel: &mut mpsc::UnboundedReceiver<T>) -> impl Iterator<Item = T> {
    (0..channel.len()).map_while(|_| channel.try_recv().ok())
}

pub(crate) struct Driver {
    pub(crate) host: Host,
    pub(crate) clock: Clock,
    pub(crate) identity: Arc<Identity>,
    pub(crate) links: Links,
    /// The links that are up.
    pub(crate) handles: BTreeMap<LinkId, LinkHandle>,
    pub(crate) workers: CryptoPool,
    pub(crate) stores: Stores,
    pub(crate) store_watch: StoreWatch,
    pub(crate) messages: Messages,
    pub(crate) events: Events,
    pub(crate) up: watch::Sender<LinksUp>,
    pub(crate) roles: super::roles::RoleWatch,
    pub(crate) publisher: WatchPublisher,
    pub(crate) courier: Signalling,
    pub(crate) observer: Observer,
    pub(crate) registrar: Registrar,
    /// For the tasks that report back to this driver.
    pub(crate) weak: super::WeakDriver,
    /// The contacts whose blocks the peer has.
    pub(crate) shared_contacts: std::sync::Weak<crate::contacts::ContactList>,
    pub(crate) questions: BTreeMap<AskId, RingReply>,
    pub(crate) receipts: BTreeMap<Admission, ReceiptReply>,
    pub(crate) next_ask: u64,
    pub(crate) refs: ReferenceWaiters,
    pub(crate) mail: MailWaiters,
    pub(crate) neighbours: Neighbours,
    pub(crate) spares: super::spares::SpareDriver,
    /// The introduced servers that were last saved among the neighbours.
    pub(crate) saved_servers: Vec<ServerAddress>,
    /// The task that saves the neighbours.
    pub(crate) keeping: Option<super::saver::Saver>,
    pub(crate) key_saver: Option<KeySaver>,
    pub(crate) replies: BTreeMap<SendId, SendWaiter>,
    /// The progress watchers of large sends.
    pub(crate) progress: BTreeMap<SendId, watch::Sender<Progress>>,
    /// Credit that has not been returned to the links yet, in frames.
    pub(crate) taken: BTreeMap<(LinkId, Class), usize>,
    pub(crate) waiters: super::waits::Waiters,
    pub(crate) mark_saver: super::shared_mark::MarkSaver,
    pub(crate) closing: Closing,
}

impl Driver {
    /// Runs until the node is shut down or its last handle is dropped.
    pub(crate) async fn run(mut self, mut inbox: Inbox) {
        let mut rotation = interval(ROTATION_CHECK);
        rotation.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut clock_check = interval(Duration::from_millis(CLOCK_CHECK_MS));
        clock_check.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut asked = true;
        let mut timer = std::pin::pin!(sleep_until(Instant::now()));
        let mut yielded_at = Instant::now();
        let (left, has_hung_store) = loop {
            let is_open = !self.host.is_closing();
            self.take_ready(&mut inbox, is_open);
            let waiting = self.host.queued_frames() + inbox.links.len() + inbox.posted.len();
            self.workers.begin_turn(waiting > INLINE_MAX);
            self.drain();
            self.publisher.publish(self.host.peer());
            self.advance_lifecycle();
            if let Some(left) = self.host.leftovers() {
                break (Leftovers::of(left), left.has_hung_store);
            }
            if yielded_at.elapsed() >= YIELD_AFTER {
                tokio::task::yield_now().await;
                yielded_at = Instant::now();
            }
            let deadline = self.deadline();
            // Moving a timer takes the runtime's lock, and may cost a system call.
            if deadline < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(deadline);
            }
            tokio::select! {
                Some(output) = inbox.stored.recv() => {
                    if output.has_stored_messages() {
                        // Consumers get them before their acknowledgement is sent.
                        tokio::task::yield_now().await;
                    }
                    self.handle_stored(output);
                }
                Some(worked) = inbox.worked.recv() => self.handle_worked(worked, self.clock.now()),
                Some(input) = inbox.handles.recv() => self.handle_reference(input, is_open),
                Some(taken) = inbox.taken.recv() => self.handle_taken(taken),
                Some(posted) = inbox.posted.recv(), if is_open => {
                    self.handle_posted(posted);
                }
                Some(event) = inbox.links.recv(), if self.host.wants_frames() => self.handle_link(event),
                command = inbox.commands.recv(), if asked => {
                    asked = command.is_some();
                    self.handle_command_or_drop(command, &mut inbox);
                }
                () = self.closing.links_down() => {
                    self.host.links_closed(self.clock.now());
                    self.drain();
                    while let Ok(event) = inbox.links.try_recv() {
                        self.handle_link(event);
                        self.drain();
                    }
                }
                _ = rotation.tick() => {
                    self.rotate_if_due();
                    self.note_neighbours();
                }
                _ = clock_check.tick() => {
                    let now = self.read_clock();
                    if self.handles.len() > BACKLOG_SCAN_MAX {
                        self.report_backlogs(now);
                    }
                }
                () = &mut timer => if deadline <= Instant::now() {
                    let now = self.read_clock();
                    if self.handles.len() <= BACKLOG_SCAN_MAX {
                        self.report_backlogs(now);
                    }
                    self.host.handle_timeout(now);
                }
            }
        };
        // This ends the running methods of objects, and the waits of references.
        drop(inbox.handles);
        self.finish(left, has_hung_store, inbox.commands).await;
    }

    fn advance_lifecycle(&mut self) {
        while self.waiters.advance(&mut self.host, self.clock.now()) {
            self.drain();
        }
        while let Some(url) = self.host.poll_redial() {
            self.roles.request_redial(url);
        }
        while let Some(id) = self.host.peer_mut().poll_revived_invitation() {
            tokio::spawn(self.registrar.clone().revoke_again(id, self.weak.clone()));
        }
        while let Some(forgotten) = self.host.peer_mut().poll_forgotten_restrictions() {
            let registrar = self.registrar.clone();
            tokio::spawn(registrar.restrict_again(forgotten, self.weak.clone()));
        }
        self.share_blocks();
        self.mark_saver.update(self.host.shared_mark());
    }

    /// Tells the peer of the blocks after a change of the contacts.
    fn share_blocks(&mut self) {
        let contacts = self.registrar.contacts().list();
        if self.shared_contacts.as_ptr() == Arc::as_ptr(&contacts) {
            return;
        }
        self.shared_contacts = Arc::downgrade(&contacts);
        let blocked = contacts.iter().filter(|contact| contact.blocked);
        let blocks = blocked.map(|contact| contact.did).collect();
        self.host.peer_mut().set_blocks(blocks, self.clock.now());
        self.drain();
    }

    /// Takes the results and sends that are already waiting, so that they share one turn and one batch.
    fn take_ready(&mut self, inbox: &mut Inbox, takes_sends: bool) {
        let now = self.clock.now();
        ready(&mut inbox.worked).for_each(|worked| self.handle_worked(worked, now));
        ready(&mut inbox.stored).for_each(|output| self.handle_stored(output));
        ready(&mut inbox.handles).for_each(|input| self.handle_reference(input, takes_sends));
        if takes_sends {
            ready(&mut inbox.posted).for_each(|posted| self.handle_posted(posted));
        }
    }

    /// Handles a command, or with `None` the drop of the last handle.
    fn handle_command_or_drop(&mut self, command: Option<Command>, inbox: &mut Inbox) {
        if self.host.is_closing() {
            // Other commands are dropped at once: closing the links waits for the tasks that sent them.
            if let Some(Command::Shutdown(reply)) = command {
                self.closing.replies.push(reply);
            }
            return;
        }
        // The answer must reflect earlier acknowledgements, sends and store reports.
        while let Ok(taken) = inbox.taken.try_recv() {
            self.handle_taken(taken);
        }
        while let Ok(posted) = inbox.posted.try_recv() {
            self.handle_posted(posted);
        }
        while let Ok(output) = inbox.stored.try_recv() {
            self.handle_stored(output);
        }
        ready(&mut inbox.handles).for_each(|input| self.handle_reference(input, true));
        match command {
            Some(Command::Shutdown(reply)) => self.closing.replies.push(reply),
            Some(command) => return self.handle_command(command),
            None => {}
        }
        self.questions.clear();
        self.waiters.waiting.clear();
        self.host.begin_close(self.clock.now());
    }

    fn handle_stored(&mut self, output: Output) {
        let now = self.read_clock();
        match output {
            Output::Report(report) => {
                match &report {
                    Report::Replay(_, result) => self.store_watch.done(result.is_ok()),
                    Report::Groups(groups::Effect::Failed { cause }) => {
                        self.publisher.groups_failed = Some(cause.clone());
                    }
                    Report::QueueRound(round) => {
                        self.publisher.queued = round.unread;
                        if round.failure.is_some() {
                            self.publisher.queues_failed.clone_from(&round.failure);
                        }
                        self.learn_contact_keys(&round.actions, now);
                    }
                    _ => {}
                }
                self.host.handle_report(report, now);
            }
            Output::Outage(outage) => self.handle_outage(outage),
            Output::Reopened(opened) => self.handle_reopened(opened),
        }
    }

    /// Mail is sealed to its recipient's key, which only a contact or a published name may have.
    fn learn_contact_keys(&mut self, actions: &[Action], now: Now) {
        for action in actions {
            if let Action::Ping(to)
            | Action::Send {
                to,
                route: Route::Live | Route::Receiptable | Route::Mail | Route::LiveOrMail,
                ..
            } = *action
                && self.host.peer().account_key(to).is_none()
                && let Some(key) = self.registrar.contacts().list().identify(to).key
            {
                self.host.peer_mut().learn(&key, now);
            }
        }
    }

    fn report_backlogs(&mut self, now: Now) {
        for (&link, _) in self.handles.iter().filter(|it| it.1.is_backlogged()) {
            self.host.peer_mut().handle_link_backlog(link, now);
        }
    }

    fn handle_reference(&mut self, input: HandleInput, takes_requests: bool) {
        let now = self.clock.now();
        match input {
            HandleInput::Request(request) if takes_requests => {
                self.refs.submit(self.host.peer_mut(), *request, now)
            }
            HandleInput::Dropped {
                local,
                handles,
                generation,
            } if self.refs.is_current(generation) => {
                self.refs.dropped(local);
                self.host.peer_mut().let_go_of(local, handles, now);
            }
            HandleInput::Request(_) | HandleInput::Dropped { .. } => {}
        }
    }

    /// Carries out the host's outputs, and reads frames while it has room for them.
    fn drain(&mut self) {
        self.do_outputs();
        let now = self.clock.now();
        while self.host.read_frame(now) {
            self.do_outputs();
        }
        self.end_turn();
    }

    fn handle_link(&mut self, event: LinkEvent) {
        if let LinkEvent::Down { link, .. } = event
            && self
                .host
                .peer()
                .releases()
                .any(|(_, release)| release.link == link)
        {
            self.observer.link_released(link);
        }
        self.observer.link_event(&event);
        let now = self.clock.now();
        match event {
            LinkEvent::Up {
                link,
                peer,
                witness,
                account,
                quota,
                leaving,
                dialed_url,
            } => {
                if let Some(handle) = self.links.handle(link) {
                    if !self.host.peer().is_visit(peer) {
                        self.note_origin(peer, &handle, dialed_url.as_deref(), now);
                    }
                    self.handles.insert(link, handle);
                }
                let handle = self.handles.get(&link);
                let new = NewLink {
                    link,
                    remote: peer,
                    account: account.as_deref(),
                    witness_ms: witness.map(|witness| witness.at_ms(Instant::now())),
                    quota: Some(quota),
                    is_pinned: dialed_url.is_some_and(|url| !self.neighbours.is_sought(&url)),
                    is_leaving: leaving,
                    has_fast_path: handle.is_some_and(LinkHandle::has_fast_path),
                    is_metered: handle.is_some_and(LinkHandle::is_metered),
                };
                self.host.link_up(&new, now);
                if handle.is_some_and(LinkHandle::is_listening) {
                    self.note_neighbours();
                }
            }
            LinkEvent::Frames {
                link,
                class,
                frames,
            } => self.host.receive(link, class, frames),
            LinkEvent::Room { link, class } => self.host.handle_lane_room(link, class, now),
            LinkEvent::Down { link, peer, reason } => {
                self.handles.remove(&link);
                self.host.link_down(link, peer, &reason.to_string(), now);
            }
        }
    }

    /// Tells the peer which end of a new link has dialled, and at which addresses the two are.
    fn note_origin(&mut self, peer: Did, handle: &LinkHandle, dialled_url: Option<&str>, now: Now) {
        // A WebSocket link has no remote address of its own.
        let url = dialled_url
            .and_then(|url| NodeUrl::parse(url).ok())
            .filter(|url| !url.is_local());
        let address = handle.listens_at().or_else(|| url.as_ref()?.address());
        if let Some(url) = url {
            self.host.peer_mut().spares_mut().note_dialled(peer, url);
        }
        self.host
            .peer_mut()
            .spares_mut()
            .note_address(peer, address);
        if dialled_url.is_some() && address.is_none_or(|address| !address.ip().is_loopback()) {
            let is_translated = self.links.ice_servers().network().can_cross_nat();
            self.host
                .peer_mut()
                .spares_mut()
                .set_own_hosts(local_addresses(), is_translated);
        }
        let dialled = dialled_url.map(|url| self.neighbours.origin_of(url));
        if let Some(origin) = dialled.or(handle.caller().map(LinkOrigin::Accepted)) {
            self.host
                .peer_mut()
                .note_link_origin(peer, origin, address, now);
        }
    }

    fn handle_command(&mut self, command: Command) {
        let now = self.read_clock();
        match command {
            Command::Request(ask, reply) => {
                let id = AskId(self.next_ask);
                self.next_ask += 1;
                self.questions.insert(id, reply);
                self.host.peer_mut().ask(id, ask, now);
            }
            Command::Dial(peer, reply) => self.courier.dial(peer, Some(reply)),
            Command::Host(call) => call(&mut self.host, now),
            Command::Wait(waiter) => self.waiters.waiting.push(waiter),
            Command::Blocks(request) => self.refs.send_blocks(self.host.peer_mut(), request, now),
            Command::TakeMail(digest, reply) => {
                let id = self.mail.note_take(reply);
                self.host.peer_mut().take_mail(id, Some(digest), now);
            }
            Command::Receipt(of, reply) => {
                if self.host.peer_mut().ask_receipt(of, now) {
                    self.receipts.insert(of, reply);
                }
            }
            Command::NoReceipt(of) => {
                self.receipts.remove(&of);
                self.host.peer_mut().give_up_receipt(&of);
            }
            Command::Rotate(reply) => {
                let renewed = self.identity.rotate();
                let _ = reply.send(renewed.and_then(|signer| self.sign_with(signer)));
            }
            Command::Renew(signer, reply) => {
                let renewed = self.identity.renew(*signer);
                let _ = reply.send(renewed.and_then(|signer| self.sign_with(signer)));
            }
            // The caller handles it.
            Command::Shutdown(_) => {}
        }
    }

    fn handle_posted(&mut self, posted: Posted) {
        let now = self.read_clock();
        match posted {
            Posted::Send(id, outgoing, progress, awaited) => {
                self.replies.insert(id, awaited);
                if let Some(progress) = progress {
                    self.progress.insert(id, progress);
                }
                self.host.peer_mut().send(id, outgoing, now);
            }
            Posted::SendOrHold(id, outgoing, awaited, arrived) => {
                self.replies.insert(id, awaited);
                self.mail.note_arrival(id, arrived);
                self.host.peer_mut().send_or_hold(id, outgoing, now);
            }
            Posted::Offer(id, signed, via, awaited) => {
                self.replies.insert(id, awaited);
                self.host.peer_mut().offer_again(id, &signed, via, now);
            }
            Posted::Sign(id, outgoing, awaited) => {
                self.replies.insert(id, awaited);
                self.host.peer_mut().sign_only(id, outgoing, now);
            }
            Posted::OfferOrHold(id, signed, awaited, arrived) => {
                self.replies.insert(id, awaited);
                self.mail.note_arrival(id, arrived);
                self.host.peer_mut().offer_or_hold(id, signed, now);
            }
            Posted::Cancel(id) => self.host.peer_mut().cancel(id, now),
            Posted::Live => self.host.peer_mut().handle_live(now),
            Posted::Streams => self.host.peer_mut().handle_streams(now),
            Posted::Dial(source, dial) => self.host.handle_dial(&source, dial, now),
        }
    }

    fn handle_taken(&mut self, place: overlane_peer::PlaceId) {
        self.host
            .peer_mut()
            .handle_dispatch_taken(place, self.clock.now());
    }

    fn sign_with(&mut self, signer: Arc<Signer>) -> Result<(), NodeError> {
        if !self.host.peer_mut().rotate(signer) {
            let cause = "it belongs to another account".to_owned();
            return Err(NodeError::Delegation { cause });
        }
        self.stores
            .send_groups(GroupInput::Signer(self.identity.signer()));
        Ok(())
    }

    /// Records the addresses of linked nodes, for the next time that this node has no links.
    fn note_neighbours(&self) {
        let links = self.links.status().into_iter();
        let listening: BTreeMap<Did, Neighbour> = links
            .filter(|link| {
                self.handles.contains_key(&link.link) && !self.host.peer().is_visit(link.peer)
            })
            .filter_map(|link| {
                let (did, at) = (link.peer, link.listens_at?);
                Some((did, Neighbour { did, at }))
            })
            .collect();
        if listening.is_empty() && self.saved_servers.is_empty() {
            return;
        }
        let ring = self.host.peer().ring();
        let needed = ring.map(|ring| ring.needs()).unwrap_or_default();
        let needed = needed.iter().filter_map(|did| listening.get(did));
        let servers = self.saved_servers.iter().map(|server| {
            let introduced = Neighbour {
                did: server.did,
                at: server.address,
            };
            listening.get(&server.did).copied().unwrap_or(introduced)
        });
        // Servers and the ring's neighbours come first; duplicates keep their first position.
        self.neighbours
            .note(servers.chain(needed.chain(listening.values()).copied()));
    }

    fn deadline(&self) -> Instant {
        let due = [self.host.poll_timeout(), self.host.advance_due_ms()];
        self.clock
            .at(due.into_iter().flatten().fold(u64::MAX, u64::min))
    }

    fn do_outputs(&mut self) {
        while let Some(output) = self.host.poll_output() {
            match output {
                host::Output::Link(command) => self.command_link(command),
                host::Output::Job(job) => self.run_job(job),
                host::Output::Store(input) => self.store(input),
                host::Output::DailyKeys(keys) => {
                    if let Some(saver) = &mut self.key_saver {
                        saver.save(keys);
                    }
                }
                host::Output::Notice(notice) => self.notify(notice),
                host::Output::Names(page) => self.registrar.receive_names(*page),
                other => tracing::error!(?other, "internal error: an output was not handled"),
            }
        }
    }

    fn end_turn(&mut self) {
        self.refs.end_turn(self.host.peer_mut(), &self.links);
        while let Some(((link, class), frames)) = self.taken.pop_first() {
            if let Some(handle) = self.handles.get(&link) {
                handle.taken(class, frames);
            }
        }
        if self.saved_servers != self.host.peer().known_servers() {
            self.saved_servers = self.host.peer().known_servers().to_vec();
            self.note_neighbours();
        }
        self.spares
            .update(self.host.peer_mut().spares_mut(), &self.links);
        self.roles.update(self.host.peer(), self.clock, &self.up);
        self.store_watch
            .gathered(self.host.peer().engine().gathered());
    }

    /// Counts a frame's credit, which is returned in one call per lane after the outputs are drained.
    fn defer_credit(&mut self, link: LinkId, class: Class) {
        *self.taken.entry((link, class)).or_default() += 1;
    }

    fn command_link(&mut self, command: LinkCommand) {
        match command {
            LinkCommand::Send(link, class, frame) => {
                let handle = self.handles.get(&link);
                let answer = match handle.map(|handle| handle.send(class, frame)) {
                    Some(Ok(())) => LaneAnswer::Placed,
                    Some(Err(LinkError::Lane { error, .. })) if error.is_full() => LaneAnswer::Full,
                    Some(Err(_)) | None => LaneAnswer::Gone,
                };
                self.host
                    .peer_mut()
                    .handle_lane(link, class, answer, self.clock.now());
            }
            LinkCommand::Credit(link, class) => self.defer_credit(link, class),
            LinkCommand::AwaitDrain(link, class) => {
                if let Some(handle) = self.handles.get(&link) {
                    handle.await_drain(class);
                }
            }
            LinkCommand::Close(link) => {
                let links = self.links.clone();
                tokio::spawn(async move { links.close(link).await });
            }
            LinkCommand::CloseAll { within_ms } => self.close_links(within_ms),
            LinkCommand::Cut(link, code) => {
                tracing::warn!(%link, code, "closing a link after a payload protocol violation");
                self.links.cut(link, code);
            }
            LinkCommand::Connect(peer) => self.courier.dial(peer, None),
            LinkCommand::Answer {
                offer,
                from,
                by,
                bytes,
            } => self.courier.answer(offer, from, by, bytes),
        }
    }

    /// Decides where a cryptographic job runs.
    fn run_job(&mut self, job: Job) {
        if let Some(result) = self.workers.submit(job) {
            self.host.handle_job(result, self.clock.now());
        }
    }

    fn handle_worked(&mut self, result: JobResult, now: Now) {
        self.workers.finished();
        let is_batch = matches!(&result, JobResult::Verified(ticket, _) if ticket.frames() > 1);
        self.host.handle_job(result, now);
        // A few batches of forwarded frames would overflow their next lane, unless it takes them in between.
        if is_batch {
            self.do_outputs();
        }
    }

    fn store(&mut self, input: StoreInput) {
        if let StoreInput::Replay(_) = input {
            let engine = self.host.peer().engine();
            let answers = engine.pending().saturating_sub(engine.gathered());
            self.store_watch.handed_over(answers);
        }
        self.stores.submit(input);
    }

    fn notify(&mut self, notice: Notice) {
        match notice {
            Notice::Message(place, class, delivery) => self.messages.push(place, class, *delivery),
            Notice::Answer(id, result) => {
                let _ = self.questions.remove(&id).map(|reply| reply.send(result));
            }
            Notice::Sent(id, result) => {
                self.progress.remove(&id);
                if result.is_err() {
                    self.mail.not_sent(id);
                }
                if let Some(SendWaiter { reply, permit }) = self.replies.remove(&id) {
                    // A caller that stopped waiting has not cancelled its send.
                    let _ = reply.send(result);
                    drop(permit);
                }
            }
            Notice::Receipt(of, receipt) => {
                let _ = self.receipts.remove(&of).map(|reply| reply.send(receipt));
            }
            Notice::References(effect) => self.refs.do_effect(effect),
            Notice::Mail(effect) => self.mail.do_effect(effect),
            Notice::Block(event) => self.refs.handle_block(event),
            Notice::Charter(from, charter) => self.registrar.receive_charter(from, &charter),
            Notice::Roster(from, roster) => self.registrar.receive(from, *roster),
            Notice::Seen(account) => self.registrar.note_traffic(account),
            Notice::Event(event) => self.tell(event),
        }
    }

    fn tell(&mut self, event: Event) {
        self.observer.peer_event(&event);
        self.registrar.observe(&event);
        match event {
            Event::SendProgress {
                id,
                placed_bytes,
                total_bytes,
            } => {
                if let Some(progress) = self.progress.get(&id) {
                    progress.send_replace(Progress {
                        placed_bytes,
                        total_bytes,
                    });
                }
            }
            Event::LinkUp { link, peer } if self.host.peer().is_leaf() => {
                self.roles.attaching.insert(link, peer);
            }
            Event::LinkUp { link, peer } => self.up.send_modify(|up| {
                up.insert(link, peer);
            }),
            Event::LinkDown { link, .. } => self.up.send_modify(|up| {
                self.roles.attaching.remove(&link);
                up.remove(&link);
            }),
            _ => {}
        }
        self.events.send(event);
    }
}

#[cfg(test)]
mod tests;
