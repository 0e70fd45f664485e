//! The file in which `group log --cursor-file` keeps its position.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use overlane_core::Fault;

use crate::cli::explain::CliCode;
use crate::cli::files;
use crate::cli::output::Failure;

/// More than the text of any cursor.
const FILE_MAX_BYTES: usize = 32 << 10;

/// `None` if the file is missing or empty. Only the node decodes the text, because it may be of a later release.
pub(super) fn load(path: &Path) -> Result<Option<String>, Failure> {
    let invalid = || {
        let message = format!(
            "{} is not a cursor file: name one that this command wrote, or a new file",
            path.display()
        );
        Failure::new("cli/read", Fault::Usage, message)
    };
    match fs::metadata(path) {
        _ if files::is_standard(path) => Err(invalid()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Ok(metadata) if !metadata.is_file() => Err(invalid()),
        _ => {
            let bytes = files::read_limited(path, 2 * FILE_MAX_BYTES + 1)?;
            match overlane_os::text::decode(&bytes)
                .map_err(|_| invalid())?
                .trim()
            {
                "" => Ok(None),
                // Every version is a short CBOR array in hexadecimal.
                text if text.starts_with(['8', '9'])
                    && text.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
                {
                    Ok(Some(text.to_owned()))
                }
                _ => Err(invalid()),
            }
        }
    }
}

/// Replaces the file atomically.
pub(super) fn save(path: &Path, cursor: &str) -> Result<(), Failure> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".overlane-new");
    let write = || {
        let mut file = File::create(&temporary)?;
        writeln!(file, "{cursor}")?;
        overlane_os::flush_file(&file)?;
        fs::rename(&temporary, path)
    };
    write().map_err(|cause: io::Error| {
        let message = format!("cannot write {}: {cause}", path.display());
        Failure::of(CliCode::Write, message)
    })
}
