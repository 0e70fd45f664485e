//! `transaction`: signs one transaction and sends it once, without the outbox.

use std::path::Path;
use std::time::Duration;

use indicatif::ProgressBar;
use overlane_core::Fault;
use overlane_core::mail::MAIL_DATA_MAX_BYTES;
use overlane_core::seal::SEALED_OVERHEAD_BYTES;
use overlane_core::wire::bounds::{DATA_MAX_BYTES, FRAME_MAX_BYTES, NAMESPACE_MAX_BYTES};
use overlane_daemon::api::{
    ArrivedReport, Call, ClassName, Client, ClientError, DestinationRequest, OfferAgainRequest,
    PeersReport, PingReport, SendOutcome, SendReceipt, SendRequest, UploadLine, UploadRequest,
    counted, instant, operations as op,
};
use overlane_node::home::Home;
use serde::Serialize;
use serde_json::Value;

use super::args::Transaction;
use super::explain::CliCode;
use super::keep::{Keep, check_kept_file, check_receipt_file};
use super::output::{Done, Failure, Output, Text, notice, size};
use super::send::{
    bar_style, body_of, check_file_is_no_folder, read, warn_of_exclusion,
    warn_of_text_after_receipt,
};
use super::waits::Waits;
use super::{ask, receipts, shell_word};

#[derive(Serialize)]
struct Sent {
    stream: String,
    sequence: u64,
    digest: String,
    kept: Option<String>,
    disturbed: bool,
    arrived: Option<ArrivedReport>,
    outcome: Option<SendOutcome>,
    /// The destination's receipt, if one was requested and arrived.
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt_file: Option<String>,
}

/// The most that message framing and sealing add to a body.
const BODY_HEAD_MAX_BYTES: usize = NAMESPACE_MAX_BYTES + 16 + SEALED_OVERHEAD_BYTES;

/// How long the recipient of a held transaction has to show that it is online.
const PING_WAIT: Duration = Duration::from_secs(1);

/// Runs `transaction`.
pub(super) fn transaction(
    home: &Home,
    send: &Transaction,
    output: &Output,
) -> Result<Done, Failure> {
    warn_of_text_after_receipt(send.text.as_deref());
    check_file_is_no_folder(send.file.as_deref(), output)?;
    warn_of_plaintext(send);
    send.keep.as_deref().map(check_kept_file).transpose()?;
    check_receipt_file(&send.receipt)?;
    warn_of_exclusion(home);
    let receipt = match &send.signed {
        Some(file) => offer_again(home, file, send),
        None => sign(home, send, output),
    };
    let receipt = receipt.map_err(|failure| match failure.code() {
        "api/broken" | "node/closed" | "cli/upload_ended" => unconfirmed(failure, send),
        "send/unreachable" => not_retried(failure),
        "overlay/removed" => failure.into_rejection(),
        _ => failure,
    })?;
    let signed = receipt
        .receipt
        .as_deref()
        .map(receipts::read_hex)
        .transpose()?;
    let file = send.receipt.path();
    if let (Some(signed), Some(file)) = (&signed, file) {
        receipts::write(file, signed)
            .map_err(|failure| failure.and("the message was delivered"))?;
    }
    let missing = send.receipt.is_wanted() && signed.is_none();
    let sent = Sent {
        receipt_file: signed
            .as_ref()
            .and(file)
            .map(|file| file.display().to_string()),
        receipt: signed.as_ref().map(receipts::as_json),
        stream: receipt.stream,
        sequence: receipt.sequence,
        digest: receipt.digest,
        kept: send.keep.as_ref().map(|path| path.display().to_string()),
        disturbed: receipt.disturbed,
        arrived: receipt.arrived,
        outcome: receipt.outcome,
    };
    if let Some(ArrivedReport::Refused(refusal)) = &sent.arrived {
        let failure =
            Failure::of_refusal(refusal).and(format_args!("its digest is {}", sent.digest));
        return Err(unconfirmed(failure, send).with("digest", sent.digest));
    }
    if let Some(failure) = undelivered(&sent) {
        return Err(failure);
    }
    output.answer(&sent, |sent| {
        let mut text = match (&signed, &sent.arrived) {
            (Some(_), _) => Text::new("delivered"),
            (None, Some(arrived)) => arrived_in_words(arrived, || why_held(home, send)),
            (None, None) => Text::new(unconfirmed_in_words(sent)),
        };
        if let Some(receipt) = &signed {
            text.field("receipt", receipts::in_words(receipt));
        }
        if missing {
            text.field("receipt", format_args!("none came within {:?}", send.wait));
        }
        if let Some(file) = &sent.receipt_file {
            text.field("saved", format_args!("the receipt in {file}"));
        }
        if let Some(file) = &sent.kept {
            text.field("saved", format_args!("the signed message in {file}"));
        }
        text.detail("digest", &sent.digest)
            .detail("stream", &sent.stream)
            .detail("sequence", sent.sequence);
        text
    })?;
    Ok(if missing { Done::No } else { Done::Yes })
}

/// The failure of a transaction that may have left this node.
fn unconfirmed(failure: Failure, send: &Transaction) -> Failure {
    if failure.code() == overlane_node::delivery::REFUSED {
        return failure;
    }
    let failure = failure.and("the message may still arrive, so a new send could duplicate it");
    match send.keep.as_ref().or(send.signed.as_ref()) {
        Some(file) => failure.and(format_args!(
            "`transaction --signed {}` is safe",
            file.display()
        )),
        None => failure,
    }
}

/// Warns that these classes are unencrypted, which is obvious only with `--plain`.
fn warn_of_plaintext(send: &Transaction) {
    if let Some(class) = send
        .class
        .filter(|it| *it != ClassName::Application && !send.plain)
    {
        notice(format_args!(
            "warning: --class {class} sends plaintext, which every node on the route can read; omit \
             --class to encrypt, or add --plain to silence this warning"
        ));
    }
}

/// Whether the recipient is online. A transaction is also held after a refusal, as by a full queue.
fn answers_ping(home: &Home, send: &Transaction) -> bool {
    let Some(destination) = send.did.clone() else {
        return false;
    };
    let (client, request) = (Client::of(home), DestinationRequest { destination });
    let pong = ask(async {
        Ok(tokio::time::timeout(PING_WAIT, client.send(op::PING.with(&request))).await)
    });
    matches!(pong, Ok(Ok(Ok(PingReport { .. }))))
}

/// What is known of a recipient whose message is held. Silence means that it is offline only if this node has routes.
fn why_held(home: &Home, send: &Transaction) -> &'static str {
    if answers_ping(home, send) {
        return "is online but has not taken it";
    }
    let has_routes = |report: PeersReport| match report.role.leaf.or(report.role.detached) {
        Some(leaf) => leaf.gateway.is_some(),
        None => report.role.unlinkable.is_empty(),
    };
    let client = Client::of(home);
    match ask(async { Ok(client.send(op::PEERS).await.is_ok_and(has_routes)) }) {
        Ok(true) => "is offline",
        _ => "has no route from this node",
    }
}

/// Describes where the message is now.
fn arrived_in_words(arrived: &ArrivedReport, why_held: impl Fn() -> &'static str) -> Text {
    match arrived {
        ArrivedReport::Delivered => Text::new("delivered"),
        ArrivedReport::Held { by } => {
            let cause = why_held();
            let risk = match by.iter().all(|hold| hold.here) {
                true => " and only this node has a copy; keep it running",
                false => "",
            };
            let mut text = Text::new(format_args!("held: the recipient {cause}{risk}"));
            for hold in by {
                let holder = if hold.here { "this node" } else { &hold.did };
                text.line(format_args!(
                    "  by {holder} until {}",
                    instant(hold.until_ms)
                ));
            }
            text
        }
        ArrivedReport::Refused(refusal) => Text::new(format_args!("refused: {}", refusal.message)),
    }
}

/// Whether to have the message held as mail if its destination is offline. Only small, sealed
/// application messages can be.
fn hold(send: &Transaction, bytes: usize) -> bool {
    let fits = bytes + BODY_HEAD_MAX_BYTES <= MAIL_DATA_MAX_BYTES;
    let sealed = !send.plain && matches!(send.class.unwrap_or_default(), ClassName::Application);
    sealed && fits && !send.no_hold
}

/// The result of a message whose recipient has not confirmed it.
fn unconfirmed_in_words(sent: &Sent) -> String {
    match &sent.outcome {
        Some(SendOutcome::PassedOn { hops }) => format!(
            "sent; the recipient is online, {} away, but delivery is not confirmed",
            counted(hops, "hop")
        ),
        Some(SendOutcome::Unanswered) => {
            "sent, but the recipient does not answer; the message may be lost".to_owned()
        }
        _ if sent.disturbed => {
            "sent, but the link is unresponsive; the message may be lost".to_owned()
        }
        _ => "sent; delivery is not confirmed (--receipt waits for confirmation)".to_owned(),
    }
}

fn not_retried(failure: Failure) -> Failure {
    failure.and(format_args!(
        "a single transaction is not retried, and only encrypted ones up to {} are held as mail",
        size(MAIL_DATA_MAX_BYTES as u64)
    ))
}

/// The failure of a message that a forwarding node could not deliver.
fn undelivered(sent: &Sent) -> Option<Failure> {
    let Some(SendOutcome::Unreachable { error, reporter }) = &sent.outcome else {
        return None;
    };
    let failure = Failure::new(
        error,
        Fault::Unreachable,
        format!("not delivered: the recipient is unreachable (the route ends at {reporter})"),
    );
    let failure = not_retried(failure).with("digest", sent.digest.as_str());
    Some(match &sent.kept {
        Some(kept) => failure.and(format_args!(
            "to retry: transaction --signed {}",
            shell_word(kept)
        )),
        None => failure,
    })
}

fn sign(home: &Home, send: &Transaction, output: &Output) -> Result<SendReceipt, Failure> {
    let body = body_of(send.text.as_deref(), send.file.as_deref())?;
    // The framing counts towards the limit of one frame.
    if body.len() + BODY_HEAD_MAX_BYTES > DATA_MAX_BYTES {
        return upload(home, send, &body, output);
    }
    let holds = hold(send, body.len());
    let asked = SendRequest {
        destination: send.did.clone().unwrap_or_default(),
        namespace: send.namespace.clone(),
        class: send.class.unwrap_or_default(),
        body: hex::encode(body),
        plain: send.plain,
        hold: holds,
        wait_ms: wait_ms(send),
        receipt_ms: receipt_ms(send),
    };
    let answered = || format!("{} confirms delivery", asked.destination);
    let awaited = holds.then(answered);
    let Some(path) = &send.keep else {
        return call(
            home,
            op::SEND_TRANSACTION.with(&asked),
            Waits::of(send.wait, awaited),
        );
    };
    let mut keep = Keep::open(path)?;
    let signed = call(home, op::SIGN.with(&asked), Waits::of(send.wait, None));
    let kept = signed.and_then(|signed| keep.write(&signed).map(|()| signed));
    let offer = OfferAgainRequest {
        signed: kept.inspect_err(|_| keep.forget())?.signed,
        wait_ms: 0,
        receipt_ms: asked.receipt_ms,
    };
    call(
        home,
        op::OFFER_AGAIN.with(&offer).param("hold", holds),
        Waits::of(send.wait, awaited),
    )
}

/// Sends a body that travels in chunks, with a bar on a terminal.
fn upload(
    home: &Home,
    send: &Transaction,
    body: &[u8],
    output: &Output,
) -> Result<SendReceipt, Failure> {
    if send.keep.is_some() {
        let message = format!(
            "--keep works only for bodies of up to {} bytes",
            DATA_MAX_BYTES - BODY_HEAD_MAX_BYTES
        );
        return Err(Failure::of(CliCode::KeepTooLarge, message));
    }
    let asked = UploadRequest {
        destination: send.did.clone().unwrap_or_default(),
        namespace: send.namespace.clone(),
        class: send.class.unwrap_or_default(),
        plain: send.plain,
        wait_ms: wait_ms(send),
        receipt_ms: receipt_ms(send),
    };
    let client = Client::of(home);
    let bar = match output.json {
        true => ProgressBar::hidden(),
        false => ProgressBar::new(body.len() as u64).with_style(bar_style()),
    };
    let sent = ask(Waits::of(send.wait, None).said(&client, async {
        let failed = |error: ClientError| Failure::of_daemon(&error);
        let mut steps = client.upload(&asked, body).await.map_err(failed)?;
        loop {
            match steps.next::<UploadLine>().await.map_err(failed)? {
                Some(UploadLine::Progress {
                    placed_bytes,
                    total_bytes,
                }) => {
                    bar.set_length(total_bytes);
                    bar.set_position(placed_bytes);
                }
                Some(UploadLine::Sent(receipt)) => return Ok(receipt),
                Some(UploadLine::Refused(refusal)) => {
                    return Err(Failure::of_daemon(&ClientError::Refused(refusal)));
                }
                None => {
                    let message = "the node stopped during the upload";
                    return Err(Failure::of(CliCode::UploadEnded, message));
                }
            }
        }
    }));
    bar.finish_and_clear();
    sent
}

fn offer_again(home: &Home, file: &Path, send: &Transaction) -> Result<SendReceipt, Failure> {
    let asked = OfferAgainRequest {
        signed: hex::encode(read(file, FRAME_MAX_BYTES)?),
        wait_ms: wait_ms(send),
        receipt_ms: receipt_ms(send),
    };
    call(
        home,
        op::OFFER_AGAIN.with(&asked),
        Waits::of(send.wait, None),
    )
}

fn call(home: &Home, call: Call<SendReceipt>, waits: Waits) -> Result<SendReceipt, Failure> {
    let client = Client::of(home);
    ask(async {
        let question = client.send(call);
        let answer = waits.said(&client, question).await;
        answer.map_err(|error| Failure::of_daemon(&error))
    })
}

fn receipt_ms(send: &Transaction) -> u64 {
    if send.receipt.is_wanted() {
        wait_ms(send).max(1)
    } else {
        0
    }
}

fn wait_ms(send: &Transaction) -> u64 {
    u64::try_from(send.wait.as_millis()).unwrap_or(u64::MAX)
}
