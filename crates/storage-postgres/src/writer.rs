//! A connection whose transactions are fenced and counted.

use std::time::{Duration, Instant};

use overlane_core::store::StoreError;

use crate::database::{random, single};
use crate::lease::Claim;
use crate::session::IDLE_MAX;
use crate::{Cause, LEASE_TTL, Params, Purpose, Row, Session};

const FENCE: &str = "SELECT overlane_node.fence($1, $2)";

/// Between attempts to replace a lost connection.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);

/// Plans are made while a table is nearly empty and kept when it is large, so they must use indexes.
const SETUP: &str = "
    SET enable_indexscan = on;
    SET enable_nestloop = on;
    SET enable_seqscan = off;
    SET enable_bitmapscan = off;
    SET plan_cache_mode = force_generic_plan";

/// A fenced connection.
///
/// [`read`](Self::read) and [`commit`](Self::commit) replace a lost connection for up to
/// [`LEASE_TTL`]. After an error, the last commit may have landed, and every call fails.
#[derive(Debug)]
pub struct Writer {
    place: String,
    open: Result<Open, StoreError>,
}

#[derive(Debug)]
struct Open {
    connection: Connection,
    claim: Claim,
}

#[derive(Debug)]
struct Connection {
    session: Session,
    token: i64,
    commits: u64,
}

impl Writer {
    pub(crate) fn open(claim: Claim) -> Result<Self, StoreError> {
        let connection = Connection::open(&claim).inspect_err(|it| claim.report(it))?;
        Ok(Self {
            place: claim.lease.place(&claim.name),
            open: Ok(Open { connection, claim }),
        })
    }

    /// Runs a query that writes nothing.
    ///
    /// # Errors
    /// The query fails, or the database stays unreachable.
    pub fn read(&mut self, sql: &str, params: Params<'_>) -> Result<Vec<Row>, StoreError> {
        self.guarded(|open| {
            open.claim.lease.database().count_read();
            let mut lost = None;
            loop {
                match open.connection.session.query(sql, params) {
                    Err(error) => open.reconnect(error, *lost.get_or_insert_with(Instant::now))?,
                    rows => return rows,
                }
            }
        })
    }

    /// Runs the statements in one fenced transaction and one round trip, and returns their rows.
    ///
    /// # Errors
    /// A statement fails, the lease is lost, or the connection is. If the transaction is known to
    /// have been rolled back, it is retried on a new connection instead.
    pub fn commit(
        &mut self,
        statements: &[(&str, Params<'_>)],
    ) -> Result<Vec<Vec<Row>>, StoreError> {
        self.guarded(|open| open.commit(statements)?)
    }

    /// Like [`commit`](Self::commit) without the rows, so it also succeeds if only the answer was lost.
    pub(crate) fn write(&mut self, statements: &[(&str, Params<'_>)]) -> Result<(), StoreError> {
        self.guarded(|open| match statements {
            [] => Ok(()),
            _ => open.commit(statements).map(drop),
        })
    }

    /// Runs `work` in a fenced transaction. The server ends one that is idle for 5 seconds.
    ///
    /// # Errors
    /// `work` fails, the lease is lost, or the connection is.
    pub fn transaction<T>(
        &mut self,
        work: impl FnOnce(&mut Session) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.guarded(|open| {
            let Connection { session, token, .. } = &mut open.connection;
            session.batch("BEGIN")?;
            session.query(FENCE, &[&open.claim.name, token])?;
            let result = work(session)?;
            session.batch("COMMIT")?;
            open.count();
            Ok(result)
        })
    }

    /// Fails as any other call would, without a round trip.
    pub(crate) fn check(&mut self) -> Result<(), StoreError> {
        self.guarded(|_| Ok(()))
    }

    /// Names the store in errors.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    fn guarded<T>(
        &mut self,
        work: impl FnOnce(&mut Open) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let open = self.open.as_mut().map_err(|error| error.clone())?;
        let result = open.claim.lease.ended().map_or_else(|| work(open), Err);
        if let Err(error) = &result {
            open.claim.report(error);
            let cause = error.to_string();
            self.open = Err(StoreError::Poisoned { cause });
        }
        result
    }
}

impl Open {
    /// The inner error means that the transaction has landed, but its rows were lost.
    fn commit(
        &mut self,
        statements: &[(&str, Params<'_>)],
    ) -> Result<Result<Vec<Vec<Row>>, StoreError>, StoreError> {
        let (mut lost, before) = (None, self.connection.commits);
        loop {
            let Connection { session, token, .. } = &mut self.connection;
            let fence: Params<'_> = &[&self.claim.name, token];
            let error = match session.pipeline(&[&[(FENCE, fence)], statements].concat()) {
                Ok(rows) => {
                    self.count();
                    return Ok(Ok(rows.into_iter().skip(1).collect()));
                }
                Err(error) => error,
            };
            self.reconnect(error.clone(), *lost.get_or_insert_with(Instant::now))?;
            if self.connection.commits > before {
                return Ok(Err(error));
            }
        }
    }

    fn count(&mut self) {
        self.connection.commits += 1;
        let database = self.claim.lease.database();
        database.record_commits(&self.claim.name, self.connection.commits);
    }

    /// Replaces the connection if `error` means that it was lost.
    fn reconnect(&mut self, mut error: StoreError, lost: Instant) -> Result<(), StoreError> {
        if Cause::Unreachable.of(&error) {
            let store = self.claim.name.as_str();
            tracing::warn!(store, %error, "lost a database connection; reconnecting");
        }
        while Cause::Unreachable.of(&error) && lost.elapsed() < LEASE_TTL {
            match Connection::open(&self.claim) {
                Ok(connection) => {
                    self.connection = connection;
                    return Ok(());
                }
                Err(next) => error = next,
            }
            if let Some(ended) = self.claim.lease.ended() {
                return Err(ended);
            }
            std::thread::sleep(RECONNECT_PAUSE);
        }
        Err(error)
    }
}

impl Connection {
    fn open(Claim { lease, name, path }: &Claim) -> Result<Self, StoreError> {
        let mut session = lease.own_session(name)?;
        // The holder may have changed the state itself.
        let purpose = match lease.purpose() {
            Purpose::Serve => Purpose::Maintain,
            other => other,
        };
        lease.database().check_and_mark(&mut session, purpose)?;
        let idle_s = IDLE_MAX.as_secs();
        session.batch(&format!(
            "{SETUP}; SET idle_in_transaction_session_timeout = '{idle_s}s'"
        ))?;
        let token = random()?;
        // This commit is synchronous, so all that it counts is durable and replicated too.
        let sql = "SELECT overlane_node.open_writer($1, $2, $3)";
        let rows = session.query(sql, &[&lease.holder(), name, &token])?;
        let commits = single::<i64>(&rows)?.unsigned_abs();
        lease.database().record_commits(name, commits);
        lease.follow_server(&mut session)?;
        Ok(Self {
            session: session.using(*path)?,
            token,
            commits,
        })
    }
}

impl Claim {
    /// Notes a full disk, and ends the lease if `error` concerns the whole database and no retry can cure it.
    fn report(&self, error: &StoreError) {
        if matches!(error, StoreError::Full { .. }) {
            self.lease.full_writers().insert(self.name.clone());
        }
        let causes = [
            Cause::Fenced,
            Cause::FsyncOff,
            Cause::RolledBack,
            Cause::OtherDatabase,
            Cause::OtherNode,
            Cause::SchemaNewer,
        ];
        if causes.iter().any(|cause| cause.of(error)) {
            self.lease.end(error.clone());
        }
    }
}
