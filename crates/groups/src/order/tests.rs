//! Passes over a store, with posts that have a mark and no valid signature.

use std::collections::{BTreeMap, BTreeSet};

use overlane_core::wire::cbor::Writer;
use overlane_logs::testkit::MemoryLogs;
use overlane_logs::{AnyLogs, Change, Entry, LogStore, address};

use super::mark::Mark;
use super::*;

const LOG: LogId = LogId([1; 32]);
const ANN: Did = Did([1; 20]);
const BEN: Did = Did([2; 20]);
const NOW_MS: u64 = 1_900_000_000_000;

fn random(seed: u64) -> [u8; 32] {
    *blake3::hash(&seed.to_be_bytes()).as_bytes()
}

/// Writes posts, and begins a new stream before every hundredth.
fn write(marker: &mut Marker, posts: u64, seed: u64) -> Vec<Mark> {
    let next = |index| {
        marker.is_open &= index % 100 != 0;
        let mark = marker.next(&random(seed + index), NOW_MS);
        marker.wrote(mark);
        mark
    };
    (0..posts).map(next).collect()
}

fn shuffled(marks: &[Mark], seed: u64) -> Vec<Mark> {
    let mut marks: Vec<_> = marks.iter().zip(seed << 32..).collect();
    marks.sort_by_key(|(_, index)| random(*index));
    marks.into_iter().map(|(mark, _)| *mark).collect()
}

/// A log whose order is loaded from its store for every pass, as after a restart.
struct Reader {
    store: AnyLogs,
    posts: BTreeMap<u64, Mark>,
    last_seq: u64,
    follows: bool,
}

impl Default for Reader {
    fn default() -> Self {
        Self {
            store: AnyLogs::new(MemoryLogs::default()),
            posts: BTreeMap::new(),
            last_seq: 0,
            follows: false,
        }
    }
}

impl Reader {
    fn order(&mut self) -> Order {
        Order::load(&mut self.store, &LOG)
            .unwrap()
            .unwrap_or_default()
    }

    /// Stores posts in one transaction, with the pass that it includes.
    fn receive(&mut self, author: Did, marks: &[Mark]) {
        let (mut staged, mut changes) = (Vec::new(), Vec::new());
        for mark in marks {
            self.last_seq += 1;
            let mut writer = Writer::new();
            writer.array(5).array(4).bytes(&LOG.0).uint(1);
            writer
                .bytes(&mark.to_nonce(&random(self.last_seq)))
                .bytes(&[])
                .uint(NOW_MS)
                .uint(0);
            let envelope = writer.into_bytes();
            let entry = Entry {
                seq: self.last_seq,
                id: address(&envelope),
                author,
                slot: 0,
                stored_ms: NOW_MS,
                expires_ms: u64::MAX,
                bytes: 0,
            };
            self.posts.insert(entry.seq, *mark);
            staged.push(Arrival::new(&entry, &envelope));
            changes.push(Change::Append {
                log: LOG,
                entry,
                envelope,
            });
        }
        if self.follows {
            self.store.commit(std::mem::take(&mut changes)).unwrap();
            staged.clear();
        }
        let mut order = self.order();
        self.pass(&mut order, &staged, changes);
        while order.is_behind {
            order = self.order();
            self.pass(&mut order, &[], Vec::new());
        }
    }

    fn pass(&mut self, order: &mut Order, staged: &[Arrival], mut changes: Vec<Change>) {
        let context = Context {
            log: LOG,
            own: Did([9; 20]),
            follows: self.follows,
            is_partial: false,
            counts_gaps: true,
            limit: self.last_seq + 1,
            now_ms: NOW_MS,
            wall_ms: NOW_MS,
            term: self.last_seq,
        };
        let outcome = Pass::new(order, &mut self.store, context)
            .run(staged)
            .unwrap();
        let rows = outcome.rows.into_iter().chain(order.changed_rows(&LOG));
        changes.extend(rows.map(|(key, value)| Change::Row { key, value }));
        self.store.commit(changes).unwrap();
    }

    fn end_waits(&mut self) {
        let mut order = self.order();
        order
            .authors
            .values_mut()
            .for_each(|author| author.is_overdue = author.held > 0);
        while order.is_behind {
            self.pass(&mut order, &[], Vec::new());
        }
    }

    fn numbered(&mut self) -> Vec<(u64, Mark)> {
        let mut runs: Vec<Run> = Vec::new();
        while let Some(row) =
            rows::runs_after(&mut self.store, &LOG, runs.last().map_or(0, Run::end)).unwrap()
        {
            runs.extend(row);
        }
        runs.extend(self.order().numbers.open);
        let posts = runs
            .into_iter()
            .flat_map(|run| (run.number..run.end()).zip(run.seq..));
        posts
            .map(|(number, seq)| (number, self.posts[&seq]))
            .collect()
    }

    fn read(&mut self) -> Vec<Mark> {
        self.numbered().into_iter().map(|(_, mark)| mark).collect()
    }

    fn rows(&mut self) -> usize {
        self.store.rows(&[]).unwrap().len()
    }
}

#[test]
fn law_a_nonce_carries_its_mark_and_differs_after_a_rollback() {
    let mut nonces = BTreeSet::new();
    for life in 0..20 {
        // Every life starts from the same state, at the same time.
        for (mark, seed) in write(&mut Marker::default(), 150, life << 32)
            .into_iter()
            .zip(life << 32..)
        {
            let nonce = mark.to_nonce(&random(seed));
            assert_eq!(Mark::of_nonce(&nonce), Some(mark));
            assert!(nonces.insert(nonce));
            assert_eq!(Mark::of_nonce(random(seed).first_chunk().unwrap()), None);
        }
    }
}

#[test]
fn the_layout_of_a_nonce_is_fixed() {
    let (stream, after) = (
        0x0102_0304_0506,
        Place {
            stream: 0x0a0b_0c0d_0e0f,
            count: 0x0708,
        },
    );
    let nonce = |mark: Mark| hex::encode(mark.to_nonce(&[0xff; 32]));
    assert_eq!(
        nonce(Mark { stream, after }),
        "9f4cb71001020304050607080a0b0c0d0e0fffffffffffff"
    );
    let after = Place { stream, ..after };
    assert_eq!(
        nonce(Mark { stream, after }),
        "9f4cb7110102030405060708ffffffffffffffffffffffff"
    );
}

#[test]
fn a_full_stream_is_followed_by_the_next() {
    let last = Place {
        stream: 7,
        count: u16::MAX,
    };
    let mark = Marker {
        last,
        is_open: true,
    }
    .next(&random(0), NOW_MS);
    assert_eq!((mark.after, mark.end().count), (last, 1));
}

#[test]
fn law_any_order_of_arrival_reads_in_the_authors_order() {
    for (seed, posts, batch) in [(1, 20, 1), (2, 250, 7), (3, 2_500, 1_000), (4, 2_500, 100)] {
        let written = write(&mut Marker::default(), posts, 0);
        let (mut host, mut member) = (
            Reader::default(),
            Reader {
                follows: true,
                ..Reader::default()
            },
        );
        let arrived = shuffled(&written, seed);
        for batch in arrived.chunks(batch) {
            host.receive(ANN, batch);
            assert!(written.starts_with(&host.read()), "seed {seed}");
        }
        assert_eq!(host.numbered(), (1..).zip(written).collect::<Vec<_>>());
        member.receive(ANN, &arrived);
        assert_eq!(member.numbered(), host.numbered());
        assert_eq!(host.store.rows(&[crate::rows::HELD_ROWS]).unwrap(), []);
    }
}

#[test]
fn posts_in_order_take_no_rows() {
    let mut reader = Reader::default();
    for batch in write(&mut Marker::default(), 5_000, 0).chunks(500) {
        reader.receive(ANN, batch);
    }
    // Each full block of 256 posts has a row with its date.
    assert_eq!(reader.rows(), 2 + 5_000 / 256);
    assert_eq!(reader.order().numbers.open.len(), 1);
}

#[test]
fn law_both_branches_of_a_reverted_author_keep_their_order() {
    let mut marker = Marker::default();
    let before = write(&mut marker, 5, 0);
    let branches = [100, 200].map(|seed| write(&mut { marker }, 5, seed));
    for seed in 0..20 {
        let mut reader = Reader::default();
        for mark in shuffled(&[&before[..], &branches[0], &branches[1]].concat(), seed) {
            reader.receive(ANN, &[mark]);
        }
        for branch in &branches {
            let mut read = reader.read();
            assert_eq!(read.len(), 15);
            read.retain(|mark| before.contains(mark) || branch.contains(mark));
            assert_eq!(read, [&before[..], branch].concat(), "seed {seed}");
        }
    }
}

#[test]
fn a_gap_holds_only_its_author_and_is_then_reported() {
    let (ann, ben) = (
        write(&mut Marker::default(), 8, 0),
        write(&mut Marker::default(), 1, 50),
    );
    let mut reader = Reader::default();
    reader.receive(ANN, &[ann[0], ann[7], ann[4], ann[3]]);
    reader.receive(BEN, &ben);
    assert_eq!(
        (reader.read(), reader.order().held(NOW_MS).0),
        (vec![ann[0], ben[0]], 3)
    );
    reader.end_waits();
    reader.receive(ANN, &[ann[1]]);
    assert_eq!(
        reader.read(),
        [ann[0], ben[0], ann[3], ann[4], ann[7], ann[1]]
    );
    let gap = Gap {
        author: ANN,
        missing: 4,
        skipped_ms: NOW_MS,
        late: 1,
    };
    assert_eq!(
        (reader.order().gaps(), reader.order().held(NOW_MS).0),
        (&[gap][..], 0)
    );
}

#[test]
fn a_follower_does_not_wait_for_what_its_host_has_evicted() {
    let written = write(&mut Marker::default(), 30, 0);
    let late_joiner = || Reader {
        follows: true,
        last_seq: 10,
        ..Reader::default()
    };
    let mut reader = late_joiner();
    reader.receive(ANN, &written[10..]);
    assert_eq!(
        reader.numbered(),
        (11..).zip(written[10..].to_vec()).collect::<Vec<_>>()
    );
    assert_eq!(reader.order().gaps(), []);
    // Another host still had two of them.
    reader.receive(ANN, &written[8..10]);
    assert!(matches!(
        reader.order().gaps(),
        [Gap {
            missing: 2,
            late: 2,
            ..
        }]
    ));
    // In a log that is out of order, the first post seen need not be the oldest.
    let mut reader = late_joiner();
    reader.receive(ANN, &shuffled(&written[10..], 1));
    reader.end_waits();
    assert_eq!(reader.read(), written[10..]);
}

#[test]
fn a_post_that_fills_a_passed_hole_is_reported_as_late() {
    let anns = write(&mut Marker::default(), 2, 0);
    let bens = write(&mut Marker::default(), 1, 100);
    let mut reader = Reader {
        follows: true,
        ..Reader::default()
    };
    reader.receive(ANN, &anns[..1]);
    // The host withholds Ann's last post, so no later one of hers shows the gap.
    reader.last_seq += 1;
    reader.receive(BEN, &bens);
    assert!(reader.order().gaps().is_empty());

    let withheld = Arrival {
        id: address(b"withheld"),
        seq: 2,
        author: ANN,
        mark: Some(anns[1]),
        written_ms: NOW_MS,
    };
    reader.posts.insert(2, anns[1]);
    let mut order = reader.order();
    reader.pass(&mut order, &[withheld], Vec::new());
    assert_eq!(
        reader.numbered(),
        [(1, anns[0]), (3, bens[0]), (4, anns[1])]
    );
    let gap = Gap {
        author: ANN,
        missing: 1,
        skipped_ms: NOW_MS,
        late: 1,
    };
    assert_eq!(reader.order().gaps(), [gap]);
}

#[test]
fn posts_that_were_readable_before_an_upgrade_keep_their_numbers() {
    let written = write(&mut Marker::default(), 12, 0);
    let old = shuffled(&written[..10], 1);
    let mut reader = Reader::default();
    reader.pass(
        &mut Order {
            inherited_below: 11,
            ..Order::default()
        },
        &[],
        Vec::new(),
    );
    reader.receive(ANN, &[&old[..], &[written[11], written[10]]].concat());
    assert_eq!(reader.read(), [&old[..], &written[10..]].concat());
}

#[test]
fn golden_a_cursor_keeps_its_encoding_and_refuses_another_version() {
    assert_eq!(GroupCursor::at(258).to_string(), "8401190102f680");
    let used = format!(
        "840105835820{}54{}8107818448{}010209",
        "aa".repeat(32),
        "bb".repeat(20),
        "cc".repeat(8)
    );
    let cursor: GroupCursor = used.parse().unwrap();
    assert_eq!(
        (cursor.number(), cursor.group()),
        (5, Some(GroupId([0xaa; 32])))
    );
    assert_eq!(cursor.to_string(), used);
    for invalid in ["", "17", "8402190102f680", &used[..40]] {
        assert_eq!(invalid.parse::<GroupCursor>(), Err(BadGroupCursor));
    }
}

#[test]
fn a_cursor_recognises_the_posts_of_its_latest_streams() {
    let mut page = CursorPage {
        posts: Vec::new(),
        cursor: GroupCursor::default(),
        missed: 0,
        has_more: false,
        is_renumbered: false,
        is_current: false,
    };
    let mut is_new = |mark: &Mark, written_ms| {
        let post = crate::PostView {
            seq: 1,
            id: address(&[]),
            author: ANN,
            written_ms,
            epoch: 1,
            body: None,
        };
        page.pass(post, Some(mark.to_nonce(&random(0))), &Order::default());
        page.posts.pop().is_some()
    };
    let written = write(&mut Marker::default(), 100 * CURSOR_SPANS_MAX as u64 + 1, 0);
    assert!(written.iter().all(|mark| is_new(mark, NOW_MS)));
    assert!(!written[100..300].iter().any(|mark| is_new(mark, NOW_MS)));
    assert!(
        is_new(&written[100], NOW_MS + 1),
        "another post in the same place"
    );
    assert!(is_new(&written[99], NOW_MS), "its span was dropped");
    assert!(page.cursor.to_bytes().len() < 7_000);
}
