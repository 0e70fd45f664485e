//! Looks up the chain of an inbox, which is the list of ring nodes that hold it. Lookups serve the
//! mail held here, deposits from other nodes, and this node's own mail.

use std::collections::VecDeque;

use overlane_core::ordered::{OrderedMap, OrderedSet};
use overlane_core::ring::{RequestId, RingAnswer, RingError, is_between};
use overlane_core::{Coded, Did};
use overlane_delivery::Input;
use overlane_logs::Peer as LogPeer;
use overlane_relay::inbox::bounds::{CHAIN, INBOXES_MAX};

use super::handoff::{HEIRS_SOUGHT_MAX, HEIRS_WAITING_MAX};
use super::sender::SENDING_MAX;
use super::{Job, MailContext};
use crate::inbound::reorder::InboundLane;

/// The maximum number of concurrent lookups.
pub const LOOKUPS_AT_ONCE: usize = 8;

/// The maximum number of accounts that wait for a lookup. More are left to the next maintenance.
pub const LOOKUPS_WAITING_MAX: usize = 8_192;

/// The maximum number of deposits that wait for their chain. More are refused with `inbox/busy`.
pub const DEPOSITS_WAITING_MAX: usize = 128;

/// The maximum number of cached chains. The oldest is evicted.
pub const CHAINS_KNOWN_MAX: usize = 1_024;

/// The maximum number of announcing holders remembered per account until its chain is known.
pub const ANNOUNCED_MAX: usize = 8;

/// The maximum number of accounts that wait for a lookup because of an announcement. Further
/// announcements are ignored; real holders repeat them.
pub const ANNOUNCED_OWNERS_MAX: usize = 1_024;

/// How long a cached chain is valid while the ring does not change, in milliseconds.
pub const CHAIN_FRESH_MS: u64 = 30_000;

/// The maximum number of remembered nodes that have left the ring with mail. Others repeat their notice.
const DETACHED_MAX: usize = 256;

/// How long such a node may hand off mail after its notice, in milliseconds.
const DETACHED_MS: u64 = 300_000;

// Every source of lookups fits in the queue, so no mail waits for a lookup that is never made.
const _: () = assert!(
    INBOXES_MAX
        + ANNOUNCED_OWNERS_MAX
        + DEPOSITS_WAITING_MAX
        + SENDING_MAX
        + HEIRS_WAITING_MAX
        + HEIRS_SOUGHT_MAX
        <= LOOKUPS_WAITING_MAX
);

/// Cached chains and pending lookups.
#[derive(Debug, Default)]
pub(super) struct Chains {
    known: OrderedMap<Did, (Vec<Did>, u64)>,
    lookups: OrderedMap<RequestId, Did>,
    waiting: VecDeque<Did>,
    /// Lookups for the user's own sends, which have priority.
    first: VecDeque<Did>,
    wanted: OrderedSet<Did>,
    deposits: OrderedMap<Did, Vec<Deposit>>,
    deposited: usize,
    /// The nodes that announced mail for an account that waits for a lookup.
    announced: OrderedMap<Did, OrderedSet<Did>>,
    /// The nodes that have left the ring with mail, and until when each counts as a former holder.
    detached: OrderedMap<Did, u64>,
}

/// A mail that another node asks this one to hold.
#[derive(Debug)]
pub(super) struct Deposit {
    pub(super) payload: Vec<u8>,
    pub(super) by: LogPeer,
    /// The lane whose dispatch slot it holds.
    pub(super) lane: InboundLane,
}

/// Why a deposit is declined before verification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Coded)]
pub(crate) enum Declined {
    /// A holder has too many mail requests waiting for ring lookups.
    #[code("inbox/busy", RefusedByBound)]
    #[remedy(MAY_ARRIVE)]
    Busy,
    /// This node is not in its chain.
    #[code(like = overlane_relay::inbox::InboxRefusal::NotAHolder)]
    NotAHolder,
}

impl Chains {
    fn fresh(&self, owner: &Did, steady_ms: u64) -> Option<&[Did]> {
        let (chain, at_ms) = self.known.get(owner)?;
        (at_ms.saturating_add(CHAIN_FRESH_MS) > steady_ms).then_some(chain)
    }

    /// The detached nodes whose position would put them in this chain. The ring no longer names them.
    fn detached_from(&self, owner: Did, chain: &[Did], steady_ms: u64) -> Vec<Did> {
        let was_holder = |node: Did| {
            chain
                .get(CHAIN - 1)
                .is_none_or(|&last| is_between(owner, node, last))
        };
        let current = self
            .detached
            .iter()
            .filter(|(_, until_ms)| **until_ms > steady_ms);
        current
            .map(|(&node, _)| node)
            .filter(|&node| was_holder(node))
            .collect()
    }

    /// Queues a lookup. Returns `false` if the queue is full.
    fn want(&mut self, owner: Did) -> bool {
        if self.wanted.contains(&owner) {
            return true;
        }
        let room = self.wanted.len() < LOOKUPS_WAITING_MAX;
        if room {
            self.wanted.insert(owner);
            self.waiting.push_back(owner);
        }
        room
    }

    /// Like `want`, with the priority of the user's own sends.
    fn want_first(&mut self, owner: Did) -> bool {
        let wanted = self.want(owner);
        if let Some(place) = self.waiting.iter().position(|it| *it == owner) {
            self.waiting.remove(place);
            self.first.push_back(owner);
        }
        wanted
    }

    /// Takes the next account to look up.
    fn next(&mut self) -> Option<Did> {
        let owner = self
            .first
            .pop_front()
            .or_else(|| self.waiting.pop_front())?;
        self.wanted.remove(&owner);
        Some(owner)
    }

    fn note(&mut self, owner: Did, chain: Vec<Did>, steady_ms: u64) {
        if self.known.len() >= CHAINS_KNOWN_MAX && !self.known.contains_key(&owner) {
            let oldest = self.known.iter().min_by_key(|it| it.1.1).map(|it| *it.0);
            oldest.and_then(|oldest| self.known.remove(&oldest));
        }
        self.known.insert(owner, (chain, steady_ms));
    }
}

impl MailContext<'_> {
    /// Handles a deposit, which is stored if this node is in the chain of `owner`.
    pub(super) fn take_deposit(&mut self, owner: Did, deposit: Deposit) {
        let now = self.now();
        if self.is_leaf() {
            return self.refuse_deposit(&deposit, Declined::NotAHolder.code());
        }
        // The depositor's lookup has named this node. A cached chain without it may predate its join, so only a new
        // lookup can refuse the mail.
        let cached = self.view().chains.fresh(&owner, now.steady_ms);
        let replicas = cached.map(|chain| self.replicas(owner, chain));
        if let Some(replicas) = replicas.filter(|replicas| replicas.contains(&self.did())) {
            return self.pass_deposit(owner, deposit, &replicas);
        }
        let chains = &mut self.state().chains;
        if chains.deposited >= DEPOSITS_WAITING_MAX || !chains.want(owner) {
            return self.refuse_deposit(&deposit, Declined::Busy.code());
        }
        chains.deposited += 1;
        chains.deposits.entry(owner).or_default().push(deposit);
    }

    /// `node` has left the ring and has mail to hand off. Returns whether that was recorded.
    pub(crate) fn note_former_holder(&mut self, node: Did) -> bool {
        let now_ms = self.now().steady_ms;
        let detached = &mut self.state().chains.detached;
        detached.retain(|other, until_ms| *other != node && *until_ms > now_ms);
        detached.len() < DETACHED_MAX
            && detached
                .insert(node, now_ms.saturating_add(DETACHED_MS))
                .is_none()
    }

    /// Announces the mail that is held here again, to holders that now accept it from this node.
    pub(crate) fn hand_off_again(&mut self) {
        self.look_up_held(false);
    }

    /// Another node announced that this one should hold an account's inbox.
    pub(super) fn handle_announced(&mut self, owner: Did, by: Did) {
        let now = self.now();
        let chains = &mut self.state().chains;
        let room = chains.announced.len() < ANNOUNCED_OWNERS_MAX;
        let room = room || chains.announced.contains_key(&owner);
        let is_news =
            chains.fresh(&owner, now.steady_ms).is_none() || chains.detached.contains_key(&by);
        if room && is_news && chains.want(owner) {
            let said = chains.announced.entry(owner).or_default();
            if said.len() < ANNOUNCED_MAX {
                said.insert(by);
            }
        }
    }

    /// Looks up the chains of all inboxes held here again, periodically or because the ring
    /// `changed`.
    pub(super) fn look_up_held(&mut self, changed: bool) {
        if changed {
            self.state().chains.known.clear();
        }
        let owners: Vec<Did> = self.state().holdings.inboxes.keys().copied().collect();
        for owner in owners {
            self.state().chains.known.remove(&owner);
            self.state().chains.want(owner);
        }
    }

    /// Looks up the holders for this node's mail to `destination`. `first` gives it priority.
    /// Returns `false` if the queue is full.
    pub(super) fn look_up(&mut self, destination: Did, first: bool) -> bool {
        let now = self.now();
        let chains = &mut self.state().chains;
        let fresh = chains.fresh(&destination, now.steady_ms);
        match fresh.map(<[Did]>::to_vec) {
            Some(chain) => {
                self.holders_known(destination, Ok(&chain));
                true
            }
            None if first => chains.want_first(destination),
            None => chains.want(destination),
        }
    }

    pub(super) fn forget_chain(&mut self, owner: Did) {
        self.state().chains.known.remove(&owner);
    }

    /// Starts queued lookups, up to the concurrency limit. Returns whether there were any.
    pub(super) fn pump_lookups(&mut self) -> bool {
        let mut any = false;
        while self.state().chains.lookups.len() < LOOKUPS_AT_ONCE {
            let Some(owner) = self.state().chains.next() else {
                break;
            };
            any = true;
            match self.ask_chain(owner) {
                Ok(Some(request)) => drop(self.state().chains.lookups.insert(request, owner)),
                // An isolated node is a ring of one, so it holds every inbox.
                Ok(None) => self.chain_known(owner, Ok(vec![self.did()])),
                Err(error) => self.chain_known(owner, Err(error.code())),
            }
        }
        any
    }

    /// Takes the result of a ring request. Returns whether it was a chain lookup.
    pub(crate) fn chain_answered(
        &mut self,
        request: RequestId,
        result: &Result<RingAnswer, RingError>,
    ) -> bool {
        let Some(owner) = self.state().chains.lookups.remove(&request) else {
            return false;
        };
        let chain = match result {
            Ok(RingAnswer::Chain(chain)) => Ok(chain.clone()),
            Ok(_) => Err("ring/other_answer"),
            Err(error) => Err(error.code()),
        };
        self.chain_known(owner, chain);
        true
    }

    fn chain_known(&mut self, owner: Did, named: Result<Vec<Did>, &'static str>) {
        let now = self.now();
        let chains = &mut self.state().chains;
        let deposits = chains.deposits.remove(&owner).unwrap_or_default();
        let announced = chains.announced.remove(&owner);
        chains.deposited -= deposits.len();
        let chain = named.map(|mut named| {
            // Only the first few count, so those that are announcing mail go first.
            let detached = chains
                .detached_from(owner, &named, now.steady_ms)
                .into_iter();
            let (mut former, silent): (Vec<Did>, Vec<Did>) =
                detached.partition(|node| announced.as_ref().is_some_and(|by| by.contains(node)));
            former.extend(silent);
            former.extend(named.split_off(CHAIN.min(named.len())));
            (named, former)
        });
        match chain {
            Ok((chain, former)) => {
                let mine = chain.contains(&self.did());
                self.state()
                    .chains
                    .note(owner, chain.clone(), now.steady_ms);
                if mine || self.state().holdings.inboxes.contains_key(&owner) {
                    let announced = announced.unwrap_or_default().into_iter();
                    let replicas = self.replicas(owner, &chain);
                    if !replicas.is_empty() && !replicas.contains(&self.did()) {
                        self.queues_mut().report(Input::NotAHolder(owner));
                        if self.view().holdings.inboxes.get(&owner) > Some(&0) {
                            self.notify_new_holders(&replicas);
                        }
                    }
                    let job = Job::Chain {
                        owner,
                        chain: replicas,
                        asked: announced.filter(|by| former.contains(by)).collect(),
                        former,
                    };
                    self.submit_mail_job(job, false);
                }
                let replicas = self.replicas(owner, &chain);
                for deposit in deposits {
                    self.pass_deposit(owner, deposit, &replicas);
                }
                self.holders_known(owner, Ok(&chain));
            }
            Err(code) => {
                for deposit in deposits {
                    self.refuse_deposit(&deposit, code);
                }
                self.holders_known(owner, Err(code));
            }
        }
    }

    /// The nodes that keep an inbox whose mail is here, or is offered. A chain with a vacancy comes from a node that
    /// has not seen this one join. Refusing the mail, or handing it off, would leave too few copies.
    fn replicas(&self, owner: Did, chain: &[Did]) -> Vec<Did> {
        let own = self.did();
        let stays = chain.len() < CHAIN && !chain.contains(&own) && owner != own && !self.is_leaf();
        chain.iter().copied().chain(stays.then_some(own)).collect()
    }

    fn pass_deposit(&mut self, owner: Did, deposit: Deposit, chain: &[Did]) {
        if !chain.contains(&self.did()) {
            return self.refuse_deposit(&deposit, Declined::NotAHolder.code());
        }
        if let Some(failure) = self.state().failure() {
            return self.refuse_deposit(&deposit, failure.code());
        }
        let Deposit { payload, by, lane } = deposit;
        self.state().places.push_back(lane);
        let job = Job::Deposit {
            payload,
            by,
            owner,
            chain: chain.to_vec(),
            signer: self.signer().clone(),
        };
        self.submit_mail_job(job, true);
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::Class;

    use super::super::fixture::{NOW, peer};
    use super::*;
    use crate::Effect;
    use crate::mail::Work;

    fn owner(number: usize) -> Did {
        let mut did = [9; 20];
        did[..8].copy_from_slice(&number.to_be_bytes());
        Did(did)
    }

    fn deposit() -> Deposit {
        let account = Did([5; 20]);
        Deposit {
            payload: Vec::new(),
            by: LogPeer { account, slot: 1 },
            lane: (account, Class::Storage),
        }
    }

    #[test]
    fn law_announcements_cannot_exhaust_lookups() {
        let mut peer = peer();
        for number in 0..2 * ANNOUNCED_OWNERS_MAX {
            peer.mail_service(NOW)
                .handle_announced(owner(number), Did([6; 20]));
        }
        let chains = &peer.services.mail.chains;
        assert_eq!(chains.waiting.len(), ANNOUNCED_OWNERS_MAX);
        assert_eq!(chains.announced.len(), ANNOUNCED_OWNERS_MAX);
        // A second announcer for a waiting account is still recorded.
        peer.mail_service(NOW)
            .handle_announced(owner(0), Did([7; 20]));
        assert_eq!(peer.services.mail.chains.announced[&owner(0)].len(), 2);
        peer.mail_service(NOW)
            .take_deposit(owner(usize::MAX), deposit());
        assert!(
            peer.services
                .mail
                .chains
                .wanted
                .contains(&owner(usize::MAX))
        );
    }

    #[test]
    fn law_a_holder_hands_off_only_to_a_full_chain() {
        for length in 0..=CHAIN {
            let mut peer = peer();
            peer.services.mail.holdings.inboxes.insert(owner(0), 1);
            let named = (1..=length).map(owner).collect();
            peer.mail_service(NOW).chain_known(owner(0), Ok(named));
            let chain = std::iter::from_fn(|| peer.poll_effect()).find_map(|effect| match effect {
                Effect::Keep(Work {
                    job: Job::Chain { chain, .. },
                    ..
                }) => Some(chain),
                _ => None,
            });
            assert_eq!(chain.unwrap().contains(&peer.did), length < CHAIN);
        }
    }

    /// The chain was looked up before the ring had seen this node join.
    #[test]
    fn law_an_outdated_chain_refuses_no_deposit() {
        for length in 1..=CHAIN {
            let mut peer = peer();
            let mut chain = Vec::from_iter((1..=length).map(owner));
            peer.mail_service(NOW)
                .chain_known(owner(0), Ok(chain.clone()));
            peer.mail_service(NOW).take_deposit(owner(0), deposit());
            if length == CHAIN {
                assert!(peer.services.mail.chains.wanted.contains(&owner(0)));
                chain[0] = peer.did;
                peer.mail_service(NOW).chain_known(owner(0), Ok(chain));
            }
            let held = std::iter::from_fn(|| peer.poll_effect()).find_map(|effect| match effect {
                Effect::Keep(Work {
                    job: Job::Deposit { chain, .. },
                    ..
                }) => Some(chain),
                _ => None,
            });
            assert!(held.unwrap().contains(&peer.did), "{length}");
            assert!(peer.services.mail.counters.turned_away.is_empty());
        }
    }

    #[test]
    fn law_user_lookups_come_first() {
        let mut peer = peer();
        for number in 0..4 {
            assert!(peer.mail_service(NOW).look_up(owner(number), false));
        }
        for number in [9, 2, 9, 8] {
            assert!(peer.mail_service(NOW).look_up(owner(number), true));
        }
        // A queued account is not queued twice.
        assert!(peer.mail_service(NOW).look_up(owner(2), false));
        let chains = &mut peer.services.mail.chains;
        let order: Vec<Did> = std::iter::from_fn(|| chains.next()).collect();
        assert_eq!(order, [9, 2, 8, 0, 1, 3].map(owner));
        assert!(chains.wanted.is_empty());
    }

    /// A deposit without a lookup would hold its dispatch slot forever.
    #[test]
    fn law_mail_waits_only_for_a_lookup_that_is_made() {
        let mut peer = peer();
        let filled = (0..).take_while(|&number| peer.services.mail.chains.want(owner(number)));
        assert_eq!(filled.count(), LOOKUPS_WAITING_MAX);
        peer.mail_service(NOW)
            .take_deposit(owner(usize::MAX), deposit());
        let chains = &peer.services.mail.chains;
        assert_eq!((chains.deposited, chains.deposits.len()), (0, 0));
        peer.mail_service(NOW).take_deposit(owner(0), deposit());
        assert_eq!(peer.services.mail.chains.deposited, 1);
    }
}
