//! A home whose stores are in PostgreSQL, as the active node or as a standby.

mod fencing;
mod marker;
mod migrate;
mod replay;
mod stopped;
mod tenure;

use std::sync::Arc;

use overlane_core::store::{RecordStore, StoreError};
use overlane_home::internal::Mismatch;
use overlane_storage_native::StoreAdmin;
use overlane_storage_postgres::{
    Attempt, Database, DatabaseUrl, Holder, Lease, LogsKind, Owner, Purpose,
};
use parking_lot::Mutex;

use super::{Home, HomeLock, KeyLock, OpenHome, Settings, Sources, Stillness, check_ripe};
use crate::NodeError;
use crate::delivery::SqlBridge;
use crate::runtime::{AnyLogs, HomeStores, Opener};
use marker::Marker;
pub use migrate::{Destination, Migrated, MigratedStore};
use replay::ReplayStore;
use tenure::Tenure;

/// A locked home with a database. Clones share the lock. Every method blocks.
///
/// # Example
///
/// A program that stands by until it can take over, and again whenever it loses the lease:
///
/// ```no_run
/// # use overlane_runtime::home::{Home, KeyLock, Mode, Sources};
/// # fn example(runtime: tokio::runtime::Runtime) -> Result<(), Box<dyn std::error::Error>> {
/// let home = Home::at("node");
/// let settings = home.settings(&Sources::of_process())?;
/// let postgres = home.postgres(&settings)?.ok_or("postgres.url is not set")?;
/// loop {
///     match postgres.try_open(&KeyLock::Open) {
///         Ok(Mode::Active(opened)) => runtime.block_on(async {
///             opened.builder.spawn().await?.ended().await;
///             Ok::<_, overlane_runtime::NodeError>(())
///         })?,
///         Ok(Mode::Standby(_)) => {}
///         Err(error) => eprintln!("{error}"),
///     }
///     std::thread::sleep(std::time::Duration::from_millis(250));
/// }
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct PostgresHome(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    home: Home,
    settings: Settings,
    database: Database,
    /// The marker as last saved.
    marker: Mutex<Option<Marker>>,
    lock: Arc<HomeLock>,
}

/// The result of [`PostgresHome::try_open`].
pub enum Mode {
    /// This process has the lease. The node shuts down if it loses it, and releases it at shutdown.
    Active(Box<OpenHome>),
    /// Another process has the lease.
    Standby(Holder),
}

/// The additional state of an [`OpenHome`] in PostgreSQL.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ActiveHome {
    /// The home, with access to its documents in the database.
    pub home: Home,
    /// Reports why the node has shut down, if it has.
    pub lease: Lease,
}

impl Home {
    /// Locks a home whose `settings` name a database, without connecting. `None` for a home on
    /// embedded stores.
    ///
    /// # Errors
    /// The home is in use, or its data is not where `settings` say.
    pub fn postgres(&self, settings: &Settings) -> Result<Option<PostgresHome>, NodeError> {
        self.lock_postgres(settings, Marker::read)
    }

    /// Like [`postgres`](Self::postgres) with the settings of this process, for commands on a stopped
    /// home. A home with embedded data gives `None` whatever its settings are.
    ///
    /// # Errors
    /// Those of [`postgres`](Self::postgres).
    pub fn stopped_postgres(&self) -> Result<Option<PostgresHome>, NodeError> {
        self.postgres_settings()?
            .map_or(Ok(None), |settings| self.postgres(&settings))
    }

    fn postgres_settings(&self) -> Result<Option<Settings>, NodeError> {
        if self.has_embedded_data()? {
            return Ok(None);
        }
        match self.settings(&Sources::of_process()) {
            Err(error) if self.is_in_postgres()? => Err(error.into()),
            settings => Ok(settings.ok()),
        }
    }

    fn lock_postgres(
        &self,
        settings: &Settings,
        read_marker: impl FnOnce(&Self) -> Result<Option<Marker>, NodeError>,
    ) -> Result<Option<PostgresHome>, NodeError> {
        let Some(url) = &settings.config.postgres_url else {
            return match self.is_in_postgres()? {
                true => Err(self.url_missing().into()),
                false => Ok(None),
            };
        };
        let owner = Owner {
            did: self.account_key()?.0.did(),
            network: settings.config.network,
        };
        let lock = Arc::new(self.lock()?);
        check_ripe(self)?;
        if self.has_embedded_data()? {
            let dir = self.dir().display();
            return Err(Mismatch::HomeHasData
                .error(format_args!(
                    "postgres.url is set, but {dir} has its data in embedded stores; without \
                     them the node could lose messages or admit them twice"
                ))
                .into());
        }
        let marker = read_marker(self)?;
        let witness = marker.as_ref().map(Marker::witness);
        Ok(Some(PostgresHome(Arc::new(Shared {
            home: Self::at(self.dir()).held_by(&lock),
            settings: settings.clone(),
            database: Database::new(url.expose().parse()?, owner, witness),
            marker: Mutex::new(marker),
            lock,
        }))))
    }
}

impl PostgresHome {
    /// The database's URL.
    pub fn url(&self) -> &DatabaseUrl {
        self.0.database.url()
    }

    /// The lock of the home.
    pub fn lock(&self) -> &HomeLock {
        &self.0.lock
    }

    /// Opens the home as [`Home::open`] does, if no other process has the database's lease.
    ///
    /// # Errors
    /// The database cannot be reached or must not be used, or the key cannot be read.
    pub fn try_open(&self, key_lock: &KeyLock) -> Result<Mode, NodeError> {
        self.0.home.check_held()?;
        match self.0.database.try_acquire(Purpose::Serve)? {
            Attempt::Acquired(lease) => Ok(Mode::Active(Box::new(self.serve(lease, key_lock)?))),
            Attempt::Held(holder) => {
                self.save_marker(false)?;
                Ok(Mode::Standby(holder))
            }
        }
    }

    /// Waits for the lease of a process that has died, but not for that of a running one.
    pub(super) fn open(&self, key_lock: &KeyLock) -> Result<OpenHome, NodeError> {
        self.serve(self.0.database.acquire(Purpose::Serve)?, key_lock)
    }

    fn serve(&self, lease: Lease, key_lock: &KeyLock) -> Result<OpenHome, NodeError> {
        let tenure = Tenure::begin(self, lease)?;
        let doubt = self.vouch(&tenure)?;
        let home = &tenure.home;
        let settings = &self.0.settings;
        home.sync_delegation(key_lock)?;
        let (mut builder, _) = home.builder(settings, key_lock)?;
        let replay = ReplayStore::open(&tenure)?;
        let summary = replay.summary();
        builder.home_stores = stores(&tenure, replay);
        builder.lease = Some(tenure.lease.clone());
        builder.sql = Some(SqlBridge::prepare(
            &tenure.lease,
            settings.config.postgres_namespaces.as_deref(),
            settings.config.queues,
            doubt,
        )?);
        let lock = Arc::clone(&self.0.lock);
        let stillness = Stillness::holding(Arc::clone(&lock));
        // The neighbours are the last thing that a node saves.
        let builder = home.with_files(builder, settings, Arc::clone(&tenure))?;
        Ok(OpenHome {
            builder,
            lock,
            stillness,
            replay: summary,
            postgres: Some(ActiveHome {
                home: home.clone(),
                lease: tenure.lease.clone(),
            }),
        })
    }
}

fn stores(tenure: &Arc<Tenure>, replay: ReplayStore) -> HomeStores {
    fn opener<S>(
        tenure: &Arc<Tenure>,
        mut open: impl FnMut(&Arc<Tenure>) -> Result<S, StoreError> + Send + 'static,
    ) -> Option<Opener<S>> {
        let tenure = Arc::clone(tenure);
        Some(Opener::remote(move || open(&tenure)))
    }
    fn logs(tenure: &Tenure, kind: LogsKind) -> Result<AnyLogs, StoreError> {
        tenure.lease.logs(kind).map(AnyLogs::new)
    }
    let mut replay = Some(replay);
    HomeStores {
        records: opener(tenure, move |tenure| {
            let store = replay.take().map_or_else(|| ReplayStore::open(tenure), Ok);
            Ok(Box::new(store?) as Box<dyn RecordStore>)
        }),
        references: opener(tenure, |it| Ok(Box::new(it.lease.references()?) as _)),
        mail: opener(tenure, |tenure| logs(tenure, LogsKind::Mail)),
        groups: opener(tenure, |tenure| Ok((logs(tenure, LogsKind::Groups)?, None))),
        queues: opener(tenure, |it| Ok(Box::new(it.lease.queues()?) as _)),
    }
}
