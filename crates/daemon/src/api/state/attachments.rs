//! The clients that keep an on-demand daemon running.
//!
//! Invariant: such a daemon decides to stop only while no client is attached, and attaches none after that.

use std::collections::BTreeSet;
use std::time::SystemTime;

use tokio::sync::watch;

#[derive(Default)]
struct Clients {
    attached: BTreeSet<String>,
    /// How many have ever attached.
    count: u64,
    on_demand: bool,
    /// Whether the starter no longer keeps the daemon running, because it has gone or a client has attached.
    is_released: bool,
    unused: bool,
}

#[derive(Clone, Default)]
pub(in crate::api) struct Attachments(watch::Sender<Clients>);

/// Dropping it detaches its client.
pub(in crate::api) struct Attachment {
    pub(in crate::api) name: String,
    pub(in crate::api) on_demand: bool,
    all: Attachments,
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.all.detach(&self.name);
    }
}

impl Attachments {
    /// `None` if the daemon has decided to stop.
    pub(in crate::api) fn attach(&self) -> Option<Attachment> {
        let attachment = self.hold()?;
        self.0.send_modify(|clients| clients.is_released = true);
        Some(attachment)
    }

    /// Like [`attach`](Self::attach), but for work that does not take the daemon over from its starter.
    pub(in crate::api) fn hold(&self) -> Option<Attachment> {
        // The time keeps a name from before a restart from matching a new client.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let mut attachment = None;
        self.0.send_modify(|clients| {
            if !clients.unused {
                clients.count += 1;
                let name = format!("{:x}-{}", now.as_micros(), clients.count);
                clients.attached.insert(name.clone());
                attachment = Some(Attachment {
                    name,
                    on_demand: clients.on_demand,
                    all: self.clone(),
                });
            }
        });
        attachment
    }

    /// Returns whether the daemon stops.
    pub(in crate::api) fn detach(&self, name: &str) -> bool {
        self.0.send_modify(|clients| {
            let was_last = clients.attached.remove(name) && clients.attached.is_empty();
            clients.unused |= was_last && clients.on_demand && clients.is_released;
        });
        self.0.borrow().unused
    }

    pub(in crate::api) fn unused<F: Future<Output = ()>>(
        &self,
        starter_gone: F,
    ) -> impl Future<Output = ()> + use<F> {
        let all = self.0.clone();
        all.send_modify(|clients| clients.on_demand = true);
        async move {
            let mut changes = all.subscribe();
            tokio::select! {
                () = starter_gone => {}
                _ = changes.wait_for(|clients| clients.unused) => {}
            }
            all.send_modify(|clients| {
                clients.is_released = true;
                clients.unused |= clients.attached.is_empty();
            });
            drop(changes.wait_for(|clients| clients.unused).await);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_stream_delays_a_stop_and_causes_none() {
        let all = Attachments::default();
        let mut unused = Box::pin(all.unused(pending()));
        drop(all.hold());
        assert_eq!(unused.as_mut().now_or_never(), None);
        let stream = all.hold();
        drop(all.attach());
        assert_eq!(unused.as_mut().now_or_never(), None);
        drop(stream);
        assert_eq!(unused.now_or_never(), Some(()));

        let all = Attachments::default();
        let stream = all.hold();
        let mut unused = Box::pin(all.unused(ready(())));
        assert_eq!(unused.as_mut().now_or_never(), None);
        drop(stream);
        assert_eq!(unused.now_or_never(), Some(()));
    }
}
