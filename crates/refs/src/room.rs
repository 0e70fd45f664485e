//! Makes room at the limits of stored references and of peers.
//!
//! Invariant: eviction releases only what a ticket can bring back, what is already revoked, or what
//! belongs to a node that the overlay has removed. It never touches a download that is running here.

use overlane_core::ordered::OrderedSet;
use overlane_core::{Coded, Did};
use overlane_relay::refs::table::{LinkId, Local};
use overlane_relay::refs::wire::{Close, Epoch, Frame, Op, Outcome, Reason};

use super::files::Note;
use super::remotes::Remote;
use super::rows::KeptRow;
use super::wire::WireMessage;
use super::{AskId, Effect, Now, ReferenceError, References, Reply, STRAYS_MAX, Source, Token};

/// Downloads make room once less than this fraction of a link's imports is free. The rest is for
/// the redemptions that are in flight.
const SPARE_IMPORTS_DIVISOR: u32 = 16;

/// What has happened at the limit of peers.
#[derive(Debug, Default)]
pub(super) struct Room {
    /// A lower limit than [`FARS_MAX`](super::FARS_MAX).
    pub(super) peers_max: Option<usize>,
    pub(super) evicted: u64,
    /// Whether the latest new peer was refused, and no peer was released since.
    pub(super) is_full: bool,
    /// The nodes to which a refusal is in flight.
    pub(super) refusing: OrderedSet<Did>,
}

impl References {
    /// Ends the epoch with `peer`. The references that either node holds of the other break, and the peer's calls that
    /// have not started are dropped. Its tickets still work. The reply is [`Reply::Done`], once that is durable.
    pub fn release_peer(&mut self, id: AskId, peer: Did, now: Now) {
        if let Err(error) = self.check_open() {
            return self.out.push_back(Effect::Answer(id, Err(error)));
        }
        let now_ms = self.at(now);
        let Some(link) = self.remotes.link(peer) else {
            return self.hold(Effect::Answer(id, Err(ReferenceError::NoSuchPeer { peer })));
        };
        self.release_link(link, now_ms);
        self.drop_waiting_calls(link, now_ms);
        self.hold(Effect::Answer(id, Ok(Reply::Done)));
        self.advance(now_ms);
    }

    /// Lowers the limit of peers, so that the simulator reaches it.
    #[doc(hidden)]
    pub fn set_peers_max(&mut self, peers: usize) {
        self.room.peers_max = Some(peers);
    }

    pub(super) fn release_link(&mut self, link: LinkId, now_ms: u64) {
        if let Ok(step) = self.tables.end_epoch(link, now_ms) {
            self.follow(step, now_ms);
        }
        self.room.is_full = false;
    }

    pub(super) fn drop_waiting_calls(&mut self, link: LinkId, now_ms: u64) {
        let waiting = self
            .calls
            .all
            .iter()
            .filter(|(_, call)| call.row.from == Source::Link(link) && !call.begun);
        for call in waiting.map(|(&call, _)| call).collect::<Vec<_>>() {
            self.answer(call, Outcome::broken(Reason::DISCONNECTED), now_ms);
        }
    }

    /// Answers a request for an epoch that has no room with a Close that names the cause.
    pub(super) fn refuse_peer(&mut self, peer: Did, epoch: Epoch) {
        self.counters.refused_begins += 1;
        let cause = ReferenceError::PeersFull;
        let close = Frame::Close(Close {
            epoch,
            code: cause.code().to_owned(),
            text: cause.to_string(),
        });
        if peer != self.did
            && self.room.refusing.len() < STRAYS_MAX
            && let Ok(data) = WireMessage::Frame(&close.to_bytes()).to_data()
            && self.room.refusing.insert(peer)
        {
            self.out.push_back(Effect::Say { peer, data });
        }
    }

    /// Whether `frame` is such a Close for this node's request.
    pub(super) fn is_refusal(&self, link: LinkId, frame: &[u8]) -> bool {
        let asked = self
            .remotes
            .get(link)
            .and_then(|remote| remote.asked.as_ref());
        matches!((asked, Frame::from_bytes(frame)), (Some(asked), Ok(Frame::Close(close)))
            if close.epoch == asked.epoch && close.code == ReferenceError::PeersFull.code())
    }

    pub(super) fn handle_refusal(&mut self, link: LinkId) {
        let Some(remote) = self.remotes.get_mut(link) else {
            return;
        };
        let peer = remote.did;
        for (ask, _) in remote
            .asked
            .take()
            .into_iter()
            .flat_map(|asked| asked.waiting)
        {
            self.hold(Effect::Answer(ask, Err(ReferenceError::OwnerFull { peer })));
        }
    }

    /// The oldest finished download, or else the oldest revoked share, whose ticket then stays refused without its
    /// reason. The row of any other revoked object stays, because it keeps its program from publishing it again.
    pub(super) fn oldest_finished(&self) -> Option<Token> {
        let is_revoked_share = |row: &KeptRow| {
            row.revoked.is_some() && matches!(Note::read(&row.note), Some(Note::Shared { .. }))
        };
        let revoked = self.kept.iter().filter(|(_, row)| is_revoked_share(row));
        self.finished_downloads(None)
            .chain(revoked.map(|(token, _)| *token))
            .next()
    }

    /// Makes room for one stored reference, if any is finished.
    pub(super) fn evict_finished(&mut self, now_ms: u64) {
        self.evict_kept(self.oldest_finished(), now_ms);
    }

    fn evict_kept(&mut self, token: Option<Token>, now_ms: u64) {
        if let Some(token) = token {
            // Only forgetting this node's own live objects can fail.
            let _ = self.forget(token, now_ms);
        }
    }

    /// Keeps the references from one owner below that link's limit.
    pub(super) fn make_room_for_import(&mut self, link: LinkId, now_ms: u64) {
        let limit = self.limits.imports;
        let nearly_full = (limit - limit / SPARE_IMPORTS_DIVISOR) as usize;
        let view = self.tables.link(link);
        if view.is_some_and(|view| view.imports >= nearly_full) {
            let oldest = self.finished_downloads(Some(link)).next();
            self.evict_kept(oldest, now_ms);
        }
    }

    /// Evicts the peer that loses least, and returns whether there was one.
    pub(super) fn evict_peer(&mut self, now_ms: u64) -> bool {
        let Some(link) = self.peer_to_evict() else {
            if !std::mem::replace(&mut self.room.is_full, true) {
                let cause = ReferenceError::PeersFull;
                tracing::warn!(code = cause.code(), "refusing new peers: {cause}");
            }
            return false;
        };
        for token in self.finished_downloads(Some(link)).collect::<Vec<_>>() {
            let _ = self.forget(token, now_ms);
        }
        self.drop_waiting_calls(link, now_ms);
        self.forget_remote(link, now_ms);
        self.room.evicted += 1;
        self.room.is_full = false;
        true
    }

    /// The longest-absent peer of the first kind that has one: unlinked and sharing nothing, removed by the overlay,
    /// or unreachable and holding only what a ticket gives again. A peer that may only be idle comes last.
    fn peer_to_evict(&self) -> Option<LinkId> {
        let longest_absent = |is_candidate: &dyn Fn(LinkId, &Remote) -> bool| {
            let mut found: Option<(u64, LinkId)> = None;
            for (link, remote) in self
                .remotes
                .iter()
                .filter(|(_, remote)| !remote.linked && remote.asked.is_none())
            {
                let seen_ms = self.seen_ms(link, remote);
                if found.is_none_or(|(oldest_ms, _)| seen_ms < oldest_ms)
                    && is_candidate(link, remote)
                {
                    found = Some((seen_ms, link));
                }
            }
            found.map(|(_, link)| link)
        };
        let is_idle = |link, remote: &Remote| {
            remote.bootstrap.is_none()
                || self.is_idle(link, remote.bootstrap) && !self.has_calls(link)
        };
        longest_absent(&is_idle)
            .or_else(|| longest_absent(&|_, remote| self.policies.member(remote.did).is_err()))
            .or_else(|| {
                let replaceable = self.replaceable();
                let loses_little = |link, remote: &Remote| {
                    !remote.is_reachable()
                        && self.shares_only(link, remote, &replaceable)
                        && !self.has_calls(link)
                };
                longest_absent(&|link, remote| {
                    !self.seems_online(remote) && loses_little(link, remote)
                })
                .or_else(|| longest_absent(&loses_little))
            })
    }

    /// When a peer was last known to be online. Across a restart, only its frames and its epoch show that.
    pub(super) fn seen_ms(&self, link: LinkId, remote: &Remote) -> u64 {
        let stored_ms = self.tables.link_load(link).map(|load| load.received_ms);
        let known = [Some(remote.seen_ms), stored_ms]
            .into_iter()
            .flatten()
            .find(|at_ms| *at_ms > 0);
        known.unwrap_or(remote.floor.0).min(self.now_ms)
    }

    fn shares_only(&self, link: LinkId, remote: &Remote, replaceable: &OrderedSet<Local>) -> bool {
        self.tables.names(link).all(|name| {
            name.revoked.is_some()
                || replaceable.contains(&name.local)
                || remote.bootstrap.map(Local::Object) == Some(name.local)
                // The answer to a call that the peer has made.
                || name.ours && matches!(name.local, Local::Promise(_))
        })
    }

    /// Whether a call from the peer is unanswered, or a call to it is unacknowledged.
    pub(super) fn has_calls(&self, link: LinkId) -> bool {
        let is_call = |op: &Op| {
            matches!(
                op,
                Op::Deliver {
                    result: Some(_),
                    ..
                }
            )
        };
        self.calls.of_caller.of(Source::Link(link)).calls > 0
            || self.tables.outbox(link).any(|(_, frame)| {
                matches!(Frame::from_bytes(frame), Ok(Frame::Numbered(frame)) if frame.ops.iter().any(is_call))
            })
    }

    /// The objects that a ticket gives again: this node's own that have one, and finished downloads. The bootstrap
    /// object needs none.
    fn replaceable(&self) -> OrderedSet<Local> {
        let has_ticket = |row: &KeptRow| !row.tickets.is_empty() && self.own(row.local).is_some();
        let rows = self
            .kept
            .values()
            .filter(|row| has_ticket(row) || self.is_finished_download(row));
        let bootstrap = self.numbers.bootstrap.map(Local::Object);
        rows.map(|row| row.local).chain(bootstrap).collect()
    }

    /// Oldest first.
    fn finished_downloads(&self, link: Option<LinkId>) -> impl Iterator<Item = Token> {
        let is_from_link = move |row: &KeptRow| match (link, row.local) {
            (None, _) => true,
            (Some(_), Local::Object(object)) => self.tables.owner(object) == link,
            (Some(_), Local::Promise(_)) => false,
        };
        let rows = self.kept.iter();
        rows.filter(move |(_, row)| is_from_link(row) && self.is_finished_download(row))
            .map(|(token, _)| *token)
    }

    /// A running download has a handle besides the stored one. An interrupted one counts as
    /// finished, because it resumes from its partial file with the ticket alone.
    fn is_finished_download(&self, row: &KeptRow) -> bool {
        self.tables.handles(row.local) <= 1
            && matches!(Note::read(&row.note), Some(Note::Fetched { .. }))
    }
}
