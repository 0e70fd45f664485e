//! The right to write to a database, which a thread renews until it is released or lost.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use overlane_core::store::StoreError;
use tokio::sync::watch;

use crate::database::{locked, single};
use crate::session::{SearchPath, until_ended};
use crate::{Cause, Database, Params, Purpose, Session, State, Writer};

pub(crate) const LEASE_TTL_MS: i64 = 5_000;

/// How long after its last renewal a lease can be taken over.
pub const LEASE_TTL: Duration = Duration::from_millis(LEASE_TTL_MS.unsigned_abs());

const RENEW_EVERY: Duration = Duration::from_secs(1);
const RENEW_RETRY: Duration = Duration::from_millis(200);
const RENEW_DEADLINE: Duration = Duration::from_secs(3);
const _: () = assert!(RENEW_EVERY.as_millis() + RENEW_DEADLINE.as_millis() < LEASE_TTL.as_millis());

/// The right to write. Dropping the last clone releases it.
#[derive(Debug, Clone)]
pub struct Lease(Arc<LeaseInner>);

#[derive(Debug)]
struct LeaseInner {
    term: Arc<Term>,
    /// Dropping the sender wakes the thread.
    renewal: Mutex<Option<(mpsc::Sender<()>, JoinHandle<()>)>>,
    open_writers: Mutex<BTreeSet<String>>,
    /// The writers that have met a full disk and have not found room since.
    full_writers: Mutex<BTreeSet<String>>,
    /// Whether the holder has established that the database lacks no commit.
    is_vouched: AtomicBool,
}

/// The state that the renewal thread shares with the lease.
#[derive(Debug)]
struct Term {
    database: Database,
    holder: i64,
    number: u64,
    purpose: Purpose,
    ended: watch::Sender<Option<StoreError>>,
}

impl Lease {
    pub(crate) fn start(
        database: Database,
        holder: i64,
        number: u64,
        purpose: Purpose,
    ) -> Result<Self, StoreError> {
        let term = Arc::new(Term {
            database,
            holder,
            number,
            purpose,
            ended: watch::Sender::new(None),
        });
        let ((stop, stopped), shared) = (mpsc::channel(), Arc::clone(&term));
        let thread = std::thread::Builder::new()
            .name("overlane-lease".to_owned())
            .spawn(move || shared.keep(&stopped))
            .map_err(|error| Cause::Failed.error(format_args!("cannot start a thread: {error}")))?;
        Ok(Self(Arc::new(LeaseInner {
            term,
            renewal: Mutex::new(Some((stop, thread))),
            open_writers: Mutex::default(),
            full_writers: Mutex::default(),
            is_vouched: AtomicBool::new(false),
        })))
    }

    /// The database that it is for.
    pub fn database(&self) -> &Database {
        &self.0.term.database
    }

    /// How many times the database's lease has been taken, including this time.
    pub fn term(&self) -> u64 {
        self.0.term.number
    }

    /// Why it has ended, if it has. Commits are fenced whether or not this is known yet.
    pub fn ended(&self) -> Option<StoreError> {
        self.0.term.ended.borrow().clone()
    }

    /// Resolves when it ends. The future does not keep the lease from being released.
    pub fn until_ended(&self) -> impl Future<Output = StoreError> + Send + use<> {
        let mut ended = self.0.term.ended.subscribe();
        async move { until_ended(&mut ended).await }
    }

    /// Ends it for all clones, so that a standby takes over at once.
    pub fn release(&self) {
        self.0.release();
    }

    /// Opens a connection that is not fenced, but that ends with the lease.
    ///
    /// # Errors
    /// The database cannot be reached, or the lease has ended.
    pub fn session(&self, label: &str) -> Result<Session, StoreError> {
        self.own_session(label)?.using(SearchPath::Configured)
    }

    /// Like [`session`](Self::session), for the node's own SQL.
    pub(crate) fn own_session(&self, label: &str) -> Result<Session, StoreError> {
        let term = &self.0.term;
        let ended = Some(term.ended.subscribe());
        Session::open(term.database.url(), &term.session_name(label), ended)
    }

    /// Opens a fenced connection. `name` is a short word, and counts its commits across terms.
    ///
    /// # Errors
    /// The database cannot be used, the lease has ended, or a working writer has this name.
    pub fn writer(&self, name: &str) -> Result<Writer, StoreError> {
        self.claim(name, SearchPath::Configured)
    }

    /// Like [`writer`](Self::writer), for the node's own SQL.
    pub(crate) fn own_writer(&self, name: &str) -> Result<Writer, StoreError> {
        self.claim(name, SearchPath::System)
    }

    fn claim(&self, name: &str, path: SearchPath) -> Result<Writer, StoreError> {
        if !locked(&self.0.open_writers).insert(name.to_owned()) {
            return Err(StoreError::Locked {
                path: self.place(name),
                pid: Some(std::process::id()),
            });
        }
        Writer::open(Claim {
            lease: self.clone(),
            name: name.to_owned(),
            path,
        })
    }

    /// Sets whether the database may be served. Refused nodes are shown `note`.
    ///
    /// # Errors
    /// The commit fails.
    pub fn set_state(&self, state: State, note: &str) -> Result<(), StoreError> {
        let sql = "UPDATE overlane_node.node SET state = $1, state_note = $2";
        let mut writer = self.own_writer("state")?;
        // No node would take a send from a database that it has left.
        let allow = "ALTER TABLE IF EXISTS overlane_node.sql_sends
            DROP CONSTRAINT IF EXISTS the_node_has_left_this_database";
        let forbid = "ALTER TABLE overlane_node.sql_sends
            ADD CONSTRAINT the_node_has_left_this_database CHECK (state <> 'pending')";
        let update: Params<'_> = &[&state.name(), &note];
        match state {
            State::Moved => writer.write(&[(sql, update), (allow, &[]), (forbid, &[])]),
            State::Serving => writer.write(&[(sql, update), (allow, &[])]),
            _ => writer.write(&[(sql, update)]),
        }
    }

    /// Lets every node of the identity serve the database again, whatever they saw before. The
    /// caller has fenced the replay records up to `now_ms`.
    ///
    /// # Errors
    /// The commit fails.
    pub fn finish_recovery(&self, now_ms: u64) -> Result<(), StoreError> {
        let seen = self.database().witness();
        let at_ms = now_ms.max(seen.map_or(0, |it| it.recovered_ms.saturating_add(1)));
        let sql = "UPDATE overlane_node.node
            SET state = 'serving', state_note = '', recovered_ms = greatest(recovered_ms + 1, $1)";
        self.own_writer("state")?
            .commit(&[(sql, &[&at_ms.cast_signed()])])?;
        self.database().adopt(&mut self.own_session("state")?)
    }

    /// Names one of its stores in errors.
    pub(crate) fn place(&self, store: &str) -> String {
        format!("the {store} store in database {}", self.database().url())
    }

    pub(crate) fn full_writers(&self) -> MutexGuard<'_, BTreeSet<String>> {
        locked(&self.0.full_writers)
    }

    pub(crate) fn is_vouched(&self) -> &AtomicBool {
        &self.0.is_vouched
    }

    pub(crate) fn holder(&self) -> i64 {
        self.0.term.holder
    }

    pub(crate) fn purpose(&self) -> Purpose {
        self.0.term.purpose
    }

    pub(crate) fn end(&self, cause: StoreError) {
        self.0.term.end(cause);
    }
}

/// The exclusive use of a writer's name within this process.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) lease: Lease,
    pub(crate) name: String,
    pub(crate) path: SearchPath,
}

impl Drop for Claim {
    fn drop(&mut self) {
        locked(&self.lease.0.open_writers).remove(&self.name);
    }
}

impl LeaseInner {
    fn release(&self) {
        let url = self.term.database.url();
        self.term
            .end(Cause::Fenced.at(url, "the lease was released"));
        // Locked throughout, so that a second caller waits too.
        let mut renewal = locked(&self.renewal);
        if let Some((stop, thread)) = renewal.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl Drop for LeaseInner {
    fn drop(&mut self) {
        self.release();
    }
}

impl Term {
    /// A takeover finds the sessions to end by this name.
    fn session_name(&self, label: &str) -> String {
        format!("overlane {:x} {label}", self.holder)
    }

    fn end(&self, cause: StoreError) {
        self.ended.send_if_modified(|ended| {
            let is_first = ended.is_none();
            ended.get_or_insert(cause);
            is_first
        });
    }

    /// Renews the lease until it ends, and then gives it up.
    fn keep(&self, stopped: &mpsc::Receiver<()>) {
        let (mut session, mut confirmed) = (None, Instant::now());
        let mut pause = RENEW_EVERY;
        while stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
            && self.ended.borrow().is_none()
        {
            let (started, is_new) = (Instant::now(), session.is_none());
            match self.renew(&mut session, LEASE_TTL_MS) {
                Ok(true) => (confirmed, pause) = (started, RENEW_EVERY),
                Ok(false) => {
                    let url = self.database.url();
                    return self.end(Cause::Fenced.at(url, "another process has taken over"));
                }
                // A standby may have taken over, so this node must stop answering for the identity.
                Err(error) if is_new && confirmed.elapsed() >= LEASE_TTL => return self.end(error),
                Err(error) => {
                    tracing::debug!(%error, "cannot renew the database lease");
                    pause = RENEW_RETRY;
                }
            }
        }
        if let Err(error) = self.renew(&mut session, 0) {
            tracing::debug!(%error, "cannot release the database lease; it will expire");
        }
    }

    fn renew(&self, slot: &mut Option<Session>, ttl_ms: i64) -> Result<bool, StoreError> {
        let connect = || Session::open(self.database.url(), &self.session_name("lease"), None);
        let mut session = slot.take().map_or_else(connect, Ok)?;
        session.set_deadline(RENEW_DEADLINE);
        let sql = "SELECT overlane_node.renew($1, $2)";
        let rows = session.query(sql, &[&self.holder, &ttl_ms])?;
        *slot = Some(session);
        single(&rows)
    }
}
