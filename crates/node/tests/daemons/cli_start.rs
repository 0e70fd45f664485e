//! `start`, names in tickets, `config set`, and the manual's configuration examples.

mod fleet;
mod operations;

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use overlane_core::ring::Ticket;
use overlane_node::contacts::named_ticket;
use serde_json::{Value, json};

use crate::support::{Answer, Place};

pub(crate) const OWNER: &str = "start --private --listen 127.0.0.1:0 --name ben";

/// A home whose background node is stopped on drop.
pub(crate) struct Machine(pub(crate) Place);

impl Machine {
    pub(crate) fn new() -> Self {
        Self(Place::new())
    }

    pub(crate) fn try_run(&self, line: &str) -> Answer {
        self.0.overlane(line.split(' ').chain(["--json"]))
    }

    #[track_caller]
    pub(crate) fn run(&self, line: &str) -> Value {
        let answer = self.try_run(line);
        assert_eq!(answer.code, 0, "{line}: {answer:?}");
        answer.json()
    }

    pub(crate) fn invite(&self, args: &str) -> String {
        let report = self.run(format!("invite {args}").trim());
        report["ticket"].as_str().expect("a ticket").to_owned()
    }

    pub(crate) fn join(&self, ticket: &str) -> Answer {
        self.try_run(&format!("start --listen 127.0.0.1:0 {ticket}"))
    }

    /// Each contact's name and DID.
    pub(crate) fn contacts(&self) -> Value {
        let report = self.run("contact list");
        let all = report["contacts"].as_array().expect("a list").iter();
        all.map(|it| json!([it["name"], it["did"]])).collect()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.try_run("stop");
    }
}

#[test]
#[ignore = "slow"]
fn cli_start_gives_a_first_message_in_four_commands() {
    let (ben, ann) = (Machine::new(), Machine::new());
    let started = ben.run(OWNER);
    assert_eq!(started["created"], true);
    let ticket = ben.invite("ann");
    // As pasted from a mail: quoted, wrapped, and split by the shell.
    let (head, tail) = ticket.split_at(40);
    let pasted = format!("“{head}\r\n> {tail}”.");
    assert_eq!(ann.join(&pasted).json()["joined"]["linked"], true);
    assert_eq!(ann.run("send ben hello --wait 60")["state"], "delivered");
    let received = ben.run("recv --count 1");
    assert_eq!(received["text"], "hello");
    assert_eq!(received["from_name"], "ann");
    assert_eq!(ben.run("send ann hi --wait 60")["state"], "delivered");

    let again = ben.run(OWNER);
    assert_eq!(again["was_running"], true);
    assert_eq!(again["pid"], started["pid"]);

    // As after a power cut, and with the same ticket.
    let pid = ann.run("start")["pid"].to_string();
    crate::support::kill("-KILL", &pid);
    let again = ann.join(&ticket).json();
    assert_eq!(again["was_running"], false, "{again}");
    assert_eq!(again["joined"]["linked"], true, "{again}");
    assert_eq!(ann.run("recv --count 1")["text"], "hi");
    assert_eq!(ann.run("stop")["was_running"], true);
    let log = fs::read_to_string(ann.0.home().join("overlane.log")).expect("a log");
    assert!(!log.contains("exiting after an error"), "{log}");
}

#[test]
#[ignore = "slow"]
fn cli_start_reports_a_ticket_that_does_not_work() {
    let (ben, ann, cem) = (Machine::new(), Machine::new(), Machine::new());
    ben.run(OWNER);
    let (expired, used) = (ben.invite("--expires 1ms"), ben.invite("ann"));
    cem.join(&used[..60]).is_refused(2, "ticket/malformed");
    assert!(!cem.0.home().exists());
    let answer = cem.join(&expired);
    assert_eq!(answer.json()["error"], "overlay/invitation_expired");

    assert_eq!(ann.join(&used).code, 0);
    let answer = cem.join(&used);
    assert_eq!(answer.code, 1, "{answer:?}");
    let failure = &answer.json()["joined"]["failure"];
    assert_eq!(failure["error"], "overlay/invitation_used");

    // The guest's name survives a restart of the inviter, whose port changes.
    let ticket = ben.invite("cem");
    ben.run("stop");
    let answer = cem.join(&ticket);
    assert_eq!(answer.code, 1, "{answer:?}");
    let failure = &answer.json()["joined"]["failure"];
    assert_eq!(failure["error"], "link/unreachable");
    let url = ben.run("start")["url"].clone();
    let added = cem.run(&format!(
        "peer add --wait 60 {}",
        url.as_str().expect("a URL")
    ));
    assert_eq!(added["linked"], true, "{added}");
    let members = ben.run("member list")["members"].take();
    for (index, (name, guest)) in [("ann", &ann), ("cem", &cem)].into_iter().enumerate() {
        assert_eq!(members[index]["name"], name);
        assert_eq!(members[index]["did"], guest.run("id")["did"]);
    }
}

#[test]
#[ignore = "slow"]
fn cli_a_name_in_a_ticket_displaces_no_contact() {
    let (ben, ann) = (Machine::new(), Machine::new());
    let other = "01".repeat(20);
    let did = ben.run("start --listen 127.0.0.1:0")["did"].clone();
    ann.run("init --listen 127.0.0.1:0");
    ann.run(&format!("contact add ben {other}"));
    let plain: Ticket = ben.invite("").parse().expect("a ticket");
    let named = |name| named_ticket(plain.clone(), Some(name)).to_string();
    for name in ["BEN", "self", "0101", "\u{1b}[2J\nok"] {
        let answer = ann.join(&named(name));
        assert_eq!(answer.code, 0, "{answer:?}");
        assert!(answer.err.contains("was not saved"), "{answer:?}");
        assert!(!answer.err.contains('\u{1b}'), "{answer:?}");
        assert_eq!(ann.contacts(), json!([["ben", other]]));
    }
    for name in ["bob", "renamed"] {
        assert_eq!(ann.join(&named(name)).code, 0);
        assert_eq!(ann.contacts(), json!([["ben", other], ["bob", did]]));
    }
}

#[test]
#[ignore = "slow"]
fn cli_start_reports_why_the_node_cannot_run() {
    let node = Machine::new();
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("its address");
    let answer = node.try_run(&format!("start --listen {address}"));
    answer.is_refused(2, "node/listen_in_use");
    assert!(!node.0.home().exists());

    node.run(&format!("init --listen {address}"));
    node.try_run("start").is_refused(2, "node/listen_in_use");
    node.run("config set listen 127.0.0.1:0");

    let secret = node.0.dir.path().join("secret");
    overlane_os::create_private(&secret).expect("a file");
    fs::write(&secret, "correct horse battery\n").expect("written");
    node.run("key seal --passphrase-file secret");
    let answer = node.try_run("start");
    assert_eq!(answer.json()["error"], "home/key_locked");
    node.run("config set key.passphrase_file secret");
    node.run("start");
    let answer = node.try_run("start --private");
    answer.is_refused(2, "overlay/not_private");
}

#[test]
fn cli_start_rotates_the_log_of_a_running_node() {
    let node = Machine::new();
    node.run("start --listen 127.0.0.1:0");
    let (log, old) = ("overlane.log", "overlane.log.1");
    let size = |name| fs::metadata(node.0.home().join(name)).map_or(0, |it| it.len());
    let wait_for = |done: &dyn Fn() -> bool| {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !done() {
            assert!(Instant::now() < deadline, "timed out");
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    let file = fs::File::options()
        .write(true)
        .open(node.0.home().join(log));
    file.and_then(|it| it.set_len(8 << 20)).expect("a full log");
    wait_for(&|| size(old) >= 8 << 20 && size(log) < 1 << 20);
    node.run("log debug,rtc=trace,webrtc=trace");
    node.run("peer add http://127.0.0.1:1 --wait 60");
    wait_for(&|| size(log) > 0);
    assert!(size(log) < 1 << 20, "it writes from the start again");
}

/// The manual's TOML blocks, and the `key = value` spans whose key is a configuration key.
fn config_examples() -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut examples = Vec::new();
    for name in crate::cli_tour::pages() {
        let page = fs::read_to_string(root.join(name)).expect("a page");
        for (at, part) in page.split("```").enumerate() {
            if at % 2 == 1 {
                let block = part.strip_prefix("toml\n");
                let block = block.filter(|block| !block.contains("dependencies]"));
                examples.extend(block.map(str::to_owned));
                continue;
            }
            let spans = part.split('`').skip(1).step_by(2).filter(|span| {
                let key = span.split_once(" = ").map(|it| it.0);
                key.is_some_and(|it| overlane_runtime::home::key(it).is_ok())
            });
            examples.extend(spans.map(|span| format!("{span}\n")));
        }
    }
    examples
}

#[test]
#[ignore = "slow"]
fn cli_the_manuals_configuration_examples_work_in_a_new_home() {
    let node = Machine::new();
    node.run("init --private");
    node.run("config set links.bind 127.0.0.1");
    let path = node.0.home().join("config.toml");
    let file = fs::read_to_string(&path).expect("the configuration");
    let ca = node.0.dir.path().join("ca.pem");
    fs::write(&ca, CERTIFICATE).expect("written");
    let examples = config_examples();
    assert!(examples.len() > 15, "{examples:?}");
    for example in examples {
        let example = example.replace("/etc/overlane/office-ca.pem", &ca.to_string_lossy());
        // A header captures the keys below it.
        let text = match example.starts_with('[') {
            true => format!("{file}{example}"),
            false => format!("{example}{file}"),
        };
        fs::write(&path, text).expect("written");
        let checked = node.try_run("config check");
        assert_eq!(checked.code, 0, "{example}{checked:?}");
    }
}

const CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----
MIIBNDCB56ADAgECAhRJgIBE3U7Fn7x/jREcxL0RmPdReTAFBgMrZXAwDzENMAsG
A1UEAwwEdGVzdDAgFw0yNjEyMjYxNTU2MDFaGA8yMTI2MTIwMjE1NTYwMVowDzEN
MAsGA1UEAwwEdGVzdDAqMAUGAytlcAMhAKplgds0hkfWhQ7PSWICththVKSsit+4
mF6vRxU6fHeUo1MwUTAdBgNVHQ4EFgQUuLrudcotWhZ6J0ti3viaTyVQ34kwHwYD
VR0jBBgwFoAUuLrudcotWhZ6J0ti3viaTyVQ34kwDwYDVR0TAQH/BAUwAwEB/zAF
BgMrZXADQQD5DQSGe443peIMQIIV5s57So6TfXaTsCjjCwObJhjECjxGLfnMU332
pTC8n69121dmXcMAc5KxjVvV2QJZaAgI
-----END CERTIFICATE-----
";
