//! `Receiver` and `Sender` under restarts, failures, damage and wrong clocks.

mod retries;
mod years;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use overlane_core::identity::Account;
use overlane_core::replay::record::{RecordId, Table};
use overlane_core::replay::{Fence, GAPS_MAX, Now, QuotaLimits};
use overlane_core::store::{Change, RecordName, RecordStore, Scan, StoreError};
use overlane_core::{Coded, Did, NetworkId, Seeded};
use overlane_storage_native::admission::{
    Error, Options, Receiver, Sender, Senders, recover, repair,
};
use overlane_storage_native::disk::{Disk, FaultKind, FaultPlan};
use overlane_storage_native::testkit::MemoryStore;
use overlane_storage_native::vfs::{RealVfs, Vfs};
use overlane_storage_native::{FILES_BUDGET_BYTES, StoreKind, open_on};

const BEN: Did = Did([2; 20]);
const FOLDER: &str = "/ben";
const START_MS: u64 = 1_800_000_000_000;
const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 1_440 * MINUTE_MS;
const YEAR_MS: u64 = 365 * DAY_MS;

#[derive(Clone)]
struct Clock(Arc<Mutex<Now>>);

impl Clock {
    fn new() -> Self {
        Self(Arc::new(Mutex::new(Now {
            wall_ms: START_MS,
            steady_ms: 0,
        })))
    }

    fn pass(&self, elapsed_ms: u64) {
        let mut now = self.0.lock().unwrap();
        now.wall_ms += elapsed_ms;
        now.steady_ms += elapsed_ms;
    }

    fn set(&self, wall_ms: u64) {
        self.0.lock().unwrap().wall_ms = wall_ms;
    }

    fn now(&self) -> Now {
        *self.0.lock().unwrap()
    }

    fn options(&self) -> Options {
        let clock = self.clone();
        Options::default().clock(move || clock.now())
    }

    fn on(&self, disk: &Disk) -> Options {
        self.options().capacity(64).file_system(disk.vfs())
    }

    fn sender(&self, number: u64) -> Sender {
        sender(number, &self.options())
    }

    /// The only request of a sender.
    fn frame(&self, number: u64) -> Vec<u8> {
        sign(&self.sender(number))
    }
}

fn account(number: u64) -> Account {
    Account::ed25519(blake3::derive_key("account", &number.to_be_bytes()).into()).unwrap()
}

fn sender(number: u64, options: &Options) -> Sender {
    Sender::over(|| Ok(MemoryStore::new()), account(number), options).unwrap()
}

fn in_memory(options: &Options) -> Receiver {
    Receiver::over(|| Ok(MemoryStore::new()), BEN, Senders::anyone(), options).unwrap()
}

fn open(options: &Options) -> Result<Receiver, &'static str> {
    Receiver::open_with(FOLDER, BEN, Senders::anyone(), options).map_err(|error| error.code())
}

fn sign(sender: &Sender) -> Vec<u8> {
    sender.sign(BEN, "order").unwrap()
}

fn verdict(receiver: &Receiver, frame: &[u8]) -> &'static str {
    receiver
        .admit(frame)
        .map_or_else(|error| error.code(), |_| "admitted")
}

fn remove_below(disk: &Disk, folder: &str) {
    disk.tamper(|image| {
        for path in Vec::from_iter(
            image
                .files()
                .filter(|path| path.starts_with(folder))
                .map(PathBuf::from),
        ) {
            image.take(&path);
        }
    });
}

#[test]
fn a_batch_gets_its_results_in_order_from_one_write() {
    let clock = Clock::new();
    let ann = clock.sender(1);
    let ben = Receiver::over(
        || Ok(MemoryStore::new()),
        BEN,
        Senders::only([ann.did()]),
        &clock.options(),
    )
    .unwrap();
    let run = ann.sign_all(BEN, &["one", "two"]).unwrap();
    let mut altered = run[1].clone();
    altered[run[1]
        .windows(4)
        .position(|bytes| bytes == b"\x43two")
        .unwrap()
        + 1] = b'T';
    let frames = [
        &run[0],
        &clock.frame(2),
        &ann.sign(Did([3; 20]), "elsewhere").unwrap(),
        &sign(&sender(1, &clock.options().network(NetworkId(2)))),
        &altered,
        &run[0],
        &run[1],
    ];
    let results = ben.admit_all(&frames);
    let texts = results
        .iter()
        .map(|result| result.as_ref().map_or_else(Coded::code, |_| "admitted"));
    assert_eq!(
        Vec::from_iter(texts),
        [
            "admitted",
            "policy/refused_sender",
            "payload/wrong_destination",
            "delegation/wrong_network",
            "payload/bad_signature",
            "replay/replay",
            "admitted"
        ]
    );
    let [first, last] = [0, 6].map(|index| results[index].as_ref().unwrap());
    assert_eq!((last.sender(), last.body()), (ann.did(), b"two".as_slice()));
    assert!(last.payload().has_run());
    assert!(Arc::ptr_eq(
        first.payload().origin_delegation(),
        last.payload().origin_delegation()
    ));
    assert_eq!(
        (ben.status().senders, ben.status().counters.batches),
        (1, 1)
    );
    assert_eq!(
        ann.sign(BEN, vec![0; 1 << 20]).unwrap_err().code(),
        "sign/oversized"
    );
}

#[test]
#[ignore = "slow"]
fn the_defaults_admit_bursts_of_senders_and_of_requests() {
    let clock = Clock::new();
    let mut frames = clock
        .sender(0)
        .sign_all(BEN, &vec!["order"; 5_000])
        .unwrap();
    frames.extend((1..=3_000).map(|number| clock.frame(number)));
    assert_eq!(
        in_memory(&clock.options())
            .admit_all(&frames)
            .iter()
            .flatten()
            .count(),
        8_000
    );
}

#[test]
fn a_forged_request_refuses_no_other_of_its_call() {
    let options = Options::default();
    let senders = [1, 2].map(|number| sender(number, &options));
    let receiver = in_memory(&options);
    // The second call knows the delegations.
    for _ in 0..2 {
        let mut frames = Vec::from_iter(senders.iter().cycle().take(6).map(sign));
        // A request ends with its signature, the relay fields and the hop's proof, which take 86 bytes.
        let in_signature = frames[2].len() - 100;
        frames[2][in_signature] ^= 1;
        frames[4].pop();
        let results = receiver.admit_all(&frames);
        let codes = results
            .iter()
            .map(|result| result.as_ref().err().map(Error::code));
        let forged = Some("payload/bad_signature");
        let malformed = Some("payload/malformed");
        assert_eq!(
            Vec::from_iter(codes),
            [None, None, forged, None, malformed, None]
        );
    }
}

#[test]
fn capacity_and_quota_refuse_only_for_a_while() {
    let clock = Clock::new();
    let quota = QuotaLimits {
        burst_messages: 1,
        ..QuotaLimits::DEFAULT
    };
    let (ann, ben) = (
        clock.sender(1),
        in_memory(&clock.options().capacity(1).quota(quota)),
    );
    assert_eq!(verdict(&ben, &sign(&ann)), "admitted");
    let second = sign(&ann);
    assert_eq!(verdict(&ben, &second), "replay/quota_messages");
    clock.pass(1_000);
    assert_eq!(verdict(&ben, &second), "admitted");
    clock.set(START_MS + 15 * MINUTE_MS);
    assert_eq!(verdict(&ben, &clock.frame(2)), "replay/stream_share_full");
    clock.pass(1);
    assert_eq!(verdict(&ben, &clock.frame(2)), "admitted");
}

#[test]
fn law_a_strict_floor_holds_after_a_withheld_request_restarts_the_stream() {
    let clock = Clock::new();
    let ben = in_memory(&clock.options().capacity(4));
    let withheld = sign(&sender(
        1,
        &clock.options().lifetime(Duration::from_secs(3_600)),
    ));
    clock.pass(1);
    let paid = clock.frame(1);
    assert_eq!(verdict(&ben, &paid), "admitted");
    clock.set(START_MS + YEAR_MS);
    assert_eq!(verdict(&ben, &clock.frame(2)), "admitted");
    clock.set(START_MS + 2);
    assert_eq!(verdict(&ben, &paid), "replay/clock_suspect");
    assert_eq!(verdict(&ben, &withheld), "admitted");
    assert_eq!(verdict(&ben, &paid), "replay/clock_suspect");
    assert_eq!(verdict(&ben, &clock.frame(3)), "admitted");
}

/// A store whose writes wait for a gate. It panics once if the gate says so.
struct Gated(MemoryStore, Arc<Mutex<bool>>);

impl RecordStore for Gated {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        self.0.scan()
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        let panics = std::mem::take(&mut *self.1.lock().unwrap());
        assert!(!panics, "a deliberate panic");
        self.0.write(batch)
    }
}

#[test]
fn concurrent_callers_share_a_commit_and_its_failure() {
    let (clock, store, gate) = (
        Clock::new(),
        MemoryStore::new(),
        Arc::new(Mutex::new(false)),
    );
    let shared = Arc::clone(&gate);
    let open = move || Ok(Gated(store.clone(), Arc::clone(&shared)));
    let ben = Receiver::over(open, BEN, Senders::anyone(), &clock.options()).unwrap();
    let frames = Vec::from_iter((0..8).map(|number| clock.frame(number)));
    for (panics, expected) in [
        (true, ["replay/store_failed"; 2]),
        (false, ["admitted", "replay/replay"]),
    ] {
        std::thread::scope(|scope| {
            let mut closed = gate.lock().unwrap();
            let twice = frames
                .iter()
                .map(|frame| [(); 2].map(|()| scope.spawn(|| verdict(&ben, frame))));
            let callers = Vec::from_iter(twice);
            while ben.status().pending < 16 {
                std::thread::yield_now();
            }
            *closed = panics;
            drop(closed);
            for pair in callers {
                let mut verdicts = pair.map(|caller| caller.join().unwrap());
                verdicts.sort_unstable();
                assert_eq!(verdicts, expected);
            }
        });
    }
    assert_eq!(ben.status().counters.batches, 2);
}

#[test]
fn a_failed_store_is_reopened_with_backoff_but_never_recreated() {
    let (clock, disk) = (Clock::new(), Disk::new());
    let (ann, ben) = (clock.sender(1), open(&clock.on(&disk)).unwrap());
    let (paid, next) = (sign(&ann), sign(&ann));
    assert_eq!(verdict(&ben, &paid), "admitted");
    let fail = || {
        disk.fail(FaultPlan {
            kind: FaultKind::Io,
            at: 1,
            for_good: true,
        })
    };
    fail();
    assert_eq!(
        [(); 2].map(|()| verdict(&ben, &next)),
        ["replay/store_failed"; 2]
    );
    disk.heal();
    assert_eq!(verdict(&ben, &next), "replay/store_failed");
    clock.pass(1_000);
    assert_eq!(
        [&paid, &next].map(|frame| verdict(&ben, frame)),
        ["replay/replay", "admitted"]
    );

    fail();
    assert_eq!(
        [(); 2].map(|()| verdict(&ben, &sign(&ann))),
        ["replay/store_failed"; 2]
    );
    disk.heal();
    remove_below(&disk, FOLDER);
    clock.pass(1_000);
    assert_eq!(verdict(&ben, &paid), "replay/store_failed");
    assert_eq!(ben.status().failure.unwrap().code(), "store/rolled_back");
}

/// A receiver with one file for each record, which has a fence and a floor.
fn with_files(clock: &Clock, disk: &Disk) -> Receiver {
    open_on(
        disk.vfs(),
        Path::new("/ben/replay"),
        StoreKind::Files,
        FILES_BUDGET_BYTES,
    )
    .unwrap();
    recover(FOLDER, &clock.on(disk)).unwrap();
    clock.pass(DAY_MS);
    open(&clock.on(disk)).unwrap()
}

#[test]
fn crash_at_any_point_of_a_repair_admits_nothing_twice() {
    for (damaged, other_before, other_after) in [
        (None, "admitted", "admitted"),
        (
            Some(RecordId::Floor.name()),
            "replay/stream_unavailable",
            "replay/fenced",
        ),
        (Some(Fence::name()), "replay/fenced", "replay/fenced"),
    ] {
        let (clock, disk) = (Clock::new(), Disk::new());
        let (ben, options) = (with_files(&clock, &disk), clock.on(&disk));
        let paid = clock.frame(1);
        let stream = ben.admit(&paid).unwrap().payload().stream();
        assert_eq!(repair(FOLDER, &options).unwrap_err().code(), "store/locked");
        assert_eq!(
            recover(FOLDER, &options).unwrap_err().code(),
            "store/locked"
        );
        drop(ben);
        let name: RecordName = damaged.unwrap_or(Table::Receiver.record_name(&stream));
        disk.tamper(|image| {
            image.put(
                &Path::new("/ben/replay").join(name.to_string()),
                vec![0; 20],
            )
        });
        assert_eq!(open(&options).unwrap().status().damaged, [name]);
        assert_eq!(
            verdict(&open(&options).unwrap(), &clock.frame(2)),
            other_before
        );

        let start = disk.position();
        repair(FOLDER, &options).unwrap();
        for position in start..=disk.position() {
            let crashed = Disk::from_image(
                &disk
                    .recording()
                    .crash_image(position, &mut Seeded::new(position as u64)),
            );
            assert_ne!(
                open(&clock.on(&crashed)).map(|ben| verdict(&ben, &paid)),
                Ok("admitted")
            );
        }
        let ben = open(&options).unwrap();
        assert_eq!(verdict(&ben, &clock.frame(3)), other_after);
        clock.pass(5 * MINUTE_MS + 1);
        assert_ne!(verdict(&ben, &paid), "admitted");
        assert_eq!(verdict(&ben, &clock.frame(1)), "admitted");
    }
}

#[test]
fn a_lost_or_restored_receiver_admits_nothing_twice() {
    let (clock, disk) = (Clock::new(), Disk::new());
    let ben = open(&clock.on(&disk)).unwrap();
    let [restored, older] = [(); 2].map(|()| Disk::from_image(&disk.image()));
    let paid = clock.frame(1);
    assert_eq!(verdict(&ben, &paid), "admitted");
    drop(ben);
    let marker = Path::new("/ben/replay.marker");
    older.tamper(|image| image.put(marker, disk.image().file(marker).unwrap().to_vec()));
    remove_below(&disk, "/ben/replay");
    for detected in [&disk, &older] {
        assert_eq!(open(&clock.on(detected)).unwrap_err(), "store/rolled_back");
        repair(FOLDER, &clock.on(detected)).unwrap();
    }
    recover(FOLDER, &clock.on(&restored)).unwrap();
    clock.pass(5 * MINUTE_MS + 1);
    for disk in [disk, older, restored] {
        let ben = open(&clock.on(&disk)).unwrap();
        assert_eq!(
            [&paid, &clock.frame(1)].map(|frame| verdict(&ben, frame)),
            ["replay/fenced", "admitted"]
        );
    }
}

#[test]
fn a_store_that_cannot_be_opened_is_moved_aside() {
    let folder = tempfile::tempdir().unwrap();
    let open = |path: &Path| Receiver::open(path, BEN, Senders::anyone());
    let (paid, store) = (
        sign(&sender(1, &Options::default())),
        folder.path().join("replay"),
    );
    assert_eq!(verdict(&open(folder.path()).unwrap(), &paid), "admitted");
    assert_eq!(open(&store).unwrap_err().code(), "store/wrong_kind");
    RealVfs.remove(&store.join("kind")).unwrap();
    assert!(
        open(folder.path())
            .unwrap_err()
            .to_string()
            .contains("admission::repair")
    );
    repair(&folder, &Options::default()).unwrap();
    assert_eq!(
        verdict(&open(folder.path()).unwrap(), &paid),
        "replay/fenced"
    );
    assert!(
        RealVfs
            .list(folder.path())
            .unwrap()
            .iter()
            .any(|entry| entry.name.starts_with("replay.damaged-"))
    );
}

#[test]
fn a_restored_sender_continues_above_its_lost_history() {
    let (clock, disk) = (Clock::new(), Disk::new());
    let ben = in_memory(&clock.options());
    let start = |disk: &Disk| Sender::open_with("/ann", account(1), &clock.on(disk)).unwrap();
    assert_eq!(verdict(&ben, &sign(&start(&disk))), "admitted");
    let restored = || Disk::from_image(&disk.image());
    clock.pass(DAY_MS);
    assert_eq!(verdict(&ben, &sign(&start(&restored()))), "admitted");

    // The first write after the restore fails.
    clock.pass(DAY_MS);
    let failing = restored();
    let ann = start(&failing);
    failing.fail(FaultPlan {
        kind: FaultKind::Io,
        at: 1,
        for_good: false,
    });
    assert_eq!(
        ann.sign(BEN, "order").unwrap_err().code(),
        "replay/store_failed"
    );
    assert_eq!(verdict(&ben, &sign(&ann)), "admitted");

    // The sender signs before its clock is set, and then the clocks are a year ahead.
    clock.set(1_000);
    let ann = start(&restored());
    sign(&ann);
    clock.set(START_MS + YEAR_MS);
    assert_eq!(verdict(&ben, &sign(&ann)), "admitted");

    // A sender that is behind is served until the receiver forgets its gap.
    clock.set(START_MS + 2 * DAY_MS + MINUTE_MS);
    assert_eq!(verdict(&ben, &sign(&start(&restored()))), "admitted");
    let frames = ann.sign_all(BEN, &["order"; 2 * GAPS_MAX + 2]).unwrap();
    assert!(
        frames
            .iter()
            .step_by(2)
            .all(|frame| ben.admit(frame).is_ok())
    );

    clock.set(START_MS + 3 * DAY_MS);
    let ann = start(&disk);
    assert_eq!(verdict(&ben, &sign(&ann)), "replay/stale");
    ann.skip_past(BEN, u64::MAX - 1).unwrap();
    ann.skip_past(BEN, ben.position(ann.did()).unwrap())
        .unwrap();
    drop(ann);
    assert_eq!(verdict(&ben, &sign(&start(&disk))), "admitted");
}

#[test]
fn a_sender_with_a_full_table_forgets_receivers_and_reuses_no_number() {
    let (clock, mut store) = (Clock::new(), MemoryStore::new());
    let (ben, shared) = (in_memory(&clock.options()), store.clone());
    let ann = Sender::over(
        move || Ok(shared.clone()),
        account(1),
        &clock.options().capacity(1),
    )
    .unwrap();
    for other in 10..20 {
        assert_eq!(verdict(&ben, &sign(&ann)), "admitted");
        ann.sign(Did([other; 20]), "order").unwrap();
    }
    assert_eq!(
        store.scan().unwrap().records.len(),
        2,
        "one stream and the floor"
    );
}

/// `overlane-core` cannot compile its copy, because it lies below this crate.
#[test]
fn both_readmes_lead_with_the_same_example() {
    let example = |page: &'static str| {
        page.split_once("```rust")?
            .1
            .split_once('\n')?
            .1
            .split("```")
            .next()
    };
    assert_eq!(
        example(include_str!("../../../core/README.md")).unwrap(),
        example(include_str!("../../README.md")).unwrap()
    );
}
