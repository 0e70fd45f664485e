//! Checks that git would not stage the home's key.

use overlane_node::home::Home;

use super::{Severity, Step};
use crate::cli::git::stageable;

/// A home from before release 0.6.0, or one whose `.gitignore` was reverted or is not writable, does not ignore itself.
pub(super) fn step(home: &Home) -> Option<Step> {
    let key = [home.key_path(), home.delegated_path()]
        .into_iter()
        .find(|path| path.exists())?;
    stageable(&key).map(|_| {
        let found = format!("git does not ignore {}", key.display());
        Step::good("git", "ask git whether it ignores the key", found).but(
            Severity::Warning,
            "a commit would publish a key that cannot be revoked",
            "add the home's files to `.gitignore`, or move the home out of the repository"
                .to_owned(),
        )
    })
}
