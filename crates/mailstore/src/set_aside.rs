//! Follows the overlay's removals, and answers administrators about the copies that those set aside.
//!
//! Invariant: a survey deletes only the copies of a removed sender, and only for the owner or an administrator.

use std::collections::BTreeSet;

use overlane_core::{Did, TransactionDigest};
use overlane_policy::membership::Denied;
use overlane_relay::inbox::bounds::LISTING_MAX;
use overlane_relay::inbox::{CopyFrame, CopyTotals, Survey};

use crate::{Fatal, Keeper};

impl Keeper {
    pub(crate) fn handle_removed_members(&mut self, removed: &BTreeSet<Did>, now_ms: u64) -> Fatal {
        for &member in removed {
            self.unregister(member);
        }
        let before = self.inboxes.set_aside()?;
        self.inboxes.set_removed(removed.iter().copied(), now_ms)?;
        for (sender, mails) in self.inboxes.set_aside()? {
            if !before.contains_key(&sender) {
                tracing::warn!(%sender, mails, "a removed member's mail is set aside until it expires");
            }
        }
        // The new counts also make the peer offer released copies to their recipients.
        self.reports_holdings = true;
        Ok(())
    }

    pub(crate) fn handle_survey(&mut self, from: Did, survey: Survey, now_ms: u64) -> Fatal {
        let gate = self.policies.gate();
        // A suspended node may have forgotten a dismissal.
        let is_allowed = from == self.own || (gate.governs(from) && !gate.is_suspended());
        let is_removed = matches!(gate.check(survey.sender), Err(Denied::Removed(_)));
        // The roster may be behind the request, which its sender repeats.
        if !is_allowed || (survey.discards && !is_removed) {
            return Ok(());
        }
        // The store lists only committed mail.
        self.inboxes.flush(now_ms)?;
        let mut totals = CopyTotals::default();
        for owner in self.inboxes.copy_owners() {
            let copies = self.inboxes.copies_from(survey.sender, &owner)?;
            let counted_before = totals.mails;
            for copy in copies.iter().filter(|copy| copy.expires_ms >= now_ms) {
                totals.mails += 1;
                totals.bytes += u64::from(copy.bytes);
                let first_ms = totals.expires_ms.unwrap_or(u64::MAX);
                totals.expires_ms = Some(first_ms.min(copy.expires_ms));
            }
            if totals.mails > counted_before && totals.recipients.len() < LISTING_MAX {
                totals.recipients.push(owner);
            }
            if survey.discards && !copies.is_empty() {
                // A retraction leaves tombstones, so that no other server brings the copies back.
                let digests = copies.iter().map(|copy| TransactionDigest(copy.id.0));
                let mails = Vec::from_iter(digests.map(CopyFrame::short_digest));
                let deleted = self.inboxes.retract(owner, survey.sender, &mails, now_ms)?;
                self.replicate_retraction(owner, &deleted);
                self.reports_holdings = true;
            }
        }
        if survey.discards && totals.mails > 0 {
            tracing::warn!(sender = %survey.sender, by = %from, mails = totals.mails, "a removed member's mail is discarded");
        }
        self.send(from, &CopyFrame::Surveyed(survey, totals));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
    use overlane_logs::testkit::MemoryLogs;
    use overlane_logs::{Peer as LogPeer, SEPARATE_SLOT};
    use overlane_policy::Policies;
    use overlane_policy::membership::Gate;

    use super::*;
    use crate::testkit::{NETWORK, NOW, account, mail, membership, signer};
    use crate::{Job, MailSettings, Told, Work};

    const SENDER: u8 = 1;
    const SERVER: u8 = 2;
    const RECIPIENT: u8 = 3;
    const OTHER: u8 = 4;
    const OWNER: u8 = 9;

    const LIST: CopyFrame = CopyFrame::List {
        servers: Vec::new(),
        after: None,
    };

    /// A server with room for one copy, which it has from `SENDER`.
    struct Server {
        keeper: Keeper,
        gate: Gate,
        now_ms: u64,
    }

    impl Server {
        fn with_removed_sender() -> Self {
            let gate = Gate::default();
            gate.publish(membership(SERVER, &[]));
            let mut server = Self::open(MemoryLogs::default(), gate);
            server.ask(RECIPIENT, &LIST);
            assert!(server.keeps(SENDER));
            assert!(!server.keeps(OTHER));
            server.gate.publish(membership(SERVER, &[SENDER]));
            server
        }

        fn open(store: MemoryLogs, gate: Gate) -> Self {
            let settings = MailSettings {
                copies_max: 1,
                policies: Policies::default().in_overlay(gate.clone()),
                ..MailSettings::default()
            };
            let own = account(SERVER).did();
            Self {
                keeper: Keeper::open(
                    overlane_logs::AnyLogs::new(store),
                    NETWORK,
                    own,
                    settings,
                    NOW.wall_ms,
                )
                .unwrap(),
                gate,
                now_ms: NOW.wall_ms,
            }
        }

        /// Runs a job, and returns the frames about copies for one account.
        fn run(&mut self, job: Job, to: u8) -> Vec<CopyFrame> {
            self.keeper.handle(Work {
                job,
                now_ms: self.now_ms,
                holds_place: false,
            });
            let frames = self
                .keeper
                .flush(self.now_ms)
                .into_iter()
                .filter_map(|told| match told {
                    Told::Say(did, frame) if did == account(to).did() => {
                        CopyFrame::from_bytes(&frame).ok()
                    }
                    _ => None,
                });
            frames.collect()
        }

        fn ask(&mut self, from: u8, frame: &CopyFrame) -> Vec<CopyFrame> {
            let by = LogPeer {
                account: account(from).did(),
                slot: 1,
            };
            let frame = frame.to_bytes();
            self.run(Job::Frame { by, frame }, from)
        }

        fn keeps(&mut self, from: u8) -> bool {
            let job = Job::Deposit {
                payload: mail(from, RECIPIENT).to_frame(|_| false),
                by: LogPeer {
                    account: account(from).did(),
                    slot: SEPARATE_SLOT,
                },
                owner: account(RECIPIENT).did(),
                chain: Vec::new(),
                signer: signer(SERVER),
            };
            matches!(self.run(job, from)[..], [CopyFrame::Kept(_)])
        }

        /// Whether it lists the sender's copy, which must agree with whether it hands that out.
        fn serves(&mut self) -> bool {
            let digest = mail(SENDER, RECIPIENT).digest();
            let [CopyFrame::Listing(listing)] = &self.ask(RECIPIENT, &LIST)[..] else {
                panic!("no listing");
            };
            let is_listed = listing.items.iter().any(|item| item.digest == digest);
            let answer = self.ask(RECIPIENT, &CopyFrame::Get(vec![digest]));
            assert_eq!(matches!(answer[..], [CopyFrame::Mail(..)]), is_listed);
            is_listed
        }

        /// The number of mails in its answer, if it gives one.
        fn survey(&mut self, from: u8, discards: bool) -> Option<u64> {
            let survey = Survey {
                nonce: 1,
                sender: account(SENDER).did(),
                discards,
            };
            match self.ask(from, &CopyFrame::Survey(survey)).pop()? {
                CopyFrame::Surveyed(_, totals) => Some(totals.mails),
                other => panic!("{other:?}"),
            }
        }

        fn readmit(&self) {
            self.gate.publish(membership(SERVER, &[]));
        }
    }

    #[test]
    fn law_a_removed_members_copy_is_withheld_until_its_readmission() {
        let mut server = Server::with_removed_sender();
        assert!(!server.serves());
        assert!(server.keeps(OTHER), "the copy takes none of the room");
        let mut server = Server::open(server.keeper.into_store().into_memory(), server.gate);
        assert!(!server.serves());
        assert_eq!(server.survey(OWNER, false), Some(1));
        server.readmit();
        assert!(server.serves());
        assert_eq!(
            server
                .keeper
                .inboxes()
                .copies_held(&account(RECIPIENT).did())
                .unwrap(),
            2
        );
    }

    #[test]
    fn a_copy_that_is_set_aside_expires() {
        let mut server = Server::with_removed_sender();
        assert_eq!(server.survey(OWNER, false), Some(1));
        server.now_ms += 2 * MAIL_LIFE_DEFAULT_MS;
        server.run(Job::Maintain, OWNER);
        assert_eq!(server.survey(OWNER, false), Some(0));
        assert!(server.keeper.inboxes().set_aside().unwrap().is_empty());
    }

    #[test]
    fn law_only_an_administrator_discards_and_only_a_removed_members_copies() {
        let mut server = Server::with_removed_sender();
        assert_eq!(server.survey(OTHER, false), None);
        assert_eq!(server.survey(OTHER, true), None);
        server.gate.set_suspended(true);
        assert_eq!(server.survey(OWNER, true), None);
        server.gate.set_suspended(false);
        server.readmit();
        assert_eq!(server.survey(OWNER, true), None);
        assert!(server.serves());

        server.gate.publish(membership(SERVER, &[SENDER]));
        assert_eq!(server.survey(OWNER, true), Some(1));
        server.readmit();
        assert!(!server.serves());
        assert!(!server.keeps(SENDER), "a tombstone keeps it out");
    }
}
