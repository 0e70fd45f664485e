//! Checks that git would not stage the home's key.

use std::process::Command;

use overlane_node::home::Home;

use super::{Finding, Step};

/// The exit code of `git check-ignore` for a path that is tracked or not ignored.
const NOT_IGNORED: i32 = 1;

/// A home from before release 0.6.0, or one whose `.gitignore` was reverted or is not writable, does not ignore itself.
pub(super) fn step(home: &Home) -> Option<Step> {
    let dir = home.dir().canonicalize().ok()?;
    dir.ancestors()
        .find(|parent| parent.join(".git").exists())?;
    let key = [home.key_path(), home.delegated_path()]
        .into_iter()
        .find(|path| path.exists())?;
    let mut git = Command::new("git");
    // A repository's monitor is a program of its own choice.
    git.current_dir(&dir)
        .args(["-c", "core.fsmonitor=", "check-ignore"])
        .arg(key.file_name()?);
    (git.output().ok()?.status.code() == Some(NOT_IGNORED)).then(|| {
        let found = format!("git does not ignore {}", key.display());
        Step::good("git", "ask git whether it ignores the key", found).but(
            Finding::Warning,
            "a commit would publish a key that cannot be revoked",
            "add the home's files to `.gitignore`, or move the home out of the repository"
                .to_owned(),
        )
    })
}
