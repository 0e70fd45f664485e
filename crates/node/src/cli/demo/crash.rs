//! A message survives its receiver being killed.

use std::io::{self, BufRead, BufReader};
use std::process::{Child, Command, Stdio};

use overlane_core::Fault;
use overlane_node::delivery::SendState;
use overlane_node::home::Home;
use serde::Serialize;
use serde_json::Value;

use super::cast::{ANSWER_WITHIN, Actor};
use super::tell::Narrator;
use crate::cli::output::Failure;

const TEXT: &str = "order 1042";

/// The message that the receiver found in its queue after the kill.
#[derive(Serialize)]
pub(super) struct Recovered {
    id: String,
    text: String,
    /// Whether it is the message that the sender saw delivered.
    pub(super) intact: bool,
}

/// Runs the stopped receiver as a daemon, kills it after a delivery, and restarts it in this process.
pub(super) async fn survive(
    sender: &mut Actor,
    receiver: &mut Actor,
    narrator: &Narrator<'_>,
) -> Result<Recovered, Failure> {
    let (from, to) = (sender.name, receiver.name);
    let (daemon, url) = Daemon::start(&receiver.home).map_err(|cause| {
        let message = format!("cannot start {to}'s daemon: {cause}");
        Failure::new("demo/daemon", Fault::Unreachable, message)
    })?;
    let pid = daemon.0.id();
    narrator.say(&format!("\n{to} runs again, as process {pid}"))?;
    sender.node()?.connect(&url).await?;
    let handle = sender.node()?.message(receiver.did(), TEXT).await?;
    let sent = in_time("the delivery", handle.finished()).await??;
    narrator.say(&format!(
        "{from} sends {TEXT:?}: {} as {}",
        sent.state, sent.id
    ))?;

    sender.stop().await;
    drop(daemon);
    narrator.say(&format!(
        "{from} goes offline, and {to} is killed before reading it: kill -9 {pid}"
    ))?;

    receiver.restart().await?;
    let message = in_time("the stored message", receiver.node()?.receiver().recv()).await??;
    let (id, text) = (message.id, message.text().unwrap_or_default().to_owned());
    message.ack().await?;
    narrator.say(&format!(
        "{to} restarts and finds {text:?} in the receive queue, as {id}"
    ))?;
    sender.restart().await?;
    let intact = sent.state == SendState::Delivered && id == sent.id && text == TEXT;
    Ok(Recovered {
        id: id.to_string(),
        text,
        intact,
    })
}

async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> Result<T, Failure> {
    tokio::time::timeout(ANSWER_WITHIN, future)
        .await
        .map_err(|_| {
            let message = format!("timed out after {ANSWER_WITHIN:?} waiting for {what}");
            Failure::new("demo/no_verdict", Fault::Unreachable, message)
        })
}

/// An `overlane run` process. Dropping it sends SIGKILL.
struct Daemon(Child);

impl Daemon {
    /// Blocks until the daemon is up, and returns its URL.
    fn start(home: &Home) -> io::Result<(Self, String)> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("--home").arg(home.dir());
        command.args([
            "run",
            "--json",
            "--listen",
            "127.0.0.1:0",
            "--set",
            "log=error",
        ]);
        // These variables configure the user's own node.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("OVERLANE_") {
                command.env_remove(name);
            }
        }
        let mut daemon = Self(
            command
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .spawn()?,
        );
        let mut line = String::new();
        if let Some(stdout) = &mut daemon.0.stdout {
            BufReader::new(stdout).read_line(&mut line)?;
        }
        let report: Value = serde_json::from_str(&line).unwrap_or_default();
        let field = |name| report.get(name).and_then(Value::as_str);
        let url = field("url")
            .ok_or_else(|| io::Error::other(field("message").unwrap_or("it exited")))?;
        Ok((daemon, url.to_owned()))
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // Both fail only if the process is already gone.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
