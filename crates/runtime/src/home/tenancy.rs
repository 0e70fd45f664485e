//! An embedded node's hold on its home, as commands and the rest of its own process see it.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::thread::sleep;
use std::time::{Duration, Instant};

use overlane_os::LockFile;
use parking_lot::Mutex;

use super::{Home, HomeError, HomeLock, Settings, Stillness};

const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long an open waits for a node of this process that is closing.
const CLOSE_WITHIN: Duration = Duration::from_secs(60);

/// How long a shutdown waits for the last holder of the home's lock, once the stores are closed.
const RELEASE_WITHIN: Duration = Duration::from_secs(2);

/// Attempts to take a file lock that someone holds only for an instant.
const LOCK_ATTEMPTS: usize = 20;

/// The homes that this process has opened. An entry counts while its lock exists.
static HELD: Mutex<Vec<HeldHome>> = Mutex::new(Vec::new());

/// The homes that a blocking task is opening. Its caller may have stopped waiting.
static OPENING: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Exists while the program wants a home: from the call that opens it until its node begins to close.
pub(crate) type Claim = Arc<()>;

#[derive(Clone)]
struct HeldHome {
    canonical: PathBuf,
    lock: Weak<HomeLock>,
    claim: Weak<()>,
}

/// The right to open a home, which one task of this process has at a time.
pub(super) struct Turn<'h>(&'h Home);

impl<'h> Turn<'h> {
    /// Blocks while another task opens the home, or a node of this process is closing it.
    pub(super) fn take(home: &'h Home) -> Self {
        while !OPENING.lock().insert(home.dir().to_owned()) {
            sleep(POLL_INTERVAL);
        }
        let canonical = home.canonical();
        let held = HELD
            .lock()
            .iter()
            .rfind(|held| held.canonical == canonical)
            .cloned();
        if let Some(held) = held.filter(|held| held.claim.strong_count() == 0) {
            let until = Instant::now() + CLOSE_WITHIN;
            while held.lock.strong_count() > 0 && Instant::now() < until {
                sleep(POLL_INTERVAL);
            }
            // The lock's file closes an instant after its last reference is gone.
            for _ in 0..LOCK_ATTEMPTS {
                if !matches!(home.lock(), Err(HomeError::InUse { .. })) {
                    break;
                }
                sleep(POLL_INTERVAL);
            }
        }
        Self(home)
    }

    pub(super) fn record(&self, lock: &Arc<HomeLock>, claim: Weak<()>) {
        let (canonical, lock) = (self.0.canonical(), Arc::downgrade(lock));
        let mut held = HELD.lock();
        held.retain(|other| other.lock.strong_count() > 0);
        held.push(HeldHome {
            canonical,
            lock,
            claim,
        });
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        OPENING.lock().remove(self.0.dir());
    }
}

/// An open home, with all that its local API needs.
#[non_exhaustive]
pub struct Hosted {
    /// The home.
    pub home: Home,
    /// Its configuration.
    pub settings: Settings,
    /// Its lock.
    pub lock: Arc<HomeLock>,
    /// Pauses the stores during a backup.
    pub stillness: Stillness,
    /// The replay store's engine, or `postgres`.
    pub store_kind: &'static str,
    /// The replay store's directory or URL.
    pub store_path: PathBuf,
}

/// A program that runs a home's node and serves no local API.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Program {
    /// Its process id, if that was recorded.
    pub pid: Option<u32>,
}

/// Lasts from an embedded node's start until it closes its stores.
pub(crate) struct Tenancy {
    claim: Option<Claim>,
    lock: Weak<HomeLock>,
    /// Commands cannot test the home's own lock, because a daemon that starts at that instant would fail.
    _program_lock: Option<LockFile>,
}

impl Tenancy {
    pub(crate) fn begin(hosted: &Hosted, claim: Option<Claim>, serves_api: bool) -> Self {
        let lock = || {
            let file = overlane_os::open_private(&hosted.home.program_lock_path()).ok()?;
            let is_locked = |_| {
                file.try_lock()
                    .inspect_err(|_| std::thread::yield_now())
                    .is_ok()
            };
            (0..LOCK_ATTEMPTS).any(is_locked).then(|| file.into())
        };
        Self {
            claim,
            lock: Arc::downgrade(&hosted.lock),
            _program_lock: (!serves_api).then(lock).flatten(),
        }
    }

    /// Makes further opens in this process wait. The future resolves when the home is free.
    pub(crate) fn give_notice(&mut self) -> impl Future<Output = ()> + Send + use<> {
        self.claim.take();
        let lock = self.lock.clone();
        async move {
            let until = Instant::now() + RELEASE_WITHIN;
            while lock.strong_count() > 0 && Instant::now() < until {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
}

impl Home {
    fn program_lock_path(&self) -> PathBuf {
        self.dir().join("program.lock")
    }

    fn canonical(&self) -> PathBuf {
        self.dir()
            .canonicalize()
            .unwrap_or_else(|_| self.dir().to_owned())
    }

    /// The program that runs this home's node, if it serves no local API.
    #[doc(hidden)]
    pub fn program(&self) -> Option<Program> {
        let probed = LockFile::from(File::open(self.program_lock_path()).ok()?).try_lock_shared();
        matches!(probed, Err(TryLockError::WouldBlock)).then(|| {
            let holder = std::fs::read_to_string(self.lock_path()).unwrap_or_default();
            Program {
                pid: holder.trim().parse().ok(),
            }
        })
    }
}
