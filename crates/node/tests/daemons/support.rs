//! Runs real `overlane` processes on fresh homes. There are no sleeps: a daemon is up once it has
//! printed its banner, and a command is done once its process has exited.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::ports::reserved_address;

/// Under `cargo test` all tests share one process, which macOS gives 256 descriptors.
const OPEN_FILES: u64 = 8_192;

/// A temporary directory for a home that is not yet initialised. Its commands have `OVERLANE_OPEN=1`, so that tests
/// can link nodes by their URLs, unless it is made [`by_default`](Self::by_default).
pub(crate) struct Place {
    pub(crate) dir: TempDir,
    is_open: bool,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Place {
    pub(crate) fn new() -> Self {
        overlane_os::raise_open_files(OPEN_FILES).expect("a limit within the hard one");
        Self::in_dir(tempfile::tempdir().expect("a temporary folder"))
    }

    pub(crate) fn in_dir(dir: TempDir) -> Self {
        Self { dir, is_open: true }
    }

    /// A place whose commands have a user's environment, in which a new home is closed.
    pub(crate) fn by_default() -> Self {
        Self {
            is_open: false,
            ..Self::new()
        }
    }

    /// Initialises a node that listens on any free port.
    pub(crate) fn with_node() -> Self {
        Self::with_store("journal")
    }

    /// Initialises a node that listens on any free port and uses this kind of replay store.
    pub(crate) fn with_store(kind: &str) -> Self {
        let place = Self::new();
        let made = place.overlane(["init", "--listen", "127.0.0.1:0", "--store", kind]);
        assert_eq!(made.code, 0, "{made:?}");
        place
    }

    /// Initialises a node that listens on the same port after a restart.
    pub(crate) fn with_fixed_port() -> Self {
        let address = reserved_address().to_string();
        let place = Self::new();
        run_text(&place, &["init", "--listen", &address]);
        place
    }

    pub(crate) fn home(&self) -> PathBuf {
        self.dir.path().join("home")
    }

    pub(crate) fn command<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_overlane"));
        command.args(args).env("OVERLANE_HOME", self.home());
        let said = std::env::vars_os().map(|(name, _)| name);
        for name in said.filter(|name| name.to_string_lossy().starts_with("OVERLANE_")) {
            command.env_remove(name);
        }
        command
            .env_remove("XDG_DATA_HOME")
            .env("OVERLANE_HOME", self.home());
        command.envs(self.is_open.then_some(("OVERLANE_OPEN", "1")));
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command
    }

    /// Runs a command to completion.
    pub(crate) fn overlane<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Answer {
        let output = self.command(args).output().expect("a process");
        Answer {
            code: output.status.code().expect("an exit code"),
            out: String::from_utf8(output.stdout).expect("text"),
            err: String::from_utf8(output.stderr).expect("text"),
        }
    }

    /// Runs a command to completion, with `input` as its standard input.
    pub(crate) fn overlane_reading<S: AsRef<OsStr>>(
        &self,
        args: impl IntoIterator<Item = S>,
        input: &[u8],
    ) -> Answer {
        let mut command = self.command(args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("a process");
        let mut stdin = child.stdin.take().expect("its input");
        stdin.write_all(input).expect("written");
        drop(stdin);
        let output = child.wait_with_output().expect("its end");
        Answer {
            code: output.status.code().expect("an exit code"),
            out: String::from_utf8(output.stdout).expect("text"),
            err: String::new(),
        }
    }

    /// Starts a command whose output is read line by line.
    pub(crate) fn start<S: AsRef<OsStr>>(&self, args: impl IntoIterator<Item = S>) -> Running {
        Running::of(self.command(args))
    }

    /// Starts the daemon, and waits until it says that it is up.
    pub(crate) fn daemon(&self) -> Daemon {
        let mut running = self.start(["run", "--json"]);
        let up = running.line();
        assert_eq!(up["up"], true, "{up}");
        Daemon { running, up }
    }
}

/// A process whose lines are read as they come; killed when dropped.
pub(crate) struct Running {
    pub(crate) child: Child,
    lines: BufReader<ChildStdout>,
}

impl Running {
    /// Starts `command`.
    pub(crate) fn of(command: Command) -> Self {
        Self::with_log(command, Stdio::piped())
    }

    /// Starts `command` with its standard error redirected to `log`.
    pub(crate) fn with_log(mut command: Command, log: impl Into<Stdio>) -> Self {
        command.stdout(Stdio::piped()).stderr(log);
        let mut child = command.spawn().expect("a process");
        let lines = BufReader::new(child.stdout.take().expect("its output"));
        Self { child, lines }
    }

    /// The next line, which is JSON.
    pub(crate) fn line(&mut self) -> Value {
        let mut line = String::new();
        self.lines.read_line(&mut line).expect("a line");
        if line.is_empty() {
            let mut err = String::new();
            let _ = self
                .child
                .stderr
                .take()
                .map(|mut it| it.read_to_string(&mut err));
            panic!("the process ended without another line: {err}");
        }
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line:?}"))
    }

    /// Sends a signal, as `kill` takes it.
    pub(crate) fn signal(&self, signal: &str) {
        let pid = self.child.id().to_string();
        kill(signal, &pid);
        // Its other threads go on answering until one of them has taken the signal.
        let is_running = |stat: String| !stat.contains(") T ") && !stat.contains(") Z ");
        if signal == "-STOP" {
            eventually(|| {
                !std::fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(is_running)
            });
        }
    }

    /// Sends SIGTERM and waits. Returns the exit code, or `None` if a signal ended the process.
    pub(crate) fn terminate(&mut self) -> Option<i32> {
        self.signal("-TERM");
        self.child.wait().expect("its end").code()
    }

    /// What a process that has ended wrote to standard error.
    pub(crate) fn log(&mut self) -> String {
        let mut log = String::new();
        let mut stderr = self.child.stderr.take().expect("its log");
        stderr.read_to_string(&mut log).expect("text");
        log
    }

    /// Kills the process, as in a crash.
    pub(crate) fn kill(&mut self) {
        self.child.kill().expect("killed");
        self.child.wait().expect("its end");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A daemon that is up.
pub(crate) struct Daemon {
    pub(crate) running: Running,
    pub(crate) up: Value,
}

impl Daemon {
    pub(crate) fn did(&self) -> &str {
        self.up["did"].as_str().expect("a Did")
    }

    pub(crate) fn url(&self) -> &str {
        self.up["url"].as_str().expect("an address")
    }
}

impl Answer {
    /// The answer as one JSON object.
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.out).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// Asserts that the command failed with this exit code and error code.
    #[track_caller]
    pub(crate) fn is_refused(&self, code: i32, error: &str) -> Value {
        assert_eq!(self.code, code, "{self:?}");
        let refusal = self.json();
        assert_eq!(refusal["error"], error, "{self:?}");
        assert!(!refusal["message"].as_str().expect("words").is_empty());
        refusal
    }
}

/// Two nodes on fresh homes, the first linked to the second.
pub(crate) struct Pair {
    pub(crate) here: Place,
    pub(crate) there: Place,
    pub(crate) sender: Daemon,
    pub(crate) receiver: Daemon,
}

impl Pair {
    pub(crate) fn linked() -> Self {
        let pair = Self::of(Place::with_node(), Place::with_node());
        // A first message that races the link can travel twice, in different transactions.
        for place in [&pair.here, &pair.there] {
            eventually(|| run_json(place, &["status"])["links"][0]["up"] == true);
        }
        pair
    }

    pub(crate) fn of(here: Place, there: Place) -> Self {
        let (sender, receiver) = (here.daemon(), there.daemon());
        let pair = Self {
            here,
            there,
            sender,
            receiver,
        };
        pair.link();
        pair
    }

    /// Adds the receiver's current address to the sender's peers.
    pub(crate) fn link(&self) {
        let added = self
            .here
            .overlane(["peer", "add", self.receiver.url(), "--json"]);
        assert_eq!(added.code, 0, "{added:?}");
        assert_eq!(added.json()["running"], true);
    }

    pub(crate) fn send(&self, args: &[&str]) -> Value {
        self.run_with_recipient("send", args)
    }

    /// Sends a single transaction, which is held as mail if need be.
    pub(crate) fn transact(&self, args: &[&str]) -> Value {
        self.run_with_recipient("transaction", args)
    }

    fn run_with_recipient(&self, command: &str, args: &[&str]) -> Value {
        let to = self.receiver.did();
        let sent = self
            .here
            .overlane([command, to].iter().chain(args).chain(&["--json"]));
        assert_eq!(sent.code, 0, "{sent:?}");
        sent.json()
    }

    /// Acknowledges the receiver's next message, and returns the transaction that carried it.
    pub(crate) fn take(&self) -> Value {
        let socket = UnixStream::connect(self.there.home().join("overlane.sock"));
        let mut socket = socket.expect("a daemon");
        let request = "POST /v1/receive?transaction=true&wait=90s HTTP/1.1\r\nHost: overlane\r\n\
                       Connection: close\r\nContent-Length: 0\r\n\r\n";
        socket.write_all(request.as_bytes()).expect("written");
        let mut response = String::new();
        socket.read_to_string(&mut response).expect("a response");
        let (_, body) = response.split_once("\r\n\r\n").expect("a body");
        let leased: Value = serde_json::from_str(body).expect("JSON");
        let message = &leased["messages"][0];
        assert!(message["transaction"].is_object(), "{leased}");
        run_text(&self.there, &["ack", text(&message["id"])]);
        message["transaction"].clone()
    }

    /// Watches the receiver's events. Returns once the subscription is active.
    pub(crate) fn watch(&self) -> Running {
        let mut watch = self.there.start(["events", "--json"]);
        assert_eq!(watch.line()["event"], "watching");
        watch
    }
}

/// Runs a command with `--json`, which must succeed.
pub(crate) fn run_json(place: &Place, args: &[&str]) -> Value {
    let answer = place.overlane(args.iter().chain(&["--json"]));
    assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
    answer.json()
}

/// Runs a command that must succeed, and returns its output.
pub(crate) fn run_text(place: &Place, args: &[&str]) -> String {
    let answer = place.overlane(args);
    assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
    answer.out
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

/// Polls until `condition` holds, and fails after 90 seconds.
#[track_caller]
pub(crate) fn eventually(mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(
            started.elapsed() < Duration::from_secs(90),
            "it never happened"
        );
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// The root of the repository.
pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The lines of an output, each a JSON object.
pub(crate) fn lines(answer: &Answer) -> Vec<Value> {
    let line = |line| serde_json::from_str(line).expect("an object");
    answer.out.lines().map(line).collect()
}

/// Returns the next event with this name.
pub(crate) fn event(watch: &mut Running, name: &str) -> Value {
    loop {
        let line = watch.line();
        if line["event"] == name {
            return line;
        }
    }
}

/// Returns the host and port of a URL.
pub(crate) fn host(url: &str) -> &str {
    url.trim_start_matches("http://")
}

/// Forwards one offer to `url`, and drops the answer.
pub(crate) fn lose_an_answer(listener: &TcpListener, url: &str) {
    let (mut from, _) = listener.accept().expect("somebody dials");
    let mut request = Vec::new();
    let whole = |request: &[u8]| {
        let text = String::from_utf8_lossy(request).to_lowercase();
        let (head, _) = text.split_once("\r\n\r\n")?;
        let length = head.split("content-length:").nth(1)?.lines().next()?;
        Some(head.len() + 4 + length.trim().parse::<usize>().ok()?)
    };
    let mut part = [0; 4096];
    while whole(&request).is_none_or(|length| request.len() < length) {
        let read = from.read(&mut part).expect("an offer");
        assert!(read > 0, "all of an offer");
        request.extend_from_slice(&part[..read]);
    }
    let mut to = TcpStream::connect(host(url)).expect("it listens");
    to.write_all(&request).expect("brought");
    let mut first = [0; 1];
    to.read_exact(&mut first).expect("it is answered");
}

/// Reports that this machine cannot run a check. With `CI=true` that is a failure.
#[track_caller]
pub(crate) fn skip(reason: impl std::fmt::Display) {
    let required = std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(!required, "CI must not skip this check: {reason}");
    eprintln!("skipped: {reason}");
}

/// Signals a process with the shell's `kill`, because a minimal system has no program of that name.
pub(crate) fn kill(signal: &str, pid: &str) {
    let line = format!("kill {signal} {pid}");
    let sent = Command::new("sh").args(["-c", &line]).status();
    assert!(sent.expect("a shell").success(), "{line}");
}
