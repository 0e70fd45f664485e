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

use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{
    BenchmarkId, Criterion, SamplingMode, Throughput, criterion_group, criterion_main,
};
use ed25519_dalek::{Signer, SigningKey};
use overlane_core::Did;
use overlane_core::identity::Account;
use overlane_storage_native::admission::{Receiver, Sender, Senders};

const RECEIVER: Did = Did([2; 20]);
const BODY: [u8; 100] = [b'x'; 100];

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

fn print_summary(rows: &[(String, f64)], yardstick: Option<f64>) {
    if rows.is_empty() {
        return;
    }
    println!(
        "{:<12}{:>14}{:>22}",
        "Row", "Admissions/s", "Ratio to yardstick"
    );
    for (name, rate) in rows {
        let ratio = yardstick.map_or("-".to_owned(), |checks| format!("{:.2}", rate / checks));
        println!("{name:<12}{rate:>14.0}{ratio:>22}");
    }
    if let Some(checks) = yardstick {
        println!(
            "\nThe yardstick only checks two signatures for each request, and reaches {checks:.0}/s."
        );
    }
    println!("To measure a whole node over WebRTC, which takes longer to build, run:");
    println!("  cargo bench -p overlane-benches --bench admissions -- admissions/node");
}

fn standalone(criterion: &mut Criterion) {
    let parent = std::env::var_os("OVERLANE_BENCH_DIR")
        .unwrap_or_else(|| env!("CARGO_TARGET_TMPDIR").into());
    let folder =
        tempfile::tempdir_in(parent).expect("OVERLANE_BENCH_DIR must name a writable folder");
    let sender = Sender::open(
        folder.path().join("sender"),
        Account::ed25519([1; 32].into()).expect("any 32 bytes are an Ed25519 seed"),
    )
    .expect("the sender's store needs a writable disk with free space");
    let receiver = Receiver::open(
        folder.path().join("receiver"),
        RECEIVER,
        Senders::only([sender.did()]),
    )
    .expect("the receiver's store needs a writable disk with free space");

    let mut group = criterion.benchmark_group("admissions/standalone");
    group.sampling_mode(SamplingMode::Flat).sample_size(20);
    group
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(4));
    let mut rows = Vec::new();
    for (name, signed_together, admitted_together) in [
        ("runs", 512, 512),
        ("runs", 64, 64),
        ("single", 1, 64),
        ("single", 1, 1),
    ] {
        let bodies = vec![BODY; admitted_together];
        let sign = || {
            Vec::from_iter(
                bodies
                    .chunks(signed_together)
                    .flat_map(|run| sender.sign_all(RECEIVER, run).expect("the disk has space")),
            )
        };
        let mut total = Total::default();
        let mut admit = || {
            let frames = sign();
            total.time(frames.len() as u64, || {
                assert!(receiver.admit_all(&frames).iter().all(Result::is_ok))
            })
        };
        group.throughput(Throughput::Elements(admitted_together as u64));
        group.bench_function(BenchmarkId::new(name, admitted_together), |bencher| {
            bencher.iter_custom(|count| (0..count).map(|_| admit()).sum());
        });
        rows.extend(
            total
                .per_second()
                .map(|rate| (format!("{name}/{admitted_together}"), rate)),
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

criterion_group!(benches, standalone);
criterion_main!(benches);
