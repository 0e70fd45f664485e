//! `store verify` and `store repair`, for a stopped node.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use overlane_core::replay::{Fence, restored};
use overlane_daemon::api::counted;
use overlane_node::home::{Databases, Home, Repair, StoreName};
use serde::Serialize;
use serde_json::json;

use super::args::Store;
use super::explain::to_do;
use super::output::{Done, Failure, Output, Text, notice, size};
use super::replay::Opened;

const PROGRESS_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum State {
    /// The node has not created it yet.
    Absent,
    Intact,
    Damaged,
    Repaired,
}

#[derive(Debug, Serialize)]
struct Report {
    store: &'static str,
    path: String,
    state: State,
    /// The damage that was found.
    cause: Option<String>,
    /// What to do about a store that is still damaged.
    next: Option<String>,
    repair: Option<Repair>,
}

pub(super) fn store(home: &Home, asked: &Store, output: &Output) -> Result<Done, Failure> {
    let stores = match asked {
        Store::Verify { stores } | Store::Repair { stores } => stores,
        Store::Migrate { to } => return super::migrate::migrate(home, *to, output),
    };
    let repairs = matches!(asked, Store::Repair { .. });
    let wanted = |store: &StoreName| stores.is_empty() || stores.contains(store);
    // Refuses a running node or a backup before anything is reported as damage.
    let postgres = home.stopped_postgres()?.filter(|_| !repairs);
    let url = postgres.as_ref().map(|it| it.url().to_string());
    match postgres {
        Some(postgres) => postgres.verify(StoreName::Replay)?,
        None => drop(home.databases()?),
    }
    let mut reports = Vec::new();
    for store in StoreName::ALL.iter().copied().filter(wanted) {
        let mut report = match store {
            StoreName::Replay => replay(home, output)?,
            _ if url.is_some() => in_postgres(home, store, output)?,
            _ => database(home, store, repairs, output)?,
        };
        report.path = url.clone().unwrap_or(report.path);
        reports.push(report);
    }
    let ok = reports.iter().all(Report::is_whole);
    output.answer(&json!({"ok": ok, "stores": reports}), |_| {
        let mut text = Text::default();
        reports.iter().for_each(|report| report.describe(&mut text));
        text
    })?;
    Ok(if ok { Done::Yes } else { Done::No })
}

fn in_postgres(home: &Home, store: StoreName, output: &Output) -> Result<Report, Failure> {
    let mut report = Report::new(home, store, State::Intact);
    let verified = home.stopped_postgres()?.map(|it| it.verify(store));
    match verified.transpose().map_err(Failure::from) {
        Err(failure) if failure.code() == "store/damaged" => {
            (report.state, report.cause) = (State::Damaged, Some(failure.message().to_owned()));
            let next = format!(
                "restore the database from a backup, then run `{} replay recover`",
                output.overlane
            );
            report.next = Some(next);
        }
        other => drop(other?),
    }
    Ok(report)
}

fn database(
    home: &Home,
    store: StoreName,
    repairs: bool,
    output: &Output,
) -> Result<Report, Failure> {
    let databases = home.databases()?;
    let failure = match verify(&databases, store) {
        Ok(true) => return Ok(Report::new(home, store, State::Intact)),
        Ok(false) => return Ok(Report::new(home, store, State::Absent)),
        Err(failure) if prevents_check(&failure) => return Err(failure),
        Err(failure) => failure,
    };
    let mut report = Report::new(home, store, State::Damaged);
    report.cause = Some(failure.message().to_owned());
    if !repairs {
        report.next = Some(format!("{} store repair {}", output.overlane, store.name()));
        return Ok(report);
    }
    // Encrypted queues need the key only if rows are lost, and the repair then says so.
    let unlocked = (store == StoreName::Queues).then(|| super::keys::unlocked(home).ok());
    drop(databases);
    let databases = unlocked.flatten().as_ref().unwrap_or(home).databases()?;
    match with_progress(&databases, "repairing", store, || databases.repair(store)) {
        Ok(repair) => (report.state, report.repair) = (State::Repaired, Some(repair)),
        Err(error) => {
            let failed = Failure::from(error);
            report.next = Some(format!("the repair failed: {}", failed.message()));
        }
    }
    Ok(report)
}

/// Whether a failure says nothing about the store's contents.
fn prevents_check(failure: &Failure) -> bool {
    matches!(failure.code(), "store/full" | "store/locked")
}

/// Verifies one database, with progress on standard error. `false` if there is none.
pub(super) fn verify(databases: &Databases, store: StoreName) -> Result<bool, Failure> {
    Ok(with_progress(databases, "verifying", store, || {
        databases.verify(store)
    })?)
}

fn with_progress<T>(
    databases: &Databases,
    verb: &str,
    store: StoreName,
    work: impl FnOnce() -> T,
) -> T {
    let (running, finished) = mpsc::channel::<()>();
    let before = databases.read_bytes();
    std::thread::scope(|scope| {
        scope.spawn(move || {
            while finished.recv_timeout(PROGRESS_EVERY) == Err(RecvTimeoutError::Timeout) {
                let read = size(databases.read_bytes() - before);
                notice(format_args!("{verb} {}: {read} read", store.name()));
            }
        });
        let _running = running;
        work()
    })
}

/// The replay store is only checked: repairing it changes what the node refuses.
fn replay(home: &Home, output: &Output) -> Result<Report, Failure> {
    let mut report = Report::new(home, StoreName::Replay, State::Damaged);
    match Opened::of(home).and_then(|mut opened| Ok(opened.store.scan()?)) {
        Err(failure) if failure.code() == "replay/no_store" => report.state = State::Absent,
        Err(failure) if prevents_check(&failure) => return Err(failure),
        Err(failure) => {
            report.cause = Some(failure.message().to_owned());
            report.next = to_do(failure.code(), &output.overlane);
        }
        Ok(scan) => {
            let records = scan.records.into_iter();
            let damaged = records.filter_map(|(name, found)| match name == Fence::name() {
                true => Fence::restored(found).err(),
                false => restored(name, found).err(),
            });
            match damaged.count() {
                0 => report.state = State::Intact,
                bad => {
                    report.cause = Some(counted(bad, "damaged record"));
                    report.next = Some(format!("{} replay verify", output.overlane));
                }
            }
        }
    }
    Ok(report)
}

impl Report {
    fn new(home: &Home, store: StoreName, state: State) -> Self {
        Self {
            store: store.name(),
            path: store.path(home).display().to_string(),
            state,
            cause: None,
            next: None,
            repair: None,
        }
    }

    fn is_whole(&self) -> bool {
        let lost = self.repair.iter().any(|it| !it.consequences.is_empty());
        self.state != State::Damaged && !lost
    }

    fn describe(&self, text: &mut Text) {
        let state = match self.state {
            State::Absent => "not created yet",
            State::Intact => "intact",
            State::Damaged => "damaged",
            State::Repaired if self.is_whole() => "repaired; nothing was lost",
            State::Repaired => "repaired; some data was lost",
        };
        text.line(format_args!("{}: {state}", self.store));
        for (label, value) in [("cause", &self.cause), ("to do", &self.next)] {
            if let Some(value) = value {
                text.field(label, value);
            }
        }
        let Some(repair) = &self.repair else { return };
        let lost = repair
            .lost_rows
            .map_or("those in the damaged part".to_owned(), |rows| {
                rows.to_string()
            });
        text.field(
            "rows",
            format_args!("{} salvaged, {lost} lost", repair.salvaged_rows),
        );
        if repair.corrected_pages > 0 {
            text.field(
                "corrected",
                counted(repair.corrected_pages as usize, "flipped bit"),
            );
        }
        text.field("old file", repair.kept.display());
        for note in &repair.consequences {
            text.field("note", note);
        }
    }
}
