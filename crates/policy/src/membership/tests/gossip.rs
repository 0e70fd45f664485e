//! What roster gossip costs a collector with many leaves, and what it never delays.

use overlane_core::overlay::RosterMessage;

use super::*;

const PERIOD_MS: u64 = 30_000;

fn device(number: usize) -> Did {
    format!("{number:040x}").parse().unwrap()
}

/// One node's gossip, whose neighbours are all leaves.
struct Station {
    party: Party,
    gate: Gate,
    gossip: Gossip,
    linked: Vec<(Did, bool)>,
}

impl Station {
    fn new(party: Party) -> Self {
        let gate = Gate::default();
        gate.publish(party.state.clone());
        Self {
            party,
            gate,
            gossip: Gossip::default(),
            linked: Vec::new(),
        }
    }

    /// An owner with this many members.
    fn collector(members: usize) -> Self {
        let (mut party, mut roster) = (Party::owner(1), Roster::default());
        (0..members).for_each(|it| roster.set(device(it), admitted(1)));
        party.state.adopt(roster.sign(&party.signer).unwrap());
        Self::new(party)
    }

    fn link(&mut self, remote: Did, now_ms: u64) {
        self.linked.push((remote, true));
        self.gossip.link_up(&self.gate, remote, now_ms);
    }

    /// Links members that have the current roster.
    fn link_current(&mut self, members: usize) {
        let digest = self.party.state.digest();
        for remote in (0..members).map(device) {
            self.link(remote, 0);
            self.gossip.handle_digest(&self.gate, remote, digest, 0);
        }
    }

    fn publish(&mut self, now_ms: u64) {
        self.gate.publish(self.party.state.clone());
        self.gossip.handle_change(&self.gate, &self.linked, now_ms);
    }

    fn record(&mut self, account: Did, standing: Standing, now_ms: u64) {
        let Party { state, signer } = &mut self.party;
        state.record(account, standing, signer).unwrap();
        self.publish(now_ms);
    }

    fn drain(&mut self, now_ms: u64) -> Vec<(Did, RosterMessage)> {
        let mut sent = Vec::new();
        while let Some((to, messages)) = self.gossip.poll(&self.gate, now_ms) {
            sent.extend(messages.into_iter().map(|it| (to, it)));
        }
        assert!(self.gossip.due_ms().is_none_or(|it| it > now_ms));
        sent
    }

    /// The recipients of rosters in this period, with the entries of each.
    fn rosters(&mut self, period_ms: std::ops::Range<u64>) -> Vec<(Did, usize)> {
        let sent = period_ms.step_by(100).flat_map(|it| self.drain(it));
        let rosters = sent.filter_map(|(to, message)| match message {
            RosterMessage::Roster(it) => Some((to, it.subject().entries().count())),
            _ => None,
        });
        rosters.collect()
    }
}

/// Exchanges messages until both are silent. Returns the numbers of rosters and digests.
fn exchange(pair: &mut [Station; 2], now_ms: u64) -> (usize, usize) {
    let (mut rosters, mut digests) = (0, 0);
    loop {
        let sent = pair.each_mut().map(|it| (it.party.did(), it.drain(now_ms)));
        if sent.iter().all(|it| it.1.is_empty()) {
            return (rosters, digests);
        }
        for (to, (from, messages)) in pair.iter_mut().rev().zip(sent) {
            for (_, message) in messages {
                match message {
                    RosterMessage::Digest(digest) => {
                        to.gossip.handle_digest(&to.gate, from, digest, now_ms);
                        digests += 1;
                    }
                    RosterMessage::Roster(roster) => {
                        to.gossip.handle_roster(from, &roster);
                        let Party { state, signer } = &mut to.party;
                        state.handle_roster(*roster, signer).unwrap();
                        to.publish(now_ms);
                        rosters += 1;
                    }
                    other => panic!("{other:?}"),
                }
            }
        }
    }
}

fn linked_pair() -> [Station; 2] {
    let mut owner = Station::collector(100).party;
    let member = owner.admit(2);
    let dids = [member.did(), owner.did()];
    let mut pair = [owner, member].map(Station::new);
    for (station, remote) in pair.iter_mut().zip(dids) {
        station.link(remote, 0);
    }
    pair
}

#[test]
fn neighbours_that_agree_exchange_one_digest_and_a_change_is_not_echoed() {
    let mut pair = linked_pair();
    assert_eq!(exchange(&mut pair, 0), (0, 2));
    assert_eq!(exchange(&mut pair, PERIOD_MS), (0, 0));
    pair[0].record(device(100), admitted(2), PERIOD_MS);
    assert_eq!(exchange(&mut pair, PERIOD_MS), (1, 0));
    assert_eq!(exchange(&mut pair, 2 * PERIOD_MS), (0, 2));
    assert_eq!(exchange(&mut pair, 3 * PERIOD_MS), (0, 0));
}

#[test]
fn law_a_lost_roster_is_repaired_in_one_period() {
    let mut pair = linked_pair();
    exchange(&mut pair, 0);
    pair[0].record(device(0), removed(2), 1);
    assert_eq!(pair[0].drain(1).len(), 1);
    exchange(&mut pair, PERIOD_MS);
    assert_eq!(
        pair[1].gate.check(device(0)),
        Err(Denied::Removed(device(0)))
    );
}

#[test]
fn admissions_are_coalesced_and_reach_every_leaf() {
    let (leaves, joins) = (1_000, 20);
    let mut collector = Station::collector(leaves);
    collector.link_current(leaves);
    assert_eq!(collector.rosters(0..1), []);
    let mut sent = Vec::new();
    for join in 0..joins {
        let now_ms = 100 * join as u64;
        collector.record(device(leaves + join), admitted(2), now_ms);
        sent.extend(collector.rosters(now_ms..now_ms + 1));
    }
    sent.extend(collector.rosters(2_000..150_000));
    assert!(sent.len() < leaves + 2 * joins, "{}", sent.len());
    let latest: OrderedMap<_, _> = sent.into_iter().collect();
    assert_eq!(
        Vec::from_iter(latest.into_values()),
        vec![leaves + joins; leaves]
    );
}

#[test]
fn law_only_admissions_wait_in_a_slow_queue() {
    let leaves = 1_000;
    let mut collector = Station::collector(leaves);
    collector.link_current(leaves - 2);
    let [returning, ring] = [1, 2].map(|it| device(leaves - it));
    collector.link(returning, 0);
    collector.linked.push((ring, false));
    collector.record(device(leaves), admitted(2), 0);
    let gate = collector.gate.clone();
    collector.gossip.handle_digest(&gate, returning, [0; 32], 0);
    let prompt: OrderedMap<_, _> = collector.rosters(0..1).into_iter().collect();
    assert!(prompt.len() < 20);
    assert!([returning, ring].iter().all(|it| prompt.contains_key(it)));

    collector.record(device(leaves), removed(3), 100);
    assert_eq!(collector.rosters(100..5_000).len(), leaves);
}
