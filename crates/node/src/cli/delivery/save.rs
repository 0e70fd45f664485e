//! Saves message bodies durably.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use overlane_core::Fault;
use tempfile::NamedTempFile;

use crate::cli::output::Failure;

/// The directory of `--save`.
pub(in crate::cli) struct SaveDir(PathBuf);

impl SaveDir {
    /// Creates the directory and checks that it is writable.
    pub(in crate::cli) fn open(path: &Path) -> Result<Self, Failure> {
        let dir = Self(path.to_owned());
        let checked = create_durably(path).and_then(|()| dir.temporary());
        checked.map_err(|cause| dir.unwritable(&cause))?;
        Ok(dir)
    }

    pub(in crate::cli) fn contains(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    /// Writes `NAME.body` atomically, and returns its path once it is on disk.
    pub(in crate::cli) fn write(&self, name: &str, body: &[u8]) -> Result<String, Failure> {
        let path = self.path(name);
        let written = self.temporary().and_then(|mut file| {
            file.write_all(body)?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            sync_parent(&path)
        });
        written.map_err(|cause| self.unwritable(&cause))?;
        Ok(path.display().to_string())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.body"))
    }

    fn temporary(&self) -> io::Result<NamedTempFile> {
        // The umask applies, as it does to any new file.
        tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o666))
            .tempfile_in(&self.0)
    }

    fn unwritable(&self, cause: &io::Error) -> Failure {
        let message = format!(
            "cannot save in {}: {cause}; unsaved messages stay in the queue",
            self.0.display()
        );
        Failure::new("cli/write", Fault::Usage, message)
    }
}

fn create_durably(dir: &Path) -> io::Result<()> {
    let dir = std::path::absolute(dir)?;
    let missing: Vec<_> = dir.ancestors().take_while(|it| !it.exists()).collect();
    if missing.is_empty() && !dir.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    fs::create_dir_all(&dir)?;
    missing.into_iter().try_for_each(sync_parent)
}

/// Makes the directory entry of a file durable.
pub(in crate::cli) fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}
