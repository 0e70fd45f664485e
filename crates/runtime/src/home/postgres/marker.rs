//! The marker that binds a home to its database and detects a rollback of it.

use std::collections::BTreeMap;

use overlane_core::store::StoreError;
use overlane_home::files;
use overlane_home::internal::MARKER_PREFIX;
use overlane_storage_postgres::Witness;
use serde::{Deserialize, Serialize};

use super::PostgresHome;
use crate::NodeError;
use crate::home::{Home, HomeError};

const VERSION: &str = "1\n";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Marker {
    database: i64,
    recovered_ms: u64,
    commits: BTreeMap<String, u64>,
    /// Whether the home's small files are copies. Until then they are its own, from before its
    /// first start.
    files_are_copies: bool,
}

impl Marker {
    pub(super) fn read(home: &Home) -> Result<Option<Self>, NodeError> {
        if !home.is_in_postgres()? {
            return Ok(None);
        }
        let path = home.marker_path();
        let bytes = std::fs::read(&path).map_err(HomeError::io("read", &path))?;
        let marker = Self::decode(&bytes).ok_or_else(|| StoreError::RolledBack {
            path: "in PostgreSQL".to_owned(),
            cause: format!("its marker {} is corrupt or too new", path.display()),
        })?;
        Ok(Some(marker))
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(MARKER_PREFIX.as_bytes())?;
        serde_json::from_slice(rest.strip_prefix(VERSION.as_bytes())?).ok()
    }

    pub(super) fn witness(&self) -> Witness {
        let mut witness = Witness::default();
        (witness.id, witness.recovered_ms) = (self.database, self.recovered_ms);
        witness.commits = self.commits.clone();
        witness
    }
}

impl PostgresHome {
    pub(super) fn files_are_copies(&self) -> bool {
        let marker = self.0.marker.lock();
        marker.as_ref().is_some_and(|it| it.files_are_copies)
    }

    /// Saves what this process knows of the database, if that has changed.
    pub(super) fn save_marker(&self, files_are_copies: bool) -> Result<(), HomeError> {
        let mut saved = self.0.marker.lock();
        let Some(witness) = self.0.database.witness() else {
            return Ok(());
        };
        let were_copies = saved.as_ref().is_some_and(|it| it.files_are_copies);
        let marker = Marker {
            database: witness.id,
            recovered_ms: witness.recovered_ms,
            commits: witness.commits,
            files_are_copies: files_are_copies || were_copies,
        };
        if saved.as_ref() != Some(&marker) {
            self.0.home.check_held()?;
            let path = self.0.home.marker_path();
            let json = serde_json::to_string(&marker);
            let json = json.map_err(|error| HomeError::io("write", &path)(error.into()))?;
            files::replace(
                &path,
                format!("{MARKER_PREFIX}{VERSION}{json}\n").as_bytes(),
                files::PRIVATE,
            )?;
            *saved = Some(marker);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &str = "overlane postgres marker 1\n\
        {\"database\":7,\"recovered_ms\":8,\"commits\":{\"replay\":9},\"files_are_copies\":true}";

    #[test]
    fn golden_version_1_loads_and_no_embedded_store_accepts_it() {
        let witness = Marker::decode(VERSION_1.as_bytes()).unwrap().witness();
        let found = (witness.id, witness.recovered_ms, witness.commits["replay"]);
        assert_eq!(found, (7, 8, 9));
        assert!(overlane_core::replay::marker::Marker::decode(VERSION_1.as_bytes()).is_err());
    }

    #[test]
    fn a_truncated_or_later_marker_is_refused() {
        for end in 0..VERSION_1.len() {
            assert_eq!(Marker::decode(&VERSION_1.as_bytes()[..end]), None);
        }
        assert_eq!(
            Marker::decode(VERSION_1.replace("1\n", "2\n").as_bytes()),
            None
        );
    }
}
