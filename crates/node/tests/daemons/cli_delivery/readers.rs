//! `recv` and `group log --cursor-file` forget only what their output has taken.

use std::fs::{self, File};
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Stdio};

use super::{object, out, run};
use crate::support::{Daemon, Place, eventually, kill};

fn lines(numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("line {number}\n")).collect()
}

fn node_with(count: usize) -> (Place, Daemon) {
    let place = Place::with_node();
    let daemon = place.daemon();
    let sent = place.overlane_reading(["send", "self", "--lines"], lines(0..count).as_bytes());
    assert_eq!(sent.code, 0, "{sent:?}");
    eventually(|| object(&place, "status")["delivery"]["queue"]["messages"] == count);
    (place, daemon)
}

fn spawn(place: &Place, command: &str, stdout: impl Into<Stdio>) -> Child {
    let mut command = place.command(command.split(' '));
    command.stdout(stdout).spawn().expect("a process")
}

/// Reads as `head` does: all that is there, until it has this many lines.
fn head(reader: &mut impl Read, count: usize) -> String {
    let (mut text, mut buffer) = (String::new(), [0; 8_192]);
    while text.lines().count() < count {
        let bytes = reader.read(&mut buffer).expect("output");
        assert!(bytes > 0, "the output ended after {text:?}");
        text += str::from_utf8(&buffer[..bytes]).expect("text");
    }
    text
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reports unread bytes")]
fn law_a_reader_that_ends_early_loses_nothing() {
    let (place, _daemon) = node_with(200);
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let mut recv = spawn(&place, "recv", writer);
    assert_eq!(head(&mut reader, 1), lines(0..1));
    drop(reader);
    assert!(recv.wait().expect("its end").success());

    let (mut reader, writer) = UnixStream::pair().expect("sockets");
    let mut recv = spawn(&place, "recv", OwnedFd::from(writer));
    assert_eq!(head(&mut reader, 40), lines(1..41));
    drop(reader);
    assert!(recv.wait().expect("its end").success());

    assert_eq!(object(&place, "queue list")["messages"][0]["attempt"], 0);
    assert_eq!(out(&place, "recv --timeout 0"), lines(41..200));
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn a_timeout_or_a_signal_ends_the_wait_for_a_reader() {
    let (place, _daemon) = node_with(9);
    let endings = [
        ("recv --timeout 0", None, 1),
        ("recv", Some("-TERM"), 0),
        ("recv", Some("-INT"), 130),
    ];
    for (number, (command, signal, code)) in endings.into_iter().enumerate() {
        let (mut reader, writer) = std::io::pipe().expect("a pipe");
        let mut recv = spawn(&place, command, writer);
        assert_eq!(head(&mut reader, 1), lines(number..number + 1));
        if let Some(signal) = signal {
            kill(signal, &recv.id().to_string());
        }
        assert_eq!(recv.wait().expect("its end").code(), Some(code));
        assert_eq!(object(&place, "queue list")["messages"][0]["attempt"], 0);
    }
    assert_eq!(out(&place, "recv --timeout 0"), lines(3..9));
}

#[test]
#[cfg(target_os = "linux")]
fn a_signal_lets_a_busy_reader_take_the_message_in_its_pipe() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let line = "x".repeat(20_000) + "\n";
    let sent = place.overlane_reading(["send", "self", "--lines"], line.repeat(3).as_bytes());
    assert_eq!(sent.code, 0, "{sent:?}");
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let mut recv = spawn(&place, "recv", writer);
    reader.read_exact(&mut [0]).expect("output");
    kill("-TERM", &recv.id().to_string());
    // The reader is still at work when the command sees the signal.
    std::thread::sleep(std::time::Duration::from_millis(500));
    let mut rest = String::new();
    reader.read_to_string(&mut rest).expect("output");
    assert!(recv.wait().expect("its end").success());
    assert!(rest.ends_with('\n'));
    assert!(format!("x{rest}{}", out(&place, "recv --timeout 0")) == line.repeat(3));
}

#[test]
fn one_file_or_binary_body_is_written_exactly() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let (note, copy) = (place.dir.path().join("note"), place.dir.path().join("copy"));
    fs::write(note, "no line feed").expect("written");
    out(&place, "send self --file note");
    assert_eq!(out(&place, "recv --count 1"), "no line feed");
    for body in [vec![0xff; 50_001], b"a\0b".to_vec()] {
        assert_eq!(place.overlane_reading(["send", "self"], &body).code, 0);
        let file = File::create(&copy).expect("a file");
        let mut recv = spawn(&place, "recv --count 1", file);
        assert!(recv.wait().expect("its end").success());
        assert!(fs::read(&copy).expect("a copy") == body);
    }
    out(&place, "send self text");
    assert_eq!(out(&place, "recv --count 1"), "text\n");
}

#[test]
fn a_bare_recv_leaves_an_applications_messages() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    out(&place, "app add billing");
    out(&place, "send self invoice --namespace billing.invoices");
    out(&place, "send self hello");
    assert_eq!(out(&place, "recv --timeout 0"), "hello\n");
    assert_eq!(
        out(&place, "recv --namespace billing.* --count 1"),
        "invoice\n"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reports unread bytes")]
fn law_a_cursor_file_passes_only_the_posts_that_were_read() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    out(&place, "group create notes");
    let post = ["group", "post", "notes", "--lines"];
    assert_eq!(
        place.overlane_reading(post, lines(0..100).as_bytes()).code,
        0
    );
    let log = "group log notes --cursor-file cursor";
    let mut printed = String::new();
    for count in [0, 1, 30] {
        let (mut reader, writer) = std::io::pipe().expect("a pipe");
        let mut child = spawn(&place, log, writer);
        printed += &head(&mut reader, count);
        drop(reader);
        assert!(child.wait().expect("its end").success());
    }
    assert_eq!(printed.lines().count(), 31);
    printed += &run(&place, log).out;
    assert_eq!(printed, out(&place, "group log notes"));
}
