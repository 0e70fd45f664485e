//! The local API's socket refuses other users, both by its file mode and by peer credentials.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use crate::support::Place;

/// Nobody: a user that owns nothing here.
const OTHER: u32 = 65_534;

fn open_to_all(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("a mode");
}

/// Puts the program where every user can run it.
fn program_for_all(place: &Place) -> std::path::PathBuf {
    let program = place.dir.path().join("overlane");
    let built = env!("CARGO_BIN_EXE_overlane");
    if fs::hard_link(built, &program).is_err() {
        fs::copy(built, &program).expect("copied");
    }
    program
}

/// Runs the command as `user`, without the test's groups.
fn answered(program: &Path, place: &Place, user: u32) -> Output {
    let mut command = Command::new(program);
    command
        .args(["status", "--json"])
        .env("OVERLANE_HOME", place.home());
    command
        .current_dir("/")
        .stdin(Stdio::null())
        .uid(user)
        .gid(user);
    command.output().expect("a process")
}

/// Whether the test can switch to another user. Prints the reason if not.
fn can_become_another() -> bool {
    let mut command = Command::new("true");
    match command.uid(OTHER).gid(OTHER).status() {
        Ok(status) => {
            assert!(status.success());
            true
        }
        Err(why) => {
            crate::support::skip(format_args!(
                "this process may not become user {OTHER} (run it as root): {why}"
            ));
            false
        }
    }
}

#[test]
#[ignore = "needs root"]
fn cli_socket_admits_the_configured_group_and_no_other() {
    if !can_become_another() {
        return;
    }
    let place = Place::with_node();
    let unknown = place.overlane(["run", "--set", "api.group=no-such-group"]);
    assert!(
        unknown.code != 0 && unknown.err.contains("no such group"),
        "{unknown:?}"
    );
    let mut daemon = place.start(["run", "--json", "--set", &format!("api.group={OTHER}")]);
    assert_eq!(daemon.line()["up"], true);
    open_to_all(place.dir.path(), 0o755);
    let program = program_for_all(&place);
    let codes = || [OTHER, OTHER - 1].map(|user| answered(&program, &place, user).status.code());
    assert_eq!(codes(), [Some(0), Some(2)]);
    open_to_all(&place.home(), 0o755);
    assert_eq!(codes(), [Some(0), Some(2)]);
}

#[test]
#[ignore = "needs root"]
fn cli_socket_refuses_other_users() {
    if !can_become_another() {
        return;
    }
    let place = Place::with_node();
    let log = place.dir.path().join("log");
    let to = fs::File::create(&log).expect("a file");
    let mut daemon = crate::support::Running::with_log(place.command(["run", "--json"]), to);
    assert_eq!(daemon.line()["up"], true);
    let program = program_for_all(&place);
    let socket = place.home().join("overlane.sock");
    let refused = |why: &str| {
        let Output { status, stdout, .. } = answered(&program, &place, OTHER);
        let text = String::from_utf8(stdout).expect("text");
        assert_eq!(status.code(), Some(2), "{why}: {text}");
        let answer: serde_json::Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!(answer["error"], "api/not_ours", "{why}: {text}");
    };
    let turned_away = || {
        let log = fs::read_to_string(&log).expect("its log");
        log.matches("refused a process of another user").count()
    };
    // Relax the modes of the parent directories first, then that of the socket.
    open_to_all(place.dir.path(), 0o755);
    refused("the home's mode");
    open_to_all(&place.home(), 0o755);
    refused("the socket's mode");
    assert_eq!(turned_away(), 0, "none came as far as the node");
    // Everybody can connect now, so only the peer credentials can refuse.
    open_to_all(&socket, 0o666);
    refused("another user's credentials");
    assert_eq!(turned_away(), 1);
    let own = answered(&program, &place, 0);
    assert!(
        own.status.success(),
        "the node's own user is answered: {own:?}"
    );
    assert_eq!(turned_away(), 1);
}
