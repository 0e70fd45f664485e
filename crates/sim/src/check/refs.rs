//! Invariants of references, checked against the applications' requests and responses.
//!
//! **Nothing is served once it was taken back**: a revocation holds across restarts of the owner. **A
//! call is served once**, and again only after a restart. **An answer is its call's**: calls and answers
//! are never mismatched. **Accepted calls run in order.** **No honest node ends an epoch**, unless it releases or
//! evicts the other, or a store has gone back in time.
//!
//! An owner whose store goes back to before a revocation must repeat it once it is linked to a witness.

use std::collections::BTreeSet;

use overlane_peer::refs::CRASHES_MAX;

use super::Map;

/// An object that an application shares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Shared {
    /// The owner.
    pub(crate) node: usize,
    /// Unique within the simulation.
    pub(crate) number: u64,
}

/// The name of a violated invariant, and a description.
type Failure = (&'static str, String);

const SERVED: &str = "nothing is served once it was taken back";
const ONCE: &str = "a call is served once";
const ANSWER: &str = "an answer is its call's";

/// The checker of references.
#[derive(Debug, Default)]
pub(crate) struct ReferenceChecker {
    /// Objects whose revocation was confirmed to their owner.
    revoked: BTreeSet<Shared>,
    /// Objects whose owner has gone back to before their revocation, and has not repeated it yet.
    revived: BTreeSet<Shared>,
    called: Map<u64, Shared>,
    served: BTreeSet<u64>,
    /// The newest served call of each caller to each object.
    newest: Map<(usize, Shared), u64>,
    /// The nodes whose store has gone back in time.
    reverted: BTreeSet<usize>,
    /// Each node with a peer that it has released or evicted.
    released: BTreeSet<(usize, usize)>,
    /// The call that ends its owner's process, and how often it has run.
    pub(crate) fatal: Option<u64>,
    fatal_runs: u64,
    /// Each start of a node, with the number of the newest call at that time.
    starts: Vec<(usize, u64)>,
}

impl ReferenceChecker {
    /// Records a confirmed revocation.
    pub(crate) fn revoked(&mut self, of: Shared) {
        self.revoked.insert(of);
        self.revived.remove(&of);
    }

    pub(crate) fn started(&mut self, node: usize, newest_call: u64) {
        self.starts.push((node, newest_call));
    }

    /// How often a node has started since a call was made.
    pub(crate) fn restarts_since(&self, node: usize, call: u64) -> usize {
        self.starts
            .iter()
            .filter(|(started, newest_call)| *started == node && *newest_call >= call)
            .count()
    }

    /// Counts a run of the fatal call. A store that goes back in time forgets the earlier runs.
    pub(crate) fn ran_fatal(&mut self, owner: usize) -> Result<(), Failure> {
        self.fatal_runs += 1;
        if self.fatal_runs > u64::from(CRASHES_MAX) + 1 && !self.reverted.contains(&owner) {
            return Err((
                "no call runs for ever",
                format!("a call has ended node {owner} {} times", self.fatal_runs),
            ));
        }
        Ok(())
    }

    pub(crate) fn is_revived(&self, of: Shared) -> bool {
        self.revived.contains(&of)
    }

    /// The confirmed revocations of one owner.
    pub(crate) fn revoked_by(&self, node: usize) -> Vec<Shared> {
        self.revoked
            .iter()
            .filter(|of| of.node == node)
            .copied()
            .collect()
    }

    /// An owner's store goes back to when it had made only these revocations.
    pub(crate) fn revert(&mut self, node: usize, revoked: Vec<Shared>) {
        self.reverted.insert(node);
        self.revived.extend(self.revoked_by(node));
        self.revoked.retain(|of| of.node != node);
        revoked.into_iter().for_each(|of| self.revoked(of));
    }

    pub(crate) fn is_revoked(&self, of: Shared) -> bool {
        self.revoked.contains(&of)
    }

    pub(crate) fn released(&mut self, node: usize, peer: usize) {
        self.released.insert((node, peer));
    }

    /// Whether `node` may lose its epoch with `peer` for the cause with this code.
    pub(crate) fn may_end(&self, node: usize, peer: usize, code: &str) -> bool {
        let is_released = match code {
            "refs/ended" => self.released.contains(&(node, peer)),
            "refs/peer_closed" | "refs/other_epoch" => self.released.contains(&(peer, node)),
            _ => false,
        };
        is_released || self.reverted.contains(&node) || self.reverted.contains(&peer)
    }

    /// Checks that a call which is about to be served for the first time follows its caller's earlier ones.
    pub(crate) fn in_order(&mut self, caller: usize, bytes: &[u8]) -> Result<(), Failure> {
        let number = bytes.try_into().map(u64::from_be_bytes).unwrap_or_default();
        let Some(&of) = self
            .called
            .get(&number)
            .filter(|_| !self.served.contains(&number))
        else {
            return Ok(());
        };
        let is_reverted = self.reverted.contains(&caller) || self.reverted.contains(&of.node);
        match self.newest.insert((caller, of), number) {
            Some(newest) if newest > number && !is_reverted => Err((
                "accepted calls run in order",
                format!("call {number} follows call {newest}"),
            )),
            _ => Ok(()),
        }
    }

    /// Records a call to an object.
    pub(crate) fn called(&mut self, number: u64, of: Shared) {
        self.called.insert(number, of);
    }

    /// Checks an object that its owner reattached after a restart. A revoked object must not be `live`.
    pub(crate) fn attached(&self, of: Shared, live: bool) -> Result<(), Failure> {
        match live && self.is_revoked(of) {
            true => Err((SERVED, format!("{of:?} works again after a restart"))),
            false => Ok(()),
        }
    }

    /// Checks a call that was dispatched to the object `of`. `first`: this incarnation has not seen the
    /// call. `again`: the call is flagged as a possible redelivery.
    pub(crate) fn served(
        &mut self,
        of: Option<Shared>,
        bytes: &[u8],
        (first, again): (bool, bool),
    ) -> Result<(), Failure> {
        let number = bytes.try_into().map(u64::from_be_bytes);
        let number = number.map_err(|_| (ANSWER, "a call that nobody made".to_owned()))?;
        let called = self.called.get(&number).copied();
        if called.is_none() || called != of {
            return Err((
                ANSWER,
                format!("call {number} of {called:?} came to {of:?}"),
            ));
        }
        let before = !self.served.insert(number);
        if !first || before && !again {
            return Err((ONCE, format!("call {number} is handed over twice")));
        }
        // A call dispatched before the revocation may be redelivered, so that it gets an answer.
        match of.filter(|of| !before && self.is_revoked(*of)) {
            Some(of) => Err((SERVED, format!("call {number} to {of:?} is handed over"))),
            None => Ok(()),
        }
    }

    /// Checks the data with which a call was answered.
    pub(crate) fn answered(&self, number: u64, of: Shared, bytes: &[u8]) -> Result<(), Failure> {
        let own = bytes == number.to_be_bytes() && self.served.contains(&number);
        match own && self.called.get(&number) == Some(&of) {
            true => Ok(()),
            false => Err((ANSWER, format!("call {number} was answered with {bytes:?}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Shared = Shared { node: 1, number: 7 };
    const OTHER: Shared = Shared { node: 2, number: 8 };

    fn law(judged: Result<(), Failure>) -> Option<&'static str> {
        judged.err().map(|(law, _)| law)
    }

    #[test]
    fn law_reordered_calls_and_unexplained_epoch_ends_are_detected() {
        let mut checker = ReferenceChecker::default();
        (1..=2).for_each(|number| checker.called(number, ONE));
        assert!(checker.in_order(0, &2_u64.to_be_bytes()).is_ok());
        assert!(checker.in_order(0, &1_u64.to_be_bytes()).is_err());
        assert!(!checker.may_end(0, 1, "refs/peer_closed"));
        checker.released(1, 0);
        assert!(checker.may_end(0, 1, "refs/peer_closed") && checker.may_end(1, 0, "refs/ended"));
        assert!(!checker.may_end(0, 1, "refs/limit_exceeded"));
    }

    #[test]
    fn law_late_repeated_or_misrouted_calls_are_detected() {
        let mut watch = ReferenceChecker::default();
        for number in 1..=4_u64 {
            watch.called(number, ONE);
        }
        let bytes = u64::to_be_bytes;
        let served = |watch: &mut ReferenceChecker, of, number: u64, how| {
            law(watch.served(Some(of), &bytes(number), how))
        };
        assert_eq!(served(&mut watch, ONE, 1, (true, false)), None);
        assert_eq!(served(&mut watch, ONE, 1, (true, true)), None, "a restart");
        assert_eq!(served(&mut watch, ONE, 1, (true, false)), Some(ONCE));
        assert_eq!(served(&mut watch, ONE, 1, (false, true)), Some(ONCE));
        assert_eq!(served(&mut watch, OTHER, 2, (true, false)), Some(ANSWER));
        assert_eq!(served(&mut watch, ONE, 9, (true, false)), Some(ANSWER));
        assert_eq!(law(watch.answered(1, ONE, &bytes(1))), None);
        assert_eq!(law(watch.answered(1, ONE, &bytes(2))), Some(ANSWER));
        assert_eq!(
            law(watch.answered(3, ONE, &bytes(3))),
            Some(ANSWER),
            "unserved"
        );
        assert_eq!(law(watch.attached(ONE, true)), None);
        watch.revoked(ONE);
        assert_eq!(law(watch.attached(ONE, false)), None);
        assert_eq!(law(watch.attached(ONE, true)), Some(SERVED));
        assert_eq!(
            served(&mut watch, ONE, 1, (true, true)),
            None,
            "begun before"
        );
        assert_eq!(served(&mut watch, ONE, 4, (true, false)), Some(SERVED));
    }
}
