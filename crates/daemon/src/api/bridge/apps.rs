//! The limits of a session that has an application's token.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use overlane_core::Did;
use overlane_runtime::Node;
use overlane_runtime::delivery::App;
use overlane_runtime::internal::Internals;
use overlane_runtime::refs::EXPORTS_MAX;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::SessionError;
use crate::api::error::ApiError;

/// The most objects that one application serves.
const APP_EXPORTS_MAX: usize = EXPORTS_MAX / 4;

/// The same for all applications together. The rest is left to the node's own user.
const ALL_APPS_EXPORTS_MAX: usize = EXPORTS_MAX - EXPORTS_MAX / 8;

/// How long a session can outlive its token or its declaration.
const RECHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(in crate::api) struct Confinement {
    /// An unconfined handle, which can check the token.
    pub(in crate::api) node: Node,
    pub(in crate::api) token: String,
    pub(in crate::api) app: App,
}

impl Confinement {
    pub(super) fn owns(&self, name: &str) -> bool {
        name.strip_prefix(&self.app.name)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    pub(super) fn accepts(&self, caller: Option<Did>) -> bool {
        self.app.senders.is_empty()
            || caller.is_none_or(|caller| self.app.senders.contains(&caller))
    }

    /// Returns once the token no longer has the rights that it had at the start.
    pub(super) async fn lapsed(&self) -> SessionError {
        loop {
            tokio::time::sleep(RECHECK_EVERY).await;
            match self.node.app_of_token(&self.token).await {
                Ok(Some((_, app))) if app.can_send() && app.senders == self.app.senders => {}
                Ok(Some(_)) => {
                    return SessionError::usage(
                        "app/forbidden",
                        "the application's rights have changed",
                    );
                }
                Ok(None) => return ApiError::NoToken.into(),
                Err(error) => return error.into(),
            }
        }
    }
}

pub(super) type ExportPermit = [OwnedSemaphorePermit; 2];

pub(super) struct ExportShares {
    of_all: Arc<Semaphore>,
    of_app: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl Default for ExportShares {
    fn default() -> Self {
        Self {
            of_all: Arc::new(Semaphore::new(ALL_APPS_EXPORTS_MAX)),
            of_app: Mutex::default(),
        }
    }
}

impl ExportShares {
    pub(super) fn acquire(&self, app: &str) -> Result<ExportPermit, SessionError> {
        let mut of_app = self.of_app.lock();
        of_app.retain(|_, share| share.available_permits() < APP_EXPORTS_MAX);
        let share = of_app
            .entry(app.to_owned())
            .or_insert_with(|| Arc::new(Semaphore::new(APP_EXPORTS_MAX)));
        match [&*share, &self.of_all].map(|share| Arc::clone(share).try_acquire_owned()) {
            [Ok(own), Ok(common)] => Ok([own, common]),
            _ => Err(SessionError::limit(
                "refs/exports_full",
                format!(
                    "an application serves at most {APP_EXPORTS_MAX} objects, and all together \
                     {ALL_APPS_EXPORTS_MAX}: revoke some, or let their holders release them"
                ),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applications_leave_exports_to_each_other_and_to_the_node() {
        let shares = ExportShares::default();
        let fill = |app| std::iter::from_fn(|| shares.acquire(app).ok()).collect::<Vec<_>>();
        let held = ["a", "b", "c", "d", "e"].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [1_024, 1_024, 1_024, 512, 0]);
        drop(held);
        assert_eq!(fill("e").len(), APP_EXPORTS_MAX);
    }
}
