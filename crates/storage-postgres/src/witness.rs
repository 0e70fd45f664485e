//! A node's record of its database's history, used to detect lost commits.

use std::collections::BTreeMap;

/// A lower bound on the history of a database.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Witness {
    /// Distinguishes the database from others of the same identity.
    pub id: i64,
    /// When it was last recovered, in Unix milliseconds. A recovery fences everything before it.
    pub recovered_ms: u64,
    /// The number of commits of each writer.
    pub commits: BTreeMap<String, u64>,
}

impl Witness {
    /// Describes the history that `found`, a later state of the same database, has lost.
    pub(crate) fn loss(&self, found: &Self) -> Option<String> {
        if found.recovered_ms != self.recovered_ms {
            let is_older = found.recovered_ms < self.recovered_ms;
            return is_older.then(|| "it predates its last recovery".to_owned());
        }
        self.commits.iter().find_map(|(writer, &seen)| {
            let left = found.commits.get(writer).copied().unwrap_or_default();
            (left < seen).then(|| format!("it has {left} of at least {seen} {writer} commits"))
        })
    }

    pub(crate) fn raise(&mut self, writer: &str, commits: u64) {
        match self.commits.get_mut(writer) {
            Some(seen) => *seen = commits.max(*seen),
            None => drop(self.commits.insert(writer.to_owned(), commits)),
        }
    }

    /// Advances the bound from a state that has lost nothing.
    pub(crate) fn observe(&mut self, found: &Self) {
        if (self.id, self.recovered_ms) != (found.id, found.recovered_ms) {
            (self.id, self.recovered_ms) = (found.id, found.recovered_ms);
            self.commits.clear();
        }
        for (writer, commits) in &found.commits {
            // A writer's last commit can be visible without having been replicated or acknowledged.
            // A failover may lose that one.
            self.raise(writer, commits.saturating_sub(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(recovered_ms: u64, commits: u64) -> Witness {
        let commits = [("replay".to_owned(), commits)].into();
        Witness {
            id: 1,
            recovered_ms,
            commits,
        }
    }

    #[test]
    fn law_only_a_recovery_excuses_fewer_commits() {
        let seen = state(5, 10);
        for (found, is_lost) in [
            (state(5, 10), false),
            (state(5, 9), true),
            (state(6, 0), false),
            (state(4, 99), true),
        ] {
            assert_eq!(seen.loss(&found).is_some(), is_lost, "{found:?}");
        }
    }

    #[test]
    fn an_observer_does_not_rely_on_the_last_commit() {
        let mut seen = Witness::default();
        seen.observe(&state(0, 10));
        assert_eq!(seen, state(0, 9));
    }
}
