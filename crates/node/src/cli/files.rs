//! Files named on the command line, where `-` means standard input or output.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::path::Path;

use overlane_core::Fault;
use zeroize::Zeroizing;

use super::explain::CliCode;
use super::output::{Failure, notice};

pub(super) const STANDARD: &str = "-";

pub(super) fn is_standard(path: &Path) -> bool {
    path.as_os_str() == STANDARD
}

pub(super) fn open(path: &Path) -> Result<Box<dyn BufRead + Send>, Failure> {
    if is_standard(path) {
        if io::stdin().is_terminal() {
            let end = if cfg!(windows) { "Ctrl-Z" } else { "Ctrl-D" };
            notice(format_args!(
                "type the text, then press {end} on a new line; Ctrl-C cancels"
            ));
        }
        return Ok(Box::new(BufReader::new(io::stdin())));
    }
    let file = File::open(path).map_err(|cause| unreadable(path, &cause))?;
    Ok(Box::new(BufReader::new(file)))
}

/// Reads `max_bytes` and one more, so that the caller can tell a file that is too long.
pub(super) fn read_limited(path: &Path, max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let mut reader = open(path)?.take((max_bytes as u64).saturating_add(1));
    let read = reader.read_to_end(&mut bytes);
    read.map_err(|cause| unreadable(path, &cause))?;
    Ok(bytes)
}

/// Like [`read_limited`], for text in any supported encoding.
pub(super) fn read_text(path: &Path, max_bytes: usize) -> Result<Zeroizing<String>, Failure> {
    // UTF-16 takes twice the bytes. An even length does not cut a longer input inside a code unit.
    let bytes = Zeroizing::new(read_limited(path, 2 * max_bytes + 3)?);
    let text = overlane_os::text::decode(&bytes).map_err(|cause| {
        unreadable(path, &cause.into())
            .with_remedy("check that it is the right input, and convert it to UTF-8")
    })?;
    Ok(Zeroizing::new(text.into_owned()))
}

/// Writes `bytes` to standard output, or to the file that `create` opens.
pub(super) fn write(
    path: &Path,
    bytes: &[u8],
    create: impl FnOnce(&Path) -> io::Result<File>,
) -> Result<(), Failure> {
    if is_standard(path) {
        let mut out = io::stdout().lock();
        let written = out.write_all(bytes).and_then(|()| out.flush());
        return written.map_err(|cause| Failure::of_output(&cause));
    }
    let written = create(path).and_then(|mut file| file.write_all(bytes));
    written.map_err(|cause| {
        let message = format!("cannot write {}: {cause}", path.display());
        Failure::of(CliCode::Write, message)
    })
}

/// The name of an input in messages.
pub(super) fn input_name(path: &Path) -> String {
    if is_standard(path) {
        return "standard input".to_owned();
    }
    path.display().to_string()
}

fn unreadable(path: &Path, cause: &io::Error) -> Failure {
    let message = format!("cannot read {}: {cause}", input_name(path));
    Failure::new("cli/read", Fault::Usage, message)
}
