//! The queue, log and reference stores against models in memory, across reopens.

use std::collections::BTreeMap;

use overlane_core::Did;
use overlane_core::store::StoreError;
use overlane_core::store::queue::{Changes, QueueStore};
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{Change, Entry, LogId, LogStore};
use overlane_recon::{Id, Storage};
use overlane_relay::refs::store::Store;
use overlane_relay::refs::table::Change as RowChange;
use overlane_storage_postgres::LogsKind;
use overlane_storage_postgres::testkit::TestDatabase;

struct Seeded(blake3::OutputReader);

impl Seeded {
    fn new(seed: u64) -> Self {
        println!("seed {seed}");
        let mut hasher = blake3::Hasher::new();
        Self(hasher.update(&seed.to_be_bytes()).finalize_xof())
    }

    fn bytes(&mut self, length: u64) -> Vec<u8> {
        let mut bytes = vec![0; usize::try_from(length).unwrap()];
        self.0.fill(&mut bytes);
        bytes
    }

    fn below(&mut self, bound: u64) -> u64 {
        u64::from_be_bytes(self.bytes(8).try_into().unwrap()) % bound
    }

    /// Keys that are often equal, or prefixes of each other.
    fn key(&mut self) -> Vec<u8> {
        let length = self.below(4) + self.below(2) * 2;
        let bytes = self.bytes(length).into_iter();
        bytes
            .map(|it| [0, 1, 2, 128, 255][usize::from(it % 5)])
            .collect()
    }

    fn value(&mut self) -> Option<Vec<u8>> {
        let length = [0, 20, 20, 512, 513, 30_000][usize::try_from(self.below(6)).unwrap()];
        (self.below(4) > 0).then(|| self.bytes(length))
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn prop_queues_match_a_map_with_any_cache() {
    let database = TestDatabase::create();
    let (lease, mut model) = (database.lease(), BTreeMap::new());
    for (seed, cache_bytes) in [(1, 32 << 20), (2, 400_000), (3, 32 << 20), (4, 0)] {
        let (mut random, mut store) =
            (Seeded::new(seed), lease.queues_cached(cache_bytes).unwrap());
        for _ in 0..20 {
            let changes: Changes = (0..40).map(|_| (random.key(), random.value())).collect();
            store.commit(&changes).unwrap();
            for (key, value) in changes {
                match value {
                    Some(value) => model.insert(key, value),
                    None => model.remove(&key),
                };
            }
            for _ in 0..if cache_bytes == 0 { 3 } else { 30 } {
                let mut ends = [random.key(), random.key()];
                ends.sort();
                let [from, to] = &ends;
                for to in [from, to] {
                    let expected = model.range(from.clone()..=to.clone()).next();
                    let expected = expected.map(|(key, value)| (key.clone(), value.clone()));
                    assert!(
                        store.first(from, to).unwrap() == expected,
                        "{from:?} {to:?}"
                    );
                }
            }
        }
    }
    assert!(model.len() > 2 * 256, "more rows than two queries fetch");
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn queues_read_what_they_wrote_without_a_query() {
    let database = TestDatabase::create();
    let lease = database.lease();
    let mut store = lease.queues().unwrap();
    assert_eq!(store.first(&[], &[255]).unwrap(), None);
    let reads = lease.database().reads();
    store.commit(&[(vec![1], Some(vec![2]))].into()).unwrap();
    assert_eq!(store.first(&[], &[255]).unwrap(), Some((vec![1], vec![2])));
    assert_eq!(store.first(&[2], &[255]).unwrap(), None);
    assert_eq!(lease.database().reads(), reads);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn prop_references_match_a_map() {
    let database = TestDatabase::create();
    let (lease, mut model, mut random) = (database.lease(), BTreeMap::new(), Seeded::new(1));
    for _ in 0..5 {
        let mut store = lease.references().unwrap();
        assert!(store.rows().unwrap() == Vec::from_iter(model.clone()));
        let changes: Vec<_> = (0..60).map(|_| (random.key(), random.value())).collect();
        for (key, value) in changes.clone() {
            match value {
                Some(value) => model.insert(key, value),
                None => model.remove(&key),
            };
        }
        let changes = changes
            .into_iter()
            .map(|(key, value)| RowChange { key, value });
        store.commit(changes.collect()).unwrap();
    }
}

const LOGS: [LogId; 2] = [LogId([0; 32]), LogId([255; 32])];

fn append(log: LogId, seq: u64, envelope: Vec<u8>) -> Change {
    let entry = Entry {
        seq,
        id: Id(*blake3::hash(&envelope).as_bytes()),
        author: Did([3; 20]),
        slot: 4,
        stored_ms: 5,
        expires_ms: u64::MAX,
        bytes: u32::try_from(envelope.len()).unwrap(),
    };
    Change::Append {
        log,
        entry,
        envelope,
    }
}

/// Numbers on both sides of the largest signed one.
fn seq(random: &mut Seeded) -> u64 {
    [1, i64::MAX.unsigned_abs() - 10, u64::MAX - 30][usize::try_from(random.below(3)).unwrap()]
        + random.below(30)
}

/// Everything that a store says about a log, a number and a prefix.
fn view<S: LogStore>(store: &mut S, log: &LogId, seq: u64, prefix: &[u8]) -> String {
    let whole = |mut index: S::Index<'_>| {
        let (len, mut records) = (index.position(u64::MAX).unwrap(), Vec::new());
        let mut each = |run: &[_]| records.extend_from_slice(run);
        index.visit(0..len, &mut each).unwrap();
        format!("{records:?} {:?}", index.fingerprint(0..len).unwrap())
    };
    let by_number = whole(store.index(log).unwrap());
    let by_name = whole(store.shared_index(log).unwrap());
    let entry = store.entry(log, seq).unwrap();
    let id = entry.map_or(Id([9; 32]), |it| it.id);
    let reads = (
        store.seq_of(log, &id).unwrap(),
        store.envelope(log, seq).unwrap(),
        store.entries(log, seq, 7).unwrap(),
        store.rows(prefix).unwrap(),
    );
    format!("{by_number} {by_name} {entry:?} {reads:?}")
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn prop_logs_match_the_store_in_memory() {
    let database = TestDatabase::create();
    let lease = database.lease();
    for (seed, kind) in [(1, LogsKind::Groups), (2, LogsKind::Mail)] {
        let (mut random, mut model) = (Seeded::new(seed), MemoryLogs::default());
        for _ in 0..3 {
            let mut store = lease.logs(kind).unwrap();
            for _ in 0..10 {
                let mut changes = Vec::new();
                for _ in 0..40 {
                    let (log, seq) = (LOGS[usize::from(random.below(2) == 0)], seq(&mut random));
                    let change = match model.entry(&log, seq).unwrap() {
                        _ if random.below(5) == 0 => Change::Row {
                            key: random.key(),
                            value: (random.below(3) > 0).then(|| random.bytes(5)),
                        },
                        Some(Entry { id, .. }) => Change::Remove { log, seq, id },
                        None => append(log, seq, random.bytes(50)),
                    };
                    model.commit(vec![change.clone()]).unwrap();
                    changes.push(change);
                }
                store.commit(changes).unwrap();
                for log in &LOGS {
                    let (seq, prefix) = (seq(&mut random), random.key());
                    let expected = view(&mut model, log, seq, &prefix);
                    assert_eq!(view(&mut store, log, seq, &prefix), expected);
                }
            }
            assert_eq!(store.logs().unwrap(), LOGS);
            let all = store.envelopes(&LOGS[0], 0, usize::MAX).unwrap();
            assert_eq!(all.len(), model.entries(&LOGS[0], 0, 999).unwrap().len());
        }
    }
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn an_index_spans_several_queries() {
    let database = TestDatabase::create();
    let mut store = database.lease().logs(LogsKind::Groups).unwrap();
    let changes = (1..=20_000_u64).map(|seq| append(LOGS[0], seq, seq.to_be_bytes().into()));
    store.commit(changes.collect()).unwrap();
    let mut index = store.index(&LOGS[0]).unwrap();
    assert_eq!(index.position(u64::MAX).unwrap(), 20_000);
}

#[test]
#[ignore = "needs PostgreSQL: run scripts/postgres test"]
fn a_modified_row_is_reported_as_damage() {
    let database = TestDatabase::create();
    let lease = database.lease();
    let rows = [(vec![1], Some(vec![1])), (vec![2], Some(vec![2]))];
    lease.queues().unwrap().commit(&rows.into()).unwrap();
    let (mut logs, documents) = (lease.logs(LogsKind::Mail).unwrap(), lease.documents());
    logs.commit(vec![append(LOGS[0], 1, vec![1])]).unwrap();
    documents.put("contacts", Some(b"list")).unwrap();
    let damage = "UPDATE overlane_node.queues SET value = 'x' WHERE key = '\\x02';
        UPDATE overlane_node.mail_entries SET envelope = 'x';
        UPDATE overlane_node.documents SET value = 'x'";
    database.session().batch(damage).unwrap();
    let mut queues = lease.queues().unwrap();
    assert_eq!(queues.first(&[], &[9]).unwrap(), Some((vec![1], vec![1])));
    for error in [
        queues.first(&[2], &[9]).err(),
        logs.envelope(&LOGS[0], 1).err(),
        documents.get("contacts").err(),
    ] {
        assert!(
            matches!(error, Some(StoreError::Damaged { .. })),
            "{error:?}"
        );
    }
}
