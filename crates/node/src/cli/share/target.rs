//! Chooses the path of a download.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf, is_separator};

use overlane_node::share::{About, ShareError};

use crate::cli::delivery::{create_durably, spellings};

/// Replaces a name that is not safe to use.
const PLAIN_NAME: &str = "fetched";

/// The path for `--output`, with a name that its disk accepts.
pub(super) fn choose(output: Option<&Path>, about: &About) -> Result<PathBuf, ShareError> {
    let unwritable = |path: &Path, cause: io::Error| ShareError::Unwritable {
        path: path.to_owned(),
        cause: cause.to_string(),
    };
    let directory = match output {
        None => Path::new(""),
        Some(path) if is_directory_for(path, about) => {
            create_durably(path).map_err(|cause| unwritable(path, cause))?;
            path
        }
        Some(path) => {
            return try_name(path)
                .map(|()| path.to_owned())
                .map_err(|cause| unwritable(path, cause));
        }
    };
    let mut paths = spellings(own_name(about), PLAIN_NAME)
        .into_iter()
        .map(|name| directory.join(name));
    // If the disk takes none, the download reports why.
    Ok(paths
        .find(|path| try_name(path).is_ok())
        .unwrap_or_else(|| directory.join(PLAIN_NAME)))
}

/// Whether the download goes inside `path`. A plain name is always that of the download itself, so repeating
/// `-o copy` makes no second copy inside the first. So is a new `DIR/` for a folder.
fn is_directory_for(path: &Path, about: &About) -> bool {
    let text = path.to_string_lossy();
    let looks_like_one =
        !text.is_empty() && matches!(text.rsplit(is_separator).next(), Some("" | "." | ".."));
    looks_like_one && (!about.is_folder() || path.is_dir())
}

/// The owner chooses the name, so only a plain, visible one is used.
fn own_name(about: &About) -> &str {
    let name = about.name.strip_suffix('/').unwrap_or(&about.name);
    let odd = |letter: char| letter == '/' || letter == '\\' || letter.is_control();
    match name.is_empty() || name.starts_with(['.', '-']) || name.contains(odd) {
        true => PLAIN_NAME,
        false => name,
    }
}

/// Fails if the disk refuses the name. A download gets its name last, so it is tried in a temporary directory.
fn try_name(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path).is_err()
        && let Some((parent, name)) = path.parent().zip(path.file_name())
        && let Ok(trial) = tempfile::tempdir_in(parent)
    {
        File::create_new(trial.path().join(name))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn about(name: &str) -> About {
        About {
            name: name.to_owned(),
            size: 0,
            hash: [0; 32],
            is_public: false,
        }
    }

    #[test]
    fn the_owner_chooses_no_path() {
        for name in [
            "", "/", "../", "../x", "/etc/x", "a/b/", ".profile", "-rf", "a\nb",
        ] {
            assert_eq!(own_name(&about(name)), "fetched", "{name:?}");
        }
        assert_eq!(own_name(&about("my photos/")), "my photos");
    }

    #[test]
    fn a_directory_gets_the_download_under_a_name_that_its_disk_accepts() {
        let root = tempfile::tempdir().unwrap();
        let (long, short) = ("n".repeat(300), format!("new/{}", "n".repeat(64)));
        for (output, name, wanted) in [
            ("new/", "site/", "new"),
            ("new/", "a.txt", "new/a.txt"),
            ("new", "a.txt", "new"),
            ("new/", "site/", "new/site"),
            ("new", "site/", "new"),
            (".", "site/", "site"),
            ("b.txt", "a.txt", "b.txt"),
            ("new/", long.as_str(), short.as_str()),
        ] {
            let chosen = choose(Some(&root.path().join(output)), &about(name));
            assert_eq!(chosen.unwrap(), root.path().join(wanted), "{output} {name}");
        }
        assert!(choose(Some(&root.path().join(&long)), &about("a.txt")).is_err());
        assert_eq!(fs::read_dir(root.path().join("new")).unwrap().count(), 0);
    }
}
