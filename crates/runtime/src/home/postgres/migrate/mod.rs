//! Moves the data of a stopped home into PostgreSQL, and back.
//!
//! Invariant: at no instant can both ends be served. The database stops serving before the copy
//! begins, and one atomic write of the home's marker switches the home after the copy is verified.
//!
//! The database's state names a random ticket that is also saved in the home. Only that home can
//! finish or reverse the migration, so a standby cannot fork the node by running one too.

mod sides;

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use overlane_core::replay::marker::Marker as EmbeddedMarker;
use overlane_core::store::StoreError;
use overlane_delivery::{Disposition, MessageId, QueueSettings, Queues, Request, RequestId};
use overlane_home::files;
use overlane_home::internal::{
    Mismatch, document_name, open_replay_store, save_locally, write_value,
};
use overlane_storage_native::vfs::RealVfs;
use overlane_storage_native::{JOURNAL_BUDGET_BYTES, kind_of};
use overlane_storage_postgres::{Cause, Database, Lease, LogsKind, Owner, Purpose, State};
use parking_lot::Mutex;
use serde::Serialize;

use super::{Marker, PostgresHome, Shared, Tenure};
use crate::NodeError;
use crate::home::{Home, HomeError, KeyLock, Settings, StoreName, check_ripe};
use crate::runtime::Clock;
use sides::{Logs, Pass, Records, References, Side, compare};

/// Where a migration moves the data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Destination {
    /// The database that `postgres.url` names.
    Postgres,
    /// Embedded stores in the home.
    Embedded,
}

/// How far the migration of one store has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MigratedStore {
    /// The store's name.
    pub store: &'static str,
    /// Rows of the source that have been read in the current step.
    pub rows: u64,
    /// Their size.
    pub bytes: u64,
    /// Rows that this run wrote. An earlier run wrote the others.
    pub written: u64,
    /// Whether the copy is complete and is being compared, or has been.
    #[serde(skip)]
    pub is_verifying: bool,
}

/// The result of [`Home::migrate`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Migrated {
    /// Empty if the data had been copied already.
    pub stores: Vec<MigratedStore>,
    /// Where the former embedded stores are kept.
    pub kept: Option<PathBuf>,
}

type Progress<'a> = &'a mut dyn FnMut(&MigratedStore);

impl Home {
    /// Moves the data of a stopped node. Repeating an interrupted call resumes it, and a call in the
    /// other direction cancels it. `key_lock` is used only by a delegated home, and for encrypted queues.
    ///
    /// # Errors
    /// The home or the database is in use, the source is damaged, or the destination has other data.
    /// The data is then complete at one end, and only that end can be served.
    pub fn migrate(
        &self,
        to: Destination,
        (settings, key_lock): (&Settings, &KeyLock),
        progress: &mut dyn FnMut(&MigratedStore),
    ) -> Result<Migrated, NodeError> {
        let owner = Owner {
            did: self.account_key()?.0.did(),
            network: settings.config.network,
        };
        let lock = Arc::new(self.lock()?);
        check_ripe(self)?;
        let marker = Marker::read(self)?;
        let url = settings.config.postgres_url.as_ref();
        // A standby that has never started has no marker, and must not import its empty stores.
        let is_in_postgres = marker.is_some() || (url.is_some() && !self.has_embedded_data()?);
        if to == Destination::Embedded && !is_in_postgres {
            self.leave_database()?;
            return Ok(Migrated::default());
        }
        let url = url.ok_or_else(|| Mismatch::UrlMissing.error("postgres.url is not set"))?;
        let witness = marker.as_ref().map(Marker::witness);
        let postgres = PostgresHome(Arc::new(Shared {
            home: self.unlocked(key_lock).unwrap_or_else(|_| self.clone()),
            settings: settings.clone(),
            database: Database::new(url.expose().parse()?, owner, witness),
            marker: Mutex::new(marker),
            lock,
        }));
        let lease = postgres.0.database.acquire(Purpose::Maintain)?;
        let migration = Migration::of(&postgres, lease)?;
        match to {
            Destination::Embedded => migration.export(key_lock, progress),
            Destination::Postgres if is_in_postgres => migration.finish_import(Vec::new()),
            Destination::Postgres => migration.finish_import(migration.import(progress)?),
        }
    }

    fn ticket_path(&self) -> PathBuf {
        self.dir().join("migration")
    }

    fn leave_database(&self) -> Result<(), NodeError> {
        if self
            .settings(&Default::default())?
            .config
            .postgres_url
            .is_some()
        {
            write_value(&self.config_path(), Some("postgres"), "url", None)?;
        }
        Ok(save_locally(&self.ticket_path(), None)?)
    }

    /// Moves the embedded stores into a new directory, if there are any.
    fn set_stores_aside(&self) -> Result<Option<PathBuf>, HomeError> {
        let (kept, mut moved) = (
            self.dir().join(format!("migrated-{}", Clock::wall_ms())),
            false,
        );
        for path in StoreName::ALL.iter().map(|store| store.path(self)) {
            if files::exists(&path)? {
                files::private_dir(&kept)?;
                let to = kept.join(document_name(&path));
                fs::rename(&path, to).map_err(HomeError::io("move", &path))?;
                moved = true;
            }
        }
        Ok(moved.then_some(kept))
    }
}

struct Migration<'a> {
    postgres: &'a PostgresHome,
    home: &'a Home,
    lease: Lease,
    state: State,
    note: String,
}

impl<'a> Migration<'a> {
    fn of(postgres: &'a PostgresHome, lease: Lease) -> Result<Self, NodeError> {
        let status = postgres.0.database.inspect(Purpose::Maintain)?;
        let (state, note) =
            status.map_or((State::Serving, String::new()), |it| (it.state, it.note));
        let home = &postgres.0.home;
        Ok(Self {
            postgres,
            home,
            lease,
            state,
            note,
        })
    }

    /// Returns the note that binds the database's state to this home.
    fn new_ticket(&self) -> Result<String, NodeError> {
        let random = getrandom::u64().map_err(|it| HomeError::Random {
            cause: it.to_string(),
        })?;
        let note = format!("migration {random:016x} of {}", self.home.dir().display());
        save_locally(&self.home.ticket_path(), Some(note.as_bytes()))?;
        Ok(note)
    }

    /// Refuses a database that another home has taken out of service.
    fn require_ticket(&self) -> Result<(), StoreError> {
        let (url, note) = (self.postgres.url(), &self.note);
        match fs::read_to_string(self.home.ticket_path()) {
            Ok(own) if own == self.note => Ok(()),
            _ if self.state == State::Serving => Ok(()),
            _ => Err(StoreError::Database {
                code: Cause::Moved.code(),
                message: format!("database {url}: another home has migrated it ({note})"),
            }),
        }
    }

    fn import(&self, progress: Progress<'_>) -> Result<Vec<MigratedStore>, NodeError> {
        let home = self.home;
        if self.state == State::Serving && !self.lease.is_empty()? {
            let url = self.postgres.url();
            let message = format_args!("database {url} already holds data of this node");
            return Err(Mismatch::NotEmpty.error(message).into());
        }
        // Refuses a rolled-back store, and files that the node would refuse.
        let kind = home
            .store_kind()?
            .unwrap_or(self.postgres.0.settings.config.store);
        home.contacts(Default::default())?;
        home.membership(&self.postgres.0.settings)?;
        self.lease
            .set_state(State::Importing, &self.new_ticket()?)?;
        let source = |store| match store {
            StoreName::Replay => Ok(Box::new(Records(home.open_store(kind)?)) as _),
            _ => home
                .check_present(store)
                .and_then(|()| self.embedded(store)),
        };
        let stores = copy(source, |store| self.remote(store), progress)?;
        let documents = self.lease.documents();
        let paths = [
            home.contacts_path(),
            home.membership_path(),
            home.last_seen_path(),
            home.neighbours_path(),
            home.daily_keys_path(),
        ];
        let mark = home.is_marked().then(|| home.review_path());
        // A database that was migrated out earlier may still have a mark that was confirmed since.
        documents.put(&document_name(&home.review_path()), None)?;
        for path in paths.into_iter().chain(mark) {
            let read = || fs::read(&path).map_err(HomeError::io("read", &path));
            let (name, bytes) = (
                document_name(&path),
                files::exists(&path)?.then(read).transpose()?,
            );
            documents.put(&name, bytes.as_deref())?;
            if documents.get(&name)? != bytes {
                return Err(differs(&name).into());
            }
        }
        self.lease.vouch()?;
        self.postgres.save_marker(true)?;
        Ok(stores)
    }

    /// The home's marker names the database, which is therefore complete.
    fn finish_import(&self, stores: Vec<MigratedStore>) -> Result<Migrated, NodeError> {
        if stores.is_empty() {
            self.require_ticket()?;
        }
        save_locally(&self.home.daily_keys_path(), None)?;
        let kept = self.home.set_stores_aside()?;
        self.lease.set_state(State::Serving, "")?;
        save_locally(&self.home.ticket_path(), None)?;
        Ok(Migrated { stores, kept })
    }

    fn export(&self, key_lock: &KeyLock, progress: Progress<'_>) -> Result<Migrated, NodeError> {
        self.require_ticket()?;
        let (home, tenure) = (self.home, Tenure::begin(self.postgres, self.lease.clone())?);
        if self.state != State::Moved {
            let waiting = self.lease.application_backlog()?;
            if waiting > 0 {
                let message = format_args!(
                    "{waiting} messages wait in the SQL functions' tables: unread, parked or not yet sent"
                );
                return Err(Mismatch::NotDrained.error(message).into());
            }
            let note = match self.state {
                State::Serving => {
                    self.postgres.vouch(&tenure)?;
                    self.new_ticket()?
                }
                _ => self.note.clone(),
            };
            self.lease.set_state(State::Moved, &note)?;
        }
        self.acknowledge(self.lease.application_moved()?)?;
        tenure.home.sync_delegation(key_lock)?;
        tenure.home.export_daily_keys()?;
        let stores = copy(|it| self.remote(it), |it| self.embedded(it), progress)?;
        let scan = self.open_replay()?.scan()?;
        // The tenure's thread would write the database's marker again.
        drop(tenure);
        let marker = EmbeddedMarker::default().check(&scan);
        home.marker()
            .replace(marker.map_err(|_| differs("replay"))?)?;
        home.leave_database()?;
        Ok(Migrated { stores, kept: None })
    }

    /// After a crash, the receive queue may still hold messages that SQL workers have had.
    fn acknowledge(&self, ids: Vec<MessageId>) -> Result<(), NodeError> {
        if ids.is_empty() {
            return Ok(());
        }
        let (own, now) = (self.home.account_key()?.0.did(), Clock::start().now());
        let limits = self.postgres.0.settings.config.queues;
        let mut seed = [0; 32];
        getrandom::fill(&mut seed).map_err(|it| HomeError::Random {
            cause: it.to_string(),
        })?;
        let mut queues = Queues::open(
            Box::new(self.lease.queues()?),
            own,
            QueueSettings::exclusive(limits),
            seed,
            now,
        )?;
        let ack = Request::Settle(ids, Disposition::Ack, None);
        queues.request(RequestId(0), ack, now);
        queues.flush(now);
        queues.failure().map_or(Ok(()), |it| Err(it.clone().into()))
    }

    fn remote(&self, store: StoreName) -> Result<Box<dyn Side>, StoreError> {
        let lease = &self.lease;
        Ok(match store {
            StoreName::Replay => Box::new(Records(Box::new(
                lease.records_within(JOURNAL_BUDGET_BYTES)?,
            ))),
            StoreName::Queues => Box::new(sides::Queues(lease.queues()?)),
            StoreName::Mail => Box::new(Logs::of(lease.logs(LogsKind::Mail)?)),
            StoreName::Groups => Box::new(Logs::of(lease.logs(LogsKind::Groups)?)),
            StoreName::References => Box::new(References(lease.references()?)),
        })
    }

    fn embedded(&self, store: StoreName) -> Result<Box<dyn Side>, StoreError> {
        let home = self.home;
        Ok(match store {
            StoreName::Replay => Box::new(Records(self.open_replay()?)),
            StoreName::Queues => Box::new(sides::Queues(home.open_queues()?)),
            StoreName::Mail => Box::new(Logs::of(home.open_inbox()?)),
            StoreName::Groups => Box::new(Logs::of(home.open_groups()?)),
            StoreName::References => Box::new(References(home.open_references()?)),
        })
    }

    /// Opens the embedded replay store without its marker.
    fn open_replay(&self) -> Result<Box<dyn overlane_storage_native::StoreAdmin>, StoreError> {
        let path = self.home.store_path();
        let kind = kind_of(&RealVfs, &path)?;
        open_replay_store(&path, kind.unwrap_or(self.postgres.0.settings.config.store))
    }
}

fn differs(what: &str) -> StoreError {
    StoreError::Damaged {
        path: format!("the copy of {what}"),
        cause: "it differs from its source, which is unchanged".to_owned(),
    }
}

/// Copies each store, and compares it again after reopening the copy.
fn copy(
    source: impl Fn(StoreName) -> Result<Box<dyn Side>, StoreError>,
    target: impl Fn(StoreName) -> Result<Box<dyn Side>, StoreError>,
    progress: Progress<'_>,
) -> Result<Vec<MigratedStore>, StoreError> {
    let mut stores = Vec::new();
    for &store in StoreName::ALL {
        let mut from = source(store)?;
        let mut done = MigratedStore {
            store: store.name(),
            rows: 0,
            bytes: 0,
            written: 0,
            is_verifying: false,
        };
        for pass in [Pass::Remove, Pass::Add, Pass::Verify] {
            (done.rows, done.bytes, done.is_verifying) = (0, 0, pass == Pass::Verify);
            let equal = compare(
                &mut *from,
                &mut *target(store)?,
                pass,
                &mut |rows, bytes, written| {
                    done.rows += rows;
                    done.bytes += bytes;
                    done.written += if pass == Pass::Add { written } else { 0 };
                    progress(&done);
                },
            )?;
            if done.is_verifying && !equal {
                return Err(differs(store.name()));
            }
        }
        stores.push(done);
    }
    Ok(stores)
}
