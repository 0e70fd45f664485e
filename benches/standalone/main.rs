//! Criterion bench of durable admissions through a `Receiver` with its default options, on one thread.
//!
//! `cargo bench` runs it.
//!
//! Stores live under the target folder, or in `OVERLANE_BENCH_DIR`; a RAM disk measures nothing.

#![allow(
    clippy::expect_used,
    missing_docs,
    reason = "a bench that cannot set up has nothing to measure"
)]

use std::cell::LazyCell;
use std::hint::black_box;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use criterion::{BenchmarkId, Criterion, SamplingMode, Throughput};
use ed25519_dalek::{Signer, SigningKey};
use overlane_core::Did;
use overlane_core::identity::Account;
use overlane_core::store::{Change, RecordStore, Scan, StoreError};
use overlane_storage_native::admission::{Options, Receiver, Sender, Senders};

const RECEIVER: Did = Did([2; 20]);
const BODY: [u8; 100] = [b'x'; 100];

const MANY: usize = 4_096;
const CROWD: usize = 20_000;

/// Each row's name, its senders, the requests that a sender signs together, and those of one call.
const ROWS: [(&str, usize, usize, usize); 8] = [
    ("runs", 1, 512, 512),
    ("runs", 1, 64, 64),
    ("single", 1, 1, 512),
    ("single", 1, 1, 64),
    ("single", 1, 1, 1),
    ("senders_4096_runs", MANY, 64, 512),
    ("senders_4096_single", MANY, 1, 512),
    ("senders_20000_single", CROWD, 1, 512),
];

/// The store of a sender, whose work is not measured. Thousands of journals would exceed the limit on open files.
struct Discard;

impl RecordStore for Discard {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        Ok(Scan::default())
    }

    fn write(&mut self, _: &[Change]) -> Result<(), StoreError> {
        Ok(())
    }
}

fn sender(number: usize) -> Sender {
    let mut seed = [1; 32];
    seed[..8].copy_from_slice(&(number as u64).to_be_bytes());
    let account = Account::ed25519(seed.into()).expect("any 32 bytes are an Ed25519 seed");
    Sender::over(|| Ok(Discard), account, &Options::default()).expect("this store never fails")
}

fn sign(sender: &Sender, count: usize) -> Vec<Vec<u8>> {
    sender
        .sign_all(RECEIVER, &vec![BODY; count])
        .expect("the body fits a frame")
}

fn admit(receiver: &Receiver, frames: &[Vec<u8>]) {
    assert!(receiver.admit_all(frames).iter().all(Result::is_ok));
}

/// Opens a receiver on disk that has already admitted a request from each of its senders.
fn warm_receiver(folder: &Path, senders: usize) -> (Receiver, Vec<Sender>) {
    let senders = Vec::from_iter((0..senders).map(sender));
    let receiver = Receiver::open(
        folder,
        RECEIVER,
        Senders::only(senders.iter().map(Sender::did)),
    )
    .expect("the receiver's store needs a writable disk with free space");
    admit(
        &receiver,
        &Vec::from_iter(senders.iter().flat_map(|sender| sign(sender, 1))),
    );
    (receiver, senders)
}

/// The total of a row's samples. Criterion does not give its estimates to the bench.
#[derive(Default)]
struct Total {
    elements: u64,
    elapsed: Duration,
}

impl Total {
    fn time(&mut self, elements: u64, work: impl FnOnce()) -> Duration {
        let start = Instant::now();
        work();
        let elapsed = start.elapsed();
        self.elements += elements;
        self.elapsed += elapsed;
        elapsed
    }

    /// `None` if a filter left the row out.
    fn per_second(&self) -> Option<f64> {
        (self.elements > 0).then(|| self.elements as f64 / self.elapsed.as_secs_f64())
    }
}

fn print_summary(rows: &[(String, usize, f64)], yardstick: Option<f64>) {
    if rows.is_empty() {
        return;
    }
    println!(
        "{:<26}{:>8}{:>14}{:>22}",
        "Row", "Senders", "Admissions/s", "Ratio to yardstick"
    );
    for (name, senders, rate) in rows {
        let ratio = yardstick.map_or("-".to_owned(), |checks| format!("{:.2}", rate / checks));
        println!("{name:<26}{senders:>8}{rate:>14.0}{ratio:>22}");
    }
    if let Some(checks) = yardstick {
        println!(
            "\nThe yardstick makes two strict signature checks for each request, and reaches {checks:.0}/s."
        );
        println!(
            "A receiver needs one check for a request that is signed singly, so one plain check has the ratio 2."
        );
        println!(
            "A run needs one check in all. The number in a row's name is the admissions that share a sync."
        );
    }
    println!("To measure a whole node over WebRTC, which takes longer to build, run:");
    println!("  cargo bench -p overlane-benches --bench admissions -- admissions/node");
}

fn standalone(criterion: &mut Criterion) {
    let parent = std::env::var_os("OVERLANE_BENCH_DIR")
        .unwrap_or_else(|| env!("CARGO_TARGET_TMPDIR").into());
    let mut group = criterion.benchmark_group("admissions/standalone");
    group.sampling_mode(SamplingMode::Flat).sample_size(20);
    group
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(3));
    let mut rows = Vec::new();
    for (name, sender_count, signed_together, admitted_together) in ROWS {
        let folder =
            tempfile::tempdir_in(&parent).expect("OVERLANE_BENCH_DIR must name a writable folder");
        // A row that a filter leaves out needs no set-up.
        let parties = LazyCell::new(|| warm_receiver(folder.path(), sender_count));
        let mut turns = (0..sender_count).cycle();
        let mut total = Total::default();
        let mut call = || {
            let (receiver, senders) = &*parties;
            let frames: Vec<_> = turns
                .by_ref()
                .take(admitted_together / signed_together)
                .filter_map(|turn| senders.get(turn))
                .flat_map(|sender| sign(sender, signed_together))
                .collect();
            total.time(frames.len() as u64, || admit(receiver, &frames))
        };
        group.throughput(Throughput::Elements(admitted_together as u64));
        group.bench_function(BenchmarkId::new(name, admitted_together), |bencher| {
            LazyCell::force(&parties);
            bencher.iter_custom(|count| (0..count).map(|_| call()).sum());
        });
        rows.extend(
            total
                .per_second()
                .map(|rate| (format!("{name}/{admitted_together}"), sender_count, rate)),
        );
    }

    let key = SigningKey::from_bytes(&[1; 32]);
    let signature = key.sign(&[7; 32]);
    group.throughput(Throughput::Elements(1));
    let check = || {
        key.verify_strict(black_box(&[7; 32]), &signature)
            .expect("the signature is of this message")
    };
    let mut yardstick = Total::default();
    group.bench_function("two_strict_checks", |bencher| {
        bencher.iter_custom(|count| yardstick.time(count, || (0..2 * count).for_each(|_| check())));
    });
    group.finish();
    print_summary(&rows, yardstick.per_second());
}

fn main() {
    let started = SystemTime::now();
    let results = std::env::var_os("CRITERION_HOME").map_or_else(
        || Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("criterion"),
        PathBuf::from,
    );
    let mut criterion = Criterion::default()
        .output_directory(&results)
        .configure_from_args();
    standalone(&mut criterion);
    criterion.final_summary();

    // Options such as `--list` and `--noplot` write no report, but an older one may exist.
    let report = results.join("report").join("index.html");
    let written = report.metadata().and_then(|file| file.modified());
    if written.is_ok_and(|written| written >= started) {
        println!("The HTML report is at {}", report.display());
    }
}
