//! `receipt verify`, and what `send --receipt` shows.

use std::fs::File;
use std::path::Path;

use overlane_core::receipt::{self, AdmissionReceipt, RECEIPT_MAX_BYTES};
use overlane_core::wire::cbor::{from_slice, to_vec};
use overlane_daemon::api::instant;
use overlane_home::internal::wall_ms;
use serde_json::{Value, json};

use super::explain::CliCode;
use super::files;
use super::output::{Done, Failure, Output, Text};

/// Verifies a saved receipt. It needs no node and no network.
pub(super) fn verify(file: &Path, output: &Output) -> Result<Done, Failure> {
    let bytes = files::read_limited(file, RECEIPT_MAX_BYTES + "\r\n".len())?;
    // An editor or `echo` may have added a line ending.
    let trimmed = [&b"\n"[..], b"\r\n"].map(|ending| bytes.strip_suffix(ending));
    let mut trimmed = trimmed.into_iter().flatten();
    let signed = read(&bytes).or_else(|error| trimmed.find_map(|it| read(it).ok()).ok_or(error))?;
    let verified = receipt::verify(signed, wall_ms())?;
    output.answer(&as_json(&verified), |_| {
        let subject = verified.subject();
        let mut text = Text::new(format_args!("valid receipt: {}", in_words(&verified)));
        text.field("sender", subject.stream.origin)
            .field("digest", subject.digest)
            .detail("stream", subject.stream)
            .detail("sequence", subject.sequence)
            .detail("verdict", subject.entered.word());
        text
    })?;
    Ok(Done::Yes)
}

/// Writes a receipt to a file.
pub(super) fn write(file: &Path, receipt: &AdmissionReceipt) -> Result<(), Failure> {
    files::write(file, &to_vec(receipt), |path| File::create(path))
}

/// Decodes a receipt from the API's hexadecimal form.
pub(super) fn read_hex(text: &str) -> Result<AdmissionReceipt, Failure> {
    read(&hex::decode(text).unwrap_or_default())
}

fn read(bytes: &[u8]) -> Result<AdmissionReceipt, Failure> {
    from_slice(bytes).map_err(|cause| {
        let message = format!("not a valid receipt: {cause}");
        Failure::of(CliCode::ReceiptForm, message)
    })
}

/// The receipt's fields as JSON.
pub(super) fn as_json(receipt: &AdmissionReceipt) -> Value {
    let subject = receipt.subject();
    json!({
        "destination": receipt.signer().to_string(),
        "stream": subject.stream.to_string(),
        "sequence": subject.sequence,
        "digest": subject.digest.to_string(),
        "verdict": subject.entered.word(),
        "durable_ms": subject.durable_ms,
        "signed_ms": receipt.life().issued_ms,
        "delegation": receipt.delegation().digest().to_string(),
    })
}

/// Who stored the message, and when.
pub(super) fn in_words(receipt: &AdmissionReceipt) -> String {
    let stored = instant(receipt.subject().durable_ms);
    format!("{} stored the message on {stored}", receipt.signer())
}
