//! Passes a rule from a group's owner and hosts to the nodes that need it.
//!
//! A sender asks for the rank of a recipient's rule first, so a node that is up to date costs two short messages for each
//! link, whatever the size of the group.

use overlane_core::group::{GroupError, GroupId, SignedTagRule};
use overlane_core::identity::{Verified, VerifyContext};
use overlane_core::ordered::OrderedSet;
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_core::{Backoff, Did};
use overlane_logs::LogId;

use super::{TagGroups, entitled, rank};
use crate::standing::Overlay;
use crate::wire::WireMessage;
use crate::{EVERY_MS, GROUPS_MAX, Groups, Now, PAUSE_MS};

/// The backoff between requests to the recipients that have not confirmed a rule.
const REPEAT: Backoff = Backoff::new(PAUSE_MS, 2 * EVERY_MS);

/// The progress of one rule since this node started.
#[derive(Debug, Default)]
pub(super) struct Spread {
    /// Empty unless this node is the group's owner or one of its hosts.
    recipients: OrderedSet<Did>,
    confirmed: OrderedSet<Did>,
    /// The administrators, which need every revision to report what waits.
    administrators: Vec<Did>,
    /// When the others are asked again, on the monotonic clock.
    due_ms: u64,
    repeats: u32,
}

impl Spread {
    /// Starts again for a new rule, except with the recipients for which the previous one suffices.
    pub(super) fn restart(&mut self, is_settled: impl Fn(&Did) -> bool) {
        let administrators = &self.administrators;
        self.confirmed
            .retain(|account| is_settled(account) && !administrators.contains(account));
        self.hurry();
    }

    fn hurry(&mut self) {
        self.due_ms = 0;
        self.repeats = 0;
    }

    fn unconfirmed(&self) -> impl Iterator<Item = Did> {
        self.recipients.difference(&self.confirmed).copied()
    }
}

impl TagGroups {
    pub(crate) fn due_ms(&self) -> Option<u64> {
        let spreads = self.rules.values().map(|known| &known.spread);
        let open = spreads.filter(|spread| spread.confirmed.len() < spread.recipients.len());
        open.map(|spread| spread.due_ms).min()
    }
}

impl Groups {
    pub(super) fn update_recipients(&mut self, log: LogId, team: &dyn Overlay, now: Now) {
        let Some(known) = self.tagged.rules.get_mut(&log) else {
            return;
        };
        let rule = known.signed.subject();
        let administrators = team.administrators();
        let mut recipients = OrderedSet::new();
        // The recipients would refuse the rule of an owner that is no administrator.
        if rule.hosts.contains(&self.did) && administrators.contains(&known.owner()) {
            recipients.extend(entitled(rule, team));
            recipients.extend(rule.hosts.iter().chain(&administrators));
            recipients.retain(|&account| account != self.did && team.has(account));
        }
        let spread = &mut known.spread;
        if recipients.difference(&spread.recipients).next().is_some() {
            spread.hurry();
        }
        spread
            .confirmed
            .retain(|account| recipients.contains(account));
        spread.recipients = recipients;
        spread.administrators = administrators;
        self.offer_rule(log, now);
    }

    /// Asks the recipients of each rule that is due.
    pub(crate) fn offer_rules(&mut self, now: Now) {
        for log in Vec::from_iter(self.tagged.rules.keys().copied()) {
            self.offer_rule(log, now);
        }
    }

    fn offer_rule(&mut self, log: LogId, now: Now) {
        let spread = self
            .tagged
            .rules
            .get_mut(&log)
            .map(|known| &mut known.spread);
        let Some(spread) = spread.filter(|spread| spread.due_ms <= now.steady_ms) else {
            return;
        };
        let pause_ms = REPEAT.next_ms(&mut spread.repeats);
        spread.due_ms = now.steady_ms.saturating_add(pause_ms);
        for recipient in Vec::from_iter(spread.unconfirmed()) {
            self.send(recipient, &WireMessage::AskRule(log));
        }
    }

    /// A link has come up. Its node may have been restored, and others may now be reachable through it.
    pub(crate) fn offer_rules_after_link(&mut self, peer: Did, now: Now) {
        let mut offers = Vec::new();
        for (log, known) in &mut self.tagged.rules {
            let spread = &mut known.spread;
            if spread.recipients.contains(&peer) {
                spread.confirmed.remove(&peer);
                // One request may cross the directory that makes the peer accept the rule.
                spread.due_ms = spread.due_ms.min(now.steady_ms.saturating_add(PAUSE_MS));
                offers.push(*log);
            }
        }
        for log in offers {
            self.send(peer, &WireMessage::AskRule(log));
        }
    }

    pub(crate) fn report_rule(&mut self, to: Did, log: LogId) {
        // An open network has no rules, and its strangers get no send queue.
        let team = self.overlay.as_ref();
        if team.is_some_and(|team| team.has(to) && !team.administrators().is_empty()) {
            let known = self.tagged.rules.get(&log);
            let own_rank = known.map_or(0, |known| rank(known.rule()));
            self.send(to, &WireMessage::HasRule(log, own_rank));
        }
    }

    pub(crate) fn handle_rule_rank(&mut self, from: Did, log: LogId, their_rank: u64) {
        let known = self.tagged.rules.get_mut(&log);
        let Some(known) = known.filter(|known| known.spread.recipients.contains(&from)) else {
            return;
        };
        if their_rank >= rank(known.rule()) {
            known.spread.confirmed.insert(from);
        } else {
            let signed = to_vec(&known.signed);
            self.send(from, &WireMessage::Rule(&signed));
        }
    }

    /// A rule that this node cannot accept yet gets no reply, so its sender repeats it.
    pub(crate) fn handle_rule(
        &mut self,
        from: Did,
        bytes: &[u8],
        now: Now,
    ) -> Result<(), GroupError> {
        let signed: SignedTagRule = from_slice(bytes)?;
        let owner = signed.signer();
        let log = LogId::group(GroupId::of(self.network, owner, &signed.subject().nonce));
        let own_rank = self.tagged.rules.get(&log).map(|known| rank(known.rule()));
        // The cheap checks come before the signature check.
        let team = self.overlay.as_ref();
        if !team.is_some_and(|team| team.administrators().contains(&owner))
            || own_rank.is_none() && self.tagged.rules.len() >= GROUPS_MAX
        {
            return Ok(());
        }
        if own_rank.is_none_or(|own_rank| own_rank < rank(signed.subject())) {
            let context = VerifyContext {
                network: self.network,
                now_ms: signed.life().issued_ms,
            };
            let signed = Verified::verify(signed, &context)?.into_inner();
            self.install_rule(log, signed, now);
        }
        self.report_rule(from, log);
        Ok(())
    }
}
