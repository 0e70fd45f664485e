//! The use of a name waits for readiness, and briefly for the name of a newcomer.

use overlane_core::overlay::RosterMessage;
use overlane_host::lifecycle::{ANSWER_MS, Dial, NAME_WAIT_MS, NameWait};
use overlane_peer::membership::{Gate, Membership, Name, NameGossip};

use super::{LAPTOP, SERVER, dialling, enforce, follow, found};
use crate::mesh::Mesh;

const NEWCOMER: usize = 2;

/// A laptop that is dialling. It knows the server's name, and that the newcomer has just been admitted.
struct Team {
    mesh: Mesh,
    owner: Membership,
    gate: Gate,
}

impl Team {
    fn new() -> Self {
        let mut mesh = dialling(3);
        let owner = found(&mesh, SERVER);
        let member = follow(&mesh, LAPTOP, &owner);
        let gate = enforce(&mut mesh, LAPTOP, member);
        let mut team = Self { mesh, owner, gate };
        team.publish(SERVER, "hub");
        team
    }

    /// Like [`new`](Self::new), but ready, and not offline.
    fn ready() -> Self {
        let mut team = Self::new();
        team.mesh.report_dial(LAPTOP, Dial::Removed);
        team
    }

    /// The owner publishes a name, which reaches the laptop at once.
    fn publish(&mut self, index: usize, name: &str) {
        let nodes = &self.mesh.nodes;
        let owner = &mut self.owner;
        owner
            .rename(
                nodes[index].did,
                &Name::new(name),
                &nodes[SERVER].signer,
                self.mesh.now_ms,
            )
            .unwrap();
        let mut member = Membership::clone(&self.gate.current().unwrap());
        let mut gossip = NameGossip::default();
        gossip.link_up(owner, member.account(), 0);
        while let Some(now_ms) = gossip.due_ms()
            && let Some((to, message)) = gossip.poll(owner, now_ms)
        {
            match message {
                RosterMessage::Names(page) => member.handle_names(*page),
                RosterMessage::NameOffer(offer) => {
                    if let RosterMessage::NameRequest(request) = NameGossip::answer(&member, offer)
                    {
                        gossip.handle_request(owner, to, &request, now_ms);
                    }
                }
                other => panic!("{other:?}"),
            }
        }
        assert!(member.names().find(name).is_some());
        self.gate.publish(member);
    }

    /// How long the use of a name waits. A send that skips the line must not have to wait.
    fn time(&mut self, name: &str, has_other_meaning: bool) -> u64 {
        let mut wait = NameWait::new(name.to_owned(), has_other_meaning);
        let membership = self.gate.current().unwrap();
        let readiness = self.mesh.host(LAPTOP).readiness();
        let is_needed = wait.is_needed(&membership, readiness, self.mesh.now_ms);
        assert!(!is_needed || NameWait::may_be_needed(&membership, readiness, self.mesh.now_ms));
        let ((), waited_ms) = self.mesh.time(|mesh| mesh.poll_wait(LAPTOP, &mut wait));
        assert_eq!(is_needed, waited_ms > 0);
        waited_ms
    }
}

#[test]
fn law_a_name_waits_for_readiness_and_no_longer_while_offline() {
    for name in ["hub", "ann"] {
        let mut team = Team::new();
        assert_eq!(team.time(name, false), ANSWER_MS);
        assert_eq!(team.time(name, false), 0);
    }
}

#[test]
fn law_only_an_unknown_name_waits_and_only_just_after_an_admission() {
    let mut team = Team::ready();
    assert_eq!(team.time("hub", false), 0);
    assert_eq!(team.time("ann", true), 0);
    assert_eq!(team.time("ann", false), NAME_WAIT_MS);
    team.mesh.run_for(2 * NAME_WAIT_MS);
    assert_eq!(team.time("ann", false), 0);
}

#[test]
fn law_the_wait_for_a_name_ends_when_it_arrives() {
    let mut team = Team::ready();
    let mut wait = NameWait::new("ann".to_owned(), false);
    assert_eq!(team.mesh.poll_wait(LAPTOP, &mut wait), None);
    team.publish(NEWCOMER, "ann");
    assert_eq!(team.mesh.poll_wait(LAPTOP, &mut wait), Some(()));
}
