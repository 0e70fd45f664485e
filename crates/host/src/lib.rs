//! The sans-I/O core under every driver: the tokio runtime, the browser node, the simulator and the tests.
//!
//! A [`Host`] owns a [`Peer`] and routes between it and the services: delivery, mail, groups and
//! references. A service blocks on its store, so the driver decides which thread runs it. The module
//! `rounds` has what that thread does.
//!
//! # Calling order
//!
//! 1. Open the services with a `setup::Setup`, and pass the node's [`Parts`](parts::Parts) to its `build`, which
//!    calls [`Host::build`].
//! 2. Give the host one input:
//!    - from a link: [`link_up`](Host::link_up), [`receive`](Host::receive), [`link_down`](Host::link_down),
//!      or [`handle_lane_room`](Host::handle_lane_room). Take none unless [`wants_frames`](Host::wants_frames);
//!    - a finished job or store write: [`handle_job`](Host::handle_job), [`handle_report`](Host::handle_report);
//!    - the time: [`handle_timeout`](Host::handle_timeout) at [`poll_timeout`](Host::poll_timeout), and
//!      [`handle_clock`](Host::handle_clock) every second;
//!    - a request of the application, such as [`Peer::send`], through [`peer_mut`](Host::peer_mut).
//! 3. Carry out every [`poll_output`](Host::poll_output), in order. Inputs may be given meanwhile.
//! 4. Repeat step 3 while [`read_frame`](Host::read_frame) or `advance` returns `true`, then go to step 2. The module
//!    `lifecycle` explains the latter.
//! 5. To stop, call `begin_stop`, and go on until `leftovers` returns the report. The module `lifecycle::stop` has the steps.

mod crypto;
mod exclusion;
#[doc(hidden)]
pub mod lifecycle;
mod output;
#[doc(hidden)]
pub mod rejoin;
#[doc(hidden)]
pub mod rounds;
mod services;
#[doc(hidden)]
pub mod setup;

use std::collections::VecDeque;

use bytes::Bytes;
use overlane_core::identity::AccountKey;
use overlane_core::lane::QuotaHint;
use overlane_core::wire::bounds::BATCH_MAX_FRAMES;
use overlane_core::{Class, Did};
use overlane_peer::driver::VERIFY_OUTSTANDING_MAX;
use overlane_peer::{LinkId, Now, Peer};

pub use crypto::{Cost, Job, JobResult};
pub use output::{LinkCommand, Notice, Output};
pub use overlane_peer::parts;
pub use services::{Report, StoreInput};

/// A peer with its routing. Requests and status are the peer's own: see [`peer`](Self::peer).
#[derive(Debug)]
pub struct Host {
    peer: Peer,
    /// Frames that wait until fewer verifications are outstanding.
    frames: VecDeque<(LinkId, Class, Bytes)>,
    verifying: usize,
    verifying_max: usize,
    lifecycle: lifecycle::Lifecycle,
}

/// A link that has completed its handshake.
#[derive(Debug)]
pub struct NewLink<'a> {
    /// The link.
    pub link: LinkId,
    /// The authenticated node at its other end.
    pub remote: Did,
    /// That node's public key.
    pub account: Option<&'a AccountKey>,
    /// Its current time, if it signed one of our nonces.
    pub witness_ms: Option<u64>,
    /// The quota that it announced.
    pub quota: Option<QuotaHint>,
    /// The user asked for this link, so the ring never evicts it.
    pub is_pinned: bool,
    /// Another link has replaced it, so it only delivers frames that have already arrived.
    pub is_leaving: bool,
    /// The other end announced that it takes link frames, reused sealing contexts and signed runs.
    pub has_fast_path: bool,
    /// Its traffic is paid for by the byte.
    pub is_metered: bool,
}

impl Host {
    /// Takes a configured peer that has no links yet. Drivers use [`build`](Self::build) instead.
    pub fn new(peer: Peer) -> Self {
        Self {
            peer,
            frames: VecDeque::new(),
            verifying: 0,
            verifying_max: VERIFY_OUTSTANDING_MAX,
            lifecycle: lifecycle::Lifecycle::default(),
        }
    }

    /// Builds a peer that has no links yet.
    pub fn build(parts: parts::Parts, now: Now) -> Self {
        let mut lifecycle = lifecycle::Lifecycle::default();
        lifecycle.stop.has_queues = parts.queues.is_some();
        lifecycle.stop.has_groups = parts.stores.groups;
        lifecycle.stop.gate = parts.policy.hooks.gate().clone();
        Self {
            lifecycle,
            ..Self::new(Peer::build(parts, now))
        }
    }

    /// The peer, for its status.
    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// The peer, for requests. Links, frames, jobs and store reports go through the host, which keeps count of them.
    pub fn peer_mut(&mut self) -> &mut Peer {
        &mut self.peer
    }

    /// When [`handle_timeout`](Self::handle_timeout) is due, on the monotonic clock.
    pub fn poll_timeout(&self) -> Option<u64> {
        self.peer.poll_timeout()
    }

    /// Fires the timers that are due.
    pub fn handle_timeout(&mut self, now: Now) {
        self.peer.handle_timeout(now);
    }

    /// Compares the two clocks. Returns whether the wall clock has stepped.
    pub fn handle_clock(&mut self, now: Now) -> bool {
        self.peer.handle_clock(now)
    }

    /// A lane that was full has room again.
    pub fn handle_lane_room(&mut self, link: LinkId, class: Class, now: Now) {
        self.peer.handle_lane_room(link, class, now);
    }

    /// A link has opened.
    pub fn link_up(&mut self, new: &NewLink<'_>, now: Now) {
        let is_visit = self.peer.is_visit(new.remote);
        if !is_visit {
            self.lifecycle.link_up(&self.peer, new.remote, now);
        }
        let peer = &mut self.peer;
        if let Some(account) = new.account {
            peer.learn(account, now);
        }
        if new.is_pinned && !is_visit {
            peer.pin(new.remote);
        }
        peer.handle_link_up(new.link, new.remote, new.witness_ms, now);
        if let Some(quota) = new.quota {
            peer.handle_quota_hint(new.remote, quota);
        }
        if new.is_leaving {
            peer.handle_link_leaving(new.link);
        }
        if new.has_fast_path {
            peer.handle_fast_path(new.link);
            peer.handle_signed_runs(new.link, new.is_metered);
        }
    }

    /// A link has closed. Its node stays pinned if another link has replaced it.
    pub fn link_down(&mut self, link: LinkId, remote: Did, reason: &str, now: Now) {
        self.peer.handle_link_down(link, reason, now);
        if !self.peer.links().any(|(_, linked)| linked == remote) {
            self.peer.unpin(remote);
        }
    }

    /// Queues the frames of one lane for [`read_frame`](Self::read_frame).
    pub fn receive(&mut self, link: LinkId, class: Class, frames: Vec<Bytes>) {
        let frames = frames.into_iter().map(|frame| (link, class, frame));
        self.frames.extend(frames);
    }

    /// Reads the next queued frame, and up to a batch of those behind it in the same lane, which then share a job.
    /// Returns `false` if there is none, or too many frames are being verified.
    pub fn read_frame(&mut self, now: Now) -> bool {
        let room = self.verifying_max.saturating_sub(self.verifying);
        let Some(&(link, class, _)) = self.frames.front().filter(|_| room > 0) else {
            return false;
        };
        let together = self
            .frames
            .iter()
            .take(room.min(BATCH_MAX_FRAMES))
            .take_while(|(its_link, its_class, _)| *its_link == link && *its_class == class);
        let frames = Vec::from_iter(together.map(|(.., frame)| &frame[..]));
        self.lifecycle.heard_ms = now.steady_ms;
        self.peer.handle_frames(link, class, &frames, now);
        self.frames.drain(..frames.len());
        true
    }

    /// Whether the driver may take input from its links. Otherwise their credit holds the senders back.
    pub fn wants_frames(&self) -> bool {
        self.frames.is_empty() && self.verifying < self.verifying_max
    }

    /// Every link has closed after [`LinkCommand::CloseAll`], so the remaining frames are read without a limit.
    pub fn links_closed(&mut self, now: Now) {
        self.lifecycle.stop.handle_links_closed(now);
        self.verifying_max = usize::MAX;
    }

    /// The number of frames that wait for [`read_frame`](Self::read_frame).
    pub fn queued_frames(&self) -> usize {
        self.frames.len()
    }

    /// Whether nothing is on its way to a verifier, a store, a lane or a caller.
    pub fn is_idle(&self) -> bool {
        self.verifying == 0 && self.peer.is_settled()
    }
}
