//! Checks a custom record store with the conformance kit.
//!
//! The store wraps the file store and counts batches. The kit crashes it at every write, fails its
//! flushes and damages its records. A variant that skips writes must fail the same checks.
//!
//! Run it with `cargo run --example record_store`.

use std::error::Error;

use overlane_core::store::{Change, Found, RecordName, RecordStore, Scan, StoreError};
use overlane_storage_native::testkit::conformance::{self as kit, Checked};
use overlane_storage_native::testkit::{Disk, FilesSubject, Image, Subject};
use overlane_storage_native::{Cleared, StoreAdmin, StoreSummary};

/// Forwards every batch to the inner store, and counts it.
#[derive(Debug)]
struct Counting {
    inner: Box<dyn StoreAdmin>,
    batches: u64,
    /// Reports every third batch as durable without writing it.
    forgets: bool,
}

impl RecordStore for Counting {
    fn scan(&mut self) -> Result<Scan, StoreError> {
        self.inner.scan()
    }

    fn write(&mut self, batch: &[Change]) -> Result<(), StoreError> {
        self.batches += 1;
        if self.forgets && self.batches.is_multiple_of(3) {
            return Ok(());
        }
        self.inner.write(batch)
    }

    fn seal(&mut self) -> Result<(), StoreError> {
        self.inner.seal()
    }
}

impl StoreAdmin for Counting {
    fn summary(&self) -> StoreSummary {
        self.inner.summary()
    }

    fn show(&mut self, name: RecordName) -> Result<Found, StoreError> {
        self.inner.show(name)
    }

    fn clear(&mut self, name: RecordName) -> Result<Cleared, StoreError> {
        self.inner.clear(name)
    }
}

/// Tells the kit how to open and damage the store.
struct CountingSubject {
    forgets: bool,
}

impl Subject for CountingSubject {
    fn name(&self) -> &'static str {
        "counting"
    }

    fn open(&self, disk: &Disk, budget_bytes: u64) -> Result<Box<dyn StoreAdmin>, StoreError> {
        Ok(Box::new(Counting {
            inner: FilesSubject.open(disk, budget_bytes)?,
            batches: 0,
            forgets: self.forgets,
        }))
    }

    fn damage(&self, image: &mut Image, name: RecordName) {
        FilesSubject.damage(image, name);
    }

    fn take_away(&self, image: &mut Image, name: RecordName) {
        FilesSubject.take_away(image, name);
    }

    fn misplace(&self, image: &mut Image, of: RecordName, under: RecordName) {
        FilesSubject.misplace(image, of, under);
    }

    fn budget_of(&self, records: u64, record_bytes: u64) -> u64 {
        FilesSubject.budget_of(records, record_bytes)
    }
}

type Law = (&'static str, fn(&dyn Subject) -> Checked);

const LAWS: [Law; 8] = [
    ("release", kit::law_release),
    ("atomicity", kit::law_atomicity),
    ("order", kit::law_order),
    ("fail closed", kit::law_fail_closed),
    ("isolation", kit::law_isolation),
    ("never delete", kit::law_never_delete),
    ("budget", kit::law_budget),
    ("one owner", kit::law_one_owner),
];

fn main() -> Result<(), Box<dyn Error>> {
    let good = CountingSubject { forgets: false };
    for (name, law) in LAWS {
        law(&good)?;
        println!("{name:<12} passed");
    }
    let broken = CountingSubject { forgets: true };
    let noticed = LAWS
        .iter()
        .find_map(|(name, law)| Some((name, law(&broken).err()?)));
    let (law, why) = noticed.ok_or("the kit missed a store that skips writes")?;
    println!("a store that skips writes fails the {law} check: {why}");
    Ok(())
}
