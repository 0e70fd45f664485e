//! `send`: checks the arguments, reads the body, and chooses how it travels.

use std::path::Path;

use indicatif::ProgressStyle;
use overlane_core::Fault;
use overlane_core::wire::bounds::MESSAGE_MAX_BYTES;
use overlane_daemon::api::operations as op;
use overlane_node::home::Home;

use super::args::Send;
use super::delivery::{notice, send_durably, send_lines, send_live, send_many};
use super::explain::CliCode;
use super::keep::check_receipt_file;
use super::output::{Done, Failure, Output};
use super::{files, shell_word};

/// Runs `send`.
pub(super) fn send(home: &Home, mut send: Send, output: &Output) -> Result<Done, Failure> {
    // Without a recipient, the first argument is the body.
    if send.group.is_some()
        && let Some(text) = send.did.take()
        && (send.text.replace(text).is_some() || send.file.is_some() || send.lines)
    {
        let message =
            "--group takes the place of the recipient, so give no recipient and only one body";
        return Err(Failure::of(CliCode::Usage, message));
    }
    warn_of_text_after_receipt(send.text.as_deref());
    check_file_is_no_folder(send.file.as_deref(), output)?;
    check_receipt_file(&send.receipt)?;
    // A single message in the outbox reports this in its own status.
    if send.lines || send.live {
        warn_of_exclusion(home);
    }
    if output.is_terminal()
        && let Some(text) = &send.text
        && Path::new(text).is_file()
    {
        notice(format_args!(
            "note: this sends only the name; for the file, use --file {}",
            shell_word(text)
        ));
    }
    if output.is_terminal() && (send.all || send.did.is_some()) {
        note_saved_names(home, send.did.as_ref());
    }
    let to = send.did.clone().unwrap_or_default();
    dispatch(home, send, output).map_err(|failure| match failure.code() {
        "overlay/removed" => failure.into_rejection(),
        _ if output.is_terminal() && super::groups::is_group(home, &to) => {
            let post = format!("{} group post {} TEXT", output.overlane, shell_word(&to));
            failure.and(format_args!("to write to the group of that name: {post}"))
        }
        _ => failure,
    })
}

/// Warns if nothing leaves this node, because its private overlay refuses it or its server has another protocol.
pub(super) fn warn_of_exclusion(home: &Home) {
    super::dials::warn_of_other_protocols(home, |_| false);
    // An error is left to the command's own request.
    if let Ok(overlay) = super::request::send(home, op::SHOW_OVERLAY.call().param("brief", true))
        && overlay.excluded
        && let Some(cause) = overlay.refusal
    {
        notice(format_args!(
            "warning: the private overlay refuses this node: {} ({})",
            cause.message, cause.error
        ));
    }
}

/// Says so if the node is offline, and the meaning of `to`, or else of "all", may have changed.
fn note_saved_names(home: &Home, to: Option<&String>) {
    let call = op::AWAIT_READY.call().optional("to", to);
    if super::request::send(home, call).is_ok_and(|report| !report.current) {
        notice(
            "note: no server answers, so this uses the members and names that this node has saved",
        );
    }
}

fn dispatch(home: &Home, send: Send, output: &Output) -> Result<Done, Failure> {
    if send.live {
        return send_live(home, &send, output);
    }
    if send.all || send.tag.is_some() {
        return send_many(home, send, output);
    }
    if send.lines {
        return send_lines(home, &send, output);
    }
    send_durably(home, &send, output)
}

pub(super) fn check_file_is_no_folder(file: Option<&Path>, output: &Output) -> Result<(), Failure> {
    let is_folder = |path: &&Path| !files::is_standard(path) && path.is_dir();
    let Some(folder) = file.filter(is_folder) else {
        return Ok(());
    };
    let folder = folder.to_string_lossy();
    let message = format!("{folder} is a folder, and --file takes one file");
    Err(
        Failure::new("cli/read", Fault::Usage, message).with_remedy(format!(
            "run `{} share {}`, and send the ticket that it prints; with --copy, later edits do not affect it",
            output.overlane,
            shell_word(&folder)
        )),
    )
}

/// `--receipt WORD` is a flag and a body, although the word may have been meant as a file.
///
/// Standard input cannot tell which: inside a `while read` loop, its data belongs to the loop.
pub(super) fn warn_of_text_after_receipt(text: Option<&str>) {
    let mut words = std::env::args_os().skip_while(|word| word != "--receipt");
    let next = words.nth(1).filter(|word| word != files::STANDARD);
    if next.is_some_and(|word| text.is_some_and(|text| word == text)) {
        notice(
            "warning: the word after --receipt is the message, and standard input is not read; put \
             the message first to silence this warning, or save the receipt with --receipt-file FILE",
        );
    }
}

/// The body that the arguments name.
pub(super) fn body(send: &Send) -> Result<Vec<u8>, Failure> {
    body_of(send.text.as_deref(), send.file.as_deref())
}

/// The body from an argument, a file, or else standard input.
pub(super) fn body_of(text: Option<&str>, file: Option<&Path>) -> Result<Vec<u8>, Failure> {
    match (text, file) {
        (Some(text), _) if text != files::STANDARD => Ok(text.into()),
        (_, Some(file)) if !files::is_standard(file) => read(file, MESSAGE_MAX_BYTES),
        _ => read_body(),
    }
}

pub(super) fn bar_style() -> ProgressStyle {
    let style = ProgressStyle::with_template("{bytes} of {total_bytes}, {eta} left {wide_bar}");
    style.unwrap_or_else(|_| ProgressStyle::default_bar())
}

/// Reads the body from standard input. Empty input is refused, because it is probably a mistake.
fn read_body() -> Result<Vec<u8>, Failure> {
    let body = read(files::STANDARD.as_ref(), MESSAGE_MAX_BYTES)?;
    if body.is_empty() {
        let message = "nothing to send: give TEXT, --file or standard input; to send an empty message, use \"\"";
        return Err(Failure::of(CliCode::NoBody, message));
    }
    Ok(body)
}

/// Reads a file of at most `max_bytes`.
pub(super) fn read(path: &Path, max_bytes: usize) -> Result<Vec<u8>, Failure> {
    let bytes = files::read_limited(path, max_bytes)?;
    if bytes.len() > max_bytes {
        let message = format!(
            "{} is larger than the limit of {max_bytes} bytes",
            files::input_name(path)
        );
        return Err(Failure::of(CliCode::TooLarge, message));
    }
    Ok(bytes)
}
