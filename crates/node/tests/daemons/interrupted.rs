//! Kills each procedure with several steps before each of its writes, and checks what the next commands make of it.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use overlane_core::Coded;
use overlane_delivery::{QueueLimits, QueueStore};
use overlane_logs::LogStore;
use overlane_runtime::home::{self, Home, Loss, StoreName};

use crate::support::{Place, run_json, run_text, skip};

/// The system calls that change a file. A flush follows the creation of an empty one.
const WRITES: &str = "write writev pwrite64 pwritev ftruncate fallocate fsync \
    mkdir mkdirat rmdir link linkat unlink unlinkat rename renameat renameat2";

const SIGKILL: i32 = 9;

/// The keys of the marks that a restore leaves in the queue store and in the group store.
const QUEUES_MARK: u8 = 1;
const GROUPS_MARK: u8 = 0xb4;

/// Runs the command once for each of its `calls`, and kills it before that call. `prepare` precedes every run, and
/// `check` follows it.
pub(crate) fn kill_at_each(
    calls: &str,
    place: &Place,
    line: &str,
    prepare: impl Fn(),
    check: impl Fn(),
) {
    let strace = |options: &[String]| {
        let mut strace = Command::new("strace");
        strace.args(["-f", "-o", "trace"]).args(options);
        strace
            .arg(env!("CARGO_BIN_EXE_overlane"))
            .arg("--home")
            .arg(place.home());
        strace.args(line.split(' ')).current_dir(place.dir.path());
        prepare();
        strace.output().expect("strace").status
    };
    let trial = Command::new("strace").arg("true").output();
    if !trial.is_ok_and(|output| output.status.success()) {
        return skip("strace does not work here");
    }
    strace(&[]);
    check();
    let trace = fs::read_to_string(place.dir.path().join("trace")).expect("a trace");
    let is_made = |call: &&str| trace.contains(&format!(" {call}("));
    let mut kills = 0;
    for call in calls.split(' ').filter(is_made) {
        for number in 1.. {
            println!("`{line}` is killed before {call} number {number}");
            let inject = format!("--inject={call}:signal=KILL:when={number}");
            let status = strace(&[format!("--trace={call}"), inject]);
            check();
            if status.signal() != Some(SIGKILL) {
                break;
            }
            kills += 1;
        }
    }
    assert!(kills > 10, "`{line}` was killed only {kills} times");
}

/// A stopped owner with an open invitation, a group and an unsent message.
pub(crate) fn used_home(store: &str) -> Place {
    let place = Place::new();
    run_text(
        &place,
        &[
            "init",
            "--private",
            "--store",
            store,
            "--listen",
            "127.0.0.1:0",
        ],
    );
    let mut daemon = place.daemon();
    run_text(&place, &["invite", "ann"]);
    run_text(&place, &["group", "create", "team"]);
    run_text(&place, &["group", "post", "team", "first"]);
    run_text(&place, &["send", &"01".repeat(20), "unsent", "--wait", "0"]);
    assert_eq!(daemon.running.terminate(), Some(0));
    place
}

pub(crate) fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp").success());
}

pub(crate) fn has_invitation(home: &Home) -> bool {
    let membership = home::HomeDir::read_membership(home).expect("readable");
    membership
        .expect("a membership")
        .invitations()
        .iter()
        .next()
        .is_some()
}

/// Whether the membership, the queues, the groups and the operator know of a restore.
fn marks(home: &Home) -> [bool; 4] {
    let queues = home
        .open_queues()
        .unwrap()
        .first(&[QUEUES_MARK], &[QUEUES_MARK + 1]);
    let groups = home.open_groups().unwrap().rows(&[GROUPS_MARK]);
    [
        !has_invitation(home),
        queues.unwrap().is_some(),
        !groups.unwrap().is_empty(),
        home.restore_review().is_some(),
    ]
}

/// The fence with which a node would start, or the code of its refusal.
fn fence_ms(home: &Home) -> Result<u64, &'static str> {
    let mut store = home
        .open_store(home.config().unwrap().store)
        .map_err(|error| error.code())?;
    Ok(home::read_fence(store.as_mut()).unwrap().latest_ms())
}

pub(crate) fn assert_has_data(home: &Home) {
    let stats = home
        .queue_stats(QueueLimits::default())
        .unwrap()
        .expect("queues");
    assert_eq!(stats.destinations.len(), 1);
    let mut groups = home.open_groups().unwrap();
    let log = groups.logs().unwrap()[0];
    assert_eq!(groups.entries(&log, 0, 10).unwrap().len(), 1);
}

fn interrupt_recovery(original: &Place, line: &str, is_whole_home: bool) {
    let place = Place::new();
    let home = Home::at(place.home());
    // The clock was set back, so only the marker's date shows how far the fence must reach.
    let last_write = SystemTime::now() + Duration::from_secs(86_400);
    let revert = || {
        copy(&original.home(), &place.home());
        File::open(home.marker_path())
            .unwrap()
            .set_modified(last_write)
            .unwrap();
    };
    let marker = fs::read(original.home().join("replay.marker")).unwrap();
    kill_at_each(WRITES, &place, line, revert, || {
        let is_marker_unchanged = fs::read(home.marker_path()).unwrap() == marker;
        match fence_ms(&home) {
            Ok(0) => {
                assert!(is_marker_unchanged, "a node starts without a fence");
                return assert_eq!(marks(&home), [false; 4], "it had not begun");
            }
            Ok(_) => {}
            Err(code) => {
                assert_eq!(code, "store/rolled_back");
                home::recover(&home, Loss::ReplayStore).unwrap();
            }
        }
        assert!(UNIX_EPOCH + Duration::from_millis(fence_ms(&home).unwrap()) > last_write);
        assert_eq!(marks(&home), [is_whole_home; 4]);
        assert_has_data(&home);
    });
}

fn interrupt_restore(original: &Place) {
    let place = Place::new();
    let home = Home::at(place.home());
    let backup = place.dir.path().join("backup");
    run_text(original, &["backup", backup.to_str().unwrap()]);
    let remove = || drop(fs::remove_dir_all(place.home()));
    kill_at_each(WRITES, &place, "restore backup", remove, || {
        if !home.is_initialised().unwrap() {
            if home.config_path().exists() {
                place
                    .overlane(["init", "--json"])
                    .is_refused(2, "home/restore_unfinished");
                // A key that is copied by hand completes only a restore that lacks nothing else.
                fs::copy(backup.join("account.key"), home.key_path()).unwrap();
                if home.require_account().is_ok() {
                    assert!(fence_ms(&home).unwrap() > 0);
                    assert_eq!(marks(&home), [true; 4]);
                    fs::remove_file(home.key_path()).unwrap();
                }
            }
            home::restore(&home, &backup).unwrap();
        }
        assert_eq!(
            home::restore(&home, &backup).unwrap_err().code(),
            "backup/there"
        );
        assert!(fence_ms(&home).unwrap() > 0);
        assert_eq!(marks(&home), [true; 4]);
        assert_has_data(&home);
    });
}

fn interrupt_repair(original: &Place, store: StoreName) {
    let place = Place::new();
    let home = Home::at(place.home());
    let mut damaged = fs::read(store.path(&Home::at(original.home())).join("database")).unwrap();
    damaged[0] ^= 1;
    let damage = || {
        copy(&original.home(), &place.home());
        fs::write(store.path(&home).join("database"), &damaged).unwrap();
    };
    let line = format!("store repair {}", store.name());
    kill_at_each(WRITES, &place, &line, damage, || {
        let databases = home.databases().unwrap();
        if databases.verify(store).is_err() {
            databases.repair(store).unwrap();
        }
        drop(databases);
        assert_has_data(&home);
        let mut kept = fs::read_dir(place.home().join("damaged"))
            .unwrap()
            .flatten();
        assert!(kept.any(|folder| {
            fs::read(folder.path().join("database")).is_ok_and(|bytes| bytes == damaged)
        }));
    });
}

/// `postgres::migrate` does the same with migrations, which need a server.
#[test]
#[ignore = "needs strace"]
fn crash_a_procedure_is_completed_wherever_it_was_interrupted() {
    interrupt_recovery(&used_home("journal"), "replay recover", false);
    // Each run copies the home, and a journal has 32 MiB.
    let original = used_home("files");
    interrupt_recovery(&original, "replay recover --whole-home", true);
}

#[test]
#[ignore = "needs strace"]
fn crash_a_repair_is_completed_wherever_it_was_interrupted() {
    interrupt_repair(&used_home("files"), StoreName::Queues);
}

#[test]
#[ignore = "needs strace"]
fn crash_a_restore_is_completed_wherever_it_was_interrupted() {
    interrupt_restore(&used_home("files"));
}

#[test]
fn cli_a_plain_recovery_completes_a_failed_one_of_the_whole_home() {
    let place = used_home("files");
    let home = Home::at(place.home());
    fs::write(home.queues_path().join("kind"), "damaged").unwrap();
    assert_ne!(
        place.overlane(["replay", "recover", "--whole-home"]).code,
        0
    );
    place.overlane(["store", "repair", "queues"]);
    assert_eq!(
        place.overlane(["run", "--json"]).json()["error"],
        "store/rolled_back"
    );
    run_json(&place, &["replay", "recover"]);
    assert!(!has_invitation(&home));

    let mut daemon = place.daemon();
    run_text(&place, &["invite", "ben"]);
    assert_eq!(daemon.running.terminate(), Some(0));
    run_json(&place, &["replay", "recover"]);
    assert!(has_invitation(&home), "nothing was left to complete");
}
