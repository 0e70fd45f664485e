//! Forward secrecy with real homes: what a thief of one can read of the mail that a holder kept.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use overlane_core::NetworkId;
use overlane_core::seal::{SealContext, SealingSecret, open};
use overlane_core::wire::cbor::{Reader, Writer};
use overlane_node::home::{Home, KeyLock};
use overlane_peer::{DAILY_KEY_MS, DailyKeys, Now};
use serde_json::Value;

use crate::support::{Daemon, Place};

fn ok(place: &Place, args: &[&str]) -> Value {
    let answer = place.overlane(args.iter().chain(&["--json"]));
    assert_eq!(answer.code, 0, "{args:?}: {answer:?}");
    answer.json()
}

#[track_caller]
fn until(mut is_done: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done() {
        assert!(Instant::now() < deadline, "it never happened");
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Makes it look as if a stopped node with one daily key had been switched off for 40 days.
fn backdate(place: &Place) -> Result<(), Box<dyn std::error::Error>> {
    let (home, shift_ms) = (Home::at(place.home()), 40 * DAILY_KEY_MS);
    let saved = home.daily_keys(&KeyLock::Open)?.ok_or("no keys")?;
    let (mut old, mut new) = (Reader::new(&saved), Writer::new());
    new.array(old.array()?).uint(old.uint()?).uint(old.uint()?);
    new.uint(old.uint()? - shift_ms).array(old.array()?);
    new.array(old.array()?)
        .bytes(old.bytes()?)
        .uint(old.uint()?);
    new.uint(old.uint()? - shift_ms).array(0);
    Ok(home.keep_daily_keys(&KeyLock::Open, new.into_bytes().into())?)
}

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|it| files(&it.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

/// The body of every sealed message in the mail store of a home.
fn record(place: &Place) -> Vec<Vec<u8>> {
    let mut bodies = Vec::new();
    for bytes in files(&place.home().join("inbox")).iter().flat_map(fs::read) {
        let rests = (0..bytes.len()).filter_map(|at| bytes[at..].strip_prefix(b"\x66sealed"));
        let found = rests.filter_map(|rest| Reader::new(rest).bytes().ok());
        bodies.extend(found.map(<[u8]>::to_vec));
    }
    bodies
}

/// The account's secret, and the daily keys that any file of the directory gives beside it.
fn steal(dir: &Path) -> Vec<SealingSecret> {
    let account = Home::at(dir).account(&KeyLock::Open).expect("a key");
    let mut secrets = vec![SealingSecret::for_account(&account).expect("a secret")];
    let copy = Place::new();
    let thief = Home::at(copy.home());
    overlane_home::files::private_dir(thief.dir()).expect("a folder");
    fs::copy(dir.join("account.key"), thief.key_path()).expect("a copy");
    // The larger files are the stores' preallocated logs and databases.
    let is_small = |file: &PathBuf| fs::metadata(file).is_ok_and(|it| it.len() < 1 << 18);
    for file in files(dir).into_iter().filter(is_small) {
        if fs::copy(file, thief.dir().join("daily.keys")).is_ok()
            && let Ok(Some(saved)) = thief.daily_keys(&KeyLock::Open)
        {
            let (wall_ms, steady_ms) = (0, 0);
            let (keys, _) = DailyKeys::decode(&saved, Now { wall_ms, steady_ms }).expect("keys");
            secrets.extend(keys.secrets().iter().cloned());
        }
    }
    secrets.sort_by_key(SealingSecret::key);
    secrets.dedup_by_key(|it| it.key());
    secrets
}

fn receive(place: &Place, text: &str) {
    let message = ok(place, &["recv", "--count", "1", "--timeout", "90s"]);
    assert_eq!(message["text"], text, "{message}");
}

/// Links a new daemon of `place` to the holder.
fn join(place: &Place, holder: &Daemon) -> Daemon {
    let daemon = place.daemon();
    ok(place, &["peer", "add", holder.url()]);
    ok(place, &["health", "--wait", "60", "--links", "1"]);
    daemon
}

#[test]
#[ignore = "slow"]
fn cli_a_stolen_home_does_not_open_mail_from_before_the_window() {
    let [sending, holding, receiving] = [(); 3].map(|()| Place::with_node());
    let holder = holding.daemon();
    let (sender, mut recipient) = (join(&sending, &holder), join(&receiving, &holder));
    let to = recipient.did().to_owned();
    let context = SealContext {
        network: NetworkId(1),
        origin: sender.did().parse().expect("a DID"),
        destination: to.parse().expect("a DID"),
    };
    let reveals = |recorded: &[Vec<u8>], secrets: &[SealingSecret]| {
        let opens = |body: &Vec<u8>, secret| {
            let opened = open(secret, &context, body);
            opened.is_ok_and(|it| String::from_utf8_lossy(it.as_bytes()).contains("a secret"))
        };
        (recorded.iter()).any(|body| secrets.iter().any(|secret| opens(body, secret)))
    };
    until(|| steal(&receiving.home()).len() == 2);
    ok(&sending, &["send", &to, "hello"]);
    receive(&receiving, "hello");
    assert_eq!(recipient.running.terminate(), Some(0));

    ok(&sending, &["send", &to, "a secret", "--wait", "0"]);
    let (mut recorded, secrets) = (Vec::new(), steal(&receiving.home()));
    until(|| {
        recorded = record(&holding);
        reveals(&recorded, &secrets)
    });
    let mut recipient = join(&receiving, &holder);
    receive(&receiving, "a secret");
    assert_eq!(recipient.running.terminate(), Some(0));
    drop((sender, holder));

    ok(&receiving, &["backup", "copy"]);
    assert!(!reveals(
        &recorded,
        &steal(&receiving.dir.path().join("copy"))
    ));

    // No peer confirms the downtime yet.
    backdate(&receiving).expect("backdated");
    let mut recipient = receiving.daemon();
    until(|| steal(&receiving.home()).len() == 3);
    assert!(reveals(&recorded, &steal(&receiving.home())));

    let holder = holding.daemon();
    ok(&receiving, &["peer", "add", holder.url()]);
    until(|| steal(&receiving.home()).len() == 2);
    recipient.running.kill();
    assert!(!reveals(&recorded, &steal(&receiving.home())));
}

#[test]
#[ignore = "slow"]
fn cli_keys_that_cannot_be_read_or_saved_stop_no_message() {
    let [sending, receiving] = [(); 2].map(|()| Place::with_node());
    let sender = sending.daemon();
    let mut recipient = join(&receiving, &sender);
    let to = recipient.did().to_owned();
    until(|| steal(&receiving.home()).len() == 2);
    ok(&sending, &["send", &to, "first"]);
    receive(&receiving, "first");
    assert_eq!(recipient.running.terminate(), Some(0));
    ok(&sending, &["send", &to, "pending", "--wait", "0"]);

    let (file, obstacle) = (
        receiving.home().join("daily.keys"),
        receiving.home().join("daily.new"),
    );
    fs::write(file, "damaged").expect("written");
    fs::create_dir(&obstacle).expect("a folder");
    let _recipient = join(&receiving, &sender);
    receive(&receiving, "pending");
    let is_stuck = || {
        ok(&receiving, &["health"])
            .to_string()
            .contains("do not rotate")
    };
    until(is_stuck);
    let doctor = receiving.overlane(["doctor", "--json"]);
    assert!(doctor.out.contains(r#""step":"daily_keys""#), "{doctor:?}");
    fs::remove_dir(obstacle).expect("removed");
    until(|| !is_stuck());
    assert_eq!(steal(&receiving.home()).len(), 2);
}

#[test]
#[ignore = "slow"]
fn cli_status_names_the_sender_of_mail_for_a_lost_key() {
    let [sending, holding, receiving] = [(); 3].map(|()| Place::with_node());
    let holder = holding.daemon();
    let (mut sender, mut recipient) = (join(&sending, &holder), join(&receiving, &holder));
    let to = recipient.did().to_owned();
    until(|| steal(&receiving.home()).len() == 2);
    ok(&sending, &["send", &to, "hello"]);
    receive(&receiving, "hello");
    assert_eq!(recipient.running.terminate(), Some(0));
    let sent = ok(&sending, &["send", &to, "sealed", "--wait", "60s"]);
    assert_eq!(sent["state"], "held", "{sent}");
    assert_eq!(sender.running.terminate(), Some(0));

    fs::remove_file(receiving.home().join("daily.keys")).expect("removed");
    let _recipient = join(&receiving, &holder);
    until(|| ok(&receiving, &["status"])["delivery"]["unplaced_mail_senders"][0] == sender.did());
}
