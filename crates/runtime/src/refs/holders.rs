//! Lets an owner wait until its object has no holder.

use tokio::sync::watch;

use overlane_relay::refs::table::Local;

use super::Ref;

/// What the handles of one object know about its holders. The reference tables know the other nodes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Holders {
    /// Whether it is a new export, which has not lost a holder yet.
    pub(super) is_new: bool,
    /// The number of [`LocalHolder`]s.
    pub(super) local: usize,
}

/// A handle that has arrived in a result or in a local call, together with its clones.
pub(super) struct LocalHolder(watch::Sender<Holders>);

impl LocalHolder {
    pub(super) fn new(holders: &watch::Sender<Holders>) -> Self {
        holders.send_modify(|holders| (holders.is_new, holders.local) = (false, holders.local + 1));
        Self(holders.clone())
    }
}

impl Drop for LocalHolder {
    fn drop(&mut self) {
        self.0.send_modify(|holders| holders.local -= 1);
    }
}

impl Ref {
    /// Waits until an object of this node has been handed out and has no holder left, or is revoked or lost.
    ///
    /// Call it on the handle from the export, or on a clone, because those are not holders. Other nodes are, and so is
    /// code on this node that got the object as a result or in a local call.
    pub async fn released(&self) {
        let unheld = async {
            let Local::Object(object) = self.local() else {
                return None;
            };
            let mut changes = self.holders().subscribe();
            loop {
                changes
                    .wait_for(|holders| holders.local == 0 && !holders.is_new)
                    .await
                    .ok()?;
                let is_held = self
                    .shared()
                    .update(move |references, _| references.is_held(object))
                    .await
                    .ok()?;
                if !is_held && changes.borrow().local == 0 {
                    return Some(());
                }
                changes.changed().await.ok()?;
            }
        };
        tokio::select! {
            _ = self.lost() => {}
            Some(()) = unheld => {}
        }
    }
}
