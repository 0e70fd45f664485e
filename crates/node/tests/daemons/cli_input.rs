//! The program takes input as people type it.

use std::fs;
use std::io::Seek;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use crate::support::{Answer, Pair, Place, host};

fn with_input(place: &Place, args: &[&str], input: &[u8]) -> std::process::Output {
    let path = place.dir.path().join("input");
    fs::write(&path, input).expect("written");
    let mut command = place.command(args);
    command.stdin(fs::File::open(path).expect("opened"));
    command.output().expect("a process")
}

#[track_caller]
fn succeeds(answer: Answer) -> Answer {
    assert_eq!(answer.code, 0, "{answer:?}");
    answer
}

#[test]
#[ignore = "slow"]
fn cli_addresses_and_durations_are_taken_as_typed() {
    let (here, there) = (Place::new(), Place::with_node());
    succeeds(here.overlane(["init", "--listen", " localhost:0\r"]));
    let (_sender, receiver) = (here.daemon(), there.daemon());
    let port = receiver.url().rsplit(':').next().expect("a port");
    succeeds(here.overlane(["peer", "add", &format!(":{port}\r\n")]));
    succeeds(here.overlane(["health", "--links", "1", "--wait", "1m"]));
    succeeds(here.overlane(["health", "--wait", "0.5"]));
    let peers = here.overlane(["peer", "list", "--json"]).json();
    assert_eq!(peers["peers"][0]["url"], receiver.url(), "{peers}");
    succeeds(here.overlane(["peer", "drop", host(receiver.url())]));
    let refused = here.overlane(["health", "--wait", "2h", "--json"]);
    refused.is_refused(2, "cli/usage");
}

#[test]
fn cli_a_ticket_for_another_command_names_that_command() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let invitation = succeeds(place.overlane(["invite"])).out;
    for (command, ticket, code, right) in [
        ("join", "group:00", "ticket/malformed", "group join"),
        ("join", " ref:00\r\n", "ticket/malformed", "fetch"),
        ("fetch", &invitation, "refs/bad_ticket", "join"),
        (
            "group join",
            "delegate:1",
            "group/bad_ticket",
            "key delegate",
        ),
    ] {
        let refused = place.overlane(command.split(' ').chain([ticket, "--json"]));
        let next = format!("pass it to `overlane {right}`");
        assert_eq!(refused.is_refused(2, code)["next"], next);
    }
    let other = Place::with_node();
    let piped = format!("\u{feff}{}\r\n", invitation.trim());
    let joined = with_input(&other, &["join", "-"], piped.as_bytes());
    assert!(joined.status.success(), "{joined:?}");
}

#[test]
#[ignore = "slow"]
fn cli_text_after_receipt_leaves_stdin_unread() {
    let pair = Pair::linked();
    let to = pair.receiver.did();
    let path = pair.here.dir.path().join("list");
    fs::write(&path, "the loop's next line\n").expect("written");
    let mut list = fs::File::open(path).expect("opened");
    for (args, warns) in [
        (&[to, "--receipt", "one"][..], true),
        (&[to, "--namespace=n", "--receipt", "two"], true),
        (&[to, "three", "--receipt"], false),
        (&["--receipt", to, "four"], false),
    ] {
        let mut command = pair.here.command(["send", "--wait", "1m"]);
        command.args(args).stdin(list.try_clone().expect("cloned"));
        let sent = command.output().expect("a process");
        assert!(sent.status.success(), "{sent:?}");
        let warning = String::from_utf8_lossy(&sent.stderr);
        assert_eq!(warning.contains("--receipt-file"), warns, "{sent:?}");
        assert_eq!(list.stream_position().expect("a position"), 0, "{args:?}");
    }
    let received = pair.there.overlane(["recv", "--timeout", "0"]);
    assert_eq!(received.out, "one\ntwo\nthree\nfour\n");
}

#[test]
#[ignore = "slow"]
fn cli_a_body_and_its_receipt_use_stdin_and_stdout() {
    let pair = Pair::linked();
    let to = pair.receiver.did();
    let args = ["send", to, "-", "--receipt-file", "-", "--wait", "1m"];
    let sent = with_input(&pair.here, &args, b"body");
    assert!(sent.status.success(), "{sent:?}");
    let received = pair.there.overlane(["recv", "--timeout", "0"]);
    assert_eq!(received.out, "body\n");
    for ending in ["", "\n", "\r\n"] {
        let receipt = [&sent.stdout, ending.as_bytes()].concat();
        let verified = with_input(&pair.here, &["receipt", "verify", "-"], &receipt);
        assert!(verified.status.success(), "{verified:?}");
    }
    assert!(!pair.here.dir.path().join("-").exists());
}

#[test]
#[ignore = "slow"]
fn cli_sequence_numbers_have_an_exact_string_in_json() {
    let pair = Pair::linked();
    let exact = |value: &Value| {
        let sequence = value["sequence"].as_u64().expect("a sequence");
        assert!(sequence > 1 << 53);
        assert_eq!(value["sequence_str"], sequence.to_string(), "{value}");
    };
    let sent = pair.send(&["hello", "--receipt", "--wait", "1m"]);
    for value in [&sent, &sent["receipt"], &pair.take()] {
        exact(value);
    }
    let document = pair.here.overlane(["api", "--openapi"]).json();
    let fields = &document["components"]["schemas"]["SendReceipt"]["properties"];
    assert_eq!(fields["sequence_str"]["type"], "string");
}

#[test]
#[ignore = "slow"]
fn cli_a_passphrase_opens_its_key_in_either_unicode_form() {
    let place = Place::new();
    let file = |name: &str, text: &str| {
        let path = place.dir.path().join(name);
        fs::write(&path, text).expect("written");
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).expect("private");
    };
    file("nfd", "cafe\u{301} au lait \r\n");
    file("nfc", "caf\u{e9} au lait");
    succeeds(place.overlane([
        "init",
        "--listen",
        "localhost:0",
        "--passphrase-file",
        "nfd",
    ]));
    let mut daemon = place.start(["run", "--json", "--set", "key.passphrase_file=nfc"]);
    assert_eq!(daemon.line()["up"], true);
}

#[cfg(target_os = "linux")]
#[test]
fn cli_a_node_in_a_deep_home_runs_and_stops() {
    let place = Place::new();
    let deep = place.dir.path().join("d".repeat(200));
    let at = |args: &[&'static str]| [&["--home", deep.to_str().expect("text")], args].concat();
    succeeds(place.overlane(at(&["init", "--listen", "localhost:0"])));
    let mut daemon = place.start(at(&["run", "--json"]));
    assert_eq!(daemon.line()["up"], true);
    succeeds(place.overlane(at(&["health"])));

    assert_eq!(succeeds(place.overlane(at(&["stop"]))).out, "stopped\n");
    succeeds(place.overlane(at(&["replay", "verify"])));
    assert_eq!(daemon.child.wait().expect("its end").code(), Some(0));
    let again = succeeds(place.overlane(at(&["stop", "--json"])));
    assert_eq!(again.json()["was_running"], false);
}

#[test]
fn cli_help_is_a_command() {
    let place = Place::new();
    let help = succeeds(place.overlane(["help", "group", "post"])).out;
    assert_eq!(help, place.overlane(["group", "post", "--help"]).out);
    assert!(succeeds(place.overlane(["help"])).out.contains("Commands:"));
}

#[test]
fn cli_help_fits_one_screen_and_all_lists_every_command() {
    let place = Place::new();
    let short = succeeds(place.overlane(["help"])).out;
    assert!(short.lines().count() <= 24, "{short}");
    assert!(short.lines().all(|it| it.len() <= 80), "{short}");
    assert!(short.contains("help --all"), "{short}");
    assert_eq!(short, succeeds(place.overlane(["-h"])).out);

    let all = succeeds(place.overlane(["help", "--all"])).out;
    assert_eq!(short, succeeds(place.overlane(["--help"])).out);
    assert!(short.contains("\n  member ") && short.contains("--team"));
    assert!(all.contains("\n    rename ") && all.contains("\n      verify "));
    let (_, section) = all.split_once("\nCommands:\n").expect("a section");
    let lines = section.lines().take_while(|it| !it.is_empty());
    let names = lines.filter_map(|it| it.strip_prefix("  ")?.split(' ').next());
    let mut listed: Vec<_> = names.filter(|name| !["", "help"].contains(name)).collect();
    listed.sort_unstable();
    let fish = succeeds(place.overlane(["completions", "fish"])).out;
    let top = fish.lines().filter(|it| it.contains("needs_command"));
    let names = top.filter_map(|it| it.split_once(" -a \"")?.1.split('"').next());
    let mut known: Vec<_> = names.filter(|it| *it != "help").collect();
    known.sort_unstable();
    assert!(known.len() > 30, "{fish}");
    assert_eq!(listed, known);
}

#[test]
fn cli_a_misplaced_database_url_is_refused_without_its_password() {
    let (place, url) = (Place::with_node(), "postgres://ann:s3cret@127.0.0.1:1/db");
    for command in [
        "store migrate --to",
        "run --set",
        "peer add",
        "join",
        "bench",
        "explain",
    ] {
        for format in [None, Some("--json")] {
            let answer = place.overlane(format.into_iter().chain(command.split(' ')).chain([url]));
            assert!(
                answer.code != 0 && !format!("{answer:?}").contains("s3cret"),
                "{answer:?}"
            );
        }
    }
}

#[test]
fn cli_an_overlong_option_is_not_blamed_on_the_node() {
    let place = Place::with_store("Journal");
    let _daemon = place.daemon();
    let long = format!("a={}", "b".repeat(70_000));
    for (command, flag) in [
        ("send", "--header"),
        ("send", "--namespace"),
        ("request", "--header"),
    ] {
        let answer = place.overlane([command, "self", "hello", flag, &long]);
        assert_eq!(answer.code, 2, "{}", answer.err);
        assert!(
            answer.err.contains("api/options_too_long"),
            "{}",
            answer.err
        );
    }
}

#[test]
fn cli_a_receipt_from_self_is_refused_before_the_message_is_sent() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let refused = place.overlane(["send", "self", "contract", "--receipt"]);
    assert_eq!(refused.code, 2, "{refused:?}");
    assert!(refused.err.contains("no receipt"), "{refused:?}");
    assert_eq!(place.overlane(["recv", "--timeout", "0"]).out, "");
}

#[test]
#[cfg(target_os = "linux")]
fn cli_a_credential_is_hidden_also_under_the_dynamic_loader() {
    let place = Place::with_node();
    let maps = fs::read_to_string("/proc/self/maps").expect("read");
    let loader = maps.split_whitespace().find(|word| word.contains("/ld-"));
    let servers = r#"ice.servers=[{url="turn:127.0.0.1:9",username="u",credential="hunter2"}]"#;
    let mut daemon = std::process::Command::new(loader.expect("a dynamic loader"))
        .arg(env!("CARGO_BIN_EXE_overlane"))
        .arg("--home")
        .arg(place.home())
        .args(["run", "--stop-on-eof", "--set", servers])
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::null())
        .spawn()
        .expect("a process");
    succeeds(place.overlane(["health", "--wait", "60"]));
    let listed = fs::read_to_string(format!("/proc/{}/cmdline", daemon.id())).expect("read");
    assert!(listed.contains("--set") && !listed.contains("hunter2"));
    drop(daemon.stdin.take());
    assert!(daemon.wait().expect("ended").success());
}

#[test]
#[cfg(target_os = "linux")]
fn cli_a_ticket_does_not_stay_in_the_process_list() {
    let pair = Pair::linked();
    let file = pair.there.dir.path().join("file");
    fs::write(&file, "content").expect("written");
    let shared = succeeds(pair.there.overlane(["share", file.to_str().expect("text")]));
    let ticket = shared.out.trim();
    drop(pair.receiver);
    let mut command = pair.here.command(["fetch", ticket, "--wait", "--output"]);
    command.arg(pair.here.dir.path().join("copy"));
    let mut fetch = command
        .stderr(std::process::Stdio::null())
        .spawn()
        .expect("a process");
    crate::support::eventually(|| {
        let listed =
            fs::read_to_string(format!("/proc/{}/cmdline", fetch.id())).unwrap_or_default();
        listed.contains("--wait") && !listed.contains(ticket)
    });
    fetch.kill().expect("ended");
    fetch.wait().expect("ended");
}
