//! Whether a database is the one that the node last served, with every commit.
//!
//! A [`Witness`](crate::Witness) proves a loss, but a home that is new or was not the last to serve has
//! none that could. So the node records the database's *origin*: the copy, the timeline and the run of
//! the server. While that is unchanged, nothing can have been restored. After a change, only a process
//! that saw the end of the previous run can vouch for the database.

use std::sync::atomic::Ordering;

use overlane_core::store::StoreError;

use crate::database::column;
use crate::{Cause, Database, Holder, Lease, Session};

/// The first version of the schema that records an origin.
const SINCE_VERSION: u32 = 4;

/// Commits once whenever a process starts to serve, so its count tells who served last.
const WRITER: &str = "origin";

/// Did the same before the schema had an origin.
const FORMER_WRITER: &str = "sql-route";

const SET_ORIGIN: &str = "SELECT overlane_node.set_origin($1)";

/// This process has served the database, or has stood by while another did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sighting {
    /// The commits of [`WRITER`] at the time.
    starts: u64,
    is_own: bool,
}

/// This process's observations of the database in service.
#[derive(Debug, Default)]
pub(crate) struct Watched {
    sighting: Option<Sighting>,
    /// When the lease of an earlier release was last seen to expire.
    former_expires_ms: Option<u64>,
}

#[derive(Debug)]
struct Found {
    /// A result of `origin_change`.
    change: String,
    was_replicated: bool,
    starts: u64,
    former_starts: u64,
}

impl Found {
    fn read(session: &mut Session) -> Result<Self, StoreError> {
        let sql = "SELECT overlane_node.origin_change(), (SELECT replicated FROM overlane_node.origin) IS TRUE,
            coalesce((SELECT commits FROM overlane_node.writers WHERE name = $1), 0),
            coalesce((SELECT commits FROM overlane_node.writers WHERE name = $2), 0)";
        let rows = session.query(sql, &[&WRITER, &FORMER_WRITER])?;
        let row = rows.first();
        let row = row.ok_or_else(|| Cause::Failed.error("a query returned no row"))?;
        Ok(Self {
            change: column(row, 0)?,
            was_replicated: column(row, 1)?,
            starts: column::<i64>(row, 2)?.unsigned_abs(),
            former_starts: column::<i64>(row, 3)?.unsigned_abs(),
        })
    }

    /// `seen` gives the commits of a writer that this home knows of. Only the home that made the
    /// last commit knows them all.
    fn doubt(
        &self,
        sighting: Option<Sighting>,
        seen: impl Fn(&str) -> u64,
    ) -> Option<&'static str> {
        let sighting = sighting.filter(|it| it.starts == self.starts);
        match self.change.as_str() {
            "" => None,
            "unknown" if self.starts > 0 => Some("its record of where it was served is missing"),
            "unknown" if sighting.is_some() || seen(FORMER_WRITER) == self.former_starts => None,
            "unknown" => Some("an earlier release served it last, from another home"),
            "restarted" if sighting.is_some() || seen(WRITER) == self.starts => None,
            "restarted" => {
                Some("its server was restarted or restored since another home served it")
            }
            // A standby learns of commits late, and an asynchronous replica lacks just the latest.
            "promoted" if sighting.is_some_and(|it| it.is_own || self.was_replicated) => None,
            "promoted" => Some("its server was promoted, or recovered to a point in time"),
            _ => Some("it is a copy, or was restored from a dump"),
        }
    }
}

/// Notes that a standby sees the database in service at its origin.
pub(crate) fn watch(
    database: &Database,
    session: &mut Session,
    version: u32,
    holder: &Holder,
) -> Result<(), StoreError> {
    let starts = if version >= SINCE_VERSION {
        let found = Found::read(session)?;
        found.change.is_empty().then_some(found.starts)
    } else {
        // The lease in a fresh dump looks held too, but nobody renews it.
        let before = database
            .watched()
            .former_expires_ms
            .replace(holder.expires_ms);
        before.filter(|it| *it < holder.expires_ms).map(|_| 0)
    };
    let sighting = &mut database.watched().sighting;
    if let Some(starts) = starts.filter(|starts| sighting.is_none_or(|it| it.starts != *starts)) {
        let is_own = false;
        *sighting = Some(Sighting { starts, is_own });
    }
    Ok(())
}

impl Lease {
    /// Why the database may lack commits without this process knowing. If there is a reason, fence the
    /// stores as after a restore before you [`vouch`](Self::vouch) for it.
    ///
    /// # Errors
    /// The database fails.
    pub fn doubt(&self) -> Result<Option<&'static str>, StoreError> {
        let found = Found::read(&mut self.own_session(WRITER)?)?;
        let witness = self.database().witness().unwrap_or_default();
        let seen = |writer: &str| witness.commits.get(writer).copied().unwrap_or_default();
        Ok(found.doubt(self.database().watched().sighting, seen))
    }

    /// Records that the database is safe to serve where it is now, and keeps that record up to date
    /// through restarts and failovers that this lease outlasts.
    ///
    /// # Errors
    /// The commit fails.
    pub fn vouch(&self) -> Result<(), StoreError> {
        let mut writer = self.own_writer(WRITER)?;
        writer.write(&[(SET_ORIGIN, &[&self.holder()])])?;
        self.is_vouched().store(true, Ordering::Relaxed);
        let witness = self.database().witness().unwrap_or_default();
        self.database().watched().sighting = witness.commits.get(WRITER).map(|&starts| Sighting {
            starts,
            is_own: true,
        });
        Ok(())
    }

    /// Updates the origin. The caller has compared the server behind `session` with the witness.
    pub(crate) fn follow_server(&self, session: &mut Session) -> Result<(), StoreError> {
        if self.is_vouched().load(Ordering::Relaxed) {
            session.query(SET_ORIGIN, &[&self.holder()])?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn law_only_a_witness_of_a_run_vouches_for_the_next() {
        let sighting = |starts, is_own| Some(Sighting { starts, is_own });
        // A new home, an earlier server, the last server after a restart, a standby, the active node.
        let homes = [
            (None, 0),
            (sighting(4, true), 4),
            (None, 5),
            (sighting(5, false), 4),
            (sighting(5, true), 5),
        ];
        for (change, was_replicated, trusted) in [
            ("", false, [true; 5]),
            ("restarted", false, [false, false, true, true, true]),
            ("promoted", true, [false, false, false, true, true]),
            ("promoted", false, [false, false, false, false, true]),
            ("copied", true, [false; 5]),
        ] {
            let found = Found {
                change: change.to_owned(),
                was_replicated,
                starts: 5,
                former_starts: 5,
            };
            let trusts = homes.map(|(sighting, seen)| found.doubt(sighting, |_| seen).is_none());
            assert_eq!(trusts, trusted, "{found:?}");
        }
    }
}
