//! Refused items, equal timestamps, renumbered items, other storages, and the bytes of frugal exchanges.

use std::ops::Range;

use overlane_recon::bounds::{MISSING_TRACKED_MAX, TOP};
use overlane_recon::pair::Relay;
use overlane_recon::{
    End, Initiator, Item, ItemSet, Limits, Patience, Record, Request, Storage, StorageMut,
    record_seq, respond, respond_in_order,
};

use crate::common::{Seeded, distinct, hashed_id, item, run_between};

/// An exchange in which sent items keep their seqs.
#[derive(Clone, Copy)]
struct Exchange<'a> {
    limits: Limits,
    in_order: bool,
    refuses: &'a dyn Fn(&Item) -> bool,
    refuses_by_id: bool,
}

impl Exchange<'_> {
    fn new(limits: Limits) -> Self {
        Self {
            limits,
            in_order: false,
            refuses: &|_| false,
            refuses_by_id: false,
        }
    }

    /// Returns `None` if the storage fails.
    fn run(self, ours: &mut impl StorageMut, theirs: &mut ItemSet) -> Option<Initiator> {
        let mut initiator = Initiator::open_on(ours, self.limits, Patience::default(), 0).ok()?;
        let result = self.drive(&mut initiator, ours, theirs);
        assert!(initiator.ended().is_some());
        result.map(|()| initiator)
    }

    fn settle(self, ours: &mut impl StorageMut, theirs: &mut ItemSet) -> Initiator {
        let initiator = self.run(ours, theirs).unwrap();
        assert_eq!(initiator.ended(), Some(&End::Settled), "{:?}", self.limits);
        initiator
    }

    fn drive(
        self,
        initiator: &mut Initiator,
        ours: &mut impl StorageMut,
        theirs: &mut ItemSet,
    ) -> Option<()> {
        while let Some(request) = initiator.poll_transmit() {
            let response = match request {
                Request::Send(item) => {
                    theirs.insert(item).unwrap();
                    initiator.handle_ack_on(ours, item.id, item.seq, 0).ok()?;
                    continue;
                }
                Request::Recon(message) if self.in_order => {
                    respond_in_order(theirs, &message, &self.limits).unwrap()
                }
                Request::Recon(message) => respond(theirs, &message, &self.limits).unwrap(),
            };
            for item in response.push {
                match (self.refuses)(&item) {
                    true if self.refuses_by_id => {
                        initiator.handle_push_refused(item.id, String::new())
                    }
                    true => initiator.handle_item_refused(item, String::new()),
                    false => initiator.handle_push_on(ours, item, 0).ok()?,
                }
            }
            initiator.handle_answer_on(ours, &response.reply, 0).ok()?;
        }
        Some(())
    }
}

fn any_limits(random: &mut Seeded) -> Limits {
    let limits = if random.percent(50) {
        Limits::frugal()
    } else {
        Limits::default()
    };
    limits
        .message_bytes(1_024 << random.below(8))
        .push_ids(4 << random.below(7))
}

fn any_subset(random: &mut Seeded, items: u64) -> ItemSet {
    let percent = [0, 5, 50, 95, 100][random.below(5) as usize];
    (0..items)
        .filter(|_| random.percent(percent))
        .map(item)
        .collect()
}

fn check_refusals(seeds: Range<u64>) {
    for seed in seeds {
        println!("seed {seed}");
        let random = &mut Seeded::new(seed);
        let [mut ours, mut theirs, unwanted] = [(); 3].map(|()| any_subset(random, 600));
        let oldest = random.below(2) * random.below(600);
        let refuses = |item: &Item| item.seq < oldest || unwanted.contains(item);
        let wanted: ItemSet = theirs
            .iter()
            .filter(|item| !refuses(item))
            .chain(ours.iter())
            .collect();
        let union: ItemSet = theirs.iter().chain(ours.iter()).collect();
        let exchange = Exchange {
            limits: any_limits(random),
            in_order: random.percent(50),
            refuses: &refuses,
            refuses_by_id: random.percent(50),
        };
        let initiator = exchange.settle(&mut ours, &mut theirs);
        assert!(ours.iter().eq(wanted.iter()) && theirs.iter().eq(union.iter()));
        assert_eq!(
            initiator.report().refused_here.len(),
            union.len() - wanted.len()
        );
        assert!(
            initiator.renumbered().is_empty(),
            "{:?}",
            initiator.renumbered()
        );
    }
}

#[test]
fn prop_refused_items_block_no_wanted_ones() {
    check_refusals(0..24);
}

#[test]
#[ignore = "slow"]
fn prop_refused_items_block_no_wanted_ones_in_many_exchanges() {
    check_refusals(24..600);
}

#[test]
#[ignore = "slow"]
fn more_refused_items_than_are_reported_are_each_pushed_once() {
    let refused = MISSING_TRACKED_MAX as u64 + 20_000;
    let exchange = Exchange {
        refuses: &|item| item.seq < refused,
        ..Exchange::new(Limits::frugal().push_ids(8_192))
    };
    let report = exchange
        .settle(
            &mut ItemSet::new(),
            &mut (0..refused + 50).map(item).collect(),
        )
        .report();
    assert_eq!((report.received, report.pushes), (50, refused + 50));
}

#[test]
fn a_refused_item_that_the_peer_has_dropped_is_not_sent() {
    let (mut ours, limits) = (ItemSet::from_iter([item(1)]), Limits::frugal());
    let mut initiator = Initiator::open(&mut ours, limits, Patience::default(), 0);
    initiator.handle_item_refused(item(2), String::new());
    let mut theirs = ItemSet::new();
    Exchange::new(limits)
        .drive(&mut initiator, &mut ours, &mut theirs)
        .unwrap();
    assert_eq!(initiator.ended(), Some(&End::Settled));
    assert!(theirs.iter().eq([item(1)]));
}

#[test]
fn derived_seqs_converge_where_equal_ones_stall() {
    let run = |make: fn(_) -> Item| {
        let side = |lacked| {
            (0..2_000)
                .filter(move |number| number % 100 != lacked)
                .map(hashed_id)
                .map(make)
                .collect()
        };
        let (mut ours, mut theirs): (ItemSet, ItemSet) = (side(1), side(2));
        let report = Exchange::new(Limits::frugal().message_bytes(1_200))
            .run(&mut ours, &mut theirs)
            .unwrap()
            .report();
        assert!(report.largest_message <= 1_200);
        assert_eq!(
            report.end == Some(End::Settled),
            ours.iter().eq(theirs.iter())
        );
        report.end.unwrap()
    };
    assert!(
        run(|id| Item { seq: 7, id })
            .to_string()
            .contains("Item::from_time")
    );
    assert_eq!(run(Item::from_id), End::Settled);
    assert_eq!(
        run(|id| Item::from_time(1_800_000_000_000, id)),
        End::Settled
    );
    assert_eq!(run(|id| Item::from_time(u64::MAX, id)), End::Settled);
    let highest = overlane_recon::Id([0xff; 32]);
    assert_eq!(Item::from_time(2, highest).seq, 0x2f_ffff);
    assert!(Item::from_time(u64::MAX, highest).seq < TOP);
}

#[test]
fn a_message_limit_that_cannot_be_kept_is_refused() {
    assert!(Limits::frugal().try_message_bytes(1_024).is_ok());
    assert_eq!(
        Limits::frugal().try_message_bytes(1_023).unwrap_err().bytes,
        1_023
    );
}

#[test]
fn prop_renumbered_items_are_reported() {
    for seed in 0..30 {
        println!("seed {seed}");
        let random = &mut Seeded::new(seed);
        let (items, shift) = (
            20 + random.below(2_000),
            [1, 1, 1_000_000][seed as usize % 3],
        );
        let moved = distinct(random, 10, items);
        let [mut ours, mut theirs] = [0, shift].map(|shift| {
            let seq = |number| number * 10 + shift * u64::from(moved.contains(&number));
            ItemSet::from_iter((1..=items + 200).map(|number| Item {
                seq: seq(number),
                id: hashed_id(number),
            }))
        });
        let exchange = Exchange::new(any_limits(random));
        let first = exchange.settle(&mut ours, &mut theirs).renumbered().clone();
        let left = Vec::from_iter(ours.iter().filter(|item| !theirs.contains(item)));
        assert!(!first.is_empty());
        assert_eq!(first.moved.len() + left.len(), moved.len());
        assert!(
            first
                .moved
                .iter()
                .all(|moved| moved.seq == moved.item.seq + shift)
        );
        assert!(
            first
                .ranges
                .iter()
                .all(|range| left.iter().any(|item| range.contains(&item.seq)))
        );

        // Fetching the reported ranges again makes the sets equal.
        let mut ranges = first.ranges;
        for _ in 0..2 {
            ours = ours
                .iter()
                .filter(|item| !ranges.iter().any(|range| range.contains(&item.seq)))
                .collect();
            ranges = exchange
                .settle(&mut ours, &mut theirs)
                .renumbered()
                .ranges
                .clone();
        }
        assert!(ranges.is_empty() && ours.iter().eq(theirs.iter()));
    }
}

/// A sorted table in which one call fails.
struct Table {
    rows: Vec<Record>,
    calls_until_failure: i64,
}

impl Table {
    fn rows(&mut self) -> std::io::Result<&mut Vec<Record>> {
        self.calls_until_failure -= 1;
        match self.calls_until_failure {
            0 => Err(std::io::Error::other("the disk failed")),
            _ => Ok(&mut self.rows),
        }
    }
}

impl Storage for Table {
    type Error = std::io::Error;

    fn position(&mut self, bound: u64) -> std::io::Result<usize> {
        Ok(self.rows()?.partition_point(|row| record_seq(row) < bound))
    }

    fn seq_at(&mut self, position: usize) -> std::io::Result<Option<u64>> {
        Ok(self.rows()?.get(position).map(record_seq))
    }

    fn visit(
        &mut self,
        range: Range<usize>,
        each: &mut dyn FnMut(&[Record]),
    ) -> std::io::Result<()> {
        self.rows()?[range].chunks(3).for_each(each);
        Ok(())
    }
}

impl StorageMut for Table {
    fn insert_item(&mut self, item: Item) -> std::io::Result<bool> {
        let (rows, record) = (self.rows()?, item.record().unwrap());
        Ok(rows
            .binary_search(&record)
            .map_err(|index| rows.insert(index, record))
            .is_err())
    }

    fn remove_item(&mut self, item: &Item) -> std::io::Result<()> {
        self.rows()?.retain(|row| Item::from_record(row) != *item);
        Ok(())
    }
}

#[test]
fn another_storage_converges_after_a_failure_at_any_call() {
    let side = |lacked| (0..60).filter(move |seq| seq % 20 != lacked).map(item);
    let exchange = Exchange::new(Limits::frugal());
    for calls_until_failure in 1.. {
        let rows = side(1).map(|item| item.record().unwrap()).collect();
        let (mut ours, mut theirs) = (
            Table {
                rows,
                calls_until_failure,
            },
            side(12).collect(),
        );
        if exchange.run(&mut ours, &mut theirs).is_some() {
            assert!(ours.calls_until_failure > 0, "a failure was ignored");
            break;
        }
        exchange.settle(&mut ours, &mut theirs);
        assert!(
            ours.rows
                .iter()
                .map(Item::from_record)
                .eq((0..60).map(item))
        );
        assert_eq!(theirs.len(), 60);
    }
}

#[test]
fn prop_frugal_and_default_sides_converge_when_the_responder_numbers() {
    for seed in 0..40 {
        let random = &mut Seeded::new(seed);
        let [mut ours, theirs] = [(); 2].map(|()| any_subset(random, 400));
        let union = ItemSet::from_iter(ours.iter().chain(theirs.iter())).len();
        let (lacked, mut relay) = (union - theirs.len(), Relay::over(theirs));
        let (report, traffic) = run_between(
            &mut ours,
            &mut relay,
            Limits::frugal().push_ids(16),
            any_limits(random),
        );
        assert_eq!(
            (report.end, traffic.sent.len(), ours.len()),
            (Some(End::Settled), lacked, union),
            "seed {seed}"
        );
        assert!(ours.iter().eq(relay.set.iter()), "seed {seed}");
    }
}

#[test]
fn a_frugal_upload_lists_no_ids() {
    let (mut ours, mut theirs) = (ItemSet::from_iter((0..5_000).map(item)), ItemSet::new());
    let report = Exchange::new(Limits::frugal().push_ids(100))
        .settle(&mut ours, &mut theirs)
        .report();
    assert_eq!(
        (report.rounds, report.sent, theirs.len()),
        (1, 5_000, 5_000)
    );
    assert!(report.bytes() < 500, "{}", report.bytes());
}

#[test]
#[ignore = "slow"]
fn frugal_bytes_do_not_grow_with_the_message_limit() {
    let differing = distinct(&mut Seeded::new(1), 200, 100_000);
    let side = |parity| {
        (1..=100_000)
            .filter(|seq| seq % 2 == parity || !differing.contains(seq))
            .map(item)
            .collect()
    };
    let (ours, theirs): (ItemSet, ItemSet) = (side(0), side(1));
    for bytes in [1 << 16, 1 << 20, 1 << 24] {
        let exchange = Exchange::new(Limits::frugal().message_bytes(bytes));
        let report = exchange
            .settle(&mut ours.clone(), &mut theirs.clone())
            .report();
        assert_eq!(report.sent + report.received, 200);
        assert!(report.bytes() < 220_000, "{}", report.bytes());
    }
}
