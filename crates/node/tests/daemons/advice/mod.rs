//! Advice is tested by following it. Each test brings a state about, cuts the suggested command out of the program's
//! output, runs it in a shell, and checks that it helps and that nothing is lost or doubled.

mod checks;
mod first_steps;
mod groups;
mod homes;
mod keys;
mod limits;
mod mail;
mod members;
mod queues;
mod servers;
mod streams;

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use overlane_node::Node;
use serde_json::Value;

use crate::ports::reserved_address;
use crate::support::{Answer, Place, text};

/// A person who selects a home with `--home`, so that a hint without that flag fails. The node is stopped on drop.
pub(crate) struct User(pub(crate) Place);

const PROGRAM: &str = "overlane --home home ";

impl User {
    fn new() -> Self {
        Self(Place::new())
    }

    pub(crate) fn started(flags: &str) -> Self {
        Self::new().start(flags)
    }

    pub(crate) fn start(self, flags: &str) -> Self {
        self.ok(&format!("start --listen {} {flags}", reserved_address()));
        self
    }

    pub(crate) fn hub() -> Self {
        Self::started("--team --name hub")
    }

    pub(crate) fn ticket(&self, flags: &str) -> String {
        self.field(&format!("invite {flags}"), "/ticket")
    }

    fn colleague(&self, name: &str) -> Self {
        let colleague = Self::started(&self.ticket(name));
        self.sees(
            "member list --json",
            &format!("\"published_name\":\"{name}\""),
        );
        colleague
    }

    fn did(&self) -> String {
        self.field("id", "/did")
    }

    fn shell(&self, line: &str) -> Answer {
        let program = Path::new(env!("CARGO_BIN_EXE_overlane"));
        let folder = program.parent().expect("a folder").display();
        let output = Command::new("sh")
            .args(["-c", line])
            .env_clear()
            .env(
                "PATH",
                format!(
                    "{folder}:{}:/usr/sbin",
                    std::env::var("PATH").expect("a path")
                ),
            )
            .env("HOME", self.0.dir.path())
            .current_dir(self.0.dir.path())
            .stdin(Stdio::null())
            .output()
            .expect("a shell");
        Answer {
            code: output.status.code().expect("an exit code"),
            out: String::from_utf8_lossy(&output.stdout).replace('\r', ""),
            err: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    fn run(&self, arguments: &str) -> Answer {
        self.shell(&format!("{PROGRAM}{arguments}"))
    }

    /// Both outputs of a command, which may fail.
    fn said(&self, arguments: &str) -> String {
        let answer = self.run(arguments);
        answer.out + &answer.err
    }

    /// What a command shows on a terminal of 80 columns.
    fn screen(&self, arguments: &str) -> String {
        self.shell(&format!(
            "script -qec 'stty cols 80 rows 24; {PROGRAM}{arguments}' /dev/null"
        ))
        .out
    }

    /// Both outputs of a command line, which must succeed.
    #[track_caller]
    pub(crate) fn paste(&self, line: &str) -> String {
        let answer = self.shell(line);
        assert_eq!(answer.code, 0, "{line}: {answer:?}");
        answer.out + &answer.err
    }

    #[track_caller]
    pub(crate) fn ok(&self, arguments: &str) -> String {
        self.paste(&format!("{PROGRAM}{arguments}"))
    }

    #[track_caller]
    fn refused(&self, arguments: &str, code: &str) -> String {
        let answer = self.run(arguments);
        let said = answer.out + &answer.err;
        assert!(
            answer.code != 0 && said.contains(code),
            "{arguments}: {said}"
        );
        said
    }

    fn json(&self, arguments: &str) -> Value {
        self.run(&format!("--json {arguments}")).json()
    }

    #[track_caller]
    fn field(&self, arguments: &str, pointer: &str) -> String {
        let report = self.json(arguments);
        let found = report.pointer(pointer).and_then(Value::as_str);
        assert!(found.is_some(), "{arguments}: {report}");
        found.expect("text").to_owned()
    }

    /// Repeats a command until its output contains `wanted`, and returns that output.
    #[track_caller]
    pub(crate) fn sees(&self, arguments: &str, wanted: &str) -> String {
        self.repeat(arguments, |said| said.contains(wanted))
    }

    /// Waits until `doctor` has stopped saying this.
    #[track_caller]
    pub(crate) fn is_rid_of(&self, finding: &str) {
        self.repeat("doctor", |said| !said.contains(finding));
    }

    #[track_caller]
    fn repeat(&self, arguments: &str, is_done: impl Fn(&str) -> bool) -> String {
        let began = Instant::now();
        loop {
            let said = self.said(arguments);
            if is_done(&said) {
                return said;
            }
            assert!(
                began.elapsed() < Duration::from_secs(90),
                "{arguments}: {said}"
            );
            std::thread::sleep(Duration::from_millis(250));
        }
    }

    /// The command that `doctor` comes to suggest.
    #[track_caller]
    pub(crate) fn prescribed(&self, command: &str) -> String {
        hint(
            &self.repeat("doctor", |said| find_hint(said, command).is_some()),
            command,
        )
    }

    /// Waits until a check of `doctor` gives advice, and returns the commands in it that are for this home.
    #[track_caller]
    fn commands_of(&self, check: &str) -> Vec<String> {
        let advice = |said: &str| {
            let mut steps = said
                .lines()
                .filter_map(|line| serde_json::from_str::<Value>(line).ok());
            let step = steps.find(|step| step["step"] == check && step["finding"] != "good")?;
            Some(step["next"].as_str()?.to_owned())
        };
        let said = self.repeat("--json doctor", |said| advice(said).is_some());
        let next = advice(&said).expect("advice");
        let commands = next.split('`').filter(|part| part.starts_with(PROGRAM));
        commands.map(str::to_owned).collect()
    }

    /// Runs a check's commands on a terminal, in their order, and waits until the check passes.
    #[track_caller]
    fn mends(&self, check: &str) {
        for command in self.commands_of(check) {
            self.paste(&format!("script -qec \"{command}\" /dev/null"));
        }
        self.passes(check);
    }

    #[track_caller]
    fn passes(&self, check: &str) {
        self.repeat("--json doctor", |said| {
            let mut steps = said
                .lines()
                .filter_map(|line| serde_json::from_str::<Value>(line).ok());
            said.contains("\"step\"")
                && steps.all(|step| step["step"] != check || step["finding"] == "good")
        });
    }

    /// The contents of the files that `recv --save downloads` has written, sorted.
    fn downloads(&self) -> Vec<String> {
        let files = fs::read_dir(self.0.dir.path().join("downloads")).expect("a folder");
        let read = |file: std::io::Result<fs::DirEntry>| fs::read_to_string(file?.path());
        let mut bodies = Vec::from_iter(files.map(|file| read(file).expect("a file")));
        bodies.sort();
        bodies
    }

    #[track_caller]
    fn follow(&self, said: &str, command: &str) -> String {
        self.paste(&hint(said, command))
    }

    /// Runs a command that another machine has suggested, which cannot know this one's home.
    #[track_caller]
    fn paste_from_afar(&self, line: &str) -> String {
        self.paste(&format!("OVERLANE_HOME=home {line}"))
    }

    /// Opens the home in this process, for a state that would take thousands of commands.
    fn embedded(&self, prepare: impl AsyncFnOnce(&Node)) {
        self.ok("stop");
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let node = Node::open(self.0.home()).await.unwrap();
            prepare(&node).await;
            node.shutdown().await;
        });
        self.ok("start");
    }

    fn restart(&self) {
        self.ok("stop");
        self.ok("start");
    }

    /// Replaces the home with the backup in `copy`, and starts it as `restore` says.
    fn restore(&self) {
        self.ok("stop");
        fs::remove_dir_all(self.0.home()).expect("a home");
        self.follow(&self.ok("restore copy"), "start");
    }

    /// Checks that exactly these messages of `sender` arrive. A repeat would precede the marker that it sends last.
    #[track_caller]
    pub(crate) fn gets(&self, sender: &Self, wanted: &[&str]) {
        let to = if std::ptr::eq(self, sender) {
            "self".to_owned()
        } else {
            self.did()
        };
        sender.ok(&format!("send {to} marker --wait 0"));
        let received = self.texts(&format!("recv --count {} --timeout 90", wanted.len() + 1));
        assert_eq!(received, [wanted, &["marker"]].concat());
    }

    fn texts(&self, arguments: &str) -> Vec<String> {
        let lines = crate::support::lines(&self.run(&format!("--json {arguments}")));
        let texts = lines.iter().filter_map(|line| line.get("text"));
        texts.map(|value| text(value).to_owned()).collect()
    }

    /// Creates a group, which these members join.
    pub(crate) fn room(&self, name: &str, members: &[&Self]) {
        self.ok(&format!("group create {name}"));
        for member in members {
            let key = member.field("id", "/did_key");
            let ticket = self.field(&format!("group invite {name} {key}"), "/ticket");
            member.ok(&format!("group join {ticket}"));
            member.sees(&format!("group sync {name} --json"), "\"settled\":true");
        }
    }

    /// Checks that the group comes to hold exactly these posts.
    #[track_caller]
    fn reads(&self, group: &str, wanted: &[&str]) {
        let log = format!("group log {group}");
        self.sees(&log, wanted.last().expect("a post"));
        assert_eq!(self.texts(&log), wanted);
    }
}

impl Drop for User {
    fn drop(&mut self) {
        self.run("stop");
    }
}

/// The first suggestion in `said` whose arguments begin with `command`.
#[track_caller]
fn hint(said: &str, command: &str) -> String {
    let found = find_hint(said, command);
    assert!(found.is_some(), "no `{command}` in: {said}");
    found.expect("a hint")
}

fn find_hint(said: &str, command: &str) -> Option<String> {
    // Only the first command of a sentence is printed with the program's name.
    let forms = [
        (PROGRAM, PROGRAM),
        ("overlane ", "overlane "),
        ("`", PROGRAM),
    ];
    forms.into_iter().find_map(|(printed, typed)| {
        let (_, rest) = said.split_once(&format!("{printed}{command}"))?;
        let arguments = rest.split(['`', '\n', ';']).next()?.split(", ").next()?;
        Some(format!("{typed}{command}{arguments}"))
    })
}
