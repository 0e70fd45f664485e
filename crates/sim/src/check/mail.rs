//! Invariants **mail is kept** and **mail is let go of when taken**. An honest holder deletes mail only
//! when the recipient's application has taken it or the recipient has rightly rejected it,
//! when it expires or is evicted, when its sender retracts it, or when every honest
//! replica in the holder's view has had it. A server's copy is never evicted. A restart never deletes mail,
//! and all stored mail is
//! eventually taken. Rejected mail leaves every honest holder.
//!
//! The checker inspects stores after each step and each start. One step may span several views of a
//! replica chain, so every view in force since the second-last inspection counts. Nothing is guaranteed
//! for a hostile holder or an entirely hostile chain. Mail can be lost if the clock of its sender or destination was
//! wrong, or to a kill between admission and hand-over. A node with queues must report the loss to a kill.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use overlane_core::identity::CLOCK_SKEW_MS;
use overlane_core::mail::MAIL_LIFE_DEFAULT_MS;
use overlane_core::{Class, Did, StreamKey, TransactionDigest};
use overlane_relay::inbox::bounds::INBOX_MAILS;

use super::Observation;
use super::queues::DOWNTIME_TRUSTED_MS;

/// Violated when mail that holders acknowledged disappears without being taken.
pub(crate) const KEPT: &str = "mail is kept";
/// Violated when a holder deletes mail that its owner has not taken.
pub(crate) const LET_GO: &str = "mail is let go of when taken";

/// A hold time further in the future than this indicates a wrong clock.
const AHEAD_MAX_MS: u64 = 5_000;

/// A mail in a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredMail {
    /// The recipient.
    pub(crate) owner: Did,
    /// The expiry time, on the holder's clock.
    pub(crate) until_ms: u64,
    /// Whether it is a server's copy.
    pub(crate) is_copy: bool,
}

impl StoredMail {
    /// Whether its date has really passed, or is one that no correct clock can have given it.
    fn may_expire(&self, true_ms: u64) -> bool {
        let latest_ms = true_ms + MAIL_LIFE_DEFAULT_MS + CLOCK_SKEW_MS;
        !(true_ms + DOWNTIME_TRUSTED_MS..=latest_ms).contains(&self.until_ms)
    }
}

/// Whether a node has just started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    No,
    /// The previous process ended with no write in flight.
    AfterRest,
    /// The previous process ended with a write in flight, or after a failed write that may have taken
    /// effect.
    AfterWork,
}

/// A snapshot of a node's mail store.
#[derive(Debug)]
pub(crate) struct StoreSnapshot {
    pub(crate) node: Did,
    pub(crate) mails: BTreeMap<TransactionDigest, StoredMail>,
    /// What a correct wall clock shows.
    pub(crate) true_ms: u64,
    pub(crate) start: Start,
}

/// The name of a violated invariant, and a description.
type Failure = (&'static str, String);

/// The result of inspecting a store.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Inspection {
    pub(crate) failures: Vec<Failure>,
    pub(crate) handed_on: u64,
    pub(crate) let_go: u64,
}

/// One node's successive views of an inbox's replica chain, oldest first. Each carries the node's
/// inspection count at the time it was adopted.
#[derive(Debug, Default)]
struct Views(VecDeque<(u64, Vec<Did>)>);

impl Views {
    /// Adds a view, and drops those superseded before the second-last inspection.
    fn set(&mut self, inspections: u64, chain: &[Did]) {
        if self.0.back().is_none_or(|last| last.1 != chain) {
            self.0.push_back((inspections, chain.to_vec()));
        }
        while self
            .0
            .get(1)
            .is_some_and(|next| is_past(next.0, inspections))
        {
            self.0.pop_front();
        }
    }

    /// The views in force since the second-last inspection, newest first.
    fn in_force(&self, inspections: u64) -> impl Iterator<Item = &[Did]> {
        let next = self.0.iter().skip(1);
        let over = next.take_while(|next| is_past(next.0, inspections)).count();
        self.0.iter().skip(over).rev().map(|it| it.1.as_slice())
    }
}

/// Whether an event at inspection count `came` preceded the second-last inspection.
fn is_past(came: u64, inspections: u64) -> bool {
    came.saturating_add(1) < inspections
}

/// The mail checker, with the externally observed state of all mail.
#[derive(Default)]
pub(crate) struct MailChecker {
    /// The true time of the latest inspection.
    true_ms: u64,
    hostile: BTreeSet<Did>,
    stores: BTreeMap<Did, BTreeMap<TransactionDigest, StoredMail>>,
    /// Inbox capacities in mails, for nodes that do not use the default.
    capacities: BTreeMap<Did, u64>,
    /// Every mail that each node has ever stored.
    ever: BTreeSet<(Did, TransactionDigest)>,
    /// Every mail that any node has ever stored.
    ever_stored: BTreeSet<TransactionDigest>,
    /// Mail that some holder deleted through expiry or eviction.
    over: BTreeSet<TransactionDigest>,
    /// Mail that a sender has withdrawn from its own store.
    withdrawn: BTreeSet<(Did, TransactionDigest)>,
    /// Mail that its sender has retracted from the servers, or replaced there.
    retracted: BTreeSet<TransactionDigest>,
    /// Keyed by observing node and inbox owner.
    chains: BTreeMap<(Did, Did), Views>,
    /// The number of inspections of each node's store.
    inspections: BTreeMap<Did, u64>,
    /// Mail that its recipient's application may already have.
    gone: BTreeSet<TransactionDigest>,
    /// Mail that was refused as a duplicate before its admitted live copy was dispatched.
    duplicates: BTreeSet<TransactionDigest>,
    /// Messages whose live copy may have been admitted without reaching the receive queue.
    interrupted: BTreeSet<TransactionDigest>,
    /// Mail that its recipient has rightly reported as lost.
    reported: BTreeSet<TransactionDigest>,
    /// Mail that its recipient has rejected for good. Its holders must delete it.
    rejected: BTreeSet<TransactionDigest>,
    /// Mail that an application deliberately leaves untaken.
    alone: BTreeSet<TransactionDigest>,
    /// Mail whose hold time was in the future when it was first stored.
    ahead: BTreeSet<TransactionDigest>,
    /// Messages that each node's current incarnation received over a direct link and has not dispatched.
    near: BTreeMap<Did, BTreeSet<TransactionDigest>>,
}

impl MailChecker {
    /// Exempts these nodes from the invariants.
    pub(crate) fn hostile(&mut self, hostile: BTreeSet<Did>) {
        self.hostile = hostile;
    }

    pub(crate) fn set_capacity(&mut self, node: Did, mails: u64) {
        self.capacities.insert(node, mails);
    }

    /// Whether a holder with a wrong clock dated this mail ahead.
    pub(crate) fn is_ahead(&self, digest: &TransactionDigest) -> bool {
        self.ahead.contains(digest)
    }

    pub(crate) fn check(&mut self, observation: &Observation<'_>) {
        match *observation {
            Observation::OnTheWire { signed, relay, .. }
                if signed.stream.class == Class::Application =>
            {
                let to = signed.stream.destination;
                if relay.next_hop == to {
                    self.near.entry(to).or_default().insert(signed.digest);
                }
            }
            Observation::Dispatched { signed, .. } if signed.stream.class == Class::Application => {
                self.gone.insert(signed.digest);
                self.duplicates.remove(&signed.digest);
                if let Some(near) = self.near.get_mut(&signed.stream.destination) {
                    near.remove(&signed.digest);
                }
            }
            _ => {}
        }
    }

    /// Records the end of a process. A graceful shutdown dispatches every admitted message. Otherwise,
    /// undispatched messages may have been admitted, and at-most-once delivery allows their loss.
    /// A node with a receive queue knows what it has stored, and must report that loss.
    pub(crate) fn ended(&mut self, node: Did, graceful: bool, has_queue: bool) {
        let near = self.near.remove(&node).unwrap_or_default();
        match (graceful, has_queue) {
            (true, _) => {}
            (false, true) => near.into_iter().for_each(|digest| self.interrupted(digest)),
            (false, false) => self.gone.extend(near),
        }
    }

    /// Records that a live copy may be admitted without reaching the receive queue.
    pub(crate) fn interrupted(&mut self, digest: TransactionDigest) {
        self.interrupted.insert(digest);
    }

    /// Records a recipient's report of a lost mail, and returns whether that report was due.
    pub(crate) fn reported(&mut self, digest: TransactionDigest, is_key_lost: bool) -> bool {
        if is_key_lost {
            self.interrupted(digest);
        }
        let is_due = is_key_lost || self.interrupted.contains(&digest);
        self.reported.extend(is_due.then_some(digest));
        is_due
    }

    /// Records that a recipient has rejected a mail for good.
    pub(crate) fn rejected(&mut self, digest: TransactionDigest) {
        self.rejected.insert(digest);
    }

    /// Checks a holder's report to the sender that a mail was taken.
    ///
    /// # Errors
    /// Its recipient has lost it.
    pub(crate) fn check_taken(&self, by: Did, digest: TransactionDigest) -> Result<(), Failure> {
        let is_lost = self.reported.contains(&digest) && !self.gone.contains(&digest);
        match is_lost && !self.hostile.contains(&by) {
            true => Err((
                LET_GO,
                format!("{by} reported the lost mail {digest} as taken"),
            )),
            false => Ok(()),
        }
    }

    /// Records the start of a process.
    pub(crate) fn started(&mut self, node: Did) {
        self.near.remove(&node);
    }

    /// Records a node's view of an inbox's replica chain.
    pub(crate) fn chain(&mut self, node: Did, owner: Did, chain: &[Did]) {
        let inspections = self.inspections.get(&node).copied().unwrap_or_default();
        let views = self.chains.entry((node, owner)).or_default();
        views.set(inspections, chain);
    }

    /// Records a request to take a mail. The application may have it from now on.
    pub(crate) fn asked(&mut self, digest: TransactionDigest) {
        self.gone.insert(digest);
    }

    /// Records that a sender's outbox withdraws the copies in its own store.
    pub(crate) fn withdrawn(&mut self, sender: Did, mails: &[TransactionDigest]) {
        self.withdrawn
            .extend(mails.iter().map(|&digest| (sender, digest)));
    }

    /// Records that a sender's outbox asks the servers to delete these mails.
    pub(crate) fn retracted(&mut self, mails: impl IntoIterator<Item = TransactionDigest>) {
        self.retracted.extend(mails);
    }

    /// Records that the request to take a mail failed.
    pub(crate) fn not_taken(&mut self, digest: TransactionDigest) {
        self.gone.remove(&digest);
    }

    /// Records that an application leaves a mail untaken.
    pub(crate) fn left_alone(&mut self, digest: TransactionDigest) {
        self.alone.insert(digest);
    }

    /// Checks a holder's receipt.
    ///
    /// # Errors
    /// The holder never stored the mail.
    pub(crate) fn check_receipt(&self, by: Did, digest: TransactionDigest) -> Result<(), Failure> {
        if self.hostile.contains(&by) || self.ever.contains(&(by, digest)) {
            return Ok(());
        }
        Err((
            KEPT,
            format!("{by} gave a receipt for {digest}, which it never stored"),
        ))
    }

    /// Records that a mail can no longer be admitted, and returns whether its application never had it.
    /// The legitimate causes are a wrong clock that made it count as spent, and a live copy, which
    /// must then be dispatched before the run ends.
    ///
    /// # Errors
    /// The cause is different. In particular, live messages must not make mail stale.
    pub(crate) fn lost(
        &mut self,
        (stream, sequence, digest): (StreamKey, u64, TransactionDigest),
        code: &str,
        wrong_clock: bool,
    ) -> Result<bool, Failure> {
        let first = self.gone.insert(digest);
        if first && code == "replay/replay" {
            self.duplicates.insert(digest);
            return Ok(false);
        }
        if !first || wrong_clock && code == "replay/spent_mail" {
            return Ok(first);
        }
        Err((
            KEPT,
            format!("sequence {sequence} of {stream} cannot be admitted any more: {code}"),
        ))
    }

    /// Records mail that a commit has stored. If the next snapshot lacks it, that is checked as a deletion.
    pub(crate) fn deposited(&mut self, node: Did, mails: Vec<(TransactionDigest, StoredMail)>) {
        self.ever
            .extend(mails.iter().map(|&(digest, _)| (node, digest)));
        self.stores.entry(node).or_default().extend(mails);
    }

    /// Compares a store with its previous snapshot, and checks each deletion.
    pub(crate) fn inspect(&mut self, stored: StoreSnapshot) -> Inspection {
        let mut inspection = Inspection::default();
        self.true_ms = stored.true_ms;
        let StoreSnapshot { node, mails, .. } = &stored;
        for (&digest, mail) in mails {
            let held_ms = mail.until_ms.saturating_sub(MAIL_LIFE_DEFAULT_MS);
            // Mail that was withdrawn gets a new date if it is deposited again.
            let first =
                self.ever_stored.insert(digest) || self.withdrawn.contains(&(*node, digest));
            if first && held_ms > stored.true_ms.saturating_add(AHEAD_MAX_MS) {
                self.ahead.insert(digest);
            }
            self.ever.insert((*node, digest));
        }
        let before = self.stores.insert(*node, mails.clone()).unwrap_or_default();
        if self.hostile.contains(node) {
            return inspection;
        }
        let capacity = self.capacities.get(node).copied().unwrap_or(INBOX_MAILS);
        let gone = before.iter().filter(|it| !mails.contains_key(it.0));
        for (&digest, mail) in gone {
            // One commit may both fill an inbox and evict from it.
            let held = |mails: &BTreeMap<TransactionDigest, StoredMail>| {
                mails.values().filter(|it| it.owner == mail.owner).count()
            };
            let full = held(&before).max(held(mails));
            let full = u64::try_from(full).is_ok_and(|mails| mails >= capacity);
            if self.gone.contains(&digest) || self.reported.contains(&digest) {
                inspection.let_go += 1;
            } else if mail.may_expire(stored.true_ms)
                || (full && !mail.is_copy)
                || self.withdrawn.contains(&(*node, digest))
                || self.retracted.contains(&digest)
            {
                self.over.insert(digest);
            } else {
                match self.handed_on(digest, mail, &stored) {
                    Ok(()) => inspection.handed_on += 1,
                    Err(failure) => inspection.failures.push(failure),
                }
            }
        }
        *self.inspections.entry(*node).or_default() += 1;
        inspection
    }

    /// Checks that a deletion was a valid handoff to other holders.
    fn handed_on(
        &self,
        digest: TransactionDigest,
        mail: &StoredMail,
        at: &StoreSnapshot,
    ) -> Result<(), Failure> {
        let (node, owner) = (at.node, mail.owner);
        if at.start == Start::AfterRest {
            let words = format!("{node} started without mail {digest} for {owner}, which it held");
            return Err((KEPT, words));
        }
        let inspections = self.inspections.get(&node).copied().unwrap_or_default();
        let views = self.chains.get(&(node, owner)).into_iter();
        let views = views.flat_map(|it| it.in_force(inspections));
        // The views in which this node is no longer a replica.
        let mut left = views.filter(|chain| !chain.is_empty() && !chain.contains(&node));
        let without = |chain: &[Did]| {
            let mut honest = chain.iter().filter(|it| !self.hostile.contains(it));
            honest
                .find(|it| !self.ever.contains(&(**it, digest)))
                .copied()
        };
        let Some(latest) = left.next() else {
            let words = format!("{node} let go of mail {digest}, which {owner} did not take");
            let law = if at.start == Start::No { LET_GO } else { KEPT };
            return Err((law, words));
        };
        match without(latest) {
            Some(member) if left.all(|earlier| without(earlier).is_some()) => {
                let words = format!(
                    "{node} left the chain of {owner} and let go of mail {digest}, which {member} \
                     never had"
                );
                Err((KEPT, words))
            }
            _ => Ok(()),
        }
    }

    /// Mail that honest nodes hold and that must still be taken or discarded.
    pub(crate) fn owed(&self) -> BTreeSet<TransactionDigest> {
        let honest = self.stores.iter();
        let honest = honest.filter(|it| !self.hostile.contains(it.0));
        let mails = honest.flat_map(|it| it.1);
        let owed = mails.filter(|(digest, mail)| {
            // After a long downtime, holders keep expired mail until they trust their clock.
            let expired = mail.until_ms < self.true_ms;
            let is_settled = [&self.gone, &self.alone, &self.reported]
                .iter()
                .any(|mails| mails.contains(digest));
            let over = expired || (is_settled && !self.rejected.contains(digest));
            !over && !self.ahead.contains(digest) && !self.hostile.contains(&mail.owner)
        });
        owed.map(|it| *it.0).collect()
    }

    /// The final check, after healing.
    ///
    /// # Errors
    /// A mail was never taken, or one that was left untaken has disappeared.
    pub(crate) fn end(&self) -> Result<(), Failure> {
        if let Some(digest) = self.duplicates.first() {
            let words = format!("mail {digest} was refused as a duplicate, but no copy arrived");
            return Err((KEPT, words));
        }
        let owed = self.owed();
        if let Some(first) = owed.first() {
            let count = owed.len();
            let mut holders = self.stores.iter().filter(|it| it.1.contains_key(first));
            let holder = holders
                .next()
                .and_then(|it| Some((it.0, it.1.get(first)?.owner)));
            let whose = holder.map(|(by, owner)| format!(" for {owner}, held by {by}"));
            let whose = whose.unwrap_or_default();
            let words =
                format!("{count} mails are held and never came, one of them {first}{whose}");
            return Err((KEPT, words));
        }
        let held = |digest: &TransactionDigest| {
            let mut stores = self.stores.iter();
            stores.any(|(node, it)| !self.hostile.contains(node) && it.contains_key(digest))
        };
        let ever = |digest: &TransactionDigest| {
            let mut ever = self.ever.iter();
            ever.any(|it| it.1 == *digest && !self.hostile.contains(&it.0))
        };
        let mut left = self.alone.difference(&self.gone);
        let lost = |digest: &TransactionDigest| ever(digest) && !held(digest);
        match left.find(|it| !self.over.contains(*it) && lost(it)) {
            Some(first) => Err((KEPT, format!("{first} was not taken, and nobody holds it"))),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWNER: Did = Did([9; 20]);
    const MAIL: TransactionDigest = TransactionDigest([7; 32]);

    fn did(first: u8) -> Did {
        Did([first; 20])
    }

    /// A snapshot of a node's store, with or without the mail.
    fn stored(node: u8, has: bool) -> StoreSnapshot {
        let until_ms = MAIL_LIFE_DEFAULT_MS;
        let kept = StoredMail {
            owner: OWNER,
            until_ms,
            is_copy: false,
        };
        StoreSnapshot {
            node: did(node),
            mails: has.then_some((MAIL, kept)).into_iter().collect(),
            true_ms: 1,
            start: Start::No,
        }
    }

    fn chain(mails: &mut MailChecker, node: u8, members: &[u8]) {
        let members: Vec<Did> = members.iter().copied().map(did).collect();
        mails.chain(did(node), OWNER, &members);
    }

    /// The nodes in `have` store the mail, and each sees the chain as nodes 1, 2 and 3.
    fn held(have: &[u8]) -> MailChecker {
        let mut mails = MailChecker::default();
        for &node in have {
            chain(&mut mails, node, &[1, 2, 3]);
            assert_eq!(mails.inspect(stored(node, true)), Inspection::default());
        }
        mails
    }

    /// The verdict when node 1 has deleted the mail.
    fn let_go(mails: &mut MailChecker) -> Result<(), &'static str> {
        let inspection = mails.inspect(stored(1, false));
        match inspection.failures.as_slice() {
            [] => {
                assert_eq!((inspection.handed_on, inspection.let_go), (1, 0));
                Ok(())
            }
            [(law, _)] => Err(law),
            more => panic!("{more:?}"),
        }
    }

    #[test]
    fn an_earlier_view_can_justify_a_handoff() {
        let mut mails = held(&[1, 2, 3, 4]);
        chain(&mut mails, 1, &[2, 3, 4]);
        chain(&mut mails, 1, &[1, 2, 3]);
        assert_eq!(let_go(&mut mails), Ok(()));
        // Neither the order of the views nor intermediate views matter.
        let mut mails = held(&[1, 2, 3, 4]);
        chain(&mut mails, 1, &[1, 2, 4]);
        chain(&mut mails, 1, &[2, 3, 4]);
        chain(&mut mails, 1, &[1, 3, 4]);
        chain(&mut mails, 1, &[]);
        assert_eq!(let_go(&mut mails), Ok(()));
    }

    #[test]
    fn views_count_from_the_start_of_a_batch() {
        let mut mails = held(&[1, 2, 3, 4]);
        chain(&mut mails, 1, &[2, 3, 4]);
        for _ in 0..3 {
            assert_eq!(mails.inspect(stored(1, true)), Inspection::default());
        }
        chain(&mut mails, 1, &[1, 2, 3]);
        assert_eq!(mails.inspect(stored(1, true)), Inspection::default());
        assert_eq!(let_go(&mut mails), Ok(()));
        let mut mails = held(&[1, 2, 3, 4]);
        chain(&mut mails, 1, &[2, 3, 4]);
        chain(&mut mails, 1, &[1, 2, 3]);
        for _ in 0..2 {
            assert_eq!(mails.inspect(stored(1, true)), Inspection::default());
        }
        assert_eq!(let_go(&mut mails), Err(LET_GO));
    }

    #[test]
    fn an_earlier_view_needs_all_honest_replicas() {
        let views = |mails: &mut MailChecker| {
            chain(mails, 1, &[2, 3, 4]);
            chain(mails, 1, &[1, 2, 3]);
        };
        let mut mails = held(&[1, 2, 3]);
        views(&mut mails);
        assert_eq!(let_go(&mut mails), Err(KEPT));
        let mut mails = held(&[1, 2, 3]);
        mails.hostile([did(4)].into_iter().collect());
        views(&mut mails);
        assert_eq!(let_go(&mut mails), Ok(()));
        // One valid view suffices, even if another includes a node that never had the mail.
        let mut mails = held(&[1, 2, 3, 4]);
        chain(&mut mails, 1, &[2, 3, 4]);
        chain(&mut mails, 1, &[2, 3, 5]);
        assert_eq!(let_go(&mut mails), Ok(()));
    }

    #[test]
    fn a_holder_in_every_view_deletes_nothing() {
        let mut mails = held(&[1, 2, 3, 4]);
        assert_eq!(let_go(&mut mails), Err(LET_GO));
        let mut mails = held(&[1, 2, 3, 4]);
        chain(&mut mails, 1, &[]);
        chain(&mut mails, 1, &[1, 3, 4]);
        assert_eq!(let_go(&mut mails), Err(LET_GO));
        let mut mails = held(&[1, 2, 3, 4]);
        chain(&mut mails, 1, &[2, 3, 4]);
        let mut stored = stored(1, false);
        stored.start = Start::AfterRest;
        let failures = mails.inspect(stored).failures;
        assert_eq!(failures.first().map(|it| it.0), Some(KEPT));
    }

    #[test]
    fn rejected_mail_must_leave_its_holders_and_is_never_called_taken() {
        let mut mails = held(&[1]);
        mails.interrupted(MAIL);
        mails.rejected(MAIL);
        assert!(mails.reported(MAIL, false));
        assert!(mails.end().is_err() && mails.check_taken(did(1), MAIL).is_err());
        assert_eq!(mails.inspect(stored(1, false)).failures, []);
        assert_eq!(mails.end(), Ok(()));
    }

    #[test]
    fn a_full_inbox_excuses_no_deleted_copy() {
        for is_copy in [false, true] {
            let mut mails = MailChecker::default();
            mails.set_capacity(did(1), 1);
            let mut before = stored(1, true);
            before.mails.get_mut(&MAIL).unwrap().is_copy = is_copy;
            mails.inspect(before);
            assert_eq!(
                mails.inspect(stored(1, false)).failures.len(),
                usize::from(is_copy)
            );
        }
    }

    #[test]
    fn old_views_are_discarded() {
        let mut mails = held(&[1]);
        for round in 0..20 {
            chain(&mut mails, 1, &[2, 3, 10 + round]);
            chain(&mut mails, 1, &[2, 3, 10 + round]);
            assert_eq!(mails.inspect(stored(1, true)), Inspection::default());
        }
        assert_eq!(mails.chains[&(did(1), OWNER)].0.len(), 3);
    }
}
