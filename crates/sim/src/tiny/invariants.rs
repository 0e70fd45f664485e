//! Invariants of logs at their limits: readers see each post once, no post is lost unnoticed, and
//! traffic falls to idle.
//!
//! Whether a node has had a post is read from its store, because a crash can swallow the event.

use overlane_core::group::Post;
use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::mail::HeldMail;
use overlane_core::transaction::Data;
use overlane_core::wire::cbor::from_slice;
use overlane_logs::{EnvelopeId, Frame, LogId, LogStore, address};
use overlane_peer::groups::{EVERY_MS, WireMessage};

use crate::check::readers::ONCE;
use crate::world::World;

pub(super) const ACCEPTED: &str = "a post is accepted or refused by name";
pub(super) const IDLE: &str = "traffic falls to idle";

/// Two periodic reconciliations must pass without a transfer.
const IDLE_MS: u64 = 2 * EVERY_MS + 10_000;

/// How long the logs may take to converge and fall idle.
const CONVERGE_WITHIN_MS: u64 = 8 * 60_000;

type Violation = (&'static str, String);

#[derive(Debug, Default)]
pub(super) struct Watch {
    /// The time, sender and kind of the last envelope on the wire.
    transfer: (u64, usize, &'static str),
    ending_since_ms: Option<u64>,
    done: bool,
}

impl World<'_> {
    /// A node sends a message about groups.
    pub(crate) fn note_group_traffic(&mut self, node: usize, data: &Data) {
        if self.tiny.is_some()
            && let Ok(WireMessage::Frames(frames)) = WireMessage::read(data.message().body())
        {
            for frame in frames {
                self.note_log_frame(node, frame.0, "post");
            }
        }
    }

    pub(crate) fn note_log_frame(&mut self, node: usize, frame: &[u8], what: &'static str) {
        let accepted_to_ms = self.true_ms() + CLOCK_SKEW_MS;
        if let Some(tiny) = &mut self.tiny
            && let Ok(
                Frame::Send { envelope, .. }
                | Frame::Push { envelope, .. }
                | Frame::Feed { envelope, .. },
            ) = Frame::from_bytes(frame)
        {
            let post = from_slice::<Post>(envelope);
            if let Ok(post) = &post {
                self.group_checker.transmitted(post, address(envelope));
            }
            // An envelope that a wrong clock dated ahead is retried until the other holders accept its
            // date.
            if post.is_ok_and(|post| post.life().issued_ms > accepted_to_ms) {
                return;
            }
            let mail = HeldMail::from_bytes(envelope)
                .ok()
                .zip(self.checks.mail.as_ref());
            if mail.is_some_and(|(mail, mails)| mails.is_ahead(&mail.hold().digest())) {
                return;
            }
            tiny.watch.transfer = (self.now_ms, node, what);
        }
    }

    /// An author looks up which of its posts were refused while it was not watching.
    pub(crate) fn read_refusals(&mut self, node: usize) -> Option<()> {
        let did = self.nodes.get(node)?.did;
        for number in 0..self.groups.len() {
            let Some(group) = self.groups.get(number)?.ticket.as_ref().map(|it| it.group) else {
                continue;
            };
            let refused = self
                .running(node)?
                .groups
                .as_mut()?
                .machine
                .groups
                .refused_posts(group);
            for post in refused.unwrap_or_default() {
                self.note_refusal(number, did, post.id);
            }
        }
        Some(())
    }

    /// After healing: says whether the run must go on until the logs have converged and are idle.
    pub(crate) fn tiny_continues(&mut self) -> bool {
        let now_ms = self.now_ms;
        let Some(Watch {
            transfer: (transfer_ms, node, what),
            ending_since_ms,
            done: false,
            ..
        }) = self.tiny.as_mut().map(|it| &mut it.watch)
        else {
            return false;
        };
        let since_ms = *ending_since_ms.get_or_insert(now_ms);
        let busy = now_ms < *transfer_ms + IDLE_MS;
        let busy = busy.then(|| (IDLE, format!("node {node} still sends {what} envelopes")));
        self.read_groups();
        let obstacle = busy.or_else(|| (0..self.groups.len()).find_map(|it| self.unconverged(it)));
        if obstacle.is_some() && now_ms < since_ms + CONVERGE_WITHIN_MS {
            return true;
        }
        if let Some((law, text)) = obstacle {
            self.record_violation(law, text);
        }
        if let Some(tiny) = &mut self.tiny {
            tiny.watch.done = true;
        }
        true
    }

    /// A post that a node of the group should have had, that a reader has missed, or that is wrongly called lost.
    fn unconverged(&mut self, number: usize) -> Option<Violation> {
        let group = self.groups.get(number)?;
        let group_id = group.ticket.as_ref()?.group;
        let log = LogId::group(group_id);
        let is_in = |node: &usize| self.is_in_group(*node, number);
        let hosts = [*group.members.first()?, group.host];
        let hosts: Vec<_> = hosts.into_iter().filter(is_in).collect();
        let members: Vec<_> = group.members.iter().copied().filter(is_in).collect();
        for id in self.group_checker.due(number, self.true_ms()) {
            let states: Vec<_> = hosts
                .iter()
                .map(|&it| self.has_had(it, &log, &id))
                .collect();
            // A host that lies can lose a post unnoticed, but only once its author has evicted it.
            let deceived = self.group_checker.deceived_author(number, &id);
            let deceived = deceived.and_then(|author| self.by_did.get(&author).copied());
            let is_beyond_help =
                deceived.is_some_and(|author| self.has_had(author, &log, &id) == Some(false));
            if states.iter().all(Option::is_none) && !is_beyond_help {
                return Some((
                    ACCEPTED,
                    format!("post {id} reached no host, and was not refused"),
                ));
            }
            // A post at one host must reach the other, and a post at both must reach every member.
            let reaches = match states.iter().filter(|it| **it == Some(true)).count() {
                0 => &[][..],
                holding if holding < hosts.len() => &hosts,
                _ => &members,
            };
            if let Some(node) = reaches
                .iter()
                .find(|&&it| self.has_had(it, &log, &id).is_none())
            {
                return Some((ACCEPTED, format!("post {id} never reached node {node}")));
            }
            for &node in &members {
                let unread = !self
                    .reader_checker
                    .has_seen(number, self.nodes.get(node)?.did, &id);
                if unread && self.has_had(node, &log, &id) == Some(true) {
                    return Some((ONCE, format!("the reader at node {node} missed post {id}")));
                }
            }
        }
        self.false_loss(group_id, &members, &hosts)
    }

    /// True if the node holds the post, false if it has a tombstone for it.
    pub(crate) fn has_had(&mut self, node: usize, log: &LogId, id: &EnvelopeId) -> Option<bool> {
        let store = self
            .running(node)?
            .groups
            .as_mut()?
            .machine
            .groups
            .logs()
            .store();
        if store.seq_of(log, id).ok()?.is_some() {
            return Some(true);
        }
        let tombstone = store.rows(&[&b"E"[..], &log.0, &id.0].concat()).ok()?;
        (!tombstone.is_empty()).then_some(false)
    }
}
