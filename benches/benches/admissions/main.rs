//! Criterion benches of admission: the cost of each step, and a node's durable admission rate. Live messages, which
//! need no admission, are measured beside it.
//!
//! `cargo bench -p overlane-benches --bench admissions`
//!
//! Throughput is in admissions (elements) a second. Every row of a single layer runs on 16,384 receiver
//! streams, visited in turn: few streams would share records within a batch and flatter any store.
//! Stores live under the target folder, or in `OVERLANE_BENCH_DIR`; a RAM disk measures nothing.
//! A node that takes signed transactions listens on loopback, or on the address in `OVERLANE_BENCH_HOST`.

#![allow(
    clippy::panic,
    reason = "a bench that cannot set up has nothing to measure"
)]

mod live;
mod node;
mod slow_disk;
mod support;

use std::hint::black_box;

use criterion::measurement::WallTime;
use criterion::{
    BatchSize, BenchmarkGroup, BenchmarkId, Criterion, SamplingMode, Throughput, criterion_group,
    criterion_main,
};
use live::LivePair;
use node::Loaded;
use overlane_core::TransactionDigest;
use overlane_core::identity::BatchSecret;
use overlane_core::replay::Window;
use overlane_core::store::Effect;
use overlane_core::transaction::{Payload, Unverified, verify_batch};
use overlane_node::NodeBuilder;
use overlane_storage_native::StoreKind;
use slow_disk::{Pair, SYNC_DELAY, Traffic};
use support::{
    Admissions, Scratch, full_scan, known, name, payload, verify_context, with_bad_hop_signature,
};
use tokio::runtime::Runtime;

fn observe(c: &mut Criterion) {
    let mut group = c.benchmark_group("admissions/observe");
    group.throughput(Throughput::Elements(1));
    group.bench_function("advance", |bencher| {
        let mut window = Window::first(0, TransactionDigest([1; 32]));
        bencher.iter(|| {
            let next = window.high() + 1;
            black_box(window.observe(next, TransactionDigest([2; 32])))
        });
    });
    group.bench_function("replay", |bencher| {
        let mut window = Window::first(0, TransactionDigest([1; 32]));
        bencher.iter(|| black_box(window.observe(0, TransactionDigest([1; 32]))));
    });
    group.finish();
}

/// The engine alone, without encoding or I/O.
fn engine(c: &mut Criterion) {
    let mut group = c.benchmark_group("admissions/engine");
    for in_flight in [1usize, 64] {
        group.throughput(Throughput::Elements(in_flight as u64));
        group.bench_function(BenchmarkId::new("no_disk", in_flight), |bencher| {
            let mut admissions = Admissions::new();
            bencher.iter(|| admissions.round(in_flight, |_| Ok(())));
        });
    }
    group.throughput(Throughput::Elements(64));
    group.bench_function("encode_whole/64", |bencher| {
        let mut admissions = Admissions::new();
        bencher.iter(|| {
            admissions.round(64, |batch| {
                for change in &batch.changes {
                    if let Effect::Write(image) = &change.effect {
                        black_box(image.whole());
                    }
                }
                Ok(())
            });
        });
    });
    group.bench_function("encode_delta/64", |bencher| {
        let mut admissions = Admissions::new();
        let mut deltas = Vec::new();
        bencher.iter(|| {
            admissions.round(64, |batch| {
                deltas.clear();
                for change in &batch.changes {
                    if let Effect::Write(image) = &change.effect {
                        black_box(image.delta_into(&mut deltas));
                    }
                }
                Ok(())
            });
        });
    });
    group.finish();
}

/// Admissions up to the disk flush, at several levels of concurrency.
fn durable(c: &mut Criterion) {
    for (kind, in_flights) in [
        (StoreKind::Files, &[1usize, 64][..]),
        (StoreKind::Journal, &[1, 64, 512]),
    ] {
        let mut group = c.benchmark_group(format!("admissions/{}", name(kind)));
        group.sample_size(10);
        let scratch = Scratch::new();
        // Filling a store is slow, so do it lazily and once for all rows.
        let mut filled = None;
        for in_flight in in_flights {
            group.throughput(Throughput::Elements(*in_flight as u64));
            group.bench_function(BenchmarkId::new("in_flight", in_flight), |bencher| {
                let (store, admissions) = filled.get_or_insert_with(|| scratch.filled(kind));
                bencher.iter(|| admissions.round(*in_flight, |batch| store.write(&batch.changes)));
            });
        }
        group.finish();
    }
}

/// A real node with one origin, 200 direct links and 4,096 relayed origins, each after its baseline, with single
/// signatures and with runs. Relayed origins always sign singly, and only their relays sign runs.
fn real_node(c: &mut Criterion) {
    let mut group = node_group(c, "admissions/node");
    let mut run_length = None;
    for origins in [1, node::DIRECT_MAX, 4_096] {
        group.bench_function(BenchmarkId::new("two_strict_checks", origins), |bencher| {
            bencher.iter_custom(|iters| node::verify_strict(count(iters)));
        });
        for (name, has_runs) in [("origins", false), ("origins_with_runs", true)] {
            let scratch = Scratch::new();
            let runtime = or_panic(Runtime::new().map_err(Into::into));
            let measure_length = || {
                let length = or_panic(runtime.block_on(node::real_run_length(scratch.path())));
                eprintln!("\nA real sender signs runs of {length} transactions.");
                length
            };
            let mut loaded = None;
            group.bench_function(BenchmarkId::new(name, origins), |bencher| {
                let home = scratch.path().join("home");
                let length = has_runs.then(|| *run_length.get_or_insert_with(measure_length));
                let start = async {
                    Loaded::start(
                        NodeBuilder::open(home).await?.open_network(true),
                        origins,
                        length,
                    )
                    .await
                };
                let loaded = loaded.get_or_insert_with(|| or_panic(runtime.block_on(start)));
                bencher.iter_custom(|iters| or_panic(runtime.block_on(loaded.admit(count(iters)))));
            });
            runtime.block_on(async { drop(loaded) });
        }
    }
    group.finish();
}

/// Real nodes whose every sync takes [`SYNC_DELAY`] longer: the receivers of `admissions/node` with one origin, and
/// each kind of traffic between two nodes.
fn slow_sync(c: &mut Criterion) {
    let mut group = node_group(c, &format!("admissions/sync_{}ms", SYNC_DELAY.as_millis()));
    let runtime = or_panic(Runtime::new().map_err(Into::into));
    for (name, has_runs) in [("origin", false), ("origin_with_runs", true)] {
        let (scratch, mut loaded) = (Scratch::new(), None);
        group.bench_function(name, |bencher| {
            let start = async {
                let length = match has_runs {
                    true => Some(node::real_run_length(scratch.path()).await?),
                    false => None,
                };
                Loaded::start(slow_disk::builder(&scratch.path().join("home"))?, 1, length).await
            };
            let loaded = loaded.get_or_insert_with(|| or_panic(runtime.block_on(start)));
            bencher.iter_custom(|iters| or_panic(runtime.block_on(loaded.admit(count(iters)))));
        });
        runtime.block_on(async { drop(loaded) });
    }
    for (name, traffic) in [
        ("transactions", Traffic::Transactions),
        ("messages", Traffic::Messages),
        ("member_posts", Traffic::MemberPosts),
        ("host_posts", Traffic::HostPosts),
    ] {
        let (scratch, mut pair) = (Scratch::new(), None);
        group.bench_function(BenchmarkId::new("two_nodes", name), |bencher| {
            let pair =
                pair.get_or_insert_with(|| or_panic(runtime.block_on(Pair::start(scratch.path()))));
            bencher
                .iter_custom(|iters| or_panic(runtime.block_on(pair.carry(traffic, count(iters)))));
        });
        runtime.block_on(async { drop(pair) });
    }
    group.finish();
}

/// Live messages a second between two real nodes.
fn live_messages(c: &mut Criterion) {
    let mut group = node_group(c, "live");
    let runtime = or_panic(Runtime::new().map_err(Into::into));
    let scratch = Scratch::new();
    let mut pair = None;
    group.bench_function("messages", |bencher| {
        let start = || or_panic(runtime.block_on(LivePair::start(scratch.path())));
        let pair = pair.get_or_insert_with(start);
        bencher.iter_custom(|iters| or_panic(runtime.block_on(pair.carry(count(iters)))));
    });
    runtime.block_on(async { drop(pair) });
    group.finish();
}

/// The transactions, messages or posts in one iteration of a row with real nodes.
const ROUND: usize = 8_192;

fn count(iters: u64) -> usize {
    ROUND * iters as usize
}

fn node_group<'a>(c: &'a mut Criterion, name: &str) -> BenchmarkGroup<'a, WallTime> {
    let mut group = c.benchmark_group(name);
    group.sample_size(10).sampling_mode(SamplingMode::Flat);
    group.throughput(Throughput::Elements(ROUND as u64));
    group
}

fn or_panic<T>(result: anyhow::Result<T>) -> T {
    result.unwrap_or_else(|cause| panic!("{cause:#}"))
}

/// Decoding a full store at a restart: 16,384 receiver and 16,384 sender streams.
fn restore(c: &mut Criterion) {
    let mut group = c.benchmark_group("admissions/restore");
    group.sample_size(10);
    let scan = full_scan();
    group.throughput(Throughput::Elements(scan.records.len() as u64));
    group.bench_function("full_tables", |bencher| {
        bencher.iter_batched(
            || scan.clone(),
            |scan| black_box(Admissions::over(scan)),
            BatchSize::PerIteration,
        );
    });
    group.finish();
}

/// Strict verification, which limits a node's rate: two signatures per delegation and one per
/// proof.
fn verification(c: &mut Criterion) {
    let mut group = c.benchmark_group("admissions/verify");
    group.throughput(Throughput::Elements(1));
    let payload = payload();
    group.bench_function("payload", |bencher| {
        bencher.iter_batched(
            || payload.clone(),
            |payload: Payload| payload.verify(&verify_context()),
            BatchSize::SmallInput,
        );
    });
    // As on a link that has seen both delegations: the two proofs alone.
    let known = known(payload);
    group.bench_function("payload_of_known_delegations", |bencher| {
        bencher.iter_batched(
            || known.clone(),
            |payload: Payload| payload.verify(&verify_context()),
            BatchSize::SmallInput,
        );
    });
    let secret = BatchSecret::new([1; 32].into());
    for (name, last) in [
        ("batch", known.clone()),
        ("batch_with_a_bad_signature", with_bad_hop_signature()),
    ] {
        let payloads = std::iter::repeat_n(known.clone(), 63).chain([last]);
        let batch = Vec::from_iter(
            payloads.map(|payload| (Unverified::Payload(payload), verify_context())),
        );
        group.throughput(Throughput::Elements(batch.len() as u64));
        group.bench_function(name, |bencher| {
            bencher.iter_batched(
                || batch.clone(),
                |batch| verify_batch(batch, &secret),
                BatchSize::SmallInput,
            );
        });
    }
    group.finish();
}

criterion_group!(
    benches,
    observe,
    engine,
    restore,
    verification,
    durable,
    real_node,
    slow_sync,
    live_messages
);
criterion_main!(benches);
