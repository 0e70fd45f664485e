//! An administrator's changes to the directory in a life. They concern tills, which are accounts that run no node.

use overlane_core::Did;
use overlane_core::overlay::Invitation;
use overlane_core::ring::Ticket;
use overlane_peer::membership::{Membership, Name};

use crate::clock::DAY_MS;
use crate::node::{NETWORK, seed_of};
use crate::world::World;

/// So few that administrators often give the same one.
const NAMES: [&str; 2] = ["till-a", "till-b"];

impl World<'_> {
    /// Invites, renames, tags or replaces a till, or admits one that calls itself by a till's name. `None` if the
    /// node refuses.
    pub(crate) fn edit_directory(&mut self, node: usize, choice: u64) -> Option<()> {
        let mut team = self.membership(node)?;
        let signer = self.running(node)?.signer.clone();
        let now_ms = self.now_at(node).wall_ms;
        let text = *NAMES.get(choice as usize % NAMES.len())?;
        let name = Name::new(text);
        let ticket = Ticket {
            network: NETWORK,
            did: signer.did(),
            urls: Vec::new(),
        };
        let ticket = Invitation::new(ticket, now_ms + DAY_MS, seed_of(&mut self.rng));
        let newcomer = Did(*seed_of(&mut self.rng).first_chunk()?);
        let tags = [text.to_owned()];
        let kind = choice / NAMES.len() as u64 % 6;
        match (kind, team.account_named(text)) {
            // A name that no administrator has ever given is free for a newcomer to choose.
            (0, _) if team.names().find(text).is_some() => team.invite(&ticket, 1, now_ms).ok()?,
            (1, Some(till)) => team.tag(till, &tags, &signer, now_ms).ok()?,
            (2, Some(till)) => team.untag(till, &tags, &signer, now_ms).ok()?,
            (3, Some(till)) => {
                let retired = Name::new(&format!(
                    "retired-{newcomer:.8}",
                    newcomer = newcomer.to_string()
                ));
                team.rename(till, &retired, &signer, now_ms).ok()?;
            }
            (_, Some(till)) => {
                team.replace(till, &ticket, false, &signer, now_ms).ok()?;
                self.note_choice(text, newcomer)?;
            }
            (_, None) => {
                team.invite(&ticket, 1, now_ms).ok()?;
                team.label_invitation(ticket.id(), Some(name.clone()), Vec::new(), now_ms)
                    .ok()?;
                self.note_choice(text, newcomer)?;
            }
        }
        if team
            .invitations()
            .iter()
            .any(|issued| issued.id() == ticket.id())
        {
            let guest = Membership::invited(None, (NETWORK, newcomer), &ticket, now_ms).ok()?;
            let offer = guest.credential();
            team.accept_offer(newcomer, Some(&offer), Some(&name), &signer, now_ms)
                .ok()?;
            team.revoke_all();
        }
        self.publish(node, team)
    }

    /// Puts a copy of its membership back into the home of a stopped node.
    pub(crate) fn restore_membership(&mut self, node: usize, mut copy: Membership) -> Option<()> {
        copy.close_invitations();
        self.home(node)?.gate.publish(copy);
        Some(())
    }
}
