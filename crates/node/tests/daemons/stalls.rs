//! A daemon whose output is blocked or whose address is late, and commands whose daemon is suspended.

use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Stdio;
use std::{fs, thread};

use crate::support::{Place, Running, eventually, run_text};

/// The reading end of a stream that is full of empty lines, and its writing end.
fn full_stream() -> (UnixStream, OwnedFd) {
    let (reader, mut writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    while writer.write(b"\n").is_ok() {}
    writer.set_nonblocking(false).unwrap();
    (reader, writer.into())
}

#[test]
#[ignore = "slow"]
fn cli_a_node_starts_works_and_stops_while_both_streams_are_blocked() {
    let place = Place::with_node();
    let (_reader, writer) = full_stream();
    let mut command = place.command(["run", "--stop-on-eof"]);
    // This is logged as a warning.
    command.env("OVERLANE_MISSPELT", "1").stdin(Stdio::piped());
    command.stdout(writer.try_clone().unwrap()).stderr(writer);
    let mut daemon = command.spawn().unwrap();
    run_text(&place, &["health", "--wait", "90"]);
    run_text(&place, &["send", "self", "hello"]);
    assert_eq!(run_text(&place, &["recv", "--count", "1"]), "hello\n");
    eventually(|| run_text(&place, &["health"]).contains("the log is blocked"));
    assert!(
        place
            .overlane(["doctor"])
            .out
            .contains("the log is blocked")
    );
    run_text(&place, &["stop"]);
    assert_eq!(daemon.wait().unwrap().code(), Some(0));
}

#[test]
fn cli_a_log_that_resumes_gets_its_waiting_lines() {
    let place = Place::with_store("files");
    let (reader, writer) = full_stream();
    let mut command = place.command(["run", "--json"]);
    command.env("OVERLANE_MISSPELT", "1");
    let mut daemon = Running::with_log(command, writer);
    assert_eq!(daemon.line()["up"], true);
    let mut lines = BufReader::new(reader).lines();
    assert!(lines.any(|line| line.unwrap().contains("OVERLANE_MISSPELT")));
}

#[test]
#[ignore = "slow"]
fn cli_every_command_gives_up_on_a_suspended_node() {
    let place = &Place::with_node();
    let daemon = place.daemon();
    let mut command = place.command("send self --lines --reconnect 0 --json".split(' '));
    command.stdin(Stdio::piped());
    let mut import = Running::of(command);
    let mut input = import.child.stdin.take().unwrap();
    writeln!(input, "first").unwrap();
    run_text(place, &["recv", "--count", "1"]);
    daemon.running.signal("-STOP");
    writeln!(input, "in flight").unwrap();
    thread::scope(|scope| {
        for (line, code) in [
            ("health", 1),
            ("health --wait 2", 1),
            ("doctor", 1),
            ("status", 5),
            ("start", 5),
            ("metrics", 5),
            ("invite", 5),
            ("outbox list", 5),
            ("group list", 5),
            ("backup copy", 5),
            ("recv", 5),
            ("events", 5),
        ] {
            scope.spawn(move || {
                let answer = place.overlane(line.split(' ').chain(["--json"]));
                assert_eq!(answer.code, code, "{line}: {answer:?}");
                assert!(answer.out.contains("does not answer"), "{line}: {answer:?}");
            });
        }
    });
    assert_eq!(import.line()["uncertain"], 1);
}

#[test]
#[ignore = "slow"]
fn cli_long_work_outlasts_the_watchdog() {
    let healthy = Place::with_node();
    let _healthy_daemon = healthy.daemon();
    let mut idle = healthy.start(["recv", "--json"]);

    let place = Place::with_node();
    let daemon = place.daemon();
    run_text(&place, &["send", "self", "job"]);
    let handler = "touch begun; while [ -e begun ]; do sleep 0.2; done";
    let mut worker = place.start(["recv", "--count", "1", "--exec", handler]);
    let begun = place.dir.path().join("begun");
    eventually(|| begun.exists());
    daemon.running.signal("-STOP");
    // This takes as long as either consumer would take to give up.
    assert_eq!(place.overlane(["recv"]).code, 5);
    daemon.running.signal("-CONT");
    run_text(&place, &["status"]);
    fs::remove_file(begun).unwrap();
    assert_eq!(worker.child.wait().unwrap().code(), Some(0));

    run_text(&healthy, &["send", "self", "late"]);
    assert_eq!(idle.line()["text"], "late");
}

#[test]
#[ignore = "slow"]
fn cli_consumers_can_outwait_a_suspended_node() {
    let (place, watched) = (&Place::with_node(), &Place::with_node());
    let daemons = [place.daemon(), watched.daemon()];
    run_text(place, &["group", "create", "notes"]);
    let start = |place: &Place, line: &str| {
        place.start(format!("{line} --response-timeout never --json").split(' '))
    };
    let mut readers = [
        start(place, "recv --namespace text"),
        start(place, "group log notes --follow"),
    ];
    let mut worker = start(place, "recv --namespace jobs --count 1 --exec true");
    let mut watch = start(watched, "events");
    assert_eq!(watch.line()["event"], "watching");
    for daemon in &daemons {
        daemon.running.signal("-STOP");
    }
    let impatient = place.overlane("recv --response-timeout 1s".split(' '));
    assert_eq!(impatient.code, 5);
    // This takes as long as the others would take to give up.
    assert_eq!(place.overlane(["recv"]).code, 5);
    for daemon in &daemons {
        daemon.running.signal("-CONT");
    }
    run_text(place, &["send", "self", "late"]);
    run_text(place, &["group", "post", "notes", "late"]);
    run_text(place, &["send", "self", "job", "--namespace", "jobs"]);
    run_text(place, &["peer", "add", daemons[1].url()]);
    for reader in &mut readers {
        assert_eq!(reader.line()["text"], "late");
    }
    crate::support::event(&mut watch, "link_up");
    assert_eq!(worker.child.wait().unwrap().code(), Some(0));
    let zero = place.overlane("recv --response-timeout 0".split(' '));
    assert!(zero.code == 2 && zero.err.contains("never"), "{zero:?}");
}

#[test]
fn cli_the_running_release_is_named() {
    let (place, release) = (Place::with_node(), env!("CARGO_PKG_VERSION"));
    let _daemon = place.daemon();
    let status = place.overlane(["status", "--json"]);
    assert_eq!(status.json()["version"], release);
    let metric = format!("overlane_build_info{{version=\"{release}\"}} 1");
    assert!(run_text(&place, &["metrics"]).contains(&metric));
    let bundle: serde_json::Value =
        serde_json::from_str(&run_text(&place, &["support-bundle", "-"])).unwrap();
    assert_eq!(bundle["running_version"], release);
    assert!(!bundle["doctor"].to_string().contains("this program ("));
}

#[test]
fn cli_a_service_is_restarted_for_a_late_address_but_not_for_a_port_in_use() {
    let place = Place::with_store("files");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = &*listener.local_addr().unwrap().to_string();
    let late = "192.0.2.1:7420";
    for (key, address, exit, code) in [
        ("listen", late, 5, "node/listen"),
        ("metrics", late, 5, "cli/metrics_listen"),
        ("listen", taken, 2, "node/listen_in_use"),
        ("metrics", taken, 2, "cli/metrics_listen"),
        ("api.listen", taken, 2, "cli/api_listen"),
    ] {
        let line = format!("run --enrol --json --set metrics_public=true --set {key}={address}");
        let answer = place.overlane(line.split(' '));
        answer.is_refused(exit, code);
        assert_eq!(
            answer.out.contains("program"),
            address == taken,
            "{answer:?}"
        );
    }
}
