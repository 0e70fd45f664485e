//! The state of a home while it holds its database's lease.

use std::io::ErrorKind;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use overlane_home::internal::{Documents, document_name, save_locally};
use overlane_storage_postgres::Lease;

use super::PostgresHome;
use crate::NodeError;
use crate::home::{Home, HomeError};

/// After a crash of the machine or the process, the marker lacks this much of the latest history.
const SAVE_MARKER_EVERY: Duration = Duration::from_secs(1);

/// Keeps the marker up to date. Dropping it releases the lease.
#[derive(Debug)]
pub(super) struct Tenure {
    /// Commits its small files to the database.
    pub(super) home: Home,
    pub(super) lease: Lease,
    /// Dropping the sender ends the thread.
    saver: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Tenure {
    /// Binds the home to the database, and refreshes its copies of the documents.
    pub(super) fn begin(postgres: &PostgresHome, lease: Lease) -> Result<Arc<Self>, NodeError> {
        // Before any commit, so that this home can never start on embedded stores afterwards.
        postgres.save_marker(false)?;
        let documents = Arc::new(AssertUnwindSafe(lease.documents()));
        let mut home = postgres.0.home.clone();
        let review = home.review_path();
        // An imported key marks only a new database. In a used one, this home is a standby, and has forgotten nothing.
        if home.is_marked() && lease.is_empty()? {
            refresh(documents.as_ref(), &review, false)?;
        }
        home.refresh_review(documents.get(&document_name(&review))?.as_deref())?;
        let are_copies = postgres.files_are_copies();
        for path in [
            home.contacts_path(),
            home.membership_path(),
            home.last_seen_path(),
            home.neighbours_path(),
        ] {
            refresh(documents.as_ref(), &path, are_copies)?;
        }
        postgres.save_marker(true)?;
        home.0.commit_files_to(documents);
        let ((stop, stopped), postgres) = (mpsc::channel(), postgres.clone());
        let thread = std::thread::Builder::new()
            .name("overlane-marker".to_owned())
            .spawn(move || keep_marker(&postgres, &stopped))
            .map_err(|error| NodeError::Thread {
                cause: error.to_string(),
            })?;
        let saver = Some((stop, thread));
        Ok(Arc::new(Self { home, lease, saver }))
    }
}

impl Drop for Tenure {
    fn drop(&mut self) {
        self.lease.release();
        if let Some((stop, thread)) = self.saver.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

/// A failure leaves an older marker, which is safe.
fn keep_marker(postgres: &PostgresHome, stopped: &mpsc::Receiver<()>) {
    let mut failed_before = false;
    loop {
        let is_last = stopped.recv_timeout(SAVE_MARKER_EVERY) != Err(RecvTimeoutError::Timeout);
        let saved = postgres.save_marker(true);
        if let Some(error) = saved.as_ref().err().filter(|_| !failed_before) {
            tracing::warn!(%error, "cannot update the replay marker; will retry");
        }
        failed_before = saved.is_err();
        if is_last {
            return;
        }
    }
}

/// Replaces the file with its document. A file that is not a copy is never lost: it becomes the
/// document if there is none, and is moved aside otherwise.
fn refresh(documents: &dyn Documents, path: &Path, is_copy: bool) -> Result<(), HomeError> {
    let name = document_name(path);
    let stored = documents.get(&name)?;
    let local = match std::fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        read => Some(read.map_err(HomeError::io("read", path))?),
    };
    if local == stored {
        return Ok(());
    }
    if let Some(own) = local.filter(|_| !is_copy) {
        if stored.is_none() {
            return Ok(documents.put(&name, Some(&own))?);
        }
        let kept = path.with_file_name(format!("{name}.local"));
        save_locally(&kept, Some(&own))?;
        let kept = kept.display();
        tracing::warn!(%kept, "the database has another version of a file in this home, and replaces it");
    }
    save_locally(path, stored.as_deref())
}
