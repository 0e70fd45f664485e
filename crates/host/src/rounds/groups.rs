//! The round of the groups.

use std::sync::Arc;

use overlane_core::Did;
use overlane_core::identity::{AccountKey, Signer};
use overlane_core::seal::SealingKey;
use overlane_logs::LogStore;
use overlane_peer::groups::{GroupDrain, Groups, Overlay};
use overlane_peer::membership::{Gate, Membership, Removals, folded_name, is_name};
use overlane_peer::{Heard, Now};

use super::{Failure, Machine};
use crate::Report;
use crate::lifecycle::{StopAnswer, StopRequest};

/// An input of the groups, other than a caller's request.
#[derive(Debug)]
pub enum GroupInput {
    /// From the host.
    Peer(Heard),
    /// The body of a message that the driver has taken apart, with its sender and the sender's key.
    Message(Did, Vec<u8>, Option<Box<AccountKey>>),
    /// The node's signer was rotated.
    Signer(Arc<Signer>),
    /// The overlay's membership has changed.
    Membership,
    /// A step of the stop.
    Stop(StopRequest),
}

/// The groups on their store. Its reports include the answers and events that are for the application.
#[derive(Debug)]
pub struct GroupMachine {
    /// For reads outside a round. A request goes through [`current`](Self::current).
    pub groups: Groups,
    removals: Removals,
    gate: Gate,
    /// The membership that the groups have last been brought in line with.
    seen: Option<Arc<Membership>>,
    /// Reported after the effects of its round.
    drain: Option<GroupDrain>,
    is_count_due: bool,
}

#[derive(Debug)]
struct Members(Gate);

impl Overlay for Members {
    fn has(&self, account: Did) -> bool {
        self.0.check(account).is_ok()
    }

    fn administrators(&self) -> Vec<Did> {
        let Some(team) = self.0.current().filter(|team| !team.is_closed()) else {
            return Vec::new();
        };
        team.admins().chain([team.owner()]).collect()
    }

    fn tags(&self, account: Did) -> Option<Vec<String>> {
        let team = self.0.current()?;
        team.names().entry(account)?;
        // An entry may arrive before the roster that admits its account.
        team.check(account).ok()?;
        Some(team.tags_of(account).map(str::to_owned).collect())
    }

    fn stored_tag(&self, text: &str) -> Option<String> {
        Some(folded_name(text)).filter(|tag| is_name(tag))
    }

    fn tagged(&self, tag: &str) -> Vec<Did> {
        let team = self.0.current();
        team.iter().flat_map(|team| team.tagged(tag)).collect()
    }

    fn sealing_key(&self, account: Did) -> Option<SealingKey> {
        SealingKey::of_account(self.0.current()?.names().key(account)?)
    }

    fn is_suspended(&self) -> bool {
        self.0.is_suspended()
    }
}

impl GroupMachine {
    pub(crate) fn new(mut groups: Groups, gate: Gate) -> Self {
        groups.set_overlay(Arc::new(Members(gate.clone())));
        Self {
            groups,
            removals: Removals::new(gate.clone()),
            gate,
            seen: None,
            drain: None,
            is_count_due: false,
        }
    }

    /// The groups without the accounts that have left the team or lost a group's tag, so that no later post uses a key
    /// that such an account has.
    pub fn current(&mut self, now: Now) -> &mut Groups {
        if let Some(removed) = self.removals.poll() {
            self.groups.exclude(removed, now);
        }
        let current = self.gate.current();
        if current.as_ref().map(Arc::as_ptr) != self.seen.as_ref().map(Arc::as_ptr) {
            self.seen = current;
            self.groups.handle_team_change(now);
        }
        &mut self.groups
    }
}

impl Machine for GroupMachine {
    type Input = GroupInput;
    type Output = Report;

    fn handle(&mut self, input: GroupInput, now: Now) {
        let groups = self.current(now);
        match input {
            GroupInput::Peer(Heard::Message { delivery, .. }) => {
                let payload = delivery.item();
                groups.handle_message(payload.origin(), payload.message().body(), now);
                groups.learn_key(payload.origin_delegation().account(), payload.origin(), now);
            }
            GroupInput::Peer(Heard::Linked(remote)) => groups.handle_linked(remote, now),
            GroupInput::Peer(Heard::Behind(group)) => groups.handle_behind(group, now),
            GroupInput::Peer(Heard::RemovedFromOverlay(is_removed)) => {
                groups.set_removed_from_overlay(is_removed)
            }
            GroupInput::Peer(Heard::Team(servers)) => groups.handle_servers(servers),
            GroupInput::Peer(Heard::Unlinked(remote)) => groups.handle_unlinked(remote, now),
            GroupInput::Peer(Heard::Said { to, result }) => groups.handle_said(to, result, now),
            GroupInput::Message(from, body, account) => {
                groups.handle_message(from, &body, now);
                if let Some(account) = account {
                    groups.learn_key(&account, from, now);
                }
            }
            GroupInput::Signer(signer) => groups.sign_with(signer),
            GroupInput::Membership => {}
            GroupInput::Stop(request) => {
                groups.begin_drain(now);
                self.is_count_due |= request == StopRequest::Count;
            }
        }
    }

    fn is_full(&self) -> bool {
        self.groups.is_full()
    }

    fn flush(&mut self, now: Now, _: &mut dyn FnMut(Report)) {
        self.groups.flush(now);
        self.drain = self.groups.drain_state(now);
    }

    fn poll_output(&mut self) -> Option<Report> {
        let effect = self.groups.poll_effect().map(Report::Groups);
        effect.or_else(|| {
            let state = self.drain.take()?;
            Some(Report::Stop(if std::mem::take(&mut self.is_count_due) {
                StopAnswer::Posts(state)
            } else {
                StopAnswer::Groups(state)
            }))
        })
    }

    fn poll_timeout(&self) -> Option<u64> {
        self.groups.poll_timeout()
    }

    fn handle_timeout(&mut self, now: Now) {
        self.current(now).handle_timeout(now);
    }

    fn failure(&self) -> Option<Failure> {
        self.groups.failure().map(Failure::text)
    }

    fn maintain(&mut self) -> Result<bool, Failure> {
        self.groups.logs().store().maintain().map_err(Failure::text)
    }

    fn panic_report(&self) -> Option<Report> {
        Some(Report::GroupsEnded)
    }
}
