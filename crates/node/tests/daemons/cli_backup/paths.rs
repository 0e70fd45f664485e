//! A path means what it means to the caller, whatever the daemon's sandbox or user.
//!
//! These tests need mount namespaces, root or strace. Each says so and skips where it lacks them.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use axum::http::Method;
use overlane_daemon::api::{Call, Client, ClientError};
use overlane_runtime::home::{self, Home, Piece};
use serde_json::{Value, json};

use crate::support::{Place, Running, run_json};

const PROGRAM: &str = env!("CARGO_BIN_EXE_overlane");

const NOBODY: u32 = 65_534;

/// With a user namespace, as in the packaged unit, the daemon cannot inspect its callers.
const LIKE_THE_UNIT: &str = "-Urm";

fn write(place: &Place, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
    let path = place.dir.path().join(name);
    fs::create_dir_all(path.parent().expect("a parent")).expect("created");
    fs::write(&path, content).expect("written");
    path
}

fn entries(dir: &Path) -> usize {
    fs::read_dir(dir).map_or(0, Iterator::count)
}

/// Runs `overlane` through a wrapper such as `unshare`.
fn wrapped(place: &Place, wrapper: &[&str], program: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(wrapper[0]);
    command.args(&wrapper[1..]).arg(program).args(args);
    command
        .env("OVERLANE_HOME", place.home())
        .current_dir(place.dir.path())
        .stdin(Stdio::null());
    command
}

/// Starts a daemon with a private `tmp`, a read-only `mnt` and an empty `users`.
fn sandboxed(place: &Place, flags: &str) -> Option<Running> {
    for name in ["tmp", "mnt", "users", "systemd-private-1/tmp"] {
        fs::create_dir_all(place.dir.path().join(name)).expect("created");
    }
    let script = "mount --bind systemd-private-1/tmp tmp && mount -t tmpfs -o ro none users \
                  && mount -t tmpfs -o ro none mnt && exec \"$@\"";
    let wrapper = ["unshare", flags, "sh", "-c", script, "sh"];
    let trial = wrapped(place, &wrapper, "true".as_ref(), &[]).output();
    if !trial.is_ok_and(|it| it.status.success()) {
        crate::support::skip(format_args!("`unshare {flags}` cannot mount here"));
        return None;
    }
    let run = wrapped(place, &wrapper, PROGRAM.as_ref(), &["run", "--json"]);
    let mut daemon = Running::of(run);
    assert_eq!(daemon.line()["up"], true);
    Some(daemon)
}

fn code_of(request: impl Future<Output = Result<Value, ClientError>>) -> String {
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let answer = runtime.block_on(request);
    answer.map_or_else(|error| error.code().to_owned(), |_| "ok".to_owned())
}

#[test]
#[ignore = "slow"]
fn cli_backup_is_where_the_caller_named_it() {
    let place = Place::with_node();
    let Some(mut daemon) = sandboxed(&place, LIKE_THE_UNIT) else {
        return;
    };
    let stranger = "ab".repeat(20);
    run_json(&place, &["send", &stranger, "queued", "--wait", "0"]);
    let targets = ["tmp/monday", "mnt/monday", "users/ann/new/monday"];
    for to in targets {
        run_json(&place, &["backup", to]);
    }
    assert_eq!(daemon.terminate(), Some(0));
    assert_eq!(entries(&place.dir.path().join("systemd-private-1/tmp")), 0);
    for (number, from) in targets.into_iter().enumerate() {
        run_json(&place, &["--home", &format!("h{number}"), "restore", from]);
    }
    let mut restored = place.start(["--home", "h0", "run", "--json"]);
    restored.line();
    let outbox = run_json(&place, &["--home", "h0", "outbox", "list"]);
    assert_eq!(outbox["messages"][0]["to"], stranger, "{outbox}");
}

#[test]
#[ignore = "slow"]
fn cli_routes_refuse_a_path_that_the_caller_does_not_share() {
    for flags in [LIKE_THE_UNIT, "-m"] {
        let place = Place::with_node();
        let Some(_daemon) = sandboxed(&place, flags) else {
            continue;
        };
        write(&place, "tmp/report", "the caller's");
        write(&place, "systemd-private-1/tmp/report", "the daemon's");
        write(&place, "common", "both see this");
        symlink(place.dir.path().join("tmp"), place.dir.path().join("link")).expect("linked");
        let client = Client::of(&Home::at(place.home()));
        let ask = |route, path: &Path| {
            code_of(client.call(Method::POST, route, &json!({ "path": path })))
        };
        for (route, name, code) in [
            ("/v1/backup", "tmp/new/monday", "api/private_path"),
            ("/v1/backup", "link/monday", "api/private_path"),
            ("/v1/backup", "monday", "ok"),
            ("/v1/share", "tmp/report", "api/private_path"),
            ("/v1/share", "link/report", "api/private_path"),
            ("/v1/share", "common", "ok"),
        ] {
            let path = place.dir.path().join(name);
            assert_eq!(ask(route, &path), code, "{flags} {route} {name}");
        }
        assert_eq!(ask("/v1/share", "common".as_ref()), "api/relative_path");
    }
}

#[test]
#[ignore = "slow"]
fn cli_share_serves_the_callers_file_until_it_is_revoked() {
    let (ann, ben) = (Place::with_node(), Place::with_node());
    let Some(mut daemon) = sandboxed(&ann, LIKE_THE_UNIT) else {
        return;
    };
    let _ben = ben.daemon();
    let large = vec![7; 700_000];
    write(&ann, "tmp/report", "the caller's");
    write(&ann, "systemd-private-1/tmp/report", "the daemon's");
    write(&ann, "users/photos/2026/large", &large);
    write(&ann, "users/empty", "");
    write(&ann, "common", "both see this");
    let shared = ["tmp/report", "users/photos", "users/empty", "common"].map(|path| {
        let shared = run_json(&ann, &["share", path]);
        assert_eq!(shared["copied"], path != "common", "{shared}");
        shared["number"].to_string()
    });
    assert_eq!(daemon.terminate(), Some(0));
    let interrupted = write(&ann, "home/shares/interrupted/part", "x");
    let _daemon = sandboxed(&ann, LIKE_THE_UNIT);
    for number in &shared {
        let ticket = run_json(&ann, &["ref", "ticket", number]);
        run_json(&ben, &["fetch", ticket["ticket"].as_str().expect("text")]);
    }
    let fetched = |name| fs::read(ben.dir.path().join(name)).expect("fetched");
    assert_eq!(fetched("report"), b"the caller's");
    assert_eq!(fetched("photos/2026/large"), large);
    assert_eq!(fetched("empty"), b"");

    run_json(&ann, &["ref", "revoke", &shared[0], "--reason", "old"]);
    let unfetched = run_json(&ann, &["share", "tmp/report"])["number"].to_string();
    run_json(&ann, &["ref", "drop", &unfetched]);
    assert_eq!(entries(&ann.home().join("shares")), 2);
    assert!(!interrupted.exists());
}

#[test]
fn cli_bad_copy_is_refused_and_leaves_nothing() {
    let place = Place::with_node();
    let _daemon = place.daemon();
    let client = Client::of(&Home::at(place.home()));
    let upload = |name: &str, size: u64, body: &'static str| {
        let call = Call::post("/v1/share/copy")
            .param("name", name)
            .param("size", size)
            .param("hash", blake3::hash(b"text"));
        code_of(client.post_stream(call, body.into()))
    };
    for name in ["", "/", ".", "..", "../x", "/x", "x/.", "x//", "folder/"] {
        assert_eq!(upload(name, 4, "text"), "api/bad_request", "{name}");
    }
    for body in ["tex", "test", "texts"] {
        assert_eq!(upload("x", 4, body), "api/bad_request", "{body}");
    }
    assert_eq!(upload("x", u64::MAX, ""), "share/no_room");
    assert_eq!(entries(&place.home().join("shares")), 0);
    assert_eq!(upload("x", 4, "text"), "ok");
}

#[test]
#[ignore = "needs root"]
fn cli_root_backs_up_and_shares_for_another_user() {
    let as_nobody = |mut command: Command| {
        command.uid(NOBODY).gid(NOBODY);
        command
    };
    if as_nobody(Command::new("true")).status().is_err() {
        return crate::support::skip(format_args!("only root can become user {NOBODY}"));
    }
    let place = Place::new();
    let (root, program) = (place.dir.path(), place.dir.path().join("overlane"));
    if fs::hard_link(PROGRAM, &program).is_err() {
        fs::copy(PROGRAM, &program).expect("copied");
    }
    std::os::unix::fs::chown(root, Some(NOBODY), Some(NOBODY)).expect("given away");
    let nobody = |args: &[&str]| as_nobody(wrapped(&place, &["env"], &program, args));
    let run = |args: &[&str]| nobody(args).output().expect("a process");
    assert!(run(&["init", "--listen", "127.0.0.1:0"]).status.success());
    let mut daemon = Running::of(nobody(&["run", "--json"]));
    daemon.line();

    let secret = write(&place, "roots/secret", "only root reads this");
    fs::set_permissions(&secret, Permissions::from_mode(0o600)).expect("set");
    fs::set_permissions(root.join("roots"), Permissions::from_mode(0o755)).expect("set");
    assert_eq!(run_json(&place, &["share", "roots/secret"])["copied"], true);
    run_json(&place, &["backup", "roots/new/running"]);
    assert_eq!(daemon.terminate(), Some(0));
    run_json(&place, &["backup", "roots/stopped"]);
    for (home, from) in [("a", "roots/new/running"), ("b", "roots/stopped")] {
        let restored = run(&["--home", home, "restore", from]);
        assert!(restored.status.success(), "{restored:?}");
    }
    let mut files = fs::read_dir(place.home()).expect("listed").flatten();
    assert!(files.all(|it| it.metadata().expect("there").uid() == NOBODY));

    std::os::unix::fs::chown(root.join("roots/stopped"), Some(0), None).expect("taken");
    let denied = run(&["--home", "c", "restore", "roots/stopped"]);
    assert!(String::from_utf8_lossy(&denied.stderr).contains("backup/denied"));
    // The backup goes to the home's owner, who must not get root's files that way.
    symlink(&secret, place.home().join("contacts.json")).expect("linked");
    let refused = place.overlane(["backup", "roots/leak", "--json"]);
    refused.is_refused(4, "home/folder_open");
    assert!(!root.join("roots/leak").exists());
}

#[test]
#[ignore = "needs strace"]
fn cli_new_directories_are_flushed_with_their_parents() {
    let place = Place::with_node();
    let root = place.dir.path().canonicalize().expect("a path");
    let strace = ["strace", "-f", "-y", "-o", "trace", "-e", "trace=fsync"];
    let trial = wrapped(&place, &strace, "true".as_ref(), &[]).output();
    if !trial.is_ok_and(|it| it.status.success()) {
        return crate::support::skip("strace does not work here");
    }
    let _daemon = place.daemon();
    for (line, dir, file) in [
        ("--home a/new init", "a", "account.new"),
        ("backup b/new", "b", "account.key"),
        ("--home c/new restore b/new", "c", "config.toml"),
    ] {
        let args: Vec<_> = line.split(' ').collect();
        let traced = wrapped(&place, &strace, PROGRAM.as_ref(), &args).output();
        assert!(traced.expect("a process").status.success(), "{line}");
        let trace = fs::read_to_string(root.join("trace")).expect("a trace");
        for path in root.join(dir).join("new").join(file).ancestors().take(4) {
            let flushed = trace.contains(&format!("<{}>", path.display()));
            assert!(flushed, "{line}: {path:?} in {trace}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn cli_backup_is_complete_or_absent() {
    let place = Place::with_node();
    let root = place.dir.path();
    assert_eq!(place.daemon().running.terminate(), Some(0));
    let inside = place.overlane(["backup", "home/queues/copy", "--json"]);
    inside.is_refused(2, "backup/no_place");

    // The node follows links, so a backup must too.
    for name in ["queues", "config.toml"] {
        fs::rename(place.home().join(name), root.join(name)).expect("moved");
        symlink(root.join(name), place.home().join(name)).expect("linked");
    }
    run_json(&place, &["backup", "linked"]);
    assert!(entries(&root.join("linked/queues")) > 0);
    // Some file systems report every file as readable by all.
    let key = root.join("linked/account.key");
    fs::set_permissions(key, Permissions::from_mode(0o755)).expect("set");
    run_json(&place, &["--home", "again", "restore", "linked"]);
    run_json(&place, &["--home", "again", "id"]);
    assert!(root.join("again/config.toml").is_file());

    let backup = || place.overlane(["backup", "new/partial", "--json"]);
    fs::remove_file(root.join("config.toml")).expect("removed");
    backup().is_refused(4, "home/io");
    fs::remove_dir_all(root.join("queues")).expect("removed");
    backup().is_refused(4, "store/damaged");
    for name in ["../escaped", "queues/../../escaped", "/escaped", "other"] {
        let (home, to) = (Home::at(place.home()), root.join("new"));
        let written = home::backup_with(&home, &to, |it| it.write(Piece::File(name)));
        let error = written.expect_err("refused").to_string();
        assert!(error.contains("not part of a home"), "{name}: {error}");
    }
    assert!(!root.join("new").exists());
}

#[test]
#[ignore = "slow"]
fn cli_abandoned_backup_does_not_pause_the_node() {
    let place = Place::with_node();
    let mut daemon = place.daemon();
    // More than the buffers between the daemon and its caller hold.
    write(&place, "home/queues/ballast", vec![0; 16 << 20]);
    let begin = || {
        let mut socket = UnixStream::connect(place.home().join("overlane.sock")).expect("a node");
        let request = "POST /v1/backup/stream HTTP/1.0\r\nContent-Type: application/json\r\n\
                       Content-Length: 2\r\n\r\n{}";
        socket.write_all(request.as_bytes()).expect("sent");
        socket.read_exact(&mut [0]).expect("a response");
        socket
    };
    let send = || run_json(&place, &["send", &"ab".repeat(20), "text", "--wait", "0"]);
    drop(begin());
    send();
    let mut stalled = begin();
    send();
    let mut rest = Vec::new();
    stalled.read_to_end(&mut rest).expect("its end");
    assert!(!String::from_utf8_lossy(&rest).contains(r#""event":"end""#));
    let _stalled = begin();
    assert_eq!(daemon.running.terminate(), Some(0));
}

#[test]
fn cli_key_export_touches_no_other_file() {
    let place = Place::with_node();
    let neighbour = write(&place, "key.new", "precious");
    let secret = write(&place, "secret", [7; 32]);
    fs::set_permissions(secret, Permissions::from_mode(0o600)).expect("set");
    run_json(
        &place,
        &["key", "export", "key.old", "--key-file", "secret"],
    );
    assert_eq!(fs::read(neighbour).expect("kept"), b"precious");
    run_json(
        &place,
        &[
            "--home",
            "b",
            "key",
            "import",
            "key.old",
            "--key-file",
            "secret",
        ],
    );
}
