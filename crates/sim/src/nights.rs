//! A private overlay on the internet whose laptops sleep together.
//!
//! Invariant **held mail arrives**: a recipient that reaches a server which was up when its mail was sent gets that mail,
//! in order. The night follows the healing of the other faults. One laptop is switched off and gets mail, then all nodes
//! lose power, and only that laptop and one server return.

use std::collections::BTreeSet;

use overlane_core::TransactionDigest;
use overlane_core::overlay::{OverlayId, Roster, Standing};
use overlane_peer::membership::{Gate, Membership};

use crate::Sim;
use crate::check::Signed;
use crate::lifecycle::LINK_DEAD_WITHIN_MS;
use crate::node::{NETWORK, has_queues};
use crate::world::{CHECK_EVERY_MS, World};

const ARRIVES: &str = "held mail arrives";

/// The time that the senders and the recipient each have.
const TURN_MS: u64 = 60_000;

/// A recipient that has reached no server by then fails the healing.
const NIGHT_MAX_MS: u64 = 10 * TURN_MS;

/// The settings of the scenario.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Nights {
    /// A deliberate defect: only the ring's holders keep mail, as in release 0.7.0.
    pub has_ring_mail_only: bool,
    /// Whether the run ends with an absence that outlasts mail, while the servers reboot and are restored.
    pub has_holiday: bool,
    /// A deliberate defect for the holiday: mail is discarded if the mail before it has expired.
    pub has_chained_expiry: bool,
    /// A deliberate defect for the holiday: a sender takes any receipt for a copy at a server.
    pub has_unchecked_copies: bool,
    /// A deliberate defect for the holiday: a full server evicts a copy for another sender's mail.
    pub has_evicting_servers: bool,
    /// A deliberate defect for the holiday: mail that comes before its predecessor counts as taken.
    pub has_discarded_early_mail: bool,
    /// A deliberate defect for the holiday: a returning sender's messages expire before it has read its inbox.
    pub has_hasty_expiry: bool,
}

impl Nights {
    /// The flags of `overlane sim` that select these settings.
    pub fn flags(self) -> &'static str {
        match (self.has_holiday, self.has_ring_mail_only) {
            (false, true) => " --nights --broken ring-mail-only",
            (false, false) => " --nights",
            (true, true) => " --nights --holiday --broken ring-mail-only",
            _ if self.has_chained_expiry => " --nights --holiday --broken chained-expiry",
            _ if self.has_unchecked_copies => " --nights --holiday --broken unchecked-copies",
            _ if self.has_evicting_servers => " --nights --holiday --broken evicting-servers",
            _ if self.has_discarded_early_mail => {
                " --nights --holiday --broken discarded-early-mail"
            }
            _ if self.has_hasty_expiry => " --nights --holiday --broken hasty-expiry",
            _ => " --nights --holiday",
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    Planned,
    /// The recipient is off, and its links time out.
    Evening,
    Sending,
    /// Only the recipient and its server may run.
    Night,
    #[default]
    Over,
}

#[derive(Debug, Default)]
pub(crate) struct Night {
    pub(crate) settings: Nights,
    /// Each node's membership. Empty without this scenario.
    pub(crate) gates: Vec<Gate>,
    stage: Stage,
    until_ms: u64,
    /// How long the scenario has kept nodes down, which does not count as time to heal.
    pub(crate) lasted_ms: u64,
    recipient: usize,
    server: usize,
    /// The mail that was reported as held and has not arrived.
    due: BTreeSet<TransactionDigest>,
}

impl Night {
    pub(crate) fn keeps_down(&self, node: usize) -> bool {
        match self.stage {
            Stage::Evening | Stage::Sending => node == self.recipient,
            Stage::Night => node != self.recipient && node != self.server,
            Stage::Planned | Stage::Over => false,
        }
    }

    pub(crate) fn note_held(&mut self, digest: Option<TransactionDigest>) {
        self.due
            .extend(digest.filter(|_| self.stage == Stage::Sending));
    }
}

impl Sim<'_> {
    /// Makes the network a private overlay, and ends the run with a night in which its laptops sleep together. It needs
    /// mail, and an earlier call of [`with_internet`](Self::with_internet).
    #[must_use]
    pub fn with_nights(mut self, settings: Nights) -> Self {
        let world = &mut self.world;
        if world.sites.is_some()
            && world.config.has_mail()
            && let Some(gates) = world.admit_everyone()
        {
            world.night = Night {
                settings,
                gates,
                stage: Stage::Planned,
                ..Night::default()
            };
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

    /// Runs before each check of the healing phase.
    pub(crate) fn advance_night(&mut self) -> Option<()> {
        let (recipient, is_due) = (self.night.recipient, self.now_ms >= self.night.until_ms);
        if !matches!(self.night.stage, Stage::Planned | Stage::Over) {
            self.night.lasted_ms = NIGHT_MAX_MS.min(self.night.lasted_ms + CHECK_EVERY_MS);
        }
        match self.night.stage {
            Stage::Planned if self.missing().is_empty() => self.begin_evening()?,
            Stage::Evening if is_due => {
                for _ in 0..3 {
                    let sender =
                        (recipient + 1 + self.any_of(self.nodes.len() - 1)) % self.nodes.len();
                    for _ in 0..self.between(1, 4) {
                        let size_bytes = self.between(16, 20_000);
                        if !self.is_shut_out(sender, recipient) {
                            self.send_one(sender, recipient, size_bytes);
                        }
                    }
                }
                self.set_night_stage(Stage::Sending, TURN_MS);
            }
            Stage::Sending if is_due => {
                self.note_fault("night", || {
                    "all laptops sleep, and the servers lose power".to_owned()
                });
                self.ring_disturbed();
                self.set_night_stage(Stage::Night, TURN_MS);
                (0..self.nodes.len()).for_each(|node| self.cut_power(node));
            }
            Stage::Night if self.night.due.is_empty() => self.set_night_stage(Stage::Over, 0),
            Stage::Night if self.nodes.get(recipient)?.linked().is_empty() => {
                self.set_night_stage(Stage::Night, TURN_MS)
            }
            Stage::Night if is_due => {
                let (mails, server) =
                    (std::mem::take(&mut self.night.due).len(), self.night.server);
                self.record_violation(
                    ARRIVES,
                    format!(
                        "node {recipient} has reached server {server}, but lacks {mails} held mails"
                    ),
                );
            }
            _ => {}
        }
        Some(())
    }

    fn set_night_stage(&mut self, stage: Stage, lasts_ms: u64) {
        (self.night.stage, self.night.until_ms) = (stage, self.now_ms + lasts_ms);
    }

    fn begin_evening(&mut self) -> Option<()> {
        let laptops = Vec::from_iter(
            (0..self.nodes.len()).filter(|&node| !self.is_server(node) && has_queues(node)),
        );
        let recipient = *laptops.get(self.any_of(laptops.len()))?;
        self.night.server = *self.nodes.get(recipient)?.wanted.keys().next()?;
        self.night.recipient = recipient;
        self.set_night_stage(Stage::Evening, LINK_DEAD_WITHIN_MS + 10_000);
        self.cut_power(recipient);
        Some(())
    }

    /// A receive queue has stored a mail.
    pub(crate) fn note_night_arrival(&mut self, signed: Signed) {
        let is_earlier =
            |mail: &Signed| mail.stream == signed.stream && mail.sequence < signed.sequence;
        if self.night.due.remove(&signed.digest)
            && self
                .night
                .due
                .iter()
                .filter_map(|digest| self.mails.get(digest))
                .any(is_earlier)
        {
            self.record_violation(
                ARRIVES,
                format!(
                    "mail {} of {} has overtaken an earlier one",
                    signed.sequence, signed.stream
                ),
            );
        }
    }
}
