//! The database of one identity, and the checks that come before its lease.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use overlane_core::store::StoreError;
use overlane_core::{Did, NetworkId};
use tokio_postgres::types::FromSql;

use crate::continuity::{self, Watched};
use crate::error::FSYNC_OFF;
use crate::lease::LEASE_TTL_MS;
use crate::{
    Cause, DatabaseUrl, LEASE_TTL, Lease, Row, SCHEMA_VERSION, Session, Witness, schema, stores,
};

/// Between attempts to take a lease that is about to expire.
const RETRY: Duration = Duration::from_millis(100);

/// A standby must notice soon that its server has gone silent.
const DEADLINE: Duration = Duration::from_secs(5);

const STATUS: &str = "
    SELECT version, id, did, network, state, state_note, recovered_ms, name, term,
        floor(extract(epoch FROM expires) * 1000)::bigint, expires > clock_timestamp(),
        ARRAY(SELECT name FROM overlane_node.writers ORDER BY name),
        ARRAY(SELECT commits FROM overlane_node.writers ORDER BY name)
    FROM overlane_node.node, overlane_node.lease";

/// After the server's clock was set back, the lease of a dead process would last until it catches up.
const SHORTEN_LEASE: &str = "
    UPDATE overlane_node.lease SET expires = clock_timestamp() + $1::bigint * interval '1 millisecond'
    WHERE expires > clock_timestamp() + 2 * $1::bigint * interval '1 millisecond'";

/// The identity that a database is bound to when its schema is created.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    /// The node's account.
    pub did: Did,
    /// Its network.
    pub network: NetworkId,
}

/// Whether a database may be served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// It holds the node's current state.
    Serving,
    /// A migration into it is unfinished.
    Importing,
    /// Its data has moved elsewhere, or is being moved.
    Moved,
    /// It has lost commits, and must be recovered.
    RolledBack,
}

impl State {
    /// Its name in the database.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Importing => "importing",
            Self::Moved => "moved",
            Self::RolledBack => "rolled_back",
        }
    }

    fn named(name: &str) -> Option<Self> {
        let all = [
            Self::Serving,
            Self::Importing,
            Self::Moved,
            Self::RolledBack,
        ];
        all.into_iter().find(|it| it.name() == name)
    }
}

/// Why a lease is taken, which decides the states in which it is granted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// To run the node or change its data. Needs [`State::Serving`].
    Serve,
    /// To migrate. Needs a database that has lost nothing.
    Maintain,
    /// To recover a database that is empty or has lost commits. It is not served until
    /// [`Lease::finish_recovery`].
    Recover,
}

/// The process that holds a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Holder {
    /// Its process id and host.
    pub name: String,
    /// How many times the lease has been taken.
    pub term: u64,
    /// When the lease expires unless it is renewed, in Unix milliseconds by the server's clock.
    pub expires_ms: u64,
}

/// The result of [`Database::try_acquire`].
#[derive(Debug)]
pub enum Attempt {
    /// This process is now the only writer.
    Acquired(Lease),
    /// Another process has the lease.
    Held(Holder),
}

/// The status that a database records.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The version of its schema.
    pub version: u32,
    /// Whether it may be served.
    pub state: State,
    /// The explanation that was stored with the state.
    pub note: String,
    /// `None` if the lease is free.
    pub holder: Option<Holder>,
    history: Witness,
}

/// The database of one identity. Clones share a connection and a [`Witness`].
#[derive(Debug, Clone)]
pub struct Database(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    url: DatabaseUrl,
    owner: Owner,
    witness: Mutex<Option<Witness>>,
    session: Mutex<Option<Session>>,
    reads: AtomicU64,
    watched: Mutex<Watched>,
}

impl Database {
    /// Does not connect yet. `witness` is what [`witness`](Self::witness) returned in an earlier run.
    pub fn new(url: DatabaseUrl, owner: Owner, witness: Option<Witness>) -> Self {
        Self(Arc::new(Shared {
            url,
            owner,
            witness: Mutex::new(witness),
            session: Mutex::default(),
            reads: AtomicU64::new(0),
            watched: Mutex::default(),
        }))
    }

    /// Where it is.
    pub fn url(&self) -> &DatabaseUrl {
        &self.0.url
    }

    /// The history that this process knows the database to contain. Save it outside the database.
    pub fn witness(&self) -> Option<Witness> {
        locked(&self.0.witness).clone()
    }

    /// How many queries the stores have made outside their commits.
    pub fn reads(&self) -> u64 {
        self.0.reads.load(Ordering::Relaxed)
    }

    /// Checks that a lease for `purpose` could be granted, without changing anything. Returns `None`
    /// if the schema is still to be created.
    ///
    /// # Errors
    /// The database cannot be reached, or must not be used.
    pub fn inspect(&self, purpose: Purpose) -> Result<Option<Status>, StoreError> {
        self.with_session(|session| self.check(session, purpose))
    }

    /// Reads one of the [`Documents`](crate::Documents) without the lease.
    ///
    /// # Errors
    /// Those of [`inspect`](Self::inspect), or the document is damaged.
    pub fn document(&self, name: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.with_session(|session| match self.check(session, Purpose::Serve)? {
            Some(_) => stores::read_document(session, self.url(), name),
            None => Ok(None),
        })
    }

    /// Takes the lease if it is free, and creates or upgrades the schema.
    ///
    /// # Errors
    /// The database cannot be reached, or must not be used.
    pub fn try_acquire(&self, purpose: Purpose) -> Result<Attempt, StoreError> {
        let attempt = self.attempt(purpose)?;
        if matches!(attempt, Attempt::Acquired(_)) {
            // The lease has connections of its own.
            *locked(&self.0.session) = None;
        }
        Ok(attempt)
    }

    fn attempt(&self, purpose: Purpose) -> Result<Attempt, StoreError> {
        self.with_session(|session| {
            loop {
                let Some(status) = self.check_and_mark(session, purpose)? else {
                    // A recovered database keeps its id, so that standbys accept it.
                    let id = self.witness().map_or_else(random, |it| Ok(it.id))?;
                    schema::create(session, self.0.owner, id)?;
                    if self.read_status(session)?.is_none() {
                        let what = "the schema overlane_node exists, but holds no node";
                        return Err(Cause::NoAccess.at(self.url(), what));
                    }
                    continue;
                };
                if let Some(holder) = status.holder {
                    session.query(SHORTEN_LEASE, &[&LEASE_TTL_MS])?;
                    continuity::watch(self, session, status.version, &holder)?;
                    return Ok(Attempt::Held(holder));
                }
                let holder = random()?;
                let sql = "SELECT overlane_node.acquire($1, $2, $3)";
                let rows = session.query(sql, &[&holder, &process_name(), &LEASE_TTL_MS])?;
                if let Some(term) = single::<Option<i64>>(&rows)? {
                    let lease = Lease::start(self.clone(), holder, term.unsigned_abs(), purpose)?;
                    // The previous holder may have changed anything since the first check.
                    let status = self.check_and_mark(session, purpose)?;
                    if purpose == Purpose::Recover {
                        lease.set_state(State::RolledBack, "a recovery is unfinished")?;
                    }
                    schema::upgrade(&lease, status.map_or(1, |it| it.version))?;
                    return Ok(Attempt::Acquired(lease));
                }
            }
        })
    }

    /// Takes the lease, waiting for that of a process that has died to expire.
    ///
    /// # Errors
    /// Those of [`try_acquire`](Self::try_acquire), and [`Cause::InUse`] if its holder is running.
    pub fn acquire(&self, purpose: Purpose) -> Result<Lease, StoreError> {
        let (started, mut first) = (Instant::now(), None);
        loop {
            let holder = match self.try_acquire(purpose)? {
                Attempt::Acquired(lease) => return Ok(lease),
                Attempt::Held(holder) => holder,
            };
            let is_renewed = *first.get_or_insert(holder.expires_ms) < holder.expires_ms;
            if is_renewed || started.elapsed() > 2 * LEASE_TTL {
                let what = format_args!("it is in use by {}", holder.name);
                return Err(Cause::InUse.at(self.url(), what));
            }
            std::thread::sleep(RETRY);
        }
    }

    pub(crate) fn watched(&self) -> MutexGuard<'_, Watched> {
        locked(&self.0.watched)
    }

    pub(crate) fn count_read(&self) {
        self.0.reads.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn record_commits(&self, writer: &str, commits: u64) {
        if let Some(witness) = locked(&self.0.witness).as_mut() {
            witness.raise(writer, commits);
        }
    }

    fn with_session<T>(
        &self,
        work: impl Fn(&mut Session) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut slot = locked(&self.0.session);
        let (mut session, is_new) = match slot.take() {
            Some(session) => (session, false),
            None => (Session::open(self.url(), "overlane standby", None)?, true),
        };
        session.set_deadline(DEADLINE);
        let result = work(&mut session);
        match &result {
            Ok(_) => *slot = Some(session),
            // The server may have restarted since the last call.
            Err(error) if Cause::Unreachable.of(error) && !is_new => {
                drop(slot);
                return self.with_session(work);
            }
            // After a failover, the former primary may accept writes again with older data.
            Err(_) => self.url().prefer_next(),
        }
        result
    }

    /// Like [`check`](Self::check), but also tells processes that know less about a rollback.
    pub(crate) fn check_and_mark(
        &self,
        session: &mut Session,
        purpose: Purpose,
    ) -> Result<Option<Status>, StoreError> {
        let seen = self.witness();
        let checked = self.check(session, purpose);
        if let (Err(error), Some(seen)) = (&checked, seen)
            && Cause::RolledBack.of(error)
        {
            // The last condition spares a database that was recovered meanwhile.
            let sql = "
                WITH marked AS (
                    UPDATE overlane_node.node SET state = 'rolled_back', state_note = $1
                    WHERE state = 'serving' AND recovered_ms <= $2 RETURNING one
                ) UPDATE overlane_node.writers SET token = NULL FROM marked";
            let note = format!("{} saw commits that it lacks", process_name());
            if let Err(error) = session.query(sql, &[&note, &seen.recovered_ms.cast_signed()]) {
                tracing::warn!(%error, "cannot mark the database as rolled back");
            }
        }
        checked
    }

    fn check(&self, session: &mut Session, purpose: Purpose) -> Result<Option<Status>, StoreError> {
        // Taken first, because commits of other threads raise it.
        let seen = self.witness().filter(|_| purpose != Purpose::Recover);
        let url = self.url();
        let status = self.read_status(session)?;
        if status
            .as_ref()
            .is_none_or(|it| it.version < schema::FUNCTIONS_VERSION)
        {
            schema::require_free_name(session, url)?;
        }
        let Some(status) = status else {
            let what = "it is empty, but this home has kept its data in a database before";
            return seen.map_or(Ok(None), |_| Err(Cause::OtherDatabase.at(url, what)));
        };
        let rolled_back = |why| {
            let what =
                format!("it went back in time ({why}), so the node could admit messages twice");
            Err(Cause::RolledBack.at(url, what))
        };
        let note = &status.note;
        match (status.state, purpose) {
            (State::Serving, _)
            | (State::RolledBack, Purpose::Recover)
            | (State::Importing | State::Moved, Purpose::Maintain) => {}
            (State::RolledBack, _) => return rolled_back(note.clone()),
            (State::Importing, _) => {
                let what = format_args!("a migration into it is unfinished ({note})");
                return Err(Cause::Moved.at(url, what));
            }
            (State::Moved, _) => {
                return Err(Cause::Moved.at(url, format_args!("its data has moved ({note})")));
            }
        }
        if seen.as_ref().is_some_and(|it| it.id != status.history.id) {
            let what = "this home has kept its data in a different database";
            return Err(Cause::OtherDatabase.at(url, what));
        }
        if let Some(loss) = seen.and_then(|it| it.loss(&status.history)) {
            return rolled_back(loss);
        }
        if purpose != Purpose::Recover {
            let mut witness = locked(&self.0.witness);
            witness.get_or_insert_default().observe(&status.history);
        }
        Ok(Some(status))
    }

    fn read_status(&self, session: &mut Session) -> Result<Option<Status>, StoreError> {
        let url = self.url();
        let sql = "SELECT current_setting('fsync') = 'on', EXISTS (
            SELECT FROM pg_tables WHERE schemaname = 'overlane_node' AND tablename = 'node')";
        let rows = session.query(sql, &[])?;
        if !single::<bool>(&rows)? {
            return Err(Cause::FsyncOff.at(url, FSYNC_OFF));
        }
        if !rows.first().map_or(Ok(false), |row| column(row, 1))? {
            return Ok(None);
        }
        let rows = session.query(STATUS, &[])?;
        let Some(row) = rows.first() else {
            return Ok(None);
        };
        let number = |at| column(row, at).map(i64::unsigned_abs);
        let version = column::<i32>(row, 0)?.unsigned_abs();
        let state = State::named(column(row, 4)?).filter(|_| version <= SCHEMA_VERSION);
        let Some(state) = state else {
            let what = format_args!(
                "its schema has version {version}, but this release supports up to {SCHEMA_VERSION}"
            );
            return Err(Cause::SchemaNewer.at(url, what));
        };
        let did = Did(column::<&[u8]>(row, 2)?.try_into().unwrap_or_default());
        let (network, owner) = (number(3)?, self.0.owner);
        if (did, network) != (owner.did, owner.network.0.into()) {
            let what = format_args!(
                "it belongs to node {did} on network {network}, not to {} on network {}",
                owner.did, owner.network.0
            );
            return Err(Cause::OtherNode.at(url, what));
        }
        let holder = Holder {
            name: column(row, 7)?,
            term: number(8)?,
            expires_ms: number(9)?,
        };
        let (writers, commits): (Vec<String>, Vec<i64>) = (column(row, 11)?, column(row, 12)?);
        let commits = commits.into_iter().map(i64::unsigned_abs);
        Ok(Some(Status {
            version,
            state,
            note: column(row, 5)?,
            holder: column::<bool>(row, 10)?.then_some(holder),
            history: Witness {
                id: column(row, 1)?,
                recovered_ms: number(6)?,
                commits: writers.into_iter().zip(commits).collect(),
            },
        }))
    }

    /// Replaces the witness after a recovery.
    pub(crate) fn adopt(&self, session: &mut Session) -> Result<(), StoreError> {
        let history = self.read_status(session)?.map(|it| it.history);
        *locked(&self.0.witness) = history;
        Ok(())
    }
}

pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn column<'a, T: FromSql<'a>>(row: &'a Row, at: usize) -> Result<T, StoreError> {
    row.try_get(at)
        .map_err(|error| Cause::Failed.error(format_args!("the schema was modified: {error}")))
}

/// The first column of the first row.
pub(crate) fn single<'a, T: FromSql<'a>>(rows: &'a [Row]) -> Result<T, StoreError> {
    let row = rows.first();
    column(
        row.ok_or_else(|| Cause::Failed.error("a query returned no row"))?,
        0,
    )
}

/// A positive number that no other process draws, even in a database that went back in time.
pub(crate) fn random() -> Result<i64, StoreError> {
    let failed = |error| Cause::Failed.error(format_args!("no randomness: {error}"));
    Ok((getrandom::u64().map_err(failed)? >> 1).cast_signed())
}

fn process_name() -> String {
    let host = whoami::hostname();
    let pid = std::process::id();
    host.map_or_else(
        |_| format!("process {pid}"),
        |host| format!("process {pid} on {}", host.trim()),
    )
}
