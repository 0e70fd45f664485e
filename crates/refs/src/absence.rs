//! Tells absent peers from idle ones, and releases the clients that are absent or removed.
//!
//! A peer without a link or an open route is pinged only if an absence limit applies to it, or on request.
//!
//! Invariant: a client is released as absent only after this process has watched it for the whole limit, in which it
//! had no link, sent nothing and answered none of [`CHECKS_MAX`] evenly spaced pings.

use std::collections::VecDeque;

use overlane_core::Did;
use overlane_core::ordered::OrderedSet;
use overlane_policy::membership::Denied;
use overlane_relay::refs::table::{LinkId, Local};

use super::files::Note;
use super::remotes::Remote;
use super::{Now, References};

/// The shortest absence limit, in milliseconds. A shorter one counts as this.
pub const ABSENCE_MIN_MS: u64 = (CHECKS_MAX + 1) * PING_WAIT_MS;

/// The pings that a client gets within the absence limit.
const CHECKS_MAX: u64 = 4;

/// The shortest wait for the answer to a ping, in milliseconds.
pub(super) const PING_WAIT_MS: u64 = 1_000;

/// An idle peer is listed as absent once it has been sent this many pings since its last answer.
const UNANSWERED_PINGS_MAX: u32 = 3;

/// The shortest time between two passes over all peers, in milliseconds.
const SWEEP_SPACING_MS: u64 = 250;

#[derive(Debug, Default)]
pub(super) struct Absence {
    pub(super) limit_ms: Option<u64>,
    pub(super) sweep_ms: Option<u64>,
    pub(super) released: u64,
    pings: VecDeque<LinkId>,
}

/// What has happened since a peer's last sign of life.
#[derive(Debug, Default)]
pub(super) struct Presence {
    pings: u32,
    pinged_ms: u64,
    /// The pings that count towards the absence limit, and when the wait for the next began.
    checks: u64,
    checked_ms: u64,
    is_queued: bool,
    /// Whether it is pinged until it answers or is listed as absent.
    is_probed: bool,
}

impl Presence {
    pub(super) fn since(now_ms: u64) -> Self {
        Self {
            checked_ms: now_ms,
            ..Self::default()
        }
    }
}

impl Absence {
    fn interval_ms(&self) -> Option<u64> {
        self.limit_ms
            .map(|limit_ms| limit_ms.max(ABSENCE_MIN_MS).div_ceil(CHECKS_MAX + 1))
    }
}

impl References {
    /// Releases each client that stays unreachable for this long. A client is a peer that holds an object of this
    /// node, waits for an answer or has passed a callback. Its accepted calls still run.
    pub fn set_absence_limit(&mut self, limit_ms: Option<u64>, now: Now) {
        let now_ms = self.at(now);
        if std::mem::replace(&mut self.absence.limit_ms, limit_ms) != limit_ms {
            self.remotes
                .iter_mut()
                .for_each(|(_, remote)| remote.presence = Presence::since(now_ms));
            self.sweep_soon();
        }
    }

    /// Pings the peers without a link or an open route, so that [`peers`](Self::peers) tells the idle from the absent.
    pub fn probe_peers(&mut self, now: Now) {
        let now_ms = self.at(now);
        let unsure = self.remotes.iter().filter(|(link, remote)| {
            !remote.is_reachable()
                && now_ms.saturating_sub(remote.seen_ms.max(remote.presence.pinged_ms))
                    >= PING_WAIT_MS
                && (self.seems_online(remote) || !self.is_idle(*link, remote.bootstrap))
        });
        for link in unsure.map(|(link, _)| link).collect::<Vec<_>>() {
            if self.can_relay()
                && let Some(remote) = self.remotes.get_mut(link)
            {
                remote.presence.is_probed = remote.presence.pings < UNANSWERED_PINGS_MAX;
                self.request_ping(link);
            }
        }
    }

    /// Whether [`probe_peers`](Self::probe_peers) has its results.
    pub fn has_probed(&self) -> bool {
        self.remotes
            .iter()
            .all(|(_, remote)| remote.is_reachable() || !remote.presence.is_probed)
    }

    /// Like [`poll_ping`](Self::poll_ping), but an unanswered ping is evidence of absence. Poll it only when one can
    /// be sent.
    #[doc(hidden)]
    pub fn poll_presence_ping(&mut self, now: Now) -> Option<Did> {
        loop {
            let link = self.absence.pings.pop_front()?;
            if self
                .remotes
                .get(link)
                .is_some_and(|remote| remote.presence.is_queued)
            {
                self.at(now);
                return self.count_ping(link);
            }
        }
    }

    /// `peer` answered a ping.
    #[doc(hidden)]
    pub fn handle_pong(&mut self, peer: Did, now: Now) {
        let Some(link) = self.remotes.link(peer) else {
            return;
        };
        let (now_ms, is_sought) = (
            self.at(now),
            self.routes.is_sought(link) || self.has_waiting(link),
        );
        match self.remotes.get_mut(link) {
            // Opening the route costs both nodes a commit. It is needed only if the peer may have restarted.
            Some(remote) if remote.has_idle_route && remote.presence.pings <= 1 && !is_sought => {
                (remote.seen_ms, remote.presence) = (now_ms, Presence::since(now_ms));
            }
            _ => self.open_route(link, now_ms),
        }
    }

    /// Releases the peers that the private overlay has removed, and drops their calls that have not started.
    pub(super) fn release_removed(&mut self) {
        if self.check_open().is_err() {
            return;
        }
        let removed = self.remotes.iter().filter(|(_, remote)| {
            remote.bootstrap.is_some()
                && matches!(
                    self.policies.gate().check(remote.did),
                    Err(Denied::Removed(_))
                )
        });
        for (link, peer) in removed
            .map(|(link, remote)| (link, remote.did))
            .collect::<Vec<_>>()
        {
            tracing::info!(%peer, "releasing the references of a removed member");
            self.drop_waiting_calls(link, self.now_ms);
            self.release_link(link, self.now_ms);
        }
    }

    /// Whether a peer is reachable, or only idle.
    pub(super) fn seems_online(&self, remote: &Remote) -> bool {
        remote.is_reachable()
            || remote.has_idle_route
                && remote.presence.pings < UNANSWERED_PINGS_MAX
                && self.can_relay()
    }

    /// Schedules a sweep if this peer may need pings or dials.
    pub(super) fn watch(&mut self, link: LinkId) {
        if (self.absence.limit_ms.is_some() || self.owners.contains(link))
            && self
                .remotes
                .get(link)
                .is_some_and(|remote| !remote.is_reachable())
        {
            self.sweep_soon();
        }
    }

    pub(super) fn sweep_soon(&mut self) {
        self.sweep_at(0);
    }

    pub(super) fn sweep_at(&mut self, due_ms: u64) {
        let due_ms = due_ms.max(self.now_ms.saturating_add(SWEEP_SPACING_MS));
        self.absence.sweep_ms = Some(
            self.absence
                .sweep_ms
                .map_or(due_ms, |earlier_ms| earlier_ms.min(due_ms)),
        );
    }

    /// Pings, dials and releases the unreachable peers for which that is due.
    pub(super) fn sweep(&mut self, now_ms: u64) {
        if self
            .absence
            .sweep_ms
            .take_if(|due_ms| *due_ms <= now_ms)
            .is_none()
            || self.is_closed()
        {
            return;
        }
        let ignored = self.files_and_bootstrap();
        let unreachable = self
            .remotes
            .iter()
            .filter(|(_, remote)| !remote.is_reachable());
        for link in unreachable.map(|(link, _)| link).collect::<Vec<_>>() {
            self.check_presence(link, &ignored, now_ms);
            self.check_owner(link, &ignored, now_ms);
        }
    }

    /// The references whose holders need not stay reachable.
    pub(super) fn files_and_bootstrap(&self) -> OrderedSet<Local> {
        let files = self
            .kept
            .values()
            .filter(|row| Note::read(&row.note).is_some());
        files
            .map(|row| row.local)
            .chain(self.numbers.bootstrap.map(Local::Object))
            .collect()
    }

    fn check_presence(
        &mut self,
        link: LinkId,
        ignored: &OrderedSet<Local>,
        now_ms: u64,
    ) -> Option<()> {
        let Remote {
            did: peer,
            presence,
            ..
        } = self.remotes.get(link)?;
        let interval_ms = self
            .absence
            .interval_ms()
            .filter(|_| self.shares(link, ignored, !self.owners.contains(link)));
        let check_ms =
            interval_ms.map(|interval_ms| presence.checked_ms.saturating_add(interval_ms));
        let probe_ms = presence
            .is_probed
            .then_some(presence.pinged_ms.saturating_add(PING_WAIT_MS));
        let due_ms = check_ms.into_iter().chain(probe_ms).min()?;
        if presence.checks >= CHECKS_MAX && check_ms.is_some_and(|check_ms| check_ms <= now_ms) {
            tracing::info!(%peer, "releasing the references of an absent client");
            self.absence.released += 1;
            self.release_link(link, now_ms);
            self.advance(now_ms);
        } else if due_ms <= now_ms {
            self.request_ping(link);
        }
        self.sweep_at(due_ms);
        Some(())
    }

    /// Whether a peer holds a live object or promise of this node, or with `counts_imports` the other way round.
    pub(super) fn shares(
        &self,
        link: LinkId,
        ignored: &OrderedSet<Local>,
        counts_imports: bool,
    ) -> bool {
        self.shared(link, ignored, counts_imports).next().is_some()
    }

    /// The references that [`shares`](Self::shares) looks for.
    pub(super) fn shared(
        &self,
        link: LinkId,
        ignored: &OrderedSet<Local>,
        counts_imports: bool,
    ) -> impl Iterator<Item = Local> {
        let bootstrap = self
            .remotes
            .get(link)
            .and_then(|remote| remote.bootstrap)
            .map(Local::Object);
        let names = self.tables.names(link).filter(move |name| {
            (name.ours || counts_imports)
                && name.revoked.is_none()
                && Some(name.local) != bootstrap
                && !ignored.contains(&name.local)
        });
        names.map(|name| name.local)
    }

    pub(super) fn request_ping(&mut self, link: LinkId) {
        if !self.can_relay() {
            self.count_ping(link);
        } else if let Some(remote) = self.remotes.get_mut(link)
            && !std::mem::replace(&mut remote.presence.is_queued, true)
        {
            self.absence.pings.push_back(link);
        }
    }

    fn count_ping(&mut self, link: LinkId) -> Option<Did> {
        self.sweep_soon();
        let Remote { did, presence, .. } = self.remotes.get_mut(link)?;
        presence.pings = presence.pings.saturating_add(1);
        (presence.pinged_ms, presence.is_queued) = (self.now_ms, false);
        presence.is_probed &= presence.pings < UNANSWERED_PINGS_MAX;
        let waited_ms = self.now_ms.saturating_sub(presence.checked_ms);
        if presence.checks < CHECKS_MAX
            && self
                .absence
                .interval_ms()
                .is_some_and(|interval_ms| waited_ms >= interval_ms)
        {
            (presence.checks, presence.checked_ms) = (presence.checks + 1, self.now_ms);
        }
        Some(*did)
    }
}
