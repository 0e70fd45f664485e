//! Suspends the access that a restored home grants, until its operator confirms the restore.
//!
//! Any process may confirm it, so the node watches the home's record. It keeps the record locked until it has resumed,
//! and a confirmation waits for that lock.

use std::fs::File;
use std::time::Duration;

use overlane_home::HomeDir;
use overlane_peer::membership::Gate;
use tokio::task::spawn_blocking;

use super::WeakDriver;

/// How often a suspended node looks for the confirmation.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// A suspension that has yet to be confirmed.
pub(super) struct Suspension {
    home: HomeDir,
    lock: Option<File>,
}

/// Suspends `gate` if the home asks for that. It must precede the opening of the stores.
pub(super) fn begin(home: &HomeDir, gate: &Gate) -> Option<Suspension> {
    // A confirmation that comes after this lock waits for the node, and one before it leaves no suspension.
    let lock = home.lock_review();
    if !home.is_suspended() {
        return None;
    }
    gate.set_suspended(true);
    tracing::warn!(
        "this home was restored, so it serves no other node and no application's token; review its access with `overlane doctor`, then run `overlane restore --confirm`"
    );
    let home = HomeDir::at(home.dir());
    Some(Suspension { home, lock })
}

impl Suspension {
    /// Resumes the node once the restore is confirmed. It ends with the driver.
    pub(super) async fn await_confirmation(self, driver: WeakDriver) {
        let Self { home, lock } = self;
        while driver.is_running() {
            tokio::time::sleep(CHECK_EVERY).await;
            let home = home.clone();
            // The record also vanishes with a home that is deleted or moved.
            let is_confirmed = move || !home.is_suspended() && home.require_account().is_ok();
            if let Ok(true) = spawn_blocking(is_confirmed).await {
                tracing::info!("the restore is confirmed; resuming");
                let resume = driver.post(move |host, now| {
                    host.peer_mut().resume_access(now);
                    drop(lock);
                });
                resume.await;
                return;
            }
        }
    }
}
