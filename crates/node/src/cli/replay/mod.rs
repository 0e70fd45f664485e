//! `replay …`: inspects and repairs the replay store of a stopped node.
//!
//! Each command holds the home's lock, so none runs beside a daemon. None deletes a record.

mod clear;
mod floor;
mod forks;
mod recover;

use overlane_core::replay::inspect::{self, Bound, Figures, RecordLine, Verified};
use overlane_core::replay::record::Record;
use overlane_core::replay::{Bad, Fence, Now, restored};
use overlane_core::store::RecordName;
use overlane_daemon::api::OpenedStore;
use overlane_home::internal::wall_ms;
use overlane_runtime::home::{BackupError, Home, HomeLock, check_start, read_fence};
use overlane_storage_native::{StoreAdmin, StoreSummary};

use super::args::Replay;
use super::explain::CliCode;
use super::output::{Done, Failure, Output, Text};

pub(super) use forks::verify_fork;

pub(super) fn replay(home: &Home, asked: &Replay, output: &Output) -> Result<Done, Failure> {
    let open = || Opened::of(home);
    match asked {
        Replay::List => list(&mut open()?, output),
        Replay::Show { name } => show(&mut open()?, *name, output),
        Replay::Verify => verify(&mut open()?, output),
        Replay::Recover { whole_home } => recover::recover(home, *whole_home, output),
        Replay::Clear { name, yes } => clear::clear(&mut open()?, *name, *yes, output),
        Replay::Floor { reset } => floor::floor(&mut open()?, *reset, output),
        Replay::Forks(asked) => forks::forks(&mut open()?, asked.export.as_deref(), output),
    }
}

/// A record, or the error from reading it.
type Checked = (RecordName, Result<Record, Bad>);

/// The store of a stopped node.
pub(super) struct Opened {
    pub(super) store: Box<dyn StoreAdmin>,
    /// Dropped after the store. `None` for a store in PostgreSQL, which holds the lock itself.
    lock: Option<HomeLock>,
}

impl Opened {
    /// Opens it.
    pub(super) fn of(home: &Home) -> Result<Self, Failure> {
        home.require_account()?;
        // Opening a store writes to it, after which a backup would fail its checksums.
        if let Err(error @ BackupError::IsCopy(_)) = check_start(home) {
            return Err(error.into());
        }
        if let Some(postgres) = home.stopped_postgres()? {
            let store = postgres.open_replay()?;
            return Ok(Self { store, lock: None });
        }
        let lock = home.lock()?;
        let path = home.store_path();
        let kind = home.store_kind()?.ok_or_else(|| {
            let message = format!(
                "the node has never run, so {} does not exist yet",
                path.display()
            );
            Failure::of(CliCode::ReplayNoStore, message)
        })?;
        Ok(Self {
            store: home.open_store(kind)?,
            lock: Some(lock),
        })
    }

    /// Every record but the fence, which `replay floor` shows. Fails if the fence is damaged.
    pub(super) fn records(&mut self) -> Result<Vec<Checked>, Failure> {
        read_fence(self.store.as_mut())?;
        let (records, fence) = (self.store.scan()?.records.into_iter(), Fence::name());
        let records = records.filter(|(name, _)| *name != fence);
        Ok(records
            .map(|(name, found)| (name, restored(name, found)))
            .collect())
    }
}

/// The current time, for an engine that is restored only for inspection.
pub(super) fn now() -> Now {
    Now {
        wall_ms: wall_ms(),
        steady_ms: 0,
    }
}

fn list(opened: &mut Opened, output: &Output) -> Result<Done, Failure> {
    let records = opened.records()?;
    if records.is_empty() && !output.json {
        output.line("The replay store is empty.")?;
    }
    for (name, record) in records {
        let line = RecordLine::of(name, &record);
        output.answer(&line, RecordLine::in_words)?;
    }
    Ok(Done::Yes)
}

fn show(opened: &mut Opened, name: RecordName, output: &Output) -> Result<Done, Failure> {
    let record = restored(name, opened.store.show(name)?);
    output.answer(&inspect::full(name, &record), |full| {
        let words = RecordLine::of(name, &record).in_words();
        format!("{words}\n{}", inspect::indented(full))
    })?;
    Ok(Done::Yes)
}

fn verify(opened: &mut Opened, output: &Output) -> Result<Done, Failure> {
    let mut figures = figures(&opened.store.summary());
    if opened.lock.is_none() {
        figures.kind = OpenedStore::POSTGRES;
    }
    let mut verified = Verified::new(figures);
    for (name, record) in opened.records()? {
        verified.count(name, &record);
    }
    output.answer(&verified, |verified| {
        verified.in_words(&format!("{} replay clear NAME", output.overlane))
    })?;
    Ok(if verified.bad.is_empty() {
        Done::Yes
    } else {
        Done::No
    })
}

fn figures(summary: &StoreSummary) -> Figures {
    Figures {
        kind: summary.kind.name(),
        path: summary.folder.display().to_string(),
        records: summary.records,
        bound: Bound::Bytes {
            held_bytes: summary.held_bytes,
            budget_bytes: summary.budget_bytes,
        },
        foreign_entries: summary.foreign_entries,
        cleared_kept: summary.cleared_kept,
    }
}
