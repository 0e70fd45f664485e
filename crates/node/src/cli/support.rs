//! `support-bundle`: diagnostics to share with someone who helps, without secrets.
//!
//! No key, token or message is read, and credentials in the configuration are omitted. Identifiers
//! and addresses pass through the log's redactor.

use std::path::Path;

use overlane_daemon::api::{Client, operations as op};
use overlane_node::home::{Home, Sources};
use overlane_node::logs::Redactor;
use serde_json::{Value, json};

use super::explain::CliCode;
use super::files;
use super::identity::random;
use super::output::{Done, Failure, Output, size};
use super::release;
use super::{ask, doctor, only_if_running};

/// Writes the bundle.
pub(super) fn bundle(home: &Home, file: &Path, output: &Output) -> Result<Done, Failure> {
    let failed = |cause: std::io::Error| {
        Failure::of(CliCode::Write, format!("write {}: {cause}", file.display()))
    };
    let text = serde_json::to_string_pretty(&collected(home, output)?);
    let text = text.map_err(|cause| failed(cause.into()))?;
    let mut key = [0; 32];
    random(&mut key)?;
    let as_json = |path: String| path.replace('\\', r"\\");
    let redactor = Redactor::new(
        key,
        std::env::var(overlane_os::HOME_VARIABLE).ok().map(as_json),
    );
    let folder = as_json(home.dir().display().to_string());
    let text = redactor.redact(&text.replace(&folder, "HOME"));
    // Keep the file private whatever the umask. It is redacted, but still shows the node's
    // activity.
    files::write(file, text.as_bytes(), overlane_os::create_private)?;
    let name = file.display().to_string();
    let answer = json!({"file": name, "bytes": text.len()});
    output.answer(&answer, |_| {
        format!(
            "wrote {name} ({}); it is plain text, so review it before you share it",
            size(text.len() as u64)
        )
    })?;
    Ok(Done::Yes)
}

fn collected(home: &Home, output: &Output) -> Result<Value, Failure> {
    let client = Client::of(home);
    let asked = ask(async {
        let status = only_if_running(client.send(op::STATUS).await)?;
        let bounds = only_if_running(client.send(op::BOUNDS).await)?;
        let log = match client.send(op::LOG).await {
            Err(error) if error.code() == "api/no_log" => None,
            answer => only_if_running(answer)?,
        };
        Ok((status, bounds, log))
    });
    // An unresponsive node may be the very problem, so record the error and continue.
    let (running, unanswered) = match asked {
        Ok(answers) => (answers, None),
        Err(failure) => ((None, None, None), Some(failure.message().to_owned())),
    };
    let (status, bounds, log) = running;
    let metrics = status.clone().zip(bounds.clone());
    let metrics = metrics.and_then(|(status, bounds)| status.metrics_text(bounds.bounds).ok());
    Ok(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "running_version": release::of_running(home),
        "platform": {"os": std::env::consts::OS, "architecture": std::env::consts::ARCH},
        "configuration": configuration(home),
        "doctor": doctor::steps_as_json(home, output),
        "unanswered": unanswered,
        "status": status,
        "bounds": bounds,
        "metrics": metrics.as_deref().map(str::lines).map(Iterator::collect::<Vec<_>>),
        "log": log,
    }))
}

/// Every setting without credentials, or only the number of errors, because their text could quote
/// a misplaced secret.
fn configuration(home: &Home) -> Value {
    match home.check(&Sources::of_process()) {
        Ok(settings) => settings
            .all()
            .map(|it| json!({"key": it.name, "value": it.value, "origin": it.origin.to_string()}))
            .collect(),
        Err(mistakes) => json!({"mistakes": mistakes.len()}),
    }
}
