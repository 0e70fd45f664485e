//! The lifecycle of a link: opening, reconnecting, timers, and ending an epoch.
//!
//! Invariants:
//!
//! - Ending one link affects others only through the lost references. The lost peer's objects are
//!   revoked as disconnected, the promises that it decided are broken, and references that only it
//!   held are dropped.
//! - If the two ends have conflicting histories, the epoch always ends, with an error that says
//!   whose store was rolled back.
//! - Frames are retransmitted at most once per `RESUME_PAUSE_MS` on a connection, however often the
//!   peer reports them missing.
//! - A peer is probed only once progress has stopped, because a probe also asks it to retransmit.

use super::Tables;
use super::link::{Direction, Entry, LinkTable};
use super::local::{Decider, Object, Owner};
use super::names::{Allocator, Id, LinkId, Local, LocalObject};
use super::step::{Event, Step, Transmit};
use super::tx::{Tx, Work};
use crate::refs::error::{LinkError, SendError};
use crate::refs::limits::Limits;
use crate::refs::wire::{
    AckOnly, CLOSE_TEXT_MAX_BYTES, Close, Epoch, Frame, Hardness, Kind, Outcome, Reason, Resume,
    Seq,
};
use overlane_core::Coded;
use std::convert::Infallible;
use std::sync::Arc;

/// The id of the bootstrap object, which each end holds from the start as the target of its first
/// message.
const DOOR: u64 = 0;

/// The minimum interval, within one connection, between retransmissions and between requests for
/// them.
const RESUME_PAUSE_MS: u64 = 1_000;

/// The interval between unanswered probes doubles, up to this multiple of [`Limits::probe_ms`].
const PROBE_BACKOFF_MAX: u64 = 4;

impl Tables {
    /// Begins an epoch. `door` is the application's bootstrap object, which the peer holds from the
    /// start. Returns the peer's bootstrap object, with one handle.
    ///
    /// # Errors
    /// The link already has an epoch, or `door` is not an unrevoked object of the application.
    pub fn open_link(
        &mut self,
        link: LinkId,
        epoch: Epoch,
        peer: Limits,
        door: LocalObject,
        now_ms: u64,
    ) -> Result<LocalObject, SendError> {
        if self.links.contains_key(&link) {
            return Err(SendError::LinkOpen(link));
        }
        let usable = |row: &Object| row.owner == Owner::App && row.revoked().is_none();
        if !self.objects.get(&door).is_some_and(usable) {
            return Err(SendError::NotOwner);
        }
        let mut table = LinkTable::new(epoch, self.limits.with(peer));
        table.head.change().connected_since_ms = Some(now_ms);
        self.links.insert(link, table);
        let opened = self.transact(now_ms, |tx| {
            let mut theirs = Object::new(Owner::Link(link));
            theirs.refs.app = 1;
            let theirs = tx.new_object(theirs);
            tx.tables.objects.update(&door, |row| row.refs.links += 1);
            if let Some(table) = tx.link_mut(link) {
                let id = |by| Id::new(Kind::Object, by, DOOR);
                table.enter(
                    id(Allocator::Us),
                    Entry::new(door.into(), Direction::Export, Seq(0)),
                );
                table.enter(
                    id(Allocator::Peer),
                    Entry::new(theirs.into(), Direction::Import, Seq(0)),
                );
            }
            Ok::<_, Infallible>(theirs)
        });
        match opened {
            Ok((theirs, _)) => Ok(theirs),
            Err(never) => match never {},
        }
    }

    /// Marks the peer as reachable and sends it a Resume frame with this node's position. The peer
    /// does the same.
    pub fn handle_connected(&mut self, link: LinkId, now_ms: u64) -> Step {
        self.infallible(now_ms, |tx| {
            if let Some(table) = tx.link_mut(link) {
                let limits = table.limits;
                let head = table.head.change();
                head.connected_since_ms = Some(now_ms);
                // Clamp stored timers, which may come from a process whose clock was ahead.
                let within = |ms| move |due_ms: u64| due_ms.min(now_ms.saturating_add(ms));
                head.ack_due_ms = head.ack_due_ms.map(within(limits.ack_delay_ms));
                head.probe_due_ms = head
                    .probe_due_ms
                    .and(Some(now_ms.saturating_add(limits.probe_ms)));
                (head.asked_ms, head.resent_ms) = (None, None);
                tx.send_resume(link);
            }
        })
    }

    /// Marks the peer as unreachable. The epoch and its unacknowledged frames are kept.
    pub fn handle_disconnected(&mut self, link: LinkId) -> Step {
        self.infallible(0, |tx| {
            if let Some(table) = tx.link_mut(link) {
                table.head.change().connected_since_ms = None;
            }
        })
    }

    /// When to call [`Tables::handle_timeout`], unless another input arrives first.
    pub fn poll_timeout(&self) -> Option<u64> {
        self.connected
            .iter()
            .filter_map(|link| self.links.get(link)?.timeout(self.has_time_limits))
            .min()
    }

    /// Sends the acknowledgements and probes that are due, and ends the epochs of peers that missed
    /// the acknowledgement deadline.
    pub fn handle_timeout(&mut self, now_ms: u64) -> Step {
        let mut step = self.infallible(now_ms, |tx| {
            let links: Vec<_> = tx.tables.connected.iter().copied().collect();
            for link in links {
                tx.send_due(link);
            }
        });
        let late: Vec<_> = self
            .links
            .iter()
            .take_while(|_| self.has_time_limits)
            .filter_map(|(&link, table)| Some((link, table.late(now_ms)?)))
            .collect();
        for (link, cause) in late {
            let ended = self.end(link, cause, now_ms);
            step.events.extend(ended.events);
            step.transmits.extend(ended.transmits);
        }
        step
    }

    /// Sends an acknowledgement now. It states how many frames precede it, so a peer that lacks one reports that.
    pub fn acknowledge(&mut self, link: LinkId, now_ms: u64) -> Step {
        self.infallible(now_ms, |tx| {
            if let Some(table) = tx.link_mut(link) {
                table.head.change().ack_due_ms = Some(now_ms);
                tx.send_due(link);
            }
        })
    }

    /// The unacknowledged frames, oldest first, exactly as they were sent.
    pub fn outbox(&self, link: LinkId) -> impl Iterator<Item = (Seq, &Arc<[u8]>)> {
        let rows = self.links.get(&link).into_iter();
        rows.flat_map(|table| table.outbox.iter().map(|(&seq, sent)| (seq, &sent.bytes)))
    }

    pub(super) fn end(&mut self, link: LinkId, cause: LinkError, now_ms: u64) -> Step {
        self.infallible(now_ms, |tx| tx.end(link, cause))
    }

    fn infallible(&mut self, now_ms: u64, change: impl FnOnce(&mut Tx<'_>)) -> Step {
        let done = self.transact(now_ms, |tx| {
            change(tx);
            Ok::<_, Infallible>(())
        });
        match done {
            Ok(((), step)) => step,
            Err(never) => match never {},
        }
    }
}

impl LinkTable {
    fn timeout(&self, has_deadline: bool) -> Option<u64> {
        let head = self.head.get();
        head.connected_since_ms?;
        let deadline = self
            .deadline()
            .filter(|_| has_deadline)
            .map(|(_, at_ms)| at_ms);
        let times = [head.ack_due_ms, head.probe_due_ms, deadline];
        times.into_iter().flatten().min()
    }

    /// The delay of the next probe. Adding the silence so far doubles it each time.
    fn probe_backoff_ms(&self, now_ms: u64) -> u64 {
        let (head, probe_ms) = (self.head.get(), self.limits.probe_ms);
        let sent_ms = self.outbox.first().map_or(now_ms, |(_, sent)| sent.at_ms);
        let active_ms = sent_ms
            .max(head.frames_since_ms)
            .max(head.connected_since_ms.unwrap_or(now_ms));
        probe_ms
            .saturating_add(now_ms.saturating_sub(active_ms))
            .min(probe_ms.saturating_mul(PROBE_BACKOFF_MAX))
    }

    /// The oldest unacknowledged frame, and its deadline if there is one.
    fn deadline(&self) -> Option<(Seq, u64)> {
        let (&seq, sent) = self.outbox.first()?;
        let since_ms = sent.at_ms.max(self.head.get().connected_since_ms?);
        let deadline_ms = since_ms.saturating_add(self.limits.ack_deadline_ms);
        (deadline_ms < u64::MAX).then_some((seq, deadline_ms))
    }

    fn late(&self, now_ms: u64) -> Option<LinkError> {
        let (seq, deadline_ms) = self.deadline()?;
        (now_ms >= deadline_ms).then(|| LinkError::AckDeadline {
            seq,
            waited_ms: self.limits.ack_deadline_ms + (now_ms - deadline_ms),
        })
    }
}

impl Tx<'_> {
    pub(super) fn send_resume(&mut self, link: LinkId) {
        let Some(table) = self.link(link) else {
            return;
        };
        let head = table.head.get();
        let resume = Frame::Resume(Resume {
            epoch: table.epoch,
            sent: head.sent,
            recv: head.recv,
            acked: head.peer_acked,
        });
        self.say(link, &resume);
    }

    fn say(&mut self, link: LinkId, frame: &Frame) {
        self.step.transmits.push(Transmit {
            link,
            seq: None,
            bytes: frame.to_bytes().into(),
        });
    }

    /// Restarts the probe's timer after progress.
    pub(super) fn postpone_probe(&mut self, link: LinkId) {
        let now_ms = self.now_ms;
        if !self.tables.has_fixed_probes.is_injected()
            && let Some(table) = self.link_mut(link)
        {
            let due_ms =
                (!table.outbox.is_empty()).then_some(now_ms.saturating_add(table.limits.probe_ms));
            table.head.change().probe_due_ms = due_ms;
        }
    }

    fn send_due(&mut self, link: LinkId) {
        let (now_ms, is_fixed) = (self.now_ms, self.tables.has_fixed_probes.is_injected());
        let Some(table) = self.link_mut(link) else {
            return;
        };
        let head = *table.head.get();
        if head.connected_since_ms.is_none() {
            return;
        }
        let due = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        if due(head.ack_due_ms) {
            table.head.change().ack_due_ms = None;
            let ack = Frame::AckOnly(AckOnly {
                epoch: table.epoch,
                after: head.sent,
                recv: head.recv,
            });
            self.say(link, &ack);
        }
        if due(head.probe_due_ms)
            && let Some(table) = self.link_mut(link)
        {
            let waits = !table.outbox.is_empty();
            let delay_ms = if is_fixed {
                table.limits.probe_ms
            } else {
                table.probe_backoff_ms(now_ms)
            };
            let next_ms = now_ms.saturating_add(delay_ms);
            table.head.change().probe_due_ms = waits.then_some(next_ms);
            if waits {
                self.send_resume(link);
            }
        }
    }

    /// Handles the peer's reported position. Retransmits the frames that it lacks, or ends the
    /// epoch if the two histories conflict.
    pub(super) fn receive_resume(&mut self, link: LinkId, resume: Resume) -> Result<(), LinkError> {
        let now_ms = self.now_ms;
        let Some(table) = self.link_mut(link) else {
            return Ok(());
        };
        let head = *table.head.get();
        judge(resume, head.sent, head.recv, head.peer_acked)?;
        if resume.sent == head.recv {
            table.head.change().ack_due_ms.get_or_insert(now_ms);
        }
        if head.resent_ms.is_none_or(|at_ms| has_passed(at_ms, now_ms)) {
            self.send_again(link, Seq(resume.recv.0 + 1));
        } else if resume.recv < head.sent {
            self.step.counts.hurried += 1;
        }
        if resume.sent > head.recv {
            self.ask_again(link);
        }
        Ok(())
    }

    /// Retransmits the unacknowledged frames from `first` on.
    fn send_again(&mut self, link: LinkId, first: Seq) {
        let now_ms = self.now_ms;
        let Some(table) = self.link_mut(link) else {
            return;
        };
        let missed = table.outbox.starting_at(&first);
        let again: Vec<_> = missed
            .map(|(&seq, sent)| Transmit {
                link,
                seq: Some(seq),
                bytes: sent.bytes.clone(),
            })
            .collect();
        if !again.is_empty() {
            table.head.change().resent_ms = Some(now_ms);
        }
        self.step.transmits.extend(again);
    }

    /// Requests missing frames, unless it did so recently. After one loss, every later frame in the
    /// window reveals the same gap.
    pub(super) fn ask_again(&mut self, link: LinkId) {
        let now_ms = self.now_ms;
        let Some(table) = self.link_mut(link) else {
            return;
        };
        let asked_ms = table.head.get().asked_ms;
        if asked_ms.is_none_or(|at_ms| has_passed(at_ms, now_ms)) {
            table.head.change().asked_ms = Some(now_ms);
            self.send_resume(link);
        }
    }

    fn end(&mut self, link: LinkId, cause: LinkError) {
        let Some(table) = self.tables.links.remove(&link) else {
            return;
        };
        self.tables.connected.remove(&link);
        self.tables.record_end(link, &table);
        if !matches!(cause, LinkError::PeerClosed { .. }) {
            let mut text = cause.to_string();
            while text.len() > CLOSE_TEXT_MAX_BYTES {
                text.pop();
            }
            let close = Frame::Close(Close {
                epoch: table.epoch,
                code: cause.code().to_owned(),
                text,
            });
            self.say(link, &close);
        }
        let mut lost = Vec::new();
        for (_, entry) in table.entries.iter() {
            self.end_entry(link, entry, &mut lost);
        }
        for (&(_, promise), ()) in table.holds.iter() {
            self.work.push_back(Work::Release(promise));
        }
        self.tell(Event::Ended { link, cause });
        for promise in lost {
            let outcome = Outcome::broken(Reason::DISCONNECTED);
            self.resolve(promise, outcome, Some((link, None)));
        }
    }

    fn end_entry(
        &mut self,
        link: LinkId,
        entry: &Entry,
        lost: &mut Vec<super::names::LocalPromise>,
    ) {
        match entry.local() {
            Local::Object(object) if entry.direction == Direction::Import => {
                self.tables
                    .objects
                    .update(&object, |row| row.owner = Owner::Gone);
                let revoked = self
                    .object(object)
                    .is_some_and(|row| row.revoked().is_some());
                if revoked {
                    self.check(object.into());
                } else {
                    self.lose(object, Hardness::Soft, Reason::DISCONNECTED, Arc::default());
                }
            }
            Local::Object(object) => {
                if entry.needs_error {
                    self.error_not_needed(object);
                }
                self.unref_link(entry.local());
            }
            Local::Promise(promise) => {
                self.unref_link(entry.local());
                let decider = self
                    .promise(promise)
                    .and_then(super::local::Promise::decider);
                if decider == Some(Decider::Link(link)) {
                    lost.push(promise);
                }
            }
        }
    }
}

fn has_passed(at_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(at_ms) >= RESUME_PAUSE_MS
}

/// Checks that the peer's counters and ours belong to the same history.
fn judge(peer: Resume, sent: Seq, recv: Seq, peer_acked: Seq) -> Result<(), LinkError> {
    if peer.recv > sent {
        return Err(LinkError::WeRolledBack {
            peer: peer.recv,
            ours: sent,
        });
    }
    if peer.acked > recv {
        return Err(LinkError::WeRolledBack {
            peer: peer.acked,
            ours: recv,
        });
    }
    if peer.recv < peer_acked {
        return Err(LinkError::PeerRolledBack {
            recv: peer.recv,
            acked: peer_acked,
        });
    }
    if peer.sent < recv {
        return Err(LinkError::PeerRolledBack {
            recv: peer.sent,
            acked: recv,
        });
    }
    Ok(())
}
