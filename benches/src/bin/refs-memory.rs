//! The memory cost of one live reference, measured with a counting allocator.
//!
//! `cargo run --release -p overlane-benches --bin refs-memory`
//!
//! One node exports objects and another imports them. Each object has a c-list entry, indexed by
//! both of its names, and its own state. A second run drops half of them in a seeded order, which
//! leaves gaps in the tables. The result is the memory freed by dropping the tables.

use std::collections::VecDeque;

use allocation_counter::measure;
use anyhow::Context as _;
use clap::Parser;
use overlane_relay::refs::Limits;
use overlane_relay::refs::table::{Answer, Event, LinkId, Local, LocalObject, Step, Tables};
use overlane_relay::refs::wire::{Body, Epoch};

const LINK: LinkId = LinkId(1);

/// The time at which every acknowledgement is due. All other events happen at one instant.
const LATE_MS: u64 = 1_000;

/// Measures the memory of references.
#[derive(Debug, Parser)]
struct Args {
    /// How many references are alive.
    #[arg(long, default_value_t = 100_000)]
    entries: u32,
    /// The seed for the order of the drops.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

struct Side {
    tables: Tables,
    door: LocalObject,
}

struct Pair {
    owner: Side,
    importer: Side,
}

impl Side {
    fn new(limits: Limits) -> anyhow::Result<Self> {
        let mut tables = Tables::new(limits);
        let own = tables.export();
        let door = tables.open_link(LINK, Epoch(1), limits, own, 0)?;
        Ok(Self { tables, door })
    }

    /// The bytes freed by dropping the tables, which is all that they held.
    fn into_bytes(self) -> i64 {
        let tables = self.tables;
        -measure(|| drop(tables)).bytes_current
    }
}

impl Pair {
    fn new(entries: u32) -> anyhow::Result<Self> {
        let limits = Limits {
            exports: entries.saturating_add(1),
            imports: entries.saturating_add(1),
            promises: entries,
            introductions_per_s: u32::MAX,
            frames_per_s: u32::MAX,
            ..Limits::default()
        };
        Ok(Self {
            owner: Side::new(limits)?,
            importer: Side::new(limits)?,
        })
    }

    /// Exchanges frames in order until both sides are idle, then sends the delayed
    /// acknowledgements. Returns the references that the importer received.
    fn settle(&mut self, by_owner: bool, step: Step) -> Vec<Local> {
        let mut held = Vec::new();
        let mut steps = VecDeque::from([(by_owner, step)]);
        let mut due_is_said = false;
        loop {
            let Some((by_owner, step)) = steps.pop_front() else {
                if due_is_said {
                    return held;
                }
                due_is_said = true;
                steps.push_back((true, self.owner.tables.handle_timeout(LATE_MS)));
                steps.push_back((false, self.importer.tables.handle_timeout(LATE_MS)));
                continue;
            };
            for event in &step.events {
                if let Event::Deliver { body, .. } = event {
                    held.extend(body.refs().copied());
                }
            }
            let to = match by_owner {
                true => &mut self.importer,
                false => &mut self.owner,
            };
            for transmit in &step.transmits {
                let came = to.tables.handle_frame(LINK, &transmit.bytes, 0);
                steps.push_back((!by_owner, came));
            }
        }
    }
}

/// Creates `entries` live references. With the seed `drops`, every second one is then dropped.
fn alive(entries: u32, drops: Option<u64>) -> anyhow::Result<(Pair, u32)> {
    let mut pair = Pair::new(entries)?;
    let mut held = Vec::new();
    for _ in 0..entries {
        let door = pair.owner.door.into();
        let tables = &mut pair.owner.tables;
        let object = Local::Object(tables.export());
        let (_, step) = tables.send(door, Body::of([object]), Answer::Unwanted, 0)?;
        // Kept alive by the other side alone.
        tables.release(object, 0)?;
        held.extend(pair.settle(true, step));
    }
    anyhow::ensure!(held.len() == entries as usize, "{} arrived", held.len());
    let Some(mut random) = drops.map(overlane_core::Seeded::new) else {
        return Ok((pair, entries));
    };
    while held.len() > entries as usize / 2 {
        let at = usize::try_from(random.below(held.len() as u64))?;
        let local = held.swap_remove(at);
        let step = pair.importer.tables.release(local, 0)?;
        pair.settle(false, step);
    }
    Ok((pair, u32::try_from(held.len())?))
}

fn main() -> anyhow::Result<()> {
    let args = Args::parse();
    let (pair, left) = alive(args.entries, None)?;
    report("one after another", pair, left)?;
    let (pair, left) = alive(args.entries, Some(args.seed))?;
    report("every second one dropped", pair, left)
}

fn report(what: &str, pair: Pair, entries: u32) -> anyhow::Result<()> {
    for (side, name) in [(&pair.owner, "owner"), (&pair.importer, "importer")] {
        let view = side.tables.link(LINK).context("the link has an epoch")?;
        println!("{what}, {name}: {view:?}");
    }
    let each = |side: Side| side.into_bytes() as f64 / f64::from(entries.max(1));
    println!(
        "{what}: {entries} alive, {:.1} bytes each at the owner, {:.1} at the importer",
        each(pair.owner),
        each(pair.importer),
    );
    Ok(())
}
