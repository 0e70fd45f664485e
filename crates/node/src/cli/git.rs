//! Warns when a command has written a secret where git would stage it.

use std::path::{Path, PathBuf};

use overlane_node::home::{Home, Sources};

use super::args::{App, Command, Config, Key, Member};
use super::output::notice;

/// The exit code of `git check-ignore` for a path that is tracked or not ignored.
const NOT_IGNORED: i32 = 1;

/// On Linux, a link to the file that standard output is redirected to.
const STANDARD_OUTPUT: &str = "/proc/self/fd/1";

/// The files to which a command may write a key, a token, a ticket or a password.
pub(super) fn secret_files(command: &Command, home: &Home) -> Vec<PathBuf> {
    match command {
        Command::Key(Key::Export { file, .. })
        | Command::Member(Member::RecoveryKey { file, .. }) => vec![file.clone()],
        Command::Init(_)
        | Command::Start(_)
        | Command::Restore { .. }
        | Command::Key(Key::Import { .. }) => [home.key_path(), home.delegated_path()]
            .into_iter()
            .filter(|key| !key.exists())
            .collect(),
        Command::Config(Config::Set { .. }) => vec![home.config_path()],
        Command::App(App::Add { .. } | App::NewToken { .. })
        | Command::Invite(_)
        | Command::Share(_)
        | Command::Api { .. }
        | Command::Dashboard { .. } => vec![STANDARD_OUTPUT.into()],
        _ => Vec::new(),
    }
}

/// Warns of each of those files that git would stage.
pub(super) fn warn_of_secrets(files: &[PathBuf], home: &Home) {
    let has_secret = |file: &&PathBuf| {
        **file != home.config_path()
            || home
                .settings(&Sources::default())
                .is_ok_and(|settings| settings.has_credential_in(file))
    };
    for file in files
        .iter()
        .filter(has_secret)
        .filter_map(|file| stageable(file))
    {
        notice(format_args!(
            "warning: git would stage the secret in {}; move the file out of the repository, or add it to .gitignore",
            file.display()
        ));
    }
}

/// The real path of `file`, if it is in a repository that does not ignore it.
pub(super) fn stageable(file: &Path) -> Option<PathBuf> {
    let file = file.canonicalize().ok().filter(|file| file.is_file())?;
    let dir = file.parent()?;
    dir.ancestors()
        .find(|parent| parent.join(".git").exists())?;
    let mut git = std::process::Command::new("git");
    // A repository's monitor is a program of its own choice.
    git.current_dir(dir)
        .args(["-c", "core.fsmonitor=", "check-ignore", "--"])
        .arg(file.file_name()?);
    (git.output().ok()?.status.code() == Some(NOT_IGNORED)).then_some(file)
}
