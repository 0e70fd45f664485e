//! The files that `send` and `transaction` write: the signed message of `--keep`, and the receipt.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use overlane_core::receipt::{AdmissionReceipt, RECEIPT_MAX_BYTES};
use overlane_core::transaction::Payload;
use overlane_core::wire::bounds::FRAME_MAX_BYTES;
use overlane_core::wire::cbor::from_slice;
use overlane_daemon::api::SendReceipt;

use super::args::ReceiptOptions;
use super::delivery::sync_parent;
use super::explain::CliCode;
use super::output::{Failure, notice};

/// Refuses, before anything is sent, to overwrite a file that is not a signed message.
pub(super) fn check_kept_file(path: &Path) -> Result<(), Failure> {
    let is_signed = |bytes: &[u8]| Payload::from_frame(bytes).is_ok();
    check_replaceable(path, "signed message", FRAME_MAX_BYTES, is_signed)
}

/// Refuses, before anything is sent, to overwrite a file that is not a receipt.
pub(super) fn check_receipt_file(receipt: &ReceiptOptions) -> Result<(), Failure> {
    let Some(path) = receipt.path() else {
        return Ok(());
    };
    let is_receipt = |bytes: &[u8]| from_slice::<AdmissionReceipt>(bytes).is_ok();
    check_replaceable(path, "receipt", RECEIPT_MAX_BYTES, is_receipt)
}

/// Scripts reuse one file name, so a file of the same kind is replaced, with a note.
fn check_replaceable(
    path: &Path,
    kind: &str,
    max_bytes: usize,
    is_kind: impl FnOnce(&[u8]) -> bool,
) -> Result<(), Failure> {
    let Some(found) = fs::metadata(path)
        .ok()
        .filter(|it| it.is_file() && it.len() > 0)
    else {
        return Ok(());
    };
    let name = path.display();
    if found.len() <= max_bytes as u64 && fs::read(path).is_ok_and(|bytes| is_kind(&bytes)) {
        notice(format_args!("note: replacing the earlier {kind} in {name}"));
        return Ok(());
    }
    let message = format!("{name} exists and is not a {kind}; nothing was sent");
    let failure = Failure::of(CliCode::Write, message);
    Err(failure.with_remedy("choose another file name, or delete the file"))
}

/// The file of `--keep`. It is on disk before the message leaves. If signing fails, an existing
/// file stays unchanged.
pub(super) struct Keep<'a> {
    path: &'a Path,
    file: File,
    was_there: bool,
}

impl<'a> Keep<'a> {
    pub(super) fn open(path: &'a Path) -> Result<Self, Failure> {
        let was_there = fs::symlink_metadata(path).is_ok();
        let mut options = File::options();
        let file = options.write(true).create(true).truncate(false).open(path);
        let file = file.map_err(|cause| unwritable(path, &cause))?;
        Ok(Self {
            path,
            file,
            was_there,
        })
    }

    pub(super) fn write(&mut self, receipt: &SendReceipt) -> Result<(), Failure> {
        let bytes = hex::decode(&receipt.signed).map_err(io::Error::other);
        let written = bytes.and_then(|bytes| {
            self.file.set_len(0)?;
            self.file.write_all(&bytes)?;
            overlane_os::flush_file(&self.file)?;
            sync_parent(self.path)
        });
        written.map_err(|cause| unwritable(self.path, &cause))
    }

    /// Removes the file if [`open`](Self::open) created it.
    pub(super) fn forget(self) {
        if !self.was_there {
            // A leftover empty file is harmless.
            let _ = fs::remove_file(self.path);
        }
    }
}

fn unwritable(path: &Path, cause: &io::Error) -> Failure {
    let message = format!("cannot write {}: {cause}; nothing was sent", path.display());
    Failure::of(CliCode::Write, message)
}
