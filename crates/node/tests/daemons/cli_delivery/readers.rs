//! `recv` and `group log --cursor-file` forget only what their output has taken.

use std::fs::{self, File};
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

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
fn a_signal_ends_the_wait_for_a_reader() {
    let (place, _daemon) = node_with(9);
    let endings = [("-TERM", 0), ("-INT", 130)];
    for (number, (signal, code)) in endings.into_iter().enumerate() {
        let (mut reader, writer) = std::io::pipe().expect("a pipe");
        let mut recv = spawn(&place, "recv", writer);
        assert_eq!(head(&mut reader, 1), lines(number..number + 1));
        kill(signal, &recv.id().to_string());
        assert_eq!(recv.wait().expect("its end").code(), Some(code));
        assert_eq!(object(&place, "queue list")["messages"][0]["attempt"], 0);
    }
    assert_eq!(out(&place, "recv --timeout 0"), lines(2..9));
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn law_a_timeout_neither_repeats_nor_cuts_off_a_slow_readers_message() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let text = ("x".repeat(10_000) + "\n").repeat(2);
    let sent = place.overlane_reading(["send", "self", "--lines"], text.as_bytes());
    assert_eq!(sent.code, 0, "{sent:?}");
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let mut recv = spawn(&place, "recv --timeout 100ms", writer);
    reader.read_exact(&mut [0]).expect("output");
    // The reader's job takes longer than the timeout, and than the patience after a signal.
    std::thread::sleep(std::time::Duration::from_secs(6));
    let mut rest = String::new();
    reader.read_to_string(&mut rest).expect("output");
    assert!(recv.wait().expect("its end").success());
    assert!(format!("x{rest}") == text);
    assert_eq!(out(&place, "recv --timeout 0"), "");
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn a_timeout_waits_for_a_reader_that_acknowledges_for_itself_until_it_has_gone() {
    let (place, _daemon) = node_with(3);
    let (reader, writer) = std::io::pipe().expect("a pipe");
    let mut recv = spawn(&place, "recv --no-ack --lease 2s --timeout 100ms", writer);
    eventually(|| object(&place, "status")["delivery"]["leased"] == 1);
    // The reader is at work for longer than the lease.
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(recv.try_wait().expect("its state").is_none());
    drop(reader);
    assert!(recv.wait().expect("its end").success());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux reports unread bytes")]
fn a_reader_that_slows_down_leaves_the_backlog_to_others() {
    for read in [1, 40] {
        let (place, _daemon) = node_with(100);
        let (mut reader, writer) = std::io::pipe().expect("a pipe");
        let mut recv = spawn(&place, "recv --timeout 0", writer);
        assert_eq!(head(&mut reader, read), lines(0..read));
        eventually(|| {
            let depths = &object(&place, "status")["delivery"];
            depths["leased"] == 1 && depths["queue"]["messages"] == 100 - read
        });
        assert_eq!(out(&place, "recv --timeout 0"), lines(read + 1..100));
        assert_eq!(head(&mut reader, 1), lines(read..read + 1));
        assert!(recv.wait().expect("its end").success());
    }
}

#[test]
fn law_an_output_that_cannot_be_written_consumes_nothing() {
    let (place, _daemon) = node_with(3);
    let shell = |command: &str| {
        let mut shell = Command::new("sh");
        shell.args([
            "-c",
            &format!("\"$0\" {command}"),
            env!("CARGO_BIN_EXE_overlane"),
        ]);
        shell.env("OVERLANE_HOME", place.home());
        shell
            .current_dir(place.dir.path())
            .output()
            .expect("a shell")
    };
    for command in [
        "recv --timeout 0 >&-",
        "recv --timeout 0 <&- >&-",
        "recv --timeout 0 1</dev/null",
        "recv --timeout 0 --exec cat >&-",
        "request self ping >&-",
        "group log notes --cursor-file cursor >&-",
    ] {
        let ran = shell(command);
        let error = String::from_utf8_lossy(&ran.stderr);
        assert_eq!(ran.status.code(), Some(2), "{command}: {error}");
        assert!(error.contains("standard output is closed"), "{error}");
    }
    // Python's `DEVNULL` is open for reading too.
    for command in ["recv --count 1 >/dev/null", "recv --count 1 1<>/dev/null"] {
        assert!(shell(command).status.success(), "{command}");
    }
    assert_eq!(out(&place, "recv --timeout 0"), lines(2..3));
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

#[test]
#[cfg(target_os = "linux")]
#[ignore = "slow"]
fn a_slow_reader_of_saved_files_leaves_no_second_copy() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let folder = place.dir.path();
    for number in 0..4 {
        fs::write(folder.join("report.txt"), number.to_string()).expect("a file");
        out(&place, "send self --file report.txt");
    }
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    let mut recv = spawn(&place, "recv --save saved --count 4", writer);
    for number in 0..4 {
        let path = folder.join(head(&mut reader, 1).trim_end());
        // The first is read at once, so that the next batch has several.
        std::thread::sleep(std::time::Duration::from_secs(number.min(1)));
        assert_eq!(
            fs::read_to_string(&path).expect("a file"),
            number.to_string()
        );
        fs::remove_file(path).expect("its removal");
    }
    assert!(recv.wait().expect("its end").success());
    let left = fs::read_dir(folder.join("saved")).expect("the folder");
    assert_eq!(left.count(), 0);
}
