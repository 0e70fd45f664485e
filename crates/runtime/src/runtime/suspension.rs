//! Suspends the access that a home with old state grants, until its operator confirms that state.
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

/// The same for a node that is only marked, which it may be for good.
const MARKED_CHECK_EVERY: Duration = Duration::from_secs(2);

/// A mark or a suspension that has yet to be confirmed.
pub(super) struct Suspension {
    home: HomeDir,
    gate: Gate,
    lock: Option<File>,
}

/// Marks or suspends `gate` if the home asks for that. It must precede the opening of the stores.
pub(super) fn begin(home: &HomeDir, gate: &Gate) -> Option<Suspension> {
    // A confirmation that comes after this lock waits for the node, and one before it leaves no suspension.
    let lock = home.lock_review();
    if home.is_suspended() {
        gate.set_suspended(true);
    } else if home.is_marked() {
        gate.mark_old_state();
    } else {
        return None;
    }
    Some(Suspension {
        home: home.clone(),
        gate: gate.clone(),
        lock,
    })
}

impl Suspension {
    /// Resumes the node once the restore is confirmed. It ends with the driver.
    pub(super) async fn await_confirmation(self, driver: WeakDriver) {
        let Self { home, gate, lock } = self;
        let mut interval = MARKED_CHECK_EVERY;
        loop {
            if interval != CHECK_EVERY && gate.is_suspended() {
                tracing::warn!(
                    home = %home.dir().display(),
                    "this home has old state, so it serves no other node and no application's token; review its access with `overlane --home DIR doctor`, then run `overlane --home DIR restore --confirm`"
                );
                interval = CHECK_EVERY;
            }
            tokio::time::sleep(interval).await;
            if !driver.is_running() {
                return;
            }
            let home = home.clone();
            if let Ok(true) = spawn_blocking(move || save_confirmation(&home)).await {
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

/// Returns whether the operator has confirmed the restore, and the home's database, if any, knows that.
fn save_confirmation(home: &HomeDir) -> bool {
    // The record also vanishes with a home that is deleted or moved.
    home.restore_review().is_none()
        && home.require_account().is_ok()
        && home.delete_review().is_ok()
}
