//! Read-only queries on the tables.

use overlane_core::ordered::OrderedSet;

use super::Tables;
use super::link::{Direction, Pending};
use super::local::{Decider, Object, Owner, Promise, Refs, State};
use super::names::{Id, LinkId, Local, LocalObject, LocalPromise};
use crate::refs::wire::{Epoch, Hardness, Outcome, Reason, Seq, WireId};

/// The state of an object at this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ObjectState {
    /// Messages reach it.
    Live,
    /// It is soft-revoked: it refuses messages but keeps its identity.
    Revoked(Reason),
    /// It is hard-revoked, or its link's epoch has ended.
    Broken(Reason),
}

/// The state of a promise at this node.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum PromiseState {
    /// The application resolves it.
    Open,
    /// Another node resolves it.
    Elsewhere(LinkId),
    /// It is resolved.
    Resolved(Outcome<Local>),
}

/// A link's statistics, for metrics and operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct LinkView {
    /// Its epoch.
    pub epoch: Epoch,
    /// Our newest frame.
    pub sent: Seq,
    /// The peer's newest frame that was processed.
    pub recv: Seq,
    /// Our newest frame that the peer acknowledged.
    pub acked: Seq,
    /// Objects that the peer holds of ours.
    pub exports: usize,
    /// Objects that we hold of the peer's.
    pub imports: usize,
    /// Promises with an id on the link.
    pub promises: usize,
    /// Rows that wait for an acknowledgement.
    pub pending: usize,
    /// Dropped ids whose DROP is unacknowledged.
    pub tombstones: usize,
    /// Frames kept for retransmission.
    pub outbox: usize,
    /// Revocations whose error is kept for the peer.
    pub revokes_outstanding: usize,
    /// Operations that wait for room in the window.
    pub due: usize,
}

/// The state of a link that a sender's flow control needs. Unlike a [`LinkView`], it takes constant time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkLoad {
    /// Our newest frame that the peer acknowledged.
    pub acked: Seq,
    /// The most promises that this end may have introduced.
    pub promises_max: usize,
    /// How many more it may introduce now.
    pub promises_free: usize,
    /// Operations that wait for room in the window.
    pub due: usize,
    /// Whether an acknowledgement is scheduled.
    pub owes_ack: bool,
    /// Since when the oldest unacknowledged frame has waited on this connection.
    pub unacked_since_ms: Option<u64>,
    /// When the peer's newest numbered frame was processed, to within a second; 0 if there was none.
    pub received_ms: u64,
}

/// A c-list entry: a reference and its wire id on one link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Name {
    /// The id as our frames write it.
    pub id: WireId,
    /// The local reference.
    pub local: Local,
    /// Whether messages to it are routed here, as an export or a promise that the peer does not
    /// decide.
    pub ours: bool,
    /// The reason code, if the object is revoked.
    pub revoked: Option<Reason>,
}

/// A reference that the application owns, holds or must resolve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Concern {
    /// The reference.
    pub local: Local,
    /// How many handles the application has.
    pub handles: u32,
    /// Whether it is an object of the application's own.
    pub own: bool,
}

impl Tables {
    /// All references that the application owns, holds or [must resolve](Self::unanswered), in order. After a
    /// restart, the driver compares them with its own records.
    pub fn concerns(&self) -> impl Iterator<Item = Concern> {
        let objects = self.objects.iter().map(|(&object, row)| Concern {
            local: object.into(),
            handles: row.refs.app,
            own: row.owner == Owner::App,
        });
        let promises = self.promises.iter().map(|(&promise, row)| Concern {
            local: promise.into(),
            handles: row.refs.app,
            own: false,
        });
        let unanswered: OrderedSet<Local> = self.unanswered().map(Local::from).collect();
        let all = objects.chain(promises);
        all.filter(move |concern| {
            concern.own || concern.handles > 0 || unanswered.contains(&concern.local)
        })
    }

    /// The promises that the application must resolve, oldest first: the results of the calls that it was given, and
    /// those from [`Tables::promise_new`]. A restart does not deliver those calls again.
    pub fn unanswered(&self) -> impl Iterator<Item = LocalPromise> {
        let rows = || self.promises.iter().map(|(_, row)| row);
        // A call that still waits at a promise is not the application's to answer until it is delivered.
        let undelivered = rows()
            .flat_map(|row| row.queue.iter().chain(&row.held))
            .filter_map(|message| message.result);
        // A promise that was passed on during a hold stays local, but takes the outcome of its stand-in.
        let passed_on = rows().filter_map(|row| row.followed_by);
        let excluded: OrderedSet<LocalPromise> = undelivered.chain(passed_on).collect();
        self.promises
            .iter()
            .filter(|(_, row)| row.decider() == Some(Decider::App))
            .map(|(&promise, _)| promise)
            .filter(move |promise| !excluded.contains(promise))
    }

    /// Whether this side has introduced any id but its bootstrap object in the link's epoch, by
    /// exporting an object or a promise, or by making a call.
    pub fn has_introduced(&self, link: LinkId) -> bool {
        let head = self.links.get(&link).map(|table| table.head.get());
        head.is_some_and(|head| head.next_object > 1 || head.next_promise > 1)
    }

    /// A link's c-list entries, in id order.
    pub fn names(&self, link: LinkId) -> impl Iterator<Item = Name> {
        let tables = self.links.get(&link).into_iter();
        let entries = tables.flat_map(|table| table.entries.iter());
        entries.map(move |(id, entry)| {
            let (ours, revoked) = match entry.local() {
                Local::Object(object) => {
                    let row = self.objects.get(&object);
                    let revoked = row.and_then(Object::revoked);
                    (
                        entry.direction == Direction::Export,
                        revoked.map(|(_, reason)| reason),
                    )
                }
                Local::Promise(promise) => {
                    let row = self.promises.get(&promise);
                    let decider = row.and_then(Promise::decider);
                    (decider != Some(Decider::Link(link)), None)
                }
            };
            Name {
                id: id.written(),
                local: entry.local(),
                ours,
                revoked,
            }
        })
    }

    /// An object's state, if it is known.
    pub fn object(&self, object: LocalObject) -> Option<ObjectState> {
        let row = self.objects.get(&object)?;
        Some(match (row.revoked(), row.owner) {
            (None, Owner::Gone) => ObjectState::Broken(Reason::DISCONNECTED),
            (None, _) => ObjectState::Live,
            (Some((Hardness::Soft, reason)), Owner::App | Owner::Link(_)) => {
                ObjectState::Revoked(reason)
            }
            (Some((_, reason)), _) => ObjectState::Broken(reason),
        })
    }

    /// The link that an object was imported from, unless it is hard-revoked or that epoch has
    /// ended.
    pub fn owner(&self, object: LocalObject) -> Option<LinkId> {
        match self.objects.get(&object)?.owner {
            Owner::Link(link) => Some(link),
            Owner::App | Owner::Gone => None,
        }
    }

    /// Whether an object is the application's own.
    pub fn is_own(&self, object: LocalObject) -> bool {
        let row = self.objects.get(&object);
        row.is_some_and(|row| row.owner == Owner::App)
    }

    /// A promise's state, if it is known. While an ordering hold lasts, the outcome is not
    /// revealed.
    pub fn promise(&self, promise: LocalPromise) -> Option<PromiseState> {
        let row = self.promises.get(&promise)?;
        Some(match &row.state {
            State::Unresolved(Decider::App) => PromiseState::Open,
            State::Unresolved(Decider::Link(link)) => PromiseState::Elsewhere(*link),
            State::Resolved(outcome) => match row.hold {
                None => PromiseState::Resolved(Outcome::clone(outcome)),
                Some((link, _)) => PromiseState::Elsewhere(link),
            },
        })
    }

    /// How many handles of a reference the application holds.
    pub fn handles(&self, local: Local) -> u32 {
        let refs = match local {
            Local::Object(object) => self.objects.get(&object).map(|row| row.refs),
            Local::Promise(promise) => self.promises.get(&promise).map(|row| row.refs),
        };
        refs.map_or(0, |refs| refs.app)
    }

    /// The links whose peers hold an object of the application's.
    pub fn importers(&self, object: LocalObject) -> impl Iterator<Item = LinkId> {
        self.links.iter().filter_map(move |(&link, table)| {
            let id = table.by_local.get(&object.into())?;
            (table.entries.get(id)?.direction == Direction::Export).then_some(link)
        })
    }

    /// Whether the error of a revoked object is still kept.
    pub fn keeps_error(&self, object: LocalObject) -> bool {
        self.objects
            .get(&object)
            .is_some_and(|row| row.error().is_some())
    }

    /// How many objects and promises are known.
    pub fn known(&self) -> (usize, usize) {
        (self.objects.len(), self.promises.len())
    }

    /// The links that have an epoch.
    pub fn links(&self) -> impl Iterator<Item = LinkId> {
        self.links.keys().copied()
    }

    /// The id that our frames on `link` use for a reference.
    pub fn wire_id(&self, link: LinkId, local: Local) -> Option<WireId> {
        Some(
            self.links
                .get(&link)?
                .by_local
                .get(&local.into())?
                .written(),
        )
    }

    /// The reference that the peer on `link` means by `id`.
    pub fn named_by_peer(&self, link: LinkId, id: WireId) -> Option<Local> {
        Some(self.links.get(&link)?.entries.get(&Id::read(id))?.local())
    }

    /// Whether a handle, a peer or a queued message depends on a promise.
    pub fn is_awaited(&self, promise: LocalPromise) -> bool {
        self.promises
            .get(&promise)
            .is_some_and(|row| !row.refs.is_zero() || !row.queue.is_empty())
    }

    /// Whether a peer, an outcome or a queued message refers to an object.
    pub fn is_referenced(&self, object: LocalObject) -> bool {
        self.objects
            .get(&object)
            .is_some_and(|row| !Refs { app: 0, ..row.refs }.is_zero())
    }

    /// The newest promise that was ever created. Later ones have higher ids.
    pub fn newest_promise(&self) -> LocalPromise {
        LocalPromise(self.next.get().promise)
    }

    /// A link's state for flow control.
    pub fn link_load(&self, link: LinkId) -> Option<LinkLoad> {
        let table = self.links.get(&link)?;
        let head = table.head.get();
        let connected_ms = head.connected_since_ms.unwrap_or_default();
        Some(LinkLoad {
            acked: head.peer_acked,
            promises_max: table.limits.promises as usize,
            promises_free: table.limits.promises.saturating_sub(head.our_promises) as usize,
            due: table.due.len(),
            owes_ack: head.ack_due_ms.is_some(),
            unacked_since_ms: table
                .outbox
                .first()
                .map(|(_, sent)| sent.at_ms.max(connected_ms)),
            received_ms: head.frames_since_ms,
        })
    }

    /// A link's statistics.
    pub fn link(&self, link: LinkId) -> Option<LinkView> {
        let table = self.links.get(&link)?;
        let head = table.head.get();
        let promises = table
            .entries
            .iter()
            .filter(|(_, e)| e.direction == Direction::Promise);
        let revokes = table.pending.iter();
        let revokes = revokes.filter(|(_, row)| matches!(row, Pending::Revoked(..)));
        Some(LinkView {
            epoch: table.epoch,
            sent: head.sent,
            recv: head.recv,
            acked: head.peer_acked,
            exports: head.exports as usize,
            imports: head.imports as usize,
            promises: promises.count(),
            pending: table.pending.len(),
            tombstones: table.tombstones.len(),
            outbox: table.outbox.len(),
            revokes_outstanding: revokes.count(),
            due: table.due.len(),
        })
    }
}
