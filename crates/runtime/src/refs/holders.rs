//! Lets an owner wait until its object has no holder and no running call.

use tokio::sync::watch;

use overlane_relay::refs::table::Local;

use super::{CallContext, Ref};

/// What the handles of one object know about its holders. The reference tables know the other nodes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Holders {
    /// Whether it is a new export, which has not lost a holder yet.
    pub(super) is_new: bool,
    /// The number of [`LocalHolder`]s.
    pub(super) local: usize,
    /// The number of [`RunningCall`]s.
    running: usize,
}

/// A handle that has arrived in a result or in a local call, together with its clones.
pub(super) struct LocalHolder(watch::Sender<Holders>);

impl LocalHolder {
    pub(super) fn new(holders: &watch::Sender<Holders>) -> Self {
        holders.send_modify(|holders| {
            holders.is_new = false;
            holders.local += 1;
        });
        Self(holders.clone())
    }
}

impl Drop for LocalHolder {
    fn drop(&mut self) {
        self.0.send_modify(|holders| holders.local -= 1);
    }
}

/// Delays the release of an object until a handler has ended.
pub(crate) struct RunningCall(watch::Sender<Holders>);

impl RunningCall {
    pub(super) fn new(holders: &watch::Sender<Holders>) -> Self {
        holders.send_modify(|holders| holders.running += 1);
        Self(holders.clone())
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        self.0.send_modify(|holders| holders.running -= 1);
    }
}

impl Ref {
    /// Waits until an object of this node has been handed out and has no holder left, or is revoked or lost.
    /// It also waits for the object's running calls, unless it is a part of one.
    ///
    /// Call it on the handle from the export, or on a clone, because those are not holders. Other nodes are, and so is
    /// code on this node that got the object as a result or in a local call.
    pub async fn released(&self) {
        let is_in_call =
            CallContext::current().is_some_and(|call| self.local() == call.target().into());
        let is_idle = |holders: &Holders| is_in_call || holders.running == 0;
        let is_unused =
            |holders: &Holders| is_idle(holders) && holders.local == 0 && !holders.is_new;
        let unheld = async {
            let Local::Object(object) = self.local() else {
                return None;
            };
            let mut changes = self.holders().subscribe();
            loop {
                changes.wait_for(is_unused).await.ok()?;
                let is_held = self
                    .shared()
                    .update(move |references, _| references.is_held(object))
                    .await
                    .ok()?;
                if !is_held && is_unused(&changes.borrow()) {
                    return Some(());
                }
                changes.changed().await.ok()?;
            }
        };
        tokio::select! {
            _ = self.lost() => drop(self.holders().subscribe().wait_for(is_idle).await),
            Some(()) = unheld => {}
        }
    }
}
