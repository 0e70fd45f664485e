//! Kills a node's process between receiving, committing and transmitting, and at its disk calls, on
//! real files.
//!
//! Invariant (durable first): wherever the kill occurs, each side processes each message once, each
//! question gets one answer, and both sides end with the same references.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use crate::node::{ChildLine, Node};

/// Only one in this many kill points is tried. `OVERLANE_KILL_STEP=1` tries all.
const STEP: usize = 17;

const QUESTIONS: u32 = 4;
const CALLS: u32 = 3;

/// The other process: the node, killed at one point.
struct Process {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

/// The result of one command to the child process.
enum CommandResult {
    /// It completed the command, with this output.
    Done(Vec<ChildLine>),
    /// It was killed first.
    Killed,
}

impl Process {
    fn start(folder: &Path, dies_at: usize) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "node::child", "--ignored", "--nocapture"])
            .env("OVERLANE_TEST_FOLDER", folder)
            .env("OVERLANE_TEST_DIES_AT", dies_at.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input = child.stdin.take().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        Self {
            child,
            input,
            output,
        }
    }

    fn ask(&mut self, what: &str) -> CommandResult {
        writeln!(self.input, "{what}").unwrap();
        self.answer()
    }

    fn answer(&mut self) -> CommandResult {
        let mut said = Vec::new();
        for line in self.output.by_ref() {
            let line = line.unwrap();
            let Some(line) = line.split("> ").nth(1) else {
                continue;
            };
            match ChildLine::read(line) {
                ChildLine::Done => return CommandResult::Done(said),
                ChildLine::HereIDie => {
                    self.child.kill().unwrap();
                    self.child.wait().unwrap();
                    return CommandResult::Killed;
                }
                other => said.push(other),
            }
        }
        panic!("the node ended by itself");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Already gone, as a rule.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A run: the node here, and the one that is killed once.
struct Run {
    here: Node,
    folder: PathBuf,
    there: Process,
    now_ms: u64,
    killed: bool,
    /// Frames in flight to the child process.
    in_flight: Vec<Vec<u8>>,
}

impl Run {
    fn new(home: &Path, dies_at: usize) -> Self {
        let folder = home.join("there");
        let mut run = Self {
            here: Node::open(&home.join("here")),
            there: Process::start(&folder, dies_at),
            folder,
            now_ms: 0,
            killed: false,
            in_flight: Vec::new(),
        };
        run.connect();
        run
    }

    /// Reconnects after the child starts. Frames in flight are lost, and both sides exchange
    /// positions.
    fn connect(&mut self) {
        loop {
            self.in_flight = self.here.connected(self.now_ms);
            match self.there.answer() {
                CommandResult::Done(said) => return self.take(said),
                CommandResult::Killed => self.start_again(),
            }
        }
    }

    fn start_again(&mut self) {
        assert!(!self.killed, "it dies once");
        self.killed = true;
        self.there = Process::start(&self.folder, usize::MAX);
    }

    fn take(&mut self, said: Vec<ChildLine>) {
        for said in said {
            if let ChildLine::Frame(bytes) = said {
                self.in_flight.extend(self.here.frame(&bytes, self.now_ms));
            }
        }
    }

    /// Whether it was done; if not, the other process was killed and started again.
    fn ask(&mut self, what: &str) -> bool {
        match self.there.ask(what) {
            CommandResult::Done(said) => {
                self.take(said);
                true
            }
            CommandResult::Killed => {
                self.start_again();
                self.connect();
                false
            }
        }
    }

    fn exchange(&mut self) {
        while !self.in_flight.is_empty() {
            let bytes = self.in_flight.remove(0);
            self.ask(&format!("frame {}", ChildLine::hex(&bytes)));
        }
    }

    fn script(&mut self) {
        for number in 0..QUESTIONS.max(CALLS) {
            if number < QUESTIONS {
                self.in_flight.extend(self.here.call(number, self.now_ms));
            }
            // The call may have happened before the kill, but the node deduplicates it.
            if number < CALLS && !self.ask(&format!("call {number}")) {
                self.ask(&format!("call {number}"));
            }
            if number % 2 == 1 {
                self.exchange();
            }
        }
        // Only delayed acknowledgements remain.
        for _ in 0..40 {
            self.exchange();
            self.now_ms += 100;
            self.in_flight.extend(self.here.timeout(self.now_ms));
            self.ask(&format!("time {}", self.now_ms));
        }
        self.exchange();
    }

    /// Checks the final state of both sides.
    fn judge(mut self, dies_at: usize) -> bool {
        let report = match self.there.ask("report") {
            CommandResult::Done(said) => said,
            CommandResult::Killed => panic!("killed at the end"),
        };
        let there = report.into_iter().find_map(|said| match said {
            ChildLine::Report(report) => Some(report),
            _ => None,
        });
        let (there, here) = (there.unwrap(), self.here.report());
        let expected = |calls: u32, questions: u32| {
            let calls: Vec<u32> = (0..calls).collect();
            let answers: Vec<u32> = (0..questions).collect();
            format!("calls {calls:?} answers {answers:?} names 2 waiting 0")
        };
        assert_eq!(
            here,
            expected(CALLS, QUESTIONS),
            "here, killed at {dies_at}"
        );
        assert_eq!(
            there,
            expected(QUESTIONS, CALLS),
            "there, killed at {dies_at}"
        );
        self.killed
    }
}

#[test]
#[ignore = "slow"]
fn crash_by_kill_delivers_each_message_once() {
    let step = std::env::var("OVERLANE_KILL_STEP").ok();
    let step = step.and_then(|step| step.parse().ok()).unwrap_or(STEP);
    let mut kills = 0;
    for dies_at in (1..).step_by(step) {
        let home = tempfile::tempdir().unwrap();
        let mut run = Run::new(home.path(), dies_at);
        run.script();
        if !run.judge(dies_at) {
            break;
        }
        kills += 1;
    }
    println!("killed at {kills} points, every {step}th");
    assert!(kills > 10, "{kills}");
}
