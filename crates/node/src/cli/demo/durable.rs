//! A message survives an offline receiver, and both nodes being killed.

use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use overlane_node::delivery::{MessageId, SendState, Until};
use serde::Serialize;
use serde_json::Value;

use super::cast::{ANSWER_WITHIN, Actor};
use super::tell::Narrator;
use crate::cli::explain::CliCode;
use crate::cli::output::Failure;

const TEXT: &str = "order 1042";

/// The message that the receiver found in its queue after the kills.
#[derive(Serialize)]
pub(super) struct Recovered {
    id: String,
    text: String,
    /// Whether it is the message that the sender queued, and later saw delivered.
    pub(super) intact: bool,
}

/// Uses two nodes of its own, which run as daemons for the steps that end in a kill.
pub(super) async fn survive(folder: &Path, narrator: &Narrator<'_>) -> Result<Recovered, Failure> {
    narrator.say("A message survives an offline peer and two crashes\n")?;
    let (mut shop, mut depot) = (Actor::new("shop", folder)?, Actor::new("depot", folder)?);

    let (daemon, _) = Daemon::start(&shop)?;
    let (id, state) = send(&shop, &depot).map_err(|cause| failed(&shop, &cause))?;
    narrator.say(&format!(
        "  the depot is offline, and the shop sends it {TEXT:?}: {state} as {id}"
    ))?;
    narrator.say(&format!("  the shop crashes: kill -9 {}", daemon.0.id()))?;
    drop(daemon);

    shop.restart().await?;
    let (daemon, url) = Daemon::start(&depot)?;
    shop.node()?.connect(&url).await?;
    let outbox = shop.node()?.outbox();
    let sent = in_time("the delivery", outbox.status(id, Until::Final)).await??;
    narrator.say(&format!(
        "  the shop restarts and the depot comes online: {}",
        sent.state
    ))?;
    shop.stop().await;
    narrator.say(&format!(
        "  the shop goes offline, and the depot crashes before reading it: kill -9 {}",
        daemon.0.id()
    ))?;
    drop(daemon);

    depot.restart().await?;
    let message = in_time("the stored message", depot.node()?.receiver().recv()).await??;
    let (found, text) = (message.id, message.text().unwrap_or_default().to_owned());
    message.ack().await?;
    depot.stop().await;
    narrator.say(&format!(
        "  the depot restarts and receives {text:?} as {found}"
    ))?;
    let intact = sent.state == SendState::Delivered && found == id && text == TEXT;
    Ok(Recovered {
        id: found.to_string(),
        text,
        intact,
    })
}

/// Sends through the sender's daemon, and returns the message's id and state.
fn send(from: &Actor, to: &Actor) -> io::Result<(MessageId, String)> {
    let mut command = overlane(from)?;
    command.args(["send", &to.did().to_string(), TEXT, "--wait", "0"]);
    let report: Value = serde_json::from_slice(&command.output()?.stdout)?;
    let id = field(&report, "id")?.parse::<MessageId>();
    let id = id.map_err(|_| io::Error::other("invalid message id"))?;
    Ok((id, field(&report, "state")?))
}

/// This program, with JSON output, for an actor's home.
fn overlane(actor: &Actor) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--json").arg("--home").arg(actor.home.dir());
    // These variables configure the user's own node.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("OVERLANE_") {
            command.env_remove(name);
        }
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    Ok(command)
}

/// A field of a command's result, or else the command's error.
fn field(report: &Value, name: &str) -> io::Result<String> {
    let text = |name: &str| report.get(name).and_then(Value::as_str);
    let found = text(name).map(str::to_owned);
    found.ok_or_else(|| io::Error::other(text("message").unwrap_or("it exited")))
}

fn failed(actor: &Actor, cause: &io::Error) -> Failure {
    let message = format!("the daemon of {} failed: {cause}", actor.name);
    Failure::of(CliCode::DemoDaemon, message)
}

pub(super) async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::time::timeout(ANSWER_WITHIN, future)
        .await
        .map_err(|_| {
            let message = format!("timed out after {ANSWER_WITHIN:?} waiting for {what}");
            Failure::of(CliCode::DemoNoVerdict, message)
        })
}

/// An `overlane run` process. Dropping it sends SIGKILL.
pub(super) struct Daemon(Child);

impl Daemon {
    /// Runs a stopped actor's node. Blocks until it is up, and returns its URL.
    pub(super) fn start(actor: &Actor) -> Result<(Self, String), Failure> {
        Self::spawn(actor).map_err(|cause| failed(actor, &cause))
    }

    fn spawn(actor: &Actor) -> io::Result<(Self, String)> {
        let mut command = overlane(actor)?;
        command.args(["run", "--open", "--listen", "127.0.0.1:0", "--log", "error"]);
        let mut daemon = Self(command.spawn()?);
        let mut line = String::new();
        if let Some(stdout) = &mut daemon.0.stdout {
            BufReader::new(stdout).read_line(&mut line)?;
        }
        let report: Value = serde_json::from_str(&line).unwrap_or_default();
        Ok((daemon, field(&report, "url")?))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // Both fail only if the process is already gone.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
