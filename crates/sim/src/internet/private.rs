//! A private overlay on the internet, whose servers keep copies of mail under every fault.

use overlane_core::overlay::{OverlayId, Roster, Standing};
use overlane_peer::membership::{Gate, Membership};

use crate::Sim;
use crate::node::NETWORK;
use crate::world::World;

impl Sim<'_> {
    /// Makes the network a private overlay. It needs an earlier call of [`with_internet`](Self::with_internet).
    #[must_use]
    pub fn with_private_overlay(mut self) -> Self {
        let world = &mut self.world;
        if world.sites.is_some()
            && let Some(gates) = world.admit_everyone()
        {
            world.private_gates = gates;
            // Laptops that can link stay in the ring, and so become holders.
            if world.permille(700) {
                world.use_ordinary_routers();
            }
        }
        self
    }
}

impl World<'_> {
    fn admit_everyone(&mut self) -> Option<Vec<Gate>> {
        let (now_ms, mut roster) = (self.true_ms(), Roster::default());
        for node in self.nodes.iter().skip(1) {
            roster.set(
                node.did,
                Standing {
                    since_ms: 1,
                    removed: false,
                },
            );
        }
        let owner = self.nodes.first()?.signer(now_ms, &mut self.rng)?;
        let roster = roster.sign(&owner).ok()?.into_inner();
        let gates = self.nodes.iter().map(|node| {
            let mut membership = Membership::new(
                OverlayId {
                    network: NETWORK,
                    owner: owner.did(),
                },
                node.did,
            );
            membership
                .handle_roster(roster.clone(), &node.signer(now_ms, &mut self.rng)?)
                .ok()?;
            let gate = Gate::default();
            gate.publish(membership);
            Some(gate)
        });
        gates.collect()
    }
}
