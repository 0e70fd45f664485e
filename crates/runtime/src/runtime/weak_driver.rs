//! Sends commands to the driver from tasks that must not keep the node alive.

use std::sync::Arc;
use std::task::{Wake, Waker};

use overlane_host::Host;
use overlane_peer::Now;
use tokio::sync::{mpsc, oneshot};

use super::{Command, Posted};

/// A weak end of the driver's channel. Its methods return `None` if the driver has ended.
#[derive(Debug, Clone)]
pub(crate) struct WeakDriver(mpsc::WeakSender<Command>);

impl WeakDriver {
    pub(crate) fn new(commands: &mpsc::Sender<Command>) -> Self {
        Self(commands.downgrade())
    }

    pub(crate) fn is_running(&self) -> bool {
        self.0.upgrade().is_some_and(|driver| !driver.is_closed())
    }

    pub(crate) async fn send(&self, command: Command) -> Option<()> {
        let driver = self.0.upgrade()?;
        driver.send(command).await.ok()
    }

    /// Sends a command, and waits for its reply.
    pub(crate) async fn request<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.send(command(reply)).await?;
        answer.await.ok()
    }

    /// Queues a call of the host on the driver's task.
    pub(crate) async fn post(
        &self,
        call: impl FnOnce(&mut Host, Now) + Send + 'static,
    ) -> Option<()> {
        self.send(Command::host(call)).await
    }

    /// Like [`post`](Self::post), and waits for the result.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Host, Now) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.post(|host, now| drop(reply.send(call(host, now))))
            .await?;
        answer.await.ok()
    }
}

/// Asks the driver for a turn when a port has work, and does not keep it alive.
pub(super) fn driver_waker(
    posts: mpsc::WeakUnboundedSender<Posted>,
    work: fn() -> Posted,
) -> Waker {
    Arc::new(DriverWaker(posts, work)).into()
}

struct DriverWaker(mpsc::WeakUnboundedSender<Posted>, fn() -> Posted);

impl Wake for DriverWaker {
    fn wake(self: Arc<Self>) {
        if let Some(posts) = self.0.upgrade() {
            let _ = posts.send(self.1());
        }
    }
}
