//! The background node: an `overlane run --background` process that outlives the command.
//!
//! It reads the key's passphrase, if any, from standard input, and writes one JSON line to standard
//! output when it is ready or has failed. Its standard error is the log file, so panics are logged too.

use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use overlane_core::Fault;
use overlane_runtime::home::{Config, Home, KeyLock, PASSPHRASE_MAX_BYTES};
use serde_json::Value;
use zeroize::Zeroizing;

use crate::cli::args::Run;
use crate::cli::explain::CliCode;
use crate::cli::output::{Done, Failure, Output, READER_GONE, notice};
use crate::cli::{keys, run};

/// A log of this size replaces the previous one.
const LOG_MAX_BYTES: u64 = 8 << 20;

const LOG_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A start that lasts this long is announced on standard error.
const ANNOUNCE_AFTER: Duration = Duration::from_secs(3);

/// Starts the node with these `run` flags, and returns once it is ready. After an error it is not running.
pub(super) fn spawn(
    home: &Home,
    flags: &[String],
    key_lock: &KeyLock,
    wait: Duration,
    output: &Output,
) -> Result<(), Failure> {
    home.create_log()?;
    let launched = launch(home, flags, key_lock);
    let mut child = launched.map_err(|cause| failed(format!("cannot run the node: {cause}")))?;
    let (sender, first_line) = mpsc::channel();
    let stdout = child.stdout.take();
    thread::spawn(move || {
        let line = stdout.and_then(|it| BufReader::new(it).lines().next());
        let _ = sender.send(line.and_then(Result::ok).unwrap_or_default());
    });
    let log = home.log_path().display().to_string();
    let line = first_line.recv_timeout(ANNOUNCE_AFTER).or_else(|_| {
        if !output.json {
            notice(format_args!("starting; the log is {log}"));
        }
        first_line.recv_timeout(wait)
    });
    let report: Value = serde_json::from_str(line.as_deref().unwrap_or("")).unwrap_or_default();
    let field = |name| report.get(name).and_then(Value::as_str);
    let failure = match (&line, field("error")) {
        (Err(_), _) => failed(format!(
            "the node was not ready within {} s, and was stopped; see {log}",
            wait.as_secs()
        )),
        (_, Some(code)) => {
            let fault = match report.get("exit").and_then(Value::as_u64) {
                Some(1) => Fault::PeerMisbehaved,
                Some(3) => Fault::RefusedByBound,
                Some(4) => Fault::StoreFailedClosed,
                Some(5) => Fault::Unreachable,
                _ => Fault::Usage,
            };
            Failure::new(code, fault, field("message").unwrap_or_default())
        }
        _ if report.is_object() => return Ok(()),
        _ => failed(format!("the node exited before it was ready; see {log}")),
    };
    // Both fail only if the process is already gone.
    let _ = child.kill();
    let _ = child.wait();
    Err(failure)
}

fn launch(home: &Home, flags: &[String], key_lock: &KeyLock) -> io::Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("--home").arg(std::path::absolute(home.dir())?);
    command.args(["run", "--json", "--background"]).args(flags);
    // A service manager that started this command does not supervise the node.
    command.env_remove("NOTIFY_SOCKET");
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(OpenOptions::new().append(true).open(home.log_path())?);
    // On Unix, the node detaches itself.
    #[cfg(windows)]
    overlane_os::detach(&mut command);
    let mut child = command.spawn()?;
    if let (Some(mut stdin), KeyLock::Passphrase(passphrase)) = (child.stdin.take(), key_lock) {
        // A node that has already exited says why on its standard output.
        let _ = stdin.write_all(passphrase);
    }
    Ok(child)
}

fn failed(message: String) -> Failure {
    Failure::of(CliCode::StartFailed, message)
}

/// Runs the node in the process that [`spawn`] started.
pub(in crate::cli) fn serve(home: &Home, args: Run, output: &Output) -> Result<Done, Failure> {
    #[cfg(unix)]
    if let Ok(settings) = home.settings(&args.sources()) {
        super::detach::detach(&settings);
    }
    let log = home.log_path();
    // The service manager starts this without a standard error. Running reports a bad home.
    #[cfg(windows)]
    if let (Ok(()), Ok(file)) = (
        home.create_log(),
        OpenOptions::new().append(true).open(&log),
    ) {
        overlane_os::service::default_stderr(file);
    }
    limit_log(log);
    // Nobody reads standard output after its first line.
    run::run(home, args, output).inspect_err(|failure| {
        let (code, cause) = (failure.code(), failure.message());
        if code != READER_GONE {
            tracing::error!(code, cause, "exiting after an error");
        }
    })
}

/// The passphrase that [`spawn`] passed on, or else the secret that the configuration names.
pub(in crate::cli) fn key_lock(home: &Home, config: &Config) -> Result<KeyLock, Failure> {
    // Growing the buffer would leave copies of the passphrase behind.
    let mut passphrase = Zeroizing::new(Vec::with_capacity(2 * PASSPHRASE_MAX_BYTES));
    match io::stdin().read_to_end(&mut passphrase) {
        Ok(1..) => Ok(KeyLock::Passphrase(passphrase)),
        _ => keys::unattended(home, config),
    }
}

/// Rotates the file that is standard error, for the rest of the process.
pub(in crate::cli) fn limit_log(log: PathBuf) {
    thread::spawn(move || {
        loop {
            if fs::metadata(&log).is_ok_and(|file| file.len() >= LOG_MAX_BYTES) {
                rotate(&log);
            }
            thread::sleep(LOG_CHECK_INTERVAL);
        }
    });
}

/// Copies and truncates the log, because standard error cannot follow a rename.
fn rotate(log: &Path) {
    // Log lines are written under this lock, so none falls between the two steps.
    let _paused = io::stderr().lock();
    // The log is truncated even if a full disk has no room for the copy.
    let _ = fs::copy(log, log.with_extension("log.1"));
    let _ = OpenOptions::new().write(true).truncate(true).open(log);
}
