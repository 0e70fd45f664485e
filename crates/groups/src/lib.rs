//! A node's groups, as a state machine over its log store.
//!
//! This crate is internal to Overlane, and this page is for its maintainers. Programs use `overlane-node`.
//!
//! [`Groups`] carries log frames (`overlane_logs`) between the members and hosts of groups,
//! in application transactions of its own namespace. It hosts the logs of groups whose rosters list
//! this node as a host, and follows the others. It reads no clock and uses no randomness. Its store
//! blocks on the disk, so it runs on its own thread next to the peer; tests drive it on virtual
//! time.
//!
//! Invariants:
//!
//! - **Durable first.** The frames, events and replies that a message or request causes are
//!   released only after its transaction is durable.
//! - **Fails closed.** Nothing more is released after a failed transaction.
//! - **In order.** Readers get each stored post once, and each author's posts in the order written.
//! - **Asked for.** Only this node's user, or an administrator of its team, can make it host or follow a group.
//! - **Listed.** A log is served only to accounts on the current roster, and requested only from
//!   its hosts. Any other sender costs one lookup and one short reply.
//! - **No way back.** A removal survives a restore of the owner, as long as one node has seen it.
//! - **Comes to rest.** This node runs one operation at a time per host, and at most [`SYNCS_MAX`]
//!   reconciliations in all. A failed one is retried with backoff.
//!
//! A node greets a host before reconciling. Each side names its roster, and the one with the newer
//! roster sends it. A roster change thus travels from the owner to the hosts, and from them to all
//! members. Between reconciliations, members send their posts directly and a host feeds new posts to its
//! followers. It notifies any other node of them once, until that node has asked for them.
//!
//! # Driving it
//!
//! 1. Pass requests to [`Groups::ask`], and messages and link changes to the `handle_*` methods, until none is left or
//!    [`Groups::is_full`].
//! 2. Call [`Groups::flush`], and drain [`Groups::poll_effect`]. Answer every [`Effect::Say`] with
//!    [`Groups::handle_said`], or sending to that node stops after [`IN_HAND_MAX`] messages.
//! 3. Wait for more input. At [`Groups::poll_timeout`], call [`Groups::handle_timeout`] and flush again.
//!
//! After [`Effect::Failed`], reopen the store and the groups. This node has no links, and hosts a group alone.
//! `host/tests/peers` connects several nodes, and `host/src/rounds/groups.rs` is a node's round.
//!
//! ```
//! # use overlane_core::{NetworkId, identity::*, replay::Now, seal::SealingSecret};
//! # use overlane_groups::{Ask, AskId, Effect, Groups, GroupsError, Own, Reply};
//! # use overlane_logs::{AnyLogs, LogImage};
//! fn run(groups: &mut Groups, ask: Ask, now: Now) -> Result<Reply, GroupsError> {
//!     groups.ask(AskId(1), ask, now);
//!     if groups.poll_timeout().is_some_and(|due_ms| due_ms <= now.steady_ms) {
//!         groups.handle_timeout(now);
//!     }
//!     groups.flush(now);
//!     let mut answer = None;
//!     while let Some(effect) = groups.poll_effect() {
//!         match effect {
//!             // With a link, the other node's `handle_message` would get the body.
//!             Effect::Say { to, .. } => groups.handle_said(to, Err("send/unreachable"), now),
//!             Effect::Taken => {} // The transport may dispatch another message.
//!             Effect::Rosters(_) => {} // The peer needs them for presence.
//!             Effect::Answer(_, result) => answer = Some(result),
//!             Effect::Event(event) => println!("{event:?}"),
//!             Effect::Failed { cause } => return Err(GroupsError::StoreFailed { cause }),
//!         }
//!     }
//!     answer.expect("a request that needs no other node takes one round")
//! }
//!
//! let now = Now { wall_ms: 1_800_000_000_000, steady_ms: 0 };
//! # let network = NetworkId(7);
//! # let account = Account::ed25519([1; 32].into())?;
//! # let delegatee = Delegatee::from_seed([2; 32].into());
//! # let life = Life { issued_ms: now.wall_ms, ttl_ms: 86_400_000 };
//! # let delegation = Delegation::issue(&account, &delegatee, network, life)?;
//! # let delegation = delegation.verify(&VerifyContext { network, now_ms: now.wall_ms })?;
//! # let signer = Signer::new(delegatee, delegation)?.into();
//! # let random_seed = [3; 32].into();
//! let own = Own { signer, secret: SealingSecret::of_account(&account), seed: random_seed };
//! let mut groups = Groups::open(AnyLogs::new(LogImage::default()), own, Default::default(), now)?;
//!
//! let create = Ask::Create { name: "team".into(), hosts: Vec::new() };
//! let Reply::Group(view) = run(&mut groups, create, now)? else { unreachable!() };
//! run(&mut groups, Ask::Post { group: view.group, bodies: vec![b"hello".to_vec()] }, now)?;
//!
//! let read = Ask::Read { group: view.group, from: 0, most: 10, complete: true };
//! let Reply::Page(page) = run(&mut groups, read, now)? else { unreachable!() };
//! assert_eq!(page.posts[0].body, Some(b"hello".to_vec()));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # State
//!
//! Rows, rosters, posts, tickets and cursors that any release stored or signed are still read. That is why `partial`,
//! `order`, `restored`, `idempotency`, `history` and `open` know earlier forms. The messages have one form only.
//!
//! The fields are those of [`Groups`], and `group` is an entry of its `groups`. The module `rows` has the stored forms,
//! and `spec/protocol-groups.md` describes the messages.
//!
//! | Fields | Content | Module | After a restart |
//! |---|---|---|---|
//! | `logs` | The store, with the posts | `overlane_logs` | Loaded |
//! | `group.roster`, `group.histories` | Members and hosts, and the roster's history | `rosters`, `exchange` | Loaded |
//! | `group.keyring`, `group.members` | Epoch keys; at the owner, the members' sealing keys | `keys`, `owner` | Loaded |
//! | `group.order` | The order in which readers get posts | `order` | Loaded |
//! | `group.part`, `group.retention` | The posts that this node fetches and keeps | `partial`, `retention` | Loaded |
//! | `group.table` | A table's index by key, and its order of changes | `tables` | Rebuilt at the first read |
//! | `group.home` | A member's primary host | `failover` | Loaded |
//! | `group.pending` | At a host, what no other host has confirmed | `unshared` | Loaded |
//! | `left`, `leaving` | Logs to delete, and owners to notify | `leaving` | Loaded |
//! | `tagged` | The rules of the groups for tags | `tagged` | Loaded |
//! | `restored` | The mark of a restore from a backup | `restored` | Loaded |
//! | `group.syncs` | Stage, backoff and waiting requests for each host | `sync` | Begun anew |
//! | `group.followers` | At a host, the members to notify | `state` | Rebuilt from greetings |
//! | `group.feeds` | At a host, the followers that get each new post | `feed` | Requested again after News |
//! | `lines` | Outgoing messages for each node | `send_queue` | Lost |
//! | `held`, `out` | Effects before and after their commit | The crate's root | Lost |

mod audit;
mod clock;
#[doc(hidden)]
pub mod codes;
mod direct;
mod discovery;
mod drain;
mod effect;
mod error;
mod exchange;
mod failover;
mod feed;
mod give_back;
mod history;
mod idempotency;
mod inbound;
mod invitation;
mod keys;
mod leaving;
mod name;
mod open;
mod order;
mod owner;
mod partial;
mod plans;
mod quiet;
mod range;
mod read;
mod refused;
mod regained;
mod regreet;
mod repair;
mod requests;
mod restored;
mod retention;
mod returns;
mod room;
mod room_rosters;
mod rosters;
mod rows;
mod send_queue;
mod signatures;
mod standing;
mod state;
mod status;
mod sync;
mod tables;
mod tagged;
mod terms;
mod ticket;
mod unsent;
mod unshared;
mod view;
mod wire;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use overlane_core::Backoff;
use overlane_core::group::GroupId;
use overlane_core::identity::Signer;
use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::replay::Now;
use overlane_core::seal::SealingSecret;
use overlane_core::{Defect, Did, NetworkId};
use overlane_logs::group::GroupRules;
use overlane_logs::{AnyError, AnyLogs, EnvelopeId, Event, LogId, Logs, LogsError, Peer};
use overlane_recon::bounds::IDLE_MS;
use zeroize::Zeroizing;

pub use discovery::TicketSearch;
#[doc(hidden)]
pub use drain::GroupDrain;
pub use effect::{
    Ask, AskId, CourseView, Effect, GroupEvent, GroupView, Page, PlanView, PostView, Posted, Reply,
};
pub use error::GroupsError;
pub use exchange::BRANCHES_MAX;
pub use feed::FEED_WINDOW;
#[doc(hidden)]
pub use history::History;
pub use history::{HISTORY_ACCOUNTS_MAX, HISTORY_ROSTERS_MAX};
pub use idempotency::{POST_KEY_KEPT_MS, PostKey};
pub use invitation::Admissions;
#[doc(hidden)]
pub use keys::KeyBundle;
pub use keys::MaskedPostKey;
#[doc(hidden)]
pub use keys::Period;
#[doc(hidden)]
pub use keys::PeriodList;
pub use keys::SHARED_KEYS_MAX;
pub use keys::{EARLIER_MAX, EARLIER_MAX_BYTES};
pub use leaving::{LEAVING_MAX, LEAVING_MS};
pub use name::{find_by_name, is_same_name};
pub use open::{OpenError, Own, Settings};
pub use order::{AuthorProgress, AuthorStart, rename_copy};
pub use order::{
    Backlog, BadGroupCursor, CURSOR_SPANS_MAX, CursorPage, GAP_WAIT_MAX_MS, GAP_WAIT_MS, Gap,
    GroupCursor,
};
pub use overlane_core::group::GroupKind;
pub use overlane_logs::group::GROUPS_MAX;
pub use partial::FetchFrom;
pub use quiet::{LINK_REMINDERS_MAX, QUIET_SYNC_MS, REMINDERS_MAX};
pub use refused::{REFUSED_MAX, RefusedPost};
pub use repair::repair;
#[doc(hidden)]
pub use restored::{compares_rosters, grants_access, mark_restored};
pub use retention::GroupRetention;
pub use room_rosters::RoomRoster;
pub use signatures::{Task, Workers};
pub use standing::Overlay;
pub use status::GroupStatus;
#[doc(hidden)]
pub use tables::EntryBody;
pub use tables::{
    BadTableCursor, Lookup, TABLE_KEY_MAX_BYTES, TABLE_VALUE_MAX_BYTES, TableChanges, TableCursor,
    TableEntry, TableError, TablePage, TableWrite,
};
pub use tagged::TagGroup;
pub use terms::GroupOptions;
pub use ticket::{BadGroupTicket, GROUP_TICKET_URL_MAX_BYTES, GroupTicket};
pub use unsent::UnsentPost;
#[doc(hidden)]
pub use unshared::Pending as UnsharedRow;
pub use unshared::Unshared;
pub use view::{GroupCounters, GroupNumbers};
pub use wire::{FRAMES_PER_MESSAGE, GROUPS_NAMESPACE};
#[doc(hidden)]
pub use wire::{FrameBytes, WireMessage};

use leaving::Leaving;
use name::is_name;
use send_queue::SendQueue;
use state::Group;

/// The longest name of a group, in bytes. A longer one fails with `group/bad_name`.
pub const NAME_MAX_BYTES: usize = 64;

/// The maximum number of posts in one request. More fail with `group/too_many_posts`.
pub const POSTS_PER_ASK: usize = 1_024;

/// The maximum number of this node's posts per group that wait for the host. It is two full requests, so that the next
/// can be signed while the host stores one. More fail with `group/posts_waiting`.
pub const POSTS_WAITING_MAX: usize = 2 * POSTS_PER_ASK;

/// The maximum number of posts in one page.
pub const PAGE_MAX: usize = 256;

/// The maximum number of group requests that wait for other nodes. More fail with `group/asks_full`.
pub const ASKS_WAITING_MAX: usize = 64;

/// The maximum number of epoch keys kept per group. The oldest is evicted first.
pub const KEYS_MAX: usize = 65_536;

/// The maximum number of messages in flight to one node. The rest wait, as IDs.
pub const IN_HAND_MAX: usize = 8;

/// The maximum number of nodes with queued outgoing messages. Output for a further node is dropped, and that node asks
/// again later.
pub const LINES_MAX: usize = 1_024;

/// The maximum number of control messages queued for one node. Log frames do not count. More are dropped, and the node
/// asks again later.
pub const WORDS_MAX: usize = 256;

/// The byte limit of those messages.
pub const WORDS_MAX_BYTES: usize = 256 * 1024;

/// The maximum number of replies in flight to nodes that are on no roster here. More are dropped.
pub const STRAYS_MAX: usize = 16;

/// The maximum number of concurrent reconciliations that this node starts. It is below a host's
/// total limit, so two hosts never wait for each other.
pub const SYNCS_MAX: usize = 3;

/// How long a host may take to answer a greeting, in milliseconds. Each late answer doubles it, at most three times.
pub const GREETING_MS: u64 = 10_000;

/// The interval of periodic syncs with a host, in milliseconds.
pub const EVERY_MS: u64 = 60_000;

/// The first backoff after a failure, in milliseconds. It doubles up to [`EVERY_MS`].
pub const PAUSE_MS: u64 = 1_000;

/// Retries of requests to a host or an owner.
const RETRY: Backoff = Backoff::new(PAUSE_MS, EVERY_MS);

/// How long a member's primary host may be silent before failover, in milliseconds. See
/// [`Settings::host_gone_ms`].
pub const GONE_MS: u64 = 30_000;

/// The shortest failover timeout, which still outlasts a host's quick restart. A lower setting is raised to it.
pub const GONE_MIN_MS: u64 = PAUSE_MS;

/// The longest failover timeout: a day. A higher setting is lowered to it.
pub const GONE_MAX_MS: u64 = 24 * 3_600 * 1_000;

/// How long after its greeting a follower is notified of new posts, in milliseconds.
pub const FOLLOW_MS: u64 = 5 * 60_000;

/// The interval of maintenance, which deletes expired data, in milliseconds.
pub const MAINTAIN_MS: u64 = 60_000;

/// The shorter interval while a log exceeds its retention limit, in milliseconds.
pub const TRIM_AGAIN_MS: u64 = 1_000;

/// The maximum number of eviction batches per maintenance, over all groups. Each is a separate
/// write of up to [`EVICTED_PER_CALL`](overlane_logs::bounds::EVICTED_PER_CALL) posts.
pub const TRIM_PARTS_MAX: usize = 4;

const _: () = assert!(WORDS_MAX_BYTES > overlane_core::wire::bounds::DATA_MAX_BYTES);
const _: () = assert!(SYNCS_MAX < overlane_logs::bounds::EXCHANGES_MAX);
const _: () = assert!(overlane_logs::bounds::FULL_COMPARISON_MS < EVERY_MS);
const _: () = assert!(overlane_logs::bounds::RETRY_AWAITED_MS > 2 * EVERY_MS);
const _: () = assert!(FOLLOW_MS > 2 * EVERY_MS + IDLE_MS);
const _: () = assert!(GONE_MS > 2 * GREETING_MS && GONE_MS < EVERY_MS);
const _: () = assert!(GONE_MIN_MS <= GONE_MS && GONE_MS <= GONE_MAX_MS);
const _: () = assert!(GONE_MAX_MS < overlane_logs::group::POST_AGE_MAX_MS);

/// The state of all of a node's groups.
#[derive(Debug)]
pub struct Groups {
    did: Did,
    network: NetworkId,
    signer: Arc<Signer>,
    /// Unwraps group keys; `None` for a kind of account without a sealing key.
    secret: Option<SealingSecret>,
    logs: Logs<AnyLogs, GroupRules>,
    groups: OrderedMap<LogId, Group>,
    /// Logs that were left, and are being deleted.
    left: OrderedSet<LogId>,
    /// Groups that were left, whose owner has not answered.
    leaving: OrderedMap<LogId, Leaving>,
    /// The secret from which nonces, keys and jitter are derived.
    seed: Zeroizing<[u8; 32]>,
    drawn: u64,
    entropy: Option<overlane_core::Entropy>,
    workers: Option<Arc<dyn Workers>>,
    /// Whether a message filled a transaction, whose acknowledgements wait for the next flush.
    has_filled: bool,
    lines: OrderedMap<Did, SendQueue>,
    strays: usize,
    searches: discovery::Searches,
    draining: Option<drain::Draining>,
    /// Requests that wait for other nodes.
    waiting: usize,
    /// Effects that wait for the next commit.
    held: Vec<Effect>,
    out: VecDeque<Effect>,
    opened_ms: u64,
    maintain_ms: u64,
    /// When to look for room again, while syncs are paused for lack of it.
    room_due_ms: Option<u64>,
    /// How long a primary host may be silent before failover.
    host_gone_ms: u64,
    leaf: bool,
    restored: Option<restored::Restored>,
    /// Identifies this copy of the store.
    copy: Option<u64>,
    /// The switches of three broken variants.
    forgets_order: Defect,
    forgets_key_waits: Defect,
    forgets_starts: Defect,
    /// The posts stored since the last flush whose number is not their place in the log.
    shifted: OrderedMap<EnvelopeId, Option<u64>>,
    /// The logs from which the next commit removes an own post.
    losing: OrderedSet<LogId>,
    /// The accounts that this node keeps out of its own groups.
    excluded: BTreeSet<Did>,
    /// Whether the private overlay refuses this node as removed.
    is_removed_from_overlay: bool,
    overlay: Option<Arc<dyn Overlay>>,
    tagged: tagged::TagGroups,
    /// Where the pruning of each kind of rows continues.
    pruned_to: OrderedMap<u8, Vec<u8>>,
    /// Whether a roster has changed, or a group has come or gone, since the last [`Effect::Rosters`].
    has_unreported_rosters: bool,
    /// The latest reading of both clocks.
    last: Now,
    failure: Option<String>,
    counters: GroupCounters,
}

impl Groups {
    // Inputs.

    /// A message in [`GROUPS_NAMESPACE`] was admitted. [`Effect::Taken`] frees its dispatch slot.
    pub fn handle_message(&mut self, from: Did, body: &[u8], now: Now) {
        self.note(now);
        if self.failure.is_none() {
            self.logs.confirm_clock();
            self.dispatch_message(from, body, now);
        }
        self.held.push(Effect::Taken);
    }

    /// A link to a node came up, so any sync with it is due at once.
    pub fn handle_linked(&mut self, peer: Did, now: Now) {
        self.note(now);
        for group in self.groups.values_mut() {
            group.keyring.search.note_reachable(peer, now);
            group.remind_after_link(now);
            for sync in group.syncs.values_mut() {
                sync.regreetings.has_new_route = true;
            }
            if let Some(sync) = group.syncs.get_mut(&peer) {
                sync.failures = 0;
                sync.give_back.due_ms = 0;
                sync.resumes_ms = None;
                sync.regreetings.is_wanted = true;
                sync.search.answered_ms = None;
                sync.progress.interrupt();
                sync.rely_on_syncs();
                sync.due_ms = now.steady_ms;
            }
        }
        self.wake_all();
        self.note_drain_link(now);
        for log in self.owned(|it| it.has(&peer) && !it.members.contains_key(&peer)) {
            self.ask_for_keys(log, Some(peer));
        }
        for log in self.owned(|group| group.pending.has_roster()) {
            self.notify_removed_hosts(log);
        }
        if self.failure.is_none() {
            self.leaving_linked(peer, now);
            self.offer_rules_after_link(peer, now);
        }
    }

    /// The last link to a node went down.
    pub fn handle_unlinked(&mut self, peer: Did, now: Now) {
        self.note(now);
        if self.failure.is_none() {
            self.lost(peer, "recon/gave_up_link", now);
            self.link_lost(peer, now);
        }
    }

    /// A send finished: its message is in a lane, or it failed with this code.
    pub fn handle_said(&mut self, to: Did, result: Result<(), &'static str>, now: Now) {
        self.note(now);
        match self.lines.get_mut(&to).filter(|queue| queue.in_flight > 0) {
            Some(queue) => queue.in_flight -= 1,
            None => self.strays = self.strays.saturating_sub(1),
        }
        if let (Err(code), None) = (result, &self.failure) {
            self.lost(to, code, now);
        }
        self.remove_idle_queue(to);
    }

    /// Handles timers. Call it at [`poll_timeout`](Self::poll_timeout) or later.
    pub fn handle_timeout(&mut self, now: Now) {
        self.note(now);
        if self.failure.is_some() {
            return;
        }
        self.logs.handle_timeout(now.wall_ms);
        self.greetings_late(now);
        if self
            .drain_due_ms()
            .is_some_and(|due_ms| due_ms <= now.steady_ms)
        {
            self.hurry_drain(now);
        }
        self.repeat_greetings(now);
        self.send_link_reminders(now);
        self.resume_with_room(now);
        if self.maintain_ms <= now.steady_ms {
            self.maintain_ms = now.steady_ms.saturating_add(MAINTAIN_MS);
            self.logs.rules().forget_verified();
            self.maintain(now);
            self.prune_post_keys(now);
            self.maintain_orders(now);
            // A suspension may have ended, or a rule may have become obsolete.
            self.tagged.review_soon();
        }
        self.offer_rules(now);
        self.send_leave_notices(now);
        self.delete_left();
    }

    // Commands.

    /// Replaces the signer.
    pub fn sign_with(&mut self, signer: Arc<Signer>) {
        self.signer = signer;
        // A roster may have waited for a delegation of the right date.
        self.maintain_ms = 0;
    }

    /// Makes a request. The reply comes as [`Effect::Answer`], once it is durable.
    pub fn ask(&mut self, id: AskId, ask: Ask, now: Now) {
        self.note(now);
        match self
            .check_open()
            .and_then(|()| self.handle_request(id, ask, now))
        {
            Ok(None) => {}
            Ok(Some(reply)) => self.held.push(Effect::Answer(id, Ok(reply))),
            Err(error) => self.held.push(Effect::Answer(id, Err(error))),
        }
    }

    // Outputs.

    /// Whether it must be flushed before it takes more input.
    pub fn is_full(&self) -> bool {
        self.has_filled || self.logs.is_full()
    }

    /// Commits pending writes, releases the outputs that depend on them, and starts the work that
    /// is due.
    pub fn flush(&mut self, now: Now) {
        self.note(now);
        self.review_tag_groups(now);
        self.commit(now);
        if self.start_due_work(now) || self.is_order_behind() {
            self.commit(now);
        }
        self.confirm_feeds(now);
        self.continue_key_searches(now);
        self.report_withheld_syncs(now);
        self.answer_rejoins(now);
        self.correct_posted();
        self.report_tables();
        self.report_rosters();
        self.out.extend(std::mem::take(&mut self.held));
        self.pump();
        self.has_filled = false;
    }

    /// The next effect. Call it until it returns `None`.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.out.pop_front()
    }

    /// When [`handle_timeout`](Self::handle_timeout) is next due, on the monotonic clock.
    pub fn poll_timeout(&self) -> Option<u64> {
        if self.failure.is_some() {
            return None;
        }
        let logs = self.logs.poll_timeout();
        let Now { wall_ms, steady_ms } = self.last;
        let logs = logs.map(|due_ms| steady_ms.saturating_add(due_ms.saturating_sub(wall_ms)));
        let left = (!self.left.is_empty()).then_some(0);
        let leaving = self.leaving_due_ms();
        let due = [
            Some(self.maintain_ms),
            self.room_due_ms,
            self.drain_due_ms(),
            self.confirmations_due_ms(),
            self.tagged.due_ms(),
            logs,
            self.groups.values().filter_map(Group::due_ms).min(),
            left,
            leaving,
        ];
        due.into_iter().flatten().min()
    }

    /// The underlying logs, for inspection and fault injection.
    pub fn logs(&mut self) -> &mut Logs<AnyLogs, GroupRules> {
        &mut self.logs
    }

    /// Returns the store, so that it can be reopened.
    pub fn into_store(self) -> AnyLogs {
        self.logs.into_store()
    }

    fn commit(&mut self, now: Now) {
        if self.failure.is_some() {
            return;
        }
        self.record_staged_refusals(now);
        self.note_locked_arrivals(now);
        if self.advance_orders(now).is_err() {
            return;
        }
        self.record_staged_posts(now);
        self.feed_staged_posts(now);
        if let Err(error) = self.logs.flush(now.wall_ms) {
            return self.fail(&error);
        }
        for log in std::mem::take(&mut self.losing) {
            if let Some(group) = self.groups.get_mut(&log) {
                group.unconfirmed = None;
            }
        }
        while let Some(event) = self.logs.poll_event() {
            self.follow(event, now);
        }
    }

    /// Handles an event from the logs.
    fn follow(&mut self, event: Event, now: Now) {
        match event {
            Event::Kept { log, entry } => {
                self.counters.kept += 1;
                self.notify_unfed(log, &entry.author, now);
                let seq = self.kept_number(&log, &entry.id, entry.seq);
                self.out.push_back(Effect::Event(GroupEvent::Kept {
                    group: GroupId(log.0),
                    seq,
                    id: entry.id,
                    author: entry.author,
                }));
            }
            Event::LetGo { .. } => self.counters.let_go += 1,
            Event::PostRefused { log, id, code } => {
                self.counters.posts_refused += 1;
                let group = GroupId(log.0);
                let refused = GroupEvent::PostRefused { group, id, code };
                self.out.push_back(Effect::Event(refused));
            }
            Event::Synced { log, with, report } => {
                self.synced(log, with, report, now);
                self.rest(log, with);
            }
            Event::Planned { log, with, planned } => self.planned(log, with, &planned, now),
        }
    }

    /// Fails closed: every pending request gets the store's error.
    fn fail(&mut self, error: &LogsError<AnyError>) {
        let cause = error.to_string();
        let refusal = GroupsError::StoreFailed {
            cause: cause.clone(),
        };
        self.failure = Some(cause.clone());
        let held = std::mem::take(&mut self.held);
        self.held = held
            .into_iter()
            .map(|effect| match effect {
                Effect::Answer(id, _) => Effect::Answer(id, Err(refusal.clone())),
                effect => effect,
            })
            .collect();
        for id in self.forget_waiting() {
            let refused = Effect::Answer(id, Err(refusal.clone()));
            self.held.push(refused);
        }
        self.lines.clear();
        self.out.push_back(Effect::Failed { cause });
    }

    fn check_open(&self) -> Result<(), GroupsError> {
        match self.failure.clone() {
            Some(cause) => Err(GroupsError::StoreFailed { cause }),
            None => Ok(()),
        }
    }

    /// Converts a log error, and fails closed if it is the store's.
    fn check<T>(&mut self, result: Result<T, LogsError<AnyError>>) -> Result<T, GroupsError> {
        result.map_err(|error| match error {
            LogsError::Peer(refusal) => refusal.into(),
            error => {
                let cause = error.to_string();
                self.fail(&error);
                GroupsError::StoreFailed { cause }
            }
        })
    }

    fn own(&self) -> Peer {
        Peer {
            account: self.did,
            slot: 0,
        }
    }

    /// 32 unpredictable bytes that never repeat.
    fn draw(&mut self) -> Zeroizing<[u8; 32]> {
        if let Some(fresh) = self.entropy.and_then(|draw| draw()) {
            return fresh;
        }
        let drawn = blake3::keyed_hash(&self.seed, &self.drawn.to_be_bytes());
        self.drawn = self.drawn.wrapping_add(1);
        Zeroizing::new(*drawn.as_bytes())
    }
}
